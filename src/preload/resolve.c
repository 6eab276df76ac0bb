/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Resolves paths to their canonical ("true") names: current, and without
 * symbolic links.
 *
 * The happy path: a path is walked component by component, and each link is
 * replaced by its text. A directory that is known by inode number is looked for
 * under its last name; if another file has that name now, each parent is
 * searched for its child. MPI gets canonical names, since its sessions know no
 * prefix.
 *
 * Possible failure modes are: a directory that was removed (-ESTALE, -ENOENT);
 * a parent with very many entries, which are listed until the child is found.
 */
#include "preload/preload.h"

#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define NAME_ROOM 256

struct trace {
    struct capstan_session *session;
    uint64_t ino;           /* what `name` stands for */
    char name[PX_PATH_MAX]; /* in the cluster; "" for its root */
    char rest[2 * PX_PATH_MAX];
    unsigned links;
    bool is_claim;     /* what cannot be walked stays as it is */
    bool is_last_kept; /* also if it is a link */
};

/* Follow a link: its text and `rest` become the path that remains to walk. */
static long follow(struct trace *trace, uint64_t link, const char *rest)
{
    size_t room = strlen(rest) + 1, len = 0;
    char text[PATH_MAX];
    long rc =
        capstan_inode_readlink(trace->session, link, text, PATH_MAX, &len);

    if (rc != 0)
        return rc;
    if (++trace->links > CAPSTAN_LINKS_MAX)
        return -ELOOP;
    if (len + room > sizeof(trace->rest))
        return -ENAMETOOLONG;
    memmove(trace->rest + len, rest, room);
    memcpy(trace->rest, text, len);
    return *text == '/' ? -EXDEV : 0;
}

/* Handle ".." at the cluster's root: go on in the prefix's parent directory. */
static long leave_root(struct trace *trace, const char *rest)
{
    const char *prefix = px_prefix();
    size_t len = (size_t)(strrchr(prefix, '/') - prefix);
    size_t room = strlen(rest) + 1;

    if (len + 1 + room > sizeof(trace->rest))
        return -ENAMETOOLONG;
    memmove(trace->rest + len + 1, rest, room);
    memcpy(trace->rest, prefix, len + 1);
    return -EXDEV;
}

static long go_up(struct trace *trace, const char *rest)
{
    char *slash = strrchr(trace->name, '/');
    struct capstan_stat stat;
    long rc;

    if (trace->ino == CAPSTAN_ROOT)
        return leave_root(trace, rest);
    rc = capstan_lookup_at(trace->session, trace->ino, "..",
                           CAPSTAN_LOOKUP_QUICK, &stat);
    if (rc != 0)
        return rc;
    trace->ino = stat.ino;
    if (slash != NULL)
        *slash = '\0';
    return 0;
}

/* Append a component to trace->name. @param rest  "", or the path after it. */
static long add_name(struct trace *trace, const char *name, const char *rest)
{
    size_t len = strlen(trace->name), room = sizeof(trace->name) - len;

    return snprintf(trace->name + len, room, "/%s%s", name, rest) < (int)room
               ? 0
               : -ENAMETOOLONG;
}

static long go_down(struct trace *trace, const char *name, const char **rest_p)
{
    struct capstan_stat stat;
    long rc = capstan_lookup_at(trace->session, trace->ino, name,
                                CAPSTAN_LOOKUP_QUICK, &stat);

    if (rc == 0 && stat.type == CAPSTAN_SYMLINK &&
        !(trace->is_last_kept && **rest_p == '\0')) {
        rc = follow(trace, stat.ino, *rest_p);
        *rest_p = trace->rest;
        return rc;
    }
    if (rc == 0 && **rest_p != '\0' && stat.type != CAPSTAN_DIRECTORY)
        rc = -ENOTDIR;
    if (rc != 0 && trace->is_claim) {
        rc = add_name(trace, name, *rest_p);
        *rest_p = "";
        return rc;
    }
    if (rc == 0)
        rc = add_name(trace, name, "");
    if (rc == 0)
        trace->ino = stat.ino;
    return rc;
}

/* Walk trace->rest. @return -EXDEV: it goes on outside, at trace->rest. */
static long walk(struct trace *trace)
{
    const char *rest = trace->rest;
    char name[NAME_ROOM];
    long rc = 0;

    while (rc == 0) {
        size_t len;

        rest += strspn(rest, "/");
        len = strcspn(rest, "/");
        if (len == 0)
            return 0;
        if (len >= sizeof(name))
            return -ENAMETOOLONG;
        memcpy(name, rest, len);
        name[len] = '\0';
        rest += len;
        if (strcmp(name, "..") == 0)
            rc = go_up(trace, rest);
        else if (strcmp(name, ".") != 0)
            rc = go_down(trace, name, &rest);
    }
    return rc;
}

/*
 * Find a child's name in a directory. @param name  in: a guess; out: the name.
 */
static long name_child(struct capstan_session *session, uint64_t dir,
                       uint64_t child, char name[NAME_ROOM])
{
    struct capstan_dirent entry;
    struct capstan_dir *listing;
    struct capstan_stat stat;
    long rc;

    if (*name != '\0' &&
        capstan_lookup_at(session, dir, name, CAPSTAN_LOOKUP_QUICK, &stat) ==
            0 &&
        stat.ino == child)
        return 0;
    rc = capstan_inode_dir_open(session, dir, &listing);
    if (rc != 0)
        return rc;
    do
        rc = capstan_dir_read(listing, &entry);
    while (rc == 0 && entry.stat.ino != child);
    if (rc == 0)
        snprintf(name, NAME_ROOM, "%s", entry.name);
    capstan_dir_close(&listing);
    return rc;
}

/*
 * Build a directory's path by walking up to the root.
 * @param name  in: its last known path; out: its current one.
 */
static long climb(struct capstan_session *session, uint64_t ino, char *name)
{
    char text[PX_PATH_MAX], last[NAME_ROOM];
    size_t at = sizeof(text) - 1;
    long rc = 0;

    text[at] = '\0';
    while (rc == 0 && ino != CAPSTAN_ROOT) {
        char *slash = strrchr(name, '/');
        struct capstan_stat up;

        snprintf(last, sizeof(last), "%s", slash != NULL ? slash + 1 : "");
        if (slash != NULL)
            *slash = '\0';
        rc = capstan_lookup_at(session, ino, "..", CAPSTAN_LOOKUP_QUICK, &up);
        if (rc == 0)
            rc = name_child(session, up.ino, ino, last);
        if (rc != 0)
            break;
        if (at < strlen(last) + 1)
            return -ENAMETOOLONG;
        at -= strlen(last);
        memcpy(text + at, last, strlen(last));
        text[--at] = '/';
        ino = up.ino;
    }
    if (rc == 0)
        memcpy(name, text + at, sizeof(text) - at);
    return rc;
}

long px_true_name(uint64_t ino, char *name)
{
    const struct capstan_cred cred = {
        .uid = geteuid(), .gid = getegid(), .is_checked = true};
    struct trace trace = {.ino = CAPSTAN_ROOT};
    size_t len = strlen(px_prefix());
    long rc = px_enter(&trace.session);

    if (rc != 0)
        return rc;
    snprintf(trace.rest, sizeof(trace.rest), "%s",
             strlen(name) > len ? name + len : "");
    capstan_session_set_cred(trace.session, &cred);
    rc = walk(&trace);
    if (rc != 0 || trace.ino != ino) {
        capstan_session_forget(trace.session);
        snprintf(trace.name, sizeof(trace.name), "%s", name);
        rc = climb(trace.session, ino, trace.name);
    }
    capstan_session_set_cred(trace.session, NULL);
    px_leave();
    if (rc == 0 && px_full_name(trace.name, name, PX_PATH_MAX) < 0)
        rc = -ENAMETOOLONG;
    return rc;
}

/* Copy the path of the working directory, or of way->dirfd, to `name`.
 * @return 0 or -errno. */
static long name_start(const struct px_way *way, char *name)
{
    struct px_open *open;
    const char *start;
    long rc;

    if (way->dirfd == AT_FDCWD) {
        rc = px_cwd_ask(&start);
        if (rc == 0)
            memcpy(name, start, strlen(start) + 1);
        return rc;
    }
    open = px_get(way->dirfd);
    if (open == NULL)
        return -EBADF;
    memcpy(name, open->name, strlen(open->name) + 1);
    px_put(open);
    return px_true_name(way->dir, name);
}

/* Resolve a path's part in the cluster to its canonical name, trace->name. */
static long trace_way(struct px_way *way, struct trace *trace)
{
    size_t len = strlen(px_prefix());
    long rc = way->error;

    trace->ino = way->dir;
    trace->links = 0;
    trace->name[0] = '\0';
    if (rc == 0 && *way->path != '/' && way->dir != CAPSTAN_ROOT) {
        rc = name_start(way, trace->name);
        memmove(trace->name, trace->name + len, sizeof(trace->name) - len);
    }
    if (rc != 0)
        return rc;
    snprintf(trace->rest, sizeof(trace->rest), "%s", way->path);
    rc = px_enter(&trace->session);
    if (rc != 0 && trace->is_claim)
        return add_name(trace, way->path + strspn(way->path, "/"), "");
    if (rc != 0)
        return rc;
    rc = walk(trace);
    px_leave();
    if (rc == -EXDEV && strlen(trace->rest) < sizeof(way->text)) {
        memcpy(way->text, trace->rest, strlen(trace->rest) + 1);
        way->has_left = true;
    }
    return rc;
}

static long resolve(struct px_way *way, char *name)
{
    struct trace trace = {.ino = 0};
    long rc = trace_way(way, &trace);

    if (rc == 0 && px_full_name(trace.name, name, PATH_MAX) < 0)
        rc = -ENAMETOOLONG;
    return rc;
}

PX_EXPORT char *realpath(const char *path, char *out)
{
    int saved_errno = errno;
    char name[PATH_MAX];
    struct px_way way;
    long rc;

    px_begin(&way, AT_FDCWD, path, PX_FOLLOW);
    do {
        char *found = way.is_ours ? NULL : px_real()->realpath(way.path, out);

        if (found != NULL)
            return found;
        rc = way.is_ours ? resolve(&way, name) : -errno;
    } while (px_leads_on(&way, &rc));
    if (px_result(rc, saved_errno) != 0)
        return NULL;
    return out == NULL ? strdup(name) : memcpy(out, name, strlen(name) + 1);
}

/*
 * Entry points that libcapstan's capstan_place_find() and
 * capstan_place_find_name() look up by name.
 */
PX_EXPORT int capstan_posix_claim(const char *path, char *out, size_t room);
PX_EXPORT int capstan_posix_claim_name(const char *path, char *out,
                                       size_t room);

static int claim(const char *path, unsigned how, char *out, size_t room)
{
    struct trace trace = {.is_claim = true,
                          .is_last_kept = (how & PX_FOLLOW) == 0};
    struct px_way way;
    size_t len;
    long rc;

    px_begin(&way, AT_FDCWD, path, how | PX_SURE);
    do
        rc = way.is_ours ? trace_way(&way, &trace) : -ENOENT;
    while (way.is_ours && px_leads_on(&way, &rc));
    if (rc != 0)
        return rc == -ENAMETOOLONG ? (int)rc : -ENOENT;
    len = strlen(trace.name);
    if (len + 2 > room)
        return -ENAMETOOLONG;
    memcpy(out, len > 0 ? trace.name : "/", len > 0 ? len + 1 : 2);
    return 0;
}

int capstan_posix_claim(const char *path, char *out, size_t room)
{
    return claim(path, PX_FOLLOW, out, room);
}

int capstan_posix_claim_name(const char *path, char *out, size_t room)
{
    return claim(path, 0, out, room);
}
