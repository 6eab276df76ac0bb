/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Inodes asked for and waited for, by name or by number; and what the session's
 * identity may do in a directory.
 *
 * Units    bytes, nanoseconds.
 * Threads  the session's owner.
 * Failure  the code of the call; the text is set, and names `what`.
 */
#ifndef CAPSTAN_CLIENT_LOOKUP_H
#define CAPSTAN_CLIENT_LOOKUP_H

#include "client/paths/path.h"
#include "client/session/call.h"

#include "base/cred.h"

/* An inode, and what its home knows of its bytes. Zero it; `data' and `want'
 * may be set to have the bytes of a small file. */
struct cli_found {
    struct inode inode;
    uint64_t object_size;
    uint64_t object_mtime_ns;
    uint64_t epoch; /* of its home, when that answered */
    void *data;
    uint32_t want;
    uint32_t data_len; /* a stuffed file: its first bytes, `want' at most */
    uint32_t moved;    /* the whole file has come; `data` has its sums: leased_files.h */
    unsigned may;      /* CRED_*: what the inode must allow */
    unsigned lease_ms; /* wanted on the entry of a directory or link; or 0 */
    uint64_t leased_ns; /* until when that entry stays; 0: no lease */
    uint64_t open_ns;   /* until when a file stays as it is; 0: no lease */
    bool is_open;       /* ask for that lease */
    bool is_dir_frozen; /* set with -ENOENT: the directory may be removed */
};

/** Find a name, wherever its inode is kept; remembers leased entries. The text
 *  of a symbolic link is then in session->link.
 *  @return 0, -ENOENT, -EACCES (may). */
int cli_lookup(struct capstan_session *session, const struct cli_name *name,
               uint64_t deadline_ns, const char *what,
               struct cli_found *found);

/** The inode of a number. @return 0, -ESTALE, -EACCES (may). */
int cli_getattr(struct capstan_session *session, uint64_t ino,
                uint64_t deadline_ns, const char *what,
                struct cli_found *found);

/** The attributes of a directory, remembered or asked for.
 *  @return 0, -ESTALE, -ENOTDIR. */
int cli_dir_attrs(struct capstan_session *session, uint64_t dir,
                  uint64_t deadline_ns, const char *what,
                  struct inode *inode_out);

/** May the identity do this in a directory that was just looked up, or returned by
 *  cli_dir_attrs()? @return 0 or -EACCES, without a text. */
int cli_dir_may(const struct capstan_session *session, const struct inode *dir,
                unsigned mask);

/** May names be looked for in it? @return 0, -EACCES, and as above. */
int cli_may_search(struct capstan_session *session, uint64_t dir,
                   uint64_t deadline_ns, const char *what);

/** May a name be made? A name that is there is told first. dir_out: the
 *  directory's attributes. @return 0, -EACCES, -EEXIST. */
int cli_may_insert(struct capstan_session *session,
                   const struct cli_name *name, uint64_t deadline_ns,
                   const char *what, struct inode *dir_out);

/** May a name be removed, the sticky bit minded?
 *  @param only_out  the inode for which that holds, PROTO_INO_NONE if nothing is
 *                   there, or 0: any.
 *  @return 0, -EACCES, -EPERM, -ENOENT. */
int cli_may_remove(struct capstan_session *session,
                   const struct cli_name *name, uint64_t deadline_ns,
                   const char *what, uint64_t *only_out);

/** May the identity do everything, and need not even show that it may? */
bool cli_is_free(const struct capstan_session *session);

/** Fetch deferred groups if they can decide about these rights to an inode.
 *  @param inode  NULL: unknown. @return true if the identity has gained groups. */
bool cli_fetch_groups(const struct capstan_session *session,
                      const struct inode *inode, unsigned mask);

/** The identity as a request carries it. Without `needs_groups` it may lack them. */
static inline struct proto_bytes
cli_cred_for(const struct capstan_session *session, bool needs_groups)
{
    if (needs_groups && session->set_groups != NULL)
        session->set_groups(session->set_groups_ctx);
    return (struct proto_bytes){session->cred_bytes, session->cred_len};
}

static inline struct proto_bytes cli_cred(const struct capstan_session *session)
{
    return cli_cred_for(session, true);
}

/** A name as a request carries it. */
static inline struct proto_bytes cli_text(const struct cli_name *name)
{
    return (struct proto_bytes){(const uint8_t *)name->text,
                                (uint32_t)name->len};
}

#endif
