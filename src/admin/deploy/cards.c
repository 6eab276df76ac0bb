/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/deploy/cards.h"

#include <arpa/inet.h>
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/env.h"
#include "console/tool.h"

#define CARD_WORD "rdma card "
#define LINK_WORD "link "
#define WHY_WORD "rdma none "

/* --- One host --- */

/* Test that libfabric loads. A child does it, since its libraries take over
 * signals that `up` needs. */
bool cards_check_library(struct rdma_fault *fault_out)
{
    const char *name = env_text(ENV_FABRIC);
    int status = 1;
    pid_t pid;

    if (name == NULL)
        name = "libfabric.so.1";
    pid = fork();
    if (pid == 0)
        _exit(dlopen(name, RTLD_LAZY) == NULL);
    if (pid > 0 && waitpid(pid, &status, 0) == pid && status == 0)
        return true;
    snprintf(fault_out->text, sizeof(fault_out->text),
             "%s, which RDMA needs, cannot be loaded", name);
    snprintf(fault_out->remedy, sizeof(fault_out->remedy),
             "install libfabric1 and ibverbs-providers");
    return false;
}

/* Add the active ports that have an address. iWARP is left out beside TCP,
 * since a port number cannot serve both at once. */
static bool add_ports(struct cards *cards, const struct rdma_port *ports,
                      unsigned count, bool is_beside_tcp,
                      struct rdma_fault *fault_out)
{
    for (unsigned i = 0; i < count && cards->count < CARDS_MAX; i++) {
        if (!ports[i].is_active || ports[i].address[0] == '\0' ||
            (ports[i].is_iwarp && is_beside_tcp))
            continue;
        memcpy(cards->list[cards->count].address, ports[i].address,
               RDMA_ADDRESS_MAX);
        cards->list[cards->count++].prefix_bits = ports[i].prefix_bits;
    }
    snprintf(fault_out->text, sizeof(fault_out->text), "RDMA device %.64s %s",
             ports[0].device,
             ports[0].is_iwarp && is_beside_tcp
                 ? "is iWARP, which shares its ports with TCP"
                 : "has no IP address on an active port");
    snprintf(
        fault_out->remedy, sizeof(fault_out->remedy), "%s",
        ports[0].is_iwarp && is_beside_tcp
            ? "--provider '" RDMA_PROVIDER "' takes RDMA alone"
            : "give its interface one; InfiniBand needs ib_ipoib for that");
    return cards->count > 0;
}

static void find_links(struct cards *cards)
{
    struct nics all;

    nic_find_all(&all);
    for (unsigned i = 0; i < all.count && cards->nlinks < 2 * CARDS_MAX; i++) {
        cards->links[cards->nlinks].nic = all.list[i];
        nic_kind(&all.list[i], cards->links[cards->nlinks].kind);
        cards->nlinks += all.list[i].is_up;
    }
}

void cards_find(const char *provider, unsigned targets, struct cards *cards_out)
{
    struct rdma_port ports[RDMA_PORTS_MAX];
    unsigned count = rdma_list_ports(ports);
    struct rdma_fault fault = {"", ""};

    *cards_out = (struct cards){.has_device = count > 0};
    if (rdma_check_port(NULL, &fault) && count > 0 &&
        add_ports(cards_out, ports, count, !rdma_is_verbs(provider), &fault) &&
        rdma_check_pinning(targets * RDMA_PIN_TARGET, &fault) &&
        cards_check_library(&fault)) {
        if (rdma_check_pinning(RDMA_PIN_TARGET * targets * cards_out->count,
                               &fault))
            find_links(cards_out);
        return;
    }
    find_links(cards_out);
    cards_out->count = 0;
    snprintf(cards_out->why, sizeof(cards_out->why), "%s -> %s", fault.text,
             fault.remedy);
}

void cards_print(const struct cards *cards, FILE *out)
{
    for (unsigned i = 0; i < cards->count; i++)
        fprintf(out, CARD_WORD "%s %u\n", cards->list[i].address,
                cards->list[i].prefix_bits);
    for (unsigned i = 0; cards->nlinks > 1 && i < cards->nlinks; i++)
        fprintf(out, LINK_WORD "%s %x %x %s\n", cards->links[i].nic.name,
                ntohl(cards->links[i].nic.address),
                ntohl(cards->links[i].nic.mask), cards->links[i].kind);
    if (cards->count == 0)
        fprintf(out, WHY_WORD "%d %s\n", cards->has_device, cards->why);
}

static void parse_link(struct cards *cards, const char *line)
{
    struct cards_link link = {.nic.is_up = true};

    if (cards->nlinks == 2 * CARDS_MAX ||
        sscanf(line, LINK_WORD "%31s %x %x %47s", link.nic.name,
               &link.nic.address, &link.nic.mask, link.kind) != 4)
        return;
    link.nic.address = htonl(link.nic.address);
    link.nic.mask = htonl(link.nic.mask);
    cards->links[cards->nlinks++] = link;
}

void cards_parse(struct cards *cards, const char *line)
{
    int has_device = 0, len = 0;

    parse_link(cards, line);
    if (cards->count < CARDS_MAX &&
        sscanf(line, CARD_WORD "%63[0-9a-f.:] %u",
               cards->list[cards->count].address,
               &cards->list[cards->count].prefix_bits) == 2) {
        cards->count++;
        cards->has_device = true;
    } else if (sscanf(line, WHY_WORD "%d %n", &has_device, &len) == 1) {
        cards->has_device = has_device != 0;
        snprintf(cards->why, sizeof(cards->why), "%s", line + len);
    }
}

/* --- All hosts --- */

static bool is_in_network(const char *address, const char *member,
                          unsigned prefix_bits)
{
    int family = strchr(member, ':') != NULL ? AF_INET6 : AF_INET;
    unsigned char a[16] = {0}, b[16] = {0};

    if (inet_pton(family, address, a) != 1 || inet_pton(family, member, b) != 1)
        return false;
    for (unsigned bit = 0; bit < prefix_bits && bit < 8 * sizeof(a); bit++)
        if ((a[bit / 8] ^ b[bit / 8]) & 0x80 >> bit % 8)
            return false;
    return true;
}

/* Give each host its card in one network.
 * @param member  an address in that network; NULL: each host's own address.
 * @return false: a host has none. */
static bool choose_in(struct hosts *hosts, const struct cards *cards,
                      const char *member, unsigned prefix_bits)
{
    for (unsigned i = 0; i < hosts->count; i++) {
        struct hosts_host *host = &hosts->list[i];
        unsigned n = 0;

        while (n < cards[i].count &&
               !is_in_network(cards[i].list[n].address,
                              member != NULL ? member : host->address,
                              prefix_bits))
            n++;
        if (n == cards[i].count)
            return false;
        memcpy(host->rdma, cards[i].list[n].address, sizeof(host->rdma));
    }
    return true;
}

bool cards_choose(struct deploy_shape *shape, struct hosts *hosts,
                  const struct cards *cards, char *why)
{
    if (hosts->count == 0) {
        if (cards->count > 0)
            memcpy(shape->rdma, cards->list[0].address, sizeof(shape->rdma));
        snprintf(why, CARDS_WHY_MAX, "%s", cards->why);
        return cards->count > 0;
    }
    for (unsigned i = 0; i < hosts->count; i++)
        if (cards[i].count == 0) {
            snprintf(why, CARDS_WHY_MAX, "%s: %s", hosts->list[i].name,
                     cards[i].why);
            return false;
        }
    for (unsigned n = 0; n < cards[0].count; n++)
        if (choose_in(hosts, cards, cards[0].list[n].address,
                      cards[0].list[n].prefix_bits))
            return true;
    if (choose_in(hosts, cards, NULL, 128))
        return true;
    cards_drop(shape, hosts);
    snprintf(why, CARDS_WHY_MAX,
             "the hosts' cards share no IP network -> name the hosts by their "
             "cards' addresses");
    return false;
}

/* --- Further cards --- */

static bool is_private(uint32_t address)
{
    uint32_t bits = ntohl(address);

    return bits >> 24 == 10 || bits >> 20 == 0xac1 || bits >> 16 == 0xc0a8;
}

static const struct cards_link *first_link(const struct hosts_host *host,
                                           const struct cards *cards)
{
    uint32_t address =
        inet_addr(host->rdma[0] != '\0' ? host->rdma : host->address);

    for (unsigned i = 0; i < cards->nlinks; i++)
        if (cards->links[i].nic.address == address)
            return &cards->links[i];
    return NULL;
}

static bool is_like_first(const struct hosts_host *host,
                          const struct cards *cards,
                          const struct cards_link *link)
{
    const struct cards_link *first = first_link(host, cards);
    bool has_transport = host->rdma[0] == '\0';

    for (unsigned i = 0; i < cards->count; i++)
        has_transport |= inet_addr(cards->list[i].address) == link->nic.address;
    return first != NULL && has_transport &&
           strcmp(link->kind, first->kind) == 0 &&
           (link == first || strcmp(link->nic.name, first->nic.name) != 0) &&
           (is_private(link->nic.address) || !is_private(first->nic.address));
}

/* True if all hosts have such a card in a link's network. An address that two
 * hosts have, as a bridge for containers does, leads nowhere. */
static bool is_shared(const struct hosts *hosts, const struct cards *cards,
                      const struct cards_link *link)
{
    for (unsigned i = 0; i < hosts->count; i++) {
        bool has = false;

        for (unsigned n = 0; n < cards[i].nlinks; n++) {
            const struct cards_link *other = &cards[i].links[n];

            if (other != link && other->nic.address == link->nic.address)
                return false;
            has = has || (nic_reaches(&link->nic, other->nic.address) &&
                          is_like_first(&hosts->list[i], &cards[i], other));
        }
        if (!has)
            return false;
    }
    return true;
}

/* True if the user has chosen the host's network, and has named no other. */
static bool is_given_by_address(const struct hosts_host *host)
{
    const char *at = strrchr(host->name, '@');

    return strcmp(at != NULL ? at + 1 : host->name, host->address) == 0 &&
           env_text(ENV_CARDS) == NULL;
}

bool cards_forget_further(const struct hosts *hosts, struct cards *cards,
                          const char *address)
{
    for (unsigned i = 0; i < hosts->count; i++) {
        struct cards_link *end = cards[i].links + cards[i].nlinks;

        for (struct cards_link *at = cards[i].links; at < end; at++)
            if (at->nic.address == inet_addr(address) &&
                at != first_link(&hosts->list[i], &cards[i])) {
                memmove(at, at + 1, (size_t)(end - at - 1) * sizeof(*at));
                cards[i].nlinks--;
                return true;
            }
    }
    return false;
}

bool cards_choose_further(struct hosts *hosts, const struct cards *cards)
{
    bool has_changed = false;

    for (unsigned i = 0; i < hosts->count; i++) {
        struct hosts_host *host = &hosts->list[i];
        const struct cards_link *first = first_link(host, &cards[i]);
        char list[NIC_LIST_BYTES] = "";

        if (first == NULL || is_given_by_address(host))
            continue;
        nic_list_add(list, first->nic.address);
        for (const struct cards_link *at = cards[i].links;
             at < cards[i].links + cards[i].nlinks; at++)
            if (at != first && nic_is_wanted(&at->nic) &&
                is_like_first(host, &cards[i], at) &&
                is_shared(hosts, cards, at))
                nic_list_add(list, at->nic.address);
        if ((strchr(list, ',') == NULL && host->cards[0] == '\0') ||
            strcmp(list, host->cards) == 0)
            continue;
        memcpy(host->cards, list, sizeof(list));
        has_changed = true;
    }
    return has_changed;
}

void cards_drop(struct deploy_shape *shape, struct hosts *hosts)
{
    shape->rdma[0] = '\0';
    for (unsigned i = 0; i < hosts->count; i++)
        hosts->list[i].rdma[0] = '\0';
}
