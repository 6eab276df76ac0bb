/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Enters a job's view: the mount namespace of a node in which directories show the
 * cluster at their own paths. agents/job/view_node.c makes it, and describes it in a
 * directory VIEW, which has one name on all nodes, and which they may share:
 *
 *     VIEW/enter          a link to capstan-enter, which runs a command in the view
 *     VIEW/library        a link to libcapstan_view, which enters it when preloaded
 *     VIEW/HOST.holder    a link to /proc/PID of the process that holds the namespaces
 *     VIEW/HOST.PID       the cluster's mount, of which the view shows parts
 *     VIEW/inside/hosts   the job's hosts, with commas; it exists only in a view
 *
 * This code runs in every process of a job, beside libraries that wrap calls on
 * files. So it uses old symbols of libc only, and names files by system calls.
 *
 * Units    -
 * Threads  one: Linux lets no process with several threads change its namespaces.
 * Failure  a negative errno, not printed.
 */
#ifndef CAPSTAN_VIEW_VIEW_H
#define CAPSTAN_VIEW_VIEW_H

#define VIEW_VARIABLE "CAPSTAN_VIEW"           /* names VIEW; empty: no view */
#define VIEW_HOST_VARIABLE "CAPSTAN_VIEW_HOST" /* where it was last entered */
#define VIEW_PROGRAM_NAME "capstan-enter"
#define VIEW_LIBRARY_NAME "libcapstan_view.so"

#define VIEW_ENTER "enter"
#define VIEW_LIBRARY "library"
#define VIEW_HOLDER ".holder"
#define VIEW_INSIDE "inside"
#define VIEW_HOSTS VIEW_INSIDE "/hosts"

constexpr int VIEW_FAILED = 125; /* the status of a process that cannot enter */

/* --- enter.c --- */

/** True if this process is in a view, or in a namespace that was made from one. */
bool view_is_entered(const char *view);

/** True if this process runs in a container, or has outlived the view that it was
 *  started in. Entering would take it out of the container, or fail. */
bool view_is_left(const char *view);

/** Enter this host's view, and return to the working directory by its name.
 *  @return 0; -ESRCH: this host has no view; -EINVAL: the process has threads;
 *          -ENOENT: it has entered, but the view lacks that directory. */
int view_enter(const char *view);

/** Say why a program cannot enter, and end the process. */
[[noreturn]] void view_refuse(const char *program, int rc);

/* --- launchers.c --- */

/* A call of a program that starts others. */
struct view_launch {
    const char *name;   /* the program's, without a directory */
    char *const *words; /* its arguments, without its own name; end with NULL */
    const char *enter;  /* VIEW/enter */
    const char *directory; /* the working directory */
    bool is_on_mount;      /* that directory may exist only in the view */
    bool has_terminal;     /* as standard input */
    const char *hosts;     /* the text of VIEW_HOSTS */
    const char *preloads;  /* what VIEW/enter adds to LD_PRELOAD; or NULL */
};

/** Rewrite the arguments of srun or ssh, so that the command runs under VIEW/enter.
 *  @return new arguments, for an exec; NULL: they stay as they are. */
const char **view_launch_rewrite(const struct view_launch *launch);

#endif
