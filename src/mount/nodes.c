/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Directories and aliases have a record for as long as the kernel refers to them.
 * A directory's record has the name that the kernel's entry has. Other files need
 * no record. The next daemon learns directories anew, but needs the aliases.
 *
 * Invalidating a moved directory's old entry would need a lock that the caller
 * may hold, and would leave an entry that is in use. Aliases cost a record for
 * each directory that the kernel caches.
 */
#include "mount/nodes.h"

#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/table.h"
#include "mount/state.h"

#include <capstan/inode.h>

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#define ALIAS_END (1ull << 48) /* inode numbers have a target in higher bits */
#define THREAD_SETS 1024u
#define THREAD_WAYS 4u
#define REPEAT_NS (NS_PER_SEC / 2) /* in which Linux repeats a failed lookup */

struct node {
    uint64_t id;
    uint64_t ino;
    uint64_t references;
    struct node_key {
        uint64_t parent; /* 0: the node is never given out again */
        uint64_t hash;   /* of the name */
    } key;
    bool is_named;              /* it is in by_name */
    bool is_missed;             /* the last lookup of that name found nothing */
    bool is_entered;            /* by nodes_enter() */
    struct alias_record *saved; /* or NULL */
    UT_hash_handle by_id, by_name;
};

/* The last two names that a thread has found, since its last other request. */
struct lookups {
    pid_t thread;
    uint64_t used; /* the count of lookups at its last one; 0: free */
    struct node_key last_key;
    uint64_t last, before; /* nodes */
};

struct nodes {
    pthread_mutex_t lock; /* guards all */
    struct node *by_id, *by_name;
    uint64_t last_alias;
    uint64_t *saved_last; /* NULL: no alias is saved */
    struct records aliases;
    uint64_t nlookups;
    pid_t follower;
    uint64_t followed;
    struct lookups threads[THREAD_SETS][THREAD_WAYS];
    pid_t refused[THREAD_SETS]; /* by nodes_refuse() */
    struct timeout {
        pid_t thread;
        struct node_key key;
        uint64_t until_ns;
    } timeouts[THREAD_SETS];
};

struct nodes *nodes_create(void)
{
    struct nodes *nodes = mem_calloc(1, sizeof(*nodes));

    if (nodes == NULL)
        return NULL;
    pthread_mutex_init(&nodes->lock, NULL);
    nodes->last_alias = CAPSTAN_ROOT;
    return nodes;
}

static struct node_key key_of(const struct node_name *name)
{
    return (struct node_key){
        name->parent, hash_name(name->parent, name->text, strlen(name->text))};
}

static struct node *find(struct nodes *nodes, uint64_t id)
{
    struct node *node;

    HASH_FIND(by_id, nodes->by_id, &id, sizeof(id), node);
    return node;
}

/* Bring an alias's record up to date. */
static void save(struct nodes *nodes, struct node *node)
{
    if (node->id == node->ino || nodes->saved_last == NULL)
        return;
    *nodes->saved_last = nodes->last_alias;
    if (node->saved == NULL &&
        (node->saved = records_take(&nodes->aliases)) == NULL)
        return;
    node->saved->ino = node->ino;
    node->saved->references = node->references;
    node->saved->parent = node->key.parent;
    node->saved->hash = node->key.hash;
    node->saved->is_named = node->is_named;
    node->saved->id = node->id;
}

static void unname(struct nodes *nodes, struct node *node)
{
    if (node->is_named)
        HASH_DELETE(by_name, nodes->by_name, node);
    node->is_named = false;
    if (node->saved != NULL)
        node->saved->is_named = false;
}

static struct node *find_named(struct nodes *nodes, struct node_key key)
{
    struct node *node;

    HASH_FIND(by_name, nodes->by_name, &key, sizeof(key), node);
    return node;
}

/* Take a name from its node. @return that node, or NULL. */
static struct node *take_named(struct nodes *nodes, struct node_key key)
{
    struct node *node = find_named(nodes, key);

    if (node != NULL)
        unname(nodes, node);
    return node;
}

/* Without memory the node stays unnamed, and its next lookup gets an alias. */
static void set_name(struct nodes *nodes, struct node *node,
                     struct node_key key)
{
    unname(nodes, node);
    node->key = key;
    node->is_missed = false;
    HASH_ADD(by_name, nodes->by_name, key, sizeof(key), node);
    node->is_named = node->by_name.tbl != NULL;
    save(nodes, node);
}

static struct node *add(struct nodes *nodes, uint64_t id, uint64_t ino)
{
    struct node *node = mem_calloc(1, sizeof(*node));

    if (node == NULL)
        return NULL;
    node->id = id;
    node->ino = ino;
    HASH_ADD(by_id, nodes->by_id, id, sizeof(id), node);
    if (node->by_id.tbl != NULL)
        return node;
    free(node);
    return NULL;
}

static void drop(struct nodes *nodes, struct node *node)
{
    unname(nodes, node);
    HASH_DELETE(by_id, nodes->by_id, node);
    records_give(&nodes->aliases, node->saved);
    free(node);
}

int nodes_keep_aliases(struct nodes *nodes, struct records_place place,
                       uint64_t *last_alias)
{
    struct alias_record *saved = NULL;

    if (records_init(&nodes->aliases, place) != 0)
        return -ENOMEM;
    while ((saved = records_next(&place, saved)) != NULL) {
        struct node *node = add(nodes, saved->id, saved->ino);

        if (node == NULL)
            return -ENOMEM;
        node->references = saved->references;
        if (saved->is_named)
            set_name(nodes, node,
                     (struct node_key){saved->parent, saved->hash});
        node->saved = saved;
    }
    if (*last_alias != 0)
        nodes->last_alias = *last_alias;
    nodes->saved_last = last_alias;
    return 0;
}

void nodes_destroy(struct nodes **nodes_p)
{
    struct nodes *nodes = *nodes_p;

    if (nodes == NULL)
        return;
    while (nodes->by_id != NULL)
        drop(nodes, nodes->by_id);
    records_fini(&nodes->aliases);
    pthread_mutex_destroy(&nodes->lock);
    free(nodes);
    *nodes_p = NULL;
}

/* Return the thread's slot, or else the least recently used one of its set. */
static struct lookups *slot_of(struct nodes *nodes, pid_t thread)
{
    struct lookups *set = nodes->threads[(unsigned)thread % THREAD_SETS];
    struct lookups *oldest = set;

    for (struct lookups *slot = set; slot < set + THREAD_WAYS; slot++) {
        if (slot->thread == thread)
            return slot;
        if (slot->used < oldest->used)
            oldest = slot;
    }
    return oldest;
}

/* The kernel asks twice for a name whose node has changed; that counts once. */
static struct lookups *begin_lookup(struct nodes *nodes, pid_t thread,
                                    struct node_key key)
{
    struct lookups *slot = slot_of(nodes, thread);

    if (slot->thread != thread)
        *slot = (struct lookups){.thread = thread};
    if (memcmp(&slot->last_key, &key, sizeof(key)) != 0)
        slot->before = slot->last;
    slot->last_key = key;
    slot->used = ++nodes->nlookups;
    return slot;
}

/* Within one parent Linux moves an entry without a lock, so the node stays. An alias that
 * is a working directory keeps its name, or getcwd(3) would fail there. */
static struct node *get_directory(struct nodes *nodes,
                                  const struct lookups *slot, uint64_t ino)
{
    struct node *followed =
        slot->thread == nodes->follower ? find(nodes, nodes->followed) : NULL;
    struct node_key key = slot->last_key;
    struct node *node = take_named(nodes, key);

    if (followed != NULL && followed->ino == ino &&
        (node == NULL || node->ino != ino || !node->is_entered)) {
        set_name(nodes, followed, key);
        return followed;
    }
    if (node == NULL || node->ino != ino)
        node = find(nodes, ino);
    if (node == NULL)
        node = add(nodes, ino, ino);
    else if (node->key.parent != key.parent || node->id == slot->before)
        node = add(nodes, ++nodes->last_alias, ino);
    if (node != NULL)
        set_name(nodes, node, key);
    return node;
}

/* The kernel opens FIFOs and sockets by itself, so they cannot have an alias. */
static bool may_have_alias(const struct capstan_stat *stat)
{
    return stat->type != CAPSTAN_FIFO && stat->type != CAPSTAN_SOCKET;
}

static int get_locked(struct nodes *nodes, struct lookups *slot,
                      const struct capstan_stat *stat)
{
    struct node *node;

    if (stat->type == CAPSTAN_DIRECTORY) {
        node = get_directory(nodes, slot, stat->ino);
    } else {
        take_named(nodes, slot->last_key);
        slot->last = stat->ino;
        if (stat->ino != slot->before || !may_have_alias(stat))
            return 0;
        node = add(nodes, ++nodes->last_alias, stat->ino);
    }
    if (node == NULL)
        return -ENOMEM;
    node->references++;
    save(nodes, node);
    slot->last = node->id;
    return 0;
}

int nodes_get(struct nodes *nodes, pid_t thread, const struct node_name *name,
              const struct capstan_stat *stat, uint64_t *node_out)
{
    struct lookups *slot;
    int rc;

    pthread_mutex_lock(&nodes->lock);
    slot = begin_lookup(nodes, thread, key_of(name));
    rc = get_locked(nodes, slot, stat);
    if (rc == 0)
        *node_out = slot->last;
    pthread_mutex_unlock(&nodes->lock);
    return rc;
}

void nodes_put(struct nodes *nodes, uint64_t id, uint64_t count)
{
    struct node *node;

    pthread_mutex_lock(&nodes->lock);
    node = find(nodes, id);
    if (node != NULL && node->references > count) {
        node->references -= count;
        save(nodes, node);
    } else if (node != NULL) {
        drop(nodes, node);
    }
    pthread_mutex_unlock(&nodes->lock);
}

uint64_t nodes_ino(struct nodes *nodes, uint64_t id)
{
    const struct node *node;
    uint64_t ino;

    if (id >= ALIAS_END)
        return id;
    pthread_mutex_lock(&nodes->lock);
    node = find(nodes, id);
    ino = node != NULL ? node->ino : id;
    pthread_mutex_unlock(&nodes->lock);
    return ino;
}

uint64_t nodes_enter(struct nodes *nodes, uint64_t id)
{
    struct node *node;
    uint64_t parent = 0;

    pthread_mutex_lock(&nodes->lock);
    if ((node = find(nodes, id)) != NULL) {
        node->is_entered = true;
        parent = node->key.parent;
    }
    pthread_mutex_unlock(&nodes->lock);
    return parent;
}

void nodes_follow(struct nodes *nodes, pid_t thread, uint64_t node)
{
    pthread_mutex_lock(&nodes->lock);
    nodes->follower = thread;
    nodes->followed = node;
    pthread_mutex_unlock(&nodes->lock);
}

void nodes_end_lookups(struct nodes *nodes, pid_t thread)
{
    struct lookups *slot;

    pthread_mutex_lock(&nodes->lock);
    slot = slot_of(nodes, thread);
    if (slot->thread == thread)
        *slot = (struct lookups){.used = 0};
    pthread_mutex_unlock(&nodes->lock);
}

uint64_t nodes_victim(struct nodes *nodes, pid_t thread,
                      const struct node_name *name)
{
    pid_t *refused = &nodes->refused[(unsigned)thread % THREAD_SETS];
    const struct node *node;
    uint64_t ino = 0;

    pthread_mutex_lock(&nodes->lock);
    node = find_named(nodes, key_of(name));
    if (*refused == thread)
        *refused = 0;
    else if (node != NULL && !node->is_missed)
        ino = node->ino;
    pthread_mutex_unlock(&nodes->lock);
    return ino;
}

void nodes_refuse(struct nodes *nodes, pid_t thread)
{
    pthread_mutex_lock(&nodes->lock);
    nodes->refused[(unsigned)thread % THREAD_SETS] = thread;
    pthread_mutex_unlock(&nodes->lock);
}

void nodes_time_out(struct nodes *nodes, pid_t thread,
                    const struct node_name *name)
{
    pthread_mutex_lock(&nodes->lock);
    nodes->timeouts[(unsigned)thread % THREAD_SETS] = (struct timeout){
        thread, key_of(name), clock_now(clock_real()) + REPEAT_NS};
    pthread_mutex_unlock(&nodes->lock);
}

bool nodes_take_timeout(struct nodes *nodes, pid_t thread,
                        const struct node_name *name)
{
    struct timeout *timeout = &nodes->timeouts[(unsigned)thread % THREAD_SETS];
    bool is_repeated = false;

    pthread_mutex_lock(&nodes->lock);
    if (timeout->thread == thread) {
        is_repeated = timeout->key.parent == name->parent &&
                      timeout->key.hash == key_of(name).hash &&
                      clock_now(clock_real()) < timeout->until_ns;
        timeout->thread = 0;
    }
    pthread_mutex_unlock(&nodes->lock);
    return is_repeated;
}

/* The node keeps its name, which a rename of this mount may be about to move. */
void nodes_miss(struct nodes *nodes, const struct node_name *name)
{
    struct node *node;

    pthread_mutex_lock(&nodes->lock);
    node = find_named(nodes, key_of(name));
    if (node != NULL)
        node->is_missed = true;
    pthread_mutex_unlock(&nodes->lock);
}

void nodes_rename(struct nodes *nodes, const struct node_name *from,
                  const struct node_name *to, bool is_exchange)
{
    struct node *moved, *victim = NULL;

    pthread_mutex_lock(&nodes->lock);
    moved = take_named(nodes, key_of(from));
    if (moved != NULL || is_exchange)
        victim = take_named(nodes, key_of(to));
    if (moved != NULL)
        set_name(nodes, moved, key_of(to));
    if (victim != NULL && is_exchange)
        set_name(nodes, victim, key_of(from));
    else if (victim != NULL)
        victim->key.parent = 0;
    pthread_mutex_unlock(&nodes->lock);
}

void nodes_remove(struct nodes *nodes, const struct node_name *name)
{
    struct node *node;

    pthread_mutex_lock(&nodes->lock);
    node = take_named(nodes, key_of(name));
    if (node != NULL)
        node->key.parent = 0;
    pthread_mutex_unlock(&nodes->lock);
}
