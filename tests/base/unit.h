/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What every CUnit program of base, store and meta needs: a main() from a table
 * of tests, a seed that is printed, and a temporary directory that goes away.
 *
 * CAPSTAN_SEED=n repeats a run.
 */
#ifndef TESTS_BASE_UNIT_H
#define TESTS_BASE_UNIT_H

#include "seed.h"

#include <CUnit/Basic.h>

#include <ftw.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define UNIT_SKIPPED 77

/* AddressSanitizer keeps freed memory and takes several times as long. */
#ifdef __clang__
#define UNIT_IS_ASAN __has_feature(address_sanitizer)
#elif defined(__SANITIZE_ADDRESS__)
#define UNIT_IS_ASAN 1
#else
#define UNIT_IS_ASAN 0
#endif

/* X(test function): the tests are named as their functions are. */
#define UNIT_TEST(fn)                                                          \
    {                                                                          \
#fn, fn                                                                \
    }

struct unit_test {
    const char *name;
    void (*fn)(void);
};

static inline int unit_run(const char *suite_name,
                           const struct unit_test *tests, size_t ntests)
{
    unsigned failed;
    CU_pSuite suite;

    if (CU_initialize_registry() != CUE_SUCCESS)
        return EXIT_FAILURE;
    suite = CU_add_suite(suite_name, NULL, NULL);
    for (size_t i = 0; i < ntests; i++)
        if (CU_add_test(suite, tests[i].name, tests[i].fn) == NULL)
            return EXIT_FAILURE;
    CU_basic_set_mode(CU_BRM_VERBOSE);
    CU_basic_run_tests();
    failed = CU_get_number_of_failures();
    CU_cleanup_registry();
    return failed == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

#define UNIT_MAIN(suite_name, tests)                                           \
    unit_run(suite_name, tests, sizeof(tests) / sizeof((tests)[0]))

/* path: room for 256 bytes. */
static inline void unit_tempdir_make(char path[256])
{
    const char *parent = getenv("TMPDIR");

    snprintf(path, 256, "%s/capstan-test-XXXXXX",
             parent != NULL ? parent : "/tmp");
    if (mkdtemp(path) == NULL) {
        perror(path);
        exit(EXIT_FAILURE);
    }
}

static inline int unit_remove_one(const char *path, const struct stat *st,
                                  int kind, struct FTW *ftw)
{
    return remove(path);
}

static inline void unit_tempdir_remove(const char *path)
{
    nftw(path, unit_remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

/* Write a file of /proc: an id that maps to itself. */
static inline bool unit_map_id(const char *path, unsigned id)
{
    FILE *file = fopen(path, "we");

    if (file == NULL)
        return false;
    fprintf(file, "%u %u 1", id, id);
    return fclose(file) == 0;
}

/* A user without ids in the namespace can create no file on its mounts. */
static inline bool unit_enter_user_namespace(void)
{
    unsigned uid = geteuid(), gid = getegid();
    FILE *groups;

    if (unshare(CLONE_NEWUSER | CLONE_NEWNS) != 0)
        return false;
    groups = fopen("/proc/self/setgroups", "we");
    if (groups == NULL)
        return false;
    fputs("deny", groups);
    return fclose(groups) == 0 && unit_map_id("/proc/self/uid_map", uid) &&
           unit_map_id("/proc/self/gid_map", gid);
}

/*
 * Mount a file system of so many bytes ("4m") that nobody else sees, as root or
 * in a user namespace; a test that calls this comes last in its program.
 *
 * @return false where neither is allowed: it says so, and the test is left out.
 */
static inline bool unit_tiny_fs_mount(const char *path, const char *size)
{
    char options[64];

    snprintf(options, sizeof(options), "size=%s,mode=700", size);
    if (mkdir(path, 0700) == 0 &&
        (unshare(CLONE_NEWNS) == 0 || unit_enter_user_namespace()) &&
        mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0 &&
        mount("tiny", path, "tmpfs", 0, options) == 0)
        return true;
    printf("left out: no mount namespace for a tiny file system here ... ");
    rmdir(path);
    return false;
}

static inline void unit_tiny_fs_umount(const char *path)
{
    umount(path);
    rmdir(path);
}

#endif
