/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Fills an incomplete copy with the store's contents, in the order of the keys.
 *
 * The happy path: each step reads up to STEP_PAIRS pairs in a transaction of
 * the executor, and so at one place in the stream. The next one is submitted
 * once the copy has acknowledged all but WINDOW of the bytes of such steps.
 *
 * A step goes before the records of its transaction, of which it has seen the
 * first ones. They take effect at the copy once more, to the same end.
 *
 * Possible failure modes are a store that cannot be read and a transaction that
 * fails: names_log_failure() gives the code, and the fill ends.
 */
#include "server/copies/names/log_private.h"

#include "base/err.h"
#include "base/log.h"

#include <string.h>

#define STEP_PAIRS 256
#define STEP_BYTES ((size_t)32 << 10) /* and one pair more */
#define WINDOW (2 * STEP_BYTES)

struct range {
    struct names_step *step;
    struct part_bytes *bytes;
    unsigned npairs;
    bool is_cut; /* there may be more pairs */
    int rc;
};

static bool collect(void *ctx, const void *key, size_t key_len,
                    const void *value, size_t value_len)
{
    struct range *range = ctx;

    if (names_position_is_key(key, key_len))
        return true;
    range->is_cut =
        range->npairs == STEP_PAIRS || range->bytes->len >= STEP_BYTES;
    if (range->is_cut)
        return false;
    range->rc =
        part_add(range->bytes, &(struct part_record){PART_PAIR, key, key_len,
                                                     value, value_len});
    if (range->rc != 0)
        return false;
    memcpy(range->step->from, key, key_len);
    range->step->from_len = key_len;
    range->npairs++;
    return true;
}

/* Encode the next range: its start key, its pairs, and END if none follow. */
static int read_range(struct names_step *step, struct kv *kv,
                      struct part_bytes *bytes, bool *is_end_out)
{
    struct range range = {.step = step, .bytes = bytes};
    uint8_t from[KV_KEY_MAX + 1];
    size_t from_len = step->from_len;
    int rc = part_add(bytes, &(struct part_record){.kind = PART_RANGE,
                                                   .key = step->from,
                                                   .key_len = from_len});

    memcpy(from, step->from, from_len);
    from[from_len] = 0; /* the least key behind it */
    if (rc == 0)
        rc = kv_each(kv, from, from_len > 0 ? from_len + 1 : 0, "", 0, collect,
                     &range);
    if (rc == 0)
        rc = range.rc;
    *is_end_out = !range.is_cut;
    if (rc == 0 && *is_end_out)
        rc = part_add(bytes, &(struct part_record){.kind = PART_END});
    return rc;
}

static void run_step(struct names_op *op, struct names *names)
{
    struct names_step *step = (struct names_step *)op;
    struct kv *kv = step->log->feed.kv;
    struct names_entry *entry = names_kv_entry(kv);

    op->rc = entry == NULL
                 ? -ENOMEM
                 : read_range(step, kv, &entry->fill, &entry->ends_fill);
    if (op->rc == 0) {
        entry->fill_join = step->join;
    } else if (entry != NULL) {
        part_bytes_fini(&entry->fill);
        entry->ends_fill = false;
    }
}

static void end_step(struct names_op *op)
{
    struct names_step *step = (struct names_step *)op;
    struct names_copy *copy = NULL;

    step->is_under_way = false;
    step->exec->nsteps--;
    for (unsigned i = 0; i < NAMES_LOG_COPIES; i++)
        if (step->log->copies[i].join == step->join)
            copy = &step->log->copies[i];
    if (copy == NULL)
        return; /* it has left */
    copy->failure = op->rc;
    if (op->rc != 0 && op->rc != step->log->logged_failure) {
        log_error("names: cannot fill a copy: %s", err_text(op->rc));
        step->log->logged_failure = op->rc;
    }
    memcpy(copy->from, step->from, step->from_len);
    copy->from_len = step->from_len;
}

static bool can_take(const struct names_copy *copy)
{
    return copy->is_joined && copy->is_filling && copy->failure == 0 &&
           copy->filling < WINDOW;
}

void names_log_fill(struct names_log *log, struct names_exec *exec)
{
    struct names_step *step = &log->step;
    struct names_copy *copy = log->copies;

    if (step->is_under_way)
        return;
    names_log_gather(log);
    while (copy < log->copies + NAMES_LOG_COPIES && !can_take(copy))
        copy++;
    if (copy == log->copies + NAMES_LOG_COPIES)
        return;
    *step = (struct names_step){
        .op = {.run = run_step, .done = end_step, .is_write = true},
        .log = log,
        .exec = exec,
        .is_under_way = true,
        .join = copy->join,
        .from_len = copy->from_len};
    memcpy(step->from, copy->from, copy->from_len);
    exec->nsteps++;
    names_exec_submit(exec, &step->op);
}
