/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Arranges for face_progress() to be called: standard MPI has no hook for it.
 *
 * Open MPI exports its own, so that all is as with the component. With other MPIs
 * the functions that wait and test do it (requests.c), and under
 * MPI_THREAD_MULTIPLE also a thread, for ranks that sit in any other function.
 *
 * Possible failure modes are: no thread can be made: as without that level.
 */
#include "library.h"

#include "adio/common/world.h"

#include <dlfcn.h>
#include <sched.h>
#include <signal.h>
#include <time.h>

#define NAP_NS 200000 /* of the thread, between two steps */

typedef int hook_fn(int (*callback)(void));

static struct {
    hook_fn *add, *remove; /* NULL: this is not Open MPI */
    void (*run)(void);
    bool is_added; /* atomic */
} hook;

static struct {
    pthread_mutex_t lock;
    pthread_cond_t woken;
    pthread_t id;
    bool is_wanted; /* MPI allows it, and has not ended */
    bool is_running;
} thread = {.lock = PTHREAD_MUTEX_INITIALIZER,
            .woken = PTHREAD_COND_INITIALIZER};

void progress_init(void)
{
    hook.run = (void (*)(void))dlsym(RTLD_DEFAULT, "opal_progress");
    hook.remove = (hook_fn *)dlsym(RTLD_DEFAULT, "opal_progress_unregister");
    if (hook.run != NULL && hook.remove != NULL)
        hook.add = (hook_fn *)dlsym(RTLD_DEFAULT, "opal_progress_register");
    thread.is_wanted = hook.add == NULL;
}

static void *run(void *unused)
{
    const struct timespec nap = {.tv_nsec = NAP_NS};

    pthread_mutex_lock(&thread.lock);
    while (thread.is_wanted) {
        if (!face_is_busy()) {
            pthread_cond_wait(&thread.woken, &thread.lock);
            continue;
        }
        pthread_mutex_unlock(&thread.lock);
        nanosleep(&nap, NULL);
        face_progress();
        pthread_mutex_lock(&thread.lock);
    }
    pthread_mutex_unlock(&thread.lock);
    return NULL;
}

/*
 * Start the progress thread, with all signals blocked, if MPI allows threads.
 */
static void start_thread(void)
{
    int level = MPI_THREAD_SINGLE;
    sigset_t all, before;

    if (adio_has_world())
        PMPI_Query_thread(&level);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    thread.is_running = level == MPI_THREAD_MULTIPLE &&
                        pthread_create(&thread.id, NULL, run, NULL) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    thread.is_wanted = thread.is_running;
}

void progress_wake(void)
{
    if (hook.add != NULL) {
        if (!__atomic_exchange_n(&hook.is_added, true, __ATOMIC_RELAXED))
            hook.add(face_progress);
        return;
    }
    pthread_mutex_lock(&thread.lock);
    if (thread.is_wanted && !thread.is_running)
        start_thread();
    pthread_cond_signal(&thread.woken);
    pthread_mutex_unlock(&thread.lock);
}

void progress_idle(void)
{
    if (hook.add != NULL)
        hook.run();
    else if (face_progress() == 0)
        sched_yield();
}

bool progress_needs_polls(void)
{
    return hook.add == NULL && face_is_busy();
}

void progress_stop(void)
{
    if (__atomic_exchange_n(&hook.is_added, false, __ATOMIC_RELAXED))
        hook.remove(face_progress);
    pthread_mutex_lock(&thread.lock);
    thread.is_wanted = false;
    pthread_cond_signal(&thread.woken);
    pthread_mutex_unlock(&thread.lock);
    if (thread.is_running)
        pthread_join(thread.id, NULL);
    thread.is_running = false;
}
