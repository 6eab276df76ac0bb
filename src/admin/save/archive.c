/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * tar gets the members' names in a file, since they may be many and have any
 * characters.
 *
 * Possible failure modes are: no tar, a full disk, an archive that is cut short
 * (tar says why); an unpacking that is interrupted (directories are incomplete:
 * the command is given again).
 */
#include "admin/save/archive.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/format.h"
#include "base/process.h"
#include "map/stored.h"
#include "admin/save/directories.h"
#include "console/tool.h"

#define MAP_MEMBER "capstan-map"
#define SERVER_LINE "# saved server "
#define DIRECTORY_LINE "# saved directory "
#define MAP_FOLLOWS "# the map:\n"
#define WORDS_MAX 16
#define OPEN_DIRECTORIES 16

/*
 * tar.
 */

/* Run tar.
 * @param words  its arguments, and a NULL.
 * @param in_fd,  out_fd or -1. */
static int run_tar(const char *const *words, int in_fd, int out_fd)
{
    const char *argv[WORDS_MAX + 2] = {"tar", "--force-local"};
    struct process tar = {.argv = argv, .out = out_fd >= 0 ? out_fd : 0};
    int status;

    for (unsigned i = 0; words[i] != NULL; i++)
        argv[i + 2] = words[i];
    if (in_fd >= 0 && lseek(in_fd, 0, SEEK_SET) == 0)
        tar.in = in_fd;
    if ((status = process_run(&tar)) < 0)
        tool_error("tar", "%s", strerror(-status));
    return status != 0 ? -1 : 0;
}

static FILE *open_scratch(void)
{
    int fd = memfd_create("capstan", MFD_CLOEXEC);
    FILE *file = fd >= 0 ? fdopen(fd, "w+") : NULL;

    if (file == NULL)
        tool_error("memory", "%m");
    return file;
}

static void list_member(FILE *list, const char *path)
{
    fwrite(path, 1, strlen(path) + 1, list);
}

static const char *whole_path(const char *path, char whole[PATH_MAX])
{
    char here[PATH_MAX];

    if (*path == '/' || getcwd(here, sizeof(here)) == NULL)
        return path;
    tool_path(whole, "%s/%s", here, path);
    return whole;
}

/* Add a directory to tar's list. With "/." a symbolic link to it is
 * followed. */
static void list_directory(FILE *list, const char *directory)
{
    fprintf(list, "%s/.%c", directory, '\0');
}

/*
 * Writing.
 */

static void list_server(FILE *contents, FILE *list, const struct cluster *map,
                        const struct cluster_server *server)
{
    const struct cluster_target *copy;

    fprintf(contents, SERVER_LINE "%s\n", server->name);
    for (unsigned i = 0; (copy = cluster_entry(server, i)) != NULL; i++)
        if (directories_have(map, copy)) {
            fprintf(contents, DIRECTORY_LINE "%s\n", copy->directory);
            list_directory(list, copy->directory);
        }
}

static int write_contents(const char *path, FILE *list,
                          const struct cluster *map)
{
    FILE *contents = fopen(path, "we");
    char secret[PATH_MAX];

    if (contents == NULL)
        return tool_fail(path, "%m");
    list_member(list, MAP_MEMBER);
    if (map->auth.secret != NULL)
        list_member(list, whole_path(map->auth.secret, secret));
    for (unsigned i = 0; i < map->servers_count; i++)
        if (directories_are_here(map, &map->servers[i]))
            list_server(contents, list, map, &map->servers[i]);
    fprintf(contents, MAP_FOLLOWS "%s", map->text);
    if (fclose(contents) == 0 && fflush(list) == 0)
        return 0;
    return tool_fail(path, "%m");
}

static int write_members(const struct cluster *map, int out_fd)
{
    char temporary[] = "/tmp/capstan-XXXXXX", path[PATH_MAX];
    FILE *list = open_scratch();
    int rc = -1;

    if (list == NULL)
        return -1;
    if (mkdtemp(temporary) == NULL) {
        tool_error("/tmp", "%m");
        fclose(list);
        return -1;
    }
    tool_path(path, "%s/" MAP_MEMBER, temporary);
    if (write_contents(path, list, map) == 0)
        rc = run_tar((const char *[]){"-chSPf", "-", "--format=posix", "-C",
                                      temporary, "--null", "-T", "-", NULL},
                     fileno(list), out_fd);
    unlink(path);
    rmdir(temporary);
    fclose(list);
    return rc;
}

int archive_write(const char *path, const struct cluster *map)
{
    char next[PATH_MAX];
    struct stat old;
    int fd, rc;

    if (stat(path, &old) == 0 && !S_ISREG(old.st_mode))
        return tool_fail(path, "is no regular file");
    tool_path(next, "%s.XXXXXX", path);
    fd = mkostemp(next, O_CLOEXEC); /* for its owner alone: it has the secret */
    if (fd < 0)
        return tool_fail(path, "%m");
    rc = write_members(map, fd);
    if (rc == 0 && (fsync(fd) != 0 || rename(next, path) != 0)) {
        tool_error(path, "%m");
        rc = -1;
    }
    if (rc == 0)
        syncfs(fd);
    close(fd);
    if (rc != 0) {
        unlink(next);
        tool_error(path, "is not written");
    }
    return rc;
}

/*
 * Reading.
 */

/* Extract the map. This also checks that the archive is whole, since tar reads
 * on to its end for further members of that name. */
int archive_open(struct archive *archive, const char *path, const char *name)
{
    char error[CLUSTER_TEXT_MAX];
    FILE *out = open_scratch();
    const char *text = NULL;
    size_t room = 0;

    *archive = (struct archive){.path = path};
    if (out == NULL)
        return -1;
    if (run_tar((const char *[]){"-xOPf", path, MAP_MEMBER, NULL}, -1,
                fileno(out)) == 0 &&
        fseek(out, 0, SEEK_SET) == 0 &&
        getdelim(&archive->contents, &room, '\0', out) > 0)
        text = strstr(archive->contents, MAP_FOLLOWS);
    fclose(out);
    if (text == NULL)
        return tool_fail(path, "is no whole archive of `capstan save`");
    text += strlen(MAP_FOLLOWS);
    if (cluster_parse(text, strlen(text), name, &archive->map, error) == 0)
        return 0;
    return tool_fail(path, "%s", error);
}

void archive_close(struct archive *archive)
{
    cluster_destroy(&archive->map);
    free(archive->contents);
    archive->contents = NULL;
}

static bool has_line(const struct archive *archive, const char *words,
                     const char *name)
{
    return strstr(archive->contents, FORMATTED("%s%s\n", words, name)) != NULL;
}

bool archive_has(const struct archive *archive, const char *server)
{
    return has_line(archive, SERVER_LINE, server);
}

int archive_unpack_secret(const struct archive *archive)
{
    const char *secret = archive->map->auth.secret;
    char whole[PATH_MAX];

    if (secret == NULL || access(secret, F_OK) == 0)
        return 0;
    return run_tar((const char *[]){"-xPf", archive->path, "--occurrence", "--",
                                    whole_path(secret, whole), NULL},
                   -1, -1);
}

/* Visit the directories that a map gives to the archive's servers. */
typedef int visit_fn(const struct archive *archive,
                     const struct cluster_target *copy, void *ctx);

static int visit_all(const struct archive *archive, const struct cluster *map,
                     visit_fn *visit, void *ctx)
{
    const struct cluster_target *copy;
    int rc = 0;

    for (unsigned i = 0; i < map->servers_count; i++)
        for (unsigned j = 0;
             rc == 0 && (copy = cluster_entry(&map->servers[i], j)) != NULL;
             j++)
            if (archive_has(archive, copy->server->name))
                rc = visit(archive, copy, ctx);
    return rc;
}

static bool is_foreign(const struct archive *archive,
                       const struct stored_owner *owner)
{
    return (owner->cluster != 0 && owner->cluster != archive->map->id) ||
           (owner->server[0] != '\0' && !archive_has(archive, owner->server));
}

/* Check that a directory is not another server's or cluster's, and that its
 * parent is writable: tar would create that if the disk is not mounted. */
static int check_place(const struct archive *archive,
                       const struct cluster_target *copy, void *ctx)
{
    struct stored_owner owner;
    char parent[PATH_MAX];

    stored_owner(copy->directory, &owner);
    if (is_foreign(archive, &owner))
        return tool_fail(
            copy->directory,
            "belongs to %s%s, but %s is of server %s: take this host's "
            "backup, or empty the directory",
            owner.cluster != archive->map->id ? "another cluster" : "server ",
            owner.cluster != archive->map->id ? "" : owner.server,
            archive->path, copy->server->name);
    tool_path(parent, "%s", copy->directory);
    if (strrchr(parent, '/') != NULL)
        strrchr(parent, '/')[1] = '\0';
    if (!has_line(archive, DIRECTORY_LINE, copy->directory) ||
        access(parent, W_OK) == 0)
        return 0;
    return tool_fail(parent,
                     "%m: mount the disk of target %u, and make the directory "
                     "for the server's user",
                     copy->id);
}

int archive_check_places(const struct archive *archive)
{
    return visit_all(archive, archive->map, check_place, NULL);
}

static int delete_one(const char *path, const struct stat *at, int kind,
                      struct FTW *where)
{
    if (remove(path) == 0 || errno == ENOENT)
        return 0;
    tool_error(path, "%m");
    return 1;
}

/* Empty a copy's directory. Only the files that a server makes are deleted, and
 * its identity last. */
static int empty(const struct archive *archive,
                 const struct cluster_target *copy, void *ctx)
{
    static const char *const parts[] = {"objects", "names",  "names.mark",
                                        "copies",  "target", STORED_NAME};
    struct stored_owner owner;

    stored_owner(copy->directory, &owner);
    if (is_foreign(archive, &owner))
        return 0;
    for (size_t i = 0; i < sizeof(parts) / sizeof(*parts); i++) {
        if (nftw(FORMATTED("%s/%s", copy->directory, parts[i]), delete_one,
                 OPEN_DIRECTORIES, FTW_DEPTH | FTW_PHYS) > 0)
            return -1;
    }
    return 0;
}

static int list_saved(const struct archive *archive,
                      const struct cluster_target *copy, void *list)
{
    if (has_line(archive, DIRECTORY_LINE, copy->directory))
        list_directory(list, copy->directory);
    return 0;
}

static int sync_one(const struct archive *archive,
                    const struct cluster_target *copy, void *ctx)
{
    int fd = open(copy->directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc = fd >= 0 ? syncfs(fd) : 0;

    if (rc != 0)
        tool_error(copy->directory, "%m");
    if (fd >= 0)
        close(fd);
    return rc;
}

/* Empty and unpack the directories. tar is not run with an empty list, with
 * which it would unpack everything. */
int archive_unpack(const struct archive *archive, const struct cluster *present)
{
    FILE *list = open_scratch();
    int rc = 0;

    if (list == NULL)
        return -1;
    visit_all(archive, archive->map, list_saved, list);
    if (fflush(list) != 0 || ferror(list)) {
        tool_error("memory", "%m; nothing was changed");
        fclose(list);
        return -1;
    }
    if (present != NULL && present->id == archive->map->id)
        rc = visit_all(archive, present, empty, NULL);
    if (rc == 0)
        rc = visit_all(archive, archive->map, empty, NULL);
    if (rc == 0 && ftell(list) > 0)
        rc = run_tar(
            (const char *[]){"-xPf", archive->path, "--null", "-T", "-", NULL},
            fileno(list), -1);
    if (rc == 0)
        rc = visit_all(archive, archive->map, sync_one, NULL);
    if (rc != 0) /* so that nothing serves a part of it */
        visit_all(archive, archive->map, empty, NULL);
    fclose(list);
    return rc;
}
