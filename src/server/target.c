/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A target from create to destroy. Its turns are in target_turn.c.
 *
 * The happy path of create: the endpoint first, so that an address in use is
 * told as such; then the directory's identity, the buffers and their
 * registration, objects, names, and rpc, from which on requests are served;
 * last the removals and orphans that a former process left.
 *
 * After a restore, a target skips 2^36 to 2^37 inode numbers at random
 * (restore_of()). A backup cannot know which were issued later, and may be
 * restored twice. The chance that two restores issue the same numbers is about
 * the files made after one, divided by 2^36.
 *
 * Possible failure modes are those of the parts at create; each is undone in
 * reverse by srv_target_destroy(), which takes a half-made target.
 */
#include "server/target.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/numa_pin.h"
#include "base/number.h"
#include "base/rng.h"
#include "map/slices.h"
#include "proto/records.h"
#include "server/access.h"
#include "server/adopt.h"
#include "server/check/damage.h"
#include "server/check/ledger.h"
#include "server/check/loss.h"
#include "server/check/verify.h"
#include "server/copies/copies.h"
#include "server/copies/data/forward.h"
#include "server/copies/secondary.h"
#include "server/data/data.h"
#include "server/device/failure_mark.h"
#include "server/device/identity.h"
#include "server/mounts/grants.h"
#include "server/mounts/mounts.h"
#include "server/mounts/op_grants.h"
#include "server/names/reaper.h"
#include "server/names/split.h"
#include "server/names/split_causes.h"
#include "server/server.h"
#include "server/tier/fetch_queue.h"
#include "server/tier/relay.h"
#include "server/trash/trash.h"
#include "server/witness.h"
#include "store/packs/packs.h"
#include "store/sums/sums.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define SKIPPED_OPENS 4096u /* of the names, after a forced promotion */
#define SKIPPED_NUMBERS (UINT64_C(1) << 36) /* at least, after a restore */
#define ROOT_MODE 0755u   /* of a new root directory, which is ours */
#define RECEIVES_SPARE 32 /* for answers to our own calls, and HELLO */

/* A device fetches a piece while the last one travels. Memory is there at once:
 * then pieces only cost, unless the buffers are pinned. */
static size_t buffer_size(const struct srv_target *target,
                          const struct cluster_target *self)
{
    if (target->config.limits.buffer_size != 0)
        return target->config.limits.buffer_size;
    return !target->config.is_simulated &&
                   !net_caps(target->net)->pins_memory &&
                   obj_is_in_memory(self->directory)
               ? 1u << 20
               : 256u << 10;
}

static unsigned place_on_server(const struct cluster_target *self)
{
    unsigned i = 0;

    while (i < cluster_entries(self->server) &&
           cluster_entry(self->server, i) != self)
        i++;
    return i;
}

static int open_net(struct srv_target *target,
                    const struct cluster_target *self)
{
    const struct srv_target_config *config = &target->config;
    struct net_config net_config = {
        .provider = target->cluster->provider,
        .node = self->server->node,
        .rdma = {target->cluster->rdma_provider, self->server->rdma},
        .cards = {self->server->cards, cluster_cards, target->cluster,
                  place_on_server(self)},
        .service = self->service,
        .message_max = PROTO_MESSAGE_MAX,
        .receives = config->limits.requests_max +
                    config->limits.requests_max / 4 + RECEIVES_SPARE,
        .recv = rpc_receive,
        .ended = rpc_peer_ended,
        .recv_ctx = &target->rpc,
        .descriptors = config->limits.descriptors,
        .clock = config->clock,
        .fabric = config->fabric,
    };

    return net_open(config->net, &net_config, &target->net);
}

static int claim_directory(struct srv_target *target,
                           const struct cluster_target *self)
{
    char text[IDENTITY_TEXT_MAX];
    int rc;

    if (target->config.is_simulated)
        return 0;
    target->node = numa_node_of_path(self->directory);
    rc = identity_claim(self->directory, target->cluster->id, self->id, text,
                        &target->identity_fd);
    if (rc != 0)
        log_error("target %u: %s", self->id, text);
    else
        space_init(&target->space, target->identity_fd);
    return rc;
}

/* Return a number that changes when this copy may have lost unsynced data, or 0
 * if that cannot be told. */
static uint64_t cache_number(const struct srv_target_config *config)
{
    return config->machine != 0 ? config->machine + config->failure : 0;
}

/* The checksum layer fails the object's syncs while it runs. Its successor cannot,
 * and begins a new epoch instead. */
static void note_failed_sync(void *ctx)
{
    struct srv_target *target = ctx;
    struct srv_target_config *config = &target->config;

    if (target->has_failed_sync)
        return;
    target->has_failed_sync = true;
    config->failure = config->boot;
    if (!config->is_simulated)
        failure_mark_leave(
            cluster_copy(config->cluster, config->target, config->copy)->directory,
            config->machine, config->failure);
}

static int open_checked(struct srv_target *target,
                        const struct obj_config *config)
{
    struct sums_config sums = {
        .clock = target->clock,
        .note_failed_sync = note_failed_sync,
        .ctx = target,
        .packs = true,
        .is_for_slices = slices_target(target->config.cluster,
                                       target->config.target) != NULL,
        .boot = target->config.boot,
        .machine = target->config.machine,
        .term = target->record.state.view.term,
        .epoch = target->record.state.view.epoch,
        .units_max = target->config.limits.sums_units,
        .objects_max = target->config.limits.sums_objects,
    };
    struct obj_store *below;
    int rc;

    rc = sums.is_for_slices ? 0 : ledger_create(target, &target->ledger);
    if (rc != 0)
        return rc;
    sums.ledger = ledger_calls(target->ledger);
    rc = packs_open(target->config.objects, config, &below);
    target->unchecked = rc == 0 ? below : NULL;
    if (rc == 0 && target->record.file != NULL) {
        rc = forward_create(below, target, &target->copied);
        if (rc != 0)
            obj_close(below);
        below = target->copied;
        target->space.copies = target->copied;
        if (rc == 0)
            sums.others = forward_others(below);
    }
    if (rc != 0)
        return rc;
    rc = sums_create(below, &sums, &target->objects);
    if (rc != 0)
        obj_close(below);
    return rc;
}

static int open_objects(struct srv_target *target,
                        const struct cluster_target *self)
{
    const struct srv_limits *limits = &target->config.limits;
    const struct pool *pool;
    struct obj_config config = {
        .directory = self->directory,
        .queue_depth = limits->queue_depth,
        .open_max = limits->open_objects,
        .is_direct = !self->is_buffered,
        .cache_bytes = self->caches_all ? 0 : srv_page_cache_share(self),
        .disk = target->config.disk,
    };
    size_t rma_max = net_caps(target->net)->rma_max & ~(size_t)4095;
    size_t size = buffer_size(target, self);
    int rc;

    rc = data_create(limits->requests_max, limits->buffers,
                     size < rma_max ? size : rma_max, &target->data);
    if (rc == 0)
        rc = fair_init(&target->data->fair, target->config.fair,
                       target->data->njobs_max);
    if (rc != 0)
        return rc;
    pool = &target->data->pool;
    target->takes_any_memory = self->is_buffered;
    config.pool = pool->base;
    config.pool_size = pool->nbuffers * pool->buffer_size;
    /* A card's keys can be guessed: there, each write opens its own bytes. */
    rc = net_mr_reg(target->net, pool->base, config.pool_size, NET_MEM_HOST,
                    target->record.file != NULL &&
                            !net_caps(target->net)->pins_memory
                        ? NET_REMOTE_READ
                        : NET_LOCAL,
                    &target->mr);
    if (rc != 0)
        return rc;
    return open_checked(target, &config);
}

/* A lost copy may have issued inode numbers of which this one knows nothing, and
 * other targets have objects of them: a new file would begin with those bytes.
 * Random, since the lost one may have skipped numbers too. */
static unsigned take_skipped_opens(struct srv_target *target)
{
    if (!target->was_forced && target->overruled == 0)
        return 0;
    target->was_forced = false;
    target->overruled = 0;
    return SKIPPED_OPENS +
           (unsigned)(rng_mix(target->config.boot) % SKIPPED_OPENS);
}

/* Programs of the abandoned time may still write to its inodes. The skip is
 * random, since one backup can be restored many times. */
static struct names_restore restore_of(const struct srv_target *target)
{
    uint64_t of_map = cluster_incarnation(target->cluster);
    uint64_t of_mark = target->config.restored;

    return (struct names_restore){
        .number = PROTO_RECORD_RESTORE,
        .incarnation = of_map > of_mark ? of_map : of_mark,
        .generation = members_generation(&target->cluster->members),
        .skip = SKIPPED_NUMBERS +
                rng_mix(target->config.boot + 3) % SKIPPED_NUMBERS};
}

static int open_names(struct srv_target *target,
                      const struct cluster_target *self)
{
    struct names_wanted wanted[] = {{.number = PROTO_RECORD_DAMAGE},
                                    {.number = PROTO_RECORD_PAUSED},
                                    {.number = PROTO_RECORD_SCRUB_ENDED},
                                    {.number = PROTO_RECORD_REPAIR_RATE},
                                    {.number = PROTO_RECORD_LOSS},
                                    {.number = PROTO_RECORD_BACKUP},
                                    {.number = PROTO_RECORD_BACKUP_TREES}};
    const struct names_wanted loss = loss_record(target);
    struct names_upkeep upkeep = {.users = target->quota.users,
                                  .room = sizeof(target->quota.users),
                                  .first = PROTO_RECORD_REFUSED,
                                  .each = quota_load_page,
                                  .ctx = &target->quota,
                                  .wanted = wanted,
                                  .nwanted = sizeof(wanted) / sizeof(*wanted)};
    struct names_seed seed;
    struct names_exec_config config = {
        .kv = target->config.names,
        .kv_config = {.disk = target->config.kv_disk,
                      .cache_bytes = target->config.limits.names_cache,
                      .machine = target->config.machine},
        .target = self->id,
        .members = &target->cluster->members,
        .log = target->copies != NULL ? target->copies->log : NULL,
        .upkeep = &upkeep,
        .clock = target->clock,
        .loss = target->was_forced || target->overruled != 0 ? &loss : NULL,
        .journal = ledger_journal(target->ledger),
        .seed = target->config.has_witnesses ? &seed : NULL,
    };
    struct names_restore restore = restore_of(target);
    struct inode root = {.mode = ROOT_MODE};
    bool was_forced = target->was_forced;
    char directory[PATH_MAX];
    int rc;

    witness_seed(target, target->was_forced, &seed);
    config.skipped_opens = take_skipped_opens(target);
    config.restore = &restore;
    root.atime_ns = root.mtime_ns = root.ctime_ns = clock_wall(target->clock);
    root.uid = geteuid();
    root.gid = getegid();
    if (self->id == target->cluster->target_ids[0])
        config.root = &root;

    if (!target->config.is_simulated) {
        if (snprintf(directory, sizeof(directory), "%s/names",
                     self->directory) >= (int)sizeof(directory))
            return -ENAMETOOLONG;
        config.kv_config.directory = directory;
        config.is_in_memory = obj_is_in_memory(self->directory);
    }
    rc = reply_cache_create(&target->replies);
    if (rc != 0)
        return rc;
    rc = names_exec_create(target->config.is_simulated ? &names_inline
                                                       : &names_threaded,
                           &config, &target->exec);
    target->quota.len = upkeep.len;
    if (rc != 0)
        return rc;
    target->level = target->exec->standing.level;
    target->incarnation = restore.incarnation;
    rc = op_grants_init(target, upkeep.is_ungranted, op_handle);
    if (rc != 0)
        return rc;
    mounts_init(target, upkeep.has_leases);
    damage_load(&target->damage, wanted[0].values);
    for (size_t i = 0; i < upkeep.nwanted; i++)
        target_count_record(target, wanted[i].number, wanted[i].values[0]);
    rc = loss_create(target, &wanted[4], &target->loss);
    if (rc != 0)
        return rc;
    target_sign_upkeep(target, upkeep.has_begun ? UPKEEP_BEGUN : UPKEEP_HERE);
    return config.seed != NULL
               ? witness_create(target, &seed, was_forced, &target->witness)
               : 0;
}

static int make_tasks(struct srv_target *target)
{
    int rc = names_tasks_init(target);

    if (rc == 0)
        rc = object_tasks_init(target);
    if (rc == 0)
        rc = listings_init(target);
    if (rc == 0)
        rc = changes_init(target);
    if (rc == 0)
        rc = splits_init(target, op_handle_unparked);
    if (rc == 0)
        rc = split_causes_init(target);
    if (rc == 0)
        rc = lock_table_init(target);
    if (rc == 0)
        rc = scrub_create(target);
    if (rc == 0)
        rc = fetch_queue_create(target->clock,
                                target->config.limits.requests_max / 4,
                                &target->fetch_queue);
    if (rc == 0)
        rc = relay_create(target, &target->data->uses, &target->relay);
    if (rc == 0)
        rc = reaper_create(target, &target->reaper);
    if (rc == 0)
        rc = trash_create(target);
    if (rc == 0)
        rc = check_page_init(target);
    if (rc == 0 && target->config.secret != NULL)
        rc = access_create(target, target->config.secret, op_admit,
                           &target->access);
    if (rc == 0 && target->exec->standing.lacks_members)
        rc = adopt_create(target, &target->adopt);
    return rc;
}

static void wake(void *ctx)
{
    srv_target_wake(ctx);
}

static bool may_answer(void *ctx)
{
    const struct srv_target *target = ctx;

    return copies_may_answer(target->copies);
}

static void departed(void *ctx, uint64_t client, uint64_t floor)
{
    const struct srv_target *target = ctx;

    reply_cache_depart(target->replies, client, floor);
}

/* It changes when what was not synced may be lost. */
static uint64_t epoch_of(const struct srv_target *target)
{
    if (target->record.file != NULL)
        return target->record.state.view.epoch;
    return target->config.machine != 0 ? cache_number(&target->config)
                                       : target->config.boot;
}

static int start_rpc(struct srv_target *target)
{
    struct rpc_config config = {
        .net = target->net,
        .clock = target->clock,
        .cluster = target->cluster,
        .client = target->config.client,
        .secret = target->config.secret,
        .auth = target->config.auth,
        .serve = target->secondary != NULL ? secondary_dispatch : op_dispatch,
        .serve_ctx = target,
        .issue = target->access != NULL ? access_issue : NULL,
        .may_answer = target->copies != NULL ? may_answer : NULL,
        .departed = target->secondary == NULL ? departed : NULL,
        .wake = wake,
        .is_repeatable = target->config.is_simulated,
        .target = target->config.target,
        .copy = target->config.copy,
        .is_backup = target->secondary != NULL,
        .term = target->record.state.view.term,
        .boot = target->config.boot,
        .epoch = epoch_of(target),
        .incarnation = target->incarnation,
        .starts = target->secondary == NULL ? target->exec->standing.opens : 0,
        .requests_max = target->config.limits.requests_max,
        .sessions_max = target->config.limits.sessions_max,
        .replies_bytes = target->config.limits.replies_bytes,
        .descriptors = target->config.limits.descriptors,
        .level = target->secondary == NULL ? &target->level : NULL,
        .counters = &target->counters,
    };

    return rpc_create(&config, &target->rpc);
}

/* Does another copy serve the target? Then there is nothing but this. */
static int open_secondary(struct srv_target *target)
{
    int rc = secondary_create(target, &target->record, &target->secondary);

    if (rc == 0)
        rc = start_rpc(target);
    return rc != 0 ? rc : reactor_open(target);
}

/* The number tells also if the directory has been emptied. */
static bool had_copies(const struct srv_target *target,
                       const struct cluster_target *self)
{
    const struct record_file *memory = target->config.record;

    if (self->copy != 0)
        return true;
    return target->config.is_simulated
               ? memory != NULL && memory->slots[0].version != 0
               : record_is_there(self->directory);
}

static int open_record(struct srv_target *target,
                       const struct cluster_target *self)
{
    bool is_simulated = target->config.is_simulated;

    /* One that had others goes on by the view: who can tell that none of them
     * serves still? */
    if (cluster_target(target->cluster, self->id)->next == NULL &&
        (!had_copies(target, self) ||
         (!is_simulated && target->cluster->etcd_count == 0)))
        return is_simulated
                   ? 0
                   : record_go_alone(self->directory, cache_number(&target->config));
    if (!target->config.is_simulated && target->cluster->etcd_count == 0) {
        log_error("target %u has copies: the cluster file must say by `etcd:` "
                  "where etcd decides which one serves",
                  self->id);
        return -EINVAL;
    }
    return record_open(&target->record,
                       target->config.is_simulated ? NULL : self->directory,
                       target->config.record, cache_number(&target->config));
}

static int open_copies(struct srv_target *target)
{
    int rc;

    if (target->copied == NULL)
        return 0;
    rc = copies_create(target, &target->record, &target->copies);
    if (rc == 0)
        forward_attach(target->copied, target->copies);
    return rc;
}

static int open_all(struct srv_target *target,
                    const struct cluster_target *self)
{
    int rc;

    rc = open_net(target, self);
    if (rc == 0)
        rc = claim_directory(target, self);
    if (rc == 0)
        rc = open_record(target, self);
    if (rc == 0 && target->record.file != NULL && !target->leads)
        return open_secondary(target);
    if (rc == 0)
        rc = open_objects(target, self);
    if (rc == 0)
        rc = open_copies(target);
    if (rc == 0)
        rc = open_names(target, self);
    if (rc == 0)
        rc = make_tasks(target);
    if (rc == 0)
        rc = start_rpc(target);
    if (rc == 0)
        rc = reactor_open(target);
    return rc;
}

static int open_parts(struct srv_target *target)
{
    const struct srv_target_config *config = &target->config;
    int rc;

    target->cluster = config->cluster;
    target->clock = config->clock;
    target->started_ns = clock_now(config->clock);
    target->sync_due_ns = UINT64_MAX;
    target->identity_fd = -1;
    space_init(&target->space, -1);
    rc = open_all(target,
                  cluster_copy(config->cluster, config->target, config->copy));
    if (rc == 0 && target->adopt == NULL && target->secondary == NULL) {
        changes_recover(target);
        splits_recover(target);
    }
    return rc;
}

int srv_target_create(const struct srv_target_config *config,
                      struct srv_target **target_out)
{
    const struct cluster_target *self =
        cluster_copy(config->cluster, config->target, config->copy);
    struct srv_target *target;
    int rc;

    if (self == NULL || config->client == 0)
        return -EINVAL;
    target = mem_calloc(1, sizeof(*target));
    if (target == NULL)
        return -ENOMEM;
    target->config = *config;
    target->config.registry_config.cluster = config->cluster->id;
    target->config.registry_config.clock = config->clock;
    target->config.registry_config.wake = wake;
    target->config.registry_config.wake_ctx = target;
    srv_limits_derive(&target->config.limits, config->memory, config->cluster);
    inquiry_init(&target->inquiry);
    target->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    rc = target->wake_fd >= 0 ? open_parts(target) : -errno;
    if (rc != 0) {
        if (rc == -ENOMEM) /* the rest was logged where it was decided */
            log_error("target %u: out of memory", self->id);
        srv_target_destroy(&target);
        return rc;
    }
    *target_out = target;
    return 0;
}

static void close_fd(int fd)
{
    if (fd >= 0)
        close(fd);
}

/* Names end first, for their operations submit to the objects; the objects
 * wait for the device; what the fabric still moves is cut off by the close. */
static void close_parts(struct srv_target *target)
{
    target->is_closing = true;
    target_sign_upkeep(target, 0);
    if (target->copies != NULL && target->rpc != NULL)
        copies_stop(target->copies);
    if (target->secondary != NULL)
        secondary_stop(target->secondary);
    names_exec_destroy(&target->exec);
    ledger_stop(target->ledger);
    if (target->objects != NULL)
        obj_close(target->objects);
    if (target->rpc != NULL)
        rpc_destroy(&target->rpc);
    if (target->mr != NULL)
        net_mr_dereg(target->net, target->mr);
    if (target->net != NULL)
        net_close(target->net);
    copies_destroy(&target->copies);
    secondary_destroy(&target->secondary);
    record_close(&target->record);
    access_destroy(&target->access);
    adopt_destroy(&target->adopt);
    witness_destroy(&target->witness);
    reaper_destroy(&target->reaper);
    trash_destroy(&target->trash);
    scrub_destroy(target);
    verify_destroy(&target->verify);
    loss_destroy(&target->loss);
    ledger_destroy(&target->ledger);
    free(target->check_page);
    free(target->quota.ranges);
    locks_destroy(&target->locks);
    mounts_fini(&target->mounts);
    op_grants_fini(target);
    relay_destroy(&target->relay);
    fetch_queue_destroy(&target->fetch_queue);
    changes_fini(target);
    splits_fini(target);
    free(target->split_causes);
    free(target->listings_all);
    object_tasks_fini(target);
    free(target->names_all);
    reply_cache_destroy(&target->replies);
    data_destroy(&target->data);
    close_fd(target->identity_fd);
}

void srv_target_destroy(struct srv_target **target_p)
{
    struct srv_target *target = *target_p;

    if (target == NULL)
        return;
    close_parts(target);
    disk_health_stop(&target->disk);
    close_fd(target->wake_fd);
    inquiry_fini(&target->inquiry);
    free(target);
    *target_p = NULL;
}

/*
 * Copies.
 */

void target_open_again(struct srv_target *target, bool leads)
{
    size_t kept = offsetof(struct srv_target, cluster);
    int rc;

    target->leads = leads;
    close_parts(target);
    memset((char *)target + kept, 0, sizeof(*target) - kept);
    target->config.boot = rng_mix(target->config.boot + 1) | 1;
    target->config.client = rng_mix(target->config.client + 1) | 1;
    rc = open_parts(target);
    if (rc == 0)
        return;
    log_error("target %u: this copy cannot %s: %s", target->config.target,
              target->leads ? "serve the target" : "go on as a backup",
              err_text(rc));
    target->has_failed = true;
}

bool target_follow(struct srv_target *target)
{
    const struct cluster *next = atomic_exchange(&target->next_map, NULL);
    struct registry_config *registry = &target->config.registry_config;

    target->config.cluster = next;
    if (registry->places_count == 0) { /* the cluster may have got an etcd */
        registry->places = (const char *const *)next->etcd_paths;
        registry->places_count = next->etcd_paths_count;
    }
    rpc_follow(target->rpc, next);
    witness_follow(target->witness, next);
    if (target->secondary != NULL) {
        target->cluster = next;
        secondary_follow(target->secondary);
    } else if (target->copies != NULL) {
        copies_follow(target->copies, next);
    } else {
        target->was_alone =
            cluster_target(next, target->config.target)->next != NULL;
    }
    return target->secondary == NULL && target->copies == NULL &&
           target->was_alone;
}

void srv_target_follow(struct srv_target *target, const struct cluster *next)
{
    atomic_store(&target->next_map, next);
    srv_target_wake(target);
}

void srv_target_retire(struct srv_target *target)
{
    atomic_store(&target->is_retired, true);
}

bool srv_target_has_failed(const struct srv_target *target)
{
    return target->has_failed;
}

struct net *srv_target_net(struct srv_target *target)
{
    return target->net;
}
