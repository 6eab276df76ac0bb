/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The change token is a digest of each column's size and time, so servers store
 * nothing, and writes cost nothing. It is 0 for a file of one column whose mtime
 * shows every write. Its 32 bits lie where struct capstan_stat had padding. A
 * sync reads the record of each striped file, and a backup asks for the
 * attributes of each that was written last. Both read such a file once more when
 * it is sealed, or was last recorded without a token.
 */
#include "base/inode.h"

#include "base/stride.h"

#include <errno.h>

#define TICK_NS 20000000 /* by which the kernel's file times may lag */

int layout_check(const struct layout *layout)
{
    unsigned i;

    if (layout->width == 0 || layout->width > LAYOUT_WIDTH_MAX)
        return -EINVAL;
    if (layout->stripe_size < STRIPE_SIZE_MIN ||
        layout->stripe_size > STRIPE_SIZE_MAX ||
        layout->stripe_size % STRIPE_SIZE_MIN != 0)
        return -EINVAL;
    if (layout->used != 0 && (!layout->is_striped || layout->used < 2 ||
                              layout->used >= layout->width))
        return -EINVAL;
    for (i = 0; i < layout->width; i++)
        if (layout->targets[i] == 0)
            return -EINVAL;
    return 0;
}

unsigned layout_needed(const struct layout *layout, uint64_t end)
{
    uint64_t stripes = end == 0 ? 1 : (end - 1) / layout->stripe_size + 1;

    return stripes < layout->width ? (unsigned)stripes : layout->width;
}

void layout_use(struct layout *layout, unsigned count)
{
    unsigned used = 4;

    if (layout->is_striped && count <= layout_used(layout))
        return;
    while (used < count && used < layout->width)
        used *= 4;
    layout->is_striped = true;
    layout->used = used < layout->width ? (uint8_t)used : 0;
}

uint64_t layout_object_size(uint32_t stripe_size, unsigned columns,
                            unsigned column, uint64_t size)
{
    uint64_t row = (uint64_t)stripe_size * columns;
    uint64_t full = size / row * stripe_size;
    uint64_t rest = size % row;
    uint64_t start = (uint64_t)column * stripe_size;

    if (columns == 1)
        return size;
    if (rest <= start)
        return full;
    rest -= start;
    return full + (rest < stripe_size ? rest : stripe_size);
}

uint64_t layout_file_end(uint32_t stripe_size, unsigned columns,
                         unsigned column, uint64_t object_size)
{
    uint64_t last;

    if (columns == 1 || object_size == 0)
        return object_size;
    last = object_size - 1;
    return (last / stripe_size * columns + column) * stripe_size +
           last % stripe_size + 1;
}

uint64_t layout_map(uint32_t stripe_size, unsigned columns, unsigned column,
                    uint64_t offset, uint64_t *object_offset_out,
                    uint64_t *length_out)
{
    uint64_t stripe = stride_divide(offset, stripe_size);
    uint64_t within = offset - stripe * stripe_size;
    uint64_t row = stride_divide(stripe, columns);
    unsigned at = (unsigned)(stripe - row * columns);

    if (columns == 1) {
        *object_offset_out = offset;
        *length_out = UINT64_MAX - offset;
        return offset;
    }
    if (at != column) {
        within = 0;
        row += at > column ? 1 : 0;
    }
    *object_offset_out = row * stripe_size + within;
    *length_out = stripe_size - within;
    return (row * columns + column) * stripe_size + within;
}

void inode_take_time(struct inode *inode, uint64_t object_ns)
{
    if (inode_is_sealed(inode) || object_ns <= inode->object_ns)
        return;
    if (inode->object_ns != 0 || (int64_t)object_ns > inode->mtime_ns)
        inode->mtime_ns = (int64_t)object_ns;
    if ((int64_t)object_ns > inode->ctime_ns)
        inode->ctime_ns = (int64_t)object_ns;
}

/* True if the object is older than it was when the mtime was set or, if that was
 * never set, older than the file: a clock has stepped back. */
static bool hides_time(const struct inode *inode, uint64_t object_ns)
{
    if (object_ns == 0 || inode->object_ns != 0)
        return object_ns != 0 && object_ns < inode->object_ns;
    return (int64_t)(object_ns + TICK_NS) < inode->mtime_ns;
}

uint32_t inode_token(const struct inode *inode, uint64_t object_ns,
                     uint64_t digest)
{
    bool is_striped = layout_columns(&inode->layout) > 1;
    bool is_lost = object_ns == 0 && digest != 0; /* a size, but no time */

    if (inode_is_sealed(inode))
        return is_striped || inode->object_ns == INODE_TIME_HIDDEN;
    if (is_striped || is_lost || hides_time(inode, object_ns))
        return (uint32_t)digest | 2;
    return 0;
}
