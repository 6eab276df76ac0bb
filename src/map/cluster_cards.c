/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gives the servers their cards, and finds the paths to etcd by them. Cards
 * belong to an address, so one server's field counts for all servers there.
 */
#include "map/cluster_raw.h"

#include "base/format.h"
#include "base/mem.h"
#include "base/nic.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

static const char *address_of(const struct cluster_server *server)
{
    return server->rdma != NULL ? server->rdma : server->node;
}

const char *cluster_cards(const void *cluster, unsigned server)
{
    const struct cluster *map = cluster;

    if (server >= map->servers_count)
        return NULL;
    return map->servers[server].cards != NULL
               ? map->servers[server].cards
               : address_of(&map->servers[server]);
}

static int check_list(const struct cluster_source *source,
                      struct cluster *cluster, unsigned index)
{
    const struct raw_server *raw = &cluster->raw->servers[index];
    const char *address = raw_address(raw);
    uint32_t all[NIC_LIST_MAX], own[NIC_LIST_MAX];
    char list[2 * NIC_LIST_BYTES] = "", path[CLUSTER_PATH_MAX];

    snprintf(path, sizeof(path), "servers[%u].cards", index);
    for (unsigned i = 0; i < raw->cards_count; i++)
        format_append(list, sizeof(list), "%s%s", i > 0 ? "," : "",
                      raw->cards[i]);
    if (nic_list_parse(list, all) != raw->cards_count ||
        (nic_list_parse(address, own) == 1 && own[0] != all[0]))
        return cluster_refuse(source, path,
                              "is not a list of up to %d different IPv4 "
                              "addresses that begins with that of %.64s",
                              NIC_LIST_MAX, address);
    for (unsigned i = 0; i < cluster->servers_count; i++) {
        struct cluster_server *server = &cluster->servers[i];

        if (strcmp(address_of(server), address) != 0)
            continue;
        if (server->cards == NULL && (server->cards = mem_strdup(list)) == NULL)
            return -ENOMEM;
        if (strcmp(server->cards, list) != 0)
            return cluster_refuse(
                source, path, "another server with this address has others");
    }
    return 0;
}

/* The length of the "https://" in front of a member's place, or 0. */
static int scheme_len(const char *place)
{
    const char *slash = strrchr(place, '/');

    return slash != nullptr ? (int)(slash + 1 - place) : 0;
}

const char *cluster_etcd_cards(const struct cluster *cluster, unsigned member)
{
    const char *place =
        cluster->etcd[member] + scheme_len(cluster->etcd[member]);

    for (unsigned i = 0;
         cluster->deployment.cluster != 0 && i < cluster->servers_count; i++) {
        const struct cluster_server *server = &cluster->servers[i];
        size_t len = strlen(server->node);

        if (strncmp(place, server->node, len) == 0 && place[len] == ':')
            return server->cards;
    }
    return NULL;
}

/* Add a member's place of this round, if it has so many. Each member begins at
 * another card, so that the next path avoids a dead host and a dead network alike. */
static int add_etcd_path(struct cluster *cluster, unsigned member,
                         unsigned round)
{
    const char *place = cluster->etcd[member], *port = strrchr(place, ':');
    const char *list = cluster_etcd_cards(cluster, member);
    char paths[NIC_LIST_MAX][2 * NIC_TEXT_MAX], text[NIC_TEXT_MAX];
    uint32_t cards[NIC_LIST_MAX];
    unsigned ncards = list != NULL ? nic_list_parse(list, cards) : 0, n = 0,
             way;

    for (unsigned i = 0; i < ncards; i++) {
        snprintf(paths[n], sizeof(paths[n]), "%.*s%s%s", scheme_len(place),
                 place, nic_text(cards[i], text), port);
        n += strcmp(paths[n], place) != 0;
    }
    if (round > n)
        return 0;
    way = (member + round) % (n + 1);
    return cluster_list_add(&cluster->etcd_paths, &cluster->etcd_paths_count,
                            way == 0 ? place : paths[way - 1]);
}

int cluster_check_cards(const struct cluster_source *source,
                        struct cluster *cluster)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < cluster->servers_count; i++)
        if (cluster->raw->servers[i].cards_count > 0)
            rc = check_list(source, cluster, i);
    for (unsigned i = 0;
         rc == 0 && i < cluster->etcd_count * (NIC_LIST_MAX + 1); i++)
        rc = add_etcd_path(cluster, i % cluster->etcd_count,
                           i / cluster->etcd_count);
    return rc;
}
