/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Asserts what must hold after each step of an export (commit.c). Other programs can
 * change the repository and its manifests at any time, so nothing here rests on their
 * contents. tests/transfer/commit_model.py checks what the next job sees.
 */
#include <assert.h>

#include "repository/watch/commit.h"

static void assert_change(const struct export *export, const struct item *item)
{
    const struct inventory *tree = &export->cut->tree;
    const struct commit_entry *entry = &item->change->entry;
    const struct commit_change *above =
        item->parent < tree->count ? tree->items[item->parent].change : NULL;

    assert(entry->key == item->entry.key &&
           item->target == item->change->target);
    /* A commit of what was found changes no file. */
    assert(export->cut->kind != COMMIT_FOUND || entry->step == STEP_LIST);
    /* One rename publishes a new directory with all that is copied into it. */
    assert(entry->step == STEP_LIST ||
           (entry->step == STEP_INSIDE) ==
               (above != NULL && commit_is_staged(above->entry.step)));
    /* Only a tail is written in place, and only behind our committed bytes. */
    assert(entry->step != STEP_APPEND ||
           (item->committed != NULL && item->known == item->committed->size &&
            item->known < entry->size));
    /* A file of the last commit is never lost: that commit must stay whole. */
    assert(entry->step != STEP_OVERWRITE || item->committed == NULL);
}

void commit_assert_invariants(const struct export *export,
                              enum export_step done)
{
    const struct commits *commits = &export->committer->commits;
    const struct inventory *tree = &export->cut->tree;

    assert(commits->last.number <= commits->newest);
    assert(export->leftovers <= export->intent.names.count);
    assert(export->leftovers == 0 || commits->repo->ops->is_flat);
    for (const struct item *item = tree->items;
         item < tree->items + tree->count; item++) {
        bool is_due =
            item->state == ITEM_COPY && export->cut->kind != COMMIT_FOUND;

        /* Nothing is left of an earlier try. */
        assert(done != EXPORT_LISTED ||
               (item->change == NULL && !item->is_tail));
        /* The intent can name each copy, and the manifest follows all copies. */
        assert(done != EXPORT_COMPARED || !is_due || item->change != NULL);
        assert(done != EXPORT_STAGED || !is_due);
        if (item->change != NULL)
            assert_change(export, item);
    }
}
