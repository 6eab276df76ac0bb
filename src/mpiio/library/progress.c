/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Arranges for face_progress() to be called: standard MPI has no hook for it.
 *
 * Open MPI exports its own, so that all is as with the component. With other MPIs
 * the functions that wait and test do it (requests.c).
 */
#include "library.h"

#include <dlfcn.h>
#include <sched.h>

typedef int hook_fn(int (*callback)(void));

static struct {
    hook_fn *add, *remove; /* NULL: this is not Open MPI */
    void (*run)(void);
    bool is_added; /* atomic */
} hook;

void progress_init(void)
{
    hook.run = (void (*)(void))dlsym(RTLD_DEFAULT, "opal_progress");
    hook.remove = (hook_fn *)dlsym(RTLD_DEFAULT, "opal_progress_unregister");
    if (hook.run != NULL && hook.remove != NULL)
        hook.add = (hook_fn *)dlsym(RTLD_DEFAULT, "opal_progress_register");
}

void progress_wake(void)
{
    if (hook.add != NULL &&
        !__atomic_exchange_n(&hook.is_added, true, __ATOMIC_RELAXED))
        hook.add(face_progress);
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
}
