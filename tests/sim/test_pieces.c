/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads of absent files in pieces, under faults (tier_faults.h), with one copy or
 * two. Side by side: two readers, three movers that serve pieces and often lack
 * room, one that fetches whole files, and an owner who releases files and parts.
 * Now and then a source has changed. Every byte that a read brings is compared.
 *
 * Each seed begins without faults, and counts what the repository sends.
 *
 *     test_pieces                 some seeds, rights, races, and planted mistakes
 *     test_pieces SEED [COUNT]    these seeds; one alone tells its faults;
 *                                 with none, only the races run
 */
#include "base/crc32c.h"
#include "base/log.h"
#include "base/number.h"
#include "client/io/open_file.h"
#include "client/session/call.h"
#include "sim/tier_faults.h"
#include "store/sums/priv.h"

#include "tests/base/seed.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define SEEDS 4
#define PLANTED_SEEDS 100 /* within so many a mistake must be found */
#define FILES 4
#define LEN_MAX 400000u /* above PROTO_SMALL_FILE */
#define RELEASES 16
#define USER 10
#define STRANGER 11
#define CHANGED "the source has changed"
#define WRONG_BYTES 3 /* exit status */
#define PATIENCE_NS (3600 * NS_PER_SEC)
#define ANY TIER_FAULTS_ANY

enum { ROOT, OWNER, READER, FETCHER = READER + 2, MOVER, MOVERS = 3 };

static const struct fault_step steps[] = {
    {"want", PROTO_OP_want_bytes, ANY, 5},
    {"pull", PROTO_OP_pull, ANY, 2},
    {"put", PROTO_OP_piece_put, ANY, 5},
    {"turn of parts", PROTO_OP_parts_begin, ANY, 80},
    {"column", PROTO_OP_obj_parts, ANY, 3},
    {"keep", PROTO_OP_write, false, 10},
    {"join", PROTO_OP_fetch_join, ANY, 80},
    {"filled", PROTO_OP_fetch_step, PROTO_FETCH_FILLED, 150},
    {"fetched", PROTO_OP_fetch_step, PROTO_FETCH_DONE, 150},
    {"release: home", PROTO_OP_tier_set, PROTO_TIER_FORCE_RELEASE, 80},
    {"release: column", PROTO_OP_obj_state, PROTO_MARK_RELEASE, 40},
    {"read", PROTO_OP_read, ANY, 2},
};

static struct file {
    char name[2];
    uint64_t ino;
    size_t size;
    uint8_t bytes[LEN_MAX];
} files[FILES];

static enum {
    NO_MISTAKE,
    HOLES_ARE_READ,
    TRIMS_ARE_MISSED,
    WRITES_COUNT_MORE,
    MISTAKES
} mistake;
static struct sim_cluster sim;
static struct rng rng;
static bool is_faulty, is_ending, may_movers_end;
static uint64_t sent_bytes,
    room_bytes; /* by the repository; left in the cache */
static unsigned long nreads, nfailed, nfates[CAPSTAN_PIECE_LAST + 1], nshared;

/* The STAT that begins the next READ ends, but its server learns of it later. */
static struct {
    bool is_wanted;
    struct obj_io *io;
    obj_done_fn *done;
} late;

static void hold(struct obj_io *io)
{
    late.io = io;
}

typeof(parts_cover) __real_parts_cover, __wrap_parts_cover;
typeof(parts_follow) __real_parts_follow, __wrap_parts_follow;

bool __wrap_parts_cover(const struct sums_store *store,
                        const struct sum_object *object, uint64_t offset,
                        uint64_t length)
{
    return __real_parts_cover(store, object, offset,
                              mistake == HOLES_ARE_READ ? 0 : length);
}

void __wrap_parts_follow(const struct sum_op *op)
{
    size_t more = mistake == WRITES_COUNT_MORE && op->user->verb == OBJ_WRITE
                      ? SUMS_BLOCK
                      : 0;

    op->user->length += more;
    if (mistake != TRIMS_ARE_MISSED || op->user->verb != OBJ_TRUNCATE)
        __real_parts_follow(op);
    op->user->length -= more;
    if (late.is_wanted && op->user->verb == OBJ_STAT && op->user->wants_state &&
        op->user->is_size_only && op->user->length == 0) {
        late.is_wanted = false;
        late.done = op->user->done;
        op->user->done = hold;
    }
}

[[gnu::format(printf, 2, 3), noreturn]] static void
fail(int status, const char *format, ...)
{
    va_list args;

    printf("seed %" PRIu64 " at %.6f s: ", sim.config.seed,
           (double)sim.clock.now_ns / NS_PER_SEC);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\n");
    fflush(stdout);
    _exit(status);
}

static void expect(struct capstan_session *session, int rc, int wanted,
                   const char *what)
{
    if (rc != wanted)
        fail(1, "%s: %d, not %d: %s", what, rc, wanted,
             capstan_session_error(session));
}

static uint64_t draw(uint64_t below)
{
    return rng_below(&rng, below);
}

static void check_patience(void)
{
    if (sim.clock.now_ns > PATIENCE_NS)
        fail(1, "no end");
}

static void rest(uint64_t most_ms)
{
    check_patience();
    sim_run(&sim, 1 + draw(1 + draw(most_ms * NS_PER_MS)));
}

static struct capstan_file *open_file(struct capstan_session *session,
                                      const struct file *file)
{
    struct capstan_file *open = nullptr;

    expect(session,
           capstan_file_open(session, file->name,
                             CAPSTAN_OPEN_READ | CAPSTAN_OPEN_AHEAD, nullptr,
                             &open),
           0, "open");
    return open;
}

/*
 * Movers.
 */

static int read_source(void *ctx, const struct capstan_tier_stat *st,
                       uint64_t offset, void *memory, size_t length,
                       char *failure)
{
    const struct file *file = &files[st->origin.key[0] - 'a'];

    if (offset + length > file->size)
        fail(WRONG_BYTES, "a mover reads beyond %s", file->name);
    rest(is_faulty && draw(200) == 0 ? 8000 : 3);
    if (is_faulty && draw(150) == 0) {
        strcpy(failure, CHANGED);
        return -1;
    }
    memcpy(memory, file->bytes + offset, length);
    sent_bytes += length;
    return 0;
}

static void delivered(void *ctx)
{
    if (is_faulty)
        rest(draw(100) == 0 ? 8000 : 1);
}

static void mover(struct capstan_session *session)
{
    const struct capstan_source source = {"sim", read_source, delivered,
                                          .memory = malloc(CAPSTAN_PIECE_MAX)};
    const struct capstan_tier_piece none = {};
    struct capstan_taker taker = {"sim", 500, &none, .count = 1};
    struct capstan_tier_piece piece;
    enum capstan_piece_fate fate;

    while (!may_movers_end) {
        check_patience();
        taker.has_room = is_faulty ? draw(4) > 0 : room_bytes > 0;
        if (capstan_piece_take(session, &taker, &piece) != 0)
            continue;
        piece.has_room &= is_faulty ? draw(8) > 0 : piece.length <= room_bytes;
        if (!is_faulty && room_bytes < UINT64_MAX)
            room_bytes = piece.has_room ? room_bytes - piece.length : 0;
        if (capstan_piece_serve(session, &piece, &source, &fate) == -EIO &&
            fate != CAPSTAN_PIECE_GONE &&
            strstr(capstan_session_error(session), "checksum"))
            fail(WRONG_BYTES, "%s", capstan_session_error(session));
        nfates[fate]++;
    }
    capstan_piece_leave(session, &taker);
    free(source.memory);
}

static void (*after_join)(void); /* called once, if set */

static void fetcher(struct capstan_session *session)
{
    const struct capstan_claim claim = {"sim", 500, UINT64_MAX};
    uint8_t *memory = malloc(LEN_MAX);
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;
    uint64_t resident;

    while (!may_movers_end) {
        int rc = capstan_fetch_join(session, &claim, &fetch, &info);
        bool is_shared = rc == 0 && capstan_fetch_is_shared(fetch, &resident);

        if (rc != 0)
            continue;
        nshared += is_shared;
        if (is_shared && after_join != nullptr) {
            after_join();
            after_join = nullptr;
        }
        for (size_t at = 0, len; rc == 0 && at < info.size; at += len) {
            len = least(info.size - at, (1 + draw(20)) * 4096);
            rest(2);
            sent_bytes += is_shared ? 0 : len;
            rc = is_shared
                     ? capstan_fetch_pull(fetch, memory, len)
                     : capstan_fetch_write(
                           fetch, files[info.origin.key[0] - 'a'].bytes + at,
                           len);
        }
        if (capstan_fetch_end(&fetch, rc == 0 ? nullptr : "") == -EIO &&
            strstr(capstan_session_error(session), "checksum"))
            fail(WRONG_BYTES, "%s", capstan_session_error(session));
    }
    free(memory);
}

/*
 * Readers.
 */

/* Read runs into their own offsets of a buffer, and compare all of it. */
static void read_runs(struct capstan_file *open, const struct file *file,
                      struct capstan_run *runs, size_t nruns)
{
    uint8_t *found = calloc(2, LEN_MAX), *wanted = found + LEN_MAX;
    const char *text = capstan_session_error(open->session);
    uint64_t done, total = 0;
    int rc;

    for (size_t i = 0; i < nruns; i++) {
        runs[i].memory = found + runs[i].offset;
        runs[i].mem_stride = (int64_t)runs[i].stride;
        for (uint64_t k = 0; k < runs[i].count; k++) {
            uint64_t at =
                least(runs[i].offset + k * runs[i].stride, file->size);
            uint64_t len = least(runs[i].length, file->size - at);

            memcpy(wanted + at, file->bytes + at, len);
            total += len;
        }
    }
    rc = capstan_file_readv(open, runs, nruns, &done);
    nreads++;
    if (rc == -EIO && is_faulty &&
        (strstr(text, CHANGED) || strstr(text, "no mover"))) {
        nfailed++;
    } else {
        expect(open->session, rc, 0, "read");
        if (done != total || memcmp(found, wanted, LEN_MAX) != 0)
            fail(WRONG_BYTES,
                 "%s: wrong bytes from %" PRIu64 " on, %" PRIu64 " of %" PRIu64,
                 file->name, runs->offset, done, total);
    }
    free(found);
}

static void read_extent(struct capstan_file *open, const struct file *file,
                        uint64_t offset, uint64_t length)
{
    read_runs(open, file,
              &(struct capstan_run){offset, least(length, LEN_MAX - offset),
                                    .count = 1},
              1);
}

static void read_somehow(struct capstan_file *open, const struct file *file)
{
    uint64_t at = draw(least(file->size, LEN_MAX / 2) + 1),
             stride = 1 + draw(12000);
    struct capstan_run runs[6];

    switch (draw(8)) {
    case 0:
        read_extent(open, file, 0, LEN_MAX);
        break;
    case 1: /* from the fourth on they are read ahead */
        for (unsigned i = 0; i < 10; i++)
            read_extent(open, file, at + i * 1500, 700);
        break;
    case 2:
        read_runs(open, file,
                  &(struct capstan_run){at, 1 + draw(stride), stride,
                                        .count = 1 + draw(16)},
                  1);
        break;
    case 3: /* in any order, and overlapping */
        for (unsigned i = 0; i < 6; i++)
            runs[i] = (struct capstan_run){at + draw(30000), 1 + draw(3000),
                                           3000, .count = 1 + draw(3)};
        read_runs(open, file, runs, 6);
        break;
    default:
        read_extent(open, file, draw(file->size), 1 + draw(40000));
    }
}

/* Old openings know nothing of what has been filled or released since. */
static void reader(struct capstan_session *session)
{
    struct capstan_file *old[FILES];

    for (unsigned i = 0; i < FILES; i++)
        old[i] = open_file(session, &files[i]);
    while (!is_ending) {
        unsigned i = (unsigned)draw(FILES);
        struct capstan_file *other =
            draw(3) == 0 ? open_file(session, &files[i]) : nullptr;

        read_somehow(other != nullptr ? other : old[i], &files[i]);
        capstan_file_close(&other);
        rest(1000);
    }
    for (unsigned i = 0; i < FILES; i++)
        capstan_file_close(&old[i]);
}

static void owner(struct capstan_session *session)
{
    for (unsigned i = 0; i < RELEASES; i++) {
        const struct file *file = &files[draw(FILES)];
        uint64_t resident = 0;
        int rc =
            draw(2) == 0
                ? capstan_release(session, file->ino, CAPSTAN_RELEASE_FORCE)
                : capstan_release_part(session, file->ino, draw(file->size));

        expect(session, rc == -EBUSY || rc == -ESTALE ? 0 : rc, 0, "release");
        rest(3000);
        expect(session, capstan_tier_resident(session, file->ino, &resident), 0,
               "resident");
        if (resident > file->size)
            fail(1, "%" PRIu64 " bytes of %s are resident", resident,
                 file->name);
        if (draw(4) == 0)
            expect(session, capstan_want(session, file->ino, 0), 0, "want");
    }
}

/*
 * Without faults.
 */

/* Read every sample of all files once, in a shuffled order. */
static void epoch(struct capstan_session *session)
{
    constexpr uint64_t SAMPLE = 23456;
    constexpr uint64_t SAMPLES = FILES * (LEN_MAX / SAMPLE + 1);
    uint64_t order[SAMPLES] = {};

    for (uint64_t i = 0; i < SAMPLES; i++) {
        uint64_t j = draw(i + 1);

        order[i] = order[j];
        order[j] = i;
    }
    for (uint64_t i = 0; i < SAMPLES; i++) {
        const struct file *file = &files[order[i] % FILES];
        struct capstan_file *open = open_file(session, file);

        read_extent(open, file, order[i] / FILES * SAMPLE, SAMPLE);
        capstan_file_close(&open);
    }
}

static uint64_t absent_bytes(void)
{
    struct capstan_session *session = sim.clients[OWNER];
    struct capstan_tier_stat st;
    uint64_t sum = 0, resident;

    for (unsigned i = 0; i < FILES; i++) {
        expect(session, capstan_tier_stat(session, files[i].ino, &st), 0,
               "stat");
        expect(session, capstan_tier_resident(session, files[i].ino, &resident),
               0, "resident");
        if ((st.state == CAPSTAN_SEALED) != (resident == files[i].size))
            fail(1, "%s has %" PRIu64 " bytes in state %d", files[i].name,
                 resident, st.state);
        sum += files[i].size - resident;
    }
    return sum;
}

/* Pieces that are kept have whole blocks, and two at once may share one. */
static void expect_sent(uint64_t bytes, const char *what)
{
    if (sent_bytes < bytes || sent_bytes > bytes + bytes / 10)
        fail(1, "%s: %" PRIu64 " bytes were sent, not %" PRIu64, what,
             sent_bytes, bytes);
    sent_bytes = 0;
    sim_run(&sim, 2 * NS_PER_SEC); /* the columns drop what has been read */
}

static void count_bytes(void)
{
    uint64_t absent = absent_bytes();

    sent_bytes = 0;
    room_bytes = absent / 2;
    sim_run(&sim, 2 * NS_PER_SEC);
    epoch(sim.clients[READER]);
    expect_sent(absent, "the first epoch");
    absent = absent_bytes();
    room_bytes = 0;
    epoch(sim.clients[READER]);
    expect_sent(absent, "the second epoch");

    /* Two readers and a prefetch at once; a small file's prefetch is left out. */
    room_bytes = UINT64_MAX;
    sim_run(&sim, 2 * NS_PER_SEC);
    expect(sim.clients[OWNER],
           capstan_want(sim.clients[OWNER], files[0].ino, 0), 0, "want");
    program_start(&sim, READER, epoch);
    program_start(&sim, READER + 1, epoch);
    program_join(READER);
    program_join(READER + 1);
    sim_run(&sim, 2 * NS_PER_SEC);
    expect_sent(absent, "the last epoch");
    if (absent_bytes() != 0)
        fail(1, "the files have not become whole");
}

/*
 * A seed.
 */

static void import_files(void)
{
    struct capstan_session *session = sim.clients[OWNER];

    for (unsigned i = 0; i < FILES; i++) {
        struct file *file = &files[i];
        struct capstan_origin origin = {.repository = "sim",
                                        .has_crc = draw(2) == 0};
        struct capstan_import what = {i == 0 ? 0600 : 0644, .origin = &origin};
        struct capstan_stat st;

        file->name[0] = origin.key[0] = (char)('a' + i);
        what.size = file->size =
            i == 0 ? LEN_MAX - draw(50000) : 1 + draw(LEN_MAX >> i);
        for (size_t k = 0; k < file->size;
             k++) /* no zeros: a mistake brings those */
            file->bytes[k] =
                (uint8_t)(rng_mix(k / 8 + i * LEN_MAX) >> k % 8 * 8) | 1;
        origin.crc = crc32c(0, file->bytes, file->size);
        expect(session,
               capstan_import_at(session, CAPSTAN_ROOT, file->name, &what, &st),
               0, "import");
        file->ino = st.ino;
    }
    sim_run(&sim, 2 * NS_PER_SEC); /* they are durable then */
}

static void start(struct sim_config config)
{
    const struct capstan_change open = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0777};

    rng_init(&rng, config.seed);
    config.nclients = SIM_CLIENTS_MAX;
    config.timeout_ms = 300000;
    config.ntargets = 3 + (unsigned)draw(2);
    config.stripe_size = 8192u << draw(5);
    sim_init(&sim, &config);
    expect(sim.clients[ROOT], capstan_setattr(sim.clients[ROOT], "/", 0, &open),
           0, "chmod");
    for (unsigned i = OWNER; i < SIM_CLIENTS_MAX; i++)
        sim_client_be(&sim, i, USER, USER);
    is_faulty = is_ending = may_movers_end = false;
    import_files();
    for (unsigned i = 0; i < MOVERS; i++)
        program_start(&sim, MOVER + i, mover);
    program_start(&sim, FETCHER, fetcher);
    sim_run(&sim, NS_PER_SEC);
}

static void end(void)
{
    may_movers_end = true;
    for (unsigned i = FETCHER; i < MOVER + MOVERS; i++)
        program_join(i);
    sim_fini(&sim);
}

static void see_problem(void *ctx, const struct capstan_problem *problem)
{
    if (problem->kind != CAPSTAN_PROBLEM_LEFTOVER || !problem->is_repaired)
        fail(1, "fsck: %s, inode %" PRIx64 ", target %u", problem->name,
             problem->ino, problem->target);
}

/* In the end fsck and a scrub find nothing wrong, and all files can be made whole. */
static void check_stores(void)
{
    struct capstan_session *session = sim.clients[ROOT];
    struct capstan_check_options options = {true, see_problem, nullptr,
                                            nullptr};
    struct capstan_check_counts counts;
    struct capstan_scrub_bad bad[256];
    size_t nbad;

    expect(session, capstan_check(session, &options, &counts), 0, "fsck");
    for (uint16_t id = 1; id <= sim.config.ntargets; id++) {
        struct capstan_scrub scrub = {};

        while (!scrub.is_done)
            expect(session,
                   capstan_target_scrub(session, id, 1 << 26, &scrub, bad, 256,
                                        &nbad),
                   0, "scrub");
        if (scrub.bad > 0)
            fail(1, "scrub: %" PRIu64 " bad blocks on target %u", scrub.bad,
                 id);
    }
    for (unsigned i = 0; i < FILES; i++)
        expect(session, capstan_want(session, files[i].ino, CAPSTAN_WANT_WAIT),
               0, "fetch");
    epoch(sim.clients[READER]);
}

static void run_seed(uint64_t seed, bool is_verbose)
{
    unsigned percent = seed % 4 >= 2;

    start((struct sim_config){.seed = seed,
                              .ncopies = 1 + seed % 2,
                              .has_wrong_clocks = true,
                              .knows_users = seed % 3 == 0,
                              .drop_percent = percent,
                              .duplicate_percent = percent,
                              .reorder_percent = percent,
                              .break_percent = percent});
    if (percent == 0 && mistake == NO_MISTAKE)
        count_bytes();
    is_faulty = true;
    tier_faults_start(&sim, is_verbose);
    program_start(&sim, OWNER, owner);
    program_start(&sim, READER, reader);
    program_start(&sim, READER + 1, reader);
    program_join(OWNER);
    tier_faults_start(nullptr, false);
    is_ending = true;
    program_join(READER);
    program_join(READER + 1);
    room_bytes = UINT64_MAX;
    is_faulty = false;
    sim_run(&sim, 60 * NS_PER_SEC); /* all who stood still have woken up */
    check_stores();
    end();
}

/*
 * Rights.
 */

/* Pull until there is an answer. @return its code, or its kind. */
static int pull_raw(struct capstan_session *session, uint16_t target,
                    struct proto_req_pull req)
{
    struct cli_call call = {
        .target = target, .opcode = PROTO_OP_pull, .req.pull = req};

    while (cli_call(session, &call, cli_deadline(session)) == 0 &&
           (call.rep.pull.answer == PROTO_PULLED_HELD ||
            call.rep.pull.answer == PROTO_PULLED_LATER))
        call.req.pull.waited_ns += NS_PER_SEC;
    return call.rc != 0 ? call.rc : call.rep.pull.answer;
}

static struct proto_req_pull first_byte(const struct inode *inode)
{
    const struct layout *layout = &inode->layout;

    return (struct proto_req_pull){inode->ino,
                                   USER,
                                   origin_repository("sim"),
                                   layout->stripe_size,
                                   layout_object_size(layout->stripe_size,
                                                      layout_columns(layout), 0,
                                                      inode->size),
                                   .wanted = 1};
}

/* Another user gets only files that it may read, and only as their owner has imported them. */
static void check_rights(void)
{
    const struct capstan_tier_piece none = {};
    const struct capstan_taker taker = {"sim", 100, &none, .count = 1};
    struct capstan_file *closed, *open;
    struct capstan_session *stranger;
    struct capstan_tier_piece piece;
    struct proto_req_pull req;
    struct capstan_stat st;
    struct cli_call put;
    uint16_t target;

    start((struct sim_config){.seed = 1, .knows_users = true});
    sim_client_be(&sim, READER, STRANGER, STRANGER);
    stranger = sim.clients[READER];
    room_bytes = sent_bytes = 0;
    closed = open_file(sim.clients[OWNER], &files[0]);
    expect(stranger, capstan_stat(stranger, files[0].name, &st), 0, "stat");
    req = first_byte(&closed->inode);
    for (req.is_fetch = 0; req.is_fetch < 2; req.is_fetch++)
        expect(stranger,
               pull_raw(stranger, closed->inode.layout.targets[0], req),
               -EACCES, "a closed file");

    open = open_file(stranger, &files[1]);
    target = open->inode.layout.targets[0];
    req = first_byte(&open->inode);
    req.offset = req.object_size;
    expect(stranger, pull_raw(stranger, target, req), -EINVAL,
           "beyond the object");
    req.object_size += 100;
    expect(stranger, pull_raw(stranger, target, req), -EIO, "beyond the file");
    if (sent_bytes != 0)
        fail(1, "a mover has read for a request that is refused");

    /* It names itself as the owner, and takes the piece. */
    req = first_byte(&open->inode);
    req.uid = STRANGER;
    expect(stranger, capstan_piece_take(stranger, &taker, &piece), -EAGAIN,
           "take");
    put = (struct cli_call){
        .target = target, .opcode = PROTO_OP_pull, .req.pull = req};
    expect(stranger, cli_call(stranger, &put, cli_deadline(stranger)), 0,
           "its own piece");
    expect(stranger, capstan_piece_take(stranger, &taker, &piece), 0, "take");
    put =
        (struct cli_call){.target = target,
                          .opcode = PROTO_OP_piece_put,
                          .req.piece_put = {piece.ino, piece.id,
                                            .data = {(const uint8_t *)"", 1}}};
    expect(stranger, cli_call(stranger, &put, cli_deadline(stranger)), -EACCES,
           "put");
    expect(stranger, capstan_release_part(stranger, files[1].ino, 1), -EPERM,
           "release");
    read_extent(open, &files[1], 0, LEN_MAX);
    capstan_file_close(&open);
    capstan_file_close(&closed);
    end();
    printf("rights hold\n");
}

/*
 * Races.
 */

static struct race {
    const char *name;
    size_t size;
    uint64_t offset, length;
    bool thaws; /* the other client writes; else it reads the same bytes */
} race;

static void slow_reader(struct capstan_session *session)
{
    struct capstan_file *open = open_file(session, &files[0]);

    if (!race.thaws)
        read_extent(open, &files[0], 0,
                    1); /* its column has parts from now on */
    sim_run(&sim, 20 * NS_PER_MS);
    late.is_wanted = true;
    read_extent(open, &files[0], race.offset, race.length);
    capstan_file_close(&open);
}

/* Another client brings the bytes of an earlier result, just after a READ has asked
 * for the size of its object. */
static void check_race(struct race which)
{
    const struct capstan_origin origin = {.repository = "sim", .key = "a"};
    struct capstan_session *session;
    struct file *file = &files[0];
    struct capstan_file *open;
    struct capstan_stat st;
    size_t done;

    race = which;
    printf("race: %s\n", race.name);
    room_bytes = UINT64_MAX;
    start((struct sim_config){.seed = 1, .delay_ns = 10000});
    session = sim.clients[OWNER];
    file->name[0] = 'r';
    file->size = race.size;
    expect(session,
           capstan_import_at(
               session, CAPSTAN_ROOT, file->name,
               &(struct capstan_import){0644 | CAPSTAN_IMPORT_SOFT, file->size,
                                        .origin = &origin},
               &st),
           0, "import");
    expect(session,
           capstan_file_open(session, file->name,
                             CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE, nullptr,
                             &open),
           0, "open");
    program_start(&sim, READER, slow_reader);
    while (late.io == nullptr)
        rest(1);
    if (race.thaws)
        expect(session, capstan_file_write(open, 0, file->bytes, 1, &done), 0,
               "write");
    else
        read_extent(open, file, race.offset, race.length);
    sim_run(&sim, 20 * NS_PER_MS); /* the mover has written what it keeps */
    late.done(late.io);
    late.io = nullptr;
    program_join(READER);
    capstan_file_close(&open);
    end();
}

/* The home forgets its queue, and hears of the file before the mover renews its lease. */
static void restart_home(void)
{
    struct capstan_session *session = sim.clients[READER];

    sim_kill(&sim, cli_home(session, files[1].ino) - 1);
    sim_run(&sim, 5 * NS_PER_SEC);
    expect(session, capstan_want(session, files[1].ino, 0), 0, "want");
}

/* The mover of a small file's shared fetch needs pieces, so it must get them. */
static void check_restart(void)
{
    struct capstan_session *session;
    struct capstan_file *open;

    printf("race: the home restarts during a shared fetch\n");
    room_bytes = UINT64_MAX;
    start((struct sim_config){.seed = 1});
    session = sim.clients[OWNER];
    open = open_file(session, &files[1]);
    read_extent(open, &files[1], 0, 1);
    sim_run(&sim, NS_PER_SEC);
    after_join = restart_home;
    expect(session, capstan_want(session, files[1].ino, CAPSTAN_WANT_WAIT), 0,
           "fetch");
    if (after_join != nullptr)
        fail(1, "the fetch was not shared");
    read_extent(open, &files[1], 0, LEN_MAX);
    capstan_file_close(&open);
    end();
}

static void check_races(void)
{
    check_restart();
    check_race((struct race){"a piece is kept", LEN_MAX, 6000, 512, false});
    check_race((struct race){"the file is thawed", 5000, 136, 512, true});
}

/* Each seed in a child, which ends at its first finding. */
static void find_planted(unsigned which)
{
    printf("planted mistake %u:\n", which);
    for (uint64_t seed = 1; seed <= PLANTED_SEEDS; seed++) {
        pid_t child = fork();
        int status = 0;

        if (child == 0) {
            mistake = which;
            run_seed(4 * seed, false);
            _exit(0);
        }
        if (child > 0 && waitpid(child, &status, 0) == child &&
            WIFEXITED(status) && WEXITSTATUS(status) == WRONG_BYTES)
            return;
    }
    printf("it never showed as wrong bytes\n");
    exit(1);
}

int main(int argc, char **argv)
{
    uint64_t first = argc > 1 ? strtoull(argv[1], nullptr, 0) : unit_seed();
    uint64_t count = argc > 2   ? strtoull(argv[2], nullptr, 0)
                     : argc > 1 ? 1
                                : SEEDS;

    setvbuf(stdout, nullptr, _IOLBF, 0);
    if (count > 1)
        setenv("CAPSTAN_LOG", "error", 0);
    tier_faults_use(steps, sizeof(steps) / sizeof(steps[0]));
    printf("seeds %" PRIu64 " to %" PRIu64 "\n", first, first + count - 1);
    for (uint64_t i = 0; i < count; i++)
        run_seed(first + i, count == 1);
    tier_faults_report();
    printf("%lu reads were right, %lu were told of a failure; %lu pieces "
           "passed, %lu were kept, "
           "%lu made a file whole; %lu shared fetches\n",
           nreads - nfailed, nfailed, nfates[0], nfates[1], nfates[2], nshared);
    if (argc == 1)
        check_rights();
    if (argc == 1 || count == 0)
        check_races();
    for (unsigned i = 1; argc == 1 && i < MISTAKES; i++)
        find_planted(i);
    return 0;
}
