/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/lists.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <utf8proc.h>

#include "base/textfile.h"
#include "base/utf8.h"
#include "console/tool.h"

#define LIST_MAX ((size_t)4 << 30)

static int take_lines(char *at, names_take_fn *take, void *context)
{
    const char end = strchr(at, '\n') != NULL ? '\n' : '\r';
    int rc = 0;

    for (size_t line = 1; rc == 0 && *at != '\0'; line++) {
        char *past = strchrnul(at, end);
        char *next = past + (*past != '\0');

        if (past > at && past[-1] == '\r')
            past--;
        *past = '\0';
        if (at[strspn(at, " \t")] != '\0')
            rc = take(context, at, line);
        at = next;
    }
    return rc;
}

int names_read(const char *path, names_take_fn *take, void *context)
{
    const bool is_stdin = strcmp(path, "-") == 0;
    int fd = is_stdin ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC), rc;
    char *text = NULL;
    ssize_t length = fd >= 0 ? textfile_load(fd, LIST_MAX, &text) : -errno;

    if (fd >= 0 && !is_stdin)
        close(fd);
    if (length == -EILSEQ)
        tool_error(path, "is no list of names: it is not text");
    else if (length == -ENOENT && strncmp(path, "capstan:", 8) == 0)
        tool_error(path,
                   "a list must be on this machine; `capstan get` copies it");
    else if (length < 0)
        tool_error(path, "%s", strerror((int)-length));
    rc = length >= 0 ? take_lines(text, take, context) : -1;
    free(text);
    return rc;
}

bool names_is_utf8(const char *name)
{
    for (size_t step; *name != '\0'; name += step)
        if ((step = utf8_sequence((const unsigned char *)name,
                                  strnlen(name, 4))) == 0)
            return false;
    return true;
}

char *names_composed(const char *name)
{
    const char *at = name;

    while (*at != '\0' && (*at & 0x80) == 0)
        at++;
    return *at != '\0' && names_is_utf8(name)
               ? (char *)utf8proc_NFC((const utf8proc_uint8_t *)name)
               : strdup(name);
}
