/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Remembers a job's unfinished exports, so that another process can finish
 * them: Slurm kills a watcher together with its batch script.
 *
 * A note has the watcher's directory and arguments, each ended by a NUL, and is
 * locked while the watcher lives. The state says EXPORTING while a note exists.
 */
#include "admin/deploy/job.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/process.h"
#include "console/tool.h"

#define NOTE_MAX (1u << 20)
#define WORDS_MAX (NOTE_MAX / 16)

static char text[NOTE_MAX];

static bool write_command(int fd)
{
    FILE *arguments = fopen("/proc/self/cmdline", "re");
    size_t len;

    if (arguments == NULL)
        return false;
    if (getcwd(text, PATH_MAX) == NULL)
        tool_path(text, "/");
    len = strlen(text) + 1;
    len += fread(text + len, 1, sizeof(text) - len, arguments);
    fclose(arguments);
    errno = len < sizeof(text) ? ENOSPC : E2BIG;
    return len < sizeof(text) && write(fd, text, len) == (ssize_t)len;
}

int job_update_state(const char *root, const struct job *job)
{
    int fd, rc;

    if ((fd = open(root, O_RDONLY | O_CLOEXEC)) < 0)
        return tool_fail(root, "%m");
    flock(fd, LOCK_EX); /* against other watchers */
    rc = job_set_state(
        root, job, job_exports_count(root) == 0 ? JOB_RUNNING : JOB_EXPORTING);
    close(fd);
    return rc;
}

int job_export_begin(const char *root, char *note_out)
{
    struct job job;
    int fd;

    *note_out = '\0';
    if (!job_read(root, &job) || !job_is_ours(&job))
        return 0;
    tool_path(note_out, "%s/" JOB_EXPORT "%u.%u.XXXXXX", root, job.number,
              job.attempt);
    fd = mkostemp(note_out, O_CLOEXEC); /* open until the process ends */
    if (fd < 0 || flock(fd, LOCK_EX) != 0 || !write_command(fd))
        tool_error(note_out, "%m");
    else if (!(job.flags & JOB_SCRATCH) || job_update_state(root, &job) == 0)
        return 0;
    unlink(note_out);
    return -1;
}

void job_export_end(const char *note)
{
    char root[PATH_MAX];
    struct job job;

    tool_path(root, "%s", note);
    if (unlink(note) == 0 && job_read(dirname(root), &job) &&
        (job.flags & JOB_SCRATCH))
        job_update_state(root, &job);
}

int job_export_hold(const char *root, const struct job *job)
{
    char note[PATH_MAX];

    tool_path(note, "%s/" JOB_EXPORT "held", root);
    return mknod(note, S_IFREG | 0666, 0) == 0 || errno == EEXIST
               ? job_update_state(root, job)
               : tool_fail(note, "%m");
}

/* getopt_long takes abbreviations too. */
static bool is_option(const char *word, const char *option)
{
    return strlen(word) > 2 && strncmp(word, option, strlen(word)) == 0;
}

static int run_note(const char *root, int fd, bool is_rescue)
{
    static const char *words[WORDS_MAX + 2];
    char cluster[PATH_MAX];
    const struct process watcher = {.program = "/proc/self/exe",
                                    .argv = words,
                                    .directory = text,
                                    .variables = PROCESS_WORDS(cluster),
                                    .in = PROCESS_NULL,
                                    .out = PROCESS_NULL,
                                    .is_detached = true};
    ssize_t len = read(fd, text, sizeof(text) - 1);
    size_t count = 0;
    int status;

    if (len <=
        0) /* job_export_hold() has made it, or its watcher has never begun */
        return len < 0 ? tool_fail(root, "cannot read an export's command: %m")
                       : 0;
    text[len] = '\0';
    for (char *word = text; (word += strlen(word) + 1) < text + len;) {
        if (count >= WORDS_MAX)
            return tool_fail(root, "an export has over %u arguments",
                             WORDS_MAX);
        if (is_rescue && count == 2)
            words[count++] = "--update";
        if (!is_rescue ||
            !(is_option(word, "--delete") || is_option(word, "--overwrite")))
            words[count++] = word;
    }
    words[count] = NULL;
    tool_path(cluster, "CAPSTAN_CLUSTER=%s/cluster.yaml", root);
    if ((status = process_run(&watcher)) < 0)
        tool_error(text, "cannot export from this directory: %s",
                   strerror(-status));
    return status == 0 ? 0 : -1;
}

/* The new watcher has written a note of its own when its command returns. */
static int restart(const char *root, const char *name, bool is_rescue)
{
    char path[PATH_MAX];
    int fd, rc = 0;

    tool_path(path, "%s/%s", root, name);
    if ((fd = open(path, O_RDWR | O_NOFOLLOW | O_CLOEXEC)) < 0)
        return errno == ENOENT ? 0 : tool_fail(path, "%m");
    if (flock(fd, LOCK_EX | LOCK_NB) == 0 && access(path, F_OK) == 0 &&
        (rc = run_note(root, fd, is_rescue)) == 0)
        unlink(path);
    close(fd);
    return rc;
}

/* Count the notes, and restart their watchers if that is wanted. */
static int visit_notes(const char *root, const struct job *job, bool is_restart)
{
    char prefix[64] = JOB_EXPORT;
    struct dirent **list;
    int entries = scandir(root, &list, NULL, NULL), count = 0, rc = 0;

    if (entries < 0)
        return tool_fail(root, "%m");
    if (job != NULL)
        snprintf(prefix, sizeof(prefix), JOB_EXPORT "%u.%u.", job->number,
                 job->attempt);
    for (int i = 0; i < entries; free(list[i++])) {
        if (strncmp(list[i]->d_name, prefix, strlen(prefix)) != 0)
            continue;
        count++;
        if (is_restart)
            rc |= restart(root, list[i]->d_name, job == NULL);
    }
    free(list);
    return rc == 0 ? count : -1;
}

int job_exports_count(const char *root)
{
    return visit_notes(root, NULL, false);
}

int job_exports_restart(const char *root, const struct job *job)
{
    return visit_notes(root, job, true) < 0 ? -1 : 0;
}
