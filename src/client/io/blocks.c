/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a block is read by READ_LEASED, and each of its columns answers
 * with a lease and the object's version. Reads are copied from it while the leases
 * last. The first read after that goes to the server, and asks for a lease too. If
 * the version is the same, all blocks of that column are good again. So a renewal
 * costs no request of its own. A longer read renews with a single byte, and then
 * takes its bytes from the block.
 *
 * A lease does not keep a file from growing. So no block tells where an unsealed
 * file ends: a read that reaches beyond the block's bytes asks the servers. Only the
 * lease of an open (leased_files.h) covers the size, and the first bytes.
 *
 * Most of a small read is two wake-ups, which a cached block of up to 1 MiB
 * saves. The first read after a lease's 10 ms goes to the server, and renews the
 * leases if the object's version is the same. Clocks need not agree: the client
 * counts from before its request, and the server from when it takes it. A server
 * that has just started delays changes for 10 ms, since it may have given leases
 * before.
 *
 * The cache takes 12 MiB a file and 32 MiB a session, and 32 MiB more for resident
 * blocks. Lists and reads of over 256 KiB are not read ahead. Where a
 * round trip takes more than 10 ms, only sealed files gain. A truncation takes 20
 * to 40 ms, and closing a file whose server has died up to a second. A machine
 * that is suspended during a lease may read old bytes for the rest of it.
 *
 * Possible failure modes are:
 *
 * - Another client writes: the server refuses the lease, and the empty block stays
 *   for FAILED_NS, so that its range is not asked for again.
 *
 * - A server is silent: a read waits only briefly for a block, then asks for
 *   itself.
 */
#include "client/io/blocks.h"

#include "base/copy.h"
#include "base/number.h"
#include "client/io/open_file.h"
#include "client/paths/leased_files.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define SESSION_BLOCKS_MAX 32u
#define FILE_BLOCKS_MAX 12u
#define PLANES_MAX 64u /* of one block */
#define SPARES_MAX 2u  /* they keep their pages for the next blocks */
#define FAILED_NS NS_PER_SEC
#define WAIT_NS (NS_PER_SEC / 4) /* for a block on the read's own columns */
#define CLOSE_NS NS_PER_SEC
#define REREAD_MAX 4096u /* bytes that a renewal fetches a second time */

struct block {
    struct block *prev, *next; /* of the session, the last used first */
    struct capstan_file *file;
    struct capstan_request *request; /* under way, or NULL */
    struct run run;
    uint64_t nplanes, distance; /* the run is repeated so often, so far apart */
    uint64_t columns;           /* that have its bytes */
    uint64_t eof; /* bytes from here on are missing; 0: it has failed */
    uint64_t sent_ns;
    enum block_kind kind;
    bool is_sealed;  /* the file, when the block was asked for */
    bool is_dropped; /* it only waits for its request to end */
    char renewal;    /* the byte that start_renewal() reads */
    struct block_lease {
        uint64_t version; /* 0: unknown */
        uint64_t until_ns;
    } leases[LAYOUT_WIDTH_MAX]; /* by column */
    char memory[];
};

static uint64_t last_plane(const struct block *block)
{
    return (block->nplanes - 1) * block->distance;
}

static uint64_t block_end(const struct block *block)
{
    return last_plane(block) + run_end(&block->run);
}

static uint64_t columns_of(const struct capstan_file *file,
                           const struct run *run)
{
    const struct layout *layout = &file->inode.layout;

    return split_columns(
        &(struct split_map){layout->stripe_size, layout->width}, run);
}

static void count_used(const struct block *block, uint64_t bytes)
{
    uint64_t *unused = &block->file->session->blocks.unused[block->kind];

    *unused -= least(*unused, bytes);
}

/* Take the end of a block's request. @return false: it is still under way. */
static bool settle(struct block *block)
{
    struct capstan_request *request = block->request;

    if (request == NULL || request->state != IO_DONE)
        return request == NULL;
    if (request->rc != 0)
        block->eof = 0;
    else if (request->has_eof)
        block->eof = least(block->eof, request->eof);
    count_used(block, request->total - least(request->total, request->moved));
    free(request);
    block->request = NULL;
    return true;
}

/* Free a block, or mark it if its request is under way. */
static void drop(struct block *block)
{
    struct block_cache *cache = &block->file->session->blocks;

    block->is_dropped = true;
    if (!settle(block))
        return;
    DL_DELETE(cache->used, block);
    cache->nused--;
    block->file->nblocks--;
    cache->nresident -= block->kind == BLOCK_RESIDENT;
    block->file->nresident -= block->kind == BLOCK_RESIDENT;
    if (cache->nspares == SPARES_MAX) {
        free(block);
        return;
    }
    LL_PREPEND(cache->spares, block);
    cache->nspares++;
}

/* Drop the oldest idle block if there are too many. @return false: none is idle. */
static bool make_room(const struct capstan_file *file, enum block_kind kind)
{
    const struct block_cache *cache = &file->session->blocks;
    bool is_own = file->nblocks - file->nresident == FILE_BLOCKS_MAX;
    struct block *block, *oldest = NULL;

    if (kind == BLOCK_RESIDENT)
        return cache->nresident < BLOCKS_RESIDENT_MAX;
    if (!is_own && cache->nused - cache->nresident < SESSION_BLOCKS_MAX)
        return true;
    DL_FOREACH (cache->used, block)
        if ((!is_own || block->file == file) && block->kind != BLOCK_RESIDENT &&
            settle(block))
            oldest = block;
    if (oldest != NULL)
        drop(oldest);
    return oldest != NULL;
}

/* @return NULL without room or memory. */
static struct block *create(struct capstan_file *file, const struct run *run,
                            enum block_kind kind)
{
    struct block_cache *cache = &file->session->blocks;
    struct block *block;

    if (!make_room(file, kind))
        return NULL;
    block = cache->spares;
    if (block != NULL) {
        cache->spares = block->next;
        cache->nspares--;
    } else if ((block = malloc(sizeof(*block) + BLOCK_BYTES)) == NULL) {
        return NULL;
    }
    *block = (struct block){.file = file,
                            .run = *run,
                            .nplanes = 1,
                            .kind = kind,
                            .eof = UINT64_MAX,
                            .sent_ns = file->session->left_ns,
                            .is_sealed = inode_is_frozen(&file->inode)};
    DL_PREPEND(cache->used, block);
    cache->nused++;
    file->nblocks++;
    cache->nresident += kind == BLOCK_RESIDENT;
    file->nresident += kind == BLOCK_RESIDENT;
    return block;
}

/* A session's writes do not wait for its own leases. */
static bool is_writing(const struct capstan_session *session, uint64_t ino)
{
    const struct capstan_request *request;

    DL_FOREACH (session->requests, request)
        if (request->is_write && request->file->inode.ino == ino)
            return true;
    return false;
}

static bool start(struct block *block)
{
    struct capstan_run planes[PLANES_MAX];
    struct capstan_file *file = block->file;
    struct run run = block->run;

    for (uint64_t i = 0; i < block->nplanes; i++) {
        planes[i] =
            (struct capstan_run){.offset = run.offset,
                                 .length = run.length,
                                 .stride = run.stride,
                                 .count = run.count,
                                 .memory = block->memory + i * run_bytes(&run),
                                 .mem_stride = (int64_t)run.length};
        block->columns |= columns_of(file, &run);
        run.offset += block->distance;
    }
    if (cli_read_block(file, planes, block->nplanes, block, &block->request) !=
        0) {
        drop(block);
        return false;
    }
    file->session->blocks.unused[block->kind] +=
        block->nplanes * run_bytes(&run);
    return true;
}

bool blocks_fetch(struct capstan_file *file, const struct run *run,
                  enum block_kind kind)
{
    struct block *block;

    /* A repository is not asked for guesses, only for what a pattern predicts. */
    if (kind != BLOCK_AHEAD && file->inode.state == INODE_ABSENT &&
        !inode_is_coded(&file->inode))
        return false;
    return !is_writing(file->session, file->inode.ino) &&
           (block = create(file, run, kind)) != NULL && start(block);
}

bool blocks_fetch_crop(struct capstan_file *file, const struct crop *crop)
{
    const struct run run = {.offset = crop->plane.offset,
                            .length = crop->plane.length,
                            .stride = crop->plane.stride,
                            .count = crop->plane.nrows};
    struct block *block;

    static_assert(CROP_PLANE_MAX <= BLOCK_BYTES, "a block holds any plane");
    if (is_writing(file->session, file->inode.ino) ||
        (block = create(file, &run, BLOCK_AHEAD)) == NULL)
        return false;
    block->nplanes =
        least(least(crop->nplanes, PLANES_MAX), BLOCK_BYTES / run_bytes(&run));
    block->distance = crop->distance;
    return start(block);
}

void blocks_put(struct capstan_file *file, const void *bytes, size_t length)
{
    struct block *block =
        create(file, &(struct run){.length = length, .count = 1}, BLOCK_AHEAD);

    if (block == NULL)
        return;
    memcpy(block->memory, bytes, length);
    block->eof = length;
}

/*
 * Lookups.
 */

/* Return how many adjacent bytes a block covers from an offset on, and where. */
static uint64_t covered(const struct block *block, uint64_t offset,
                        uint64_t *at_out)
{
    const struct run *run = &block->run;
    uint64_t within = offset - run->offset, plane = 0, record = 0;

    if (offset < run->offset || offset >= block_end(block))
        return 0;
    if (block->nplanes > 1) {
        plane = within / block->distance;
        within %= block->distance;
    }
    if (run->count > 1) {
        record = within / run->stride;
        within %= run->stride;
    }
    if (record >= run->count)
        return 0;
    *at_out = (plane * run->count + record) * run->length + within;
    return within < run->length ? run->length - within : 0;
}

/* Find the block that has a read's first byte. A record must hold all of the read,
 * since no block follows it. */
static struct block *find(const struct capstan_file *file, uint64_t offset,
                          uint64_t length)
{
    struct capstan_session *session = file->session;
    struct block *block, *next;
    uint64_t at;

    if (file->nblocks == 0)
        return NULL;
    DL_FOREACH_SAFE (session->blocks.used, block, next) {
        if (block->file != file)
            continue;
        if (block->is_dropped ||
            (settle(block) && block->eof == 0 &&
             session->left_ns >= block->sent_ns + FAILED_NS))
            drop(block);
        else if (covered(block, offset, &at) >=
                 (block->run.count > 1 ? length : 1))
            return block;
    }
    return NULL;
}

uint64_t blocks_next(struct capstan_file *file, uint64_t offset,
                     uint64_t length)
{
    const struct block *block = find(file, offset, length);

    if (block == NULL)
        return 0;
    if (block->eof <= block_end(block))
        return UINT64_MAX;
    return block->run.count == 1 ? run_end(&block->run)
                                 : last_plane(block) + block->run.offset +
                                       block->run.count * block->run.stride;
}

/*
 * Reads.
 */

/*
 * True if the leases of these columns lasted when the read began. Otherwise the
 * read is to renew them, or the block is dropped.
 */
static bool check_leases(struct block *block, uint64_t columns,
                         struct capstan_request *request)
{
    for (; columns != 0 && !block->is_sealed; columns &= columns - 1) {
        const struct block_lease *lease =
            &block->leases[__builtin_ctzll(columns)];

        if (request->began_ns < lease->until_ns)
            continue;
        if (lease->version != 0)
            request->lease = PROTO_LEASE_IF_FREE;
        else
            drop(block);
        return false;
    }
    return true;
}

/* Renew the expired lease of a piece's only column, once for each read. */
static void start_renewal(struct block *block, const struct run *piece,
                          const struct capstan_request *request)
{
    uint64_t columns = columns_of(block->file, piece);
    const struct block_lease *lease = &block->leases[__builtin_ctzll(columns)];
    const struct capstan_run byte = {.offset = piece->offset,
                                     .length = 1,
                                     .count = 1,
                                     .memory = &block->renewal};

    if ((columns & (columns - 1)) != 0 || lease->version == 0 ||
        request->began_ns < lease->until_ns ||
        request->began_ns <= block->sent_ns || run_end(piece) > block->eof)
        return;
    block->sent_ns = request->session->left_ns;
    cli_read_block(block->file, &byte, 1, block, &block->request);
}

/* Copy the first bytes of `rest` from a block, and advance it. */
static enum blocks_answer take(struct block *block, struct run *rest,
                               struct capstan_request *request)
{
    struct capstan_session *session = request->session;
    struct run piece = *rest;
    uint64_t at = 0, columns;

    piece.length = least(rest->length, covered(block, rest->offset, &at));
    columns = columns_of(block->file, &piece);
    if (request->total > REREAD_MAX && !block->is_sealed && settle(block))
        start_renewal(block, &piece, request);
    if (!settle(block)) {
        bool needs_others = block->columns != columns;

        if (session->will_ask !=
            NULL) /* the block's request is this read's now */
            session->will_ask();
        request->wait_ns =
            block->sent_ns + (needs_others ? PROTO_LEASE_NS : WAIT_NS);
        return session->left_ns < request->wait_ns ? BLOCKS_WAIT
                                                   : BLOCKS_MISSED;
    }
    if (run_end(&piece) > block->eof || !check_leases(block, columns, request))
        return BLOCKS_MISSED;
    copy_bytes((void *)(uintptr_t)rest->mem, block->memory + at, piece.length);
    if (piece.length == rest->length)
        count_used(block, greatest(io_request_bytes(request), BLOCK_HIT_BYTES));
    DL_DELETE(session->blocks.used, block);
    DL_PREPEND(session->blocks.used, block);
    rest->offset += piece.length;
    rest->mem += piece.length;
    rest->length -= piece.length;
    return BLOCKS_TAKEN;
}

/* Cut `rest` at the file's end, and copy it if the open has brought all of it. */
static void take_leased(const struct cli_found *leased, struct run *rest)
{
    rest->length = split_bytes_below(rest, 1, leased_size(leased));
    if (rest->length == 0 || run_end(rest) > leased->data_len)
        return;
    copy_bytes((void *)(uintptr_t)rest->mem,
               (const char *)leased->data + rest->offset, rest->length);
    rest->length = 0;
}

enum blocks_answer blocks_read(struct capstan_request *request)
{
    const struct cli_found *leased =
        leased_files_find(request->session, request->file->inode.ino);
    enum blocks_answer answer = BLOCKS_TAKEN;
    struct run rest = request->runs[0];

    if (request->is_sealed)
        rest.length = split_bytes_below(&rest, 1, request->eof);
    if (leased != NULL && rest.length > 0)
        take_leased(leased, &rest);
    while (rest.length > 0 && answer == BLOCKS_TAKEN) {
        struct block *block = find(request->file, rest.offset, rest.length);

        answer = block != NULL ? take(block, &rest, request) : BLOCKS_MISSED;
    }
    if (leased != NULL && answer == BLOCKS_TAKEN) {
        request->has_eof = true;
        request->eof = leased_size(leased);
    }
    return answer;
}

/* Answers can arrive in any order. An old one drops newer blocks needlessly. */
void blocks_renew(const struct capstan_request *request, unsigned column,
                  uint64_t version)
{
    uint64_t until_ns = request->began_ns + PROTO_LEASE_NS;
    struct block *block;

    DL_FOREACH (request->session->blocks.used, block) {
        struct block_lease *lease = &block->leases[column];

        if (block->file != request->file)
            continue;
        if (block == request->block && lease->until_ns == 0)
            *lease = (struct block_lease){version, until_ns};
        else if (lease->version != 0 && lease->version != version)
            block->is_dropped = true;
        else if (lease->version != 0 && lease->until_ns < until_ns)
            lease->until_ns = until_ns;
    }
}

/*
 * Ends.
 */

void blocks_drop_behind(struct capstan_file *file, uint64_t end)
{
    struct block *block = find(file, end - 1, 1);

    if (block != NULL && block->kind != BLOCK_RESIDENT &&
        block_end(block) == end)
        drop(block);
}

void blocks_drop(struct capstan_session *session, uint64_t ino)
{
    struct block *block, *next;

    DL_FOREACH_SAFE (session->blocks.used, block, next)
        if (block->file->inode.ino == ino)
            drop(block);
}

static struct block *first_of(const struct capstan_file *file)
{
    struct block *block;

    LL_SEARCH_SCALAR(file->session->blocks.used, block, file, file);
    return block;
}

/* After a fork the requests are the parent's: the session's end frees them. */
void blocks_close(struct capstan_file *file)
{
    struct capstan_session *session = file->session;
    uint64_t until_ns = session->left_ns + CLOSE_NS;

    while (file->nblocks > 0) {
        struct block *block = first_of(file);

        if (!settle(block) && !cli_is_ours(session))
            block->request = NULL;
        else if (!settle(block) && (clock_now(session->clock) >= until_ns ||
                                    block->request->state == IO_WANT ||
                                    block->request->state == IO_PULL))
            cli_request_stop(block->request);
        if (settle(block))
            drop(block);
        else
            cli_turn(session, until_ns);
    }
}

void blocks_abandon(struct capstan_session *session)
{
    struct block_cache *cache = &session->blocks;
    struct block *block, *next;

    DL_FOREACH_SAFE (cache->used, block, next) {
        if (block->request != NULL && cli_is_ours(session))
            cli_request_stop(block->request);
        settle(block);
        free(block);
    }
    LL_FOREACH_SAFE (cache->spares, block, next)
        free(block);
    *cache = (struct block_cache){0};
}
