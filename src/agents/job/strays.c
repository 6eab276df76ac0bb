/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A stray is a file that a job with an --out has left outside every --out, --in and
 * /tmp. It may be a result under a mistyped path, so the job keeps its cluster, and
 * a rescue saves the strays before it purges.
 *
 * ROOT/job.paths has the program's start time and then the places, each with a letter
 * before it and a NUL behind. Below an --import, a stray is a file without an origin.
 * It also names the repositories of the --outs, from which a rescue may have to fetch.
 *
 * Possible failure modes are: a part of the cluster cannot be listed. That counts as
 * a stray, since it may hide one.
 */
#include "agents/job/run.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/deploy/deploy.h"
#include "agents/job/supervise.h"
#include "base/clock.h"
#include "base/format.h"
#include "console/tool.h"
#include "transfer/copy/copy.h"
#include "transfer/fs/directory.h"
#include "transfer/fs/walk.h"

enum : char { ALLOWED = 'a', IMPORTED = 'i', REPOSITORY = 'r' };

constexpr uint64_t COUNT_NS = 3 * NS_PER_SEC;  /* from the first stray on */
constexpr int64_t SKEW_NS = 3600 * NS_PER_SEC; /* between the nodes' clocks */
constexpr size_t PLACES_MAX = (2 * RUN_PATHS_MAX + 2) * (PATH_MAX + 2);

struct search {
    char *places;
    size_t length;
    int64_t start_ns;
    struct capstan_session *session; /* NULL: the cluster was not searched */
    struct run_files found;
    uint64_t deadline_ns; /* 0: none yet */
    struct copier copier; /* of a rescue */
};

/* One file that is copied to / is not to exempt the whole cluster. */
static void write_place(FILE *file, const struct run_path *path)
{
    const char *inside = tool_remote(path->inside);
    struct stat st;
    bool is_one = strcmp(inside, "/") == 0 && !path->is_output &&
                  stat(path->repository, &st) == 0 && S_ISREG(st.st_mode);

    fprintf(file, "%c%s%s%c", path->is_import ? IMPORTED : ALLOWED, inside,
            is_one ? basename(path->repository) : "", 0);
    if (path->is_output)
        fprintf(file, "%c%s%c", REPOSITORY, path->origin, 0);
}

int run_strays_prepare(const struct run *run)
{
    char name[PATH_MAX];
    FILE *file;

    if (run_is_guest(run) || !run_has_outputs(run))
        return 0;
    tool_path(name, "%s/" JOB_PATHS, run->root);
    if ((file = fopen(name, "we")) == NULL)
        return tool_fail(name, "%m");
    fprintf(file, "%" PRId64 "%c%c/tmp%c", run->start_ns, 0, ALLOWED, 0);
    for (unsigned i = 0; i < run->npaths; i++)
        write_place(file, &run->paths[i]);
    return (ferror(file) | fclose(file)) == 0 ? 0 : tool_fail(name, "%m");
}

/* Read the places. @return 1; 0 if the job may leave files anywhere; or -1. */
static int read_places(const char *root, struct search *search)
{
    char name[PATH_MAX];
    FILE *file;
    int rc;

    tool_path(name, "%s/" JOB_PATHS, root);
    if ((file = fopen(name, "re")) == NULL)
        return errno == ENOENT ? 0 : tool_fail(name, "%m");
    if ((search->places = calloc(1, PLACES_MAX + 1)) != NULL) {
        search->length = fread(search->places, 1, PLACES_MAX, file);
        search->start_ns = strtoll(search->places, NULL, 10);
    }
    rc = search->places != NULL && !ferror(file) ? 1 : tool_fail(name, "%m");
    fclose(file);
    return rc;
}

static bool is_in(const struct search *search, char kind, const char *path)
{
    for (const char *place = search->places;
         place < search->places + search->length; place += strlen(place) + 1)
        if (*place == kind && run_is_within(path, place + 1))
            return true;
    return false;
}

/* True for a file below an --import that the program has written. An origin costs a
 * request, so files that are clearly older than the program are not asked for theirs. */
static bool is_added(const struct search *search, const struct capstan_stat *st)
{
    struct capstan_tier_stat tier;

    return st->type == CAPSTAN_FILE &&
           (st->ctime_ns >= search->start_ns ||
            st->mtime_ns >= search->start_ns - SKEW_NS) &&
           (capstan_tier_stat(search->session, st->ino, &tier) != 0 ||
            !tier.has_origin);
}

static bool is_stray(const struct search *search,
                     const struct walk_entry *entry)
{
    return !is_in(search, ALLOWED, entry->path) &&
           (entry->stat->type == CAPSTAN_DIRECTORY ||
            !is_in(search, IMPORTED, entry->path) ||
            is_added(search, entry->stat));
}

static int count(void *ctx, const struct walk_entry *entry)
{
    struct search *search = ctx;

    if (!is_stray(search, entry))
        return -1;
    if (entry->stat->type != CAPSTAN_FILE || fs_is_temporary(entry->path))
        return 0;
    run_files_add(&search->found, entry->path, entry->stat->size);
    if (search->deadline_ns == 0)
        search->deadline_ns = tool_now_ns() + COUNT_NS;
    return 0;
}

static bool has_counted_enough(void *ctx)
{
    struct search *search = ctx;

    return search->found.is_partial |=
           search->deadline_ns != 0 && tool_now_ns() > search->deadline_ns;
}

static int walk_cluster(struct search *search, walk_fn *found)
{
    const struct walk walk = {.session = search->session,
                              .depth_max = UINT_MAX,
                              .is_whole_needed = true,
                              .may_miss = true,
                              .found = found,
                              .is_stopped =
                                  found == count ? has_counted_enough : NULL,
                              .ctx = search};

    return walk_tree(&walk, "/");
}

static void find(const char *root, struct search *search)
{
    const struct tool_place place = {.root = root};
    int rc = read_places(root, search);

    if (rc < 0 ||
        (rc > 0 && (tool_session_open(&place, &search->session) != TOOL_OK ||
                    walk_cluster(search, count) != 0)))
        search->found.is_partial = true;
}

int run_strays_find(const struct run *run, int fd)
{
    struct search search = {.places = NULL};

    find(run->root, &search);
    capstan_session_close(&search.session);
    free(search.places);
    return run_child_answer(fd, &search.found, sizeof(search.found));
}

bool run_strays_hold(const char *root, const struct job *job)
{
    struct search search = {.places = NULL};

    find(root, &search);
    capstan_session_close(&search.session);
    free(search.places);
    if (!run_has_files(&search.found))
        return false;
    run_files_print(&search.found, "kept, although");
    job_export_hold(root, job);
    return true;
}

/*
 * Saving.
 */

static int make_parents(struct fs *to, const char *key)
{
    char above[PATH_MAX];
    int rc = 0;

    for (const char *end = key; rc == 0 && (end = strchr(end + 1, '/'));) {
        tool_path(above, "%.*s", (int)(end - key), key);
        rc = to->ops->make(to, &(struct fs_entry){.key = above,
                                                  .type = FS_DIRECTORY,
                                                  .mode = 0777});
    }
    return rc;
}

static int copy_stray(struct copier *copier, const struct walk_entry *entry)
{
    struct copy copy = {
        .from = directory_entry(entry->path + 1, entry->stat, false),
        .to = entry->path + 1};
    const struct side side = {copier->from->session};
    char target[PATH_MAX];
    int rc = make_parents(copier->failed = copier->to, copy.to);

    if (rc != 0 || copy.from.type == FS_FILE)
        return rc != 0 ? rc : copy_file(copier, &copy);
    if ((rc = side_readlink(&side, entry->path, target, sizeof(target))) != 0)
        return fs_fail(copier->failed = copier->from, rc, copy.to, "%s",
                       side_cause(&side, rc));
    copy.from.text = target;
    return copy_publish(copier, &copy);
}

/* Save a stray, or a symbolic link beside the strays. */
static int save(void *ctx, const struct walk_entry *entry)
{
    struct search *search = ctx;

    if (!is_stray(search, entry))
        return -1;
    if ((entry->stat->type != CAPSTAN_FILE &&
         entry->stat->type != CAPSTAN_SYMLINK) ||
        fs_is_temporary(entry->path))
        return 0;
    if (copy_stray(&search->copier, entry) == 0) {
        run_files_add(&search->found, entry->path, entry->stat->size);
    } else {
        tool_say("%s", search->copier.failed->error);
        search->found.is_partial = true;
    }
    return 0;
}

static int save_all(struct search *search, const char *directory)
{
    struct copier *copier = &search->copier;
    int rc = -1;

    search->found = (struct run_files){.files = 0};
    *copier =
        (struct copier){.from = directory_open(search->session, "/", NULL),
                        .to = directory_open(NULL, directory, NULL),
                        .is_forced = true};
    if (copier->from == NULL || copier->to == NULL)
        rc = tool_fail_memory("--rescue");
    else if (copier->to->ops->make(copier->to, &(struct fs_entry){.key = ""}) !=
             0)
        tool_say("%s", copier->to->error);
    else if (walk_cluster(search, save) == 0 && !search->found.is_partial)
        rc = 0;
    if (search->found.files > 0)
        tool_error(directory, "has %" PRIu64 " file%s that no --out holds",
                   search->found.files, search->found.files == 1 ? "" : "s");
    fs_close(copier->from);
    fs_close(copier->to);
    copier_fini(copier);
    return rc;
}

/* A file that the program has moved out of its --out may be absent. */
static void start_movers(const char *root, const struct search *search)
{
    for (const char *place = search->places;
         place < search->places + search->length; place += strlen(place) + 1)
        if (*place == REPOSITORY)
            supervise_command(PROCESS_WORDS("capstan", "mover", "--background",
                                            "--root", root, place + 1));
}

int run_strays_save(const char *root)
{
    struct search search = {.places = NULL};
    char directory[PATH_MAX];
    int rc;

    find(root, &search);
    start_movers(root, &search);
    if (!run_has_files(&search.found))
        rc = 0;
    else if (search.session == NULL ||
             deploy_root_spell(FORMATTED(RUN_SAVED "%s", basename(root)),
                               directory) != 0)
        rc = -1;
    else if (run_is_within(directory, root))
        rc = tool_fail(directory, "would be purged with the cluster; rescue "
                                  "from another directory");
    else
        rc = save_all(&search, directory);
    capstan_session_close(&search.session);
    free(search.places);
    return rc;
}
