/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds, makes and locks the root directory of a cluster of `capstan up`, and
 * makes its secret and its targets' directories.
 */
#include "admin/deploy/deploy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/deploy/slurm.h"
#include "base/env.h"
#include "base/err.h"
#include "base/format.h"
#include "base/own_cluster.h"
#include "base/thread.h"
#include "console/tool.h"

#define ROOT_LEN_MAX (PATH_MAX - 64) /* what is below it still fits */

/* Set the default root of a Slurm job's attempt, on each host's disk.
 * @return false: this is no job. */
static bool job_root(char *root, uint32_t attempt)
{
    if (own_cluster_job() == NULL)
        return false;
    tool_path(root, "/tmp/capstan-job-%s%s%.0u", own_cluster_job(),
              attempt > 0 ? "." : "", attempt);
    return true;
}

bool deploy_is_of_job(const char *option)
{
    const char *named = option != NULL ? option : env_text(ENV_ROOT);
    char first[PATH_MAX];

    return job_root(first, 0) && (named == NULL || strcmp(named, first) == 0);
}

static bool default_root(char *root)
{
    const char *home = getenv("HOME");

    if (job_root(root, slurm_attempt()))
        return true;
    if (home == NULL || *home == '\0')
        return false;
    tool_path(root, "%s/.capstan/local", home);
    return true;
}

int deploy_root_spell(const char *option, char *root)
{
    char given[PATH_MAX], cwd[PATH_MAX] = "";

    if (option == NULL)
        option = env_text(ENV_ROOT);
    if (option != NULL) {
        tool_path(given, "%s", option);
    } else if (!default_root(given)) {
        return tool_fail("--root", "not given, and HOME is not set");
    }
    if (given[0] != '/' && getcwd(cwd, sizeof(cwd)) == NULL)
        cwd[0] = '\0';
    tool_path(root, "%s%s%s", cwd, given[0] != '/' ? "/" : "", given);
    for (const char *c = root; *c != '\0'; c++)
        if ((unsigned char)*c < ' ' || strlen(root) > ROOT_LEN_MAX)
            return tool_fail("--root", "too long, or holds control characters");
    return 0;
}

int deploy_root(const char *option, char *root)
{
    char spelled[PATH_MAX];

    if (deploy_root_spell(option, spelled) != 0)
        return -1;
    if (realpath(spelled, root) == NULL)
        tool_path(root, "%s", spelled);
    if (strlen(root) <= ROOT_LEN_MAX)
        return 0;
    return tool_fail("--root", "too long, where its symlinks lead");
}

static int make_directory(const char *path)
{
    struct stat stat_buf;

    if (mkdir(path, 0777) == 0 ||
        (errno == EEXIST && stat(path, &stat_buf) == 0 &&
         S_ISDIR(stat_buf.st_mode)))
        return 0;
    return tool_fail(path, "cannot make directory: %m");
}

int deploy_directory_make(const char *name)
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

int deploy_root_make(char *root)
{
    char path[PATH_MAX];

    tool_path(path, "%s", root);
    return deploy_directory_make(path) == 0 ? deploy_root(path, root) : -1;
}

int deploy_root_check(const char *root)
{
    struct stat above, own;

    if (stat(FORMATTED("%s/..", root), &above) != 0 || stat(root, &own) != 0)
        return tool_fail(root, "%m");
    if (own.st_uid == geteuid() || !(above.st_mode & S_IWOTH))
        return 0;
    return tool_fail(root, "belongs to another user; choose another --root");
}

static int lock_file(const char *root, const char *path, uint64_t wait_sec)
{
    uint64_t deadline_ns = tool_now_ns() + wait_sec * 1000000000u;
    struct stat held, named;
    int fd;

    do {
        fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0666);
        if (fd < 0)
            return tool_fail(path, "%m");
        /* A purge may have removed the file that we now hold. */
        if (flock(fd, LOCK_EX | LOCK_NB) == 0 && fstat(fd, &held) == 0 &&
            stat(path, &named) == 0 && held.st_ino == named.st_ino)
            return fd;
        close(fd);
        thread_sleep(20 * NS_PER_MS);
    } while (tool_now_ns() < deadline_ns && !tool_interrupted());
    return tool_fail(root, "another `capstan up` or `down` is at work here");
}

int deploy_lock(const char *root, uint64_t wait_sec)
{
    return lock_file(root, FORMATTED("%s/lock", root), wait_sec);
}

int deploy_lock_part(const char *root, unsigned first, uint64_t wait_sec)
{
    return lock_file(root, FORMATTED("%s/s%u.lock", root, first), wait_sec);
}

bool deploy_is_locked(const char *root)
{
    bool is_locked;
    int fd;

    fd = open(FORMATTED("%s/lock", root), O_RDWR | O_CLOEXEC);
    if (fd < 0)
        return false;
    is_locked = flock(fd, LOCK_EX | LOCK_NB) != 0;
    close(fd);
    return is_locked;
}

unsigned deploy_count(const struct deploy_shape *shape)
{
    unsigned n = 0;

    for (unsigned server = 1; server <= shape->servers; server++)
        n += deploy_has(shape, server);
    return n;
}

int deploy_secret_make(const char *root)
{
    char path[PATH_MAX];
    int rc;

    tool_path(path, "%s/secret", root);
    rc = auth_secret_make(path);
    if (rc == 0 || rc == -EEXIST)
        return 0;
    return tool_fail(path, "cannot make it: %s", err_text(rc));
}

int deploy_directories_make(const char *root, unsigned first, unsigned servers,
                            unsigned targets)
{
    for (unsigned server = first; server < first + servers; server++) {
        if (make_directory(FORMATTED("%s/s%u", root, server)) != 0)
            return -1;
        for (unsigned target = 1; target <= targets; target++) {
            if (make_directory(FORMATTED("%s/s%u/t%u", root, server, target)) !=
                0)
                return -1;
        }
    }
    return 0;
}
