/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster file's schema, read with libcyaml (this file alone includes it).
 *
 * The schema holds the shape only: which fields there are and which must be.
 * Every scalar is taken as a string, because libcyaml accepts "1x" as the
 * number 1; cluster_check.c reads the numbers.
 *
 * When libcyaml refuses a file it says so in log lines: the cause first, then
 * a backtrace from the innermost field outwards. They are caught and turned
 * into a field path. The line numbers in the backtrace are those of the event
 * before, so the line is looked up again (cluster_where.c).
 *
 * Each target has its own port in the file, so clients find it without asking.
 * Ports that were counted from one base would fail where one is taken.
 */
#include "map/cluster_raw.h"

#include <ctype.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cyaml/cyaml.h>

#include "base/mem.h"
#include "map/cluster.h"

/* Each field has the name of its member in the raw form. */
#define TEXT_FIELD(type, member, flags)                                        \
    CYAML_FIELD_STRING_PTR(#member, CYAML_FLAG_POINTER | (flags), struct type, \
                           member, 0, CYAML_UNLIMITED)
#define LIST_FIELD(type, member, flags, entry)                                 \
    CYAML_FIELD_SEQUENCE(#member, CYAML_FLAG_POINTER | (flags), struct type,   \
                         member, entry, 0, CYAML_UNLIMITED)

static const cyaml_schema_field_t target_fields[] = {
    TEXT_FIELD(raw_target, id, 0),
    TEXT_FIELD(raw_target, copy, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_target, replaces, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_target, discards, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_target, fill_mib_s, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_target, service, 0),
    TEXT_FIELD(raw_target, directory, 0),
    TEXT_FIELD(raw_target, device, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_target, buffered, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_target, plan_memory, CYAML_FLAG_OPTIONAL),
    CYAML_FIELD_END};

static const cyaml_schema_value_t target_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct raw_target, target_fields)};

/* Of a list: admins, members of etcd, directories. */
static const cyaml_schema_value_t word_schema = {
    CYAML_VALUE_STRING(CYAML_FLAG_POINTER, char, 0, CYAML_UNLIMITED)};

static const cyaml_schema_field_t server_fields[] = {
    TEXT_FIELD(raw_server, name, 0),
    TEXT_FIELD(raw_server, node, 0),
    TEXT_FIELD(raw_server, rdma, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_server, metrics, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_server, directory, CYAML_FLAG_OPTIONAL),
    LIST_FIELD(raw_server, disks, CYAML_FLAG_OPTIONAL, &word_schema),
    LIST_FIELD(raw_server, discards, CYAML_FLAG_OPTIONAL, &word_schema),
    LIST_FIELD(raw_server, cards, CYAML_FLAG_OPTIONAL, &word_schema),
    TEXT_FIELD(raw_server, leaving, CYAML_FLAG_OPTIONAL),
    LIST_FIELD(raw_server, targets, 0, &target_schema),
    LIST_FIELD(raw_server, copies, CYAML_FLAG_OPTIONAL, &target_schema),
    CYAML_FIELD_END};

static const cyaml_schema_value_t server_schema = {
    CYAML_VALUE_MAPPING(CYAML_FLAG_DEFAULT, struct raw_server, server_fields)};

static const cyaml_schema_field_t defaults_fields[] = {
    TEXT_FIELD(raw_defaults, stripe_size, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_defaults, width, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_defaults, replicas, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_defaults, fill_mib_s, CYAML_FLAG_OPTIONAL),
    CYAML_FIELD_END};

static const cyaml_schema_field_t slice_fields[] = {
    TEXT_FIELD(raw_slice_fields, id, 0),
    TEXT_FIELD(raw_slice_fields, state, 0),
    TEXT_FIELD(raw_slice_fields, host, 0),
    TEXT_FIELD(raw_slice_fields, server, 0),
    TEXT_FIELD(raw_slice_fields, service, 0),
    TEXT_FIELD(raw_slice_fields, directory, 0),
    CYAML_FIELD_END};

static const cyaml_schema_value_t slice_schema = {CYAML_VALUE_MAPPING(
    CYAML_FLAG_DEFAULT, struct raw_slice_fields, slice_fields)};

static const cyaml_schema_field_t coding_fields[] = {
    TEXT_FIELD(raw_coding, data_slices, 0),
    TEXT_FIELD(raw_coding, per_host, 0),
    TEXT_FIELD(raw_coding, last_target, 0),
    LIST_FIELD(raw_coding, targets, 0, &slice_schema),
    CYAML_FIELD_END};

static const cyaml_schema_field_t deployment_fields[] = {
    TEXT_FIELD(raw_deployment, servers, 0),
    TEXT_FIELD(raw_deployment, targets, 0),
    TEXT_FIELD(raw_deployment, stripe_size, 0),
    TEXT_FIELD(raw_deployment, provider, 0),
    TEXT_FIELD(raw_deployment, copies, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_deployment, round_robin, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_deployment, etcd_port, CYAML_FLAG_OPTIONAL),
    LIST_FIELD(raw_deployment, etcd_hosts, CYAML_FLAG_OPTIONAL, &word_schema),
    CYAML_FIELD_END};

static const cyaml_schema_field_t cluster_fields[] = {
    TEXT_FIELD(raw_cluster, cluster, 0),
    TEXT_FIELD(raw_cluster, version, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_cluster, provider, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_cluster, rdma_provider, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_cluster, auth, CYAML_FLAG_OPTIONAL),
    TEXT_FIELD(raw_cluster, secret, CYAML_FLAG_OPTIONAL),
    LIST_FIELD(raw_cluster, admins, CYAML_FLAG_OPTIONAL, &word_schema),
    TEXT_FIELD(raw_cluster, root_squash, CYAML_FLAG_OPTIONAL),
    LIST_FIELD(raw_cluster, etcd, CYAML_FLAG_OPTIONAL, &word_schema),
    LIST_FIELD(raw_cluster, generations, CYAML_FLAG_OPTIONAL, &word_schema),
    CYAML_FIELD_MAPPING("defaults", CYAML_FLAG_OPTIONAL, struct raw_cluster,
                        defaults, defaults_fields),
    TEXT_FIELD(raw_cluster, server_key, CYAML_FLAG_OPTIONAL),
    CYAML_FIELD_STRING_PTR("restored_from", CYAML_FLAG_OPTIONAL,
                           struct raw_cluster, restored_field, 0,
                           CYAML_UNLIMITED),
    CYAML_FIELD_MAPPING_PTR("deployment", CYAML_FLAG_OPTIONAL,
                            struct raw_cluster, deployment_field,
                            deployment_fields),
    CYAML_FIELD_MAPPING_PTR("erasure_coding", CYAML_FLAG_OPTIONAL,
                            struct raw_cluster, erasure_coding, coding_fields),
    LIST_FIELD(raw_cluster, servers, 0, &server_schema),
    CYAML_FIELD_END};

static const cyaml_schema_value_t cluster_schema = {CYAML_VALUE_MAPPING(
    CYAML_FLAG_POINTER, struct raw_cluster, cluster_fields)};

/* What libcyaml said about one load. */
struct verdict {
    char cause[128];
    char path[CLUSTER_PATH_MAX];
};

static void prepend(char *path, const char *step)
{
    size_t len = strlen(path), step_len = strlen(step);
    size_t dot = len > 0 && path[0] != '[';

    if (step_len + dot + len >= CLUSTER_PATH_MAX)
        return; /* deeper than the schema: the line is named anyway */
    memmove(path + step_len + dot, path, len + 1);
    memcpy(path, step, step_len);
    if (dot)
        path[step_len] = '.';
}

/* One line of the backtrace: a field, an entry (from 1), or neither. */
static void note_step(struct verdict *verdict, const char *line)
{
    char field[40], step[48];
    unsigned entry;

    if (sscanf(line, " in mapping field '%39[^']'", field) == 1) {
        prepend(verdict->path, field);
    } else if (sscanf(line, " in sequence entry '%u'", &entry) == 1 &&
               entry > 0) {
        snprintf(step, sizeof(step), "[%u]", entry - 1);
        prepend(verdict->path, step);
    }
}

static void note_line(cyaml_log_t level, void *arg, const char *format,
                      va_list args)
{
    struct verdict *verdict = arg;
    char line[256];
    const char *cause = line;

    vsnprintf(line, sizeof(line), format, args);
    line[strcspn(line, "\n")] = '\0';
    if (strncmp(line, "Load: ", 6) == 0)
        cause += 6;
    if (strncmp(cause, "Backtrace", 9) == 0)
        return;
    if (line[0] == ' ')
        note_step(verdict, line);
    else if (verdict->cause[0] == '\0')
        snprintf(verdict->cause, sizeof(verdict->cause), "%.127s", cause);
}

static void *mem(void *ctx, void *old, size_t size)
{
    if (size > 0)
        return mem_grow(old, 1, size);
    free(old);
    return NULL;
}

static cyaml_config_t config(struct verdict *verdict)
{
    return (cyaml_config_t){
        .log_fn = note_line,
        .log_ctx = verdict,
        .mem_fn = mem,
        .log_level = CYAML_LOG_WARNING,
        .flags = CYAML_CFG_NO_ALIAS,
    };
}

/* If the cause starts so, what follows it (a field's name), else NULL. */
static const char *after(const struct verdict *verdict, const char *start)
{
    size_t len = strlen(start);

    return strncmp(verdict->cause, start, len) == 0 ? verdict->cause + len
                                                    : NULL;
}

/* The innermost field of a path gives way to another in the same mapping. */
static void sibling(char *path, const char *name, bool inside)
{
    size_t len = strlen(path);

    if (!inside) {
        while (len > 0 && path[len - 1] != '.' && path[len - 1] != ']')
            len--;
        len -= len > 0 && path[len - 1] == '.';
    }
    snprintf(path + len, CLUSTER_PATH_MAX - len, "%s%.48s", len > 0 ? "." : "",
             name);
}

/* Say in our words what libcyaml said in its own. */
static int refuse(const struct cluster_source *source, struct verdict *verdict,
                  cyaml_err_t error)
{
    const char *name;

    if (error == CYAML_ERR_OOM) {
        snprintf(source->text, CLUSTER_TEXT_MAX, "%s: out of memory",
                 source->name);
        return -ENOMEM;
    }
    name = after(verdict, "Unexpected key: ");
    if (name != NULL) {
        sibling(verdict->path, name, true);
        return cluster_refuse(source, verdict->path, "unknown field");
    }
    name = after(verdict, "Missing required mapping field: ");
    if (name != NULL) {
        sibling(verdict->path, name, false);
        return cluster_refuse(source, verdict->path, "missing");
    }
    if (after(verdict, "Mapping field already seen: ") != NULL)
        return cluster_refuse(source, verdict->path, "given twice");
    if (verdict->cause[0] == '\0')
        snprintf(verdict->cause, sizeof(verdict->cause), "%s",
                 cyaml_strerror(error));
    for (char *c = verdict->cause; *c != '\0'; c++)
        *c = (char)tolower((unsigned char)*c);
    return cluster_refuse(source, verdict->path, "%s", verdict->cause);
}

int cluster_raw_load(const struct cluster_source *source,
                     struct raw_cluster **raw_out)
{
    struct verdict verdict = {"", ""};
    cyaml_config_t cyaml = config(&verdict);
    struct raw_cluster *raw = NULL;
    cyaml_err_t error;
    int rc;

    error = cyaml_load_data((const uint8_t *)source->yaml, source->len, &cyaml,
                            &cluster_schema, (cyaml_data_t **)&raw, NULL);
    if (error != CYAML_OK)
        return refuse(source, &verdict, error);
    if (raw == NULL)
        return cluster_refuse(source, "", "the file is empty");
    /* A warning: there is a second document, which would go unread. */
    rc = verdict.cause[0] != '\0' ? refuse(source, &verdict, CYAML_OK) : cluster_raw_slices_read(source, raw);
    if (rc != 0) {
        cluster_raw_destroy(&raw);
        return rc;
    }
    *raw_out = raw;
    return 0;
}

void cluster_raw_destroy(struct raw_cluster **raw_p)
{
    struct verdict verdict = {"", ""};
    cyaml_config_t cyaml = config(&verdict);

    if (*raw_p == NULL)
        return;
    for (unsigned i = 0; i < (*raw_p)->nslice_targets; i++)
        cluster_raw_slice_fini(&(*raw_p)->slice_targets[i]);
    free((*raw_p)->slice_targets);
    cluster_list_clear(&(*raw_p)->cards, &(*raw_p)->cards_count);
    cyaml_free(&cyaml, &cluster_schema, *raw_p, 0);
    *raw_p = NULL;
}
