/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A newer cluster map, from any server that has one.
 *
 * The happy path: the answer to JOIN tells the version that the server has; if
 * ours is older, that server is asked for the text, page by page. The links go
 * to the places that it names, and the caller gets it.
 *
 * A target whose copies have all moved since our map was made answers nothing.
 * Then the servers of others are asked, and the copies that do not serve.
 *
 * Possible failure modes are: the map changes meanwhile (the text is asked for
 * from its start); a text that is not a map, or one of other targets (said in
 * the log; ours stays); nobody who answers (another one is asked, as long as
 * targets are not found).
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"

#include <string.h>

#define ASK_NS (2 * NS_PER_SEC)
#define TRY_NS (400 * NS_PER_MS) /* one who may be gone, in the first round */
#define DOUBT_NS (500 * NS_PER_MS) /* after one who knew nothing new */
#define TEXT_MAX (32u << 20)

/*
 * The server.
 */

void map_serve(struct rpc *rpc, struct rpc_request *request)
{
    const struct cluster *cluster = rpc->config.cluster;
    const struct proto_req_map *req = &request->body.map;
    size_t len = cluster->version != 0 ? strlen(cluster->text) : 0;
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

void map_told(struct rpc_link *link, uint64_t version)
{
    struct rpc *rpc = link->rpc;

    if (rpc->config.follow == NULL || version <= rpc->config.cluster->version ||
        rpc->map.is_wanted)
        return;
    rpc->map.is_wanted = true;
    rpc->map.from = link->target->id;
    rpc->map.next_ns = 0;
}

void map_doubt(struct rpc *rpc)
{
    if (rpc->config.follow != NULL)
        rpc->map.is_doubted = true;
}

static void forget_text(struct rpc_map *map)
{
    free(map->text);
    map->text = NULL;
    map->len = 0;
}

void map_fini(struct rpc *rpc)
{
    forget_text(&rpc->map);
}

/* All of it is here. */
static void take(struct rpc *rpc)
{
    struct rpc_map *map = &rpc->map;
    char text[CLUSTER_TEXT_MAX];
    struct cluster *next = NULL;
    int rc = cluster_parse(map->text, map->len, "the cluster map", &next, text);

    forget_text(map);
    if (rc == 0 && cluster_may_follow(rpc->config.cluster, next, text)) {
        rpc_follow(rpc, next);
        rpc->config.follow(rpc->config.follow_ctx, next);
        return;
    }
    log_warn("a server has a newer cluster map, which cannot be used: %s",
             text);
    cluster_destroy(&next);
}

/* @return false: it is no page of a text. */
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

/* Where a cluster has grown, most places of an old map may be gone. Each is tried
 * once without a pause, and one that refuses us is not waited for. */
static bool is_searching(const struct rpc *rpc)
{
    return !rpc->map.is_wanted && rpc->map.turn < rpc->nlinks * COPIES_MAX;
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct rpc *rpc = call->ctx;
    struct rpc_map *map = &rpc->map;
    uint64_t now = clock_now(rpc->config.clock);

    map->is_asking = false;
    if (rc == -ETIMEDOUT && is_searching(rpc)) {
        rpc_timer_at(rpc, now);
        return;
    }
    if (rc != 0 || rep->map.version <= rpc->config.cluster->version) {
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
    map->from = call->target;
    if (!map->is_wanted) {
        forget_text(map);
        map->next_ns = now + DOUBT_NS;
    } else if (map->len == rep->map.length) {
        map->is_wanted = map->is_doubted = false;
        take(rpc);
    }
}

/* Those who are connected come first; then each copy of each target in turn. */
static void choose(struct rpc *rpc)
{
    struct rpc_map *map = &rpc->map;
    const struct cluster *cluster = rpc->config.cluster;
    const struct cluster_target *copy;
    unsigned skip;

    for (unsigned i = 0; i < rpc->nlinks; i++) {
        unsigned at = (map->turn + i) % rpc->nlinks;

        if (rpc->links[at].state == LINK_READY) {
            map->turn = at + 1;
            map->from = cluster->target_ids[at];
            map->call.place = 0;
            return;
        }
    }
    map->call.deadline_ns -=
        map->turn < rpc->nlinks * COPIES_MAX ? ASK_NS - TRY_NS : 0;
    copy = cluster->targets[map->turn % rpc->nlinks];
    skip = map->turn++ / rpc->nlinks % cluster_copies(copy);
    while (skip-- > 0)
        copy = copy->next;
    map->from = copy->id;
    map->call.place =
        rpc_reach_copies(rpc, copy->id) == 0 ? copy->copy + 1u : 0;
}

int map_poll(struct rpc *rpc)
{
    struct rpc_map *map = &rpc->map;
    uint64_t now = clock_now(rpc->config.clock);

    if (map->is_asking && is_searching(rpc) && map->call.link != NULL &&
        map->call.link->state != LINK_READY && map->call.link->unreached != 0) {
        map->call.deadline_ns = now;
        rpc_timer_at(rpc, now);
    }
    if (map->is_asking)
        return 0;
    if (now < map->next_ns) {
        rpc_timer_at(rpc, map->next_ns);
        return 0;
    }
    map->call = (struct rpc_call){.opcode = PROTO_OP_map,
                                  .req = (const union proto_req *)&map->req,
                                  .deadline_ns = now + ASK_NS,
                                  .done = answered,
                                  .ctx = rpc};
    if (!map->is_wanted)
        choose(rpc);
    map->call.target = map->from;
    map->req.offset = map->len;
    map->is_asking = true;
    rpc_call_start(rpc, &map->call);
    return 1;
}
