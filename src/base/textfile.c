/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/textfile.h"

#include "base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <iconv.h>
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

static bool begins(const void *bytes, size_t size, const char *mark,
                   size_t length)
{
    return size >= length && memcmp(bytes, mark, length) == 0;
}

size_t textfile_mark_length(const void *bytes, size_t size)
{
    return begins(bytes, size, "\xef\xbb\xbf", 3) ? 3 : 0;
}

const char *textfile_wide_encoding(const void *bytes, size_t size)
{
    if (begins(bytes, size, "\xff\xfe\0\0", 4) ||
        begins(bytes, size, "\0\0\xfe\xff", 4))
        return "UTF-32";
    if (begins(bytes, size, "\xff\xfe", 2) ||
        begins(bytes, size, "\xfe\xff", 2))
        return "UTF-16";
    return nullptr;
}

static ssize_t fail(char *text, int code)
{
    free(text);
    errno = code;
    return -code;
}

/* True if the start of a file shows that it is no text. */
static bool is_binary(const char *bytes, size_t size)
{
    return size >= READ_BYTES &&
           textfile_wide_encoding(bytes, size) == nullptr &&
           memchr(bytes, '\0', READ_BYTES) != nullptr;
}

/* With `wants_text`, a data file that was given by mistake is not read to its
 * end. */
static ssize_t read_all(int fd, size_t length_max, bool wants_text,
                        char **text_out)
{
    size_t length = 0, room = 0;
    char *text = NULL;

    for (ssize_t n = -1; n != 0; length += n > 0 ? (size_t)n : 0) {
        if (wants_text && is_binary(text, length))
            return fail(text, EILSEQ);
        if (length > length_max)
            return fail(text, EFBIG);
        if (mem_reserve(&text, &room, length + READ_BYTES, 1) != 0)
            return fail(text, ENOMEM);
        if ((n = read(fd, text + length, room - length)) < 0 && errno != EINTR)
            return fail(text, errno);
    }
    text[length] = '\0';
    *text_out = text;
    return (ssize_t)length;
}

ssize_t textfile_read_all(int fd, size_t length_max, char **text_out)
{
    return read_all(fd, length_max, false, text_out);
}

/* Convert to UTF-8. iconv takes the byte order from the mark, and drops it.
 * @return the end of the result; nullptr: the bytes are not so encoded. */
static char *convert(const char *encoding, char *from, size_t size, char *to,
                     size_t room)
{
    iconv_t converter = iconv_open("UTF-8", encoding);
    size_t rc;

    if (converter == (iconv_t)-1)
        return nullptr;
    rc = iconv(converter, &from, &size, &to, &room);
    iconv_close(converter);
    return rc != (size_t)-1 ? to : nullptr;
}

ssize_t textfile_decode(const void *bytes, size_t size, char **text_out)
{
    const char *encoding = textfile_wide_encoding(bytes, size);
    size_t mark = textfile_mark_length(bytes, size);
    /* UTF-8 takes at most 3 bytes for 2 of UTF-16. */
    size_t room = encoding != nullptr ? size / 2 * 3 : size;
    char *text = mem_calloc(1, room + 1), *end;

    if (text == nullptr)
        return fail(text, ENOMEM);
    end = encoding != nullptr
              ? convert(encoding, (char *)bytes, size, text, room)
              : mempcpy(text, (const char *)bytes + mark, size - mark);
    if (end != text + strlen(text))
        return fail(text, EILSEQ);
    *text_out = text;
    return end - text;
}

ssize_t textfile_load(int fd, size_t size_max, char **text_out)
{
    char *bytes = nullptr;
    ssize_t length = read_all(fd, size_max, true, &bytes);

    if (length >= 0)
        length = textfile_decode(bytes, (size_t)length, text_out);
    free(bytes);
    return length;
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
