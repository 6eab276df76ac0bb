/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path of a page: if it is the first of a walk, or if the shard is
 * not kept, the directory is read into one array for each part of objects,
 * which are sorted. The page is merged from them. The last page of a walk frees
 * them; two walks over a shard at once may so read it twice.
 *
 * Possible failure modes are: a directory that cannot be read, no memory.
 */
#include "store/files/listing.h"

#include "base/array.h"
#include "base/mem.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/*
 * Numbers.
 */

/* Count the numbers that are at most `ino`, by binary search. */
static size_t count_to(const struct listing_part *part, uint64_t ino)
{
    size_t low = 0, high = part->count, middle;

    while (low < high) {
        middle = low + (high - low) / 2;
        if (part->inos[middle] <= ino)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool has_at(const struct listing_part *part, size_t at, uint64_t ino)
{
    return at > 0 && part->inos[at - 1] == ino;
}

static int make_room(struct listing_part *part)
{
    return mem_reserve(&part->inos, &part->room, part->count + 1,
                       sizeof(*part->inos));
}

/*
 * Shards.
 */

static void forget(struct listing_shard *kept)
{
    for (unsigned i = 0; i < FILE_PARTS; i++)
        free(kept->parts[i].inos);
    *kept = (struct listing_shard){0};
}

static struct listing_shard *find(struct listing *listing, unsigned shard)
{
    for (unsigned i = 0; i < LISTING_SHARDS; i++)
        if (listing->kept[i].used > 0 && listing->kept[i].shard == shard)
            return &listing->kept[i];
    return NULL;
}

static struct listing_shard *least_used(struct listing *listing)
{
    struct listing_shard *kept = &listing->kept[0];

    for (unsigned i = 1; i < LISTING_SHARDS; i++)
        if (listing->kept[i].used < kept->used)
            kept = &listing->kept[i];
    return kept;
}

/*
 * Parse a file's name into object and part. @return false if it is no object's.
 */
static bool parse_name(const char *name, uint64_t *ino_out, unsigned *part_out)
{
    static const char digits[] = "0123456789abcdef";

    if (strspn(name, digits) != 16 ||
        (name[16] != '\0' && strcmp(name + 16, ".sum") != 0))
        return false;
    *ino_out = strtoull(name, NULL, 16);
    *part_out = name[16] != '\0';
    return true;
}

static int read_entries(struct listing_shard *kept, DIR *dir)
{
    struct listing_part *part;
    struct dirent *entry;
    unsigned which;
    uint64_t ino;

    errno = 0;
    while ((entry = readdir(dir)) != NULL) {
        if (!parse_name(entry->d_name, &ino, &which))
            continue;
        part = &kept->parts[which];
        if (make_room(part) != 0)
            return -ENOMEM;
        part->inos[part->count++] = ino;
    }
    return -errno; /* set by readdir(3) alone, unless that was the end */
}

static int read_shard(struct listing_shard *kept, int dir_fd)
{
    char name[3];
    DIR *dir;
    int fd, rc;

    snprintf(name, sizeof(name), "%02x", kept->shard & 0xff);
    fd = openat(dir_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    dir = fd < 0 ? NULL : fdopendir(fd);
    if (dir == NULL) {
        rc = -errno;
        if (fd >= 0)
            close(fd);
        return rc;
    }
    rc = read_entries(kept, dir);
    closedir(dir);
    for (unsigned i = 0; rc == 0 && i < FILE_PARTS; i++)
        ARRAY_SORT(kept->parts[i].inos, kept->parts[i].count, array_by_number);
    return rc;
}

/*
 * Pages.
 */

/* Fill a page by merging both parts, each number once. */
static unsigned merge(const struct listing_shard *kept,
                      const struct listing_page *page)
{
    const struct listing_part *a = &kept->parts[0], *b = &kept->parts[1];
    size_t i = count_to(a, page->after);
    size_t j = page->with_sums ? count_to(b, page->after) : b->count;
    unsigned count = 0;
    uint64_t ino;

    while (count < page->room && (i < a->count || j < b->count)) {
        if (j == b->count || (i < a->count && a->inos[i] <= b->inos[j]))
            ino = a->inos[i];
        else
            ino = b->inos[j];
        page->inos[count++] = ino;
        i += i < a->count && a->inos[i] == ino;
        j += j < b->count && b->inos[j] == ino;
    }
    return count;
}

int listing_get(struct listing *listing, int dir_fd,
                const struct listing_page *page, unsigned *count_out)
{
    struct listing_shard *kept = find(listing, page->shard);
    int rc;

    if (kept == NULL || page->after == 0) {
        if (kept == NULL)
            kept = least_used(listing);
        forget(kept);
        kept->shard = page->shard;
        rc = read_shard(kept, dir_fd);
        if (rc != 0) {
            forget(kept);
            return rc;
        }
    }
    kept->used = ++listing->pages;
    *count_out = merge(kept, page);
    if (*count_out < page->room)
        forget(kept);
    return 0;
}

/*
 * Changes.
 */

/*
 * Find the cached list for a file, and the position of its number there.
 * @return NULL if the shard is not cached.
 */
static struct listing_part *place(struct listing *listing, uint64_t ino,
                                  uint8_t which, size_t *at_out)
{
    struct listing_shard *kept = find(listing, file_shard(ino));

    if (kept == NULL)
        return NULL;
    *at_out = count_to(&kept->parts[which], ino);
    return &kept->parts[which];
}

void listing_add(struct listing *listing, uint64_t ino, uint8_t which)
{
    size_t at;
    struct listing_part *part = place(listing, ino, which, &at);

    if (part == NULL || has_at(part, at, ino))
        return;
    if (make_room(part) != 0) {
        forget(find(listing, file_shard(ino)));
        return;
    }
    memmove(&part->inos[at + 1], &part->inos[at],
            (part->count - at) * sizeof(*part->inos));
    part->inos[at] = ino;
    part->count++;
}

void listing_remove(struct listing *listing, uint64_t ino, uint8_t which)
{
    size_t at;
    struct listing_part *part = place(listing, ino, which, &at);

    if (part == NULL || !has_at(part, at, ino))
        return;
    memmove(&part->inos[at - 1], &part->inos[at],
            (part->count - at) * sizeof(*part->inos));
    part->count--;
}

void listing_fini(struct listing *listing)
{
    for (unsigned i = 0; i < LISTING_SHARDS; i++)
        forget(&listing->kept[i]);
}
