/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The first read starts the thread and its session. Each read has its own
 * opening and buffer, so it may outlive the program that asked for it.
 *
 * The kernel lets no program end before its read is answered. So one that is
 * being killed gets EINTR at once. Other signals do not end a read: programs do
 * not expect that of a regular file.
 */
#include "posix/fuse_absent.h"

#include "base/log.h"
#include "base/mem.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <utlist.h>

#define TURN_US 20000

struct absent_read {
    struct absent_read *next;
    fuse_req_t req; /* NULL: answered */
    struct capstan_opened *opened;
    struct capstan_file *file;
    struct capstan_request *request;
    uint64_t offset;
    size_t size;
    char buffer[];
};

struct absent_reads {
    const struct capstan_options *options;
    struct capstan_session *session; /* NULL: there is no thread yet */
    pthread_t thread;
    struct absent_read *reads; /* the thread's */
    pthread_mutex_t lock;      /* over the thread's start, and all below */
    pthread_cond_t changed;
    struct absent_read *arrived;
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

static void end(struct absent_read *read, int rc, uint64_t bytes)
{
    if (read->req != NULL && rc != 0)
        fs_reply(read->req, rc);
    else if (read->req != NULL)
        fuse_reply_buf(read->req, read->buffer, bytes);
    capstan_file_close(&read->file);
    capstan_opened_free(&read->opened);
    free(read);
}

static int start(struct absent_reads *absent, struct absent_read *read)
{
    const struct capstan_run run = {.offset = read->offset,
                                    .length = read->size,
                                    .count = 1,
                                    .memory = read->buffer};
    int rc = capstan_opened_open(absent->session, read->opened, CAPSTAN_OPEN_READ,
                                 &read->file);

    return rc != 0 ? rc
                   : capstan_file_readv_start(read->file, &run, 1,
                                              &read->request);
}

/* @return true: it is over, and freed. */
static bool step(struct absent_reads *absent, struct absent_read *read)
{
    int rc = read->request == NULL ? start(absent, read) : 0;
    bool is_done = true;
    uint64_t bytes = 0;

    if (rc == 0)
        rc = capstan_request_test(&read->request, &is_done, &bytes);
    if (rc != 0)
        log_error("%s", capstan_session_error(absent->session));
    if (is_done) {
        end(read, rc, bytes);
    } else if (read->req != NULL && is_being_killed(read->req)) {
        fs_reply(read->req, -EINTR);
        read->req = NULL;
    }
    return is_done;
}

/* Wait until there are reads. @return false: the mount has ended. */
static bool take_arrived(struct absent_reads *absent)
{
    bool is_ending;

    pthread_mutex_lock(&absent->lock);
    while (absent->reads == NULL && absent->arrived == NULL && !absent->is_ending)
        pthread_cond_wait(&absent->changed, &absent->lock);
    LL_CONCAT(absent->reads, absent->arrived);
    absent->arrived = NULL;
    is_ending = absent->is_ending;
    pthread_mutex_unlock(&absent->lock);
    return !is_ending;
}

static void *serve(void *ctx)
{
    struct absent_reads *absent = ctx;

    while (take_arrived(absent)) {
        for (struct absent_read **link = &absent->reads; *link != NULL;) {
            struct absent_read *next = (*link)->next;

            if (step(absent, *link))
                *link = next;
            else
                link = &(*link)->next;
        }
        if (absent->reads != NULL)
            capstan_session_wait(absent->session, TURN_US);
    }
    return NULL;
}

/* Locked. */
static int need_thread(struct absent_reads *absent)
{
    int rc;

    if (absent->session != NULL)
        return 0;
    rc = capstan_session_open(absent->options, &absent->session);
    if (rc != 0) {
        log_error("a session for absent files: %s", capstan_open_error());
        return -EIO;
    }
    rc = -pthread_create(&absent->thread, NULL, serve, absent);
    if (rc != 0)
        capstan_session_close(&absent->session);
    return rc;
}

void absent_read(fuse_req_t req, const struct capstan_file *file, uint64_t offset,
                 size_t size)
{
    struct absent_read *read = mem_calloc(1, sizeof(*read) + size);
    struct absent_reads *absent = fs_of(req)->absent;
    int rc;

    if (read == NULL) {
        fs_reply(req, -ENOMEM);
        return;
    }
    *read = (struct absent_read){.req = req, .offset = offset, .size = size};
    rc = capstan_file_opened(file, &read->opened);
    pthread_mutex_lock(&absent->lock);
    if (rc == 0)
        rc = need_thread(absent);
    if (rc == 0)
        LL_APPEND(absent->arrived, read);
    pthread_cond_signal(&absent->changed);
    pthread_mutex_unlock(&absent->lock);
    if (rc != 0)
        end(read, rc, 0);
}

struct absent_reads *absent_create(const struct capstan_options *options)
{
    struct absent_reads *absent = mem_calloc(1, sizeof(*absent));

    if (absent != NULL)
        *absent = (struct absent_reads){.options = options,
                                        .lock = PTHREAD_MUTEX_INITIALIZER,
                                        .changed = PTHREAD_COND_INITIALIZER};
    return absent;
}

void absent_destroy(struct absent_reads **absent_p)
{
    struct absent_reads *absent = *absent_p;
    struct absent_read *read, *next;

    if (absent != NULL && absent->session != NULL) {
        pthread_mutex_lock(&absent->lock);
        absent->is_ending = true;
        pthread_cond_signal(&absent->changed);
        pthread_mutex_unlock(&absent->lock);
        pthread_join(absent->thread, NULL);
        capstan_session_close(&absent->session); /* with files and requests */
        LL_FOREACH_SAFE(absent->reads, read, next)
        {
            read->file = NULL;
            end(read, -EIO, 0);
        }
    }
    free(absent);
    *absent_p = NULL;
}
