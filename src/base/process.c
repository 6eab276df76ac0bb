/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/process.h"

#include "base/mem.h"
#include "base/textfile.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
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

/*
 * The child, up to its exec. It shares the caller's memory, so it allocates
 * nothing, and runs no handler of the caller's. A failure leaves an errno.
 */

static bool redirect(int from, int to)
{
    if (from == 0)
        return true;
    if (from == PROCESS_NULL)
        from = open("/dev/null", O_RDWR | O_CLOEXEC);
    return from >= 0 && dup2(from, to) == to && fcntl(to, F_SETFD, 0) == 0;
}

/* Have the exec close all descriptors but the standard streams. */
static bool close_others(void)
{
    alignas(struct dirent64) char list[2048];
    int dir = open("/proc/self/fd", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const struct dirent64 *entry;
    long size;

    while ((size = syscall(SYS_getdents64, dir, list, sizeof(list))) > 0)
        for (long at = 0; at < size; at += entry->d_reclen) {
            entry = (const struct dirent64 *)(list + at);
            if (atoi(entry->d_name) > STDERR_FILENO)
                fcntl(atoi(entry->d_name), F_SETFD, FD_CLOEXEC);
        }
    return size == 0;
}

static void reset_signals(const struct process *process, sigset_t mask)
{
    struct sigaction action;

    for (int number = 1; number < NSIG; number++)
        if (sigaction(number, NULL, &action) == 0 &&
            action.sa_handler != SIG_DFL &&
            (action.sa_handler != SIG_IGN ||
             (number == SIGPIPE && process->is_detached)))
            signal(number, SIG_DFL);
    if (process->is_clean)
        sigemptyset(&mask);
    sigprocmask(SIG_SETMASK, &mask, NULL);
}

/* Execute the program, or else write the errno to `report`. */
[[noreturn]] static void become(const struct process *process,
                                const char **environment, const sigset_t *mask,
                                int report)
{
    reset_signals(process, *mask);
    if (redirect(process->in, STDIN_FILENO) &&
        redirect(process->out, STDOUT_FILENO) &&
        redirect(process->err, STDERR_FILENO) &&
        (!process->is_detached || setsid() >= 0) &&
        (!(process->is_detached || process->is_clean) || close_others()) &&
        (process->directory == NULL || chdir(process->directory) == 0))
        execvpe(process->program != NULL ? process->program : process->argv[0],
                (char **)(uintptr_t)process->argv,
                (char **)(uintptr_t)environment);
    (void)!write(report, &errno, sizeof(errno));
    _exit(127);
}

[[gnu::noinline]] static pid_t spawn(const struct process *process,
                                     const char **environment, int report)
{
    sigset_t all, mask;
    pid_t pid;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &mask);
    pid = vfork();
    if (pid == 0)
        become(process, environment, &mask, report);
    pthread_sigmask(SIG_SETMASK, &mask, NULL);
    return pid > 0 ? pid : -errno;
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

/* The pipe ends with the exec. vfork(2) may return earlier, while the child still
 * shows the caller's command line. */
pid_t process_start(const struct process *process)
{
    const char **environment = make_environment(process);
    int ends[2], error = 0;
    pid_t pid = -ENOMEM;

    if (environment != NULL && pipe2(ends, O_CLOEXEC) != 0) {
        pid = -errno;
    } else if (environment != NULL) {
        pid = spawn(process, environment, ends[1]);
        close(ends[1]);
        while (read(ends[0], &error, sizeof(error)) < 0 && errno == EINTR)
            continue;
        close(ends[0]);
    }
    free(environment);
    if (error != 0)
        reap(pid);
    return error != 0 ? -error : pid;
}

int process_run(const struct process *process)
{
    fflush(stdout);
    return reap(process_start(process));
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
    pid = process_start(&writer);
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
