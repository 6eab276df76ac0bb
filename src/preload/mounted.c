/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The library over a mount: the prefix shows the same cluster already, or one of its
 * directories. All paths and descriptors are then the kernel's, so they mean the same
 * as without the library, and reads share the mount's page cache.
 *
 * Possible failure modes are: a container lacks the mount's cluster file. The mount
 * then counts as one of the same cluster.
 */
#include "preload/preload.h"

#include "base/mountinfo.h"

#include <capstan/cluster.h>

#include <stdlib.h>
#include <string.h>

static bool is_over_mount;

bool px_is_over_mount(void)
{
    return is_over_mount;
}

/* A job's own cluster may hide the site's mount. */
static bool is_another_cluster(const char *cluster_file)
{
    struct capstan_cluster ours, theirs;
    char *our_file = NULL, *their_file = NULL;
    bool is_another =
        capstan_cluster_identify(NULL, &ours, &our_file) == 0 &&
        capstan_cluster_identify(cluster_file, &theirs, &their_file) == 0 &&
        ours.digest != theirs.digest;

    free(our_file);
    free(their_file);
    return is_another;
}

bool px_mount_find(const char *prefix)
{
    struct mountinfo *info = malloc(sizeof(*info));
    size_t tag = strlen(MOUNTINFO_SOURCE);

    is_over_mount = info != NULL && mountinfo_find(prefix, info) &&
                    strcmp(info->type, MOUNTINFO_CAPSTAN) == 0 &&
                    strncmp(info->source, MOUNTINFO_SOURCE, tag) == 0 &&
                    !is_another_cluster(info->source + tag);
    free(info);
    return is_over_mount;
}
