/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An owner's tiering calls on a file: seal, import, pin, release and want; and
 * fsck's check and repair of sealed files.
 *
 * The happy path of a seal: the home marks the inode as sealing, which fixes its
 * layout; each column becomes durable and refuses writes, and tells its size and
 * time; the home stores them. Of a release: the home marks the file absent in a
 * new turn; then each column does, and frees its bytes. Both begin with a check
 * of the copies (verify.h).
 *
 * Possible failure modes are: any step fails, and the caller repeats the whole;
 * another client has changed the state meanwhile, so that a column has a later
 * turn (that is no failure).
 */
#include "client/tier/tier.h"

#include "base/mem.h"
#include "client/files/names.h"
#include "client/io/absent.h"
#include "client/io/open_file.h"
#include "client/io/size.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#define IN_USE_NS NS_PER_SEC
#define SETTLE_NS (10 * NS_PER_SEC)      /* for a mover to keep a piece */
#define USED_STEP_NS (3600 * NS_PER_SEC) /* of the time of use in the record */

static_assert((int)CAPSTAN_SEALING == INODE_SEALING &&
                  (int)CAPSTAN_SEALED == INODE_SEALED &&
                  (int)CAPSTAN_ABSENT == INODE_ABSENT,
              "one set of states");
static_assert(CAPSTAN_REPOSITORY_MAX == ORIGIN_REPOSITORY_MAX &&
                  CAPSTAN_KEY_MAX == ORIGIN_KEY_MAX &&
                  CAPSTAN_VERSION_MAX == ORIGIN_VERSION_MAX,
              "texts are copied whole");

enum capstan_state cli_state(const struct inode *inode)
{
    return inode_is_coded(inode) ? CAPSTAN_SEALED
                                 : (enum capstan_state)inode->state;
}

enum capstan_state capstan_file_state(const struct capstan_file *file)
{
    return inode_is_soft(&file->inode) ? CAPSTAN_WRITABLE
                                       : cli_state(&file->inode);
}

/*
 * Origins.
 */

int cli_origin_take(const struct proto_bytes *bytes, struct origin *origin,
                    struct capstan_origin *public_out)
{
    if (origin_decode(bytes->data, bytes->len, origin) != 0)
        return -ERR_PROTOCOL;
    memcpy(public_out->repository, origin->repository,
           strlen(origin->repository) + 1);
    memcpy(public_out->key, origin->key, strlen(origin->key) + 1);
    memcpy(public_out->version, origin->version, strlen(origin->version) + 1);
    public_out->crc = origin->crc;
    public_out->has_crc = (origin->flags & ORIGIN_HAS_CRC) != 0;
    public_out->is_archive = (origin->flags & ORIGIN_IS_ARCHIVE) != 0;
    return 0;
}

static int encode_origin(struct capstan_session *session,
                         const struct capstan_origin *given,
                         uint8_t at[ORIGIN_MAX], struct proto_bytes *bytes_out)
{
    struct origin origin = {.flags =
                                (given->has_crc ? ORIGIN_HAS_CRC : 0) |
                                (given->is_archive ? ORIGIN_IS_ARCHIVE : 0),
                            .crc = given->crc};

    if (given->repository[0] == '\0' ||
        !memccpy(origin.repository, given->repository, 0,
                 ORIGIN_REPOSITORY_MAX) ||
        !memccpy(origin.key, given->key, 0, ORIGIN_KEY_MAX) ||
        !memccpy(origin.version, given->version, 0, ORIGIN_VERSION_MAX))
        return cli_fail(session, -EINVAL,
                        "origin: no repository, or a text without its end");
    *bytes_out = (struct proto_bytes){at, origin_encode(&origin, at)};
    return 0;
}

/*
 * Columns and home.
 */

static void see_column(const struct layout *layout, unsigned column,
                       const struct proto_rep_obj_state *rep,
                       struct cli_columns *all)
{
    uint64_t end = layout_file_end(layout->stripe_size, layout_columns(layout),
                                   column, rep->size);

    if (end > all->size)
        all->size = end;
    if (rep->mtime_ns > all->mtime_ns)
        all->mtime_ns = rep->mtime_ns;
    if (rep->read_age_ns < all->read_age_ns)
        all->read_age_ns = rep->read_age_ns;
    all->digest += cli_column_digest(column, rep->size, rep->mtime_ns);
    all->read_bytes += rep->read_bytes;
    all->unsealed |= (uint64_t)!rep->is_sealed << column;
}

/*
 * Pick the failed call to report. -ESTALE, from a column with a later turn,
 * must not hide the failure of another column.
 */
static const struct cli_call *worst(const struct cli_call *calls, unsigned n)
{
    const struct cli_call *failed = NULL;

    for (unsigned i = 0; i < n; i++)
        if (calls[i].rc != 0 && (failed == NULL || failed->rc == -ESTALE))
            failed = &calls[i];
    return failed;
}

static void see_parts(const struct inode *inode, unsigned column,
                      const struct proto_rep_obj_parts *rep,
                      struct cli_columns *all)
{
    bool is_begun =
        rep->is_sealed || (rep->turn != 0 && rep->turn == inode->turn);

    all->unbegun |= (uint64_t)!is_begun << column;
    all->leftover |= (uint64_t)(!is_begun && rep->size > 0) << column;
    all->resident += is_begun ? rep->resident : 0;
    all->is_keeping |= rep->is_keeping != 0;
    all->sizes[column] = rep->size;
}

/* Send a request to the columns of a mask. OBJ_STATE and OBJ_PARTS begin alike, and
 * so do their replies. @param sizes  NULL: those of the whole file. */
static int ask_columns(struct capstan_session *session,
                       const struct inode *inode, const struct cli_call *call,
                       uint64_t mask, const uint64_t *sizes,
                       struct cli_columns *columns_out)
{
    const struct layout *layout = &inode->layout;
    struct cli_columns all = {.read_age_ns = UINT64_MAX};
    uint64_t deadline = cli_deadline(session);
    unsigned n = layout_columns(layout);
    struct cli_call *calls = mem_calloc(n, sizeof(*calls));
    int rc = calls == NULL ? -ENOMEM : cli_layout_known(session, layout);

    if (rc != 0) {
        free(calls);
        return cli_fail(session, rc, "state of a file");
    }
    for (unsigned i = 0; i < n; i++) {
        calls[i] = *call;
        calls[i].target = layout->targets[i];
        calls[i].req.obj_state.ino = inode->ino;
        calls[i].req.obj_state.turn = inode->turn;
        calls[i].req.obj_state.size =
            sizes != NULL
                ? sizes[i]
                : layout_object_size(layout->stripe_size, n, i, inode->size);
        calls[i].is_done = !(mask >> i & 1);
        if (!calls[i].is_done)
            cli_call_start(session, &calls[i], deadline);
    }
    if (cli_calls_wait(session, calls, n, deadline, NULL) != 0)
        rc = cli_call_fail(session, worst(calls, n), "state of a file");
    for (unsigned i = 0; rc == 0 && i < n; i++) {
        see_column(layout, i, &calls[i].rep.obj_state, &all);
        if (call->opcode == PROTO_OP_obj_parts && (mask >> i & 1))
            see_parts(inode, i, &calls[i].rep.obj_parts, &all);
    }
    free(calls);
    if (rc == 0 && columns_out != NULL)
        *columns_out = all;
    return rc;
}

int cli_mark(struct capstan_session *session, const struct inode *inode,
             enum proto_mark mark, uint64_t mask,
             struct cli_columns *columns_out)
{
    const struct cli_call call = {.opcode = PROTO_OP_obj_state,
                                  .req.obj_state.mark = (uint8_t)mark};

    return ask_columns(session, inode, &call, mask, NULL, columns_out);
}

int cli_parts(struct capstan_session *session, const struct inode *inode,
              enum proto_parts what, uint64_t mask, struct cli_columns *columns)
{
    const struct cli_call call = {.opcode = PROTO_OP_obj_parts,
                                  .req.obj_parts.what = (uint8_t)what};

    return ask_columns(session, inode, &call, mask,
                       what == PROTO_PARTS_TRIM ? columns->sizes : NULL,
                       columns);
}

int cli_parts_settle(struct capstan_session *session, const struct inode *inode,
                     struct cli_columns *columns_out)
{
    struct cli_call call = {.opcode = PROTO_OP_obj_parts};
    uint64_t *waited_ns = &call.req.obj_parts.waited_ns;
    uint64_t began_ns = clock_now(session->clock);
    int rc;

    while ((rc = ask_columns(session, inode, &call, CLI_ALL_COLUMNS, NULL,
                             columns_out)) == 0 &&
           columns_out->is_keeping && *waited_ns < SETTLE_NS) {
        cli_turn(session,
                 clock_now(session->clock) + cli_want_pause(*waited_ns));
        *waited_ns = clock_now(session->clock) - began_ns;
    }
    return rc;
}

static int call_home(struct capstan_session *session, uint64_t ino,
                     struct cli_call *call, const char *what)
{
    int rc = cli_enter(session);

    return rc != 0 ? rc : cli_ask_home(session, ino, call, what);
}

/* Send TIER_SET to the file's home. @param inode_out  may be NULL. */
static int tier_set(struct capstan_session *session,
                    const struct proto_req_tier_set *req, const char *what,
                    struct inode *inode_out)
{
    struct cli_call call = {.opcode = PROTO_OP_tier_set, .req.tier_set = *req};
    int rc = call_home(session, req->ino, &call, what);

    if (rc == 0 && inode_out != NULL)
        *inode_out = call.rep.tier_set.inode;
    return rc;
}

static int take_look(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_tier_get *got = &rep->tier_get;
    struct cli_look *look = ctx;

    look->inode = got->inode;
    look->stat.is_queued =
        got->is_queued && cli_state(&got->inode) == CAPSTAN_ABSENT;
    look->stat.has_origin = got->origin.len > 0;
    return look->stat.has_origin ? cli_origin_take(&got->origin, &look->origin,
                                                   &look->stat.origin)
                                 : 0;
}

int cli_look_at_home(struct capstan_session *session, uint64_t ino,
                     struct cli_look *look)
{
    struct cli_call call = {.opcode = PROTO_OP_tier_get,
                            .req.tier_get = {ino, true, cli_cred(session)},
                            .take = take_look,
                            .take_ctx = look};
    int rc;

    memset(look, 0, sizeof(*look));
    look->columns.read_age_ns = UINT64_MAX;
    rc = call_home(session, ino, &call, "state");
    look->is_own = rc == 0;
    call.req.tier_get.as_owner = false;
    if (rc == -EPERM)
        rc = call_home(session, ino, &call, "state");
    if (rc == 0 && look->inode.type != INODE_FILE)
        return cli_fail(session, -EINVAL, "not a regular file");
    look->has_parts = look->inode.state == INODE_ABSENT &&
                      origin_has_parts(&look->origin, look->inode.turn);
    look->stat.state = cli_state(&look->inode);
    look->stat.is_soft = inode_is_soft(&look->inode);
    look->stat.size = look->inode.size;
    look->stat.fetched_ns =
        look->origin.fetched_ns > 0 ? look->origin.fetched_ns : 0;
    look->stat.used_ns =
        look->stat.has_origin ? look->origin.used_ns : look->inode.ctime_ns;
    look->stat.is_pinned = (look->origin.flags & ORIGIN_IS_PINNED) != 0;
    return rc;
}

static int look_at_columns(struct capstan_session *session,
                           struct cli_look *look)
{
    return cli_mark(session, &look->inode, PROTO_MARK_NOTHING, CLI_ALL_COLUMNS,
                    &look->columns);
}

/* Add the columns' read statistics to look->stat. Store the time of use at the
 * home after a first read, or if it has advanced by USED_STEP_NS. */
static int take_reads(struct capstan_session *session, struct cli_look *look)
{
    struct capstan_tier_stat *stat = &look->stat;
    uint64_t read_ns = clock_wall(session->clock) - look->columns.read_age_ns;
    const struct proto_req_tier_set req = {.ino = look->inode.ino,
                                           .what = PROTO_TIER_READ,
                                           .turn = look->inode.turn,
                                           .time_ns = read_ns};
    bool is_news = (int64_t)(read_ns - USED_STEP_NS) > stat->used_ns;

    if (look->columns.read_age_ns == UINT64_MAX)
        return 0;
    if ((int64_t)read_ns > stat->used_ns)
        stat->used_ns = (int64_t)read_ns;
    stat->read_bytes = look->columns.read_bytes;
    if (stat->is_unread)
        is_news = stat->read_bytes > 0;
    stat->is_unread &= !is_news;
    return is_news && look->is_own && stat->has_origin
               ? tier_set(session, &req, "state", NULL)
               : 0;
}

/* A mover keeps a piece just after its reader has got it. Wait for that, so that
 * a caller sees what its own reads have brought. An absent file needs no column. */
static int look_settled(struct capstan_session *session, uint64_t ino,
                        struct cli_look *look)
{
    struct cli_columns columns;
    int rc = cli_look_at_home(session, ino, look);

    if (rc != 0 || look->stat.state != CAPSTAN_ABSENT ||
        cli_parts_settle(session, &look->inode, &columns) != 0)
        return rc;
    if (columns.read_age_ns != UINT64_MAX)
        rc = cli_look_at_home(session, ino, look);
    if (look->has_parts)
        look->columns = columns;
    return rc;
}

static int look_at_all(struct capstan_session *session, uint64_t ino,
                       struct cli_look *look)
{
    struct capstan_tier_stat *stat = &look->stat;
    int rc = look_settled(session, ino, look);

    if (rc == 0 && look->has_parts)
        return take_reads(session, look);
    if (rc != 0 || stat->state != CAPSTAN_SEALED)
        return rc;
    stat->is_unread = (look->origin.flags & ORIGIN_IS_UNREAD) != 0;
    if (inode_is_coded(&look->inode))
        return 0;
    rc = look_at_columns(session, look);
    return rc != 0 ? rc : take_reads(session, look);
}

int capstan_tier_stat(struct capstan_session *session, uint64_t ino,
                      struct capstan_tier_stat *stat_out)
{
    struct cli_look look;
    int rc = look_at_all(session, ino, &look);

    if (rc == 0)
        *stat_out = look.stat;
    return rc;
}

/*
 * Seal.
 */

/* Get the inode anew, and leave the session's text alone. @return its code. */
static int look_again(struct capstan_session *session, uint64_t ino,
                      struct inode *inode_out)
{
    struct cli_call call = {.target = cli_home(session, ino),
                            .opcode = PROTO_OP_getattr,
                            .req.getattr.ino = ino};
    int rc = cli_call(session, &call, cli_deadline(session));

    *inode_out = call.rep.getattr.inode;
    return rc;
}

/*
 * Seal the columns. One with a later turn refuses: another client has sealed and
 * released the file, as `inode` then tells. Or the home has gone back to a time
 * before the seal, and the columns must still have the file.
 */
static int seal_columns(struct capstan_session *session, struct inode *inode,
                        struct cli_columns *columns)
{
    int rc =
        cli_mark(session, inode, PROTO_MARK_SEAL, CLI_ALL_COLUMNS, columns);

    if (rc != -ESTALE || look_again(session, inode->ino, inode) != 0)
        return rc;
    if (inode_is_sealed(inode))
        return 0;
    rc = cli_mark(session, inode, PROTO_MARK_NOTHING, CLI_ALL_COLUMNS, columns);
    if (rc != 0 || columns->unsealed == 0)
        return rc;
    return cli_fail_said(session, -EIO, CLI_RECORD_LOST, "seal");
}

/* Check the copies of an unsealed file. The seal itself refuses other users and
 * other types. */
static int verify_unsealed(struct capstan_session *session, uint64_t ino,
                           enum cli_verify how)
{
    struct cli_call call = {.opcode = PROTO_OP_tier_get,
                            .req.tier_get = {.ino = ino, .as_owner = true}};
    const struct inode *inode = &call.rep.tier_get.inode;
    int rc = call_home(session, ino, &call, "seal");

    if (rc != 0 || inode->type != INODE_FILE || inode_is_sealed(inode))
        return rc;
    return cli_verify_copies(session, inode, how, "seal");
}

/* Finish the seal of an inode that the home has begun to seal. */
static int end_seal(struct capstan_session *session, struct inode *inode,
                    struct cli_columns *columns_out)
{
    int rc = seal_columns(session, inode, columns_out);

    if (rc != 0 || inode_is_sealed(inode))
        return rc;
    return tier_set(
        session,
        &(struct proto_req_tier_set){.ino = inode->ino,
                                     .what = PROTO_TIER_END_SEAL,
                                     .turn = inode->turn,
                                     .size = columns_out->size,
                                     .time_ns = columns_out->mtime_ns},
        "seal", inode);
}

int cli_seal(struct capstan_session *session, uint64_t ino, enum cli_verify how)
{
    struct proto_req_tier_set req = {.ino = ino, .what = PROTO_TIER_BEGIN_SEAL};
    struct cli_columns columns;
    struct inode inode;
    int rc = verify_unsealed(session, ino, how);

    if (rc == 0)
        rc = tier_set(session, &req, "seal", &inode);
    if (rc == -EPERM && cli_is_ours(session))
        return look_again(session, ino, &inode) == 0 && inode_is_frozen(&inode)
                   ? 0
                   : rc;
    return rc != 0 || inode_is_sealed(&inode)
               ? rc
               : end_seal(session, &inode, &columns);
}

/* Seal a file softly. Only the columns' answers to the seal prove that no write has
 * come in between. @param token_out  its change token before the seal. */
static int seal_softly(struct capstan_session *session, uint64_t ino,
                       struct inode *inode_out, uint32_t *token_out)
{
    const struct proto_req_tier_set req = {.ino = ino,
                                           .what = PROTO_TIER_BEGIN_SOFT_SEAL};
    struct cli_columns columns = {};
    struct inode before;
    int rc = tier_set(session, &req, "seal", inode_out);

    if (rc == 0 && !inode_is_soft(inode_out))
        return cli_fail_said(session, -EPERM, PROTO_SEALED_TEXT, "offer");
    before = *inode_out;
    if (rc == 0 && !inode_is_sealed(inode_out))
        rc = end_seal(session, inode_out, &columns);
    *token_out = inode_token(&before, columns.mtime_ns, columns.digest);
    return rc;
}

int capstan_offer(struct capstan_session *session,
                  const struct capstan_stat *stat,
                  const struct capstan_origin *origin)
{
    struct proto_req_tier_set req = {.ino = stat->ino,
                                     .what = PROTO_TIER_ORIGIN};
    uint8_t bytes[ORIGIN_MAX];
    struct inode inode = {};
    uint32_t token = 0;
    int rc = encode_origin(session, origin, bytes, &req.origin);

    if (rc != 0 || (rc = seal_softly(session, stat->ino, &inode, &token)) != 0)
        return rc;
    if (inode.size != stat->size || inode.mtime_ns != stat->mtime_ns ||
        inode.ctime_ns != stat->ctime_ns || token != stat->token)
        return cli_fail_said(session, -ESTALE, "the file has changed", "offer");
    req.turn = (uint32_t)(inode.parent >> INODE_TURN_SHIFT) + 1;
    return tier_set(session, &req, "offer", NULL);
}

int capstan_seal(struct capstan_session *session, uint64_t ino)
{
    return cli_seal(session, ino, CLI_VERIFY_EMPTY);
}

/*
 * Import, origin, pin.
 */

struct import {
    const char *what;
    struct proto_req_import req;
    uint32_t softness; /* PROTO_IMPORT_SOFT, or 0 */
    struct capstan_stat *stat_out;
};

static int import_name(struct capstan_session *session,
                       const struct cli_name *name, uint64_t deadline_ns,
                       void *ctx)
{
    const struct import *import = ctx;
    struct cli_call call = {.target = cli_name_owner(session, name),
                            .opcode = PROTO_OP_import,
                            .req.import = import->req};
    struct cli_new made;
    struct inode dir;
    int rc = cli_may_insert(session, name, deadline_ns, import->what, &dir);

    if (rc == 0)
        rc = cli_inherit(session, &dir, INODE_FILE, import->req.mode, &made);
    if (rc != 0)
        return rc;
    call.acl = cli_new_acl(&made);
    call.req.import.mode = made.mode | import->softness;
    call.req.import.parent = name->parent;
    call.req.import.text = cli_text(name);
    call.req.import.gid = made.gid;
    cli_dirs_forget(session->dirs, name->parent, name->text, name->len);
    if (cli_call(session, &call, deadline_ns) != 0)
        return cli_call_fail(session, &call, import->what);
    cli_stat_set(import->stat_out, &call.rep.import.inode, 0);
    return 0;
}

int capstan_import_at(struct capstan_session *session, uint64_t dir,
                      const char *name, const struct capstan_import *import,
                      struct capstan_stat *stat_out)
{
    struct import args = {
        .what = name,
        .softness = import->mode & CAPSTAN_IMPORT_SOFT ? PROTO_IMPORT_SOFT : 0,
        .req = {.mode = cli_mode(import->mode & ~CAPSTAN_IMPORT_SOFT,
                                 CLI_MODE_FILE),
                .uid = session->cred.uid,
                .size = import->size,
                .mtime_ns = (uint64_t)import->mtime_ns}};
    uint8_t bytes[ORIGIN_MAX];
    int rc = cli_enter(session);

    args.stat_out = stat_out;
    if (rc == 0 && import->size > INT64_MAX)
        rc = cli_fail(session, -EFBIG, "import %s", name);
    if (rc == 0)
        rc = encode_origin(session, import->origin, bytes, &args.req.origin);
    return rc != 0
               ? rc
               : cli_name_act(session, "import", dir, name, import_name, &args);
}

int capstan_origin_set(struct capstan_session *session, uint64_t ino,
                       const struct capstan_origin *origin)
{
    struct proto_req_tier_set req = {.ino = ino, .what = PROTO_TIER_ORIGIN};
    uint8_t bytes[ORIGIN_MAX];
    int rc = encode_origin(session, origin, bytes, &req.origin);

    return rc != 0 ? rc : tier_set(session, &req, "origin", NULL);
}

int capstan_pin(struct capstan_session *session, uint64_t ino, bool is_pinned)
{
    const struct proto_req_tier_set req = {
        .ino = ino, .what = is_pinned ? PROTO_TIER_PIN : PROTO_TIER_UNPIN};

    return tier_set(session, &req, is_pinned ? "pin" : "unpin", NULL);
}

/*
 * Release, want.
 */

/* The bytes that a mover has fetched came from the repository. */
int cli_verify_original(struct capstan_session *session,
                        const struct cli_look *look)
{
    return look->is_own && look->stat.has_origin &&
                   look->inode.state == INODE_SEALED && look->inode.size > 0 &&
                   look->origin.fetched_ns == 0
               ? cli_verify_copies(session, &look->inode, CLI_VERIFY_ALL,
                                   "release")
               : 0;
}

int capstan_release(struct capstan_session *session, uint64_t ino,
                    unsigned flags)
{
    bool is_forced = (flags & CAPSTAN_RELEASE_FORCE) != 0;
    const struct proto_req_tier_set req = {
        .ino = ino,
        .what = is_forced ? PROTO_TIER_FORCE_RELEASE : PROTO_TIER_RELEASE};
    struct cli_look look;
    int rc = is_forced ? look_settled(session, ino, &look)
                       : look_at_all(session, ino, &look);

    if (rc == 0 && !is_forced && look.is_own && look.stat.has_origin &&
        look.columns.read_age_ns < IN_USE_NS)
        return cli_fail_said(session, -EBUSY, "the file is being read",
                             "release");
    if (rc == 0 && !(flags & CAPSTAN_RELEASE_UNCHECKED))
        rc = cli_verify_original(session, &look);
    if (rc == 0)
        rc = tier_set(session, &req, "release", &look.inode);
    if (rc != 0 || look.inode.state != INODE_ABSENT || look.inode.turn == 0)
        return rc;
    rc = cli_mark(session, &look.inode, PROTO_MARK_RELEASE, CLI_ALL_COLUMNS,
                  NULL);
    return rc == -ESTALE ? 0 : rc;
}

int capstan_want(struct capstan_session *session, uint64_t ino, unsigned flags)
{
    struct cli_want want = {0};
    struct cli_look look;
    int rc = cli_look_at_home(session, ino, &look); /* rights, and their pass */

    if (rc != 0 || !inode_is_sealed(&look.inode))
        return rc;
    want.may_thaw = inode_is_soft(&look.inode);
    cli_want_start(session, &want, ino, PROTO_OP_want,
                   (flags & CAPSTAN_WANT_WAIT) != 0);
    while (!cli_want_step(session, &want))
        cli_turn(session, want.ask_ns != UINT64_MAX ? want.ask_ns
                                                    : cli_deadline(session));
    return want.rc == 0 ? 0
                        : cli_fail_said(session, want.rc, want.text, "fetch");
}

/*
 * fsck.
 */

static int check_sealed(struct capstan_session *session, uint64_t ino,
                        struct cli_look *look, struct cli_verdict *verdict)
{
    int rc = cli_look_at_home(session, ino, look);
    bool is_absent = look->inode.state == INODE_ABSENT;

    *verdict =
        (struct cli_verdict){true, CAPSTAN_PROBLEM_ORIGIN, look->inode.turn};
    verdict->is_wrong = !inode_is_coded(&look->inode);
    if (rc != 0 || !verdict->is_wrong || (is_absent && !look->stat.has_origin))
        return rc;
    if (look->inode.state == INODE_SEALING) {
        verdict->kind = CAPSTAN_PROBLEM_SEALING;
        return 0;
    }
    if (is_absent
            ? look->inode.turn > 0 && !look->stat.is_queued && !look->has_parts
            : look->inode.size > 0)
        rc = look_at_columns(session, look);
    verdict->kind =
        is_absent ? CAPSTAN_PROBLEM_LEFTOVER : CAPSTAN_PROBLEM_UNSEALED;
    verdict->is_wrong =
        is_absent ? look->columns.size > 0 : look->columns.unsealed != 0;
    return rc;
}

/*
 * Check a sealed file for fsck. -EIO is no error here: the checks of records
 * and objects report unreadable data.
 */
int cli_tier_check(struct capstan_session *session, uint64_t ino,
                   struct cli_verdict *verdict_out)
{
    struct cli_look look;
    int rc = check_sealed(session, ino, &look, verdict_out);

    if (rc == -EIO && look.inode.ino != 0)
        verdict_out->is_wrong = false;
    return rc == -EIO ? 0 : rc;
}

int cli_tier_repair(struct capstan_session *session, uint64_t ino)
{
    struct cli_verdict verdict;
    struct cli_look look;
    int rc = check_sealed(session, ino, &look, &verdict);

    if (rc != 0 || !verdict.is_wrong)
        return rc;
    if (verdict.kind == CAPSTAN_PROBLEM_UNSEALED &&
        cli_mark(session, &look.inode, PROTO_MARK_RESEAL, look.columns.unsealed,
                 NULL) == 0)
        return 0;
    return capstan_release(session, ino, CAPSTAN_RELEASE_FORCE);
}
