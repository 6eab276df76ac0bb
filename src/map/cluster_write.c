/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Writes a cluster file from its strings, each in single quotes; a map of
 * version 0 has some without, as people write it. `capstan up` of release 0.3
 * reads the file by lines, so their form must stay.
 */
#include "map/cluster_raw.h"

#include "map/settings.h"
#include "map/slices.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct writer {
    FILE *out;
    bool is_first; /* version 0 */
    bool is_bad;   /* a text that cannot be told in one line */
};

static void put_text(struct writer *writer, const char *text)
{
    putc('\'', writer->out);
    for (; *text != '\0'; text++) {
        writer->is_bad |= (unsigned char)*text < ' ';
        if (*text == '\'')
            putc('\'', writer->out);
        putc(*text, writer->out);
    }
    putc('\'', writer->out);
}

/* Write a field, unless `text` is NULL. */
static void put_field(struct writer *writer, const char *head, const char *text)
{
    if (text == NULL)
        return;
    fprintf(writer->out, "%s: ", head);
    put_text(writer, text);
    putc('\n', writer->out);
}

/*
 * Write a field. In a map of version 0, a value of lower-case letters and
 * digits is enclosed in `mark` instead of single quotes.
 */
static void put_word(struct writer *writer, const char *head, const char *text,
                     const char *mark)
{
    if (writer->is_first && text != NULL && *text != '\0' &&
        text[strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789")] == '\0')
        fprintf(writer->out, "%s: %s%s%s\n", head, mark, text, mark);
    else
        put_field(writer, head, text);
}

static void put_list(struct writer *writer, const char *head, char *const *list,
                     unsigned count)
{
    if (count == 0)
        return;
    fprintf(writer->out, "%s:\n", head);
    for (unsigned i = 0; i < count; i++) {
        fprintf(writer->out, "%*s  - ", (int)strspn(head, " "), "");
        put_text(writer, list[i]);
        putc('\n', writer->out);
    }
}

static void put_targets(struct writer *writer, const char *name,
                        const struct raw_target *list, unsigned count)
{
    fprintf(writer->out, "    %s:%s\n", name, count == 0 ? " []" : "");
    for (unsigned i = 0; i < count; i++) {
        put_word(writer, "      - id", list[i].id, "");
        put_field(writer, "        copy", list[i].copy);
        put_field(writer, "        replaces", list[i].replaces);
        put_field(writer, "        discards", list[i].discards);
        put_field(writer, "        fill_mib_s", list[i].fill_mib_s);
        put_word(writer, "        service", list[i].service, "\"");
        put_field(writer, "        directory", list[i].directory);
        put_field(writer, "        device", list[i].device);
        put_field(writer, "        buffered", list[i].buffered);
        put_field(writer, "        plan_memory", list[i].plan_memory);
    }
}

static void put_server_fields(struct writer *writer,
                              const struct cluster_server *server)
{
    if (server->cards != NULL)
        fprintf(writer->out, "    cards: [%s]\n", server->cards);
    if (server->is_leaving)
        fputs("    leaving: true\n", writer->out);
}

static void put_server(struct writer *writer, const struct raw_server *server)
{
    put_word(writer, "  - name", server->name, "");
    put_field(writer, "    node", server->node);
    put_field(writer, "    rdma", server->rdma);
    put_field(writer, "    metrics", server->metrics);
    put_field(writer, "    directory", server->directory);
    put_list(writer, "    disks", server->disks, server->disks_count);
    put_list(writer, "    discards", server->discards, server->discards_count);
    put_targets(writer, "targets", server->targets, server->targets_count);
    if (server->copies_count > 0)
        put_targets(writer, "copies", server->copies, server->copies_count);
}

static void put_defaults(struct writer *writer,
                         const struct raw_defaults *defaults)
{
    if (defaults->stripe_size == NULL && defaults->width == NULL &&
        defaults->replicas == NULL && defaults->fill_mib_s == NULL)
        return;
    fputs("defaults:\n", writer->out);
    put_word(writer, "  stripe_size", defaults->stripe_size, "");
    put_field(writer, "  width", defaults->width);
    put_field(writer, "  replicas", defaults->replicas);
    put_field(writer, "  fill_mib_s", defaults->fill_mib_s);
}

static void put_deployment(struct writer *writer,
                           const struct cluster_deployment *record)
{
    fprintf(writer->out,
            "deployment:\n  servers: %u\n  targets: %u\n  copies: %u\n"
            "  round_robin: %s\n  stripe_size: %" PRIu32 "\n",
            record->servers, record->targets, record->copies,
            record->is_round_robin ? "true" : "false", record->stripe_size);
    put_field(writer, "  provider", record->provider);
    if (record->etcd_port != 0)
        fprintf(writer->out, "  etcd_port: %u\n  etcd_hosts: [%u, %u, %u]\n",
                record->etcd_port, record->etcd_hosts[0], record->etcd_hosts[1],
                record->etcd_hosts[2]);
}

static void put_coding(struct writer *writer, const struct cluster *map)
{
    fprintf(writer->out,
            "erasure_coding:\n  data_slices: %u\n  per_host: %u\n"
            "  last_target: %u\n  targets:%s\n",
            map->coding.data_slices, map->coding.per_host, map->coding.last_id,
            map->nslice_targets == 0 ? " []" : "");
    for (unsigned i = 0; i < map->nslice_targets; i++) {
        const struct cluster_target *target = &map->slice_targets[i];

        fprintf(writer->out, "    - id: %u\n      state: %s\n      host: %u\n",
                target->id, slices_state_name(target->slice_state),
                target->host);
        put_field(writer, "      server", target->server->name);
        put_field(writer, "      service", target->service);
        put_field(writer, "      directory", target->directory);
    }
}

/* Write what cluster_notes_write() does, as fields. */
static void put_fields(struct writer *writer, const struct cluster *map)
{
    cluster_remarks_write(writer->out, map->text);
    if (map->deployment.cluster != 0)
        put_deployment(writer, &map->deployment);
    if (map->auth.key[0] != '\0')
        put_field(writer, "server_key", map->auth.key);
    if (map->restored_from != 0)
        fprintf(writer->out, "restored_from: '%" PRIu64 "'\n",
                map->restored_from);
    if (map->coding.last_id != 0)
        put_coding(writer, map);
}

/* @param fields  the map of `raw`, to write no setting as a comment; or NULL. */
static int write_text(const struct raw_cluster *raw, const char *old,
                      const struct cluster *fields, char **text_out)
{
    struct writer writer = {.is_first = raw->version == NULL};
    char *text = NULL;
    size_t len;
    int rc = 0;

    writer.out = open_memstream(&text, &len);
    if (writer.out == NULL)
        return -ENOMEM;
    if (fields != NULL)
        put_fields(&writer, fields);
    else
        cluster_notes_write(writer.out, raw, old);
    put_word(&writer, "cluster", raw->cluster, "\"");
    put_field(&writer, "version", raw->version);
    put_word(&writer, "auth", raw->auth, "");
    put_field(&writer, "secret", raw->secret);
    put_list(&writer, "admins", raw->admins, raw->admins_count);
    put_field(&writer, "root_squash", raw->root_squash);
    put_field(&writer, "provider", raw->provider);
    put_field(&writer, "rdma_provider", raw->rdma_provider);
    put_list(&writer, "etcd", raw->etcd, raw->etcd_count);
    put_list(&writer, "generations", raw->generations, raw->generations_count);
    put_defaults(&writer, &raw->defaults);
    fputs("servers:\n", writer.out);
    for (unsigned i = 0; i < raw->servers_count; i++) {
        put_server(&writer, &raw->servers[i]);
        if (fields != NULL)
            put_server_fields(&writer, &fields->servers[i]);
    }
    if (fclose(writer.out) != 0)
        rc = -ENOMEM;
    else if (writer.is_bad)
        rc = -EINVAL;
    if (rc == 0)
        *text_out = text;
    else
        free(text);
    return rc;
}

int cluster_raw_write(const struct raw_cluster *raw, const char *old,
                      char **text_out)
{
    return write_text(raw, old, NULL, text_out);
}

int settings_as_fields(const char *text, char **text_out)
{
    char ignored[CLUSTER_TEXT_MAX];
    const struct cluster_source source = {"", text, strlen(text), ignored};
    struct raw_cluster *raw = NULL;
    struct cluster *map = NULL;
    int rc = cluster_parse(text, source.len, "", &map, ignored);

    if (rc == 0)
        rc = cluster_raw_load(&source, &raw);
    if (rc == 0)
        rc = write_text(raw, text, map, text_out);
    cluster_raw_destroy(&raw);
    cluster_destroy(&map);
    return rc;
}
