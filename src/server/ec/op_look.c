/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * EC_LOOK: tells a worker whether a job is due. Workers ask several times a
 * second, which also drives the scan for slices that must leave their targets.
 *
 * A scan of all records begins whenever the home has a new map, and is repeated
 * until one meets no such slice. Each look scans one page, and orders these
 * slices replaced.
 *
 * Possible failure modes are: a page fails, or a job for a move is given up (the
 * next scan orders it again); a restart (it begins with a scan).
 */
#include "server/ec/ec.h"

#include "map/slices.h"

#define LOOKS_MAX 2048u /* records in one page */
#define ORDERS_MAX 64u
#define RESCAN_NS (30 * NS_PER_SEC)

/* One page of the scan, in the task's data. */
struct scan {
    struct ec_task file; /* first */
    uint64_t after;      /* becomes 0 at the end of the records */
    uint64_t last;
    bool has_met;
    unsigned nlooks, nfound;
    uint64_t found[ORDERS_MAX];
};

static struct scan *scan_of(struct names_task *task)
{
    return (struct scan *)(void *)task->data;
}

static bool see_file(void *ctx, uint64_t ino, const struct ec_record *record)
{
    struct scan *scan = ctx;
    const struct cluster *cluster = scan->file.cluster;
    uint32_t leaving = slices_leaving(cluster, &record->layout);

    scan->has_met |= (leaving | slices_leaving(cluster, &record->draft)) != 0;
    if ((leaving & ~(record->lost | record->moving)) != 0 ||
        (slices_lost(cluster, &record->layout) & ~record->lost) != 0)
        scan->found[scan->nfound++] = ino;
    if (++scan->nlooks < LOOKS_MAX && scan->nfound < ORDERS_MAX)
        return true;
    scan->last = ino;
    return false;
}

static int order_found(struct names *names, struct ec_task *file, uint64_t ino)
{
    struct ec_record *record = &file->record;
    int rc = names_ec_get(names, ino, record);

    if (rc != 0)
        return rc;
    ec_order_replace(record, slices_lost(file->cluster, &record->layout), true);
    ec_order_replace(record, slices_leaving(file->cluster, &record->layout),
                     false);
    return names_ec_put(names, ino, record);
}

static void run_look(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    int rc = names_ec_look(names, task->request->body.ec_look.priorities,
                           clock_wall(task->target->clock));

    task->rep.ec_look.has_job = rc == 0;
    op->rc = rc == -ENOENT ? 0 : rc;
}

static void run_scan(struct names_op *op, struct names *names)
{
    struct scan *scan = scan_of((struct names_task *)op);

    op->rc = names_ec_records(names, scan->after, see_file, scan);
    for (unsigned i = 0; i < scan->nfound && op->rc == 0; i++) {
        op->rc = order_found(names, &scan->file, scan->found[i]);
        op->is_broken = op->rc != 0;
    }
    if (op->rc == 0)
        run_look(op, names);
}

static void scan_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    const struct scan *scan = scan_of(task);
    struct ec_state *state = &task->target->ec;

    state->is_scanning = false;
    state->after = scan->last;
    if (scan->has_met || op->rc != 0)
        state->rescan_ns = clock_now(task->target->clock) + RESCAN_NS;
    names_task_finish(op);
}

/* Begin a scan if one is due. @return true if a page is to be scanned. */
static bool is_scan_due(struct ec_state *state, const struct cluster *cluster,
                        uint64_t now)
{
    if (state->is_scanning || state->after != 0)
        return !state->is_scanning;
    if (state->map_version == cluster->version + 1 &&
        (state->rescan_ns == 0 || now < state->rescan_ns))
        return false;
    state->map_version = cluster->version + 1;
    state->rescan_ns = 0;
    return true;
}

void op_ec_look(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan look = {
        .run = run_look, .done = names_task_finish, .is_short = true};
    static const struct names_plan scan = {
        .run = run_scan, .done = scan_done, .is_write = true};
    const struct cluster *cluster = target->config.cluster;
    uint64_t now = clock_now(target->clock);
    bool scans = is_scan_due(&target->ec, cluster, now);
    struct names_task *task =
        names_task_take(target, request, scans ? &scan : &look);

    target->ec.is_scanning |= scans;
    task->rep.ec_look.map_version = cluster->version;
    *scan_of(task) =
        (struct scan){.file.cluster = cluster, .after = target->ec.after};
    names_exec_submit(target->exec, &task->op);
}
