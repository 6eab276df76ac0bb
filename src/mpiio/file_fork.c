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
#include "face.h"

#include <utlist.h>

static struct face_file *files; /* under face_process.lock */

static void before_fork(void)
{
    face_behind_hold();
    pthread_mutex_lock(&face_process.lock);
}

static void in_parent(void)
{
    pthread_mutex_unlock(&face_process.lock);
    face_behind_resume(false);
}

static void in_child(void)
{
    struct face_file *face;

    DL_FOREACH (files, face) {
        if (pthread_mutex_trylock(&face->lock) == 0) {
            pthread_mutex_unlock(&face->lock);
        } else {
            pthread_mutex_init(&face->lock, NULL);
            face->list = (struct run_list){0};
            face->stage = (struct face_stage){0};
            face->adio->caller = ADIO_BLOCKING;
        }
        face->npending = 0;
        face->split.is_active = false;
    }
    face_disown_pending();
    pthread_mutex_unlock(&face_process.lock);
    face_behind_resume(true);
}

static void watch_forks(void)
{
    pthread_atfork(before_fork, in_parent, in_child);
}

void face_files_add(struct face_file *face)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, watch_forks);
    pthread_mutex_lock(&face_process.lock);
    DL_APPEND(files, face);
    pthread_mutex_unlock(&face_process.lock);
}

void face_files_remove(struct face_file *face)
{
    pthread_mutex_lock(&face_process.lock);
    DL_DELETE(files, face);
    pthread_mutex_unlock(&face_process.lock);
}

bool face_is_shared(const struct face_file *face)
{
    const struct face_file *other;
    bool is_shared = false;

    pthread_mutex_lock(&face_process.lock);
    DL_FOREACH (files, other)
        is_shared |=
            other->adio->inode == face->adio->inode && other->adio->size > 1;
    pthread_mutex_unlock(&face_process.lock);
    return is_shared;
}
