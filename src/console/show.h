/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names, attributes and times, for people and for scripts.
 *
 * Units    seconds; times count from 1970.
 * Threads  one.
 * Failure  none here; ferror(stdout) tells at the end.
 */
#ifndef CAPSTAN_CONSOLE_SHOW_H
#define CAPSTAN_CONSOLE_SHOW_H

#include <capstan/namespace.h>

#include "base/format.h"
#include "base/log.h"
#include "console/json.h"

#define SHOW_NEVER UINT32_MAX /* a duration without end */

/** "file", "directory", ... */
const char *show_type(enum capstan_type type);

/** As ls -l has it: "drwxr-xr-x". @param text  11 bytes. */
void show_mode(char *text, const struct capstan_stat *stat_buf);

/** A name or a server's text for a report, with "?" for its control characters. */
#define SHOW_PLAIN(text) log_plain(FORMATTED("%s", text))

/** Print a name in a listing, with "?" for a line break. On a terminal, all control
 *  characters become "?". */
void show_name(const char *name, bool is_tty);

/** Format a time as "2026-03-01 12:00:00 UTC", or a duration as "30m" or
 *  "never". @return text, 32 bytes. */
const char *show_date(uint64_t time, char *text);
const char *show_duration(uint64_t seconds, char *text);

/** All attributes, as an object. */
void show_json(struct json *json, const char *path,
               const struct capstan_stat *stat_buf);

/** The same in an object that is open. */
void show_json_members(struct json *json, const char *path, const struct capstan_stat *stat_buf);

#endif
