/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Preloaded, this keeps MPI_Finalize of MPICH 4.0 from hanging over UCX's TCP,
 * as it may in any program (pmodels/mpich, pull request 6596). A rank that has
 * disconnected waits in a read(2) of its launcher, while a later rank needs its
 * answer to disconnect. Here that read polls UCX until the launcher has written.
 */
#include <dlfcn.h>
#include <poll.h>
#include <stddef.h>
#include <unistd.h>

typedef int create_fn(void *context, const void *params, void **worker_out);
typedef void *disconnect_fn(void *endpoint);
typedef void destroy_fn(void *worker);
typedef unsigned progress_fn(void *worker);
typedef ssize_t read_fn(int fd, void *buffer, size_t count);

create_fn ucp_worker_create;
disconnect_fn ucp_disconnect_nb;
destroy_fn ucp_worker_destroy;
progress_fn ucp_worker_progress;

static void *created;              /* MPICH makes one worker */
static thread_local void *closing; /* it, from the first disconnect on */

int ucp_worker_create(void *context, const void *params, void **worker_out)
{
    int status = ((create_fn *)dlsym(RTLD_NEXT, "ucp_worker_create"))(
        context, params, worker_out);

    created = *worker_out;
    return status;
}

void *ucp_disconnect_nb(void *endpoint)
{
    closing = created;
    return ((disconnect_fn *)dlsym(RTLD_NEXT, "ucp_disconnect_nb"))(endpoint);
}

void ucp_worker_destroy(void *worker)
{
    closing = NULL;
    ((destroy_fn *)dlsym(RTLD_NEXT, "ucp_worker_destroy"))(worker);
}

ssize_t read(int fd, void *buffer, size_t count)
{
    struct pollfd wanted = {.fd = fd, .events = POLLIN};
    void *worker = closing;

    closing = NULL; /* UCX may read too */
    while (worker != NULL && poll(&wanted, 1, 1) == 0)
        ucp_worker_progress(worker);
    closing = worker;
    return ((read_fn *)dlsym(RTLD_NEXT, "read"))(fd, buffer, count);
}
