/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: one of the server's directories holds a target of the
 * cluster. A server that is new, or whose disks are, asks etcd and then the
 * other servers, which may be starting at the same time.
 *
 * Possible failure modes are: nothing shows an earlier run; the directories
 * were last served with authentication, so the line has been lost.
 */
#include "server/process/unset_auth.h"

#include "base/log.h"
#include "map/stored.h"
#include "registry/entry.h"
#include "server/device/mount.h"
#include "server/process/members_probe.h"

#include <errno.h>
#include <stdlib.h>

#define PATIENCE_NS (10 * NS_PER_SEC) /* for another server to start */

enum last_run { RUN_NONE, RUN_OPEN, RUN_AUTHENTICATED };

static enum last_run read_last_run(const struct host *host, const char *file)
{
    struct cluster *stored = stored_find(host->cluster, file, host->name);
    const struct cluster_target *missing;
    enum last_run run = RUN_NONE;

    if (stored != nullptr)
        run = stored->auth.kind == AUTH_NONE ? RUN_OPEN : RUN_AUTHENTICATED;
    else if (stored_count(host->cluster, host->name, &missing) > 0)
        run = RUN_OPEN;
    cluster_destroy(&stored);
    return run;
}

/* Read the directories, with one device after another mounted just for that. */
static enum last_run find_last_run(const struct host *host, const char *file)
{
    const struct cluster_server *own =
        cluster_server(host->cluster, host->name);
    const struct cluster_target *self;
    enum last_run run = read_last_run(host, file);

    for (unsigned i = 0;
         run == RUN_NONE && (self = cluster_entry(own, i)) != nullptr; i++) {
        bool is_mounted = false;

        if (srv_mount(self, &is_mounted) == 0 && is_mounted) {
            run = read_last_run(host, file);
            srv_unmount(self);
        }
    }
    return run;
}

static bool is_in_etcd(const struct host *host)
{
    struct registry_config config = host_registry(host, host->cluster);
    char why[REGISTRY_TEXT_MAX], *text = nullptr;
    bool is_found = host->cluster->etcd_count > 0 &&
                    entry_find(&registry_etcd, &config, &text, why) == 0;

    free(text);
    return is_found;
}

int unset_auth_check(const struct host *host, const char *file)
{
    enum last_run run = find_last_run(host, file);
    bool has_others = host->cluster->servers_count > 1;

    if (run == RUN_AUTHENTICATED) {
        log_error("%s has no `auth`, but this cluster has authenticated its "
                  "users so far: put the line back, or write `auth: none` to "
                  "let anybody act as any user",
                  file);
        return -EINVAL;
    }
    if (run == RUN_OPEN || is_in_etcd(host) ||
        (has_others && members_probe_any(host->cluster, PATIENCE_NS)))
        return 0;
    log_error("%s has no `auth`, which a new cluster needs: add the lines that "
              "`capstan secret` prints, or `auth: none` to let anybody act as "
              "any user%s",
              file,
              has_others ? ". If the cluster is not new, start another of its "
                           "servers first"
                         : "");
    return -EINVAL;
}
