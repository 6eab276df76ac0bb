/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Turns the pieces of a gather into messages: one for each target, unless that
 * would have too many chunks, files, checksums or bytes.
 *
 * Possible failure modes are: no memory; the caller frees what was made.
 */
#include "client/io/gather.h"

#include "base/mem.h"
#include "client/io/coded_file.h"
#include "client/io/coded_gather.h"
#include "client/io/local_read.h"
#include "client/io/open_file.h"
#include "client/session/passes.h"

#include <stdlib.h>

#define PASS_RENEW_S (2 * 24 * 3600) /* servers renew after one day */

/*
 * True if a file's pass is due for renewal. Only a READ brings a new pass, so a
 * file in use for days needs one.
 */
static bool has_old_pass(const struct capstan_session *session, uint64_t ino)
{
    uint8_t bytes[PASS_SIZE];
    struct pass pass;

    if (!cli_shows_passes(session) ||
        !passes_find(session->passes, ino, PASS_READ, bytes))
        return false;
    pass_peek(bytes, &pass);
    return clock_wall(session->clock) / NS_PER_SEC >
           (uint64_t)pass.made_s + PASS_RENEW_S;
}

static bool must_be_single(const struct capstan_piece *piece)
{
    const struct capstan_file *file = piece->file;
    const struct layout *layout = &file->inode.layout;

    if (!layout->is_striped && layout->width > 1 &&
        piece->offset + piece->length > layout->stripe_size)
        return true;
    return piece->length > GATHER_PIECE_MAX ||
           file->inode.state == INODE_ABSENT ||
           has_old_pass(file->session, file->inode.ino);
}

/*
 * Return the largest chunk size: a bounce buffer, if the gather may be staged.
 */
static uint64_t chunk_max(const struct capstan_piece *piece)
{
    return piece->file->session->pins_memory ? IO_BOUNCE_BYTES : UINT64_MAX;
}

/* Return an upper bound on the number of a piece's chunks. */
static size_t count_chunks(const struct capstan_piece *piece)
{
    uint32_t size = piece->file->inode.layout.stripe_size;

    return (piece->offset + piece->length - 1) / size - piece->offset / size +
           1 + piece->length / chunk_max(piece);
}

static unsigned column_of(const struct layout *layout, uint64_t offset)
{
    return (unsigned)(offset / layout->stripe_size % layout->width);
}

unsigned capstan_file_target(const struct capstan_file *file, uint64_t offset)
{
    const struct ec_layout *coded;

    if (!coded_file_is_known(file))
        return file->inode.layout
            .targets[column_of(&file->inode.layout, offset)];
    coded = &file->coded->layout;
    return coded->slices[offset / coded->stripe_size % coded->data_count]
        .target;
}

static void add_chunks(struct capstan_gather *gather, size_t number)
{
    const struct capstan_piece *piece = &gather->pieces[number];
    const struct layout *layout = &piece->file->inode.layout;
    bool is_summed = gather->sums != NULL && gather->sums[number].length > 0;
    uint64_t object, length;

    if (is_summed)
        gather->missing[number] = piece->length;
    for (uint64_t done = 0; done < piece->length; done += length) {
        uint64_t at = piece->offset + done;
        unsigned column = column_of(layout, at);

        layout_map(layout->stripe_size, layout->width, column, at, &object,
                   &length);
        if (length > piece->length - done)
            length = piece->length - done;
        if (length > chunk_max(piece))
            length = chunk_max(piece);
        gather->chunks[gather->nchunks++] = (struct gather_chunk){
            .ino = piece->file->inode.ino,
            .offset = object,
            .memory = (char *)piece->memory + done,
            .piece = number,
            .length = (uint32_t)length,
            .target = layout->targets[column],
            .kind = is_summed ? GATHER_SUMMED : GATHER_PLAIN,
        };
    }
}

/* Order chunks by target, by kind, and else in the caller's order. */
static int by_target(const void *left, const void *right)
{
    const struct gather_chunk *a = left, *b = right;

    if (a->target != b->target)
        return a->target < b->target ? -1 : 1;
    if (a->kind != b->kind)
        return a->kind < b->kind ? -1 : 1;
    if (a->piece != b->piece)
        return a->piece < b->piece ? -1 : 1;
    return (a->offset > b->offset) - (a->offset < b->offset);
}

static int make_chunks(struct capstan_gather *gather)
{
    size_t count = 0;
    bool has_coded = false;

    for (size_t i = 0; i < gather->npieces; i++) {
        if (gather->pieces[i].length == 0 || gather->is_local[i])
            continue;
        gather->is_single[i] = must_be_single(&gather->pieces[i]);
        if (!gather->is_single[i])
            count += count_chunks(&gather->pieces[i]);
        else
            has_coded |= coded_file_is_known(gather->pieces[i].file);
    }
    gather->chunks = mem_calloc(count + 1, sizeof(*gather->chunks));
    if (gather->chunks == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < gather->npieces; i++)
        if (!gather->is_single[i] && !gather->is_local[i])
            add_chunks(gather, i);
    return has_coded ? coded_gather_plan(gather) : 0;
}

static int find_spans(struct capstan_gather *gather)
{
    struct run *runs = mem_calloc(gather->nchunks + 1, sizeof(*runs));
    int rc;

    if (runs == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < gather->nchunks; i++)
        runs[i] = (struct run){.length = gather->chunks[i].length,
                               .count = 1,
                               .mem = (uintptr_t)gather->chunks[i].memory};
    rc = io_memory_init(&gather->memory, runs, gather->nchunks);
    free(runs);
    return rc;
}

static bool must_stage(struct capstan_gather *gather)
{
    uint64_t bytes = 0;

    if (!gather->session->pins_memory)
        return false;
    for (size_t i = 0; i < gather->nchunks; i++)
        bytes += gather->chunks[i].length;
    return gather_is_packed(gather->nchunks, bytes) ||
           !io_pack_pin(gather->session, &gather->memory, bytes,
                        NET_REMOTE_WRITE);
}

static uint64_t count_fragments(const struct gather_chunk *chunk)
{
    return (chunk->offset + chunk->length - 1) / PROTO_FRAGMENT -
           chunk->offset / PROTO_FRAGMENT + 1;
}

/* True if the chunk lies in the message's span, and fits its bounce buffer. */
static bool fits_memory(const struct gather_message *message,
                        const struct gather_chunk *chunk)
{
    const struct capstan_gather *gather = message->gather;
    bool fits_bounce = message->bytes + chunk->length <= IO_BOUNCE_BYTES;

    if (gather->is_staged)
        return fits_bounce;
    if (!fits_bounce && message->bytes <= IO_BOUNCE_BYTES &&
        gather_is_packed(message->nruns, message->bytes))
        return false;
    return io_memory_find(&gather->memory, (uintptr_t)chunk->memory) ==
           message->span;
}

/* Build the longest message that begins with chunk `first`. */
static struct gather_message cut_message(struct capstan_gather *gather,
                                         size_t first)
{
    const struct gather_chunk *chunks = &gather->chunks[first];
    struct gather_message message = {
        .gather = gather,
        .chunks = chunks,
        .span = io_memory_find(&gather->memory, (uintptr_t)chunks->memory),
    };
    uint64_t nfragments = 0, nfiles = 0;

    for (size_t i = 0; first + i < gather->nchunks && i < PROTO_EXTENTS_MAX;
         i++) {
        const struct gather_chunk *chunk = &chunks[i];

        nfragments += count_fragments(chunk);
        nfiles += i == 0 || chunk->ino != chunks[i - 1].ino;
        if (chunk->target != chunks->target || chunk->kind != chunks->kind ||
            nfragments > PROTO_SUMS_MAX || nfiles > PROTO_GATHER_FILES_MAX ||
            message.bytes + chunk->length > IO_PART_BYTES ||
            !fits_memory(&message, chunk))
            break;
        message.nchunks++;
        message.nruns +=
            i == 0 || chunk->memory != chunk[-1].memory + chunk[-1].length;
        message.bytes += chunk->length;
    }
    return message;
}

static int make_messages(struct capstan_gather *gather)
{
    size_t count = 0, first;

    for (first = 0; first < gather->nchunks; count++)
        first += cut_message(gather, first).nchunks;
    gather->messages = mem_calloc(count + 1, sizeof(*gather->messages));
    if (gather->messages == NULL)
        return -ENOMEM;
    for (first = 0; gather->nmessages < count; gather->nmessages++) {
        gather->messages[gather->nmessages] = cut_message(gather, first);
        first += gather->messages[gather->nmessages].nchunks;
    }
    return 0;
}

int gather_plan(struct capstan_gather *gather)
{
    gather->is_single =
        mem_calloc(2 * gather->npieces + 1, sizeof(*gather->is_single));
    if (gather->sums != NULL)
        gather->missing =
            mem_calloc(gather->npieces + 1, sizeof(*gather->missing));
    if (gather->is_single == NULL ||
        (gather->sums != NULL && gather->missing == NULL))
        return -ENOMEM;
    gather->is_local = gather->is_single + gather->npieces;
    local_read_gather(gather);
    if (make_chunks(gather) != 0 || find_spans(gather) != 0)
        return -ENOMEM;
    gather->is_staged = must_stage(gather);
    qsort(gather->chunks, gather->nchunks, sizeof(*gather->chunks), by_target);
    return make_messages(gather);
}
