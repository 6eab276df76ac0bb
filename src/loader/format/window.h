/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A sliding read buffer for scanning a file: gives ranges and their CRC32C.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  -EPROTO where the file ends too early, or what reading it returned.
 */
#ifndef CAPSTAN_LOADER_WINDOW_H
#define CAPSTAN_LOADER_WINDOW_H

#include <stddef.h>
#include <stdint.h>

#define WINDOW_SIZE (4u << 20)

/* A file to scan, behind a read callback. */
struct scan_source {
    /* Fill the buffer. @return 0 or a negative code, which ends the scan. */
    int (*read)(void *context, uint64_t offset, void *buffer, size_t length);
    void *context;
    uint64_t size;
};

struct window {
    const struct scan_source *source;
    unsigned char *bytes;
    uint64_t begin; /* of the bytes in the file */
    size_t length;
    uint64_t at; /* where it was looked at last: for messages */
};

/** Allocate the buffer. @return 0 or -ENOMEM. */
int window_init(struct window *window, const struct scan_source *source);
void window_fini(struct window *window);

/**
 * Get bytes at .. at + length - 1 of the file, at most WINDOW_SIZE of them.
 * @param bytes_out  borrowed until the next call.
 */
int window_look(struct window *window, uint64_t at, size_t length,
                const unsigned char **bytes_out);

/** Extend a CRC32C over a range of the file, of any length. */
int window_sum(struct window *window, uint64_t at, uint64_t length,
               uint32_t *crc_inout);

#endif
