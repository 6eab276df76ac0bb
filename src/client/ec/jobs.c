/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The steps of a worker's jobs.
 *
 * Coding a file and replacing slices are the same four steps:
 *
 * 1. The home records a target and a fresh object for each new slice.
 * 2. The slices are computed, written and sealed.
 * 3. They are read back, and must have the checksums of what was computed. A
 *    target that lost power before the seal shows here.
 * 4. The home takes them into the file's layout.
 *
 * Coding begins with a check of all copies, and waits while one is away. Only
 * after step 4 are the columns of a newly coded file emptied. Decoding is a fetch
 * (client/tier/fetch.c) whose bytes come from the slices.
 *
 * Step 3 also finds a bad device and a wrong codec. With 8+2, coding thus moves
 * 3.5 times a file's size, where 2.25 would do.
 *
 * Possible failure modes are: any step fails (the caller tells the home, which
 * drops the drafts); a slice that is read turns out damaged (it is reported,
 * and another one is read).
 */
#include "client/ec/worker.h"

#include "base/rng.h"
#include "client/files/file.h"
#include "client/tier/tier.h"
#include "map/slices.h"

#include <stdio.h>
#include <string.h>

static uint32_t data_slices(const struct ec_layout *layout)
{
    return (1u << layout->data_count) - 1;
}

static int sync_columns(struct ec_claim *claim)
{
    struct capstan_file *file = NULL;
    int rc = cli_open_found(claim->session, "copies", &claim->inode, &file);

    if (rc == 0)
        rc = capstan_file_sync(file);
    capstan_file_close(&file);
    return rc;
}

/* Empty the columns of a coded file, so that no loss of power fills them again. */
static int release(struct ec_claim *claim)
{
    struct cli_columns columns = {0};
    int rc = cli_mark(claim->session, &claim->inode, PROTO_MARK_RELEASE,
                      CLI_ALL_COLUMNS, NULL);

    if (rc == 0)
        rc = sync_columns(claim);
    if (rc == 0)
        rc = cli_mark(claim->session, &claim->inode, PROTO_MARK_NOTHING,
                      CLI_ALL_COLUMNS, &columns);
    if (rc == 0 && columns.size > 0)
        rc = cli_fail(claim->session, -EIO, "the copies still hold bytes");
    return rc != 0 ? rc : ec_claim_step(claim, PROTO_EC_RELEASED, NULL);
}

/*
 * Reading slices.
 */

/* Return the slices of a set whose checksums are not the layout's. */
static uint32_t differing(const struct ec_layout *layout, const uint32_t *crcs,
                          uint32_t set)
{
    for (unsigned i = 0; i < ec_slice_count(layout); i++)
        if (crcs[i] == layout->slices[i].crc)
            set &= ~(1u << i);
    return set;
}

/* Report slices as lost, to be rebuilt. Preserves the session's error text. */
static void report(struct ec_claim *claim, const struct ec_layout *layout,
                   uint32_t set)
{
    char text[CAPSTAN_ERROR_TEXT_MAX];

    memcpy(text, claim->session->error, sizeof(text));
    for (; set != 0; set &= set - 1)
        capstan_ec_replace(claim->session,
                           layout->slices[__builtin_ctz(set)].object, true);
    memcpy(claim->session->error, text, sizeof(text));
}

/* Run a transfer from the file's slices, and compare with the recorded checksums. */
static int transfer_slices(struct ec_claim *claim, struct ec_transfer *transfer)
{
    const struct ec_layout *layout = &claim->record.layout;
    int rc;

    transfer->from = layout;
    transfer->suspect = claim->record.lost;
    transfer->dead = ec_survey_silent(claim->worker, layout);
    rc = ec_transfer_run(claim, transfer);
    if (rc == 0)
        transfer->damaged |=
            differing(layout, transfer->crcs, transfer->intact);
    report(claim, layout, transfer->damaged & ~claim->record.lost);
    if (rc == 0 && differing(layout, transfer->crcs, transfer->wanted) != 0)
        return cli_fail(claim->session, -ERR_CORRUPT, "the file's slices");
    return rc;
}

/*
 * Writing slices.
 */

static int mark_drafts(struct ec_claim *claim, const struct ec_layout *draft,
                       enum proto_mark mark)
{
    const union proto_req req = {
        .obj_state = {0, (uint8_t)mark, EC_SLICE_TURN,
                      ec_slice_length(draft, claim->inode.size)}};

    return ec_call_slices(claim, draft, PROTO_OP_obj_state, &req);
}

/*
 * Record the drafts' targets at the home, create their objects, and renew the
 * claim. The renewal proves that these were made before any orphan of theirs,
 * so that no write of a stalled worker can bring back a destroyed object.
 */
static int begin_drafts(struct ec_claim *claim, struct ec_layout *draft)
{
    int rc = ec_claim_step(claim, PROTO_EC_PLACE, draft);

    if (rc != 0)
        return rc;
    *draft = claim->record.draft;
    rc = mark_drafts(claim, draft, PROTO_MARK_BEGIN_FETCH);
    return rc != 0 ? rc : ec_claim_step(claim, PROTO_EC_RENEW, NULL);
}

/* Seal the drafts, read them back, and commit them. */
static int end_drafts(struct ec_claim *claim, struct ec_layout *draft,
                      const uint32_t *crcs)
{
    struct ec_transfer check = {
        .from = draft, .wanted = ec_slice_set(draft), .is_check = true};
    int rc = mark_drafts(claim, draft, PROTO_MARK_END_FETCH);

    for (uint32_t set = check.wanted; set != 0; set &= set - 1)
        draft->slices[__builtin_ctz(set)].crc = crcs[__builtin_ctz(set)];
    if (rc == 0)
        rc = ec_transfer_run(claim, &check);
    if (rc == 0 && differing(draft, check.crcs, check.wanted) != 0)
        rc = cli_fail(claim->session, -ERR_CORRUPT,
                      "slices that were read back");
    return rc != 0 ? rc : ec_claim_step(claim, PROTO_EC_COMMIT, draft);
}

static struct slices_choice choice_for(const struct ec_claim *claim,
                                       const struct ec_layout *layout)
{
    return (struct slices_choice){
        .cluster = claim->worker->surveyed,
        .free_bytes = claim->worker->free_bytes,
        .slice_bytes = ec_slice_length(layout, claim->inode.size),
        .seed = rng_mix(claim->number)};
}

/*
 * Coding a file.
 */

static int place_all(struct ec_claim *claim, struct ec_layout *draft_out)
{
    const struct cluster *cluster = claim->worker->surveyed;
    unsigned k = cluster->coding.data_slices;
    uint32_t most = cluster->stripe_size < EC_STRIPE_MAX ? cluster->stripe_size
                                                         : EC_STRIPE_MAX;
    uint16_t ids[ERASURE_SLICES_MAX];
    struct slices_choice choice;

    if (k == 0)
        return cli_fail(claim->session, -ENOTSUP, "erasure coding");
    *draft_out = (struct ec_layout){
        .data_count = k,
        .stripe_size = ec_stripe_size(claim->inode.size, k, most)};
    choice = choice_for(claim, draft_out);
    if (slices_place(&choice, k + ERASURE_PARITY, ids) != 0) {
        snprintf(claim->session->error, sizeof(claim->session->error),
                 "too few hosts have a slice target that answers and has room "
                 "for %u slices: see `capstan status`",
                 k + ERASURE_PARITY);
        return -ENOSPC;
    }
    for (unsigned i = 0; i < k + ERASURE_PARITY; i++)
        draft_out->slices[i].target = ids[i];
    return 0;
}

static int encode(struct ec_claim *claim)
{
    struct ec_layout draft = {0};
    struct ec_transfer transfer = {.to = &draft};
    int rc = cli_verify_copies(claim->session, &claim->inode, CLI_VERIFY_ALL,
                               "encode");

    if (rc == 0)
        rc = place_all(claim, &draft);
    if (rc == 0)
        rc = begin_drafts(claim, &draft);
    transfer.wanted = ec_slice_set(&draft);
    if (rc == 0)
        rc = ec_transfer_run(claim, &transfer);
    if (rc == 0)
        rc = end_drafts(claim, &draft, transfer.crcs);
    return rc != 0 ? rc : release(claim);
}

/*
 * Replacing slices.
 */

/* Choose a target for a slice. One that only moves must not stay where it is. */
static bool place_one(struct ec_claim *claim, uint16_t *ids, unsigned index)
{
    const struct ec_layout *layout = &claim->record.layout;
    struct slices_choice choice = choice_for(claim, layout);
    const struct cluster_target *old =
        slices_target(choice.cluster, ids[index]);
    uint64_t none = 0, *free_bytes = &none, before;
    uint16_t id;
    int rc;

    if (old != NULL && !(claim->record.lost >> index & 1))
        free_bytes =
            &claim->worker->free_bytes[old - choice.cluster->slice_targets];
    before = *free_bytes;
    *free_bytes = 0;
    choice.seed += index;
    rc = slices_place_one(&choice, ids, ec_slice_count(layout), index, &id);
    *free_bytes = before;
    if (rc == 0)
        ids[index] = id;
    return rc == 0;
}

/* Choose targets for lost slices, then moving ones. @return those placed. */
static uint32_t place_some(struct ec_claim *claim, struct ec_layout *draft_out)
{
    const struct ec_record *record = &claim->record;
    const uint32_t sets[] = {record->lost, record->moving & ~record->lost};
    uint16_t ids[ERASURE_SLICES_MAX];
    uint32_t placed = 0;

    *draft_out = (struct ec_layout){.data_count = record->layout.data_count,
                                    .stripe_size = record->layout.stripe_size};
    for (unsigned i = 0; i < ERASURE_SLICES_MAX; i++)
        ids[i] = record->layout.slices[i].target;
    for (unsigned n = 0; n < 2; n++)
        for (uint32_t set = sets[n]; set != 0; set &= set - 1) {
            unsigned i = (unsigned)__builtin_ctz(set);

            if (!place_one(claim, ids, i))
                continue;
            draft_out->slices[i].target = ids[i];
            placed |= 1u << i;
        }
    return placed;
}

static int replace(struct ec_claim *claim)
{
    struct ec_layout draft;
    struct ec_transfer transfer = {.to = &draft,
                                   .wanted = place_some(claim, &draft)};
    int rc;

    if (transfer.wanted == 0) {
        snprintf(claim->session->error, sizeof(claim->session->error),
                 "no disk with room is left that has no slice of the file: add "
                 "a disk or a server");
        return -ENOSPC;
    }
    rc = begin_drafts(claim, &draft);
    if (rc == 0)
        rc = transfer_slices(claim, &transfer);
    return rc != 0 ? rc : end_drafts(claim, &draft, transfer.crcs);
}

/* Empty leftover columns, then replace slices even if the emptying failed. */
static int release_and_replace(struct ec_claim *claim)
{
    int released = claim->record.has_leftover ? release(claim) : 0;
    int rc =
        released == -ESTALE ? ec_claim_step(claim, PROTO_EC_RENEW, NULL) : 0;

    return rc != 0 ? rc : replace(claim);
}

/*
 * Decoding a file.
 */

static int decode(struct ec_claim *claim, enum proto_ec_step *end_out)
{
    struct ec_transfer transfer = {.wanted =
                                       data_slices(&claim->record.layout)};
    int rc = cli_mark(claim->session, &claim->inode, PROTO_MARK_BEGIN_FETCH,
                      CLI_ALL_COLUMNS, NULL);

    if (rc == 0)
        rc = transfer_slices(claim, &transfer);
    if (rc == 0)
        rc = cli_mark(claim->session, &claim->inode, PROTO_MARK_END_FETCH,
                      CLI_ALL_COLUMNS, NULL);
    *end_out = PROTO_EC_DECODED;
    return rc;
}

int ec_job_run(struct ec_claim *claim, enum proto_ec_step *end_out)
{
    enum ec_job job = ec_job_of(&claim->record);
    int rc = ec_survey(claim->worker);
    uint32_t silent;

    if (rc != 0)
        return rc;
    silent = ec_survey_silent(claim->worker, &claim->record.layout);
    if ((job == EC_JOB_DECODE || job == EC_JOB_REPLACE) &&
        __builtin_popcount(silent) > ERASURE_PARITY)
        return ec_fail_lost(claim, silent);
    switch (job) {
    case EC_JOB_ENCODE:
        return encode(claim);
    case EC_JOB_DECODE:
        return decode(claim, end_out);
    case EC_JOB_REPLACE:
        return release_and_replace(claim);
    case EC_JOB_RELEASE:
        return release(claim);
    case EC_JOB_NONE: /* the last worker died just before its end */
        break;
    }
    return 0;
}
