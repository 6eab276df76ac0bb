/* SPDX-License-Identifier: BSD-3-Clause */
/* The driver's sessions, and the background that has their lock and thread. */
#include "adio/ad_capstan/priv.h"

#include "base/env.h"
#include "base/log.h"
#include "base/mem.h"

#include <capstan/inode.h>
#include <capstan/mount.h>

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <utlist.h>

#define STEPS_MAX 2

/*
 * One session for each process and cluster, since the endpoint and its
 * connections are expensive. A session belongs to one thread at a time, and
 * files of several threads share it, so the lock is held through every call of
 * the library but a sync.
 *
 * Files that a further thread opens for writing, as a background save does, share
 * a second session. In one connection, the servers' requests for their bytes would
 * queue behind the bytes that the program reads.
 */
struct link {
    struct link *next;
    struct capstan_session *session; /* NULL until it is needed */
    struct capstan_cluster cluster;  /* without one: as its file has said */
    char *found; /* that file, wherever the program has gone since; or NULL */
    bool is_for_saves;
    char cluster_file[]; /* "": the default */
};

static struct {
    pthread_mutex_t lock;                  /* for making the background */
    struct capstan_background *background; /* atomic; NULL until it is needed */
    adio_step_fn *steps[STEPS_MAX];        /* atomic */
    struct link *links;                    /* under the background's lock */
    struct link
        *inherited; /* the sessions of parents, for their cluster files */
    unsigned forks;
    unsigned nthreads;  /* atomic; that have needed the sessions */
    unsigned nentering; /* atomic; threads that wait for the lock */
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
    uint32_t soonest_us = 0;

    for (size_t i = 0; i < STEPS_MAX; i++) {
        adio_step_fn *step =
            __atomic_load_n(&shared.steps[i], __ATOMIC_ACQUIRE);
        uint32_t us = step != NULL ? step() : 0;

        if (us > 0 && (soonest_us == 0 || us < soonest_us))
            soonest_us = us;
    }
    return soonest_us;
}

/* A child of fork starts without sessions, thread or steps. */
static void start_child(void)
{
    pthread_mutex_init(&shared.lock, NULL);
    LL_CONCAT(shared.inherited, shared.links);
    shared.links = NULL;
    shared.background = NULL;
    for (unsigned i = 0; i < STEPS_MAX; i++)
        shared.steps[i] = NULL;
    shared.nentering = 0;
    shared.forks++;
}

static void watch_forks(void)
{
    pthread_atfork(NULL, NULL, start_child);
}

static struct capstan_background *make_background(void)
{
    const struct capstan_background_options options = {
        .has_no_thread = !adio_has_background(), .step = on_step};
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct capstan_background *background;

    pthread_once(&once, watch_forks);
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
    for (size_t i = 0;; i++) {
        adio_step_fn *found = NULL;

        assert(i < STEPS_MAX);
        if (__atomic_compare_exchange_n(&shared.steps[i], &found, step, false,
                                        __ATOMIC_ACQ_REL, __ATOMIC_ACQUIRE) ||
            found == step)
            break;
    }
    capstan_background_wake(adc_background_thread());
}

static void count_thread(void)
{
    __atomic_add_fetch(&shared.nthreads, 1, __ATOMIC_RELAXED);
}

bool adc_is_alone(void)
{
    return __atomic_load_n(&shared.nthreads, __ATOMIC_RELAXED) == 1;
}

struct capstan_background *adc_background_thread(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, count_thread);
    return adc_background();
}

void adc_enter(void)
{
    static thread_local bool is_counted;

    if (!is_counted)
        count_thread();
    is_counted = true;
    __atomic_add_fetch(&shared.nentering, 1, __ATOMIC_RELAXED);
    capstan_background_lock(adc_background());
    __atomic_sub_fetch(&shared.nentering, 1, __ATOMIC_RELAXED);
}

bool adc_is_wanted(void)
{
    return __atomic_load_n(&shared.nentering, __ATOMIC_RELAXED) > 0;
}

void adc_leave(void)
{
    capstan_background_unlock(adc_background());
}

int adc_sync(struct adio_file *file)
{
    return adc_is_alone()
               ? capstan_file_sync(adc_file(file))
               : capstan_background_sync(adc_background(), adc_file(file));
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

/* Find a cluster's link, or add it. @return NULL without memory. */
static struct link *link_of(const char *cluster_file, bool is_for_saves)
{
    struct link *link = shared.links;

    while (link != NULL && (link->is_for_saves != is_for_saves ||
                            strcmp(link->cluster_file, cluster_file) != 0))
        link = link->next;
    if (link != NULL)
        return link;
    link = mem_calloc(1, sizeof(*link) + strlen(cluster_file) + 1);
    if (link == NULL)
        return NULL;
    memcpy(link->cluster_file, cluster_file, strlen(cluster_file) + 1);
    link->is_for_saves = is_for_saves;
    LL_PREPEND(shared.links, link);
    return link;
}

static const char *file_of(const struct link *link)
{
    if (link->found != NULL)
        return link->found;
    return link->cluster_file[0] != '\0' ? link->cluster_file : NULL;
}

static int open_session(struct link *link, const char *path,
                        struct adio_error *error)
{
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;
    int rc;

    options.cluster_file = file_of(link);
    rc = capstan_session_open(&options, &link->session);
    if (rc != 0)
        return adc_fail_in(NULL, path, rc, error);
    capstan_session_keep_files(link->session);
    rc = capstan_background_add(adc_background(), link->session);
    if (rc == 0)
        return 0;
    capstan_session_close(&link->session);
    return adio_error_set(error, rc, "%s: session", path);
}

static int session_of(struct link *link, const char *path,
                      struct capstan_session **session_out,
                      struct adio_error *error)
{
    int rc = -ENOMEM;

    if (link == NULL)
        adio_error_set(error, rc, "%s: session", path);
    else
        rc = link->session != NULL ? 0 : open_session(link, path, error);
    if (rc == 0)
        *session_out = link->session;
    return rc;
}

int adc_session_need(const char *path, const char *cluster_file,
                     struct capstan_session **session_out,
                     struct adio_error *error)
{
    return session_of(link_of(cluster_file, false), path, session_out, error);
}

/* The name of the cluster file may lead elsewhere by now, or descriptors may be
 * short. The first session then serves. */
struct capstan_session *adc_session_for_saves(struct capstan_session *first,
                                              const char *cluster_file)
{
    struct capstan_cluster ours, found;
    struct capstan_session *second;
    struct adio_error ignored;

    if (session_of(link_of(cluster_file, true), "", &second, &ignored) != 0)
        return first;
    capstan_session_cluster(first, &ours);
    capstan_session_cluster(second, &found);
    return ours.digest == found.digest ? second : first;
}

/* If the file cannot be read, the attempt at a session says why. */
int adc_identify(const char *path, const char *cluster_file,
                 struct capstan_cluster *cluster_out, struct adio_error *error)
{
    struct link *link = link_of(cluster_file, false);
    struct capstan_session *session;
    int rc;

    if (link != NULL && link->session == NULL &&
        (link->found != NULL ||
         capstan_cluster_identify(file_of(link), &link->cluster,
                                  &link->found) == 0)) {
        *cluster_out = link->cluster;
        return 0;
    }
    rc = adc_session_need(path, cluster_file, &session, error);
    if (rc == 0)
        capstan_session_cluster(session, cluster_out);
    return rc;
}

unsigned adc_forks(void)
{
    return shared.forks;
}

bool adc_is_inherited(struct adio_file *file)
{
    return ((struct adc_opened *)file->driver_data)->forks != shared.forks;
}

/* Move a file from a parent's session to this process's, unless it is there. Its
 * name may have changed, so it is opened by its inode. Locked. */
static int inherit(struct adio_file *file, struct adio_error *error)
{
    struct adc_opened *opened = file->driver_data;
    struct capstan_opened *known = NULL;
    struct capstan_session *session = NULL;
    struct link *link;
    int rc;

    LL_SEARCH_SCALAR(shared.inherited, link, session, opened->session);
    if (link == NULL)
        return 0;
    rc = adc_session_need(file->path, link->cluster_file, &session, error);
    if (rc != 0)
        return rc;
    rc = capstan_file_opened(opened->file, &known);
    if (rc == 0)
        rc = capstan_opened_open(session, known, CAPSTAN_OPEN_READ,
                                 &opened->file);
    capstan_opened_free(&known);
    if (rc != 0)
        return adio_error_set(error, rc, "capstan:%s: open after fork",
                              file->path);
    opened->session = session;
    return 0;
}

/* Open a file by rank 0's handle. Locked. */
static int open_deferred(struct adio_file *file, struct adio_error *error)
{
    struct adc_opened *opened = file->driver_data;
    struct adc_deferred *deferred = opened->deferred;
    struct capstan_session *session;
    int rc = adc_session_need(file->path, deferred->place.cluster_file,
                              &session, error);

    if (rc != 0)
        return rc;
    if (opened->is_save)
        session = adc_session_for_saves(session, deferred->place.cluster_file);
    rc = capstan_handle_open(session, deferred->place.path,
                             &deferred->handle.file, &opened->file);
    if (rc != 0)
        return adc_fail_in(session, file->path, rc, error);
    opened->session = session;
    __atomic_store_n(&opened->deferred, NULL, __ATOMIC_RELEASE);
    free(deferred);
    return 0;
}

int adc_enter_file(struct adio_file *file, enum coll_verb verb,
                   struct adio_error *error)
{
    int rc = 0;

    adc_enter();
    if (adc_is_inherited(file) && verb == COLL_WRITE)
        rc = adc_fail_with("a child of fork can only read its parent's files",
                           file->path, -EPERM, error);
    else if (adc_is_deferred(file))
        rc = open_deferred(file, error);
    else if (adc_is_inherited(file))
        rc = inherit(file, error);
    if (rc != 0)
        adc_leave();
    return rc;
}

void adc_finalize(void)
{
    capstan_background_destroy(&shared.background);
    while (shared.links != NULL) {
        struct link *link = shared.links;

        shared.links = link->next;
        free(link->found);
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
