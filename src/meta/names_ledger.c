/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The state record names the process that owns the journal, and the last entry
 * that a commit has covered. A truncation commits all earlier entries durably
 * before it cuts. So the entries behind that one are true, whichever pages of
 * the journal a loss of power has kept.
 */
#include "meta/names_ledger.h"

#include "base/log.h"
#include "meta/names_private.h"

#include <errno.h>
#include <unistd.h>

constexpr unsigned SHARDS = 256;
constexpr size_t KEY_LEN = 1 + 8 + 8;

/* The records of the kind NAMES_LEDGER_STATE. */
enum { STATE_COUNTER, STATE_JOURNAL };

/* These two are little-endian where they are stored. */
struct state {
    uint64_t generation, boot, covered;
};

struct journal_entry {
    uint64_t number, ino, size, check;
};

static_assert(sizeof(struct state) == 24 && sizeof(struct journal_entry) == 32);

static uint64_t group_of(const struct names *names, unsigned shard)
{
    return names->ledger_generation * SHARDS + shard;
}

static struct names_key key_of(const struct names *names, uint64_t ino)
{
    return names_key_numbers(NAMES_LEDGER,
                             group_of(names, hash_ino(ino) % SHARDS), ino);
}

int names_ledger_get(struct names *names, uint64_t ino, uint64_t *size_out)
{
    struct names_key key = key_of(names, ino);

    return names_get_u64(names, &key, size_out);
}

int names_ledger_put(struct names *names, uint64_t ino, uint64_t size)
{
    struct names_key key = key_of(names, ino);
    unsigned char value[8];

    return names_put(names, &key, value, names_u64_encode(size, value));
}

int names_ledger_del(struct names *names, uint64_t ino)
{
    struct names_key key = key_of(names, ino);

    return names_del(names, &key);
}

/*
 * Generations.
 */

static int get_state(struct names *names, struct state *state_out)
{
    struct names_key key = names_key_number(NAMES_LEDGER_STATE, STATE_JOURNAL);
    struct state stored = {};
    size_t len = sizeof(stored);
    int rc = names_get(names, &key, &stored, sizeof(stored), &len);

    if (rc != 0 && rc != -ENOENT)
        return rc;
    if (len != sizeof(stored))
        return names_damaged(names, key.bytes, key.len);
    *state_out = (struct state){le64toh(stored.generation),
                                le64toh(stored.boot), le64toh(stored.covered)};
    return 0;
}

static int put_state(struct names *names, uint64_t boot, uint64_t covered)
{
    struct names_key key = names_key_number(NAMES_LEDGER_STATE, STATE_JOURNAL);
    const struct state stored = {htole64(names->ledger_generation),
                                 htole64(boot), htole64(covered)};

    return names_put(names, &key, &stored, sizeof(stored));
}

int names_ledger_follow_counter(struct names *names, uint64_t counter)
{
    struct names_key key = names_key_number(NAMES_LEDGER_STATE, STATE_COUNTER);
    unsigned char value[8];

    return names_put(names, &key, value, names_u64_encode(counter, value));
}

int names_ledger_open(struct names *names)
{
    struct names_key counter_key = names_key_kind(NAMES_COUNTER);
    struct names_key copy_key =
        names_key_number(NAMES_LEDGER_STATE, STATE_COUNTER);
    uint64_t counter = 0, copy = 0;
    struct state state;
    int rc = get_state(names, &state);

    if (rc == 0)
        rc = names_get_u64(names, &counter_key, &counter);
    if (rc == 0)
        rc = names_get_u64(names, &copy_key, &copy);
    if (rc != 0 && rc != -ENOENT)
        return rc;
    names->ledger_generation = state.generation + (copy != counter);
    return copy != counter ? put_state(names, 0, 0) : 0;
}

/*
 * The journal.
 */

static uint64_t check_of(const struct journal_entry *entry, uint64_t boot)
{
    return htole64(
        hash_name(boot, (const char *)entry, offsetof(typeof(*entry), check)));
}

static off_t place_of(uint64_t number)
{
    return (off_t)(number % NAMES_JOURNAL_ENTRIES *
                   sizeof(struct journal_entry));
}

void names_journal_add(const struct names_journal *journal, uint64_t number,
                       uint64_t ino, uint64_t size)
{
    struct journal_entry entry = {htole64(number), htole64(ino), htole64(size),
                                  0};

    entry.check = check_of(&entry, journal->boot);
    if (pwrite(journal->fd, &entry, sizeof(entry), place_of(number)) < 0)
        log_debug("cannot write the ledger's journal: %m");
}

int names_journal_cover(struct names *names,
                        const struct names_journal *journal, uint64_t number)
{
    return put_state(names, journal->boot, number);
}

/* Store the entries behind the covered ones, up to the first that is missing. */
static int replay(struct names *names, int fd, const struct state *state)
{
    struct journal_entry entry;
    int rc = 0;

    for (uint64_t number = state->covered + 1; rc == 0; number++) {
        if (pread(fd, &entry, sizeof(entry), place_of(number)) !=
                sizeof(entry) ||
            le64toh(entry.number) != number ||
            entry.check != check_of(&entry, state->boot))
            break;
        rc = names_ledger_put(names, le64toh(entry.ino), le64toh(entry.size));
    }
    return rc;
}

int names_journal_start(struct names *names,
                        const struct names_journal *journal)
{
    struct state state;
    int rc = kv_begin(names->kv);

    if (rc != 0)
        return rc;
    rc = get_state(names, &state);
    if (rc == 0)
        rc = replay(names, journal->fd, &state);
    if (rc == 0)
        rc = put_state(names, journal->boot, 0);
    if (rc == 0)
        return kv_commit(names->kv, false);
    kv_rollback(names->kv);
    return rc;
}

/*
 * Pages.
 */

struct listing {
    struct names_ledger_page *page;
    uint64_t group;
};

static bool list_record(void *ctx, const void *key, size_t key_len,
                        const void *value, size_t value_len)
{
    const struct listing *listing = ctx;
    struct names_ledger_page *page = listing->page;
    uint64_t size = 1; /* a damaged record fails its object */

    if (key_len != KEY_LEN)
        return true;
    if (names_key_number_at(key, 1) != listing->group) {
        page->next_shard = names_key_number_at(key, 1) % SHARDS;
        return false;
    }
    names_u64_decode(value, value_len, &size);
    page->has_bytes[page->count] = size > 0;
    page->inos[page->count++] = names_key_number_at(key, 9);
    return page->count < NAMES_LEDGER_PAGE;
}

int names_ledger_list(struct names *names, struct names_ledger_page *page)
{
    struct listing listing = {page, group_of(names, page->shard)};
    struct names_key from =
        names_key_numbers(NAMES_LEDGER, listing.group, page->after);

    from.bytes[from.len++] = 0; /* the first key behind that one */
    page->count = 0;
    page->next_shard = SHARDS;
    return kv_each(names->kv, from.bytes, from.len, from.bytes, 8, list_record,
                   &listing);
}

struct sweep {
    uint64_t end; /* the first group that stays */
    unsigned count;
    uint64_t groups[NAMES_LEDGER_PAGE], inos[NAMES_LEDGER_PAGE];
};

static bool find_outdated(void *ctx, const void *key, size_t key_len,
                          const void *value, size_t value_len)
{
    struct sweep *sweep = ctx;

    if (key_len != KEY_LEN)
        return true;
    if (names_key_number_at(key, 1) >= sweep->end)
        return false;
    sweep->groups[sweep->count] = names_key_number_at(key, 1);
    sweep->inos[sweep->count++] = names_key_number_at(key, 9);
    return sweep->count < NAMES_LEDGER_PAGE;
}

int names_ledger_sweep(struct names *names, struct names_key *from_p)
{
    struct names_key kind = names_key_kind(NAMES_LEDGER);
    const struct names_key *from = from_p->len > 0 ? from_p : &kind;
    struct sweep sweep = {.end = group_of(names, 0)};
    int rc = kv_each(names->kv, from->bytes, from->len, kind.bytes, kind.len,
                     find_outdated, &sweep);

    for (unsigned i = 0; rc == 0 && i < sweep.count; i++) {
        *from_p =
            names_key_numbers(NAMES_LEDGER, sweep.groups[i], sweep.inos[i]);
        rc = names_del(names, from_p);
    }
    return rc == 0 ? (int)sweep.count : rc;
}
