/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: /proc tells the call in which the thread sleeps, and
 * process_vm_readv(2) copies from its buffers.
 *
 * Possible failure modes are: the copy needs a lock of the program's mappings, whose
 * holder waits for this write. So another thread copies, and may be left behind.
 */
#include "mount/write_source.h"

#include "base/mem.h"
#include "mount/procs.h"

#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>

#define COPY_SEC 10

struct copy {
    struct write_part part;
    atomic_uint users;
    bool is_done;
    char bytes[];
};

static void put(struct copy *copy)
{
    if (--copy->users == 0)
        free(copy);
}

static bool fetch(pid_t thread, const struct iovec *buffers, size_t count,
                  struct iovec to)
{
    return process_vm_readv(thread, &to, 1, buffers, count, 0) ==
           (ssize_t)to.iov_len;
}

/* List the buffers of a call. @return how many; 0 if it is no write. */
static size_t list_buffers(pid_t thread, const struct thread_call *call,
                           struct iovec *buffers)
{
    buffers[0] = (struct iovec){(void *)call->args[1], call->args[2]};
    if (call->number == SYS_write || call->number == SYS_pwrite64)
        return 1;
    if ((call->number != SYS_writev && call->number != SYS_pwritev &&
         call->number != SYS_pwritev2) ||
        call->args[2] > IOV_MAX)
        return 0;
    buffers[0].iov_len *= sizeof(*buffers);
    return fetch(thread,
                 &(struct iovec){buffers[0].iov_base, buffers[0].iov_len}, 1,
                 (struct iovec){buffers, buffers[0].iov_len})
               ? call->args[2]
               : 0;
}

static bool copy_part(const struct write_part *part, char *bytes)
{
    struct iovec buffers[IOV_MAX];
    struct thread_call call = {.number = 0};
    size_t count, first = 0;
    uint64_t skip;

    if (!procs_call(part->thread, part->ino, &call))
        return false;
    count = list_buffers(part->thread, &call, buffers);
    skip = part->appends ? 0 : part->offset - call.offset;
    while (first < count && skip >= buffers[first].iov_len)
        skip -= buffers[first++].iov_len;
    if (first == count)
        return false;
    buffers[first].iov_base = (char *)buffers[first].iov_base + skip;
    buffers[first].iov_len -= skip;
    return fetch(part->thread, buffers + first, count - first,
                 (struct iovec){bytes, part->size});
}

static void *run_copy(void *ctx)
{
    struct copy *copy = ctx;

    copy->is_done = copy_part(&copy->part, copy->bytes);
    put(copy);
    return NULL;
}

static bool differs_by_zeros(const struct write_part *part, const char *bytes)
{
    for (size_t i = 0; i < part->size; i++)
        if (part->data[i] != 0 && part->data[i] != bytes[i])
            return false;
    return true;
}

bool write_source_restore(const struct write_part *part)
{
    struct copy *copy = mem_calloc(1, sizeof(*copy) + part->size);
    struct timespec until;
    pthread_t thread;
    bool is_done;

    if (copy == NULL)
        return false;
    copy->part = *part;
    copy->users = 2;
    if (pthread_create(&thread, NULL, run_copy, copy) != 0) {
        free(copy);
        return false;
    }
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += COPY_SEC;
    is_done = pthread_timedjoin_np(thread, NULL, &until) == 0;
    if (!is_done)
        pthread_detach(thread);
    is_done = is_done && copy->is_done && differs_by_zeros(part, copy->bytes);
    if (is_done)
        memcpy(part->data, copy->bytes, part->size);
    put(copy);
    return is_done;
}
