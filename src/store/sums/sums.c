/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The checked store: its queue and its driver.
 *
 * The happy path:
 *
 * 1. submit() appends to the queue. poll() admits from it while operations and
 *    objects are to be had, and joins each to the list of its object.
 *
 * 2. An operation begins when nothing before it in that list is in its way and
 *    the object is ready for it: loaded, its regions not stale and, for a
 *    write, marked dirty on the device. What is missing is done first, by that
 *    operation, as the object's task (order.c).
 *
 * 3. It runs through its steps (io.c, cut.c); when it ends, those
 *    behind it in the list are looked at again.
 *
 * 4. Operations that ended are called back last of all, as in obj_files.
 */
#include "store/sums/priv.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/rng.h"

#include <errno.h>
#include <utlist.h>

#define OPS_DEFAULT 256
#define UNITS_DEFAULT 8192
#define OBJECTS_DEFAULT 8192
#define IDLE_DEFAULT_NS (2 * NS_PER_SEC)
#define ROUNDS_MAX 8 /* of the store below, in one poll */
#define STUCK_AFTER 16 /* attempts in a row that failed */
#define STUCK_PAUSE_NS (100 * NS_PER_MS) /* after one that failed */

static const struct obj_driver sums_driver;

static struct sums_store *store_of(const struct obj_store *base)
{
    assert(base->driver == &sums_driver);
    return (struct sums_store *)base;
}

/*
 * Transfers of the store below.
 */

void store_submit(struct sums_store *store, struct obj_io *io)
{
    store->nsubmitted++;
    obj_submit(store->over.below, io);
}

void op_transfer_done(struct obj_io *io)
{
    struct sum_op *op = ((struct sum_transfer *)io)->op;

    if (io->result == -ERR_LOST) { /* its file was removed below us */
        record_doubt(op->object, op->object->size);
        io->result = -ERR_BUSY;
    }
    if (io->result < 0 && op->rc == 0)
        op->rc = (int)io->result;
    if (--op->waiting == 0)
        op->step(op);
}

struct obj_io *op_transfer(struct sum_op *op, enum obj_verb verb, uint8_t part)
{
    struct sum_transfer *transfer = &op->transfers[op->waiting++];

    assert(op->waiting <= OP_TRANSFERS);
    transfer->op = op;
    transfer->io = (struct obj_io){
        .verb = verb,
        .part = part,
        .ino = op->object == NULL ? SUMS_BOOTS_INO : op->object->ino,
        .done = op_transfer_done,
    };
    return &transfer->io;
}

void wake_all(struct sum_op **list)
{
    struct sum_op *op = *list, *next;

    *list = NULL;
    for (; op != NULL; op = next) {
        next = op->wait_next;
        op->step(op);
    }
}

/*
 * What the device does not take.
 */

void stuck_note(struct sums_store *store, struct sums_stuck *stuck, int rc)
{
    stuck->failed = rc == 0 ? 0 : stuck->failed + 1;
    stuck->rc = rc;
    if (rc != 0)
        stuck->retry_ns = clock_now(store->config.clock) + STUCK_PAUSE_NS;
}

static bool is_stuck(const struct sums_stuck *stuck)
{
    return stuck->failed >= STUCK_AFTER;
}

bool stuck_may_try(const struct sums_store *store,
                   const struct sums_stuck *stuck)
{
    return !is_stuck(stuck) ||
           clock_now(store->config.clock) >= stuck->retry_ns;
}

int stuck_code(const struct sums_store *store, const struct sums_stuck *stuck)
{
    return stuck_may_try(store, stuck) ? 0 : stuck->rc;
}

/*
 * The driver.
 */

static void sums_submit(struct obj_store *base, struct obj_io *io)
{
    struct sums_store *store = store_of(base);

    io->is_first = sums_is_unwritten(base, io->ino);
    if (io->is_first && io->verb != OBJ_READ && io->verb != OBJ_STAT)
        unwritten_remove(base, io->ino);
    store->has_callers = true;
    obj_line_add(&store->queue, io);
}

/* Ends at once: what no object can hold, and nothing. */
static bool is_over(const struct obj_io *io, int64_t *result_out)
{
    bool is_beyond =
        io->offset > INT64_MAX || io->length > INT64_MAX - io->offset;

    *result_out = 0;
    switch (io->verb) {
    case OBJ_READ:
        return io->length == 0 || is_beyond;
    case OBJ_WRITE:
        *result_out = is_beyond && io->length > 0 ? -EFBIG : 0;
        return io->length == 0 || is_beyond;
    case OBJ_TRUNCATE:
        *result_out = io->offset > INT64_MAX ? -EFBIG : 0;
        return io->offset > INT64_MAX;
    case OBJ_STAT:
    case OBJ_SYNC:
    case OBJ_DESTROY:
    case OBJ_ALLOCATE:
    case OBJ_ADVISE:
    case OBJ_INSPECT:
    case OBJ_MARK:
        break;
    }
    return false;
}

/* The place of the object that it concerns, or NULL: there is none now. */
static struct sum_object *place_of(struct sums_store *store,
                                   const struct obj_io *io)
{
    if (obj_changes(io->verb) && io->verb != OBJ_DESTROY &&
        !objects_may_dirty(store, object_find(store, io->ino)))
        return NULL;
    return object_get(store, io->ino);
}

/* @return false: no operation or no object is to be had. */
static bool admit_one(struct sums_store *store, struct obj_io *io)
{
    struct sum_op *op = store->ops_free;
    struct sum_object *object;

    if (op == NULL)
        return false;
    object = place_of(store, io);
    if (object == NULL)
        return false;
    DL_DELETE(store->ops_free, op);
    op->user = io;
    op->object = object;
    op->is_active = false;
    op->joined = NULL;
    obj_line_init(&op->riders);
    op->takes_riders = false;
    op->rc = 0;
    op->bad_offset = 0;
    obj_line_take(&store->queue);
    op_enter(op);
    return true;
}

/* Is it answered by an operation that is under way? */
static bool admit_rider(struct sums_store *store, struct obj_io *io)
{
    struct sum_object *object;

    if (io->verb != OBJ_READ)
        return false;
    object = object_find(store, io->ino);
    if (object == NULL || !read_may_ride(object, io))
        return false;
    read_ride(object, obj_line_take(&store->queue));
    return true;
}

/* Must it end without having begun, since its object gets no place? */
static bool is_refused(const struct sums_store *store, int64_t *result_out)
{
    *result_out = stuck_code(store, &store->objects_stuck);
    return store->ops_free != NULL && *result_out != 0;
}

static void admit(struct sums_store *store)
{
    struct obj_io *io;

    while ((io = store->queue.head) != NULL) {
        if (is_over(io, &io->result))
            obj_line_add(&store->ended, obj_line_take(&store->queue));
        else if (admit_rider(store, io) || admit_one(store, io))
            continue;
        else if (is_refused(store, &io->result))
            obj_line_add(&store->ended, obj_line_take(&store->queue));
        else
            break;
    }
}

static int sums_poll(struct obj_store *base)
{
    struct sums_store *store = store_of(base);
    unsigned rounds = 0;
    int n = 0;

    units_write_ahead(store);
    clean_poll(store);
    do {
        store->nsubmitted = 0;
        admit(store);
        n += obj_poll(store->over.below);
        admit(store);
        units_settle(store);
    } while (store->nsubmitted > 0 && ++rounds < ROUNDS_MAX);
    return n + (int)store->nsubmitted + obj_line_call(&store->ended);
}

static unsigned sums_pending(const struct obj_store *base)
{
    const struct sums_store *store = store_of(base);

    return store->queue.n + store->nactive + store->ended.n +
           obj_pending(store->over.below) + store->is_flushing;
}

static void fini(struct sums_store *store)
{
    free(store->resum.buffer);
    parts_fini(store);
    objects_fini(store);
    units_fini(store);
    free(store->bounces);
    free(store->ops_all);
    free(store);
}

/* Nothing is written that was not under way: whoever wants the sums kept has
 * called obj_flush() before. */
static void sums_close(struct obj_store *base)
{
    struct sums_store *store = store_of(base);

    while (sums_pending(base) > 0)
        sums_poll(base);
    obj_close(store->over.below);
    fini(store);
}

static void sums_flush(struct obj_store *base)
{
    struct sums_store *store = store_of(base);

    store->is_flushing = true;
    store->has_unflushed = store->has_flushed = false;
    store->flush_at = 0;
}

static void sums_stats(const struct obj_store *base, struct obj_stats *stats_out)
{
    *stats_out = store_of(base)->stats;
}

static const struct obj_driver sums_driver = {
    .name = "sums",
    .open = obj_over_open,
    .close = sums_close,
    .submit = sums_submit,
    .poll = sums_poll,
    .pending = sums_pending,
    .wait_fd = obj_over_wait_fd,
    .space = obj_over_space,
    .list = obj_over_list,
    .fresh = unwritten_add,
    .flush = sums_flush,
    .stats = sums_stats,
};

/*
 * Create.
 */

static void set_defaults(struct sums_config *config)
{
    if (config->ops_max == 0)
        config->ops_max = OPS_DEFAULT;
    if (config->units_max == 0)
        config->units_max = UNITS_DEFAULT;
    if (config->objects_max == 0)
        config->objects_max = OBJECTS_DEFAULT;
    if (config->idle_ns == 0)
        config->idle_ns = IDLE_DEFAULT_NS;
}

static int make_ops(struct sums_store *store)
{
    unsigned n = store->config.ops_max;

    store->ops_all = mem_calloc(n, sizeof(*store->ops_all));
    store->bounces = mem_pages((n + 1) * BOUNCE_SIZE);
    store->resum.buffer = mem_pages(SUMS_UNIT_DATA);
    if (store->ops_all == NULL || store->bounces == NULL ||
        store->resum.buffer == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < n; i++) {
        store->ops_all[i].store = store;
        store->ops_all[i].bounce = store->bounces + i * BOUNCE_SIZE;
        DL_APPEND(store->ops_free, &store->ops_all[i]);
    }
    store->cleaner.store = store;
    store->cleaner.bounce = store->bounces + n * BOUNCE_SIZE;
    return 0;
}

struct boots_read {
    struct obj_io io; /* first */
    bool is_done;
    char sector[SUMS_HEADER_SIZE];
};

static void boots_read(struct obj_io *io)
{
    ((struct boots_read *)io)->is_done = true;
}

/* A list holds while nothing unsynced is lost, and for one term: in a later one
 * the sums of a place that missed the flush may have replaced these. A stored list
 * may name its machine also where there are other places. */
static bool list_holds(const struct sums_config *config, uint64_t key)
{
    key ^= rng_mix(config->term - (config->term > 0));
    return config->machine != 0 &&
           (key == config->machine || key == SUMS_BOOTS_DURABLE ||
            (key == config->epoch && key != 0));
}

/* Read whose sums are to be trusted. */
static int read_boots(struct sums_store *store)
{
    const struct sums_config *config = &store->config;
    struct boots_read read = {.io = {.verb = OBJ_READ,
                                     .part = 1,
                                     .ino = SUMS_BOOTS_INO,
                                     .length = SUMS_HEADER_SIZE,
                                     .done = boots_read}};

    read.io.memory = read.sector;
    obj_submit(store->over.below, &read.io);
    while (!read.is_done)
        obj_poll(store->over.below);
    if (read.io.result < 0)
        return (int)read.io.result;
    if (sums_boots_decode(read.sector, (size_t)read.io.result, &store->boots) !=
            0 ||
        !list_holds(config, store->boots.machine))
        store->boots = (struct sums_boots){0};
    store->boots.machine =
        (config->epoch != 0 ? config->epoch : config->machine) ^
        rng_mix(config->term);
    return 0;
}

int sums_create(struct obj_store *below, const struct sums_config *config,
                struct obj_store **store_out)
{
    struct sums_store *store = mem_calloc(1, sizeof(*store));
    int rc;

    if (store == NULL)
        return -ENOMEM;
    store->over.store.driver = &sums_driver;
    store->over.below = below;
    store->config = *config;
    set_defaults(&store->config);
    obj_line_init(&store->queue);
    obj_line_init(&store->ended);
    rc = make_ops(store);
    if (rc == 0)
        rc = units_init(store);
    if (rc == 0)
        rc = objects_init(store);
    if (rc == 0)
        rc = read_boots(store);
    if (rc != 0) {
        fini(store);
        return rc;
    }
    *store_out = &store->over.store;
    return 0;
}
