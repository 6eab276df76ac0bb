/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Inodes stay where they were made, and a name that has moved away from its inode
 * costs one more request. Most directories stay small, so one of tiny files first splits
 * late. One that has split is likely to grow on, so its parts split early.
 *
 * A file's first stripe lies with its name, so a few names are enough if their files
 * are large, or if their creators would queue at one target.
 */
#include "server/names/split_causes.h"

#include "base/hash.h"
#include "base/mem.h"
#include "server/names/split.h"
#include "server/server.h"

#include <errno.h>

#define FIRST_NAMES_MIN 8u /* in the first part, for any cause but the count */
#define LATER_NAMES_MIN 32u
#define BYTES_MIN (UINT64_C(2) << 20)
#define LARGE_BYTES (128u << 10)         /* of a file, on average */
constexpr uint64_t TINY_BYTES = 8 << 10; /* likewise; less loads no link */
#define CREATORS_MIN 3u
#define CREATORS_NS NS_PER_SEC
#define PART_SLOTS 256u
#define FILE_SLOTS 1024u

/* A part that is being filled. */
struct filling {
    uint64_t dir;
    unsigned depth;
    uint64_t bytes;
    uint64_t since_ns; /* the first of these creators came */
    unsigned ncreators;
    uint64_t creators[CREATORS_MIN];
};

struct split_causes {
    struct filling parts[PART_SLOTS];
    struct new_file {
        uint64_t ino, dir;
    } files[FILE_SLOTS];
};

int split_causes_init(struct srv_target *target)
{
    target->split_causes = mem_calloc(1, sizeof(*target->split_causes));
    return target->split_causes != NULL ? 0 : -ENOMEM;
}

static struct filling *filling_of(struct split_causes *causes, uint64_t dir)
{
    return &causes->parts[hash_ino(dir) % PART_SLOTS];
}

static void add_creator(struct filling *filling, uint64_t creator, uint64_t now)
{
    unsigned i = 0;

    if (now >= filling->since_ns + CREATORS_NS) {
        filling->since_ns = now;
        filling->ncreators = 0;
    }
    while (i < filling->ncreators && filling->creators[i] != creator)
        i++;
    if (i == filling->ncreators && i < CREATORS_MIN)
        filling->creators[filling->ncreators++] = creator;
}

/* A file with few columns, as one for each rank, would load one target by itself. */
static bool is_due(const struct srv_target *target, const struct own_part *own,
                   const struct filling *filling, const struct inode *file)
{
    uint64_t names = own->state.entries + 1;
    bool has_large_files =
        filling->bytes >= BYTES_MIN && filling->bytes / names >= LARGE_BYTES;

    /* A later part needs a fixed count of names for each child. */
    if (own->part.depth > 0)
        return names * PART_CHILDREN >=
                   (uint64_t)target->config.limits.part_names *
                       part_children(&own->part) ||
               (names >= LATER_NAMES_MIN && has_large_files);
    if (names >= (filling->bytes / names >= TINY_BYTES
                      ? target->config.limits.part_names
                      : target->config.limits.whole_names))
        return true;
    if (file != NULL && file->layout.width < part_children(&own->part))
        return true;
    return names >= FIRST_NAMES_MIN &&
           (has_large_files || filling->ncreators == CREATORS_MIN);
}

void split_causes_note_name(struct srv_target *target,
                            const struct own_part *own, uint64_t creator,
                            const struct inode *file)
{
    struct split_causes *causes = target->split_causes;
    struct filling *filling = filling_of(causes, own->dir);

    if (own->dir == 0 || part_is_final(&own->part))
        return;
    if (filling->dir != own->dir || filling->depth != own->part.depth)
        *filling = (struct filling){.dir = own->dir, .depth = own->part.depth};
    add_creator(filling, creator, clock_now(target->clock));
    if (file != NULL) {
        causes->files[file->ino % FILE_SLOTS] =
            (struct new_file){file->ino, own->dir};
        filling->bytes += file->size; /* of an import */
    }
    if (is_due(target, own, filling, file))
        splits_start(target, own, creator);
}

void split_causes_note_write(struct srv_target *target, uint64_t ino,
                             uint64_t bytes)
{
    const struct new_file *file =
        &target->split_causes->files[ino % FILE_SLOTS];
    struct filling *filling;

    if (file->ino != ino)
        return;
    filling = filling_of(target->split_causes, file->dir);
    if (filling->dir == file->dir)
        filling->bytes += bytes;
}
