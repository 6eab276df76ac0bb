/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Changes and enforces the states of objects: sealed and absent. Writes bypass
 * a file's home, so each object must refuse them by itself; its state and turn
 * are in the header of its sums.
 *
 * The happy path of a mark, which runs alone and as the object's task: to become
 * sealed, the bytes are made durable first. Then the header is written and made
 * durable. To become absent, the object is cut to nothing last.
 *
 * An empty object is cut in either case. That gives it a file if a copy of the
 * target is away: else bytes of a write that only that copy has got would count
 * as lost here, and come back with a header that has no seal.
 *
 * An object that is marked as lost gets an empty file first, so that listings and
 * fills find it.
 *
 * A slice has no copy from which damage could be told, so its sums become durable
 * before its seal, and are never computed again. Without a seal it is lost.
 *
 * A repeat does all steps again: the first try may have ended anywhere.
 *
 * Possible failure modes are the device's. If the header fails, the new state
 * holds in memory all the same: it is true, only not durable.
 */
#include "store/sums/priv.h"

#include "base/err.h"

static bool is_to_absent(const struct obj_io *io)
{
    return io->mark == OBJ_RELEASE || io->mark == OBJ_BEGIN_FETCH ||
           io->mark == OBJ_BEGIN_PARTS;
}

static bool may_mark(const struct sums_seal *seal, const struct obj_io *io)
{
    if (io->mark == OBJ_LOSE)
        return true;
    if (is_to_absent(io))
        return io->turn > seal->turn ||
               (io->turn == seal->turn && seal->state == OBJ_ABSENT);
    if (io->mark == OBJ_END_FETCH || io->mark == OBJ_END_PARTS)
        return io->turn == seal->turn && seal->state != OBJ_OPEN;
    if (io->mark == OBJ_THAW)
        return io->turn >= seal->turn && seal->state != OBJ_ABSENT;
    if (io->mark == OBJ_SEAL && io->turn > seal->turn)
        return seal->state != OBJ_ABSENT;
    if (io->mark == OBJ_SEAL && seal->state == OBJ_OPEN)
        return seal->turn == 0;
    return seal->state == OBJ_OPEN ||
           (seal->state == OBJ_SEALED && io->turn == seal->turn);
}

/*
 * True if the operation would read, keep or seal bytes that a short object has
 * lost. Reads of the rest fail too: the caller may have been told the short
 * size.
 */
static bool needs_lost_bytes(const struct sum_object *object,
                             const struct obj_io *io)
{
    if (io->verb == OBJ_TRUNCATE)
        return io->offset > object->size;
    if (io->verb == OBJ_MARK)
        return io->mark == OBJ_SEAL;
    return io->verb == OBJ_READ || io->verb == OBJ_WRITE;
}

bool header_shows_loss(const void *at, size_t len, uint64_t ino, uint64_t size,
                       uint64_t *former_out)
{
    struct sums_header header;

    if (sums_header_decode(at, len, ino, &header) != 0 ||
        header.seal.state != OBJ_OPEN ||
        !sums_is_short(&header.seal, &header.dirty, size))
        return false;
    *former_out = header.seal.size;
    return true;
}

/* True for a READ, and for the STAT that begins a read request. */
static bool is_for_reading(const struct obj_io *io)
{
    return io->verb == OBJ_READ ||
           (io->verb == OBJ_STAT && io->wants_state && io->is_size_only);
}

int state_refusal(const struct sum_op *op)
{
    const struct sum_object *object = op->object;
    const struct obj_io *io = op->user;
    const struct sums_seal *seal = &object->seal;

    if (object->is_short && needs_lost_bytes(object, io))
        return -ERR_LOST;
    if (object->is_slice && is_for_reading(io) && state_of(object) == OBJ_OPEN)
        return -ERR_LOST;
    if (io->verb == OBJ_MARK && !may_mark(seal, io))
        return -ESTALE;
    if (io->verb == OBJ_MARK && io->mark == OBJ_END_PARTS &&
        seal->state == OBJ_ABSENT)
        return parts_cover(op->store, object, 0, io->length) ? 0 : -ENODATA;
    if (io->verb == OBJ_READ && seal->state == OBJ_ABSENT)
        return parts_cover(op->store, object, io->offset, io->length)
                   ? 0
                   : -ERR_ABSENT;
    if ((io->verb != OBJ_WRITE && io->verb != OBJ_TRUNCATE) || io->is_repair)
        return 0;
    if (io->turn != 0)
        return seal->state == OBJ_ABSENT && io->turn == seal->turn ? 0
                                                                   : -ESTALE;
    return seal->state == OBJ_OPEN ? 0 : -ERR_SEALED;
}

enum obj_state state_of(const struct sum_object *object)
{
    const struct sums_seal *seal = &object->seal;

    return seal->state == OBJ_SEALED && seal->size != object->size
               ? OBJ_OPEN
               : (enum obj_state)seal->state;
}

static void mark_end(struct sum_op *op)
{
    op->object->task = NULL;
    op_end(op, 0);
}

static void header_synced(struct sum_op *op)
{
    op->object->is_current = op->rc == 0;
    if (op->rc == 0 && op->object->seal.state != OBJ_ABSENT)
        record_without_sync(op->store, op->object);
    if (op->rc != 0 || !op->cuts) {
        mark_end(op);
        return;
    }
    op->object->task = NULL;
    truncate_start(op);
}

/* Sync the header. A durable write would not sync the name of a new file. */
static void header_written(struct sum_op *op)
{
    op->step = header_synced;
    if (op->rc != 0)
        header_synced(op);
    else
        store_submit(op->store, op_transfer(op, OBJ_SYNC, 1));
}

static void write_seal(struct sum_op *op, const struct sums_seal *seal)
{
    struct sum_object *object = op->object;

    object->seal = *seal;
    object->is_short = seal->size == SUMS_SIZE_LOST;
    object->has_header = true;
    object->is_foreign = false;
    op->step = header_written;
    store_submit(op->store, header_transfer(op, object));
}

/*
 * Write the header of an absent object. It also serves as the write intent of
 * the truncation, and of a fetch's first write.
 */
static void make_absent(struct sum_op *op)
{
    struct sum_object *object = op->object;
    const struct obj_io *user = op->user;

    if (op->rc != 0) {
        mark_end(op);
        return;
    }
    if (user->mark == OBJ_BEGIN_PARTS)
        op->cuts = !parts_begin(op->store, object, user->turn);
    else
        op->cuts = user->mark == OBJ_RELEASE || user->turn > object->seal.turn;
    if (op->cuts)
        sums_regions_add(&object->dirty, 0, object->size);
    if (op->cuts && user->mark != OBJ_RELEASE && user->length > 0)
        sums_regions_add(&object->dirty, 0, 1);
    write_seal(op, &(struct sums_seal){OBJ_ABSENT, user->turn, 0});
}

static void write_sealed(struct sum_op *op)
{
    write_seal(
        op, &(struct sums_seal){OBJ_SEALED, op->user->turn, op->object->size});
}

void seal_clean(struct sum_op *op)
{
    struct sum_object *object = op->object;

    if (op->rc != 0) {
        mark_end(op);
        return;
    }
    for (unsigned i = 0; i < SUMS_WORDS; i++)
        object->dirty.word[i] &= object->stale.word[i];
    write_sealed(op);
}

static void bytes_synced(struct sum_op *op)
{
    struct sum_object *object = op->object;

    if (op->rc != 0) {
        object_sync_failed(op);
        mark_end(op);
        return;
    }
    object->synced = object->writes + 1;
    if (object->is_slice)
        sums_make_durable(op);
    else
        write_sealed(op);
}

/*
 * True if the object has the expected size, so that a repeated seal does not
 * accept one that has lost its end since.
 */
static bool has_its_size(const struct sum_op *op)
{
    const struct sum_object *object = op->object;

    if (op->user->mark != OBJ_SEAL)
        return object->size == op->user->length;
    return object->seal.state == OBJ_OPEN || object->size == object->seal.size;
}

static void sync_bytes(struct sum_op *op)
{
    op->step = bytes_synced;
    if (op->rc != 0)
        mark_end(op);
    else if (op->object->synced == op->object->writes + 1)
        bytes_synced(op);
    else
        store_submit(op->store, op_transfer(op, OBJ_SYNC, 0));
}

/*
 * Continue a seal after its STAT: report size and mtime, check the size, and
 * sync the data. An empty object that is sealed already reports no mtime, since
 * that may stem from the first try.
 */
static void time_known(struct sum_op *op)
{
    struct sum_object *object = op->object;
    uint64_t mtime_ns = op->transfers[0].io.mtime_ns_out;

    op->user->size_out = object->size;
    op->user->mtime_ns_out =
        object->size > 0 || object->seal.state == OBJ_OPEN ? mtime_ns : 0;
    if (op->rc == 0 && (object->is_lost || op->store->is_lost))
        op->rc = -EIO;
    if (op->rc == 0 && !has_its_size(op))
        op->rc = -ENODATA;
    if (op->rc != 0 || object->size > 0 || mtime_ns != 0) {
        sync_bytes(op);
        return;
    }
    object->writes++;
    op->step = sync_bytes;
    store_submit(op->store, op_transfer(op, OBJ_TRUNCATE, 0));
}

/*
 * Write the header that marks the object as lost. Its regions must be clean, or
 * the header would show no loss.
 */
static void empty_file_synced(struct sum_op *op)
{
    struct sum_object *object = op->object;

    if (op->rc != 0) {
        mark_end(op);
        return;
    }
    object->dirty = object->stale = (struct sums_regions){0};
    write_seal(
        op, &(struct sums_seal){OBJ_OPEN, object->seal.turn, SUMS_SIZE_LOST});
}

static void empty_file_made(struct sum_op *op)
{
    op->step = empty_file_synced;
    if (op->rc != 0)
        mark_end(op);
    else
        store_submit(op->store, op_transfer(op, OBJ_SYNC, 0));
}

static void lose(struct sum_op *op)
{
    struct sum_object *object = op->object;
    struct obj_io *io;

    op->user->size_out = object->size;
    if (object->size > 0 || object->seal.state != OBJ_OPEN) {
        mark_end(op);
        return;
    }
    object->writes++;
    op->step = empty_file_made;
    io = op_transfer(op, OBJ_TRUNCATE, 0);
    io->makes_file = true;
    store_submit(op->store, io);
}

/* An object that has lost its end under the seal stays short. */
static void thaw(struct sum_op *op)
{
    struct sum_object *object = op->object;
    bool is_short = object->is_short || (object->seal.state == OBJ_SEALED &&
                                         object->size < object->seal.size);

    write_seal(
        op, &(struct sums_seal){OBJ_OPEN, op->user->turn, object->seal.size});
    object->is_short = is_short;
}

void mark_start(struct sum_op *op)
{
    op->object->task = op;
    op->cuts = false;
    if (op->user->mark == OBJ_LOSE) {
        lose(op);
        return;
    }
    if (op->user->mark == OBJ_BEGIN_PARTS &&
        op->user->turn == op->object->seal.turn &&
        parts_cover(op->store, op->object, 0, 0)) {
        mark_end(op);
        return;
    }
    if (op->user->mark == OBJ_THAW) {
        thaw(op);
        return;
    }
    if (is_to_absent(op->user)) {
        record_lower(op, 0, make_absent);
        return;
    }
    op->step = time_known;
    store_submit(op->store, op_transfer(op, OBJ_STAT, 0));
}
