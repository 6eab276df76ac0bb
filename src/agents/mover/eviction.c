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
#include "base/number.h"
#include "admin/status/look.h"
#include "admin/status/trash.h"

/* What a target refuses to use (server/data/space.h), or a third of it. */
#define RESERVE ((uint64_t)64 << 20)
#define END_MS 3000
#define SPARE_SEC 3 /* a reader that has waited for a file reads it sooner */
#define SURVEY_EVERY_NS (60 * NS_PER_SEC)
#define PATIENCE_NS (15 * NS_PER_SEC) /* of a fetch, while nothing moves */
#define STALE_EPOCHS 3
#define PART_MIN ((uint64_t)16 << 20) /* a smaller file is released whole */

struct file {
    uint64_t ino, size; /* that is resident */
    int64_t used_ns;
    bool is_pinned, is_unread, has_parts, is_kept, is_stale, is_old;
    bool is_spare; /* kept, but it can go as the last resort */
};

struct survey {
    struct file *files; /* the least recently read first */
    size_t count, room;
    uint64_t absent, passed; /* as in struct eviction */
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
    eviction->is_lacking = devices.lacking > 0;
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

    survey->absent += entry->is_absent ? entry->size : 0;
    if ((entry->is_absent && !entry->has_parts) || entry->size == 0)
        return 0;
    if (mem_reserve(&survey->files, &survey->room, survey->count + 1,
                    sizeof(*survey->files)) != 0)
        return -ENOMEM;
    survey->files[survey->count++] =
        (struct file){.ino = entry->ino,
                      .size = entry->size,
                      .used_ns = entry->used_ns,
                      .has_parts = entry->has_parts,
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

static bool is_stale(const struct eviction *eviction, int64_t used_ns)
{
    return used_ns < eviction->stale_ns ||
           is_older(used_ns, eviction->options->keep_unread);
}

static void classify_file(const struct eviction *eviction,
                          const struct capstan_tier_stat *st, struct file *file)
{
    const struct mover_options *options = eviction->options;

    file->used_ns = st->used_ns;
    file->is_stale = is_stale(eviction, st->used_ns);
    file->is_kept = (st->is_unread && !file->is_stale) || st->is_pinned ||
                    !can_ask(options, st->origin.repository);
    file->is_spare = options->is_of_job && st->is_unread && !st->is_pinned &&
                     is_older(st->fetched_ns, SPARE_SEC) &&
                     can_ask(options, st->origin.repository);
    file->is_old = options->release_after != 0 &&
                   is_older(st->used_ns, options->release_after) &&
                   strcmp(st->origin.repository, options->repository) == 0;
}

static int by_last_read(const void *a_p, const void *b_p)
{
    const struct file *a = a_p, *b = b_p;

    return (a->used_ns > b->used_ns) - (a->used_ns < b->used_ns);
}

/* True if the period is over, or none has begun. A target that was restarted knows
 * fewer movers, which ends it too. */
static bool is_period_over(const struct eviction *eviction,
                           struct capstan_session *session,
                           uint64_t *passed_out)
{
    struct capstan_tier_traffic traffic = {};
    int rc = capstan_tier_traffic(session, NULL, &traffic);

    *passed_out = traffic.passed_bytes;
    return rc == 0 &&
           (eviction->period_ns == 0 || *passed_out - eviction->period_bytes >
                                            STALE_EPOCHS * eviction->absent);
}

static void follow_period(struct eviction *eviction,
                          struct capstan_session *session)
{
    uint64_t passed;

    if (!is_period_over(eviction, session, &passed))
        return;
    if (passed > eviction->period_bytes)
        eviction->stale_ns = eviction->period_ns;
    eviction->period_ns = (int64_t)clock_wall(clock_real());
    eviction->period_bytes = passed;
}

/* True if a file's reads must be asked for. Its record's time is never too late. */
static bool needs_look(const struct eviction *eviction,
                       const struct survey *survey, const struct file *file,
                       bool is_deep)
{
    return file->is_unread ||
           (!file->is_pinned && !tool_interrupted() &&
            (is_deep ||
             (survey->passed > 0 && is_stale(eviction, file->used_ns))));
}

static int survey_read(struct eviction *eviction,
                       struct capstan_session *session, bool is_deep,
                       uint64_t until_ns, struct survey *survey)
{
    uint64_t present = 0, pinned = 0, seen;
    struct capstan_tier_stat st;

    pthread_mutex_lock(&eviction->lock);
    seen = less(eviction->arrived, eviction->ending);
    survey->passed = eviction->passed;
    eviction->passed = 0;
    pthread_mutex_unlock(&eviction->lock);
    if (capstan_tier_list(session, NULL, add_file, survey) != 0)
        return -1;
    for (size_t i = 0; i < survey->count && tool_now_ns() < until_ns; i++) {
        struct file *file = &survey->files[i];

        if (file->has_parts &&
            capstan_tier_resident(session, file->ino, &file->size) != 0)
            file->size = 0;
        survey->absent -= file->has_parts ? file->size : 0;
    }
    eviction->absent = survey->absent;
    follow_period(eviction, session);
    for (size_t i = 0; i < survey->count && tool_now_ns() < until_ns; i++) {
        struct file *file = &survey->files[i];

        if (file->size > 0 && needs_look(eviction, survey, file, is_deep) &&
            capstan_tier_stat(session, file->ino, &st) == 0)
            classify_file(eviction, &st, file);
        present += file->size;
        pinned += file->is_pinned ? file->size : 0;
    }
    ARRAY_SORT(survey->files, survey->count, by_last_read);
    pthread_mutex_lock(&eviction->lock);
    eviction->arrived = less(eviction->arrived, seen);
    eviction->present = present;
    eviction->pinned = pinned;
    pthread_mutex_unlock(&eviction->lock);
    return 0;
}

/* Drop a file's bytes from the cluster, if its origin still has them. Its readers
 * go on by pieces. @param bytes  that have to go. @return how many have gone. */
static uint64_t release(struct eviction *eviction,
                        struct capstan_session *session,
                        struct origin_checker *checker, const struct file *file,
                        uint64_t bytes)
{
    uint64_t start_ns = tool_now_ns(), left = 0;
    struct capstan_tier_stat st;
    int rc = capstan_tier_stat(session, file->ino, &st);

    if (rc == 0 && st.state == CAPSTAN_ABSENT &&
        (rc = capstan_tier_resident(session, file->ino, &left)) == 0 &&
        left < file->size) {
        /* Another mover was quicker. */
        eviction_count(eviction, &eviction->present, left - file->size);
        return file->size - left;
    }
    if (rc != 0 || st.is_pinned || st.state < CAPSTAN_SEALED)
        return 0;
    if (st.state == CAPSTAN_SEALED)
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
    if (rc == 0 && file->size >= PART_MIN && bytes < file->size / 2 &&
        capstan_release_part(session, file->ino, bytes) == 0)
        rc = capstan_tier_resident(session, file->ino, &left);
    else if (rc == 0 && (rc = capstan_release(session, file->ino,
                                              CAPSTAN_RELEASE_FORCE)) == 0)
        left = 0;
    if (rc == -EHOSTDOWN && !eviction->has_told_of_copy)
        mover_log("kept, as all such files: %s",
                  capstan_session_error(session));
    eviction->has_told_of_copy |= rc == -EHOSTDOWN;
    if (rc != 0)
        return 0;
    bytes = less(file->size, left);
    mover_log("released %" PRIu64 " %s", bytes, st.origin.key);
    pthread_mutex_lock(&eviction->lock);
    eviction->present -= bytes;
    eviction->moved_ns = tool_now_ns();
    pthread_mutex_unlock(&eviction->lock);
    return bytes;
}

/* Return the bytes that a writer, an awaited fetch or --space needs freed. */
static uint64_t excess(struct eviction *eviction)
{
    uint64_t limit = eviction->options->space, needed, bytes = 0;

    pthread_mutex_lock(&eviction->lock);
    needed = eviction->present + eviction->incoming + eviction->awaited;
    if (((eviction->awaited > 0 || eviction->is_pressed) &&
         needed > eviction->space) ||
        (limit != 0 && eviction->present > limit))
        bytes = less(needed, mark(eviction, eviction->options->low));
    pthread_mutex_unlock(&eviction->lock);
    return bytes;
}

static void release_due(struct eviction *eviction,
                        struct capstan_session *session,
                        const struct survey *survey)
{
    struct origin_checker checker = {
        .options = mover_repo_options(eviction->options, tool_interrupted)};
    uint64_t urgent = excess(eviction),
             wanted = least(survey->passed, survey->absent);

    for (size_t i = 0; i < survey->count && !tool_interrupted(); i++) {
        const struct file *file = &survey->files[i];
        uint64_t bytes = file->is_old
                             ? file->size
                             : greatest(urgent, file->is_stale ? wanted : 0);

        if (file->is_kept || bytes == 0)
            continue;
        bytes = release(eviction, session, &checker, file, bytes);
        urgent = less(urgent, bytes);
        wanted = less(wanted, bytes);
    }
    /* The newest prefetch is needed last. */
    for (size_t i = survey->count;
         i-- > 0 && urgent > 0 && !tool_interrupted();)
        if (survey->files[i].is_kept && survey->files[i].is_spare)
            urgent = less(urgent, release(eviction, session, &checker,
                                          &survey->files[i], urgent));
    origin_checker_reset(&checker);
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
    uint64_t pause_ns, passed;
    bool is_waited_for, has_passed;

    pthread_mutex_lock(&eviction->lock);
    is_waited_for = eviction->awaited > 0;
    has_passed = eviction->passed > 0;
    pause_ns = less(now_ns, eviction->moved_ns) / 10;
    pthread_mutex_unlock(&eviction->lock);
    if (!is_waited_for &&
        now_ns - eviction->measured_ns <
            (pause_ns < NS_PER_SEC ? NS_PER_SEC / 5 : NS_PER_SEC))
        return 0;
    eviction->measured_ns = now_ns;
    if (measure(eviction, session) != 0)
        return -1;
    if (is_waited_for || (eviction->is_lacking && since_ns >= NS_PER_SEC / 5))
        return make_room(eviction, session, true);
    if (since_ns < 4 * eviction->survey_took_ns)
        return 0;
    if (age_ns != 0 && since_ns >= age_ns)
        return make_room(eviction, session, true);
    /* Under a limit, only a survey finds the room that removals have made. */
    if (since_ns >= SURVEY_EVERY_NS || eviction->surveyed_ns == 0 ||
        (has_passed && (eviction_is_limited(eviction) ||
                        is_period_over(eviction, session, &passed))))
        return make_room(eviction, session,
                         age_ns != 0 || (eviction->surveyed_ns == 0 &&
                                         eviction->options->space != 0));
    return 0;
}

void eviction_end(struct eviction *eviction, struct capstan_session *session)
{
    struct survey survey = {.count = 0};

    capstan_session_set_timeout(session, END_MS);
    survey_read(eviction, session, false, tool_now_ns() + END_MS * NS_PER_MS,
                &survey);
    free(survey.files);
}

bool eviction_is_limited(const struct eviction *eviction)
{
    return eviction->options->space != 0 || eviction->options->high < 100;
}

/* Return the room below the high mark. The caller holds the lock. */
static uint64_t room(const struct eviction *eviction)
{
    return less(mark(eviction, eviction->options->high),
                eviction->present + eviction->arrived + eviction->incoming +
                    eviction->awaited);
}

bool eviction_keep(struct eviction *eviction, uint64_t bytes)
{
    bool fits;

    pthread_mutex_lock(&eviction->lock);
    fits = !eviction_is_limited(eviction) ||
           room(eviction) >= (bytes > 0 ? bytes : eviction->refused + 1);
    if (!fits && bytes > 0)
        eviction->refused = bytes - 1;
    eviction->incoming += fits ? bytes : 0;
    if (bytes > 0)
        eviction->moved_ns = tool_now_ns();
    pthread_mutex_unlock(&eviction->lock);
    return fits;
}

uint64_t eviction_prefetch_bytes(struct eviction *eviction)
{
    uint64_t bytes;

    pthread_mutex_lock(&eviction->lock);
    bytes = greatest(room(eviction), eviction->rounds > 0);
    pthread_mutex_unlock(&eviction->lock);
    return bytes;
}

int eviction_enter(struct eviction *eviction,
                   const struct capstan_fetch_info *fetch, uint64_t bytes,
                   bool is_refused, bool (*is_stopped)(void))
{
    bool is_awaited = fetch->is_awaited;
    uint64_t start_ns = tool_now_ns(), first;
    int rc = -EAGAIN;

    pthread_mutex_lock(&eviction->lock);
    first = eviction->rounds;
    eviction->awaited += is_awaited ? bytes : 0;
    while (rc == -EAGAIN) {
        uint64_t used =
            eviction->present + eviction->arrived + eviction->incoming;
        uint64_t now_ns = tool_now_ns(), rounds = eviction->rounds - first;
        /* A job's export makes room for a fetch only when a target is full. */
        bool may_try = eviction->options->is_of_job && is_awaited &&
                       !is_refused && rounds >= 2;

        if ((may_try || used + bytes + (is_awaited ? 0 : eviction->awaited) <=
                            eviction->space) &&
            (!is_refused || rounds >= 2)) {
            eviction->incoming += bytes;
            rc = 0;
        } else if (!is_awaited ||
                   (rounds >= 4 &&
                    (eviction->pinned + bytes > eviction->space ||
                     (now_ns - start_ns > PATIENCE_NS &&
                      now_ns - eviction->moved_ns > PATIENCE_NS)))) {
            rc = -ENOSPC;
        } else {
            pthread_mutex_unlock(&eviction->lock);
            usleep(10000);
            rc = is_stopped() ? -ECANCELED : -EAGAIN;
            pthread_mutex_lock(&eviction->lock);
        }
    }
    eviction->awaited -= is_awaited ? bytes : 0;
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
