/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Arranges for face_progress() to be called: standard MPI has no hook for it.
 *
 * Open MPI exports its own, so that all is as with the component. With other MPIs
 * the functions that wait and test do it (requests.c). From 4.3 on, MPICH also polls
 * the tasks of MPIX_Async_start in all calls that block. Our task calls MPI, so it
 * cannot run under MPI_THREAD_MULTIPLE, where MPICH polls with a lock held. The
 * background's thread steps the collectives there.
 */
#include "library.h"

#include "adio/common/world.h"
#include "base/spin.h"

#include <dlfcn.h>

typedef int hook_fn(int (*callback)(void));

static struct {
    hook_fn *add, *remove; /* NULL: this is not Open MPI */
    void (*run)(void);
    bool is_added; /* atomic */
} hook;

/* MPICH's types and values: a backend may be built with an older release. */
typedef int task_start_fn(int (*poll)(void *task), void *state, int stream);
enum { TASK_GOES_ON = 0, TASK_DONE = 1, STREAM_NULL = 0x3c000000 };

/* The task runs only at thread levels at which one thread at a time calls MPI. */
static struct {
    task_start_fn *start; /* NULL: this MPI has none */
    bool is_started, is_polling, is_stopping;
} task;

void progress_init(void)
{
    hook.run = (void (*)(void))dlsym(RTLD_DEFAULT, "opal_progress");
    hook.remove = (hook_fn *)dlsym(RTLD_DEFAULT, "opal_progress_unregister");
    if (hook.run != NULL && hook.remove != NULL)
        hook.add = (hook_fn *)dlsym(RTLD_DEFAULT, "opal_progress_register");
#ifndef MPI_ABI_VERSION
    task.start = (task_start_fn *)dlsym(RTLD_DEFAULT, "PMPIX_Async_start");
#endif
}

static bool can_have_task(void)
{
    int level = MPI_THREAD_MULTIPLE;

    if (task.start != NULL && adio_has_world())
        PMPI_Query_thread(&level);
    return level != MPI_THREAD_MULTIPLE;
}

static int poll_task(void *unused)
{
    if (task.is_polling)
        return TASK_GOES_ON;
    if (task.is_stopping || !face_needs_steps()) {
        task.is_started = false;
        return TASK_DONE;
    }
    task.is_polling = true;
    face_progress();
    task.is_polling = false;
    return TASK_GOES_ON;
}

/* MPICH keeps a pointer to the next task while it polls ours, whose tests could end
 * and free that task. So the next one is this, which ends right after ours. */
static int poll_successor(void *unused)
{
    return task.is_started ? TASK_GOES_ON : TASK_DONE;
}

void progress_wake(void)
{
    if (hook.add != NULL &&
        !__atomic_exchange_n(&hook.is_added, true, __ATOMIC_RELAXED))
        hook.add(face_progress);
    if (!task.is_started && face_needs_steps() && can_have_task()) {
        task.is_started = true;
        task.is_stopping = false;
        task.start(poll_task, NULL, STREAM_NULL);
        task.start(poll_successor, NULL, STREAM_NULL);
    }
}

enum adio_ending progress_ending(void)
{
    if (hook.add != NULL || can_have_task() || face_thread_may_step())
        return ADIO_END_TOGETHER;
    return task.start != NULL || MPI_VERSION >= 5 ? ADIO_END_ALONE
                                                  : ADIO_END_ALONE_IF_APART;
}

void progress_idle(void)
{
    if (hook.add != NULL)
        hook.run();
    else if (face_progress() == 0)
        spin_relax();
}

bool progress_needs_polls(void)
{
    return hook.add == NULL && face_is_busy();
}

void progress_stop(void)
{
    task.is_stopping = true;
    if (__atomic_exchange_n(&hook.is_added, false, __ATOMIC_RELAXED))
        hook.remove(face_progress);
}
