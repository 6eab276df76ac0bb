/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/process/keeper.h"

#include "base/err.h"
#include "base/log.h"
#include "server/target_config.h"

#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define FIRST_S (15 * 60)
#define DOUBLINGS_MAX 10 /* of the wait after a failure */

/* Find `capstan` in our build tree or installation, or else in PATH. */
static void find_program(char *path)
{
    static const char *const places[] = {"../tools", "../bin", "."};
    char own[PATH_MAX - 32] = "";
    char *slash = readlink("/proc/self/exe", own, sizeof(own) - 1) > 0
                      ? strrchr(own, '/')
                      : NULL;

    for (size_t i = 0; slash != NULL && i < sizeof(places) / sizeof(*places);
         i++) {
        *slash = '\0';
        snprintf(path, PATH_MAX, "%s/%s/capstan", own, places[i]);
        if (access(path, X_OK) == 0)
            return;
    }
    snprintf(path, PATH_MAX, "capstan");
}

/* Spawn the keeper or coder. No fork(2): memory may be registered for RDMA. */
static int spawn(struct keeper *keeper)
{
    char path[PATH_MAX], pid[16], upkeep[] = "upkeep", run[8];
    char option[] = "--cluster", rest[] = "--", file[PATH_MAX], server[256];
    char *words[] = {path, upkeep, option, file, rest, run, server, pid, NULL};
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t none;
    int rc;

    find_program(path);
    snprintf(run, sizeof(run), "%s", keeper->is_coder ? "code" : "run");
    snprintf(file, sizeof(file), "%s", keeper->file);
    snprintf(server, sizeof(server), "%s", keeper->server);
    snprintf(pid, sizeof(pid), "%d", (int)getpid());
    sigemptyset(&none);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    posix_spawn_file_actions_init(&actions);
    rc = posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1);
    if (rc == 0)
        rc = posix_spawnp(&keeper->pid, path, &actions, &attributes, words,
                          environ);
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    return -rc;
}

static void fail(struct keeper *keeper, const char *why)
{
    keeper->pid = 0;
    keeper->run_s = 0;
    keeper->wait_s = 1u << keeper->failures;
    keeper->failures += keeper->failures < DOUBLINGS_MAX;
    log_warn("`capstan upkeep %s: %s; the next try is in %u s",
             keeper->is_coder
                 ? "code`, which codes files and rebuilds slices"
                 : "run`, which scrubs, scans for quotas and makes "
                   "lost copies anew",
             why, (unsigned)keeper->wait_s);
}

void keeper_tend(struct keeper *keeper, unsigned sign)
{
    int rc;

    if (keeper->pid != 0 && ++keeper->run_s > FIRST_S)
        keeper->failures = 0;
    keeper->here_s = sign != 0 ? keeper->here_s + 1 : 0;
    if (keeper->pid != 0 && sign == 0) {
        kill(keeper->pid, SIGKILL); /* it keeps nothing */
        waitpid(keeper->pid, NULL, 0);
        keeper->pid = 0;
    } else if (keeper->pid != 0) {
        if (waitpid(keeper->pid, NULL, WNOHANG) != 0)
            fail(keeper, "it has ended");
    } else if (keeper->wait_s > 0) {
        keeper->wait_s--;
    } else if (sign >= UPKEEP_BEGUN || keeper->here_s > FIRST_S) {
        rc = spawn(keeper);
        if (rc != 0)
            fail(keeper, err_text(rc));
    }
}
