/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Options of a subcommand as a table, from which come both the parser
 * (getopt_long) and the text of --help.
 *
 * Units    OPTION_SIZE takes a number with an optional k, M, G, T or P (powers
 *          of 1024). OPTION_AGE takes seconds, or a number with s, m, h or d.
 *          A number with a unit may have a fraction: 1.5G.
 * Threads  one (getopt_long is).
 * Failure  a wrong command line is explained on stderr.
 */
#ifndef CAPSTAN_CONSOLE_OPTIONS_H
#define CAPSTAN_CONSOLE_OPTIONS_H

#include <stdint.h>

#include "console/tool.h"

enum option_kind {
    OPTION_FLAG, /* value: bool * */
    OPTION_COUNT, /* value: unsigned *, how often it was given */
    OPTION_TEXT, /* value: const char ** */
    OPTION_SIZE, /* value: uint64_t *, within min .. max */
    OPTION_AGE,  /* the same */
    OPTION_AGE_WITH_UNIT, /* the same; only 0 needs no unit */
    OPTION_EACH  /* value: struct option_each *; may be given many times */
};

struct option_each {
    /** @param name  of the row. @return 0, or -1 (said). */
    int (*take)(struct option_each *each, const char *name, const char *text);
};

#define OPTION_AGE_MAX (36500 * (uint64_t)86400)

struct option_row {
    char letter;          /* 0: only the long form */
    const char *name;     /* ends the table when NULL */
    const char *argument; /* its name in --help; NULL for a flag */
    const char *help;     /* a newline at its end closes the usual options */
    enum option_kind kind;
    void *value; /* left alone when the option is not given */
    uint64_t min;
    uint64_t max;
};

/* Rows by kind. Each takes letter and name first, and refuses to compile with a
 * value of another type. */
#define OPT_ROW(...) {__VA_ARGS__}
#define OPT_FLAG(letter, name, value, help)                                    \
    OPT_ROW(letter, name, NULL, help, OPTION_FLAG,                             \
            _Generic(value, bool *: value), 0, 0)
#define OPT_TEXT(letter, name, argument, value, help)                          \
    OPT_ROW(letter, name, argument, help, OPTION_TEXT,                         \
            _Generic(value, const char **: value), 0, 0)
#define OPT_SIZE(letter, name, argument, value, min, max, help)                \
    OPT_ROW(letter, name, argument, help, OPTION_SIZE,                         \
            _Generic(value, uint64_t *: value), min, max)
#define OPT_AGE(letter, name, value, min, help)                                \
    OPT_ROW(letter, name, "AGE", help, OPTION_AGE,                             \
            _Generic(value, uint64_t *: value), min, OPTION_AGE_MAX)

#define OPTIONS_MAX 32
#define OPTIONS_END                                                            \
    {                                                                          \
        0, NULL, NULL, NULL, OPTION_FLAG, NULL, 0, 0                           \
    }
#define OPTIONS_RUN (-1)

/**
 * Read a command line, --help included. Its operands are paths, or words that
 * are never empty: see options_check_paths().
 *
 * @param first_out  index in argv of the first operand.
 * @return OPTIONS_RUN to go on, else the exit status: TOOL_OK after --help,
 *         TOOL_USAGE, TOOL_FAILED.
 */
int options_parse(const struct tool_command *command,
                  const struct option_row *rows, int argc, char **argv,
                  int *first_out);

/** The same for a command that checks its operands itself. */
int options_parse_any(const struct tool_command *command,
                      const struct option_row *rows, int argc, char **argv,
                      int *first_out);

/** The same where the first operand ends the options: it is another program. */
int options_parse_leading(const struct tool_command *command,
                          const struct option_row *rows, int argc, char **argv,
                          int *first_out);

/** Call options_parse(), and exit after --help or a wrong command line.
 *  @return the index in argv of the first operand. */
static inline int options_or_exit(const struct tool_command *command,
                                  const struct option_row *rows, int argc,
                                  char **argv)
{
    int first, rc = options_parse(command, rows, argc, argv, &first);

    if (rc != OPTIONS_RUN)
        tool_exit(rc);
    return first;
}

/** Refuse an empty path, such as an unset variable gives: it names no file,
 *  and joined with a name it would mean the root.
 *  @return OPTIONS_RUN or TOOL_FAILED. */
int options_check_paths(char *const *paths, int count);

#endif
