/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The loop is that of capstan/mount.h. The thread never waits for a page or for a
 * worker, so two mounts cannot wait for each other.
 */
#include "mount/recalls.h"

#include "base/mem.h"

#include <capstan/mount.h>

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define SLEEP_US 100000u

struct recalls {
    struct capstan_session *session;
    pthread_t thread;
    int event_fd;
    atomic_bool is_ending;
};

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

static void recalls_free(struct recalls *recalls)
{
    if (recalls->event_fd >= 0)
        close(recalls->event_fd);
    free(recalls);
}

int recalls_start(struct capstan_session **session_p,
                  struct recalls **recalls_out)
{
    struct capstan_session *session = *session_p;
    struct recalls *recalls = mem_calloc(1, sizeof(*recalls));
    int rc;

    if (recalls == NULL)
        return -ENOMEM;
    recalls->session = session;
    recalls->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    rc = recalls->event_fd >= 0
             ? capstan_session_watch(session, recalls->event_fd)
             : -errno;
    if (rc == 0) {
        capstan_session_keep_grants(session, recalls->event_fd);
        rc = -pthread_create(&recalls->thread, NULL, serve, recalls);
    }
    if (rc != 0) {
        recalls_free(recalls);
        return rc;
    }
    *session_p = NULL;
    *recalls_out = recalls;
    return 0;
}

void recalls_stop(struct recalls **recalls_p)
{
    struct recalls *recalls = *recalls_p;

    if (recalls == NULL)
        return;
    *recalls_p = NULL;
    recalls->is_ending = true;
    eventfd_write(recalls->event_fd, 1);
    pthread_join(recalls->thread, NULL);
    capstan_session_close(&recalls->session);
    recalls_free(recalls);
}
