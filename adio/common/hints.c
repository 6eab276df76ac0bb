/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Hints, by one table: key, kind, field, and the range of a number.
 *
 * A value is parsed by its kind, checked, and only then stored. The order of
 * precedence when a file is opened is ROMIO's (adio/common/system_hints.c there):
 * the MPI_Info, the hints file, the defaults.
 *
 * Possible failure modes are: a capstan_ key that does not exist, a value that is
 * not allowed, a line of the hints file that is none, a file that cannot be read.
 * None is an error, for a hint is only that; each is warned of once, by rank 0 of
 * the job. Unknown keys of others are ignored (MPI-3.1, 9).
 */
#include "adio/common/hints.h"

#include "base/env.h"
#include "base/log.h"
#include "base/textfile.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum hint_kind {
    KIND_U32,
    KIND_TOGGLE,
    KIND_BOOL,
    KIND_HOSTS,
    KIND_STRATEGY,
    KIND_BEHIND,
};

struct hint {
    const char *key;
    enum hint_kind kind;
    size_t at; /* in struct adio_hints */
    uint32_t least;
    uint32_t most;
};

/* X(key, field, kind, least, most) */
#define HINT_TABLE(X)                                                          \
    X(cb_nodes, cb_nodes, U32, 1, 1u << 24)                                    \
    X(cb_buffer_size, cb_buffer_size, U32, 4096, 1u << 30)                     \
    X(cb_config_list, cb_config_list, HOSTS, 0, 0)                             \
    X(romio_cb_read, cb_read, TOGGLE, 0, 0)                                    \
    X(romio_cb_write, cb_write, TOGGLE, 0, 0)                                  \
    X(romio_ds_read, ds_read, TOGGLE, 0, 0)                                    \
    X(romio_no_indep_rw, no_indep_rw, BOOL, 0, 0)                              \
    X(striping_unit, striping_unit, U32, 4096, 1u << 30)                       \
    X(striping_factor, striping_factor, U32, 1, 1u << 16)                      \
    X(capstan_strategy, strategy, STRATEGY, 0, 0)                              \
    X(capstan_report, is_reporting, BOOL, 0, 0)                                \
    X(capstan_commit, is_committing, BOOL, 0, 0)                               \
    X(capstan_unseal, is_unsealing, BOOL, 0, 0)                                \
    X(capstan_write_behind, write_behind, BEHIND, 0, 0)

static const struct hint table[] = {
#define X(key, field, kind, least, most)                                       \
    {#key, KIND_##kind, offsetof(struct adio_hints, field), least, most},
    HINT_TABLE(X)
#undef X
};

#define NHINTS (sizeof(table) / sizeof(table[0]))

static const char *const toggle_names[] = {
    [ADIO_AUTOMATIC] = "automatic",
    [ADIO_ENABLE] = "enable",
    [ADIO_DISABLE] = "disable",
};

static const char *const bool_names[] = {"false", "true"};

static const char *const behind_names[] = {
    [ADIO_BEHIND_NEVER] = "false",
    [ADIO_BEHIND_UNSHARED] = "true",
    [ADIO_BEHIND_UNTIL_SYNC] = "until_sync",
};

static const char *const strategy_names[] = {
    [ADIO_STRATEGY_AUTOMATIC] = "automatic",
    [ADIO_STRATEGY_SHARE] = "share",
    [ADIO_STRATEGY_DIRECT] = "direct",
    [ADIO_STRATEGY_TWO_PHASE] = "two_phase",
    [ADIO_STRATEGY_INDEPENDENT] = "independent",
};

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

void hints_init(struct adio_hints *hints)
{
    *hints = (struct adio_hints){
        .cb_buffer_size = 16u << 20,
        .is_reporting = env_switch(ENV_REPORT, false),
        .is_traced = env_text(ENV_TRACE) != NULL,
    };
}

static bool is_count(const char *text, size_t length)
{
    return (length == 1 && *text == '*') ||
           (length > 0 && strspn(text, "0123456789") >= length);
}

/* A word of cb_config_list: "host", "host:2" or "host:*"; "*" is any host. */
struct host_word {
    const char *text;
    size_t length;
    size_t name_length;
};

/* Commas or spaces lie between words. @return false: the list has ended. */
static bool next_host(const char **list_inout, struct host_word *out)
{
    out->text = *list_inout + strspn(*list_inout, ", \t");
    out->length = strcspn(out->text, ", \t");
    out->name_length = strcspn(out->text, ":, \t");
    *list_inout = out->text + out->length;
    return out->length > 0;
}

static bool are_hosts(const char *list)
{
    for (struct host_word word; next_host(&list, &word);) {
        size_t name = word.name_length;

        if (name == 0 ||
            (name < word.length &&
             !is_count(word.text + name + 1, word.length - name - 1)))
            return false;
    }
    return true;
}

/* ROMIO compares whole names. A first label matches too, because names come
 * with and without their domain. */
static bool names_host(const struct host_word *word, const char *host)
{
    size_t length = word->name_length;

    if (length == 1 && *word->text == '*')
        return true;
    return strncmp(word->text, host, length) == 0 &&
           (host[length] == '\0' || host[length] == '.');
}

int hints_host_limit(const char *list, const char *host, int ranks)
{
    struct host_word word;
    long n = ranks; /* of an empty list */

    for (; next_host(&list, &word); n = 0) {
        const char *count = word.text + word.name_length;

        if (!names_host(&word, host))
            continue;
        n = *count != ':'     ? 1
            : count[1] == '*' ? ranks
                              : strtol(count + 1, NULL, 10);
        break;
    }
    return n < 0 ? 0 : n < ranks ? (int)n : ranks;
}

static bool store(const struct hint *hint, void *field, const char *value)
{
    int found;

    switch (hint->kind) {
    case KIND_U32:
        return env_parse_number(value, hint->least, hint->most, field);
    case KIND_TOGGLE:
        found = env_parse_word(toggle_names, COUNT(toggle_names), value);
        if (found >= 0)
            *(enum adio_toggle *)field = (enum adio_toggle)found;
        return found >= 0;
    case KIND_BOOL:
        found = env_parse_word(bool_names, COUNT(bool_names), value);
        if (found >= 0)
            *(bool *)field = found == 1;
        return found >= 0;
    case KIND_STRATEGY:
        found = env_parse_word(strategy_names, COUNT(strategy_names), value);
        if (found >= 0)
            *(enum adio_strategy *)field = (enum adio_strategy)found;
        return found >= 0;
    case KIND_BEHIND:
        found = env_parse_word(behind_names, COUNT(behind_names), value);
        if (found >= 0)
            *(enum adio_behind *)field = (enum adio_behind)found;
        return found >= 0;
    case KIND_HOSTS:
        if (strlen(value) >= HINT_VALUE_MAX || !are_hosts(value))
            return false;
        memcpy(field, value, strlen(value) + 1);
        return true;
    }
    return false;
}

static bool has_prefix(const char *key, const char *prefix)
{
    return strncmp(key, prefix, strlen(prefix)) == 0;
}

/* @return NHINTS: none of ours. */
static size_t find(const char *key)
{
    size_t i = 0;

    while (i < NHINTS && strcmp(table[i].key, key) != 0)
        i++;
    return i;
}

enum hint_verdict hints_set(struct adio_hints *hints, const char *key,
                            const char *value)
{
    size_t i = find(key);

    if (i < NHINTS)
        return store(&table[i], (char *)hints + table[i].at, value)
                   ? HINT_TAKEN
                   : HINT_BAD_VALUE;
    /* What get_info reports of the last collective may come back with it. */
    if (has_prefix(key, "capstan_last_") || has_prefix(key, "capstan_total_") ||
        strcmp(key, "capstan_driver") == 0)
        return HINT_FOREIGN;
    return has_prefix(key, "capstan_") ? HINT_UNKNOWN : HINT_FOREIGN;
}

/* Note a key. @return false: noted before, or no room to note any more. */
static bool is_first_time(struct hint_warned *warned, const char *key)
{
    for (unsigned i = 0; i < warned->nkeys; i++)
        if (strncmp(warned->keys[i], key, HINT_KEY_MAX - 1) == 0)
            return false;
    if (warned->nkeys == HINT_WARNED_MAX)
        return false;
    snprintf(warned->keys[warned->nkeys++], HINT_KEY_MAX, "%s", key);
    return true;
}

/* Warn once; other ranks than the job's first only log it as information. */
static void tell(struct hint_warned *warned, const char *key,
                 const char *format, ...)
{
    char text[512];
    va_list args;

    if (!is_first_time(warned, key))
        return;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    log_line(env_is_speaker() ? LOG_LEVEL_WARN : LOG_LEVEL_INFO, "%s", text);
}

/* "a, b or c" */
static void join(const char *const *words, size_t nwords, char *text,
                 size_t size)
{
    size_t used = 0;

    for (size_t i = 0; i < nwords && used < size; i++)
        used += (size_t)snprintf(text + used, size - used, "%s%s",
                                 i == 0            ? ""
                                 : i == nwords - 1 ? " or "
                                                   : ", ",
                                 words[i]);
}

/* What a value of this hint has to be. */
static void describe(const struct hint *hint, char *text, size_t size)
{
    switch (hint->kind) {
    case KIND_U32:
        snprintf(text, size, "a number from %u to %u", hint->least,
                 hint->most);
        break;
    case KIND_TOGGLE:
        join(toggle_names, COUNT(toggle_names), text, size);
        break;
    case KIND_BOOL:
        join(bool_names, COUNT(bool_names), text, size);
        break;
    case KIND_STRATEGY:
        join(strategy_names, COUNT(strategy_names), text, size);
        break;
    case KIND_BEHIND:
        join(behind_names, COUNT(behind_names), text, size);
        break;
    case KIND_HOSTS:
        snprintf(text, size, "a list of host:number, shorter than %d bytes",
                 HINT_VALUE_MAX);
        break;
    }
}

void hints_take(struct adio_hints *hints, const char *key, const char *value,
                struct hint_warned *warned)
{
    enum hint_verdict verdict = hints_set(hints, key, value);
    char wanted[128];

    if (verdict == HINT_UNKNOWN)
        tell(warned, key, "hint %s: no such hint, ignored", key);
    if (verdict != HINT_BAD_VALUE)
        return;
    describe(&table[find(key)], wanted, sizeof(wanted));
    tell(warned, key, "hint %s=%s: not %s, ignored", key, value, wanted);
}

void hints_settle(struct adio_hints *hints)
{
    if (hints->no_indep_rw && hints->cb_read == ADIO_DISABLE)
        hints->cb_read = ADIO_ENABLE;
    if (hints->no_indep_rw && hints->cb_write == ADIO_DISABLE)
        hints->cb_write = ADIO_ENABLE;
}

/* Cut a line into key and value. @return false: it has something, but not these
 * two. Both are NULL of a line that has nothing. */
static bool cut_line(char *line, char **key_out, char **value_out)
{
    char *words;

    line[strcspn(line, "#")] = '\0';
    *key_out = strtok_r(line, " \t", &words);
    *value_out = *key_out == NULL ? NULL : strtok_r(NULL, " \t", &words);
    if (*key_out == NULL)
        return true;
    return *value_out != NULL && strtok_r(NULL, " \t", &words) == NULL &&
           strpbrk(*key_out, "=:") == NULL;
}

/* End a line at its LF, CR LF or CR. @return the next one, or NULL. */
static char *end_line(char *line)
{
    char *end = strpbrk(line, "\r\n");
    size_t length;

    if (end == NULL)
        return NULL;
    length = end[0] == '\r' && end[1] == '\n' ? 2 : 1;
    *end = '\0';
    return end + length;
}

void hints_take_text(struct adio_hints *hints, const char *path, char *text,
                     struct hint_warned *warned)
{
    bool is_told[NHINTS + 1] = {false};
    char place[HINT_KEY_MAX];
    unsigned number = 1;
    char *next;

    for (char *line = text; line != NULL; line = next, number++) {
        char *key, *value;

        next = end_line(line);
        if (!cut_line(line, &key, &value)) {
            snprintf(place, sizeof(place), "line %u", number);
            tell(warned, place,
                 "hints file %s, line %u: not a key and a value, ignored",
                 path, number);
        } else if (key != NULL && !is_told[find(key)]) {
            hints_take(hints, key, value, warned);
            is_told[find(key)] = find(key) < NHINTS;
        }
    }
    /* Only the program can promise that it syncs. */
    if (hints->write_behind == ADIO_BEHIND_UNTIL_SYNC)
        hints->write_behind = ADIO_BEHIND_UNSHARED;
}

/* @return whether the file could be opened. */
static bool take_file(struct adio_hints *hints, const char *path,
                      struct hint_warned *warned)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    char *text = NULL;

    if (fd < 0)
        return false;
    if (textfile_load(fd, HINT_FILE_MAX, &text) >= 0)
        hints_take_text(hints, path, text, warned);
    else
        tell(warned, path, "hints file %s: %s, ignored", path,
             errno == EILSEQ ? "not a text" : strerror(errno));
    free(text);
    close(fd);
    return true;
}

void hints_take_file(struct adio_hints *hints, const char *system_file,
                     struct hint_warned *warned)
{
    const char *path = getenv("ROMIO_HINTS");

    if (path != NULL) {
        if (take_file(hints, path, warned))
            return;
        tell(warned, "ROMIO_HINTS", "hints file %s (ROMIO_HINTS): %s", path,
             strerror(errno));
    }
    if (!take_file(hints, system_file, warned) && errno != ENOENT)
        tell(warned, system_file, "hints file %s: %s", system_file,
             strerror(errno));
}

size_t hints_count(void)
{
    return NHINTS;
}

const char *hints_key(size_t i)
{
    return table[i].key;
}

bool hints_print(const struct adio_hints *hints, size_t i, char *value)
{
    const void *field = (const char *)hints + table[i].at;
    const char *text = "";
    uint32_t number;

    switch (table[i].kind) {
    case KIND_U32:
        number = *(const uint32_t *)field;
        snprintf(value, HINT_VALUE_MAX, "%u", number);
        return number != 0;
    case KIND_TOGGLE:
        text = toggle_names[*(const enum adio_toggle *)field];
        break;
    case KIND_BOOL:
        text = bool_names[*(const bool *)field];
        break;
    case KIND_STRATEGY:
        text = strategy_names[*(const enum adio_strategy *)field];
        break;
    case KIND_BEHIND:
        text = behind_names[*(const enum adio_behind *)field];
        break;
    case KIND_HOSTS:
        text = field;
        break;
    }
    snprintf(value, HINT_VALUE_MAX, "%s", text);
    return *value != '\0';
}

const char *hints_strategy_name(enum adio_strategy strategy)
{
    return strategy_names[strategy];
}
