/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gives a copy or a successor the rights of its original, in a cluster or on this
 * machine. It gets owner, group, ACLs and mode together. Where it cannot have one
 * of them, it gets rights that are no wider for anybody but its own owner.
 *
 * Create the file for its owner alone, since an open file keeps its rights.
 *
 * Units    bytes.
 * Threads  as the session; without one, any.
 * Failure  as the session, or -errno. Some of the rights may be set.
 */
#ifndef CAPSTAN_RIGHTS_H
#define CAPSTAN_RIGHTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

struct capstan_rights {
    uint32_t uid, gid; /* UINT32_MAX: not known */
    uint32_t mode;     /* an access ACL overrides its permission bits */
    struct {
        const void *value; /* of Linux's extended attribute; borrowed */
        size_t len;        /* 0: none, and an inherited one is removed */
    } acls[2];             /* access and default */
};

/* The file that gets the rights. A symbolic link gets only owner and group. */
struct capstan_rights_target {
    struct capstan_session *session; /* NULL: it is on this machine */
    const char *path;
    int fd;       /* on this machine; -1: by its path */
    uint64_t ino; /* in a cluster; 0: by its path */
};

enum capstan_rights_flags {
    CAPSTAN_RIGHTS_OWNER = 1,    /* try the owner too, and not only the group */
    CAPSTAN_RIGHTS_FILLABLE = 2, /* a directory's owner gets all rights */
    /* A directory that has inherited the set-group-ID bit keeps it with another group. */
    CAPSTAN_RIGHTS_ANY_SET_GID = 4,
};

struct capstan_rights_result {
    bool has_ids;      /* owner and group are the original's */
    bool is_narrowed;  /* somebody has lost a right, because they are not */
    int acl_errors[2]; /* why an ACL could not be set; or 0 */
};

/**
 * Give a file these rights. It keeps set-ID bits only with both owner and group,
 * and a directory its set-group-ID bit with its group.
 * @return 0, -EINVAL (a malformed ACL), -EPERM (not the caller's file), ...
 */
int capstan_rights_give(const struct capstan_rights_target *target,
                        const struct capstan_rights *rights, unsigned flags,
                        struct capstan_rights_result *result_out);

/**
 * Give a file the rights of the one that it is to replace, without set-ID bits.
 * @param old_path  in the same cluster or machine; symbolic links are followed.
 * @return as above; -ENOENT.
 */
int capstan_rights_inherit(const struct capstan_rights_target *target,
                           const char *old_path);

#ifdef __cplusplus
}
#endif

#endif
