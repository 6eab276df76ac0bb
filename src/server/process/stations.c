/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a newer map: stations that it has still go on with it
 * (srv_target_follow()); those that it has not any more end LEAVE_NS later,
 * when the copy that serves has heard of the map too and does not wait for
 * them; new ones are opened.
 */
#include "server/process/stations.h"

#include "base/err.h"
#include "base/fd.h"
#include "base/log.h"
#include "base/machine.h"
#include "base/mem.h"
#include "base/numa_pin.h"
#include "base/rng.h"
#include "map/stored.h"
#include "server/device/mount.h"
#include "server/device/uncache.h"
#include "server/target.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>
#include <utlist.h>

#ifndef SERVER_OBJECTS /* tests put a device that fails in its place */
#define SERVER_OBJECTS obj_files
#endif
#ifndef SERVER_BOOT_ID /* and a file of theirs in this one's */
#define SERVER_BOOT_ID MACHINE_BOOT_ID
#endif

#define LEAVE_NS (3 * NS_PER_SEC)
#define RETRY_NS NS_PER_SEC
#define RETRY_MAX_NS (60 * NS_PER_SEC)

enum station_state {
    STATION_WAITS, /* to be started when it is due */
    STATION_OPENS,
    STATION_WORKS,
    STATION_ENDED, /* it could not be opened, or go on */
};

/* One target, or a copy of one, and its thread. */
struct station {
    struct host *host;
    const struct cluster_target *self;
    const struct cluster *map; /* that it goes by */
    pthread_t thread;
    atomic_int state; /* enum station_state */
    atomic_bool stop;
    bool is_mounted;           /* by us */
    struct srv_target *target; /* from STATION_WORKS on */
    int rc;                    /* of opening it */
    uint64_t nfailures;        /* of its device, perhaps */
    bool has_worked;           /* stations_tend() has told so */
    bool is_gone;              /* from the map */
    uint64_t due_ns;           /* to be started, or to end */
    uint64_t wait_ns;          /* after it could not be opened */
    struct station *next;
};

static uint64_t random_number(void)
{
    uint64_t number;

    do {
        while (getrandom(&number, sizeof(number), 0) != sizeof(number))
            ;
    } while (number == 0);
    return number;
}

int host_read_secret(struct host *host, const struct cluster *cluster)
{
    char text[AUTH_TEXT_MAX];
    int rc;

    if (cluster->auth.kind == AUTH_NONE)
        return 0;
    rc = auth_secret_read(cluster->auth.secret, &host->secret, text);
    if (rc != 0)
        log_error("%s", text);
    else
        auth_etcd_password(&host->secret, host->password);
    return rc;
}

struct registry_config host_registry(const struct host *host,
                                     const struct cluster *cluster)
{
    bool has_secret = cluster->auth.kind != AUTH_NONE;

    return (struct registry_config){
        .cluster = cluster->id,
        .clock = clock_real(),
        .places = (const char *const *)cluster->etcd,
        .places_count = cluster->etcd_count,
        .user = has_secret ? ETCD_USER : NULL,
        .password = has_secret ? host->password : NULL,
    };
}

/*
 * A station's thread.
 */

/* `capstan target add` has named it. If it was there before, the target's
 * witnesses keep it from being served. */
static bool is_added(const struct cluster_target *self, const struct cluster *cluster)
{
    return members_generation(&cluster->members) > 0 && self->copy == 0 &&
           strstr(self->directory, "/copy-") != NULL;
}

/* That of a copy may be made, if another can fill it. Its parent must be there,
 * lest it lie where a disk is to be mounted. */
static int make_directory(const struct cluster_target *self,
                          const struct cluster *cluster)
{
    int rc;

    if (cluster_target(cluster, self->id) == self &&
        (self->copy == 0 || self->next == NULL) && !is_added(self, cluster))
        return 0;
    rc = mkdir(self->directory, 0700) == 0 ? 0 : -errno;
    if (rc == 0)
        log_info("target %u: made %s for a copy", self->id, self->directory);
    else if (rc != -EEXIST)
        log_error("target %u: cannot make %s for a copy: %m", self->id,
                  self->directory);
    return rc == -EEXIST ? 0 : rc;
}

/* Hosts have the same paths, and may have one target at the same one. */
static int check_owner(const struct cluster_target *self,
                       const struct cluster *cluster)
{
    struct stored_owner owner;

    stored_owner(self->directory, &owner);
    if (!stored_is_swapped(cluster, self, &owner))
        return 0;
    log_error("target %u: %s is the copy of server %s: put each disk back into "
              "its host",
              self->id, self->directory, owner.server);
    return -EINVAL;
}

/* What a device held that has failed counts as lost, as if the machine had been
 * restarted. */
static uint64_t machine_of(const struct station *station)
{
    uint64_t machine = machine_number(SERVER_BOOT_ID);

    return machine == 0 || station->nfailures == 0
               ? machine
               : rng_mix(machine + station->nfailures) | 1;
}

static uint64_t memory_of(const struct station *station)
{
    const struct cluster_server *server = station->self->server;

    return station->host->memory /
           (server->targets_count + server->copies_count);
}

static int open_target(struct station *station)
{
    const struct host *host = station->host;
    struct srv_target_config config = {
        .cluster = station->map,
        .target = station->self->id,
        .copy = station->self->copy,
        .clock = clock_real(),
        .net = &net_real,
        .objects = &SERVER_OBJECTS,
        .names = &kv_rocksdb,
        .registry = &registry_etcd,
        .registry_config = host_registry(host, station->map),
        .map_version = &host->map_version,
        .etcd_state = &host->etcd_state,
        .etcd_outages = &host->etcd_outages,
        .upkeep = &station->host->upkeep,
        .has_witnesses = true,
        .boot = random_number(),
        .machine = machine_of(station),
        .client = random_number(),
        .secret = station->map->auth.kind != AUTH_NONE ? &host->secret : NULL,
        .memory = memory_of(station),
        /* Objects get a quarter, names and the rest an eighth. */
        .limits = {.descriptors = fd_limit() / 8 * 5},
    };
    int rc;

    rc = make_directory(station->self, station->map);
    if (rc == 0)
        rc = srv_mount(station->self, &station->is_mounted);
    if (rc == 0)
        rc = check_owner(station->self, station->map);
    if (rc != 0)
        return rc;
    if (station->nfailures > 0)
        uncache(station->self->directory);
    numa_pin_thread(numa_node_of_path(station->self->directory));
    rc = srv_target_create(&config, &station->target);
    if (rc != 0)
        log_info("target %u (%s) did not start: %s", station->self->id,
                 station->self->directory, err_text(rc));
    return rc;
}

static void *station_main(void *arg)
{
    struct station *station = arg;
    int rc = station->rc = open_target(station);

    atomic_store(&station->state, rc == 0 ? STATION_WORKS : STATION_ENDED);
    sem_post(&station->host->reports);
    if (rc == 0)
        srv_target_run(station->target, &station->stop);
    if (rc == 0 && srv_target_has_failed(station->target))
        atomic_store(&station->state, STATION_ENDED); /* there are others */
    return NULL;
}

static int start(struct station *station)
{
    int rc;

    station->map = station->host->cluster;
    atomic_store(&station->state, STATION_OPENS);
    rc = pthread_create(&station->thread, NULL, station_main, station);
    if (rc == 0)
        return 0;
    errno = rc;
    log_error("cannot start a thread: %m");
    atomic_store(&station->state, STATION_WAITS);
    return -rc;
}

static void tell_to_end(struct station *station)
{
    atomic_store(&station->stop, true);
    if (atomic_load(&station->state) == STATION_WORKS)
        srv_target_wake(station->target);
}

/* Its thread ends, or has ended. */
static void finish(struct station *station)
{
    if (atomic_load(&station->state) != STATION_WAITS)
        pthread_join(station->thread, NULL);
    srv_target_destroy(&station->target);
    if (station->is_mounted)
        srv_unmount(station->self);
    station->is_mounted = false;
    atomic_store(&station->state, STATION_WAITS);
}

/*
 * All of them.
 */

static int add(struct host *host, const struct cluster_target *self)
{
    struct station *station = mem_calloc(1, sizeof(*station));

    if (station == NULL)
        return -ENOMEM;
    station->host = host;
    station->self = self;
    LL_APPEND(host->stations, station);
    return 0;
}

static struct station *find(const struct host *host,
                            const struct cluster_target *self)
{
    struct station *station;

    LL_FOREACH(host->stations, station)
    if (!station->is_gone && station->self->id == self->id &&
        station->self->copy == self->copy &&
        cluster_is_same_place(station->self, self))
        return station;
    return NULL;
}

/* Those that there are not yet. */
static int add_missing(struct host *host, const struct cluster_target *list,
                       unsigned count)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < count; i++)
        if (find(host, &list[i]) == NULL)
            rc = add(host, &list[i]);
    return rc;
}

static int add_all(struct host *host)
{
    const struct cluster_server *server =
        cluster_server(host->cluster, host->name);
    int rc = 0;

    if (server != NULL)
        rc = add_missing(host, server->targets, server->targets_count);
    if (server != NULL && rc == 0)
        rc = add_missing(host, server->copies, server->copies_count);
    return rc;
}

/* Of two copies of one target, as in a move between disks, the older one. */
static bool has_source(const struct host *host, unsigned count, uint16_t id)
{
    for (unsigned i = 0; i < count; i++)
        if (host->sources[i].id == id)
            return true;
    return false;
}

/* Targets and copies that work. */
static void tell_metrics(struct host *host)
{
    const struct cluster_server *server =
        cluster_server(host->cluster, host->name);
    const struct station *station;
    unsigned n = 0;

    metrics_stop(&host->metrics);
    free(host->sources);
    LL_COUNT(host->stations, station, n);
    host->sources =
        server != NULL ? mem_calloc(n + 1, sizeof(*host->sources)) : NULL;
    if (host->sources == NULL)
        return;
    n = 0;
    LL_FOREACH(host->stations, station)
    if (!station->is_gone && atomic_load(&station->state) == STATION_WORKS &&
        !has_source(host, n, station->self->id))
        host->sources[n++] =
            (struct metrics_source){station->self->id, station->target};
    host->metrics = metrics_start(server, host->sources, n);
}

/* Other copies serve the target meanwhile. */
static bool can_wait(const struct host *host, const struct station *station)
{
    const struct cluster *cluster = host->cluster;

    if (host->needs_ports && station->rc == -EADDRINUSE)
        return false;
    return cluster->etcd_count > 0 &&
           cluster_copies(cluster_target(cluster, station->self->id)) > 1;
}

/* All have been tried. @return as stations_start(). */
static int find_worst(const struct host *host)
{
    const struct station *station;
    bool has_any = false;
    int worst = 0;

    LL_FOREACH(host->stations, station)
    has_any |= station->rc == 0;
    LL_FOREACH(host->stations, station)
    if (station->rc != 0 && worst != -EADDRINUSE &&
        !(has_any && can_wait(host, station)))
        worst = station->rc;
    return worst;
}

int stations_start(struct host *host)
{
    struct station *station;
    int rc = add_all(host);
    unsigned n = 0;

    LL_FOREACH(host->stations, station)
    if (rc == 0) {
        rc = start(station);
        n += rc == 0;
    }
    while (n > 0)
        n -= sem_wait(&host->reports) == 0;
    if (rc == 0)
        rc = find_worst(host);
    if (rc == 0)
        tell_metrics(host);
    host->is_settled = true;
    return rc;
}

void stations_follow(struct host *host, struct cluster *next)
{
    uint64_t now = clock_now(clock_real());
    const struct cluster_target *self;
    struct station *station;

    log_info("version %llu of the cluster map counts from now on",
             (unsigned long long)next->version);
    next->before = host->cluster;
    host->cluster = next;
    LL_FOREACH(host->stations, station)
    {
        self = cluster_copy(next, station->self->id, station->self->copy);
        if (!station->is_gone && self != NULL &&
            strcmp(self->server->name, host->name) == 0 &&
            find(host, self) == station) {
            station->self = self;
            continue;
        }
        station->due_ns = station->is_gone ? station->due_ns : now + LEAVE_NS;
        station->is_gone = true;
    }
    if (add_all(host) != 0)
        log_error("no memory for what the cluster map has brought");
}

/* The metrics must not ask it any more. */
static void end(struct host *host, struct station *station)
{
    log_info("target %u: %s is not served any more", station->self->id,
             station->self->directory);
    metrics_stop(&host->metrics);
    tell_to_end(station);
    finish(station);
    LL_DELETE(host->stations, station);
    free(station);
}

static void try_again_later(struct host *host, struct station *station,
                            uint64_t now)
{
    bool has_worked = station->target != NULL;

    station->nfailures += has_worked;
    if (has_worked)
        metrics_stop(&host->metrics);
    finish(station);
    if (has_worked)
        tell_metrics(host);
    station->wait_ns = 2 * station->wait_ns + RETRY_NS;
    if (station->wait_ns > RETRY_MAX_NS)
        station->wait_ns = RETRY_MAX_NS;
    station->due_ns = now + station->wait_ns;
    log_warn("target %u (%s): %s; the next try is in %llu s", station->self->id,
             station->self->directory,
             station->rc != 0 ? err_text(station->rc) : "this copy has failed",
             (unsigned long long)(station->wait_ns / NS_PER_SEC));
}

/* @return is it as it is to be? */
static bool tend(struct host *host, struct station *station, uint64_t now)
{
    int state = atomic_load(&station->state);

    if (station->is_gone) {
        if (state == STATION_WORKS)
            srv_target_retire(station->target);
        if (now >= station->due_ns && state != STATION_OPENS)
            end(host, station);
        return false;
    }
    if (state == STATION_ENDED)
        try_again_later(host, station, now);
    else if (state == STATION_WAITS && now >= station->due_ns)
        start(station);
    if (state != STATION_WORKS)
        return false;
    if (station->map == host->cluster)
        return true;
    station->map = host->cluster;
    srv_target_follow(station->target, station->map);
    return false;
}

bool stations_tend(struct host *host)
{
    uint64_t now = clock_now(clock_real());
    struct station *station, *next;
    bool is_settled = true, has_news = false;

    LL_FOREACH(host->stations, station)
    {
        bool works = atomic_load(&station->state) == STATION_WORKS;

        has_news |= works && !station->has_worked;
        station->has_worked = works;
    }
    LL_FOREACH_SAFE(host->stations, station, next)
    is_settled &= tend(host, station, now);
    if (is_settled && !host->is_settled)
        tell_metrics(host);
    host->is_settled = is_settled;
    return has_news;
}

bool stations_use(const struct host *host, const char *directory)
{
    const struct station *station;

    LL_FOREACH(host->stations, station)
    if (strcmp(station->self->directory, directory) == 0)
        return true;
    return false;
}

void stations_stop(struct host *host)
{
    struct station *station, *next;

    metrics_stop(&host->metrics);
    free(host->sources);
    LL_FOREACH(host->stations, station)
    tell_to_end(station);
    LL_FOREACH_SAFE(host->stations, station, next)
    {
        finish(station);
        free(station);
    }
    host->stations = NULL;
}
