/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The first cold read starts the thread and its session. Each read has its own
 * opening and buffer, so it may outlive the program that asked for it.
 *
 * The kernel lets no program end before its read is answered. So one that is
 * being killed gets EINTR at once. Other signals do not end a read: programs do
 * not expect that of a regular file.
 */
#include "posix/fuse_cold.h"

#include "base/log.h"
#include "base/mem.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <utlist.h>

#define TURN_US 20000

struct cold_read {
    struct cold_read *next;
    fuse_req_t req; /* NULL: answered */
    struct capstan_opened *opened;
    struct capstan_file *file;
    struct capstan_request *request;
    uint64_t offset;
    size_t size;
    char buffer[];
};

struct cold {
    const struct capstan_options *options;
    struct capstan_session *session; /* NULL: there is no thread yet */
    pthread_t thread;
    struct cold_read *reads; /* the thread's */
    pthread_mutex_t lock;    /* over the thread's start, and all below */
    pthread_cond_t changed;
    struct cold_read *arrived;
    bool is_ending;
};

/* The kernel turns every fatal signal into a pending SIGKILL. */
static bool is_being_killed(fuse_req_t req)
{
    unsigned long long pending = 0;
    char line[256];
    FILE *status;

    if (!fuse_req_interrupted(req))
        return false;
    snprintf(line, sizeof(line), "/proc/%d/status", fuse_req_ctx(req)->pid);
    status = fopen(line, "re");
    if (status == NULL)
        return false;
    while (fgets(line, sizeof(line), status) != NULL &&
           sscanf(line, "SigPnd: %llx", &pending) != 1)
        ;
    fclose(status);
    return (pending & 1u << (SIGKILL - 1)) != 0;
}

static void end(struct cold_read *read, int rc, uint64_t bytes)
{
    if (read->req != NULL && rc != 0)
        fs_reply(read->req, rc);
    else if (read->req != NULL)
        fuse_reply_buf(read->req, read->buffer, bytes);
    capstan_file_close(&read->file);
    capstan_opened_free(&read->opened);
    free(read);
}

static int start(struct cold *cold, struct cold_read *read)
{
    const struct capstan_run run = {.offset = read->offset,
                                    .length = read->size,
                                    .count = 1,
                                    .memory = read->buffer};
    int rc = capstan_opened_open(cold->session, read->opened, CAPSTAN_OPEN_READ,
                                 &read->file);

    return rc != 0 ? rc
                   : capstan_file_readv_start(read->file, &run, 1,
                                              &read->request);
}

/* @return true: it is over, and freed. */
static bool step(struct cold *cold, struct cold_read *read)
{
    int rc = read->request == NULL ? start(cold, read) : 0;
    bool is_done = true;
    uint64_t bytes = 0;

    if (rc == 0)
        rc = capstan_request_test(&read->request, &is_done, &bytes);
    if (rc != 0)
        log_error("%s", capstan_session_error(cold->session));
    if (is_done) {
        end(read, rc, bytes);
    } else if (read->req != NULL && is_being_killed(read->req)) {
        fs_reply(read->req, -EINTR);
        read->req = NULL;
    }
    return is_done;
}

/* Wait until there are reads. @return false: the mount has ended. */
static bool take_arrived(struct cold *cold)
{
    bool is_ending;

    pthread_mutex_lock(&cold->lock);
    while (cold->reads == NULL && cold->arrived == NULL && !cold->is_ending)
        pthread_cond_wait(&cold->changed, &cold->lock);
    LL_CONCAT(cold->reads, cold->arrived);
    cold->arrived = NULL;
    is_ending = cold->is_ending;
    pthread_mutex_unlock(&cold->lock);
    return !is_ending;
}

static void *serve(void *ctx)
{
    struct cold *cold = ctx;

    while (take_arrived(cold)) {
        for (struct cold_read **link = &cold->reads; *link != NULL;) {
            struct cold_read *next = (*link)->next;

            if (step(cold, *link))
                *link = next;
            else
                link = &(*link)->next;
        }
        if (cold->reads != NULL)
            capstan_session_wait(cold->session, TURN_US);
    }
    return NULL;
}

/* Locked. */
static int need_thread(struct cold *cold)
{
    int rc;

    if (cold->session != NULL)
        return 0;
    rc = capstan_session_open(cold->options, &cold->session);
    if (rc != 0) {
        log_error("a session for absent files: %s", capstan_open_error());
        return -EIO;
    }
    rc = -pthread_create(&cold->thread, NULL, serve, cold);
    if (rc != 0)
        capstan_session_close(&cold->session);
    return rc;
}

void cold_read(fuse_req_t req, const struct capstan_file *file, uint64_t offset,
               size_t size)
{
    struct cold_read *read = mem_calloc(1, sizeof(*read) + size);
    struct cold *cold = fs_of(req)->cold;
    int rc;

    if (read == NULL) {
        fs_reply(req, -ENOMEM);
        return;
    }
    *read = (struct cold_read){.req = req, .offset = offset, .size = size};
    rc = capstan_file_opened(file, &read->opened);
    pthread_mutex_lock(&cold->lock);
    if (rc == 0)
        rc = need_thread(cold);
    if (rc == 0)
        LL_APPEND(cold->arrived, read);
    pthread_cond_signal(&cold->changed);
    pthread_mutex_unlock(&cold->lock);
    if (rc != 0)
        end(read, rc, 0);
}

struct cold *cold_create(const struct capstan_options *options)
{
    struct cold *cold = mem_calloc(1, sizeof(*cold));

    if (cold != NULL)
        *cold = (struct cold){.options = options,
                              .lock = PTHREAD_MUTEX_INITIALIZER,
                              .changed = PTHREAD_COND_INITIALIZER};
    return cold;
}

void cold_destroy(struct cold **cold_p)
{
    struct cold *cold = *cold_p;
    struct cold_read *read, *next;

    if (cold != NULL && cold->session != NULL) {
        pthread_mutex_lock(&cold->lock);
        cold->is_ending = true;
        pthread_cond_signal(&cold->changed);
        pthread_mutex_unlock(&cold->lock);
        pthread_join(cold->thread, NULL);
        capstan_session_close(&cold->session); /* with files and requests */
        LL_FOREACH_SAFE(cold->reads, read, next)
        {
            read->file = NULL;
            end(read, -EIO, 0);
        }
    }
    free(cold);
    *cold_p = NULL;
}
