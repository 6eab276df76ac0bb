/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Nonblocking reads and writes, alone and collective.
 *
 * A call prepares its runs, starts the driver's transfer or the engine's
 * operation, and hands back a request that the shell makes. What has been
 * started is in one list, which the shell has walked by face_progress(): each
 * transfer is moved on by one step, and one that is over completes its request.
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
 * force: it may itself be called from inside of a step. A file's lock is never
 * held by who waits for pending_lock.
 *
 * Possible failure modes are: the transfer fails, or never starts: the request
 * is made all the same, and MPI_Wait or MPI_Test return the error. Only without
 * memory or without a request the call itself fails; a collective then still
 * takes part, with nothing to move, and blocks.
 */
#include "face.h"

#include "base/mem.h"

#include <stdlib.h>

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
    void *request; /* the shell's */
    struct coll_wait wait;
};

static pthread_mutex_t pending_lock = PTHREAD_MUTEX_INITIALIZER;
static struct face_pending *first; /* changed under that lock */
static struct face_pending **end = &first;

/* One step. Under the file's lock. @return true when it is over. */
static bool step(struct face_pending *pending)
{
    struct adio_file *adio = pending->face->adio;
    bool is_over = true;

    if (pending->op != NULL) {
        if (!coll_step(pending->op))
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

static void complete(struct face_pending *pending)
{
    struct face_file *face = pending->face;

    face_stage_end(face, &pending->stage, &pending->bytes, &pending->error);
    run_list_fini(&pending->list);
    face_process.shell->complete(pending->request, pending->bytes,
                                 face_code(&pending->error));
    free(pending);
    __atomic_sub_fetch(&face->npending, 1, __ATOMIC_ACQ_REL);
}

static void unlist(struct face_pending **link)
{
    *link = (*link)->next;
    if (*link == NULL)
        end = link;
}

/* Is a collective all that is under way? */
static bool is_alone(const struct face_pending *pending)
{
    return pending->op != NULL && first == pending && pending->next == NULL;
}

/* @return how many are over. */
static int walk(void)
{
    struct face_pending **link = &first, *pending;
    int nover = 0;

    if (__atomic_load_n(&first, __ATOMIC_RELAXED) == NULL ||
        pthread_mutex_trylock(&pending_lock) != 0)
        return 0;
    while ((pending = *link) != NULL) {
        bool is_over = false;

        if (pthread_mutex_trylock(&pending->face->lock) == 0) {
            is_over = step(pending);
            if (!is_over && is_alone(pending))
                coll_wait_in_mpi(pending->op, &pending->wait);
            pthread_mutex_unlock(&pending->face->lock);
        }
        if (!is_over) {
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

int face_progress(void)
{
    face_meet_progress();
    face_multifile_progress();
    return walk();
}

bool face_is_busy(void)
{
    return __atomic_load_n(&first, __ATOMIC_RELAXED) != NULL ||
           face_multifile_is_busy();
}

static void append(struct face_pending *pending)
{
    pthread_mutex_lock(&pending_lock);
    *end = pending;
    end = &pending->next;
    pthread_mutex_unlock(&pending_lock);
    face_process.shell->wake();
}

void face_drain(struct face_file *face)
{
    while (__atomic_load_n(&face->npending, __ATOMIC_ACQUIRE) > 0)
        face_process.shell->idle();
}

void face_forget_pending(const struct face_file *face)
{
    struct face_pending **link = &first;

    pthread_mutex_lock(&pending_lock);
    while (*link != NULL)
        if ((*link)->face == face)
            unlist(link);
        else
            link = &(*link)->next;
    pthread_mutex_unlock(&pending_lock);
}

static struct face_pending *pending_new(MPI_File fh, const struct face_rw *rw,
                                        MPI_Request *request_out)
{
    struct face_pending *pending = mem_calloc(1, sizeof(*pending));

    if (pending == NULL)
        return NULL;
    pending->fh = fh;
    pending->face = face_of(fh);
    pending->verb = rw->verb;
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
        step(pending);
    if (pending->error.code != 0 || list->nruns == 0)
        return;
    if (adio->is_atomic) {
        face_rw_move(adio, pending->verb, list, &pending->bytes,
                     &pending->error);
        return;
    }
    if (__atomic_load_n(&first, __ATOMIC_RELAXED) != NULL)
        adio->driver->plug(adio); /* one that is alone leaves at once */
    adio_start(adio, pending->verb, list->runs, list->nruns, &pending->io,
               &pending->error);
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
    coll_start(adio, pending->verb, pending->list.runs, pending->list.nruns,
               local.code != 0 ? &local : NULL, &pending->op);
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
    return is_collective ? face_rw_all_fail(fh, rw, &error) : face_code(&error);
}

static int start(MPI_File fh, const struct face_rw *rw, start_fn *how,
                 MPI_Request *request_out)
{
    struct face_pending *pending =
        request_out != NULL ? pending_new(fh, rw, request_out) : NULL;
    struct face_file *face = face_of(fh);

    if (pending == NULL)
        return refuse(fh, rw, how == start_all && !face->adio->is_atomic,
                      request_out != NULL);
    pthread_mutex_lock(&face->lock);
    /* Rounds that start later would have no common order on all ranks. */
    face_rw_prepare(face, rw, how == start_all ? UINT64_MAX : GPU_CHUNK_BYTES,
                    &pending->list, &pending->stage, &pending->error);
    how(pending, face->adio);
    face_rw_moved(face, rw, &pending->list, pending->error.code);
    __atomic_add_fetch(&face->npending, 1, __ATOMIC_ACQ_REL);
    pthread_mutex_unlock(&face->lock);
    append(pending);
    return MPI_SUCCESS;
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
