/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/process/child.h"

#include "base/err.h"
#include "base/format.h"
#include "base/log.h"
#include "base/process.h"
#include "server/target_config.h"

#include <limits.h>
#include <signal.h>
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

/* Start the keeper or coder. */
static int spawn(struct srv_child *child)
{
    char path[PATH_MAX];
    pid_t pid;

    find_program(path);
    pid = process_start(&(struct process){
        .argv = PROCESS_WORDS(path, "upkeep", "--cluster", child->file, "--",
                              child->is_coder ? "code" : "run", child->server,
                              FORMATTED("%d", (int)getpid())),
        .is_clean = true});
    child->pid = pid > 0 ? pid : 0;
    return pid > 0 ? 0 : pid;
}

static void fail(struct srv_child *child, const char *why)
{
    child->pid = 0;
    child->run_s = 0;
    child->wait_s = 1u << child->failures;
    child->failures += child->failures < DOUBLINGS_MAX;
    log_warn("`capstan upkeep %s: %s; the next try is in %u s",
             child->is_coder ? "code`, which codes files and rebuilds slices"
                             : "run`, which scrubs, scans for quotas and makes "
                               "lost copies anew",
             why, (unsigned)child->wait_s);
}

void srv_child_supervise(struct srv_child *child, unsigned sign)
{
    int rc;

    if (child->pid != 0 && ++child->run_s > FIRST_S)
        child->failures = 0;
    child->here_s = sign != 0 ? child->here_s + 1 : 0;
    if (child->pid != 0 && sign == 0) {
        kill(child->pid, SIGKILL); /* it keeps nothing */
        waitpid(child->pid, NULL, 0);
        child->pid = 0;
    } else if (child->pid != 0) {
        if (waitpid(child->pid, NULL, WNOHANG) != 0)
            fail(child, "it has ended");
    } else if (child->wait_s > 0) {
        child->wait_s--;
    } else if (sign >= UPKEEP_BEGUN || child->here_s > FIRST_S) {
        rc = spawn(child);
        if (rc != 0)
            fail(child, err_text(rc));
    }
}
