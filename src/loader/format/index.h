/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The index of a dataset: which files it has, which bytes of them are a sample,
 * and what each sample sums to. Little-endian:
 *
 *     header   u8  magic[8]      "CAPINDEX"
 *              u32 version       3 if there is a type, else 2 if there are
 *                                pieces or empty samples, else 1
 *              u32 format        enum index_format
 *              u64 files         their count
 *              u64 samples       their count
 *              u64 names         in bytes
 *              u32 sum           CRC32C of all behind the header
 *              u32 pieces        their count
 *              u64 record        length of fixed-size records, else 0
 *              u64 origin        of what it was made: a digest, or 0
 *     file     u64 size          of the file when it was indexed
 *              u64 first         its first sample's number
 *              u32 name          where its name begins in the names
 *              u32 name_length
 *     sample   u64 offset        in its file; or INDEX_PIECED and the number
 *                                of its first piece
 *              u32 length        0 .. INDEX_SAMPLE_MAX
 *              u32 crc32c
 *     piece    u64 offset        in the file; of a header: of its text, behind
 *                                the names of files
 *              u32 length
 *              u32 kind          enum index_piece_kind
 *     names    bytes; a name is relative to the index's directory. Then texts,
 *              each ended by NUL: "SIZE NAME" of each header, the records
 *              of provenance.h, and last the type if there is one, as JSON
 *
 * A sample is a run of its file, mostly. One whose members lie apart, or are
 * sparse files or hard links, is put together of pieces, as many as make up its
 * length: so it is bytes of a tar file all the same. Where there is a type,
 * samples may overlap: each begins at or behind where the one before it does.
 *
 * A row of an array in Fortran's order is one strided piece, followed by its
 * dimensions, the slowest first. A label from another file follows its row as
 * literal pieces.
 *
 * An index that was decoded is one block of memory, which processes can share:
 * one of them settles it, then each attaches itself and checks a part.
 *
 * Units    bytes.
 * Threads  no state; an index belongs to one thread until it is read-only.
 * Failure  outputs are left as they were.
 */
#ifndef CAPSTAN_LOADER_INDEX_H
#define CAPSTAN_LOADER_INDEX_H

#include <stddef.h>
#include <stdint.h>

#define INDEX_HEADER_SIZE 64
#define INDEX_FILE_SIZE 24
#define INDEX_ROW_SIZE 16
#define INDEX_FILES_MAX (1u << 24)
#define INDEX_NAME_MAX 4096u
#define INDEX_SAMPLE_MAX 0x7fffffffu
#define INDEX_TYPE_MAX (1u << 20)

enum index_format {
    INDEX_RAW = 1,     /* samples of any length, one behind the other */
    INDEX_RECORDS = 2, /* of one length */
    INDEX_TAR = 3,     /* WebDataset: a sample is a run of members */
    INDEX_TFRECORD = 4,
    INDEX_HDF5 = 5,    /* rows for HDF5 to read, as if they lay one behind the
                          other; a file's name is "FILE#DATASET" */
    INDEX_NPY = 6,     /* rows of NumPy's arrays, along the first dimension */
    INDEX_MDS = 7,     /* MosaicML's shards */
    INDEX_MEGATRON = 8, /* documents of tokens */
    INDEX_JSONL = 9     /* lines of JSON */
};

/* Memory for an index of so many bytes: the names of files get a NUL each. */
#define INDEX_ROOM(size) ((size) + (size) / INDEX_FILE_SIZE + 1)

#define INDEX_PIECED ((uint64_t)1 << 63)

struct index_row {
    uint64_t offset;
    uint32_t length;
    uint32_t crc32c;
};

enum index_piece_kind {
    INDEX_PIECE_FILE,
    INDEX_PIECE_ZEROS,
    INDEX_PIECE_HEADER,    /* of a tar member, as tar_frame_encode() makes it */
    INDEX_PIECE_STRIDED,   /* the first element of an array */
    INDEX_PIECE_DIMENSION, /* offset: the stride in bytes; length: how many */
    INDEX_PIECE_LITERAL    /* offset: up to 8 bytes, the lowest first */
};

struct index_piece {
    uint64_t offset;
    uint32_t length;
    uint32_t kind;
};

struct index_file {
    uint64_t size;
    uint64_t first;
    uint32_t name; /* where it begins in the names: index_name() */
    uint32_t name_length;
};

struct index {
    enum index_format format;
    uint64_t record;
    uint64_t origin;
    uint32_t nfiles;
    size_t files_room;
    uint64_t nrows;
    size_t rows_room;
    uint64_t npieces;
    size_t pieces_room;
    uint64_t names_size;
    size_t names_room;
    uint64_t texts_size;
    size_t texts_room;
    struct index_file *files;
    struct index_row *rows;
    struct index_piece *pieces;
    char *names; /* of files, each ended by NUL */
    char *texts; /* of headers and provenance.h, each ended by NUL */
    char *type; /* what samples are, as JSON (capstan_loader_type()); or NULL */
    uint32_t version;      /* of one that was decoded */
    uint32_t sum;          /* likewise: its header's */
    bool has_file_samples; /* likewise: index_samples_are_files() */
    void *
        block; /* in which all that lies, if it was decoded: nothing is added */
};

/** Begin an empty index. */
void index_init(struct index *index, enum index_format format);
void index_fini(struct index *index);

/** Add a file; the rows that follow are its. @return 0, -EINVAL (name), -E2BIG
 *  (too many files) or -ENOMEM. */
int index_add_file(struct index *index, const char *name, uint64_t size);

/** Add a sample of the last file. @return 0 or -ENOMEM. */
int index_add_row(struct index *index, const struct index_row *row);

/** Add a piece; those of a sample come one after another, and before it.
 *  @return 0, -E2BIG or -ENOMEM. */
int index_add_piece(struct index *index, const struct index_piece *piece);

/** Keep the name and size of a member for a piece that is its header.
 *  @param offset_out  for that piece. @return 0 or -ENOMEM. */
int index_add_text(struct index *index, const char *name, uint64_t size,
                   uint64_t *offset_out);

/** The pieces of a sample, borrowed; NULL: it is a run of its file. */
const struct index_piece *index_pieces(const struct index *index,
                                       const struct index_row *row);

/** How many dimensions follow a strided piece of the index. */
unsigned index_dimensions(const struct index *index,
                          const struct index_piece *strided);

/** Where element number i of a strided piece lies in its file.
 *  @param ndims  pieces behind it that are its dimensions. */
uint64_t index_element_at(const struct index_piece *strided, unsigned ndims,
                          uint64_t i);

/** The name, borrowed, and size of the member that a header is of. */
const char *index_header_name(const struct index *index,
                              const struct index_piece *piece,
                              uint64_t *size_out);

/** Say what samples are. @param type  copied. @return 0, -E2BIG or -ENOMEM. */
int index_set_type(struct index *index, const char *type);

/** The name of a file, borrowed. */
const char *index_name(const struct index *index, uint32_t file);

/** Does a name begin with the prefix of a file system, as "capstan:/x" and
 *  "ufs:x" do? "10:15.npy" does not. */
bool index_has_prefix(const char *name);

/** "DATASET/NAME", or the name alone if it is absolute or has a prefix of its
 *  own. @return owned, NULL: out of memory. */
char *index_path(const char *dataset, const char *name);

/** True for the names of capstan.convert's shards, and of those of `capstan
 *  pack` that are not tar. */
bool index_is_packed_shard(const char *name);

/** Is each sample a file of its own, whose name is the sample's? Not so in tar
 *  files and the shards of `capstan pack` and capstan.convert, even if one has
 *  a single sample. */
bool index_samples_are_files(const struct index *index);

/** Add all files and rows of another. @return as index_add_file(). */
int index_append(struct index *index, const struct index *from);

/** The file in which a sample lies; the number must be below nrows. */
uint32_t index_file_of(const struct index *index, uint64_t number);

/** The name of the file that a sample is. NULL: samples are parts of files, or
 *  there is no such sample. */
static inline const char *index_sample_name(const struct index *index,
                                            uint64_t number)
{
    return index->has_file_samples && number < index->nrows
               ? index_name(index, index_file_of(index, number))
               : NULL;
}

/** Samples of a file. */
uint64_t index_file_count(const struct index *index, uint32_t file);

/** Write an index into fresh memory. @param data_out  ended with free(3).
 *  @return 0 or -ENOMEM. */
int index_encode(const struct index *index, void **data_out, size_t *size_out);

/** Read an index; every field is checked. @param index_out  ended with
 *  index_fini(). @return 0, -EPROTO (not an index, or damaged), -ENOMEM. */
int index_decode(const void *data, size_t size, struct index *index_out);

/** The same by several processes. One turns the bytes of an index, in
 * INDEX_ROOM() of memory, into a block. @return as index_decode(). */
int index_settle(void *block, size_t size);

/** See an index in a block, borrowed; index_fini() leaves that alone. */
void index_attach(void *block, struct index *index_out);

/** Check samples first .. past - 1. @param longest_out  length of the longest.
 *  @return 0 or -EPROTO. */
int index_check(const struct index *index, uint64_t first, uint64_t past,
                uint32_t *longest_out);

/** "tar" and the like. NULL: no such format. */
const char *index_format_name(enum index_format format);

/** The format of a name, 0 if there is none such. */
enum index_format index_format_parse(const char *name);

#endif
