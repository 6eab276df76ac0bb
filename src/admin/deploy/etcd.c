/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/deploy/etcd.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "base/format.h"
#include "base/textfile.h"
#include "base/thread.h"
#include "registry/etcd_admin.h"
#include "registry/http.h"
#include "registry/registry.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/etcd_tls.h"
#include "console/tool.h"

#define PACKAGE "etcd-server"
#define NEW_NAME "etcd.new"
/* Of its log. */
#define TAKEN_WORDS "address already in use"
#define FORGOTTEN_WORDS "has already been bootstrapped"
#define REMOVED_WORDS "permanently removed from the cluster"
#define ASK_MS 2000
#define STOP_SEC 1 /* before SIGKILL */
#define URL_MAX (ETCD_PLACE_MAX + 24)
#define LISTENS_MAX ((NIC_LIST_MAX + 1) * URL_MAX)
#define LIST_MAX (ETCD_MEMBERS_MAX * (URL_MAX + 16))

static void name_member(char name[DEPLOY_NAME_MAX], unsigned member)
{
    snprintf(name, DEPLOY_NAME_MAX, "etcd%u", member);
}

/*
 * Where members are.
 */

unsigned deploy_etcd_members(const struct deploy_shape *shape)
{
    if (shape->etcd_count > 0 || shape->copies < 2)
        return shape->etcd_count;
    return shape->hosts != NULL && shape->hosts->count >= ETCD_MEMBERS_MAX
               ? ETCD_MEMBERS_MAX
               : 1;
}

unsigned deploy_etcd_host(const struct deploy_shape *shape, unsigned n)
{
    unsigned index = shape->etcd_count > 0
                         ? hosts_index(shape->hosts, shape->etcd_hosts[n])
                         : HOSTS_NONE;

    return index != HOSTS_NONE ? index : n % shape->hosts->count;
}

unsigned deploy_etcd_index(const struct deploy_etcd *etcd, unsigned member)
{
    unsigned i = 0;

    while (i < etcd->members && etcd->hosts[i] != member)
        i++;
    return i;
}

bool deploy_etcd_has_tls(const struct deploy_etcd *etcd)
{
    return strstr(etcd->places[0], HTTP_SECURE) != nullptr;
}

bool deploy_etcd_wants_tls(const char *root, const struct deploy_etcd *etcd,
                           enum auth_kind auth)
{
    return auth != AUTH_NONE &&
           (deploy_etcd_has_tls(etcd) || etcd_tls_is_allowed(root));
}

bool deploy_etcd_lacks_tls(const char *root)
{
    struct deploy_shape shape;
    struct deploy_etcd etcd;

    deploy_etcd_read(root, &etcd);
    return etcd.members > 0 && !deploy_etcd_has_tls(&etcd) &&
           deploy_shape_read(root, &shape) == 0 &&
           deploy_etcd_wants_tls(root, &etcd, shape.auth);
}

/* What a URL has in front of a member's place. */
static const char *url_prefix(const struct deploy_etcd *etcd)
{
    return deploy_etcd_has_tls(etcd) ? "" : "http://";
}

/* The length of a place without its port. */
static size_t host_len(const char *place)
{
    const char *colon = strrchr(place, ':');

    return colon != NULL ? (size_t)(colon - place) : 0;
}

static bool have_moved(const struct deploy_etcd *old,
                       const struct deploy_etcd *etcd)
{
    for (unsigned i = 0; i < etcd->members; i++) {
        size_t len = host_len(etcd->places[i]);

        if (len != host_len(old->places[i]) ||
            strncmp(old->places[i], etcd->places[i], len) != 0)
            return true;
    }
    return false;
}

/* Record that the members with this peer port start empty. This must happen
 * before the cluster file names the port. */
static void mark_new(const char *root, unsigned port)
{
    char path[PATH_MAX];

    tool_path(path, "%s/" NEW_NAME, root);
    if (textfile_print(path, "%u\n", port) != 0)
        tool_error(path, "cannot write: %m");
}

bool deploy_etcd_is_new(const char *root)
{
    struct deploy_etcd etcd;
    unsigned port = 0;

    deploy_etcd_read(root, &etcd);
    textfile_scan(FORMATTED("%s/" NEW_NAME, root), "%u", &port);
    return port != 0 && port == etcd.port;
}

void deploy_etcd_has_served(const char *root)
{
    unlink(FORMATTED("%s/" NEW_NAME, root));
}

void deploy_etcd_choose(const char *root, const struct deploy_shape *shape,
                        const struct deploy_etcd *old,
                        const unsigned ports[ETCD_PORTS],
                        struct deploy_etcd *etcd)
{
    const bool has_tls = deploy_etcd_wants_tls(root, old, shape->auth);

    *etcd = (struct deploy_etcd){.members = deploy_etcd_members(shape)};
    for (unsigned i = 0; i < etcd->members; i++) {
        const struct hosts *hosts = shape->hosts;
        unsigned host = hosts != NULL ? deploy_etcd_host(shape, i) : 0;
        const char *address =
            hosts != NULL ? hosts->list[host].address : "127.0.0.1";
        bool is_ipv6 = strchr(address, ':') != NULL;

        etcd->hosts[i] = hosts != NULL ? hosts_number(hosts, host) : 1;
        snprintf(etcd->places[i], ETCD_PLACE_MAX, "%s%s%s%s:%u",
                 has_tls ? HTTP_SECURE : "", is_ipv6 ? "[" : "", address,
                 is_ipv6 ? "]" : "", ports[0]);
    }
    if (etcd->members < 2)
        return;
    if (old->members == etcd->members && !have_moved(old, etcd)) {
        etcd->port = old->port;
        return;
    }
    etcd->port = ports[1];
    mark_new(root, etcd->port);
}

/*
 * The process.
 */

int deploy_etcd_find(char *path)
{
    if (deploy_search_path("etcd", path))
        return 0;
    return tool_fail(
        "etcd",
        "not found in PATH: servers agree on copies and moves by it; on "
        "Debian: apt install " PACKAGE);
}

bool deploy_etcd_runs(const char *root, unsigned member)
{
    char name[DEPLOY_NAME_MAX];

    name_member(name, member);
    return deploy_process(root, name) != 0;
}

static void print_peer(char url[URL_MAX], const struct deploy_etcd *etcd,
                       unsigned member)
{
    const char *place = etcd->places[deploy_etcd_index(etcd, member)];

    if (etcd->port == 0) /* a socket in its directory */
        snprintf(url, URL_MAX, "unix://members:0");
    else
        snprintf(url, URL_MAX, "%s%.*s:%u", url_prefix(etcd),
                 (int)host_len(place), place, etcd->port);
}

static void print_all(char list[LIST_MAX], const struct deploy_etcd *etcd)
{
    size_t len = 0;

    for (unsigned i = 0; i < etcd->members; i++) {
        char url[URL_MAX];

        print_peer(url, etcd, etcd->hosts[i]);
        len += (size_t)snprintf(list + len, LIST_MAX - len, "%setcd%u=%s",
                                i > 0 ? "," : "", etcd->hosts[i], url);
    }
}

/* List a member's URLs for clients. Leave out cards that have no address now:
 * etcd would not start. */
static void print_listens(char list[LISTENS_MAX],
                          const struct deploy_etcd *etcd, unsigned index)
{
    const char *place = etcd->places[index];
    size_t len =
        (size_t)snprintf(list, LISTENS_MAX, "%s%s", url_prefix(etcd), place);
    char address[NIC_TEXT_MAX], url[URL_MAX];
    struct nics own;

    nic_find_all(&own);
    for (unsigned i = 0; i < own.count; i++) {
        snprintf(url, sizeof(url), "%s%s%.6s",
                 deploy_etcd_has_tls(etcd) ? HTTP_SECURE : "http://",
                 nic_text(own.list[i].address, address),
                 place + host_len(place));
        if (nic_list_has(etcd->cards[index], address) &&
            !nic_list_has(list, url))
            len += (size_t)snprintf(list + len, LISTENS_MAX - len, ",%s", url);
    }
}

/* Make a member's directory, and its certificates if it has TLS.
 * @return as etcd_tls_write_member(). */
static int prepare(const char *root, const char *name,
                   const struct deploy_etcd *etcd, unsigned member)
{
    const char *place = etcd->places[deploy_etcd_index(etcd, member)];
    char directory[PATH_MAX], host[ETCD_PLACE_MAX];

    tool_path(directory, "%s/%s", root, name);
    if (mkdir(directory, 0700) != 0 && errno != EEXIST)
        return tool_fail(directory, "cannot make directory: %m");
    if (!deploy_etcd_has_tls(etcd))
        return 0;
    place += strlen(HTTP_SECURE);
    snprintf(host, sizeof(host), "%.*s", (int)host_len(place), place);
    host[strcspn(host, "]")] = '\0';
    return etcd_tls_write_member(root, directory, host + (host[0] == '['));
}

/* Start a prepared member of etcd. Its passwords are random, so slow hashes would
 * protect nothing. It gets none of the user's environment: no setting there is
 * for it, and no proxy leads to other members. Version 3.4 runs on ARM only
 * with ETCD_UNSUPPORTED_ARCH. --trusted-ca-file implies
 * --client-cert-auth, which would also log a warning for each login. */
static pid_t start(const char *root, const char *name, const char *program,
                   const struct deploy_etcd *etcd, unsigned member,
                   bool is_replaced)
{
    char directory[PATH_MAX], data[PATH_MAX], client[URL_MAX], peer[URL_MAX];
    char all[LIST_MAX], listens[LISTENS_MAX];
    const bool is_alone = etcd->members == 1; /* and elects itself at once */
    const bool has_tls = deploy_etcd_has_tls(etcd);
    const char *const words[] = {
        program,
        "--logger=zap",
        "--log-level=warn",
        "--bcrypt-cost=4",
        "--pre-vote", /* a member that returns does not depose the leader */
        "--auto-compaction-mode=revision",
        "--auto-compaction-retention=1000",
        is_alone ? "--heartbeat-interval=10" : "--heartbeat-interval=100",
        is_alone ? "--election-timeout=100" : "--election-timeout=1000",
        "--name",
        name,
        "--data-dir",
        data,
        "--listen-client-urls",
        listens,
        "--advertise-client-urls",
        client,
        "--listen-peer-urls",
        peer,
        "--initial-advertise-peer-urls",
        peer,
        "--initial-cluster",
        all,
        is_replaced ? "--initial-cluster-state=existing"
                    : "--initial-cluster-state=new",
        has_tls ? "--trusted-ca-file=" ETCD_TLS_OF_MEMBER "/ca.pem" : NULL,
        "--cert-file=" ETCD_TLS_OF_MEMBER "/cert.pem",
        "--key-file=" ETCD_TLS_OF_MEMBER "/key.pem",
        is_alone ? NULL : "--peer-client-cert-auth",
        "--peer-trusted-ca-file=" ETCD_TLS_OF_MEMBER "/ca.pem",
        "--peer-cert-file=" ETCD_TLS_OF_MEMBER "/cert.pem",
        "--peer-key-file=" ETCD_TLS_OF_MEMBER "/key.pem",
        NULL};
    const struct process process = {
        .argv = words,
        .variables = PROCESS_WORDS("ETCD_UNSUPPORTED_ARCH=arm64"),
        .has_bare_environment = true,
        .directory = directory};

    tool_path(directory, "%s/%s", root, name);
    tool_path(data, "%s/%u", directory, etcd->port);
    snprintf(client, sizeof(client), "%s%s", url_prefix(etcd),
             etcd->places[deploy_etcd_index(etcd, member)]);
    print_peer(peer, etcd, member);
    print_all(all, etcd);
    print_listens(listens, etcd, deploy_etcd_index(etcd, member));
    return deploy_process_start(root, name, process);
}

int deploy_etcd_start(const char *root, unsigned member)
{
    char name[DEPLOY_NAME_MAX], program[PATH_MAX];
    struct deploy_etcd etcd;
    int rc;

    name_member(name, member);
    deploy_etcd_read(root, &etcd);
    if (deploy_etcd_index(&etcd, member) == etcd.members)
        return tool_fail(root, "cluster.yaml names no etcd for this host");
    rc = prepare(root, name, &etcd, member);
    if (rc < 0 || (rc > 0 && deploy_etcd_runs(root, member) &&
                   deploy_etcd_stop(root, member) != 0))
        return -1;
    if (deploy_process(root, name) != 0)
        return 1;
    return deploy_etcd_find(program) == 0 &&
                   start(root, name, program, &etcd, member, false) > 0
               ? 0
               : -1;
}

static int read_password(const char *root, const char *name,
                         char password[AUTH_PASSWORD_SIZE],
                         char text[AUTH_TEXT_MAX])
{
    struct auth_secret secret;

    if (auth_secret_read(FORMATTED("%s/%s", root, name), &secret, text) != 0)
        return -EACCES;
    auth_etcd_password(&secret, password);
    return 0;
}

/* Lock etcd with the current secret, or unlock it for AUTH_NONE.
 * @param old  the secret that it was locked with, below the root.
 * @return as etcd_lock(). */
static int set_auth(const char *root, const char *place, enum auth_kind auth,
                    const char *old, char text[AUTH_TEXT_MAX])
{
    char password[AUTH_PASSWORD_SIZE], old_password[AUTH_PASSWORD_SIZE];
    char ignored[AUTH_TEXT_MAX], secret[PATH_MAX];
    const struct etcd_member member = {place, secret};
    bool is_open = false;
    int rc = 0;

    tool_path(secret, "%s/secret", root);
    if (auth == AUTH_NONE)
        rc = etcd_look(member, ASK_MS, &is_open, text);
    if (rc != 0 || is_open)
        return rc;
    rc = read_password(root, "secret", password, text);
    if (rc == 0)
        rc = (auth == AUTH_NONE ? etcd_unlock : etcd_lock)(member, password,
                                                           ASK_MS, text);
    if (rc != -EACCES || read_password(root, old, old_password, ignored) != 0)
        return rc;
    rc = etcd_unlock(member, old_password, ASK_MS, text);
    return rc == 0 && auth != AUTH_NONE
               ? etcd_lock(member, password, ASK_MS, text)
               : rc;
}

/* Hard-link the secret that has locked etcd as `old`. ROOT/secret may change:
 * `up` makes another if there is none, or hosts get a new file. */
static void keep_secret(const char *root, const char *old)
{
    char path[PATH_MAX], kept[PATH_MAX];

    tool_path(path, "%s/secret", root);
    tool_path(kept, "%s/%s", root, old);
    unlink(kept);
    if (link(path, kept) != 0 && errno != ENOENT)
        tool_error(kept, "cannot keep the secret: %m");
}

/* Replace a member that has lost its data, but that the others remember, with a
 * new one. All are then where the cluster file has them.
 * @return 0 or -1: try again. */
static int replace_member(const char *root, const char *name, unsigned member,
                          const struct deploy_etcd *etcd, enum auth_kind auth,
                          char text[AUTH_TEXT_MAX])
{
    char program[PATH_MAX], peer[URL_MAX], other[URL_MAX];
    char password[AUTH_PASSWORD_SIZE];
    int rc = -1;

    if (auth != AUTH_NONE && read_password(root, "secret", password, text) != 0)
        return -1;
    print_peer(peer, etcd, member);
    for (unsigned i = 0; i < etcd->members && rc != 0; i++) {
        if (etcd->hosts[i] == member)
            continue;
        print_peer(other, etcd, etcd->hosts[i]);
        rc = etcd_replace(
            (struct etcd_member){etcd->places[i], FORMATTED("%s/secret", root)},
            other, peer, auth != AUTH_NONE ? password : NULL, ASK_MS, text);
    }
    return rc == 0 && deploy_etcd_remove(root, member) == 0 &&
                   prepare(root, name, etcd, member) >= 0 &&
                   deploy_etcd_find(program) == 0 &&
                   start(root, name, program, etcd, member, true) > 0
               ? 0
               : -1;
}

/* True if a member has a write-ahead log, which is etcd's own test for data. */
static bool has_log(const char *root, const char *name, unsigned port)
{
    struct dirent *entry;
    bool is_found = false;
    DIR *dir;

    dir = opendir(FORMATTED("%s/%s/%u/member/wal", root, name, port));
    while (dir != NULL && !is_found && (entry = readdir(dir)) != NULL) {
        const char *end = strrchr(entry->d_name, '.');

        is_found = end != NULL && strcmp(end, ".wal") == 0;
    }
    if (dir != NULL)
        closedir(dir);
    return is_found;
}

bool deploy_etcd_is_lost(const char *root, unsigned member)
{
    char name[DEPLOY_NAME_MAX];
    struct deploy_etcd etcd;

    name_member(name, member);
    deploy_etcd_read(root, &etcd);
    return etcd.members > 1 && deploy_process(root, name) == 0 &&
           !has_log(root, name, etcd.port);
}

int deploy_etcd_rejoin(const char *root, unsigned member, enum auth_kind auth,
                       uint64_t deadline_ns)
{
    char name[DEPLOY_NAME_MAX], text[AUTH_TEXT_MAX] = "";
    struct deploy_etcd etcd;
    uint64_t try_ns;

    name_member(name, member);
    deploy_etcd_read(root, &etcd);
    try_ns = (etcd.members - 1) * ASK_MS * NS_PER_MS; /* at most */
    while (replace_member(root, name, member, &etcd, auth, text) != 0) {
        if (tool_interrupted() || tool_now_ns() + try_ns >= deadline_ns)
            return tool_fail(
                name,
                "has lost its data, and joins anew only while the other "
                "members of etcd serve: %s",
                text);
        thread_sleep(100 * NS_PER_MS);
    }
    return 0;
}

/* Diagnose a member's exit from its log; replace it if the others reject it.
 * @return 0: it is replaced, or may be later; 1: its port is taken; -1. */
static int take_end(const char *root, const char *name, unsigned member,
                    const struct deploy_etcd *etcd, enum auth_kind auth,
                    char text[AUTH_TEXT_MAX])
{
    if (deploy_process_has_said(root, name, TAKEN_WORDS))
        return 1;
    if (deploy_process_has_said(root, name, FORGOTTEN_WORDS) ||
        deploy_process_has_said(root, name, REMOVED_WORDS)) {
        replace_member(root, name, member, etcd, auth, text);
        return 0;
    }
    tool_error(name, "etcd has ended");
    deploy_process_show_log(root, name);
    return -1;
}

int deploy_etcd_wait(const char *root, unsigned member, enum auth_kind auth,
                     uint64_t deadline_ns)
{
    char name[DEPLOY_NAME_MAX], old[DEPLOY_NAME_MAX + 8], text[AUTH_TEXT_MAX];
    struct deploy_etcd etcd;
    int rc;

    name_member(name, member);
    snprintf(old, sizeof(old), "%s/secret", name);
    deploy_etcd_read(root, &etcd);
    for (unsigned i = 0;; i++) {
        const char *place =
            etcd.places[member != 0 ? deploy_etcd_index(&etcd, member)
                                    : i % etcd.members];

        rc = set_auth(root, place, auth, old, text);
        if (rc == 0)
            break;
        if (member != 0 && deploy_process(root, name) == 0) {
            rc = take_end(root, name, member, &etcd, auth, text);
            if (rc != 0)
                return rc;
        }
        if (tool_interrupted() || tool_now_ns() >= deadline_ns)
            return tool_fail(place, "etcd does not serve: %s", text);
        thread_sleep(20 * NS_PER_MS);
    }
    if (member != 0 && auth != AUTH_NONE)
        keep_secret(root, old);
    return 0;
}

int deploy_etcd_knows(const char *root, const struct deploy_shape *shape,
                      unsigned target, bool *is_known_out)
{
    struct registry_config config = {.cluster = shape->cluster_id,
                                     .clock = clock_real()};
    char key[REGISTRY_KEY_MAX], password[AUTH_PASSWORD_SIZE];
    char text[AUTH_TEXT_MAX] = "", secret[PATH_MAX];
    struct registry_op op = {.verb = REGISTRY_GET, .key = key};
    const char *places[ETCD_MEMBERS_MAX];
    struct registry *registry;
    struct deploy_etcd etcd;
    int rc = 0;

    deploy_etcd_read(root, &etcd);
    for (unsigned i = 0; i < etcd.members; i++)
        places[i] = etcd.places[i];
    config.places = places;
    config.places_count = etcd.members;
    if (shape->auth != AUTH_NONE) {
        rc = read_password(root, "secret", password, text);
        tool_path(secret, "%s/secret", root);
        config.secret = secret;
        config.user = ETCD_USER;
        config.password = password;
    }
    snprintf(key, sizeof(key), "targets/%u", target);
    if (rc == 0)
        rc = registry_open(&registry_etcd, &config, &registry);
    if (rc == 0) {
        rc = registry_do(registry, &op, NULL);
        registry_close(registry);
    }
    if (rc == 0)
        *is_known_out = op.found.version != 0;
    else
        tool_error("etcd", "%s",
                   text[0] != '\0'      ? text
                   : op.text[0] != '\0' ? op.text
                                        : err_text(rc));
    return rc == 0 ? 0 : -1;
}

/* Stop a member, and kill it after STOP_SEC: a leader waits 7 s for a successor
 * that is stopping too. That is safe, since all that it has answered is on
 * disk. */
int deploy_etcd_stop(const char *root, unsigned member)
{
    char name[DEPLOY_NAME_MAX];

    name_member(name, member);
    return deploy_process_stop(root, name, STOP_SEC);
}
