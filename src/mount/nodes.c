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
#include "base/number.h"
#include "base/table.h"
#include "mount/state.h"

#include <capstan/inode.h>
#include <capstan/mount.h>

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define ALIAS_END (1ull << 48) /* inode numbers have a target in higher bits */
#define THREAD_SETS 1024u
#define THREAD_WAYS 4u
#define REPEAT_NS (NS_PER_SEC / 2) /* in which Linux repeats a failed lookup */
#define KNOWN_NS NS_PER_SEC
#define STALE_TIMES 2u /* open(2) trusts a kept name once more */
#define SEARCH 0111u
constexpr uint32_t EVERYBODY = UINT32_MAX; /* no user has this id */
constexpr unsigned DEPTH_MAX =
    PATH_MAX; /* moves by others can close a circle */

struct node {
    uint64_t id;
    uint64_t ino;
    uint64_t references;
    struct node_key {
        uint64_t parent; /* 0: the node is never given out again */
        uint64_t hash;   /* of the name */
    } key;
    char *name;               /* or NULL */
    bool is_named;            /* it is in by_name */
    bool is_missed;           /* the last lookup of that name found nothing */
    bool is_entered;          /* by nodes_enter() */
    bool is_removed;          /* through this mount */
    struct capstan_stat stat; /* a directory's, as last seen */
    uint64_t known_ns;        /* until then, that counts */
    uint64_t lent_ns;         /* until then, the kernel may keep names in it */
    uint32_t user;       /* its only user, or EVERYBODY; 0: it has none yet */
    uint64_t private_ns; /* as lent_ns, for names that were lent to that user */
    struct alias_record *saved; /* or NULL */
    UT_hash_handle by_id, by_name;
};

/* What a thread's next request depends on. */
struct caller {
    pid_t thread;
    uint64_t used;   /* the count of uses at its last one */
    struct lookups { /* the last two, since its last other request */
        struct node_key last_key;
        uint64_t last, before; /* nodes */
    } lookups;
    struct node_key timed_out;
    uint64_t repeat_ns; /* until then, that lookup may come again */
    uint64_t
        stale; /* a removed directory, in which it has looked `nstale` times */
    unsigned nstale;
    bool is_refused; /* by nodes_refuse() */
};

struct nodes {
    pthread_mutex_t lock; /* guards all */
    struct node *by_id, *by_name;
    uint64_t last_alias;
    uint64_t *saved_last; /* NULL: no alias is saved */
    struct records aliases;
    uint64_t nuses;
    uint32_t uid;
    bool is_inherited;
    pid_t follower;
    uint64_t followed;
    struct caller callers[THREAD_SETS][THREAD_WAYS];
};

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

/* Take the lock. @return the node's record, or NULL. */
static struct node *lock_node(struct nodes *nodes, uint64_t id)
{
    pthread_mutex_lock(&nodes->lock);
    return find(nodes, id);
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

static void set_text(struct node *node, const struct node_name *name)
{
    if (node->name != NULL && strcmp(node->name, name->text) == 0)
        return;
    free(node->name);
    node->name = mem_strdup(name->text);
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
    free(node->name);
    free(node);
}

/* Nobody looks the root up, and the kernel never forgets it. */
struct nodes *nodes_create(uint32_t uid)
{
    struct nodes *nodes = mem_calloc(1, sizeof(*nodes));

    if (nodes == NULL || add(nodes, CAPSTAN_ROOT, CAPSTAN_ROOT) == NULL) {
        free(nodes);
        return NULL;
    }
    pthread_mutex_init(&nodes->lock, NULL);
    nodes->by_id->references = UINT64_MAX / 2;
    nodes->by_id->user = EVERYBODY;
    nodes->last_alias = CAPSTAN_ROOT;
    nodes->uid = uid;
    return nodes;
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

/* Take the lock. A new thread replaces the least recently used one of its set. */
static struct caller *lock_caller(struct nodes *nodes, pid_t thread)
{
    struct caller *set = nodes->callers[(unsigned)thread % THREAD_SETS];
    struct caller *caller = set;

    pthread_mutex_lock(&nodes->lock);
    for (unsigned i = 1; i < THREAD_WAYS && caller->thread != thread; i++)
        if (set[i].thread == thread || set[i].used < caller->used)
            caller = &set[i];
    if (caller->thread != thread)
        *caller = (struct caller){.thread = thread};
    caller->used = ++nodes->nuses;
    return caller;
}

static bool is_same(struct node_key a, struct node_key b)
{
    return a.parent == b.parent && a.hash == b.hash;
}

/* Within one parent Linux moves an entry without a lock, so the node stays. An alias that
 * is a working directory keeps its name, or getcwd(3) would fail there. */
static struct node *get_directory(struct nodes *nodes,
                                  const struct caller *caller, uint64_t ino)
{
    struct node *followed =
        caller->thread == nodes->follower ? find(nodes, nodes->followed) : NULL;
    struct node_key key = caller->lookups.last_key;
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
    else if (node->key.parent != key.parent ||
             node->id == caller->lookups.before)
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

/* True if all users who can come to a directory may search it. Groups do not count:
 * they differ between the processes of one user. */
static bool is_open(const struct nodes *nodes, const struct node *node)
{
    const struct capstan_stat *stat = &node->stat;
    uint32_t uid = nodes->uid != 0 ? nodes->uid : node->user;

    return uid != 0 && stat->uid == uid
               ? (stat->mode & S_IXUSR) != 0
               : (stat->mode & (SEARCH | CAPSTAN_MODE_RESTRICTED)) == SEARCH;
}

static uint64_t left_of(uint64_t until_ns)
{
    return until_ns - least(until_ns, mount_now());
}

/* Give a node to everybody, and those above it, which ".." reaches without a request.
 * @return until when the kernel may keep their private names. */
static uint64_t share(struct nodes *nodes, struct node *node)
{
    uint64_t until_ns = 0;

    for (unsigned i = 0; node != NULL && i < DEPTH_MAX; i++) {
        node->user = EVERYBODY;
        until_ns = greatest(until_ns, node->private_ns);
        node = find(nodes, node->key.parent);
    }
    return until_ns;
}

/* @return until when the kernel may keep names in it, though it is not open. */
static uint64_t see(const struct nodes *nodes, struct node *node,
                    const struct capstan_stat *stat)
{
    if (node == NULL)
        return 0;
    node->stat = *stat;
    node->known_ns = mount_now() + KNOWN_NS;
    return is_open(nodes, node) ? 0 : node->lent_ns;
}

static int get_locked(struct nodes *nodes, struct caller *caller,
                      const struct node_name *name,
                      const struct capstan_stat *stat)
{
    struct node *node;

    if (stat->type == CAPSTAN_DIRECTORY) {
        node = get_directory(nodes, caller, stat->ino);
    } else {
        take_named(nodes, caller->lookups.last_key);
        caller->lookups.last = stat->ino;
        if (stat->ino != caller->lookups.before || !may_have_alias(stat))
            return 0;
        node = add(nodes, ++nodes->last_alias, stat->ino);
    }
    if (node == NULL)
        return -ENOMEM;
    node->references++;
    set_text(node, name);
    see(nodes, node, stat);
    save(nodes, node);
    caller->lookups.last = node->id;
    return 0;
}

/* The kernel asks twice for a name whose node has changed; that counts once. */
int nodes_get(struct nodes *nodes, pid_t thread, const struct node_name *name,
              const struct capstan_stat *stat, uint64_t *node_out)
{
    struct node_key key = key_of(name);
    struct caller *caller = lock_caller(nodes, thread);
    int rc;

    if (!is_same(caller->lookups.last_key, key))
        caller->lookups.before = caller->lookups.last;
    caller->lookups.last_key = key;
    rc = get_locked(nodes, caller, name, stat);
    if (rc == 0)
        *node_out = caller->lookups.last;
    pthread_mutex_unlock(&nodes->lock);
    return rc;
}

void nodes_put(struct nodes *nodes, uint64_t id, uint64_t count)
{
    struct node *node = lock_node(nodes, id);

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
    node = lock_node(nodes, id);
    ino = node != NULL ? node->ino : id;
    pthread_mutex_unlock(&nodes->lock);
    return ino;
}

uint64_t nodes_enter(struct nodes *nodes, uint64_t id)
{
    struct node *node = lock_node(nodes, id);
    uint64_t parent = node != NULL ? node->key.parent : 0;

    if (node != NULL)
        node->is_entered = true;
    share(nodes, node); /* a setuid program inherits a working directory */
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
    lock_caller(nodes, thread)->lookups = (struct lookups){};
    pthread_mutex_unlock(&nodes->lock);
}

uint64_t nodes_victim(struct nodes *nodes, pid_t thread,
                      const struct node_name *name)
{
    struct caller *caller = lock_caller(nodes, thread);
    const struct node *node = find_named(nodes, key_of(name));
    uint64_t ino =
        node != NULL && !node->is_missed && !caller->is_refused ? node->ino : 0;

    caller->is_refused = false;
    pthread_mutex_unlock(&nodes->lock);
    return ino;
}

void nodes_refuse(struct nodes *nodes, pid_t thread)
{
    lock_caller(nodes, thread)->is_refused = true;
    pthread_mutex_unlock(&nodes->lock);
}

void nodes_time_out(struct nodes *nodes, pid_t thread,
                    const struct node_name *name)
{
    struct caller *caller = lock_caller(nodes, thread);

    caller->timed_out = key_of(name);
    caller->repeat_ns = mount_now() + REPEAT_NS;
    pthread_mutex_unlock(&nodes->lock);
}

bool nodes_take_timeout(struct nodes *nodes, pid_t thread,
                        const struct node_name *name)
{
    struct caller *caller = lock_caller(nodes, thread);
    bool is_repeated = caller->repeat_ns != 0 &&
                       mount_now() < caller->repeat_ns &&
                       is_same(caller->timed_out, key_of(name));

    caller->repeat_ns = 0;
    pthread_mutex_unlock(&nodes->lock);
    return is_repeated;
}

bool nodes_is_stale(struct nodes *nodes, pid_t thread, uint64_t id)
{
    struct caller *caller = lock_caller(nodes, thread);
    bool is_stale;

    caller->nstale = caller->stale == id ? caller->nstale + 1 : 1;
    is_stale = caller->nstale <= STALE_TIMES;
    caller->stale = is_stale ? id : 0;
    pthread_mutex_unlock(&nodes->lock);
    return is_stale;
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

/* A kept name stays kept in its new directory. @return as share(). */
static uint64_t move(struct nodes *nodes, struct node *node,
                     const struct node_name *name)
{
    const struct node *from, *to = find(nodes, name->parent);

    if (node == NULL)
        return 0;
    from = find(nodes, node->key.parent);
    set_name(nodes, node, key_of(name));
    set_text(node, name);
    if (from == to || (to != NULL && to->user == node->user))
        return 0;
    return greatest(share(nodes, node), from != NULL ? from->private_ns : 0);
}

static void bury(struct node *node)
{
    if (node == NULL)
        return;
    node->key.parent = 0;
    node->is_removed = node->known_ns != 0;
    node->stat.nlink = 0;
}

uint64_t nodes_rename(struct nodes *nodes, const struct node_name *from,
                      const struct node_name *to, bool is_exchange)
{
    struct node *moved, *victim = NULL;
    uint64_t until_ns;

    pthread_mutex_lock(&nodes->lock);
    moved = take_named(nodes, key_of(from));
    if (moved != NULL || is_exchange)
        victim = take_named(nodes, key_of(to));
    until_ns = move(nodes, moved, to);
    if (is_exchange)
        until_ns = greatest(until_ns, move(nodes, victim, from));
    else
        bury(victim);
    pthread_mutex_unlock(&nodes->lock);
    return left_of(until_ns);
}

void nodes_remove(struct nodes *nodes, const struct node_name *name)
{
    pthread_mutex_lock(&nodes->lock);
    bury(take_named(nodes, key_of(name)));
    pthread_mutex_unlock(&nodes->lock);
}

bool nodes_removed(struct nodes *nodes, uint64_t id,
                   struct capstan_stat *stat_out)
{
    const struct node *node = lock_node(nodes, id);
    bool is_removed = node != NULL && node->is_removed;

    if (is_removed)
        *stat_out = node->stat;
    pthread_mutex_unlock(&nodes->lock);
    return is_removed;
}

uint64_t nodes_name_of(struct nodes *nodes, uint64_t id,
                       char name_out[NAME_MAX + 1])
{
    const struct node *node = lock_node(nodes, id);
    uint64_t parent = node != NULL && node->name != NULL ? node->key.parent : 0;

    if (parent != 0)
        snprintf(name_out, NAME_MAX + 1, "%s", node->name);
    pthread_mutex_unlock(&nodes->lock);
    return parent;
}

/*
 * Kept names.
 */

bool nodes_knows(struct nodes *nodes, uint64_t id)
{
    const struct node *node = lock_node(nodes, id);
    bool is_known = node != NULL && mount_now() < node->known_ns;

    pthread_mutex_unlock(&nodes->lock);
    return is_known;
}

uint64_t nodes_see(struct nodes *nodes, const struct capstan_stat *stat)
{
    uint64_t until_ns = see(nodes, lock_node(nodes, stat->ino), stat);
    const struct alias_record *alias = NULL;

    while (nodes->aliases.pool.count > 0 &&
           (alias = records_next(&nodes->aliases.place, alias)) != NULL)
        if (alias->ino == stat->ino)
            until_ns =
                greatest(until_ns, see(nodes, find(nodes, alias->id), stat));
    pthread_mutex_unlock(&nodes->lock);
    return left_of(until_ns);
}

/* Root may show a directory to all, by a bind mount. */
uint64_t nodes_give(struct nodes *nodes, uint64_t id, uint32_t uid)
{
    struct node *node = lock_node(nodes, id);
    const struct node *parent;
    uint64_t until_ns = 0;

    if (node != NULL && node->user == 0 && uid != 0 && !nodes->is_inherited &&
        (parent = find(nodes, node->key.parent)) != NULL &&
        (parent->user == uid || parent->user == EVERYBODY))
        node->user = uid;
    if (node != NULL && (node->user != uid || uid == 0))
        until_ns = share(nodes, node);
    pthread_mutex_unlock(&nodes->lock);
    return left_of(until_ns);
}

void nodes_inherit(struct nodes *nodes)
{
    nodes->is_inherited = true;
}

/* A name that all may pass would end its directory's privacy, so it is not kept while
 * that directory has lent names. */
static bool lend(struct nodes *nodes, struct node *node, struct node *child,
                 uint64_t until_ns)
{
    if (!is_open(nodes, node))
        return false;
    if (nodes->uid != 0)
        return true;
    if (node->user != EVERYBODY)
        node->private_ns = greatest(node->private_ns, until_ns);
    else if (child != NULL && left_of(child->private_ns) > 0)
        return false;
    else if (child != NULL)
        child->user = EVERYBODY;
    return true;
}

/* The kernel counts from when its caller runs, which gets another KEEP_SEC. */
bool nodes_lend(struct nodes *nodes, uint64_t id, uint64_t child, double sec)
{
    struct node *node = lock_node(nodes, id);
    uint64_t now = mount_now();
    uint64_t until_ns = now + (uint64_t)((sec + KEEP_SEC) * NS_PER_SEC);
    bool is_lent = node != NULL && now < node->known_ns &&
                   lend(nodes, node, find(nodes, child), until_ns);

    if (is_lent)
        node->lent_ns = greatest(node->lent_ns, until_ns);
    pthread_mutex_unlock(&nodes->lock);
    return is_lent;
}
