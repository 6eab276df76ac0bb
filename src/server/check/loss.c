/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a few homes at a time are asked for a page of columns. Each
 * object of the page is marked, durably, and then the home's next page is due.
 * After the last page of all homes the record is removed.
 *
 * LIST_COLUMNS, the other side, is here too.
 */
#include "server/check/loss.h"

#include "base/log.h"
#include "base/mem.h"
#include "meta/names_key.h"
#include "meta/names_record.h"
#include "proto/records.h"
#include "proto/wire.h"
#include "server/copies/copies.h"
#include "server/names/task.h"

#include <stdio.h>
#include <string.h>

#define PAGES 8u
#define MARKS 8u          /* of a page, under way at once */
#define INODES_MAX 16384u /* that a home looks at for one page */
#define AGAIN_NS (200 * NS_PER_MS)
#define ORDER_NS                                                               \
    (500 * NS_PER_MS) /* from the order to the opening, at most   \
                                    */
#define ALL_TOLD UINT64_MAX

enum { SINCE, UNTIL }; /* values of the record */

struct home {
    uint16_t id;
    bool is_asked;
    uint64_t after; /* objects up to this number are decided; or ALL_TOLD */
    uint64_t due_ns;
};

struct mark {
    struct obj_io io; /* first */
    struct page *page;
};

struct page {
    struct loss *loss;
    struct home *home; /* NULL: idle */
    struct rpc_call call;
    struct proto_req_list_columns req;
    uint8_t columns[PROTO_INLINE_MAX];
    struct wire_in rest; /* of those, not begun */
    uint64_t after;      /* the home's, when all are marked */
    struct mark marks[MARKS];
    unsigned nmarking;
    int rc;
};

struct loss {
    struct names_op op; /* first */
    struct srv_target *target;
    uint64_t since_ns, until_ns;
    struct page pages[PAGES];
    uint64_t due_ns; /* of the next look at the homes */
    uint64_t nobjects;
    bool has_warned;
    unsigned nleft, nhomes;
    struct home homes[]; /* ascending */
};

/* LIST_COLUMNS, at a home. */

struct listing {
    struct names_task *task;
    unsigned ninodes;
};

/*
 * True for an unsealed file in the requested time span. A file's atime and
 * ctime begin as the time of its creation.
 */
static bool is_wanted(const struct inode *inode,
                      const struct proto_req_list_columns *req)
{
    bool is_newer = req->until_ns != 0 &&
                    inode->ctime_ns >= (int64_t)req->until_ns &&
                    inode->atime_ns >= (int64_t)req->until_ns;

    return inode->type == INODE_FILE && !inode_is_sealed(inode) &&
           (req->since_ns == 0 || inode->ctime_ns >= (int64_t)req->since_ns) &&
           !is_newer;
}

static bool add_columns(void *ctx, const void *key, size_t key_len,
                        const void *value, size_t value_len)
{
    struct listing *listing = ctx;
    struct names_task *task = listing->task;
    const struct proto_req_list_columns *req =
        &task->request->body.list_columns;
    struct proto_rep_list_columns *rep = &task->rep.list_columns;
    struct wire_out out = {task->data + rep->columns.len,
                           task->data + sizeof(task->data)};
    struct inode inode;

    if (key_len != 1 + sizeof(rep->after))
        return true;
    rep->after = names_key_number_at(key, 1);
    if (names_record_decode(value, value_len, &inode) == 0 &&
        is_wanted(&inode, req))
        for (unsigned i = 0; i < layout_used(&inode.layout); i++)
            if (req->target == 0 || req->target == inode.layout.targets[i]) {
                wire_put_u64(&out, rep->after);
                wire_put_u32(&out, inode.layout.targets[i]);
            }
    rep->columns.len = (uint32_t)(out.at - task->data);
    return ++listing->ninodes < INODES_MAX &&
           out.end - out.at >= LAYOUT_WIDTH_MAX * PROTO_COLUMN_SIZE;
}

static void run_list(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    uint64_t after = task->request->body.list_columns.after;
    struct names_key key = names_key_number(NAMES_INODE, after);
    struct listing listing = {.task = task};
    bool is_end = false;

    task->rep.list_columns = (struct proto_rep_list_columns){
        .after = after, .columns = {task->data, 0}};
    op->rc = names_walk(names, NAMES_INODE, key.bytes, key.len, add_columns,
                        &listing, &is_end);
    task->rep.list_columns.is_end = is_end;
}

void op_list_columns(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_list};

    names_task_submit(target, request, &plan);
}

/*
 * Marking.
 */

static void run_forget(struct names_op *op, struct names *names)
{
    op->rc = names_upkeep_put(names, PROTO_RECORD_LOSS, NULL, 0);
}

/*
 * Log the losses, after the record's removal. If that has failed, the next
 * start marks once more.
 */
static void forgotten(struct names_op *op)
{
    const struct loss *loss = (struct loss *)op;

    if (loss->nobjects > 0)
        log_warn("target %u has lost its part of %llu files: `capstan fsck` "
                 "lists them",
                 loss->target->config.target,
                 (unsigned long long)loss->nobjects);
}

static void forget_if_done(struct loss *loss)
{
    if (loss->nleft > 0)
        return;
    loss->op = (struct names_op){.run = run_forget,
                                 .done = forgotten,
                                 .is_write = true,
                                 .wants_sync = true};
    names_exec_submit(loss->target->exec, &loss->op);
}

static void end_page(struct page *page)
{
    struct loss *loss = page->loss;
    struct home *home = page->home;

    page->home = NULL;
    home->is_asked = false;
    loss->due_ns = 0;
    if (loss->target->is_closing)
        return;
    if (page->rc != 0) {
        home->due_ns = clock_now(loss->target->clock) + AGAIN_NS;
        return;
    }
    home->after = page->after;
    loss->nleft -= home->after == ALL_TOLD;
    forget_if_done(loss);
}

static void marked(struct obj_io *io);

static void mark_next(struct page *page, struct mark *mark)
{
    struct srv_target *target = page->loss->target;
    uint32_t id;

    *mark = (struct mark){
        .io = {.verb = OBJ_MARK, .mark = OBJ_LOSE, .done = marked},
        .page = page};
    if (page->rc != 0 || target->is_closing ||
        !wire_get_u64(&page->rest, &mark->io.ino) ||
        !wire_get_u32(&page->rest, &id))
        return;
    page->nmarking++;
    obj_submit(target->objects, &mark->io);
}

static void marked(struct obj_io *io)
{
    struct page *page = ((struct mark *)io)->page;
    struct loss *loss = page->loss;

    if (io->result < 0 && io->result != -ERR_BUSY && !loss->has_warned) {
        log_error("object %016llx cannot be marked as lost: %s",
                  (unsigned long long)io->ino, err_text((int)io->result));
        loss->has_warned = true;
    }
    if (io->result < 0)
        page->rc = (int)io->result;
    loss->nobjects += io->result >= 0 && io->size_out == 0;
    page->nmarking--;
    mark_next(page, (struct mark *)io);
    if (page->nmarking == 0)
        end_page(page);
}

static void answered(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct page *page = call->ctx;
    size_t len = rc == 0 ? rep->list_columns.columns.len : 0;

    if (rc == -ENOTSUP)
        log_error("target %u runs an older release, and cannot tell which of "
                  "its files had parts on target %u: these read as zeros",
                  page->home->id, page->req.target);
    page->rc = rc == -ENOTSUP ? 0 : rc;
    page->after = rc == 0 && !rep->list_columns.is_end ? rep->list_columns.after
                                                       : ALL_TOLD;
    if (len > 0)
        memcpy(page->columns, rep->list_columns.columns.data, len);
    page->rest = (struct wire_in){page->columns, page->columns + len};
    for (unsigned i = 0; i < MARKS; i++)
        mark_next(page, &page->marks[i]);
    if (page->nmarking == 0)
        end_page(page);
}

static void ask(struct loss *loss, struct page *page, struct home *home)
{
    struct srv_target *target = loss->target;

    home->is_asked = true;
    page->loss = loss;
    page->home = home;
    page->req = (struct proto_req_list_columns){.target = target->config.target,
                                                .since_ns = loss->since_ns,
                                                .until_ns = loss->until_ns,
                                                .after = home->after};
    page->call = (struct rpc_call){.target = home->id,
                                   .opcode = PROTO_OP_list_columns,
                                   .req = (const union proto_req *)&page->req,
                                   .deadline_ns = clock_now(target->clock) +
                                                  CALL_TIMEOUT_NS,
                                   .done = answered,
                                   .ctx = page};
    rpc_call_start(target->rpc, &page->call);
}

/*
 * Choose the home that has waited longest, so that silent ones delay no others.
 */
static struct home *next_home(struct loss *loss)
{
    struct home *next = NULL;

    for (struct home *home = loss->homes; home < loss->homes + loss->nhomes;
         home++)
        if (home->after != ALL_TOLD && !home->is_asked &&
            (next == NULL || home->due_ns < next->due_ns))
            next = home;
    return next;
}

/*
 * True during a stop or a handover, which flush the checksums: nothing may be
 * written afterwards.
 */
static bool is_ending(const struct srv_target *target)
{
    return target->copies != NULL &&
           (target->copies->is_ending ||
            target->copies->handover.stage != HANDOVER_NONE);
}

int loss_poll(struct loss *loss, uint64_t now)
{
    struct home *home;
    int n = 0;

    if (loss == NULL || now < loss->due_ns)
        return 0;
    loss->due_ns = is_ending(loss->target) ? now + AGAIN_NS : UINT64_MAX;
    for (unsigned i = 0; i < PAGES && loss->due_ns == UINT64_MAX; i++) {
        if (loss->pages[i].home != NULL || (home = next_home(loss)) == NULL)
            continue;
        if (now < home->due_ns) {
            loss->due_ns = home->due_ns;
        } else {
            ask(loss, &loss->pages[i], home);
            n++;
        }
    }
    return n;
}

uint64_t loss_next_timer(const struct loss *loss)
{
    return loss != NULL ? loss->due_ns : UINT64_MAX;
}

/*
 * Requests that wait.
 */

/*
 * Return the object that a request reads or changes, or 0. GATHER needs no
 * guard: it refuses extents that are incomplete.
 */
static uint64_t object_of(const struct rpc_request *request)
{
    switch (request->opcode) {
    case PROTO_OP_read:
        return request->body.read.ino;
    case PROTO_OP_write:
        return request->body.write.ino;
    case PROTO_OP_obj_stat:
        return request->body.obj_stat.ino;
    case PROTO_OP_obj_truncate:
        return request->body.obj_truncate.ino;
    case PROTO_OP_obj_allocate:
        return request->body.obj_allocate.ino;
    case PROTO_OP_obj_state:
        return request->body.obj_state.ino;
    default:
        return 0;
    }
}

static int home_order(const void *id, const void *home)
{
    return *(const uint16_t *)id - ((const struct home *)home)->id;
}

bool loss_refuse(const struct loss *loss, struct rpc_request *request)
{
    char text[PROTO_TEXT_MAX];
    const struct home *home;
    uint16_t id;

    if (loss == NULL || loss->nleft == 0)
        return false;
    id = ino_target(object_of(request));
    home = bsearch(&id, loss->homes, loss->nhomes, sizeof(*home), home_order);
    if (home == NULL || object_of(request) <= home->after)
        return false;
    snprintf(text, sizeof(text),
             "it was promoted by force, and is marking the files of target %u "
             "that have lost parts",
             id);
    rpc_reply(request, -ERR_BUSY, NULL, text);
    return true;
}

/*
 * Beginning and end.
 */

/* End the time span at the promotion: files created since have lost nothing. */
struct names_wanted loss_record(const struct srv_target *target)
{
    uint64_t now = clock_wall(target->clock);
    struct names_wanted record = {.number = PROTO_RECORD_LOSS};

    if (target->record.file != NULL && target->overruled == 0)
        record.values[SINCE] = target->record.marks->contact_wall_ns;
    record.values[UNTIL] = now > ORDER_NS ? now - ORDER_NS : 1;
    return record;
}

/*
 * List the homes to ask. This target is not one: the objects of its own files
 * are as old as their inodes.
 */
int loss_create(struct srv_target *target, const struct names_wanted *record,
                struct loss **loss_out)
{
    const struct cluster *cluster = target->cluster;
    struct loss *loss;

    if (record->values[UNTIL] == 0)
        return 0;
    loss =
        mem_calloc(1, sizeof(*loss) + cluster->ntargets * sizeof(struct home));
    if (loss == NULL)
        return -ENOMEM;
    loss->target = target;
    loss->since_ns = record->values[SINCE];
    loss->until_ns = record->values[UNTIL];
    for (unsigned i = 0; i < cluster->ntargets; i++)
        if (cluster->target_ids[i] != target->config.target)
            loss->homes[loss->nhomes++].id = cluster->target_ids[i];
    loss->nleft = loss->nhomes;
    forget_if_done(loss);
    *loss_out = loss;
    return 0;
}

void loss_destroy(struct loss **loss_p)
{
    free(*loss_p);
    *loss_p = NULL;
}
