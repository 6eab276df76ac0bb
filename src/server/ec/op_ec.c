/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * EC_GET, EC_ORDER and EC_LIST.
 *
 * An order only changes the file's record, which queues a job for a worker. An
 * order that contradicts the running job ends its claim.
 *
 * Possible failure modes are: another user's file (-EPERM); a cluster without
 * slice targets (-ENOTSUP); a file that cannot be coded (-EINVAL), each with a
 * text.
 */
#include "server/ec/ec.h"

#include "map/slices.h"
#include "proto/wire.h"
#include "server/data/data.h"
#include "server/names/reaper.h"

#include <assert.h>

#define LIST_LOOKS_MAX 2048u /* records, for one page */

static_assert(sizeof(struct ec_task) <= PROTO_INLINE_MAX, "it fits a task");

static int refuse(struct names_task *task, int rc, const char *text)
{
    task->text = text;
    return rc;
}

void ec_task_submit(struct srv_target *target, struct rpc_request *request,
                    uint64_t number, const struct names_plan *plan)
{
    struct names_task *task;

    if (!is_home(target, number)) {
        rpc_reply(request, -ESTALE, NULL, NULL);
        return;
    }
    task = names_task_take(target, request, plan);
    ec_task_of(task)->cluster = target->config.cluster;
    names_exec_submit(target->exec, &task->op);
}

int ec_task_load(struct names_task *task, struct names *names, uint64_t ino)
{
    struct ec_task *file = ec_task_of(task);
    int rc = names_inode_get(names, ino, &file->inode);

    if (rc == 0)
        rc = names_ec_get(names, ino, &file->record);
    if (rc == 0 &&
        inode_is_coded(&file->inode) != (file->record.layout.data_count > 0))
        return refuse(task, -EIO, "the record of the file's slices is damaged");
    return rc;
}

int ec_task_store(struct names_task *task, struct names *names, bool with_inode)
{
    const struct ec_task *file = ec_task_of(task);
    int rc = names_ec_put(names, file->inode.ino, &file->record);

    if (rc == 0 && with_inode)
        rc = names_inode_put(names, &file->inode);
    task->op.is_broken = rc != 0;
    return rc;
}

void ec_task_reply(struct names_task *task)
{
    struct ec_task *file = ec_task_of(task);

    task->rep.ec_get = (struct proto_rep_ec_get){
        file->inode,
        {file->bytes, ec_record_encode(&file->record, file->bytes)}};
}

void ec_task_finish(struct names_op *op)
{
    struct srv_target *target = ((struct names_task *)op)->target;

    if (op->rc == 0 && !target->is_closing)
        reaper_wake(target->reaper);
    names_task_finish(op);
}

void ec_end_claim(struct ec_record *record)
{
    record->claim = 0;
    record->due_ns = 0;
    record->draft = (struct ec_layout){0};
}

/* Load the file that has this number, or whose slice has it. */
static int load_by_number(struct names_task *task, struct names *names,
                          uint64_t number)
{
    uint64_t ino;
    int rc = ec_task_load(task, names, number);

    if (rc != -ESTALE)
        return rc;
    rc = names_ec_owner(names, number, &ino);
    if (rc != 0)
        return rc == -ENOENT ? -ESTALE : rc;
    return ec_task_load(task, names, ino);
}

/*
 * EC_GET
 */

static void run_get(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;

    task->text = NULL;
    op->rc = load_by_number(task, names, task->request->body.ec_get.number);
    if (op->rc == 0)
        ec_task_reply(task);
}

/* Reply, and count a read of a coded file: its home sees no slice reads. */
static void get_done(struct names_op *op)
{
    struct names_task *task = (struct names_task *)op;
    struct srv_target *target = task->target;
    const struct inode *inode = &task->rep.ec_get.inode;

    if (op->rc == 0 && inode_is_coded(inode) && !target->is_closing)
        uses_note(&target->data->uses, inode->ino, 0, clock_now(target->clock));
    names_task_finish(op);
}

void op_ec_get(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {
        .run = run_get, .done = get_done, .is_short = true};

    ec_task_submit(target, request, request->body.ec_get.number, &plan);
}

/*
 * EC_ORDER
 */

/* Make the job due at once, unless a worker has it. */
static void hurry(struct ec_record *record)
{
    if (record->claim != 0)
        return;
    record->due_ns = 0;
    record->tries = 0;
}

static void set_order(struct ec_record *record, enum ec_order order)
{
    enum ec_job before = ec_job_of(record);

    record->order = order;
    record->failed_ns = 0;
    if (before != EC_JOB_REPLACE && before != EC_JOB_RELEASE &&
        before != ec_job_of(record))
        ec_end_claim(record);
    if (record->claim == 0 && record->lost == 0)
        record->failure[0] = '\0';
    hurry(record);
}

static int order_encode(struct names_task *task, struct ec_task *file)
{
    if (inode_is_coded(&file->inode)) {
        set_order(&file->record, EC_ORDER_NONE);
        return 0;
    }
    if (file->cluster->coding.data_slices == 0)
        return refuse(task, -ENOTSUP,
                      "erasure coding is not enabled: an administrator must "
                      "run `capstan ec enable`");
    if (file->inode.state == INODE_ABSENT)
        return refuse(task, -EINVAL,
                      "the file is absent: run `capstan tier fetch` first");
    if (file->inode.state != INODE_SEALED)
        return refuse(task, -EAGAIN, "the file is not sealed");
    if (file->inode.size == 0)
        return refuse(task, -EINVAL, "the file is empty");
    set_order(&file->record, EC_ORDER_ENCODE);
    return 0;
}

void ec_order_replace(struct ec_record *record, uint32_t slices, bool is_lost)
{
    uint32_t *set = is_lost ? &record->lost : &record->moving;

    if ((slices & ~*set) != 0)
        hurry(record);
    *set |= slices;
}

static int order_replace(struct ec_record *record, uint64_t object,
                         bool is_lost)
{
    int index = ec_slice_find(&record->layout, object);

    if (index < 0)
        return -ESTALE;
    ec_order_replace(record, 1u << index, is_lost);
    return 0;
}

static int take_order(struct names_task *task, struct ec_task *file)
{
    const struct proto_req_ec_order *req = &task->request->body.ec_order;
    uint32_t user = user_of(task->request);

    if (req->what == PROTO_EC_LOST || req->what == PROTO_EC_MOVE)
        return order_replace(&file->record, req->number,
                             req->what == PROTO_EC_LOST);
    if (user != 0 && user != file->inode.uid)
        return refuse(task, -EPERM, "only the file's owner may do that");
    if (file->inode.type != INODE_FILE)
        return refuse(task, -EINVAL, "not a regular file");
    if (req->what == PROTO_EC_ENCODE)
        return order_encode(task, file);
    if (req->what != PROTO_EC_DECODE)
        return -EINVAL;
    set_order(&file->record,
              inode_is_coded(&file->inode) ? EC_ORDER_DECODE : EC_ORDER_NONE);
    return 0;
}

static void run_order(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;

    op->rc = load_by_number(task, names, task->request->body.ec_order.number);
    if (op->rc == 0)
        op->rc = take_order(task, ec_task_of(task));
    if (op->rc == 0)
        op->rc = ec_task_store(task, names, false);
}

/* Serve EC_ORDER. Orders for slices are not synced: the next scrub or
 * evacuation repeats them. */
void op_ec_order(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_ec_order *req = &request->body.ec_order;
    bool is_for_file = req->what <= PROTO_EC_DECODE;
    const struct names_plan plan = {.run = run_order,
                                    .done = is_for_file ? ec_task_finish
                                                        : names_task_finish,
                                    .is_write = true,
                                    .wants_sync = is_for_file};

    ec_task_submit(target, request, req->number, &plan);
}

/*
 * EC_LIST
 */

struct page {
    struct names_task *task;
    struct names *names;
    const struct cluster *cluster;
    struct wire_out out;
    unsigned nlooks;
};

static unsigned count_leaving(const struct cluster *cluster,
                              const struct ec_layout *layout)
{
    return (unsigned)__builtin_popcount(slices_leaving(cluster, layout));
}

/* Add a file to the totals. @return true if the filter lets it pass. */
static bool count_file(struct page *page, const struct inode *inode,
                       const struct ec_record *record)
{
    struct proto_rep_ec_list *rep = &page->task->rep.ec_list;
    const struct ec_layout *layout = &record->layout;
    unsigned filter = page->task->request->body.ec_list.filter;
    unsigned leaving = count_leaving(page->cluster, layout);
    int nlost =
        __builtin_popcount(record->lost | slices_lost(page->cluster, layout));
    bool is_queued = ec_job_of(record) != EC_JOB_NONE;
    bool has_failed = record->failure[0] != '\0';

    if (layout->data_count > 0) {
        rep->files++;
        rep->bytes += inode->size;
        rep->slice_bytes +=
            ec_slice_length(layout, inode->size) * ec_slice_count(layout);
    }
    rep->queued += is_queued;
    rep->failed += has_failed;
    rep->degraded += nlost > 0 && nlost <= ERASURE_PARITY;
    rep->lost += nlost > ERASURE_PARITY;
    rep->leaving += leaving + count_leaving(page->cluster, &record->draft);
    if (filter == PROTO_EC_UNSETTLED)
        return is_queued || has_failed || nlost > 0;
    return filter == PROTO_EC_LEAVING ? leaving > 0 : filter == PROTO_EC_ALL;
}

static bool add_file(void *ctx, uint64_t ino, const struct ec_record *record)
{
    struct page *page = ctx;
    struct wire_out *out = &page->out;
    uint8_t bytes[EC_RECORD_MAX];
    struct inode inode;

    if (names_inode_get(page->names, ino, &inode) == 0 &&
        count_file(page, &inode, record)) {
        uint32_t len = ec_record_encode(record, bytes);

        wire_put_u64(out, ino);
        wire_put_u64(out, inode.size);
        wire_put_u32(out, inode.uid);
        wire_put_u32(out, inode.nlink);
        wire_put_u32(out, len);
        wire_put_bytes(out, bytes, len);
    }
    if (++page->nlooks < LIST_LOOKS_MAX &&
        (size_t)(out->end - out->at) >= PROTO_EC_ENTRY_MAX)
        return true;
    page->task->rep.ec_list.after = ino;
    return false;
}

static void run_list(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    struct proto_rep_ec_list *rep = &task->rep.ec_list;
    struct page page = {.task = task,
                        .names = names,
                        .cluster = ec_task_of(task)->cluster,
                        .out = {task->data, task->data + sizeof(task->data)}};

    rep->map_version = page.cluster->version;
    op->rc = names_ec_records(names, task->request->body.ec_list.after,
                              add_file, &page);
    rep->entries =
        (struct proto_bytes){task->data, (uint32_t)(page.out.at - task->data)};
}

void op_ec_list(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_list,
                                           .done = names_task_finish};

    ec_task_submit(target, request, ino_make(target->config.target, 1), &plan);
}
