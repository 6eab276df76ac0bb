/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Shares a server's links and devices among tenants. A tenant is a job (job_id.h),
 * a user on a host, or upkeep (rpc_request_tenant()).
 *
 * A queue serves its users in proportion to the bytes that they have in it,
 * whether it is a card's, a switch's or a device's. So all tenants get the same
 * window of bytes in flight (window.h), and the rest waits in the server. A
 * tenant's window is divided among the targets that it is using. No
 * tenant waits for another one's turn, and no rate must be known.
 *
 * The targets of a server also add up what each tenant has got. One that is
 * behind gets up to FAIR_BOOST windows, until it has caught up. That corrects for
 * uneven use of targets, and lets a modest job pass greedy ones.
 *
 * Windows are not enough over TCP, which shares a full link among sockets,
 * however many bytes each one holds. So while a tenant with a backlog stays far
 * behind, those ahead of it are paced (pacer.h).
 *
 * A flow is a tenant's reads, or its writes, at one target. A ticket stands for
 * bytes in flight. Small requests have a window of their own. Overdue tickets
 * leave the window, so that a stopped process does not hold up its job.
 *
 * Units    bytes, nanoseconds.
 * Threads  the target's reactor; all reactors share a struct fair_server.
 * Failure  none after fair_init().
 */
#ifndef CAPSTAN_SERVER_DATA_FAIR_H
#define CAPSTAN_SERVER_DATA_FAIR_H

#include "server/data/pacer.h"
#include "server/data/window.h"

#include <stdatomic.h>
#include <stddef.h>

#define FAIR_BOOST 8u
#define FAIR_UPKEEP_COST 4u /* a byte of upkeep counts as so many of a job */
#define FAIR_ACCOUNTS 512u  /* further tenants replace those furthest behind */

enum fair_way { FAIR_READS, FAIR_WRITES, FAIR_WAYS };

/* What the tenants have got in one direction. */
struct fair_ledger {
    uint64_t front;         /* the highest `served` */
    uint64_t lag_max;       /* no tenant counts as further behind */
    uint64_t mark, mark_ns; /* `front` when lag_max was set, and that time */
    struct fair_account {
        uint64_t tenant, served;
        atomic_uint nbusy; /* its flows that have tickets; needs no lock */
    } accounts[FAIR_ACCOUNTS];
    const struct fair_account *last; /* furthest behind, with a backlog */
    uint64_t last_until_ns;          /* `last` is valid until then */
    uint64_t lead_until_ns; /* a tenant with a backlog is far ahead of it */
};

/* Zero it before the first call. */
struct fair_server {
    struct window windows[FAIR_WAYS][2]; /* by is_shared */
    struct pacer pacers[FAIR_WAYS];
    atomic_bool is_locked;               /* guards the rest */
    uint64_t last_tenant, last_until_ns; /* the one that was active last */
    uint64_t shared_until_ns;            /* several tenants are active */
    uint64_t overlap_until_ns;           /* reads run beside writes */
    struct fair_ledger ledgers[FAIR_WAYS];
};

struct fair_flow {
    struct fair *fair;
    uint64_t tenant;
    enum fair_way way;
    atomic_uint *nbusy; /* its account's; own_nbusy until the first report */
    atomic_uint own_nbusy;
    unsigned nrequests;
    unsigned ntickets;     /* without overdue ones, as in_flight */
    uint64_t in_flight[2]; /* by is_small */
    uint64_t unreported;   /* bytes that the ledger has not seen */
    unsigned boost;        /* beyond one window, in 256ths */
    uint64_t busy_ns;      /* every report since then has found it busy; or 0 */
    uint64_t paced_ns;     /* it waits for the pacer until then; or 0 */
    bool is_paced;
    struct fair_flow *next;
};

/* Zero it before its first use. */
struct fair_ticket {
    struct window *window;  /* NULL: it is not in use */
    struct fair_flow *flow; /* NULL: it is overdue */
    struct pacer *pacer;    /* NULL: none counts it */
    uint64_t bytes, began_ns;
    bool is_small;
    struct fair_ticket *prev, *next;
};

struct fair {
    struct fair_server *server;
    struct fair_server *own_server; /* or NULL */
    struct fair_flow *flows_all, *flows_free, *flows;
    struct fair_flow *upkeep; /* for the target's own fills and scrubs */
    struct fair_direction {
        bool is_shared;
        struct fair_ticket *tickets; /* not overdue; the oldest first */
    } ways[FAIR_WAYS];
    bool has_overlap;   /* since the last report, a read came during a write */
    uint64_t device_ns; /* recent mean time of a read from the device */
    uint64_t report_ns; /* when the next report is due */
    uint64_t paced_ns;  /* the earliest of the flows'; UINT64_MAX: none */
};

/** @param server  borrowed; NULL: the target is its server's only one.
 *  @return 0 or -ENOMEM. fair_fini() must follow in both cases. */
int fair_init(struct fair *fair, struct fair_server *server, size_t requests);
void fair_fini(struct fair *fair);

/** Enter a request into its flow, until fair_put(). */
struct fair_flow *fair_get(struct fair *fair, uint64_t tenant,
                           enum fair_way way);
void fair_put(struct fair_flow *flow);

/** True if the flow has neighbours: other tenants, or reads beside writes. */
static inline bool fair_is_shared(const struct fair_flow *flow)
{
    return flow->fair->ways[flow->way].is_shared;
}

/** Return how many bytes the flow may have in flight. */
uint64_t fair_limit(const struct fair_flow *flow);

/** True if the flow may begin another ticket. A refusal lets the window grow. */
bool fair_allows(struct fair_flow *flow, bool is_small);

/** Return how many bytes a ticket should have, at most `most`. */
size_t fair_piece(const struct fair_flow *flow, size_t most);

/** Begin a ticket whose `bytes` and `is_small` are set. */
void fair_begin(struct fair_flow *flow, struct fair_ticket *ticket,
                uint64_t now);

/** Note that the device has read a ticket's bytes. */
void fair_note_device(struct fair_flow *flow, const struct fair_ticket *ticket,
                      uint64_t now);

/** End a ticket, if it is in use. */
void fair_end(struct fair_ticket *ticket, uint64_t now);

/** Report to the server if that is due, and find overdue tickets. */
void fair_poll(struct fair *fair, uint64_t now);

/** Return when fair_poll() is due. @param has_waiters  a request was refused. */
uint64_t fair_next_timer(const struct fair *fair, bool has_waiters);

#endif
