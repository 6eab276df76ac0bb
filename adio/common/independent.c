/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Whether ranks read the same bytes is estimated by weighted MinHash. For each of a few
 * hash functions, a rank keeps the read whose hash, divided by its length, is least.
 * The least of all ranks is then a read drawn in proportion to its bytes, and each rank
 * that has made this read has it as its own least. Reads that overlap, but begin at
 * different offsets, count as different.
 */
#include "adio/common/independent.h"

#include "base/rng.h"

#include <inttypes.h>
#include <stdio.h>

#define SHARED_BYTES_MIN (1u << 20) /* less is not worth a change */
#define MANY_CALLS 1000u
#define SMALL_BYTES 16384u /* such a call's time is mostly its request's */

/* The sums over all ranks, and the sampled reads that these have made. */
enum { READS, WRITES, READ, WRITTEN, REQUESTS, MOVED, MATCHES, SUMS };

void independent_count(struct adio_file *file, enum coll_verb verb,
                       const struct run *runs, size_t nruns)
{
    struct adio_independent *counts = &file->independent;
    uint64_t bytes = 0, hash = 0;

    for (size_t i = 0; i < nruns; i++) {
        bytes += runs[i].length * runs[i].count;
        hash = rng_mix(hash ^ runs[i].offset);
    }
    counts->calls[verb]++;
    counts->bytes[verb] += bytes;
    for (unsigned i = 0;
         verb == COLL_READ && bytes > 0 && i < ADIO_SAMPLED_READS; i++) {
        /* The complement, so that 0 stands for no read. */
        uint64_t key = INT64_MAX - (rng_mix(hash + i + 1) >> 1) / bytes;

        if (key > counts->sampled[i])
            counts->sampled[i] = key;
    }
}

static struct adio_traffic traffic_of(struct adio_file *file)
{
    struct adio_traffic traffic = {0};

    if (file->driver->traffic != NULL)
        file->driver->traffic(file, &traffic);
    return traffic;
}

void independent_leave_out(struct adio_file *file, int sign)
{
    struct adio_traffic *collective = &file->independent.collective, now;

    if (!file->hints.is_reporting)
        return;
    now = traffic_of(file);
    collective->requests += (uint64_t)sign * now.requests;
    collective->bytes += (uint64_t)sign * now.bytes;
}

static uint64_t count_matches(const struct adio_file *file)
{
    const uint64_t *mine = file->independent.sampled;
    uint64_t all[ADIO_SAMPLED_READS], count = 0;

    PMPI_Allreduce(mine, all, ADIO_SAMPLED_READS, MPI_INT64_T, MPI_MAX,
                   file->comm);
    for (unsigned i = 0; i < ADIO_SAMPLED_READS; i++)
        count += mine[i] != 0 && mine[i] == all[i];
    return count;
}

static bool are_small(uint64_t calls, uint64_t bytes, uint64_t requests)
{
    return calls >= MANY_CALLS && bytes / calls < SMALL_BYTES &&
           requests >= calls / 2;
}

static void advise(const char *name, const uint64_t *sums)
{
    double readers = (double)sums[MATCHES] / ADIO_SAMPLED_READS;
    bool has_more_writes = sums[WRITES] > sums[READS];

    if (readers >= 1.75 && sums[READ] >= SHARED_BYTES_MIN)
        fprintf(stderr,
                "capstan: %s: advice: about %.0f ranks read the same bytes "
                "independently; a collective read fetches them once\n",
                name, readers);
    else if (has_more_writes &&
             are_small(sums[WRITES], sums[WRITTEN], sums[REQUESTS]))
        fprintf(stderr,
                "capstan: %s: advice: small writes wait for a request each; "
                "write more in one call, or write collectively\n",
                name);
    else if (!has_more_writes &&
             are_small(sums[READS], sums[READ], sums[REQUESTS]))
        fprintf(stderr,
                "capstan: %s: advice: small reads wait for a request each; "
                "read a batch of samples in one call\n",
                name);
}

void independent_report(struct adio_file *file)
{
    const struct adio_independent *counts = &file->independent;
    const struct adio_traffic traffic = traffic_of(file);
    const uint64_t mine[SUMS] = {
        [READS] = counts->calls[COLL_READ],
        [WRITES] = counts->calls[COLL_WRITE],
        [READ] = counts->bytes[COLL_READ],
        [WRITTEN] = counts->bytes[COLL_WRITE],
        [REQUESTS] = traffic.requests - counts->collective.requests,
        [MOVED] = traffic.bytes - counts->collective.bytes,
        [MATCHES] = count_matches(file)};
    uint64_t sums[SUMS] = {0};
    char cost[96] = "";

    PMPI_Reduce(mine, sums, SUMS, MPI_UINT64_T, MPI_SUM, 0, file->comm);
    if (file->rank != 0 || sums[READS] + sums[WRITES] == 0)
        return;
    if (file->driver->traffic != NULL)
        snprintf(cost, sizeof(cost),
                 "; %" PRIu64 " requests, %" PRIu64 " bytes from or to storage",
                 sums[REQUESTS], sums[MOVED]);
    fprintf(stderr,
            "capstan: %s: independent: %" PRIu64 " reads of %" PRIu64
            " bytes, %" PRIu64 " writes of %" PRIu64 " bytes%s\n",
            file->display, sums[READS], sums[READ], sums[WRITES], sums[WRITTEN],
            cost);
    advise(file->display, sums);
}
