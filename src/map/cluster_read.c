/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads a cluster file into its raw form.
 *
 * The happy path: libyaml loads the document, the migration brings it up to
 * date, and the table of fields is walked along it. The document stays for
 * later refusals, since its nodes know their lines.
 *
 * Possible failure modes are: a text that is no YAML, or has two documents or
 * an alias; a field that is unknown, missing, repeated or of the wrong kind.
 */
#include "map/cluster_raw.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <yaml.h>

#include "base/format.h"
#include "base/mem.h"
#include "migrate/map.h"

/* --- Refusals --- */

/* @param line  0: none is known. */
static int refuse_at(const struct cluster_source *source, size_t line,
                     const char *cause)
{
    /* A long name is cut, so that there is room for the cause. */
    snprintf(source->text, CLUSTER_TEXT_MAX, "%.200s: ", source->name);
    if (line != 0)
        format_append(source->text, CLUSTER_TEXT_MAX, "line %zu: ", line);
    format_append(source->text, CLUSTER_TEXT_MAX, "%s", cause);
    return -EINVAL;
}

static yaml_node_t *node_of(const struct cluster_source *source, int id)
{
    return yaml_document_get_node(source->document, id);
}

static const char *key_of(const struct cluster_source *source,
                          const yaml_node_pair_t *pair)
{
    const yaml_node_t *key = node_of(source, pair->key);

    return key->type == YAML_SCALAR_NODE ? (const char *)key->data.scalar.value
                                         : "?";
}

/* Find a mapping's last pair with this key. @return how many have the key. */
static unsigned find_pair(const struct cluster_source *source,
                          const yaml_node_t *node, const char *key,
                          const yaml_node_pair_t **pair_out)
{
    unsigned count = 0;

    for (auto pair = node->data.mapping.pairs.start;
         pair < node->data.mapping.pairs.top; pair++)
        if (strcmp(key_of(source, pair), key) == 0) {
            *pair_out = pair;
            count++;
        }
    return count;
}

static unsigned count_items(const yaml_node_t *node)
{
    return (unsigned)(node->data.sequence.items.top -
                      node->data.sequence.items.start);
}

/* Walk as far as a path exists. @return the line of the last step, or 0. */
static size_t find_line(const struct cluster_source *source, const char *path)
{
    const yaml_node_t *node = yaml_document_get_root_node(source->document);
    char steps[CLUSTER_PATH_MAX], *rest = steps, *step;
    const yaml_node_pair_t *pair;
    size_t line = 0;

    snprintf(steps, sizeof(steps), "%s", path);
    while ((step = strtok_r(rest, ".[]", &rest)) != nullptr) {
        if (node->type == YAML_SEQUENCE_NODE &&
            raw_number(step) < count_items(node)) {
            node = node_of(source,
                           node->data.sequence.items.start[raw_number(step)]);
            line = node->start_mark.line + 1;
        } else if (node->type == YAML_MAPPING_NODE &&
                   find_pair(source, node, step, &pair) > 0) {
            node = node_of(source, pair->value);
            line = node_of(source, pair->key)->start_mark.line + 1;
        } else {
            break;
        }
    }
    return line;
}

int cluster_refuse(const struct cluster_source *source, const char *path,
                   const char *format, ...)
{
    char cause[CLUSTER_TEXT_MAX];
    int len = snprintf(cause, sizeof(cause), "%s%s", path, *path ? ": " : "");
    va_list args;

    va_start(args, format);
    vsnprintf(cause + len, sizeof(cause) - (size_t)len, format, args);
    va_end(args);
    return refuse_at(source, find_line(source, path), cause);
}

/* --- Fields --- */

struct reader {
    struct cluster_source *source;
    bool *is_seen;               /* by node: only an alias leads to one twice */
    char path[CLUSTER_PATH_MAX]; /* the current field */
};

int cluster_check_number(const struct cluster_source *source, const char *path,
                         const char *text, uint64_t min, uint64_t max)
{
    char *end;
    uint64_t value;

    errno = 0;
    value = strtoull(text, &end, 10);
    if (*text < '0' || *text > '9' || *end != '\0')
        return cluster_refuse(source, path, "'%.64s' is not a number", text);
    if (errno != 0 || value < min || value > max)
        return cluster_refuse(
            source, path, "%.64s is out of range (%" PRIu64 " to %" PRIu64 ")",
            text, min, max);
    return 0;
}

/* Return "true" or "false" for one of YAML 1.1's words, or else nullptr. */
static const char *spell_truth(const char *text)
{
    static const char *const words[] = {"true", "false", "yes", "no",
                                        "on",   "off",   "y",   "n"};

    for (size_t i = 0; i < sizeof(words) / sizeof(*words); i++)
        if (strcasecmp(text, words[i]) == 0)
            return words[i % 2];
    return nullptr;
}

static int read_scalar(struct reader *reader, const struct cluster_field *field,
                       const yaml_node_t *node, char **text_out)
{
    struct cluster_source *source = reader->source;
    const char *given = (const char *)node->data.scalar.value;
    const char *text = field->kind == FIELD_TRUTH ? spell_truth(given) : given;

    if (strlen(given) != node->data.scalar.length)
        return cluster_refuse(source, reader->path, "has a NUL character");
    if (*given == '\0' && field->kind != FIELD_ANY)
        return cluster_refuse(source, reader->path, "is empty");
    if (text == nullptr)
        return cluster_refuse(source, reader->path,
                              "'%.64s' is neither true nor false", given);
    if (field->kind == FIELD_PATH && *text != '/')
        return cluster_refuse(source, reader->path,
                              "'%.64s' does not begin with /", text);
    if (field->kind == FIELD_NUMBER &&
        cluster_check_number(source, reader->path, text, field->min,
                             field->max) != 0)
        return -EINVAL;
    /* Programs of release 0.9 get this text too, and know only one spelling. */
    source->is_changed |= strcmp(text, given) != 0;
    *text_out = mem_strdup(text);
    return *text_out != nullptr ? 0 : -ENOMEM;
}

/* Return a node that must be of this type, or nullptr after a refusal. */
static const yaml_node_t *visit(struct reader *reader, int id,
                                yaml_node_type_t type)
{
    static const char *const types[] = {[YAML_SCALAR_NODE] = "a single value",
                                        [YAML_SEQUENCE_NODE] = "a list",
                                        [YAML_MAPPING_NODE] = "a mapping"};
    const yaml_node_t *node = node_of(reader->source, id);

    if (reader->is_seen[id]) {
        cluster_refuse(reader->source, reader->path,
                       "is an alias, or has one: write the value out");
        return nullptr;
    }
    reader->is_seen[id] = true;
    if (node->type == type)
        return node;
    cluster_refuse(reader->source, reader->path, "must be %s, but is %s",
                   types[type], types[node->type]);
    return nullptr;
}

static int read_mapping(struct reader *reader,
                        const struct cluster_field *fields, int id,
                        void *mapping);

static int read_value(struct reader *reader, const struct cluster_field *field,
                      int id, void *value)
{
    const yaml_node_t *node;

    if (field->kind == FIELD_MAPPING)
        return read_mapping(reader, field->fields, id, value);
    node = visit(reader, id, YAML_SCALAR_NODE);
    return node != nullptr ? read_scalar(reader, field, node, value) : -EINVAL;
}

static int read_list(struct reader *reader, const struct cluster_field *field,
                     int id, char *mapping)
{
    const yaml_node_t *node = visit(reader, id, YAML_SEQUENCE_NODE);
    unsigned count = node != nullptr ? count_items(node) : 0;
    size_t len = strlen(reader->path);
    char *items;
    int rc = 0;

    if (count == 0)
        return node != nullptr ? 0 : -EINVAL;
    items = mem_calloc(count, field->size);
    if (items == nullptr)
        return -ENOMEM;
    memcpy(mapping + field->offset, &items, sizeof(items));
    memcpy(mapping + field->count_offset, &count, sizeof(count));
    for (unsigned i = 0; rc == 0 && i < count; i++) {
        snprintf(reader->path + len, CLUSTER_PATH_MAX - len, "[%u]", i);
        rc = read_value(reader, field, node->data.sequence.items.start[i],
                        items + i * field->size);
    }
    return rc;
}

/* Name a field of the mapping whose path has this length. @return the path. */
static const char *enter(struct reader *reader, size_t len, const char *name)
{
    snprintf(reader->path + len, CLUSTER_PATH_MAX - len, "%s%.48s",
             len > 0 ? "." : "", name);
    return reader->path;
}

static int read_field(struct reader *reader, const struct cluster_field *field,
                      const yaml_node_pair_t *pair, char *mapping)
{
    int rc =
        visit(reader, pair->key, YAML_SCALAR_NODE) != nullptr ? 0 : -EINVAL;

    if (rc == 0)
        rc = field->count_offset != 0
                 ? read_list(reader, field, pair->value, mapping)
                 : read_value(reader, field, pair->value,
                              mapping + field->offset);
    if (rc != 0)
        cluster_field_clear(field, mapping);
    return rc;
}

static bool has_field(const struct cluster_field *fields, const char *name)
{
    while (fields->name != nullptr && strcmp(fields->name, name) != 0)
        fields++;
    return fields->name != nullptr;
}

/* A misspelled field is reported as unknown, not as missing. */
static int read_mapping(struct reader *reader,
                        const struct cluster_field *fields, int id,
                        void *mapping)
{
    const struct cluster_source *source = reader->source;
    const yaml_node_t *node = visit(reader, id, YAML_MAPPING_NODE);
    const yaml_node_pair_t *pair;
    const char *missing = nullptr;
    size_t len = strlen(reader->path);
    int rc = node != nullptr ? 0 : -EINVAL;

    for (auto field = fields; rc == 0 && field->name != nullptr; field++) {
        unsigned count = find_pair(source, node, field->name, &pair);

        if (count > 0) {
            enter(reader, len, field->name);
            rc = count == 1
                     ? read_field(reader, field, pair, mapping)
                     : cluster_refuse(source, reader->path, "given twice");
        } else if (field->is_required && missing == nullptr) {
            missing = field->name;
        }
    }
    if (rc != 0)
        return rc;
    for (pair = node->data.mapping.pairs.start;
         pair < node->data.mapping.pairs.top; pair++)
        if (!has_field(fields, key_of(source, pair)))
            return cluster_refuse(source,
                                  enter(reader, len, key_of(source, pair)),
                                  "unknown field");
    return missing != nullptr
               ? cluster_refuse(source, enter(reader, len, missing), "missing")
               : 0;
}

/* --- The document --- */

/* Return the offset at which a line begins, counting from 0; at most the last
 * line's. */
static size_t find_offset(const char *yaml, size_t len, size_t line)
{
    size_t start = 0;

    for (size_t at = 1; line > 0 && at < len; at++)
        if (yaml[at - 1] == '\n') {
            start = at;
            line--;
        }
    return start;
}

/* Refuse with libyaml's words. @param len_inout  cut before the faulty line. */
static int refuse_syntax(const struct cluster_source *source,
                         const yaml_parser_t *parser, size_t *len_inout)
{
    size_t line = parser->problem_mark.line;

    if (parser->error == YAML_MEMORY_ERROR)
        return -ENOMEM;
    if (parser->error == YAML_READER_ERROR) /* it tells the offset only */
        for (size_t at = 0; at < parser->problem_offset; at++)
            line += source->yaml[at] == '\n';
    refuse_at(source, line + 1, parser->problem);
    if (parser->context != nullptr)
        format_append(source->text, CLUSTER_TEXT_MAX, " (%s, from line %zu)",
                      parser->context, parser->context_mark.line + 1);
    *len_inout = find_offset(source->yaml, *len_inout, line);
    return -EINVAL;
}

/* libyaml leaves a document empty if it fails, or finds none. */
static int load_document(const struct cluster_source *source, size_t *len_inout)
{
    yaml_document_t second = {};
    yaml_parser_t parser;
    int rc = 0;

    if (!yaml_parser_initialize(&parser))
        return -ENOMEM;
    yaml_parser_set_input_string(&parser, (const yaml_char_t *)source->yaml,
                                 *len_inout);
    if (!yaml_parser_load(&parser, source->document) ||
        (!source->may_cut && !yaml_parser_load(&parser, &second)))
        rc = refuse_syntax(source, &parser, len_inout);
    else if (yaml_document_get_root_node(&second) != nullptr)
        rc = refuse_at(source, second.start_mark.line + 1,
                       "a second document begins here; only one is allowed");
    yaml_document_delete(&second);
    yaml_parser_delete(&parser);
    return rc;
}

static int open_source(struct cluster_source *source, const char *yaml,
                       size_t len)
{
    struct migrate_refusal refusal;
    size_t tried;
    int rc;

    len = migrate_map_length(yaml, len);
    source->yaml = mem_calloc(len + 1, 1);
    source->document = mem_calloc(1, sizeof(yaml_document_t));
    if (source->yaml == nullptr || source->document == nullptr)
        return -ENOMEM;
    memcpy(source->yaml, yaml, len);
    do {
        tried = len;
        rc = load_document(source, &len);
    } while (source->may_cut && len < tried);
    if (rc != 0)
        return rc;
    if (yaml_document_get_root_node(source->document) == nullptr)
        return refuse_at(source, 0, "the file is empty");
    rc = migrate_map(source->document, source->yaml, &refusal);
    source->is_changed = rc > 0;
    if (rc == -EINVAL && !source->may_cut)
        return refuse_at(source, refusal.line, refusal.cause);
    return rc == -ENOMEM ? rc : 0;
}

int cluster_raw_read(struct cluster_source *source, const char *yaml,
                     size_t len, struct raw_cluster **raw_out)
{
    struct reader reader = {.source = source};
    int rc = open_source(source, yaml, len);

    *raw_out = nullptr;
    if (rc != 0)
        return rc;
    reader.is_seen = mem_calloc(
        (size_t)(source->document->nodes.top - source->document->nodes.start) +
            1,
        sizeof(bool));
    *raw_out = mem_calloc(1, sizeof(**raw_out));
    rc = reader.is_seen != nullptr && *raw_out != nullptr
             ? read_mapping(&reader, cluster_fields, 1, *raw_out) /* the root */
             : -ENOMEM;
    free(reader.is_seen);
    return rc;
}

void cluster_source_fini(struct cluster_source *source)
{
    if (source->document != nullptr)
        yaml_document_delete(source->document);
    free(source->document);
    free(source->yaml);
}
