/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * SCRUB: read some objects, as far as the budget goes, and say which blocks do
 * not fit their sums. The caller keeps the place: shard directory, object,
 * offset; it comes back with the answer, and decides when to go on.
 *
 * The happy path: the objects of a shard are listed, some at a time, in order;
 * each is read from its start to its end, one extent at a time, into a buffer
 * of our own, so that clients keep theirs. The blocks of an extent that fails
 * are read one by one; each that does not fit, or cannot be read, is noted.
 * Where the target has copies, these are compared with what was read, and
 * mended (mender.h). The objects of all copies are listed (census.h), and their
 * sizes compared first (size_check.h): one that a copy has lost is filled anew.
 *
 * Behind an extent that ends in zeros, a hole is skipped as far as every copy
 * has it, both in the bytes and in their sums. Bytes that a copy has lost leave
 * their sums behind, so they are still read and found.
 *
 * Offset 0 in an answer says that the object was read to its end. So an answer
 * is given between two objects or behind the first extent of one, never between
 * its stat and its first byte, though the budget may end there. Every call
 * reads something, however small its budget: else the same place would be asked
 * for again and again.
 *
 * Listing a shard is a system call or a few that this thread waits for; a shard
 * has a 256th of a target's objects.
 *
 * Possible failure modes are: another scrub is under way, or a copy is about to
 * be in sync (busy); a directory
 * that cannot be read (the answer says so).
 */
#include "base/container.h"
#include "base/err.h"
#include "base/mem.h"
#include "server/check/damage.h"
#include "server/check/scrub.h"
#include "server/data/data.h"
#include "server/server.h"
#include "store/sums/format.h"

#include <endian.h>
#include <string.h>

#define BUFFER_SIZE ((size_t)256 << 10)
#define BLOCK 4096u

/* The scrub that SCRUB requests run. */
struct scrub_task {
    struct scrub scrub;          /* first */
    struct rpc_request *request; /* NULL: none is under way */
    uint64_t mended;             /* by the store, before this request */
    uint64_t restored; /* objects of the copies that answers have told of */
};

static bool is_settling(const struct srv_target *target)
{
    return target->copies != NULL && copies_are_settling(target->copies);
}

static void listed(struct census *census);

int scrub_init(struct scrub *scrub, struct srv_target *target,
               void (*done)(struct scrub *scrub, int rc))
{
    scrub->buffer = mem_pages(BUFFER_SIZE);
    if (scrub->buffer == NULL)
        return -ENOMEM;
    scrub->target = target;
    scrub->done = done;
    scrub->end_shard = OBJ_SHARDS;
    scrub->census.target = target;
    scrub->census.done = listed;
    scrub->census.wants_recorded = target->ledger != NULL;
    scrub->mender.target = target;
    scrub->mender.buffer = scrub->buffer;
    return 0;
}

void scrub_fini(struct scrub *scrub)
{
    free(scrub->buffer);
}

static void read_on(struct scrub *scrub);
static void next_object(struct scrub *scrub);

static void note_bad(struct scrub *scrub, uint64_t offset)
{
    scrub->bad[2 * scrub->nbad] = htole64(scrub->place.ino);
    scrub->bad[2 * scrub->nbad + 1] = htole64(offset);
    scrub->nbad++;
}

static void spend(struct scrub *scrub, uint64_t bytes)
{
    scrub->left -= bytes < scrub->left ? bytes : scrub->left;
}

/* May the call end here? */
static bool is_enough(const struct scrub *scrub)
{
    return (scrub->left == 0 || scrub->nbad == SCRUB_BAD_MAX ||
            is_settling(scrub->target)) &&
           scrub->objects + scrub->bytes > 0;
}

static void sums_hole_found(struct holes *holes)
{
    struct scrub *scrub = CONTAINER_OF(holes, struct scrub, holes);
    uint64_t units = (holes->to - SUMS_FIRST) / SUMS_UNIT_SIZE;
    uint64_t to = units <= scrub->hole_end / SUMS_UNIT_DATA
                      ? units * SUMS_UNIT_DATA
                      : scrub->hole_end;

    if (to > scrub->place.offset)
        scrub->place.offset = to;
    read_on(scrub);
}

static void data_hole_found(struct holes *holes)
{
    struct scrub *scrub = CONTAINER_OF(holes, struct scrub, holes);

    if (holes->to - holes->from < BUFFER_SIZE) {
        read_on(scrub);
        return;
    }
    scrub->hole_end =
        holes->to < scrub->size ? holes->to / BLOCK * BLOCK : scrub->size;
    holes->part = 1;
    holes->from = sums_place(false, scrub->place.offset / SUMS_UNIT_DATA);
    holes->done = sums_hole_found;
    holes_find(holes);
}

/* Go on behind a sound extent. The first unit's sums have no fixed place, so no
 * hole is looked for in it. */
static void extent_mended(struct mender *mender)
{
    struct scrub *scrub = CONTAINER_OF(mender, struct scrub, mender);

    if (scrub->place.offset < SUMS_UNIT_DATA ||
        scrub->place.offset >= scrub->size || scrub->target->is_closing ||
        scrub->io.length <= BLOCK ||
        mender->compare.sums[scrub->io.length / BLOCK - 1] != SUMS_ZERO_CRC) {
        read_on(scrub);
        return;
    }
    scrub->holes = (struct holes){.target = scrub->target,
                                  .ino = scrub->place.ino,
                                  .from = scrub->place.offset,
                                  .skips = mender->compare.skips,
                                  .done = data_hole_found};
    holes_find(&scrub->holes);
}

static void end_object(struct mender *mender)
{
    struct scrub *scrub = CONTAINER_OF(mender, struct scrub, mender);

    scrub->objects++;
    scrub->place.offset = 0;
    next_object(scrub);
}

static void read_done(struct obj_io *io)
{
    struct scrub *scrub = (struct scrub *)io;
    uint64_t next = io->offset + io->length;
    bool is_good = io->result >= 0;

    fair_end(&scrub->ticket, clock_now(scrub->target->clock));
    spend(scrub, io->length);
    if (io->result == -ERR_BUSY) {
        scrub->done(scrub, -ERR_BUSY);
        return;
    }
    if (io->result == -ERR_LOST)
        note_bad(scrub, io->offset);
    /* What an absent object holds is nobody's data yet. */
    if (io->result == -ERR_ABSENT || io->result == -ERR_LOST) {
        end_object(&scrub->mender);
        return;
    }
    if (io->result < 0 && io->length > BLOCK) {
        scrub->single = next; /* which of them is it? */
        next = io->offset;
    } else if (io->result < 0) {
        note_bad(scrub, io->offset);
    }
    scrub->bytes += next - io->offset;
    scrub->place.offset = next;
    scrub->mender.done = extent_mended;
    if (!is_good)
        read_on(scrub);
    else if (scrub->target->copied == NULL)
        extent_mended(&scrub->mender);
    else
        mend_extent(&scrub->mender, scrub->place.ino, io->offset, io->length);
}

static void read_on(struct scrub *scrub)
{
    uint64_t rest, most = scrub->place.offset < scrub->single ? BLOCK : BUFFER_SIZE;

    if (scrub->target->is_closing) {
        scrub->done(scrub, -ERR_BUSY);
        return;
    }
    if (scrub->place.offset >= scrub->size) {
        scrub->mender.done = end_object;
        if (scrub->target->copied == NULL)
            end_object(&scrub->mender);
        else
            mend_sums(&scrub->mender, scrub->place.ino, scrub->size);
        return;
    }
    if (scrub->place.offset > 0 && is_enough(scrub)) {
        scrub->done(scrub, 0);
        return;
    }
    most = fair_piece(scrub->target->data->fair.upkeep, most);
    rest = scrub->size - scrub->place.offset;
    scrub->io = (struct obj_io){
        .verb = OBJ_READ,
        .ino = scrub->place.ino,
        .offset = scrub->place.offset,
        .length = rest < most ? rest : most,
        .memory = scrub->buffer,
        .sums = scrub->mender.compare.sums,
        .done = read_done,
    };
    scrub->ticket.bytes = scrub->io.length;
    fair_begin(scrub->target->data->fair.upkeep, &scrub->ticket,
               clock_now(scrub->target->clock));
    /* The device itself, not what lies in memory. */
    obj_submit(scrub->target->objects, &scrub->io);
}

static void stat_done(struct obj_io *io)
{
    struct scrub *scrub = (struct scrub *)io;
    bool is_gone = io->size_out == 0 && io->mtime_ns_out == 0;

    if (io->result == -ERR_BUSY) {
        scrub->done(scrub, -ERR_BUSY);
        return;
    }
    scrub->size = io->result < 0 ? 0 : io->size_out;
    spend(scrub, BLOCK); /* an object costs something, however small */
    if (io->result < 0) { /* nothing of it may reach the other copies */
        note_bad(scrub, 0);
        end_object(&scrub->mender);
    } else if (is_gone && scrub->target->copies != NULL) {
        scrub->place.offset = 0; /* a copy has its sums alone */
        next_object(scrub);
    } else {
        read_on(scrub);
    }
}

/* The checksums know whether an object that is empty everywhere was so. */
static void sizes_checked(struct obj_io *io)
{
    if (io->result < 0 || io->size_out > 0 ||
        ((struct scrub *)io)->target->is_closing) {
        stat_done(io);
        return;
    }
    io->done = stat_done;
    obj_submit(((struct scrub *)io)->target->objects, io);
}

static void start_object(struct scrub *scrub, uint64_t ino)
{
    scrub->place.ino = ino;
    scrub->single = 0;
    scrub->io =
        (struct obj_io){.verb = OBJ_STAT, .ino = ino, .done = stat_done};
    if (scrub->target->copies == NULL) {
        obj_submit(scrub->target->objects, &scrub->io);
        return;
    }
    scrub->io.done = sizes_checked;
    forward_check_size(scrub->target->copied, &scrub->io, SIZES_RESTORE);
}

static void end_shard_if_empty(struct scrub *scrub)
{
    if (scrub->census.count > 0)
        return;
    scrub->place.shard++;
    scrub->place.ino = 0;
}

static void listed(struct census *census)
{
    struct scrub *scrub = CONTAINER_OF(census, struct scrub, census);

    if (census->rc != 0) {
        scrub->done(scrub, census->rc);
        return;
    }
    end_shard_if_empty(scrub);
    next_object(scrub);
}

static void next_object(struct scrub *scrub)
{
    int rc = scrub->target->is_closing ? -ERR_BUSY : 0;

    while (rc == 0 && scrub->place.shard < scrub->end_shard &&
           scrub->at == scrub->census.count) {
        scrub->at = 0;
        rc = census_start(&scrub->census, scrub->place.shard, scrub->place.ino);
        if (rc == 0)
            end_shard_if_empty(scrub);
    }
    if (rc > 0)
        return;
    if (rc != 0 || scrub->place.shard == scrub->end_shard || is_enough(scrub))
        scrub->done(scrub, rc);
    else
        start_object(scrub, scrub->census.inos[scrub->at++]);
}

void scrub_start(struct scrub *scrub, struct scrub_place from, uint64_t budget)
{
    scrub->left = budget;
    scrub->place = from;
    scrub->objects = scrub->bytes = 0;
    scrub->census.count = scrub->at = scrub->nbad = 0;
    if (from.offset > 0)
        start_object(scrub, from.ino); /* where the last step ended */
    else
        next_object(scrub);
}

/*
 * The request.
 */

static uint64_t count_mended(const struct srv_target *target)
{
    struct obj_stats stats;

    obj_stats(target->objects, &stats);
    return stats.mended;
}

/* Also those that a takeover has restored before this request came. */
static uint64_t take_restored(struct scrub_task *task)
{
    const struct copies *copies = task->scrub.target->copies;
    uint64_t before = task->restored;

    task->restored = copies != NULL ? copies->nrestored : 0;
    return task->restored - before;
}

static void answer(struct scrub *scrub, int rc)
{
    struct scrub_task *task = (struct scrub_task *)scrub;
    struct rpc_request *request = task->request;
    union proto_rep rep = {};

    task->request = NULL;
    if (scrub->target->is_closing)
        return;
    rep.scrub.is_end = scrub->place.shard == OBJ_SHARDS;
    rep.scrub.shard = scrub->place.shard;
    rep.scrub.ino = scrub->place.ino;
    rep.scrub.offset = scrub->place.offset;
    rep.scrub.objects = scrub->objects;
    rep.scrub.bytes = scrub->bytes;
    rep.scrub.mended = count_mended(scrub->target) - task->mended;
    rep.scrub.mended += rc == 0 ? take_restored(task) : 0;
    rep.scrub.bad.data = (const uint8_t *)scrub->bad;
    rep.scrub.bad.len = scrub->nbad * 16;
    damage_look(scrub->target);
    rpc_reply(request, rc, &rep, NULL);
}

int scrub_create(struct srv_target *target)
{
    target->scrub = mem_calloc(1, sizeof(*target->scrub));
    return target->scrub != NULL
               ? scrub_init(&target->scrub->scrub, target, answer)
               : -ENOMEM;
}

void scrub_destroy(struct srv_target *target)
{
    if (target->scrub != NULL)
        scrub_fini(&target->scrub->scrub);
    free(target->scrub);
    target->scrub = NULL;
}

void op_scrub(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_scrub *req = &request->body.scrub;
    struct scrub_task *task = target->scrub;

    if (task->request != NULL || is_settling(target)) {
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
        return;
    }
    if (req->shard > OBJ_SHARDS || req->budget > PROTO_SCRUB_BUDGET_MAX) {
        rpc_reply(request, -EINVAL, NULL, "place or budget out of range");
        return;
    }
    if (req->shard == 0 && req->ino == 0)
        damage_scrub_begins(target);
    task->request = request;
    task->mended = count_mended(target);
    scrub_start(&task->scrub,
                (struct scrub_place){req->shard, req->ino, req->offset},
                req->budget);
}
