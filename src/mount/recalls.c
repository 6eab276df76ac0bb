/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The loop is that of capstan/mount.h. The thread never waits for a page or for a
 * worker, so two mounts cannot wait for each other.
 */
#include "mount/recalls.h"

#include <capstan/mount.h>

#include <errno.h>
#include <poll.h>
#include <sys/eventfd.h>

#define SLEEP_US 100000u

static void *serve(void *ctx)
{
    struct recalls *recalls = ctx;
    struct pollfd event = {.fd = recalls->event_fd, .events = POLLIN};
    eventfd_t count;

    while (!recalls->is_ending) {
        if (capstan_session_progress(recalls->session) > 0)
            continue;
        if (capstan_session_expects_recalls(recalls->session))
            capstan_session_sleep(recalls->session, SLEEP_US);
        else if (poll(&event, 1, -1) > 0)
            eventfd_read(recalls->event_fd, &count);
    }
    return NULL;
}

int recalls_start(struct recalls *recalls)
{
    int fd = recalls->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    int rc = fd >= 0 ? capstan_session_watch(recalls->session, fd) : -errno;

    if (rc != 0)
        return rc;
    capstan_session_keep_grants(recalls->session, fd);
    return -pthread_create(&recalls->thread, NULL, serve, recalls);
}

void recalls_stop(struct recalls *recalls)
{
    recalls->is_ending = true;
    eventfd_write(recalls->event_fd, 1);
    pthread_join(recalls->thread, NULL);
    capstan_session_close(&recalls->session);
}
