/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sums each user's bytes and files, and tells the targets who is over quota. No
 * home knows a growing file's size, and no column its owner: both join here.
 *
 * The happy path: all targets list their inodes, kept as runs of consecutive
 * numbers with one owner; then their objects, whose bytes go to the owner of
 * the run. Usage is stored, and all targets get the list of users at a limit.
 * An object without an inode is being removed, or is newer than the scan.
 * Data slices count as their file; parity is free, as copies are.
 *
 * Possible failure modes are: a target that does not answer (while counting:
 * nothing changes; later: the others have the new list); limits that change
 * meanwhile (the list is made and told again).
 */
#include "client/session/call.h"

#include "base/mem.h"
#include "proto/records.h"
#include "proto/wire.h"

#include <stdlib.h>
#include <string.h>

#define APPLIES_MAX 10

struct owned {
    uint64_t first;
    uint32_t count;
    uint32_t uid;
};

struct table {
    struct capstan_record *records; /* ascending by uid */
    size_t count;
};

struct scan {
    struct owned *runs;
    size_t nruns, room;
    struct table usage;
    struct proto_req_usage place;
    bool is_end;
};

/* Return the index of the user's record, or the index to insert it at. */
static size_t place_of(const struct table *table, uint32_t uid)
{
    size_t low = 0, high = table->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (table->records[middle].index < uid)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static int charge(struct table *usage, uint32_t uid, uint64_t bytes,
                  uint64_t files)
{
    struct capstan_record *all = usage->records;
    size_t at = place_of(usage, uid);

    if (at == usage->count || all[at].index != uid) {
        all = reallocarray(all, usage->count + 1, sizeof(*all));
        if (all == NULL)
            return -ENOMEM;
        memmove(&all[at + 1], &all[at], (usage->count++ - at) * sizeof(*all));
        all[at] = (struct capstan_record){CAPSTAN_TABLE_USAGE, uid, {0}};
        usage->records = all;
    }
    all[at].values[0] += bytes;
    all[at].values[1] += files;
    return 0;
}

static int add_number(struct scan *scan, uint64_t ino, uint32_t uid)
{
    struct owned *run = scan->nruns > 0 ? &scan->runs[scan->nruns - 1] : NULL;
    int rc;

    if (run != NULL && run->uid == uid && run->first + run->count == ino &&
        run->count < UINT32_MAX) {
        run->count++;
        return 0;
    }
    rc = mem_reserve(&scan->runs, &scan->room, scan->nruns + 1, sizeof(*run));
    if (rc == 0)
        scan->runs[scan->nruns++] = (struct owned){ino, 1, uid};
    return rc;
}

static int add_inode(struct scan *scan, uint64_t ino, uint32_t uid)
{
    int rc = add_number(scan, ino, uid);

    return rc != 0 ? rc : charge(&scan->usage, uid, 0, 1);
}

static int add_slices(void *ctx, const struct capstan_ec_file *file)
{
    int rc = 0;

    for (unsigned i = 0;
         rc == 0 && file->nlink > 0 && i + CAPSTAN_EC_PARITY < file->nslices;
         i++)
        rc = add_number(ctx, file->slices[i].object, file->uid);
    return rc;
}

/*
 * Order runs. They never overlap, so bsearch() finds an inode's run by it too.
 */
static int compare_runs(const void *a, const void *b)
{
    const struct owned *x = a, *y = b;

    return x->first < y->first ? -1 : x->first - y->first >= y->count;
}

static int add_object(struct scan *scan, uint64_t ino, uint64_t bytes)
{
    const struct owned key = {.first = ino}, *run = NULL;

    if (scan->nruns > 0)
        run = bsearch(&key, scan->runs, scan->nruns, sizeof(key), compare_runs);
    return run != NULL ? charge(&scan->usage, run->uid, bytes, 0) : 0;
}

static int take_page(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *pairs = &rep->usage.pairs;
    struct wire_in in = {pairs->data, pairs->data + pairs->len};
    struct scan *scan = ctx;
    uint64_t ino, value;
    int rc = pairs->len > 0 || rep->usage.is_end ? 0 : -ERR_PROTOCOL;

    while (rc == 0 && wire_get_u64(&in, &ino) && wire_get_u64(&in, &value))
        rc = scan->place.of_objects ? add_object(scan, ino, value)
                                    : add_inode(scan, ino, (uint32_t)value);
    scan->place.shard = rep->usage.shard;
    scan->place.after = rep->usage.after;
    scan->is_end = rep->usage.is_end != 0;
    return rc;
}

static int collect(struct capstan_session *session, struct scan *scan,
                   bool of_objects, const uint16_t *ids, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        scan->place = (struct proto_req_usage){.of_objects = of_objects};
        for (scan->is_end = false; !scan->is_end;) {
            struct cli_call call = {.target = ids[i],
                                    .opcode = PROTO_OP_usage,
                                    .req.usage = scan->place,
                                    .take = take_page,
                                    .take_ctx = scan};

            if (cli_call(session, &call, cli_deadline(session)) != 0)
                return cli_call_fail(session, &call, "quota scan");
        }
    }
    return 0;
}

static int collect_owners(struct capstan_session *session, struct scan *scan)
{
    const struct cluster *cluster = session->cluster;
    int rc =
        collect(session, scan, false, cluster->target_ids, cluster->ntargets);

    for (unsigned i = 0; rc == 0 && session->cluster->coding.last_id != 0 &&
                         i < cluster->ntargets;
         i++)
        rc = capstan_ec_list(session, cluster->target_ids[i], CAPSTAN_EC_ALL,
                             NULL, add_slices, scan);
    return rc;
}

/* Charge all objects to their owners. Slices on a silent target count again when
 * it is back, or they are rebuilt. */
static int collect_bytes(struct capstan_session *session, struct scan *scan)
{
    uint16_t *ids = NULL;
    int rc = collect(session, scan, true, session->cluster->target_ids,
                     session->cluster->ntargets);

    if (rc == 0 && session->cluster->nslice_targets > 0)
        rc = cli_find_slice_targets(session, &ids);
    for (unsigned i = 0; rc == 0 && ids != NULL && ids[i] != 0; i++)
        rc = collect(session, scan, true, &ids[i], 1);
    free(ids);
    return rc;
}

static int read_table(struct capstan_session *session, uint32_t which,
                      struct table *table)
{
    return capstan_records_get(session, which, CAPSTAN_RECORD_ALL,
                               &table->records, &table->count);
}

/*
 * Store the usage. Users who own nothing any more get zeros, which remove their
 * records.
 */
static int store_usage(struct capstan_session *session, struct table *usage)
{
    struct table old = {0};
    int rc = read_table(session, CAPSTAN_TABLE_USAGE, &old);

    for (size_t i = 0; rc == 0 && i < old.count; i++)
        if (charge(usage, old.records[i].index, 0, 0) != 0)
            rc = cli_fail(session, -ENOMEM, "quota scan");
    free(old.records);
    return rc != 0 ? rc
                   : capstan_records_put(session, usage->records, usage->count);
}

/*
 * Applying.
 */

struct over {
    uint32_t len;
    uint8_t users[PROTO_ENTRIES_MAX];
};

static uint8_t reached(const struct capstan_record *limit,
                       const struct table *usage)
{
    size_t at = place_of(usage, limit->index);
    const uint64_t *most = limit->values, *used;

    if (at == usage->count || usage->records[at].index != limit->index)
        return 0;
    used = usage->records[at].values;
    return (most[0] != 0 && used[0] >= most[0] ? PROTO_OVER_BYTES : 0) |
           (most[1] != 0 && used[1] >= most[1] ? PROTO_OVER_FILES : 0);
}

static int find_over_quota(struct capstan_session *session, struct over *over)
{
    struct wire_out out = {over->users, over->users + sizeof(over->users)};
    struct table limits = {0}, usage = {0};
    int rc = read_table(session, CAPSTAN_TABLE_LIMITS, &limits);

    if (rc == 0)
        rc = read_table(session, CAPSTAN_TABLE_USAGE, &usage);
    for (size_t i = 0; rc == 0 && i < limits.count; i++) {
        uint8_t what = reached(&limits.records[i], &usage);

        if (what != 0 && !(wire_put_u32(&out, limits.records[i].index) &&
                           wire_put_u8(&out, what)))
            rc = cli_fail(session, -E2BIG, "more than %u users at a limit",
                          PROTO_OVER_MAX);
    }
    over->len = (uint32_t)(out.at - over->users);
    free(limits.records);
    free(usage.records);
    return rc;
}

/* Send the list to every target, even after one has failed. */
static int tell(struct capstan_session *session, const struct over *over)
{
    int rc = 0;

    for (unsigned i = 0; i < session->cluster->ntargets; i++) {
        struct cli_call call = {.target = session->cluster->target_ids[i],
                                .opcode = PROTO_OP_over_quota,
                                .req.over_quota = {{over->users, over->len}}};

        if (cli_call(session, &call, cli_deadline(session)) != 0 && rc == 0)
            rc = cli_call_fail(session, &call, "quota");
    }
    return rc;
}

/*
 * Send the list of users at a limit, and repeat until it is still current
 * afterwards. So the last of several concurrent callers leaves the right list.
 */
static int apply(struct capstan_session *session, uint64_t *nover_out)
{
    struct over *told = malloc(2 * sizeof(*told)), *now;
    bool is_true = false;
    int rc;

    if (told == NULL)
        return cli_fail(session, -ENOMEM, "quota");
    now = told + 1;
    rc = find_over_quota(session, now);
    for (unsigned i = 0; rc == 0 && !is_true && i < APPLIES_MAX; i++) {
        *told = *now;
        rc = tell(session, told);
        if (rc == 0)
            rc = find_over_quota(session, now);
        is_true = now->len == told->len &&
                  memcmp(now->users, told->users, now->len) == 0;
    }
    *nover_out = now->len / PROTO_OVER_SIZE;
    free(told);
    return rc == 0 && !is_true ? cli_fail(session, -EAGAIN, "quota") : rc;
}

int capstan_quota_apply(struct capstan_session *session)
{
    uint64_t nover;

    return apply(session, &nover);
}

int capstan_quota_scan(struct capstan_session *session)
{
    struct capstan_record end = {CAPSTAN_TABLE_STATE, CAPSTAN_STATE_SCAN, {0}};
    uint64_t start_ns = clock_now(session->clock);
    struct scan scan = {0};
    int rc = cli_enter(session);

    if (rc == 0)
        rc = collect_owners(session, &scan);
    if (rc == 0 && scan.nruns > 0)
        qsort(scan.runs, scan.nruns, sizeof(*scan.runs), compare_runs);
    if (rc == 0)
        rc = collect_bytes(session, &scan);
    if (rc == 0)
        rc = store_usage(session, &scan.usage);
    free(scan.runs);
    free(scan.usage.records);
    if (rc == 0)
        rc = apply(session, &end.values[2]);
    end.values[0] = clock_wall(session->clock) / NS_PER_SEC;
    end.values[1] = (clock_now(session->clock) - start_ns) / NS_PER_MS;
    return rc != 0 ? rc : capstan_records_put(session, &end, 1);
}

int capstan_quota_set(struct capstan_session *session, uint32_t uid,
                      uint64_t bytes, uint64_t files)
{
    const struct capstan_record records[] = {
        {CAPSTAN_TABLE_STATE, CAPSTAN_STATE_BEGUN, {1}},
        {CAPSTAN_TABLE_LIMITS, uid, {bytes, files}}};

    return capstan_records_put(session, records, 2);
}
