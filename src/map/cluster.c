/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The cluster map: find the file, read it, hand out what it says.
 *
 * The file goes through two steps: cluster_read.c takes its fields, and
 * cluster_check.c their meaning. Either refuses the whole file with one line of
 * text that names the file, the line and the field.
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
    len = textfile_load(fd, CLUSTER_FILE_MAX, yaml_out);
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
    struct cluster_source source = {
        .name = path, .text = text, .may_cut = true};
    struct cluster map = {};
    char *yaml = NULL;
    size_t len = 0;
    int rc = read_file(path, &yaml, &len, text);

    if (rc != 0)
        return rc;
    rc = cluster_raw_read(&source, yaml, len, &map.raw);
    if (map.raw != NULL && map.raw->cluster != NULL)
        cluster_check_deployment(&source, &map);
    *record_out = map.deployment;
    cluster_raw_destroy(&map.raw);
    cluster_source_fini(&source);
    free(yaml);
    return rc == -ENOMEM ? refuse_file(path, rc, text) : 0;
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
                 OWN_CLUSTER_REMEDY);
    else if (path != NULL)
        snprintf(text + strlen(text), CLUSTER_TEXT_MAX - strlen(text), "; %s",
                 OWN_CLUSTER_REMEDY);
    else if (path == NULL && strcmp(found, CLUSTER_FILE_SYSTEM) == 0)
        snprintf(text, CLUSTER_TEXT_MAX,
                 "no cluster file: CAPSTAN_CLUSTER is not set, and neither "
                 "~/.capstan/cluster.yaml nor %s exists; %s",
                 CLUSTER_FILE_SYSTEM, OWN_CLUSTER_REMEDY);
    return rc;
}

/* The text stays as its author wrote it, unless reading has changed a field. */
static int take_text(struct cluster_source *source, struct cluster *cluster)
{
    int rc = 0;

    if (source->is_changed) {
        rc = cluster_raw_write(cluster->raw, source->yaml, &cluster->text);
    } else {
        cluster->text = source->yaml;
        source->yaml = NULL;
    }
    return rc == -EINVAL
               ? cluster_refuse(source, "", "a name has a control character")
               : rc;
}

int cluster_parse(const char *yaml, size_t len, const char *name,
                  struct cluster **cluster_out, char *text)
{
    struct cluster_source source = {.name = name, .text = text};
    struct cluster *cluster = mem_calloc(1, sizeof(*cluster));
    int rc = cluster != NULL
                 ? cluster_raw_read(&source, yaml, len, &cluster->raw)
                 : -ENOMEM;

    if (rc == 0)
        rc = cluster_check(&source, cluster);
    if (rc == 0)
        rc = take_text(&source, cluster);
    cluster_source_fini(&source);
    if (rc != 0) {
        cluster_destroy(&cluster);
        return rc == -ENOMEM ? refuse_file(name, rc, text) : rc;
    }
    *cluster_out = cluster;
    return 0;
}

static void server_fini(struct cluster_server *server)
{
    free(server->targets);
    free(server->copies);
    free(server->slice_targets);
    cluster_list_clear(&server->disks, &server->disks_count);
    free(server->cards);
    free(server->metrics_node);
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
    free(cluster->slice_targets);
    cluster_raw_destroy(&cluster->raw);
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
