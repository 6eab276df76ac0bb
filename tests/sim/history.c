/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The check is a depth-first search that remembers the states which it has left
 * (Wing and Gong, 1993; Lowe, 2017).
 *
 * A call is one atomic move, but a link is two, as on Linux: it finds the inode,
 * and then names it. Where several errors apply, a call may give any of them,
 * except that a rename reports a missing old name first.
 */
#include "sim/history.h"

#include "base/rng.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Inodes are 1 and 2 for the fixed directories, and then one for each call. */
#define FIRST_MADE 3
#define INODES (FIRST_MADE + HISTORY_CLIENTS * HISTORY_CALLS)
#define SEEN_SLOTS (1u << 18)

/*
 * Drawing.
 */

static struct history_name draw_name(struct rng *rng, bool may_be_entered)
{
    bool is_entered = may_be_entered && rng_chance(rng, 25);

    return (struct history_name){is_entered ? HISTORY_ENTERED
                                            : (uint8_t)rng_below(rng, 2),
                                 (uint8_t)rng_below(rng, 2)};
}

static struct history_call draw_call(struct rng *rng, bool has_dirs)
{
    static const enum history_verb verbs[] = {
        HISTORY_CREATE, HISTORY_UNLINK,    HISTORY_LOOK,     HISTORY_LINK,
        HISTORY_RENAME, HISTORY_RENAME,    HISTORY_RENAME,   HISTORY_RENAME,
        HISTORY_CREATE, HISTORY_NOREPLACE, HISTORY_EXCHANGE, /* and: */
        HISTORY_MKDIR,  HISTORY_MKDIR,     HISTORY_MKDIR,    HISTORY_RMDIR,
        HISTORY_RMDIR,  HISTORY_ENTER,     HISTORY_ENTER,    HISTORY_UNLINK};
    struct history_call call = {
        .verb = verbs[rng_below(rng, has_dirs ? sizeof(verbs) / sizeof(*verbs)
                                              : 11)]};

    call.name = draw_name(rng, has_dirs && call.verb != HISTORY_ENTER);
    call.to = draw_name(rng, has_dirs);
    return call;
}

/* A client repeats the step's main call, watches its names, or goes its own way. */
static void draw_burst(struct rng *rng, const struct history_call *main_call,
                       bool has_dirs, struct history_call *calls)
{
    uint64_t role = rng_below(rng, 4);

    for (unsigned i = 0; i < HISTORY_BURST; i++)
        calls[i] = draw_call(rng, has_dirs);
    if (role < 2)
        calls[0] = *main_call;
    for (unsigned i = 0; role == 2 && i < HISTORY_BURST; i++)
        calls[i] = (struct history_call){.verb = HISTORY_LOOK,
                                         .name = i == 1 ? main_call->to
                                                        : main_call->name};
}

void history_draw(struct history *history, uint64_t seed, bool has_dirs)
{
    struct rng rng;

    memset(history, 0, sizeof(*history));
    history->seed = seed;
    rng_init(&rng, seed);
    for (unsigned at = 0; at < HISTORY_CALLS; at += HISTORY_BURST) {
        struct history_call main_call = draw_call(&rng, has_dirs);

        for (unsigned client = 0; client < HISTORY_CLIENTS; client++)
            draw_burst(&rng, &main_call, has_dirs, &history->calls[client][at]);
    }
}

void history_run(struct history *history, unsigned client, unsigned step,
                 history_call_fn *make)
{
    for (unsigned i = 0; i < HISTORY_BURST; i++) {
        struct history_call *call =
            &history->calls[client][step * HISTORY_BURST + i];

        call->start = atomic_fetch_add(&history->now, 1);
        call->rc = make(call, client);
        call->end = atomic_fetch_add(&history->now, 1);
    }
}

/*
 * The sequential file system.
 */

struct state {
    uint8_t entries[INODES][2]; /* of each directory; 0: no such name */
    uint8_t shown_by[INODES];   /* the call that first showed its number */
    struct client {
        uint8_t next; /* call */
        uint8_t entered;
        uint8_t found; /* by the first move of a call that has two */
        bool is_halfway;
    } clients[HISTORY_CLIENTS];
};

/* A call that is tried in a state. */
struct move {
    const struct history *history;
    const struct history_call *call;
    struct state *state;
    struct client *client;
    uint8_t id;          /* of the call, and of the inode that it makes */
    uint8_t dir, to_dir; /* of its names */
    uint8_t *entry, *to_entry;
};

static const struct history_call *call_of(const struct history *history,
                                          uint8_t id)
{
    return &history->calls[(id - FIRST_MADE) / HISTORY_CALLS]
                          [(id - FIRST_MADE) % HISTORY_CALLS];
}

static bool is_dir(const struct move *move, uint8_t inode)
{
    return inode != 0 && call_of(move->history, inode)->verb == HISTORY_MKDIR;
}

/* Return a directory that has a name of the inode, or 0. */
static uint8_t parent_of(const struct state *state, uint8_t inode)
{
    for (unsigned dir = 1; dir < INODES; dir++)
        if (state->entries[dir][0] == inode || state->entries[dir][1] == inode)
            return (uint8_t)dir;
    return 0;
}

static bool is_removed(const struct state *state, uint8_t inode)
{
    return inode >= FIRST_MADE && parent_of(state, inode) == 0;
}

static bool is_within(const struct state *state, uint8_t dir, uint8_t top)
{
    while (dir != 0 && dir != top)
        dir = parent_of(state, dir);
    return dir != 0;
}

static bool has_entries(const struct state *state, uint8_t inode)
{
    return state->entries[inode][0] != 0 || state->entries[inode][1] != 0;
}

static bool says_gone(int rc)
{
    return rc == -ENOENT || rc == -ESTALE;
}

/* Each of the following is true if the call can have its result here. */

static bool try_make(const struct move *move)
{
    if (*move->entry != 0)
        return move->call->rc == -EEXIST;
    *move->entry = move->id;
    return move->call->rc == 0;
}

static bool try_remove(const struct move *move)
{
    bool wants_dir = move->call->verb == HISTORY_RMDIR;

    if (is_dir(move, *move->entry) != wants_dir)
        return move->call->rc == (wants_dir ? -ENOTDIR : -EISDIR);
    if (has_entries(move->state, *move->entry))
        return move->call->rc == -ENOTEMPTY;
    *move->entry = 0;
    return move->call->rc == 0;
}

static bool try_look(const struct move *move)
{
    uint8_t *shown_by = &move->state->shown_by[*move->entry];

    if (*shown_by == 0)
        *shown_by = move->id;
    return move->call->rc == 0 &&
           move->call->is_dir == is_dir(move, *move->entry) &&
           move->call->ino == call_of(move->history, *shown_by)->ino;
}

static bool try_enter(const struct move *move)
{
    if (!is_dir(move, *move->entry))
        return move->call->rc == -ENOTDIR;
    move->client->entered = *move->entry;
    return move->call->rc == 0;
}

static bool try_link(const struct move *move, uint8_t inode)
{
    int rc = move->call->rc;

    if (rc != 0)
        return (rc == -EEXIST && *move->to_entry != 0) ||
               (rc == -EPERM && is_dir(move, inode)) ||
               (says_gone(rc) && is_removed(move->state, inode));
    if (*move->to_entry != 0 || is_dir(move, inode) ||
        is_removed(move->state, move->to_dir))
        return false;
    *move->to_entry = inode;
    return true;
}

/* True if a rename of the inode has a reason to fail with rc. */
static bool is_refusal(const struct move *move, uint8_t inode, int rc)
{
    uint8_t victim = *move->to_entry;
    bool is_exchange = move->call->verb == HISTORY_EXCHANGE;
    bool replaces = !is_exchange && victim != 0 && victim != inode;

    switch (-rc) {
    case ENOENT:
        return (is_exchange && victim == 0) ||
               is_removed(move->state, move->to_dir);
    case EEXIST:
        return move->call->verb == HISTORY_NOREPLACE && victim != 0;
    case EINVAL:
        return is_within(move->state, move->to_dir, inode) ||
               (is_exchange && is_within(move->state, move->dir, victim));
    case ENOTDIR:
        return replaces && is_dir(move, inode) && !is_dir(move, victim);
    case EISDIR:
        return replaces && !is_dir(move, inode) && is_dir(move, victim);
    case ENOTEMPTY:
        return replaces &&
               (has_entries(move->state, victim) || victim == move->dir);
    default:
        return false;
    }
}

static bool try_rename(const struct move *move)
{
    static const int errors[] = {ENOENT,  EEXIST, EINVAL,
                                 ENOTDIR, EISDIR, ENOTEMPTY};
    uint8_t inode = *move->entry, victim = *move->to_entry;

    if (move->call->rc != 0)
        return is_refusal(move, inode, move->call->rc);
    for (size_t i = 0; i < sizeof(errors) / sizeof(*errors); i++)
        if (is_refusal(move, inode, -errors[i]))
            return false;
    if (inode != victim) {
        *move->entry = move->call->verb == HISTORY_EXCHANGE ? victim : 0;
        *move->to_entry = inode;
    }
    return true;
}

static bool has_two_moves(const struct move *move)
{
    return move->call->verb == HISTORY_LINK ||
           (move->history->is_mounted && move->call->verb >= HISTORY_RENAME &&
            move->call->rc != 0 && !says_gone(move->call->rc));
}

static bool try_second_move(const struct move *move)
{
    uint8_t inode = move->client->found;

    move->client->found = 0;
    if (inode == 0)
        return move->call->rc == -ENOENT;
    return move->call->verb == HISTORY_LINK
               ? try_link(move, inode)
               : is_refusal(move, inode, move->call->rc);
}

static bool try_call(const struct move *move)
{
    const struct history_call *call = move->call;

    if (says_gone(call->rc) &&
        (is_removed(move->state, move->dir) ||
         (call->verb >= HISTORY_LINK && is_removed(move->state, move->to_dir))))
        return true;
    if (has_two_moves(move))
        return try_second_move(move);
    if (call->verb <= HISTORY_MKDIR)
        return !is_removed(move->state, move->dir) && try_make(move);
    if (*move->entry == 0)
        return call->rc == -ENOENT;
    if (call->verb <= HISTORY_RMDIR)
        return try_remove(move);
    if (call->verb == HISTORY_LOOK)
        return try_look(move);
    return call->verb == HISTORY_ENTER ? try_enter(move) : try_rename(move);
}

static uint8_t dir_of(const struct client *client, struct history_name name)
{
    if (name.dir != HISTORY_ENTERED)
        return name.dir + 1;
    return client->entered != 0 ? client->entered : 1;
}

/* Make a client's next move. @return false if it contradicts its result. */
static bool try_move(const struct history *history, struct state *state,
                     unsigned index)
{
    struct client *client = &state->clients[index];
    const struct history_call *call = &history->calls[index][client->next];
    struct move move = {
        .history = history,
        .call = call,
        .state = state,
        .client = client,
        .id = (uint8_t)(FIRST_MADE + index * HISTORY_CALLS + client->next),
        .dir = dir_of(client, call->name),
        .to_dir = dir_of(client, call->to)};

    move.entry = &state->entries[move.dir][call->name.letter];
    move.to_entry = &state->entries[move.to_dir][call->to.letter];
    client->is_halfway = has_two_moves(&move) && !client->is_halfway;
    if (client->is_halfway) {
        client->found = *move.entry;
        return true;
    }
    client->next++;
    return try_call(&move);
}

/*
 * The search.
 */

struct search {
    const struct history *history;
    unsigned furthest; /* the latest time that any order has passed */
    unsigned nseen;
    uint64_t seen[SEEN_SLOTS]; /* hashes of states */
};

static bool is_new(struct search *search, const struct state *state)
{
    const uint8_t *bytes = (const uint8_t *)state;
    uint64_t hash = 1;
    unsigned at;

    for (size_t i = 0; i < sizeof(*state); i++)
        hash = rng_mix(hash + bytes[i]);
    for (at = hash % SEEN_SLOTS; search->seen[at] != 0;
         at = (at + 1) % SEEN_SLOTS)
        if (search->seen[at] == hash)
            return false;
    if (++search->nseen == SEEN_SLOTS)
        abort();
    search->seen[at] = hash;
    return true;
}

/* The end of the first call that is left to return; UINT32_MAX if none is. */
static unsigned first_end(const struct history *history,
                          const struct state *state)
{
    unsigned end = UINT32_MAX;

    for (unsigned i = 0; i < HISTORY_CLIENTS; i++) {
        unsigned next = state->clients[i].next;

        if (next < HISTORY_CALLS && history->calls[i][next].end < end)
            end = history->calls[i][next].end;
    }
    return end;
}

static bool can_finish(struct search *search, const struct state *state)
{
    const struct history *history = search->history;
    unsigned end = first_end(history, state);

    if (end == UINT32_MAX)
        return true;
    if (end > search->furthest)
        search->furthest = end;
    for (unsigned i = 0; i < HISTORY_CLIENTS; i++) {
        unsigned next = state->clients[i].next;
        struct state after = *state;

        if (next < HISTORY_CALLS && history->calls[i][next].start < end &&
            try_move(history, &after, i) && is_new(search, &after) &&
            can_finish(search, &after))
            return true;
    }
    return false;
}

static void print_call(const struct history_call *call, unsigned client)
{
    static const char *const verbs[] = {
        "create", "mkdir", "unlink", "rmdir",     "look",
        "enter",  "link",  "rename", "noreplace", "exchange"};
    static const char *const dirs[] = {"0", "1", "entered"};

    printf("%4u-%-4u client %u: %s %s/%s", call->start, call->end, client,
           verbs[call->verb], dirs[call->name.dir], history_text(call->name));
    if (call->verb >= HISTORY_LINK)
        printf(" %s/%s", dirs[call->to.dir], history_text(call->to));
    if (call->verb == HISTORY_LOOK && call->rc == 0)
        printf(": %s %#llx\n", call->is_dir ? "directory" : "file",
               (unsigned long long)call->ino);
    else
        printf(": %s\n", strerror(-call->rc));
}

static void print_until(const struct history *history, unsigned end)
{
    for (unsigned time = 0; time < end; time++)
        for (unsigned i = 0; i < HISTORY_CLIENTS; i++)
            for (unsigned j = 0; j < HISTORY_CALLS; j++)
                if (history->calls[i][j].start == time)
                    print_call(&history->calls[i][j], i);
    printf("FAIL: seed %llu: no order explains the call that ends at %u\n",
           (unsigned long long)history->seed, end);
}

bool history_check(const struct history *history)
{
    struct search *search = calloc(1, sizeof(*search));
    bool is_linearizable;

    if (search == NULL)
        abort();
    search->history = history;
    is_linearizable = can_finish(search, &(struct state){.shown_by = {0}});
    if (!is_linearizable)
        print_until(history, search->furthest);
    free(search);
    return is_linearizable;
}
