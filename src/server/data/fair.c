/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a request joins its flow, and takes tickets while the flow is
 * below its limit. Every REPORT_NS the target adds its flows' bytes to the
 * server's ledgers. It learns there whether several tenants are active, and how
 * far each flow is behind. The data path never waits for a lock.
 *
 * Possible failure modes are: another reactor is reporting (the bytes go with the
 * next report); an account was replaced (its tenant counts as furthest behind).
 */
#include "server/data/fair.h"

#include "base/mem.h"
#include "base/number.h"
#include "base/spin.h"
#include "rpc/rpc.h"

#include <assert.h>
#include <errno.h>
#include <utlist.h>

#define REPORT_NS (5 * NS_PER_MS)
#define ACTIVE_NS NS_PER_SEC     /* a tenant stays active for so long */
#define LAG_NS (500 * NS_PER_MS) /* a tenant can save up so much service */
#define LAG_MIN (4u << 20)
#define BACKLOG_NS (25 * NS_PER_MS) /* a flow that is busy so long has one */
#define SET_SIZE 8u                 /* accounts in which a tenant may be */
#define COST_MIN (16u << 10)  /* bytes that the smallest ticket counts as */
#define WINDOW_PIECES 8u      /* a window is cut into no more */
#define PIECE_MIN (16u << 10) /* and pieces are multiples of this */
#define SLOW_DEVICE_NS (4 * NS_PER_MS)
#define SLOW_PIECE_MIN (256u << 10)

/* --- The server's ledgers; locked --- */

static struct fair_account *account_of(struct fair_ledger *ledger,
                                       uint64_t tenant)
{
    struct fair_account *set =
        &ledger->accounts[tenant % (FAIR_ACCOUNTS / SET_SIZE) * SET_SIZE];
    struct fair_account *last = set;

    for (unsigned i = 0; i < SET_SIZE; i++) {
        if (set[i].tenant == tenant)
            return &set[i];
        if (set[i].served < last->served)
            last = &set[i];
    }
    last->tenant = tenant;
    last->served = 0;
    return last;
}

static void renew_lag_max(struct fair_ledger *ledger, uint64_t now)
{
    if (ledger->lag_max != 0 && now < ledger->mark_ns + LAG_NS)
        return;
    ledger->lag_max = greatest(ledger->front - ledger->mark, LAG_MIN);
    ledger->mark = ledger->front = greatest(ledger->front, LAG_MIN);
    ledger->mark_ns = now;
}

static uint64_t served_of(const struct fair_ledger *ledger,
                          const struct fair_account *account)
{
    assert(ledger->lag_max <= ledger->front);
    return greatest(account->served, ledger->front - ledger->lag_max);
}

static bool has_backlog(struct fair_flow *flow, uint64_t now)
{
    if (flow->in_flight[false] == 0 && flow->paced_ns == 0)
        flow->busy_ns = 0;
    else if (flow->busy_ns == 0)
        flow->busy_ns = now;
    return flow->busy_ns != 0 && now >= flow->busy_ns + BACKLOG_NS;
}

/* Decide whether a flow is paced, or makes others be. */
static void compare(struct fair_ledger *ledger, struct fair_flow *flow,
                    const struct fair_account *account, uint64_t now)
{
    uint64_t last_served = now < ledger->last_until_ns
                               ? served_of(ledger, ledger->last)
                               : ledger->front;

    flow->is_paced = account->served > last_served + ledger->lag_max / 2;
    if (!has_backlog(flow, now))
        return;
    if (flow->is_paced)
        ledger->lead_until_ns = now + BACKLOG_NS;
    if (account->served <= last_served) {
        ledger->last = account;
        ledger->last_until_ns = now + ACTIVE_NS;
    }
}

/* Add a flow's bytes to its account, and set its boost. */
static void charge(struct fair_ledger *ledger, struct fair_flow *flow,
                   uint64_t now)
{
    struct fair_account *account = account_of(ledger, flow->tenant);
    unsigned cost = flow->tenant == RPC_TENANT_UPKEEP ? FAIR_UPKEEP_COST : 1;

    if (flow->nbusy != &account->nbusy && flow->ntickets > 0) {
        --*flow->nbusy;
        account->nbusy++;
    }
    flow->nbusy = &account->nbusy;
    account->served = served_of(ledger, account) + cost * flow->unreported;
    ledger->front = greatest(ledger->front, account->served);
    flow->boost = (unsigned)((ledger->front - account->served) *
                             (FAIR_BOOST - 1) * 256 / ledger->lag_max);
    flow->unreported = 0;
    compare(ledger, flow, account, now);
}

static void note_active(struct fair_server *server, uint64_t tenant,
                        uint64_t now)
{
    if (tenant != server->last_tenant)
        server->shared_until_ns = server->last_until_ns;
    server->last_tenant = tenant;
    server->last_until_ns = now + ACTIVE_NS;
}

/* Requests for reads travel behind the bytes of their host's writes. So writes
 * beside reads get a short queue, even if there is one tenant. */
static void report(struct fair *fair, uint64_t now)
{
    struct fair_server *server = fair->server;
    struct fair_flow *flow;

    if (atomic_exchange(&server->is_locked, true))
        return;
    LL_FOREACH (fair->flows, flow) {
        if (flow->unreported > 0)
            note_active(server, flow->tenant, now);
        renew_lag_max(&server->ledgers[flow->way], now);
        charge(&server->ledgers[flow->way], flow, now);
    }
    for (unsigned way = 0; way < FAIR_WAYS; way++)
        pacer_update(&server->pacers[way],
                     now < server->ledgers[way].lead_until_ns, now);
    window_age(&server->windows[FAIR_WRITES][false], now);
    if (fair->has_overlap)
        server->overlap_until_ns = now + ACTIVE_NS;
    fair->has_overlap = false;
    fair->ways[FAIR_READS].is_shared = now < server->shared_until_ns;
    fair->ways[FAIR_WRITES].is_shared =
        now < greatest(server->shared_until_ns, server->overlap_until_ns);
    atomic_store(&server->is_locked, false);
}

/* --- Flows --- */

static void free_idle_flows(struct fair *fair)
{
    for (struct fair_flow **at = &fair->flows, *flow; (flow = *at) != NULL;) {
        if (flow->nrequests > 0 || flow == fair->upkeep ||
            (flow->unreported > 0 && fair->flows_free != NULL)) {
            at = &flow->next;
            continue;
        }
        assert(flow->ntickets == 0);
        *at = flow->next;
        LL_PREPEND(fair->flows_free, flow);
    }
}

static struct fair_flow *flow_of(struct fair *fair, uint64_t tenant,
                                 enum fair_way way)
{
    struct fair_flow *flow;

    LL_FOREACH (fair->flows, flow)
        if (flow->tenant == tenant && flow->way == way)
            return flow;
    if (fair->flows_free == NULL)
        free_idle_flows(fair);
    flow = fair->flows_free;
    assert(flow != NULL);
    fair->flows_free = flow->next;
    *flow = (struct fair_flow){.fair = fair, .tenant = tenant, .way = way};
    flow->nbusy = &flow->own_nbusy;
    LL_PREPEND(fair->flows, flow);
    fair->report_ns = 0; /* the next poll finds its boost */
    return flow;
}

/* The server's first target does this for all. */
static void init_windows(struct fair_server *server)
{
    while (atomic_exchange(&server->is_locked, true))
        spin_relax();
    for (unsigned way = 0; way < FAIR_WAYS; way++)
        for (unsigned is_shared = 0; is_shared < 2; is_shared++)
            if (server->windows[way][is_shared].bytes == 0)
                window_init(&server->windows[way][is_shared], is_shared);
    atomic_store(&server->is_locked, false);
}

int fair_init(struct fair *fair, struct fair_server *server, size_t requests)
{
    *fair = (struct fair){.server = server, .paced_ns = UINT64_MAX};
    if (server == NULL)
        fair->server = fair->own_server = mem_calloc(1, sizeof(*server));
    fair->flows_all = mem_calloc(requests + 1, sizeof(*fair->flows_all));
    if (fair->server == NULL || fair->flows_all == NULL)
        return -ENOMEM;
    for (size_t i = 0; i <= requests; i++)
        LL_PREPEND(fair->flows_free, &fair->flows_all[i]);
    init_windows(fair->server);
    fair->upkeep = flow_of(fair, RPC_TENANT_UPKEEP, FAIR_READS);
    return 0;
}

void fair_fini(struct fair *fair)
{
    struct fair_flow *flow;

    LL_FOREACH (fair->flows, flow)
        *flow->nbusy -= flow->ntickets > 0;
    free(fair->flows_all);
    free(fair->own_server);
}

struct fair_flow *fair_get(struct fair *fair, uint64_t tenant,
                           enum fair_way way)
{
    struct fair_flow *flow = flow_of(fair, tenant, way);

    if (way == FAIR_READS && fair->ways[FAIR_WRITES].tickets != NULL)
        fair->has_overlap = true;
    flow->nrequests++;
    flow->unreported++; /* it is active even before it gets a buffer */
    return flow;
}

void fair_put(struct fair_flow *flow)
{
    assert(flow->nrequests > 0);
    flow->nrequests--;
}

static struct window *window_of(const struct fair_flow *flow)
{
    return &flow->fair->server->windows[flow->way][fair_is_shared(flow)];
}

/* Reads and writes may wait for the same device. While both are held back, they
 * get the larger of their windows, and so equal shares. */
static uint64_t window_bytes(const struct fair_flow *flow)
{
    const struct fair *fair = flow->fair;
    enum fair_way way = flow->way == FAIR_READS ? FAIR_WRITES : FAIR_READS;
    const struct window *other = &fair->server->windows[way][true];
    bool is_rival = fair->ways[FAIR_READS].is_shared &&
                    fair->ways[way].tickets != NULL && other->was_full;

    return greatest(window_of(flow)->bytes, is_rival ? other->bytes : 0);
}

/* A slow device may take its time for each request, as a rotating one does. Small
 * pieces would then waste it. Writes beside such reads get the same. */
static uint64_t device_piece(const struct fair_flow *flow)
{
    const struct fair *fair = flow->fair;

    if (flow->way == FAIR_WRITES && fair->ways[FAIR_READS].tickets == NULL)
        return 0;
    return fair->device_ns > SLOW_DEVICE_NS ? SLOW_PIECE_MIN : 0;
}

uint64_t fair_limit(const struct fair_flow *flow)
{
    uint64_t bytes =
        window_bytes(flow) / (*flow->nbusy + (flow->ntickets == 0));

    if (!fair_is_shared(flow))
        return bytes;
    bytes = greatest(bytes, device_piece(flow));
    return bytes + bytes * flow->boost / 256;
}

bool fair_allows(struct fair_flow *flow, bool is_small)
{
    if (flow->paced_ns != 0 && !is_small)
        return false;
    if (flow->in_flight[is_small] < fair_limit(flow))
        return true;
    if (!window_of(flow)->was_full)
        window_of(flow)->was_full = true;
    return false;
}

size_t fair_piece(const struct fair_flow *flow, size_t most)
{
    uint64_t piece =
        greatest(window_of(flow)->bytes / WINDOW_PIECES, device_piece(flow));

    if (!fair_is_shared(flow))
        return most;
    if (!flow->is_paced)
        piece = greatest(piece, fair_limit(flow) / 2);
    return least(greatest(piece / PIECE_MIN, 1) * PIECE_MIN, most);
}

/* --- Tickets --- */

static void pace(struct fair_flow *flow, uint64_t bytes, uint64_t now)
{
    struct fair *fair = flow->fair;
    uint64_t until_ns =
        pacer_charge(&fair->server->pacers[flow->way], bytes, now);

    if (flow->is_paced && until_ns > now) {
        flow->paced_ns = until_ns;
        fair->paced_ns = least(fair->paced_ns, until_ns);
    }
}

static void release_paced(struct fair *fair, uint64_t now)
{
    struct fair_flow *flow;

    fair->paced_ns = UINT64_MAX;
    LL_FOREACH (fair->flows, flow) {
        if (flow->paced_ns <= now)
            flow->paced_ns = 0;
        else
            fair->paced_ns = least(fair->paced_ns, flow->paced_ns);
    }
}

void fair_begin(struct fair_flow *flow, struct fair_ticket *ticket,
                uint64_t now)
{
    assert(ticket->window == NULL);
    ticket->bytes = greatest(ticket->bytes, COST_MIN);
    flow->unreported += ticket->bytes;
    if (ticket->is_small && !fair_is_shared(flow))
        return;
    ticket->window = window_of(flow);
    ticket->flow = flow;
    ticket->began_ns = now;
    flow->in_flight[ticket->is_small] += ticket->bytes;
    if (flow->ntickets++ == 0)
        ++*flow->nbusy;
    DL_APPEND(flow->fair->ways[flow->way].tickets, ticket);
    ticket->pacer = NULL;
    if (!ticket->is_small && fair_is_shared(flow)) {
        ticket->pacer = &flow->fair->server->pacers[flow->way];
        pace(flow, ticket->bytes, now);
    }
}

void fair_note_device(struct fair_flow *flow, const struct fair_ticket *ticket,
                      uint64_t now)
{
    uint64_t *mean_ns = &flow->fair->device_ns;

    if (ticket->window != NULL)
        *mean_ns = (15 * *mean_ns + now - ticket->began_ns) / 16;
}

static void leave_flow(struct fair_direction *way, struct fair_ticket *ticket)
{
    struct fair_flow *flow = ticket->flow;

    assert(flow->in_flight[ticket->is_small] >= ticket->bytes);
    flow->in_flight[ticket->is_small] -= ticket->bytes;
    if (--flow->ntickets == 0)
        --*flow->nbusy;
    DL_DELETE(way->tickets, ticket);
    ticket->flow = NULL;
}

void fair_end(struct fair_ticket *ticket, uint64_t now)
{
    struct fair_flow *flow = ticket->flow;

    if (flow != NULL)
        leave_flow(&flow->fair->ways[flow->way], ticket);
    if (ticket->window == NULL)
        return;
    if (ticket->pacer != NULL)
        ticket->pacer->ended_bytes += ticket->bytes;
    window_note(ticket->window, ticket->bytes, ticket->began_ns, now);
    ticket->window = NULL;
}

/* Return when the oldest ticket of a direction is overdue. */
static uint64_t overdue_ns(const struct fair_direction *way)
{
    const struct fair_ticket *oldest = way->tickets;

    return oldest == NULL ? UINT64_MAX
                          : oldest->began_ns + window_patience(oldest->window);
}

void fair_poll(struct fair *fair, uint64_t now)
{
    for (unsigned i = 0; i < FAIR_WAYS; i++)
        while (now >= overdue_ns(&fair->ways[i]))
            leave_flow(&fair->ways[i], fair->ways[i].tickets);
    if (now >= fair->report_ns) {
        fair->report_ns = now + REPORT_NS;
        report(fair, now);
        free_idle_flows(fair);
    }
    if (now >= fair->paced_ns)
        release_paced(fair, now);
}

uint64_t fair_next_timer(const struct fair *fair, bool has_waiters)
{
    uint64_t next_ns = least(overdue_ns(&fair->ways[FAIR_READS]),
                             overdue_ns(&fair->ways[FAIR_WRITES]));

    next_ns = least(next_ns, fair->paced_ns);
    if (next_ns != UINT64_MAX && fair->ways[FAIR_READS].is_shared)
        return least(next_ns, fair->report_ns); /* it shows the backlogs */
    return has_waiters ? next_ns : fair->paced_ns;
}
