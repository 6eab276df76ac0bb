/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * How capstan_commit() talks to `capstan sync --watch`, from any host: by
 * extended attributes of the exported directory, whose names end with 16 hex
 * digits for the repository.
 *
 *   1. The caller reads the status, and then sets the request.
 *   2. The watcher removes the request, raises `begun`, and takes a cut.
 *   3. The caller waits until `cut` or `safe` exceeds the `begun` that it has read.
 *
 * Units    none.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_BASE_COMMIT_STATUS_H
#define CAPSTAN_BASE_COMMIT_STATUS_H

#include <inttypes.h>
#include <stdio.h>

#include "base/own_xattrs.h"

#define COMMIT_XATTR_STATUS OWN_XATTR "export."
/* The requests have no value. */
#define COMMIT_XATTR_NOW OWN_XATTR "cut-now."
#define COMMIT_XATTR_SOON OWN_XATTR "cut-soon."
#define COMMIT_XATTR_NAME_MAX 64
#define COMMIT_STATUS_MAX 160
/* While a caller may wait, the status changes at least so often. */
#define COMMIT_BEAT_MS 1000

struct commit_status {
    uint64_t begun;             /* counts the requests that were taken */
    uint64_t cut, safe, failed; /* the last of those that has got so far */
    uint64_t number;            /* of the last commit */
    uint64_t beat;
};

/** @param text  COMMIT_STATUS_MAX bytes. @return its length. */
static inline size_t commit_status_format(const struct commit_status *status,
                                          char *text)
{
    return (size_t)snprintf(text, COMMIT_STATUS_MAX,
                            "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64
                            " %" PRIu64 " %" PRIu64,
                            status->begun, status->cut, status->safe,
                            status->failed, status->number, status->beat);
}

static inline bool commit_status_parse(const char *text,
                                       struct commit_status *status)
{
    return sscanf(text,
                  "%" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu64
                  " %" SCNu64,
                  &status->begun, &status->cut, &status->safe, &status->failed,
                  &status->number, &status->beat) == 6;
}

#endif
