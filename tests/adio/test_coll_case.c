/* SPDX-License-Identifier: BSD-3-Clause */
/* Files, accesses and what they must give: see test_coll.h. */
#include "test_coll.h"

#include <assert.h>
#include <endian.h>
#include <stdlib.h>
#include <string.h>

void choose_driver(const char *path)
{
    static const char prefix[] = "capstan:";
    bool is_capstan = strncmp(path, prefix, strlen(prefix)) == 0;

    test.driver = is_capstan ? ad_capstan() : ad_posix();
    snprintf(test.path, sizeof(test.path), "%s",
             is_capstan ? path + strlen(prefix) : path);
}

void file_open(struct adio_file *file)
{
    file_open_on(file, MPI_COMM_WORLD);
}

void file_open_on(struct adio_file *file, MPI_Comm comm)
{
    struct adio_error error;

    memset(file, 0, sizeof(*file));
    file->driver = fault_driver();
    file->path = file->display = test.path;
    MPI_Comm_dup(comm, &file->comm);
    MPI_Comm_rank(comm, &file->rank);
    MPI_Comm_size(comm, &file->size);
    if (file->driver->open(file, test.path, ADIO_READ | ADIO_WRITE, NULL,
                           &error) != 0) {
        fprintf(stderr, "%s\n", error.text);
        MPI_Abort(MPI_COMM_WORLD, 1);
    }
}

void file_close(struct adio_file *file)
{
    struct adio_error error;

    coll_forget(file);
    file->driver->close(file, &error);
    MPI_Comm_free(&file->comm);
}

unsigned char pattern(uint64_t version, uint64_t offset)
{
    return (unsigned char)(rng_mix(version * 0x10001 + offset / 8) >>
                           (offset % 8 * 8));
}

static void pattern_fill(unsigned char *bytes, uint64_t version,
                         uint64_t offset, uint64_t length)
{
    uint64_t i = 0;

    for (; i < length && (offset + i) % 8 != 0; i++)
        bytes[i] = pattern(version, offset + i);
    for (; i + 8 <= length; i += 8) {
        uint64_t word = htole64(rng_mix(version * 0x10001 + (offset + i) / 8));

        memcpy(&bytes[i], &word, 8);
    }
    for (; i < length; i++)
        bytes[i] = pattern(version, offset + i);
}

/* The file by the plain driver, by this rank alone. */
static void plain_open(struct adio_file *file)
{
    struct adio_error error;

    *file = (struct adio_file){.driver = test.driver, .size = 1};
    file->path = file->display = test.path;
    if (test.driver->open(file, test.path, ADIO_READ | ADIO_WRITE | ADIO_CREATE,
                          NULL, &error) != 0) {
        fprintf(stderr, "%s\n", error.text);
        MPI_Abort(MPI_COMM_WORLD, 1);
    }
}

static void plain_write(const void *all, uint64_t size)
{
    struct run run = {
        .length = size, .count = 1, .mem = (uint64_t)(uintptr_t)all};
    struct adio_error error;
    struct adio_file file;
    uint64_t bytes = 0;

    plain_open(&file);
    if (test.driver->resize(&file, 0, &error) != 0 ||
        adio_move(&file, COLL_WRITE, &run, 1, &bytes, &error) != 0 ||
        bytes != size)
        MPI_Abort(MPI_COMM_WORLD, 1);
    test.driver->close(&file, &error);
}

void file_fill(uint64_t version, uint64_t size)
{
    MPI_Barrier(MPI_COMM_WORLD);
    if (test.rank == 0) {
        unsigned char *all = malloc(size + 1);

        pattern_fill(all, version, 0, size);
        plain_write(all, size);
        free(all);
    }
    MPI_Barrier(MPI_COMM_WORLD);
}

void file_zero(uint64_t size)
{
    MPI_Barrier(MPI_COMM_WORLD);
    if (test.rank == 0) {
        unsigned char *all = calloc(size, 1);

        plain_write(all, size);
        free(all);
    }
    MPI_Barrier(MPI_COMM_WORLD);
}

uint64_t file_read(void *all, uint64_t size)
{
    struct run run = {
        .length = size, .count = 1, .mem = (uint64_t)(uintptr_t)all};
    struct adio_error error;
    struct adio_file file;
    uint64_t bytes = 0;

    plain_open(&file);
    CHECK(adio_move(&file, COLL_READ, &run, 1, &bytes, &error) == 0);
    test.driver->close(&file, &error);
    return bytes;
}

void file_delete(void)
{
    struct adio_error error;

    test.driver->delete (test.path, &error);
}

void access_init(struct access *access, uint64_t memory_size)
{
    *access = (struct access){.memory_size = memory_size};
    access->memory = malloc(memory_size + 1);
    memset(access->memory, UNTOUCHED, memory_size);
}

void access_fini(struct access *access)
{
    free(access->memory);
    free(access->runs);
}

void access_add(struct access *access, uint64_t offset, uint64_t length,
                uint64_t stride, uint64_t count, uint64_t mem,
                int64_t mem_stride)
{
    if (access->n == access->room) {
        access->room = access->room * 2 + 8;
        access->runs =
            realloc(access->runs, access->room * sizeof(*access->runs));
    }
    assert(mem + (count - 1) * (uint64_t)mem_stride + length <=
           access->memory_size);
    access->runs[access->n++] = (struct run){
        .offset = offset,
        .length = length,
        .stride = stride,
        .count = count,
        .mem = (uint64_t)(uintptr_t)access->memory + mem,
        .mem_stride = mem_stride,
    };
}

/* Runs of all shapes: single blocks and vectors, dense and sparse in file and
 * memory, some touching, up to span or when memory is full. */
void access_random(struct access *access, struct rng *rng, uint64_t span)
{
    uint64_t at = rng_below(rng, span / 2 + 1);
    uint64_t mem = 0;
    uint64_t scale = 1ull << rng_below(rng, 13);

    while (at < span) {
        uint64_t length = 1 + rng_below(rng, scale);
        uint64_t count = rng_chance(rng, 50) ? 1 : 1 + rng_below(rng, 40);
        uint64_t gap = rng_chance(rng, 20) ? 0 : rng_below(rng, 2 * scale);
        uint64_t mem_gap = rng_chance(rng, 50) ? 0 : rng_below(rng, 64);
        uint64_t stride = length + gap;

        if (mem + count * (length + mem_gap) > access->memory_size)
            break;
        access_add(access, at, length, count > 1 ? stride : 0, count, mem,
                   count > 1 ? (int64_t)(length + mem_gap) : 0);
        at += (count - 1) * stride + length;
        if (rng_chance(rng, 70))
            at += rng_below(rng, 4 * scale);
        mem += count * (length + mem_gap);
        if (rng_chance(rng, 5))
            break;
    }
}

typedef void block_fn(unsigned char *block, uint64_t offset, uint64_t length,
                      void *arg);

/* Each block, shortened to its bytes that lie below `size` in the file. */
static void each_block(const struct access *access, uint64_t size, block_fn *fn,
                       void *arg)
{
    for (size_t r = 0; r < access->n; r++) {
        const struct run *run = &access->runs[r];

        for (uint64_t b = 0; b < run->count; b++) {
            int64_t disp = (int64_t)b * run->mem_stride;
            uint64_t offset = run->offset + b * run->stride;
            uint64_t left = offset < size ? size - offset : 0;

            fn((unsigned char *)(uintptr_t)(run->mem + (uint64_t)disp), offset,
               run->length < left ? run->length : left, arg);
        }
    }
}

static void load_block(unsigned char *block, uint64_t offset, uint64_t length,
                       void *arg)
{
    pattern_fill(block, *(uint64_t *)arg, offset, length);
}

void access_load(struct access *access, uint64_t version)
{
    each_block(access, UINT64_MAX, load_block, &version);
}

struct expect {
    uint64_t version;
    const unsigned char *memory;
    unsigned char *want;
};

static void expect_block(unsigned char *block, uint64_t offset, uint64_t length,
                         void *arg)
{
    struct expect *expect = arg;

    pattern_fill(&expect->want[block - expect->memory], expect->version, offset,
                 length);
}

bool access_holds(const struct access *access, uint64_t version, uint64_t size)
{
    struct expect expect = {
        .version = version,
        .memory = access->memory,
        .want = malloc(access->memory_size + 1),
    };
    bool is_equal;

    memset(expect.want, UNTOUCHED, access->memory_size);
    each_block(access, size, expect_block, &expect);
    is_equal = memcmp(expect.want, access->memory, access->memory_size) == 0;
    free(expect.want);
    return is_equal;
}

static void count_block(unsigned char *block, uint64_t offset, uint64_t length,
                        void *arg)
{
    *(uint64_t *)arg += length;
}

uint64_t access_bytes_below(const struct access *access, uint64_t size)
{
    uint64_t count = 0;

    each_block(access, size, count_block, &count);
    return count;
}

static void mark_block(unsigned char *block, uint64_t offset, uint64_t length,
                       void *arg)
{
    if (length > 0)
        memset((unsigned char *)arg + offset, 1, length);
}

void access_mark(const struct access *access, unsigned char *map, uint64_t size)
{
    each_block(access, size, mark_block, map);
}

uint64_t sum_of(uint64_t mine)
{
    uint64_t sum;

    MPI_Allreduce(&mine, &sum, 1, MPI_UINT64_T, MPI_SUM, MPI_COMM_WORLD);
    return sum;
}

uint64_t united(unsigned char *map, uint64_t size)
{
    uint64_t count = 0;

    MPI_Allreduce(MPI_IN_PLACE, map, (int)size, MPI_UNSIGNED_CHAR, MPI_MAX,
                  MPI_COMM_WORLD);
    for (uint64_t i = 0; i < size; i++)
        count += map[i];
    return count;
}
