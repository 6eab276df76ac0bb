/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes the comments that list a host's cards:
 *
 *     # cards of nvme01: 192.0.2.1,198.51.100.1
 *
 * Releases up to 0.6 refuse new fields, but keep comments. A comment names the
 * address and not the server, so it does no harm after they have moved that one.
 */
#include "map/cluster_raw.h"

#include "base/mem.h"
#include "base/nic.h"

#include <errno.h>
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

static int give_cards(const struct cluster_source *source,
                      struct cluster_server *server, const char *list)
{
    uint32_t all[NIC_LIST_MAX], own[NIC_LIST_MAX];

    if (server->cards != NULL)
        return cluster_refuse(source, "", "the cards of %.64s are listed twice",
                              address_of(server));
    if (nic_list_parse(list, all) == 0 ||
        (nic_list_parse(address_of(server), own) == 1 && own[0] != all[0]))
        return cluster_refuse(
            source, "",
            "cards of %.64s: '%.200s' is not up to %d different IPv4 "
            "addresses with commas between, that one's first",
            address_of(server), list, NIC_LIST_MAX);
    server->cards = mem_strdup(list);
    return server->cards != NULL ? 0 : -ENOMEM;
}

static int read_cards(const struct cluster_source *source,
                      struct cluster *cluster, const char *at)
{
    char line[NOTE_CARDS_MAX], *list;
    size_t len = 0;
    int rc = 0;

    for (; *at != '\0' && *at != '\n' && len < sizeof(line) - 1; at++)
        if (strchr(" \t\r", *at) == NULL)
            line[len++] = *at;
    line[len] = '\0';
    list = strchr(line, ':');
    if (list == NULL)
        return 0;
    *list++ = '\0';
    for (unsigned i = 0; rc == 0 && i < cluster->servers_count; i++)
        if (strcmp(address_of(&cluster->servers[i]), line) == 0)
            rc = give_cards(source, &cluster->servers[i], list);
    return rc;
}

const char *cluster_etcd_cards(const struct cluster *cluster, unsigned member)
{
    const char *place = cluster->etcd[member];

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
        snprintf(paths[n], sizeof(paths[n]), "%s%s", nic_text(cards[i], text),
                 port);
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
    const char *at = cluster->text;
    int rc = 0;

    for (; rc == 0 && (at = strstr(at, NOTE_CARDS)) != NULL; at++)
        if (at == cluster->text || at[-1] == '\n')
            rc = read_cards(source, cluster, at + strlen(NOTE_CARDS));
    for (unsigned i = 0;
         rc == 0 && i < cluster->etcd_count * (NIC_LIST_MAX + 1); i++)
        rc = add_etcd_path(cluster, i % cluster->etcd_count,
                           i / cluster->etcd_count);
    return rc;
}

bool cluster_raw_cards_replace(const struct raw_cluster *raw, const char *line)
{
    for (unsigned i = 0; i < raw->cards_count; i++)
        if (strncmp(line, raw->cards[i], strcspn(raw->cards[i], ":") + 1) == 0)
            return true;
    return false;
}

int cluster_raw_cards_add(struct raw_cluster *raw,
                          const struct cluster_edit *edit)
{
    char line[NOTE_CARDS_MAX];

    if (edit->cards == NULL)
        return 0;
    snprintf(line, sizeof(line), NOTE_CARDS "%s: %s",
             edit->rdma != NULL ? edit->rdma : edit->node, edit->cards);
    if (cluster_raw_cards_replace(raw, line)) /* another server of that host */
        return 0;
    return cluster_list_add(&raw->cards, &raw->cards_count, line);
}
