/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Jobs, their lines, and the buffers.
 *
 * The happy path:
 *
 * 1. A handler takes a job, fills it and puts it in its client's line.
 *
 * 2. data_poll() takes the job at the head of the line whose turn it is, gives it
 *    a slot, gathers pieces into it and starts the slot's first step; a job that
 *    has more pieces and may hold more slots goes to the end of its line. Then it
 *    is the next client's turn. A line that may not go keeps its place.
 *
 * 3. Each slot goes through the steps of its job (read: extents, moves; write:
 *    moves, extents) on its own and is free again; its job may get in line.
 *
 * 4. When no piece is left and no slot is held, the request is answered; or
 *    before, when the last move is posted and the fabric keeps a reply behind
 *    the moves. A job outlives an early answer by the slots that it holds,
 *    which is why there are more jobs than requests.
 *
 * Possible failure modes are:
 *
 * - The fabric's queue is full: the slot is put off and goes on at the next
 *   turn with the move that was refused; not beyond the job's deadline.
 *
 * - Runs without end (a block of one byte, repeated 2^60 times) or a server
 *   that is overwhelmed: beyond its deadline a job takes no more buffers, and
 *   the client, if it is still there, asks again.
 *
 * - A device or RMA error, or a run that is not well-formed: job_fail(). The
 *   slots under way end as they would, then the error is the answer.
 *
 * - The connection breaks: its moves end with an error, as above. If the client
 *   is gone, so is the answer. If it lives, it is told "busy, later" and asks
 *   again: reading twice, or writing the same bytes twice, harms nobody.
 */
#include "server/data/data.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "server/check/damage.h"
#include "server/server.h"

#include <assert.h>
#include <stdio.h>

#define CORRUPT_LOGGED_MAX 100 /* of a target; all are counted */
/* Beside neighbours, a flow holds at most so many times the requests and buffers
 * that are still free. */
#define FLOW_TIMES_FREE 4u
#define ALONE_BYTES (1u << 20) /* as much as a client may offer */

static int make_slots(struct data *data)
{
    struct slot *slot;
    size_t per_slot, i, n = data->pool.nbuffers;

    data->slots_all = mem_calloc(n, sizeof(*data->slots_all));
    data->shares = mem_calloc(n, sizeof(*data->shares));
    if (data->slots_all == NULL || data->shares == NULL)
        return -ENOMEM;
    per_slot = data->pool.buffer_size / PROTO_FRAGMENT + 2 * SLOT_EXTENTS_MAX;
    data->slot_sums = mem_calloc(n * per_slot, sizeof(*data->slot_sums));
    if (data->slot_sums == NULL)
        return -ENOMEM;
    for (i = 0; i < n; i++) {
        slot = &data->slots_all[i];
        slot->sums = data->slot_sums + i * per_slot;
        slot->memory = pool_get(&data->pool);
        slot->next = data->slots_free;
        data->slots_free = slot;
    }
    data->nslots_free = (unsigned)n;
    return 0;
}

static int make_jobs(struct data *data, size_t n)
{
    size_t i;

    data->njobs_max = n;
    data->jobs_all = mem_calloc(n, sizeof(*data->jobs_all));
    data->lines_all = mem_calloc(n, sizeof(*data->lines_all));
    data->job_sums = mem_pages(n * PROTO_SUMS_MAX * sizeof(*data->job_sums));
    if (data->jobs_all == NULL || data->lines_all == NULL ||
        data->job_sums == NULL)
        return -ENOMEM;
    for (i = 0; i < n; i++) {
        data->jobs_all[i].next = data->jobs_free;
        data->jobs_free = &data->jobs_all[i];
        data->lines_all[i].next = data->lines_free;
        data->lines_free = &data->lines_all[i];
    }
    return 0;
}

int data_create(unsigned requests_max, unsigned buffers, size_t buffer_size,
                struct data **data_out)
{
    struct data *data;
    int rc;

    if (buffer_size % 4096 != 0 || buffer_size <= PROTO_INLINE_MAX + 4096 ||
        buffer_size > UINT32_MAX)
        return -EINVAL;
    data = mem_calloc(1, sizeof(*data));
    if (data == NULL)
        return -ENOMEM;
    data->lines_end = &data->lines;
    data->put_off_end = &data->put_off;
    rc = pool_init(&data->pool, buffers, buffer_size);
    if (rc == 0)
        rc = make_slots(data);
    if (rc == 0)
        rc = make_jobs(data, (size_t)requests_max + buffers);
    if (rc != 0) {
        data_destroy(&data);
        return rc;
    }
    *data_out = data;
    return 0;
}

void data_destroy(struct data **data_p)
{
    struct data *data = *data_p;

    if (data == NULL)
        return;
    fair_fini(&data->fair);
    uses_fini(&data->uses);
    versions_fini(&data->versions);
    write_marks_fini(&data->marks);
    free(data->job_sums);
    free(data->lines_all);
    free(data->jobs_all);
    free(data->slot_sums);
    free(data->shares);
    free(data->slots_all);
    pool_fini(&data->pool);
    free(data);
    *data_p = NULL;
}

#define SLOWEST_NS (60 * NS_PER_SEC) /* so long it is remembered */

static void note_duration(struct data *data, uint64_t since_ns, uint64_t now)
{
    if (now - since_ns > data->slowest_ns || now >= data->slowest_at_ns + SLOWEST_NS) {
        data->slowest_ns = now - since_ns;
        data->slowest_at_ns = now;
    }
}

/* Over a slow network a read ends at once, in the socket's buffer. That its client
 * still waits shows only when it asks again, or sends a reminder. */
bool data_note_repeat(struct data *data, const struct rpc_request *request,
                      uint64_t now)
{
    uint64_t mix = request->client + request->number;
    const struct arrival *arrival = &data->arrivals[mix % DATA_ARRIVALS];

    if (arrival->request != mix || now >= arrival->ns + SLOWEST_NS)
        return false;
    note_duration(data, arrival->ns, now);
    return true;
}

static void note_arrival(struct data *data, const struct rpc_request *request,
                         uint64_t now)
{
    uint64_t mix = request->client + request->number;

    if (!data_note_repeat(data, request, now))
        data->arrivals[mix % DATA_ARRIVALS] = (struct arrival){mix, now};
}

struct job *job_take(struct srv_target *target, struct rpc_request *request)
{
    struct data *data = target->data;
    struct job *job = data->jobs_free;

    assert(job != NULL);
    data->jobs_free = job->next;
    data->njobs++;
    *job = (struct job){
        .target = target,
        .request = request,
        .client = request->client,
        .deadline_ns = clock_now(target->clock) + JOB_TIMEOUT_NS,
        .sums = data->job_sums +
                (size_t)(job - data->jobs_all) * PROTO_SUMS_MAX,
    };
    note_arrival(data, request, job->deadline_ns - JOB_TIMEOUT_NS);
    return job;
}

static void job_put(struct job *job)
{
    struct data *data = job->target->data;

    assert(job->nslots == 0 && !job->is_in_line);
    if (job->flow != NULL)
        fair_put(job->flow);
    job->next = data->jobs_free;
    data->jobs_free = job;
    data->njobs--;
}

void job_fail(struct job *job, int rc, const char *text)
{
    if (job->rc == 0) {
        job->rc = rc;
        job->text = text;
    }
    job->is_over = true;
}

static uint64_t file_offset(const struct pieces_config *config,
                            uint64_t object_offset)
{
    uint64_t row = object_offset / config->stripe_size;

    return (row * config->columns + config->column) * config->stripe_size +
           object_offset % config->stripe_size;
}

void job_fail_corrupt(struct job *job, uint64_t object_offset,
                      const char *where)
{
    struct srv_target *target = job->target;

    if (job->pieces.config.has_extents) { /* the client's READ will say which */
        job_fail(job, -ERR_CORRUPT, NULL);
        return;
    }
    snprintf(job->said, sizeof(job->said),
             "%s: inode %016llx, offset %llu, target %u", where,
             (unsigned long long)job->ino,
             (unsigned long long)file_offset(&job->pieces.config,
                                             object_offset),
             target->config.target);
    if (target->ncorrupt_logged < CORRUPT_LOGGED_MAX) {
        target->ncorrupt_logged++;
        log_error("checksum mismatch %s", job->said);
    }
    job_fail(job, -ERR_CORRUPT, job->said);
}

uint64_t data_slowest_ns(const struct data *data, uint64_t now)
{
    uint64_t most = now < data->slowest_at_ns + SLOWEST_NS ? data->slowest_ns : 0;

    for (unsigned i = 0; data->njobs > 0 && i < data->njobs_max; i++) {
        const struct job *job = &data->jobs_all[i];

        if (job->request != NULL && now + JOB_TIMEOUT_NS - job->deadline_ns > most)
            most = now + JOB_TIMEOUT_NS - job->deadline_ns;
    }
    return most;
}

/* Which of the latency counters: the first that fits, or the last. */
static void count_latency(const struct job *job)
{
    static const uint64_t within_ns[] = COUNTERS_LATENCY_NS;
    const size_t n = sizeof(within_ns) / sizeof(within_ns[0]);
    uint64_t started_ns = job->deadline_ns - JOB_TIMEOUT_NS;
    uint64_t took_ns = clock_now(job->target->clock) - started_ns;
    unsigned which = 0;

    job->request->took_ns = took_ns + 1;
    note_duration(job->target->data, started_ns, started_ns + took_ns);
    if (job->rc == -ERR_CORRUPT && !job->target->is_closing)
        damage_look(job->target);
    while (which < n && took_ns > within_ns[which])
        which++;
    srv_count(job->target,
              (job->verb == OBJ_READ ? COUNTER_reads_within_64us
                                     : COUNTER_writes_within_64us) + which, 1);
}

static void answer(struct job *job)
{
    if (job->request != NULL)
        count_latency(job);
    if (job->rc == -ERR_LINK) {
        job->rc = -ERR_BUSY;
        if (job->request != NULL)
            job->request->has_broken_transfer = true;
    }
    if (job->request != NULL && !job->target->is_closing)
        job->answer(job);
    job->request = NULL;
}

void job_settle(struct job *job)
{
    if (!job->is_over || job->is_in_line)
        return;
    if (job->is_early && job->rc == 0 && job->nunposted == 0)
        answer(job);
    if (job->nslots > 0)
        return;
    answer(job);
    job_put(job);
}

/*
 * Lines.
 */

static void append_line(struct data *data, struct line *line)
{
    line->next = NULL;
    *data->lines_end = line;
    data->lines_end = &line->next;
    data->nlines++;
}

/* Find a job's line. A new one has the last turn. */
static struct line *line_of(struct data *data, const struct job *job)
{
    struct line *line;

    for (line = data->lines; line != NULL; line = line->next)
        if (line->head->client == job->client && line->head->flow == job->flow &&
            line->head->is_inline == job->is_inline)
            return line;
    line = data->lines_free;
    assert(line != NULL);
    data->lines_free = line->next;
    line->head = NULL;
    line->end = &line->head;
    append_line(data, line);
    return line;
}

/* Enter a new job into its flow. @return false if the flow has so many requests
 * that its neighbours might get none. */
static bool join_flow(struct job *job)
{
    struct srv_target *target = job->target;
    unsigned nfree =
        rpc_capacity(target->rpc, RPC_REQUESTS) - rpc_active(target->rpc);
    struct fair *fair = &target->data->fair;

    job->flow = fair_get(fair, rpc_request_tenant(job->request),
                         job->verb == OBJ_READ ? FAIR_READS : FAIR_WRITES);
    return !fair_is_shared(job->flow) ||
           job->flow->nrequests <= FLOW_TIMES_FREE * (nfree + 1);
}

void job_want_slot(struct job *job)
{
    struct line *line;

    if (job->is_in_line)
        return;
    if (job->flow == NULL && !job->target->is_closing && !join_flow(job)) {
        job_fail(job, -ERR_BUSY, NULL);
        job_settle(job);
        return;
    }
    if (job->nslots == 0 && !job->target->is_closing)
        stages_enter(job->request, CAPSTAN_STAGE_QUEUE);
    line = line_of(job->target->data, job);
    job->is_in_line = true;
    job->next = NULL;
    *line->end = job;
    line->end = &job->next;
}

/* Take the first job of a line, which then has the last turn. */
static struct job *take_job(struct data *data, struct line **at)
{
    struct line *line = *at;
    struct job *job = line->head;

    *at = line->next;
    if (*at == NULL)
        data->lines_end = at;
    data->nlines--;
    line->head = job->next;
    if (line->head == NULL) {
        line->next = data->lines_free;
        data->lines_free = line;
    } else {
        append_line(data, line);
    }
    job->is_in_line = false;
    return job;
}

/* A client's entry, or one that is free. */
static struct share *share_of(struct data *data, uint64_t client)
{
    struct share *share, *empty = NULL;
    size_t unseen = data->pool.nbuffers - data->nslots_free; /* held slots */

    for (size_t i = 0; i < data->pool.nbuffers && (unseen > 0 || empty == NULL); i++) {
        share = &data->shares[i];
        unseen -= share->nslots;
        if (share->nslots > 0 && share->client == client)
            return share;
        if (share->nslots == 0 && empty == NULL)
            empty = share;
    }
    assert(empty != NULL);
    return empty;
}

static struct slot *slot_get(struct data *data, struct job *job,
                             struct share *share)
{
    struct slot *slot = data->slots_free;

    data->slots_free = slot->next;
    data->nslots_free--;
    share->client = job->client;
    share->nslots++;
    slot->share = share;
    slot->job = job;
    slot->room = (uint32_t)data->pool.buffer_size;
    if (!job->is_inline)
        slot->room = (uint32_t)fair_piece(job->flow, slot->room);
    job->is_cut |= slot->room < data->pool.buffer_size;
    slot->begin = job->bytes;
    slot->start = slot->fill = slot->bytes = slot->counted = 0;
    slot->nextents = slot->nmoves = slot->posted = slot->waiting = 0;
    slot->is_put_off = slot->has_end = false;
    slot->step = job->steps;
    job->nslots++;
    job->nunposted++;
    return slot;
}

/* Back to the free list; its job may want it again, or end. */
void slot_put(struct slot *slot)
{
    struct job *job = slot->job;
    struct data *data = job->target->data;

    assert(slot->waiting == 0);
    if (slot->posted < slot->nmoves || slot->nmoves == 0)
        job->nunposted--;
    slot->next = data->slots_free;
    data->slots_free = slot;
    data->nslots_free++;
    if (slot->ticket.window != NULL)
        fair_end(&slot->ticket, clock_now(job->target->clock));
    slot->share->bytes[job->flow->way] -= slot->counted;
    job->ended += slot->bytes;
    slot->share->nslots--;
    slot->share = NULL;
    job->nslots--;
    if (!job->is_over)
        job_want_slot(job);
    job_settle(job);
}

/* A read that has begun gets longer: over a slow link its repetition would be as
 * late. A client that has given it up closes the connection. */
static bool is_late(const struct job *job, uint64_t now)
{
    bool has_begun = job->verb == OBJ_READ && job->bytes > 0;

    return now >= job->deadline_ns + (has_begun ? JOB_SLOW_READ_NS : 0);
}

/* True if a job may take a buffer beside neighbours. A client's overdue bytes
 * count against that client alone. */
static bool may_go_shared(struct data *data, const struct job *job)
{
    struct fair_flow *flow = job->flow;
    const struct share *share;

    if (flow->ntickets >= FLOW_TIMES_FREE * data->nslots_free ||
        !fair_allows(flow, job->is_inline))
        return false;
    share = share_of(data, job->client);
    return job->is_inline || (share->nslots < data->nslots_free &&
                              share->bytes[flow->way] < fair_limit(flow));
}

/* True if a job may take a buffer, or only wants to be ended. Without neighbours,
 * every client gets ALONE_BYTES. */
static bool may_go(struct data *data, const struct job *job, uint64_t now)
{
    const struct share *share;

    if (job->is_over || is_late(job, now))
        return true;
    if (fair_is_shared(job->flow))
        return may_go_shared(data, job);
    share = share_of(data, job->client);
    return share->nslots < data->nslots_free &&
           (job->is_inline || share->bytes[job->flow->way] < ALONE_BYTES ||
            (fair_allows(job->flow, false) &&
             share->bytes[job->flow->way] < fair_limit(job->flow)));
}

static void take_ticket(struct slot *slot, uint64_t now)
{
    struct job *job = slot->job;

    slot->counted = job->is_inline ? 0 : slot->bytes;
    slot->share->bytes[job->flow->way] += slot->counted;
    slot->ticket.bytes = slot->bytes;
    if (job->request != NULL)
        job->request->progress.bytes = job->bytes;
    slot->ticket.is_small = job->is_inline;
    fair_begin(job->flow, &slot->ticket, now);
}

/* Who has read ahead may be computing, and take nothing for long: half of the
 * buffers are for those who wait. */
static void serve(struct data *data, struct job *job, uint64_t now)
{
    struct slot *slot;

    if (is_late(job, now))
        job_fail(job, -ERR_BUSY, NULL);
    if (job->is_ahead && data->nslots_free <= data->pool.nbuffers / 2)
        job_fail(job, -EAGAIN, NULL);
    if (job->is_over) {
        job_settle(job);
        return;
    }
    slot = slot_get(data, job, share_of(data, job->client));
    if (!slot_gather(slot)) {
        slot_put(slot); /* the job is over, and ends with its last slot */
        return;
    }
    take_ticket(slot, now);
    if (!job->is_over && !job->is_inline && job->nslots < JOB_SLOTS_MAX)
        job_want_slot(job);
    (*slot->step)(slot);
}

/* Until every buffer is held, or nobody in line may have one. @return how many
 * were served. */
static int serve_lines(struct data *data, uint64_t now)
{
    struct line **at = &data->lines;
    int n = 0;

    while (data->slots_free != NULL && *at != NULL) {
        if (may_go(data, (*at)->head, now)) {
            serve(data, take_job(data, at), now);
            n++;
        } else {
            at = &(*at)->next;
        }
    }
    return n;
}

void slot_go_on(struct slot *slot)
{
    const struct job *job = slot->job;

    if (job->verb == OBJ_READ && slot->step == job->steps &&
        fair_is_shared(job->flow))
        fair_note_device(job->flow, &slot->ticket, clock_now(job->target->clock));
    slot->step++;
    if (slot->job->rc != 0 || *slot->step == NULL ||
        slot->job->target->is_closing)
        slot_put(slot);
    else
        (*slot->step)(slot);
}

void slot_put_off(struct slot *slot)
{
    struct data *data = slot->job->target->data;

    slot->is_put_off = true;
    slot->next = NULL;
    *data->put_off_end = slot;
    data->put_off_end = &slot->next;
}

/* Each slot that was put off so far tries again, once. */
static int repeat_put_off(struct data *data)
{
    struct slot *slot = data->put_off, *next;
    int n = 0;

    data->put_off = NULL;
    data->put_off_end = &data->put_off;
    for (; slot != NULL; slot = next) {
        next = slot->next;
        slot->is_put_off = false;
        (*slot->step)(slot);
        n += slot->is_put_off ? 0 : 1;
    }
    return n;
}

int data_poll(struct srv_target *target)
{
    struct data *data = target->data;
    int n = 0;

    if (data->put_off != NULL)
        n += repeat_put_off(data);
    if (data->lines != NULL)
        n += serve_lines(data, clock_now(target->clock));
    return n;
}
