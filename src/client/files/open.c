/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opening files, by path and by number.
 *
 * The happy path: one LOOKUP or CREATE at the owner of the name, or one GETATTR
 * at the inode's home, whose answer holds the layout; the home has judged
 * whether the identity may read or write.
 *
 * Possible failure modes are: a directory that may not be written, though the
 * file is there already (it is looked up instead); a symbolic link (followed,
 * also by a creating open whose link leads nowhere yet).
 */
#pragma GCC visibility push(default)
#include <capstan/journal.h>
#pragma GCC visibility pop

#include "client/files/file.h"

#include "base/env.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/own_xattrs.h"
#include "base/release.h"
#include "client/files/orphans.h"
#include "client/files/names.h"
#include "client/files/unseal.h"
#include "client/io/blocks.h"
#include "client/io/unsynced.h"
#include "client/paths/leased_files.h"
#include "client/session/passes.h"
#include "client/session/routing.h"

#include <capstan/inode.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define SET_ID 06000u

struct open_args {
    struct capstan_file *file; /* filled on success */
    const struct capstan_layout *layout;
    struct cli_found found;
    bool is_new;
    bool is_borrowed; /* another session keeps it */
};

static int check_open(unsigned flags, const struct capstan_layout *layout)
{
    if ((flags & (CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE)) == 0)
        return -EINVAL;
    if ((flags & CAPSTAN_OPEN_EXCL) && !(flags & CAPSTAN_OPEN_CREATE))
        return -EINVAL;
    if ((flags & CAPSTAN_OPEN_TRUNCATE) && !(flags & CAPSTAN_OPEN_WRITE))
        return -EINVAL;
    if (layout != NULL && (layout->stripe_size % STRIPE_SIZE_MIN != 0 ||
                           layout->stripe_size > STRIPE_SIZE_MAX))
        return -EINVAL;
    return 0;
}

static unsigned may_of(unsigned flags)
{
    return (flags & CAPSTAN_OPEN_READ ? CRED_READ : 0) |
           (flags & CAPSTAN_OPEN_WRITE ? CRED_WRITE : 0);
}

static void set_layout(const struct capstan_session *session,
                       const struct capstan_layout *layout,
                       struct proto_req_create *req)
{
    if (layout == NULL)
        return;
    req->stripe_size = layout->stripe_size;
    req->width = layout->width;
    if (req->width > session->cluster->ntargets)
        req->width = (uint16_t)session->cluster->ntargets;
    if (req->width > LAYOUT_WIDTH_MAX)
        req->width = LAYOUT_WIDTH_MAX;
}

void cli_create_init(const struct capstan_session *session,
                     const struct cli_name *name, const struct cli_new *made,
                     const struct capstan_layout *layout, unsigned flags,
                     struct cli_call *call)
{
    *call = (struct cli_call){
        .target = cli_name_owner(session, name),
        .opcode = PROTO_OP_create,
        .acl = cli_new_acl(made),
        .req.create =
            {
                .parent = name->parent,
                .text = cli_text(name),
                .mode = made->mode,
                .uid = made->uid,
                .gid = made->gid,
                .is_exclusive = (flags & CAPSTAN_OPEN_EXCL) != 0,
                .may = (uint8_t)may_of(flags),
                .cred = cli_cred_for(session, false),
            },
    };
    set_layout(session, layout, &call->req.create);
    routing_note_create(session, name->parent);
}

/* What was found: a file that may be opened, or what else to do. */
static int judge(struct capstan_session *session, struct open_args *args)
{
    struct capstan_file *file = args->file;
    const struct inode *inode = &args->found.inode;

    if (inode->type == INODE_SYMLINK)
        return file->flags & CAPSTAN_OPEN_NOFOLLOW
                   ? cli_fail(session, -ELOOP, "%s", file->path)
                   : CLI_LINK;
    if (inode->type == INODE_DIR)
        return cli_fail(session, -EISDIR, "%s", file->path);
    if (inode->type != INODE_FILE)
        return cli_fail(session, -EINVAL,
                        "%s: a pipe, socket or device opens on a mount only",
                        file->path);
    if (inode->layout.width == 0)
        return cli_fail(session, -ERR_PROTOCOL, "%s: layout", file->path);
    if (cli_layout_known(session, &inode->layout) != 0)
        return cli_fail(session, -ERR_CLUSTER, "%s: layout", file->path);
    if ((file->flags & CAPSTAN_OPEN_WRITE) && inode->state != INODE_WRITABLE &&
        !inode_is_soft(inode) && file->turn == 0)
        return cli_fail_said(session, -EPERM, PROTO_SEALED_TEXT, "%s",
                             file->path);
    file->inode = *inode;
    return 0;
}

static int open_there(struct capstan_session *session, struct open_args *args,
                      const struct cli_name *name, uint64_t deadline_ns)
{
    int rc;

    args->found.may = may_of(args->file->flags);
    rc = cli_lookup(session, name, deadline_ns, args->file->path, &args->found);
    if (rc != 0)
        return rc;
    if (name->is_slashed && args->found.inode.type == INODE_SYMLINK)
        return CLI_LINK; /* NOFOLLOW or not */
    if (name->is_slashed && args->found.inode.type == INODE_FILE)
        return cli_fail(session, -ENOTDIR, "%s", args->file->path);
    return judge(session, args);
}

static int create_call(struct capstan_session *session, struct open_args *args,
                       const struct cli_name *name, const struct inode *dir,
                       uint64_t deadline_ns)
{
    const struct proto_rep_create *rep;
    uint32_t mode = args->layout != NULL ? args->layout->mode : 0;
    struct cli_new made;
    struct cli_call call;
    int rc = cli_inherit(session, dir, INODE_FILE,
                         cli_mode(mode, CLI_MODE_FILE), &made);

    if (rc != 0)
        return rc;
    cli_create_init(session, name, &made, args->layout, args->file->flags, &call);
    rc = cli_call(session, &call, deadline_ns);
    rep = &call.rep.create;
    if ((rc == -EACCES || (rc == 0 && !rep->is_new)) &&
        cli_fetch_groups(session, rc == 0 ? &rep->inode : NULL,
                         call.req.create.may))
        return create_call(session, args, name, dir, deadline_ns);
    if (rc != 0)
        return cli_call_fail(session, &call, args->file->path);
    if (rep->is_new)
        cli_names_changed(session, call.target);
    args->is_new = rep->is_new;
    args->found.inode = rep->inode;
    args->found.epoch = call.rpc.epoch;
    if (rep->is_away || rep->inode.type == INODE_SYMLINK)
        return open_there(session, args, name, deadline_ns);
    cli_hint_put(session->dirs, name->parent, name->text, name->len,
                 rep->inode.ino);
    return judge(session, args);
}

static int create_there(struct capstan_session *session, struct open_args *args,
                        const struct cli_name *name, uint64_t deadline_ns)
{
    bool is_exclusive = (args->file->flags & CAPSTAN_OPEN_EXCL) != 0;
    struct inode dir;
    int rc;

    if (name->len == 0 || name->is_slashed)
        return cli_fail(session,
                        name->len == 0 && is_exclusive ? -EEXIST : -EISDIR,
                        "%s", args->file->path);
    rc = cli_may_insert(session, name, deadline_ns, args->file->path, &dir);
    if (rc == -EEXIST && !is_exclusive)
        return open_there(session, args, name, deadline_ns);
    return rc == 0 ? create_call(session, args, name, &dir, deadline_ns) : rc;
}

static int open_name(struct capstan_session *session,
                     const struct cli_name *name, uint64_t deadline_ns,
                     void *ctx)
{
    struct open_args *args = ctx;

    return args->file->flags & CAPSTAN_OPEN_CREATE
               ? create_there(session, args, name, deadline_ns)
               : open_there(session, args, name, deadline_ns);
}

static struct capstan_file *file_new(struct capstan_session *session,
                                     const char *path, unsigned flags)
{
    size_t record =
        flags & CAPSTAN_OPEN_WRITE ? sizeof(struct capstan_unsynced) : 0;
    struct capstan_file *file =
        mem_calloc(1, sizeof(*file) + record + strlen(path) + 1);

    if (file == NULL) {
        cli_fail(session, -ENOMEM, "open %s", path);
        return NULL;
    }
    if (record > 0)
        file->unsynced = (struct capstan_unsynced *)(file + 1);
    file->path = (char *)(file + 1) + record;
    memcpy(file->path, path, strlen(path) + 1);
    file->session = session;
    file->flags = flags | (flags & CAPSTAN_OPEN_AHEAD ? CAPSTAN_OPEN_PIECES : 0);
    return file;
}

/* Keep what came along: under its lease, and for good if it is a whole sealed file. */
static void keep_ahead(const struct open_args *args)
{
    const struct cli_found *found = &args->found;

    args->file->traffic.bytes = found->moved != 0 ? found->moved : found->data_len;
    if (found->open_ns != 0)
        leased_files_put(args->file->session, found);
    if (found->data_len > 0 && inode_is_frozen(&found->inode) &&
        !found->inode.layout.is_striped && found->inode.size == found->data_len)
        blocks_put(args->file, found->data, found->data_len);
}

/* Refuse to drop a file's bytes if a quota may then refuse the new ones. */
static int check_quota(struct capstan_session *session, struct capstan_file *file)
{
    uint64_t size;
    int rc = cli_check_quota(session, file->inode.ino, file->path);

    if (rc == -EDQUOT && capstan_file_size(file, &size) == 0 && size == 0)
        return 0;
    return rc == -EDQUOT || rc == -ETIMEDOUT ? rc : 0;
}

/* With CAPSTAN_ANNOUNCE, each new or emptied file is marked while it is open. A
 * mount, whose files have NOSYNC, does that by itself. */
static bool announces_all(const struct capstan_file *file)
{
    return (file->flags & CAPSTAN_OPEN_WRITE) &&
           (file->flags & (CAPSTAN_OPEN_NOSYNC | CAPSTAN_OPEN_ANNOUNCE)) !=
               CAPSTAN_OPEN_NOSYNC &&
           env_switch(ENV_ANNOUNCE, false);
}

/* A file whose attributes cannot be set is opened all the same. */
static int announce(struct capstan_session *session, struct capstan_file *file)
{
    int rc =
        capstan_xattr_set(session, file->inode.ino, OWN_XATTR_WRITING, "", 0, 0);

    file->is_announced = rc == 0;
    return rc == -ETIMEDOUT ? rc : 0;
}

static int empty(struct capstan_session *session, struct capstan_file *file)
{
    int rc = check_quota(session, file);

    if (rc == 0 && ((file->flags & CAPSTAN_OPEN_ANNOUNCE) || announces_all(file)))
        rc = announce(session, file);
    return rc != 0 ? rc : capstan_file_truncate(file, 0);
}

/* The name was opened, or not: the file joins the session, or goes. */
static int finish(struct capstan_session *session, struct open_args *args,
                  int rc, struct capstan_file **file_out)
{
    struct capstan_file *file = args->file;

    if (rc == 0)
        cli_unsynced_seen(file->unsynced, args->found.epoch);
    if (rc == 0 && (file->flags & CAPSTAN_OPEN_TRUNCATE) && !args->is_new)
        rc = empty(session, file);
    else if (rc == 0 && args->is_new && announces_all(file))
        rc = announce(session, file);
    if (rc == 0 && args->is_new && !(file->flags & CAPSTAN_OPEN_NOSYNC))
        file->first_write = FIRST_WRITE_DUE;
    if (rc == 0)
        keep_ahead(args);
    free(args->found.data);
    if (rc != 0) {
        free(file);
        return rc;
    }
    log_debug("opened %#llx%s for %s: %s, %u targets, stripes of %u bytes",
              (unsigned long long)file->inode.ino,
              args->is_new ? ", a new file," : "",
              file->flags & CAPSTAN_OPEN_WRITE ? "writing" : "reading",
              file->inode.layout.is_striped ? "striped" : "on its first target",
              file->inode.layout.width, file->inode.layout.stripe_size);
    passes_hold(session->passes, file->inode.ino);
    DL_APPEND(session->files, file);
    if (!args->is_borrowed)
        cli_keep_add(file);
    *file_out = file;
    return 0;
}

/* A write of this session that is under way would not wait for its lease. */
static bool is_writing(const struct capstan_session *session)
{
    const struct capstan_request *request;

    LL_SEARCH_SCALAR(session->requests, request, is_write, true);
    return request != NULL;
}

/* Check flags and make the file. */
static int prepare(struct capstan_session *session, const char *path,
                   unsigned flags, struct open_args *args)
{
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    rc = check_open(flags, args->layout);
    if (rc != 0)
        return cli_fail(session, rc, "open %s: flags or layout", path);
    args->file = file_new(session, path, flags);
    if (args->file == NULL)
        return -ENOMEM;
    if ((flags & CAPSTAN_OPEN_AHEAD) && (flags & CAPSTAN_OPEN_READ))
        args->found.data = mem_grow(NULL, 1, CLI_AHEAD_MAX);
    args->found.want = args->found.data != NULL ? CLI_AHEAD_MAX : 0;
    args->found.is_open = args->found.want != 0 && !session->no_readahead &&
                          !(flags & CAPSTAN_OPEN_TRUNCATE) && !is_writing(session);
    return 0;
}

/* Those that open by number mind this themselves: they write for many users. */
static void mind_set_id(const struct capstan_session *session,
                        struct open_args *args)
{
    args->file->is_set_id = (args->found.inode.mode & SET_ID) != 0 &&
                            !session->cred.is_checked && session->cred.uid != 0;
}

static int open_path(struct capstan_session *session, const char *path,
                     unsigned flags, const struct capstan_layout *layout,
                     struct capstan_file **file_out)
{
    struct open_args args = {.layout = layout};
    int rc = prepare(session, path, flags, &args);

    if (rc != 0)
        return rc;
    rc = cli_path_act(session, "open", path, open_name, &args);
    if (rc == 0)
        mind_set_id(session, &args);
    return finish(session, &args, rc, file_out);
}

int capstan_file_open(struct capstan_session *session, const char *path,
                      unsigned flags, const struct capstan_layout *layout,
                      struct capstan_file **file_out)
{
    int rc = open_path(session, path, flags, layout, file_out);

    if (rc != -EPERM || !(flags & CAPSTAN_OPEN_UNSEAL) ||
        !(flags & CAPSTAN_OPEN_WRITE))
        return rc;
    rc = cli_unseal(session, path, (flags & CAPSTAN_OPEN_TRUNCATE) != 0);
    return rc != 0 ? rc : open_path(session, path, flags, layout, file_out);
}

/* Close a file whose open has failed at its last step. The session keeps its text. */
static int undo_open(struct capstan_session *session, int rc, struct capstan_file **file_p)
{
    char text[CAPSTAN_ERROR_TEXT_MAX];

    if (rc == 0)
        return 0;
    memcpy(text, session->error, sizeof(text));
    capstan_file_close(file_p);
    memcpy(session->error, text, sizeof(text));
    return rc;
}

int capstan_create_at(struct capstan_session *session, uint64_t dir,
                      const char *name, unsigned flags,
                      const struct capstan_layout *layout,
                      struct capstan_file **file_out,
                      struct capstan_stat *stat_out)
{
    struct open_args args = {.layout = layout};
    int rc =
        prepare(session, name,
                flags | CAPSTAN_OPEN_CREATE | CAPSTAN_OPEN_NOFOLLOW, &args);

    if (rc != 0)
        return rc;
    rc = cli_name_act(session, "open", dir, name, open_name, &args);
    rc = finish(session, &args, rc, file_out);
    if (rc != 0)
        return rc;
    if (args.is_new)
        cli_stat_set(stat_out, &args.found.inode, 0);
    else if (stat_out != NULL)
        rc = capstan_inode_stat(session, args.found.inode.ino, stat_out);
    return undo_open(session, rc, file_out);
}

int capstan_inode_open(struct capstan_session *session, uint64_t ino,
                       unsigned flags, struct capstan_file **file_out,
                       struct capstan_stat *stat_out)
{
    struct open_args args = {.layout = NULL};
    uint64_t deadline = cli_deadline(session);
    int rc = prepare(session, "inode",
                     (flags & ~(unsigned)CAPSTAN_OPEN_CREATE) |
                         CAPSTAN_OPEN_NOFOLLOW,
                     &args);

    if (rc != 0)
        return rc;
    args.found.may = may_of(flags);
    rc = cli_getattr(session, ino, deadline, "open", &args.found);
    if (rc == 0)
        rc = judge(session, &args);
    rc = finish(session, &args, rc, file_out);
    if (rc != 0 || stat_out == NULL)
        return rc;
    if (flags & CAPSTAN_OPEN_TRUNCATE)
        rc = capstan_inode_stat(session, ino, stat_out);
    else
        rc = cli_stat_full(session, &args.found, deadline, "open", stat_out);
    return undo_open(session, rc, file_out);
}

/* Open a file whose inode is known, without a call.
 * @param turn  of the fetch that may write it; or 0. */
static int open_known(struct capstan_session *session, const char *path,
                      const struct inode *inode, unsigned flags, uint32_t turn,
                      struct capstan_file **file_out)
{
    struct open_args args = {.found.inode = *inode};
    int rc = prepare(session, path, flags, &args);

    if (rc != 0)
        return rc;
    args.file->turn = turn;
    return finish(session, &args, judge(session, &args), file_out);
}

int cli_open_found(struct capstan_session *session, const char *path,
                   const struct inode *inode, struct capstan_file **file_out)
{
    return open_known(session, path, inode, CAPSTAN_OPEN_READ, 0, file_out);
}

int cli_open_created(struct capstan_session *session, const char *path,
                     const struct inode *inode, struct capstan_file **file_out)
{
    return open_known(session, path, inode,
                      CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC, 0, file_out);
}

int cli_open_fetched(struct capstan_session *session, const char *path,
                     const struct inode *inode, struct capstan_file **file_out)
{
    return open_known(session, path, inode,
                      CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC, inode->turn, file_out);
}

struct capstan_opened {
    struct inode inode;
};

int cli_opened(const struct inode *inode, struct capstan_opened **opened_out)
{
    struct capstan_opened *opened = mem_calloc(1, sizeof(*opened));

    if (opened == NULL)
        return -ENOMEM;
    opened->inode = *inode;
    *opened_out = opened;
    return 0;
}

int capstan_file_opened(const struct capstan_file *file,
                        struct capstan_opened **opened_out)
{
    return cli_opened(&file->inode, opened_out);
}

int capstan_opened_may(const struct capstan_session *session,
                       const struct capstan_opened *opened, unsigned flags)
{
    int rc;

    cli_fetch_groups(session, &opened->inode, may_of(flags));
    rc = acl_may(&session->cred, &opened->inode, NULL, may_of(flags));
    return rc != 0 && inode_has_acls(&opened->inode) ? -EAGAIN : rc;
}

void capstan_opened_free(struct capstan_opened **opened_p)
{
    free(*opened_p);
    *opened_p = NULL;
}

/* The first word has the length, and the rest a reply to MAKE, as on the wire. */
void capstan_opened_save(const struct capstan_opened *opened,
                         struct capstan_saved_file *saved_out)
{
    const union proto_rep rep = {.make = {opened->inode}};
    size_t len = 0;
    int rc = proto_rep_encode(PROTO_OP_make, &rep, (uint8_t *)&saved_out->opaque[1],
                              sizeof(*saved_out) - sizeof(uint64_t), &len);

    assert(rc == 0);
    saved_out->opaque[0] = len;
}

int capstan_opened_load(const struct capstan_saved_file *saved,
                        struct capstan_opened **opened_out)
{
    union proto_rep rep;

    if (saved->opaque[0] > sizeof(*saved) - sizeof(uint64_t) ||
        proto_rep_decode(PROTO_OP_make, (const uint8_t *)&saved->opaque[1],
                         saved->opaque[0], &rep) != 0)
        return -EINVAL;
    return cli_opened(&rep.make.inode, opened_out);
}

/* Since then the file may have been striped, as may happen to any open file. */
int capstan_opened_open(struct capstan_session *session,
                        const struct capstan_opened *opened, unsigned flags,
                        struct capstan_file **file_out)
{
    flags &= CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC;
    return open_known(session, "inode", &opened->inode, flags, 0, file_out);
}

/* The contents of a struct capstan_handle. */
struct handle {
    uint64_t cluster;
    uint32_t release;
    uint32_t flags;
    bool is_set_id;
    char pass[CAPSTAN_PASS_MAX];
    struct inode inode;
};

static_assert(sizeof(struct handle) <= sizeof(struct capstan_handle), "room");

void capstan_file_handle(const struct capstan_file *file,
                         struct capstan_handle *handle_out)
{
    struct handle handle;

    memset(&handle, 0, sizeof(handle));
    handle.cluster = file->session->cluster->id;
    handle.release = release_number();
    handle.flags = file->flags &
                   (CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_NOSYNC |
                    CAPSTAN_OPEN_PIECES);
    handle.is_set_id = file->is_set_id;
    handle.inode = file->inode;
    capstan_pass_tell(file->session, file->inode.ino, handle.flags, handle.pass);
    memset(handle_out, 0, sizeof(*handle_out));
    memcpy(handle_out, &handle, sizeof(handle));
}

int capstan_handle_open(struct capstan_session *session, const char *path,
                        const struct capstan_handle *handle,
                        struct capstan_file **file_out)
{
    struct open_args args = {.is_borrowed = true};
    struct handle known;
    int rc;

    memcpy(&known, handle, sizeof(known));
    if (known.release != release_number() ||
        known.cluster != session->cluster->id ||
        known.inode.layout.width > LAYOUT_WIDTH_MAX ||
        known.pass[CAPSTAN_PASS_MAX - 1] != '\0')
        return cli_fail(session, -EINVAL,
                        "%s: no handle of this cluster and release", path);
    rc = capstan_pass_take(session, known.pass);
    if (rc == 0)
        rc = prepare(session, path, known.flags, &args);
    if (rc != 0)
        return rc;
    args.found.inode = known.inode;
    args.file->is_set_id = known.is_set_id;
    return finish(session, &args, judge(session, &args), file_out);
}
