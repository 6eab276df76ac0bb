/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/log_relay.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#define LINE_ROOM 2048

/* A line of base/log.h names its level. */
static void send_line(const struct log_relay *relay, const char *line)
{
    char level[8] = "";
    int start = 0;

    sscanf(line, "capstan[%*d] %7[a-z]: %n", level, &start);
    syslog(strcmp(level, "debug") == 0  ? LOG_DEBUG
           : strcmp(level, "info") == 0 ? LOG_INFO
           : strcmp(level, "warn") == 0 ? LOG_WARNING
                                        : LOG_ERR,
           "%s: %.*s", relay->point, (int)strcspn(line + start, "\n"),
           line + start);
}

static void *run(void *ctx)
{
    struct log_relay *relay = ctx;
    char line[LINE_ROOM];

    openlog("capstan-fuse", LOG_PID, LOG_DAEMON);
    while (fgets(line, sizeof(line), relay->lines) != NULL)
        send_line(relay, line);
    return NULL;
}

int log_relay_start(struct log_relay *relay, const char *point)
{
    int ends[2], rc;

    if (pipe2(ends, O_CLOEXEC) != 0)
        return -errno;
    relay->point = point;
    relay->lines = fdopen(ends[0], "r");
    rc = relay->lines != NULL
             ? -pthread_create(&relay->thread, NULL, run, relay)
             : -ENOMEM;
    if (rc == 0) {
        fcntl(ends[1], F_SETFL, O_NONBLOCK);
        dup2(ends[1], STDERR_FILENO);
    } else if (relay->lines != NULL) {
        fclose(relay->lines);
        relay->lines = NULL;
    } else {
        close(ends[0]);
    }
    close(ends[1]);
    return rc;
}

void log_relay_stop(struct log_relay *relay)
{
    struct timespec until;

    if (relay->lines == NULL)
        return;
    dup2(STDOUT_FILENO, STDERR_FILENO);
    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec++;
    if (pthread_timedjoin_np(relay->thread, NULL, &until) == 0)
        fclose(relay->lines);
}
