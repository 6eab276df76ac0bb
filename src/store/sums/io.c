/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes of checked objects, in spans: the bytes of an extent that
 * one unit of sums covers.
 *
 * The happy path of a read: whole blocks come from the device, the caller's
 * straight into its memory, blocks of which it wants a part by way of the
 * operation's bounce buffer; each is compared with its sum. Where the caller's
 * memory has margins, all come at once. An unchecked read is one transfer of the
 * caller's bytes, and needs no sums; if the device fails it, it begins again as a
 * checked one. Sums that are not in memory are read beside the data.
 *
 * The happy path of a write: blocks that keep some of their bytes are read and
 * compared first, unless the bytes that they lose are known to be zeros; the
 * sums of all blocks as they will be are computed; the caller's bytes are
 * written as they are; the sums are noted. A write with a patch reads its whole
 * extent first.
 *
 * Where something does not fit or cannot be read, the span's blocks are taken
 * one by one, by way of the bounce buffer (mend.c).
 *
 * Possible failure modes are told in sums.h.
 */
#include "store/sums/priv.h"

#include "base/crc32c.h"
#include "base/err.h"
#include "base/number.h"

#include <endian.h>
#include <string.h>

/* A smaller object is not worth the second open that a direct read takes. */
#define DIRECT_OBJECT_MIN ((uint64_t)64 << 10)

static const char zeros[SUMS_BLOCK];

uint32_t unit_sum(const struct sum_unit *unit, uint64_t block)
{
    return le32toh(unit->sums[block % SUMS_UNIT_BLOCKS]);
}

static uint64_t round_down(uint64_t offset)
{
    return offset - offset % SUMS_BLOCK;
}

static uint64_t round_up(uint64_t offset)
{
    return round_down(offset + SUMS_BLOCK - 1);
}

bool check_blocks(struct sum_op *op, uint64_t first, const char *bytes,
                  size_t len)
{
    uint32_t *sums = op->user->verb == OBJ_READ ? op->user->sums : NULL;
    uint64_t base = op->user->offset / SUMS_BLOCK;
    uint64_t block = first;
    uint32_t sum;
    size_t at, part;

    for (at = 0; at < len; at += part, block++) {
        part = len - at < SUMS_BLOCK ? len - at : SUMS_BLOCK;
        sum = sums_of_block(bytes + at, part);
        if (sum != unit_sum(op->unit, block)) {
            op->store->stats.mismatches +=
                op->store->config.others.read == NULL;
            op->rc = -ERR_CORRUPT;
            op->bad_offset = block * SUMS_BLOCK;
            return false;
        }
        if (sums != NULL)
            sums[block - base] = sum ^ SUMS_ZERO_CRC;
    }
    return true;
}

/* What a transfer did not bring, because the object ends, is zeros. */
static void pad_with_zeros(struct obj_io *io)
{
    memset((char *)io->memory + io->result, 0, io->length - (size_t)io->result);
}

/* Find room for the whole blocks of a transfer, for obj_io.blocks. A write has
 * none: it needs the blocks that it reads in the page cache. */
static void *find_blocks(const struct sum_op *op, const struct obj_io *io)
{
    uint64_t end = io->offset + io->length;

    if (op->user->verb != OBJ_READ || op->object->size < DIRECT_OBJECT_MIN)
        return NULL;
    if (op->user->has_margins ||
        ((uintptr_t)io->memory | io->offset | end) % SUMS_BLOCK == 0)
        return (char *)io->memory - io->offset % SUMS_BLOCK;
    if (io->offset == op->at && end == op->span_end &&
        round_up(end) - round_down(io->offset) <= BOUNCE_SIZE)
        return op->bounce; /* no other transfer needs it */
    return NULL;
}

static void get(struct sum_op *op, uint64_t offset, uint64_t end, char *memory)
{
    struct obj_io *io = op_transfer(op, OBJ_READ, 0);

    io->offset = offset;
    io->length = end - offset;
    io->memory = memory;
    io->blocks = find_blocks(op, io);
    op->store->stats.bytes_read += io->length;
    store_submit(op->store, io);
}

/* The caller's memory for an offset of the object. */
static char *memory_at(const struct sum_op *op, uint64_t offset)
{
    return (char *)op->user->memory + (offset - op->user->offset);
}

/* Pin the sums of the span at op->at. @return false: op->step runs later. */
static bool want_unit(struct sum_op *op)
{
    return unit_want(op, op->object, op->at / SUMS_UNIT_DATA,
                     op->user->verb == OBJ_READ ? UNIT_READ : UNIT_CHANGE);
}

static void begin_span(struct sum_op *op)
{
    op->span_end =
        least(op->end, (op->at / SUMS_UNIT_DATA + 1) * SUMS_UNIT_DATA);
    op->size = op->object->size;
}

static void fail(struct sum_op *op)
{
    if (op->unit != NULL)
        unit_unpin(op);
    op_end(op, op->rc);
}

/*
 * READ.
 */

/* How the blocks of a span come in. */
struct read_plan {
    uint64_t first, past; /* whole blocks, in bytes */
    bool has_head;        /* the first is wanted in part */
    bool has_tail;        /* the last, and it goes on */
    char *head, *tail;    /* where these come: the bounce buffer, or margins */
    bool is_bounced;      /* all by way of the bounce buffer */
    bool is_whole;        /* all at once, into the margins too */
    uint64_t from, to;    /* else straight to the caller */
};

static void plan_read(const struct sum_op *op, struct read_plan *plan)
{
    plan->first = round_down(op->at);
    plan->past = round_up(op->span_end);
    plan->has_head = op->at != plan->first;
    plan->has_tail = op->span_end != plan->past && op->span_end < op->size;
    plan->is_bounced = (plan->has_head || plan->has_tail) &&
                       plan->past - plan->first <=
                           (op->user->has_margins ? SUMS_BLOCK : BOUNCE_SIZE);
    plan->is_whole = (plan->has_head || plan->has_tail) && !plan->is_bounced &&
                     op->user->has_margins;
    plan->from = plan->has_head ? plan->first + SUMS_BLOCK : op->at;
    plan->to = plan->has_tail ? plan->past - SUMS_BLOCK : op->span_end;
    plan->head = op->bounce;
    plan->tail = op->bounce + SUMS_BLOCK;
    if (plan->is_whole) {
        plan->head = memory_at(op, plan->from) - (plan->from - plan->first);
        plan->tail = memory_at(op, plan->to);
    }
}

static void read_span(struct sum_op *op);
static void write_patched(struct sum_op *op);

/* The sums of whole blocks, for a caller who compares. @return where the blocks
 * that are left begin. */
static uint64_t hand_over(struct sum_op *op, uint64_t from, uint64_t to)
{
    uint64_t base = op->user->offset / SUMS_BLOCK;

    if (!op->user->is_compared_later)
        return from;
    if (op->user->sums == NULL)
        return to - (to - from) % SUMS_BLOCK;
    for (; to - from >= SUMS_BLOCK; from += SUMS_BLOCK)
        op->user->sums[from / SUMS_BLOCK - base] =
            unit_sum(op->unit, from / SUMS_BLOCK) ^ SUMS_ZERO_CRC;
    return from;
}

static bool check_straight(struct sum_op *op, const struct read_plan *plan)
{
    uint64_t from = hand_over(op, plan->from, plan->to);

    return (!plan->has_head || check_blocks(op, plan->first / SUMS_BLOCK,
                                            plan->head, SUMS_BLOCK)) &&
           check_blocks(op, from / SUMS_BLOCK, memory_at(op, from),
                        plan->to - from) &&
           (!plan->has_tail ||
            check_blocks(op, plan->to / SUMS_BLOCK, plan->tail, SUMS_BLOCK));
}

static void copy_edges(struct sum_op *op, const struct read_plan *plan)
{
    if (plan->is_whole)
        return;
    if (plan->is_bounced) {
        memcpy(memory_at(op, op->at), op->bounce + (op->at - plan->first),
               op->span_end - op->at);
        return;
    }
    if (plan->has_head)
        memcpy(memory_at(op, op->at), op->bounce + (op->at - plan->first),
               plan->from - op->at);
    if (plan->has_tail)
        memcpy(memory_at(op, plan->to), op->bounce + SUMS_BLOCK,
               op->span_end - plan->to);
}

static void end_read(struct sum_op *op)
{
    riders_serve(op);
    unit_unpin(op);
    op->at = op->span_end;
    read_span(op);
}

static void take_mended(struct sum_op *op)
{
    uint64_t block = op->mend.block;
    uint64_t from = block > op->at ? block : op->at;
    uint64_t to = least(op->span_end, block + SUMS_BLOCK);

    if (op->rc != 0) {
        fail(op);
        return;
    }
    memcpy(memory_at(op, from), op->bounce + (from - block), to - from);
    if (op->user->sums != NULL)
        op->user->sums[(block - round_down(op->user->offset)) / SUMS_BLOCK] =
            unit_sum(op->unit, block / SUMS_BLOCK) ^ SUMS_ZERO_CRC;
    if (to < op->span_end)
        block_mend(op, to, op->bounce, take_mended);
    else
        end_read(op);
}

static void read_failed(struct sum_op *op)
{
    if (may_mend(op))
        block_mend(op, round_down(op->at), op->bounce, take_mended);
    else
        fail(op);
}

/* True if the device has ended a read before the object's known end. The sums may
 * be gone too, and would then fit the padding. */
static bool has_met_loss(const struct sum_op *op)
{
    for (unsigned i = 0; i < OP_TRANSFERS; i++) {
        const struct obj_io *io = &op->transfers[i].io;

        if (io->length > 0 && (size_t)io->result < io->length &&
            io->offset + (uint64_t)io->result < op->size)
            return true;
    }
    return false;
}

/* Fail the operation if it has met a loss. Its repeat loads the object anew. */
static bool fail_at_loss(struct sum_op *op)
{
    if (!has_met_loss(op))
        return false;
    record_doubt(op->object, op->size);
    op->rc = -ERR_BUSY;
    fail(op);
    return true;
}

static void read_check(struct sum_op *op)
{
    struct read_plan plan;
    bool fits;

    op->takes_riders = false;
    if (op->rc != 0) {
        read_failed(op);
        return;
    }
    if (fail_at_loss(op))
        return;
    plan_read(op, &plan);
    for (unsigned i = 0; i < OP_TRANSFERS; i++)
        if (op->transfers[i].io.length > 0)
            pad_with_zeros(&op->transfers[i].io);
    if (plan.is_bounced)
        fits = check_blocks(op, plan.first / SUMS_BLOCK, op->bounce,
                            plan.past - plan.first);
    else
        fits = check_straight(op, &plan);
    if (!fits) {
        read_failed(op);
        return;
    }
    copy_edges(op, &plan);
    end_read(op);
}

/* Return the first error of a span's reads, or 0. */
static int reads_code(const struct sum_op *op)
{
    for (unsigned i = 0; i < OP_TRANSFERS; i++)
        if (op->transfers[i].io.length > 0 && op->transfers[i].io.result < 0)
            return (int)op->transfers[i].io.result;
    return 0;
}

static void take_sums(struct sum_op *op)
{
    op->step = take_sums;
    if (op->rc != 0) {
        fail(op);
    } else if (op->unit != NULL || want_unit(op)) {
        op->rc = reads_code(op);
        read_check(op);
    }
}

/* Go on when both data and sums have come. Failed data need their sums too, to
 * be mended. */
static void read_arrived(struct sum_op *op)
{
    if (--op->awaited > 0)
        return;
    if (reads_code(op) != 0)
        op->rc = 0;
    take_sums(op);
}

static void start_reads(struct sum_op *op)
{
    struct read_plan plan;

    op->step = read_arrived;
    op->awaited = want_unit(op) ? 1 : 2;
    begin_span(op);
    plan_read(op, &plan);
    for (unsigned i = 0; i < OP_TRANSFERS; i++)
        op->transfers[i].io.length = 0;
    if (plan.is_bounced) {
        op->takes_riders =
            op->user->verb == OBJ_READ && plan.past - plan.first == SUMS_BLOCK;
        get(op, plan.first, plan.past, op->bounce);
        return;
    }
    if (plan.is_whole) {
        get(op, plan.first, plan.has_tail ? plan.past : plan.to, plan.head);
        return;
    }
    if (plan.has_head)
        get(op, plan.first, plan.from, plan.head);
    if (plan.to > plan.from)
        get(op, plan.from, plan.to, memory_at(op, plan.from));
    if (plan.has_tail)
        get(op, plan.to, plan.past, plan.tail);
}

static void read_span(struct sum_op *op)
{
    if (op->rc != 0)
        fail(op);
    else if (op->at == op->end && op->user->verb == OBJ_WRITE)
        write_patched(op);
    else if (op->at == op->end)
        op_end(op, (int64_t)(op->end - op->user->offset));
    else
        start_reads(op);
}

static void end_unchecked(struct sum_op *op)
{
    const struct obj_io *io = &op->transfers[0].io;

    if (io->result == (int64_t)io->length)
        op->at = op->end;
    op->rc = 0;
    read_span(op);
}

void read_start(struct sum_op *op)
{
    op->at = op->user->offset;
    op->end = least(op->at + op->user->length, op->object->size);
    if (op->at >= op->end) {
        op_end(op, 0);
    } else if (op->user->is_unchecked) {
        op->step = end_unchecked;
        op->span_end = op->end;
        get(op, op->at, op->end, op->user->memory);
    } else {
        read_span(op);
    }
}

/*
 * WRITE.
 */

/* Do the bytes that a span brings for a block take the place of zeros? */
static bool replaces_zeros(const struct sum_op *op, uint64_t block)
{
    uint64_t from = block > op->at ? block : op->at;

    return from >= op->size ||
           unit_has_zeros(op->unit, from,
                          least(op->span_end, block + SUMS_BLOCK));
}

/* May other writes want to join it? They need the block. */
static bool may_be_joined(const struct sum_op *op)
{
    const struct obj_io *next = op->store->queue.head;

    return op->next != NULL || (next != NULL && next->ino == op->object->ino);
}

static void plan_write(struct sum_op *op)
{
    struct write_plan *plan = &op->plan;
    uint64_t size = op->size;
    bool cuts_last = op->span_end % SUMS_BLOCK != 0 && op->span_end < size;
    bool is_one;

    plan->first = round_down(op->at);
    plan->last = round_down(op->span_end - 1);
    is_one = plan->last == plan->first;
    plan->keeps_first =
        (op->at != plan->first && plan->first < size) || (cuts_last && is_one);
    plan->keeps_last = cuts_last && !is_one;
    plan->adds_first = plan->keeps_first && !(is_one && may_be_joined(op)) &&
                       replaces_zeros(op, plan->first);
    plan->adds_last = plan->keeps_last && replaces_zeros(op, plan->last);
    plan->keeps_first &= !plan->adds_first;
    plan->keeps_last &= !plan->adds_last;
}

static uint32_t sum_of_part(const struct sum_op *op, const char *old,
                            uint64_t block)
{
    uint64_t low = block > op->at ? block : op->at;
    uint64_t high = least(op->span_end, block + SUMS_BLOCK);
    uint32_t crc = crc32c(0, old, low - block);

    crc = crc32c(crc, memory_at(op, low), high - low);
    crc = crc32c(crc, old + (high - block), block + SUMS_BLOCK - high);
    return crc ^ SUMS_ZERO_CRC;
}

static uint32_t sum_of_whole(const struct sum_op *op, uint64_t block)
{
    const uint32_t *given = op->user->sums;

    if (given == NULL)
        return sums_of_block(memory_at(op, block), SUMS_BLOCK);
    return given[(block - round_down(op->user->offset)) / SUMS_BLOCK] ^
           SUMS_ZERO_CRC;
}

static void compute_sums(struct sum_op *op)
{
    const struct write_plan *plan = &op->plan;
    uint64_t block = plan->first;
    const char *old;
    unsigned i;

    for (i = 0; block <= plan->last; block += SUMS_BLOCK, i++) {
        if (block >= op->at && block + SUMS_BLOCK <= op->span_end) {
            op->sums[i] = sum_of_whole(op, block);
            continue;
        }
        old = zeros;
        if (block == plan->first && plan->keeps_first)
            old = op->bounce;
        else if (block == plan->last && plan->keeps_last)
            old = op->bounce + SUMS_BLOCK;
        op->sums[i] = sum_of_part(op, old, block);
    }
    /* What is there and what comes are zeros in each other's place, and sums
     * of equal lengths add up: what is there need not be read. */
    if (plan->adds_first)
        op->sums[0] ^= unit_sum(op->unit, plan->first / SUMS_BLOCK);
    if (plan->adds_last)
        op->sums[i - 1] ^= unit_sum(op->unit, plan->last / SUMS_BLOCK);
}

static void write_span(struct sum_op *op);

static void write_done(struct sum_op *op)
{
    struct sum_object *object = op->object;
    uint64_t block = op->at / SUMS_BLOCK;

    if (op->rc != 0) {
        sums_regions_add(&object->stale, op->at, op->span_end);
        object->has_no_size = true;
        object->is_current = false;
        object_touched(op->store, object);
        fail(op);
        return;
    }
    for (unsigned i = 0; block <= (op->span_end - 1) / SUMS_BLOCK; i++)
        unit_set(op->unit, block++, op->sums[i]);
    unit_dirty(op->store, op->unit);
    if (object->size < op->span_end)
        object->size = op->span_end;
    unit_unpin(op);
    op->at = op->span_end;
    write_span(op);
}

/* The caller's sums of the span, if it has whole blocks only. */
static uint32_t *given_sums(const struct sum_op *op)
{
    if (op->user->sums == NULL || (op->at | op->span_end) % SUMS_BLOCK != 0)
        return NULL;
    return op->user->sums + (op->at - round_down(op->user->offset)) / SUMS_BLOCK;
}

static void put(struct sum_op *op, void *memory, uint32_t *sums)
{
    struct obj_io *io = op_transfer(op, OBJ_WRITE, 0);

    op->step = write_done;
    unit_fill(op->unit, op->at, op->span_end);
    io->offset = op->at;
    io->length = op->span_end - op->at;
    io->memory = memory;
    io->sums = sums;
    io->has_file = op->size > 0;
    store_submit(op->store, io);
}

/* Nothing has changed yet when this fails. */
static void write_kept(struct sum_op *op)
{
    const struct write_plan *plan = &op->plan;

    if (op->rc != 0) {
        fail(op);
        return;
    }
    if (!plan->adds_first && writes_join(op, plan->keeps_first)) {
        op->sums[0] = sums_of_block(op->bounce, SUMS_BLOCK);
        put(op, op->bounce + op->at % SUMS_BLOCK, NULL);
        return;
    }
    compute_sums(op);
    put(op, memory_at(op, op->at), given_sums(op));
}

static void mend_last(struct sum_op *op)
{
    if (op->rc == 0 && op->plan.keeps_last)
        block_mend(op, op->plan.last, op->bounce + SUMS_BLOCK, write_kept);
    else
        write_kept(op);
}

static void mend_kept(struct sum_op *op)
{
    op->rc = 0;
    if (op->plan.keeps_first)
        block_mend(op, op->plan.first, op->bounce, mend_last);
    else
        mend_last(op);
}

static void write_sums(struct sum_op *op)
{
    const struct write_plan *plan = &op->plan;

    /* Mending these blocks would hide from a resync that the others are lost. */
    if (op->rc == 0 && fail_at_loss(op))
        return;
    for (unsigned i = 0; op->rc == 0 && i < 2; i++)
        if (op->transfers[i].io.length > 0)
            pad_with_zeros(&op->transfers[i].io);
    if (op->rc == 0 && plan->keeps_first)
        check_blocks(op, plan->first / SUMS_BLOCK, op->bounce, SUMS_BLOCK);
    if (op->rc == 0 && plan->keeps_last)
        check_blocks(op, plan->last / SUMS_BLOCK, op->bounce + SUMS_BLOCK,
                     SUMS_BLOCK);
    if (may_mend(op))
        mend_kept(op);
    else
        write_kept(op);
}

static void start_write(struct sum_op *op)
{
    const struct write_plan *plan = &op->plan;

    plan_write(op);
    for (unsigned i = 0; i < OP_TRANSFERS; i++)
        op->transfers[i].io.length = 0;
    op->step = write_sums;
    if (plan->keeps_first)
        get(op, plan->first, plan->first + SUMS_BLOCK, op->bounce);
    if (plan->keeps_last)
        get(op, plan->last, plan->last + SUMS_BLOCK, op->bounce + SUMS_BLOCK);
    if (op->waiting == 0)
        write_sums(op);
}

static void write_span(struct sum_op *op)
{
    op->step = write_span;
    if (op->rc != 0) {
        object_touched(op->store, op->object); /* by the spans before */
        fail(op);
    } else if (op->at == op->end) {
        object_touched(op->store, op->object);
        op_end(op, (int64_t)op->user->length);
    } else if (want_unit(op)) {
        begin_span(op);
        start_write(op);
    }
}

/* The bytes that the object has of the extent, up to op->end, are in memory. */
static void write_patched(struct sum_op *op)
{
    uint64_t end = op->user->offset + op->user->length;

    memset(memory_at(op, op->end), 0, end - op->end);
    op->user->patch(op->user);
    op->at = op->user->offset;
    op->end = end;
    write_span(op);
}

void write_start(struct sum_op *op)
{
    if (op->user->is_repair) {
        repair_start(op);
        return;
    }
    op->at = op->user->offset;
    op->end = op->at + op->user->length;
    op->object->writes++;
    if (op->user->patch == NULL) {
        write_span(op);
        return;
    }
    op->end = greatest(op->at, least(op->end, op->object->size));
    read_span(op);
}
