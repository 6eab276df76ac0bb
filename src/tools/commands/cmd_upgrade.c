/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan upgrade: show the releases of servers and clients.
 * capstan upgrade servers: restart those of `capstan up`, one at a time.
 * capstan upgrade finish: raise the cluster's level.
 *
 * A server restarts only when its targets are in sync elsewhere, and after other
 * servers have taken them over. It takes them back when its copies are in sync
 * again, and only then is it the next one's turn. So an interrupted run has
 * stopped one server at most, and goes on when it is given again.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <capstan/cluster.h>
#include <capstan/copies.h>
#include <capstan/map.h>

#include "base/release.h"
#include "base/thread.h"
#include "tools/commands/safe.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/etcd.h"
#include "admin/deploy/etcd_tls.h"
#include "admin/deploy/restart.h"
#include "admin/placement/map.h"
#include "console/options.h"
#include "admin/status/releases.h"
#include "base/shell.h"
#include "tools/commands/commands.h"

#define TIMEOUT_SEC_DEFAULT 10
#define WAIT_SEC_DEFAULT 600
#define RESTART_SEC 60
#define PAUSE_NS 200000000
#define WHY_MAX 1024

struct upgrade {
    struct tool_place place;
    struct capstan_session *session;
    char root[PATH_MAX]; /* "": `capstan up` has not made the cluster */
    const char *program;
    uint64_t wait_sec;
    bool is_json;
};

static int ask(const struct upgrade *upgrade, unsigned flags,
               struct capstan_releases **releases_out)
{
    if (capstan_releases_ask(upgrade->session, flags, releases_out) == 0)
        return TOOL_OK;
    return tool_session_fail_command(upgrade->session, "upgrade");
}

static int show(const struct upgrade *upgrade)
{
    struct capstan_releases *releases;
    struct json json;
    int rc = ask(upgrade, CAPSTAN_RELEASES_CLIENTS, &releases);

    if (rc != TOOL_OK)
        return rc;
    if (upgrade->is_json) {
        json_start(&json);
        releases_add_json(&json, releases);
        json_end(&json);
    } else {
        releases_print(releases,
                       upgrade->root[0] != '\0' ? upgrade->root : NULL, true);
    }
    fflush(stdout);
    for (size_t i = 0; i < releases->nservers; i++)
        if (releases->servers[i].is_silent) {
            tool_error(releases->servers[i].server, "does not answer");
            rc = TOOL_FAILED;
        }
    capstan_releases_free(&releases);
    return rc;
}

static int finish(const struct upgrade *upgrade)
{
    const char *secret = capstan_session_secret(upgrade->session);
    char oldest[RELEASE_TEXT_MAX];
    struct cluster *map;

    if (capstan_upgrade_finish(upgrade->session) != 0)
        return tool_fail_command("upgrade finish", "%s",
                                 capstan_session_error(upgrade->session));
    if (upgrade->root[0] != '\0' && etcd_tls_allow(upgrade->root) != 0)
        return TOOL_FAILED;
    if (upgrade->is_json)
        return show(upgrade);
    printf("The upgrade is finished: servers older than %s cannot come back.\n",
           release_text(RELEASE_FLOOR, oldest));
    map = shared_map_of_session(upgrade->session);
    if (map != NULL && map->auth.kind == AUTH_MUNGE && map->auth.key[0] == '\0')
        printf("Users without the secret get in only if their cluster file "
               "has this command's line:\n  -> capstan secret --key %s\n",
               SHELL_QUOTED(secret));
    cluster_destroy(&map);
    if (upgrade->root[0] != '\0' && deploy_etcd_lacks_tls(upgrade->root))
        printf("etcd gets certificates, which keep other users out, when the "
               "servers are restarted by:\n  -> capstan up --root %s\n",
               SHELL_QUOTED(upgrade->root));
    return TOOL_OK;
}

/*
 * Servers.
 */

/* The restart of one server. */
struct turn {
    struct capstan_session *session;
    const char *server;
    struct capstan_copies *before; /* the copies of each target */
};

/* Take a step of a turn, if the cluster is ready for it.
 * @return 0; 1: not yet, for the reason in `why`; -1. */
typedef int step_fn(const struct turn *turn, char *why, size_t why_size);

/* Ask for the copies of each target.
 * @return a list that the caller frees; NULL after a message. */
static struct capstan_copies *ask_copies(struct capstan_session *session)
{
    size_t count = capstan_target_count(session);
    struct capstan_copies *list = calloc(count, sizeof(*list));
    struct capstan_target target;

    if (list == NULL) {
        tool_error("upgrade", "%m");
        return NULL;
    }
    for (size_t i = 0; i < count; i++) {
        capstan_target_info(session, i, &target);
        list[i].target = target.id;
    }
    if (capstan_cluster_copies(session, list, count) == 0)
        return list;
    tool_session_error(session, "upgrade");
    free(list);
    return NULL;
}

static const struct capstan_copy *copy_on(const struct capstan_copies *copies,
                                          const char *server)
{
    for (size_t i = 0; i < copies->count; i++)
        if (strcmp(copies->copies[i].server, server) == 0)
            return &copies->copies[i];
    return NULL;
}

static bool is_copy_back(struct capstan_session *session,
                         const struct capstan_copies *copies,
                         const struct capstan_copy *copy)
{
    struct capstan_counter counter;
    size_t count;

    if (copies->count > 1)
        return copy->state == CAPSTAN_COPY_SERVES ||
               copy->state == CAPSTAN_COPY_SYNCED;
    return capstan_target_counters(session, copies->target, &counter, 1,
                                   &count) == 0;
}

static int is_back(struct capstan_session *session, const char *server,
                   char *why, size_t why_size)
{
    struct capstan_copies *list = ask_copies(session);
    int rc = list != NULL ? 0 : -1;

    for (size_t i = 0; rc == 0 && i < capstan_target_count(session); i++) {
        const struct capstan_copy *copy = copy_on(&list[i], server);

        rc = copy != NULL && !is_copy_back(session, &list[i], copy);
        if (rc != 0)
            snprintf(why, why_size, "target %u is not %s there yet",
                     list[i].target, list[i].count > 1 ? "in sync" : "served");
    }
    free(list);
    return rc;
}

static int hand_over(const struct turn *turn, char *why, size_t why_size)
{
    return safe_to_restart(turn->session, turn->server, why, why_size);
}

/* Give the restarted server its former primary roles back; otherwise the last
 * server would serve nothing. */
static int hand_back(const struct turn *turn, char *why, size_t why_size)
{
    struct capstan_session *session = turn->session;
    int rc = is_back(session, turn->server, why, why_size);

    for (size_t i = 0; rc == 0 && i < capstan_target_count(session); i++) {
        const struct capstan_copies *all = &turn->before[i];
        const struct capstan_copy *copy = copy_on(all, turn->server);

        if (all->count > 1 && copy != NULL && copy->leads)
            rc = safe_handover_result(
                session, capstan_copy_lead(session, all->target, copy->copy, 0),
                turn->server, why, why_size);
    }
    return rc;
}

/* Repeat step() until it succeeds or the time is up. Reasons that last for more
 * than a few seconds are printed, each once. */
static int wait_until(const struct upgrade *upgrade, step_fn *step,
                      const struct turn *turn)
{
    const char *server = turn->server;
    uint64_t begun_ns = tool_now_ns();
    char why[WHY_MAX], said[WHY_MAX] = "";
    int rc;

    while ((rc = step(turn, why, sizeof(why))) > 0) {
        uint64_t seconds = (tool_now_ns() - begun_ns) / 1000000000u;

        if (tool_interrupted() || seconds >= upgrade->wait_sec)
            return tool_fail(server,
                             "%s; give the command again when `capstan "
                             "status` is well",
                             why);
        if (seconds >= 3 && strcmp(why, said) != 0) {
            fprintf(stderr, "%s: waiting: %s\n", server, why);
            memcpy(said, why, sizeof(said));
        }
        thread_sleep(PAUSE_NS);
    }
    return rc;
}

static int restart(const struct upgrade *upgrade, const struct restart *how,
                   unsigned number, const char *server)
{
    struct turn turn = {upgrade->session, server, ask_copies(upgrade->session)};
    bool is_done = turn.before != NULL &&
                   wait_until(upgrade, hand_over, &turn) == 0 &&
                   !tool_interrupted() && restart_server(how, number) == 0 &&
                   wait_until(upgrade, hand_back, &turn) == 0;

    free(turn.before);
    if (is_done && !upgrade->is_json)
        printf("%s: restarted\n", server);
    fflush(stdout);
    if (!is_done && capstan_session_etcd(upgrade->session, 0) != NULL)
        tool_error(server, "others may serve its targets now: when all servers "
                           "run, `capstan balance` evens that out");
    return is_done ? 0 : -1;
}

static bool is_named(const char *server, char **names)
{
    for (; *names != NULL; names++)
        if (strcmp(*names, server) == 0)
            return true;
    return false;
}

/* Find a server's release; NULL for one without targets and copies, which has
 * no endpoint to ask. */
static const struct capstan_server_release *
find_server(const struct capstan_releases *releases, const char *name)
{
    for (size_t i = 0; i < releases->nservers; i++)
        if (strcmp(releases->servers[i].server, name) == 0)
            return &releases->servers[i];
    return NULL;
}

/* True if the server is to restart in this round. Silent servers go in the
 * first round, since the others would wait for them. */
static bool is_due(const struct upgrade *upgrade,
                   const struct capstan_server_release *server,
                   const char *name, char **names, bool is_first_round)
{
    if (is_first_round != (server != NULL && server->release == 0))
        return false;
    if (*names != NULL)
        return is_named(name, names);
    return upgrade->program != NULL || server == NULL ||
           server->release != release_number();
}

static int check_names(const struct deploy_shape *shape, char **names)
{
    unsigned number;
    char rest;

    for (; *names != NULL; names++)
        if (sscanf(*names, "s%u%c", &number, &rest) != 1 || number == 0 ||
            !deploy_has(shape, number))
            return tool_fail(*names, "the cluster has no such server");
    return 0;
}

/* Restart servers one at a time.
 * @param names  NULL-terminated; none: those of another release. */
static int restart_all(const struct upgrade *upgrade, const struct restart *how,
                       const struct capstan_releases *releases, char **names)
{
    static struct deploy_shape shape;
    char name[DEPLOY_NAME_MAX];

    if (deploy_shape_read(upgrade->root, &shape) != 0 ||
        check_names(&shape, names) != 0)
        return TOOL_FAILED;
    for (unsigned i = 0; i < 2 * shape.servers; i++) {
        unsigned number = i % shape.servers + 1;

        snprintf(name, sizeof(name), "s%u", number);
        if (deploy_has(&shape, number) &&
            is_due(upgrade, find_server(releases, name), name, names,
                   i < shape.servers) &&
            (how->is_dry ? restart_server(how, number)
                         : restart(upgrade, how, number, name)) != 0)
            return TOOL_FAILED;
    }
    return TOOL_OK;
}

/* Check the program of every server that is due, and only then restart them. */
static int check_and_restart(const struct upgrade *upgrade,
                             const struct capstan_releases *releases,
                             char **names)
{
    struct restart how = {.root = upgrade->root,
                          .program = upgrade->program,
                          .wait_sec = RESTART_SEC,
                          .release_min = upgrade->program != NULL
                                             ? RELEASE_FLOOR
                                             : release_number(),
                          .is_dry = true};
    int rc = restart_all(upgrade, &how, releases, names);

    how.is_dry = false;
    return rc == TOOL_OK ? restart_all(upgrade, &how, releases, names) : rc;
}

static int servers(struct upgrade *upgrade, char **names)
{
    struct capstan_releases *releases;
    int rc, lock_fd;

    if (upgrade->root[0] == '\0')
        return tool_fail_command(
            "upgrade servers",
            "`capstan up` has not made this cluster: for each server in "
            "turn, run `capstan safe-to-stop --handover SERVER` and "
            "restart it");
    lock_fd = deploy_lock(upgrade->root, RESTART_SEC);
    if (lock_fd < 0)
        return TOOL_FAILED;
    tool_catch_interrupts();
    rc = ask(upgrade, 0, &releases);
    if (rc == TOOL_OK) {
        rc = check_and_restart(upgrade, releases, names);
        capstan_releases_free(&releases);
    }
    close(lock_fd);
    tool_end_if_interrupted();
    /* The old session may still wait before it asks a restarted server again. */
    capstan_session_close(&upgrade->session);
    if (rc == TOOL_OK)
        rc = tool_session_open(&upgrade->place, &upgrade->session);
    return rc == TOOL_OK ? show(upgrade) : rc;
}

int cmd_upgrade(const struct tool_command *command, int argc, char **argv)
{
    struct upgrade upgrade = {.place.timeout_sec = TIMEOUT_SEC_DEFAULT,
                              .wait_sec = WAIT_SEC_DEFAULT};
    const struct option_row rows[] = {
        OPT_TEXT(
            0, "program", "FILE", &upgrade.program,
            "servers: run this capstan-server, such as the previous release's"),
        OPT_SIZE(0, "wait", "SECONDS", &upgrade.wait_sec, 1, 7 * 86400,
                 "servers: timeout for copies to resynchronize (600)"),
        OPT_FLAG(0, "json", &upgrade.is_json, "print JSON"),
        TOOL_PLACE_OPTIONS(&upgrade.place), OPTIONS_END};
    char file[PATH_MAX];
    bool is_servers;
    int first, rc = options_parse_any(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    is_servers = first < argc && strcmp(argv[first], "servers") == 0;
    if (!is_servers && (upgrade.program != NULL || first + 1 < argc ||
                        (first < argc && strcmp(argv[first], "finish") != 0)))
        return tool_fail_usage("upgrade",
                               "takes `servers [--program FILE] [SERVER...]`, "
                               "`finish` or nothing");
    upgrade.session = tool_session_or_exit(&upgrade.place);
    tool_cluster_file(&upgrade.place, file);
    if (!deploy_root_of_file(file, upgrade.root))
        upgrade.root[0] = '\0';
    if (is_servers)
        rc = servers(&upgrade, argv + first + 1);
    else
        rc = first < argc ? finish(&upgrade) : show(&upgrade);
    capstan_session_close(&upgrade.session);
    return rc;
}
