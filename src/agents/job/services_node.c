/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A node's side of services.h.
 *
 *  1. Fork a mover for each repository that this node can see, mount, and make
 *     the view.
 *  2. Say the verdict once the servers know the movers.
 *  3. Until the end, start a mover again that has died, and look for processes
 *     that have missed the view.
 *  4. Let the movers give their files back, and unmount.
 *
 * All of them ignore Slurm's signals, which are for the program. So the end of a
 * socket stops a mover.
 */
#include "agents/job/services.h"

#include <dirent.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "admin/deploy/deploy.h"
#include "agents/job/supervise.h"
#include "agents/mover/mover.h"
#include "base/clock.h"

#define TICK_MS 50
#define RESTART_NS (2 * NS_PER_SEC)
#define END_NS (10 * NS_PER_SEC)

struct child {
    pid_t pid; /* 0: none runs */
    int fd;
    uint64_t started_ns; /* 0: the node does not see the repository */
};

static int parent_fd; /* in a mover; on_ready() has no argument */

static void *await_end(void *arg)
{
    sigset_t term;
    char byte;

    while (read(parent_fd, &byte, 1) < 0 && errno == EINTR)
        continue;
    signal(SIGTERM, SIG_IGN); /* drops one of Slurm's that is pending */
    signal(SIGTERM, SIG_DFL);
    tool_catch_interrupts();
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    raise(SIGTERM);
    pthread_sigmask(SIG_UNBLOCK, &term, NULL);
    return arg;
}

/* From now on nobody reads the log. Failures reach readers through the servers. */
static void say_ready(void)
{
    agent_mute();
    send(parent_fd, "", 1, MSG_NOSIGNAL);
}

[[noreturn]] static void be_mover(const struct services *services,
                                  unsigned index)
{
    struct mover_options options = {.place = services->place,
                                    .how.is_anonymous = services->is_anonymous,
                                    .on_ready = say_ready,
                                    .is_of_job = true};
    pthread_t thread;

    prctl(PR_SET_PDEATHSIG, (long)SIGKILL);
    snprintf(options.repository, sizeof(options.repository), "%s",
             services->repositories[index]);
    _exit(pthread_create(&thread, NULL, await_end, NULL) != 0 ||
          mover_run(&options) != 0);
}

static int start_mover(const struct services *services, unsigned index,
                       struct child *mover)
{
    int ends[2];

    if (mover->started_ns != 0)
        close(mover->fd);
    *mover = (struct child){.fd = -1, .started_ns = tool_now_ns()};
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        return tool_fail("mover", "%m");
    parent_fd = ends[1];
    if ((mover->pid = fork()) == 0)
        be_mover(services, index);
    close(ends[1]);
    mover->fd = ends[0];
    if (mover->pid > 0)
        return 0;
    mover->pid = 0;
    return tool_fail("mover", "cannot fork");
}

/* A mover that cannot see its directory would fail the files that it takes. */
static int start_movers(const struct services *services, struct child *movers,
                        uint64_t *started_out)
{
    for (unsigned i = 0; i < services->nrepositories; i++) {
        const char *repository = services->repositories[i];

        if (*repository == '/' && access(repository, X_OK) != 0)
            continue;
        if (start_mover(services, i, &movers[i]) != 0)
            return -1;
        *started_out |= UINT64_C(1) << i;
    }
    return 0;
}

static int await_movers(const struct services *services, struct child *movers)
{
    char byte;

    for (unsigned i = 0; i < services->nrepositories; i++)
        if (movers[i].pid != 0 && read(movers[i].fd, &byte, 1) != 1)
            return tool_fail(services->repositories[i],
                             "its mover has not started");
    return 0;
}

static int mount_cluster(const struct services *services)
{
    const struct tool_place *place = &services->place;

    if (services->point == NULL)
        return 0;
    if (access(services->point, F_OK) != 0 && errno == ENOENT &&
        deploy_directory_make(services->point) != 0)
        return -1;
    return supervise_command(PROCESS_WORDS(
        "capstan", "mount", place->cluster != NULL ? "--cluster" : "--root",
        place->cluster != NULL ? place->cluster : place->root,
        services->point));
}

/* @return true while there are children. */
static bool reap(struct child *movers)
{
    pid_t pid;

    while ((pid = waitpid(-1, NULL, WNOHANG)) > 0)
        for (unsigned i = 0; i < SERVICES_MOVERS_MAX; i++)
            if (movers[i].pid == pid)
                movers[i].pid = 0;
    return pid == 0;
}

/* Wait a moment. A server that has crashed keeps its pid file. */
static bool is_needed(const struct services *services)
{
    char path[PATH_MAX];

    if (services->server == 0)
        return poll(&(struct pollfd){STDIN_FILENO, POLLIN, 0}, 1,
                    2 * TICK_MS) <= 0;
    poll(NULL, 0, 2 * TICK_MS);
    tool_path(path, "%s/s%" PRIu64 ".pid", services->place.root,
              services->server);
    return access(path, F_OK) == 0;
}

static void attend(struct services *services, struct child *movers)
{
    while (is_needed(services)) {
        reap(movers);
        view_missed_search(&services->view);
        cache_filler_tend(&services->filler);
        for (unsigned i = 0; i < services->nrepositories; i++)
            if (movers[i].pid == 0 && movers[i].started_ns != 0 &&
                tool_now_ns() - movers[i].started_ns > RESTART_NS)
                start_mover(services, i, &movers[i]);
    }
}

/* Other jobs would wait for the leases of a killed mover to run out. */
static void stop_movers(struct child *movers)
{
    uint64_t deadline_ns = tool_now_ns() + END_NS / 2;

    for (unsigned i = 0; i < SERVICES_MOVERS_MAX; i++)
        if (movers[i].pid != 0)
            shutdown(movers[i].fd, SHUT_WR);
    for (unsigned i = 0; i < SERVICES_MOVERS_MAX; i++)
        while (reap(movers) && movers[i].pid != 0 &&
               tool_now_ns() < deadline_ns)
            poll(NULL, 0, TICK_MS);
}

/* Kill the movers and the daemon that this process has adopted, and wait a while
 * for their end. A dead mount goes even if it is busy. */
static void kill_children(struct child *movers)
{
    uint64_t deadline_ns = tool_now_ns() + END_NS;

    do {
        struct process_status status;
        const struct dirent *entry;
        DIR *dir = opendir("/proc");

        while (dir != NULL && (entry = readdir(dir)) != NULL)
            if (process_status(atoi(entry->d_name), &status) &&
                status.parent == getpid())
                kill(atoi(entry->d_name), SIGKILL);
        if (dir != NULL)
            closedir(dir);
        poll(NULL, 0, TICK_MS / 5);
    } while (reap(movers) && tool_now_ns() < deadline_ns);
}

static int unmount(const char *point)
{
    return supervise_command(PROCESS_WORDS("capstan", "umount", point));
}

/* Without servers, a mount has nothing to save. On a shared cluster it has. */
static int stop_all(struct services *services, struct child *movers,
                    bool is_mounted)
{
    int rc;

    cache_filler_stop(&services->filler);
    view_node_stop(&services->view);
    if (services->place.cluster != NULL) {
        stop_movers(movers);
        is_mounted = is_mounted && unmount(services->point) != 0;
    }
    kill_children(movers);
    rc = is_mounted ? unmount(services->point) : 0;
    view_node_fini(&services->view);
    return rc;
}

/* Give the mount its place in the view's directory. @return 0 or -1. */
static int prepare_view(struct services *services)
{
    enum view_lack lack = view_node_probe();

    if (lack != VIEW_LACKS_NOTHING) {
        printf(AGENTS_VERDICT "lacks %d\n", (int)lack);
        return -1;
    }
    services->point = services->view.point;
    return view_node_init(&services->view);
}

int services_run(struct services *services)
{
    bool has_view = services->view.directory != NULL;
    struct child movers[SERVICES_MOVERS_MAX] = {{0}};
    bool is_mounted = false;
    uint64_t started = 0;
    int rc;

    supervise_shield();
    prctl(PR_SET_CHILD_SUBREAPER, 1L);
    cache_filler_start(&services->filler, services);
    rc = has_view ? prepare_view(services) : 0;
    if (rc == 0)
        rc = chdir("/") == 0 ? start_movers(services, movers, &started) : -1;
    if (started == 0) /* no mover would report the cache's reads */
        cache_filler_stop(&services->filler);
    if (rc == 0 && (rc = mount_cluster(services)) == 0)
        is_mounted = services->point != NULL;
    if (rc == 0 && has_view)
        rc = view_node_start(&services->view);
    if (rc == 0 && (rc = await_movers(services, movers)) == 0) {
        printf(AGENTS_VERDICT "serves %" PRIx64 "\n", started);
        agent_mute();
        attend(services, movers);
    }
    return stop_all(services, movers, is_mounted) | rc;
}
