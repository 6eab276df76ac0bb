/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: needs_of() says which inodes a request names and which rights
 * it needs; for each the caller presents a pass with these rights, signed by
 * one of the cluster's servers for its user. The answer to a lookup brings the
 * pass for the inode found. A directory's present rights take the place of those
 * in its pass (dir_rights.h).
 *
 * Possible failure modes are: a user other than the caller's own (-EPERM: the
 * program has set another identity); an inode that the caller has not come to
 * by name (-EACCES); rights to a directory that are older than PASS_DIR_S,
 * because servers' clocks differ by more (the text says so).
 */
#include "server/access.h"

#include "base/mem.h"
#include "server/dir_rights.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#define RENEW_S (24u * 3600) /* the pass of a file in use is then made anew */

struct access {
    const struct srv_target *target;
    struct pass_key key;
    struct dir_rights *dirs;
    unsigned count; /* of passes in `room` */
    uint8_t room[PROTO_ENTRIES_MAX];
};

int access_create(struct srv_target *target, const struct auth_secret *secret,
                  op_fn *admit, struct access **access_out)
{
    struct access *access = mem_calloc(1, sizeof(*access));

    if (access != NULL)
        access->dirs = dir_rights_create(target, admit);
    if (access == NULL || access->dirs == NULL) {
        free(access);
        return -ENOMEM;
    }
    access->target = target;
    pass_key_derive(secret, target->cluster->id, &access->key);
    *access_out = access;
    return 0;
}

void access_destroy(struct access **access_p)
{
    if (*access_p != NULL)
        free((*access_p)->dirs);
    free(*access_p);
    *access_p = NULL;
}

static uint32_t now_s(const struct access *access)
{
    return (uint32_t)(clock_wall(access->target->clock) / NS_PER_SEC);
}

/* Return a pass's age, which is negative if its issuer's clock is ahead. */
static int32_t age_s(const struct access *access, const struct pass *pass)
{
    return (int32_t)(now_s(access) - pass->made_s);
}

/* Checking the passes of a request. */

/*
 * Find the caller's valid pass for an inode. Looks only at the first NEEDS_MAX,
 * since no request needs more. @return false if there is none.
 */
static bool find_pass(const struct access *access,
                      const struct rpc_request *request, uint64_t ino,
                      struct pass *pass_out)
{
    for (unsigned i = 0; i < request->npasses && i < NEEDS_MAX; i++)
        if (pass_read(&access->key, request->passes + i * PASS_SIZE,
                      pass_out) == 0 &&
            pass_out->ino == ino && pass_out->uid == request->caller->cred.uid)
            return true;
    return false;
}

/*
 * True if the request has a pass for the inode, whatever its signature. After
 * find_pass() has failed, that means that another secret signed it.
 */
static bool is_foreign(const struct rpc_request *request, uint64_t ino)
{
    struct pass pass;

    for (unsigned i = 0; i < request->npasses; i++) {
        pass_peek(request->passes + i * PASS_SIZE, &pass);
        if (pass.ino == ino && pass.uid == request->caller->cred.uid)
            return true;
    }
    return false;
}

static int has_no_pass(const struct rpc_request *request, uint64_t ino,
                       char *text)
{
    snprintf(text, PROTO_TEXT_MAX,
             "user %" PRIu32 " has no access to inode %016" PRIx64 "%s",
             request->caller->cred.uid, ino,
             is_foreign(request, ino)
                 ? ": the pass was signed with another secret than this "
                   "server's"
                 : "");
    return -EACCES;
}

static int too_old(const struct access *access, const struct pass *pass,
                   char *text)
{
    snprintf(text, PROTO_TEXT_MAX,
             "rights to inode %016" PRIx64 " were given %" PRId64
             " s ago, by this server's clock: compare the servers' clocks",
             pass->ino, (int64_t)now_s(access) - pass->made_s);
    return -EACCES;
}

/*
 * Check a removal from a sticky directory: the caller must own the directory or
 * the inode.
 */
static int check_removal(const struct access *access,
                         const struct rpc_request *request,
                         const struct need *need, const struct pass *dir,
                         char *text)
{
    struct pass pass;

    if (!need->is_removal || !(dir->rights & PASS_STICKY) ||
        (dir->rights & PASS_OWNS) || need->removed == PROTO_INO_NONE)
        return 0;
    if (need->removed != 0 &&
        find_pass(access, request, need->removed, &pass) &&
        (pass.rights & PASS_OWNS) &&
        abs(age_s(access, &pass)) <= (int)PASS_DIR_S)
        return 0;
    snprintf(text, PROTO_TEXT_MAX, "sticky directory");
    return -EPERM;
}

/* @param pass_out  the pass that was judged, if the request needs rights. */
static int check_need(const struct access *access, struct rpc_request *request,
                      const struct need *need, char *text,
                      struct pass *pass_out)
{
    unsigned all = need->all;
    struct pass pass;

    if (!find_pass(access, request, need->ino, &pass)) {
        if (need->ino == INO_ROOT && all == 0 && need->any == 0)
            return 0;
        return has_no_pass(request, need->ino, text);
    }
    if (need->type != 0 && need->type != pass.type)
        return -ESTALE;
    if (need->turn > pass_turn(&pass) && (pass.rights & PASS_OWNS)) {
        snprintf(text, PROTO_TEXT_MAX,
                 "the file's home has not given the caller turn %" PRIu32,
                 need->turn);
        return -ESTALE;
    }
    if (pass.type == INODE_DIR)
        all |= need->all_of_dir;
    if (all == 0 && need->any == 0)
        return 0;
    if (!pass_is_current(&pass, now_s(access)))
        return too_old(access, &pass, text);
    if (pass.type == INODE_DIR && !dir_rights_update(access->dirs, &pass)) {
        dir_rights_ask(access->dirs, request, &pass);
        return -EINPROGRESS;
    }
    *pass_out = pass;
    if ((pass.rights & PASS_SPLIT) && (all & PASS_EXEC))
        pass.rights &= (uint16_t)~PASS_WRITE;
    if ((pass.rights & all) != all ||
        (need->any != 0 && (pass.rights & need->any) == 0))
        return -EACCES;
    return check_removal(access, request, need, &pass, text);
}

/* Writing the caller's identity into the request. */

/*
 * Set the owner of a new inode to the caller. The group is that of a
 * set-group-id directory, or else one of the caller's.
 */
static void set_owner(const struct rpc_request *request, const struct pass *dir,
                      uint32_t *uid, uint32_t *gid)
{
    const struct cred *cred = &request->caller->cred;

    *uid = cred->uid;
    if (dir->type == INODE_DIR && dir->gid != PASS_GID_NONE)
        *gid = dir->gid;
    else if (!cred_is_in_group(cred, *gid))
        *gid = cred->gid;
}

/*
 * Clear a program's set-group-id bit unless the caller is in its group, as
 * Linux does.
 */
static void drop_foreign_set_gid(const struct rpc_request *request,
                                 uint32_t gid, uint32_t *mode)
{
    if ((*mode & S_IXGRP) && !cred_is_in_group(&request->caller->cred, gid))
        *mode &= ~(uint32_t)S_ISGID;
}

/*
 * True if a GETATTR claims checked rights, and a current pass grants them. Open
 * files thus keep their rights, also in another process.
 */
static bool has_checked(const struct access *access,
                        const struct rpc_request *request)
{
    const struct proto_req_getattr *req = &request->body.getattr;
    unsigned asked = access_asked(req->may, req->want);
    struct cred stated;
    struct pass pass;

    return proto_cred_decode(&req->cred, &stated) == 0 && stated.is_checked &&
           find_pass(access, request, req->ino, &pass) &&
           pass.type != INODE_DIR && pass_is_current(&pass, now_s(access)) &&
           (pass.rights & asked) == asked;
}

/* @param dir  the pass of the directory, if the request makes a name or lists. */
static void set_identity(const struct access *access,
                         struct rpc_request *request, const struct pass *dir)
{
    union proto_req *body = &request->body;
    struct proto_bytes cred = {request->caller->bytes, request->caller->len};

    switch (request->opcode) {
    case PROTO_OP_lookup:
    case PROTO_OP_lookup_leased:
    case PROTO_OP_lookup_open:
        body->lookup.cred = cred;
        break;
    case PROTO_OP_getattr:
    case PROTO_OP_getattr_open:
        if (!has_checked(access, request))
            body->getattr.cred = cred;
        break;
    case PROTO_OP_setattr:
        body->setattr.cred = cred;
        break;
    case PROTO_OP_xattr_get:
        body->xattr_get.cred = cred;
        break;
    case PROTO_OP_xattr_set:
        body->xattr_set.cred = cred;
        break;
    case PROTO_OP_acl_set:
        body->acl_set.cred = cred;
        break;
    case PROTO_OP_tier_get:
        body->tier_get.cred = cred;
        break;
    case PROTO_OP_grant_read:
    case PROTO_OP_readdir:
    case PROTO_OP_readdir_names:
        request->judged_rights = dir->rights;
        break;
    case PROTO_OP_import:
        set_owner(request, dir, &body->import.uid, &body->import.gid);
        drop_foreign_set_gid(request, body->import.gid, &body->import.mode);
        break;
    case PROTO_OP_create:
        body->create.cred = cred;
        set_owner(request, dir, &body->create.uid, &body->create.gid);
        drop_foreign_set_gid(request, body->create.gid, &body->create.mode);
        break;
    case PROTO_OP_mkdir:
    case PROTO_OP_mkdir_wide:
        set_owner(request, dir, &body->mkdir.uid, &body->mkdir.gid);
        break;
    case PROTO_OP_make:
        set_owner(request, dir, &body->make.uid, &body->make.gid);
        drop_foreign_set_gid(request, body->make.gid, &body->make.mode);
        break;
    }
}

int access_admit(struct access *access, struct rpc_request *request, char *text)
{
    const struct rpc_identity *caller = request->caller;
    struct need needs[NEEDS_MAX];
    struct pass pass = {};
    enum needs_kind kind;
    unsigned count;
    int rc = 0;

    if (caller == NULL)
        return 0;
    if (request->user != caller->claimed) {
        snprintf(text, PROTO_TEXT_MAX,
                 "user %" PRIu32 " may not act for user %" PRIu32,
                 caller->claimed, request->user);
        return -EPERM;
    }
    kind = needs_of(request->opcode, &request->body, needs, &count);
    if (kind == NEEDS_TRUST) {
        snprintf(text, PROTO_TEXT_MAX,
                 "user %" PRIu32 " may not do that: ask as root, as the "
                 "servers' user, or as one of the 'admins' of the cluster file",
                 caller->claimed);
        return -EPERM;
    }
    for (unsigned i = 0; i < count && rc == 0; i++)
        rc = check_need(access, request, &needs[i], text, &pass);
    if (rc == 0)
        set_identity(access, request, &pass);
    return rc;
}

/* Issuing passes. */

static void add(struct access *access, const struct pass *pass)
{
    assert((access->count + 1) * PASS_SIZE <= sizeof(access->room));
    pass_write(&access->key, pass, access->room + access->count++ * PASS_SIZE);
}

/*
 * Issue a pass without rights, which proves that the user has reached the inode
 * by name. The inode's home grants the rights.
 */
static void add_reached(struct access *access,
                        const struct rpc_request *request, uint64_t ino,
                        uint8_t type)
{
    const struct pass pass = {.ino = ino,
                              .uid = request->caller->cred.uid,
                              .gid = PASS_GID_NONE,
                              .made_s = now_s(access),
                              .type = type};

    add(access, &pass);
}

/*
 * Return the read and write rights in the caller's current pass. A new pass
 * keeps them, since the caller has the file or directory open.
 */
static uint16_t shown(const struct access *access,
                      const struct rpc_request *request, uint64_t ino)
{
    struct pass pass;

    return find_pass(access, request, ino, &pass) &&
                   pass_is_current(&pass, now_s(access))
               ? pass.rights & (PASS_READ | PASS_WRITE)
               : 0;
}

static struct pass judge(const struct access *access,
                         const struct rpc_request *request,
                         const struct inode *inode)
{
    struct pass pass = pass_of(&request->caller->cred, inode, now_s(access));

    if (request->judged_ino == inode->ino)
        pass.rights = request->judged_rights;
    return pass;
}

void access_learn(struct access *access, const struct rpc_request *request,
                  const struct inode *dir, uint64_t until_ns)
{
    struct pass pass = judge(access, request, dir);

    dir_rights_put(access->dirs, &pass, until_ns);
}

static void add_inode(struct access *access, const struct rpc_request *request,
                      const struct inode *inode, unsigned more)
{
    struct pass pass = judge(access, request, inode);

    if (inode->type == INODE_FILE)
        pass.gid = inode_is_coded(inode) ? 0 : inode->turn;
    if (inode->type == INODE_FILE)
        pass.rights |= shown(access, request, inode->ino) | (uint16_t)more;
    else if (inode->type == INODE_DIR)
        pass.rights |= shown(access, request, inode->ino) & PASS_READ;
    add(access, &pass);
    /* ".." is asked for by number. */
    if (inode->type == INODE_DIR && (pass.rights & PASS_EXEC))
        add_reached(access, request, inode->parent, INODE_DIR);
}

/*
 * Issue a pass for each listed entry, if the caller may search the directory. A
 * granted file gets that of a lookup, since the mount will send none.
 */
static void add_page(struct access *access, const struct rpc_request *request,
                     const struct proto_rep_readdir *page)
{
    const uint8_t *at = page->entries.data, *end = at + page->entries.len;
    struct proto_entry entry;

    if (!access_may_search(request))
        return;
    while (proto_entry_decode(&at, end, &entry) == 0)
        if (request->is_granted && !entry.is_away &&
            entry.inode.type == INODE_FILE && !inode_has_acls(&entry.inode))
            add_inode(access, request, &entry.inode, 0);
        else
            add_reached(access, request, entry.inode.ino, entry.inode.type);
}

/* Issue passes to read the slices of a file that the caller may read. */
static void add_slices(struct access *access, const struct rpc_request *request,
                       const struct proto_bytes *bytes)
{
    struct pass pass = {.uid = request->caller->cred.uid,
                        .made_s = now_s(access),
                        .rights = PASS_READ,
                        .type = INODE_FILE};
    struct ec_record record;

    if (ec_record_decode(bytes->data, bytes->len, &record) != 0)
        return;
    for (unsigned i = 0; i < ec_slice_count(&record.layout); i++) {
        pass.ino = record.layout.slices[i].object;
        add(access, &pass);
    }
}

/* Renew an old pass, so that a file can stay open for days. */
static void renew(struct access *access, const struct rpc_request *request,
                  uint64_t ino)
{
    struct pass pass;

    if (!find_pass(access, request, ino, &pass) ||
        age_s(access, &pass) < (int)RENEW_S)
        return;
    pass.made_s = now_s(access);
    pass.rights &= PASS_READ | PASS_WRITE;
    add(access, &pass);
}

unsigned access_issue(void *ctx, const struct rpc_request *request,
                      const union proto_rep *rep, const uint8_t **passes_out)
{
    struct srv_target *target = ctx;
    struct access *access = target->access;
    const union proto_req *req = &request->body;

    access->count = 0;
    switch (request->opcode) {
    case PROTO_OP_lookup:
    case PROTO_OP_lookup_leased:
    case PROTO_OP_lookup_open:
    case PROTO_OP_getattr:
    case PROTO_OP_getattr_open:
        if (rep->lookup.is_away)
            add_reached(access, request, rep->lookup.inode.ino,
                        rep->lookup.inode.type);
        else
            add_inode(access, request, &rep->lookup.inode, 0);
        break;
    case PROTO_OP_create:
        if (rep->create.is_away)
            add_reached(access, request, rep->create.inode.ino,
                        rep->create.inode.type);
        else
            add_inode(access, request, &rep->create.inode,
                      rep->create.is_new
                          ? req->create.may & (PASS_READ | PASS_WRITE)
                          : 0);
        break;
    case PROTO_OP_mkdir:
    case PROTO_OP_mkdir_wide:
    case PROTO_OP_import:
    case PROTO_OP_tier_get:
    case PROTO_OP_tier_set:
    case PROTO_OP_fetch_claim:
    case PROTO_OP_fetch_join:
    case PROTO_OP_parts_begin:
    case PROTO_OP_undelete_dir:
    case PROTO_OP_acl_set:
    case PROTO_OP_make: /* replies begin alike */
        add_inode(access, request, &rep->make.inode, 0);
        break;
    case PROTO_OP_trash_stat:
        if (req->trash_stat.wants_pass)
            add_inode(access, request, &rep->trash_stat.inode, 0);
        break;
    case PROTO_OP_setattr:
        add_inode(access, request, &rep->setattr.inode, 0);
        break;
    case PROTO_OP_set_striped:
    case PROTO_OP_use_columns:
        add_inode(access, request, &rep->set_striped.inode, 0);
        break;
    case PROTO_OP_readdir:
    case PROTO_OP_readdir_names:
        add_page(access, request, &rep->readdir);
        break;
    case PROTO_OP_ec_get:
        add_slices(access, request, &rep->ec_get.record);
        renew(access, request, req->ec_get.number);
        break;
    case PROTO_OP_read:
    case PROTO_OP_read_leased:
        renew(access, request, req->read.ino);
        break;
    case PROTO_OP_pull:
        if (!req->pull.is_fetch)
            renew(access, request, req->pull.ino);
        break;
    case PROTO_OP_write:
        if (req->write.turn == 0) /* a mover's must go on saying PASS_OWNS */
            renew(access, request, req->write.ino);
        break;
    }
    *passes_out = access->room;
    return access->count;
}
