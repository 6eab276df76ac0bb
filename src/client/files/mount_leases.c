/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Asynchronous calls for a mount's leases: file locks (FILE_LOCKS), open files
 * (KEEP_OPEN), and the version of a file that was just locked. The caller keeps
 * the state of its locks, and renews them.
 */
#include "client/files/mount_leases.h"

#include "base/array.h"
#include "base/mem.h"
#include "client/files/file.h"

#include <assert.h>
#include <endian.h>
#include <stdlib.h>

static_assert(CAPSTAN_LOCKS_MAX == PROTO_LOCKS_MAX &&
                  CAPSTAN_LOCK_SHARED == FILE_LOCK_SHARED &&
                  CAPSTAN_LOCK_FLOCK == FILE_LOCK_FLOCK &&
                  CAPSTAN_LOCK_CLOSING == FILE_LOCK_CLOSING &&
                  (int)CAPSTAN_LOCKS_KEEP == PROTO_LOCKS_KEEP &&
                  (int)CAPSTAN_LOCKS_TEST == PROTO_LOCKS_TEST,
              "the values travel");
static_assert(CAPSTAN_LEASE_MS * NS_PER_MS < PROTO_MOUNT_LEASE_NS,
              "a lease ends here first");

void capstan_session_set_mount(struct capstan_session *session)
{
    rpc_be_mount(session->rpc, 0);
}

void capstan_session_lease_entries(struct capstan_session *session,
                                   uint64_t mount, unsigned ms)
{
    rpc_be_mount(session->rpc, mount);
    session->mount_lease_ms =
        ms < PROTO_ENTRY_LEASE_MS ? ms : PROTO_ENTRY_LEASE_MS;
}

void capstan_session_ignore_own_changes(struct capstan_session *session,
                                        uint64_t mount)
{
    rpc_be_mount(session->rpc, mount);
    rpc_know_own_changes(session->rpc);
}

void capstan_session_on_request(struct capstan_session *session,
                                void (*will_ask)(void))
{
    session->will_ask = will_ask;
}

void capstan_session_expect_victim(struct capstan_session *session,
                                   uint64_t ino)
{
    session->mount_victim = ino;
}

uint64_t capstan_entry_lease_ns(const struct capstan_session *session)
{
    uint64_t now = clock_now(session->clock);

    return session->mount_leased_ns > now ? session->mount_leased_ns - now : 0;
}

static struct capstan_lease_call *call_create(struct capstan_session *session,
                                              size_t len)
{
    struct capstan_lease_call *call = mem_calloc(1, sizeof(*call) + len);

    if (call != NULL)
        call->session = session;
    return call;
}

/* Allocate room for `count` calls. On failure free `call`, and return false. */
static bool make_calls(struct capstan_lease_call *call, size_t count)
{
    call->calls = mem_calloc(count + 1, sizeof(*call->calls));
    if (call->calls != NULL)
        return true;
    free(call);
    return false;
}

void capstan_lease_call_cancel(struct capstan_lease_call **call_p)
{
    struct capstan_lease_call *call = *call_p;

    if (call == NULL)
        return;
    for (size_t i = 0; i < call->ncalls; i++)
        cli_call_stop(call->session, &call->calls[i]);
    if (call->size_out != NULL)
        cli_size_stop(call->session, &call->size);
    free(call->calls);
    free(call);
    *call_p = NULL;
}

/* Go on from the answer of a file's home to its columns. */
static int ask_versions(struct capstan_lease_call *call)
{
    const struct inode inode = call->calls->rep.getattr.inode;
    unsigned count = layout_used(&inode.layout);
    struct cli_call *calls;

    if (inode.type != INODE_FILE ||
        cli_layout_known(call->session, &inode.layout) != 0)
        return cli_fail(call->session, -ERR_CLUSTER, "version");
    calls = mem_calloc(count, sizeof(*calls));
    if (calls == NULL)
        return cli_fail(call->session, -ENOMEM, "version");
    free(call->calls);
    call->calls = calls;
    call->ncalls = count;
    cli_versions_start(call->session, &inode, calls, count,
                       cli_deadline(call->session));
    return -EINPROGRESS;
}

int capstan_version_start(struct capstan_session *session, uint64_t ino,
                          uint64_t *version_out,
                          struct capstan_lease_call **call_out)
{
    struct capstan_lease_call *call;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (!cli_has_home(session, ino))
        return cli_fail(session, -ESTALE, "version");
    call = call_create(session, 0);
    if (call == NULL || !make_calls(call, 1))
        return cli_fail(session, -ENOMEM, "version");
    call->version_out = version_out;
    call->calls[call->ncalls++] =
        (struct cli_call){.target = cli_home(session, ino),
                          .opcode = PROTO_OP_getattr,
                          .req.getattr.ino = ino};
    cli_call_start(session, call->calls, cli_deadline(session));
    *call_out = call;
    return 0;
}

int capstan_size_start(struct capstan_session *session, uint64_t ino,
                       uint64_t *size_out, struct capstan_lease_call **call_out)
{
    struct capstan_lease_call *call;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    call = call_create(session, 0);
    if (call == NULL)
        return cli_fail(session, -ENOMEM, "size");
    call->size_out = size_out;
    call->size.ino = ino;
    cli_size_start(session, &call->size, cli_deadline(session));
    *call_out = call;
    return 0;
}

static int test_size(struct capstan_lease_call **call_p)
{
    struct capstan_lease_call *call = *call_p;
    int rc = 0;

    if (!cli_size_step(call->session, &call->size))
        return -EINPROGRESS;
    if (call->size.rc == 0)
        *call->size_out = call->size.size;
    else
        rc = cli_fail(call->session, call->size.rc, "size");
    capstan_lease_call_cancel(call_p);
    return rc;
}

bool cli_lease_call_has_ended(const struct capstan_lease_call *call)
{
    for (size_t i = 0; i < call->ncalls; i++)
        if (!call->calls[i].is_done)
            return false;
    return true;
}

int capstan_lease_call_test(struct capstan_lease_call **call_p,
                            struct capstan_range_lock *conflict_out)
{
    struct capstan_lease_call *call = *call_p;
    int rc = 0;

    if (call->size_out != NULL)
        return test_size(call_p);
    if (!cli_lease_call_has_ended(call))
        return -EINPROGRESS;
    for (size_t i = 0; rc == 0 && i < call->ncalls; i++)
        if (call->calls[i].rc != 0)
            rc = cli_call_fail(call->session, &call->calls[i], "lease");
    if (rc == 0 && call->calls->opcode == PROTO_OP_getattr)
        rc = ask_versions(call);
    if (rc == -EINPROGRESS)
        return rc;
    if (rc == 0 && call->version_out != NULL)
        *call->version_out =
            cli_version_fold(call->calls, (unsigned)call->ncalls);
    if (rc == -EAGAIN && conflict_out != NULL)
        *conflict_out = (struct capstan_range_lock){
            call->conflict.first, call->conflict.last, call->conflict.flags};
    capstan_lease_call_cancel(call_p);
    return rc;
}

static int take_outcome(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *conflict = &rep->file_locks.conflict;
    struct wire_in in = {conflict->data, conflict->data + conflict->len};
    struct capstan_lease_call *call = ctx;

    switch (rep->file_locks.outcome) {
    case PROTO_LOCKS_GRANTED:
        return 0;
    case PROTO_LOCKS_CONFLICT:
        return file_lock_get(&in, &call->conflict) ? -EAGAIN : -ERR_PROTOCOL;
    default:
        return -EBUSY;
    }
}

int capstan_locks_start(struct capstan_session *session,
                        const struct capstan_locks *locks,
                        struct capstan_lease_call **call_out)
{
    uint32_t len = (uint32_t)locks->count * PROTO_LOCK_SIZE;
    struct capstan_lease_call *call;
    struct wire_out out;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (locks->count > CAPSTAN_LOCKS_MAX)
        return cli_fail(session, -ENOLCK, "more than %u locks on one file",
                        CAPSTAN_LOCKS_MAX);
    if (!cli_has_home(session, locks->ino))
        return cli_fail(session, -ESTALE, "locks");
    call = call_create(session, len);
    if (call == NULL || !make_calls(call, 1))
        return cli_fail(session, -ENOMEM, "locks");
    out =
        (struct wire_out){(uint8_t *)call->bytes, (uint8_t *)call->bytes + len};
    for (size_t i = 0; i < locks->count; i++)
        file_lock_put(&out, &(struct file_lock){locks->locks[i].first,
                                                locks->locks[i].last,
                                                locks->locks[i].flags});
    call->calls[call->ncalls++] = (struct cli_call){
        .target = cli_home(session, locks->ino),
        .opcode = PROTO_OP_file_locks,
        .req.file_locks = {locks->ino,
                           (uint8_t)locks->how,
                           {(const uint8_t *)call->bytes, len}},
        .take = take_outcome,
        .take_ctx = call};
    cli_call_start(session, call->calls, cli_deadline(session));
    *call_out = call;
    return 0;
}

/*
 * Count how many of the sorted inode numbers go into the next message. A HOLD has
 * room for the pass of only one file.
 */
static size_t batch_size(enum cli_inos_what what, const uint64_t *inos,
                         size_t count)
{
    size_t n = 1;

    while (what == CLI_INOS_REPORT && n < count && n < PROTO_KEEP_OPEN_MAX &&
           ino_target(inos[n]) == ino_target(inos[0]))
        n++;
    return n;
}

static void start_batch(struct capstan_lease_call *call,
                        enum cli_inos_what what, uint64_t *inos, size_t n)
{
    struct proto_bytes bytes = {(const uint8_t *)inos, (uint32_t)n * 8};
    struct cli_call *next = &call->calls[call->ncalls++];

    next->target = cli_home(call->session, inos[0]);
    next->opcode = what == CLI_INOS_REPORT ? PROTO_OP_keep_open : PROTO_OP_hold;
    if (what == CLI_INOS_REPORT)
        next->req.keep_open.inos = bytes;
    else
        next->req.hold = (struct proto_req_hold){bytes, what == CLI_INOS_DROP};
    for (size_t i = 0; i < n; i++)
        inos[i] = htole64(inos[i]);
    cli_call_start(call->session, next, cli_deadline(call->session));
}

struct capstan_lease_call *cli_inos_start(struct capstan_session *session,
                                          enum cli_inos_what what,
                                          const uint64_t *inos, size_t count)
{
    struct capstan_lease_call *call =
        call_create(session, count * sizeof(*inos));
    size_t kept = 0, nbatches = 0;

    if (call == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++)
        if (cli_has_home(session, inos[i]))
            call->bytes[kept++] = inos[i];
    qsort(call->bytes, kept, sizeof(*inos), array_by_number);
    for (size_t at = 0; at < kept; nbatches++)
        at += batch_size(what, call->bytes + at, kept - at);
    if (!make_calls(call, nbatches))
        return NULL;
    for (size_t at = 0, n; at < kept; at += n) {
        n = batch_size(what, call->bytes + at, kept - at);
        start_batch(call, what, call->bytes + at, n);
    }
    return call;
}

static int tell_homes(struct capstan_session *session, enum cli_inos_what what,
                      const uint64_t *inos, size_t count,
                      struct capstan_lease_call **call_out)
{
    struct capstan_lease_call *call;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    call = cli_inos_start(session, what, inos, count);
    if (call == NULL)
        return cli_fail(session, -ENOMEM, "open files");
    *call_out = call;
    return 0;
}

int capstan_keep_open_start(struct capstan_session *session,
                            const uint64_t *inos, size_t count,
                            struct capstan_lease_call **call_out)
{
    return tell_homes(session, CLI_INOS_REPORT, inos, count, call_out);
}

int capstan_keep_closed_start(struct capstan_session *session,
                              const uint64_t *inos, size_t count,
                              struct capstan_lease_call **call_out)
{
    return tell_homes(session, CLI_INOS_DROP, inos, count, call_out);
}
