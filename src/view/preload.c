/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * libcapstan_view, which a job with a view preloads. It wraps no function, and does
 * nothing without the job's variable.
 *
 *  1. A process that a launcher has started outside the view enters it. Its children
 *     inherit the view.
 *  2. srun and ssh start again, with VIEW/enter before their command (launchers.c).
 *  3. sbatch loses the variable, since the job that it submits has no part in this one.
 *
 * Possible failure modes are: the view cannot be entered. The process then ends, rather
 * than work on the real directories.
 */
#include "view/view.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

constexpr size_t HOSTS_BYTES = 1 << 19;
constexpr long FUSE_TYPE = 0x65735546; /* in linux/magic.h only from 5.17 on */

/* The program as it was executed. For a script, argv begins with the interpreter. */
struct call {
    const char *view;
    const char *file;
    char *const *argv; /* from the program's own name on */
};

static struct call find_call(const char *view, char **argv)
{
    struct call call = {view, (const char *)getauxval(AT_EXECFN), argv};

    if (strcmp(basename(argv[0]), basename(call.file)) == 0)
        return call;
    for (int i = 1; i <= 2 && argv[i] != NULL; i++)
        if (strcmp(argv[i], call.file) == 0)
            return (struct call){view, call.file, argv + i};
    return call;
}

/* Execute `file` with the words of both lists. Returns only if that fails. */
static void execute(const char *file, const char *const *head,
                    const char *const *tail)
{
    size_t nhead = 0, ntail = 0;
    const char **words;

    while (head[nhead] != NULL)
        nhead++;
    while (tail[ntail] != NULL)
        ntail++;
    if ((words = calloc(nhead + ntail + 1, sizeof(*words))) == NULL)
        return;
    memcpy(words, head, nhead * sizeof(*words));
    memcpy(words + nhead, tail, ntail * sizeof(*words));
    syscall(SYS_execve, file, words, environ);
}

/* Libraries such as OpenBLAS start threads before this constructor runs. An exec ends
 * them. */
static void enter(const struct call *call)
{
    int rc = view_enter(call->view);
    char program[PATH_MAX];

    if (rc == -EINVAL) {
        snprintf(program, sizeof(program), "%s/" VIEW_ENTER, call->view);
        execute(program, (const char *[]){program, "--", call->file, NULL},
                (const char *const *)call->argv + 1);
        rc = -errno;
    }
    if (rc != 0)
        view_refuse(call->file, rc);
}

/* @return the text, which the caller frees; or NULL. */
static char *read_hosts(const char *view)
{
    char path[PATH_MAX], *text = calloc(1, HOSTS_BYTES + 1);
    long fd;

    snprintf(path, sizeof(path), "%s/" VIEW_HOSTS, view);
    fd = syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0 && text != NULL)
        syscall(SYS_read, fd, text, HOSTS_BYTES);
    if (fd >= 0)
        syscall(SYS_close, fd);
    return text;
}

/* Each task of srun executes VIEW/enter first, which needs no other library than this
 * one. @return those behind it in LD_PRELOAD, or NULL if they stay there. */
static char *later_preloads(const struct call *call, const char *program)
{
    char *list = getenv("LD_PRELOAD");
    char *own = list != NULL ? strstr(list, VIEW_LIBRARY_NAME ":") : NULL;

    for (char *const *word = call->argv; *word != NULL; word++)
        if (strcmp(*word, program) == 0)
            return NULL;
    return own != NULL ? own + strlen(VIEW_LIBRARY_NAME ":") : NULL;
}

static void relaunch(const struct call *call)
{
    bool is_srun = strcmp(basename(call->file), "srun") == 0;
    char program[PATH_MAX], directory[PATH_MAX], *preloads = NULL;
    char *later = NULL;
    char *hosts = read_hosts(call->view);
    const char **words = NULL;
    struct statfs fs;

    snprintf(program, sizeof(program), "%s/" VIEW_ENTER, call->view);
    if (is_srun && (later = later_preloads(call, program)) != NULL)
        preloads = strdup(later);
    if (hosts != NULL && syscall(SYS_getcwd, directory, sizeof(directory)) > 0)
        words = view_launch_rewrite(&(struct view_launch){
            .name = basename(call->file),
            .words = call->argv + 1,
            .enter = program,
            .directory = directory,
            .is_on_mount =
                syscall(SYS_statfs, ".", &fs) == 0 && fs.f_type == FUSE_TYPE,
            .has_terminal = isatty(STDIN_FILENO),
            .hosts = hosts,
            .preloads = preloads});
    free(hosts);
    if (words == NULL) {
        free(preloads);
        return;
    }
    if (preloads != NULL)
        later[-1] = '\0'; /* in the environment that srun gets */
    if (is_srun && getenv("SLURM_JOB_ID") == NULL)
        dprintf(STDERR_FILENO,
                "capstan: srun: other nodes lack the job's directories; start "
                "`capstan run` under sbatch or salloc\n");
    execute(call->file, (const char *[]){call->argv[0], NULL}, words);
    view_refuse(call->file, -errno);
}

[[gnu::constructor]] static void start(int argc, char **argv)
{
    const char *view = getenv(VIEW_VARIABLE), *name;
    int before = errno;
    struct call call;

    if (view == NULL || *view == '\0' || argc < 1)
        return;
    call = find_call(view, argv);
    name = basename(call.file);
    if (strcmp(name, "sbatch") == 0)
        setenv(VIEW_VARIABLE, "", 1);
    if (strcmp(name, VIEW_ENTER) != 0 && !view_is_entered(view) &&
        !view_is_left(view))
        enter(&call);
    /* A script of that name has options of its own, and calls the real srun. */
    if (((strcmp(name, "srun") == 0 && call.argv == argv) ||
         strcmp(name, "ssh") == 0) &&
        view_is_entered(view))
        relaunch(&call);
    errno = before;
}

[[gnu::visibility("default")]] const char *
asan_options(void) __asm__("__asan_default_options");

/* AddressSanitizer would refuse to start behind a preloaded library. */
const char *asan_options(void)
{
    return "verify_asan_link_order=0";
}
