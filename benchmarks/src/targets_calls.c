/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Calls whose cost may rise with the columns of a file, for benchmarks/targets.
 *
 *     targets_calls
 *
 * Prints medians in microseconds: stat and open with close of a file that has a
 * stripe on every target, a write of 4 KiB with a sync there, stat of a small
 * file, and stat and that write with a sync for a file of 2 MiB.
 */
#include <capstan/cluster.h>
#include <capstan/file.h>
#include <capstan/inode.h>
#include <capstan/namespace.h>
#include <capstan/session.h>

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define TIMES 201
#define STRIPE (1u << 20)

static struct capstan_session *session;
static struct capstan_file *large, *medium;
static char bytes[STRIPE];

static void must(int rc)
{
    if (rc == 0)
        return;
    fprintf(stderr, "targets_calls: %s\n",
            session != NULL ? capstan_session_error(session)
                            : capstan_open_error());
    exit(1);
}

static struct capstan_file *open_file(const char *path, unsigned flags)
{
    struct capstan_file *file;

    must(capstan_file_open(session, path, flags, NULL, &file));
    return file;
}

static void write_at(struct capstan_file *file, uint64_t offset, size_t size)
{
    size_t done;

    must(capstan_file_write(file, offset, bytes, size, &done));
}

static void stat_large(void)
{
    struct capstan_stat stat;

    must(capstan_stat(session, "/large", &stat));
}

static void stat_small(void)
{
    struct capstan_stat stat;

    must(capstan_stat(session, "/small", &stat));
}

static void open_large(void)
{
    struct capstan_file *file = open_file("/large", CAPSTAN_OPEN_READ);

    must(capstan_file_close(&file));
}

static void sync_large(void)
{
    write_at(large, 0, 4096);
    must(capstan_file_sync(large));
}

static void stat_medium(void)
{
    struct capstan_stat stat;

    must(capstan_stat(session, "/medium", &stat));
}

static void sync_medium(void)
{
    write_at(medium, 0, 4096);
    must(capstan_file_sync(medium));
}

static double now_us(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

static int by_value(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;

    return (x > y) - (x < y);
}

static void measure(void (*call)(void))
{
    double us[TIMES];

    for (unsigned i = 0; i < TIMES; i++) {
        us[i] = now_us();
        call();
        us[i] = now_us() - us[i];
    }
    qsort(us, TIMES, sizeof(*us), by_value);
    printf("%.0f ", us[TIMES / 2]);
}

int main(void)
{
    const unsigned flags = CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE;
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;
    struct capstan_file *small;

    must(capstan_session_open(&options, &session));
    large = open_file("/large", flags);
    for (size_t i = 0; i < 64 || i < capstan_target_count(session); i++)
        write_at(large, i * STRIPE, STRIPE);
    must(capstan_file_sync(large));
    small = open_file("/small", flags);
    write_at(small, 0, 4096);
    must(capstan_file_close(&small));
    medium = open_file("/medium", flags);
    write_at(medium, 0, STRIPE);
    write_at(medium, STRIPE, STRIPE);
    must(capstan_file_sync(medium));
    measure(stat_large);
    measure(open_large);
    measure(sync_large);
    measure(stat_small);
    measure(stat_medium);
    measure(sync_medium);
    putchar('\n');
    must(capstan_file_close(&medium));
    must(capstan_file_close(&large));
    capstan_session_close(&session);
    return 0;
}
