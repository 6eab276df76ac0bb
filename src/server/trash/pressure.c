/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Frees the oldest trash on this target's disk while that is too full.
 *
 * The happy path: the target sends TRASH_EVICT_FOR to all homes, in rounds.
 * Each home answers with the removal time at which its next batch would end. The
 * earliest of these times bounds the next round, so files go oldest first across
 * all homes. A home frees no more than the missing bytes at a time, and waits
 * for its reaper before it frees more.
 *
 * Only files on the targets that may share the disk go. The answers tell which
 * these are: their disks have as little room as this one.
 *
 * A request that finds no room is answered with "busy, later". It fails only
 * after a round has found that the trash cannot give that much.
 *
 * Possible failure modes are: a home that is silent (its trash counts as empty).
 */
#include "server/tier/fetch_queue.h"
#include "server/tier/relay.h"
#include "server/trash/private.h"

#include <string.h>
#include <sys/statvfs.h>

#define FREE_PART 10u   /* of a disk, which the trash leaves free */
#define EXTRA_PART 10u  /* of that room, which it frees beyond it */
#define ALIKE_PART 100u /* of a disk, by which two looks at it may differ */
#define ROUND_GAP_NS (50 * NS_PER_MS)
#define ASKED_NS NS_PER_SEC /* twice the longest pause of a client's repeats */

struct disk {
    uint64_t total, left;
    bool lacks_inodes;
};

/* Return the size and free space of this copy's own disk. The store would tell
 * the fullest copy's free space, whose disk may have another size. */
static struct disk look_at_disk(struct srv_target *target)
{
    struct disk disk = {0};
    struct statvfs fs;

    if (target->space.fd < 0) {
        if (obj_space(target->objects, &disk.total, &disk.left) != 0)
            disk.total = 0;
    } else if (fstatvfs(target->space.fd, &fs) == 0) {
        disk.total = (uint64_t)fs.f_blocks * fs.f_frsize;
        disk.left = (uint64_t)fs.f_bavail * fs.f_frsize;
        disk.lacks_inodes = fs.f_favail < fs.f_files / FREE_PART;
    }
    return disk;
}

uint64_t trash_disk_left(struct srv_target *target)
{
    return look_at_disk(target).left;
}

/* Return the bytes to evict from the trash, or 0. It leaves a tenth of the disk
 * free, but keeps half of the room that live files leave. A small disk refuses
 * data before it is 90 % full. */
static uint64_t excess(struct srv_target *target, const struct disk *disk)
{
    uint64_t reserve = space_reserve(&target->space) * 3 / 2;
    uint64_t half = (disk->left + target->trash->pressure.share_bytes) / 2;
    uint64_t floor = disk->total / FREE_PART;

    if (floor > half)
        floor = half;
    if (floor < reserve)
        floor = reserve;
    if (disk->left < floor)
        return floor - disk->left + floor / EXTRA_PART;
    if (!space_take(&target->space, 0, clock_now(target->clock)) &&
        space_code(&target->space) == -ENOSPC)
        return reserve; /* another copy's disk is full */
    return disk->lacks_inodes ? disk->total / FREE_PART / EXTRA_PART : 0;
}

/* Take the targets that this round has found. An answer for others than these
 * is not final. */
static void take_sharing(struct trash_pressure *pressure, unsigned ntargets)
{
    pressure->is_pending |=
        memcmp(pressure->targets, pressure->sharing, TRASH_SET_SIZE) != 0;
    memcpy(pressure->targets, pressure->sharing, TRASH_SET_SIZE);
    pressure->nlocal = pressure->nfound > 0 ? pressure->nfound : 1;
    pressure->share_bytes = pressure->room_bytes / ntargets * pressure->nlocal;
}

static void end_round(struct trash *trash)
{
    struct trash_pressure *pressure = &trash->pressure;
    struct disk disk = look_at_disk(trash->target);
    uint64_t now = clock_now(trash->target->clock);
    bool has_more;

    take_sharing(pressure, trash->target->cluster->ntargets);
    has_more = (pressure->until_ns != 0 || pressure->is_pending) &&
               excess(trash->target, &disk) != 0;
    if (pressure->is_for_requests) {
        pressure->is_known = true;
        pressure->may_grow = pressure->is_pending;
        pressure->known_bytes =
            pressure->until_ns != 0 ? pressure->room_bytes + disk.left : 0;
        if (pressure->asked_bytes != 0) /* it may have outlasted them */
            pressure->asked_until_ns = now + ASKED_NS;
    }
    pressure->due_ns = has_more || now < pressure->asked_until_ns
                           ? now + ROUND_GAP_NS
                           : now + TRASH_LOOK_NS;
    trash_schedule(trash);
}

/* True if copies of the two targets lie on one server. Their disks are unknown,
 * as only primaries answer. */
static bool have_copies_together(const struct srv_target *target, uint16_t id)
{
    const struct cluster_target *own =
        cluster_target(target->cluster, target->config.target);
    const struct cluster_target *other = cluster_target(target->cluster, id);

    if (own == NULL || (own->next == NULL && other->next == NULL))
        return false;
    for (; own != NULL; own = own->next)
        for (const struct cluster_target *at = other; at != NULL; at = at->next)
            if (at->server == own->server)
                return true;
    return false;
}

static void note_sharing(struct trash *trash, const struct rpc_call *call,
                         const union proto_rep *rep)
{
    struct disk disk = look_at_disk(trash->target);
    uint64_t alike = disk.total / ALIKE_PART;
    const struct cluster *cluster = trash->target->cluster;
    const struct cluster_target *own = cluster_copy(
        cluster, trash->target->config.target, trash->target->config.copy);
    uint16_t id = call->target;

    if (call->opcode == PROTO_OP_trash_evict_for &&
        id != trash->target->config.target &&
        rep->trash_evict_for.disk_left + alike - disk.left > 2 * alike &&
        !have_copies_together(trash->target, id))
        return;
    trash->pressure.sharing[id / 8 % TRASH_SET_SIZE] |= 1u << id % 8;
    for (const struct cluster_target *copy = cluster_target(cluster, id);
         copy != NULL; copy = copy->next)
        trash->pressure.nfound += own != NULL && copy->server == own->server;
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct trash *trash = call->ctx;
    struct trash_pressure *pressure = &trash->pressure;

    if (rc == 0) {
        uint64_t next_ns = rep->trash_evict_for.next_ns;

        note_sharing(trash, call, rep);
        if (next_ns != 0 &&
            (pressure->until_ns == 0 || next_ns < pressure->until_ns))
            pressure->until_ns = next_ns;
        pressure->room_bytes += rep->trash_evict_for.bytes;
        pressure->is_pending |= rep->trash_evict_for.is_pending != 0;
    }
    if (--pressure->nwaiting == 0)
        end_round(trash);
}

static void send_call(struct trash *trash, struct rpc_call *call, uint16_t id)
{
    *call = (struct rpc_call){
        .target = id,
        .opcode = PROTO_OP_trash_evict_for,
        .req = (const union proto_req *)&trash->pressure.req,
        .deadline_ns = clock_now(trash->target->clock) + CALL_TIMEOUT_NS,
        .done = answered,
        .ctx = trash};
    rpc_call_start(trash->target->rpc, call);
}

static void start_round(struct trash *trash, uint64_t bytes)
{
    struct trash_pressure *pressure = &trash->pressure;
    struct srv_target *target = trash->target;

    pressure->req = (struct proto_req_trash_evict_for){
        .until_ns = bytes != 0 ? pressure->until_ns : 0,
        .bytes = bytes,
        .targets = {pressure->targets, TRASH_SET_SIZE}};
    memset(pressure->sharing, 0, TRASH_SET_SIZE);
    pressure->nfound = 0;
    pressure->due_ns = UINT64_MAX;
    pressure->until_ns = pressure->room_bytes = pressure->asked_bytes = 0;
    pressure->is_pending = false;
    pressure->nwaiting = target->cluster->ntargets;
    for (unsigned i = 0; i < target->cluster->ntargets; i++)
        send_call(trash, &pressure->calls[i], target->cluster->target_ids[i]);
}

void trash_pressure_look(struct trash *trash, uint64_t now)
{
    struct trash_pressure *pressure = &trash->pressure;
    struct disk disk = look_at_disk(trash->target);
    uint64_t bytes = excess(trash->target, &disk);
    uint64_t asked = pressure->asked_bytes;

    if (pressure->nlocal > 1) /* so many homes free that much on this disk */
        bytes = (bytes + pressure->nlocal - 1) / pressure->nlocal;
    pressure->is_for_requests = now < pressure->asked_until_ns;
    /* An allocation that can never fit must not empty the trash. */
    if (asked != 0 && pressure->is_known && asked <= pressure->known_bytes) {
        asked -= asked > disk.left ? disk.left : 0;
        asked += space_reserve(&trash->target->space);
        bytes = asked > bytes ? asked : bytes;
    }
    if (bytes != 0 || pressure->is_for_requests ||
        disk.left < disk.total / FREE_PART) {
        start_round(trash, bytes);
    } else {
        pressure->until_ns = 0;
        pressure->due_ns = now + TRASH_LOOK_NS;
    }
}

/* Record a request for room. @return true if the trash may yet free so much. */
static bool may_give(struct trash *trash, uint64_t bytes)
{
    struct trash_pressure *pressure = &trash->pressure;
    uint64_t now = clock_now(trash->target->clock);
    uint64_t total = look_at_disk(trash->target).total;

    if (total != 0 && bytes > total)
        return false;
    if (now >= pressure->asked_until_ns) {
        pressure->is_known = pressure->is_for_requests = false;
        if (pressure->nwaiting == 0)
            pressure->due_ns = now;
        trash_schedule(trash);
    }
    pressure->asked_until_ns = now + ASKED_NS;
    if (pressure->asked_bytes == 0 || bytes < pressure->asked_bytes)
        pressure->asked_bytes = bytes;
    return !pressure->is_known || pressure->may_grow ||
           bytes <= pressure->known_bytes;
}

int trash_ask_room(struct srv_target *target, const struct rpc_request *request,
                   uint64_t bytes)
{
    bool may_come = target->space.fd >= 0 && !target->is_closing &&
                    bytes < look_at_disk(target).total &&
                    trash_removals_may_give(target->trash, request);
    int rc;

    if (target->trash->is_used && may_give(target->trash, bytes + 1))
        return -ERR_BUSY;
    /* Nothing is evicted for a piece that a reader has already got. */
    if (request->opcode == PROTO_OP_write && request->body.write.turn != 0 &&
        !target->is_closing &&
        relay_is_keeping(target->relay, request->body.write.ino, 0))
        return -ENOSPC;
    rc = fetch_queue_ask_room(target->fetch_queue, bytes);
    return may_come && rc == -ENOSPC ? -ERR_BUSY : rc;
}
