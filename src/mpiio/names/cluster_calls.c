/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: libcapstan lies beside this library, and is loaded when a program
 * first names a path of the cluster. One session serves all calls, and lasts as long
 * as the process. It is not MPI-IO's, which Open MPI loads only at the first open.
 *
 * Possible failure modes are: libcapstan or the cluster is not found. The cause is
 * printed once, and the call fails with EIO: ENOENT would deny a file that exists.
 */
#include "cluster_calls.h"

#include "mpiio/library/linker.h"

#include <capstan/error.h>
#include <capstan/namespace.h>

#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CLIENT_NAME "libcapstan.so.0"
#define NS_PER_SEC 1000000000
#define SECTOR 512u /* the unit of st_blocks */

#define CLIENT_CALLS(X)                                                        \
    X(capstan_access)                                                          \
    X(capstan_errno)                                                           \
    X(capstan_lstat)                                                           \
    X(capstan_mkdir)                                                           \
    X(capstan_open_error)                                                      \
    X(capstan_rename)                                                          \
    X(capstan_rmdir)                                                           \
    X(capstan_session_open)                                                    \
    X(capstan_setattr)                                                         \
    X(capstan_stat)                                                            \
    X(capstan_unlink)

/* The functions of libcapstan, once it is loaded. Every release has them. */
static struct {
#define DECLARE(name) typeof(name) *name;
    CLIENT_CALLS(DECLARE)
} client;

static struct {
    pthread_mutex_t lock;
    struct capstan_session *session;
    bool has_warned;
} state = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* The parent's session is left alone: its connections are the parent's. */
static void forget_session(void)
{
    pthread_mutex_init(&state.lock, NULL);
    state.session = NULL;
}

/* Look beside this library, then as a build tree has it, then as usual. */
static bool load_client(void)
{
    static const char *const places[] = {"", "../../client/.libs/"};
    const char *us = linker_self()->l_name, *slash = strrchr(us, '/');
    char path[PATH_MAX];
    void *object = NULL;

    for (size_t i = 0; slash != NULL && object == NULL && i < 2; i++) {
        snprintf(path, sizeof(path), "%.*s%s" CLIENT_NAME,
                 (int)(slash + 1 - us), us, places[i]);
        object = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    }
    if (object == NULL &&
        (object = dlopen(CLIENT_NAME, RTLD_NOW | RTLD_LOCAL)) == NULL)
        return false;
#define FIND(name) client.name = dlsym(object, #name);
    CLIENT_CALLS(FIND)
    pthread_atfork(NULL, NULL, forget_session);
    return true;
}

/* Open the session with MPI-IO's cluster. @return NULL, or why that has failed. */
static const char *need_session(void)
{
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;

    if (state.session != NULL)
        return NULL;
    if (client.capstan_stat == NULL && !load_client())
        return dlerror();
    if (getenv("CAPSTAN_CLUSTER") == NULL)
        options.cluster_file = getenv("OMPI_MCA_io_capstan_cluster");
    if (client.capstan_session_open(&options, &state.session) != 0)
        return client.capstan_open_error();
    return NULL;
}

static struct timespec timespec_of(int64_t ns)
{
    int64_t rest = (ns % NS_PER_SEC + NS_PER_SEC) % NS_PER_SEC;

    return (struct timespec){(ns - rest) / NS_PER_SEC, rest};
}

static int get_attributes(const char *path, bool is_followed,
                          struct stat *attr_out)
{
    static const mode_t types[] = {
        [CAPSTAN_FILE] = S_IFREG,    [CAPSTAN_DIRECTORY] = S_IFDIR,
        [CAPSTAN_SYMLINK] = S_IFLNK, [CAPSTAN_FIFO] = S_IFIFO,
        [CAPSTAN_SOCKET] = S_IFSOCK, [CAPSTAN_CHAR] = S_IFCHR,
        [CAPSTAN_BLOCK] = S_IFBLK};
    struct capstan_stat found = {0};
    int rc = (is_followed ? client.capstan_stat
                          : client.capstan_lstat)(state.session, path, &found);

    if (rc != 0)
        return rc;
    *attr_out = (struct stat){
        .st_ino = found.ino,
        .st_mode = types[found.type] | found.mode,
        .st_nlink = found.nlink,
        .st_uid = found.uid,
        .st_gid = found.gid,
        .st_rdev = found.rdev,
        .st_size = (off_t)found.size,
        .st_blksize = found.stripe_size != 0 ? found.stripe_size : BUFSIZ,
        .st_blocks = (blkcnt_t)((found.size + SECTOR - 1) / SECTOR),
        .st_atim = timespec_of(found.atime_ns),
        .st_mtim = timespec_of(found.mtime_ns),
        .st_ctim = timespec_of(found.ctime_ns)};
    return 0;
}

static int set_size(const char *path, intptr_t size)
{
    const struct capstan_change change = {.valid = CAPSTAN_SET_SIZE,
                                          .size = (uint64_t)size};

    return size < 0 ? -EINVAL
                    : client.capstan_setattr(state.session, path, 0, &change);
}

static int call(enum names_verb verb, const char *path, intptr_t argument)
{
    struct capstan_session *session = state.session;
    int rc;

    switch (verb) {
    case NAMES_STAT:
    case NAMES_LSTAT:
        return get_attributes(path, verb == NAMES_STAT, (void *)argument);
    case NAMES_ACCESS:
        return client.capstan_access(session, path, (unsigned)argument);
    case NAMES_MKDIR:
        return client.capstan_mkdir(session, path, argument & 07777);
    case NAMES_TRUNCATE:
        return set_size(path, argument);
    case NAMES_RENAME:
        return client.capstan_rename(session, path, (const char *)argument, 0);
    case NAMES_RMDIR:
        return client.capstan_rmdir(session, path);
    case NAMES_UNLINK:
    case NAMES_REMOVE:
        break;
    }
    rc = client.capstan_unlink(session, path);
    return rc == -EISDIR && verb == NAMES_REMOVE
               ? call(NAMES_RMDIR, path, argument)
               : rc;
}

int names_call(enum names_verb verb, const char *path, intptr_t argument)
{
    int saved_errno = errno, error = EIO;
    const char *why_not;

    pthread_mutex_lock(&state.lock);
    why_not = need_session();
    if (why_not == NULL) {
        int rc = call(verb, path, argument);

        error = rc != 0 ? client.capstan_errno(rc) : 0;
    } else if (!state.has_warned) {
        state.has_warned = true;
        fprintf(stderr, "capstan: capstan:%s: %s\n", path, why_not);
    }
    pthread_mutex_unlock(&state.lock);
    errno = error != 0 ? error : saved_errno;
    return error != 0 ? -1 : 0;
}
