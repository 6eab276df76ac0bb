/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The node cache: a file beside a job's cluster file, with a copy of the job's imports
 * for the processes of one host. One process fills it (agents/job/cache_filler.h), and
 * libcapstan reads it (client/io/local_read.h).
 *
 *     head      one block
 *     entries   one for each file, by inode number
 *     sums      a CRC32C for each block of the data, seeded with its inode and place
 *     data      each file from the start of a block; the filler may cut them off
 *
 * The first three are the *index*, which all processes map. It is laid out once, a
 * sealed file never changes, and a cluster uses no inode number twice. So a place only
 * ever gets the same bytes, and a reader needs no lock: the sum tells those bytes from
 * a hole, a cut or damage.
 *
 * Units    bytes.
 * Threads  a struct node_cache belongs to one thread at a time.
 * Failure  a negative errno, not logged. A failed read may have changed its memory.
 */
#ifndef CAPSTAN_BASE_NODE_CACHE_H
#define CAPSTAN_BASE_NODE_CACHE_H

#include <stddef.h>
#include <stdint.h>

constexpr uint64_t NODE_CACHE_BLOCK = 4096;

struct node_cache_head {
    uint64_t magic;
    _Atomic uint64_t nentries; /* 0 until the index is laid out */
    uint64_t cluster;          /* the id of the one whose files these are */
    uint64_t data_offset;
    _Atomic uint64_t missing_bytes; /* room that a whole copy still needs */
    _Atomic uint64_t copied_bytes;  /* by the filler, with repeats */
    alignas(64) _Atomic uint64_t asked_bytes; /* by readers, found or not */
    /* Bytes found, less bytes copied; it wraps. Movers take it for the job's report. */
    _Atomic uint64_t local_bytes;
};

struct node_cache_entry {
    uint64_t ino, size;
    uint64_t first_block;
    _Atomic uint64_t cached; /* the length of the prefix that is there */
};

struct node_cache {
    int fd;
    bool can_try; /* the file system knows RWF_NOWAIT */
    struct node_cache_head *head;
    struct node_cache_entry *entries; /* NULL until node_cache_map() */
    uint32_t *sums;
    uint64_t nentries, nblocks, data_offset;
    uint64_t taken_bytes; /* from the head's local_bytes */
};

/* A part of a sealed file, below its end. */
struct node_cache_piece {
    const struct node_cache_entry *entry;
    uint64_t offset, length;
    void *memory;
    const uint32_t *crc32c; /* if known, it replaces the blocks' sums */
    uint64_t summed;        /* the bytes that it covers; the rest is padding */
};

/** Name this host's cache in a cluster's root. @param path_out  PATH_MAX bytes. */
void node_cache_path(const char *root, char *path_out);

/** Open a cache of this user's. @param is_new  replace it by an empty one.
 *  @param cache_out  set on success only; ended by node_cache_close(). */
int node_cache_open(const char *path, bool is_new,
                    struct node_cache **cache_out);

/** Free *cache_p, and set it to NULL. NULL is allowed. */
void node_cache_close(struct node_cache **cache_p);

/** Map the index. @return false: it is not laid out yet. */
bool node_cache_map(struct node_cache *cache);

/** Return the entry of a cluster's file, or NULL. */
struct node_cache_entry *node_cache_find(struct node_cache *cache,
                                         uint64_t cluster, uint64_t ino,
                                         uint64_t size);

/** Read a piece. @param may_wait  for the disk.
 *  @return 0; -EAGAIN: it would wait, and the disk is reading now; -ENODATA. */
int node_cache_read(struct node_cache *cache,
                    const struct node_cache_piece *piece, bool may_wait);

/*
 * For the filler.
 */

/** Return the room that a part of a file takes, with its sums. */
uint64_t node_cache_room(uint64_t length);

/** Lay the index out, and map it. @param files  by inode number; at least one. */
int node_cache_lay_out(struct node_cache *cache, uint64_t cluster,
                       const struct node_cache_entry *files, size_t count);

/** Add a file's next bytes: whole blocks, or the rest. */
int node_cache_append(struct node_cache *cache, struct node_cache_entry *entry,
                      const char *bytes, size_t length);

/** Give the room of all data back. Nobody may append meanwhile. */
void node_cache_cut(struct node_cache *cache);

#endif
