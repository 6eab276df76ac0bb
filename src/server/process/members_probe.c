/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: open an endpoint as a client does, and PING targets from all
 * over the list. The JOIN before each PING compares the lists.
 */
#include "server/process/members_probe.h"

#include "base/err.h"
#include "base/log.h"
#include "rpc/rpc.h"

#include <stdio.h>
#include <sys/random.h>

#define ASKED_MAX 32u
#define PATIENCE_NS (2 * NS_PER_SEC)

struct probe {
    struct net *net;
    struct rpc *rpc;
    struct rpc_call calls[ASKED_MAX];
    unsigned asked, ended, confirmed;
    bool needs_one; /* one confirmation is enough */
    const struct rpc_call *refused;
};

static int probe_open(struct probe *probe, const struct cluster *cluster,
                      const struct auth_secret *secret)
{
    const char *node = cluster->targets[0]->server->node;
    struct net_config net = {.provider = cluster->provider,
                             .toward = &node,
                             .toward_count = 1,
                             .message_max = PROTO_MESSAGE_MAX,
                             .receives = ASKED_MAX,
                             .recv = rpc_receive,
                             .recv_ctx = &probe->rpc,
                             .clock = clock_real()};
    struct rpc_config rpc = {
        .clock = clock_real(), .cluster = cluster, .secret = secret};
    int rc;

    if (getrandom(&rpc.client, sizeof(rpc.client), 0) != sizeof(rpc.client))
        return -EIO;
    rpc.client |= 1;
    rc = net_open(&net_real, &net, &probe->net);
    if (rc != 0)
        return rc;
    rpc.net = probe->net;
    rc = rpc_create(&rpc, &probe->rpc);
    if (rc != 0)
        net_close(probe->net);
    return rc;
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct probe *probe = call->ctx;

    probe->ended++;
    probe->confirmed += rc == 0;
    if (rc == -ERR_CLUSTER)
        probe->refused = call;
}

static enum members_verdict verdict_of(const struct probe *probe)
{
    if (probe->refused != NULL)
        return MEMBERS_REFUSED;
    return probe->confirmed > (probe->needs_one ? 0 : probe->asked / 2)
               ? MEMBERS_CONFIRMED
               : MEMBERS_UNKNOWN;
}

static void ask(struct probe *probe, const struct cluster *cluster,
                uint64_t patience_ns)
{
    static const union proto_req ping;
    uint64_t deadline_ns = clock_now(clock_real()) + patience_ns;
    size_t count = cluster->ntargets;

    probe->asked = count < ASKED_MAX ? (unsigned)count : ASKED_MAX;
    for (unsigned i = 0; i < probe->asked; i++) {
        probe->calls[i] = (struct rpc_call){
            .target = cluster->target_ids[i * count / probe->asked],
            .opcode = PROTO_OP_ping,
            .req = &ping,
            .deadline_ns = deadline_ns,
            .done = answered,
            .ctx = probe};
        rpc_call_start(probe->rpc, &probe->calls[i]);
    }
    while (probe->ended < probe->asked && verdict_of(probe) == MEMBERS_UNKNOWN)
        if (rpc_poll(probe->rpc) == 0) {
            uint64_t next_ns = rpc_next_timer(probe->rpc);

            net_wait(probe->net, next_ns < deadline_ns ? next_ns : deadline_ns);
        }
}

static enum members_verdict run(struct probe *probe,
                                const struct cluster *cluster,
                                const struct auth_secret *secret,
                                uint64_t patience_ns)
{
    int rc = probe_open(probe, cluster, secret);

    if (rc != 0) {
        log_warn("cannot ask other servers for their targets: %s",
                 err_text(rc));
        return MEMBERS_UNKNOWN;
    }
    ask(probe, cluster, patience_ns);
    rpc_destroy(&probe->rpc);
    net_close(probe->net);
    return verdict_of(probe);
}

enum members_verdict members_probe(const struct cluster *cluster,
                                   const struct auth_secret *secret,
                                   char text[PROTO_TEXT_MAX])
{
    struct probe probe = {};
    enum members_verdict verdict = run(&probe, cluster, secret, PATIENCE_NS);

    if (verdict == MEMBERS_REFUSED)
        snprintf(text, PROTO_TEXT_MAX, "%s", probe.refused->text);
    return verdict;
}

bool members_probe_any(const struct cluster *cluster, uint64_t patience_ns)
{
    struct probe probe = {.needs_one = true};

    return run(&probe, cluster, nullptr, patience_ns) == MEMBERS_CONFIRMED;
}
