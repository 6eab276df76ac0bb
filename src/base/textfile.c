/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/textfile.h"

#include "base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#define READ_BYTES 4096

ssize_t textfile_read(const char *path, char *text, size_t room)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t length = fd >= 0 ? read(fd, text, room - 1) : -1;

    if (fd >= 0)
        close(fd);
    text[length > 0 ? length : 0] = '\0';
    return length >= 0 ? length : -errno;
}

int textfile_scan(const char *path, const char *format, ...)
{
    FILE *file = fopen(path, "re");
    va_list args;
    int fields;

    if (file == NULL)
        return -errno;
    va_start(args, format);
    fields = vfscanf(file, format, args);
    va_end(args);
    fclose(file);
    return fields > 0 ? fields : 0;
}

int textfile_print(const char *path, const char *format, ...)
{
    FILE *file = fopen(path, "we");
    va_list args;
    int length;

    if (file == NULL)
        return -errno;
    va_start(args, format);
    length = vfprintf(file, format, args);
    va_end(args);
    return fclose(file) == 0 && length >= 0 ? 0 : -errno;
}

ssize_t textfile_read_all(int fd, size_t length_max, char **text_out)
{
    size_t length = 0, room = 0;
    char *text = NULL;
    int rc = 0;

    for (ssize_t n = -1; rc == 0 && n != 0; length += n > 0 ? (size_t)n : 0) {
        rc = length > length_max
                 ? -EFBIG
                 : mem_reserve(&text, &room, length + READ_BYTES, 1);
        if (rc == 0 && (n = read(fd, text + length, room - length)) < 0 &&
            errno != EINTR)
            rc = -errno;
    }
    if (rc != 0) {
        free(text);
        errno = -rc;
        return rc;
    }
    text[length] = '\0';
    *text_out = text;
    return (ssize_t)length;
}

int textfile_sync_name(const char *path)
{
    char parent[PATH_MAX];
    int fd, rc;

    snprintf(parent, sizeof(parent), "%.*s.", (int)(basename(path) - path),
             path);
    fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return -errno;
    rc = fsync(fd) == 0 ? 0 : -errno;
    close(fd);
    return rc;
}
