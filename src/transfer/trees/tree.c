/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The walk of a copy. A directory is made with all its owner's rights, so that
 * it can be filled, and gets the mode and times it shall have when all files
 * are there: such directories are remembered, and settled last to first.
 *
 * An interrupted copy settles none, so that the next command can fill them.
 *
 * Possible failures: a directory that is copied into itself would never end, so
 * that is refused, for operands and for followed links. A clone or a mount point
 * may still lead into the copy: the walk does not enter the copy's top.
 *
 * A clone is filled by paths that begin at its top directory. So no session
 * takes a lease on that directory's name, which its rename would wait for.
 */
#include "transfer/trees/tree.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <search.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "transfer/fs/file.h"
#include "transfer/fs/identity.h"
#include "transfer/fs/preserve.h"
#include "transfer/fs/walk.h"
#include "transfer/trees/copy_jobs.h"
#include "transfer/trees/hard_links.h"

#define COARSEST_NS 2000000000 /* the coarsest mtime of any file system */

struct unsettled {
    char *path;
    char *source;
    struct capstan_stat stat;
};

/* Where an operand was copied to; kept only while sources are merged. */
struct destination {
    uint64_t source_ino;
    uint64_t source_device;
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
    struct hard_links links;
    void *destinations; /* for tsearch(3) */
    struct destination *claimed; /* by this operand; NULL: none */
    struct unsettled *unsettled;
    size_t count, room;
    struct side_entry
        made; /* the topmost directory of this copy; ino 0: none yet */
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

int tree_open(const struct tree_options *wish, struct tree **tree_out)
{
    struct tree *tree = calloc(1, sizeof(*tree));
    int rc = TOOL_FAILED;

    if (tree == NULL)
        return tool_fail_command("copy", "%s", strerror(ENOMEM));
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

/* @param is_new  else `path` may be a symbolic link, and its directory is meant. */
static void remember(struct tree *tree, const struct walk_entry *source,
                     const char *path, bool is_new)
{
    struct unsettled next = {is_new ? strdup(path) : listing_join(path, "."),
                             strdup(source->path), *source->stat};

    if (next.path != NULL && next.source != NULL &&
        mem_reserve(&tree->unsettled, &tree->room, tree->count + 1,
                    sizeof(next)) == 0) {
        tree->unsettled[tree->count++] = next;
        return;
    }
    free(next.path);
    free(next.source);
    check(tree, &tree->to, path, -ENOMEM);
}

static int keep(const struct tree *tree, const char *from,
                const struct capstan_stat *stat_buf, const char *to)
{
    const struct preserve preserve = {.source = {tree->from, from, *stat_buf},
                                      .is_archive = tree->wish->is_archive};

    return preserve_path(&preserve, &tree->to, to);
}

static void settle(struct tree *tree)
{
    bool is_whole = !tool_interrupted();

    while (tree->count > 0) {
        struct unsettled *last = &tree->unsettled[--tree->count];
        int rc = 0;

        if (tree->wish->is_read_only)
            last->stat.mode &= ~0222u;
        if (is_whole && !tree->jobs.is_timed_out)
            rc = tree->wish->is_kept
                     ? keep(tree, last->source, &last->stat, last->path)
                     : side_chmod(&tree->to, last->path, last->stat.mode);
        check(tree, &tree->to, last->path, rc);
        free(last->path);
        free(last->source);
    }
}

static int make_link(struct tree *tree, const char *text, const char *to)
{
    struct output out = {.is_stream = false};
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

/* True if an entry's destination lies in a directory that was just made. */
static bool is_free(const struct tree *tree, const struct walk_entry *entry)
{
    return entry->depth > 0 && tree->is_in_new;
}

/* Refuse to replace an entry by itself, or a file by a symbolic link to it.
 * @return true, which is said. */
static bool is_onto_itself(const struct tree *tree,
                           const struct walk_entry *entry, const char *to)
{
    const struct side_entry source = {tree->from, entry->path, *entry->stat};
    struct side_entry there = {.side = tree->to, .path = to};
    bool is_link = source.stat.type == CAPSTAN_SYMLINK;

    if (side_stat(&tree->to, to, false, &there.stat) != 0)
        return false;
    if (!identity_is_same(&source, &there) &&
        (is_link == (there.stat.type == CAPSTAN_SYMLINK) ||
         !(is_link ? identity_link_leads_to(&tree->from, entry->path, &there)
                   : identity_leads_to(&tree->to, to, &source))))
        return false;
    tool_error(to, "is the file that was to be copied");
    return true;
}

/* As with cp -L, a FIFO or device then replaces no file, but only its like. */
static bool may_replace(const struct tree *tree, const struct walk_entry *entry,
                        const char *to)
{
    struct capstan_stat there;

    return !tree->wish->is_followed ||
           (side_stat(&tree->to, to, false, &there) == 0 &&
            there.type == entry->stat->type);
}

/* What is no file and no directory is made anew. What is in its way goes, as
 * with cp; mostly there is nothing. */
static int make_anew(struct tree *tree, const struct walk_entry *entry,
                     const char *to)
{
    char text[PATH_MAX];
    int rc;

    if (!tree->wish->is_linked && !is_free(tree, entry) &&
        is_onto_itself(tree, entry, to))
        return -1;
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
        if (!tree->wish->is_linked && may_replace(tree, entry, to))
            side_unlink(&tree->to, to);
        rc = check(tree, &tree->to, to, side_mknod(&tree->to, to, entry->stat));
    }
    origins_drop(&tree->guard);
    if (rc == 0 && tree->wish->is_kept)
        rc = check(tree, &tree->to, to,
                   keep(tree, entry->path, entry->stat, to));
    return rc;
}

static int make(struct tree *tree, const struct walk_entry *entry, const char *to)
{
    const struct capstan_stat *stat_buf = entry->stat;
    uint32_t mode = stat_buf->mode & 01777;
    bool is_kept = tree->wish->is_kept;
    int rc = side_mkdir(&tree->to, to, is_kept ? 0700 : mode | 0700, entry->count);
    bool is_new = rc == 0, is_first = entry->depth == 0;
    bool is_limited = is_new && !is_kept && (mode & 0700) != 0700;
    struct capstan_stat made = {.type = CAPSTAN_DIRECTORY};

    /* Only an operand is copied through a symbolic link. Below it, the link may
     * be an earlier copy of the source's, and lead anywhere. */
    if (rc == -EEXIST || (rc == 0 && (is_first || is_limited)))
        rc = side_stat(&tree->to, to, is_first, &made);
    if (check(tree, &tree->to, to, rc) != 0)
        return -1;
    if (made.type != CAPSTAN_DIRECTORY)
        return tool_fail(to, "%s, and is no directory", strerror(EEXIST));
    tree->is_in_new = is_new;
    if (!is_new) /* of what a killed command has left */
        file_sweep(&tree->to, to);
    if (is_first)
        tree->made.stat = made;
    if (is_first && tree->wish->is_linked) {
        tree->to_top = ".";
        tree->jobs.top = made.ino;
        capstan_session_set_directory(tree->session, made.ino);
    }
    made.mode &= ~(0700 & ~mode); /* the rights that the source does not have */
    if (is_limited)
        remember(tree, &(struct walk_entry){.path = entry->path, .stat = &made},
                 to, true);
    else if (is_kept && (is_new || !tree->wish->is_linked))
        remember(tree, entry, to, is_new);
    return 0;
}

/* Copy what is no directory. @param file  NULL unless it may get more names. */
static int copy_name(struct tree *tree, const struct walk_entry *entry,
                     const char *to, struct linked_file *file)
{
    const struct side_entry source = {tree->from, entry->path, *entry->stat};
    enum capstan_type type = source.stat.type;
    int rc;

    if (file != NULL && hard_links_begin(file, to) != 0)
        return check(tree, &tree->to, to, -ENOMEM);
    /* An operand that is a pipe or a device is read, as cp does without -r. */
    if (type == CAPSTAN_SYMLINK ||
        (type != CAPSTAN_FILE && tree->wish->is_recursive)) {
        rc = make_anew(tree, entry, to);
        if (file != NULL)
            file->is_copied = rc == 0;
        return rc;
    }
    if (type == CAPSTAN_FILE && !tree->wish->is_linked)
        progress_more(&tree->progress, source.stat.size);
    copy_jobs_add(&tree->jobs, &source, to, is_free(tree, entry),
                  file != NULL ? &file->is_copied : NULL);
    return 0;
}

/* Leave what -n has found. If an interrupted command has copied it, the file's
 * other names become links to it. */
static int leave(struct tree *tree, const struct walk_entry *entry,
                 const char *to, struct linked_file *file)
{
    if (file == NULL || file->copy != NULL ||
        !hard_links_is_copy(&tree->to, to, entry->stat, 0))
        return 0;
    if (hard_links_begin(file, to) != 0)
        return check(tree, &tree->to, to, -ENOMEM);
    file->is_copied = true;
    return 0;
}

static int add_file(struct tree *tree, const struct walk_entry *entry,
                    const char *to)
{
    const struct side_entry source = {tree->from, entry->path, *entry->stat};
    struct linked_file *file = NULL;
    struct capstan_stat there;

    if (tree->wish->is_archive &&
        (source.stat.nlink > 1 || tree->wish->is_followed) &&
        (file = hard_links_find(&tree->links, &source.stat)) == NULL)
        return check(tree, &tree->to, to, -ENOMEM);
    if (tree->wish->is_careful && side_stat(&tree->to, to, false, &there) == 0)
        return leave(tree, entry, to, file);
    if (file == NULL || file->copy == NULL)
        return copy_name(tree, entry, to, file);
    return check(tree, &tree->to, to,
                 hard_links_wait(&tree->links, file, &source, to));
}

/* Link a name to its file's copy. If that has failed, or a later operand has
 * replaced it, this name is copied instead. */
static int link_name(struct tree *tree, const struct waiting_name *name)
{
    const struct walk_entry entry = {.path = name->from, .stat = &name->stat};
    struct linked_file *file = name->file;
    int rc;

    if (!file->is_copied ||
        !hard_links_is_copy(&tree->to, file->copy, &name->stat, COARSEST_NS)) {
        rc = copy_name(tree, &entry, name->to, file);
        copy_jobs_wait(&tree->jobs);
        return rc;
    }
    if (is_onto_itself(tree, &entry, name->to) ||
        origins_hold_path(&tree->guard, &tree->to, name->to, NULL) != 0)
        return -1;
    rc = check(tree, &tree->to, name->to, hard_links_make(&tree->to, name));
    origins_drop(&tree->guard);
    return rc;
}

static void make_hard_links(struct tree *tree)
{
    if (tree->links.count > 0)
        copy_jobs_wait(&tree->jobs);
    for (size_t i = 0; i < tree->links.count && !tool_interrupted(); i++)
        tree->is_failed |= link_name(tree, &tree->links.waiting[i]) != 0;
    hard_links_clear(&tree->links);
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
    if (*is_first_out)
        tree->claimed = kept;
    else
        free(kept);
    return found != NULL ? *found : NULL;
}

/* As with cp(1), directories of one name merge, and no other operand takes the
 * name of an earlier one. @return false: the operand is left out. */
static bool may_merge(struct tree *tree, const struct walk_entry *entry,
                      const char *to)
{
    const struct capstan_stat *st = entry->stat;
    const struct destination own = {st->ino, st->rdev,
                                    st->type == CAPSTAN_DIRECTORY, to};
    bool is_first;
    const struct destination *earlier = claim(tree, &own, &is_first);

    if (earlier == NULL)
        return check(tree, &tree->to, to, -ENOMEM) == 0;
    if (is_first)
        return true;
    if (earlier->source_ino == own.source_ino &&
        earlier->source_device == own.source_device) {
        tool_error(entry->path, "is named more than once");
        return false;
    }
    if (earlier->is_directory && own.is_directory)
        return true;
    if (!tree->wish->is_careful || own.is_directory) {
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
    to = destination_of(tree, entry);
    is_out = to == NULL || !may_merge(tree, entry, to);
    tree->is_failed |= to == NULL;
    free(to);
    return is_out;
}

/* Refuse a directory that contains its own destination. Only an operand or a
 * symbolic link can be the first of these. @return true, which is said. */
static bool is_into_itself(const struct tree *tree,
                           const struct walk_entry *entry)
{
    const struct side_entry source = {tree->from, entry->path, *entry->stat};
    struct capstan_stat own;
    bool is_inside;
    char *to;

    if (entry->depth > 0 && (!entry->is_followed ||
                             side_stat(&tree->from, entry->path, false, &own) ||
                             own.type != CAPSTAN_SYMLINK))
        return false;
    to = destination_of(tree, entry);
    is_inside = to != NULL && identity_is_inside(&tree->to, to, &source);
    if (is_inside)
        tool_error(entry->path, "cannot be copied into itself, %s", to);
    free(to);
    return is_inside;
}

static int on_found(void *ctx, const struct walk_entry *entry)
{
    struct tree *tree = ctx;
    const struct side_entry source = {tree->from, entry->path, *entry->stat};
    bool is_made = identity_is_same(&source, &tree->made);

    if (is_left_out(tree, entry))
        return -1;
    if (entry->stat->type != CAPSTAN_DIRECTORY)
        return copy_entry(tree, *entry);
    if (tree->wish->is_linked)
        return is_made ? -1 : 0;
    if (!tree->wish->is_recursive)
        tool_error(entry->path, "is a directory; -r copies it");
    else if (is_made)
        tool_error(entry->path, "is what this copy makes");
    else if (!is_into_itself(tree, entry))
        return 0;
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

/* Finish an operand before the next, so that of merged files and directories the
 * later wins. An operand that has made nothing leaves its name to later ones. */
static void end_merged(struct tree *tree)
{
    tree->is_failed |= copy_jobs_wait(&tree->jobs) != 0;
    if (tree->is_failed && tree->claimed != NULL && tree->made.stat.ino == 0) {
        tdelete(tree->claimed, &tree->destinations, by_path);
        free(tree->claimed);
    }
    tree->claimed = NULL;
    settle(tree);
}

void tree_copy(struct tree *tree, const char *from, const char *to)
{
    const struct tree_options *wish = tree->wish;
    const struct walk walk = {.session = tree->from.session,
                              .depth_max = UINT_MAX,
                              .stats_subdirs = wish->is_kept,
                              .skips_sizes = wish->is_linked,
                              .is_following = wish->is_followed,
                              .is_sorted = true,
                              .found = on_found,
                              .enter = on_enter,
                              .failed = on_failure,
                              .is_stopped = is_timed_out,
                              .ctx = tree};
    struct capstan_stat stat_buf = {.type = CAPSTAN_FILE, .mode = 0666};
    bool was_failed = tree->is_failed;

    tree->is_failed = false;
    tree->made = (struct side_entry){.side = tree->to, .path = to};
    tree->outward_links = 0;
    tree->from_top = from;
    tree->to_top = to;
    if (!is_stream(&tree->from, from) &&
        check(tree, &tree->from, from,
              side_stat(&tree->from, from,
                        wish->is_followed || !wish->is_recursive, &stat_buf)) != 0)
        return;
    if (is_stream(&tree->to, to))
        copy_jobs_add(&tree->jobs,
                      &(struct side_entry){tree->from, from, stat_buf}, to,
                      false, NULL);
    else if (walk_from(&walk, from, &stat_buf) != 0)
        tree->is_failed = true;
    make_hard_links(tree);
    if (wish->is_merging)
        end_merged(tree);
    tree->is_failed |= was_failed;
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
    free(tree->unsettled);
    progress_stop(&tree->progress);
    rc = tree->jobs.is_timed_out ? -ETIMEDOUT : tree->is_failed ? -1 : 0;
    tdestroy(tree->destinations, free);
    hard_links_fini(&tree->links);
    origin_index_fini(&tree->origins);
    capstan_session_close(&tree->session);
    free(tree);
    *tree_p = NULL;
    return rc;
}
