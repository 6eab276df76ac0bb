/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Counts the bytes and files of users, groups and projects. No home knows a
 * growing file's size, no column its owner, and no inode its project: all join
 * here.
 *
 * The happy path has three listings, each of all targets at once:
 *
 * 1. Inodes, which are kept as runs of consecutive numbers that are charged
 *    alike. A directory is in its parent's projects, and may add itself.
 * 2. Names, only if there are projects. A file joins the projects of each
 *    directory that names it.
 * 3. Objects, whose bytes are charged as their inode is. An object without an
 *    inode is being removed, or is newer than the scan. Data slices count as
 *    their file; parity is free, as copies are.
 *
 * Since no file stores its project, a limit can be put on any directory at once,
 * renames never give EXDEV. But a project at its
 * limit of bytes must refuse new files, which no list has.
 *
 * Possible failure modes are: a target that does not answer (the count fails);
 * a rename during the listings (this scan may count the file in both projects,
 * or in neither).
 */
#include "client/upkeep/quota.h"

#include "base/array.h"
#include "base/mem.h"
#include "proto/records.h"
#include "proto/wire.h"

#include <string.h>

#define KIND_ENTRY 'e' /* in CHECK */
#define KEY_MAX 512
#define IS_PLACED 0x80 /* beside PROTO_INODE_* */

/* A run of inodes, or of slices. */
struct inodes {
    uint64_t first;
    union {
        struct {
            uint32_t uid, gid;
        };
        uint64_t parent; /* of a directory, which has no bytes to charge */
    };
    uint32_t projects; /* the first of its cells; 0: none */
    uint16_t count;    /* 1 if there are projects */
    uint8_t flags;
};

/* A set of projects is a list of cells. Sets share their tails. */
struct cell {
    struct capstan_quota *project;
    uint32_t next;
};

struct count {
    struct capstan_session *session;
    struct quota_scan *scan;
    struct quota_table *users, *groups, *projects;
    struct inodes *runs;
    size_t nruns, nsorted, runs_room;
    struct cell *cells; /* the first is not used */
    size_t ncells, cells_room;
};

/* One target's listing. */
struct listing {
    struct cli_call call;
    struct count *count;
    bool is_end;
    uint8_t key[KEY_MAX];
};

/* Return the index of a quota, or the index to insert it at. */
static size_t place_of(const struct quota_table *table, uint64_t id)
{
    size_t low = 0, high = table->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (table->all[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static struct capstan_quota *find_quota(const struct quota_table *table,
                                        uint64_t id)
{
    size_t at = place_of(table, id);

    return at < table->count && table->all[at].id == id ? &table->all[at]
                                                        : NULL;
}

static int charge_owners(struct count *count, const struct inodes *run,
                         enum capstan_quota_resource what, uint64_t amount)
{
    struct capstan_quota *group = find_quota(count->groups, run->gid);
    struct quota_table *users = count->users;
    size_t at = place_of(users, run->uid), size = sizeof(*users->all);

    if (at == users->count || users->all[at].id != run->uid) {
        if (mem_reserve(&users->all, &users->room, users->count + 1, size) != 0)
            return -ENOMEM;
        memmove(&users->all[at + 1], &users->all[at],
                (users->count++ - at) * size);
        users->all[at] = (struct capstan_quota){.id = run->uid};
    }
    users->all[at].used[what] += amount;
    if (group != NULL)
        group->used[what] += amount;
    return 0;
}

static void charge_projects(struct count *count, const struct inodes *run,
                            enum capstan_quota_resource what, uint64_t amount)
{
    for (uint32_t i = run->projects; i != 0; i = count->cells[i].next)
        count->cells[i].project->used[what] += amount;
}

/*
 * Runs.
 */

/* Order runs. They never overlap, so bsearch() finds an inode's run by it. */
static int compare_runs(const void *a, const void *b)
{
    const struct inodes *x = a, *y = b;

    return x->first < y->first ? -1 : x->first - y->first >= y->count;
}

static void sort_runs(struct count *count)
{
    if (count->nruns > count->nsorted)
        qsort(count->runs, count->nruns, sizeof(*count->runs), compare_runs);
    count->nsorted = count->nruns;
}

/* Find an inode that has a name, or a slice. */
static struct inodes *find_run(const struct count *count, uint64_t ino)
{
    const struct inodes key = {.first = ino};
    struct inodes *run =
        ARRAY_FIND(&key, count->runs, count->nsorted, compare_runs);

    return run != NULL && !(run->flags & PROTO_INODE_NAMELESS) ? run : NULL;
}

static int add_run(struct count *count, struct inodes run)
{
    struct inodes *last =
        count->nruns > 0 ? &count->runs[count->nruns - 1] : NULL;
    int rc;

    if (last != NULL && count->projects->count == 0 &&
        last->first + last->count == run.first && last->count < UINT16_MAX &&
        last->uid == run.uid && last->gid == run.gid &&
        last->flags == run.flags) {
        last->count++;
        return 0;
    }
    rc = mem_reserve(&count->runs, &count->runs_room, count->nruns + 1,
                     sizeof(run));
    run.count = 1;
    if (rc == 0)
        count->runs[count->nruns++] = run;
    return rc;
}

/* @param owner  the uid, and above it the gid. @param in  the rest, or NULL. */
static int add_inode(struct count *count, uint64_t ino, uint64_t owner,
                     struct wire_in *in)
{
    struct inodes run = {
        .first = ino, .uid = (uint32_t)owner, .gid = (uint32_t)(owner >> 32)};
    uint64_t parent = 0;

    if (in != NULL &&
        !(wire_get_u64(in, &parent) && wire_get_u8(in, &run.flags)))
        return -ERR_PROTOCOL;
    if (!(run.flags & PROTO_INODE_NAMELESS) &&
        charge_owners(count, &run, CAPSTAN_QUOTA_FILES, 1) != 0)
        return -ENOMEM;
    if (run.flags & PROTO_INODE_DIR)
        run.parent = parent;
    return add_run(count, run);
}

static int add_slices(void *ctx, const struct capstan_ec_file *file)
{
    struct count *count = ctx;
    const struct inodes *found = find_run(count, file->ino);
    struct inodes slice;

    if (found == NULL)
        return 0;
    slice = *found;
    for (unsigned i = 0; i + CAPSTAN_EC_PARITY < file->nslices; i++) {
        slice.first = file->slices[i].object;
        if (add_run(count, slice) != 0)
            return cli_fail(count->session, -ENOMEM, "quota scan");
    }
    return 0;
}

static int add_object(struct count *count, uint64_t ino, uint64_t bytes)
{
    const struct inodes *run = find_run(count, ino);

    if (run == NULL || (run->flags & PROTO_INODE_DIR))
        return 0;
    charge_projects(count, run, CAPSTAN_QUOTA_BYTES, bytes);
    return charge_owners(count, run, CAPSTAN_QUOTA_BYTES, bytes);
}

/*
 * Projects.
 */

static int join_project(struct count *count, struct inodes *run,
                        struct capstan_quota *project)
{
    for (uint32_t i = run->projects; i != 0; i = count->cells[i].next)
        if (count->cells[i].project == project)
            return 0;
    if (count->ncells == UINT32_MAX ||
        mem_reserve(&count->cells, &count->cells_room, count->ncells + 1,
                    sizeof(*count->cells)) != 0)
        return -ENOMEM;
    count->cells[count->ncells] = (struct cell){project, run->projects};
    run->projects = (uint32_t)count->ncells++;
    return 0;
}

static int add_name(struct count *count, uint64_t parent, uint64_t ino)
{
    const struct inodes *dir = find_run(count, parent);
    uint32_t set = dir != NULL ? dir->projects : 0;
    struct inodes *run = set != 0 ? find_run(count, ino) : NULL;
    int rc = 0;

    if (run == NULL || (run->flags & PROTO_INODE_DIR))
        return 0;
    if (run->projects == 0)
        run->projects = set;
    for (; rc == 0 && set != 0 && set != run->projects;
         set = count->cells[set].next)
        rc = join_project(count, run, count->cells[set].project);
    return rc;
}

/* Give a directory, and those above it, their projects. The way up replaces
 * each `parent` by the child, for the way back. It also ends at a cycle, which
 * renames during the listing can feign. */
static int place_directory(struct count *count, struct inodes *dir)
{
    uint64_t below = 0, above;
    uint32_t set;
    int rc = 0;

    for (; dir != NULL &&
           (dir->flags & (PROTO_INODE_DIR | IS_PLACED)) == PROTO_INODE_DIR;
         dir = find_run(count, above)) {
        dir->flags |= IS_PLACED;
        above = dir->parent;
        dir->parent = below;
        below = dir->first;
    }
    set = dir != NULL ? dir->projects : 0;
    for (; rc == 0 && (dir = find_run(count, below)) != NULL;
         below = dir->parent) {
        struct capstan_quota *own = find_quota(count->projects, dir->first);

        dir->projects = set;
        if (own != NULL)
            rc = join_project(count, dir, own);
        set = dir->projects;
    }
    return rc;
}

/*
 * Listings. Each take_*() also sets the request for the next page.
 */

static int take_usage(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *page = &rep->usage.pairs;
    struct wire_in in = {page->data, page->data + page->len};
    struct listing *listing = ctx;
    struct proto_req_usage *req = &listing->call.req.usage;
    bool is_plain = listing->call.opcode == PROTO_OP_usage;
    uint64_t ino, value;
    int rc = page->len > 0 || rep->usage.is_end ? 0 : -ERR_PROTOCOL;

    while (rc == 0 && wire_get_u64(&in, &ino) && wire_get_u64(&in, &value))
        rc = req->of_objects
                 ? add_object(listing->count, ino, value)
                 : add_inode(listing->count, ino, value, is_plain ? NULL : &in);
    req->shard = rep->usage.shard;
    req->after = rep->usage.after;
    listing->is_end = rep->usage.is_end != 0;
    return rc;
}

static int take_names(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *page = &rep->check.records;
    const uint8_t *at = page->data, *end = at + page->len;
    struct listing *listing = ctx;
    struct proto_check name;
    int rc = page->len > 0 || rep->check.is_end ? 0 : -ERR_PROTOCOL;

    while (rc == 0 && at < end) {
        if (proto_check_decode(&at, end, &name) != 0 ||
            name.key.len > sizeof(listing->key))
            return -ERR_PROTOCOL;
        memcpy(listing->key, name.key.data, name.key.len);
        listing->call.req.check.after =
            (struct proto_bytes){listing->key, name.key.len};
        rc = add_name(listing->count, name.a, name.b);
    }
    listing->is_end = rep->check.is_end != 0;
    return rc;
}

/* Ask all targets for a page at once, until each has sent its last.
 * @param ids  slice targets, with a 0 behind them; NULL: the other targets. */
static int list(struct count *count, const struct cli_call *first,
                const uint16_t *ids)
{
    struct capstan_session *session = count->session;
    size_t n = ids == NULL ? session->cluster->ntargets : 0;
    struct listing *all;
    bool has_more = true;
    int rc = 0;

    while (ids != NULL && ids[n] != 0)
        n++;
    all = mem_calloc(n + 1, sizeof(*all));
    if (all == NULL)
        return cli_fail(session, -ENOMEM, "quota scan");
    for (size_t i = 0; i < n; i++) {
        all[i] = (struct listing){.call = *first, .count = count};
        all[i].call.target =
            (ids != NULL ? ids : session->cluster->target_ids)[i];
        all[i].call.take_ctx = &all[i];
    }
    while (rc == 0 && has_more) {
        uint64_t deadline_ns = cli_deadline(session);

        has_more = false;
        for (size_t i = 0; i < n; i++)
            if (!all[i].is_end)
                cli_call_start(session, &all[i].call, deadline_ns);
        for (size_t i = 0; i < n; i++) {
            if (cli_calls_wait(session, &all[i].call, 1, deadline_ns, NULL) !=
                    0 &&
                rc == 0)
                rc = cli_call_fail(session, &all[i].call, "quota scan");
            has_more |= !all[i].is_end;
        }
    }
    free(all);
    return rc;
}

/* Users alone need only USAGE, which servers of every release answer. */
static int count_inodes(struct count *count)
{
    bool is_plain = count->groups->count + count->projects->count == 0;
    const struct cli_call call = {.opcode = is_plain ? PROTO_OP_usage
                                                     : PROTO_OP_quota_inodes,
                                  .take = take_usage};
    int rc = list(count, &call, NULL);

    sort_runs(count);
    return rc;
}

static int count_names(struct count *count)
{
    const struct cli_call call = {.opcode = PROTO_OP_check,
                                  .req.check.kind = KIND_ENTRY,
                                  .take = take_names};
    int rc;

    for (size_t i = 0; i < count->nruns; i++)
        if (place_directory(count, &count->runs[i]) != 0)
            return cli_fail(count->session, -ENOMEM, "quota scan");
    rc = list(count, &call, NULL);
    for (size_t i = 0; i < count->nruns; i++)
        charge_projects(count, &count->runs[i], CAPSTAN_QUOTA_FILES, 1);
    return rc;
}

/* Slices on a silent target count again when it is back, or they are rebuilt. */
static int count_bytes(struct count *count)
{
    const struct cli_call call = {.opcode = PROTO_OP_usage,
                                  .req.usage.of_objects = 1,
                                  .take = take_usage};
    struct capstan_session *session = count->session;
    const struct cluster *cluster = session->cluster;
    uint16_t *ids = NULL;
    int rc = 0;

    for (unsigned i = 0;
         rc == 0 && cluster->coding.last_id != 0 && i < cluster->ntargets; i++)
        rc = capstan_ec_list(session, cluster->target_ids[i], CAPSTAN_EC_ALL,
                             NULL, add_slices, count);
    sort_runs(count);
    if (rc == 0)
        rc = list(count, &call, NULL);
    if (rc == 0 && session->cluster->nslice_targets > 0)
        rc = cli_find_slice_targets(session, &ids);
    if (rc == 0 && ids != NULL)
        rc = list(count, &call, ids);
    free(ids);
    return rc;
}

/*
 * What to refuse.
 */

/* A directory is refused new names at either limit of a project, since a new
 * file would be in no list. A file is refused writes at a limit of bytes. */
static bool is_refused(const struct count *count, const struct inodes *run)
{
    bool is_dir = (run->flags & PROTO_INODE_DIR) != 0;
    const struct capstan_quota *quota;

    for (uint32_t i = run->projects; i != 0; i = count->cells[i].next) {
        quota = count->cells[i].project;
        if (is_dir ? quota_is_full(quota)
                   : capstan_quota_is_reached(quota, CAPSTAN_QUOTA_BYTES))
            return true;
    }
    if (is_dir || (run->flags & PROTO_INODE_NAMELESS))
        return false;
    quota = find_quota(count->groups, run->gid);
    return quota != NULL &&
           capstan_quota_is_reached(quota, CAPSTAN_QUOTA_BYTES);
}

static int add_range(struct quota_scan *scan, uint64_t first, bool is_for_all)
{
    int rc = mem_reserve(&scan->refused, &scan->room, scan->nrefused + 1,
                         sizeof(*scan->refused));

    if (rc == 0)
        scan->refused[scan->nrefused++] =
            (struct quota_range){first, first, is_for_all};
    return rc;
}

/* A range spans unused numbers, which are never issued again. It does not span
 * the start of another series, below which new numbers still come. */
static int find_refused(const struct count *count)
{
    struct quota_scan *scan = count->scan;
    struct quota_range *range = NULL;

    for (size_t i = 0; i < count->nruns; i++) {
        const struct inodes *run = &count->runs[i];

        if (!is_refused(count, run)) {
            range = NULL;
            continue;
        }
        if ((range == NULL || (range->first ^ run->first) >> INO_WIDTH_SHIFT) &&
            add_range(scan, run->first, false) != 0)
            return -ENOMEM;
        range = &scan->refused[scan->nrefused - 1];
        range->last = run->first + run->count - 1;
        range->is_for_all |=
            (run->flags & (PROTO_INODE_DIR | PROTO_INODE_STRIPED)) != 0;
    }
    for (size_t i = 0; i < count->groups->count; i++)
        if (quota_is_full(&count->groups->all[i]) &&
            add_range(scan, PROTO_REFUSED_GROUP | count->groups->all[i].id,
                      true))
            return -ENOMEM;
    return 0;
}

int quota_count(struct capstan_session *session, struct quota_scan *scan)
{
    struct count count = {.session = session,
                          .scan = scan,
                          .users = &scan->tables[CAPSTAN_QUOTA_USER],
                          .groups = &scan->tables[CAPSTAN_QUOTA_GROUP],
                          .projects = &scan->tables[CAPSTAN_QUOTA_PROJECT],
                          .ncells = 1};
    int rc;

    for (size_t kind = 0; kind < QUOTA_KINDS; kind++)
        for (size_t i = 0; i < scan->tables[kind].count; i++)
            memset(scan->tables[kind].all[i].used, 0,
                   sizeof(scan->tables->all->used));
    rc = count_inodes(&count);
    if (rc == 0 && count.projects->count > 0)
        rc = count_names(&count);
    if (rc == 0)
        rc = count_bytes(&count);
    if (rc == 0 && find_refused(&count) != 0)
        rc = cli_fail(session, -ENOMEM, "quota scan");
    free(count.runs);
    free(count.cells);
    return rc;
}
