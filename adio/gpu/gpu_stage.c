/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The runs of an access are cut into chunks, in the order of the file. A chunk
 * has the same runs over packed host memory. So the bytes that a short read
 * brought are the first ones of its chunk, and only those go to the GPU.
 *
 * Copies follow the work that the default stream had at the call. A nonblocking
 * access polls for the end of that work, and makes no copy until then.
 *
 * Possible failure modes are: no memory; a copy or a transfer that fails. No
 * further chunk is started then, and those under way are waited for.
 */
#include "gpu_stage.h"

#include "gpu_buffers.h"

#include "adio/coll/coll.h"
#include "adio/common/mpi_wait.h"
#include "base/mem.h"
#include "base/number.h"

#include <errno.h>
#include <stdio.h>

#define CHUNKS 4u /* of an independent access; a collective has two */
#define STREAM_MIN (64u << 10) /* a shorter blocking access makes no stream */

/* A place in a list of runs. */
struct cursor {
    size_t index;
    uint64_t within; /* bytes of that run */
};

struct chunk {
    struct cursor start;
    struct run_list list; /* over host */
    uint8_t *host;
    struct adio_io *io; /* its transfer, in an independent access */
};

struct gpu_stage {
    struct adio_file *adio;
    enum coll_verb verb;
    struct gpu_memory memory;
    struct run_list list; /* over the GPU's memory */
    struct cursor next;
    uint64_t chunk_bytes;
    struct chunk chunks[CHUNKS];
    unsigned turn;    /* the oldest chunk that is on its way */
    unsigned nmoving; /* chunks with a transfer, from that one on */
    uint64_t bytes;   /* moved so far */
    bool is_chunked;
    bool is_held; /* behind the default stream */
    bool has_gap; /* a transfer has failed, so later ones do not count */
    struct adio_error error;
};

/* Take the next whole blocks, or part of one, of at most `room` bytes. */
static struct run take(const struct run_list *list, struct cursor *at,
                       uint64_t room)
{
    const struct run *run = &list->runs[at->index];
    uint64_t block = at->within / run->length;
    uint64_t skip = at->within % run->length;
    struct run part = {
        .offset = run->offset + block * run->stride + skip,
        .mem = run->mem + block * (uint64_t)run->mem_stride + skip,
        .length = least(run->length - skip, room),
        .count = 1,
    };

    if (part.length == run->length)
        part.count = least(run->count - block, room / run->length);
    if (part.count > 1) {
        part.stride = run->stride;
        part.mem_stride = run->mem_stride;
    }
    at->within += run_bytes(&part);
    if (at->within == run_bytes(run))
        *at = (struct cursor){.index = at->index + 1};
    return part;
}

/* Copy a chunk's first bytes to or from the GPU, merging adjacent blocks. */
static void copy(struct gpu_stage *stage, const struct chunk *chunk,
                 uint64_t bytes)
{
    bool is_to_gpu = stage->verb == COLL_READ;
    struct cursor at = chunk->start;
    const char *cause = NULL, *late;
    struct run open = {0};
    uint64_t done = 0;

    while (done < bytes && cause == NULL) {
        struct run part = take(&stage->list, &at, bytes - done);

        if (part.mem_stride == (int64_t)part.length)
            part = (struct run){
                .mem = part.mem, .length = run_bytes(&part), .count = 1};
        if (open.count == 1 && part.count == 1 &&
            open.mem + open.length == part.mem) {
            open.length += part.length;
        } else {
            cause = gpu_copy(&stage->memory, &open,
                             chunk->host + done - run_bytes(&open), is_to_gpu);
            open = part;
        }
        done += run_bytes(&part);
    }
    if (cause == NULL)
        cause = gpu_copy(&stage->memory, &open,
                         chunk->host + done - run_bytes(&open), is_to_gpu);
    late = bytes > 0 ? gpu_wait(&stage->memory) : NULL;
    cause = cause != NULL ? cause : late;
    if (cause == NULL || stage->error.code != 0)
        return;
    stage->error.code = -EIO;
    snprintf(stage->error.text, sizeof(stage->error.text),
             "%s: copy %s the GPU: %s", stage->adio->display,
             is_to_gpu ? "to" : "from", cause);
}

static bool make_room(struct gpu_stage *stage, struct chunk *chunk)
{
    struct run_list *list = &chunk->list;

    if (chunk->host == NULL)
        chunk->host = gpu_buffer_get(
            &stage->memory, least(stage->chunk_bytes, stage->list.bytes));
    return chunk->host != NULL &&
           mem_reserve(&list->runs, &list->room, list->nruns + 1,
                       sizeof(*list->runs)) == 0;
}

/* Set up the next chunk in host memory; for a write, copy it from the GPU. It
 * is empty after the last one and after an error. */
static void cut(struct gpu_stage *stage, struct chunk *chunk)
{
    struct run_list *list = &chunk->list;

    chunk->start = stage->next;
    list->nruns = list->bytes = 0;
    while (stage->error.code == 0 && stage->next.index < stage->list.nruns &&
           list->bytes < stage->chunk_bytes) {
        struct run part =
            take(&stage->list, &stage->next, stage->chunk_bytes - list->bytes);

        if (!make_room(stage, chunk)) {
            adio_error_set(&stage->error, -ENOMEM,
                           "%s: host memory for a buffer on a GPU",
                           stage->adio->display);
            break;
        }
        part.mem = (uintptr_t)chunk->host + list->bytes;
        part.mem_stride = part.count > 1 ? (int64_t)part.length : 0;
        list->runs[list->nruns++] = part;
        list->bytes += run_bytes(&part);
    }
    if (stage->verb == COLL_WRITE && stage->error.code == 0 && !stage->is_held)
        copy(stage, chunk, list->bytes);
    if (stage->error.code != 0)
        list->nruns = list->bytes = 0;
}

/* Account a chunk's finished transfer; copy a read's bytes to the GPU. */
static void deliver(struct gpu_stage *stage, struct chunk *chunk,
                    uint64_t bytes)
{
    if (stage->verb == COLL_READ && stage->error.code == 0)
        copy(stage, chunk, bytes);
    if (stage->verb == COLL_WRITE || stage->error.code == 0)
        stage->bytes += bytes;
}

bool gpu_stage_is_chunked(const struct gpu_stage *stage)
{
    return stage != NULL && stage->is_chunked;
}

bool gpu_stage_is_held(struct gpu_stage *stage, struct adio_error *error)
{
    if (stage == NULL || !stage->is_held)
        return false;
    stage->is_held = gpu_stream_is_busy(&stage->memory);
    if (!stage->is_held && !stage->is_chunked && stage->verb == COLL_WRITE) {
        copy(stage, &stage->chunks[0], stage->list.bytes);
        *error = stage->error;
    }
    return stage->is_held;
}

struct gpu_stage *gpu_stage_create(struct adio_file *adio, enum coll_verb verb,
                                   uint64_t chunk_bytes,
                                   struct run_list *list_inout,
                                   struct adio_error *error)
{
    bool may_wait =
        adio->caller == ADIO_BLOCKING || adio->is_atomic || adio->pipe != 0;
    struct gpu_memory memory;
    struct gpu_stage *stage;
    uint64_t none = 0;

    if (list_inout->nruns == 0 || !gpu_find(list_inout->runs[0].mem, &memory))
        return NULL;
    stage = mem_calloc(1, sizeof(*stage));
    if (stage == NULL) {
        adio_error_set(error, -ENOMEM, "%s: buffer on a GPU", adio->display);
        return NULL;
    }
    stage->adio = adio;
    stage->verb = verb;
    stage->memory = memory;
    stage->chunk_bytes = chunk_bytes;
    stage->list = *list_inout;
    *list_inout = (struct run_list){.bytes = stage->list.bytes};
    if (stage->list.bytes >= STREAM_MIN || !may_wait)
        gpu_stream_open(&stage->memory);
    stage->is_held = !may_wait && gpu_stream_is_busy(&stage->memory);
    stage->is_chunked = stage->list.bytes > chunk_bytes ||
                        (stage->is_held && chunk_bytes != UINT64_MAX);
    if (gpu_stage_is_chunked(stage))
        return stage;
    cut(stage, &stage->chunks[0]);
    *list_inout = stage->chunks[0].list;
    stage->chunks[0].list = (struct run_list){0};
    if (stage->error.code != 0)
        gpu_stage_end(&stage, &none, error);
    return stage;
}

/* Keep a driver's failure, unless there is an earlier one. */
static void note(struct gpu_stage *stage, int rc, const struct adio_error *why)
{
    if (rc != 0 && stage->error.code == 0)
        stage->error = *why;
}

/* Start the transfers of further chunks, as far as there are buffers. */
static void start_chunks(struct gpu_stage *stage)
{
    while (stage->nmoving < CHUNKS) {
        struct chunk *chunk =
            &stage->chunks[(stage->turn + stage->nmoving) % CHUNKS];
        struct adio_error why = {0};
        int rc;

        cut(stage, chunk);
        if (chunk->list.nruns == 0)
            return;
        rc = adio_start(stage->adio, stage->verb, chunk->list.runs,
                        chunk->list.nruns, &chunk->io, &why);
        note(stage, rc, &why);
        stage->nmoving += rc == 0;
    }
}

/* Deliver the oldest chunk. @return false: its transfer goes on. */
static bool end_chunk(struct gpu_stage *stage)
{
    struct chunk *chunk = &stage->chunks[stage->turn];
    struct adio_error why = {0};
    bool is_over = true;
    uint64_t bytes = 0;
    int rc = stage->adio->driver->test(stage->adio, &chunk->io, &is_over,
                                       &bytes, &why);

    note(stage, rc, &why);
    if (!is_over)
        return false;
    deliver(stage, chunk, stage->has_gap ? 0 : bytes);
    stage->has_gap |= rc != 0;
    stage->turn = (stage->turn + 1) % CHUNKS;
    stage->nmoving--;
    return true;
}

bool gpu_stage_step(struct gpu_stage *stage, uint64_t *bytes_out,
                    struct adio_error *error)
{
    bool is_held = gpu_stage_is_held(stage, error);

    if (!is_held || stage->verb == COLL_READ)
        start_chunks(stage);
    if (is_held)
        return false;
    for (unsigned n = stage->nmoving; n > 0 && end_chunk(stage); n--)
        start_chunks(stage);
    if (stage->nmoving > 0)
        return false;
    *bytes_out = stage->bytes;
    *error = stage->error;
    return true;
}

/*
 * Run one collective round. Meanwhile deliver the previous chunk, and prepare
 * the next.
 * @param bytes_inout  in: of the previous round; out: of this one.
 */
static int move_round(struct gpu_stage *stage, uint64_t *bytes_inout,
                      struct adio_error *error)
{
    struct chunk *now = &stage->chunks[stage->turn];
    struct chunk *other = &stage->chunks[!stage->turn];
    struct adio_error local = stage->error;
    struct coll_wait wait = {0};
    struct coll_op *op;
    bool is_over;

    coll_start(stage->adio, stage->verb, now->list.runs,
               local.code != 0 ? 0 : now->list.nruns,
               local.code != 0 ? &local : NULL, &op);
    is_over = coll_step(op);
    deliver(stage, other, *bytes_inout);
    cut(stage, other);
    while (!is_over && !coll_step(op))
        coll_wait(op, &wait);
    stage->turn = !stage->turn;
    return coll_finish(&op, bytes_inout, error);
}

int gpu_stage_rounds(struct gpu_stage *stage, struct adio_file *adio,
                     enum coll_verb verb, const struct run_list *list,
                     uint64_t *bytes_out, struct adio_error *error)
{
    bool is_chunked = gpu_stage_is_chunked(stage);
    uint64_t mine = 1, nrounds = 0, bytes = 0;
    int rc = 0;

    *bytes_out = 0;
    if (adio_agree(adio->comm, error) != 0)
        return error->code;
    if (is_chunked) {
        mine = (stage->list.bytes - 1) / stage->chunk_bytes + 1;
        cut(stage, &stage->chunks[stage->turn]);
    }
    ADIO_WAIT(
        PMPI_Allreduce(&mine, &nrounds, 1, MPI_UINT64_T, MPI_MAX, adio->comm));
    for (uint64_t i = 0; i < nrounds && rc == 0; i++)
        rc = is_chunked
                 ? move_round(stage, &bytes, error)
                 : coll_run(adio, verb, list->runs, i == 0 ? list->nruns : 0,
                            NULL, i == 0 ? bytes_out : &bytes, error);
    if (is_chunked) {
        deliver(stage, &stage->chunks[!stage->turn], bytes);
        *bytes_out = stage->bytes;
        if (rc == 0)
            *error = stage->error;
    }
    return rc != 0 ? rc : adio_agree(adio->comm, error);
}

void gpu_stage_end(struct gpu_stage **stage_p, uint64_t *bytes_inout,
                   struct adio_error *error)
{
    struct gpu_stage *stage = *stage_p;

    if (stage == NULL)
        return;
    if (!gpu_stage_is_chunked(stage)) {
        deliver(stage, &stage->chunks[0], *bytes_inout);
        *bytes_inout = stage->bytes;
        if (error->code == 0)
            *error = stage->error;
    }
    gpu_stream_close(&stage->memory);
    for (unsigned i = 0; i < CHUNKS; i++) {
        run_list_fini(&stage->chunks[i].list);
        gpu_buffer_put(stage->chunks[i].host);
    }
    run_list_fini(&stage->list);
    free(stage);
    *stage_p = NULL;
}
