/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan check --fabric` on the host where it is typed: start a server on each
 * host, have each host probe the next one's, and print the results.
 *
 * A server listens at the address from which its host reaches another one, so the
 * hosts' names choose the network. With the cluster's provider, the cluster's
 * addresses do.
 */
#include "admin/check/fabric.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/rdma.h"
#include "map/cluster.h"
#include "admin/deploy/agents.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/hosts.h"
#include "console/json.h"
#include "console/tool.h"

#include "config.h"

struct fabric_check {
    const struct fabric_options *options;
    struct cluster *cluster; /* NULL: none is needed */
    const char *provider;
    struct hosts hosts;
    struct agent *servers, *probes; /* one a host */
    const char *server_host;        /* of the lines that are being printed */
    struct json json;
    unsigned failures;
};

static bool wants_all(const struct fabric_options *options)
{
    return options->hosts != NULL && strcmp(options->hosts, "all") == 0;
}

static int find_provider(struct fabric_check *run)
{
    char text[CLUSTER_TEXT_MAX];

    run->provider = run->options->provider;
    if (run->provider != NULL && !wants_all(run->options))
        return 0;
    if (cluster_load(run->options->file, &run->cluster, text) != 0)
        return tool_fail("--fabric",
                         "%s; without a cluster, give --provider and the "
                         "names of the hosts",
                         text);
    if (run->provider == NULL)
        run->provider = run->cluster->rdma_provider != NULL
                            ? run->cluster->rdma_provider
                            : run->cluster->provider;
    return 0;
}

/* List all hosts: from the record of `capstan up`, else the servers' nodes. */
static int find_all(struct fabric_check *run)
{
    char root[PATH_MAX];

    tool_path(root, "%s", run->options->file);
    if (strrchr(root, '/') != NULL && deploy_is_cluster_file(root)) {
        *strrchr(root, '/') = '\0';
        if (hosts_read(root, &run->hosts) == 0)
            return 0;
    }
    for (unsigned i = 0; i < run->cluster->servers_count; i++) {
        const char *node = run->cluster->servers[i].node;

        if (hosts_find(&run->hosts, node) == HOSTS_NONE &&
            hosts_parse(node, &run->hosts) != 0)
            return -1;
    }
    return 0;
}

static int find_hosts(struct fabric_check *run)
{
    const struct fabric_options *options = run->options;
    const char *agent = options->hosts != NULL ? options->agent : AGENTS_HERE;
    int rc =
        wants_all(options)
            ? find_all(run)
            : hosts_parse(options->hosts != NULL ? options->hosts : "localhost",
                          &run->hosts);

    if (agent != NULL)
        snprintf(run->hosts.agent, sizeof(run->hosts.agent), "%s", agent);
    return rc;
}

/* Return a destination for a host's test server, which listens at its own
 * source address on the route there. */
static const char *toward(const struct fabric_check *run, unsigned index)
{
    static struct rdma_port ports[RDMA_PORTS_MAX];
    const char *name = run->hosts.list[(index + 1) % run->hosts.count].name;
    const struct cluster *cluster = run->cluster;

    if (cluster != NULL && cluster->rdma_provider != NULL &&
        strcmp(run->provider, cluster->rdma_provider) == 0)
        return cluster->servers[0].rdma;
    if (cluster != NULL && strcmp(run->provider, cluster->provider) == 0)
        return cluster->servers[0].node;
    if (run->options->hosts != NULL)
        return strrchr(name, '@') != NULL ? strrchr(name, '@') + 1 : name;
    return rdma_is_verbs(run->provider) && rdma_list_ports(ports) > 0 &&
                   ports[0].address[0] != '\0'
               ? ports[0].address
               : "127.0.0.1";
}

/* Write a host's script.
 * @param service  NULL: for a server, else for a probe. */
static int write_script(const struct fabric_check *run, struct agent *agent,
                        unsigned index, const char *node, const char *service)
{
    if (agent_init(agent, run->hosts.list[index].name) != 0)
        return -1;
    hosts_write_program(agent->script, "part --fabric ");
    agent_quote(agent->script, run->provider);
    fprintf(agent->script, " --wait %u --toward ",
            (unsigned)run->options->wait_sec);
    agent_quote(agent->script, node);
    if (service != NULL) {
        fputs(" --port ", agent->script);
        agent_quote(agent->script, service);
    }
    fputs(" </dev/null\n", agent->script);
    return 0;
}

static int run_agents(struct fabric_check *run)
{
    const char *command = hosts_agent(&run->hosts);
    uint64_t start_ns = tool_now_ns();
    uint64_t wait_ns = run->options->wait_sec * NS_PER_SEC;
    unsigned count = run->hosts.count;
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < count; i++)
        rc = write_script(run, &run->servers[i], i, toward(run, i), NULL);
    if (rc == 0)
        rc = agents_run(command, run->servers, count, start_ns + wait_ns / 2,
                        "hosts listen", false);
    for (unsigned i = 0; rc == 0 && i < count; i++) {
        char node[AGENTS_VERDICT_MAX] = "", service[AGENTS_VERDICT_MAX] = "";

        sscanf(run->servers[(i + 1) % count].verdict, "at %63s %63s", node,
               service);
        rc = write_script(run, &run->probes[i], i, node, service);
    }
    if (rc != 0)
        return rc;
    return agents_run(command, run->probes, count, start_ns + wait_ns,
                      "hosts have probed", false);
}

static void print_line(void *ctx, const char *host, const char *line)
{
    struct fabric_check *run = ctx;
    char test[32], result[8], text[600] = "";
    bool is_ok;

    if (sscanf(line, FABRIC_RESULT "%31[^\t]\t%7[^\t]\t%599[^\n]", test, result,
               text) < 2)
        return;
    is_ok = strcmp(result, "ok") == 0;
    run->failures += !is_ok;
    if (!run->options->is_json) {
        printf("  %-12s %-7s %s\n", test, is_ok ? "ok" : "FAILED", text);
        return;
    }
    json_open(&run->json, NULL, '{');
    json_text(&run->json, "client", host);
    json_text(&run->json, "server", run->server_host);
    json_text(&run->json, "test", test);
    json_bool(&run->json, "is_ok", is_ok);
    json_text(&run->json, "text", text);
    json_close(&run->json, '}');
}

static void print_results(struct fabric_check *run)
{
    for (unsigned i = 0; i < run->hosts.count; i++) {
        const struct agent *server = &run->servers[(i + 1) % run->hosts.count];

        if (run->probes[i].script == NULL)
            continue;
        run->server_host = server->host;
        if (!run->options->is_json)
            printf("%s -> %s, %s\n", run->probes[i].host, server->host,
                   server->verdict);
        agent_tell_lines(&run->probes[i], print_line, run);
    }
}

static void print_report(struct fabric_check *run)
{
    if (!run->options->is_json) {
        printf("Capstan " PACKAGE_VERSION ", provider %s\n", run->provider);
        print_results(run);
        puts(run->failures == 0 ? "the provider does what Capstan assumes"
                                : "the check has FAILED");
        return;
    }
    json_start(&run->json);
    json_text(&run->json, "release", PACKAGE_VERSION);
    json_text(&run->json, "provider", run->provider);
    json_open(&run->json, "results", '[');
    print_results(run);
    json_close(&run->json, ']');
    json_bool(&run->json, "is_well", run->failures == 0);
    json_end(&run->json);
}

static void check_hosts(struct fabric_check *run)
{
    tool_catch_interrupts();
    run->failures = run_agents(run) != 0;
    for (unsigned i = 0; i < run->hosts.count; i++) {
        agent_end(&run->servers[i]);
        agent_end(&run->probes[i]);
    }
    if (!tool_interrupted())
        print_report(run);
    for (unsigned i = 0; i < run->hosts.count; i++) {
        agent_fini(&run->servers[i]);
        agent_fini(&run->probes[i]);
    }
}

int fabric_check(const struct fabric_options *options)
{
    struct fabric_check run = {.options = options, .failures = 1};

    if (find_provider(&run) == 0 && find_hosts(&run) == 0) {
        run.servers = calloc(run.hosts.count, sizeof(*run.servers));
        run.probes = calloc(run.hosts.count, sizeof(*run.probes));
        if (run.servers != NULL && run.probes != NULL)
            check_hosts(&run);
        else
            tool_error("--fabric", "no memory");
    }
    free(run.servers);
    free(run.probes);
    hosts_destroy(&run.hosts);
    cluster_destroy(&run.cluster);
    tool_end_if_interrupted();
    return run.failures == 0 ? TOOL_OK : TOOL_FAILED;
}
