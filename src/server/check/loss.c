/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a few homes at a time are asked, first for their bounds. If a
 * home has a higher level or a later setting of the trash, the target sends
 * these to itself. Then each home is asked for a page of columns. The objects of
 * the page are marked, durably, and then the home's next page is due. After the
 * last page of all homes the record is removed.
 *
 * A stale copy finds its losses by the sizes of files, since the times of inodes
 * come from other hosts' clocks. It must look at all its objects for that.
 *
 * Objects are marked one by one. A limit of inode numbers would also fail old
 * files that grow onto the target later, and a mark is copied, listed and removed
 * with its object. That costs one pass over all inodes, and a look at the header
 * for the size of an empty object.
 *
 * Possible failure modes are: a call that fails (its step is repeated).
 */
#include "server/check/loss.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/rng.h"
#include "proto/records.h"
#include "proto/wire.h"
#include "server/copies/copies.h"
#include "server/names/task.h"

#include <stdio.h>
#include <string.h>

#define PAGES 8u
#define MARKS 8u /* of a page, under way at once */
#define AGAIN_NS (200 * NS_PER_MS)
#define HOLD_NS (2 * NS_PER_SEC) /* that removals wait for silent homes */
#define ALL_TOLD UINT64_MAX

/* The record's values. */
enum { IS_STALE, PROMOTION };

struct home {
    uint16_t id;
    bool is_asked;
    uint64_t bound; /* its files from this number on are newer; 0: not known */
    uint64_t after; /* objects up to this number are decided; or ALL_TOLD */
    uint64_t due_ns;
};

struct mark {
    struct obj_io io; /* first */
    struct page *page;
    /* For a stale copy's look at the file's other columns: */
    struct rpc_call call;
    union proto_req req;
    struct layout layout;
    unsigned own, column;
};

struct page {
    struct loss *loss;
    struct home *home; /* NULL: idle */
    struct rpc_call call;
    union proto_req req;
    struct proto_rep_loss_bound told;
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
    bool is_stale;
    uint64_t promotion;
    uint64_t trash_serial; /* of the last setting that it has taken */
    struct page pages[PAGES];
    uint64_t due_ns; /* of the next look at the homes */
    uint64_t nobjects;
    bool has_warned;
    unsigned nleft, nunbounded, nhomes;
    struct home homes[]; /* ascending */
};

/*
 * Marking.
 */

static void send_call(struct srv_target *target, struct rpc_call *call,
                      struct rpc_call what)
{
    *call = what;
    call->deadline_ns = clock_now(target->clock) + CALL_TIMEOUT_NS;
    rpc_call_start(target->rpc, call);
}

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
    home->due_ns = clock_now(loss->target->clock) + (page->rc ? AGAIN_NS : 0);
    if (page->rc != 0)
        return;
    home->after = page->after;
    loss->nleft -= home->after == ALL_TOLD;
    forget_if_done(loss);
}

static void mark_next(struct page *page, struct mark *mark);

static void end_mark(struct mark *mark, int rc)
{
    struct page *page = mark->page;

    if (rc != 0)
        page->rc = rc;
    page->nmarking--;
    mark_next(page, mark);
    if (page->nmarking == 0)
        end_page(page);
}

static void marked(struct obj_io *io)
{
    struct loss *loss = ((struct mark *)io)->page->loss;

    if (io->result < 0 && io->result != -ERR_BUSY && !loss->has_warned) {
        log_error("object %016llx cannot be marked as lost: %s",
                  (unsigned long long)io->ino, err_text((int)io->result));
        loss->has_warned = true;
    }
    loss->nobjects += io->result >= 0 && io->size_out == 0;
    end_mark((struct mark *)io, io->result < 0 ? (int)io->result : 0);
}

/* Mark the object as lost, if it is empty. */
static void lose(struct mark *mark)
{
    mark->io = (struct obj_io){.verb = OBJ_MARK,
                               .mark = OBJ_LOSE,
                               .ino = mark->io.ino,
                               .done = marked};
    obj_submit(mark->page->loss->target->objects, &mark->io);
}

static bool is_damage(int64_t rc)
{
    return rc == -EIO || rc == -ERR_LOST || rc == -ERR_CORRUPT;
}

static void ask_column(struct mark *mark);

/* Mark the object if this other column shows that the file reaches it, or cannot
 * show that it does not. */
static void column_answered(struct rpc_call *call, int rc,
                            const union proto_rep *rep)
{
    struct mark *mark = call->ctx;
    const struct layout *layout = &mark->layout;

    if (mark->page->loss->target->is_closing || (rc != 0 && !is_damage(rc))) {
        end_mark(mark, rc);
    } else if (rc != 0 ||
               layout_file_end(layout->stripe_size, layout_columns(layout),
                               mark->column, rep->obj_usage.size) >=
                   (uint64_t)mark->own * layout->stripe_size) {
        lose(mark);
    } else {
        mark->column++;
        ask_column(mark);
    }
}

static void ask_column(struct mark *mark)
{
    mark->column += mark->column == mark->own;
    mark->req.obj_usage.ino = mark->io.ino;
    if (mark->column >= layout_used(&mark->layout))
        end_mark(mark, 0);
    else
        send_call(
            mark->page->loss->target, &mark->call,
            (struct rpc_call){.target = mark->layout.targets[mark->column],
                              .opcode = PROTO_OP_obj_usage,
                              .req = &mark->req,
                              .done = column_answered,
                              .ctx = mark});
}

static void layout_answered(struct rpc_call *call, int rc,
                            const union proto_rep *rep)
{
    struct mark *mark = call->ctx;
    const struct srv_target *target = mark->page->loss->target;

    if (rc != 0 || target->is_closing) {
        end_mark(mark, rc == -ESTALE ? 0 : rc);
        return;
    }
    mark->layout = rep->getattr.inode.layout;
    while (mark->own < mark->layout.width &&
           mark->layout.targets[mark->own] != target->config.target)
        mark->own++;
    if (mark->own == 0)
        lose(mark);
    else
        ask_column(mark);
}

/* An object that cannot be measured fails its reads without a mark. */
static void measured(struct obj_io *io)
{
    struct mark *mark = (struct mark *)io;
    struct srv_target *target = mark->page->loss->target;

    mark->req.getattr = (struct proto_req_getattr){.ino = io->ino};
    if (io->result < 0 || io->size_out > 0 || target->is_closing)
        end_mark(mark, io->result < 0 && !is_damage(io->result)
                           ? (int)io->result
                           : 0);
    else
        send_call(target, &mark->call,
                  (struct rpc_call){.target = mark->page->home->id,
                                    .opcode = PROTO_OP_getattr,
                                    .req = &mark->req,
                                    .done = layout_answered,
                                    .ctx = mark});
}

static void mark_next(struct page *page, struct mark *mark)
{
    struct srv_target *target = page->loss->target;
    uint32_t id;

    *mark =
        (struct mark){.io = {.verb = OBJ_STAT, .done = measured}, .page = page};
    if (page->rc != 0 || target->is_closing ||
        !wire_get_u64(&page->rest, &mark->io.ino) ||
        !wire_get_u32(&page->rest, &id) || mark->io.ino >= page->home->bound)
        return;
    page->nmarking++;
    if (page->loss->is_stale)
        obj_submit(target->objects, &mark->io);
    else
        lose(mark);
}

/*
 * Asking the homes.
 */

static void page_call(struct page *page, uint16_t id, uint16_t opcode,
                      rpc_done_fn *done)
{
    send_call(page->loss->target, &page->call,
              (struct rpc_call){.target = id,
                                .opcode = opcode,
                                .req = &page->req,
                                .done = done,
                                .ctx = page});
}

static void listed(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct page *page = call->ctx;
    size_t len = rc == 0 ? rep->list_columns.columns.len : 0;

    page->rc = rc;
    page->after = rc == 0 && !rep->list_columns.is_end &&
                          rep->list_columns.after < page->home->bound
                      ? rep->list_columns.after
                      : ALL_TOLD;
    if (len > 0)
        memcpy(page->columns, rep->list_columns.columns.data, len);
    page->rest = (struct wire_in){page->columns, page->columns + len};
    for (unsigned i = 0; i < MARKS; i++)
        mark_next(page, &page->marks[i]);
    if (page->nmarking == 0)
        end_page(page);
}

/* Take the next part of a home's answer to LOSS_BOUND: its level, its setting of
 * the trash, and last its bound. */
static void inherit(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct page *page = call->ctx;
    struct loss *loss = page->loss;
    const struct proto_rep_loss_bound *told = &page->told;
    uint16_t self = loss->target->config.target;

    if (rc == 0 && call->opcode == PROTO_OP_trash_state)
        loss->trash_serial = rep->trash_state.serial;
    page->rc = rc;
    page->after = page->home->after;
    if (rc != 0 || loss->target->is_closing) {
        end_page(page);
    } else if (told->level > loss->target->level) {
        page->req.raise_level.level = told->level;
        page_call(page, self, PROTO_OP_raise_level, inherit);
    } else if (told->serial > loss->trash_serial) {
        page->req.trash_state = (struct proto_req_trash_state){
            told->serial, told->keep_s, told->is_on};
        page_call(page, self, PROTO_OP_trash_state, inherit);
    } else {
        page->home->bound = told->next_ino;
        loss->nunbounded--;
        end_page(page);
    }
}

/* A home that cannot write has no bound: all its files count as older. */
static void bounded(struct rpc_call *call, int rc, const union proto_rep *rep)
{
    struct page *page = call->ctx;

    page->told = rc == 0
                     ? rep->loss_bound
                     : (struct proto_rep_loss_bound){.next_ino = UINT64_MAX};
    inherit(call, rc == -ENOSPC || rc == -EIO ? 0 : rc, rep);
}

static void ask(struct loss *loss, struct page *page, struct home *home)
{
    uint16_t self = loss->target->config.target;

    home->is_asked = true;
    page->loss = loss;
    page->home = home;
    if (home->bound == 0) {
        page->req.loss_bound =
            (struct proto_req_loss_bound){self, loss->promotion};
        page_call(page, home->id, PROTO_OP_loss_bound, bounded);
    } else {
        page->req.list_columns = (struct proto_req_list_columns){
            .target = self, .after = home->after};
        page_call(page, home->id, PROTO_OP_list_columns, listed);
    }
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
    case PROTO_OP_read_leased:
        return request->body.read.ino;
    case PROTO_OP_write:
        return request->body.write.ino;
    case PROTO_OP_obj_next_data:
        return request->body.obj_next_data.ino;
    case PROTO_OP_obj_stat:
        return request->body.obj_stat.ino;
    case PROTO_OP_obj_truncate:
        return request->body.obj_truncate.ino;
    case PROTO_OP_obj_allocate:
        return request->body.obj_allocate.ino;
    case PROTO_OP_obj_state:
        return request->body.obj_state.ino;
    case PROTO_OP_obj_parts:
        return request->body.obj_parts.ino;
    default:
        return 0;
    }
}

static int home_order(const void *id, const void *home)
{
    return *(const uint16_t *)id - ((const struct home *)home)->id;
}

/* True for requests that depend on the setting of the trash. A promotion waits
 * for such a request, so that later files are above the bounds. */
static bool needs_trash(const struct rpc_request *request)
{
    return request->opcode == PROTO_OP_unlink ||
           request->opcode == PROTO_OP_rmdir ||
           request->opcode == PROTO_OP_rename ||
           (request->opcode == PROTO_OP_trash_state &&
            request->body.trash_state.serial == 0);
}

bool loss_refuse(const struct loss *loss, struct rpc_request *request)
{
    char text[PROTO_TEXT_MAX];
    const struct home *home;
    uint16_t id;

    if (loss == NULL || loss->nleft == 0)
        return false;
    if (loss->nunbounded > 0 && needs_trash(request) &&
        clock_now(loss->target->clock) < loss->target->started_ns + HOLD_NS) {
        rpc_reply(request, -ERR_BUSY, NULL, "it is starting");
        return true;
    }
    id = ino_target(object_of(request));
    home = bsearch(&id, loss->homes, loss->nhomes, sizeof(*home), home_order);
    if (home == NULL || object_of(request) <= home->after ||
        (home->bound != 0 && object_of(request) >= home->bound))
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

struct names_wanted loss_record(const struct srv_target *target)
{
    struct names_wanted record = {.number = PROTO_RECORD_LOSS};

    if (target->record.file != NULL && target->overruled == 0)
        record.values[IS_STALE] = target->record.marks->contact_wall_ns != 0;
    record.values[PROMOTION] = INT64_MAX - (rng_mix(target->config.boot) >> 8);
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

    if (record->values[PROMOTION] == 0)
        return 0;
    loss =
        mem_calloc(1, sizeof(*loss) + cluster->ntargets * sizeof(struct home));
    if (loss == NULL)
        return -ENOMEM;
    loss->target = target;
    loss->is_stale = record->values[IS_STALE] != 0;
    loss->promotion = record->values[PROMOTION];
    for (unsigned i = 0; i < cluster->ntargets; i++)
        if (cluster->target_ids[i] != target->config.target)
            loss->homes[loss->nhomes++].id = cluster->target_ids[i];
    loss->nleft = loss->nunbounded = loss->nhomes;
    forget_if_done(loss);
    *loss_out = loss;
    return 0;
}

void loss_destroy(struct loss **loss_p)
{
    free(*loss_p);
    *loss_p = NULL;
}
