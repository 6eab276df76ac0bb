/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Entries below a name of 16 hexadecimal digits are held back during the
 * listing, which passes all others on. Then the held ones become names: by the
 * manifests, by their keys, or as they are. Of the names with one path the
 * highest rank is shown, if its directory is.
 *
 * Manifests are merged because people remove files once they are archived, and a
 * rebuilt cluster cannot be told from the old one. So removed names come back,
 * unless --manifest picks one run.
 */
#include "repository/tier/archive_tree.h"

#include <errno.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/mem.h"

#define CLUSTER_LEN 16

/* Manifests follow, the oldest first. */
enum { RANK_UNCHOSEN, RANK_IMPLIED, RANK_KEY, RANK_MANIFEST };

struct held {
    struct fs_entry entry; /* first */
    bool is_named;
};

struct archive_listing {
    struct archive_tree *tree;
    struct fs *repo;
    fs_found_fn *found;
    void *ctx;
    struct held *held;
    size_t nheld, held_room;
    uint64_t *passed; /* hashes of the other entries */
    size_t npassed, passed_room;
    char **texts; /* what entries and names point into */
    size_t ntexts, texts_room;
    size_t rank; /* of the manifest that is being read */
    bool is_archive;
};

/* Take over an allocated text, or NULL; it is freed with the listing.
 * @return the text, or NULL. */
static char *keep(struct archive_listing *listing, char *text)
{
    if (text != NULL && mem_reserve(&listing->texts, &listing->texts_room,
                                    listing->ntexts + 1, sizeof(text)) == 0)
        return listing->texts[listing->ntexts++] = text;
    free(text);
    return NULL;
}

static int by_key(const void *a_p, const void *b_p)
{
    const struct fs_entry *a = a_p, *b = b_p;

    return fs_key_compare(a->key, b->key);
}

/*
 * The listing.
 */

static uint64_t hash_of(const char *key, bool is_directory)
{
    return hash_name(is_directory, key, strlen(key));
}

static bool was_passed(const struct archive_listing *listing, const char *key,
                       bool is_directory)
{
    uint64_t hash = hash_of(key, is_directory);

    return ARRAY_FIND(&hash, listing->passed, listing->npassed,
                      array_by_number) != NULL;
}

/* True if the key is CLUSTER/.capstan-archive, or below it. */
static bool is_own(const char *key)
{
    return fs_key_compare_below(key + CLUSTER_LEN, "/" FS_MANIFESTS) == 0;
}

static int hold(struct archive_listing *listing, struct fs_entry entry)
{
    entry.key = keep(listing, strdup(entry.key));
    entry.text = keep(listing, strdup(entry.text));
    if (entry.key == NULL || entry.text == NULL ||
        mem_reserve(&listing->held, &listing->held_room, listing->nheld + 1,
                    sizeof(*listing->held)) != 0)
        return fs_fail_memory(listing->repo);
    listing->held[listing->nheld++] = (struct held){entry, false};
    listing->is_archive |= is_own(entry.key);
    return 0;
}

static int see(void *ctx, const struct fs_entry *entry)
{
    struct archive_listing *listing = ctx;
    const char *key = entry->key;

    if (strspn(key, "0123456789abcdef") == CLUSTER_LEN &&
        (key[CLUSTER_LEN] == '/' ||
         (key[CLUSTER_LEN] == '\0' && entry->type == FS_DIRECTORY)))
        return hold(listing, *entry);
    if (listing->tree->only != NULL)
        return 0;
    if (mem_reserve(&listing->passed, &listing->passed_room,
                    listing->npassed + 1, sizeof(*listing->passed)) != 0)
        return fs_fail_memory(listing->repo);
    listing->passed[listing->npassed++] =
        hash_of(key, entry->type == FS_DIRECTORY);
    return listing->found(listing->ctx, entry);
}

/* Pass the held entries on unchanged, when there is no archive. found() may
 * skip the contents of a directory. */
static int pass_held_on(const struct archive_listing *listing)
{
    const char *skipped = "";

    for (size_t i = 0; i < listing->nheld; i++) {
        const struct fs_entry *entry = &listing->held[i].entry;
        int rc = fs_key_is_below(entry->key, skipped)
                     ? 0
                     : listing->found(listing->ctx, entry);

        if (rc < 0)
            return rc;
        skipped = rc > 0 ? entry->key : skipped;
    }
    return 0;
}

/*
 * Names.
 */

static int add_name(struct archive_listing *listing, struct archive_name name)
{
    struct archive_tree *tree = listing->tree;

    if (name.entry.path == NULL ||
        mem_reserve(&tree->names, &tree->room, tree->count + 1, sizeof(name)))
        return fs_fail_memory(listing->repo);
    tree->names[tree->count++] = name;
    return 0;
}

static int add_described(void *ctx, const struct manifest_entry *entry)
{
    struct archive_listing *listing = ctx;
    struct held *held =
        entry->type != FS_FILE
            ? NULL
            : bsearch(&(struct fs_entry){.key = entry->text}, listing->held,
                      listing->nheld, sizeof(*held), by_key);

    if (held != NULL)
        held->is_named = true;
    return add_name(
        listing, (struct archive_name){.entry = *entry,
                                       .is_described = true,
                                       .rank = listing->rank,
                                       .object = held ? &held->entry : NULL});
}

static int read_manifest(struct archive_listing *listing, struct fs_entry entry)
{
    struct fs *repo = listing->repo;
    char *text;
    int rc = fs_read_all(repo, &entry, &text);

    if (rc == 0)
        rc = keep(listing, text) != NULL
                 ? manifest_decode(text, entry.size, add_described, listing)
                 : fs_fail_memory(repo);
    if (rc == -EBADMSG)
        fs_fail(repo, rc, entry.key, "is damaged, or of a later release");
    if (rc != -EBADMSG && rc != -ENOMEDIUM &&
        (rc != -EACCES || repo->ops->is_flat))
        return rc;
    repo->pass_over(repo->pass_over_ctx, repo, "");
    return 0;
}

static int by_last_name(const void *a_p, const void *b_p)
{
    const struct fs_entry *a = a_p, *b = b_p;

    return strcmp(basename(a->key), basename(b->key));
}

/* The index of the last manifest whose name begins as `only` does; nmanifests
 * if there is none. */
static size_t choose(const struct archive_tree *tree,
                     const struct fs_entry *all)
{
    const char *start = strcmp(tree->only, "last") ? basename(tree->only) : "";

    for (size_t i = tree->nmanifests; i-- > 0;)
        if (strncmp(basename(all[i].key), start, strlen(start)) == 0)
            return i;
    return tree->nmanifests;
}

static int read_manifests(struct archive_listing *listing)
{
    struct fs_entry *all = mem_calloc(listing->nheld + 1, sizeof(*all));
    struct archive_tree *tree = listing->tree;
    size_t chosen = 0;
    int rc = 0;

    if (all == NULL)
        return fs_fail_memory(listing->repo);
    for (size_t i = 0; i < listing->nheld; i++) {
        const struct fs_entry *entry = &listing->held[i].entry;

        if (is_own(entry->key) && entry->type == FS_FILE &&
            strcmp(strrchr(entry->key, '.'), MANIFEST_SUFFIX) == 0)
            all[tree->nmanifests++] = *entry;
    }
    ARRAY_SORT(all, tree->nmanifests, by_last_name);
    if (tree->only != NULL && (chosen = choose(tree, all)) == tree->nmanifests)
        rc = fs_fail(listing->repo, -EINVAL, "",
                     "has no manifest '%.100s' in */" FS_MANIFESTS, tree->only);
    for (size_t i = 0; rc == 0 && i < tree->nmanifests; i++) {
        listing->rank = tree->only == NULL || i == chosen ? RANK_MANIFEST + i
                                                          : RANK_UNCHOSEN;
        rc = read_manifest(listing, all[i]);
    }
    free(all);
    return rc;
}

/* Add a name that no manifest describes, and the directories above it unless
 * the previous name has them too. */
static int add_undescribed(struct archive_listing *listing, const char *path,
                           const struct fs_entry *object, bool is_raw)
{
    const struct archive_tree *tree = listing->tree;
    const struct archive_name *last =
        tree->count > 0 ? &tree->names[tree->count - 1] : NULL;
    const char *before = last && !last->is_described ? last->entry.path : "";
    int rc = 0;

    for (size_t len = 0; rc == 0 && path != NULL && path[len] != '\0'; len++) {
        struct archive_name name = {
            .entry = {.text = "", .type = FS_DIRECTORY, .mode = 0700},
            .rank = RANK_IMPLIED};

        if (path[len] != '/' || strncmp(before, path, len + 1) == 0)
            continue;
        name.entry.path = keep(listing, strndup(path, len));
        rc = add_name(listing, name);
    }
    return rc != 0
               ? rc
               : add_name(listing, (struct archive_name){
                                       .entry = {.path = path,
                                                 .text = object->key,
                                                 .etag = "",
                                                 .type = object->type,
                                                 .mode = object->mode,
                                                 .uid = object->uid,
                                                 .gid = object->gid,
                                                 .size = object->size,
                                                 .mtime_ns = object->mtime_ns},
                                       .rank = RANK_KEY,
                                       .object = object,
                                       .is_raw = is_raw});
}

static int add_unnamed(struct archive_listing *listing)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < listing->nheld; i++) {
        const struct fs_entry *entry = &listing->held[i].entry;
        const char *path = entry->key + CLUSTER_LEN + 1;
        bool is_raw = entry->type != FS_FILE || !fs_key_is_archive(entry->key);

        if (listing->held[i].is_named || entry->type == FS_DIRECTORY ||
            is_own(entry->key) || fs_is_temporary(entry->key))
            continue;
        listing->tree->nundescribed += !is_raw;
        path = is_raw
                   ? entry->key
                   : keep(listing,
                          strndup(path, (size_t)(strrchr(path, '.') - path)));
        rc = add_undescribed(listing, path, entry, is_raw);
    }
    return rc;
}

static int by_path_and_rank(const void *a_p, const void *b_p)
{
    const struct archive_name *a = a_p, *b = b_p;
    int order = fs_key_compare(a->entry.path, b->entry.path);

    if (order != 0 || a->rank != b->rank)
        return order != 0 ? order : a->rank > b->rank ? -1 : 1;
    if (a->entry.mtime_ns != b->entry.mtime_ns)
        return a->entry.mtime_ns > b->entry.mtime_ns ? -1 : 1;
    return strcmp(b->entry.text, a->entry.text);
}

/* True if the path's parent is `directory` or above it; paths come sorted. */
static bool follows(const char *path, const char *directory)
{
    size_t len = (size_t)(basename(path) - path);

    return len == 0 || (strncmp(path, directory, len - 1) == 0 &&
                        strchr("/", directory[len - 1]) != NULL);
}

static void decide(const struct archive_listing *listing)
{
    struct archive_tree *tree = listing->tree;
    const char *directory = "";

    ARRAY_SORT(tree->names, tree->count, by_path_and_rank);
    for (size_t i = 0; i < tree->count; i++) {
        struct archive_name *name = &tree->names[i];
        bool is_directory = name->entry.type == FS_DIRECTORY;
        const char *path = name->entry.path;

        name->is_shown = name->rank != RANK_UNCHOSEN &&
                         follows(path, directory) &&
                         (i == 0 || strcmp(name[-1].entry.path, path) != 0) &&
                         !was_passed(listing, path, false);
        if (name->is_shown && is_directory)
            directory = path;
        name->is_shown = name->is_shown && !was_passed(listing, path, true);
    }
}

static int add_losers(struct archive_listing *listing)
{
    struct archive_tree *tree = listing->tree;
    int rc = 0;

    for (size_t i = 0, count = tree->count; rc == 0 && i < count; i++) {
        const struct archive_name *name = &tree->names[i];

        if (name->rank == RANK_KEY && !name->is_raw && !name->is_shown)
            rc =
                add_undescribed(listing, name->object->key, name->object, true);
    }
    return rc;
}

static int find_hard_links(const struct archive_listing *listing)
{
    struct archive_tree *tree = listing->tree;
    struct archive_name **firsts =
        mem_calloc(listing->nheld, sizeof(struct archive_name *));

    if (firsts == NULL)
        return fs_fail_memory(listing->repo);
    for (size_t i = 0; i < tree->count; i++) {
        struct archive_name *name = &tree->names[i], **first;

        if (!name->is_shown || name->object == NULL)
            continue;
        first = &firsts[(const struct held *)name->object - listing->held];
        if (*first == NULL)
            *first = name;
        else if ((*first)->entry.mode == name->entry.mode &&
                 (!name->is_described || !(*first)->is_described ||
                  ((*first)->entry.gid == name->entry.gid &&
                   strcmp((*first)->entry.acls, name->entry.acls) == 0)))
            name->first = (*first)->first = *first;
    }
    free(firsts);
    return 0;
}

static int show(const struct archive_listing *listing,
                const struct archive_name *name)
{
    const struct manifest_entry *from = &name->entry;
    const struct fs_entry *object = name->object;
    struct fs *repo = listing->repo;

    if (name->is_raw)
        return listing->found(listing->ctx, object);
    if (from->type != FS_FILE || (object != NULL && object->size == from->size))
        return listing->found(
            listing->ctx,
            &(struct fs_entry){
                .key = from->path,
                .text = from->text,
                .acls = from->acls,
                .type = from->type,
                .mode = from->mode & 0777,
                .dir_bits = from->type == FS_DIRECTORY ? from->mode & 03000 : 0,
                .uid = from->uid,
                .gid = from->gid,
                .size = from->size,
                .mtime_ns = from->mtime_ns,
                .is_cold = object != NULL && object->is_cold});
    fs_fail(repo, -ESTALE, from->text, "%s, so there is no %.400s",
            object == NULL ? "is gone" : "has another size", from->path);
    repo->pass_over(repo->pass_over_ctx, repo, from->path);
    return 0;
}

static int show_all(const struct archive_listing *listing)
{
    const struct archive_tree *tree = listing->tree;
    const char *skipped = "";

    for (size_t i = 0; i < tree->count; i++) {
        struct archive_name *name = &tree->names[i];
        const char *path = name->entry.path;
        int rc;

        if (fs_key_is_below(path, skipped))
            name->is_shown = false;
        if ((rc = name->is_shown ? show(listing, name) : 0) < 0)
            return rc;
        skipped = rc > 0 ? path : skipped;
    }
    return 0;
}

static int list_archive(struct archive_listing *listing)
{
    int rc = read_manifests(listing);

    ARRAY_SORT(listing->passed, listing->npassed, array_by_number);
    if (rc == 0 && listing->tree->only == NULL)
        rc = add_unnamed(listing);
    if (rc == 0 && listing->tree->nundescribed > 0) {
        decide(listing);
        rc = add_losers(listing);
    }
    if (rc != 0)
        return rc;
    decide(listing);
    rc = find_hard_links(listing);
    return rc == 0 ? show_all(listing) : rc;
}

static int list(struct fs *repo, fs_found_fn *found, void *ctx)
{
    struct archive_tree *tree = (struct archive_tree *)(uintptr_t)repo->ops;
    struct archive_listing *listing = mem_calloc(1, sizeof(*listing));
    int rc;

    if ((tree->listing = listing) == NULL)
        return fs_fail_memory(repo);
    *listing = (struct archive_listing){
        .tree = tree, .repo = repo, .found = found, .ctx = ctx};
    if ((rc = tree->plain->list(repo, see, listing)) != 0)
        return rc;
    ARRAY_SORT(listing->held, listing->nheld, by_key);
    return listing->is_archive || tree->only != NULL ? list_archive(listing)
                                                     : pass_held_on(listing);
}

void archive_tree_attach(struct archive_tree *tree, struct fs *repo)
{
    tree->plain = repo->ops;
    tree->ops = *repo->ops;
    tree->ops.list = list;
    repo->ops = &tree->ops;
}

void archive_tree_fini(struct archive_tree *tree)
{
    struct archive_listing *listing = tree->listing;

    free(tree->names);
    if (listing == NULL)
        return;
    for (size_t i = 0; i < listing->ntexts; i++)
        free(listing->texts[i]);
    free(listing->texts);
    free(listing->held);
    free(listing->passed);
    free(listing);
}

struct archive_name *archive_tree_find(const struct archive_tree *tree,
                                       const char *path, const char *object)
{
    size_t low = 0;

    for (size_t high = tree->count; low < high;) {
        size_t middle = low + (high - low) / 2;

        if (fs_key_compare(tree->names[middle].entry.path, path) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    for (; low < tree->count && !strcmp(tree->names[low].entry.path, path);
         low++) {
        struct archive_name *name = &tree->names[low];

        if (name->entry.type == FS_FILE && !name->is_raw &&
            (object != NULL ? strcmp(name->entry.text, object) == 0
                            : name->is_shown))
            return name;
    }
    return NULL;
}
