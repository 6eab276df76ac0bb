/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Runs a gather from its start to its end.
 *
 * The happy path: messages go out, MESSAGES_PER_TARGET at a time to each target,
 * until all are answered. Then the registrations go, and single pieces, if there
 * are any, are read by ordinary requests.
 *
 * A GATHER fails as a whole if an extent is short, damaged or refused, and each
 * of its pieces then costs a READ. So holes, ends of files, mending and error
 * texts stay in one place, and the server asks no object's size.
 *
 * Possible failure modes are: a message fails (its pieces become single); a
 * message gets no answer in time (all others are cancelled, and nothing is tried
 * again); a single read fails (no more are started, those under way are waited
 * for).
 */
#include "client/io/gather.h"

#include "base/log.h"
#include "base/mem.h"
#include "client/io/coded_gather.h"
#include "client/io/open_file.h"

#include <stdio.h>
#include <stdlib.h>
#include <utlist.h>

#define MESSAGES_PER_TARGET 4u

/* Record the gather's first failure, with the session's error text. */
static void keep_failure(struct capstan_gather *gather, int rc)
{
    if (gather->rc != 0)
        return;
    gather->rc = rc;
    snprintf(gather->text, sizeof(gather->text), "%s", gather->session->error);
}

static void fail_silent(struct capstan_gather *gather,
                        const struct gather_message *message)
{
    const struct capstan_piece *piece = &gather->pieces[message->chunks->piece];
    char target[CLI_TARGET_TEXT_MAX];

    cli_target_text(gather->session, message->chunks->target, target);
    keep_failure(gather,
                 cli_fail_said(gather->session, -ETIMEDOUT, message->call.text,
                               "read %s: offset %llu on %s", piece->file->path,
                               (unsigned long long)piece->offset, target));
}

static void collect_message(struct capstan_gather *gather,
                            struct gather_message *message)
{
    struct capstan_session *session = gather->session;
    unsigned nwrong = message->rc == -ERR_CORRUPT ? message->nchunks : 0;
    char target[CLI_TARGET_TEXT_MAX];

    if (message->rc == 0) {
        session->bytes_read += message->bytes;
        for (unsigned i = 0; i < message->nchunks; i++)
            gather->pieces[message->chunks[i].piece].file->traffic.bytes +=
                message->chunks[i].length;
        nwrong = gather_message_compare(message);
    } else if (message->rc == -ETIMEDOUT && !message->chunks->is_slice) {
        fail_silent(gather, message);
    } else {
        for (unsigned i = 0; i < message->nchunks; i++)
            gather->is_single[message->chunks[i].piece] = true;
        if (message->chunks->is_slice)
            coded_gather_note(message);
    }
    if (nwrong > 0) {
        session->sums_repeats++;
        log_warn(
            "checksum mismatch in %u pieces from %s: once more, one by one",
            nwrong, cli_target_text(session, message->chunks->target, target));
    }
    gather_message_end(message);
    gather->nover++;
}

static void end_messages(struct capstan_gather *gather)
{
    for (size_t i = 0; i < gather->nmessages; i++)
        gather_message_end(&gather->messages[i]);
    io_memory_fini(gather->session->net, &gather->memory);
    for (size_t i = 0; gather->nover == gather->nmessages && i < gather->nover;
         i++)
        gather_message_recheck(&gather->messages[i]);
    if (gather->coded != NULL)
        coded_gather_end(gather);
    gather->nover = gather->nmessages;
}

static void step_messages(struct capstan_gather *gather)
{
    unsigned nsent = 0; /* to the current target */

    gather->has_news = gather->lacks_bounce = false;
    for (size_t i = 0; i < gather->nmessages; i++)
        if (gather->messages[i].state == GATHER_ANSWERED)
            collect_message(gather, &gather->messages[i]);
    if (gather->rc != 0 || gather->nover == gather->nmessages) {
        end_messages(gather);
        return;
    }
    for (size_t i = 0; i < gather->nmessages; i++) {
        struct gather_message *message = &gather->messages[i];

        if (i > 0 && message->chunks->target != message[-1].chunks->target)
            nsent = 0;
        if (message->state == GATHER_WAITING && nsent < MESSAGES_PER_TARGET &&
            !gather_message_send(message)) {
            gather->lacks_bounce = true;
            return;
        }
        nsent += message->state == GATHER_SENT;
    }
}

/* Start the read of the next single piece. @return false: none was started. */
static bool start_single(struct capstan_gather *gather,
                         struct gather_single *single)
{
    const struct capstan_piece *piece;
    struct capstan_run run;
    int rc;

    while (gather->next_single < gather->npieces &&
           !gather->is_single[gather->next_single])
        gather->next_single++;
    if (gather->rc != 0 || gather->next_single == gather->npieces)
        return false;
    single->piece = gather->next_single++;
    piece = &gather->pieces[single->piece];
    run = (struct capstan_run){.offset = piece->offset,
                               .length = piece->length,
                               .count = 1,
                               .memory = piece->memory};
    rc = capstan_file_readv_start(piece->file, &run, 1, &single->request);
    if (rc != 0)
        keep_failure(gather, rc);
    return rc == 0;
}

/*
 * Collect a finished single read, or start the next one in a free slot.
 * @return true if either happened.
 */
static bool step_single(struct capstan_gather *gather,
                        struct gather_single *single)
{
    int rc;

    if (single->request == NULL)
        return start_single(gather, single);
    if (single->request->state != IO_DONE)
        return false;
    rc = capstan_request_wait(&single->request,
                              &gather->pieces[single->piece].done);
    if (rc != 0)
        keep_failure(gather, rc);
    return true;
}

static void finish(struct capstan_gather *gather)
{
    for (size_t i = 0; i < gather->npieces; i++)
        gather->pieces[i].file->active--;
    gather->is_done = true;
}

/* Advance a gather. @return true if it made progress. */
static bool pump(struct capstan_gather *gather)
{
    const struct capstan_session *session = gather->session;
    bool has_moved, is_waiting = false;

    gather->has_news |= gather->lacks_bounce &&
                        (session->bounces != NULL || session->nbounces == 0);
    has_moved = gather->has_news;
    while (gather->has_news)
        step_messages(gather);
    if (gather->nover < gather->nmessages)
        return has_moved;
    for (unsigned i = 0; i < GATHER_SINGLES_MAX; i++) {
        while (step_single(gather, &gather->singles[i]))
            has_moved = true;
        is_waiting |= gather->singles[i].request != NULL;
    }
    if (!is_waiting)
        finish(gather);
    return has_moved || !is_waiting;
}

int cli_gathers_pump(struct capstan_session *session)
{
    struct capstan_gather *gather;
    int moved = 0;

    DL_FOREACH (session->gathers, gather)
        if (!gather->is_done)
            moved += pump(gather);
    return moved;
}

bool cli_gathers_are_open(const struct capstan_session *session)
{
    const struct capstan_gather *gather;

    DL_SEARCH_SCALAR(session->gathers, gather, is_done, false);
    return gather != NULL;
}

static void destroy(struct capstan_gather *gather)
{
    DL_DELETE(gather->session->gathers, gather);
    free(gather->messages);
    free(gather->chunks);
    free(gather->is_single);
    free(gather->missing);
    free(gather);
}

void cli_gathers_abandon(struct capstan_session *session)
{
    struct capstan_gather *gather, *next;
    uint64_t ignored;

    DL_FOREACH_SAFE (session->gathers, gather, next) {
        if (gather->attempt != NULL) /* its request ends it */
            continue;
        if (cli_is_ours(session))
            end_messages(gather);
        for (unsigned i = 0; i < GATHER_SINGLES_MAX; i++)
            if (gather->singles[i].request != NULL &&
                gather->singles[i].request->state == IO_DONE)
                capstan_request_wait(&gather->singles[i].request, &ignored);
        destroy(gather);
    }
}

static int check_piece(struct capstan_session *session,
                       const struct capstan_piece *piece, uint64_t summed)
{
    const struct capstan_file *file = piece->file;

    if (file->session != session || !(file->flags & CAPSTAN_OPEN_READ))
        return cli_fail(session, -EBADF, "read %s: not opened for it",
                        file->path);
    if (piece->offset > INT64_MAX || piece->length > INT64_MAX - piece->offset)
        return cli_fail(session, -EFBIG, "read %s", file->path);
    if (summed > piece->length)
        return cli_fail(session, -EINVAL,
                        "read %s: a sum is longer than its piece", file->path);
    return 0;
}

/* Plan a new gather, which is freed on failure, and send its first messages. */
static int begin(struct capstan_gather *gather)
{
    DL_APPEND(gather->session->gathers, gather);
    if (gather_plan(gather) != 0) {
        gather->rc = -ENOMEM;
        end_messages(gather);
        destroy(gather);
        return -ENOMEM;
    }
    for (size_t i = 0; i < gather->npieces; i++) {
        gather->pieces[i].done = gather->pieces[i].length;
        gather->pieces[i].file->active++;
        if (gather->sums != NULL)
            gather->sums[i].has_matched =
                gather->is_local[i] && gather->sums[i].length > 0;
    }
    gather->has_news = true;
    pump(gather);
    return 0;
}

int cli_gather_attempt(struct capstan_piece *pieces, size_t count,
                       struct coded_attempt *attempt,
                       struct capstan_gather **gather_out)
{
    struct capstan_gather *gather = mem_calloc(1, sizeof(*gather));

    if (gather == NULL)
        return -ENOMEM;
    gather->session = pieces->file->session;
    gather->pieces = pieces;
    gather->npieces = gather->next_single = count;
    gather->attempt = attempt;
    if (begin(gather) != 0)
        return -ENOMEM;
    *gather_out = gather;
    return 0;
}

void cli_gather_stop(struct capstan_gather **gather_p)
{
    struct capstan_gather *gather = *gather_p;

    if (gather == NULL)
        return;
    if (!gather->is_done) {
        end_messages(gather);
        finish(gather);
    }
    destroy(gather);
    *gather_p = NULL;
}

int capstan_gather_start_summed(struct capstan_session *session,
                                struct capstan_piece *pieces,
                                struct capstan_piece_sum *sums, size_t count,
                                struct capstan_gather **gather_out)
{
    struct capstan_gather *gather;
    int rc = cli_enter(session);

    for (size_t i = 0; rc == 0 && i < count; i++)
        rc =
            check_piece(session, &pieces[i], sums != NULL ? sums[i].length : 0);
    if (rc != 0)
        return rc;
    gather = mem_calloc(1, sizeof(*gather));
    if (gather == NULL)
        return cli_fail(session, -ENOMEM, "read %zu pieces", count);
    gather->session = session;
    gather->pieces = pieces;
    gather->sums = sums;
    gather->npieces = count;
    if (begin(gather) != 0)
        return cli_fail(session, -ENOMEM, "read %zu pieces", count);
    *gather_out = gather;
    return 0;
}

int capstan_gather_start(struct capstan_session *session,
                         struct capstan_piece *pieces, size_t count,
                         struct capstan_gather **gather_out)
{
    return capstan_gather_start_summed(session, pieces, NULL, count,
                                       gather_out);
}

/* Free the gather, and return its code with the session's error text set. */
static int end(struct capstan_gather **gather_p)
{
    struct capstan_gather *gather = *gather_p;
    int rc = gather->rc;

    if (rc != 0)
        snprintf(gather->session->error, sizeof(gather->session->error), "%s",
                 gather->text);
    destroy(gather);
    *gather_p = NULL;
    return rc;
}

int capstan_gather_test(struct capstan_gather **gather_p, bool *done_out)
{
    struct capstan_gather *gather = *gather_p;
    int rc = cli_enter(gather->session);

    *done_out = false;
    if (rc != 0)
        return rc;
    if (!gather->is_done)
        cli_progress(gather->session);
    *done_out = gather->is_done;
    return *done_out ? end(gather_p) : 0;
}

int capstan_gather_wait(struct capstan_gather **gather_p)
{
    struct capstan_gather *gather = *gather_p;
    int rc = cli_enter(gather->session);

    if (rc != 0)
        return rc;
    while (!gather->is_done)
        cli_turn(gather->session, cli_deadline(gather->session));
    return end(gather_p);
}

int capstan_gather_read(struct capstan_session *session,
                        struct capstan_piece *pieces, size_t count)
{
    struct capstan_gather *gather = NULL;
    int rc = capstan_gather_start(session, pieces, count, &gather);

    return gather == NULL ? rc : capstan_gather_wait(&gather);
}
