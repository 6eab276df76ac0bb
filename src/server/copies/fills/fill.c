/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path, for each shard with lanes that the copy may lack: list the
 * copy's objects there, remove those that were removed here and cut the others
 * to their size here; then list ours and copy each (fill_step.c). The walk goes
 * on to the next shard while objects of earlier ones are on their way, for a
 * shard may have few. A lane is marked as done when all of its shard is.
 */
#include "server/copies/fills/fill_private.h"

#include "base/mem.h"
#include "proto/wire.h"
#include "server/server.h"

/*
 * The walk: lists.
 */

static void listed(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct fill *fill = call->ctx;
    struct wire_in in;

    fill->is_listing = false;
    if (!peer_take(fill->peer, rc, call->text))
        return;
    in = (struct wire_in){rep->copy_list.inos.data,
                          rep->copy_list.inos.data + rep->copy_list.inos.len};
    fill->ninos = fill->next = 0;
    while (fill->ninos < PROTO_COPY_INOS_MAX &&
           wire_get_u64(&in, &fill->inos[fill->ninos]))
        fill->ninos++;
    fill->is_last_page = rep->copy_list.is_end || fill->ninos == 0;
    fill->empty_until = rep->copy_list.empty_until;
}

static void list_there(struct fill *fill)
{
    fill->is_listing = true;
    fill->list_req = (struct proto_req_copy_list){
        .term = fill->peer->copies->record->state.view.term,
        .shard = fill->shard,
        .after = fill->after};
    fill->list =
        (struct rpc_call){.req = (const union proto_req *)&fill->list_req,
                          .done = listed,
                          .ctx = fill};
    peer_call(fill->peer, &fill->list, PROTO_OP_copy_list);
}

/*
 * List the next page of local objects.
 * @return false if that failed: the copy has left, and the fill is stopped.
 */
static bool list_here(struct fill *fill)
{
    int rc =
        obj_list(forward_below(fill->target->copied), fill->shard, true,
                 fill->after, fill->inos, PROTO_COPY_INOS_MAX, &fill->ninos);

    if (rc != 0) {
        peer_leave(fill->peer, "the objects here cannot be listed");
        return false;
    }
    fill->next = 0;
    fill->is_last_page = fill->ninos < PROTO_COPY_INOS_MAX;
    return true;
}

static void begin_list(struct fill *fill, bool is_copying)
{
    fill->is_copying = is_copying;
    fill->after = 0;
    fill->ninos = fill->next = 0;
    fill->is_last_page = false;
}

static void next_shard(struct fill *fill)
{
    while (fill->shard < OBJ_SHARDS &&
           !dirty_map_merge_shard(&fill->wanted, peer_missing(fill->peer),
                                  fill->shard))
        fill->shard++;
    begin_list(fill, fill->shard < fill->empty_until && !fill->has_missed);
}

/*
 * Get the next page if this one is used up. @return false if the fill stopped.
 */
static bool walk(struct fill *fill)
{
    while (!fill->is_listing && fill->next == fill->ninos &&
           fill->shard < OBJ_SHARDS) {
        if (!fill->is_last_page && !fill->is_copying) {
            list_there(fill);
        } else if (!fill->is_last_page) {
            if (!list_here(fill))
                return false;
        } else if (!fill->is_copying) {
            begin_list(fill, true);
        } else {
            fill->shard++;
            next_shard(fill);
        }
    }
    return true;
}

/*
 * The walk: objects.
 */

static bool is_under_way(const struct fill *fill, unsigned shard)
{
    for (unsigned i = 0; i < ITEMS; i++)
        if (fill->items[i].ino != 0 &&
            lane_of(fill->items[i].ino) / LANES_IN_SHARD == shard)
            return true;
    return false;
}

/* Clear the dirty lanes of finished shards. @return how many shards. */
static int settle(struct fill *fill)
{
    unsigned before = fill->settled;

    for (; fill->settled < fill->shard; fill->settled++) {
        if (is_under_way(fill, fill->settled))
            break;
        dirty_map_remove_shard(peer_missing(fill->peer), &fill->wanted,
                               fill->settled);
    }
    return (int)(fill->settled - before);
}

void fill_again(struct fill *fill, unsigned lane)
{
    if (fill == NULL)
        return;
    dirty_map_remove(&fill->wanted, lane);
    fill->has_missed = true;
}

/* Assign the next listed file of a wanted lane to `idle`; NULL if none. */
static struct fill_item *next_item(struct fill *fill, struct fill_item *idle)
{
    uint64_t ino;

    while (idle != NULL && fill->next < fill->ninos) {
        ino = fill->inos[fill->next];
        if (!dirty_map_has(&fill->wanted, lane_of(ino))) {
            fill->part = 0; /* fill_again() may have come between two parts */
            fill->after = fill->inos[fill->next++];
            continue;
        }
        *idle = (struct fill_item){
            .ino = ino, .part = fill->part, .is_removal = !fill->is_copying};
        fill->part = (fill->part + 1) % ITEM_PARTS;
        if (fill->part == 0)
            fill->after = fill->inos[fill->next++];
        return idle;
    }
    return NULL;
}

/*
 * True if the item's next piece may start. The first piece runs alone: it shows
 * whether the copy's file is empty.
 */
static bool has_more_bytes(const struct fill_item *item)
{
    return item->stage == FILL_BYTES && item->offset < item->size &&
           (item->nsteps == 0 || item->npieces > 1);
}

/* Return an item that is ready for a step; else start the next listed file in
 * an idle slot. NULL: neither. */
static struct fill_item *find_work(struct fill *fill)
{
    struct fill_item *idle = NULL;

    for (unsigned i = 0; i < ITEMS; i++) {
        struct fill_item *item = &fill->items[i];

        if (item->ino == 0) {
            idle = item;
            continue;
        }
        if (has_more_bytes(item))
            return item;
        if (item->nsteps > 0)
            continue;
        if (item->stage == FILL_BYTES)
            item->stage = FILL_END;
        return item;
    }
    return next_item(fill, idle);
}

/*
 * A turn.
 */

static struct fill_step *idle_step(struct fill *fill)
{
    for (unsigned i = 0; i < STEPS; i++)
        if (fill->steps[i].item == NULL)
            return &fill->steps[i];
    return NULL;
}

int fill_poll(struct fill *fill)
{
    uint64_t now = clock_now(fill->target->clock);
    struct fill_step *step;
    struct fill_item *item;
    int n = 0;

    while ((step = idle_step(fill)) != NULL && fill_pace_allows(fill, now)) {
        if (!walk(fill))
            return 1;
        item = find_work(fill);
        if (item == NULL)
            break;
        fill_step_start(step, item);
        n++;
    }
    return n + settle(fill);
}

uint64_t fill_brought(const struct fill *fill)
{
    return fill != NULL ? fill->brought : 0;
}

bool fill_is_over(const struct fill *fill)
{
    return fill->settled == OBJ_SHARDS;
}

/*
 * Start and stop.
 */

void fill_start(struct peer *peer, struct fill **fill_out)
{
    struct srv_target *target = peer->copies->target;
    struct fill *fill = mem_calloc(1, sizeof(*fill));

    if (fill == NULL)
        return;
    fill->peer = peer;
    fill->target = target;
    fill->buffers = mem_pages((size_t)STEPS * COPY_BYTES_MAX);
    if (fill->buffers == NULL) {
        fill_free(fill);
        return;
    }
    for (unsigned i = 0; i < STEPS; i++) {
        fill->steps[i].fill = fill;
        fill->steps[i].buffer = fill->buffers + (size_t)i * COPY_BYTES_MAX;
    }
    fill_pace_start(fill);
    next_shard(fill);
    *fill_out = fill;
}

void fill_free(struct fill *fill)
{
    free(fill->buffers);
    free(fill);
}

void fill_stop(struct fill **fill_p)
{
    struct fill *fill = *fill_p;
    bool is_reading = false;

    if (fill == NULL)
        return;
    *fill_p = NULL;
    fill_pace_stop(fill);
    if (fill->is_listing)
        rpc_call_cancel(fill->target->rpc, &fill->list);
    for (unsigned i = 0; i < STEPS; i++) {
        fill_step_cancel(&fill->steps[i]);
        is_reading |= fill->steps[i].is_reading;
    }
    fill->peer = NULL;
    if (!is_reading)
        fill_free(fill);
}
