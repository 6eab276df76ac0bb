/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: LOOKUP and GETATTR bring an inode's ACLs along, and those of a
 * directory are remembered with its attributes. So neither a verdict nor a
 * create costs a further request. The new inode's home applies the default ACL
 * that the request brings.
 *
 * Possible failure modes are: no memory to remember a directory (a create then
 * fails rather than miss its default ACL); a malformed ACL, or one of too many
 * entries (it is not sent).
 */
#pragma GCC visibility push(default)
#include <capstan/mount.h>
#pragma GCC visibility pop

#include "client/files/acl.h"

#include "base/umask.h"
#include "client/files/names.h"
#include "client/grants/grants.h"
#include "client/io/first_write.h"

#include <string.h>

#define ALL_SEARCH 0111u

static uint32_t umask_of(uint32_t mode)
{
    if (mode & CAPSTAN_MODE_EXACT)
        return mode >> CAPSTAN_MODE_UMASK_SHIFT & 0777;
    return umask_read();
}

int cli_inherit(struct capstan_session *session, const struct inode *dir,
                enum inode_type type, uint32_t mode, struct cli_new *new_out)
{
    struct inode inode = {
        .type = type, .mode = mode & CLI_MODE_MASK, .gid = session->cred.gid};
    struct acl acl;

    new_out->acl_len = 0;
    if (type != INODE_SYMLINK && inode_has_acl(dir, ACL_KIND_DEFAULT)) {
        struct proto_bytes pair = cli_attrs_acls(session->dirs, dir);

        acl_pair_decode(pair.data, pair.len, ACL_KIND_DEFAULT, &acl);
        if (acl.count == 0)
            return cli_fail(session, -ENOMEM, "default ACL");
        new_out->acl_len = (uint32_t)acl_encode(&acl, new_out->acl);
    } else if (type != INODE_SYMLINK) {
        inode.mode &= ~umask_of(mode);
    }
    cred_inherit(dir, &inode);
    new_out->mode = inode.mode;
    new_out->uid = session->cred.uid;
    new_out->gid = inode.gid;
    return 0;
}

void cli_stat_restrict(const struct capstan_session *session,
                       const struct inode *inode, struct capstan_stat *stat)
{
    if (stat != NULL && cli_is_mount(session) && inode->type == INODE_DIR &&
        (inode->mode & ALL_SEARCH) != (stat->mode & ALL_SEARCH))
        stat->mode |= CAPSTAN_MODE_RESTRICTED;
}

struct reading {
    enum acl_kind kind;
    struct acl acl;
};

static int take_acl(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_getattr *got = &rep->getattr;
    struct reading *reading = ctx;

    if (got->inode.type == INODE_SYMLINK)
        return -EOPNOTSUPP;
    if (!inode_has_acl(&got->inode, reading->kind))
        return -ENODATA;
    acl_pair_decode(got->data.data, got->data.len, reading->kind,
                    &reading->acl);
    return reading->acl.count > 0 ? 0 : -ERR_PROTOCOL;
}

int cli_acl_get(struct capstan_session *session, uint64_t ino,
                enum acl_kind kind, uint8_t bytes_out[ACL_BYTES_MAX])
{
    struct reading reading = {.kind = kind};
    struct cli_call call = {.opcode = PROTO_OP_getattr,
                            .req.getattr.ino = ino,
                            .take = take_acl,
                            .take_ctx = &reading};
    int rc = cli_ask_home(session, ino, &call, "ACL");

    return rc != 0 ? rc : (int)acl_encode(&reading.acl, bytes_out);
}

bool capstan_xattr_is_acl(const char *name)
{
    return acl_kind_of(name, strlen(name)) != ACL_KINDS;
}

int capstan_acl_set(struct capstan_session *session, uint64_t ino,
                    const char *name, const void *value, size_t len,
                    struct capstan_stat *stat_out)
{
    enum acl_kind kind = acl_kind_of(name, strlen(name));
    struct cli_call call = {
        .opcode = PROTO_OP_acl_set,
        .req.acl_set = {
            ino, (uint8_t)kind, {value, (uint32_t)len}, cli_cred(session)}};
    struct acl acl;
    int rc = cli_enter(session);

    first_write_note_attributes(session, ino);
    if (rc != 0)
        return rc;
    rc = kind != ACL_KINDS ? acl_decode(value, len, &acl) : -EINVAL;
    if (rc == -E2BIG)
        return cli_fail(session, rc, "ACL of more than %u entries",
                        ACL_ENTRIES_MAX);
    if (rc != 0)
        return cli_fail(session, rc, "ACL");
    cli_attrs_forget(session->dirs, ino);
    rc = cli_ask_home(session, ino, &call, "ACL");
    if (rc != 0 || stat_out == NULL)
        return rc;
    cli_stat_set(stat_out, &call.rep.acl_set.inode, 0);
    cli_stat_restrict(session, &call.rep.acl_set.inode, stat_out);
    stat_out->is_partial = true;
    return 0;
}
