/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Scans for quotas, and tells the targets what to refuse.
 *
 * The happy path: the limits are read, and usage is counted (quota_count.c) and
 * stored. Each target gets the inodes and groups that it must refuse, and all
 * get the list of users at a limit. The limits of removed directories go.
 *
 * Possible failure modes are: a target that does not answer (while counting:
 * nothing changes; later: the others have the new lists); limits that change
 * meanwhile (the lists are made and told again).
 */
#include "client/upkeep/quota.h"

#include "base/mem.h"
#include "proto/records.h"
#include "proto/wire.h"

#include <string.h>

#define TRIES_MAX 10

struct over {
    uint32_t len;
    uint8_t users[PROTO_ENTRIES_MAX];
};

static int find_over_quota(struct capstan_session *session, struct over *over)
{
    struct wire_out out = {over->users, over->users + sizeof(over->users)};
    struct quota_table users;
    int rc =
        quota_read(session, CAPSTAN_QUOTA_USER, CAPSTAN_RECORD_ALL, &users);

    for (size_t i = 0; rc == 0 && i < users.count; i++) {
        const struct capstan_quota *user = &users.all[i];
        uint8_t what = capstan_quota_is_reached(user, CAPSTAN_QUOTA_BYTES) *
                           PROTO_OVER_BYTES |
                       capstan_quota_is_reached(user, CAPSTAN_QUOTA_FILES) *
                           PROTO_OVER_FILES;

        if (what != 0 && !(wire_put_u32(&out, (uint32_t)user->id) &&
                           wire_put_u8(&out, what)))
            rc = cli_fail(session, -E2BIG, "more than %u users at a limit",
                          PROTO_OVER_MAX);
    }
    over->len = (uint32_t)(out.at - over->users);
    free(users.all);
    return rc;
}

static int tell_users(struct capstan_session *session, uint16_t target,
                      const void *what)
{
    const struct over *over = what;
    struct cli_call call = {.target = target,
                            .opcode = PROTO_OP_over_quota,
                            .req.over_quota = {{over->users, over->len}}};

    return cli_ask(session, &call, "quota");
}

/* Send a target its ranges, page by page. */
static int tell_ranges(struct capstan_session *session, uint16_t target,
                       const void *what)
{
    const struct quota_scan *scan = what;
    uint8_t page[PROTO_ENTRIES_MAX] = {0};
    struct cli_call call = {.target = target, .opcode = PROTO_OP_quota_refuse};
    struct proto_req_quota_refuse *req = &call.req.quota_refuse;
    size_t i = 0;
    int rc;

    do {
        struct wire_out out = {page, page + sizeof(page)};

        for (; i < scan->nrefused && out.at < out.end; i++)
            if (scan->refused[i].is_for_all ||
                ino_target(scan->refused[i].first) == target) {
                wire_put_u64(&out, scan->refused[i].first);
                wire_put_u64(&out, scan->refused[i].last);
            }
        req->ranges = (struct proto_bytes){page, (uint32_t)(out.at - page)};
        rc = cli_ask(session, &call, "quota");
        req->page++;
    } while (rc == 0 && req->ranges.len == sizeof(page));
    return rc;
}

/* Tell every target, even after one has failed. */
static int tell_all(struct capstan_session *session,
                    int (*tell)(struct capstan_session *, uint16_t,
                                const void *),
                    const void *what)
{
    int rc = 0, last;

    for (unsigned i = 0; i < session->cluster->ntargets; i++)
        if ((last = tell(session, session->cluster->target_ids[i], what)) != 0)
            rc = last;
    return rc;
}

/*
 * Send the list of users at a limit, and repeat until it is still current
 * afterwards. So the last of several concurrent callers leaves the right list.
 */
static int apply_users(struct capstan_session *session)
{
    struct over *told = malloc(2 * sizeof(*told)), *now;
    bool is_true = false;
    int rc;

    if (told == NULL)
        return cli_fail(session, -ENOMEM, "quota");
    now = told + 1;
    rc = find_over_quota(session, now);
    for (unsigned i = 0; rc == 0 && !is_true && i < TRIES_MAX; i++) {
        *told = *now;
        rc = tell_all(session, tell_users, told);
        if (rc == 0)
            rc = find_over_quota(session, now);
        is_true = now->len == told->len &&
                  memcmp(now->users, told->users, now->len) == 0;
    }
    free(told);
    return rc == 0 && !is_true ? cli_fail(session, -EAGAIN, "quota") : rc;
}

/* Check that groups and projects still have the limits that a scan has read.
 * @return 0, -EAGAIN if they have not, or another code. */
static int check_limits(struct capstan_session *session,
                        const struct quota_scan *scan)
{
    int rc = 0;

    for (unsigned kind = CAPSTAN_QUOTA_GROUP; rc == 0 && kind < QUOTA_KINDS;
         kind++) {
        const struct quota_table *old = &scan->tables[kind];
        struct quota_table now;
        bool is_same;

        rc = quota_read(session, kind, CAPSTAN_RECORD_ALL, &now);
        is_same = now.count == old->count;
        for (size_t i = 0; is_same && i < now.count; i++)
            is_same = now.all[i].id == old->all[i].id &&
                      memcmp(now.all[i].limit, old->all[i].limit,
                             sizeof(now.all->limit)) == 0;
        free(now.all);
        if (rc == 0 && !is_same)
            rc = cli_fail(session, -EAGAIN, "quota: the limits keep changing");
    }
    return rc;
}

/* Store usage. Users who own nothing get zeros, which remove their records. */
static int store_usage(struct capstan_session *session,
                       const struct quota_table *table, uint64_t *nfull_inout)
{
    struct capstan_record *all = mem_calloc(table->count + 1, sizeof(*all));
    int rc;

    if (all == NULL)
        return cli_fail(session, -ENOMEM, "quota scan");
    for (size_t i = 0; i < table->count; i++) {
        all[i] = quota_record(&table->all[i], true);
        *nfull_inout += quota_is_full(&table->all[i]);
    }
    rc = capstan_records_put(session, all, table->count);
    free(all);
    return rc;
}

/* Remove the limits of projects whose home confirms that they are gone. */
static int drop_removed(struct capstan_session *session,
                        const struct quota_table *projects)
{
    uint64_t parent;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < projects->count; i++) {
        const struct capstan_quota none = {.kind = CAPSTAN_QUOTA_PROJECT,
                                           .id = projects->all[i].id};

        if (projects->all[i].used[CAPSTAN_QUOTA_FILES] == 0 &&
            quota_parent(session, none.id, &parent) == -ESTALE)
            rc = capstan_quota_limit(session, &none);
    }
    return rc;
}

/* Count, and enforce the result. The check after telling makes the last of
 * several concurrent callers leave the right lists. */
static int scan_once(struct capstan_session *session, uint64_t *nfull_out)
{
    struct quota_scan scan = {0};
    int rc = 0;

    *nfull_out = 0;
    for (unsigned kind = 0; rc == 0 && kind < QUOTA_KINDS; kind++)
        rc = quota_read(session, kind, CAPSTAN_RECORD_ALL, &scan.tables[kind]);
    if (rc == 0)
        rc = quota_count(session, &scan);
    if (rc == 0)
        rc = check_limits(session, &scan);
    for (unsigned kind = 0; rc == 0 && kind < QUOTA_KINDS; kind++)
        rc = store_usage(session, &scan.tables[kind], nfull_out);
    if (rc == 0) { /* a list that fails does not hold back the other */
        int ranges_rc = tell_all(session, tell_ranges, &scan);

        rc = apply_users(session);
        rc = rc != 0 ? rc : ranges_rc;
    }
    if (rc == 0)
        rc = check_limits(session, &scan);
    if (rc == 0)
        rc = drop_removed(session, &scan.tables[CAPSTAN_QUOTA_PROJECT]);
    for (unsigned kind = 0; kind < QUOTA_KINDS; kind++)
        free(scan.tables[kind].all);
    free(scan.refused);
    return rc;
}

int capstan_quota_scan(struct capstan_session *session)
{
    struct capstan_record end = {CAPSTAN_TABLE_STATE, CAPSTAN_STATE_SCAN, {0}};
    uint64_t start_ns = clock_now(session->clock);
    int rc = -EAGAIN;

    for (unsigned i = 0; rc == -EAGAIN && i < TRIES_MAX; i++)
        rc = scan_once(session, &end.values[2]);
    end.values[0] = clock_wall(session->clock) / NS_PER_SEC;
    end.values[1] = (clock_now(session->clock) - start_ns) / NS_PER_MS;
    return rc != 0 ? rc : capstan_records_put(session, &end, 1);
}

int capstan_quota_apply(struct capstan_session *session)
{
    const struct quota_scan none = {0};
    int rc = apply_users(session);

    if (rc != 0)
        return rc;
    rc = check_limits(session, &none);
    if (rc == 0)
        return tell_all(session, tell_ranges, &none);
    return rc == -EAGAIN ? 0 : rc; /* their lists need a scan */
}
