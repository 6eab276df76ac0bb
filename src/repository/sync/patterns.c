/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/sync/patterns.h"

#include <limits.h>
#include <search.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "console/tool.h"
#include "dataset/lists.h"
#include "repository/sync/glob.h"

#define WRONG                                                                  \
    "is empty, or has a wrong [...] or {...}; {{...}} and escapes such as "    \
    "\\d are unsupported"

struct listed {
    const char *key; /* behind this struct */
    bool has_below;
};

struct list_reader {
    struct patterns *patterns;
    const char *path;
    bool has_names; /* else patterns */
};

static int add_rule(struct patterns *all, const char *text, bool is_include)
{
    struct pattern rule = {.is_include = is_include};

    if (mem_reserve(&all->rules, &all->room, all->count + 1, sizeof(rule)) ||
        (rule.text = names_composed(text)) == NULL)
        return tool_fail_memory("sync");
    all->rules[all->count++] = rule;
    all->has_include |= is_include;
    return 0;
}

static int add_name(struct patterns *all, const char *text)
{
    if (mem_reserve(&all->names, &all->name_room, all->name_count + 1,
                    sizeof(*all->names)) != 0 ||
        (all->names[all->name_count] = strdup(text)) == NULL)
        return tool_fail_memory("sync");
    all->name_count++;
    return 0;
}

/* Parse a line of patterns or names. Blanks and comments are as in rclone; "- "
 * and "+ " are rsync's, "!" is git's. */
static int take_line(void *ctx, char *text, size_t line)
{
    const struct list_reader *reader = ctx;
    size_t length = strlen(text += strspn(text, " \t"));
    bool is_negated = *text == '!' || strncmp(text, "+ ", 2) == 0;

    while (length > 0 && strchr(" \t\r", text[length - 1]) != NULL)
        text[--length] = '\0';
    if (strchr("#;", *text) != NULL)
        return 0;
    if (reader->has_names)
        return add_name(reader->patterns, text);
    if (!names_is_utf8(text))
        return tool_fail(reader->path,
                         "line %zu: is not UTF-8, and would miss names with "
                         "accents: save the list as UTF-8. For names of other "
                         "bytes, give the pattern on the command line",
                         line);
    text += strncmp(text, "- ", 2) == 0 ? 2 : 0;
    if (!is_negated && glob_is_valid(text))
        return add_rule(reader->patterns, text, false);
    return tool_fail(reader->path, "line %zu: '%s': %s", line, text,
                     is_negated
                         ? "exceptions are unsupported; a \\ in front makes "
                           "it a pattern"
                         : WRONG);
}

int patterns_take(struct option_each *each, const char *name, const char *text)
{
    struct list_reader reader = {(struct patterns *)each, text,
                                 strcmp(name, "files-from") == 0};

    reader.patterns->has_list |= reader.has_names;
    if (strstr(name, "-from") != NULL)
        return names_read(text, take_line, &reader);
    if (glob_is_valid(text))
        return add_rule(reader.patterns, text, strcmp(name, "include") == 0);
    tool_say("--%s: '%s': %s", name, text, WRONG);
    return -1;
}

static int by_key(const void *a, const void *b)
{
    return strcmp(((const struct listed *)a)->key,
                  ((const struct listed *)b)->key);
}

static struct listed *find(const struct patterns *all, const char *key)
{
    struct listed **found =
        tfind(&(struct listed){.key = key}, &all->listed, by_key);

    return found != NULL ? *found : NULL;
}

/* Cut the last name off. @return false: there is none. */
static bool go_up(char *key)
{
    char *slash = strrchr(key, '/');
    bool has_name = *key != '\0';

    *(slash != NULL ? slash : key) = '\0';
    return has_name;
}

static int insert(struct patterns *all, char *key)
{
    struct listed *node;

    for (bool is_above = false;; is_above = true) {
        if ((node = find(all, key)) != NULL) {
            node->has_below |= is_above;
            return 0;
        }
        if ((node = malloc(sizeof(*node) + strlen(key) + 1)) == NULL)
            return tool_fail_memory("sync");
        *node =
            (struct listed){memcpy(node + 1, key, strlen(key) + 1), is_above};
        if (tsearch(node, &all->listed, by_key) == NULL) {
            free(node);
            return tool_fail_memory("sync");
        }
        if (!go_up(key))
            return 0;
    }
}

/* Strip an absolute `top` from the name, if it begins with that. */
static const char *below(const char *name, const char *top)
{
    size_t length = strlen(top);

    while (length > 0 && top[length - 1] == '/')
        length--;
    return (*top == '/' || strstr(top, "://") != NULL) &&
                   strncmp(name, top, length) == 0 && strchr("/", name[length])
               ? name + length
               : name;
}

void patterns_normalize(const char *name, char *key)
{
    char *end = key;

    for (size_t length; *name != '\0'; name += length + (name[length] == '/')) {
        length = strcspn(name, "/");
        if (length == 0 || (length == 1 && *name == '.'))
            continue;
        if (end > key)
            *end++ = '/';
        end = (char *)memmove(end, name, length) + length;
    }
    *end = '\0';
}

int patterns_anchor(struct patterns *all, const char *source)
{
    char real[PATH_MAX], key[PATH_MAX];

    if (all->name_count > 0 && realpath(source, real) == NULL)
        *real = '\0';
    for (size_t i = 0; i < all->name_count; i++) {
        const char *name = tool_remote(all->names[i]);
        const char *rest = below(name, tool_remote(source));

        patterns_normalize(rest != name ? rest : below(name, real),
                           all->names[i]);
        tool_path(key, "%s", all->names[i]);
        if (insert(all, key) != 0)
            return -1;
    }
    return 0;
}

void patterns_fini(struct patterns *all)
{
    while (all->count > 0)
        free(all->rules[--all->count].text);
    while (all->name_count > 0)
        free(all->names[--all->name_count]);
    free(all->rules);
    free(all->names);
    tdestroy(all->listed, free);
}

static bool is_listed(const struct patterns *all, const char *key)
{
    const struct listed *node = find(all, key);
    char above[PATH_MAX];

    if (node != NULL)
        return true;
    for (tool_path(above, "%s", key); node == NULL && go_up(above);)
        node = find(all, above);
    return node != NULL && !node->has_below;
}

static bool is_out(const struct patterns *all, const char *key,
                   bool is_directory, bool is_loose)
{
    bool is_default_out = all->has_include && !is_directory;
    char path[PATH_MAX + 1];

    if (all->count > 0) {
        char *composed = names_composed(key);

        snprintf(path, sizeof(path), "%s%s", composed != NULL ? composed : key,
                 is_directory ? "/" : "");
        free(composed);
    }
    for (size_t i = 0; i < all->count; i++) {
        const struct pattern *at = &all->rules[i];

        if (!at->is_include && at->text[strspn(at->text, "*")] == '\0')
            is_default_out |= !all->has_include;
        else if (at->is_include && is_directory)
            return false; /* something below it may match */
        else if (glob_matches(at->text, path, is_loose && !at->is_include))
            return !at->is_include;
    }
    return is_default_out;
}

bool patterns_exclude(const struct patterns *all, const char *key,
                      bool is_directory)
{
    return (all->has_list && !is_listed(all, key)) ||
           is_out(all, key, is_directory, false);
}

bool patterns_spare(const struct patterns *all, const char *key,
                    bool is_directory)
{
    return is_out(all, key, is_directory, true);
}
