/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a reply brings a pass, which replaces the older one; a
 * request carries one for each inode that it names.
 *
 * An open file keeps its rights when its mode changes, but a later lookup
 * brings a pass with the new rights. So the last pass that allows reading and
 * the last that allows writing are kept beside the newest one.
 */
#pragma GCC visibility push(default)
#include <capstan/journal.h>
#pragma GCC visibility pop

#include "client/session/passes.h"

#include "base/mem.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <uthash.h>

enum slot { LAST, READER, WRITER, SLOTS };

/* An entry in the memory of capstan_passes_keep_in(). Its layout never changes. */
struct saved {
    _Atomic uint64_t ino; /* 0: free */
    uint32_t next_free;   /* its index + 1 */
    bool has[SLOTS];
    uint8_t pass[SLOTS][PASS_SIZE];
};

struct saved_passes {
    uint64_t count; /* of those ever used */
    struct saved all[];
};

#define SAVED_MAX ((CAPSTAN_PASSES_BYTES - 8) / sizeof(struct saved))

struct entry {
    struct saved *saved; /* or NULL */
    uint64_t ino;
    unsigned nholds;
    bool is_used; /* since it was the oldest */
    bool has[SLOTS];
    uint8_t pass[SLOTS][PASS_SIZE];
    UT_hash_handle hh; /* in order: oldest first */
};

struct passes {
    uint64_t cluster;
    uint32_t user;
    unsigned nrefs;
    unsigned nheld;
    struct entry *entries;
    struct saved_passes *saved; /* or NULL */
    uint32_t first_free;
    struct passes *next;
};

/* What a program's sessions share. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct passes *tables;
static struct saved_passes *unclaimed; /* for the next table */

static void lock(void)
{
    pthread_mutex_lock(&mutex);
}

static void unlock(void)
{
    pthread_mutex_unlock(&mutex);
}

/*
 * Hold the lock across fork: a child has its parent's table, but no thread that
 * could unlock it. These handlers are registered first, so they lock last, and
 * unlock before other handlers close sessions.
 */
[[gnu::constructor(101)]] static void mind_forks(void)
{
    pthread_atfork(lock, unlock, unlock);
}

void capstan_passes_keep_in(void *memory)
{
    lock();
    unclaimed = memory;
    unlock();
}

static struct entry *find_or_make(struct passes *passes, uint64_t ino);

static void free_saved(struct passes *passes, struct saved *saved)
{
    saved->ino = 0;
    saved->next_free = passes->first_free;
    passes->first_free = (uint32_t)(saved - passes->saved->all) + 1;
}

static void load(struct passes *passes)
{
    passes->saved = unclaimed;
    unclaimed = NULL;
    for (uint64_t i = 0; i < passes->saved->count && i < SAVED_MAX; i++) {
        struct saved *saved = &passes->saved->all[i];
        struct entry *entry =
            saved->ino != 0 ? find_or_make(passes, saved->ino) : NULL;

        if (entry == NULL || entry->saved != NULL) {
            free_saved(passes, saved);
            continue;
        }
        memcpy(entry->has, saved->has, sizeof(entry->has));
        memcpy(entry->pass, saved->pass, sizeof(entry->pass));
        entry->saved = saved;
    }
}

static void save(struct passes *passes, struct entry *entry)
{
    if (entry->saved == NULL && passes->first_free != 0) {
        entry->saved = &passes->saved->all[passes->first_free - 1];
        passes->first_free = entry->saved->next_free;
    } else if (entry->saved == NULL && passes->saved->count < SAVED_MAX) {
        entry->saved = &passes->saved->all[passes->saved->count++];
    }
    if (entry->saved == NULL)
        return;
    memcpy(entry->saved->pass, entry->pass, sizeof(entry->pass));
    memcpy(entry->saved->has, entry->has, sizeof(entry->has));
    entry->saved->ino = entry->ino;
}

struct passes *passes_get(uint64_t cluster, uint32_t user)
{
    struct passes *passes;

    lock();
    for (passes = tables; passes != NULL; passes = passes->next)
        if (passes->cluster == cluster && passes->user == user)
            break;
    if (passes == NULL)
        passes = mem_calloc(1, sizeof(*passes));
    if (passes != NULL && passes->nrefs++ == 0) {
        passes->cluster = cluster;
        passes->user = user;
        passes->next = tables;
        tables = passes;
        if (unclaimed != NULL)
            load(passes);
    }
    unlock();
    return passes;
}

static void drop(struct passes *passes, struct entry *entry)
{
    HASH_DEL(passes->entries, entry);
    free(entry);
}

void passes_put(struct passes **passes_p)
{
    struct passes *passes = *passes_p, **at;
    struct entry *entry, *next;

    if (passes == NULL)
        return;
    *passes_p = NULL;
    lock();
    if (--passes->nrefs == 0) {
        for (at = &tables; *at != passes; at = &(*at)->next)
            ;
        *at = passes->next;
        HASH_ITER (hh, passes->entries, entry, next)
            drop(passes, entry);
        if (passes->saved != NULL)
            unclaimed = passes->saved;
        free(passes);
    }
    unlock();
}

static struct entry *find(const struct passes *passes, uint64_t ino)
{
    struct entry *entry;

    HASH_FIND(hh, passes->entries, &ino, sizeof(ino), entry);
    return entry;
}

/*
 * Evict the oldest entry if the table is full. Held or recently used entries
 * move to the end instead.
 */
static void make_room(struct passes *passes)
{
    struct entry *oldest;

    while (HASH_COUNT(passes->entries) >= PASSES_MAX + passes->nheld) {
        oldest = passes->entries;
        if (oldest->nholds == 0 && !oldest->is_used) {
            if (oldest->saved != NULL)
                free_saved(passes, oldest->saved);
            drop(passes, oldest);
            return;
        }
        HASH_DEL(passes->entries, oldest);
        oldest->is_used = false;
        HASH_ADD(hh, passes->entries, ino, sizeof(oldest->ino), oldest);
    }
}

static struct entry *find_or_make(struct passes *passes, uint64_t ino)
{
    struct entry *entry = find(passes, ino);

    if (entry != NULL)
        return entry;
    make_room(passes);
    entry = mem_calloc(1, sizeof(*entry));
    if (entry == NULL)
        return NULL;
    entry->ino = ino;
    HASH_ADD(hh, passes->entries, ino, sizeof(entry->ino), entry);
    return entry;
}

void passes_hold(struct passes *passes, uint64_t ino)
{
    struct entry *entry;

    if (passes == NULL)
        return;
    lock();
    entry = find_or_make(passes, ino);
    if (entry != NULL)
        passes->nheld += entry->nholds++ == 0;
    unlock();
}

void passes_let_go(struct passes *passes, uint64_t ino)
{
    struct entry *entry;

    if (passes == NULL)
        return;
    lock();
    entry = find(passes, ino);
    if (entry != NULL && entry->nholds > 0)
        passes->nheld -= --entry->nholds == 0;
    unlock();
}

static void put(struct entry *entry, enum slot slot, const uint8_t *bytes)
{
    memcpy(entry->pass[slot], bytes, PASS_SIZE);
    entry->has[slot] = true;
}

/* True if `pass` is out of date: the cached one is for a later turn. */
static bool is_overtaken(const struct entry *entry, const struct pass *pass)
{
    struct pass last;

    if (!entry->has[LAST] || pass->type != INODE_FILE)
        return false;
    pass_peek(entry->pass[LAST], &last);
    return last.rights == pass->rights && pass_turn(&last) > pass_turn(pass) &&
           last.made_s >= pass->made_s;
}

static void keep(struct passes *passes, const uint8_t *bytes)
{
    struct entry *entry;
    struct pass pass;

    pass_peek(bytes, &pass);
    entry = find_or_make(passes, pass.ino);
    if (entry == NULL)
        return;
    /* That an inode was reached is less than what is known of it. */
    if ((pass.rights != 0 || !entry->has[LAST]) && !is_overtaken(entry, &pass))
        put(entry, LAST, bytes);
    if (pass.type != INODE_DIR && (pass.rights & PASS_READ))
        put(entry, READER, bytes);
    if (pass.type != INODE_DIR && (pass.rights & PASS_WRITE))
        put(entry, WRITER, bytes);
    if (passes->saved != NULL)
        save(passes, entry);
}

void passes_keep(void *ctx, const uint8_t *passes, unsigned count)
{
    lock();
    for (unsigned i = 0; i < count; i++)
        keep(ctx, passes + i * PASS_SIZE);
    unlock();
}

/* Choose the pass that has the needed rights, else the newest, or NULL. */
static const uint8_t *choose(const struct entry *entry, const struct need *need)
{
    unsigned wanted = need->all | need->any;

    if ((wanted & PASS_WRITE) && entry->has[WRITER])
        return entry->pass[WRITER];
    if ((wanted & PASS_READ) && entry->has[READER])
        return entry->pass[READER];
    return entry->has[LAST] ? entry->pass[LAST] : NULL;
}

/*
 * Copy the pass for a need to `at`; false if there is none. The lock is held.
 */
static bool copy(struct passes *passes, const struct need *need,
                 uint8_t at[PASS_SIZE])
{
    struct entry *entry = find(passes, need->ino);
    const uint8_t *pass = entry != NULL ? choose(entry, need) : NULL;

    if (pass == NULL)
        return false;
    entry->is_used = true;
    memcpy(at, pass, PASS_SIZE);
    return true;
}

bool passes_find(struct passes *passes, uint64_t ino, unsigned rights,
                 uint8_t pass_out[PASS_SIZE])
{
    const struct need need = {.ino = ino, .any = rights};
    bool has;

    lock();
    has = copy(passes, &need, pass_out);
    unlock();
    return has;
}

unsigned passes_show(void *ctx, uint16_t opcode, const union proto_req *req,
                     uint8_t *at)
{
    struct need needs[NEEDS_MAX];
    unsigned count, n = 0;

    if (needs_of(opcode, req, needs, &count) != NEEDS_PASSES)
        return 0;
    lock();
    for (unsigned i = 0; i < count; i++)
        n += copy(ctx, &needs[i], at + n * PASS_SIZE);
    unlock();
    return n;
}
