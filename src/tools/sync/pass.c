/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One pass: list the destination, go through the source's items in order, make
 * directories and links, and give files to the workers. Items of the
 * destination that no source item has claimed are then deleted, if --delete
 * says so and all else is copied: an old checkpoint goes only when the new one
 * is there.
 *
 * Nothing is written below a name that is not a directory in the destination,
 * so a symbolic link there cannot lead a file out of it.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "tools/show.h"
#include "tools/sync/sync.h"

#define FAILURES_IN_A_ROW_MAX 32

struct pass {
    struct sync *sync;
    struct inventory there;
    struct crew_trade trade;
    struct crew *crew; /* started by the first job */
    bool is_outline;
};

void sync_count(struct sync *sync, enum sync_event event,
                const struct repo_entry *entry)
{
    const char *action = event != SYNC_COPIED   ? "delete"
                         : sync->import != NULL ? "import"
                                                : "copy";
    bool is_shown =
        sync->options.is_dry && (event == SYNC_COPIED || event == SYNC_DELETED);
    uint64_t size = entry->type == REPO_FILE ? entry->size : 0;

    pthread_mutex_lock(&sync->lock);
    sync->counts.copied += event == SYNC_COPIED;
    sync->counts.bytes += event == SYNC_COPIED ? size : 0;
    sync->counts.unchanged += event == SYNC_UNCHANGED;
    sync->counts.deleted += event == SYNC_DELETED;
    sync->counts.skipped += event == SYNC_SKIPPED;
    if (event == SYNC_COPIED || event == SYNC_DELETED)
        sync->failures_in_a_row = 0;
    if (is_shown && sync->options.is_json) {
        json_open(&sync->json, NULL, '{');
        json_text(&sync->json, "action", action);
        json_text(&sync->json, "path", entry->key);
        json_number(&sync->json, "size", size);
        json_close(&sync->json, '}');
    } else if (is_shown) {
        printf("%s ", action);
        show_name(entry->key, isatty(STDOUT_FILENO));
        puts(entry->type == REPO_DIRECTORY ? "/" : "");
    }
    pthread_mutex_unlock(&sync->lock);
}

static void print_error(struct sync *sync, const struct repo *repo)
{
    progress_clear(&sync->progress);
    fprintf(stderr, "capstan: %s\n", repo->error);
}

int sync_fail(struct sync *sync, const struct repo *repo)
{
    if (tool_interrupted())
        return -1;
    pthread_mutex_lock(&sync->lock);
    print_error(sync, repo);
    sync->counts.failed++;
    /* A file that changed, or has a bad name, says nothing of the others. */
    if (repo->code != -ESTALE && repo->code != -EINVAL &&
        ++sync->failures_in_a_row == FAILURES_IN_A_ROW_MAX)
        tool_error("sync",
                   "%d files in a row have failed; the rest is not tried",
                   FAILURES_IN_A_ROW_MAX);
    pthread_mutex_unlock(&sync->lock);
    return -1;
}

bool sync_is_stopped(struct sync *sync)
{
    bool is_stopped;

    pthread_mutex_lock(&sync->lock);
    is_stopped = sync->failures_in_a_row >= FAILURES_IN_A_ROW_MAX;
    pthread_mutex_unlock(&sync->lock);
    return is_stopped || tool_interrupted();
}

static int refuse(struct sync *sync, struct repo *repo, const struct item *item,
                  const char *cause)
{
    repo_fail(repo, -EINVAL, item->entry.key, "%s", cause);
    return sync_fail(sync, repo);
}

static int add_job(struct pass *pass, struct item *item)
{
    struct sync *sync = pass->sync;

    if (pass->crew == NULL &&
        crew_start(&pass->trade, (unsigned)sync->options.jobs, sync->session,
                   &pass->crew) != 0)
        return -1;
    crew_add(pass->crew, item);
    return 0;
}

static int end_jobs(struct pass *pass)
{
    return pass->crew != NULL ? crew_end(&pass->crew) : 0;
}

static int remove_now(struct sync *sync, struct item *item)
{
    if (sync_remove(sync, sync->session, sync->to, item) != 0)
        return -1;
    item->state = ITEM_DONE;
    return 0;
}

/* @return 1, 0, or -1 (said). */
static int may_delete(struct sync *sync, const struct item *there)
{
    if (sync->import == NULL || there->entry.type == REPO_DIRECTORY)
        return 1;
    return sync->may_delete(sync, there);
}

/* Of an item that is in the way. @return 0 or -1. */
static int check_deletable(struct sync *sync, const struct item *there)
{
    int may = may_delete(sync, there);

    if (may == 0)
        return refuse(sync, sync->to, there,
                      "is in the way, and is no file of this import; "
                      "move or remove it");
    return may > 0 ? 0 : -1;
}

/* A directory is in the way of something else, or the reverse. */
static int make_room(struct pass *pass, struct item *there)
{
    struct item *item = inventory_behind(&pass->there, there);
    struct sync *sync = pass->sync;

    for (const struct item *below = there; below < item; below++)
        if (check_deletable(sync, below) != 0)
            return -1;
    if (!sync->options.is_deleting)
        return refuse(sync, sync->to, there,
                      "is a directory on one side only; --delete replaces it");
    while (item > there)
        if (remove_now(sync, --item) != 0)
            return -1;
    return 0;
}

static int add_file(struct pass *pass, struct item *item)
{
    struct sync *sync = pass->sync;

    if (sync->import != NULL)
        return add_job(pass, item);
    if (item->there != NULL && !sync->options.is_verifying &&
        sync_looks_same(sync, &item->entry, &item->there->entry)) {
        sync_count(sync, SYNC_UNCHANGED, &item->entry);
        item->state = ITEM_DONE;
        return 0;
    }
    progress_more(&sync->progress, item->entry.size);
    return add_job(pass, item);
}

/* Does a symbolic link lead out of its tree, by its text alone? */
static bool is_outward(const struct repo_entry *link)
{
    const char *name = link->text;
    int depth = 0;

    for (const char *c = link->key; *c != '\0'; c++)
        depth += *c == '/';
    for (size_t len; depth >= 0 && *name != '\0';
         name += len + (name[len] == '/')) {
        len = strcspn(name, "/");
        if (len > 2 || strspn(name, ".") < len)
            depth++;
        else if (len == 2)
            depth--;
    }
    return depth < 0 || *link->text == '/';
}

static int make_over(struct sync *sync, const struct item *item)
{
    int rc = sync_origin_hold(sync, sync->session, sync->to, item->there);

    if (rc == 0) {
        rc = sync->to->ops->make(sync->to, &item->entry);
        sync_origin_drop(sync->session, item->there);
    }
    return rc;
}

/* Anything but a file. */
static int make(struct sync *sync, struct item *item)
{
    const struct repo_entry *entry = &item->entry;
    bool is_flat = sync->to->ops->is_flat,
         is_link = entry->type == REPO_SYMLINK;
    bool is_there = item->there != NULL &&
                    item->there->entry.type == entry->type &&
                    strcmp(item->there->entry.text, entry->text) == 0;

    if (is_link && sync->import != NULL && item->there != NULL &&
        item->there->entry.type == REPO_FILE) {
        if (check_deletable(sync, item->there) != 0)
            return -1;
        if (!sync->options.is_deleting)
            return refuse(sync, sync->to, item,
                          "is a symbolic link in the repository; "
                          "--delete replaces it");
    }
    if (entry->type == REPO_SPECIAL || (is_link && is_flat)) {
        repo_fail(sync->from, 0, entry->key, "skipped: %s",
                  is_link ? "S3 has no symbolic links" : "not a regular file");
        print_error(sync, sync->from);
        sync_count(sync, SYNC_SKIPPED, entry);
    } else if (!is_there && !is_flat && !sync->options.is_dry &&
               make_over(sync, item) != 0) {
        return sync_fail(sync, sync->to);
    } else if (is_link) {
        sync_count(sync, is_there ? SYNC_UNCHANGED : SYNC_COPIED, entry);
        sync->counts.outward_links += is_outward(entry);
    }
    item->state = ITEM_DONE;
    return 0;
}

/* Bad names and conflicts are left to the controlling host's last pass. */
static bool is_of_share(const struct sync *sync, const struct item *item)
{
    const char *key = item->entry.key;

    return item->entry.type == REPO_FILE && repo_key_is_valid(key) &&
           crc32c(0, key, strlen(key)) % 65521 % sync->options.shares ==
               sync->options.share &&
           (item->there == NULL || item->there->entry.type == REPO_FILE);
}

/* @param is_second  S3 has a directory of this name too. */
static int visit(struct pass *pass, struct item *item, bool is_second)
{
    struct item *there = inventory_find(&pass->there, item->entry.key);
    bool is_directory = item->entry.type == REPO_DIRECTORY;
    struct sync *sync = pass->sync;

    item->there = there;
    if (there != NULL && !(is_directory && sync->to->ops->is_flat))
        there->state = ITEM_DONE;
    if (repo_is_temporary(item->entry.key))
        item->state = ITEM_DONE;
    if (item->state != ITEM_DUE || (pass->is_outline && !is_directory))
        return 0;
    if (sync->options.shares > 0)
        return !is_second && is_of_share(sync, item) ? add_file(pass, item) : 0;
    if (!repo_key_is_valid(item->entry.key))
        return refuse(sync, sync->from, item,
                      "a key with an empty name, . or .. cannot become a file");
    if (is_second && !is_directory)
        return refuse(sync, sync->from, item,
                      "is an object and a prefix; only the prefix is copied");
    if (there != NULL && !sync->to->ops->is_flat &&
        item->entry.type != REPO_SPECIAL &&
        is_directory != (there->entry.type == REPO_DIRECTORY)) {
        item->there = NULL;
        if (make_room(pass, there) != 0)
            return -1;
    }
    return item->entry.type == REPO_FILE ? add_file(pass, item)
                                         : make(sync, item);
}

/* Mark what --delete has to leave alone, and remove what killed runs left. */
static void sweep(struct pass *pass)
{
    struct sync *sync = pass->sync;

    for (size_t i = 0; i < pass->there.count; i++) {
        struct item *item = &pass->there.items[i];

        if (repo_is_temporary(item->entry.key) ||
            !repo_key_is_valid(item->entry.key) ||
            (sync->to->ops->is_flat && item->entry.type == REPO_DIRECTORY))
            item->state = ITEM_DONE;
        if (!sync->options.is_dry && sync->options.shares == 0 &&
            !sync->to->ops->is_flat && repo_is_abandoned(&item->entry))
            sync->to->ops->remove(sync->to, &item->entry);
    }
}

/* Mark what an import did not make, and the directories above it. */
static int spare(struct pass *pass)
{
    const char *kept = ""; /* the next item that stays */

    for (size_t i = pass->there.count; i-- > 0;) {
        struct item *item = &pass->there.items[i];
        size_t len = strlen(item->entry.key);
        int may = item->state == ITEM_DUE ? may_delete(pass->sync, item) : 0;

        if (may < 0 || tool_interrupted())
            return -1;
        if (may == 0 ||
            (strncmp(kept, item->entry.key, len) == 0 && kept[len] == '/')) {
            item->state = ITEM_DONE;
            kept = item->entry.key;
        }
    }
    return 0;
}

static int delete_rest(struct pass *pass)
{
    struct item *items = pass->there.items;
    int rc = pass->sync->import != NULL ? spare(pass) : 0;

    pass->trade = sync_trade(pass->sync, true);
    for (size_t i = 0; rc == 0 && i < pass->there.count; i++)
        if (items[i].state == ITEM_DUE && items[i].entry.type != REPO_DIRECTORY)
            rc = add_job(pass, &items[i]);
    rc |= end_jobs(pass);
    for (size_t i = pass->there.count; rc == 0 && i-- > 0;)
        if (items[i].state == ITEM_DUE && items[i].entry.type == REPO_DIRECTORY)
            rc = remove_now(pass->sync, &items[i]);
    return rc;
}

static int list_destination(struct pass *pass)
{
    struct repo_entry top = {.key = "", .type = REPO_DIRECTORY, .mode = 0777};
    struct sync *sync = pass->sync;
    struct repo *to = sync->to;
    int rc = inventory_read(to, &pass->there);

    if (rc == -ENOENT && (to->ops->is_flat || sync->options.is_dry))
        return 0;
    /* A host that does not see the directory must not make one of its own. */
    if (rc == -ENOENT && sync->options.shares == 0) {
        if (!sync->from->ops->is_flat &&
            sync->from->ops->stat(sync->from, &top) != 0)
            return sync_fail(sync, sync->from);
        rc = to->ops->make(to, &top);
    }
    return rc == 0 ? 0 : sync_fail(sync, to);
}

static int run(struct sync *sync, struct inventory *source, bool is_outline)
{
    struct pass pass = {.sync = sync,
                        .trade = sync_trade(sync, false),
                        .is_outline = is_outline};
    bool is_whole = !is_outline && sync->options.shares == 0;
    int rc = 0;

    sync->failures_in_a_row = 0;
    if (list_destination(&pass) != 0)
        return -1;
    sync->origins = (struct sync_origins){.there = &pass.there,
                                          .lock = PTHREAD_MUTEX_INITIALIZER};
    sweep(&pass);
    for (size_t i = 0; i < source->count && !sync_is_stopped(sync); i++) {
        struct item *item = &source->items[i];

        is_whole = is_whole && item->state != ITEM_WAITING;
        if (visit(&pass, item,
                  i > 0 && strcmp(item[-1].entry.key, item->entry.key) == 0) ==
            0)
            continue;
        rc = -1;
        if (item->entry.type == REPO_DIRECTORY)
            i = (size_t)(inventory_behind(source, item) - source->items) - 1;
    }
    if (end_jobs(&pass) != 0 || sync_is_stopped(sync))
        rc = -1;
    if (rc == 0 && is_whole && sync->options.is_deleting)
        rc = delete_rest(&pass);
    free(sync->origins.files);
    sync->origins = (struct sync_origins){.there = NULL};
    inventory_fini(&pass.there);
    return rc;
}

/* What is not listed must not count as deleted. */
static void pass_over(void *ctx, const struct repo *repo, const char *key)
{
    struct sync *sync = ctx;

    print_error(sync, repo);
    sync->counts.failed++;
    if (sync->options.is_deleting)
        tool_error("--delete", "nothing is deleted in this run");
    sync->options.is_deleting = false;
}

int sync_list(struct sync *sync, struct inventory *source_out)
{
    if (sync->import != NULL) {
        sync->from->pass_over = pass_over;
        sync->from->pass_over_ctx = sync;
    }
    return inventory_read(sync->from, source_out) == 0
               ? 0
               : sync_fail(sync, sync->from);
}

int sync_pass(struct sync *sync, struct inventory *source)
{
    return run(sync, source, false);
}

int sync_once(struct sync *sync, bool is_outline)
{
    struct inventory source = {.count = 0};
    int rc = sync_list(sync, &source);

    if (rc == 0)
        rc = run(sync, &source, is_outline);
    inventory_fini(&source);
    return sync->import != NULL && sync->counts.failed > 0 ? -1 : rc;
}
