/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * names_ec_put() compares the old record with the new one, and derives all
 * other changes from that. So an object that the home has issued for a slice
 * is in its file's record or has an orphan, and never both.
 */
#include "meta/names_ec.h"

#include "meta/names_private.h"

#include <errno.h>
#include <string.h>

#define JOB_KEY_LEN 17u
#define PRIORITY_SHIFT 62 /* in a job's key, above a quarter of due_ns */

int names_ec_get(struct names *names, uint64_t ino,
                 struct ec_record *record_out)
{
    struct names_key key = names_key_number(NAMES_EC, ino);
    uint8_t value[EC_RECORD_MAX];
    size_t len;
    int rc = names_get(names, &key, value, sizeof(value), &len);

    memset(record_out, 0, sizeof(*record_out));
    if (rc == 0 && ec_record_decode(value, len, record_out) != 0)
        return names_damaged(names, key.bytes, key.len);
    return rc == -ENOENT ? 0 : rc;
}

int names_ec_owner(struct names *names, uint64_t object, uint64_t *ino_out)
{
    struct names_key key = names_key_number(NAMES_SLICE, object);

    return names_get_u64(names, &key, ino_out);
}

/*
 * Slices come and go.
 */

/* Return a bit mask of the layout's slices that the record does not have. */
static uint32_t missing_in(const struct ec_record *record,
                           const struct ec_layout *layout)
{
    uint32_t set = 0;

    for (unsigned i = 0; i < ec_slice_count(layout); i++) {
        uint64_t object = layout->slices[i].object;

        if (object != 0 && ec_slice_find(&record->layout, object) < 0 &&
            ec_slice_find(&record->draft, object) < 0)
            set |= 1u << i;
    }
    return set;
}

static int put_orphan(struct names *names, const struct ec_slice *slice)
{
    const struct layout layout = {.stripe_size = STRIPE_SIZE_MIN,
                                  .width = 1,
                                  .replicas = 1,
                                  .targets = {slice->target}};
    struct names_key owner = names_key_number(NAMES_SLICE, slice->object);
    struct names_key orphan = names_key_number(NAMES_ORPHAN, slice->object);
    unsigned char value[NAMES_LAYOUT_MAX];
    int rc = names_del(names, &owner);

    if (names->ndropped < NAMES_DROPPED_MAX)
        names->dropped[names->ndropped++] = slice->object;
    else
        names->dropped[0] = 0;
    return rc != 0 ? rc
                   : names_put(names, &orphan, value,
                               names_layout_encode(&layout, value));
}

static int put_orphans(struct names *names, const struct ec_layout *old,
                       const struct ec_record *record)
{
    int rc = 0;

    for (uint32_t set = missing_in(record, old); set != 0 && rc == 0;
         set &= set - 1)
        rc = put_orphan(names, &old->slices[__builtin_ctz(set)]);
    return rc;
}

static int put_owners(struct names *names, uint64_t ino,
                      const struct ec_layout *layout,
                      const struct ec_record *old)
{
    unsigned char value[8];
    int rc = 0;

    for (uint32_t set = missing_in(old, layout); set != 0 && rc == 0;
         set &= set - 1) {
        struct names_key key = names_key_number(
            NAMES_SLICE, layout->slices[__builtin_ctz(set)].object);

        rc = names_put(names, &key, value, names_u64_encode(ino, value));
    }
    return rc;
}

/*
 * Records and their jobs.
 */

static struct names_key job_key(uint64_t ino, const struct ec_record *record)
{
    return names_key_numbers(NAMES_EC_JOB,
                             (uint64_t)ec_priority_of(record)
                                     << PRIORITY_SHIFT |
                                 record->due_ns >> 2,
                             ino);
}

/* True if the record has a job or a claim: a claim must end with its worker. */
static bool is_queued(const struct ec_record *record)
{
    return ec_job_of(record) != EC_JOB_NONE || record->claim != 0;
}

static int move_job(struct names *names, uint64_t ino,
                    const struct ec_record *old, const struct ec_record *record)
{
    struct names_key from = job_key(ino, old), to = job_key(ino, record);
    int rc = is_queued(old) ? names_del(names, &from) : 0;

    if (rc != 0 || !is_queued(record))
        return rc;
    names->ec_due_ns[ec_priority_of(record)] = 0;
    return names_put(names, &to, "", 0);
}

static bool is_empty(const struct ec_record *record)
{
    return record->layout.data_count == 0 && record->draft.data_count == 0 &&
           record->order == EC_ORDER_NONE && record->failed_ns == 0 &&
           record->claim == 0;
}

static int replace(struct names *names, uint64_t ino,
                   const struct ec_record *old, const struct ec_record *record)
{
    struct names_key key = names_key_number(NAMES_EC, ino);
    uint8_t value[EC_RECORD_MAX];
    int rc = put_orphans(names, &old->layout, record);

    if (rc == 0)
        rc = put_orphans(names, &old->draft, record);
    if (rc == 0)
        rc = put_owners(names, ino, &record->layout, old);
    if (rc == 0)
        rc = put_owners(names, ino, &record->draft, old);
    if (rc == 0)
        rc = move_job(names, ino, old, record);
    if (rc != 0 || (is_empty(record) && is_empty(old)))
        return rc;
    return is_empty(record)
               ? names_del(names, &key)
               : names_put(names, &key, value, ec_record_encode(record, value));
}

int names_ec_put(struct names *names, uint64_t ino,
                 const struct ec_record *record)
{
    struct ec_record old;
    int rc = names_ec_get(names, ino, &old);

    return rc != 0 ? rc : replace(names, ino, &old, record);
}

/* Remove the record. A damaged one goes too; fsck reports its leftover
 * slices. */
int names_ec_drop(struct names *names, uint64_t ino)
{
    static const struct ec_record none;
    struct names_key key = names_key_number(NAMES_EC, ino);
    int rc = names_ec_put(names, ino, &none);

    return rc == -EIO ? names_del(names, &key) : rc;
}

static bool take_first(void *ctx, const void *key, size_t key_len,
                       const void *value, size_t value_len)
{
    struct names_key *first = ctx;

    if (key_len != JOB_KEY_LEN)
        return true;
    memcpy(first->bytes, key, key_len);
    first->len = key_len;
    return false;
}

/* True if the time has come, or is so far ahead that the clock was set back. */
static bool is_due(uint64_t due_ns, uint64_t now_ns)
{
    return due_ns <= now_ns ||
           (due_ns != UINT64_MAX && due_ns - now_ns > 2 * NAMES_EC_WAIT_MAX_NS);
}

/* Find the first job of a priority, and remember when it is due. */
static int find_first(struct names *names, unsigned priority,
                      struct names_key *key_out)
{
    int rc;

    key_out->len = 0;
    rc = names_each_from(names, NAMES_EC_JOB,
                         (uint64_t)priority << PRIORITY_SHIFT, take_first,
                         key_out);
    if (rc != 0)
        return rc;
    if (key_out->len != 0 &&
        names_key_number_at(key_out->bytes, 1) >> PRIORITY_SHIFT == priority)
        names->ec_due_ns[priority] = names_key_number_at(key_out->bytes, 1)
                                     << 2;
    else
        names->ec_due_ns[priority] = UINT64_MAX;
    return 0;
}

static int find_due(struct names *names, unsigned priorities, uint64_t now_ns,
                    struct names_key *key_out)
{
    for (unsigned i = 0; i < priorities && i < EC_PRIORITIES; i++) {
        int rc = is_due(names->ec_due_ns[i], now_ns)
                     ? find_first(names, i, key_out)
                     : 0;

        if (rc != 0 || is_due(names->ec_due_ns[i], now_ns))
            return rc;
    }
    return -ENOENT;
}

int names_ec_look(struct names *names, unsigned priorities, uint64_t now_ns)
{
    struct names_key key;

    return find_due(names, priorities, now_ns, &key);
}

int names_ec_next(struct names *names, unsigned priorities, uint64_t now_ns,
                  uint64_t *ino_out)
{
    struct ec_record record;
    struct names_key key, expected;
    int rc = find_due(names, priorities, now_ns, &key);

    if (rc != 0)
        return rc;
    *ino_out = names_key_number_at(key.bytes, 9);
    rc = names_ec_get(names, *ino_out, &record);
    expected = job_key(*ino_out, &record);
    if (rc != 0 || !is_queued(&record)) {
        rc = names_del(names, &key);
        return rc != 0 ? rc : -EIO;
    }
    if (memcmp(key.bytes, expected.bytes, JOB_KEY_LEN) == 0)
        return 0;
    rc = names_del(names, &key); /* it was stored with another priority */
    return rc != 0 ? rc : move_job(names, *ino_out, &record, &record);
}

struct records {
    struct names *names;
    names_ec_fn *each;
    void *ctx;
};

static bool visit(void *ctx, const void *key, size_t key_len, const void *value,
                  size_t value_len)
{
    struct records *records = ctx;
    struct ec_record record;

    if (key_len == 9 && ec_record_decode(value, value_len, &record) == 0)
        return records->each(records->ctx, names_key_number_at(key, 1),
                             &record);
    names_damaged(records->names, key, key_len);
    return true;
}

int names_ec_records(struct names *names, uint64_t after, names_ec_fn *each,
                     void *ctx)
{
    struct records records = {names, each, ctx};

    return names_each_from(names, NAMES_EC, after + 1, visit, &records);
}

bool names_has_dropped(const struct names *names)
{
    return names->ndropped > 0;
}

unsigned names_take_dropped(struct names *names,
                            uint64_t objects_out[NAMES_DROPPED_MAX])
{
    unsigned count = names->ndropped;

    memcpy(objects_out, names->dropped, count * sizeof(*objects_out));
    names->ndropped = 0;
    return count;
}
