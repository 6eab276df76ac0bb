/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Makes a call that changes names, and fails it early if its target cannot
 * reach another target that the change needs.
 *
 * Such a target answers "busy" and names the other one. It cannot tell a cut
 * link from a server that is down; a client can, since it reaches the other
 * server. If no copy on a third server can take over, waiting for the deadline
 * is useless.
 *
 * The happy path: each "busy" that names a target is followed by a ping of that
 * target. When it has answered for a while, and is still named, the call fails.
 */
#include "client/session/call.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define GAP_NS (2 * NS_PER_SEC) /* between answers of a target that stays up */
/* The other target may just have come back; a server's link needs some seconds
 * to find it. */
#define PATIENCE_MIN_NS (6 * NS_PER_SEC)
#define PATIENCE_PART 5 /* of the session's timeout, if that is longer */

struct probe {
    struct cli_call ping; /* target 0: none was started */
    uint64_t first_ns;    /* of its answers in a row; 0: there is none */
    uint64_t last_ns;
};

static uint16_t named_target(const struct capstan_session *session,
                             const struct cli_call *call)
{
    const char *at = strstr(call->rpc.text, PROTO_UNREACHED_TEXT);
    uint16_t id = 0;

    if (at != NULL)
        id = (uint16_t)strtoul(at + strlen(PROTO_UNREACHED_TEXT), NULL, 10);
    return cluster_target(session->cluster, id) != NULL ? id : 0;
}

/*
 * Record the last ping's answer, and send the next ping.
 * @return for how long the target has answered.
 */
static uint64_t send_probe(struct capstan_session *session, struct probe *probe,
                           uint16_t id, uint64_t deadline_ns)
{
    uint64_t now = clock_now(session->clock);

    if (probe->ping.target != id) {
        cli_call_stop(session, &probe->ping);
        probe->first_ns = 0;
    } else if (probe->ping.is_done && probe->ping.rc == 0) {
        if (probe->first_ns == 0 || now > probe->last_ns + GAP_NS)
            probe->first_ns = now;
        probe->last_ns = now;
    }
    probe->ping.target = id;
    if (id != 0 && probe->ping.is_done)
        cli_call_start(session, &probe->ping, deadline_ns);
    return probe->first_ns != 0 ? probe->last_ns - probe->first_ns : 0;
}

static bool has_third_server(const struct cluster_target *copy, const char *one,
                             const char *other)
{
    for (; copy != NULL; copy = copy->next)
        if (strcmp(copy->server->name, one) != 0 &&
            strcmp(copy->server->name, other) != 0)
            return true;
    return false;
}

static void give_up_if_cut(struct capstan_session *session,
                           struct cli_call *call, uint16_t id)
{
    const struct cluster_target *from = rpc_reached(session->rpc, call->target);
    const struct cluster_target *to = rpc_reached(session->rpc, id);
    struct cli_call ping = {.target = call->target, .opcode = PROTO_OP_ping};
    const char *one, *other;

    if (from == NULL || to == NULL)
        return;
    one = from->server->name;
    other = to->server->name;
    if (has_third_server(cluster_target(session->cluster, id), one, other) ||
        has_third_server(cluster_target(session->cluster, from->id), one,
                         other))
        return;
    cli_call_stop(session, call);
    call->rc = -EHOSTUNREACH;
    snprintf(call->rpc.text, sizeof(call->rpc.text),
             "server %.60s does not reach server %.60s, which has target %u: "
             "look at the network between their hosts",
             one, other, id);
    /* Its floor makes the server drop the tries that are still on their way. */
    cli_call(session, &ping, cli_deadline(session));
}

int cli_change_call(struct capstan_session *session, struct cli_call *call,
                    uint64_t deadline_ns)
{
    struct probe probe = {.ping = {.opcode = PROTO_OP_ping, .is_done = true}};
    uint64_t patience_ns = session->timeout_ns / PATIENCE_PART;
    unsigned nbusy = 0;
    uint16_t id;
    int rc;

    if (patience_ns < PATIENCE_MIN_NS)
        patience_ns = PATIENCE_MIN_NS;
    cli_call_start(session, call, deadline_ns);
    while (!call->is_done && clock_now(session->clock) <= deadline_ns) {
        cli_turn(session, deadline_ns);
        if (call->is_done || call->rpc.nbusy == nbusy)
            continue;
        nbusy = call->rpc.nbusy;
        id = named_target(session, call);
        if (send_probe(session, &probe, id, deadline_ns) >= patience_ns)
            give_up_if_cut(session, call, id);
    }
    cli_call_stop(session, &probe.ping);
    rc = cli_calls_wait(session, call, 1, deadline_ns, NULL);
    cli_weigh_cred(session);
    return rc;
}
