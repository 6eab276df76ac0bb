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

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdalign.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define BLOCK_SIZE 4096

struct probe_job {
    atomic_uint holders; /* the thread and the target; the last one frees it */
    int rc;
    char path[PATH_MAX];
};

static void let_go(struct probe_job *job)
{
    if (atomic_fetch_sub(&job->holders, 1) == 1)
        free(job);
}

/*
 * Read the file past the page cache, and set its atime. @return 0 or an errno.
 */
static int read_and_touch(const char *path)
{
    const struct timespec times[] = {{.tv_nsec = UTIME_NOW},
                                     {.tv_nsec = UTIME_OMIT}};
    alignas(BLOCK_SIZE) char block[BLOCK_SIZE];
    int fd = open(path, O_RDONLY | O_DIRECT | O_CLOEXEC), error = 0;

    if (fd < 0 && errno == EINVAL)
        fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return errno;
    if ((read(fd, block, sizeof(block)) < 0 && errno != EINVAL) ||
        futimens(fd, times) != 0)
        error = errno;
    close(fd);
    return error;
}

static void *run(void *arg)
{
    struct probe_job *job = arg;
    int error = read_and_touch(job->path);

    if (error == EROFS)
        job->rc = -EROFS;
    else if (error == EIO || error == EUCLEAN || error == ENXIO ||
             error == ENODEV || error == ENODATA)
        job->rc = -EIO;
    let_go(job);
    return NULL;
}

static struct probe_job *begin(const char *directory)
{
    struct probe_job *job = calloc(1, sizeof(*job));
    pthread_t thread;

    if (job == NULL)
        return NULL;
    atomic_init(&job->holders, 2);
    snprintf(job->path, sizeof(job->path), "%s/target", directory);
    if (pthread_create(&thread, NULL, run, job) != 0) {
        free(job);
        return NULL;
    }
    pthread_detach(thread);
    return job;
}

void probe_turn(struct probe *probe, const char *directory, uint64_t now,
                int *rc_inout)
{
    if (probe->job != NULL && atomic_load(&probe->job->holders) == 1) {
        *rc_inout = probe->job->rc;
        probe_fini(probe);
    }
    if (probe->begun_ns == 0)
        probe->begun_ns = now;
    if (probe->job != NULL && now >= probe->begun_ns + PROBE_HUNG_NS) {
        *rc_inout = -ETIMEDOUT;
    } else if (probe->job == NULL && now >= probe->begun_ns + PROBE_EVERY_NS) {
        probe->job = begin(directory);
        probe->begun_ns = now;
    }
}

void probe_fini(struct probe *probe)
{
    if (probe->job != NULL)
        let_go(probe->job);
    probe->job = NULL;
}
