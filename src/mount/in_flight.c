/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The table is a list, oldest first. The watcher looks at it ten times a second,
 * and sleeps while the mount is idle.
 *
 * It writes its answer to the device itself, since libfuse would free the request
 * that the worker still uses. The kernel refuses the second answer with ENOENT,
 * which libfuse takes for an interrupted request.
 */
#include "mount/in_flight.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/utf8.h"
#include "mount/procs.h"
#include "mount/slow_requests.h"
#include "mount/threads.h"

#include <capstan/mount.h>

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <utlist.h>

#define SLOW_NS CAPSTAN_SLOW_NS
#define FLUSH_NS                                                               \
    NS_PER_SEC /* a killed writer's files get so long to be synced */
#define WITHDRAW_NS NS_PER_SEC /* a change on a healthy cluster has ended */

enum kind {
    KIND_QUERY,  /* waits for no other request */
    KIND_SYNC,   /* waits for abandoned changes */
    KIND_CHANGE, /* waits for them too */
    KIND_LOCK, /* waits for all; once begun, the thread of leases answers it */
    KIND_RELEASE, /* waits for all; no program waits for it */
};

struct in_flight {
    struct in_flight_config config;
    pthread_t watcher;
    pthread_mutex_t lock; /* guards the rest, and the requests */
    pthread_cond_t
        ended; /* an abandoned request has, or a queued one is abandoned */
    pthread_cond_t wake;
    struct in_flight_request *requests;
    unsigned nabandoned;
    bool is_active; /* a request has come since the watcher's last look */
    bool is_asleep;
    bool is_ending;
    struct slow_requests slow;
};

#define NAME_AFTER(arguments)                                                  \
    .name_at = sizeof(struct fuse_in_header) + sizeof(struct arguments)
#define NAME_FIRST .name_at = sizeof(struct fuse_in_header)

/* The entry of an opcode that is not listed is all 0. */
static const struct operation {
    const char *name;
    enum kind kind;
    bool is_short;
    size_t name_at; /* of an entry's name in the request; or 0 */
} operations[] = {
    [FUSE_LOOKUP] = {"lookup", .is_short = true, NAME_FIRST},
    [FUSE_FORGET] = {.is_short = true},
    [FUSE_BATCH_FORGET] = {.is_short = true},
    [FUSE_IOCTL] = {.is_short = true},
    [FUSE_GETATTR] = {"getattr", .is_short = true},
    [FUSE_READLINK] = {"readlink", .is_short = true},
    [FUSE_OPEN] = {"open", .is_short = true},
    [FUSE_READ] = {"read", .is_short = true},
    [FUSE_OPENDIR] = {"opendir", .is_short = true},
    [FUSE_GETXATTR] = {"getxattr", .is_short = true},
    [FUSE_ACCESS] = {"access", .is_short = true},
    [FUSE_READDIR] = {.name = "readdir"},
    [FUSE_STATFS] = {.name = "statfs"},
    [FUSE_SETATTR] = {"setattr", .kind = KIND_CHANGE},
    [FUSE_SYMLINK] = {"symlink", KIND_CHANGE, NAME_FIRST},
    [FUSE_MKNOD] = {"mknod", KIND_CHANGE, NAME_AFTER(fuse_mknod_in)},
    [FUSE_MKDIR] = {"mkdir", KIND_CHANGE, NAME_AFTER(fuse_mkdir_in)},
    [FUSE_UNLINK] = {"unlink", KIND_CHANGE, NAME_FIRST},
    [FUSE_RMDIR] = {"rmdir", KIND_CHANGE, NAME_FIRST},
    [FUSE_RENAME] = {"rename", KIND_CHANGE, NAME_AFTER(fuse_rename_in)},
    [FUSE_RENAME2] = {"rename", KIND_CHANGE, NAME_AFTER(fuse_rename2_in)},
    [FUSE_LINK] = {"link", KIND_CHANGE, NAME_AFTER(fuse_link_in)},
    [FUSE_CREATE] = {"create", KIND_CHANGE, NAME_AFTER(fuse_create_in)},
    [FUSE_WRITE] = {"write", .kind = KIND_CHANGE},
    [FUSE_FALLOCATE] = {"fallocate", .kind = KIND_CHANGE},
    [FUSE_COPY_FILE_RANGE] = {"copy", .kind = KIND_CHANGE},
    [FUSE_SETXATTR] = {"setxattr", .kind = KIND_CHANGE},
    [FUSE_REMOVEXATTR] = {.kind = KIND_CHANGE},
    [FUSE_FLUSH] = {"close", KIND_SYNC, .is_short = true},
    [FUSE_FSYNC] = {"fsync", .kind = KIND_SYNC},
    [FUSE_FSYNCDIR] = {"fsync", .kind = KIND_SYNC},
    [FUSE_GETLK] = {.kind = KIND_LOCK},
    [FUSE_SETLK] = {.kind = KIND_LOCK},
    [FUSE_SETLKW] = {.kind = KIND_LOCK},
    [FUSE_RELEASE] = {"release", KIND_RELEASE, .is_short = true},
    [FUSE_RELEASEDIR] = {.kind = KIND_RELEASE, .is_short = true},
};

static const struct operation *operation_of(uint32_t opcode)
{
    return &operations[opcode < sizeof(operations) / sizeof(*operations)
                           ? opcode
                           : 0];
}

static void decode(struct in_flight_request *request, const char *message,
                   size_t len)
{
    struct {
        struct fuse_in_header header;
        union {
            struct fuse_open_in open;
            struct fuse_read_in read; /* begins as fuse_write_in */
            struct fuse_write_in write;
            struct fuse_rename_in rename;
            struct fuse_copy_file_range_in copy;
        };
    } in = {0};
    const struct operation *operation;

    memcpy(&in, message, len < sizeof(in) ? len : sizeof(in));
    operation = operation_of(in.header.opcode);
    *request = (struct in_flight_request){
        .unique = in.header.unique,
        .nodes = {in.header.nodeid, in.header.nodeid},
        .since_ns = clock_now(clock_real()),
        .thread = (pid_t)in.header.pid,
        .user = in.header.uid,
        .opcode = in.header.opcode,
        .kind = operation->kind,
        .is_short = operation->is_short};
    if (in.header.opcode == FUSE_OPEN && (in.open.flags & O_TRUNC))
        request->kind = KIND_CHANGE;
    if (in.header.opcode == FUSE_RENAME || in.header.opcode == FUSE_RENAME2)
        request->nodes[1] = in.rename.newdir;
    if (in.header.opcode == FUSE_READ || in.header.opcode == FUSE_WRITE)
        request->bytes = in.read.size;
    /* A write-back has the stores of all programs, whichever thread has begun it. */
    if (in.header.opcode == FUSE_WRITE &&
        (in.write.write_flags & FUSE_WRITE_CACHE))
        request->thread = 0;
    if (operation->name_at != 0 && operation->name_at < len)
        utf8_abridge(
            request->name, sizeof(request->name), message + operation->name_at,
            strnlen(message + operation->name_at, len - operation->name_at));
    if (in.header.opcode == FUSE_COPY_FILE_RANGE)
        request->nodes[1] = in.copy.nodeid_out;
}

static bool has_node(const struct in_flight_request *request, uint64_t node)
{
    return request->nodes[0] == node || request->nodes[1] == node;
}

static bool must_wait(const struct in_flight *table,
                      const struct in_flight_request *request)
{
    if (table->nabandoned == 0 || request->kind == KIND_QUERY)
        return false;
    for (const struct in_flight_request *older = table->requests;
         older != request; older = older->next)
        if (older->is_abandoned &&
            (older->kind == KIND_CHANGE || request->kind >= KIND_LOCK) &&
            (has_node(older, request->nodes[0]) ||
             has_node(older, request->nodes[1])))
            return true;
    return false;
}

/* A FLUSH is served even for a killed program, for it ends that program's locks. */
static bool is_wanted(const struct in_flight_request *request)
{
    return !request->is_abandoned || request->opcode == FUSE_FLUSH;
}

bool in_flight_begin(struct in_flight *table, struct in_flight_request *request,
                     struct capstan_session *session, const void *message,
                     size_t len)
{
    bool is_due;

    decode(request, message, len);
    request->session = session;
    pthread_mutex_lock(&table->lock);
    DL_APPEND(table->requests, request);
    table->is_active = true;
    if (table->is_asleep)
        pthread_cond_signal(&table->wake);
    request->is_queued = must_wait(table, request);
    if (request->is_queued) {
        pthread_mutex_unlock(&table->lock);
        table->config.will_wait();
        pthread_mutex_lock(&table->lock);
        while (is_wanted(request) && must_wait(table, request))
            pthread_cond_wait(&table->ended, &table->lock);
        request->is_queued = false;
    }
    is_due = is_wanted(request);
    pthread_mutex_unlock(&table->lock);
    return is_due;
}

static struct capstan_activity describe(const struct in_flight_request *request,
                                        uint64_t now_ns)
{
    const char *operation = operation_of(request->opcode)->name;
    struct capstan_activity row = {.ino = request->nodes[0],
                                   .bytes = request->bytes,
                                   .took_ns = now_ns - request->since_ns,
                                   .caller.user = request->user,
                                   .pid = (uint32_t)request->thread,
                                   .stage = request->is_queued
                                                ? CAPSTAN_STAGE_QUEUE
                                                : CAPSTAN_STAGE_SERVERS};

    row.stage_ns[row.stage] = row.took_ns;
    snprintf(row.operation, sizeof(row.operation), "%s",
             operation != NULL ? operation : "other");
    memcpy(row.name, request->name, sizeof(row.name));
    return row;
}

void in_flight_list(struct in_flight *table, capstan_activity_fn *each,
                    void *ctx)
{
    struct capstan_activity row;
    uint64_t now_ns;

    pthread_mutex_lock(&table->lock);
    now_ns = clock_now(clock_real());
    for (const struct in_flight_request *at = table->requests; at != NULL;
         at = at->next) {
        row = describe(at, now_ns);
        if (at->opcode != FUSE_GETXATTR || row.took_ns >= SLOW_NS)
            each(ctx, &row);
    }
    slow_requests_list(&table->slow, now_ns, each, ctx);
    pthread_mutex_unlock(&table->lock);
}

/* With the lock held. */
static void keep_if_slow(struct in_flight *table,
                         const struct in_flight_request *request,
                         uint64_t now_ns)
{
    struct capstan_activity row;

    if (now_ns - request->since_ns < SLOW_NS)
        return;
    row = describe(request, now_ns);
    row.caller.job = request->job;
    slow_requests_add(&table->slow, row, now_ns);
}

static void log_request(const struct in_flight_request *request,
                        uint64_t now_ns)
{
    struct capstan_activity row = describe(request, now_ns);

    log_debug("%s %#llx%s%s, %llu bytes, for process %u: %.3f ms",
              row.operation, (unsigned long long)row.ino,
              row.name[0] != '\0' ? "/" : "", log_plain(row.name),
              (unsigned long long)row.bytes, row.pid,
              (double)row.took_ns / 1e6);
}

void in_flight_end(struct in_flight *table, struct in_flight_request *request)
{
    uint64_t now_ns = clock_now(clock_real());

    if (log_enabled(LOG_LEVEL_DEBUG))
        log_request(request, now_ns);
    pthread_mutex_lock(&table->lock);
    keep_if_slow(table, request, now_ns);
    DL_DELETE(table->requests, request);
    if (request->withdrawn_ns != 0)
        capstan_session_withdraw(request->session, false);
    if (request->is_abandoned) {
        table->nabandoned--;
        pthread_cond_broadcast(&table->ended);
    }
    pthread_mutex_unlock(&table->lock);
}

static bool may_abandon(const struct in_flight_request *request,
                        uint64_t age_ns)
{
    return !request->is_abandoned && request->kind != KIND_RELEASE &&
           (request->kind != KIND_LOCK || request->is_queued) &&
           (request->opcode != FUSE_FLUSH || age_ns >= FLUSH_NS);
}

/* The write fails if the worker has answered already. */
static void abandon(struct in_flight *table, struct in_flight_request *request)
{
    const struct fuse_out_header answer = {
        .len = sizeof(answer), .error = -EINTR, .unique = request->unique};

    if (write(table->config.device, &answer, sizeof(answer)) < 0)
        return;
    request->is_abandoned = true;
    table->nabandoned++;
    pthread_cond_broadcast(&table->ended);
}

/* Withdraw a killed program's change. @return true once it cannot take effect. */
static bool withdraw(struct in_flight_request *request, uint64_t now_ns)
{
    if (request->withdrawn_ns == 0 && now_ns - request->since_ns >= WITHDRAW_NS)
        request->withdrawn_ns =
            now_ns + capstan_session_withdraw(request->session, true);
    return request->withdrawn_ns != 0 && now_ns >= request->withdrawn_ns;
}

/* Abandon the slow requests of killed programs. @return how many are slow. */
static unsigned look(struct in_flight *table)
{
    uint64_t now_ns = clock_now(clock_real());
    struct in_flight_request *request;
    unsigned nslow = 0;

    DL_FOREACH (table->requests, request) {
        if (request->since_ns + SLOW_NS > now_ns)
            break;
        nslow++;
        if (may_abandon(request, now_ns - request->since_ns) &&
            procs_is_killed(request->thread) &&
            (request->kind != KIND_CHANGE || request->is_queued ||
             withdraw(request, now_ns)))
            abandon(table, request);
    }
    return nslow;
}

static void *watch(void *ctx)
{
    struct in_flight *table = ctx;
    unsigned nslow;

    pthread_mutex_lock(&table->lock);
    while (!table->is_ending) {
        table->is_asleep = !table->is_active && table->requests == NULL;
        table->is_active = false;
        if (table->is_asleep)
            pthread_cond_wait(&table->wake, &table->lock);
        else
            cond_wait_for(&table->wake, &table->lock, SLOW_NS);
        table->is_asleep = false;
        nslow = look(table);
        pthread_mutex_unlock(&table->lock);
        table->config.slow(table->config.ctx, nslow);
        pthread_mutex_lock(&table->lock);
    }
    pthread_mutex_unlock(&table->lock);
    return NULL;
}

int in_flight_create(const struct in_flight_config *config,
                     struct in_flight **table_out)
{
    struct in_flight *table = mem_calloc(1, sizeof(*table));
    int rc;

    if (table == NULL)
        return -ENOMEM;
    *table = (struct in_flight){.config = *config,
                                .lock = PTHREAD_MUTEX_INITIALIZER,
                                .ended = PTHREAD_COND_INITIALIZER};
    thread_cond_init(&table->wake);
    rc = -pthread_create(&table->watcher, NULL, watch, table);
    if (rc != 0)
        free(table);
    else
        *table_out = table;
    return rc;
}

void in_flight_destroy(struct in_flight **table_p)
{
    struct in_flight *table = *table_p;

    if (table == NULL)
        return;
    *table_p = NULL;
    pthread_mutex_lock(&table->lock);
    table->is_ending = true;
    pthread_cond_signal(&table->wake);
    pthread_mutex_unlock(&table->lock);
    pthread_join(table->watcher, NULL);
    free(table);
}
