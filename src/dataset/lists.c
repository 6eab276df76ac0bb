/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/lists.h"

#include <errno.h>
#include <iconv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "console/tool.h"

#define PIECE (1u << 20)
#define LIST_MAX ((size_t)4 << 30)

struct text {
    char *data; /* with a NUL behind it */
    size_t length;
};

static bool is_utf16(const char *data, size_t length)
{
    return length >= 2 && (memcmp(data, "\xff\xfe", 2) == 0 ||
                           memcmp(data, "\xfe\xff", 2) == 0);
}

/* True unless the new bytes have a NUL outside of UTF-16. This keeps a data
 * file, given by mistake, from being read to its end. */
static bool is_text(const struct text *text, size_t from)
{
    return is_utf16(text->data, text->length) ||
           memchr(text->data + from, '\0', text->length - from) == NULL;
}

/* Read a stream to its end. @return 0 or a positive errno; EILSEQ: no text. */
static int slurp(FILE *file, struct text *text)
{
    size_t room = 0, got;

    do {
        if (mem_reserve(&text->data, &room, text->length + PIECE + 1, 1) != 0)
            return ENOMEM;
        got = fread(text->data + text->length, 1, PIECE, file);
        text->length += got;
        if (!is_text(text, text->length - got))
            return EILSEQ;
        if (text->length > LIST_MAX)
            return EFBIG;
    } while (got > 0);
    text->data[text->length] = '\0';
    return ferror(file) ? errno : 0;
}

/* Convert UTF-16 to UTF-8, which takes at most 3 bytes for every 2. */
static int convert(struct text *text)
{
    size_t left = text->length, room = text->length / 2 * 3 + 1, space = room;
    char *data = malloc(room), *from = text->data, *to = data;
    iconv_t converter = iconv_open("UTF-8", "UTF-16");
    int rc = 0;

    if (data == NULL)
        rc = ENOMEM;
    else if (converter == (iconv_t)-1 ||
             iconv(converter, &from, &left, &to, &space) == (size_t)-1)
        rc = EILSEQ;
    if (converter != (iconv_t)-1)
        iconv_close(converter);
    if (rc != 0) {
        free(data);
        return rc;
    }
    *to = '\0';
    free(text->data);
    *text = (struct text){data, room - space};
    return memchr(data, '\0', text->length) == NULL ? 0 : EILSEQ;
}

static int load(FILE *file, struct text *text)
{
    int rc = slurp(file, text);

    return rc == 0 && is_utf16(text->data, text->length) ? convert(text) : rc;
}

static int take_lines(char *at, names_take_fn *take, void *context)
{
    const char end = strchr(at, '\n') != NULL ? '\n' : '\r';
    int rc = 0;

    if (strncmp(at, "\xef\xbb\xbf", 3) == 0)
        at += 3;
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
    FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "r");
    struct text text = {.data = NULL};
    int rc = file != NULL ? load(file, &text) : errno;

    if (rc == EILSEQ)
        tool_error(path, "is no list of names: it is not text");
    else if (rc == ENOENT && strncmp(path, "capstan:", 8) == 0)
        tool_error(path,
                   "a list must be on this machine; `capstan get` copies it");
    else if (rc != 0)
        tool_error(path, "%s", strerror(rc));
    rc = rc == 0 ? take_lines(text.data, take, context) : -1;
    free(text.data);
    if (file != NULL && file != stdin)
        fclose(file);
    return rc;
}
