/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A probe reads the identity file past the page cache, which needs the device,
 * and sets the file's access time, which needs a file system that takes
 * changes.
 *
 * Errors that say nothing about the disk, such as a lack of descriptors or of
 * space, are passed over.
 */
#include "server/device/probe.h"

#include "base/clock.h"
#include "store/device_error.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define BLOCK_SIZE 4096
#define SECTOR_SIZE 512

/* The fields of Linux's Documentation/block/stat.rst; old kernels have fewer. */
enum {
    READS,
    READ_SECTORS = 2,
    WRITES = 4,
    WRITE_SECTORS = 6,
    DISCARDS = 11,
    FLUSHES = 15,
    FIELDS
};

struct probe_job {
    atomic_uint holders; /* the thread and the target; the last one frees it */
    struct probe_result result;
    struct probe_place place; /* only its device */
    bool touches;
    char path[PATH_MAX];
};

/* Read up to `count` numbers from a file. @return false if it has none. */
static bool read_numbers(const char *path, uint64_t *numbers, unsigned count)
{
    FILE *file = fopen(path, "re");
    unsigned n = 0;

    if (file == NULL)
        return false;
    while (n < count && fscanf(file, "%" SCNu64, &numbers[n]) == 1)
        n++;
    fclose(file);
    return n > 0;
}

/* Read an attribute of a block device; for a partition, that of the whole disk. */
static void read_attribute(dev_t device, const char *name, uint64_t *numbers,
                           unsigned count)
{
    static const char *const folders[] = {"..", "."};
    char path[80];

    for (unsigned i = 0; i < 2 && major(device) != 0; i++) {
        snprintf(path, sizeof(path), "/sys/dev/block/%u:%u/%s/%s",
                 major(device), minor(device), folders[i], name);
        if (read_numbers(path, numbers, count))
            return;
    }
}

static struct probe_counts count_ended(const struct probe_place *place)
{
    uint64_t stat[FIELDS] = {0};

    read_attribute(place->device, "stat", stat, FIELDS);
    return (struct probe_counts){
        .reads = stat[READS],
        .writes = stat[WRITES] + stat[DISCARDS] + stat[FLUSHES],
        .bytes = (stat[READ_SECTORS] + stat[WRITE_SECTORS]) * SECTOR_SIZE};
}

static struct probe_counts count_all(const struct probe_place *place)
{
    struct probe_counts counts = count_ended(place);
    uint64_t in_flight[2] = {0};

    read_attribute(place->device, "inflight", in_flight, 2);
    counts.writing = (unsigned)in_flight[1];
    return counts;
}

/* Return how long this thread has waited for a CPU, or 0 if that is unknown. */
static uint64_t starved_ns(void)
{
    uint64_t times[2] = {0};

    read_numbers("/proc/thread-self/schedstat", times, 2);
    return times[1];
}

/* @return 0 or an errno. */
static int read_timed(struct probe_job *job, int fd)
{
    alignas(BLOCK_SIZE) char block[BLOCK_SIZE];
    uint64_t starved, took;
    int error;

    job->result.before = count_ended(&job->place);
    starved = starved_ns();
    took = clock_now(clock_real());
    error = read(fd, block, sizeof(block)) < 0 && errno != EINVAL ? errno : 0;
    took = clock_now(clock_real()) - took;
    starved = starved_ns() - starved;
    job->result.took_ns = took > starved ? took - starved : 0;
    job->result.after = count_ended(&job->place);
    return error;
}

/* @return 0 or an errno. */
static int read_and_touch(struct probe_job *job)
{
    const struct timespec times[] = {{.tv_nsec = UTIME_NOW},
                                     {.tv_nsec = UTIME_OMIT}};
    int fd = open(job->path, O_RDONLY | O_DIRECT | O_CLOEXEC), error;

    if (fd < 0 && errno == EINVAL)
        fd = open(job->path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno;
    error = read_timed(job, fd);
    if (error == 0 && job->touches && futimens(fd, times) != 0)
        error = errno;
    close(fd);
    return error;
}

static void release(struct probe_job *job)
{
    if (atomic_fetch_sub(&job->holders, 1) == 1)
        free(job);
}

static void *run(void *arg)
{
    struct probe_job *job = arg;
    int error = read_and_touch(job);

    if (error == EROFS)
        job->result.rc = -EROFS;
    else if (device_error_text(-error) != NULL)
        job->result.rc = -EIO;
    release(job);
    return NULL;
}

static struct probe_job *begin(const struct probe_place *place, bool touches)
{
    struct probe_job *job = calloc(1, sizeof(*job));
    pthread_t thread;

    if (job == NULL)
        return NULL;
    atomic_init(&job->holders, 2);
    job->place.device = place->device;
    job->touches = touches;
    snprintf(job->path, sizeof(job->path), "%s/target", place->directory);
    if (pthread_create(&thread, NULL, run, job) != 0) {
        free(job);
        return NULL;
    }
    pthread_detach(thread);
    return job;
}

static const struct probe_result *result(struct probe_job *job)
{
    return atomic_load(&job->holders) == 1 ? &job->result : NULL;
}

const struct probe_driver probe_real = {begin, result, release, count_all};
