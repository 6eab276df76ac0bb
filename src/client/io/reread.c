/* SPDX-License-Identifier: BSD-3-Clause */
#include "client/io/reread.h"

#include "base/counted_by.h"
#include "base/mem.h"

#include <stdlib.h>
#include <sys/param.h>
#include <utlist.h>

/* The runs of one part. Their `mem` is an address. */
struct reread {
    struct reread *next;
    struct split_cursor cursor;
    uint16_t column;
    size_t nruns;
    struct run runs[] COUNTED_BY(nruns);
};

/* Decode a part's runs, or only count them if `runs` is null. */
static size_t decode(const struct io_part *part, struct run *runs)
{
    const uint8_t *at = part->runs, *end = at + part->runs_len;
    struct proto_runs decoder = {};
    struct run run;
    size_t n = 0;

    for (; proto_run_decode(&decoder, &at, end, &run) == 0; n++) {
        run.mem += part->base;
        if (runs != nullptr)
            runs[n] = run;
    }
    return n;
}

/* The limit of the part's own time counts, so parts that break together halve
 * the size once. */
static void shrink(const struct io_part *part)
{
    struct capstan_request *request = part->request;
    uint64_t half = MIN(part->bytes, part->bytes_limit) / 2;

    half = MAX(half - half % STRIPE_SIZE_MIN, STRIPE_SIZE_MIN);
    request->part_bytes = MIN(request->part_bytes, half);
}

int reread_add(const struct io_part *part)
{
    struct capstan_request *request = part->request;
    size_t nruns = decode(part, nullptr);
    struct reread *reread;

    if (request->block != nullptr)
        return -ECONNRESET;
    reread = mem_calloc(1, sizeof(*reread) + nruns * sizeof(struct run));
    if (reread == nullptr)
        return -ENOMEM;
    reread->nruns = nruns;
    reread->column = part->column;
    reread->cursor.runs = reread->runs;
    reread->cursor.nruns = decode(part, reread->runs);
    LL_PREPEND(request->rereads, reread);
    request->is_all_given = false;
    request->lease = PROTO_LEASE_NONE;
    shrink(part);
    return 0;
}

static void drop_first(struct capstan_request *request)
{
    struct reread *first = request->rereads;

    request->rereads = first->next;
    free(first);
}

bool reread_next(struct capstan_request *request)
{
    while (request->rereads != nullptr) {
        struct reread *first = request->rereads;

        if (!split_next(&request->map, &first->cursor, request->portion_limit,
                        &request->portion)) {
            drop_first(request);
            continue;
        }
        request->portion_columns =
            split_columns(&request->map, &request->portion) &
            1ull << first->column;
        if (request->portion_columns != 0)
            return true;
    }
    return false;
}

void reread_clear(struct capstan_request *request)
{
    while (request->rereads != nullptr)
        drop_first(request);
}
