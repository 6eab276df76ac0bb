/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads this rank's samples of a batch without collective I/O.
 *
 * The happy path: they become one list of pieces, in the order of the files.
 * The files are got from the cache, and the list is read by one call of
 * base/multifile.h; with another MPI-IO, by one MPI_File_iread_at a piece.
 * A sample that is one piece brings its CRC32C along, which spares the storage
 * its own comparisons.
 *
 * Samples of one server are laid next to each other in memory, so that it sends
 * them as one block, straight into the batch. The gaps that alignment leaves between
 * them are read too.
 *
 * Where the files would hold more descriptors than a batch may have, the list is
 * read in rounds, each of so many files.
 *
 * The index's sum covers the whole way from the original file. Only a sample that
 * differs is read again block by block, which mends it. Damage beside a sample,
 * or in a stored checksum, waits for another read or for scrub.
 *
 * Possible failures are: no memory, a file that cannot be opened, a read that
 * fails or is short. The first is noted, and no further round begins.
 */
#include "loader/reader/priv.h"

#include "base/mem.h"

#include <errno.h>

#define SOURCES 1024u /* told apart; more of them share places */
#define PADDED_MIN                                                             \
    1024u /* a shorter sample is rather copied than read longer */

void independent_fini(struct independent *own)
{
    free(own->pieces);
    free(own->files);
    free(own->samples);
    free(own->requests);
    free(own->statuses);
    spans_fini(&own->spans);
    *own = (struct independent){.pieces = NULL};
}

/* Grow an array. On failure return it unchanged, and set *rc_inout. */
static void *grow(void *array, size_t room, size_t size, int *rc_inout)
{
    void *grown = mem_grow(array, room, size);

    if (grown == NULL)
        *rc_inout = -ENOMEM;
    return grown != NULL ? grown : array;
}

static int have_room(struct independent *own, size_t count)
{
    size_t room = 2 * count;
    int rc = 0;

    if (count <= own->room)
        return 0;
    own->pieces = grow(own->pieces, room, sizeof(*own->pieces), &rc);
    own->files = grow(own->files, room, sizeof(*own->files), &rc);
    own->samples = grow(own->samples, room, sizeof(*own->samples), &rc);
    own->requests = grow(own->requests, room, sizeof(MPI_Request), &rc);
    own->statuses = grow(own->statuses, room, sizeof(*own->statuses), &rc);
    if (rc == 0)
        own->room = room;
    return rc;
}

void independent_add(struct capstan_loader *loader, struct slot *slot,
                     uint32_t file, uint64_t n)
{
    const struct index_row *row = &loader->index.rows[slot->order[n]];
    bool has_sum =
        !loader->is_tolerating && index_pieces(&loader->index, row) == NULL;
    struct independent *own = &slot->independent;
    int rc;

    own->spans.count = 0;
    rc = spans_add(&own->spans, &loader->index, row, slot->memory, slot->at[n]);
    if (rc == 0)
        rc = have_room(own, own->count + own->spans.count);
    if (rc != 0) {
        note_set(&slot->note, rc, "no memory for reads of %s",
                 index_name(&loader->index, file));
        return;
    }
    for (size_t i = 0; i < own->spans.count; i++) {
        const struct span *span = &own->spans.list[i];

        own->files[own->count] = file;
        own->samples[own->count] = (uint32_t)n;
        own->pieces[own->count++] =
            (struct multifile_piece){.offset = span->from,
                                     .length = span->length,
                                     .memory = slot->memory + span->to,
                                     .crc32c = row->crc32c,
                                     .summed = has_sum ? row->length : 0};
    }
}

/* Open and hold the next pieces' files, up to the batch's descriptor limit. */
static void get_files(struct capstan_loader *loader, struct slot *slot)
{
    uint32_t most = loader->cache.batch_descriptors_max, descriptors = 0;
    struct independent *own = &slot->independent;

    while (own->past < own->count && descriptors < most) {
        uint32_t files[MULTIFILE_OPEN_MAX], count = 0;
        size_t past = own->past;

        while (past < own->count && count < MULTIFILE_OPEN_MAX &&
               descriptors + count < most) {
            files[count++] = own->files[past];
            while (past < own->count && own->files[past] == files[count - 1])
                past++;
        }
        if (file_cache_get(loader, files, count, &descriptors, &slot->note) !=
            0)
            return;
        own->past = past;
    }
}

static void put_files(struct capstan_loader *loader, struct independent *own)
{
    for (size_t i = own->first; i < own->past; i++)
        if (i == own->first || own->files[i] != own->files[i - 1])
            file_cache_put(&loader->cache, own->files[i]);
    own->first = own->past;
}

static void note_failed(const struct capstan_loader *loader, struct slot *slot,
                        int rc, const char *text)
{
    slot->note.is_timeout |= rc == -ETIMEDOUT;
    if (rc != 0)
        note_set(&slot->note, rc == -ENOMEM ? rc : -EIO, "cannot read %s: %s",
                 loader->dataset, text);
}

/*
 * True if the samples may still be rearranged in memory: no other rank depends
 * on their layout, and none of their bytes have arrived.
 */
static bool may_regroup(const struct capstan_loader *loader,
                        const struct slot *slot)
{
    const struct independent *own = &slot->independent;

    return loader->options.is_independent && !loader->broadcast.is_on &&
           loader->index.npieces == 0 && own->past - own->first == own->count &&
           slot->until - slot->good == slot->nsteps;
}

/*
 * Extend a piece over the gap up to the next sample, if its file has those
 * bytes. Not if that sample follows in the file too: the server then reads both
 * at once.
 */
static void pad(const struct capstan_loader *loader, struct independent *own,
                size_t i)
{
    struct multifile_piece *piece = &own->pieces[i];
    uint64_t end = piece->offset + slot_aligned(piece->length);

    if (piece->summed >= PADDED_MIN && piece->source != 0 &&
        end <= loader->index.files[own->files[i]].size &&
        (i + 1 == own->count || piece[1].file != piece->file ||
         piece[1].offset >= end))
        piece->length = end - piece->offset;
}

static void regroup(struct capstan_loader *loader, struct slot *slot)
{
    struct independent *own = &slot->independent;
    size_t at[SOURCES + 1] = {0};

    loader->cache.ops->locate(own->pieces, own->count);
    for (size_t i = 0; i < own->count; i++)
        at[own->pieces[i].source % SOURCES + 1] +=
            slot_aligned(own->pieces[i].length);
    for (unsigned source = 1; source < SOURCES; source++)
        at[source] += at[source - 1];
    for (size_t i = 0; i < own->count; i++) {
        struct multifile_piece *piece = &own->pieces[i];
        size_t *next = &at[piece->source % SOURCES];

        slot->at[own->samples[i]] = *next;
        piece->memory = slot->memory + *next;
        *next += slot_aligned(piece->length);
        pad(loader, own, i);
    }
}

static void start_at_once(struct capstan_loader *loader, struct slot *slot)
{
    struct independent *own = &slot->independent;
    char text[MULTIFILE_TEXT_MAX];

    for (size_t i = own->first; i < own->past; i++)
        own->pieces[i].file =
            i > own->first && own->files[i] == own->files[i - 1]
                ? own->pieces[i - 1].file
                : file_cache_find(&loader->cache, own->files[i])->multifile;
    if (may_regroup(loader, slot))
        regroup(loader, slot);
    note_failed(loader, slot,
                loader->cache.ops->start(own->pieces + own->first,
                                         own->past - own->first, &own->read,
                                         text),
                text);
    __atomic_add_fetch(&loader->reads, 1, __ATOMIC_RELAXED);
}

static bool test_at_once(struct capstan_loader *loader, struct slot *slot)
{
    struct independent *own = &slot->independent;
    char text[MULTIFILE_TEXT_MAX];
    bool is_done = true;

    if (own->read != NULL)
        note_failed(loader, slot,
                    loader->cache.ops->test(&own->read, &is_done, text), text);
    return is_done;
}

static void start_by_mpi(struct capstan_loader *loader, struct slot *slot)
{
    struct independent *own = &slot->independent;

    for (size_t i = own->first; i < own->past && slot->note.code == 0; i++) {
        const struct multifile_piece *piece = &own->pieces[i];
        MPI_File handle =
            file_cache_find(&loader->cache, own->files[i])->handle;
        int rc = MPI_File_iread_at(handle, (MPI_Offset)piece->offset,
                                   piece->memory, (int)piece->length, MPI_BYTE,
                                   &own->requests[own->nrequests]);

        own->nrequests += rc == MPI_SUCCESS;
        note_mpi(&slot->note, rc, "read",
                 index_name(&loader->index, own->files[i]));
        __atomic_add_fetch(&loader->reads, 1, __ATOMIC_RELAXED);
    }
}

static bool test_by_mpi(struct capstan_loader *loader, struct slot *slot)
{
    struct independent *own = &slot->independent;
    int is_done = 1;
    int rc = pump_test(own->nrequests, own->requests, &is_done, own->statuses);

    if (!is_done && rc == MPI_SUCCESS)
        return false;
    for (int k = 0; k < own->nrequests; k++) {
        size_t i = own->first + (size_t)k;
        MPI_Count got = 0;

        if (note_mpi(&slot->note,
                     rc == MPI_SUCCESS ? rc : own->statuses[k].MPI_ERROR,
                     "read", index_name(&loader->index, own->files[i])) == 0)
            MPI_Get_elements_x(&own->statuses[k], MPI_BYTE, &got);
        own->pieces[i].done = (uint64_t)got;
    }
    own->nrequests = 0;
    return true;
}

void independent_start(struct capstan_loader *loader, struct slot *slot)
{
    struct independent *own = &slot->independent;

    if (slot->note.code == 0)
        get_files(loader, slot);
    if (slot->note.code != 0 || own->first == own->past)
        return;
    if (loader->cache.ops != NULL)
        start_at_once(loader, slot);
    else
        start_by_mpi(loader, slot);
}

bool independent_test(struct capstan_loader *loader, struct slot *slot)
{
    struct independent *own = &slot->independent;

    if (own->count == 0)
        return true;
    if (loader->cache.ops != NULL ? !test_at_once(loader, slot)
                                  : !test_by_mpi(loader, slot))
        return false;
    for (size_t i = own->first; i < own->past && slot->note.code == 0; i++) {
        const struct multifile_piece *piece = &own->pieces[i];
        uint64_t wanted = piece->summed > 0 ? piece->summed : piece->length;

        slot->uses[own->samples[i]].has_matched = piece->has_matched;
        if (piece->done < wanted)
            reads_note_short(loader, slot, own->files[i], piece->done, wanted);
    }
    put_files(loader, own);
    if (slot->note.code == 0 && own->past < own->count) {
        independent_start(loader, slot);
        return false;
    }
    own->first = own->past = own->count = 0;
    return true;
}
