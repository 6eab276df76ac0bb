/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An object has a file's bytes without its holes, or those of several files of up
 * to 512 KiB. Its ID is a random u64 in hexadecimal, and XX its low byte.
 *
 * A run's NAME is its start in UTC, a hash of the cluster's id and the time of
 * its creation, and a hash of the trees. Its marker's name has a hash of the
 * host's name, and the process. N is above that of all runs that this one found.
 * A run without a number is later than all that have one, and gets one from the
 * next run. A run without a head is unfinished.
 */
#include "repository/backup/repository.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/random.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "base/summed.h"
#include "transfer/copy/copy.h"
#include "repository/tier/origin.h"

#define README "capstan-backup.txt"
#define TEXT_MAX (64u << 20)
#define HEAD_NUMBERS(X)                                                        \
    X(cluster)                                                                 \
    X(parts)                                                                   \
    X(files)                                                                   \
    X(bytes)                                                                   \
    X(changing)                                                                \
    X(failed)

/* The words of a head, by enum capstan_quota_kind. */
static const char *const quota_words[] = {"quota", "group_quota",
                                          "directory_quota"};

static const char readme[] =
    "This is a repository of `capstan backup`. Its option --list shows the "
    "runs,\nand --restore brings one back. Capstan's disk-format.md describes "
    "the files.\n";

static struct fs *open_below(struct backup *backup, const char *below)
{
    char name[PATH_MAX], error[FS_ERROR_MAX];
    struct fs *repo;

    tool_path(name, "%s%s", backup->options.repository, below);
    if ((repo = origin_open(name, &backup->options.how, error)) == NULL)
        backup_stop(backup, "%s", error);
    return repo;
}

struct fs *repository_open(struct backup *backup)
{
    return open_below(backup, "");
}

static int make_directories(struct fs *repo, const char *key)
{
    char directory[REPOSITORY_KEY_MAX];
    int rc = 0;

    for (const char *end = key;
         rc == 0 && !repo->ops->is_flat && (end = strchr(end + 1, '/'));) {
        snprintf(directory, sizeof(directory), "%.*s", (int)(end - key), key);
        rc = repo->ops->make(
            repo, &(struct fs_entry){.key = directory, .type = FS_DIRECTORY});
    }
    return rc;
}

int repository_put(struct fs *repo, const char *key, const void *bytes,
                   size_t length)
{
    struct copier copier = {.to = repo,
                            .is_forced = strcmp(key, REPOSITORY_USAGE) == 0};
    struct copy copy = {.from = {.key = key,
                                 .type = FS_FILE,
                                 .mode = 0600,
                                 .size = length,
                                 .mtime_ns = (int64_t)clock_wall(clock_real())},
                        .to = key,
                        .bytes = bytes};
    int rc = make_directories(repo, key);

    return rc == 0 ? copy_file(&copier, &copy) : rc;
}

static int refuse_any(void *ctx, const struct fs_entry *entry)
{
    const struct fs *repo = ctx;

    if (strcmp(entry->key, "lost+found") == 0 || fs_is_temporary(entry->key))
        return repo->ops->is_flat ? 0 : FS_SKIP;
    return -ENOTEMPTY;
}

/* Create the repository in an empty or missing place. Its parent directory must
 * exist, so that a mistyped path mostly fails. */
static int create(struct backup *backup)
{
    struct fs *repo = backup->repo;
    int rc = repo->ops->list(repo, refuse_any, repo);

    if (rc == -ENOENT && !repo->ops->is_flat && mkdir(repo->top, 0700) != 0 &&
        errno != EEXIST)
        return fs_fail(repo, -errno, "", "%s", strerror(errno));
    if (rc == 0 || rc == -ENOENT)
        rc = repository_put(repo, README, readme, strlen(readme));
    if (rc == 0)
        tool_error(repo->top, "is a new repository");
    if (rc != -ENOTEMPTY && rc != -EEXIST)
        return rc;
    /* Another run may have been quicker. */
    if (repo->ops->stat(repo, &(struct fs_entry){.key = README}) == 0)
        return 0;
    return fs_fail(repo, rc, "",
                   "has other files, and no " README
                   "; name an empty directory or prefix");
}

int repository_enter(struct backup *backup, bool may_create)
{
    struct fs *repo = backup->repo;
    int rc = repo->ops->stat(repo, &(struct fs_entry){.key = README});

    if (rc == -ENOENT && may_create)
        rc = create(backup);
    else if (rc == -ENOENT)
        fs_fail(repo, rc, "", "is no repository of backups: it has no " README);
    return backup_check(backup, repo, rc);
}

struct lister {
    struct fs *repo;
    bool is_sweeping;
    int (*take)(void *ctx, const struct fs_entry *entry);
    void *ctx;
};

static int list_entry(void *ctx, const struct fs_entry *entry)
{
    struct lister *lister = ctx;

    if (lister->is_sweeping && fs_is_abandoned(entry))
        return lister->repo->ops->remove(lister->repo, entry);
    return lister->take(lister->ctx, entry) == 0 ? 0
                                                 : fs_fail_memory(lister->repo);
}

static int list_below(struct backup *backup, const char *below,
                      struct lister lister)
{
    int rc;

    if ((lister.repo = open_below(backup, below)) == NULL)
        return -ECANCELED;
    rc = lister.repo->ops->list(lister.repo, list_entry, &lister);
    rc = backup_check(backup, lister.repo, rc == -ENOENT ? 0 : rc);
    fs_close(lister.repo);
    return rc;
}

/*
 * Objects.
 */

void object_key(uint64_t object, char *key)
{
    snprintf(key, REPOSITORY_KEY_MAX, "objects/%02x/%" PRIx64,
             (unsigned)(object & 255), object);
}

int object_begin(struct fs *repo, uint64_t *object_out, char *key)
{
    if (getrandom(object_out, sizeof(*object_out), 0) < 0)
        return fs_fail(repo, -errno, "", "getrandom: %s", strerror(errno));
    *object_out += *object_out == 0;
    object_key(*object_out, key);
    return make_directories(repo, key);
}

static int take_object(void *objects, const struct fs_entry *entry)
{
    uint64_t object = strtoull(basename(entry->key), NULL, 16);
    char key[REPOSITORY_KEY_MAX];

    object_key(object, key);
    return entry->type == FS_FILE && object != 0 &&
                   strcmp(strchr(key, '/') + 1, entry->key) == 0
               ? hashmap_put(objects, object, entry->size + 1)
               : 0;
}

int objects_list(struct backup *backup, bool is_sweeping,
                 struct hashmap *objects)
{
    return list_below(backup, "/objects",
                      (struct lister){NULL, is_sweeping, take_object, objects});
}

bool objects_have(const struct hashmap *objects, const struct entry *entry)
{
    uint64_t end = entry->offset + entry->stat.size;

    if (entry->object == 0)
        return true;
    for (const char *at = entry->text; (at = strchr(at, '+')) != NULL; at++)
        end -= strtoull(at + 1, NULL, 10);
    return hashmap_get(objects, entry->object) > end;
}

/*
 * Runs.
 */

static int take_run(void *ctx, const struct fs_entry *entry)
{
    const char *key = entry->key, *file;
    struct runs *runs = ctx;
    size_t at = runs->count;
    struct backup_run *run;

    if (strcspn(key, "/") != RUN_NAME_LEN || key[RUN_TIME_LEN - 1] != 'Z')
        return 0;
    while (at > 0 && strncmp(runs->list[at - 1].name, key, RUN_NAME_LEN) != 0)
        at--;
    if (at == 0) {
        if (mem_reserve(&runs->list, &runs->room, runs->count + 1,
                        sizeof(*run)))
            return -ENOMEM;
        runs->list[runs->count] = (struct backup_run){.is_finished = false};
        memcpy(runs->list[runs->count].name, key, RUN_NAME_LEN);
        at = ++runs->count;
    }
    run = &runs->list[at - 1];
    file = basename(key);
    if (entry->type != FS_FILE)
        return 0;
    if (strncmp(file, RUN_NUMBER, strlen(RUN_NUMBER)) == 0) {
        uint64_t number = strtoull(file + strlen(RUN_NUMBER), NULL, 10);

        if (run->number == 0 || number < run->number)
            run->number = number;
        return 0;
    }
    run->is_finished |= strcmp(file, RUN_HEAD) == 0;
    if (strncmp(file, RUN_MARKER, strlen(RUN_MARKER)) == 0)
        snprintf(run->marker, sizeof(run->marker), "%s", file);
    if (strlen(file) < 8 && strtoull(file, NULL, 10) > run->last_part)
        run->last_part = strtoull(file, NULL, 10);
    if (entry->mtime_ns > run->written_ns)
        run->written_ns = entry->mtime_ns;
    return 0;
}

int runs_list(struct backup *backup, bool is_sweeping, struct runs *runs)
{
    int rc = list_below(backup, "/runs",
                        (struct lister){NULL, is_sweeping, take_run, runs});

    runs_sort(runs);
    return rc;
}

static void forget_head(struct backup_run *run)
{
    free(run->head.trees);
    free(run->head.quotas);
    free(run->head_text);
    run->head = (struct run_head){.parts = 0};
    run->head_text = NULL;
}

void runs_fini(struct runs *runs)
{
    for (size_t i = 0; i < runs->count; i++)
        forget_head(&runs->list[i]);
    free(runs->list);
}

bool run_is_same_cluster(const char *a, const char *b)
{
    return strncmp(a + RUN_TIME_LEN, b + RUN_TIME_LEN, 17) == 0;
}

bool run_is_same_series(const char *a, const char *b)
{
    return strcmp(a + RUN_TIME_LEN, b + RUN_TIME_LEN) == 0;
}

void run_key(const char *run, const char *file, uint64_t number, char *key)
{
    if (file != NULL)
        snprintf(key, REPOSITORY_KEY_MAX, "runs/%.60s/%.100s", run, file);
    else
        snprintf(key, REPOSITORY_KEY_MAX, "runs/%.60s/%" PRIu64, run, number);
}

/*
 * The parts and the head of a manifest: lines, and a last one with their sum.
 */

int run_put_part(struct fs *repo, const char *run, uint64_t number, char *text,
                 size_t length)
{
    char key[REPOSITORY_KEY_MAX];

    run_key(run, NULL, number, key);
    length += (size_t)snprintf(text + length, RUN_SPARE, SUMMED_END,
                               REPOSITORY_END, crc32c(0, text, length));
    return repository_put(repo, key, text, length);
}

int run_put_head(struct fs *repo, const char *run, const struct run_head *head)
{
    char key[REPOSITORY_KEY_MAX], field[3 * PATH_MAX + 2], *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    int rc;

    if (out == NULL)
        return fs_fail_memory(repo);
#define X(name) fprintf(out, #name "\t%" PRIu64 "\t\n", head->name);
    HEAD_NUMBERS(X)
#undef X
    for (size_t i = 0; i < head->ntrees; i++) {
        field_put(field, head->trees[i], strlen(head->trees[i]));
        fprintf(out, "tree\t%s\n", field);
    }
    for (size_t i = 0; i < head->nquotas; i++)
        fprintf(out, "%s\t%" PRIu64 " %" PRIu64 " %" PRIu64 "\t\n",
                quota_words[head->quotas[i].kind], head->quotas[i].id,
                head->quotas[i].limit[0], head->quotas[i].limit[1]);
    if (summed_close(out, &text, &size, REPOSITORY_END) == NULL)
        return fs_fail_memory(repo);
    run_key(run, RUN_HEAD, 0, key);
    rc = repository_put(repo, key, text, size);
    free(text);
    return rc;
}

static int damaged(struct fs *repo, const char *key)
{
    return fs_fail(repo, -EBADMSG, key, "is damaged, or of a later release");
}

int repository_get_text(struct fs *repo, const char *key, char **text_out)
{
    struct fs_entry entry = {.key = key};
    int rc = repo->ops->stat(repo, &entry);

    *text_out = NULL;
    if (rc == 0 && entry.size > TEXT_MAX)
        return damaged(repo, key);
    if (rc != 0 || (rc = fs_read_all(repo, &entry, text_out)) != 0)
        return rc;
    return summed_check(*text_out, entry.size, REPOSITORY_END)
               ? 0
               : damaged(repo, key);
}

/* Parse a line of the head; unknown ones are ignored. */
static void take_head_line(struct run_head *head, char *line)
{
    const char *word = field_take(&line, NULL);
    char *value = word != NULL ? field_take(&line, NULL) : NULL;

    if (value == NULL)
        return;
#define X(name)                                                                \
    if (strcmp(word, #name) == 0)                                              \
        head->name = strtoull(value, NULL, 10);
    HEAD_NUMBERS(X)
#undef X
    if (strcmp(word, "tree") == 0)
        head->trees[head->ntrees++] = value;
    for (unsigned kind = 0; kind <= CAPSTAN_QUOTA_PROJECT; kind++)
        if (strcmp(word, quota_words[kind]) == 0) {
            struct capstan_quota *quota = &head->quotas[head->nquotas++];

            quota->kind = kind;
            quota->id = strtoull(value, &value, 10);
            quota->limit[0] = strtoull(value, &value, 10);
            quota->limit[1] = strtoull(value, &value, 10);
        }
}

int run_read_head(struct fs *repo, struct backup_run *run)
{
    struct run_head *head = &run->head;
    char key[REPOSITORY_KEY_MAX], *rest;
    size_t lines = 1;
    int rc;

    forget_head(run);
    run_key(run->name, RUN_HEAD, 0, key);
    if ((rc = repository_get_text(repo, key, &run->head_text)) != 0)
        return rc;
    for (rest = run->head_text; *rest != '\0'; rest++)
        lines += *rest == '\n';
    head->trees = mem_calloc(lines, sizeof(*head->trees));
    head->quotas = mem_calloc(lines, sizeof(*head->quotas));
    if (head->trees == NULL || head->quotas == NULL)
        return fs_fail_memory(repo);
    for (rest = run->head_text; rest != NULL;)
        take_head_line(head, strsep(&rest, "\n"));
    return head->parts > 0 && head->ntrees > 0 ? 0 : damaged(repo, key);
}

static int read_part(struct fs *repo, const char *key, struct spool *spool,
                     run_entry_fn *take, void *ctx)
{
    uint64_t start = spool != NULL ? spool->size : 0;
    char *text, *end;
    int rc = repository_get_text(repo, key, &text);

    if (rc == 0 && spool != NULL &&
        (rc = spool_append(spool, text, strlen(text))) != 0)
        fs_fail(repo, rc, key, "cannot be kept in %.200s ($TMPDIR): %s",
                spool_directory(), strerror(-rc));
    for (char *line = text; rc == 0 && (end = strchr(line, '\n')) != NULL;
         line = end + 1) {
        size_t length = (size_t)(end - line) + 1;
        struct entry entry;

        *end = '\0';
        if (length >= ENTRY_LINE_MAX || !entry_decode(line, &entry))
            rc = damaged(repo, key);
        else if ((rc = take(ctx, &entry,
                            SPOOL_POSITION(start + (uint64_t)(line - text),
                                           length))) == -ENOMEM)
            fs_fail_memory(repo);
    }
    free(text);
    return rc;
}

int run_read(struct fs *repo, struct backup_run *run, struct spool *spool,
             run_entry_fn *take, void *ctx)
{
    int rc = run->is_finished ? run_read_head(repo, run) : 0;
    uint64_t parts = run->is_finished ? run->head.parts : run->last_part;
    char key[REPOSITORY_KEY_MAX];

    for (uint64_t number = 1; rc == 0 && number <= parts; number++) {
        run_key(run->name, NULL, number, key);
        rc = read_part(repo, key, spool, take, ctx);
    }
    return rc;
}
