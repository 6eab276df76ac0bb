/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan mount and umount: run capstan-fuse, the daemon of a mount, which does
 * the work and says what goes wrong.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <capstan/namespace.h>

#include "admin/deploy/deploy.h"
#include "base/clock.h"
#include "console/options.h"
#include "tools/commands/commands.h"

#define ARGS_MAX 24
#define CACHE_SEC_MAX 86400
#define TRY_MS 3000 /* to reach the cluster, with --wait */

struct up_options {
    struct tool_place place;
    bool is_foreground;
    bool is_upgrade;
    bool is_close_to_open;
    bool has_pages;
    bool is_lazy;
    bool has_no_locks;
    const char *cache_sec;
    const char *mount_options;
    const char *log;
    uint64_t wait_sec;
};

struct args {
    const char *list[ARGS_MAX];
    size_t count;
};

static void add(struct args *args, const char *name, const char *value)
{
    args->list[args->count++] = name;
    if (value != NULL)
        args->list[args->count++] = value;
}

/* Become the daemon. Returns only when that fails. */
static int become(struct args *args)
{
    char program[PATH_MAX];

    if (deploy_find_program("capstan-fuse", "CAPSTAN_FUSE", "posix", program) !=
        0)
        return TOOL_FAILED;
    args->list[0] = program;
    args->list[args->count] = NULL;
    execv(program, (char **)(uintptr_t)args->list);
    return tool_fail_command(program, "%m");
}

/* The daemon must be named a file that others find too. */
static int true_cluster_file(const struct tool_place *place, char *path)
{
    char named[PATH_MAX];

    if (place->cluster != NULL && place->root != NULL)
        return tool_fail_usage("--cluster", "not together with --root");
    tool_cluster_file(place, named);
    if (realpath(named, path) != NULL)
        return TOOL_OK;
    tool_cluster_file_error(named);
    return TOOL_FAILED;
}

/* True for the errors of a host whose network, name service or servers are late.
 * libfabric has no provider for a card that is down. */
static bool is_late(int rc)
{
    static const int codes[] = {EADDRNOTAVAIL, EAGAIN,   ECONNREFUSED,
                                EHOSTUNREACH,  ENETDOWN, ENETUNREACH,
                                ENODATA,       ENXIO,    ETIMEDOUT};

    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++)
        if (rc == -codes[i])
            return true;
    return false;
}

/* Return when the cluster answers, or the time is over. The daemon reports failures. */
static void await_cluster(const char *cluster, uint64_t wait_sec)
{
    const struct capstan_options options = {cluster, TRY_MS};
    uint64_t until_ns = tool_now_ns() + wait_sec * NS_PER_SEC;

    for (bool is_first = true; tool_now_ns() < until_ns; is_first = false) {
        struct capstan_session *session = NULL;
        struct capstan_stat stat;
        int rc = capstan_session_open(&options, &session);

        if (rc == 0)
            rc = capstan_stat(session, "/", &stat);
        if (is_first && is_late(rc))
            tool_say("%s; waiting up to %llu s",
                     session != NULL ? capstan_session_error(session)
                                     : capstan_open_error(),
                     (unsigned long long)wait_sec);
        capstan_session_close(&session);
        if (!is_late(rc))
            return;
        sleep(1);
    }
}

/* Parse --cache. Like every number of a command, it may end in k or K. */
static bool read_seconds(const char *text, double *seconds_out)
{
    char *end;
    double seconds = strtod(text, &end);
    bool is_plain = end != text && end == text + strspn(text, "0123456789.");

    if (*end == 'k' || *end == 'K') {
        seconds *= 1024;
        end++;
    }
    if (is_plain && *end == '\0' && seconds <= CACHE_SEC_MAX) {
        *seconds_out = seconds;
        return true;
    }
    tool_error("--cache", "'%s' is not a number from 0 to %d", text, CACHE_SEC_MAX);
    return false;
}

static bool is_mount_option(const char *name, size_t length)
{
    static const char *const names[] = {
        "ro",     "rw",   "suid",  "nosuid",  "dev",    "nodev",
        "noexec", "exec", "async", "sync", "dirsync", "noatime"};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (strlen(names[i]) == length && strncmp(names[i], name, length) == 0)
            return true;
    return false;
}

/* libfuse takes further options, which would change the mount's promises. */
static bool check_mount_options(const char *list)
{
    for (;; list += strcspn(list, ",") + 1) {
        size_t length = strcspn(list, ",");

        if (!is_mount_option(list, length)) {
            tool_error("--options", "'%.*s' is not known", (int)length, list);
            return false;
        }
        if (list[length] == '\0')
            return true;
    }
}

int cmd_mount(const struct tool_command *command, int argc, char **argv)
{
    struct up_options wish = {.cache_sec = NULL};
    const struct option_row rows[] = {
        OPT_FLAG('f', "foreground", &wish.is_foreground,
                 "run in the foreground until the unmount"),
        OPT_FLAG(0, "upgrade", &wish.is_upgrade,
                 "give a mount in use a daemon of this release; the mount keeps "
                 "its options"),
        OPT_FLAG(0, "close-to-open", &wish.is_close_to_open,
                 "write behind, as NFS does: others see what was written "
                 "before a close"),
        OPT_TEXT(0, "cache", "SECONDS", &wish.cache_sec,
                 "how long the kernel keeps directories' names, up to 1 (0.1; "
                 "with --close-to-open 1)"),
        OPT_TEXT('o', "options", "LIST", &wish.mount_options,
                 "options of mount(8), with commas: ro, nosuid, noexec, dev, "
                 "sync, their opposites, dirsync and noatime"),
        OPT_FLAG(0, "pages", &wish.has_pages,
                 "no effect: every mount reads through the page cache"),
        OPT_FLAG(
            0, "lazy", &wish.is_lazy,
            "closing a written file does not wait for the device; fsync does"),
        OPT_FLAG(
            0, "no-locks", &wish.has_no_locks,
            "refuse flock and fcntl locks, which otherwise hold across mounts"),
        OPT_TEXT(0, "log", "FILE", &wish.log, "the daemon's log file (syslog)"),
        OPT_SIZE(0, "wait", "SECONDS", &wish.wait_sec, 0, 86400,
                 "wait so long for the network and the servers (0; from fstab "
                 "55)"),
        TOOL_PLACE_OPTIONS(&wish.place),
        OPTIONS_END};
    char cluster[PATH_MAX], timeout[24], cache[24];
    struct args args = {.count = 1};
    double seconds = 0;
    int first = options_or_exit(command, rows, argc, argv), rc;

    if (wish.is_upgrade) {
        if (wish.is_foreground || wish.is_close_to_open ||
            wish.is_lazy || wish.has_no_locks || wish.cache_sec != NULL ||
            wish.mount_options != NULL || wish.log != NULL)
            return tool_fail_usage("--upgrade", "a mount keeps its options");
        add(&args, "--upgrade", NULL);
        add(&args, "--", argv[first]);
        return become(&args);
    }
    if ((wish.cache_sec != NULL && !read_seconds(wish.cache_sec, &seconds)) ||
        (wish.mount_options != NULL && !check_mount_options(wish.mount_options)))
        return TOOL_USAGE;
    rc = true_cluster_file(&wish.place, cluster);
    if (rc != TOOL_OK)
        return rc;
    await_cluster(cluster, wish.wait_sec);
    snprintf(timeout, sizeof(timeout), "%llu",
             (unsigned long long)wish.place.timeout_sec);
    add(&args, "--cluster", cluster);
    add(&args, "--timeout", timeout);
    snprintf(cache, sizeof(cache), "%.6f", seconds);
    if (wish.cache_sec != NULL)
        add(&args, "--cache", cache);
    if (wish.mount_options != NULL)
        add(&args, "--options", wish.mount_options);
    if (wish.log != NULL)
        add(&args, "--log", wish.log);
    if (wish.is_close_to_open)
        add(&args, "--close-to-open", NULL);
    if (wish.is_lazy)
        add(&args, "--lazy", NULL);
    if (wish.has_no_locks)
        add(&args, "--no-locks", NULL);
    if (wish.is_foreground)
        add(&args, "--foreground", NULL);
    add(&args, "--", argv[first]);
    return become(&args);
}

int cmd_umount(const struct tool_command *command, int argc, char **argv)
{
    const struct option_row rows[] = {OPTIONS_END};
    struct args args = {.count = 1};
    int first = options_or_exit(command, rows, argc, argv);

    add(&args, "--umount", NULL);
    add(&args, "--", argv[first]);
    return become(&args);
}
