/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/log.h"

#include "base/env.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define LOG_LINE_MAX 1024

static const char *const names[] = {"error", "warn", "info", "debug"};
static const char priorities[] = {'3', '4', '6', '7'}; /* of sd-daemon(3) */

/* How a line begins. Set before there are threads. */
static enum { STYLE_PROGRAM, STYLE_SERVICE, STYLE_JOURNAL } style;

int log_level_of(const char *name)
{
    return env_parse_word(names, sizeof(names) / sizeof(names[0]), name);
}

bool log_is_level(const char *name)
{
    return log_level_of(name) >= 0;
}

static enum log_level level_from_env(void)
{
    const char *wanted = env_text(ENV_LOG);
    int level = wanted != NULL ? log_level_of(wanted) : -1;

    return level >= 0 ? (enum log_level)level : LOG_LEVEL_WARN;
}

static int enabled = -1; /* read once; a race reads the same value twice */

void log_set_level(enum log_level level)
{
    __atomic_store_n(&enabled, (int)level, __ATOMIC_RELAXED);
}

const char *log_plain(char *text)
{
    for (char *at = text; *at != '\0'; at++)
        if ((unsigned char)*at < ' ' || *at == 0x7f)
            *at = '?';
        else if (*at == '\xc2' && (at[1] & 0xe0) == 0x80) /* U+0080 to U+009F */
            at[0] = at[1] = '?';
    return text;
}

bool log_enabled(enum log_level level)
{
    if (__atomic_load_n(&enabled, __ATOMIC_RELAXED) < 0)
        __atomic_store_n(&enabled, (int)level_from_env(), __ATOMIC_RELAXED);
    return (int)level <= __atomic_load_n(&enabled, __ATOMIC_RELAXED);
}

/* systemd names the journal's socket by device and inode, since programs hand
 * the variable on to others whose stderr is something else. */
static bool is_journal(int fd)
{
    const char *stream = getenv("JOURNAL_STREAM");
    unsigned long long device, inode;
    struct stat at;

    return stream != NULL &&
           sscanf(stream, "%llu:%llu", &device, &inode) == 2 &&
           fstat(fd, &at) == 0 && at.st_dev == device && at.st_ino == inode;
}

void log_as_service(void)
{
    style = is_journal(STDERR_FILENO) ? STYLE_JOURNAL : STYLE_SERVICE;
}

/* "2026-01-31T23:59:59.123+0100 ". @return how long it is. */
static int print_time(char *line, size_t size)
{
    struct timespec now;
    struct tm tm;
    char day[32] = "", zone[8] = "";

    clock_gettime(CLOCK_REALTIME, &now);
    localtime_r(&now.tv_sec, &tm);
    strftime(day, sizeof(day), "%Y-%m-%dT%H:%M:%S", &tm);
    strftime(zone, sizeof(zone), "%z", &tm);
    return snprintf(line, size, "%s.%03ld%s ", day, now.tv_nsec / 1000000,
                    zone);
}

static int print_start(char *line, size_t size, enum log_level level)
{
    int used = 0;

    if (style == STYLE_JOURNAL) /* which adds time, program and process */
        return snprintf(line, size, "<%c>", priorities[level]);
    if (style == STYLE_SERVICE)
        used = print_time(line, size);
    return used + snprintf(line + used, size - (size_t)used,
                           "capstan[%d] %s: ", (int)getpid(), names[level]);
}

void log_line(enum log_level level, const char *format, ...)
{
    char line[LOG_LINE_MAX];
    int saved = errno;
    int used, more;
    ssize_t ignored;
    va_list args;

    if (!log_enabled(level))
        return;
    used = print_start(line, sizeof(line), level);
    errno = saved;
    va_start(args, format);
    more = vsnprintf(line + used, sizeof(line) - used - 1, format, args);
    va_end(args);
    if (more >= 0)
        log_plain(line + used);
    used += more < 0 ? 0 : more;
    if (used > (int)sizeof(line) - 2)
        used = sizeof(line) - 2;
    line[used++] = '\n';
    ignored = write(STDERR_FILENO, line, used);
    (void)ignored;
    errno = saved;
}
