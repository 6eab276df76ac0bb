/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The life of a read or write.
 *
 * The happy path: IO_RUN cuts the runs into portions, gives each to the open
 * part of every column it touches, sends parts when full or when nothing else
 * comes, and uses them again when answered, until all was given and answered.
 *
 * A small read of a file that has blocks begins with IO_AHEAD, and ends there if
 * they have its bytes (blocks.h).
 *
 * A write beyond the first stripe of a stuffed file begins with IO_STRIPE. A
 * read that finds bytes missing, or that wants bytes a stuffed file does not
 * have, lets what is under way end and asks for record and size (IO_SIZE). If
 * the file turns out to be striped now, or bytes are missing below its size, it
 * reads all again, since the file may have grown meanwhile. What is missing
 * then is a hole, and is zeroed. The end of the file is what that one question
 * told, for the whole operation; a file on one column ends where a read found
 * its object to end.
 *
 * The size of a sealed file is known beforehand. A read that finds it absent, by
 * its record or by a column's answer, asks its home (IO_WANT). It then pulls its
 * bytes (IO_PULL), or reads all again if the file is present. A file that has parts
 * is first read as a present one. Only a column that says that it is sealed may have holes.
 *
 * A soft seal can end at any time, so such a file is read as an unsealed one until an
 * answer shows its state. A write that meets a seal thaws the file, if it can
 * (IO_THAW), and then writes all again.
 *
 * A part of a read whose link keeps breaking is read anew in smaller parts
 * (reread.h).
 *
 * Offsets are always mapped over the layout's full width. Of a stuffed file
 * only column 0 is asked, whose first stripe is the same in both states, so a
 * file that becomes striped under a read never gives it wrong bytes.
 *
 * Possible failure modes are: a part fails (nothing more is sent, what is under
 * way is waited for); a part of a read gets no answer in time (what is under way
 * is cancelled); the file was removed (-ESTALE). In each case the registrations go
 * before the operation ends.
 */
#include "client/io/io.h"

#include "base/mem.h"
#include "client/io/coded_read.h"
#include "client/io/absent.h"
#include "client/io/blocks.h"
#include "client/io/first_write.h"
#include "client/io/open_file.h"
#include "client/io/pull.h"
#include "client/io/reread.h"
#include "client/io/size.h"
#include "client/io/thaw.h"
#include "client/session/call.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include <utlist.h>

static void note_gap(const struct capstan_request *request)
{
    if (request->is_write && request->nruns > 0)
        write_gap_note(&request->file->gap, request->runs[0].offset,
                       run_end(&request->runs[request->nruns - 1]), request->rc);
}

void io_request_fail(struct capstan_request *request, int rc, const char *said,
                     const char *what, ...)
{
    size_t room = sizeof(request->text);
    va_list args;
    int used;

    if (request->rc != 0)
        return;
    request->rc = rc;
    note_gap(request);
    used = snprintf(request->text, room,
                    "%s %s: ", request->is_write ? "write" : "read",
                    request->file->path);
    if (used < 0 || (size_t)used >= room)
        return;
    va_start(args, what);
    used += vsnprintf(request->text + used, room - (size_t)used, what, args);
    va_end(args);
    if ((size_t)used < room)
        snprintf(request->text + used, room - (size_t)used, ": %s%s%s",
                 err_text(rc), said[0] != '\0' ? ": " : "", said);
}

static void fail_part(struct capstan_request *request,
                      const struct io_part *part, int rc)
{
    uint16_t id = request->file->inode.layout.targets[part->column];
    char target[CLI_TARGET_TEXT_MAX];

    if (request->rc == 0)
        request->failed_target = id;
    io_request_fail(request, rc, part->call.text, "offset %llu on %s",
                    (unsigned long long)io_part_offset(part),
                    cli_target_text(request->session, id, target));
}

/* Another question of the operation, not about data, failed. */
static void fail_call(struct capstan_request *request, int rc,
                      const struct cli_call *call)
{
    char target[CLI_TARGET_TEXT_MAX];

    if (rc == -ENOENT)
        rc = -ESTALE;
    if (call != NULL && request->rc == 0)
        request->failed_target = call->target;
    if (call == NULL)
        io_request_fail(request, rc, "", "size");
    else
        io_request_fail(
            request, rc, call->rpc.text, "%s",
            cli_target_text(request->session, call->target, target));
}

/* Nothing of this operation reaches a server any more, nor its memory. */
static void stop_all(struct capstan_request *request)
{
    struct capstan_session *session = request->session;
    unsigned i;

    for (i = 0; i < request->nparts; i++)
        io_part_stop(&request->parts[i]);
    request->nsent = 0;
    if (request->size != NULL)
        cli_size_stop(session, request->size);
    if (request->stripe != NULL)
        cli_call_stop(session, request->stripe);
    if (request->want != NULL)
        cli_call_stop(session, &request->want->call);
    if (request->pull != NULL)
        pull_stop(request);
    if (request->thaw != nullptr)
        cli_thaw_stop(session, request->thaw);
}

static void release(struct capstan_request *request)
{
    if (request->coded != NULL)
        coded_read_end(request);
    io_memory_fini(request->session->net, &request->memory);
    if (request->rereads != nullptr)
        reread_clear(request);
    free(request->size);
    free(request->stripe);
    free(request->want);
    free(request->pull);
    request->pull = NULL;
    free(request->thaw);
    request->thaw = nullptr;
    free(request->parts);
    request->size = NULL;
    request->stripe = NULL;
    request->want = NULL;
    request->parts = NULL;
    request->nparts = 0;
}

static enum io_state finish(struct capstan_request *request)
{
    stop_all(request);
    release(request);
    if (request->is_write && request->nruns > 0) {
        request->file->is_dirty = true;
        first_write_note_change(request->file);
    }
    request->file->active--;
    request->file = NULL;
    DL_DELETE(request->session->requests, request);
    return IO_DONE;
}

static struct io_part *free_part(struct capstan_request *request)
{
    unsigned i;

    for (i = 0; i < request->nparts; i++)
        if (request->parts[i].state == IO_PART_FREE)
            return &request->parts[i];
    return NULL;
}

static void send_column(struct capstan_request *request, unsigned column)
{
    struct io_part *part = request->open[column];
    int rc;

    request->open[column] = NULL;
    rc = io_part_send(part);
    if (rc == 0) {
        request->nsent++;
        return;
    }
    part->state = IO_PART_FREE;
    io_part_let_go(part);
    io_request_fail(request, rc, "", "registering %llu bytes of memory",
                    (unsigned long long)(part->span->high - part->span->low));
}

static void send_open(struct capstan_request *request)
{
    unsigned i;

    for (i = 0; i < request->map.columns && request->rc == 0; i++)
        if (request->open[i] != NULL)
            send_column(request, i);
}

/* A stuffed file has its bytes in stripe 0 of column 0, and no others. */
static void keep_stuffed(struct capstan_request *request)
{
    bool is_beyond = run_end(&request->portion) > request->map.stripe_size;

    if (is_beyond && !request->is_write)
        request->is_short = true;
    request->portion_columns =
        request->portion.offset < request->map.stripe_size;
}

/* A packed run takes room for all columns at each of them. */
static uint64_t portion_limit(const struct capstan_request *request)
{
    uint64_t limit = IO_BOUNCE_BYTES / request->map.columns;

    if (!request->is_packed)
        return request->part_bytes;
    limit -= limit % STRIPE_SIZE_MIN;
    if (!request->is_staged) /* else every portion must fit */
        limit = MAX(limit, IO_PACK_LENGTH_MAX);
    return MIN(limit, request->part_bytes);
}

/* @return false when there is none. */
static bool next_portion(struct capstan_request *request)
{
    request->portion_limit = portion_limit(request);
    if (request->rereads != nullptr && reread_next(request))
        return true;
    while (split_next(&request->map, &request->cursor, request->portion_limit,
                      &request->portion)) {
        if (request->has_eof && request->portion.offset >= request->eof)
            continue;
        request->portion_columns =
            split_columns(&request->map, &request->portion);
        if (!request->is_spread)
            keep_stuffed(request);
        if (request->portion_columns != 0)
            return true;
    }
    request->is_all_given = true;
    return false;
}

/* Give the portion to one more column. @return false: no part is free. */
static bool give(struct capstan_request *request, unsigned column)
{
    struct io_part *part = request->open[column];

    if (part != NULL && !io_part_append(part, &request->portion)) {
        send_column(request, column);
        part = NULL;
    }
    if (part == NULL) {
        part = free_part(request);
        if (part == NULL || !io_part_open(part, (uint16_t)column))
            return false;
        request->open[column] = part;
        io_part_append(part, &request->portion);
    }
    request->portion_columns &= ~(1ull << column);
    return true;
}

/* Give portions out until all are, or no part is free. Open parts wait then for
 * more runs while others are under way, so that messages stay full. */
static void generate(struct capstan_request *request)
{
    while (request->rc == 0 && !request->is_all_given) {
        if (request->portion_columns == 0 && !next_portion(request))
            return;
        if (!give(request, (unsigned)__builtin_ctzll(request->portion_columns)))
            return;
    }
}

/* Return how many bytes of a sealed file belong to a part's column. */
static uint64_t sealed_size(const struct io_part *part)
{
    const struct capstan_request *request = part->request;

    return layout_object_size(request->map.stripe_size, request->map.columns,
                              part->column, request->eof);
}

/* Has a column of a sealed file lost bytes, or does it lack some and not vouch for
 * the hole? The home then tells whether the file can be fetched. */
static bool is_missing(const struct io_part *part)
{
    if (part->rc != 0)
        return part->request->is_sealed && part->rc == -EIO &&
               strcmp(part->call.text, PROTO_LOST_TEXT) == 0;
    return part->request->is_sealed && !part->is_sealed &&
           part->object_size < sealed_size(part) && io_part_is_short(part);
}

/* True if the file's size is that of one object, which each answer tells. */
static bool is_one_object(const struct capstan_request *request)
{
    return !request->is_sealed &&
           (!request->is_spread || request->map.columns == 1);
}

/* Settle a part that lacks bytes, once the size is known. */
static void end_short(struct capstan_request *request, struct io_part *part)
{
    if (!is_one_object(request))
        io_part_fill(part, request->eof);
    else if (part->object_size < request->eof)
        request->eof = part->object_size;
    part->state = IO_PART_FREE;
}

/* True if a write's call has failed for a seal, which may be soft. */
static bool may_thaw(const struct capstan_request *request, int rc,
                     const char *said)
{
    return rc == -EPERM && request->is_write && request->thaws < THAW_TRIES &&
           strcmp(said, PROTO_SEALED_TEXT) == 0;
}

static void collect_part(struct capstan_request *request, struct io_part *part)
{
    part->state = IO_PART_FREE;
    io_part_let_go(part);
    request->nsent--;
    request->moved += part->moved;
    request->file->traffic.bytes += part->moved;
    if (part->rc == -ECONNRESET && part->call.losses_max != 0) {
        int rc = reread_add(part);

        if (rc != 0)
            fail_part(request, part, rc);
    } else if (part->rc != 0 && request->coded != NULL) {
        coded_file_note(request->file, part->req.read.ino, &part->call, part->rc);
        request->is_absent = true;
    } else if (part->rc == -ERR_ABSENT && request->is_sealed &&
               sealed_size(part) == 0) {
        return; /* the column lies beyond the file's end */
    } else if (part->rc == -ERR_ABSENT || is_missing(part)) {
        request->is_absent = true;
    } else if (may_thaw(request, part->rc, part->call.text)) {
        request->is_refused = true;
    } else if (part->rc != 0) {
        fail_part(request, part, part->rc);
    } else if (request->is_write) {
        request->session->bytes_written += part->moved;
    } else {
        request->session->bytes_read += part->moved;
        if (part->is_sealed) /* a file that was absent is whole now */
            request->file->source = (struct cli_source){};
        if (!io_part_is_short(part))
            return;
        if (request->has_eof) {
            end_short(request, part);
        } else {
            part->state = IO_PART_SHORT;
            request->is_short = true;
        }
    }
}

static void collect(struct capstan_request *request)
{
    unsigned i;

    for (i = 0; i < request->nparts; i++)
        if (request->parts[i].state == IO_PART_ENDED)
            collect_part(request, &request->parts[i]);
}

/* Every answer is in. A total that does not fit means that client and server
 * do not mean the same by the runs: never a success. */
static enum io_state conclude(struct capstan_request *request)
{
    if (request->rc == 0 && !request->has_eof &&
        request->moved != request->total)
        io_request_fail(request, -ERR_PROTOCOL, "",
                        "servers moved %llu of %llu bytes",
                        (unsigned long long)request->moved,
                        (unsigned long long)request->total);
    if (request->rc == 0 && request->nruns > 0 && io_has_steps(request))
        cli_journal_written(request->session->journal,
                            run_end(&request->runs[request->nruns - 1]));
    note_gap(request);
    return finish(request);
}

/* Other requests have all bounces. The deadline counts from their last success.
 */
static enum io_state wait_for_bounce(struct capstan_request *request)
{
    struct capstan_session *session = request->session;
    uint64_t moved = session->bytes_read + session->bytes_written;

    if (session->nbounces == 0) {
        io_request_fail(request, -ENOMEM, "is `ulimit -l` too low?",
                        "registering %u bytes of memory", IO_BOUNCE_BYTES);
        return finish(request);
    }
    if (moved != request->moved_seen)
        request->guard_ns = cli_deadline(session);
    request->moved_seen = moved;
    request->is_waiting = true;
    return IO_RUN;
}

static bool may_stop_waiting(const struct capstan_request *request)
{
    const struct capstan_session *session = request->session;

    return request->is_waiting &&
           (session->bounces != NULL || session->nbounces == 0 ||
            session->bytes_read + session->bytes_written !=
                request->moved_seen);
}

/* Shut out the late transfers of resent parts, and check their bytes again.
 * @return false: parts that need the registration are under way. */
static bool settle_resent(struct capstan_request *request)
{
    for (unsigned i = 0; i < request->nparts; i++)
        if (request->parts[i].state == IO_PART_SENT)
            return false;
    io_memory_revoke(request->session->net, &request->memory);
    request->has_resent = false;
    for (unsigned i = 0; i < request->nparts; i++)
        if (request->parts[i].state == IO_PART_ENDED)
            io_part_recheck(&request->parts[i]);
    return true;
}

static enum io_state step_run(struct capstan_request *request)
{
    bool wants_size;

    request->is_waiting = false;
    if (request->has_resent && !settle_resent(request))
        return IO_RUN;
    collect(request);
    /* The other parts of a write could still land, until their own deadlines. */
    if (request->rc == -ETIMEDOUT && !request->is_write)
        return finish(request);
    wants_size = request->is_short && !request->has_eof;
    if (request->rc == 0 && !wants_size && !request->is_absent &&
        !request->is_refused) {
        generate(request);
        if (request->is_all_given || request->nsent == 0)
            send_open(request);
        wants_size = request->is_short && !request->has_eof;
    }
    if (request->nsent > 0)
        return IO_RUN;
    if (request->rc == 0 && request->is_refused)
        return IO_THAW;
    if (request->rc == 0 && request->is_absent)
        return request->coded != NULL ? IO_CODED : IO_WANT;
    if (request->rc == 0 && wants_size)
        return IO_SIZE;
    if (request->rc == 0 && !request->is_all_given && request->is_staged)
        return wait_for_bounce(request);
    return conclude(request);
}

/* Forget every part and begin at the first run. */
static void restart(struct capstan_request *request)
{
    unsigned i;

    for (i = 0; i < request->nparts; i++) {
        io_part_let_go(&request->parts[i]);
        request->parts[i].state = IO_PART_FREE;
    }
    reread_clear(request);
    memset(request->open, 0, sizeof(request->open));
    request->cursor.at = 0;
    request->cursor.block = 0;
    request->cursor.within = 0;
    request->portion_columns = 0;
    request->is_all_given = false;
}

void io_request_unplan(struct capstan_request *request)
{
    restart(request);
    io_memory_fini(request->session->net, &request->memory);
    free(request->parts);
    request->parts = NULL;
    request->nparts = 0;
}

int io_request_replan(struct capstan_request *request, uint32_t stripe_size,
                      unsigned columns)
{
    io_request_unplan(request);
    request->map = (struct split_map){stripe_size, (uint16_t)columns};
    if (io_request_allocate(request) == 0)
        return 0;
    request->nparts = 0;
    return -ENOMEM;
}

/* The file turns out to be sealed: read all again, as of such a one. */
static enum io_state take_sealed(struct capstan_request *request,
                                 const struct inode *inode)
{
    request->file->inode = *inode;
    request->is_spread |= inode->layout.is_striped;
    request->is_sealed = request->has_eof = true;
    request->is_absent = false;
    request->eof = inode->size;
    restart(request);
    return io_first_state(request);
}

/* The file turns out to be thawed: read or write all again, as of an unsealed one. */
static enum io_state take_thawed(struct capstan_request *request,
                                 const struct inode *inode)
{
    request->file->inode = *inode;
    request->is_spread |= inode->layout.is_striped;
    request->is_sealed = request->has_eof = request->is_short = false;
    request->is_absent = request->is_refused = false;
    request->moved = 0;
    request->guard_ns = cli_deadline(request->session);
    restart(request);
    return io_first_state(request);
}

/* True if a short part can only mean that the file ended there. A file that has had
 * a soft seal may have been absent, without its column knowing, and thawed since. */
static bool ends_where_read(const struct capstan_request *request,
                            const struct inode *inode)
{
    return is_one_object(request) && inode->parent == 0;
}

/* True if a part that was read before the size lacks bytes below it. */
static bool has_gap(const struct capstan_request *request)
{
    for (unsigned i = 0; i < request->nparts; i++)
        if (request->parts[i].state == IO_PART_SHORT &&
            io_part_has_gap(&request->parts[i], request->eof))
            return true;
    return false;
}

static void end_short_parts(struct capstan_request *request)
{
    for (unsigned i = 0; i < request->nparts; i++)
        if (request->parts[i].state == IO_PART_SHORT)
            end_short(request, &request->parts[i]);
}

static enum io_state take_size(struct capstan_request *request)
{
    struct cli_size *size = request->size;
    enum io_state next = IO_RUN;

    if (size->rc != 0) {
        fail_call(request, size->rc, size->failed);
        return finish(request);
    }
    request->has_eof = true;
    request->eof = size->size;
    if (inode_is_sealed(&size->inode)) {
        next = take_sealed(request, &size->inode);
    } else if (!request->is_spread && size->inode.layout.is_striped) {
        request->file->inode = size->inode;
        request->is_spread = true;
        restart(request);
    } else if (!ends_where_read(request, &size->inode) && has_gap(request)) {
        restart(request);
    } else {
        end_short_parts(request);
    }
    cli_size_stop(request->session, size);
    free(size);
    request->size = NULL;
    return next;
}

static enum io_state step_size(struct capstan_request *request)
{
    struct cli_size *size = request->size;

    if (size == NULL) {
        size = request->size = mem_calloc(1, sizeof(*size));
        if (size == NULL) {
            fail_call(request, -ENOMEM, NULL);
            return finish(request);
        }
        size->ino = request->file->inode.ino;
        request->guard_ns = cli_deadline(request->session);
        cli_size_start(request->session, size, request->guard_ns);
    }
    return cli_size_step(request->session, size) ? take_size(request) : IO_SIZE;
}

/* Go on with a file that is absent. `source` is what its home has said. */
static enum io_state take_absent(struct capstan_request *request)
{
    const struct cli_source *source = &request->file->source;

    if (source->has_parts && !request->is_absent && request->pull == NULL)
        return IO_RUN;
    if (source->repository != 0 && !request->is_nowait &&
        !request->is_resident_only)
        return IO_PULL;
    io_request_fail(request, -ENODATA, "", "absent");
    return finish(request);
}

static enum io_state take_want(struct capstan_request *request)
{
    const struct cli_want *want = request->want;
    struct capstan_file *file = request->file;

    if (want->rc != 0) {
        io_request_fail(request, want->rc == -EAGAIN ? -ENODATA : want->rc,
                        want->rc == -EAGAIN ? "" : want->text, "absent");
        return finish(request);
    }
    if (!inode_is_sealed(&want->inode))
        return take_thawed(request, &want->inode);
    if (inode_is_present(&want->inode))
        return take_sealed(request, &want->inode);
    file->inode = want->inode;
    file->source = (struct cli_source){
        .repository = want->source,
        .until_ns = inode_is_soft(&want->inode)
                        ? 0
                        : clock_now(request->session->clock) + PULL_SOURCE_NS,
        .has_parts = want->has_parts};
    request->is_spread |= want->inode.layout.is_striped;
    request->is_sealed = request->has_eof = true;
    request->eof = want->inode.size;
    return take_absent(request);
}

/* Its bounces go back meanwhile, for the reads of other files. */
static enum io_state step_want(struct capstan_request *request)
{
    const struct cli_source *source = &request->file->source;
    struct capstan_session *session = request->session;
    struct cli_want *want = request->want;
    bool is_new = want == NULL || !want->is_active;

    if (is_new)
        restart(request);
    if (is_new && request->pull == NULL && request->is_sealed &&
        !request->is_nowait && request->file->inode.state == INODE_ABSENT &&
        source->repository != 0 && clock_now(session->clock) < source->until_ns)
        return take_absent(request);
    if (want == NULL)
        want = request->want = mem_calloc(1, sizeof(*want));
    if (want == NULL) {
        io_request_fail(request, -ENOMEM, "", "absent");
        return finish(request);
    }
    if (is_new) {
        want->may_thaw = !inode_is_frozen(&request->file->inode);
        cli_want_start(session, want, request->file->inode.ino,
                       request->is_nowait ? PROTO_OP_want : PROTO_OP_want_bytes,
                       !request->is_nowait && !request->is_resident_only);
    }
    request->guard_ns = cli_deadline(session);
    return cli_want_step(session, want) ? take_want(request) : IO_WANT;
}

static enum io_state step_pull(struct capstan_request *request)
{
    enum io_state next = pull_step(request);

    request->guard_ns = cli_deadline(request->session);
    return next == IO_DONE ? finish(request) : next;
}

static enum io_state step_thaw(struct capstan_request *request)
{
    struct cli_thaw *thaw = request->thaw;

    if (thaw == nullptr &&
        (thaw = request->thaw = mem_calloc(1, sizeof(*thaw))) == nullptr) {
        io_request_fail(request, -ENOMEM, "", "seal");
        return finish(request);
    }
    if (thaw->step == THAW_NEW) {
        restart(request);
        thaw->ino = request->file->inode.ino;
    }
    request->guard_ns = cli_deadline(request->session);
    if (!cli_thaw_step(request->session, thaw))
        return IO_THAW;
    if (thaw->rc != 0) {
        io_request_fail(request, thaw->rc, thaw->text, "seal");
        return finish(request);
    }
    cli_thaw_stop(request->session, thaw);
    thaw->step = THAW_NEW;
    request->thaws++;
    return take_thawed(request, &thaw->inode);
}

static enum io_state step_coded(struct capstan_request *request)
{
    enum io_state next = coded_read_step(request);

    return next == IO_DONE ? finish(request) : next;
}

static enum io_state step_ahead(struct capstan_request *request)
{
    int rc;

    switch (blocks_read(request)) {
    case BLOCKS_WAIT:
        return IO_AHEAD;
    case BLOCKS_TAKEN:
        return finish(request);
    case BLOCKS_MISSED:
        break;
    }
    rc = io_first_state(request) == IO_CODED ? 0 : io_request_allocate(request);
    if (rc == 0)
        return io_first_state(request);
    io_request_fail(request, rc, "", "parts");
    return finish(request);
}

static enum io_state step_stripe(struct capstan_request *request)
{
    struct cli_call *call = request->stripe;

    if (call == NULL) {
        call = request->stripe = mem_calloc(1, sizeof(*call));
        if (call == NULL) {
            fail_call(request, -ENOMEM, NULL);
            return finish(request);
        }
        request->guard_ns = cli_deadline(request->session);
        cli_columns_start(request->session, request->file->inode.ino,
                          io_columns_needed(request), request->guard_ns, call);
    }
    if (!cli_columns_step(call, &request->file->inode.layout))
        return IO_STRIPE;
    if (may_thaw(request, call->rc, call->rpc.text)) {
        free(call);
        request->stripe = nullptr;
        return IO_THAW;
    }
    if (call->rc != 0) {
        fail_call(request, call->rc, call);
        return finish(request);
    }
    free(call);
    request->stripe = nullptr;
    request->is_spread = true;
    return IO_RUN;
}

/* Go on as far as possible without another answer. */
static void pump(struct capstan_request *request)
{
    static enum io_state (*const step[])(struct capstan_request *) = {
        [IO_AHEAD] = step_ahead, [IO_STRIPE] = step_stripe,
        [IO_RUN] = step_run,     [IO_SIZE] = step_size,
        [IO_WANT] = step_want,   [IO_PULL] = step_pull,
        [IO_THAW] = step_thaw,
        [IO_CODED] = step_coded,
    };
    enum io_state before;

    do {
        request->is_ready = false;
        before = request->state;
        request->state = step[before](request);
    } while ((request->state != before || request->is_ready) &&
             request->state != IO_DONE);
}

void cli_request_begin(struct capstan_request *request)
{
    pump(request);
}

/* Calls end by their deadlines; this is for a bug in that. */
static bool is_overdue(const struct capstan_request *request, uint64_t now)
{
    const struct capstan_session *session = request->session;

    return now > request->guard_ns + NS_PER_SEC &&
           now > rpc_postponed_ns(session->rpc) + session->timeout_ns + NS_PER_SEC;
}

int cli_requests_pump(struct capstan_session *session)
{
    struct capstan_request *request, *next;
    uint64_t now = session->left_ns;
    int moved = 0;

    DL_FOREACH_SAFE(session->requests, request, next)
    {
        if (may_stop_waiting(request))
            request->is_ready = true;
        if (is_overdue(request, now)) {
            io_request_fail(request, -ETIMEDOUT, "", "no answer");
            request->state = finish(request);
        } else if (request->is_ready || request->state != IO_RUN) {
            moved += request->is_ready;
            pump(request);
        } else {
            continue;
        }
        moved += request->state == IO_DONE;
    }
    return moved;
}

/* When a request that waits for no answer must go on. */
static uint64_t pause_end(const struct capstan_request *request)
{
    if (request->state == IO_AHEAD)
        return request->wait_ns;
    if (request->state == IO_PULL)
        return pull_next_timer(request);
    if (request->state == IO_THAW)
        return cli_thaw_timer(request->thaw);
    if (request->coded != NULL)
        return request->coded->pause_ns;
    return request->want != NULL ? request->want->ask_ns : UINT64_MAX;
}

uint64_t cli_requests_next_timer(const struct capstan_session *session)
{
    const struct capstan_request *request;
    uint64_t next = UINT64_MAX;

    DL_FOREACH(session->requests, request)
        if ((request->state == IO_AHEAD || request->state >= IO_WANT) &&
            pause_end(request) < next)
            next = pause_end(request);
    return next;
}

void cli_request_stop(struct capstan_request *request)
{
    if (request->state != IO_DONE)
        request->state = finish(request);
}

void cli_requests_extend(struct capstan_session *session, uint64_t ns)
{
    struct capstan_request *request;

    DL_FOREACH(session->requests, request)
    {
        request->guard_ns += ns;
        if (request->size != NULL)
            request->size->deadline_ns += ns;
        if (request->coded != NULL)
            request->coded->moved_ns += ns;
    }
}

void cli_requests_abandon(struct capstan_session *session)
{
    struct capstan_request *request, *next;
    bool is_ours = cli_is_ours(session);

    DL_FOREACH_SAFE(session->requests, request, next)
    {
        if (is_ours)
            finish(request);
        free(request);
    }
    session->requests = NULL;
}
