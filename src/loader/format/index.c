/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The index of a dataset, in memory and to and from bytes.
 *
 * Decoding goes: the header, its counts against the size, the sum over all
 * behind it, then each file and sample against its limits. So what is cut
 * short, damaged or something else altogether is refused before a sample is
 * believed.
 */
#include "loader/format/index.h"

#include "base/crc32c.h"
#include "base/mem.h"
#include "loader/format/tar.h"

#include <endian.h>
#include <errno.h>
#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define VERSION 1
#define VERSION_PIECES 2
#define VERSION_TYPE 3
#define NAMES_MAX ((uint64_t)1 << 48) /* so that no size overflows */

struct header {
    char magic[8];
    uint32_t version;
    uint32_t format;
    uint64_t files;
    uint64_t samples;
    uint64_t names;
    uint32_t sum;
    uint32_t pieces;
    uint64_t record;
    uint64_t origin;
};

/* What a block begins with, in the header's place. */
struct settled {
    uint64_t samples;
    uint64_t names; /* with a NUL behind each */
    uint64_t texts; /* without the type */
    uint64_t record;
    uint64_t origin;
    uint32_t files;
    uint32_t pieces;
    uint32_t format;
    uint32_t version;
    uint32_t sum;
    uint32_t has_type;
};

static_assert(sizeof(struct header) == INDEX_HEADER_SIZE, "on disk");
static_assert(sizeof(struct settled) == INDEX_HEADER_SIZE, "in its place");
static_assert(sizeof(struct index_file) == INDEX_FILE_SIZE, "on disk");
static_assert(sizeof(struct index_row) == INDEX_ROW_SIZE, "on disk");
static_assert(sizeof(struct index_piece) == INDEX_ROW_SIZE, "on disk");

static const char magic[8] = {'C', 'A', 'P', 'I', 'N', 'D', 'E', 'X'};

static const char *const format_names[] = {
    [INDEX_RAW] = "raw",   [INDEX_RECORDS] = "records",
    [INDEX_TAR] = "tar",   [INDEX_TFRECORD] = "tfrecord",
    [INDEX_HDF5] = "hdf5", [INDEX_NPY] = "npy",
    [INDEX_MDS] = "mds",   [INDEX_MEGATRON] = "megatron",
    [INDEX_JSONL] = "jsonl"};

#define FORMATS (sizeof(format_names) / sizeof(format_names[0]))

const char *index_format_name(enum index_format format)
{
    return format >= INDEX_RAW && format < FORMATS ? format_names[format]
                                                   : NULL;
}

enum index_format index_format_parse(const char *name)
{
    for (unsigned i = INDEX_RAW; i < FORMATS; i++)
        if (strcmp(name, format_names[i]) == 0)
            return (enum index_format)i;
    return (enum index_format)0;
}

void index_init(struct index *index, enum index_format format)
{
    *index = (struct index){.format = format};
}

void index_fini(struct index *index)
{
    if (index->version == 0) {
        free(index->files);
        free(index->rows);
        free(index->pieces);
        free(index->names);
        free(index->texts);
        free(index->type);
    }
    free(index->block);
    *index = (struct index){.format = index->format};
}

int index_add_file(struct index *index, const char *name, uint64_t size)
{
    size_t length = strlen(name);

    if (length == 0 || length > INDEX_NAME_MAX || size > INT64_MAX)
        return -EINVAL;
    if (index->nfiles == INDEX_FILES_MAX ||
        index->names_size > UINT32_MAX - length - 1)
        return -E2BIG;
    if (mem_reserve(&index->files, &index->files_room, index->nfiles + 1,
                    sizeof(*index->files)) != 0 ||
        mem_reserve(&index->names, &index->names_room,
                    index->names_size + length + 1, 1) != 0)
        return -ENOMEM;
    memcpy(index->names + index->names_size, name, length + 1);
    index->files[index->nfiles++] =
        (struct index_file){.size = size,
                            .first = index->nrows,
                            .name = (uint32_t)index->names_size,
                            .name_length = (uint32_t)length};
    index->names_size += length + 1;
    return 0;
}

const char *index_name(const struct index *index, uint32_t file)
{
    return index->names + index->files[file].name;
}

bool index_has_prefix(const char *name)
{
    /* Ours, and those of ROMIO and OMPIO. _alone.py has them too. */
    static const char *const prefixes[] = {
        "capstan:", "daos:",  "gpfs:",   "ime:", "lustre:", "nfs:",
        "panfs:",   "pvfs2:", "testfs:", "ufs:", "xfs:",    "quobyte:"};

    if (strchr(name, ':') ==
        NULL) /* each rank asks for each file of an index */
        return false;
    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
        if (strncasecmp(name, prefixes[i], strlen(prefixes[i])) == 0)
            return true;
    return false;
}

char *index_path(const char *dataset, const char *name)
{
    char *path;

    if (*name == '/' || index_has_prefix(name))
        return mem_strdup(name);
    return asprintf(&path, "%s/%s", dataset, name) < 0 ? NULL : path;
}

/* "shard-000000", "shard-000000.tfrecord" and "shard-0123456789ab.jsonl". */
bool index_is_packed_shard(const char *name)
{
    if (strncmp(name, "shard-", 6) == 0 &&
        strspn(name + 6, "0123456789abcdef") == 12 && name[18] == '.')
        return true;
    return strncmp(name, "shard-", 6) == 0 &&
           strspn(name + 6, "0123456789") == 6 &&
           (name[12] == '\0' || strcmp(name + 12, ".tfrecord") == 0);
}

bool index_samples_are_files(const struct index *index)
{
    if (index->format == INDEX_TAR || index->nrows > index->nfiles)
        return false;
    for (uint32_t i = 0; i < index->nfiles; i++)
        if (index_file_count(index, i) > 1 ||
            index_is_packed_shard(index_name(index, i)))
            return false;
    return true;
}

int index_set_type(struct index *index, const char *type)
{
    char *kept;

    if (strlen(type) >= INDEX_TYPE_MAX)
        return -E2BIG;
    kept = mem_strdup(type);
    if (kept == NULL)
        return -ENOMEM;
    free(index->type);
    index->type = kept;
    return 0;
}

int index_add_row(struct index *index, const struct index_row *row)
{
    if (mem_reserve(&index->rows, &index->rows_room, index->nrows + 1,
                    sizeof(*index->rows)) != 0)
        return -ENOMEM;
    index->rows[index->nrows++] = *row;
    return 0;
}

int index_add_piece(struct index *index, const struct index_piece *piece)
{
    if (index->npieces == UINT32_MAX)
        return -E2BIG;
    if (mem_reserve(&index->pieces, &index->pieces_room, index->npieces + 1,
                    sizeof(*index->pieces)) != 0)
        return -ENOMEM;
    index->pieces[index->npieces++] = *piece;
    return 0;
}

int index_add_text(struct index *index, const char *name, uint64_t size,
                   uint64_t *offset_out)
{
    uint64_t room = strlen(name) + 32;
    int length;

    if (mem_reserve(&index->texts, &index->texts_room, index->texts_size + room,
                    1) != 0)
        return -ENOMEM;
    length = snprintf(index->texts + index->texts_size, room, "%" PRIu64 " %s",
                      size, name);
    *offset_out = index->texts_size;
    index->texts_size += (uint64_t)length + 1;
    return 0;
}

const struct index_piece *index_pieces(const struct index *index,
                                       const struct index_row *row)
{
    return (row->offset & INDEX_PIECED) != 0
               ? &index->pieces[row->offset & ~INDEX_PIECED]
               : NULL;
}

unsigned index_dimensions(const struct index *index,
                          const struct index_piece *strided)
{
    const struct index_piece *piece = strided + 1;

    while (piece < index->pieces + index->npieces &&
           piece->kind == INDEX_PIECE_DIMENSION)
        piece++;
    return (unsigned)(piece - strided - 1);
}

uint64_t index_element_at(const struct index_piece *strided, unsigned ndims,
                          uint64_t i)
{
    uint64_t at = strided->offset;

    for (unsigned k = ndims; k > 0; k--) {
        at += i % strided[k].length * strided[k].offset;
        i /= strided[k].length;
    }
    return at;
}

const char *index_header_name(const struct index *index,
                              const struct index_piece *piece,
                              uint64_t *size_out)
{
    char *name;

    *size_out = strtoull(index->texts + piece->offset, &name, 10);
    return name + 1;
}

/* Pieces and texts of another, behind ours. */
static int append_pieces(struct index *index, const struct index *from)
{
    uint64_t texts = index->texts_size;
    int rc = 0;

    if (from->texts_size > 0) {
        rc = mem_reserve(&index->texts, &index->texts_room,
                         texts + from->texts_size, 1);
        if (rc != 0)
            return rc;
        memcpy(index->texts + texts, from->texts, from->texts_size);
        index->texts_size += from->texts_size;
    }
    for (uint64_t i = 0; rc == 0 && i < from->npieces; i++) {
        struct index_piece piece = from->pieces[i];

        if (piece.kind == INDEX_PIECE_HEADER)
            piece.offset += texts;
        rc = index_add_piece(index, &piece);
    }
    return rc;
}

int index_append(struct index *index, const struct index *from)
{
    uint64_t pieces = index->npieces;
    int rc = append_pieces(index, from);

    if (rc == 0 && from->type != NULL && index->type == NULL)
        rc = index_set_type(index, from->type);
    for (uint32_t i = 0; rc == 0 && i < from->nfiles; i++) {
        uint64_t end = from->files[i].first + index_file_count(from, i);

        rc = index_add_file(index, index_name(from, i), from->files[i].size);
        for (uint64_t k = from->files[i].first; rc == 0 && k < end; k++) {
            struct index_row row = from->rows[k];

            if ((row.offset & INDEX_PIECED) != 0)
                row.offset += pieces;
            rc = index_add_row(index, &row);
        }
    }
    return rc;
}

/* The last file that begins at or before the sample; one without samples begins
 * where the next does, and is not the last. */
uint32_t index_file_of(const struct index *index, uint64_t number)
{
    uint32_t low = 0, high = index->nfiles;

    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;

        if (index->files[middle].first <= number)
            low = middle;
        else
            high = middle;
    }
    return low;
}

uint64_t index_file_count(const struct index *index, uint32_t file)
{
    uint64_t end =
        file + 1 < index->nfiles ? index->files[file + 1].first : index->nrows;

    return end - index->files[file].first;
}

static void encode_body(const struct index *index, unsigned char *at)
{
    unsigned char *names = at + index->nfiles * sizeof(struct index_file) +
                           index->nrows * sizeof(struct index_row) +
                           index->npieces * sizeof(struct index_piece);
    uint32_t name = 0;

    for (uint32_t i = 0; i < index->nfiles; i++) {
        const struct index_file *file = &index->files[i];
        struct index_file row = {.size = htole64(file->size),
                                 .first = htole64(file->first),
                                 .name = htole32(name),
                                 .name_length = htole32(file->name_length)};

        memcpy(at, &row, sizeof(row));
        memcpy(names + name, index_name(index, i), file->name_length);
        at += sizeof(row);
        name += file->name_length;
    }
    for (uint64_t i = 0; i < index->nrows; i++) {
        struct index_row row = {.offset = htole64(index->rows[i].offset),
                                .length = htole32(index->rows[i].length),
                                .crc32c = htole32(index->rows[i].crc32c)};

        memcpy(at + i * sizeof(row), &row, sizeof(row));
    }
    at += index->nrows * sizeof(struct index_row);
    for (uint64_t i = 0; i < index->npieces; i++) {
        struct index_piece piece = {.offset = htole64(index->pieces[i].offset),
                                    .length = htole32(index->pieces[i].length),
                                    .kind = htole32(index->pieces[i].kind)};

        memcpy(at + i * sizeof(piece), &piece, sizeof(piece));
    }
    if (index->texts_size > 0)
        memcpy(names + name, index->texts, index->texts_size);
    if (index->type != NULL)
        memcpy(names + name + index->texts_size, index->type,
               strlen(index->type) + 1);
}

/* What needs nothing new is written as it always was. */
static uint32_t version_of(const struct index *index)
{
    if (index->type != NULL)
        return VERSION_TYPE;
    if (index->npieces > 0)
        return VERSION_PIECES;
    for (uint64_t i = 0; i < index->nrows; i++)
        if (index->rows[i].length == 0)
            return VERSION_PIECES;
    return VERSION;
}

int index_encode(const struct index *index, void **data_out, size_t *size_out)
{
    size_t type = index->type != NULL ? strlen(index->type) + 1 : 0;
    size_t names = index->names_size - index->nfiles + index->texts_size + type;
    size_t body = index->nfiles * sizeof(struct index_file) +
                  index->nrows * sizeof(struct index_row) +
                  index->npieces * sizeof(struct index_piece) + names;
    struct header header = {.version = htole32(version_of(index)),
                            .format = htole32(index->format),
                            .files = htole64(index->nfiles),
                            .samples = htole64(index->nrows),
                            .names = htole64(names),
                            .pieces = htole32((uint32_t)index->npieces),
                            .record = htole64(index->record),
                            .origin = htole64(index->origin)};
    unsigned char *data = mem_calloc(1, sizeof(header) + body);

    if (data == NULL)
        return -ENOMEM;
    encode_body(index, data + sizeof(header));
    memcpy(header.magic, magic, sizeof(magic));
    header.sum = htole32(crc32c(0, data + sizeof(header), body));
    memcpy(data, &header, sizeof(header));
    *data_out = data;
    *size_out = sizeof(header) + body;
    return 0;
}

static int decode_header(const void *data, struct header *header_out)
{
    struct header header;

    memcpy(&header, data, sizeof(header));
    header.version = le32toh(header.version);
    header.format = le32toh(header.format);
    header.files = le64toh(header.files);
    header.samples = le64toh(header.samples);
    header.names = le64toh(header.names);
    header.sum = le32toh(header.sum);
    header.pieces = le32toh(header.pieces);
    header.record = le64toh(header.record);
    header.origin = le64toh(header.origin);
    if (memcmp(header.magic, magic, sizeof(magic)) != 0 ||
        header.version < VERSION || header.version > VERSION_TYPE ||
        (header.version == VERSION && header.pieces != 0) ||
        index_format_name((enum index_format)header.format) == NULL ||
        header.files > INDEX_FILES_MAX ||
        header.samples > (uint64_t)INT64_MAX / sizeof(struct index_row) / 2 ||
        header.names > NAMES_MAX || header.record > INDEX_SAMPLE_MAX ||
        (header.samples > 0 && header.files == 0))
        return -EPROTO;
    *header_out = header;
    return 0;
}

static uint64_t body_size(const struct header *header)
{
    return header->files * sizeof(struct index_file) +
           header->samples * sizeof(struct index_row) +
           header->pieces * sizeof(struct index_piece) + header->names;
}

/* The arrays of a block. */
static struct index_file *files_of(void *block)
{
    return (struct index_file *)((char *)block + sizeof(struct header));
}

static struct index_row *rows_of(void *block, uint64_t files)
{
    return (struct index_row *)(files_of(block) + files);
}

static struct index_piece *pieces_of(void *block, uint64_t files,
                                     uint64_t samples)
{
    return (struct index_piece *)(rows_of(block, files) + samples);
}

/* From the order of bytes that an index has to that of this machine. */
static void turn(void *block, const struct header *header)
{
    struct index_file *file = files_of(block);
    struct index_row *row = rows_of(block, header->files);
    struct index_piece *piece =
        pieces_of(block, header->files, header->samples);

    if (htole32(1) == 1)
        return;
    for (uint64_t i = 0; i < header->files; i++, file++)
        *file = (struct index_file){.size = le64toh(file->size),
                                    .first = le64toh(file->first),
                                    .name = le32toh(file->name),
                                    .name_length = le32toh(file->name_length)};
    for (uint64_t i = 0; i < header->samples; i++, row++)
        *row = (struct index_row){.offset = le64toh(row->offset),
                                  .length = le32toh(row->length),
                                  .crc32c = le32toh(row->crc32c)};
    for (uint64_t i = 0; i < header->pieces; i++, piece++)
        *piece = (struct index_piece){.offset = le64toh(piece->offset),
                                      .length = le32toh(piece->length),
                                      .kind = le32toh(piece->kind)};
}

/* Is a file's entry right, behind the one before it? */
static bool file_fits(const struct index_file *file, bool is_first,
                      const char *names, const struct header *header)
{
    uint64_t name = file->name, length = file->name_length;

    return length > 0 && length <= INDEX_NAME_MAX &&
           name + length <= header->names && file->size <= INT64_MAX &&
           file->first <= header->samples &&
           memchr(names + name, '\0', length) == NULL &&
           (is_first ? file->first == 0 : file->first >= file[-1].first);
}

/* Names of files get a NUL each, so all behind them moves. @param names_out how
 * much they take then. */
static int end_names(struct index_file *files, char *names,
                     const struct header *header, uint64_t *names_out)
{
    char *copy = mem_calloc(header->names + header->files + 1, 1);
    uint64_t at = 0, texts = 0;
    int rc = copy != NULL ? 0 : -ENOMEM;

    for (uint64_t i = 0; rc == 0 && i < header->files; i++) {
        struct index_file *file = &files[i];

        if (!file_fits(file, i == 0, names, header) ||
            texts + file->name_length > header->names) {
            rc = -EPROTO;
            break;
        }
        memcpy(copy + at, names + file->name, file->name_length);
        file->name = (uint32_t)at;
        texts += file->name_length;
        at += file->name_length + 1u;
    }
    if (rc == 0) {
        memcpy(copy + at, names + texts, header->names - texts);
        memcpy(names, copy, header->names + header->files);
        *names_out = at;
    }
    free(copy);
    return rc;
}

/* The type is the last text. @return its length, 0: it is none. */
static uint64_t type_length(const char *texts, uint64_t size)
{
    const char *before;

    if (size < 2 || texts[size - 1] != '\0')
        return 0;
    before = memrchr(texts, '\0', size - 1);
    return size - (before != NULL ? (uint64_t)(before + 1 - texts) : 0);
}

int index_settle(void *block, size_t size)
{
    char *body = (char *)block + sizeof(struct header), *names;
    struct settled settled;
    struct header header;
    uint64_t type = 0;
    int rc;

    if (size < sizeof(header) || decode_header(block, &header) != 0 ||
        size - sizeof(header) != body_size(&header) ||
        header.sum != crc32c(0, body, size - sizeof(header)))
        return -EPROTO;
    turn(block, &header);
    settled = (struct settled){.samples = header.samples,
                               .record = header.record,
                               .origin = header.origin,
                               .files = (uint32_t)header.files,
                               .pieces = header.pieces,
                               .format = header.format,
                               .version = header.version,
                               .sum = header.sum};
    names = (char *)(pieces_of(block, header.files, header.samples) +
                     header.pieces);
    rc = end_names(files_of(block), names, &header, &settled.names);
    if (rc != 0)
        return rc;
    settled.texts = header.names + header.files - settled.names;
    if (header.version >= VERSION_TYPE) {
        type = type_length(names + settled.names, settled.texts);
        if (type == 0)
            return -EPROTO;
    }
    settled.has_type = type > 0;
    settled.texts -= type;
    memcpy(block, &settled, sizeof(settled));
    return 0;
}

void index_attach(void *block, struct index *index_out)
{
    const struct settled *settled = block;
    struct index index = {
        .format = (enum index_format)settled->format,
        .record = settled->record,
        .origin = settled->origin,
        .nfiles = settled->files,
        .nrows = settled->samples,
        .npieces = settled->pieces,
        .names_size = settled->names,
        .texts_size = settled->texts,
        .files = files_of(block),
        .rows = rows_of(block, settled->files),
        .pieces = pieces_of(block, settled->files, settled->samples),
        .version = settled->version,
        .sum = settled->sum};

    index.names = (char *)(index.pieces + index.npieces);
    index.texts = index.names + index.names_size;
    if (settled->has_type)
        index.type = index.texts + index.texts_size;
    index.has_file_samples = index_samples_are_files(&index);
    *index_out = index;
}

/* Does a run lie within its file? */
static bool fits(const struct index_file *file, uint64_t offset,
                 uint32_t length)
{
    return offset <= file->size && length <= file->size - offset;
}

/* Is it "SIZE NAME", and its header so long? */
static bool header_fits(const struct index *index,
                        const struct index_piece *piece)
{
    const char *text, *end;

    if (piece->offset >= index->texts_size)
        return false;
    text = index->texts + piece->offset;
    end = memchr(text, '\0', index->texts_size - piece->offset);
    return end != NULL && tar_decimal(&text, end) >= 0 && *text == ' ' &&
           text[1] != '\0' && tar_frame_size(text + 1) == piece->length;
}

/* The bytes of a strided piece; 0: they are too many, or not in the file. */
static uint64_t strided_length(const struct index_piece *first, unsigned ndims,
                               const struct index_file *file)
{
    uint64_t length = first->length, last = first->offset, reach;

    for (unsigned k = 1; k <= ndims; k++) {
        const struct index_piece *piece = &first[k];

        if (length > INDEX_SAMPLE_MAX || piece->length < 2 ||
            ckd_mul(&reach, piece->offset, piece->length - 1) ||
            ckd_add(&last, last, reach))
            return 0;
        length *= piece->length;
    }
    return fits(file, last, first->length) ? length : 0;
}

static bool piece_fits(const struct index *index,
                       const struct index_piece *piece,
                       const struct index_file *file)
{
    switch (piece->kind) {
    case INDEX_PIECE_FILE:
        return fits(file, piece->offset, piece->length);
    case INDEX_PIECE_HEADER:
        return header_fits(index, piece);
    case INDEX_PIECE_LITERAL:
        return piece->length <= sizeof(piece->offset);
    default:
        return piece->kind == INDEX_PIECE_ZEROS;
    }
}

/* Do the pieces from there on make up the sample? */
static bool pieces_fit(const struct index *index, const struct index_row *row,
                       const struct index_file *file)
{
    uint64_t i = row->offset & ~INDEX_PIECED, left = row->length;

    if (i < index->npieces && index->pieces[i].kind == INDEX_PIECE_STRIDED) {
        unsigned ndims = index_dimensions(index, &index->pieces[i]);
        uint64_t length = strided_length(&index->pieces[i], ndims, file);

        if (length == 0 || length > left)
            return false;
        left -= length;
        i += 1 + (uint64_t)ndims;
    }
    while (left > 0) {
        const struct index_piece *piece;

        if (i >= index->npieces)
            return false;
        piece = &index->pieces[i++];
        if (piece->length == 0 || piece->length > left ||
            !piece_fits(index, piece, file))
            return false;
        left -= piece->length;
    }
    return row->length > 0;
}

/* Where the sample behind one may begin, so that a file type can name them in
 * order. */
static uint64_t least_behind(const struct index *index,
                             const struct index_row *row)
{
    return index->version < VERSION_TYPE ? row->offset + row->length
                                         : row->offset;
}

/* A sample lies within its file, behind the one before it there. Pieces may lie
 * anywhere in it. @param least  where it may begin; set for the next. */
static int check_row(const struct index *index, const struct index_row *row,
                     const struct index_file *file, uint64_t *least)
{
    if (row->length > INDEX_SAMPLE_MAX ||
        (row->length == 0 && index->version == VERSION))
        return -EPROTO;
    if ((row->offset & INDEX_PIECED) != 0)
        return pieces_fit(index, row, file) ? 0 : -EPROTO;
    if (row->offset < *least || !fits(file, row->offset, row->length))
        return -EPROTO;
    *least = least_behind(index, row);
    return 0;
}

/* Where a sample of a file may begin. */
static uint64_t least_of(const struct index *index, uint32_t file,
                         uint64_t number)
{
    while (number-- > index->files[file].first)
        if ((index->rows[number].offset & INDEX_PIECED) == 0)
            return least_behind(index, &index->rows[number]);
    return 0;
}

int index_check(const struct index *index, uint64_t first, uint64_t past,
                uint32_t *longest_out)
{
    uint32_t file = 0, longest = 0;
    uint64_t least = 0;
    int rc = 0;

    if (first < past) {
        file = index_file_of(index, first);
        least = least_of(index, file, first);
    }
    for (uint64_t i = first; rc == 0 && i < past; i++) {
        const struct index_row *row = &index->rows[i];

        while (file + 1 < index->nfiles && i >= index->files[file + 1].first) {
            file++;
            least = 0;
        }
        rc = check_row(index, row, &index->files[file], &least);
        if (row->length > longest)
            longest = row->length;
    }
    if (rc == 0)
        *longest_out = longest;
    return rc;
}

int index_decode(const void *data, size_t size, struct index *index_out)
{
    struct index index;
    uint32_t longest;
    void *block;
    int rc;

    block = mem_calloc(1, INDEX_ROOM(size));
    if (block == NULL)
        return -ENOMEM;
    memcpy(block, data, size);
    rc = index_settle(block, size);
    if (rc == 0) {
        index_attach(block, &index);
        rc = index_check(&index, 0, index.nrows, &longest);
    }
    if (rc != 0) {
        free(block);
        return rc;
    }
    index.block = block;
    *index_out = index;
    return 0;
}
