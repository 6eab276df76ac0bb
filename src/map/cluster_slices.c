/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads, checks and writes the comments that hold the slice targets of a map
 * (slices.h).
 *
 * Commands of 0.3 and 0.4 skip them too, and would remove a server that has
 * slices. They take the map from etcd, so there it has one more field, which
 * they refuse.
 *
 * They are comments because old clients refuse unknown fields, and also read the
 * map where no server could convert it: in their cluster file, and in etcd.
 * Clients of 0.5 need these very lines. A file may have fields in their place
 * (cluster_fields.c).
 */
#include "map/cluster_raw.h"

#include "base/mem.h"
#include "map/slices.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#define CODING_FORM NOTE_CODING "%u data slices, %u a host, last target %u"
#define TARGET_FORM NOTE_SLICES "%u %s, host %u, server %s, service %s: %s"
#define TARGET_SCAN                                                            \
    NOTE_SLICES "%5u %15[a-z], host %5u, server %255[^,], service %63[^:]: %n"
#define GUARD "\nerasure_coding_needs_release_0_5: true\n"
#define LINE_BYTES (PATH_MAX + 512)

/*
 * The raw form.
 */

void cluster_raw_slice_fini(struct raw_slice_target *target)
{
    free(target->server);
    free(target->service);
    free(target->directory);
}

int cluster_raw_slice_add(struct raw_cluster *raw,
                          const struct raw_slice_target *target)
{
    struct raw_slice_target *list =
        mem_grow(raw->slice_targets, raw->nslice_targets + 1, sizeof(*list));

    if (list == NULL)
        return -ENOMEM;
    raw->slice_targets = list;
    list += raw->nslice_targets++;
    *list = *target;
    list->server = mem_strdup(target->server);
    list->service = mem_strdup(target->service);
    list->directory = mem_strdup(target->directory);
    return list->server && list->service && list->directory ? 0 : -ENOMEM;
}

static int read_coding(const char *line, struct raw_cluster *raw)
{
    unsigned data, per_host, last;

    if (sscanf(line, CODING_FORM, &data, &per_host, &last) != 3 ||
        (data != 0 && data < SLICES_DATA_MIN) || data > SLICES_DATA_MAX ||
        per_host > SLICES_PARITY || last > TARGETS_MAX)
        return -EINVAL;
    raw->coding = (struct cluster_coding){data, per_host, (uint16_t)last};
    return 0;
}

static int read_target(char *line, struct raw_cluster *raw)
{
    char state[16], server[256], service[64];
    struct raw_slice_target target = {.server = server, .service = service};
    unsigned id;
    int at = 0;

    sscanf(line, TARGET_SCAN, &id, state, &target.host, server, service, &at);
    if (at == 0 || line[at] == '\0' || id < SLICES_FIRST_ID ||
        id > raw->coding.last_id)
        return -EINVAL;
    target.id = (uint16_t)id;
    target.directory = line + at;
    for (target.state = SLICE_NEW; target.state <= SLICE_LOST; target.state++)
        if (strcmp(state, slices_state_name(target.state)) == 0)
            return cluster_raw_slice_add(raw, &target);
    return -EINVAL;
}

static bool begins(const char *at, size_t len, const char *words)
{
    return len >= strlen(words) && memcmp(at, words, strlen(words)) == 0;
}

int cluster_raw_slices_read(const struct cluster_source *source,
                            struct raw_cluster *raw)
{
    const char *at = source->yaml, *end = at + source->len;
    char line[LINE_BYTES];
    int rc = 0;

    while (rc == 0 && (at = memchr(at, '#', (size_t)(end - at))) != NULL) {
        const char *stop = memchr(at, '\n', (size_t)(end - at));
        size_t len = (size_t)((stop != NULL ? stop : end) - at);
        bool is_coding = begins(at, len, NOTE_CODING);

        if ((is_coding || begins(at, len, NOTE_SLICES)) &&
            (at == source->yaml || at[-1] == '\n')) {
            snprintf(line, sizeof(line), "%.*s", (int)len, at);
            line[strcspn(line, "\r")] = '\0';
            rc = is_coding ? read_coding(line, raw) : read_target(line, raw);
        }
        at += len;
    }
    if (rc == -EINVAL)
        cluster_refuse(source, "", "'%.200s' is not as `capstan ec` writes it",
                       line);
    return rc;
}

void cluster_raw_slices_write(FILE *out, const struct raw_cluster *raw)
{
    if (raw->coding.last_id != 0)
        fprintf(out, CODING_FORM "\n", raw->coding.data_slices,
                raw->coding.per_host, raw->coding.last_id);
    for (unsigned i = 0; i < raw->nslice_targets; i++) {
        const struct raw_slice_target *target = &raw->slice_targets[i];

        fprintf(out, TARGET_FORM "\n", target->id,
                slices_state_name(target->state), target->host, target->server,
                target->service, target->directory);
    }
}

/*
 * The meaning.
 */

/* True if another entry of the node has the target's port or directory. */
static bool collides(const struct cluster *cluster,
                     const struct cluster_target *target)
{
    const struct cluster_target *other;

    for (unsigned i = 0; i < cluster->servers_count; i++) {
        const struct cluster_server *server = &cluster->servers[i];

        if (strcmp(server->node, target->server->node) != 0)
            continue;
        for (unsigned j = 0; (other = cluster_entry(server, j)) != NULL; j++)
            if (strcmp(other->service, target->service) == 0 ||
                strcmp(other->directory, target->directory) == 0)
                return true;
    }
    return false;
}

static int give_to_server(struct cluster *cluster,
                          const struct cluster_target *target)
{
    struct cluster_server *server =
        &cluster->servers[target->server - cluster->servers];
    const struct cluster_target **list = mem_grow(
        server->slice_targets, server->nslice_targets + 1, sizeof(*list));

    if (list == NULL)
        return -ENOMEM;
    server->slice_targets = list;
    list[server->nslice_targets++] = target;
    return 0;
}

static int take_slice_target(const struct cluster_source *source,
                             struct raw_slice_target *raw,
                             struct cluster *cluster)
{
    struct cluster_target *target =
        &cluster->slice_targets[cluster->nslice_targets];
    const struct cluster_target *first;
    const char *wrong = NULL;

    *target =
        (struct cluster_target){.id = raw->id,
                                .replaces = COPY_NONE,
                                .service = raw->service,
                                .directory = raw->directory,
                                .is_buffered = true,
                                .server = cluster_server(cluster, raw->server),
                                .slice_state = raw->state,
                                .host = raw->host};
    if (target->server == NULL)
        wrong = "its server is not in the map";
    else if (cluster_target(cluster, raw->id) != NULL)
        wrong = "another target has this id";
    else if (cluster->nslice_targets > 0 && target[-1].id > raw->id)
        wrong = "it is out of order";
    else if (collides(cluster, target))
        wrong = "another target has its service or directory";
    if (wrong != NULL)
        return cluster_refuse(source, "", "slice target %u of server %.64s: %s",
                              raw->id, raw->server, wrong);
    first = cluster_entry(target->server, 0);
    if (first != NULL) { /* the comment has no `buffered` of its own */
        target->is_buffered = first->is_buffered;
        target->caches_all = first->caches_all;
    }
    raw->service = raw->directory = NULL;
    cluster->nslice_targets++;
    return give_to_server(cluster, target);
}

int cluster_check_slices(const struct cluster_source *source,
                         struct raw_cluster *raw, struct cluster *cluster)
{
    int rc = 0;

    cluster->coding = raw->coding;
    if (raw->nslice_targets == 0)
        return 0;
    cluster->slice_targets =
        mem_calloc(raw->nslice_targets, sizeof(*cluster->slice_targets));
    if (cluster->slice_targets == NULL)
        return -ENOMEM;
    for (unsigned i = 0; rc == 0 && i < raw->nslice_targets; i++)
        rc = take_slice_target(source, &raw->slice_targets[i], cluster);
    return rc;
}

/*
 * The field for etcd.
 */

char *cluster_text_for_etcd(const char *text)
{
    const char *guard = strstr(text, "\n" NOTE_SLICES) != NULL ? GUARD : "";
    char *value;

    return asprintf(&value, "%s%s", text, guard) >= 0 ? value : NULL;
}

size_t cluster_unguarded_len(const char *yaml, size_t len)
{
    size_t guard = strlen(GUARD);

    return len >= guard && memcmp(yaml + len - guard, GUARD, guard) == 0
               ? len - guard
               : len;
}
