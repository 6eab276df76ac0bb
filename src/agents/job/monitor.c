/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A child of `capstan run` that asks the job's targets and movers (fetched.c) for
 * their counters each second, since a restart resets them. A guest of a shared
 * cluster asks only for the movers'.
 *
 *  1. Add up what the targets have sent, and tell of each server's restart.
 *  2. If a target stays silent, ask its host whether the watchdog has given up
 *     (admin/deploy/watchdog.h). Only that takes an agent, or a step of Slurm.
 *  3. Answer when the input ends, or as soon as a server is lost for good.
 *
 * Possible failure modes are: a killed server takes its last second's counts with it.
 */
#include "agents/job/run.h"

#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>

#include "admin/deploy/deploy.h"
#include "admin/deploy/watchdog.h"
#include "admin/status/look.h"
#include "agents/job/fetched.h"
#include "base/clock.h"
#include "console/tool.h"

constexpr int TICK_MS = 1000;
constexpr uint64_t SILENCE_NS = 8 * NS_PER_SEC; /* before the first question */

struct target {
    const char *server; /* NULL: an earlier target stands for it */
    uint64_t sent_bytes;
    uint64_t heard_ns;
    unsigned questions; /* since then; the pauses double */
};

struct monitor {
    const char *root;
    struct capstan_session *session;
    size_t count;
    struct capstan_answer *answers;
    struct target *targets;
    struct run_served served;
};

static void take_answer(struct monitor *monitor, struct target *target,
                        const struct capstan_answer *answer)
{
    uint64_t sent_bytes = look_value(answer, "bytes_sent");
    bool is_restarted =
        look_value(answer, "uptime_ns") < tool_now_ns() - target->heard_ns &&
        target->heard_ns != 0;

    if (is_restarted && target->server != nullptr) {
        tool_error(target->server, "this server had died, and runs again");
        monitor->served.restarts++;
    }
    if (is_restarted || sent_bytes < target->sent_bytes)
        target->sent_bytes = 0;
    monitor->served.sent_bytes += sent_bytes - target->sent_bytes;
    *target = (struct target){target->server, sent_bytes, tool_now_ns(), 0};
}

static void take_silence(struct monitor *monitor, struct target *target)
{
    if (target->heard_ns == 0)
        target->heard_ns = tool_now_ns();
    if (target->server == nullptr || monitor->served.is_lost ||
        tool_now_ns() - target->heard_ns < SILENCE_NS << target->questions)
        return;
    target->questions++;
    monitor->served.is_lost =
        watchdog_has_given_up(monitor->root, target->server);
}

static void sample(struct monitor *monitor)
{
    if (monitor->count == 0 ||
        capstan_cluster_counters(monitor->session, monitor->answers,
                                 monitor->count) != 0)
        return;
    for (size_t i = 0; i < monitor->count; i++)
        if (monitor->answers[i].rc == 0)
            take_answer(monitor, &monitor->targets[i], &monitor->answers[i]);
    for (size_t i = 0; i < monitor->count; i++)
        if (monitor->answers[i].rc != 0)
            take_silence(monitor, &monitor->targets[i]);
}

static void name_servers(struct monitor *monitor)
{
    static bool is_named[DEPLOY_SERVERS_MAX + 1];

    for (size_t i = 0; i < monitor->count; i++) {
        struct capstan_target info;
        unsigned number;

        capstan_target_info(monitor->session, i, &info);
        number = (unsigned)atoi(info.server + 1) % (DEPLOY_SERVERS_MAX + 1);
        monitor->targets[i].server = is_named[number] ? nullptr : info.server;
        is_named[number] = true;
    }
}

int run_monitor(const struct run *run, int fd)
{
    struct monitor monitor = {.root = run->root};
    static struct fetched fetched;

    prctl(PR_SET_PDEATHSIG, (long)SIGKILL);
    if (run_session_open(run, &monitor.session) != 0)
        return -1;
    capstan_session_set_timeout(monitor.session, 2 * TICK_MS);
    monitor.count = capstan_target_count(monitor.session);
    monitor.answers = look_create(monitor.session, monitor.count);
    monitor.targets = calloc(monitor.count, sizeof(*monitor.targets));
    if (run_is_guest(run))
        monitor.count = 0;
    if (monitor.answers != nullptr && monitor.targets != nullptr) {
        name_servers(&monitor);
        fetched_init(&fetched, run, monitor.session, monitor.served.fetched);
        sample(&monitor);
        run_child_answer(fd, "", 1);
        while (!monitor.served.is_lost && run_child_rests(fd, TICK_MS)) {
            sample(&monitor);
            fetched_sample(&fetched);
        }
        fetched_finish(&fetched);
        sample(&monitor);
        run_child_answer(fd, &monitor.served, sizeof(monitor.served));
    }
    capstan_session_close(&monitor.session);
    free(monitor.answers);
    free(monitor.targets);
    return 0;
}

void run_monitor_end(struct run *run)
{
    if (run->monitor.pid <= 0)
        return;
    shutdown(run->monitor.fd, SHUT_WR);
    run->has_served =
        run_child_read(&run->monitor, &run->served, sizeof(run->served)) == 0;
    run_child_end(&run->monitor);
}
