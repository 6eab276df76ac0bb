/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The files are those of the kernel's
 * Documentation/ABI/stable/sysfs-class-infiniband. A RoCE port names its
 * network interfaces beside its GIDs, VLANs and bonds included. An InfiniBand
 * port's interface is one of the same PCI device, with the port's number.
 */
#include "base/rdma.h"

#include "base/textfile.h"

#include <dirent.h>
#include <ifaddrs.h>
#include <linux/capability.h>
#include <netdb.h>
#include <netinet/in.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#ifndef RDMA_ROOT /* tests have another */
#define RDMA_ROOT ""
#endif
#define DEVICES RDMA_ROOT "/sys/class/infiniband"
#define MANAGER RDMA_ROOT "/dev/infiniband/rdma_cm"
#define STATUS RDMA_ROOT "/proc/self/status"

#define PATH_BYTES 512
#define LINE_BYTES 64
#define GIDS_MAX 32
#define STATE_ACTIVE 4
#define NODE_RNIC 4

struct listing {
    struct rdma_port *ports;
    unsigned count;
    struct ifaddrs *interfaces;
};

bool rdma_is_verbs(const char *provider)
{
    return strncmp(provider, "verbs", 5) == 0;
}

bool rdma_has_ip_cards(const char *provider)
{
    return rdma_is_verbs(provider) ||
           (!rdma_is_card(provider) && strcmp(provider, "shm") != 0);
}

bool rdma_is_card(const char *provider)
{
    static const char *const cards[] = {"verbs", "efa", "cxi", "psm", "opx"};

    for (size_t i = 0; i < sizeof(cards) / sizeof(cards[0]); i++)
        if (strncmp(provider, cards[i], strlen(cards[i])) == 0)
            return true;
    return false;
}

/* Read the first line of a file, or "". */
[[gnu::format(printf, 2, 3)]] static const char *
read_line(char line[LINE_BYTES], const char *format, ...)
{
    char path[PATH_BYTES];
    va_list args;

    va_start(args, format);
    vsnprintf(path, sizeof(path), format, args);
    va_end(args);
    textfile_read(path, line, LINE_BYTES);
    line[strcspn(line, "\n")] = '\0';
    return line;
}

/* --- Ports --- */

static bool is_interface_of(const struct rdma_port *port, const char *name)
{
    char line[LINE_BYTES];

    for (unsigned i = 0; i < GIDS_MAX; i++)
        if (strcmp(read_line(line, DEVICES "/%s/ports/%u/gid_attrs/ndevs/%u",
                             port->device, port->number, i),
                   name) == 0)
            return true;
    read_line(line, DEVICES "/%s/device/net/%s/dev_port", port->device, name);
    return line[0] != '\0' && (unsigned)atoi(line) + 1 == port->number;
}

static unsigned count_bits(const void *mask, size_t len)
{
    unsigned n = 0;

    for (size_t i = 0; i < len; i++)
        n += (unsigned)__builtin_popcount(((const uint8_t *)mask)[i]);
    return n;
}

/* Copy an IP address to the port. @return false if none, or IPv6 link-local. */
static bool take_address(const struct ifaddrs *entry, struct rdma_port *port)
{
    const struct sockaddr_in6 *in6 = (const void *)entry->ifa_addr;
    const struct sockaddr_in6 *mask6 = (const void *)entry->ifa_netmask;
    const struct sockaddr_in *mask = (const void *)entry->ifa_netmask;

    if (entry->ifa_addr == NULL || entry->ifa_netmask == NULL)
        return false;
    if (entry->ifa_addr->sa_family == AF_INET)
        port->prefix_bits = count_bits(&mask->sin_addr, 4);
    else if (entry->ifa_addr->sa_family == AF_INET6 &&
             !IN6_IS_ADDR_LINKLOCAL(&in6->sin6_addr))
        port->prefix_bits = count_bits(&mask6->sin6_addr, 16);
    else
        return false;
    return getnameinfo(entry->ifa_addr,
                       entry->ifa_addr->sa_family == AF_INET ? sizeof(*mask)
                                                             : sizeof(*in6),
                       port->address, sizeof(port->address), NULL, 0,
                       NI_NUMERICHOST) == 0;
}

/* Insert a port, and keep the list sorted by speed. */
static void add(struct listing *list, const struct rdma_port *port)
{
    unsigned i = list->count;

    if (i == RDMA_PORTS_MAX)
        return;
    for (; i > 0 && list->ports[i - 1].gbit_s < port->gbit_s; i--)
        list->ports[i] = list->ports[i - 1];
    list->ports[i] = *port;
    list->count++;
}

/* List a port once for each of its addresses, or once if it has none. */
static void add_addresses(struct listing *list, struct rdma_port *port)
{
    unsigned before = list->count;
    struct rdma_port next;

    read_line(port->interface, DEVICES "/%s/ports/%u/gid_attrs/ndevs/0",
              port->device, port->number);
    for (struct ifaddrs *at = list->interfaces; at != NULL; at = at->ifa_next) {
        next = *port;
        snprintf(next.interface, sizeof(next.interface), "%.*s",
                 (int)strcspn(at->ifa_name, ":"), at->ifa_name);
        if (take_address(at, &next) && is_interface_of(port, next.interface))
            add(list, &next);
    }
    if (list->count == before)
        add(list, port);
}

/*
 * True if the device's driver has shared receive queues on all its cards;
 * irdma, for one, does not. Only the card itself can tell for certain, by
 * ibv_query_device(3).
 */
static bool has_srq(const char *device)
{
    char path[PATH_BYTES], driver[PATH_BYTES];
    const char *name;
    ssize_t len;

    snprintf(path, sizeof(path), DEVICES "/%s/device/driver", device);
    len = readlink(path, driver, sizeof(driver) - 1);
    driver[len > 0 ? len : 0] = '\0';
    name = strrchr(driver, '/');
    return name != NULL &&
           (strcmp(name, "/mlx5_core") == 0 || strcmp(name, "/mlx4_core") == 0);
}

static void add_device(struct listing *list, const char *device)
{
    struct rdma_port port = {.number = 0};
    char line[LINE_BYTES];

    snprintf(port.device, sizeof(port.device), "%.63s", device);
    port.is_iwarp =
        atoi(read_line(line, DEVICES "/%s/node_type", device)) == NODE_RNIC;
    read_line(line, DEVICES "/%s/node_desc", device);
    port.is_software =
        strcmp(line, "rxe") == 0 || strncmp(line, "Software iWARP", 14) == 0;
    port.has_srq = port.is_software || has_srq(device);
    for (port.number = 1; port.number <= RDMA_PORTS_MAX; port.number++) {
        if (*read_line(line, DEVICES "/%s/ports/%u/state", device,
                       port.number) == '\0')
            break;
        port.is_active = atoi(line) == STATE_ACTIVE;
        port.gbit_s = (unsigned)atoi(
            read_line(line, DEVICES "/%s/ports/%u/rate", device, port.number));
        add_addresses(list, &port);
    }
}

unsigned rdma_list_ports(struct rdma_port ports[RDMA_PORTS_MAX])
{
    struct listing list = {.ports = ports};
    struct dirent **names;
    int count = scandir(DEVICES, &names, NULL, alphasort);

    if (count < 0)
        return 0;
    if (count <= 2 || getifaddrs(&list.interfaces) != 0)
        list.interfaces = NULL;
    for (int i = 0; i < count; i++) {
        if (names[i]->d_name[0] != '.')
            add_device(&list, names[i]->d_name);
        free(names[i]);
    }
    free(names);
    if (list.interfaces != NULL)
        freeifaddrs(list.interfaces);
    return list.count;
}

/* Fill in a fault and its remedy. @return false. */
[[gnu::format(printf, 3, 4)]] static bool
fail(struct rdma_fault *fault, const char *remedy, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(fault->text, sizeof(fault->text), format, args);
    va_end(args);
    snprintf(fault->remedy, sizeof(fault->remedy), "%s", remedy);
    return false;
}

static bool fail_down(const struct rdma_port *port, struct rdma_fault *fault)
{
    char remedy[sizeof(fault->remedy)];

    snprintf(remedy, sizeof(remedy),
             "`ip link set %s up`; check the cable, and for InfiniBand that a "
             "subnet manager runs",
             port->interface[0] != '\0' ? port->interface : "INTERFACE");
    return fail(fault, remedy, "port %u of RDMA device %s is down",
                port->number, port->device);
}

bool rdma_check_port(const char *address, struct rdma_fault *fault_out)
{
    struct rdma_port ports[RDMA_PORTS_MAX];
    unsigned count = rdma_list_ports(ports);
    const struct rdma_port *down = NULL;

    if (count == 0)
        return fail(fault_out,
                    "install rdma-core and load the card's driver, until `rdma "
                    "link` shows it",
                    "this host has no RDMA device");
    if (access(MANAGER, R_OK | W_OK) != 0)
        return fail(fault_out,
                    "install rdma-core, or `modprobe rdma_ucm`; pass "
                    "/dev/infiniband to a container",
                    "RDMA device %s cannot be used: " MANAGER ": %m",
                    ports[0].device);
    for (unsigned i = 0; i < count; i++) {
        const struct rdma_port *port = &ports[i];
        bool is_wanted = address == NULL || strcmp(address, port->address) == 0;

        if (port->is_active && is_wanted)
            return true;
        if (!port->is_active &&
            (is_wanted || (down == NULL && port->address[0] == '\0')))
            down = port;
    }
    if (down != NULL)
        return fail_down(down, fault_out);
    return fail(fault_out,
                "name the address of the card's interface: `rdma link` and `ip "
                "address` show it",
                "no RDMA device of this host has the address %s", address);
}

/* --- Pinning --- */

/*
 * Read how much memory is pinned, and whether the limit applies. The kernel
 * compares VmPin with the limit, unless we have CAP_IPC_LOCK.
 */
static void read_status(unsigned long long *pinned_kib_out, bool *is_exempt_out)
{
    FILE *file = fopen(STATUS, "re");
    unsigned long long capabilities = 0;
    char line[256];

    *pinned_kib_out = 0;
    while (file != NULL && fgets(line, sizeof(line), file) != NULL)
        if (sscanf(line, "VmPin: %llu", pinned_kib_out) != 1)
            sscanf(line, "CapEff: %llx", &capabilities);
    if (file != NULL)
        fclose(file);
    *is_exempt_out = (capabilities >> CAP_IPC_LOCK & 1) != 0;
}

bool rdma_check_pinning(uint64_t bytes, struct rdma_fault *fault_out)
{
    unsigned long long pinned_kib;
    struct rlimit limit;
    bool is_exempt;

    if (getrlimit(RLIMIT_MEMLOCK, &limit) != 0)
        return true;
    if (limit.rlim_cur < limit.rlim_max) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_MEMLOCK, &limit);
    }
    if (limit.rlim_max == RLIM_INFINITY)
        return true;
    read_status(&pinned_kib, &is_exempt);
    bytes += pinned_kib << 10;
    if (is_exempt || bytes <= limit.rlim_max)
        return true;
    return fail(fault_out,
                "put '* - memlock unlimited' into /etc/security/limits.conf "
                "and log in again; for a service, LimitMEMLOCK=infinity",
                "locked memory is limited to %llu MiB (ulimit -l), and RDMA "
                "needs %llu MiB",
                (unsigned long long)limit.rlim_max >> 20,
                ((unsigned long long)bytes + (1u << 20) - 1) >> 20);
}
