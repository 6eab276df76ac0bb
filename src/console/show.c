/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One table tells what a type is called and which letter it has.
 */
#include "console/show.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

static const struct {
    const char *name;
    char letter;
} types[] = {
    [CAPSTAN_FILE] = {"file", '-'},
    [CAPSTAN_DIRECTORY] = {"directory", 'd'},
    [CAPSTAN_SYMLINK] = {"symlink", 'l'},
    [CAPSTAN_FIFO] = {"fifo", 'p'},
    [CAPSTAN_SOCKET] = {"socket", 's'},
    [CAPSTAN_CHAR] = {"char", 'c'},
    [CAPSTAN_BLOCK] = {"block", 'b'},
};

const char *show_type(enum capstan_type type)
{
    return types[type].name;
}

/* An execute bit, or what set-user-id, set-group-id or sticky make of it. */
static void mark(char *letter, bool is_set, char mark_letter)
{
    if (is_set)
        *letter =
            *letter == 'x' ? mark_letter : (char)(mark_letter - 'a' + 'A');
}

void show_mode(char *text, const struct capstan_stat *stat_buf)
{
    static const char letters[] = "rwxrwxrwx";

    text[0] = types[stat_buf->type].letter;
    for (int i = 0; i < 9; i++)
        text[i + 1] = stat_buf->mode & (0400u >> i) ? letters[i] : '-';
    mark(&text[3], stat_buf->mode & 04000, 's');
    mark(&text[6], stat_buf->mode & 02000, 's');
    mark(&text[9], stat_buf->mode & 01000, 't');
    text[10] = '\0';
}

void show_name(const char *name, bool is_tty)
{
    if (is_tty) {
        fputs(SHOW_PLAIN(name), stdout);
        return;
    }
    for (; *name != '\0'; name++)
        putchar(*name == '\n' || *name == '\r' ? '?' : *name);
}

void show_json_members(struct json *json, const char *path,
               const struct capstan_stat *stat_buf)
{
    char mode[8];

    snprintf(mode, sizeof(mode), "%04o", stat_buf->mode & 07777);
    json_text(json, "path", path);
    json_text(json, "type", show_type(stat_buf->type));
    json_number(json, "size", stat_buf->size);
    json_text(json, "mode", mode);
    json_number(json, "uid", stat_buf->uid);
    json_number(json, "gid", stat_buf->gid);
    json_number(json, "ino", stat_buf->ino);
    json_number(json, "nlink", stat_buf->nlink);
    json_integer(json, "atime_ns", stat_buf->atime_ns);
    json_integer(json, "mtime_ns", stat_buf->mtime_ns);
    json_integer(json, "ctime_ns", stat_buf->ctime_ns);
    if (stat_buf->type == CAPSTAN_FILE) {
        json_number(json, "stripe_size", stat_buf->stripe_size);
        json_number(json, "width", stat_buf->width);
        json_bool(json, "is_striped", stat_buf->is_striped);
    }
}

void show_json(struct json *json, const char *path, const struct capstan_stat *stat_buf)
{
    json_open(json, NULL, '{');
    show_json_members(json, path, stat_buf);
    json_close(json, '}');
}

const char *show_date(uint64_t time, char *text)
{
    time_t seconds = (time_t)time;
    struct tm parts = {0};

    gmtime_r(&seconds, &parts);
    return strftime(text, 32, "%F %T UTC", &parts) > 0 ? text : "?";
}

const char *show_duration(uint64_t seconds, char *text)
{
    static const unsigned unit_seconds[] = {86400, 3600, 60, 1};
    size_t i = 0;

    while (seconds % unit_seconds[i] != 0)
        i++;
    snprintf(text, 32, "%" PRIu64 "%c", seconds / unit_seconds[i], "dhms"[i]);
    return seconds == SHOW_NEVER ? "never" : text;
}
