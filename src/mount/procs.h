/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the processes around a mount in /proc: those that serve it, those that
 * use it, and those that have a copy of it in their own mount namespace, as
 * containers do.
 *
 * No file of the mount is looked at, for its daemon may not answer.
 *
 * Threads  one, but any for the calls about a thread.
 * Failure  misses processes that we may not inspect, such as other users'.
 */
#ifndef CAPSTAN_MOUNT_PROCS_H
#define CAPSTAN_MOUNT_PROCS_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#define PROCS_DAEMONS_MAX 8 /* of one mount point: one, but for copies */
#define PROCS_TEXT_MAX 256

/* Names of processes. They have one length. */
#define PROCS_DAEMON "capstan-fuse"
#define PROCS_KEEPER "capstan-keep"

/* The abstract name of a keeper's socket, from its device and process. */
#define PROCS_KEEPER_SOCKET "capstan-keeper/%s/%d"

/**
 * Find the daemons or keepers of a mount. A daemon without a keeper may instead serve a
 * copy of an earlier mount of the same point.
 * @param device  as in /proc/self/mountinfo: "0:50".
 * @param pids    room for PROCS_DAEMONS_MAX.
 * @return how many.
 */
unsigned procs_serving(const char *name, const char *point, const char *device,
                       pid_t *pids);

/** True if a daemon of that mount was killed, but has a thread that cannot end. */
bool procs_is_stuck(const char *point, const char *device);

/** List the processes with open files, a working directory or a program on a mount.
 *  @param text  PROCS_TEXT_MAX bytes: "vim (1234), bash (1250)", "" for nobody.
 */
void procs_using(const char *point, char *text);

/**
 * True if a file system is mounted, here or for another process.
 * @param device  as in /proc/self/mountinfo: "0:50".
 * @param text    PROCS_TEXT_MAX bytes: where, or for which process.
 */
bool procs_mounting(const char *device, char *text);

/** Read a thread's first supplementary groups; in any thread. @return how many. */
size_t procs_groups(pid_t thread, uint32_t *groups, size_t room);

/** True if a signal is about to end the thread's process. Programs do not expect other
 *  signals to interrupt calls on regular files. */
bool procs_is_killed(pid_t thread);

/** True if a signal is ending the thread, so that the kernel closes its files. */
bool procs_is_dying(pid_t thread);

/** As gettid(2), which glibc 2.28 lacks. */
pid_t procs_self(void);

/** True if a thread sleeps as for the lock of a page, or cannot be seen. */
bool procs_is_blocked(pid_t thread);

/** True if a thread has ended, is stopped, or sleeps otherwise. */
bool procs_is_resting(pid_t thread);

struct thread_call {
    unsigned long number, args[4];
    uint64_t offset;    /* at which it begins, if it reads or writes */
    uint64_t file_size; /* as the kernel has it */
};

/** True if a thread sleeps in a system call whose first argument is a descriptor of this
 *  inode. */
bool procs_call(pid_t thread, uint64_t ino, struct thread_call *call_out);

#endif
