/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The controlling side of a cluster on several hosts: writes each host's
 * script, and interprets its answers. commands/cmd_part.c is the other side.
 *
 *     exec capstan part OPTION... <<'END'
 *     secret 3132...
 *     hosts 6561...
 *     cluster.yaml 2320...
 *     END
 *
 * The files are written in hexadecimal digits, for a secret may hold any byte.
 */
#include "admin/deploy/hosts.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/own_cluster.h"
#include "admin/deploy/agents.h"
#include "admin/deploy/cards.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/copies.h"
#include "admin/deploy/etcd.h"
#include "admin/deploy/job.h"
#include "admin/deploy/job_env.h"
#include "console/tool.h"

#define SSH "ssh -o BatchMode=yes -o ConnectTimeout=10"
#define ANSWER_SEC 15 /* for a connection, beside what the servers take */

const char *hosts_agent(const struct hosts *hosts)
{
    if (hosts->agent[0] != '\0')
        return hosts->agent;
    return own_cluster_job() != NULL ? AGENTS_SRUN : SSH;
}

/* Write script lines that exec capstan: at our own path, else from PATH. */
void hosts_write_program(FILE *script, const char *command)
{
    char own[PATH_MAX], path[PATH_MAX];

    job_env_own_directory(own);
    tool_path(path, "%s/capstan", own);
    fputs("program=", script);
    agent_quote(script, path);
    fprintf(script,
            "\ntest -x \"$program\" || program=capstan\nexec \"$program\" %s",
            command);
}

static void write_options(FILE *script, const struct hosts_task *task,
                          unsigned host)
{
    fputs(" --root ", script);
    agent_quote(script, task->hosts->root);
    fprintf(script,
            " --cluster-id %" PRIx64 " --first %u --servers %u --targets %u"
            " --copies %u --hosts-version %u",
            task->shape->cluster_id, hosts_first(task->hosts, host),
            task->hosts->each, task->shape->targets,
            deploy_copies_each(task->shape), hosts_version(task->hosts));
}

static int write_file(FILE *script, const char *root, const char *name)
{
    char path[PATH_MAX];
    FILE *file;
    int c;

    tool_path(path, "%s/%s", root, name);
    file = fopen(path, "re");
    if (file == NULL)
        return tool_fail(path, "%m");
    fprintf(script, "%s ", name);
    while ((c = getc(file)) != EOF)
        fprintf(script, "%02x", (unsigned)c);
    fputc('\n', script);
    fclose(file);
    return 0;
}

static void write_map(FILE *script, const struct cluster *map)
{
    fputs(HOSTS_MAP_WORD " ", script);
    for (const char *c = map->text; *c != '\0'; c++)
        fprintf(script, "%02x", (unsigned char)*c);
    fputc('\n', script);
}

/* @return the end of each host's script, to be freed; or NULL. */
static char *write_files(const struct hosts_task *task)
{
    struct cluster *map = deploy_map_load(task->root);
    char *text = NULL;
    size_t length;
    FILE *tail = map != NULL ? open_memstream(&text, &length) : NULL;
    bool is_whole =
        tail != NULL &&
        (task->shape->auth == AUTH_NONE ||
         write_file(tail, task->root, "secret") == 0) &&
        (!task->has_mark || write_file(tail, task->root, JOB_MARK) == 0) &&
        write_file(tail, task->root, "hosts") == 0;

    if (is_whole) {
        write_map(tail, map);
        fputs("END\n", tail);
    }
    cluster_destroy(&map);
    if (tail != NULL && fclose(tail) == 0 && is_whole)
        return text;
    free(text);
    return NULL;
}

static void write_start(FILE *script, const struct hosts_task *task,
                        unsigned host)
{
    hosts_write_program(script, "part");
    write_options(script, task, host);
    if (task->cards != NULL)
        fputs(" --cards", script);
    /* It gives up first, and can say why. */
    fprintf(script, " --wait %" PRIu64 "%s%s%s <<'END'\n",
            task->wait_sec * 2 / 3 + 1, task->is_new ? " --new" : "",
            task->is_etcd_only ? " --etcd-only" : "",
            task->is_new_etcd ? " --new-etcd" : "");
}

static void write_stop(FILE *script, const struct hosts_task *task,
                       unsigned host)
{
    hosts_write_program(script, "part");
    write_options(script, task, host);
    fprintf(script, " --wait %" PRIu64 " --stop%s", task->wait_sec,
            task->is_purge ? " --purge" : "");
    if (task->answers != NULL)
        fprintf(script, " --only %" PRIx64, task->answers[host].started);
    fputs(" </dev/null\n", script);
}

static void free_agents(struct agent *agents, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        agent_fini(&agents[i]);
    free(agents);
}

static bool is_wanted(const struct hosts_task *task, unsigned host,
                      bool is_stop)
{
    const struct hosts_answer *answer;

    if (!is_stop || task->answers == NULL)
        return true;
    answer = &task->answers[host];
    return task->is_purge ? answer->is_reached : answer->started != 0;
}

/* Make an agent for each host that has something to do.
 * @param files  to start with; NULL: stop. */
static struct agent *make_agents(const struct hosts_task *task,
                                 const char *files, unsigned *count_out)
{
    struct agent *agents = calloc(task->hosts->count, sizeof(*agents));
    unsigned n = 0;

    for (unsigned i = 0; i < task->hosts->count && agents != NULL; i++) {
        if (!is_wanted(task, i, files == NULL))
            continue;
        if (agent_init(&agents[n], task->hosts->list[i].name) != 0) {
            free_agents(agents, n);
            return NULL;
        }
        (files != NULL ? write_start : write_stop)(agents[n].script, task, i);
        agents[n++].tail = files;
    }
    *count_out = n;
    return agents;
}

static void take_card(void *cards, const char *host, const char *line)
{
    (void)host;
    cards_parse(cards, line);
}

static bool is_ahead(const struct agent *agent, const struct hosts *hosts)
{
    if (strcmp(agent->verdict, "ahead") != 0)
        return false;
    tool_error(agent->host,
               "refuses: the cluster's hosts have changed, and the record here "
               "is old. If this machine has left the cluster, delete %s here; "
               "else give the command on %s",
               hosts->root, agent->host);
    return true;
}

static void take_heard(const struct hosts_task *task,
                       const struct agent *agents, unsigned count)
{
    for (unsigned i = 0; task->heard != NULL && i < count; i++) {
        bool has_verdict = agents[i].verdict[0] != '\0';

        task->heard[i] = (struct hosts_answer){.is_reached = has_verdict,
                                               .is_up = has_verdict};
    }
}

int hosts_start(const struct hosts_task *task)
{
    uint64_t deadline_ns = tool_now_ns() + task->wait_sec * 1000000000u;
    unsigned count;
    char *files = write_files(task);
    struct agent *agents =
        files != NULL ? make_agents(task, files, &count) : NULL;
    int rc;

    if (agents == NULL) {
        free(files);
        return -1;
    }
    rc = agents_run(hosts_agent(task->hosts), agents, count, deadline_ns,
                    "hosts have started", false);
    for (unsigned i = 0; i < count; i++) {
        struct hosts_answer *answer = &task->answers[i];

        *answer = (struct hosts_answer){.is_reached = agents[i].is_reached};
        answer->is_ahead = is_ahead(&agents[i], task->hosts);
        if (answer->is_ahead)
            rc = -1;
        if (task->cards != NULL)
            agent_tell_lines(&agents[i], take_card, &task->cards[i]);
        if (strncmp(agents[i].verdict, "started ", 8) == 0) {
            answer->is_up = true;
            answer->started = strtoull(agents[i].verdict + 8, NULL, 16);
        }
        if (strcmp(agents[i].verdict, "in use") != 0)
            continue;
        if (rc < 0)
            tool_error(agents[i].host, "a port of the cluster file is in use");
        else
            rc = 1;
    }
    free_agents(agents, count);
    free(files);
    return rc;
}

int hosts_stop(const struct hosts_task *task, unsigned *stopped_out)
{
    uint64_t deadline_ns =
        tool_now_ns() + (task->wait_sec + ANSWER_SEC) * 1000000000u;
    unsigned count;
    struct agent *agents = make_agents(task, NULL, &count);
    int rc;

    *stopped_out = 0;
    if (agents == NULL)
        return -1;
    if (deadline_ns < task->deadline_ns)
        deadline_ns = task->deadline_ns;
    rc = agents_run(hosts_agent(task->hosts), agents, count, deadline_ns,
                    "hosts have stopped", true);
    take_heard(task, agents, count);
    for (unsigned i = 0; i < count; i++)
        if (strncmp(agents[i].verdict, "stopped ", 8) == 0)
            *stopped_out += (unsigned)atoi(agents[i].verdict + 8);
        else if (is_ahead(&agents[i], task->hosts))
            rc = 1;
    free_agents(agents, count);
    return rc;
}

int hosts_find_etcd(const struct deploy_shape *shape, uint64_t wait_sec)
{
    const struct hosts *hosts = shape->hosts;
    uint64_t deadline_ns =
        tool_now_ns() + (wait_sec + ANSWER_SEC) * 1000000000u;
    unsigned members = deploy_etcd_members(shape);
    struct agent agents[ETCD_MEMBERS_MAX];
    unsigned n = 0;
    int rc = -1;

    while (n < members &&
           agent_init(&agents[n],
                      hosts->list[deploy_etcd_host(shape, n)].name) == 0) {
        hosts_write_program(agents[n].script, "part");
        fputs(" --find-etcd </dev/null\n", agents[n++].script);
    }
    if (n == members)
        rc = agents_run(hosts_agent(hosts), agents, n, deadline_ns,
                        "hosts have looked for etcd", false);
    while (n > 0)
        agent_fini(&agents[--n]);
    return rc;
}

int hosts_find_cards(const struct hosts_task *task)
{
    const struct hosts *hosts = task->hosts;
    uint64_t deadline_ns =
        tool_now_ns() + (task->wait_sec + ANSWER_SEC) * 1000000000u;
    struct agent *agents = calloc(hosts->count, sizeof(*agents));
    unsigned count = 0;
    int rc = -1;

    while (agents != NULL && count < hosts->count &&
           agent_init(&agents[count], hosts->list[count].name) == 0) {
        hosts_write_program(agents[count].script, "part");
        write_options(agents[count].script, task, count);
        fputs(" --find-cards ", agents[count].script);
        agent_quote(agents[count].script, task->shape->provider);
        fputs(" </dev/null\n", agents[count++].script);
    }
    if (agents != NULL && count == hosts->count)
        rc = agents_run(hosts_agent(hosts), agents, count, deadline_ns,
                        "hosts have looked for cards", false);
    take_heard(task, agents, count);
    for (unsigned i = 0; rc == 0 && i < count; i++)
        agent_tell_lines(&agents[i], take_card, &task->cards[i]);
    free_agents(agents, count);
    return rc;
}

int hosts_check(const struct hosts *hosts, const char *file, uint64_t wait_sec,
                hosts_line_fn *tell, void *ctx)
{
    uint64_t deadline_ns =
        tool_now_ns() + (wait_sec + ANSWER_SEC) * 1000000000u;
    struct agent *agents = calloc(hosts->count, sizeof(*agents));
    unsigned count = 0;
    int rc = 0;

    while (agents != NULL && count < hosts->count &&
           agent_init(&agents[count], hosts->list[count].name) == 0) {
        hosts_write_program(agents[count].script, "part");
        fprintf(agents[count].script, " --wait %" PRIu64 " --check ", wait_sec);
        agent_quote(agents[count].script, file);
        fputs(" </dev/null\n", agents[count++].script);
    }
    if (agents == NULL || count < hosts->count)
        rc = -1;
    else
        agents_run(hosts_agent(hosts), agents, count, deadline_ns,
                   "hosts have looked", false);
    for (unsigned i = 0; rc == 0 && i < count; i++) {
        if (agents[i].verdict[0] != '\0')
            agent_tell_lines(&agents[i], tell, ctx);
        else
            tell(ctx, agents[i].host, NULL);
    }
    free_agents(agents, count);
    return rc;
}
