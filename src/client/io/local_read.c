/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A list is read in two passes. The first takes the pieces that are in memory, and has
 * the disk start on all others. The second waits for those.
 */
#include "client/io/local_read.h"

#include "base/node_cache.h"
#include "base/number.h"
#include "client/io/open_file.h"
#include "client/seek.h"

#include <libgen.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdlib.h>

/* A piece costs a system call. Servers sieve long lists of tiny ones, which is faster. */
constexpr uint64_t FEW_PIECES = 32;
constexpr uint64_t TINY_BYTES = 512;

void local_read_open(struct capstan_session *session, const char *file)
{
    char *whole = cli_seek_path(file), path[PATH_MAX];

    if (whole == nullptr)
        return;
    node_cache_path(dirname(whole), path);
    node_cache_open(path, false, &session->node_cache);
    free(whole);
}

static const struct node_cache_entry *entry_of(const struct capstan_file *file)
{
    return node_cache_find(file->session->node_cache,
                           file->session->cluster->id, file->inode.ino,
                           file->inode.size);
}

static bool are_tiny(const struct capstan_request *request)
{
    uint64_t count = 0;

    for (size_t i = 0; i < request->nruns; i++)
        count += request->runs[i].count;
    return count > FEW_PIECES && request->total / count < TINY_BYTES;
}

/* True if the file has come with its open. */
static bool is_at_hand(const struct capstan_file *file)
{
    return file->nblocks > 0 && file->inode.size <= CLI_AHEAD_MAX;
}

/* @return as node_cache_read(); -EAGAIN only after the last piece. */
static int read_runs(const struct capstan_request *request,
                     const struct node_cache_entry *entry, bool may_wait)
{
    const struct run *run = request->runs, *end = run + request->nruns;
    bool is_cold = false;

    for (uint64_t i = 0; run < end;
         i = i + 1 < run->count ? i + 1 : (run++, 0)) {
        uint64_t offset = least(run->offset + i * run->stride, entry->size);
        const struct node_cache_piece piece = {
            .entry = entry,
            .offset = offset,
            .length = least(run->length, entry->size - offset),
            .memory =
                (char *)(uintptr_t)run->mem + (int64_t)i * run->mem_stride};
        int rc =
            node_cache_read(request->session->node_cache, &piece, may_wait);

        if (rc == -ENODATA)
            return rc;
        is_cold |= rc != 0;
    }
    return is_cold ? -EAGAIN : 0;
}

bool local_read_request(const struct capstan_request *request)
{
    struct node_cache *cache = request->session->node_cache;
    const struct node_cache_entry *entry;
    uint64_t bytes;
    int rc;

    if (cache == nullptr || !request->is_sealed || request->block != nullptr ||
        request->file->turn != 0 || is_at_hand(request->file) ||
        are_tiny(request))
        return false;
    bytes = io_request_bytes(request);
    cache->head->asked_bytes += bytes;
    if ((entry = entry_of(request->file)) == nullptr)
        return false;
    if ((rc = read_runs(request, entry, false)) == -EAGAIN)
        rc = read_runs(request, entry, true);
    if (rc == 0)
        cache->head->local_bytes += bytes;
    return rc == 0;
}

static int read_piece(struct capstan_gather *gather, size_t i, bool may_wait)
{
    const struct capstan_piece *given = &gather->pieces[i];
    const struct capstan_piece_sum *sum =
        gather->sums != nullptr && gather->sums[i].length > 0 ? &gather->sums[i]
                                                              : nullptr;
    const struct node_cache_piece piece = {entry_of(given->file),
                                           given->offset,
                                           given->length,
                                           given->memory,
                                           sum != nullptr ? &sum->crc32c
                                                          : nullptr,
                                           sum != nullptr ? sum->length : 0};
    int rc =
        piece.entry != nullptr
            ? node_cache_read(gather->session->node_cache, &piece, may_wait)
            : -ENODATA;

    gather->is_local[i] = rc == 0;
    return rc;
}

void local_read_gather(struct capstan_gather *gather)
{
    struct node_cache *cache = gather->session->node_cache;
    uint64_t asked = 0, found = 0;
    bool is_cold = false;

    if (cache == nullptr || gather->attempt != nullptr)
        return;
    for (size_t i = 0; i < gather->npieces; i++)
        if (inode_is_frozen(&gather->pieces[i].file->inode))
            is_cold |= read_piece(gather, i, false) == -EAGAIN;
    for (size_t i = 0; i < gather->npieces; i++) {
        if (!inode_is_frozen(&gather->pieces[i].file->inode))
            continue;
        if (is_cold && !gather->is_local[i])
            read_piece(gather, i, true);
        asked += gather->pieces[i].length;
        found += gather->is_local[i] ? gather->pieces[i].length : 0;
    }
    cache->head->asked_bytes += asked;
    cache->head->local_bytes += found;
}

uint64_t local_read_take_count(struct capstan_session *session)
{
    struct node_cache *cache = session->node_cache;

    if (cache == nullptr)
        return 0;
    cache->taken_bytes += atomic_exchange(&cache->head->local_bytes, 0);
    return cache->taken_bytes;
}
