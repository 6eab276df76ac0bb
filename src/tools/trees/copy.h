/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The copying of one file into, out of or within the cluster, with several
 * large requests under way.
 *
 * Units    bytes.
 * Threads  one.
 * Failure  said on stderr; the destination is as it was, unless
 *          output_overwrite() has said otherwise.
 */
#ifndef CAPSTAN_TOOLS_COPY_H
#define CAPSTAN_TOOLS_COPY_H

#include <stdbool.h>
#include <stdint.h>

#include <capstan/namespace.h>

#include "tools/progress.h"
#include "tools/trees/origins.h"

#define COPY_BUFFERS_BYTES (16u << 20)

struct copy {
    struct capstan_session *session; /* NULL: nothing in a cluster is meant */
    struct progress *progress;
    uint32_t stripe_size; /* of new files; 0: the cluster's default */
    uint16_t width;       /* the same */
    char *buffers;
    bool is_kept;         /* copy_batch(): mode, times and owner as they are */
    struct origin_guard guard; /* copy_init() gives it no index */
};

/* Where a copy comes from or goes to. */
struct copy_end {
    const char *path; /* here, "-" is standard input or output */
    bool is_remote;
};

/** @param session, progress  borrowed. @return 0 or -1. */
int copy_init(struct copy *copy, struct capstan_session *session,
              struct progress *progress);
void copy_fini(struct copy *copy);

/** Copy a file's bytes.
 *  @param source  as it was found; a new file gets its mode, less the umask.
 *  @return 0 or -1. */
int copy_file(struct copy *copy, struct copy_end from, struct copy_end to,
              const struct capstan_stat *source);

/** The same, from the file's bytes. */
int copy_bytes(struct copy *copy, const void *bytes, struct copy_end to,
               const struct capstan_stat *source);

/** What a new file gets. */
struct capstan_layout copy_layout(const struct copy *copy,
                                  const struct capstan_stat *source);

#endif
