/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A ring of slots, each a buffer that is read into and then written from. The
 * slots move on in order; where an end lies in the cluster its part is a
 * request, and up to DEPTH of them are under way:
 *
 *     start a read    as long as a slot is free and the source goes on
 *     move            end the oldest read, start the write of its bytes
 *     end             end the oldest write; its slot is free again
 *
 * Here, a read or write is done when it is started. After a failure every
 * request is still ended, because its buffer is lent out until then; only the
 * first error is said.
 */
#include "tools/trees/copy.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tools/tool.h"
#include "tools/trees/file.h"

#define DEPTH 4
#define CHUNK (COPY_BUFFERS_BYTES / DEPTH)
#define PAGE 4096

struct ring {
    struct copy *copy;
    struct copy_end from, to;
    struct side_file in;
    struct output out;
    uint64_t limit; /* of a remote source: its size */
    uint64_t offset;
    bool is_over; /* the source has no more */
    size_t started, moved, ended;
    struct file_io slots[DEPTH];
};

int copy_init(struct copy *copy, struct capstan_session *session,
              struct progress *progress)
{
    void *buffers;

    memset(copy, 0, sizeof(*copy));
    if (posix_memalign(&buffers, PAGE, (size_t)DEPTH * CHUNK) != 0) {
        tool_error("copy", "%s", strerror(ENOMEM));
        return -1;
    }
    copy->session = copy->guard.session = session;
    copy->progress = progress;
    copy->buffers = buffers;
    return 0;
}

void copy_fini(struct copy *copy)
{
    free(copy->buffers);
    copy->buffers = NULL;
}

static struct side side_of(const struct ring *ring, const struct copy_end *end)
{
    return (struct side){end->is_remote ? ring->copy->session : NULL};
}

/* Say the failure of a call on one end. @return 0 or -1. */
static int check(const struct ring *ring, const struct copy_end *end, int rc)
{
    const struct side side = side_of(ring, end);

    return rc == 0 ? 0 : side_fail(&side, end->path, rc);
}

static bool may_start(const struct ring *ring)
{
    return !ring->is_over && ring->started - ring->ended < DEPTH;
}

static int start_read(struct ring *ring)
{
    struct file_io *slot = &ring->slots[ring->started % DEPTH];
    uint64_t left = ring->limit - ring->offset;

    slot->offset = ring->offset;
    slot->length = left < CHUNK ? (size_t)left : CHUNK;
    if (check(ring, &ring->from, file_start(&ring->in, slot, false)) != 0)
        return -1;
    ring->is_over = slot->length < CHUNK;
    ring->offset += slot->length;
    ring->started += slot->length > 0;
    return 0;
}

/* The oldest read becomes a write. If the file has become shorter meanwhile,
 * what was started behind its end reads nothing. */
static int move(struct ring *ring)
{
    struct file_io *slot = &ring->slots[ring->moved % DEPTH];

    if (check(ring, &ring->from, file_wait(slot)) != 0)
        return -1;
    ring->moved++;
    ring->is_over |= slot->length < CHUNK;
    return check(ring, &ring->to, file_start(&ring->out.file, slot, true));
}

static int end_write(struct ring *ring)
{
    struct file_io *slot = &ring->slots[ring->ended % DEPTH];

    if (check(ring, &ring->to, file_wait(slot)) != 0)
        return -1;
    ring->ended++;
    progress_add(ring->copy->progress, slot->length);
    return 0;
}

static int step(struct ring *ring)
{
    if (may_start(ring)) {
        size_t before = ring->started;

        if (start_read(ring) != 0)
            return -1;
        /* As many requests to read as there may be, before any is ended. */
        if (ring->from.is_remote && ring->started > before && may_start(ring))
            return 0;
    }
    if (ring->moved < ring->started)
        return move(ring);
    return ring->ended < ring->moved ? end_write(ring) : 0;
}

/* A signal may have ended the writer of a pipe too, so that the source only
 * seems to be whole. */
static int move_all(struct ring *ring)
{
    int rc = 0;

    while (rc == 0 && (!ring->is_over || ring->ended < ring->started)) {
        rc = step(ring);
        /* Written here is written. */
        while (rc == 0 && !ring->to.is_remote && ring->ended < ring->moved)
            rc = end_write(ring);
        if (rc == 0 && tool_interrupted()) {
            tool_error(ring->from.path, "interrupted");
            rc = -1;
        }
    }
    for (size_t i = 0; i < DEPTH; i++)
        file_wait(&ring->slots[i]);
    return rc;
}

static bool is_stream(const struct copy_end *end)
{
    return !end->is_remote && strcmp(end->path, "-") == 0;
}

static int open_source(struct ring *ring)
{
    const struct side side = side_of(ring, &ring->from);
    int rc = is_stream(&ring->from)
                 ? file_adopt(STDIN_FILENO, &ring->in)
                 : file_open(&side, ring->from.path, NULL, &ring->in);

    ring->limit = UINT64_MAX;
    if (rc == 0 && ring->from.is_remote)
        rc = file_size(&ring->in, &ring->limit);
    return check(ring, &ring->from, rc);
}

struct capstan_layout copy_layout(const struct copy *copy,
                                  const struct capstan_stat *source)
{
    const uint32_t mode = source->mode & 0777;

    return (struct capstan_layout){
        .stripe_size = copy->stripe_size,
        .width = copy->width,
        .mode = mode != 0 ? mode : CAPSTAN_MODE_EXACT}; /* 0 is the default */
}

static int open_destination(struct ring *ring,
                            const struct capstan_stat *source)
{
    const struct side side = side_of(ring, &ring->to);
    const struct capstan_layout layout = copy_layout(ring->copy, source);
    bool has_size = source->type == CAPSTAN_FILE && !is_stream(&ring->from);
    struct origin_guard *guard = &ring->copy->guard;
    int rc;

    if (is_stream(&ring->to))
        return check(ring, &ring->to, file_adopt(STDOUT_FILENO, &ring->out.file));
    *guard->cause = '\0';
    ring->out.guard = origins_hold_old;
    ring->out.guard_ctx = guard;
    rc = output_overwrite(&ring->out, &side, ring->to.path, &layout,
                          has_size ? source->size : UINT64_MAX);
    if (*guard->cause == '\0')
        return check(ring, &ring->to, rc);
    tool_error(ring->to.path, "%s", guard->cause);
    return -1;
}

/* @param rc  of the copy so far. */
static int close_destination(struct ring *ring, int rc)
{
    if (rc == 0)
        rc = check(ring, &ring->to, output_finish(&ring->out, false));
    if (rc == 0)
        rc = check(ring, &ring->to, output_publish(&ring->out, 0));
    output_discard(&ring->out);
    origins_drop(&ring->copy->guard);
    return rc;
}

int copy_bytes(struct copy *copy, const void *bytes, struct copy_end to,
               const struct capstan_stat *source)
{
    struct ring ring = {
        .copy = copy, .from.path = "", .to = to, .out.file = FILE_CLOSED};
    int rc = open_destination(&ring, source);

    if (rc == 0)
        rc = check(&ring, &to, file_write(&ring.out.file, 0, bytes, source->size));
    progress_add(copy->progress, rc == 0 ? source->size : 0);
    return close_destination(&ring, rc);
}

int copy_file(struct copy *copy, struct copy_end from, struct copy_end to,
              const struct capstan_stat *source)
{
    struct ring ring = {
        .copy = copy, .from = from, .to = to, .out.file = FILE_CLOSED};
    int rc;

    for (size_t i = 0; i < DEPTH; i++)
        ring.slots[i].bytes = copy->buffers + i * CHUNK;
    rc = open_source(&ring);
    if (rc == 0)
        rc = open_destination(&ring, source);
    if (rc == 0)
        rc = move_all(&ring);
    rc = close_destination(&ring, rc);
    file_close(&ring.in);
    return rc;
}
