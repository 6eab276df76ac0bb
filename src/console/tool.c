/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What the subcommands share. Where a cluster is found: --cluster, --root,
 * $CAPSTAN_CLUSTER, $CAPSTAN_ROOT, then the library's own places.
 */
#include "console/tool.h"

#include "base/env.h"
#include "base/fd.h"
#include "base/format.h"
#include "base/log.h"
#include "base/own_cluster.h"

#include <capstan/tier.h>

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define TOOL_LINE_MAX (4 * PATH_MAX)

static volatile sig_atomic_t interrupted;

/* Print one line, whatever the names in it hold. @param line  what begins it. */
[[gnu::format(printf, 2, 0)]] static void
print_line(char line[static TOOL_LINE_MAX], const char *format, va_list args)
{
    size_t used = strlen(line);

    vsnprintf(line + used, TOOL_LINE_MAX - used, format, args);
    fflush(stdout);
    fprintf(stderr, "capstan: %s\n", log_plain(line));
}

void tool_say(const char *format, ...)
{
    char line[TOOL_LINE_MAX] = "";
    va_list args;

    va_start(args, format);
    print_line(line, format, args);
    va_end(args);
}

void tool_error(const char *object, const char *format, ...)
{
    char line[TOOL_LINE_MAX] = "";
    va_list args;

    format_append(line, sizeof(line), "%s: ", object);
    va_start(args, format);
    print_line(line, format, args);
    va_end(args);
}

void tool_session_error(const struct capstan_session *session,
                        const char *object)
{
    const char *text = capstan_session_error(session);

    /* The library names the object where it knows it. */
    if (strstr(text, object) != NULL)
        tool_say("%s", text);
    else
        tool_error(object, "%s", text);
}

/* The file that the command line or CAPSTAN_ROOT names. @return false: none. */
static bool named_file(const struct tool_place *place, char *path)
{
    const char *root = env_text(ENV_ROOT);

    if (place->cluster != NULL)
        tool_path(path, "%s", place->cluster);
    else if (place->root != NULL)
        tool_path(path, "%s/cluster.yaml", place->root);
    else if (env_text(ENV_CLUSTER) == NULL && root != NULL)
        tool_path(path, "%s/cluster.yaml", root);
    else
        return false;
    return true;
}

void tool_cluster_file(const struct tool_place *place, char *path)
{
    if (named_file(place, path))
        return;
    if (env_text(ENV_CLUSTER) != NULL) {
        tool_path(path, "%s", env_text(ENV_CLUSTER));
        return;
    }
    if (!own_cluster_find(path))
        tool_path(path, "/etc/capstan/cluster.yaml");
}

void tool_cluster_file_error(const char *path)
{
    const char *exported = env_text(ENV_CLUSTER);

    if (errno != ENOENT)
        tool_error(path, "%m");
    else
        tool_error(path, "%m%s; " OWN_CLUSTER_REMEDY,
                   exported != NULL && strcmp(path, exported) == 0
                       ? " (CAPSTAN_CLUSTER names it): correct or unset that"
                       : "");
}

int tool_session_open(const struct tool_place *place,
                      struct capstan_session **session_out)
{
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;
    char path[PATH_MAX];

    if (place->cluster != NULL && place->root != NULL)
        return tool_fail_usage("--cluster", "not together with --root");
    if (named_file(place, path))
        options.cluster_file = path;
    options.timeout_ms = (uint32_t)place->timeout_sec * 1000;
    fd_raise_limit();
    if (capstan_session_open(&options, session_out) != 0) {
        tool_say("%s", capstan_open_error());
        return TOOL_FAILED;
    }
    capstan_session_set_stop(*session_out, tool_interrupted);
    if (place->ignores_promises)
        capstan_session_ignore_promises(*session_out);
    return TOOL_OK;
}

struct capstan_session *tool_session_or_exit(const struct tool_place *place)
{
    struct capstan_session *session;
    int rc = tool_session_open(place, &session);

    if (rc != TOOL_OK)
        tool_exit(rc);
    return session;
}

void tool_end_if_unread(void)
{
    struct pollfd out = {.fd = STDOUT_FILENO};

    if (poll(&out, 1, 0) == 1 && (out.revents & POLLERR)) {
        signal(SIGPIPE, SIG_DFL);
        raise(SIGPIPE);
    }
}

void tool_exit(int status)
{
    if (fflush(stdout) != 0 || ferror(stdout)) {
        tool_end_if_unread();
        status = tool_fail_command("standard output", "%m");
    }
    exit(status);
}

const char *tool_remote(const char *path)
{
    static const char prefix[] = "capstan:";
    size_t len = sizeof(prefix) - 1;

    if (strncmp(path, prefix, len) == 0)
        for (path += len; path[0] == '/' && path[1] == '/';)
            path++;
    return *path != '\0' ? path : "/";
}

bool tool_check_absolute(const char *path)
{
    if (strchr(path, '/') != NULL && *tool_remote(path) == '/')
        return true;
    tool_error(*path != '\0' ? path : "a path is empty",
               "give the whole path from the cluster's root, beginning with /");
    return false;
}

static void on_interrupt(int signal)
{
    interrupted = signal;
}

void tool_catch_interrupts(void)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
    /* SA_RESETHAND: someone who asks twice is not kept waiting. */
    struct sigaction before,
        action = {.sa_handler = on_interrupt, .sa_flags = (int)SA_RESETHAND};

    /* One that is ignored stays so: nohup(1) means it. */
    for (size_t i = 0; i < sizeof(signals) / sizeof(signals[0]); i++)
        if (sigaction(signals[i], NULL, &before) == 0 &&
            before.sa_handler != SIG_IGN)
            sigaction(signals[i], &action, NULL);
}

bool tool_interrupted(void)
{
    return interrupted != 0;
}

void tool_end_if_interrupted(void)
{
    if (!tool_interrupted())
        return;
    fflush(NULL);
    raise(interrupted); /* SA_RESETHAND: it kills */
}

uint64_t tool_now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

void tool_path(char *path, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(path, PATH_MAX, format, args);
    va_end(args);
}
