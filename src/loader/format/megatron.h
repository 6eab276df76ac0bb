/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the documents in Megatron-LM's token files. NAME.bin has the tokens of
 * all documents, back to back; NAME.idx says where they begin:
 *
 *     u8  magic[9] "MMIDIDX\0\0", u64 version 1, u8 type, u64 sequences,
 *     u64 documents + 1
 *     i32 length[sequences]      in tokens
 *     i64 pointer[sequences]     into NAME.bin, in bytes
 *     i64 document[documents + 1]   its first sequence; the last: their count
 *
 * Units    bytes.
 * Threads  no state.
 * Failure  as scan_file(); `why` says more, if there is more.
 */
#ifndef CAPSTAN_LOADER_MEGATRON_H
#define CAPSTAN_LOADER_MEGATRON_H

#include "loader/format/scan.h"
#include "loader/format/type.h"

#define MEGATRON_MAGIC "MMIDIDX\0"
#define MEGATRON_MAGIC_SIZE 9u

struct megatron {
    struct type type; /* of a token */
    uint64_t sequences;
    uint64_t documents; /* and 1 */
    uint64_t loose;     /* sequences behind the last document */
    uint64_t bytes;     /* of NAME.bin, up to the end of the last sequence */
};

/** Read the type and counts from NAME.idx, and compute the size of NAME.bin. */
int megatron_read(const struct scan_source *index, struct megatron *out);

/** Call `found` for each document, and for each sequence outside any document.
 *  @param why_out  set on failure: static, or NULL. */
int megatron_scan(const struct scan_source *index,
                  const struct scan_source *tokens, scan_row_fn found,
                  void *context, uint64_t *at_out, const char **why_out);

#endif
