/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The reads of a batch. For each file that several ranks want something of, in
 * order, all ranks set a view of their samples in it and start one collective
 * read; one that wants nothing of it reads nothing. Where no rank gets more
 * than one sample, no view is needed.
 *
 * Files that only one rank wants something of are its own: it reads them by
 * itself (independent.c). With is_independent all files are.
 *
 * Where a source reads (source.h), it does so at once.
 *
 * Samples that are put together of pieces (index.h) make the view finer, and
 * nothing else: it is one read of a file all the same.
 *
 * A view may not change during a read, so each batch that is read ahead has its
 * own handles. A batch costs two reductions (priv.h).
 *
 * Possible failures are: no memory for a type, a view that is refused, a read
 * that fails or is short. They are noted, and the rank goes on with the rest,
 * for the others wait for it there.
 */
#include "loader/reader/priv.h"

#include "base/mem.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* A read that was started, and what has to come of it. */
struct read {
    uint32_t file;
    uint64_t bytes;
    MPI_Datatype type; /* of its memory; MPI_BYTE: not to be freed */
};

void reads_fini(struct reads *reads)
{
    free(reads->requests);
    free(reads->statuses);
    free(reads->list);
    spans_fini(&reads->copies);
    *reads = (struct reads){.requests = NULL};
}

int reads_init(struct reads *reads, uint64_t room)
{
    *reads = (struct reads){.requests = NULL};
    reads->requests = mem_calloc(room, sizeof(*reads->requests));
    reads->statuses = mem_calloc(room, sizeof(*reads->statuses));
    reads->list = mem_calloc(room, sizeof(*reads->list));
    if (reads->requests != NULL && reads->statuses != NULL &&
        reads->list != NULL)
        return 0;
    reads_fini(reads);
    return -ENOMEM;
}

/* Our samples of a file, in it and in memory. */
struct part {
    MPI_Datatype file_type;
    MPI_Datatype memory_type;
    uint64_t bytes; /* 0: nothing, and no types */
};

static int part_types(struct part *part, const struct spans *spans)
{
    int count = (int)spans->count;
    MPI_Aint *offsets = mem_calloc(spans->count + 1, sizeof(*offsets));
    int *lengths = mem_calloc(spans->count + 1, sizeof(*lengths));
    int rc = offsets != NULL && lengths != NULL ? 0 : -ENOMEM;

    for (int i = 0; rc == 0 && i < count; i++) {
        lengths[i] = (int)spans->list[i].length;
        offsets[i] = (MPI_Aint)spans->list[i].from;
        part->bytes += spans->list[i].length;
    }
    if (rc == 0 && count > 0) {
        MPI_Type_create_hindexed(count, lengths, offsets, MPI_BYTE,
                                 &part->file_type);
        MPI_Type_commit(&part->file_type);
        for (int i = 0; i < count; i++)
            offsets[i] = (MPI_Aint)spans->list[i].to;
        MPI_Type_create_hindexed(count, lengths, offsets, MPI_BYTE,
                                 &part->memory_type);
        MPI_Type_commit(&part->memory_type);
    }
    free(offsets);
    free(lengths);
    return rc;
}

/* Our samples in a file, from number `*next` of the slot on. */
static struct part part_make(struct capstan_loader *loader, struct slot *slot,
                             uint32_t file, uint64_t *next)
{
    const struct index *index = &loader->index;
    uint64_t end = index->files[file].first + index_file_count(index, file);
    struct part part = {.file_type = MPI_BYTE, .memory_type = MPI_BYTE};
    struct spans spans = {.list = NULL};
    int rc = 0;

    for (; *next < slot->nunique && slot->order[*next] < end; ++*next)
        if (rc == 0)
            rc = spans_add(&spans, index, &index->rows[slot->order[*next]],
                           slot->memory, slot->at[*next]);
    if (rc == 0)
        rc = spans_sort(&spans, &slot->reads.copies);
    if (rc == 0)
        rc = part_types(&part, &spans);
    if (rc != 0)
        note_set(&slot->note, rc, "no memory for a view of %s",
                 index_name(index, file));
    spans_fini(&spans);
    return part;
}

/* One sample of one rank is one extent, which MPI can name without a view: that
 * saves the two collectives that setting one costs. */
static void start_single(struct capstan_loader *loader, struct slot *slot,
                         uint32_t file, uint64_t *next)
{
    const struct index *index = &loader->index;
    uint64_t end = index->files[file].first + index_file_count(index, file);
    struct index_row row = {.length = 0};
    unsigned char *to = slot->memory;
    struct reads *reads = &slot->reads;
    int i = reads->count++, rc;

    if (*next < slot->nunique && slot->order[*next] < end) {
        row = index->rows[slot->order[*next]];
        to += slot->at[*next];
        ++*next;
    }
    reads->list[i] =
        (struct read){.file = file, .bytes = row.length, .type = MPI_BYTE};
    reads->requests[i] = MPI_REQUEST_NULL;
    rc = MPI_File_iread_at_all(files_handle(&slot->files, file),
                               (MPI_Offset)row.offset, to, (int)row.length,
                               MPI_BYTE, &reads->requests[i]);
    note_mpi(&slot->note, rc, "read", index_name(index, file));
    __atomic_add_fetch(&loader->reads, 1, __ATOMIC_RELAXED);
}

static void start_together(struct capstan_loader *loader, struct slot *slot,
                           uint32_t file, uint64_t *next)
{
    const char *name = index_name(&loader->index, file);
    MPI_File handle = files_handle(&slot->files, file);
    struct part part = part_make(loader, slot, file, next);
    struct reads *reads = &slot->reads;
    int i = reads->count++, rc;

    rc = MPI_File_set_view(handle, 0, MPI_BYTE, part.file_type, "native",
                           MPI_INFO_NULL);
    note_mpi(&slot->note, rc, "set a view of", name);
    if (rc != MPI_SUCCESS)
        part.bytes = 0;
    reads->list[i] = (struct read){
        .file = file, .bytes = part.bytes, .type = part.memory_type};
    reads->requests[i] = MPI_REQUEST_NULL;
    rc = MPI_File_iread_all(handle, slot->memory, part.bytes > 0,
                            part.memory_type, &reads->requests[i]);
    note_mpi(&slot->note, rc, "read", name);
    if (part.file_type != MPI_BYTE)
        MPI_Type_free(&part.file_type);
    __atomic_add_fetch(&loader->reads, 1, __ATOMIC_RELAXED);
}

/* Our samples of a file that is our own. */
static void start_own(struct capstan_loader *loader, struct slot *slot,
                      uint32_t file, uint64_t *next)
{
    const struct index *index = &loader->index;
    uint64_t end = index->files[file].first + index_file_count(index, file);

    for (; *next < slot->nunique && slot->order[*next] < end; ++*next) {
        int step = (int)slot->uses[*next].first_step;

        if (step >= slot->good && step < slot->until)
            independent_add(loader, slot, file, *next);
    }
}

/* Samples of a file that came one behind the other go to their places; the last
 * first, for no place is before where its bytes are now. */
static void spread(struct slot *slot, uint64_t first, uint64_t count,
                   size_t length)
{
    const unsigned char *dense = slot->memory + slot->at[first];

    for (uint64_t i = count; i-- > 1;)
        memmove(slot->memory + slot->at[first + i], dense + i * length, length);
}

/* By a source, here and now. */
static void read_through(struct capstan_loader *loader, struct slot *slot,
                         struct source_file *opened, uint32_t file,
                         uint64_t *next)
{
    const struct index_file *entry = &loader->index.files[file];
    uint64_t end = entry->first + index_file_count(&loader->index, file);
    uint64_t first = *next, count, *rows;
    size_t length = loader->index.rows[entry->first].length;
    char text[SOURCE_TEXT_MAX] = "";
    unsigned char none = 0;
    int rc;

    while (*next < slot->nunique && slot->order[*next] < end)
        ++*next;
    count = *next - first;
    rows = mem_calloc(count + 1, sizeof(*rows));
    if (rows == NULL) {
        note_set(&slot->note, -ENOMEM, "no memory for rows of %s",
                 index_name(&loader->index, file));
        count = 0;
    }
    for (uint64_t i = 0; i < count; i++)
        rows[i] = slot->order[first + i] - entry->first;
    rc = loader->source->read(
        opened, rows, count, length,
        count > 0 ? slot->memory + slot->at[first] : &none, text);
    if (rc != 0)
        note_set(&slot->note, rc, "%s: %s", index_name(&loader->index, file),
                 text);
    else if (count > 0)
        spread(slot, first, count, length);
    free(rows);
    __atomic_add_fetch(&loader->reads, 1, __ATOMIC_RELAXED);
}

/* A source's file that is our own. */
static void read_own(struct capstan_loader *loader, struct slot *slot,
                     uint32_t file, uint64_t *next)
{
    struct open_file *opened = files_open_own(loader, &slot->alone, file,
                                              loader->started + 1, &slot->note);

    if (opened != NULL)
        read_through(loader, slot, opened->source, file, next);
    else
        *next = slot->nunique;
}

void reads_start_own(struct capstan_loader *loader, struct slot *slot,
                     const uint32_t *files, uint32_t nfiles)
{
    const struct index *index = &loader->index;
    uint64_t next = 0;
    uint32_t i = 0;

    while (next < slot->nunique && slot->note.code == 0) {
        uint32_t file = index_file_of(index, slot->order[next]);
        uint64_t end = index->files[file].first + index_file_count(index, file);

        while (i < nfiles && files[i] < file)
            i++;
        if (i < nfiles && files[i] == file)
            while (next < slot->nunique && slot->order[next] < end)
                next++;
        else if (loader->source != NULL)
            read_own(loader, slot, file, &next);
        else
            start_own(loader, slot, file, &next);
    }
    independent_start(loader, slot);
}

/* Pass our samples of files before one. */
static void skip_to(const struct capstan_loader *loader,
                    const struct slot *slot, uint32_t file, uint64_t *next)
{
    while (*next < slot->nunique &&
           slot->order[*next] < loader->index.files[file].first)
        ++*next;
}

void reads_start(struct capstan_loader *loader, struct slot *slot,
                 const uint32_t *files, uint32_t nfiles)
{
    bool is_single = loader->has_single && loader->index.npieces == 0;
    uint64_t next = 0;

    slot->reads.count = 0;
    slot->reads.copies.count = 0;
    for (uint32_t i = 0; i < nfiles; i++) {
        skip_to(loader, slot, files[i], &next);
        if (loader->source != NULL)
            read_through(loader, slot, files_source(&slot->files, files[i]),
                         files[i], &next);
        else if (is_single)
            start_single(loader, slot, files[i], &next);
        else
            start_together(loader, slot, files[i], &next);
    }
    if (broadcast_is_reader(loader, loader->started))
        reads_start_own(loader, slot, files, nfiles);
}

void reads_note_short(const struct capstan_loader *loader, struct slot *slot,
                      uint32_t file, uint64_t got, uint64_t wanted)
{
    char why[FILES_WHY_SIZE];

    files_explain(loader, slot, file, why);
    note_set(&slot->note, -EIO, "%s/%s: %llu bytes came of %llu%s",
             loader->dataset, index_name(&loader->index, file),
             (unsigned long long)got, (unsigned long long)wanted, why);
}

/* Did all of a read come? */
static void judge(struct capstan_loader *loader, struct slot *slot,
                  const struct read *read, MPI_Status *status, int rc)
{
    const char *name = index_name(&loader->index, read->file);
    MPI_Count got = 0;

    note_mpi(&slot->note, rc, "read", name);
    if (slot->note.code == 0)
        MPI_Get_elements_x(status, read->type, &got);
    if (slot->note.code == 0 && (uint64_t)got != read->bytes)
        reads_note_short(loader, slot, read->file, (uint64_t)got, read->bytes);
}

bool reads_test(struct capstan_loader *loader, struct slot *slot)
{
    struct reads *reads = &slot->reads;
    int is_over = 1, rc;

    if (!independent_test(loader, slot))
        return false;
    rc = pump_test(reads->count, reads->requests, &is_over, reads->statuses);
    if (!is_over && rc == MPI_SUCCESS)
        return false;
    for (int i = 0; i < reads->count; i++) {
        struct read *read = &reads->list[i];

        judge(loader, slot, read, &reads->statuses[i],
              rc == MPI_SUCCESS ? MPI_SUCCESS : reads->statuses[i].MPI_ERROR);
        if (read->type != MPI_BYTE)
            MPI_Type_free(&read->type);
    }
    reads->count = 0;
    for (size_t i = 0; i < reads->copies.count && slot->note.code == 0; i++) {
        const struct span *copy = &reads->copies.list[i];

        memcpy(slot->memory + copy->to, slot->memory + copy->from,
               copy->length);
    }
    return true;
}
