/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * EC_CLAIM and EC_STEP: a worker's side of a job, at the file's home.
 *
 * The happy path:
 *
 * 1. EC_CLAIM gives the most urgent job a new claim and a lease. If the job
 *    touches the columns, the inode gets a new turn too.
 * 2. PLACE records a target and a fresh object for each slice to be written.
 * 3. COMMIT takes these drafts into the layout. The first one makes the file
 *    coded, and absent in a new turn.
 * 4. RELEASED says that the columns are empty, and DONE ends the claim.
 *
 * A decoding has the one step DECODED, which makes the file present and drops
 * its slices. A step that changes slices or the inode is durable before it is
 * answered.
 *
 * A job that fails is due again after 2 s, doubling to 256 s. An order is given
 * up after four tries, and its last text stays in the record. A rebuild is never
 * given up. Nor is a job that waits for a copy: its worker sends LATER with a text,
 * and it is due again after 10 s.
 *
 * Possible failure modes are: a worker stalls or dies (its lease ends, the next
 * claim drops its drafts, and its steps get -ESTALE); a job fails (it is due
 * again later; an order is given up after TRIES_MAX, a rebuild never); a job
 * waits for a copy that is away (it is due again, and no try is counted). The
 * lease only saves work: safety rests on the claim's number.
 */
#include "server/ec/ec.h"

#include "map/slices.h"

#include <stdio.h>

#define TRIES_MAX 4u
#define DOUBLINGS_MAX 8u /* of the wait after a failure, from a second */
#define WAIT_NS (10 * NS_PER_SEC) /* between looks for a copy that is away */

static uint64_t now_of(const struct names_task *task)
{
    return clock_wall(task->target->clock);
}

/*
 * EC_CLAIM
 */

static int claim(struct names_task *task, struct names *names, uint64_t ino)
{
    struct ec_task *file = ec_task_of(task);
    struct ec_record *record = &file->record;
    enum ec_job job;
    int rc = ec_task_load(task, names, ino);

    if (rc != 0) { /* let the other jobs pass */
        rc = names_ec_get(names, ino, record);
        record->due_ns = now_of(task) + NAMES_EC_WAIT_MAX_NS;
        return rc != 0 || names_ec_put(names, ino, record) != 0 ? -EIO
                                                                : -EAGAIN;
    }
    ec_end_claim(record);
    job = ec_job_of(record);
    rc = names_issue(names, &record->claim);
    if (rc != 0)
        return rc;
    record->due_ns = now_of(task) + PROTO_EC_LEASE_NS;
    record->has_leftover |= job == EC_JOB_DECODE;
    file->inode.turn += record->has_leftover;
    return ec_task_store(task, names, record->has_leftover);
}

static void run_claim(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    uint64_t ino;

    op->rc = names_ec_next(names, task->request->body.ec_claim.priorities,
                           now_of(task), &ino);
    if (op->rc == -ENOENT)
        op->rc = -EAGAIN;
    else if (op->rc == 0)
        op->rc = claim(task, names, ino);
    if (op->rc == 0)
        ec_task_reply(task);
}

void op_ec_claim(struct srv_target *target, struct rpc_request *request)
{
    static const struct names_plan plan = {.run = run_claim,
                                           .done = ec_task_finish,
                                           .is_write = true,
                                           .wants_sync = true};

    ec_task_submit(target, request, ino_make(target->config.target, 1), &plan);
}

/*
 * Slices.
 */

static int misplaced(struct names_task *task)
{
    task->text = "the slices' targets do not fit the home's cluster map";
    return -EINVAL;
}

/*
 * Check that each slice will be on a disk of its own. A new file must also
 * keep the limit for a host; a rebuild may exceed it.
 */
static bool is_well_placed(const struct ec_task *file,
                           const struct ec_layout *draft)
{
    const struct ec_layout *old = &file->record.layout;
    const struct cluster_target *all[ERASURE_SLICES_MAX];
    uint16_t ids[ERASURE_SLICES_MAX];

    for (unsigned i = 0; i < ec_slice_count(draft); i++) {
        bool is_new = draft->slices[i].target != 0;
        unsigned on_host = 1;

        ids[i] = is_new ? draft->slices[i].target : old->slices[i].target;
        all[i] = slices_target(file->cluster, ids[i]);
        if ((is_new || old->data_count == 0) &&
            (all[i] == NULL || all[i]->slice_state != SLICE_ACTIVE))
            return false;
        for (unsigned j = 0; j < i; j++) {
            if (ids[j] == ids[i])
                return false;
            on_host += old->data_count == 0 && all[j]->host == all[i]->host;
        }
        if (on_host > 1 && on_host > file->cluster->coding.per_host)
            return false;
    }
    return true;
}

static int place(struct names_task *task, struct names *names,
                 const struct ec_layout *given)
{
    struct ec_task *file = ec_task_of(task);
    const struct ec_layout *old = &file->record.layout;
    struct ec_layout *draft = &file->record.draft;
    int rc = 0;

    if (given->data_count == 0 ||
        (old->data_count > 0 && (given->data_count != old->data_count ||
                                 given->stripe_size != old->stripe_size)))
        return -EINVAL;
    if (!is_well_placed(file, given))
        return misplaced(task);
    *draft = (struct ec_layout){.data_count = given->data_count,
                                .stripe_size = given->stripe_size};
    for (unsigned i = 0; i < ec_slice_count(given) && rc == 0; i++) {
        draft->slices[i].target = given->slices[i].target;
        if (given->slices[i].target != 0)
            rc = names_issue(names, &draft->slices[i].object);
    }
    return rc;
}

/* True if a layout has all the given slices. */
static bool has_slices(const struct ec_layout *layout,
                       const struct ec_layout *given)
{
    for (unsigned i = 0; i < ec_slice_count(given); i++)
        if (given->slices[i].object != 0 &&
            given->slices[i].object != layout->slices[i].object)
            return false;
    return layout->data_count == given->data_count;
}

static int check_drafts(struct names_task *task, const struct ec_layout *given)
{
    const struct ec_task *file = ec_task_of(task);
    const struct ec_record *record = &file->record;
    uint32_t set = ec_slice_set(given);

    if (set == 0 || set != ec_slice_set(&record->draft) ||
        !has_slices(&record->draft, given) || !inode_is_present(&file->inode))
        return -ESTALE;
    for (; set != 0; set &= set - 1) {
        int i = __builtin_ctz(set);

        if (slices_target(file->cluster, record->draft.slices[i].target) ==
            NULL)
            return misplaced(task);
        if (record->layout.data_count > 0 &&
            given->slices[i].crc != record->layout.slices[i].crc) {
            task->text =
                "a rebuilt slice has another checksum than the old one";
            return -ERR_CORRUPT;
        }
    }
    return 0;
}

static void make_coded(struct ec_task *file)
{
    file->record.layout = file->record.draft;
    file->record.order = EC_ORDER_NONE;
    file->record.has_leftover = true;
    file->inode.state = INODE_ABSENT;
    file->inode.layout.replicas = 0;
    file->inode.turn++;
}

/* Move the drafts into the layout, making the file coded. A repeat succeeds. */
static int commit(struct names_task *task, const struct ec_layout *given)
{
    struct ec_task *file = ec_task_of(task);
    struct ec_record *record = &file->record;
    uint32_t set = ec_slice_set(given);
    int rc;

    if (set != 0 && has_slices(&record->layout, given))
        return 0;
    rc = check_drafts(task, given);
    if (rc != 0)
        return rc;
    if (!inode_is_coded(&file->inode))
        make_coded(file);
    record->failed_ns = 0;
    record->lost &= ~set;
    record->moving &= ~set;
    for (; set != 0; set &= set - 1) {
        int i = __builtin_ctz(set);

        record->layout.slices[i] = record->draft.slices[i];
        record->layout.slices[i].crc = given->slices[i].crc;
    }
    record->draft = (struct ec_layout){0};
    return 0;
}

/*
 * The ends of a claim.
 */

static int make_present(struct names_task *task)
{
    struct ec_task *file = ec_task_of(task);

    if (!inode_is_coded(&file->inode) || !file->record.has_leftover)
        return -ESTALE;
    file->inode.state = INODE_SEALED;
    file->inode.layout.replicas = 1;
    file->record = (struct ec_record){};
    return 0;
}

/* Give up whatever the failed job was for, unless it is a rebuild. */
static void give_up(struct ec_record *record, uint64_t now_ns)
{
    enum ec_job job = ec_job_of(record);

    if (job == EC_JOB_REPLACE)
        record->moving = 0;
    if (job != EC_JOB_ENCODE && job != EC_JOB_DECODE)
        return;
    record->order = EC_ORDER_NONE;
    record->failed_ns = now_ns;
    record->due_ns = 0;
}

static void take_text(const struct names_task *task, struct ec_record *record)
{
    const struct proto_bytes *text = &task->request->body.ec_step.text;

    snprintf(record->failure, sizeof(record->failure), "%.*s", (int)text->len,
             (const char *)text->data);
}

static void note_failure(struct names_task *task, struct ec_record *record)
{
    ec_end_claim(record);
    take_text(task, record);
    record->tries += record->tries < DOUBLINGS_MAX;
    record->due_ns = now_of(task) + (NS_PER_SEC << record->tries);
    if (record->tries >= TRIES_MAX)
        give_up(record, now_of(task));
}

/* End the claim, and clear the tries and the failure text. That of an order
 * which was given up stays until the next order or commit. */
static void note_success(struct ec_record *record)
{
    ec_end_claim(record);
    record->tries = 0;
    if (record->failed_ns == 0)
        record->failure[0] = '\0';
}

static int take_step(struct names_task *task, struct names *names,
                     const struct ec_layout *given)
{
    struct ec_record *record = &ec_task_of(task)->record;

    record->due_ns = now_of(task) + PROTO_EC_LEASE_NS;
    switch (task->request->body.ec_step.what) {
    case PROTO_EC_RENEW:
        return 0;
    case PROTO_EC_PLACE:
        return place(task, names, given);
    case PROTO_EC_COMMIT:
        return commit(task, given);
    case PROTO_EC_RELEASED:
        record->has_leftover = false;
        return 0;
    case PROTO_EC_DECODED:
        return make_present(task);
    case PROTO_EC_DONE:
        note_success(record);
        return 0;
    case PROTO_EC_LATER:
        note_success(record);
        take_text(task, record);
        record->due_ns = now_of(task) + WAIT_NS;
        return 0;
    case PROTO_EC_FAIL:
        note_failure(task, record);
        return 0;
    default:
        return -EINVAL;
    }
}

static void run_step(struct names_op *op, struct names *names)
{
    struct names_task *task = (struct names_task *)op;
    const struct proto_req_ec_step *req = &task->request->body.ec_step;
    struct ec_layout given = {0};

    op->rc = ec_task_load(task, names, req->ino);
    if (op->rc == 0 &&
        (req->claim == 0 || req->claim != ec_task_of(task)->record.claim))
        op->rc = -ESTALE;
    if (op->rc == 0 && req->layout.len > 0)
        op->rc = ec_layout_decode(req->layout.data, req->layout.len, &given);
    if (op->rc == 0)
        op->rc = take_step(task, names, &given);
    if (op->rc == 0)
        op->rc = ec_task_store(task, names,
                               req->what == PROTO_EC_COMMIT ||
                                   req->what == PROTO_EC_DECODED);
    if (op->rc == 0)
        ec_task_reply(task);
}

void op_ec_step(struct srv_target *target, struct rpc_request *request)
{
    const struct proto_req_ec_step *req = &request->body.ec_step;
    bool drops = req->what != PROTO_EC_RENEW &&
                 req->what != PROTO_EC_RELEASED && req->what != PROTO_EC_DONE;
    const struct names_plan plan = {.run = run_step,
                                    .done = drops ? ec_task_finish
                                                  : names_task_finish,
                                    .is_write = true,
                                    .wants_sync = drops};

    ec_task_submit(target, request, req->ino, &plan);
}
