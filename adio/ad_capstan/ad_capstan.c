/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The driver of capstan: paths, over include/capstan only.
 *
 * The happy path: the first file opened in a process opens a session, all files
 * of a cluster share it, and it stays until finalize(), since finding a fabric
 * takes longer than reading many a file. Lists of runs go to the library as they
 * are. A path of the machine that lies on a mount is one in the cluster that is
 * mounted there. Rank 0 opens a file by its name, and its session keeps the inode.
 * The others take its handle. A rank that leaves its bytes to its node's leaders
 * opens neither session nor file until it needs them.
 *
 * Possible failure modes are the library's: its code and its text, which names
 * path, server and cause, become the adio error.
 */
#include "adio/ad_capstan/priv.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/env.h"
#include "base/own_xattrs.h"

#include <capstan/commit.h>
#include <capstan/cluster.h>
#include <capstan/namespace.h>
#include <capstan/place.h>
#include <capstan/tier.h>
#include <capstan/unsynced.h>

#include <assert.h>
#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/xattr.h>
#include <unistd.h>

#define LISTED_PIECE 4096 /* a server reads its devices in units of this */
#define REMOTE_PIECE 64   /* read in a list it costs less than a second hop */
#define LARGE_PIECE (32u << 10) /* moved alone it costs less than passed on */

typedef int find_fn(const char *path, struct capstan_place *place_out);

/* The path for which the driver for mounts was last chosen. It is too large for the
 * static thread-local storage that a loaded component may have. */
static struct {
    pthread_mutex_t lock;
    char path[PATH_MAX];
    struct capstan_place place;
    bool is_unused; /* no open has followed the choice yet */
} chosen = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* For the steps of an open that need only the cluster. A search reads the mount table,
 * and asks the mount for each name. */
static int find_chosen(const char *path, struct capstan_place *place_out)
{
    bool is_chosen;

    pthread_mutex_lock(&chosen.lock);
    if ((is_chosen = strcmp(path, chosen.path) == 0))
        *place_out = chosen.place;
    pthread_mutex_unlock(&chosen.lock);
    return is_chosen ? 0 : capstan_place_find(path, place_out);
}

/* For an open by name. Only the first one after the choice may rely on it. */
static int find_once(const char *path, struct capstan_place *place_out)
{
    bool is_unused;

    pthread_mutex_lock(&chosen.lock);
    is_unused = chosen.is_unused;
    chosen.is_unused = false;
    pthread_mutex_unlock(&chosen.lock);
    return (is_unused ? find_chosen : capstan_place_find)(path, place_out);
}

/* Where a path lies. @param find  for paths of the machine; NULL: it is one of
 *  the cluster. */
static int place_of(find_fn *find, const char *path,
                    struct capstan_place *place_out, struct adio_error *error)
{
    int rc = -ENAMETOOLONG;

    place_out->cluster_file[0] = '\0';
    if (find != NULL)
        rc = find(path, place_out);
    else if (strlen(path) < sizeof(place_out->path))
        rc = 0;
    if (rc == 0 && find == NULL)
        memcpy(place_out->path, path, strlen(path) + 1);
    if (rc != 0)
        adio_error_set(error, rc, "%s", path);
    return rc;
}

static int prepare_at(find_fn *find, const char *path,
                      struct adio_place *place_out, struct adio_error *error)
{
    struct capstan_cluster cluster;
    struct capstan_place place;
    int rc = place_of(find, path, &place, error);

    if (rc != 0)
        return rc;
    adc_enter();
    rc = adc_identify(path, place.cluster_file, &cluster, error);
    if (rc == 0) {
        place_out->digest = cluster.digest;
        snprintf(place_out->text, sizeof(place_out->text), "%s", cluster.text);
    }
    adc_leave();
    return rc;
}

static int ad_prepare(const char *path, struct adio_place *place_out,
                      struct adio_error *error)
{
    return prepare_at(NULL, path, place_out, error);
}

static int ad_prepare_mounted(const char *path, struct adio_place *place_out,
                              struct adio_error *error)
{
    return prepare_at(find_chosen, path, place_out, error);
}

static void connect_at(find_fn *find, const char *path)
{
    struct capstan_session *session;
    struct adio_error ignored;
    struct capstan_place place;

    if (place_of(find, path, &place, &ignored) != 0)
        return;
    adc_enter();
    adc_session_need(path, place.cluster_file, &session, &ignored);
    adc_leave();
}

static void ad_connect(const char *path)
{
    connect_at(NULL, path);
}

static void ad_connect_mounted(const char *path)
{
    connect_at(find_chosen, path);
}

/* Only an MPI_File of one rank gets bytes with its open. A collective, or a gather of
 * many files, would fetch them again. */
static unsigned open_flags(unsigned flags, bool is_alone)
{
    static const struct {
        unsigned adio;
        unsigned capstan;
    } map[] = {
        {ADIO_READ, CAPSTAN_OPEN_READ},
        {ADIO_WRITE, CAPSTAN_OPEN_WRITE},
        {ADIO_CREATE, CAPSTAN_OPEN_CREATE},
        {ADIO_EXCL, CAPSTAN_OPEN_EXCL},
        {ADIO_UNSEAL, CAPSTAN_OPEN_UNSEAL},
    };
    unsigned out = CAPSTAN_OPEN_NOSYNC; /* ad_flush() comes before ad_close() */
    size_t i;

    for (i = 0; i < sizeof(map) / sizeof(map[0]); i++)
        if (flags & map[i].adio)
            out |= map[i].capstan;
    if (flags == ADIO_READ)
        out |= is_alone ? CAPSTAN_OPEN_AHEAD : CAPSTAN_OPEN_PIECES;
    return out;
}

/* A hint is advice: what the library would refuse is brought into range. */
static struct capstan_layout layout_of(const struct adio_create *create)
{
    const uint32_t unit = 4096, unit_max = 1u << 30;
    struct capstan_layout layout = {0, 0, 0};
    uint32_t size;

    if (create == NULL)
        return layout;
    size = create->striping_unit;
    if (size > unit_max)
        size = unit_max;
    layout.stripe_size = (size + unit - 1) / unit * unit;
    layout.width = create->striping_factor > UINT16_MAX
                       ? UINT16_MAX
                       : (uint16_t)create->striping_factor;
    layout.mode = create->mode;
    return layout;
}

static int open_at(struct adc_opened *opened, const struct capstan_place *place,
                   const char *path, unsigned flags,
                   const struct capstan_layout *layout,
                   struct adio_error *error)
{
    int rc;

    adc_enter();
    opened->forks = adc_forks();
    rc = adc_session_need(path, place->cluster_file, &opened->session, error);
    if (rc == 0 && opened->is_save)
        opened->session =
            adc_session_for_saves(opened->session, place->cluster_file);
    if (rc == 0) {
        rc = capstan_file_open(opened->session, place->path, flags, layout,
                               &opened->file);
        if (rc != 0)
            adc_fail_in(opened->session, path, rc, error);
    }
    adc_leave();
    return rc;
}

static_assert(sizeof(struct adc_handle) <= sizeof(struct adio_handle), "room");

static void ad_share(struct adio_file *file, struct adio_handle *handle_out)
{
    const struct adc_opened *opened = file->driver_data;
    struct adc_handle handle = {.name = opened->name, .inode = file->inode};
    struct capstan_file_layout layout;

    adc_enter();
    capstan_file_handle(opened->file, &handle.file);
    capstan_file_layout(opened->file, &layout);
    adc_leave();
    handle.stripe_size = layout.stripe_size;
    handle.width = layout.width;
    memcpy(handle_out, &handle, sizeof(handle));
}

/* Keep rank 0's handle, if the same user has named the same path.
 * @return false: this rank must open the file itself. */
static bool defer(struct adc_opened *opened, const struct capstan_place *place,
                  const struct adio_create *create)
{
    struct adc_handle handle;

    opened->name = (uint64_t)geteuid() << 32 |
                   crc32c(0, place->path, strlen(place->path));
    if (create == NULL || create->handle == NULL)
        return false;
    memcpy(&handle, create->handle, sizeof(handle));
    if (handle.name == opened->name)
        opened->deferred = mem_calloc(1, sizeof(*opened->deferred));
    if (opened->deferred == NULL)
        return false;
    *opened->deferred = (struct adc_deferred){handle, *place};
    opened->forks = adc_forks();
    return true;
}

/* Servers do not know that a mount is read-only. @return 0 or -EROFS. */
static int check_writable(const struct capstan_place *place, const char *path,
                          struct adio_error *error)
{
    char copy[PATH_MAX];

    if (place->cluster_file[0] == '\0' || access(path, W_OK) == 0)
        return 0;
    snprintf(copy, sizeof(copy), "%s", path);
    if ((errno == ENOENT && access(dirname(copy), W_OK) == 0) || errno != EROFS)
        return 0;
    return adio_error_set(error, -EROFS, "%s", path);
}

/* Makes this node's mount drop what it has cached of the file. An open would do
 * that too, but its close would end the program's fcntl(2) locks. */
static void refresh_mount(const struct adio_file *file)
{
    const struct adc_opened *opened = file->driver_data;

    if (opened->mount_path != NULL)
        getxattr(opened->mount_path, OWN_XATTR_REFRESH, NULL, 0);
}

static void forget(struct adio_file *file)
{
    struct adc_opened *opened = file->driver_data;

    file->driver_data = NULL;
    free(opened->deferred);
    free(opened->mount_path);
    free(opened->commit_path);
    free(opened);
}

static int open_any(find_fn *find, struct adio_file *file, const char *path,
                    unsigned flags, const struct adio_create *create,
                    struct adio_error *error)
{
    struct capstan_layout layout = layout_of(create);
    struct adc_opened *opened = mem_calloc(1, sizeof(*opened));
    struct capstan_place place;
    int rc;

    if (opened == NULL)
        return adio_error_set(error, -ENOMEM, "%s: open", path);
    opened->is_save = (flags & ADIO_WRITE) && syscall(SYS_gettid) != getpid();
    opened->rewrite =
        (flags & ADIO_WRITE) ? ADC_REWRITE_POSSIBLE : ADC_REWRITE_NONE;
    rc = place_of(find, path, &place, error);
    if (rc == 0 && (flags & ADIO_WRITE))
        rc = check_writable(&place, path, error);
    if (rc == 0 && !defer(opened, &place, create))
        rc = open_at(opened, &place, path,
                     open_flags(flags, file->size == 1 && create != NULL),
                     &layout, error);
    if (rc == 0 && (flags & ADIO_WRITE) && place.cluster_file[0] != '\0')
        opened->mount_path = realpath(path, NULL);
    if (rc == 0 && (flags & ADIO_WRITE) && file->hints.is_committing && file->rank == 0)
        opened->commit_path = strdup(place.path);
    if (rc != 0) {
        free(opened);
        return rc;
    }
    file->driver_data = opened;
    file->inode = opened->deferred != NULL ? opened->deferred->handle.inode
                                           : capstan_file_ino(opened->file);
    if (opened->deferred == NULL || create->is_lazy)
        return 0;
    rc = adc_enter_file(file, COLL_READ, error);
    if (rc == 0)
        adc_leave();
    else
        forget(file);
    return rc;
}

static int ad_open(struct adio_file *file, const char *path, unsigned flags,
                   const struct adio_create *create, struct adio_error *error)
{
    return open_any(NULL, file, path, flags, create, error);
}

static int ad_open_mounted(struct adio_file *file, const char *path,
                           unsigned flags, const struct adio_create *create,
                           struct adio_error *error)
{
    bool has_handle = create != NULL && create->handle != NULL;

    return open_any(has_handle ? find_chosen : find_once, file, path, flags,
                    create, error);
}

static int ad_open_many(struct multifile_file *const *files, size_t count,
                        size_t *failed_out, struct adio_error *error)
{
    return adc_open_many("", files, count, failed_out, error);
}

/* The cluster of the job's view. It is set once, under the lock of `chosen`. */
static char viewed_cluster[CAPSTAN_PLACE_MAX];

static int ad_open_many_viewed(struct multifile_file *const *files,
                               size_t count, size_t *failed_out,
                               struct adio_error *error)
{
    return adc_open_many(viewed_cluster, files, count, failed_out, error);
}

static int ad_close(struct adio_file *file, struct adio_error *error)
{
    struct adc_opened *opened = file->driver_data;
    int rc;

    adc_enter();
    if (!adc_is_inherited(file))
        adc_rewrite_end(file);
    rc = adc_is_deferred(file) ? 0 : capstan_file_close(&opened->file);
    if (rc == 0 && opened->commit_path != NULL && !adc_is_deferred(file) &&
        !adc_is_inherited(file))
        capstan_commit(opened->session, opened->commit_path, CAPSTAN_COMMIT_SOON, NULL);
    rc = adc_leave_with(file, adc_is_inherited(file) ? 0 : rc, error);
    forget(file);
    return rc;
}

static int delete_at(find_fn *find, const char *path, struct adio_error *error)
{
    struct capstan_session *session;
    struct capstan_place place;
    int rc = place_of(find, path, &place, error);

    if (rc == 0)
        rc = check_writable(&place, path, error);
    if (rc != 0)
        return rc;
    adc_enter();
    rc = adc_session_need(path, place.cluster_file, &session, error);
    if (rc == 0) {
        rc = capstan_unlink(session, place.path);
        if (rc != 0)
            adc_fail_in(session, path, rc, error);
    }
    adc_leave();
    return rc;
}

static int ad_delete(const char *path, struct adio_error *error)
{
    return delete_at(NULL, path, error);
}

/* A file that was opened by a link from elsewhere, to be deleted when it is
 * closed, loses that link. */
static int ad_delete_mounted(const char *path, struct adio_error *error)
{
    struct capstan_place place;

    return capstan_place_find_name(path, &place) == -ENOENT
               ? ad_posix()->delete(path, error)
               : delete_at(capstan_place_find_name, path, error);
}

/* Find a path's inode, and have it fetched if it `is_wanted`. @return 0: none. */
static uint64_t resolve_at(find_fn *find, const char *path, bool is_wanted)
{
    struct adio_error ignored = {0};
    struct capstan_session *session;
    struct capstan_place place;
    uint64_t ino = 0;

    if (place_of(find, path, &place, &ignored) != 0)
        return 0;
    adc_enter();
    if (adc_session_need(path, place.cluster_file, &session, &ignored) == 0 &&
        capstan_resolve(session, place.path, 0, &ino) == 0 && is_wanted)
        capstan_want(session, ino, 0);
    adc_leave();
    return ino;
}

static uint64_t ad_resolve(struct adio_file *file)
{
    return resolve_at(file->driver->open == ad_open ? NULL : capstan_place_find,
                      file->path, false);
}

/* Advice: a read reports what fails. */
static void ad_prefetch(const char *path)
{
    resolve_at(NULL, path, true);
}

static void ad_prefetch_mounted(const char *path)
{
    resolve_at(capstan_place_find, path, true);
}

static int ad_get_size(struct adio_file *file, uint64_t *size_out,
                       struct adio_error *error)
{
    int rc;

    if (adc_enter_file(file, COLL_READ, error) != 0)
        return error->code;
    rc = capstan_file_size(adc_file(file), size_out);
    if (rc == 0 && *size_out == 0)
        adc_rewrite_found_empty(file);
    return adc_leave_with(file, rc, error);
}

static int ad_resize(struct adio_file *file, uint64_t size,
                     struct adio_error *error)
{
    int rc;

    if (adc_enter_file(file, COLL_WRITE, error) != 0)
        return error->code;
    rc = size == 0 ? adc_rewrite_begin(file) : 0;
    if (rc == 0)
        rc = capstan_file_truncate(adc_file(file), size);
    return adc_leave_with(file, rc, error);
}

static int ad_allocate(struct adio_file *file, uint64_t size,
                       struct adio_error *error)
{
    if (adc_enter_file(file, COLL_WRITE, error) != 0)
        return error->code;
    return adc_leave_with(
        file, capstan_file_allocate(adc_file(file), 0, size, 0), error);
}

static int ad_flush(struct adio_file *file, struct adio_error *error)
{
    int rc;

    adc_enter();
    rc = adc_is_deferred(file) ? 0 : adc_sync(file);
    adc_leave_with(file, rc, error);
    refresh_mount(file);
    return rc;
}

static_assert(ADIO_WRITTEN_WORDS == CAPSTAN_UNSYNCED_WORDS, "word for word");

static void ad_written(struct adio_file *file, struct adio_written *written_out)
{
    adc_enter();
    if (!adc_is_deferred(file))
        capstan_unsynced_take(adc_file(file), written_out->word);
    adc_leave();
    if (file->rank != 0) /* rank 0 does it in ad_flush() */
        refresh_mount(file);
}

static void ad_written_by(struct adio_file *file,
                          const struct adio_written *written)
{
    adc_enter();
    capstan_unsynced_add(adc_file(file), written->word);
    adc_leave();
}

static void ad_layout(struct adio_file *file, struct adio_layout *layout_out)
{
    const struct adc_opened *opened = file->driver_data;
    struct capstan_file_layout layout;

    adc_enter();
    if (adc_is_deferred(file)) {
        layout.stripe_size = opened->deferred->handle.stripe_size;
        layout.width = (uint16_t)opened->deferred->handle.width;
    } else {
        capstan_file_layout(opened->file, &layout);
    }
    adc_leave();
    layout_out->stripe_size = layout.stripe_size;
    layout_out->width = layout.width;
    layout_out->listed_piece = LISTED_PIECE;
    layout_out->remote_piece = REMOTE_PIECE;
    layout_out->large_piece = LARGE_PIECE;
}

static void ad_traffic(struct adio_file *file, struct adio_traffic *traffic_out)
{
    struct capstan_file_traffic traffic = {0};

    adc_enter();
    if (!adc_is_deferred(file))
        capstan_file_traffic(adc_file(file), &traffic);
    adc_leave();
    *traffic_out = (struct adio_traffic){traffic.requests, traffic.bytes};
}

#define DRIVER(open_, delete_, prepare_, open_many_, prefetch_, connect_)      \
    {                                                                          \
        .name = "capstan",                                                     \
        .features = ADIO_FEATURE_SHARED_POINTER | ADIO_FEATURE_FLUSH_ALL,      \
        .prepare = prepare_,                                                   \
        .open = open_,                                                         \
        .end_writes = adc_rewrite_note_gap,                                    \
        .close = ad_close,                                                     \
        .delete = delete_,                                                     \
        .get_size = ad_get_size,                                               \
        .resize = ad_resize,                                                   \
        .allocate = ad_allocate,                                               \
        .flush = ad_flush,                                                     \
        .written = ad_written,                                                 \
        .written_by = ad_written_by,                                           \
        .layout = ad_layout,                                                   \
        .ireadlist = adc_ireadlist,                                            \
        .iwritelist = adc_iwritelist,                                          \
        .submit = adc_submit,                                                  \
        .drain = adc_drain,                                                    \
        .test = adc_test,                                                      \
        .idle = adc_idle,                                                      \
        .sleep = adc_sleep,                                                    \
        .is_inherited = adc_is_inherited,                                      \
        .lock = adc_lock,                                                      \
        .unlock = adc_unlock,                                                  \
        .pointer_step = adc_pointer_step,                                      \
        .pointer_drop = adc_pointer_drop,                                      \
        .finalize = adc_finalize,                                              \
        .open_many = open_many_,                                               \
        .igather = adc_igather,                                                \
        .test_gather = adc_test_gather,                                        \
        .progress = adc_progress,                                              \
        .source_of = adc_source_of,                                            \
        .resolve = ad_resolve,                                                 \
        .prefetch = prefetch_,                                                 \
        .connect = connect_,                                                   \
        .share = ad_share,                                                     \
        .traffic = ad_traffic,                                                 \
        .scan = adc_scan,                                                      \
    }

const struct adio_driver *ad_capstan(void)
{
    static const struct adio_driver driver =
        DRIVER(ad_open, ad_delete, ad_prepare, ad_open_many, ad_prefetch,
               ad_connect);

    return &driver;
}

/* Paths of the machine. Open MPI asks for any file at all, so this is quick where
 * there is neither mount nor preload library. */
const struct adio_driver *ad_capstan_mounted(const char *path, bool is_name)
{
    static const struct adio_driver driver =
        DRIVER(ad_open_mounted, ad_delete_mounted, ad_prepare_mounted, NULL,
               ad_prefetch_mounted, ad_connect_mounted);
    struct capstan_place place;

    if ((is_name ? capstan_place_find_name : capstan_place_find)(path,
                                                                 &place) != 0)
        return NULL;
    if (!is_name) {
        pthread_mutex_lock(&chosen.lock);
        snprintf(chosen.path, sizeof(chosen.path), "%s", path);
        chosen.place = place;
        chosen.is_unused = true;
        pthread_mutex_unlock(&chosen.lock);
    }
    return &driver;
}

const struct adio_driver *ad_capstan_viewed(const char *directory,
                                            char *real_out)
{
    static const struct adio_driver driver =
        DRIVER(ad_open_mounted, ad_delete_mounted, ad_prepare_mounted,
               ad_open_many_viewed, ad_prefetch_mounted, ad_connect_mounted);
    struct capstan_place place;
    bool is_viewed;

    if (env_text(ENV_VIEW) == NULL || realpath(directory, real_out) == NULL ||
        capstan_place_find(real_out, &place) != 0 ||
        strcmp(place.path, real_out) != 0)
        return NULL;
    pthread_mutex_lock(&chosen.lock);
    if (*viewed_cluster == '\0')
        memcpy(viewed_cluster, place.cluster_file, sizeof(viewed_cluster));
    is_viewed = strcmp(viewed_cluster, place.cluster_file) == 0;
    pthread_mutex_unlock(&chosen.lock);
    return is_viewed ? &driver : NULL;
}
