/* SPDX-License-Identifier: BSD-3-Clause */
/* Commit records of a checkpoint file, and moving bytes of such a file. */
#include "loader/tensors/tensors_priv.h"

#include "loader/format/json.h"

#include "base/mem.h"

#include <endian.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define PIECE (1u << 30) /* bytes a collective: MPI counts in int */

/* Types of safetensors and their bytes. */
static const struct {
    char name[CAPSTAN_TENSOR_TYPE_MAX];
    uint64_t size;
} types[] = {
    {"F64", 8},     {"F32", 4},         {"F16", 2},        {"BF16", 2},
    {"I64", 8},     {"I32", 4},         {"I16", 2},        {"I8", 1},
    {"U64", 8},     {"U32", 4},         {"U16", 2},        {"U8", 1},
    {"BOOL", 1},    {"C64", 8},         {"F8_E4M3", 1},    {"F8_E5M2", 1},
    {"F8_E8M0", 1}, {"F8_E4M3FNUZ", 1}, {"F8_E5M2FNUZ", 1}};

uint64_t named_size(const char *type)
{
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++)
        if (strcmp(types[i].name, type) == 0)
            return types[i].size;
    return 0;
}

uint64_t type_size(const char *type)
{
    const char *digits = type + strcspn(type, "0123456789");
    unsigned long size = strtoul(digits, NULL, 10);

    if (named_size(type) != 0)
        return named_size(type);
    return size <= 16 ? size : 0;
}

static int move_piece(MPI_File file, bool is_write, MPI_Offset at, void *bytes,
                      int length, const char *path, struct note *note)
{
    MPI_Status status;
    int got = length, rc;

    rc = is_write
             ? MPI_File_write_at_all(file, at, bytes, length, MPI_BYTE, &status)
             : MPI_File_read_at_all(file, at, bytes, length, MPI_BYTE, &status);
    note_mpi(note, rc, is_write ? "write" : "read", path);
    if (rc == MPI_SUCCESS)
        MPI_Get_count(&status, MPI_BYTE, &got);
    if (got != length)
        note_set(note, -EIO, "%s: %d bytes of %d at %lld", path, got, length,
                 (long long)at);
    return note->code;
}

int tensors_move(MPI_Comm comm, MPI_File file, bool is_write, uint64_t offset,
                 void *bytes, uint64_t length, const char *path,
                 struct note *note)
{
    uint64_t most;

    MPI_Allreduce(&length, &most, 1, MPI_UINT64_T, MPI_MAX, comm);
    for (uint64_t at = 0; at < most; at += PIECE) {
        uint64_t left = at < length ? length - at : 0;

        move_piece(file, is_write, (MPI_Offset)(offset + at),
                   (char *)bytes + (left > 0 ? at : 0),
                   (int)(left < PIECE ? left : PIECE), path, note);
    }
    return note_agree(note, comm);
}

/* "begin" of the index: where its data do. */
static uint64_t begin_of(const char *index, size_t length)
{
    uint64_t begin = CHECKPOINT_BEGIN;
    struct json json;
    char key[64];

    json_begin(&json, index, length);
    for (json_enter(&json, '{'); json_more(&json, '}');)
        if (!json_key(&json, key, sizeof(key)) || strcmp(key, "begin") != 0)
            json_skip(&json);
        else
            json_u64(&json, &begin);
    return begin;
}

/* Take a commit if its index is whole. */
static int try_commit(MPI_Comm comm, MPI_File file, const char *path,
                      struct commit *commit, struct note *note)
{
    struct commit_record *record = &commit->record;
    char *index = mem_calloc(1, record->length + 1);

    if (index == NULL)
        note_set(note, -ENOMEM, "%s: no memory for its index", path);
    if (note_agree(note, comm) == 0)
        tensors_move(comm, file, false, record->at, index, record->length, path,
                     note);
    if (note->code == 0 &&
        crc32_ieee(0, index, record->length) == record->index_crc) {
        commit->begin = begin_of(index, record->length);
        commit->index = index;
        return 0;
    }
    free(index);
    return note->code;
}

/* Both records; one that is not whole is zeros. Collective. */
static int read_records(MPI_Comm comm, MPI_File file, const char *path,
                        struct commit_record *records, struct note *note)
{
    unsigned char bytes[CHECKPOINT_RECORD + sizeof(*records)];

    if (tensors_move(comm, file, false, 0, bytes, sizeof(bytes), path, note))
        return note->code;
    for (size_t i = 0; i < 2; i++)
        records[i] = commit_record_decode(bytes + i * CHECKPOINT_RECORD);
    return 0;
}

static bool fits(const struct commit_record *record, uint64_t size)
{
    return record->generation > 0 && record->at <= size &&
           record->length <= size - record->at &&
           record->length <= TENSORS_INDEX_MAX;
}

int commit_find(MPI_Comm comm, MPI_File file, const char *path,
                struct commit *commit_out, struct note *note)
{
    struct commit_record records[2];
    MPI_Offset size = 0;
    unsigned newer;

    *commit_out = (struct commit){.slot = 1}; /* so that A is the next */
    note_mpi(note, MPI_File_get_size(file, &size), "ask the size of", path);
    if (note_agree(note, comm) != 0 || size < (MPI_Offset)CHECKPOINT_BEGIN ||
        read_records(comm, file, path, records, note) != 0)
        return note->code;
    newer = records[1].generation > records[0].generation;
    for (unsigned i = 0; i < 2 && note->code == 0; i++, newer = 1 - newer) {
        if (!fits(&records[newer], (uint64_t)size) || commit_out->index != NULL)
            continue;
        commit_out->record = records[newer];
        commit_out->other = records[1 - newer];
        commit_out->slot = newer;
        try_commit(comm, file, path, commit_out, note);
    }
    return note->code;
}

static bool is_same(const struct commit_record *a, const struct commit_record *b)
{
    return memcmp(a, b, sizeof(*a)) == 0;
}

int commit_check(MPI_Comm comm, MPI_File file, const char *path,
                 const struct commit *commit, struct note *note)
{
    struct commit_record now[2];
    const struct commit_record *other = &now[1 - commit->slot];

    if (read_records(comm, file, path, now, note) != 0)
        return note->code;
    if (!is_same(&now[commit->slot], &commit->record) ||
        (other->generation > 0 && !is_same(other, &commit->other) &&
         other->erases != CHECKPOINT_ERASES))
        note_set(note, -ESTALE,
                 "%s: later saves have overwritten this checkpoint since it was "
                 "opened: open it again",
                 path);
    return note_agree(note, comm);
}
