/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan down: stop the servers of a local cluster; with --purge delete what
 * `up` and its servers made. The root itself goes too if nothing else is in it.
 *
 * On one machine, every number that `up` may give is looked at: the cluster file
 * may be gone or damaged, and a removed server runs until it sees the map in etcd.
 *
 * On several hosts all that can be reached are stopped. What is known of the
 * others stays, with --purge too, so that it can be repeated.
 *
 * This machine may have been removed while it was down, and other hosts may have
 * missed that too. A majority of etcd's hosts has not, since a removal needs them.
 * So a purge is a second round, after such a majority has answered the first and
 * no host has refused.
 */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "admin/deploy/cluster_file.h"
#include "admin/deploy/etcd.h"
#include "admin/deploy/job.h"
#include "admin/deploy/missing.h"
#include "base/env.h"
#include "base/own_cluster.h"
#include "console/options.h"
#include "admin/deploy/exports.h"
#include "agents/mover/background.h"
#include "base/shell.h"
#include "tools/commands/commands.h"

static int purge(const char *root, const struct deploy_shape *shape)
{
    for (unsigned server = 1; server <= DEPLOY_HERE_MAX;
         server++) /* removed too */
        if (deploy_remove_server(root, server, shape->targets) != 0)
            return TOOL_FAILED;
    if (deploy_etcd_remove(root, 1) != 0)
        return TOOL_FAILED;
    deploy_remove_rest(root);
    return TOOL_OK;
}

static bool refuses_purge(const struct deploy_shape *shape,
                          const struct hosts *hosts)
{
    unsigned member = 0;

    if (!hosts_is_removed_here(hosts))
        return false;
    while (member + 1 < hosts->count &&
           !hosts_has_servers(hosts, member, shape))
        member++;
    tool_error("--purge",
               "this host was removed, and the cluster lives on others. To "
               "delete all its data, give the command on %s",
               hosts->list[member].name);
    return true;
}

/* The hosts that have stopped. @return as hosts_stop(). */
static int purge_hosts(struct hosts_task task)
{
    unsigned stopped;

    if (!missing_spares_etcd(task.hosts, task.shape, task.heard)) {
        tool_error(
            "--purge",
            "nothing is deleted: only etcd's hosts can tell that this "
            "machine is still of the cluster. Run it again when they "
            "can be reached; if they never will be, delete %s on each host",
            task.hosts->root);
        return 1;
    }
    task.is_purge = true;
    task.answers = task.heard;
    task.heard = NULL;
    return hosts_stop(&task, &stopped);
}

static int run_hosts(const char *root, const struct deploy_shape *shape,
                     const struct hosts *hosts, bool is_purge,
                     uint64_t wait_sec)
{
    static struct hosts_answer heard[HOSTS_MAX];
    const struct hosts_task task = {.root = root,
                                    .hosts = hosts,
                                    .shape = shape,
                                    .heard = heard,
                                    .wait_sec = wait_sec};
    unsigned stopped;
    int rc, purge_rc = 0;

    if (is_purge && refuses_purge(shape, hosts))
        return TOOL_FAILED;
    rc = hosts_stop(&task, &stopped);
    if (is_purge && rc <= 0)
        purge_rc = purge_hosts(task);
    if (purge_rc != 0)
        rc = purge_rc;
    printf("%u server%s stopped\n", stopped, stopped == 1 ? "" : "s");
    if (rc < 0)
        tool_error(root, "not all hosts are down: run it again when they can "
                         "be reached; if they never will be, delete this "
                         "directory");
    if (rc != 0)
        return TOOL_FAILED;
    if (is_purge)
        deploy_remove_rest(root);
    return TOOL_OK;
}

static int run(const char *root, bool is_purge, uint64_t wait_sec)
{
    struct deploy_shape shape = {.servers = DEPLOY_SERVERS_MAX,
                                 .targets = DEPLOY_TARGETS_MAX};
    bool all[DEPLOY_SERVERS_MAX];
    struct hosts hosts = {0};
    unsigned running = 0, count;
    int rc = deploy_shape_salvage(root, &shape);

    deploy_default_drop(root);
    if (rc == 0 && hosts_read(root, &hosts) == 0) {
        rc = run_hosts(root, &shape, &hosts, is_purge, wait_sec);
        hosts_destroy(&hosts);
        return rc;
    }
    memset(all, true, sizeof(all));
    count = shape.servers > DEPLOY_HERE_MAX ? shape.servers : DEPLOY_HERE_MAX;
    for (unsigned i = 1; i <= count; i++)
        running += deploy_pid(root, i) != 0;
    if (deploy_stop(root, all, count, wait_sec) != 0 ||
        deploy_etcd_stop(root, 1) != 0)
        return TOOL_FAILED;
    printf("%u server%s stopped\n", running, running == 1 ? "" : "s");
    if (rc < 0)
        return TOOL_FAILED;
    if (!is_purge)
        return TOOL_OK;
    if (rc > 0)
        return tool_fail_command(root, "nothing here that `capstan up` made");
    return purge(root, &shape);
}

/* Other commands find a cluster with a root of its own, so its user may have meant
 * that one. */
static void tell_of_default(const char *option, bool is_purge)
{
    char file[PATH_MAX], root[PATH_MAX];

    if (option == NULL && env_text(ENV_ROOT) == NULL &&
        own_cluster_name(file) && deploy_root_of_file(file, root))
        tool_error(file,
                   "leads to another cluster, which is not stopped. To stop "
                   "that one, run `capstan down --root %s%s`",
                   SHELL_QUOTED(root), is_purge ? " --purge" : "");
}

int cmd_down(const struct tool_command *command, int argc, char **argv)
{
    const char *option = NULL;
    bool is_purge = false;
    uint64_t wait_sec = 10;
    const struct option_row rows[] = {
        OPT_TEXT(0, "root", "DIR", &option,
                 "directory of its data and logs ($CAPSTAN_ROOT, else "
                 "~/.capstan/local)"),
        OPT_FLAG(0, "purge", &is_purge, "delete its data too"),
        OPT_SIZE(0, "wait", "SECONDS", &wait_sec, 1, 3600,
                 "kill servers that take longer to stop (10)"),
        OPTIONS_END};
    char root[PATH_MAX];
    int rc, lock_fd;

    options_or_exit(command, rows, argc, argv);
    if (deploy_root(option, root) != 0)
        return TOOL_FAILED;
    if (access(root, F_OK) != 0) {
        deploy_default_drop(root);
        printf("nothing runs under %s\n", root);
        tell_of_default(option, is_purge);
        return TOOL_OK;
    }
    if (is_purge && option == NULL && job_root_check_purge(root) != 0)
        return TOOL_FAILED;
    lock_fd = deploy_lock(root, wait_sec);
    if (lock_fd < 0)
        return TOOL_FAILED;
    rc = TOOL_FAILED;
    /* An export may read absent files. */
    if (exports_finish(root, false) == 0) {
        bool is_left = background_down(root) != 0;
        struct job job;
        bool is_marked = job_read(root, &job);

        rc = run(root, is_purge, wait_sec);
        if (is_marked && rc == TOOL_OK &&
            (is_purge || !(job.flags & JOB_SCRATCH)))
            job_set_state(root, &job, JOB_RELEASED);
        rc = is_left ? TOOL_FAILED : rc;
        tell_of_default(option, is_purge);
    }
    close(lock_fd);
    return rc;
}
