/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The text is what Python prints for a dict, so it is parsed as such, by one
 * function a kind of value; the type becomes JSON on the way.
 */
#include "loader/format/npy.h"

#include "base/utf8.h"

#include <endian.h>
#include <errno.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define TEXT_MAX (1u << 20)
#define DEPTH_MAX 16

struct literal {
    const char *at, *end;
    FILE *json;
    const char *why;
    unsigned depth;
    bool is_latin1; /* versions 1 and 2; 3 is UTF-8 */
};

static char peek(struct literal *text)
{
    while (text->at < text->end && (*text->at == ' ' || *text->at == '\n'))
        text->at++;
    return text->at < text->end ? *text->at : '\0';
}

static bool take(struct literal *text, char what)
{
    if (peek(text) != what)
        return false;
    text->at++;
    return true;
}

/*
 * Take a string literal, without quotes or unescaping; false if there is none.
 */
static bool take_string(struct literal *text, const char **begin, int *length)
{
    const char *end;
    char quote;

    take(text, 'u'); /* of Python 2 */
    quote = peek(text);
    if (quote != '\'' && quote != '"')
        return false;
    *begin = ++text->at;
    for (end = *begin; end < text->end && *end != quote; end++)
        if (*end == '\\' && end + 1 < text->end)
            end++;
    if (end == text->end)
        return false;
    *length = (int)(end - *begin);
    text->at = end + 1;
    return true;
}

/* Decode an escape of repr(), after its backslash. @return -1 if invalid. */
static long take_escape(const char **at, const char *end)
{
    static const char from[] = "\\'\"nrt", to[] = "\\'\"\n\r\t";
    char kind = *(*at)++, digits[9] = "";
    const char *found = strchr(from, kind);
    size_t count = kind == 'x' ? 2 : kind == 'u' ? 4 : kind == 'U' ? 8 : 0;

    if (found != NULL)
        return to[found - from];
    if (count == 0 || (size_t)(end - *at) < count)
        return -1;
    memcpy(digits, *at, count);
    *at += count;
    return strspn(digits, "0123456789abcdefABCDEF") == count
               ? strtol(digits, NULL, 16)
               : -1;
}

/* Print a character in UTF-8, so that names match across file versions. */
static void print_character(FILE *json, unsigned long code)
{
    char bytes[4];
    size_t length;

    if (code < 0x20 || code == '"' || code == '\\' ||
        (code >= 0xd800 && code <= 0xdfff)) {
        fprintf(json, "\\u%04lx", code);
        return;
    }
    length = utf8_encode(code, bytes);
    fwrite(bytes, 1, length, json);
}

/* Print a literal from take_string() as a JSON string. */
static bool print_string(struct literal *text, const char *at, int length)
{
    const char *end = at + length;

    fputc('"', text->json);
    while (at < end) {
        unsigned char byte = (unsigned char)*at++;
        long code = byte == '\\' ? take_escape(&at, end) : byte;

        if (code < 0 || code > 0x10ffff)
            return false;
        if (byte >= 0x80 && !text->is_latin1)
            fputc(byte, text->json);
        else
            print_character(text->json, (unsigned long)code);
    }
    fputc('"', text->json);
    return true;
}

static bool take_number(struct literal *text, int64_t *out)
{
    char *end;

    if (peek(text) < '0' || peek(text) > '9')
        return false;
    errno = 0;
    *out = strtoll(text->at, &end, 10); /* the text ends with a NUL */
    text->at = end;
    if (*end == 'L') /* of Python 2 */
        text->at++;
    return errno == 0;
}

/* Parse a shape: "(3, 4)", "(3,)", "()" or a number. */
static bool take_shape(struct literal *text, int64_t *dims, unsigned *ndims)
{
    *ndims = 0;
    if (!take(text, '('))
        return take_number(text, &dims[(*ndims)++]);
    while (!take(text, ')')) {
        if (*ndims == TYPE_DIMS_MAX || !take_number(text, &dims[*ndims]))
            return false;
        ++*ndims;
        if (!take(text, ',') && peek(text) != ')')
            return false;
    }
    return true;
}

static bool multiply(uint64_t *size, const int64_t *dims, unsigned ndims)
{
    for (unsigned i = 0; i < ndims; i++)
        if (ckd_mul(size, *size, (uint64_t)dims[i]))
            return false;
    return true;
}

/* Parse a simple type, such as "<f4", "|S10", "<M8[ns]" or "<U7". */
static bool take_plain(struct literal *text, uint64_t *bytes)
{
    const char *name;
    int length;
    char kind;

    if (!take_string(text, &name, &length) || length < 2)
        return false;
    kind = name[strchr("<>|=", *name) != NULL];
    if (kind == 'O') {
        text->why = "it holds Python's objects, not data";
        return false;
    }
    *bytes = strtoull(name + 1 + (strchr("<>|=", *name) != NULL), NULL, 10);
    if (kind == 'U')
        *bytes *= 4;
    return print_string(text, name, length) && *bytes <= INT32_MAX;
}

static bool take_type(struct literal *text, uint64_t *bytes);

/*
 * Parse a field: ('x', '<f4') or ('x', '<f4', (3,)). The name may also be
 * ('title', 'x').
 */
static bool take_field(struct literal *text, uint64_t *bytes)
{
    int64_t dims[TYPE_DIMS_MAX];
    const char *name;
    bool has_title;
    unsigned ndims = 0;
    int length;

    if (!take(text, '('))
        return false;
    has_title = take(text, '(');
    if (!take_string(text, &name, &length) ||
        (has_title && (!take(text, ',') || !take_string(text, &name, &length) ||
                       !take(text, ')'))) ||
        !take(text, ','))
        return false;
    fputc('[', text->json);
    if (!print_string(text, name, length))
        return false;
    fputs(", ", text->json);
    if (!take_type(text, bytes))
        return false;
    if (take(text, ',') && peek(text) != ')') {
        if (!take_shape(text, dims, &ndims) || !multiply(bytes, dims, ndims))
            return false;
        fputs(", [", text->json);
        for (unsigned i = 0; i < ndims; i++)
            fprintf(text->json, "%s%" PRId64, i > 0 ? ", " : "", dims[i]);
        fputc(']', text->json);
    }
    fputc(']', text->json);
    return take(text, ')');
}

static bool take_type(struct literal *text, uint64_t *bytes)
{
    *bytes = 0;
    if (peek(text) != '[')
        return take_plain(text, bytes);
    text->at++;
    if (text->depth++ == DEPTH_MAX)
        return false;
    fputc('[', text->json);
    for (bool is_first = true; !take(text, ']'); is_first = false) {
        uint64_t field;

        if (!is_first)
            fputs(", ", text->json);
        if (!take_field(text, &field) || ckd_add(bytes, *bytes, field) ||
            (!take(text, ',') && peek(text) != ']'))
            return false;
    }
    fputc(']', text->json);
    text->depth--;
    return true;
}

/* What the dict says. */
struct parsed {
    uint64_t bytes; /* of an element */
    bool is_fortran;
    int64_t dims[TYPE_DIMS_MAX];
    unsigned ndims;
};

static bool take_bool(struct literal *text, bool *out)
{
    static const char *const words[] = {"False", "True"};

    peek(text);
    for (int i = 0; i < 2; i++)
        if (strncmp(text->at, words[i], strlen(words[i])) == 0) {
            text->at += strlen(words[i]);
            *out = i == 1;
            return true;
        }
    return false;
}

static bool take_dict(struct literal *text, struct parsed *parsed)
{
    unsigned found = 0;

    if (!take(text, '{'))
        return false;
    while (!take(text, '}')) {
        const char *key;
        int length;
        bool is_right;

        if (!take_string(text, &key, &length) || !take(text, ':'))
            return false;
        if (length == 5 && memcmp(key, "descr", 5) == 0)
            is_right = take_type(text, &parsed->bytes);
        else if (length == 5 && memcmp(key, "shape", 5) == 0)
            is_right = take_shape(text, parsed->dims, &parsed->ndims);
        else
            is_right = length == 13 && memcmp(key, "fortran_order", 13) == 0 &&
                       take_bool(text, &parsed->is_fortran);
        found++;
        if (!is_right || (!take(text, ',') && peek(text) != '}'))
            return false;
    }
    return found == 3;
}

static int check_header(const struct parsed *parsed, uint64_t size,
                        struct npy *npy, const char **why)
{
    unsigned inner = parsed->ndims > 0;
    uint64_t all;

    npy->rows = inner ? (uint64_t)parsed->dims[0] : 1;
    npy->length = parsed->bytes;
    if (!multiply(&npy->length, parsed->dims + inner, parsed->ndims - inner) ||
        ckd_mul(&all, npy->length, npy->rows))
        return -EPROTO;
    npy->is_fortran = parsed->is_fortran && npy->length > parsed->bytes;
    if (npy->length == 0)
        *why = "its rows have no bytes";
    else if (all != size - npy->begin)
        *why = all > size - npy->begin ? "it is cut short"
                                       : "there is more behind its array";
    return *why != NULL ? -EPROTO : 0;
}

/* Set the type of a row. @param json  the type of an element. */
static int describe(const struct parsed *parsed, const char *json,
                    struct npy *npy)
{
    struct type *row = &npy->row;
    char name[sizeof(row->name)];

    if (sscanf(json, "\"%15[^\"]", name) != 1 || type_parse(name, row) != 0)
        *row = (struct type){.bytes = parsed->bytes};
    row->ndims = parsed->ndims > 0 ? parsed->ndims - 1 : 0;
    memcpy(row->dims, parsed->dims + 1, row->ndims * sizeof(*row->dims));
    npy->type = type_write(row, json);
    return npy->type != NULL ? 0 : -ENOMEM;
}

static int parse(struct literal text, uint64_t size, struct npy *npy,
                 const char **why)
{
    struct parsed parsed = {.ndims = 0};
    char *json = NULL;
    size_t json_size;
    int rc = -EPROTO;

    text.json = open_memstream(&json, &json_size);
    if (text.json == NULL)
        return -ENOMEM;
    if (take_dict(&text, &parsed))
        rc = check_header(&parsed, size, npy, &text.why);
    if (fclose(text.json) != 0)
        rc = -ENOMEM;
    *why = text.why;
    if (rc == 0)
        rc = describe(&parsed, json, npy);
    free(json);
    return rc;
}

int npy_read(struct window *window, struct npy *npy_out, const char **why_out)
{
    const unsigned char *bytes;
    struct npy npy = {.begin = 10};
    struct literal text = {.at = NULL};
    uint32_t length;
    uint16_t shorter;
    char *copy;
    int rc = window_look(window, 0, 12, &bytes);

    *why_out = NULL;
    if (rc != 0)
        return rc;
    if (memcmp(bytes, NPY_MAGIC, 6) != 0 || bytes[6] < 1 || bytes[6] > 3)
        return -EPROTO;
    text.is_latin1 = bytes[6] < 3;
    memcpy(&shorter, bytes + 8, 2);
    length = le16toh(shorter);
    if (bytes[6] > 1) {
        memcpy(&length, bytes + 8, 4);
        length = le32toh(length);
        npy.begin = 12;
    }
    if (length > TEXT_MAX)
        return -EPROTO;
    rc = window_look(window, npy.begin, length, &bytes);
    if (rc != 0)
        return rc;
    copy = strndup((const char *)bytes, length);
    if (copy == NULL)
        return -ENOMEM;
    npy.begin += length;
    text.at = copy;
    text.end = copy + strlen(copy);
    rc = parse(text, window->source->size, &npy, why_out);
    free(copy);
    if (rc == 0)
        *npy_out = npy;
    return rc;
}
