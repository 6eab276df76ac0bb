/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The tables of requests that change a subject, and of those that read one. All of
 * them begin with the number of an inode or a directory.
 */
#include "proto/grants.h"

#include "base/hash.h"
#include "proto/inherit.h"

#include <string.h>

#define SECURITY "security." /* everyone may read these attributes */

uint64_t grant_entry_key(uint64_t parent, const char *text, size_t len,
                         uint64_t ino)
{
    return hash_name(parent, text, len) ^ hash_ino(ino);
}

static void add_name(struct grant_scope *scope, uint64_t dir,
                     struct proto_bytes name)
{
    scope->changes[scope->count++] =
        (struct grant_change){grant_names_of(dir), name};
}

static void add_inode(struct grant_scope *scope, uint64_t ino)
{
    if (ino != 0 && ino != PROTO_INO_NONE)
        scope->changes[scope->count++] = (struct grant_change){.subject = ino};
}

void grant_scope_of(unsigned opcode, const union proto_req *req,
                    struct grant_scope *scope)
{
    scope->count = 0;
    scope->is_data = false;
    switch (proto_take_acl(opcode, req, NULL)) {
    case PROTO_OP_create:
    case PROTO_OP_mkdir:
    case PROTO_OP_mkdir_wide:
    case PROTO_OP_make: /* these begin alike */
        add_name(scope, req->create.parent, req->create.text);
        break;
    case PROTO_OP_rmdir:
        add_name(scope, req->rmdir.parent, req->rmdir.text);
        add_inode(scope, req->rmdir.only);
        break;
    case PROTO_OP_unlink:
        add_name(scope, req->unlink.parent, req->unlink.text);
        add_inode(scope, req->unlink.only);
        break;
    case PROTO_OP_link:
        add_name(scope, req->link.parent, req->link.text);
        add_inode(scope, req->link.ino);
        break;
    case PROTO_OP_rename:
        add_name(scope, req->rename.parent, req->rename.text);
        add_name(scope, req->rename.from_parent, req->rename.from_text);
        add_inode(scope, req->rename.ino);
        add_inode(scope, req->rename.victim);
        break;
    case PROTO_OP_dir_state:
    case PROTO_OP_dir_part:
        if (req->dir_state.is_reset)
            add_name(scope, req->dir_state.dir, (struct proto_bytes){0});
        break;
    case PROTO_OP_write:
    case PROTO_OP_obj_truncate:
    case PROTO_OP_obj_allocate:
        scope->is_data = true;
        add_inode(scope, req->write.ino);
        break;
    case PROTO_OP_setattr:
    case PROTO_OP_xattr_set:
    case PROTO_OP_acl_set:
    case PROTO_OP_set_striped:
    case PROTO_OP_use_columns:
        add_inode(scope, req->setattr.ino);
        break;
    }
}

uint64_t grant_read_subject(const struct proto_req_grant_read *read)
{
    switch (read->opcode) {
    case PROTO_OP_lookup:
    case PROTO_OP_lookup_leased:
    case PROTO_OP_readdir:
    case PROTO_OP_readdir_names:
    case PROTO_OP_dir_state:
    case PROTO_OP_dir_part:
        return grant_names_of(read->ino);
    default:
        return read->ino;
    }
}

bool grant_read_wrap(unsigned opcode, const union proto_req *req,
                     struct proto_req_grant_read *read)
{
    *read = (struct proto_req_grant_read){.opcode = (uint16_t)opcode,
                                          .ino = req->getattr.ino};
    switch (opcode) {
    case PROTO_OP_lookup_leased:
        read->lease_ms = req->lookup_leased.lease_ms;
        [[fallthrough]];
    case PROTO_OP_lookup:
        read->name = req->lookup.text;
        return req->lookup.want == 0;
    case PROTO_OP_getattr:
        return req->getattr.want == 0;
    case PROTO_OP_readdir:
    case PROTO_OP_readdir_names:
        read->after = req->readdir_names.after;
        return true;
    case PROTO_OP_dir_state:
    case PROTO_OP_dir_part:
        return !req->dir_state.is_reset;
    case PROTO_OP_xattr_get:
        read->name = req->xattr_get.name;
        return read->name.len > strlen(SECURITY) &&
               memcmp(read->name.data, SECURITY, strlen(SECURITY)) == 0;
    default:
        return opcode == PROTO_OP_obj_stat || opcode == PROTO_OP_obj_version ||
               opcode == PROTO_OP_obj_usage;
    }
}

bool grant_read_unwrap(const struct proto_req_grant_read *read,
                       union proto_req *req)
{
    static const uint8_t any_user[9]; /* as proto_cred_encode() writes it */
    struct proto_req_grant_read again;

    memset(req, 0, sizeof(*req));
    req->getattr.ino = read->ino;
    if (read->opcode == PROTO_OP_lookup ||
        read->opcode == PROTO_OP_lookup_leased) {
        req->lookup.text = read->name;
        req->lookup_leased.lease_ms = read->lease_ms;
    } else if (read->opcode == PROTO_OP_readdir ||
               read->opcode == PROTO_OP_readdir_names) {
        req->readdir_names.after = read->after;
    } else if (read->opcode == PROTO_OP_xattr_get) {
        req->xattr_get.name = read->name;
        req->xattr_get.cred = (struct proto_bytes){any_user, sizeof(any_user)};
    }
    return grant_read_wrap(read->opcode, req, &again);
}
