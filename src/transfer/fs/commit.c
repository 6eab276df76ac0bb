/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A save erases the older record, writes beside the last commit, and then writes
 * a newer record. Only those two states of the other record excuse a change of
 * the file. A first commit excuses none: a file that is written anew from its
 * start can have the same record with other data.
 */
#include "transfer/fs/commit.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define INDEX_MAX (100u << 20)

static bool read_at(struct fs *repo, struct fs_entry entry, struct fs_io io)
{
    size_t length = io.length;

    return repo->ops->read(repo, &entry, &io) == 0 &&
           repo->ops->wait(repo, entry.key, &io) == 0 && io.length == length;
}

static bool read_head(struct fs *repo, const struct fs_entry *entry,
                      char head[2][CHECKPOINT_RECORD])
{
    return read_at(
        repo, *entry,
        (struct fs_io){.bytes = (char *)head, .length = CHECKPOINT_BEGIN});
}

/* Find where a record's data begin. @return 0 if its index is not whole. */
static uint64_t find_begin(struct fs *repo, const struct fs_entry *entry,
                           const struct commit_record *record)
{
    struct fs_io io = {.offset = record->at, .length = record->length};
    uint64_t begin = 0;

    if (record->at > entry->size || record->length > entry->size - record->at ||
        record->length > INDEX_MAX ||
        (io.bytes = calloc(1, io.length + 1)) == NULL)
        return 0;
    if (read_at(repo, *entry, io) &&
        crc32_ieee(0, io.bytes, io.length) == record->index_crc)
        sscanf(io.bytes, "{\"begin\": %19" SCNu64, &begin);
    free(io.bytes);
    return begin >= CHECKPOINT_BEGIN && begin <= record->at ? begin : 0;
}

struct fs_commit fs_commit_find(struct fs *repo, const struct fs_entry *entry,
                                bool is_any)
{
    struct commit_record last = {.generation = 0};
    struct fs_commit commit = {.end = 0};
    char head[2][CHECKPOINT_RECORD];
    uint64_t size;

    if (entry->size <= CHECKPOINT_BEGIN ||
        repo->ops->open(repo, entry, &size) != 0)
        return commit;
    if (read_head(repo, entry, head)) {
        commit.slot = commit_record_decode(head[1]).generation >
                      commit_record_decode(head[0]).generation;
        memcpy(commit.record, head[commit.slot], sizeof(commit.record));
        last = commit_record_decode(commit.record);
    }
    commit.outlives_save =
        last.generation > 1 && last.erases == CHECKPOINT_ERASES;
    if (last.generation > 0 &&
        (commit.begin = find_begin(repo, entry, &last)) != 0 &&
        (is_any ? fs_commit_check(repo, entry, &commit)
                : repo->ops->check(repo, entry)) == 0)
        commit.end = last.at + last.length;
    repo->ops->release(repo);
    return commit.end != 0 ? commit : (struct fs_commit){.end = 0};
}

bool fs_commit_is_pending(struct fs *repo, const struct fs_entry *entry)
{
    static const char zeros[CHECKPOINT_BEGIN];
    char head[2][CHECKPOINT_RECORD];
    uint64_t size;
    bool is_pending = entry->size > CHECKPOINT_BEGIN &&
                      repo->ops->open(repo, entry, &size) == 0 &&
                      read_head(repo, entry, head) &&
                      memcmp(head, zeros, sizeof(head)) == 0;

    repo->ops->release(repo);
    return is_pending || entry->size == 0;
}

int fs_commit_check(struct fs *repo, const struct fs_entry *entry,
                    const struct fs_commit *commit)
{
    int rc = repo->ops->check(repo, entry);
    char head[2][CHECKPOINT_RECORD];
    struct commit_record other;

    if (rc != -ESTALE || !commit->outlives_save ||
        !read_head(repo, entry, head) ||
        memcmp(head[commit->slot], commit->record, sizeof(commit->record)) != 0)
        return rc;
    other = commit_record_decode(head[1 - commit->slot]);
    if (other.generation == 0)
        return 0;
    return other.erases == CHECKPOINT_ERASES &&
                   other.generation >
                       commit_record_decode(commit->record).generation
               ? 0
               : rc;
}

struct fs_io fs_commit_clip(const struct fs_commit *commit,
                            const struct fs_io *chunk)
{
    uint64_t first = chunk->offset, end = first + chunk->length;

    if (commit->end == 0)
        return *chunk;
    first = first > commit->begin ? first : commit->begin;
    end = end < commit->end ? end : commit->end;
    if (first >= end)
        first = end = chunk->offset;
    return (struct fs_io){.bytes = chunk->bytes + (first - chunk->offset),
                          .offset = first,
                          .length = end - first};
}

void fs_commit_fill(const struct fs_commit *commit, const struct fs_io *chunk)
{
    struct fs_io part = fs_commit_clip(commit, chunk);
    size_t before = part.offset - chunk->offset;

    if (commit->end == 0)
        return;
    memset(chunk->bytes, 0, before);
    memset(part.bytes + part.length, 0, chunk->length - before - part.length);
    if (chunk->offset == 0)
        memcpy(chunk->bytes + (size_t)commit->slot * CHECKPOINT_RECORD,
               commit->record, sizeof(commit->record));
}

struct sum {
    struct fs *repo;
    struct fs_commit commit;
    uint32_t *crc;
};

static int sum_chunk(void *ctx, uint64_t offset, const void *bytes,
                     size_t length)
{
    struct sum *sum = ctx;
    const struct fs_io chunk = {sum->repo->buffer, offset, length, NULL};

    fs_commit_fill(&sum->commit, &chunk);
    return fs_sum_chunk(sum->crc, offset, chunk.bytes, length);
}

int fs_commit_sum(struct fs *repo, struct fs_entry *entry,
                  const struct fs_commit *commit, uint32_t *crc_out)
{
    return fs_stream(repo, entry, sum_chunk,
                     &(struct sum){repo, *commit, crc_out});
}
