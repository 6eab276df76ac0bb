/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan up` starts and stops servers and etcd, here or on the hosts.
 *
 * Possible failure modes are: a port is taken (all start again on new ones), the
 * servers do not answer over RDMA (again over TCP), a host or a server fails.
 */
#include "admin/deploy/up.h"

#include <string.h>
#include <unistd.h>

#include "admin/deploy/copies.h"
#include "admin/deploy/etcd.h"
#include "admin/deploy/etcd_tls.h"
#include "admin/deploy/job.h"
#include "admin/deploy/missing.h"
#include "admin/deploy/raise.h"
#include "admin/deploy/watchdog.h"
#include "base/format.h"
#include "console/tool.h"

#define ATTEMPTS 8       /* three may go to the choice of the network */
#define STOP_WAIT_SEC 10 /* before SIGKILL */
#define TAKE_OVER_NS 10000000000u /* for copies to replace those of a host */

static bool has_etcd(const struct up *up)
{
    return deploy_etcd_members(&up->shape) > 0;
}

struct hosts_task up_task(struct up *up)
{
    uint64_t now_ns = tool_now_ns(), left_ns = 0;

    if (up->deadline_ns > now_ns)
        left_ns = up->deadline_ns - now_ns;
    return (struct hosts_task){.root = up->root,
                               .hosts = &up->hosts,
                               .shape = &up->shape,
                               .wait_sec = left_ns / 1000000000u + 1};
}

/* Stop the servers that this run has started on the hosts. Delete the cluster
 * if this run made it, since another try may be on other hosts. */
static void stop_hosts(struct up *up)
{
    struct hosts_task task = up_task(up);
    unsigned stopped;
    struct job job;

    task.answers = up->answers;
    task.wait_sec = STOP_WAIT_SEC;
    task.is_purge = up->is_made;
    hosts_stop(&task, &stopped);
    if (task.is_purge && job_read(up->root, &job))
        job_set_state(up->root, &job, JOB_RELEASED);
    if (task.is_purge)
        deploy_remove_rest(up->root);
}

/* Stop these servers of this machine, and etcd with the last one. */
static int stop_here(const struct up *up, const bool *servers)
{
    bool alive[DEPLOY_SERVERS_MAX];

    if (deploy_stop(up->root, servers, up->shape.servers, STOP_WAIT_SEC) != 0)
        return -1;
    return up_count_alive(up, alive) > 0 ? 0 : deploy_etcd_stop(up->root, 1);
}

static void stop_ours(struct up *up)
{
    if (up->hosts.count > 0)
        stop_hosts(up);
    else
        stop_here(up, up->is_ours);
}

/* Decide whether the cluster can run without the hosts that have failed.
 * @return 0 if it can, else -1. */
static int lack_hosts(struct up *up)
{
    up->missing = missing_count(&up->hosts, up->answers);
    for (unsigned i = 0; i < up->hosts.count; i++)
        if (up->answers[i].is_ahead) /* with an old record none is of use */
            up->missing = up->hosts.count;
    if (up->missing == up->hosts.count || !up_may_lack(up))
        return -1;
    up->deadline_ns += TAKE_OVER_NS; /* the host's silence has taken its time */
    return 0;
}

static enum up_outcome start_parts(struct up *up, bool is_etcd_only)
{
    struct hosts_task task = up_task(up);
    char path[PATH_MAX];
    struct job job;
    int rc;

    if (etcd_tls_write_client(up->root) != 0)
        return UP_FAILED;
    tool_path(path, "%s/new", up->root);
    task.answers = up->answers;
    task.is_new = access(path, F_OK) == 0;
    task.has_mark = job_read(up->root, &job) && job_is_ours(&job);
    if (task.has_mark && up->hosts.agent[0] == '\0' &&
        job_update_state(up->root, &job) != 0)
        return UP_FAILED;
    task.is_etcd_only = is_etcd_only;
    task.is_new_etcd = deploy_etcd_is_new(up->root);
    memset(up->answers, 0, sizeof(up->answers));
    memset(up->cards, 0, up->hosts.count * sizeof(*up->cards));
    task.cards = up->seeks_cards || up->seeks_further || up->tests_further
                     ? up->cards
                     : NULL;
    up->missing = 0;
    rc = hosts_start(&task);
    if (rc < 0)
        rc = lack_hosts(up);
    if (rc == 0)
        deploy_etcd_has_served(up->root);
    if (tool_interrupted())
        tool_error("up", "interrupted");
    return rc == 0 ? UP_ANSWERS : rc > 0 ? UP_IN_USE : UP_FAILED;
}

/* Use the cards that the hosts have reported. @return true if the map changes. */
static bool take_cards(struct up *up)
{
    bool has_changed = up->seeks_cards && up_take_cards(up);

    if (up->seeks_further && cards_choose_further(&up->hosts, up->cards))
        has_changed = up->tests_further = true;
    up->seeks_further = false;
    return has_changed;
}

static enum up_outcome start_hosts(struct up *up)
{
    enum up_outcome outcome = start_parts(up, false);
    char path[PATH_MAX];

    if (outcome != UP_ANSWERS)
        return outcome;
    if (take_cards(up)) {
        up->deadline_ns = tool_now_ns() + up->wait_ns;
        return UP_IN_USE;
    }
    if (up_wait(up) != UP_ANSWERS)
        return UP_FAILED;
    if (up->tests_further && up_test_cards(up)) {
        up->deadline_ns = tool_now_ns() + up->wait_ns;
        return UP_IN_USE;
    }
    tool_path(path, "%s/new", up->root);
    unlink(path);
    return UP_ANSWERS;
}

static enum up_outcome start_etcd(struct up *up)
{
    int rc = 0;

    if (up->hosts.count > 0)
        return start_parts(up, true);
    if (etcd_tls_write_client(up->root) != 0)
        return UP_FAILED;
    if (has_etcd(up))
        rc = deploy_etcd_start(up->root, 1);
    if (has_etcd(up) && rc >= 0)
        rc = deploy_etcd_wait(up->root, 1, up->shape.auth, up->deadline_ns);
    return rc == 0 ? UP_ANSWERS : rc > 0 ? UP_IN_USE : UP_FAILED;
}

static enum up_outcome start_missing(struct up *up)
{
    enum up_outcome outcome;

    if (up->hosts.count > 0)
        return start_hosts(up);
    outcome = start_etcd(up);
    if (outcome != UP_ANSWERS)
        return outcome;
    if (has_etcd(up) && copies_etcd_has_moved(up->root))
        return UP_IN_USE;
    if (deploy_targets_replace(up->root, &up->shape, 1, up->shape.servers) != 0)
        return UP_FAILED;
    for (unsigned i = 0; i < up->shape.servers; i++) {
        if (!deploy_has(&up->shape, i + 1) ||
            deploy_pid(up->root, i + 1) != 0 || up_has_left(up, i + 1))
            continue;
        if (up->program[0] == '\0' && /* all ran when they were counted */
            deploy_find_server(up->program) != 0)
            return UP_FAILED;
        up->pids[i] = deploy_start(up->root, i + 1, up->program);
        if (up->pids[i] < 0) {
            up->pids[i] = 0;
            return UP_FAILED;
        }
        up->is_ours[i] = true;
    }
    return up_wait(up);
}

int up_stop_all(struct up *up)
{
    bool all[DEPLOY_SERVERS_MAX];
    struct hosts_task task = up_task(up);
    unsigned stopped;

    task.wait_sec = STOP_WAIT_SEC;
    task.deadline_ns = up->deadline_ns;
    memset(all, true, sizeof(all));
    return up->hosts.count > 0 ? hosts_stop(&task, &stopped)
                               : stop_here(up, all);
}

int up_pull_map(struct up *up)
{
    enum up_outcome outcome = UP_IN_USE;
    struct deploy_etcd etcd;

    deploy_etcd_read(up->root, &etcd);
    if (etcd.members == 0 || up->is_made || copies_pull_map(up->root) == 0)
        return 0;
    for (unsigned i = 0; i < ATTEMPTS && outcome == UP_IN_USE; i++)
        outcome = up_stop_all(up) == 0 &&
                          deploy_map_renumber(up->root, &up->shape, false) == 0
                      ? start_etcd(up)
                      : UP_FAILED;
    if (outcome == UP_ANSWERS && copies_pull_map(up->root) == 0)
        return 0;
    tool_error("etcd", "does not tell the cluster map, which is to change");
    up_stop_all(up);
    return -1;
}

int up_renumber(struct up *up)
{
    if (up_pull_map(up) != 0 || up_stop_all(up) != 0)
        return -1;
    return deploy_map_renumber(up->root, &up->shape, true);
}

/* True if a partly started cluster should stay up: its copies may be enough. */
static bool is_of_use(const struct up *up)
{
    bool alive[DEPLOY_SERVERS_MAX];

    return up_may_lack(up) &&
           (up->hosts.count > 0 ? up->missing < up->hosts.count
                                : up_count_alive(up, alive) > 0);
}

/* On other hosts, each part starts its own. */
static void start_watchdogs(const struct up *up)
{
    bool has_started = false;

    for (unsigned i = 0; up->hosts.count == 0 && i < up->shape.servers; i++)
        if (up->is_ours[i])
            has_started |= watchdog_start(up->root, FORMATTED("s%u", i + 1));
    if (has_started && has_etcd(up))
        watchdog_start(up->root, "etcd1");
}

int up_start(struct up *up)
{
    enum up_outcome outcome = UP_FAILED;

    for (unsigned i = 0; i < ATTEMPTS; i++) {
        outcome = start_missing(up);
        if (outcome == UP_FAILED && up->may_drop_rdma && !tool_interrupted())
            outcome = up_drop_rdma(up);
        if (outcome != UP_IN_USE && has_etcd(up))
            copies_pull_map(up->root); /* for programs, and the next `up` */
        if (outcome == UP_ANSWERS) {
            start_watchdogs(up);
            return 0;
        }
        if (outcome == UP_FAILED && is_of_use(up))
            tool_error("up", "not all is well; what has started runs on");
        else if (outcome == UP_FAILED)
            stop_ours(up);
        if (outcome == UP_FAILED || up_renumber(up) != 0)
            return -1;
    }
    return tool_fail(up->root, "addresses were in use %d times running",
                     ATTEMPTS);
}
