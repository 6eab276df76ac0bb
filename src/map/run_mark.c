/* SPDX-License-Identifier: BSD-3-Clause */
#include "map/run_mark.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define RUN "run-%" PRIx64
#define RESTORED "restored-%" PRIu64
#define MARK_MAX 32

static int open_objects(const char *directory)
{
    char path[PATH_MAX];

    snprintf(path, sizeof(path), "%s/objects", directory);
    return open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

/* Sync and close. @return rc, or else why the sync failed. */
static int close_objects(int fd, int rc)
{
    if (rc == 0 && fsync(fd) != 0)
        rc = -errno;
    close(fd);
    return rc;
}

void run_marks_read(const char *directory, struct run_marks *marks_out)
{
    int fd = open_objects(directory);
    DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;
    const struct dirent *entry;

    *marks_out = (struct run_marks){0};
    if (dir == NULL) {
        if (fd >= 0)
            close(fd);
        return;
    }
    while ((entry = readdir(dir)) != NULL) {
        marks_out->nruns +=
            sscanf(entry->d_name, "run-%" SCNx64, &marks_out->run) == 1;
        sscanf(entry->d_name, "restored-%" SCNu64, &marks_out->restored);
    }
    closedir(dir);
}

int run_mark_begin(const char *directory, const struct run_marks *marks,
                   uint64_t run)
{
    char old[MARK_MAX], next[MARK_MAX], restored[MARK_MAX];
    int fd = open_objects(directory), rc;

    if (fd < 0)
        return -errno;
    snprintf(old, sizeof(old), RUN, marks->run);
    snprintf(next, sizeof(next), RUN, run);
    snprintf(restored, sizeof(restored), RESTORED, marks->restored);
    rc = marks->nruns > 0 ? renameat(fd, old, fd, next)
                          : mkdirat(fd, next, 0700);
    if (rc == 0 && marks->restored != 0)
        rc = unlinkat(fd, restored, AT_REMOVEDIR);
    return close_objects(fd, rc == 0 ? 0 : -errno);
}

int run_mark_restored(const char *directory, uint64_t now_sec)
{
    struct run_marks marks;
    char name[MARK_MAX];
    int fd;

    run_marks_read(directory, &marks);
    if (marks.restored != 0)
        return 0;
    fd = open_objects(directory);
    if (fd < 0)
        return -errno;
    snprintf(name, sizeof(name), RESTORED, now_sec);
    return close_objects(fd, mkdirat(fd, name, 0755) == 0 ? 0 : -errno);
}
