/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds "capstan:" in a path. The path goes on from there in the cluster's root.
 *
 * The happy path: "capstan:/x" is the cluster's /x, as for MPI-IO. Programs take it for a
 * relative path, and make "/home/me/capstan:/x" of it, so that is /x too.
 *
 * "capstan:" alone comes of cutting a path at its last slash. It can be made, entered and
 * listed, and is no link, for `mkdir -p`, glob(3) and realpath(1). For stat(2) it does not exist: whoever looks for a
 * stray directory of that name, or runs `rm -rf capstan:`, does not mean the cluster.
 *
 * Possible failure modes are: such a directory exists. It is then meant where it is not a
 * path's first name. Calls that could mean either it or the root fail (-ENOTUNIQ).
 */
#include "preload/preload.h"

#include "preload/real.h"

#include <fcntl.h>
#include <string.h>

constexpr size_t SCHEME_LEN = sizeof(PX_SCHEME) - 1;

[[gnu::tls_model("initial-exec")]] static thread_local bool has_made_root;

/* @return the last name of a path that is "capstan:", or NULL. */
static const char *find_last(const char *path)
{
    const char *last = NULL;

    for (const char *at = path; (at = strstr(at, PX_SCHEME)) != NULL; at++)
        if ((at == path || at[-1] == '/') &&
            (at[SCHEME_LEN] == '/' || at[SCHEME_LEN] == '\0'))
            last = at;
    return last;
}

/* True if the first `len` bytes of a path name something. */
[[gnu::noinline]] static bool exists(int dirfd, const char *path, size_t len)
{
    int saved_errno = errno, rc;
    char text[PATH_MAX + 2];
    struct stat attr;

    *(char *)mempcpy(stpcpy(text, *path == '/' ? "" : "./"), path, len) = '\0';
    rc = fstatat(dirfd, text, &attr, AT_SYMLINK_NOFOLLOW);
    errno = saved_errno;
    return rc == 0;
}

/* MPI-IO also takes "capstan:x" for /x. A file of that very name comes first. */
static const char *skip_without_slash(const struct px_way *way)
{
    const char *path = way->path;

    if (strncmp(path, PX_SCHEME, SCHEME_LEN) != 0)
        return px_pnetcdf_is_creating(path) ? path : NULL;
    return way->dirfd == AT_FDCWD && !exists(AT_FDCWD, path, strcspn(path, "/"))
               ? path + SCHEME_LEN
               : NULL;
}

const char *px_scheme_skip(struct px_way *way)
{
    const char *path = way->path, *last = find_last(path), *rest;

    if (way->error != 0)
        return NULL;
    if (last == NULL)
        return skip_without_slash(way);
    rest = last + SCHEME_LEN;
    /* getcwd(3) and realpath(3) give "/capstan:/x". */
    if (last == path + (*path == '/') && rest[strspn(rest, "/")] != '\0')
        return rest;
    if (*rest != '\0' ||
        ((way->how & PX_DIRECTORY) && way->dirfd == AT_FDCWD)) {
        if (!exists(way->dirfd, path, (size_t)(rest - path))) {
            way->is_scheme = *rest == '\0';
            return rest;
        }
        if (last == path && way->dirfd == AT_FDCWD &&
            (*rest != '\0' || (way->how & PX_FOLLOW))) {
            px_warn_once(PX_WARNING_STRAY, PX_SCHEME
                         " is the cluster's root, but also a directory here: "
                         "rename that, by `mv ./capstan: NAME`");
            way->error = -ENOTUNIQ;
            return rest;
        }
    }
    return last != path && strncmp(path, PX_SCHEME "/", SCHEME_LEN + 1) == 0
               ? path + SCHEME_LEN
               : NULL;
}

long px_scheme_make(void)
{
    has_made_root = true;
    return 0;
}

/*
 * `mkdir -p` opens what it has made with O_NOFOLLOW. So does `rm -r`, whose stray directory
 * another process may just have removed.
 */
unsigned px_scheme_how(const char *path, int flags)
{
    bool is_made = has_made_root;

    if (!(flags & O_DIRECTORY) || path == NULL || strcmp(path, PX_SCHEME) != 0)
        return 0;
    has_made_root = false;
    return is_made || !(flags & O_NOFOLLOW) ? PX_DIRECTORY : 0;
}
