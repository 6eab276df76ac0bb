/* SPDX-License-Identifier: BSD-3-Clause */
#include "adio/coll/sieve.h"

#include "adio/coll/core/op.h"
#include "base/mem.h"
#include "base/number.h"

#include <string.h>

constexpr size_t RUNS_MIN = 4096;  /* shorter lists cost nothing much */
constexpr uint64_t RUN_BYTES = 64; /* longer runs are not worth a copy */

/* Ranks that share a node unite their lists first, and then its leader comes here. */
static bool is_allowed(const struct coll_op *op)
{
    const struct adio_hints *hints = &op->file->hints;

    return op->verb == COLL_READ && op->file->size > 1 &&
           op->context->nodes.nnodes == op->file->size &&
           hints->strategy == ADIO_STRATEGY_AUTOMATIC &&
           hints->cb_read != ADIO_DISABLE && hints->ds_read != ADIO_DISABLE;
}

static bool pays(const struct coll_list *list, uint64_t span)
{
    uint64_t wanted = runs_bytes(list->runs, list->n);

    return wanted <= list->n * RUN_BYTES &&
           span - wanted <=
               least(list->n * sizeof(struct coll_wire_run), wanted * 3 / 2);
}

void coll_sieve_start(struct coll_op *op)
{
    const struct coll_list *mine = &op->mine;
    struct coll_list whole = {};
    struct run span = {.count = 1};

    if (mine->n < RUNS_MIN || !is_allowed(op))
        return;
    span.offset = mine->runs->offset;
    span.length = run_end(&mine->runs[mine->n - 1]) - span.offset;
    if (span.length > op->file->hints.cb_buffer_size ||
        !pays(mine, span.length))
        return;
    op->span = mem_grow(nullptr, span.length, 1);
    span.mem = (uintptr_t)op->span;
    if (op->span == nullptr || coll_list_push(&whole, &span) != 0)
        return;
    op->sieved = op->mine;
    op->mine = whole;
}

/* Copy a list's bytes out of a span, which has `valid` bytes. @return how many. */
static uint64_t deliver(const struct coll_list *list, const char *span,
                        uint64_t valid)
{
    uint64_t bytes = 0;

    for (const struct run *run = list->runs; run < list->runs + list->n;
         run++) {
        uint64_t at = run->offset - list->runs->offset, to = run->mem;

        for (uint64_t i = 0; i < run->count && at < valid; i++) {
            uint64_t length = least(run->length, valid - at);

            memcpy((void *)(uintptr_t)to, span + at, length);
            bytes += length;
            at += run->stride;
            to += (uint64_t)run->mem_stride;
        }
    }
    return bytes;
}

void coll_sieve_finish(struct coll_op *op)
{
    if (op->sieved.n > 0)
        op->bytes =
            op->error.code == 0 ? deliver(&op->sieved, op->span, op->bytes) : 0;
    coll_list_fini(&op->sieved);
    free(op->span);
}
