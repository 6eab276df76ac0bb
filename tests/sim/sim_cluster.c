/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/sim_cluster.h"

#include "base/number.h"
#include "doubles/auth.h"
#include "map/slices.h"
#include "proto/parts.h"
#include "rpc/internal.h"
#include "server/copies/copies.h"
#include "server/server.h"
#include "sim/hosts.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LEAVE_NS (3 * NS_PER_SEC)
#define STOP_NS (700 * NS_PER_MS)  /* for servers that are told to */
#define KILLER_NS (20 * NS_PER_MS) /* between looks at the clock */

static void must(int rc, const char *what)
{
    if (rc == 0)
        return;
    fprintf(stderr, "simulated cluster: %s: %d\n", what, rc);
    abort();
}

/* The servers'; clients have none. */
static const struct auth_secret secret = {"of the simulated cluster"};

/* Credentials are made when a client joins, and tell who it is by its number.
 */
static struct cred users[SIM_CLIENTS_MAX];

static int encode(const struct auth_bond *bond, uint8_t *credential,
                  size_t room, size_t *len_out, char *text)
{
    auth_sim_be(&users[(bond->client - 1) % SIM_CLIENTS_MAX]);
    return auth_sim.encode(bond, credential, room, len_out, text);
}

static bool is_hosted(const struct sim_cluster *sim)
{
    return sim->config.nmachines != 0;
}

static bool has_registry(const struct sim_cluster *sim)
{
    return sim->config.ncopies > 1 || is_hosted(sim);
}

static struct srv_target_config next_config(struct sim_server *server)
{
    struct sim_cluster *sim = server->sim;

    server->boots++;
    obj_mem_disk_clock(server->disk, &sim->clocks[server->machine].clock);
    return (struct srv_target_config){
        .cluster = sim->cluster,
        .target = server->id,
        .copy = server->copy,
        .record = server->record,
        .clock = &sim->clocks[server->machine].clock,
        .net = &net_sim,
        .objects = &obj_mem,
        .names = &kv_mem,
        .fabric = sim->fabric,
        .registry = &registry_sim,
        .registry_config = {.world = sim->registry, .member = server->machine},
        .map_version = &sim->map_version,
        .disk = server->disk,
        .kv_disk = server->names,
        .is_simulated = true,
        .fair = sim->config.fair,
        .has_witnesses =
            sim->config.has_witnesses && server->id < SLICES_FIRST_ID,
        .limits = {.requests_max = 24,
                   .sessions_max = 256,
                   .buffers = 16,
                   .buffer_size = has_registry(sim) ? 65536 : 0,
                   .queue_depth = 16,
                   .listings_max = 2,
                   .part_names = sim->config.part_names != 0
                                     ? sim->config.part_names
                                     : 2u << rng_mix(sim->config.seed) % 4,
                   .sums_units = 24,
                   .sums_objects = 12}, /* run out of both */
        .boot = (sim->config.seed << 32) + ((uint64_t)server->id << 24) +
                ((uint64_t)server->copy << 20) + server->boots,
        .machine = 1 + server->machine + SIM_TARGETS_MAX * server->power_losses,
        .client =
            1000 * server->boots + 100 + server->id + 1000000 * server->copy + (server->id >= SLICES_FIRST_ID ? UINT64_C(1) << 40 : 0),
        .secret = sim->config.knows_users ? &secret : NULL,
        .auth = &auth_sim,
    };
}

static void start_server(struct sim_server *server)
{
    struct srv_target_config config = next_config(server);

    if (server->sim->config.has_real_limits)
        config.limits = (struct srv_limits){0};
    must(srv_target_create(&config, &server->target), "start a server");
}

/* Until the next turn that the target needs, as the world counts. */
static uint64_t rest_until(const struct sim_server *server)
{
    const struct sim_clock *clock = &server->sim->clocks[server->machine];
    uint64_t now = clock_now(&clock->clock);
    uint64_t until = srv_target_rest_until(server->target, now);

    if (until > obj_mem_disk_due_ns(server->disk))
        until = obj_mem_disk_due_ns(server->disk);
    until = least(until, obj_mem_disk_next_end(server->disk));
    return until > now ? until - clock->ahead_ns : 0;
}

static void kill_server(struct sim_server *server, uint64_t restart_ns)
{
    struct sim_cluster *sim = server->sim;

    if (server->target == NULL)
        return;
    net_sim_crash(sim->fabric, srv_target_net(server->target));
    srv_target_destroy(&server->target);
    server->restart_ns = restart_ns;
}

static void lose_unsynced(struct sim_server *server)
{
    struct rng *rng = &server->sim->rng;
    struct copy_marks *marks = &server->record->marks;

    server->power_losses++;
    if (marks->own > marks->kept && rng_chance(rng, 50))
        marks->own = marks->kept;
    obj_mem_disk_power_loss(server->disk, rng_next(rng));
    kv_mem_disk_power_loss(server->names, rng_next(rng));
}

/* As the process does it that has the target. */
static void open_again(struct sim_server *server)
{
    kill_server(server, server->sim->clock.now_ns + NS_PER_SEC);
    if (server->is_failing)
        lose_unsynced(server);
    server->is_failing = false;
    obj_mem_disk_fault(server->disk, -1, 0);
}

/* May its device fail, and nobody notice? */
static bool can_yield(const struct srv_target *target)
{
    const struct copies *copies = target->copies;
    bool has_other = copies == NULL;

    for (unsigned i = 0; copies != NULL && i < COPIES_MAX; i++)
        has_other |=
            copies->peers[i].is_listed && copies->peers[i].state == PEER_SYNCED;
    return has_other;
}

/* As the reactor of a process: no turns while there is nothing to do. */
static int server_turn(void *ctx)
{
    struct sim_server *server = ctx;
    struct sim_cluster *sim = server->sim;
    int ndone;

    if ((server->leave_ns != 0 && sim->clock.now_ns >= server->leave_ns) ||
        (server->target == NULL && is_hosted(sim))) {
        kill_server(server, 0);
        net_sim_rest(sim->fabric, NULL, NET_SIM_NEVER);
        return 0;
    }
    if (server->is_hung) {
        net_sim_rest(sim->fabric, NULL, sim->clock.now_ns + NS_PER_SEC);
        return 0;
    }
    if (sim->clock.now_ns < server->frozen_ns) {
        net_sim_rest(sim->fabric, NULL, server->frozen_ns);
        return 0;
    }
    if (server->target == NULL) {
        if (sim->clock.now_ns < server->restart_ns) {
            net_sim_rest(sim->fabric, NULL, server->restart_ns);
            return 0;
        }
        start_server(server);
    }
    if (atomic_load(&server->target->next_map) != NULL &&
        target_follow(server->target))
        target_open_again(server->target, false);
    if (server->is_failing)
        obj_mem_disk_fault(server->disk, can_yield(server->target) ? 0 : -1,
                           EIO);
    ndone = srv_target_poll(server->target);
    if (srv_target_has_failed(server->target)) {
        open_again(server);
        return 1;
    }
    if (ndone == 0)
        net_sim_rest(sim->fabric, srv_target_net(server->target),
                     rest_until(server));
    else if (sim->watch != NULL)
        sim->watch(sim->watch_ctx, server);
    return ndone;
}

void sim_kill(struct sim_cluster *sim, unsigned index)
{
    bool is_alive = false;
    uint64_t restart_ns;

    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == index)
            is_alive |= sim->servers[i].target != NULL;
    if (!is_alive)
        return;
    restart_ns = sim->clock.now_ns + rng_below(&sim->rng, 800) * NS_PER_MS;
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == index)
            kill_server(&sim->servers[i], restart_ns);
    sim->kills++;
}

void sim_stop(struct sim_cluster *sim, unsigned index)
{
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == index && sim->servers[i].target != NULL)
            srv_target_drain(sim->servers[i].target);
    sim_run(sim, STOP_NS);
    sim_kill(sim, index);
}

void sim_power_loss(struct sim_cluster *sim, unsigned index)
{
    struct sim_server *server;

    sim_kill(sim, index);
    sim->power_losses[index]++;
    for (unsigned i = 0; i < sim->nservers; i++) {
        server = &sim->servers[i];
        if (server->machine != index)
            continue;
        lose_unsynced(server);
    }
}

static void dispatch_narrow(void *ctx, struct rpc_request *request)
{
    if (request->opcode == PROTO_OP_mkdir ||
        request->opcode == PROTO_OP_mkdir_acl) /* which begins alike */
        request->body.mkdir.mode |= PROTO_MKDIR_NARROW;
    op_dispatch(ctx, request);
}

void sim_make_narrow(struct sim_cluster *sim, bool is_narrow)
{
    for (unsigned i = 0; i < sim->nservers; i++) {
        struct srv_target *target = sim->servers[i].target;

        if (target != NULL && target->secondary == NULL)
            target->rpc->config.serve =
                is_narrow ? dispatch_narrow : op_dispatch;
    }
}

void sim_freeze(struct sim_cluster *sim, unsigned index, uint64_t for_ns)
{
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].machine == index &&
            sim->servers[i].frozen_ns < sim->clock.now_ns + for_ns)
            sim->servers[i].frozen_ns = sim->clock.now_ns + for_ns;
}

/* No process sees the clock until it is back where it stood. */
void sim_pause(struct sim_cluster *sim, unsigned index, uint64_t for_ns)
{
    sim_freeze(sim, index, for_ns);
    sim->clocks[index].ahead_ns -= for_ns;
}

bool sim_is_troubled(const struct sim_cluster *sim)
{
    bool is_troubled = sim->parted_ns != 0;

    for (unsigned i = 0; i < sim->nservers; i++)
        is_troubled |= sim->clock.now_ns < sim->servers[i].frozen_ns;
    return is_troubled;
}

bool sim_is_idle(const struct sim_cluster *sim)
{
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].target == NULL ? !slices_is_retired(sim->cluster, sim->servers[i].id) : !srv_target_is_idle(sim->servers[i].target))
            return false;
    return true;
}

/*
 * Devices.
 */

void sim_make_device(struct sim_cluster *sim, struct sim_device *device_out)
{
    uint64_t bytes = sim->config.disk_bytes;

    must(obj_mem_disk_create(bytes != 0 ? bytes : 1ull << 32, &device_out->disk), "disk");
    obj_mem_disk_clock(device_out->disk, &sim->clock.clock);
    must(kv_mem_disk_create(&device_out->names), "names");
    device_out->record = calloc(1, sizeof(*device_out->record));
    must(device_out->record != NULL ? 0 : -1, "record");
}

void sim_free_device(struct sim_device *device)
{
    obj_mem_disk_destroy(&device->disk);
    kv_mem_disk_destroy(&device->names);
    free(device->record);
}

static void attach_device(struct sim_server *server,
                          const struct sim_device *device)
{
    server->record = device->record;
    server->disk = device->disk;
    server->names = device->names;
}

static void make_device(struct sim_server *server)
{
    struct sim_device device;

    sim_make_device(server->sim, &device);
    attach_device(server, &device);
}

static void free_device(struct sim_server *server)
{
    sim_free_device(
        &(struct sim_device){server->record, server->disk, server->names});
}

void sim_device_loss(struct sim_cluster *sim, unsigned index)
{
    struct sim_server *server = &sim->servers[index];

    kill_server(server, sim->clock.now_ns + 100 * NS_PER_MS);
    if (is_hosted(sim)) {
        sim->empty_directory(server);
        return;
    }
    free_device(server);
    make_device(server);
}

void sim_device_fault(struct sim_cluster *sim, unsigned index, bool is_failing)
{
    sim->servers[index].is_failing = is_failing;
    obj_mem_disk_fault(sim->servers[index].disk, -1, 0);
}

bool sim_lose_object(struct sim_server *server, uint64_t ino, uint64_t size,
                     bool with_sums)
{
    kill_server(server, server->sim->clock.now_ns + 100 * NS_PER_MS);
    return obj_mem_disk_lose(server->disk, ino, size, with_sums && size == 0) ==
           0;
}

/*
 * The map.
 */

/* Without processes, this puts the map there again in their place. */
void sim_empty_registry(struct sim_cluster *sim)
{
    registry_world_empty(sim->registry);
    if (sim->map_version != 0)
        sim->map_version =
            registry_world_put(sim->registry, REGISTRY_MAP, sim->cluster->text);
}

static void change_map(struct sim_cluster *sim, const struct cluster_edit *edit)
{
    char *yaml, text[CLUSTER_TEXT_MAX];
    struct cluster *next;

    must(cluster_edit(sim->cluster, edit, 1, &yaml, text), text);
    must(cluster_parse(yaml, strlen(yaml), "sim", &next, text), text);
    free(yaml);
    next->before = sim->cluster;
    sim->cluster = next;
    for (unsigned i = 0; i < sim->nservers; i++)
        if (sim->servers[i].target != NULL && sim->servers[i].leave_ns == 0)
            srv_target_follow(sim->servers[i].target, next);
    sim->map_version =
        registry_world_put(sim->registry, REGISTRY_MAP, next->text);
}

void sim_remove_copy(struct sim_cluster *sim, unsigned index)
{
    struct sim_server *server = &sim->servers[index];
    const struct cluster_edit edit = {
        .target = server->id, .is_removal = true, .copy = server->copy};

    server->place = cluster_copy(sim->cluster, server->id, server->copy);
    server->leave_ns = sim->clock.now_ns + LEAVE_NS;
    if (server->target != NULL)
        srv_target_retire(server->target);
    change_map(sim, &edit);
}

void sim_add_copy(struct sim_cluster *sim, unsigned index)
{
    struct sim_server *server = &sim->servers[index];
    const struct cluster_edit edit = {.target = server->id,
                                      .server = server->place->server->name,
                                      .directory = server->place->directory,
                                      .service = server->place->service,
                                      .replaces = COPY_NONE};
    const struct cluster_target *self;

    kill_server(server, 0);
    change_map(sim, &edit);
    self = cluster_target(sim->cluster, server->id);
    while (strcmp(self->directory, edit.directory) != 0)
        self = self->next;
    server->copy = (uint8_t)self->copy;
    server->leave_ns = 0;
    server->restart_ns = sim->clock.now_ns;
    net_sim_actor_remove(sim->fabric, server); /* it rests */
    must(net_sim_actor_add(sim->fabric, server_turn, server), "actor");
}

static void add_slice_target(struct sim_cluster *sim, unsigned machine)
{
    struct sim_server *server = &sim->servers[sim->nservers];
    const struct cluster_edit edit = {.kind = CLUSTER_EDIT_SLICE_TARGET, .server = sim->cluster->servers[machine].name,
        .disk = "/simulated", .host = machine + 1, .slice_state = SLICE_ACTIVE};

    must(sim->nservers < SIM_PLACES_MAX ? 0 : -ENOSPC, "another slice target");
    change_map(sim, &edit);
    *server = (struct sim_server){.sim = sim, .machine = machine, .id = sim->cluster->coding.last_id};
    make_device(server);
    start_server(server);
    sim->nservers++;
    must(net_sim_actor_add(sim->fabric, server_turn, server), "actor");
}

void sim_enable_coding(struct sim_cluster *sim, unsigned data_slices, unsigned disks_per_machine)
{
    unsigned machines = sim->cluster->servers_count;
    const struct cluster_edit edit = {.kind = CLUSTER_EDIT_CODING,
        .coding = slices_choose_width(machines, disks_per_machine > 1 ? machines : 0, data_slices)};

    must(edit.coding.data_slices != 0 ? 0 : -ENOSPC, "that width");
    for (unsigned i = 0; i < machines * disks_per_machine; i++)
        add_slice_target(sim, i % machines);
    change_map(sim, &edit);
    sim_run(sim, 100 * NS_PER_MS);
}

void sim_set_slice_state(struct sim_cluster *sim, uint16_t id, enum slice_state state)
{
    const struct cluster_edit edit = {.kind = CLUSTER_EDIT_SLICE_STATE, .target = id, .slice_state = state};

    for (unsigned i = 0; state == SLICE_NONE && i < sim->nservers; i++)
        if (sim->servers[i].id == id) {
            kill_server(&sim->servers[i], UINT64_MAX);
            sim->servers[i].leave_ns = 1;
        }
    change_map(sim, &edit);
}

int sim_open_copy(struct sim_cluster *sim, unsigned machine,
                  const struct srv_target_config *wanted,
                  const struct sim_device *device)
{
    struct sim_server *server = &sim->servers[sim->nservers];
    struct srv_target_config config;
    int rc;

    must(sim->nservers < SIM_PLACES_MAX ? 0 : -ENOSPC, "another copy");
    *server = (struct sim_server){.sim = sim,
                                  .machine = machine,
                                  .id = wanted->target,
                                  .copy = wanted->copy,
                                  .power_losses = sim->power_losses[machine]};
    attach_device(server, device);
    config = next_config(server);
    config.cluster = wanted->cluster;
    config.map_version = wanted->map_version;
    config.etcd_outages = wanted->etcd_outages;
    config.has_witnesses = wanted->has_witnesses;
    config.boot = wanted->boot;
    config.client = wanted->client;
    rc = srv_target_create(&config, &server->target);
    if (rc != 0)
        return rc;
    sim->nservers++;
    must(net_sim_actor_add(sim->fabric, server_turn, server), "actor");
    return 0;
}

void sim_close_copy(struct sim_server *server)
{
    kill_server(server, 0);
}

void sim_drop_copy(struct sim_cluster *sim, unsigned index)
{
    struct sim_server *server = &sim->servers[index];
    struct sim_server *last = &sim->servers[sim->nservers - 1];

    kill_server(server, 0);
    sim->nservers--;
    net_sim_actor_remove(sim->fabric, last);
    if (server == last)
        return;
    net_sim_actor_remove(sim->fabric, server);
    *server = *last;
    must(net_sim_actor_add(sim->fabric, server_turn, server), "actor");
}

/* Kills at random times; an actor of its own, so never inside a server. */
static int killer_turn(void *ctx)
{
    struct sim_cluster *sim = ctx;

    net_sim_rest(sim->fabric, NULL, sim->clock.now_ns + KILLER_NS);
    if (sim->parted_ns != 0 && sim->clock.now_ns >= sim->parted_ns)
        sim_unite(sim);
    if (sim->clock.now_ns >= sim->next_step_ns)
        sim_step_some_wall(sim);
    if (sim->config.kill_ms == 0 || sim->clock.now_ns < sim->next_kill_ns)
        return 0;
    if (sim->next_kill_ns != 0)
        sim_kill(sim, (unsigned)rng_below(&sim->rng, sim->config.ntargets));
    sim->next_kill_ns =
        sim->clock.now_ns +
        rng_below(&sim->rng, 2 * sim->config.kill_ms) * NS_PER_MS;
    return 0;
}

/* Copy number `copy` of a target, as an entry of its server. */
static void print_entry(FILE *out, const struct sim_cluster *sim, unsigned id,
                        unsigned copy)
{
    char name[32];

    snprintf(name, sizeof(name), copy == 0 ? "%u" : "%u-%u", id, copy);
    fprintf(out, "      - id: %u\n        service: t%s\n", id, name);
    if (is_hosted(sim))
        fprintf(out, "        directory: " SIM_DISK "/t%u\n", id);
    else
        fprintf(out, "        directory: /simulated/%s\n", name);
}

static void print_server(FILE *out, const struct sim_cluster *sim,
                         unsigned index)
{
    unsigned n = sim->config.ntargets;
    unsigned m = is_hosted(sim) ? sim->config.nmachines : n;

    fprintf(out, "  - name: s%u\n    node: ", index + 1);
    fprintf(out, is_hosted(sim) || sim->config.has_nodes ? SIM_NODE : "sim",
            index + 1);
    fputs("\n    targets:\n", out);
    for (unsigned id = index + 1; id <= n; id += m)
        print_entry(out, sim, id, 0);
    if (sim->config.ncopies > 1)
        fputs("    copies:\n", out);
    for (unsigned k = 1; k < sim->config.ncopies; k++)
        for (unsigned id = (index + m - k) % m + 1; id <= n; id += m)
            print_entry(out, sim, id, k);
}

static void make_map(struct sim_cluster *sim)
{
    unsigned m = is_hosted(sim) ? sim->config.nmachines : sim->config.ntargets;
    char *yaml, text[CLUSTER_TEXT_MAX];
    struct auth_signer signer;
    size_t len;
    FILE *out = open_memstream(&yaml, &len);

    must(out != NULL ? 0 : -ENOMEM, "map");
    fprintf(out, "auth: %s\n", sim->config.knows_users ? "munge" : "none");
    auth_signer_init(&signer, &secret);
    if (sim->config.knows_users)
        fprintf(out, "server_key: %s\n", signer.key);
    fprintf(out, "cluster: 5eed\n%sdefaults:\n  stripe_size: %u\nservers:\n",
            has_registry(sim) ? "etcd: ['sim:2379']\n" : "",
            sim->config.stripe_size);
    for (unsigned i = 0; i < m; i++)
        print_server(out, sim, i);
    must(fclose(out), "map");
    must(cluster_parse(yaml, len, "sim", &sim->cluster, text), text);
    free(yaml);
}

static void make_client(struct sim_cluster *sim, unsigned index,
                        const struct cred *user)
{
    struct cli_config config = {
        .net_driver = &net_sim,
        .fabric = sim->fabric,
        .clock = &sim->clocks[SIM_TARGETS_MAX + index].clock,
        .cluster = sim->cluster,
        .client = 1 + index,
        .timeout_ms = sim->config.timeout_ms,
        .auth = &sim->auth,
        .user = user->uid,
    };
    char text[CLUSTER_TEXT_MAX];

    config.client += SIM_CLIENTS_MAX * sim->changes;
    users[index] = *user;
    must(cli_session_create(&config, &sim->clients[index], text), "client");
    /* The process's own ids would change the messages, and so a seed's faults. */
    capstan_session_set_cred(sim->clients[index],
                             &(struct capstan_cred){.uid = user->uid});
}

void sim_client_be_cred(struct sim_cluster *sim, unsigned index,
                        const struct capstan_cred *cred)
{
    struct cred user = {.uid = cred->uid, .gid = cred->gid};

    for (size_t i = 0; i < cred->ngroups; i++)
        user.groups[user.ngroups++] = cred->groups[i];
    capstan_session_close(&sim->clients[index]);
    sim->changes++;
    make_client(sim, index, &user);
    capstan_session_set_cred(sim->clients[index], cred);
}

void sim_client_be(struct sim_cluster *sim, unsigned index, uint32_t uid,
                   uint32_t gid)
{
    const struct capstan_cred cred = {.uid = uid, .gid = gid};

    sim_client_be_cred(sim, index, &cred);
}

/* Copies are numbered in the order of the cluster file. */
static void place_server(struct sim_server *server, struct sim_cluster *sim,
                         unsigned index)
{
    unsigned n = sim->config.ntargets;
    const struct cluster_target *copy;

    server->sim = sim;
    server->id = (uint16_t)(index % n + 1);
    server->copy = (uint8_t)(index / n);
    copy = cluster_copy(sim->cluster, server->id, server->copy);
    server->machine = (unsigned)(copy->server - sim->cluster->servers);
}

void sim_init(struct sim_cluster *sim, const struct sim_config *config)
{
    struct net_sim_config odds = {
        .seed = config->seed,
        .delay_min_ns =
            config->delay_ns != 0 ? config->delay_ns : 5 * NS_PER_US,
        .delay_max_ns =
            config->delay_ns != 0 ? config->delay_ns : 200 * NS_PER_US,
        .drop_percent = config->drop_percent,
        .duplicate_percent = config->duplicate_percent,
        .reorder_percent = config->reorder_percent,
        .break_percent = config->break_percent,
        .flip_percent = config->flip_percent,
        .eager_max = config->seed % 3 == 0 ? PROTO_MESSAGE_MAX : 0,
        .is_buffered = config->is_buffered,
        .pins_memory = config->pins_memory,
        .register_max = config->register_max,
    };
    const struct cred root = {.uid = 0};
    unsigned i;

    memset(sim, 0, sizeof(*sim));
    sim->config = *config;
    sim->auth = auth_sim;
    sim->auth.encode = encode;
    rng_init(&sim->rng, config->seed ^ 0x6b696c6c);
    sim_init_clocks(sim);
    must(net_sim_create(&odds, &sim->clock, &sim->fabric), "fabric");
    make_map(sim);
    sim->registry = registry_world_create(
        &sim->clock.clock,
        &(struct registry_odds){.seed = config->seed,
                                .delay_max_ns = 2 * NS_PER_MS,
                                .late_percent = config->late_percent});
    if (!is_hosted(sim))
        sim->nservers =
            config->ntargets * (config->ncopies > 1 ? config->ncopies : 1);
    for (i = 0; i < sim->nservers; i++) {
        place_server(&sim->servers[i], sim, i);
        make_device(&sim->servers[i]);
        start_server(&sim->servers[i]);
        must(net_sim_actor_add(sim->fabric, server_turn, &sim->servers[i]),
             "actor");
    }
    must(net_sim_actor_add(sim->fabric, killer_turn, sim), "killer");
    for (i = 0; i < config->nclients; i++)
        make_client(sim, i, &root);
}

void sim_fini(struct sim_cluster *sim)
{
    unsigned i;

    for (i = 0; i < sim->config.nclients; i++)
        capstan_session_close(&sim->clients[i]);
    net_sim_actor_remove(sim->fabric, sim);
    for (i = 0; i < sim->nservers; i++) {
        net_sim_actor_remove(sim->fabric, &sim->servers[i]);
        srv_target_destroy(&sim->servers[i].target);
        free_device(&sim->servers[i]);
    }
    cluster_destroy(&sim->cluster);
    registry_world_destroy(&sim->registry);
    net_sim_destroy(&sim->fabric);
}

struct view sim_view(const struct sim_cluster *sim, unsigned target)
{
    char key[REGISTRY_KEY_MAX];
    struct view view = {0};
    const char *text;

    snprintf(key, sizeof(key), "targets/%u", target);
    text = registry_world_look(sim->registry, key);
    must(text == NULL || view_parse(text, &view) ? 0 : -EINVAL, key);
    return view;
}

uint64_t sim_view_marked(const struct sim_cluster *sim,
                         const struct sim_server *server)
{
    char key[REGISTRY_KEY_MAX];
    uint64_t marks[COPIES_MAX];
    const char *text;

    snprintf(key, sizeof(key), "targets/%u", server->id);
    text = registry_world_look(sim->registry, key);
    view_parse_marks(text != NULL ? text : "", marks);
    return marks[server->copy] >> MARK_TERM_SHIFT;
}

void sim_run(struct sim_cluster *sim, uint64_t ns)
{
    uint64_t until = sim->clock.now_ns + ns;

    while (sim->clock.now_ns < until)
        net_sim_step(sim->fabric, until);
}

uint64_t sim_counter(struct sim_cluster *sim, enum counter_index which)
{
    struct counters counters;
    uint64_t sum = 0;
    unsigned i;

    for (i = 0; i < sim->nservers; i++) {
        if (sim->servers[i].target == NULL)
            continue;
        srv_target_counters(sim->servers[i].target, &counters);
        sum += counters.value[which];
    }
    return sum;
}
