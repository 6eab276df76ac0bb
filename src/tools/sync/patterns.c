/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A pattern becomes an extended regular expression. It is matched against a
 * file's key, and against a directory's key with a slash behind it.
 */
#include "tools/sync/patterns.h"

#include <errno.h>
#include <limits.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The program's locale is C, so the tail of a UTF-8 character is spelt out. */
#define ONE_CHARACTER "[^/\x80-\xbf][\x80-\xbf]*"

struct pattern {
    const char *text;
    bool is_include;
    bool is_everything;
    regex_t regex;
    struct pattern *next;
};

static void write_literal(FILE *regex, char c)
{
    if (strchr("\\^$.|?*+()[{", c) != NULL)
        fputc('\\', regex);
    fputc(c, regex);
}

/* @param at  the opening bracket. @return the closing one, or NULL. */
static const char *write_class(FILE *regex, const char *at)
{
    bool is_negated = at[1] == '!' || at[1] == '^';
    const char *first = at + 1 + is_negated, *end = first + (*first == ']');

    for (; *end != ']'; end++) {
        if (*end == '\0' || *end == '\\')
            return NULL;
        if (strncmp(end, "[:", 2) == 0 && strstr(end, ":]") != NULL)
            end = strstr(end, ":]") + 1;
    }
    fprintf(regex, "[%s%.*s]", is_negated ? "^" : "", (int)(end - first),
            first);
    return end;
}

/* @return false: a bracket or a brace is not closed, or is one of rclone's
 * with a regular expression in it: {{.*}} or [\d]. */
static bool translate(FILE *regex, const char *at)
{
    unsigned braces = 0;

    at += strncmp(at, "./", 2) == 0;
    fputs(*at == '/' ? "^" : "(^|/)", regex);
    for (at += *at == '/'; *at != '\0'; at++) {
        if (strncmp(at, "**/", 3) == 0) {
            fputs("(.*/)?", regex);
            at += 2;
        } else if (strncmp(at, "**", 2) == 0) {
            fputs(".*", regex);
            at++;
        } else if (*at == '*' || *at == '?') {
            fputs(*at == '*' ? "[^/]*" : ONE_CHARACTER, regex);
        } else if (strncmp(at, "{{", 2) == 0) {
            return false;
        } else if (*at == '[') {
            if ((at = write_class(regex, at)) == NULL)
                return false;
        } else if (*at == '{' || (braces > 0 && strchr(",}", *at) != NULL)) {
            fputc(*at == '{' ? '(' : *at == ',' ? '|' : ')', regex);
            braces = braces + (*at == '{') - (*at == '}');
        } else {
            at += *at == '\\' && at[1] != '\0';
            write_literal(regex, *at);
        }
    }
    fputs(at[-1] == '/' ? "" : "(/|$)", regex);
    return braces == 0;
}

/* @return 0, -EINVAL or -ENOMEM. */
static int compile(struct pattern *pattern)
{
    char *text = NULL;
    size_t size;
    FILE *regex = open_memstream(&text, &size);
    int rc;

    if (regex == NULL)
        return -ENOMEM;
    rc =
        *pattern->text != '\0' && translate(regex, pattern->text) ? 0 : -EINVAL;
    if (fclose(regex) != 0)
        rc = -ENOMEM;
    if (rc == 0 &&
        regcomp(&pattern->regex, text, REG_EXTENDED | REG_NOSUB) != 0)
        rc = -EINVAL;
    free(text);
    return rc;
}

int patterns_take(struct option_each *each, const char *name, const char *text)
{
    struct patterns *patterns = (struct patterns *)each;
    struct pattern *pattern = malloc(sizeof(*pattern)),
                   **end = &patterns->first;
    int rc = -ENOMEM;

    if (pattern != NULL) {
        *pattern =
            (struct pattern){.text = text,
                             .is_include = strcmp(name, "include") == 0,
                             .is_everything = text[strspn(text, "*")] == '\0'};
        rc = compile(pattern);
    }
    if (rc != 0) {
        fprintf(stderr, "capstan: --%s: '%s': %s\n", name, text,
                rc == -ENOMEM ? strerror(ENOMEM)
                              : "is empty, or has a wrong [...] or {...}; "
                                "{{...}} and a \\ in [...] are unsupported");
        free(pattern);
        return -1;
    }
    while (*end != NULL)
        end = &(*end)->next;
    *end = pattern;
    patterns->has_include |= pattern->is_include;
    return 0;
}

void patterns_fini(struct patterns *patterns)
{
    while (patterns->first != NULL) {
        struct pattern *pattern = patterns->first;

        patterns->first = pattern->next;
        regfree(&pattern->regex);
        free(pattern);
    }
    patterns->has_include = false;
}

bool patterns_exclude(const struct patterns *patterns, const char *key,
                      bool is_directory)
{
    bool is_default_out = patterns->has_include && !is_directory;
    char path[PATH_MAX + 1];

    if (patterns->first == NULL)
        return false;
    snprintf(path, sizeof(path), "%s%s", key, is_directory ? "/" : "");
    for (const struct pattern *at = patterns->first; at != NULL;
         at = at->next) {
        if (at->is_everything && !at->is_include)
            is_default_out |= !patterns->has_include;
        else if (at->is_include && is_directory)
            return false; /* something below it may match */
        else if (regexec(&at->regex, path, 0, NULL, 0) == 0)
            return !at->is_include;
    }
    return is_default_out;
}

void patterns_each(const struct patterns *patterns, patterns_each_fn *each,
                   void *ctx)
{
    for (const struct pattern *at = patterns->first; at != NULL; at = at->next)
        each(ctx, at->is_include ? "--include" : "--exclude", at->text);
}
