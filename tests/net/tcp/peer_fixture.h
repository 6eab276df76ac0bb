/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An endpoint of provider "capstan-tcp", and a plain socket that plays its peer
 * and sends frames of its own making.
 */
#ifndef TESTS_NET_TCP_PEER_FIXTURE_H
#define TESTS_NET_TCP_PEER_FIXTURE_H

#include "base/err.h"
#include "base/rng.h"
#include "net/tcp/tcp.h"
#include "tests/base/unit.h"
#include "tests/net/kit.h"

#include <CUnit/Basic.h>
#include <CUnit/CUnit.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define OPEN_BYTES 8192u /* registered, between two pages that are not */
#define GUARD 4096u

static struct kit_end end;
static char memory[GUARD + OPEN_BYTES + GUARD];
static struct net_mr *mr;
static struct net_remote remote;
static struct sockaddr_in own; /* the name that the peer says */

#define NUMBER_BYTES sizeof(own.sin_zero)

static int listener = -1;

/* It has an address at which it can be called too. */
static inline void name_peer(void)
{
    const struct timeval patience = {.tv_sec = 20};
    socklen_t len = sizeof(own);

    listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    own = (struct sockaddr_in){.sin_family = AF_INET,
                               .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    CU_ASSERT_EQUAL_FATAL(bind(listener, (struct sockaddr *)&own, sizeof(own)),
                          0);
    CU_ASSERT_EQUAL_FATAL(listen(listener, 8), 0);
    setsockopt(listener, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience));
    getsockname(listener, (struct sockaddr *)&own, &len);
    memset(own.sin_zero, 55, NUMBER_BYTES);
}

static inline void open_end(unsigned access)
{
    if (listener < 0)
        name_peer();
    CU_ASSERT_EQUAL_FATAL(kit_open(&end, "capstan-tcp", NULL, 8), 0);
    memset(memory, 7, sizeof(memory));
    CU_ASSERT_EQUAL_FATAL(net_mr_reg(end.net, memory + GUARD, OPEN_BYTES,
                                     NET_MEM_HOST, access, &mr),
                          0);
    net_mr_remote(end.net, mr, &remote);
}

static inline void poll_end(void)
{
    for (unsigned i = 0; i < 20; i++)
        net_poll(end.net);
}

/* --- The peer --- */

static inline int call_end(void)
{
    struct sockaddr_in to;
    size_t len = sizeof(to);
    int on = 1, fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    CU_ASSERT_EQUAL_FATAL(net_name(end.net, &to, &len), 0);
    CU_ASSERT_EQUAL_FATAL(connect(fd, (struct sockaddr *)&to, sizeof(to)), 0);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    return fd;
}

struct frame {
    uint32_t kind;
    uint64_t len, key, addr;
    size_t follow; /* bytes behind the head */
};

static inline size_t put(char *at, const struct frame *frame, char fill)
{
    const struct tcp_head head = {.magic = htole32(TCP_MAGIC),
                                  .kind = htole32(frame->kind),
                                  .len = htole64(frame->len),
                                  .key = htole64(frame->key),
                                  .addr = htole64(frame->addr)};

    memcpy(at, &head, sizeof(head));
    memset(at + sizeof(head), fill, frame->follow);
    return sizeof(head) + frame->follow;
}

static inline size_t put_hello(char *at)
{
    const struct frame hello = {
        .kind = TCP_HELLO, .len = sizeof(own), .follow = sizeof(own)};
    size_t len = put(at, &hello, 0);

    memcpy(at + len - sizeof(own), &own, sizeof(own));
    return len;
}

static inline void say(int fd, const struct frame *frame, char fill)
{
    char bytes[3 * OPEN_BYTES];
    size_t len = put(bytes, frame, fill);

    CU_ASSERT_EQUAL(send(fd, bytes, len, MSG_NOSIGNAL), (ssize_t)len);
}

static inline int call_and_greet(void)
{
    char bytes[128];
    int fd = call_end();
    size_t len = put_hello(bytes);

    CU_ASSERT_EQUAL(send(fd, bytes, len, MSG_NOSIGNAL), (ssize_t)len);
    return fd;
}

#endif
