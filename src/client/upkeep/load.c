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

struct sample {
    const struct clock *clock;
    const struct capstan_load *last;
    struct capstan_load next;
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

static int take_table(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *page = &rep->load.rows;
    struct wire_in in = {page->data, page->data + page->len};
    struct sample *sample = ctx;
    const struct capstan_load *last = sample->last;
    struct capstan_load *next = &sample->next;

    for (unsigned i = 0; i < PROTO_LOAD_ROWS && in.at < in.end; i++) {
        struct capstan_load_row row = {0}, *old = NULL;
        uint64_t age_ns;
        uint8_t len;

        if (!wire_get_u64(&in, &row.id) || !wire_get_u64(&in, &age_ns) ||
            !wire_get_u32(&in, &row.caller.user) ||
            !wire_get_u32(&in, &row.caller.job) ||
            !wire_get_u64(&in, &row.operations) ||
            !wire_get_u64(&in, &row.bytes_read) ||
            !wire_get_u64(&in, &row.bytes_written) || !wire_get_u8(&in, &len) ||
            len > PROTO_HOST_MAX || len > in.end - in.at)
            return -ERR_PROTOCOL;
        memcpy(row.host, in.at, len);
        in.at += len;
        next->counts[next->ncounts++] = row;
        if (last->ncounts > 0)
            old =
                bsearch(&row, last->counts, last->ncounts, sizeof(row), by_id);
        if (old != NULL) {
            row.operations -= old->operations;
            row.bytes_read -= old->bytes_read;
            row.bytes_written -= old->bytes_written;
        }
        if (old != NULL ? row.operations > 0
                        : age_ns <= clock_now(sample->clock) - last->sampled_ns)
            next->rows[next->nrows++] = row;
    }
    next->is_own |= rep->load.is_own != 0;
    next->nanswered++;
    return 0;
}

/* Sum the rows of each caller, and sort both arrays. */
static void merge_rows(struct capstan_load *load)
{
    struct capstan_load_row *rows = load->rows;
    size_t n = 0;

    qsort(load->counts, load->ncounts, sizeof(*load->counts), by_id);
    qsort(rows, load->nrows, sizeof(*rows), by_caller);
    for (size_t i = 0; i < load->nrows; i++)
        if (n > 0 && by_caller(&rows[n - 1], &rows[i]) == 0) {
            rows[n - 1].operations += rows[i].operations;
            rows[n - 1].bytes_read += rows[i].bytes_read;
            rows[n - 1].bytes_written += rows[i].bytes_written;
        } else {
            rows[n++] = rows[i];
        }
    load->nrows = n;
    qsort(rows, n, sizeof(*rows), busiest_first);
}

static int ask_all(struct capstan_session *session, enum capstan_load_by by,
                   struct sample *sample, struct cli_call *calls)
{
    const struct cluster *cluster = session->cluster;
    uint64_t deadline_ns = cli_deadline(session);
    struct cli_call *failed;
    unsigned n = 0;

    for (unsigned i = 0; i < cluster->ntargets; i++)
        calls[n++].target = cluster->target_ids[i];
    for (unsigned i = 0; i < cluster->nslice_targets; i++)
        if (cluster->slice_targets[i].slice_state == SLICE_ACTIVE ||
            cluster->slice_targets[i].slice_state == SLICE_DRAINING)
            calls[n++].target = cluster->slice_targets[i].id;
    for (unsigned i = 0; i < n; i++) {
        calls[i].opcode = PROTO_OP_load;
        calls[i].req.load.by = (uint8_t)by;
        calls[i].take = take_table;
        calls[i].take_ctx = sample;
        cli_call_start(session, &calls[i], deadline_ns);
    }
    cli_calls_wait(session, calls, n, deadline_ns, &failed);
    merge_rows(&sample->next);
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
    next->counts = mem_calloc(n * PROTO_LOAD_ROWS, sizeof(*next->counts));
    next->sampled_ns = clock_now(session->clock);
    next->interval_ns = next->sampled_ns - load->sampled_ns;
    if (calls == NULL || next->rows == NULL || next->counts == NULL)
        rc = cli_fail(session, -ENOMEM, "load");
    if (rc == 0)
        rc = ask_all(session, by, &sample, calls);
    free(calls);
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
