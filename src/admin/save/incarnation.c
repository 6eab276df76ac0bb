/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/save/incarnation.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/hash.h"
#include "base/thread.h"
#include "registry/etcd_admin.h"
#include "admin/save/directories.h"
#include "console/tool.h"

#define VIEWS_ASKED 64
#define LOOK_MS 2000
#define START_NS (10 * NS_PER_SEC) /* for members that were just started */
#define PAUSE_NS 200000000
#define LOCK_MS 20000

/* Wait for a member of etcd to serve. @return its address, or NULL. */
static const char *await_member(const struct cluster *backup, bool *is_open_out)
{
    uint64_t until_ns = tool_now_ns() + START_NS;
    char text[ETCD_TEXT_MAX];
    const char *place;
    unsigned i = 0;

    do {
        place = backup->etcd[i++ % backup->etcd_count];
        if (etcd_look((struct etcd_member){place, backup->auth.secret}, LOOK_MS,
                      is_open_out, text) == 0)
            return place;
        thread_sleep(PAUSE_NS);
    } while (i < backup->etcd_count || tool_now_ns() < until_ns);
    tool_error("etcd",
               "%s: %s. Start it; if it has other addresses now, give "
               "--etcd HOST:PORT for each member",
               place, text);
    return NULL;
}

int incarnation_open(struct incarnation *self, const struct cluster *backup,
                     const char *file)
{
    char text[ETCD_TEXT_MAX];
    const char *place;
    bool is_open;

    *self = (struct incarnation){.file = file, .backup = backup};
    place = await_member(backup, &is_open);
    if (place == NULL || shared_map_open_by(&self->etcd, backup) != 0)
        return -1;
    if (!is_open || backup->auth.kind == AUTH_NONE ||
        etcd_lock((struct etcd_member){place, backup->auth.secret},
                  self->etcd.password, LOCK_MS, text) == 0)
        return 0;
    return tool_fail(place, "cannot lock this etcd: %s", text);
}

void incarnation_close(struct incarnation *self)
{
    shared_map_close(&self->etcd);
    cluster_destroy(&self->now);
}

static int refuse_etcd(void)
{
    return tool_fail(
        "etcd", "still has the cluster as it was before: stop all servers, "
                "and start etcd empty");
}

static int check_no_key(struct incarnation *self, const char *key)
{
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = key};

    if (shared_map_ask(&self->etcd, &op, NULL) != 0)
        return -1;
    return op.found.version != 0 ? refuse_etcd() : 0;
}

/* Check that no server runs, and that etcd has no state of the cluster: later
 * views would make every copy stale. A cluster without copies leaves only its
 * entry (registry/entry.h). */
static int check_unused(struct incarnation *self)
{
    const struct cluster *backup = self->backup;
    char key[REGISTRY_KEY_MAX];
    int rc = directories_check_stopped(backup);

    for (unsigned i = 0; rc == 0 && i < backup->ntargets && i < VIEWS_ASKED;
         i++) {
        snprintf(key, sizeof(key), "targets/%u", backup->target_ids[i]);
        rc = check_no_key(self, key);
    }
    return rc == 0 ? check_no_key(self, "entry") : rc;
}

/* True if etcd has no map, or was restored from an older map than ours, as that
 * of a server that was down at the backup. */
static bool is_to_publish(const struct incarnation *self)
{
    return self->now == NULL ||
           (cluster_incarnation(self->now) >
                cluster_incarnation(self->backup) &&
            self->backup->version > self->now->restored_from);
}

int incarnation_check(struct incarnation *self)
{
    cluster_destroy(&self->now);
    if (shared_map_get(&self->etcd, self->file, &self->now) != 0)
        return -1;
    if (is_to_publish(self))
        return check_unused(self);
    if (cluster_incarnation(self->now) > cluster_incarnation(self->backup))
        return 0;
    /* The command is given again, before any server has started. */
    if (cluster_incarnation(self->now) > 0 &&
        self->now->version == self->backup->version)
        return check_unused(self);
    return directories_check_stopped(self->backup) != 0 ? -1 : refuse_etcd();
}

static void key_of(const char *server, char key[REGISTRY_KEY_MAX])
{
    snprintf(key, REGISTRY_KEY_MAX, "restored/%016" PRIx64,
             hash_name(0, server, strlen(server)));
}

int incarnation_check_server(struct incarnation *self, const char *server)
{
    char key[REGISTRY_KEY_MAX];
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = key};

    key_of(server, key);
    if (shared_map_ask(&self->etcd, &op, NULL) != 0)
        return -1;
    return op.found.version != 0 ? check_unused(self) : 0;
}

int incarnation_note_server(struct incarnation *self, const char *server)
{
    char key[REGISTRY_KEY_MAX];
    struct registry_op op = {
        .verb = REGISTRY_PUT, .key = key, .value = "1", .len = 1};
    int rc;

    key_of(server, key);
    rc = shared_map_ask(&self->etcd, &op, NULL);
    return rc == 0 || rc == -ESTALE ? 0 : -1;
}

/* Publish the backup's map for the new incarnation.
 * @return 0; 1: another host was faster; -1. */
static int publish(struct incarnation *self)
{
    const struct cluster_edit edits[] = {
        {.kind = CLUSTER_EDIT_VERSION,
         .version = self->now != NULL
                        ? self->now->version + 1
                        : cluster_next_incarnation(self->backup,
                                                   (uint64_t)time(NULL))},
        {.kind = CLUSTER_EDIT_RESTORED, .version = self->backup->version}};
    char error[CLUSTER_TEXT_MAX], *text = NULL;
    int rc = -1;

    if (cluster_edit(self->backup, edits, 2, &text, error) != 0)
        tool_error("map", "%s", error);
    else
        rc = shared_map_put(&self->etcd, text);
    free(text);
    return rc;
}

int incarnation_begin(struct incarnation *self)
{
    while (incarnation_check(self) == 0) {
        if (!is_to_publish(self))
            return 0;
        if (publish(self) < 0)
            break;
    }
    return -1;
}
