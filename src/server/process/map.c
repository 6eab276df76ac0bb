/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a start: choose between the file and the stored map, then
 * call map_look(). That reads the key's version; if it has changed, it reads
 * the value, parses it as a cluster file and compares.
 *
 * etcd has the text of a cluster file, so there is one format with one reader,
 * which people can print and edit.
 */
#include "server/process/map.h"

#include "base/err.h"
#include "base/log.h"
#include "map/report.h"
#include "map/settings.h"
#include "map/stored.h"
#include "registry/entry.h"
#include "server/device/mount.h"
#include "server/process/members_probe.h"
#include "server/process/unset_auth.h"
#include "server/target_config.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CONFLICT_NS (15 * NS_PER_SEC) /* for other servers to fill etcd */
#define ENTRY_NS (60 * NS_PER_SEC)
#define SPACE_NS (5 * NS_PER_SEC)
#define PATIENCE_LOOKS 2

static int open_registry(const struct map *map, const struct cluster *cluster,
                         struct registry **registry_out)
{
    struct registry_config config = host_registry(map->host, cluster);

    return registry_open(&registry_etcd, &config, registry_out);
}

void map_close(struct map *map)
{
    if (map->registry != NULL)
        registry_close(map->registry);
    map->registry = NULL;
}

void map_store(const struct map *map)
{
    const struct cluster *cluster = map->host->cluster;
    char text[CLUSTER_TEXT_MAX];

    if (map->is_proposal &&
        (!map->is_running || (cluster->version > 0 && cluster->etcd_count > 0 &&
                              !map->adds_targets)))
        return;
    if (stored_put(cluster, map->host->name, text) != 0)
        log_warn("cannot store the cluster map: %s", text);
}

/*
 * Publishing.
 */

static int ask(struct map *map, struct registry_op *op, char **value_out)
{
    int rc = registry_do(map->registry, op, value_out);

    if (rc != 0 && rc != -ESTALE && !map->is_silent)
        log_warn("the cluster map may be out of date: %s",
                 op->text[0] != '\0' ? op->text : err_text(rc));
    map->is_silent = rc != 0 && rc != -ESTALE;
    return rc;
}

static void accept_proposal(struct map *map)
{
    bool was_proposal = map->is_proposal;

    map->is_proposal = false;
    if (was_proposal && map->is_running)
        map_store(map);
}

/*
 * Publish our map, which is newer than the registry's. Of several servers only
 * the first succeeds.
 */
static int put(struct map *map)
{
    const char *value = map->host->cluster->text;
    struct registry_op op = {.verb = REGISTRY_PUT,
                             .key = REGISTRY_MAP,
                             .value = value,
                             .len = strlen(value),
                             .version = map->seen};
    int rc = ask(map, &op, NULL);

    if (rc == 0) {
        map->seen = op.found.version;
        map->is_disputed = false;
        accept_proposal(map);
    }
    return rc == -ESTALE ? 0 : rc; /* the next look tells */
}

/*
 * Publish our map once running targets confirm it. A map that the cluster has
 * had fills an empty etcd unless a target objects, because most targets may be
 * waiting for it, or for their disks. Any other map stays local while too few
 * targets answer; the next look asks again.
 */
static int put_if_confirmed(struct map *map)
{
    const struct host *host = map->host;
    bool has_secret = host->cluster->auth.kind != AUTH_NONE;
    char text[PROTO_TEXT_MAX];
    enum members_verdict verdict =
        map->is_confirmed
            ? MEMBERS_CONFIRMED
            : members_probe(host->cluster, has_secret ? &host->secret : NULL,
                            text);

    map->is_confirmed = verdict == MEMBERS_CONFIRMED;
    if (map->is_confirmed && map->is_proposal && map->patience > 0) {
        map->patience--;
        return 0;
    }
    if (verdict != MEMBERS_REFUSED)
        return map->is_confirmed || (!map->is_proposal && map->seen == 0)
                   ? put(map)
                   : 0;
    if (!map->is_refusal_told)
        log_error("%s does not fit the running cluster, and is not published "
                  "(`capstan join` writes one that fits; `capstan target add` "
                  "adds targets while all servers are stopped): %s",
                  map->file, text);
    map->is_refusal_told = true;
    return -EINVAL;
}

/*
 * Warn that etcd's map lists other targets; publish ours if targets confirm it.
 */
static int dispute(struct map *map, const struct cluster *in_etcd)
{
    char text[MEMBERS_DIFFER_MAX];

    members_differ("the map in etcd", &in_etcd->members, "the cluster file",
                   &map->host->cluster->members, text);
    log_warn("%s; the list that the targets have stored counts", text);
    map->is_disputed = true;
    map->is_confirmed = false;
    return put_if_confirmed(map);
}

/*
 * Check whether etcd is full. A full etcd answers reads, and refuses a PUT
 * before it compares versions, so the probe is a PUT that can never succeed.
 */
static void look_for_space(struct map *map)
{
    struct registry_op op = {.verb = REGISTRY_PUT,
                             .key = REPORT_CALL,
                             .value = "?",
                             .len = 1,
                             .version = INT64_MAX};
    uint64_t now = clock_now(clock_real());
    bool is_full;

    if (!map->is_running || now < map->space_ns)
        return;
    map->space_ns = now + SPACE_NS;
    is_full = registry_do(map->registry, &op, NULL) != -ESTALE &&
              strstr(op.text, "space exceeded") != NULL;
    if (is_full && atomic_load(&map->host->etcd_state) != ETCD_IS_FULL)
        log_warn("etcd is full, so no copy can take over: %s", op.text);
    atomic_store(&map->host->etcd_state, is_full ? ETCD_IS_FULL : ETCD_IS_WELL);
}

void map_offer_entry(struct map *map)
{
    const struct cluster *cluster = map->host->cluster;
    struct registry_config config = host_registry(map->host, cluster);
    uint64_t now = clock_now(clock_real());

    if (!map->is_running || now < map->entry_ns || cluster->etcd_count == 0)
        return;
    map->entry_ns = now + ENTRY_NS;
    entry_offer(&registry_etcd, &config,
                map->seen == 0 ? cluster->text : "# see the map\n");
}

/*
 * Following.
 */

static void say_refused(const struct map *map, const struct cluster *file,
                        const struct cluster *known, const char *why)
{
    log_error("%s is refused, though it has version %llu and the cluster's map "
              "%llu: %s. `capstan target edit` changes the cluster's map, and "
              "`capstan target replace` moves a copy",
              map->file, (unsigned long long)file->version,
              (unsigned long long)known->version, why);
}

/*
 * True, and logged, if the cluster was restored but this server was not. Its
 * copies then have writes that the restore has discarded.
 */
static bool is_superseded(struct map *map, const struct cluster *stored,
                          const struct cluster *next)
{
    const struct cluster_target *missing;

    if (cluster_incarnation(next) <= cluster_incarnation(stored) ||
        stored_count(stored, map->host->name, &missing) == 0)
        return false;
    log_error(
        "the cluster was restored from a backup, but server %s was not: "
        "put its backup back and give `capstan restore` here, or empty its "
        "directories",
        map->host->name);
    map->is_superseded = true;
    return true;
}

static bool is_superseded_by(struct map *map, const struct cluster *next)
{
    const struct cluster *ours = map->host->cluster;
    struct cluster *stored;
    bool is;

    if (cluster_incarnation(next) <= cluster_incarnation(ours))
        return false;
    stored = stored_find(ours, map->file, map->host->name);
    is = is_superseded(map, stored != NULL ? stored : ours, next);
    cluster_destroy(&stored);
    return is;
}

/*
 * True if `next` has targets from `capstan target add`, and the server is still
 * starting, so that it can take them.
 */
static bool has_grown(const struct map *map, const struct cluster *next)
{
    const struct cluster *ours = map->host->cluster;

    return !map->is_running && next->version > ours->version &&
           members_have_grown(&ours->members, &next->members);
}

/*
 * Compare etcd's map with ours, and publish ours if it is newer and not
 * refused. @return 1: switch to `next`; else as map_look().
 */
static int compare(struct map *map, const struct cluster *next, char *text)
{
    const struct cluster *ours = map->host->cluster;
    bool is_refused = map->is_proposal && next->version < ours->version &&
                      (members_is_same(&next->members, &ours->members) ||
                       members_have_grown(&next->members, &ours->members) ||
                       members_have_grown(&ours->members, &next->members)) &&
                      !cluster_keeps_copies(next, ours, text);

    if (is_refused)
        say_refused(map, ours, next, text);
    if (is_superseded_by(map, next))
        return -EINVAL;
    if (has_grown(map, next) || (is_refused && !map->is_running))
        return 1;
    if (!is_refused && !members_is_same(&next->members, &ours->members))
        return dispute(map, next);
    map->is_disputed = false;
    map->is_confirmed = true;
    if (!is_refused && next->version < ours->version)
        return put(map);
    if (!is_refused && !cluster_is_outdated(ours, next)) {
        accept_proposal(map);
        return 0;
    }
    if (next->version == ours->version)
        log_warn(
            "the cluster file differs from the cluster map in etcd, though "
            "both have version %llu: the map in etcd counts; `capstan target "
            "edit` changes it",
            (unsigned long long)ours->version);
    if (cluster_may_follow(ours, next, text))
        return 1;
    log_error(
        "the cluster map in etcd cannot be used, and stays as it is here: "
        "%s. Run `capstan join`, and restart the server",
        text);
    return -EINVAL;
}

static int take(struct map *map, const char *value, struct cluster **next_out)
{
    char text[CLUSTER_TEXT_MAX];
    struct cluster *next = NULL;
    int rc = cluster_parse(value, strlen(value), map->file, &next, text);

    if (rc != 0) {
        log_error("the cluster map in etcd cannot be read: %s", text);
        return rc;
    }
    rc = compare(map, next, text);
    if (rc <= 0) {
        cluster_destroy(&next);
        return rc;
    }
    map->is_proposal = map->is_disputed = false;
    map->is_confirmed = true;
    *next_out = next;
    return 0;
}

static bool answers(struct map *map, const struct cluster *cluster)
{
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = REGISTRY_MAP};

    if (open_registry(map, cluster, &map->registry) != 0)
        return false;
    if (registry_do(map->registry, &op, NULL) != 0)
        map_close(map);
    return map->registry != NULL;
}

/* Return the cluster file's mtime, or 0 if it is no regular file. */
static uint64_t file_time(const struct map *map)
{
    struct stat file;

    if (stat(map->file, &file) != 0 || !S_ISREG(file.st_mode))
        return 0;
    return (uint64_t)file.st_mtim.tv_sec * NS_PER_SEC +
           (uint64_t)file.st_mtim.tv_nsec + 1;
}

void map_check_file(struct map *map)
{
    char text[CLUSTER_TEXT_MAX];
    uint64_t file_ns = file_time(map);
    struct cluster *file = NULL;

    if (file_ns == 0 ||
        (file_ns == map->checked_ns && map->checked == map->host->cluster))
        return;
    map->checked_ns = file_ns;
    map->checked = map->host->cluster;
    atomic_store(&map->host->is_file_ignored,
                 cluster_load(map->file, &file, text) == 0 &&
                     file->deployment.cluster == 0 &&
                     settings_find_ignored(map->checked, file, text));
    cluster_destroy(&file);
}

static void look_at_file(struct map *map, struct cluster **next_out)
{
    const struct cluster *cluster = map->host->cluster;
    char text[CLUSTER_TEXT_MAX];
    struct cluster *next = NULL;
    uint64_t file_ns = file_time(map);

    if (file_ns == 0 || file_ns == map->file_ns)
        return;
    if (cluster_load(map->file, &next, text) != 0 || next->etcd_count == 0 ||
        next->version <= cluster->version ||
        !cluster_may_follow(cluster, next, text)) {
        map->file_ns = file_ns;
    } else if (answers(map, next)) {
        map->is_proposal = true;
        map->patience = 0;
        *next_out = next;
        return;
    }
    cluster_destroy(&next);
}

int map_look(struct map *map, struct cluster **next_out)
{
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = REGISTRY_MAP};
    char *value = NULL;
    int rc;

    *next_out = NULL;
    if (map->registry == NULL) {
        look_at_file(map, next_out);
        return 0;
    }
    rc = ask(map, &op, NULL);
    if (rc != 0 || op.found.version < map->seen)
        atomic_fetch_add(&map->host->etcd_outages, 1);
    if (rc != 0) {
        atomic_store(&map->host->etcd_state, ETCD_IS_SILENT);
        map->entry_ns = map->space_ns = 0; /* it may come back empty */
        return rc;
    }
    look_for_space(map);
    if (op.found.version == 0)
        map->seen = 0;
    if (op.found.version == map->seen)
        map_offer_entry(map);
    if (op.found.version == 0)
        return map->host->cluster->version > 0 ? put_if_confirmed(map) : 0;
    if (op.found.version == map->seen)
        return map->is_disputed ? put_if_confirmed(map) : 0;
    op = (struct registry_op){.verb = REGISTRY_GET, .key = REGISTRY_MAP};
    rc = ask(map, &op, &value);
    if (rc == 0 && value != NULL) {
        map->seen = op.found.version;
        rc = take(map, value, next_out);
    }
    free(value);
    return rc;
}

/*
 * The start.
 */

static void go_by(struct host *host, struct cluster *next)
{
    next->before = host->cluster;
    host->cluster = next;
}

/*
 * Find the stored map. Mounts the first device just for that; its target mounts
 * it again later.
 */
static struct cluster *find_stored(const struct map *map)
{
    const struct host *host = map->host;
    const struct cluster_target *first =
        cluster_entry(cluster_server(host->cluster, host->name), 0);
    struct cluster *stored;
    bool is_mounted = false;

    if (first != NULL && first->device != NULL && host->cluster->etcd_count > 0)
        srv_mount(first, &is_mounted);
    stored = stored_find(host->cluster, map->file, host->name);
    if (is_mounted)
        srv_unmount(first);
    return stored;
}

/*
 * Fetch the map from the etcd that `by` names.
 * @return NULL if that etcd is silent, or has no map as new as the stored one.
 */
static struct cluster *fetch(struct map *map, const struct cluster *by,
                             const struct cluster *stored)
{
    struct registry_op op = {.verb = REGISTRY_GET, .key = REGISTRY_MAP};
    char text[CLUSTER_TEXT_MAX], *value = NULL;
    struct cluster *found = NULL;
    struct registry *registry;

    if (by->etcd_count == 0 || host_read_secret(map->host, by) != 0 ||
        open_registry(map, by, &registry) != 0)
        return NULL;
    if (registry_do(registry, &op, &value) == 0 && value != NULL)
        cluster_parse(value, strlen(value), map->file, &found, text);
    registry_close(registry);
    free(value);
    if (found != NULL && found->version < stored->version)
        cluster_destroy(&found);
    return found;
}

/*
 * Fetch etcd's map, retrying for CONFLICT_NS, to settle a conflict between the
 * file and the stored map. The file may be an old one with a raised version, or
 * the result of commands that this server has missed. @return as fetch().
 */
static struct cluster *ask_about_conflict(struct map *map,
                                          const struct cluster *stored)
{
    uint64_t until_ns = clock_now(clock_real()) + CONFLICT_NS;
    struct cluster *found = NULL;

    for (unsigned i = 0; found == NULL && clock_now(clock_real()) < until_ns;
         i++) {
        if (i >= 2)
            sleep(1);
        found = fetch(map, i % 2 == 0 ? map->host->cluster : stored, stored);
    }
    return found;
}

/*
 * Choose between the cluster file and the stored map.
 * @param known_p  the stored map, or NULL; the caller destroys what is left.
 */
static int choose(struct map *map, struct cluster **known_p)
{
    const struct cluster *file = map->host->cluster;
    char text[CLUSTER_TEXT_MAX];
    enum cluster_choice choice = cluster_choose(file, *known_p, text);
    struct cluster *in_etcd;

    if (*known_p != NULL && is_superseded(map, *known_p, file))
        return -EINVAL;
    if (choice == CLUSTER_CONFLICT) {
        in_etcd = ask_about_conflict(map, *known_p);
        if (in_etcd == NULL) {
            say_refused(map, file, *known_p, text);
            log_error(
                "etcd does not tell whether that copy was moved: start it "
                "and the other servers, or lower the file's version");
            return -EINVAL;
        }
        in_etcd->before = *known_p;
        *known_p = in_etcd;
        if (is_superseded(map, in_etcd->before, in_etcd))
            return -EINVAL;
        cluster_destroy(&in_etcd->before);
        choice = cluster_choose(file, in_etcd, text);
    }
    if (choice == CLUSTER_CONFLICT)
        say_refused(map, file, *known_p, text);
    map->is_proposal = choice == CLUSTER_FILE;
    map->adds_targets =
        *known_p != NULL &&
        members_have_grown(&(*known_p)->members, &file->members);
    map->patience = *known_p == NULL ? PATIENCE_LOOKS : 0;
    if (map->is_proposal)
        return 0;
    if (choice == CLUSTER_KNOWN && cluster_is_outdated(file, *known_p) &&
        (file->version == (*known_p)->version ||
         !cluster_may_follow(file, *known_p, text)))
        log_warn(
            "%s differs from the cluster map of version %llu, which counts; "
            "`capstan target edit` changes it",
            map->file, (unsigned long long)(*known_p)->version);
    go_by(map->host, *known_p);
    *known_p = NULL;
    return 0;
}

/*
 * Refuse to start if the file sets `auth` or `root_squash` and the map does
 * not: the administrator believes that the cluster is protected.
 */
static int check_protection(const struct map *map, const struct cluster *file)
{
    const struct cluster *ours = map->host->cluster;
    const char *name = NULL;

    if (file->auth.is_root_squashed &&
        settings_ignore(ours, file, "root_squash"))
        name = "root_squash";
    if (ours->auth.kind == AUTH_NONE && settings_ignore(ours, file, "auth"))
        name = "auth";
    if (name == NULL)
        return 0;
    log_error(
        "%s sets %s, but the cluster's map counts, which does not. `capstan "
        "target edit` changes the map, and `capstan join` rewrites the file",
        map->file, name);
    return -EINVAL;
}

static int refuse_closed(const struct map *map)
{
    log_error("etcd wants a password, but the map of server %s has no `auth`: "
              "give this host the cluster's secret, and run `capstan join`",
              map->host->name);
    return -EINVAL;
}

/* True if `auth` is set, or the cluster is known to have run without: etcd has
 * its map, or `capstan up` has made it, which always sets `auth` in a new one. */
static bool is_auth_settled(const struct map *map, const struct cluster *file)
{
    const struct cluster *ours = map->host->cluster;

    return settings_have_auth(file) || settings_have_auth(ours) ||
           map->seen != 0 || ours->deployment.cluster != 0;
}

/* While etcd is silent the newer of file and stored map counts: a target with
 * copies then waits, or goes on with those it knows. */
int map_open(struct map *map, struct host *host, const char *file)
{
    const struct cluster *of_file = host->cluster;
    struct cluster *other;
    int rc;

    *map = (struct map){.host = host, .file = file};
    other = find_stored(map);
    rc = choose(map, &other);
    cluster_destroy(&other);
    if (rc == 0)
        rc = host_read_secret(host, host->cluster);
    if (rc != 0)
        return rc;
    if (host->cluster->etcd_count > 0)
        rc = open_registry(map, host->cluster, &map->registry);
    if (rc != 0) {
        log_error("cannot ask etcd: %s", err_text(rc));
        return rc;
    }
    rc = map_look(map, &other);
    if (rc == -EACCES && host->cluster->auth.kind == AUTH_NONE)
        return refuse_closed(map);
    if (rc == -EINVAL)
        return rc;
    if (other != NULL)
        go_by(host, other);
    rc = other != NULL ? host_read_secret(host, other) : 0;
    if (!is_auth_settled(map, of_file) && unset_auth_check(host, file) != 0)
        return -EINVAL;
    atomic_store(&host->map_version, map->seen);
    map_store(map);
    return rc == 0 ? check_protection(map, of_file) : rc;
}
