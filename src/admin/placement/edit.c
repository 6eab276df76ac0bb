/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Validates an edited map and publishes it in etcd. The session does not follow
 * the map here, for it cannot follow a change of `auth` or `provider`. It only
 * asks the servers if etcd has no map yet.
 *
 * Possible failure modes are: the text is no map, is of an older version, or
 * moves a copy; the secret cannot be read; a server runs whose directory is to
 * change. The map stays as it is then. If etcd cannot be locked or unlocked
 * after the change, the message says how that is done.
 */
#include "admin/placement/edit.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/process.h"
#include "map/settings.h"
#include "registry/etcd_admin.h"
#include "admin/placement/survey.h"
#include "base/shell.h"
#include "console/tool.h"

#define LOOK_MS 2000
#define LOCK_MS 20000

struct edit {
    struct shared_map map;
    const char *name;    /* of this host's cluster file */
    char path[PATH_MAX]; /* of the edited text */
    struct cluster *edited;
    const char *member; /* of etcd, which serves; or NULL */
    bool is_open;       /* to everybody */
};

/* Run the editor through a shell, as git does: the variable may hold
 * options. */
static int run_editor(const char *path)
{
    const char *script = "eval \"${VISUAL:-${EDITOR:-vi}}\" '\"$0\"'";
    const struct process editor = {
        .argv = PROCESS_WORDS("/bin/sh", "-c", script, path)};

    if (process_run(&editor) == 0)
        return 0;
    return tool_fail("editor", "has failed; the map stays as it is");
}

static int offer(const struct cluster *cluster, char path[PATH_MAX])
{
    const char *directory = getenv("TMPDIR");
    int fd, rc;

    tool_path(path, "%s/capstan-XXXXXX.yaml",
              directory != NULL && *directory != '\0' ? directory : "/tmp");
    fd = mkstemps(path, strlen(".yaml"));
    if (fd < 0)
        return tool_fail(path, "%m");
    close(fd);
    rc = cluster_save(path, cluster->text);
    if (rc != 0)
        tool_error(path, "%s", err_text(rc));
    else
        rc = run_editor(path);
    if (rc != 0)
        unlink(path);
    return rc;
}

/*
 * The present map.
 */

/* Open etcd, with the password only if etcd asks for one: the file may have
 * been edited. */
static int open_etcd(struct edit *edit, const struct cluster *file)
{
    struct cluster as_etcd_is = *file;
    char text[ETCD_TEXT_MAX];

    if (file->etcd_count == 0)
        return tool_fail(edit->name,
                         "names no etcd, so it is the map: edit it on all "
                         "hosts, and restart the servers");
    for (unsigned i = 0; edit->member == NULL && i < file->etcd_count; i++)
        if (etcd_look((struct etcd_member){file->etcd[i], file->auth.secret},
                      LOOK_MS, &edit->is_open, text) == 0)
            edit->member = file->etcd[i];
    if (edit->is_open)
        as_etcd_is.auth.secret = NULL;
    return shared_map_open_by(&edit->map, &as_etcd_is);
}

static int read_map(struct edit *edit, struct capstan_session *session,
                    const struct cluster *file)
{
    struct shared_map *map = &edit->map;

    if (open_etcd(edit, file) != 0 ||
        shared_map_get(map, edit->name, &map->cluster) != 0)
        return -1;
    if (map->cluster != NULL && edit->is_open &&
        map->cluster->auth.kind != AUTH_NONE)
        return tool_fail(
            "etcd", "lets everybody in: `capstan secret --etcd %s` locks it",
            edit->member);
    map->session = session;
    return map->cluster != NULL ||
                   (shared_map_read(map) == 0 && shared_map_is_known(map))
               ? 0
               : -1;
}

/*
 * What may change.
 */

static bool has_moved(const struct cluster *edited,
                      const struct cluster_server *server)
{
    const struct cluster_target *copy;

    for (unsigned i = 0; (copy = cluster_entry(server, i)) != NULL; i++)
        if (strcmp(cluster_copy(edited, copy->id, copy->copy)->directory,
                   copy->directory) != 0)
            return true;
    return false;
}

/* True if the edit keeps every slice target's id, state and server. */
static bool keeps_slice_targets(const struct edit *edit)
{
    const struct cluster *now = edit->map.cluster, *edited = edit->edited;
    bool is_same = now->coding.last_id == edited->coding.last_id &&
                   now->nslice_targets == edited->nslice_targets;

    for (unsigned i = 0; is_same && i < now->nslice_targets; i++) {
        const struct cluster_target *a = &now->slice_targets[i];
        const struct cluster_target *b = &edited->slice_targets[i];

        is_same = a->id == b->id && a->slice_state == b->slice_state &&
                  strcmp(a->server->name, b->server->name) == 0;
    }
    if (!is_same)
        tool_error(
            edit->path,
            "has other slice targets: keep erasure_coding as it is; "
            "`capstan ec enable` and `capstan server remove` change them");
    return is_same;
}

static bool keeps_servers(const struct edit *edit)
{
    const struct cluster *now = edit->map.cluster;

    for (unsigned i = 0; i < now->ntargets; i++)
        for (const struct cluster_target *copy = now->targets[i]; copy != NULL;
             copy = copy->next) {
            const struct cluster_target *same =
                cluster_copy(edit->edited, copy->id, copy->copy);

            if (same != NULL &&
                strcmp(same->server->name, copy->server->name) == 0)
                continue;
            tool_error(edit->path,
                       "it lacks copy %u of target %u, on server %s; `capstan "
                       "target replace` moves a copy",
                       copy->copy, copy->id, copy->server->name);
            return false;
        }
    return true;
}

/* False if the edit changes a directory of a running server, which would leave
 * its data behind, and begin in an empty directory. */
static bool may_move_directories(struct edit *edit)
{
    const struct cluster *now = edit->map.cluster;
    struct placement_plan plan = {0};
    bool may = true;

    for (unsigned i = 0; may && i < now->servers_count; i++) {
        if (!has_moved(edit->edited, &now->servers[i]))
            continue;
        if (plan.cluster == NULL)
            may = survey_take(&edit->map, NULL, SURVEY_NS, &plan) == 0;
        if (may && plan.servers[i].has_answered) {
            tool_error(edit->path,
                       "changes a directory of server %s, which runs: stop it, "
                       "and move the data along; or `capstan target replace` "
                       "moves a copy",
                       now->servers[i].name);
            may = false;
        }
    }
    plan_fini(&plan);
    return may;
}

/* True if the edit needs neither a restart nor new cluster files on hosts. */
static bool is_followed(const struct edit *edit, char why[CLUSTER_TEXT_MAX])
{
    return cluster_may_follow(edit->map.cluster, edit->edited, why) &&
           cluster_keeps_copies(edit->map.cluster, edit->edited, why);
}

static bool may_replace(struct edit *edit)
{
    const struct cluster *now = edit->map.cluster, *edited = edit->edited;
    char why[CLUSTER_TEXT_MAX];

    if (edited->version < now->version)
        tool_error(edit->path,
                   "is of version %" PRIu64 ", and the map has changed since: "
                   "edit that of version %" PRIu64,
                   edited->version, now->version);
    else if (!members_is_same(&now->members, &edited->members))
        tool_error(edit->path,
                   "has another cluster id or other targets; `capstan "
                   "target add` adds targets");
    else if (edited->etcd_count == 0)
        tool_error(edit->path, "names no etcd, which keeps the map");
    else if (now->deployment.cluster != 0 && !is_followed(edit, why))
        tool_error(edit->path,
                   "is of `capstan up`, which keeps its directories, "
                   "and has --auth: %s",
                   why);
    else
        return keeps_servers(edit) && keeps_slice_targets(edit) &&
               may_move_directories(edit);
    return false;
}

/*
 * Publishing.
 */

/* Make the next version of the map. The record of `capstan up` is kept as it
 * was, since users must not change it. */
static int write_next(const struct edit *edit, struct cluster **next_out)
{
    const struct cluster *now = edit->map.cluster;
    const struct cluster_edit edits[] = {
        {.kind = CLUSTER_EDIT_VERSION, .version = now->version + 1},
        {.kind = CLUSTER_EDIT_DEPLOYMENT, .deployment = &now->deployment}};
    char error[CLUSTER_TEXT_MAX] = "out of memory", *text = NULL;
    int rc = cluster_edit(edit->edited, edits, 2, &text, error);

    if (rc == 0)
        rc = settings_note_changes(now, &text);
    if (rc == 0)
        rc = cluster_parse(text, strlen(text), edit->name, next_out, error);
    if (rc != 0)
        tool_error(edit->path, "%s", error);
    free(text);
    return rc;
}

/* Check that the next map's secret is readable, and is the one that has locked
 * etcd.
 * @param password  set if the next map has a secret. */
static int check_secret(const struct edit *edit, const struct cluster *next,
                        char password[AUTH_PASSWORD_SIZE])
{
    char text[AUTH_TEXT_MAX];
    struct auth_secret secret;

    if (next->auth.secret == NULL)
        return 0;
    if (auth_secret_read(next->auth.secret, &secret, text) != 0)
        return tool_fail("secret", "%s; `capstan secret` makes one", text);
    auth_etcd_password(&secret, password);
    if (edit->map.password[0] == '\0' ||
        strcmp(edit->map.password, password) == 0)
        return 0;
    return tool_fail(next->auth.secret,
                     "is not the secret that has locked etcd");
}

static int set_lock(const struct edit *edit, const struct cluster *next,
                    const char *password)
{
    const struct etcd_member member = {edit->member,
                                       edit->map.cluster->auth.secret};
    bool is_to_open = next->auth.kind == AUTH_NONE;
    char text[ETCD_TEXT_MAX];

    if (edit->member == NULL || edit->is_open == is_to_open ||
        (is_to_open ? etcd_unlock(member, edit->map.password, LOCK_MS, text)
                    : etcd_lock(member, password, LOCK_MS, text)) == 0)
        return 0;
    return tool_fail(
        edit->member, "%s. The map is changed, and etcd needs `%s`", text,
        is_to_open ? "etcdctl auth disable" : "capstan secret --etcd");
}

static void tell(const struct edit *edit, const struct cluster *next)
{
    char why[CLUSTER_TEXT_MAX];
    int rc;

    if (settings_find_lost(edit->map.cluster, next, why))
        tool_error("warning", "this edit has removed settings: %s", why);
    printf("the map has version %" PRIu64 ". ", next->version);
    if (is_followed(edit, why)) {
        capstan_session_set_map(edit->map.session, next->text);
        puts("Servers take up places, admins and root_squash at once, and all "
             "else when they are restarted");
        return;
    }
    if (cluster_may_follow(edit->map.cluster, next, why))
        puts("Run `capstan join` on the hosts whose directories have changed, "
             "and "
             "start their servers");
    else
        printf(
            "On all servers, %srun `capstan join` and restart them. Copy the "
            "cluster file to all clients\n",
            next->auth.kind == AUTH_NONE && !edit->is_open
                ? "remove the secret, "
                : "");
    rc = cluster_save(edit->name, next->text);
    if (rc != 0)
        tool_error("warning", "%s stays as it is: %s", edit->name,
                   err_text(rc));
}

static int publish(struct edit *edit)
{
    char password[AUTH_PASSWORD_SIZE] = "";
    struct cluster *next = NULL;
    int rc;

    if (edit->edited->version == edit->map.cluster->version &&
        !cluster_is_outdated(edit->edited, edit->map.cluster) &&
        settings_have_same_extras(edit->edited, edit->map.cluster)) {
        puts("the map is unchanged");
        return 0;
    }
    if (!may_replace(edit) || write_next(edit, &next) != 0)
        return -1;
    rc = check_secret(edit, next, password);
    if (rc == 0)
        rc = shared_map_put(&edit->map, next->text);
    if (rc > 0)
        tool_error(edit->path, "another command has changed the map meanwhile: "
                               "edit it again");
    if (rc == 0) {
        tell(edit, next);
        rc = set_lock(edit, next, password);
    }
    cluster_destroy(&next);
    return rc;
}

static int run(struct edit *edit, const char *file)
{
    char error[CLUSTER_TEXT_MAX];
    int rc = -1;

    if (file != NULL)
        tool_path(edit->path, "%s", file);
    else if (offer(edit->map.cluster, edit->path) != 0)
        return -1;
    if (cluster_load(edit->path, &edit->edited, error) != 0)
        tool_error("map", "%s", error);
    else
        rc = publish(edit);
    if (file == NULL && rc == 0)
        unlink(edit->path);
    else if (file == NULL)
        tool_error(edit->path,
                   "has your text; `capstan target edit %s` tries it "
                   "again",
                   SHELL_WORD(edit->path));
    return rc;
}

int edit_run(struct capstan_session *session, const char *name,
             const char *file)
{
    struct cluster *known = shared_map_of_session(session);
    struct edit edit = {.name = name};
    int rc = known != NULL ? read_map(&edit, session, known) : -1;

    if (rc == 0)
        rc = run(&edit, file);
    shared_map_close(&edit.map);
    cluster_destroy(&edit.edited);
    cluster_destroy(&known);
    return rc == 0 ? TOOL_OK : TOOL_FAILED;
}
