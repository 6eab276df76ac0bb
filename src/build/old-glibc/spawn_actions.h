/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The actions of posix_spawn(3) that glibc has since 2.29 and 2.34, as
 * base/process.c and the server use them. No other file includes this, since
 * the preload library defines posix_spawnp().
 */
#ifndef CAPSTAN_OLD_GLIBC_SPAWN_ACTIONS_H
#define CAPSTAN_OLD_GLIBC_SPAWN_ACTIONS_H

#include <dirent.h>
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <spawn.h>
#include <stdlib.h>
#include <unistd.h>

/* Close the descriptors that are open now; `first` is above 0. */
static inline int old_add_closefrom(posix_spawn_file_actions_t *actions,
                                    int first)
{
    DIR *fds = opendir("/proc/self/fd");
    struct dirent *entry;
    int rc = 0;

    if (fds == NULL)
        return errno;
    while (rc == 0 && (entry = readdir(fds)) != NULL)
        if (atoi(entry->d_name) >= first)
            rc =
                posix_spawn_file_actions_addclose(actions, atoi(entry->d_name));
    closedir(fds);
    return rc;
}

/* Where this thread's next child starts; NULL: where the process is. */
[[maybe_unused]] static thread_local const char *old_spawn_directory;

struct old_spawn {
    const char *directory;
    pid_t *pid;
    const char *file;
    const posix_spawn_file_actions_t *actions;
    const posix_spawnattr_t *attributes;
    char *const *argv, *const *environment;
    int rc;
};

/* Spawn from a thread that has a working directory of its own. */
static inline void *old_spawn_there(void *argument)
{
    struct old_spawn *call = argument;

    if (call->directory != NULL &&
        (unshare(CLONE_FS) != 0 || chdir(call->directory) != 0))
        call->rc = errno;
    else
        call->rc =
            posix_spawnp(call->pid, call->file, call->actions, call->attributes,
                         call->argv, call->environment);
    return NULL;
}

static inline int old_spawn(struct old_spawn call)
{
    pthread_t thread;
    int rc = 0;

    old_spawn_directory = NULL;
    if (call.directory == NULL)
        old_spawn_there(&call);
    else if ((rc = pthread_create(&thread, NULL, old_spawn_there, &call)) == 0)
        pthread_join(thread, NULL);
    return rc != 0 ? rc : call.rc;
}

#define posix_spawn_file_actions_addclosefrom_np old_add_closefrom
#define posix_spawn_file_actions_addchdir_np(actions, path)                    \
    (old_spawn_directory = (path), 0)
#define posix_spawnp(...)                                                      \
    old_spawn((struct old_spawn){old_spawn_directory, __VA_ARGS__, 0})

#endif
