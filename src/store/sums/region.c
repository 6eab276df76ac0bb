/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What an object needs before its bytes may be touched.
 *
 * Load: its size, and from its header which regions are dirty and stale. A
 * damaged header is taken from another place. With no header that holds, all
 * that it has is stale: it was never cleaned, or was made by a server that knew
 * no sums. The size of an object that is shorter than its header says is asked
 * for once more, so that the store below can look for it in other places. The
 * same holds for one that is shorter than its record (record.c).
 *
 * Intent: before the first write to a region that is clean on the device, the
 * header is written durably with that region dirty. An object without a header
 * needs none: it says that all is dirty by having none. A header of a process
 * that ended in order speaks for what that one had written, so it is written
 * anew in our name before we write.
 *
 * Possible failure modes are the device's: the operation that came for it fails
 * with the code, the object stays as it was, and the next one tries again.
 */
#include "store/sums/priv.h"

#include "base/array.h"
#include "base/err.h"
#include "base/log.h"
#include "base/number.h"
#include "store/packs/slot.h"

#include <errno.h>
#include <string.h>

void task_end(struct sum_op *op)
{
    struct sum_object *object = op->object;

    assert(object->task == op);
    object->task = NULL;
    object_advance(object);
}

void task_settle(struct sum_op *op)
{
    if (op->rc == 0) {
        task_end(op);
        return;
    }
    op->object->task = NULL;
    op_end(op, op->rc);
}

/*
 * Load.
 */

/* Were the sums that the device has written by somebody who has kept them? */
static bool is_trusted(const struct sums_store *store, uint64_t boot)
{
    if (boot == store->config.boot)
        return true;
    for (unsigned i = 0; i < store->boots.count; i++)
        if (store->boots.boot[i] == boot)
            return true;
    return false;
}

static void take_header(struct sum_op *op, const struct sums_header *header)
{
    struct sum_object *object = op->object;
    bool trusts = is_trusted(op->store, header->boot);

    object->has_header = true;
    object->is_near = header->is_near;
    object->is_foreign = header->boot != op->store->config.boot;
    object->dirty = header->dirty;
    object->stale = header->stale;
    object->seal = header->seal;
    for (unsigned i = 0; !trusts && i < SUMS_WORDS; i++)
        object->stale.word[i] |= object->dirty.word[i];
    object->is_current = trusts;
    if (object->size == 0) /* a crash has left sums behind the bytes */
        sums_regions_add(&object->stale, 0, object->nunits * SUMS_UNIT_DATA);
    if (sums_regions_any(&object->dirty))
        object_touched(op->store, object);
}

static void take_no_header(struct sum_op *op, bool is_damaged)
{
    struct sum_object *object = op->object;
    uint64_t reach = object->nunits * SUMS_UNIT_DATA;

    object->is_near = true; /* whatever was there is written anew */
    op->store->stats.headers_damaged += is_damaged;
    if (is_damaged)
        log_warn("object %016llx: its sums have no valid header; %s",
                 (unsigned long long)object->ino,
                 object->is_slice ? "the slice counts as lost"
                                  : "all of it is summed again");
    if (reach < object->size)
        reach = object->size;
    sums_regions_add(&object->dirty, 0, reach);
    sums_regions_add(&object->stale, 0, reach);
}

/* What another version has written is neither trusted nor written over. */
static void refuse_format(struct sum_op *op)
{
    log_error("object %016llx: its sums are of a format that this server does "
              "not know",
              (unsigned long long)op->object->ino);
    op->rc = -EIO;
}

static void take_sums(struct sum_op *op)
{
    struct sum_object *object = op->object;
    size_t got = (size_t)op->transfers[1].io.result;
    uint64_t end = op->transfers[2].io.size_out;
    struct sums_header header;
    int rc = sums_header_decode(op->bounce, got, object->ino, &header);

    if (rc == -ENOTSUP) {
        refuse_format(op);
        return;
    }
    object->is_loaded = true;
    if (end > SUMS_FIRST)
        object->nunits = (end - SUMS_FIRST - 1) / SUMS_UNIT_SIZE + 1;
    else if (end > SUMS_NEAR)
        object->nunits = 1;
    if (rc == 0)
        take_header(op, &header);
    else /* A crash may leave sums and no header yet; that is zeros. */
        take_no_header(op, !array_is_zero(op->bounce, got));
}

static bool has_damaged_header(const struct sum_op *op)
{
    int64_t got = op->transfers[1].io.result;
    struct sums_header header;

    if (got < 0)
        return got == -EIO;
    return sums_header_decode(op->bounce, (size_t)got, op->object->ino,
                              &header) == -ERR_CORRUPT &&
           !array_is_zero(op->bounce, (size_t)got);
}

static void size_doubted(struct sum_op *op)
{
    op->object->has_no_size = op->rc != 0;
    task_settle(op);
}

/* Compare the size with the header's and the record's.
 * @return has the object lost bytes? */
static bool take_size(struct sum_object *object)
{
    bool lacks_recorded = object->size < object->recorded;
    bool is_short = lacks_recorded ||
                    sums_is_short(&object->seal, &object->dirty, object->size);

    if (object->seal.state != OBJ_OPEN && !lacks_recorded)
        return is_short;
    if (is_short && !object->is_short && object->seal.size != SUMS_SIZE_LOST)
        log_error("object %016llx has %llu of its %llu bytes",
                  (unsigned long long)object->ino,
                  (unsigned long long)object->size,
                  (unsigned long long)greatest(object->seal.size,
                                               object->recorded));
    object->is_short = is_short;
    if (!is_short && object->seal.size > object->size)
        object->seal.size = object->size;
    return is_short;
}

static void take_all(struct sum_op *op)
{
    struct obj_io *io;

    if (op->rc == 0 && !op->object->is_loaded)
        take_sums(op);
    if (op->rc != 0 || !take_size(op->object) ||
        op->store->config.others.read == NULL) {
        task_settle(op);
        return;
    }
    op->object->has_no_size = true; /* others wait for the answer */
    op->step = size_doubted;
    io = op_transfer(op, OBJ_STAT, 0);
    io->is_short = true;
    store_submit(op->store, io);
}

static bool header_vouches(const struct sum_op *op)
{
    struct sums_header header;

    return sums_header_decode(op->bounce, (size_t)op->transfers[1].io.result,
                              op->object->ino, &header) == 0 &&
           record_is_needless(&header.seal, &header.dirty, op->object->size);
}

static void load_end(struct sum_op *op)
{
    if (op->rc != 0 || op->object->is_loaded || record_is_known(op) ||
        header_vouches(op))
        take_all(op);
    else
        record_load(op, take_all);
}

static void ask_for_header(struct sum_op *op);

/* What the other transfers have brought is still there. */
static void take_header_of_place(struct sum_op *op)
{
    struct obj_io *header_io = &op->transfers[1].io;
    char *there = op->bounce + SUMS_BLOCK;
    struct sums_header header;

    if (op->rc != 0 ||
        sums_header_decode(there, (size_t)op->transfers[0].io.result,
                           op->object->ino, &header) != 0) {
        op->mend.nth++;
        ask_for_header(op);
        return;
    }
    memcpy(op->bounce, there, SUMS_HEADER_SIZE);
    header_io->result = SUMS_HEADER_SIZE;
    note_mended(op->store, op->object->ino, 0, "the header of its sums");
    load_end(op);
}

static void ask_for_header(struct sum_op *op)
{
    int place = current_place(op->store, op->object->ino, op->mend.nth);
    struct obj_io *io;

    if (place < 0) {
        op->rc = op->transfers[1].io.result < 0 ? -EIO : 0;
        load_end(op);
        return;
    }
    op->rc = 0;
    op->mend.nth = (unsigned)place;
    op->step = take_header_of_place;
    io = op_transfer(op, OBJ_READ, 1);
    io->length = SUMS_HEADER_SIZE;
    io->memory = op->bounce + SUMS_BLOCK;
    ask_place(op, io, (unsigned)place);
}

static void load_done(struct sum_op *op)
{
    struct sum_object *object = op->object;
    const struct obj_io *io = &op->transfers[0].io;

    if (io->result >= 0) {
        object->size = io->size_out;
        object->has_no_size = false;
    }
    if (object->is_loaded || io->result < 0 || op->transfers[2].io.result < 0 ||
        !has_damaged_header(op)) {
        load_end(op);
        return;
    }
    op->rc = 0;
    op->mend.nth = 0;
    await_places(op, ask_for_header);
}

void sums_doubt_empty(struct obj_store *base)
{
    struct sums_store *store = (struct sums_store *)base;

    for (struct sum_object *object = store->objects_used; object != NULL;
         object = object->next)
        if (object->is_loaded && (object->size == 0 || object->is_short) &&
            object->ops == NULL)
            object->has_no_size = true;
}

void load_start(struct sum_op *op)
{
    struct obj_io *io;

    op->object->task = op;
    op->object->is_slice = op->store->config.is_for_slices;
    op->step = load_done;
    store_submit(op->store, op_transfer(op, OBJ_STAT, 0));
    if (op->object->is_loaded)
        return;
    io = op_transfer(op, OBJ_READ, 1);
    io->length = SUMS_HEADER_SIZE;
    io->memory = op->bounce;
    store_submit(op->store, io);
    store_submit(op->store, op_transfer(op, OBJ_STAT, 1));
}

/*
 * Intent.
 */

/* One that is being fetched has no bytes yet, but they are to come. */
bool object_may_pack(const struct sums_store *store,
                     const struct sum_object *object)
{
    const struct obj_io *io = object->task != NULL ? object->task->user : NULL;

    if (!store->config.packs)
        return false;
    if (object->size > 0)
        return object->size <= SLOT_DATA_MAX;
    return io != NULL && io->verb == OBJ_MARK &&
           (io->mark == OBJ_BEGIN_FETCH || io->mark == OBJ_LOSE);
}

struct obj_io *header_transfer(struct sum_op *op, const struct sum_object *object)
{
    struct obj_io *io = op_transfer(op, OBJ_WRITE, 1);
    struct sums_header header = {.ino = object->ino,
                                 .boot = op->store->config.boot,
                                 .is_near = object->is_near,
                                 .dirty = object->dirty,
                                 .stale = object->stale,
                                 .seal = object->seal};

    sums_header_encode(&header, op->bounce);
    io->length = SUMS_HEADER_SIZE;
    io->memory = op->bounce;
    io->may_pack = object_may_pack(op->store, object);
    return io;
}

static void intent_done(struct sum_op *op)
{
    if (op->rc == 0) {
        sums_regions_add(&op->object->dirty, op->at, op->end);
        op->object->is_current = true;
        op->object->is_foreign = false;
    }
    task_settle(op);
}

void intent_start(struct sum_op *op, uint64_t from, uint64_t to)
{
    struct sum_object *object = op->object;
    struct sum_object marked = *object;
    struct obj_io *io;

    if (!object->has_header) {
        sums_regions_add(&object->dirty, from, to);
        return;
    }
    object->task = op;
    op->step = intent_done;
    op->at = from;
    op->end = to;
    sums_regions_add(&marked.dirty, from, to);
    io = header_transfer(op, &marked);
    io->is_durable = true;
    op->store->stats.intents++;
    store_submit(op->store, io);
}
