/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Programs that are executed: they are told the working directory, if it is
 * ours, by CAPSTAN_CWD. Descriptors they find by themselves (fds.c).
 *
 * Possible failure modes are: a program that lies below the prefix cannot be
 * executed, for the kernel knows no such file (ENOENT); use a mount for that.
 */
#include "preload/preload.h"

#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define ENV_MAX 4096
#define ARGS_MAX 4096

struct env {
    char *const *given; /* `list`, or the caller's own */
    char *list[ENV_MAX + 2];
    char cwd[PX_PATH_MAX + CAPSTAN_PASS_MAX + 64];
};

/* Prepare the descriptors and the environment to hand on.
 * That lies in the caller's memory, for a child of vfork must
 * not allocate any. @return false: it has too many variables. */
static bool hand_on(char *const env[], struct env *ours)
{
    size_t count = 0, len;

    px_fds_share();
    ours->given = env;
    if (!px_cwd_tell(ours->cwd, sizeof(ours->cwd)))
        return true;
    len = strcspn(ours->cwd, "=") + 1;
    for (; env != NULL && *env != NULL && count < ENV_MAX; env++)
        if (strncmp(*env, ours->cwd, len) != 0)
            ours->list[count++] = *env;
    ours->list[count++] = ours->cwd;
    ours->list[count] = NULL;
    ours->given = ours->list;
    return env == NULL || *env == NULL;
}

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

PX_EXPORT int execve(const char *path, char *const argv[], char *const env[])
{
    struct px_way way;
    struct env ours;

    if (!hand_on(env, &ours))
        return (int)px_result(-E2BIG, 0);
    return px_real()->execve(program(path, &way), argv, ours.given);
}

PX_EXPORT int execv(const char *path, char *const argv[])
{
    return execve(path, argv, environ);
}

PX_EXPORT int execvpe(const char *file, char *const argv[], char *const env[])
{
    struct px_way way;
    struct env ours;

    if (!hand_on(env, &ours))
        return (int)px_result(-E2BIG, 0);
    return px_real()->execvpe(program(file, &way), argv, ours.given);
}

PX_EXPORT int execvp(const char *file, char *const argv[])
{
    return execvpe(file, argv, environ);
}

/* Take a list of arguments up to its NULL. @return how many, or -E2BIG. */
static long gather(const char *first, va_list args, char *argv[ARGS_MAX])
{
    long count = 0;

    for (const char *arg = first; arg != NULL; arg = va_arg(args, char *)) {
        if (count == ARGS_MAX - 1)
            return -E2BIG;
        argv[count++] = (char *)(uintptr_t)arg;
    }
    argv[count] = NULL;
    return count;
}

PX_EXPORT int execl(const char *path, const char *arg, ...)
{
    char *argv[ARGS_MAX];
    va_list args;
    long rc;

    va_start(args, arg);
    rc = gather(arg, args, argv);
    va_end(args);
    return rc < 0 ? (int)px_result(rc, 0) : execv(path, argv);
}

PX_EXPORT int execlp(const char *file, const char *arg, ...)
{
    char *argv[ARGS_MAX];
    va_list args;
    long rc;

    va_start(args, arg);
    rc = gather(arg, args, argv);
    va_end(args);
    return rc < 0 ? (int)px_result(rc, 0) : execvp(file, argv);
}

PX_EXPORT int execle(const char *path, const char *arg, ...)
{
    char *argv[ARGS_MAX];
    char *const *env = NULL;
    va_list args;
    long rc;

    va_start(args, arg);
    rc = gather(arg, args, argv);
    if (rc >= 0)
        env = va_arg(args, char *const *);
    va_end(args);
    return rc < 0 ? (int)px_result(rc, 0) : execve(path, argv, env);
}

PX_EXPORT int posix_spawn(pid_t *pid, const char *path,
                          const posix_spawn_file_actions_t *actions,
                          const posix_spawnattr_t *attr, char *const argv[],
                          char *const env[])
{
    struct px_way way;
    struct env ours;

    if (!hand_on(env, &ours))
        return E2BIG;
    return px_real()->posix_spawn(pid, program(path, &way), actions, attr, argv,
                                  ours.given);
}

PX_EXPORT int posix_spawnp(pid_t *pid, const char *file,
                           const posix_spawn_file_actions_t *actions,
                           const posix_spawnattr_t *attr, char *const argv[],
                           char *const env[])
{
    struct px_way way;
    struct env ours;

    if (!hand_on(env, &ours))
        return E2BIG;
    return px_real()->posix_spawnp(pid, program(file, &way), actions, attr,
                                   argv, ours.given);
}

/*
 * Other calls that hand descriptors on. vfork(2) returns twice on one stack, so its
 * wrapper must leave no frame, which C cannot promise. The others use the same one.
 */

#if defined(__x86_64__)
#define HANDS_ON(name)                                                         \
    [[gnu::used]] void (*px_before_##name(void))(void)                         \
    {                                                                          \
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
HANDS_ON(system);
HANDS_ON(popen);
HANDS_ON(wordexp);
HANDS_ON(fexecve);
#if __GLIBC_PREREQ(2, 34)
HANDS_ON(_Fork);
HANDS_ON(execveat);
#endif
#if __GLIBC_PREREQ(2, 39)
HANDS_ON(pidfd_spawn);
HANDS_ON(pidfd_spawnp);
#endif
const bool px_sees_vfork = true;
#else
const bool px_sees_vfork = false;
#endif
