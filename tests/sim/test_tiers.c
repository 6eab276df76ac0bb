/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Seal, clone, fetch and release under faults (tier_faults.h), with one copy or
 * two. Side by side: a writer that goes on whatever happens, two owners that
 * seal, link, archive and release the same files, two readers, and two movers
 * that now and then bring wrong bytes, stand still or give up.
 *
 * A sealed file must hold each write that was synced, and never change. Every
 * byte that any read brings is compared. In the end fsck may find only bytes
 * that a stalled mover or a lost cut has left, and must repair those.
 *
 *     test_tiers                 some seeds, and the planted mistakes
 *     test_tiers SEED [COUNT]    these seeds; one alone tells its faults
 */
#include "base/crc32c.h"
#include "base/log.h"
#include "sim/tier_faults.h"

#include "tests/base/seed.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define SEEDS 8
#define PLANTED_SEEDS 200 /* within so many a mistake must be found */
#define FILES 5
#define WRITTEN 3 /* of them; the others are imported */
#define LEN_MAX 70000u
#define RELEASES 12 /* by each owner */
#define USER 10
#define CHANGED "the source has changed"
#define WRONG_BYTES 3             /* exit status */
#define AWAY_NS (10 * NS_PER_SEC) /* until a mover must be known again */
#define PATIENCE_NS (3600 * NS_PER_SEC)

enum { ROOT, OWNER, WRITER = OWNER + 2, READER, MOVER = READER + 2 };

struct file {
    char name[8], version[8]; /* the latter is a link */
    uint64_t ino;             /* 0: not imported yet */
    bool is_sealed;           /* a seal has returned */
    bool is_known;            /* and `bytes` are what it holds for ever */
    bool has_version;
    size_t size;
    uint8_t bytes[LEN_MAX];
    /* The write that is under way or has failed: each byte may be there. */
    size_t pending_from, pending_to;
    uint8_t pending[LEN_MAX];
};

static struct sim_cluster sim;
static struct rng rng;
static struct file files[FILES];
static bool is_ending, may_movers_end;
static unsigned long nreads, nbytes, nfetches, nrefused, nfailed;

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

static void must(struct capstan_session *session, int rc, const char *what)
{
    if (rc != 0)
        fail(1, "%s: %d: %s", what, rc, capstan_session_error(session));
}

static uint64_t draw(uint64_t below)
{
    return rng_below(&rng, below);
}

static void rest(uint64_t most_ms)
{
    if (sim.clock.now_ns > PATIENCE_NS)
        fail(1, "no end");
    sim_run(&sim, 1 + draw(1 + draw(most_ms * NS_PER_MS)));
}

/* No zeros: they are what a mistake brings. */
static void scribble(uint8_t *at, size_t len)
{
    uint64_t x = rng_next(&rng);

    for (size_t i = 0; i < len; i++)
        at[i] = (uint8_t)((x + i * (x >> 40 | 1)) >> 7) | 1;
}

static struct capstan_origin origin_of(const struct file *file)
{
    struct capstan_origin origin = {.repository = "sim",
                                    .crc = crc32c(0, file->bytes, file->size),
                                    .has_crc = rng_chance(&rng, 50)};

    snprintf(origin.key, sizeof(origin.key), "%s", file->name);
    return origin;
}

static struct capstan_file *open_file(struct capstan_session *session,
                                      const char *path, unsigned flags)
{
    struct capstan_file *open = NULL;

    must(session, capstan_file_open(session, path, flags, NULL, &open), path);
    return open;
}

/*
 * The writer.
 */

/* @return false: it has failed, and nobody knows what it has left. */
static bool write_once(struct file *file, struct capstan_file *open)
{
    size_t from = draw(LEN_MAX >> draw(6));
    size_t len = 1 + draw((LEN_MAX - from) >> draw(6) | 1), done;
    bool was_sealed = file->is_sealed;
    static uint8_t bytes[LEN_MAX];
    int rc;

    len = from + len > LEN_MAX ? LEN_MAX - from : len;
    scribble(bytes, len);
    if (!was_sealed) {
        memcpy(file->pending + from, bytes, len);
        file->pending_from = from;
        file->pending_to = from + len;
    }
    rc = was_sealed && draw(4) == 0
             ? capstan_file_truncate(open, from)
             : capstan_file_write(open, from, bytes, len, &done);
    if (was_sealed && rc != -EPERM)
        fail(rc == 0 ? WRONG_BYTES : 1, "a change of sealed %s: %d", file->name,
             rc);
    nrefused += rc == -EPERM;
    if (rc == 0)
        rc = capstan_file_sync(open);
    if (rc != 0 && rc != -EPERM && rc != -EIO)
        fail(1, "write %s: %d", file->name, rc);
    if (rc != 0)
        return false;
    if (file->is_known && (from + len > file->size ||
                           memcmp(file->bytes + from, bytes, len) != 0))
        fail(WRONG_BYTES, "%s lacks a write that was synced", file->name);
    memcpy(file->bytes + from, bytes, len);
    file->size = from + len > file->size ? from + len : file->size;
    file->pending_to = 0;
    return true;
}

static struct capstan_file *written[WRITTEN];

static void writer(struct capstan_session *session)
{
    bool has_failed[WRITTEN] = {false};

    while (!is_ending) {
        unsigned i = (unsigned)draw(WRITTEN);

        if (!has_failed[i] || files[i].is_sealed)
            has_failed[i] = !write_once(&files[i], written[i]);
        rest(files[i].is_sealed ? 3000 : 2);
    }
    for (unsigned i = 0; i < WRITTEN; i++)
        capstan_file_close(&written[i]);
}

/*
 * Owners.
 */

/* The first one to have read a sealed file says what it holds. */
static void learn(struct capstan_session *session, struct file *file)
{
    struct capstan_file *open =
        open_file(session, file->name, CAPSTAN_OPEN_READ);
    uint8_t *found = malloc(LEN_MAX);
    size_t size = 0;
    int rc = capstan_file_read(open, 0, found, LEN_MAX, &size);

    capstan_file_close(&open);
    if (!file->is_known) {
        must(session, rc, "read after the seal");
        if (size < file->size || (size > file->size && size > file->pending_to))
            fail(WRONG_BYTES, "%s has %zu bytes, not %zu", file->name, size,
                 file->size);
        for (size_t i = 0; i < size; i++)
            if ((i < file->pending_from || i >= file->pending_to ||
                 found[i] != file->pending[i]) &&
                found[i] != file->bytes[i])
                fail(WRONG_BYTES, "%s was sealed with a wrong byte at %zu",
                     file->name, i);
        memcpy(file->bytes, found, size);
        file->size = size;
        file->is_known = true;
    }
    free(found);
}

/* As any new name, it is durable if it is still there after a sync. */
static bool is_durable(struct capstan_session *session, const char *path,
                       uint64_t *ino_out)
{
    struct capstan_file *open;
    int rc = capstan_file_open(session, path, CAPSTAN_OPEN_READ, NULL, &open);
    uint64_t still;

    if (rc != 0)
        return false;
    rc = capstan_file_sync(open);
    *ino_out = capstan_file_ino(open);
    capstan_file_close(&open);
    return rc == 0 && capstan_resolve(session, path, 0, &still) == 0 &&
           still == *ino_out;
}

static void import(struct capstan_session *session, struct file *file)
{
    const struct capstan_origin origin = origin_of(file);
    const struct capstan_import what = {0644, file->size, 0, &origin};
    uint64_t ino;
    int rc;

    do {
        rc = capstan_import_at(session, CAPSTAN_ROOT, file->name, &what, NULL);
        must(session, rc == -EEXIST ? 0 : rc, "import");
    } while (!is_durable(session, file->name, &ino));
    file->ino = ino;
    file->is_sealed = file->is_known = true;
}

static void seal(struct capstan_session *session, struct file *file)
{
    struct capstan_origin origin;
    int rc;

    must(session, capstan_seal(session, file->ino), "seal");
    file->is_sealed = true;
    learn(session, file);
    origin = origin_of(file);
    rc = capstan_origin_set(session, file->ino, &origin);
    must(session, rc == -EINVAL ? 0 : rc, "origin"); /* it is absent already */
}

/* A loss of power may take a link that is new. */
static void clone_file(struct capstan_session *session, struct file *file)
{
    int rc = capstan_link(session, file->name, file->version);

    must(session, rc == -EEXIST || rc == -EHOSTUNREACH ? 0 : rc, "link");
    file->has_version = true;
}

static void owner(struct capstan_session *session)
{
    for (unsigned i = 0; i < FILES; i++) {
        rest(30);
        if (i < WRITTEN)
            seal(session, &files[i]);
        else
            import(session, &files[i]);
        clone_file(session, &files[i]);
    }
    for (unsigned i = 0; i < RELEASES; i++) {
        int rc = capstan_release(session, files[draw(FILES)].ino,
                                 draw(4) > 0 ? CAPSTAN_RELEASE_FORCE : 0);

        must(session, rc == -EBUSY ? 0 : rc, "release");
        rest(3000);
    }
}

/*
 * Movers.
 */

static int bring(unsigned client, struct capstan_fetch *fetch,
                 const struct file *file, bool is_wrong)
{
    uint8_t *wrong = malloc(LEN_MAX);
    size_t len;
    int rc = 0;

    scribble(wrong, LEN_MAX);
    for (size_t at = 0; rc == 0 && at < file->size; at += len) {
        len = 1 + draw(LEN_MAX / 2);
        len = len < file->size - at ? len : file->size - at;
        if (draw(is_wrong ? 4 : 60) == 0 && !is_ending)
            program_stall(client, (14000 + draw(10000)) * NS_PER_MS);
        rest(1);
        rc = capstan_fetch_write(fetch, is_wrong ? wrong : file->bytes + at,
                                 len);
    }
    free(wrong);
    return rc;
}

static void mover(struct capstan_session *session)
{
    const struct capstan_claim claim = {"sim", 2000, UINT64_MAX};
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;

    while (!may_movers_end) {
        bool is_wrong = !is_ending && draw(8) == 0;
        int rc = capstan_fetch_claim(session, &claim, &fetch, &info);
        const char *failure = is_wrong ? CHANGED : NULL;

        if (rc == -EAGAIN)
            continue;
        must(session, rc, "claim");
        rc = bring(MOVER + (session != sim.clients[MOVER]), fetch,
                   &files[info.origin.key[0] - 'a'], is_wrong);
        must(session, rc == -ESTALE ? 0 : rc, "write of a fetch");
        if (rc != 0 || (!is_ending && draw(20) == 0))
            failure = "";
        else if (is_wrong && info.origin.has_crc)
            failure = NULL; /* it has not noticed */
        rc = capstan_fetch_end(&fetch, failure);
        nfetches += rc == 0 && failure == NULL;
        must(session, rc == -ESTALE || rc == -EIO ? 0 : rc, "end of a fetch");
    }
}

/*
 * Readers.
 */

struct reading {
    struct capstan_session *session;
    const struct file *file;
    struct capstan_file *open;
    unsigned client;
    uint64_t began_ns;
    bool is_gather;
    uint8_t found[LEN_MAX];
};

/* May the reader have missed the movers, as both stood still or were cut off?
 * It may have stood still itself since it was told, and a gather waits for its
 * other pieces after one has failed. */
static bool were_movers_away(const struct reading *reading)
{
    bool is_late =
        reading->is_gather ||
        program_stalled_until(reading->client) + NS_PER_SEC > sim.clock.now_ns;
    uint64_t told_ns = is_late ? reading->began_ns : sim.clock.now_ns;

    for (unsigned i = MOVER; i < MOVER + 2; i++)
        if (told_ns > program_stalled_until(i) + AWAY_NS &&
            told_ns > tier_faults_cut_until() + AWAY_NS)
            return false;
    return true;
}

static bool has_read(const struct reading *reading, int rc)
{
    const char *text = capstan_session_error(reading->session);

    nreads++;
    if (rc == -EIO && !may_movers_end &&
        (strstr(text, CHANGED) || strstr(text, "another size or checksum") ||
         (strstr(text, "no mover runs") && were_movers_away(reading)))) {
        nfailed++;
        return false;
    }
    must(reading->session, rc, "read");
    return true;
}

/* @return how many bytes of the extent the file has. */
static size_t compare(const struct reading *reading, size_t offset, size_t len)
{
    const struct file *file = reading->file;
    size_t end = offset + len < file->size ? offset + len : file->size;

    for (size_t i = offset; i < end; i++)
        if (reading->found[i] != file->bytes[i])
            fail(WRONG_BYTES, "%s has %u at %zu, not %u", file->name,
                 reading->found[i], i, file->bytes[i]);
    nbytes += end > offset ? end - offset : 0;
    return end > offset ? end - offset : 0;
}

static void compare_count(const struct reading *reading, uint64_t done,
                          uint64_t expected)
{
    if (done != expected)
        fail(WRONG_BYTES, "%s: %" PRIu64 " bytes, not %" PRIu64,
             reading->file->name, done, expected);
}

static bool read_extent(struct reading *reading, size_t offset, size_t len)
{
    size_t done;

    if (!has_read(reading,
                  capstan_file_read(reading->open, offset,
                                    reading->found + offset, len, &done)))
        return false;
    compare_count(reading, done, compare(reading, offset, len));
    return true;
}

static void read_whole(struct reading *reading)
{
    read_extent(reading, 0, LEN_MAX);
}

/* From the fourth on they are read ahead. */
static void read_steadily(struct reading *reading)
{
    size_t at = draw(LEN_MAX / 2);

    for (unsigned i = 0; i < 12 && read_extent(reading, at, 700); i++)
        at += 1500;
}

static void read_vector(struct reading *reading)
{
    size_t offset = draw(5000), len = 1 + draw(3000), expected = 0;
    const struct capstan_run run = {
        offset, len, 3000, 20, reading->found + offset, 3000};
    uint64_t done;

    if (draw(2) == 0) /* advice, which waits 2 s at most */
        capstan_file_plan(reading->open, &run, 1, &done);
    if (!has_read(reading, capstan_file_readv(reading->open, &run, 1, &done)))
        return;
    for (unsigned i = 0; i < run.count; i++)
        expected += compare(reading, offset + i * run.stride, len);
    compare_count(reading, done, expected);
}

static void read_gathered(struct reading *reading)
{
    struct capstan_piece pieces[3];

    reading->is_gather = true;
    for (size_t i = 0; i < 3; i++) {
        size_t span = reading->file->size / 3 + draw(2) * 10 + 1;
        size_t offset = i * span % (LEN_MAX - span);

        pieces[i] = (struct capstan_piece){.file = reading->open,
                                           .offset = offset,
                                           .length = 1 + draw(span),
                                           .memory = reading->found + offset};
    }
    if (!has_read(reading, capstan_gather_read(reading->session, pieces, 3)))
        return;
    for (size_t i = 0; i < 3; i++)
        compare_count(reading, pieces[i].done,
                      compare(reading, pieces[i].offset, pieces[i].length));
}

static void read_size(struct reading *reading)
{
    uint64_t size = 0;

    must(reading->session, capstan_file_size(reading->open, &size), "size");
    compare_count(reading, size, reading->file->size);
}

static void read_somehow(struct reading *reading)
{
    static void (*const ways[])(struct reading *) = {
        read_whole,  read_whole,    read_steadily, read_vector,
        read_vector, read_gathered, read_gathered, read_size};

    reading->began_ns = sim.clock.now_ns;
    reading->is_gather = false;
    memset(reading->found, 0xee, LEN_MAX);
    ways[draw(sizeof(ways) / sizeof(ways[0]))](reading);
}

static struct capstan_file *open_anew(struct capstan_session *session,
                                      const struct file *file)
{
    unsigned flags = CAPSTAN_OPEN_READ | CAPSTAN_OPEN_AHEAD;
    struct capstan_file *open;

    if (file->has_version && draw(2) == 0 &&
        capstan_file_open(session, file->version, flags, NULL, &open) == 0)
        return open;
    return open_file(session, file->name, flags);
}

/* Old openings know nothing of seals and releases since. */
static void reader(struct capstan_session *session)
{
    struct reading *reading = malloc(sizeof(*reading));
    struct capstan_file *old[FILES] = {NULL};
    struct capstan_opened *first[FILES] = {NULL};

    reading->session = session;
    reading->client = READER + (session != sim.clients[READER]);
    while (!is_ending) {
        unsigned i = (unsigned)draw(FILES);
        struct capstan_file *other = NULL;

        rest(files[i].is_known ? 1000 : 20);
        if (files[i].ino != 0 && old[i] == NULL) {
            old[i] = open_file(session, files[i].name, CAPSTAN_OPEN_READ);
            must(session, capstan_file_opened(old[i], &first[i]), "opened");
        }
        if (!files[i].is_known || old[i] == NULL)
            continue;
        if (draw(3) == 0)
            other = open_anew(session, &files[i]);
        else if (draw(2) == 0)
            must(session,
                 capstan_opened_open(session, first[i], CAPSTAN_OPEN_READ,
                                     &other),
                 "open again");
        reading->file = &files[i];
        reading->open = other != NULL ? other : old[i];
        read_somehow(reading);
        capstan_file_close(&other);
    }
    for (unsigned i = 0; i < FILES; i++) {
        capstan_file_close(&old[i]);
        capstan_opened_free(&first[i]);
    }
    free(reading);
}

/*
 * A seed.
 */

static void start(uint64_t seed)
{
    struct sim_config config = {.seed = seed,
                                .has_wrong_clocks = true,
                                .ncopies = 1 + seed % 2,
                                .nclients = SIM_CLIENTS_MAX,
                                .timeout_ms = 300000};
    const struct capstan_change open = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0777};

    rng_init(&rng, seed);
    config.ntargets = 3 + (unsigned)draw(2);
    config.stripe_size = 4096u << draw(4);
    config.knows_users = rng_chance(&rng, 50);
    config.pins_memory = rng_chance(&rng, 30);
    if (rng_chance(&rng, 50))
        config.drop_percent = config.duplicate_percent =
            config.reorder_percent = config.break_percent = 1;
    sim_init(&sim, &config);
    must(sim.clients[ROOT], capstan_setattr(sim.clients[ROOT], "/", 0, &open),
         "chmod");
    sim_run(&sim, 2 * NS_PER_SEC); /* which is durable then */
    for (unsigned i = OWNER; i < SIM_CLIENTS_MAX; i++)
        sim_client_be(&sim, i, USER, USER);
    is_ending = may_movers_end = false;
}

static void make_files(void)
{
    struct capstan_session *session = sim.clients[WRITER];

    memset(files, 0, sizeof(files));
    for (unsigned i = 0; i < FILES; i++) {
        struct file *file = &files[i];

        snprintf(file->name, sizeof(file->name), "%c", 'a' + i);
        snprintf(file->version, sizeof(file->version), "%c-v%u", 'a' + i,
                 (unsigned)draw(100));
        if (i >= WRITTEN) {
            file->size = draw(LEN_MAX >> draw(3) * 3);
            scribble(file->bytes, file->size);
            continue;
        }
        written[i] = open_file(session, file->name,
                               CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE);
        file->ino = capstan_file_ino(written[i]);
        must(session, capstan_file_sync(written[i]), "sync");
    }
}

static void see_problem(void *ctx, const struct capstan_problem *problem)
{
    if (problem->kind != CAPSTAN_PROBLEM_LEFTOVER || !problem->is_repaired)
        fail(1, "fsck: %s, inode %" PRIx64 ", target %u", problem->name,
             problem->ino, problem->target);
}

static void check_stores(void)
{
    struct capstan_session *session = sim.clients[ROOT];
    struct capstan_check_options options = {true, see_problem, NULL, NULL};
    struct capstan_check_counts counts;
    struct capstan_scrub_bad bad[256];
    size_t nbad;

    must(session, capstan_check(session, &options, &counts), "fsck");
    options.is_repair = false;
    if (counts.problems > 0)
        must(session, capstan_check(session, &options, &counts), "fsck");
    for (uint16_t id = 1; id <= sim.config.ntargets; id++) {
        struct capstan_scrub scrub = {0};

        while (!scrub.is_done)
            must(session,
                 capstan_target_scrub(session, id, 1 << 26, &scrub, bad, 256,
                                      &nbad),
                 "scrub");
        if (scrub.bad > 0)
            fail(1, "scrub: %" PRIu64 " bad blocks on target %u", scrub.bad,
                 id);
    }
}

/* The versions outlive the names that they were made of. */
static void check_versions(void)
{
    static struct reading reading;
    struct capstan_session *session = sim.clients[OWNER];

    reading.session = session;
    for (unsigned i = 0; i < FILES; i++) {
        clone_file(session, &files[i]);
        must(session, capstan_unlink(session, files[i].name), "unlink");
        reading.file = &files[i];
        reading.open = open_file(session, files[i].version, CAPSTAN_OPEN_READ);
        memset(reading.found, 0xee, LEN_MAX);
        if (!read_extent(&reading, 0, LEN_MAX))
            must(session, -EIO, "the last read");
        capstan_file_close(&reading.open);
    }
}

static void run_seed(uint64_t seed, bool is_verbose)
{
    start(seed);
    make_files();
    tier_faults_start(&sim, is_verbose);
    program_start(&sim, WRITER, writer);
    for (unsigned i = 0; i < 2; i++) {
        program_start(&sim, OWNER + i, owner);
        program_start(&sim, READER + i, reader);
        program_start(&sim, MOVER + i, mover);
    }
    program_join(OWNER);
    program_join(OWNER + 1);
    tier_faults_start(NULL, false);
    is_ending = true;
    for (unsigned i = WRITER; i < MOVER; i++)
        program_join(i);
    sim_run(&sim, 45 * NS_PER_SEC); /* all who stood still have woken up */
    check_stores();
    check_versions();
    may_movers_end = true;
    program_join(MOVER);
    program_join(MOVER + 1);
    sim_fini(&sim);
}

/* Each seed in a child, which ends at its first finding. */
static void find_planted(enum planted mistake)
{
    printf("planted mistake %d:\n", mistake);
    for (uint64_t seed = 1; seed <= PLANTED_SEEDS; seed++) {
        pid_t child = fork();
        int status = 0;

        if (child == 0) {
            planted = mistake;
            run_seed(2 * seed, false); /* one copy */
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
    uint64_t first = argc > 1 ? strtoull(argv[1], NULL, 0) : unit_seed();
    uint64_t count = argc > 2   ? strtoull(argv[2], NULL, 0)
                     : argc > 1 ? 1
                                : SEEDS;

    setvbuf(stdout, NULL, _IOLBF, 0);
    if (count > 1)
        setenv("CAPSTAN_LOG", "error", 0);
    printf("seeds %" PRIu64 " to %" PRIu64 "\n", first, first + count - 1);
    for (uint64_t i = 0; i < count; i++)
        run_seed(first + i, count == 1);
    tier_faults_report();
    printf("%lu reads brought %lu bytes, all right; %lu were told of a failed "
           "fetch or no mover; %lu fetches; %lu writes refused\n",
           nreads - nfailed, nbytes, nfailed, nfetches, nrefused);
    for (int i = 1; argc == 1 && i < PLANTED_COUNT; i++)
        find_planted((enum planted)i);
    return 0;
}
