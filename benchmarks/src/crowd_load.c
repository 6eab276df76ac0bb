/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One process of benchmarks/crowd: many sessions that read 4 KiB at random.
 *
 *   crowd_load FILE BLOCKS SESSIONS
 *
 * Each block of FILE begins with its number. The program says "ready", and
 * answers each line of its input with one line:
 *
 *   join       all sessions begin at once, and read from each target; "joined"
 *   SECONDS    each session keeps one read under way; how many each has ended
 *
 * Any failure is said and ends the program with status 1.
 */
#include "base/clock.h"
#include "base/fd.h"
#include "base/rng.h"

#include <capstan/file.h>
#include <capstan/inode.h>
#include <capstan/session.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define BLOCK 4096u

struct reader {
    struct capstan_session *session;
    struct capstan_file *file;
    struct capstan_request *request; /* NULL: none is under way */
    uint64_t block;
    uint64_t nreads;
    uint64_t bytes[BLOCK / 8];
};

struct crowd {
    struct reader *readers;
    unsigned count;
    uint64_t nblocks;
    struct capstan_file_layout layout;
    struct rng rng;
    uint64_t until_ns; /* 0: it joins */
};

static void die(const char *text)
{
    fprintf(stderr, "crowd_load: %s\n", text);
    _exit(1);
}

static void check(const struct reader *reader, int rc)
{
    if (rc != 0)
        die(capstan_session_error(reader->session));
}

/* One session looks the file up, as one rank of a job does. */
static void open_all(struct crowd *crowd, const char *path)
{
    struct reader *first = crowd->readers;
    struct capstan_opened *opened;

    for (unsigned i = 0; i < crowd->count; i++)
        if (capstan_session_open(NULL, &first[i].session) != 0)
            die(capstan_open_error());
    check(first, capstan_file_open(first->session, path, CAPSTAN_OPEN_READ,
                                   NULL, &first->file));
    capstan_file_layout(first->file, &crowd->layout);
    if (capstan_file_opened(first->file, &opened) != 0)
        die("out of memory");
    for (struct reader *at = first + 1; at < first + crowd->count; at++)
        check(at, capstan_opened_open(at->session, opened, CAPSTAN_OPEN_READ,
                                      &at->file));
    capstan_opened_free(&opened);
}

static void start(struct crowd *crowd, struct reader *reader)
{
    struct capstan_run run = {
        .length = BLOCK, .count = 1, .memory = reader->bytes};

    reader->block = crowd->until_ns == 0
                        ? reader->nreads * crowd->layout.stripe_size / BLOCK
                        : rng_below(&crowd->rng, crowd->nblocks);
    run.offset = reader->block * BLOCK;
    check(reader,
          capstan_file_readv_start(reader->file, &run, 1, &reader->request));
}

static bool has_ended(struct reader *reader)
{
    uint64_t len;
    bool is_done;

    check(reader, capstan_request_test(&reader->request, &is_done, &len));
    if (is_done && (len != BLOCK || reader->bytes[0] != reader->block))
        die("a read has brought wrong bytes");
    return is_done;
}

static bool goes_on(const struct crowd *crowd, struct reader *reader)
{
    reader->nreads++;
    if (crowd->until_ns == 0)
        return reader->nreads < crowd->layout.width;
    return clock_now(clock_real()) < crowd->until_ns;
}

/* One thread turns all sessions, and none waits for another. */
static void run(struct crowd *crowd)
{
    struct reader *end = crowd->readers + crowd->count, *at, *waiting;
    bool has_moved;

    for (at = crowd->readers; at < end; at++) {
        at->nreads = 0;
        start(crowd, at);
    }
    do {
        has_moved = false;
        waiting = NULL;
        for (at = crowd->readers; at < end; at++) {
            if (at->request != NULL && has_ended(at) && goes_on(crowd, at)) {
                has_moved = true;
                start(crowd, at);
            }
            if (at->request != NULL && waiting == NULL)
                waiting = at;
        }
        if (waiting != NULL && !has_moved)
            capstan_session_wait(waiting->session, 5000);
    } while (waiting != NULL);
}

static void obey(struct crowd *crowd, const char *line)
{
    uint64_t for_ns = (uint64_t)(strtod(line, NULL) * 1e9);

    crowd->until_ns = for_ns == 0 ? 0 : clock_now(clock_real()) + for_ns;
    run(crowd);
    if (for_ns == 0)
        fputs("joined", stdout);
    for (unsigned i = 0; for_ns != 0 && i < crowd->count; i++)
        printf("%" PRIu64 " ", crowd->readers[i].nreads);
    putchar('\n');
}

int main(int argc, char **argv)
{
    struct crowd crowd = {0};
    char line[32];

    if (argc == 4) {
        crowd.nblocks = strtoull(argv[2], NULL, 10);
        crowd.count = (unsigned)strtoul(argv[3], NULL, 10);
    }
    if (crowd.nblocks == 0 || crowd.count == 0)
        die("usage: crowd_load FILE BLOCKS SESSIONS");
    setvbuf(stdout, NULL, _IOLBF, 0);
    fd_raise_limit();
    rng_init(&crowd.rng, clock_now(clock_real()));
    crowd.readers = calloc(crowd.count, sizeof(*crowd.readers));
    if (crowd.readers == NULL)
        die("out of memory");
    open_all(&crowd, argv[1]);
    puts("ready");
    while (fgets(line, sizeof(line), stdin) != NULL)
        obey(&crowd, line);
    for (unsigned i = 0; i < crowd.count; i++)
        capstan_session_close(&crowd.readers[i].session);
    free(crowd.readers);
    return 0;
}
