/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ports: libfabric's endpoints, each with its queue and address vector.
 *
 * One port mostly suffices. But when a link is down for a while, the two ends of
 * a verbs connection may disagree on whether it broke. ofi_rxm at the end that
 * has noticed nothing then rejects every new connection from the same address
 * and process. So the calling side reconnects from a new port. A client closes
 * its old one. A server keeps the one at which it listens, and calls from a
 * second one from then on. Registrations belong to the domain and stay valid.
 *
 * The caller's connections to other servers are then made anew too.
 *
 * Possible failure modes are: the new port cannot be opened, as while the card
 * is down. It is tried again at the next look-up of a peer.
 */
#include "net/ofi/ofi.h"

#include "base/log.h"

#include <string.h>
#include <sys/epoll.h>

/* Open the completion queue, with a wait descriptor if the provider has one. */
static int open_queue(struct ofi_net *net, struct ofi_port *port)
{
    struct epoll_event event = {.events = EPOLLIN, .data.u32 = 1};
    struct fi_cq_attr attr = {.format = FI_CQ_FORMAT_MSG,
                              .wait_obj = FI_WAIT_FD,
                              .size = 2 * OFI_OPS_MAX + net->pool.nbuffers};
    int fd, rc;

    rc = net->may_wait && ofi_provider_may_wait(net)
             ? fi_cq_open(net->domain, &attr, &port->cq, NULL)
             : -FI_ENOSYS;
    if (rc == 0 && fi_control(&port->cq->fid, FI_GETWAIT, &fd) == 0) {
        net->caps.has_wait_fd = true;
        if (net->sleep_fd < 0)
            net->sleep_fd = epoll_create1(EPOLL_CLOEXEC);
        if (net->sleep_fd < 0 ||
            epoll_ctl(net->sleep_fd, EPOLL_CTL_ADD, fd, &event) != 0)
            return -errno;
        port->wait_fd = fd;
        return 0;
    }
    if (rc == 0)
        fi_close(&port->cq->fid);
    port->cq = NULL;
    attr.wait_obj = FI_WAIT_NONE;
    return fi_cq_open(net->domain, &attr, &port->cq, NULL);
}

static int open_endpoint(struct ofi_net *net, struct ofi_port *port,
                         struct fi_info *info)
{
    struct fi_av_attr attr = {.type = FI_AV_UNSPEC};
    int rc;

    rc = fi_av_open(net->domain, &attr, &port->av, NULL);
    if (rc == 0)
        rc = fi_endpoint(net->domain, info, &port->ep, NULL);
    if (rc == 0)
        rc = fi_ep_bind(port->ep, &port->cq->fid, FI_TRANSMIT | FI_RECV);
    if (rc == 0)
        rc = fi_ep_bind(port->ep, &port->av->fid, 0);
    return rc != 0 ? rc : fi_enable(port->ep);
}

int ofi_port_open(struct ofi_net *net, struct ofi_port *port,
                  struct fi_info *info)
{
    int rc;

    *port = (struct ofi_port){.wait_fd = -1, .name_len = sizeof(port->name)};
    rc = open_queue(net, port);
    if (rc == 0)
        rc = open_endpoint(net, port, info);
    if (rc == 0)
        rc = fi_getname(&port->ep->fid, port->name, &port->name_len);
    if (rc != 0)
        ofi_port_close(net, port);
    return rc;
}

void ofi_close_fid(const struct ofi_net *net, struct fid *fid, const char *what)
{
    int rc = fi_close(fid);

    if (rc != 0)
        log_warn("fabric: close the %s: %s", what, net->lib->strerror(-rc));
}

void ofi_port_close(struct ofi_net *net, struct ofi_port *port)
{
    if (port->ep != NULL)
        ofi_close_fid(net, &port->ep->fid, "endpoint");
    if (port->cq != NULL && port->wait_fd >= 0) /* a child may hold it open */
        epoll_ctl(net->sleep_fd, EPOLL_CTL_DEL, port->wait_fd, NULL);
    if (port->cq != NULL)
        ofi_close_fid(net, &port->cq->fid, "completion queue");
    if (port->av != NULL)
        ofi_close_fid(net, &port->av->fid, "address vector");
    port->ep = NULL;
    port->cq = NULL;
    port->av = NULL;
}

/*
 * Fail a closed port's operations, and reclaim its receives. Its queue is gone,
 * so nothing else will report them.
 */
static void take_back(struct ofi_net *net, struct ofi_port *port)
{
    for (size_t i = 0; i < OFI_OPS_MAX; i++)
        if (net->slots[i].op != NULL && net->slots[i].port == port)
            ofi_end_later(net, ofi_slot_end(net, &net->slots[i]), -ERR_LINK);
    for (size_t i = 0; i < net->pool.nbuffers; i++)
        if (net->receives[i].port == port)
            ofi_receive_cancel(net, &net->receives[i]);
    ofi_peers_detach(net, port);
}

static int open_anywhere(struct ofi_net *net, struct ofi_port *port)
{
    struct fi_info *info = net->lib->dupinfo(net->info);
    struct sockaddr_in *source;
    int rc;

    if (info == NULL)
        return -ENOMEM;
    source = info->src_addr; /* sockaddr_in6 has its port at the same place */
    if (source != NULL)
        source->sin_port = 0;
    rc = ofi_port_open(net, port, info);
    net->lib->freeinfo(info);
    return rc;
}

int ofi_port_renew(struct ofi_net *net)
{
    struct ofi_port *port = &net->ports[net->is_server ? 1 : 0];
    const struct ofi_port old = *port;
    int rc;

    if (ofi_interface_is_down(net))
        return -EHOSTUNREACH;
    ofi_port_close(net, port);
    take_back(net, port);
    rc = open_anywhere(net, port);
    if (rc == 0 && memcmp(port->name, old.name, port->name_len) == 0) {
        ofi_port_close(net, port); /* the kernel chose the same number again */
        rc = -EADDRINUSE;
    }
    log_info("fabric: a connection broke; a new endpoint: %s",
             net->lib->strerror(-rc));
    net->caller = rc == 0 ? port : &net->ports[0];
    ofi_receives_post(net);
    return rc == 0 ? 0 : -EHOSTUNREACH;
}
