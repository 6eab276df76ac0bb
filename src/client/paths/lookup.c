/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: LOOKUP at the owner of a name answers with the inode, which
 * most often is kept there too; else GETATTR at its home follows.
 *
 * Permissions of directories are judged here, from attributes under a lease
 * (server/names/dir_leases.h) or a mount's grant. User 0
 * and a caller that has judged already cost no question.
 *
 * A mount's callers come without their supplementary groups, which are dear to find.
 * If an answer shows that they could have changed it, the call is repeated with them.
 *
 * Possible failure modes are: an inode number whose target is not in the
 * cluster (-ESTALE: no such inode); an entry that keeps standing for an inode
 * which has gone (-ENOENT).
 */
#include "client/paths/lookup.h"

#include "client/grants/grants.h"
#include "client/paths/leased_files.h"

#include <string.h>

#define STICKY 01000u

struct take_args {
    struct capstan_session *session;
    struct cli_found *found;
    uint64_t asked_ns; /* a directory's lease counts from before the request */
};

/* An answer under a grant brings no lease. So such a session asks each time: its cache,
 * which is recalled, or else the server. */
static uint64_t attrs_until_ns(const struct take_args *args)
{
    return args->session->answer != NULL ? 0 : args->asked_ns + CLI_DIRS_TTL_NS;
}

/* The replies of LOOKUP and GETATTR are alike. */
static int take_reply(void *ctx, const union proto_rep *reply)
{
    const struct take_args *args = ctx;
    struct capstan_session *session = args->session;
    struct cli_found *found = args->found;
    const struct proto_rep_getattr *rep = &reply->getattr;
    const struct proto_bytes *data = &rep->data;

    found->inode = rep->inode;
    found->object_size = rep->object_size;
    found->object_mtime_ns = rep->object_mtime_ns;
    found->data_len = 0;
    if (rep->inode.type == INODE_SYMLINK) {
        if (data->len > SYMLINK_MAX)
            return -ERR_PROTOCOL;
        memcpy(session->link, data->data, data->len);
        session->link_len = data->len;
    } else if (rep->inode.type == INODE_DIR) {
        if (!rep->is_away)
            cli_attrs_put(session->dirs, &rep->inode, data,
                          attrs_until_ns(args));
    } else if (found->data != NULL && data->len <= found->want) {
        if (data->len > 0)
            memcpy(found->data, data->data, data->len);
        found->data_len = data->len;
    }
    return 0;
}

static bool can_groups_decide(const struct cred *cred,
                              const struct inode *inode, unsigned mask)
{
    uint32_t mode = inode_mode(inode);

    if (cred_owns(cred, inode))
        return false;
    return inode_has_acl(inode, ACL_KIND_ACCESS) ||
           (cred->gid != inode->gid && ((mode ^ mode >> 3) & mask) != 0);
}

bool cli_fetch_groups(const struct capstan_session *session,
                      const struct inode *inode, unsigned mask)
{
    if (session->set_groups == NULL || mask == 0 ||
        (inode != NULL && !can_groups_decide(&session->cred, inode, mask)))
        return false;
    session->set_groups(session->set_groups_ctx);
    return session->cred.ngroups > 0;
}

/* Send LOOKUP or GETATTR, with the lease of an open if one is wanted and given. */
static int call_open(struct capstan_session *session, struct cli_call *call,
                     uint64_t deadline_ns, struct cli_found *found)
{
    uint64_t before_ns = session->left_ns;
    uint16_t plain = call->opcode;
    struct net_mr *mr = NULL;

    found->open_ns = found->moved = 0;
    if (!found->is_open)
        return cli_call(session, call, deadline_ns);
    call->opcode =
        plain == PROTO_OP_lookup ? PROTO_OP_lookup_open : PROTO_OP_getattr_open;
    if (plain == PROTO_OP_lookup)
        mr = leased_files_offer(session, &call->req.lookup_open);
    if (cli_call(session, call, deadline_ns) == 0 && mr != NULL)
        found->moved = call->rep.lookup_open.moved;
    if (mr != NULL)
        net_mr_dereg(session->net, mr);
    if (call->rc == 0 && call->rep.lookup_open.lease_ms != 0)
        found->open_ns = before_ns + call->rep.lookup_open.lease_ms * NS_PER_MS;
    return call->rc;
}

int cli_getattr(struct capstan_session *session, uint64_t ino,
                uint64_t deadline_ns, const char *what, struct cli_found *found)
{
    struct take_args args = {session, found, clock_now(session->clock)};
    struct cli_call call = {
        .target = cli_home(session, ino),
        .opcode = PROTO_OP_getattr,
        .req.getattr = {ino, found->want, (uint8_t)found->may,
                        cli_cred_for(session, found->want != 0)},
        .take = take_reply,
        .take_ctx = &args,
    };

    if (cluster_target(session->cluster, call.target) == NULL)
        return cli_fail(session, -ESTALE, "%s: inode %016llx", what,
                        (unsigned long long)ino);
    if ((call_open(session, &call, deadline_ns, found) == 0 ||
         call.rc == -EACCES) &&
        cli_fetch_groups(session, call.rc == 0 ? &found->inode : NULL,
                         found->may))
        return cli_getattr(session, ino, deadline_ns, what, found);
    if (call.rc != 0)
        return cli_call_fail(session, &call, what);
    found->epoch = call.rpc.epoch;
    return 0;
}

static void remember(struct capstan_session *session,
                     const struct cli_name *name, const struct cli_found *found)
{
    const struct inode *inode = &found->inode;
    struct cli_dir dir = {.ino = inode->ino, .type = inode->type};

    if (inode->type == INODE_SYMLINK) {
        dir.link = session->link;
        dir.link_len = session->link_len;
    }
    if (found->leased_ns != 0)
        cli_dirs_put(session->dirs, name->parent, name->text, name->len, &dir,
                     found->leased_ns);
    else if (inode->type != INODE_DIR && inode->type != INODE_SYMLINK)
        cli_hint_put(session->dirs, name->parent, name->text, name->len,
                     inode->ino);
}

/* Send LOOKUP, with a lease if one is wanted. The lease counts from
 * before the request, so it ends here first. */
static int call_lookup(struct capstan_session *session, struct cli_call *call,
                       uint64_t deadline_ns, struct cli_found *found)
{
    uint64_t now = clock_now(session->clock);

    found->leased_ns = 0;
    if (found->lease_ms == 0)
        return call_open(session, call, deadline_ns, found);
    call->opcode = PROTO_OP_lookup_leased;
    call->req.lookup_leased.lease_ms = (uint16_t)found->lease_ms;
    if (cli_call(session, call, deadline_ns) == 0 &&
        call->rep.lookup_leased.lease_ms != 0)
        found->leased_ns = now + call->rep.lookup_leased.lease_ms * NS_PER_MS;
    return call->rc;
}

/* @return -ESTALE with *lost_out set if the entry's inode, at another target, has
 * gone. */
static int look_once(struct capstan_session *session,
                     const struct cli_name *name, uint64_t deadline_ns,
                     const char *what, struct cli_found *found,
                     uint64_t *lost_out)
{
    struct take_args args = {session, found, clock_now(session->clock)};
    struct cli_call call = {
        .target = cli_name_owner(session, name),
        .opcode = PROTO_OP_lookup,
        .req.lookup = {name->parent, cli_text(name), found->want,
                       (uint8_t)found->may,
                       cli_cred_for(session, (found->may | found->want) != 0)},
        .take = take_reply,
        .take_ctx = &args,
    };
    int rc;

    cli_grants_list_made(session, &call, deadline_ns);
    rc = call_lookup(session, &call, deadline_ns, found);
    if (session->grants != NULL)
        cli_grants_prefetch(session, &call, deadline_ns);
    if (rc == -ENOENT)
        session->missed_at = session->started;
    if (rc != 0) {
        found->is_dir_frozen = call.rc == -ERR_GONE;
        rc = cli_call_fail(session, &call, what);
        return found->is_dir_frozen ? -ENOENT : rc;
    }
    found->epoch = call.rpc.epoch;
    if (call.rep.lookup.is_away) {
        rc = cli_getattr(session, found->inode.ino, deadline_ns, what, found);
        if (rc == -ESTALE)
            *lost_out = found->inode.ino;
        if (rc != 0)
            return rc;
    }
    remember(session, name, found);
    return 0;
}

/* A name whose inode has just gone may have been replaced, and so never have been
 * missing: it is looked up again. */
int cli_lookup(struct capstan_session *session, const struct cli_name *name,
               uint64_t deadline_ns, const char *what, struct cli_found *found)
{
    uint64_t lost = 0, lost_before;
    int rc;

    if (name->len == 0)
        return cli_getattr(session, name->parent, deadline_ns, what, found);
    do {
        lost_before = lost;
        rc = look_once(session, name, deadline_ns, what, found, &lost);
    } while (lost != lost_before);
    return rc == -ESTALE && lost != 0 ? -ENOENT : rc;
}

/*
 * Directories.
 */

int cli_dir_attrs(struct capstan_session *session, uint64_t dir,
                  uint64_t deadline_ns, const char *what,
                  struct inode *inode_out)
{
    struct cli_found found = {.want = 0};
    int rc;

    /* A lease that was running when the call began serves the whole call. */
    if (cli_attrs_find(session->dirs, dir, deadline_ns - session->timeout_ns,
                       inode_out))
        return 0;
    rc = cli_getattr(session, dir, deadline_ns, what, &found);
    if (rc != 0)
        return rc;
    if (found.inode.type != INODE_DIR)
        return cli_fail(session, -ENOTDIR, "%s", what);
    *inode_out = found.inode;
    return 0;
}

int cli_dir_may(const struct capstan_session *session, const struct inode *dir,
                unsigned mask)
{
    struct proto_bytes acls = cli_attrs_acls(session->dirs, dir);

    cli_fetch_groups(session, dir, mask);
    return acl_pair_may(&session->cred, dir, acls.data, acls.len, mask);
}

bool cli_is_free(const struct capstan_session *session)
{
    return (session->cred.is_checked || session->cred.uid == 0) &&
           !cli_shows_passes(session);
}

static int refuse(struct capstan_session *session, int rc, const char *what)
{
    return rc == 0 ? 0 : cli_fail(session, rc, "%s: directory", what);
}

int cli_may_search(struct capstan_session *session, uint64_t dir,
                   uint64_t deadline_ns, const char *what)
{
    struct inode inode;
    int rc;

    if (cli_is_free(session))
        return 0;
    rc = cli_dir_attrs(session, dir, deadline_ns, what, &inode);
    if (rc != 0)
        return rc;
    return refuse(session, cli_dir_may(session, &inode, CRED_EXEC), what);
}

/* A refusal gives way to what a look would have told first. */
static int look_first(struct capstan_session *session,
                      const struct cli_name *name, uint64_t deadline_ns,
                      const char *what, const struct inode *dir, int if_there)
{
    struct cli_found found = {.want = 0};
    int rc = cli_dir_may(session, dir, CRED_EXEC);

    if (rc == 0)
        rc = cli_lookup(session, name, deadline_ns, what, &found);
    if (rc == 0)
        return cli_fail(session, if_there, "%s", what);
    return rc == -ENOENT && if_there != -EACCES ? refuse(session, -EACCES, what)
                                                : refuse(session, rc, what);
}

int cli_may_insert(struct capstan_session *session, const struct cli_name *name,
                   uint64_t deadline_ns, const char *what,
                   struct inode *dir_out)
{
    int rc = cli_dir_attrs(session, name->parent, deadline_ns, what, dir_out);

    if (rc != 0)
        return rc;
    if (cli_dir_may(session, dir_out, CRED_EXEC | CRED_WRITE) == 0)
        return 0;
    return look_first(session, name, deadline_ns, what, dir_out, -EEXIST);
}

/* In a sticky directory only the owners of file and directory remove. */
static int check_sticky(struct capstan_session *session,
                        const struct cli_name *name, uint64_t deadline_ns,
                        const char *what, const struct inode *dir,
                        uint64_t *only_out)
{
    struct cli_found found = {.want = 0};
    int rc;

    if (!(dir->mode & STICKY) || cred_owns(&session->cred, dir))
        return 0;
    rc = cli_lookup(session, name, deadline_ns, what, &found);
    *only_out = rc == -ENOENT ? PROTO_INO_NONE : found.inode.ino;
    if (rc != 0 || cred_owns(&session->cred, &found.inode))
        return rc;
    return cli_fail(session, -EPERM, "%s: sticky directory", what);
}

int cli_may_remove(struct capstan_session *session, const struct cli_name *name,
                   uint64_t deadline_ns, const char *what, uint64_t *only_out)
{
    struct inode dir;
    int rc;

    *only_out = 0;
    if (cli_is_free(session))
        return 0;
    rc = cli_dir_attrs(session, name->parent, deadline_ns, what, &dir);
    if (rc != 0)
        return rc;
    if (cli_dir_may(session, &dir, CRED_EXEC | CRED_WRITE) != 0)
        return look_first(session, name, deadline_ns, what, &dir, -EACCES);
    return check_sticky(session, name, deadline_ns, what, &dir, only_out);
}
