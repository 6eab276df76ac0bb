/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Fetches a newer cluster map from any server that has one.
 *
 * The happy path: the answer to JOIN has the server's version; if ours is
 * older, that server is asked for the text, page by page. The links move to the
 * addresses in it, and the caller gets it.
 *
 * A target whose copies have all moved since our map was made does not answer.
 * Then the servers of other targets are asked, and the secondaries. In a
 * cluster that has grown most addresses may be gone, so parallel calls (scouts)
 * ask several at once. If all are silent, the caller's seek function looks
 * elsewhere. A map that such a search finds replaces that of a file, regardless
 * of their versions.
 *
 * Possible failure modes are: the map changes meanwhile (the text is fetched
 * from its start); a text that is not a map, or one of other targets (logged;
 * ours stays); no answer (another server is asked, as long as targets are not
 * found).
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

#include <stdlib.h>
#include <string.h>

#define ASK_NS (2 * NS_PER_SEC)
#define TRY_NS (400 * NS_PER_MS) /* for a server that may be gone, in round 1 */
#define DOUBT_NS (500 * NS_PER_MS) /* after an answer without news */
#define SILENT_NS NS_PER_SEC       /* of all, before seek() is called */
#define SEEK_NS (20 * NS_PER_MS)
#define TEXT_MAX (32u << 20)

/*
 * The server.
 */

void map_serve(struct rpc *rpc, struct rpc_request *request)
{
    const struct cluster *cluster = rpc->config.cluster;
    const struct proto_req_map *req = &request->body.map;
    size_t len = cluster->text != NULL ? strlen(cluster->text) : 0;
    size_t offset =
        req->version == cluster->version && req->offset < len ? req->offset : 0;
    size_t page = len - offset;
    union proto_rep rep = {
        .map = {.version = cluster->version, .offset = offset, .length = len}};

    if (page > PROTO_MAP_PAGE_MAX)
        page = PROTO_MAP_PAGE_MAX;
    rep.map.text = (struct proto_bytes){(const uint8_t *)cluster->text + offset,
                                        (uint32_t)page};
    rpc_reply(request, 0, &rep, NULL);
}

/*
 * The caller.
 */

static void want(struct rpc *rpc, uint16_t from, unsigned place,
                 uint64_t version)
{
    if (rpc->config.follow == NULL || version <= rpc->config.cluster->version ||
        rpc->map.is_wanted)
        return;
    rpc->map.is_wanted = true;
    rpc->map.from = from;
    rpc->map.place = (uint8_t)place;
    rpc->map.next_ns = 0;
}

void map_told(struct rpc_link *link, uint64_t version)
{
    want(link->rpc, link->target->id, (unsigned)(link->address >> 16), version);
}

void map_doubt(struct rpc *rpc)
{
    if (rpc->config.follow != NULL)
        rpc->map.is_doubted = true;
}

void rpc_ask_map(struct rpc *rpc)
{
    map_doubt(rpc);
}

uint64_t rpc_maps_told(const struct rpc *rpc)
{
    return rpc->map.ntold;
}

bool rpc_awaits_map(const struct rpc *rpc)
{
    return rpc->map.is_wanted;
}

static bool may_go_back(const struct rpc *rpc)
{
    return rpc->config.seek != NULL && !rpc->map.has_followed;
}

static void forget_text(struct rpc_map *map)
{
    free(map->text);
    map->text = NULL;
    map->len = 0;
    map->goes_back = false;
}

void map_fini(struct rpc *rpc)
{
    forget_text(&rpc->map);
}

/*
 * True if `next` may replace our map. An older one may only if it names an
 * etcd, because a cluster that is about to get an etcd lags behind its file.
 */
static bool is_of_use(const struct rpc *rpc, const struct cluster *next)
{
    uint64_t ours = rpc->config.cluster->version;

    return next->version > ours ||
           (next->version < ours && may_go_back(rpc) && next->etcd_count > 0);
}

/* Switch to the map `next` if it is usable, or else free it. */
static void offer(struct rpc *rpc, struct cluster *next)
{
    char text[CLUSTER_TEXT_MAX];

    if (!is_of_use(rpc, next)) {
        cluster_destroy(&next);
    } else if (cluster_may_follow(rpc->config.cluster, next, text)) {
        rpc_follow(rpc, next);
        rpc->map.turn = 0;
        rpc->config.follow(rpc->config.follow_ctx, next);
    } else {
        log_warn("the cluster has another map, which cannot be used: %s", text);
        cluster_destroy(&next);
    }
}

/* Parse the fetched text, and switch to that map if it is usable. */
static void take(struct rpc *rpc)
{
    struct rpc_map *map = &rpc->map;
    char text[CLUSTER_TEXT_MAX];
    struct cluster *next = NULL;
    int rc = cluster_parse(map->text, map->len, "the cluster map", &next, text);

    forget_text(map);
    map->ntold++;
    if (rc == 0)
        offer(rpc, next);
    else
        log_warn("a server has a cluster map that cannot be read: %s", text);
    map->has_followed = true;
}

/* Append a page to the text. @return false if it is invalid, or no memory. */
static bool add_page(struct rpc_map *map, const struct proto_rep_map *page)
{
    size_t end = page->offset + page->text.len;
    char *grown;

    if (page->offset != map->len || page->length > TEXT_MAX ||
        page->text.len == 0 || end > page->length)
        return false;
    grown = mem_grow(map->text, end + 1, 1);
    if (grown == NULL)
        return false;
    map->text = grown;
    memcpy(map->text + map->len, page->text.data, page->text.len);
    map->len = end;
    map->text[end] = '\0';
    return true;
}

/* Count the calls that ask all copies once: targets times the most copies. */
static unsigned count_places(const struct rpc *rpc)
{
    unsigned most = 1;

    for (unsigned i = 0; i < rpc->nlinks; i++)
        if (most < cluster_copies(rpc->config.cluster->targets[i]))
            most = cluster_copies(rpc->config.cluster->targets[i]);
    return rpc->nlinks * most;
}

static bool is_first_round(const struct rpc *rpc)
{
    return rpc->map.turn < rpc->nlinks * COPIES_MAX;
}

bool map_has_hope(const struct rpc *rpc)
{
    const struct rpc_map *map = &rpc->map;

    return map->is_wanted || map->is_seeking ||
           (map->silent_ns != 0 && map->turn < count_places(rpc));
}

static bool is_news(const struct rpc *rpc, const struct proto_rep_map *page)
{
    uint64_t ours = rpc->config.cluster->version;

    return page->version > ours ||
           (page->version < ours && page->length > 0 && may_go_back(rpc) &&
            (rpc->map.is_search || rpc->map.goes_back));
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct rpc *rpc = call->ctx;
    struct rpc_map *map = &rpc->map;
    uint64_t now = clock_now(rpc->config.clock);

    map->is_asking = false;
    map->has_missed = rc != 0;
    if (rc == 0)
        map->silent_ns = 0;
    if (rc != 0 && map->is_search && (map->is_wanted || is_first_round(rpc))) {
        rpc_timer_at(rpc, now);
        return;
    }
    if (rc != 0 || !is_news(rpc, &rep->map)) {
        map->ntold += rc == 0;
        map->is_wanted = map->is_doubted = false; /* till one asks again */
        map->next_ns = now + DOUBT_NS;
        forget_text(map);
        return;
    }
    if (rep->map.version != map->req.version) {
        forget_text(map);
        map->req.version = rep->map.version;
    }
    map->is_wanted = add_page(map, &rep->map);
    map->goes_back = rep->map.version < rpc->config.cluster->version;
    map->from = call->target;
    map->place = call->place;
    if (!map->is_wanted) {
        forget_text(map);
        map->next_ns = now + DOUBT_NS;
    } else if (map->len == rep->map.length) {
        map->is_wanted = map->is_doubted = false;
        take(rpc);
    }
}

/*
 * Choose the server to ask: a connected one first, else each copy of each
 * target in turn.
 */
static void choose(struct rpc *rpc, struct rpc_call *call)
{
    struct rpc_map *map = &rpc->map;
    const struct cluster *cluster = rpc->config.cluster;
    const struct cluster_target *copy;
    unsigned skip;

    for (unsigned i = 0; i < rpc->nlinks; i++) {
        unsigned at = (map->turn + i) % rpc->nlinks;

        if (rpc->links[at].state == LINK_READY) {
            map->turn = at + 1;
            call->target = cluster->target_ids[at];
            return;
        }
    }
    if (call == &map->call && is_first_round(rpc))
        call->deadline_ns -= ASK_NS - TRY_NS;
    copy = cluster->targets[map->turn % rpc->nlinks];
    skip = map->turn++ / rpc->nlinks % cluster_copies(copy);
    while (skip-- > 0)
        copy = copy->next;
    call->target = copy->id;
    call->place = rpc_reach_copies(rpc, copy->id) == 0 ? copy->copy + 1u : 0;
}

static void scout_returns(struct rpc_call *call, int rc,
                          const union proto_rep *rep)
{
    struct rpc *rpc = call->ctx;

    call->done = NULL;
    if (rc != 0)
        return;
    rpc->map.silent_ns = 0;
    rpc->map.ntold += rep->map.version == rpc->config.cluster->version;
    want(rpc, call->target, call->place, rep->map.version);
}

static void send_scouts(struct rpc *rpc, uint64_t now)
{
    static const union proto_req req = {.map = {.version = 0}};
    unsigned places = count_places(rpc);

    for (unsigned i = 0; i < RPC_SCOUTS && i + RPC_SCOUTS_FROM < places; i++) {
        struct rpc_call *call = &rpc->map.scouts[i];

        if (call->done != NULL)
            continue;
        *call = (struct rpc_call){.opcode = PROTO_OP_map,
                                  .req = &req,
                                  .deadline_ns = now + ASK_NS,
                                  .done = scout_returns,
                                  .ctx = rpc};
        choose(rpc, call);
        rpc_call_start(rpc, call);
    }
}

static void seek(struct rpc *rpc, uint64_t now)
{
    struct rpc_map *map = &rpc->map;
    struct cluster *next;

    if (rpc->config.seek == NULL ||
        (!map->is_seeking &&
         (map->silent_ns == 0 || now < map->silent_ns + SILENT_NS)))
        return;
    map->is_seeking =
        rpc->config.seek(rpc->config.seek_ctx, rpc->config.cluster, &next);
    if (map->is_seeking)
        rpc_timer_at(rpc, now + SEEK_NS);
    if (next != NULL)
        offer(rpc, next);
}

int map_poll(struct rpc *rpc)
{
    struct rpc_map *map = &rpc->map;
    uint64_t now = clock_now(rpc->config.clock);

    seek(rpc, now);
    if (map->is_asking || (!map->is_wanted && !map->is_doubted))
        return 0;
    if (now < map->next_ns) {
        rpc_timer_at(rpc, map->next_ns);
        return 0;
    }
    map->call = (struct rpc_call){.opcode = PROTO_OP_map,
                                  .target = map->from,
                                  .req = (const union proto_req *)&map->req,
                                  .deadline_ns = now + ASK_NS,
                                  .done = answered,
                                  .ctx = rpc};
    map->is_search = !map->is_wanted;
    if (map->is_search && map->silent_ns == 0)
        map->silent_ns = now;
    if (map->is_search)
        choose(rpc, &map->call);
    else
        map->call.place = map->place;
    map->req.offset = map->len;
    map->is_asking = true;
    rpc_call_start(rpc, &map->call);
    if (map->is_search && (map->has_missed || map->call.place != 0))
        send_scouts(rpc, now);
    return 1;
}
