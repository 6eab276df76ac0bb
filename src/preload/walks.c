/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The C library's functions that walk directories, by calls that nobody can wrap.
 *
 * glob(3) takes other functions for those calls, and gets ours. ftw(3) and fts(3) take
 * none, and are refused in the cluster: they would say that nothing is there.
 *
 * Possible failure modes are: the cluster does not answer (GLOB_ABORTED, not "no match").
 */
#include "preload/preload.h"

#include "preload/real.h"

#include <fcntl.h>

[[gnu::tls_model("initial-exec")]] static thread_local bool has_glob_failed;

/* Note a failure in the cluster that does not tell whether a name exists. */
static void note_failure(const char *path)
{
    int error = errno;

    if (error != ENOENT && error != ENOTDIR && error != EACCES &&
        error != ELOOP && error != ENAMETOOLONG &&
        px_is_ours(path, PX_FOLLOW | PX_DIRECTORY))
        has_glob_failed = true;
    errno = error;
}

static void *glob_opendir(const char *path)
{
    DIR *dir = opendir(path);

    if (dir == NULL)
        note_failure(path);
    return dir;
}

static struct dirent *glob_readdir(void *dir)
{
    int saved_errno = errno;
    struct dirent *entry;

    errno = 0;
    entry = readdir(dir);
    has_glob_failed |= entry == NULL && errno != 0 && px_has(dirfd(dir));
    errno = saved_errno;
    return entry;
}

static void glob_closedir(void *dir)
{
    closedir(dir);
}

static int glob_statat(const char *path, struct stat *attr, int flags)
{
    int rc = fstatat(AT_FDCWD, path, attr, flags);

    if (rc != 0)
        note_failure(path);
    return rc;
}

static int glob_stat(const char *restrict path, struct stat *restrict attr)
{
    return glob_statat(path, attr, 0);
}

static int glob_lstat(const char *restrict path, struct stat *restrict attr)
{
    return glob_statat(path, attr, AT_SYMLINK_NOFOLLOW);
}

PX_EXPORT int px_glob(const char *pattern, int flags,
                      int (*on_error)(const char *, int), glob_t *found)
{
    int rc;

    if ((flags & GLOB_ALTDIRFUNC) || found == NULL || !px_is_on())
        return px_real()->glob(pattern, flags, on_error, found);
    found->gl_opendir = glob_opendir;
    found->gl_readdir = glob_readdir;
    found->gl_closedir = glob_closedir;
    found->gl_stat = glob_stat;
    found->gl_lstat = glob_lstat;
    has_glob_failed = false;
    rc = px_real()->glob(pattern, flags | GLOB_ALTDIRFUNC, on_error, found);
    found->gl_flags &= ~GLOB_ALTDIRFUNC;
    return has_glob_failed ? GLOB_ABORTED : rc;
}

/* Programs for glibc before 2.27, such as GNU make, may leave gl_lstat unset. */
PX_EXPORT int px_old_glob(const char *pattern, int flags,
                          int (*on_error)(const char *, int), glob_t *found)
{
    if ((flags & GLOB_ALTDIRFUNC) && found != NULL)
        found->gl_lstat = found->gl_stat;
    return px_glob(pattern, flags, on_error, found);
}

#ifdef __x86_64__
#define FIRST_VERSION "GLIBC_2.2.5"
#else
#define FIRST_VERSION "GLIBC_2.17"
#endif

/* An assembler before 2.35 allows a symbol only one version. */
__asm__(".symver px_glob, glob@@GLIBC_2.27\n"
        ".symver px_old_glob, glob@" FIRST_VERSION "\n"
        ".globl px_glob64\n.set px_glob64, px_glob\n"
        ".globl px_old_glob64\n.set px_old_glob64, px_old_glob\n"
        ".symver px_glob64, glob64@@GLIBC_2.27\n"
        ".symver px_old_glob64, glob64@" FIRST_VERSION "\n");

/* @return true, with errno set, if a walk would begin in the cluster. */
static bool refuses(const char *path)
{
    return px_is_ours(path, PX_FOLLOW | PX_SURE) &&
           px_result(px_needs_mount("ftw(3) and fts(3)", -EOPNOTSUPP), 0) < 0;
}

PX_EXPORT int ftw(const char *path, __ftw_func_t visit, int descriptors)
{
    return refuses(path) ? -1 : px_real()->ftw(path, visit, descriptors);
}

PX_EXPORT int nftw(const char *path, __nftw_func_t visit, int descriptors,
                   int flags)
{
    return refuses(path) ? -1
                         : px_real()->nftw(path, visit, descriptors, flags);
}

PX_EXPORT void *fts_open(char *const *paths, int flags, void *compare)
{
    for (char *const *path = paths; path != NULL && *path != NULL; path++)
        if (refuses(*path))
            return NULL;
    return px_real()->fts_open(paths, flags, compare);
}

__asm__(".globl ftw64\n.set ftw64, ftw\n"
        ".globl nftw64\n.set nftw64, nftw\n"
        ".globl fts64_open\n.set fts64_open, fts_open\n");
