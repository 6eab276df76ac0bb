/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Numbers the calls of a link, so that none waits for a client's writes.
 *
 * A call uses the slot of its number, and normally leaves when its number is
 * within RPC_WINDOW of the oldest call's. Writes would hold others up in two ways:
 *
 * - Many writes would take all slots. So only WRITES_MAX have a number. The others
 *   wait at the end of the list, and other calls are put before them.
 *
 * - One long write or sync would keep the window from moving. So a call that may be
 *   repeated avoids the slots of those that take effect once, and leaves as soon as
 *   no earlier call has its slot. Each slot still sees rising numbers, by which the
 *   server tells old duplicates.
 */
#include "rpc/internal.h"

#include <assert.h>
#include <utlist.h>

#define WRITES_MAX (RPC_WINDOW * 3 / 4)

static_assert(RPC_WINDOW == 64, "slots are the bits of a uint64_t");

static bool is_write(const struct rpc_call *call)
{
    return call->opcode == PROTO_OP_write;
}

static uint64_t slot_bit(uint64_t number)
{
    return UINT64_C(1) << number % RPC_WINDOW;
}

static bool is_sync(const struct rpc_call *call)
{
    return call->opcode == PROTO_OP_obj_sync;
}

static bool is_change(const struct rpc_call *call)
{
    return call->is_once || is_sync(call);
}

static bool lets_pass(const struct rpc_link *link)
{
    return link->nwrites + link->nsyncs > 0;
}

/* Return how many numbers lie before the next whose slot no change needs. */
static unsigned numbers_to_skip(const struct rpc_link *link)
{
    for (unsigned i = 0; i < RPC_WINDOW; i++)
        if (link->slot_changes[(link->next_number + i) % RPC_WINDOW] == 0)
            return i;
    return 0;
}

static void give_number(struct rpc_link *link, struct rpc_call *call)
{
    if (lets_pass(link) && !is_change(call))
        link->next_number += numbers_to_skip(link);
    call->number = link->next_number++;
    link->slot_changes[call->number % RPC_WINDOW] += is_change(call);
    link->nwrites += is_write(call);
    link->rpc->nwrites += is_write(call);
    link->nsyncs += is_sync(call);
}

static void number_next_write(struct rpc_link *link)
{
    give_number(link, link->unnumbered);
    link->unnumbered = link->unnumbered->next;
}

void order_add(struct rpc_link *link, struct rpc_call *call)
{
    if (is_write(call) && link->nwrites >= WRITES_MAX) {
        call->number = RPC_UNNUMBERED;
        DL_APPEND(link->calls, call);
        if (link->unnumbered == NULL)
            link->unnumbered = call;
        return;
    }
    if (call->is_prompt) /* it has its own slot, and takes none of the writes' */
        order_number_all(link);
    give_number(link, call);
    if (call->is_prompt)
        DL_PREPEND(link->calls, call);
    else if (link->unnumbered != NULL)
        DL_PREPEND_ELEM(link->calls, link->unnumbered, call);
    else
        DL_APPEND(link->calls, call);
}

void order_remove(struct rpc_link *link, struct rpc_call *call)
{
    if (call == link->unnumbered)
        link->unnumbered = call->next;
    DL_DELETE(link->calls, call);
    if (call->number == RPC_UNNUMBERED)
        return;
    link->slot_changes[call->number % RPC_WINDOW] -= is_change(call);
    link->nwrites -= is_write(call);
    link->rpc->nwrites -= is_write(call);
    link->nsyncs -= is_sync(call);
    if (link->unnumbered != NULL && link->nwrites < WRITES_MAX)
        number_next_write(link);
    assert(link->unnumbered == NULL || link->nwrites >= WRITES_MAX);
    assert(link->calls != NULL || link->nwrites == 0);
}

void order_number_all(struct rpc_link *link)
{
    while (link->unnumbered != NULL)
        number_next_write(link);
}

uint64_t order_reach(const struct rpc_link *link)
{
    return link_floor(link) + (lets_pass(link) ? RPC_PASS_MAX : RPC_WINDOW);
}

bool order_may_pass(const struct rpc_call *call, uint64_t *slots_inout)
{
    bool is_free = (*slots_inout & slot_bit(call->number)) == 0;

    if (call->is_prompt)
        return false;
    *slots_inout |= slot_bit(call->number);
    return is_free && !is_change(call);
}
