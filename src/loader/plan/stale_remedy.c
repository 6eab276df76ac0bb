/* SPDX-License-Identifier: BSD-3-Clause */
/* Words the command that replaces a stale index. It ends the message. */
#include "loader/plan/stale.h"

#include "base/shell.h"
#include "loader/format/provenance.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>

#define REPEAT "To index anew, repeat the command that made the index"

/* @return false: it does not fit. */
[[gnu::format(printf, 2, 3)]] static bool append(char *text, const char *format,
                                                 ...)
{
    size_t used = strlen(text), room = CAPSTAN_SOURCES_TEXT_MAX - used;
    va_list args;
    int length;

    va_start(args, format);
    length = vsnprintf(text + used, room, format, args);
    va_end(args);
    return (size_t)length < room;
}

static bool append_command(const struct capstan_sources *where,
                           const char *command, char *text)
{
    const char *dataset = where->dataset;

    if (index_has_prefix(dataset) && strncmp(dataset, "capstan:", 8) != 0)
        dataset = strchr(dataset, ':') + 1;
    append(text, "%s", command);
    if (strcmp(where->index, "index") != 0)
        append(text, " --output %s", SHELL_WORD(where->index));
    return append(text, " %s%s", *dataset == '-' ? "./" : "",
                  SHELL_WORD(dataset));
}

/* Append the operands that still exist.
 * @return false: they do not fit, or all are gone. */
static bool append_operands(const struct index *index,
                            const struct capstan_sources *where, char *text)
{
    bool has_operands = false, has_present = false;
    struct provenance record;
    uint64_t size;

    for (uint64_t at = 0; provenance_next(index, &at, &record);) {
        if (record.kind != PROVENANCE_OPERAND)
            continue;
        has_operands = true;
        if (stale_read(where, record.text, 0, nullptr, 0, &size) == -ENOENT)
            continue;
        has_present = true;
        if (!append(text, " %s%s", *record.text == '-' ? "./" : "",
                    SHELL_WORD(record.text)))
            return false;
    }
    return has_present || !has_operands;
}

/* An index that does not record its command. */
static void append_guess(const struct index *index,
                         const struct capstan_sources *where, char *text)
{
    if (index_is_packed_shard(index_name(index, 0))) {
        append(text, "To write the shards anew, repeat the `capstan pack' or "
                     "capstan.convert that made them");
    } else if (index->format == INDEX_HDF5 ||
               (index->format == INDEX_RECORDS &&
                (strstr(index_name(index, 0), ".h5") != nullptr ||
                 strstr(index_name(index, 0), ".hdf5") != nullptr))) {
        append(text, REPEAT ": capstan-index-hdf5");
    } else {
        append(text, REPEAT ", with its options and files: ");
        append_command(where,
                       index->format == INDEX_RAW ? "capstan index --format raw"
                                                  : "capstan index",
                       text);
    }
}

static const char *command_of(const struct index *index)
{
    struct provenance record;

    for (uint64_t at = 0; provenance_next(index, &at, &record);)
        if (record.kind == PROVENANCE_COMMAND)
            return record.text;
    return nullptr;
}

/* The program for HDF5 has the name of a dataset in front of its files, and no
 * option. So the directory follows the first word of its record. */
static bool append_whole(const struct capstan_sources *where,
                         const char *command, char *text)
{
    constexpr size_t length = sizeof(PROVENANCE_HDF5) - 1;
    struct capstan_sources plain = *where;

    if (strncmp(command, PROVENANCE_HDF5, length) != 0)
        return append_command(where, command, text);
    plain.index = "index";
    append_command(&plain, PROVENANCE_HDF5, text);
    return append(text, "%s", command + length);
}

void stale_append_remedy(const struct index *index,
                         const struct capstan_sources *where,
                         char text[CAPSTAN_SOURCES_TEXT_MAX])
{
    const char *command = command_of(index);
    size_t length;

    if (command == nullptr) {
        append_guess(index, where, text);
        return;
    }
    if (strncmp(index_name(index, 0), "shard-", 6) == 0)
        append(text, "If `capstan pack' made the shards, repeat it to get lost "
                     "samples back. ");
    length = strlen(text);
    append(text, "To index anew, run: ");
    if (append_whole(where, command, text) &&
        append_operands(index, where, text))
        return;
    text[length] = '\0';
    append(text, REPEAT ", with the names of its files: ");
    append_whole(where, command, text);
    append(text, " FILE...");
}
