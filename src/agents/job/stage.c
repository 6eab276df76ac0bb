/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Brings the paths of `capstan run` into the cluster.
 *
 *  1. On a shared cluster, tie each path to its repository. Empty an --out that keeps
 *     its path, if the last job has exported all of it: people may have changed the
 *     directory since.
 *  2. Make the names of earlier outputs, and start their watchers. Outputs come first,
 *     so that a wrong one is refused before a long copy. A shared cluster gets the
 *     bytes too, since its files must stay readable when the job's movers have ended.
 *  3. Refuse inputs that cannot fit, by a dry run. A warm cache would hide the room.
 *  4. Make the names of the imports, and copy the inputs.
 *
 * Possible failure modes are: those of `capstan sync` and `import`, which say so.
 */
#include "agents/job/run.h"

#include <ftw.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <capstan/inode.h>
#include <capstan/namespace.h>

#include "agents/mover/eviction.h"
#include "console/progress.h"
#include "admin/deploy/exports.h"

#define OWNER_XATTR "user.capstan.run"
#define EXPORTED_XATTR "user.capstan.exported"
#define WORDS_MAX (RUN_PATTERNS_MAX + 24)
#define TREE_FDS 16

struct words {
    const char *all[WORDS_MAX];
    size_t count;
};

static void add(struct words *words, const char *word)
{
    words->all[words->count++] = word;
}

/* Begin a command for a path, up to its own options. */
static struct words begin(const struct run *run, const struct run_path *path,
                          const char *command)
{
    struct words words = {{"capstan", command, "--root", run->root}, 4};

    for (unsigned i = 0; i < path->npattern_words; i++)
        add(&words, path->pattern_words[i]);
    /* In a view, a link leads where it does without Capstan, also into an --out. */
    if (!path->is_output &&
        (path->typed == NULL || !run_has_view(run) || run->copies_links))
        add(&words, "--copy-links");
    if (!path->is_output && run->is_anonymous)
        add(&words, "--anonymous");
    return words;
}

/* A guest's nodes copy, and not the cluster's hosts. */
static void add_hosts(struct words *words, const struct run *run)
{
    if (!run_is_guest(run))
        add(words, "--all-hosts");
    if (!run_is_guest(run) || run->hosts == NULL)
        return;
    add(words, "--hosts");
    add(words, run->hosts);
    if (run->agent == NULL)
        return;
    add(words, "--agent");
    add(words, run->agent);
}

static int sync_path(const struct run *run, unsigned index, bool is_export)
{
    const struct run_path *path = &run->paths[index];
    struct words words = begin(run, path, "sync");
    bool is_on_demand = path->is_output && !run_is_guest(run);
    char report[PATH_MAX];

    if (path->is_output && path->repository[0] == '/' &&
        access(path->repository, W_OK) != 0 && errno != ENOENT)
        return tool_fail(path->repository, "cannot export to it: %m");
    run_report_file(run, index, is_export, report);
    if (is_on_demand)
        add(&words, "--on-demand");
    if (is_export && run->keeps_cache)
        add(&words, "--keep-cache");
    if (!is_on_demand || is_export)
        add_hosts(&words, run);
    add(&words, "--progress");
    add(&words, "--report");
    add(&words, report);
    if (path->is_output)
        add(&words, is_export ? "--watch" : "--if-exists");
    /* A killed attempt may have left newer results in a shared cluster. */
    if (path->is_output && !is_export && run_is_guest(run))
        add(&words, "--update");
    if (is_export && (run->is_deleting || path->typed != NULL))
        add(&words, "--delete");
    add(&words, is_export ? path->inside : path->repository);
    add(&words, is_export ? path->repository : path->inside);
    return run_command(words.all);
}

/* A job whose `capstan run` has been killed goes on, which is easy to miss. */
static void warn_of_orphan(const char *root, const void *repository)
{
    struct stat st;
    struct job job;

    if (lstat(root, &st) == 0 && S_ISDIR(st.st_mode) &&
        st.st_uid == geteuid() && job_read(root, &job) &&
        (job.flags & JOB_RUN) && job_is_led_here(&job) &&
        !job_has_owner(&job) && exports_has_watcher(root, repository))
        tool_error("warning",
                   "an earlier job has lost its `capstan run`, but still "
                   "exports to %s. This job lacks the results that are yet to "
                   "come. To get them, stop this job, and start it again once "
                   "the earlier program has ended and %s is gone",
                   (const char *)repository, root);
}

static int import_path(const struct run *run, const struct run_path *path)
{
    struct words words = begin(run, path, "import");

    add(&words, "--no-mover");
    /* A shared cluster may still have files that have left the directory. */
    if (run_is_guest(run))
        add(&words, "--delete");
    add(&words, path->repository);
    add(&words, tool_remote(path->inside));
    return run_command(words.all);
}

/*
 * Paths of a shared cluster.
 */

static int make_directories(struct capstan_session *session, const char *whole)
{
    char path[PATH_MAX], *end = path;
    int rc = 0;

    tool_path(path, "%s/", whole);
    while ((rc == 0 || rc == -EEXIST) && (end = strchr(end + 1, '/')) != NULL) {
        *end = '\0';
        if (capstan_stat(session, path, &(struct capstan_stat){0}) != 0)
            rc = capstan_mkdir(session, path, 0777);
        *end = '/';
    }
    return rc == -EEXIST ? 0 : rc;
}

static int refuse_own_path(struct capstan_session *session,
                           const struct run_path *path)
{
    return tool_fail(path->typed,
                     "cannot have its own path in this cluster (%s). Give "
                     "each directory as DIR=/PATH, with a PATH where you may "
                     "write in the cluster, and let the program use "
                     "capstan:/PATH",
                     capstan_session_error(session));
}

/* Jobs that gave one path to different repositories would mix their files. */
static int claim(struct capstan_session *session, const struct run_path *path)
{
    const char *inside = tool_remote(path->inside);
    char owner[CAPSTAN_XATTR_MAX + 1] = "";
    size_t length;
    uint64_t ino;
    int rc = make_directories(session, inside);

    if (rc == 0)
        rc = capstan_resolve(session, inside, 0, &ino);
    if (rc == -EACCES && path->typed != NULL)
        return refuse_own_path(session, path);
    if (rc != 0)
        return tool_session_fail(session, inside);
    if (capstan_xattr_get(session, ino, OWNER_XATTR, owner, CAPSTAN_XATTR_MAX,
                          &length) != 0)
        rc = capstan_xattr_set(session, ino, OWNER_XATTR, path->repository,
                               strlen(path->repository), CAPSTAN_XATTR_CREATE);
    if (rc == -EEXIST)
        rc = capstan_xattr_get(session, ino, OWNER_XATTR, owner,
                               CAPSTAN_XATTR_MAX, &length);
    if (rc != 0)
        return tool_session_fail(session, inside);
    if (*owner == '\0' || strcmp(owner, path->repository) == 0)
        return 0;
    return tool_fail(
        inside,
        "an earlier run on this cluster has used it for %s; choose "
        "another path for %s, or remove it by `capstan rm -r`",
        owner, path->repository);
}

static int check_parent(struct capstan_session *session,
                        const struct run_path *path)
{
    char parent[PATH_MAX];

    tool_path(parent, "%s", tool_remote(path->inside));
    strrchr(parent, '/')[1] = '\0';
    return make_directories(session, parent) == -EACCES ||
                   capstan_access(session, parent, W_OK) == -EACCES
               ? refuse_own_path(session, path)
               : 0;
}

/* An import's directory is claimed once it exists: `import` chooses its width. */
static int claim_all(const struct run *run, int fd)
{
    struct capstan_session *session;
    int rc = run_session_open(run, &session);

    for (const struct run_path *path = run->paths;
         rc == 0 && path < run->paths + run->npaths; path++)
        if (path->is_output ||
            (path->is_import && capstan_stat(session, tool_remote(path->inside),
                                             &(struct capstan_stat){0}) == 0))
            rc = claim(session, path);
        else if (path->is_import && path->typed != NULL)
            rc = check_parent(session, path);
    capstan_session_close(&session);
    return run_child_answer(fd, &rc, sizeof(rc));
}

static int claim_paths(const struct run *run)
{
    int rc = 0;

    if (run_is_guest(run) && run_child_ask(run, claim_all, &rc, sizeof(rc)))
        return -1;
    return rc;
}

static bool is_own_output(const struct run_path *path)
{
    return path->typed != NULL && path->is_output;
}

/* The mark goes with the top directory, so the next job finishes an interrupted removal. */
static int remove_exported(const struct run *run, int fd)
{
    struct capstan_session *session;
    int rc = run_session_open(run, &session);

    for (unsigned i = 0; rc == 0 && i < run->npaths; i++) {
        const char *inside = tool_remote(run->paths[i].inside);
        size_t length;
        uint64_t ino;
        char byte;

        if (is_own_output(&run->paths[i]) &&
            capstan_resolve(session, inside, 0, &ino) == 0 &&
            capstan_xattr_get(session, ino, EXPORTED_XATTR, &byte, 1,
                              &length) == 0)
            rc = run_command(PROCESS_WORDS("capstan", "rm", "-r", "--root",
                                           run->root, inside));
    }
    capstan_session_close(&session);
    return run_child_answer(fd, &rc, sizeof(rc));
}

static int mark_exported(const struct run *run, int fd)
{
    struct capstan_session *session;
    int rc = run_session_open(run, &session);
    uint64_t ino;

    for (unsigned i = 0; rc == 0 && i < run->npaths; i++) {
        const char *inside = tool_remote(run->paths[i].inside);

        if (is_own_output(&run->paths[i]) &&
            (capstan_resolve(session, inside, 0, &ino) != 0 ||
             capstan_xattr_set(session, ino, EXPORTED_XATTR, "1", 1, 0) != 0))
            rc = tool_session_fail(session, inside);
    }
    capstan_session_close(&session);
    return run_child_answer(fd, &rc, sizeof(rc));
}

/* Have a child do its work for the own outputs of a guest. @return 0 or -1. */
static int for_own_outputs(const struct run *run, run_child_fn *work)
{
    int rc = 0;

    for (unsigned i = 0; run_is_guest(run) && i < run->npaths; i++)
        if (is_own_output(&run->paths[i]))
            return run_child_ask(run, work, &rc, sizeof(rc)) == 0 ? rc : -1;
    return 0;
}

void run_stage_mark_exported(const struct run *run)
{
    for_own_outputs(run, mark_exported);
}

/*
 * Room for the inputs.
 */

static bool is_copied_input(const struct run_path *path)
{
    return !path->is_output && !path->is_import;
}

static int tell_room(const struct run *run, int fd)
{
    struct capstan_session *session;
    uint64_t bytes = UINT64_MAX;

    if (run_session_open(run, &session) != 0)
        return -1;
    if (eviction_free_bytes(session, &bytes) == 0 && run->copies > 1)
        bytes /= run->copies;
    capstan_session_close(&session);
    return run_child_answer(fd, &bytes, sizeof(bytes));
}

static uint64_t allocated_bytes; /* nftw(3) passes no context */

static int add_blocks(const char *path, const struct stat *st, int type,
                      struct FTW *place)
{
    (void)path;
    (void)place;
    allocated_bytes += type == FTW_F ? (uint64_t)st->st_blocks * 512 : 0;
    return program_pending_signal();
}

/* Holes stay holes, so a directory needs no more than it has allocated. */
static uint64_t without_holes(const struct run_path *path, uint64_t bytes)
{
    allocated_bytes = 0;
    return path->repository[0] == '/' &&
                   nftw(path->repository, add_blocks, TREE_FDS, 0) == 0 &&
                   allocated_bytes < bytes
               ? allocated_bytes
               : bytes;
}

static int measure(const struct run *run, const struct run_path *path,
                   uint64_t *bytes_out)
{
    struct words words = begin(run, path, "sync");
    struct run_traffic traffic;
    char report[PATH_MAX];
    int rc;

    tool_path(report, "%s/" JOB_REPORT "dry", run->root);
    add(&words, "--dry-run");
    add(&words, "--report");
    add(&words, report);
    add(&words, path->repository);
    add(&words, path->inside);
    rc = run_command(words.all);
    run_traffic_read(report, &traffic);
    unlink(report);
    *bytes_out = traffic.bytes;
    return rc;
}

static int check_room(const struct run *run)
{
    uint64_t room = 0, sizes[RUN_PATHS_MAX] = {0}, total = 0, least = 0;
    unsigned largest = 0;

    for (unsigned i = 0; i < run->npaths; i++) {
        if (is_copied_input(&run->paths[i]) &&
            measure(run, &run->paths[i], &sizes[i]) != 0)
            return -1;
        total += sizes[i];
        largest = sizes[i] > sizes[largest] ? i : largest;
    }
    if (total > 0 && run_child_ask(run, tell_room, &room, sizeof(room)) != 0)
        return -1;
    for (unsigned i = 0; total > room && i < run->npaths; i++)
        least += sizes[i] > 0 ? without_holes(&run->paths[i], sizes[i]) : 0;
    if (least <= room)
        return 0;
    return tool_fail(
        run->paths[largest].repository,
        "--in would copy %s%s, but the cluster has room for %s. Use --import "
        "instead, which fetches files as they are read, and evicts them; or %s",
        SIZE_TEXT(total), total > sizes[largest] ? " with the others" : "",
        SIZE_TEXT(room),
        run_is_guest(run) ? "free space there"
                          : "take more nodes, or a larger --scratch");
}

/* As with `sync`, the path in the cluster is always a directory. */
static void tell_place(const struct run_path *path)
{
    const char *inside = tool_remote(path->inside);
    struct stat st;

    if (strcmp(inside, "/") != 0 && stat(path->repository, &st) == 0 &&
        S_ISREG(st.st_mode))
        tool_error(path->repository,
                   "is one file, and the path of --in is a directory, so the "
                   "program finds it at %s/%s",
                   inside, basename(path->repository));
}

int run_stage_outputs(struct run *run)
{
    struct run_path *paths = run->paths;
    int rc = for_own_outputs(run, remove_exported) == 0 ? claim_paths(run) : -1;

    for (unsigned i = 0; rc == 0 && i < run->npaths; i++) {
        if (!paths[i].is_output)
            continue;
        job_roots_visit(run->root, warn_of_orphan, paths[i].repository);
        if ((rc = sync_path(run, i, false)) == 0 && !run_is_guest(run))
            rc = run_name_output(&paths[i]);
        if (rc == 0 && (rc = run_cache_reuse(run, &paths[i])) == 0)
            rc = sync_path(run, i, true);
    }
    return rc;
}

int run_stage_inputs(struct run *run)
{
    const struct run_path *paths = run->paths;
    int rc = run->is_warm ? 0 : check_room(run);

    for (unsigned i = 0; rc == 0 && i < run->npaths; i++)
        if (paths[i].is_import && (rc = import_path(run, &paths[i])) == 0 &&
            (rc = run_cache_reuse(run, &paths[i])) == 0)
            rc = claim_paths(run);
    if (rc == 0)
        rc = run_cache_close(run);
    for (unsigned i = 0; rc == 0 && i < run->npaths; i++)
        if (is_copied_input(&paths[i])) {
            tell_place(&paths[i]);
            rc = sync_path(run, i, false);
        }
    return rc;
}
