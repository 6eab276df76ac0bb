/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a newer map: copies that it still has switch to it
 * (srv_target_follow()); removed ones end LEAVE_NS later, when the primary has
 * heard of the map too and does not wait for them; new ones are opened.
 */
#include "server/process/target_threads.h"

#include "base/err.h"
#include "base/fd.h"
#include "base/log.h"
#include "base/machine.h"
#include "base/mem.h"
#include "base/numa_pin.h"
#include "base/rng.h"
#include "map/run_mark.h"
#include "map/stored.h"
#include "server/device/failure_mark.h"
#include "server/device/mount.h"
#include "server/device/uncache.h"
#include "server/target.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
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

enum thread_state {
    THREAD_WAITS, /* to be started when it is due */
    THREAD_OPENS,
    THREAD_WORKS,
    THREAD_ENDED, /* it could not be opened, or go on */
};

/* One target, or a copy of one, and its thread. */
struct target_thread {
    struct host *host;
    const struct cluster_target *self;
    const struct cluster *map; /* that it goes by */
    pthread_t id;
    atomic_int state; /* enum thread_state */
    atomic_bool stop;
    bool is_mounted;           /* by us */
    struct srv_target *target; /* from THREAD_WORKS on */
    int rc;                    /* of opening it */
    uint64_t nfailures;        /* of its device, perhaps */
    bool has_worked;           /* target_threads_tend() has told so */
    bool is_gone;              /* from the map */
    uint64_t due_ns;           /* to be started, or to end */
    uint64_t wait_ns;          /* after it could not be opened */
    struct target_thread *next;
};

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
        .places = (const char *const *)cluster->etcd_paths,
        .places_count = cluster->etcd_paths_count,
        .user = has_secret ? ETCD_USER : NULL,
        .password = has_secret ? host->password : NULL,
        .secret = cluster->auth.secret,
        .shares_logins = true,
        .backs_off = true,
    };
}

/*
 * One thread.
 */

/*
 * True if `capstan target add` named this directory, so that it may be created.
 * If it existed before, the target's witnesses keep it from being served.
 */
static bool is_added(const struct cluster_target *self,
                     const struct cluster *cluster)
{
    return members_generation(&cluster->members) > 0 && self->copy == 0 &&
           self->slice_state == SLICE_NONE &&
           strstr(self->directory, "/copy-") != NULL;
}

/*
 * Create the directory of an added target, or of a copy that another can fill.
 * Its parent must exist, so that it is not created where a disk is to be
 * mounted.
 */
static int make_directory(const struct cluster_target *self,
                          const struct cluster *cluster)
{
    int rc;

    if (self->slice_state != SLICE_NEW &&
        cluster_target(cluster, self->id) == self &&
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

/*
 * Refuse a directory that is another server's copy. Disks can be swapped
 * unnoticed, since hosts may have one target at the same path. Also refuse an empty
 * one of a slice target, so that its slices are rebuilt.
 */
static int check_owner(const struct cluster_target *self,
                       const struct cluster *cluster)
{
    struct stored_owner owner;

    stored_owner(self->directory, &owner);
    if (self->slice_state > SLICE_NEW && !owner.is_used) {
        log_error("slice target %u: %s is empty or missing: mount its disk; if "
                  "that is lost, `capstan ec enable` takes up a new one",
                  self->id, self->directory);
        return -ENOENT;
    }
    if (!stored_is_swapped(cluster, self, &owner))
        return 0;
    log_error("target %u: %s is the copy of server %s: put each disk back into "
              "its host",
              self->id, self->directory, owner.server);
    return -EINVAL;
}

static int check_marks(const struct cluster_target *self,
                       struct run_marks *marks_out)
{
    run_marks_read(self->directory, marks_out);
    if (marks_out->nruns <= 1)
        return 0;
    log_error("target %u: %s has files of two times, as when a backup is "
              "unpacked over later ones: empty it, and unpack the backup again",
              self->id, self->directory);
    return -EINVAL;
}

static void mark_run(const struct target_thread *thread,
                     const struct run_marks *marks)
{
    int rc = run_mark_begin(thread->self->directory, marks, thread->host->run);

    if (rc != 0 && rc != -ENOENT)
        log_warn("target %u: cannot mark %s as this run's: %s",
                 thread->self->id, thread->self->directory, err_text(rc));
}

/*
 * Return the machine's boot id, changed for each failure of the device, so that
 * unsynced data counts as lost as after a reboot.
 */
static uint64_t machine_of(const struct target_thread *thread)
{
    uint64_t machine = machine_number(SERVER_BOOT_ID);

    return machine == 0 || thread->nfailures == 0
               ? machine
               : rng_mix(machine + thread->nfailures) | 1;
}

/* Unless --memory says so, no share is below what a target may use anyway. */
static uint64_t memory_of(const struct target_thread *thread)
{
    const uint64_t least = (uint64_t)100 << 20, all = thread->host->memory;
    uint64_t share = all / cluster_entries(thread->self->server);

    return share < least && all == srv_default_memory() ? least : share;
}

static int open_target(struct target_thread *thread)
{
    const struct host *host = thread->host;
    struct srv_target_config config = {
        .cluster = thread->map,
        .target = thread->self->id,
        .copy = thread->self->copy,
        .clock = clock_real(),
        .net = &net_real,
        .objects = &SERVER_OBJECTS,
        .names = &kv_rocksdb,
        .registry = &registry_etcd,
        .registry_config = host_registry(host, thread->map),
        .map_version = &host->map_version,
        .etcd_state = &host->etcd_state,
        .etcd_outages = &host->etcd_outages,
        .is_file_ignored = &host->is_file_ignored,
        .upkeep = &thread->host->upkeep,
        .fair = &thread->host->fair,
        .has_witnesses = thread->self->slice_state == SLICE_NONE,
        .boot = rng_id(),
        .machine = machine_of(thread),
        .client = rng_id(),
        .secret = thread->map->auth.kind != AUTH_NONE ? &host->secret : NULL,
        .memory = memory_of(thread),
        /* Objects get a quarter, names and the rest an eighth. */
        .limits = {.descriptors = fd_limit() / 8 * 5},
    };
    struct run_marks marks;
    int rc;

    rc = make_directory(thread->self, thread->map);
    if (rc == 0)
        rc = srv_mount(thread->self, &thread->is_mounted);
    if (rc == 0)
        rc = check_owner(thread->self, thread->map);
    if (rc == 0)
        rc = check_marks(thread->self, &marks);
    if (rc != 0)
        return rc;
    config.restored = marks.restored;
    config.failure = failure_mark_read(thread->self->directory, config.machine);
    if (thread->nfailures > 0 || config.failure != 0)
        uncache(thread->self->directory);
    numa_pin_thread(numa_node_of_path(thread->self->directory));
    rc = srv_target_create(&config, &thread->target);
    if (rc != 0)
        log_info("target %u (%s) did not start: %s", thread->self->id,
                 thread->self->directory, err_text(rc));
    else
        mark_run(thread, &marks);
    return rc;
}

static void *thread_main(void *arg)
{
    struct target_thread *thread = arg;
    int rc = thread->rc = open_target(thread);

    atomic_store(&thread->state, rc == 0 ? THREAD_WORKS : THREAD_ENDED);
    sem_post(&thread->host->reports);
    if (rc == 0)
        srv_target_run(thread->target, &thread->stop);
    if (rc == 0 && srv_target_has_failed(thread->target))
        atomic_store(&thread->state, THREAD_ENDED); /* there are others */
    return NULL;
}

static int start(struct target_thread *thread)
{
    int rc;

    thread->map = thread->host->cluster;
    atomic_store(&thread->state, THREAD_OPENS);
    rc = pthread_create(&thread->id, NULL, thread_main, thread);
    if (rc == 0)
        return 0;
    errno = rc;
    log_error("cannot start a thread: %m");
    atomic_store(&thread->state, THREAD_WAITS);
    return -rc;
}

static void tell_to_end(struct target_thread *thread)
{
    atomic_store(&thread->stop, true);
    if (atomic_load(&thread->state) == THREAD_WORKS)
        srv_target_wake(thread->target);
}

/* Join a thread that is ending, and close its target. */
static void finish(struct target_thread *thread)
{
    if (atomic_load(&thread->state) != THREAD_WAITS)
        pthread_join(thread->id, NULL);
    srv_target_destroy(&thread->target);
    if (thread->is_mounted)
        srv_unmount(thread->self);
    thread->is_mounted = false;
    atomic_store(&thread->state, THREAD_WAITS);
}

/*
 * All of them.
 */

static int add(struct host *host, const struct cluster_target *self)
{
    struct target_thread *thread = mem_calloc(1, sizeof(*thread));

    if (thread == NULL)
        return -ENOMEM;
    thread->host = host;
    thread->self = self;
    LL_APPEND(host->threads, thread);
    return 0;
}

static struct target_thread *find(const struct host *host,
                                  const struct cluster_target *self)
{
    struct target_thread *thread;

    LL_FOREACH (host->threads, thread)
        if (!thread->is_gone && thread->self->id == self->id &&
            thread->self->copy == self->copy &&
            cluster_is_same_place(thread->self, self))
            return thread;
    return NULL;
}

/* Add a thread for each of the server's entries that has none. */
static int add_all(struct host *host)
{
    const struct cluster_server *server =
        cluster_server(host->cluster, host->name);
    const struct cluster_target *self;
    int rc = 0;

    for (unsigned i = 0; rc == 0 && (self = cluster_entry(server, i)) != NULL;
         i++)
        if (find(host, self) == NULL)
            rc = add(host, self);
    return rc;
}

/*
 * True if the metrics have this target already. Of two copies of one target, as
 * in a move between disks, they show the older one.
 */
static bool has_source(const struct host *host, unsigned count, uint16_t id)
{
    for (unsigned i = 0; i < count; i++)
        if (host->sources[i].id == id)
            return true;
    return false;
}

/* Restart the metrics with the targets and copies that work now. */
static void tell_metrics(struct host *host)
{
    const struct cluster_server *server =
        cluster_server(host->cluster, host->name);
    const struct target_thread *thread;
    unsigned n = 0;

    metrics_stop(&host->metrics);
    free(host->sources);
    LL_COUNT(host->threads, thread, n);
    host->sources =
        server != NULL ? mem_calloc(n + 1, sizeof(*host->sources)) : NULL;
    if (host->sources == NULL)
        return;
    n = 0;
    LL_FOREACH (host->threads, thread)
        if (!thread->is_gone && atomic_load(&thread->state) == THREAD_WORKS &&
            !has_source(host, n, thread->self->id))
            host->sources[n++] =
                (struct metrics_source){thread->self->id, thread->target};
    host->metrics = metrics_start(server, host->sources, n);
}

/* True if the server may start without this copy, since others can serve. */
static bool can_wait(const struct host *host,
                     const struct target_thread *thread, bool has_any)
{
    const struct cluster *cluster = host->cluster;

    if (host->needs_ports && thread->rc == -EADDRINUSE)
        return false;
    if (thread->self->slice_state != SLICE_NONE)
        return true;
    return has_any && cluster->etcd_count > 0 &&
           cluster_copies(cluster_target(cluster, thread->self->id)) > 1;
}

/* Return the error of a target that the server cannot start without, preferring
 * -EADDRINUSE; else 0. */
static int find_worst(const struct host *host)
{
    const struct target_thread *thread;
    bool has_any = false;
    int worst = 0;

    LL_FOREACH (host->threads, thread)
        has_any |= thread->rc == 0;
    LL_FOREACH (host->threads, thread)
        if (thread->rc != 0 && worst != -EADDRINUSE &&
            !can_wait(host, thread, has_any))
            worst = thread->rc;
    return worst;
}

int target_threads_start(struct host *host)
{
    struct target_thread *thread;
    int rc = add_all(host);
    unsigned n = 0;

    host->run = rng_mix(clock_wall(clock_real())) | 1;
    LL_FOREACH (host->threads, thread)
        if (rc == 0) {
            rc = start(thread);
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

void target_threads_follow(struct host *host, struct cluster *next)
{
    uint64_t now = clock_now(clock_real());
    const struct cluster_target *self;
    struct target_thread *thread;

    log_info("version %llu of the cluster map counts from now on",
             (unsigned long long)next->version);
    next->before = host->cluster;
    host->cluster = next;
    host->has_slices = next->nslice_targets > 0;
    LL_FOREACH (host->threads, thread) {
        self = cluster_copy(next, thread->self->id, thread->self->copy);
        if (!thread->is_gone && self != NULL &&
            strcmp(self->server->name, host->name) == 0 &&
            find(host, self) == thread) {
            thread->self = self;
            continue;
        }
        thread->due_ns = thread->is_gone ? thread->due_ns : now + LEAVE_NS;
        thread->is_gone = true;
    }
    if (add_all(host) != 0)
        log_error("no memory for what the cluster map has brought");
}

/*
 * End and free a thread. Stops the metrics first, which would ask its target.
 */
static void end(struct host *host, struct target_thread *thread)
{
    log_info("target %u: %s is not served any more", thread->self->id,
             thread->self->directory);
    metrics_stop(&host->metrics);
    tell_to_end(thread);
    finish(thread);
    LL_DELETE(host->threads, thread);
    free(thread);
}

static void try_again_later(struct host *host, struct target_thread *thread,
                            uint64_t now)
{
    bool has_worked = thread->target != NULL;

    thread->nfailures += has_worked;
    if (has_worked)
        metrics_stop(&host->metrics);
    finish(thread);
    if (has_worked)
        tell_metrics(host);
    thread->wait_ns = 2 * thread->wait_ns + RETRY_NS;
    if (thread->wait_ns > RETRY_MAX_NS)
        thread->wait_ns = RETRY_MAX_NS;
    thread->due_ns = now + thread->wait_ns;
    log_warn("target %u (%s): %s; the next try is in %llu s", thread->self->id,
             thread->self->directory,
             thread->rc != 0 ? err_text(thread->rc) : "this copy has failed",
             (unsigned long long)(thread->wait_ns / NS_PER_SEC));
}

/* Bring one thread in line with the map. @return true if it was already. */
static bool tend(struct host *host, struct target_thread *thread, uint64_t now)
{
    int state = atomic_load(&thread->state);

    if (thread->is_gone) {
        if (state == THREAD_WORKS)
            srv_target_retire(thread->target);
        if (now >= thread->due_ns && state != THREAD_OPENS)
            end(host, thread);
        return false;
    }
    if (state == THREAD_ENDED)
        try_again_later(host, thread, now);
    else if (state == THREAD_WAITS && now >= thread->due_ns)
        start(thread);
    if (state != THREAD_WORKS)
        return false;
    if (thread->map == host->cluster)
        return true;
    thread->map = host->cluster;
    srv_target_follow(thread->target, thread->map);
    return false;
}

bool target_threads_tend(struct host *host)
{
    uint64_t now = clock_now(clock_real());
    struct target_thread *thread, *next;
    bool is_settled = true, has_news = false;

    LL_FOREACH (host->threads, thread) {
        bool works = atomic_load(&thread->state) == THREAD_WORKS;

        has_news |= works && !thread->has_worked;
        thread->has_worked = works;
    }
    LL_FOREACH_SAFE (host->threads, thread, next)
        is_settled &= tend(host, thread, now);
    if (is_settled && !host->is_settled)
        tell_metrics(host);
    host->is_settled = is_settled;
    return has_news;
}

bool target_threads_use(const struct host *host, const char *directory)
{
    const struct target_thread *thread;

    LL_FOREACH (host->threads, thread)
        if (strcmp(thread->self->directory, directory) == 0)
            return true;
    return false;
}

void target_threads_stop(struct host *host)
{
    struct target_thread *thread, *next;

    metrics_stop(&host->metrics);
    free(host->sources);
    LL_FOREACH (host->threads, thread)
        tell_to_end(thread);
    LL_FOREACH_SAFE (host->threads, thread, next) {
        finish(thread);
        free(thread);
    }
    host->threads = NULL;
}
