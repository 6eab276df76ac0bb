/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The walk of a copy. A directory is made with all its owner's rights, so that
 * it can be filled, and gets the mode and times it shall have when all files
 * are there: such directories are remembered, and settled last to first.
 *
 * Possible failures: a directory that is copied into itself would never end, so
 * that is refused. A clone or a followed link may still lead into the copy: the
 * walk does not enter what it made.
 *
 * A clone is filled by paths that begin at its top directory. So no session
 * takes a lease on that directory's name, which its rename would wait for.
 */
#include "tools/trees/tree.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "fs/file.h"
#include "fs/walk.h"
#include "tools/trees/copy_jobs.h"

struct unsettled {
    char *path;
    struct capstan_stat stat;
};

/* Where an operand was copied to; kept only while sources are merged. */
struct destination {
    uint64_t source_ino;
    int64_t source_ctime_ns; /* tells the file systems of this machine apart */
    bool is_directory;
    const char *path; /* behind this struct */
};

struct tree {
    const struct tree_options *wish;
    struct capstan_session *session;
    struct side from;
    struct side to;
    struct progress progress;
    struct copy_jobs jobs;
    struct origin_index origins;
    struct origin_guard guard;
    void *destinations; /* for tsearch(3) */
    struct unsettled *unsettled;
    size_t count, room;
    uint64_t made; /* the topmost directory of this copy; 0: none yet */
    const char *from_top, *to_top; /* of tree_copy() */
    uint64_t outward_links;
    bool is_in_new; /* this copy has made the directory that it fills now */
    bool is_failed;
};

/* Say the failure of a call. @return 0 or -1. */
static int check(struct tree *tree, const struct side *side, const char *path,
                 int rc)
{
    if (rc == 0)
        return 0;
    if (rc == -ETIMEDOUT && tree->wish->is_linked)
        tree->jobs.is_timed_out = true;
    tree->is_failed = true;
    return side_fail(side, path, rc);
}

static bool is_within(const struct tree *tree)
{
    return tree->wish->is_from_remote && tree->wish->is_to_remote;
}

int tree_open(const struct tree_options *wish, struct tree **tree_out)
{
    struct tree *tree = calloc(1, sizeof(*tree));
    int rc = TOOL_FAILED;

    if (tree == NULL) {
        tool_error("copy", "%s", strerror(ENOMEM));
        return TOOL_FAILED;
    }
    tree->wish = wish;
    if (wish->is_from_remote || wish->is_to_remote)
        rc = tool_session_open(&wish->place, &tree->session);
    if (rc != TOOL_OK)
        goto err_tree;
    tree->from.session = wish->is_from_remote ? tree->session : NULL;
    tree->to.session = wish->is_to_remote ? tree->session : NULL;
    tree->origins = ORIGIN_INDEX_INIT;
    tree->guard.session = tree->session;
    if (!wish->is_to_remote || origins_may_be_in_cluster())
        tree->guard.index = &tree->origins;
    if (wish->is_linked)
        progress_start_count(&tree->progress, "linked");
    else
        progress_start(&tree->progress, 0);
    tree->jobs = (struct copy_jobs){.opts = wish,
                                    .progress = &tree->progress,
                                    .origins = tree->guard.index};
    if (copy_jobs_start(&tree->jobs, tree->session) != 0)
        goto err_session;
    *tree_out = tree;
    return TOOL_OK;

err_session:
    rc = TOOL_FAILED;
    capstan_session_close(&tree->session);
err_tree:
    free(tree);
    return rc;
}

int tree_look(struct tree *tree, const char *to, bool *is_directory_out)
{
    struct capstan_stat stat_buf;
    int rc = side_stat(&tree->to, to, true, &stat_buf);

    if (rc != 0 && rc != -ENOENT && rc != -ENOTDIR)
        return check(tree, &tree->to, to, rc);
    *is_directory_out = rc == 0 && stat_buf.type == CAPSTAN_DIRECTORY;
    return 0;
}

static void remember(struct tree *tree, const char *path,
                     const struct capstan_stat *stat_buf)
{
    struct unsettled next = {NULL, *stat_buf};

    if (mem_reserve(&tree->unsettled, &tree->room, tree->count + 1,
                    sizeof(next)) == 0 &&
        (next.path = strdup(path)) != NULL)
        tree->unsettled[tree->count++] = next;
    else
        check(tree, &tree->to, path, -ENOMEM);
}

/* The directory is meant, also if its name is a symbolic link. */
static void remember_existing(struct tree *tree, const char *path,
                              const struct capstan_stat *stat_buf)
{
    char *itself = listing_join(path, ".");

    if (itself != NULL)
        remember(tree, itself, stat_buf);
    else
        tree->is_failed = true;
    free(itself);
}

static void settle(struct tree *tree)
{
    while (tree->count > 0) {
        struct unsettled *last = &tree->unsettled[--tree->count];
        int rc = 0;

        if (tree->wish->is_read_only)
            last->stat.mode &= ~0222u;
        if (!tree->jobs.is_timed_out)
            rc = tree->wish->is_kept
                     ? side_set(&tree->to, last->path, &last->stat)
                     : side_chmod(&tree->to, last->path, last->stat.mode);
        check(tree, &tree->to, last->path, rc);
        free(last->path);
    }
    free(tree->unsettled);
}

static int make_link(struct tree *tree, const char *text, const char *to)
{
    struct output out;
    int rc = side_symlink(&tree->to, text, to);

    if (rc != -EEXIST)
        return check(tree, &tree->to, to, rc);
    rc = output_symlink(&out, &tree->to, to, text);
    rc = check(tree, &tree->to, to, rc == 0 ? output_publish(&out, 0) : rc);
    output_discard(&out);
    return rc;
}

static const char *key_of(const struct tree *tree, const struct walk_entry *entry)
{
    const char *key = entry->path + strlen(tree->from_top);

    return key + (*key == '/');
}

/* @return owned, or NULL. */
static char *destination_of(const struct tree *tree, const struct walk_entry *entry)
{
    return entry->depth > 0 ? listing_join(tree->to_top, key_of(tree, entry))
                            : strdup(tree->to_top);
}

/* What is no file and no directory is made anew. What is in its way goes, as
 * with cp; mostly there is nothing. */
static int make_anew(struct tree *tree, const struct walk_entry *entry,
                     const char *to)
{
    char text[PATH_MAX];
    int rc;

    if (!tree->wish->is_linked &&
        origins_hold_path(&tree->guard, &tree->to, to, NULL) != 0)
        return -1;
    if (entry->stat->type == CAPSTAN_SYMLINK) {
        rc = check(tree, &tree->from, entry->path,
                   side_readlink(&tree->from, entry->path, text, sizeof(text)));
        if (rc == 0)
            rc = make_link(tree, text, to);
        tree->outward_links += rc == 0 && entry->depth > 0 &&
                               walk_link_leaves(key_of(tree, entry), text);
    } else {
        if (!tree->wish->is_linked)
            side_unlink(&tree->to, to);
        rc = check(tree, &tree->to, to, side_mknod(&tree->to, to, entry->stat));
    }
    origins_drop(&tree->guard);
    if (rc == 0 && tree->wish->is_kept)
        rc = check(tree, &tree->to, to, side_set(&tree->to, to, entry->stat));
    return rc;
}

static int make(struct tree *tree, const struct walk_entry *entry, const char *to)
{
    const struct capstan_stat *stat_buf = entry->stat;
    uint32_t mode = stat_buf->mode & 01777;
    bool is_kept = tree->wish->is_kept;
    int rc = side_mkdir(&tree->to, to, is_kept ? 0700 : mode | 0700, entry->count);
    bool is_new = rc == 0, is_first = is_within(tree) && tree->made == 0;
    bool is_limited = is_new && !is_kept && (mode & 0700) != 0700;
    struct capstan_stat made = {.type = CAPSTAN_DIRECTORY};

    if (rc == -EEXIST || (rc == 0 && (is_first || is_limited)))
        rc = side_stat(&tree->to, to, true, &made);
    if (check(tree, &tree->to, to, rc) != 0)
        return -1;
    if (made.type != CAPSTAN_DIRECTORY) {
        tool_error(to, "%s", strerror(EEXIST));
        return -1;
    }
    tree->is_in_new = is_new;
    if (!is_new) /* of what a killed command has left */
        file_sweep(&tree->to, to);
    if (is_first)
        tree->made = made.ino;
    if (is_first && tree->wish->is_linked) {
        tree->to_top = ".";
        tree->jobs.top = made.ino;
        capstan_session_set_directory(tree->session, made.ino);
    }
    made.mode &= ~(0700 & ~mode); /* the rights that the source does not have */
    if (is_limited || (is_new && is_kept))
        remember(tree, to, is_kept ? stat_buf : &made);
    else if (is_kept && !tree->wish->is_careful && !tree->wish->is_linked)
        remember_existing(tree, to, stat_buf);
    return 0;
}

static int add_file(struct tree *tree, const struct walk_entry *entry,
                    const char *to)
{
    enum capstan_type type = entry->stat->type;
    struct capstan_stat there;

    if (tree->wish->is_careful && side_stat(&tree->to, to, false, &there) == 0)
        return 0;
    /* An operand that is a pipe or a device is read, as cp does without -r. */
    if (type == CAPSTAN_SYMLINK ||
        (type != CAPSTAN_FILE && tree->wish->is_recursive))
        return make_anew(tree, entry, to);
    if (type == CAPSTAN_FILE && !tree->wish->is_linked)
        progress_more(&tree->progress, entry->stat->size);
    copy_jobs_add(&tree->jobs, entry->path, to, entry->stat,
                  entry->depth > 0 && tree->is_in_new);
    return 0;
}

/* A listing may lack attributes; a file that is linked needs none. */
static int copy_entry(struct tree *tree, struct walk_entry entry)
{
    struct capstan_stat whole;
    char *to;
    int rc;

    if (entry.is_partial &&
        !(entry.stat->type == CAPSTAN_FILE && tree->wish->is_linked)) {
        if (check(tree, &tree->from, entry.path,
                  side_stat(&tree->from, entry.path, false, &whole)) != 0)
            return -1;
        entry.stat = &whole;
    }
    to = destination_of(tree, &entry);
    rc = to == NULL                              ? -1
         : entry.stat->type == CAPSTAN_DIRECTORY ? make(tree, &entry, to)
                                                 : add_file(tree, &entry, to);
    free(to);
    tree->is_failed |= rc != 0;
    return rc;
}

static int by_path(const void *a, const void *b)
{
    return strcmp(((const struct destination *)a)->path,
                  ((const struct destination *)b)->path);
}

/* @param own  its path is copied. @return that copy, the earlier entry that went
 * there (then *is_first_out is false), or NULL without memory. */
static const struct destination *claim(struct tree *tree,
                                       const struct destination *own,
                                       bool *is_first_out)
{
    size_t size = strlen(own->path) + 1;
    struct destination *kept = malloc(sizeof(*kept) + size), **found;

    if (kept == NULL)
        return NULL;
    *kept = *own;
    kept->path = memcpy(kept + 1, own->path, size);
    found = tsearch(kept, &tree->destinations, by_path);
    *is_first_out = found != NULL && *found == kept;
    if (!*is_first_out)
        free(kept);
    return found != NULL ? *found : NULL;
}

/* As with cp(1), directories of one name merge, and no other operand takes the
 * name of an earlier one. @return false: the operand is left out. */
static bool may_merge(struct tree *tree, const struct walk_entry *entry,
                      const char *to)
{
    const struct capstan_stat *st = entry->stat;
    const struct destination own = {st->ino, tree->from.session ? 0 : st->ctime_ns,
                                    st->type == CAPSTAN_DIRECTORY, to};
    bool is_first;
    const struct destination *earlier = claim(tree, &own, &is_first);

    if (earlier == NULL)
        return check(tree, &tree->to, to, -ENOMEM) == 0;
    if (is_first)
        return true;
    if (earlier->source_ino == own.source_ino &&
        earlier->source_ctime_ns == own.source_ctime_ns) {
        tool_error(entry->path, "is named more than once");
        return false;
    }
    if (earlier->is_directory && own.is_directory)
        return true;
    if (!tree->wish->is_careful) {
        tool_error(entry->path, "will not overwrite just-created %s", to);
        tree->is_failed = true;
    }
    return false;
}

static bool is_left_out(struct tree *tree, const struct walk_entry *entry)
{
    char *to;
    bool is_out;

    if (!tree->wish->is_merging || entry->depth > 0 ||
        (entry->stat->type == CAPSTAN_DIRECTORY && !tree->wish->is_recursive))
        return false;
    copy_jobs_wait(&tree->jobs); /* within merged directories the later file wins */
    to = destination_of(tree, entry);
    is_out = to == NULL || !may_merge(tree, entry, to);
    tree->is_failed |= to == NULL;
    free(to);
    return is_out;
}

static int on_found(void *ctx, const struct walk_entry *entry)
{
    struct tree *tree = ctx;

    if (is_left_out(tree, entry))
        return -1;
    if (entry->stat->type != CAPSTAN_DIRECTORY)
        return copy_entry(tree, *entry);
    if (!tree->wish->is_recursive)
        tool_error(entry->path, "is a directory; -r copies it");
    else if (entry->depth == 0 || !is_within(tree) ||
             entry->stat->ino != tree->made)
        return 0;
    else if (tree->wish->is_linked)
        return -1;
    else
        tool_error(entry->path, "is what this copy makes");
    tree->is_failed = true;
    return -1;
}

static int on_enter(void *ctx, const struct walk_entry *entry)
{
    return copy_entry(ctx, *entry);
}

static void on_failure(void *ctx, const char *path, int code)
{
    struct tree *tree = ctx;

    check(tree, &tree->from, path, code);
}

static bool is_timed_out(void *ctx)
{
    return ((const struct tree *)ctx)->jobs.is_timed_out;
}

static bool is_stream(const struct side *side, const char *path)
{
    return side->session == NULL && strcmp(path, "-") == 0;
}

static void tell_of_links(const struct tree *tree)
{
    tool_error(tree->from_top, "%" PRIu64 " symbolic links point outside it%s",
               tree->outward_links,
               tree->wish->is_linked
                   ? "; what they point to is no part of the version, and may "
                     "change"
                   : ", and what they point to is not copied; -L copies it");
}

/* Is `to` this directory, or does it lie below it? */
static bool is_inside(const struct side *side, const char *to, uint64_t directory)
{
    size_t length = strnlen(to, PATH_MAX - 1);
    struct capstan_stat st;
    char path[PATH_MAX];
    uint64_t below = 0;

    tool_path(path, "%s", to);
    if (side_stat(side, path, true, &st) == -ENOENT) {
        while (length > 0 && to[length - 1] == '/')
            path[--length] = '\0';
        length = (size_t)(basename(path) - path);
        path[length] = '\0';
    } else {
        length += (size_t)snprintf(path + length, PATH_MAX - length, "/");
    }
    while (length + sizeof("../") < PATH_MAX &&
           side_stat(side, length > 0 ? path : "/", true, &st) == 0 &&
           st.ino != below) {
        if (st.ino == directory)
            return true;
        below = st.ino;
        length += (size_t)snprintf(path + length, PATH_MAX - length, "../");
    }
    return false;
}

void tree_copy(struct tree *tree, const char *from, const char *to)
{
    const struct tree_options *wish = tree->wish;
    const struct walk walk = {.session = tree->from.session,
                              .depth_max = UINT_MAX,
                              .skips_sizes = wish->is_linked,
                              .is_following = wish->is_followed,
                              .is_sorted = true,
                              .found = on_found,
                              .enter = on_enter,
                              .failed = on_failure,
                              .is_stopped = is_timed_out,
                              .ctx = tree};
    struct capstan_stat stat_buf = {.type = CAPSTAN_FILE, .mode = 0666};

    tree->made = tree->outward_links = 0;
    tree->from_top = from;
    tree->to_top = to;
    if (!is_stream(&tree->from, from) &&
        check(tree, &tree->from, from,
              side_stat(&tree->from, from,
                        wish->is_followed || !wish->is_recursive, &stat_buf)) != 0)
        return;
    if (stat_buf.type == CAPSTAN_DIRECTORY && wish->is_recursive &&
        is_within(tree) && !wish->is_linked &&
        is_inside(&tree->to, to, stat_buf.ino)) {
        tool_error(from, "cannot be copied into itself, %s", to);
        tree->is_failed = true;
        return;
    }
    if (is_stream(&tree->to, to))
        copy_jobs_add(&tree->jobs, from, to, &stat_buf, false);
    else if (walk_from(&walk, from, &stat_buf) != 0)
        tree->is_failed = true;
    if (tree->outward_links > 0)
        tell_of_links(tree);
}

int tree_close(struct tree **tree_p)
{
    struct tree *tree = *tree_p;
    int rc;

    if (copy_jobs_end(&tree->jobs) != 0 || tool_interrupted())
        tree->is_failed = true;
    settle(tree);
    progress_stop(&tree->progress);
    rc = tree->jobs.is_timed_out ? -ETIMEDOUT : tree->is_failed ? -1 : 0;
    tdestroy(tree->destinations, free);
    origin_index_fini(&tree->origins);
    capstan_session_close(&tree->session);
    free(tree);
    *tree_p = NULL;
    return rc;
}
