/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An INI parser that works in place. A line indented deeper than the setting
 * before it continues that setting's value, and is moved up to it. Comments are
 * whole lines. A section or setting that comes twice is an error.
 */
#include "transfer/s3/ini.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/textfile.h"

#define BLANKS " \t\f\v"
#define DEFAULTS "DEFAULT"
#define FILE_MAX (16 << 20)
#define HEADER_MAX 1024

struct parser {
    struct ini *ini;
    const char *section; /* NULL: none yet */
    char *value; /* the value that an indented line continues, or NULL */
    size_t indent;
};

static char *trim(char *text)
{
    size_t len = strlen(text);

    while (len > 0 && strchr(BLANKS, text[len - 1]) != NULL)
        text[--len] = '\0';
    return text + strspn(text, BLANKS);
}

static const struct ini_row *find(const struct ini *ini, const char *section,
                                  const char *name)
{
    for (size_t i = 0; i < ini->count; i++) {
        const struct ini_row *row = &ini->rows[i];

        if ((name == NULL ? row->name == NULL
                          : row->name != NULL && !strcmp(row->name, name)) &&
            strcmp(row->section, section) == 0)
            return row;
    }
    return NULL;
}

/* Append a row. This and the next three return an error text, or NULL. */
static const char *add_row(struct parser *parser, const char *name, char *value)
{
    struct ini *ini = parser->ini;

    parser->value = value;
    if (name == NULL && strcmp(parser->section, DEFAULTS) == 0)
        return NULL;
    if (find(ini, parser->section, name) != NULL)
        return name == NULL ? "this section comes twice"
                            : "this setting comes twice in its section";
    if (mem_reserve(&ini->rows, &ini->room, ini->count + 1,
                    sizeof(*ini->rows)) != 0)
        return strerror(ENOMEM);
    ini->rows[ini->count++] = (struct ini_row){parser->section, name, value};
    return NULL;
}

static const char *continue_value(struct parser *parser, const char *text)
{
    char *end = parser->value + strlen(parser->value);
    bool is_nested = *parser->value == '\0' || *parser->value == '\n';

    if (is_nested && strchr(text, '=') == NULL)
        return "an indented setting needs NAME = VALUE";
    memmove(end + 1, text, strlen(text) + 1);
    *end = '\n';
    return NULL;
}

static const char *parse_setting(struct parser *parser, char *text)
{
    char *delimiter = text + strcspn(text, "=:");

    if (parser->section == NULL)
        return "a [section] must come first";
    if (*delimiter == '\0' || delimiter == text)
        return "neither [section] nor NAME = VALUE";
    *delimiter = '\0';
    for (char *c = text; *c != '\0'; c++)
        *c = (char)tolower((unsigned char)*c);
    return add_row(parser, trim(text), trim(delimiter + 1));
}

static const char *parse_line(struct parser *parser, char *line)
{
    char *text = trim(line), *bracket = strrchr(text, ']');
    size_t indent = (size_t)(text - line);

    if (strchr("#;", *text) != NULL)
        return NULL;
    if (parser->value != NULL && indent > parser->indent)
        return continue_value(parser, text);
    parser->indent = indent;
    if (*text != '[' || bracket == NULL || bracket == text + 1)
        return parse_setting(parser, text);
    *bracket = '\0';
    parser->section = text + 1;
    return add_row(parser, NULL, NULL);
}

static const char *parse(struct ini *ini, unsigned *line_out)
{
    struct parser parser = {.ini = ini};
    char *line = ini->text;
    const char *cause = NULL;

    for (*line_out = 0; cause == NULL && *line != '\0'; ++*line_out) {
        char *end = line + strcspn(line, "\r\n");
        char *next = end + (*end != '\0') + (strncmp(end, "\r\n", 2) == 0);

        *end = '\0';
        cause = parse_line(&parser, line);
        line = next;
    }
    return cause;
}

int ini_read(const char *path, struct ini *ini, char *error, size_t room)
{
    const char *cause;
    unsigned line = 1;
    struct stat st;
    int fd;

    *ini = (struct ini){.count = 0};
    if (stat(path, &st) != 0 || !S_ISREG(st.st_mode) ||
        (fd = open(path, O_RDONLY | O_CLOEXEC)) < 0)
        return 0;
    if (textfile_load(fd, FILE_MAX, &ini->text) >= 0)
        cause = parse(ini, &line);
    else
        cause = errno == EILSEQ ? "not a text" : strerror(errno);
    close(fd);
    if (cause != NULL)
        snprintf(error, room, "%.250s:%u: %s", path, line, cause);
    return cause != NULL ? -1 : 0;
}

void ini_fini(struct ini *ini)
{
    free(ini->text);
    free(ini->rows);
}

/* Parse one word with a shell's quoting.
 * @return the rest of the text; NULL: there is no word. */
static const char *take_word(const char *text, char *word)
{
    char quote = '\0';

    text += strspn(text, " \t");
    if (*text == '\0')
        return NULL;
    for (; quote != '\0' || strchr(" \t", *text) == NULL; text++) {
        if (*text == '\0' || (*text == '\\' && text[1] == '\0'))
            return NULL;
        if (*text == quote)
            quote = '\0';
        else if (quote == '\0' && (*text == '"' || *text == '\''))
            quote = *text;
        else if (*text == '\\' &&
                 (quote == '\0' || (quote == '"' && strchr("\"\\", text[1]))))
            *word++ = *++text;
        else
            *word++ = *text;
    }
    *word = '\0';
    return text;
}

static bool is_named(const char *header, const char *kind, const char *name)
{
    char word[HEADER_MAX];

    if (kind == NULL ||
        (strcmp(kind, "profile") == 0 && strcmp(header, "default") == 0))
        return strcmp(header, name) == 0;
    return strncmp(header, kind, strlen(kind)) == 0 &&
           strlen(header) < HEADER_MAX &&
           (header = take_word(header, word)) != NULL &&
           (header = take_word(header, word)) != NULL &&
           header[strspn(header, " \t")] == '\0' && strcmp(word, name) == 0;
}

const char *ini_section(const struct ini *ini, const char *kind,
                        const char *name)
{
    for (size_t i = ini->count; i-- > 0;)
        if (ini->rows[i].name == NULL &&
            is_named(ini->rows[i].section, kind, name))
            return ini->rows[i].section;
    return NULL;
}

const char *ini_value(const struct ini *ini, const char *section,
                      const char *name)
{
    const struct ini_row *row = section ? find(ini, section, name) : NULL;

    if (section != NULL && row == NULL)
        row = find(ini, DEFAULTS, name);
    return row != NULL ? row->value : NULL;
}

bool ini_nested(const char *value, const char *name, char *text, size_t room)
{
    const char *found = "";
    size_t len = strlen(name);

    for (; value != NULL && *value == '\n'; value += strcspn(value, "\n")) {
        if (strncmp(++value, name, len) != 0)
            continue;
        value += len + strspn(value + len, BLANKS);
        if (*value == '=')
            found = value + 1 + strspn(value + 1, BLANKS);
    }
    len = strcspn(found, "\n");
    return len > 0 && snprintf(text, room, "%.*s", (int)len, found) > 0;
}
