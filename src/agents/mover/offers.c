/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A file is offered if it is closed, is as the last commit has it, and the repository
 * has that version. That happens between exports, so none moves the file meanwhile. An
 * offer flushes the file, so nothing is offered while room is plenty.
 *
 * Possible failure modes are: the program changes the file (capstan_offer() notices);
 * the export keeps failing, or only open files fill the cluster (no room is promised,
 * and writers get ENOSPC).
 */
#include "agents/mover/offers.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/status/look.h"
#include "base/array.h"
#include "base/mem.h"
#include "repository/tier/origin.h"
#include "transfer/copy/held.h"
#include "transfer/fs/directory.h"

constexpr uint64_t LOOK_NS = NS_PER_SEC / 4;
/* Movers make room sooner, if they can. */
constexpr uint64_t FORCE_NS = 2 * NS_PER_SEC;
/* Just before writers get ENOSPC. */
constexpr uint64_t TELL_NS = 6 * NS_PER_SEC;
constexpr uint64_t SWEEP_NS = 5 * NS_PER_SEC;
constexpr uint64_t PLENTY = 3; /* times the bytes that could be offered */
/* This share of the open files' bytes is worth a cut. */
constexpr uint64_t GAIN_SHARE = 16;

enum outlook { ROOM_COMES, ROOM_IS_OPEN, ROOM_IS_UNEXPORTED };

struct offers {
    struct watch_evictor evictor; /* first */
    const char *destination;
    bool is_for_all;
    struct capstan_session *session; /* the thread's */
    pthread_t thread;
    struct thread_stop has_ended;
    _Atomic uint64_t full_ns; /* since when a target is full; 0: none is */
    _Atomic enum outlook outlook;
    /* The cutter's: */
    uint64_t round_ns, swept_ns;
    bool may_hold; /* the repository may have held files */
};

/*
 * Writers.
 */

static bool has_waiting_writer(struct capstan_session *session)
{
    size_t count = capstan_target_count(session);
    struct capstan_answer *answers = look_create(session, count);
    bool is_waiting = false;

    if (answers != nullptr &&
        capstan_cluster_counters(session, answers, count) == 0)
        for (size_t i = 0; i < count; i++)
            is_waiting |= look_value(&answers[i], "space_wanted") > 0 &&
                          look_value(&answers[i], "is_full") != 0;
    free(answers);
    return is_waiting;
}

static void tell_cause(const struct offers *offers)
{
    if (offers->outlook == ROOM_IS_UNEXPORTED)
        tool_error(offers->destination,
                   "the export fails, so nothing can be evicted from the full "
                   "scratch disk, and writes fail; remove the cause above");
    else
        tool_error(
            offers->destination,
            "the scratch disk is full of files that are open, or lie in no "
            "--out, so writes fail; take more nodes, or a larger --scratch");
}

static void *look_at_targets(void *arg)
{
    struct offers *offers = arg;
    uint64_t hopeless_ns = 0;

    while (!thread_stop_wait(&offers->has_ended, LOOK_NS)) {
        bool is_full = has_waiting_writer(offers->session);

        if (!is_full || offers->full_ns == 0)
            offers->full_ns = is_full ? tool_now_ns() : 0;
        offers->evictor.is_starved =
            is_full && tool_now_ns() - offers->full_ns >= FORCE_NS;
        if (offers->evictor.is_starved && offers->outlook == ROOM_COMES)
            capstan_promise_room(offers->session);
        if (!is_full || offers->outlook == ROOM_COMES)
            hopeless_ns = 0;
        else if ((hopeless_ns += LOOK_NS) == TELL_NS)
            tell_cause(offers);
    }
    return nullptr;
}

/* True if a commit would make enough files evictable. */
static bool has_gain(const struct inventory *seen)
{
    uint64_t closed = 0, open = 0;

    for (const struct item *item = seen->items;
         item < seen->items + seen->count; item++)
        if (item->state == ITEM_DUE && item->entry.type == FS_FILE)
            *(item->is_open || item->history.grown_ns > item->history.changed_ns
                  ? &open
                  : &closed) += item->entry.size;
    return closed > open / GAIN_SHARE;
}

/* A program that waits for room only seems to rest. */
static bool must_force(struct watch_evictor *evictor,
                       const struct cutter *cutter, enum choice choice,
                       bool is_failing)
{
    struct offers *offers = (struct offers *)evictor;

    offers->outlook = is_failing                ? ROOM_IS_UNEXPORTED
                      : has_gain(&cutter->seen) ? ROOM_COMES
                                                : ROOM_IS_OPEN;
    return (offers->full_ns != 0 && choice == CHOICE_REST) ||
           (evictor->is_starved && offers->outlook == ROOM_COMES);
}

/*
 * Offering.
 */

struct round {
    const struct watch_cuts *cuts;
    struct capstan_session *session;
    char repository[PATH_MAX];
    struct commit_numbers
        inos; /* of the files that have an origin there, ascending */
};

static int add_ino(void *ctx, const struct capstan_tier_entry *entry)
{
    return commit_numbers_add(ctx, entry->ino);
}

/* A mover must be able to read the repository's copy. */
static bool lacks_offer(const struct round *round, const struct item *item)
{
    const struct fs_entry *entry = &item->entry;

    return item->state == ITEM_DONE && entry->type == FS_FILE &&
           entry->size > 0 && !item->is_open && !item->is_moving &&
           entry->uid == geteuid() && (entry->mode & S_IRUSR) &&
           (item->has_origin ||
            ARRAY_FIND(&entry->ino, round->inos.all, round->inos.count,
                       array_by_number) == nullptr);
}

/* @return false if the repository lacks the item's version. */
static bool find_origin(const struct round *round, const struct item *item,
                        struct capstan_origin *origin_out)
{
    const struct commits *commits = &round->cuts->committer->commits;
    const struct commit_entry *entry =
        commit_find(&commits->last.names, item->entry.key);
    struct fs_entry stored = {.key = item->entry.key};

    if (entry == nullptr || entry->size != item->entry.size ||
        !fs_time_fits(entry->mtime_ns, item->entry.mtime_ns) ||
        commits_stat(commits->repo, &stored) != 0 ||
        !commit_matches(entry, &stored) ||
        origin_of(commits->repo, &stored, origin_out) != 0)
        return false;
    origin_out->crc = entry->crc;
    origin_out->has_crc = entry->has_crc;
    return memccpy(origin_out->repository, round->repository, 0,
                   CAPSTAN_REPOSITORY_MAX) != nullptr;
}

/* A seal changes a file's token, which must not count as a change of the file. */
static void take_token(const struct inventory *tree,
                       const struct fs_entry *before, uint32_t token)
{
    struct item *item = inventory_find(tree, before->key);

    if (item != nullptr && fs_is_same_version(&item->entry, before))
        item->entry.token = token;
}

static void offer_file(const struct round *round, struct item *item)
{
    const struct watch_cuts *cuts = round->cuts;
    struct capstan_origin origin;
    struct capstan_stat st;
    struct fs_entry before;

    item->has_origin = false;
    if (capstan_inode_stat(round->session, item->entry.ino, &st) != 0)
        return;
    before = directory_entry(item->entry.key, &st, false);
    if (!fs_is_same_version(&before, &item->entry) ||
        (st.ctime_ns != item->entry.ctime_ns &&
         st.ctime_ns != item->recorded_ns) ||
        !find_origin(round, item, &origin) ||
        capstan_offer(round->session, &st, &origin) != 0 ||
        capstan_inode_stat(round->session, st.ino, &st) != 0 ||
        st.mtime_ns != before.mtime_ns || st.ctime_ns != before.ctime_ns)
        return;
    item->entry.token = st.token;
    take_token(&cuts->cutter->seen, &before, st.token);
    if (cuts->pending != nullptr)
        take_token(&cuts->pending->tree, &before, st.token);
}

static bool is_room_short(const struct round *round,
                          const struct inventory *tree)
{
    struct capstan_statfs space;
    uint64_t bytes = 0;

    for (size_t i = 0; i < tree->count; i++)
        bytes +=
            lacks_offer(round, &tree->items[i]) ? tree->items[i].entry.size : 0;
    return bytes > 0 && capstan_statfs(round->session, &space) == 0 &&
           space.free_bytes / PLENTY < bytes;
}

/* Offer what room calls for. A renamed file gets its new origin in any case. */
static void offer_files(struct offers *offers, const struct watch_cuts *cuts)
{
    struct round round = {.cuts = cuts, .session = cuts->cutter->sync->session};
    const struct inventory *tree = &cuts->last->tree;
    bool is_listed, is_due;

    pass_name_place(cuts->committer->commits.repo, round.repository);
    is_listed = capstan_tier_list(round.session, round.repository, add_ino,
                                  &round.inos) == 0;
    ARRAY_SORT(round.inos.all, round.inos.count, array_by_number);
    is_due = cuts->cutter->is_ending
                 ? offers->is_for_all
                 : offers->full_ns != 0 || is_room_short(&round, tree);
    offers->may_hold |= round.inos.count > 0;
    for (size_t i = 0; is_listed && i < tree->count && !tool_interrupted(); i++)
        if ((is_due || tree->items[i].has_origin) &&
            lacks_offer(&round, &tree->items[i]))
            offer_file(&round, &tree->items[i]);
    free(round.inos.all);
}

static void tend(struct watch_evictor *evictor, const struct watch_cuts *cuts)
{
    struct offers *offers = (struct offers *)evictor;
    const struct origin_guard guard = {.session = cuts->cutter->sync->session,
                                       .repo = cuts->committer->commits.repo,
                                       .writer = cuts->committer->writer};
    bool is_new = !cuts->last->is_tended;

    cuts->last->is_tended = true;
    if (is_new || (offers->full_ns != 0 &&
                   tool_now_ns() - offers->round_ns >= NS_PER_SEC)) {
        offer_files(offers, cuts);
        offers->round_ns = tool_now_ns();
    }
    if (offers->swept_ns == 0)
        held_expire(guard.repo);
    if (offers->may_hold &&
        (is_new || tool_now_ns() - offers->swept_ns >= SWEEP_NS)) {
        offers->may_hold = held_sweep(&guard, cuts->cutter->is_ending) > 0;
        offers->swept_ns = tool_now_ns();
    }
}

struct watch_evictor *offers_start(const struct sync_options *options,
                                   bool is_for_all)
{
    struct offers *offers = mem_calloc(1, sizeof(*offers));

    if (offers == nullptr) {
        tool_error("--watch", "%s", strerror(ENOMEM));
        return nullptr;
    }
    offers->evictor = (struct watch_evictor){must_force, tend, false};
    offers->destination = options->destination;
    offers->is_for_all = is_for_all;
    offers->outlook = ROOM_IS_OPEN;
    offers->may_hold = true;
    thread_stop_init(&offers->has_ended);
    if (tool_session_open(&options->place, &offers->session) == TOOL_OK) {
        if (thread_start(&offers->thread, look_at_targets, offers) == 0)
            return &offers->evictor;
        tool_error("--watch", "cannot start a thread");
        capstan_session_close(&offers->session);
    }
    free(offers);
    return nullptr;
}

void offers_stop(struct watch_evictor *evictor)
{
    struct offers *offers = (struct offers *)evictor;

    if (offers == nullptr)
        return;
    thread_stop_raise(&offers->has_ended);
    pthread_join(offers->thread, nullptr);
    capstan_session_close(&offers->session);
    free(offers);
}
