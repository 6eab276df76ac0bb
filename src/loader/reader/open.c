/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open and close a loader. All ranks go through the same steps, and agree after
 * each that may fail on one of them alone:
 *
 *   1. Options, with their defaults; the same on all ranks where they must be.
 *   2. The index: read once, and in memory once a node. Rank 0 compares it
 *      with its files.
 *   3. The shards, the plan, and memory for the batches.
 *
 * The pump begins to read with the first call of capstan_loader_next().
 */
#include "loader/reader/priv.h"

#include "base/crc32c.h"
#include "base/mem.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BATCH_A_RANK 32u
#define WINDOW_DEFAULT 8u
#define DEPTH_DEFAULT 2u
#define FILES_DEFAULT 64u
#define MEMORY_DEFAULT ((uint64_t)1 << 30)

#define DEFAULT(field, value)                                                  \
    do {                                                                       \
        if ((field) == 0)                                                      \
            (field) = (value);                                                 \
    } while (0)

static void set_progress(struct capstan_loader_options *options,
                         bool *is_auto_out, struct note *note)
{
    int provided = MPI_THREAD_SINGLE;

    MPI_Query_thread(&provided);
    *is_auto_out = options->progress == CAPSTAN_PROGRESS_AUTO;
    if (options->progress == CAPSTAN_PROGRESS_AUTO)
        options->progress = provided == MPI_THREAD_MULTIPLE
                                ? CAPSTAN_PROGRESS_THREAD
                                : CAPSTAN_PROGRESS_CALLER;
    if (options->progress == CAPSTAN_PROGRESS_THREAD &&
        provided != MPI_THREAD_MULTIPLE)
        note_set(note, -EINVAL,
                 "a thread for progress needs MPI_THREAD_MULTIPLE");
}

static void set_options(struct capstan_loader *loader,
                        const struct capstan_loader_options *options)
{
    struct capstan_loader_options *own = &loader->options;

    if (options != NULL)
        *own = *options;
    DEFAULT(own->batch, BATCH_A_RANK * (uint64_t)loader->ranks);
    DEFAULT(own->window, WINDOW_DEFAULT);
    DEFAULT(own->weight, 1);
    DEFAULT(own->group, 1);
    DEFAULT(own->depth, DEPTH_DEFAULT);
    DEFAULT(own->memory_max, MEMORY_DEFAULT);
    loader->has_files_max = own->files_max != 0;
    DEFAULT(own->files_max, FILES_DEFAULT);
    if (own->batch > UINT32_MAX || own->depth > DEPTH_MAX ||
        (unsigned)own->shuffle > CAPSTAN_SHUFFLE_NONE ||
        (unsigned)own->tail > CAPSTAN_TAIL_EACH ||
        (unsigned)own->progress > CAPSTAN_PROGRESS_THREAD)
        note_set(&loader->note, -EINVAL, "an option has no such value");
    if ((uint32_t)loader->ranks % own->group != 0)
        note_set(&loader->note, -EINVAL, "%d ranks are no groups of %u",
                 loader->ranks, own->group);
    set_progress(own, &loader->is_auto, &loader->note);
}

/* The sum of all that must be alike. The index's name is, for it is read. */
static uint32_t digest(const struct capstan_loader *loader)
{
    const struct capstan_loader_options *own = &loader->options;
    uint64_t fields[] = {own->batch,
                         own->epochs,
                         own->epoch,
                         own->step,
                         own->seed,
                         (uint64_t)own->shuffle,
                         (uint64_t)own->tail,
                         own->window,
                         own->group,
                         own->depth,
                         own->files_max,
                         (uint64_t)own->progress,
                         (uint64_t)own->is_independent};

    return crc32c(crc32c(0, fields, sizeof(fields)), loader->dataset,
                  strlen(loader->dataset));
}

static bool is_same_everywhere(const struct capstan_loader *loader, uint32_t own)
{
    uint32_t both[2] = {own, ~own};

    MPI_Allreduce(MPI_IN_PLACE, both, 2, MPI_UINT32_T, MPI_MAX, loader->comm);
    return both[0] == ~both[1];
}

/* Step 1. A rank may be without memory for the name already. */
static int agree_options(struct capstan_loader *loader)
{
    if (note_agree(&loader->note, loader->comm) != 0)
        return loader->note.code;
    if (!is_same_everywhere(loader, digest(loader)))
        note_set(&loader->note, -EINVAL,
                 "dataset or options are not the same on all ranks");
    return loader->note.code;
}

/* Who reads, if it is not us. HDF5 is used by one thread at a time, and the
 * program may use it too: so by the program's thread, unless it says otherwise.
 */
static void find_source(struct capstan_loader *loader)
{
    char text[SOURCE_TEXT_MAX];

    if (loader->note.code != 0 || loader->index.format != INDEX_HDF5)
        return;
    loader->source = source_hdf5(text);
    if (loader->source == NULL)
        note_set(&loader->note, -ENOTSUP, "%s: cannot read through HDF5: %s",
                 loader->dataset, text);
    if (loader->is_auto)
        loader->options.progress = CAPSTAN_PROGRESS_CALLER;
}

/* People give a directory of data that they have not indexed. */
static void say_how(struct note *note)
{
    size_t length = strlen(note->text);

    if (strstr(note->text, "`capstan up`") != NULL) /* the cluster is missing */
        return;
    snprintf(note->text + length, sizeof(note->text) - length,
             "; `capstan index' makes the index of data that are there, "
             "`capstan pack' that of new ones. For one of several splits, give "
             "the option index, such as train.index");
}

/* Step 2. */
static int read_index(struct capstan_loader *loader)
{
    const char *name = loader->options.index;
    struct note *note = &loader->note;
    char *path = index_path(loader->dataset, name != NULL ? name : "index");

    if (path == NULL)
        note_set(note, -ENOMEM, "no memory for a name");
    if (note_agree(note, loader->comm) == 0 && load_index(loader, path) == 0) {
        if (!is_same_everywhere(loader, loader->index.sum))
            note_set(note, -ESTALE,
                     "%s: nodes have different versions of it: it was replaced "
                     "while they opened it, or their copies differ",
                     path);
        if (loader->index.nrows == 0)
            note_set(note, -EINVAL, "%s: no samples in it", path);
        find_source(loader);
        file_cache_init(loader, path);
        sources_check(loader);
    } else if (note->code == -ENOENT) {
        say_how(note);
    }
    free(path);
    return note_agree(note, loader->comm);
}

/* To read together costs meetings of the ranks for each file. That pays for HDF5;
 * the ranks of a group rather read in turn. */
static void choose_reads(struct capstan_loader *loader)
{
    struct capstan_loader_options *own = &loader->options;

    if (own->is_independent == 0 && loader->source == NULL && own->group > 1)
        broadcast_init(loader);
    if (own->is_independent == 0)
        own->is_independent = loader->source == NULL;
    else if (own->is_independent < 0)
        own->is_independent = 0;
}

static void make_plan(struct capstan_loader *loader)
{
    const struct capstan_loader_options *own = &loader->options;
    struct plan_shape shape = {.batch = own->batch,
                               .seed = own->seed,
                               .shuffle = own->shuffle,
                               .tail = own->tail,
                               .window = own->window,
                               .ranks = (uint32_t)loader->ranks,
                               .group = own->group,
                               .weights = loader->weights};
    int rc = plan_init(&loader->plan, &loader->index, &shape);

    loader->has_plan = rc == 0;
    if (rc == 0)
        loader->has_single = plan_is_single(&loader->plan);
    if (rc != 0)
        note_set(&loader->note, rc, "%s",
                 rc == -ENOMEM ? "no memory for a plan" : "weights too large");
    if (rc == 0 && plan_steps(&loader->plan) == 0)
        note_set(&loader->note, -EINVAL,
                 "%s: a batch of %llu samples is more than the %llu that there "
                 "are: take a smaller one, or another tail than `drop'",
                 loader->dataset, (unsigned long long)own->batch,
                 (unsigned long long)loader->index.nrows);
    if (rc == 0 && own->step > 0 && own->step >= plan_steps(&loader->plan))
        note_set(&loader->note, -EINVAL, "step %llu: an epoch has %llu",
                 (unsigned long long)own->step,
                 (unsigned long long)plan_steps(&loader->plan));
}

static void make_slots(struct capstan_loader *loader)
{
    uint32_t nfiles = loader->index.nfiles, count = loader->options.depth + 1;
    uint64_t places = loader->options.batch;
    uint64_t reads = nfiles < places ? nfiles : places;

    loader->touches = mem_calloc(places, sizeof(*loader->touches));
    loader->files = mem_calloc(reads, sizeof(*loader->files));
    loader->slots = mem_calloc(count, sizeof(*loader->slots));
    if (loader->touches == NULL || loader->files == NULL ||
        loader->slots == NULL) {
        note_set(&loader->note, -ENOMEM,
                 "no memory for batches of %llu samples",
                 (unsigned long long)places);
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (reads_init(&loader->slots[i].reads, reads) != 0)
            note_set(&loader->note, -ENOMEM, "no memory for %llu reads",
                     (unsigned long long)reads);
        if (loader->has_plan && slot_init(loader, &loader->slots[i]) != 0)
            note_set(&loader->note, -ENOMEM,
                     "no memory for batches of %llu samples",
                     (unsigned long long)places);
        loader->slots[i].shared = MPI_REQUEST_NULL;
        loader->slots[i].files =
            (struct open_files){.comm = loader->comm,
                                .info = loader->options.info,
                                .through = loader->source};
        loader->slots[i].alone = loader->slots[i].files;
        loader->slots[i].alone.comm = MPI_COMM_SELF;
    }
    loader->nslots = count;
}

/* Can it be that not all slots have room at once? */
static void find_tight(struct capstan_loader *loader)
{
    uint64_t longest = loader->longest > 0 ? loader->longest : 1;

    loader->memory_least = loader->options.memory_max;
    MPI_Allreduce(MPI_IN_PLACE, &loader->memory_least, 1, MPI_UINT64_T, MPI_MIN,
                  loader->comm);
    loader->is_tight = loader->has_plan &&
                       plan_share_max(&loader->plan) >
                           loader->memory_least / ((loader->options.depth + 1) *
                                                   slot_aligned(longest));
}

/* Several steps share a read only where each rank reads its own list of pieces. */
static void size_slots(struct capstan_loader *loader)
{
    const struct capstan_loader_options *own = &loader->options;
    uint64_t fits = loader->memory_least / (own->depth + 1);
    int may_share = loader->has_plan && own->is_independent &&
                    loader->cache.ops != NULL;

    MPI_Allreduce(MPI_IN_PLACE, &may_share, 1, MPI_INT, MPI_MIN, loader->comm);
    loader->steps_max = 1;
    if (may_share)
        loader->steps_max = prefetch_steps_max(
            &loader->plan, own->depth, loader->has_files_max ? own->files_max : 0);
    if (loader->steps_max > 1)
        loader->slot_bytes = fits < SLOT_BYTES ? fits : SLOT_BYTES;
}

/* Step 3. */
static int make(struct capstan_loader *loader)
{
    uint32_t weight = loader->options.weight;

    loader->weights =
        mem_calloc((size_t)loader->ranks, sizeof(*loader->weights));
    if (loader->weights == NULL)
        note_set(&loader->note, -ENOMEM, "no memory for weights");
    if (note_agree(&loader->note, loader->comm) != 0)
        return loader->note.code;
    MPI_Allgather(&weight, 1, MPI_UINT32_T, loader->weights, 1, MPI_UINT32_T,
                  loader->comm);
    choose_reads(loader);
    if (loader->options.is_independent)
        file_cache_hold_shards(loader);
    make_plan(loader);
    find_tight(loader);
    size_slots(loader);
    make_slots(loader);
    loader->epoch = loader->options.epoch;
    loader->step = loader->options.step;
    return note_agree(&loader->note, loader->comm);
}

static void dup_comms(struct capstan_loader *loader, MPI_Comm comm)
{
    MPI_Comm_dup(comm, &loader->comm);
    MPI_Comm_dup(comm, &loader->gate_comm);
    MPI_Comm_dup(comm, &loader->agree_comm);
    MPI_Comm_rank(comm, &loader->rank);
    MPI_Comm_size(comm, &loader->ranks);
}

/* A loader, or none on all ranks. */
static struct capstan_loader *create(MPI_Comm comm, const char *dataset)
{
    struct capstan_loader *loader = mem_calloc(1, sizeof(*loader));
    int have = 0, all_have;

    if (loader != NULL) {
        loader->options =
            (struct capstan_loader_options)CAPSTAN_LOADER_OPTIONS_INIT;
        loader->block.file = -1;
        loader->dataset = mem_strdup(dataset);
        have = loader->dataset != NULL;
    }
    MPI_Allreduce(&have, &all_have, 1, MPI_INT, MPI_MIN, comm);
    if (all_have != 0)
        return loader;
    if (loader != NULL)
        free(loader->dataset);
    free(loader);
    return NULL;
}

int capstan_loader_open(MPI_Comm comm, const char *dataset,
                        const struct capstan_loader_options *options,
                        struct capstan_loader **loader_out)
{
    struct capstan_loader *loader = create(comm, dataset);
    char text[CAPSTAN_LAUNCH_TEXT_MAX];

    if (loader == NULL)
        return -ENOMEM;
    pthread_mutex_init(&loader->lock, NULL);
    pthread_cond_init(&loader->changed, NULL);
    dup_comms(loader, comm);
    if (capstan_launch_check(comm, NULL, text) != 0)
        note_set(&loader->note, -EINVAL, "%s", text);
    set_options(loader, options);
    if (agree_options(loader) == 0 && read_index(loader) == 0)
        make(loader);
    *loader_out = loader;
    return loader->note.code;
}

void capstan_loader_close(struct capstan_loader **loader_p)
{
    struct capstan_loader *loader = *loader_p;

    if (loader == NULL)
        return;
    *loader_p = NULL;
    if (loader->is_pumping)
        pump_stop(loader);
    for (uint32_t i = 0; i < loader->nslots; i++)
        slot_fini(&loader->slots[i]);
    plan_fini(&loader->plan);
    file_cache_fini(loader);
    broadcast_fini(loader);
    load_fini(loader);
    MPI_Comm_free(&loader->comm);
    MPI_Comm_free(&loader->gate_comm);
    MPI_Comm_free(&loader->agree_comm);
    pthread_cond_destroy(&loader->changed);
    pthread_mutex_destroy(&loader->lock);
    free(loader->slots);
    free(loader->touches);
    free(loader->files);
    free(loader->weights);
    free(loader->dataset);
    free(loader);
}
