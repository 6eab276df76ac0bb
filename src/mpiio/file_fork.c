/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The list of open files, and what a fork does to them.
 *
 * The happy path: the parent sends its deferred writes, and libcapstan lets the
 * background's thread finish its turn. So that thread holds no lock in the child:
 * none of ours, of the MPI's, or of the C library's. The program's other threads may
 * be anywhere in a call on a file. The child therefore gets new locks, and forgets
 * all calls under way without freeing their memory.
 *
 * Possible failure modes are: another thread of the program holds a lock of the MPI.
 */
#include "mpiio.h"

#include <utlist.h>

static struct mpiio_file *files; /* under mpiio_process.lock */

static void before_fork(void)
{
    mpiio_behind_hold();
    pthread_mutex_lock(&mpiio_process.lock);
}

static void in_parent(void)
{
    pthread_mutex_unlock(&mpiio_process.lock);
    mpiio_behind_resume(false);
}

static void in_child(void)
{
    struct mpiio_file *mpiio;

    DL_FOREACH (files, mpiio) {
        if (pthread_mutex_trylock(&mpiio->lock) == 0) {
            pthread_mutex_unlock(&mpiio->lock);
        } else {
            pthread_mutex_init(&mpiio->lock, NULL);
            mpiio->list = (struct run_list){0};
            mpiio->stage = (struct mpiio_stage){0};
            mpiio->adio->caller = ADIO_BLOCKING;
        }
        mpiio->npending = 0;
        mpiio->split.is_active = false;
    }
    mpiio_disown_pending();
    pthread_mutex_unlock(&mpiio_process.lock);
    mpiio_behind_resume(true);
}

static void watch_forks(void)
{
    pthread_atfork(before_fork, in_parent, in_child);
}

void mpiio_files_add(struct mpiio_file *mpiio)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, watch_forks);
    pthread_mutex_lock(&mpiio_process.lock);
    DL_APPEND(files, mpiio);
    pthread_mutex_unlock(&mpiio_process.lock);
}

void mpiio_files_remove(struct mpiio_file *mpiio)
{
    pthread_mutex_lock(&mpiio_process.lock);
    DL_DELETE(files, mpiio);
    pthread_mutex_unlock(&mpiio_process.lock);
}

bool mpiio_is_shared(const struct mpiio_file *mpiio)
{
    const struct mpiio_file *other;
    bool is_shared = false;

    pthread_mutex_lock(&mpiio_process.lock);
    DL_FOREACH (files, other)
        is_shared |=
            other->adio->inode == mpiio->adio->inode && other->adio->size > 1;
    pthread_mutex_unlock(&mpiio_process.lock);
    return is_shared;
}
