/* SPDX-License-Identifier: BSD-3-Clause */
#include "client/io/coded_gather.h"

#include "base/mem.h"
#include "client/io/coded_file.h"

#include <stdlib.h>

/* A range of an avoided slice, and where its sources arrive. */
struct decoding {
    size_t piece;
    uint32_t known, wanted;
    struct erasure_stripe stripe;
};

struct coded_gather {
    struct decoding *decodings;
    size_t ndecodings;
    uint8_t *sources;
    size_t source_bytes; /* its size, counted in the session */
    size_t source_used;
    size_t nchunks, ndecodings_most; /* upper bounds, from the first pass */
    uint32_t avoided[];              /* by piece, or NOT_TAKEN */
};

#define NOT_TAKEN UINT32_MAX

/* The part of a piece that lies in one unit of a data slice. */
struct range {
    size_t piece;
    uint64_t done;   /* bytes of the piece before it */
    uint64_t offset; /* in the slice */
    uint32_t length;
    unsigned slice;
};

/* Advance a range that begins zeroed. @return false at the piece's end. */
static bool next_range(const struct capstan_piece *piece, struct range *range)
{
    const struct ec_layout *layout = &piece->file->coded->layout;
    uint64_t at, length;

    range->done += range->length;
    if (range->done == piece->length)
        return false;
    at = piece->offset + range->done;
    range->slice = (unsigned)(at / layout->stripe_size % layout->data_count);
    layout_map(layout->stripe_size, layout->data_count, range->slice, at,
               &range->offset, &length);
    if (length > piece->length - range->done)
        length = piece->length - range->done;
    if (length > IO_BOUNCE_BYTES && piece->file->session->pins_memory)
        length = IO_BOUNCE_BYTES;
    range->length = (uint32_t)length;
    return true;
}

static bool is_candidate(const struct capstan_gather *gather, size_t number)
{
    const struct capstan_piece *piece = &gather->pieces[number];

    return gather->is_single[number] && coded_file_is_known(piece->file) &&
           piece->offset + piece->length <= piece->file->inode.size &&
           (piece->length <= GATHER_PIECE_MAX || gather->attempt != NULL);
}

/* Count a piece's chunks and sources. @return slices to avoid, or NOT_TAKEN. */
static uint32_t admit(struct capstan_gather *gather, size_t number)
{
    const struct capstan_piece *piece = &gather->pieces[number];
    struct coded_gather *coded = gather->coded;
    size_t k = piece->file->coded->layout.data_count;
    size_t nranges = 0, nlost = 0, lost_bytes = 0;
    uint32_t avoided = coded_file_avoided(
        piece->file, gather->attempt != NULL ? gather->attempt->failed : 0);

    for (struct range range = {0}; next_range(piece, &range); nranges++) {
        if (avoided >> range.slice & 1) {
            nlost++;
            lost_bytes += range.length;
        }
    }
    if (nlost > 0 && (!coded_may_lose(avoided) ||
                      gather->session->source_bytes >= CODED_SOURCE_BYTES))
        return NOT_TAKEN;
    coded->nchunks += nranges + nlost * (k - 1);
    coded->ndecodings_most += nlost;
    coded->source_bytes += k * lost_bytes;
    gather->session->source_bytes += k * lost_bytes;
    return nlost > 0 ? avoided : 0;
}

static void add_chunk(struct capstan_gather *gather, const struct range *range,
                      unsigned slice, uint8_t *memory, enum gather_kind kind)
{
    const struct ec_layout *layout =
        &gather->pieces[range->piece].file->coded->layout;

    gather->chunks[gather->nchunks++] = (struct gather_chunk){
        .ino = layout->slices[slice].object,
        .offset = range->offset,
        .memory = (char *)memory,
        .piece = range->piece,
        .length = range->length,
        .target = layout->slices[slice].target,
        .kind = kind,
        .is_slice = true,
    };
}

/* Return where the piece has the same range of another slice, or NULL. */
static uint8_t *find_in_piece(const struct capstan_piece *piece,
                              const struct range *range, unsigned slice)
{
    const struct ec_layout *layout = &piece->file->coded->layout;
    int64_t at = (int64_t)range->done +
                 ((int64_t)slice - (int64_t)range->slice) * layout->stripe_size;

    if (slice >= layout->data_count || at < 0 ||
        (uint64_t)at + range->length > piece->length)
        return NULL;
    return (uint8_t *)piece->memory + at;
}

/* Choose k sources. Where one slice of parity suffices, rows take turns. */
static uint32_t choose_sources(const struct ec_layout *layout,
                               const struct range *range, uint32_t avoided)
{
    unsigned k = layout->data_count;

    if (__builtin_popcount(avoided) < ERASURE_PARITY)
        avoided |=
            1u << (k + range->offset / layout->stripe_size % ERASURE_PARITY);
    return ((1u << (k + ERASURE_PARITY)) - 1) & ~avoided;
}

static void add_decoding(struct capstan_gather *gather,
                         const struct range *range, uint32_t avoided)
{
    const struct capstan_piece *piece = &gather->pieces[range->piece];
    const struct ec_layout *layout = &piece->file->coded->layout;
    struct coded_gather *coded = gather->coded;
    struct decoding *decoding = &coded->decodings[coded->ndecodings++];

    *decoding = (struct decoding){
        .piece = range->piece,
        .known = choose_sources(layout, range, avoided),
        .wanted = 1u << range->slice,
        .stripe = {.data_count = layout->data_count, .length = range->length},
    };
    for (unsigned i = 0; i < layout->data_count + ERASURE_PARITY; i++) {
        uint8_t *memory = find_in_piece(piece, range, i);

        if (memory == NULL && (decoding->known >> i & 1)) {
            memory = coded->sources + coded->source_used;
            coded->source_used += range->length;
            add_chunk(gather, range, i, memory, GATHER_SOURCE);
        }
        decoding->stripe.slices[i] = memory;
    }
}

/* Add a piece's chunks, and a decoding for each range on an avoided slice. A
 * decoded piece is not summed: its sources need their own checks. */
static void add_piece(struct capstan_gather *gather, size_t number)
{
    const struct capstan_piece *piece = &gather->pieces[number];
    uint32_t avoided = gather->coded->avoided[number];
    bool is_summed =
        avoided == 0 && gather->sums != NULL && gather->sums[number].length > 0;

    gather->is_single[number] = false;
    if (is_summed)
        gather->missing[number] = piece->length;
    for (struct range range = {.piece = number}; next_range(piece, &range);) {
        if (avoided >> range.slice & 1)
            add_decoding(gather, &range, avoided);
        else
            add_chunk(gather, &range, range.slice,
                      (uint8_t *)piece->memory + range.done,
                      is_summed ? GATHER_SUMMED : GATHER_PLAIN);
    }
}

static int allocate(struct capstan_gather *gather)
{
    struct coded_gather *coded = gather->coded;
    struct gather_chunk *chunks = mem_grow(
        gather->chunks, gather->nchunks + coded->nchunks + 1, sizeof(*chunks));

    if (chunks == NULL)
        return -ENOMEM;
    gather->chunks = chunks;
    if (coded->ndecodings_most == 0)
        return 0;
    coded->decodings =
        mem_calloc(coded->ndecodings_most, sizeof(*coded->decodings));
    coded->sources = mem_pages(coded->source_bytes);
    return coded->decodings != NULL && coded->sources != NULL ? 0 : -ENOMEM;
}

int coded_gather_plan(struct capstan_gather *gather)
{
    struct coded_gather *coded = mem_calloc(
        1, sizeof(*coded) + gather->npieces * sizeof(coded->avoided[0]));

    if (coded == NULL)
        return -ENOMEM;
    gather->coded = coded;
    for (size_t i = 0; i < gather->npieces; i++)
        coded->avoided[i] =
            is_candidate(gather, i) ? admit(gather, i) : NOT_TAKEN;
    if (allocate(gather) != 0)
        return -ENOMEM;
    for (size_t i = 0; i < gather->npieces; i++)
        if (coded->avoided[i] != NOT_TAKEN)
            add_piece(gather, i);
    return 0;
}

/* Record a failed message against its slice or target. A refusal does not name
 * the object, so it counts only if the message has just one. */
void coded_gather_note(const struct gather_message *message)
{
    const struct gather_chunk *first = message->chunks;
    struct capstan_gather *gather = message->gather;
    uint32_t failed;

    if (message->call.done == NULL) /* it could not be sent */
        return;
    for (unsigned i = 1; message->call.epoch != 0 && i < message->nchunks; i++)
        if (message->chunks[i].ino != first->ino)
            return;
    failed = coded_file_note(gather->pieces[first->piece].file, first->ino,
                             &message->call, message->rc);
    if (gather->attempt != NULL)
        gather->attempt->failed |= failed;
}

void coded_gather_end(struct capstan_gather *gather)
{
    struct coded_gather *coded = gather->coded;
    bool is_complete = gather->rc == 0 && gather->nover == gather->nmessages;

    for (size_t i = 0; is_complete && i < coded->ndecodings; i++) {
        const struct decoding *decoding = &coded->decodings[i];

        if (!gather->is_single[decoding->piece])
            erasure_decode(&decoding->stripe, decoding->known,
                           decoding->wanted);
    }
    gather->session->source_bytes -= coded->source_bytes;
    free(coded->sources);
    free(coded->decodings);
    free(coded);
    gather->coded = NULL;
}
