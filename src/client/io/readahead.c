/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * There are seven patterns:
 *
 * - A small file that was just opened, and is read in pieces beyond the bytes that
 *   came along, as by a decoder of pictures. One block holds all the rest.
 *
 * - Records: reads of one length at one stride. Blocks hold the next records,
 *   without the gaps.
 *
 * - Crops: short series of records that repeat one shape (crops.h). One block holds
 *   a whole crop, without the gaps.
 *
 * - A stream: reads of any length, each near the bytes that the earlier ones have
 *   covered. Other reads may come between. Blocks hold the bytes that follow.
 *
 * - Tiny reads of varied lengths beside a stream, as of HDF5's metadata. Blocks
 *   hold the aligned bytes around them, which the stream is likely to reach.
 *
 * The last two need CAPSTAN_OPEN_PIECES, and a file that is only read:
 *
 * - A header: a signature of a few bytes at offset 0, or unequal pieces near that.
 *   One block holds the file's first bytes.
 *
 * - Scattered reads of a file that the cache can hold, as of HDF5's objects or
 *   compressed chunks. Each pays *rent*, and once that equals the bytes that the reads
 *   span, resident blocks hold these. A small read of a new length pays what its
 *   request costs. Others may be sparse samples, and pay a part of their length.
 *
 * The blocks of records and streams grow with the bytes read so far, and the next
 * one is fetched while the program reads the current one.
 *
 * Possible failure modes are: the program goes elsewhere. The session counts the
 * bytes that were fetched and not used, and fetches no more beyond a limit. Each
 * read takes a small part of its length off that count.
 */
#include "client/io/readahead.h"

#include "base/mem.h"
#include "base/number.h"
#include "client/io/blocks.h"
#include "client/paths/leased_files.h"

#include <utlist.h>

#define SMALL_MAX (BLOCK_BYTES / 4) /* longer reads come fast enough alone */
#define TINY_MAX 4096u
#define BUFFER_MIN (32u << 10) /* streams of such reads seldom step back */
#define LONG_BYTES (BLOCK_BYTES / GROWTH) /* that a long stream has read */
#define STRIDE_MAX ((uint64_t)1 << 32)
#define RECORDS_MIN 3u /* at one stride, behind a first one */
#define STREAMS 4u
#define STREAM_READS_MIN 6u
#define GAP_BYTES 2048u           /* or a read's length, if that is more */
#define BEHIND_BYTES (128u << 10) /* a stream's reads may step back so far */
#define BESIDE_READS 4u           /* since the last read of a stream */
#define GROWTH 4u /* a block's bytes, for each byte that its pattern has read */
#define AHEAD_UNUSED_MAX (3 * BLOCK_BYTES)
#define AROUND_UNUSED_MAX (8 * BLOCK_BYTES)
#define FORGIVEN_PART 16u /* of each read's length, for each kind of block */
#define SIGNATURE_MAX 16u
#define RENT_PART 8u /* of a sample's length */

struct stream {
    uint64_t first, end; /* of the bytes that its reads have covered */
    uint64_t nreads;
    uint64_t last_read; /* by the file's count */
};

struct readahead {
    uint64_t nreads;
    uint64_t offset, length; /* of the last read */
    uint64_t stride;         /* from the one before */
    uint64_t nrecords;       /* reads in a row with that length and stride */
    uint64_t streamed_read;  /* the last one of a long stream; 0: none */
    uint64_t pattern_bytes;  /* read so far; 0: the last read continues none */
    bool is_varied;          /* the last two reads differ in length */
    bool is_cropped;         /* the last read lies in a predicted plane */
    uint64_t span;           /* the end of the farthest read, in whole blocks */
    uint64_t rent;           /* bytes */
    uint64_t resident_bytes; /* fetched so far */
    struct stream streams[STREAMS];
};

/*
 * Patterns.
 */

static bool has_records(const struct readahead *ahead)
{
    return ahead->nrecords >= RECORDS_MIN && ahead->stride >= ahead->length &&
           ahead->stride <= STRIDE_MAX;
}

/* Its blocks end with the stripes, so each needs one target and one lease. */
static bool is_long_stream(const struct readahead *ahead)
{
    return ahead->length > TINY_MAX && ahead->pattern_bytes >= LONG_BYTES &&
           (!has_records(ahead) || ahead->stride == ahead->length);
}

static void note_record(struct readahead *ahead, const struct run *run)
{
    uint64_t stride = run->offset - ahead->offset;

    if (run->length != ahead->length || stride != ahead->stride)
        ahead->nrecords = 0;
    ahead->is_varied = run->length != ahead->length;
    ahead->offset = run->offset;
    ahead->length = run->length;
    ahead->stride = stride;
    ahead->nrecords++;
}

static bool is_near(const struct stream *stream, const struct run *run)
{
    uint64_t gap = run->length > GAP_BYTES ? run->length : GAP_BYTES;

    return stream->nreads > 0 && run->offset <= stream->end + gap &&
           run_end(run) + gap >= stream->first &&
           run->offset + BEHIND_BYTES >= stream->end;
}

/* Return the stream that a read belongs to. A new one replaces the oldest. */
static struct stream *stream_of(struct readahead *ahead, const struct run *run)
{
    struct stream *oldest = ahead->streams;

    for (unsigned i = 0; i < STREAMS; i++) {
        if (is_near(&ahead->streams[i], run))
            return &ahead->streams[i];
        if (ahead->streams[i].last_read < oldest->last_read)
            oldest = &ahead->streams[i];
    }
    *oldest = (struct stream){.first = run->offset};
    return oldest;
}

static void note(struct readahead *ahead, const struct run *run)
{
    struct stream *stream = stream_of(ahead, run);
    bool advances = run_end(run) > stream->end;

    stream->last_read = ++ahead->nreads;
    if (advances)
        stream->end = run_end(run);
    if (++stream->nreads >= STREAM_READS_MIN)
        ahead->streamed_read = ahead->nreads;
    note_record(ahead, run);
    ahead->span =
        greatest(ahead->span,
                 (run_end(run) - 1) / BLOCK_BYTES * BLOCK_BYTES + BLOCK_BYTES);
    if (has_records(ahead))
        ahead->pattern_bytes = ahead->nrecords * ahead->length;
    else if (advances && stream->nreads >= STREAM_READS_MIN)
        ahead->pattern_bytes = stream->end - stream->first;
    else
        ahead->pattern_bytes = 0;
}

/*
 * Blocks.
 */

/* Return how long the pattern's next block may be. Tiny records risk few bytes. */
static uint64_t next_bytes(const struct capstan_file *file)
{
    const struct readahead *ahead = file->readahead;
    uint64_t bytes = GROWTH * least(ahead->pattern_bytes, BLOCK_BYTES);
    uint64_t most = has_records(ahead) && ahead->length < BLOCK_HIT_BYTES
                        ? AHEAD_UNUSED_MAX
                        : least(2 * bytes, AHEAD_UNUSED_MAX);
    uint64_t unused = least(file->session->blocks.unused[BLOCK_AHEAD], most);

    return least(least(bytes, BLOCK_BYTES), most - unused);
}

/* Fetch the pattern's block that begins at an offset, if it holds two reads. */
static bool fetch_ahead(struct capstan_file *file, uint64_t offset)
{
    const struct readahead *ahead = file->readahead;
    struct run run = {.offset = offset, .length = next_bytes(file), .count = 1};
    uint64_t count = run.length / ahead->length;
    const struct cli_found *leased =
        leased_files_find(file->session, file->inode.ino);

    if (count < 2 || (leased != NULL && offset >= leased_size(leased)))
        return false;
    if (!has_records(ahead) || is_long_stream(ahead)) {
        run.length = least(run.length, BLOCK_BYTES - offset % BLOCK_BYTES);
    } else if (ahead->stride == ahead->length) {
        run.length = count * ahead->length;
    } else {
        run.length = ahead->length;
        run.stride = ahead->stride;
        run.count = count;
    }
    return blocks_fetch(file, &run, BLOCK_AHEAD);
}

static bool fetch_around(struct capstan_file *file, uint64_t offset)
{
    const struct readahead *ahead = file->readahead;
    const struct run run = {.offset = offset - offset % BLOCK_BYTES,
                            .length = BLOCK_BYTES,
                            .count = 1};

    return ahead->length <= TINY_MAX && ahead->is_varied &&
           ahead->streamed_read != 0 &&
           ahead->nreads - ahead->streamed_read <= BESIDE_READS &&
           file->session->blocks.unused[BLOCK_AROUND] + BLOCK_BYTES <=
               AROUND_UNUSED_MAX &&
           blocks_fetch(file, &run, BLOCK_AROUND);
}

static bool is_only_read(const struct capstan_file *file)
{
    return (file->flags & (CAPSTAN_OPEN_PIECES | CAPSTAN_OPEN_WRITE)) ==
           CAPSTAN_OPEN_PIECES;
}

/* Pay the rent of a read that no block has, and fetch its block if that suffices. */
static bool fetch_resident(struct capstan_file *file, uint64_t offset)
{
    struct readahead *ahead = file->readahead;
    const struct run run = {.offset = offset - offset % BLOCK_BYTES,
                            .length = BLOCK_BYTES,
                            .count = 1};

    ahead->rent += ahead->is_varied && ahead->length <= CLI_REQUEST_BYTES
                       ? CLI_REQUEST_BYTES
                       : ahead->length / RENT_PART;
    if (!is_only_read(file) ||
        ahead->span > (uint64_t)BLOCKS_RESIDENT_MAX * BLOCK_BYTES ||
        ahead->rent <
            greatest(ahead->span, ahead->resident_bytes + BLOCK_BYTES) ||
        !blocks_fetch(file, &run, BLOCK_RESIDENT))
        return false;
    ahead->resident_bytes += BLOCK_BYTES;
    return true;
}

/* Ranks that share a file often read one header and then the rest together, so a
 * signature is not enough for them. */
static bool begins_header(const struct capstan_file *file,
                          const struct run *run)
{
    const struct readahead *ahead = file->readahead;

    if (run->offset == 0)
        return run->length <= SIGNATURE_MAX &&
               (file->flags & CAPSTAN_OPEN_AHEAD) != 0;
    return ahead != NULL && ahead->nreads == 1 && ahead->offset < TINY_MAX &&
           run_end(run) <= TINY_MAX && run->length != ahead->length;
}

static void fetch_head(struct capstan_file *file, const struct run *run)
{
    if (file->nblocks == 0 && is_only_read(file) && begins_header(file, run) &&
        file->session->blocks.unused[BLOCK_AROUND] < AROUND_UNUSED_MAX)
        blocks_fetch(file, &(struct run){.length = CLI_AHEAD_MAX, .count = 1},
                     BLOCK_AROUND);
}

/* Fetch the crop that a read begins. @return true if the read lies in one. */
static bool fetch_crop(struct capstan_file *file, const struct run *run)
{
    struct capstan_session *session = file->session;
    struct crop crop;

    if (crops_note(&session->crops, run->offset, run->length, &crop) &&
        session->blocks.unused[BLOCK_AHEAD] < AHEAD_UNUSED_MAX &&
        blocks_next(file, run->offset, run->length) == 0)
        blocks_fetch_crop(file, &crop);
    return crops_is_within(&session->crops);
}

/* Fetch what blocks lack of a read. */
static void cover(struct capstan_file *file, const struct run *run)
{
    uint64_t at = run->offset;

    while (at < run_end(run)) {
        uint64_t next = blocks_next(file, at, run_end(run) - at);

        if (next == 0 &&
            (file->readahead->pattern_bytes > 0
                 ? fetch_ahead(file, at)
                 : fetch_resident(file, at) || fetch_around(file, at)))
            next = blocks_next(file, at, run_end(run) - at);
        at = next != 0 ? next : UINT64_MAX;
    }
}

static void forgive(uint64_t *unused, const struct run *run)
{
    *unused -= least(*unused, run->length / FORGIVEN_PART);
}

static void fetch_rest(struct capstan_file *file,
                       const struct cli_found *leased, const struct run *run)
{
    uint64_t size = leased_size(leased);

    if (file->nblocks == 0 && run->offset <= leased->data_len &&
        leased->data_len < run_end(run) && run_end(run) < size &&
        file->session->blocks.unused[BLOCK_AHEAD] + size <= AHEAD_UNUSED_MAX)
        blocks_fetch(file,
                     &(struct run){.offset = run->offset,
                                   .length = size - run->offset,
                                   .count = 1},
                     BLOCK_AHEAD);
}

static bool note_read(struct capstan_file *file, const struct run *runs,
                      size_t nruns)
{
    struct capstan_session *session = file->session;
    struct readahead *ahead = file->readahead;
    bool is_one = nruns == 1 && runs->count == 1, is_cropped;

    if (!is_one || runs->length > SMALL_MAX || session->no_readahead) {
        if (ahead != NULL)
            ahead->nrecords = ahead->pattern_bytes = 0;
        return is_one && file->nblocks > 0 && inode_is_frozen(&file->inode);
    }
    fetch_head(file, runs);
    is_cropped = fetch_crop(file, runs);
    if (ahead == NULL && runs->offset > 0) /* many files are read in one call */
        ahead = file->readahead = mem_calloc(1, sizeof(*ahead));
    if (ahead == NULL)
        return file->nblocks > 0;
    if (has_records(ahead))
        blocks_drop_behind(file, ahead->offset + ahead->length);
    note(ahead, runs);
    ahead->is_cropped = is_cropped;
    /* The next block reuses that memory while the processor still caches it. */
    if (is_long_stream(ahead) && ahead->length >= BUFFER_MIN &&
        runs->offset >= BLOCK_BYTES)
        blocks_drop_behind(file, runs->offset - runs->offset % BLOCK_BYTES);
    forgive(&session->blocks.unused[BLOCK_AHEAD], runs);
    forgive(&session->blocks.unused[BLOCK_AROUND], runs);
    cover(file, runs);
    return file->nblocks > 0;
}

bool readahead_note(struct capstan_file *file, const struct run *runs,
                    size_t nruns)
{
    const struct cli_found *leased =
        nruns == 1 && runs->count == 1
            ? leased_files_find(file->session, file->inode.ino)
            : NULL;

    if (leased != NULL)
        leased_files_note_read(file->session, leased, runs->offset,
                               runs->length);
    if (leased != NULL &&
        least(run_end(runs), leased_size(leased)) <= leased->data_len)
        return true;
    if (leased != NULL && leased_size(leased) <= SMALL_MAX)
        fetch_rest(file, leased, runs);
    return note_read(file, runs, nruns) || leased != NULL;
}

void readahead_go_on(struct capstan_file *file)
{
    const struct readahead *ahead = file->readahead;
    uint64_t next;

    if (ahead == NULL || ahead->pattern_bytes == 0 || ahead->is_cropped)
        return;
    next = blocks_next(file, ahead->offset + ahead->length - 1, 1);
    if (next != 0 && next != UINT64_MAX &&
        blocks_next(file, next, ahead->length) == 0)
        fetch_ahead(file, next);
}

void readahead_drop(struct capstan_session *session, uint64_t ino)
{
    struct capstan_file *file;

    blocks_drop(session, ino);
    DL_FOREACH (session->files, file)
        if (file->inode.ino == ino && file->readahead != NULL)
            *file->readahead = (struct readahead){0};
}
