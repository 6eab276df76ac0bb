/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/process/disks.h"

#include "base/format.h"
#include "base/log.h"
#include "base/machine.h"
#include "base/rng.h"
#include "map/report.h"
#include "map/stored.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define DELETE_NS (200 * NS_PER_MS)
#define SAMPLE_FILES 8192 /* of a copy are measured */
#define DEPTH_MAX 4

/* Open a subdirectory. @return NULL if it is no directory, or a symlink. */
static DIR *open_below(int parent_fd, const char *name)
{
    int fd = openat(parent_fd, name,
                    O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;

    if (dir == NULL && fd >= 0)
        close(fd);
    return dir;
}

static const char *next_name(DIR *dir)
{
    const struct dirent *entry = readdir(dir);

    while (entry != NULL && (strcmp(entry->d_name, ".") == 0 ||
                             strcmp(entry->d_name, "..") == 0))
        entry = readdir(dir);
    return entry != NULL ? entry->d_name : NULL;
}

/*
 * Discards.
 */

/* Delete a file or a tree. @return false if the time is up. */
static bool delete_tree(int parent_fd, const char *name, unsigned depth,
                        uint64_t until_ns)
{
    DIR *dir = depth < DEPTH_MAX ? open_below(parent_fd, name) : NULL;
    int flags = dir != NULL ? AT_REMOVEDIR : 0;
    bool has_time = true;
    const char *below;

    while (dir != NULL && has_time && (below = next_name(dir)) != NULL)
        has_time = delete_tree(dirfd(dir), below, depth + 1, until_ns);
    if (dir != NULL)
        closedir(dir);
    if (has_time && unlinkat(parent_fd, name, flags) != 0 && errno != ENOENT &&
        depth == 0)
        log_error("cannot delete %s: %m", name);
    return has_time && clock_now(clock_real()) < until_ns;
}

/*
 * Delete a copy's files. The identity goes last, so that a partly deleted copy
 * cannot be mistaken for anything else. @return as delete_tree().
 */
static bool delete_copy(const char *directory, uint64_t until_ns)
{
    static const char *const parts[] = {
        "/objects",        "/names", "/names.mark", "/copies", "/target",
        ("/" STORED_NAME), ".mount", "/failure",    ".failure"};

    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        if (!delete_tree(AT_FDCWD, FORMATTED("%s%s", directory, parts[i]), 0,
                         until_ns))
            return false;
    }
    rmdir(directory);
    log_warn("deleted %s, whose copy was moved", directory);
    return true;
}

/*
 * Return the target that this server had in a directory, by an earlier map or
 * by the directory's name; 0 if unknown.
 */
static unsigned former_target(const struct host *host, const char *directory)
{
    const char *name = strrchr(directory, '/');
    unsigned id = 0;

    for (const struct cluster *map = host->cluster; map != NULL;
         map = map->before)
        for (unsigned i = 0; i < map->ntargets; i++)
            for (const struct cluster_target *copy = map->targets[i];
                 copy != NULL; copy = copy->next)
                if (strcmp(copy->directory, directory) == 0 &&
                    strcmp(copy->server->name, host->name) == 0)
                    return copy->id;
    return name != NULL && sscanf(name, "/copy-%u.", &id) == 1 ? id : 0;
}

/* True if the map has that copy on this server, in another directory. */
static bool is_in_use(const struct host *host, const struct stored_owner *owner)
{
    const struct cluster_target *copy =
        cluster_copy(host->cluster, owner->target, owner->copy);

    return copy != NULL && strcmp(copy->server->name, host->name) == 0;
}

/*
 * True if the directory really holds the copy that was moved away. The path
 * alone proves nothing: the disk may be another host's, or another of this
 * host.
 */
static bool is_discarded_copy(const struct host *host, const char *directory)
{
    struct stored_owner owner;
    bool has_server;
    unsigned former;

    stored_owner(directory, &owner);
    has_server = owner.server[0] != '\0';
    if (!owner.is_used)
        return strcmp(owner.server, host->name) == 0; /* it is nearly deleted */
    former = has_server ? owner.target : former_target(host, directory);
    if (owner.cluster == host->cluster->id && owner.target == former &&
        (!has_server || strcmp(owner.server, host->name) == 0) &&
        !is_in_use(host, &owner))
        return true;
    log_warn(
        "%s is not deleted: it has target %u of cluster %llx%s%s, and is not "
        "known as the copy that has moved away from here",
        directory, owner.target, (unsigned long long)owner.cluster,
        has_server ? " from server " : "", owner.server);
    return false;
}

/*
 * Delete the copies that have moved away, working for DELETE_NS at most.
 * @return true if all are done.
 */
static bool delete_discards(const struct host *host,
                            const struct cluster_server *server)
{
    uint64_t until_ns = clock_now(clock_real()) + DELETE_NS;
    bool is_tidy = true;

    for (unsigned i = 0; i < server->discards_count; i++)
        if (target_threads_use(host, server->discards[i]))
            is_tidy = false;
        else if (is_discarded_copy(host, server->discards[i]) &&
                 !delete_copy(server->discards[i], until_ns))
            return false;
    return is_tidy;
}

/*
 * The report.
 */

/*
 * Estimate the bytes in a tree. When the budget is spent, entries are only
 * counted, and assumed to be like the earlier ones: a hash spreads the objects
 * evenly.
 */
static uint64_t measure(int parent_fd, const char *name, unsigned depth,
                        long *budget)
{
    uint64_t sum = 0, count = 0, measured = 0;
    struct stat file;
    const char *below;
    DIR *dir;

    if (fstatat(parent_fd, name, &file, AT_SYMLINK_NOFOLLOW) != 0)
        return 0;
    if (!S_ISDIR(file.st_mode)) {
        --*budget; /* the log of the names is allocated far ahead */
        return (uint64_t)(file.st_blocks * 512 < file.st_size
                              ? file.st_blocks * 512
                              : file.st_size);
    }
    dir = depth < DEPTH_MAX ? open_below(parent_fd, name) : NULL;
    for (; dir != NULL && (below = next_name(dir)) != NULL; count++)
        if (count == 0 || *budget > 0) {
            sum += measure(dirfd(dir), below, depth + 1, budget);
            measured++;
        }
    if (dir != NULL)
        closedir(dir);
    return measured > 0 ? sum + sum / measured * (count - measured) : 0;
}

static uint64_t measure_part(const char *directory, const char *part)
{
    long budget = SAMPLE_FILES;

    return measure(AT_FDCWD, FORMATTED("%s/%s", directory, part), 0, &budget);
}

static void print_place(FILE *out, const char *directory, unsigned target,
                        unsigned copy)
{
    struct statvfs fs;
    struct stat at;

    if (stat(directory, &at) != 0 || statvfs(directory, &fs) != 0 ||
        !S_ISDIR(at.st_mode) || (target == 0 && access(directory, W_OK) != 0))
        return;
    report_print_place(
        out, &(struct report_place){
                 .target = target,
                 .copy = copy,
                 .device = at.st_dev,
                 .total = (uint64_t)fs.f_blocks * fs.f_frsize,
                 .free = (uint64_t)fs.f_bavail * fs.f_frsize,
                 .bytes = target != 0 ? measure_part(directory, "objects") +
                                            measure_part(directory, "names")
                                      : 0});
}

/*
 * True if the directory holds mount points, and no copy on its own file system.
 * Where targets are mounted disks, it is on the root file system, also when
 * they have all moved away.
 */
static bool is_above_disks(const char *directory)
{
    DIR *dir = opendir(directory);
    bool has_mount = false, has_copy = false;
    struct stat self, below;
    char path[PATH_MAX];
    const char *name;

    if (dir == NULL)
        return false;
    while (fstat(dirfd(dir), &self) == 0 && (name = next_name(dir)) != NULL) {
        if (fstatat(dirfd(dir), name, &below, 0) != 0 ||
            !S_ISDIR(below.st_mode))
            continue;
        snprintf(path, sizeof(path), "%s/target", name);
        has_mount |= below.st_dev != self.st_dev;
        has_copy |= below.st_dev == self.st_dev &&
                    faccessat(dirfd(dir), path, F_OK, 0) == 0;
    }
    closedir(dir);
    return has_mount && !has_copy;
}

static void print_places(FILE *out, const struct cluster_server *server)
{
    for (unsigned i = 0; i < server->targets_count; i++)
        print_place(out, server->targets[i].directory, server->targets[i].id,
                    server->targets[i].copy);
    for (unsigned i = 0; i < server->copies_count; i++)
        print_place(out, server->copies[i].directory, server->copies[i].id,
                    server->copies[i].copy);
    for (unsigned i = 0; i < server->disks_count; i++)
        if (i > 0 || !is_above_disks(server->disks[0]))
            print_place(out, server->disks[i], 0, i);
    for (unsigned i = 0; i < server->nslice_targets; i++)
        print_place(out, server->slice_targets[i]->directory,
                    server->slice_targets[i]->id, 0);
}

/*
 * Return an id of this host, or 0 if unknown. It stands for a kernel and a
 * network namespace, since servers that share both fail together.
 */
static uint64_t own_host(void)
{
    uint64_t machine = machine_number(MACHINE_BOOT_ID);
    struct stat network;

    return machine != 0 && stat("/proc/self/ns/net", &network) == 0
               ? rng_mix(machine + network.st_ino) | 1
               : 0;
}

static void answer(struct disks *disks, const struct cluster *cluster,
                   const struct cluster_server *server,
                   struct registry *registry)
{
    const struct report report = {.call = disks->called,
                                  .version = cluster->version,
                                  .is_tidy = disks->tidy == cluster};
    char key[REPORT_KEY_MAX], *text = NULL;
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = key};
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);

    if (out == NULL)
        return;
    report_key(server->name, key);
    report_print(out, &report);
    print_places(out, server);
    report_print_host(out, own_host());
    if (fclose(out) == 0 && registry_do(registry, &op, NULL) == 0) {
        op = (struct registry_op){.verb = REGISTRY_PUT,
                                  .key = key,
                                  .value = text,
                                  .len = len,
                                  .version = op.found.version};
        if (registry_do(registry, &op, NULL) == 0)
            disks->answered = disks->called;
    }
    free(text);
}

bool disks_are_called(struct disks *disks, struct registry *registry)
{
    struct registry_op op = {.verb = REGISTRY_LOOK, .key = REPORT_CALL};

    if (registry_do(registry, &op, NULL) == 0)
        disks->called = op.found.version;
    return disks->called != disks->answered;
}

void disks_tend(struct disks *disks, const struct host *host,
                struct registry *registry)
{
    const struct cluster *cluster = host->cluster;
    const struct cluster_server *server = cluster_server(cluster, host->name);

    if (server == NULL)
        return;
    if (disks->tidy != cluster && delete_discards(host, server))
        disks->tidy = cluster;
    if (disks->called != disks->answered && registry != NULL)
        answer(disks, cluster, server, registry);
}
