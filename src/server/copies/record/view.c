/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/record/view.h"

#include "base/err.h"
#include "server/copies/record/marks.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static_assert(COPIES_MAX == 4, "the text has four ids");

static void write_text(const struct view *view, const uint64_t *marks,
                       char text[VIEW_TEXT_MAX])
{
    const uint64_t *id = view->synced;

    snprintf(text, VIEW_TEXT_MAX,
             "term %" PRIu64 " leader %u in sync %" PRIx64 " %" PRIx64
             " %" PRIx64 " %" PRIx64 " epoch %" PRIx64 " marks %" PRIx64
             " %" PRIx64 " %" PRIx64 " %" PRIx64,
             view->term, view->leader, id[0], id[1], id[2], id[3], view->epoch,
             marks[0], marks[1], marks[2], marks[3]);
}

void view_parse_marks(const char *text, uint64_t marks[COPIES_MAX])
{
    const char *at = strstr(text, " marks ");

    if (at == NULL ||
        sscanf(at, " marks %" SCNx64 " %" SCNx64 " %" SCNx64 " %" SCNx64,
               &marks[0], &marks[1], &marks[2], &marks[3]) != COPIES_MAX)
        memset(marks, 0, COPIES_MAX * sizeof(*marks));
}

bool view_parse(const char *text, struct view *view_out)
{
    struct view view = {0};
    uint64_t *id = view.synced;

    if (sscanf(text,
               "term %" SCNu64 " leader %u in sync %" SCNx64 " %" SCNx64
               " %" SCNx64 " %" SCNx64 " epoch %" SCNx64,
               &view.term, &view.leader, &id[0], &id[1], &id[2], &id[3],
               &view.epoch) != 7 ||
        view.term == 0 || view.leader >= COPIES_MAX || id[view.leader] == 0)
        return false;
    *view_out = view;
    return true;
}

bool view_is_same(const struct view *a, const struct view *b)
{
    return a->term == b->term && a->epoch == b->epoch &&
           a->leader == b->leader &&
           memcmp(a->synced, b->synced, sizeof(a->synced)) == 0;
}

int view_store_open(struct view_store *store,
                    const struct registry_driver *driver,
                    const struct registry_config *config, uint16_t target,
                    void *ctx)
{
    *store = (struct view_store){.ctx = ctx};
    snprintf(store->key, sizeof(store->key), "targets/%u", target);
    return registry_open(driver, config, &store->registry);
}

void view_store_close(struct view_store *store)
{
    if (store->registry != NULL)
        registry_close(store->registry);
    store->registry = NULL;
}

static void finish(struct view_store *store, int rc)
{
    store->is_busy = false;
    store->done(store, rc);
}

/*
 * Record the view's version, text and marks. A change sent from an older one
 * can no longer take effect.
 */
static void settle_on(struct view_store *store, uint64_t version,
                      const char *text)
{
    snprintf(store->found, sizeof(store->found), "%s", text);
    view_parse_marks(text, store->marks);
    if (version != store->version)
        store->is_doubtful = false;
    store->version = version;
}

/* Parse the value that the registry has returned. @return 0 or -ERR_CORRUPT. */
static int take(struct view_store *store)
{
    const char *value = store->op.found.value;

    if (store->op.found.version == 0)
        store->now = (struct view){0};
    else if (value == NULL || strlen(value) >= VIEW_TEXT_MAX ||
             !view_parse(value, &store->now)) {
        snprintf(store->error, sizeof(store->error),
                 "%s in the registry cannot be read", store->key);
        return -ERR_CORRUPT;
    }
    settle_on(store, store->op.found.version, value != NULL ? value : "");
    store->is_known = true;
    return 0;
}

static void note_error(struct view_store *store)
{
    snprintf(store->error, sizeof(store->error), "%s",
             store->op.rc == 0 || store->op.rc == -ESTALE ? ""
             : store->op.text[0] != '\0' ? store->op.text
                                         : err_text(store->op.rc));
}

static void was_read(struct registry_op *op)
{
    struct view_store *store = op->ctx;

    note_error(store);
    finish(store, op->rc == 0 ? take(store) : op->rc);
}

void view_store_read(struct view_store *store, view_done_fn *done)
{
    assert(!store->is_busy);
    store->is_busy = true;
    store->done = done;
    store->op = (struct registry_op){.verb = REGISTRY_GET,
                                     .key = store->key,
                                     .done = was_read,
                                     .ctx = store};
    registry_submit(store->registry, &store->op);
}

/*
 * Complete a change. A conflict counts as success if the registry has the
 * wanted view: it may be our own change, whose answer was lost.
 */
static void was_changed(struct registry_op *op)
{
    struct view_store *store = op->ctx;
    int rc = op->rc;

    note_error(store);
    if (rc == 0) {
        store->now = store->wanted;
        settle_on(store, op->found.version, store->text);
    } else if (rc == -ESTALE) {
        rc = take(store);
        if (rc == 0 && !view_is_same(&store->now, &store->wanted))
            rc = -ESTALE;
    } else {
        store->is_doubtful = true;
    }
    finish(store, rc);
}

static void change(struct view_store *store, const struct view *wanted,
                   const uint64_t *marks, view_done_fn *done)
{
    const char *expected = store->version != 0 ? store->found : NULL;

    assert(!store->is_busy && store->is_known);
    store->is_busy = true;
    store->done = done;
    store->wanted = *wanted;
    write_text(wanted, marks, store->text);
    store->op = (struct registry_op){.verb = REGISTRY_PUT,
                                     .key = store->key,
                                     .value = store->text,
                                     .len = strlen(store->text),
                                     .version = store->version,
                                     .expected = expected,
                                     .guard = store->guard,
                                     .guard_version = store->map,
                                     .done = was_changed,
                                     .ctx = store};
    registry_submit(store->registry, &store->op);
}

void view_store_claim(struct view_store *store, const struct view *wanted,
                      const uint64_t marks[COPIES_MAX], uint64_t map,
                      view_done_fn *done)
{
    store->guard = REGISTRY_MAP;
    store->map = map;
    change(store, wanted, marks, done);
}

void view_store_change(struct view_store *store, const struct view *wanted,
                       const uint64_t marks[COPIES_MAX], view_done_fn *done)
{
    store->guard = NULL;
    change(store, wanted, marks, done);
}

uint64_t view_age(const struct view_store *store)
{
    uint64_t age = mark_of_term(store->now.term);

    mark_raise(&age, store->marks[store->now.leader]);
    return age;
}

int view_store_poll(struct view_store *store)
{
    return registry_poll(store->registry);
}

uint64_t view_store_next_timer(const struct view_store *store)
{
    return registry_next_timer(store->registry);
}
