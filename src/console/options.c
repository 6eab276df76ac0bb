/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Table-driven options. The table becomes getopt_long's arrays, and a row's
 * index comes back as the value of its long option.
 */
#include "console/options.h"

#include <assert.h>
#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ROW_BASE 1000 /* beyond any letter */
#define HELP 999
#define HELP_COLUMN 26

static void print_row(const struct option_row *row)
{
    char left[80];
    int len;

    len =
        snprintf(left, sizeof(left), "%c%c%c --%s%s%s", row->letter ? '-' : ' ',
                 row->letter ? row->letter : ' ', row->letter ? ',' : ' ',
                 row->name, row->argument != NULL ? " " : "",
                 row->argument != NULL ? row->argument : "");
    printf("  %-*s", HELP_COLUMN, left);
    if (len >= HELP_COLUMN)
        printf("\n  %*s", HELP_COLUMN, "");
    printf(" %s\n", row->help);
}

/* -h is --help, unless the table needs it. */
static bool is_h_taken(const struct option_row *rows)
{
    while (rows->name != NULL && rows->letter != 'h')
        rows++;
    return rows->name != NULL;
}

static void print_help(const struct tool_command *command,
                       const struct option_row *rows)
{
    const struct option_row help = {is_h_taken(rows) ? 0 : 'h',
                                    "help",
                                    NULL,
                                    "print this and exit",
                                    OPTION_FLAG,
                                    NULL,
                                    0,
                                    0};

    printf("Usage: capstan %s [OPTION]... %s\n\n%c%s.\n\n"
           "Options (defaults in parentheses):\n",
           command->name, command->operands, command->summary[0] - 'a' + 'A',
           command->summary + 1);
    for (; rows->name != NULL; rows++) {
        print_row(rows);
        if (strchr(rows->help, '\n') != NULL)
            puts("Further options:");
    }
    print_row(&help);
}

static int usage(const struct tool_command *command)
{
    fprintf(stderr, "Try 'capstan %s --help'.\n", command->name);
    return TOOL_USAGE;
}

/* The part of `factor` that these decimals stand for, rounded down. */
static uint64_t fraction_of(uint64_t factor, const char *digits, size_t count)
{
    uint64_t part = 0;

    while (count-- > 0)
        part = (part + factor * (uint64_t)(digits[count] - '0')) / 10;
    return part;
}

static int read_size(const struct option_row *row, const char *text)
{
    static const uint64_t sizes[] = {1 << 10, 1 << 10,    1 << 20,
                                     1 << 30, 1ull << 40, 1ull << 50};
    static const uint64_t ages[] = {1, 60, 3600, 86400};
    const char *units = row->kind == OPTION_SIZE ? "kKMGTP" : "smhd";
    char *end;
    const char *unit, *digits;
    uint64_t value, part, factor = 1;
    size_t decimals;

    errno = 0;
    value = strtoull(text, &end, 10);
    digits = end + (*end == '.');
    decimals = *end == '.' ? strspn(digits, "0123456789") : 0;
    end += decimals > 0 ? decimals + 1 : 0;
    unit = *end != '\0' ? strchr(units, *end) : NULL;
    if (unit != NULL) {
        factor = (row->kind == OPTION_SIZE ? sizes : ages)[unit - units];
        end++;
    }
    if (*text < '0' || *text > '9' || *end != '\0' ||
        (decimals > 0 && unit == NULL)) {
        tool_say("--%s: '%s' is not a number%s", row->name, text,
                 decimals > 0 && *end == '\0' ? " without a fraction" : "");
        return TOOL_USAGE;
    }
    if (row->kind == OPTION_AGE_WITH_UNIT && unit == NULL && value != 0) {
        tool_say("--%s: '%s' needs a unit: s, m, h or d", row->name, text);
        return TOOL_USAGE;
    }
    part = fraction_of(factor, digits, decimals);
    if (errno != 0 || value > (UINT64_MAX - part) / factor ||
        value * factor + part < row->min || value * factor + part > row->max) {
        tool_say("--%s: %s is out of range (%llu to %llu)", row->name, text,
                 (unsigned long long)row->min, (unsigned long long)row->max);
        return TOOL_USAGE;
    }
    *(uint64_t *)row->value = value * factor + part;
    return OPTIONS_RUN;
}

static int apply(const struct option_row *row, const char *text)
{
    switch (row->kind) {
    case OPTION_FLAG:
        *(bool *)row->value = true;
        return OPTIONS_RUN;
    case OPTION_COUNT:
        ++*(unsigned *)row->value;
        return OPTIONS_RUN;
    case OPTION_TEXT:
        *(const char **)row->value = text;
        return OPTIONS_RUN;
    case OPTION_SIZE:
    case OPTION_AGE:
    case OPTION_AGE_WITH_UNIT:
        return read_size(row, text);
    case OPTION_EACH: {
        struct option_each *each = row->value;

        return each->take(each, row->name, text) == 0 ? OPTIONS_RUN : TOOL_USAGE;
    }
    }
    return TOOL_USAGE;
}

/* Fill getopt_long's arrays. @return the number of rows. */
static size_t build(const struct option_row *rows, struct option *longs,
                    char *letters)
{
    size_t n;

    for (n = 0; rows[n].name != NULL; n++) {
        assert(n < OPTIONS_MAX);
        longs[n] = (struct option){
            rows[n].name, rows[n].argument != NULL ? required_argument : 0,
            NULL, ROW_BASE + (int)n};
        if (rows[n].letter == 0)
            continue;
        *letters++ = rows[n].letter;
        if (rows[n].argument != NULL)
            *letters++ = ':';
    }
    longs[n] = (struct option){"help", 0, NULL, HELP};
    if (!is_h_taken(rows))
        *letters++ = 'h';
    *letters = '\0';
    return n;
}

static bool is_help(const struct option_row *rows, int c)
{
    return c == HELP || (c == 'h' && !is_h_taken(rows));
}

static const struct option_row *row_of(const struct option_row *rows, size_t n,
                                       int c)
{
    if (c >= ROW_BASE)
        return &rows[c - ROW_BASE];
    for (size_t i = 0; i < n; i++)
        if (rows[i].letter == c)
            return &rows[i];
    return NULL; /* '?': getopt_long has said why */
}

static int check_operands(const struct tool_command *command, int count)
{
    if (count < command->operands_min) {
        tool_say("%s: operand missing: %s", command->name, command->operands);
        return usage(command);
    }
    if (command->operands_max >= 0 && count > command->operands_max) {
        tool_say("%s: too many operands", command->name);
        return usage(command);
    }
    return OPTIONS_RUN;
}

/* @param is_leading  stop at the first operand. */
static int parse_line(const struct tool_command *command,
                      const struct option_row *rows, bool is_leading, int argc,
                      char **argv, int *first_out)
{
    struct option longs[OPTIONS_MAX + 2] = {0};
    char letters[2 * OPTIONS_MAX + 3] = "+";
    size_t n = build(rows, longs, letters + is_leading);
    int c, rc;

    while ((c = getopt_long(argc, argv, letters, longs, NULL)) != -1) {
        const struct option_row *row;

        if (is_help(rows, c)) {
            print_help(command, rows);
            return TOOL_OK;
        }
        row = row_of(rows, n, c);
        rc = row != NULL ? apply(row, optarg) : TOOL_USAGE;
        if (rc != OPTIONS_RUN)
            return usage(command);
    }
    rc = check_operands(command, argc - optind);
    *first_out = optind;
    return rc;
}

int options_parse_any(const struct tool_command *command,
                      const struct option_row *rows, int argc, char **argv,
                      int *first_out)
{
    return parse_line(command, rows, false, argc, argv, first_out);
}

int options_parse_leading(const struct tool_command *command,
                          const struct option_row *rows, int argc, char **argv,
                          int *first_out)
{
    return parse_line(command, rows, true, argc, argv, first_out);
}

int options_check_paths(char *const *paths, int count)
{
    for (int i = 0; i < count; i++)
        if (*paths[i] == '\0') {
            tool_say("a path is empty: %s", strerror(ENOENT));
            return TOOL_FAILED;
        }
    return OPTIONS_RUN;
}

int options_parse(const struct tool_command *command,
                  const struct option_row *rows, int argc, char **argv,
                  int *first_out)
{
    int rc = options_parse_any(command, rows, argc, argv, first_out);

    return rc == OPTIONS_RUN
               ? options_check_paths(argv + *first_out, argc - *first_out)
               : rc;
}
