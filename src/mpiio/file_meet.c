/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks that all ranks open a file through Capstan, and aborts the job if not.
 *
 * On a host that lacks the component or the library, or where no cluster is
 * mounted, the MPI's own engine opens the file. ROMIO begins with an
 * MPI_Allreduce, the largest error code. OMPIO begins with a duplicate of the
 * communicator, and so with an MPI_Iallreduce, the largest context id that a rank
 * has free. Each is of one int that is not negative, and neither matches the other.
 *
 * The happy path: we begin with both calls at once, and a negative number. If it
 * comes out, all ranks are here. Ranks that are late are waited for, as in any
 * collective call: no time-out could tell them from others. An attribute of the
 * communicator spares later opens the calls.
 *
 * Beside an engine that begins otherwise, such a job hangs.
 *
 * Possible failure modes are:
 *  - another number comes out of one call, and the other never ends: so the
 *    MPI_Iallreduce is watched from within MPI's progress. The other engine stays
 *    in its open, whose next step waits for us. As no error could get it out of
 *    there, the job is aborted, by a rank that can name one of them: each of ours
 *    sends a message to the next rank, and some do not get one;
 *  - no memory for the attribute on some rank: all forget it.
 */
#include "face.h"

#include "base/clock.h"
#include "base/env.h"
#include "base/log.h"
#include "base/open_mpi.h"

#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { ALL_REMEMBER = -2, ALL_HERE = -1 }; /* and else another engine's */

#define HEAR_MS 5000u   /* a rank that says nothing for so long is not ours */
#define PRINT_US 300000 /* for the launcher to pass that line on */
#define TAG 32767       /* every MPI has it; the job ends anyway */

/* An MPI_Iallreduce under way. */
struct meeting {
    struct meeting *next;
    MPI_Comm comm;
    const char *path;
    enum face_way way;
    MPI_Request request;
    int most;
};

static pthread_mutex_t meetings_lock = PTHREAD_MUTEX_INITIALIZER;
static struct meeting *meetings; /* changed under that lock */

static int keyval(void)
{
    int key;

    pthread_mutex_lock(&face_process.lock);
    if (face_process.meet_keyval == MPI_KEYVAL_INVALID)
        PMPI_Comm_create_keyval(MPI_COMM_DUP_FN, MPI_COMM_NULL_DELETE_FN,
                                &face_process.meet_keyval, NULL);
    key = face_process.meet_keyval;
    pthread_mutex_unlock(&face_process.lock);
    return key;
}

/* Return the enum face_way bits already checked on this communicator. */
static uintptr_t recall(MPI_Comm comm, int key)
{
    void *value = NULL;
    int is_there = 0;

    if (key != MPI_KEYVAL_INVALID)
        PMPI_Comm_get_attr(comm, key, &value, &is_there);
    return is_there ? (uintptr_t)value : 0;
}

static bool remember(MPI_Comm comm, int key, uintptr_t ways)
{
    return key != MPI_KEYVAL_INVALID &&
           PMPI_Comm_set_attr(comm, key, (void *)ways) == MPI_SUCCESS;
}

static bool is_heard(MPI_Request *request, uint64_t for_ms)
{
    const struct timespec pause = {0, 1000000};
    uint64_t until_ns = clock_now(clock_real()) + for_ms * NS_PER_MS;
    int is_done = 0;

    while (PMPI_Test(request, &is_done, MPI_STATUS_IGNORE) == MPI_SUCCESS &&
           !is_done && clock_now(clock_real()) < until_ns)
        nanosleep(&pause, NULL);
    return is_done != 0;
}

static void name_other(MPI_Comm comm, int rank, const char *path,
                       enum face_way way)
{
    const char *mount =
        way == FACE_BY_MOUNT ? "the cluster is not mounted, or " : "";
    const char *comma = way == FACE_BY_MOUNT ? "," : "";

    if (face_process.shell->host != NULL)
        log_error("%s: open: %sOpen MPI does not find Capstan%s on host %s "
                  "(rank %d)",
                  path, mount, comma, face_process.shell->host(comm, rank),
                  rank);
    else
        log_error("%s: open: %sMPI does not find Capstan%s on the host of rank "
                  "%d: all ranks need libcapstan_mpi",
                  path, mount, comma, rank);
}

/*
 * Abort the job, and name a rank that does not use Capstan. All ranks that do
 * use it call this.
 */
[[noreturn]] static void give_up(MPI_Comm comm, const char *path,
                                 enum face_way way)
{
    uint64_t wait_ms = env_number(ENV_TIMEOUT_MS, 2 * HEAR_MS) / 2;
    int size, rank, before;
    MPI_Request heard, said;

    PMPI_Comm_size(comm, &size);
    PMPI_Comm_rank(comm, &rank);
    before = (rank + size - 1) % size;
    if (wait_ms > HEAR_MS)
        wait_ms = HEAR_MS;
    if (PMPI_Irecv(NULL, 0, MPI_BYTE, before, TAG, comm, &heard) ==
            MPI_SUCCESS &&
        PMPI_Isend(NULL, 0, MPI_BYTE, (rank + 1) % size, TAG, comm, &said) ==
            MPI_SUCCESS) {
        if (is_heard(&heard, wait_ms))
            usleep((useconds_t)(wait_ms * 1500)); /* for one that knows more */
        else
            name_other(comm, before, path, way);
    }
    usleep(PRINT_US);
    PMPI_Abort(comm, 1);
    abort();
}

void face_meet_progress(void)
{
    if (__atomic_load_n(&meetings, __ATOMIC_RELAXED) == NULL ||
        pthread_mutex_trylock(&meetings_lock) != 0)
        return;
    for (struct meeting *m = meetings; m != NULL; m = m->next) {
        int is_over = 0;

        PMPI_Request_get_status(m->request, &is_over, MPI_STATUS_IGNORE);
        if (is_over && m->most > ALL_HERE)
            give_up(m->comm, m->path, m->way);
    }
    pthread_mutex_unlock(&meetings_lock);
}

/* Add a pending check to the list of face_meet_progress(), or remove it. */
static void watch(struct meeting *meeting, bool is_watched)
{
    struct meeting **link = &meetings;

    pthread_mutex_lock(&meetings_lock);
    while (*link != NULL && *link != meeting)
        link = &(*link)->next;
    *link = is_watched ? meeting : meeting->next;
    pthread_mutex_unlock(&meetings_lock);
}

void face_meet(MPI_Comm comm, const char *path, enum face_way way)
{
    struct meeting meeting = {.comm = comm, .path = path, .way = way};
    int key = keyval(), ours = ALL_HERE, most = ALL_HERE, size;
    uintptr_t known = recall(comm, key);
    bool is_watched;

    PMPI_Comm_size(comm, &size);
    if (size == 1 || (known & way) != 0)
        return;
    if (way != FACE_BY_MOUNT && remember(comm, key, known | way))
        ours = ALL_REMEMBER;
    is_watched = open_mpi_is_loaded() &&
                 PMPI_Iallreduce(&ours, &meeting.most, 1, MPI_INT, MPI_MAX,
                                 comm, &meeting.request) == MPI_SUCCESS;
    if (is_watched) {
        watch(&meeting, true);
        face_process.shell->wake();
    }
    PMPI_Allreduce(&ours, &most, 1, MPI_INT, MPI_MAX, comm);
    if (is_watched)
        watch(&meeting, false);
    if (most > ALL_HERE)
        give_up(comm, path, way);
    if (is_watched)
        PMPI_Wait(&meeting.request, MPI_STATUS_IGNORE);
    if (most == ALL_HERE && recall(comm, key) != 0 && way != FACE_BY_MOUNT)
        PMPI_Comm_delete_attr(comm, key);
}
