/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * PING, ORIGIN and STATS, and the table of all handlers.
 *
 * Possible failure modes are: an opcode without a handler (-ENOTSUP); space
 * that the device does not tell (0 in the counters).
 */
#include "base/err.h"
#include "base/hash.h"
#include "base/numa_pin.h"
#include "base/release.h"
#include "map/slices.h"
#include "proto/records.h"
#include "proto/inherit.h"
#include "server/access.h"
#include "server/adopt.h"
#include "server/check/damage.h"
#include "server/check/ledger.h"
#include "server/check/loss.h"
#include "server/copies/copies.h"
#include "server/data/data.h"
#include "server/mounts/mounts.h"
#include "server/mounts/op_grants.h"
#include "server/names/split.h"
#include "server/server.h"
#include "server/target.h"
#include "server/tier/fetch_queue.h"
#include "server/trash/trash.h"
#include "server/upkeep/quota_room.h"
#include "server/witness.h"

#include <assert.h>
#include <stdio.h>
#include <sys/stat.h>

static_assert(COUNTER_COUNT <= PROTO_COUNTERS_MAX, "counters fit a reply");

static op_fn *const handlers[] = {
    [PROTO_OP_ping] = op_ping,
    [PROTO_OP_origin] = op_origin,
    [PROTO_OP_scrub] = op_scrub,
    [PROTO_OP_verify] = op_verify,
    [PROTO_OP_list_columns] = op_list_columns,
    [PROTO_OP_loss_bound] = op_loss_bound,
    [PROTO_OP_stats] = op_stats,
    [PROTO_OP_requests] = op_requests,
    [PROTO_OP_lookup] = op_lookup,
    [PROTO_OP_lookup_leased] = op_lookup,
    [PROTO_OP_lookup_open] = op_lookup,
    [PROTO_OP_getattr_open] = op_getattr,
    [PROTO_OP_create] = op_create,
    [PROTO_OP_mkdir] = op_mkdir,
    [PROTO_OP_mkdir_wide] = op_mkdir,
    [PROTO_OP_raise_level] = op_raise_level,
    [PROTO_OP_unlink] = op_unlink,
    [PROTO_OP_rmdir] = op_rmdir,
    [PROTO_OP_readdir] = op_readdir,
    [PROTO_OP_set_striped] = op_use_columns,
    [PROTO_OP_use_columns] = op_use_columns,
    [PROTO_OP_readdir_names] = op_readdir,
    [PROTO_OP_freeze] = op_part,
    [PROTO_OP_thaw] = op_part,
    [PROTO_OP_read] = op_read,
    [PROTO_OP_read_leased] = op_read,
    [PROTO_OP_gather] = op_gather,
    [PROTO_OP_gather_unchecked] = op_gather,
    [PROTO_OP_write] = op_write,
    [PROTO_OP_obj_stat] = op_obj_stat,
    [PROTO_OP_obj_truncate] = op_obj_truncate,
    [PROTO_OP_obj_sync] = op_obj_sync,
    [PROTO_OP_obj_destroy] = op_obj_destroy,
    [PROTO_OP_counter_step] = op_counter_step,
    [PROTO_OP_counter_drop] = op_counter_drop,
    [PROTO_OP_lock] = op_lock,
    [PROTO_OP_unlock] = op_unlock,
    [PROTO_OP_renew] = op_renew,
    [PROTO_OP_getattr] = op_getattr,
    [PROTO_OP_is_linked] = op_is_linked,
    [PROTO_OP_setattr] = op_setattr,
    [PROTO_OP_make] = op_make,
    [PROTO_OP_rename] = op_rename,
    [PROTO_OP_link] = op_link,
    [PROTO_OP_dir_state] = op_dir_state,
    [PROTO_OP_dir_part] = op_dir_part,
    [PROTO_OP_dir_split] = op_dir_split,
    [PROTO_OP_part_put] = op_part_put,
    [PROTO_OP_file_locks] = op_file_locks,
    [PROTO_OP_keep_open] = op_keep_open,
    [PROTO_OP_grant_confirm] = op_grant_confirm,
    [PROTO_OP_hold] = op_hold,
    [PROTO_OP_check] = op_check,
    [PROTO_OP_repair] = op_repair,
    [PROTO_OP_xattr_get] = op_xattr_get,
    [PROTO_OP_xattr_set] = op_xattr_set,
    [PROTO_OP_acl_set] = op_acl_set,
    [PROTO_OP_entry_lock] = op_part,
    [PROTO_OP_entry_lock_for] = op_part,
    [PROTO_OP_entry_settle] = op_part,
    [PROTO_OP_rename_settle] = op_part,
    [PROTO_OP_inode_settle] = op_part,
    [PROTO_OP_trash_settle] = op_part,
    [PROTO_OP_trash_state] = op_trash_state,
    [PROTO_OP_trash_list] = op_trash_list,
    [PROTO_OP_trash_stat] = op_trash_stat,
    [PROTO_OP_trash_purge] = op_trash_purge,
    [PROTO_OP_trash_evict_for] = op_trash_evict,
    [PROTO_OP_undelete] = op_undelete,
    [PROTO_OP_undelete_dir] = op_undelete_dir,
    [PROTO_OP_obj_usage] = op_obj_usage,
    [PROTO_OP_record_get] = op_record_get,
    [PROTO_OP_record_put] = op_record_put,
    [PROTO_OP_over_quota] = op_over_quota,
    [PROTO_OP_usage] = op_usage,
    [PROTO_OP_quota_inodes] = op_usage,
    [PROTO_OP_quota_refuse] = op_quota_refuse,
    [PROTO_OP_obj_allocate] = op_obj_allocate,
    [PROTO_OP_obj_state] = op_obj_state,
    [PROTO_OP_obj_verify] = op_obj_verify,
    [PROTO_OP_obj_version] = op_obj_version,
    [PROTO_OP_obj_writes] = op_obj_writes,
    [PROTO_OP_obj_next_data] = op_obj_next_data,
    [PROTO_OP_import] = op_import,
    [PROTO_OP_tier_get] = op_tier_get,
    [PROTO_OP_tier_set] = op_tier_set,
    [PROTO_OP_tier_list] = op_tier_list,
    [PROTO_OP_tier_summary] = op_tier_summary,
    [PROTO_OP_ec_get] = op_ec_get,
    [PROTO_OP_ec_order] = op_ec_order,
    [PROTO_OP_ec_list] = op_ec_list,
    [PROTO_OP_ec_look] = op_ec_look,
    [PROTO_OP_ec_claim] = op_ec_claim,
    [PROTO_OP_ec_step] = op_ec_step,
    [PROTO_OP_want] = op_want,
    [PROTO_OP_want_bytes] = op_want,
    [PROTO_OP_fetch_join] = op_fetch_claim,
    [PROTO_OP_parts_begin] = op_parts_begin,
    [PROTO_OP_stamp] = op_stamp,
    [PROTO_OP_obj_parts] = op_obj_parts,
    [PROTO_OP_pull] = op_pull,
    [PROTO_OP_piece_take] = op_piece_take,
    [PROTO_OP_piece_put] = op_piece_put,
    [PROTO_OP_tier_traffic] = op_tier_traffic,
    [PROTO_OP_fetch_wait] = op_fetch_wait,
    [PROTO_OP_fetch_claim] = op_fetch_claim,
    [PROTO_OP_fetch_step] = op_fetch_step,
    [PROTO_OP_copy_ask] = op_copy_ask,
    [PROTO_OP_copy_beacon] = op_copy_ask,
    [PROTO_OP_copy_tell] = op_copy_other,
    [PROTO_OP_copy_object] = op_copy_other,
    [PROTO_OP_copy_names] = op_copy_other,
    [PROTO_OP_copy_list] = op_copy_other,
    [PROTO_OP_copy_lead] = op_copy_lead,
    [PROTO_OP_copy_read] = op_copy_other,
};

void op_handle_unparked(struct srv_target *target, struct rpc_request *request)
{
    if (rpc_has_expired(request))
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
    else if (op_grants_admit(target, request))
        handlers[request->opcode](target, request);
}

void op_handle(struct srv_target *target, struct rpc_request *request)
{
    if (request->opcode >= sizeof(handlers) / sizeof(handlers[0]) ||
        handlers[request->opcode] == NULL)
        rpc_reply(request, -ENOTSUP, NULL, NULL);
    else if (splits_admit(target, request))
        op_handle_unparked(target, request);
}

static void serve(struct srv_target *target, struct rpc_request *request)
{
    if (target->adopt != NULL && request->opcode != PROTO_OP_origin)
        adopt_refuse(target->adopt, request);
    else if (!witness_refuse(target->witness, request) &&
             !loss_refuse(target->loss, request))
        op_handle(target, request);
}

void op_dispatch(void *ctx, struct rpc_request *request)
{
    request->opcode =
        proto_take_acl(request->opcode, &request->body, &request->acl);
    op_admit(ctx, request);
}

void op_admit(struct srv_target *target, struct rpc_request *request)
{
    char text[PROTO_TEXT_MAX] = "";
    int rc = 0;

    if (target->access != NULL)
        rc = access_admit(target->access, request, text);
    if (rc == -EINPROGRESS)
        return;
    if (request->features & PROTO_IS_MOUNT)
        mounts_see(&target->mounts);
    if (rc == 0 && request->opcode == PROTO_OP_grant_read)
        rc = op_grants_unwrap(target, request);
    if (rc == 0 && target->quota.len + target->quota.ranges_len > 0)
        rc = quota_admit(&target->quota, request, user_of(request), text);
    if (rc == -EDQUOT)
        quota_room_check(target, request, text, serve);
    else if (rc != 0)
        rpc_reply(request, rc, NULL, text);
    else
        serve(target, request);
}

void op_ping(struct srv_target *target, struct rpc_request *request)
{
    union proto_rep rep = {};

    data_note_repeat(target->data, request, clock_now(target->clock));
    rpc_reply(request, 0, &rep, NULL);
}

void op_origin(struct srv_target *target, struct rpc_request *request)
{
    union proto_rep rep = {
        .origin = {.is_older = target->exec->standing.is_older}};

    rpc_reply(request, 0, &rep, NULL);
}

static void take_sums(struct srv_target *target)
{
    uint64_t *value = target->counters.value;
    struct obj_stats stats;

    obj_stats(target->objects, &stats);
    value[COUNTER_device_bytes_read] = stats.bytes_read;
    value[COUNTER_sums_mismatches] = stats.mismatches;
    value[COUNTER_sums_mended] = stats.mended;
    if (target->copies != NULL)
        value[COUNTER_sums_mended] += target->copies->nrestored;
    value[COUNTER_sums_resummed] = stats.bytes_resummed;
    value[COUNTER_sums_intents] = stats.intents;
    value[COUNTER_sums_cleanings] = stats.cleanings;
    value[COUNTER_sums_reads] = stats.unit_reads;
    value[COUNTER_sums_writes] = stats.unit_writes;
    value[COUNTER_objects_dirty] = stats.objects_dirty;
    value[COUNTER_sums_headers] = stats.headers_damaged;
    damage_look(target);
    value[COUNTER_damaged] = target->damage.known[DAMAGE_BLOCKS];
    value[COUNTER_damaged_sums] = target->damage.known[DAMAGE_SUMS];
    value[COUNTER_lost_objects] =
        ledger_count_lost(target->ledger, &value[COUNTER_lost_inode]);
}

/* Nodes count from 0; here 0 means that there is none to be told. */
static void take_nodes(struct srv_target *target)
{
    uint64_t *value = target->counters.value;

    if (target->config.is_simulated)
        return;
    value[COUNTER_node_of_device] = (uint64_t)(target->node + 1);
    value[COUNTER_node_of_thread] = (uint64_t)(numa_node_of_thread() + 1);
    value[COUNTER_node_of_buffers] =
        (uint64_t)(numa_node_of_memory(target->data->pool.base) + 1);
}

/* A device has a number on its machine, and every start of a machine one of its
 * own. 53 bits: JSON's readers may know no more. */
static uint64_t file_system(const struct srv_target *target)
{
    struct stat at;
    uint64_t device;

    if (target->config.machine == 0 || target->identity_fd < 0 ||
        fstat(target->identity_fd, &at) != 0)
        return 0;
    device = at.st_dev;
    return hash_name(target->config.machine, (const char *)&device,
                     sizeof(device)) >> 11;
}

/* Return a bit for each of the server's listed cards that has no link. */
static uint64_t cards_down(const struct srv_target *target)
{
    const struct cluster_target *self = cluster_copy(
        target->config.cluster, target->config.target, target->config.copy);
    uint32_t listed[NIC_LIST_MAX];
    uint64_t bits = 0;
    struct nics own;

    if (self == NULL || self->server->cards == NULL)
        return 0;
    nic_find_all(&own);
    for (unsigned n = nic_list_parse(self->server->cards, listed); n-- > 0;)
        for (unsigned i = 0; i < own.count; i++)
            if (own.list[i].address == listed[n] && !own.list[i].is_up)
                bits |= 1u << n;
    return bits;
}

void srv_target_counters(struct srv_target *target,
                         struct counters *counters_out)
{
    uint64_t *value = target->counters.value;
    uint64_t now = clock_now(target->clock);

    value[COUNTER_uptime_ns] = now - target->started_ns;
    value[COUNTER_disk_service_time] = target->disk.report.low_us;
    value[COUNTER_disk_hung] = target->disk.report.state == DISK_HUNG;
    value[COUNTER_cards_down] = cards_down(target);
    if (target->secondary != NULL) { /* what is told is the one's that serves */
        *counters_out = target->counters;
        return;
    }
    value[COUNTER_serves] = 1;
    if (target->config.etcd_state != NULL) {
        value[COUNTER_etcd_silent] = *target->config.etcd_state == ETCD_IS_SILENT;
        value[COUNTER_etcd_full] = *target->config.etcd_state == ETCD_IS_FULL;
    }
    value[COUNTER_disk_failed] = target->disk.rc != 0 || (slices_target(target->cluster, target->config.target) != NULL && space_is_removed(&target->space));
    if (target->config.is_file_ignored != NULL)
        value[COUNTER_file_ignored] = *target->config.is_file_ignored;
    value[COUNTER_users_over_quota] = target->quota.len / PROTO_OVER_SIZE;
    value[COUNTER_slowest_ms] = data_slowest_ns(target->data, now) / NS_PER_MS;
    value[COUNTER_names_commits] = target->exec->commits;
    if (obj_space(target->objects, &value[COUNTER_space_total],
                  &value[COUNTER_space_free]) != 0)
        value[COUNTER_space_total] = value[COUNTER_space_free] = 0;
    space_inodes(&target->space, &value[COUNTER_inodes_total],
                 &value[COUNTER_inodes_free]);
    value[COUNTER_version] = release_number();
    value[COUNTER_file_system] = file_system(target);
    value[COUNTER_clock_ns] = clock_wall(target->clock);
    value[COUNTER_is_full] = !space_take(&target->space, 0, now);
    value[COUNTER_space_wanted] = fetch_queue_room_asked(target->fetch_queue);
    value[COUNTER_queued] = target->data->njobs;
    value[COUNTER_device_queue] = obj_pending(target->objects);
    if (rpc_is_unreached(target->rpc, target->unreached.target, 0))
        value[COUNTER_unreached_target] = target->unreached.target;
    else
        value[COUNTER_unreached_target] = 0;
    if (target->copies != NULL)
        copies_count(target->copies, &target->counters);
    take_sums(target);
    take_nodes(target);
    *counters_out = target->counters;
}

void srv_answer_inquiry(struct srv_target *target)
{
    struct metrics_look look = {.target = target->config.target};

    srv_target_counters(target, &look.counters);
    net_packets(target->net, &look.packets);
    inquiry_answer(&target->inquiry, &look);
}

void srv_target_inquire(struct srv_target *target)
{
    inquiry_open(&target->inquiry);
    srv_target_wake(target);
}

bool srv_target_inquired(struct srv_target *target,
                         const struct timespec *until,
                         struct metrics_look *look_out)
{
    return inquiry_await(&target->inquiry, until, look_out);
}

void op_stats(struct srv_target *target, struct rpc_request *request)
{
    uint8_t bytes[COUNTER_COUNT * 8];
    struct counters counters;
    union proto_rep rep;
    unsigned i;

    srv_target_counters(target, &counters);
    for (i = 0; i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)(counters.value[i / 8] >> (i % 8 * 8));
    rep.stats.counters.data = bytes;
    rep.stats.counters.len = sizeof(bytes);
    rpc_reply(request, 0, &rep, NULL);
}
