/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Preloaded, this makes ranks of MPICH give their core away while they wait. Its
 * device ch4 polls UCX without a pause, so more ranks than cores would crawl.
 */
#include <dlfcn.h>
#include <sched.h>
#include <stddef.h>

typedef unsigned progress_fn(void *worker);
progress_fn ucp_worker_progress;

unsigned ucp_worker_progress(void *worker)
{
    static progress_fn *next;
    unsigned nevents;

    if (next == NULL) /* it may have been loaded with RTLD_LOCAL */
        next =
            (progress_fn *)dlsym(dlopen("libucp.so.0", RTLD_LAZY | RTLD_NOLOAD),
                                 "ucp_worker_progress");
    nevents = next(worker);
    if (nevents == 0)
        sched_yield();
    return nevents;
}
