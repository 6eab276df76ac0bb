/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Extended attributes.
 *
 * The happy path: one call to the inode's home, which judges and keeps them.
 *
 * Possible failure modes are: a room that is too small (-ERANGE; room 0 only
 * asks for the length); names and values over their limits.
 */
#pragma GCC visibility push(default)
#include <capstan/mount.h>
#include <capstan/unsynced.h>
#pragma GCC visibility pop

#include "client/files/names.h"

#include "base/err.h"
#include "base/origin.h"
#include "base/own_xattrs.h"
#include "client/io/first_write.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static_assert(CAPSTAN_XATTR_MAX == PROTO_XATTR_MAX &&
                  CAPSTAN_XATTRS_MAX == PROTO_XATTRS_MAX &&
                  CAPSTAN_ACL_ENTRIES_MAX == ACL_ENTRIES_MAX,
              "the limits travel");

struct room {
    void *bytes;
    size_t size;
    size_t len;
};

static int take(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *value = &rep->xattr_get.value;
    struct room *room = ctx;

    room->len = value->len;
    if (room->size == 0)
        return 0;
    if (value->len > room->size)
        return -ERANGE;
    if (value->len > 0)
        memcpy(room->bytes, value->data, value->len);
    return 0;
}

static int check_name(struct capstan_session *session, const char *name)
{
    size_t len = strlen(name);

    return len == 0 || len > NAME_LEN_MAX
               ? cli_fail(session, -ERANGE, "xattr: name")
               : 0;
}

static int get(struct capstan_session *session, uint64_t ino, const char *name,
               void *bytes, size_t size, size_t *len_out)
{
    bool is_users = strncmp(name, "user.", strlen("user.")) == 0;
    struct room room = {bytes, size, 0};
    struct cli_call call = {
        .opcode = PROTO_OP_xattr_get,
        .req.xattr_get = {ino,
                          {(const uint8_t *)name, (uint32_t)strlen(name)},
                          cli_cred_for(session, is_users)},
        .take = take,
        .take_ctx = &room,
    };
    int rc = cli_ask_home(session, ino, &call, "xattr");

    if (rc == 0)
        *len_out = room.len;
    return rc;
}

/* Only the first question needs XATTR_GET, which tells whether ACLs are kept. */
static int get_acl(struct capstan_session *session, uint64_t ino,
                   const char *name, struct room *room)
{
    uint8_t bytes[ACL_BYTES_MAX];
    int rc;

    if (!session->has_acls) {
        rc = get(session, ino, name, room->bytes, room->size, &room->len);
        session->has_acls = rc == 0 || rc == -ENODATA;
        return rc;
    }
    rc = cli_acl_get(session, ino, acl_kind_of(name, strlen(name)), bytes);
    if (rc < 0)
        return rc;
    rc = take(room, &(union proto_rep){.xattr_get.value = {bytes, (uint32_t)rc}});
    return rc != 0 ? cli_fail(session, rc, "ACL") : 0;
}

int capstan_xattr_get(struct capstan_session *session, uint64_t ino,
                      const char *name, void *value, size_t room,
                      size_t *len_out)
{
    struct room got = {value, room, 0};
    int rc = cli_enter(session);

    if (rc == 0)
        rc = check_name(session, name);
    if (rc == 0)
        rc = capstan_xattr_is_acl(name)
                 ? get_acl(session, ino, name, &got)
                 : get(session, ino, name, value, room, &got.len);
    if (rc == 0)
        *len_out = got.len;
    return rc;
}

int capstan_xattr_list(struct capstan_session *session, uint64_t ino,
                       char *names, size_t room, size_t *len_out)
{
    int rc = cli_enter(session);

    return rc == 0 ? get(session, ino, "", names, room, len_out) : rc;
}

static int set(struct capstan_session *session, const char *name,
               struct cli_call *call)
{
    struct proto_req_xattr_set *req = &call->req.xattr_set;
    int rc = cli_enter(session);

    if (rc == 0)
        rc = check_name(session, name);
    if (rc != 0)
        return rc;
    if (capstan_xattr_is_acl(name))
        return capstan_acl_set(session, req->ino, name, req->value.data,
                               req->value.len, NULL);
    first_write_note_attributes(session, req->ino);
    call->opcode = PROTO_OP_xattr_set;
    req->name.data = (const uint8_t *)name;
    req->name.len = (uint32_t)strlen(name);
    req->cred = cli_cred(session);
    cli_attrs_forget(session->dirs, req->ino); /* they tell whether it has any */
    return cli_ask_home(session, req->ino, call, "xattr");
}

int capstan_xattr_set(struct capstan_session *session, uint64_t ino,
                      const char *name, const void *value, size_t len,
                      unsigned flags)
{
    struct cli_call call = {
        .req.xattr_set = {.ino = ino,
                          .value = {value, (uint32_t)len},
                          .flags = (uint8_t)flags},
    };

    if (flags > 3)
        return cli_fail(session, -EINVAL, "xattr: flags");
    if (len > CAPSTAN_XATTR_MAX)
        return cli_fail(session, -E2BIG, "xattr: value");
    return set(session, name, &call);
}

int capstan_xattr_remove(struct capstan_session *session, uint64_t ino,
                         const char *name)
{
    struct cli_call call = {
        .req.xattr_set = {.ino = ino, .is_removal = 1},
    };

    return set(session, name, &call);
}

void capstan_writing_finish(struct capstan_session *session, uint64_t ino)
{
    struct cli_call call = {
        .req.xattr_set = {.ino = ino, .flags = PROTO_XATTR_IF_EMPTY, .is_removal = 1},
    };

    set(session, OWN_XATTR_WRITING, &call);
}

void capstan_writing_fail(struct capstan_session *session, uint64_t ino)
{
    capstan_xattr_set(session, ino, OWN_XATTR_WRITING, OWN_XATTR_KILLED,
                      strlen(OWN_XATTR_KILLED), CAPSTAN_XATTR_REPLACE);
}

struct predecessor {
    bool has_xattrs;
    char import[CAPSTAN_XATTR_MAX]; /* the mark, then OWN_XATTR_IMPORTED or "" */
};

static int take_predecessor(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_tier_get *got = &rep->tier_get;
    struct predecessor *old = ctx;
    struct origin origin;

    old->has_xattrs = got->inode.special != 0;
    if (got->origin.len == 0)
        return 0;
    if (origin_decode(got->origin.data, got->origin.len, &origin) != 0)
        return -ERR_PROTOCOL;
    if (!(origin.flags & ORIGIN_IS_ARCHIVE))
        snprintf(old->import + 1, sizeof(old->import) - 1,
                 "%" PRIu64 " %" PRId64 " %s\n%s/%s", got->inode.size,
                 got->inode.mtime_ns, origin.version,
                 strcmp(origin.repository, "/") == 0 ? "" : origin.repository,
                 origin.key);
    return 0;
}

static bool is_sync_record(const char *name)
{
    return strncmp(name, OWN_XATTR_SYNC, strlen(OWN_XATTR_SYNC)) == 0 ||
           strcmp(name, OWN_XATTR_IMPORTED) == 0;
}

/* @param to_ino  may be from_ino; then only the marks are written. */
static int copy_all(struct capstan_session *session, uint64_t from_ino,
                    uint64_t to_ino, bool is_touched)
{
    char names[CAPSTAN_XATTRS_MAX], value[CAPSTAN_XATTR_MAX + 1];
    size_t total = 0, len = 0;
    int rc = get(session, from_ino, "", names, sizeof(names), &total);

    *value = OWN_XATTR_TOUCHED;
    for (const char *name = names; rc == 0 && name < names + total;
         name += strlen(name) + 1) {
        bool is_marked = is_touched && is_sync_record(name);

        if (strcmp(name, OWN_XATTR_WRITING) == 0 ||
            capstan_xattr_is_acl(name) || (from_ino == to_ino && !is_marked))
            continue;
        rc = get(session, from_ino, name, value + 1, CAPSTAN_XATTR_MAX, &len);
        is_marked = is_marked && rc == 0 && len > 0 &&
                    len < CAPSTAN_XATTR_MAX && value[1] != OWN_XATTR_TOUCHED;
        if (rc == 0 && (is_marked || from_ino != to_ino))
            rc = capstan_xattr_set(session, to_ino, name, value + !is_marked,
                                   len + is_marked, 0);
        if (rc == -EPERM || rc == -EACCES || rc == -ENODATA)
            rc = 0;
    }
    return rc;
}

void cli_touch_records(struct capstan_session *session, uint64_t ino)
{
    copy_all(session, ino, ino, true);
}

/* A file that has gone, or may not be read, has nothing to hand on. */
int cli_inherit_xattrs(struct capstan_session *session, uint64_t from_ino,
                       uint64_t to_ino, bool is_touched)
{
    struct predecessor old = {.import = {OWN_XATTR_TOUCHED}};
    const char *import = old.import + !is_touched;
    struct cli_call call = {.opcode = PROTO_OP_tier_get,
                            .req.tier_get = {from_ino, false, cli_cred(session)},
                            .take = take_predecessor,
                            .take_ctx = &old};
    int rc = cli_enter(session);

    if (rc == 0)
        rc = cli_ask_home(session, from_ino, &call, "xattr");
    if (rc == 0 && old.has_xattrs)
        rc = copy_all(session, from_ino, to_ino, is_touched);
    if (rc != 0)
        return rc == -ESTALE || rc == -ENOENT || rc == -EACCES ? 0 : rc;
    if (old.import[1] != '\0')
        rc = capstan_xattr_set(session, to_ino, OWN_XATTR_IMPORTED, import,
                               strlen(import), 0);
    return rc == -ENOSPC || rc == -EACCES ? 0 : rc;
}

int capstan_inherit_xattrs(struct capstan_session *session, uint64_t from_ino,
                           uint64_t to_ino)
{
    return cli_inherit_xattrs(session, from_ino, to_ino, true);
}
