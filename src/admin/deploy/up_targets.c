/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds targets to a stopped cluster of `capstan up`: reads the map from etcd,
 * makes the directories on the hosts, and writes the cluster file.
 *
 * Possible failure modes are: etcd or a host does not answer, or no disk is fit.
 * The cluster then has its old targets.
 */
#include "admin/deploy/up.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "admin/deploy/agents.h"
#include "console/tool.h"

int up_plan_targets(const struct cluster *cluster,
                    const struct cluster_growth *growth,
                    struct cluster **next_out)
{
    char error[CLUSTER_TEXT_MAX], *text = NULL;
    int rc = cluster_grow(cluster, growth, &text, error);

    if (rc == 0 && text == NULL) {
        printf("the cluster has %u targets already\n", cluster->ntargets);
        return 0;
    }
    if (rc == 0)
        rc =
            cluster_parse(text, strlen(text), "the grown map", next_out, error);
    free(text);
    if (rc != 0)
        return tool_fail("target add", "%s", error);
    for (unsigned i = cluster->ntargets; i < (*next_out)->ntargets; i++) {
        const struct cluster_target *target = (*next_out)->targets[i];

        printf("target %u: server %s, %s\n", target->id, target->server->name,
               target->directory);
    }
    fflush(stdout);
    return 0;
}

static unsigned host_of(const struct up *up,
                        const struct cluster_target *target)
{
    return hosts_of_server(
        &up->hosts, (unsigned)strtoul(target->server->name + 1, NULL, 10));
}

static void write_script(const struct up *up, const struct cluster *next,
                         unsigned first, unsigned host, FILE *script)
{
    for (unsigned i = first; i < next->ntargets; i++) {
        if (host_of(up, next->targets[i]) != host)
            continue;
        fputs("d=", script);
        agent_quote(script, next->targets[i]->directory);
        fputs("; test -d \"$d\" || mkdir -- \"$d\" || exit\n", script);
    }
    fputs("echo '" AGENTS_VERDICT "made'\n", script);
}

/* Make the new targets' directories on the hosts. All must answer, since one
 * that keeps the old targets could serve no client. */
static int make_on_hosts(struct up *up, const struct cluster *next,
                         unsigned first)
{
    struct agent *agents = calloc(up->hosts.count, sizeof(*agents));
    unsigned n = 0;
    int rc = -1;

    for (; agents != NULL && n < up->hosts.count; n++) {
        if (agent_init(&agents[n], up->hosts.list[n].name) != 0)
            break;
        write_script(up, next, first, n, agents[n].script);
    }
    if (n == up->hosts.count)
        rc = agents_run(hosts_agent(&up->hosts), agents, n,
                        tool_now_ns() + up->wait_ns, "hosts have made room",
                        false);
    while (n > 0)
        agent_fini(&agents[--n]);
    free(agents);
    return rc;
}

/* Make the new targets' directories, but not their parents, where a disk may
 * have to be mounted. */
static int make_directories(struct up *up, const struct cluster *next,
                            unsigned first)
{
    if (up->hosts.count > 0)
        return make_on_hosts(up, next, first);
    for (unsigned i = first; i < next->ntargets; i++)
        if (mkdir(next->targets[i]->directory, 0777) != 0 && errno != EEXIST)
            return tool_fail(next->targets[i]->directory,
                             "cannot make directory: %m");
    return 0;
}

static int grow_file(struct up *up, const struct cluster_growth *growth)
{
    struct cluster *cluster = deploy_map_load(up->root), *next = NULL;
    int rc;

    if (cluster == NULL)
        return -1;
    rc = up_plan_targets(cluster, growth, &next);
    if (next != NULL)
        rc = make_directories(up, next, cluster->ntargets) == 0
                 ? deploy_map_keep(up->root, next->version, next->text)
                 : -1;
    cluster_destroy(&next);
    cluster_destroy(&cluster);
    return rc;
}

int up_add_targets(struct up *up, const struct up_options *options)
{
    if (options->growth.total == 0)
        return 0;
    if (up_renumber(up) != 0 || grow_file(up, &options->growth) != 0)
        return -1;
    up->deadline_ns = tool_now_ns() + up->wait_ns;
    return up_read_shape(up);
}
