/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Moves a file's bytes between its columns and slices.
 *
 * The happy path: a chunk is the same range of every slice, within one stripe.
 * While one chunk is computed and written, the next one is read. Each slice is
 * opened as a sealed file of one column, so that ordinary reads and writes do
 * the work. Chunks of zeros are not written, which keeps sparse files sparse.
 *
 * The worker is paced, so that beacons and etcd get through: it has two chunks
 * under way at most, rests for a fifth of its time, and syncs new slices as it
 * goes.
 *
 * Possible failure modes are: a slice cannot be read (others are, and it is
 * decoded); too many are damaged in one chunk (its halves are tried, down to a
 * block); too many are gone (-EIO); anything else ends the transfer.
 */
#include "client/ec/worker.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "client/files/file.h"
#include "client/io/io.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SYNC_BYTES (32u << 20) /* of a slice, between its syncs */
#define WORK_PER_REST 4u
#define REST_MIN_NS (2 * NS_PER_MS)
#define REST_MAX_NS                                                            \
    (250 * NS_PER_MS) /* for one chunk, which may have stalled */

struct chunk {
    uint64_t offset; /* in each slice */
    struct erasure_stripe stripe;
    uint32_t asked; /* slices that are or were being read */
    struct capstan_request *requests[ERASURE_SLICES_MAX];
};

struct stream {
    struct ec_claim *claim;
    struct capstan_session *session;
    struct ec_transfer *transfer;
    const struct ec_layout *shape; /* the layout of one side */
    uint64_t length;               /* of each slice */
    struct capstan_file *columns;
    struct capstan_file *sources[ERASURE_SLICES_MAX];
    struct capstan_file *drafts[ERASURE_SLICES_MAX];
    struct chunk chunks[2];
    uint64_t paced_ns, owed_ns; /* end of the last rest; rest not taken yet */
};

static unsigned count_of(uint32_t set)
{
    return (unsigned)__builtin_popcount(set);
}

static uint32_t all_of(const struct stream *stream)
{
    return (1u << ec_slice_count(stream->shape)) - 1;
}

int ec_call_slices(struct ec_claim *claim, const struct ec_layout *layout,
                   uint16_t opcode, const union proto_req *req)
{
    struct capstan_session *session = claim->session;
    struct cli_call *calls = mem_calloc(ERASURE_SLICES_MAX, sizeof(*calls));
    struct cli_call *failed;
    uint64_t deadline = cli_deadline(session);
    unsigned n = 0;
    int rc;

    if (calls == NULL)
        return cli_fail(session, -ENOMEM, "new slices");
    for (uint32_t set = ec_slice_set(layout); set != 0; set &= set - 1, n++) {
        const struct ec_slice *slice = &layout->slices[__builtin_ctz(set)];

        calls[n] = (struct cli_call){
            .target = slice->target, .opcode = opcode, .req = *req};
        calls[n].req.obj_sync.ino = slice->object; /* requests begin alike */
        cli_call_start(session, &calls[n], deadline);
    }
    for (unsigned i = 0; i < n; i++)
        while (!calls[i].is_done && clock_now(session->clock) <= deadline)
            ec_claim_turn(claim, deadline);
    rc = cli_calls_wait(session, calls, n, deadline, &failed);
    if (rc != 0)
        cli_call_fail(session, failed, "new slice");
    free(calls);
    return rc;
}

/*
 * Files and requests.
 */

static int open_slice(struct stream *stream, const struct ec_slice *slice,
                      bool is_draft, struct capstan_file **file_out)
{
    const struct inode inode = {.ino = slice->object,
                                .type = INODE_FILE,
                                .layout = {.stripe_size = EC_STRIPE_MAX,
                                           .width = 1,
                                           .replicas = 1,
                                           .targets = {slice->target}},
                                .state = INODE_SEALED,
                                .turn = EC_SLICE_TURN,
                                .size = stream->length};

    return is_draft
               ? cli_open_fetched(stream->session, "new slice", &inode,
                                  file_out)
               : cli_open_found(stream->session, "slice", &inode, file_out);
}

/* Open the columns and slices that the transfer reads and writes. A slice on a
 * retired target cannot be opened, and counts as dead. */
static int open_files(struct stream *stream)
{
    const struct ec_transfer *transfer = stream->transfer;
    struct inode inode = stream->claim->inode;
    int rc = 0;

    inode.mode = 0; /* no write of ours takes set-user-id away */
    inode.layout.replicas = 1;
    if (transfer->from == NULL)
        rc =
            cli_open_found(stream->session, "copies", &inode, &stream->columns);
    else if (transfer->to == NULL && !transfer->is_check)
        rc = cli_open_fetched(stream->session, "copies", &inode,
                              &stream->columns);
    for (unsigned i = 0; i < ec_slice_count(stream->shape) && rc == 0; i++) {
        if (transfer->from != NULL && transfer->from->slices[i].object != 0 &&
            open_slice(stream, &transfer->from->slices[i], false,
                       &stream->sources[i]) != 0)
            stream->transfer->dead |= 1u << i;
        if (transfer->to != NULL && transfer->to->slices[i].object != 0)
            rc = open_slice(stream, &transfer->to->slices[i], true,
                            &stream->drafts[i]);
    }
    return rc;
}

static int await(struct stream *stream, struct capstan_request **request_p)
{
    uint64_t bytes;

    if (*request_p == NULL)
        return 0;
    while ((*request_p)->state != IO_DONE)
        ec_claim_turn(stream->claim, cli_deadline(stream->session));
    return capstan_request_wait(request_p, &bytes);
}

/* Wait for a chunk's requests, up to the first failure. */
static int await_all(struct stream *stream, struct chunk *chunk)
{
    int rc = 0;

    for (unsigned i = 0; i < ERASURE_SLICES_MAX && rc == 0; i++)
        rc = await(stream, &chunk->requests[i]);
    return rc;
}

/* Stop pending requests and close all files. Preserves the error text. */
static void close_files(struct stream *stream)
{
    char text[CAPSTAN_ERROR_TEXT_MAX];

    memcpy(text, stream->session->error, sizeof(text));
    for (unsigned i = 0; i < 2 * ERASURE_SLICES_MAX; i++) {
        struct capstan_request **request =
            &stream->chunks[i % 2].requests[i / 2];

        if (*request != NULL && (*request)->state != IO_DONE)
            cli_request_stop(*request);
        await(stream, request);
    }
    for (unsigned i = 0; i < ERASURE_SLICES_MAX; i++) {
        capstan_file_close(&stream->sources[i]);
        capstan_file_close(&stream->drafts[i]);
    }
    capstan_file_close(&stream->columns);
    memcpy(stream->session->error, text, sizeof(text));
}

static struct capstan_run slice_run(const struct chunk *chunk, unsigned index)
{
    return (struct capstan_run){.offset = chunk->offset,
                                .length = chunk->stripe.length,
                                .count = 1,
                                .memory = chunk->stripe.slices[index]};
}

/* Return the file's bytes that a data slice has in a chunk, without padding. */
static struct capstan_run file_run(const struct stream *stream,
                                   const struct chunk *chunk, unsigned index)
{
    struct capstan_run run = slice_run(chunk, index);
    uint64_t size = stream->claim->inode.size,
             stripe = stream->shape->stripe_size;

    run.offset =
        (chunk->offset / stripe * stream->shape->data_count + index) * stripe +
        chunk->offset % stripe;
    if (run.offset + run.length > size)
        run.length = run.offset < size ? size - run.offset : 0;
    return run;
}

/*
 * Reading.
 */

static int start_columns(struct stream *stream, struct chunk *chunk)
{
    struct capstan_run runs[ERASURE_DATA_MAX];

    for (unsigned i = 0; i < stream->shape->data_count; i++) {
        runs[i] = file_run(stream, chunk, i);
        memset(chunk->stripe.slices[i] + runs[i].length, 0,
               chunk->stripe.length - runs[i].length);
    }
    return capstan_file_readv_start(
        stream->columns, runs, stream->shape->data_count, &chunk->requests[0]);
}

/* Add slices of `from` to a set, until that has `count`. */
static uint32_t fill_set(uint32_t set, uint32_t from, unsigned count)
{
    for (from &= ~set; from != 0 && count_of(set) < count; from &= from - 1)
        set |= from & -from;
    return set;
}

/* Choose further slices to read: the wanted ones if none is suspect, else as
 * many as decoding needs. @return 0 if too few are left. */
static uint32_t choose(const struct stream *stream, uint32_t asked,
                       uint32_t known)
{
    const struct ec_transfer *transfer = stream->transfer;
    uint32_t left = all_of(stream) & ~asked & ~stream->transfer->dead;
    uint32_t sound = left & ~transfer->suspect, wanted = transfer->wanted;
    uint32_t set = fill_set(known, sound & wanted, stream->shape->data_count);

    if (transfer->is_check)
        return wanted & left;
    if ((wanted & ~set) == 0)
        return set & ~known;
    set = fill_set(set, sound, stream->shape->data_count);
    set = fill_set(set, left, stream->shape->data_count);
    if (count_of(set) < stream->shape->data_count && (wanted & ~set) != 0)
        return 0;
    return set & ~known;
}

static int start_slices(struct stream *stream, struct chunk *chunk,
                        uint32_t set)
{
    int rc = 0;

    chunk->asked |= set;
    for (; set != 0 && rc == 0; set &= set - 1) {
        unsigned i = (unsigned)__builtin_ctz(set);
        const struct capstan_run run = slice_run(chunk, i);

        rc = capstan_file_readv_start(stream->sources[i], &run, 1,
                                      &chunk->requests[i]);
    }
    return rc;
}

/* Wait for a chunk's reads. @return the slices that have come. */
static uint32_t await_slices(struct stream *stream, struct chunk *chunk)
{
    uint32_t known = 0;

    for (unsigned i = 0; i < ERASURE_SLICES_MAX; i++) {
        int rc;

        if (chunk->requests[i] == NULL)
            continue;
        rc = await(stream, &chunk->requests[i]);
        if (rc == 0)
            known |= 1u << i;
        else if (rc == -EIO || rc == -ERR_CORRUPT || rc == -ESTALE)
            stream->transfer->damaged |= 1u << i;
        else
            stream->transfer->dead |= 1u << i;
    }
    stream->transfer->suspect |= stream->transfer->damaged;
    return known;
}

int ec_fail_lost(struct ec_claim *claim, uint32_t slices)
{
    snprintf(claim->session->error, sizeof(claim->session->error),
             "%u of the file's %u slices cannot be read, and it survives the "
             "loss of %u",
             count_of(slices), ec_slice_count(&claim->record.layout),
             ERASURE_PARITY);
    return -EIO;
}

static int finish_slices(struct stream *stream, struct chunk *chunk);

/* Read a chunk in two halves: its slices may be damaged in different blocks. */
static int read_halves(struct stream *stream, struct chunk *chunk)
{
    struct chunk whole = *chunk;
    size_t first = whole.stripe.length / 2 / STRIPE_SIZE_MIN * STRIPE_SIZE_MIN;
    int rc;

    chunk->asked = 0;
    chunk->stripe.length = first;
    rc = finish_slices(stream, chunk);
    chunk->asked = 0;
    chunk->offset += first;
    chunk->stripe.length = whole.stripe.length - first;
    for (unsigned i = 0; i < ec_slice_count(stream->shape); i++)
        chunk->stripe.slices[i] += first;
    if (rc == 0)
        rc = finish_slices(stream, chunk);
    chunk->offset = whole.offset;
    chunk->stripe = whole.stripe;
    return rc;
}

/* Read on until the wanted slices of a chunk are there, or can be decoded. */
static int finish_slices(struct stream *stream, struct chunk *chunk)
{
    struct ec_transfer *transfer = stream->transfer;
    uint32_t known = await_slices(stream, chunk), more;
    int rc;

    while ((transfer->wanted & ~known) != 0 &&
           (more = choose(stream, chunk->asked, known)) != 0) {
        rc = start_slices(stream, chunk, more);
        if (rc != 0)
            return rc;
        known |= await_slices(stream, chunk);
    }
    transfer->intact &= known;
    if ((transfer->wanted & ~known) == 0)
        return 0;
    if (transfer->is_check)
        return -EIO; /* with the text of the read */
    if (count_of(known) >= stream->shape->data_count)
        return erasure_decode(&chunk->stripe, known, transfer->wanted & ~known);
    if (chunk->stripe.length > STRIPE_SIZE_MIN)
        return read_halves(stream, chunk);
    return ec_fail_lost(stream->claim,
                        (transfer->dead | transfer->damaged) & ~known);
}

/* Self-test: decode two data slices of a chunk from the others, and compare.
 * The pair changes from chunk to chunk. */
static int test_decoding(struct stream *stream, const struct chunk *chunk)
{
    uint8_t *spare = stream->claim->worker->buffers +
                     (size_t)2 * ERASURE_SLICES_MAX * EC_CHUNK;
    struct erasure_stripe stripe = chunk->stripe;
    unsigned a = (unsigned)(chunk->offset / stripe.length % stripe.data_count);
    unsigned b = (a + 1) % stripe.data_count;
    uint32_t left_out = 1u << a | 1u << b;

    stripe.slices[a] = spare;
    stripe.slices[b] = spare + EC_CHUNK;
    if (erasure_decode(&stripe, all_of(stream) & ~left_out, left_out) == 0 &&
        memcmp(stripe.slices[a], chunk->stripe.slices[a], stripe.length) == 0 &&
        memcmp(stripe.slices[b], chunk->stripe.slices[b], stripe.length) == 0)
        return 0;
    return cli_fail(stream->session, -ERR_CORRUPT,
                    "decoding of the new slices");
}

/* Set a chunk to the range at an offset, and start to read it. */
static int start_read(struct stream *stream, struct chunk *chunk,
                      uint64_t offset)
{
    uint32_t stripe = stream->shape->stripe_size;
    uint32_t blocks = (uint32_t)(stripe - offset % stripe) / STRIPE_SIZE_MIN;
    uint32_t pieces = (blocks - 1) / (EC_CHUNK / STRIPE_SIZE_MIN) + 1;

    chunk->offset = offset;
    chunk->stripe.length = (size_t)(blocks / pieces) * STRIPE_SIZE_MIN;
    chunk->asked = 0;
    if (offset == stream->length)
        return 0;
    return stream->transfer->from == NULL
               ? start_columns(stream, chunk)
               : start_slices(stream, chunk, choose(stream, 0, 0));
}

static int finish_read(struct stream *stream, struct chunk *chunk)
{
    return stream->transfer->from == NULL ? await_all(stream, chunk)
                                          : finish_slices(stream, chunk);
}

static int compute(struct stream *stream, struct chunk *chunk)
{
    struct ec_transfer *transfer = stream->transfer;

    if (transfer->from == NULL)
        erasure_encode(&chunk->stripe);
    for (uint32_t set = transfer->wanted | transfer->intact; set != 0;
         set &= set - 1) {
        int i = __builtin_ctz(set);

        transfer->crcs[i] = crc32c(transfer->crcs[i], chunk->stripe.slices[i],
                                   chunk->stripe.length);
    }
    return transfer->is_check && transfer->wanted == all_of(stream)
               ? test_decoding(stream, chunk)
               : 0;
}

/*
 * Writing.
 */

/* True if a run has only zeros, and ends before the bytes that give the
 * objects their sizes. */
static bool is_hole(const struct capstan_run *run, uint64_t sizes_from)
{
    const uint8_t *bytes = run->memory;

    return run->length == 0 ||
           (run->offset + run->length <= sizes_from && bytes[0] == 0 &&
            memcmp(bytes, bytes + 1, run->length - 1) == 0);
}

static int write_columns(struct stream *stream, struct chunk *chunk)
{
    const struct inode *inode = &stream->claim->inode;
    uint64_t row = (uint64_t)inode->layout.stripe_size * inode->layout.width;
    struct capstan_run runs[ERASURE_DATA_MAX];
    size_t n = 0;

    for (unsigned i = 0; i < stream->shape->data_count; i++) {
        runs[n] = file_run(stream, chunk, i);
        n += !is_hole(&runs[n], inode->size > row ? inode->size - row : 0);
    }
    return n == 0 ? 0
                  : capstan_file_writev_start(stream->columns, runs, n,
                                              &chunk->requests[0]);
}

static int start_write(struct stream *stream, struct chunk *chunk)
{
    int rc = 0;

    if (stream->transfer->to == NULL)
        return stream->transfer->is_check ? 0 : write_columns(stream, chunk);
    for (unsigned i = 0; i < ERASURE_SLICES_MAX && rc == 0; i++) {
        const struct capstan_run run = slice_run(chunk, i);

        if (stream->drafts[i] != NULL && !is_hole(&run, stream->length - 1))
            rc = capstan_file_writev_start(stream->drafts[i], &run, 1,
                                           &chunk->requests[i]);
    }
    return rc;
}

/* Pause after a chunk: for a part of its time, or as the rate limit needs. */
static void rest(struct stream *stream, const struct chunk *chunk)
{
    const struct ec_transfer *transfer = stream->transfer;
    uint64_t now = clock_now(stream->session->clock),
             took_ns = now - stream->paced_ns;
    uint64_t rest_ns = took_ns / WORK_PER_REST, allowed_ns = 0;

    if (stream->claim->rate != 0 && !transfer->is_check)
        allowed_ns = chunk->stripe.length * count_of(transfer->wanted) *
                     NS_PER_SEC / stream->claim->rate;
    if (rest_ns > REST_MAX_NS)
        rest_ns = REST_MAX_NS;
    stream->owed_ns +=
        allowed_ns > took_ns + rest_ns ? allowed_ns - took_ns : rest_ns;
    if (stream->owed_ns >= REST_MIN_NS) {
        while (clock_now(stream->session->clock) < now + stream->owed_ns)
            ec_claim_turn(stream->claim, now + stream->owed_ns);
        stream->owed_ns = 0;
    }
    stream->paced_ns = clock_now(stream->session->clock);
}

/* Finish the read of a chunk and start its write. The other chunk, once it is
 * written, becomes the next one. */
static int step(struct stream *stream, struct chunk *chunk, struct chunk *other)
{
    static const union proto_req sync;
    uint64_t end = chunk->offset + chunk->stripe.length;
    int rc = finish_read(stream, chunk);

    if (rc == 0)
        rc = await_all(stream, other);
    if (rc == 0 && stream->transfer->to != NULL && end < stream->length &&
        chunk->offset / SYNC_BYTES != end / SYNC_BYTES)
        rc = ec_call_slices(stream->claim, stream->transfer->to,
                            PROTO_OP_obj_sync, &sync);
    if (rc != 0)
        return rc;
    rest(stream, chunk);
    rc = start_read(stream, other, end);
    if (rc == 0)
        rc = compute(stream, chunk);
    if (rc == 0)
        rc = start_write(stream, chunk);
    return rc != 0 ? rc : ec_claim_check(stream->claim);
}

/* Transfer all chunks, then sync the columns if they were written: none may be
 * sealed unless all have lost nothing. */
static int run(struct stream *stream)
{
    struct chunk *chunks = stream->chunks;
    unsigned at = 0;
    int rc = start_read(stream, &chunks[0], 0);

    for (; rc == 0 && chunks[at].offset < stream->length; at ^= 1)
        rc = step(stream, &chunks[at], &chunks[at ^ 1]);
    if (rc == 0)
        rc = await_all(stream, &chunks[at ^ 1]);
    if (rc == 0 && stream->columns != NULL && stream->transfer->from != NULL)
        rc = capstan_file_sync(stream->columns);
    return rc;
}

int ec_transfer_run(struct ec_claim *claim, struct ec_transfer *transfer)
{
    struct stream stream = {.claim = claim,
                            .session = claim->session,
                            .transfer = transfer,
                            .shape = transfer->from != NULL ? transfer->from
                                                            : transfer->to,
                            .paced_ns = clock_now(claim->session->clock)};
    int rc;

    stream.length = ec_slice_length(stream.shape, claim->inode.size);
    transfer->intact = transfer->from != NULL ? all_of(&stream) : 0;
    for (unsigned i = 0; i < 2 * ERASURE_SLICES_MAX; i++) {
        struct erasure_stripe *stripe =
            &stream.chunks[i / ERASURE_SLICES_MAX].stripe;

        stripe->data_count = stream.shape->data_count;
        stripe->slices[i % ERASURE_SLICES_MAX] =
            claim->worker->buffers + (size_t)i * EC_CHUNK;
    }
    rc = open_files(&stream);
    if (rc == 0)
        rc = run(&stream);
    close_files(&stream);
    return rc;
}
