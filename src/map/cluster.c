/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster map: find the file, read it, hand out what it says.
 *
 * The file goes through two readers: cluster_yaml.c takes its shape (libcyaml),
 * cluster_check.c and cluster_auth.c its meaning. Either refuses the whole file
 * with one line of text that names the file, the line (cluster_where.c) and the
 * field.
 *
 * Possible failures: no file in any of the places, a file that may not be read,
 * one beyond CLUSTER_FILE_MAX, one that is malformed, no memory. None leaves
 * anything behind.
 */
#include "map/cluster.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/env.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/own_cluster.h"
#include "base/textfile.h"
#include "map/cluster_raw.h"
#include "map/slices.h"

#define CLUSTER_FILE_MAX (32u << 20) /* 65535 targets fit several times */
#define CLUSTER_FILE_SYSTEM "/etc/capstan/cluster.yaml"

/* Say what failed with the file as a whole. @return a code of cluster_load. */
static int refuse_file(const char *path, int code, char *text)
{
    snprintf(text, CLUSTER_TEXT_MAX, "cluster file %.200s: %s", path,
             err_text(code));
    switch (code) {
    case -ENOENT:
    case -ENOTDIR:
        return -ENOENT;
    case -EACCES:
    case -EPERM:
        return -EACCES;
    case -ENOMEM:
        return -ENOMEM;
    default:
        return -EINVAL;
    }
}

/* The text ends with a zero. */
static int read_file(const char *path, char **yaml_out, size_t *len_out, char *text)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    ssize_t len;

    if (fd < 0)
        return refuse_file(path, -errno, text);
    len = textfile_read_all(fd, CLUSTER_FILE_MAX, yaml_out);
    close(fd);
    if (len < 0)
        return refuse_file(path, (int)len, text);
    *len_out = (size_t)len;
    return 0;
}

static int load(const char *path, struct cluster **cluster_out, char *text)
{
    char *yaml = NULL;
    size_t len = 0;
    int rc = read_file(path, &yaml, &len, text);

    if (rc == 0)
        rc = cluster_parse(yaml, len, path, cluster_out, text);
    free(yaml);
    return rc;
}

int cluster_deployment_load(const char *path, struct cluster_deployment *record_out,
                            char *text)
{
    struct cluster *cluster = NULL;
    char *yaml = NULL;
    size_t len = 0;
    int rc = read_file(path, &yaml, &len, text);

    if (rc != 0)
        return rc;
    cluster_deployment_read(yaml, record_out);
    if (record_out->cluster == 0 && /* it may be a field */
        cluster_parse(yaml, len, path, &cluster, text) == 0)
        *record_out = cluster->deployment;
    cluster_destroy(&cluster);
    free(yaml);
    return 0;
}

bool cluster_file_has_fields(const char *path)
{
    char ignored[CLUSTER_TEXT_MAX], *yaml = NULL;
    struct raw_cluster *raw = NULL;
    size_t len = 0;
    bool has_fields =
        read_file(path, &yaml, &len, ignored) == 0 &&
        cluster_raw_load(&(struct cluster_source){path, yaml, len, ignored},
                         &raw) == 0 &&
        cluster_raw_has_fields(raw);

    cluster_raw_destroy(&raw);
    free(yaml);
    return has_fields;
}

void cluster_path(const char *path, char *found)
{
    const char *named = path != NULL ? path : env_text(ENV_CLUSTER);

    if (named != NULL)
        snprintf(found, PATH_MAX, "%s", named);
    else if (!own_cluster_find(found))
        snprintf(found, PATH_MAX, "%s", CLUSTER_FILE_SYSTEM);
}

int cluster_load(const char *path, struct cluster **cluster_out, char *text)
{
    static const char remedy[] = "`capstan up` starts your own cluster";
    const char *exported = env_text(ENV_CLUSTER);
    char found[PATH_MAX];
    int rc;

    cluster_path(path, found);
    rc = load(path != NULL ? path : found, cluster_out, text);
    if (rc != -ENOENT)
        return rc;
    if (exported != NULL && strcmp(found, exported) == 0)
        snprintf(text + strlen(text), CLUSTER_TEXT_MAX - strlen(text),
                 " (CAPSTAN_CLUSTER names it): correct or unset that; %s",
                 remedy);
    else if (path == NULL && strcmp(found, CLUSTER_FILE_SYSTEM) == 0)
        snprintf(text, CLUSTER_TEXT_MAX,
                 "no cluster file: CAPSTAN_CLUSTER is not set, and neither "
                 "~/.capstan/cluster.yaml nor %s exists; %s",
                 CLUSTER_FILE_SYSTEM, remedy);
    return rc;
}

/* Read a text again, with comments in place of the fields that stand for them.
 * @param plain  the map without those fields; it is destroyed. */
static int parse_fields(const struct cluster_source *source,
                        struct cluster *plain, struct cluster **cluster_out)
{
    char *yaml = NULL;
    int rc = cluster_fields_to_notes(source, plain, &yaml);

    if (rc == 0)
        rc = cluster_parse(yaml, strlen(yaml), source->name, cluster_out,
                           source->text);
    free(yaml);
    cluster_destroy(&plain);
    return rc == -ENOMEM ? refuse_file(source->name, rc, source->text) : rc;
}

int cluster_parse(const char *yaml, size_t len, const char *name,
                  struct cluster **cluster_out, char *text)
{
    struct cluster_source source = {name, yaml, cluster_unguarded_len(yaml, len), text};
    struct raw_cluster *raw = NULL;
    struct cluster *cluster;
    bool has_fields;
    int rc;

    cluster = mem_calloc(1, sizeof(*cluster));
    if (cluster != NULL)
        cluster->text = mem_calloc(len + 1, 1);
    rc = cluster != NULL && cluster->text != NULL
             ? cluster_raw_load(&source, &raw)
             : -ENOMEM;
    has_fields = rc == 0 && cluster_raw_has_fields(raw);
    if (rc == 0)
        rc = cluster_check(&source, raw, cluster);
    if (rc == 0) {
        memcpy(cluster->text, yaml, source.len);
        cluster_notes_read(cluster);
        rc = cluster_check_cards(&source, cluster);
    }
    cluster_raw_destroy(&raw);
    if (rc != 0) {
        cluster_destroy(&cluster);
        return rc == -ENOMEM ? refuse_file(name, rc, text) : rc;
    }
    if (has_fields)
        return parse_fields(&source, cluster, cluster_out);
    *cluster_out = cluster;
    return 0;
}

static void targets_fini(struct cluster_target *targets, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        free(targets[i].service);
        free(targets[i].directory);
        free(targets[i].device);
    }
    free(targets);
}

static void server_fini(struct cluster_server *server)
{
    targets_fini(server->targets, server->targets_count);
    targets_fini(server->copies, server->copies_count);
    cluster_list_clear(&server->disks, &server->disks_count);
    free(server->slice_targets);
    cluster_list_clear(&server->discards, &server->discards_count);
    free(server->name);
    free(server->node);
    free(server->rdma);
    free(server->cards);
    free(server->metrics_node);
    free(server->metrics_port);
}

void cluster_destroy(struct cluster **cluster_p)
{
    struct cluster *cluster = *cluster_p;

    if (cluster == NULL)
        return;
    cluster_destroy(&cluster->before);
    free(cluster->text);
    for (unsigned i = 0; i < cluster->servers_count; i++)
        server_fini(&cluster->servers[i]);
    free(cluster->servers);
    free(cluster->targets);
    free(cluster->target_ids);
    targets_fini(cluster->slice_targets, cluster->nslice_targets);
    free(cluster->provider);
    free(cluster->rdma_provider);
    cluster_list_clear(&cluster->etcd, &cluster->etcd_count);
    cluster_list_clear(&cluster->etcd_paths, &cluster->etcd_paths_count);
    free(cluster->auth.secret);
    free(cluster->auth.admins);
    free(cluster);
    *cluster_p = NULL;
}

const struct cluster_target *cluster_target(const struct cluster *cluster,
                                            uint16_t id)
{
    unsigned low = 0, high = cluster->ntargets;

    while (low < high) {
        unsigned middle = low + (high - low) / 2;

        if (cluster->target_ids[middle] < id)
            low = middle + 1;
        else
            high = middle;
    }
    if (low == cluster->ntargets || cluster->target_ids[low] != id)
        return slices_target(cluster, id);
    return cluster->targets[low];
}

bool cluster_is_same_place(const struct cluster_target *a,
                           const struct cluster_target *b)
{
    return strcmp(a->server->name, b->server->name) == 0 &&
           strcmp(a->server->node, b->server->node) == 0 &&
           strcmp(a->service, b->service) == 0 &&
           strcmp(a->directory, b->directory) == 0;
}

bool cluster_may_follow(const struct cluster *before,
                        const struct cluster *next, char *text)
{
    char differ[MEMBERS_DIFFER_MAX];

    if (!members_is_same(&before->members, &next->members)) {
        members_differ("it", &next->members, "this process", &before->members,
                       differ);
        snprintf(text, CLUSTER_TEXT_MAX, "%.400s", differ);
        return false;
    }
    if (strcmp(before->provider, next->provider) != 0 ||
        before->auth.kind != next->auth.kind) {
        snprintf(text, CLUSTER_TEXT_MAX,
                 "it has provider %.64s and authentication %s, this process "
                 "%.64s and %s",
                 next->provider, auth_kind_name(next->auth.kind),
                 before->provider, auth_kind_name(before->auth.kind));
        return false;
    }
    return true;
}

const struct cluster_server *cluster_server(const struct cluster *cluster,
                                            const char *name)
{
    for (unsigned i = 0; i < cluster->servers_count; i++)
        if (strcmp(cluster->servers[i].name, name) == 0)
            return &cluster->servers[i];
    return NULL;
}
