/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What happens in one buffer: pieces are gathered, extents go between buffer
 * and object, moves between buffer and client memory.
 *
 * The happy path: slot_gather() lays pieces one behind another, from a start
 * that is congruent with the object's offset modulo a page, so that direct I/O
 * needs no copy; a large piece that begins a new extent is aligned anew. Then
 * the steps run; the last callback of a step starts the next.
 *
 * Possible failure modes are those of extents and moves, told to the job; a
 * read that ends early (the object was cut meanwhile) leaves zeros, never what
 * the buffer held before. One that was released meanwhile fails.
 */
#include "base/err.h"
#include "base/number.h"
#include "server/data/data.h"
#include "server/data/fragments.h"
#include "server/data/overwrite.h"
#include "server/data/sieve.h"
#include "server/server.h"

#include <assert.h>
#include <string.h>

#define PAGE 4096u
#define REPEATS_MIN 8u /* blocks of a vector: fewer are taken one by one */
#define ALIGN_MIN 16384u /* a piece this long is worth a gap in the buffer */

/*
 * Gathering.
 */

static uint64_t ino_of(const struct slot *slot, const struct piece *piece)
{
    return piece->ino != 0 ? piece->ino : slot->job->ino;
}

static bool continues_extent(const struct slot *slot, const struct piece *piece)
{
    const struct obj_io *last;

    if (slot->nextents == 0)
        return false;
    last = &slot->extents[slot->nextents - 1].io;
    return last->offset + last->length == piece->object &&
           last->ino == ino_of(slot, piece);
}

static bool continues_move(const struct slot *slot, const struct piece *piece)
{
    const struct slot_move *last;

    if (slot->nmoves == 0)
        return false;
    last = &slot->moves[slot->nmoves - 1];
    return last->mem + last->length == piece->mem &&
           last->at + last->length == slot->fill;
}

/* True if the last extent is a large read, which keeps its last page to itself. */
static bool keeps_margin(const struct slot *slot)
{
    return slot->nextents > 0 && slot->job->verb == OBJ_READ &&
           slot->extents[slot->nextents - 1].io.length >= ALIGN_MIN;
}

/* Is the extent of this piece to lie as in its pages, and alone in them? */
static bool gets_pages(const struct slot *slot, const struct piece *piece)
{
    return slot->fill == 0 ||
           (!slot->job->is_inline &&
            (piece->length >= ALIGN_MIN || keeps_margin(slot)));
}

/* Where a new extent would begin. */
static uint32_t place(const struct slot *slot, const struct piece *piece)
{
    if (!gets_pages(slot, piece))
        return slot->fill;
    return (slot->fill + PAGE - 1) / PAGE * PAGE +
           (uint32_t)(piece->object % PAGE);
}

static void add_extent(struct slot *slot, const struct piece *piece)
{
    struct slot_extent *extent = &slot->extents[slot->nextents];

    extent->io.has_margins = gets_pages(slot, piece);
    if (!extent->io.has_margins && slot->nextents > 0)
        extent[-1].io.has_margins = false;
    if (slot->fill == 0)
        slot->start = place(slot, piece);
    slot->fill = place(slot, piece);
    slot->nextents++;
    extent->slot = slot;
    extent->io.verb = slot->job->verb;
    extent->io.ino = ino_of(slot, piece);
    extent->io.offset = piece->object;
    extent->io.length = 0;
    extent->io.memory = slot->job->is_in_place ? (void *)slot->job->source
                                               : slot->memory + slot->fill;
    extent->io.sums = NULL;
    extent->io.patch = NULL;
    extent->io.turn = slot->job->turn;
    extent->io.is_compared_later = slot->job->is_compared_later;
    extent->io.is_unchecked = slot->job->is_unchecked;
}

static void add_move(struct slot *slot, const struct piece *piece)
{
    struct slot_move *move = &slot->moves[slot->nmoves++];

    move->slot = slot;
    move->mem = piece->mem;
    move->at = slot->fill;
    move->length = 0;
}

/* How much of a piece to take into so much room: all, or up to the end of a
 * block, so that no fragment is in two slots. */
static uint32_t whole_fragments(const struct piece *piece, uint32_t room)
{
    uint32_t beyond;

    if (piece->length <= room)
        return (uint32_t)piece->length;
    beyond = (uint32_t)((piece->object + room) % PROTO_FRAGMENT);
    return beyond < room ? room - beyond : 0;
}

/* @return how much of the piece found room. */
static uint32_t take(struct slot *slot, const struct piece *piece)
{
    struct job *job = slot->job;
    size_t size = slot->room;
    bool is_new = !continues_extent(slot, piece);
    uint32_t start = is_new ? place(slot, piece) : slot->fill;
    uint32_t room;

    if (is_new && (slot->nextents == SLOT_EXTENTS_MAX ||
                   slot->nmoves == SLOT_MOVES_MAX))
        return 0; /* a new extent may need a new move */
    if (start >= size ||
        (slot->nmoves == SLOT_MOVES_MAX && !continues_move(slot, piece)))
        return 0;
    room = whole_fragments(piece, (uint32_t)size - start);
    if (room == 0)
        return 0;
    if (is_new)
        add_extent(slot, piece);
    if (!job->is_inline && !continues_move(slot, piece))
        add_move(slot, piece);
    slot->extents[slot->nextents - 1].io.length += room;
    if (!job->is_inline)
        slot->moves[slot->nmoves - 1].length += room;
    return room;
}

/* As take(), for a sieving slot. */
static uint32_t take_sieved(struct slot *slot, const struct piece *piece)
{
    bool is_inline = slot->job->is_inline;
    bool is_new = !is_inline && !continues_move(slot, piece);

    if ((is_new && slot->nmoves == SLOT_MOVES_MAX) || !sieve_take(slot, piece))
        return 0;
    if (is_new)
        add_move(slot, piece);
    if (!is_inline)
        slot->moves[slot->nmoves - 1].length += (uint32_t)piece->length;
    return (uint32_t)piece->length;
}

/* @return true when job->piece is set. */
static bool next_piece(struct job *job)
{
    int rc;

    if (job->has_piece || job->is_over)
        return job->has_piece;
    rc = pieces_next(&job->pieces, &job->piece);
    if (rc == -ENOENT)
        job->is_over = true;
    else if (rc != 0)
        job_fail(job, rc == -EFAULT ? -EINVAL : rc,
                 rc == -EFAULT ? "a run leaves the registered memory"
                               : "a run is malformed");
    job->has_piece = rc == 0;
    return job->has_piece;
}

static uint32_t count_fragments(uint64_t object, uint64_t length)
{
    return (uint32_t)((object % PROTO_FRAGMENT + length - 1) / PROTO_FRAGMENT + 1);
}

static void add_bytes(struct slot *slot, uint32_t taken, uint32_t npieces)
{
    struct job *job = slot->job;

    if (job->source != NULL) {
        if (!job->is_in_place || slot->is_sieving)
            memcpy(slot->memory + slot->fill, job->source, taken);
        job->source += taken;
    }
    slot->fill += taken;
    slot->bytes += taken;
    srv_count(job->target, COUNTER_pieces, npieces);
    job->bytes += taken;
}

/* After job->piece, a sieving slot takes the next blocks of its vector at once. */
static void take_repeats(struct slot *slot)
{
    struct job *job = slot->job;
    const struct run *run = &job->pieces.run;
    uint64_t most;
    uint32_t n;

    if (run->count < REPEATS_MIN || slot->bytes >= slot->room ||
        (!job->is_inline && run->mem_stride != (int64_t)run->length))
        return;
    most = least(pieces_repeats(&job->pieces, &job->piece),
                 (slot->room - slot->bytes) / run->length);
    n = most > 0 ? sieve_repeat(slot, run->stride, most) : 0;
    for (uint32_t i = 1; i <= n; i++)
        job->nsums += count_fragments(job->piece.object + i * run->stride, run->length);
    job->pieces.block += n;
    if (!job->is_inline)
        slot->moves[slot->nmoves - 1].length += n * (uint32_t)run->length;
    add_bytes(slot, n * (uint32_t)run->length, n);
}

static void consume(struct slot *slot, uint32_t taken)
{
    struct job *job = slot->job;

    add_bytes(slot, taken, 1);
    job->nsums += count_fragments(job->piece.object, taken);
    if (slot->is_sieving)
        take_repeats(slot);
    job->piece.object += taken;
    job->piece.mem += taken;
    job->piece.length -= taken;
    job->has_piece = job->piece.length > 0;
}

bool slot_gather(struct slot *slot)
{
    struct job *job = slot->job;
    uint32_t taken;

    slot->has_storage = false;
    if (job->has_sums)
        fragments_mark(slot);
    while (next_piece(job) && slot->bytes < slot->room) {
        if (slot->nextents == 0)
            sieve_start(slot);
        taken = slot->is_sieving ? take_sieved(slot, &job->piece)
                                 : take(slot, &job->piece);
        if (taken == 0)
            break;
        consume(slot, taken);
    }
    if (job->has_sums && !job->has_fold && job->nsums > job->nsums_most)
        job_fail(job, -EINVAL, "more pieces than sums");
    return slot->nextents > 0 && job->rc == 0;
}

/*
 * Extents.
 */

/* Readers may see a write from its start on, and miss it until its end. So it is
 * noted at both. */
static void note_write(struct srv_target *target, const struct obj_io *io)
{
    if (io->verb == OBJ_WRITE)
        write_marks_note(&target->data->marks, io->ino, io->offset,
                         io->offset + io->length);
}

static void extent_done(struct obj_io *io)
{
    struct slot *slot = ((struct slot_extent *)io)->slot;
    struct job *job = slot->job;

    if (io->verb == OBJ_WRITE)
        versions_drop(&job->target->data->versions, io->ino,
                      job->request != NULL && !job->target->is_closing
                          ? job->request->holder
                          : 0);
    note_write(job->target, io);
    if (io->verb == OBJ_READ && io->state_out != OBJ_OPEN && io->result > 0)
        uses_note(&job->target->data->uses, io->ino, (uint64_t)io->result,
                  clock_now(job->target->clock));
    if (io->result == -ERR_CORRUPT)
        job_fail_corrupt(job, io->bad_offset, "on the device");
    else if (io->result < 0)
        job_fail(job, (int)io->result, NULL);
    else if (job->pieces.config.has_extents && (uint64_t)io->result < io->length)
        job_fail(job, -EAGAIN, NULL); /* READ tells holes from the end */
    else if ((uint64_t)io->result < io->length && job->stat.state_out == OBJ_SEALED)
        job_fail(job, -ESTALE, NULL); /* its file was removed meanwhile */
    else if ((uint64_t)io->result < io->length &&
             job->stat.state_out == OBJ_ABSENT)
        job_fail(job, -ERR_ABSENT, NULL); /* likewise, or it is whole now */
    else if (io->verb == OBJ_READ && (uint64_t)io->result < io->length)
        memset((char *)io->memory + io->result, 0,
               io->length - (size_t)io->result); /* cut short meanwhile */
    else if (job->stat.state_out == OBJ_ABSENT) /* it may have grown meanwhile */
        job->object_size = greatest(job->object_size, io->offset + io->length);
    if (slot->is_sieving && io->verb == OBJ_READ && job->rc == 0)
        sieve_copy(io);
    if (--slot->waiting > 0)
        return;
    job->non_disk--;
    slot_go_on(slot);
}

static uint64_t extents_bytes(const struct slot *slot)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; i < slot->nextents; i++)
        bytes += slot->extents[i].io.length;
    return bytes;
}

/* The store counts what it reads. */
static void count_extents(const struct slot *slot)
{
    struct srv_target *target = slot->job->target;
    bool is_write = slot->job->verb == OBJ_WRITE;

    if (is_write)
        srv_count(target, COUNTER_device_bytes_written, extents_bytes(slot));
    srv_count(target, is_write ? COUNTER_write_extents : COUNTER_read_extents,
              slot->nextents);
}

/* The pieces of a cut write reach the device in order, so that a reader of a
 * growing file finds no gap between them. */
static bool awaits_earlier(const struct slot *slot)
{
    return slot->job->is_cut && slot->job->ended < slot->begin;
}

void slot_start_extents(struct slot *slot)
{
    struct job *job = slot->job;
    struct srv_target *target = job->target;
    bool is_write = job->verb == OBJ_WRITE;
    struct obj_io *io;
    unsigned i;

    if (is_write && rpc_has_expired(job->request)) {
        job_fail(job, -ERR_BUSY, NULL);
        slot_go_on(slot);
        return;
    }
    if (is_write && (awaits_earlier(slot) || object_is_growing(target, job->ino))) {
        if (!awaits_earlier(slot))
            stages_enter(job->request, CAPSTAN_STAGE_QUEUE);
        slot_put_off(slot);
        return;
    }
    if (is_write && !slot->has_storage &&
        !space_take(&target->space,
                    slot->is_sieving ? extents_bytes(slot) : slot->fill,
                    clock_now(target->clock))) {
        overwrite_check(slot);
        return;
    }
    if (job->has_sums && !is_write)
        slot_place_sums(slot);
    slot->waiting = slot->nextents;
    job->non_disk++;
    job_note_stage(job);
    for (i = 0; i < slot->nextents; i++) {
        io = &slot->extents[i].io;
        io->done = extent_done;
        slot->extents[i].slot = slot;
        note_write(target, io);
        obj_submit(target->objects, io);
    }
    count_extents(slot);
}

bool data_is_writing(const struct srv_target *target, uint64_t ino)
{
    const struct data *data = target->data;
    const struct slot *slot;
    size_t i;

    for (i = 0; i < data->pool.nbuffers; i++) {
        slot = &data->slots_all[i];
        if (slot->waiting > 0 && slot->job->ino == ino &&
            slot->job->verb == OBJ_WRITE &&
            *slot->step == slot_start_extents)
            return true;
    }
    return false;
}

/*
 * Moves.
 */

static void move_done(struct net_op *op, int rc)
{
    struct slot *slot = ((struct slot_move *)op)->slot;

    if (rc != 0)
        job_fail(slot->job, rc, NULL);
    slot->waiting--;
    if (slot->waiting == 0 && !slot->is_put_off)
        slot_go_on(slot);
}

static int post_move(struct slot *slot, struct slot_move *move)
{
    struct job *job = slot->job;
    struct srv_target *target = job->target;
    uint64_t peer = rpc_request_peer(job->request);
    char *memory = slot->memory + move->at;

    move->op.done = move_done;
    move->op.awaits_delivery =
        fair_is_shared(job->flow) && move == &slot->moves[slot->nmoves - 1];
    if (job->verb == OBJ_READ)
        return net_write(target->net, &move->op, peer, memory, move->length,
                         target->mr, job->addr + move->mem, job->key);
    return net_read(target->net, &move->op, peer, memory, move->length,
                    target->mr, job->addr + move->mem, job->key);
}

/* Bytes in the caller's memory tell it as much as an answer does. */
static bool may_tell(const struct job *job)
{
    return job->verb == OBJ_WRITE || rpc_may_answer(job->target->rpc);
}

/* Also the way on for a slot that was put off. */
void slot_start_moves(struct slot *slot)
{
    struct job *job = slot->job;
    int rc = 0;

    job_note_stage(job);
    while (slot->posted < slot->nmoves && job->rc == 0) {
        rc = may_tell(job) ? post_move(slot, &slot->moves[slot->posted])
                           : -EAGAIN;
        if (rc != 0)
            break;
        slot->posted++;
        slot->waiting++;
        srv_count(job->target,
                  job->verb == OBJ_READ ? COUNTER_rma_writes
                                        : COUNTER_rma_reads, 1);
    }
    if (rc == -EAGAIN && clock_now(job->target->clock) < job->deadline_ns) {
        slot_put_off(slot);
        return;
    }
    if (rc == -EAGAIN) /* what may not be told yet is asked for again */
        rc = may_tell(job) ? -ETIMEDOUT : -ERR_BUSY;
    if (rc != 0)
        job_fail(job, rc, NULL);
    if (slot->posted == slot->nmoves && slot->nmoves > 0)
        job->nunposted--;
    if (slot->waiting == 0)
        slot_go_on(slot);
    else if (job->is_early)
        job_settle(job);
}
