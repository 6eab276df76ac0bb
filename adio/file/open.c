/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files, opened and closed by all ranks together.
 *
 * Open, in three collective calls:
 *
 *   1. all ranks say whether they can take part, which access mode and cluster
 *      they mean, and which communicators they have left (comms.h);
 *   2. rank 0 tells its hints, and how it went where it opens the file first:
 * so a directory sees one create and MPI_MODE_EXCL one winner, and a pipe,
 *      whose open may wait for its other end, is opened in turn;
 *   3. the others take rank 0's handle, if the driver has one, or else open the
 *      name. All agree on how it went, and on the inode. If a rename has come
 *      between their opens, they begin again at 2.
 *
 * The first file on a communicator makes a duplicate of it, and what the
 * collective engine needs.
 *
 * Close: one Allreduce tells whether anybody wrote, and is the barrier after
 * which no rank still moves data; what was written is flushed, by rank 0 alone
 * where that is enough; the driver's file is closed; rank 0 deletes it if the
 * access mode says so, unless the name has become another file's.
 *
 * Possible failure modes are: any rank cannot open: those that could close
 * again, and a file that rank 0 created stays; access modes or releases differ,
 * or hosts name different clusters: -ENOTUNIQ, and nothing was opened;
 * a flush fails: the file is closed all the same and all ranks say so.
 */
#include "adio/file/file.h"

#include "adio/coll/coll.h"
#include "adio/common/mpi_wait.h"
#include "adio/common/pointer.h"
#include "adio/common/view.h"
#include "adio/file/comms.h"
#include "base/mem.h"
#include "base/release.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define OPEN_TRIES 100
/* Counts changes to what ranks tell each other, since builds between two releases have
 * the older one's number. */
#define REVISION 1u
#define AMODE_BITS 24

enum { DIRTY = 1, POINTER_USED = 2, FAILED = 4 }; /* what ranks tell each other */

/* What each rank says first; the largest of each word counts. A value differs
 * if its largest is not the complement of the largest complement. */
enum {
    WORD_FAILING, /* the larger, the lower the rank; 0: it did not fail */
    WORD_AMODE,   /* below REVISION and the release */
    WORD_AMODE_NOT,
    WORD_PLACE,
    WORD_PLACE_NOT,
    WORD_SLOTS,
    WORDS = WORD_SLOTS + COMMS_KEPT,
};

/* What rank 0 says then. */
struct opening {
    struct adio_hints hints;
    struct pointer_start pointer;
    uint64_t pipe;
    struct adio_handle handle;
    struct adio_error error;
};

static unsigned open_flags(int amode)
{
    unsigned flags = 0;

    if ((amode & (MPI_MODE_RDONLY | MPI_MODE_RDWR)) != 0)
        flags |= ADIO_READ;
    if ((amode & (MPI_MODE_WRONLY | MPI_MODE_RDWR)) != 0)
        flags |= ADIO_WRITE;
    if ((amode & MPI_MODE_CREATE) == 0)
        return flags; /* MPI_MODE_EXCL speaks of files that are created */
    flags |= ADIO_CREATE;
    if ((amode & MPI_MODE_EXCL) != 0)
        flags |= ADIO_EXCL;
    return flags;
}

/* All but the communicator, which only a successful duplicate has. */
static void file_free(struct adio_file *file)
{
    if (file == NULL)
        return;
    view_destroy(&file->view);
    free(file->path);
    free(file->display);
    free(file);
}

static struct adio_file *file_new(const struct adio_driver *driver,
                                  const char *display, const char *path,
                                  struct adio_error *error)
{
    struct adio_file *file = mem_calloc(1, sizeof(*file));

    if (file == NULL)
        goto err;
    file->driver = driver;
    file->path = mem_strdup(path);
    file->display = mem_strdup(display);
    if (file->path == NULL || file->display == NULL ||
        view_create_bytes(&file->view) != 0)
        goto err;
    return file;

err:
    file_free(file);
    adio_error_set(error, -ENOMEM, "%s: open", display);
    return NULL;
}

/* Say how this rank's place differs from rank 0's, if it does. */
static void name_places(MPI_Comm comm, const char *display,
                        const struct adio_place *place,
                        struct adio_error *error)
{
    struct {
        struct adio_place place;
        char host[64];
    } mine = {.place = *place}, first;
    int rank;

    if (gethostname(mine.host, sizeof(mine.host) - 1) != 0)
        snprintf(mine.host, sizeof(mine.host), "?");
    first = mine;
    PMPI_Comm_rank(comm, &rank);
    PMPI_Bcast(&first, (int)sizeof(first), MPI_BYTE, 0, comm);
    if (first.place.digest != place->digest)
        adio_error_set(error, -ENOTUNIQ,
                       "%s: ranks would open different files: rank 0 (%s) in "
                       "%s, rank %d (%s) in %s. With `capstan run`, put mpirun "
                       "after its `--`",
                       display, first.host, first.place.text, rank, mine.host,
                       place->text);
    adio_agree(comm, error);
}

static void name_releases(const char *display, uint32_t oldest, uint32_t newest,
                          struct adio_error *error)
{
    char texts[2][RELEASE_TEXT_MAX];

    adio_error_set(
        error, -ENOTUNIQ,
        "%s: the ranks run different releases of Capstan, %s and %s: "
        "give all hosts of a job the same",
        display, release_text(oldest, texts[0]),
        oldest == newest ? "a later build" : release_text(newest, texts[1]));
}

/* May the file be opened? @return the error's code, the same on all ranks. */
static int meet(MPI_Comm comm, const char *display, int amode,
                const struct adio_place *place, struct comms_slot **slot_out,
                struct adio_error *error)
{
    uint64_t mode = (uint64_t)release_number() << 32 | REVISION << AMODE_BITS |
                    ((uint32_t)amode & ((1u << AMODE_BITS) - 1));
    uint64_t mine[WORDS] = {[WORD_AMODE] = mode,
                            [WORD_AMODE_NOT] = ~mode,
                            [WORD_PLACE] = place->digest,
                            [WORD_PLACE_NOT] = ~place->digest};
    uint64_t most[WORDS];
    struct comms_offer offer;
    int rank, size;

    PMPI_Comm_rank(comm, &rank);
    PMPI_Comm_size(comm, &size);
    if (error->code != 0)
        mine[WORD_FAILING] = (unsigned)(size - rank);
    comms_offer(comm, &offer);
    memcpy(&mine[WORD_SLOTS], offer.states, sizeof(offer.states));
    if (ADIO_WAIT(PMPI_Allreduce(mine, most, WORDS, MPI_UINT64_T, MPI_MAX,
                                 comm)) != MPI_SUCCESS)
        adio_error_set(error, -EIO, "%s: open: ranks cannot meet", display);
    else if (most[WORD_FAILING] != 0)
        PMPI_Bcast(error, (int)sizeof(*error), MPI_BYTE,
                   size - (int)most[WORD_FAILING], comm);
    else if ((most[WORD_AMODE] ^ ~most[WORD_AMODE_NOT]) >> AMODE_BITS != 0)
        name_releases(display, (uint32_t)(~most[WORD_AMODE_NOT] >> 32),
                      (uint32_t)(most[WORD_AMODE] >> 32), error);
    else if (most[WORD_AMODE] != ~most[WORD_AMODE_NOT])
        adio_error_set(error, -ENOTUNIQ, "%s: access mode differs by rank",
                       display);
    else if (most[WORD_PLACE] != ~most[WORD_PLACE_NOT])
        name_places(comm, display, place, error);
    *slot_out =
        comms_accept(&offer, error->code == 0 ? &most[WORD_SLOTS] : NULL);
    return error->code;
}

/* Copy a communicator without the program's attributes. The program's error handler
 * would abort the job if the MPI has none left. @return MPI_COMM_NULL then. */
static MPI_Comm duplicate(MPI_Comm comm)
{
    MPI_Errhandler handler;
    MPI_Group group;
    MPI_Comm copy;

    PMPI_Comm_get_errhandler(comm, &handler);
    if (handler != MPI_ERRORS_RETURN) /* another thread's open may have set that */
        PMPI_Comm_set_errhandler(comm, MPI_ERRORS_RETURN);
    PMPI_Comm_group(comm, &group);
    if (ADIO_WAIT(PMPI_Comm_create(comm, group, &copy)) != MPI_SUCCESS)
        copy = MPI_COMM_NULL;
    PMPI_Group_free(&group);
    if (handler != MPI_ERRORS_RETURN)
        PMPI_Comm_set_errhandler(comm, handler);
    PMPI_Errhandler_free(&handler);
    return copy;
}

/* Take the communicator of an earlier file, or a new one. */
static int join(struct adio_file *file, MPI_Comm comm)
{
    if (file->slot != NULL && file->slot->comm != MPI_COMM_NULL) {
        file->comm = file->slot->comm;
        file->coll = file->slot->coll;
    } else {
        file->comm = duplicate(comm);
    }
    if (file->comm == MPI_COMM_NULL)
        return -ENOMEM;
    PMPI_Comm_set_errhandler(file->comm, MPI_ERRORS_RETURN);
    PMPI_Comm_rank(file->comm, &file->rank);
    PMPI_Comm_size(file->comm, &file->size);
    return 0;
}

/* Leave the communicator to another file, or free it. */
static void leave(struct adio_file *file)
{
    if (file->slot != NULL && file->coll != NULL) {
        coll_rest(file);
        comms_return(file->slot, file->comm, file->coll);
        return;
    }
    coll_forget(file);
    if (file->comm != MPI_COMM_NULL)
        PMPI_Comm_free(&file->comm);
    if (file->slot != NULL)
        comms_return(file->slot, MPI_COMM_NULL, NULL);
}

static void open_here(struct adio_file *file, unsigned flags,
                      const struct adio_handle *handle, struct adio_error *error)
{
    struct adio_create create = {
        .striping_unit = file->hints.striping_unit,
        .striping_factor = file->hints.striping_factor,
        .handle = handle,
        .is_lazy = !coll_is_leader(file),
    };

    file->is_open =
        file->driver->open(file, file->path, flags, &create, error) == 0;
}

/* True if the other ranks take rank 0's handle. */
static bool is_shared(const struct adio_file *file)
{
    return file->driver->share != NULL && file->size > 1;
}

/* As adio_agree(), but each node agrees first. */
static int agree(struct adio_file *file, struct adio_error *error_inout)
{
    uint64_t any = error_inout->code != 0;

    coll_or(file, &any, 1);
    return any ? adio_agree(file->comm, error_inout) : 0;
}

/* Rank 0 opens first what may have to be created or unsealed, is opened in turn,
 * or whose size or handle others have to know. */
static void open_first(struct adio_file *file, unsigned flags,
                       struct opening *opening)
{
    bool is_unsealing = file->hints.is_unsealing && (flags & ADIO_WRITE) != 0;
    bool is_first =
        is_unsealing || is_shared(file) || (flags & ADIO_CREATE) != 0 ||
        (file->amode & (MPI_MODE_SEQUENTIAL | MPI_MODE_APPEND)) != 0;

    if (is_first)
        open_here(file, flags | (is_unsealing ? ADIO_UNSEAL : 0), NULL,
                  &opening->error);
    if (opening->error.code == 0 && is_shared(file))
        file->driver->share(file, &opening->handle);
    if (opening->error.code == 0)
        pointer_choose(file, &opening->pointer, &opening->error);
    opening->hints = file->hints;
    opening->pipe = file->pipe;
}

/* All know that some rank failed. If others did not, say on which host it was:
 * a file system may not be mounted there.
 * @param error  of this rank; then the same on all. */
static int name_host(struct adio_file *file, struct adio_error *error)
{
    size_t used = strlen(error->text);
    int is_open = file->is_open, any = 0;
    char host[64] = "";

    PMPI_Allreduce(&is_open, &any, 1, MPI_INT, MPI_MAX, file->comm);
    if (any && error->code != 0 && gethostname(host, sizeof(host) - 1) == 0)
        snprintf(error->text + used, sizeof(error->text) - used,
                 " (on host %s; other ranks have opened it)", host);
    return adio_agree(file->comm, error);
}

/* Find the nodes at a communicator's first file, and let their leaders connect
 * side by side. */
static int prepare_first(struct adio_file *file)
{
    adio_share_hints(file);
    if (coll_prepare(file) != 0)
        return -ENOMEM;
    if (file->driver->connect != NULL && coll_is_leader(file))
        file->driver->connect(file->path);
    return 0;
}

/* Ranks have opened different inodes. True if the name was replaced meanwhile;
 * otherwise hosts have files of their own, or number the same one differently. */
static bool has_raced(struct adio_file *file)
{
    uint64_t any = file->driver->resolve(file) != file->inode;

    coll_or(file, &any, 1);
    return any;
}

/* @param has_raced_out  set on success: the ranks have different versions. */
static int agree_on_inode(struct adio_file *file, bool *has_raced_out,
                          struct adio_error *error)
{
    uint64_t any[] = {error->code != 0, file->inode, ~file->inode};

    coll_or(file, any, 3);
    if (any[0])
        return name_host(file, error);
    *has_raced_out = any[1] != ~any[2] &&
                     (file->amode & MPI_MODE_SEQUENTIAL) == 0 && has_raced(file);
    return 0;
}

static int open_once(struct adio_file *file, unsigned flags,
                     bool *has_raced_out, struct adio_error *error)
{
    struct opening opening = {0};

    if (file->rank == 0)
        open_first(file, flags, &opening);
    ADIO_WAIT(
        PMPI_Bcast(&opening, (int)sizeof(opening), MPI_BYTE, 0, file->comm));
    *error = opening.error;
    if (error->code != 0)
        return error->code;
    file->hints = opening.hints;
    file->pipe = opening.pipe;
    if (coll_prepare(file) != 0) {
        adio_error_set(error, -ENOMEM, "%s: open", file->display);
        return error->code;
    }
    pointer_open(file, &opening.pointer, coll_shared_words(file));
    if (!file->is_open)
        open_here(file, flags & ~(unsigned)(ADIO_CREATE | ADIO_EXCL),
                  is_shared(file) ? &opening.handle : NULL, error);
    return agree_on_inode(file, has_raced_out, error);
}

static int open_together(struct adio_file *file, struct adio_error *error)
{
    struct adio_error ignored;
    bool must_repeat = false;

    if (file->coll == NULL && ADIO_WAIT(prepare_first(file)) != 0)
        return adio_error_set(error, -ENOMEM, "%s: open: memory or communicators",
                              file->display);
    for (int i = 0; i < OPEN_TRIES; i++) {
        int rc = open_once(file, open_flags(file->amode), &must_repeat, error);

        if (rc != 0 || !must_repeat)
            return rc;
        file->driver->close(file, &ignored);
        file->is_open = false;
    }
    return adio_error_set(error, -ESTALE,
                          "%s: open: replaced %d times while the ranks opened it",
                          file->display, OPEN_TRIES);
}

int adio_open(const struct adio_driver *driver, MPI_Comm comm,
              const char *display, const char *path, int amode,
              const struct adio_hints *hints, struct adio_file **file_out,
              struct adio_error *error)
{
    struct adio_place place = {.text = "a local file system"};
    struct adio_error ignored = {0};
    struct comms_slot *slot;
    struct adio_file *file = NULL;

    if (error->code == 0)
        file = file_new(driver, display, path, error);
    if (file != NULL)
        driver->prepare(path, &place, error);
    if (meet(comm, display, amode, &place, &slot, error) != 0)
        goto err_file;
    file->amode = amode;
    file->hints = *hints;
    file->slot = slot;
    if (join(file, comm) != 0) {
        adio_error_set(error, -EMFILE, "%s: open: the MPI has no communicator left",
                       display);
        goto err_comm;
    }
    if (open_together(file, error) != 0)
        goto err_comm;
    if ((driver->features & ADIO_FEATURE_SHARED_POINTER) == 0)
        pointer_window_open(file);
    *file_out = file;
    return 0;

err_comm:
    if (file->is_open)
        driver->close(file, &ignored);
    leave(file);
err_file:
    file_free(file);
    return error->code;
}

void adio_share_hints(struct adio_file *file)
{
    ADIO_WAIT(PMPI_Bcast(&file->hints, (int)sizeof(file->hints), MPI_BYTE, 0,
                         file->comm));
}

static bool flushes_for_all(const struct adio_file *file)
{
    return (file->driver->features & ADIO_FEATURE_FLUSH_ALL) != 0;
}

void adio_forget_written(struct adio_file *file)
{
    struct adio_written written = {{0}};

    if (file->rank != 0 && flushes_for_all(file))
        file->driver->written(file, &written);
}

/* Rank 0 flushes for all, and learns what they wrote. */
static void gather_written(struct adio_file *file)
{
    struct adio_written all = {{0}};

    if (!flushes_for_all(file) || file->size == 1)
        return;
    file->driver->written(file, &all);
    coll_or(file, all.word, ADIO_WRITTEN_WORDS);
    if (file->rank == 0)
        file->driver->written_by(file, &all);
}

int adio_sync(struct adio_file *file, struct adio_error *error)
{
    uint64_t any = (file->is_dirty ? DIRTY : 0) |
                   (file->pointer.is_used ? POINTER_USED : 0) |
                   (error->code != 0 ? FAILED : 0);
    struct adio_error flushed = {0};

    coll_or(file, &any, 1);
    file->pointer.is_used = (any & POINTER_USED) != 0;
    if ((any & DIRTY) == 0)
        return (any & FAILED) != 0 ? adio_agree(file->comm, error) : 0;
    gather_written(file);
    if (file->rank == 0 || !flushes_for_all(file))
        file->driver->flush(file, &flushed);
    file->is_dirty = agree(file, &flushed) != 0;
    if ((any & FAILED) != 0)
        return adio_agree(file->comm, error);
    *error = flushed;
    return error->code;
}

/* A close that only reads can fail on a rank alone: nothing was lost. */
static bool must_agree(const struct adio_file *file)
{
    return (file->amode & (MPI_MODE_RDONLY | MPI_MODE_DELETE_ON_CLOSE)) !=
           MPI_MODE_RDONLY;
}

/* True if the path leads to another file than the one that is open. */
static bool is_replaced(struct adio_file *file)
{
    uint64_t named = file->inode != 0 ? file->driver->resolve(file) : 0;

    return named != 0 && named != file->inode;
}

int adio_close(struct adio_file **file_p, struct adio_error *error)
{
    struct adio_file *file = *file_p;
    struct adio_error later = {0};

    *file_p = NULL;
    if (file->driver->end_writes != NULL)
        file->driver->end_writes(file);
    adio_sync(file, error);
    pointer_close(file);
    if (file->driver->close(file, &later) != 0 && error->code == 0)
        *error = later;
    if ((file->amode & MPI_MODE_DELETE_ON_CLOSE) != 0) {
        ADIO_WAIT(PMPI_Barrier(file->comm));
        if (file->rank == 0 && !is_replaced(file) &&
            file->driver->delete (file->path, &later) != 0 && error->code == 0)
            *error = later;
    }
    if (must_agree(file))
        agree(file, error);
    leave(file);
    file_free(file);
    return error->code;
}

void adio_abandon(struct adio_file **file_p, struct adio_error *error)
{
    struct adio_file *file = *file_p;
    struct adio_error later = {0};

    *file_p = NULL;
    error->code = 0;
    if (file->is_dirty)
        file->driver->flush(file, error);
    if (file->driver->close(file, &later) != 0 && error->code == 0)
        *error = later;
    file_free(file);
}
