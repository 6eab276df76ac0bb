/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The table of wrapped calls. No guard: real.h takes names and types
 * from it, wrap.c the functions.
 *
 *   PATH(result, name, parameters, arguments, dirfd, path, how, what we do)
 *       how the path is walked (enum px_how); what we do sees `way`
 *   FD(result, name, parameters, arguments, what we do)
 *       what we do sees `open`, the file behind `fd`
 *   FD_OR(result, name, parameters, what we do for other descriptors, what we do)
 *   MAKE(name, parameters, arguments)
 *       returns a new descriptor, which is hidden if it is the library's
 *   HAND(result, name, parameters)
 *       wrapped by hand, in the file named at the group; we need the C
 *       library's own as well
 *   ALIAS(name, of)
 *       the same function by another name
 */

#ifndef FD_OR
#define FD_OR FD
#endif

/* --- data ----------------------------------------------------------------- */
FD(ssize_t, read, (int fd, void *data, size_t len), (fd, data, len),
   px_read(fd, open, data, len))
FD(ssize_t, write, (int fd, const void *data, size_t len), (fd, data, len),
   px_write(fd, open, data, len))
FD_OR(ssize_t, pread, (int fd, void *data, size_t len, off_t at),
      px_kernel_pread(fd, data, len, at), px_pread(open, data, len, at))
FD(ssize_t, pwrite, (int fd, const void *data, size_t len, off_t at),
   (fd, data, len, at), px_pwrite(open, data, len, at))
FD(ssize_t, readv, (int fd, const struct iovec *iov, int count),
   (fd, iov, count), px_readv(fd, open, iov, count))
FD(ssize_t, writev, (int fd, const struct iovec *iov, int count),
   (fd, iov, count), px_writev(fd, open, iov, count))
FD(ssize_t, preadv, (int fd, const struct iovec *iov, int count, off_t at),
   (fd, iov, count, at), px_preadv(open, iov, count, at))
FD(ssize_t, pwritev, (int fd, const struct iovec *iov, int count, off_t at),
   (fd, iov, count, at), px_pwritev(open, iov, count, at))
FD(ssize_t, preadv2,
   (int fd, const struct iovec *iov, int count, off_t at, int flags),
   (fd, iov, count, at, flags),
   flags != 0 ? -EOPNOTSUPP
   : at == -1 ? px_readv(fd, open, iov, count)
              : px_preadv(open, iov, count, at))
FD(ssize_t, pwritev2,
   (int fd, const struct iovec *iov, int count, off_t at, int flags),
   (fd, iov, count, at, flags),
   flags != 0 ? -EOPNOTSUPP
   : at == -1 ? px_writev(fd, open, iov, count)
              : px_pwritev(open, iov, count, at))
FD(off_t, lseek, (int fd, off_t at, int whence), (fd, at, whence),
   px_lseek(fd, open, at, whence))
FD(int, fsync, (int fd), (fd), px_fsync(open))
FD(int, fdatasync, (int fd), (fd), px_fsync(open))
FD(int, syncfs, (int fd), (fd), px_fsync(open))
FD(int, sync_file_range, (int fd, off_t at, off_t len, unsigned flags),
   (fd, at, len, flags), px_fsync(open))
FD(int, ftruncate, (int fd, off_t size), (fd, size), px_ftruncate(open, size))
FD(int, fallocate, (int fd, int mode, off_t at, off_t len), (fd, mode, at, len),
   px_fallocate(open, mode, at, len))
FD(ssize_t, readahead, (int fd, off_t at, size_t len), (fd, at, len), 0)
FD(int, flock, (int fd, int operation), (fd, operation),
   px_needs_mount("locks", -ENOSYS))
FD(int, lockf, (int fd, int command, off_t len), (fd, command, len),
   px_needs_mount("locks", -ENOSYS))
ALIAS(pread64, pread)
ALIAS(pwrite64, pwrite)
ALIAS(preadv64, preadv)
ALIAS(pwritev64, pwritev)
ALIAS(preadv64v2, preadv2)
ALIAS(pwritev64v2, pwritev2)
ALIAS(lseek64, lseek)
ALIAS(ftruncate64, ftruncate)
ALIAS(fallocate64, fallocate)
ALIAS(lockf64, lockf)
ALIAS(__read, read)
ALIAS(__write, write)
ALIAS(__lseek, lseek)

/* --- attributes of descriptors -------------------------------------------- */
FD(int, fstat, (int fd, struct stat *attr), (fd, attr), px_fstat(open, attr))
FD(int, fchmod, (int fd, mode_t mode), (fd, mode), px_chmod(NULL, open, mode))
FD(int, fchown, (int fd, uid_t uid, gid_t gid), (fd, uid, gid),
   px_chown(NULL, open, uid, gid))
FD(int, futimens, (int fd, const struct timespec times[2]), (fd, times),
   px_times(NULL, open, times))
FD(int, fstatvfs, (int fd, struct statvfs *space), (fd, space),
   px_statvfs(NULL, open, space))
FD(int, fstatfs, (int fd, struct statfs *space), (fd, space),
   px_statfs(NULL, open, space))
FD(ssize_t, fgetxattr, (int fd, const char *name, void *value, size_t room),
   (fd, name, value, room), px_xattr_get(NULL, open, name, value, room))
FD(int, fsetxattr,
   (int fd, const char *name, const void *value, size_t len, int how),
   (fd, name, value, len, how), px_xattr_set(NULL, open, name, value, len, how))
FD(ssize_t, flistxattr, (int fd, char *names, size_t room), (fd, names, room),
   px_xattr_list(NULL, open, names, room))
FD(int, fremovexattr, (int fd, const char *name), (fd, name),
   px_xattr_remove(NULL, open, name))
ALIAS(fstat64, fstat)
ALIAS(fstatvfs64, fstatvfs)
ALIAS(fstatfs64, fstatfs)

/* --- names ---------------------------------------------------------------- */
PATH(int, stat, (const char *path, struct stat *attr), (path, attr), AT_FDCWD,
     path, PX_FOLLOW, px_stat(&way, attr))
PATH(int, lstat, (const char *path, struct stat *attr), (path, attr), AT_FDCWD,
     path, 0, px_stat(&way, attr))
PATH(int, fstatat, (int dir, const char *path, struct stat *attr, int flags),
     (dir, path, attr, flags), dir, path, px_how_of(flags), px_stat(&way, attr))
PATH(int, statx,
     (int dir, const char *path, int flags, unsigned mask, struct statx *out),
     (dir, path, flags, mask, out), dir, path, px_how_of(flags),
     px_statx(&way, out))
PATH(int, access, (const char *path, int mask), (path, mask), AT_FDCWD, path,
     PX_FOLLOW, px_access(&way, mask, true))
PATH(int, eaccess, (const char *path, int mask), (path, mask), AT_FDCWD, path,
     PX_FOLLOW, px_access(&way, mask, false))
PATH(int, faccessat, (int dir, const char *path, int mask, int flags),
     (dir, path, mask, flags), dir, path, px_how_of(flags),
     px_access(&way, mask, (flags & AT_EACCESS) == 0))
PATH(int, mkdir, (const char *path, mode_t mode), (path, mode), AT_FDCWD, path,
     PX_DIRECTORY, px_mkdir(&way, mode))
PATH(int, mkdirat, (int dir, const char *path, mode_t mode), (dir, path, mode),
     dir, path, PX_DIRECTORY, px_mkdir(&way, mode))
PATH(int, mknod, (const char *path, mode_t mode, dev_t rdev),
     (path, mode, rdev), AT_FDCWD, path, 0, px_mknod(&way, mode, rdev))
PATH(int, mknodat, (int dir, const char *path, mode_t mode, dev_t rdev),
     (dir, path, mode, rdev), dir, path, 0, px_mknod(&way, mode, rdev))
PATH(int, mkfifo, (const char *path, mode_t mode), (path, mode), AT_FDCWD, path,
     0, px_mknod(&way, S_IFIFO | mode, 0))
PATH(int, mkfifoat, (int dir, const char *path, mode_t mode), (dir, path, mode),
     dir, path, 0, px_mknod(&way, S_IFIFO | mode, 0))
PATH(int, rmdir, (const char *path), (path), AT_FDCWD, path, 0, px_rmdir(&way))
PATH(int, unlink, (const char *path), (path), AT_FDCWD, path, 0,
     px_unlink(&way))
PATH(int, remove, (const char *path), (path), AT_FDCWD, path, 0,
     px_remove(&way))
PATH(int, unlinkat, (int dir, const char *path, int flags), (dir, path, flags),
     dir, path, 0, px_unlinkat(&way, flags))
PATH(int, symlink, (const char *text, const char *path), (text, path), AT_FDCWD,
     path, 0, px_symlink(text, &way))
PATH(int, symlinkat, (const char *text, int dir, const char *path),
     (text, dir, path), dir, path, 0, px_symlink(text, &way))
PATH(ssize_t, readlink, (const char *path, char *text, size_t room),
     (path, text, room), AT_FDCWD, path, PX_DIRECTORY,
     px_readlink(&way, text, room))
PATH(ssize_t, readlinkat, (int dir, const char *path, char *text, size_t room),
     (dir, path, text, room), dir, path, PX_EMPTY,
     px_readlink(&way, text, room))
PATH(int, truncate, (const char *path, off_t size), (path, size), AT_FDCWD,
     path, PX_FOLLOW, px_truncate(&way, size))
PATH(int, chmod, (const char *path, mode_t mode), (path, mode), AT_FDCWD, path,
     PX_FOLLOW, px_chmod(&way, NULL, mode))
PATH(int, fchmodat, (int dir, const char *path, mode_t mode, int flags),
     (dir, path, mode, flags), dir, path, px_how_of(flags),
     flags &AT_SYMLINK_NOFOLLOW ? -EOPNOTSUPP : px_chmod(&way, NULL, mode))
PATH(int, chown, (const char *path, uid_t uid, gid_t gid), (path, uid, gid),
     AT_FDCWD, path, PX_FOLLOW, px_chown(&way, NULL, uid, gid))
PATH(int, lchown, (const char *path, uid_t uid, gid_t gid), (path, uid, gid),
     AT_FDCWD, path, 0, px_chown(&way, NULL, uid, gid))
PATH(int, fchownat,
     (int dir, const char *path, uid_t uid, gid_t gid, int flags),
     (dir, path, uid, gid, flags), dir, path, px_how_of(flags),
     px_chown(&way, NULL, uid, gid))
PATH(int, utimensat,
     (int dir, const char *path, const struct timespec times[2], int flags),
     (dir, path, times, flags), dir, path,
     px_how_of(flags) | (path == NULL ? PX_EMPTY : 0),
     px_times(&way, NULL, times))
PATH(int, statvfs, (const char *path, struct statvfs *space), (path, space),
     AT_FDCWD, path, PX_FOLLOW, px_statvfs(&way, NULL, space))
PATH(int, statfs, (const char *path, struct statfs *space), (path, space),
     AT_FDCWD, path, PX_FOLLOW, px_statfs(&way, NULL, space))
PATH(ssize_t, getxattr,
     (const char *path, const char *name, void *value, size_t room),
     (path, name, value, room), AT_FDCWD, path, PX_FOLLOW,
     px_xattr_get(&way, NULL, name, value, room))
PATH(ssize_t, lgetxattr,
     (const char *path, const char *name, void *value, size_t room),
     (path, name, value, room), AT_FDCWD, path, 0,
     px_xattr_get(&way, NULL, name, value, room))
PATH(int, setxattr,
     (const char *path, const char *name, const void *value, size_t len,
      int how),
     (path, name, value, len, how), AT_FDCWD, path, PX_FOLLOW,
     px_xattr_set(&way, NULL, name, value, len, how))
PATH(int, lsetxattr,
     (const char *path, const char *name, const void *value, size_t len,
      int how),
     (path, name, value, len, how), AT_FDCWD, path, 0,
     px_xattr_set(&way, NULL, name, value, len, how))
PATH(ssize_t, listxattr, (const char *path, char *names, size_t room),
     (path, names, room), AT_FDCWD, path, PX_FOLLOW,
     px_xattr_list(&way, NULL, names, room))
PATH(ssize_t, llistxattr, (const char *path, char *names, size_t room),
     (path, names, room), AT_FDCWD, path, 0,
     px_xattr_list(&way, NULL, names, room))
PATH(int, removexattr, (const char *path, const char *name), (path, name),
     AT_FDCWD, path, PX_FOLLOW, px_xattr_remove(&way, NULL, name))
PATH(int, lremovexattr, (const char *path, const char *name), (path, name),
     AT_FDCWD, path, 0, px_xattr_remove(&way, NULL, name))
PATH(int, inotify_add_watch, (int watch, const char *path, uint32_t mask),
     (watch, path, mask), AT_FDCWD, path, PX_FOLLOW, px_watch(&way))
ALIAS(stat64, stat)
ALIAS(lstat64, lstat)
ALIAS(fstatat64, fstatat)
ALIAS(euidaccess, eaccess)
ALIAS(truncate64, truncate)
ALIAS(statvfs64, statvfs)
ALIAS(statfs64, statfs)

/* --- with two paths: rename.c ------------------------------------------
 */
HAND(int, renameat2,
     (int from_dir, const char *from, int to_dir, const char *to,
      unsigned flags))
HAND(int, linkat,
     (int from_dir, const char *from, int to_dir, const char *to, int flags))

/* --- the working directory: cwd.c -----------------------------------
 */
HAND(int, chdir, (const char *path))
HAND(int, fchdir, (int fd))
HAND(char *, getcwd, (char *buffer, size_t room))
HAND(char *, get_current_dir_name, (void))

/* --- true names: resolve.c ---------------------------------------------
 */
HAND(char *, realpath, (const char *path, char *out))

/* --- other forms of calls above: variants.c -----------------------------
 */
HAND(long, pathconf, (const char *path, int name))
HAND(long, fpathconf, (int fd, int name))
HAND(mode_t, umask, (mode_t mask))
HAND(ssize_t, copy_file_range,
     (int in, off_t *in_at, int out, off_t *out_at, size_t len, unsigned flags))
HAND(ssize_t, sendfile, (int out, int in, off_t *at, size_t len))
HAND(ssize_t, splice,
     (int in, off_t *in_at, int out, off_t *out_at, size_t len, unsigned flags))
HAND(int, posix_fadvise, (int fd, off_t at, off_t len, int advice))
HAND(int, aio_fsync, (int operation, struct aiocb *request))
HAND(int, posix_fallocate, (int fd, off_t at, off_t len))

/* --- by number: syscall.c ------------------------------------------
 */
HAND(long, syscall, (long number, ...))

/* --- descriptors and memory: open.c --------------------------------
 */
HAND(int, open, (const char *path, int flags, ...))
HAND(int, openat, (int dir, const char *path, int flags, ...))
HAND(int, close, (int fd))
HAND(int, dup, (int fd))
HAND(int, dup2, (int fd, int new_fd))
HAND(int, dup3, (int fd, int new_fd, int flags))
HAND(int, fcntl, (int fd, int command, ...))
HAND(int, ioctl, (int fd, unsigned long request, ...))
HAND(void, closefrom, (int first))
HAND(void *, mmap,
     (void *address, size_t len, int protection, int flags, int fd, off_t at))

/* --- the library's own descriptors and threads: hidden.c ------------------ */
MAKE(socket, (int domain, int type, int protocol), (domain, type, protocol))
MAKE(accept, (int fd, __SOCKADDR_ARG from, socklen_t *len), (fd, from, len))
MAKE(accept4, (int fd, __SOCKADDR_ARG from, socklen_t *len, int flags),
     (fd, from, len, flags))
MAKE(epoll_create, (int size), (size))
MAKE(epoll_create1, (int flags), (flags))
MAKE(memfd_create, (const char *name, unsigned flags), (name, flags))
MAKE(eventfd, (unsigned count, int flags), (count, flags))
HAND(int, socketpair, (int domain, int type, int protocol, int fds[2]))
HAND(int, pipe2, (int fds[2], int flags))
HAND(int, getifaddrs, (struct ifaddrs * *list))
HAND(int, getaddrinfo,
     (const char *node, const char *service, const struct addrinfo *hints,
      struct addrinfo **list))
HAND(int, pthread_create,
     (pthread_t * thread, const pthread_attr_t *attr, void *(*run)(void *),
      void *argument))

/* --- directory streams: dir.c --------------------------------------
 */
HAND(DIR *, opendir, (const char *path))
HAND(DIR *, fdopendir, (int fd))
HAND(struct dirent *, readdir, (DIR * dir))
HAND(int, readdir_r, (DIR * dir, struct dirent *entry, struct dirent **result))
HAND(int, closedir, (DIR * dir))
HAND(void, rewinddir, (DIR * dir))
HAND(long, telldir, (DIR * dir))
HAND(void, seekdir, (DIR * dir, long cookie))
HAND(int, dirfd, (DIR * dir))

/* --- streams: stdio.c ----------------------------------------------
 */
HAND(FILE *, fopen, (const char *path, const char *mode))
HAND(FILE *, freopen, (const char *path, const char *mode, FILE *stream))
HAND(FILE *, fdopen, (int fd, const char *mode))

/* --- walks of directories: walks.c ---------------------------------------- */
HAND(int, glob,
     (const char *pattern, int flags, int (*on_error)(const char *, int),
      glob_t *found))
HAND(int, ftw, (const char *path, __ftw_func_t visit, int descriptors))
HAND(int, nftw,
     (const char *path, __nftw_func_t visit, int descriptors, int flags))
HAND(void *, fts_open, (char *const *paths, int flags, void *compare))

/* --- programs: exec.c -----------------------------------------------
 */
/* Their wrappers jump to these, so their types do not matter. */
HAND(void, vfork, (void))
HAND(void, _Fork, (void))
HAND(void, clone, (void))
HAND(void, pidfd_spawn, (void))
HAND(void, pidfd_spawnp, (void))

HAND(void, _exit, (int status))
HAND(pid_t, waitpid, (pid_t pid, int *status, int options))
HAND(pid_t, wait3, (int *status, int options, struct rusage *usage))
HAND(pid_t, wait4, (pid_t pid, int *status, int options, struct rusage *usage))
HAND(int, system, (const char *command))
HAND(FILE *, popen, (const char *command, const char *mode))
HAND(int, wordexp, (const char *words, void *result, int flags))
HAND(int, fexecve, (int fd, char *const argv[], char *const env[]))
HAND(int, execveat,
     (int fd, const char *path, char *const argv[], char *const env[], int flags))
HAND(int, execve, (const char *path, char *const argv[], char *const env[]))
HAND(int, execvpe, (const char *file, char *const argv[], char *const env[]))
HAND(int, posix_spawn,
     (pid_t * pid, const char *path, const posix_spawn_file_actions_t *actions,
      const posix_spawnattr_t *attr, char *const argv[], char *const env[]))
HAND(int, posix_spawnp,
     (pid_t * pid, const char *file, const posix_spawn_file_actions_t *actions,
      const posix_spawnattr_t *attr, char *const argv[], char *const env[]))
#undef FD_OR
