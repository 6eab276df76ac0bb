/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Frees the cluster's oldest trash while this target's disk is too full.
 *
 * The happy path: the target sends TRASH_EVICT to all homes, in rounds. Each
 * home answers with the removal time at which its next batch would end. The
 * earliest of these times bounds the next round, so files go oldest first across
 * all homes. A home frees no more than the missing bytes at a time, and waits
 * for its reaper before it frees more.
 *
 * A request that finds no room is answered with "busy, later". It fails only
 * after a round has found that the trash cannot give that much.
 *
 * Possible failure modes are: a home that is silent (its trash counts as empty);
 * a disk that live files fill (the whole trash goes, and status says so).
 */
#include "server/tier/fetch_queue.h"
#include "server/trash/private.h"

#include <sys/statvfs.h>

#define FREE_PART 10u   /* of a disk, which the trash leaves free */
#define EXTRA_PART 100u /* of a disk, which it frees beyond that */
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

/* Return the bytes to evict from the trash, or 0. A small disk refuses data
 * before it is 90 % full. */
static uint64_t excess(struct srv_target *target, const struct disk *disk)
{
    uint64_t reserve = space_reserve(&target->space) * 3 / 2;
    uint64_t floor = disk->total / FREE_PART;

    if (floor < reserve)
        floor = reserve;
    if (disk->left < floor)
        return floor - disk->left + disk->total / EXTRA_PART;
    if (!space_take(&target->space, 0, clock_now(target->clock)) &&
        space_code(&target->space) == -ENOSPC)
        return reserve; /* another copy's disk is full */
    return disk->lacks_inodes ? disk->total / EXTRA_PART : 0;
}

static void end_round(struct trash *trash)
{
    struct trash_pressure *pressure = &trash->pressure;
    bool has_more = pressure->until_ns != 0 || pressure->is_pending;
    uint64_t now = clock_now(trash->target->clock);

    if (pressure->is_for_requests) {
        pressure->is_known = true;
        pressure->may_grow = pressure->is_pending;
        pressure->known_bytes =
            pressure->until_ns != 0
                ? pressure->room_bytes + look_at_disk(trash->target).left
                : 0;
        if (pressure->asked_bytes != 0) /* it may have outlasted them */
            pressure->asked_until_ns = now + ASKED_NS;
    }
    pressure->due_ns = has_more || now < pressure->asked_until_ns
                           ? now + ROUND_GAP_NS
                           : now + TRASH_LOOK_NS;
    trash_schedule(trash);
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct trash *trash = call->ctx;
    struct trash_pressure *pressure = &trash->pressure;

    if (rc == 0) {
        uint64_t next_ns = rep->trash_evict.next_ns;

        if (next_ns != 0 &&
            (pressure->until_ns == 0 || next_ns < pressure->until_ns))
            pressure->until_ns = next_ns;
        pressure->room_bytes += rep->trash_evict.bytes;
        pressure->is_pending |= rep->trash_evict.is_pending != 0;
    }
    if (--pressure->nwaiting == 0)
        end_round(trash);
}

static void start_round(struct trash *trash, uint64_t bytes, uint64_t now)
{
    struct trash_pressure *pressure = &trash->pressure;
    struct srv_target *target = trash->target;

    pressure->req = (struct proto_req_trash_evict){
        .until_ns = bytes != 0 ? pressure->until_ns : 0, .bytes = bytes};
    pressure->due_ns = UINT64_MAX;
    pressure->until_ns = pressure->room_bytes = pressure->asked_bytes = 0;
    pressure->is_pending = false;
    pressure->nwaiting = target->cluster->ntargets;
    for (unsigned i = 0; i < target->cluster->ntargets; i++) {
        pressure->calls[i] =
            (struct rpc_call){.target = target->cluster->target_ids[i],
                              .opcode = PROTO_OP_trash_evict,
                              .req = (const union proto_req *)&pressure->req,
                              .deadline_ns = now + CALL_TIMEOUT_NS,
                              .done = answered,
                              .ctx = trash};
        rpc_call_start(target->rpc, &pressure->calls[i]);
    }
}

void trash_pressure_look(struct trash *trash, uint64_t now)
{
    struct trash_pressure *pressure = &trash->pressure;
    struct disk disk = look_at_disk(trash->target);
    uint64_t bytes = excess(trash->target, &disk);
    uint64_t asked = pressure->asked_bytes;

    pressure->is_for_requests = now < pressure->asked_until_ns;
    /* An allocation that can never fit must not empty the trash. */
    if (asked != 0 && pressure->is_known && asked <= pressure->known_bytes) {
        asked -= asked > disk.left ? disk.left : 0;
        asked += space_reserve(&trash->target->space);
        bytes = asked > bytes ? asked : bytes;
    }
    if (bytes != 0 || pressure->is_for_requests) {
        start_round(trash, bytes, now);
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

int trash_ask_room(struct srv_target *target, uint64_t bytes)
{
    if (target->trash->is_used && may_give(target->trash, bytes + 1))
        return -ERR_BUSY;
    return fetch_queue_ask_room(target->fetch_queue, bytes);
}
