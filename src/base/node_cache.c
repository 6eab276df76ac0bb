/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a read: one preadv(2) brings the piece to its place, and the rest
 * of its first and last block to the stack. Each block is then compared with its sum.
 *
 * The data are not mapped: their pages would count as the program's resident memory,
 * and a cut would kill it by SIGBUS.
 *
 * Possible failure modes are: a cut, a killed filler, a damaged disk. A read then finds
 * too few bytes or another sum, and its caller asks the servers.
 */
#include "base/node_cache.h"

#include "base/array.h"
#include "base/crc32c.h"
#include "base/fd.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/rng.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/utsname.h>
#include <unistd.h>

#define BLOCK NODE_CACHE_BLOCK
constexpr uint64_t MAGIC = 0x3165686361636e43; /* changes with the format */
/* The processor still caches so many bytes when it compares them. */
constexpr uint64_t STEP_BYTES = 256 << 10;

static uint64_t blocks_of(uint64_t length)
{
    return (length + BLOCK - 1) / BLOCK;
}

uint64_t node_cache_room(uint64_t length)
{
    return blocks_of(length) * (BLOCK + sizeof(uint32_t));
}

static uint32_t seed_of(const struct node_cache_entry *entry, uint64_t block)
{
    return (uint32_t)(rng_mix(entry->ino) + block);
}

static off_t place_of(const struct node_cache *cache,
                      const struct node_cache_entry *entry, uint64_t offset)
{
    return (off_t)(cache->data_offset + entry->first_block * BLOCK + offset);
}

/*
 * The file.
 */

/* Hosts may share the root. */
void node_cache_path(const char *root, char *path_out)
{
    struct utsname host;

    uname(&host);
    snprintf(path_out, PATH_MAX, "%s/node-cache.%s", root, host.nodename);
}

static void *map(int fd, uint64_t length)
{
    void *at = mmap(nullptr, length, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    return at != MAP_FAILED ? at : nullptr;
}

/* Mapped bytes are allocated first, since a store into a hole fails by SIGBUS. */
static int map_head(struct node_cache *cache, bool is_new)
{
    int rc = is_new ? -posix_fallocate(cache->fd, 0, BLOCK) : 0;
    struct stat st;

    if (rc != 0)
        return rc;
    if (fstat(cache->fd, &st) != 0 || st.st_uid != geteuid() ||
        st.st_size < (off_t)BLOCK)
        return -EINVAL;
    if ((cache->head = map(cache->fd, BLOCK)) == nullptr)
        return -ENOMEM;
    if (is_new)
        cache->head->magic = MAGIC;
    return cache->head->magic == MAGIC ? 0 : -EINVAL;
}

int node_cache_open(const char *path, bool is_new,
                    struct node_cache **cache_out)
{
    int flags = O_RDWR | O_NOFOLLOW | O_NOATIME | O_CLOEXEC, rc;
    struct node_cache *cache = mem_calloc(1, sizeof(*cache));

    if (cache == nullptr)
        return -ENOMEM;
    if (is_new)
        unlink(path);
    cache->can_try = true;
    cache->fd =
        fd_keep(open(path, flags | (is_new ? O_CREAT | O_EXCL : 0), 0600));
    rc = cache->fd >= 0 ? map_head(cache, is_new) : -errno;
    if (rc == 0)
        *cache_out = cache;
    else
        node_cache_close(&cache);
    return rc;
}

void node_cache_close(struct node_cache **cache_p)
{
    struct node_cache *cache = *cache_p;

    if (cache == nullptr)
        return;
    if (cache->entries != nullptr)
        munmap((char *)cache->entries - BLOCK, cache->data_offset);
    if (cache->head != nullptr)
        munmap(cache->head, BLOCK);
    if (cache->fd >= 0)
        close(cache->fd);
    free(cache);
    *cache_p = nullptr;
}

static bool map_index(struct node_cache *cache, uint64_t count)
{
    uint64_t end = cache->head->data_offset;
    struct stat st;
    char *index;

    if (fstat(cache->fd, &st) != 0 || end > (uint64_t)st.st_size ||
        end < BLOCK || count > (end - BLOCK) / sizeof(*cache->entries) ||
        (index = map(cache->fd, end)) == nullptr)
        return false;
    cache->entries = (struct node_cache_entry *)(index + BLOCK);
    cache->nentries = count;
    cache->sums = (uint32_t *)(cache->entries + count);
    cache->nblocks = (uint64_t)((uint32_t *)(index + end) - cache->sums);
    cache->data_offset = end;
    return true;
}

bool node_cache_map(struct node_cache *cache)
{
    return cache->entries != nullptr ||
           (cache->head->nentries > 0 &&
            map_index(cache, cache->head->nentries));
}

/*
 * Reads.
 */

struct node_cache_entry *node_cache_find(struct node_cache *cache,
                                         uint64_t cluster, uint64_t ino,
                                         uint64_t size)
{
    struct node_cache_entry *entry =
        node_cache_map(cache) && cache->head->cluster == cluster
            ? bsearch(&ino, cache->entries, cache->nentries, sizeof(*entry),
                      array_by_number)
            : nullptr;

    return entry != nullptr && entry->size == size &&
                   entry->first_block < cache->nblocks &&
                   blocks_of(size) <= cache->nblocks - entry->first_block
               ? entry
               : nullptr;
}

static int read_whole(struct node_cache *cache, const struct iovec *parts,
                      int nparts, off_t place, bool may_wait)
{
    bool is_try = !may_wait && cache->can_try;
    ssize_t got =
        preadv2(cache->fd, parts, nparts, place, is_try ? RWF_NOWAIT : 0);

    if (got < 0 && is_try && errno == EOPNOTSUPP) {
        cache->can_try = false;
        return read_whole(cache, parts, nparts, place, true);
    }
    for (int i = 0; i < nparts; i++)
        got -= (ssize_t)parts[i].iov_len;
    return got == 0 ? 0 : is_try ? -EAGAIN : -ENODATA;
}

/* Read bytes of a piece with the rest of their blocks, and compare those. */
static int read_blocks(struct node_cache *cache,
                       const struct node_cache_piece *piece, uint64_t offset,
                       uint64_t end, bool may_wait)
{
    const struct node_cache_entry *entry = piece->entry;
    const char *at = (char *)piece->memory + (offset - piece->offset);
    char before[BLOCK], behind[BLOCK];
    const struct iovec parts[] = {
        {before, offset % BLOCK},
        {(void *)(uintptr_t)at, end - offset},
        {behind, least(blocks_of(end) * BLOCK, entry->size) - end}};
    int rc =
        read_whole(cache, parts, 3,
                   place_of(cache, entry, offset - offset % BLOCK), may_wait);

    while (rc == 0 && offset < end) {
        uint64_t block = offset / BLOCK;
        uint64_t length = least(end, (block + 1) * BLOCK) - offset;
        uint32_t sum = crc32c(seed_of(entry, block), before, offset % BLOCK);

        sum = crc32c(sum, at, length);
        at += length;
        offset += length;
        if (offset == end)
            sum = crc32c(sum, behind, parts[2].iov_len);
        rc = sum == cache->sums[entry->first_block + block] ? 0 : -ENODATA;
    }
    return rc;
}

static int read_summed(struct node_cache *cache,
                       const struct node_cache_piece *piece, bool may_wait)
{
    int rc = read_whole(cache, &(struct iovec){piece->memory, piece->length}, 1,
                        place_of(cache, piece->entry, piece->offset), may_wait);

    return rc == 0 && crc32c(0, piece->memory, piece->summed) != *piece->crc32c
               ? -ENODATA
               : rc;
}

int node_cache_read(struct node_cache *cache,
                    const struct node_cache_piece *piece, bool may_wait)
{
    uint64_t at = piece->offset, end = at + piece->length, next;
    int rc = end <= piece->entry->cached ? 0 : -ENODATA;

    if (rc == 0 && piece->crc32c != nullptr)
        rc = read_summed(cache, piece, may_wait);
    for (; rc == 0 && piece->crc32c == nullptr && at < end; at = next) {
        next = least(end, at - at % BLOCK + STEP_BYTES);
        rc = read_blocks(cache, piece, at, next, may_wait);
    }
    if (rc == -EAGAIN)
        posix_fadvise(cache->fd, place_of(cache, piece->entry, piece->offset),
                      (off_t)piece->length, POSIX_FADV_WILLNEED);
    return rc;
}

/*
 * Filling.
 */

int node_cache_lay_out(struct node_cache *cache, uint64_t cluster,
                       const struct node_cache_entry *files, size_t count)
{
    uint64_t nblocks = 0, end;
    int rc;

    for (size_t i = 0; i < count; i++)
        nblocks += blocks_of(files[i].size);
    end = BLOCK + BLOCK * blocks_of(count * sizeof(*files) +
                                    nblocks * sizeof(*cache->sums));
    if ((rc = -posix_fallocate(cache->fd, 0, (off_t)end)) != 0)
        return rc;
    cache->head->cluster = cluster;
    cache->head->data_offset = end;
    if (!map_index(cache, count))
        return -ENOMEM;
    nblocks = 0;
    for (size_t i = 0; i < count; i++) {
        cache->entries[i] =
            (struct node_cache_entry){files[i].ino, files[i].size, nblocks, 0};
        nblocks += blocks_of(files[i].size);
    }
    cache->head->nentries = count;
    return 0;
}

int node_cache_append(struct node_cache *cache, struct node_cache_entry *entry,
                      const char *bytes, size_t length)
{
    uint64_t block = entry->cached / BLOCK;

    cache->head->missing_bytes -= node_cache_room(length);
    if (pwrite(cache->fd, bytes, length,
               place_of(cache, entry, entry->cached)) != (ssize_t)length) {
        cache->head->missing_bytes += node_cache_room(length);
        return -EIO;
    }
    for (size_t at = 0; at < length; at += BLOCK, block++)
        cache->sums[entry->first_block + block] = crc32c(
            seed_of(entry, block), bytes + at, least(BLOCK, length - at));
    entry->cached += length;
    return 0;
}

void node_cache_cut(struct node_cache *cache)
{
    uint64_t missing = 0;

    if (!node_cache_map(cache))
        return;
    for (uint64_t i = 0; i < cache->nentries; i++) {
        cache->entries[i].cached = 0;
        missing += node_cache_room(cache->entries[i].size);
    }
    cache->head->missing_bytes = missing;
    (void)!ftruncate(cache->fd, (off_t)cache->data_offset);
}
