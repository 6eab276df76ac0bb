/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Copies a file through a ring of buffers. Each slot is read into and then
 * written from, in order. Reads and writes in the cluster are asynchronous
 * requests, of which up to DEPTH are in flight:
 *
 *     start a read    as long as a slot is free and the source goes on
 *     move            end the oldest read, start the write of its bytes
 *     end             end the oldest write; its slot is free again
 *
 * Elsewhere, a read or write is done when it is started. S3 may take minutes
 * for that, so its ring has one slot. After a failure every request is still
 * ended, because its buffer is lent out until then; the first error stays.
 *
 * The first block of zeros raises the question whether the source is sparse. If
 * it is, zeros are not written from then on, and holes are not read.
 */
#include "transfer/copy/copy.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "transfer/fs/directory.h"
#include "transfer/fs/holes.h"
#include "console/tool.h"

#define DEPTH 4
#define CHUNK (4u << 20)

struct ring {
    struct copier *copier;
    struct copy *copy;
    size_t chunk, depth;
    uint64_t limit; /* the source's size; UINT64_MAX: not known */
    uint64_t offset;
    uint64_t moved_to;  /* the end of the last chunk that was moved */
    bool is_in_zeros;   /* that chunk ends in a block of zeros */
    bool is_over;       /* the source has no more */
    bool may_be_sparse; /* holes could be kept, and no zeros were seen yet */
    size_t started, moved, ended;
    struct fs_io slots[DEPTH];
    struct fs_io reads[DEPTH]; /* the parts of the slots that are read */
};

void copier_fini(struct copier *copier)
{
    free(copier->buffers);
    free(copier->batch);
}

static int blame(struct copier *copier, struct fs *repo, int rc)
{
    if (rc != 0)
        copier->failed = repo;
    return rc;
}

int copier_reserve(struct copier *copier, size_t size)
{
    if (copier->buffers_size < size) {
        free(copier->buffers);
        copier->buffers = mem_pages(size);
        copier->buffers_size = copier->buffers != NULL ? size : 0;
    }
    return copier->buffers != NULL ? 0 : -ENOMEM;
}

static size_t length_at(const struct ring *ring, uint64_t offset)
{
    return ring->limit - offset < ring->chunk ? (size_t)(ring->limit - offset)
                                              : ring->chunk;
}

static bool may_start(const struct ring *ring)
{
    return !ring->is_over && ring->started - ring->ended < ring->depth;
}

/* Go on behind a hole of the source. The cluster is asked only after a chunk that
 * ends in zeros. A filter gets whole chunks. */
static void skip_hole(struct ring *ring)
{
    struct copier *copier = ring->copier;
    const struct fs_commit *commit = &ring->copy->commit;
    uint64_t length;

    if (ring->offset > 0 && ring->offset < commit->begin)
        length = commit->begin - ring->offset;
    else if (commit->end != 0 && ring->offset >= commit->end)
        length = ring->limit - 1 - ring->offset;
    else if (commit->end == 0 &&
             (copier->from->session == NULL || ring->is_in_zeros))
        length = directory_skip_hole(copier->from, ring->offset, ring->limit) -
                 ring->offset;
    else
        return;
    if (copier->filter != NULL)
        length -= length % ring->chunk;
    if (copier->progress != NULL)
        progress_add(copier->progress, length);
    ring->offset += length;
}

/* Start to read the next chunk. An empty file has one empty chunk. */
static int start_read(struct ring *ring)
{
    size_t index = ring->started % ring->depth;
    struct fs_io *slot = &ring->slots[index], *part = &ring->reads[index];
    struct copier *copier = ring->copier;
    struct copy *copy = ring->copy;
    int rc = 0;

    if ((copy->out.is_sparse || copier->skips_holes) && copy->bytes == NULL)
        skip_hole(ring);
    slot->offset = ring->offset;
    slot->length = length_at(ring, ring->offset);
    slot->bytes = copy->bytes != NULL
                      ? (char *)(uintptr_t)copy->bytes + slot->offset
                      : copier->buffers + index * ring->chunk;
    *part = fs_commit_clip(&copy->commit, slot);
    if (copy->bytes == NULL)
        rc = copier->from->ops->read(copier->from, &copy->from, part);
    if (copy->commit.end == 0)
        slot->length = part->length;
    ring->offset += slot->length;
    ring->is_over = slot->length < ring->chunk || ring->offset == ring->limit;
    ring->started++;
    return blame(copier, copier->from, rc);
}

/* Wait for a read, and fail if the source has changed. That is checked after
 * the last chunk, and after some before it, to fail early. With
 * `reads_any_version`, a file that has shrunk just ends: reads beyond its end
 * return nothing. */
static int end_read(struct ring *ring, struct fs_io *slot)
{
    struct fs *from = ring->copier->from;
    const struct fs_entry *entry = &ring->copy->from;
    struct fs_io *part = &ring->reads[slot - ring->slots];
    size_t asked = part->length;
    int rc = from->ops->wait(from, entry->key, part);

    fs_commit_fill(&ring->copy->commit, slot);
    slot->length -= asked - part->length;
    ring->is_over |= slot->length < ring->chunk;
    if (rc != 0 || from->reads_any_version)
        return rc;
    if (slot->length < length_at(ring, slot->offset))
        return fs_fail_changed(from, entry->key);
    return slot->offset + slot->length == ring->limit ||
                   (ring->moved + 1) % ring->depth == 0
               ? fs_commit_check(from, entry, &ring->copy->commit)
               : 0;
}

/* Account for a chunk that was read, and for the hole before it. */
static void take_chunk(struct ring *ring, const struct fs_io *slot)
{
    uint64_t hole = slot->offset - ring->moved_to;
    uint32_t *crc = &ring->copy->crc;

    if (ring->copier->is_summing && hole > 0)
        *crc = crc32c_join(*crc, crc32c_zeros(hole), hole);
    if (ring->copier->is_summing)
        fs_sum_chunk(crc, slot->offset, slot->bytes, slot->length);
    ring->moved++;
    ring->moved_to = slot->offset + slot->length;
    ring->is_in_zeros = holes_may_follow(slot->bytes, slot->length);
}

static int move(struct ring *ring)
{
    struct fs_io *slot = &ring->slots[ring->moved % ring->depth];
    struct copier *copier = ring->copier;
    int rc = ring->copy->bytes == NULL ? end_read(ring, slot) : 0;

    if (rc != 0)
        return blame(copier, copier->from, rc);
    take_chunk(ring, slot);
    if (copier->filter != NULL && (rc = copier->filter(copier->ctx, slot)) != 0)
        return rc == FS_SKIP ? 0 : blame(copier, copier->from, rc);
    if (ring->may_be_sparse && holes_are_possible(slot->bytes, slot->length)) {
        ring->may_be_sparse = false;
        ring->copy->out.is_sparse =
            directory_takes_holes(&ring->copy->out) &&
            directory_is_sparse(copier->from, &ring->copy->from);
    }
    return blame(copier, copier->to,
                 copier->to->ops->write(copier->to, &ring->copy->out, slot));
}

static int end_write(struct ring *ring)
{
    struct fs_io *slot = &ring->slots[ring->ended++ % ring->depth];
    struct copier *copier = ring->copier;
    size_t length = slot->length; /* with its holes */
    int rc = copier->to->ops->wait(copier->to, ring->copy->to, slot);

    if (rc == 0 && copier->progress != NULL)
        progress_add(copier->progress, length);
    return blame(copier, copier->to, rc);
}

static int step(struct ring *ring)
{
    if (may_start(ring)) {
        int rc = start_read(ring);
        size_t last = (ring->started - 1) % ring->depth;

        /* Start as many reads as possible before waiting for one. */
        if (rc != 0 || (ring->reads[last].request != NULL && may_start(ring)))
            return rc;
    }
    if (ring->moved < ring->started)
        return move(ring);
    return ring->ended < ring->moved ? end_write(ring) : 0;
}

/* Copy all chunks. An interrupt fails the copy even at EOF: the signal may have
 * ended the writer of a pipe too, so that the source only seems whole. */
static int move_all(struct ring *ring)
{
    struct copier *copier = ring->copier;
    int rc = 0;

    while (rc == 0 && (!ring->is_over || ring->ended < ring->started)) {
        rc = step(ring);
        while (rc == 0 && copier->to->session == NULL &&
               ring->ended < ring->moved)
            rc = end_write(ring);
        if (rc == 0 && copier->to->is_stopped != NULL &&
            copier->to->is_stopped())
            rc = blame(
                copier, copier->to,
                fs_fail(copier->to, -ECANCELED, ring->copy->to, "interrupted"));
    }
    for (size_t i = 0; i < DEPTH; i++) {
        file_wait(&ring->reads[i]);
        file_wait(&ring->slots[i]);
    }
    return rc;
}

struct capstan_layout copy_layout(const struct copier *copier,
                                  const struct copy *copy)
{
    struct capstan_layout layout = copier->layout;

    layout.mode = copy->from.mode != 0
                      ? copy->from.mode
                      : CAPSTAN_MODE_EXACT; /* 0: the default */
    if (copy->kept != NULL) /* it is private until it has its owner and group */
        layout.mode = 0600 | CAPSTAN_MODE_EXACT;
    return layout;
}

static int create(struct copier *copier, struct copy *copy)
{
    struct fs *to = copier->to;
    int rc;

    copy->out = (struct fs_output){
        .key = copy->to,
        .size = copy->from.type == FS_FILE ? copy->from.size : UINT64_MAX,
        .mtime_ns = copy->from.mtime_ns,
        .layout = copy_layout(copier, copy),
        .guard = origins_hold_old,
        .guard_ctx = &copier->guard,
        .is_sparse = copy->commit.end != 0 && !to->ops->is_flat,
        .kept = copy->kept};
    *copier->guard.cause = '\0';
    rc = to->ops->create(to, &copy->out);
    if (*copier->guard.cause != '\0')
        fs_fail(to, rc, copy->to, "%s", copier->guard.cause);
    return blame(copier, to, rc);
}

/* Set up a ring for the whole file, with its buffers. */
static int ring_init(struct ring *ring_out, struct copier *copier,
                     struct copy *copy)
{
    struct fs *from = copy->bytes == NULL ? copier->from : NULL,
              *to = copier->to;
    bool is_flat = to->ops->is_flat || (from != NULL && from->ops->is_flat);
    struct ring ring = {
        .copier = copier,
        .copy = copy,
        .chunk = is_flat ? fs_chunk_size(copy->from.size) : CHUNK,
        .depth = is_flat ? 1 : DEPTH,
        .limit = copy->from.size,
        .may_be_sparse = copier->from != NULL && !copier->from->ops->is_flat &&
                         !to->ops->is_flat && copier->filter == NULL &&
                         copy->commit.end == 0};
    size_t size = ring.chunk * ring.depth;

    if (from != NULL && !from->reads_any_version && ring.limit < size)
        size = (size_t)ring.limit + 1;
    if (from != NULL && copier_reserve(copier, size) != 0)
        return blame(copier, to,
                     fs_fail(to, -ENOMEM, copy->to, "%s", strerror(ENOMEM)));
    *ring_out = ring;
    return 0;
}

int copy_range(struct copier *copier, struct copy *copy, uint64_t offset,
               uint64_t end)
{
    struct ring ring = {.copier = NULL};
    int rc = ring_init(&ring, copier, copy);

    ring.offset = ring.moved_to = offset;
    ring.limit = end;
    ring.may_be_sparse = false;
    return rc == 0 ? move_all(&ring) : rc;
}

/* Create the output, and have the bytes moved by the delegate or the ring. */
static int fill(struct ring *ring)
{
    struct copier *copier = ring->copier;
    struct copy *copy = ring->copy;
    int rc;

    while ((rc = create(copier, copy)) == 0) {
        copy->crc = 0;
        if (copier->delegate == NULL || copy->is_local || copy->bytes != NULL ||
            (rc = copier->delegate(copier, copy)) == COPY_HERE)
            return move_all(ring);
        if (rc != COPY_AGAIN)
            break;
        copy_discard(copier, copy);
    }
    return rc;
}

int copy_stage(struct copier *copier, struct copy *copy)
{
    struct fs *from = copy->bytes == NULL ? copier->from : NULL,
              *to = copier->to;
    struct ring ring = {.copier = NULL};
    int rc = ring_init(&ring, copier, copy);

    if (rc == 0 && from != NULL)
        rc = blame(copier, from,
                   from->ops->open(from, &copy->from, &ring.limit));
    if (rc == 0 && (rc = fill(&ring)) == 0 && copy->wanted_crc != NULL &&
        copy->crc != *copy->wanted_crc)
        rc = blame(copier, copier->from,
                   fs_fail(copier->from, -EBADMSG, copy->from.key,
                           "has a wrong checksum"));
    if (rc == 0) {
        copy->out.mtime_ns =
            copy->from.mtime_ns; /* reading tells an object's */
        rc = blame(copier, to, to->ops->finish(to, &copy->out));
    }
    if (from != NULL)
        from->ops->release(from);
    return rc;
}

/* Compare ETags without their quotes, which only some servers send. */
static bool is_same_etag(const char *a, const char *b)
{
    a += *a == '"';
    b += *b == '"';
    return strcspn(a, "\"") == strcspn(b, "\"") &&
           strncmp(a, b, strcspn(a, "\"")) == 0;
}

/* Return -EEXIST if the destination has changed since it was listed: by ETag,
 * or by type, size, time and token. Not every file system keeps inode numbers. */
int copy_check(struct copier *copier, const struct copy *copy)
{
    const struct fs_entry *was = copy->there;
    struct fs_entry now = {.key = copy->to};
    struct fs *to = copier->to;
    int rc =
        was == NULL || copier->is_forced ? -ENOENT : to->ops->stat(to, &now);

    if (rc == 0 &&
        (to->ops->is_flat
             ? *was->text != '\0' && !is_same_etag(now.text, was->text)
             : now.type != was->type || now.size != was->size ||
                   now.mtime_ns != was->mtime_ns ||
                   (now.type == FS_FILE && now.token != was->token)))
        rc = fs_fail(to, -EEXIST, copy->to, "has changed meanwhile");
    return blame(copier, to, rc == -ENOENT ? 0 : rc);
}

struct origin_victim copy_victim(const struct copier *copier,
                                 const struct fs_entry *there, char *path)
{
    const struct fs *to = copier->to;

    snprintf(path, 2 * (size_t)PATH_MAX, "%s/%s", to->top, there->key);
    return (struct origin_victim){.path = path,
                                  .etag = to->ops->is_flat ? there->text : NULL,
                                  .is_in_cluster = to->session != NULL,
                                  .ino = there->ino,
                                  .size = there->size,
                                  .mtime_ns = there->mtime_ns};
}

static int hold(struct copier *copier, const struct fs_entry *there)
{
    struct origin_victim victim;
    char path[2 * PATH_MAX];
    int rc;

    if (there == NULL || there->type != FS_FILE)
        return 0;
    victim = copy_victim(copier, there, path);
    rc = origins_hold(&copier->guard, &victim);
    return rc == 0
               ? 0
               : fs_fail(copier->to, rc, there->key, "%s", copier->guard.cause);
}

/* Fetch the old file's dependents, check that it is unchanged, and give the
 * copy its name. S3 checks the ETag itself, in the same step. */
int copy_publish(struct copier *copier, struct copy *copy)
{
    const struct fs_entry *there = copy->there;
    struct fs *to = copier->to;
    bool is_tagged = there != NULL && to->ops->is_flat && *there->text != '\0';
    int rc = hold(copier, there);

    if (rc == 0 && !is_tagged)
        rc = copy_check(copier, copy);
    if (rc == 0 && copier->announce != NULL)
        copier->announce(copier->ctx, copy);
    if (rc == 0 && copy->from.type == FS_SYMLINK)
        rc = to->ops->make(to, &copy->from);
    else if (rc == 0)
        rc = to->ops->publish(to, &copy->out,
                              copier->is_forced ? NULL
                              : there == NULL   ? ""
                              : is_tagged       ? there->text
                                                : NULL);
    origins_drop(&copier->guard);
    return blame(copier, to, rc);
}

void copy_discard(struct copier *copier, struct copy *copy)
{
    if (copy->out.state != NULL)
        copier->to->ops->discard(copier->to, &copy->out);
    origins_drop(&copier->guard);
}

int copy_file(struct copier *copier, struct copy *copy)
{
    int rc = copy_stage(copier, copy);

    if (rc == 0)
        rc = copy_publish(copier, copy);
    copy_discard(copier, copy);
    return rc;
}

int copy_within_s3(struct fs *repo, const struct fs_entry *from, const char *to)
{
    struct copier copier = {.to = repo, .is_forced = true};
    struct copy copy = {.from = *from, .to = to};
    int rc = fs_s3_copy(repo, from, to);

    /* A store that cannot copy by itself gets the bytes from here. */
    if ((rc != -EIO && rc != -EPROTO) ||
        (copier.from = fs_s3_clone(repo)) == NULL)
        return rc;
    if ((rc = copy_file(&copier, &copy)) != 0 && copier.failed != repo)
        memcpy(repo->error, copier.failed->error, sizeof(repo->error));
    fs_close(copier.from);
    copier_fini(&copier);
    return rc;
}

int copy_fetch_dependents(struct copier *copier, const struct fs_entry *there)
{
    int rc = hold(copier, there);

    origins_drop(&copier->guard);
    return blame(copier, copier->to, rc);
}

int copy_remove(struct copier *copier, const struct copy *copy)
{
    int rc = hold(copier, copy->there);

    if (rc == 0 && copier->announce != NULL)
        copier->announce(copier->ctx, copy);
    if (rc == 0)
        rc = copier->to->ops->remove(copier->to, copy->there);
    origins_drop(&copier->guard);
    return blame(copier, copier->to, rc);
}
