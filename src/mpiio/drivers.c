/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Who serves a path: "capstan:" paths go to ad_capstan; paths that the MCA
 * parameter io_capstan_posix_prefix names go to ad_posix; paths on a Capstan mount
 * or below the preload library's prefix go to ad_capstan too, but for pipes, which
 * ad_posix opens; all others go to ad_posix if that parameter is "*", and else are
 * somebody else's and are left alone.
 */
#include "face.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define PREFIX "capstan:"

/* Does a path name a file system of its own, as "ufs:/tmp/x" does? */
static bool has_scheme(const char *path)
{
    size_t length = strcspn(path, ":/");

    return length > 1 && path[length] == ':';
}

static bool begins_with(const char *path, const char *prefix)
{
    return strncmp(path, prefix, strlen(prefix)) == 0;
}

/* True if a relative name lies below a prefix. The working directory is known only
 * without its symbolic links, so the prefix is tried in that form too. */
static bool leads_below(const char *path, const char *prefix)
{
    const char *slash = strrchr(path, '/');
    const char *name = slash != NULL ? slash + 1 : path;
    char whole[2 * PATH_MAX], real[PATH_MAX];

    snprintf(whole, sizeof(whole), "%.*s.", (int)(name - path), path);
    if (realpath(whole, real) == NULL)
        return false;
    snprintf(whole, sizeof(whole), "%s/%s", real[1] != '\0' ? real : "", name);
    return begins_with(whole, prefix) ||
           (realpath(prefix, real) != NULL && begins_with(whole, real) &&
            whole[strlen(real)] == '/');
}

static bool is_posix(const char *path)
{
    const char *prefix = face_process.posix_prefix;

    return prefix != NULL && *prefix != '\0' &&
           (begins_with(path, prefix) ||
            (*path != '/' && *prefix == '/' && leads_below(path, prefix)));
}

/* Are all local files ours? A mount is not local. */
static bool takes_all(void)
{
    const char *prefix = face_process.posix_prefix;

    return prefix != NULL && strcmp(prefix, "*") == 0;
}

/* A mount has the name of a pipe; its bytes go through the kernel. The type alone
 * costs the mount no request for attributes. */
static bool is_pipe(const char *path)
{
    struct statx st;

    return statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_TYPE, &st) == 0 &&
           S_ISFIFO(st.stx_mode);
}

static const struct adio_driver *driver_of(const char *path, bool is_name,
                                           const char **rest_out)
{
    const struct adio_driver *driver;

    if (strncmp(path, PREFIX, strlen(PREFIX)) == 0) {
        *rest_out = path + strlen(PREFIX);
        return ad_capstan();
    }
    *rest_out = path;
    if (has_scheme(path))
        return NULL;
    if (is_posix(path))
        return ad_posix();
    driver = ad_capstan_mounted(path, is_name);
    if (driver == NULL)
        return takes_all() ? ad_posix() : NULL;
    return is_pipe(path) ? ad_posix() : driver;
}

const struct adio_driver *face_driver(const char *path, const char **rest_out)
{
    return driver_of(path, false, rest_out);
}

/* What face_takes() has last found in this thread. */
static thread_local struct {
    const struct adio_driver *driver;
    size_t prefix_length;
} taken;

bool face_takes(const char *path)
{
    const char *rest;

    taken.driver = face_driver(path, &rest);
    taken.prefix_length = (size_t)(rest - path);
    if (taken.driver != NULL && face_process.verbose > 0)
        fprintf(stderr, "capstan: %s: served by %s\n", path,
                taken.driver->name);
    return taken.driver != NULL;
}

const struct adio_driver *face_driver_taken(const char *path,
                                            const char **rest_out)
{
    *rest_out = path + taken.prefix_length;
    return taken.driver;
}

const struct adio_driver *face_driver_to_delete(const char *path,
                                                const char **rest_out)
{
    return driver_of(path, true, rest_out);
}

enum face_way face_way(const char *path)
{
    if (strncmp(path, PREFIX, strlen(PREFIX)) == 0)
        return FACE_BY_SCHEME;
    return is_posix(path) || takes_all() ? FACE_BY_PREFIX : FACE_BY_MOUNT;
}
