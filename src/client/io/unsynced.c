/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Which changes may be lost: after the write verifier of NFS (RFC 1813, 3.3.7),
 * but the client has no copy to send again, so the sync fails.
 *
 * The happy path: the first change of a column since its last sync leaves the
 * epoch of its answer in the column's slot, those after it find the same; the
 * sync's answer has it too, and the slot is emptied.
 *
 * A slot counts changes in its lower half, so that a sync which meets others'
 * writes does not take what was written behind it for synced.
 *
 * Epochs are NFS's write verifiers: a restarted server has nothing left to flush,
 * and would report success. They cost 520 bytes for each opening for writing, and
 * one MPI_Reduce for each sync.
 *
 * Possible failure modes are: an answer with another epoch. The slot then says
 * LOST, until the file is cut to nothing or closed.
 */
#include "client/io/unsynced.h"

#include "client/io/open_file.h"

#include <assert.h>

static_assert(CAPSTAN_UNSYNCED_WORDS == LAYOUT_WIDTH_MAX, "a slot a column");

#define NONE 0u
#define LOST UINT32_MAX

/* 32 bits tell epochs apart well enough. */
static uint32_t shorten(uint64_t epoch)
{
    uint32_t mixed = (uint32_t)(epoch ^ epoch >> 32);

    if (epoch == 0)
        return NONE;
    return mixed == NONE || mixed == LOST ? 1 : mixed;
}

static uint64_t load(const uint64_t *slot)
{
    return __atomic_load_n(slot, __ATOMIC_RELAXED);
}

static uint32_t epoch_of(uint64_t slot)
{
    return (uint32_t)(slot >> 32);
}

/* One more change, which came with this epoch. */
static void add(uint64_t *slot, uint32_t epoch, bool is_cut)
{
    uint64_t before = load(slot), after;

    if (epoch == NONE)
        return;
    do {
        uint32_t first = epoch_of(before);
        bool is_one = is_cut || first == NONE || first == epoch;

        after = (uint64_t)(is_one ? epoch : LOST) << 32;
        after |= (uint32_t)(before + 1);
    } while (!__atomic_compare_exchange_n(slot, &before, after, true,
                                          __ATOMIC_RELAXED, __ATOMIC_RELAXED));
}

void cli_unsynced_note(struct capstan_unsynced *record, unsigned column,
                       uint64_t epoch)
{
    if (record != NULL)
        add(&record->columns[column], shorten(epoch), false);
}

void cli_unsynced_cut(struct capstan_unsynced *record, unsigned column,
                      uint64_t epoch)
{
    if (record != NULL)
        add(&record->columns[column], shorten(epoch), true);
}

struct capstan_unsynced cli_unsynced_look(const struct capstan_unsynced *record)
{
    struct capstan_unsynced now = {.home = 0};

    for (unsigned i = 0; record != NULL && i < CAPSTAN_UNSYNCED_WORDS; i++)
        now.columns[i] = load(&record->columns[i]);
    return now;
}

void cli_unsynced_settle(struct capstan_unsynced *record, unsigned column,
                         const struct capstan_unsynced *before, uint64_t epoch)
{
    uint64_t was = before->columns[column];

    if (record == NULL || epoch_of(was) == NONE)
        return;
    if (epoch_of(was) != shorten(epoch))
        add(&record->columns[column], LOST, true);
    else /* unless it was changed meanwhile */
        __atomic_compare_exchange_n(&record->columns[column], &was,
                                    (uint64_t)(uint32_t)was, false,
                                    __ATOMIC_RELAXED, __ATOMIC_RELAXED);
}

unsigned cli_unsynced_lost(const struct capstan_unsynced *record, unsigned n)
{
    unsigned i = 0;

    while (record != NULL && i < n &&
           epoch_of(load(&record->columns[i])) != LOST)
        i++;
    return record != NULL ? i : n;
}

void cli_unsynced_seen(struct capstan_unsynced *record, uint64_t epoch)
{
    if (record != NULL)
        __atomic_store_n(&record->home, epoch, __ATOMIC_RELAXED);
}

bool cli_unsynced_home_lost(const struct capstan_unsynced *record,
                            uint64_t epoch)
{
    uint64_t seen = record != NULL ? load(&record->home) : 0;

    return seen != 0 && epoch != 0 && seen != epoch;
}

/*
 * Between sessions and processes. A word is an epoch and its complement: one
 * or'ed with another has a bit that is set in both halves.
 */

static uint32_t take(uint64_t *slot)
{
    return epoch_of(__atomic_exchange_n(slot, 0, __ATOMIC_RELAXED));
}

void capstan_unsynced_take(struct capstan_file *file,
                           uint64_t words_out[CAPSTAN_UNSYNCED_WORDS])
{
    struct capstan_unsynced *record = file->unsynced;

    for (unsigned i = 0; i < CAPSTAN_UNSYNCED_WORDS; i++) {
        uint32_t epoch = record != NULL ? take(&record->columns[i]) : NONE;

        words_out[i] =
            epoch == NONE ? 0 : (uint64_t)epoch << 32 | (uint32_t)~epoch;
    }
}

void capstan_unsynced_add(struct capstan_file *file,
                          const uint64_t words[CAPSTAN_UNSYNCED_WORDS])
{
    for (unsigned i = 0; file->unsynced != NULL && i < CAPSTAN_UNSYNCED_WORDS; i++) {
        uint32_t epoch = epoch_of(words[i]);

        add(&file->unsynced->columns[i],
            (epoch & (uint32_t)words[i]) != 0 ? LOST : epoch, false);
    }
}

void capstan_file_share(struct capstan_file *file,
                        struct capstan_unsynced *record)
{
    for (unsigned i = 0; file->unsynced != NULL && i < file->inode.layout.width; i++)
        add(&record->columns[i], take(&file->unsynced->columns[i]), false);
    if (load(&record->home) == 0 && file->unsynced != NULL)
        cli_unsynced_seen(record, load(&file->unsynced->home));
    file->unsynced = record;
}

bool capstan_file_take_mark(struct capstan_file *file)
{
    bool is_announced = file->is_announced;

    file->is_announced = false;
    return is_announced;
}

bool capstan_file_has_gap(const struct capstan_file *file)
{
    return file->gap != 0;
}
