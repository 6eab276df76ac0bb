/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Matches paths with rclone's patterns: `*` and `?` within a name, `**` across
 * names, `[a-z]`, `{a,b}`, and a backslash to quote. A pattern matches the end
 * of a path, in whole names, or with a slash in front the whole path. With a
 * slash at its end it matches only directories. What matches a directory
 * matches all below it.
 *
 * Units    characters of UTF-8; any other byte is a character of its own.
 * Threads  any; no state.
 * Failure  none.
 */
#ifndef CAPSTAN_REPOSITORY_SYNC_GLOB_H
#define CAPSTAN_REPOSITORY_SYNC_GLOB_H

/** True if the pattern is well formed: not empty, brackets and braces closed,
 *  and none of rclone's regular expressions, {{.*}} and \d. */
bool glob_is_valid(const char *pattern);

/** True if the pattern matches the path.
 *  @param path  at most PATH_MAX bytes; a directory's ends in a slash.
 *  @param is_loose  `**` and the slash behind it may match nothing, as in
 *  git. */
bool glob_matches(const char *pattern, const char *path, bool is_loose);

#endif
