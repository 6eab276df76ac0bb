/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A caller's challenge names the address that it has called. Both sides' proofs
 * cover it, and a server takes only one with its own address. So a process on a
 * stopped server's port can neither pass a caller's proof on, nor get an answer
 * that the caller accepts.
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "net/real.h"

#include <stdio.h>

void challenge_make(const struct rpc_link *link, struct auth_challenge *out)
{
    *out = (struct auth_challenge){.place = (uint8_t)(link->address >> 16)};
    memcpy(out->nonce, link->nonce, sizeof(out->nonce));
    snprintf(out->node, sizeof(out->node), "%s", link_node(link));
    snprintf(out->service, sizeof(out->service), "%s", link->target->service);
}

/* Two cluster files may spell a node differently. @return as net_reaches(). */
static int check_node(const struct cluster_server *own, const char *node)
{
    int rc;

    if (strcmp(node, own->node) == 0 ||
        (own->rdma != NULL && strcmp(node, own->rdma) == 0))
        return 0;
    rc = net_reaches(node, own->node);
    return rc != 0 && own->rdma != NULL ? net_reaches(node, own->rdma) : rc;
}

int challenge_check(const struct cluster_target *own, const char *cards,
                    const struct auth_challenge *got, char text[PROTO_TEXT_MAX])
{
    int rc = -EHOSTUNREACH;

    if (got->node[sizeof(got->node) - 1] == '\0' &&
        strncmp(got->service, own->service, sizeof(got->service) - 1) == 0 &&
        (got->place == 0 || got->place == own->copy + 1))
        rc = nic_list_has(cards, got->node)
                 ? 0
                 : check_node(own->server, got->node);
    snprintf(text, PROTO_TEXT_MAX,
             "the call came to %.48s:%.32s: it was relayed, or the cluster "
             "files differ",
             own->server->node, own->service);
    return rc == 0 ? 0 : rc == -EAGAIN ? -ERR_BUSY : -EACCES;
}
