/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The check of the namespace: collect, compare, look once more, repair.
 *
 * The happy path: every target tells all its entries, inodes, directories,
 * changes, locks and orphans, and its objects last, page by page; sorted by
 * number they are compared. What is wrong in a first pass and still wrong in a
 * second, some seconds later, is a problem: changes under way come and go
 * between the two. Servers need longer for changes and removals that a restart has
 * interrupted, so there are more passes while one of these is left.
 *
 * Repair, only what needs no guess: an entry without an inode goes; an inode
 * without a name comes to /lost+found under its number; counts are counted
 * anew; a directory that has names gets its inode again; a lock whose change is forgotten is lifted. Of sealed files: a seal is
 * finished or restored, and bytes that an origin has too are released.
 * Not repaired: damaged records, impossible layouts, directories with several
 * names,
 * checksums (a damaged head is made anew when the object is touched), objects
 * that a copy or all copies have lost. Data whose inode is gone are freed only on
 * request, for they may be all that is left of a file.
 *
 * Possible failure modes are: a target that does not answer (no verdict); more
 * names than fit memory.
 */
#include "client/paths/lookup.h"
#include "client/tier/tier.h"

#include "base/mem.h"
#include "proto/wire.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define AGAIN_NS (3 * NS_PER_SEC)
#define PASSES_MAX 6 /* outlast a server's call that times out, and its repeat */
#define PROBES 64     /* columns that are asked at once */

/* Things that no target lists. */
#define KIND_UNLISTED 'u' /* a column that a file uses, without an object */
#define KIND_PARENT 'P'   /* a directory that has entries */
#define KIND_SILENT 'Z' /* a slice target */
#define KIND_MISSING 'M' /* slice `b` of file `a` */
#define KIND_UNREADABLE 'U' /* a coded file */
/* An object of a slice target; n is 1 once a file has named it. */
#define KIND_SLICE 'S'

/* One record, with its text behind the texts' offset. */
struct thing {
    uint8_t kind;
    uint8_t type;
    uint8_t state;
    uint16_t target;
    uint32_t n;
    uint64_t a, b;
    uint64_t text; /* where, in texts */
};

struct suspect {
    enum capstan_problem_kind kind;
    struct thing thing;
    uint64_t wanted;
};

struct check {
    struct capstan_session *session;
    const struct capstan_check_options *options;
    unsigned flags;
    struct capstan_check_counts counts;
    uint64_t deadline_ns;
    struct thing *things;
    size_t nthings, room;
    char *texts;
    size_t texts_len, texts_room;
    size_t nsorted; /* things are sorted by kind, then number */
    struct suspect *suspects, *before; /* the latter are sorted */
    size_t nsuspects, suspects_room, nbefore;
    int rc;          /* of the comparison */
    uint16_t target; /* asked now */
    uint8_t key[512];
    uint32_t key_len;
    bool is_end;
};

/*
 * Collecting.
 */

static int keep(struct check *check, uint16_t target,
                const struct proto_check *record)
{
    size_t len = record->text.len;
    struct thing *thing;
    int rc = mem_reserve(&check->things, &check->room, check->nthings + 1,
                         sizeof(*check->things));

    if (rc == 0)
        rc = mem_reserve(&check->texts, &check->texts_room,
                         check->texts_len + len + 1, 1);
    if (rc != 0)
        return rc;
    thing = &check->things[check->nthings++];
    *thing = (struct thing){record->kind, record->type, record->state,
                            target, record->n, record->a,
                            record->b, check->texts_len};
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
            check->options->progress(check->options->ctx, check->nthings);
    }
    return 0;
}

static int collect_slices(struct check *check)
{
    const struct cluster *cluster = check->session->cluster;
    uint16_t *ids = NULL;
    int rc = cli_find_slice_targets(check->session, &ids);

    for (unsigned i = 0, next = 0; rc == 0 && i < cluster->nslice_targets; i++) {
        check->target = cluster->slice_targets[i].id;
        if (ids[next] == check->target) {
            rc = collect_kind(check, PROTO_CHECK_OBJECT);
            next++;
        } else if (cluster->slice_targets[i].slice_state != SLICE_NEW) {
            rc = keep(check, check->target, &(struct proto_check){.kind = KIND_SILENT, .a = check->target});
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

    check->nthings = check->texts_len = 0;
    for (unsigned i = 0; rc == 0 && i < cluster->ntargets; i++) {
        check->target = cluster->target_ids[i];
        for (const char *kind = "eafmpo"; rc == 0 && *kind != '\0'; kind++)
            rc = collect_kind(check, (uint8_t)*kind);
    }
    for (unsigned i = 0; rc == 0 && i < cluster->ntargets; i++) {
        check->target = cluster->target_ids[i];
        rc = collect_kind(check, PROTO_CHECK_OBJECT);
    }
    return rc == 0 && check->session->cluster->nslice_targets > 0 ? collect_slices(check) : rc;
}

/*
 * Comparing.
 */

/* What things are found by: entries by the inode they stand for. */
static uint64_t number_of(const struct thing *thing)
{
    return thing->kind == 'e' ? thing->b : thing->a;
}

static int order(const void *a, const void *b)
{
    const struct thing *x = a, *y = b;
    uint64_t m = number_of(x), n = number_of(y);

    if (x->kind != y->kind)
        return x->kind < y->kind ? -1 : 1;
    return m < n ? -1 : m > n;
}

/* The first thing of a kind with a number; n_out: how many there are. */
static const struct thing *find(const struct check *check, uint8_t kind,
                                uint64_t number, size_t *n_out)
{
    size_t low = 0, high = check->nsorted, middle;
    const struct thing *thing;

    while (low < high) {
        middle = low + (high - low) / 2;
        thing = &check->things[middle];
        if (thing->kind < kind ||
            (thing->kind == kind && number_of(thing) < number))
            low = middle + 1;
        else
            high = middle;
    }
    for (*n_out = 0; low + *n_out < check->nsorted; ++*n_out) {
        thing = &check->things[low + *n_out];
        if (thing->kind != kind || number_of(thing) != number)
            break;
    }
    return *n_out > 0 ? &check->things[low] : NULL;
}

static bool has(const struct check *check, uint8_t kind, uint64_t number)
{
    size_t n;

    return find(check, kind, number, &n) != NULL;
}

static void sort(struct check *check)
{
    if (check->nthings > 0)
        qsort(check->things, check->nthings, sizeof(*check->things), order);
    check->nsorted = check->nthings;
}

/*
 * Lost objects. One whose file is gone is in no listing, so each used column
 * without an object is asked for its size. So is an absent one: these files are
 * not sealed, so their homes have lost the record of the slices or the origin.
 */

static bool has_object(const struct check *check, uint64_t ino, uint32_t target)
{
    size_t n;
    const struct thing *object = find(check, PROTO_CHECK_OBJECT, ino, &n);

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

    while (rc == 0 && wire_get_u64(&in, &record.a) && wire_get_u32(&in, &target))
        if (!has_object(check, record.a, target) &&
            cluster_target(check->session->cluster, (uint16_t)target) != NULL)
            rc = keep(check, (uint16_t)target, &record);
    return rc;
}

/* A server of release 0.4 cannot tell. */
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
            return call.rc == -ENOTSUP ? 0 : cli_call_fail(session, &call, "check");
    } while (!call.rep.list_columns.is_end);
    return 0;
}

/* A lost object has its former size, or none. */
static int probe(struct check *check, struct thing *columns, unsigned n,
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
        size_t at = check->nthings, kept = at;

        rc = collect_unlisted(check, cluster->target_ids[i]);
        for (size_t k = at; rc == 0 && k < check->nthings; k += PROBES)
            rc = probe(check, &check->things[k],
                       check->nthings - k < PROBES ? (unsigned)(check->nthings - k)
                                                   : PROBES,
                       calls);
        for (; at < check->nthings; at++)
            if (check->things[at].state != 0)
                check->things[kept++] = check->things[at];
        check->nthings = kept;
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
    const struct thing *found = find(check, KIND_SLICE, slice->object, &n);

    for (; n > 0; n--, found++)
        if (found->target == slice->target) {
            check->things[found - check->things].n = 1;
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
        return file->nlink > 0 ? keep(check, ino_target(file->ino), &record) : 0;
    record.kind = KIND_MISSING;
    for (unsigned i = 0; rc == 0 && i < count; i++) {
        record.b = missing[i]->object;
        if (!has(check, KIND_SILENT, missing[i]->target))
            rc = keep(check, missing[i]->target, &record);
    }
    return rc;
}

static int find_missing_slices(struct check *check)
{
    const struct cluster *cluster = check->session->cluster;
    int rc = 0;

    for (unsigned i = 0; rc == 0 && cluster->coding.last_id != 0 && i < cluster->ntargets; i++)
        rc = capstan_ec_list(check->session, cluster->target_ids[i], CAPSTAN_EC_ALL, NULL, take_coded, check);
    return rc;
}

/*
 * Judging.
 */

static void suspect(struct check *check, enum capstan_problem_kind kind,
                    const struct thing *thing, uint64_t wanted)
{
    if (check->rc == 0)
        check->rc = mem_reserve(&check->suspects, &check->suspects_room,
                                check->nsuspects + 1, sizeof(*check->suspects));
    if (check->rc == 0)
        check->suspects[check->nsuspects++] =
            (struct suspect){kind, *thing, wanted};
}

static void judge_entry(struct check *check, const struct thing *entry)
{
    check->counts.entries++;
    if (!has(check, 'a', entry->b) && !has(check, KIND_PARENT, entry->b))
        suspect(check, CAPSTAN_PROBLEM_DANGLING, entry, 0);
}

/* Its home and its columns are asked now; one that is gone by now is right. */
static void judge_sealed(struct check *check, const struct thing *inode)
{
    struct cli_verdict verdict;
    int rc = check->rc != 0 ? check->rc
                            : cli_tier_check(check->session, inode->a, &verdict);

    if (rc == 0 && verdict.is_wrong)
        suspect(check, verdict.kind, inode, verdict.turn);
    else if (rc != -ESTALE)
        check->rc = rc;
}

static void judge_inode(struct check *check, const struct thing *inode)
{
    size_t names;
    const struct thing *entry = find(check, 'e', inode->a, &names);

    check->counts.inodes++;
    if (inode->state == PROTO_CHECK_LAYOUT)
        suspect(check, CAPSTAN_PROBLEM_LAYOUT, inode, 0);
    if (inode->state == PROTO_CHECK_SEALED && inode->n > 0)
        judge_sealed(check, inode);
    if (inode->a == INO_ROOT)
        return;
    if (names == 0 && !has(check, 'o', inode->a))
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
    struct tally *tallies = mem_calloc(check->nthings + 1, sizeof(*tallies));
    size_t i, n = 0, used = 0;

    if (tallies == NULL)
        return -ENOMEM;
    for (i = 0; i < check->nthings; i++) {
        const struct thing *thing = &check->things[i];

        if (thing->kind == 'e')
            tallies[n++] = (struct tally){thing->a, thing->target, 1,
                                          thing->type == INODE_DIR};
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
static int find_lost_directories(struct check *check, const struct tally *tallies,
                                 size_t ntallies)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < ntallies; i++) {
        uint64_t dir = tallies[i].dir;

        if ((i == 0 || dir != tallies[i - 1].dir) && !has(check, 'a', dir))
            rc = keep(check, cli_home(check->session, dir),
                      &(struct proto_check){
                          .kind = KIND_PARENT, .type = INODE_DIR, .a = dir});
    }
    return rc;
}

static void judge_dir(struct check *check, const struct thing *dir,
                      const struct tally *tallies, size_t ntallies)
{
    struct tally key = {.dir = dir->a, .target = dir->target};
    const struct tally *tally = bsearch(&key, tallies, ntallies,
                                        sizeof(*tallies), tally_order);
    uint64_t entries = tally != NULL ? tally->entries : 0;
    uint64_t subdirs = tally != NULL ? tally->subdirs : 0;

    if (dir->b != entries || dir->n != (uint32_t)subdirs)
        suspect(check, CAPSTAN_PROBLEM_COUNTS, dir, entries);
    if (dir->type != 0 && has(check, 'a', dir->a))
        suspect(check, CAPSTAN_PROBLEM_FROZEN, dir, 0);
}

/* Objects are listed when all records are: so those of a file that was removed
 * meanwhile have an orphan, or are gone. */
static void judge_object(struct check *check, const struct thing *object)
{
    if (object->state == PROTO_CHECK_SUMS)
        suspect(check, CAPSTAN_PROBLEM_SUMS, object, 0);
    else if (object->state == PROTO_CHECK_FORMAT)
        suspect(check, CAPSTAN_PROBLEM_FORMAT, object, 0);
    else if (object->state == PROTO_CHECK_MISSING)
        suspect(check, CAPSTAN_PROBLEM_MISSING, object, 0);
    else if (object->state == PROTO_CHECK_SHORT && has(check, 'e', object->a))
        suspect(check, CAPSTAN_PROBLEM_INCOMPLETE, object, 0);
    if (object->a == 0) /* the list of boots */
        return;
    if (object->kind == PROTO_CHECK_OBJECT && !has(check, 'a', object->a) &&
        !has(check, 'o', object->a))
        suspect(check, CAPSTAN_PROBLEM_STRAY, object, 0);
}

static void judge_thing(struct check *check, const struct thing *thing,
                        const struct tally *tallies, size_t ntallies)
{
    if (thing->state == PROTO_CHECK_DAMAGED) {
        suspect(check, CAPSTAN_PROBLEM_DAMAGED, thing, 0);
        return;
    }
    switch (thing->kind) {
    case 'e':
        judge_entry(check, thing);
        break;
    case 'a':
        judge_inode(check, thing);
        break;
    case 'f':
        judge_dir(check, thing, tallies, ntallies);
        break;
    case 'm':
        suspect(check, CAPSTAN_PROBLEM_UNSETTLED, thing, 0);
        break;
    case 'p':
        if (!has(check, 'm', thing->b))
            suspect(check, CAPSTAN_PROBLEM_LOCKED, thing, 0);
        break;
    case 'o': /* one that is held open has its inode */
        if (!has(check, 'a', thing->a))
            suspect(check, CAPSTAN_PROBLEM_ORPHAN, thing, 0);
        break;
    case PROTO_CHECK_OBJECT:
    case KIND_UNLISTED:
        judge_object(check, thing);
        break;
    case KIND_SLICE:
        if (thing->n == 0 && thing->a != 0 && !has(check, 'o', thing->a))
            suspect(check, CAPSTAN_PROBLEM_STRAY_SLICE, thing, 0);
        break;
    case KIND_SILENT:
        suspect(check, CAPSTAN_PROBLEM_SILENT, &(struct thing){.kind = KIND_SILENT, .target = thing->target, .text = thing->text}, 0);
        break;
    case KIND_MISSING:
        suspect(check, CAPSTAN_PROBLEM_SLICE, thing, 0);
        break;
    case KIND_UNREADABLE:
        suspect(check, CAPSTAN_PROBLEM_UNREADABLE, thing, 0);
        break;
    case KIND_PARENT:
        suspect(check, CAPSTAN_PROBLEM_DIRECTORY, thing, 0);
        break;
    default:
        break;
    }
}

/* One pass: collect the records, and list the suspects among them. */
static int compare(struct check *check)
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
    if (check->nthings > check->nsorted)
        sort(check);
    check->counts.entries = check->counts.inodes = 0;
    check->nsuspects = 0;
    for (size_t i = 0; i < check->nthings; i++)
        judge_thing(check, &check->things[i], tallies, ntallies);
    free(tallies);
    return check->rc;
}

/*
 * Repairing.
 */

static int send_repair(struct check *check, uint16_t target,
                       const struct proto_req_repair *req)
{
    struct cli_call call = {
        .target = target, .opcode = PROTO_OP_repair, .req.repair = *req};

    return cli_ask(check->session, &call, "repair");
}

static struct proto_bytes text_of(const struct check *check,
                                  const struct thing *thing)
{
    const char *text = check->texts + thing->text;

    return (struct proto_bytes){(const uint8_t *)text, (uint32_t)strlen(text)};
}

static int lost_and_found(struct check *check, uint64_t *dir_out)
{
    int rc = capstan_mkdir(check->session, "/lost+found", 0700);

    if (rc != 0 && rc != -EEXIST)
        return rc;
    return capstan_resolve(check->session, "/lost+found", 0, dir_out);
}

/* A name for what has none; then the inode hears how many it has. */
static int rename_lost(struct check *check, const struct thing *inode)
{
    struct capstan_session *session = check->session;
    char text[32];
    struct cli_name name = {.text = text};
    struct proto_req_repair req = {.what = PROTO_REPAIR_NAME,
                                   .b = inode->a,
                                   .n = inode->type};
    int rc = lost_and_found(check, &name.parent);

    if (rc != 0)
        return rc;
    name.len = (size_t)snprintf(text, sizeof(text), "#%016llx",
                                (unsigned long long)inode->a);
    req.a = name.parent;
    req.text = cli_text(&name);
    rc = send_repair(check, cli_name_owner(session, &name), &req);
    if (rc != 0)
        return rc;
    req = (struct proto_req_repair){
        .what = inode->type == INODE_DIR ? PROTO_REPAIR_PARENT
                                         : PROTO_REPAIR_NLINK,
        .a = inode->a,
        .b = name.parent,
        .n = 1,
    };
    return send_repair(check, inode->target, &req);
}

/* Its owner is not known: it becomes the caller's. */
static int revive_directory(struct check *check, const struct thing *dir)
{
    size_t n;
    const struct thing *entry = find(check, 'e', dir->a, &n);
    const struct proto_req_repair req = {.what = PROTO_REPAIR_DIRECTORY,
                                         .a = dir->a,
                                         .b = entry != NULL ? entry->a : INO_ROOT,
                                         .n = check->session->cred.uid};
    int rc = send_repair(check, dir->target, &req);

    return rc == 0 && entry == NULL ? rename_lost(check, dir) : rc;
}

static int free_stray(struct check *check, const struct thing *object)
{
    struct cli_call call = {.target = object->target,
                            .opcode = PROTO_OP_obj_destroy,
                            .req.obj_destroy.ino = object->a};

    if (!(check->flags & CAPSTAN_CHECK_FREE_STRAY))
        return -ENOTSUP;
    return cli_ask(check->session, &call, "repair");
}

/* A slice whose home cannot read its file's record is no stray. */
static int free_stray_slice(struct check *check, const struct thing *slice)
{
    struct capstan_ec_file file;

    return capstan_ec_stat(check->session, slice->a, &file) == -ESTALE
               ? free_stray(check, slice)
               : -ENOTSUP;
}

/* @return 0: it is right now; else it is not. */
static int repair(struct check *check, const struct suspect *suspect)
{
    const struct thing *thing = &suspect->thing;
    struct proto_req_repair req = {.a = thing->a, .b = thing->b};

    switch (suspect->kind) {
    case CAPSTAN_PROBLEM_DANGLING:
        req.what = PROTO_REPAIR_ENTRY;
        req.text = text_of(check, thing);
        break;
    case CAPSTAN_PROBLEM_LOST:
        return rename_lost(check, thing);
    case CAPSTAN_PROBLEM_DIRECTORY:
        return revive_directory(check, thing);
    case CAPSTAN_PROBLEM_STRAY:
        return free_stray(check, thing);
    case CAPSTAN_PROBLEM_STRAY_SLICE:
        return free_stray_slice(check, thing);
    case CAPSTAN_PROBLEM_NLINK:
        req.what = PROTO_REPAIR_NLINK;
        req.n = (uint32_t)suspect->wanted;
        break;
    case CAPSTAN_PROBLEM_PARENT:
        req.what = PROTO_REPAIR_PARENT;
        req.b = suspect->wanted;
        break;
    case CAPSTAN_PROBLEM_COUNTS:
        req.what = PROTO_REPAIR_COUNTS;
        break;
    case CAPSTAN_PROBLEM_FROZEN:
        req.what = PROTO_REPAIR_THAW;
        break;
    case CAPSTAN_PROBLEM_LOCKED:
        req.what = PROTO_REPAIR_LOCK;
        req.text = text_of(check, thing);
        break;
    case CAPSTAN_PROBLEM_SLICE:
        return capstan_ec_replace(check->session, thing->b, true);
    case CAPSTAN_PROBLEM_SEALING:
        return capstan_seal(check->session, thing->a);
    case CAPSTAN_PROBLEM_UNSEALED:
    case CAPSTAN_PROBLEM_LEFTOVER:
        return cli_tier_repair(check->session, thing->a);
    default:
        return -ENOTSUP;
    }
    return send_repair(check, thing->target, &req);
}

/*
 * Telling.
 */

static const struct {
    const char *name, *prose;
} kinds[] = {
#define X(NAME, name, prose) {name, prose},
    CAPSTAN_PROBLEMS(X)
#undef X
};

static int suspect_order(const void *one, const void *two)
{
    const struct suspect *a = one, *b = two;
    const uint64_t x[] = {a->kind,    a->thing.target, a->thing.a,
                          a->thing.b, a->thing.n,      a->wanted};
    const uint64_t y[] = {b->kind,    b->thing.target, b->thing.a,
                          b->thing.b, b->thing.n,      b->wanted};

    for (size_t i = 0; i < sizeof(x) / sizeof(x[0]); i++)
        if (x[i] != y[i])
            return x[i] < y[i] ? -1 : 1;
    return 0;
}

static bool was_before(const struct check *check, const struct suspect *suspect)
{
    return bsearch(suspect, check->before, check->nbefore,
                   sizeof(*check->before), suspect_order) != NULL;
}

/* The suspects of one pass are kept for the next. */
static void keep_suspects(struct check *check)
{
    free(check->before);
    qsort(check->suspects, check->nsuspects, sizeof(*check->suspects),
          suspect_order);
    check->before = check->suspects;
    check->nbefore = check->nsuspects;
    check->suspects = NULL;
    check->suspects_room = 0;
}

struct told {
    struct capstan_problem problem; /* first */
    const char *path;
    char room[PATH_LEN_MAX];
};

const char *capstan_problem_path(const struct capstan_problem *problem)
{
    return ((const struct told *)problem)->path;
}

/* Put a slash and a name before the path. @return false: there is no room. */
static bool prepend(struct told *told, const char *name)
{
    size_t len = strlen(name), at = (size_t)(told->path - told->room);

    if (len + sizeof("/...") > at) {
        told->path = memcpy(told->room + at - 3, "...", 3);
        return false;
    }
    told->room[at - len - 1] = '/';
    memcpy(told->room + at - len, name, len);
    told->path -= len + 1;
    return true;
}

/* From the file up to the root, or to an inode without a name. */
static void find_path(const struct check *check, const struct thing *thing,
                      struct told *told)
{
    uint64_t ino = thing->a;
    char number[32];
    size_t n;

    told->path = told->room + sizeof(told->room) - 1;
    if (thing->kind == 'e' || thing->kind == 'p')
        prepend(told, check->texts + thing->text);
    else if (thing->kind == 'm' || thing->kind == 'o' ||
             (!has(check, 'a', ino) && !has(check, 'e', ino) &&
              thing->kind != KIND_PARENT) ||
             has(check, 'o', ino))
        return;
    while (ino != INO_ROOT && (thing = find(check, 'e', ino, &n)) != NULL) {
        if (!prepend(told, check->texts + thing->text))
            return;
        ino = thing->a;
    }
    snprintf(number, sizeof(number), "lost+found/#%016llx", (unsigned long long)ino);
    if (ino != INO_ROOT)
        prepend(told, number);
    else if (*told->path == '\0')
        prepend(told, "");
}

static void tell(struct check *check, const struct suspect *suspect)
{
    const struct thing *thing = &suspect->thing;
    bool is_entry = thing->kind == 'e' || thing->kind == 'p';
    struct told told = {.room = ""};

    told.problem = (struct capstan_problem){
        .kind = suspect->kind,
        .name = kinds[suspect->kind].name,
        .prose = kinds[suspect->kind].prose,
        .target = thing->target,
        .ino = thing->kind == 'p' ? 0 : number_of(thing),
        .dir = is_entry ? thing->a : 0,
        .text = check->texts + thing->text,
    };
    find_path(check, thing, &told);
    if (check->options->is_repair)
        told.problem.is_repaired = repair(check, suspect) == 0;
    check->counts.problems++;
    check->counts.repaired += told.problem.is_repaired;
    if (check->options->problem != NULL)
        check->options->problem(check->options->ctx, &told.problem);
}

static void wait_a_little(struct capstan_session *session)
{
    uint64_t until = clock_now(session->clock) + AGAIN_NS;

    while (clock_now(session->clock) < until)
        cli_turn(session, until);
}

/* Another pass, after which only the suspects of all passes are left. */
static int look_again(struct check *check)
{
    size_t kept = 0;
    int rc;

    keep_suspects(check);
    wait_a_little(check->session);
    rc = compare(check);
    for (size_t i = 0; rc == 0 && i < check->nsuspects; i++)
        if (was_before(check, &check->suspects[i]))
            check->suspects[kept++] = check->suspects[i];
    check->nsuspects = kept;
    return rc;
}

/* True if a suspect is work that its server repeats until it succeeds. */
static bool may_settle(const struct check *check)
{
    for (size_t i = 0; i < check->nsuspects; i++)
        if (check->suspects[i].kind == CAPSTAN_PROBLEM_UNSETTLED ||
            check->suspects[i].kind == CAPSTAN_PROBLEM_ORPHAN)
            return true;
    return false;
}

static int run(struct check *check)
{
    int rc = compare(check);

    if (rc == 0 && check->nsuspects > 0)
        rc = look_again(check);
    for (unsigned n = 2; rc == 0 && n < PASSES_MAX && may_settle(check); n++)
        rc = look_again(check);
    for (size_t i = 0; rc == 0 && i < check->nsuspects; i++)
        tell(check, &check->suspects[i]);
    return rc;
}

int capstan_check(struct capstan_session *session,
                  const struct capstan_check_options *options,
                  struct capstan_check_counts *counts_out)
{
    return capstan_check_with(session, options, 0, counts_out);
}

int capstan_check_with(struct capstan_session *session,
                       const struct capstan_check_options *options,
                       unsigned flags, struct capstan_check_counts *counts_out)
{
    struct check check = {.session = session, .options = options, .flags = flags};
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if ((flags & ~CAPSTAN_CHECK_FREE_STRAY) != 0)
        return cli_fail(session, -EINVAL, "check: flags");
    rc = run(&check);
    free(check.suspects);
    free(check.before);
    free(check.things);
    free(check.texts);
    if (rc == -ENOMEM)
        return cli_fail(session, rc, "check");
    if (rc == 0)
        *counts_out = check.counts;
    return rc;
}
