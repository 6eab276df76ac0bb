/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Linux binds threads, not processes, and a new thread inherits its creator's CPUs.
 * Under OMP_PROC_BIND that is the one core on which the program computes. GNU's
 * runtime binds it before main(), so only OpenMP's places still tell which CPUs the
 * launcher gave the rank. Other CPUs are left alone: they belong to other ranks.
 *
 * Possible failure modes are: there is no /proc, or OpenMP is linked statically.
 */
#include "client/background/affinity.h"

#include "base/mem.h"

#include <dirent.h>
#include <dlfcn.h>
#include <limits.h>
#include <link.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SETS 8 /* of 1,024 CPUs each */
#define SET_BYTES (SETS * sizeof(cpu_set_t))

static void add_threads(cpu_set_t *cpus)
{
    DIR *tasks = opendir("/proc/self/task");
    const struct dirent *task;
    cpu_set_t its[SETS];

    if (tasks == NULL)
        return;
    while ((task = readdir(tasks)) != NULL)
        if (sched_getaffinity(atoi(task->d_name), SET_BYTES, its) == 0)
            CPU_OR_S(SET_BYTES, cpus, cpus, its);
    closedir(tasks);
}

static void add_places(void *runtime, cpu_set_t *cpus)
{
    int (*count)(void) = (int (*)(void))dlsym(runtime, "omp_get_num_places");
    int (*size)(int) = (int (*)(int))dlsym(runtime, "omp_get_place_num_procs");
    void (*list)(int, int *) =
        (void (*)(int, int *))dlsym(runtime, "omp_get_place_proc_ids");

    if (count == NULL || size == NULL || list == NULL)
        return;
    for (int place = count(); place-- > 0;) {
        int n = size(place), *ids = mem_calloc((size_t)n + 1, sizeof(*ids));

        if (ids == NULL)
            return;
        list(place, ids);
        while (n-- > 0)
            CPU_SET_S((size_t)ids[n], SET_BYTES, cpus);
        free(ids);
    }
}

/* Python loads its runtime outside the global scope, and wheels add to its name. */
static int find_runtime(struct dl_phdr_info *object, size_t size, void *path)
{
    const char *name = object->dlpi_name;

    if (strstr(name, "/libgomp") == NULL && strstr(name, "/libiomp") == NULL &&
        strstr(name, "/libomp.") == NULL && strstr(name, "/libomp-") == NULL)
        return 0;
    snprintf(path, PATH_MAX, "%s", name);
    return 1;
}

/* A question starts some runtimes, so only one that binds threads is asked. */
static void add_openmp(cpu_set_t *cpus)
{
    char path[PATH_MAX];
    void *runtime;

    if (getenv("OMP_PROC_BIND") == NULL && getenv("OMP_PLACES") == NULL &&
        getenv("GOMP_CPU_AFFINITY") == NULL && getenv("KMP_AFFINITY") == NULL)
        return;
    runtime = dlopen(dl_iterate_phdr(find_runtime, path) != 0 ? path : NULL,
                     RTLD_LAZY | RTLD_NOLOAD);
    if (runtime == NULL)
        return;
    add_places(runtime, cpus);
    dlclose(runtime);
}

void cli_affinity_widen(pthread_t thread)
{
    cpu_set_t cpus[SETS];

    if (sched_getaffinity(0, SET_BYTES, cpus) != 0)
        return;
    add_threads(cpus);
    add_openmp(cpus);
    pthread_setaffinity_np(thread, SET_BYTES, cpus);
}
