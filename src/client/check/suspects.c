/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Collects the records of all targets, sorts them by number, and compares them.
 * Whatever does not fit is a suspect.
 */
#include "client/check/suspects.h"

#include "base/array.h"
#include "base/mem.h"
#include "base/parts.h"
#include "client/tier/tier.h"
#include "proto/wire.h"

#include <stdlib.h>
#include <string.h>

#define PROBES 64 /* columns that are asked at once */

/*
 * Collecting.
 */

static int keep(struct check *check, uint16_t target,
                const struct proto_check *record)
{
    size_t len = record->text.len;
    struct scan_item *item;
    int rc = mem_reserve(&check->items, &check->room, check->nitems + 1,
                         sizeof(*check->items));

    if (rc == 0)
        rc = mem_reserve(&check->texts, &check->texts_room,
                         check->texts_len + len + 1, 1);
    if (rc != 0)
        return rc;
    item = &check->items[check->nitems++];
    *item = (struct scan_item){record->kind, record->type,    record->state,
                               target,       record->n,       record->a,
                               record->b,    check->texts_len};
    if (len > 0)
        memcpy(check->texts + check->texts_len, record->text.data, len);
    check->texts[check->texts_len + len] = '\0';
    check->texts_len += len + 1;
    return 0;
}

static int take_page(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *records = &rep->check.records;
    const uint8_t *at = records->data;
    struct check *check = ctx;
    struct proto_check record;
    int rc;

    while ((rc = proto_check_decode(&at, records->data + records->len,
                                    &record)) == 0) {
        if (!members_has(&check->session->cluster->members, check->target))
            record.kind = KIND_SLICE;
        rc = keep(check, check->target, &record);
        if (rc != 0)
            return rc;
        if (record.key.len > sizeof(check->key))
            return -ERR_PROTOCOL;
        memcpy(check->key, record.key.data, record.key.len);
        check->key_len = record.key.len;
    }
    check->is_end = rep->check.is_end != 0;
    if (records->len == 0 && !check->is_end)
        return -ERR_PROTOCOL;
    return rc == -ENOENT ? 0 : rc;
}

static int collect_kind(struct check *check, uint8_t kind)
{
    struct capstan_session *session = check->session;

    check->key_len = 0;
    check->is_end = false;
    while (!check->is_end) {
        struct cli_call call = {
            .target = check->target,
            .opcode = PROTO_OP_check,
            .req.check = {kind, {check->key, check->key_len}},
            .take = take_page,
            .take_ctx = check,
        };

        if (cli_call(session, &call, cli_deadline(session)) != 0)
            return cli_call_fail(session, &call, "check");
        if (check->options->progress != NULL)
            check->options->progress(check->options->ctx, check->nitems);
    }
    return 0;
}

static int collect_slices(struct check *check)
{
    const struct cluster *cluster = check->session->cluster;
    uint16_t *ids = NULL;
    int rc = cli_find_slice_targets(check->session, &ids);

    for (unsigned i = 0, next = 0; rc == 0 && i < cluster->nslice_targets;
         i++) {
        check->target = cluster->slice_targets[i].id;
        if (ids[next] == check->target) {
            rc = collect_kind(check, PROTO_CHECK_OBJECT);
            next++;
        } else if (cluster->slice_targets[i].slice_state != SLICE_NEW) {
            rc = keep(
                check, check->target,
                &(struct proto_check){.kind = KIND_SILENT, .a = check->target});
        }
    }
    free(ids);
    return rc;
}

/* Kinds are the first bytes of keys: see the on-disk format. */
static int collect(struct check *check)
{
    const struct cluster *cluster = check->session->cluster;
    int rc = 0;

    check->nitems = check->texts_len = 0;
    for (unsigned i = 0; rc == 0 && i < cluster->ntargets; i++) {
        check->target = cluster->target_ids[i];
        for (const char *kind = "eafmpo"; rc == 0 && *kind != '\0'; kind++)
            rc = collect_kind(check, (uint8_t)*kind);
    }
    for (unsigned i = 0; rc == 0 && i < cluster->ntargets; i++) {
        check->target = cluster->target_ids[i];
        rc = collect_kind(check, PROTO_CHECK_OBJECT);
    }
    return rc == 0 && check->session->cluster->nslice_targets > 0
               ? collect_slices(check)
               : rc;
}

/*
 * Comparing.
 */

static int order(const void *a, const void *b)
{
    const struct scan_item *x = a, *y = b;
    uint64_t m = number_of(x), n = number_of(y);

    if (x->kind != y->kind)
        return x->kind < y->kind ? -1 : 1;
    return m < n ? -1 : m > n;
}

const struct scan_item *cli_check_find(const struct check *check, uint8_t kind,
                                       uint64_t number, size_t *n_out)
{
    size_t low = 0, high = check->nsorted, middle;
    const struct scan_item *item;

    while (low < high) {
        middle = low + (high - low) / 2;
        item = &check->items[middle];
        if (item->kind < kind ||
            (item->kind == kind && number_of(item) < number))
            low = middle + 1;
        else
            high = middle;
    }
    for (*n_out = 0; low + *n_out < check->nsorted; ++*n_out) {
        item = &check->items[low + *n_out];
        if (item->kind != kind || number_of(item) != number)
            break;
    }
    return *n_out > 0 ? &check->items[low] : NULL;
}

bool cli_check_has(const struct check *check, uint8_t kind, uint64_t number)
{
    size_t n;

    return cli_check_find(check, kind, number, &n) != NULL;
}

static void sort(struct check *check)
{
    ARRAY_SORT(check->items, check->nitems, order);
    check->nsorted = check->nitems;
}

/*
 * Lost objects. One whose file is gone is in no listing, so each used column
 * without an object is asked for its size. So is an absent one: these files are
 * not sealed, so their homes have lost the record of the slices or the origin.
 */

static bool has_object(const struct check *check, uint64_t ino, uint32_t target)
{
    size_t n;
    const struct scan_item *object =
        cli_check_find(check, PROTO_CHECK_OBJECT, ino, &n);

    while (n > 0 && object[n - 1].target != target)
        n--;
    return n > 0 && object[n - 1].state != PROTO_CHECK_ABSENT;
}

static int take_columns(void *ctx, const union proto_rep *rep)
{
    const struct proto_bytes *columns = &rep->list_columns.columns;
    struct wire_in in = {columns->data, columns->data + columns->len};
    struct proto_check record = {.kind = KIND_UNLISTED};
    struct check *check = ctx;
    uint32_t target;
    int rc = 0;

    while (rc == 0 && wire_get_u64(&in, &record.a) &&
           wire_get_u32(&in, &target))
        if (!has_object(check, record.a, target) &&
            cluster_target(check->session->cluster, (uint16_t)target) != NULL)
            rc = keep(check, (uint16_t)target, &record);
    return rc;
}

static int collect_unlisted(struct check *check, uint16_t home)
{
    struct capstan_session *session = check->session;
    struct cli_call call = {.target = home,
                            .opcode = PROTO_OP_list_columns,
                            .take = take_columns,
                            .take_ctx = check};

    do {
        call.req.list_columns.after = call.rep.list_columns.after;
        if (cli_call(session, &call, cli_deadline(session)) != 0)
            return cli_call_fail(session, &call, "check");
    } while (!call.rep.list_columns.is_end);
    return 0;
}

/* A lost object has its former size, or none. */
static int probe(struct check *check, struct scan_item *columns, unsigned n,
                 struct cli_call *calls)
{
    struct capstan_session *session = check->session;
    uint64_t deadline = cli_deadline(session);

    for (unsigned i = 0; i < n; i++) {
        calls[i] = (struct cli_call){.target = columns[i].target,
                                     .opcode = PROTO_OP_obj_stat,
                                     .req.obj_stat.ino = columns[i].a};
        cli_call_start(session, &calls[i], deadline);
    }
    cli_calls_wait(session, calls, n, deadline, NULL);
    for (unsigned i = 0; i < n; i++) {
        const struct proto_rep_obj_stat *rep = &calls[i].rep.obj_stat;
        int rc = calls[i].rc;

        if (rc == -EIO || rc == -ERR_ABSENT ||
            (rc == 0 && rep->size > 0 && rep->mtime_ns == 0))
            columns[i].state = PROTO_CHECK_SHORT;
        else if (rc != 0)
            return cli_call_fail(session, &calls[i], "check");
    }
    return 0;
}

static int find_lost_objects(struct check *check)
{
    const struct cluster *cluster = check->session->cluster;
    struct cli_call *calls = mem_calloc(PROBES, sizeof(*calls));
    int rc = calls != NULL ? 0 : -ENOMEM;

    for (unsigned i = 0; rc == 0 && i < cluster->ntargets; i++) {
        size_t at = check->nitems, kept = at;

        rc = collect_unlisted(check, cluster->target_ids[i]);
        for (size_t k = at; rc == 0 && k < check->nitems; k += PROBES)
            rc =
                probe(check, &check->items[k],
                      check->nitems - k < PROBES ? (unsigned)(check->nitems - k)
                                                 : PROBES,
                      calls);
        for (; at < check->nitems; at++)
            if (check->items[at].state != 0)
                check->items[kept++] = check->items[at];
        check->nitems = kept;
    }
    free(calls);
    return rc;
}

/*
 * Coded files.
 */

/* Mark a slice as its file's. @return true if its target has it whole. */
static bool own_slice(struct check *check, const struct capstan_slice *slice)
{
    size_t n;
    const struct scan_item *found =
        cli_check_find(check, KIND_SLICE, slice->object, &n);

    for (; n > 0; n--, found++)
        if (found->target == slice->target) {
            check->items[found - check->items].n = 1;
            return found->state == 0 && slice->state != CAPSTAN_SLICE_LOST;
        }
    return false;
}

static int take_coded(void *ctx, const struct capstan_ec_file *file)
{
    struct proto_check record = {.kind = KIND_UNREADABLE, .a = file->ino};
    const struct capstan_slice *missing[CAPSTAN_EC_SLICES_MAX];
    struct check *check = ctx;
    unsigned count = 0;
    int rc = 0;

    for (unsigned i = 0; i < file->ndrafts; i++)
        own_slice(check, &file->drafts[i]);
    for (unsigned i = 0; i < file->nslices; i++)
        if (!own_slice(check, &file->slices[i]))
            missing[count++] = &file->slices[i];
    if (count > CAPSTAN_EC_PARITY)
        return file->nlink > 0 ? keep(check, ino_target(file->ino), &record)
                               : 0;
    record.kind = KIND_MISSING;
    for (unsigned i = 0; rc == 0 && i < count; i++) {
        record.b = missing[i]->object;
        if (!cli_check_has(check, KIND_SILENT, missing[i]->target))
            rc = keep(check, missing[i]->target, &record);
    }
    return rc;
}

static int find_missing_slices(struct check *check)
{
    const struct cluster *cluster = check->session->cluster;
    int rc = 0;

    for (unsigned i = 0;
         rc == 0 && cluster->coding.last_id != 0 && i < cluster->ntargets; i++)
        rc = capstan_ec_list(check->session, cluster->target_ids[i],
                             CAPSTAN_EC_ALL, NULL, take_coded, check);
    return rc;
}

/*
 * Judging.
 */

static void suspect(struct check *check, enum capstan_problem_kind kind,
                    const struct scan_item *item, uint64_t wanted)
{
    if (check->rc == 0)
        check->rc = mem_reserve(&check->suspects, &check->suspects_room,
                                check->nsuspects + 1, sizeof(*check->suspects));
    if (check->rc == 0)
        check->suspects[check->nsuspects++] =
            (struct suspect){kind, *item, wanted};
}

static void examine_entry(struct check *check, const struct scan_item *entry)
{
    check->counts.entries++;
    if (!cli_check_has(check, 'a', entry->b) &&
        !cli_check_has(check, KIND_PARENT, entry->b))
        suspect(check, CAPSTAN_PROBLEM_DANGLING, entry, 0);
}

/* Its home and its columns are asked now; one that is gone by now is right. */
static void examine_sealed(struct check *check, const struct scan_item *inode)
{
    struct cli_verdict verdict;
    int rc = check->rc != 0
                 ? check->rc
                 : cli_tier_check(check->session, inode->a, &verdict);

    if (rc == 0 && verdict.is_wrong)
        suspect(check, verdict.kind, inode, verdict.turn);
    else if (rc != -ESTALE)
        check->rc = rc;
}

static void examine_inode(struct check *check, const struct scan_item *inode)
{
    size_t names;
    const struct scan_item *entry =
        cli_check_find(check, 'e', inode->a, &names);

    check->counts.inodes++;
    if (inode->state == PROTO_CHECK_LAYOUT)
        suspect(check, CAPSTAN_PROBLEM_LAYOUT, inode, 0);
    if (inode->state == PROTO_CHECK_SEALED && inode->n > 0)
        examine_sealed(check, inode);
    if (inode->a == INO_ROOT)
        return;
    if (names == 0 && !cli_check_has(check, 'o', inode->a))
        suspect(check, CAPSTAN_PROBLEM_LOST, inode, 0);
    else if (inode->type == INODE_DIR && names > 1)
        suspect(check, CAPSTAN_PROBLEM_DOUBLE, inode, names);
    else if (inode->type == INODE_DIR && names == 1 && entry->a != inode->b)
        suspect(check, CAPSTAN_PROBLEM_PARENT, inode, entry->a);
    else if (inode->type != INODE_DIR && names != inode->n)
        suspect(check, CAPSTAN_PROBLEM_NLINK, inode, names);
}

/* Entries are sorted by what they stand for, so this walks them all: once a
 * directory would be too slow, so the counts are made beforehand. */
struct tally {
    uint64_t dir;
    uint16_t target;
    uint64_t entries, subdirs;
};

static int tally_order(const void *a, const void *b)
{
    const struct tally *x = a, *y = b;

    if (x->dir != y->dir)
        return x->dir < y->dir ? -1 : 1;
    return (x->target > y->target) - (x->target < y->target);
}

/* One tally an entry, sorted and then united. @return how many, or -ENOMEM. */
static int make_tallies(const struct check *check, struct tally **tallies_out,
                        size_t *n_out)
{
    struct tally *tallies = mem_calloc(check->nitems + 1, sizeof(*tallies));
    size_t i, n = 0, used = 0;

    if (tallies == NULL)
        return -ENOMEM;
    for (i = 0; i < check->nitems; i++) {
        const struct scan_item *item = &check->items[i];

        if (item->kind == 'e')
            tallies[n++] = (struct tally){item->a, item->target, 1,
                                          item->type == INODE_DIR};
    }
    qsort(tallies, n, sizeof(*tallies), tally_order);
    for (i = 0; i < n; i++) {
        if (used > 0 && tally_order(&tallies[used - 1], &tallies[i]) == 0) {
            tallies[used - 1].entries++;
            tallies[used - 1].subdirs += tallies[i].subdirs;
        } else {
            tallies[used++] = tallies[i];
        }
    }
    *tallies_out = tallies;
    *n_out = used;
    return 0;
}

/* Note each directory that has entries, but no inode. */
static int find_lost_directories(struct check *check,
                                 const struct tally *tallies, size_t ntallies)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < ntallies; i++) {
        uint64_t dir = tallies[i].dir;

        if ((i == 0 || dir != tallies[i - 1].dir) &&
            !cli_check_has(check, 'a', dir))
            rc = keep(check, cli_home(check->session, dir),
                      &(struct proto_check){
                          .kind = KIND_PARENT, .type = INODE_DIR, .a = dir});
    }
    return rc;
}

/* Return the depth of a directory's part at a target, by the records of all its parts. */
static unsigned depth_at(const struct check *check,
                         const struct scan_item *parts, size_t count,
                         uint16_t target)
{
    for (size_t i = 0; i < count; i++)
        if (parts[i].target == target && check->texts[parts[i].text] != '\0')
            return (unsigned)(check->texts[parts[i].text] - '0');
    return 0;
}

/* If a part has split, each child's owner must be one level deeper at least. Those
 * that are not are suspects. @return the greatest depth within the part. */
static unsigned examine_part(struct check *check, const struct scan_item *parts,
                             size_t count, const struct part *part,
                             struct part_set *behind)
{
    struct fanout fanout = cluster_fanout(check->session->cluster, parts->a);
    unsigned deepest = 0;

    if (part_is_final(part))
        return depth_at(check, parts, count,
                        fanout_target(&fanout, part->owner));
    for (unsigned i = 0; i < part_children(part); i++) {
        const struct part child = part_child(part, i);
        unsigned depth = examine_part(check, parts, count, &child, behind);

        deepest = depth > deepest ? depth : deepest;
    }
    for (unsigned i = 0; deepest > part->depth && i < part_children(part);
         i++) {
        unsigned owner = part_child(part, i).owner;

        if (depth_at(check, parts, count, fanout_target(&fanout, owner)) <=
            part->depth)
            part_set_add(behind, owner);
    }
    return deepest;
}

/* Check the parts of a splitting directory, when its first record is met. */
static void examine_parts(struct check *check, const struct scan_item *dir)
{
    struct fanout fanout = cluster_fanout(check->session->cluster, dir->a);
    const struct part root = part_root(fanout.count);
    struct part_set behind = {{0}};
    struct scan_item item = {.kind = 'f', .a = dir->a};
    size_t count;
    unsigned slot;

    if (cli_check_find(check, 'f', dir->a, &count) != dir ||
        (count == 1 && check->texts[dir->text] == '\0'))
        return;
    examine_part(check, dir, count, &root, &behind);
    item.text = dir->text + strlen(check->texts + dir->text);
    while (part_set_take(&behind, &slot)) {
        item.target = fanout_target(&fanout, slot);
        suspect(check, CAPSTAN_PROBLEM_PART, &item, 0);
    }
}

static void examine_dir(struct check *check, const struct scan_item *dir,
                        const struct tally *tallies, size_t ntallies)
{
    struct tally key = {.dir = dir->a, .target = dir->target};
    const struct tally *tally =
        bsearch(&key, tallies, ntallies, sizeof(*tallies), tally_order);
    uint64_t entries = tally != NULL ? tally->entries : 0;
    uint64_t subdirs = tally != NULL ? tally->subdirs : 0;

    if (dir->b != entries || dir->n != (uint32_t)subdirs)
        suspect(check, CAPSTAN_PROBLEM_COUNTS, dir, entries);
    if (dir->type != 0 && cli_check_has(check, 'a', dir->a))
        suspect(check, CAPSTAN_PROBLEM_FROZEN, dir, 0);
}

/* Objects are listed when all records are: so those of a file that was removed
 * meanwhile have an orphan, or are gone. */
static void examine_object(struct check *check, const struct scan_item *object)
{
    if (object->state == PROTO_CHECK_SUMS)
        suspect(check, CAPSTAN_PROBLEM_SUMS, object, 0);
    else if (object->state == PROTO_CHECK_FORMAT)
        suspect(check, CAPSTAN_PROBLEM_FORMAT, object, 0);
    else if (object->state == PROTO_CHECK_MISSING)
        suspect(check, CAPSTAN_PROBLEM_MISSING, object, 0);
    else if (object->state == PROTO_CHECK_SHORT &&
             cli_check_has(check, 'e', object->a))
        suspect(check, CAPSTAN_PROBLEM_INCOMPLETE, object, 0);
    if (object->a == 0) /* the list of boots */
        return;
    if (object->kind == PROTO_CHECK_OBJECT &&
        !cli_check_has(check, 'a', object->a) &&
        !cli_check_has(check, 'o', object->a))
        suspect(check, CAPSTAN_PROBLEM_STRAY, object, 0);
}

static void examine_item(struct check *check, const struct scan_item *item,
                         const struct tally *tallies, size_t ntallies)
{
    if (item->state == PROTO_CHECK_DAMAGED) {
        suspect(check, CAPSTAN_PROBLEM_DAMAGED, item, 0);
        return;
    }
    switch (item->kind) {
    case 'e':
        examine_entry(check, item);
        break;
    case 'a':
        examine_inode(check, item);
        break;
    case 'f':
        examine_dir(check, item, tallies, ntallies);
        if (ino_is_splitting(item->a))
            examine_parts(check, item);
        break;
    case 'm':
        suspect(check, CAPSTAN_PROBLEM_UNSETTLED, item, 0);
        break;
    case 'p':
        if (!cli_check_has(check, 'm', item->b))
            suspect(check, CAPSTAN_PROBLEM_LOCKED, item, 0);
        break;
    case 'o': /* one that is held open has its inode */
        if (!cli_check_has(check, 'a', item->a))
            suspect(check, CAPSTAN_PROBLEM_ORPHAN, item, 0);
        break;
    case PROTO_CHECK_OBJECT:
    case KIND_UNLISTED:
        examine_object(check, item);
        break;
    case KIND_SLICE:
        if (item->n == 0 && item->a != 0 && !cli_check_has(check, 'o', item->a))
            suspect(check, CAPSTAN_PROBLEM_STRAY_SLICE, item, 0);
        break;
    case KIND_SILENT:
        suspect(check, CAPSTAN_PROBLEM_SILENT,
                &(struct scan_item){.kind = KIND_SILENT,
                                    .target = item->target,
                                    .text = item->text},
                0);
        break;
    case KIND_MISSING:
        suspect(check, CAPSTAN_PROBLEM_SLICE, item, 0);
        break;
    case KIND_UNREADABLE:
        suspect(check, CAPSTAN_PROBLEM_UNREADABLE, item, 0);
        break;
    case KIND_PARENT:
        suspect(check, CAPSTAN_PROBLEM_DIRECTORY, item, 0);
        break;
    default:
        break;
    }
}

int cli_check_compare(struct check *check)
{
    struct tally *tallies;
    size_t ntallies;
    int rc = collect(check);

    if (rc != 0)
        return rc;
    sort(check);
    rc = find_lost_objects(check);
    if (rc == 0)
        rc = find_missing_slices(check);
    if (rc == 0)
        rc = make_tallies(check, &tallies, &ntallies);
    if (rc != 0)
        return rc;
    check->rc = find_lost_directories(check, tallies, ntallies);
    if (check->nitems > check->nsorted)
        sort(check);
    check->counts.entries = check->counts.inodes = 0;
    check->nsuspects = 0;
    for (size_t i = 0; i < check->nitems; i++)
        examine_item(check, &check->items[i], tallies, ntallies);
    free(tallies);
    return check->rc;
}
