/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * ACLs at an inode's home: verdicts, inheritance, chmod, and ACL_SET.
 *
 * The happy path: a change reads the access ACL, works on the mode that stat(2)
 * shows, and stores ACL, floor and that mode in one transaction.
 *
 * The owner of a new name does not know its directory's inode, so the request
 * brings the default ACL. A client that sends another one gains nothing: it owns
 * the new inode.
 *
 * Possible failure modes are: a symbolic link, or a device with an extended ACL
 * (-ENOTSUP); what Linux gives for permissions and values.
 */
#include "server/names/acls.h"

#include "server/names/dir_leases.h"

#include <assert.h>

#define PERMISSIONS 0777u
#define ALL_WRITE 0222u

static_assert(ACL_PAIR_MAX <= PROTO_INLINE_MAX, "both ACLs fit a task");

/*
 * Verdicts.
 */

int acls_may(struct names *names, const struct cred *cred,
             const struct inode *inode, unsigned mask)
{
    struct acl access;
    int rc = names_acl_get(names, inode, ACL_KIND_ACCESS, &access);

    return rc == 0 ? acl_may(cred, inode, &access, mask) : rc;
}

int acls_may_bytes(struct names *names, const struct proto_bytes *cred_bytes,
                   const struct inode *inode, unsigned mask)
{
    struct cred cred;
    int rc;

    if (mask == 0)
        return 0;
    rc = proto_cred_decode(cred_bytes, &cred);
    return rc == 0 ? acls_may(names, &cred, inode, mask) : rc;
}

int acls_attach(struct names_task *task, struct names *names,
                const struct inode *inode, struct proto_bytes *bytes_out)
{
    struct acl acls[ACL_KINDS];
    int rc = 0;

    if (!inode_has_acls(inode))
        return 0;
    for (enum acl_kind kind = 0; rc == 0 && kind < ACL_KINDS; kind++)
        rc = names_acl_get(names, inode, kind, &acls[kind]);
    if (rc == 0)
        *bytes_out = (struct proto_bytes){
            task->data, (uint32_t)acl_pair_encode(acls, task->data)};
    return rc;
}

/* If the ACL cannot be read, the pass has the floor's rights. */
void acls_note_rights(struct names_task *task, struct names *names)
{
    struct rpc_request *request = task->request;
    const struct inode *inode = &task->rep.getattr.inode;
    struct acl access;

    if (request->caller == NULL || !inode_has_acl(inode, ACL_KIND_ACCESS) ||
        names_acl_get(names, inode, ACL_KIND_ACCESS, &access) != 0)
        return;
    request->judged_ino = inode->ino;
    request->judged_rights =
        pass_rights(&request->caller->cred, inode, &access);
}

/*
 * Changes.
 */

static uint32_t with_permissions(uint32_t mode, const struct acl *acl)
{
    return (mode & ~PERMISSIONS) | acl_mode(acl);
}

int acls_insert(struct names_task *task, struct names *names,
                const struct name *name, struct names_numbering numbering,
                struct inode *inode)
{
    const struct rpc_request *request = task->request;
    const struct proto_bytes *bytes = &request->acl;
    struct acl inherited, access;
    int rc = acl_decode(bytes->data, bytes->len, &inherited);

    if (rc != 0)
        return rc;
    if (request->holder != request->client)
        numbering.creator = request->holder;
    if (inherited.count == 0 || inode->type == INODE_SYMLINK)
        return names_insert_as(names, name, &numbering, inode);
    access = inherited;
    acl_chmod(&access, acl_mode(&access) & inode->mode);
    inode_set_mode(inode, with_permissions(inode->mode, &access), &access,
                   inode->type == INODE_DIR);
    rc = names_insert_as(names, name, &numbering, inode);
    if (rc != 0)
        return rc;
    if (inode_has_acl(inode, ACL_KIND_ACCESS))
        rc = names_acl_put(names, inode->ino, ACL_KIND_ACCESS, &access);
    if (rc == 0 && inode->type == INODE_DIR)
        rc = names_acl_put(names, inode->ino, ACL_KIND_DEFAULT, &inherited);
    task->op.is_broken = rc != 0;
    return rc;
}

/* cred_may_change() reads only the right to write from the mode. */
int acls_may_change(struct names *names, const struct cred *cred,
                    const struct inode *inode, const struct change *change)
{
    struct inode judged = *inode;
    int rc = acls_may(names, cred, inode, CRED_WRITE);

    judged.mode = rc == 0 ? ALL_WRITE : 0;
    return rc == 0 || rc == -EACCES ? cred_may_change(cred, &judged, change)
                                    : rc;
}

int acls_apply(struct names_task *task, struct names *names,
               const struct cred *cred, const struct change *change,
               struct inode *inode)
{
    bool has_acls = inode_has_acls(inode);
    struct acl access;
    int rc = names_acl_get(names, inode, ACL_KIND_ACCESS, &access);

    if (rc != 0)
        return rc;
    inode->mode = inode_mode(inode);
    cred_apply(cred, change, clock_wall(task->target->clock), inode);
    if (access.count > 0 && (change->valid & CHANGE_MODE)) {
        acl_chmod(&access, inode->mode);
        rc = names_acl_put(names, inode->ino, ACL_KIND_ACCESS, &access);
        task->op.is_broken = rc != 0;
    }
    if (has_acls)
        inode_set_mode(inode, inode->mode, &access,
                       inode_has_acl(inode, ACL_KIND_DEFAULT));
    return rc;
}

/*
 * ACL_SET.
 */

static int refuse(struct names_task *task, int rc, const char *text)
{
    task->text = text;
    return rc;
}

/* Check a request in the order of Linux. */
static int check_set(struct names_task *task, const struct cred *cred,
                     const struct inode *inode, const struct acl *acl)
{
    if (inode->type == INODE_SYMLINK)
        return refuse(task, -ENOTSUP, "a symbolic link has no ACL");
    if (task->request->body.acl_set.kind == ACL_KIND_DEFAULT &&
        inode->type != INODE_DIR)
        return acl->count == 0 ? 0
                               : refuse(task, -EACCES,
                                        "only a directory has a default ACL");
    if (!cred_owns(cred, inode))
        return refuse(task, -EPERM, "only the owner may change an ACL");
    if (acl_is_extended(acl) && !inode_takes_acls(inode))
        return refuse(task, -ENOTSUP, "a device has no ACL");
    return 0;
}

/* An access ACL sets the mode as chmod(2) does; its removal leaves the mode. */
static void set_access(const struct cred *cred, const struct acl *acl,
                       uint64_t now_ns, struct inode *inode)
{
    struct change change = {.valid = 0};

    inode->mode = inode_mode(inode);
    if (acl->count > 0)
        change = (struct change){.valid = CHANGE_MODE,
                                 .mode = with_permissions(inode->mode, acl)};
    cred_apply(cred, &change, now_ns, inode);
    inode_set_mode(inode, inode->mode, acl,
                   inode_has_acl(inode, ACL_KIND_DEFAULT));
}

static int set_default(struct names *names, const struct acl *acl,
                       uint64_t now_ns, struct inode *inode)
{
    struct acl access;
    int rc = names_acl_get(names, inode, ACL_KIND_ACCESS, &access);

    inode->ctime_ns = (int64_t)now_ns;
    inode_set_mode(inode, inode_mode(inode), &access, acl->count > 0);
    return rc;
}

static int store(struct names_task *task, struct names *names,
                 const struct cred *cred, const struct acl *acl)
{
    enum acl_kind kind = task->request->body.acl_set.kind;
    struct inode *inode = &task->rep.acl_set.inode;
    uint64_t now_ns = clock_wall(task->target->clock);
    bool had_one = inode_has_acl(inode, kind), has_one;
    int rc = 0;

    if (kind == ACL_KIND_ACCESS)
        set_access(cred, acl, now_ns, inode);
    else if (inode->type == INODE_DIR)
        rc = set_default(names, acl, now_ns, inode);
    has_one = inode_has_acl(inode, kind);
    if (rc == 0 && has_one)
        rc = names_acl_check_room(names, inode->ino, kind, acl);
    if (rc != 0)
        return rc;
    rc = names_inode_put(names, inode);
    if (rc == 0 && (has_one || had_one))
        rc = names_acl_put(names, inode->ino, kind, has_one ? acl : NULL);
    task->op.is_broken = rc != 0;
    return rc;
}

static void run_set(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_acl_set *req = &task->request->body.acl_set;
    struct inode *inode = &task->rep.acl_set.inode;
    struct inode before;
    struct cred cred;
    struct acl acl;

    if (names_task_is_decided_for(task, names, inode)) {
        dir_leases_await(task, NULL);
        return;
    }
    op->rc = proto_cred_decode(&req->cred, &cred);
    if (op->rc == 0)
        op->rc = acl_decode(req->acl.data, req->acl.len, &acl);
    if (op->rc == 0)
        op->rc = names_inode_get(names, req->ino, inode);
    if (op->rc == 0)
        op->rc = check_set(task, &cred, inode, &acl);
    before = *inode;
    if (op->rc == 0)
        op->rc = store(task, names, &cred, &acl);
    if (op->rc != 0)
        return;
    dir_leases_await(task, &before);
    names_task_keep(task, names);
}

void op_acl_set(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_set, .is_write = true, .is_short = true};
    const struct proto_req_acl_set *req = &request->body.acl_set;

    if (req->kind >= ACL_KINDS)
        rpc_reply(request, -EINVAL, NULL, NULL);
    else
        names_task_submit_home(target, request, req->ino, &plan);
}
