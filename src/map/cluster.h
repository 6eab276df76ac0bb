/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster map: who serves what. The one module that reads it: a YAML file,
 * or, once `capstan target` has moved a copy, the same text in the registry
 * (server/process/map.h), which clients get from servers (rpc/map.c).
 * capstan-cluster(5) describes the fields, and cluster_fields.c lists them.
 *
 * Servers, and which copies lie where, may differ between two maps of a running
 * cluster. Its targets change only while it is stopped, and only by additions.
 * Slice targets come and go while it runs: slices.h.
 *
 * Threads  a map is read-only once loaded.
 * Failure  a file that cannot be used is refused whole; the text names file,
 *          line and field.
 */
#ifndef CAPSTAN_MAP_CLUSTER_H
#define CAPSTAN_MAP_CLUSTER_H

#include "auth/auth.h"
#include "base/inode.h"
#include "base/members.h"
#include "base/placement.h"

#include <stddef.h>
#include <stdint.h>

#define CLUSTER_TEXT_MAX 512
#define COPIES_MAX 4 /* of a target, its own entry included */
#define COPY_NONE UINT8_MAX /* no copy's number */

/* The states of a slice target (slices.h). */
enum slice_state {
    SLICE_NONE,     /* an ordinary target */
    SLICE_NEW,      /* its server makes its directory; it takes no slices yet */
    SLICE_ACTIVE,
    SLICE_DRAINING, /* its slices move away */
    SLICE_LOST,     /* they are rebuilt elsewhere, though it may come back */
};

/* A target, or a copy of one: a directory, and where it is served. */
struct cluster_target {
    uint16_t id;
    uint8_t copy;     /* its number, which it keeps */
    uint8_t replaces; /* the copy that goes when this one is in sync, or NONE */
    bool discards;    /* the server of that one then deletes it */
    uint32_t fill_mib_s; /* how fast this copy is filled; 0: as any other */
    const struct cluster_target *next; /* copy of the same target, or NULL */
    char *service;
    char *directory;
    char *device;     /* NULL: none to be mounted on the directory */
    bool is_buffered; /* through the page cache, not O_DIRECT: the default */
    bool caches_all;  /* `buffered: true`: cold reads go through it too */
    const struct cluster_server *server; /* set when loaded */
    enum slice_state slice_state;
    unsigned host; /* of a slice target; those of one host fail together */
};

struct cluster_server {
    char *name;
    char *node;
    char *rdma;         /* where it listens too, by rdma_provider; or NULL */
    char *cards; /* a list (base/nic.h) that begins with the address of `rdma`,
                           or else of `node`; NULL: it has that one alone */
    char *metrics_node; /* where to tell metrics, loopback by default */
    const char *metrics_port; /* NULL: nowhere */
    struct cluster_target *targets;
    unsigned targets_count;
    struct cluster_target *copies; /* of other servers' targets */
    unsigned copies_count;
    const struct cluster_target **slice_targets; /* within the cluster's */
    unsigned nslice_targets;
    char **disks; /* directories for new copies: `directory`, then `disks` */
    unsigned disks_count;
    bool is_disk_implied; /* disks[0] is not named: it holds the first entry */
    char **discards;      /* directories of copies that were moved away */
    unsigned discards_count;
    bool is_leaving; /* it takes no copies */
};

#define CLUSTER_NOBODY UINT32_MAX

/* Who may join, and act for others. */
struct cluster_auth {
    enum auth_kind kind;
    char *secret;     /* the file; NULL with AUTH_NONE */
    uint32_t *admins; /* users; CLUSTER_NOBODY: a name that this host lacks */
    unsigned admins_count;
    bool is_root_squashed;
    char key[AUTH_KEY_SIZE]; /* which servers must prove; "": the map has none */
};

/* The targets that take the directories of one generation. */
struct cluster_generation {
    const uint16_t *ids; /* ascending; within target_ids */
    unsigned count;
};

#define DEPLOYMENT_ETCD_MAX 3
#define DEPLOYMENT_PROVIDER_MAX 64

/* The record of `capstan up` (admin/deploy): what it was asked for at first, and how
 * its members of etcd find each other. It travels with the map, so that one rename or
 * one write to etcd replaces both. */
struct cluster_deployment {
    uint64_t cluster; /* the id; 0: `up` has not made this cluster */
    unsigned servers;
    unsigned targets; /* of each server */
    unsigned copies;  /* of each target */
    bool is_round_robin;
    uint32_t stripe_size;
    char provider[DEPLOYMENT_PROVIDER_MAX];
    unsigned etcd_port; /* between members; 0: there is one at most */
    unsigned etcd_hosts[DEPLOYMENT_ETCD_MAX]; /* their hosts' numbers */
};

/* How new files are erasure-coded. */
struct cluster_coding {
    unsigned data_slices; /* 0: they are not */
    unsigned per_host;    /* slices of a file on one host, at most */
    uint16_t last_id;     /* of all slice targets so far; 0: there was none */
};

struct cluster {
    uint64_t id;
    uint64_t version;       /* 0: nobody has changed it since it was written */
    char *text;             /* as it was read, or else migrated */
    struct raw_cluster *raw; /* private: owns most of the map's strings */
    struct cluster *before; /* the map that this one has replaced, while
                               anything may point to it; destroyed with it */
    uint64_t restored_from; /* version of the last restore's backup */
    struct cluster_deployment deployment;
    struct cluster_auth auth;
    const char *provider;
    const char *rdma_provider; /* NULL: servers have no `rdma` */
    char **etcd; /* "host:port" of its members; none: etcd_count is 0 */
    unsigned etcd_count;
    char **etcd_paths; /* the same, and their places at further cards */
    unsigned etcd_paths_count;
    uint32_t stripe_size;
    uint16_t width; /* resolved: 1 .. min(ntargets, LAYOUT_WIDTH_MAX) */
    uint32_t fill_mib_s; /* how fast a copy is filled, at most; 0: no limit */
    struct cluster_server *servers;
    unsigned servers_count;
    const struct cluster_target **targets; /* all, ascending by id */
    uint16_t *target_ids;                  /* the same, ids only */
    unsigned ntargets;
    struct members members; /* the same, to compare with others' */
    struct cluster_generation generations[GENERATIONS_MAX];
    struct cluster_coding coding;
    struct cluster_target *slice_targets; /* ascending by id; no members */
    unsigned nslice_targets;
};

/**
 * Load a map.
 *
 * @param path  NULL: $CAPSTAN_CLUSTER, else ~/.capstan/cluster.yaml, else
 *              /etc/capstan/cluster.yaml.
 * @param text  CLUSTER_TEXT_MAX bytes: why it failed, with file, line, field.
 * @return 0, -ENOENT (no file), -EINVAL (malformed), -EACCES, -ENOMEM.
 */
int cluster_load(const char *path, struct cluster **cluster_out, char *text);

/** Which file cluster_load() reads. @param found  PATH_MAX bytes. */
void cluster_path(const char *path, char *found);

/** As cluster_load(), from memory; `name` stands for the file in texts. */
int cluster_parse(const char *yaml, size_t len, const char *name,
                  struct cluster **cluster_out, char *text);

/** Read only the record of `capstan up`; the rest of the file may be damaged.
 *  @return as cluster_load(). */
int cluster_deployment_load(const char *path, struct cluster_deployment *record_out,
                            char *text);

/** Replace a file, or make it, durably and in one step. It keeps its owner and
 *  mode, and a symlink to it stays. @return 0 or -errno. */
int cluster_save(const char *path, const char *text);

/** The same by way of PATH.SUFFIX, for writers that may share the directory. */
int cluster_save_via(const char *path, const char *suffix, const char *text);

void cluster_destroy(struct cluster **cluster_p);

/** Return the cards at which a member of etcd listens too, as a list, or NULL.
 *  Only the members that `capstan up` starts do so. */
const char *cluster_etcd_cards(const struct cluster *cluster, unsigned member);

/** The target or slice target with this id, or NULL. */
const struct cluster_target *cluster_target(const struct cluster *cluster,
                                            uint16_t id);

/** As placement_fanout(), over the targets of the directory's generation. */
struct fanout cluster_fanout(const struct cluster *cluster, uint64_t dir);

/** As placement_owner(), likewise. */
uint16_t cluster_owner(const struct cluster *cluster, uint64_t parent,
                       const char *text, size_t len);

/** Does the target take nothing of directories that are made now? */
bool cluster_is_closed(const struct cluster *cluster, uint16_t id);

/** The targets of a new file: its name's owner, then targets that are not
 *  closed. @param width  1 .. LAYOUT_WIDTH_MAX. @return how many: at most that. */
unsigned cluster_columns(const struct cluster *cluster, uint16_t owner,
                         unsigned width, uint16_t *columns_out);

/** How many copies a target has, its own entry included. */
static inline unsigned cluster_copies(const struct cluster_target *target)
{
    unsigned n = 0;

    for (; target != NULL; target = target->next)
        n++;
    return n;
}

/** The same when all moves have ended: a replacement is not one more. */
static inline unsigned cluster_lasting_copies(const struct cluster_target *target)
{
    unsigned n = 0;

    for (; target != NULL; target = target->next)
        n += target->replaces == COPY_NONE;
    return n > 0 ? n : 1;
}

/** Copy number `copy` of a target, or NULL. */
static inline const struct cluster_target *
cluster_copy(const struct cluster *cluster, uint16_t id, unsigned copy)
{
    const struct cluster_target *target = cluster_target(cluster, id);

    while (target != NULL && target->copy != copy)
        target = target->next;
    return target;
}

/** Is it the same directory, served at the same address? */
bool cluster_is_same_place(const struct cluster_target *a,
                           const struct cluster_target *b);

/**
 * May a process that began with one map go on with another? They are of the
 * same cluster, with the same targets, provider and authentication.
 *
 * @param text  CLUSTER_TEXT_MAX bytes: why not.
 */
bool cluster_may_follow(const struct cluster *before,
                        const struct cluster *next, char *text);

enum cluster_edit_kind {
    CLUSTER_EDIT_COPY,
    CLUSTER_EDIT_RATE,      /* fill_mib_s of a target's copy */
    CLUSTER_EDIT_SERVER,    /* server, node, rdma, directory; or its removal */
    CLUSTER_EDIT_DISK,      /* another directory for copies, or its removal */
    CLUSTER_EDIT_DISCARDED, /* server has deleted its discards */
    CLUSTER_EDIT_ETCD,      /* one more member, at `node`: HOST:PORT; or none */
    CLUSTER_EDIT_TARGET,    /* as a copy, but the first of a new target */
    CLUSTER_EDIT_GENERATION, /* range; follows new targets */
    CLUSTER_EDIT_VERSION,    /* another one than the next */
    CLUSTER_EDIT_LEAVING,    /* server takes no copies; or its removal */
    CLUSTER_EDIT_ADDRESS,    /* node, rdma and ports of a server */
    CLUSTER_EDIT_AUTH,       /* auth, secret, key */
    CLUSTER_EDIT_DEPLOYMENT, /* a first map also takes id and defaults from it */
    CLUSTER_EDIT_RESTORED,   /* from a backup of this version */
    CLUSTER_EDIT_CODING, /* coding, but for its last_id */
    CLUSTER_EDIT_SLICE_TARGET, /* a new one: server, disk, host, slice_state */
    CLUSTER_EDIT_SLICE_STATE, /* of a target; SLICE_NONE retires it */
};

/* A change of the servers, or of where copies lie. */
struct cluster_edit {
    enum cluster_edit_kind kind;
    uint16_t target;
    bool is_removal;
    unsigned copy;         /* removal: which */
    bool discards;         /* the removed or replaced copy is to be deleted */
    const char *server;    /* else where it is to lie */
    const char *directory; /* NULL: beside the server's others */
    const char *service;   /* NULL: a port after all others */
    unsigned replaces;     /* COPY_NONE: no other copy is to go */
    const char *disk;      /* without `directory`: below this one; or NULL */
    unsigned skips;        /* without `service`: ports to leave out */
    uint32_t fill_mib_s;   /* while it replaces another; 0: no limit */
    const char *node, *rdma;
    const char *cards;         /* of that address; NULL: they stay */
    const char *rdma_provider; /* with a new server; NULL: it stays */
    struct members_range range;
    uint64_t version;
    const unsigned *ports; /* one for each cluster_entry(); names stay.
                              NULL: all stay */
    enum auth_kind auth;
    const char *secret;
    const char *key; /* NULL: it stays */
    const struct cluster_deployment *deployment;
    struct cluster_coding coding;
    enum slice_state slice_state;
    unsigned host;
};

/**
 * Edit a map's text: the next version of it.
 *
 * @param edits     in order.
 * @param text      CLUSTER_TEXT_MAX bytes: why it failed.
 * @param next_out  set on success; the caller frees it.
 * @return 0, -EINVAL (no such copy or server, the last copy, a server that has
 *         copies, a result that breaks a rule of the file) or -ENOMEM.
 */
int cluster_edit(const struct cluster *cluster,
                 const struct cluster_edit *edits, unsigned count,
                 char **next_out, char *text);

/* cluster_edit(), one edit at a time. After a failure further edits do nothing. */
struct cluster_editor {
    char text[CLUSTER_TEXT_MAX]; /* why it has failed; the rest is private */
    int rc;
    const struct cluster *before;
    struct raw_cluster *raw;
    uint64_t version; /* the next one */
    unsigned removed; /* numbers of copies that these edits remove: bits */
    const char *buffered; /* of the copy that they have removed last, or NULL */
};

/** @param cluster  borrowed until the end; NULL: a first map, of version 0. */
void cluster_editor_init(struct cluster_editor *editor, const struct cluster *cluster);
void cluster_editor_apply(struct cluster_editor *editor,
                          const struct cluster_edit *edit);

/** End an editor. @return as cluster_edit(). */
int cluster_editor_finish(struct cluster_editor *editor, char **next_out);

struct cluster_growth {
    unsigned total; /* targets that there are to be */
    bool closes;    /* the old ones; else all are open afterwards */
};

/** Add targets, as cluster_edit() does. New targets of a cluster that closes its
 *  old ones get disks of their own. *next_out is NULL if nothing is to do. */
int cluster_grow(const struct cluster *cluster,
                 const struct cluster_growth *growth, char **next_out, char *text);

/**
 * Does the map in etcd count, not the one that we have? The one with the higher
 * version does. Two people may have made different maps of one version: then it
 * is the one in etcd, for what was changed there has been done. A host's file may
 * have its own `server_key`, `cards`, `leaving`, `deployment` and `restored_from`.
 */
bool cluster_is_outdated(const struct cluster *ours,
                         const struct cluster *in_etcd);

/** A server's targets, copies and slice targets, in this order.
 *  @return NULL: it has fewer, or is NULL. */
static inline const struct cluster_target *
cluster_entry(const struct cluster_server *server, unsigned index)
{
    if (server == NULL)
        return NULL;
    if (index < server->targets_count)
        return &server->targets[index];
    index -= server->targets_count;
    if (index < server->copies_count)
        return &server->copies[index];
    index -= server->copies_count;
    return index < server->nslice_targets ? server->slice_targets[index] : NULL;
}

static inline unsigned cluster_entries(const struct cluster_server *server)
{
    return server->targets_count + server->copies_count + server->nslice_targets;
}

/** Has `next` every copy of `before`, with its server and directory?
 *  @param text  CLUSTER_TEXT_MAX bytes: which it lacks. */
bool cluster_keeps_copies(const struct cluster *before, const struct cluster *next,
                          char *text);

enum cluster_choice {
    CLUSTER_FILE,
    CLUSTER_KNOWN,
    CLUSTER_CONFLICT, /* the file is newer by its version, but drops copies */
};

/** Which counts: a cluster file, or the newest map that the cluster is known to
 *  have had? @param known  NULL: none. @param text  as cluster_keeps_copies(). */
enum cluster_choice cluster_choose(const struct cluster *file,
                                   const struct cluster *known, char *text);

/** When the cluster was last restored from a backup, in seconds since 1970; 0:
 *  never. The version tells, so that all maps from before count as older. */
uint64_t cluster_incarnation(const struct cluster *cluster);
uint64_t cluster_incarnation_of(uint64_t version);

/** The version with which a cluster begins anew from this map. */
uint64_t cluster_next_incarnation(const struct cluster *cluster, uint64_t now_sec);

/** Number the machines: servers whose nodes have an address in common get the
 *  same one. Names are looked up, which may block.
 *  @param hosts_out  one for each server: the index of the first on its machine. */
void cluster_hosts(const struct cluster *cluster, unsigned *hosts_out);

/** Do two names or addresses have an address in common? It may block. */
bool cluster_is_same_node(const char *a, const char *b);

/** Is a name or address this machine's? It may block. */
bool cluster_is_own_node(const char *node);

/** For net_config: return the cards of a map's server, or else its one address.
 *  @return NULL: there are fewer servers. */
const char *cluster_cards(const void *cluster, unsigned server);

/** The server with this name, or NULL. */
const struct cluster_server *cluster_server(const struct cluster *cluster,
                                            const char *name);

#endif
