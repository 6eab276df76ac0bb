/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names of one directory that share a place, in pages, seeks and splits. Here the
 * hash of a name ends at its first '-'.
 */
#include "base/hash.h"
#include "client/cli.h"
#include "sim/audit.h"
#include "tests/base/unit.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr unsigned NAMES = 1400; /* fill several pages on each target */
constexpr unsigned GROUP = 7;    /* names of one place */

enum kind { NARROW, WIDE, SPLITTING, KINDS };

static struct sim_cluster sim;
static struct capstan_session *session;

typeof(hash_name) __real_hash_name, __wrap_hash_name;

uint64_t __wrap_hash_name(uint64_t parent, const char *name, size_t len)
{
    const char *dash = len == NAME_LEN_MAX ? memchr(name, '-', len) : nullptr;

    return __real_hash_name(parent, name,
                            dash != nullptr ? (size_t)(dash - name) : len);
}

static const char *path_of(unsigned number, unsigned group)
{
    static char path[NAME_LEN_MAX + 16];

    snprintf(path, sizeof(path), "/d/%04u-%0250u", number / group % 10000,
             number);
    return path;
}

/* The last names come from three clients, which splits a directory that can. */
static void start(enum kind kind, unsigned count, unsigned group)
{
    sim_init(&sim, &(struct sim_config){.seed = unit_seed(),
                                        .ntargets = kind == WIDE ? 16 : 3,
                                        .nclients = 3,
                                        .has_real_limits = true,
                                        .stripe_size = 4096});
    session = sim.clients[0];
    if (kind != SPLITTING)
        sim_make_narrow(&sim, true);
    CU_ASSERT_EQUAL_FATAL(
        capstan_mkdir_for(session, "/d", 0755, kind == WIDE ? 100000 : 0, 0),
        0);
    for (unsigned i = 0; i < count; i++)
        CU_ASSERT_EQUAL(capstan_mknod(sim.clients[i + 20 < count ? 0 : i % 3],
                                      path_of(i, group), CAPSTAN_FILE, 0600, 0),
                        0);
    sim_run(&sim, NS_PER_SEC);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_splits) > 0, kind == SPLITTING);
}

static void stop(void)
{
    char text[AUDIT_TEXT_MAX] = "";

    sim_run(&sim, 60 * NS_PER_SEC); /* removed files are freed */
    CU_ASSERT(audit_names(&sim, text));
    fputs(text, stdout);
    sim_fini(&sim);
}

/* Seek after each `step` entries. @return the names, or an error. */
static int list(unsigned step, bool removes)
{
    bool is_seen[NAMES] = {};
    struct capstan_dirent entry;
    struct capstan_dir *dir;
    unsigned count = 0;
    int rc;

    CU_ASSERT_EQUAL_FATAL(capstan_dir_open(session, "/d", &dir), 0);
    while ((rc = capstan_dir_read(dir, &entry)) == 0) {
        unsigned number = (unsigned)atoi(strchr(entry.name, '-') + 1);

        CU_ASSERT_FALSE_FATAL(is_seen[number]);
        is_seen[number] = true;
        if (removes)
            CU_ASSERT_EQUAL(capstan_unlink(session, path_of(number, GROUP)), 0);
        if (++count % step == 0)
            capstan_dir_seek(dir, entry.cookie);
    }
    capstan_dir_close(&dir);
    return rc == -ENOENT ? (int)count : rc;
}

static void test_each_name_is_listed_once(void)
{
    for (enum kind kind = NARROW; kind < KINDS; kind++) {
        start(kind, NAMES, GROUP);
        CU_ASSERT_EQUAL(list(NAMES, false), NAMES);
        CU_ASSERT_EQUAL(list(10, false), NAMES);
        CU_ASSERT_EQUAL(list(10, true), NAMES);
        CU_ASSERT_EQUAL(capstan_rmdir(session, "/d"), 0);
        stop();
    }
}

static void test_more_than_a_page_is_kept_and_refused(void)
{
    constexpr unsigned CROWD = 250;
    struct capstan_stat stat;

    start(SPLITTING, NAMES, CROWD);
    for (unsigned i = 0; i < NAMES; i++)
        CU_ASSERT_EQUAL(capstan_stat(session, path_of(i, CROWD), &stat), 0);
    CU_ASSERT_EQUAL(list(NAMES, false), -EIO);
    CU_ASSERT_PTR_NOT_NULL(strstr(capstan_session_error(session), "one hash"));
    stop();
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_each_name_is_listed_once),
        UNIT_TEST(test_more_than_a_page_is_kept_and_refused),
    };

    return UNIT_MAIN("sim/places", tests);
}
