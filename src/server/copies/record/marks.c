/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A copy asks the others before it serves, for a second at most. etcd gets the
 * marks only with changes of the view and at orderly stops: it keeps every
 * version of a key, and would fill up unless compacted.
 *
 * Each message of the primary has a new *mark*, and the last one that the
 * receiver has confirmed: a copy that is behind it knows that it is stale.
 */
#include "server/copies/record/marks.h"

#include "proto/wire.h"

void marks_set_gaps(struct copy_marks *marks, uint64_t complete)
{
    if (!marks->has_gaps || complete < marks->complete)
        marks->complete = complete;
    marks->has_gaps = 1;
}

void marks_set_whole(struct copy_marks *marks)
{
    marks->has_gaps = marks->is_stale = 0;
}

struct proto_bytes marks_encode(const struct copy_marks *marks, unsigned self,
                                uint8_t at[PROTO_COPIES_MAX])
{
    struct wire_out out = {at, at + PROTO_COPIES_MAX};

    for (unsigned i = 0; i < COPIES_MAX; i++)
        wire_put_u64(&out, i == self ? marks->own : marks->confirmed[i]);
    return (struct proto_bytes){at, PROTO_COPIES_MAX};
}

uint64_t marks_decode(const struct proto_bytes *bytes, unsigned copy)
{
    struct wire_in in = {bytes->data, bytes->data + bytes->len};
    uint64_t mark = 0;

    for (unsigned i = 0; i <= copy; i++)
        if (!wire_get_u64(&in, &mark))
            return 0;
    return mark;
}
