/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a part is checked, compared with the store's position, and
 * applied in one transaction with its new position, by a names executor that is
 * raw.
 *
 * A store that is being filled is marked as partial first. Then a part may take
 * several transactions, for a range may remove any number of keys that the
 * primary does not have. It leaves a position only with the last one, so that
 * after a failure it begins again, to the same end.
 */
#include "server/copies/names/apply.h"

#include "base/err.h"
#include "base/mem.h"
#include "meta/kv.h"
#include "server/copies/names/part.h"

#include <stdatomic.h>
#include <string.h>

#define WRITES_AT_ONCE 4096 /* of a transaction, in a store that is filled */
#define DROP_AT_ONCE 64

struct names_apply {
    struct names_exec *exec;
    atomic_bool is_whole;

    /* The executor's. */
    bool may_step; /* this part may take several transactions */
    unsigned nwrites;
    uint8_t value[KV_VALUE_MAX];
    uint8_t drop[DROP_AT_ONCE][KV_KEY_MAX];
    size_t drop_len[DROP_AT_ONCE];
};

/* Count a write; during a fill, commit after every WRITES_AT_ONCE of them. */
static int count_write(struct names_apply *apply, int rc)
{
    struct kv *kv = apply->exec->kv;

    if (rc != 0 || !apply->may_step || ++apply->nwrites < WRITES_AT_ONCE)
        return rc;
    apply->nwrites = 0;
    rc = kv_commit(kv, false);
    return rc == 0 ? kv_begin(kv) : rc;
}

static int put(struct names_apply *apply, const struct part_record *record)
{
    return count_write(apply,
                       kv_put(apply->exec->kv, record->key, record->key_len,
                              record->value, record->value_len));
}

static int del(struct names_apply *apply, const void *key, size_t key_len)
{
    return count_write(apply, kv_del(apply->exec->kv, key, key_len));
}

/*
 * Write a pair of a range unless the store has it already, as it mostly does.
 */
static int put_if_new(struct names_apply *apply,
                      const struct part_record *record)
{
    size_t len;
    int rc = kv_get(apply->exec->kv, record->key, record->key_len, apply->value,
                    sizeof(apply->value), &len);

    if (rc == 0 && len == record->value_len &&
        (len == 0 || memcmp(apply->value, record->value, len) == 0))
        return 0;
    return rc == 0 || rc == -ENOENT ? put(apply, record) : rc;
}

/*
 * A range: the pairs of the store are walked beside those of the part.
 */

struct walk {
    struct names_apply *apply;
    struct part pairs; /* behind `pair` */
    struct part_record pair;
    uint8_t from[KV_KEY_MAX + 1];
    size_t from_len;
    unsigned ndrop;
};

/*
 * Skip the part's pairs whose keys are below this one. @return the order of the
 * next pair to the key; below 0 if there is none.
 */
static int catch_up(struct walk *walk, const void *key, size_t key_len)
{
    int order = -1;

    while (walk->pair.kind == PART_PAIR) {
        order = kv_compare(walk->pair.key, walk->pair.key_len, key, key_len);
        if (order >= 0)
            return order;
        if (!part_next(&walk->pairs, &walk->pair))
            walk->pair.kind = PART_PUT; /* anything but a pair */
    }
    return -1;
}

static bool look(void *ctx, const void *key, size_t key_len, const void *value,
                 size_t value_len)
{
    struct walk *walk = ctx;
    int order;

    if (names_position_is_key(key, key_len))
        return true;
    order = catch_up(walk, key, key_len);
    if (order < 0 && walk->pair.kind != PART_END)
        return false; /* behind the range */
    if (order == 0)
        return true;
    memcpy(walk->from, key, key_len);
    walk->from[key_len] = 0;
    walk->from_len = key_len + 1;
    memcpy(walk->apply->drop[walk->ndrop], key, key_len);
    walk->apply->drop_len[walk->ndrop] = key_len;
    return ++walk->ndrop < DROP_AT_ONCE;
}

/*
 * Remove the keys in a range that the primary does not have. The range's pairs
 * follow in the part.
 */
static int clear_range(struct names_apply *apply, const struct part *part,
                       const struct part_record *range)
{
    struct walk walk = {.apply = apply, .pairs = *part};
    int rc;

    if (!part_next(&walk.pairs, &walk.pair))
        return 0;
    if (range->key_len > 0) {
        memcpy(walk.from, range->key, range->key_len);
        walk.from_len = range->key_len + 1;
    }
    do {
        walk.ndrop = 0;
        rc = kv_each(apply->exec->kv, walk.from, walk.from_len, "", 0, look,
                     &walk);
        for (unsigned i = 0; rc == 0 && i < walk.ndrop; i++)
            rc = del(apply, apply->drop[i], apply->drop_len[i]);
    } while (rc == 0 && walk.ndrop == DROP_AT_ONCE);
    return rc;
}

static int apply_records(struct names_apply *apply, struct part *part)
{
    struct part_record record;
    int rc = 0;

    while (rc == 0 && part_next(part, &record)) {
        switch (record.kind) {
        case PART_PUT:
            rc = put(apply, &record);
            break;
        case PART_DEL:
            rc = del(apply, record.key, record.key_len);
            break;
        case PART_RANGE:
            rc = clear_range(apply, part, &record);
            break;
        case PART_PAIR:
            rc = put_if_new(apply, &record);
            break;
        case PART_END:
            break;
        }
    }
    return rc;
}

/*
 * Parts.
 */

enum position { IS_NEXT, IS_THERE, IS_ELSEWHERE };

static enum position compare(const struct names_position *at,
                             const struct part_head *head)
{
    if (at->run == head->to.run && at->number > head->to.number)
        return IS_THERE; /* it comes late */
    if (names_position_is_same(at, &head->to))
        return IS_THERE;
    if (head->is_first || names_position_is_same(at, &head->from))
        return IS_NEXT;
    return IS_ELSEWHERE;
}

static int begin_filling(struct names_apply *apply, struct names_position *at)
{
    apply->may_step = true;
    apply->nwrites = 0;
    if (at->is_partial)
        return 0;
    at->is_partial = true;
    return names_position_put(apply->exec->kv, at);
}

static int apply_part(struct names_apply *apply, struct part *part,
                      struct names_position *at_out)
{
    struct names_position at;
    int rc = names_position_get(apply->exec->kv, &at);
    enum position position;

    if (rc != 0)
        return rc;
    *at_out = at;
    position = compare(&at, &part->head);
    if (position != IS_NEXT)
        return position == IS_THERE ? 0 : -ESTALE;
    apply->may_step = false;
    if (at.is_partial || part->head.is_first)
        rc = begin_filling(apply, &at);
    if (rc == 0)
        rc = apply_records(apply, part);
    if (rc == 0)
        rc = names_position_put(apply->exec->kv, &part->head.to);
    if (rc != 0)
        return rc;
    *at_out = part->head.to;
    atomic_store(&apply->is_whole, !at_out->is_partial);
    return 0;
}

static void run(struct names_op *op, struct names *names)
{
    struct names_apply_op *self = (struct names_apply_op *)op;
    struct part part;

    op->rc = part_open(self->bytes, self->len, &part);
    if (op->rc == 0) {
        op->wants_sync = part.head.wants_sync;
        op->rc = apply_part(self->apply, &part, &self->at);
    }
    op->is_broken = op->rc != 0;
}

static void end(struct names_op *op)
{
    struct names_apply_op *self = (struct names_apply_op *)op;

    self->rc = op->rc;
    self->done(self);
}

/*
 * Open and close.
 */

int names_apply_open(const struct kv_driver *driver,
                     const struct kv_config *config, bool is_inline,
                     struct names_apply **apply_out)
{
    struct names_exec_config exec = {
        .kv = driver, .kv_config = *config, .is_raw = true};
    struct names_apply *apply = mem_calloc(1, sizeof(*apply));
    struct names_position at;
    int rc;

    if (apply == NULL)
        return -ENOMEM;
    rc = names_exec_create(is_inline ? &names_inline : &names_threaded, &exec,
                           &apply->exec);
    if (rc == 0)
        rc = names_position_get(apply->exec->kv, &at);
    if (rc != 0) {
        names_apply_close(&apply);
        return rc;
    }
    apply->is_whole = !at.is_partial;
    *apply_out = apply;
    return 0;
}

void names_apply_close(struct names_apply **apply_p)
{
    struct names_apply *apply = *apply_p;

    if (apply == NULL)
        return;
    names_exec_destroy(&apply->exec);
    free(apply);
    *apply_p = NULL;
}

void names_apply_submit(struct names_apply *apply, struct names_apply_op *op)
{
    op->apply = apply;
    op->op = (struct names_op){.run = run, .done = end, .is_write = true};
    names_exec_submit(apply->exec, &op->op);
}

int names_apply_poll(struct names_apply *apply)
{
    return names_exec_poll(apply->exec);
}

unsigned names_apply_pending(const struct names_apply *apply)
{
    return apply->exec->pending;
}

int names_apply_wait_fd(struct names_apply *apply)
{
    return names_exec_wait_fd(apply->exec);
}

bool names_apply_is_whole(const struct names_apply *apply)
{
    return apply->is_whole;
}
