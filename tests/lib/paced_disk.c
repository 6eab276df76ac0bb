/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * paced_disk IMAGE DELAY FILE: shows IMAGE at FILE by FUSE, for a loop device
 * that turns slow or hangs. Each read and write takes as many milliseconds as the
 * file DELAY has bytes, so `truncate` sets that, also for requests that wait.
 * While DELAY is executable, reads that meet the text LOST_TEXT get no answer.
 *
 * Mount the loop device in another mount namespace than this program's: the end
 * of a namespace that has both would wait for itself.
 */
#define _GNU_SOURCE
#define FUSE_USE_VERSION 31

#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define STEP_MS 10
#define LOST_TEXT "this block is lost"

static int image_fd, delay_fd;

static void wait_delay(void)
{
    struct stat delay;

    for (off_t ms = 0; fstat(delay_fd, &delay) == 0 && ms < delay.st_size;
         ms += STEP_MS)
        usleep(STEP_MS * 1000);
}

static int result_of(ssize_t rc)
{
    return rc < 0 ? -errno : (int)rc;
}

static int disk_getattr(const char *path, struct stat *out,
                        struct fuse_file_info *file)
{
    return result_of(fstat(image_fd, out));
}

static int disk_read(const char *path, char *bytes, size_t len, off_t offset,
                     struct fuse_file_info *file)
{
    struct stat delay;
    int rc;

    wait_delay();
    rc = result_of(pread(image_fd, bytes, len, offset));
    if (rc > 0 && memmem(bytes, (size_t)rc, LOST_TEXT, strlen(LOST_TEXT)))
        while (fstat(delay_fd, &delay) == 0 && (delay.st_mode & S_IXUSR))
            usleep(STEP_MS * 1000);
    return rc;
}

static int disk_write(const char *path, const char *bytes, size_t len,
                      off_t offset, struct fuse_file_info *file)
{
    wait_delay();
    return result_of(pwrite(image_fd, bytes, len, offset));
}

int main(int argc, char **argv)
{
    static const struct fuse_operations operations = {
        .getattr = disk_getattr, .read = disk_read, .write = disk_write};

    if (argc != 4) {
        fputs("usage: paced_disk IMAGE DELAY FILE\n", stderr);
        return 2;
    }
    image_fd = open(argv[1], O_RDWR);
    delay_fd = open(argv[2], O_RDONLY | O_CREAT, 0600);
    if (image_fd < 0 || delay_fd < 0) {
        perror(argv[image_fd < 0 ? 1 : 2]);
        return 1;
    }
    return fuse_main(2, argv + 2, &operations, NULL);
}
