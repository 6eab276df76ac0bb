/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The primary keeps the view in the registry up to date.
 *
 * The happy path: it reads the view every LOOK_NS, and changes it when a copy
 * has got everything or has left. The marks go with each change, once in each
 * term, and at an orderly end. They are not written in between: etcd keeps
 * every version of a key until somebody compacts it.
 *
 * Possible failure modes are:
 *
 * - The registry does not answer: it is asked again.
 *
 * - It has a later term: another copy serves, and this one stops.
 *
 * - It has no view, or an older one: it was emptied, or put back from a backup.
 * If all listed copies answer, none of them has taken over, and the view is
 * written again. Else nobody can tell, and the copies elect anew.
 */
#include "server/copies/copies.h"

#include "base/log.h"
#include "server/server.h"

#include <errno.h>
#include <string.h>

#define LOOK_NS (3 * NS_PER_SEC) /* at a view that should be as it was */
#define RETRY_NS (200 * NS_PER_MS)
#define WARN_NS (10 * NS_PER_SEC)
#define LAST_VIEW_NS (500 * NS_PER_MS) /* etcd may have stopped first */

static uint64_t now_of(const struct copies *copies)
{
    return clock_now(copies->target->clock);
}

static bool is_forgotten(const struct copies *copies)
{
    return view_age(&copies->store) < record_view_age(copies->record);
}

static unsigned outages(const struct copies *copies)
{
    const atomic_uint *count = copies->target->config.etcd_outages;

    return count != NULL ? atomic_load(count) : 0;
}

bool copies_view_is_confirmed(const struct copies *copies)
{
    return copies->confirmed_outages == outages(copies) &&
           !(copies->store.is_known && is_forgotten(copies));
}

/*
 * Answers of the registry.
 */

/*
 * Record whether the view lists a peer; one in sync counts as listed already.
 * Stop the names log for one that is neither listed nor joined.
 */
static void note_listed(struct peer *peer, bool is_listed)
{
    peer->is_listed = is_listed || peer->state == PEER_SYNCED;
    if (!peer->is_listed && !peer_has_joined(peer))
        peer_names_stop(peer);
}

static void warn(struct copies *copies, uint64_t now)
{
    unsigned id = copies->target->config.target;
    const char *why = copies_lack(copies);

    if (now < copies->warn_ns || why != copies->store.error || *why == '\0')
        return;
    if (copies_may_answer(copies))
        log_warn("target %u: no other copy can take over: %s", id, why);
    else
        log_warn("target %u waits: %s", id, why);
    copies->warn_ns = now + WARN_NS;
}

static void take_view(struct copies *copies)
{
    const struct view_store *store = &copies->store;
    struct copy_record *record = copies->record;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (is_peer(copies, i))
            note_listed(&copies->peers[i], store->now.synced[i] != 0);
    record->marks->published = store->marks[copies->self];
    if (copies_list_stranger(copies) ||
        record->marks->published < mark_of_term(store->now.term))
        copies->look_ns = 0;
    if (view_is_same(&record->state.view, &store->now))
        return;
    record->state.view = store->now;
    record_keep(record);
    copies->look_ns = 0;
}

static void looked(struct view_store *store, int rc)
{
    struct copies *copies = store->ctx;
    uint64_t now = now_of(copies);

    if (space_is_removed(&copies->target->space)) /* seen while idle too */
        copies_note_failure(copies, -EIO);
    if (copies->has_last_view)
        copies->last_view_ns = 0;
    if (rc != 0 || copies->look_ns == UINT64_MAX) /* nothing new meanwhile */
        copies->look_ns = now + (rc == 0 ? LOOK_NS : RETRY_NS);
    if (rc != 0 && rc != -ESTALE) {
        copies->nfailed_looks++;
        warn(copies, now);
        return;
    }
    copies->nfailed_looks = 0;
    copies->confirmed_outages = copies->asked_outages;
    if (is_forgotten(copies))
        copies->look_ns = 0;
    else if (store->now.term != copies->record->state.view.term ||
             store->now.leader != copies->self)
        copies_depose(copies, "the registry has another one in its place");
    else
        take_view(copies);
}

/*
 * Changes.
 */

/*
 * True if the view should list the peer. A listed one that has only been quiet
 * stays for a while, since it may still join.
 */
static bool is_to_be_listed(const struct peer *peer, uint64_t now)
{
    if (peer->state == PEER_SYNCED)
        return true;
    if (peer->is_listed && peer->state != PEER_GONE &&
        peer->copies->give_way.until_ns != 0)
        return true; /* it is to take over */
    return peer->is_listed && peer->state != PEER_GONE &&
           now < peer->expect_ns && !peer_lacks_names(peer) &&
           (!peer_has_joined(peer) || !peer_lacks_objects(peer));
}

static struct view wanted_view(const struct copies *copies, uint64_t now)
{
    struct view wanted = copies->record->state.view;

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (i != copies->self)
            wanted.synced[i] = is_to_be_listed(&copies->peers[i], now)
                                   ? copies->peers[i].id
                                   : 0;
    return wanted;
}

/* True if the view lacks a mark of this term for a copy in sync. */
static bool lacks_marks(const struct copies *copies)
{
    uint64_t start = mark_of_term(copies->record->state.view.term);

    for (unsigned i = 0; i < COPIES_MAX; i++)
        if ((i == copies->self || copies->peers[i].state == PEER_SYNCED) &&
            copies->store.marks[i] < start)
            return true;
    return false;
}

static void change(struct copies *copies, const struct view *wanted)
{
    struct copy_marks *own = copies->record->marks;
    uint64_t marks[COPIES_MAX];

    if (own->kept <= own->published || copies->nfailed_looks == 0) {
        own->own++;
        record_keep(copies->record);
    }
    memcpy(marks, own->confirmed, sizeof(marks));
    marks[copies->self] = own->kept;
    mark_raise(&marks[copies->self], record_view_age(copies->record));
    view_store_change(&copies->store, wanted, marks, looked);
}

/* True if the wanted view drops a listed copy. */
static bool drops_a_copy(const struct copies *copies, const struct view *wanted)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (copies->peers[i].is_listed && wanted->synced[i] == 0)
            return true;
    return copies_list_stranger(copies);
}

/*
 * Restore the view that the registry has lost. A primary that must yield does
 * so too: its heir takes over only when the view lists it.
 */
static void put_back(struct copies *copies, const struct view *wanted,
                     uint64_t now)
{
    unsigned id = copies->target->config.target;

    if (copies_hold_leases(copies)) {
        log_warn("target %u: etcd has lost its view, and gets it again", id);
        change(copies, wanted);
    } else if (drops_a_copy(copies, wanted)) {
        log_warn("target %u: etcd has lost its view while a copy is away", id);
        copies->is_deposed = true; /* its record says that it served last */
    } else {
        copies->look_ns = now + RETRY_NS;
    }
}

static int poll_ending(struct copies *copies)
{
    if (copies->has_last_view)
        return 0;
    copies->has_last_view = true;
    if (copies->store.is_known && copies->nfailed_looks == 0 &&
        !is_forgotten(copies))
        change(copies, &copies->store.now);
    else
        copies->last_view_ns = 0;
    return 1;
}

int copies_poll_view(struct copies *copies, uint64_t now)
{
    struct view_store *store = &copies->store;
    int n = view_store_poll(store);
    struct view wanted;

    if (copies->is_deposed || store->is_busy)
        return n;
    if (copies->is_ending)
        return n + poll_ending(copies);
    if (now < copies->look_ns &&
        (copies->asked_outages == outages(copies) || copies->awaits_stop))
        return n;
    copies->asked_outages = outages(copies);
    wanted = wanted_view(copies, now);
    copies->look_ns = UINT64_MAX;
    if (store->is_known && is_forgotten(copies))
        put_back(copies, &wanted, now);
    else if (store->is_known && (store->is_doubtful || lacks_marks(copies) ||
                                 !view_is_same(&wanted, &store->now)))
        change(copies, &wanted);
    else
        view_store_read(store, looked);
    return n + 1;
}

void copies_end(struct copies *copies)
{
    if (!copies->is_ending)
        copies->last_view_ns = now_of(copies) + LAST_VIEW_NS;
    copies->is_ending = true;
}

bool copies_have_ended(const struct copies *copies)
{
    return now_of(copies) >= copies->last_view_ns;
}
