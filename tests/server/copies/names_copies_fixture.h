/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names and their copies: a primary of either form over kv_mem, copies beside
 * it, and between them wires that are slow, repeat what they carry and forget
 * answers, all from a seed.
 */
#ifndef TESTS_SERVER_NAMES_COPIES_FIXTURE_H
#define TESTS_SERVER_NAMES_COPIES_FIXTURE_H

#include "doubles/kv_mem.h"

#include "base/unit.h"

/* The gate with a hole that a test may open. */
#include "server/copies/names/log_private.h"
static bool is_gate_open;
static uint64_t passed_or_all(struct names_log *log, bool is_synced)
{
    return is_gate_open ? UINT64_MAX : names_log_passed(log, is_synced);
}
#define names_log_passed passed_or_all
#include "server/copies/names/gate.c"
#undef names_log_passed

#include "server/copies/names/apply.c" /* what a copy holds */

#include "base/rng.h"
#include "meta/names_key.h"

#include <string.h>

#define TARGET 7
#define NCOPIES 3
#define NPROBES 64
#define NNAMES 400

struct probe {
    struct names_op op; /* first */
    unsigned name;
    bool is_busy;
    bool is_lookup;
    bool is_unlink;
};

/* A copy, and the wire to it. */
struct copy {
    struct kv_mem_disk *disk;
    struct names_apply *apply;
    struct names_apply_op op;
    uint8_t *bytes; /* of the part under way, or of the last one */
    struct names_part part;
    uint8_t *late; /* an earlier part, which comes once more */
    size_t late_len;
    unsigned delay; /* turns until the wire moves again */
    bool is_joined;
    bool is_sent;     /* the copy works on it */
    bool is_answered; /* the answer is under way */
    bool is_stopped;  /* nothing moves */
    bool is_late;     /* the copy works on the late part */
    bool is_whole;    /* as of the last turn */
    int rc;           /* of the last part */
};

static const struct names_exec_driver *driver;
static struct kv_mem_disk *disk;
static struct names_log *names_log;
static struct names_exec *names_exec;
static struct copy copies[NCOPIES];
static struct probe probes[NPROBES];
static struct rng rng;
static uint64_t run_number = 100;
static bool is_kept;     /* names are never removed */
static bool has_threads; /* copies have one each */
static bool may_fail;    /* for want of memory */
static unsigned
    nmissing[2]; /* results that a whole copy did not have; of reads */
static unsigned ndone;
static bool is_told[NNAMES + 1]; /* a result has told of this name */

/*
 * The primary.
 */

static inline int try_start(const struct kv_driver *kv, struct kv_config config)
{
    static struct members members;
    struct names_exec_config exec = {.kv = kv,
                                     .kv_config = config,
                                     .target = TARGET,
                                     .members = &members,
                                     .log = names_log};

    members_set(&members, 1, &(uint16_t){TARGET}, 1);
    return names_exec_create(driver, &exec, &names_exec);
}

/* whole: bit i for copy i, which joins before the store is open. */
static inline void start(unsigned whole)
{
    CU_ASSERT_EQUAL_FATAL(names_log_create(++run_number, &names_log), 0);
    if (rng_chance(&rng, 50))
        names_log->keep_max = rng_below(&rng, 100000);
    for (unsigned i = 0; i < NCOPIES; i++)
        if (whole & 1u << i) {
            names_log_join(names_log, i, true);
            copies[i].is_joined = true;
        }
    CU_ASSERT_EQUAL_FATAL(try_start(&kv_mem, (struct kv_config){.disk = disk}),
                          0);
}

static inline void stop(void)
{
    names_exec_destroy(&names_exec);
    names_log_destroy(&names_log);
    for (unsigned i = 0; i < NPROBES; i++)
        probes[i].is_busy = false;
    for (unsigned i = 0; i < NCOPIES; i++)
        copies[i].is_joined = copies[i].is_answered = false;
}

static inline void open_copy(struct copy *copy)
{
    copy->is_sent = copy->is_late = false;
    CU_ASSERT_EQUAL_FATAL(
        names_apply_open(&kv_mem, &(struct kv_config){.disk = copy->disk},
                         !has_threads, &copy->apply),
        0);
}

static inline void set_up(unsigned whole)
{
    CU_ASSERT_EQUAL_FATAL(kv_mem_disk_create(&disk), 0);
    memset(probes, 0, sizeof(probes));
    memset(copies, 0, sizeof(copies));
    memset(nmissing, 0, sizeof(nmissing));
    memset(is_told, 0, sizeof(is_told));
    ndone = 0;
    for (unsigned i = 0; i < NCOPIES; i++) {
        CU_ASSERT_EQUAL_FATAL(kv_mem_disk_create(&copies[i].disk), 0);
        open_copy(&copies[i]);
    }
    start(whole);
}

static inline void tear_down(void)
{
    if (names_exec != NULL)
        stop();
    for (unsigned i = 0; i < NCOPIES; i++) {
        names_apply_close(&copies[i].apply);
        kv_mem_disk_destroy(&copies[i].disk);
        free(copies[i].bytes);
        free(copies[i].late);
    }
    kv_mem_disk_destroy(&disk);
}

/*
 * Operations.
 */

static inline struct name name_of(unsigned i, char text[16])
{
    snprintf(text, 16, "n%u", i);
    return (struct name){INO_ROOT, text, strlen(text)};
}

static inline void run_probe(struct names_op *op, struct names *names)
{
    struct probe *probe = (struct probe *)op;
    struct inode inode = {.type = INODE_SYMLINK, .mode = 0777};
    struct names_gone gone = {.now_ns = 1};
    char text[16];
    struct name name = name_of(probe->name, text);

    if (probe->is_lookup)
        op->rc = names_lookup(names, &name, &inode);
    else if (probe->is_unlink)
        op->rc = names_unlink(names, &name, &gone, &inode);
    else
        op->rc = names_insert(names, &name, &inode);
    op->is_broken = op->rc == -ENOMEM;
}

static inline bool copy_has(const struct copy *copy, unsigned i)
{
    char text[16];
    struct name name = name_of(i, text);
    struct names_key key = names_key_entry(&name);
    unsigned char value[64];
    size_t len;

    return kv_get(copy->apply->exec->kv, key.bytes, key.len, value,
                  sizeof(value), &len) == 0;
}

/* Where nothing is removed, what one result told of must be at each copy. */
static inline void check_result(const struct probe *probe)
{
    if (!is_kept || (probe->op.rc != 0 && probe->op.rc != -EEXIST))
        return;
    is_told[probe->name] = true;
    for (unsigned i = 0; i < NCOPIES; i++)
        if (copies[i].is_joined && names_log_is_whole(names_log, i) &&
            !copy_has(&copies[i], probe->name))
            nmissing[probe->is_lookup]++;
}

static inline void end_probe(struct names_op *op)
{
    struct probe *probe = (struct probe *)op;

    check_result(probe);
    probe->is_busy = false;
    ndone++;
}

static inline struct probe *submit(unsigned name, bool is_lookup)
{
    struct probe *probe = probes;

    while (probe < probes + NPROBES && probe->is_busy)
        probe++;
    CU_ASSERT_FATAL(probe < probes + NPROBES);
    *probe = (struct probe){
        .op = {.run = run_probe, .done = end_probe, .is_write = !is_lookup},
        .name = name,
        .is_busy = true,
        .is_lookup = is_lookup};
    names_exec_submit(names_exec, &probe->op);
    return probe;
}

static inline void submit_any(void)
{
    static unsigned name; /* often that of the one before */
    struct probe *probe;

    if (names_exec->pending + 2 >= NPROBES)
        return;
    if (rng_chance(&rng, 60))
        name = (unsigned)rng_below(&rng, NNAMES);
    probe = submit(name, rng_chance(&rng, 40));
    probe->is_unlink = !is_kept && rng_chance(&rng, 40);
    probe->op.wants_sync = rng_chance(&rng, 5);
    probe->op.is_short = rng_chance(&rng, 50);
}

/*
 * The wire.
 */

static inline void leave(unsigned i)
{
    names_log_leave(names_log, i);
    copies[i].is_joined = copies[i].is_answered = false;
}

static inline void join(unsigned i, bool is_whole)
{
    names_log_join(names_log, i, is_whole);
    copies[i].is_joined = true;
}

static inline void end_part(struct names_apply_op *op)
{
    struct copy *copy = (struct copy *)((char *)op - offsetof(struct copy, op));

    copy->is_sent = false;
    copy->is_answered = !copy->is_late;
    copy->is_late = false;
    copy->rc = op->rc;
}

static inline void deliver(struct copy *copy, const uint8_t *bytes, size_t len)
{
    copy->op =
        (struct names_apply_op){.bytes = bytes, .len = len, .done = end_part};
    copy->is_sent = true;
    names_apply_submit(copy->apply, &copy->op);
}

static inline bool send_late(struct copy *copy)
{
    if (copy->late == NULL || !rng_chance(&rng, 20))
        return false;
    copy->is_late = true;
    deliver(copy, copy->late, copy->late_len);
    return true;
}

/* The last part is replaced, and may come once more at any time. */
static inline void keep_late(struct copy *copy)
{
    if (!rng_chance(&rng, 20)) {
        free(copy->bytes);
        return;
    }
    free(copy->late);
    copy->late = copy->bytes;
    copy->late_len = copy->part.len;
}

static inline void send_next(unsigned i)
{
    struct copy *copy = &copies[i];
    struct names_part part;

    if (send_late(copy) || !names_log_next(names_log, i, &part))
        return;
    keep_late(copy);
    copy->bytes = malloc(part.len);
    CU_ASSERT_PTR_NOT_NULL_FATAL(copy->bytes);
    memcpy(copy->bytes, part.bytes, part.len);
    copy->part = part;
    deliver(copy, copy->bytes, part.len);
}

/* The answer arrives, or is lost and the part comes again. */
static inline void answer(unsigned i)
{
    struct copy *copy = &copies[i];

    copy->is_answered = false;
    if (copy->rc != 0) {
        CU_ASSERT(copy->rc == -ESTALE || (may_fail && copy->rc == -ENOMEM));
        if (copy->rc == -ESTALE)
            names_log_refused(names_log, i, &copy->op.at);
        else
            names_log_join(names_log, i, false);
    } else if (rng_chance(&rng, 80)) {
        names_log_acked(names_log, i, &copy->part);
    }
}

/* @return whether it has moved. */
static inline bool move_wire(unsigned i)
{
    struct copy *copy = &copies[i];
    if (names_apply_poll(copy->apply) > 0)
        return true;
    if (copy->is_stopped || !copy->is_joined || copy->is_sent)
        return false;
    if (copy->delay > 0) {
        copy->delay--;
        return true;
    }
    if (names_log_failure(names_log, i) != 0) {
        CU_ASSERT(may_fail);
        leave(i);
        join(i, false);
    }
    copy->delay = (unsigned)rng_below(&rng, 4);
    if (copy->is_answered)
        answer(i);
    else
        send_next(i);
    return copy->is_sent || copy->delay > 0;
}

/* A copy that has become whole must have what went without it. */
static inline void check_whole(unsigned i)
{
    bool is_whole = copies[i].is_joined && names_log_is_whole(names_log, i);

    if (is_kept && is_whole && !copies[i].is_whole)
        for (unsigned name = 0; name < NNAMES; name++)
            if (is_told[name] && !copy_has(&copies[i], name))
                nmissing[0]++;
    copies[i].is_whole = is_whole;
}

static inline void turn(void)
{
    bool has_moved = names_exec_poll(names_exec) > 0;

    for (unsigned i = 0; i < NCOPIES; i++)
        has_moved = move_wire(i) || has_moved;
    for (unsigned i = 0; i < NCOPIES; i++)
        check_whole(i);
    if (!has_moved)
        sched_yield(); /* a thread may need the processor */
}

static inline bool is_settled(void)
{
    struct names_part part;

    if (names_exec->pending > 0)
        return false;
    for (unsigned i = 0; i < NCOPIES; i++)
        if (copies[i].is_joined &&
            (copies[i].is_sent || copies[i].is_answered ||
             !names_log_is_whole(names_log, i) ||
             names_log_next(names_log, i, &part)))
            return false;
    return true;
}

static inline void settle(void)
{
    while (!is_settled())
        turn();
}

/*
 * Pairs.
 */

struct dump {
    uint8_t *bytes;
    size_t len;
    size_t npairs;
};

static inline bool dump_one(void *ctx, const void *key, size_t key_len,
                            const void *value, size_t value_len)
{
    struct dump *dump = ctx;
    size_t lens[2] = {key_len, value_len};

    dump->bytes =
        realloc(dump->bytes, dump->len + sizeof(lens) + key_len + value_len);
    CU_ASSERT_PTR_NOT_NULL_FATAL(dump->bytes);
    memcpy(dump->bytes + dump->len, lens, sizeof(lens));
    dump->len += sizeof(lens);
    memcpy(dump->bytes + dump->len, key, key_len);
    dump->len += key_len;
    memcpy(dump->bytes + dump->len, value, value_len);
    dump->len += value_len;
    dump->npairs++;
    return true;
}

static inline struct dump dump_of(struct kv *kv)
{
    struct dump dump = {0};

    CU_ASSERT_EQUAL(kv_each(kv, "", 0, "", 0, dump_one, &dump), 0);
    return dump;
}

static inline void check_equal(const struct copy *copy)
{
    struct dump mine = dump_of(names_log->feed.kv);
    struct dump theirs = dump_of(copy->apply->exec->kv);

    CU_ASSERT_EQUAL(mine.npairs, theirs.npairs);
    CU_ASSERT(mine.len == theirs.len &&
              memcmp(mine.bytes, theirs.bytes, mine.len) == 0);
    CU_ASSERT(names_apply_is_whole(copy->apply));
    free(mine.bytes);
    free(theirs.bytes);
}

static inline void work(unsigned turns)
{
    for (unsigned i = 0; i < turns; i++) {
        if (rng_chance(&rng, 10)) /* as a busy executor would, among others */
            names_log_fill(names_log, names_exec);
        submit_any();
        turn();
    }
}

/* Pairs that no primary ever had, or had long ago. */
static inline void litter(struct copy *copy)
{
    struct kv *kv = copy->apply->exec->kv;
    char key[32];

    CU_ASSERT_EQUAL_FATAL(kv_begin(kv), 0);
    for (uint64_t i = rng_chance(&rng, 20) ? 6000 : 300; i > 0; i--) {
        snprintf(key, sizeof(key), "%c%llx", (char)('a' + i % 26),
                 (unsigned long long)rng_next(&rng));
        CU_ASSERT_EQUAL(kv_put(kv, key, strlen(key), key, i % 8), 0);
    }
    CU_ASSERT_EQUAL(kv_commit(kv, false), 0);
}

#endif
