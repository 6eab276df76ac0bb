/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster as operators see it.
 *
 * The happy path: STATS to a target answers with its counters' values in the
 * order of proto/counters.h, which has names, units and prose.
 *
 * Possible failure modes are: a server of another build, which knows fewer
 * counters or more; those that both know are told.
 */
#include "client/session/call.h"
#include "client/seek.h"

#include "base/mem.h"
#include "proto/counters.h"
#include "proto/wire.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#define SLICES_NS (2 * NS_PER_SEC) /* coded files do without a silent target */

static_assert(COUNTER_COUNT <= CAPSTAN_COUNTERS_MAX, "room for all counters");

size_t capstan_target_count(const struct capstan_session *session)
{
    return session->cluster->ntargets;
}

static void describe(const struct cluster_target *target,
                     struct capstan_target *target_out)
{
    target_out->id = target->id;
    target_out->server = target->server->name;
    target_out->node = target->server->node;
    target_out->service = target->service;
    target_out->directory = target->directory;
}

void capstan_target_info(const struct capstan_session *session, size_t index,
                         struct capstan_target *target_out)
{
    assert(index < session->cluster->ntargets);
    describe(session->cluster->targets[index], target_out);
}

void capstan_target_primary(const struct capstan_session *session, size_t index,
                            struct capstan_target *target_out)
{
    const struct cluster_target *copy;

    capstan_target_info(session, index, target_out);
    copy = rpc_reached(session->rpc, target_out->id);
    if (copy != NULL)
        describe(copy, target_out);
}

static void identify(const struct members *members,
                     struct capstan_cluster *cluster_out)
{
    static_assert(sizeof(cluster_out->text) >= MEMBERS_TEXT_MAX, "room");
    cluster_out->digest = members_digest(members);
    members_text(members, cluster_out->text);
}

void capstan_session_cluster(const struct capstan_session *session,
                             struct capstan_cluster *cluster_out)
{
    identify(&session->cluster->members, cluster_out);
}

int capstan_cluster_identify(const char *cluster_file,
                             struct capstan_cluster *cluster_out,
                             char **file_out)
{
    char text[CLUSTER_TEXT_MAX], *file = cli_seek_path(cluster_file);
    struct cluster *cluster;
    int rc = file != NULL ? cluster_load(file, &cluster, text) : -ENOMEM;

    if (rc != 0) {
        free(file);
        return rc;
    }
    identify(&cluster->members, cluster_out);
    cluster_destroy(&cluster);
    *file_out = file;
    return 0;
}

const char *capstan_session_auth(const struct capstan_session *session)
{
    return auth_kind_name(session->cluster->auth.kind);
}

const char *capstan_session_provider(const struct capstan_session *session)
{
    return session->cluster->provider;
}

const char *capstan_session_rdma_provider(const struct capstan_session *session)
{
    return session->cluster->rdma_provider;
}

bool capstan_session_uses_rdma(const struct capstan_session *session,
                               const char **why_out)
{
    *why_out = session->why_no_rdma;
    return net_caps(session->net)->is_rdma;
}

const char *capstan_target_rdma(const struct capstan_session *session,
                                size_t index)
{
    assert(index < session->cluster->ntargets);
    return session->cluster->targets[index]->server->rdma;
}

const char *capstan_session_etcd(const struct capstan_session *session,
                                 size_t index)
{
    const struct cluster *cluster = session->cluster;

    return index < cluster->etcd_count ? cluster->etcd[index] : NULL;
}

const char *capstan_target_device(const struct capstan_session *session,
                                  size_t index)
{
    assert(index < session->cluster->ntargets);
    return session->cluster->targets[index]->device;
}

struct values {
    uint64_t value[CAPSTAN_COUNTERS_MAX];
    size_t count;
};

static int take_values(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *bytes = &rep->stats.counters;
    struct wire_in in = {bytes->data, bytes->data + bytes->len};
    struct values *values = ctx;

    while (values->count < COUNTER_COUNT &&
           wire_get_u64(&in, &values->value[values->count]))
        values->count++;
    return 0;
}

/* Name the counters that an answer has. @return how many were set. */
static size_t name_values(const struct values *values,
                          struct capstan_counter *counters, size_t room)
{
    size_t i;

    for (i = 0; i < values->count && i < room; i++) {
        counters[i].name = counter_info[i].name;
        counters[i].unit = counter_info[i].unit;
        counters[i].help = counter_info[i].prose;
        counters[i].value = values->value[i];
    }
    return i;
}

int capstan_target_counters(struct capstan_session *session, uint16_t id,
                            struct capstan_counter *counters, size_t room,
                            size_t *count_out)
{
    struct values values = {.count = 0};
    struct cli_call call = {
        .target = id,
        .opcode = PROTO_OP_stats,
        .take = take_values,
        .take_ctx = &values,
    };
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (cluster_target(session->cluster, id) == NULL)
        return cli_fail(session, -EINVAL, "target %u: not in the cluster", id);
    rc = cli_call(session, &call, cli_deadline(session));
    if (rc != 0)
        return cli_call_fail(session, &call, "counters");
    *count_out = name_values(&values, counters, room);
    return 0;
}

/*
 * Several at once: one that is silent holds up none.
 */

struct question {
    struct cli_call call;
    struct values values;
};

/* Ask the targets that the questions' calls name, and wait for all.
 * @param npatient  targets, the first ones, that have more than SLICES_NS. */
static void ask_all(struct capstan_session *session, struct question *questions,
                    size_t n, size_t npatient)
{
    uint64_t deadline_ns = cli_deadline(session);
    uint64_t soon_ns = clock_now(session->clock) + SLICES_NS;

    for (size_t i = 0; i < n; i++) {
        questions[i].call.opcode = PROTO_OP_stats;
        questions[i].call.take = take_values;
        questions[i].call.take_ctx = &questions[i].values;
        cli_call_start(session, &questions[i].call, i < npatient || soon_ns > deadline_ns ? deadline_ns : soon_ns);
    }
    for (size_t i = 0; i < n; i++)
        cli_calls_wait(session, &questions[i].call, 1, deadline_ns, NULL);
}

static void take_answer(struct capstan_session *session,
                        const struct question *question,
                        struct capstan_answer *answer_out)
{
    answer_out->rc = question->call.rc;
    answer_out->error[0] = '\0';
    answer_out->count = 0;
    if (answer_out->rc == 0) {
        answer_out->count = name_values(
            &question->values, answer_out->counters, CAPSTAN_COUNTERS_MAX);
        return;
    }
    cli_call_fail(session, &question->call, "counters");
    /* What the call says names the target by itself. */
    snprintf(answer_out->error, sizeof(answer_out->error), "%s",
             question->call.rpc.text[0] != '\0' ? question->call.rpc.text
                                                : capstan_session_error(session));
}

int capstan_cluster_counters(struct capstan_session *session,
                             struct capstan_answer *answers, size_t count)
{
    struct question *questions;
    int rc = cli_enter(session);

    if (rc != 0 || count == 0)
        return rc;
    for (size_t i = 0; i < count; i++)
        if (cluster_target(session->cluster, answers[i].target) == NULL)
            return cli_fail(session, -EINVAL, "target %u: not in the cluster",
                            answers[i].target);
    questions = mem_calloc(count, sizeof(*questions));
    if (questions == NULL)
        return cli_fail(session, -ENOMEM, "counters");
    for (size_t i = 0; i < count; i++)
        questions[i].call.target = answers[i].target;
    ask_all(session, questions, count, count);
    for (size_t i = 0; i < count; i++)
        take_answer(session, &questions[i], &answers[i]);
    free(questions);
    return 0;
}

/* Ask the first `nmembers` members, and the slice targets that are in use.
 * @return one for each target; the caller frees them. NULL: no memory. */
static struct question *ask_with_slice_targets(struct capstan_session *session, size_t nmembers, size_t *n_out)
{
    const struct cluster *cluster = session->cluster;
    struct question *questions = mem_calloc(nmembers + cluster->nslice_targets + 1, sizeof(*questions));

    if (questions == NULL)
        return NULL;
    for (size_t i = 0; i < nmembers; i++)
        questions[i].call.target = cluster->target_ids[i];
    *n_out = nmembers;
    for (unsigned i = 0; i < cluster->nslice_targets; i++)
        if (cluster->slice_targets[i].slice_state == SLICE_ACTIVE || cluster->slice_targets[i].slice_state == SLICE_DRAINING)
            questions[(*n_out)++].call.target = cluster->slice_targets[i].id;
    ask_all(session, questions, *n_out, nmembers);
    return questions;
}

int cli_find_slice_targets(struct capstan_session *session, uint16_t **ids_out)
{
    size_t n = 0, found = 0;
    struct question *questions = ask_with_slice_targets(session, 0, &n);
    uint16_t *ids = questions != NULL ? mem_calloc(n + 1, sizeof(*ids)) : NULL;

    for (size_t i = 0; ids != NULL && i < n; i++)
        if (questions[i].call.rc == 0 && questions[i].values.value[COUNTER_disk_failed] == 0)
            ids[found++] = questions[i].call.target;
    free(questions);
    if (ids == NULL)
        return cli_fail(session, -ENOMEM, "slice targets");
    *ids_out = ids;
    return 0;
}

/*
 * Space: once for each file system, however many targets lie on it.
 */

static uint64_t file_system_of(const struct question *question)
{
    return question->values.count > COUNTER_file_system
               ? question->values.value[COUNTER_file_system]
               : 0;
}

/* Those that are not known come first. */
static int by_file_system(const void *a, const void *b)
{
    uint64_t x = file_system_of(*(const struct question *const *)a);
    uint64_t y = file_system_of(*(const struct question *const *)b);

    return (x > y) - (x < y);
}

/* @return 0, or why a target tells no space, with the session's text. */
static int check_space(struct capstan_session *session,
                       const struct question *question)
{
    if (question->call.rc != 0)
        return cli_call_fail(session, &question->call, "statfs");
    if (question->values.count <= COUNTER_space_free)
        return cli_fail(session, -EPROTO, "statfs: target %u tells none",
                        question->call.target);
    return 0;
}

/* What the trash of a target's files takes in all copies. It yields to writes. */
static uint64_t trash_of(const struct question *question)
{
    const uint64_t *value = question->values.value;

    if (question->values.count <= COUNTER_trash_bytes)
        return 0;
    return value[COUNTER_trash_bytes] *
           (value[COUNTER_copies_in_sync] > 1 ? value[COUNTER_copies_in_sync] : 1);
}

static void add_space(const struct question **told, size_t n,
                      struct capstan_statfs *statfs,
                      struct capstan_inodes *inodes)
{
    qsort(told, n, sizeof(*told), by_file_system);
    for (size_t i = 0; i < n; i++) {
        statfs->free_bytes += trash_of(told[i]);
        if (i > 0 && file_system_of(told[i]) != 0 &&
            by_file_system(&told[i - 1], &told[i]) == 0)
            continue;
        statfs->total_bytes += told[i]->values.value[COUNTER_space_total];
        statfs->free_bytes += told[i]->values.value[COUNTER_space_free];
        if (told[i]->values.count <= COUNTER_inodes_free)
            continue;
        inodes->total += told[i]->values.value[COUNTER_inodes_total];
        inodes->free += told[i]->values.value[COUNTER_inodes_free];
    }
    if (statfs->free_bytes > statfs->total_bytes)
        statfs->free_bytes = statfs->total_bytes;
}

int capstan_statfs(struct capstan_session *session,
                   struct capstan_statfs *statfs_out)
{
    struct capstan_inodes inodes;

    return capstan_statfs_inodes(session, statfs_out, &inodes);
}

int capstan_statfs_inodes(struct capstan_session *session,
                          struct capstan_statfs *statfs_out,
                          struct capstan_inodes *inodes_out)
{
    struct capstan_inodes inodes = {0};
    size_t n = session->cluster->ntargets, ntold = 0, nall = 0;
    struct capstan_statfs statfs = {0};
    const struct question **told;
    struct question *questions;
    int rc = cli_enter(session), last;

    if (rc != 0)
        return rc;
    told = mem_calloc(n + session->cluster->nslice_targets, sizeof(*told));
    questions = told != NULL ? ask_with_slice_targets(session, n, &nall) : NULL;
    if (questions == NULL) {
        free(told);
        return cli_fail(session, -ENOMEM, "statfs");
    }
    for (size_t i = 0; i < n; i++) {
        last = check_space(session, &questions[i]);
        if (last == 0)
            told[ntold++] = &questions[i];
        else
            rc = last;
    }
    statfs.targets = (uint32_t)ntold;
    statfs.silent = (uint32_t)(n - ntold);
    for (size_t i = n; i < nall; i++)
        if (questions[i].call.rc == 0)
            told[ntold++] = &questions[i];
    add_space(told, ntold, &statfs, &inodes);
    free(questions);
    free(told);
    if (statfs.targets == 0)
        return rc;
    *statfs_out = statfs;
    *inodes_out = inodes;
    return 0;
}
