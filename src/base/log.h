/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Log lines on stderr: "capstan[pid] level: what failed, the object, the cause".
 * Those of a service begin with the time, or where stderr goes to journald,
 * with the priority alone: "<4>what failed, ...".
 *
 * The level comes from CAPSTAN_LOG (error, warn, info, debug; default warn).
 * An error is logged once, where it is first decided. "%m" prints errno.
 * Control characters become "?", so no name can forge a line.
 *
 * Threads  any; a line is one write(2), so lines do not mix.
 * Failure  a line that cannot be written is dropped.
 */
#ifndef CAPSTAN_BASE_LOG_H
#define CAPSTAN_BASE_LOG_H

enum log_level { LOG_LEVEL_ERROR, LOG_LEVEL_WARN, LOG_LEVEL_INFO, LOG_LEVEL_DEBUG };

/** Is it the name of a level? */
bool log_is_level(const char *name);

/** @return the level of that name, or -1. */
int log_level_of(const char *name);

/** Replace the level from now on. */
void log_set_level(enum log_level level);

/** Replace the control characters of a user's text by "?". @return the text. */
const char *log_plain(char *text);

/** Is a line of this level printed? */
bool log_enabled(enum log_level level);

/** This program is a service: call it before there are threads. */
void log_as_service(void);

/** Print one line when its level is enabled. errno is left as it was. */
[[gnu::format(printf, 2, 3)]] void log_line(enum log_level level,
                                            const char *format, ...);

#define log_error(...) log_line(LOG_LEVEL_ERROR, __VA_ARGS__)
#define log_warn(...) log_line(LOG_LEVEL_WARN, __VA_ARGS__)
#define log_info(...) log_line(LOG_LEVEL_INFO, __VA_ARGS__)
#define log_debug(...)                                                         \
    do {                                                                       \
        if (log_enabled(LOG_LEVEL_DEBUG))                                      \
            log_line(LOG_LEVEL_DEBUG, __VA_ARGS__);                            \
    } while (0)

#endif
