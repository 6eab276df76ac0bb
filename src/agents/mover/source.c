/* SPDX-License-Identifier: BSD-3-Clause */
#include "agents/mover/source.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/number.h"

constexpr int64_t COARSE_NS = 2100 * (int64_t)NS_PER_MS;

int source_failure(char *failure, const char *cause, const char *remedy)
{
    size_t room = CAPSTAN_FAILURE_MAX - strlen(remedy) - 1, len = strlen(cause);

    if (len > room)
        cause += len - room;
    memcpy(mempcpy(failure, cause, strlen(cause)), remedy, strlen(remedy) + 1);
    return -1;
}

int source_fail(struct fs **repo_p, const struct mover_options *options,
                const struct capstan_origin *origin, char *failure)
{
    struct fs *repo = *repo_p;
    const char *remedy = "";

    if (repo->code == -ESTALE && !origin->is_archive)
        remedy =
            options->is_of_job
                ? "; the next job gets what is there now"
                : "; `capstan import` again gives the name what is there now";
    else if (repo->code == -EACCES && repo->ops->is_flat && !options->is_of_job)
        remedy = "; `capstan mover --background REPOSITORY` takes new keys";
    if (repo->code != -ECANCELED)
        source_failure(failure, repo->error, remedy);
    fs_close(repo);
    *repo_p = nullptr;
    return -1;
}

int source_find(struct fs **repo_p, const struct mover_options *options,
                fs_stopped_fn *is_stopped, const struct capstan_origin *origin,
                uint64_t size, struct fs_entry *entry_out, char *failure)
{
    const struct fs_options how = mover_repo_options(options, is_stopped);
    char error[FS_ERROR_MAX];

    if (*repo_p == nullptr &&
        (*repo_p = origin_open(options->repository, &how, error)) == nullptr)
        return source_failure(failure, error, "");
    return origin_find(*repo_p, origin, size, false, entry_out) == 0
               ? 0
               : source_fail(repo_p, options, origin, failure);
}

/* An object has no times to go by. Its ETag makes one that precedes all fetches. */
struct capstan_stamp source_stamp(const struct fs *repo,
                                  const struct capstan_origin *origin,
                                  const struct fs_entry *entry)
{
    const uint32_t attributes[] = {entry->mode, entry->uid, entry->gid,
                                   entry->nlink};
    bool needs_proof = origin->is_archive && origin->has_crc;
    char etag[CAPSTAN_VERSION_MAX];

    origin_etag(origin, etag);
    if (repo->ops->is_flat)
        return (struct capstan_stamp){
            -(int64_t)(hash_name(0, entry->text, strlen(entry->text)) >> 1),
            UINT64_MAX,
            .is_doubted = needs_proof && (*entry->text == '\0' ||
                                          strcmp(entry->text, etag) != 0)};
    return (struct capstan_stamp){
        entry->ctime_ns, greatest(entry->ino, 1),
        hash_name(0, (const char *)attributes, sizeof(attributes)),
        .is_doubted = needs_proof};
}

int source_check(struct fs *repo, struct capstan_session *session, uint64_t ino,
                 const char *key, const struct capstan_stamp *stamp)
{
    bool fits;
    int rc = capstan_stamp_check(session, ino, stamp, &fits);

    if (rc != 0)
        return fs_fail(repo, rc == -ETIMEDOUT ? -ECANCELED : -EIO, key, "%s",
                       capstan_session_error(session));
    return fits ? 0 : fs_fail(repo, -ESTALE, key, "has changed");
}

static unsigned settling_us(int64_t time_ns)
{
    int64_t age_ns = (int64_t)clock_wall(clock_real()) - time_ns;

    return time_ns % (int64_t)NS_PER_SEC != 0 || llabs(age_ns) >= COARSE_NS
               ? 0
               : (unsigned)((COARSE_NS - age_ns) / 1000);
}

unsigned source_settling_us(const struct fs *repo,
                            const struct capstan_origin *origin,
                            const struct fs_entry *entry)
{
    return repo->ops->is_flat || origin->is_archive
               ? 0
               : (unsigned)greatest(settling_us(entry->mtime_ns),
                                    settling_us(entry->ctime_ns));
}
