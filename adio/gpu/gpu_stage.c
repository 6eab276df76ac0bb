/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The runs of an access are cut into chunks, in the order of the file. A chunk
 * has the same runs over packed host memory. So the bytes that a short read
 * brought are the first ones of its chunk, and only those go to the GPU.
 *
 * Possible failure modes are: no memory; a copy or a transfer that fails. No
 * further chunk is started then, and the one under way is waited for.
 */
#include "gpu_stage.h"

#include "gpu.h"

#include "adio/coll/coll.h"
#include "base/mem.h"
#include "base/number.h"

#include <errno.h>
#include <stdio.h>

/* A place in a list of runs. */
struct cursor {
    size_t index;
    uint64_t within; /* bytes of that run */
};

struct chunk {
    struct cursor start;
    struct run_list list; /* over host */
    uint8_t *host;
    bool is_cut;
};

struct gpu_stage {
    struct adio_file *adio;
    enum coll_verb verb;
    struct gpu_memory memory;
    struct run_list list; /* over the GPU's memory */
    struct cursor next;
    uint64_t chunk_bytes;
    struct chunk chunks[2];
    unsigned turn;      /* the chunk that is on its way */
    struct adio_io *io; /* its transfer */
    uint64_t bytes;     /* moved so far */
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
    const char *cause = NULL;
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
    if (cause == NULL && is_to_gpu && bytes > 0)
        cause = gpu_wait(&stage->memory);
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
        chunk->host = mem_pages(least(stage->chunk_bytes, stage->list.bytes));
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
    chunk->is_cut = true;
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
    if (stage->verb == COLL_WRITE && stage->error.code == 0)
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
    chunk->is_cut = false;
}

bool gpu_stage_is_chunked(const struct gpu_stage *stage)
{
    return stage != NULL && stage->list.bytes > stage->chunk_bytes;
}

struct gpu_stage *gpu_stage_create(struct adio_file *adio, enum coll_verb verb,
                                   uint64_t chunk_bytes,
                                   struct run_list *list_inout,
                                   struct adio_error *error)
{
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

bool gpu_stage_step(struct gpu_stage *stage, uint64_t *bytes_out,
                    struct adio_error *error)
{
    const struct adio_driver *driver = stage->adio->driver;
    struct chunk *now = &stage->chunks[stage->turn];
    struct chunk *next = &stage->chunks[!stage->turn];
    struct adio_error why = {0};
    bool is_over = true;
    uint64_t bytes = 0;

    if (!next->is_cut)
        cut(stage, next);
    if (stage->io != NULL)
        note(stage,
             driver->test(stage->adio, &stage->io, &is_over, &bytes, &why),
             &why);
    if (!is_over)
        return false;
    if (stage->error.code == 0 && next->list.nruns > 0)
        note(stage,
             adio_start(stage->adio, stage->verb, next->list.runs,
                        next->list.nruns, &stage->io, &why),
             &why);
    deliver(stage, now, bytes);
    stage->turn = !stage->turn;
    if (stage->io != NULL)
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
    PMPI_Allreduce(&mine, &nrounds, 1, MPI_UINT64_T, MPI_MAX, adio->comm);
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
    for (int i = 0; i < 2; i++) {
        run_list_fini(&stage->chunks[i].list);
        free(stage->chunks[i].host);
    }
    run_list_fini(&stage->list);
    free(stage);
    *stage_p = NULL;
}
