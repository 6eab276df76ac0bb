/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The head of a checkpoint file, for its writers and for exports.
 *
 *     0      commit record A: "CAPCKPT1", u64 generation, u64 index offset, u64
 *            index length, u32 CRC32 of the index, u32 CRC32 of what is before
 *            it, CHECKPOINT_ERASES
 *     4096   commit record B, the same
 *     8192   data
 *
 * Units    bytes.
 * Threads  no state.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_COMMIT_RECORD_H
#define CAPSTAN_BASE_COMMIT_RECORD_H

#include <endian.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#define CHECKPOINT_RECORD 4096u
#define CHECKPOINT_BEGIN (2 * CHECKPOINT_RECORD)
/* The writer erases a record before it overwrites that record's data. */
#define CHECKPOINT_ERASES 'R'

struct [[gnu::packed]] commit_record {
    char magic[8];
    uint64_t generation;
    uint64_t at; /* of the index */
    uint64_t length;
    uint32_t index_crc;
    uint32_t crc;
    char erases;
};

/** The CRC32 of zlib, PNG and Ethernet. */
static inline uint32_t crc32_ieee(uint32_t crc, const void *bytes,
                                  size_t length)
{
    const unsigned char *at = bytes;

    crc = ~crc;
    for (size_t i = 0; i < length; i++) {
        crc ^= at[i];
        for (int bit = 0; bit < 8; bit++)
            crc = crc >> 1 ^ (0xedb88320u & -(crc & 1));
    }
    return ~crc;
}

/** Decode a stored record. One that is not whole gives zeros. */
static inline struct commit_record commit_record_decode(const void *bytes)
{
    struct commit_record record;

    memcpy(&record, bytes, sizeof(record));
    if (memcmp(record.magic, "CAPCKPT1", 8) != 0 ||
        le32toh(record.crc) !=
            crc32_ieee(0, bytes, offsetof(struct commit_record, crc)))
        return (struct commit_record){.generation = 0};
    record.generation = le64toh(record.generation);
    record.at = le64toh(record.at);
    record.length = le64toh(record.length);
    record.index_crc = le32toh(record.index_crc);
    return record;
}

#endif
