/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Fetches a directory's names, or its attributes, before they are looked up.
 *
 * Its names answer for all that are missing, as in a search path or before each create.
 * They are asked for once, and help only if they fit a page.
 *
 * Its attributes come a page at a time, once the lookups so far have cost about as much
 * as all pages will. So at worst a program waits twice as long. Dense lookups, in the
 * order of a listing or of creation, are likely to reach all files, so they get the pages
 * at once. A search for a pattern is sparse in both orders.
 *
 * A page has no attributes for names that a split has moved away from their inodes. Their
 * lookups, and the requests to their homes, follow the page in bundles.
 *
 * A small directory has too few names at each target for that. So while programs look up
 * the files that they have listed, as `ls -l` and `rm -r` do, listings bring attributes.
 *
 * A walk of a tree asks for each directory's state, and then lists it. So while listings
 * follow states, the first page travels with the state.
 *
 * A program that is killed or stopped delays the changes of others until its leases end.
 * So a session's own cache is used only from BURST_LOOKUPS lookups in a second on.
 * Opens, and the directories on a path, do not count.
 */
#include "client/grants/cache.h"

#include "base/hash.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/parts.h"

#define MISSES_FOR_NAMES 2u
#define FOUND_MIN 3u
#define BURST_LOOKUPS 32u
#define ENTRIES_PER_LOOKUP 8u  /* that cost as much in a page */
#define ENTRIES_MAX 32768u     /* at one target; more would crowd the cache */
#define SMALL_ENTRIES_MAX 128u /* at one target */
#define FULL_PAGES (3 * FANOUT_MAX) /* after the last lookup of a listed file */
#define LISTED_ALL UINT64_MAX
constexpr unsigned DENSE_FOUND_MIN = 8;
constexpr unsigned DENSE_GAP_MAX = 4; /* entries for each lookup */
constexpr unsigned EARLY_LISTS =
    4; /* after the last listing that followed a state */
constexpr unsigned MOVED_CALLS = 64;          /* under way at a time */
constexpr uint64_t MOVED_NS = 50 * NS_PER_MS; /* a silent home delays no more */

struct page {
    struct proto_req_readdir next;
    uint8_t *entries; /* a copy, or NULL */
    size_t len;
};

static void fetch_names(struct capstan_session *session,
                        const struct cli_call *lookup, uint64_t deadline_ns)
{
    struct cli_call call = {.target = lookup->target,
                            .opcode = PROTO_OP_readdir_names,
                            .req.readdir_names.dir = lookup->req.lookup.parent};

    cli_call(session, &call, deadline_ns);
}

static int take_page(void *ctx, const union proto_rep *rep)
{
    struct page *page = ctx;
    struct proto_req_readdir *next = &page->next;
    const uint8_t *at = rep->readdir.entries.data,
                  *end = at + rep->readdir.entries.len;
    struct proto_entry entry;

    while (!rep->readdir.is_end && proto_entry_decode(&at, end, &entry) == 0)
        next->after = hash_place(hash_name(
            next->dir, (const char *)entry.text.data, entry.text.len));
    page->len = rep->readdir.entries.len;
    if (page->len > 0 && (page->entries = mem_grow(NULL, 1, page->len)) != NULL)
        memcpy(page->entries, rep->readdir.entries.data, page->len);
    return 0;
}

/* Fill in the two calls that a lookup of a moved name makes. */
static void ask_moved(struct capstan_session *session, uint16_t target,
                      uint64_t dir, const struct proto_entry *entry,
                      struct cli_call *calls)
{
    calls[0] =
        (struct cli_call){.target = target,
                          .opcode = PROTO_OP_lookup,
                          .req.lookup = {.parent = dir, .text = entry->text},
                          .is_pinned = true};
    calls[1] = (struct cli_call){.target = cli_home(session, entry->inode.ino),
                                 .opcode = PROTO_OP_getattr,
                                 .req.getattr.ino = entry->inode.ino};
}

static void fetch_moved(struct capstan_session *session, uint16_t target,
                        const struct page *page, uint64_t deadline_ns)
{
    const uint8_t *at = page->entries, *end = at + page->len;
    struct cli_call *calls = mem_grow(NULL, MOVED_CALLS, sizeof(*calls));
    struct proto_entry entry;
    unsigned count = MOVED_CALLS;

    deadline_ns = least(deadline_ns, clock_now(session->clock) + MOVED_NS);
    while (calls != NULL && count == MOVED_CALLS &&
           clock_now(session->clock) < deadline_ns) {
        count = 0;
        while (count < MOVED_CALLS && proto_entry_decode(&at, end, &entry) == 0)
            if (entry.inode.type == INODE_FILE &&
                cli_home(session, entry.inode.ino) != target &&
                cli_has_home(session, entry.inode.ino)) {
                ask_moved(session, target, page->next.dir, &entry,
                          calls + count);
                count += 2;
            }
        rpc_set_burst(session->rpc, true);
        for (unsigned i = 0; i < count; i++)
            cli_call_start(session, &calls[i], deadline_ns);
        rpc_set_burst(session->rpc, false);
        cli_calls_wait(session, calls, count, deadline_ns, NULL);
    }
    free(calls);
}

static void set_listed(struct capstan_grants *grants, uint16_t target,
                       const struct proto_req_readdir *next)
{
    struct grant_node *node;

    pthread_mutex_lock(&grants->lock);
    node = cache_node(grants, target, grant_names_of(next->dir), false);
    if (node != NULL)
        node->listed = next->after;
    pthread_mutex_unlock(&grants->lock);
}

/* True if the lookups have reached most entries between the outermost two. */
static bool is_dense(struct capstan_session *session,
                     const struct found_names *found,
                     const struct cli_call *state)
{
    uint64_t dir = state->req.dir_state.dir;
    struct fanout fanout = cluster_fanout(session->cluster, dir);
    double span = (double)(found->high_place - found->low_place) / 0x1p60;

    if (ino_is_wide(dir))
        span *= fanout.count;
    if (ino_is_splitting(dir))
        span /= part_at(fanout.count, fanout_index(&fanout, found->low_place),
                        state->rep.dir_part.depth)
                    .count;
    return found->count >= DENSE_FOUND_MIN &&
           span * (double)state->rep.dir_state.entries <=
               (double)found->count * DENSE_GAP_MAX;
}

static void fetch_attributes(struct capstan_session *session, uint16_t target,
                             struct proto_req_readdir page,
                             const struct found_names *found, bool is_in_order,
                             uint64_t deadline_ns)
{
    struct cli_call call, state = {.target = target,
                                   .opcode = cli_dir_state_opcode(page.dir),
                                   .req.dir_state.dir = page.dir};
    struct page got = {.next = {page.dir, LISTED_ALL}};
    uint64_t entries = UINT64_MAX;

    if (cli_call(session, &state, deadline_ns) == 0)
        entries = state.rep.dir_state.entries;
    if (entries > ENTRIES_MAX || entries <= found->count + 1)
        return;
    call = (struct cli_call){.target = target,
                             .opcode = PROTO_OP_readdir,
                             .req.readdir = page,
                             .is_pinned = true,
                             .take = take_page,
                             .take_ctx = &got};
    if (page.after == 0 && !is_in_order && !is_dense(session, found, &state) &&
        entries > (uint64_t)found->count * ENTRIES_PER_LOOKUP)
        got.next = page;
    else if (cli_call(session, &call, deadline_ns) == 0 && got.entries != NULL)
        fetch_moved(session, target, &got, deadline_ns);
    free(got.entries);
    set_listed(session->grants, target, &got.next);
}

static const struct grant_answer *
cached(struct capstan_grants *grants, struct grant_node *node, uint16_t opcode)
{
    return node != NULL
               ? cache_find(grants, node,
                            &(struct proto_req_grant_read){.opcode = opcode})
               : NULL;
}

/* opendir(3) has fetched the count of entries, by fstat(2). */
bool cli_grants_list_fully(struct capstan_session *session, uint16_t target,
                           uint64_t dir)
{
    struct capstan_grants *grants = session->grants;
    const struct grant_answer *state;
    struct grant_node *node;
    union proto_rep rep;
    bool is_full;

    if (session->answer == NULL)
        return false;
    pthread_mutex_lock(&grants->lock);
    node = cache_node(grants, target, grant_names_of(dir), false);
    state = cached(grants, node, cli_dir_state_opcode(dir));
    if (state != NULL)
        grants->early_lists = EARLY_LISTS;
    is_full = grants->full_pages > 0 && state != NULL && node->listed == 0 &&
              cached(grants, node, PROTO_OP_readdir_names) == NULL &&
              proto_rep_decode(state->opcode, cache_reply(state), state->len,
                               &rep) == 0 &&
              rep.dir_state.entries > rep.dir_state.subdirs &&
              rep.dir_state.entries <= SMALL_ENTRIES_MAX;
    if (is_full) {
        grants->full_pages--;
        node->listed = LISTED_ALL;
    }
    pthread_mutex_unlock(&grants->lock);
    return is_full;
}

bool cli_grants_list_early(struct capstan_session *session,
                           const struct cli_call *state,
                           struct cli_call *call_out)
{
    struct capstan_grants *grants = session->grants;
    uint64_t dir = state->req.dir_state.dir;
    struct grant_node *node;
    bool is_early;

    if (session->answer == NULL)
        return false;
    pthread_mutex_lock(&grants->lock);
    node = cache_node(grants, state->target, grant_names_of(dir), false);
    is_early = grants->early_lists > 0 && node == NULL;
    if (is_early) {
        *call_out = (struct cli_call){.target = state->target,
                                      .opcode = grants->full_pages > 0
                                                    ? PROTO_OP_readdir
                                                    : PROTO_OP_readdir_names,
                                      .req.readdir.dir = dir,
                                      .is_pinned = true};
        grants->early_lists--;
        grants->full_pages -= grants->full_pages > 0;
    }
    pthread_mutex_unlock(&grants->lock);
    return is_early;
}

static void count_lookup(struct capstan_session *session,
                         const struct cli_call *lookup)
{
    struct capstan_grants *grants = session->grants;
    uint64_t now = clock_now(session->clock);

    if (lookup->rc != 0 || lookup->opcode != PROTO_OP_lookup ||
        grants->has_ended)
        return;
    if (now >= grants->counted_ns + NS_PER_SEC) {
        grants->counted_ns = now;
        grants->nlookups = 0;
    }
    if (++grants->nlookups == BURST_LOOKUPS)
        session->answer = grants->answer;
}

static void count_found(struct found_names *found,
                        const struct proto_req_lookup *lookup)
{
    uint64_t place = hash_place(hash_name(
        lookup->parent, (const char *)lookup->text.data, lookup->text.len));

    found->low_place =
        found->count++ == 0 ? place : least(found->low_place, place);
    found->high_place = greatest(found->high_place, place);
}

void cli_grants_prefetch(struct capstan_session *session,
                         const struct cli_call *lookup, uint64_t deadline_ns)
{
    struct proto_req_readdir page = {lookup->req.lookup.parent, LISTED_ALL};
    struct capstan_grants *grants = session->grants;
    bool wants_names = false, is_in_order = false;
    struct found_names found = {};
    struct grant_node *node;

    if (session->answer == NULL) {
        count_lookup(session, lookup);
        return;
    }
    pthread_mutex_lock(&grants->lock);
    node = cache_node(grants, lookup->target, grant_names_of(page.dir),
                      lookup->granted.is_new);
    if (lookup->rc == 0 && lookup->rep.lookup.inode.type == INODE_FILE &&
        cached(grants, node, PROTO_OP_readdir_names) != NULL)
        grants->full_pages = FULL_PAGES;
    if (lookup->rpc.opcode !=
        PROTO_OP_grant_read) /* no target has granted it */
        node = NULL;
    if (node != NULL && lookup->rc == -ENOENT &&
        node->nmisses < MISSES_FOR_NAMES)
        wants_names =
            ++node->nmisses == MISSES_FOR_NAMES && node->names == NULL;
    if (node != NULL && lookup->rc == 0 && lookup->granted.is_new) {
        is_in_order = cache_count_near(grants->lookups_near,
                                       lookup->rep.lookup.inode.ino) >=
                      GRANT_GROUP / DENSE_GAP_MAX;
        count_found(&node->found, &lookup->req.lookup);
        found = node->found;
    }
    if (found.count >= FOUND_MIN) {
        page.after = node->listed;
        node->listed =
            LISTED_ALL; /* so that no other thread asks for this page */
    }
    pthread_mutex_unlock(&grants->lock);
    if (wants_names)
        fetch_names(session, lookup, deadline_ns);
    else if (page.after != LISTED_ALL)
        fetch_attributes(session, lookup->target, page, &found, is_in_order,
                         deadline_ns);
}

void cli_grants_made_dir(struct capstan_session *session, uint64_t dir)
{
    if (session->grants != NULL)
        session->grants->made_dir = dir;
}

void cli_grants_list_made(struct capstan_session *session,
                          const struct cli_call *lookup, uint64_t deadline_ns)
{
    struct capstan_grants *grants = session->grants;
    uint64_t dir = lookup->req.lookup.parent;
    const struct grant_target *target;
    struct grant_node *node = NULL;
    bool is_first;

    if (!cli_is_mount(session) || dir != grants->made_dir)
        return;
    pthread_mutex_lock(&grants->lock);
    target = cache_target(grants, lookup->target);
    if (target != NULL && target->token != 0)
        node = cache_node(grants, target->id, grant_names_of(dir), true);
    is_first = node != NULL && node->names == NULL && node->nmisses == 0;
    if (is_first)
        node->nmisses = 1; /* the next miss tries again */
    pthread_mutex_unlock(&grants->lock);
    if (is_first)
        fetch_names(session, lookup, deadline_ns);
}
