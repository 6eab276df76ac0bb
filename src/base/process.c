/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/process.h"

#include "base/mem.h"
#include "base/textfile.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <spawn.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static size_t count_words(const char *const *words)
{
    size_t count = 0;

    while (words != NULL && words[count] != NULL)
        count++;
    return count;
}

/* True if `changes` sets or removes the variable of this "NAME=VALUE". */
static bool is_changed(const char *variable, const char *const *changes)
{
    for (; changes != NULL && *changes != NULL; changes++) {
        size_t length = strcspn(*changes, "=");

        if (strncmp(variable, *changes, length) == 0 && variable[length] == '=')
            return true;
    }
    return false;
}

/* Make the child's environment: a vector to free, of borrowed strings. */
static const char **make_environment(const struct process *process)
{
    const char *const *ours = (const char *const *)environ;
    size_t inherited = process->has_bare_environment ? 0 : count_words(ours);
    size_t changes = count_words(process->variables), count = 0;
    const char **all = mem_calloc(inherited + changes + 1, sizeof(*all));

    for (size_t i = 0; all != NULL && i < inherited; i++)
        if (!is_changed(ours[i], process->variables))
            all[count++] = ours[i];
    for (size_t i = 0; all != NULL && i < changes; i++)
        if (strchr(process->variables[i], '=') != NULL)
            all[count++] = process->variables[i];
    return all;
}

/* Add the child's redirections, closes and chdir to the spawn actions.
 * @param kept_fd  stays open until then, also in a detached child.
 * @return 0 or a positive errno. */
static int add_actions(posix_spawn_file_actions_t *actions,
                       const struct process *process, int kept_fd)
{
    const int streams[] = {process->in, process->out, process->err};
    int rc = 0, fd;

    for (fd = 0; rc == 0 && fd <= STDERR_FILENO; fd++)
        if (streams[fd] == PROCESS_NULL)
            rc = posix_spawn_file_actions_addopen(actions, fd, "/dev/null",
                                                  O_RDWR, 0);
        else if (streams[fd] != 0)
            rc = posix_spawn_file_actions_adddup2(actions, streams[fd], fd);
    for (; rc == 0 && process->is_detached && fd <= kept_fd; fd++)
        if (fd != kept_fd)
            rc = posix_spawn_file_actions_addclose(actions, fd);
    if (rc == 0 && process->is_detached)
        rc = posix_spawn_file_actions_addclosefrom_np(actions, fd);
    if (rc == 0 && process->directory != NULL)
        rc = posix_spawn_file_actions_addchdir_np(actions, process->directory);
    return rc;
}

static pid_t spawn(const struct process *process, int kept_fd)
{
    const char *program =
        process->program != NULL ? process->program : process->argv[0];
    const char **environment = make_environment(process);
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    sigset_t defaults;
    pid_t pid = 0;
    int rc;

    sigemptyset(&defaults);
    sigaddset(&defaults, SIGPIPE);
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigdefault(&attributes, &defaults);
    if (process->is_detached)
        posix_spawnattr_setflags(&attributes,
                                 POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGDEF);
    posix_spawn_file_actions_init(&actions);
    rc = environment != NULL ? add_actions(&actions, process, kept_fd) : ENOMEM;
    if (rc == 0)
        rc = posix_spawnp(&pid, program, &actions, &attributes,
                          (char **)(uintptr_t)process->argv,
                          (char **)(uintptr_t)environment);
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    free(environment);
    return rc == 0 ? pid : -rc;
}

/* Spawn the child and wait, by a pipe, for its exec. posix_spawn(3) may return
 * earlier, while the child still shares the caller's command line. */
pid_t process_start(const struct process *process)
{
    int ends[2];
    char byte;
    pid_t pid;

    if (pipe2(ends, O_CLOEXEC) != 0)
        return -errno;
    pid = spawn(process, ends[1]);
    close(ends[1]);
    while (read(ends[0], &byte, 1) < 0 && errno == EINTR)
        continue;
    close(ends[0]);
    return pid;
}

/* Wait for a child and return its status; a negative pid is returned as is. */
static int reap(pid_t pid)
{
    int status = pid;

    while (pid > 0 && waitpid(pid, &status, 0) < 0)
        if (errno != EINTR)
            return -errno;
    return status;
}

int process_run(const struct process *process)
{
    fflush(stdout);
    return reap(spawn(process, -1));
}

int process_read(const struct process *process, size_t length_max,
                 char **text_out, size_t *length_out)
{
    struct process writer = *process;
    int ends[2], status;
    char *text = NULL;
    ssize_t length;
    pid_t pid;

    *text_out = NULL;
    if (pipe2(ends, O_CLOEXEC) != 0)
        return -errno;
    writer.out = ends[1];
    pid = spawn(&writer, -1);
    close(ends[1]);
    length = textfile_read_all(ends[0], length_max, &text);
    close(ends[0]); /* this ends a program that has more to say */
    status = reap(pid);
    if (length < 0 || status < 0) {
        free(text);
        return length < 0 ? (int)length : status;
    }
    *text_out = text;
    if (length_out != NULL)
        *length_out = (size_t)length;
    return status;
}

static FILE *open_proc(pid_t pid, const char *name)
{
    char path[64];

    snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, name);
    return fopen(path, "re");
}

bool process_status(pid_t pid, struct process_status *status_out)
{
    struct process_status status;
    FILE *file = open_proc(pid, "stat");
    char text[1024], *end, state;

    if (file == NULL)
        return false;
    text[fread(text, 1, sizeof(text) - 1, file)] = '\0';
    fclose(file);
    if ((end = strrchr(text, ')')) == NULL ||
        sscanf(end,
               ") %c %d %d %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s %*s "
               "%*s %*s %*s %" SCNu64,
               &state, &status.parent, &status.group,
               &status.start_ticks) != 4 ||
        state == 'Z')
        return false;
    *end = '\0';
    snprintf(status.name, sizeof(status.name), "%.15s", strchr(text, '(') + 1);
    *status_out = status;
    return true;
}

bool process_has_variable(pid_t pid, const char *name, const char *value)
{
    FILE *file = open_proc(pid, "environ");
    size_t room = 0, len = strlen(name);
    bool is_found = false;
    char *entry = NULL;

    if (file == NULL)
        return false;
    while (!is_found && getdelim(&entry, &room, '\0', file) > 0)
        is_found = strncmp(entry, name, len) == 0 && entry[len] == '=' &&
                   (value == NULL || strcmp(entry + len + 1, value) == 0);
    free(entry);
    fclose(file);
    return is_found;
}
