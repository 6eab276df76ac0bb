/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Programs that are executed: they are told the working directory, if it is
 * ours, by CAPSTAN_CWD. Descriptors they find by themselves (fds.c).
 *
 * Lists lie on the stack, for a child of vfork must not allocate memory.
 *
 * Possible failure modes are: a program that lies below the prefix cannot be
 * executed, for the kernel knows no such file (ENOENT); use a mount for that.
 * The process's writes cannot be synced (the call fails as fsync would).
 */
#include "preload/preload.h"

#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define ENV_MAX 4096
#define ARGS_MAX 256 /* which a call of execl(3) spells out */

/* A call that starts a program, with its arguments. */
struct launch {
    enum { EXECVE, EXECVPE, FEXECVE, EXECVEAT, SPAWN, SPAWNP } call;
    const char *path;
    char *const *argv;
    int fd;
    pid_t *pid;
    const posix_spawn_file_actions_t *actions;
    const posix_spawnattr_t *attr;
    int flags;
};

/* The program to name to the kernel, which does not know our working directory.
 * Without a slash it is looked for in PATH. */
static const char *program(const char *path, struct px_way *way)
{
    char name[256];
    uint64_t dir;

    if (path == NULL || strchr(path, '/') == NULL)
        return path;
    px_begin(way, AT_FDCWD, path, PX_FOLLOW);
    px_settle(way, &dir, name);
    if (way->is_ours)
        px_guess_name(way, way->text); /* for the kernel to refuse */
    return way->is_ours ? way->text : way->path;
}

static int call_real(const struct launch *launch, char *const env[])
{
    struct px_way way;
    const char *path =
        launch->call == EXECVEAT ? launch->path : program(launch->path, &way);

    switch (launch->call) {
    case EXECVEAT:
        return px_real()->execveat(launch->fd, path, launch->argv, env, launch->flags);
    case EXECVE:
        return px_real()->execve(path, launch->argv, env);
    case EXECVPE:
        return px_real()->execvpe(path, launch->argv, env);
    case FEXECVE:
        return px_real()->fexecve(launch->fd, launch->argv, env);
    default:
        return (launch->call == SPAWN ? px_real()->posix_spawn
                                      : px_real()->posix_spawnp)(
            launch->pid, path, launch->actions, launch->attr, launch->argv, env);
    }
}

static int refuse(const struct launch *launch)
{
    return launch->call == SPAWN || launch->call == SPAWNP ? E2BIG
                                                           : (int)px_result(-E2BIG, 0);
}

/* Apart, so that other programs need no stack for the list. */
[[gnu::noinline]] static int call_with(const struct launch *launch,
                                       char *const env[], char *variable)
{
    size_t count = 0, len = strcspn(variable, "=") + 1;
    char *list[ENV_MAX + 2];

    for (; env != NULL && *env != NULL && count < ENV_MAX; env++)
        if (strncmp(*env, variable, len) != 0)
            list[count++] = *env;
    list[count++] = variable;
    list[count] = NULL;
    return env == NULL || *env == NULL ? call_real(launch, list) : refuse(launch);
}

/* Hand the descriptors and the working directory on, and make the call. */
static int start(const struct launch *launch, char *const env[])
{
    char *variable = px_cwd_variable();
    int rc = launch->call < SPAWN ? px_before_exec() : 0;

    if (rc != 0)
        return (int)px_result(rc, 0);
    px_fds_share();
    return variable != NULL ? call_with(launch, env, variable)
                            : call_real(launch, env);
}

PX_EXPORT int execve(const char *path, char *const argv[], char *const env[])
{
    return start(&(struct launch){EXECVE, .path = path, .argv = argv}, env);
}

PX_EXPORT int execv(const char *path, char *const argv[])
{
    return execve(path, argv, environ);
}

PX_EXPORT int execvpe(const char *file, char *const argv[], char *const env[])
{
    return start(&(struct launch){EXECVPE, .path = file, .argv = argv}, env);
}

PX_EXPORT int execvp(const char *file, char *const argv[])
{
    return execvpe(file, argv, environ);
}

PX_EXPORT int fexecve(int fd, char *const argv[], char *const env[])
{
    return start(&(struct launch){FEXECVE, .fd = fd, .argv = argv}, env);
}

#if __GLIBC_PREREQ(2, 34)
PX_EXPORT int execveat(int fd, const char *path, char *const argv[], char *const env[],
                       int flags)
{
    return start(&(struct launch){EXECVEAT, path, argv, fd, .flags = flags}, env);
}
#endif

/* Take the arguments from a list up to its NULL, and start the program.
 * @param has_env  the environment follows the NULL. */
static int start_listed(struct launch launch, const char *first, va_list args,
                        bool has_env)
{
    char *argv[ARGS_MAX] = {(char *)(uintptr_t)first};

    for (size_t i = 1; argv[i - 1] != NULL; i++) {
        if (i == ARGS_MAX)
            return refuse(&launch);
        argv[i] = va_arg(args, char *);
    }
    launch.argv = argv;
    return start(&launch, has_env ? va_arg(args, char *const *) : environ);
}

#define LISTED(name, call, has_env)                                            \
    PX_EXPORT int name(const char *path, const char *arg, ...)                 \
    {                                                                          \
        va_list args;                                                          \
        int rc;                                                                \
                                                                               \
        va_start(args, arg);                                                   \
        rc = start_listed((struct launch){call, .path = path}, arg, args,      \
                          has_env);                                            \
        va_end(args);                                                          \
        return rc;                                                             \
    }

LISTED(execl, EXECVE, false)
LISTED(execle, EXECVE, true)
LISTED(execlp, EXECVPE, false)

PX_EXPORT int posix_spawn(pid_t *pid, const char *path,
                          const posix_spawn_file_actions_t *actions,
                          const posix_spawnattr_t *attr, char *const argv[],
                          char *const env[])
{
    return start(&(struct launch){SPAWN, path, argv, -1, pid, actions, attr, 0}, env);
}

PX_EXPORT int posix_spawnp(pid_t *pid, const char *file,
                           const posix_spawn_file_actions_t *actions,
                           const posix_spawnattr_t *attr, char *const argv[],
                           char *const env[])
{
    return start(&(struct launch){SPAWNP, file, argv, -1, pid, actions, attr, 0}, env);
}

/* For calls that start a shell with the process's own environment. */
static void hand_on(void)
{
    char *variable = px_cwd_variable();

    px_fds_share();
    if (variable != NULL)
        putenv(variable);
}

PX_EXPORT int system(const char *command)
{
    hand_on();
    return px_real()->system(command);
}

PX_EXPORT FILE *popen(const char *command, const char *mode)
{
    hand_on();
    return px_real()->popen(command, mode);
}

PX_EXPORT int wordexp(const char *words, void *result, int flags)
{
    hand_on();
    return px_real()->wordexp(words, result, flags);
}

/*
 * Ends of programs, which tell whether a file is finished.
 */

/* Shells and forked workers end so. Statuses other than 0 come from signal handlers too,
 * and finish no file. */
PX_EXPORT void _exit(int status)
{
    px_close_files(status == 0 ? PX_CLOSE_MARKED : PX_CLOSE_FAILED);
    px_real()->_exit(status);
    unreachable();
}

static atomic_uint kills, last_kill;

unsigned px_last_kill(void)
{
    return last_kill;
}

/* SIGPIPE is a normal end in a pipeline. A shell passes a kill on as 128 + signal,
 * and timeout(1) as 124. */
static pid_t note_end(pid_t pid, const int *status)
{
    int number;

    if (pid <= 0 || status == NULL || !(WIFSIGNALED(*status) || WIFEXITED(*status)))
        return pid;
    number = WIFSIGNALED(*status) ? WTERMSIG(*status) : WEXITSTATUS(*status) - 128;
    if (number != SIGPIPE)
        last_kill = (number > 0 && number <= SIGSYS) || WEXITSTATUS(*status) == 124
                        ? ++kills
                        : 0;
    return pid;
}

PX_EXPORT pid_t waitpid(pid_t pid, int *status, int options)
{
    return note_end(px_real()->waitpid(pid, status, options), status);
}

PX_EXPORT pid_t wait3(int *status, int options, struct rusage *usage)
{
    return note_end(px_real()->wait3(status, options, usage), status);
}

PX_EXPORT pid_t wait4(pid_t pid, int *status, int options, struct rusage *usage)
{
    return note_end(px_real()->wait4(pid, status, options, usage), status);
}

/*
 * Other calls that hand descriptors on. vfork(2) returns twice on one stack, so its
 * wrapper must leave no frame, which C cannot promise. The others use the same one.
 */

static atomic_bool has_cloned;

bool px_may_be_borrowed(void)
{
    return (has_cloned || !px_sees_vfork) && px_is_borrowed();
}

#if defined(__x86_64__)
#define HANDS_ON(name)                                                         \
    [[gnu::used]] void (*px_before_##name(void))(void)                         \
    {                                                                          \
        has_cloned = true;                                                     \
        px_fds_share();                                                        \
        return px_real()->name;                                                \
    }                                                                          \
    __asm__(".pushsection .text\n.globl " #name "\n"                           \
            ".type " #name ", @function\n" #name ": endbr64\n"                 \
            "push %rdi; push %rsi; push %rdx; push %rcx\n"                     \
            "push %r8; push %r9; push %rax\n"                                  \
            "call px_before_" #name "; mov %rax, %r11\n"                       \
            "pop %rax; pop %r9; pop %r8\n"                                     \
            "pop %rcx; pop %rdx; pop %rsi; pop %rdi\n"                         \
            "jmp *%r11\n.popsection")

HANDS_ON(vfork);
HANDS_ON(clone);
#if __GLIBC_PREREQ(2, 34)
HANDS_ON(_Fork);
#endif
#if __GLIBC_PREREQ(2, 39)
HANDS_ON(pidfd_spawn);
HANDS_ON(pidfd_spawnp);
#endif
const bool px_sees_vfork = true;
#else
const bool px_sees_vfork = false;
#endif
