/* SPDX-License-Identifier: BSD-3-Clause */
#include "agents/mover/source.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"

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

unsigned source_settling_us(const struct fs *repo,
                            const struct capstan_origin *origin,
                            const struct fs_entry *entry)
{
    int64_t age_ns = (int64_t)clock_wall(clock_real()) - entry->mtime_ns;

    return repo->ops->is_flat || origin->is_archive ||
                   entry->mtime_ns % (int64_t)NS_PER_SEC != 0 ||
                   llabs(age_ns) >= COARSE_NS
               ? 0
               : (unsigned)((COARSE_NS - age_ns) / 1000);
}
