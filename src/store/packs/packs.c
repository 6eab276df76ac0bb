/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: an operation on a second part waits in its pack's queue
 * (struct line), which runs one at a time. The object's slot is read. If it is
 * in use, or is to be, the operation is applied to it, and the sector is
 * written back. Otherwise the operation goes to the engine unchanged. Those of
 * objects that are known to have no slot bypass the queue.
 *
 * A slot in use takes precedence over a file. So a part that moves out is made
 * durable in its file first, and then its slot is freed durably. Freeing the
 * last slot removes the pack.
 *
 * A file for each object's sums would cost an inode, a block and two flushes. An
 * extended attribute would be lost by tar and rsync -a, and the seal with it. If
 * a loss of power takes an object, its slot stays, and the pack is never removed.
 *
 * Possible failure modes are the engine's: the operation ends with the code,
 * and the part has its old or its new contents. The kernel reports a failed
 * write-back only once, and it may have been that of other slots. From then on
 * each SYNC writes its slot again first.
 */
#include "store/packs/packs.h"

#include "base/hash.h"
#include "base/mem.h"
#include "store/obj_line.h"
#include "store/packs/slot.h"
#include "store/sums/over.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#define LINES 16u
#define KNOWN 8192u
#define NO_INO UINT64_MAX

struct line;

typedef void step_fn(struct line *line);

struct line {
    struct obj_io io; /* first; at the engine, for the head of `waiting` */
    struct packs *packs;
    struct obj_line waiting;
    step_fn *step;   /* when `io` has succeeded; NULL: the line is idle */
    uint64_t ino;    /* whose slot is in `slot`, or NO_INO */
    uint64_t synced; /* a pack that is durable as it is, or NO_INO */
    char slot[SLOT_SIZE];
    char *buffer; /* PACK_SIZE bytes */
};

/* An object without a slot. */
struct known {
    uint64_t ino;
    bool has_file; /* its second part has one */
};

struct packs {
    struct obj_over over; /* first */
    struct line lines[LINES];
    struct known known[KNOWN]; /* by hash */
    struct obj_line ended;
    unsigned nwaiting;
    bool has_failed_sync;
    char buffers[LINES][PACK_SIZE];
};

static const struct obj_driver packs_driver;

static struct packs *packs_of(const struct obj_store *base)
{
    assert(base->driver == &packs_driver);
    return (struct packs *)base;
}

static struct line *line_of(struct packs *packs, uint64_t ino)
{
    return &packs->lines[hash_ino(pack_of(ino)) % LINES];
}

static struct known *known_of(struct packs *packs, uint64_t ino)
{
    return &packs->known[hash_ino(ino) % KNOWN];
}

static struct obj_io *user_of(const struct line *line)
{
    return line->waiting.head;
}

static void note_no_slot(struct line *line, bool has_file)
{
    uint64_t ino = user_of(line)->ino;

    *known_of(line->packs, ino) = (struct known){ino, has_file};
}

/*
 * Steps.
 */

static struct obj_io *take_user(struct line *line)
{
    line->step = NULL;
    line->packs->nwaiting--;
    return obj_line_take(&line->waiting);
}

static void end(struct line *line, int64_t result)
{
    user_of(line)->result = result;
    obj_line_add(&line->packs->ended, take_user(line));
}

/* Pass the operation to the engine, because the part has no slot. */
static void pass_on(struct line *line)
{
    obj_submit(line->packs->over.below, take_user(line));
}

static void advance(struct line *line);

static void transferred(struct obj_io *io)
{
    struct line *line = (struct line *)io;

    if (io->result >= 0) {
        line->step(line);
    } else {
        line->ino = NO_INO;
        line->packs->has_failed_sync |=
            io->part == PACK_PART && (io->verb == OBJ_SYNC || io->is_durable);
        end(line, io->result);
    }
    advance(line);
}

/* Start I/O on the object's checksum file, or with PACK_PART on its pack. */
static void transfer(struct line *line, struct obj_io io, step_fn *then)
{
    uint64_t ino = user_of(line)->ino;

    line->io = io;
    line->io.ino = io.part == PACK_PART ? pack_of(ino) : ino;
    line->io.done = transferred;
    line->step = then;
    obj_submit(line->packs->over.below, &line->io);
}

static void write_slot(struct line *line, bool is_durable, step_fn *then)
{
    line->synced = NO_INO;
    transfer(line,
             (struct obj_io){.verb = OBJ_WRITE,
                             .part = PACK_PART,
                             .is_durable = is_durable,
                             .offset = slot_offset(line->ino),
                             .length = SLOT_SIZE,
                             .memory = line->slot},
             then);
}

/*
 * Freeing a slot. The operation then goes to the part's file.
 */

static void pack_read(struct line *line)
{
    if (slots_are_free(line->buffer, (size_t)line->io.result))
        transfer(line, (struct obj_io){.verb = OBJ_DESTROY, .part = PACK_PART},
                 pass_on);
    else
        pass_on(line);
}

static void slot_freed(struct line *line)
{
    note_no_slot(line, user_of(line)->verb != OBJ_DESTROY);
    transfer(line,
             (struct obj_io){.verb = OBJ_READ,
                             .part = PACK_PART,
                             .length = PACK_SIZE,
                             .memory = line->buffer},
             pack_read);
}

static void free_slot(struct line *line)
{
    memset(line->slot, 0, SLOT_SIZE);
    write_slot(line, user_of(line)->verb != OBJ_DESTROY, slot_freed);
}

static void sync_file(struct line *line)
{
    transfer(line, (struct obj_io){.verb = OBJ_SYNC, .part = 1}, free_slot);
}

static void write_file(struct line *line)
{
    size_t length = slot_read(line->slot, 0, line->buffer, SLOT_SPAN);

    transfer(line,
             (struct obj_io){.verb = OBJ_WRITE,
                             .part = 1,
                             .length = length,
                             .memory = line->buffer},
             sync_file);
}

/*
 * Move checksums from their slot to a file of their own. First removes an old
 * file, which a loss of power may have brought back.
 */
static void move_out(struct line *line)
{
    transfer(line, (struct obj_io){.verb = OBJ_DESTROY, .part = 1}, write_file);
}

/*
 * Operations on a slot.
 */

/* Apply a WRITE or TRUNCATE to a slot. @return false if it does not fit. */
static bool apply(const struct obj_io *io, char slot[SLOT_SIZE])
{
    return io->verb == OBJ_WRITE
               ? slot_write(slot, io->offset, io->memory, io->length)
               : slot_truncate(slot, io->offset);
}

static void changed(struct line *line)
{
    const struct obj_io *io = user_of(line);

    end(line, io->verb == OBJ_WRITE ? (int64_t)io->length : 0);
}

static void stat_part(struct line *line)
{
    struct obj_io *io = user_of(line);

    io->size_out = slot_length(line->slot);
    io->mtime_ns_out = 1; /* it exists */
    io->allocated_out = 0;
    end(line, 0);
}

static void pack_synced(struct line *line)
{
    line->synced = pack_of(line->ino);
    if (slots_are_free(line->slot, SLOT_SIZE))
        pass_on(line);
    else
        end(line, 0);
}

/* Sync the pack, unless it is unchanged since its last sync. */
static void sync_pack(struct line *line)
{
    if (line->synced == pack_of(line->ino))
        pack_synced(line);
    else
        transfer(line, (struct obj_io){.verb = OBJ_SYNC, .part = PACK_PART},
                 pack_synced);
}

static void use_slot(struct line *line)
{
    const struct obj_io *io = user_of(line);

    if (io->verb == OBJ_READ)
        end(line,
            (int64_t)slot_read(line->slot, io->offset, io->memory, io->length));
    else if (io->verb == OBJ_STAT)
        stat_part(line);
    else if (io->verb == OBJ_DESTROY)
        free_slot(line);
    else if (io->verb == OBJ_SYNC && io->is_barrier)
        end(line, 0);
    else if (io->verb == OBJ_SYNC && line->packs->has_failed_sync)
        write_slot(line, false, sync_pack);
    else if (io->verb == OBJ_SYNC)
        sync_pack(line);
    else if (apply(io, line->slot))
        write_slot(line, io->is_durable, changed);
    else
        move_out(line);
}

/*
 * Where a part lies.
 */

static bool has_seen_file(const struct line *line)
{
    return line->io.size_out > 0 || line->io.mtime_ns_out > 0;
}

/*
 * Use a damaged slot only if the part has no file, so that damage in a free
 * slot hides no file.
 */
static void use_damaged_slot(struct line *line)
{
    if (has_seen_file(line))
        pass_on(line);
    else
        use_slot(line);
}

/*
 * Route a WRITE or SYNC whose slot is free to the checksum file, if there is
 * one. Else a WRITE takes the slot if it may and fits, and a SYNC syncs the
 * pack, so that removed checksums cannot come back.
 */
static void file_seen(struct line *line)
{
    const struct obj_io *io = user_of(line);
    bool has_file = has_seen_file(line);

    if (!has_file && io->verb == OBJ_WRITE && io->may_pack &&
        apply(io, line->slot)) {
        if (known_of(line->packs, io->ino)->ino == io->ino)
            *known_of(line->packs, io->ino) = (struct known){0};
        write_slot(line, io->is_durable, changed);
        return;
    }
    note_no_slot(line, has_file);
    if (!has_file && io->verb == OBJ_SYNC)
        sync_pack(line);
    else
        pass_on(line);
}

static void slot_known(struct line *line)
{
    const struct obj_io stat = {.verb = OBJ_STAT, .part = 1};
    enum obj_verb verb = user_of(line)->verb;

    if (slot_is_marked(line->slot)) {
        use_slot(line);
    } else if (!slots_are_free(line->slot, SLOT_SIZE)) {
        transfer(line, stat, use_damaged_slot);
    } else if (verb == OBJ_WRITE || verb == OBJ_SYNC) {
        transfer(line, stat, file_seen);
    } else {
        note_no_slot(line, false);
        pass_on(line);
    }
}

static void slot_came(struct line *line)
{
    size_t got = (size_t)line->io.result;

    memset(line->slot + got, 0, SLOT_SIZE - got);
    line->ino = user_of(line)->ino;
    slot_known(line);
}

static void advance(struct line *line)
{
    while (line->step == NULL && line->waiting.n > 0) {
        if (line->ino == user_of(line)->ino)
            slot_known(line);
        else
            transfer(line,
                     (struct obj_io){.verb = OBJ_READ,
                                     .part = PACK_PART,
                                     .offset = slot_offset(user_of(line)->ino),
                                     .length = SLOT_SIZE,
                                     .memory = line->slot},
                     slot_came);
    }
    if (line->step == NULL) /* a later check is to see the device */
        line->ino = NO_INO;
}

static bool is_in_line(const struct line *line, uint64_t ino)
{
    const struct obj_io *io = line->waiting.head;

    while (io != NULL && io->ino != ino)
        io = io->next;
    return io != NULL;
}

/* True if this I/O can bypass the pack layer. */
static bool goes_through(struct packs *packs, const struct obj_io *io)
{
    const struct known *known = known_of(packs, io->ino);

    if (io->part != 1 || io->ino == 0 || io->ino == NO_INO ||
        io->verb > OBJ_DESTROY)
        return true;
    if (known->ino != io->ino || is_in_line(line_of(packs, io->ino), io->ino))
        return false;
    return io->verb == OBJ_READ || io->verb == OBJ_STAT ||
           (known->has_file && io->verb != OBJ_DESTROY);
}

/*
 * The driver.
 */

static void packs_submit(struct obj_store *base, struct obj_io *io)
{
    struct packs *packs = packs_of(base);
    struct line *line;

    if (goes_through(packs, io)) {
        obj_submit(packs->over.below, io);
        return;
    }
    line = line_of(packs, io->ino);
    packs->nwaiting++;
    obj_line_add(&line->waiting, io);
    advance(line);
}

static int packs_poll(struct obj_store *base)
{
    struct packs *packs = packs_of(base);
    int n = obj_poll(packs->over.below);

    return packs->ended.n == 0 ? n : n + obj_line_call(&packs->ended);
}

static unsigned packs_pending(const struct obj_store *base)
{
    const struct packs *packs = packs_of(base);

    return packs->nwaiting + packs->ended.n + obj_pending(packs->over.below);
}

static void packs_fresh(struct obj_store *base, uint64_t ino)
{
    *known_of(packs_of(base), ino) = (struct known){ino, false};
    obj_over_fresh(base, ino);
}

static void packs_stats(const struct obj_store *base,
                        struct obj_stats *stats_out)
{
    obj_stats(packs_of(base)->over.below, stats_out);
}

static void packs_close(struct obj_store *base)
{
    struct packs *packs = packs_of(base);

    while (packs->nwaiting + packs->ended.n > 0)
        packs_poll(base);
    obj_close(packs->over.below);
    free(packs);
}

static const struct obj_driver packs_driver = {
    .name = "packs",
    .open = obj_over_open,
    .close = packs_close,
    .submit = packs_submit,
    .poll = packs_poll,
    .pending = packs_pending,
    .wait_fd = obj_over_wait_fd,
    .space = obj_over_space,
    .list = obj_over_list,
    .fresh = packs_fresh,
    .stats = packs_stats,
};

int packs_open(const struct obj_driver *engine, const struct obj_config *config,
               struct obj_store **store_out)
{
    struct packs *packs = mem_calloc(1, sizeof(*packs));
    int rc;

    if (packs == NULL)
        return -ENOMEM;
    rc = obj_open(engine, config, &packs->over.below);
    if (rc != 0) {
        free(packs);
        return rc;
    }
    packs->over.store.driver = &packs_driver;
    obj_line_init(&packs->ended);
    for (unsigned i = 0; i < LINES; i++) {
        packs->lines[i] = (struct line){.packs = packs,
                                        .ino = NO_INO,
                                        .synced = NO_INO,
                                        .buffer = packs->buffers[i]};
        obj_line_init(&packs->lines[i].waiting);
    }
    *store_out = &packs->over.store;
    return 0;
}
