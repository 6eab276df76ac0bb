/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan ec encode | decode: a walk hands the files to threads, which leave an
 * order at each file's home. The command then asks the homes until all orders
 * are done or given up. Orders outlast the command.
 */
#include "admin/ec/files.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#include "admin/ec/targets.h"
#include "base/thread.h"
#include "console/progress.h"
#include "transfer/trees/workers.h"

#define JOBS 8
#define PAUSE_NS (100 * NS_PER_MS)
#define STALL_NS (600 * NS_PER_SEC)

enum outcome { DONE, QUEUED, SMALL, ABSENT, PLAIN, FAILED, OUTCOMES };

struct file {
    struct file *next;
    uint64_t ino, size;
    enum outcome outcome;
    char path[];
};

struct ordering {
    const struct ec_request *request;
    struct pool *pool;
    struct file *queued; /* threads write only the outcomes */
    struct progress progress;
    uint64_t files[OUTCOMES], bytes[OUTCOMES];
    atomic_bool is_cut_off; /* a server does not answer */
    bool has_told_wait;
    char wait
        [CAPSTAN_EC_FAILURE_MAX]; /* why a file's last try has ended, or "" */
};

int ec_walk(const struct ec_request *request, const struct walk *walk)
{
    struct capstan_stat stat;
    int rc = 0;

    for (int i = 0; i < request->npaths && !tool_interrupted(); i++) {
        const char *path = tool_remote(request->paths[i]);

        if (capstan_stat(request->session, path, &stat) != 0) {
            tool_session_error(request->session, path);
            rc = -1;
        } else if (stat.type != CAPSTAN_FILE &&
                   stat.type != CAPSTAN_DIRECTORY) {
            tool_error(path, "is not a regular file");
            rc = -1;
        } else if (stat.type == CAPSTAN_DIRECTORY && !request->is_recursive) {
            tool_error(path, "is a directory; -r takes the files in it");
            rc = -1;
        } else if (walk_from(walk, path, &stat) != 0) {
            rc = -1;
        }
    }
    return rc;
}

static void count(struct ordering *all, enum outcome outcome, uint64_t size)
{
    all->files[outcome]++;
    all->bytes[outcome] += size;
}

/*
 * Ordering.
 */

/* Order a file's copies. A plain file gets the order too, which clears the
 * failure of an earlier coding. */
static int order_decode(struct capstan_session *session, uint64_t ino,
                        bool *was_plain_out)
{
    struct capstan_ec_file before;
    int rc = capstan_ec_stat(session, ino, &before);

    *was_plain_out = rc == 0 && before.state == CAPSTAN_EC_PLAIN;
    return rc == -ETIMEDOUT ? rc : capstan_ec_decode(session, ino);
}

static int order_file(void *ctx, struct capstan_session *session, void *kit,
                      void *job)
{
    struct ordering *all = ctx;
    struct file *file = job;
    bool is_decode = all->request->is_decode, was_plain = false;
    int rc = all->is_cut_off ? -ECANCELED
             : is_decode     ? order_decode(session, file->ino, &was_plain)
                             : capstan_ec_encode(session, file->ino);

    file->outcome = rc == 0                       ? (was_plain ? PLAIN : QUEUED)
                    : rc == -EINVAL && !is_decode ? ABSENT
                                                  : FAILED;
    if (file->outcome == FAILED && rc != -ECANCELED)
        tool_session_error(session, file->path);
    if (rc == -ETIMEDOUT)
        all->is_cut_off = true;
    return 0;
}

static void drop_file(void *ctx, void *job)
{
    ((struct file *)job)->outcome = FAILED;
}

static bool is_stopped(void *ctx)
{
    return ((struct ordering *)ctx)->is_cut_off;
}

static int on_entry(void *ctx, const struct walk_entry *entry)
{
    size_t size = strlen(entry->path) + 1;
    struct ordering *all = ctx;
    struct file *file;

    if (entry->stat->type != CAPSTAN_FILE)
        return 0;
    if (entry->stat->size < CAPSTAN_EC_SIZE_MIN && !all->request->is_decode) {
        count(all, SMALL, entry->stat->size);
        return 0;
    }
    file = malloc(sizeof(*file) + size);
    if (file == NULL) {
        tool_error(entry->path, "%s", strerror(ENOMEM));
        count(all, FAILED, entry->stat->size);
        return 0;
    }
    file->ino = entry->stat->ino;
    file->size = entry->stat->size;
    memcpy(file->path, entry->path, size);
    LL_PREPEND(all->queued, file);
    progress_more(&all->progress, file->size);
    pool_add(all->pool, file);
    return 0;
}

/*
 * Waiting.
 */

/* Say why a file's last try has not succeeded, for the first such file.
 * @return true if a worker is writing the file's slices or copies. */
static bool see_queued(struct ordering *all, const struct file *file,
                       const struct capstan_ec_file *now)
{
    if (now->failure[0] != '\0' && !all->has_told_wait) {
        all->has_told_wait = true;
        progress_clear(&all->progress);
        tool_error(file->path, "waits: %s", now->failure);
    }
    if (now->failure[0] != '\0')
        memcpy(all->wait, now->failure, sizeof(all->wait));
    return now->is_claimed &&
           (now->ndrafts > 0 || now->state != CAPSTAN_EC_ENCODING);
}

/* Poll a file, and set DONE or FAILED.
 * @return true if done or being worked on. */
static bool look_at(struct ordering *all, struct file *file)
{
    struct capstan_session *session = all->request->session;
    bool is_decode = all->request->is_decode;
    struct capstan_ec_file now;
    int rc = capstan_ec_stat(session, file->ino, &now);

    if (rc == 0 && !now.has_leftover &&
        now.state == (is_decode ? CAPSTAN_EC_PLAIN : CAPSTAN_EC_CODED)) {
        file->outcome = DONE;
        return true;
    }
    if (rc == 0 && !now.has_failed &&
        now.state != (is_decode ? CAPSTAN_EC_CODED : CAPSTAN_EC_PLAIN))
        return see_queued(all, file, &now);
    progress_clear(&all->progress);
    if (rc != 0)
        tool_session_error(session, file->path);
    else
        tool_error(file->path, "%s",
                   now.has_failed ? now.failure
                                  : "another command has undone the order");
    all->is_cut_off = rc == -ETIMEDOUT;
    file->outcome = FAILED;
    return false;
}

/* Dequeue, count and free the files whose outcome is in the bit mask. */
static void take_out(struct ordering *all, unsigned outcomes)
{
    for (struct file **at = &all->queued, *file; (file = *at) != NULL;) {
        if ((outcomes >> file->outcome & 1) == 0) {
            at = &file->next;
            continue;
        }
        count(all, file->outcome, file->size);
        if (file->outcome == DONE)
            progress_add(&all->progress, file->size);
        *at = file->next;
        free(file);
    }
}

/* Poll the queued files until all have ended, or none progresses for STALL_NS.
 * Each pause is at least as long as the poll before it. */
static void await_all(struct ordering *all)
{
    uint64_t alive_ns = tool_now_ns();

    while (all->queued != NULL && !all->is_cut_off && !tool_interrupted()) {
        uint64_t start_ns = tool_now_ns(), pause_ns;

        all->wait[0] = '\0';
        for (struct file *file = all->queued;
             file != NULL && !all->is_cut_off && !tool_interrupted();
             file = file->next)
            if (file->outcome == QUEUED && look_at(all, file))
                alive_ns = tool_now_ns();
        take_out(all, ~(1u << QUEUED));
        if (tool_now_ns() - alive_ns > STALL_NS) {
            progress_clear(&all->progress);
            tool_error("ec",
                       "%s; the files stay queued: see `capstan ec status`",
                       all->wait[0] != '\0'
                           ? all->wait
                           : "no worker has taken a file for ten minutes");
            return;
        }
        pause_ns =
            all->queued != NULL ? PAUSE_NS + tool_now_ns() - start_ns : 0;
        thread_sleep(pause_ns);
    }
}

static void print_outcomes(const struct ordering *all)
{
    static const char *const keys[] = {"done",          "queued",
                                       "skipped_small", "skipped_absent",
                                       "skipped_plain", "failed"};
    const char *const words[] = {all->request->is_decode ? "decoded" : "coded",
                                 "queued",
                                 "skipped: below 1 MiB",
                                 "skipped: absent",
                                 "skipped: not coded",
                                 "failed"};
    struct json json;

    for (unsigned i = 0; !all->request->is_json && i < OUTCOMES; i++) {
        if (all->files[i] > 0 || i == (all->request->is_left ? QUEUED : DONE))
            printf("%" PRIu64 " file%s (%s) %s\n", all->files[i],
                   all->files[i] == 1 ? "" : "s", SIZE_TEXT(all->bytes[i]),
                   words[i]);
    }
    if (!all->request->is_json)
        return;
    json_start(&json);
    for (unsigned i = 0; i < OUTCOMES; i++) {
        json_open(&json, keys[i], '{');
        json_number(&json, "files", all->files[i]);
        json_number(&json, "bytes", all->bytes[i]);
        json_close(&json, '}');
    }
    json_end(&json);
}

static bool is_enabled(struct capstan_session *session)
{
    struct cluster *map = ec_current_map(session);
    bool is = map == NULL || map->coding.data_slices != 0;

    cluster_destroy(&map);
    if (!is)
        tool_error("ec",
                   "is not enabled: an administrator runs `capstan ec enable`");
    return is;
}

int ec_order(const struct ec_request *request)
{
    struct ordering all = {.request = request};
    const struct pool_ops ops = {.place = &request->place,
                                 .ctx = &all,
                                 .work = order_file,
                                 .drop = drop_file};
    const struct walk walk = {.session = request->session,
                              .depth_max = UINT_MAX,
                              .is_whole_needed = true,
                              .found = on_entry,
                              .is_stopped = is_stopped,
                              .ctx = &all};
    int rc;

    if ((!request->is_decode && !is_enabled(request->session)) ||
        pool_start(&ops, request->is_recursive ? JOBS : 1, request->session,
                   &all.pool) != 0)
        return TOOL_FAILED;
    if (!request->is_left)
        progress_start(&all.progress, 0);
    rc = ec_walk(request, &walk);
    rc |= pool_end(&all.pool);
    if (!request->is_left) {
        await_all(&all);
        progress_stop(&all.progress);
    }
    take_out(&all, UINT_MAX);
    print_outcomes(&all);
    return rc != 0 || all.files[FAILED] > 0 ||
                   (all.files[QUEUED] > 0 && !request->is_left)
               ? TOOL_FAILED
               : TOOL_OK;
}
