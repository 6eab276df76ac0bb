/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Settings are compared by a hash of their value, which is the same on all
 * hosts. The path of the secret is not compared: each host may keep it
 * elsewhere.
 */
#include "map/settings.h"

#include "base/format.h"
#include "base/hash.h"
#include "map/cluster_raw.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NOTE_HEAD "# before version "
#define NOTE_TAIL ", %s had the sum %016" PRIx64 "\n"
#define NAME_MAX_BYTES 128

/* Callback for a setting whose hash differs between the two maps. */
typedef void differ_fn(void *ctx, const char *name, uint64_t old_sum);

struct comparison {
    differ_fn *differ;
    void *ctx;
};

static uint64_t sum_text(const char *text)
{
    return text != NULL ? hash_name(1, text, strlen(text)) : 0;
}

/* Hash a list, regardless of its order. */
static uint64_t sum_list(char *const *list, unsigned count)
{
    uint64_t sum = 0;

    for (unsigned i = 0; i < count; i++)
        sum += sum_text(list[i]);
    return sum;
}

static void compare(const struct comparison *how, const char *name,
                    uint64_t old_sum, uint64_t new_sum)
{
    if (old_sum != new_sum)
        how->differ(how->ctx, name, old_sum);
}

/*
 * Compare a setting unless the older map omits it: a file may leave out
 * settings that only servers need, or that came later.
 */
static void compare_given(const struct comparison *how, const char *name,
                          uint64_t old_sum, uint64_t new_sum)
{
    if (old_sum != 0)
        compare(how, name, old_sum, new_sum);
}

static void compare_server(const struct comparison *how,
                           const struct cluster_server *old,
                           const struct cluster_server *new)
{
    compare(how, FORMATTED("node of server %.80s", old->name),
            sum_text(old->node), sum_text(new->node));
    compare_given(how, FORMATTED("rdma of server %.80s", old->name),
                  sum_text(old->rdma), sum_text(new->rdma));
    compare_given(how, FORMATTED("metrics of server %.80s", old->name),
                  sum_text(old->metrics_node) + sum_text(old->metrics_port),
                  sum_text(new->metrics_node) + sum_text(new->metrics_port));
}

static void compare_all(const struct comparison *how, const struct cluster *old,
                        const struct cluster *new)
{
    compare(how, "auth", old->auth.kind, new->auth.kind);
    /* By name, since hosts may know different users. */
    compare(how, "admins", sum_list(old->raw->admins, old->raw->admins_count),
            sum_list(new->raw->admins, new->raw->admins_count));
    compare(how, "root_squash", old->auth.is_root_squashed,
            new->auth.is_root_squashed);
    compare(how, "provider", sum_text(old->provider), sum_text(new->provider));
    compare_given(how, "rdma_provider", sum_text(old->rdma_provider),
                  sum_text(new->rdma_provider));
    compare_given(how, "etcd", sum_list(old->etcd, old->etcd_count),
                  sum_list(new->etcd, new->etcd_count));
    compare(how, "stripe_size", old->stripe_size, new->stripe_size);
    if (old->ntargets == new->ntargets) /* its default follows their number */
        compare(how, "width", old->width, new->width);
    compare(how, "fill_mib_s", old->fill_mib_s, new->fill_mib_s);
    for (unsigned i = 0; i < old->servers_count; i++) {
        const struct cluster_server *same =
            cluster_server(new, old->servers[i].name);

        if (same != NULL)
            compare_server(how, &old->servers[i], same);
    }
}

/*
 * Files.
 */

struct search {
    const struct cluster *map, *file;
    const char *wanted; /* NULL: all */
    char *names;
};

static bool was_value(const struct search *search, const char *name,
                      uint64_t sum)
{
    const char *at = search->map->text;
    char tail[NAME_MAX_BYTES + 64], *end;

    snprintf(tail, sizeof(tail), NOTE_TAIL, name, sum);
    while ((at = strstr(at, NOTE_HEAD)) != NULL) {
        uint64_t version = strtoull(at + strlen(NOTE_HEAD), &end, 10);

        if (version > search->file->version &&
            strncmp(end, tail, strlen(tail)) == 0)
            return true;
        at = end;
    }
    return false;
}

static void take_ignored(void *ctx, const char *name, uint64_t sum)
{
    const struct search *search = ctx;

    if ((search->wanted == NULL || strcmp(name, search->wanted) == 0) &&
        !was_value(search, name, sum))
        format_item(search->names, CLUSTER_TEXT_MAX, name);
}

bool settings_ignore(const struct cluster *map, const struct cluster *file,
                     const char *name)
{
    char names[CLUSTER_TEXT_MAX] = "";
    struct search search = {map, file, name, names};

    compare_all(&(struct comparison){take_ignored, &search}, file, map);
    return names[0] != '\0';
}

static bool has_places_of(const struct cluster *a, const struct cluster *b)
{
    for (unsigned i = 0; i < b->ntargets; i++)
        for (const struct cluster_target *copy = b->targets[i]; copy != NULL;
             copy = copy->next) {
            const struct cluster_target *same =
                cluster_copy(a, copy->id, copy->copy);

            if (same == NULL || !cluster_is_same_place(same, copy))
                return false;
        }
    return true;
}

bool settings_find_ignored(const struct cluster *map,
                           const struct cluster *file, char *names)
{
    struct search search = {map, file, NULL, names};

    names[0] = '\0';
    compare_all(&(struct comparison){take_ignored, &search}, file, map);
    if (names[0] == '\0' && file->version >= map->version &&
        !(has_places_of(map, file) && has_places_of(file, map)))
        format_item(names, CLUSTER_TEXT_MAX, "the places of copies");
    return names[0] != '\0';
}

bool settings_find_lost(const struct cluster *map, const struct cluster *file,
                        char *names)
{
    bool lacks_cards = false, lacks_leaving = false;

    for (unsigned i = 0; i < map->servers_count; i++) {
        const struct cluster_server *server = &map->servers[i];
        const struct cluster_server *same = cluster_server(file, server->name);

        if (same == NULL)
            continue;
        lacks_cards |= server->cards != NULL && same->cards == NULL;
        lacks_leaving |= server->is_leaving && !same->is_leaving;
    }
    names[0] = '\0';
    if (map->auth.key[0] != '\0' && file->auth.key[0] == '\0' &&
        file->auth.kind != AUTH_NONE)
        format_item(names, CLUSTER_TEXT_MAX, "server_key");
    if (lacks_cards)
        format_item(names, CLUSTER_TEXT_MAX, "cards");
    if (lacks_leaving)
        format_item(names, CLUSTER_TEXT_MAX, "leaving");
    if (map->coding.last_id != 0 && file->coding.last_id == 0)
        format_item(names, CLUSTER_TEXT_MAX, "erasure_coding");
    if (map->restored_from != 0 && file->restored_from == 0)
        format_item(names, CLUSTER_TEXT_MAX, "restored_from");
    return names[0] != '\0';
}

bool settings_have_auth(const struct cluster *map)
{
    return map->raw->auth != nullptr;
}

/*
 * Changes.
 */

bool settings_have_same_extras(const struct cluster *a, const struct cluster *b)
{
    bool is_same = strcmp(a->auth.key, b->auth.key) == 0 &&
                   a->servers_count == b->servers_count;

    for (unsigned i = 0; is_same && i < a->servers_count; i++)
        is_same =
            a->servers[i].is_leaving == b->servers[i].is_leaving &&
            sum_text(a->servers[i].cards) == sum_text(b->servers[i].cards);
    return is_same;
}

struct notes {
    FILE *out;
    uint64_t version;
};

static void write_note(void *ctx, const char *name, uint64_t old_sum)
{
    const struct notes *notes = ctx;

    fprintf(notes->out, "%s%" PRIu64 NOTE_TAIL, NOTE_HEAD, notes->version, name,
            old_sum);
}

int settings_note_changes(const struct cluster *before, char **next_inout)
{
    char ignored[CLUSTER_TEXT_MAX], *text = NULL;
    struct cluster *next = NULL;
    struct notes notes;
    size_t len;
    int rc =
        cluster_parse(*next_inout, strlen(*next_inout), "", &next, ignored);

    if (rc != 0)
        return rc;
    notes = (struct notes){open_memstream(&text, &len), next->version};
    if (notes.out != NULL) {
        fputs(*next_inout, notes.out);
        compare_all(&(struct comparison){write_note, &notes}, before, next);
    }
    cluster_destroy(&next);
    if (notes.out == NULL || fclose(notes.out) != 0) {
        free(text);
        return -ENOMEM;
    }
    free(*next_inout);
    *next_inout = text;
    return 0;
}
