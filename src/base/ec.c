/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A rebuilt slice gets a fresh number. So a stale reader, a second worker or a
 * restored disk can miss bytes but never confuse them, and nobody has to be told
 * of a change. Slices that a restored disk brings back stay until an
 * administrator frees them, since it may be their home that has gone back in
 * time.
 */
#include "base/ec.h"

#include "base/inode.h"

#include <endian.h>
#include <errno.h>
#include <string.h>

/* Stored records may also have flag 1, which means nothing, and order 3, which
 * means EC_ORDER_ENCODE. */
enum { HAS_LEFTOVER = 2, FLAGS_MAX = 3, ORDER_MAX = 3 };

enum ec_job ec_job_of(const struct ec_record *record)
{
    if (record->layout.data_count == 0)
        return record->order != EC_ORDER_NONE ? EC_JOB_ENCODE : EC_JOB_NONE;
    if (record->order == EC_ORDER_DECODE)
        return EC_JOB_DECODE;
    if ((record->lost | record->moving) != 0)
        return EC_JOB_REPLACE;
    return record->has_leftover ? EC_JOB_RELEASE : EC_JOB_NONE;
}

enum ec_priority ec_priority_of(const struct ec_record *record)
{
    if (__builtin_popcount(record->lost) > 1)
        return EC_PRIORITY_FIRST;
    if (record->lost != 0)
        return EC_PRIORITY_REPAIR;
    if (record->moving != 0 || ec_job_of(record) == EC_JOB_RELEASE)
        return EC_PRIORITY_MOVE;
    return EC_PRIORITY_ORDER;
}

uint32_t ec_slice_set(const struct ec_layout *layout)
{
    uint32_t set = 0;

    for (unsigned i = 0; i < ec_slice_count(layout); i++)
        set |= (uint32_t)(layout->slices[i].object != 0) << i;
    return set;
}

int ec_slice_find(const struct ec_layout *layout, uint64_t object)
{
    for (unsigned i = 0; object != 0 && i < ec_slice_count(layout); i++)
        if (layout->slices[i].object == object)
            return (int)i;
    return -1;
}

static uint64_t divide_up(uint64_t number, uint64_t by)
{
    return number / by + (number % by != 0);
}

uint32_t ec_stripe_size(uint64_t size, unsigned data_count, uint32_t stripe_max)
{
    uint64_t share = divide_up(size, data_count);
    uint64_t stripe = divide_up(share, divide_up(share, stripe_max));

    return (uint32_t)divide_up(stripe, STRIPE_SIZE_MIN) * STRIPE_SIZE_MIN;
}

uint64_t ec_slice_length(const struct ec_layout *layout, uint64_t size)
{
    return divide_up(size, (uint64_t)layout->data_count * layout->stripe_size) *
           layout->stripe_size;
}

/*
 * Encoding.
 */

static void put(uint8_t **at_p, uint64_t number, size_t size)
{
    uint64_t little = htole64(number);

    memcpy(*at_p, &little, size);
    *at_p += size;
}

/* A reader that would pass the end gives zeros, and remembers its failure. */
struct reader {
    const uint8_t *at;
    size_t left;
    bool has_failed;
};

static uint64_t take(struct reader *in, size_t size)
{
    uint64_t little = 0;

    in->has_failed |= in->left < size;
    if (in->has_failed)
        return 0;
    memcpy(&little, in->at, size);
    in->at += size;
    in->left -= size;
    return le64toh(little);
}

uint32_t ec_layout_encode(const struct ec_layout *layout,
                          uint8_t at[EC_LAYOUT_MAX])
{
    uint8_t *end = at;

    put(&end, layout->data_count, 1);
    put(&end, layout->stripe_size, 4);
    for (unsigned i = 0; i < ec_slice_count(layout); i++) {
        put(&end, layout->slices[i].object, 8);
        put(&end, layout->slices[i].crc, 4);
        put(&end, layout->slices[i].target, 2);
    }
    return (uint32_t)(end - at);
}

static void take_layout(struct reader *in, struct ec_layout *layout)
{
    memset(layout, 0, sizeof(*layout));
    layout->data_count = (unsigned)take(in, 1);
    layout->stripe_size = (uint32_t)take(in, 4);
    in->has_failed |= layout->data_count > ERASURE_DATA_MAX ||
                      layout->stripe_size > EC_STRIPE_MAX ||
                      layout->stripe_size % STRIPE_SIZE_MIN != 0 ||
                      (layout->data_count == 0) != (layout->stripe_size == 0);
    for (unsigned i = 0; !in->has_failed && i < ec_slice_count(layout); i++) {
        layout->slices[i].object = take(in, 8);
        layout->slices[i].crc = (uint32_t)take(in, 4);
        layout->slices[i].target = (uint16_t)take(in, 2);
    }
}

int ec_layout_decode(const void *at, size_t len, struct ec_layout *layout_out)
{
    struct reader in = {at, len, false};

    take_layout(&in, layout_out);
    return in.has_failed || in.left > 0 ? -EINVAL : 0;
}

uint32_t ec_record_encode(const struct ec_record *record,
                          uint8_t at[EC_RECORD_MAX])
{
    size_t len = strlen(record->failure);
    uint8_t *end = at + ec_layout_encode(&record->layout, at);

    end += ec_layout_encode(&record->draft, end);
    put(&end, record->lost, 4);
    put(&end, record->moving, 4);
    put(&end, record->order, 1);
    put(&end, record->has_leftover ? HAS_LEFTOVER : 0u, 1);
    put(&end, record->tries, 1);
    put(&end, record->claim, 8);
    put(&end, record->due_ns, 8);
    put(&end, record->failed_ns, 8);
    memcpy(end, record->failure, len);
    return (uint32_t)(end + len - at);
}

int ec_record_decode(const void *at, size_t len, struct ec_record *record_out)
{
    struct reader in = {at, len, false};
    struct ec_record *record = record_out;
    uint64_t order, flags;
    uint32_t all;

    take_layout(&in, &record->layout);
    take_layout(&in, &record->draft);
    record->lost = (uint32_t)take(&in, 4);
    record->moving = (uint32_t)take(&in, 4);
    order = take(&in, 1);
    flags = take(&in, 1);
    record->tries = (unsigned)take(&in, 1);
    record->claim = take(&in, 8);
    record->due_ns = take(&in, 8);
    record->failed_ns = take(&in, 8);
    if (in.has_failed || in.left >= EC_FAILURE_MAX || order > ORDER_MAX ||
        flags > FLAGS_MAX)
        return -EINVAL;
    record->order = order == ORDER_MAX ? EC_ORDER_ENCODE : (enum ec_order)order;
    record->has_leftover = (flags & HAS_LEFTOVER) != 0;
    memcpy(record->failure, in.at, in.left);
    record->failure[in.left] = '\0';
    all = (1u << ec_slice_count(&record->layout)) - 1;
    return ec_slice_set(&record->layout) == all &&
                   ((record->lost | record->moving) & ~all) == 0
               ? 0
               : -EINVAL;
}
