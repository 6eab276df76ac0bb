/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ports are chosen at random outside the range from which the kernel takes
 * those of outgoing connections: one of them could hold the port of a server
 * that is being restarted, and a client that calls a port of that range while
 * nothing listens may reach itself. All are held until all are known, so that
 * they differ; then they are let go, and another process may take one before
 * our server does. The server then says so (its exit status) and `up` writes
 * the file anew.
 */
#include "admin/deploy/ports.h"

#include <netinet/in.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/textfile.h"
#include "console/tool.h"

#define PORT_FIRST 10000u
#define PORT_LAST 65535u
#define PORTS_ENOUGH 2000u
#define PORTS_SPARE 4000u /* copies that move take those after the highest */
#define PORT_TRIES 20

/* Find a range of ports that no outgoing connection gets: most of those between
 * 10000 and the kernel's range, or those above it.
 * @return false if there are too few. */
static bool quiet_range(unsigned *first_out, unsigned *count_out)
{
    unsigned low = 0, high = 0;
    int n = textfile_scan("/proc/sys/net/ipv4/ip_local_port_range", "%u %u",
                          &low, &high);

    if (n != 2 || high > PORT_LAST)
        return false;
    if (low >= PORT_FIRST + PORTS_ENOUGH) {
        *first_out = PORT_FIRST;
        *count_out = low - PORT_FIRST;
        if (*count_out >= PORTS_ENOUGH + PORTS_SPARE)
            *count_out -= PORTS_SPARE;
        return true;
    }
    *first_out = high + 1;
    *count_out = PORT_LAST - high;
    return *count_out >= PORTS_ENOUGH;
}

/* Bind a loopback port. @param port  0: any. @return the socket, or -1. */
static int bind_port(unsigned port, unsigned *port_out)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons((uint16_t)port),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(address);
    int fd;

    fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return -1;
    if (bind(fd, (struct sockaddr *)&address, len) != 0 ||
        getsockname(fd, (struct sockaddr *)&address, &len) != 0) {
        close(fd);
        return -1;
    }
    *port_out = ntohs(address.sin_port);
    return fd;
}

/* Hold a free loopback port. @return a socket, or -1. */
static int hold_port(unsigned *port_out)
{
    unsigned first, count;
    uint32_t random;
    int fd = -1;

    for (int i = 0; i < PORT_TRIES && fd < 0; i++) {
        if (!quiet_range(&first, &count) ||
            getrandom(&random, sizeof(random), 0) != (ssize_t)sizeof(random))
            break;
        fd = bind_port(first + random % count, port_out);
    }
    return fd >= 0 ? fd : bind_port(0, port_out);
}

int ports_find(unsigned *ports, unsigned count)
{
    int fds[PORTS_MAX];
    unsigned n;

    for (n = 0; n < count; n++) {
        fds[n] = hold_port(&ports[n]);
        if (fds[n] < 0) {
            tool_error("127.0.0.1", "no free port: %m");
            break;
        }
    }
    for (unsigned i = 0; i < n; i++)
        close(fds[i]);
    return n == count ? 0 : -1;
}
