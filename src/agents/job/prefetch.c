/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Queues the absent files of --import behind the program, in the order of their
 * names. The movers of all nodes take them from the servers' queues.
 *
 * That is done only if all files fit; else the program's own reads fill the cache.
 * Only a window of files is queued at a time, so a loader's own prefetches wait
 * for little. A file leaves the window when it has arrived.
 *
 * Possible failure modes are: a fetch fails, which fetched.c prints. Reads get their
 * bytes in any case.
 */
#include "agents/job/run.h"

#include <stdlib.h>
#include <sys/prctl.h>

#include "agents/mover/eviction.h"
#include "base/array.h"
#include "base/mem.h"
#include "transfer/fs/walk.h"

/* The window, for each node that fetches. */
#define WINDOW_FILES 1024
#define WINDOW_BYTES ((uint64_t)64 << 20)
#define WINDOW_FILES_MIN 10 /* of any size */
/* The last file of a group stands for all, which saves requests. */
#define GROUP_FILES 32
#define GROUP_BYTES ((uint64_t)4 << 20)
#define FILE_BYTES 4096 /* on a disk, beside a file's own */
#define REST_MS 20
#define REST_MAX_MS 160

struct file {
    uint64_t ino, size;
};

struct files {
    struct file *all;
    size_t count, room;
};

struct group {
    uint64_t last_ino, bytes;
    unsigned files;
};

struct prefetch {
    const struct run *run;
    struct capstan_session *session;
    int fd;                   /* to `capstan run` */
    struct files absent;      /* of one repository, by number */
    struct patterns patterns; /* of its path */
    size_t top_len;
    struct files due; /* in the order of fetching */
    size_t next;
    uint64_t due_bytes;
    struct group *window;
    size_t ngroups, window_files;
    uint64_t window_bytes;
};

static int append(struct files *files, struct file file)
{
    if (mem_reserve(&files->all, &files->room, files->count + 1,
                    sizeof(file)) != 0)
        return -ENOMEM;
    files->all[files->count++] = file;
    return 0;
}

/*
 * The files.
 */

static int add_absent(void *ctx, const struct capstan_tier_entry *entry)
{
    return entry->is_absent
               ? append(ctx, (struct file){entry->ino, entry->size})
               : 0;
}

static int by_number(const void *a_p, const void *b_p)
{
    const struct file *a = a_p, *b = b_p;

    return (a->ino > b->ino) - (a->ino < b->ino);
}

/* On a shared cluster, other jobs may have imported other files beside ours. */
static int add_due(void *ctx, const struct walk_entry *entry)
{
    struct prefetch *prefetch = ctx;
    const struct file key = {.ino = entry->stat->ino}, *file;
    const char *below = entry->path + prefetch->top_len;

    if (entry->depth > 0 &&
        patterns_exclude(&prefetch->patterns, below + (*below == '/'),
                         entry->stat->type == CAPSTAN_DIRECTORY))
        return -1;
    file = ARRAY_FIND(&key, prefetch->absent.all, prefetch->absent.count,
                      by_number);
    if (file != NULL && append(&prefetch->due, *file) == 0)
        prefetch->due_bytes += file->size + FILE_BYTES;
    return 0;
}

static bool is_over(void *ctx)
{
    return !run_child_rests(((struct prefetch *)ctx)->fd, 0);
}

static void list_path(struct prefetch *prefetch, const struct run_path *path)
{
    const struct walk walk = {.session = prefetch->session,
                              .depth_max = UINT_MAX,
                              .skips_sizes = true,
                              .may_miss = true,
                              .is_sorted = true,
                              .found = add_due,
                              .is_stopped = is_over,
                              .ctx = prefetch};
    const char *top = tool_remote(path->inside);

    prefetch->absent.count = 0;
    prefetch->patterns = path->patterns;
    prefetch->top_len = strlen(top);
    if (capstan_tier_list(prefetch->session, path->origin, add_absent,
                          &prefetch->absent) != 0 ||
        prefetch->absent.count == 0)
        return;
    ARRAY_SORT(prefetch->absent.all, prefetch->absent.count, by_number);
    walk_tree(&walk, top);
}

/* A quarter of the room is left for the program's writes. */
static bool all_fit(const struct prefetch *prefetch)
{
    uint64_t room = 0;

    eviction_free_bytes(prefetch->session, &room);
    room /= prefetch->run->copies > 1 ? prefetch->run->copies : 1;
    return prefetch->due_bytes <= room / 4 * 3;
}

/*
 * The window.
 */

static bool has_room(const struct prefetch *prefetch)
{
    size_t nodes = prefetch->run->fetchers;

    return prefetch->window_files < WINDOW_FILES_MIN * nodes ||
           (prefetch->window_files < WINDOW_FILES * nodes &&
            prefetch->window_bytes < WINDOW_BYTES * nodes);
}

static void enter_window(struct prefetch *prefetch, const struct file *file,
                         bool is_first)
{
    struct group *group = &prefetch->window[prefetch->ngroups];

    if (is_first || group[-1].files == GROUP_FILES ||
        group[-1].bytes + file->size > GROUP_BYTES) {
        *group = (struct group){.files = 0};
        prefetch->ngroups++;
    } else {
        group--;
    }
    group->last_ino = file->ino;
    group->bytes += file->size;
    group->files++;
    prefetch->window_bytes += file->size;
    prefetch->window_files++;
}

/* A server that is full or silent is asked again in the next round. */
static void fill_window(struct prefetch *prefetch)
{
    bool is_first = true;

    for (; prefetch->next < prefetch->due.count && !is_over(prefetch);
         prefetch->next++) {
        const struct file *file = &prefetch->due.all[prefetch->next];
        int rc;

        if (!has_room(prefetch))
            break;
        rc = capstan_want(prefetch->session, file->ino, 0);
        if (rc == -EAGAIN || rc == -ETIMEDOUT)
            break;
        if (rc == 0)
            enter_window(prefetch, file, is_first);
        is_first &= rc != 0;
    }
}

static bool has_left(const struct prefetch *prefetch, const struct group *group)
{
    struct capstan_tier_stat st;

    return capstan_tier_stat(prefetch->session, group->last_ino, &st) != 0 ||
           !st.is_queued;
}

/* Files arrive roughly in order, so a few that have not end the search.
 * @return true if the window has moved. */
static bool drain_window(struct prefetch *prefetch)
{
    size_t kept = 0, count = prefetch->ngroups;

    for (size_t i = 0; i < count; i++) {
        const struct group *group = &prefetch->window[i];

        if (kept >= 2 * prefetch->run->fetchers + 2 ||
            !has_left(prefetch, group)) {
            prefetch->window[kept++] = *group;
            continue;
        }
        prefetch->window_bytes -= group->bytes;
        prefetch->window_files -= group->files;
    }
    prefetch->ngroups = kept;
    return kept < count;
}

static void follow_program(struct prefetch *prefetch)
{
    int rest_ms = REST_MS;

    do {
        if (drain_window(prefetch))
            rest_ms = REST_MS;
        else if (rest_ms < REST_MAX_MS)
            rest_ms *= 2;
        fill_window(prefetch);
    } while (prefetch->next < prefetch->due.count &&
             run_child_rests(prefetch->fd, rest_ms));
}

int run_prefetch(const struct run *run, int fd)
{
    struct prefetch prefetch = {.run = run, .fd = fd};

    prctl(PR_SET_PDEATHSIG, (long)SIGKILL);
    if (run_session_open(run, &prefetch.session) != 0)
        return -1;
    for (unsigned i = 0; i < run->npaths; i++)
        if (run->paths[i].is_import)
            list_path(&prefetch, &run->paths[i]);
    if (!all_fit(&prefetch))
        prefetch.due.count = 0;
    prefetch.window =
        calloc(WINDOW_FILES * (size_t)run->fetchers + 1, sizeof(struct group));
    if (prefetch.window != NULL)
        follow_program(&prefetch);
    capstan_session_close(&prefetch.session);
    free(prefetch.window);
    free(prefetch.absent.all);
    free(prefetch.due.all);
    return 0;
}
