/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The parts of absent objects: a bitmap of the blocks that were written since
 * OBJ_BEGIN_PARTS, and so may be read. A write counts for its whole blocks, and
 * for the last bytes of the object.
 *
 * The bitmaps are in memory only, so they never outlive bytes that were not
 * synced. An object without one is emptied by the next OBJ_BEGIN_PARTS.
 *
 * Possible failure modes are: no memory, or a write fails (its blocks are
 * missing); a read, sync or mark fails (all are).
 */
#include "store/sums/priv.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/table.h"

#include <stdlib.h>

constexpr uint64_t MAP_BLOCKS = 2048;

struct map {
    uint64_t index;
    uint64_t word[MAP_BLOCKS / 64];
    UT_hash_handle hh;
};

struct parts {
    uint64_t ino;
    uint32_t turn;
    uint64_t nblocks;
    uint64_t tail; /* the end of a last block that is not whole; or 0 */
    struct map *maps;
    UT_hash_handle hh;
};

static struct parts *find(const struct sums_store *store, uint64_t ino)
{
    struct parts *parts;

    HASH_FIND(hh, store->parts, &ino, sizeof(ino), parts);
    return parts;
}

static struct map *map_of(const struct parts *parts, uint64_t block)
{
    uint64_t index = block / MAP_BLOCKS;
    struct map *map;

    HASH_FIND(hh, parts->maps, &index, sizeof(index), map);
    return map;
}

static bool has(const struct parts *parts, uint64_t block)
{
    const struct map *map = map_of(parts, block);

    return map != nullptr &&
           (map->word[block % MAP_BLOCKS / 64] >> block % 64 & 1);
}

static void flip(struct parts *parts, uint64_t block)
{
    struct map *map = map_of(parts, block);

    if (map == nullptr && (map = mem_calloc(1, sizeof(*map))) != nullptr) {
        map->index = block / MAP_BLOCKS;
        HASH_ADD(hh, parts->maps, index, sizeof(map->index), map);
    }
    if (map == nullptr || map->hh.tbl == nullptr) {
        free(map);
        return;
    }
    map->word[block % MAP_BLOCKS / 64] ^= UINT64_C(1) << block % 64;
    parts->nblocks += has(parts, block) ? 1 : UINT64_MAX;
}

static void add(struct parts *parts, uint64_t from, uint64_t to, uint64_t size)
{
    uint64_t block = (from + SUMS_BLOCK - 1) / SUMS_BLOCK;

    if (to == size && to / SUMS_BLOCK >= block && to % SUMS_BLOCK != 0)
        parts->tail = to;
    else if (parts->tail != size)
        parts->tail = 0;
    for (; block < to / SUMS_BLOCK; block++)
        if (!has(parts, block))
            flip(parts, block);
}

static void remove_from(struct parts *parts, uint64_t from, uint64_t to)
{
    if (parts->tail > from && parts->tail / SUMS_BLOCK * SUMS_BLOCK < to)
        parts->tail = 0;
    for (const struct map *map = parts->maps; map != nullptr;
         map = map->hh.next)
        for (uint64_t block =
                 greatest(from / SUMS_BLOCK, map->index * MAP_BLOCKS);
             block / MAP_BLOCKS == map->index && block * SUMS_BLOCK < to;
             block++)
            if (has(parts, block))
                flip(parts, block);
}

static void drop(struct sums_store *store, struct parts *parts)
{
    struct map *map, *next;

    if (parts == nullptr)
        return;
    map = parts->maps;
    HASH_CLEAR(hh, parts->maps);
    for (; map != nullptr; map = next) {
        next = map->hh.next;
        free(map);
    }
    HASH_DEL(store->parts, parts);
    free(parts);
}

void parts_fini(struct sums_store *store)
{
    while (store->parts != nullptr)
        drop(store, store->parts);
}

/* Return how many bytes at the beginning of an extent are resident, or are not. */
static uint64_t span(const struct parts *parts, uint64_t offset,
                     uint64_t length, bool is_resident)
{
    uint64_t at = offset;

    while (at - offset < length) {
        uint64_t block = at / SUMS_BLOCK;
        bool is_tail = at < parts->tail && block == parts->tail / SUMS_BLOCK;

        if ((is_tail || has(parts, block)) != is_resident)
            break;
        at = is_tail ? parts->tail : (block + 1) * SUMS_BLOCK;
    }
    return least(at - offset, length);
}

bool parts_cover(const struct sums_store *store,
                 const struct sum_object *object, uint64_t offset,
                 uint64_t length)
{
    const struct parts *parts = find(store, object->ino);

    return parts != nullptr && parts->turn == object->seal.turn &&
           span(parts, offset, length, true) == length;
}

bool parts_begin(struct sums_store *store, const struct sum_object *object,
                 uint32_t turn)
{
    struct parts *parts = mem_calloc(1, sizeof(*parts));

    drop(store, find(store, object->ino));
    if (parts != nullptr) {
        *parts = (struct parts){.ino = object->ino, .turn = turn};
        HASH_ADD(hh, store->parts, ino, sizeof(parts->ino), parts);
    }
    if (parts == nullptr || parts->hh.tbl == nullptr) {
        free(parts);
        return false;
    }
    if (state_of(object) != OBJ_SEALED || object->is_short)
        return false;
    add(parts, 0, object->size, object->size);
    return true;
}

/* True if none of the object's bytes can be trusted after this operation. */
static bool ends_parts(const struct sum_op *op, const struct parts *parts)
{
    const struct obj_io *io = op->user;

    if (io->result == -ESTALE || io->result == -ERR_ABSENT ||
        io->result == -ENODATA) /* it was refused */
        return false;
    if (io->verb == OBJ_DESTROY ||
        (io->result < 0 && io->verb != OBJ_WRITE && io->verb != OBJ_TRUNCATE))
        return true;
    return io->verb == OBJ_MARK &&
           (io->mark == OBJ_RELEASE || op->object->seal.state != OBJ_ABSENT ||
            op->object->seal.turn != parts->turn);
}

void parts_follow(const struct sum_op *op)
{
    struct obj_io *io = op->user;
    struct parts *parts = find(op->store, op->object->ino);
    bool is_ours = parts != nullptr && io->turn == parts->turn;
    uint64_t length = least(io->length, SUMS_UNIT_DATA);

    io->parts_out = (struct obj_parts){.missing = (uint32_t)length};
    if (parts == nullptr || ends_parts(op, parts)) {
        drop(op->store, parts);
        return;
    }
    if (is_ours && io->verb == OBJ_WRITE && io->result >= 0)
        add(parts, io->offset, io->offset + io->length, op->object->size);
    else if (is_ours && io->verb == OBJ_WRITE)
        remove_from(parts, io->offset, io->offset + io->length);
    else if (is_ours && io->verb == OBJ_TRUNCATE)
        remove_from(parts, io->offset, INT64_MAX);
    if (io->verb != OBJ_STAT)
        length = 0;
    io->parts_out = (struct obj_parts){
        parts->turn, parts->nblocks * SUMS_BLOCK + parts->tail % SUMS_BLOCK,
        (uint32_t)span(parts, io->offset, length, true),
        (uint32_t)span(parts, io->offset, length, false)};
}
