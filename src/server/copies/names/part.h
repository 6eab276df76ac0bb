/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Encodes and decodes parts, the messages of the names log. A part takes a
 * copy's store from one position to a later one.
 *
 * A part is a head and records, in the order in which they take effect:
 *
 *   PUT, DEL          a pair comes or goes
 *   RANGE PAIR... END all pairs whose key is above that of RANGE, up to that of
 *                     the last PAIR; with an END, up to the last key there is
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  part_open() trusts nothing. What it lets pass is taken as it is.
 */
#ifndef CAPSTAN_SERVER_COPIES_NAMES_PART_H
#define CAPSTAN_SERVER_COPIES_NAMES_PART_H

#include "meta/names_position.h"

#define PART_HEAD_LEN 48

enum part_kind {
    PART_PUT = 1,
    PART_DEL = 2,
    PART_RANGE = 3,
    PART_PAIR = 4,
    PART_END = 5,
};

struct part_record {
    enum part_kind kind;
    const void *key;
    size_t key_len;
    const void *value;
    size_t value_len;
};

struct part_head {
    struct names_position from; /* where the store must be */
    struct names_position to;
    bool is_first;   /* wherever the store is: it is filled from here on */
    bool wants_sync; /* durable before it is acknowledged */
};

struct part {
    struct part_head head;
    const uint8_t *at; /* the next record */
    const uint8_t *end;
};

/* A growing buffer of encoded records. Zeroed, it is empty. */
struct part_bytes {
    uint8_t *at;
    size_t len;
    size_t room;
};

/** Append a record. @return 0 or -ENOMEM (nothing was appended). */
int part_add(struct part_bytes *bytes, const struct part_record *record);
void part_bytes_fini(struct part_bytes *bytes);

/**
 * Overwrite the value of the record at offset `at`.
 * @return false, with nothing changed, if kind, key or length differ.
 */
bool part_replace(struct part_bytes *bytes, size_t at,
                  const struct part_record *record);

/** Write the head and its checksum into a part's first PART_HEAD_LEN bytes. */
void part_seal(uint8_t *bytes, size_t len, const struct part_head *head);

/**
 * Validate a whole part, and prepare to read its records.
 * @return 0, -ERR_CORRUPT (wrong checksum) or -ERR_PROTOCOL (malformed).
 */
int part_open(const uint8_t *bytes, size_t len, struct part *part_out);

/** Take the next record. @return false: there is none. */
bool part_next(struct part *part, struct part_record *record_out);

#endif
