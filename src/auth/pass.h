/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Passes: signed capabilities. One server states a user's rights to an inode,
 * and the client presents the pass to other servers.
 *
 * Inode numbers can be guessed, and a target that holds data or names does not
 * know the mode of the file or directory they belong to. So the inode's home
 * checks the permissions and writes the result into a pass, which other targets
 * read when a request names the inode by number. A pass without rights proves
 * only that its user has reached the inode by name.
 *
 * A directory's pass lasts PASS_DIR_S, and targets look up its present rights
 * (server/dir_rights.h). Rights to a file's data last as an open file does.
 *
 * Units    seconds of the wall clock.
 * Threads  pure; any.
 * Failure  a return code says why a pass is invalid.
 */
#ifndef CAPSTAN_AUTH_PASS_H
#define CAPSTAN_AUTH_PASS_H

#include "auth/auth.h"

#include "base/acl.h"

#define PASS_SIZE 40u /* on the wire */
#define PASS_DIR_S 60u
#define PASS_FILE_S (30u * 24 * 3600)

/* The rights in a pass. The first three equal CRED_*. */
enum pass_right {
    PASS_EXEC = 1,
    PASS_WRITE = 2,
    PASS_READ = 4,
    PASS_OWNS = 8,    /* the inode is the user's */
    PASS_STICKY = 16, /* a directory where only owners remove names */
    PASS_SPLIT = 32,  /* its ACL allows writing and searching, but not both */
};

struct pass {
    uint64_t ino;
    uint32_t uid;
    uint32_t gid;    /* group of a set-group-id directory; else PASS_GID_NONE */
    uint32_t made_s; /* time of issue */
    uint16_t rights; /* enum pass_right */
    uint8_t type;    /* enum inode_type */
};
#define PASS_GID_NONE UINT32_MAX

/**
 * Return a file pass's turn: the highest sequence number with which the owner
 * may change the state of the file's columns. `gid` holds it,
 * as the home has issued it, or 0 while the file is coded.
 */
static inline uint32_t pass_turn(const struct pass *pass)
{
    return pass->gid;
}

struct pass_key {
    uint8_t key[16];
};

/** Derive the signing key from the cluster's secret. */
void pass_key_derive(const struct auth_secret *secret, uint64_t cluster,
                     struct pass_key *key_out);

/** Return a user's rights to an inode. @param access  as for acl_may(). */
uint16_t pass_rights(const struct cred *user, const struct inode *inode,
                     const struct acl *access);

/** Return a pass with the rights that need no ACL to tell, issued at now_s. */
struct pass pass_of(const struct cred *user, const struct inode *inode,
                    uint32_t now_s);

void pass_write(const struct pass_key *key, const struct pass *pass,
                uint8_t at[PASS_SIZE]);

/**
 * Verify and decode a pass.
 * @return 0, or -EACCES if no server of this cluster signed it.
 */
int pass_read(const struct pass_key *key, const uint8_t at[PASS_SIZE],
              struct pass *pass_out);

/** Decode a pass without verifying it, for the client that presents it. */
void pass_peek(const uint8_t at[PASS_SIZE], struct pass *pass_out);

/**
 * True if the pass has not expired. A time of issue in the future, as seen by a
 * slow clock, is accepted within the same period.
 */
bool pass_is_current(const struct pass *pass, uint32_t now_s);

#endif
