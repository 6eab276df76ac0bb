/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/nic.h"

#include "base/env.h"
#include "base/numa_pin.h"

#include <arpa/inet.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <linux/ethtool.h>
#include <linux/if.h>
#include <linux/rtnetlink.h>
#include <linux/sockios.h>

#include <ifaddrs.h>

/* --- Lists --- */

const char *nic_text(uint32_t address, char text_out[NIC_TEXT_MAX])
{
    inet_ntop(AF_INET, &address, text_out, NIC_TEXT_MAX);
    return text_out;
}

bool nic_list_has(const char *list, const char *item)
{
    for (size_t len; *list != '\0'; list += len + (list[len] == ',')) {
        len = strcspn(list, ",");
        if (len == strlen(item) && memcmp(list, item, len) == 0)
            return true;
    }
    return false;
}

unsigned nic_list_parse(const char *list, uint32_t addresses_out[NIC_LIST_MAX])
{
    for (unsigned n = 0; n < NIC_LIST_MAX; n++) {
        size_t len = strcspn(list, ",");
        char text[NIC_TEXT_MAX] = "";

        memcpy(text, list, len < sizeof(text) ? len : 0);
        if (inet_pton(AF_INET, text, &addresses_out[n]) != 1 ||
            addresses_out[n] == 0 || nic_list_has(list + len, text))
            return 0;
        if (list[len] == '\0')
            return n + 1;
        list += len + 1;
    }
    return 0;
}

void nic_list_add(char list[NIC_LIST_BYTES], uint32_t address)
{
    uint32_t all[NIC_LIST_MAX];
    char text[NIC_TEXT_MAX];
    size_t len = strlen(list);

    if (nic_list_parse(list, all) < NIC_LIST_MAX)
        snprintf(list + len, NIC_LIST_BYTES - len, "%s%s", len > 0 ? "," : "",
                 nic_text(address, text));
}

/* --- Interfaces --- */

static bool ask(const struct nic *nic, unsigned long what,
                struct ifreq *request)
{
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool is_told;

    if (fd < 0)
        return false;
    memcpy(request->ifr_name, nic->name, IFNAMSIZ - 1);
    is_told = ioctl(fd, what, request) == 0;
    close(fd);
    return is_told;
}

/* Return the index of the interface by which a packet would leave, or 0. */
static unsigned find_route(uint32_t from, uint32_t to)
{
    struct {
        struct nlmsghdr head;
        struct rtmsg route;
        struct {
            struct rtattr head;
            uint32_t value;
        } fields[64];
    } message = {
        {.nlmsg_len = NLMSG_LENGTH(sizeof(struct rtmsg)) + 2 * RTA_LENGTH(4),
         .nlmsg_type = RTM_GETROUTE,
         .nlmsg_flags = NLM_F_REQUEST},
        {.rtm_family = AF_INET, .rtm_dst_len = 32, .rtm_src_len = 32},
        {{{RTA_LENGTH(4), RTA_SRC}, from}, {{RTA_LENGTH(4), RTA_DST}, to}}};
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    unsigned index = 0;
    long len = 0;

    if (fd < 0)
        return 0;
    if (send(fd, &message, message.head.nlmsg_len, 0) > 0)
        len = recv(fd, &message, sizeof(message), MSG_DONTWAIT);
    close(fd);
    if (message.head.nlmsg_type != RTM_NEWROUTE)
        return 0;
    len -= (long)NLMSG_LENGTH(sizeof(struct rtmsg));
    for (struct rtattr *at = (void *)message.fields; RTA_OK(at, len);
         at = RTA_NEXT(at, len))
        if (at->rta_type == RTA_OIF)
            memcpy(&index, RTA_DATA(at), sizeof(index));
    return index;
}

/* False for a second address of one interface, and for an interface whose packets
 * leave by another: that happens in one network without rules by source. */
static bool is_own_way(const struct nics *all, const struct nic *nic)
{
    uint32_t neighbor = ntohl(nic->address & nic->mask) + 1;
    unsigned rivals = 0, index = 0;
    struct ifreq own = {0};

    for (const struct nic *at = all->list; at < all->list + all->count; at++) {
        if (at == nic || !nic_reaches(nic, at->address))
            continue;
        if (strcmp(at->name, nic->name) == 0 && at < nic)
            return false;
        rivals++;
    }
    if (rivals == 0 || !nic->is_up)
        return true;
    /* Our own addresses lead to loopback, which has index 1. */
    for (unsigned i = 0; i < rivals + 2 && index <= 1; i++)
        index = find_route(nic->address, htonl(neighbor + i));
    return ask(nic, SIOCGIFINDEX, &own) && index == (unsigned)own.ifr_ifindex;
}

static uint32_t address_of(const struct sockaddr *address)
{
    return ((const struct sockaddr_in *)address)->sin_addr.s_addr;
}

void nic_find_all(struct nics *nics_out)
{
    struct nics all = {.count = 0};
    struct ifaddrs *list;

    nics_out->count = 0;
    if (getifaddrs(&list) != 0)
        return;
    for (struct ifaddrs *at = list; at != NULL && all.count < NICS_MAX;
         at = at->ifa_next) {
        struct nic *nic = &all.list[all.count];

        if (at->ifa_addr == NULL || at->ifa_addr->sa_family != AF_INET ||
            (at->ifa_flags & IFF_LOOPBACK) != 0)
            continue;
        *nic = (struct nic){.address = address_of(at->ifa_addr),
                            .mask = address_of(at->ifa_netmask),
                            .numa = -1,
                            .is_up = (at->ifa_flags & IFF_RUNNING) != 0};
        snprintf(nic->name, sizeof(nic->name), "%.*s",
                 (int)strcspn(at->ifa_name, ":"), at->ifa_name);
        all.count++;
    }
    freeifaddrs(list);
    for (unsigned i = 0; i < all.count; i++)
        if (is_own_way(&all, &all.list[i]))
            nics_out->list[nics_out->count++] = all.list[i];
}

bool nic_is_up(const struct nic *nic)
{
    struct ifreq request = {0};

    return ask(nic, SIOCGIFFLAGS, &request) &&
           (request.ifr_flags & IFF_RUNNING) != 0;
}

void nic_kind(const struct nic *nic, char kind_out[NIC_KIND_MAX])
{
    struct ethtool_drvinfo info = {.cmd = ETHTOOL_GDRVINFO};
    struct ethtool_cmd link = {.cmd = ETHTOOL_GSET};

    ask(nic, SIOCETHTOOL, &(struct ifreq){.ifr_data = (void *)&info});
    ask(nic, SIOCETHTOOL, &(struct ifreq){.ifr_data = (void *)&link});
    snprintf(kind_out, NIC_KIND_MAX, "%.*s/%u", (int)strcspn(info.driver, " "),
             info.driver, (unsigned)link.speed_hi << 16 | link.speed);
}

/* --- The choice --- */

bool nic_is_wanted(const struct nic *nic)
{
    const char *wanted = env_text(ENV_CARDS);
    char text[128];
    bool is_named = false;
    glob_t found;

    if (wanted == NULL || nic_list_has(wanted, nic->name) ||
        nic_list_has(wanted, nic_text(nic->address, text)))
        return true;
    snprintf(text, sizeof(text), "/sys/class/net/%s/device/infiniband/*",
             nic->name);
    if (glob(text, 0, NULL, &found) != 0)
        return false;
    for (size_t i = 0; i < found.gl_pathc; i++)
        is_named |= nic_list_has(wanted, strrchr(found.gl_pathv[i], '/') + 1);
    globfree(&found);
    return is_named;
}

const struct nic *nic_choose(const struct nics *nics, unsigned turn)
{
    enum { UP = 1, NEAR = 2, WANTED = 4 };
    const struct nic *best[NICS_MAX];
    int numa = numa_node_of_affinity();
    unsigned count = 0, top = UP;

    for (unsigned i = 0; i < nics->count; i++) {
        const struct nic *nic = &nics->list[i];
        unsigned score = UP | (numa >= 0 && nic->numa == numa ? NEAR : 0) |
                         (nic_is_wanted(nic) ? WANTED : 0);

        if (!nic->is_up || score < top)
            continue;
        count = score > top ? 0 : count;
        top = score;
        best[count++] = nic;
    }
    if (count == 0)
        return NULL;
    /* Launchers may deal ranks to the nodes in turn: one then has all even ones. */
    if ((top & NEAR) != 0 && count % 2 == 0)
        turn += turn / count;
    return best[turn % count];
}

/* The innermost launcher's variable comes first. */
unsigned nic_turn(void)
{
    static const char *const names[] = {
        "LOCAL_RANK", "OMPI_COMM_WORLD_LOCAL_RANK", "MPI_LOCALRANKID",
        "PALS_LOCAL_RANKID", "SLURM_LOCALID"};
    uint32_t rank;

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const char *text = getenv(names[i]);

        if (text != NULL && env_parse_number(text, 0, UINT32_MAX, &rank))
            return rank;
    }
    return (unsigned)getpid();
}
