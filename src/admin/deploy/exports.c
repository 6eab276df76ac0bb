/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/deploy/exports.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/deploy/job.h"

#define PREFIX "sync-watch."
#define RANDOM "XXXXXX"

static bool is_record(const char *name)
{
    return strncmp(name, PREFIX, strlen(PREFIX)) == 0 &&
           strlen(name) == strlen(PREFIX RANDOM);
}

/* @return -1 also if the name is no record's. */
static int open_record(DIR *dir, const char *name)
{
    return is_record(name)
               ? openat(dirfd(dir), name, O_RDWR | O_NOFOLLOW | O_CLOEXEC)
               : -1;
}

/* Read a record's operands.
 * @param operands  2 * PATH_MAX bytes, all zeros.
 * @return 0 or -1. */
static int read_operands(int fd, char *operands)
{
    if (pread(fd, operands, 2 * PATH_MAX - 1, 0) < 0)
        return -1;
    operands[strcspn(operands, "\n")] = '\0';
    return 0;
}

/* Remove the records of killed watchers with the same operands, whose work this
 * one takes over. */
static void take_over(const char *root, const struct export_record *record)
{
    char own[2 * PATH_MAX] = "";
    const struct dirent *entry;
    DIR *dir = read_operands(record->fd, own) == 0 ? opendir(root) : NULL;

    while (dir != NULL && (entry = readdir(dir)) != NULL) {
        char other[2 * PATH_MAX] = "";
        int fd = open_record(dir, entry->d_name);

        if (fd < 0)
            continue;
        if (read_operands(fd, other) == 0 && strcmp(own, other) == 0 &&
            flock(fd, LOCK_EX | LOCK_NB) == 0)
            unlinkat(dirfd(dir), entry->d_name, 0);
        close(fd);
    }
    if (dir != NULL)
        closedir(dir);
}

int exports_register(const struct tool_place *place, const char *source,
                     const char *destination, struct export_record *record)
{
    char file[PATH_MAX], root[PATH_MAX];
    struct job job;

    *record = (struct export_record){.fd = -1};
    tool_cluster_file(place, file);
    /* On a shared cluster, a job's root has only a link to the cluster file. */
    if (place->root != NULL && job_read(place->root, &job) &&
        (job.flags & JOB_GUEST)) {
        tool_path(root, "%s", place->root);
        tool_path(file, "%s/lock", root);
    } else if (realpath(file, root) != NULL) {
        *strrchr(root, '/') = '\0';
        tool_path(file, "%s/lock", root);
    } else {
        *file = '\0';
    }
    if (access(file, W_OK) != 0) {
        tool_error("--watch",
                   "this cluster is not one of your `capstan up` on this "
                   "host, so `capstan down` will not wait for the export");
        return 0;
    }
    if (job_export_begin(root, record->note) != 0)
        return -1;
    record->is_of_run = job_read(root, &job) && (job.flags & JOB_RUN);
    tool_path(record->path, "%s/" PREFIX RANDOM, root);
    record->fd = mkostemp(record->path, O_CLOEXEC);
    if (record->fd >= 0 && flock(record->fd, LOCK_EX) == 0 &&
        (record->size = dprintf(record->fd, "%s %s\n", source, destination)) >
            0) {
        take_over(root, record);
        return 0;
    }
    tool_error(record->path, "%m");
    exports_withdraw(record);
    return -1;
}

bool exports_is_ending(const struct export_record *record)
{
    struct stat st;

    return record->fd >= 0 && fstat(record->fd, &st) == 0 &&
           (st.st_size > record->size || st.st_nlink == 0);
}

void exports_withdraw(const struct export_record *record)
{
    job_export_end(record->note);
    if (record->fd >= 0)
        unlink(record->path);
}

static bool is_watching(int fd, const char *destination)
{
    char operands[2 * PATH_MAX] = "";
    size_t len, tail = strlen(destination);

    return read_operands(fd, operands) == 0 &&
           (len = strlen(operands)) > tail && operands[len - tail - 1] == ' ' &&
           strcmp(operands + len - tail, destination) == 0 &&
           flock(fd, LOCK_SH | LOCK_NB) != 0;
}

bool exports_has_watcher(const char *root, const char *destination)
{
    DIR *dir = opendir(root);
    const struct dirent *entry;
    bool has = false;

    while (dir != NULL && !has && (entry = readdir(dir)) != NULL) {
        int fd = open_record(dir, entry->d_name);

        if (fd < 0)
            continue;
        has = is_watching(fd, destination);
        close(fd);
    }
    if (dir != NULL)
        closedir(dir);
    return has;
}

static int finish(const char *path, bool is_quiet)
{
    int fd = open(path, O_RDWR | O_APPEND | O_NOFOLLOW | O_CLOEXEC), rc = 0;
    char operands[2 * PATH_MAX] = "";

    if (fd < 0 && access(path, F_OK) != 0)
        return 0;
    if (fd < 0 || read_operands(fd, operands) != 0) {
        rc = -1;
    } else {
        if (!is_quiet)
            printf("waiting for capstan sync %s\n", operands);
        fflush(stdout);
        /* Extend the file by a hole, which works on a full disk too. */
        if (ftruncate(fd, lseek(fd, 0, SEEK_END) + 1) != 0 ||
            flock(fd, LOCK_EX) != 0)
            rc = -1;
    }
    if (rc != 0) {
        tool_error(path, "%m");
    } else if (unlink(path) == 0) {
        if (!is_quiet)
            tool_error(operands,
                       "the export has not finished, so no server was stopped; "
                       "`capstan sync` finishes it, and the next `capstan "
                       "down` does not wait for it");
        rc = -1;
    }
    if (fd >= 0)
        close(fd);
    return rc;
}

int exports_finish(const char *root, bool is_quiet)
{
    DIR *dir = opendir(root);
    const struct dirent *entry;
    char path[PATH_MAX];
    int rc = 0;

    if (dir == NULL)
        return 0;
    while ((entry = readdir(dir)) != NULL)
        if (is_record(entry->d_name)) {
            tool_path(path, "%s/%s", root, entry->d_name);
            rc |= finish(path, is_quiet);
        }
    closedir(dir);
    return rc;
}
