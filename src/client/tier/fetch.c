/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Implements the mover's side of a fetch; src/server/tier/op_fetch.c has the
 * home's.
 *
 * The happy path: all targets are asked for work, and hold the question if none
 * has any. The one with the most urgent file is claimed from. The columns are
 * marked absent in the claim's turn, written, synced and sealed; then the home
 * makes the file present.
 *
 * A shared fetch has the turn of the file's parts, in which other movers write too.
 * It reads the file as a reader does, and writes what was missing. Its columns
 * refuse the seal unless they have all parts.
 *
 * While the session is turned, the lease is renewed and the other targets hear
 * that this mover lives: their readers wait for it too.
 *
 * Possible failure modes are: a column lost power between a write and the sync,
 * which its epoch tells (the file is queued again); the turn is over (-ESTALE,
 * and nothing more is done); anything else (the readers are told, and the bytes
 * written so far are freed).
 */
#include "client/tier/fetch.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "client/files/file.h"
#include "client/io/unsynced.h"
#include "client/paths/lookup.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define RENEW_NS (2 * NS_PER_SEC)
#define LAGGARD_NS (100 * NS_PER_MS) /* for other targets, once one answers */

static_assert(CAPSTAN_FETCH_LEASE_MS * NS_PER_MS == PROTO_FETCH_LEASE_NS &&
                  CAPSTAN_FAILURE_MAX == PROTO_TEXT_MAX,
              "as the wire has them");

/*
 * Send a target a new FETCH_WAIT. One that a silent target has not answered
 * stays pending from claim to claim, since only then does its link look for
 * another copy.
 */
static void start_ask(struct capstan_fetch *fetch, struct cli_call *ask,
                      uint64_t ahead_bytes, uint64_t hold_ns)
{
    struct capstan_session *session = fetch->session;

    if (!ask->is_done && ask->req.fetch_wait.hold_ns == 0)
        return;
    cli_call_stop(session, ask);
    ask->req.fetch_wait = (struct proto_req_fetch_wait){
        fetch->repository, ahead_bytes, (uint32_t)hold_ns};
    cli_call_start(session, ask, cli_deadline(session));
}

static void start_asks(struct capstan_fetch *fetch, uint64_t ahead_bytes,
                       uint64_t hold_ns)
{
    for (unsigned i = 0; i < fetch->session->cluster->ntargets; i++)
        start_ask(fetch, &fetch->session->asks[i], ahead_bytes, hold_ns);
}

static struct cli_call step_call(const struct capstan_fetch *fetch,
                                 enum proto_fetch what, const char *text)
{
    return (struct cli_call){
        .target = cli_home(fetch->session, fetch->inode.ino),
        .opcode = PROTO_OP_fetch_step,
        .req.fetch_step = {fetch->inode.ino,
                           fetch->inode.turn,
                           (uint8_t)what,
                           fetch->crc,
                           {(const uint8_t *)text,
                            (uint32_t)strnlen(text, PROTO_TEXT_MAX - 1)}},
        .is_done = true};
}

/*
 * The lease.
 */

static bool is_over(const struct capstan_fetch *fetch)
{
    return fetch->renewal.is_done && fetch->renewal.rc == -ESTALE;
}

int cli_fetches_pump(struct capstan_session *session)
{
    struct capstan_fetch *fetch;

    DL_FOREACH (session->fetches, fetch) {
        if (clock_now(session->clock) < fetch->renew_ns)
            continue;
        fetch->renew_ns = clock_now(session->clock) + RENEW_NS;
        start_asks(fetch, 0, 0);
        if (fetch->is_leased && fetch->renewal.is_done && !is_over(fetch))
            cli_call_start(session, &fetch->renewal, cli_deadline(session));
    }
    return 0;
}

uint64_t cli_fetches_next_timer(const struct capstan_session *session)
{
    const struct capstan_fetch *fetch;
    uint64_t next = UINT64_MAX;

    DL_FOREACH (session->fetches, fetch)
        if (fetch->renew_ns < next)
            next = fetch->renew_ns;
    return next;
}

void cli_fetches_abandon(struct capstan_session *session)
{
    struct capstan_fetch *fetch, *next;

    DL_FOREACH_SAFE (session->fetches, fetch, next)
        free(fetch);
    free(session->asks);
    free(session->takes);
}

int capstan_fetch_renew(struct capstan_fetch *fetch)
{
    struct capstan_session *session = fetch->session;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    cli_progress(session);
    if (cli_calls_wait(session, &fetch->renewal, 1, cli_deadline(session),
                       NULL) == 0)
        return 0;
    return cli_call_fail(session, &fetch->renewal, "lease of a fetch");
}

/*
 * The end.
 */

static void stop_lease(struct capstan_fetch *fetch)
{
    cli_call_stop(fetch->session, &fetch->renewal);
    fetch->is_leased = false;
}

struct cli_call cli_fetch_last_call(struct capstan_fetch *fetch,
                                    enum proto_fetch what, const char *text)
{
    stop_lease(fetch);
    return step_call(fetch, what, text);
}

static int last_step(struct capstan_fetch *fetch, enum proto_fetch what,
                     const char *text)
{
    struct cli_call call = cli_fetch_last_call(fetch, what, text);

    return cli_ask(fetch->session, &call, "end of a fetch");
}

/*
 * Fail the fetch, or requeue it if `text` is "", and free the written bytes.
 * Columns that are sealed in this turn refuse that truncation.
 */
static int give_up(struct capstan_fetch *fetch, const char *text)
{
    int rc = last_step(
        fetch, text[0] != '\0' ? PROTO_FETCH_FAIL : PROTO_FETCH_PUT_BACK, text);

    if (rc == 0 && fetch->has_bytes && !fetch->is_shared)
        cli_mark(fetch->session, &fetch->inode, PROTO_MARK_RELEASE,
                 CLI_ALL_COLUMNS, NULL);
    return rc;
}

int cli_fetch_fail(struct capstan_fetch *fetch, int rc)
{
    unsigned ncolumns = layout_columns(&fetch->inode.layout);
    bool is_passing =
        fetch->file != NULL &&
        cli_unsynced_lost(fetch->file->unsynced, ncolumns) < ncolumns;
    char text[CAPSTAN_ERROR_TEXT_MAX];

    memcpy(text, fetch->session->error, sizeof(text));
    if (rc != -ESTALE)
        give_up(fetch, is_passing ? "" : text);
    memcpy(fetch->session->error, text, sizeof(text));
    return rc;
}

int cli_fetch_check(const struct capstan_fetch *fetch)
{
    const struct capstan_origin *origin = &fetch->info.origin;

    if (fetch->written == fetch->inode.size &&
        (!origin->has_crc || origin->crc == fetch->crc))
        return 0;
    return cli_fail(fetch->session, -EIO, CLI_OTHER_BYTES ": %s", origin->key);
}

/* Parts that do not fit the checksum are freed. Missing ones leave the file queued. */
static int complete_shared(struct capstan_fetch *fetch)
{
    struct capstan_session *session = fetch->session;
    struct cli_columns columns;
    int rc = cli_fetch_check(fetch);

    if (rc != 0) {
        cli_fetch_fail(fetch, rc);
        cli_mark(session, &fetch->inode, PROTO_MARK_RELEASE, CLI_ALL_COLUMNS,
                 NULL);
        return rc;
    }
    rc = cli_parts(session, &fetch->inode, PROTO_PARTS_END, CLI_ALL_COLUMNS,
                   &columns);
    if (rc == 0)
        return last_step(
            fetch, fetch->is_read ? PROTO_FETCH_FILLED : PROTO_FETCH_DONE, "");
    if (!fetch->is_leased)
        return rc;
    return rc == -ENODATA && give_up(fetch, "") == 0
               ? rc
               : cli_fetch_fail(fetch, rc);
}

/*
 * Check, sync and seal the columns, then mark the file present. No column is
 * sealed before all are known to have lost nothing.
 */
static int complete(struct capstan_fetch *fetch)
{
    int rc = cli_fetch_check(fetch);

    if (rc == 0)
        rc = capstan_file_sync(fetch->file);
    if (rc == 0)
        rc = cli_mark(fetch->session, &fetch->inode, PROTO_MARK_END_FETCH,
                      CLI_ALL_COLUMNS, NULL);
    return rc == 0 ? last_step(fetch, PROTO_FETCH_DONE, "")
                   : cli_fetch_fail(fetch, rc);
}

void cli_fetch_destroy(struct capstan_fetch *fetch)
{
    stop_lease(fetch);
    capstan_file_close(&fetch->file);
    DL_DELETE(fetch->session->fetches, fetch);
    free(fetch);
}

int capstan_fetch_end(struct capstan_fetch **fetch_p, const char *failure)
{
    struct capstan_fetch *fetch = *fetch_p;
    int rc = fetch == NULL ? 0 : cli_enter(fetch->session);

    *fetch_p = NULL;
    if (fetch == NULL || rc != 0)
        return rc;
    rc = failure != NULL    ? give_up(fetch, failure)
         : fetch->is_shared ? complete_shared(fetch)
                            : complete(fetch);
    cli_fetch_destroy(fetch);
    return rc;
}

int capstan_fetch_write(struct capstan_fetch *fetch, const void *memory,
                        size_t length)
{
    size_t done;
    int rc;

    if (is_over(fetch))
        return cli_call_fail(fetch->session, &fetch->renewal, "fetch");
    if (length > fetch->inode.size - fetch->written)
        return cli_fail(fetch->session, -EFBIG,
                        "the repository's file is longer than the sealed one");
    fetch->has_bytes = true;
    rc = capstan_file_write(fetch->file, fetch->written, memory, length, &done);
    if (rc != 0)
        return rc;
    fetch->crc = crc32c(fetch->crc, memory, length);
    fetch->written += length;
    return 0;
}

bool capstan_fetch_is_shared(const struct capstan_fetch *fetch,
                             uint64_t *resident_out)
{
    *resident_out = fetch->resident;
    return fetch->is_shared;
}

int capstan_fetch_pull(struct capstan_fetch *fetch, void *memory, size_t length)
{
    uint64_t relayed = fetch->file->source.relayed;
    size_t done;
    int rc =
        capstan_file_read(fetch->file, fetch->written, memory, length, &done);

    if (rc != 0 || fetch->file->source.relayed != relayed)
        return rc != 0 ? rc : capstan_fetch_write(fetch, memory, done);
    fetch->crc = crc32c(fetch->crc, memory, done);
    fetch->written += done;
    return 0;
}

/*
 * The claim.
 */

static bool is_more_urgent(const struct proto_rep_fetch_wait *a,
                           const struct proto_rep_fetch_wait *b)
{
    return a->work != b->work ? a->work > b->work : a->age_ns > b->age_ns;
}

/* The targets' answers so far. */
struct answers {
    unsigned ndone;
    const struct cli_call *best; /* most urgent answer so far, or NULL */
    bool has_work;
};

/* Summarize the FETCH_WAIT answers; resend calls that had other arguments. */
static struct answers answers_of(struct capstan_fetch *fetch,
                                 uint64_t ahead_bytes)
{
    struct answers all = {0};

    for (unsigned i = 0; i < fetch->session->cluster->ntargets; i++) {
        struct cli_call *ask = &fetch->session->asks[i];

        if (ask->req.fetch_wait.ahead_bytes != ahead_bytes ||
            ask->req.fetch_wait.repository != fetch->repository)
            start_ask(fetch, ask, ahead_bytes, 0);
        all.ndone += ask->is_done;
        if (ask->is_done && ask->rc == 0 &&
            (all.best == NULL ||
             is_more_urgent(&ask->rep.fetch_wait, &all.best->rep.fetch_wait)))
            all.best = ask;
    }
    all.has_work =
        all.best != NULL && all.best->rep.fetch_wait.work != PROTO_WORK_NONE;
    return all;
}

/*
 * Ask all targets for work. After the first answer, wait only LAGGARD_NS more,
 * so that a target that is down does not delay the others' files.
 */
static struct answers ask_all(struct capstan_fetch *fetch, uint64_t ahead_bytes)
{
    struct capstan_session *session = fetch->session;
    uint64_t until_ns = UINT64_MAX;
    struct answers all;

    start_asks(fetch, ahead_bytes, 0);
    for (;;) {
        all = answers_of(fetch, ahead_bytes);
        if (all.best != NULL && until_ns == UINT64_MAX)
            until_ns = clock_now(session->clock) + LAGGARD_NS;
        if (all.ndone == session->cluster->ntargets ||
            clock_now(session->clock) >= until_ns)
            return all;
        cli_turn(session, all.best != NULL ? until_ns : cli_deadline(session));
    }
}

static struct answers await_work(struct capstan_fetch *fetch,
                                 uint64_t ahead_bytes, uint64_t until_ns)
{
    struct capstan_session *session = fetch->session;
    uint64_t now = clock_now(session->clock);

    if (until_ns > now + PROTO_HOLD_MAX_NS)
        until_ns = now + PROTO_HOLD_MAX_NS;
    start_asks(fetch, ahead_bytes, until_ns > now ? until_ns - now : 0);
    while (!answers_of(fetch, ahead_bytes).has_work &&
           clock_now(session->clock) < until_ns)
        cli_turn(session, until_ns);
    return answers_of(fetch, ahead_bytes);
}

static int take_claim(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_fetch_claim *claim = &rep->fetch_claim;
    struct capstan_fetch *fetch = ctx;
    struct origin origin;
    int rc = cli_origin_take(&claim->origin, &origin, &fetch->info.origin);

    fetch->inode = claim->inode;
    fetch->info.ino = claim->inode.ino;
    fetch->info.size = claim->inode.size;
    fetch->info.is_awaited = claim->is_awaited != 0;
    fetch->is_shared = rc == 0 && origin_has_parts(&origin, claim->inode.turn);
    return rc;
}

struct cli_call cli_fetch_claim_call(struct capstan_fetch *fetch,
                                     uint16_t target, uint64_t ahead_bytes)
{
    return (struct cli_call){.target = target,
                             .opcode = fetch->joins ? PROTO_OP_fetch_join
                                                    : PROTO_OP_fetch_claim,
                             .req.fetch_claim = {fetch->repository, ahead_bytes,
                                                 ++fetch->session->next_lock},
                             .take = take_claim,
                             .take_ctx = fetch};
}

/*
 * Claim a file at a target. The first renewal is due at once, and also ends the
 * FETCH_WAITs that targets still hold.
 */
static int claim_at(struct capstan_fetch *fetch, uint16_t target,
                    uint64_t ahead_bytes)
{
    struct capstan_session *session = fetch->session;
    struct cli_call call = cli_fetch_claim_call(fetch, target, ahead_bytes);

    fetch->renew_ns = 0;
    if (cli_call(session, &call, cli_deadline(session)) == 0)
        return 0;
    fetch->renew_ns = UINT64_MAX;
    return cli_call_fail(session, &call, "claim");
}

static int find_work(struct capstan_fetch *fetch,
                     const struct capstan_claim *claim)
{
    struct capstan_session *session = fetch->session;
    uint64_t until_ns = clock_now(session->clock) + claim->wait_ms * NS_PER_MS;
    struct answers all;
    int rc;

    do {
        all = ask_all(fetch, claim->ahead_bytes);
        if (all.best == NULL)
            return cli_call_fail(session, session->asks, "claim");
        if (!all.has_work && clock_now(session->clock) < until_ns)
            all = await_work(fetch, claim->ahead_bytes, until_ns);
        rc = all.has_work
                 ? claim_at(fetch, all.best->target, claim->ahead_bytes)
                 : -EAGAIN;
    } while (rc == -EAGAIN &&
             (all.has_work || clock_now(session->clock) < until_ns));
    return rc == -EAGAIN ? cli_fail(session, rc, "no file is queued") : rc;
}

int cli_fetch_open(struct capstan_fetch *fetch)
{
    struct capstan_session *session = fetch->session;

    fetch->renewal = step_call(fetch, PROTO_FETCH_RENEW, "");
    fetch->is_leased = true;
    if (fetch->renew_ns == UINT64_MAX)
        fetch->renew_ns = clock_now(session->clock) + RENEW_NS;
    return fetch->is_shared ? cli_fetch_open_shared(fetch)
                            : cli_open_fetched(session, "fetched file",
                                               &fetch->inode, &fetch->file);
}

int cli_fetch_open_shared(struct capstan_fetch *fetch)
{
    int rc = cli_open_fetched(fetch->session, "fetched file", &fetch->inode,
                              &fetch->file);

    fetch->is_shared = true;
    if (rc == 0) {
        fetch->file->flags |= CAPSTAN_OPEN_READ;
        fetch->file->source.repository =
            cli_repository(fetch->info.origin.repository);
    }
    return rc;
}

static int begin(struct capstan_fetch *fetch)
{
    struct cli_columns columns = {};
    int rc = cli_fetch_open(fetch);

    if (rc == 0 && fetch->is_shared)
        rc = cli_parts_begin(fetch->session, &fetch->inode, CLI_ALL_COLUMNS,
                             &columns);
    else if (rc == 0)
        rc = cli_mark(fetch->session, &fetch->inode, PROTO_MARK_BEGIN_FETCH,
                      CLI_ALL_COLUMNS, NULL);
    fetch->resident = columns.resident;
    if (rc == 0)
        return 0;
    return rc == -ESTALE ? -EAGAIN : cli_fetch_fail(fetch, rc);
}

struct capstan_fetch *cli_fetch_create(struct capstan_session *session,
                                       uint64_t repository)
{
    struct capstan_fetch *fetch = mem_calloc(1, sizeof(*fetch));

    if (fetch == NULL)
        return NULL;
    fetch->session = session;
    fetch->repository = repository;
    fetch->renewal.is_done = true;
    fetch->renew_ns = UINT64_MAX;
    DL_APPEND(session->fetches, fetch);
    return fetch;
}

static bool make_asks(struct capstan_session *session)
{
    const struct cluster *cluster = session->cluster;

    session->asks = mem_calloc(cluster->ntargets, sizeof(*session->asks));
    for (unsigned i = 0; session->asks != NULL && i < cluster->ntargets; i++)
        session->asks[i] = (struct cli_call){.target = cluster->target_ids[i],
                                             .opcode = PROTO_OP_fetch_wait,
                                             .is_done = true};
    return session->asks != NULL;
}

static int claim_file(struct capstan_session *session,
                      const struct capstan_claim *claim, bool joins,
                      struct capstan_fetch **fetch_out,
                      struct capstan_fetch_info *info_out)
{
    struct capstan_fetch *fetch = NULL;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (session->asks != NULL || make_asks(session))
        fetch = cli_fetch_create(session, cli_repository(claim->repository));
    if (fetch == NULL)
        return cli_fail(session, -ENOMEM, "claim");
    fetch->joins = joins;
    rc = find_work(fetch, claim);
    if (rc == 0)
        rc = begin(fetch);
    if (rc != 0) {
        cli_fetch_destroy(fetch);
        return rc;
    }
    *fetch_out = fetch;
    *info_out = fetch->info;
    return 0;
}

int capstan_fetch_claim(struct capstan_session *session,
                        const struct capstan_claim *claim,
                        struct capstan_fetch **fetch_out,
                        struct capstan_fetch_info *info_out)
{
    return claim_file(session, claim, false, fetch_out, info_out);
}

int capstan_fetch_join(struct capstan_session *session,
                       const struct capstan_claim *claim,
                       struct capstan_fetch **fetch_out,
                       struct capstan_fetch_info *info_out)
{
    return claim_file(session, claim, true, fetch_out, info_out);
}
