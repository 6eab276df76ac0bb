/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The process's session, and who is in it.
 *
 * The session is opened by the first call that needs it. A child after fork
 * gets one of its own: the parent's is forgotten, with the open files in it,
 * which are opened again by number when next used.
 *
 * While files are open, a thread renews their leases, so that they survive their
 * removal by another client. The thread ends a few seconds after the last close.
 * While the session caches attributes, another thread answers the servers' recalls.
 *
 * Possible failure modes are: no libcapstan or no cluster file (calls fail with EIO,
 * for ENOENT would deny a file that exists; the reason is logged once);
 * servers of another cluster or
 * version (the same); a call from a signal handler while the thread it
 * interrupted was in here.
 */
#include "preload/preload.h"

#include "base/env.h"
#include "base/err.h"
#include "base/linker.h"
#include "base/log.h"
#include "base/text.h"
#include "base/thread.h"
#include "preload/real.h"

#include <capstan/mount.h>

#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CACHE_BYTES ((size_t)32 << 20) /* names and attributes of 50,000 files */

static struct {
    pthread_mutex_t lock;
    struct capstan_session *session;
    pid_t pid; /* of the process that opened it */
    uid_t first_uid;
    uid_t uid; /* whose rights it has */
    gid_t gid;
    bool has_switched;  /* to other rights, ever */
    bool has_failed;    /* and said why */
    bool has_told_sealed;
    atomic_bool is_renewing; /* the thread for that runs */
    atomic_bool is_listening; /* the thread for recalls runs */
    bool has_ended;   /* our destructor has run */
    struct px_way *way; /* what the session is used for; or NULL */
    mode_t mask;
} state = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* A child inherits its parent's. */
static struct capstan_unsynced_names unsynced_names;

[[gnu::tls_model("initial-exec")]] static thread_local bool is_inside;

bool px_is_inside(void)
{
    return is_inside;
}

void px_set_inside(bool value)
{
    is_inside = value;
}

bool px_is_first_user(void)
{
    return geteuid() == state.first_uid;
}

static int open_session(void)
{
    const struct capstan_options options = {.cluster_file = px_cluster_file()};
    const char *why_not;
    int rc = -EIO;

    px_stdio_hook();
    px_making_begin(); /* for the files that the C library opens meanwhile */
    if ((why_not = px_client_load()) == NULL)
        rc = capstan_session_open(&options, &state.session);
    px_making_end();
    if (rc == 0 && (rc = capstan_session_fetch_ahead(state.session, CACHE_BYTES)) != 0)
        capstan_session_close(&state.session);
    if (rc == 0) {
        capstan_session_keep_files(state.session);
        state.pid = getpid();
        state.first_uid = state.uid = geteuid();
        state.gid = getegid();
        capstan_session_share_names(state.session, &unsynced_names);
        px_show_passes(state.session);
        px_cwd_show_pass(state.session);
        return capstan_session_set_prefix(state.session, px_prefix());
    }
    if (!state.has_failed)
        log_error("%s", why_not != NULL ? why_not : capstan_open_error());
    state.has_failed = true;
    return rc == -ENOENT || rc == -ENOTDIR ? -EIO : rc;
}

/* Renew the leases, or take the recalls, for as long as that is needed. While the program
 * is in a call, that call's turns do both. */
static void *keep_session(void *ctx)
{
    atomic_bool *is_running = ctx;

    for (uint32_t us = 1; us != 0; thread_sleep(us * NS_PER_US)) {
        pthread_mutex_lock(&state.lock);
        if (state.has_ended)
            us = 0;
        else if (is_running == &state.is_renewing)
            us = capstan_session_renew(state.session);
        else
            us = capstan_session_poll_recalls(state.session);
        *is_running = us != 0;
        pthread_mutex_unlock(&state.lock);
    }
    return NULL;
}

static void start_keeping(atomic_bool *is_running)
{
    if (!*is_running && !state.has_ended)
        *is_running = thread_start(NULL, keep_session, is_running) == 0;
}

void px_keep_files(void)
{
    start_keeping(&state.is_renewing);
}

/* A program that has become somebody else acts as that. */
static void follow_cred(void)
{
    uid_t uid = geteuid();
    gid_t gid = getegid();

    if (uid == state.uid && gid == state.gid)
        return;
    state.uid = uid;
    state.gid = gid;
    state.has_switched = true;
    capstan_session_set_cred(state.session, NULL);
}

int px_enter_for(const struct px_open *open, struct capstan_session **session_out)
{
    int rc = 0;

    if (is_inside)
        return -EDEADLK;
    if (px_is_borrowed())
        return -EPERM; /* what it changed would be its parent's */
    is_inside = true;
    pthread_mutex_lock(&state.lock);
    if (state.session == NULL)
        rc = open_session();
    else if (open == NULL || open->file == NULL || state.has_switched)
        follow_cred();
    if (rc == 0) {
        *session_out = state.session;
        return 0;
    }
    px_leave();
    return rc;
}

int px_enter_at(struct px_way *way, struct capstan_session **session_out)
{
    int rc = way->error != 0 ? way->error : px_enter(session_out);

    if (rc != 0)
        return rc;
    way->has_left = false;
    state.way = way;
    capstan_session_set_directory(state.session, way->dir);
    return 0;
}

/* The way on is noted while nobody else can use the session. */
static void note_way_out(void)
{
    const char *text = capstan_session_way_out(state.session);

    if (*text != '\0' && strlen(text) < sizeof(state.way->text)) {
        memcpy(state.way->text, text, strlen(text) + 1);
        state.way->has_left = true;
    }
    state.way = NULL;
}

void px_leave(void)
{
    if (state.way != NULL)
        note_way_out();
    if (!state.is_listening && state.session != NULL &&
        capstan_session_expects_recalls(state.session))
        start_keeping(&state.is_listening);
    pthread_mutex_unlock(&state.lock);
    is_inside = false;
}

/* Before a session is let in nothing is sent, so no mode has been looked at. */
static bool is_refusal(long rc)
{
    struct capstan_session_stats stats;

    if (rc != -EACCES)
        return rc == -ERR_CLUSTER || rc == -ERR_VERSION;
    capstan_session_stats(state.session, &stats);
    return stats.requests == 0;
}

static void log_session_error(void)
{
    is_inside = true; /* see px_set_stderr_closed() */
    log_error("%s", capstan_session_error(state.session));
    is_inside = false;
}

/* No errno says that the servers will not have us. */
static void tell_refusal(long rc)
{
    if (pthread_mutex_trylock(&state.lock) != 0)
        return; /* the next call tells */
    if (!state.has_failed && state.session != NULL && is_refusal(rc)) {
        log_session_error();
        state.has_failed = true;
    }
    pthread_mutex_unlock(&state.lock);
}

/* Nor does EPERM say that a file is sealed, and what to do. Said once. */
static void tell_sealed(void)
{
    if (pthread_mutex_trylock(&state.lock) != 0)
        return;
    if (!state.has_told_sealed && state.session != NULL &&
        strstr(capstan_session_error(state.session), "capstan unseal")) {
        log_session_error();
        state.has_told_sealed = true;
    }
    pthread_mutex_unlock(&state.lock);
}

long px_result(long rc, int saved_errno)
{
    if (rc == -EPERM)
        tell_sealed();
    if (rc == -ERR_CLUSTER || rc == -ERR_VERSION || rc == -EACCES)
        tell_refusal(rc);
    errno = rc < 0 ? px_errno(rc) : saved_errno;
    return rc < 0 ? -1 : rc;
}

void px_warn_once(enum px_warning kind, const char *text)
{
    static atomic_bool has_told[PX_WARNING_KINDS];

    if (atomic_exchange(&has_told[kind], true))
        return;
    is_inside = true; /* see px_set_stderr_closed() */
    log_warn("%s", text);
    is_inside = false;
}

long px_needs_mount(const char *what, long rc)
{
    char text[512];

    if (px_has_prefix())
        TEXT_JOIN(text, what, " need a mount below the preload library: run `capstan mount ",
                  px_prefix(), "` first");
    else
        TEXT_JOIN(text, what, " need a path on a mount: see `capstan mount`");
    px_warn_once(PX_WARNING_MOUNT, text);
    return rc;
}

uint32_t px_mode(mode_t mode)
{
    return (mode & 07777) | CAPSTAN_MODE_UMASK(state.mask);
}

void px_set_umask(mode_t mask)
{
    state.mask = mask & 0777;
}

/* The handlers may be registered twice; only the outermost call acts. */
[[gnu::tls_model("initial-exec")]] static thread_local unsigned fork_depth;

static void before_fork(void)
{
    if (fork_depth++ > 0)
        return;
    px_fds_share();
    pthread_mutex_lock(&state.lock);
    px_closing_begin();
}

static void in_parent(void)
{
    if (--fork_depth > 0)
        return;
    px_closing_end();
    pthread_mutex_unlock(&state.lock);
}

static void in_child(void)
{
    if (--fork_depth > 0)
        return;
    pthread_mutex_init(&state.lock, NULL);
    is_inside = true;
    px_hidden_forget();
    px_forget_files();
    px_forget_readers();
    px_queue_forget();
    px_aio_forget();
    state.is_renewing = state.is_listening = false;
    if (state.session != NULL) /* frees; the fabric is the parent's */
        capstan_session_close(&state.session);
    is_inside = false;
}

/* pthread_atfork(3) is a static function around this one. musl lacks it. */
[[gnu::weak]] int __register_atfork(void (*before)(void), void (*parent)(void),
                                    void (*child)(void), void *object);

void px_watch_forks(void)
{
    __register_atfork(before_fork, in_parent, in_child, NULL);
}

/* A wheel has a copy of the library for each name, and both may be preloaded. */
static bool is_first_copy(void)
{
    return linker_object_of(dlsym(RTLD_DEFAULT, "capstan_posix_claim")) ==
           linker_self();
}

[[gnu::constructor]] static void start(void)
{
    int saved_errno = errno;
    mode_t mask;

    px_real_init();
    if (px_is_glibc() && is_first_copy()) {
        mask = px_real()->umask(0);
        px_real()->umask(mask);
        px_set_umask(mask);
        px_cwd_init();
        px_fds_init();
        px_path_init();
        px_pnetcdf_init();
        px_watch_forks();
    }
    errno = saved_errno;
}

PX_EXPORT const char *asan_options(void) __asm__("__asan_default_options");

/* AddressSanitizer would refuse to start behind a preloaded library. Its own
 * wrappers still get every call that is not the cluster's. */
const char *asan_options(void)
{
    return "verify_asan_link_order=0";
}

/* The next program's fsync cannot know of this one's changes of names. */
static void sync_names(void)
{
    struct capstan_session *session;

    if (env_switch(ENV_LAZY, false) || px_enter(&session) != 0)
        return;
    if (capstan_sync_names(session, 0) != 0)
        log_error("%s", capstan_session_error(session));
    px_leave();
}

/* Let no other client wait for a program that is gone. */
static void end_grants(void)
{
    struct capstan_session *session;

    if (state.is_listening && px_enter(&session) == 0) {
        capstan_session_end_grants(session);
        px_leave();
    }
}

int px_before_exec(void)
{
    int rc;

    if (is_inside || state.session == NULL || state.pid != getpid())
        return 0;
    rc = px_sync_files();
    if (rc == 0)
        end_grants();
    return rc;
}

/* exit(3) closes files, and a close makes what was written durable. */
[[gnu::destructor]] static void end(void)
{
    if (is_inside || !px_is_on())
        return;
    px_stdio_flush();
    px_close_files(PX_CLOSE_ALL);
    if (state.session == NULL || state.pid != getpid())
        return;
    sync_names();
    end_grants();
    pthread_mutex_lock(&state.lock); /* libfabric's destructor comes next */
    state.has_ended = true;
    pthread_mutex_unlock(&state.lock);
}
