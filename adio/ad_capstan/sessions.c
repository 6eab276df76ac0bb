/* SPDX-License-Identifier: BSD-3-Clause */
/* The driver's sessions, and their lock. */
#include "adio/ad_capstan/priv.h"

#include "base/mem.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

/*
 * One session for each process and cluster, since the endpoint and its
 * connections are expensive. A session belongs to one thread at a time, and
 * files of several threads share it, so the lock is held through every call of
 * the library.
 */
struct link {
    struct link *next;
    struct capstan_session *session;
    char cluster_file[]; /* "": the default */
};

static struct {
    pthread_mutex_t lock;
    struct link *links;
} shared = {.lock = PTHREAD_MUTEX_INITIALIZER};

void adc_enter(void)
{
    pthread_mutex_lock(&shared.lock);
}

void adc_leave(void)
{
    pthread_mutex_unlock(&shared.lock);
}

int adc_fail_in(const struct capstan_session *session, const char *path,
                int code, struct adio_error *error)
{
    const char *text =
        session != NULL ? capstan_session_error(session) : capstan_open_error();

    /* The library's text names its cause; adio_error_set() would again. */
    error->code = code;
    snprintf(error->text, sizeof(error->text), "capstan:%s: %s", path, text);
    return code;
}

int adc_fail(struct adio_file *file, int code, struct adio_error *error)
{
    return adc_fail_in(adc_session(file), file->path, code, error);
}

int adc_leave_with(struct adio_file *file, int code, struct adio_error *error)
{
    if (code != 0)
        adc_fail(file, code, error);
    adc_leave();
    return code;
}

static struct link *new_link(const char *cluster_file)
{
    struct link *link = mem_calloc(1, sizeof(*link) + strlen(cluster_file) + 1);

    if (link != NULL)
        memcpy(link->cluster_file, cluster_file, strlen(cluster_file) + 1);
    return link;
}

int adc_session_need(const char *path, const char *cluster_file,
                     struct capstan_session **session_out,
                     struct adio_error *error)
{
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;
    struct link *link = shared.links;
    int rc = -ENOMEM;

    while (link != NULL && strcmp(link->cluster_file, cluster_file) != 0)
        link = link->next;
    if (link == NULL) {
        link = new_link(cluster_file);
        if (link == NULL) {
            adio_error_set(error, rc, "%s: session", path);
            return rc;
        }
        if (*cluster_file != '\0')
            options.cluster_file = link->cluster_file;
        rc = capstan_session_open(&options, &link->session);
        if (rc != 0) {
            free(link);
            return adc_fail_in(NULL, path, rc, error);
        }
        link->next = shared.links;
        shared.links = link;
    }
    *session_out = link->session;
    return 0;
}

void adc_unplug_sessions(void)
{
    for (struct link *link = shared.links; link != NULL; link = link->next)
        capstan_session_unplug(link->session);
}

void adc_finalize(void)
{
    adc_plug_stop();
    adc_enter();
    while (shared.links != NULL) {
        struct link *link = shared.links;

        shared.links = link->next;
        capstan_session_close(&link->session);
        free(link);
    }
    adc_leave();
}

void adc_progress(void)
{
    if (pthread_mutex_trylock(&shared.lock) != 0)
        return;
    for (struct link *link = shared.links; link != NULL; link = link->next)
        capstan_session_progress(link->session);
    adc_leave();
}
