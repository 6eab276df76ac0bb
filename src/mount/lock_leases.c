/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a request that meets no lock of this mount goes to the file's
 * home; once granted it enters the table, and the program is answered. The table
 * is told again every RENEW_NS, which also reclaims it after a takeover.
 *
 * A request that must wait asks again, after an eighth of its wait so far. The
 * kernel ends the locks of flock(2) only some time after close(2) has returned,
 * so even a request that may not block waits briefly for one that is closing. The
 * home knows a reader's flock(2) as closing from the start, which saves a request.
 *
 * An unlock or close is answered when the home knows of it, so that another mount
 * can take the lock next. A home that is silent for SILENT_NS is told later.
 *
 * Possible failure modes are: a lease that could not be renewed, or that the
 * home no longer knows (readers' shared locks of flock(2) are taken again, and
 * lock_ops.c checks the file; otherwise all locks of the file are lost, and the open
 * files that held them fail with EIO); a home that does not answer a new lock
 * (ENOLCK).
 */
#include "mount/lock_leases.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/table.h"
#include "mount/leases.h"

#include <capstan/mount.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define RENEW_NS (2 * NS_PER_SEC)
#define CLOSING_NS NS_PER_SEC
#define SILENT_NS (5 * NS_PER_SEC)
#define RETRY_MIN_NS (200 * NS_PER_US)
#define RETRY_MAX_NS (50 * NS_PER_MS)
#define TABLE_MAX (CAPSTAN_LOCKS_MAX - 1) /* one more is asked for */
#define LAPSED_NS                                                              \
    (LOCK_USER_LOST + 1)  /* a lease's end, until it is taken again */
#define DEADLOCK_STEPS 10 /* as Linux */

struct locked_file {
    struct lock_set set; /* its ino is the key */
    struct lock_records *saved;
    UT_hash_handle hh;
    struct lock_request *queue;
    struct capstan_lease_call *call; /* or NULL */
    enum capstan_locks_how how;      /* of that call */
    struct lock_request *current;    /* waits for it; or NULL */
    uint64_t sent_ns;
    uint64_t renew_ns;   /* when to tell the table; 0: no need */
    uint64_t closing_ns; /* when the marks of closing locks end */
};

void lock_request_free(struct lock_request *request)
{
    requests_end(request->requests, request->deferred);
    free(request);
}

static void finish(struct lock_request *request, int rc)
{
    if (request->verb == LOCK_SET && rc == 0) {
        leases_grant(request);
        return;
    }
    if (request->req != NULL)
        fs_reply(request->req,
                 request->verb == LOCK_CLOSE ? request->close_rc : rc);
    lock_request_free(request);
}

/*
 * Answer a LOCK_TEST, and free it. @param pid  0: a program of another mount.
 */
static void finish_test(struct lock_request *request,
                        const struct file_lock *conflict, pid_t pid)
{
    struct flock lock = {.l_type = F_UNLCK};

    if (conflict != NULL)
        lock = (struct flock){
            .l_type = conflict->flags & FILE_LOCK_SHARED ? F_RDLCK : F_WRLCK,
            .l_start = (off_t)conflict->first,
            .l_len = conflict->last >= INT64_MAX
                         ? 0
                         : (off_t)(conflict->last - conflict->first + 1),
            .l_pid = pid};
    fuse_reply_lock(request->req, &lock);
    lock_request_free(request);
}

/*
 * The table and its lease.
 */

static void tell_users(const struct locked_file *file, uint64_t until_ns)
{
    for (size_t i = 0; i < file->set.table.count; i++)
        atomic_store(&file->set.table.locks[i].user->until_ns, until_ns);
}

/*
 * Update the users' leases after a change; 0 for those that now hold nothing.
 * @param before  the users of the table before the change.
 */
static void retell_users(const struct locked_file *file,
                         struct lock_user *const *before, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        size_t at = 0;

        while (at < file->set.table.count &&
               file->set.table.locks[at].user != before[i])
            at++;
        if (at == file->set.table.count)
            atomic_store(&before[i]->until_ns, 0);
    }
    tell_users(file, file->set.until_ns);
}

static bool is_lost(const struct lock_request *request)
{
    return atomic_load(&request->lock.user->until_ns) == LOCK_USER_LOST;
}

static void wake_waiters(struct locked_file *file)
{
    struct lock_request *request;

    DL_FOREACH (file->queue, request)
        request->retry_ns = 0;
}

/* True if all locks of an open file are a reader's flock(2). */
static bool is_reader(const struct locked_file *file,
                      const struct lock_user *user)
{
    for (size_t i = 0; i < file->set.table.count; i++)
        if (file->set.table.locks[i].user == user &&
            !is_readers_flock(&file->set.table.locks[i]))
            return false;
    return true;
}

/* Apply a request to the table.
 * @return 1 if the home must hear of it, 0, or -ENOLCK. */
static int change_table(struct locked_file *file,
                        const struct lock_request *request)
{
    const struct held_lock *lock = &request->lock;
    struct lock_user *before[CAPSTAN_LOCKS_MAX];
    bool is_unlock = request->verb == LOCK_UNSET, shrinks;
    size_t count = file->set.table.count;
    int rc = 0;

    for (size_t i = 0; i < count; i++)
        before[i] = file->set.table.locks[i].user;
    if (request->verb == LOCK_CLOSE) {
        shrinks =
            lock_table_close(&file->set.table, lock->owner, lock->user) &&
            (file->set.table.count < count || !is_reader(file, lock->user));
        file->closing_ns = mount_now() + CLOSING_NS;
    } else if (request->verb == LOCK_RELEASE) {
        shrinks = lock_table_release(&file->set.table, lock->user);
    } else {
        shrinks = lock_table_would_shrink(&file->set.table, lock, is_unlock);
        rc = lock_table_set(&file->set.table, lock, is_unlock, TABLE_MAX);
    }
    retell_users(file, before, count);
    lock_records_save(file->saved, &file->set);
    if (shrinks)
        wake_waiters(file);
    return rc != 0 ? rc : shrinks;
}

static void lose(struct locked_file *file, const char *why)
{
    log_error("the locks on inode %#llx are lost: %s; the files that held them "
              "fail until they are opened again",
              (unsigned long long)file->set.ino, why);
    lock_records_lose(file->saved, &file->set);
    tell_users(file, LOCK_USER_LOST);
    file->set.table.count = 0;
    file->set.until_ns = 0;
    file->renew_ns = mount_now(); /* the home may have them yet */
    wake_waiters(file);
}

/* Handle the end of a file's lease. @return false: its locks are lost. */
static bool lapse(struct locked_file *file, const char *why)
{
    for (size_t i = 0; i < file->set.table.count; i++) {
        if (!is_readers_flock(&file->set.table.locks[i])) {
            lose(file, why);
            return false;
        }
        file->set.table.locks[i].user->lapses++;
    }
    file->set.until_ns = LAPSED_NS;
    lock_records_save(file->saved, &file->set);
    tell_users(file, LAPSED_NS);
    return true;
}

/*
 * Calls.
 */

static struct capstan_range_lock public_lock(const struct held_lock *lock)
{
    return (struct capstan_range_lock){
        lock->range.first, lock->range.last,
        lock->range.flags | (is_readers_flock(lock) ? FILE_LOCK_CLOSING : 0)};
}

/*
 * Start a call to the file's home.
 * @param request  waits for the call; NULL: none. It is answered on failure.
 */
static void start_call(struct lock_leases *all, struct locked_file *file,
                       enum capstan_locks_how how, struct lock_request *request)
{
    struct capstan_range_lock locks[CAPSTAN_LOCKS_MAX];
    struct capstan_locks set = {file->set.ino, how, locks, 0};

    for (size_t i = 0; how != CAPSTAN_LOCKS_TEST && i < file->set.table.count;
         i++)
        locks[set.count++] = public_lock(&file->set.table.locks[i]);
    if (how != CAPSTAN_LOCKS_KEEP && request != NULL)
        locks[set.count++] = public_lock(&request->lock);
    file->sent_ns = mount_now();
    file->how = how;
    if (how == CAPSTAN_LOCKS_KEEP)
        file->renew_ns =
            file->set.table.count > 0 ? file->sent_ns + RENEW_NS : 0;
    if (all->session != NULL && how == CAPSTAN_LOCKS_TAKE && request != NULL)
        capstan_session_set_caller(all->session, &request->caller);
    if (all->session != NULL &&
        capstan_locks_start(all->session, &set, &file->call) == 0)
        file->current = request;
    else if (request != NULL)
        finish(request, how == CAPSTAN_LOCKS_KEEP ? 0 : -ENOLCK);
}

static struct capstan_activity row_of(uint64_t ino,
                                      const struct held_lock *lock)
{
    struct capstan_activity row = {.ino = ino,
                                   .bytes = file_lock_length(&lock->range),
                                   .pid = (uint32_t)lock->pid};

    snprintf(row.operation, sizeof(row.operation), "%s",
             file_lock_kind(&lock->range));
    return row;
}

static struct capstan_activity row_of_waiter(const struct locked_file *file,
                                             const struct lock_request *request)
{
    const struct held_lock *holder =
        lock_table_find(&file->set.table, &request->lock);
    struct capstan_activity row = row_of(request->ino, &request->lock);

    row.caller = request->caller;
    row.stage = CAPSTAN_STAGE_LOCK;
    row.took_ns = row.stage_ns[CAPSTAN_STAGE_LOCK] =
        mount_now() - request->begun_ns;
    if (holder != NULL)
        snprintf(row.blocker, sizeof(row.blocker), "pid %d", (int)holder->pid);
    return row;
}

/* Remember a lock that is granted now, for lock_leases_list(). */
static void note_grant(struct lock_leases *all, const struct locked_file *file,
                       const struct lock_request *request)
{
    uint64_t at = mount_now();

    request->lock.user->uid = request->caller.user;
    if (at - request->begun_ns >= CAPSTAN_SLOW_NS)
        slow_requests_add(&all->slow, row_of_waiter(file, request), at);
}

/* Apply a request to the table, and answer it once the home knows. */
static void apply(struct lock_leases *all, struct locked_file *file,
                  struct lock_request *request)
{
    int rc = change_table(file, request);

    if (request->verb == LOCK_SET && rc >= 0)
        note_grant(all, file, request);
    if (rc > 0)
        start_call(all, file, CAPSTAN_LOCKS_KEEP, request);
    else
        finish(request, rc);
}

static void ask_later(struct locked_file *file, struct lock_request *request)
{
    uint64_t at = mount_now(),
             wait_ns = (at - request->begun_ns) / 8 + RETRY_MIN_NS;

    request->retry_ns = at + least(wait_ns, RETRY_MAX_NS);
    DL_APPEND(file->queue, request);
}

/* Drop the old lock of a flock(2) that cannot convert it, as Linux does. */
static bool drop_flock(struct locked_file *file,
                       const struct lock_request *request)
{
    struct lock_request unlock = {.verb = LOCK_UNSET, .lock = request->lock};

    if (!(request->lock.range.flags & FILE_LOCK_FLOCK) ||
        !lock_table_would_shrink(&file->set.table, &request->lock, true))
        return false;
    if (change_table(file, &unlock) > 0)
        file->renew_ns = mount_now();
    return true;
}

static void refuse(struct locked_file *file, struct lock_request *request,
                   const struct file_lock *conflict, pid_t pid)
{
    if (((conflict->flags & FILE_LOCK_CLOSING) &&
         mount_now() < request->begun_ns + CLOSING_NS) ||
        (request->verb == LOCK_SET &&
         (drop_flock(file, request) || request->is_blocking)))
        ask_later(file, request);
    else if (request->verb == LOCK_TEST)
        finish_test(request, conflict, pid);
    else
        finish(request, -EAGAIN);
}

static void renewed(struct locked_file *file)
{
    file->set.until_ns = file->sent_ns + CAPSTAN_LEASE_MS * NS_PER_MS;
    lock_records_renew(&file->set);
    tell_users(file, file->set.until_ns);
}

/* Handle the answer to a call that asked for a lock, or tested for one. */
static void take_verdict(struct lock_leases *all, struct locked_file *file,
                         struct lock_request *request, int rc,
                         const struct capstan_range_lock *theirs)
{
    struct file_lock conflict = {theirs->first, theirs->last, theirs->flags};

    if (rc == 0 && request->verb == LOCK_SET) {
        renewed(file);
        file->renew_ns = file->sent_ns + RENEW_NS;
    }
    if (rc == 0 && request->verb == LOCK_TEST) {
        finish_test(request, NULL, 0);
    } else if (rc == 0 && is_lost(request)) {
        finish(request, -EIO);
    } else if (rc == 0) {
        apply(all, file, request);
    } else if (rc == -EAGAIN) {
        refuse(file, request, &conflict, 0);
    } else if (rc == -EBUSY) {
        ask_later(file, request);
    } else {
        log_error("%s", capstan_session_error(all->session));
        file->renew_ns = mount_now(); /* the home may have granted it */
        finish(request, -ENOLCK);
    }
}

/* Handle the answer to a call that no program waits for: its program has left, or
 * it takes lapsed locks again. A renewal then tells what the home has granted. */
static void take_unawaited(struct locked_file *file, int rc,
                           const struct capstan_range_lock *theirs)
{
    bool is_taken = rc == -EAGAIN && !(theirs->flags & FILE_LOCK_CLOSING);

    if (file->set.until_ns == LAPSED_NS && (is_taken || rc == -ESTALE))
        lose(file, "another mount has locked the file meanwhile");
    file->renew_ns = mount_now() + (rc == 0 ? 0 : RETRY_MAX_NS);
}

static void take_answer(struct lock_leases *all, struct locked_file *file)
{
    struct lock_request *request = file->current;
    struct capstan_range_lock conflict = {0};
    int rc = capstan_lease_call_test(&file->call, &conflict);

    if (rc == -EINPROGRESS)
        return;
    file->current = NULL;
    if (file->how != CAPSTAN_LOCKS_KEEP && request == NULL) {
        take_unawaited(file, rc, &conflict);
        return;
    }
    if (file->how != CAPSTAN_LOCKS_KEEP) {
        /* A grant that took longer than its lease may be another's by now. */
        if (rc == 0 &&
            mount_now() >= file->sent_ns + CAPSTAN_LEASE_MS * NS_PER_MS / 2)
            rc = -EBUSY;
        take_verdict(all, file, request, rc, &conflict);
        return;
    }
    if (rc == 0)
        renewed(file);
    else if (rc == -ESTALE && file->set.table.count > 0 &&
             lapse(file, "the server no longer knows them"))
        start_call(all, file, CAPSTAN_LOCKS_TAKE, NULL);
    if (request != NULL)
        finish(request, 0);
}

/*
 * Requests.
 */

static const struct lock_request *waiter_of(const struct lock_leases *all,
                                            uint64_t owner)
{
    const struct lock_request *request;

    for (const struct locked_file *file = all->files; file != NULL;
         file = file->hh.next)
        DL_FOREACH (file->queue, request)
            if (request->waits_for_owner && request->lock.owner == owner &&
                request->retry_ns != 0)
                return request;
    return NULL;
}

/* True if waiting would deadlock among the programs of this mount. */
static bool would_deadlock(const struct lock_leases *all,
                           const struct lock_request *request)
{
    const struct lock_request *waiter = request;

    for (unsigned i = 0; waiter != NULL && i < DEADLOCK_STEPS; i++) {
        if (waiter->blocker == request->lock.owner)
            return true;
        waiter = waiter_of(all, waiter->blocker);
    }
    return false;
}

static void ask(struct lock_leases *all, struct locked_file *file,
                struct lock_request *request)
{
    const struct held_lock *held =
        lock_table_find(&file->set.table, &request->lock);
    bool is_test = request->verb == LOCK_TEST;

    request->waits_for_owner = held != NULL && request->is_blocking &&
                               !(held->range.flags & FILE_LOCK_FLOCK);
    request->blocker = held != NULL ? held->owner : 0;
    if (request->waits_for_owner && would_deadlock(all, request))
        finish(request, -EDEADLK);
    else if (held != NULL)
        refuse(file, request, &held->range, held->pid);
    else if (is_test)
        start_call(all, file, CAPSTAN_LOCKS_TEST, request);
    else if (lock_table_covers(&file->set.table, &request->lock))
        apply(all, file, request);
    else
        start_call(all, file, CAPSTAN_LOCKS_TAKE, request);
}

static bool is_release(const struct lock_request *request)
{
    return request->verb != LOCK_SET && request->verb != LOCK_TEST;
}

static void serve(struct lock_leases *all, struct locked_file *file,
                  struct lock_request *request)
{
    if (is_release(request))
        apply(all, file, request);
    else if (request->verb == LOCK_SET && is_lost(request))
        finish(request, -EIO);
    else if (fuse_req_interrupted(request->req))
        finish(request, -EINTR);
    else
        ask(all, file, request);
}

/* While the home is silent, answer releases and interrupted requests. */
static void serve_without_home(struct locked_file *file)
{
    struct lock_request *request = file->current, *next;

    if (request != NULL && (file->how == CAPSTAN_LOCKS_KEEP ||
                            fuse_req_interrupted(request->req))) {
        file->current = NULL;
        finish(request, file->how == CAPSTAN_LOCKS_KEEP ? 0 : -EINTR);
    }
    DL_FOREACH_SAFE (file->queue, request, next) {
        int rc = -EINTR;

        if (is_release(request))
            rc = change_table(file, request);
        else if (!fuse_req_interrupted(request->req))
            continue;
        if (rc > 0)
            file->renew_ns = mount_now();
        DL_DELETE(file->queue, request);
        finish(request, rc > 0 ? 0 : rc);
    }
}

static void end_closing(struct locked_file *file)
{
    file->closing_ns = 0;
    for (size_t i = 0; i < file->set.table.count; i++) {
        struct file_lock *range = &file->set.table.locks[i].range;

        if (range->flags & FILE_LOCK_CLOSING)
            file->renew_ns = mount_now();
        range->flags &= ~(uint32_t)FILE_LOCK_CLOSING;
    }
}

/*
 * Serve a file's due requests until one needs a call to the home.
 * @return when the next request is due.
 */
static uint64_t serve_queue(struct lock_leases *all, struct locked_file *file)
{
    struct lock_request *request;
    uint64_t at = mount_now(), next_ns;

    while (file->call == NULL) {
        if (file->renew_ns != 0 && file->renew_ns <= mount_now()) {
            start_call(all, file, CAPSTAN_LOCKS_KEEP, NULL);
            continue;
        }
        next_ns = UINT64_MAX;
        for (request = file->queue; request != NULL && request->retry_ns > at;
             request = request->next)
            next_ns = least(next_ns, request->retry_ns);
        if (request == NULL)
            return next_ns;
        DL_DELETE(file->queue, request);
        serve(all, file, request);
    }
    return UINT64_MAX;
}

static uint64_t step_file(struct lock_leases *all, struct locked_file *file,
                          uint64_t at)
{
    uint64_t next_ns = UINT64_MAX;

    if (file->set.table.count > 0 && file->set.until_ns > LAPSED_NS &&
        at >= file->set.until_ns)
        lapse(file, "their lease could not be renewed");
    if (file->closing_ns != 0 && at >= file->closing_ns)
        end_closing(file);
    if (file->call != NULL)
        take_answer(all, file);
    if (file->call != NULL && at >= file->sent_ns + SILENT_NS)
        serve_without_home(file);
    if (file->queue != NULL || (file->renew_ns != 0 && file->renew_ns <= at))
        next_ns = serve_queue(all, file);
    if (file->renew_ns != 0)
        next_ns = least(next_ns, file->renew_ns);
    return file->closing_ns != 0 ? least(next_ns, file->closing_ns) : next_ns;
}

static void file_free(struct lock_leases *all, struct locked_file *file)
{
    HASH_DELETE(hh, all->files, file);
    lock_records_drop(file->saved, &file->set);
    free(file->set.table.locks);
    free(file);
}

uint64_t lock_leases_step(struct lock_leases *all, bool *has_calls_out)
{
    struct locked_file *file, *next;
    uint64_t at = mount_now(), next_ns = UINT64_MAX;

    HASH_ITER (hh, all->files, file, next) {
        next_ns = least(next_ns, step_file(all, file, at));
        if (file->call != NULL)
            *has_calls_out = true;
        else if (file->set.table.count == 0 && file->queue == NULL &&
                 file->renew_ns == 0)
            file_free(all, file);
    }
    return next_ns;
}

/* @return NULL without memory. */
static struct locked_file *add_file(struct lock_leases *all,
                                    const struct lock_set *set)
{
    struct locked_file *file = mem_calloc(1, sizeof(*file));

    if (file == NULL)
        return NULL;
    *file = (struct locked_file){.set = *set, .saved = &all->saved};
    HASH_ADD(hh, all->files, set.ino, sizeof(set->ino), file);
    if (file->hh.tbl != NULL)
        return file;
    free(file);
    return NULL;
}

/* The home may have more than the table, so it is told at once. */
static int take_set(void *ctx, const struct lock_set *set)
{
    struct locked_file *file = add_file(ctx, set);

    if (file == NULL)
        return -ENOMEM;
    file->renew_ns = mount_now();
    file->closing_ns = mount_now() + CLOSING_NS;
    return 0;
}

int lock_leases_restore(struct lock_leases *all)
{
    return lock_records_init(&all->saved, all->fs, take_set, all);
}

void lock_leases_add(struct lock_leases *all, struct lock_request *request)
{
    struct locked_file *file;

    HASH_FIND(hh, all->files, &request->ino, sizeof(request->ino), file);
    if (file == NULL &&
        (request->verb == LOCK_SET || request->verb == LOCK_TEST) &&
        (file = add_file(all, &(struct lock_set){.ino = request->ino})) ==
            NULL) {
        finish(request, -ENOLCK);
        return;
    }
    request->begun_ns = mount_now();
    if (file != NULL)
        DL_APPEND(file->queue, request);
    else
        finish(request, 0);
}

void lock_leases_cancel(struct lock_leases *all)
{
    for (struct locked_file *file = all->files; file != NULL;
         file = file->hh.next)
        capstan_lease_call_cancel(&file->call);
}

/*
 * Listing.
 */

/* The table keeps no age: the file's home lists that. */
static struct capstan_activity row_of_holder(uint64_t ino,
                                             const struct held_lock *lock)
{
    struct capstan_activity row = row_of(ino, lock);

    row.caller.user = lock->user->uid;
    row.state = CAPSTAN_REQUEST_HELD;
    return row;
}

void lock_leases_list(const struct lock_leases *all, capstan_activity_fn *each,
                      void *ctx)
{
    const struct locked_file *file;
    struct capstan_activity row;
    unsigned count = 0;

    for (file = all->files; file != NULL; file = file->hh.next)
        for (const struct lock_request *at = file->queue; at != NULL;
             at = at->next)
            if (at->verb == LOCK_SET) {
                row = row_of_waiter(file, at);
                each(ctx, &row);
            }
    for (file = all->files; file != NULL; file = file->hh.next)
        for (size_t i = 0;
             i < file->set.table.count && count++ < CAPSTAN_REQUESTS_MAX; i++) {
            row = row_of_holder(file->set.ino, &file->set.table.locks[i]);
            each(ctx, &row);
        }
    slow_requests_list(&all->slow, mount_now(), each, ctx);
}
