/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A command gets the sample as a file in memory, so it may read it in any
 * order, or not at all, and no pipe can deadlock.
 *
 * A command that cannot be run, or dies of a signal, fails the whole run:
 * otherwise a broken filter would silently leave out everything.
 */
#include "dataset/filter_command.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/process.h"
#include "loader/format/tar.h"

#define VARIABLE "CAPSTAN_SAMPLE"
#define FILES_MAX (1u << 20) /* of a sample */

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

/* Run a command with a file as its input, and its name in the environment.
 * @param data_out  NULL: discard the output.
 * @return as process_read(). */
static int run_shell(const char *command, const struct filter_file *file,
                     char **data_out, size_t *length_out)
{
    const char *variables[2] = {NULL};
    const struct process shell = {.argv =
                                      PROCESS_WORDS("/bin/sh", "-c", command),
                                  .variables = variables,
                                  .in = make_input(file),
                                  .out = PROCESS_NULL};
    int status = -ENOMEM;
    char *name;

    if (shell.in < 0)
        return -errno;
    if (asprintf(&name, VARIABLE "=%s", file->name) >= 0) {
        variables[0] = name;
        status = data_out != NULL ? process_read(&shell, INDEX_SAMPLE_MAX,
                                                 data_out, length_out)
                                  : process_run(&shell);
        free(name);
    }
    close(shell.in);
    return status;
}

/* Run --keep or --map on a file, and return the verdict. With `is_map` the
 * output replaces the file's data. */
static enum filter_verdict run(const char *command, struct filter_file *file,
                               bool is_map)
{
    enum filter_verdict verdict;
    char *data = NULL;
    size_t length = 0;
    int status = run_shell(command, file, is_map ? &data : NULL, &length);

    if (status < 0) {
        tool_error(file->name, "`%s': %s", command, strerror(-status));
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
