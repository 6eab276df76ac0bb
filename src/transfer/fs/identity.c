/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * On one side, device and inode number identify a file. Mounts and the preload
 * library show the cluster's inode numbers, so across sides the numbers must be
 * equal too. But other clusters and local disks use the same numbers. So:
 *
 *   1. Equal ctimes prove that it is one file, since nobody can set a ctime.
 *   2. They may differ for one file, which is being changed or is cached. Then
 *      the cluster file of the mount tells which cluster it shows.
 *   3. If this user cannot read that file, or the mount is exported by another
 *      host, the atimes decide. Reading does not change them.
 */
#include "transfer/fs/identity.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

#include <capstan/cluster.h>
#include <capstan/place.h>

#include "console/tool.h"

static uint64_t digest_of(const struct capstan_session *session)
{
    struct capstan_cluster cluster;

    capstan_session_cluster(session, &cluster);
    return cluster.digest;
}

/* The digest of the cluster that a local entry lies in; 0 if it is unknown.
 * Each thread remembers the last mount's. */
static uint64_t mounted_digest(const struct side_entry *local)
{
    static thread_local char last_file[CAPSTAN_PLACE_MAX];
    static thread_local uint64_t last_digest;
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;
    struct capstan_session *session;
    struct capstan_place place;

    if ((local->stat.type == CAPSTAN_SYMLINK
             ? capstan_place_find_name(local->path, &place)
             : capstan_place_find(local->path, &place)) != 0)
        return 0;
    if (last_digest != 0 && strcmp(last_file, place.cluster_file) == 0)
        return last_digest;
    if (*place.cluster_file != '\0')
        options.cluster_file = place.cluster_file;
    if (capstan_session_open(&options, &session) != 0)
        return 0;
    last_digest = digest_of(session);
    snprintf(last_file, sizeof(last_file), "%s", place.cluster_file);
    capstan_session_close(&session);
    return last_digest;
}

bool identity_is_same(const struct side_entry *a, const struct side_entry *b)
{
    bool is_a_local = a->side.session == NULL;
    uint64_t digest;

    if (a->stat.ino != b->stat.ino || a->stat.type != b->stat.type)
        return false;
    if (is_a_local == (b->side.session == NULL))
        return !is_a_local || a->stat.rdev == b->stat.rdev;
    if (a->stat.ctime_ns == b->stat.ctime_ns)
        return true;
    digest = mounted_digest(is_a_local ? a : b);
    return digest != 0 ? digest == digest_of((is_a_local ? b : a)->side.session)
                       : a->stat.atime_ns == b->stat.atime_ns;
}

bool identity_leads_to(const struct side *side, const char *path,
                       const struct side_entry *entry)
{
    struct side_entry found = {.side = *side, .path = path};

    return side_stat(side, path, true, &found.stat) == 0 &&
           identity_is_same(&found, entry);
}

bool identity_link_leads_to(const struct side *side, const char *path,
                            const struct side_entry *entry)
{
    char text[PATH_MAX];

    return identity_leads_to(side, path, entry) ||
           (side->session != NULL &&
            side_readlink(side, path, text, sizeof(text)) == 0 &&
            *text == '/' &&
            identity_leads_to(&(struct side){NULL}, text, entry));
}

/* Climbs by "..", which sees through symbolic links, up to the root. */
bool identity_is_inside(const struct side *side, const char *path,
                        const struct side_entry *directory)
{
    char above[PATH_MAX];
    struct side_entry now = {.side = *side, .path = above}, below = now;
    size_t length = strnlen(path, PATH_MAX - 1);

    tool_path(above, "%s", path);
    if (side_stat(side, above, true, &now.stat) != 0 ||
        now.stat.type != CAPSTAN_DIRECTORY) {
        while (length > 0 && path[length - 1] == '/')
            above[--length] = '\0';
        length = (size_t)(basename(above) - above);
        length += (size_t)snprintf(above + length, PATH_MAX - length, ".");
    }
    while (length + sizeof("/..") < PATH_MAX &&
           side_stat(side, above, true, &now.stat) == 0 &&
           !identity_is_same(&now, &below)) {
        if (identity_is_same(&now, directory))
            return true;
        below = now;
        length += (size_t)snprintf(above + length, PATH_MAX - length, "/..");
    }
    return false;
}
