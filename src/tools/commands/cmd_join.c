/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan join: write this host's cluster file from what etcd has
 * (registry/entry.h). With --directory the host becomes a server: it comes into
 * the map, and systemd starts it.
 *
 * Possible failure modes are: etcd is silent, wants the secret, or has no or
 * several clusters; the file is another cluster's, or cannot be written. The
 * command can be given again.
 */
#include <errno.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "base/process.h"
#include "registry/entry.h"
#include "admin/placement/balance.h"
#include "admin/deploy/cluster_file.h"
#include "base/shell.h"
#include "console/options.h"
#include "tools/commands/commands.h"

#define SYSTEM_FILE "/etc/capstan/cluster.yaml"
#define SERVICE_USER "capstan"
#define ETCD_PORT "2379"

struct join {
    struct tool_place place;
    struct cluster_edit server;
    const char *etcd, *id;
    char file[PATH_MAX], secret[PATH_MAX], name[HOST_NAME_MAX + 1];
    struct cluster *old; /* of the file that is there; or NULL */
};

static void find_secret(struct join *join)
{
    const char *slash = strrchr(join->file, '/');

    if (join->old != NULL && join->old->auth.secret != NULL)
        tool_path(join->secret, "%s", join->old->auth.secret);
    else
        tool_path(join->secret, "%.*ssecret",
                  slash != NULL ? (int)(slash + 1 - join->file) : 0,
                  join->file);
}

/* Derive etcd's password from the secret. A missing secret is no error, since
 * etcd may be open. */
static int find_password(const struct join *join,
                         struct registry_config *config,
                         char password[AUTH_PASSWORD_SIZE])
{
    char text[AUTH_TEXT_MAX];
    struct auth_secret secret;

    if (access(join->secret, F_OK) != 0 && errno == ENOENT)
        return 0;
    if (auth_secret_read(join->secret, &secret, text) != 0)
        return tool_fail("secret", "%s", text);
    auth_etcd_password(&secret, password);
    config->secret = join->secret;
    config->user = ETCD_USER;
    config->password = password;
    return 0;
}

/* Get the cluster file's text from etcd.
 * @return the text, which the caller frees; NULL after a message. */
static char *fetch(const struct join *join)
{
    char password[AUTH_PASSWORD_SIZE], why[REGISTRY_TEXT_MAX], place[300];
    const char *places[] = {place}, *colon;
    struct registry_config config = {
        .clock = clock_real(), .places = places, .places_count = 1};
    char *text = NULL;
    int rc;

    if (join->etcd != NULL) {
        colon = strrchr(join->etcd, ':');
        snprintf(place, sizeof(place), "%s%s", join->etcd,
                 colon == NULL || strpbrk(colon, "]/") != NULL ? ":" ETCD_PORT
                                                               : "");
    } else {
        config.places = (const char *const *)join->old->etcd;
        config.places_count = join->old->etcd_count;
    }
    if (join->id != NULL)
        config.cluster = strtoull(join->id, NULL, 16);
    else if (join->old != NULL)
        config.cluster = join->old->id;
    if (find_password(join, &config, password) != 0)
        return NULL;
    rc = entry_find(&registry_etcd, &config, &text, why);
    if (rc == -EACCES && config.user == NULL)
        tool_error("etcd", "%s; put the cluster's secret at %s", why,
                   join->secret);
    else if (rc != 0)
        tool_error("etcd", "%s", why);
    return rc == 0 ? text : NULL;
}

static int save(const struct join *join, const char *text)
{
    int rc = cluster_save(join->file, text);

    if (rc != 0)
        tool_error(join->file, "cannot be written: %s", err_text(rc));
    return rc;
}

static int write_file(const struct join *join)
{
    char error[CLUSTER_TEXT_MAX], *text = fetch(join);
    struct cluster *map = NULL;
    int rc = -1;

    if (text != NULL &&
        cluster_parse(text, strlen(text), join->file, &map, error))
        tool_error("etcd", "%s", error);
    else if (map != NULL && join->old != NULL && join->old->id != map->id)
        tool_error(join->file, "is of cluster %" PRIx64 ": move it away first",
                   join->old->id);
    else if (map != NULL)
        rc = save(join, map->text);
    if (rc == 0)
        printf("%s has the map of cluster %" PRIx64 "\n", join->file, map->id);
    cluster_destroy(&map);
    free(text);
    return rc;
}

/* Make the server's directory. For the packages' service, give it and the
 * secret to the service's user. */
static int make_room(const struct join *join)
{
    const struct passwd *user =
        geteuid() == 0 && strcmp(join->file, SYSTEM_FILE) == 0
            ? getpwnam(SERVICE_USER)
            : NULL;
    const char *paths[] = {join->server.directory, join->secret};

    if (deploy_directory_make(join->server.directory) != 0)
        return -1;
    for (size_t i = 0; user != NULL && i < 2; i++)
        if (chown(paths[i], user->pw_uid, (gid_t)-1) != 0 && errno != ENOENT)
            return tool_fail(paths[i],
                             "cannot be given to user " SERVICE_USER ": %m");
    return 0;
}

static int add_server(const struct join *join)
{
    const struct tool_place place = {.cluster = join->file};
    struct capstan_session *session;
    struct shared_map map;
    int rc = -1;

    if (make_room(join) != 0 || tool_session_open(&place, &session) != TOOL_OK)
        return -1;
    if (shared_map_open(&map, session) == 0 &&
        balance_add(&map, &join->server) == TOOL_OK)
        rc = save(join, map.cluster->text);
    shared_map_close(&map);
    capstan_session_close(&session);
    return rc;
}

/* Start the server by systemd if possible, else print its command line: the
 * unit serves only the system's file, under the host's name. */
static int start_server(const struct join *join)
{
    const struct process systemctl = {
        .argv = PROCESS_WORDS("systemctl", "enable", "--now", "capstan")};

    if (strcmp(join->file, SYSTEM_FILE) != 0 ||
        strcmp(join->server.server, join->name) != 0 ||
        access("/run/systemd/system", F_OK) != 0) {
        printf("start the server: capstan-server --cluster %s --name %s\n",
               SHELL_QUOTED(join->file), SHELL_QUOTED(join->server.server));
        return 0;
    }
    if (process_run(&systemctl) == 0)
        return 0;
    return tool_fail(join->server.server, "is in the map, but does not start: "
                                          "`journalctl -u capstan` tells why");
}

static int run(struct join *join)
{
    find_secret(join);
    if (write_file(join) != 0)
        return TOOL_FAILED;
    if (join->server.directory == NULL)
        return TOOL_OK;
    if (add_server(join) != 0 || start_server(join) != 0)
        return TOOL_FAILED;
    printf("server %s is in the map: `capstan balance` moves targets to it\n",
           join->server.server);
    return TOOL_OK;
}

static int check(const struct join *join)
{
    const struct cluster_edit *server = &join->server;
    const char *object = "--directory", *cause = NULL;

    if (server->directory != NULL && server->directory[0] != '/')
        cause = "must say where copies are to lie, from /";
    else if (server->directory == NULL &&
             (server->server != NULL || server->node != NULL ||
              server->rdma != NULL))
        cause = "is needed for a server";
    if (join->id != NULL &&
        (strtoull(join->id, NULL, 16) == 0 ||
         join->id[strspn(join->id, "0123456789abcdefABCDEF")])) {
        object = "--cluster-id";
        cause = "is a hexadecimal number, as in the cluster file";
    }
    if (join->etcd == NULL &&
        (join->old == NULL || join->old->etcd_count == 0)) {
        object = join->file;
        cause = "names no etcd: give the host of one of its members";
    }
    if (deploy_is_cluster_file(join->file)) {
        object = join->file;
        cause = "is of `capstan up`, which keeps it: see `capstan server add`";
    }
    if (cause != NULL)
        tool_error(object, "%s", cause);
    return cause != NULL ? TOOL_USAGE : TOOL_OK;
}

int cmd_join(const struct tool_command *command, int argc, char **argv)
{
    struct join join = {.old = NULL};
    const struct option_row rows[] = {
        OPT_TEXT(0, "directory", "DIR", &join.server.directory,
                 "become a server with this data directory"),
        OPT_TEXT(0, "name", "SERVER", &join.server.server,
                 "name of the server (the host's name)"),
        OPT_TEXT(0, "node", "ADDRESS", &join.server.node,
                 "the server's address (its name)"),
        OPT_TEXT(0, "rdma", "ADDRESS", &join.server.rdma,
                 "address of its RDMA card, if the cluster uses RDMA"),
        OPT_TEXT(0, "cluster-id", "ID", &join.id,
                 "the cluster to join, if etcd has several"),
        OPT_TEXT(0, "cluster", "FILE", &join.place.cluster,
                 "cluster file to write, in the directory of the secret"),
        OPTIONS_END};
    char ignored[CLUSTER_TEXT_MAX];
    int first, rc = options_parse_any(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        return rc;
    join.etcd = first < argc ? argv[first] : NULL;
    tool_cluster_file(&join.place, join.file);
    cluster_load(join.file, &join.old, ignored);
    gethostname(join.name, sizeof(join.name) - 1);
    rc = check(&join);
    if (join.server.server == NULL)
        join.server.server = join.name;
    if (rc == TOOL_OK)
        rc = run(&join);
    cluster_destroy(&join.old);
    return rc;
}
