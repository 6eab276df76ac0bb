/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: names_log_gather() takes the committed batches from the feed;
 * names_log_next() copies those that a copy lacks into a part;
 * names_log_acked() releases results at the next names_exec_poll().
 *
 * Results do not wait for a copy that is being filled or catches up, while it
 * is less than LAG_MAX behind. They do (`counts`) once it has caught up. All
 * results sent without it are of batches committed by then, so it is whole when
 * it has acknowledged the last of those too.
 *
 * The last KEEP_MAX bytes of batches stay for copies that come back soon.
 */
#include "server/copies/names/log_private.h"

#include "base/mem.h"

#include <assert.h>
#include <string.h>

#define LAG_MAX ((uint64_t)16 << 20)
#define KEEP_MAX ((size_t)16 << 20)

int names_log_create(uint64_t run, struct names_log **log_out)
{
    struct names_log *log = mem_calloc(1, sizeof(*log));

    assert(run != 0);
    if (log == NULL)
        return -ENOMEM;
    log->feed.run = run;
    log->feed.wake_fd = -1;
    log->keep_max = KEEP_MAX;
    pthread_mutex_init(&log->feed.mutex, NULL);
    names_entries_init(&log->feed.fresh);
    names_entries_init(&log->entries);
    *log_out = log;
    return 0;
}

static void destroy_all(struct names_entries *entries)
{
    struct names_entry *entry;

    while ((entry = entries->head) != NULL) {
        entries->head = entry->next;
        names_entry_destroy(entry);
    }
    names_entries_init(entries);
}

void names_log_destroy(struct names_log **log_p)
{
    struct names_log *log = *log_p;

    if (log == NULL)
        return;
    for (unsigned i = 0; i < NAMES_LOG_COPIES; i++)
        names_log_leave(log, i);
    destroy_all(&log->entries);
    destroy_all(&log->feed.fresh);
    pthread_mutex_destroy(&log->feed.mutex);
    free(log);
    *log_p = NULL;
}

/*
 * Batches from the executor.
 */

static size_t fill_for(const struct names_copy *copy,
                       const struct names_entry *entry)
{
    return entry->fill_join == copy->join ? entry->fill.len : 0;
}

static size_t length_for(const struct names_copy *copy,
                         const struct names_entry *entry)
{
    return entry->records.len + fill_for(copy, entry);
}

static size_t size_of(const struct names_entry *entry)
{
    return sizeof(*entry) + entry->records.room;
}

/* The number of a batch of this run; 0: it is of an earlier one. */
static uint64_t number_of(const struct names_log *log,
                          const struct names_position *position)
{
    return position->run == log->feed.run ? position->number : 0;
}

/*
 * Free unneeded entries beyond keep_max, oldest first: a copy that needs an
 * entry needs all later ones.
 */
static void forget(struct names_log *log)
{
    struct names_entry *entry;

    while ((entry = log->entries.head) != NULL && entry->nusers == 0 &&
           log->kept > log->keep_max) {
        log->entries.head = entry->next;
        if (entry->next == NULL)
            names_entries_init(&log->entries);
        log->kept -= size_of(entry);
        log->forgotten = entry->number;
        names_entry_destroy(entry);
    }
}

static void give(struct names_copy *copy, struct names_entry *entry)
{
    entry->nusers++;
    copy->behind += length_for(copy, entry);
    copy->filling += fill_for(copy, entry);
    if (copy->next == NULL)
        copy->next = entry;
    if (entry->ends_fill && entry->fill_join == copy->join) {
        copy->is_filling = false;
        copy->fill_end = entry->number;
    }
}

static void take(struct names_log *log, struct names_entry *entry)
{
    log->last = (struct names_position){log->feed.run, entry->number, false};
    for (unsigned i = 0; i < NAMES_LOG_COPIES; i++)
        if (log->copies[i].is_joined)
            give(&log->copies[i], entry);
    names_entries_push(&log->entries, entry);
    log->kept += size_of(entry);
}

/*
 * Start the log at the store's position. Copies that joined before the store
 * was open start there too.
 */
static void open_log(struct names_log *log)
{
    log->is_open = true;
    log->last = log->feed.start;
    for (unsigned i = 0; i < NAMES_LOG_COPIES; i++) {
        log->copies[i].at = log->last;
        log->copies[i].at.is_partial = log->copies[i].is_filling;
    }
}

void names_log_gather(struct names_log *log)
{
    struct names_entry *entry, *next;

    if (!log->is_open && log->feed.kv != NULL)
        open_log(log);
    if (!atomic_exchange(&log->feed.has_fresh, false))
        return;
    pthread_mutex_lock(&log->feed.mutex);
    entry = log->feed.fresh.head;
    names_entries_init(&log->feed.fresh);
    pthread_mutex_unlock(&log->feed.mutex);
    for (; entry != NULL; entry = next) {
        next = entry->next;
        take(log, entry);
    }
    forget(log);
}

/*
 * Copies.
 */

static struct names_copy *copy_of(const struct names_log *log, unsigned copy)
{
    assert(copy < NAMES_LOG_COPIES);
    return (struct names_copy *)&log->copies[copy];
}

void names_log_join(struct names_log *log, unsigned copy, bool is_whole)
{
    struct names_copy *self = copy_of(log, copy);

    names_log_leave(log, copy);
    names_log_gather(log);
    self->is_joined = true;
    self->is_filling = !is_whole;
    self->counts = is_whole;
    self->join = ++log->njoins;
    self->at = log->last;
    self->at.is_partial = !is_whole;
}

bool names_log_reaches(const struct names_log *log,
                       const struct names_position *at)
{
    if (!log->is_open || at->is_partial)
        return false;
    if (names_position_is_same(at, &log->feed.start))
        return log->forgotten == 0;
    return at->run == log->feed.run && at->number >= log->forgotten &&
           at->number <= number_of(log, &log->last);
}

void names_log_refused(struct names_log *log, unsigned copy,
                       const struct names_position *at)
{
    struct names_copy *self = copy_of(log, copy);
    struct names_entry *entry;

    names_log_join(log, copy, false);
    if (!names_log_reaches(log, at))
        return;
    self->is_filling = false;
    self->at = *at;
    self->caught_at = number_of(log, &log->last);
    for (entry = log->entries.head; entry != NULL; entry = entry->next)
        if (entry->number > number_of(log, at))
            give(self, entry);
}

void names_log_leave(struct names_log *log, unsigned copy)
{
    struct names_copy *self = copy_of(log, copy);

    for (; self->next != NULL; self->next = self->next->next) {
        self->next->nusers--;
        if (self->next->fill_join == self->join)
            part_bytes_fini(&self->next->fill);
    }
    forget(log);
    free((void *)self->part.bytes);
    *self = (struct names_copy){0};
}

/* Return the last batch that the copy has acknowledged. */
static uint64_t acked(const struct names_log *log,
                      const struct names_copy *copy)
{
    return number_of(log, &copy->at);
}

bool names_log_is_whole(const struct names_log *log, unsigned copy)
{
    const struct names_copy *self = copy_of(log, copy);

    return self->has_answered && self->counts &&
           acked(log, self) >= self->whole_at;
}

int names_log_failure(const struct names_log *log, unsigned copy)
{
    return copy_of(log, copy)->failure;
}

bool names_log_has_failed(const struct names_log *log)
{
    return atomic_load(&log->feed.has_failed);
}

uint64_t names_log_behind(const struct names_log *log, unsigned copy)
{
    return copy_of(log, copy)->behind;
}

/*
 * Results.
 */

void names_log_want_sync(struct names_log *log, uint64_t number)
{
    if (number > log->sync_wanted)
        log->sync_wanted = number;
}

void names_log_expect_sync(struct names_log *log)
{
    names_log_gather(log);
    if (log->last.run == log->feed.run)
        names_log_want_sync(log, log->last.number);
}

static uint64_t passed(const struct names_log *log,
                       const struct names_copy *copy, bool is_synced)
{
    if (!copy->is_joined || (!copy->counts && copy->behind < LAG_MAX))
        return UINT64_MAX;
    return is_synced && copy->counts ? copy->synced : acked(log, copy);
}

uint64_t names_log_passed(struct names_log *log, bool is_synced)
{
    uint64_t least = UINT64_MAX, number;

    names_log_gather(log);
    for (unsigned i = 0; i < NAMES_LOG_COPIES; i++) {
        number = passed(log, &log->copies[i], is_synced);
        if (number < least)
            least = number;
    }
    return least;
}

/*
 * Parts.
 */

static bool lacks_sync(const struct names_log *log,
                       const struct names_copy *copy, uint64_t number)
{
    return copy->counts && copy->synced < log->sync_wanted &&
           number >= log->sync_wanted;
}

static bool is_due(const struct names_log *log, const struct names_copy *copy)
{
    return copy->is_joined && log->is_open &&
           (copy->next != NULL || !copy->has_answered ||
            lacks_sync(log, copy, acked(log, copy)));
}

/* Return the length of the copy's next part. */
static size_t plan(const struct names_copy *copy)
{
    const struct names_entry *entry = copy->next;
    size_t len = PART_HEAD_LEN;

    for (; entry != NULL; entry = entry->next) {
        if (entry != copy->next &&
            len + length_for(copy, entry) > NAMES_PART_BYTES)
            break;
        len += length_for(copy, entry);
    }
    return len;
}

static uint8_t *append(uint8_t *at, const struct part_bytes *bytes)
{
    if (bytes->len > 0)
        memcpy(at, bytes->at, bytes->len);
    return at + bytes->len;
}

/* Move the copy's next entries into [at, end), whose size plan() gave. */
static void fill_part(struct names_copy *copy, uint8_t *at, const uint8_t *end,
                      struct part_head *head)
{
    struct names_entry *entry;

    while ((entry = copy->next) != NULL &&
           length_for(copy, entry) <= (size_t)(end - at)) {
        if (fill_for(copy, entry) > 0)
            at = append(at, &entry->fill);
        copy->part_filling += fill_for(copy, entry);
        if (entry->fill_join == copy->join)
            part_bytes_fini(&entry->fill); /* nobody else gets it */
        at = append(at, &entry->records);
        head->to.number = entry->number;
        head->wants_sync = head->wants_sync || entry->is_synced;
        entry->nusers--;
        copy->next = entry->next;
    }
    assert(at == end);
}

/*
 * True if the copy catches up with this part, which must then be durable:
 * results wait for the copy afterwards.
 */
static bool completes(const struct names_log *log,
                      const struct names_copy *copy,
                      const struct names_position *to)
{
    return !copy->counts && !to->is_partial &&
           number_of(log, to) >= copy->caught_at;
}

static bool make_part(struct names_log *log, struct names_copy *copy)
{
    struct part_head head = {.from = copy->at, .to = copy->at};
    size_t len = plan(copy);
    uint8_t *bytes = mem_grow(NULL, len, 1);

    if (bytes == NULL)
        return false;
    if (copy->next != NULL)
        head.to.run = log->feed.run;
    fill_part(copy, bytes + PART_HEAD_LEN, bytes + len, &head);
    head.is_first = !copy->has_answered && copy->at.is_partial;
    head.to.is_partial = copy->is_filling || (copy->at.is_partial &&
                                              head.to.number < copy->fill_end);
    head.wants_sync = head.wants_sync || !copy->has_answered ||
                      completes(log, copy, &head.to) ||
                      lacks_sync(log, copy, head.to.number);
    part_seal(bytes, len, &head);
    copy->to = head.to;
    copy->part = (struct names_part){.bytes = bytes,
                                     .len = len,
                                     .number = ++log->nparts,
                                     .wants_sync = head.wants_sync};
    forget(log);
    return true;
}

bool names_log_next(struct names_log *log, unsigned copy,
                    struct names_part *part_out)
{
    struct names_copy *self = copy_of(log, copy);

    names_log_gather(log);
    if (self->part.bytes == NULL &&
        (!is_due(log, self) || !make_part(log, self)))
        return false;
    *part_out = self->part;
    return true;
}

void names_log_acked(struct names_log *log, unsigned copy,
                     const struct names_part *part)
{
    struct names_copy *self = copy_of(log, copy);

    if (self->part.bytes == NULL || part->number != self->part.number)
        return;
    names_log_gather(log);
    if (completes(log, self, &self->to)) {
        self->counts = true;
        self->whole_at = number_of(log, &log->last);
    }
    self->at = self->to;
    self->has_answered = true;
    if (self->part.wants_sync)
        self->synced = acked(log, self);
    self->behind -= self->part.len - PART_HEAD_LEN;
    self->filling -= self->part_filling;
    self->part_filling = 0;
    free((void *)self->part.bytes);
    self->part = (struct names_part){0};
}
