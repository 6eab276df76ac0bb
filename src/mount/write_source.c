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
#include "base/number.h"
#include "mount/procs.h"

#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define COPY_SEC 10
#define BUFFERS_WHOLE                                                          \
    8u /* with more, a short request may precede the call's first long one */

struct copy {
    struct write_part part; /* its size is 0: only the length is wanted */
    uint64_t length;
    atomic_uint users;
    bool is_done;
    char bytes[];
};

static void put(struct copy *copy)
{
    if (copy != NULL && --copy->users == 0)
        free(copy);
}

static bool fetch(pid_t thread, const struct iovec *buffers, size_t count,
                  struct iovec to)
{
    return process_vm_readv(thread, &to, 1, buffers, count, 0) ==
           (ssize_t)to.iov_len;
}

static bool has_one_buffer(const struct thread_call *call)
{
    return call->number == SYS_write || call->number == SYS_pwrite64;
}

/* List the buffers of a call. @return how many; 0 if it is no write. */
static size_t list_buffers(pid_t thread, const struct thread_call *call,
                           struct iovec *buffers)
{
    buffers[0] = (struct iovec){(void *)call->args[1], call->args[2]};
    if (has_one_buffer(call))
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

static bool copy_part(struct copy *copy)
{
    const struct write_part *part = &copy->part;
    struct iovec buffers[IOV_MAX];
    struct thread_call call = {.number = 0};
    size_t count, first = 0;
    uint64_t skip;

    if (!procs_call(part->thread, part->ino, &call))
        return false;
    count = list_buffers(part->thread, &call, buffers);
    for (size_t i = 0; count <= BUFFERS_WHOLE && i < count; i++)
        copy->length += buffers[i].iov_len;
    if (part->size == 0)
        return true;
    skip = part->appends ? 0 : part->offset - call.offset;
    while (first < count && skip >= buffers[first].iov_len)
        skip -= buffers[first++].iov_len;
    if (first == count)
        return false;
    buffers[first].iov_base = (char *)buffers[first].iov_base + skip;
    buffers[first].iov_len -= skip;
    return fetch(part->thread, buffers + first, count - first,
                 (struct iovec){copy->bytes, part->size});
}

static void *run_copy(void *ctx)
{
    struct copy *copy = ctx;

    copy->is_done = copy_part(copy);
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

/* Copy in another thread. @return the copy, for put(); or NULL. */
static struct copy *make_copy(const struct write_part *part)
{
    struct copy *copy = mem_calloc(1, sizeof(*copy) + part->size);
    struct timespec until;
    pthread_t thread;

    if (copy == NULL)
        return NULL;
    copy->part = *part;
    copy->users = 2;
    if (pthread_create(&thread, NULL, run_copy, copy) != 0) {
        free(copy);
        return NULL;
    }
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += COPY_SEC;
    if (pthread_timedjoin_np(thread, NULL, &until) != 0)
        pthread_detach(thread);
    else if (copy->is_done)
        return copy;
    put(copy);
    return NULL;
}

bool write_source_restore(const struct write_part *part)
{
    struct copy *copy = make_copy(part);
    bool is_done = copy != NULL && differs_by_zeros(part, copy->bytes);

    if (is_done)
        memcpy(part->data, copy->bytes, part->size);
    put(copy);
    return is_done;
}

/* Only a list of buffers lies in the program's memory, and needs the other thread. */
uint64_t write_source_length(const struct write_part *part)
{
    struct thread_call call = {.number = 0};
    struct copy *copy = NULL;
    uint64_t length = 0;

    if (!procs_call(part->thread, part->ino, &call))
        return 0;
    if (has_one_buffer(&call))
        length = call.args[2];
    else if ((copy = make_copy(&(struct write_part){.thread = part->thread,
                                                    .ino = part->ino})) != NULL)
        length = copy->length;
    put(copy);
    return least(length, (uint64_t)(INT_MAX &
                                    -getpagesize())); /* Linux's MAX_RW_COUNT */
}
