/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/commits/manifest.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/mem.h"
#include "base/summed.h"
#include "console/tool.h"

#define MAGIC "capstan-commit 1 "
#define TYPES "dfl" /* by enum fs_type */

constexpr unsigned STATE_SHIFT = 9;
constexpr size_t NAMES_SHOWN = 5;

static const struct {
    const char *word, *doubt;
} kinds[] = {
#define X(name, word, doubt) {word, doubt},
    COMMIT_KINDS(X)
#undef X
};

const char *commit_kind_word(enum commit_kind kind)
{
    return kinds[kind].word;
}

bool commit_kind_is_clean(enum commit_kind kind)
{
    return kinds[kind].doubt == NULL;
}

const char *commit_doubt(const struct commit *commit, char *text)
{
    size_t count = 0, length;

    if (commit_kind_is_clean(commit->kind))
        return NULL;
    length = (size_t)snprintf(text, PATH_MAX, "%s", kinds[commit->kind].doubt);
    for (size_t i = 0; i < commit->names.count; i++)
        if (commit->names.entries[i].state >= STATE_UNFINISHED &&
            ++count <= NAMES_SHOWN)
            length += (size_t)snprintf(text + length, PATH_MAX - length,
                                       "%s %.160s", count == 1 ? ":" : ",",
                                       commit->names.entries[i].key);
    if (count > NAMES_SHOWN)
        snprintf(text + length, PATH_MAX - length, " and %zu more",
                 count - NAMES_SHOWN);
    return text;
}

void commit_fini(struct commit *commit)
{
    free(commit->names.entries);
    free(commit->removed.entries);
    free(commit->text);
    *commit = (struct commit){.number = 0};
}

int commit_add(struct commit_list *list, const struct commit_entry *entry)
{
    if (mem_reserve(&list->entries, &list->room, list->count + 1,
                    sizeof(*entry)) != 0)
        return -ENOMEM;
    list->entries[list->count++] = *entry;
    return 0;
}

static int by_key(const void *a, const void *b)
{
    return fs_key_compare(((const struct commit_entry *)a)->key,
                          ((const struct commit_entry *)b)->key);
}

void commit_sort(struct commit_list *list)
{
    ARRAY_SORT(list->entries, list->count, by_key);
}

const struct commit_entry *commit_find(const struct commit_list *list,
                                       const char *key)
{
    const struct commit_entry wanted = {.key = key};

    return array_find_next(&wanted, list->entries, list->count, sizeof(wanted),
                           by_key, &list->finger);
}

bool commit_is_left(const struct commit_entry *removed)
{
    return removed->step != STEP_DELETE && removed->step != STEP_MOVE;
}

bool commit_matches(const struct commit_entry *entry,
                    const struct fs_entry *stored)
{
    if (entry->type != stored->type || entry->type == FS_DIRECTORY)
        return entry->type == stored->type;
    if (entry->type == FS_SYMLINK)
        return strcmp(entry->text, stored->text) == 0;
    return entry->size == stored->size &&
           (entry->etag != 0 && *stored->text != '\0'
                ? entry->etag == fs_etag_hash(stored->text)
                : fs_time_fits(entry->mtime_ns, stored->mtime_ns));
}

bool commit_is_staged(enum commit_step step)
{
    return step == STEP_NEW || step == STEP_REPLACE || step == STEP_OVERWRITE ||
           step == STEP_INSIDE;
}

void commit_staged_key(const struct commit *commit,
                       const struct commit_entry *entry, char *staged_out)
{
    const struct commit_entry *top = entry, *above;
    char key[PATH_MAX], *slash;

    tool_path(key, "%s", entry->key);
    while (top->step == STEP_INSIDE && (slash = strrchr(key, '/')) != NULL) {
        *slash = '\0';
        if ((above = commit_find(&commit->names, key)) == NULL)
            break;
        top = above;
    }
    tool_path(staged_out, "%.*s" FS_STAGED "%016" PRIx64 "-%" PRIx64 "%s",
              (int)(basename(top->key) - top->key), top->key, commit->writer,
              top->id, entry->key + strlen(top->key));
}

/*
 * Writing.
 */

static void write_word(FILE *out, const char *word)
{
    putc_unlocked(' ', out);
    summed_print(out, word, " \x7f");
}

static void write_list(FILE *out, char sign, const struct commit_list *list)
{
    for (size_t i = 0; i < list->count; i++) {
        const struct commit_entry *entry = &list->entries[i];
        char crc[12] = "-";

        if (entry->has_crc)
            snprintf(crc, sizeof(crc), "%" PRIx32, entry->crc);
        fprintf(out,
                "%c %c %c %" PRIo32 " %" PRIu64 " %" PRId64 " %s %" PRIx64
                " %" PRIx64 " %" PRIu64 " %" PRIx64,
                sign, TYPES[entry->type], entry->step,
                entry->mode | (uint32_t)entry->state << STATE_SHIFT,
                entry->size, entry->mtime_ns, crc, entry->etag, entry->id,
                entry->number, entry->writer);
        write_word(out, entry->key);
        if (entry->type == FS_SYMLINK)
            write_word(out, entry->text);
        putc_unlocked('\n', out);
    }
}

char *commit_encode(const struct commit *commit, size_t *size_out)
{
    char *text = NULL;
    FILE *out = open_memstream(&text, size_out);

    if (out == NULL)
        return NULL;
    fprintf(out,
            MAGIC "%" PRIu64 " %" PRIx64 " %" PRIx64 " %" PRId64 " %s %" PRIu64
                  "\n",
            commit->number, commit->series, commit->writer, commit->time_ns,
            kinds[commit->kind].word, commit->since);
    write_list(out, '+', &commit->names);
    write_list(out, '-', &commit->removed);
    return summed_close(out, &text, size_out, "end");
}

/*
 * Reading.
 */

/* Undo write_word() in place. @return false if it is no name. */
static bool read_word(char *word)
{
    return summed_unescape(word) && *word != '\0' && strlen(word) < PATH_MAX;
}

static const char *read_entry(char *line, struct commit *commit)
{
    struct commit_list *list = *line == '+' ? &commit->names : &commit->removed;
    struct commit_entry entry = {.text = ""};
    char type, step, crc[9], *key, *text;
    int used = 0;

    if (sscanf(line,
               "%*1[+-] %c %c %4" SCNo32 " %19" SCNu64 " %20" SCNd64
               " %8s %16" SCNx64 " %16" SCNx64 " %19" SCNu64 " %16" SCNx64
               " %n",
               &type, &step, &entry.mode, &entry.size, &entry.mtime_ns, crc,
               &entry.etag, &entry.id, &entry.number, &entry.writer,
               &used) != 10 ||
        strchr(TYPES, type) == NULL || entry.size > INT64_MAX ||
        strchr(*line == '+' ? "=tnroia" : "=tds", step) == NULL)
        return "a line is malformed";
    entry.type = (enum fs_type)(strchr(TYPES, type) - TYPES);
    entry.step = (enum commit_step)step;
    entry.state = (enum commit_state)(entry.mode >> STATE_SHIFT & 3);
    entry.mode &= 0777;
    entry.has_crc = *crc != '-';
    entry.crc = (uint32_t)strtoul(crc, NULL, 16);
    text = line + used;
    entry.key = key = strsep(&text, " ");
    if (!read_word(key) || (text != NULL) != (entry.type == FS_SYMLINK) ||
        (text != NULL && !read_word(text)))
        return "a line is malformed";
    if (!fs_key_is_valid(key) || fs_key_is_of_commits(key))
        return "a name leads outside the tree";
    if (text != NULL)
        entry.text = text;
    if (list->count > 0 && by_key(&list->entries[list->count - 1], &entry) >= 0)
        return "its names are not in order";
    return commit_add(list, &entry) == 0 ? NULL : strerror(ENOMEM);
}

static const char *read_head(const char *line, struct commit *commit)
{
    char word[16];

    if (sscanf(line,
               MAGIC "%18" SCNu64 " %16" SCNx64 " %16" SCNx64 " %20" SCNd64
                     " %15s %18" SCNu64,
               &commit->number, &commit->series, &commit->writer,
               &commit->time_ns, word, &commit->since) < 5)
        return "it is no manifest of this release";
    if (commit->since == 0 || commit->since > commit->number)
        commit->since = commit->number;
    for (size_t i = 0; i < sizeof(kinds) / sizeof(*kinds); i++)
        if (strcmp(word, kinds[i].word) == 0)
            commit->kind = (enum commit_kind)i;
    return NULL;
}

const char *commit_decode(char *text, size_t size, struct commit *commit_out)
{
    struct commit commit = {.text = text};
    const char *wrong = "its checksum is wrong";
    char *rest = text;

    if (strlen(text) == size && summed_check(text, size, "end") &&
        (size = strlen(text)) > 0 && text[size - 1] == '\n') {
        text[size - 1] = '\0';
        wrong = read_head(strsep(&rest, "\n"), &commit);
    }
    while (wrong == NULL && rest != NULL)
        wrong = read_entry(strsep(&rest, "\n"), &commit);
    if (wrong != NULL)
        commit_fini(&commit);
    else
        *commit_out = commit;
    return wrong;
}
