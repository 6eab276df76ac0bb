/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A local cluster on disk: its root, its lock, and the cluster file, which is
 * also the record of the shape. The first line of the file is
 *
 *     # capstan up: cluster ID servers N targets N stripe_size N provider P
 *
 * so shape and ports are replaced together, by one rename. That line stays as it
 * is when the cluster grows: the servers below it count. Who may join is read
 * from where servers read it, the line `auth:`; without it, as `up` of version
 * 0.1 wrote the file, everybody may.
 */
#include "tools/deploy/local.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/env.h"
#include "base/err.h"
#include "base/own_cluster.h"
#include "tools/deploy/cards.h"
#include "tools/deploy/copies.h"
#include "tools/deploy/etcd.h"
#include "tools/deploy/hosts.h"
#include "tools/deploy/ports.h"
#include "tools/tool.h"

#define ROOT_LEN_MAX (PATH_MAX - 64) /* what is below it still fits */
#define SHAPE_WORDS "# capstan up: cluster "
#define COPIES_WORDS "# copies of each target: "
#define ROUND_WORDS "# ids of targets go round the servers\n"
#define SHAPE_FORMAT                                                           \
    SHAPE_WORDS "%" SCNx64 " servers %u targets %u stripe_size %" SCNu32       \
                " provider %63s"

/* In a job of several hosts: a disk of each host, and a place of the job's own.
 * @return false: it is no such job. */
static bool job_root(char *root)
{
    const char *nodes = getenv("SLURM_JOB_NUM_NODES");

    if (own_cluster_job() == NULL || nodes == NULL || atoi(nodes) < 2)
        return false;
    tool_path(root, "/tmp/capstan-job-%s", own_cluster_job());
    return true;
}

bool local_is_of_job(const char *root)
{
    char own[PATH_MAX];

    return job_root(own) && strcmp(own, root) == 0;
}

static bool default_root(char *root)
{
    const char *home = getenv("HOME");

    if (job_root(root))
        return true;
    if (home != NULL && *home != '\0')
        tool_path(root, "%s/.capstan/local", home);
    else
        return false;
    return true;
}

int local_root_spell(const char *option, char *root)
{
    char given[PATH_MAX], cwd[PATH_MAX] = "";

    if (option == NULL)
        option = env_text(ENV_ROOT);
    if (option != NULL) {
        tool_path(given, "%s", option);
    } else if (!default_root(given)) {
        tool_error("--root", "not given, and HOME is not set");
        return -1;
    }
    if (given[0] != '/' && getcwd(cwd, sizeof(cwd)) == NULL)
        cwd[0] = '\0';
    tool_path(root, "%s%s%s", cwd, given[0] != '/' ? "/" : "", given);
    for (const char *c = root; *c != '\0'; c++)
        if ((unsigned char)*c < ' ' || strlen(root) > ROOT_LEN_MAX) {
            tool_error("--root", "too long, or holds control characters");
            return -1;
        }
    return 0;
}

int local_root(const char *option, char *root)
{
    char spelled[PATH_MAX];

    if (local_root_spell(option, spelled) != 0)
        return -1;
    if (realpath(spelled, root) == NULL)
        tool_path(root, "%s", spelled);
    if (strlen(root) <= ROOT_LEN_MAX)
        return 0;
    tool_error("--root", "too long, where its symlinks lead");
    return -1;
}

static int make_directory(const char *path)
{
    struct stat stat_buf;

    if (mkdir(path, 0777) == 0 ||
        (errno == EEXIST && stat(path, &stat_buf) == 0 &&
         S_ISDIR(stat_buf.st_mode)))
        return 0;
    tool_error(path, "cannot make directory: %m");
    return -1;
}

int local_directory_make(const char *name)
{
    char path[PATH_MAX];

    tool_path(path, "%s", name);
    for (char *slash = path + 1; *slash != '\0'; slash++) {
        if (*slash != '/')
            continue;
        *slash = '\0';
        if (make_directory(path) != 0)
            return -1;
        *slash = '/';
    }
    return make_directory(path);
}

int local_root_make(char *root)
{
    char path[PATH_MAX];

    tool_path(path, "%s", root);
    return local_directory_make(path) == 0 ? local_root(path, root) : -1;
}

int local_root_check(const char *root)
{
    struct stat above, own;
    char path[PATH_MAX];

    tool_path(path, "%s/..", root);
    if (stat(path, &above) != 0 || stat(root, &own) != 0) {
        tool_error(root, "%m");
        return -1;
    }
    if (own.st_uid == geteuid() || !(above.st_mode & S_IWOTH))
        return 0;
    tool_error(root, "belongs to another user; choose another --root");
    return -1;
}

static int lock_file(const char *root, const char *path, uint64_t wait_sec)
{
    uint64_t deadline_ns = tool_now_ns() + wait_sec * 1000000000u;
    struct timespec pause = {0, 20000000};
    struct stat held, named;
    int fd;

    do {
        fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0666);
        if (fd < 0) {
            tool_error(path, "%m");
            return -1;
        }
        /* A purge may have removed the file that we now hold. */
        if (flock(fd, LOCK_EX | LOCK_NB) == 0 && fstat(fd, &held) == 0 &&
            stat(path, &named) == 0 && held.st_ino == named.st_ino)
            return fd;
        close(fd);
        nanosleep(&pause, NULL);
    } while (tool_now_ns() < deadline_ns && !tool_interrupted());
    tool_error(root, "another `capstan up` or `down` is at work here");
    return -1;
}

int local_lock(const char *root, uint64_t wait_sec)
{
    char path[PATH_MAX];

    tool_path(path, "%s/lock", root);
    return lock_file(root, path, wait_sec);
}

int local_lock_part(const char *root, unsigned first, uint64_t wait_sec)
{
    char path[PATH_MAX];

    tool_path(path, "%s/s%u.lock", root, first);
    return lock_file(root, path, wait_sec);
}

bool local_is_locked(const char *root)
{
    char path[PATH_MAX];
    bool is_locked;
    int fd;

    tool_path(path, "%s/lock", root);
    fd = open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0)
        return false;
    is_locked = flock(fd, LOCK_EX | LOCK_NB) != 0;
    close(fd);
    return is_locked;
}

/* More servers than one machine has, only where several are. */
static unsigned servers_max(const char *root)
{
    char path[PATH_MAX];

    tool_path(path, "%s/hosts", root);
    return access(path, F_OK) == 0 ? LOCAL_SERVERS_MAX : LOCAL_HERE_MAX;
}

/* A server that was put into the map by hand is not for `up` to start. */
static bool is_own_directory(const char *line, unsigned server)
{
    char end[LOCAL_NAME_MAX + 4];

    snprintf(end, sizeof(end), "/s%u'\n", server);
    return server > 0 && strncmp(line, "    directory: ", 15) == 0 &&
           strstr(line, end) != NULL;
}

/* The rest of the shape. Copies that were added while it ran are in no comment.
 * @return false if the word for auth is not known. */
static bool read_more(FILE *file, struct local_shape *shape)
{
    unsigned first_servers = shape->servers, server = 0, entries = 0, id;
    char line[2 * PATH_MAX], *word;
    bool is_known = true;

    shape->auth = AUTH_NONE;
    shape->copies = 1;
    memset(shape->is_removed, true, sizeof(shape->is_removed));
    while (fgets(line, sizeof(line), file) != NULL) {
        sscanf(line, COPIES_WORDS "%u", &shape->copies);
        shape->is_round_robin |= strcmp(line, ROUND_WORDS) == 0;
        if (local_is_server_line(line, &server) ? server <= first_servers
                                                : is_own_directory(line, server)) {
            shape->is_removed[server - 1] = false;
            shape->servers = server > shape->servers ? server : shape->servers;
        } else if (sscanf(line, " - id:%*[ ']%u", &id) == 1) {
            shape->all_targets = id > shape->all_targets ? id : shape->all_targets;
            entries++;
        } else if (strncmp(line, "        replaces:", 17) == 0) {
            entries--;
        } else if (strncmp(line, "auth:", 5) == 0) {
            word = line + 5 + strspn(line + 5, " '\"");
            word[strcspn(word, " '\"#\r\n")] = '\0';
            is_known = auth_kind_find(word, &shape->auth);
        }
    }
    if (server == 0)
        memset(shape->is_removed, false, sizeof(shape->is_removed));
    if (shape->copies == 1 && entries > 0 && entries >= 2 * shape->all_targets &&
        entries <= LOCAL_COPIES_MAX * shape->all_targets)
        shape->copies = entries / shape->all_targets;
    shape->added = shape->servers - first_servers;
    return is_known;
}

int local_shape_read(const char *root, struct local_shape *shape_out)
{
    char path[PATH_MAX], line[256] = "";
    struct local_shape shape = {0};
    struct local_etcd etcd;
    bool is_known;
    FILE *file;
    int n = 0;

    tool_path(path, "%s/cluster.yaml", root);
    file = fopen(path, "re");
    if (file == NULL && errno == ENOENT)
        return 1;
    if (file == NULL) {
        tool_error(path, "%m");
        return -1;
    }
    if (fgets(line, sizeof(line), file) != NULL)
        n = sscanf(line, SHAPE_FORMAT, &shape.cluster_id, &shape.servers,
                   &shape.targets, &shape.stripe_size, shape.provider);
    is_known = read_more(file, &shape);
    fclose(file);
    if (n != 5 || shape.cluster_id == 0 || shape.servers == shape.added ||
        shape.servers > servers_max(root) || shape.targets < 1 ||
        shape.targets > LOCAL_TARGETS_MAX || shape.copies < 1 ||
        shape.copies > LOCAL_COPIES_MAX) {
        tool_error(path, "line 1: not a file that `capstan up` wrote");
        return -1;
    }
    if (!is_known) {
        tool_error(path, "auth: neither none, secret nor munge");
        return -1;
    }
    local_etcd_read(root, &etcd);
    shape.etcd_count = etcd.members;
    memcpy(shape.etcd_hosts, etcd.hosts, sizeof(etcd.hosts));
    *shape_out = shape;
    return 0;
}

unsigned local_count(const struct local_shape *shape)
{
    unsigned n = 0;

    for (unsigned server = 1; server <= shape->servers; server++)
        n += local_has(shape, server);
    return n;
}

/* A YAML string in single quotes: a quote within is doubled. */
static void print_quoted(FILE *file, const char *text)
{
    fputc('\'', file);
    for (; *text != '\0'; text++)
        fprintf(file, *text == '\'' ? "''" : "%c", *text);
    fputc('\'', file);
}

/* The secret by its whole path: the file is also read through a symlink from
 * elsewhere, and copied. */
static void print_auth(FILE *file, const char *root, enum auth_kind auth)
{
    char path[PATH_MAX];

    fprintf(file, "auth: %s\n", auth_kind_name(auth));
    if (auth == AUTH_NONE)
        return;
    tool_path(path, "%s/secret", root);
    fputs("secret: ", file);
    print_quoted(file, path);
    fputc('\n', file);
}

/* A target or a copy: directory `kind` and `n` of its server. */
static void print_entry(FILE *file, const char *root,
                        const struct local_shape *shape, unsigned id,
                        unsigned server, char kind, unsigned n, unsigned port)
{
    char directory[PATH_MAX];

    fprintf(file, "      - id: %u\n        service: ", id);
    if (strcmp(shape->provider, "shm") != 0)
        fprintf(file, "\"%u\"\n", port);
    else if (kind == 't')
        fprintf(file, "capstan-%" PRIx64 "-%u\n", shape->cluster_id, id);
    else
        fprintf(file, "capstan-%" PRIx64 "-s%uc%u\n", shape->cluster_id, server,
                n);
    fputs("        directory: ", file);
    tool_path(directory, "%s/s%u/%c%u", root, server, kind, n);
    print_quoted(file, directory);
    fputc('\n', file);
}

static unsigned servers_of_host(const struct local_shape *shape)
{
    return shape->hosts != NULL ? shape->hosts->each : shape->servers;
}

/* From 0; the number of its host, less one. */
static unsigned machine_of(const struct local_shape *shape, unsigned server)
{
    return shape->hosts != NULL && server > 0 ? (server - 1) / shape->hosts->each
                                              : 0;
}

static unsigned ports_of_server(const struct local_shape *shape)
{
    return shape->targets + local_copies_each(shape);
}

/* With verbs as the provider, the card's address is the node. */
static void print_addresses(FILE *file, const struct local_shape *shape,
                            unsigned host)
{
    const char *card = cards_address(shape, host);
    bool is_node = card[0] != '\0' && rdma_is_verbs(shape->provider);

    fputs("    node: ", file);
    if (is_node)
        print_quoted(file, card);
    else if (shape->hosts != NULL)
        print_quoted(file, shape->hosts->list[host].address);
    else
        fputs("127.0.0.1", file);
    if (shape->hosts != NULL)
        fprintf(file, " # %s", shape->hosts->list[host].name);
    fputc('\n', file);
    if (card[0] != '\0' && !is_node)
        fprintf(file, "    rdma: '%s'\n", card);
}

/* A server's ports are those of its targets, then those of its copies. */
static void print_server(FILE *file, const char *root,
                         const struct local_shape *shape, unsigned server,
                         const unsigned *ports)
{
    unsigned copies = local_copies_each(shape);

    fputs("    targets:\n", file);
    for (unsigned n = 1; n <= shape->targets; n++)
        print_entry(file, root, shape, local_target_id(shape, server, n),
                    server, 't', n, *ports++);
    if (copies > 0)
        fputs("    copies:\n", file);
    for (unsigned n = 1; n <= copies; n++)
        print_entry(file, root, shape, local_copy_target(shape, server, n),
                    server, 'c', n, *ports++);
}

/* All hosts have the same ports. The first are etcd's. */
static void print_cluster(FILE *file, const char *root,
                          const struct local_shape *shape,
                          const unsigned *ports)
{
    unsigned each = servers_of_host(shape);
    struct local_etcd etcd;

    local_etcd_choose(root, shape, ports, &etcd);
    ports += ETCD_PORTS;
    if (shape->hosts != NULL)
        root = shape->hosts->root;
    fprintf(file,
            "# capstan up: cluster %" PRIx64
            " servers %u targets %u stripe_size %" PRIu32 " provider %s\n"
            "# `capstan up` may write this file anew; do not edit it.\n",
            shape->cluster_id, shape->servers, shape->targets,
            shape->stripe_size, shape->provider);
    if (shape->copies > 1)
        fprintf(file, COPIES_WORDS "%u\n", shape->copies);
    if (shape->is_round_robin)
        fputs(ROUND_WORDS, file);
    fprintf(file, "cluster: \"%" PRIx64 "\"\n", shape->cluster_id);
    print_auth(file, root, shape->auth);
    fputs("provider: ", file);
    print_quoted(file, shape->provider);
    fputc('\n', file);
    local_etcd_print(file, &etcd);
    fprintf(file, "defaults:\n  stripe_size: %" PRIu32 "\nservers:\n",
            shape->stripe_size);
    for (unsigned server = 1; server <= shape->servers; server++) {
        fprintf(file, "  - name: s%u\n", server);
        print_addresses(file, shape, (server - 1) / each);
        print_server(file, root, shape, server,
                     ports + (server - 1) % each * ports_of_server(shape));
    }
}

bool local_is_cluster_file(const char *path)
{
    char words[sizeof(SHAPE_WORDS)] = "";
    FILE *file = fopen(path, "re");
    bool is_ours = file != NULL && fgets(words, sizeof(words), file) != NULL &&
                   strcmp(words, SHAPE_WORDS) == 0;

    if (file != NULL)
        fclose(file);
    return is_ours;
}

/* The next cluster file, beside the one that is there. @return NULL: failed. */
static FILE *open_next(const char *root)
{
    char path[PATH_MAX];
    FILE *file;

    tool_path(path, "%s/cluster.yaml.new", root);
    file = fopen(path, "we");
    if (file == NULL)
        tool_error(path, "%m");
    return file;
}

/* Close it, and put it in its place. */
static int replace(const char *root, FILE *file)
{
    char path[PATH_MAX], next[PATH_MAX];
    int bad = fflush(file) != 0 || ferror(file) || fsync(fileno(file)) != 0;

    tool_path(path, "%s/cluster.yaml", root);
    tool_path(next, "%s/cluster.yaml.new", root);
    if (fclose(file) != 0 || bad || rename(next, path) != 0) {
        tool_error(path, "cannot write: %m");
        unlink(next);
        return -1;
    }
    return 0;
}

bool local_root_of_file(const char *file, char *root)
{
    char *slash;

    if (!local_is_cluster_file(file) || realpath(file, root) == NULL)
        return false;
    slash = strrchr(root, '/');
    *slash = '\0';
    return strcmp(slash + 1, "cluster.yaml") == 0;
}

uint64_t local_map_version(const char *file)
{
    char line[2 * PATH_MAX];
    FILE *in = fopen(file, "re");
    uint64_t version = 0;

    while (in != NULL && version == 0 && fgets(line, sizeof(line), in) != NULL)
        if (sscanf(line, "version: '%" SCNu64, &version) != 1)
            sscanf(line, "version: %" SCNu64, &version);
    if (in != NULL)
        fclose(in);
    return version;
}

static bool has_text(const char *path, const char *text)
{
    FILE *file = fopen(path, "re");
    int c = 0;

    while (file != NULL && (c = getc(file)) > 0 && c == (unsigned char)*text)
        text++;
    if (file != NULL)
        fclose(file);
    return c == EOF && *text == '\0';
}

int local_map_keep(const char *root, uint64_t version, const char *text)
{
    char path[PATH_MAX];
    FILE *next;

    tool_path(path, "%s/cluster.yaml", root);
    if (local_map_version(path) > version || has_text(path, text))
        return 0;
    next = open_next(root);
    if (next == NULL)
        return -1;
    fputs(text, next);
    return replace(root, next);
}

/* A file that a command has changed, line by line (map/cluster_write.c). */
struct renumbering {
    const struct local_shape *shape;
    const struct local_etcd *etcd;
    const unsigned *ports;
    unsigned server;
    unsigned used[LOCAL_SERVERS_MAX]; /* ports of each host */
    bool is_in_etcd, is_next;
};

static void renumber_line(struct renumbering *at, FILE *next, const char *line)
{
    unsigned host = 0;
    uint64_t number;

    if (at->is_in_etcd && strncmp(line, "  - ", 4) == 0)
        return;
    at->is_in_etcd = strcmp(line, "etcd:\n") == 0;
    local_is_server_line(line, &at->server);
    if (at->shape->hosts != NULL && at->server > 0)
        host = hosts_of_server(at->shape->hosts, at->server);
    if (local_etcd_is_comment(line))
        return;
    if (at->is_in_etcd) {
        local_etcd_print(next, at->etcd);
    } else if (sscanf(line, "version: '%" SCNu64, &number) == 1) {
        fprintf(next, "version: '%" PRIu64 "'\n", number + at->is_next);
    } else if (host == HOSTS_NONE) {
        fputs(line, next);
    } else if (strncmp(line, "    node:", 9) == 0) {
        print_addresses(next, at->shape, host);
    } else if (sscanf(line, "        service: '%" SCNu64, &number) == 1) {
        fprintf(next, "        service: '%u'\n",
                at->ports[at->used[machine_of(at->shape, at->server)]++]);
    } else if (strncmp(line, "    rdma:", 9) != 0 &&
               strncmp(line, "rdma_provider:", 14) != 0) {
        fputs(line, next);
    }
}

/* Those of one host, at most. */
static unsigned count_services(FILE *file, const struct local_shape *shape)
{
    unsigned server = 0, most = 0, counts[LOCAL_SERVERS_MAX] = {0}, *n;
    char line[2 * PATH_MAX];

    while (fgets(line, sizeof(line), file) != NULL) {
        local_is_server_line(line, &server);
        n = &counts[machine_of(shape, server)];
        *n += strncmp(line, "        service:", 16) == 0;
        most = *n > most ? *n : most;
    }
    rewind(file);
    return most;
}

int local_map_renumber(const char *root, const struct local_shape *shape,
                       bool is_next)
{
    char path[PATH_MAX], line[2 * PATH_MAX];
    unsigned ports[PORTS_MAX], count;
    struct local_etcd etcd;
    struct renumbering at = {.shape = shape,
                             .etcd = &etcd,
                             .ports = ports + ETCD_PORTS,
                             .is_next = is_next};
    FILE *old, *next = NULL;

    tool_path(path, "%s/cluster.yaml", root);
    old = fopen(path, "re");
    if (old == NULL) {
        tool_error(path, "%m");
        return -1;
    }
    count = count_services(old, shape) + ETCD_PORTS;
    if (count <= PORTS_MAX && ports_find(ports, count) == 0)
        next = open_next(root);
    if (next != NULL) {
        local_etcd_choose(root, shape, ports, &etcd);
        while (fgets(line, sizeof(line), old) != NULL)
            renumber_line(&at, next, line);
    }
    fclose(old);
    return next != NULL ? replace(root, next) : -1;
}

int local_shape_write(const char *root, const struct local_shape *shape)
{
    unsigned ports[PORTS_MAX];
    unsigned count = servers_of_host(shape) * ports_of_server(shape);
    FILE *file;

    if (count > PORTS_MAX - ETCD_PORTS) {
        tool_error(root, "more than %d targets and copies on a machine",
                   LOCAL_HERE_MAX * LOCAL_TARGETS_MAX);
        return -1;
    }
    if (ports_find(ports, count + ETCD_PORTS) != 0)
        return -1;
    file = open_next(root);
    if (file == NULL)
        return -1;
    print_cluster(file, root, shape, ports);
    return replace(root, file);
}

int local_auth_change(const char *root, const struct local_shape *shape,
                      enum auth_kind auth)
{
    char path[PATH_MAX], line[2 * PATH_MAX];
    FILE *old, *file;

    tool_path(path, "%s/cluster.yaml", root);
    old = fopen(path, "re");
    file = old != NULL ? open_next(root) : NULL;
    if (file == NULL) {
        if (old != NULL)
            fclose(old);
        return -1;
    }
    while (fgets(line, sizeof(line), old) != NULL) {
        uint64_t version;

        if (sscanf(line, "version: '%" SCNu64, &version) == 1)
            fprintf(file, "version: '%" PRIu64 "'\n", version + 1);
        else if (strncmp(line, "auth:", 5) != 0 &&
                 strncmp(line, "secret:", 7) != 0)
            fputs(line, file);
        if (strncmp(line, "cluster:", 8) == 0)
            print_auth(file, shape->hosts != NULL ? shape->hosts->root : root,
                       auth);
    }
    fclose(old);
    return replace(root, file);
}

int local_secret_make(const char *root)
{
    char path[PATH_MAX];
    int rc;

    tool_path(path, "%s/secret", root);
    rc = auth_secret_make(path);
    if (rc == 0 || rc == -EEXIST)
        return 0;
    tool_error(path, "cannot make it: %s", err_text(rc));
    return -1;
}

int local_directories_make(const char *root, unsigned first, unsigned servers,
                           unsigned targets)
{
    char path[PATH_MAX];

    for (unsigned server = first; server < first + servers; server++) {
        tool_path(path, "%s/s%u", root, server);
        if (make_directory(path) != 0)
            return -1;
        for (unsigned target = 1; target <= targets; target++) {
            tool_path(path, "%s/s%u/t%u", root, server, target);
            if (make_directory(path) != 0)
                return -1;
        }
    }
    return 0;
}
