/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: an agent runs `capstan part --restart` on the server's host,
 * unless the cluster is this machine's. That finds the program, stops the
 * server, starts it, and waits for its log to say that it is ready.
 *
 * Possible failure modes are: a host that is not reached (the server runs on); a
 * server that ends at its start (its log is shown, and it stays stopped).
 */
#include "admin/deploy/restart.h"

#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/process.h"
#include "base/release.h"
#include "admin/deploy/agents.h"
#include "admin/deploy/hosts.h"
#include "console/tool.h"

#define VERSION_BYTES_MAX 4096
#define ANSWER_SEC 15 /* for a connection, beside what the server takes */

static int find_program(const struct restart *restart, char *program)
{
    if (restart->program == NULL)
        return deploy_find_server(program);
    if (realpath(restart->program, program) != NULL &&
        access(program, X_OK) == 0)
        return 0;
    return tool_fail(restart->program, "%m");
}

/* The release that `PROGRAM --version` prints; 0: it is no capstan-server. */
static uint32_t release_of(const char *program)
{
    const struct process server = {.argv = PROCESS_WORDS(program, "--version")};
    unsigned major, minor, patch;
    char *said;
    bool is_server =
        process_read(&server, VERSION_BYTES_MAX, &said, NULL) >= 0 &&
        sscanf(said, "capstan-server %u.%u.%u", &major, &minor, &patch) == 3;

    free(said);
    return is_server ? major * 1000000 + minor * 1000 + patch : 0;
}

static int check_program(const struct restart *restart, char *program)
{
    uint32_t release = release_of(program);
    char texts[2][RELEASE_TEXT_MAX];

    if (release != 0 && release >= restart->release_min)
        return 0;
    if (release == 0)
        tool_error(program, "is no capstan-server that runs here");
    else
        tool_error(program,
                   "is of release %s, and the cluster needs %s or later",
                   release_text(release, texts[0]),
                   release_text((uint32_t)restart->release_min, texts[1]));
    return -1;
}

int restart_here(const struct restart *restart, unsigned server)
{
    char program[PATH_MAX], name[DEPLOY_NAME_MAX];
    pid_t pid;
    int rc;

    snprintf(name, sizeof(name), "s%u", server);
    if (find_program(restart, program) != 0 ||
        check_program(restart, program) != 0)
        return -1;
    if (restart->is_dry)
        return 0;
    if (deploy_process_stop(restart->root, name, restart->wait_sec) != 0)
        return -1;
    pid = deploy_start(restart->root, server, program);
    if (pid < 0)
        return -1;
    rc = deploy_wait_ready(restart->root, server, &pid,
                           tool_now_ns() + restart->wait_sec * 1000000000u);
    if (rc > 0)
        tool_error(name, "its port is in use; `capstan up` chooses new ones");
    return rc == 0 ? 0 : -1;
}

static int restart_there(const struct restart *restart,
                         const struct hosts *hosts, unsigned server)
{
    unsigned host = hosts_of_server(hosts, server);
    uint64_t seconds = 2 * restart->wait_sec + ANSWER_SEC;
    struct agent agent;
    int rc;

    if (host == HOSTS_NONE)
        return tool_fail(restart->root, "no host has server s%u", server);
    if (agent_init(&agent, hosts->list[host].name) != 0)
        return -1;
    hosts_write_program(agent.script, "part --root ");
    agent_quote(agent.script, hosts->root);
    fprintf(agent.script,
            " --wait %" PRIu64 " --restart %u --release-min %" PRIu64 "%s",
            restart->wait_sec, server, restart->release_min,
            restart->is_dry ? " --dry-run" : "");
    if (restart->program != NULL) {
        fputs(" --program ", agent.script);
        agent_quote(agent.script, restart->program);
    }
    fputs(" </dev/null\n", agent.script);
    rc = agents_run(hosts_agent(hosts), &agent, 1,
                    tool_now_ns() + seconds * 1000000000u,
                    "hosts have restarted", false);
    agent_fini(&agent);
    return rc;
}

int restart_server(const struct restart *restart, unsigned server)
{
    struct hosts hosts = {0};
    int rc = hosts_read(restart->root, &hosts);

    if (rc >= 0)
        rc = rc > 0 ? restart_here(restart, server)
                    : restart_there(restart, &hosts, server);
    hosts_destroy(&hosts);
    return rc;
}
