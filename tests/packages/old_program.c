/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Calls the functions that glibc before 2.33 has under other names, as __xstat()
 * and __xmknod(), in a new directory; and those that it has in two versions.
 */
#define _GNU_SOURCE
#include <assert.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* The old nftw(3) takes this for the end of the walk, and returns it. */
static int skip(const char *path, const struct stat *attr, int kind,
                struct FTW *place)
{
    return FTW_SKIP_SUBTREE;
}

int main(int argc, char **argv)
{
    struct stat attr;
    int fd;

    assert(argc == 2 && mkdir(argv[1], 0700) == 0 && chdir(argv[1]) == 0);
    assert(mknod("file", S_IFREG | 0600, 0) == 0);
    assert(mknodat(AT_FDCWD, "fifo", S_IFIFO | 0600, 0) == 0);
    assert(symlink("file", "link") == 0);
    fd = open("link", O_WRONLY);
    assert(fd >= 0 && write(fd, "abc", 3) == 3);
    assert(fstat(fd, &attr) == 0 && attr.st_size == 3 && close(fd) == 0);
    assert(stat("link", &attr) == 0 && S_ISREG(attr.st_mode));
    assert(lstat("link", &attr) == 0 && S_ISLNK(attr.st_mode));
    assert(fstatat(AT_FDCWD, "fifo", &attr, 0) == 0 && S_ISFIFO(attr.st_mode));
    assert(stat("none", &attr) == -1);
    assert(realpath("link", NULL) != NULL);
    assert(nftw("/dev", skip, 4, FTW_ACTIONRETVAL) == 0);
    return 0;
}
