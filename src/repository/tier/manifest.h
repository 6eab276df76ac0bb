/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Builds and parses an archive's manifest: the names that one run of `capstan
 * tier archive` has seen. manifest_readme, in every archive, has the format.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  manifest_add() any; it takes the lock.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_REPOSITORY_TIER_MANIFEST_H
#define CAPSTAN_REPOSITORY_TIER_MANIFEST_H

#include <pthread.h>

#include "transfer/fs/fs.h"

#define MANIFEST_SUFFIX ".manifest"

extern const char manifest_readme[];

struct manifest_entry {
    const char *path; /* in the cluster, without its first slash */
    const char *text; /* a file's object, a link's target, or "" */
    const char *etag; /* with which the object was read back, or "" */
    const char *acls; /* as acls_format(); the mode is then their floor */
    enum fs_type type;
    uint32_t mode, crc;
    uint32_t uid, gid; /* RIGHTS_NO_ID if the line has none */
    uint64_t size;
    int64_t mtime_ns;
};

struct manifest {
    pthread_mutex_t lock; /* over the rest */
    char **lines;
    size_t count, room;
    size_t files;
    uint32_t mode,
        gid; /* that let only those read who may list all its directories */
    bool is_short; /* of memory */
};

#define MANIFEST_INIT {.lock = PTHREAD_MUTEX_INITIALIZER, .mode = 0666}

void manifest_add(struct manifest *manifest,
                  const struct manifest_entry *entry);
void manifest_fini(struct manifest *manifest);

/** Encode a manifest. The same entries, in any order, give the same text.
 *  @return the text, to be freed; NULL if an allocation failed, now or
 *  before. */
char *manifest_encode(struct manifest *manifest, size_t *size_out);

/** Called for each entry, whose texts point into the manifest's.
 *  @return 0 to go on. */
typedef int manifest_entry_fn(void *ctx, const struct manifest_entry *entry);

/** Parse a manifest, and call take() for each entry.
 *  @param text  followed by a NUL; it is changed.
 *  @return 0, -EBADMSG, or the value of take(). Damage is found before the
 *  first entry is taken. */
int manifest_decode(char *text, size_t size, manifest_entry_fn *take,
                    void *ctx);

#endif
