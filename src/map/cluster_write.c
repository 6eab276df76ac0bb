/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Writes a cluster file from its raw form, by the table of fields and libyaml's
 * emitter. Texts are quoted, so that tools that rewrite YAML take none for a
 * number or a truth value.
 */
#include "map/cluster_raw.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include <yaml.h>

struct writer {
    yaml_emitter_t emitter;
    yaml_event_t event;
    int rc;
};

/* Emit writer->event. @param is_made  the result of initializing it. */
static void emit(struct writer *writer, int is_made)
{
    if (writer->rc != 0 && is_made)
        yaml_event_delete(&writer->event);
    else if (writer->rc == 0 &&
             (!is_made || !yaml_emitter_emit(&writer->emitter, &writer->event)))
        writer->rc = -ENOMEM;
}

static void put_text(struct writer *writer, const char *text, bool is_plain)
{
    yaml_scalar_style_t style =
        is_plain ? YAML_PLAIN_SCALAR_STYLE : YAML_SINGLE_QUOTED_SCALAR_STYLE;
    int is_made;

    for (const unsigned char *c = (const unsigned char *)text; *c != '\0'; c++)
        if (*c < ' ')
            writer->rc = -EINVAL;
        else if (*c > '~') /* Unicode's line breaks are escaped then */
            style = YAML_DOUBLE_QUOTED_SCALAR_STYLE;
    errno = 0;
    is_made = yaml_scalar_event_initialize(&writer->event, nullptr, nullptr,
                                           (const yaml_char_t *)text, -1, true,
                                           true, style);
    if (!is_made && errno != ENOMEM) /* no UTF-8 */
        writer->rc = -EINVAL;
    emit(writer, is_made);
}

/* True if a field has a value, an item, or a mapping with either. */
static bool is_given(const struct cluster_field *field, const void *mapping)
{
    unsigned count;
    const char *values = cluster_field_values(field, mapping, &count);

    if (field->count_offset != 0)
        return count > 0;
    if (field->kind != FIELD_MAPPING)
        return *(char *const *)values != nullptr;
    for (field = field->fields; field->name != nullptr; field++)
        if (is_given(field, values))
            return true;
    return false;
}

static void put_mapping(struct writer *writer,
                        const struct cluster_field *fields,
                        const void *mapping);

static void put_field(struct writer *writer, const struct cluster_field *field,
                      const void *mapping)
{
    /* Tools that compute with doubles would round larger numbers. */
    bool is_plain = field->kind == FIELD_WORD || field->kind == FIELD_TRUTH ||
                    (field->kind == FIELD_NUMBER && field->max <= UINT32_MAX);
    unsigned count;
    const char *values = cluster_field_values(field, mapping, &count);

    put_text(writer, field->name, true);
    if (field->count_offset != 0)
        emit(writer, yaml_sequence_start_event_initialize(
                         &writer->event, nullptr, nullptr, true,
                         YAML_BLOCK_SEQUENCE_STYLE));
    for (unsigned i = 0; i < count; i++)
        if (field->kind == FIELD_MAPPING)
            put_mapping(writer, field->fields, values + i * field->size);
        else
            put_text(writer, ((char *const *)values)[i], is_plain);
    if (field->count_offset != 0)
        emit(writer, yaml_sequence_end_event_initialize(&writer->event));
}

static void put_mapping(struct writer *writer,
                        const struct cluster_field *fields, const void *mapping)
{
    emit(writer,
         yaml_mapping_start_event_initialize(&writer->event, nullptr, nullptr,
                                             true, YAML_BLOCK_MAPPING_STYLE));
    for (; fields->name != nullptr; fields++)
        if (is_given(fields, mapping) ||
            (fields->is_required && fields->count_offset != 0))
            put_field(writer, fields, mapping);
    emit(writer, yaml_mapping_end_event_initialize(&writer->event));
}

/* @param text_inout  NULL at first; the caller frees it, also after a failure. */
static int put_document(const struct raw_cluster *raw, char **text_inout)
{
    struct writer writer = {};
    yaml_event_t *event = &writer.event;
    size_t len;
    FILE *out = open_memstream(text_inout, &len);

    if (out == nullptr)
        return -ENOMEM;
    if (!yaml_emitter_initialize(&writer.emitter))
        writer.rc = -ENOMEM;
    yaml_emitter_set_output_file(&writer.emitter, out);
    yaml_emitter_set_width(&writer.emitter, -1); /* a line for each value */
    yaml_emitter_set_unicode(&writer.emitter, true);
    emit(&writer,
         yaml_stream_start_event_initialize(event, YAML_UTF8_ENCODING));
    emit(&writer, yaml_document_start_event_initialize(event, nullptr, nullptr,
                                                       nullptr, true));
    put_mapping(&writer, cluster_fields, raw);
    emit(&writer, yaml_document_end_event_initialize(event, true));
    emit(&writer, yaml_stream_end_event_initialize(event));
    yaml_emitter_delete(&writer.emitter);
    return fclose(out) == 0 ? writer.rc : -ENOMEM;
}

static const char *next_line(const char *line)
{
    line += strcspn(line, "\n");
    return line + (*line == '\n');
}

/* Indent lists below their key, which libyaml's emitter cannot do. The manual
 * has that layout, and sites' scripts add lines in it. */
static void indent_lists(FILE *out, const char *line)
{
    unsigned dashes = 0; /* a bit for the column of each open list */

    for (; *line != '\0'; line = next_line(line)) {
        size_t column = strspn(line, " ");

        dashes &= (1u << column) - 1;
        dashes |= (unsigned)(line[column] == '-') << column;
        fprintf(out, "%*s%.*s", 2 * __builtin_popcount(dashes), "",
                (int)(next_line(line) - line), line);
    }
}

int cluster_raw_write(const struct raw_cluster *raw, const char *old,
                      char **text_out)
{
    char *document = nullptr, *text = nullptr;
    size_t len;
    int rc = put_document(raw, &document);
    FILE *out = rc == 0 ? open_memstream(&text, &len) : nullptr;

    if (out != nullptr) {
        for (; *old != '\0'; old = next_line(old))
            if (*old == '#')
                fprintf(out, "%.*s\n", (int)strcspn(old, "\r\n"), old);
        indent_lists(out, document);
    }
    free(document);
    if (out != nullptr && fclose(out) == 0) {
        *text_out = text;
        return 0;
    }
    free(text);
    return rc != 0 ? rc : -ENOMEM;
}
