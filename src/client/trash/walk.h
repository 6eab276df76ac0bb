/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the files of capstan_trash_walk() share: walk.c chooses the names,
 * destination.c finds or makes the directories that they come back to, and
 * actions.c lists, restores and purges them.
 *
 * Threads  the session's owner.
 * Failure  a function returns a code only if the walk must end; the text is
 *          set. What concerns one name is reported to the callback.
 */
#ifndef CAPSTAN_CLIENT_TRASH_WALK_H
#define CAPSTAN_CLIENT_TRASH_WALK_H

#include "client/trash/notes.h"

#define TRASH_PATH_MAX (PATH_LEN_MAX + NAME_LEN_MAX + 2)
#define TRASH_LINK_TEXT "undelete follows no symbolic link: name the real path"

/* A directory of the walk, removed or not. */
struct trash_place {
    struct cli_trash_dir dir; /* first */
    struct trash_place *parent;
    const struct cli_note *note; /* its own, in the parent */
    const char *name;
    size_t path_len;  /* in the walk's path */
    const char *rest; /* of the way to the operand; "": it is reached */
    bool is_selected; /* all of its names are wanted */
    bool is_kept;     /* some name in it was left in the trash */
    /* Where its names come back: */
    uint64_t dest;  /* 0: not known yet */
    bool is_barred; /* nowhere, and that has been reported */
    bool
        is_remade; /* `dest` was made from it, by this walk or an earlier one */
    bool is_filled; /* this walk has made `dest`, or a name in it */
};

/* A name of the current directory. */
struct trash_name {
    const struct cli_note *note;
    const char *text;
};

struct trash_walk {
    struct capstan_session *session;
    const struct capstan_trash_options *options;
    char operand[PATH_LEN_MAX + 2]; /* its names, each with a NUL; then "" */
    size_t base_len;                /* of the path of the operand's directory */
    char path[TRASH_PATH_MAX];
    char to_path[PATH_LEN_MAX + 1];
    uint64_t to;        /* the directory of that option; 0: none, or missing */
    uint64_t to_parent; /* if it is missing */
    int missing_rc;     /* why the operand does not exist; or 0 */
    bool is_found;      /* the trash has it */
    struct cli_call calls[CLI_TRASH_CALLS];
    struct trash_name queued[CLI_TRASH_CALLS];
    unsigned nqueued;
    char shown[2][PATH_LEN_MAX + TRASH_PATH_MAX];
};

/** True if an error concerns one name only, so that the walk can go on. */
bool trash_is_refusal(int rc);

/** Give a name and its result to the callback. @return 0 or -ECANCELED. */
int trash_report(struct trash_walk *walk, struct trash_place *place,
                 const struct trash_name *name, int rc);

/** Report a name of the listing, with its size. */
int trash_list(struct trash_walk *walk, struct trash_place *place,
               const struct trash_name *name);

/** Queue a name's restore or purge. trash_flush() sends the queue, and must
 *  come before the walk goes to another directory. */
int trash_queue(struct trash_walk *walk, struct trash_place *place,
                const struct trash_name *name);
int trash_flush(struct trash_walk *walk, struct trash_place *place);

/** Prepare UNDELETE, UNDELETE_DIR or TRASH_PURGE for a name, and get the
 *  passes that it needs. @return 0, or also a refusal. */
int trash_call_init(struct trash_walk *walk, struct trash_place *place,
                    const struct trash_name *name, uint16_t opcode,
                    struct cli_call *call);

/** Look up the directory of the option `to`. */
int trash_resolve_to(struct trash_walk *walk, const char *names);

/** Set `dest` if a directory to restore into exists already; create none. */
int trash_find_dest(struct trash_walk *walk, struct trash_place *place);

/** Set `dest`, making directories as needed, or else `is_barred`. */
int trash_make_dest(struct trash_walk *walk, struct trash_place *place);

/** Give a directory that was made anew the mtime that it had. */
int trash_finish_dest(struct trash_walk *walk, const struct trash_place *place,
                      uint64_t changed_ns);

#endif
