/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A command gets the sample as a file in memory, so it may read it in any
 * order, or not at all, and no pipe can deadlock.
 *
 * A command that cannot be run, or dies of a signal, fails the whole run:
 * otherwise a broken filter would silently leave out everything.
 */
#include "tools/datasets/filter_command.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "loader/format/tar.h"

#define VARIABLE "CAPSTAN_SAMPLE"
#define PIECE (1u << 16)
#define FILES_MAX (1u << 20) /* of a sample */

extern char **environ;

/* Find the file of a sample that commands get.
 * @return false (printed): --field is needed to choose. */
static bool find_file(const struct filter_options *opts,
                      const struct filter_sample *sample,
                      struct filter_file **file_out)
{
    *file_out = NULL;
    if (opts->field == NULL && sample->count > 1) {
        tool_error(sample->files[0].name,
                   "is in a sample with %s: say by --field which of them "
                   "commands get, for example --field %s",
                   sample->files[1].name,
                   sample->files[0].name +
                       tar_key_length(sample->files[0].name,
                                      strlen(sample->files[0].name)) +
                       1);
        return false;
    }
    for (size_t i = 0; i < sample->count; i++) {
        const char *name = sample->files[i].name;
        size_t key = tar_key_length(name, strlen(name));

        if (opts->field == NULL ||
            (name[key] == '.' && strcasecmp(name + key + 1, opts->field) == 0))
            *file_out = &sample->files[i];
    }
    return true;
}

static int make_input(const struct filter_file *file)
{
    int fd = memfd_create("capstan-sample", MFD_CLOEXEC);
    size_t at = 0;

    while (fd >= 0 && at < file->length) {
        ssize_t n = pwrite(fd, file->data + at, file->length - at, (off_t)at);

        if (n < 0 && errno != EINTR) {
            close(fd);
            return -1;
        }
        at += n > 0 ? (size_t)n : 0;
    }
    return fd;
}

/* Make a command's environment: ours, and the sample's name.
 * @return a vector; the caller frees it and its first string. */
static char **make_environment(const char *name)
{
    size_t count = 0;
    char **all;

    while (environ[count] != NULL)
        count++;
    all = calloc(count + 2, sizeof(*all));
    if (all == NULL || asprintf(&all[0], VARIABLE "=%s", name) < 0) {
        free(all);
        return NULL;
    }
    for (size_t i = 0, at = 1; i < count; i++)
        if (strncmp(environ[i], VARIABLE "=", sizeof(VARIABLE)) != 0)
            all[at++] = environ[i];
    return all;
}

/* Start a command.
 * @param output  -1: discard its output.
 * @return 0 or a positive errno. */
static int start(const char *command, const char *name, int input, int output,
                 pid_t *pid_out)
{
    char *argv[] = {"sh", "-c", (char *)(uintptr_t)command, NULL};
    char **environment = make_environment(name);
    posix_spawn_file_actions_t actions;
    int rc = environment != NULL ? 0 : ENOMEM;

    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, input, 0);
    if (output >= 0)
        posix_spawn_file_actions_adddup2(&actions, output, 1);
    else
        posix_spawn_file_actions_addopen(&actions, 1, "/dev/null", O_WRONLY, 0);
    if (rc == 0)
        rc = posix_spawn(pid_out, "/bin/sh", &actions, NULL, argv, environment);
    posix_spawn_file_actions_destroy(&actions);
    if (environment != NULL)
        free(environment[0]);
    free(environment);
    return rc;
}

/* Read up to EOF into new memory. @return 0 or a positive errno. */
static int read_output(int fd, char **data_out, size_t *length_out)
{
    size_t length = 0, room = 0;
    char *data = NULL;
    ssize_t n = 1;

    while (n != 0) {
        if (room - length < PIECE) {
            char *grown = realloc(data, room = room * 2 + 2 * PIECE);

            if (grown == NULL || length > INDEX_SAMPLE_MAX) {
                free(grown != NULL ? grown : data);
                return grown != NULL ? EFBIG : ENOMEM;
            }
            data = grown;
        }
        n = read(fd, data + length, room - length);
        if (n < 0 && errno != EINTR) {
            free(data);
            return EIO;
        }
        length += n > 0 ? (size_t)n : 0;
    }
    *data_out = data;
    *length_out = length;
    return 0;
}

/* Turn a command's wait status into a verdict.
 * @param refusal  the verdict for exit statuses 1 to 125. */
static enum filter_verdict verdict_of_status(const char *command,
                                             const char *name, int status,
                                             enum filter_verdict refusal)
{
    if (WIFEXITED(status) && WEXITSTATUS(status) == 0)
        return FILTER_KEEPS;
    if (WIFEXITED(status) && WEXITSTATUS(status) < 126)
        return refusal;
    if (tool_interrupted())
        return FILTER_FAILS;
    if (WIFSIGNALED(status))
        tool_error(name, "`%s' died of signal %d (%s)", command,
                   WTERMSIG(status), strsignal(WTERMSIG(status)));
    else
        tool_error(name, "`%s' cannot be run: status %d", command,
                   WEXITSTATUS(status));
    return FILTER_FAILS;
}

/* Wait for a child.
 * @return 0 or a positive errno, as when SIGCHLD is ignored and the status is
 * lost. */
static int reap(pid_t pid, int *status_out)
{
    while (waitpid(pid, status_out, 0) < 0)
        if (errno != EINTR)
            return errno;
    return 0;
}

/* Run a command on a file. With `is_map` its output replaces the file's
 * data. */
static enum filter_verdict run(const char *command, struct filter_file *file,
                               bool is_map)
{
    enum filter_verdict verdict;
    int ends[2] = {-1, -1}, input = make_input(file), rc = 0, status = 0, end;
    char *data = NULL;
    size_t length = 0;
    pid_t pid;

    if (input < 0 || (is_map && pipe2(ends, O_CLOEXEC) != 0))
        rc = errno;
    if (rc == 0)
        rc = start(command, file->name, input, ends[1], &pid);
    if (ends[1] >= 0)
        close(ends[1]);
    if (rc == 0) {
        if (is_map)
            rc = read_output(ends[0], &data, &length);
        if (ends[0] >= 0)
            close(ends[0]); /* it may have more to say, and ends then */
        ends[0] = -1;
        end = reap(pid, &status);
        rc = rc != 0 ? rc : end;
    }
    if (ends[0] >= 0)
        close(ends[0]);
    if (input >= 0)
        close(input);
    if (rc != 0) {
        tool_error(file->name, "`%s': %s", command, strerror(rc));
        return FILTER_FAILS;
    }
    verdict = verdict_of_status(command, file->name, status,
                                is_map ? FILTER_CANNOT : FILTER_DROPS);
    if (!is_map || verdict != FILTER_KEEPS) {
        free(data);
        return verdict;
    }
    free(file->data);
    file->data = data;
    file->length = length;
    return verdict;
}

enum filter_verdict filter_by_commands(const struct filter_options *opts,
                                       struct filter_sample *sample)
{
    enum filter_verdict verdict = FILTER_KEEPS;
    struct filter_file *file;

    if (!find_file(opts, sample, &file))
        return FILTER_FAILS;
    if (opts->keep != NULL)
        verdict = file != NULL ? run(opts->keep, file, false) : FILTER_DROPS;
    if (verdict == FILTER_KEEPS && opts->map != NULL && file != NULL)
        verdict = run(opts->map, file, true);
    return verdict;
}

static bool send_all(int socket, const void *data, size_t length)
{
    size_t at = 0;

    while (at < length) {
        ssize_t n =
            send(socket, (const char *)data + at, length - at, MSG_NOSIGNAL);

        if (n < 0 && errno != EINTR)
            return false;
        at += n > 0 ? (size_t)n : 0;
    }
    return true;
}

static bool receive_all(int socket, void *data, size_t length)
{
    size_t at = 0;

    while (at < length) {
        ssize_t n = recv(socket, (char *)data + at, length - at, 0);

        if (n == 0 || (n < 0 && errno != EINTR))
            return false;
        at += n > 0 ? (size_t)n : 0;
    }
    return true;
}

static bool send_sample(int socket, const struct filter_sample *sample)
{
    uint64_t count = sample->count;
    bool is_sent = send_all(socket, &count, sizeof(count));

    for (size_t i = 0; is_sent && i < sample->count; i++) {
        const struct filter_file *file = &sample->files[i];
        uint64_t sizes[2] = {strlen(file->name), file->length};

        is_sent = send_all(socket, sizes, sizeof(sizes)) &&
                  send_all(socket, file->name, sizes[0]) &&
                  send_all(socket, file->data, sizes[1]);
    }
    return is_sent;
}

static bool receive_file(int socket, struct filter_file *file)
{
    uint64_t sizes[2];

    if (!receive_all(socket, sizes, sizeof(sizes)) ||
        sizes[0] > INDEX_NAME_MAX || sizes[1] > INDEX_SAMPLE_MAX)
        return false;
    file->name = calloc(1, sizes[0] + 1);
    file->data = malloc(sizes[1] + 1);
    file->length = sizes[1];
    return file->name != NULL && file->data != NULL &&
           receive_all(socket, file->name, sizes[0]) &&
           receive_all(socket, file->data, sizes[1]);
}

/* Receive the files that replace those of a sample. */
static bool receive_sample(int socket, struct filter_sample *sample)
{
    struct filter_sample *other;
    uint64_t count;
    bool is_right;

    if (!receive_all(socket, &count, sizeof(count)) || count == 0 ||
        count > FILES_MAX)
        return false;
    other = filter_sample_new(count);
    is_right = other != NULL;
    for (size_t i = 0; is_right && i < count; i++)
        is_right = receive_file(socket, &other->files[i]);
    if (is_right) {
        struct filter_file *files = sample->files;
        size_t old = sample->count;

        sample->files = other->files;
        sample->count = count;
        other->files = files;
        other->count = old;
    }
    filter_sample_free(other);
    return is_right;
}

enum filter_verdict filter_by_process(int socket, struct filter_sample *sample)
{
    uint64_t verdict = 3;

    if (!send_sample(socket, sample) ||
        !receive_all(socket, &verdict, sizeof(verdict)) ||
        (verdict == 2 && !receive_sample(socket, sample)) || verdict > 2)
        return FILTER_FAILS; /* it has said why */
    return verdict == 1 ? FILTER_DROPS : FILTER_KEEPS;
}
