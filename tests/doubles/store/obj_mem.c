/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The simulated device: two images of the objects, one as it looks now, one as
 * it would look after a loss of power, and the journal of what lies between.
 *
 * The happy path: submit() appends to a queue; poll() carries out the oldest
 * `queue_depth` operations, in order, on the image of now, and notes each
 * change in the journal; SYNC moves an object's changes to the durable image.
 *
 * Possible failure modes are:
 *
 * - The pages would exceed the capacity: -ENOSPC, nothing is written.
 *
 * - The test's fault is due: the operation fails with its code, undone.
 *
 * - No memory: -ENOMEM, as the device's.
 *
 * Loss of power and faults follow from seeds and counts alone. mtime counts
 * the changes of the device unless it has been given a clock.
 */
#include "doubles/store/obj_mem.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rng.h"
#include "doubles/store/image.h"
#include "doubles/store/journal.h"
#include "doubles/store/obj_list.h"
#include "store/packs/slot.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

struct obj_mem_disk {
    uint64_t capacity;
    struct image now;
    struct image durable;
    struct journal journal;
    uint64_t nchanges;
    const struct clock *clock; /* or NULL */
    uint64_t syncs_ns;         /* no sync ends before */
    uint64_t rate, due_ns;     /* due_ns 0: no operation is in service */
    int fault_after; /* operations; -1: never */
    int fault_code;
    uint64_t service_ns,
        begun_ns; /* of each operation, and of the present one */
    uint64_t nended;
    uint64_t polled_ns,
        npolls;              /* the last poll, and how many came at that time */
    struct mem_store *store; /* while it is open */
    bool is_open;
    bool expects_lies;
};

struct mem_store {
    struct obj_store store; /* first */
    struct obj_mem_disk *disk;
    unsigned depth;
    unsigned npending;
    struct obj_io *head;
    struct obj_io **end;
    struct obj_io *syncs; /* that are held */
};

/* Each part of an object is an object of its own here: a simulated cluster has
 * too few targets for inode numbers that reach the two top bits. */
#define PART_BIT ((uint64_t)1 << 63)
#define PACK_BIT ((uint64_t)1 << 62)
#define INO_BITS (PACK_BIT - 1)

static uint64_t key_of(const struct obj_io *io)
{
    static const uint64_t bits[] = {0, PART_BIT, PACK_BIT};

    return (io->ino & INO_BITS) | bits[io->part];
}

/* An object's slot, if it is in use: the tests' damage and comparisons go there. */
static char *slot_of(const struct image *image, uint64_t ino)
{
    const struct image_object *pack = image_find(image, pack_of(ino) | PACK_BIT);
    char *slot = image_byte(pack, slot_offset(ino));

    return slot == NULL || slots_are_free(slot, SLOT_SIZE) ? NULL : slot;
}

static struct mem_store *store_of(const struct obj_store *base)
{
    assert(base->driver == &obj_mem);
    return (struct mem_store *)base;
}

/*
 * The verbs.
 */

static bool is_full(const struct obj_mem_disk *disk, const struct obj_io *io)
{
    uint64_t missing =
        image_missing_pages(&disk->now, key_of(io), io->offset, io->length);

    return (disk->now.npages + missing) * IMAGE_PAGE > disk->capacity;
}

/* Note a change, to be durable later. */
static int note(struct obj_mem_disk *disk, enum change_kind kind,
                const struct obj_io *io)
{
    bool is_write = kind == CHANGE_WRITE;

    return journal_add(&disk->journal, &disk->durable, kind, key_of(io),
                       io->offset, is_write ? io->memory : NULL,
                       is_write ? io->length : 0);
}

static void touch(struct obj_mem_disk *disk, const struct obj_io *io)
{
    struct image_object *object = image_find(&disk->now, key_of(io));

    disk->nchanges++;
    if (object == NULL)
        return;
    if (io->mtime_ns != 0)
        object->mtime_ns = io->mtime_ns;
    else
        object->mtime_ns =
            disk->clock != NULL ? clock_wall(disk->clock) : disk->nchanges;
}

static int64_t do_write(struct obj_mem_disk *disk, const struct obj_io *io)
{
    int rc;

    if (io->length == 0)
        return 0;
    if (io->offset > INT64_MAX || io->length > INT64_MAX - io->offset)
        return -EFBIG;
    if (is_full(disk, io))
        return -ENOSPC;
    rc = image_write(&disk->now, key_of(io), io->offset, io->memory,
                     io->length);
    if (rc == 0)
        rc = note(disk, CHANGE_WRITE, io);
    if (rc == 0 && io->is_durable)
        rc = journal_settle(&disk->journal, &disk->durable, key_of(io));
    touch(disk, io);
    return rc == 0 ? (int64_t)io->length : rc;
}

static int64_t do_truncate(struct obj_mem_disk *disk, const struct obj_io *io)
{
    int rc;

    if (io->offset > INT64_MAX)
        return -EFBIG;
    rc = io->makes_file ? image_make(&disk->now, key_of(io)) : 0;
    if (rc == 0 && io->makes_file)
        rc = note(disk, CHANGE_MAKE, io);
    if (rc == 0)
        rc = image_truncate(&disk->now, key_of(io), io->offset);
    if (rc == 0)
        rc = note(disk, CHANGE_TRUNCATE, io);
    touch(disk, io);
    return rc;
}

/* Nothing is set aside; what would not fit is refused. */
static int64_t do_allocate(const struct obj_mem_disk *disk,
                           const struct obj_io *io)
{
    if (io->offset > INT64_MAX || io->length > INT64_MAX - io->offset)
        return -EFBIG;
    return io->length > disk->capacity ? -ENOSPC : 0;
}

static int64_t do_stat(struct obj_mem_disk *disk, struct obj_io *io)
{
    const struct image_object *object = image_find(&disk->now, key_of(io));

    io->size_out = object == NULL ? 0 : object->size;
    io->mtime_ns_out = object == NULL ? 0 : object->mtime_ns;
    io->allocated_out = object == NULL ? 0 : object->npages * IMAGE_PAGE;
    for (uint64_t at = io->offset; io->finds_hole && image_byte(object, at);) {
        at += IMAGE_PAGE - at % IMAGE_PAGE;
        io->data_out = at < io->size_out ? at : io->size_out;
    }
    return 0;
}

static int64_t do_destroy(struct obj_mem_disk *disk, const struct obj_io *io)
{
    int rc = note(disk, CHANGE_DESTROY, io);

    if (rc == 0)
        image_destroy(&disk->now, key_of(io));
    return rc;
}

static bool fault_is_due(struct obj_mem_disk *disk)
{
    return disk->fault_after >= 0 && disk->fault_after-- == 0;
}

static int64_t carry_out(struct obj_mem_disk *disk, struct obj_io *io)
{
    if (fault_is_due(disk))
        return -disk->fault_code;
    if (io->has_file && image_find(&disk->now, key_of(io)) == NULL)
        return -ERR_LOST;
    switch (io->verb) {
    case OBJ_READ:
        return (int64_t)image_read(&disk->now, key_of(io), io->offset,
                                   io->memory, io->length);
    case OBJ_WRITE:
        return do_write(disk, io);
    case OBJ_STAT:
        return do_stat(disk, io);
    case OBJ_TRUNCATE:
        return do_truncate(disk, io);
    case OBJ_SYNC:
        return journal_settle(&disk->journal, &disk->durable, key_of(io));
    case OBJ_DESTROY:
        return do_destroy(disk, io);
    case OBJ_ALLOCATE:
        return do_allocate(disk, io);
    case OBJ_ADVISE:
    case OBJ_INSPECT:
        return 0;
    case OBJ_MARK:
        return -ENOTSUP;
    }
    assert(!"a verb of the table");
    return -EINVAL;
}

/*
 * The driver.
 */

static int mem_open(const struct obj_config *config,
                    struct obj_store **store_out)
{
    struct mem_store *store = mem_calloc(1, sizeof(*store));

    if (store == NULL)
        return -ENOMEM;
    store->store.driver = &obj_mem;
    store->disk = config->disk;
    store->depth = config->queue_depth == 0 ? 64 : config->queue_depth;
    store->end = &store->head;
    assert(!store->disk->is_open);
    store->disk->is_open = true;
    store->disk->store = store;
    *store_out = &store->store;
    return 0;
}

static void mem_submit(struct obj_store *base, struct obj_io *io)
{
    struct mem_store *store = store_of(base);

    if (store->npending == 0 && store->disk->service_ns != 0)
        store->disk->begun_ns = clock_now(store->disk->clock);
    io->next = NULL;
    *store->end = io;
    store->end = &io->next;
    store->npending++;
}

static bool holds_syncs(const struct obj_mem_disk *disk)
{
    return disk->syncs_ns != 0 && clock_now(disk->clock) < disk->syncs_ns;
}

static void release_syncs(struct mem_store *store)
{
    struct obj_io *io;

    while ((io = store->syncs) != NULL) {
        store->syncs = io->next;
        mem_submit(&store->store, io);
    }
}

/* True if the oldest operation has had its time at the device's rate. */
static bool is_served(struct obj_mem_disk *disk, const struct obj_io *io)
{
    if (disk->rate != 0 && (io->verb == OBJ_READ || io->verb == OBJ_WRITE)) {
        uint64_t now = clock_now(disk->clock);

        if (disk->due_ns == 0)
            disk->due_ns = now + io->length * NS_PER_SEC / disk->rate;
        if (now < disk->due_ns)
            return false;
    }
    disk->due_ns = 0;
    return true;
}

uint64_t obj_mem_disk_next_end(const struct obj_mem_disk *disk)
{
    if (!disk->is_open || disk->store->npending == 0 || disk->service_ns == 0 ||
        disk->service_ns == OBJ_MEM_HANGS)
        return UINT64_MAX;
    return disk->begun_ns + disk->service_ns;
}

/* Return how many operations of a paced device end now. */
static unsigned take_due(struct obj_mem_disk *disk, unsigned most)
{
    unsigned n = 0;

    /* A layer that closes polls in a loop, in which no simulated time passes. */
    if (disk->polled_ns != clock_now(disk->clock))
        disk->npolls = 0;
    disk->polled_ns = clock_now(disk->clock);
    if (++disk->npolls > 10000)
        return most;
    for (; n < most && clock_now(disk->clock) >= obj_mem_disk_next_end(disk);
         n++)
        disk->begun_ns += disk->service_ns;
    return n;
}

/* What a callback submits waits for the next poll, as in obj_files. */
static int mem_poll(struct obj_store *base)
{
    struct mem_store *store = store_of(base);
    bool is_slow = holds_syncs(store->disk);
    unsigned n;

    if (!is_slow)
        release_syncs(store);
    n = store->npending < store->depth ? store->npending : store->depth;
    if (store->disk->service_ns != 0)
        n = take_due(store->disk, n);
    for (unsigned i = 0; i < n; i++) {
        struct obj_io *io = store->head;

        if (!is_served(store->disk, io))
            return (int)i;
        store->head = io->next;
        if (store->head == NULL)
            store->end = &store->head;
        store->npending--;
        if (is_slow && io->verb == OBJ_SYNC) {
            io->next = store->syncs;
            store->syncs = io;
            continue;
        }
        io->result = carry_out(store->disk, io);
        store->disk->nended++;
        io->done(io);
    }
    return (int)n;
}

static unsigned mem_pending(const struct obj_store *base)
{
    const struct mem_store *store = store_of(base);

    return store->npending + (store->syncs != NULL);
}

static int mem_wait_fd(struct obj_store *base)
{
    return -1;
}

static int mem_space(struct obj_store *base, uint64_t *total_out,
                     uint64_t *free_out)
{
    const struct obj_mem_disk *disk = store_of(base)->disk;
    uint64_t used = disk->now.npages * IMAGE_PAGE;

    *total_out = disk->capacity;
    *free_out = used < disk->capacity ? disk->capacity - used : 0;
    return 0;
}

static int mem_list(struct obj_store *base, unsigned shard, bool with_sums,
                    uint64_t after, uint64_t *inos, unsigned room,
                    unsigned *count_out)
{
    const struct image *image = &store_of(base)->disk->now;

    *count_out = 0;
    for (size_t i = 0; i < image->nobjects; i++) {
        uint64_t ino = image->objects[i].ino & ~PART_BIT;

        if ((with_sums || ino == image->objects[i].ino) && ino > after &&
            (ino & PACK_BIT) == 0 &&
            (hash_ino(ino) & (OBJ_SHARDS - 1)) == shard)
            obj_list_add(ino, inos, room, count_out);
    }
    return 0;
}

/* A simulated cluster of honest clients proves that it is so. */
static void mem_fresh(struct obj_store *base, uint64_t ino)
{
    const struct obj_mem_disk *disk = store_of(base)->disk;
    struct obj_io io = {.ino = ino};

    for (io.part = 0; io.part < 2; io.part++)
        assert(disk->expects_lies ||
               image_find(&disk->now, key_of(&io)) == NULL);
}

static void mem_close(struct obj_store *base)
{
    struct mem_store *store = store_of(base);
    uint64_t service_ns = store->disk->service_ns;

    store->disk->syncs_ns = store->disk->service_ns = 0;
    while (mem_pending(base) > 0)
        mem_poll(base);
    store->disk->service_ns = service_ns;
    store->disk->is_open = false;
    free(store);
}

const struct obj_driver obj_mem = {
    .name = "mem",
    .open = mem_open,
    .close = mem_close,
    .submit = mem_submit,
    .poll = mem_poll,
    .pending = mem_pending,
    .wait_fd = mem_wait_fd,
    .space = mem_space,
    .list = mem_list,
    .fresh = mem_fresh,
};

/*
 * The device.
 */

int obj_mem_disk_create(uint64_t capacity, struct obj_mem_disk **disk_out)
{
    struct obj_mem_disk *disk = mem_calloc(1, sizeof(*disk));

    if (disk == NULL)
        return -ENOMEM;
    disk->capacity = capacity;
    disk->fault_after = -1;
    journal_init(&disk->journal);
    *disk_out = disk;
    return 0;
}

void obj_mem_disk_destroy(struct obj_mem_disk **disk_p)
{
    struct obj_mem_disk *disk = *disk_p;

    if (disk == NULL)
        return;
    journal_fini(&disk->journal);
    image_fini(&disk->now);
    image_fini(&disk->durable);
    free(disk);
    *disk_p = NULL;
}

void obj_mem_disk_power_loss(struct obj_mem_disk *disk, uint64_t seed)
{
    int rc = journal_power_loss(&disk->journal, &disk->durable, seed);

    image_fini(&disk->now);
    if (rc == 0)
        rc = image_copy(&disk->durable, &disk->now);
    assert(rc == 0); /* a test without memory has nothing more to show */
    /* The journal keeps no times, and 0 would say that there is no file. */
    for (size_t i = 0; i < disk->now.nobjects; i++)
        if (disk->now.objects[i].mtime_ns == 0)
            disk->now.objects[i].mtime_ns = 1;
}

static int make_durable(struct obj_mem_disk *disk)
{
    journal_fini(&disk->journal);
    journal_init(&disk->journal);
    image_fini(&disk->durable);
    return image_copy(&disk->now, &disk->durable);
}

int obj_mem_disk_copy(const struct obj_mem_disk *from, struct obj_mem_disk *to)
{
    int rc;

    image_fini(&to->now);
    rc = image_copy(&from->now, &to->now);
    return rc != 0 ? rc : make_durable(to);
}

int obj_mem_disk_lose(struct obj_mem_disk *disk, uint64_t ino, uint64_t size,
                      bool with_sums)
{
    const struct image_object *object = image_find(&disk->now, ino);
    char *slot = slot_of(&disk->now, ino);
    int rc;

    if (object == NULL || object->size <= size)
        return -ENODATA;
    rc = image_truncate(&disk->now, ino, size);
    if (size == 0)
        image_destroy(&disk->now, ino);
    if (with_sums && slot != NULL)
        memset(slot, 0, SLOT_SIZE);
    if (with_sums)
        image_destroy(&disk->now, ino | PART_BIT);
    return rc != 0 ? rc : make_durable(disk);
}

void obj_mem_disk_clock(struct obj_mem_disk *disk, const struct clock *clock)
{
    disk->clock = clock;
}

void obj_mem_disk_hold_syncs(struct obj_mem_disk *disk, uint64_t until_ns)
{
    disk->syncs_ns = until_ns;
}

void obj_mem_disk_rate(struct obj_mem_disk *disk, uint64_t rate)
{
    disk->rate = rate;
}

uint64_t obj_mem_disk_due_ns(const struct obj_mem_disk *disk)
{
    return disk->due_ns != 0 ? disk->due_ns : UINT64_MAX;
}

void obj_mem_disk_pace(struct obj_mem_disk *disk, uint64_t service_ns)
{
    disk->service_ns = service_ns;
    disk->begun_ns = clock_now(disk->clock);
}

uint64_t obj_mem_disk_ended(const struct obj_mem_disk *disk)
{
    return disk->nended;
}

void obj_mem_disk_submit(struct obj_mem_disk *disk, struct obj_io *io)
{
    assert(disk->is_open);
    mem_submit(&disk->store->store, io);
}

void obj_mem_disk_expect_lies(struct obj_mem_disk *disk)
{
    disk->expects_lies = true;
}

void obj_mem_disk_fault(struct obj_mem_disk *disk, int n, int code)
{
    disk->fault_after = n;
    disk->fault_code = code;
}

bool obj_mem_disk_flip(struct obj_mem_disk *disk, uint64_t seed)
{
    const struct image_object *object;
    struct rng rng;
    uint64_t bit;

    rng_init(&rng, seed);
    if (disk->now.nobjects == 0)
        return false;
    object = &disk->now.objects[rng_below(&rng, disk->now.nobjects)];
    if (object->npages == 0)
        return false;
    bit = rng_below(&rng, 8 * IMAGE_PAGE);
    object->pages[rng_below(&rng, object->npages)].bytes[bit / 8] ^=
        (char)(1u << bit % 8);
    return true;
}

bool obj_mem_disk_flip_at(struct obj_mem_disk *disk, uint64_t ino, uint8_t part,
                          uint64_t offset, unsigned bit)
{
    const struct obj_io io = {.ino = ino, .part = part};
    char *slot = part == 1 ? slot_of(&disk->now, ino) : NULL;
    char *byte = image_byte(image_find(&disk->now, key_of(&io)), offset);

    if (slot != NULL)
        byte = slot_place(offset) >= 0 ? slot + slot_place(offset) : NULL;
    if (byte != NULL)
        *byte ^= (char)(1u << bit);
    return byte != NULL;
}

/* As packs.h reads it. */
static void read_page(const struct image *image, uint64_t key, uint64_t at,
                      char page[IMAGE_PAGE])
{
    const char *slot = key & PART_BIT ? slot_of(image, key & INO_BITS) : NULL;

    memset(page, 0, IMAGE_PAGE);
    if (slot == NULL)
        image_read(image, key, at, page, IMAGE_PAGE);
    else
        slot_read(slot, at, page, IMAGE_PAGE);
}

static bool has_same_page(const struct image *one, const struct image *other,
                          uint64_t key, uint64_t at)
{
    char here[IMAGE_PAGE], there[IMAGE_PAGE];

    read_page(one, key, at, here);
    read_page(other, key, at, there);
    return memcmp(here, there, IMAGE_PAGE) == 0;
}

/* Pages that are missing are zeros, and so may pages be that are there. So are
 * sums behind the end of their file. */
static bool has_same_bytes(const struct image *one, const struct image *other,
                           const struct image_object *a)
{
    const struct image_object *b = image_find(other, a->ino);

    if ((a->ino & PART_BIT) == 0 &&
        ((b == NULL ? 0 : b->size) != a->size ||
         !has_same_page(one, other, a->ino | PART_BIT, 0)))
        return false;
    for (size_t i = 0; i < a->npages; i++)
        if (!has_same_page(one, other, a->ino, a->pages[i].index * IMAGE_PAGE))
            return false;
    return true;
}

/* Sums without an object may come back with the power, and nobody looks at
 * them. */
static bool holds(const struct image *one, const struct image *other,
                  uint64_t *ino_out)
{
    for (size_t i = 0; i < one->nobjects; i++) {
        *ino_out = one->objects[i].ino & ~PART_BIT;
        if (*ino_out != 0 && (*ino_out & PACK_BIT) == 0 &&
            image_find(one, *ino_out) != NULL &&
            !has_same_bytes(one, other, &one->objects[i]))
            return false;
    }
    return true;
}

bool obj_mem_disk_is_same(const struct obj_mem_disk *a,
                          const struct obj_mem_disk *b, uint64_t *ino_out)
{
    return holds(&a->now, &b->now, ino_out) && holds(&b->now, &a->now, ino_out);
}
