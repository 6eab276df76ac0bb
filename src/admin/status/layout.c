/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/layout.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/map.h>

#include "map/cluster.h"

/* A target's second copy if all its copies are on one host; else NULL. Also
 * NULL during a move, which may pass through that state. */
static const struct cluster_target *
find_twin(const struct cluster *cluster, const unsigned *hosts,
          const struct cluster_target *first)
{
    unsigned host = hosts[first->server - cluster->servers];

    for (const struct cluster_target *copy = first; copy != NULL;
         copy = copy->next)
        if (copy->replaces != COPY_NONE ||
            hosts[copy->server - cluster->servers] != host)
            return NULL;
    return first->next;
}

/* Warn of targets with all copies on one host, unless there is no other
 * host. */
static void check_hosts(const struct cluster *cluster, const unsigned *hosts,
                        struct troubles *troubles)
{
    const struct cluster_target *first = NULL, *twin = NULL;
    struct trouble *trouble;
    bool has_several = false;
    unsigned count = 0;

    for (unsigned i = 0; i < cluster->servers_count; i++)
        has_several |= hosts[i] != 0;
    for (unsigned i = 0; has_several && i < cluster->ntargets; i++)
        if (find_twin(cluster, hosts, cluster->targets[i]) != NULL &&
            count++ == 0) {
            first = cluster->targets[i];
            twin = first->next;
        }
    if (first == NULL)
        return;
    trouble = troubles_add(troubles, false);
    snprintf(trouble->text, sizeof(trouble->text),
             "%u target%s all copies on one host, and would be lost with it: "
             "target %u on servers %.100s and %.100s",
             count, count == 1 ? " has" : "s have", first->id,
             first->server->name, twin->server->name);
    snprintf(trouble->remedy, sizeof(trouble->remedy),
             "capstan target replace %u --copy %.100s --server OTHER",
             first->id, twin->server->name);
}

static void check_leaving(const struct cluster *cluster,
                          struct troubles *troubles)
{
    for (unsigned i = 0; i < cluster->servers_count; i++) {
        const char *name = cluster->servers[i].name;
        struct trouble *trouble;

        if (!cluster->servers[i].is_leaving)
            continue;
        trouble = troubles_add(troubles, false);
        snprintf(trouble->text, sizeof(trouble->text),
                 "server %.100s is being emptied, and takes no copies", name);
        snprintf(
            trouble->remedy, sizeof(trouble->remedy),
            "if that command was stopped, give it again; or keep the server: "
            "capstan target cancel");
        return;
    }
}

void status_check_layout(const struct capstan_session *session,
                         struct troubles *troubles)
{
    char ignored[CLUSTER_TEXT_MAX];
    struct cluster *cluster;
    uint64_t version;
    const char *text = capstan_session_map(session, &version);
    unsigned *hosts;

    if (cluster_parse(text, strlen(text), "", &cluster, ignored) != 0)
        return;
    hosts = calloc(cluster->servers_count, sizeof(*hosts));
    if (hosts != NULL && cluster->etcd_count > 0) {
        cluster_hosts(cluster, hosts);
        check_hosts(cluster, hosts, troubles);
    }
    check_leaving(cluster, troubles);
    free(hosts);
    cluster_destroy(&cluster);
}
