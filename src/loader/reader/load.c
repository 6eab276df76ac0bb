/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Loads the index once for each node: a billion samples take 16 GB, and a node
 * has many ranks.
 *
 *   1. The first ranks of all nodes read it together, into memory that can be
 *      shared, and settle it (index.h).
 *   2. The others of a node map that memory, by its file in /proc. Where one
 *      cannot (another container, another user), each gets a copy.
 *   3. Each rank checks its part of the samples.
 *
 * Possible failures: no such file, no memory, a read that is short, something
 * that is no index or a damaged one.
 */
#include "loader/reader/priv.h"

#include "base/env.h"
#include "base/mem.h"
#include "base/open_mpi.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#define PIECE (1 << 30) /* bytes a call; MPI counts in int */

/* All ranks of this node, and the first ones of all nodes. */
struct nodes {
    MPI_Comm here, firsts;
    int rank, ranks; /* here */
};

static void nodes_init(struct nodes *nodes, MPI_Comm comm)
{
    int pretended = (int)env_number(ENV_NODE_RANKS, 0), rank;

    MPI_Comm_rank(comm, &rank);
    if (pretended > 0)
        MPI_Comm_split(comm, rank / pretended, rank, &nodes->here);
    else
        MPI_Comm_split_type(comm, MPI_COMM_TYPE_SHARED, rank, MPI_INFO_NULL,
                            &nodes->here);
    MPI_Comm_rank(nodes->here, &nodes->rank);
    MPI_Comm_size(nodes->here, &nodes->ranks);
    MPI_Comm_split(comm, nodes->rank == 0 ? 0 : MPI_UNDEFINED, rank,
                   &nodes->firsts);
}

static void nodes_fini(struct nodes *nodes)
{
    if (nodes->firsts != MPI_COMM_NULL)
        MPI_Comm_free(&nodes->firsts);
    MPI_Comm_free(&nodes->here);
}

static void block_fini(struct block *block)
{
    if (block->is_mapped)
        munmap(block->data, block->size);
    else
        free(block->data);
    if (block->file >= 0)
        close(block->file);
    *block = (struct block){.file = -1};
}

static bool map(struct block *block, int rights)
{
    void *data = MAP_FAILED;

    if (block->file >= 0)
        data = mmap(NULL, block->size, rights, MAP_SHARED, block->file, 0);
    block->is_mapped = data != MAP_FAILED;
    block->data = block->is_mapped ? data : NULL;
    return block->is_mapped;
}

static bool block_init_own(struct block *block, size_t size)
{
    *block = (struct block){.size = size, .file = -1};
    block->data = mem_pages(size);
    return block->data != NULL;
}

/* Allocate a block: shareable if the node has several ranks, else private. */
static bool block_init(struct block *block, size_t size, int ranks)
{
    if (ranks == 1)
        return block_init_own(block, size);
    *block = (struct block){.size = size};
    block->file = memfd_create("capstan-index", MFD_CLOEXEC);
    if (block->file >= 0 && ftruncate(block->file, (off_t)size) == 0 &&
        map(block, PROT_READ | PROT_WRITE))
        return true;
    block_fini(block);
    return block_init_own(block, size);
}

/*
 * The words that locate a block's file and identify it. In another container
 * the path may lead to a different file.
 */
enum { NAME_SIZE, NAME_PID, NAME_NUMBER, NAME_DEVICE, NAME_INODE, NAME_WORDS };

static void name_file(const struct block *block, uint64_t name[NAME_WORDS])
{
    struct stat stat = {0};

    if (block->file >= 0)
        fstat(block->file, &stat);
    name[NAME_SIZE] = block->size;
    name[NAME_PID] = (uint64_t)getpid();
    name[NAME_NUMBER] = (uint64_t)block->file;
    name[NAME_DEVICE] = stat.st_dev;
    name[NAME_INODE] = stat.st_ino;
}

static bool map_named(struct block *block, const uint64_t name[NAME_WORDS])
{
    uint64_t found[NAME_WORDS];
    char path[64];

    *block = (struct block){.size = name[NAME_SIZE], .file = -1};
    if ((int)name[NAME_NUMBER] < 0)
        return false;
    snprintf(path, sizeof(path), "/proc/%d/fd/%d", (int)name[NAME_PID],
             (int)name[NAME_NUMBER]);
    block->file = open(path, O_RDONLY | O_CLOEXEC);
    name_file(block, found);
    return found[NAME_DEVICE] == name[NAME_DEVICE] &&
           found[NAME_INODE] == name[NAME_INODE] && map(block, PROT_READ);
}

/* Broadcast the first rank's block into private memory of each rank. */
static bool copy(const struct nodes *nodes, struct block *block)
{
    size_t size = block->size;
    int has = 1;

    if (nodes->rank > 0) {
        block_fini(block);
        has = block_init_own(block, size);
    }
    MPI_Allreduce(MPI_IN_PLACE, &has, 1, MPI_INT, MPI_MIN, nodes->here);
    for (size_t at = 0; has && at < size; at += PIECE)
        MPI_Bcast((char *)block->data + at,
                  size - at < PIECE ? (int)(size - at) : PIECE, MPI_BYTE, 0,
                  nodes->here);
    return has != 0;
}

/*
 * Step 2: share the first rank's block with its node. Collective on the node.
 */
static void spread(const struct nodes *nodes, struct block *block,
                   struct note *note)
{
    uint64_t name[NAME_WORDS];
    int has = 1;

    if (nodes->rank == 0)
        name_file(block, name);
    MPI_Bcast(name, NAME_WORDS, MPI_UINT64_T, 0, nodes->here);
    if (nodes->rank > 0)
        has = map_named(block, name);
    MPI_Allreduce(MPI_IN_PLACE, &has, 1, MPI_INT, MPI_MIN, nodes->here);
    if (!has && !copy(nodes, block))
        note_set(note, -ENOMEM, "no memory for an index of %zu bytes",
                 block->size);
    if (block->file >= 0)
        close(block->file);
    block->file = -1;
}

/*
 * True if this MPI-IO allows reads from a second thread. Open MPI's own walks
 * its list of requests while another thread changes it, which corrupts the heap
 * (capstan_loader(3)). Capstan's is recognized by a key; other engines
 * under Open MPI are unknown, and count as unsafe.
 */
static int bears_thread(MPI_File file)
{
    int bears = 0;
    char value[8];
    MPI_Info info;

    if (!open_mpi_is_loaded())
        return true;
    if (MPI_File_get_info(file, &info) == MPI_SUCCESS) {
        MPI_Info_get(info, "capstan_driver", sizeof(value) - 1, value, &bears);
        MPI_Info_free(&info);
    }
    return bears != 0;
}

static void read_into(MPI_File file, const char *path, unsigned char *data,
                      size_t size, struct note *note)
{
    for (size_t at = 0; at < size; at += PIECE) {
        size_t left = size - at;
        int piece = left < PIECE ? (int)left : PIECE, got = 0;
        MPI_Status status;
        int rc = MPI_File_read_at_all(file, (MPI_Offset)at, data + at, piece,
                                      MPI_BYTE, &status);

        note_mpi(note, rc, "read", path);
        if (rc == MPI_SUCCESS)
            MPI_Get_count(&status, MPI_BYTE, &got);
        if (note->code == 0 && got != piece)
            note_set(note, -EIO, "%s: %d bytes came of %d", path, got, piece);
    }
}

static void settle(struct block *block, size_t size, const char *path,
                   struct note *note)
{
    int rc = index_settle(block->data, size);

    if (rc != 0)
        note_set(note, rc, "%s: %s", path,
                 rc == -ENOMEM ? "no memory for it"
                               : "not an index, or damaged");
}

/*
 * Step 1: read the index. Collective for the first ranks of all nodes.
 * @param bears_out  set to whether a thread of ours may read as well.
 */
static void read_first(struct capstan_loader *loader, const struct nodes *nodes,
                       const char *path, int *bears_out)
{
    struct note *note = &loader->note;
    struct block *block = &loader->block;
    MPI_File file = MPI_FILE_NULL;
    MPI_Offset size = 0;

    note_opened(note,
                MPI_File_open(nodes->firsts, path, MPI_MODE_RDONLY,
                              loader->options.info, &file),
                path);
    if (note_agree(note, nodes->firsts) != 0)
        return;
    *bears_out = bears_thread(file);
    note_mpi(note, MPI_File_get_size(file, &size), "ask the size of", path);
    if (note->code == 0 &&
        !block_init(block, INDEX_ROOM((size_t)size), nodes->ranks))
        note_set(note, -ENOMEM, "no memory for %lld bytes of %s",
                 (long long)size, path);
    if (note_agree(note, nodes->firsts) == 0)
        read_into(file, path, block->data, (size_t)size, note);
    MPI_File_close(&file);
    if (note->code == 0)
        settle(block, (size_t)size, path, note);
}

/* Step 3: validate this rank's part of the index. */
static void check(struct capstan_loader *loader, const struct nodes *nodes,
                  const char *path)
{
    struct index *index = &loader->index;
    uint64_t first, past;

    index_attach(loader->block.data, index);
    first = index->nrows * (uint64_t)nodes->rank / (uint64_t)nodes->ranks;
    past = index->nrows * (uint64_t)(nodes->rank + 1) / (uint64_t)nodes->ranks;
    if (index_check(index, first, past, &loader->longest) != 0)
        note_set(&loader->note, -EPROTO, "%s: not an index, or damaged", path);
    MPI_Allreduce(MPI_IN_PLACE, &loader->longest, 1, MPI_UINT32_T, MPI_MAX,
                  loader->comm);
}

int load_index(struct capstan_loader *loader, const char *path)
{
    struct nodes nodes;
    int bears = 1;

    nodes_init(&nodes, loader->comm);
    if (nodes.rank == 0)
        read_first(loader, &nodes, path, &bears);
    if (note_agree(&loader->note, loader->comm) == 0)
        spread(&nodes, &loader->block, &loader->note);
    nodes_fini(&nodes);
    if (note_agree(&loader->note, loader->comm) != 0)
        return loader->note.code;
    check(loader, &nodes, path);
    MPI_Allreduce(MPI_IN_PLACE, &bears, 1, MPI_INT, MPI_MIN, loader->comm);
    loader->is_foreign = !bears;
    if (loader->is_auto && !bears)
        loader->options.progress = CAPSTAN_PROGRESS_CALLER;
    return note_agree(&loader->note, loader->comm);
}

void load_fini(struct capstan_loader *loader)
{
    index_fini(&loader->index);
    block_fini(&loader->block);
}
