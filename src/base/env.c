/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A process that has warned leaves a mark in its environment, so that programs
 * it starts (servers, the daemon of a mount) do not say the same again.
 *
 * Possible failure modes are: several libraries of a process have a copy of
 * this file each: the mark keeps the second one quiet, unless the process has
 * threads already, when the environment must not change.
 */
#include "base/env.h"

#include "base/log.h"
#include "base/thread.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#define OURS "CAPSTAN_"
#define TESTS OURS "TEST_" /* any name: the tests' own */
#define MARK OURS "TOLD"
#define NEAR                                                                   \
    2 /* letters that a typing error gets wrong, and no more than a third */
#define LETTERS_MAX 64

enum env_kind {
    KIND_TEXT,
    KIND_BELOW,
    KIND_NUMBER,
    KIND_SWITCH,
    KIND_LEVEL,
    KIND_SET,
    KIND_SITE,
};

static const struct {
    const char *name;
    enum env_kind kind;
    uint32_t least, most;
} table[] = {
#define X(name, kind, least, most)                                             \
    [ENV_##name] = {OURS #name, KIND_##kind, least, most},
    ENV_TABLE(X)
#undef X
};

#define NVARS (sizeof(table) / sizeof(table[0]))

const char *env_text(enum env_var var)
{
    const char *text = getenv(table[var].name);

    return text != NULL && *text != '\0' ? text : NULL;
}

bool env_is_set(enum env_var var)
{
    return getenv(table[var].name) != NULL;
}

bool env_parse_number(const char *text, uint32_t least, uint32_t most,
                      uint32_t *number_out)
{
    unsigned long long number;
    char *end;

    text += strspn(text, " ");
    if (*text < '0' || *text > '9')
        return false;
    errno = 0;
    number = strtoull(text, &end, 10);
    end += strspn(end, " ");
    if (errno != 0 || *end != '\0' || number < least || number > most)
        return false;
    *number_out = (uint32_t)number;
    return true;
}

int env_parse_word(const char *const *words, size_t nwords, const char *text)
{
    for (size_t i = 0; i < nwords; i++)
        if (strcasecmp(words[i], text) == 0)
            return (int)i;
    return -1;
}

uint32_t env_number(enum env_var var, uint32_t otherwise)
{
    const char *text = env_text(var);

    if (text != NULL)
        env_parse_number(text, table[var].least, table[var].most, &otherwise);
    return otherwise;
}

bool env_switch(enum env_var var, bool otherwise)
{
    return env_number(var, otherwise) != 0;
}

/*
 * True on rank 0, or without a launcher. The innermost launcher's variable
 * comes first, since a job's script has those of the outer one too.
 */
bool env_is_speaker(void)
{
    static const char *const ranks[] = {"OMPI_COMM_WORLD_RANK", "PMIX_RANK",
                                        "PMI_RANK", "SLURM_PROCID"};

    for (size_t i = 0; i < sizeof(ranks) / sizeof(ranks[0]); i++) {
        const char *rank = getenv(ranks[i]);

        if (rank != NULL)
            return strcmp(rank, "0") == 0;
    }
    return true;
}

/* --- The check --- */

/* Return NULL for a valid value, else a description of the valid ones. */
static const char *find_fault(size_t i, const char *value, char *room,
                              size_t size)
{
    uint32_t number;

    switch (table[i].kind) {
    case KIND_NUMBER:
        snprintf(room, size, "a number from %u to %u", table[i].least,
                 table[i].most);
        return env_parse_number(value, table[i].least, table[i].most, &number)
                   ? NULL
                   : room;
    case KIND_SWITCH:
        return env_parse_number(value, 0, 1, &number) ? NULL : "0 or 1";
    case KIND_LEVEL:
        return log_is_level(value) ? NULL : "error, warn, info or debug";
    case KIND_BELOW:
        return *value == '/' && value[strspn(value, "/.")] != '\0'
                   ? NULL
                   : "an absolute path below /";
    default:
        return NULL;
    }
}

/* Compute the edit distance (Levenshtein 1966) of names below LETTERS_MAX. */
static unsigned distance(const char *a, const char *b)
{
    unsigned row[LETTERS_MAX + 1], n = (unsigned)strlen(b);

    for (unsigned k = 0; k <= n; k++)
        row[k] = k;
    for (unsigned i = 1; a[i - 1] != '\0'; i++) {
        unsigned diagonal = row[0];

        row[0] = i;
        for (unsigned k = 1; k <= n; k++) {
            unsigned best = diagonal + (a[i - 1] != b[k - 1]);

            diagonal = row[k];
            if (row[k] + 1 < best)
                best = row[k] + 1;
            if (row[k - 1] + 1 < best)
                best = row[k - 1] + 1;
            row[k] = best;
        }
    }
    return row[n];
}

/* Suggest a variable that starts with `name` or is close to it, or NULL. */
static const char *find_meant(const char *name)
{
    size_t len = strlen(name), third = (len - strlen(OURS)) / 3;
    unsigned near = third < NEAR ? (unsigned)third : NEAR;

    for (size_t i = 0; i < NVARS && len < LETTERS_MAX && near > 0; i++)
        if (table[i].kind != KIND_SITE &&
            (strncmp(table[i].name, name, len) == 0 ||
             distance(name, table[i].name) <= near))
            return table[i].name;
    return NULL;
}

static bool check_one(const char *name, const char *value)
{
    const char *wanted, *meant;
    char room[64];
    size_t i = 0;

    while (i < NVARS && strcmp(table[i].name, name) != 0)
        i++;
    if (i < NVARS) {
        wanted =
            *value == '\0' ? NULL : find_fault(i, value, room, sizeof(room));
        if (wanted != NULL)
            log_warn("%s=%s: not %s, ignored", name, value, wanted);
        return wanted == NULL;
    }
    if (strncmp(name, TESTS, strlen(TESTS)) == 0)
        return true;
    meant = find_meant(name);
    log_warn("%s: no such variable, ignored%s%s%s", name,
             meant != NULL ? " (did you mean " : "", meant != NULL ? meant : "",
             meant != NULL ? "?)" : "");
    return false;
}

void env_check(void)
{
    static bool is_checked;
    bool is_fine = true;

    if (__atomic_exchange_n(&is_checked, true, __ATOMIC_RELAXED) ||
        getenv(MARK) != NULL || !env_is_speaker())
        return;
    for (char **at = environ; at != NULL && *at != NULL; at++) {
        size_t len = strcspn(*at, "=");
        char name[256];

        if (strncmp(*at, OURS, strlen(OURS)) != 0 || len >= sizeof(name) ||
            (*at)[len] == '\0')
            continue;
        memcpy(name, *at, len);
        name[len] = '\0';
        is_fine &= check_one(name, *at + len + 1);
    }
    if (!is_fine && thread_is_alone())
        setenv(MARK, "1", 1);
}
