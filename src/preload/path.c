/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Where paths lead: into the cluster, or to the kernel.
 *
 * The happy path: an absolute path begins with the prefix, or not; a relative
 * one begins at a directory of ours, or not. That is all that is looked at
 * before the call is made.
 *
 * The library walks what lies below the prefix, and tells the path to go on
 * with when a link or ".." leads out of it. On the way in, a path of the
 * kernel's is walked here, name by name, when it has a name like the prefix's
 * last one, or when the kernel has found nothing: it sees no directory at the
 * prefix. Where there is one, links could lead to it, and every path is walked.
 * Without px_has_prefix(), only "capstan:" leads in, and nothing is walked.
 *
 * Possible failure modes are: paths between the two without end (-ELOOP); a
 * child of vfork, which may not ask the library: ".." then goes by the text of
 * the path.
 */
#include "preload/preload.h"

#include "base/env.h"
#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define PREFIX "/capstan"

static struct {
    char prefix[256]; /* absolute, without a slash at the end */
    size_t len;       /* 0: all paths are the kernel's */
    char true_name[PATH_MAX]; /* the same without symbolic links */
    bool hides;               /* the kernel has something there */
    bool has_prefix;
} path_state;

bool px_is_on(void)
{
    return path_state.len > 0;
}

bool px_has_prefix(void)
{
    return path_state.has_prefix;
}

const char *px_prefix(void)
{
    return path_state.prefix;
}

void px_tidy(char *path)
{
    char *out = path;
    const char *in = path;

    while (*in != '\0') {
        size_t len;

        in += strspn(in, "/");
        len = strcspn(in, "/");
        if (len == 2 && in[0] == '.' && in[1] == '.') {
            while (out > path && *--out != '/')
                ;
        } else if (len > 0 && !(len == 1 && in[0] == '.')) {
            *out++ = '/';
            memmove(out, in, len);
            out += len;
        }
        in += len;
    }
    *out = '\0';
}

/* What follows the prefix in an absolute path; NULL: it begins otherwise. */
static const char *skip_prefix(const char *path)
{
    const char *wanted = path_state.prefix;

    while (*wanted != '\0') {
        size_t len = strcspn(++wanted, "/");

        path += strspn(path, "/");
        while (path[0] == '.' && path[1] == '/')
            path += 1 + strspn(path + 1, "/");
        if (strncmp(path, wanted, len) != 0 ||
            (path[len] != '/' && path[len] != '\0'))
            return NULL;
        path += len;
        wanted += len;
    }
    return path;
}

/* Is the prefix's last name one of a path's? */
static bool has_name(const char *path)
{
    const char *name = strrchr(path_state.prefix, '/') + 1;
    size_t len = strlen(name);

    for (const char *at = path; (at = strstr(at, name)) != NULL; at += len)
        if ((at == path || at[-1] == '/') &&
            (at[len] == '/' || at[len] == '\0'))
            return true;
    return false;
}

/* @param dir  0: a descriptor that is no directory. */
static void enter_cluster(struct px_way *way, uint64_t dir, const char *path)
{
    way->is_ours = true;
    way->dir = dir;
    way->path = *path != '\0' ? path : "/";
    if (dir == 0)
        way->error = -ENOTDIR;
}

/*
 * Walking as the kernel does.
 */

/* On the stack of any thread, for a child of vfork must not allocate memory. */
struct walk {
    char name[PATH_MAX + 2]; /* up to here, without symbolic links */
    char text[2 * PATH_MAX]; /* its end is what is left, at `rest` */
    char *rest;
    unsigned links;
};

static int start_walk(struct walk *walk, const struct px_way *way)
{
    size_t room = strlen(way->path) + 1;
    char link[64];
    ssize_t len;

    if (room > PATH_MAX)
        return -ENAMETOOLONG;
    walk->rest = walk->text + sizeof(walk->text) - room;
    memcpy(walk->rest, way->path, room);
    walk->links = 0;
    walk->name[0] = '\0';
    if (*way->path == '/')
        return 0;
    snprintf(link, sizeof(link), "/proc/self/fd/%d", way->dirfd);
    len = px_real()->readlink(way->dirfd == AT_FDCWD ? "/proc/self/cwd" : link,
                              walk->name, PATH_MAX - 1);
    if (len <= 0 || *walk->name != '/')
        return -ENOENT;
    walk->name[len == 1 ? 0 : len] = '\0';
    return 0;
}

/* If the name is a link, put its text before what is left. */
static int follow(struct walk *walk, size_t dir_len)
{
    size_t room = (size_t)(walk->rest - walk->text);
    ssize_t len = px_real()->readlink(walk->name, walk->text, room);

    if (len < 0)
        return errno == EINVAL ? 0 : -errno;
    if (++walk->links > CAPSTAN_LINKS_MAX || (size_t)len == room)
        return -ELOOP;
    walk->rest -= len;
    memmove(walk->rest, walk->text, (size_t)len);
    walk->name[*walk->rest == '/' ? 0 : dir_len] = '\0';
    return 0;
}

/* ".." of a directory; a file has none. */
static int go_up(struct walk *walk, size_t len)
{
    memcpy(walk->name + len, "/.", 3);
    if (px_real()->access(walk->name, F_OK) != 0)
        return -errno;
    while (len > 0 && walk->name[--len] != '/')
        ;
    walk->name[len] = '\0';
    return 0;
}

/* Go into the first name of the rest. @return 1: the prefix is reached; 0: go
 *  on; or a code: the kernel has the say. */
static int step(struct walk *walk, size_t len, bool is_followed)
{
    const char *at = walk->rest;
    size_t dir_len = strlen(walk->name);

    walk->rest += len;
    if (len == 1 && at[0] == '.')
        return 0;
    if (len == 2 && at[0] == '.' && at[1] == '.')
        return go_up(walk, dir_len);
    if (dir_len + 1 + len >= PATH_MAX)
        return -ENAMETOOLONG;
    walk->name[dir_len] = '/';
    memcpy(walk->name + dir_len + 1, at, len);
    walk->name[dir_len + 1 + len] = '\0';
    if (strcmp(walk->name, path_state.true_name) == 0)
        return 1;
    if (at[len] == '\0' && !is_followed)
        return -ENOENT;
    return follow(walk, dir_len);
}

/* Does a path of the kernel's lead into the cluster? */
[[gnu::noinline]] static void look(struct px_way *way)
{
    int saved_errno = errno;
    struct walk walk;
    int rc = start_walk(&walk, way);

    way->is_known = true;
    while (rc == 0) {
        walk.rest += strspn(walk.rest, "/");
        if (*walk.rest == '\0')
            break;
        rc = step(&walk, strcspn(walk.rest, "/"), way->how & PX_FOLLOW);
    }
    if (rc == 1 && strlen(walk.rest) < sizeof(way->text)) {
        memcpy(way->text, walk.rest, strlen(walk.rest) + 1);
        enter_cluster(way, CAPSTAN_ROOT, way->text);
    }
    errno = saved_errno;
}

/*
 * Beginning.
 */

/* The directory of ours that a path begins at; 0: it is none. */
static uint64_t number_of(int dirfd, bool is_itself)
{
    struct px_open *open;
    uint64_t ino;

    if (dirfd == AT_FDCWD)
        return px_cwd();
    open = px_get(dirfd);
    if (open == NULL)
        return 0;
    ino = open->is_directory || is_itself ? open->ino : 0;
    px_put(open);
    return ino;
}

/* The kernel would open the empty memory file behind the descriptor. */
static void enter_fd(struct px_way *way, const char *path)
{
    const char *rest;
    int fd = px_fd_named(path, &rest);

    if (fd < 0 || (*rest == '\0' && !(way->how & PX_FOLLOW)))
        return; /* or the link itself */
    way->dirfd = fd;
    way->is_fd = *rest == '\0';
    rest += strspn(rest, "/");
    enter_cluster(way, number_of(fd, way->is_fd), *rest != '\0' ? rest : ".");
}

/* A child of vfork cannot ask where ".." leads. */
[[gnu::noinline]] static void go_by_text(struct px_way *way)
{
    char name[PX_PATH_MAX];

    px_guess_name(way, name);
    if (*name == '\0' || skip_prefix(name) != NULL)
        return;
    memcpy(way->text, name, strlen(name) + 1);
    way->path = way->text;
    way->is_ours = false;
    way->is_known = true;
}

static void begin(struct px_way *way, int dirfd, const char *path)
{
    bool is_empty = path == NULL || *path == '\0';
    const char *rest;

    way->is_ours = way->is_fd = way->is_scheme = false;
    way->is_known = !path_state.has_prefix;
    way->path = path;
    way->dirfd = dirfd;
    way->error = is_empty || strlen(path) < PATH_MAX ? 0 : -ENAMETOOLONG;
    if (path_state.len == 0 || px_is_inside() ||
        (is_empty && !(way->how & PX_EMPTY))) {
        way->is_known = true; /* also before our constructor has run */
        return;
    }
    if (!is_empty && (rest = px_scheme_skip(way)) != NULL) {
        enter_cluster(way, CAPSTAN_ROOT, rest);
    } else if (!is_empty && *path == '/') {
        rest = path_state.has_prefix ? skip_prefix(path) : NULL;
        if (rest != NULL)
            enter_cluster(way, CAPSTAN_ROOT, rest);
        else
            enter_fd(way, path);
    } else if (dirfd == AT_FDCWD ? px_cwd() != 0 : px_has(dirfd)) {
        enter_cluster(way, number_of(dirfd, is_empty), is_empty ? "." : path);
    }
    if (way->is_ours && strstr(way->path, "..") != NULL && px_is_borrowed())
        go_by_text(way);
    else if (!way->is_ours && !way->is_known && !is_empty &&
             (path_state.hides || (way->how & PX_SURE) || has_name(path)))
        look(way);
}

void px_begin(struct px_way *way, int dirfd, const char *path, unsigned how)
{
    way->how = how;
    way->hops = 0;
    way->has_left = false;
    begin(way, dirfd, path);
}

bool px_is_ours(const char *path, unsigned how)
{
    struct px_way way;

    px_begin(&way, AT_FDCWD, path, how);
    return way.is_ours;
}

bool px_leads_on(struct px_way *way, long *rc)
{
    if (way->is_ours) {
        if (*rc != -EXDEV || !way->has_left)
            return false;
        begin(way, AT_FDCWD, way->text);
    } else {
        if (*rc != -ENOENT || way->is_known)
            return false;
        look(way);
        if (!way->is_ours)
            return false;
    }
    if (++way->hops <= CAPSTAN_LINKS_MAX)
        return true;
    *rc = -ELOOP;
    return false;
}

long px_settle(struct px_way *way, uint64_t *dir_out, char name_out[256])
{
    struct capstan_session *session;
    long rc = 0;

    do {
        if (!way->is_ours)
            return 0;
        rc = px_enter_at(way, &session);
        if (rc == 0) {
            rc = capstan_resolve_parent(session, way->path, dir_out, name_out);
            px_leave();
        }
    } while (px_leads_on(way, &rc));
    return rc;
}

/*
 * Names.
 */

long px_full_name(const char *place, char *name, size_t room)
{
    size_t len = path_state.len;
    size_t rest = strcmp(place, "/") == 0 ? 0 : strlen(place);

    if (len + 1 + rest >= room)
        return -ERANGE;
    memcpy(name, path_state.prefix, len);
    name[len] = '\0';
    if (rest > 0 ? *place != '/' : !path_state.has_prefix) /* "/capstan:/" */
        name[len++] = '/';
    memcpy(name + len, place, rest);
    name[len + rest] = '\0';
    return (long)(len + rest);
}

/* The prefix, but for its last name, may lie behind links. */
static void find_true_name(void)
{
    char *slash = strrchr(path_state.prefix, '/');
    char parent[PATH_MAX] = "";

    if (slash != path_state.prefix) {
        *slash = '\0';
        if (px_real()->realpath(path_state.prefix, parent) == NULL)
            memcpy(parent, path_state.prefix, strlen(path_state.prefix) + 1);
        *slash = '/';
    }
    if (snprintf(path_state.true_name, sizeof(path_state.true_name), "%s%s",
                 parent, slash) >= (int)sizeof(path_state.true_name))
        path_state.true_name[0] = '\0';
}

/* `capstan env` names the library libcapstan_names. */
static bool is_named_by_user(void)
{
    const char *list = getenv("LD_PRELOAD");

    return list == NULL || strstr(list, "libcapstan_names") == NULL ||
           strstr(list, "libcapstan_posix") != NULL;
}

/* @return false: the prefix is left to a mount. */
static bool take_prefix(void)
{
    const char *prefix = env_text(ENV_PREFIX);

    if (prefix == NULL || *prefix != '/' ||
        prefix[strspn(prefix, "/.")] == '\0' ||
        strlen(prefix) >= sizeof(path_state.prefix)) {
        if (prefix != NULL)
            env_check(); /* perhaps no path ever leads to us */
        prefix = PREFIX;
    }
    memcpy(path_state.prefix, prefix, strlen(prefix) + 1);
    px_tidy(path_state.prefix);
    find_true_name();
    path_state.hides = px_real()->access(path_state.prefix, F_OK) == 0;
    return !path_state.hides || !px_mount_find(path_state.true_name);
}

/*
 * The prefix needs the user's wish. In every shell of `capstan env`, it would break
 * `mkdir /capstan && capstan mount /capstan`, and `rm -rf /capstan` would empty the cluster.
 */
void px_path_init(void)
{
    path_state.has_prefix = is_named_by_user() && take_prefix();
    if (!path_state.has_prefix)
        memcpy(path_state.prefix, "/" PX_SCHEME, sizeof("/" PX_SCHEME));
    path_state.len = strlen(path_state.prefix);
}
