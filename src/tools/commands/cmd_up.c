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
 *     (admin/deploy/etcd.h).
 *  4. If a server says that its port is taken (it exits with EXIT_IN_USE), ask
 *     etcd for the map, stop all, choose new ports, start all; at most ATTEMPTS
 *     times.
 *  5. Wait until every target has answered.
 *  6. If --hosts names more than it has, put their servers into the map, and do
 *     steps 2 to 5 again (admin/deploy/up_grow.c).
 *
 * On several hosts, `capstan part` does steps 2 and 3 there, on all at once
 * (admin/deploy/hosts.h).
 *
 * A new cluster gets RDMA if all its hosts have a card (admin/deploy/cards.h).
 * Other hosts tell of theirs when they have started over TCP, and start again if
 * all have one: so hosts without cost no second connection. If the servers do
 * not answer over RDMA, the cluster goes back to TCP.
 *
 * Possible failure modes are: a server ends (its log is shown), a target does
 * not answer in time, an interrupt. Each stops what this run has started. But a
 * cluster with copies goes on without what fails: a host or a disk that is lost
 * for good must not keep the others' data from being served.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "admin/deploy/etcd.h"
#include "admin/deploy/job.h"
#include "admin/deploy/missing.h"
#include "admin/deploy/raise.h"
#include "admin/deploy/up.h"
#include "console/options.h"
#include "agents/mover/background.h"
#include "tools/commands/commands.h"

static bool has_rdma(const struct up *up)
{
    return cards_address(&up->shape, 0)[0] != '\0';
}

static void print_up(const struct up *up, bool was_up)
{
    unsigned servers = deploy_count(&up->shape), targets = up->shape.all_targets;

    printf("cluster %" PRIx64 ": %u server%s, %u target%s, %s",
           up->shape.cluster_id, servers, servers == 1 ? "" : "s", targets,
           targets == 1 ? "" : "s",
           was_up ? "already running" : "up");
    if (up->missing > 0)
        printf(" on %u of %u hosts", up->hosts.count - up->missing,
               up->hosts.count);
    else if (up->hosts.count > 0)
        printf(" on %u host%s", up->hosts.count,
               up->hosts.count == 1 ? "" : "s");
    printf(" under %s\n", up->root);
    if (up->shape.has_slingshot)
        puts("network: Slingshot in the steps of srun, and TCP elsewhere");
    else if (has_rdma(up))
        printf("network: RDMA at %s%s%s\n", cards_address(&up->shape, 0),
               up->hosts.count > 1 ? " and the other hosts' cards" : "",
               rdma_is_verbs(up->shape.provider)
                   ? ""
                   : "; clients without a card use TCP");
    else if (up->why_tcp[0] != '\0')
        printf("network: TCP, since %s\n", up->why_tcp);
    if (up->hosts.count > 0 && up->hosts.list->cards[0] != '\0')
        printf("cards of %s: %s\n", up->hosts.list->name,
               up->hosts.list->cards);
}

/* Two members would be worse: either one's loss would end their majority. */
static void warn_of_single_etcd(const struct up *up)
{
    if (up->hosts.count < 2 || up->shape.copies < 2 ||
        deploy_etcd_members(&up->shape) != 1)
        return;
    fflush(stdout);
    tool_error("warning",
               "etcd has one member, on %s: while that host is down no copy "
               "takes over, and all targets wait. Copies survive the loss of "
               "any host only with members on three hosts%s",
               up->hosts.list[0].name,
               up->hosts.count > 2 ? ": see --etcd-hosts" : "");
}

static int run(struct up *up, const struct up_options *options)
{
    bool alive[DEPLOY_SERVERS_MAX];
    unsigned n;
    struct job job;
    int added;

    if (job_root_claim(up->root, deploy_is_of_job(options->root)) != 0 ||
        up_prepare(up, options) != 0 || up_add_targets(up, options) != 0 ||
        up_make_copies(up) != 0)
        return TOOL_FAILED;
    n = up_count_alive(up, alive);
    if (n < deploy_count(&up->shape) &&
        deploy_find_server(up->program) != 0)
        return TOOL_FAILED;
    if (up_start(up) != 0)
        return TOOL_FAILED;
    for (unsigned i = 0; i < up->hosts.count; i++)
        n -= up->answers[i].started != 0;
    added = up_grow(up, options);
    if (added < 0 || up_move_etcd(up, options) != 0 ||
        up_secure_etcd(up) != 0 ||
        (up->raise != 0 && copies_raise(up->root, up->raise) != 0) ||
        up_read_shape(up) != 0)
        return TOOL_FAILED;
    print_up(up, n == deploy_count(&up->shape));
    if (added > 0)
        puts("`capstan balance` moves targets to the new servers");
    warn_of_single_etcd(up);
    if (!job_read(up->root, &job) || !(job.flags & JOB_RUN) || !job_has_owner(&job))
        deploy_default_set(up->root);
    background_up(up->root);
    if (up->missing == 0)
        return TOOL_OK;
    missing_say(&up->hosts, up->answers, up->shape.copies > 1);
    return TOOL_PARTLY;
}

int up_command(const struct up_options *options)
{
    static struct up up;
    int rc = up_options_check(options), lock_fd;

    if (rc != TOOL_OK)
        return rc;
    memset(&up, 0, sizeof(up));
    tool_catch_interrupts();
    up.has_shrunk = options->has_shrunk;
    up.wait_ns = options->wait_sec * 1000000000u;
    up.deadline_ns = tool_now_ns() + up.wait_ns;
    if (deploy_root(options->root, up.root) != 0 ||
        job_root_prepare(up.root, true) != 0 || deploy_root_make(up.root) != 0)
        return TOOL_FAILED;
    lock_fd = deploy_lock(up.root, options->wait_sec);
    if (lock_fd < 0)
        return TOOL_FAILED;
    rc = run(&up, options);
    close(lock_fd);
    hosts_destroy(&up.hosts);
    return rc;
}

int cmd_up(const struct tool_command *command, int argc, char **argv)
{
    struct up_options options = {.wait_sec = 30};
    const struct option_row rows[] = {
        OPT_TEXT(0, "hosts", "NAME,...", &options.hosts,
                 "start servers on these hosts, or add hosts (the nodes of the "
                 "Slurm job)"),
        OPT_SIZE(0, "servers-each", "N", &options.servers_each, 1,
                 DEPLOY_HERE_MAX, "server processes on each host (1)"),
        OPT_TEXT(0, "agent", "COMMAND", &options.agent,
                 "remote shell, run as COMMAND HOST sh (srun in a Slurm job, "
                 "else ssh)"),
        OPT_SIZE(0, "servers", "N", &options.servers, 1, DEPLOY_HERE_MAX,
                 "server processes of a cluster on this machine (1)"),
        OPT_SIZE(0, "targets", "N", &options.targets, 1, DEPLOY_TARGETS_MAX,
                 "targets of each server (1; with --hosts 4, and 12 in all at "
                 "least)"),
        OPT_SIZE(0, "copies", "N", &options.copies, 1, DEPLOY_COPIES_MAX,
                 "replicas of each target, on different hosts or local servers "
                 "(unchanged; at first 1)"),
        OPT_TEXT(0, "etcd-hosts", "A,B,C", &options.etcd_hosts,
                 "hosts that run etcd; a change restarts all servers "
                 "(unchanged; with copies, the first three)"),
        OPT_TEXT(0, "root", "DIR", &options.root,
                 "directory of its data and logs ($CAPSTAN_ROOT, else "
                 "~/.capstan/local)"),
        OPT_TEXT(0, "provider", "NAME", &options.provider,
                 "fabric provider (capstan-tcp)"),
        OPT_TEXT(0, "rdma", "on|off", &options.rdma,
                 "serve over RDMA as well as TCP (unchanged; at first on if "
                 "all hosts have a card)"),
        OPT_TEXT(0, "auth", "KIND", &options.auth,
                 "authentication: none, secret or munge (unchanged; at first "
                 "secret)"),
        OPT_SIZE(0, "stripe-size", "SIZE", &options.stripe_size, 4096, 1u << 30,
                 "default stripe size, with k, M or G (1M)"),
        OPT_SIZE(0, "wait", "SECONDS", &options.wait_sec, 1, 3600,
                 "timeout for the start of the servers (30)"),
        OPTIONS_END};
    int first, rc = options_parse(command, rows, argc, argv, &first);

    return rc == OPTIONS_RUN ? up_command(&options) : rc;
}
