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
#include "mount/slow_requests.h"
#include "mount/threads.h"

#include <capstan/mount.h>

#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include <utlist.h>

#define SLOW_NS CAPSTAN_SLOW_NS
#define FLUSH_NS                                                               \
    NS_PER_SEC /* a killed writer's files get so long to be synced */
#define WITHDRAW_NS NS_PER_SEC /* a change on a healthy cluster has ended */
#define SIGNAL_BIT(number) (1ull << ((number) - 1))
#define NOT_FATAL                                                              \
    (SIGNAL_BIT(SIGCHLD) | SIGNAL_BIT(SIGCONT) | SIGNAL_BIT(SIGURG) |          \
     SIGNAL_BIT(SIGWINCH) | SIGNAL_BIT(SIGSTOP) | SIGNAL_BIT(SIGTSTP) |        \
     SIGNAL_BIT(SIGTTIN) | SIGNAL_BIT(SIGTTOU))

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

/* Not /proc/PID/stat: reading that waits for an execve(2), which may wait for us. */
bool in_flight_is_killed(pid_t thread)
{
    unsigned long long pending = 0, handled = NOT_FATAL, set;
    char line[256];
    FILE *status;

    snprintf(line, sizeof(line), "/proc/%d/status", thread);
    status = fopen(line, "re");
    if (status == NULL)
        return false;
    while (fgets(line, sizeof(line), status) != NULL) {
        if (sscanf(line, "SigPnd: %llx", &set) == 1 ||
            sscanf(line, "ShdPnd: %llx", &set) == 1)
            pending |= set;
        else if (sscanf(line, "SigBlk: %llx", &set) == 1 ||
                 sscanf(line, "SigIgn: %llx", &set) == 1 ||
                 sscanf(line, "SigCgt: %llx", &set) == 1)
            handled |= set;
    }
    fclose(status);
    return (pending & ~handled) != 0;
}

static enum kind kind_of(uint32_t opcode, const struct fuse_open_in *open_in)
{
    switch (opcode) {
    case FUSE_OPEN:
        return open_in->flags & O_TRUNC ? KIND_CHANGE : KIND_QUERY;
    case FUSE_SETATTR:
    case FUSE_SYMLINK:
    case FUSE_MKNOD:
    case FUSE_MKDIR:
    case FUSE_UNLINK:
    case FUSE_RMDIR:
    case FUSE_RENAME:
    case FUSE_RENAME2:
    case FUSE_LINK:
    case FUSE_CREATE:
    case FUSE_WRITE:
    case FUSE_FALLOCATE:
    case FUSE_COPY_FILE_RANGE:
    case FUSE_SETXATTR:
    case FUSE_REMOVEXATTR:
        return KIND_CHANGE;
    case FUSE_FLUSH:
    case FUSE_FSYNC:
    case FUSE_FSYNCDIR:
        return KIND_SYNC;
    case FUSE_GETLK:
    case FUSE_SETLK:
    case FUSE_SETLKW:
        return KIND_LOCK;
    case FUSE_RELEASE:
    case FUSE_RELEASEDIR:
        return KIND_RELEASE;
    default:
        return KIND_QUERY;
    }
}

#define OP(NAME, name, name_at) [FUSE_##NAME] = {name, name_at}
#define NO_NAME SIZE_MAX

static const struct {
    const char *name;
    size_t name_at; /* of an entry's name, behind the header */
} operations[] = {
    OP(LOOKUP, "lookup", 0),
    OP(GETATTR, "getattr", NO_NAME),
    OP(SETATTR, "setattr", NO_NAME),
    OP(READLINK, "readlink", NO_NAME),
    OP(SYMLINK, "symlink", 0),
    OP(MKNOD, "mknod", sizeof(struct fuse_mknod_in)),
    OP(MKDIR, "mkdir", sizeof(struct fuse_mkdir_in)),
    OP(UNLINK, "unlink", 0),
    OP(RMDIR, "rmdir", 0),
    OP(RENAME, "rename", sizeof(struct fuse_rename_in)),
    OP(RENAME2, "rename", sizeof(struct fuse_rename2_in)),
    OP(LINK, "link", sizeof(struct fuse_link_in)),
    OP(CREATE, "create", sizeof(struct fuse_create_in)),
    OP(OPEN, "open", NO_NAME),
    OP(READ, "read", NO_NAME),
    OP(WRITE, "write", NO_NAME),
    OP(STATFS, "statfs", NO_NAME),
    OP(FLUSH, "close", NO_NAME),
    OP(RELEASE, "release", NO_NAME),
    OP(FSYNC, "fsync", NO_NAME),
    OP(FSYNCDIR, "fsync", NO_NAME),
    OP(OPENDIR, "opendir", NO_NAME),
    OP(READDIR, "readdir", NO_NAME),
    OP(READDIRPLUS, "readdir", NO_NAME),
    OP(GETXATTR, "getxattr", NO_NAME),
    OP(SETXATTR, "setxattr", NO_NAME),
    OP(ACCESS, "access", NO_NAME),
    OP(FALLOCATE, "fallocate", NO_NAME),
    OP(COPY_FILE_RANGE, "copy", NO_NAME),
};

static const char *operation_of(uint32_t opcode)
{
    return opcode < sizeof(operations) / sizeof(operations[0])
               ? operations[opcode].name
               : NULL;
}

static void take_name(struct in_flight_request *request, const char *message,
                      size_t len)
{
    size_t at = operation_of(request->opcode) != NULL
                    ? operations[request->opcode].name_at
                    : NO_NAME;

    if (at != NO_NAME && (at += sizeof(struct fuse_in_header)) < len)
        utf8_abridge(request->name, sizeof(request->name), message + at,
                     strnlen(message + at, len - at));
}

static void decode(struct in_flight_request *request, const void *message,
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

    memcpy(&in, message, len < sizeof(in) ? len : sizeof(in));
    *request = (struct in_flight_request){
        .unique = in.header.unique,
        .nodes = {in.header.nodeid, in.header.nodeid},
        .since_ns = clock_now(clock_real()),
        .thread = (pid_t)in.header.pid,
        .user = in.header.uid,
        .opcode = in.header.opcode,
        .kind = kind_of(in.header.opcode, &in.open)};
    if (in.header.opcode == FUSE_RENAME || in.header.opcode == FUSE_RENAME2)
        request->nodes[1] = in.rename.newdir;
    if (in.header.opcode == FUSE_READ || in.header.opcode == FUSE_WRITE)
        request->bytes = in.read.size;
    /* A write-back has the stores of all programs, whichever thread has begun it. */
    if (in.header.opcode == FUSE_WRITE &&
        (in.write.write_flags & FUSE_WRITE_CACHE))
        request->thread = 0;
    take_name(request, message, len);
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
    const char *operation = operation_of(request->opcode);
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
            in_flight_is_killed(request->thread) &&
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
