/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Samples the load tables of all targets, and sums their growth by caller. A row
 * that the last sample lacks counts whole if it is younger than that sample.
 * Otherwise its target was silent then, and its growth is not known.
 */
#include "client/session/call.h"

#include "base/mem.h"
#include "proto/wire.h"

#include <string.h>

static_assert(CAPSTAN_JOB_UPKEEP == PROTO_JOB_UPKEEP, "it travels as it is");

/* capstan_load.counts has these. In its `rows`, the id is the mean wait. */
struct timed_row {
    struct capstan_load_row row; /* first */
    uint64_t took_ns;
    uint32_t ntimed;
};

struct sample {
    const struct clock *clock;
    const struct capstan_load *last;
    struct capstan_load next;
    struct timed_row *counts, *grown; /* become next.counts and next.rows */
};

static int by_id(const void *left, const void *right)
{
    const struct capstan_load_row *a = left, *b = right;

    return (a->id > b->id) - (a->id < b->id);
}

static int by_caller(const void *left, const void *right)
{
    const struct capstan_load_row *a = left, *b = right;
    int order = memcmp(&a->caller, &b->caller, sizeof(a->caller));

    return order != 0 ? order : strcmp(a->host, b->host);
}

static int busiest_first(const void *left, const void *right)
{
    const struct capstan_load_row *a = left, *b = right;
    uint64_t x =
        a->operations * PROTO_LOAD_OP_BYTES + a->bytes_read + a->bytes_written;
    uint64_t y =
        b->operations * PROTO_LOAD_OP_BYTES + b->bytes_read + b->bytes_written;

    return (x < y) - (x > y);
}

static bool get_row(struct wire_in *in, struct timed_row *timed,
                    uint64_t *age_ns_out)
{
    struct capstan_load_row *row = &timed->row;
    uint8_t len;

    if (!wire_get_u64(in, &row->id) || !wire_get_u64(in, age_ns_out) ||
        !wire_get_u32(in, &row->caller.user) ||
        !wire_get_u32(in, &row->caller.job) ||
        !wire_get_u64(in, &row->operations) ||
        !wire_get_u64(in, &row->bytes_read) ||
        !wire_get_u64(in, &row->bytes_written) || !wire_get_u8(in, &len) ||
        len > PROTO_HOST_MAX || len > in->end - in->at)
        return false;
    memcpy(row->host, in->at, len);
    in->at += len;
    return wire_get_u64(in, &timed->took_ns) &&
           wire_get_u32(in, &timed->ntimed);
}

/* @param sign  1 adds the counts, and UINT64_MAX subtracts them. */
static void add_row(struct timed_row *to, const struct timed_row *from,
                    uint64_t sign)
{
    to->row.operations += sign * from->row.operations;
    to->row.bytes_read += sign * from->row.bytes_read;
    to->row.bytes_written += sign * from->row.bytes_written;
    to->took_ns += sign * from->took_ns;
    to->ntimed += sign * from->ntimed;
}

static int take_table(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *page = &rep->load_timed.rows;
    struct wire_in in = {page->data, page->data + page->len};
    struct sample *sample = ctx;
    const struct capstan_load *last = sample->last;
    struct capstan_load *next = &sample->next;

    for (unsigned i = 0; i < PROTO_LOAD_ROWS && in.at < in.end; i++) {
        struct timed_row new = {0}, *old = NULL;
        uint64_t age_ns;

        if (!get_row(&in, &new, &age_ns))
            return -ERR_PROTOCOL;
        sample->counts[next->ncounts++] = new;
        if (last->ncounts > 0)
            old =
                bsearch(&new, last->counts, last->ncounts, sizeof(new), by_id);
        if (old != NULL)
            add_row(&new, old, UINT64_MAX);
        if (old != NULL
                ? new.row.operations > 0
                : last->sampled_ns == 0 ||
                      age_ns <= clock_now(sample->clock) - last->sampled_ns)
            sample->grown[next->nrows++] = new;
    }
    next->is_own |= rep->load_timed.is_own != 0;
    next->nanswered++;
    return 0;
}

/* Sum the rows of each caller, and sort both arrays. */
static void merge_rows(struct sample *sample)
{
    struct capstan_load *load = &sample->next;
    struct timed_row *grown = sample->grown;
    size_t n = 0;

    qsort(sample->counts, load->ncounts, sizeof(*sample->counts), by_id);
    qsort(grown, load->nrows, sizeof(*grown), by_caller);
    for (size_t i = 0; i < load->nrows;) {
        struct timed_row sum = grown[i++];

        while (i < load->nrows && by_caller(&sum, &grown[i]) == 0)
            add_row(&sum, &grown[i++], 1);
        sum.row.id = sum.ntimed > 0 ? sum.took_ns / sum.ntimed : 0;
        load->rows[n++] = sum.row;
    }
    load->nrows = n;
    qsort(load->rows, n, sizeof(*load->rows), busiest_first);
}

uint64_t capstan_load_wait_ns(const struct capstan_load_row *row)
{
    return row->id;
}

static int ask_all(struct capstan_session *session, enum capstan_load_by by,
                   struct sample *sample, struct cli_call *calls)
{
    const struct cluster *cluster = session->cluster;
    uint64_t deadline_ns = cli_deadline(session);
    struct cli_call *failed = NULL;
    unsigned n = 0;

    for (unsigned i = 0; i < cluster->ntargets; i++)
        calls[n++].target = cluster->target_ids[i];
    for (unsigned i = 0; i < cluster->nslice_targets; i++)
        if (cluster->slice_targets[i].slice_state == SLICE_ACTIVE ||
            cluster->slice_targets[i].slice_state == SLICE_DRAINING)
            calls[n++].target = cluster->slice_targets[i].id;
    for (unsigned i = 0; i < n; i++) {
        calls[i].opcode = PROTO_OP_load_timed;
        calls[i].req.load_timed.by = (uint8_t)by;
        calls[i].take = take_table;
        calls[i].take_ctx = sample;
        cli_call_start(session, &calls[i], deadline_ns);
    }
    cli_calls_wait(session, calls, n, deadline_ns, &failed);
    merge_rows(sample);
    return sample->next.nanswered < n ? cli_call_fail(session, failed, "load")
                                      : 0;
}

int capstan_load_sample(struct capstan_session *session,
                        enum capstan_load_by by, struct capstan_load *load)
{
    size_t n = session->cluster->ntargets + session->cluster->nslice_targets;
    struct cli_call *calls = mem_calloc(n, sizeof(*calls));
    struct sample sample = {.clock = session->clock, .last = load};
    struct capstan_load *next = &sample.next;
    int rc = cli_enter(session);

    next->rows = mem_calloc(n * PROTO_LOAD_ROWS, sizeof(*next->rows));
    sample.grown = mem_calloc(n * PROTO_LOAD_ROWS, sizeof(*sample.grown));
    sample.counts = mem_calloc(n * PROTO_LOAD_ROWS, sizeof(*sample.counts));
    next->counts = (struct capstan_load_row *)sample.counts;
    next->sampled_ns = clock_now(session->clock);
    next->interval_ns = next->sampled_ns - load->sampled_ns;
    if (calls == NULL || next->rows == NULL || next->counts == NULL ||
        sample.grown == NULL)
        rc = cli_fail(session, -ENOMEM, "load");
    if (rc == 0)
        rc = ask_all(session, by, &sample, calls);
    free(calls);
    free(sample.grown);
    capstan_load_fini(load);
    *load = *next;
    return rc;
}

void capstan_load_fini(struct capstan_load *load)
{
    free(load->rows);
    free(load->counts);
    *load = (struct capstan_load){0};
}
