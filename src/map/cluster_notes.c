/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes the part of a map that is kept in comments at the head of
 * its text. Release 0.3 refuses unknown fields, and its `capstan up` reads
 * these very lines, so their form is frozen.
 */
#include "map/cluster_raw.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define DEPLOYMENT "# capstan up: cluster "
#define WARNING "# `capstan up` may write this file anew; do not edit it."
#define COPIES "# copies of each target: "
#define ROUND_ROBIN "# ids of targets go round the servers"
#define ETCD_PORT "# members of etcd reach each other at port "
#define ETCD_HOSTS "# members of etcd run on hosts "
#define RESTORED "# restored from the map of version "
#define LEAVING "# takes no copies: server "
#define NOTE_MAX 256

static const char *next_line(const char *line)
{
    line += strcspn(line, "\n");
    return line + (*line == '\n');
}

/* Return the rest of a line that begins with `words`, or else NULL. */
static const char *behind(const char *line, const char *words)
{
    return strncmp(line, words, strlen(words)) == 0 ? line + strlen(words)
                                                    : NULL;
}

/* Copy one line, since sscanf() would read on into the next. */
static void copy_line(char note[NOTE_MAX], const char *line)
{
    size_t len = strcspn(line, "\r\n");

    snprintf(note, NOTE_MAX, "%.*s", (int)(len < NOTE_MAX ? len : NOTE_MAX - 1),
             line);
}

void cluster_deployment_read(const char *text, struct cluster_deployment *out)
{
    char note[NOTE_MAX];

    *out = (struct cluster_deployment){.copies = 1, .etcd_hosts = {1, 2, 3}};
    copy_line(note, text);
    if (sscanf(note,
               DEPLOYMENT "%" SCNx64
                          " servers %u targets %u stripe_size %" SCNu32
                          " provider %63s",
               &out->cluster, &out->servers, &out->targets, &out->stripe_size,
               out->provider) != 5)
        out->cluster = 0;
    for (; out->cluster != 0 && *text != '\0'; text = next_line(text)) {
        if (*text != '#')
            continue;
        copy_line(note, text);
        out->is_round_robin |= strcmp(note, ROUND_ROBIN) == 0;
        sscanf(note, COPIES "%u", &out->copies);
        sscanf(note, ETCD_PORT "%u", &out->etcd_port);
        sscanf(note, ETCD_HOSTS "%u %u %u", &out->etcd_hosts[0],
               &out->etcd_hosts[1], &out->etcd_hosts[2]);
    }
}

static void mark_leaving(struct cluster *cluster, const char *name)
{
    size_t len = strcspn(name, "\r\n");

    for (unsigned i = 0; i < cluster->servers_count; i++)
        if (strlen(cluster->servers[i].name) == len &&
            memcmp(cluster->servers[i].name, name, len) == 0)
            cluster->servers[i].is_leaving = true;
}

void cluster_notes_read(struct cluster *cluster)
{
    cluster_deployment_read(cluster->text, &cluster->deployment);
    for (const char *line = cluster->text; *line != '\0';
         line = next_line(line)) {
        const char *name = behind(line, LEAVING);
        const char *version = behind(line, RESTORED);

        if (name != NULL)
            mark_leaving(cluster, name);
        if (version != NULL)
            cluster->restored_from = strtoull(version, NULL, 10);
    }
}

static void write_deployment(FILE *out, const struct cluster_deployment *record)
{
    fprintf(out,
            DEPLOYMENT "%" PRIx64 " servers %u targets %u stripe_size %" PRIu32
                       " provider %s\n" WARNING "\n",
            record->cluster, record->servers, record->targets,
            record->stripe_size, record->provider);
    if (record->copies > 1)
        fprintf(out, COPIES "%u\n", record->copies);
    if (record->is_round_robin)
        fputs(ROUND_ROBIN "\n", out);
    if (record->etcd_port != 0)
        fprintf(out, ETCD_PORT "%u\n" ETCD_HOSTS "%u %u %u\n",
                record->etcd_port, record->etcd_hosts[0], record->etcd_hosts[1],
                record->etcd_hosts[2]);
}

static bool is_note(const char *line)
{
    static const char *const all[] = {DEPLOYMENT,  WARNING,         COPIES,
                                      ROUND_ROBIN, ETCD_PORT,       ETCD_HOSTS,
                                      RESTORED,    LEAVING,         NOTE_CODING,
                                      NOTE_SLICES, CLUSTER_KEY_NOTE};

    for (size_t i = 0; i < sizeof(all) / sizeof(*all); i++)
        if (behind(line, all[i]) != NULL)
            return true;
    return false;
}

void cluster_notes_write(FILE *out, const struct raw_cluster *raw,
                         const char *old)
{
    if (raw->deployment.cluster != 0)
        write_deployment(out, &raw->deployment);
    for (; *old != '\0'; old = next_line(old))
        if (*old == '#' && !is_note(old) &&
            !cluster_raw_cards_replace(raw, old))
            fprintf(out, "%.*s\n", (int)strcspn(old, "\n"), old);
    for (unsigned i = 0; i < raw->cards_count; i++)
        fprintf(out, "%s\n", raw->cards[i]);
    if (raw->key[0] != '\0')
        fprintf(out, CLUSTER_KEY_NOTE "%s\n", raw->key);
    if (raw->restored_from != 0)
        fprintf(out, RESTORED "%" PRIu64 "\n", raw->restored_from);
    for (unsigned i = 0; i < raw->servers_count; i++)
        if (raw->servers[i].is_leaving)
            fprintf(out, LEAVING "%s\n", raw->servers[i].name);
    cluster_raw_slices_write(out, raw);
}

void cluster_remarks_write(FILE *out, const char *text)
{
    for (; *text != '\0'; text = next_line(text))
        if (*text == '#' && !is_note(text) && behind(text, NOTE_CARDS) == NULL)
            fprintf(out, "%.*s\n", (int)strcspn(text, "\n"), text);
}
