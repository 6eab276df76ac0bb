/* SPDX-License-Identifier: BSD-3-Clause */
/* The driver's sessions, and the background that has their lock and thread. */
#include "adio/ad_capstan/priv.h"

#include "base/env.h"
#include "base/log.h"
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
    pthread_mutex_t lock;                  /* for making the background */
    struct capstan_background *background; /* atomic; NULL until it is needed */
    adio_step_fn *step;                    /* atomic */
    struct link *links;                    /* under the background's lock */
} shared = {.lock = PTHREAD_MUTEX_INITIALIZER};

bool adio_has_background(void)
{
    static int is_on = -1; /* atomic */

    if (__atomic_load_n(&is_on, __ATOMIC_RELAXED) < 0)
        __atomic_store_n(&is_on, env_switch(ENV_BACKGROUND, true),
                         __ATOMIC_RELAXED);
    return __atomic_load_n(&is_on, __ATOMIC_RELAXED);
}

static uint32_t on_step(void *unused)
{
    adio_step_fn *step = __atomic_load_n(&shared.step, __ATOMIC_ACQUIRE);

    return step != NULL ? step() : 0;
}

static struct capstan_background *make_background(void)
{
    const struct capstan_background_options options = {
        .has_no_thread = !adio_has_background(), .step = on_step};
    struct capstan_background *background;

    pthread_mutex_lock(&shared.lock);
    background = shared.background;
    if (background == NULL &&
        capstan_background_create(&options, &background) != 0) {
        log_error("no memory for the lock of the sessions");
        abort(); /* no call could even report it */
    }
    __atomic_store_n(&shared.background, background, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&shared.lock);
    return background;
}

struct capstan_background *adc_background(void)
{
    struct capstan_background *background =
        __atomic_load_n(&shared.background, __ATOMIC_ACQUIRE);

    return background != NULL ? background : make_background();
}

void adio_step_in_background(adio_step_fn *step)
{
    __atomic_store_n(&shared.step, step, __ATOMIC_RELEASE);
    capstan_background_wake(adc_background());
}

void adc_enter(void)
{
    capstan_background_lock(adc_background());
}

void adc_leave(void)
{
    capstan_background_unlock(adc_background());
}

int adc_fail_with(const char *text, const char *path, int code,
                  struct adio_error *error)
{
    /* The library's text names its cause; adio_error_set() would again. */
    error->code = code;
    snprintf(error->text, sizeof(error->text), "capstan:%s: %s", path, text);
    return code;
}

int adc_fail_in(const struct capstan_session *session, const char *path,
                int code, struct adio_error *error)
{
    return adc_fail_with(session != NULL ? capstan_session_error(session)
                                         : capstan_open_error(),
                         path, code, error);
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
        rc = capstan_background_add(adc_background(), link->session);
        if (rc != 0) {
            capstan_session_close(&link->session);
            free(link);
            return adio_error_set(error, rc, "%s: session", path);
        }
        link->next = shared.links;
        shared.links = link;
    }
    *session_out = link->session;
    return 0;
}

void adc_finalize(void)
{
    capstan_background_destroy(&shared.background);
    while (shared.links != NULL) {
        struct link *link = shared.links;

        shared.links = link->next;
        free(link);
    }
}

void adc_progress(void)
{
    struct capstan_background *background =
        __atomic_load_n(&shared.background, __ATOMIC_ACQUIRE);

    if (background != NULL)
        capstan_background_test(background);
}
