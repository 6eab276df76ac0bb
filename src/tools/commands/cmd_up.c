/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan up: start a cluster on this machine, or on several hosts, or what is
 * missing of it.
 *
 *  1. Lock the root. Read the shape of the cluster there, or take the options'.
 *     If they ask for another authentication, stop the servers and write it
 *     into the cluster file.
 *  2. Find which servers live. If all do and answer, there is nothing to do.
 *  3. Start the others on the ports that the cluster file names, so that
 *     clients that are waiting for them go on. With copies etcd comes first
 *     (tools/local/etcd.h).
 *  4. If a server says that its port is taken (it exits with EXIT_IN_USE), ask
 *     etcd for the map, stop all, choose new ports, start all; at most ATTEMPTS
 *     times.
 *  5. Wait until every target has answered.
 *
 * On several hosts, `capstan part` does steps 2 and 3 there, on all at once
 * (tools/local/hosts.h).
 *
 * A new cluster gets RDMA if all its hosts have a card (tools/local/cards.h).
 * Other hosts tell of theirs when they have started over TCP, and start again if
 * all have one: so hosts without cost no second connection. If the servers do
 * not answer over RDMA, the cluster goes back to TCP.
 *
 * Possible failure modes are: a server ends (its log is shown), a target does
 * not answer in time, an interrupt. Each stops what this run has started. But a
 * cluster with copies goes on without what fails: a host or a disk that is lost
 * for good must not keep the others' data from being served.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <capstan/cluster.h>

#include "tools/copies/raise.h"
#include "tools/local/cards.h"
#include "tools/local/copies.h"
#include "tools/local/etcd.h"
#include "tools/local/missing.h"
#include "tools/local/wish.h"
#include "tools/options.h"

#define ATTEMPTS 7 /* two may go to the choice of the network */
#define EXIT_IN_USE 3 /* capstan-server: an address is in use */
#define ASK_MS 500    /* patience with one target before looking around */
#define REFUSED_NS 3000000000u    /* a stranger on our port is told of sooner */
#define STOP_WAIT_SEC 10          /* before SIGKILL */
#define TAKE_OVER_NS 10000000000u /* for copies to replace those of a host */

struct up {
    char root[PATH_MAX];
    char program[PATH_MAX];
    struct local_shape shape;
    uint64_t deadline_ns;
    struct hosts hosts; /* none: this machine alone */
    struct hosts_answer answers[HOSTS_MAX];
    unsigned missing; /* hosts that the cluster does without */
    bool is_made;     /* by this run */
    bool seeks_cards; /* the hosts are to tell of them when they start */
    bool may_drop_rdma;      /* we chose it, not the user */
    char why_tcp[CARDS_WHY_MAX]; /* though there is a device; or "" */
    struct cards cards[HOSTS_MAX];
    uint64_t wait_ns;
    unsigned raise;   /* so many copies each target gets, when all runs; or 0 */
    pid_t pids[LOCAL_SERVERS_MAX];   /* children of this run; 0: not ours */
    bool is_ours[LOCAL_SERVERS_MAX]; /* started by this run */
};

enum outcome {
    UP_ANSWERS,
    UP_LACKS, /* the newest copy */
    UP_IN_USE, /* or the file must be written anew for another reason */
    UP_FAILED
};

/* On several hosts: none is known to be away. */
static unsigned count_alive(const struct up *up, bool *alive)
{
    unsigned n = 0;

    if (up->hosts.count > 0)
        return up->shape.servers;
    for (unsigned i = 0; i < up->shape.servers; i++) {
        alive[i] = local_pid(up->root, i + 1) != 0;
        n += alive[i];
    }
    return n;
}

/* Has a server of this machine ended? Says so, unless it is one that may be
 * tried again. */
static enum outcome check_servers(struct up *up)
{
    char name[16];
    int status;

    for (unsigned i = 0; i < up->shape.servers && up->hosts.count == 0; i++) {
        snprintf(name, sizeof(name), "s%u", i + 1);
        if (up->pids[i] != 0 &&
            waitpid(up->pids[i], &status, WNOHANG) == up->pids[i]) {
            up->pids[i] = 0;
            if (WIFEXITED(status) && WEXITSTATUS(status) == EXIT_IN_USE)
                return UP_IN_USE;
            tool_error(name, "the server ended with %s %d",
                       WIFEXITED(status) ? "status" : "signal",
                       WIFEXITED(status) ? WEXITSTATUS(status)
                                         : WTERMSIG(status));
            local_show_log(up->root, i + 1);
            return UP_FAILED;
        }
        if (up->pids[i] == 0 && local_pid(up->root, i + 1) == 0) {
            tool_error(name, "the server has ended");
            local_show_log(up->root, i + 1);
            return UP_FAILED;
        }
    }
    return UP_ANSWERS;
}

static void ask_pause(uint64_t asked_ns)
{
    struct timespec pause = {0, 20000000};

    /* A refusal can come at once; do not ask in a tight loop. */
    if (tool_now_ns() - asked_ns < 20000000)
        nanosleep(&pause, NULL);
}

static void show_log(const struct up *up, const char *name)
{
    unsigned server = 1;

    sscanf(name, "s%u", &server);
    if (up->hosts.count == 0)
        local_show_log(up->root, server);
    else
        tool_error(up->hosts.list[(server - 1) / up->hosts.each].name,
                   "runs there, but does not answer here; its log is "
                   "%s/s%u.log",
                   up->hosts.root, server);
}

/* May something be missing? Not before all targets have been served once. */
static bool may_lack(const struct up *up)
{
    char path[PATH_MAX];

    tool_path(path, "%s/new", up->root);
    return up->shape.copies > 1 && !up->is_made && access(path, F_OK) != 0 &&
           !tool_interrupted();
}

static enum outcome wait_target(struct up *up, struct capstan_session *session,
                                const struct capstan_target *target)
{
    struct capstan_counter counters[CAPSTAN_COUNTERS_MAX];
    uint64_t refused_ns = 0; /* since when the answer is no; 0: there is none */
    enum outcome outcome;
    size_t count;

    for (;;) {
        uint64_t asked_ns = tool_now_ns();
        int rc = capstan_target_counters(session, target->id, counters,
                                         CAPSTAN_COUNTERS_MAX, &count);

        if (rc == 0)
            return UP_ANSWERS;
        if (rc == -ETIMEDOUT)
            refused_ns = 0;
        else if (refused_ns == 0)
            refused_ns = asked_ns;
        outcome = check_servers(up);
        if (outcome != UP_ANSWERS)
            return outcome;
        if (may_lack(up) &&
            missing_has_newest(session, target->id, &up->hosts, up->answers))
            return UP_LACKS;
        if (tool_interrupted()) {
            tool_error("up", "interrupted");
            return UP_FAILED;
        }
        if (tool_now_ns() >= up->deadline_ns ||
            (refused_ns != 0 && asked_ns - refused_ns > REFUSED_NS)) {
            tool_session_error(session, target->server);
            show_log(up, target->server);
            return UP_FAILED;
        }
        ask_pause(asked_ns);
    }
}

static enum outcome wait_all(struct up *up)
{
    struct capstan_session *session;
    struct tool_place place = {NULL, up->root, 0};
    enum outcome outcome = check_servers(up);
    bool is_whole = true;

    if (outcome != UP_ANSWERS)
        return outcome;
    if (tool_session_open(&place, &session) != TOOL_OK)
        return UP_FAILED;
    capstan_session_set_timeout(session, ASK_MS);
    for (size_t i = 0; i < capstan_target_count(session) && outcome <= UP_LACKS;
         i++) {
        struct capstan_target target;

        capstan_target_info(session, i, &target);
        outcome = wait_target(up, session, &target);
        is_whole &= outcome == UP_ANSWERS;
    }
    if (outcome <= UP_LACKS && !is_whole)
        outcome = UP_FAILED;
    /* Two servers of one port: the other one's target has answered. */
    if (outcome == UP_ANSWERS)
        outcome = check_servers(up);
    capstan_session_close(&session);
    return outcome;
}

static struct hosts_task task_of(struct up *up)
{
    uint64_t now_ns = tool_now_ns(), left_ns = 0;

    if (up->deadline_ns > now_ns)
        left_ns = up->deadline_ns - now_ns;
    return (struct hosts_task){.root = up->root,
                               .hosts = &up->hosts,
                               .shape = &up->shape,
                               .wait_sec = left_ns / 1000000000u + 1};
}

/* A cluster that has never been is taken away: another try may be on other
 * hosts. */
static void stop_hosts(struct up *up)
{
    struct hosts_task task = task_of(up);
    unsigned stopped;

    task.answers = up->answers;
    task.wait_sec = STOP_WAIT_SEC;
    task.is_purge = up->is_made;
    hosts_stop(&task, &stopped);
    if (task.is_purge)
        local_remove_rest(up->root);
}

/* On this machine. etcd goes with the last server. */
static int stop_here(const struct up *up, const bool *servers)
{
    bool alive[LOCAL_SERVERS_MAX];

    if (local_stop(up->root, servers, up->shape.servers, STOP_WAIT_SEC) != 0)
        return -1;
    return count_alive(up, alive) > 0 ? 0 : local_etcd_stop(up->root, 1);
}

static void stop_ours(struct up *up)
{
    if (up->hosts.count > 0)
        stop_hosts(up);
    else
        stop_here(up, up->is_ours);
}

/* Some hosts have failed. @return 0 if the cluster does without them, else -1.
 */
static int lack_hosts(struct up *up)
{
    up->missing = missing_count(&up->hosts, up->answers);
    if (up->missing == up->hosts.count || !may_lack(up))
        return -1;
    up->deadline_ns += TAKE_OVER_NS; /* the host's silence has taken its time */
    return 0;
}

static enum outcome start_parts(struct up *up, bool is_etcd_only)
{
    struct hosts_task task = task_of(up);
    char path[PATH_MAX];
    int rc;

    tool_path(path, "%s/new", up->root);
    task.answers = up->answers;
    task.is_new = access(path, F_OK) == 0;
    task.is_scratch = local_is_of_job(up->hosts.root);
    task.is_etcd_only = is_etcd_only;
    task.is_new_etcd = local_etcd_is_new(up->root);
    memset(up->answers, 0, sizeof(up->answers));
    memset(up->cards, 0, up->hosts.count * sizeof(*up->cards));
    task.cards = up->seeks_cards ? up->cards : NULL;
    up->missing = 0;
    rc = hosts_start(&task);
    if (rc < 0)
        rc = lack_hosts(up);
    if (rc == 0)
        local_etcd_has_served(up->root);
    if (tool_interrupted())
        tool_error("up", "interrupted");
    return rc == 0 ? UP_ANSWERS : rc > 0 ? UP_IN_USE : UP_FAILED;
}

/* @return true if the cluster has RDMA from now on. */
static bool take_cards(struct up *up)
{
    char why[CARDS_WHY_MAX];

    up->seeks_cards = false;
    up->may_drop_rdma = cards_choose(&up->shape, &up->hosts, up->cards, why);
    for (unsigned i = 0; i == 0 || i < up->hosts.count; i++)
        if (up->cards[i].has_device && !up->may_drop_rdma)
            memcpy(up->why_tcp, why, sizeof(why));
    return up->may_drop_rdma;
}

static enum outcome start_hosts(struct up *up)
{
    enum outcome outcome = start_parts(up, false);
    char path[PATH_MAX];

    if (outcome != UP_ANSWERS)
        return outcome;
    if (up->seeks_cards && take_cards(up)) {
        up->deadline_ns = tool_now_ns() + up->wait_ns;
        return UP_IN_USE;
    }
    if (wait_all(up) != UP_ANSWERS)
        return UP_FAILED;
    tool_path(path, "%s/new", up->root);
    unlink(path);
    return UP_ANSWERS;
}

static enum outcome start_etcd(struct up *up)
{
    int rc = 0;

    if (up->hosts.count > 0)
        return start_parts(up, true);
    if (up->shape.copies > 1)
        rc = local_etcd_start(up->root, 1);
    if (up->shape.copies > 1 && rc >= 0)
        rc = local_etcd_wait(up->root, 1, up->shape.auth, up->deadline_ns);
    return rc == 0 ? UP_ANSWERS : rc > 0 ? UP_IN_USE : UP_FAILED;
}

static enum outcome start_missing(struct up *up)
{
    enum outcome outcome;

    if (up->hosts.count > 0)
        return start_hosts(up);
    outcome = start_etcd(up);
    if (outcome != UP_ANSWERS)
        return outcome;
    if (up->shape.copies > 1 && copies_etcd_has_moved(up->root))
        return UP_IN_USE;
    if (local_targets_replace(up->root, &up->shape, 1, up->shape.servers) != 0)
        return UP_FAILED;
    for (unsigned i = 0; i < up->shape.servers; i++) {
        if (local_pid(up->root, i + 1) != 0)
            continue;
        up->pids[i] = local_start(up->root, i + 1, up->program);
        if (up->pids[i] < 0) {
            up->pids[i] = 0;
            return UP_FAILED;
        }
        up->is_ours[i] = true;
    }
    return wait_all(up);
}

static int stop_all(struct up *up)
{
    bool all[LOCAL_SERVERS_MAX];
    struct hosts_task task = task_of(up);
    unsigned stopped;

    task.wait_sec = STOP_WAIT_SEC;
    memset(all, true, sizeof(all));
    return up->hosts.count > 0 ? hosts_stop(&task, &stopped)
                               : stop_here(up, all);
}

static int write_ports(const struct up *up, bool is_next)
{
    char file[PATH_MAX];

    tool_path(file, "%s/cluster.yaml", up->root);
    return local_map_version(file) > 0
               ? local_map_renumber(up->root, &up->shape, is_next)
               : local_shape_write(up->root, &up->shape);
}

/* The map in etcd may be newer than the cluster file, and a change begins from
 * the one that counts. If etcd does not answer, it is started alone, on new
 * ports. Until it has told its map the file must not become a newer one. */
static int pull_map(struct up *up)
{
    enum outcome outcome = UP_IN_USE;
    struct local_etcd etcd;

    local_etcd_read(up->root, &etcd);
    if (etcd.members == 0 || up->is_made || copies_pull_map(up->root) == 0)
        return 0;
    for (unsigned i = 0; i < ATTEMPTS && outcome == UP_IN_USE; i++)
        outcome = stop_all(up) == 0 && write_ports(up, false) == 0
                      ? start_etcd(up)
                      : UP_FAILED;
    if (outcome == UP_ANSWERS && copies_pull_map(up->root) == 0)
        return 0;
    tool_error("etcd", "does not tell the cluster map, which is to change");
    stop_all(up);
    return -1;
}

/* New ports for all, and the hosts' addresses: nobody may stay on old ones.
 * Copies that a command has moved stay where they are. */
static int renumber(struct up *up)
{
    return pull_map(up) == 0 && stop_all(up) == 0 ? write_ports(up, true) : -1;
}

/* After a failure: do some servers run, which copies may make do with? */
static bool is_of_use(const struct up *up)
{
    bool alive[LOCAL_SERVERS_MAX];

    return may_lack(up) && (up->hosts.count > 0 ? up->missing < up->hosts.count
                                                : count_alive(up, alive) > 0);
}

static enum outcome drop_rdma(struct up *up)
{
    tool_error("up", "the cluster does not come up with RDMA; trying TCP");
    snprintf(up->why_tcp, sizeof(up->why_tcp), "RDMA has failed, see above");
    cards_drop(&up->shape, &up->hosts);
    up->may_drop_rdma = false;
    up->deadline_ns = tool_now_ns() + up->wait_ns;
    return UP_IN_USE;
}

static int start(struct up *up)
{
    enum outcome outcome = UP_FAILED;

    for (unsigned i = 0; i < ATTEMPTS; i++) {
        outcome = start_missing(up);
        if (outcome == UP_FAILED && up->may_drop_rdma && !tool_interrupted())
            outcome = drop_rdma(up);
        if (outcome == UP_ANSWERS && up->shape.copies > 1)
            copies_pull_map(up->root); /* for programs that start by the file */
        if (outcome == UP_ANSWERS)
            return 0;
        if (outcome == UP_FAILED && is_of_use(up))
            tool_error("up", "not all is well; what has started runs on");
        else if (outcome == UP_FAILED)
            stop_ours(up);
        if (outcome == UP_FAILED || renumber(up) != 0)
            return -1;
    }
    tool_error(up->root, "addresses were in use %d times running", ATTEMPTS);
    return -1;
}

/* Is what the copies need installed? Asked before anything is changed. */
static int find_etcd(struct up *up, unsigned copies)
{
    struct local_etcd etcd;
    char path[PATH_MAX];

    if (copies < 2)
        return 0;
    if (up->hosts.count == 0)
        return local_etcd_runs(up->root, 1) ? 0 : local_etcd_find(path);
    local_etcd_read(up->root, &etcd);
    return etcd.members > 0 ? 0
                            : hosts_find_etcd(&up->hosts, task_of(up).wait_sec);
}

/* Servers and clients read it when they start, so no server may stay. */
static int change_auth(struct up *up, enum auth_kind auth)
{
    bool alive[LOCAL_SERVERS_MAX];
    unsigned n = count_alive(up, alive);

    printf("authentication changes from %s to %s",
           auth_kind_name(up->shape.auth), auth_kind_name(auth));
    if (n > 0)
        printf(": %u server%s started anew", n, n == 1 ? " is" : "s are");
    putchar('\n');
    fflush(stdout);
    if (pull_map(up) != 0 || stop_all(up) != 0 ||
        local_auth_change(up->root, &up->shape, auth) != 0)
        return -1;
    up->shape.auth = auth;
    return 0;
}

/* Running servers have read a secret: another one would lock everybody out. */
static int check_auth(struct up *up, const struct wish *wish)
{
    enum auth_kind auth = up->shape.auth;
    bool alive[LOCAL_SERVERS_MAX];

    if (wish->auth != NULL)
        auth_kind_find(wish->auth, &auth);
    if (auth != AUTH_NONE &&
        (up->shape.auth == AUTH_NONE || count_alive(up, alive) == 0) &&
        local_secret_make(up->root) != 0)
        return -1;
    return auth != up->shape.auth ? change_auth(up, auth) : 0;
}

/* Where all targets have not answered yet, their directories may be made. */
static int make_record(struct up *up)
{
    char path[PATH_MAX];
    int fd;

    if (local_has_servers(up->root)) {
        tool_error(up->root, "holds data of servers, but no cluster file; "
                             "choose another --root");
        return -1;
    }
    if (local_root_check(up->root) != 0 ||
        hosts_write(up->root, &up->hosts) != 0)
        return -1;
    tool_path(path, "%s/new", up->root);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0666);
    if (fd < 0) {
        tool_error(path, "%m");
        return -1;
    }
    close(fd);
    return 0;
}

static bool has_rdma(const struct up *up)
{
    return cards_address(&up->shape, 0)[0] != '\0';
}

static int find_cards(struct up *up)
{
    struct hosts_task task = task_of(up);

    task.cards = up->cards;
    if (up->hosts.count > 0)
        return hosts_find_cards(&task);
    cards_find(up->shape.provider,
               up->shape.targets + local_copies_each(&up->shape), up->cards);
    return 0;
}

/* The user has asked for RDMA. */
static int demand_cards(struct up *up)
{
    char why[CARDS_WHY_MAX];

    if (find_cards(up) != 0)
        return -1;
    if (cards_choose(&up->shape, &up->hosts, up->cards, why))
        return 0;
    tool_error("RDMA", "%s", why);
    return -1;
}

/* --rdma adds to TCP. With verbs, `on` finds the cards' addresses again. */
static int check_rdma_option(const struct up *up, const struct wish *wish)
{
    if (wish->rdma == NULL || strcmp(up->shape.provider, "capstan-tcp") == 0 ||
        rdma_is_verbs(up->shape.provider) == (strcmp(wish->rdma, "on") == 0))
        return 0;
    tool_error("--rdma", "cannot be %s with provider '%s'", wish->rdma,
               up->shape.provider);
    return -1;
}

/* A cluster of one machine without authentication stays on loopback. */
static int choose_network(struct up *up, const struct wish *wish)
{
    if (check_rdma_option(up, wish) != 0)
        return -1;
    if (rdma_is_verbs(up->shape.provider) ||
        (wish->rdma != NULL && strcmp(wish->rdma, "on") == 0))
        return demand_cards(up);
    if (wish->rdma != NULL || wish->provider != NULL)
        return 0;
    up->seeks_cards = up->hosts.count > 0;
    if (up->hosts.count == 0 && up->shape.auth != AUTH_NONE &&
        find_cards(up) == 0)
        take_cards(up);
    return 0;
}

/* Servers and clients read it when they start, so no server may stay. */
static int change_network(struct up *up, const struct wish *wish)
{
    static char before[HOSTS_MAX][RDMA_ADDRESS_MAX];
    unsigned count = up->hosts.count > 0 ? up->hosts.count : 1, same = 0;

    if (wish->rdma == NULL)
        return 0;
    for (unsigned i = 0; i < count; i++)
        memcpy(before[i], cards_address(&up->shape, i), RDMA_ADDRESS_MAX);
    cards_drop(&up->shape, &up->hosts);
    if (choose_network(up, wish) != 0)
        return -1;
    for (unsigned i = 0; i < count; i++)
        same += strcmp(before[i], cards_address(&up->shape, i)) == 0;
    if (same == count)
        return 0;
    puts("the network changes: all servers are started anew");
    fflush(stdout);
    return renumber(up);
}

/* The cluster file comes last: what it names was there once. */
static int make_cluster(struct up *up, const struct wish *wish)
{
    char record[PATH_MAX];
    int rc;

    if (wish_hosts(wish, up->root, false, &up->hosts) != 0 ||
        wish_shape(wish, &up->hosts, &up->shape) != 0 ||
        find_etcd(up, up->shape.copies) != 0 ||
        (up->hosts.count > 0 && hosts_find_addresses(&up->hosts) != 0) ||
        choose_network(up, wish) != 0 ||
        (up->shape.auth != AUTH_NONE && local_secret_make(up->root) != 0))
        return -1;
    up->is_made = true;
    tool_path(record, "%s/hosts", up->root);
    unlink(record); /* of an `up` that did not get as far as the cluster file */
    if (up->hosts.count > 0)
        rc = make_record(up);
    else
        rc = local_directories_make(up->root, 1, up->shape.servers,
                                    up->shape.targets);
    return rc == 0 ? local_shape_write(up->root, &up->shape) : -1;
}

/* Copies of a time when servers did without. */
static int check_etcd(struct up *up)
{
    struct local_etcd etcd;

    local_etcd_read(up->root, &etcd);
    if (up->shape.copies < 2 || etcd.members > 0)
        return 0;
    puts("servers agree on copies by etcd now: all are started anew");
    fflush(stdout);
    return renumber(up);
}

/* More copies than there were. Where there is no etcd yet, servers and clients
 * read of them when they start. */
static int check_copies(struct up *up, const struct wish *wish)
{
    unsigned copies = up->shape.copies;

    if (wish->copies == 0 || wish->copies == copies)
        return check_etcd(up);
    if (wish->copies < copies) {
        tool_error("--copies",
                   "the cluster has %u; copies cannot be taken away", copies);
        return -1;
    }
    up->shape.copies = (unsigned)wish->copies;
    if (local_copies_check(&up->shape) != 0)
        return -1;
    if (copies > 1) {
        up->raise = up->shape.copies;
        up->shape.copies = copies;
        return check_etcd(up);
    }
    printf(
        "targets get %u copies instead of %u: all servers are started anew\n",
        up->shape.copies, copies);
    fflush(stdout);
    return renumber(up);
}

/* What is missing of them is filled by the targets. */
static int make_copies(const struct up *up)
{
    return up->hosts.count > 0
               ? 0 /* each host makes its own */
               : local_copies_make(up->root, 1, up->shape.servers,
                                   local_copies_each(&up->shape));
}

static int adopt_cluster(struct up *up, const struct wish *wish)
{
    unsigned copies =
        wish->copies != 0 ? (unsigned)wish->copies : up->shape.copies;

    if (wish_compare(wish, up->root, &up->shape) != 0 ||
        wish_hosts(wish, up->root, true, &up->hosts) != 0 ||
        find_etcd(up, copies) != 0)
        return -1;
    cards_read(up->root, &up->shape, &up->hosts);
    if (up->hosts.count == 0)
        return check_auth(up, wish) == 0 && change_network(up, wish) == 0
                   ? check_copies(up, wish)
                   : -1;
    up->shape.hosts = &up->hosts;
    if ((wish->agent != NULL && hosts_write(up->root, &up->hosts) != 0) ||
        hosts_find_addresses(&up->hosts) != 0 || check_auth(up, wish) != 0 ||
        change_network(up, wish) != 0 || check_copies(up, wish) != 0)
        return -1;
    return hosts_have_moved(up->root, &up->hosts) ? renumber(up) : 0;
}

/* Adopt the cluster that is there, or make the files of a new one. A directory
 * that is missing from an old one held data: it is made anew only for a target
 * with copies. */
static int prepare(struct up *up, const struct wish *wish)
{
    int rc = local_shape_read(up->root, &up->shape);

    if (rc == 0)
        return adopt_cluster(up, wish);
    return rc > 0 ? make_cluster(up, wish) : -1;
}

static void print_up(const struct up *up, bool was_up)
{
    unsigned targets = up->shape.servers * up->shape.targets;

    printf("cluster %" PRIx64 ": %u server%s, %u target%s, %s",
           up->shape.cluster_id, up->shape.servers,
           up->shape.servers == 1 ? "" : "s", targets, targets == 1 ? "" : "s",
           was_up ? "already running" : "up");
    if (up->missing > 0)
        printf(" on %u of %u hosts", up->hosts.count - up->missing,
               up->hosts.count);
    else if (up->hosts.count > 0)
        printf(" on %u host%s", up->hosts.count,
               up->hosts.count == 1 ? "" : "s");
    printf(" under %s\n", up->root);
    if (has_rdma(up))
        printf("network: RDMA at %s%s%s\n", cards_address(&up->shape, 0),
               up->hosts.count > 1 ? " and the other hosts' cards" : "",
               rdma_is_verbs(up->shape.provider)
                   ? ""
                   : "; clients without a card use TCP");
    else if (up->why_tcp[0] != '\0')
        printf("network: TCP, since %s\n", up->why_tcp);
}

/* Two members would be worse: either one's loss would end their majority. */
static void warn_of_single_etcd(const struct up *up)
{
    if (up->hosts.count < 2 || local_etcd_members(&up->shape) != 1)
        return;
    fflush(stdout);
    tool_error("warning",
               "etcd has one member, on %s: while that host is down no copy "
               "takes over, and all targets wait. Copies survive the loss of "
               "any host only with three hosts or more",
               up->hosts.list[0].name);
}

static int run(struct up *up, const struct wish *wish)
{
    bool alive[LOCAL_SERVERS_MAX];
    unsigned n;

    if (prepare(up, wish) != 0 || make_copies(up) != 0)
        return TOOL_FAILED;
    n = count_alive(up, alive);
    if (n < up->shape.servers &&
        local_find_program("capstan-server", "CAPSTAN_SERVER", "server",
                           up->program) != 0)
        return TOOL_FAILED;
    if (start(up) != 0)
        return TOOL_FAILED;
    for (unsigned i = 0; i < up->hosts.count; i++)
        n -= up->answers[i].started != 0;
    if (up->raise != 0 && copies_raise(up->root, up->raise) != 0)
        return TOOL_FAILED;
    print_up(up, n == up->shape.servers);
    warn_of_single_etcd(up);
    local_default_set(up->root);
    if (up->missing == 0)
        return TOOL_OK;
    missing_say(&up->hosts, up->answers);
    return TOOL_PARTLY;
}

int cmd_up(const struct tool_command *command, int argc, char **argv)
{
    struct wish wish = {.wait_sec = 30};
    const struct option_row rows[] = {
        {0, "hosts", "NAME,...",
         "start servers on these hosts (in a Slurm job of several: its own)",
         OPTION_TEXT, &wish.hosts, 0, 0},
        {0, "servers-each", "N", "server processes of each host (1)",
         OPTION_SIZE, &wish.servers_each, 1, LOCAL_HERE_MAX},
        {0, "agent", "COMMAND",
         "runs a shell on a host, whose name and `sh` are appended (srun in a "
         "Slurm job, else ssh)",
         OPTION_TEXT, &wish.agent, 0, 0},
        {0, "servers", "N", "server processes, on this machine alone (1)",
         OPTION_SIZE, &wish.servers, 1, LOCAL_HERE_MAX},
        {0, "targets", "N", "targets of each server (1)", OPTION_SIZE,
         &wish.targets, 1, LOCAL_TARGETS_MAX},
        {0, "copies", "N",
         "of each target, on as many hosts, or servers of this machine (as it "
         "was; a new cluster: 1)",
         OPTION_SIZE, &wish.copies, 1, LOCAL_COPIES_MAX},
        {0, "root", "DIR",
         "where it lives ($CAPSTAN_ROOT, else ~/.capstan/local)", OPTION_TEXT,
         &wish.root, 0, 0},
        {0, "provider", "NAME", "fabric provider (capstan-tcp)", OPTION_TEXT,
         &wish.provider, 0, 0},
        {0, "rdma", "on|off",
         "serve over RDMA beside TCP (as it was; a new cluster: if all hosts "
         "have a card)",
         OPTION_TEXT, &wish.rdma, 0, 0},
        {0, "auth", "KIND",
         "how users prove who they are: none, secret or munge (as it was; a "
         "new cluster: secret)",
         OPTION_TEXT, &wish.auth, 0, 0},
        {0, "stripe-size", "SIZE", "bytes, with k, M or G (1M)", OPTION_SIZE,
         &wish.stripe_size, 4096, 1u << 30},
        {0, "wait", "SECONDS", "how long the targets may take to answer (30)",
         OPTION_SIZE, &wish.wait_sec, 1, 3600},
        OPTIONS_END};
    static struct up up;
    int first, rc, lock_fd;

    rc = options_parse(command, rows, argc, argv, &first);
    if (rc != OPTIONS_RUN)
        return rc;
    rc = wish_check(&wish);
    if (rc != TOOL_OK)
        return rc;
    tool_catch_interrupts();
    up.wait_ns = wish.wait_sec * 1000000000u;
    up.deadline_ns = tool_now_ns() + up.wait_ns;
    if (local_root(wish.root, up.root) != 0 || local_root_make(up.root) != 0)
        return TOOL_FAILED;
    lock_fd = local_lock(up.root, wish.wait_sec);
    if (lock_fd < 0)
        return TOOL_FAILED;
    rc = run(&up, &wish);
    close(lock_fd);
    hosts_destroy(&up.hosts);
    return rc;
}
