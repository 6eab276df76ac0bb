/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/deploy/copies.h"

#include <unistd.h>

#include "admin/deploy/etcd.h"
#include "admin/deploy/hosts.h"
#include "console/tool.h"

/* The number of failure domains: hosts, or the servers of this machine. */
static unsigned groups(const struct deploy_shape *shape)
{
    return shape->hosts != NULL ? shape->hosts->count : deploy_count(shape);
}

unsigned deploy_copies_each(const struct deploy_shape *shape)
{
    return shape->copies > 1 ? shape->targets * (shape->copies - 1) : 0;
}

int deploy_copies_check(const struct deploy_shape *shape)
{
    if (shape->copies <= groups(shape))
        return 0;
    return tool_fail("--copies", "%u copies need as many %s; there %s %u",
                     shape->copies, shape->hosts != NULL ? "hosts" : "servers",
                     groups(shape) == 1 ? "is" : "are", groups(shape));
}

unsigned deploy_target_id(const struct deploy_shape *shape, unsigned server,
                          unsigned n)
{
    return shape->is_round_robin
               ? (n - 1) * (shape->servers - shape->added) + server
               : (server - 1) * shape->targets + n;
}

/* Find the target of a copy. Copy k of the i-th target of a group lies
 * 1 + (i + k - 1) groups further, which differs for each k. */
unsigned deploy_copy_target(const struct deploy_shape *shape, unsigned server,
                            unsigned n)
{
    unsigned ngroups = groups(shape), each = shape->servers / ngroups;
    unsigned i = (n - 1) / (shape->copies - 1);
    unsigned k = (n - 1) % (shape->copies - 1);
    unsigned further = 1 + (i + k) % (ngroups - 1);
    unsigned group = ((server - 1) / each + ngroups - further) % ngroups;

    return deploy_target_id(shape, group * each + (server - 1) % each + 1,
                            i + 1);
}

int deploy_copies_make(const char *root, const struct deploy_shape *shape,
                       unsigned first, unsigned servers)
{
    char path[PATH_MAX];

    for (unsigned server = first; server < first + servers; server++) {
        bool is_later = server > shape->servers - shape->added;

        if (!deploy_has(shape, server))
            continue;
        tool_path(path, "%s/s%u", root, server);
        if (is_later && deploy_directory_make(path) != 0)
            return -1;
        for (unsigned n = 1; !is_later && n <= deploy_copies_each(shape); n++) {
            tool_path(path, "%s/s%u/c%u", root, server, n);
            if (deploy_directory_make(path) != 0)
                return -1;
        }
    }
    return 0;
}

int deploy_targets_replace(const char *root, const struct deploy_shape *shape,
                           unsigned first, unsigned servers)
{
    char path[PATH_MAX];
    bool has_copies;

    if (shape->copies < 2)
        return 0;
    for (unsigned i = 0; i < servers * shape->targets; i++) {
        unsigned server = first + i / shape->targets;
        unsigned n = i % shape->targets + 1;

        tool_path(path, "%s/s%u/t%u", root, server, n);
        if (!deploy_has(shape, server) ||
            server > shape->servers - shape->added || access(path, F_OK) == 0)
            continue;
        if (deploy_etcd_knows(root, shape, deploy_target_id(shape, server, n),
                              &has_copies) != 0 ||
            (has_copies && deploy_directory_make(path) != 0))
            return -1;
    }
    return 0;
}
