/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Wraps chdir, fchdir and getcwd for a working directory in the cluster.
 *
 * A working directory below the prefix is kept here, by its inode number, since
 * the kernel knows no such directory. Relative paths go on working when it is
 * renamed. Its name is the one that the program gave, until the name is needed:
 * then it is walked component by component, and links are resolved. If it now
 * leads elsewhere, each parent is searched for its child's name.
 *
 * Possible failure modes are: a directory that was removed (-ENOENT); a cluster
 * that does not answer: the last known name is returned.
 */
#include "preload/preload.h"

#include "base/clock.h"
#include "base/env.h"
#include "base/text.h"
#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define VARIABLE "CAPSTAN_CWD"
#define FRESH_NS (10 * NS_PER_MS) /* a name is told again without a look */

static struct {
    uint64_t ino;                /* 0: the kernel's counts */
    char pass[CAPSTAN_PASS_MAX]; /* for servers, after exec */
    char name[PX_PATH_MAX];      /* with the prefix */
    uint64_t known_ns;           /* when the name was true; 0: it may not be */
    pid_t left_by;               /* a child of vfork that has left it; or 0 */
    uint64_t left_began;         /* when it did: its number may come again */
} cwd;

/* Return this process's start time in ticks since boot; 0 if unknown. */
static uint64_t when_begun(void)
{
    char text[1024]; /* a child of vfork must not allocate any */
    int fd =
        px_real()->openat(AT_FDCWD, "/proc/self/stat", O_RDONLY | O_CLOEXEC, 0);
    ssize_t len = fd < 0 ? 0 : px_real()->read(fd, text, sizeof(text) - 1);
    const char *at;

    if (fd >= 0)
        px_real()->close(fd);
    text[len < 0 ? 0 : len] = '\0';
    at = strrchr(text, ')'); /* behind the name: fields 3 to 22 */
    for (int field = 2; at != NULL && field < 22; field++)
        at = strchr(at + 1, ' ');
    return at == NULL ? 0 : strtoull(at, NULL, 10);
}

uint64_t px_cwd(void)
{
    bool has_left = cwd.left_by != 0 && cwd.left_by == getpid() &&
                    cwd.left_began == when_begun();

    return has_left ? 0 : cwd.ino;
}

void px_cwd_renamed(void)
{
    cwd.known_ns = 0;
}

static void set(uint64_t ino, const char *pass, const char *name)
{
    snprintf(cwd.pass, sizeof(cwd.pass), "%s", pass);
    memcpy(cwd.name, name, strlen(name) + 1);
    cwd.known_ns = 0;
    cwd.ino = ino;
}

/*
 * Forget our working directory if the kernel's chdir succeeded. A child of
 * vfork only notes that it has left: it shares its parent's memory, but has a
 * working directory of its own.
 */
static long leave(long rc)
{
    if (rc != 0)
        return rc;
    if (px_is_borrowed()) {
        cwd.left_by = getpid();
        cwd.left_began = when_begun();
    } else {
        cwd.ino = 0;
    }
    return 0;
}

bool px_cwd_tell(char *text, size_t room)
{
    if (px_cwd() == 0)
        return false;
    snprintf(text, room, VARIABLE "=%llx.%s:%s", (unsigned long long)cwd.ino,
             cwd.pass, cwd.name);
    return true;
}

void px_cwd_init(void)
{
    const char *text = env_text(ENV_CWD);
    char pass[CAPSTAN_PASS_MAX] = "";
    unsigned long long ino = 0;
    const char *name = text != NULL ? strchr(text, ':') : NULL;

    if (name != NULL && strlen(name) < sizeof(cwd.name) &&
        sscanf(text, "%llx.%95[0-9a-f]", &ino, pass) >= 1 && ino != 0)
        set(ino, pass, name + 1);
    unsetenv(VARIABLE);
}

void px_cwd_show_pass(struct capstan_session *session)
{
    capstan_pass_take(session, cwd.pass);
}

void px_guess_name(const struct px_way *way, char *name)
{
    struct px_open *open = NULL;
    const char *start = cwd.name;
    char text[2 * PX_PATH_MAX];

    if (*way->path == '/')
        start = px_prefix();
    else if (way->dirfd != AT_FDCWD)
        open = px_get(way->dirfd);
    if (open != NULL)
        start = open->name;
    TEXT_JOIN(text, start, "/", way->path);
    px_tidy(text);
    if (*text == '\0')
        memcpy(text, "/", 2);
    if (*start == '\0' || strlen(text) >= PX_PATH_MAX)
        *text = '\0';
    memcpy(name, text, strlen(text) + 1);
    if (open != NULL)
        px_put(open);
}

long px_cwd_ask(const char **name_out)
{
    uint64_t now = clock_now(clock_real());
    char name[PX_PATH_MAX];
    long rc;

    *name_out = cwd.name;
    if (cwd.known_ns != 0 && now - cwd.known_ns < FRESH_NS)
        return 0;
    memcpy(name, cwd.name, sizeof(name));
    rc = px_true_name(cwd.ino, name);
    if (rc == 0) {
        memcpy(cwd.name, name, sizeof(name));
        cwd.known_ns = now;
    }
    if (rc == -ESTALE || rc == -ENOENT)
        return -ENOENT;
    /* without an answer the last name is better than none */
    return strncmp(cwd.name, px_prefix(), strlen(px_prefix())) == 0 ? 0 : rc;
}

/* Changing the directory. */

static long go_to(struct px_way *way)
{
    struct capstan_session *session;
    struct capstan_stat stat = {.ino = 0};
    char name[PX_PATH_MAX], pass[CAPSTAN_PASS_MAX];
    long rc;

    px_guess_name(way, name);
    rc = px_enter_at(way, &session);
    if (rc != 0)
        return rc;
    rc = capstan_stat(session, way->path, &stat);
    if (rc == 0 && stat.type != CAPSTAN_DIRECTORY)
        rc = -ENOTDIR;
    if (rc == 0)
        rc = capstan_inode_access(session, stat.ino, 1);
    capstan_pass_tell(session, stat.ino, 0, pass);
    px_leave();
    if (rc == 0)
        set(stat.ino, pass, name);
    return rc;
}

PX_EXPORT int chdir(const char *path)
{
    int saved_errno = errno;
    struct px_way way;
    long rc;

    px_begin(&way, AT_FDCWD, path, PX_FOLLOW);
    do
        rc = way.is_ours ? go_to(&way)
                         : leave(px_code(px_real()->chdir(way.path)));
    while (px_leads_on(&way, &rc));
    return (int)px_result(rc, saved_errno);
}

static long go_to_open(struct px_open *open)
{
    struct capstan_session *session;
    long rc = open->is_directory ? px_enter(&session) : -ENOTDIR;

    if (rc != 0)
        return rc;
    rc = capstan_inode_access(session, open->ino, 1);
    px_leave();
    if (rc == 0)
        set(open->ino, open->pass, open->name);
    return rc;
}

PX_EXPORT int fchdir(int fd)
{
    struct px_open *open = px_get(fd);
    int saved_errno = errno;
    long rc;

    if (open == NULL)
        return (int)px_result(leave(px_code(px_real()->fchdir(fd))),
                              saved_errno);
    rc = go_to_open(open);
    px_put(open);
    return (int)px_result(rc, saved_errno);
}

PX_EXPORT char *getcwd(char *buffer, size_t room)
{
    int saved_errno = errno;
    const char *name;
    size_t len;
    long rc;

    if (px_cwd() == 0 || px_is_inside())
        return px_real()->getcwd(buffer, room);
    rc = px_cwd_ask(&name);
    len = strlen(name) + 1;
    if (rc == 0 && buffer != NULL && room < len)
        rc = room == 0 ? -EINVAL : -ERANGE;
    if (px_result(rc, saved_errno) != 0)
        return NULL;
    if (buffer == NULL)
        buffer = malloc(room > len ? room : len);
    return buffer != NULL ? memcpy(buffer, name, len) : NULL;
}
