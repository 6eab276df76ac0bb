/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The file is read once, from its beginning to its end; what is known of each
 * member is kept, and the samples are written down in the end.
 *
 * Members that follow each other and have one key are a run, whatever is left
 * out between them. A run whose key has come before in its archive
 *
 *   - joins that sample, if the sample has none of its members: they were
 * stored in another order than by name;
 *   - is a sample of its own, if it has all of them, as it is for WebDataset:
 *     archives were put together whose numbers begin anew;
 *   - is one too if WebDataset's writer has made it, which never updates;
 *   - else takes the place of those that it has: they were stored again.
 *
 * Archives that were joined by cat(1) are first taken each for itself. Then the
 * samples of one join earlier ones of their keys, if no member of it has come
 * before: one has the pictures, the other the labels.
 *
 * A symbolic link may lead forward, so it gets its data at its archive's end.
 */
#include "loader/format/group.h"

#include "base/crc32c.h"
#include "base/hash.h"
#include "base/hashmap.h"
#include "base/mem.h"
#include "loader/format/members.h"
#include "loader/format/splice.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NONE UINT32_MAX
#define OPEN (UINT32_MAX - 1) /* the sample of members of the run */
#define HOPS_MAX 40           /* of a chain of symbolic links, as in Linux */

/* A file in the archive. */
struct entry {
    uint64_t begin; /* of its headers */
    uint64_t size;  /* holes included */
    uint32_t head;  /* length of its headers */
    uint32_t head_sum, data_sum, pad_sum;
    uint32_t made;   /* among those that are not there as they are, or NONE */
    uint32_t sample; /* or NONE */
    uint32_t next;   /* of the sample */
    uint32_t older;  /* the last one of that name before it */
};

/* A sparse file or a link: a header of ours, and pieces. */
struct made {
    char *name; /* NULL: it is no field */
    uint64_t first, count;
    uint64_t target; /* a symbolic link's, by hash; 0: not in the archive */
    bool is_pending; /* a link that has no data yet */
};

struct sample {
    uint64_t key;    /* its hash */
    uint64_t fields; /* as in struct group_key */
    uint32_t first, last, count;
    uint32_t archive;
    uint32_t twin; /* with its key, in an earlier archive */
    bool is_apart, is_by_webdataset;
};

#define LIST(type)                                                             \
    struct {                                                                   \
        type *at;                                                              \
        size_t count, room;                                                    \
    }

struct group {
    struct index *index;
    struct group_counts *counts;
    struct window window;
    struct members members;
    LIST(struct entry) entries;
    LIST(struct sample) samples;
    LIST(struct made) made;
    LIST(struct index_piece) pieces;
    struct hashmap names, keys; /* by hash, the latest entry and sample */
    struct sample run;          /* the one that is open; count 0: none */
    uint32_t archive;
    uint32_t archive_first; /* its first sample */
    uint32_t followed;      /* entries whose links were followed */
    bool has_clash;         /* a member of it was in an earlier archive */
};

/* Make room for one more element. */
#define GROW(list)                                                             \
    ((list)->count >= OPEN                                                     \
         ? -E2BIG                                                              \
         : mem_reserve(&(list)->at, &(list)->room, (list)->count + 1,          \
                       sizeof(*(list)->at)))

/* @return the number that was stored last for a hash, or NONE. */
static uint32_t find(const struct hashmap *map, uint64_t hash)
{
    return (uint32_t)(hashmap_get(map, hash) - 1);
}

static int store(struct hashmap *map, uint64_t hash, uint32_t number)
{
    return hashmap_put(map, hash, (uint64_t)number + 1);
}

/* Compute the checksum of a sparse member's data, holes included. */
static int sum_sparse(struct group *g, const struct member *member,
                      struct entry *entry)
{
    uint64_t at = member->data, end = 0;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < member->sparse->count; i++) {
        const struct sparse_run *run = &member->sparse->runs[i];
        uint64_t hole = run->offset - end;
        uint32_t sum = 0;

        rc = window_sum(&g->window, at, run->length, &sum);
        entry->data_sum =
            crc32c_join(entry->data_sum, crc32c_zeros(hole), hole);
        entry->data_sum = crc32c_join(entry->data_sum, sum, run->length);
        at += run->length;
        end = run->offset + run->length;
    }
    entry->data_sum = crc32c_join(
        entry->data_sum, crc32c_zeros(entry->size - end), entry->size - end);
    return rc;
}

static int add_piece(struct group *g, enum index_piece_kind kind,
                     uint64_t offset, uint64_t length)
{
    int rc = GROW(&g->pieces);

    if (rc == 0 && length > 0)
        g->pieces.at[g->pieces.count++] =
            (struct index_piece){.offset = offset,
                                 .length = (uint32_t)length,
                                 .kind = (uint32_t)kind};
    return rc;
}

static int add_sparse_pieces(struct group *g, const struct member *member,
                             uint64_t size)
{
    uint64_t at = member->data, end = 0;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < member->sparse->count; i++) {
        const struct sparse_run *run = &member->sparse->runs[i];

        rc = add_piece(g, INDEX_PIECE_ZEROS, 0, run->offset - end);
        if (rc == 0)
            rc = add_piece(g, INDEX_PIECE_FILE, at, run->length);
        at += run->length;
        end = run->offset + run->length;
    }
    return rc != 0 ? rc : add_piece(g, INDEX_PIECE_ZEROS, 0, size - end);
}

/* Record the `count` pieces from `first` on as the data of a sparse file or
 * link. One that is too long for a sample has none. */
static int note_made(struct group *g, const struct member *member,
                     struct entry *entry, uint64_t first, uint64_t count)
{
    struct made made = {.first = first, .count = count};
    int rc = GROW(&g->made);

    if (rc != 0)
        return rc;
    if (tar_is_field(member->name->text, member->name->length)) {
        made.name = mem_strdup(member->name->text);
        if (made.name == NULL)
            return -ENOMEM;
    }
    entry->made = (uint32_t)g->made.count;
    g->made.at[g->made.count++] = made;
    return 0;
}

static int read_file(struct group *g, const struct member *member,
                     struct entry *entry)
{
    uint64_t end = member->data + member->stored, first = g->pieces.count;
    uint64_t left = g->window.source->size - end;
    uint64_t pad = tar_padded(member->stored) - member->stored;
    int rc;

    if (member->sparse != NULL) {
        entry->size = member->sparse->size;
        rc = sum_sparse(g, member, entry);
        if (rc == 0 && entry->size <= INDEX_SAMPLE_MAX)
            rc = add_sparse_pieces(g, member, entry->size);
        return rc != 0 ? rc
                       : note_made(g, member, entry, first,
                                   g->pieces.count - first);
    }
    entry->size = member->stored;
    entry->head = (uint32_t)(member->data - member->begin);
    rc = window_sum(&g->window, member->begin, entry->head, &entry->head_sum);
    if (rc == 0)
        rc =
            window_sum(&g->window, member->data, entry->size, &entry->data_sum);
    if (rc == 0)
        rc = window_sum(&g->window, end, pad < left ? pad : left,
                        &entry->pad_sum);
    return rc;
}

static bool is_pending(const struct group *g, uint32_t number)
{
    uint32_t made = number != NONE ? g->entries.at[number].made : NONE;

    return made != NONE && g->made.at[made].is_pending;
}

/* Give a link the data of its target. */
static int follow_link(struct group *g, struct entry *entry,
                       const struct entry *to)
{
    struct made *made = &g->made.at[entry->made];
    int rc = 0;

    entry->size = to->size;
    entry->data_sum = to->data_sum;
    made->is_pending = false;
    if (to->made != NONE) {
        made->first = g->made.at[to->made].first;
        made->count = g->made.at[to->made].count;
        return 0;
    }
    made->first = g->pieces.count;
    if (to->size <= INDEX_SAMPLE_MAX)
        rc = add_piece(g, INDEX_PIECE_FILE, to->begin + to->head, to->size);
    made->count = g->pieces.count - made->first;
    return rc;
}

/* Hash the name that a symbolic link leads to. Only leading dots are resolved:
 * a directory before later ones could be a link itself. */
static uint64_t hash_target(const struct member *member)
{
    const char *name = member->name->text, *link = member->link->text;
    const char *slash = strrchr(name, '/');
    size_t length = slash != NULL ? (size_t)(slash + 1 - name) : 0;
    char path[2 * MEMBERS_NAME_MAX];

    for (;; link = strchr(link, '/') + 1) {
        if (strncmp(link, "./", 2) == 0)
            continue;
        if (strncmp(link, "../", 3) != 0)
            break;
        if (length < 2 || name[length - 2] == '.') /* at the top, or at "./" */
            return 0;
        slash = memrchr(name, '/', length - 1);
        length = slash != NULL ? (size_t)(slash + 1 - name) : 0;
    }
    snprintf(path, sizeof(path), "%.*s%s", (int)length, name, link);
    return *link == '/' ? 0 : hash_name(0, path, strlen(path));
}

/* Record a link. A hard link gets its data at once, from an earlier member. */
static int read_link(struct group *g, const struct member *member,
                     struct entry *entry)
{
    uint32_t to =
        find(&g->names, hash_name(0, member->link->text, member->link->length));
    int rc = note_made(g, member, entry, 0, 0);

    if (rc != 0)
        return rc;
    g->made.at[entry->made].is_pending = true;
    if (member->type == '2')
        g->made.at[entry->made].target = hash_target(member);
    else if (to != NONE && !is_pending(g, to))
        rc = follow_link(g, entry, &g->entries.at[to]);
    return rc;
}

/* Give a pending link its data, or fail: its sample would lack a field. */
static int follow_pending(struct group *g, uint32_t number)
{
    struct entry *entry = &g->entries.at[number];
    uint32_t to = number;

    for (int hop = 0; hop < HOPS_MAX && is_pending(g, to); hop++)
        to = find(&g->names, g->made.at[g->entries.at[to].made].target);
    if (to != NONE && !is_pending(g, to))
        return follow_link(g, entry, &g->entries.at[to]);
    g->window.at = entry->begin;
    snprintf(g->counts->why, sizeof(g->counts->why),
             "%.300s is a link that leads to no file in this archive: make the "
             "archive with `tar --dereference', or `tar --delete' the link",
             g->made.at[entry->made].name);
    return -EPROTO;
}

/* Add an entry to the end of a sample. */
static void link_entry(struct group *g, struct sample *sample, uint32_t number,
                       uint32_t as)
{
    struct entry *entry = &g->entries.at[number];

    entry->sample = as;
    entry->next = NONE;
    if (sample->count++ == 0)
        sample->first = number;
    else
        g->entries.at[sample->last].next = number;
    sample->last = number;
}

/* Remove a replaced member from its sample; it stays linked in the list. */
static void drop_older(struct group *g, uint32_t older, struct sample *sample)
{
    g->entries.at[older].sample = NONE;
    sample->count--;
    g->counts->replaced++;
}

/* Move all members of `from` into sample `to`. */
static void join(struct group *g, uint32_t to, const struct sample *from)
{
    struct sample *sample = &g->samples.at[to];

    for (uint32_t i = from->first, next; i != NONE; i = next) {
        next = g->entries.at[i].next;
        if (g->entries.at[i].sample != NONE)
            link_entry(g, sample, i, to);
    }
    g->counts->apart += !sample->is_apart;
    sample->is_apart = true;
    sample->fields |= from->fields;
}

/* Count the run's members whose names a sample already has. */
static uint32_t count_common(const struct group *g, uint32_t sample)
{
    uint32_t count = 0;

    for (uint32_t i = g->run.first; i != NONE; i = g->entries.at[i].next) {
        const struct entry *entry = &g->entries.at[i];

        count += entry->sample == OPEN && entry->older != NONE &&
                 g->entries.at[entry->older].sample == sample;
    }
    return count;
}

static int new_sample(struct group *g, uint32_t twin)
{
    uint32_t number = (uint32_t)g->samples.count;
    int rc = GROW(&g->samples);

    if (rc == 0)
        rc = store(&g->keys, g->run.key, number);
    if (rc != 0)
        return rc;
    g->run.archive = g->archive;
    g->run.twin = twin;
    g->samples.at[g->samples.count++] = g->run;
    for (uint32_t i = g->run.first; i != NONE; i = g->entries.at[i].next)
        if (g->entries.at[i].sample == OPEN)
            g->entries.at[i].sample = number;
    return 0;
}

/* End a run: make it a sample, or merge it, by the rules at the top. */
static int close_run(struct group *g)
{
    uint32_t old, common;

    if (g->run.count == 0)
        return 0;
    old = find(&g->keys, g->run.key);
    if (old == NONE)
        return new_sample(g, NONE);
    if (g->samples.at[old].archive != g->archive)
        return new_sample(g, old);
    common = count_common(g, old);
    if (common == g->samples.at[old].count ||
        (common > 0 && g->run.is_by_webdataset)) {
        g->counts->again++;
        return new_sample(g, NONE);
    }
    for (uint32_t i = g->run.first; common > 0 && i != NONE;
         i = g->entries.at[i].next) {
        uint32_t older = g->entries.at[i].older;

        if (g->entries.at[i].sample == OPEN && older != NONE &&
            g->entries.at[older].sample == old)
            drop_older(g, older, &g->samples.at[old]);
    }
    join(g, old, &g->run);
    return 0;
}

/*
 * End an archive, and merge its samples into earlier ones unless names clash.
 */
static int close_archive(struct group *g)
{
    int rc = close_run(g);

    for (; rc == 0 && g->followed < g->entries.count; g->followed++)
        if (g->entries.at[g->followed].sample != NONE &&
            is_pending(g, g->followed))
            rc = follow_pending(g, g->followed);
    for (uint64_t i = g->archive_first; rc == 0 && i < g->samples.count; i++) {
        struct sample *sample = &g->samples.at[i];

        if (sample->twin == NONE)
            continue;
        g->counts->again += g->has_clash;
        if (g->has_clash)
            continue;
        join(g, sample->twin, sample);
        sample->count = 0;
        rc = store(&g->keys, sample->key, sample->twin);
    }
    g->run.count = 0;
    g->archive_first = (uint32_t)g->samples.count;
    g->has_clash = false;
    return rc;
}

/* Hash an extension to one bit, ignoring case. */
static uint64_t field_bit(const char *extension)
{
    uint64_t hash = 0;

    for (; *extension != '\0'; extension++)
        hash = (hash + (uint64_t)tolower((unsigned char)*extension)) *
               0x9e3779b97f4a7c15u;
    return (uint64_t)1 << (hash >> 58);
}

/* True if a member of that name was in a sample of an earlier archive. */
static bool is_clash(const struct group *g, uint32_t older)
{
    uint32_t sample = older != NONE ? g->entries.at[older].sample : NONE;

    return sample != NONE && sample != OPEN &&
           g->samples.at[sample].archive != g->archive;
}

/* Add a member to the open run; if its key differs, start a new run first. */
static int take_field(struct group *g, const struct member *member,
                      uint32_t number)
{
    const struct members_name *name = member->name;
    size_t length = tar_key_length(name->text, name->length);
    uint64_t key = hash_name(0, name->text, length);
    uint32_t older = g->entries.at[number].older;
    int rc = 0;

    g->has_clash |= is_clash(g, older);
    if (g->run.count == 0 || g->run.key != key) {
        rc = close_run(g);
        g->run = (struct sample){.key = key, .first = NONE};
        g->run.is_by_webdataset = member->is_by_webdataset;
    }
    if (rc == 0 && older != NONE && g->entries.at[older].sample == OPEN)
        drop_older(g, older, &g->run);
    if (rc == 0)
        link_entry(g, &g->run, number, OPEN);
    g->run.fields |= field_bit(name->text + length);
    return rc;
}

static int take_file(struct group *g, const struct member *member)
{
    uint64_t name = hash_name(0, member->name->text, member->name->length);
    struct entry entry = {.begin = member->begin,
                          .made = NONE,
                          .sample = NONE,
                          .next = NONE,
                          .older = find(&g->names, name)};
    uint32_t number = (uint32_t)g->entries.count;
    int rc = GROW(&g->entries);

    if (rc == 0)
        rc = member->type == '0' ? read_file(g, member, &entry)
                                 : read_link(g, member, &entry);
    if (rc == 0)
        rc = store(&g->names, name, number);
    if (rc != 0)
        return rc;
    g->entries.at[g->entries.count++] = entry;
    if (tar_is_field(member->name->text, member->name->length))
        return take_field(g, member, number);
    g->counts->left_out++;
    return 0;
}

static int take_member(struct group *g, const struct member *member)
{
    int rc = 0;

    if (member->archive != g->archive)
        rc = close_archive(g);
    g->archive = member->archive;
    if (rc == 0 && member->type >= '0' && member->type <= '2')
        rc = take_file(g, member);
    return rc;
}

static int write_made(struct group *g, struct splice *splice,
                      const struct entry *entry)
{
    const struct made *made = &g->made.at[entry->made];
    uint64_t text;
    int rc = entry->size > INDEX_SAMPLE_MAX ? -EFBIG : 0;

    if (rc == 0)
        rc = index_add_text(g->index, made->name, entry->size, &text);
    if (rc == 0)
        rc = splice_header(splice, text);
    splice_sum(splice, entry->data_sum, entry->size);
    for (uint64_t i = 0; rc == 0 && i < made->count; i++)
        rc = splice_add(splice, &g->pieces.at[made->first + i]);
    return rc;
}

/* Splice a member's header and data, without padding, into the index sample. */
static int write_entry(struct group *g, struct splice *splice,
                       const struct entry *entry)
{
    int rc;

    if (entry->made != NONE)
        return write_made(g, splice, entry);
    rc = splice_file(splice, entry->begin, entry->head, entry->head_sum);
    return rc != 0 ? rc
                   : splice_file(splice, entry->begin + entry->head,
                                 entry->size, entry->data_sum);
}

static int write_pad(struct splice *splice, const struct entry *entry)
{
    uint64_t pad = tar_padded(entry->size) - entry->size;

    if (entry->made != NONE)
        return splice_zeros(splice, pad);
    return splice_file(splice, entry->begin + entry->head + entry->size, pad,
                       entry->pad_sum);
}

static int write_sample(struct group *g, const struct sample *sample)
{
    const struct entry *before = NULL;
    struct splice splice;
    int rc = 0;

    splice_begin(&splice, g->index);
    for (uint32_t i = sample->first; rc == 0 && i != NONE;
         i = g->entries.at[i].next) {
        const struct entry *entry = &g->entries.at[i];

        if (entry->sample == NONE)
            continue;
        g->window.at = entry->begin;
        if (before != NULL)
            rc = write_pad(&splice, before);
        if (rc == 0)
            rc = write_entry(g, &splice, entry);
        before = entry;
    }
    return rc != 0 ? rc : splice_end(&splice);
}

int group_add_key(struct group_keys *keys, const struct group_key *key)
{
    int rc = mem_reserve(&keys->list, &keys->room, keys->count + 1,
                         sizeof(*keys->list));

    if (rc == 0)
        keys->list[keys->count++] = *key;
    return rc;
}

static int scan(struct group *g, struct group_keys *keys)
{
    struct member member;
    int rc = 0;

    while (rc == 0 && (rc = members_next(&g->members, &member)) == 0)
        rc = take_member(g, &member);
    if (rc == -ENODATA)
        rc = close_archive(g);
    for (uint64_t i = 0; rc == 0 && i < g->samples.count; i++) {
        const struct sample *sample = &g->samples.at[i];
        struct group_key key = {.key = sample->key, .fields = sample->fields};

        if (sample->count == 0)
            continue;
        rc = write_sample(g, sample);
        if (rc == 0)
            rc = group_add_key(keys, &key);
    }
    return rc;
}

int group_scan(const struct scan_source *source, struct index *index,
               struct group_counts *counts, struct group_keys *keys,
               uint64_t *at_out)
{
    struct group *g = mem_calloc(1, sizeof(*g));
    int rc = -ENOMEM;

    *counts = (struct group_counts){.left_out = 0};
    if (g == NULL)
        return rc;
    g->index = index;
    g->counts = counts;
    rc = window_init(&g->window, source);
    if (rc == 0) {
        members_init(&g->members, &g->window);
        rc = scan(g, keys);
        members_fini(&g->members);
    }
    if (rc != 0)
        *at_out = g->window.at;
    window_fini(&g->window);
    free(g->entries.at);
    free(g->samples.at);
    for (uint64_t i = 0; i < g->made.count; i++)
        free(g->made.at[i].name);
    free(g->made.at);
    free(g->pieces.at);
    hashmap_fini(&g->names);
    hashmap_fini(&g->keys);
    free(g);
    return rc;
}
