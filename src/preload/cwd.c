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
 * The kernel's working directory is *parked* meanwhile, in /proc's directory of a
 * thread that has ended. Calls that we do not see, such as a static program's,
 * then fail with ESRCH instead of acting on the directory that the program has
 * left. A removed directory would not do: its ".." still leads somewhere.
 *
 * Possible failure modes are: no /proc, or no thread; a directory that was
 * removed (-ENOENT); a cluster that does not answer: the last known name is returned.
 */
#include "preload/preload.h"

#include "base/clock.h"
#include "base/env.h"
#include "base/text.h"
#include "base/thread.h"
#include "preload/real.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define VARIABLE "CAPSTAN_CWD"
#define FRESH_NS (10 * NS_PER_MS) /* a name is told again without a look */
#define PARK_NAP_NS 20000
#define PARK_NAPS_MAX 100000

static struct {
    uint64_t ino;                /* 0: the kernel's counts */
    char pass[CAPSTAN_PASS_MAX]; /* for servers, after exec */
    char name[PX_PATH_MAX];      /* with the prefix */
    uint64_t known_ns;           /* when the name was true; 0: it may not be */
    bool has_child_left;         /* a child of vfork has changed its own */
    char variable[sizeof(VARIABLE) + 20 + CAPSTAN_PASS_MAX + PX_PATH_MAX];
} cwd;

static bool is_parked(void)
{
    int saved_errno = errno;
    bool is = px_real()->access(".", F_OK) != 0 && errno == ESRCH;

    errno = saved_errno;
    return is;
}

/* Threads share the working directory. @param rc_out  an int. */
static void *enter_own_directory(void *rc_out)
{
    char link[64] = "", path[80];
    ssize_t len =
        px_real()->readlink("/proc/thread-self", link, sizeof(link) - 1);

    if (len > 0)
        TEXT_JOIN(path, "/proc", strrchr(link, '/'));
    *(int *)rc_out = len > 0 && px_real()->chdir(path) == 0 ? 0 : -errno;
    return NULL;
}

static int park(void)
{
    pthread_t thread;
    int rc, result = 0;

    if (is_parked())
        return 0;
    if ((rc = thread_start(&thread, enter_own_directory, &result)) != 0)
        return rc;
    pthread_join(thread, NULL);
    /* The kernel forgets a thread a moment after its end. */
    for (int i = 0; result == 0 && i < PARK_NAPS_MAX && !is_parked(); i++)
        thread_sleep(PARK_NAP_NS);
    return result == -ENOENT
               ? (int)px_needs_mount("working directories without /proc",
                                     -EOPNOTSUPP)
               : result;
}

uint64_t px_cwd(void)
{
    return cwd.ino != 0 && cwd.has_child_left && !is_parked() ? 0 : cwd.ino;
}

void px_cwd_renamed(void)
{
    cwd.known_ns = 0;
}

static void write_variable(void)
{
    TEXT_JOIN(cwd.variable, VARIABLE "=", TEXT_NUMBER(cwd.ino, 16), ".",
              cwd.pass, ":", cwd.name);
}

static void set(uint64_t ino, const char *pass, const char *name)
{
    snprintf(cwd.pass, sizeof(cwd.pass), "%s", pass);
    memcpy(cwd.name, name, strlen(name) + 1);
    cwd.known_ns = 0;
    cwd.ino = ino;
    write_variable();
}

static long enter(uint64_t ino, const char *pass, const char *name)
{
    int rc = park();

    if (rc == 0)
        set(ino, pass, name);
    return rc;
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
    if (cwd.ino != 0 && px_is_borrowed())
        cwd.has_child_left = true;
    else
        cwd.ino = 0;
    return 0;
}

char *px_cwd_variable(void)
{
    return px_cwd() != 0 ? cwd.variable : NULL;
}

/* A program without the library may have changed the directory, and kept the variable. */
void px_cwd_init(void)
{
    const char *text = env_text(ENV_CWD);
    char pass[CAPSTAN_PASS_MAX] = "";
    unsigned long long ino = 0;
    const char *name = text != NULL ? strchr(text, ':') : NULL;

    if (name != NULL && strlen(name) < sizeof(cwd.name) &&
        sscanf(text, "%llx.%95[0-9a-f]", &ino, pass) >= 1 && ino != 0 &&
        is_parked())
        set(ino, pass, name + 1);
    if (text != NULL)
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

    if (*way->path == '/' || (way->is_ours && way->dir == CAPSTAN_ROOT))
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
    return rc != 0 ? rc : enter(stat.ino, pass, name);
}

PX_EXPORT int chdir(const char *path)
{
    int saved_errno = errno;
    struct px_way way;
    long rc;

    px_begin(&way, AT_FDCWD, path, PX_FOLLOW | PX_DIRECTORY);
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
    return rc != 0 ? rc : enter(open->ino, open->pass, open->name);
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
