/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A preload library that passes mdtest's calls to libpvfs2, OrangeFS's fastest way.
 * mdtest has no backend for it, and OrangeFS's own preload library does not compile
 * with glibc 2.36. Paths below ORANGEFS_MOUNT are OrangeFS's. mdtest has one file open
 * at a time, and reads or writes it from its start.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pvfs2.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NEXT(call) ((typeof(&(call)))dlsym(RTLD_NEXT, #call))
#define OUR_FD 1000000

static PVFS_credential credential;
static PVFS_fs_id fs;
static PVFS_object_ref file;
static char name[PVFS_PATH_MAX]; /* of the last path, within OrangeFS */

static bool is_ours(const char *path)
{
    static bool is_started;
    const char *mount = getenv("ORANGEFS_MOUNT");

    if (strncmp(path, mount, strlen(mount)) != 0)
        return false;
    if (!is_started && (PVFS_util_init_defaults() != 0 ||
                        PVFS_util_gen_credential_defaults(&credential) != 0))
        abort();
    is_started = true;
    if (PVFS_util_resolve(path, &fs, name, sizeof name) != 0)
        return false;
    for (size_t end = strlen(name); end > 1 && name[end - 1] == '/'; end--)
        name[end - 1] = '\0';
    return true;
}

static int result(PVFS_error rc)
{
    errno = PVFS_get_errno_mapping(-rc);
    return rc == 0 ? 0 : -1;
}

static PVFS_error look_up(PVFS_object_ref *ref_out)
{
    PVFS_sysresp_lookup found = {0};
    PVFS_error rc = PVFS_sys_lookup(fs, name, &credential, &found,
                                    PVFS2_LOOKUP_LINK_FOLLOW, NULL);

    *ref_out = found.ref;
    return rc;
}

/* Make a file or directory by the type in `mode`; without a type, remove one. */
static int change(mode_t mode)
{
    PVFS_sys_attr attr = {.owner = getuid(),
                          .group = getgid(),
                          .perms = PVFS_util_translate_mode(mode, 0),
                          .atime = time(NULL),
                          .mtime = time(NULL),
                          .ctime = time(NULL),
                          .mask = PVFS_ATTR_SYS_ALL_SETABLE};
    PVFS_sysresp_getparent parent = {0};
    PVFS_sysresp_create created = {0};
    PVFS_error rc = PVFS_sys_getparent(fs, name, &credential, &parent, NULL);

    if (rc == 0 && S_ISREG(mode))
        rc = PVFS_sys_create(parent.basename, parent.parent_ref, attr,
                             &credential, NULL, &created, NULL, NULL);
    else if (rc == 0 && S_ISDIR(mode))
        rc = PVFS_sys_mkdir(parent.basename, parent.parent_ref, attr,
                            &credential, &(PVFS_sysresp_mkdir){0}, NULL);
    else if (rc == 0)
        rc = PVFS_sys_remove(parent.basename, parent.parent_ref, &credential,
                             NULL);
    file = created.ref;
    return result(rc);
}

static ssize_t move(void *bytes, size_t size, enum PVFS_io_type type)
{
    PVFS_sysresp_io done = {0};
    PVFS_Request memory;
    PVFS_error rc = PVFS_Request_contiguous(size, PVFS_BYTE, &memory);

    if (rc == 0)
        rc = PVFS_sys_io(file, PVFS_BYTE, 0, bytes, memory, &credential, &done,
                         type, NULL);
    PVFS_Request_free(&memory);
    return result(rc) == 0 ? done.total_completed : -1;
}

int open64(const char *path, int flags, ...)
{
    va_list args;

    va_start(args, flags);
    mode_t mode = flags & O_CREAT ? va_arg(args, mode_t) : 0;
    va_end(args);
    if (!is_ours(path))
        return NEXT(open64)(path, flags, mode);
    if (flags & O_CREAT)
        return change(S_IFREG | mode) == 0 ? OUR_FD : -1;
    return result(look_up(&file)) == 0 ? OUR_FD : -1;
}

int stat64(const char *path, struct stat64 *status)
{
    PVFS_sysresp_getattr got = {0};
    PVFS_object_ref ref;

    if (!is_ours(path))
        return NEXT(stat64)(path, status);
    PVFS_error rc = look_up(&ref);
    if (rc == 0)
        rc = PVFS_sys_getattr(ref, PVFS_ATTR_SYS_ALL_NOHINT, &credential, &got,
                              NULL);
    *status = (struct stat64){.st_size = got.attr.size};
    PVFS_util_release_sys_attr(&got.attr);
    return result(rc);
}

int access(const char *path, int mode)
{
    return is_ours(path) ? result(look_up(&(PVFS_object_ref){0}))
                         : NEXT(access)(path, mode);
}

int mkdir(const char *path, mode_t mode)
{
    return is_ours(path) ? change(S_IFDIR | mode) : NEXT(mkdir)(path, mode);
}

int rmdir(const char *path)
{
    return is_ours(path) ? change(0) : NEXT(rmdir)(path);
}

int unlink(const char *path)
{
    return is_ours(path) ? change(0) : NEXT(unlink)(path);
}

ssize_t read(int fd, void *bytes, size_t size)
{
    return fd == OUR_FD ? move(bytes, size, PVFS_IO_READ)
                        : syscall(SYS_read, fd, bytes, size);
}

ssize_t write(int fd, const void *bytes, size_t size)
{
    return fd == OUR_FD ? move((void *)bytes, size, PVFS_IO_WRITE)
                        : syscall(SYS_write, fd, bytes, size);
}

off64_t lseek64(int fd, off64_t offset, int whence)
{
    return fd == OUR_FD ? 0 : NEXT(lseek64)(fd, offset, whence);
}

/* A build without _FILE_OFFSET_BITS=64 calls these. With 64 bits, they are the same. */
__asm__(".globl open, stat, lseek\n"
        ".set open, open64\n"
        ".set stat, stat64\n"
        ".set lseek, lseek64\n");

int close(int fd)
{
    return fd == OUR_FD ? 0 : (int)syscall(SYS_close, fd);
}
