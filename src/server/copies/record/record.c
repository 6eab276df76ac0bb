/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: the file is mapped; of its two slots the valid one with the
 * higher version is the state. record_keep() writes the other slot and syncs
 * it.
 *
 * Possible failure modes are: a new file (zeros: the state of a copy that holds
 * nothing); a torn slot (the other one counts); both torn (refused); the
 * machine has restarted (the lanes are forgotten, so every object counts as
 * missing); the device fails under the mapping (it becomes zeros, which say
 * that the others may lack anything, and nothing is written any more).
 */
#include "server/copies/record/record.h"

#include "base/crc32c.h"
#include "base/err.h"
#include "base/guarded.h"
#include "base/log.h"
#include "proto/wire.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define ENDED UINT64_MAX /* in the place of a machine: all was written */
#define MAGIC 0x3259504f43504143ull /* "CAPCOPY2" */

static_assert(sizeof(struct record_slot) == 4096, "a slot is one page");

static uint32_t check_of(const struct record_slot *slot)
{
    return crc32c(0, slot, offsetof(struct record_slot, check));
}

static bool is_valid(const struct record_slot *slot)
{
    return slot->magic == MAGIC && slot->check == check_of(slot);
}

/* Return the valid slot with the higher version, or NULL. */
static struct record_slot *current(struct record_file *file)
{
    struct record_slot *a = &file->slots[0], *b = &file->slots[1];

    if (!is_valid(a))
        return is_valid(b) ? b : NULL;
    return is_valid(b) && b->version > a->version ? b : a;
}

static int map_file(const char *directory, struct record_file **file_out)
{
    char path[PATH_MAX];
    void *at = MAP_FAILED;
    int fd, rc = 0;

    snprintf(path, sizeof(path), "%s/copies", directory);
    fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (fd >= 0 && ftruncate(fd, sizeof(**file_out)) == 0)
        at = mmap(NULL, sizeof(**file_out), PROT_READ | PROT_WRITE, MAP_SHARED,
                  fd, 0);
    if (at == MAP_FAILED) {
        rc = -errno;
        log_error("cannot open %s: %m", path);
    }
    if (fd >= 0)
        close(fd);
    *file_out = at;
    return rc;
}

static int take_state(struct copy_record *record, const char *directory)
{
    static const struct record_slot empty;
    const struct record_slot *slot = current(record->file);

    if (slot != NULL) {
        record->state = slot->state;
        return 0;
    }
    if (memcmp(record->file->slots, &empty, sizeof(empty)) == 0)
        return 0;
    log_error("%s/copies is damaged, or of a format that this server does not "
              "know; without the file the copy is filled anew",
              directory != NULL ? directory : "");
    return -EINVAL;
}

int record_open(struct copy_record *record, const char *directory,
                struct record_file *memory, uint64_t machine)
{
    int rc = 0;

    *record = (struct copy_record){.machine = machine,
                                   .directory =
                                       directory != NULL ? directory : "a copy",
                                   .file = memory,
                                   .guard = -1};
    if (directory != NULL) {
        rc = map_file(directory, &record->file);
        if (rc != 0)
            return rc;
        record->is_mapped = true;
        record->guard = guarded_hold(record->file, sizeof(*record->file));
    }
    record->lanes = &record->file->lanes;
    record->marks = &record->file->marks;
    rc = take_state(record, directory);
    if (rc != 0) {
        record_close(record);
        return rc;
    }
    mark_raise(&record->marks->own, mark_of_term(record->state.view.term));
    if (record->state.machine == ENDED) { /* it holds for this process alone */
        record->state.machine = machine;
        if (record->lanes->machine == ENDED)
            record->lanes->machine = machine;
        rc = record_keep(record);
    }
    if (record->lanes->machine != machine || machine == 0) {
        memset(record->lanes, 0, sizeof(*record->lanes));
        record->lanes->machine = machine;
    }
    for (unsigned i = 0; i < COPIES_MAX; i++)
        dirty_map_recount(&record->lanes->of[i].missing);
    dirty_map_recount(&record->lanes->in_flight.crowd);
    return rc;
}

void record_close(struct copy_record *record)
{
    if (record->is_mapped) {
        guarded_release(record->guard);
        munmap(record->file, sizeof(*record->file));
    }
    record->file = NULL;
    record->is_mapped = false;
}

int record_keep(struct copy_record *record)
{
    struct record_slot *now = current(record->file);
    struct record_slot *next =
        &record->file->slots[now == &record->file->slots[0]];
    int rc = 0;

    next->version = now != NULL ? now->version + 1 : 1;
    next->state = record->state;
    next->magic = MAGIC;
    next->check = check_of(next);
    if (record->is_mapped &&
        msync(record->file, sizeof(*record->file), MS_SYNC) != 0)
        rc = -errno;
    if (guarded_is_lost(record->guard))
        rc = -EIO;
    if (rc != 0)
        log_error("cannot write the file `copies`: %s", err_text(rc));
    else
        record->marks->kept = record->marks->own;
    return rc;
}

/*
 * Mark the copy stale if `had`, its own mark, is below `confirmed`.
 * @return false if it is.
 */
static bool verify(struct copy_record *record, uint64_t had, uint64_t confirmed)
{
    if (had >= confirmed)
        return true;
    log_warn("%s was put back to an earlier state (mark %llx, confirmed %llx): "
             "this copy does not serve until another one has filled it",
             record->directory, (unsigned long long)had,
             (unsigned long long)confirmed);
    marks_set_gaps(record->marks, had);
    record->marks->is_stale = 1;
    record->state.machine = record->state.is_whole = record->state.leads = 0;
    record_keep(record);
    return false;
}

bool record_verify(struct copy_record *record, uint64_t confirmed,
                   unsigned confirmer)
{
    const struct copy_marks *marks = record->marks;
    uint64_t before = confirmer < COPIES_MAX ? marks->unproven[confirmer] : 0;

    return !record_has_memory(record) ||
           verify(record, before != 0 ? before : marks->own, confirmed);
}

bool record_verify_kept(struct copy_record *record, uint64_t confirmed)
{
    return record->marks->is_stale ||
           verify(record, record->marks->own, confirmed);
}

void record_receive(struct copy_record *record, uint64_t mark)
{
    unsigned leader = record->state.view.leader % COPIES_MAX;

    mark_raise(&record->marks->own, mark);
    mark_raise(&record->marks->confirmed[leader], mark);
}

uint64_t record_view_age(const struct copy_record *record)
{
    uint64_t age = mark_of_term(record->state.view.term);

    mark_raise(&age, record->marks->published);
    return age;
}

void record_describe(const struct copy_record *record, unsigned self,
                     struct proto_rep_copy_ask *rep,
                     uint8_t marks[PROTO_COPIES_MAX])
{
    rep->id = record->state.id;
    rep->term = record->state.view.term;
    rep->epoch = record->state.view.epoch;
    if (record->file == NULL) /* the target has never had another copy */
        return;
    rep->is_stale = record->marks->is_stale != 0;
    rep->has_gaps = record->marks->has_gaps != 0;
    rep->progress = marks_progress(record->marks);
    rep->view_age = record_view_age(record);
    rep->marks = marks_encode(record->marks, self, marks);
}

void record_distrust(struct copy_record *record)
{
    record->state.machine = record->state.is_whole = 0;
    record->lanes->machine = 0;
    record_keep(record);
}

void record_end(struct copy_record *record, int fd)
{
    if (!record->is_mapped || !record_has_memory(record) || syncfs(fd) != 0 ||
        guarded_is_lost(record->guard))
        return;
    record->lanes->machine = ENDED;
    if (msync(record->file, sizeof(*record->file), MS_SYNC) != 0)
        return;
    record->state.machine = ENDED;
    record_keep(record);
}

struct proto_bytes record_synced(const struct view *view,
                                 uint8_t at[PROTO_COPIES_MAX])
{
    struct wire_out out = {at, at + PROTO_COPIES_MAX};

    for (unsigned i = 0; i < COPIES_MAX; i++)
        wire_put_u64(&out, view->synced[i]);
    return (struct proto_bytes){at, PROTO_COPIES_MAX};
}

bool record_is_there(const char *directory)
{
    char path[PATH_MAX];

    snprintf(path, sizeof(path), "%s/copies", directory);
    return access(path, F_OK) == 0;
}

static bool lists_others(const struct view *view)
{
    for (unsigned i = 0; i < COPIES_MAX; i++)
        if (i != view->leader && view->synced[i] != 0)
            return true;
    return false;
}

int record_go_alone(const char *directory, uint64_t machine)
{
    struct copy_record record;
    int rc;

    if (!record_is_there(directory))
        return 0;
    rc = record_open(&record, directory, NULL, machine);
    if (rc != 0 || record.state.id == 0)
        goto out;
    if (!record.state.leads) {
        log_error("%s is a copy that did not serve its target last: list the "
                  "others in the cluster file",
                  directory);
        rc = -EINVAL;
        goto out;
    }
    if (lists_others(&record.state.view)) {
        log_error("%s has other copies, which etcd would let serve again: list "
                  "them and `etcd:` in the cluster file; `capstan target "
                  "remove-copy` removes them",
                  directory);
        rc = -EINVAL;
        goto out;
    }
    memset(record.lanes, 0, sizeof(*record.lanes));

out:
    record_close(&record);
    return rc;
}
