/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reading /proc/PID/environ takes the locks of that process's execve(2) and of
 * its memory, which it may hold while it waits for this mount. So a short-lived
 * thread reads, and the worker gives up on it after WAIT_NS.
 *
 * Slurm uses the mount between the fork and the exec of a task, before the
 * environment has the job. So a new thread without one is read again sooner.
 *
 * That costs one thread for each caller and second, and up to six more in its
 * first second. But not every site gives jobs cgroups, and Slurm 26.05 does not
 * name them by the job's number.
 */
#include "mount/jobs.h"

#include "base/clock.h"
#include "base/job_id.h"
#include "base/thread.h"
#include "mount/threads.h"

#include <stdio.h>
#include <stdlib.h>

#define SLOTS 4096u
#define PROBES 8u       /* slots that may hold one thread */
#define READERS_MAX 64u /* threads that read at once */
#define WAIT_NS (5 * NS_PER_MS)
#define CACHE_NS NS_PER_SEC
#define CACHE_MIN_NS (10 * NS_PER_MS)

struct job_slot {
    pid_t thread;
    uint32_t job;
    uint64_t first_ns; /* when the thread took the slot */
    uint64_t until_ns; /* when it expires; UINT64_MAX while it is read */
};

/* Static, since a reader may outlast the mount. */
static struct {
    pthread_mutex_t lock; /* guards the rest */
    pthread_cond_t has_read;
    unsigned nreaders;
    struct job_slot slots[SLOTS];
} cache = {.lock = PTHREAD_MUTEX_INITIALIZER};

[[gnu::constructor]] static void init_cache(void)
{
    thread_cond_init(&cache.has_read);
}

static uint32_t job_in_environment(pid_t thread)
{
    char path[32], *entry = NULL;
    struct job_id_scan scan = {0};
    size_t room = 0;
    FILE *file;

    snprintf(path, sizeof(path), "/proc/%d/environ", thread);
    file = fopen(path, "re");
    if (file == NULL)
        return 0;
    while (scan.slurm == 0 && getdelim(&entry, &room, '\0', file) > 0)
        job_id_add(&scan, entry);
    free(entry);
    fclose(file);
    return job_id_result(&scan);
}

static void *read_slot(void *ctx)
{
    struct job_slot *slot = ctx;
    uint32_t job = job_in_environment(slot->thread);
    uint64_t now = clock_now(clock_real());
    uint64_t age_ns = now - slot->first_ns + CACHE_MIN_NS;

    pthread_mutex_lock(&cache.lock);
    slot->job = job;
    slot->until_ns = now + (job == 0 && age_ns < CACHE_NS ? age_ns : CACHE_NS);
    cache.nreaders--;
    pthread_cond_broadcast(&cache.has_read);
    pthread_mutex_unlock(&cache.lock);
    return NULL;
}

/* Have a slot read, and wait for that a moment; locked. */
static void refresh(struct job_slot *slot, pid_t thread, uint64_t now)
{
    uint64_t end_ns = now + WAIT_NS;
    pthread_t reader;

    if (slot->thread != thread)
        *slot = (struct job_slot){.thread = thread, .first_ns = now};
    slot->until_ns = now + CACHE_NS;
    if (cache.nreaders == READERS_MAX ||
        pthread_create(&reader, NULL, read_slot, slot) != 0)
        return;
    pthread_detach(reader);
    cache.nreaders++;
    slot->until_ns = UINT64_MAX;
    for (; slot->until_ns == UINT64_MAX && now < end_ns;
         now = clock_now(clock_real()))
        cond_wait_for(&cache.has_read, &cache.lock, end_ns - now);
}

/* Return the thread's slot, or else the one that expires first; locked. */
static struct job_slot *slot_of(pid_t thread)
{
    struct job_slot *oldest = NULL;

    for (unsigned i = 0; i < PROBES; i++) {
        struct job_slot *slot = &cache.slots[((unsigned)thread + i) % SLOTS];

        if (slot->thread == thread)
            return slot;
        if (oldest == NULL || slot->until_ns < oldest->until_ns)
            oldest = slot;
    }
    return oldest;
}

uint32_t jobs_find(pid_t thread, bool may_read)
{
    uint64_t now = clock_now(clock_real());
    struct job_slot *slot;
    uint32_t job;

    if (thread == 0) /* the kernel itself asks */
        return 0;
    pthread_mutex_lock(&cache.lock);
    slot = slot_of(thread);
    if (may_read && slot->until_ns <= now)
        refresh(slot, thread, now);
    job = slot->thread == thread ? slot->job : 0;
    pthread_mutex_unlock(&cache.lock);
    return job;
}
