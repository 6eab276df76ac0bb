/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/process_calls.h"

#include "base/log.h"
#include "server/device/identity.h"
#include "sim/planted.h"
#include "sim/processes.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define DISK_BYTES (UINT64_C(1) << 32)

static struct sim_cluster *sim_of_caller(void)
{
    return processes_caller()->sim;
}

/*
 * The machine.
 */

const struct clock *hosted_clock_real(void)
{
    return &sim_of_caller()->clocks[processes_caller()->machine].clock;
}

unsigned hosted_sleep(unsigned seconds)
{
    processes_wait(sim_of_caller()->clock.now_ns + seconds * NS_PER_SEC, NULL);
    return 0;
}

ssize_t hosted_getrandom(void *buffer, size_t len, unsigned flags)
{
    (void)flags;
    for (size_t i = 0; i < len; i++)
        ((uint8_t *)buffer)[i] = (uint8_t)rng_next(&sim_of_caller()->rng);
    return (ssize_t)len;
}

uint64_t hosted_machine_number(const char *boot_id)
{
    (void)boot_id;
    return 0; /* sim_open_copy() knows it */
}

int hosted_numa_pin_thread(int node)
{
    (void)node;
    return 0;
}

void hosted_report_print_host(FILE *out, uint64_t host)
{
    (void)host;
    report_print_host(out, 1 + processes_caller()->machine);
}

/* Each disk is a device, and half full. */
void hosted_report_print_place(FILE *out, const struct report_place *place)
{
    const struct host *host = &processes_caller()->host;
    const char *directory =
        place->target != 0
            ? cluster_copy(host->cluster, place->target, place->copy)->directory
            : cluster_server(host->cluster, host->name)->disks[place->copy];

    report_print_place(out, &(struct report_place){
                                .target = place->target,
                                .copy = place->copy,
                                .device = strstr(directory, SIM_DISK) == NULL,
                                .total = DISK_BYTES,
                                .free = DISK_BYTES / 2});
}

/*
 * etcd and the network.
 */

static int open_registry(const struct registry_config *config,
                         struct registry **registry_out)
{
    struct registry_config own = *config;

    own.world = sim_of_caller()->registry;
    own.member = processes_caller()->machine;
    return registry_open(&registry_sim, &own, registry_out);
}

/* What is opened has the simulated driver. */
const struct registry_driver hosted_registry_etcd = {.open = open_registry};

static int open_net(const struct net_config *config, struct net **net_out)
{
    struct sim_cluster *sim = sim_of_caller();
    struct net_config own = *config;
    int rc;

    own.fabric = sim->fabric;
    rc = net_open(&net_sim, &own, net_out);
    sim->probes[processes_caller()->machine] = rc == 0 ? *net_out : NULL;
    return rc;
}

const struct net_driver hosted_net_real = {.name = "hosted", .open = open_net};

int hosted_net_wait(struct net *net, uint64_t until_ns)
{
    uint64_t now = clock_now(hosted_clock_real());

    processes_wait(sim_of_caller()->clock.now_ns +
                       (until_ns > now ? until_ns - now : 1),
                   net);
    return 0;
}

/*
 * Threads and targets. A thread opens its target and ends, for the simulation
 * gives the target its turns. The process gets a handle in the target's place,
 * which stays valid when a fault has ended the target.
 */

int hosted_pthread_create(pthread_t *restrict thread,
                          const pthread_attr_t *restrict attributes,
                          void *(*run)(void *), void *restrict arg)
{
    (void)attributes;
    *thread = pthread_self();
    run(arg);
    return 0;
}

int hosted_pthread_join(pthread_t thread, void **result_out)
{
    (void)thread;
    (void)result_out;
    return 0;
}

/* @return NULL: it was killed. */
static struct sim_server *server_of(const struct srv_target *handle)
{
    struct sim_cluster *sim = sim_of_caller();

    for (unsigned i = 0; handle != NULL && i < sim->nservers; i++)
        if (sim->servers[i].handle == handle)
            return &sim->servers[i];
    return NULL;
}

/* A simulated target does not look at its directory itself. */
static int claim(const struct srv_target_config *config, const char *directory)
{
    char text[IDENTITY_TEXT_MAX];
    int fd;
    int rc = identity_claim(directory, config->cluster->id, config->target,
                            text, &fd);

    if (rc != 0)
        log_error("target %u: %s", config->target, text);
    else
        close(fd);
    return rc;
}

int hosted_srv_target_create(const struct srv_target_config *config,
                             struct srv_target **target_out)
{
    struct sim_cluster *sim = sim_of_caller();
    const char *directory =
        cluster_copy(config->cluster, config->target, config->copy)->directory;
    struct srv_target_config own = *config;
    struct sim_server *server = &sim->servers[sim->nservers];
    int rc = claim(config, directory);

    own.has_witnesses &= copies_fault != COPIES_NO_WITNESSES;
    if (rc == 0)
        rc = sim_open_copy(sim, processes_caller()->machine, &own,
                           directories_mount(directory));
    if (rc != 0)
        return rc;
    snprintf(server->directory, sizeof(server->directory), "%s", directory);
    server->is_replaced = true; /* until the next look at the map */
    server->handle = *target_out = malloc(1);
    return server->handle != NULL ? 0 : -ENOMEM;
}

void hosted_srv_target_destroy(struct srv_target **target_p)
{
    struct sim_server *server = server_of(*target_p);

    if (server != NULL) {
        sim_close_copy(server);
        server->handle = NULL;
    }
    free(*target_p);
    *target_p = NULL;
}

void hosted_srv_target_follow(struct srv_target *target,
                              const struct cluster *next)
{
    if (server_of(target) != NULL)
        srv_target_follow(server_of(target)->target, next);
}

void hosted_srv_target_retire(struct srv_target *target)
{
    if (server_of(target) != NULL)
        srv_target_retire(server_of(target)->target);
}

void hosted_srv_target_run(struct srv_target *target, const atomic_bool *stop)
{
    (void)target;
    (void)stop;
}

void hosted_srv_target_wake(struct srv_target *target)
{
    (void)target;
}

bool hosted_srv_target_has_failed(const struct srv_target *target)
{
    (void)target;
    return false; /* one that fails takes its process with it */
}

/*
 * Planted faults.
 */

struct cluster *hosted_stored_find(const struct cluster *file, const char *name,
                                   const char *server)
{
    return copies_fault == COPIES_NO_STORED_MAP
               ? NULL
               : stored_find(file, name, server);
}

bool hosted_stored_is_swapped(const struct cluster *cluster,
                              const struct cluster_target *self,
                              const struct stored_owner *owner)
{
    return copies_fault != COPIES_NO_OWNERS &&
           stored_is_swapped(cluster, self, owner);
}

void hosted_stored_owner(const char *directory, struct stored_owner *owner_out)
{
    const struct host *host = &processes_caller()->host;
    const struct cluster_server *server =
        cluster_server(host->cluster, host->name);

    stored_owner(directory, owner_out);
    if (copies_fault != COPIES_DELETE_BY_PATH || server == NULL)
        return;
    for (unsigned i = 0; i < server->discards_count; i++)
        if (strcmp(server->discards[i], directory) == 0)
            snprintf(owner_out->server, sizeof(owner_out->server), "%s",
                     host->name);
}
