/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Registered memory of the simulated fabric, and the copies that RMA makes.
 *
 * RMA addresses are neither zero-based nor real: a caller that guesses either
 * gets -EACCES here, as it would on some provider.
 */
#include "doubles/net/priv.h"

#include "base/err.h"
#include "base/mem.h"

#include <assert.h>
#include <string.h>

#define MRS_MAX (1u << 20)

struct net_mr {
    struct net_mr *next;
    char *memory;
    size_t len;
    unsigned access;
    struct net_remote remote;
};

int sim_mr_reg(struct net *net, void *memory, size_t len,
               enum net_mem_kind kind, unsigned access, uint64_t key,
               struct net_mr **mr_out)
{
    struct sim_ep *ep = ep_of(net);
    struct net_mr *mr;

    (void)key; /* caps.takes_keys is false */
    if (memory == NULL || len == 0 || kind != NET_MEM_HOST)
        return -EINVAL;
    if (access != NET_LOCAL && ep->fabric->config.register_max != 0 &&
        len > ep->fabric->config.register_max)
        return -ENOMEM;
    ep->fabric->counts.registrations++;
    mr = mem_calloc(1, sizeof(*mr));
    if (mr == NULL)
        return -ENOMEM;
    mr->memory = memory;
    mr->len = len;
    mr->access = access;
    mr->remote.key = ep->fabric->next_key++;
    mr->remote.addr = (mr->remote.key % MRS_MAX + 1) << 40;
    mr->next = ep->mrs;
    ep->mrs = mr;
    *mr_out = mr;
    return 0;
}

void sim_mr_dereg(struct net *net, struct net_mr *mr)
{
    struct net_mr **link = &ep_of(net)->mrs;

    while (*link != mr) {
        assert(*link != NULL);
        link = &(*link)->next;
    }
    *link = mr->next;
    free(mr);
}

void sim_mr_remote(struct net *net, const struct net_mr *mr,
                   struct net_remote *remote_out)
{
    (void)net;
    *remote_out = mr->remote;
}

void net_sim_visit_open(struct net *net,
                        void (*visit)(const char *memory, size_t len,
                                      unsigned access))
{
    for (const struct net_mr *mr = ep_of(net)->mrs; mr != nullptr;
         mr = mr->next)
        if (mr->access != NET_LOCAL)
            visit(mr->memory, mr->len, mr->access);
}

static bool allows(const struct net_mr *mr, const struct sim_event *event)
{
    unsigned access =
        event->kind == SIM_WRITE ? NET_REMOTE_WRITE : NET_REMOTE_READ;

    return (mr->access & access) != 0 &&
           event->remote_addr >= mr->remote.addr && event->len <= mr->len &&
           event->remote_addr - mr->remote.addr <= mr->len - event->len;
}

void sim_flip(struct net_sim_fabric *fabric, char *bytes, size_t len,
              uint64_t *count)
{
    uint64_t bit;

    if (fabric->config.flip_percent == 0 || len == 0 ||
        !rng_chance(&fabric->rng, fabric->config.flip_percent))
        return;
    bit = rng_below(&fabric->rng, 8 * len);
    bytes[bit / 8] ^= (char)(1u << bit % 8);
    ++*count;
}

int sim_ep_rma(struct sim_event *event)
{
    struct net_mr *mr;
    char *remote;

    if (event->to == NULL)
        return -ERR_LINK;
    for (mr = event->to->mrs; mr != NULL; mr = mr->next)
        if (mr->remote.key == event->key)
            break;
    if (mr == NULL || !allows(mr, event))
        return -EACCES;
    remote = mr->memory + (event->remote_addr - mr->remote.addr);
    if (event->kind == SIM_WRITE)
        memcpy(remote, event->memory, event->len);
    else
        memcpy(event->memory, remote, event->len);
    sim_flip(event->from->fabric,
             event->kind == SIM_WRITE ? remote : event->memory, event->len,
             &event->from->fabric->counts.flipped_rma);
    return 0;
}
