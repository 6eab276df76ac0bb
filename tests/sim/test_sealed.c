/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What capstan/tier.h promises, case by case, for an ordinary user. Crashes are
 * in test_tiers.c, other users in test_access.c.
 */
#include "base/crc32c.h"
#include "client/session/call.h"
#include "client/tier/tier.h"
#include "sim/programs.h"
#include "tests/base/unit.h"

#include <string.h>

#define USER 10
#define LEN 30000 /* on all four targets */
#define SECONDS(n) ((n) * NS_PER_SEC)

enum { ROOT, OWNER, READER, MOVER, SECOND_MOVER, CLIENTS };

static struct sim_cluster sim;
static struct capstan_session *owner, *reader;
static uint8_t bytes[LEN], found[LEN];
static const struct capstan_origin origin = {
    .repository = "s3://bucket", .key = "a key", .version = "etag"};

/* How movers behave, and what they have done. */
static struct {
    bool is_over;
    uint64_t delay_ns;   /* before a file's bytes come */
    const char *failure; /* as capstan_fetch_end() takes it */
    bool lies;
    unsigned claims;
} mover;

static void move(struct capstan_session *session)
{
    const struct capstan_claim claim = {origin.repository, 500, UINT64_MAX};
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;

    while (!mover.is_over) {
        if (capstan_fetch_claim(session, &claim, &fetch, &info) != 0)
            continue;
        mover.claims++;
        CU_ASSERT_STRING_EQUAL(info.origin.key, origin.key);
        CU_ASSERT_STRING_EQUAL(info.origin.version, origin.version);
        for (uint64_t ns = 0; ns < mover.delay_ns; ns += SECONDS(1)) {
            sim_run(&sim, SECONDS(1));
            CU_ASSERT_EQUAL(capstan_fetch_renew(fetch), 0);
        }
        CU_ASSERT_EQUAL(
            capstan_fetch_write(fetch, mover.lies ? found : bytes, info.size),
            0);
        CU_ASSERT_EQUAL(capstan_fetch_write(fetch, bytes, 1), -EFBIG);
        CU_ASSERT_EQUAL(capstan_fetch_end(&fetch, mover.failure),
                        mover.lies ? -EIO : 0);
    }
}

static void start_with(unsigned ncopies)
{
    const struct sim_config config = {.seed = 5,
                                      .has_wrong_clocks = true,
                                      .ntargets = 4,
                                      .ncopies = ncopies,
                                      .nclients = CLIENTS,
                                      .stripe_size = 4096,
                                      .knows_users = true};
    const struct capstan_change open = {.valid = CAPSTAN_SET_MODE,
                                        .mode = 0777};

    sim_init(&sim, &config);
    CU_ASSERT_EQUAL(capstan_setattr(sim.clients[ROOT], "/", 0, &open), 0);
    for (unsigned i = OWNER; i < CLIENTS; i++)
        sim_client_be(&sim, i, USER, USER);
    owner = sim.clients[OWNER];
    reader = sim.clients[READER];
    memset(&mover, 0, sizeof(mover));
}

static void start(void)
{
    start_with(1);
}

static void note(void *kinds, const struct capstan_problem *problem)
{
    *(unsigned *)kinds |= 1u << problem->kind;
}

/* @return a bit for each kind of problem. */
static unsigned fsck(bool is_repair)
{
    unsigned kinds = 0;
    struct capstan_check_options options = {is_repair, note, NULL, &kinds};
    struct capstan_check_counts counts;

    CU_ASSERT_EQUAL(capstan_check(sim.clients[ROOT], &options, &counts), 0);
    return kinds;
}

static void stop(void)
{
    mover.is_over = true;
    program_join(MOVER);
    program_join(SECOND_MOVER);
    CU_ASSERT_EQUAL(fsck(false), 0);
    sim_fini(&sim);
}

static struct capstan_file *open_as(struct capstan_session *session,
                                    const char *path, unsigned flags)
{
    struct capstan_file *file;

    CU_ASSERT_EQUAL_FATAL(capstan_file_open(session, path, flags, NULL, &file),
                          0);
    return file;
}

static struct capstan_file *make(const char *path, size_t len)
{
    struct capstan_file *file =
        open_as(owner, path,
                CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE);
    size_t done;

    CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, len, &done), 0);
    return file;
}

static uint64_t make_sealed(const char *path, size_t len)
{
    struct capstan_file *file = make(path, len);
    uint64_t ino = capstan_file_ino(file);

    CU_ASSERT_EQUAL(capstan_file_close(&file), 0);
    CU_ASSERT_EQUAL(capstan_seal(owner, ino), 0);
    return ino;
}

/* Read-only even for its owner, whose mover writes it all the same. */
static uint64_t import(const char *name, size_t len)
{
    const struct capstan_import file = {0444, len, 12345, &origin};
    struct capstan_stat stat = {.ino = 0};

    CU_ASSERT_EQUAL(capstan_import_at(owner, CAPSTAN_ROOT, name, &file, &stat),
                    0);
    CU_ASSERT_EQUAL(stat.size, len);
    return stat.ino;
}

static int read_open(struct capstan_file *file, size_t len)
{
    size_t done = 0;
    int rc;

    memset(found, 0xee, LEN);
    rc = capstan_file_read(file, 0, found, LEN, &done);
    CU_ASSERT(rc != 0 || (done == len && memcmp(found, bytes, len) == 0));
    return rc;
}

static int read_path(const char *path, size_t len)
{
    struct capstan_file *file =
        open_as(reader, path, CAPSTAN_OPEN_READ | CAPSTAN_OPEN_AHEAD);
    int rc = read_open(file, len);

    capstan_file_close(&file);
    return rc;
}

static bool says(const struct capstan_session *session, const char *words)
{
    return strstr(capstan_session_error(session), words) != NULL;
}

static struct capstan_tier_stat state_of(uint64_t ino)
{
    struct capstan_tier_stat stat = {.size = 0};

    CU_ASSERT_EQUAL(capstan_tier_stat(owner, ino, &stat), 0);
    return stat;
}

static struct capstan_tier_summary summary(void)
{
    struct capstan_tier_summary got = {0};

    CU_ASSERT_EQUAL(capstan_tier_summary(owner, &got), 0);
    return got;
}

/* What the objects hold, by a scrub that must find nothing wrong. */
static uint64_t bytes_stored(void)
{
    struct capstan_scrub_bad bad[256];
    uint64_t sum = 0;
    size_t nbad;

    for (uint16_t id = 1; id <= 4; id++) {
        struct capstan_scrub scrub = {0};

        while (!scrub.is_done)
            CU_ASSERT_EQUAL_FATAL(capstan_target_scrub(sim.clients[ROOT], id,
                                                       1 << 26, &scrub, bad,
                                                       256, &nbad),
                                  0);
        CU_ASSERT_EQUAL(scrub.bad, 0);
        sum += scrub.bytes;
    }
    return sum;
}

static void restart_all(void)
{
    for (unsigned i = 0; i < 4; i++)
        sim_power_loss(&sim, i);
    sim_run(&sim, SECONDS(1));
}

static void refuse_changes(struct capstan_file *file, const char *path)
{
    const struct capstan_change cut = {.valid = CAPSTAN_SET_SIZE};
    struct capstan_file *other;
    size_t done;

    for (uint64_t offset = 0; offset < 2 * LEN; offset += 4096) {
        CU_ASSERT_EQUAL(capstan_file_write(file, offset, "x", 1, &done),
                        -EPERM);
        CU_ASSERT(says(owner, "capstan unseal"));
    }
    CU_ASSERT_EQUAL(capstan_file_append(file, "x", 1, NULL), -EPERM);
    CU_ASSERT_EQUAL(capstan_file_truncate(file, 1), -EPERM);
    CU_ASSERT_EQUAL(capstan_file_allocate(file, 0, 2 * LEN, 0), -EPERM);
    CU_ASSERT_EQUAL(capstan_setattr(owner, path, 0, &cut), -EPERM);
    CU_ASSERT_EQUAL(capstan_file_open(sim.clients[ROOT], path,
                                      CAPSTAN_OPEN_WRITE, NULL, &other),
                    -EPERM);
    CU_ASSERT(says(sim.clients[ROOT], "capstan unseal"));
}

static void test_a_sealed_file_never_changes(void)
{
    static const size_t lens[] = {0, 100, 4096, 4097, LEN};
    struct capstan_stat before, after;

    for (size_t i = 0; i < sizeof(lens) / sizeof(lens[0]); i++) {
        struct capstan_file *file;

        start();
        file = make("/f", lens[i]);
        CU_ASSERT_EQUAL(capstan_stat(owner, "/f", &before), 0);
        CU_ASSERT_EQUAL(capstan_seal(owner, before.ino), 0);
        refuse_changes(file, "/f");
        restart_all();
        refuse_changes(file, "/f");
        CU_ASSERT_EQUAL(capstan_link(owner, "/f", "/g"), 0);
        CU_ASSERT_EQUAL(capstan_unlink(owner, "/f"), 0);
        CU_ASSERT_EQUAL(capstan_stat(owner, "/g", &after), 0);
        CU_ASSERT(after.size == lens[i] && after.mtime_ns == before.mtime_ns);
        CU_ASSERT_EQUAL(read_path("/g", lens[i]), 0);
        CU_ASSERT_EQUAL(capstan_release(owner, after.ino, 0), -EINVAL);
        CU_ASSERT_EQUAL(capstan_seal(owner, CAPSTAN_ROOT), -EPERM);
        CU_ASSERT_EQUAL(capstan_seal(sim.clients[ROOT], CAPSTAN_ROOT), -EINVAL);
        capstan_file_close(&file);
        stop();
    }
}

static void test_holes_of_a_sealed_file_are_zeros(void)
{
    struct capstan_file *file;
    size_t done;

    start();
    file = make("/f", 0);
    CU_ASSERT_EQUAL(capstan_file_write(file, LEN - 1, "x", 1, &done), 0);
    CU_ASSERT_EQUAL(capstan_seal(owner, capstan_file_ino(file)), 0);
    capstan_file_close(&file);
    file = open_as(reader, "/f", CAPSTAN_OPEN_READ);
    memset(found, 1, LEN);
    CU_ASSERT_EQUAL(capstan_file_read(file, 0, found, LEN, &done), 0);
    CU_ASSERT(done == LEN && found[LEN - 1] == 'x' && found[0] == 0 &&
              memcmp(found, found + 1, LEN - 2) == 0);
    capstan_file_close(&file);
    stop();
}

static void test_without_a_mover_a_read_names_the_command(void)
{
    struct capstan_dirent entry;
    struct capstan_dir *dir;
    uint64_t began;

    start();
    sim_run(&sim, CAPSTAN_FETCH_LEASE_MS * NS_PER_MS);
    import("f", LEN);
    CU_ASSERT_EQUAL_FATAL(capstan_dir_open(reader, "/", &dir), 0);
    CU_ASSERT_EQUAL(capstan_dir_read(dir, &entry), 0);
    CU_ASSERT(entry.has_size && entry.stat.size == LEN &&
              entry.stat.mtime_ns == 12345);
    CU_ASSERT_EQUAL(capstan_dir_state(dir), CAPSTAN_ABSENT);
    capstan_dir_close(&dir);
    CU_ASSERT_EQUAL(summary().queued, 0);

    capstan_session_set_nowait(reader, true);
    CU_ASSERT_EQUAL(read_path("/f", LEN), -ENODATA);
    capstan_session_set_nowait(reader, false);
    began = sim.clock.now_ns;
    CU_ASSERT_EQUAL(read_path("/f", LEN), -EIO);
    CU_ASSERT(says(reader, "capstan mover --background s3://bucket"));
    CU_ASSERT(sim.clock.now_ns - began < SECONDS(6));
    CU_ASSERT_EQUAL(summary().unserved, 1);
    CU_ASSERT_STRING_EQUAL(summary().unserved_repository, "s3://bucket");

    program_start(&sim, MOVER, move);
    CU_ASSERT_EQUAL(read_path("/f", LEN), 0);
    import("empty", 0);
    CU_ASSERT_EQUAL(read_path("/empty", 0), 0);
    CU_ASSERT_EQUAL(mover.claims, 1);
    stop();
}

/* More reads than a session's window wait for two files, one behind the other,
 * each for longer than the timeout; the servers lose their queues meanwhile. */
static void test_readers_wait_for_a_slow_mover_and_hold_up_nobody(void)
{
    struct capstan_request *requests[200];
    struct capstan_file *files[2];
    static uint8_t got[200];
    uint64_t began, done;

    start();
    make_sealed("/warm", LEN);
    import("a", LEN);
    import("b", LEN);
    mover.delay_ns = SECONDS(50);
    program_start(&sim, MOVER, move);
    files[0] = open_as(reader, "/a", CAPSTAN_OPEN_READ);
    files[1] = open_as(reader, "/b", CAPSTAN_OPEN_READ);
    for (unsigned i = 0; i < 200; i++) {
        const struct capstan_run run = {i * 100, 1, 0, 1, &got[i], 0};

        CU_ASSERT_EQUAL_FATAL(
            capstan_file_readv_start(files[i % 2], &run, 1, &requests[i]), 0);
    }
    for (began = sim.clock.now_ns; sim.clock.now_ns < began + SECONDS(5);)
        capstan_session_wait(reader, 100000);
    began = sim.clock.now_ns;
    for (unsigned i = 0; i < 100; i++)
        CU_ASSERT_EQUAL(read_path("/warm", LEN), 0);
    CU_ASSERT(sim.clock.now_ns - began < SECONDS(1));
    CU_ASSERT(summary().awaited == 2 && summary().fetching == 1 &&
              summary().movers == 1 && summary().oldest_ns > SECONDS(4));
    for (unsigned i = 0; i < 4; i++)
        sim_kill(&sim, i);
    for (unsigned i = 0; i < 200; i++) {
        CU_ASSERT_EQUAL(capstan_request_wait(&requests[i], &done), 0);
        CU_ASSERT_EQUAL(got[i], bytes[i * 100]);
    }
    CU_ASSERT_EQUAL(mover.claims, 2);
    capstan_file_close(&files[0]);
    capstan_file_close(&files[1]);
    stop();
}

/* The servers that it has asked so far stay silent. */
static void test_an_idle_mover_follows_a_takeover(void)
{
    uint64_t ino;

    start_with(2);
    ino = import("f", LEN);
    program_start(&sim, MOVER, move);
    sim_run(&sim, SECONDS(3));
    sim_freeze(&sim, ino_target(ino) - 1u, SECONDS(60));
    CU_ASSERT_EQUAL(read_path("/f", LEN), 0);
    sim_run(&sim, SECONDS(60));
    stop();
}

static void test_a_restarted_home_waits_to_hear_of_its_mover(void)
{
    uint64_t ino;

    start();
    ino = import("f", LEN);
    program_start(&sim, MOVER, move);
    sim_run(&sim, SECONDS(3));
    CU_ASSERT(program_stall(MOVER, SECONDS(12)));
    sim_kill(&sim, ino_target(ino) - 1u);
    CU_ASSERT_EQUAL(read_path("/f", LEN), 0);
    stop();
}

static void test_a_mover_that_stands_still_is_replaced(void)
{
    const struct capstan_claim all = {.ahead_bytes = UINT64_MAX};
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;

    start();
    CU_ASSERT_EQUAL(capstan_want(owner, import("f", LEN), 0), 0);
    CU_ASSERT_EQUAL_FATAL(capstan_fetch_claim(owner, &all, &fetch, &info), 0);
    CU_ASSERT_EQUAL(capstan_fetch_write(fetch, bytes + 1, 9000), 0);
    CU_ASSERT_EQUAL(bytes_stored(), 0); /* a scrub passes over it */
    CU_ASSERT_EQUAL(capstan_release(reader, info.ino, 0), -EBUSY);
    CU_ASSERT_EQUAL(read_path("/f", LEN), -EIO); /* once the lease is over */
    CU_ASSERT(says(reader, "capstan mover"));
    program_start(&sim, MOVER, move);
    CU_ASSERT_EQUAL(read_path("/f", LEN), 0);
    CU_ASSERT_EQUAL(capstan_fetch_write(fetch, bytes, 9000), -ESTALE);
    CU_ASSERT_EQUAL(capstan_fetch_end(&fetch, "late"), -ESTALE);
    CU_ASSERT_EQUAL(read_path("/f", LEN), 0);
    stop();
}

static void test_a_failed_fetch_reaches_the_readers(void)
{
    uint64_t ino;

    start();
    ino = import("f", LEN);
    mover.failure = "the source has changed";
    program_start(&sim, MOVER, move);
    CU_ASSERT_EQUAL(read_path("/f", LEN), -EIO);
    CU_ASSERT(says(reader, "/f") && says(reader, mover.failure));
    CU_ASSERT_STRING_EQUAL(summary().failure, mover.failure);
    CU_ASSERT_EQUAL(summary().queued, 0);
    CU_ASSERT_EQUAL(fsck(false), 0);
    mover.failure = NULL;
    CU_ASSERT_EQUAL(read_path("/f", LEN), 0);
    CU_ASSERT(state_of(ino).origin.has_crc);
    CU_ASSERT_EQUAL(state_of(ino).origin.crc, crc32c(0, bytes, LEN));

    CU_ASSERT_EQUAL(capstan_release(owner, ino, CAPSTAN_RELEASE_FORCE), 0);
    mover.lies = true;
    CU_ASSERT_EQUAL(read_path("/f", LEN), -EIO);
    CU_ASSERT(says(reader, "checksum"));
    CU_ASSERT_EQUAL(mover.claims, 3);
    stop();
}

static void test_a_file_is_removed_during_its_fetch(void)
{
    const struct capstan_claim all = {.ahead_bytes = UINT64_MAX};
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;
    struct capstan_file *file;

    start();
    CU_ASSERT_EQUAL(capstan_want(owner, import("f", LEN), 0), 0);
    CU_ASSERT_EQUAL(capstan_want(owner, import("g", LEN), 0), 0);
    CU_ASSERT_EQUAL(capstan_unlink(owner, "/g"), 0);
    file = open_as(reader, "/f", CAPSTAN_OPEN_READ);
    CU_ASSERT_EQUAL_FATAL(capstan_fetch_claim(owner, &all, &fetch, &info), 0);
    CU_ASSERT_EQUAL(capstan_fetch_write(fetch, bytes, 9000), 0);
    CU_ASSERT_EQUAL(capstan_unlink(sim.clients[ROOT], "/f"), 0);
    sim_run(&sim, SECONDS(3));
    CU_ASSERT_EQUAL(capstan_fetch_write(fetch, bytes, 9000), -ESTALE);
    CU_ASSERT_EQUAL(capstan_fetch_end(&fetch, ""), -ESTALE);
    CU_ASSERT_EQUAL(read_open(file, LEN), -ESTALE);
    CU_ASSERT_EQUAL(capstan_fetch_claim(owner, &all, &fetch, &info), -EAGAIN);
    CU_ASSERT_EQUAL(summary().queued, 0);
    capstan_file_close(&file);
    stop();
}

static void test_a_replaced_file_stays_while_it_is_read(void)
{
    struct capstan_file *file;

    start();
    make_sealed("/f", LEN);
    file = open_as(reader, "/f", CAPSTAN_OPEN_READ);
    CU_ASSERT_EQUAL(capstan_unseal(owner, "/f"), 0);
    for (int i = 0; i < 2; i++) {
        sim_run(&sim, SECONDS(400));
        CU_ASSERT_EQUAL(read_open(file, LEN), 0);
    }
    sim_run(&sim, SECONDS(620));
    CU_ASSERT_EQUAL(bytes_stored(), LEN);
    CU_ASSERT_EQUAL(read_open(file, LEN), -ESTALE);
    capstan_file_close(&file);
    stop();
}

static void test_readers_that_wait_go_first(void)
{
    struct capstan_claim claim = {.ahead_bytes = LEN - 1};
    const struct capstan_run run = {0, 1, 0, 1, found, 0};
    struct capstan_request *request;
    struct capstan_fetch_info info;
    struct capstan_fetch *fetch;
    struct capstan_file *planned, *awaited;
    uint64_t done;

    start();
    import("planned", LEN);
    import("awaited", LEN);
    planned = open_as(reader, "/planned", CAPSTAN_OPEN_READ);
    awaited = open_as(reader, "/awaited", CAPSTAN_OPEN_READ);
    CU_ASSERT_EQUAL(capstan_file_plan(planned, &run, 1, &done), 0);
    CU_ASSERT(state_of(capstan_file_ino(planned)).is_queued);
    CU_ASSERT_EQUAL(capstan_fetch_claim(owner, &claim, &fetch, &info), -EAGAIN);
    CU_ASSERT_EQUAL(capstan_file_readv_start(awaited, &run, 1, &request), 0);
    while (summary().awaited == 0)
        capstan_session_progress(reader);
    claim = (struct capstan_claim){"another", 0, LEN};
    CU_ASSERT_EQUAL(capstan_fetch_claim(owner, &claim, &fetch, &info), -EAGAIN);
    claim.repository = NULL;
    CU_ASSERT_EQUAL_FATAL(capstan_fetch_claim(owner, &claim, &fetch, &info), 0);
    CU_ASSERT(info.is_awaited && info.ino == capstan_file_ino(awaited));
    CU_ASSERT_EQUAL(capstan_fetch_end(&fetch, ""), 0);
    program_start(&sim, MOVER, move);
    program_start(&sim, SECOND_MOVER, move);
    CU_ASSERT_EQUAL(capstan_request_wait(&request, &done), 0);
    CU_ASSERT_EQUAL(
        capstan_want(reader, capstan_file_ino(planned), CAPSTAN_WANT_WAIT), 0);
    CU_ASSERT(mover.claims == 2 && summary().fetched_bytes == 2 * LEN);
    capstan_file_close(&planned);
    capstan_file_close(&awaited);
    stop();
}

static void test_what_was_fetched_stays_until_it_is_read(void)
{
    struct capstan_file *old;
    uint64_t ino;

    start();
    program_start(&sim, MOVER, move);
    old = make("/f", LEN);
    ino = capstan_file_ino(old);
    CU_ASSERT_EQUAL(capstan_origin_set(owner, ino, &origin), -EINVAL);
    CU_ASSERT_EQUAL(capstan_seal(owner, ino), 0);
    CU_ASSERT_EQUAL(capstan_origin_set(owner, ino, &origin), 0);
    CU_ASSERT_EQUAL(bytes_stored(), LEN);
    CU_ASSERT_EQUAL(capstan_release(owner, ino, 0), 0);
    CU_ASSERT_EQUAL(bytes_stored(), 0);
    refuse_changes(old, "/f");

    CU_ASSERT_EQUAL(capstan_want(owner, ino, CAPSTAN_WANT_WAIT), 0);
    restart_all();
    sim_run(&sim, SECONDS(100));
    CU_ASSERT(state_of(ino).is_unread);
    CU_ASSERT_EQUAL(capstan_release(owner, ino, 0), -EBUSY);
    CU_ASSERT_EQUAL(read_path("/f", LEN), 0);
    CU_ASSERT(!state_of(ino).is_unread && state_of(ino).read_bytes == LEN);
    CU_ASSERT(state_of(ino).used_ns > state_of(ino).fetched_ns + 99000000000);
    CU_ASSERT_EQUAL(capstan_release(owner, ino, 0), -EBUSY);
    sim_run(&sim, SECONDS(2));
    CU_ASSERT_EQUAL(capstan_pin(owner, ino, true), 0);
    restart_all();
    CU_ASSERT_EQUAL(capstan_release(owner, ino, CAPSTAN_RELEASE_FORCE), -EBUSY);
    CU_ASSERT(says(owner, "pinned"));
    CU_ASSERT_EQUAL(capstan_pin(owner, ino, false), 0);
    CU_ASSERT_EQUAL(capstan_release(owner, ino, 0), 0);
    CU_ASSERT_EQUAL(capstan_file_state(old), CAPSTAN_ABSENT);
    CU_ASSERT_EQUAL(read_open(old, LEN), 0);
    capstan_file_close(&old);
    stop();
}

static int add_size(void *sum, const struct capstan_tier_entry *entry)
{
    *(uint64_t *)sum += entry->is_absent ? entry->size : 0;
    return 0;
}

static void test_a_list_has_each_file_once(void)
{
    uint64_t sum = 0;
    char name[16];

    start();
    for (unsigned i = 1; i <= 1500; i++) { /* two pages at each target */
        snprintf(name, sizeof(name), "f%u", i);
        import(name, i);
    }
    CU_ASSERT_EQUAL(capstan_unlink(owner, "/f1500"), 0);
    CU_ASSERT_EQUAL(capstan_tier_list(owner, "another", add_size, &sum), 0);
    CU_ASSERT_EQUAL(capstan_tier_list(owner, "s3://bucket", add_size, &sum), 0);
    CU_ASSERT_EQUAL(sum, 1499 * 1500 / 2);
    stop();
}

static struct sim_server *home_of(uint64_t ino)
{
    return &sim.servers[ino_target(ino) - 1];
}

static void test_lost_bytes_are_no_zeros(void)
{
    for (unsigned variant = 0; variant < 6; variant++) {
        size_t len = variant < 3 ? 100 : LEN;
        uint64_t ino;

        start();
        ino = make_sealed("/f", len);
        CU_ASSERT(sim_lose_object(home_of(ino), ino, variant % 3 == 0 ? 50 : 0,
                                  variant % 3 == 1));
        CU_ASSERT_EQUAL(read_path("/f", len), -EIO);
        CU_ASSERT(says(reader, "capstan fsck --repair"));
        CU_ASSERT_EQUAL(fsck(true), 1u << CAPSTAN_PROBLEM_UNSEALED);
        CU_ASSERT_EQUAL(capstan_origin_set(owner, ino, &origin), 0);
        CU_ASSERT_EQUAL(fsck(true), 1u << CAPSTAN_PROBLEM_UNSEALED);
        program_start(&sim, MOVER, move);
        CU_ASSERT_EQUAL(read_path("/f", len), 0);
        stop();
    }
}

static void test_fsck_restores_a_damaged_seal(void)
{
    struct capstan_file *file;
    uint64_t ino;

    start();
    file = make("/f", LEN);
    ino = capstan_file_ino(file);
    CU_ASSERT_EQUAL(capstan_seal(owner, ino), 0);
    restart_all();
    CU_ASSERT(obj_mem_disk_flip_at(home_of(ino)->disk, ino, 1, 300, 1));
    CU_ASSERT(fsck(true) >> CAPSTAN_PROBLEM_UNSEALED & 1);
    refuse_changes(file, "/f");
    CU_ASSERT_EQUAL(read_path("/f", LEN), 0);
    capstan_file_close(&file);
    stop();
}

static int begin_seal(uint64_t ino)
{
    struct cli_call call = {
        .opcode = PROTO_OP_tier_set,
        .req.tier_set = {.ino = ino, .what = PROTO_TIER_BEGIN_SEAL}};

    return cli_ask_home(owner, ino, &call, "seal");
}

/* A column is away. A client that checks it first changes nothing; one that has
 * begun gives up. */
static void test_fsck_finishes_what_was_interrupted(void)
{
    struct capstan_file *file;
    uint64_t ino;
    unsigned away;

    start();
    file = make("/f", LEN);
    ino = capstan_file_ino(file);
    away = ino_target(ino) % 4;
    capstan_file_close(&file);
    for (unsigned step = 0; step < 2; step++) {
        sim_kill(&sim, away);
        sim_freeze(&sim, away, SECONDS(40));
        CU_ASSERT_EQUAL(
            step == 0 ? capstan_seal(owner, ino)
                      : capstan_release(owner, ino, CAPSTAN_RELEASE_FORCE),
            -ETIMEDOUT);
        CU_ASSERT_EQUAL(fsck(false), 0);
        sim_kill(&sim, away);
        sim_freeze(&sim, away, SECONDS(40));
        if (step == 0)
            CU_ASSERT_EQUAL(begin_seal(ino), 0);
        CU_ASSERT_EQUAL(step == 0
                            ? capstan_seal(owner, ino)
                            : capstan_release(owner, ino,
                                              CAPSTAN_RELEASE_FORCE |
                                                  CAPSTAN_RELEASE_UNCHECKED),
                        -ETIMEDOUT);
        CU_ASSERT_EQUAL(fsck(true),
                        1u << (step == 0 ? CAPSTAN_PROBLEM_SEALING
                                         : CAPSTAN_PROBLEM_LEFTOVER));
        CU_ASSERT_EQUAL(fsck(false), 0);
        if (step == 0)
            CU_ASSERT_EQUAL(capstan_origin_set(owner, ino, &origin), 0);
    }
    stop();
}

/* Release the last column alone, as a restored disk leaves it. The restart
 * empties that target's caches. */
static void release_last_column(uint64_t ino)
{
    struct cli_call call = {.opcode = PROTO_OP_getattr, .req.getattr.ino = ino};
    struct inode *inode = &call.rep.getattr.inode;

    CU_ASSERT_EQUAL(cli_ask_home(sim.clients[ROOT], ino, &call, "inode"), 0);
    inode->turn++;
    CU_ASSERT_EQUAL(
        cli_mark(sim.clients[ROOT], inode, PROTO_MARK_RELEASE, 1u << 3, NULL),
        0);
    sim_stop(&sim, inode->layout.targets[3] - 1u);
    sim_run(&sim, SECONDS(5));
}

static void test_a_released_column_is_not_taken_for_an_empty_one(void)
{
    struct capstan_file *file;
    struct capstan_stat stat;

    start();
    file = make("/f", 4 * 4096);
    CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
    release_last_column(capstan_file_ino(file));
    capstan_file_close(&file);
    CU_ASSERT_EQUAL(capstan_stat(reader, "/f", &stat), -EIO);
    CU_ASSERT_EQUAL(fsck(false), 1u << CAPSTAN_PROBLEM_INCOMPLETE);
    CU_ASSERT_EQUAL(capstan_unlink(owner, "/f"), 0);
    stop();
}

static void test_a_read_needs_no_column_beyond_the_end(void)
{
    start();
    release_last_column(make_sealed("/f", 3 * 4096));
    CU_ASSERT_EQUAL(read_path("/f", 3 * 4096), 0);
    CU_ASSERT_EQUAL(capstan_unlink(owner, "/f"), 0);
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_sealed_file_never_changes),
        UNIT_TEST(test_holes_of_a_sealed_file_are_zeros),
        UNIT_TEST(test_without_a_mover_a_read_names_the_command),
        UNIT_TEST(test_readers_wait_for_a_slow_mover_and_hold_up_nobody),
        UNIT_TEST(test_an_idle_mover_follows_a_takeover),
        UNIT_TEST(test_a_restarted_home_waits_to_hear_of_its_mover),
        UNIT_TEST(test_a_mover_that_stands_still_is_replaced),
        UNIT_TEST(test_a_failed_fetch_reaches_the_readers),
        UNIT_TEST(test_a_file_is_removed_during_its_fetch),
        UNIT_TEST(test_a_replaced_file_stays_while_it_is_read),
        UNIT_TEST(test_readers_that_wait_go_first),
        UNIT_TEST(test_what_was_fetched_stays_until_it_is_read),
        UNIT_TEST(test_a_list_has_each_file_once),
        UNIT_TEST(test_lost_bytes_are_no_zeros),
        UNIT_TEST(test_fsck_restores_a_damaged_seal),
        UNIT_TEST(test_fsck_finishes_what_was_interrupted),
        UNIT_TEST(test_a_released_column_is_not_taken_for_an_empty_one),
        UNIT_TEST(test_a_read_needs_no_column_beyond_the_end),
    };

    for (size_t i = 0; i < LEN; i++)
        bytes[i] = (uint8_t)(1 + i % 251);
    return UNIT_MAIN("sim/sealed", tests);
}
