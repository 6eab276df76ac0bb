/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A whole cluster in one process: real servers and clients over the simulated
 * fabric, devices and clock, from one seed. Servers can be killed and started
 * again at any event; the devices outlive them.
 *
 * Units    virtual nanoseconds.
 * Threads  one.
 * Failure  abort(): a broken harness is not a test result.
 */
#ifndef CAPSTAN_TESTS_SIM_CLUSTER_H
#define CAPSTAN_TESTS_SIM_CLUSTER_H

#include "base/clock.h"
#include "base/rng.h"
#include "client/cli.h"
#include "doubles/kv_mem.h"
#include "doubles/net/sim.h"
#include "doubles/registry.h"
#include "doubles/store/obj_mem.h"
#include "server/copies/record/record.h"
#include "server/target.h"

#include <stdint.h>

#define SIM_TARGETS_MAX 16
#define SIM_CLIENTS_MAX 8
#define SIM_HOSTS_MAX (SIM_TARGETS_MAX + SIM_CLIENTS_MAX) /* machines first */
#define SIM_REGISTRY SIM_HOSTS_MAX /* after the hosts */
#define SIM_PLACES_MAX (5 * SIM_TARGETS_MAX)

/* The machines of a hosted cluster have the same paths, as real hosts do: each
 * process runs in a working directory of its own (directories.h). */
#define SIM_ROOT "/proc/self/cwd"
#define SIM_DISK SIM_ROOT "/disk"
#define SIM_SECOND_DISK SIM_ROOT "/second"
#define SIM_NODE                                                               \
    "192.0.2.%u" /* of machine n - 1; no real socket goes there                \
                  */

/* The clocks of a host. The monotonic one may jump ahead, as after a sleep, or
 * fall behind. The wall clock is independent of it, and may be set at any time. */
struct sim_clock {
    struct clock clock; /* first */
    const struct clock_virtual *world;
    uint64_t ahead_ns;
    int64_t wall_error_ns; /* 0: it shows the true time of day */
};

/* A copy of a target, and the process that has it. Copy 0 of target n is server
 * number n - 1; the others follow. */
struct sim_server {
    struct sim_cluster *sim;
    unsigned machine; /* 0 .. ntargets - 1 */
    uint8_t copy;
    struct record_file *record;
    struct srv_target *target; /* NULL while dead */
    struct obj_mem_disk *disk;
    struct kv_mem_disk *names;
    uint16_t id;
    uint64_t boots;
    uint64_t power_losses;
    uint64_t restored_from; /* the highest mark that it had before a restore */
    uint64_t restart_ns; /* while dead */
    uint64_t frozen_ns;  /* until then its process stands still */
    bool is_hung;        /* it does so until this is cleared */
    bool is_failing;     /* its device: see sim_device_fault() */
    uint64_t leave_ns;   /* it is gone from the map, and ends then; 0: no */
    const struct cluster_target *place; /* that it had */
    /* Of a hosted cluster: */
    void *handle;       /* by which its process knows it; NULL: it is closed */
    char directory[64]; /* as the map names it */
    bool is_replaced;   /* a command may remove it at any moment */
};

struct sim_config {
    uint64_t seed;
    unsigned ntargets;
    unsigned ncopies; /* of each target, on the machines after its own; 0: 1 */
    /* Not 0: a hosted cluster, whose copies are opened by server processes
     * (processes.h). So many machines have a server at first. */
    unsigned nmachines;
    unsigned nclients;
    uint32_t stripe_size;
    unsigned drop_percent, duplicate_percent, reorder_percent, break_percent;
    unsigned flip_percent; /* of messages and RMA */
    unsigned kill_ms; /* a kill this often on average; 0: never */
    uint32_t timeout_ms;
    uint64_t delay_ns; /* of everything sent; 0: random, 5 to 200 us */
    bool knows_users;  /* `auth: munge': clients are who sim_client_be() says */
    unsigned late_percent; /* of requests to the registry, and of its answers */
    bool is_buffered;      /* as net_sim_config has it */
    bool pins_memory;      /* the same */
    uint64_t disk_bytes;   /* of each device; 0: 4 GiB */
    size_t register_max;   /* the same */
    bool has_witnesses;    /* server/witness.h; a hosted cluster always has */
    /* Each host's wall clock is hours off, and steps in both directions.
     * With knows_users, servers stay within the minute that passes allow. */
    bool has_wrong_clocks;
    unsigned part_names; /* at which directories split; 0: 2 to 16, by the seed */
    bool has_real_limits;     /* else targets have few of everything */
    struct fair_server *fair; /* not NULL: all targets are one server's */
    bool has_nodes; /* each machine has an address, as in a hosted cluster */
};

struct sim_cluster {
    struct sim_config config;
    struct clock_virtual clock;
    struct sim_clock clocks[SIM_HOSTS_MAX];
    struct rng wall_rng;   /* draws only the errors of wall clocks */
    uint64_t next_step_ns; /* of some wall clock; UINT64_MAX stops the steps */
    struct net_sim_fabric *fabric;
    struct cluster *cluster;
    struct registry_world *registry;
    atomic_ullong map_version; /* there */
    struct sim_server servers[SIM_PLACES_MAX];
    unsigned nservers;
    struct capstan_session *clients[SIM_CLIENTS_MAX];
    struct rng rng;
    uint64_t next_kill_ns;
    unsigned kills;
    unsigned changes; /* of clients' users */

    /* Some machines and clients cannot reach the others, nor the registry. */
    uint64_t parted_ns; /* until then; 0: all is well */
    bool is_parted[SIM_TARGETS_MAX + SIM_CLIENTS_MAX]; /* on the other side */
    bool is_cut[SIM_REGISTRY + 1][SIM_REGISTRY + 1];   /* beside: from, to */
    bool holds; /* what is sent across comes later, else never */
    struct auth_driver auth;

    /* Called after each turn in which a server did something; may kill it. */
    void (*watch)(void *ctx, struct sim_server *server);
    void *watch_ctx;

    /* Of a hosted cluster. */
    void (*empty_directory)(const struct sim_server *server);
    uint64_t power_losses[SIM_TARGETS_MAX];    /* of each machine */
    const struct net *probes[SIM_TARGETS_MAX]; /* its process's own endpoint */
};

void sim_init(struct sim_cluster *sim, const struct sim_config *config);
void sim_fini(struct sim_cluster *sim);

/** Open a client's session anew as this user; before, it is user 0. */
void sim_client_be(struct sim_cluster *sim, unsigned index, uint32_t uid,
                   uint32_t gid);
void sim_client_be_cred(struct sim_cluster *sim, unsigned index,
                        const struct capstan_cred *cred);

/** As kill -9 of all processes on a machine: what they acknowledged stays. They
 *  restart by themselves. */
void sim_kill(struct sim_cluster *sim, unsigned index);

/** A machine's servers end in order, and start again. */
void sim_stop(struct sim_cluster *sim, unsigned index);

/** As a loss of power there: what was not synced is lost in part. */
void sim_power_loss(struct sim_cluster *sim, unsigned index);

/** Until their next start, let all targets make narrow directories, or again those
 *  that split. A name in a narrow one tells its target. */
void sim_make_narrow(struct sim_cluster *sim, bool is_narrow);

/** A device breaks: what it held is gone, and the server gets an empty one. */
void sim_device_loss(struct sim_cluster *sim, unsigned index);

/* What a directory of a hosted cluster holds. */
struct sim_device {
    struct record_file *record;
    struct obj_mem_disk *disk;
    struct kv_mem_disk *names;
};

void sim_make_device(struct sim_cluster *sim, struct sim_device *device_out);
void sim_free_device(struct sim_device *device);

/** When another copy can take over, a device fails all operations, and loses
 * what was not synced. A second later it works again. */
void sim_device_fault(struct sim_cluster *sim, unsigned index, bool is_failing);

/** A copy goes from the cluster map, as by `capstan target remove-copy`. */
void sim_remove_copy(struct sim_cluster *sim, unsigned index);
/** It comes back, with the directory that it had. */
void sim_add_copy(struct sim_cluster *sim, unsigned index);

/** Give each machine active slice targets, as `capstan ec enable` does. They
 *  are appended to `servers`. Not for a hosted cluster. */
void sim_enable_coding(struct sim_cluster *sim, unsigned data_slices, unsigned disks_per_machine);
/** Change a slice target's state in the map. SLICE_NONE retires it. */
void sim_set_slice_state(struct sim_cluster *sim, uint16_t id, enum slice_state state);

/**
 * The process on a machine of a hosted cluster opens a copy.
 *
 * @param wanted  as for srv_target_create(); its drivers are replaced.
 * @param device  borrowed.
 * @return as srv_target_create(). On success the copy is the last server.
 */
int sim_open_copy(struct sim_cluster *sim, unsigned machine,
                  const struct srv_target_config *wanted,
                  const struct sim_device *device);
/** End such a copy at once. It stays in `servers`, as one that is dead. */
void sim_close_copy(struct sim_server *server);
/** End it, and forget it. The last server takes its index. */
void sim_drop_copy(struct sim_cluster *sim, unsigned index);

/** The server is killed, and its device loses what obj_mem_disk_lose() says.
 *  The sums go only with the whole object.
 *  @return false: it has no such bytes. */
bool sim_lose_object(struct sim_server *server, uint64_t ino, uint64_t size,
                     bool with_sums);

/** The registry comes back without its views. */
void sim_empty_registry(struct sim_cluster *sim);

/** Return the host of an endpoint; clients come after SIM_TARGETS_MAX machines. */
unsigned sim_host_of(const struct sim_cluster *sim, const struct net *net);

/** Cut the network, as is_parted and is_cut say, for so long. */
void sim_part(struct sim_cluster *sim, uint64_t for_ns);
/** The same, with this machine and random others cut off. */
void sim_part_somehow(struct sim_cluster *sim, unsigned index, uint64_t for_ns);

/** The same for single links, some in one direction; one is this machine's. */
void sim_cut_somehow(struct sim_cluster *sim, unsigned index, uint64_t for_ns);

/** The processes on a machine stand still for so long, and do not know it. */
void sim_freeze(struct sim_cluster *sim, unsigned index, uint64_t for_ns);

/** The same, and so does its clock: a virtual machine is paused. */
void sim_pause(struct sim_cluster *sim, unsigned index, uint64_t for_ns);

/** Is a machine cut off, or does one stand still? */
bool sim_is_troubled(const struct sim_cluster *sim);

/** Does every server run, with nothing under way? */
bool sim_is_idle(const struct sim_cluster *sim);

/** The clock of a machine jumps. */
void sim_jump(struct sim_cluster *sim, unsigned index, uint64_t by_ns);

/** Set a host's wall clock to the true time plus error_ns. Client n is host
 *  SIM_TARGETS_MAX + n. */
void sim_set_wall(struct sim_cluster *sim, unsigned host, int64_t error_ns);

/** The view of a target that the registry has; zeroed if there is none. */
struct view sim_view(const struct sim_cluster *sim, unsigned target);

/** The term of a copy's mark in that view. */
uint64_t sim_view_marked(const struct sim_cluster *sim,
                         const struct sim_server *server);

/** Let virtual time pass. */
void sim_run(struct sim_cluster *sim, uint64_t ns);

/** The sum of a counter over living servers. */
uint64_t sim_counter(struct sim_cluster *sim, enum counter_index which);

#endif
