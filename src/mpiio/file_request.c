/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Nonblocking reads and writes, alone and collective.
 *
 * A call prepares its runs, starts the driver's transfer or the engine's
 * operation, and hands back a request that the shell makes. The shell has
 * face_progress() called whenever the program waits or tests, and only that
 * completes requests. Calls reach it in two ways:
 *
 * - A transfer that the driver runs in the background puts itself on the stack of
 *   ended calls. So a test costs nothing for the transfers that go on.
 * - Collectives and all others are in a list, and are stepped. Under
 *   MPI_THREAD_MULTIPLE the background's thread steps them too. Chunks for a GPU
 *   need no MPI, so it steps those at any level.
 *
 * Collectives of other calls on the same file wait until the file has nothing
 * pending (face_drain), because another rank may sit in MPI_Wait for what only
 * this rank's steps can bring.
 *
 * In atomic mode the whole access is made at once, alone, by the call that
 * starts it: a lock must not be held while the program is elsewhere, and locks
 * are given back without the other ranks' help, so nobody waits in a circle.
 * A rank of a collective then returns its own error, not everybody's.
 *
 * Locks: the walk holds pending_lock and each file's lock, and takes neither by
 * force: it may itself be called from inside of a step. A thread that waits for
 * pending_lock holds no file's lock.
 *
 * Possible failure modes are: the transfer fails, or never starts: the request
 * is made all the same, and MPI_Wait or MPI_Test return the error. Only without
 * memory or without a request the call itself fails; a collective then still
 * takes part, with nothing to move, and blocks.
 */
#include "face.h"

#include "adio/common/independent.h"
#include "adio/common/mpi_wait.h"
#include "adio/common/world.h"
#include "base/mem.h"
#include "base/open_mpi.h"
#include "base/spin.h"

#include <stdlib.h>

#define STEP_US 50u        /* between the thread's steps, while data are exchanged */
#define STEP_MAX_US 1000u  /* while it waits for other ranks */
#define UNTESTED_MAX 4096u /* open calls, at which a start completes some */

struct face_pending {
    struct face_pending *next;
    MPI_File fh;
    struct face_file *face;
    enum coll_verb verb;
    struct run_list list;
    struct face_stage stage;
    struct coll_op *op; /* one of these two while it runs */
    struct adio_io *io;
    struct adio_error error;
    uint64_t bytes;
    void *request; /* the shell's; NULL for a split collective */
    void *copy;    /* of a temporary buffer, or NULL */
    bool is_temporary;
    bool is_over;  /* the last step has ended it */
    bool is_exchanging; /* or has left it moving data between ranks */
    bool is_submitted;
    unsigned holds; /* of a submitted one: its start and its transfer; atomic */
    struct coll_wait wait;
};

static pthread_mutex_t pending_lock = PTHREAD_MUTEX_INITIALIZER;
static struct face_pending *first; /* changed under that lock */
static struct face_pending **end = &first;
static unsigned nlisted;           /* atomic */
static struct face_pending *ended; /* a stack; atomic */
static unsigned nopen;             /* calls whose requests are not complete; atomic */

/* Whether the thread may call MPI. Changed under pending_lock. */
static enum { THREAD_UNASKED, THREAD_ALLOWED, THREAD_FORBIDDEN } thread_level;
static thread_local bool is_background;

/* One step. Under the file's lock. @return true when it is over. */
static bool advance(struct face_pending *pending)
{
    struct adio_file *adio = pending->face->adio;
    bool is_over = true;

    if (pending->op != NULL) {
        bool is_held = gpu_stage_is_held(pending->stage.gpu, &pending->error);

        if (!is_held)
            coll_release(pending->op, &pending->error);
        if (!coll_step(pending->op) || is_held)
            return false;
        coll_finish(&pending->op, &pending->bytes, &pending->error);
        face_info_changed(pending->fh, true);
    } else if (gpu_stage_is_chunked(pending->stage.gpu)) {
        return gpu_stage_step(pending->stage.gpu, &pending->bytes,
                              &pending->error);
    } else if (pending->io != NULL) {
        adio->driver->test(adio, &pending->io, &is_over, &pending->bytes,
                           &pending->error);
    }
    return is_over;
}

/* Step a listed call, unless its file is in use. @return true when it is over. */
static bool step(struct face_pending *pending, bool may_sleep)
{
    struct face_file *face = pending->face;

    if (pending->is_over || pthread_mutex_trylock(&face->lock) != 0)
        return pending->is_over;
    face->adio->caller = ADIO_UNATTENDED;
    pending->is_over = advance(pending);
    pending->is_exchanging =
        pending->op != NULL && !coll_awaits_others(pending->op);
    face->adio->caller = ADIO_BLOCKING;
    if (pending->request == NULL && pending->op != NULL &&
        coll_ends_alone(pending->op))
        __atomic_store_n(&face->split.state, FACE_SPLIT_ALONE, __ATOMIC_RELEASE);
    if (!pending->is_over && may_sleep)
        coll_wait_in_mpi(pending->op, &pending->wait);
    pthread_mutex_unlock(&face->lock);
    return pending->is_over;
}

static void complete(struct face_pending *pending)
{
    struct face_file *face = pending->face;
    struct adio_error *error = &pending->error;

    face_stage_end(face, &pending->stage, &pending->bytes, error);
    run_list_fini(&pending->list);
    if (pending->request != NULL) {
        face_process.shell->complete(
            pending->request, pending->bytes, face_code(error),
            error->code != 0 ? face_failure_create(face, error) : NULL);
    } else {
        face->split.bytes = pending->bytes;
        face->split.error = *error;
        __atomic_store_n(&face->split.state, FACE_SPLIT_OVER, __ATOMIC_RELEASE);
    }
    free(pending->copy);
    free(pending);
    __atomic_sub_fetch(&nopen, 1, __ATOMIC_RELAXED);
    __atomic_sub_fetch(&face->npending, 1, __ATOMIC_ACQ_REL);
}

/* --- Transfers in the background --- */

static void push_ended(struct face_pending *pending)
{
    pending->next = __atomic_load_n(&ended, __ATOMIC_RELAXED);
    while (!__atomic_compare_exchange_n(&ended, &pending->next, pending, true,
                                        __ATOMIC_RELEASE, __ATOMIC_RELAXED))
        ;
}

/* Drop a hold of a submitted call; it has ended after the last. */
static void let_go(void *ctx)
{
    struct face_pending *pending = ctx;

    if (__atomic_sub_fetch(&pending->holds, 1, __ATOMIC_ACQ_REL) == 0)
        push_ended(pending);
}

/* Take all ended calls, the oldest first, with their results. */
static struct face_pending *take_ended(void)
{
    struct face_pending *at = __atomic_exchange_n(&ended, NULL, __ATOMIC_ACQUIRE);
    struct face_pending *oldest = NULL, *next;

    for (; at != NULL; at = next) {
        next = at->next;
        at->next = oldest;
        oldest = at;
        advance(at);
    }
    return oldest;
}

/* --- Calls that are stepped --- */

static void unlist(struct face_pending **link)
{
    __atomic_sub_fetch(&nlisted, 1, __ATOMIC_RELAXED);
    *link = (*link)->next;
    if (*link == NULL)
        end = link;
}

/* Is a collective all that is under way? */
static bool is_alone(const struct face_pending *pending)
{
    return pending->op != NULL && __atomic_load_n(&nopen, __ATOMIC_RELAXED) == 1;
}

/* Complete the calls that are over. @return how many. */
static int walk(void)
{
    struct face_pending **link = &first, *pending, *next;
    int nover = 0;

    if (pthread_mutex_trylock(&pending_lock) != 0)
        return 0;
    for (pending = take_ended(); pending != NULL; pending = next, nover++) {
        next = pending->next;
        complete(pending);
    }
    while ((pending = *link) != NULL) {
        if (!step(pending, is_alone(pending))) {
            link = &pending->next;
            continue;
        }
        unlist(link);
        complete(pending);
        nover++;
    }
    pthread_mutex_unlock(&pending_lock);
    return nover;
}

/* Wait in Open MPI's place: within Capstan's own calls, and where it would yield
 * while requests are open. @return 1 then, an event, which keeps it from yielding. */
static int wait_for_mpi(void)
{
    bool would_yield = face_is_busy() && open_mpi_suspend_yields();

    open_mpi_resume_yields(would_yield);
    if (!would_yield && !adio_is_waiting())
        return 0;
    spin_relax();
    return 1;
}

int face_progress(void)
{
    int nover = 0;

    if (is_background) /* called by the MPI, from within a step */
        return 0;
    face_meet_progress();
    if (face_is_busy()) {
        ad_capstan()->progress();
        nover = walk();
    }
    return nover > 0 ? nover : wait_for_mpi();
}

bool face_is_busy(void)
{
    return __atomic_load_n(&nopen, __ATOMIC_RELAXED) > 0 ||
           face_multifile_is_busy();
}

bool face_needs_steps(void)
{
    return __atomic_load_n(&nlisted, __ATOMIC_RELAXED) > 0;
}

/* Step the listed calls in the background's thread, as adio_step_fn. */
static uint32_t step_in_background(void)
{
    static uint32_t pause_us = STEP_US;
    bool is_open = false, is_exchanging = false;

    is_background = true;
    if (pthread_mutex_trylock(&pending_lock) != 0)
        return pause_us;
    for (struct face_pending *at = first; at != NULL; at = at->next) {
        if ((thread_level != THREAD_ALLOWED &&
             !gpu_stage_is_chunked(at->stage.gpu)) ||
            step(at, false))
            continue;
        is_open = true;
        is_exchanging |= at->is_exchanging;
    }
    pthread_mutex_unlock(&pending_lock);
    pause_us = is_exchanging || !is_open ? STEP_US : pause_us + pause_us / 4;
    if (pause_us > STEP_MAX_US)
        pause_us = STEP_MAX_US;
    return is_open ? pause_us : 0;
}

/* MPI_Finalize deletes the attributes of MPI_COMM_SELF first (MPI-3.1, 8.7.1). */
static int on_finalize(MPI_Comm comm, int keyval, void *value, void *state)
{
    pthread_mutex_lock(&pending_lock);
    __atomic_store_n(&thread_level, THREAD_FORBIDDEN, __ATOMIC_RELEASE);
    pthread_mutex_unlock(&pending_lock);
    return MPI_SUCCESS;
}

/* Find out whether the thread may call MPI, and if so have it stop in time. */
static bool ask_thread_level(void)
{
    int level, keyval;

    PMPI_Query_thread(&level);
    if (level != MPI_THREAD_MULTIPLE || !adio_has_background() ||
        PMPI_Comm_create_keyval(MPI_COMM_NULL_COPY_FN, on_finalize, &keyval,
                                NULL) != MPI_SUCCESS)
        return false;
    return PMPI_Comm_set_attr(MPI_COMM_SELF, keyval, NULL) == MPI_SUCCESS &&
           PMPI_Comm_free_keyval(&keyval) == MPI_SUCCESS;
}

bool face_thread_may_step(void)
{
    if (__atomic_load_n(&thread_level, __ATOMIC_ACQUIRE) == THREAD_UNASKED &&
        adio_has_world()) {
        bool may = ask_thread_level();

        pthread_mutex_lock(&pending_lock);
        __atomic_store_n(&thread_level, may ? THREAD_ALLOWED : THREAD_FORBIDDEN,
                         __ATOMIC_RELEASE);
        pthread_mutex_unlock(&pending_lock);
    }
    return __atomic_load_n(&thread_level, __ATOMIC_ACQUIRE) == THREAD_ALLOWED;
}

static void append(struct face_pending *pending)
{
    bool is_collective = pending->op != NULL;
    bool has_chunks = gpu_stage_is_chunked(pending->stage.gpu);

    pthread_mutex_lock(&pending_lock);
    *end = pending;
    end = &pending->next;
    __atomic_add_fetch(&nlisted, 1, __ATOMIC_RELAXED);
    pthread_mutex_unlock(&pending_lock);
    if (is_collective ? face_thread_may_step()
                      : has_chunks && adio_has_background())
        adio_step_in_background(step_in_background);
}

/* --- Ends and starts --- */

void face_drain(struct face_file *face)
{
    struct adio_error kept = {0}; /* accesses, syncs and the close report it */

    pthread_mutex_lock(&face->lock);
    face_behind_drain(face, &kept);
    pthread_mutex_unlock(&face->lock);
    while (__atomic_load_n(&face->npending, __ATOMIC_ACQUIRE) > 0)
        face_process.shell->idle();
}

/* Free a call whose request cannot be completed any more. */
static void forget(struct face_pending *pending)
{
    if (pending->error.code != 0)
        face_failure_end(face_failure_create(pending->face, &pending->error),
                         false);
    run_list_fini(&pending->list);
    free(pending->copy);
    free(pending);
    __atomic_sub_fetch(&nopen, 1, __ATOMIC_RELAXED);
}

void face_forget_pending(struct face_file *face)
{
    struct face_pending **link = &first, *next;

    if (face->adio->driver->drain != NULL)
        face->adio->driver->drain(face->adio);
    pthread_mutex_lock(&pending_lock);
    for (struct face_pending *at = take_ended(); at != NULL; at = next) {
        next = at->next;
        if (at->face == face)
            forget(at);
        else
            push_ended(at);
    }
    while (*link != NULL) {
        struct face_pending *pending = *link;

        if (pending->face != face) {
            link = &pending->next;
            continue;
        }
        unlist(link);
        forget(pending);
    }
    pthread_mutex_unlock(&pending_lock);
}

void face_disown_pending(void)
{
    if (pthread_mutex_trylock(&pending_lock) == 0)
        pthread_mutex_unlock(&pending_lock);
    else
        pthread_mutex_init(&pending_lock, NULL);
    first = ended = NULL;
    end = &first;
    nlisted = nopen = 0;
    thread_level = THREAD_FORBIDDEN;
}

/* @param request_out  NULL for a split collective. */
static struct face_pending *pending_new(MPI_File fh, const struct face_rw *rw,
                                        MPI_Request *request_out)
{
    struct face_pending *pending = mem_calloc(1, sizeof(*pending));

    if (pending == NULL)
        return NULL;
    pending->fh = fh;
    pending->face = face_of(fh);
    pending->verb = rw->verb;
    if (request_out == NULL)
        return pending;
    pending->request = face_process.shell->request(fh, request_out);
    if (pending->request != NULL)
        return pending;
    free(pending);
    return NULL;
}

/* Under the file's lock. */
static void start_alone(struct face_pending *pending, struct adio_file *adio)
{
    struct run_list *list = &pending->list;

    if (gpu_stage_is_chunked(pending->stage.gpu))
        advance(pending);
    if (pending->error.code != 0 || list->nruns == 0)
        return;
    if (adio->is_atomic) {
        face_rw_move(adio, pending->verb, list, &pending->bytes,
                     &pending->error);
        return;
    }
    if (adio->driver->submit == NULL) {
        adio_start(adio, pending->verb, list->runs, list->nruns, &pending->io,
                   &pending->error);
        return;
    }
    pending->holds = 2;
    pending->is_submitted =
        adio->driver->submit(adio, pending->verb, list->runs, list->nruns, let_go,
                             pending, &pending->io, &pending->error) == 0;
}

/* Under the file's lock. */
static void start_all(struct face_pending *pending, struct adio_file *adio)
{
    struct adio_error local = pending->error;

    if (adio->is_atomic) {
        start_alone(pending, adio);
        return;
    }
    pending->error.code = 0;
    if (pending->verb == COLL_WRITE && gpu_stage_is_held(pending->stage.gpu, &local))
        coll_start_held(adio, pending->list.runs, pending->list.nruns, &pending->op);
    else
        coll_start(adio, pending->verb, pending->list.runs, pending->list.nruns,
                   &local, &pending->op);
}

typedef void start_fn(struct face_pending *pending, struct adio_file *adio);

static int refuse(MPI_File fh, const struct face_rw *rw, bool is_collective,
                  bool has_place)
{
    const char *path = face_of(fh)->adio->display;
    struct adio_error error = {0};

    if (has_place)
        adio_error_set(&error, -ENOMEM, "%s: request", path);
    else
        face_refuse(&error, -FACE_ARG, "%s: the place for the request is NULL", path);
    if (is_collective)
        face_rw_all_fail(fh, rw, &error);
    return face_code(&error);
}

/* Part a prepared access from a temporary buffer. @return false: it needs it. */
static bool leave_buffer(struct face_pending *pending)
{
    if (pending->verb == COLL_READ || pending->stage.gpu != NULL)
        return false;
    if (pending->stage.memory != NULL)
        return true;
    pending->copy = face_split_copy(&pending->list);
    return pending->copy != NULL;
}

/* Start a call, which may be over and freed on return. @return as face_split_start(). */
static bool launch(struct face_pending *pending, const struct face_rw *rw,
                   start_fn *how)
{
    struct face_file *face = pending->face;
    bool is_threaded = how == start_all && face_thread_may_step();
    bool may_return;

    pthread_mutex_lock(&face->lock);
    if (how == start_all)
        face_behind_drain(face, &pending->error);
    face->adio->caller = ADIO_UNATTENDED;
    /* Rounds that start later would have no common order on all ranks. */
    face_rw_prepare(face, rw, how == start_all ? UINT64_MAX : GPU_CHUNK_BYTES,
                    &pending->list, &pending->stage, &pending->error);
    if (face->adio->hints.is_reporting && how == start_alone)
        independent_count(face->adio, rw->verb, pending->list.runs,
                          pending->list.nruns);
    may_return = !pending->is_temporary || leave_buffer(pending);
    if (rw->verb == COLL_WRITE)
        face_failure_told(face, 0);
    face->adio->caller =
        is_threaded || !may_return ? ADIO_THREADED : ADIO_UNATTENDED;
    how(pending, face->adio);
    face->adio->caller = ADIO_BLOCKING;
    face_rw_moved(face, rw, &pending->list, pending->error.code);
    __atomic_add_fetch(&face->npending, 1, __ATOMIC_ACQ_REL);
    pthread_mutex_unlock(&face->lock);
    if (__atomic_add_fetch(&nopen, 1, __ATOMIC_RELAXED) % UNTESTED_MAX == 0)
        walk(); /* a program that frees its requests may never test */
    if (pending->is_submitted)
        let_go(pending);
    else
        append(pending);
    face_process.shell->wake();
    return may_return;
}

static int start(MPI_File fh, const struct face_rw *rw, start_fn *how,
                 MPI_Request *request_out)
{
    struct face_pending *pending =
        request_out != NULL ? pending_new(fh, rw, request_out) : NULL;

    if (pending == NULL)
        return refuse(fh, rw, how == start_all && !face_of(fh)->adio->is_atomic,
                      request_out != NULL);
    launch(pending, rw, how);
    return MPI_SUCCESS;
}

bool face_split_start(MPI_File fh, const struct face_rw *rw)
{
    struct face_pending *pending = pending_new(fh, rw, NULL);
    struct face_file *face = face_of(fh);

    if (pending != NULL) {
        pending->is_temporary = true;
        return launch(pending, rw, start_all);
    }
    adio_error_set(&face->split.error, -ENOMEM, "%s: split collective",
                   face->adio->display);
    face_rw_all_fail(fh, rw, &face->split.error);
    face->split.state = FACE_SPLIT_OVER;
    return true;
}

int face_rw_request(MPI_File fh, const struct face_rw *rw,
                    MPI_Request *request_out)
{
    return start(fh, rw, start_alone, request_out);
}

int face_rw_all_request(MPI_File fh, const struct face_rw *rw,
                        MPI_Request *request_out)
{
    return start(fh, rw, start_all, request_out);
}
