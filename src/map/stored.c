/* SPDX-License-Identifier: BSD-3-Clause */
#include "map/stored.h"

#include "base/err.h"
#include "base/hash.h"
#include "base/textfile.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HEAD "# stored map,\fsum %016" PRIx64 ", copy %u, server "
#define HEAD_SCAN "# stored map, sum %" SCNx64 ", copy %u, server %255[^\n]"
#define BEFORE_MAX 2 /* earlier maps whose directories get the map too */

/* A stored map as it lies in its file. */
struct stored {
    char *all;
    const char *text; /* within `all`; NULL: there is none */
    unsigned copy;
    char server[STORED_SERVER_MAX];
};

static void read_stored(const char *path, struct stored *stored)
{
    FILE *file = fopen(path, "re");
    const char *end = NULL;
    size_t room = 0;
    uint64_t sum;

    *stored = (struct stored){0};
    if (file == NULL)
        return;
    if (getdelim(&stored->all, &room, '\0', file) > 0)
        end = strchr(stored->all, '\n');
    fclose(file);
    if (end != NULL &&
        sscanf(stored->all, HEAD_SCAN, &sum, &stored->copy, stored->server) ==
            3 &&
        sum == hash_name(0, end + 1, strlen(end + 1)))
        stored->text = end + 1;
}

static void path_in(const char *directory, char path[PATH_MAX])
{
    snprintf(path, PATH_MAX, "%s/" STORED_NAME, directory);
}

static void path_on(const struct cluster *cluster,
                    const struct cluster_server *server, unsigned disk,
                    char path[PATH_MAX])
{
    snprintf(path, PATH_MAX, "%s/%s-%" PRIx64 ".map", server->disks[disk],
             server->name, cluster->id);
}

/* --- The owner of a directory --- */

/*
 * Read a directory's identity file. The server validates it later, when it
 * opens the directory: server/device/identity.h.
 */
static void read_identity(const char *directory, struct stored_owner *owner)
{
    char path[PATH_MAX];
    int fields;

    snprintf(path, sizeof(path), "%s/target", directory);
    fields = textfile_scan(
        path, "capstan target format %*u cluster %" SCNx64 " target %" SCNu16,
        &owner->cluster, &owner->target);
    owner->is_used = fields >= 0;
    if (owner->is_used && fields != 2)
        owner->cluster = 0;
}

void stored_owner(const char *directory, struct stored_owner *owner_out)
{
    struct stored stored;
    char path[PATH_MAX];

    *owner_out = (struct stored_owner){.copy = COPY_NONE};
    read_identity(directory, owner_out);
    path_in(directory, path);
    read_stored(path, &stored);
    if (stored.text != NULL) {
        owner_out->copy = (uint8_t)stored.copy;
        memcpy(owner_out->server, stored.server, sizeof(stored.server));
    }
    free(stored.all);
}

static bool has_target(const struct cluster *cluster,
                       const struct cluster_target *self,
                       const struct stored_owner *owner)
{
    return owner->cluster == cluster->id && owner->target == self->id;
}

bool stored_is_swapped(const struct cluster *cluster,
                       const struct cluster_target *self,
                       const struct stored_owner *owner)
{
    const struct cluster_target *other =
        cluster_copy(cluster, self->id, owner->copy);

    return has_target(cluster, self, owner) && other != NULL &&
           other->server != self->server &&
           strcmp(other->server->name, owner->server) == 0;
}

unsigned stored_count(const struct cluster *cluster, const char *server,
                      const struct cluster_target **missing_out)
{
    const struct cluster_server *own = cluster_server(cluster, server);
    const struct cluster_target *self;
    unsigned count = 0;

    *missing_out = NULL;
    for (unsigned i = 0; (self = cluster_entry(own, i)) != NULL; i++) {
        struct stored_owner owner = {0};

        read_identity(self->directory, &owner);
        if (has_target(cluster, self, &owner))
            count++;
        else
            *missing_out = self;
    }
    return count;
}

/*
 * Finding.
 */

struct search {
    const struct cluster *file;
    const char *name, *server;
    struct cluster *newest;
};

/*
 * Take the map stored at `path` if it is the newest so far. Older ones stay
 * allocated until the search ends, since it may still walk them.
 */
static void look_at(struct search *search, const char *path)
{
    struct cluster *found = NULL, *newest = search->newest;
    char ignored[CLUSTER_TEXT_MAX];
    struct stored stored;

    read_stored(path, &stored);
    if (stored.text != NULL &&
        (newest == NULL || strcmp(newest->text, stored.text) != 0))
        cluster_parse(stored.text, strlen(stored.text), search->name, &found,
                      ignored);
    free(stored.all);
    if (found != NULL && found->id == search->file->id &&
        (newest == NULL || found->version > newest->version)) {
        found->before = newest;
        search->newest = found;
    } else {
        cluster_destroy(&found);
    }
}

/*
 * Look for stored maps in the copy directories that `map` names; then in the
 * disks' own files, unless a newer one was found or the server has copies, all
 * present. Those files may outlive a restore of the copies.
 */
static void look_by(struct search *search, const struct cluster *map)
{
    const struct cluster_server *server = cluster_server(map, search->server);
    const struct cluster *before = search->newest;
    const struct cluster_target *self;
    char path[PATH_MAX];

    for (unsigned i = 0; (self = cluster_entry(server, i)) != NULL; i++) {
        path_in(self->directory, path);
        look_at(search, path);
    }
    if (server == NULL || search->newest != before ||
        (stored_count(map, search->server, &self) > 0 && self == NULL))
        return;
    for (unsigned i = 0; i < server->disks_count; i++) {
        path_on(map, server, i, path);
        look_at(search, path);
    }
}

struct cluster *stored_find(const struct cluster *file, const char *name,
                            const char *server)
{
    struct search search = {.file = file, .name = name, .server = server};
    const struct cluster *by = NULL;

    look_by(&search, file);
    while (search.newest != by) {
        by = search.newest;
        look_by(&search, by);
    }
    if (search.newest != NULL)
        cluster_destroy(&search.newest->before);
    return search.newest;
}

/*
 * Storing.
 */

static bool is_later(const char *text, const struct cluster *cluster)
{
    char ignored[CLUSTER_TEXT_MAX];
    struct cluster *old = NULL;
    bool is_later = cluster_parse(text, strlen(text), "", &old, ignored) == 0 &&
                    old->id == cluster->id && old->version > cluster->version;

    cluster_destroy(&old);
    return is_later;
}

static int put(const char *path, const struct cluster *cluster, unsigned copy,
               const char *server)
{
    struct stored old;
    char *all = NULL;
    int rc = 0;

    if (asprintf(&all, HEAD "%s\n%s",
                 hash_name(0, cluster->text, strlen(cluster->text)), copy,
                 server, cluster->text) < 0)
        return -ENOMEM;
    read_stored(path, &old);
    if (old.text == NULL ||
        (strcmp(old.all, all) != 0 && !is_later(old.text, cluster)))
        rc = cluster_save(path, all);
    free(old.all);
    free(all);
    return rc;
}

/*
 * Store the map in a copy's directory, unless that belongs to another copy.
 * @param named  the map that has `self`.
 */
static int put_in(const struct cluster *cluster, const struct cluster *named,
                  const struct cluster_target *self, char *text)
{
    const char *server = self->server->name;
    struct stored_owner owner;
    char path[PATH_MAX];
    int rc;

    stored_owner(self->directory, &owner);
    if (!has_target(named, self, &owner) ||
        stored_is_swapped(named, self, &owner))
        return 0;
    if (named != cluster && owner.server[0] != '\0' &&
        strcmp(owner.server, server) != 0)
        return 0; /* the disk of another server */
    path_in(self->directory, path);
    rc = put(path, cluster,
             named != cluster && owner.copy != COPY_NONE ? owner.copy
                                                         : self->copy,
             server);
    if (rc != 0)
        snprintf(text, CLUSTER_TEXT_MAX, "%.400s: %s", path, err_text(rc));
    return rc;
}

int stored_put(const struct cluster *cluster, const char *server, char *text)
{
    const struct cluster_server *own = cluster_server(cluster, server);
    const struct cluster *named = cluster;
    const struct cluster_target *self;
    char path[PATH_MAX];
    int rc = 0;

    for (unsigned n = 0; named != NULL && n <= BEFORE_MAX; n++) {
        const struct cluster_server *was = cluster_server(named, server);

        for (unsigned i = 0; (self = cluster_entry(was, i)) != NULL; i++) {
            int own_rc = put_in(cluster, named, self, text);

            rc = own_rc != 0 ? own_rc : rc;
        }
        named = named->before;
    }
    if (own == NULL || cluster->version == 0 || cluster->etcd_count == 0)
        return rc;
    for (unsigned i = 0; i < own->disks_count; i++) { /* it may be read-only */
        path_on(cluster, own, i, path);
        put(path, cluster, COPY_NONE, server);
    }
    return rc;
}
