/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A file that an export replaces or deletes may be the origin of files in the
 * cluster, and their only copy. These are fetched first, and pinned meanwhile;
 * afterwards no mover releases them, for their origin has changed.
 *
 * They are looked for once a pass, and only if it replaces or deletes a file.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "tools/sync/sync.h"
#include "tools/tier/origin.h"

struct dependent {
    uint64_t ino;
    bool is_pinned;
    struct dependent *next; /* of the same origin */
};

struct search {
    struct sync_origins *origins;
    uint64_t *sizes; /* of the destination's items, sorted */
};

static int by_size(const void *a_p, const void *b_p)
{
    const uint64_t *a = a_p, *b = b_p;

    return (*a > *b) - (*a < *b);
}

static bool is_gone(int rc)
{
    return rc == -ENOENT || rc == -ESTALE;
}

/* Sizes spare most files the request for their origin. */
static int add_candidate(void *ctx, const struct capstan_tier_entry *entry)
{
    const struct search *search = ctx;
    struct sync_origins *all = search->origins;

    if (entry->size == 0 ||
        bsearch(&entry->size, search->sizes, all->there->count,
                sizeof(uint64_t), by_size) == NULL)
        return 0;
    if (mem_reserve(&all->files, &all->room, all->count + 1,
                    sizeof(*all->files)) != 0)
        return -ENOMEM;
    all->files[all->count++] =
        (struct dependent){.ino = entry->ino, .is_pinned = entry->is_pinned};
    return 0;
}

/* The repository may lie above or below `top`, the destination. */
static struct item *find_origin(const struct inventory *there, struct repo *to,
                                const char *top,
                                const struct capstan_tier_stat *file)
{
    char named[CAPSTAN_REPOSITORY_MAX + CAPSTAN_KEY_MAX], real[PATH_MAX];
    const char *repository = file->origin.repository, *path = named;
    size_t len = strcmp(top, "/") == 0 ? 0 : strlen(top);
    struct capstan_origin now;
    struct repo_entry entry;
    struct item *item;

    snprintf(named, sizeof(named), "%s/%s",
             strcmp(repository, "/") == 0 ? "" : repository, file->origin.key);
    /* After --copy-links the bytes are where the links lead. */
    if (*named == '/' && realpath(named, real) != NULL)
        path = real;
    if (strncmp(path, top, len) != 0 || path[len] != '/')
        return NULL;
    item = inventory_find(there, path + len + 1);
    if (item == NULL || item->entry.size != file->size)
        return NULL;
    entry = item->entry;
    entry.is_followed = origin_is_followed(&file->origin);
    origin_of(to, &entry, &now); /* the version is set in any case */
    return file->origin.is_archive ||
                   strcmp(now.version, file->origin.version) == 0
               ? item
               : NULL;
}

static int look_for(struct sync *sync, struct capstan_session *session,
                    struct repo *to)
{
    struct sync_origins *all = &sync->origins;
    struct search search = {all, NULL};
    char top[CAPSTAN_REPOSITORY_MAX];
    int rc;

    if (origin_repository(sync->options.destination, top) != 0)
        return -EINVAL;
    search.sizes = mem_calloc(all->there->count, sizeof(uint64_t));
    if (search.sizes == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < all->there->count; i++)
        search.sizes[i] = all->there->items[i].entry.size;
    qsort(search.sizes, all->there->count, sizeof(uint64_t), by_size);
    rc = capstan_tier_list(session, NULL, add_candidate, &search);
    free(search.sizes);
    for (size_t i = 0; rc == 0 && i < all->count; i++) {
        struct dependent *file = &all->files[i];
        struct capstan_tier_stat st;
        struct item *item;

        rc = tool_interrupted() ? -ECANCELED
                                : capstan_tier_stat(session, file->ino, &st);
        if (rc == 0 && (item = find_origin(all->there, to, top, &st)) != NULL) {
            file->next = item->dependents;
            item->dependents = file;
        }
        rc = is_gone(rc) ? 0 : rc;
    }
    return rc;
}

int sync_origin_hold(struct sync *sync, struct capstan_session *session,
                     struct repo *to, const struct item *there)
{
    struct sync_origins *all = &sync->origins;
    int rc;

    if (!sync->options.is_from_cluster || there == NULL ||
        there->entry.type != REPO_FILE)
        return 0;
    pthread_mutex_lock(&all->lock);
    if (!all->is_known)
        all->rc = look_for(sync, session, to);
    all->is_known = true;
    pthread_mutex_unlock(&all->lock);
    if (all->rc != 0)
        return repo_fail(to, all->rc, there->entry.key,
                         "kept, for the cluster does not tell whether its "
                         "files need it: %s",
                         strerror(capstan_errno(all->rc)));
    for (const struct dependent *file = there->dependents; file != NULL;
         file = file->next) {
        rc = file->is_pinned ? 0 : capstan_pin(session, file->ino, true);
        if (rc == 0)
            rc = capstan_want(session, file->ino, CAPSTAN_WANT_WAIT);
        if (rc != 0 && !is_gone(rc)) {
            repo_fail(to, rc, there->entry.key,
                      "kept, for it is the only copy of a file in the cluster "
                      "that cannot be fetched: %s",
                      capstan_session_error(session));
            sync_origin_drop(session, there);
            return rc;
        }
    }
    return 0;
}

void sync_origin_drop(struct capstan_session *session, const struct item *there)
{
    if (there == NULL || there->entry.type != REPO_FILE)
        return;
    for (const struct dependent *file = there->dependents; file != NULL;
         file = file->next)
        if (!file->is_pinned)
            capstan_pin(session, file->ino, false);
}

int sync_remove(struct sync *sync, struct capstan_session *session,
                struct repo *to, const struct item *there)
{
    int rc = 0;

    if (!sync->options.is_dry &&
        (rc = sync_origin_hold(sync, session, to, there)) == 0) {
        rc = to->ops->remove(to, &there->entry);
        sync_origin_drop(session, there);
    }
    if (rc != 0)
        return sync_fail(sync, to);
    sync_count(sync, SYNC_DELETED, &there->entry);
    return 0;
}
