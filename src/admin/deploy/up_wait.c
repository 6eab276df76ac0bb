/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan up` waits for the targets, and watches its servers meanwhile.
 *
 * Possible failure modes are: a server ends, a target refuses us or does not
 * answer in time, an interrupt.
 */
#include "admin/deploy/up.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <capstan/cluster.h>

#include "admin/deploy/missing.h"
#include "admin/deploy/raise.h"
#include "admin/status/look.h"
#include "base/thread.h"
#include "console/tool.h"

#define ASK_MS 500 /* patience with one target before looking around */
#define REFUSED_NS 3000000000u /* a stranger on our port is told of sooner */

unsigned up_count_alive(const struct up *up, bool *alive)
{
    unsigned n = 0;

    if (up->hosts.count > 0)
        return deploy_count(&up->shape);
    for (unsigned i = 0; i < up->shape.servers; i++) {
        alive[i] = deploy_pid(up->root, i + 1) != 0;
        n += alive[i];
    }
    return n;
}

bool up_has_left(struct up *up, unsigned server)
{
    return up->has_shrunk && copies_pull_map(up->root) == 0 &&
           up_read_shape(up) == 0 && !deploy_has(&up->shape, server);
}

/* Check that no server of this machine has exited. Prints the cause of an exit,
 * unless it is a port in use, which allows a retry. */
static enum up_outcome check_servers(struct up *up)
{
    char name[16];
    int rc;

    for (unsigned i = 0; i < up->shape.servers && up->hosts.count == 0; i++) {
        snprintf(name, sizeof(name), "s%u", i + 1);
        if (up->pids[i] != 0 &&
            (rc = deploy_check_child(up->root, name, &up->pids[i])) != 0)
            return rc > 0 ? UP_IN_USE : UP_FAILED;
        if (up->pids[i] == 0 && deploy_has(&up->shape, i + 1) &&
            deploy_pid(up->root, i + 1) == 0 && !up_has_left(up, i + 1)) {
            tool_error(name, "the server has ended");
            deploy_process_show_log(up->root, name);
            return UP_FAILED;
        }
    }
    return UP_ANSWERS;
}

static void ask_pause(uint64_t asked_ns)
{
    /* A refusal can come at once; do not ask in a tight loop. */
    if (tool_now_ns() - asked_ns < 20000000)
        thread_sleep(20 * NS_PER_MS);
}

static void show_log(const struct up *up, const char *name)
{
    char own[DEPLOY_NAME_MAX];
    unsigned server = 1;

    sscanf(name, "s%u", &server);
    snprintf(own, sizeof(own), "s%u", server);
    if (tool_now_ns() >= up->deadline_ns && up->hosts.count == 0)
        deploy_say_late(up->root, server);
    else if (tool_now_ns() >= up->deadline_ns)
        tool_error(own, "the time of --wait is over");
    if (up->hosts.count == 0)
        deploy_process_show_log(up->root, own);
    else if (hosts_of_server(&up->hosts, server) != HOSTS_NONE)
        tool_error(up->hosts.list[hosts_of_server(&up->hosts, server)].name,
                   "runs there, but does not answer here; its log is "
                   "%s/s%u.log",
                   up->hosts.root, server);
}

bool up_may_lack(const struct up *up)
{
    char path[PATH_MAX];

    tool_path(path, "%s/new", up->root);
    return (up->shape.copies > 1 || up->changes_servers) && !up->is_made &&
           access(path, F_OK) != 0 && !tool_interrupted();
}

static enum up_outcome wait_target(struct up *up,
                                   struct capstan_session *session,
                                   const struct capstan_target *target)
{
    struct capstan_counter counters[CAPSTAN_COUNTERS_MAX];
    uint64_t refused_ns = 0; /* since when the answer is no; 0: there is none */
    enum up_outcome outcome;
    size_t count;

    if (up->shape.copies == 1 &&
        missing_has_server(target->server, &up->hosts, up->answers))
        return UP_ANSWERS; /* missing_say() tells */
    for (;;) {
        uint64_t asked_ns = tool_now_ns();
        int rc = capstan_target_counters(session, target->id, counters,
                                         CAPSTAN_COUNTERS_MAX, &count);

        if (rc == 0)
            return UP_ANSWERS;
        /* A server of this machine may be slow to listen; its exit is seen. */
        if (rc == -ETIMEDOUT || (rc == -ECONNREFUSED && up->hosts.count == 0))
            refused_ns = 0;
        else if (refused_ns == 0)
            refused_ns = asked_ns;
        outcome = check_servers(up);
        if (outcome != UP_ANSWERS)
            return outcome;
        if (up->shape.copies > 1 && up_may_lack(up) &&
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

/* Ask the targets of other hosts all at once. @return their answers, or NULL. */
static struct capstan_answer *ask_all(const struct up *up,
                                      struct capstan_session *session)
{
    size_t count = capstan_target_count(session);
    struct capstan_answer *answers =
        up->hosts.count > 1 ? look_create(session, count) : NULL;

    if (answers == NULL ||
        capstan_cluster_counters(session, answers, count) == 0)
        return answers;
    free(answers);
    return NULL;
}

enum up_outcome up_wait(struct up *up)
{
    struct capstan_answer *answers;
    struct capstan_session *session;
    struct tool_place place = {.root = up->root};
    enum up_outcome outcome = check_servers(up);
    bool is_whole = true;

    if (outcome != UP_ANSWERS)
        return outcome;
    if (tool_session_open(&place, &session) != TOOL_OK)
        return UP_FAILED;
    capstan_session_set_timeout(session, ASK_MS);
    answers = ask_all(up, session);
    for (size_t i = 0; i < capstan_target_count(session) && outcome <= UP_LACKS;
         i++) {
        struct capstan_target target;

        if (answers != NULL && answers[i].rc == 0) {
            outcome = UP_ANSWERS;
            continue;
        }
        capstan_target_info(session, i, &target);
        outcome = wait_target(up, session, &target);
        is_whole &= outcome == UP_ANSWERS;
    }
    free(answers);
    if (outcome <= UP_LACKS && !is_whole)
        outcome = UP_FAILED;
    /* Two servers of one port: the other one's target has answered. */
    if (outcome == UP_ANSWERS)
        outcome = check_servers(up);
    capstan_session_close(&session);
    return outcome;
}
