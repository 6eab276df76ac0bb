/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A survey lists the present files and asks each for its last read. It runs
 * when something may have to go, and once a minute. A file that arrives during
 * one may be counted twice: so `arrived` holds fetches back, but never makes a
 * file go.
 *
 * Servers count reads in memory, until the owner asks. So every survey asks for
 * the unread files: after a restart they would be kept as if they had never
 * been read.
 */
#include "agents/mover/eviction.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/mem.h"
#include "admin/status/look.h"
#include "admin/status/trash.h"

/* What a target refuses to use (server/data/space.h), or a third of it. */
#define RESERVE ((uint64_t)64 << 20)
#define END_MS 3000
#define IDLE_SEC 600
#define SPARE_SEC 3 /* a reader that has waited for a file reads it sooner */
#define SURVEY_EVERY_NS (60 * NS_PER_SEC)
#define PATIENCE_NS (15 * NS_PER_SEC) /* of a fetch, while nothing moves */
#define CALM_NS (5 * NS_PER_SEC)      /* without a fetch: nothing thrashes */
#define WASTED_SHARE 2 /* less than this part of a file was read: hardly read */

struct file {
    uint64_t ino, size;
    int64_t used_ns;
    bool is_pinned, is_unread, is_kept, is_finished, is_old;
    bool is_spare; /* kept, but it can go as the last resort */
};

struct survey {
    struct file *files; /* the least recently read first */
    size_t count, room;
};

static uint64_t less(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint64_t mark(const struct eviction *eviction, uint64_t percent)
{
    return eviction->space / 100 * percent +
           eviction->space % 100 * percent / 100;
}

struct devices {
    uint64_t free;    /* what can be written until the fullest target is full */
    uint64_t lacking; /* what has to go so that refused writes fit */
};

/* Add one target's free and lacking space to the totals. Files are spread
 * evenly, so each target takes only what the fullest one takes. */
static void see_target(const struct capstan_answer *answers, size_t count,
                       size_t i, struct devices *all)
{
    uint64_t total = look_value(&answers[i], "space_total"), sharing = 1;
    uint64_t device = look_value(&answers[i], "file_system");
    uint64_t unused = look_value(&answers[i], "space_free");
    uint64_t wanted = look_value(&answers[i], "space_wanted");
    uint64_t reserve = total / 3 < RESERVE ? total / 3 : RESERVE;
    uint64_t left = less(unused, reserve), lacking;

    for (size_t j = 0; j < count && device != 0; j++)
        if (j != i && look_value(&answers[j], "file_system") == device) {
            sharing++;
            wanted += look_value(&answers[j], "space_wanted");
        }
    if (look_value(&answers[i], "is_full") != 0)
        left = 0;
    if (total > 0 && left / sharing * count < all->free)
        all->free = left / sharing * count;
    lacking = wanted > 0 ? less(wanted + reserve, unused) * count / sharing : 0;
    if (lacking > all->lacking)
        all->lacking = lacking;
}

static int measure_devices(struct capstan_session *session, struct devices *all)
{
    size_t count = capstan_target_count(session);
    struct capstan_answer *answers = look_create(session, count);
    int rc = answers != NULL ? capstan_cluster_counters(session, answers, count)
                             : -1;

    *all = (struct devices){.free = UINT64_MAX / 4};
    for (size_t i = 0; rc == 0 && i < count; i++)
        see_target(answers, count, i, all);
    if (rc == 0) /* it yields to fetches */
        all->free += trash_summarize(answers, count).bytes;
    free(answers);
    return rc;
}

int eviction_free_bytes(struct capstan_session *session, uint64_t *bytes_out)
{
    struct devices devices;

    if (measure_devices(session, &devices) != 0)
        return -1;
    *bytes_out = devices.free;
    return 0;
}

/* Recompute `space`, the bytes that files with an origin may use. Our bytes are
 * counted first, so that those written meanwhile do not count as both ours and
 * free. Nothing is released for a write that would not fit anyway. */
static int measure(struct eviction *eviction, struct capstan_session *session)
{
    uint64_t ours, limit = eviction->options->space;
    struct devices devices;

    pthread_mutex_lock(&eviction->lock);
    ours = eviction->present + eviction->arrived + eviction->written;
    pthread_mutex_unlock(&eviction->lock);
    if (measure_devices(session, &devices) != 0)
        return -1;
    pthread_mutex_lock(&eviction->lock);
    eviction->is_pressed =
        devices.lacking > 0 && devices.lacking <= less(ours, eviction->pinned);
    eviction->space =
        (eviction->is_pressed ? ours - devices.lacking : ours + devices.free) /
        10 * 9;
    if (limit != 0 && eviction->space > limit)
        eviction->space = limit;
    eviction->rounds++;
    pthread_mutex_unlock(&eviction->lock);
    return 0;
}

static int add_file(void *ctx, const struct capstan_tier_entry *entry)
{
    struct survey *survey = ctx;

    if (entry->is_absent || entry->size == 0)
        return 0;
    if (mem_reserve(&survey->files, &survey->room, survey->count + 1,
                    sizeof(*survey->files)) != 0)
        return -ENOMEM;
    survey->files[survey->count++] =
        (struct file){.ino = entry->ino,
                      .size = entry->size,
                      .is_pinned = entry->is_pinned,
                      .is_unread = entry->is_unread,
                      .is_kept = true};
    return 0;
}

static bool is_older(int64_t stamp_ns, uint64_t age_sec)
{
    return (int64_t)clock_wall(clock_real()) - stamp_ns >=
           (int64_t)(age_sec * NS_PER_SEC);
}

/* True if this mover can check files in that repository. The mover of a
 * directory knows no S3 endpoint, and would ask AWS. */
static bool can_ask(const struct mover_options *options, const char *repository)
{
    return repository[0] == '/' || options->repository[0] != '/';
}

static void classify_file(const struct mover_options *options,
                          const struct capstan_tier_stat *st, struct file *file)
{
    file->used_ns = st->used_ns;
    file->is_kept =
        (st->is_unread && !is_older(st->fetched_ns, options->keep_unread)) ||
        !can_ask(options, st->origin.repository);
    file->is_spare = options->is_of_job && st->is_unread && !st->is_pinned &&
                     is_older(st->fetched_ns, SPARE_SEC) &&
                     can_ask(options, st->origin.repository);
    file->is_finished = st->is_unread || st->read_bytes >= st->size ||
                        st->fetched_ns == 0 || is_older(st->used_ns, IDLE_SEC);
    file->is_old = options->release_after != 0 &&
                   is_older(st->used_ns, options->release_after) &&
                   strcmp(st->origin.repository, options->repository) == 0;
}

static int by_last_read(const void *a_p, const void *b_p)
{
    const struct file *a = a_p, *b = b_p;

    return (a->used_ns > b->used_ns) - (a->used_ns < b->used_ns);
}

static int survey_read(struct eviction *eviction,
                       struct capstan_session *session, bool is_deep,
                       uint64_t until_ns, struct survey *survey)
{
    uint64_t present = 0, finished = 0, pinned = 0, newer = 0, seen;
    struct capstan_tier_stat st;

    pthread_mutex_lock(&eviction->lock);
    seen = eviction->arrived - eviction->ending;
    pthread_mutex_unlock(&eviction->lock);
    if (capstan_tier_list(session, NULL, add_file, survey) != 0)
        return -1;
    for (size_t i = 0; i < survey->count && tool_now_ns() < until_ns; i++)
        if ((survey->files[i].is_unread ||
             (is_deep && !survey->files[i].is_pinned && !tool_interrupted())) &&
            capstan_tier_stat(session, survey->files[i].ino, &st) == 0)
            classify_file(eviction->options, &st, &survey->files[i]);
    ARRAY_SORT(survey->files, survey->count, by_last_read);
    for (size_t i = survey->count; i-- > 0;) {
        struct file *file = &survey->files[i];

        file->is_finished = !file->is_kept &&
                            (file->is_finished || newer > eviction->space / 2);
        newer += file->is_kept ? 0 : file->size;
        present += file->size;
        finished += file->is_finished ? file->size : 0;
        pinned += file->is_pinned ? file->size : 0;
    }
    pthread_mutex_lock(&eviction->lock);
    eviction->arrived -= seen;
    eviction->present = present;
    eviction->finished = finished;
    eviction->pinned = pinned;
    pthread_mutex_unlock(&eviction->lock);
    return 0;
}

/* Account for a released file. The caller holds the lock. */
static void note_release(struct eviction *eviction, uint64_t ino,
                         const struct capstan_tier_stat *st)
{
    memmove(eviction->wasted + 1, eviction->wasted,
            sizeof(eviction->wasted) - sizeof(*eviction->wasted));
    eviction->wasted[0] = ino;
    if (st->read_bytes >= st->size / WASTED_SHARE)
        eviction->nwasted = 0;
    else if (eviction->nwasted < EVICTION_WASTED_MAX)
        eviction->nwasted++;
    eviction->present -= st->size;
    eviction->moved_ns = tool_now_ns();
}

/* True if this fetch would complete a third round of a few files that displace
 * each other. The caller holds the lock. */
static bool thrashes(const struct eviction *eviction, uint64_t ino)
{
    unsigned distinct = 0;
    bool is_among = false;

    for (unsigned i = 0; i < eviction->nwasted; i++) {
        unsigned first = 0;

        while (eviction->wasted[first] != eviction->wasted[i])
            first++;
        distinct += first == i;
        is_among |= eviction->wasted[i] == ino;
        if (is_among && distinct > 1 && i + 1 >= 3 * distinct - 2)
            return true;
    }
    return false;
}

/* Drop a file's bytes from the cluster, if its origin still has them.
 * @return 0, -EBUSY (it is being read), or why it has to stay. */
static int release(struct eviction *eviction, struct capstan_session *session,
                   struct origin_checker *checker, const struct file *file)
{
    uint64_t start_ns = tool_now_ns();
    struct capstan_tier_stat st;
    int rc = capstan_tier_stat(session, file->ino, &st);

    if (rc == 0 && st.state == CAPSTAN_ABSENT) /* another mover was quicker */
        eviction_count(eviction, &eviction->present, 0 - file->size);
    if (rc != 0 || st.is_pinned || st.state != CAPSTAN_SEALED)
        return -ENOENT;
    if (st.used_ns > file->used_ns)
        return -EBUSY;
    rc = origin_check(checker, &st);
    if (rc == -EBADMSG) {
        /* The next survey reads it again, so that one has to wait. */
        eviction->survey_took_ns += tool_now_ns() - start_ns;
        mover_log("kept: %s; `capstan tier archive` makes another",
                  checker->error);
    }
    if (rc == -ENOMEDIUM && !eviction->has_told_of_cold)
        mover_log("kept, as all such files: %s", checker->error);
    eviction->has_told_of_cold |= rc == -ENOMEDIUM;
    if (rc == 0)
        rc = capstan_release(session, file->ino,
                             st.is_unread ? CAPSTAN_RELEASE_FORCE : 0);
    if (rc == -EHOSTDOWN && !eviction->has_told_of_copy)
        mover_log("kept, as all such files: %s",
                  capstan_session_error(session));
    eviction->has_told_of_copy |= rc == -EHOSTDOWN;
    if (rc == 0)
        mover_log("released %" PRIu64 " %s", file->size, st.origin.key);
    pthread_mutex_lock(&eviction->lock);
    if (rc != -EBUSY && file->is_finished)
        eviction->finished -= file->size;
    if (rc == 0)
        note_release(eviction, file->ino, &st);
    pthread_mutex_unlock(&eviction->lock);
    return rc;
}

/* True if the file is to be released now.
 * @param is_draining  the high mark was passed; kept up to date. */
static bool must_go(struct eviction *eviction, const struct file *file,
                    bool *is_draining)
{
    uint64_t needed;
    bool is_urgent;

    pthread_mutex_lock(&eviction->lock);
    needed = eviction->present + eviction->incoming + eviction->awaited;
    is_urgent = (eviction->awaited > 0 || eviction->is_pressed) &&
                needed > eviction->space;
    *is_draining = needed + eviction->waiting >
                   mark(eviction, *is_draining ? eviction->options->low
                                               : eviction->options->high);
    pthread_mutex_unlock(&eviction->lock);
    if (file->is_kept)
        return is_urgent && file->is_spare;
    return file->is_old || is_urgent || (*is_draining && file->is_finished);
}

static void release_due(struct eviction *eviction,
                        struct capstan_session *session,
                        const struct survey *survey)
{
    struct origin_checker checker = {
        .options = mover_repo_options(eviction->options, tool_interrupted)};
    bool is_draining = false;

    for (size_t i = 0; i < survey->count && !tool_interrupted(); i++)
        if (!survey->files[i].is_kept &&
            must_go(eviction, &survey->files[i], &is_draining))
            release(eviction, session, &checker, &survey->files[i]);
    /* The newest prefetch is needed last. */
    for (size_t i = survey->count; i-- > 0 && !tool_interrupted();)
        if (survey->files[i].is_kept &&
            must_go(eviction, &survey->files[i], &is_draining))
            release(eviction, session, &checker, &survey->files[i]);
    origin_checker_reset(&checker);
}

/* True if a file may have to be released, or a queued prefetch lacks room. */
static bool is_tight(struct eviction *eviction, struct capstan_session *session)
{
    struct capstan_tier_summary queue;
    bool is_high;

    pthread_mutex_lock(&eviction->lock);
    is_high = eviction->present + eviction->arrived + eviction->incoming >
              mark(eviction, eviction->options->high);
    pthread_mutex_unlock(&eviction->lock);
    return is_high || (capstan_tier_summary(session, &queue) == 0 &&
                       queue.queued > queue.fetching + queue.unserved &&
                       eviction_prefetch_bytes(eviction) < queue.queued_bytes);
}

static int make_room(struct eviction *eviction, struct capstan_session *session,
                     bool is_deep)
{
    uint64_t start_ns = tool_now_ns();
    struct survey survey = {.count = 0};
    int rc = survey_read(eviction, session, is_deep, UINT64_MAX, &survey);

    eviction->survey_took_ns = tool_now_ns() - start_ns;
    if (rc == 0 && (rc = measure(eviction, session)) == 0)
        release_due(eviction, session, &survey);
    eviction->surveyed_ns = tool_now_ns();
    free(survey.files);
    return rc;
}

/* Measure the space and, when due, survey and release files. Unless a fetch
 * waits, surveys take a fifth of the time at most, and become rarer the longer
 * nothing has moved. */
int eviction_tend(struct eviction *eviction, struct capstan_session *session)
{
    uint64_t age_ns = eviction->options->release_after * NS_PER_SEC / 2;
    uint64_t now_ns = tool_now_ns(), since_ns = now_ns - eviction->surveyed_ns;
    uint64_t pause_ns;
    bool is_waited_for;

    pthread_mutex_lock(&eviction->lock);
    is_waited_for = eviction->waiting + eviction->awaited > 0;
    pause_ns = less(now_ns, eviction->moved_ns) / 10;
    pthread_mutex_unlock(&eviction->lock);
    if (!is_waited_for &&
        now_ns - eviction->measured_ns <
            (pause_ns < NS_PER_SEC ? NS_PER_SEC / 5 : NS_PER_SEC))
        return 0;
    eviction->measured_ns = now_ns;
    if (measure(eviction, session) != 0)
        return -1;
    if (is_waited_for || (eviction->is_pressed && since_ns >= NS_PER_SEC / 5))
        return make_room(eviction, session, true);
    if (since_ns < 4 * eviction->survey_took_ns)
        return 0;
    if (age_ns != 0 && since_ns >= age_ns)
        return make_room(eviction, session, true);
    if (since_ns >= SURVEY_EVERY_NS || eviction->surveyed_ns == 0)
        return make_room(eviction, session,
                         age_ns != 0 || is_tight(eviction, session));
    return since_ns >= pause_ns && is_tight(eviction, session)
               ? make_room(eviction, session, true)
               : 0;
}

void eviction_end(struct eviction *eviction, struct capstan_session *session)
{
    struct survey survey = {.count = 0};

    capstan_session_set_timeout(session, END_MS);
    survey_read(eviction, session, false, tool_now_ns() + END_MS * NS_PER_MS,
                &survey);
    free(survey.files);
}

uint64_t eviction_prefetch_bytes(struct eviction *eviction)
{
    uint64_t bytes;

    pthread_mutex_lock(&eviction->lock);
    bytes = less(mark(eviction, eviction->options->high) + eviction->finished,
                 eviction->present + eviction->arrived + eviction->incoming +
                     eviction->waiting + eviction->awaited);
    pthread_mutex_unlock(&eviction->lock);
    return bytes;
}

int eviction_enter(struct eviction *eviction,
                   const struct capstan_fetch_info *fetch, uint64_t bytes,
                   bool is_refused, bool (*is_stopped)(void))
{
    bool is_awaited = fetch->is_awaited;
    uint64_t *queue = is_awaited ? &eviction->awaited : &eviction->waiting;
    uint64_t patience_ns = is_awaited ? PATIENCE_NS : PATIENCE_NS / 10;
    uint64_t start_ns = tool_now_ns(), first;
    int rc = -EAGAIN;

    pthread_mutex_lock(&eviction->lock);
    if (less(start_ns, eviction->moved_ns) > CALM_NS)
        eviction->nwasted = 0;
    first = eviction->rounds;
    *queue += bytes;
    while (rc == -EAGAIN) {
        uint64_t used =
            eviction->present + eviction->arrived + eviction->incoming;
        uint64_t now_ns = tool_now_ns(), rounds = eviction->rounds - first;

        if (used + bytes + (is_awaited ? 0 : eviction->awaited) <=
                eviction->space &&
            (!is_refused || rounds >= 2)) {
            eviction->incoming += bytes;
            rc = 0;
        } else if (is_awaited && !is_refused &&
                   thrashes(eviction, fetch->ino)) {
            rc = -EDEADLK;
        } else if (rounds >= 4 &&
                   (eviction->pinned + bytes > eviction->space ||
                    (now_ns - start_ns > patience_ns &&
                     now_ns - eviction->moved_ns > patience_ns))) {
            rc = -ENOSPC;
        } else {
            pthread_mutex_unlock(&eviction->lock);
            usleep(10000);
            rc = is_stopped() ? -ECANCELED : -EAGAIN;
            pthread_mutex_lock(&eviction->lock);
        }
    }
    *queue -= bytes;
    pthread_mutex_unlock(&eviction->lock);
    return rc;
}

void eviction_count(struct eviction *eviction, uint64_t *number,
                    uint64_t amount)
{
    pthread_mutex_lock(&eviction->lock);
    *number += amount;
    if (number == &eviction->written)
        eviction->moved_ns = tool_now_ns();
    pthread_mutex_unlock(&eviction->lock);
}

void eviction_leave(struct eviction *eviction, uint64_t incoming,
                    uint64_t written, bool is_whole)
{
    pthread_mutex_lock(&eviction->lock);
    eviction->incoming -= incoming;
    eviction->written -= written;
    eviction->arrived += is_whole ? written : 0;
    eviction->ending += is_whole ? written : 0;
    pthread_mutex_unlock(&eviction->lock);
}
