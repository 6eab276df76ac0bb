/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The size query.
 *
 * The happy path: GETATTR tells inode, and size and time of the home's object;
 * of a stuffed file that is all. Else every other used column is asked at once, and
 * the size is the farthest end that any column sees. A directory's targets are
 * asked at the same time as its home.
 *
 * Possible failure modes are: the inode is gone (a removed file); a target does
 * not answer (the size is unknown then, never guessed); a column is absent,
 * though the home has no seal (-EIO).
 */
#include "client/io/size.h"

#include "base/mem.h"
#include "base/rng.h"
#include "client/grants/grants.h"
#include "client/io/open_file.h"
#include "client/paths/leased_files.h"

#include <stdio.h>
#include <stdlib.h>

void cli_size_start(struct capstan_session *session, struct cli_size *size,
                    uint64_t deadline_ns)
{
    const struct cli_found *leased;

    size->deadline_ns = deadline_ns;
    size->calls = NULL;
    size->unasked = NULL;
    size->ncalls = 0;
    size->failed = NULL;
    size->rc = 0;
    size->has_met_absent = false;
    size->size = size->object_ns = size->entries = size->subdirs = 0;
    size->digest = size->token = 0;
    size->getattr = (struct cli_call){.target = cli_home(session, size->ino),
                                      .opcode = PROTO_OP_getattr,
                                      .is_done = true};
    if (!size->has_found &&
        (leased = leased_files_find(session, size->ino)) != NULL) {
        size->found = *leased;
        size->has_found = true;
    }
    if (size->has_found)
        return;
    size->getattr.req.getattr.ino = size->ino;
    if (cluster_target(session->cluster, size->getattr.target) == NULL)
        size->getattr.rc = -ESTALE;
    else
        cli_call_start(session, &size->getattr, deadline_ns);
}

static bool end(struct cli_size *size, int rc, const struct cli_call *failed)
{
    size->rc = rc;
    size->failed = failed;
    return true;
}

/*
 * Files.
 */

uint64_t cli_column_digest(unsigned column, uint64_t size, uint64_t mtime_ns)
{
    if (size == 0 && mtime_ns == 0)
        return 0;
    return rng_mix(rng_mix(rng_mix(mtime_ns) ^ size) ^ column);
}

static void see_column(struct cli_size *size, unsigned column,
                       uint64_t object_size, uint64_t mtime_ns)
{
    const struct layout *layout = &size->inode.layout;
    uint64_t end_seen = object_size;

    if (layout->is_striped)
        end_seen = layout_file_end(layout->stripe_size, layout->width, column,
                                   object_size);
    if (end_seen > size->size)
        size->size = end_seen;
    if (mtime_ns > size->object_ns)
        size->object_ns = mtime_ns;
    size->digest += cli_column_digest(column, object_size, mtime_ns);
}

static bool make_calls(struct cli_size *size, unsigned n)
{
    size->calls = mem_calloc(n, sizeof(*size->calls));
    if (size->calls != NULL)
        size->ncalls = n;
    return size->calls != NULL;
}

static void ask_columns(struct capstan_session *session, struct cli_size *size)
{
    for (unsigned i = 0; i < size->ncalls; i++) {
        size->calls[i].target = size->inode.layout.targets[i + 1];
        size->calls[i].opcode = PROTO_OP_obj_stat;
        size->calls[i].req.obj_stat.ino = size->inode.ino;
        cli_call_start(session, &size->calls[i], size->deadline_ns);
    }
}

static bool end_file(struct cli_size *size)
{
    size->token = inode_token(&size->inode, size->object_ns, size->digest);
    inode_take_time(&size->inode, size->object_ns);
    return end(size, 0, NULL);
}

static bool see_file(struct capstan_session *session, struct cli_size *size)
{
    const struct layout *layout = &size->inode.layout;

    if (layout->width == 0)
        return end(size, -ERR_PROTOCOL, NULL);
    if (cli_layout_known(session, layout) != 0)
        return end(size, -ERR_CLUSTER, NULL);
    if (inode_is_sealed(&size->inode)) {
        size->size = size->inode.size;
        return end_file(size);
    }
    see_column(size, 0, size->found.object_size, size->found.object_mtime_ns);
    if (layout_used(layout) == 1)
        return end_file(size);
    if (!make_calls(size, layout_used(layout) - 1u))
        return end(size, -ENOMEM, NULL);
    ask_columns(session, size);
    return false;
}

/*
 * Directories.
 */

/* Ask the targets that are known by now. @return true if the query has ended. */
static bool ask_dir(struct capstan_session *session, struct cli_size *size)
{
    unsigned count = part_set_count(&size->unasked->due);

    free(size->calls);
    size->calls = NULL;
    size->ncalls = 0;
    if (count == 0) {
        size->inode.nlink += (uint32_t)size->subdirs;
        size->token = (uint32_t)rng_mix(size->digest ^
                                        (uint64_t)size->found.inode.ctime_ns);
        return end(size, 0, NULL);
    }
    if (!make_calls(size, count))
        return end(size, -ENOMEM, NULL);
    for (unsigned i = 0; i < count; i++) {
        dir_targets_next(session, size->unasked, &size->calls[i]);
        cli_call_start(session, &size->calls[i], size->deadline_ns);
    }
    return false;
}

/* Ask a splitting directory's first part, with a listing in the same bundle if that pays. */
static bool ask_first_part(struct capstan_session *session,
                           struct cli_size *size)
{
    struct cli_call *calls;

    if (!make_calls(size, 2))
        return end(size, -ENOMEM, NULL);
    calls = size->calls;
    dir_targets_next(session, size->unasked, &calls[0]);
    if (cred_may(&session->cred, &size->inode, CRED_READ) != 0 ||
        !cli_grants_list_early(session, &calls[0], &calls[1])) {
        size->ncalls = 1;
        cli_call_start(session, &calls[0], size->deadline_ns);
        return false;
    }
    rpc_set_burst(session->rpc, true);
    cli_call_start(session, &calls[0], size->deadline_ns);
    cli_call_start(session, &calls[1], size->deadline_ns);
    rpc_set_burst(session->rpc, false);
    return false;
}

static bool see_dir(struct capstan_session *session, struct cli_size *size)
{
    size->unasked = mem_grow(NULL, 1, sizeof(*size->unasked));
    if (size->unasked == NULL)
        return end(size, -ENOMEM, NULL);
    dir_targets_init(session, size->inode.ino, size->unasked);
    return (ino_is_splitting(size->inode.ino) ? ask_first_part
                                              : ask_dir)(session, size);
}

static void see_state(struct cli_size *size,
                      const struct proto_rep_dir_state *rep)
{
    struct inode *inode = &size->inode;

    /* Setting a time resets changed_ns, so any change replaces a future one. */
    if (rep->changed_ns != 0 && ((int64_t)rep->changed_ns > inode->mtime_ns ||
                                 inode->mtime_ns > inode->ctime_ns))
        inode->mtime_ns = (int64_t)rep->changed_ns;
    if (rep->changed_ns != 0 && (int64_t)rep->changed_ns > inode->ctime_ns)
        inode->ctime_ns = (int64_t)rep->changed_ns;
    if (!ino_is_splitting(inode->ino))
        size->digest = rng_mix(size->digest ^ rep->changed_ns);
    else if (rep->changed_ns != 0) /* so a split changes no token */
        size->digest += rng_mix(rep->changed_ns);
    size->entries += rep->entries;
    size->subdirs += rep->subdirs;
}

/* GETATTR has ended. True: so has everything. */
static bool see_inode(struct capstan_session *session, struct cli_size *size)
{
    const struct proto_rep_getattr *rep = &size->getattr.rep.getattr;

    if (size->getattr.rc != 0)
        return end(size, size->getattr.rc, &size->getattr);
    if (size->getattr.rpc.deadline_ns > size->deadline_ns) /* it has queued */
        size->deadline_ns = size->getattr.rpc.deadline_ns;
    if (!size->has_found) {
        size->found.inode = rep->inode;
        size->found.object_size = rep->object_size;
        size->found.object_mtime_ns = rep->object_mtime_ns;
    }
    size->inode = size->found.inode;
    if (size->inode.type == INODE_FILE)
        return see_file(session, size);
    if (size->inode.type == INODE_DIR)
        return see_dir(session, size);
    size->size = size->inode.type == INODE_SYMLINK ? size->inode.special : 0;
    return end(size, 0, NULL);
}

/*
 * A column is absent. Its home seals the file before that, so the record knows
 * the size by now, unless the home has gone back to an earlier state.
 */
static bool see_absent(struct capstan_session *session, struct cli_size *size,
                       struct cli_call *call)
{
    if (size->has_met_absent) {
        call->rc = -EIO;
        snprintf(call->rpc.text, sizeof(call->rpc.text), CLI_RECORD_LOST);
        return end(size, call->rc, call);
    }
    cli_size_stop(session, size);
    size->has_found = false;
    cli_size_start(session, size, size->deadline_ns);
    size->has_met_absent = true;
    return false;
}

bool cli_size_step(struct capstan_session *session, struct cli_size *size)
{
    struct cli_call *call;
    unsigned i;

    if (!size->getattr.is_done)
        return false;
    if (size->calls == NULL)
        return see_inode(session, size);
    for (i = 0; i < size->ncalls; i++)
        if (!size->calls[i].is_done)
            return false;
    for (i = 0; i < size->ncalls; i++) {
        call = &size->calls[i];
        if (call->is_pinned) /* a listing, for the cache */
            continue;
        if (call->rc == -ERR_ABSENT)
            return see_absent(session, size, call);
        if (call->rc != 0)
            return end(size, call->rc, call);
        if (size->inode.type == INODE_DIR) {
            see_state(size, &call->rep.dir_state);
            dir_targets_see(session, size->unasked, call);
        } else {
            see_column(size, i + 1, call->rep.obj_stat.size,
                       call->rep.obj_stat.mtime_ns);
        }
    }
    return size->inode.type == INODE_FILE ? end_file(size)
                                          : ask_dir(session, size);
}

void cli_size_stop(struct capstan_session *session, struct cli_size *size)
{
    unsigned i;

    cli_call_stop(session, &size->getattr);
    for (i = 0; i < size->ncalls; i++)
        cli_call_stop(session, &size->calls[i]);
    free(size->calls);
    free(size->unasked);
    size->calls = NULL;
    size->unasked = NULL;
    size->ncalls = 0;
    size->failed = NULL;
}

/* The first that has not answered. */
static struct cli_call *silent_call(struct cli_size *size)
{
    if (!size->getattr.is_done)
        return &size->getattr;
    for (unsigned i = 0; i < size->ncalls; i++)
        if (!size->calls[i].is_done)
            return &size->calls[i];
    return NULL;
}

/* The deadline has passed, but what has come, or ended, by then counts. */
static void end_late(struct capstan_session *session, struct cli_size *size)
{
    struct cli_call *call;

    cli_progress(session);
    if (cli_size_step(session, size))
        return;
    call = silent_call(size);
    if (call != NULL)
        cli_call_stop(session, call);
    end(size, -ETIMEDOUT, call);
}

int cli_size_run(struct capstan_session *session, struct cli_size *size,
                 uint64_t deadline_ns, const char *what)
{
    cli_size_start(session, size, deadline_ns);
    while (!cli_size_step(session, size)) {
        const struct cli_call *call;

        cli_turn(session, deadline_ns);
        call = silent_call(size);
        if (call != NULL && call->rpc.deadline_ns > deadline_ns)
            deadline_ns = call->rpc.deadline_ns;
        if (call == NULL || clock_now(session->clock) <= deadline_ns)
            continue;
        end_late(session, size);
        break;
    }
    if (size->failed != NULL)
        cli_call_fail(session, size->failed, what);
    else if (size->rc != 0)
        cli_fail(session, size->rc, "%s", what);
    cli_size_stop(session, size);
    return size->rc;
}
