/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the files of changes share: op_change.c leads the conversation,
 * change_ask.c asks the parts, change_begin.c judges and does what concerns
 * this target alone, change_part.c does what others ask.
 *
 * Threads  change_begin(), change_commit() and change_part() on the names
 *          thread, the rest on the reactor.
 * Failure  codes as names.h; a function that fails has written nothing.
 */
#ifndef CAPSTAN_SERVER_CHANGE_H
#define CAPSTAN_SERVER_CHANGE_H

#include "base/err.h"
#include "server/names/own_part.h"
#include "server/server.h"

#define CHANGE_ASKS_MAX (FANOUT_MAX + 3)

enum change_state {
    CHANGE_BEGIN,
    CHANGE_KEEP, /* make the intent durable */
    CHANGE_LOCK,
    CHANGE_WALK,
    CHANGE_SOURCE, /* lock the old name of a rename */
    CHANGE_PREPARE,
    CHANGE_COMMIT,
    CHANGE_SYNC, /* make the commit durable */
    CHANGE_SETTLE,
    CHANGE_DETACH, /* forget the directory that an exchange has moved to the old name */
    CHANGE_UNLOCK,
    CHANGE_RELEASE, /* free the new name of a lazy rename */
    CHANGE_LINGER,
    CHANGE_CONFIRM, /* make the end of its old name durable */
    CHANGE_ABORT,
    CHANGE_FORGET,
    CHANGE_WAIT,
    CHANGE_END,
};

/* One part that is asked, here or at another target. */
struct change_ask {
    struct names_op op; /* first */
    struct rpc_call call;
    struct change_task *task;
    uint16_t opcode;
    union {
        struct proto_req_freeze freeze;
        struct proto_req_thaw thaw;
        struct proto_req_getattr getattr;
        struct proto_req_entry_lock_for entry_lock;
        struct proto_req_entry_settle entry_settle;
        struct proto_req_rename_settle rename_settle;
        struct proto_req_trash_settle inode_settle;
    } req;
    struct inode inode; /* WALK: the answer */
    uint8_t depth;      /* FREEZE, THAW: the answer */
};

struct change_task {
    struct names_op op; /* first */
    struct srv_target *target;
    struct rpc_request *request; /* NULL: answered, or found at the start */
    struct reply_key key;
    union proto_rep rep;
    enum change_state state;
    struct names_intent intent; /* its texts lie below */
    struct names_intent asked;  /* as it was before BEGIN */
    char texts[2][NAME_LEN_MAX];
    unsigned rename_flags;
    uint64_t holder; /* the caller, whose own leases on entries need no wait */
    bool is_mount;   /* and it is a mount with such leases */
    uint32_t user;   /* on whose behalf */
    uint64_t floor;
    uint64_t wanted; /* that name or new name stands for: `only', `victim' */
    uint64_t orphan; /* a file that lost its last name here */
    uint64_t walk;   /* the directory we look at on the way up */
    unsigned walked;
    bool is_second_walk; /* of an exchange */
    bool is_active;
    bool is_recovered;
    bool keeps_victim; /* for a grace period: orphans.h */
    bool
        is_unrecorded; /* `orphan` had no object, and has got no orphan record */
    bool is_over;      /* all was done in one transaction */
    bool is_lazy;      /* a rename whose old name is settled without a sync */
    bool is_void;      /* a rename that will change nothing */
    int void_rc;       /* its result, if the old name is as the caller saw it */
    uint16_t unreached; /* a target that it needs and has not reached, or 0 */
    const char *over_quota; /* why the new name is refused, or NULL */
    int step_rc;  /* of the state we are in: the first failure */
    int rc;       /* of the whole */
    unsigned waiting;
    struct part_set
        unasked; /* slots of the victim that are to be frozen or thawed */
    struct own_part own; /* that has the name */
    uint64_t again_ns;
    struct change_ask asks[CHANGE_ASKS_MAX];
    struct change_task *prev, *next;
};

/* The states that ask parts (change_ask.c). Each is left by change_leave(). */
void change_enter_lock(struct change_task *task);
void change_enter_walk(struct change_task *task);
void change_enter_source(struct change_task *task);
void change_enter_prepare(struct change_task *task);
void change_enter_settle(struct change_task *task);
void change_enter_unlock(struct change_task *task);
void change_enter_confirm(struct change_task *task);
void change_enter_abort(struct change_task *task);

/** The state that the change is in is over; task->step_rc tells how. */
void change_leave(struct change_task *task);

bool change_is_committed(const struct change_task *task);
bool change_removes_directory(const struct change_task *task);

/** Confirm the lazy renames whose old names were at a target that is about to sync. */
void changes_confirm(struct srv_target *target, uint16_t source);

/** Does the name stand for what the caller has seen there?
 *  @param ino  0: it stands for nothing. @return 0, -ERR_FROZEN (look again). */
static inline int change_check_wanted(const struct change_task *task,
                                      uint64_t ino)
{
    if (task->wanted == 0)
        return 0;
    return ino == (task->wanted == PROTO_INO_NONE ? 0 : task->wanted)
               ? 0
               : -ERR_FROZEN;
}

/** The rename will change nothing. It ends with `rc` once its old name is known
 *  to be as the caller saw it, for a missing old name is reported first. */
static inline void change_make_void(struct change_task *task, int rc)
{
    task->is_void = true;
    task->void_rc = rc;
}

/** Do it, if it concerns this target alone (is_over), or begin an intent. */
int change_begin(struct change_task *task, struct names *names);

/** All parts are prepared: the name comes or goes. */
int change_commit(struct change_task *task, struct names *names);

/** What a part does: FREEZE, THAW, ENTRY_LOCK, ENTRY_SETTLE, INODE_SETTLE.
 *  @param depth_out  the reply to the first two. */
int change_part(struct srv_target *target, struct names *names, uint16_t opcode,
                const union proto_req *req, uint8_t *depth_out);

/** A part on the reactor, after its transaction: a file may have gone. */
void change_part_done(struct srv_target *target, uint16_t opcode,
                      const union proto_req *req);

/** Which target owns a name, unless its directory splits. */
uint16_t change_owner(const struct srv_target *target, const struct name *name);

/** True if an exchange moves a directory to the old name. */
static inline bool change_exchanges_directory(const struct change_task *task)
{
    return (task->intent.flags & NAMES_IS_EXCHANGE) && task->intent.victim_type == INODE_DIR;
}

/** Does another directory get a moved directory as its parent? */
bool change_moves_directory(const struct change_task *task);

#endif
