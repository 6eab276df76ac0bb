/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each line is parsed here, so that a file that was cut off, or is indented
 * JSON, fails when it is indexed and not hours into a run.
 */
#include "loader/format/jsonl.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/textfile.h"
#include "base/utf8.h"
#include "loader/format/json.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define SEARCH_STEP 4096u
#define CONVERT(encoding)                                                      \
    "not UTF-8, as JSON Lines must be: convert the file, as by `iconv "        \
    "-f " encoding " -t UTF-8 <OLD >NEW'"

struct lines {
    struct window window;
    char *long_line; /* one that is longer than the window */
    uint64_t next;   /* where the next one begins */
    uint64_t number; /* of the last one */
};

struct line {
    const char *text;
    size_t length; /* 0: it is blank */
    uint64_t offset;
};

/* Find the end of the line at lines->next; advance next past the line break. */
static int pass_line(struct lines *lines, uint64_t *end_out)
{
    uint64_t size = lines->window.source->size, at = lines->next;
    const unsigned char *bytes;
    bool is_cr = false;
    int rc;

    for (size_t step = 0, length = 0; length == step && at < size;) {
        const unsigned char *end;

        step = size - at < SEARCH_STEP ? (size_t)(size - at) : SEARCH_STEP;
        rc = window_look(&lines->window, at, step, &bytes);
        if (rc != 0)
            return rc;
        end = memchr(bytes, '\n', step);
        length = end != NULL ? (size_t)(end - bytes) : step;
        end = memchr(bytes, '\r', length);
        is_cr = end != NULL;
        length = is_cr ? (size_t)(end - bytes) : length;
        at += length;
        if (at - lines->next > INDEX_SAMPLE_MAX)
            return -EFBIG;
    }
    *end_out = at;
    lines->next = at + 1;
    if (!is_cr || lines->next >= size)
        return 0;
    rc = window_look(&lines->window, lines->next, 1, &bytes);
    lines->next += rc == 0 && *bytes == '\n';
    return rc;
}

static int fetch(struct lines *lines, struct line *line)
{
    const struct scan_source *source = lines->window.source;
    const unsigned char *bytes = NULL;
    int rc;

    if (line->length <= WINDOW_SIZE) {
        rc = window_look(&lines->window, line->offset, line->length, &bytes);
        line->text = (const char *)bytes;
        return rc;
    }
    free(lines->long_line);
    line->text = lines->long_line = mem_calloc(1, line->length);
    if (lines->long_line == NULL)
        return -ENOMEM;
    return source->read(source->context, line->offset, lines->long_line,
                        line->length);
}

static bool is_blank(const struct line *line)
{
    for (size_t i = 0; i < line->length; i++)
        if (line->text[i] != ' ' && line->text[i] != '\t')
            return false;
    return true;
}

/* Read the next line that is not blank. @return -ENODATA: there is none. */
static int next_line(struct lines *lines, struct line *line)
{
    do {
        uint64_t end = 0;
        size_t mark;
        int rc;

        if (lines->next >= lines->window.source->size)
            return -ENODATA;
        lines->number++;
        line->offset = lines->next;
        rc = pass_line(lines, &end);
        if (rc != 0)
            return rc;
        line->length = (size_t)(end - line->offset);
        rc = fetch(lines, line);
        if (rc != 0)
            return rc;
        /* On any line, for files get joined by cat. */
        mark = textfile_mark_length(line->text, line->length);
        *line = (struct line){line->text + mark, line->length - mark,
                              line->offset + mark};
    } while (is_blank(line));
    return 0;
}

static bool is_utf8(const struct line *line)
{
    const unsigned char *bytes = (const unsigned char *)line->text;

    for (size_t at = 0, length; at < line->length; at += length) {
        length = utf8_sequence(bytes + at, line->length - at);
        if (length == 0)
            return false;
    }
    return true;
}

static bool is_json(const struct line *line)
{
    struct json json;

    json_begin(&json, line->text, line->length);
    json_skip(&json);
    return json_is_over(&json);
}

/* Validate a line. @return why it is no sample, or NULL if it is one. */
static const char *fault_of(const struct lines *lines, const struct line *line)
{
    const char *wide = line->offset == 0
                           ? textfile_wide_encoding(line->text, line->length)
                           : NULL;

    if (wide != NULL)
        return strcmp(wide, "UTF-16") == 0 ? CONVERT("UTF-16")
                                           : CONVERT("UTF-32");
    if (is_json(line))
        return is_utf8(line) ? NULL : CONVERT("CP1252");
    if (lines->next > lines->window.source->size && lines->number > 1)
        return "no JSON value, and the last line: the file may be cut short";
    return "no JSON value, or one nested deeper than 64; `jq -c .' puts "
           "indented values on a line each, `jq -c .[]' those of an array";
}

static void lines_fini(struct lines *lines)
{
    window_fini(&lines->window);
    free(lines->long_line);
}

int jsonl_scan(const struct scan_source *source, scan_row_fn found,
               void *context, uint64_t *line_out, const char **why_out)
{
    struct lines lines = {.number = 0};
    struct line line;
    const char *why = NULL;
    int rc = window_init(&lines.window, source);

    while (rc == 0 && (rc = next_line(&lines, &line)) == 0) {
        struct index_row row = {.offset = line.offset,
                                .length = (uint32_t)line.length,
                                .crc32c = crc32c(0, line.text, line.length)};

        why = fault_of(&lines, &line);
        rc = why != NULL ? -EPROTO : found(context, &row);
    }
    lines_fini(&lines);
    if (rc == -ENODATA)
        return 0;
    *line_out = lines.number;
    *why_out = why;
    return rc;
}

bool jsonl_is_likely(const struct scan_source *source)
{
    struct scan_source head = *source;
    struct lines lines = {.number = 0};
    struct line line;
    bool is_likely;

    if (head.size > WINDOW_SIZE)
        head.size = WINDOW_SIZE;
    is_likely = window_init(&lines.window, &head) == 0 &&
                next_line(&lines, &line) == 0 && line.text[0] == '{' &&
                is_json(&line) && next_line(&lines, &line) == 0 &&
                line.text[0] == '{';
    lines_fini(&lines);
    return is_likely;
}
