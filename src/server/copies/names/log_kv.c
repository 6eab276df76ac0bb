/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A wrapper around a kv store that records the writes of each transaction, and
 * passes them to the feed once they are committed.
 *
 * The happy path: each put and del goes to the store below and into the
 * transaction's entry. The commit adds the store's new position, and appends
 * the entry to the feed.
 *
 * Most operations write the same few pairs, such as the inode counter. Of these
 * only the last value is noted, in place of the one before: what a batch does
 * depends on the last write of each key alone.
 *
 * Possible failure modes are:
 *
 * - No memory for a note: the transaction cannot be committed any more, which
 * its commit tells (-ENOMEM).
 *
 * - A commit fails. The store below may have it nevertheless, and shows it when
 *   it has opened itself anew: then the position is that of the doubtful entry,
 *   and the copies get it after all.
 *
 * - The store below comes back without batches that were committed: copies may
 *   have them, and answers told of them. Every later transaction gets -EIO.
 */
#include "server/copies/names/log_entry.h"

#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"

#include <assert.h>
#include <string.h>
#include <sys/eventfd.h>

#define NRECENT 64

struct feeding_kv {
    struct kv kv; /* first */
    struct kv *below;
    struct names_feed *feed;
    struct names_position at; /* of the last committed batch */
    uint64_t number; /* the last one issued, even if its commit failed */
    struct names_entry *entry; /* the open transaction's, or NULL: no note */
    size_t recent[NRECENT]; /* by key: 1 + where its last record is; 0: none */
    bool has_failed;        /* a note is missing */
    bool wants_sync;        /* the open transaction, at the copies */
    struct names_entry *doubtful; /* its commit failed */
    bool must_look; /* the store below may have been opened anew */
    atomic_bool is_syncing_beside, has_failed_beside; /* these make it so */
    bool is_lost; /* and that has shown a loss */
};

static const struct kv_driver feeding;

static struct feeding_kv *feeding_of(struct kv *kv)
{
    assert(kv->driver == &feeding);
    return (struct feeding_kv *)kv;
}

/* Return rc; on -EIO or -EROFS, flag the device as failed in the feed. */
static int tell(struct feeding_kv *self, int rc)
{
    self->kv.has_missed = self->kv.has_missed || self->below->has_missed;
    if (rc == -EIO || rc == -EROFS)
        atomic_store(&self->feed->has_failed, true);
    return rc;
}

void names_entry_destroy(struct names_entry *entry)
{
    if (entry == NULL)
        return;
    part_bytes_fini(&entry->records);
    part_bytes_fini(&entry->fill);
    free(entry);
}

/*
 * Open and close.
 */

/*
 * Read the store's position. One with names but no position gets a position
 * that matches no copy.
 */
static int find_start(struct feeding_kv *self)
{
    bool has_any = false;
    int rc = names_position_get(self->below, &self->at);

    if (rc == 0 && self->at.run == 0)
        rc = kv_has_any(self->below, "", 0, &has_any);
    if (has_any)
        self->at.run = self->feed->run;
    return rc;
}

int names_kv_open(struct names_feed *feed, const struct kv_driver *driver,
                  const struct kv_config *config, struct kv **kv_out)
{
    struct feeding_kv *self = mem_calloc(1, sizeof(*self));
    int rc;

    assert(feed->kv == NULL);
    if (self == NULL)
        return -ENOMEM;
    self->kv.driver = &feeding;
    self->feed = feed;
    rc = kv_open(driver, config, &self->below);
    if (rc != 0)
        goto err_self;
    self->kv.can_sync_beside = self->below->can_sync_beside;
    rc = find_start(self);
    if (rc != 0)
        goto err_below;
    feed->start = self->at;
    feed->kv = &self->kv;
    *kv_out = feed->kv;
    return 0;

err_below:
    kv_close(self->below);
err_self:
    free(self);
    return rc;
}

static void feeding_close(struct kv *kv)
{
    struct feeding_kv *self = feeding_of(kv);

    kv_close(self->below);
    names_entry_destroy(self->entry);
    names_entry_destroy(self->doubtful);
    free(self);
}

uint64_t names_kv_number(struct kv *kv)
{
    struct feeding_kv *self = feeding_of(kv);

    return self->at.run == self->feed->run ? self->at.number : 0;
}

/*
 * Transactions.
 */

static void hand_over(struct feeding_kv *self, struct names_entry *entry)
{
    bool is_synced = entry->is_synced; /* the reactor may free it at once */
    struct names_feed *feed = self->feed;

    self->at = (struct names_position){feed->run, entry->number, false};
    pthread_mutex_lock(&feed->mutex);
    names_entries_push(&feed->fresh, entry);
    pthread_mutex_unlock(&feed->mutex);
    atomic_store(&feed->has_fresh, true);
    if (is_synced && feed->wake_fd >= 0)
        eventfd_write(feed->wake_fd, 1);
}

/*
 * True if the stored position is that of the last committed batch. Before the
 * first batch of this run, it may have none.
 */
static bool is_as_it_was(const struct feeding_kv *self,
                         const struct names_position *position)
{
    if (self->at.run == self->feed->run && self->at.number == 0)
        return position->run == 0;
    return position->run == self->at.run && position->number == self->at.number;
}

/*
 * Check the position of the store below after it may have reopened: publish or
 * drop the doubtful batch, or detect a loss.
 */
static int look(struct feeding_kv *self)
{
    struct names_entry *doubtful = self->doubtful;
    struct names_position position;
    int rc = self->is_lost ? -EIO : names_position_get(self->below, &position);

    if (rc != 0)
        return rc;
    if (doubtful != NULL && position.run == self->feed->run &&
        position.number == doubtful->number) {
        hand_over(self, doubtful);
    } else if (is_as_it_was(self, &position)) {
        names_entry_destroy(doubtful);
    } else {
        log_error("names: the store has lost changes that its copies may have");
        self->is_lost = true;
        return -EIO;
    }
    self->doubtful = NULL;
    self->must_look = false;
    return 0;
}

static int feeding_begin(struct kv *kv)
{
    struct feeding_kv *self = feeding_of(kv);
    int rc;

    kv_hurry(self->below, kv->is_hurried);
    if (self->has_failed_beside)
        self->must_look |= atomic_exchange(&self->has_failed_beside, false);
    rc = kv_begin(self->below);
    self->must_look |= self->is_syncing_beside || self->has_failed_beside;
    if (rc != 0 || !self->must_look)
        return tell(self, rc);
    rc = look(self);
    if (rc != 0)
        kv_rollback(self->below);
    return tell(self, rc);
}

static void drop(struct feeding_kv *self)
{
    names_entry_destroy(self->entry);
    self->entry = NULL;
    self->has_failed = self->wants_sync = false;
}

static void feeding_rollback(struct kv *kv)
{
    struct feeding_kv *self = feeding_of(kv);

    drop(self);
    kv_rollback(self->below);
}

void names_kv_want_sync(struct kv *kv)
{
    feeding_of(kv)->wants_sync = true;
}

struct names_entry *names_kv_entry(struct kv *kv)
{
    struct feeding_kv *self = feeding_of(kv);
    if (self->entry == NULL) {
        self->entry = mem_calloc(1, sizeof(*self->entry));
        memset(self->recent, 0, sizeof(self->recent));
    }
    return self->entry;
}

/*
 * Number the entry, and write the new position as the transaction's last write.
 */
static int close_entry(struct feeding_kv *self)
{
    struct names_entry *entry = names_kv_entry(&self->kv);
    struct names_position to = {self->feed->run, self->number + 1, false};

    if (entry == NULL || self->has_failed ||
        entry->records.len + entry->fill.len > NAMES_PART_MAX - PART_HEAD_LEN)
        return -ENOMEM;
    entry->number = ++self->number;
    return names_position_put(self->below, &to);
}

/*
 * Keep the entry of a failed commit, which may have taken effect. A fill
 * repeats its step.
 */
static void doubt(struct feeding_kv *self)
{
    names_entry_destroy(self->doubtful);
    self->doubtful = self->entry;
    self->entry = NULL;
    self->must_look = true;
    part_bytes_fini(&self->doubtful->fill);
    self->doubtful->ends_fill = false;
}

static int feeding_commit(struct kv *kv, bool sync)
{
    struct feeding_kv *self = feeding_of(kv);
    int rc = close_entry(self);

    if (rc != 0) {
        feeding_rollback(kv);
        return rc;
    }
    self->entry->is_synced = sync || self->wants_sync;
    rc = tell(self, kv_commit(self->below, sync));
    if (rc == 0) {
        hand_over(self, self->entry);
        self->entry = NULL;
    } else if (!kv->has_missed) {
        doubt(self);
    }
    drop(self);
    return rc;
}

static int feeding_sync(struct kv *kv)
{
    struct feeding_kv *self = feeding_of(kv);
    int rc = kv_sync(self->below);

    self->must_look = self->must_look || rc != 0;
    return rc;
}

static int feeding_sync_beside(struct kv *kv)
{
    struct feeding_kv *self = feeding_of(kv);
    int rc;

    self->is_syncing_beside = true;
    rc = kv_sync_beside(self->below);
    if (rc != 0)
        self->has_failed_beside = true;
    self->is_syncing_beside = false;
    return rc;
}

/*
 * Reads and writes.
 */

static int feeding_get(struct kv *kv, const void *key, size_t key_len,
                       void *value, size_t room, size_t *value_len_out)
{
    struct feeding_kv *self = feeding_of(kv);

    return tell(self,
                kv_get(self->below, key, key_len, value, room, value_len_out));
}

static void note(struct feeding_kv *self, const struct part_record *record)
{
    struct names_entry *entry = names_kv_entry(&self->kv);
    size_t *recent =
        &self->recent[hash_name(0, record->key, record->key_len) % NRECENT];
    size_t at;

    if (entry == NULL) {
        self->has_failed = true;
        return;
    }
    at = entry->records.len;
    if (*recent > 0 && part_replace(&entry->records, *recent - 1, record))
        return;
    if (part_add(&entry->records, record) != 0)
        self->has_failed = true;
    else
        *recent = at + 1;
}

static int feeding_put(struct kv *kv, const void *key, size_t key_len,
                       const void *value, size_t value_len)
{
    struct feeding_kv *self = feeding_of(kv);
    int rc = kv_put(self->below, key, key_len, value, value_len);

    if (rc == 0)
        note(self,
             &(struct part_record){PART_PUT, key, key_len, value, value_len});
    return rc;
}

static int feeding_del(struct kv *kv, const void *key, size_t key_len)
{
    struct feeding_kv *self = feeding_of(kv);
    int rc = kv_del(self->below, key, key_len);

    if (rc == 0)
        note(self, &(struct part_record){
                       .kind = PART_DEL, .key = key, .key_len = key_len});
    return rc;
}

static int feeding_each(struct kv *kv, const void *from, size_t from_len,
                        const void *prefix, size_t prefix_len, kv_each_fn *each,
                        void *ctx)
{
    struct feeding_kv *self = feeding_of(kv);

    return tell(self, kv_each(self->below, from, from_len, prefix, prefix_len,
                              each, ctx));
}

static int feeding_open_refused(const struct kv_config *config,
                                struct kv **kv_out)
{
    return -ENOTSUP; /* names_kv_open() */
}

static const struct kv_driver feeding = {
    .open = feeding_open_refused,
    .close = feeding_close,
    .begin = feeding_begin,
    .get = feeding_get,
    .put = feeding_put,
    .del = feeding_del,
    .each = feeding_each,
    .commit = feeding_commit,
    .rollback = feeding_rollback,
    .sync = feeding_sync,
    .sync_beside = feeding_sync_beside,
};
