/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks that this host can use the cluster's RDMA. A server's host must. So
 * must every host where the provider is verbs. Another host may have no device,
 * since it uses TCP then; but a device that it has should work.
 */
#include "admin/check/check.h"

#include <netdb.h>
#include <string.h>

#include "base/rdma.h"
#include "admin/deploy/cards.h"
#include "admin/deploy/cluster_file.h"

static bool add(struct check *check, const struct rdma_fault *fault)
{
    check_add(check, fault->remedy, "%s", fault->text);
    return false;
}

bool check_rdma_host(struct check *check, const char *address, uint64_t pinned)
{
    struct rdma_fault fault = {"", ""};
    bool is_well = true;

    if (!rdma_check_port(address, &fault))
        is_well = add(check, &fault);
    if (!rdma_check_pinning(pinned, &fault))
        is_well = add(check, &fault);
    if (!cards_check_library(&fault))
        is_well = add(check, &fault);
    return is_well;
}

/* Resolve a node to a numeric address; an unknown name stays as it is. */
static const char *look_up(const char *node, char digits[NI_MAXHOST])
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *list;
    int rc = getaddrinfo(node, NULL, &hints, &list);

    if (rc != 0)
        return node;
    rc = getnameinfo(list->ai_addr, list->ai_addrlen, digits, NI_MAXHOST, NULL,
                     0, NI_NUMERICHOST);
    freeaddrinfo(list);
    return rc == 0 ? digits : node;
}

/* Check RDMA for a server of this host. The memlock limit for its targets is
 * checked only with `capstan up`, whose servers inherit ours. */
static bool check_server(struct check *check,
                         const struct capstan_session *session,
                         const struct check_server *server,
                         uint64_t for_session)
{
    const char *node = server->node;
    struct capstan_target target;
    char digits[NI_MAXHOST];
    unsigned targets = 0;

    for (size_t i = 0; i < check->targets; i++) {
        capstan_target_info(session, i, &target);
        if (strcmp(target.server, server->name) != 0)
            continue;
        targets++;
        if (capstan_target_rdma(session, i) != NULL)
            node = capstan_target_rdma(session, i);
    }
    return check_rdma_host(check, look_up(node, digits),
                           check->running == 0 &&
                                   deploy_is_cluster_file(check->file)
                               ? targets * RDMA_PIN_TARGET
                               : for_session);
}

void check_rdma(struct check *check, const struct capstan_session *session,
                const struct check_server *servers, size_t count)
{
    const char *provider = capstan_session_rdma_provider(session), *why;
    bool uses_rdma = capstan_session_uses_rdma(session, &why);
    uint64_t for_session = uses_rdma ? 0 : RDMA_PIN_SESSION;
    struct rdma_port ports[RDMA_PORTS_MAX];
    bool has_server = false;

    snprintf(check->why_tcp, sizeof(check->why_tcp), "%s", why);
    if (!rdma_is_verbs(provider != NULL ? provider
                                        : capstan_session_provider(session)))
        return;
    for (size_t i = 0; i < count; i++)
        if (servers[i].is_here) {
            has_server = true;
            if (!check_server(check, session, &servers[i], for_session))
                break;
        }
    if (!has_server && !uses_rdma && rdma_list_ports(ports) > 0)
        check_rdma_host(check, NULL, for_session);
}
