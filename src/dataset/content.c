/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/content.h"

#include <endian.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/crc32c.h"
#include "base/textfile.h"
#include "base/utf8.h"
#include "loader/format/jsonl.h"
#include "loader/format/megatron.h"
#include "loader/format/npy.h"
#include "loader/format/scan.h"
#include "loader/format/tar.h"

#define FRAME 16u /* of a TFRecord without data */

static const struct {
    const char *magic;
    size_t length;
    const char *name;
    const char *unpack; /* from its input to its output */
} packers[] = {
    {"\x1f\x8b\x08", 3, "gzip", "gunzip"},
    {"\x28\xb5\x2f\xfd", 4, "zstd", "unzstd"},
    {"\xfd"
     "7zXZ",
     5, "xz", "unxz"},
    {"BZh", 3, "bzip2", "bunzip2"},
    {"\x04\x22\x4d\x18", 4, "lz4", "unlz4"},
    {"PK\x03\x04", 4, "zip", "funzip"},
    /* TFRecord's other compression, at its three levels. */
    {"\x78\x01", 2, "zlib", "zlib-flate -uncompress"},
    {"\x78\x9c", 2, "zlib", "zlib-flate -uncompress"},
    {"\x78\xda", 2, "zlib", "zlib-flate -uncompress"},
};

static bool has_suffix(const char *name, const char *suffix)
{
    size_t length = strlen(name), tail = strlen(suffix);

    return length >= tail && strcmp(name + length - tail, suffix) == 0;
}

static bool has_any_suffix(const char *name, const char *stem,
                           const char *const *endings)
{
    char suffix[32];

    for (; *endings != NULL; endings++) {
        snprintf(suffix, sizeof(suffix), "%s%s", stem, *endings);
        if (has_suffix(name, suffix))
            return true;
    }
    return false;
}

/* The first is that of a file without compression. */
static const char *const compressions[] = {"",    ".gz",  ".zst", ".zstd",
                                           ".xz", ".bz2", ".lz4", NULL};

bool content_is_csv(const char *name)
{
    return has_any_suffix(name, ".csv", compressions) ||
           has_any_suffix(name, ".tsv", compressions);
}

bool content_needs_converting(const char *name)
{
    static const char *const others[] = {".parquet", ".arrow", ".feather",
                                         ".tgz", NULL};

    return content_is_csv(name) || has_any_suffix(name, "", others) ||
           has_any_suffix(name, ".tar", compressions + 1) ||
           has_any_suffix(name, ".json", compressions + 1) ||
           has_any_suffix(name, ".jsonl", compressions + 1);
}

/* True for "x.tfrecord", "x.tfrecords", "x.tfrecord-00000-of-00010" and
 * "x.tfrecord.3"; not for "x.tfrecord.gz" or "x.tfrecord.idx". */
static bool is_tfrecord_name(const char *name)
{
    const char *at = strstr(name, ".tfrecord");

    for (at = at != NULL ? at + 1 : NULL; at != NULL; at = strchr(at + 1, '.'))
        if (*at == '.' && (at[1] < '0' || at[1] > '9'))
            return false;
    return strstr(name, ".tfrecord") != NULL || has_suffix(name, ".tfrec");
}

enum index_format content_of_name(const char *name)
{
    if (has_suffix(name, ".tar"))
        return INDEX_TAR;
    if (has_suffix(name, ".npy"))
        return INDEX_NPY;
    if (has_suffix(name, ".mds"))
        return INDEX_MDS;
    if (has_suffix(name, ".jsonl") || has_suffix(name, ".ndjson"))
        return INDEX_JSONL;
    return is_tfrecord_name(name) ? INDEX_TFRECORD : (enum index_format)0;
}

/* True if a file begins with a record's length and that length's checksum. */
static bool is_tfrecord(const unsigned char *head, uint64_t size)
{
    uint64_t length;
    uint32_t sum;

    if (size < FRAME)
        return false;
    memcpy(&length, head, 8);
    memcpy(&sum, head + 8, 4);
    return le32toh(sum) == scan_mask(crc32c(0, head, 8)) &&
           le64toh(length) <= size - FRAME;
}

static enum index_format format_of(const unsigned char *head, uint64_t size)
{
    struct tar_header header;

    if (size >= TAR_BLOCK && tar_header_decode(head, &header) == 0 &&
        !header.is_end)
        return INDEX_TAR;
    if (is_tfrecord(head, size))
        return INDEX_TFRECORD;
    if (size >= 8 && memcmp(head, "\x89HDF\r\n\x1a\n", 8) == 0)
        return INDEX_HDF5;
    if (size >= 8 && memcmp(head, NPY_MAGIC, 6) == 0)
        return INDEX_NPY;
    return (enum index_format)0;
}

char *content_rename(const char *name, const char *from, const char *to)
{
    char *other;

    if (!has_suffix(name, from) ||
        asprintf(&other, "%.*s%s", (int)(strlen(name) - strlen(from)), name,
                 to) < 0)
        return NULL;
    return other;
}

bool content_is_megatron(const struct place *place, const char *name)
{
    char *other = content_rename(name, ".bin", ".idx");
    char head[MEGATRON_MAGIC_SIZE];
    struct place_entry entry;
    struct place_file file;
    bool is_it = false;

    if (other != NULL && place_look(place, other, &entry) == 0 &&
        entry.size > sizeof(head) &&
        place_read_open(place, other, &file) == 0) {
        is_it = place_read(&file, 0, head, sizeof(head)) == 0 &&
                memcmp(head, MEGATRON_MAGIC, sizeof(head)) == 0;
        place_file_close(&file);
    }
    free(other);
    return is_it;
}

/* True if `head` is UTF-8 text. A character cut off at its end is allowed. */
static bool is_text(const unsigned char *head, size_t length)
{
    for (size_t at = 0, step; at < length; at += step) {
        step = utf8_sequence(head + at, length - at);
        if (step == 0)
            return length == TAR_BLOCK && length - at < 4;
        if (head[at] < ' ' && (head[at] < '\t' || head[at] > '\r'))
            return false;
    }
    return length > 0;
}

/* True for Parquet and Arrow, by magic number or name: Arrow's streams, as
 * Hugging Face saves them, have no magic number. */
static bool is_table(const char *name, const unsigned char *head)
{
    return memcmp(head, "PAR1", 4) == 0 || memcmp(head, "ARROW1", 6) == 0 ||
           has_suffix(name, ".arrow") || has_suffix(name, ".parquet");
}

static bool is_jsonl(struct place_file *file, const unsigned char *head)
{
    struct scan_source source = place_source(file);

    return head[textfile_mark_length(head, TAR_BLOCK)] == '{' &&
           jsonl_is_likely(&source);
}

int content_read(const char *name, struct place_file *file,
                 struct content *content_out)
{
    unsigned char head[TAR_BLOCK] = {0};
    size_t length = file->size < sizeof(head) ? file->size : sizeof(head);
    struct content content = {.packed = NULL};

    if (length > 0 && place_read(file, 0, head, length) != 0)
        return -1;
    content.is_index = memcmp(head, "CAPINDEX", 8) == 0 ||
                       memcmp(head, MEGATRON_MAGIC, MEGATRON_MAGIC_SIZE) == 0 ||
                       (has_suffix(name, "index.json") &&
                        memmem(head, length, "column_encodings", 16) != NULL);
    content.format = content_is_megatron(file->place, name)
                         ? INDEX_MEGATRON
                         : format_of(head, file->size);
    if ((int)content.format == 0 && is_jsonl(file, head))
        content.format = INDEX_JSONL;
    content.is_table = (int)content.format == 0 && is_table(name, head);
    content.is_text = is_text(head, length);
    if (head[0] == 0x80 && (head[1] == 4 || head[1] == 5) && head[2] == 0x95)
        content.mark_length = 3; /* a pickle */
    for (size_t i = 0; i < sizeof(packers) / sizeof(packers[0]); i++)
        if ((int)content.format == 0 && length >= packers[i].length &&
            memcmp(head, packers[i].magic, packers[i].length) == 0) {
            content.packed = packers[i].name;
            content.unpack = packers[i].unpack;
            content.mark_length = packers[i].length;
        }
    *content_out = content;
    return 0;
}
