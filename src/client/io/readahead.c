/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: after STEADY_MIN reads of one length, each as far behind the
 * last, the next few records are read in one request, with a lease, into a
 * window. The first read that is answered from it starts the next window, larger
 * than this one, so that from then on servers work while the program does.
 *
 * A window is as large as the program reads in a quarter of a lease: who takes
 * long between two reads gets none.
 *
 * Possible failure modes are:
 *
 * - The program goes elsewhere, or is late: what was read ahead was in vain, and
 *   it takes twice as many steady reads before that is tried again.
 *
 * - Somebody writes to the file: servers give no lease, at once and without
 *   bytes, and are left alone for a while.
 *
 * - A server is dead: a read waits for its window until that could not be used
 *   any more, then asks for itself.
 */
#include "client/io/readahead.h"

#include "base/copy.h"
#include "base/mem.h"
#include "client/io/io.h"

#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define WINDOW_BYTES (1u << 20)
#define RECORD_MAX (WINDOW_BYTES / 4) /* longer ones come fast enough alone */
#define STRIDE_MAX ((uint64_t)1 << 32)
#define RECORDS_MIN 2u
#define STEADY_MIN 3u
#define STEADY_MAX 1024u
#define STEADY_LONG 16u /* so many would have been worth it */
#define WINDOWS_MAX 32u /* of a session */
#define PAUSE_NS (2 * NS_PER_MS)
#define PAUSE_MAX_NS NS_PER_SEC
#define STOP_NS NS_PER_SEC /* a close waits so long for what is under way */

/* Records that were read ahead: `count` of them from `first` on. */
struct window {
    struct capstan_request *request; /* under way, or NULL */
    uint64_t first;
    uint64_t count; /* 0: none that could be used */
    uint64_t eof;   /* what ends beyond it is not here */
    uint64_t until_ns;
    bool is_used;
    char *memory;
};

/* What a session keeps for the next file. */
union spare {
    union spare *next;
    char memory[WINDOW_BYTES];
};

struct cli_readahead {
    uint64_t last, length; /* of the last read */
    uint64_t stride;       /* from the one before */
    uint64_t steady;       /* reads in a row with both */
    uint64_t wanted;       /* so many before one is read ahead */
    uint64_t since_ns, nsince; /* reads since then: how fast they come */
    uint64_t pause_ns, paused_ns; /* how long the next is, and until when */
    uint64_t count;        /* records in the last window */
    struct window windows[2];
    struct window *current; /* the last that a read was answered from */
};

/*
 * The pattern.
 */

static void drop_window(struct cli_readahead *ahead, struct window *window)
{
    if (window->count > 0 && !window->is_used && ahead->wanted < STEADY_MAX)
        ahead->wanted *= 2;
    window->count = 0;
}

/* What is too old can only be read anew. */
static void expire(struct cli_readahead *ahead, uint64_t now)
{
    for (unsigned i = 0; i < 2; i++)
        if (now >= ahead->windows[i].until_ns)
            drop_window(ahead, &ahead->windows[i]);
    if (ahead->current != NULL && ahead->current->count == 0)
        ahead->current = NULL;
}

static void drop(struct cli_readahead *ahead)
{
    if (ahead->steady >= STEADY_LONG && ahead->wanted > STEADY_MIN)
        ahead->wanted /= 2;
    drop_window(ahead, &ahead->windows[0]);
    drop_window(ahead, &ahead->windows[1]);
    ahead->current = NULL;
    ahead->count = RECORDS_MIN;
    ahead->steady = 0;
}

static void note(struct cli_readahead *ahead, const struct run *run)
{
    uint64_t stride = run->offset - ahead->last;

    if (run->length != ahead->length || stride != ahead->stride) {
        drop(ahead);
        ahead->stride = stride;
        ahead->length = run->length;
    }
    ahead->last = run->offset;
    ahead->steady++;
    ahead->nsince++;
}

static bool has(const struct cli_readahead *ahead, const struct window *window,
                const struct run *run)
{
    uint64_t behind = run->offset - window->first;

    return window->count > 0 && run->offset >= window->first &&
           behind % ahead->stride == 0 &&
           behind / ahead->stride < window->count;
}

static struct cli_readahead *make(struct capstan_file *file)
{
    struct cli_readahead *ahead = mem_calloc(1, sizeof(*ahead));

    if (ahead == NULL)
        return NULL;
    ahead->wanted = STEADY_MIN;
    ahead->pause_ns = PAUSE_NS;
    file->readahead = ahead;
    return ahead;
}

struct window *cli_window_find(struct capstan_file *file,
                               const struct run *runs, size_t nruns)
{
    struct cli_readahead *ahead = file->readahead;
    bool is_one = nruns == 1 && runs->count == 1 && runs->length <= RECORD_MAX;

    if (ahead == NULL) /* many files are read from the beginning, once */
        ahead = is_one && runs->offset > 0 ? make(file) : NULL;
    if (ahead == NULL)
        return NULL;
    if (!is_one) {
        drop(ahead);
        return NULL;
    }
    note(ahead, runs);
    expire(ahead, file->session->left_ns);
    for (unsigned i = 0; i < 2; i++)
        if (has(ahead, &ahead->windows[i], runs))
            return &ahead->windows[i];
    return NULL;
}

/*
 * Windows.
 */

/* Its request is over, if there was one: is what came of use? */
static void settle(struct cli_readahead *ahead, struct window *window)
{
    struct capstan_request *request = window->request;

    if (request == NULL)
        return;
    if (request->rc != 0) {
        window->count = 0;
        ahead->paused_ns = request->session->left_ns + ahead->pause_ns;
        if (ahead->pause_ns < PAUSE_MAX_NS)
            ahead->pause_ns *= 2;
    } else {
        ahead->pause_ns = PAUSE_NS;
    }
    window->eof = request->has_eof ? request->eof : UINT64_MAX;
    free(request->runs);
    free(request);
    window->request = NULL;
}

static bool is_over(const struct window *window)
{
    return window->request == NULL || window->request->state == IO_DONE;
}

/* As many as are read in a quarter of a lease, at the pace of late. */
static uint64_t next_count(struct cli_readahead *ahead, uint64_t now)
{
    uint64_t each_ns = (now - ahead->since_ns) / ahead->nsince + 1;
    uint64_t in_time = PROTO_LEASE_NS / 4 / each_ns;
    uint64_t count = 2 * ahead->count;

    if (count > WINDOW_BYTES / ahead->length)
        count = WINDOW_BYTES / ahead->length;
    ahead->since_ns = now;
    ahead->nsince = 0;
    return count < in_time ? count : in_time;
}

static void start(struct capstan_file *file, struct window *window,
                  uint64_t first, uint64_t count, uint64_t now)
{
    const struct cli_readahead *ahead = file->readahead;
    const struct capstan_run run = {.offset = first,
                                    .length = ahead->length,
                                    .stride = ahead->stride,
                                    .count = count,
                                    .memory = window->memory,
                                    .mem_stride = (int64_t)ahead->length};

    if (cli_read_leased(file, &run, &window->request) != 0)
        return;
    window->first = first;
    window->count = count;
    window->until_ns = now + PROTO_LEASE_NS;
    window->is_used = false;
}

/* Memory that was used before has its pages. */
static char *take_memory(struct capstan_session *session)
{
    union spare *spare = session->spare_windows;

    if (spare != NULL) {
        session->spare_windows = spare->next;
        return spare->memory;
    }
    if (session->nwindows == WINDOWS_MAX)
        return NULL;
    spare = malloc(WINDOW_BYTES);
    session->nwindows += spare != NULL;
    return (char *)spare;
}

/* Our own writes do not wait for our leases. */
static bool is_writing(const struct capstan_session *session, uint64_t ino)
{
    const struct capstan_request *request;

    DL_FOREACH(session->requests, request)
        if (request->is_write && request->file->inode.ino == ino)
            return true;
    return false;
}

static bool may_start(struct capstan_file *file, struct window *window)
{
    struct capstan_session *session = file->session;

    if (session->no_readahead || is_writing(session, file->inode.ino))
        return false;
    if (window->memory == NULL)
        window->memory = take_memory(session);
    return window->memory != NULL;
}

/* Where what is not read ahead yet begins. */
static uint64_t next_first(const struct cli_readahead *ahead)
{
    const struct window *current = ahead->current;

    return current == NULL ? ahead->last + ahead->stride
                           : current->first + current->count * ahead->stride;
}

static bool is_at_end(const struct cli_readahead *ahead, uint64_t first)
{
    return ahead->current != NULL &&
           first + ahead->length > ahead->current->eof;
}

void cli_readahead_go_on(struct capstan_file *file)
{
    struct cli_readahead *ahead = file->readahead;
    uint64_t now = file->session->left_ns, first, count;
    struct window *window;

    if (ahead == NULL || ahead->steady < ahead->wanted ||
        now < ahead->paused_ns || ahead->stride < ahead->length ||
        ahead->stride > STRIDE_MAX)
        return;
    window = &ahead->windows[ahead->current == &ahead->windows[0]];
    if (!is_over(window))
        return;
    settle(ahead, window);
    first = next_first(ahead);
    if ((window->count > 0 && window->first >= first) ||
        is_at_end(ahead, first) || !may_start(file, window))
        return;
    count = next_count(ahead, now);
    if (count < RECORDS_MIN)
        return;
    ahead->count = count;
    start(file, window, first, count, now);
}

enum cli_window_state cli_window_take(const struct capstan_file *file,
                                      struct window *window,
                                      const struct run *run)
{
    struct cli_readahead *ahead = file->readahead;
    uint64_t now = clock_now(file->session->clock);

    if (window->count == 0 || run->length != ahead->length ||
        !has(ahead, window, run) || now >= window->until_ns)
        return CLI_WINDOW_MISSED;
    if (!is_over(window))
        return CLI_WINDOW_WAIT;
    settle(ahead, window);
    if (window->count == 0 || run->offset + run->length > window->eof)
        return CLI_WINDOW_MISSED;
    copy_bytes((void *)run->mem,
               window->memory + (run->offset - window->first) / ahead->stride *
                                    ahead->length,
               run->length);
    window->is_used = true;
    ahead->current = window;
    if (ahead->wanted > STEADY_MIN)
        ahead->wanted--;
    return CLI_WINDOW_TAKEN;
}

/*
 * Ends.
 */

void cli_readahead_drop(struct capstan_file *file)
{
    if (file->readahead != NULL)
        drop(file->readahead);
}

void cli_readahead_stop(struct capstan_file *file)
{
    struct cli_readahead *ahead = file->readahead;
    uint64_t until_ns = clock_now(file->session->clock) + STOP_NS;
    struct window *window;

    for (unsigned i = 0; ahead != NULL && i < 2; i++) {
        window = &ahead->windows[i];
        while (!is_over(window) &&
               clock_now(file->session->clock) < until_ns)
            cli_turn(file->session, until_ns);
        if (!is_over(window))
            cli_request_stop(window->request);
    }
}

void cli_readahead_abandon(struct capstan_session *session)
{
    struct capstan_file *file;
    struct window *window;

    DL_FOREACH(session->files, file)
        for (unsigned i = 0; file->readahead != NULL && i < 2; i++) {
            window = &file->readahead->windows[i];
            if (is_over(window))
                settle(file->readahead, window);
            window->request = NULL;
        }
}

void cli_readahead_end(struct capstan_file *file)
{
    struct cli_readahead *ahead = file->readahead;
    struct window *window;
    union spare *spare;

    for (unsigned i = 0; ahead != NULL && i < 2; i++) {
        window = &ahead->windows[i];
        if (is_over(window))
            settle(ahead, window);
        if (window->memory != NULL) {
            spare = (union spare *)window->memory;
            spare->next = file->session->spare_windows;
            file->session->spare_windows = spare;
        }
    }
    free(ahead);
    file->readahead = NULL;
}

void cli_readahead_free(struct capstan_session *session)
{
    union spare *spare;

    while ((spare = session->spare_windows) != NULL) {
        session->spare_windows = spare->next;
        free(spare);
    }
}
