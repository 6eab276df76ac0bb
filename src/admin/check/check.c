/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks a cluster from this host: reads the cluster file, resolves its names,
 * asks all targets for their counters at once, checks that this host's stopped
 * targets could start, and asks the members of etcd.
 *
 * Before the first start, a closed port is no fault. Once one target answers,
 * the others must too, and so must a cluster that has run before.
 */
#include "admin/check/check.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/rdma.h"
#include "base/release.h"
#include "map/settings.h"
#include "map/stored.h"
#include "admin/deploy/cluster_file.h"
#include "admin/ec/health.h"
#include "admin/status/copies.h"
#include "admin/status/hardware.h"
#include "admin/status/health.h"
#include "admin/status/look.h"
#include "admin/status/misplaced.h"
#include "console/tool.h"

#define PATHS_MS 5000
#define CLOCK_NS NS_PER_SEC /* clocks may differ so much */

/* The state of one check. */
struct look {
    struct check *check;
    struct capstan_session *session;
    struct capstan_answer *answers;
    struct capstan_copies *copies; /* or NULL */
    struct health_target *targets;
    struct check_server *servers; /* by name */
    size_t nservers;
};

/* True if a list with commas has this host, or if no host is named. */
static bool has_host(const char *list, const char *host)
{
    size_t length = strlen(host);

    for (const char *at = list; length > 0 && (at = strstr(at, host)); at++)
        if ((at == list || at[-1] == ' ') &&
            (at[length] == ',' || at[length] == '\0'))
            return true;
    return length == 0;
}

void check_add(struct check *check, const char *remedy, const char *format, ...)
{
    const char *host = check->host != NULL ? check->host : "";
    struct check_fault fault = {.hosts = ""}, *list;
    size_t i = 0, used;
    va_list args;

    va_start(args, format);
    vsnprintf(fault.text, sizeof(fault.text), format, args);
    va_end(args);
    while (i < check->count && strcmp(check->faults[i].text, fault.text) != 0)
        i++;
    if (i < check->count) {
        used = strlen(check->faults[i].hosts);
        if (!has_host(check->faults[i].hosts, host))
            snprintf(check->faults[i].hosts + used, CHECK_HOSTS_MAX - used,
                     ", %s", host);
        return;
    }
    list = realloc(check->faults, (check->count + 1) * sizeof(*list));
    if (list == NULL) {
        tool_error(fault.text, "no memory");
        exit(TOOL_FAILED);
    }
    check->faults = list;
    snprintf(fault.remedy, sizeof(fault.remedy), "%s", remedy);
    snprintf(fault.hosts, sizeof(fault.hosts), "%s", host);
    list[check->count++] = fault;
}

void check_fini(struct check *check)
{
    free(check->faults);
    free(check->nodes);
    check->nodes = NULL;
    check->faults = NULL;
    check->count = 0;
}

/*
 * The cluster file.
 */

static int by_name(const void *a, const void *b)
{
    const struct check_server *x = a, *y = b;

    return strcmp(x->name, y->name);
}

/* List each server once, and compute a digest on which all hosts must agree. */
static void list_servers(struct look *look)
{
    struct capstan_target target;
    uint64_t digest = 1;
    size_t n = 0;

    for (size_t i = 0; i < look->check->targets; i++) {
        capstan_target_info(look->session, i, &target);
        look->servers[i].name = target.server;
        look->servers[i].node = target.node;
        digest =
            hash_name(digest + target.id, target.server, strlen(target.server));
        digest = hash_name(digest, target.node, strlen(target.node));
        digest = hash_name(digest, target.service, strlen(target.service));
        digest = hash_name(digest, target.directory, strlen(target.directory));
    }
    qsort(look->servers, look->check->targets, sizeof(*look->servers), by_name);
    for (size_t i = 0; i < look->check->targets; i++)
        if (n == 0 || by_name(&look->servers[n - 1], &look->servers[i]) != 0)
            look->servers[n++] = look->servers[i];
    look->nservers = n;
    look->check->digest = digest;
}

/* Write the servers' distinct nodes into check->nodes, with commas. */
static void list_nodes(struct look *look)
{
    char **nodes = &look->check->nodes;
    size_t size = 0;
    FILE *out = open_memstream(nodes, &size);

    for (size_t i = 0; out != NULL && i < look->nservers; i++) {
        size_t j = 0;

        while (strcmp(look->servers[j].node, look->servers[i].node) != 0)
            j++;
        if (j == i)
            fprintf(out, "%s,", look->servers[i].node);
    }
    if (out != NULL && fclose(out) != 0)
        *nodes = NULL;
}

static bool has_network(const struct look *look)
{
    return strcmp(capstan_session_provider(look->session), "shm") != 0;
}

/*
 * The servers' answers.
 */

static bool is_reply(int rc)
{
    return rc == 0 || rc == -EACCES || capstan_errno(rc) == EPROTO;
}

/* True if a server listens at the target's own entry, even if it refuses us,
 * waits, or leaves the target to another copy. Its answer then follows the text
 * of a timeout. */
static bool is_there(const struct health_target *target)
{
    const struct capstan_answer *answer = target->answer;

    if (is_reply(answer->rc))
        return true;
    if (target->copies != NULL && target->copies->count > 1)
        return is_reply(target->copies->copies[0].rc);
    return answer->rc == -ETIMEDOUT &&
           strstr(answer->error, "connected): ") != NULL;
}

static void ask(struct look *look)
{
    for (size_t i = 0; i < look->check->targets; i++) {
        capstan_target_info(look->session, i, &look->targets[i].where);
        look->targets[i].answer = &look->answers[i];
        look->answers[i].target = look->targets[i].where.id;
    }
    if (copies_ask(look->session, look->answers, look->check->targets,
                   &look->copies) != 0)
        check_add(look->check, "try again", "%s",
                  capstan_session_error(look->session));
    else
        misplaced_find(look->session, look->answers, look->copies,
                       look->check->targets);
    for (size_t i = 0; look->copies != NULL && i < look->check->targets; i++)
        look->targets[i].copies = &look->copies[i];
    for (size_t i = 0; i < look->check->targets; i++) {
        capstan_target_info(look->session, i, &look->targets[i].where);
        look->check->running += is_there(&look->targets[i]);
    }
}

/* Add the faults of `capstan status`, except for targets not started yet. */
static void check_health(const struct look *look)
{
    struct health_target *asked = calloc(look->check->targets, sizeof(*asked));
    bool is_ups = deploy_is_cluster_file(look->check->file);
    struct ec_targets slices = {0};
    struct troubles troubles;
    char root[PATH_MAX];
    size_t n = 0;

    for (size_t i = 0; asked != NULL && i < look->check->targets; i++)
        if (look->answers[i].rc != -ENXIO && /* check_names() has said it */
            (look->check->running > 0 || look->answers[i].rc != -ECONNREFUSED ||
             copies_misplaced(look->targets[i].copies) != NULL))
            asked[n++] = look->targets[i];
    tool_path(root, "%s", look->check->file);
    if (is_ups)
        *strrchr(root, '/') = '\0';
    if (troubles_init(&troubles, n + EC_TROUBLES_MAX) == 0) {
        health_check(asked, n, is_ups ? root : NULL, &troubles);
        if (look->check->running > 0 &&
            ec_targets_ask(look->session, &slices) == 0)
            ec_health_check_targets(&slices, &troubles);
    }
    ec_targets_fini(&slices);
    for (size_t i = 0; i < troubles.count; i++)
        if (troubles.list[i].is_fault)
            check_add(look->check, troubles.list[i].remedy, "%s",
                      troubles.list[i].text);
    free(troubles.list);
    free(asked);
}

static void add_clock(struct check *check, const struct health_target *at,
                      uint64_t apart_ns, const char *how)
{
    check_add(check, "run NTP on all hosts",
              "the clock of server %s is %.1f s %s this host's",
              at->where.server, (double)apart_ns / 1e9, how);
}

/* Compare a server's clock with ours. One of its targets is asked again, since
 * the first answers may be old by now. */
static void check_clock(const struct look *look, const struct health_target *at)
{
    struct capstan_answer answer = {.target = at->where.id};
    uint64_t before_ns = clock_wall(clock_real()), after_ns, there_ns;

    capstan_cluster_counters(look->session, &answer, 1);
    after_ns = clock_wall(clock_real());
    there_ns = look_value(&answer, "clock_ns");
    if (there_ns == 0)
        return;
    if (there_ns + CLOCK_NS < before_ns)
        add_clock(look->check, at, before_ns - there_ns, "behind");
    if (there_ns > after_ns + CLOCK_NS)
        add_clock(look->check, at, there_ns - after_ns, "ahead of");
}

/* Add a fault unless a server's release is at most the minor release after ours. */
static void check_version(const struct look *look,
                          const struct health_target *at)
{
    uint32_t ours = release_number();
    uint32_t theirs = (uint32_t)look_value(at->answer, "version");
    char texts[2][RELEASE_TEXT_MAX];

    if (theirs / 1000 > ours / 1000 + 1)
        check_add(look->check, "upgrade the older of the two",
                  "this host has Capstan %s, server %s %s",
                  release_text(ours, texts[0]), at->where.server,
                  release_text(theirs, texts[1]));
}

static void check_targets(const struct look *look)
{
    const struct check_server *last = NULL;

    for (size_t i = 0; i < look->check->targets; i++) {
        const struct health_target *target = &look->targets[i];
        const struct check_server key = {.name = target->where.server};
        const struct check_server *server =
            bsearch(&key, look->servers, look->nservers, sizeof(key), by_name);

        if (!is_there(target)) {
            if (!has_network(look) || server->is_here)
                check_target(look->check, look->session, i, server);
        } else if (target->answer->rc == 0 && last != server) {
            check_clock(look, target);
            check_version(look, target);
            last = server;
        }
    }
}

/* True if any server's pid file exists; `capstan down` removes them. */
static bool has_died(const struct look *look)
{
    char root[PATH_MAX], path[PATH_MAX];
    bool has_pid = false;

    tool_path(root, "%s", look->check->file);
    *strrchr(root, '/') = '\0';
    for (size_t i = 0; i < look->nservers; i++) {
        tool_path(path, "%s/%s.pid", root, look->servers[i].name);
        has_pid |= access(path, F_OK) == 0;
    }
    return has_pid;
}

/* True if this host has target directories, and none was ever used. Other hosts
 * cannot tell. */
static bool is_yet_to_start(const struct look *look)
{
    bool has_any = false, is_used = false;
    struct stored_owner owner;

    for (size_t i = 0; i < look->check->targets; i++) {
        stored_owner(look->targets[i].where.directory, &owner);
        is_used |= owner.is_used;
        has_any |= access(look->targets[i].where.directory, F_OK) == 0;
    }
    return has_any && !is_used;
}

static void check_silence(const struct look *look)
{
    bool is_ups = deploy_is_cluster_file(look->check->file);

    if (look->check->running == 0 &&
        (is_ups ? has_died(look) : !is_yet_to_start(look)))
        check_add(look->check,
                  is_ups ? "`capstan up` starts them"
                         : "start them; `journalctl -u capstan` on their hosts "
                           "tells why they have ended",
                  "no server runs");
}

/* Record the kind of authentication. Without any, a new cluster would not start. */
static void check_auth(const struct look *look)
{
    struct check *check = look->check;
    char text[CLUSTER_TEXT_MAX];
    struct cluster *file = nullptr;

    snprintf(check->auth, sizeof(check->auth), "%s",
             capstan_session_auth(look->session));
    if (check->running == 0 && is_yet_to_start(look) &&
        cluster_load(check->file, &file, text) == 0 &&
        !settings_have_auth(file))
        check_add(check,
                  "add the lines that `capstan secret` prints, or `auth: none` "
                  "to let anybody act as any user",
                  "%s has no `auth`, which a new cluster needs", check->file);
    cluster_destroy(&file);
}

static void check_paths(const struct look *look)
{
    struct trouble found;

    if (look->check->running > 0 &&
        hardware_check_paths(look->session, PATHS_MS, &found))
        check_add(look->check, found.remedy, "%s", found.text);
}

static void look_at_all(struct look *look)
{
    ask(look); /* first: the servers may have another map than the file */
    list_servers(look);
    if (look->check->host != NULL) /* others will look, too */
        list_nodes(look);
    if (has_network(look))
        check_names(look->check, look->servers, look->nservers,
                    capstan_session_provider(look->session));
    check_rdma(look->check, look->session, look->servers, look->nservers);
    check_health(look);
    check_targets(look);
    check_silence(look);
    check_auth(look);
    check_etcd(look->check, look->session);
    check_map(look->check, look->session, look->answers);
    check_paths(look);
}

/* Add a fault for a session that did not open. capstan_open_error() names the
 * file already. */
static void add_open_error(struct check *check)
{
    const char *text = capstan_open_error();
    const char *remedy =
        "capstan-cluster(5) tells what it needs; it is the same on all hosts";

    if (strncmp(text, "fabric verbs", 12) == 0 &&
        !check_rdma_host(check, NULL, RDMA_PIN_SESSION))
        return;
    if (access(check->file, F_OK) != 0 && errno == ENOENT)
        remedy = "copy your site's file to all hosts, or run `capstan up`";
    else if (strstr(text, "secret") != NULL)
        remedy = "`capstan secret` makes one: copy it to all servers";
    check_add(check, remedy, "%s", text);
}

void check_here(struct check *check, uint32_t timeout_ms)
{
    const struct capstan_options options = {check->file, timeout_ms};
    struct look look = {.check = check};

    if (capstan_session_open(&options, &look.session) != 0) {
        add_open_error(check);
        return;
    }
    check->targets = capstan_target_count(look.session);
    look.answers = calloc(check->targets, sizeof(*look.answers));
    look.targets = calloc(check->targets, sizeof(*look.targets));
    look.servers = calloc(check->targets, sizeof(*look.servers));
    if (look.answers != NULL && look.targets != NULL && look.servers != NULL)
        look_at_all(&look);
    else
        check_add(check, "try again on another host", "no memory");
    free(look.answers);
    free(look.copies);
    free(look.targets);
    free(look.servers);
    capstan_session_close(&look.session);
}
