/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The server of `capstan check --fabric`. It prints its address as its verdict,
 * answers one request after the other, and ends on request or by an alarm.
 *
 * It has no data but the byte that a caller names, so it needs no
 * authentication.
 */
#include "admin/check/fabric.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "net/real.h"
#include "admin/check/fabric_link.h"
#include "admin/deploy/agents.h"
#include "admin/deploy/ports.h"
#include "console/tool.h"

#define LAST_NS (100 * NS_PER_MS) /* for the last reply to leave */

struct server {
    struct fabric_link link;
    char *written, *read; /* apart, so that filling them is not timed */
    struct net_mr *written_mr, *read_mr;
    struct fabric_message caller; /* the last one's name */
    uint64_t peer;
    uint64_t step_ns; /* after it, the client is taken for dead */
};

static int find_caller(struct server *server,
                       const struct fabric_message *request)
{
    int rc;

    if (request->name_len == 0 || request->name_len > NET_NAME_MAX ||
        request->length > FABRIC_BYTES)
        return -EINVAL;
    if (request->name_len == server->caller.name_len &&
        memcmp(request->name, server->caller.name, request->name_len) == 0)
        return 0;
    rc = net_peer_insert(server->link.net, request->name, request->name_len,
                         &server->peer);
    if (rc == 0)
        server->caller = *request;
    return rc;
}

/* Do a request's RMA, and reply. Like a target, it replies to a write without
 * waiting for it, if the provider promises to keep that order. */
static void answer(struct server *server, struct fabric_message *request)
{
    struct fabric_link *link = &server->link;
    uint64_t until_ns = tool_now_ns() + server->step_ns;
    struct fabric_ops *moving = NULL;

    request->rc = 0;
    if (request->verb == FABRIC_WRITE) {
        if ((uint8_t)server->written[0] != request->byte)
            memset(server->written, request->byte, FABRIC_BYTES);
        moving = fabric_start(link, server->peer, request, server->written,
                              server->written_mr);
    } else if (request->verb == FABRIC_READ) {
        moving = fabric_start(link, server->peer, request, server->read,
                              server->read_mr);
    }
    if (request->verb == FABRIC_READ ||
        (request->verb == FABRIC_WRITE &&
         !net_caps(link->net)->send_after_write)) {
        request->rc = fabric_wait(link, moving, until_ns);
        moving = NULL;
    }
    if (request->verb == FABRIC_READ && request->rc == 0 &&
        request->byte != 0 &&
        !fabric_is_filled(server->read, request->length, request->byte))
        request->rc = -EBADMSG;
    fabric_wait(link, fabric_start(link, server->peer, request, NULL, NULL),
                until_ns);
    if (moving != NULL)
        fabric_wait(link, moving, until_ns);
}

static int make_buffer(struct server *server, char **memory_out,
                       struct net_mr **mr_out)
{
    *memory_out = mem_pages(FABRIC_BYTES);
    if (*memory_out == NULL)
        return -ENOMEM;
    memset(*memory_out, 0, FABRIC_BYTES);
    return net_mr_reg(server->link.net, *memory_out, FABRIC_BYTES, NET_MEM_HOST,
                      NET_LOCAL, mr_out);
}

static int start(struct server *server, const struct fabric_end *end)
{
    struct net_config config = {
        .provider = end->provider, .toward = &end->node, .toward_count = 1};
    char node[NI_MAXHOST], service[16];
    unsigned port;
    int rc;

    if (!net_source_find(&config, node)) {
        tool_error(end->node, "no route leads there");
        return -EHOSTUNREACH;
    }
    if (ports_find(&port, 1) != 0)
        return -EADDRINUSE;
    snprintf(service, sizeof(service), "%u", port);
    config.node = node;
    config.service = service;
    net_prepare_server(end->provider);
    rc = fabric_open(&server->link, config);
    if (rc == 0)
        rc = make_buffer(server, &server->written, &server->written_mr);
    if (rc == 0)
        rc = make_buffer(server, &server->read, &server->read_mr);
    if (rc != 0) {
        tool_error(node, "%s",
                   server->link.why[0] != '\0' ? server->link.why
                                               : err_text(rc));
        return rc;
    }
    printf(AGENTS_VERDICT "at %s %s\n", node, service);
    return fflush(stdout);
}

int fabric_serve(const struct fabric_end *end)
{
    static struct server server;
    struct fabric_message request = {.verb = FABRIC_PING};

    alarm((unsigned)end->wait_sec);
    server.step_ns = end->wait_sec * NS_PER_SEC / 25;
    if (start(&server, end) != 0)
        return TOOL_FAILED;
    while (request.verb != FABRIC_DIE &&
           fabric_receive(&server.link,
                          tool_now_ns() + end->wait_sec * NS_PER_SEC,
                          &request) == 0)
        if (find_caller(&server, &request) == 0)
            answer(&server, &request);
    fabric_receive(&server.link, tool_now_ns() + LAST_NS, &request);
    _exit(TOOL_OK); /* nothing is closed, as after a crash */
}
