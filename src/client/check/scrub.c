/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Scrubbing a target, a step at a time: the place travels with each question,
 * so that the server keeps nothing between two.
 *
 * A removal is not synced, so a loss of power may bring back an object of a file
 * that is gone, with bytes and checksums of different ages. That is no damage.
 *
 * Possible failure modes are: the target does not answer, or another scrub is
 * at it until the deadline; the place is unchanged then.
 */
#include "client/session/call.h"

#include "proto/records.h"
#include "proto/wire.h"

#define BAD_MAX (PROTO_SCRUB_BAD_MAX / 16)

struct step {
    struct capstan_session *session;
    struct capstan_scrub *scrub;
    struct capstan_scrub_bad bad[BAD_MAX];
    size_t n;
};

static void take_bad(struct step *step, const struct proto_bytes *bad)
{
    struct wire_in in = {bad->data, bad->data + bad->len};
    uint64_t ino, offset;

    step->n = 0;
    while (step->n < BAD_MAX && wire_get_u64(&in, &ino) && wire_get_u64(&in, &offset))
        step->bad[step->n++] = (struct capstan_scrub_bad){ino, offset};
}

static int take(void *ctx, const union proto_rep *rep)
{
    struct step *step = ctx;

    step->scrub->is_done = rep->scrub.is_end != 0;
    step->scrub->shard = rep->scrub.shard;
    step->scrub->ino = rep->scrub.ino;
    step->scrub->offset = rep->scrub.offset;
    step->scrub->objects += rep->scrub.objects;
    step->scrub->bytes += rep->scrub.bytes;
    step->session->scrub_mended = rep->scrub.mended;
    take_bad(step, &rep->scrub.bad);
    return 0;
}

/* @return false if the file's home cannot tell. */
static bool ask_home(struct capstan_session *session, uint64_t ino,
                     bool *is_linked_out)
{
    struct cli_call call = {.target = cli_home(session, ino),
                            .opcode = PROTO_OP_is_linked,
                            .req.is_linked.ino = ino};

    if (!cli_has_home(session, ino) ||
        cli_call(session, &call, cli_deadline(session)) != 0)
        return false;
    *is_linked_out = call.rep.is_linked.is_linked != 0;
    return true;
}

/* After one home has failed none is asked: each might take a timeout. */
static void drop_removed(struct step *step)
{
    bool may_ask = true, is_linked = true;
    uint64_t asked = 0;
    size_t kept = 0;

    for (size_t i = 0; i < step->n; i++) {
        if (may_ask && step->bad[i].ino != asked) {
            asked = step->bad[i].ino;
            may_ask = ask_home(step->session, asked, &is_linked);
        }
        if (is_linked || !may_ask)
            step->bad[kept++] = step->bad[i];
    }
    step->n = kept;
}

/* Order a damaged slice anew. @return its file if that has too few other slices
 * or its home is silent, else 0. */
static uint64_t replace_slice(struct capstan_session *session, uint64_t object, bool *is_owned_out)
{
    struct capstan_ec_file file;
    int rc = capstan_ec_replace(session, object, true);

    if (rc == 0)
        rc = capstan_ec_stat(session, object, &file);
    *is_owned_out = rc == 0;
    if (rc != 0)
        return rc == -ESTALE ? 0 : object;
    return file.nmissing > CAPSTAN_EC_PARITY ? file.ino : 0;
}

/* Blocks of slices that will be rebuilt count as mended. */
static void replace_slices(struct step *step)
{
    uint64_t asked = 0, ino = 0;
    bool is_owned = false;
    size_t kept = 0;

    for (size_t i = 0; i < step->n; i++) {
        if (step->bad[i].ino != asked) {
            asked = step->bad[i].ino;
            ino = replace_slice(step->session, asked, &is_owned);
        }
        if (ino != 0)
            step->bad[kept++] = (struct capstan_scrub_bad){ino, step->bad[i].offset};
        else
            step->session->scrub_mended += is_owned;
    }
    step->n = kept;
}

/* The target cannot tell: it counts the damage of removed files too. If it does
 * not hear this, it remembers until the next scrub. */
static void tell_clean(struct capstan_session *session, uint16_t id)
{
    uint8_t record[PROTO_RECORD_SIZE] = {0};
    struct cli_call call = {.target = id,
                            .opcode = PROTO_OP_record_put,
                            .req.record_put.records = {record, sizeof(record)}};

    wire_put_u64(&(struct wire_out){record, record + sizeof(record)},
                 PROTO_RECORD_DAMAGE);
    cli_call(session, &call, cli_deadline(session));
}

int capstan_target_scrub(struct capstan_session *session, uint16_t id,
                         uint64_t budget, struct capstan_scrub *scrub,
                         struct capstan_scrub_bad *bad, size_t room,
                         size_t *nbad_out)
{
    struct step step = {.session = session, .scrub = scrub};
    struct cli_call call = {
        .target = id,
        .opcode = PROTO_OP_scrub,
        .take = take,
        .take_ctx = &step,
    };
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (cluster_target(session->cluster, id) == NULL)
        return cli_fail(session, -EINVAL, "target %u: not in the cluster", id);
    call.req.scrub.shard = scrub->shard;
    call.req.scrub.ino = scrub->ino;
    call.req.scrub.offset = scrub->offset;
    call.req.scrub.budget =
        budget < PROTO_SCRUB_BUDGET_MAX ? budget : PROTO_SCRUB_BUDGET_MAX;
    rc = cli_call(session, &call, cli_deadline(session));
    if (rc != 0)
        return cli_call_fail(session, &call, "scrub");
    if (members_has(&session->cluster->members, id))
        drop_removed(&step);
    else
        replace_slices(&step);
    scrub->bad += step.n;
    if (scrub->is_done && scrub->bad == 0)
        tell_clean(session, id);
    *nbad_out = step.n < room ? step.n : room;
    for (size_t i = 0; i < *nbad_out; i++)
        bad[i] = step.bad[i];
    return 0;
}

static int take_verify(void *ctx, const union proto_rep *rep)
{
    if (rep->verify.is_end)
        take_bad(ctx, &rep->verify.bad);
    return 0;
}

int capstan_target_verify(struct capstan_session *session, uint16_t id,
                          unsigned leaves, uint64_t age_ns,
                          struct capstan_verify *verify_out)
{
    struct step step = {.session = session};
    struct cli_call call = {.target = id,
                            .opcode = PROTO_OP_verify,
                            .req.verify = {(uint8_t)leaves, age_ns},
                            .take = take_verify,
                            .take_ctx = &step};
    const struct proto_rep_verify *rep = &call.rep.verify;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (cluster_target(session->cluster, id) == NULL || leaves >= COPIES_MAX)
        return cli_fail(session, -EINVAL, "target %u: no copy %u", id, leaves);
    if (cli_call(session, &call, cli_deadline(session)) != 0)
        return cli_call_fail(session, &call, "check");
    drop_removed(&step);
    *verify_out = (struct capstan_verify){.is_done = rep->is_end,
                                          .copies = rep->copies,
                                          .permille = rep->permille,
                                          .steps = rep->steps,
                                          .damaged = step.n + rep->is_cut,
                                          .ino = step.n > 0 ? step.bad[0].ino : 0};
    return 0;
}

uint64_t capstan_scrub_mended(const struct capstan_session *session)
{
    return session->scrub_mended;
}
