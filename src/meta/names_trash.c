/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a removal stores a record and its place in a queue. A file
 * that has no name left is measured later, which gives it a size record and
 * adds it to the state's totals. Expiry, eviction, a purge or an undelete
 * removes the record again.
 *
 * The trash is no directory, so a removal takes no further step between targets.
 * Only `capstan undelete` shows it, by walking
 * the existing tree for notes. A restored directory has a new number, because a
 * kernel treats the old one as dead while a process is in it.
 *
 * Possible failure modes are: a value that does not decode (-EIO; its place in
 * the queue stays).
 */
#include "meta/names_trash.h"

#include "meta/names_bytes.h"
#include "meta/names_private.h"
#include "meta/names_upkeep.h"

#include <assert.h>

#define STATE_LEN (5 * 8 + 1)
#define SIZE_LEN (2 * 8)
#define NOTE_MAX (8 + 1 + 1 + 4 + 8 + 2 + NAME_LEN_MAX)
#define TRASH_RECORD_MAX (8 + NAMES_RECORD_MAX)
#define PAIR_KEY_LEN (1 + 2 * 8)

static_assert(sizeof(((struct names *)NULL)->queue_from) ==
                  NAMES_QUEUES * sizeof(uint64_t),
              "one for each queue");

/*
 * The state.
 */

int names_trash_state(struct names *names, struct names_trash_state *state_out)
{
    struct names_key key = names_key_kind(NAMES_TRASH_STATE);
    unsigned char value[STATE_LEN] = {0};
    size_t len = sizeof(value);
    int rc = names_get(names, &key, value, sizeof(value), &len);
    struct reader reader = reader_of(value, len);

    if (rc != 0 && rc != -ENOENT)
        return rc;
    state_out->serial = take(&reader, 8);
    state_out->keep_s = take(&reader, 8);
    state_out->is_on = take(&reader, 1) != 0;
    state_out->files = take(&reader, 8);
    state_out->bytes = take(&reader, 8);
    state_out->evicted_ns = take(&reader, 8);
    return finish(&reader) == 0 ? 0 : names_damaged(names, key.bytes, key.len);
}

int names_trash_state_put(struct names *names,
                          const struct names_trash_state *state)
{
    struct names_key key = names_key_kind(NAMES_TRASH_STATE);
    unsigned char value[STATE_LEN];
    struct writer writer = {.at = value};

    put(&writer, state->serial, 8);
    put(&writer, state->keep_s, 8);
    put(&writer, state->is_on, 1);
    put(&writer, state->files, 8);
    put(&writer, state->bytes, 8);
    put(&writer, state->evicted_ns, 8);
    return names_put(names, &key, value, sizeof(value));
}

static uint64_t less(uint64_t total, uint64_t part)
{
    return total > part ? total - part : 0;
}

/* An entry that was stored without an uptime is no older than the
 * uptime, nor than the time of day says. */
static uint64_t age_of(const struct names *names, uint64_t removed_ns,
                       uint64_t came_ns)
{
    uint64_t age_ns = less(names_uptime(names), came_ns), shown_ns;

    if (came_ns != 0 || age_ns == 0)
        return age_ns;
    shown_ns = less(clock_wall(names->clock), removed_ns);
    return shown_ns < age_ns ? shown_ns : age_ns;
}

/*
 * Queues.
 */

static struct names_key queue_key(enum names_queue_kind queue, uint64_t number,
                                  uint64_t removed_ns)
{
    return names_key_numbers(NAMES_TRASH_QUEUE + queue, removed_ns, number);
}

static int enqueue(struct names *names, enum names_queue_kind queue,
                   uint64_t number, uint64_t removed_ns, uint64_t came_ns)
{
    struct names_key key = queue_key(queue, number, removed_ns);
    unsigned char value[8];

    if (removed_ns < names->queue_from[queue])
        names->queue_from[queue] = removed_ns;
    return names_put(names, &key, value, names_u64_encode(came_ns, value));
}

static int dequeue(struct names *names, enum names_queue_kind queue,
                   uint64_t number, uint64_t removed_ns)
{
    struct names_key key = queue_key(queue, number, removed_ns);

    return names_del(names, &key);
}

/* Return the uptime at which a record came; 0 if that is not known. */
static uint64_t arrival(struct names *names, const struct names_queued *record)
{
    for (unsigned queue = 0; queue < NAMES_NOTES; queue++) {
        struct names_key key =
            queue_key(queue, record->number, record->removed_ns);
        unsigned char value[8];
        size_t len;
        uint64_t came_ns;

        if (names_get(names, &key, value, sizeof(value), &len) == 0)
            return names_u64_decode(value, len, &came_ns) == 0 ? came_ns : 0;
    }
    return 0;
}

struct oldest {
    const struct names *names;
    struct names_queued *items;
    unsigned count, room;
};

static bool take_oldest(void *ctx, const void *key, size_t key_len,
                        const void *value, size_t value_len)
{
    struct oldest *oldest = ctx;
    uint64_t removed_ns, came_ns;

    if (key_len != PAIR_KEY_LEN)
        return true;
    removed_ns = names_key_number_at(key, 1);
    if (names_u64_decode(value, value_len, &came_ns) != 0)
        came_ns = 0;
    oldest->items[oldest->count++] =
        (struct names_queued){names_key_number_at(key, 9), removed_ns,
                              age_of(oldest->names, removed_ns, came_ns)};
    return oldest->count < oldest->room;
}

int names_trash_oldest(struct names *names, enum names_queue_kind queue,
                       uint64_t after_ns, struct names_queued *items,
                       unsigned *count_inout)
{
    bool is_head = after_ns == 0 || after_ns < names->queue_from[queue];
    struct names_key from =
        queue_key(queue, 0, is_head ? names->queue_from[queue] : after_ns + 1);
    struct oldest oldest = {names, items, 0, *count_inout};
    int rc = kv_each(names->kv, from.bytes, from.len, from.bytes, 1,
                     take_oldest, &oldest);

    if (rc == 0 && is_head)
        names->queue_from[queue] =
            oldest.count > 0 ? items[0].removed_ns : UINT64_MAX;
    *count_inout = oldest.count;
    return rc;
}

/*
 * Times of removals.
 */

static bool take_time(void *ctx, const void *key, size_t key_len,
                      const void *value, size_t value_len)
{
    if (key_len == PAIR_KEY_LEN)
        *(uint64_t *)ctx = names_key_number_at(key, 9);
    return key_len != PAIR_KEY_LEN;
}

/* Find the time of the first key from `from` on that has its kind and number. */
static int next_time(struct names *names, struct names_key from,
                     uint64_t *removed_ns_out)
{
    int rc;

    *removed_ns_out = 0;
    rc = kv_each(names->kv, from.bytes, from.len, from.bytes, 1 + 8, take_time,
                 removed_ns_out);
    return rc == 0 && *removed_ns_out == 0 ? -ENOENT : rc;
}

int names_trash_next(struct names *names, uint64_t ino, uint64_t after_ns,
                     uint64_t *removed_ns_out)
{
    return next_time(names,
                     names_key_numbers(NAMES_TRASH_RECORD, ino, after_ns + 1),
                     removed_ns_out);
}

static bool take_latest(void *ctx, const void *key, size_t key_len,
                        const void *value, size_t value_len)
{
    if (key_len == PAIR_KEY_LEN)
        *(uint64_t *)ctx = names_key_number_at(key, 1);
    return true;
}

/* Stamp a removal while the clock is far behind the latest note. Only the
 * directories that have later notes go on from that one. */
static int stamp_behind(struct names *names, uint64_t dir, uint64_t *now_ns)
{
    uint64_t later_ns;
    int rc = next_time(names, names_key_numbers(NAMES_NOTE, dir, *now_ns),
                       &later_ns);

    if (rc != -ENOENT) {
        *now_ns = ++names->removed_ns;
        return rc;
    }
    if (names->behind_ns - *now_ns < NS_PER_SEC)
        *now_ns = names->behind_ns + 1;
    names->behind_ns = *now_ns;
    return 0;
}

/* A name's earlier notes may lie at the target that it was split off from. The parts
 * share the time of their split, and a file's home tells its removed links apart by
 * directory and time. So each target that lags goes on from a time of its own. */
static int pass_split(struct names *names, uint64_t dir, uint64_t *now_ns)
{
    struct names_dir_state state;
    int rc = names_dir_get(names, dir, &state);

    if (rc == 0 && *now_ns <= state.split_ns)
        *now_ns = state.split_ns + ((uint64_t)names->target << 16) + 1;
    return rc;
}

int names_trash_stamp(struct names *names, uint64_t dir, uint64_t *now_ns_inout,
                      bool *is_on_out)
{
    struct names_trash_state state;
    int rc = names_trash_state(names, &state);

    *is_on_out = rc == 0 && state.is_on;
    if (*is_on_out && ino_is_splitting(dir))
        rc = pass_split(names, dir, now_ns_inout);
    if (rc != 0)
        return rc;
    if (*is_on_out && names->removed_ns == 0) {
        uint64_t latest_ns = *now_ns_inout - 1;

        rc = names_each_from(names, NAMES_TRASH_QUEUE + NAMES_NOTES, latest_ns,
                             take_latest, &latest_ns);
        names->removed_ns = rc == 0 ? latest_ns : 0;
    }
    if (rc != 0 || !*is_on_out)
        return rc;
    if (*now_ns_inout + 2 * NS_PER_SEC <= names->removed_ns)
        return stamp_behind(names, dir, now_ns_inout);
    if (*now_ns_inout <= names->removed_ns)
        *now_ns_inout = names->removed_ns + 1;
    names->removed_ns = *now_ns_inout;
    return 0;
}

/*
 * Notes.
 */

int names_note_put(struct names *names, struct names_note *note)
{
    uint64_t dir = note->name.parent;
    struct names_key key = names_key_numbers(NAMES_NOTE, dir, note->removed_ns);
    unsigned char value[NOTE_MAX];
    struct writer writer = {.at = value};
    struct names_dir_state state;
    int rc = names_dir_get(names, dir, &state);

    if (rc != 0)
        return rc;
    note->changed_ns = state.changed_ns;
    put(&writer, note->ino, 8);
    put(&writer, note->type, 1);
    put(&writer, note->is_replaced, 1);
    put(&writer, note->user, 4);
    put(&writer, note->changed_ns, 8);
    put_text(&writer, note->name.text, note->name.len);
    rc = names_put(names, &key, value, (size_t)(writer.at - value));
    return rc == 0 ? enqueue(names, NAMES_NOTES, dir, note->removed_ns,
                             names_uptime(names))
                   : rc;
}

int names_note_drop(struct names *names, uint64_t dir, uint64_t removed_ns)
{
    struct names_key key = names_key_numbers(NAMES_NOTE, dir, removed_ns);
    int rc = names_del(names, &key);

    return rc == 0 ? dequeue(names, NAMES_NOTES, dir, removed_ns) : rc;
}

struct notes {
    struct names *names;
    names_note_fn *each;
    void *ctx;
};

static bool visit_note(void *ctx, const void *key, size_t key_len,
                       const void *value, size_t value_len)
{
    struct reader reader = reader_of(value, value_len);
    const struct notes *notes = ctx;
    char text[NAME_LEN_MAX];
    struct names_note note = {.name.text = text};

    note.ino = take(&reader, 8);
    note.type = (enum inode_type)take(&reader, 1);
    note.is_replaced = take(&reader, 1) != 0;
    note.user = (uint32_t)take(&reader, 4);
    note.changed_ns = take(&reader, 8);
    note.name.len = take_text(&reader, text, sizeof(text));
    if (key_len != PAIR_KEY_LEN || finish(&reader) != 0 ||
        names_check(&note.name) != 0) {
        names_damaged(notes->names, key, key_len);
        return true;
    }
    note.name.parent = names_key_number_at(key, 1);
    note.removed_ns = names_key_number_at(key, 9);
    return notes->each(notes->ctx, &note);
}

int names_notes(struct names *names, uint64_t dir, uint64_t after_ns,
                names_note_fn *each, void *ctx)
{
    struct names_key from = names_key_numbers(NAMES_NOTE, dir, after_ns + 1);
    struct notes notes = {names, each, ctx};

    return kv_each(names->kv, from.bytes, from.len, from.bytes, 1 + sizeof(dir),
                   visit_note, &notes);
}

/*
 * Sizes.
 */

static int get_size(struct names *names, struct names_trashed *trashed)
{
    struct names_key key =
        names_key_number(NAMES_TRASH_SIZE, trashed->inode.ino);
    unsigned char value[SIZE_LEN] = {0};
    size_t len = sizeof(value);
    int rc = names_get(names, &key, value, sizeof(value), &len);
    struct reader reader = reader_of(value, len);

    if (rc != 0 && rc != -ENOENT)
        return rc;
    trashed->is_measured = rc == 0;
    trashed->size = take(&reader, 8);
    trashed->bytes = take(&reader, 8);
    return finish(&reader) == 0 ? 0 : names_damaged(names, key.bytes, key.len);
}

int names_trash_uncount(struct names *names, uint64_t ino)
{
    struct names_key key = names_key_number(NAMES_TRASH_SIZE, ino);
    struct names_trashed trashed = {.inode.ino = ino};
    struct names_trash_state state;
    int rc = get_size(names, &trashed);

    if (rc != 0 || !trashed.is_measured)
        return rc;
    rc = names_trash_state(names, &state);
    if (rc != 0)
        return rc;
    state.files = less(state.files, 1);
    state.bytes = less(state.bytes, trashed.bytes);
    rc = names_trash_state_put(names, &state);
    return rc == 0 ? names_del(names, &key) : rc;
}

static int count(struct names *names, uint64_t ino, uint64_t size,
                 uint64_t bytes)
{
    struct names_key key = names_key_number(NAMES_TRASH_SIZE, ino);
    unsigned char value[SIZE_LEN];
    struct writer writer = {.at = value};
    struct names_trash_state state;
    int rc = names_trash_state(names, &state);

    if (rc != 0)
        return rc;
    state.files++;
    state.bytes += bytes;
    put(&writer, size, 8);
    put(&writer, bytes, 8);
    rc = names_trash_state_put(names, &state);
    return rc == 0 ? names_put(names, &key, value, sizeof(value)) : rc;
}

int names_trash_measured(struct names *names, const struct names_queued *record,
                         uint64_t size, uint64_t bytes)
{
    const struct names_removal removal = {0, record->removed_ns};
    uint64_t ino = record->number;
    struct names_trashed trashed;
    int rc = names_trash_get(names, ino, &removal, &trashed);

    if (rc == 0 && trashed.inode.nlink == 0 && !trashed.is_measured)
        rc = count(names, ino, size, bytes);
    if (rc == 0)
        rc = enqueue(names, NAMES_FILES, ino, record->removed_ns,
                     arrival(names, record));
    if (rc != 0 && rc != -ENOENT && rc != -ESTALE)
        return rc;
    return dequeue(names, NAMES_UNMEASURED, ino, record->removed_ns);
}

/*
 * Records.
 */

int names_trash_put(struct names *names, const struct inode *inode,
                    const struct names_removal *removal)
{
    struct names_key key =
        names_key_numbers(NAMES_TRASH_RECORD, inode->ino, removal->removed_ns);
    unsigned char value[TRASH_RECORD_MAX];
    enum names_queue_kind queue = NAMES_OTHERS;
    size_t len = names_u64_encode(removal->dir, value);
    int rc;

    if (inode->type == INODE_DIR)
        len += names_record_encode(inode, value + len);
    if (inode->type == INODE_FILE)
        queue = inode->nlink == 0 ? NAMES_UNMEASURED : NAMES_FILES;
    rc = names_put(names, &key, value, len);
    if (rc == 0)
        rc = enqueue(names, queue, inode->ino, removal->removed_ns,
                     names_uptime(names));
    return rc == 0 ? names_uptime_store(names) : rc;
}

int names_trash_get(struct names *names, uint64_t ino,
                    const struct names_removal *removal,
                    struct names_trashed *trashed_out)
{
    struct names_key key =
        names_key_numbers(NAMES_TRASH_RECORD, ino, removal->removed_ns);
    unsigned char value[TRASH_RECORD_MAX];
    uint64_t dir = 0;
    size_t len = 0;
    int rc = names_get(names, &key, value, sizeof(value), &len);

    *trashed_out = (struct names_trashed){.is_measured = false};
    if (rc != 0 && rc != -ENOENT)
        return rc;
    if (rc == 0 && (len < 8 || names_u64_decode(value, 8, &dir) != 0 ||
                    (len > 8 && names_record_decode(value + 8, len - 8,
                                                    &trashed_out->inode) != 0)))
        return names_damaged(names, key.bytes, key.len);
    rc = len > 8 ? 0 : names_inode_get(names, ino, &trashed_out->inode);
    if (rc != 0)
        return rc;
    if (dir == 0 || (removal->dir != 0 && removal->dir != dir))
        return -ENOENT;
    return trashed_out->inode.type == INODE_FILE ? get_size(names, trashed_out)
                                                 : 0;
}

int names_is_trashed(struct names *names, uint64_t ino, bool *is_trashed_out)
{
    struct names_key prefix = names_key_number(NAMES_TRASH_RECORD, ino);
    struct names_trash_state state;
    int rc = names_trash_state(names, &state);

    *is_trashed_out = false;
    if (rc != 0 || state.keep_s == 0) /* a search costs more than that look */
        return rc;
    return kv_has_any(names->kv, prefix.bytes, prefix.len, is_trashed_out);
}

/* Remove a trash record, and its entry in whichever queue has it. */
static int remove_record(struct names *names, uint64_t ino, uint64_t removed_ns)
{
    struct names_key key =
        names_key_numbers(NAMES_TRASH_RECORD, ino, removed_ns);
    int rc = names_del(names, &key);

    for (unsigned queue = 0; rc == 0 && queue < NAMES_NOTES; queue++)
        rc = dequeue(names, queue, ino, removed_ns);
    return rc;
}

int names_trash_link(struct names *names, uint64_t ino, enum inode_type type,
                     const struct names_removal *removal, uint64_t now_ns)
{
    struct names_key held = names_key_number(NAMES_HELD, ino);
    struct names_trashed trashed;
    struct inode *inode = &trashed.inode;
    int rc = names_trash_get(names, ino, removal, &trashed);

    if (rc == -ENOENT ||
        (rc == 0 && (inode->type != type || type == INODE_DIR)))
        return -ESTALE;
    if (rc == 0 && inode->nlink >= LINKS_MAX)
        return -EMLINK;
    if (rc == 0)
        rc = names_trash_uncount(names, ino);
    if (rc == 0)
        rc = names_del(names, &held);
    if (rc == 0)
        rc = remove_record(names, ino, removal->removed_ns);
    if (rc != 0)
        return rc;
    inode->nlink++;
    inode->ctime_ns = (int64_t)now_ns;
    return names_inode_write(names, inode);
}

int names_trash_drop(struct names *names, const struct names_queued *record,
                     uint64_t grace_ns, struct names_dropped *dropped_out)
{
    const struct names_removal removal = {0, record->removed_ns};
    uint64_t ino = record->number, came_ns = arrival(names, record);
    bool keeps_inode = age_of(names, record->removed_ns, came_ns) < grace_ns;
    struct names_trashed trashed;
    bool has_more = false;
    int rc = names_trash_get(names, ino, &removal, &trashed);
    bool is_there = rc == 0;

    *dropped_out = (struct names_dropped){.is_orphan = false};
    if (rc == 0 || rc == -ENOENT || rc == -ESTALE)
        rc = remove_record(names, ino, record->removed_ns);
    if (rc != 0 || !is_there)
        return rc;
    if (trashed.inode.type == INODE_DIR)
        return trashed.inode.special != 0 ? names_xattr_forget(names, ino) : 0;
    if (trashed.inode.nlink > 0)
        return 0;
    rc = names_is_trashed(names, ino, &has_more);
    if (rc != 0 || has_more)
        return rc;
    *dropped_out = (struct names_dropped){
        trashed.inode.type == INODE_FILE, names_is_held(names, ino),
        came_ns < names->start_uptime_ns, trashed.bytes};
    rc = names_trash_uncount(names, ino);
    return rc != 0 ? rc
                   : names_inode_end(names, &trashed.inode,
                                     keeps_inode || dropped_out->is_held);
}
