/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the files of the name store share.
 *
 * Units    bytes.
 * Threads  the owner thread of the kv store.
 * Failure  as names.h; what is decided here is logged here.
 */
#ifndef CAPSTAN_META_NAMES_PRIVATE_H
#define CAPSTAN_META_NAMES_PRIVATE_H

#include "base/clock.h"
#include "meta/names.h"
#include "meta/names_ec.h"
#include "meta/names_key.h"
#include "meta/names_record.h"

#define NAMES_COORDINATORS 256 /* by their id, modulo this */
#define NAMES_TRIMMED 1024 /* clients, by a hash of their number */

/* Below this number no answer is kept for the client. */
struct names_trimmed {
    uint64_t client;
    uint64_t floor;
    uint64_t before, ncommits; /* the floor after so many commits, for a rollback */
};

#define NAMES_CREATORS 256 /* mounts, by a hash of their number */

/* The rest of the group of inode numbers that a mount creates in. */
struct names_group {
    uint64_t creator;
    uint64_t next;    /* a multiple of NAMES_GROUP: none is left */
    unsigned nmisses; /* creates of other mounts since its last one */
};

struct names {
    struct kv *kv;
    names_watch_fn *watch; /* or NULL */
    void *watch_ctx;
    uint64_t new_ino; /* made since names_watch(), so no cache has it; or 0 */
    uint16_t target;
    uint32_t format; /* the version that names_create() has found */
    uint64_t next; /* counter of the inode number to be issued next */
    uint64_t stored; /* the counter in the store, at or above that; 0: not known */
    unsigned ncounters; /* of open files: at most so many */
    bool is_counted;    /* they were counted since the start */
    bool has_root;      /* keeps the root directory's inode */
    bool may_lock;      /* there may be locked names */
    bool was_unlocked;  /* there were none at the last commit */
    uint64_t ncommits;
    bool has_looked;    /* for locks, since the start */
    unsigned nchecks;   /* of locks, since that was last looked at */
    uint64_t ec_due_ns[EC_PRIORITIES];   /* of the first job; 0: not known */
    uint64_t dropped[NAMES_DROPPED_MAX]; /* see names_take_dropped() */
    unsigned ndropped;
    struct names_trimmed trimmed[NAMES_TRIMMED];
    struct names_group groups[NAMES_CREATORS];
    /* A search steps over every key that was deleted since the last compaction.
     * So those for ids of changes begin where no lower id is left. */
    uint64_t intents_from;
    uint64_t settled_from[NAMES_COORDINATORS]; /* of the target in its id */
    uint64_t intents_next, settled_next; /* the same after a commit; 0: as it is */
    uint64_t queue_from[4]; /* likewise, times in the queues of the trash */
    uint64_t removed_ns;    /* no note has a later time; 0: not known yet */
    uint64_t behind_ns;     /* the last stamp that was given far below that */
    const struct clock *clock;  /* for the uptime; or NULL */
    uint64_t start_ns;          /* by that clock, when the store was opened */
    uint64_t start_uptime_ns;   /* the uptime then */
    uint64_t ledger_generation;
};

static inline uint64_t *names_settled_from(struct names *names, uint64_t id)
{
    return &names->settled_from[ino_target(id) % NAMES_COORDINATORS];
}

/** Read a value that fits in room. @return 0, -ENOENT, -EIO. */
int names_get(struct names *names, const struct names_key *key, void *value,
              size_t room, size_t *len_out);
int names_put(struct names *names, const struct names_key *key,
              const void *value, size_t len);
int names_del(struct names *names, const struct names_key *key);

/** Read a value that is one number. @return as names_get(). */
int names_get_u64(struct names *names, const struct names_key *key,
                  uint64_t *number_out);

/** Visit the pairs whose keys begin with `prefix`, as kv_each() does. */
int names_each(struct names *names, const struct names_key *prefix,
               kv_each_fn *each, void *ctx);

/** Visit the pairs of a kind whose keys have a number of `first` or above. */
int names_each_from(struct names *names, enum names_kind kind, uint64_t first,
                    kv_each_fn *each, void *ctx);

/** Log that the value of a key is damaged. @return -EIO. */
int names_damaged(const struct names *names, const void *key, size_t len);

/** Issue numbers of this generation from now on, in the open transaction. */
int names_begin_generation(struct names *names, unsigned generation);

/** As names_issue(), from the group of a mount; 0: of none. */
int names_issue_for(struct names *names, uint64_t creator, uint64_t *ino_out);

/** Let all later numbers be higher than those issued so far. */
void names_end_groups(struct names *names);

/** As names_issue(), for a directory with entries on `width` targets. */
int names_issue_wide(struct names *names, unsigned width, uint64_t *ino_out);

/** The same for a splitting directory. */
int names_issue_splitting(struct names *names, uint64_t *ino_out);

int names_dir_put(struct names *names, uint64_t dir_ino,
                  const struct names_dir_state *state);

/** Write an inode, there or not. */
int names_inode_write(struct names *names, const struct inode *inode);

/** End an inode that has no name: a file leaves an orphan.
 *  @param keeps_inode  of a file, for as long as that orphan. */
int names_inode_end(struct names *names, const struct inode *inode,
                    bool keeps_inode);

/** Did a client have the file open when its last name went? */
bool names_is_held(struct names *names, uint64_t ino);

/** Store the trash record of an inode that has just lost a name. */
int names_trash_put(struct names *names, const struct inode *inode,
                    const struct names_removal *removal);

/** Take a file out of the trash's totals, if it is in them. */
int names_trash_uncount(struct names *names, uint64_t ino);

/** Check an attribute's flags, and that it fits. @return as names_xattr_set(). */
int names_xattr_check(struct names *names, uint64_t ino,
                      const struct names_xattr *xattr);

/** Remove all extended attributes of an inode. */
int names_xattr_forget(struct names *names, uint64_t ino);

/** Does `special` tell whether it may have some? */
bool names_xattr_is_marked(const struct inode *inode);

/** Check that no rename which another target leads has locked the name. Only that
 *  target knows whether the entry still counts. @return 0, -ERR_BUSY. */
int names_doubt_check(struct names *names, const struct name *name);

/** As names_entry_get(), but read no inode. */
int names_entry_read(struct names *names, const struct name *name, uint64_t *ino_out,
                     enum inode_type *type_out);

/** Tell the watcher of the file whose entry is to go, or be in doubt. Mounts cache
 *  such an entry under the grant of its inode. */
void names_announce_entry(struct names *names, const struct name *name);
void names_announce_file(struct names *names, uint64_t ino, enum inode_type type);

/** Write an entry, without any check. The caller calls names_dir_touch(). */
int names_entry_put(struct names *names, const struct name *name, uint64_t ino,
                    enum inode_type type);

/** Remove an entry, without any check, and count that in its directory. */
int names_entry_del(struct names *names, const struct name *name,
                    enum inode_type type, uint64_t now_ns);

/** Count an entry that comes or goes. @param more  1 or -1. */
int names_dir_touch(struct names *names, uint64_t dir_ino,
                    enum inode_type type, int more, uint64_t now_ns);

/** Find the ledger's generation, or begin one, before an open moves the counter. */
int names_ledger_open(struct names *names);

/** Store the ledger's copy of the inode counter, in the same transaction. */
int names_ledger_follow_counter(struct names *names, uint64_t counter);

/** Write the format version of a level, in the open transaction. */
int names_format_put(struct names *names, unsigned level);

#endif
