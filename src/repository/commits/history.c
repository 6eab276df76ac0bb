/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/commits/history.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/mem.h"
#include "console/tool.h"
#include "transfer/copy/copy.h"
#include "transfer/fs/directory.h"

#define MANIFEST FS_COMMITS "/%010" PRIu64
#define INTENT FS_COMMITS "/%016" PRIx64 ".intent"
#define KEY_MAX 64
#define MANIFEST_MAX (4ull << 30) /* some 30 million names */
#define LOCK_TRIES 3000
#define LOCK_PAUSE_US 100000
#define LOAD_TRIES 5 /* another export may remove what was listed */

constexpr unsigned HISTORY =
    3; /* so many commits stay, and so many clean ones */

static void forget_intents(struct commits *commits)
{
    while (commits->intent_count > 0)
        commit_fini(&commits->intents[--commits->intent_count]);
}

void commits_fini(struct commits *commits)
{
    forget_intents(commits);
    commit_fini(&commits->last);
    free(commits->intents);
    free(commits->manifests.all);
    free(commits->kept.all);
    free(commits->removals.all);
}

int commit_numbers_add(struct commit_numbers *list, uint64_t number)
{
    if (mem_reserve(&list->all, &list->room, list->count + 1, sizeof(number)))
        return -ENOMEM;
    list->all[list->count++] = number;
    return 0;
}

bool commits_has_kept(const struct commits *commits, uint64_t id)
{
    return ARRAY_FIND(&id, commits->kept.all, commits->kept.count,
                      array_by_number) != NULL;
}

int commits_find_removed(const struct commits *commits, uint64_t number,
                         const struct commit_entry *entry, char *key,
                         struct fs_entry *found_out)
{
    int rc = -ENOENT;

    for (size_t i = 0;
         i < commits->removals.count && (rc == -ENOENT || rc == -ENOTDIR);
         i++) {
        if (commits->removals.all[i] <= number)
            continue;
        tool_path(key, COMMITS_REMOVED, commits->removals.all[i], entry->key);
        *found_out = (struct fs_entry){.key = key};
        rc = commits_stat(commits->repo, found_out);
    }
    return rc == 0 ? 1 : rc == -ENOENT || rc == -ENOTDIR ? 0 : rc;
}

uint64_t commits_before(const struct commits *commits, uint64_t number)
{
    for (size_t i = commits->manifests.count; i-- > 0;)
        if (commits->manifests.all[i] < number)
            return commits->manifests.all[i];
    return 0;
}

/*
 * Reading.
 */

static int read_manifest(struct fs *repo, const char *key,
                         struct commit *commit_out)
{
    struct fs_entry entry = {.key = key};
    const char *wrong;
    char *text;
    int rc = repo->ops->stat(repo, &entry);

    if (rc != 0)
        return rc;
    if (entry.type != FS_FILE || entry.size > MANIFEST_MAX)
        return fs_fail(repo, -EBADMSG, key, "is damaged: it is no manifest");
    if ((rc = fs_read_all(repo, &entry, &text)) != 0) {
        if (rc == -EACCES && !repo->ops->is_flat)
            return fs_fail(repo, rc, key,
                           "Permission denied; a manifest is as private as the "
                           "directories that it lists, so its owner must open "
                           "those and the manifest");
        return rc == -ESTALE ? -ENOENT : rc;
    }
    wrong = commit_decode(text, entry.size, commit_out);
    return wrong == NULL
               ? 0
               : fs_fail(repo, -EBADMSG, key, "is damaged: %s", wrong);
}

int commits_read(struct commits *commits, uint64_t number,
                 struct commit *commit_out)
{
    char key[KEY_MAX];
    int rc;

    snprintf(key, sizeof(key), MANIFEST, number);
    rc = read_manifest(commits->repo, key, commit_out);
    if (rc != 0 || commit_out->number == number)
        return rc;
    commit_fini(commit_out);
    return fs_fail(commits->repo, -EBADMSG, key,
                   "is damaged: it has another number");
}

struct lister {
    struct commits *commits;
    struct fs *records;
    struct commit_numbers writers;
};

static int take_removal(struct lister *lister, uint64_t number)
{
    struct commit_numbers *list = &lister->commits->removals;

    if ((list->count == 0 || list->all[list->count - 1] != number) &&
        commit_numbers_add(list, number) != 0)
        return fs_fail_memory(lister->records);
    return lister->records->ops->is_flat ? 0 : FS_SKIP;
}

static int take_name(void *ctx, const struct fs_entry *entry)
{
    struct lister *lister = ctx;
    const char *key = entry->key;
    size_t digits = strspn(key, "0123456789");
    int rc = 0;

    if (digits >= 10 && digits <= 18 && key[digits] == '\0')
        rc = commit_numbers_add(&lister->commits->manifests,
                                strtoull(key, NULL, 10));
    else if (strncmp(key, "kept/", 5) == 0 && entry->type == FS_FILE)
        rc = commit_numbers_add(&lister->commits->kept,
                                strtoull(key + 5, NULL, 16));
    else if (strncmp(key, "removed/", 8) == 0)
        return take_removal(lister, strtoull(key + 8, NULL, 10));
    else if (strlen(key) > 16 && strcmp(key + 16, ".intent") == 0)
        rc = commit_numbers_add(&lister->writers, strtoull(key, NULL, 16));
    else if (lister->records->ops->is_flat)
        return 0;
    else if (fs_is_abandoned(entry))
        lister->records->ops->remove(lister->records, entry);
    else if (strcmp(key, "aside") == 0)
        return FS_SKIP;
    return rc == 0 ? 0 : fs_fail_memory(lister->records);
}

static int list_records(struct lister *lister)
{
    struct fs *repo = lister->commits->repo;
    struct fs_entry top = {.key = FS_COMMITS};
    int rc = repo->ops->is_flat ? 0 : repo->ops->stat(repo, &top);

    if (rc == 0 && top.type != FS_DIRECTORY)
        return fs_fail(repo, -EBADMSG, FS_COMMITS, "is no directory");
    if (rc != 0)
        return rc == -ENOENT ? 0 : rc;
    lister->records = directory_open_below(repo, FS_COMMITS);
    if (lister->records == NULL)
        return fs_fail_memory(repo);
    lister->records->pass_over = fs_pass_over; /* kept files may be private */
    if ((rc = lister->records->ops->list(lister->records, take_name, lister))) {
        memcpy(repo->error, lister->records->error, sizeof(repo->error));
        repo->code = rc;
    }
    fs_close(lister->records);
    return rc == -ENOENT ? 0 : rc;
}

/* An intent that has gone, or is damaged, counts as none. */
static int read_intent(struct commits *commits, uint64_t writer)
{
    char key[KEY_MAX];
    int rc;

    if (mem_reserve(&commits->intents, &commits->intent_room,
                    commits->intent_count + 1, sizeof(*commits->intents)) != 0)
        return fs_fail_memory(commits->repo);
    snprintf(key, sizeof(key), INTENT, writer);
    rc = read_manifest(commits->repo, key,
                       &commits->intents[commits->intent_count]);
    commits->intent_count += rc == 0;
    return rc == -ENOENT || rc == -EBADMSG ? 0 : rc;
}

static int read_last(struct commits *commits)
{
    uint64_t number = commits->newest;
    int rc = 0;

    for (; number != 0; number = commits_before(commits, number)) {
        if (number == commits->last.number)
            return 0;
        commit_fini(&commits->last);
        if ((rc = commits_read(commits, number, &commits->last)) != -EBADMSG)
            return rc;
        if (commits->damage_said != commits->newest)
            tool_say("%s", commits->repo->error);
        if (commits_before(commits, number) != 0)
            commits->damage_said = commits->newest;
    }
    commit_fini(&commits->last);
    return rc == 0 ? 0
                   : fs_fail(commits->repo, rc, FS_COMMITS,
                             "no commit can be read; move this directory away "
                             "to use the plain files as they are");
}

static int load_once(struct commits *commits)
{
    struct commit_numbers *manifests = &commits->manifests;
    struct lister lister = {.commits = commits};
    int rc;

    manifests->count = commits->kept.count = commits->removals.count = 0;
    forget_intents(commits);
    rc = list_records(&lister);
    ARRAY_SORT(manifests->all, manifests->count, array_by_number);
    ARRAY_SORT(commits->kept.all, commits->kept.count, array_by_number);
    ARRAY_SORT(commits->removals.all, commits->removals.count, array_by_number);
    commits->newest = commits_before(commits, UINT64_MAX);
    for (size_t i = 0; rc == 0 && i < lister.writers.count; i++)
        rc = read_intent(commits, lister.writers.all[i]);
    free(lister.writers.all);
    return rc == 0 ? read_last(commits) : rc;
}

int commits_load(struct commits *commits)
{
    int rc = -ENOENT;

    for (unsigned i = 0; i < LOAD_TRIES && rc == -ENOENT; i++)
        rc = load_once(commits);
    return rc;
}

/*
 * Writing.
 */

static int write_manifest(struct fs *repo, const char *key,
                          const struct commit *commit, bool replaces,
                          struct commit *decoded_out)
{
    struct copier copier = {.to = repo, .is_forced = replaces};
    struct copy copy = {.from = {.key = key,
                                 .type = FS_FILE,
                                 .mode = 0666,
                                 .mtime_ns = commit->time_ns},
                        .to = key};
    size_t size = 0;
    char *text = commit_encode(commit, &size);
    int rc = text == NULL ? fs_fail_memory(repo)
             : repo->ops->is_flat
                 ? 0
                 : commits_make_directory(repo, FS_COMMITS, 0777);

    copy.bytes = text;
    copy.from.size = size;
    if (rc == 0 && !repo->ops->is_flat)
        copy.from.mode = commits_manifest_mode(repo, commit);
    if (rc == 0)
        rc = copy_file(&copier, &copy);
    copier_fini(&copier);
    if (rc != 0 || decoded_out == NULL)
        free(text);
    else if (commit_decode(text, size, decoded_out) != NULL)
        rc = fs_fail(repo, -EBADMSG, key, "cannot be read back");
    return rc;
}

static int open_intent(struct fs *repo, uint64_t writer)
{
    const int flags = O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;
    char path[PATH_MAX];
    int fd;

    if (repo->ops->is_flat)
        return -1;
    tool_path(path, "%s/" INTENT, repo->top, writer);
    return (fd = open(path, O_RDWR | flags)) >= 0
               ? fd
               : open(path, O_RDONLY | flags);
}

int commits_intend(struct commits *commits, const struct commit *intent,
                   int *lock_out)
{
    char key[KEY_MAX];
    int rc;

    snprintf(key, sizeof(key), INTENT, intent->writer);
    rc = write_manifest(commits->repo, key, intent, true, NULL);
    *lock_out = rc == 0 ? open_intent(commits->repo, intent->writer) : -1;
    if (*lock_out >= 0)
        flock(*lock_out, LOCK_EX | LOCK_NB);
    return rc;
}

bool commits_may_be_dead(struct commits *commits, uint64_t writer)
{
    int fd = open_intent(commits->repo, writer);
    bool lives =
        fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;

    if (fd >= 0)
        close(fd);
    return !lives;
}

bool commits_has_intent(const struct commits *commits, uint64_t writer)
{
    char key[KEY_MAX];

    snprintf(key, sizeof(key), INTENT, writer);
    return commits->repo->ops->stat(commits->repo,
                                    &(struct fs_entry){.key = key}) != -ENOENT;
}

void commits_withdraw(struct commits *commits, uint64_t writer)
{
    char key[KEY_MAX];

    snprintf(key, sizeof(key), INTENT, writer);
    fs_remove(commits->repo, key, FS_FILE);
}

static void mark_needed(const struct commits *commits,
                        const struct commit *commit, bool *is_needed)
{
    const struct commit_numbers *kept = &commits->kept;

    for (size_t i = 0; i < commit->names.count; i++) {
        const uint64_t *id = ARRAY_FIND(&commit->names.entries[i].id, kept->all,
                                        kept->count, array_by_number);

        if (id != NULL)
            is_needed[id - kept->all] = true;
    }
}

void commits_prune(struct commits *commits, uint64_t oldest)
{
    bool *is_needed = mem_calloc(commits->kept.count + 1, sizeof(bool));
    unsigned count = 1, clean = commit_kind_is_clean(commits->last.kind);
    uint64_t number = commits->last.number, since = commits->last.since;
    char key[KEY_MAX];
    int rc = is_needed != NULL ? 0 : -ENOMEM;

    if (rc == 0)
        mark_needed(commits, &commits->last, is_needed);
    while (rc == 0 && (number = commits_before(commits, number)) != 0) {
        struct commit commit = {.number = 0};

        if (number < since && number >= oldest && clean < HISTORY &&
            (rc = commits_read(commits, number, &commit)) == -EBADMSG)
            rc = 0;
        if (commit.number != 0 &&
            (count++ < HISTORY || commit_kind_is_clean(commit.kind))) {
            clean += commit_kind_is_clean(commit.kind);
            since = commit.since;
            mark_needed(commits, &commit, is_needed);
        } else if (rc == 0) {
            snprintf(key, sizeof(key), MANIFEST, number);
            fs_remove(commits->repo, key, FS_FILE);
        }
        commit_fini(&commit);
    }
    for (size_t i = 0; rc == 0 && i < commits->kept.count; i++) {
        snprintf(key, sizeof(key), COMMITS_KEPT, commits->kept.all[i]);
        if (!is_needed[i])
            fs_remove(commits->repo, key, FS_FILE);
    }
    free(is_needed);
}

static int finish(struct commits *commits, const struct commit *before)
{
    int rc = commits_apply(commits, before);

    if (rc == 0)
        commits_withdraw(commits, commits->last.writer);
    return rc;
}

int commits_write(struct commits *commits, const struct commit *commit)
{
    struct commit before = commits->last, written = {.number = 0};
    char key[KEY_MAX];
    int rc;

    snprintf(key, sizeof(key), MANIFEST, commit->number);
    if ((rc = write_manifest(commits->repo, key, commit, false, &written)) != 0)
        return rc;
    commits->last = written;
    commits->newest = written.number;
    if (written.kind != COMMIT_FOUND)
        rc = finish(commits, &before);
    if (rc == 0)
        commits_prune(commits, 0);
    commit_fini(&before);
    return rc;
}

bool commits_is_unfinished(const struct commits *commits)
{
    for (size_t i = 0; i < commits->intent_count; i++)
        if (commits->intents[i].writer == commits->last.writer &&
            commits->intents[i].number < commits->last.number)
            return true;
    return false;
}

/* Lock the intent of an unfinished commit. An export that lives finishes its commit
 * by itself, so that is awaited. @param fd_out  -1 if there is nothing to lock. */
static int lock_unfinished(struct commits *commits, int *fd_out)
{
    for (unsigned i = 0; i < LOCK_TRIES; i++) {
        int fd = open_intent(commits->repo, commits->last.writer), rc;
        bool is_free =
            fd < 0 || flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK;

        if (!is_free) {
            close(fd);
            usleep(LOCK_PAUSE_US);
        }
        *fd_out = is_free ? fd : -1;
        if ((rc = commits_load(commits)) != 0 || is_free ||
            !commits_is_unfinished(commits))
            return rc;
    }
    return fs_fail(commits->repo, -EBUSY, FS_COMMITS,
                   "another export does not finish its commit");
}

int commits_finish(struct commits *commits)
{
    struct commit before = {.number = 0};
    uint64_t number;
    int fd = -1, rc;

    if (!commits_is_unfinished(commits))
        return 0;
    if ((rc = lock_unfinished(commits, &fd)) == 0 &&
        commits_is_unfinished(commits)) {
        number = commits_before(commits, commits->last.number);
        rc = number != 0 ? commits_read(commits, number, &before) : 0;
        if (rc == 0 || rc == -EBADMSG || rc == -ENOENT)
            rc = finish(commits, &before);
        if (rc == 0 && (rc = commits_load(commits)) == 0)
            rc = 1;
    }
    if (fd >= 0)
        close(fd);
    commit_fini(&before);
    return rc;
}
