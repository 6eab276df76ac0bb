/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Changing attributes.
 *
 * The happy path: one SETATTR at the inode's home. A size goes on to the
 * objects, as a truncation does.
 *
 * A time of modification that is set must outlive what the objects say: the
 * home asks its own object; if the file turns out to be striped, the other
 * columns are asked and the home is told a second time. The targets of a
 * directory are told to forget when they last changed.
 *
 * Possible failure modes are: the home refuses; a column does not answer (the
 * attributes are set, the caller may repeat).
 */
#include "client/files/names.h"

#include "client/files/file.h"
#include "client/io/first_write.h"
#include "client/io/thaw.h"
#include "client/session/dir_targets.h"

#include <sys/stat.h>

#define SETS_MTIME (CHANGE_MTIME | CHANGE_MTIME_NOW)

/* Only the owner sets a mode or a given time, whatever the groups are. */
static bool needs_groups(const struct capstan_change *change)
{
    return (change->valid & CHANGE_GID) ||
           ((change->valid & CHANGE_MODE) && (change->mode & S_ISGID)) ||
           !(change->valid & (CHANGE_MODE | CHANGE_ATIME | CHANGE_MTIME));
}

void cli_setattr_init(const struct capstan_session *session, uint64_t ino,
                      const struct capstan_change *change, struct cli_call *call)
{
    *call = (struct cli_call){.target = cli_home(session, ino),
                              .opcode = PROTO_OP_setattr};
    call->req.setattr = (struct proto_req_setattr){
        .ino = ino,
        .valid = change->valid,
        .mode = change->mode,
        .uid = change->uid,
        .gid = change->gid,
        .atime_ns = (uint64_t)change->atime_ns,
        .mtime_ns = (uint64_t)change->mtime_ns,
        .cred = cli_cred_for(session, needs_groups(change)),
    };
}

static int send(struct capstan_session *session, struct cli_call *call,
                uint64_t deadline_ns, const char *what,
                struct cli_found *found)
{
    const struct proto_rep_setattr *rep = &call->rep.setattr;

    if (cluster_target(session->cluster, call->target) == NULL)
        return cli_fail(session, -ESTALE, "%s", what);
    if (cli_call(session, call, deadline_ns) != 0)
        return cli_call_fail(session, call, what);
    found->inode = rep->inode;
    found->object_size = rep->object_size;
    found->object_mtime_ns = rep->object_mtime_ns;
    return 0;
}

/* All columns have their say, then the home is told again. */
static int outlive_columns(struct capstan_session *session,
                           const struct capstan_change *change,
                           uint64_t deadline_ns, const char *what,
                           struct cli_found *found)
{
    struct cli_size size = {
        .ino = found->inode.ino, .found = *found, .has_found = true};
    struct cli_call call;
    int rc = cli_size_run(session, &size, deadline_ns, what);

    if (rc != 0)
        return rc;
    cli_setattr_init(session, found->inode.ino, change, &call);
    call.req.setattr.valid &= SETS_MTIME;
    call.req.setattr.object_ns = size.object_ns;
    return send(session, &call, deadline_ns, what, found);
}

/* What follows the home's answer. */
static int follow_up(struct capstan_session *session,
                     const struct capstan_change *change, uint64_t deadline_ns,
                     const char *what, struct cli_found *found)
{
    const struct inode *inode = &found->inode;
    int rc = 0;

    if (inode->type == INODE_DIR)
        cli_attrs_forget(session->dirs, inode->ino);
    if (inode->type == INODE_FILE && inode_has_xattrs(inode) &&
        (change->valid & CHANGE_MTIME) && !inode_is_sealed(inode))
        cli_touch_records(session, inode->ino);
    if (change->valid & SETS_MTIME) {
        if (inode->type == INODE_DIR)
            rc = dir_targets_ask(session, inode->ino, true, what,
                                 &(struct part_set){{0}});
        else if (inode->layout.is_striped)
            rc = outlive_columns(session, change, deadline_ns, what, found);
    }
    if (rc != 0 || !(change->valid & CAPSTAN_SET_SIZE))
        return rc;
    return cli_resize(session, &found->inode, change->size, deadline_ns, what);
}

/* Only files have a size; the text of the failure says so before any change. */
static int check_size(struct capstan_session *session, uint64_t ino,
                      const struct capstan_change *change,
                      uint64_t deadline_ns, const char *what)
{
    struct cli_found found = {.want = 0};
    int rc;

    if (!(change->valid & CAPSTAN_SET_SIZE))
        return 0;
    if (change->size > INT64_MAX)
        return cli_fail(session, -EFBIG, "%s", what);
    rc = cli_getattr(session, ino, deadline_ns, what, &found);
    if (rc == 0 && found.inode.type != INODE_FILE)
        rc = cli_fail(session,
                      found.inode.type == INODE_DIR ? -EISDIR : -EINVAL, "%s",
                      what);
    return rc;
}

int cli_setattr(struct capstan_session *session, uint64_t ino,
                const struct capstan_change *change, uint64_t deadline_ns,
                const char *what, struct cli_found *found)
{
    bool is_resize = (change->valid & CAPSTAN_SET_SIZE) != 0,
         may_thaw = is_resize ||
                    ((change->valid & CHANGE_UID) && session->cred.uid == 0);
    struct cli_call call;
    int rc = check_size(session, ino, change, deadline_ns, what);

    if (rc != 0)
        return rc;
    first_write_note_attributes(session, ino);
    for (unsigned tries = 1;; tries++) {
        cli_setattr_init(session, ino, change, &call);
        if ((rc = send(session, &call, deadline_ns, what, found)) == 0)
            rc = follow_up(session, change, deadline_ns, what, found);
        if (!may_thaw || tries == THAW_TRIES ||
            !cli_thaw_refused(session, ino, is_resize && change->size == 0,
                              what, &rc))
            return rc;
        deadline_ns = cli_deadline(session);
    }
}
