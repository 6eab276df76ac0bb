/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The calls that read and write: they start operations and end them.
 *
 * The happy path: the runs are checked and copied, everything the operation
 * will need is allocated, and the first messages go out; test or wait turns the
 * session until io.c says it is over.
 *
 * Possible failure modes are: a file not opened for it, runs beyond what a file
 * can hold, no memory: nothing was started then.
 */
#pragma GCC visibility push(default)
#include <capstan/mount.h>
#pragma GCC visibility pop

#include "client/io/io.h"

#include "base/mem.h"
#include "client/io/first_write.h"
#include "client/io/local_read.h"
#include "client/io/open_file.h"
#include "client/io/readahead.h"

#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define PARTS_PER_COLUMN 4u /* in flight to one target at most */
#define PLUGGED_MAX (256u << 10) /* bytes: a longer transfer gains nothing */
#define RUNS_MAX (PTRDIFF_MAX / sizeof(struct run))
#define MASK_RUNS_MAX 16u   /* runs looked at to tell the columns */

/* @return 0, or -EFBIG: beyond offset 2^63, or more bytes than that. */
static int check_run(const struct capstan_run *run)
{
    uint64_t reach, bytes, end;

    if (ckd_mul(&bytes, run->length, run->count) ||
        ckd_mul(&reach, run->count - 1, run->stride) ||
        ckd_add(&end, run->offset, reach) || ckd_add(&end, end, run->length))
        return -EFBIG;
    return end > INT64_MAX || bytes > INT64_MAX ? -EFBIG : 0;
}

static void copy_run(struct run *to, const struct capstan_run *from)
{
    to->offset = from->offset;
    to->length = from->length;
    to->count = from->count;
    to->stride = from->count > 1 ? from->stride : 0;
    to->mem = (uintptr_t)from->memory;
    to->mem_stride = from->count > 1 ? from->mem_stride : 0;
}

static int copy_runs(struct capstan_request *request,
                     const struct capstan_run *runs, size_t nruns)
{
    size_t i;
    int rc;

    request->runs = (struct run *)(request + 1);
    for (i = 0; i < nruns; i++) {
        if (runs[i].length == 0 || runs[i].count == 0)
            continue;
        rc = check_run(&runs[i]);
        if (rc != 0)
            return rc;
        copy_run(&request->runs[request->nruns++], &runs[i]);
        request->total += runs[i].length * runs[i].count;
        if (request->total > INT64_MAX)
            return -EFBIG;
    }
    return 0;
}

static unsigned count_columns(const struct capstan_request *request)
{
    uint64_t mask = 0;
    size_t i;

    if (request->nruns > MASK_RUNS_MAX)
        return request->map.columns;
    for (i = 0; i < request->nruns; i++)
        mask |= split_columns(&request->map, &request->runs[i]);
    return (unsigned)__builtin_popcountll(mask);
}

/* Estimate the bytes of a full part. */
static uint64_t part_bytes(const struct capstan_request *request)
{
    if (request->nruns > 0 && split_is_dispersed(&request->map, request->runs))
        return PROTO_INLINE_MAX;
    return request->is_packed ? IO_BOUNCE_BYTES : IO_PART_BYTES;
}

/* How many parts can be in use at once at most: no more are allocated. */
static unsigned count_parts(const struct capstan_request *request)
{
    unsigned columns = count_columns(request);
    uint64_t wanted = columns + 2 * request->total / part_bytes(request) +
                      request->nruns * IO_RUN_BYTES / PROTO_RUNS_MAX +
                      request->memory.nspans - (request->memory.nspans > 0);

    if (request->is_append && wanted > 1)
        wanted = 1;
    if (wanted > columns * PARTS_PER_COLUMN)
        wanted = columns * PARTS_PER_COLUMN;
    return wanted < IO_PARTS_MAX ? (unsigned)wanted : IO_PARTS_MAX;
}

/* Sums of one part at most; 0 if none are wanted. */
static size_t count_sums(const struct capstan_request *request)
{
    uint64_t most = 0;
    size_t i;

    if (request->session->no_sums || request->total <= PROTO_INLINE_MAX)
        return 0;
    for (i = 0; i < request->nruns && most < PROTO_SUMS_MAX; i++)
        most += split_fragments(&request->runs[i]);
    return most < PROTO_SUMS_MAX ? most + 1 : PROTO_SUMS_MAX; /* or a fold */
}

static bool must_stage(struct capstan_request *request)
{
    struct capstan_session *session = request->session;

    if (!session->pins_memory || request->total <= PROTO_INLINE_MAX)
        return false;
    return request->is_packed ||
           !io_pack_pin(session, &request->memory, request->total,
                        request->is_write ? NET_REMOTE_READ : NET_REMOTE_WRITE);
}

static int allocate_parts(struct capstan_request *request)
{
    size_t data_room = 0, sums_room = 0, packed_room, room;
    size_t nportions = request->nruns + 2;
    struct io_part *part;
    uint8_t *at;
    unsigned i;

    request->is_packed = request->total > PROTO_INLINE_MAX &&
                         io_pack_pays(request->runs, request->nruns);
    request->is_staged = must_stage(request);
    request->is_packed |= request->is_staged;
    request->nparts = count_parts(request);
    request->runs_room = PROTO_RUNS_MAX;
    if (request->is_staged) /* a part has about one portion for each column */
        nportions += request->map.columns;
    if (nportions < PROTO_RUNS_MAX / IO_RUN_BYTES)
        request->runs_room = nportions * IO_RUN_BYTES;
    if (request->is_write)
        data_room = request->total < PROTO_INLINE_MAX ? request->total
                                                      : PROTO_INLINE_MAX;
    request->nsums_room = count_sums(request);
    if (request->is_write) /* a read finds them in the answer */
        sums_room = 4 * request->nsums_room;
    if (request->nparts == 0)
        return 0;
    packed_room = request->is_packed ? request->runs_room : 0;
    room = request->runs_room + packed_room + data_room + sums_room;
    request->parts = mem_grow(NULL, request->nparts, sizeof(*part) + room);
    if (request->parts == NULL)
        return -ENOMEM;
    memset(request->parts, 0, request->nparts * sizeof(*part));
    at = (uint8_t *)(request->parts + request->nparts);
    for (i = 0; i < request->nparts; i++) {
        part = &request->parts[i];
        part->request = request;
        part->runs = at;
        part->packed_runs = at + request->runs_room;
        part->data = part->packed_runs + packed_room;
        part->sums = part->data + data_room;
        at += room;
    }
    return 0;
}

static void set_map(struct capstan_request *request)
{
    const struct layout *layout = &request->file->inode.layout;

    request->map.stripe_size = layout->stripe_size;
    request->map.columns = layout->width;
    request->is_spread = layout->is_striped || layout->width == 1;
    request->cursor.runs = request->runs;
    request->cursor.nruns = request->nruns;
    request->is_sealed = request->has_eof =
        !request->is_write && inode_is_frozen(&request->file->inode);
    request->eof = request->file->inode.size;
}

unsigned io_columns_needed(const struct capstan_request *request)
{
    uint64_t end = 0;

    for (size_t i = 0; i < request->nruns; i++)
        if (run_end(&request->runs[i]) > end)
            end = run_end(&request->runs[i]);
    return layout_needed(&request->file->inode.layout, end);
}

/* A write beyond the columns that a file uses asks its home for more first. The
 * columns of a file that was never fetched do not know that it is absent. */
enum io_state io_first_state(const struct capstan_request *request)
{
    const struct layout *layout = &request->file->inode.layout;

    if (request->is_sealed && request->file->inode.state == INODE_ABSENT &&
        split_bytes_below(request->runs, request->nruns, request->eof) > 0)
        return inode_is_coded(&request->file->inode) ? IO_CODED
               : request->file->turn != 0            ? IO_PULL
               : request->file->source.has_parts     ? IO_RUN
                                                     : IO_WANT;
    if (request->is_write && request->nruns > 0 &&
        inode_is_soft(&request->file->inode) && request->file->turn == 0)
        return IO_THAW;
    if (request->is_write && layout_used(layout) < layout->width &&
        io_columns_needed(request) > layout_used(layout))
        return IO_STRIPE;
    return IO_RUN;
}

int io_request_allocate(struct capstan_request *request)
{
    int rc = io_memory_init(&request->memory, request->runs, request->nruns);

    return rc != 0 ? rc : allocate_parts(request);
}

static int prepare(struct capstan_request *request,
                   const struct capstan_run *runs, size_t nruns)
{
    int rc = copy_runs(request, runs, nruns);

    if (rc != 0)
        return rc;
    set_map(request);
    if (local_read_request(request)) {
        request->state = IO_RUN;
        request->is_all_given = true;
        return 0;
    }
    if (!request->is_write && request->block == NULL &&
        request->file->turn == 0 &&
        readahead_note(request->file, request->runs, request->nruns)) {
        request->state = IO_AHEAD;
        return 0;
    }
    request->state = io_first_state(request);
    return request->state == IO_CODED ? 0 : io_request_allocate(request);
}

static void destroy(struct capstan_request *request)
{
    io_memory_fini(request->session->net, &request->memory);
    free(request->parts);
    free(request);
}

/* @param block  that a read fills; NULL: the request is the program's. */
static int begin(struct capstan_file *file, const struct capstan_run *runs, size_t nruns,
                 bool is_write, struct block *block, struct capstan_request **request_out)
{
    struct capstan_request *request = nruns > RUNS_MAX ? NULL
        : mem_calloc(1, sizeof(*request) + nruns * sizeof(struct run));
    const char *verb = is_write ? "write" : "read";
    int rc;

    if (request == NULL)
        return cli_fail(file->session, -ENOMEM, "%s %s", verb, file->path);
    request->session = file->session;
    request->file = file;
    request->is_write = is_write;
    request->is_append = is_write && file->append != APPEND_NONE;
    request->block = block;
    request->part_bytes = IO_PART_BYTES;
    if (block != NULL && !inode_is_frozen(&file->inode))
        request->lease = PROTO_LEASE_NEEDED;
    request->began_ns = file->session->left_ns;
    request->is_nowait = file->session->is_nowait;
    request->is_resident_only = file->session->is_resident_only;
    rc = prepare(request, runs, nruns);
    if (rc != 0) {
        destroy(request);
        return cli_fail(file->session, rc, "%s %s", verb, file->path);
    }
    request->guard_ns = cli_deadline(file->session);
    request->is_ready = true;
    file->active++;
    DL_APPEND(file->session->requests, request);
    *request_out = request;
    request->turns_seen = file->session->turns;
    if (file->session->is_plugged && block == NULL &&
        request->total <= PLUGGED_MAX)
        request->plug = file->session->plugs;
    cli_request_begin(request);
    return 0;
}

int cli_read_block(struct capstan_file *file, const struct capstan_run *runs,
                   size_t nruns, struct block *block,
                   struct capstan_request **request_out)
{
    return begin(file, runs, nruns, false, block, request_out);
}

static int start(struct capstan_file *file, const struct capstan_run *runs,
                 size_t nruns, bool is_write,
                 struct capstan_request **request_out)
{
    struct capstan_session *session = file->session;
    const char *verb = is_write ? "write" : "read";
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (!(file->flags & (is_write ? CAPSTAN_OPEN_WRITE : CAPSTAN_OPEN_READ)))
        return cli_fail(session, -EBADF, "%s %s: not opened for it", verb,
                        file->path);
    if (is_write && file->is_set_id)
        cli_set_id_drop(file);
    if (is_write)
        readahead_drop(session, file->inode.ino);
    rc = begin(file, runs, nruns, is_write, NULL, request_out);
    if (rc == 0 && !is_write)
        readahead_go_on(file);
    return rc;
}

int capstan_file_readv_start(struct capstan_file *file,
                             const struct capstan_run *runs, size_t nruns,
                             struct capstan_request **request_out)
{
    return start(file, runs, nruns, false, request_out);
}

int capstan_file_writev_start(struct capstan_file *file,
                              const struct capstan_run *runs, size_t nruns,
                              struct capstan_request **request_out)
{
    return start(file, runs, nruns, true, request_out);
}

uint64_t io_request_bytes(const struct capstan_request *request)
{
    return request->has_eof
               ? split_bytes_below(request->runs, request->nruns, request->eof)
               : request->total;
}

/* Hand the end over and free the request. */
static int end(struct capstan_request **request_p, uint64_t *bytes_out)
{
    struct capstan_request *request = *request_p;
    int rc = request->rc;

    if (rc == 0)
        *bytes_out = io_request_bytes(request);
    else
        snprintf(request->session->error, sizeof(request->session->error), "%s",
                 request->text);
    free(request);
    *request_p = NULL;
    return rc;
}

/* A program that tests many requests in a row needs one look at the net for all:
 * has another test just found nothing there? */
static bool is_up_to_date(const struct capstan_request *request)
{
    const struct capstan_session *session = request->session;

    return request->turns_seen != session->turns &&
           session->left_ns < session->idle_until_ns;
}

int capstan_request_test(struct capstan_request **request_p, bool *done_out,
                         uint64_t *bytes_out)
{
    struct capstan_request *request = *request_p;
    int rc = cli_enter(request->session);

    *done_out = false;
    if (rc != 0)
        return rc;
    if (request->state != IO_DONE && io_is_plugged(request))
        cli_progress(request->session);
    else if (request->state != IO_DONE && !is_up_to_date(request))
        cli_progress_plugged(request->session);
    request->turns_seen = request->session->turns;
    *done_out = request->state == IO_DONE;
    return *done_out ? end(request_p, bytes_out) : 0;
}

bool capstan_request_is_done(const struct capstan_request *request)
{
    return request->state == IO_DONE;
}

int capstan_request_wait(struct capstan_request **request_p,
                         uint64_t *bytes_out)
{
    struct capstan_request *request = *request_p;
    int rc = cli_enter(request->session);

    if (rc != 0)
        return rc;
    while (request->state != IO_DONE)
        cli_turn(request->session, cli_deadline(request->session));
    return end(request_p, bytes_out);
}

int capstan_file_readv(struct capstan_file *file,
                       const struct capstan_run *runs, size_t nruns,
                       uint64_t *done_out)
{
    struct capstan_request *request;
    int rc = start(file, runs, nruns, false, &request);

    return rc != 0 ? rc : capstan_request_wait(&request, done_out);
}

int capstan_file_writev(struct capstan_file *file,
                        const struct capstan_run *runs, size_t nruns,
                        uint64_t *done_out)
{
    struct capstan_request *request;
    int rc = start(file, runs, nruns, true, &request);

    return rc != 0 ? rc : capstan_request_wait(&request, done_out);
}

static int one_extent(struct capstan_file *file, uint64_t offset, void *memory,
                      size_t length, bool is_write, size_t *done_out)
{
    struct capstan_run run = {
        .offset = offset, .length = length, .count = 1, .memory = memory};
    struct capstan_request *request;
    uint64_t done;
    int rc = start(file, &run, 1, is_write, &request);

    if (rc == 0)
        rc = capstan_request_wait(&request, &done);
    if (rc == 0)
        *done_out = done;
    return rc;
}

int capstan_file_read(struct capstan_file *file, uint64_t offset, void *memory,
                      size_t length, size_t *done_out)
{
    return one_extent(file, offset, memory, length, false, done_out);
}

int cli_write_in_order(struct capstan_file *file, uint64_t offset,
                       const void *memory, size_t length)
{
    const struct layout *layout = &file->inode.layout;
    char *at = (char *)(uintptr_t)memory;
    size_t part, done;
    int rc;

    do {
        part = layout->stripe_size - offset % layout->stripe_size;
        if (part > length || layout->width == 1)
            part = length;
        rc = one_extent(file, offset, at, part, true, &done);
        offset += part;
        at += part;
        length -= part;
    } while (rc == 0 && length > 0);
    return rc;
}

/* A write of at most one stripe has two pieces at most, so order costs it
 * little. */
int capstan_file_write(struct capstan_file *file, uint64_t offset,
                       const void *memory, size_t length, size_t *done_out)
{
    if (length <= file->inode.layout.stripe_size &&
        offset <= INT64_MAX - length) {
        int rc = file->first_write == FIRST_WRITE_DUE && offset == 0 &&
                         length > 0 && length <= CAPSTAN_FIRST_WRITE_MAX
                     ? first_write(file, memory, length)
                     : cli_write_in_order(file, offset, memory, length);

        if (rc == 0)
            *done_out = length;
        return rc;
    }
    return one_extent(file, offset, (void *)(uintptr_t)memory, length, true,
                      done_out);
}

void capstan_file_write_under(struct capstan_file *file,
                              const void *lease_end_ns)
{
    file->lease_end_ns = lease_end_ns;
}

int capstan_file_write_back(struct capstan_file *file, uint64_t offset,
                            const void *memory, size_t length)
{
    size_t done;
    int rc;

    file->session->is_writing_back = true;
    rc = capstan_file_write(file, offset, memory, length, &done);
    file->session->is_writing_back = false;
    return rc;
}

int capstan_file_writev_back(struct capstan_file *file,
                             const struct capstan_run *runs, size_t nruns)
{
    uint64_t done;
    int rc;

    file->session->is_writing_back = true;
    rc = capstan_file_writev(file, runs, nruns, &done);
    file->session->is_writing_back = false;
    return rc;
}
