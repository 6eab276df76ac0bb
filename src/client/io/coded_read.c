/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads a coded file. The happy path: its home sends the record, once per open
 * file; the request then runs as any other (IO_RUN), on the data slices.
 *
 * A read that needs an avoided slice, that reaches beyond the end of the file,
 * or of which a part has failed, is made by gathers, one batch after the other.
 * They decode (coded_gather.h). Pieces that did not come stay for the next
 * gather, which avoids the slices that have failed.
 *
 * Possible failure modes are:
 *
 * - Three slices have failed. They may have been rebuilt elsewhere, or the file
 *   may have copies again, or their damage may lie in different blocks. So the
 *   home is asked, and one piece is tried alone and halved, down to a block.
 *   After ROUNDS_MAX such rounds the read fails.
 *
 * - Some of the three are only silent. The read waits for their probes, or for
 *   a new record, until the session's timeout.
 */
#include "client/io/coded_read.h"

#include "base/mem.h"
#include "client/io/silent.h"

#include <stdlib.h>
#include <string.h>

#define BATCH_BYTES (32u << 20)
#define BATCH_PIECES 1024u
#define HALVES_MAX 16u /* more pieces, from halving the first */
#define ROUNDS_MAX 3u
#define PAUSE_MIN_NS NS_PER_MS
#define PAUSE_MAX_NS (100 * NS_PER_MS)
#define RETRY_NS NS_PER_SEC /* while a read waits for silent slices */

void coded_read_address(struct io_part *part)
{
    const struct ec_layout *layout = &part->request->coded->layout;

    part->req.read.ino = layout->slices[part->column].object;
    part->call.target = layout->slices[part->column].target;
    part->call.deadline_ns = silent_deadline(part->request->session, 0);
}

bool coded_read_is_whole(const struct io_part *part)
{
    const struct capstan_request *request = part->request;

    return part->is_sealed &&
           part->object_size ==
               ec_slice_length(&request->coded->layout, request->eof);
}

void coded_read_end(struct capstan_request *request)
{
    cli_gather_stop(&request->coded->gather);
    free(request->coded->pieces);
    free(request->coded);
    request->coded = NULL;
}

static enum io_state fail_memory(struct capstan_request *request)
{
    io_request_fail(request, -ENOMEM, "", "slices");
    return IO_DONE;
}

static enum io_state fail_lost(struct capstan_request *request, uint32_t lost)
{
    const struct coded_read *read = request->coded;

    io_request_fail(request, -EIO, request->file->coded->cause,
                    "offset %llu: %d of its %u slices cannot be read",
                    (unsigned long long)read->pieces[0].offset,
                    __builtin_popcount(lost),
                    read->layout.data_count + ERASURE_PARITY);
    return IO_DONE;
}

static enum io_state ask_home(struct capstan_request *request)
{
    if (coded_file_ask(request->file, 0) != 0)
        return fail_memory(request);
    request->coded->awaited_ask = request->file->coded->asks;
    return IO_CODED;
}

/* Leave the coded path: replan the request by the file's ordinary layout. */
static enum io_state leave(struct capstan_request *request)
{
    const struct layout *layout = &request->file->inode.layout;

    coded_read_end(request);
    request->is_spread = layout->is_striped || layout->width == 1;
    return io_request_replan(request, layout->stripe_size, layout->width) == 0
               ? io_first_state(request)
               : fail_memory(request);
}

static bool may_send_parts(const struct capstan_request *request)
{
    const struct ec_layout *layout = &request->coded->layout;
    const struct split_map map = {layout->stripe_size, layout->data_count};
    uint32_t avoided = coded_file_avoided(request->file, 0);

    for (size_t i = 0; i < request->nruns; i++)
        if (run_end(&request->runs[i]) > request->eof ||
            (avoided != 0 &&
             (split_columns(&map, &request->runs[i]) & avoided)))
            return false;
    return !request->coded->has_sent_parts;
}

static enum io_state send_parts(struct capstan_request *request)
{
    const struct ec_layout *layout = &request->coded->layout;

    request->coded->has_sent_parts = true;
    request->is_spread = true;
    return io_request_replan(request, layout->stripe_size,
                             layout->data_count) == 0
               ? IO_RUN
               : fail_memory(request);
}

/* Fill the batch with the runs' next blocks, none longer than a slice row. */
static void fill_batch(struct capstan_request *request)
{
    struct coded_read *read = request->coded;
    const struct split_map rows = {
        read->layout.stripe_size * read->layout.data_count, 1};
    struct run *blocks = &request->portion;

    for (uint64_t bytes = 0;
         bytes < BATCH_BYTES && read->npieces < BATCH_PIECES;) {
        uint64_t length;

        if ((blocks->count == 0 || blocks->offset >= request->eof) &&
            !split_next(&rows, &request->cursor, rows.stripe_size, blocks))
            return;
        if (blocks->offset >= request->eof)
            continue;
        length = request->eof - blocks->offset;
        length = blocks->length < length ? blocks->length : length;
        read->pieces[read->npieces++] =
            (struct capstan_piece){request->file, blocks->offset, length,
                                   (void *)(uintptr_t)blocks->mem, 0};
        bytes += length;
        blocks->offset += blocks->stride;
        blocks->mem += (uint64_t)blocks->mem_stride;
        blocks->count--;
    }
}

/* Cut the first piece in two. @return false if it lies in one block. */
static bool halve(struct coded_read *read)
{
    struct capstan_piece *pieces = read->pieces;
    uint64_t first = pieces->offset / STRIPE_SIZE_MIN;
    uint64_t last = (pieces->offset + pieces->length - 1) / STRIPE_SIZE_MIN;
    size_t length = (first + last + 1) / 2 * STRIPE_SIZE_MIN - pieces->offset;

    if (first == last || read->npieces == BATCH_PIECES + HALVES_MAX)
        return false;
    memmove(pieces + 1, pieces, read->npieces++ * sizeof(*pieces));
    pieces[0].length = length;
    pieces[1].offset += length;
    pieces[1].length -= length;
    pieces[1].memory = (char *)pieces[1].memory + length;
    return true;
}

/* After a gather that brought nothing: halve a piece, ask the home for a new
 * record, pause, or fail the read. */
static enum io_state take_failure(struct capstan_request *request, uint64_t now)
{
    struct coded_read *read = request->coded;
    uint32_t avoided = coded_file_avoided(request->file, read->attempt.failed);
    uint64_t pause_ns = (now - read->moved_ns) / 8 + PAUSE_MIN_NS;

    if (!coded_may_lose(avoided) && read->attempt.failed != 0 &&
        read->rounds > 0 && halve(read)) {
        read->attempt.failed = 0;
        return IO_CODED;
    }
    if (!coded_may_lose(read->attempt.failed) ||
        (!coded_may_lose(avoided) && read->attempt.failed != 0 &&
         read->rounds == 0)) {
        if (read->rounds++ == ROUNDS_MAX)
            return fail_lost(request, avoided);
        read->attempt.failed = 0;
        return ask_home(request);
    }
    if (!coded_may_lose(avoided) && now >= read->retry_ns) {
        read->retry_ns = now + RETRY_NS;
        read->attempt.failed = 0;
        coded_file_ask(request->file, RETRY_NS);
    }
    if (coded_may_lose(avoided) &&
        request->session->bytes_read != request->moved_seen)
        read->moved_ns = now; /* it waits for the buffers of other reads */
    request->moved_seen = request->session->bytes_read;
    if (now - read->moved_ns <= request->session->timeout_ns) {
        read->pause_ns =
            now + (pause_ns < PAUSE_MAX_NS ? pause_ns : PAUSE_MAX_NS);
        return IO_CODED;
    }
    if (!coded_may_lose(avoided))
        return fail_lost(request, avoided);
    io_request_fail(request, -ETIMEDOUT, request->file->coded->cause, "slices");
    return IO_DONE;
}

/* End a finished gather, and keep the pieces that it did not read. */
static enum io_state take_gather(struct capstan_request *request, uint64_t now)
{
    struct coded_read *read = request->coded;
    size_t before = read->npieces;

    read->npieces = 0;
    for (size_t i = 0; i < before; i++)
        if (i >= read->gather->npieces || read->gather->is_single[i])
            read->pieces[read->npieces++] = read->pieces[i];
    if (read->gather->nmessages > 0) /* its own bytes are no progress */
        request->moved_seen = request->session->bytes_read;
    cli_gather_stop(&read->gather);
    if (read->npieces == before)
        return take_failure(request, now);
    read->moved_ns = now;
    if (read->npieces == 0 || read->rounds > 0)
        read->attempt.failed = read->rounds = 0;
    return IO_CODED;
}

static enum io_state start_gather(struct capstan_request *request, uint64_t now)
{
    struct coded_read *read = request->coded;

    if (read->pieces == NULL) {
        io_request_unplan(request);
        request->portion.count = 0;
        read->moved_ns = now;
        read->pieces =
            mem_grow(NULL, BATCH_PIECES + HALVES_MAX, sizeof(*read->pieces));
        if (read->pieces == NULL)
            return fail_memory(request);
    }
    if (read->npieces == 0)
        fill_batch(request);
    if (read->npieces == 0)
        return IO_DONE;
    read->attempt.waited_ns = now - read->moved_ns;
    if (cli_gather_attempt(read->pieces, read->rounds > 0 ? 1 : read->npieces,
                           &read->attempt, &read->gather) != 0)
        return fail_memory(request);
    return IO_CODED;
}

static bool has_new_slice(const struct ec_layout *now,
                          const struct ec_layout *before)
{
    for (unsigned i = 0; i < ec_slice_count(now); i++)
        if (now->slices[i].object != before->slices[i].object)
            return true;
    return false;
}

/* Begin to read by the file's present record. */
static enum io_state start(struct capstan_request *request, uint64_t now)
{
    struct coded_read *read = request->coded;
    const struct ec_layout *layout = &request->file->coded->layout;

    request->is_sealed = request->has_eof = true;
    request->is_absent = false;
    request->eof = request->file->inode.size;
    if (!coded_file_is_known(request->file))
        return leave(request);
    if (has_new_slice(layout, &read->layout))
        read->attempt.failed = read->rounds = 0;
    read->layout = *layout;
    return read->pieces == NULL && may_send_parts(request)
               ? send_parts(request)
               : start_gather(request, now);
}

static enum io_state take_answer(struct capstan_request *request)
{
    const struct cli_call *ask = &request->file->coded->ask;
    char target[CLI_TARGET_TEXT_MAX];

    request->coded->awaited_ask = 0;
    if (!ask->is_done || ask->rc == 0)
        return IO_CODED;
    io_request_fail(request, ask->rc == -ENOENT ? -ESTALE : ask->rc,
                    ask->rpc.text, "%s",
                    cli_target_text(request->session, ask->target, target));
    return IO_DONE;
}

static bool is_waiting(const struct capstan_request *request, uint64_t now)
{
    const struct coded_file *file = request->file->coded;
    const struct coded_read *read = request->coded;

    if (read->gather != NULL)
        return !read->gather->is_done;
    if (read->awaited_ask != 0)
        return read->awaited_ask == file->asks && !file->ask.is_done;
    return read->pause_ns != UINT64_MAX && now < read->pause_ns;
}

enum io_state coded_read_step(struct capstan_request *request)
{
    uint64_t now = clock_now(request->session->clock);
    enum io_state next = IO_CODED;

    request->guard_ns = cli_deadline(request->session);
    if (request->coded == NULL) {
        request->coded = mem_calloc(1, sizeof(*request->coded));
        if (request->coded == NULL)
            return fail_memory(request);
        if (!coded_file_is_known(request->file))
            next = ask_home(request);
        request->coded->pause_ns = UINT64_MAX;
    }
    while (next == IO_CODED && !is_waiting(request, now)) {
        request->coded->pause_ns = UINT64_MAX;
        if (request->coded->gather != NULL)
            next = take_gather(request, now);
        else if (request->coded->awaited_ask != 0)
            next = take_answer(request);
        else
            next = start(request, now);
    }
    return next;
}
