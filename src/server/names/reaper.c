/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: after a kick, and PACE_NS of patience for requests that are
 * still under way, a sweep looks up to REAPS_MAX orphans up, by the numbers that
 * kicks have told, and ends them side by side, each target after target: here by
 * the object store, elsewhere by a call. An orphan whose every target has
 * acknowledged is forgotten. Others follow until none of these numbers is left.
 *
 * At the start, and when there were more kicks than numbers are kept, a sweep
 * goes through all orphans instead (once it counts them). That is not done for
 * each kick: the database walks over every orphan that was forgotten lately.
 *
 * A file that was never written needs no orphan record. Its number waits for a sweep
 * all the same, in case a write was under way. Mostly there is nothing to do then.
 *
 * A file with a lease (orphans.h) is left out, and is kicked when the lease ends. Its
 * inode then goes first, durably: a reader would take a destroyed object for a hole.
 *
 * The orphan of a slice is one more, on one target. It waits without a call while
 * that target is lost or silent, and ends with a target that is retired.
 *
 * Possible failure modes are: a target that does not answer (the others of the
 * layout are asked all the same, the orphan stays, the sweep goes on behind
 * it, and another sweep begins RETRY_NS after); a damaged orphan (the same);
 * a restart (the first sweep begins with the target).
 */
#include "server/names/reaper.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "map/slices.h"
#include "meta/names_ec.h"
#include "server/data/data.h"
#include "server/server.h"
#include "store/sums/sums.h"

#include <limits.h>
#include <stddef.h>
#include <string.h>
#include <utlist.h>

#define REAPS_MAX 32
#define KNOWN_MAX 4096u
#define PACE_NS (10 * NS_PER_MS)
/* While a tree is being removed, its names go first and its objects then. */
#define BURST_KICKS 4u
#define BURST_GAP_NS (100 * NS_PER_MS)
#define BURST_MAX_NS (3 * NS_PER_SEC)
#define RETRY_NS (2 * NS_PER_SEC)
#define SLICES_RETRY_NS (20 * NS_PER_SEC)
#define SILENT_MAX 32u /* slice targets that are remembered as silent */
#define EXPIRE_NS (100 * NS_PER_MS) /* between looks at the leases */
#define READER_PAUSE_NS (600 * NS_PER_SEC)
#define SHORT_BYTES ((uint64_t)2 << 30) /* or half of a small device */

/* One orphan on its way out. */
struct reap {
    struct names_op op; /* first */
    struct obj_io io;
    struct rpc_call call;
    struct proto_req_obj_destroy req;
    struct reaper *reaper;
    struct layout layout;
    struct layout stripped; /* one that kept its inode may have been striped since */
    unsigned column; /* asked now */
    bool is_held;    /* somebody may have it open */
    bool has_inode;  /* held, or replaced by a rename */
    bool has_failed;
    bool has_dropped; /* slices have got orphans */
};

struct known {
    uint64_t ino;
    bool is_unrecorded;
};

struct reaper {
    struct names_op op; /* first: the list */
    struct srv_target *target;
    struct reap reaps[REAPS_MAX];
    struct known asked[REAPS_MAX]; /* orphans for this list */
    struct known known[KNOWN_MAX]; /* orphans for sweeps to come */
    unsigned nknown;
    uint64_t dropped[NAMES_DROPPED_MAX]; /* new orphans of slices, by a list */
    unsigned ndropped;
    const struct cluster *cluster; /* the newest map when a list began */
    uint16_t silent[SILENT_MAX];   /* by their id, modulo that */
    bool has_skipped;              /* a list has left orphans of slices out */
    uint64_t slices_ns; /* when those are tried again; UINT64_MAX: none waits */
    struct orphans leases;    /* these files are not among the known */
    uint64_t expire_ns;       /* the next look at them; UINT64_MAX: none */
    uint64_t warn_ns;         /* no warning of a full table before then */
    unsigned nleft;  /* of them, for this sweep */
    unsigned nasked;
    bool must_see_all; /* the next sweep: some may not be among the known */
    bool sees_all;     /* this one */
    unsigned nfound;
    unsigned nactive;
    unsigned nhere;       /* objects that this target is destroying */
    struct names_op *due; /* wait for those, to be forgotten in one commit */
    uint64_t cursor; /* list orphans above this number */
    uint64_t total;  /* seen by a list */
    bool is_counted; /* how many there are, since the start */
    uint64_t next_ns;
    uint64_t burst_ns; /* when it began; 0: none holds the next sweep back */
    bool is_settled;   /* a sweep has leased all that was kept at the start */
    bool lacks_lease;  /* this sweep has found no memory for one of those */
    bool is_sweeping;
    bool is_kicked;
    bool has_failed; /* in this sweep */
};

int reaper_create(struct srv_target *target, struct reaper **reaper_out)
{
    struct reaper *reaper = mem_calloc(1, sizeof(*reaper));
    unsigned i;

    if (reaper == NULL)
        return -ENOMEM;
    if (orphans_init(&reaper->leases, target->config.limits.removed_max,
                     clock_now(target->clock)) != 0) {
        free(reaper);
        return -ENOMEM;
    }
    reaper->target = target;
    for (i = 0; i < REAPS_MAX; i++)
        reaper->reaps[i].reaper = reaper;
    reaper->next_ns = clock_now(target->clock);
    reaper->expire_ns = reaper->slices_ns = UINT64_MAX;
    reaper->must_see_all = true;
    *reaper_out = reaper;
    return 0;
}

void reaper_destroy(struct reaper **reaper_p)
{
    if (*reaper_p != NULL)
        orphans_fini(&(*reaper_p)->leases);
    free(*reaper_p);
    *reaper_p = NULL;
}

static void remember(struct reaper *reaper, uint64_t ino)
{
    if (ino == 0 || reaper->nknown == KNOWN_MAX)
        reaper->must_see_all = true;
    else
        reaper->known[reaper->nknown++] = (struct known){ino, false};
}

static void follow_burst(struct reaper *reaper)
{
    uint64_t now = clock_now(reaper->target->clock);

    if (reaper->is_sweeping || reaper->nknown < BURST_KICKS ||
        space_is_low(&reaper->target->space))
        return;
    if (reaper->burst_ns == 0)
        reaper->burst_ns = now;
    if (now < reaper->burst_ns + BURST_MAX_NS)
        reaper->next_ns = now + BURST_GAP_NS;
}

void reaper_kick(struct reaper *reaper, uint64_t ino)
{
    remember(reaper, ino);
    srv_count(reaper->target, COUNTER_orphans, 1);
    reaper_wake(reaper);
    follow_burst(reaper);
}

static void drop_unwritten(struct reaper *reaper)
{
    unsigned n = 0;

    for (unsigned i = 0; i < reaper->nknown; i++)
        if (!reaper->known[i].is_unrecorded ||
            !sums_is_unwritten(reaper->target->objects, reaper->known[i].ino))
            reaper->known[n++] = reaper->known[i];
    reaper->nknown = n;
}

void reaper_kick_unrecorded(struct reaper *reaper, uint64_t ino)
{
    unsigned at = reaper->nknown;

    reaper_kick(reaper, ino);
    if (at < reaper->nknown)
        reaper->known[at].is_unrecorded = true;
}

/*
 * Leases.
 */

static unsigned removed_max(const struct reaper *reaper)
{
    return reaper->target->config.limits.removed_max;
}

/* The limit refuses only further open files. Of grace periods, the oldest end. */
static bool lease(struct reaper *reaper, struct orphan_key key)
{
    uint64_t now = clock_now(reaper->target->clock);
    bool is_open = key.reason == ORPHAN_REPORTED || key.reason == ORPHAN_HELD;
    int rc = orphans_lease(&reaper->leases, key,
                           is_open ? removed_max(reaper) : UINT_MAX, now);

    if (rc == -ENOSPC)
        log_error("inode %#llx is open but cannot be kept: its target holds "
                  "the limit "
                  "of %u removed files; raise --memory",
                  (unsigned long long)key.ino, removed_max(reaper));
    if (reaper->expire_ns == UINT64_MAX)
        reaper->expire_ns = now;
    return rc == 0;
}

static bool has_short_lease(const struct reaper *reaper, uint64_t ino)
{
    return (orphans_reasons(&reaper->leases, ino) & ORPHAN_SHORT) != 0;
}

/* Look at a file whose lease has ended, unless another one ends soon. */
static void release(struct reaper *reaper, uint64_t ino)
{
    if (has_short_lease(reaper, ino))
        return;
    remember(reaper, ino);
    reaper_wake(reaper);
}

void reaper_defer(struct reaper *reaper, struct orphan_key key)
{
    unsigned nfiles = reaper->leases.nfiles;

    if (lease(reaper, key))
        srv_count(reaper->target, COUNTER_orphans,
                  reaper->leases.nfiles - nfiles);
    else
        reaper_kick(reaper, key.ino);
}

void reaper_remove(struct reaper *reaper, uint64_t ino, uint64_t holder,
                   bool has_grace)
{
    if (holder != 0)
        reaper_defer(reaper, (struct orphan_key){ino, ORPHAN_HELD, holder});
    if (has_grace)
        reaper_defer(reaper, (struct orphan_key){ino, ORPHAN_GRACE, 0});
    else if (holder == 0)
        reaper_kick(reaper, ino);
}

void reaper_keep(struct reaper *reaper, uint64_t ino, uint64_t holder)
{
    if ((orphans_reasons(&reaper->leases, ino) & (ORPHAN_SHORT | 1u << ORPHAN_HELD)) &&
        lease(reaper, (struct orphan_key){ino, ORPHAN_REPORTED, holder}))
        orphans_end(&reaper->leases, (struct orphan_key){ino, ORPHAN_GRACE, 0});
}

void reaper_drop(struct reaper *reaper, uint64_t ino, uint64_t holder)
{
    /* The report has replaced the grace period, which others may rely on. */
    if (orphans_end(&reaper->leases,
                    (struct orphan_key){ino, ORPHAN_REPORTED, holder}) &&
        !lease(reaper, (struct orphan_key){ino, ORPHAN_GRACE, 0}))
        release(reaper, ino);
    if (!orphans_end(&reaper->leases,
                     (struct orphan_key){ino, ORPHAN_HELD, holder}))
        return;
    release(reaper, ino);
    follow_burst(reaper);
}

/* Well before writes are refused: the next version of a file needs the room. */
static bool is_short_of_space(struct srv_target *target)
{
    uint64_t total, left;

    return space_is_low(&target->space) ||
           (obj_space(target->objects, &total, &left) == 0 &&
            left < SHORT_BYTES && left < total / 2);
}

/* Reads are known of sealed files only. Such a one gets another grace period. */
static bool is_being_read(const struct reaper *reaper, uint64_t ino, uint64_t now)
{
    const struct use use = uses_get(&reaper->target->data->uses, ino);

    return use.ino == ino && use.at_ns + READER_PAUSE_NS > now &&
           reaper->leases.counts[ORPHAN_GRACE] < removed_max(reaper) / 2;
}

/* Past the limit the oldest go early. */
static bool is_crowded(struct reaper *reaper, uint64_t now)
{
    if (reaper->leases.counts[ORPHAN_GRACE] <= removed_max(reaper))
        return false;
    if (now >= reaper->warn_ns) {
        log_warn("target %u: more than %u files were removed in 10 s; the oldest go "
                 "before mounts may have said that they are open: raise --memory",
                 reaper->target->config.target, removed_max(reaper));
        reaper->warn_ns = now + ORPHAN_GRACE_NS;
    }
    return true;
}

/* Under space pressure, grace periods end at once. */
static void expire_leases(struct reaper *reaper, uint64_t now)
{
    bool is_short = is_short_of_space(reaper->target);

    for (enum orphan_reason reason = 0; reason < ORPHAN_REASONS; reason++)
        for (;;) {
            bool is_early =
                reason == ORPHAN_GRACE && (is_short || is_crowded(reaper, now));
            uint64_t ino = orphans_expire(&reaper->leases, reason,
                                          is_early ? UINT64_MAX : now);

            if (ino == 0)
                break;
            if (!is_short && is_being_read(reaper, ino, now))
                lease(reaper, (struct orphan_key){ino, ORPHAN_GRACE, 0});
            release(reaper, ino);
        }
    reaper->expire_ns =
        reaper->leases.nfiles > 0 ? now + EXPIRE_NS : UINT64_MAX;
}

void reaper_wake(struct reaper *reaper)
{
    reaper->is_kicked = true;
    if (!reaper->is_sweeping && reaper->next_ns == UINT64_MAX)
        reaper->next_ns = clock_now(reaper->target->clock) + PACE_NS;
}

bool reaper_is_freeing(const struct reaper *reaper)
{
    return reaper->is_kicked || reaper->is_sweeping ||
           reaper->leases.counts[ORPHAN_GRACE] > 0 ||
           reaper->leases.counts[ORPHAN_REPORTED] > 0 ||
           reaper->leases.counts[ORPHAN_HELD] > 0;
}

/*
 * The list.
 */

static bool is_out_of_reach(const struct reaper *reaper, uint16_t id)
{
    const struct cluster_target *target = slices_target(reaper->cluster, id);

    return target != NULL && (target->slice_state == SLICE_LOST ||
                              reaper->silent[id % SILENT_MAX] == id);
}

static void retry_slices_later(struct reaper *reaper)
{
    if (reaper->slices_ns == UINT64_MAX)
        reaper->slices_ns = clock_now(reaper->target->clock) + SLICES_RETRY_NS;
}

static bool note_orphan(void *ctx, uint64_t ino, const struct layout *layout,
                        bool is_held)
{
    struct reaper *reaper = ctx;
    struct reap *reap;

    if (is_out_of_reach(reaper, layout->targets[0])) {
        reaper->has_skipped = true;
        return true;
    }
    reaper->total++;
    if (reaper->nfound < REAPS_MAX) {
        reap = &reaper->reaps[reaper->nfound++];
        reap->req.ino = ino;
        reap->layout = *layout;
        reap->is_held = is_held;
    }
    return !reaper->is_counted || reaper->nfound < REAPS_MAX;
}

static int find_known(struct reaper *reaper, struct names *names, struct known known)
{
    struct layout here = {.width = 1, .targets = {reaper->target->config.target}};
    struct inode inode;

    /* A file that still has its inode is in the trash. */
    if (!known.is_unrecorded || names_inode_get(names, known.ino, &inode) != -ESTALE)
        return names_orphan(names, known.ino, note_orphan, reaper);
    note_orphan(reaper, known.ino, &here, false);
    return 0;
}

static int find_orphans(struct reaper *reaper, struct names *names)
{
    int rc, worst = 0;

    if (reaper->sees_all)
        return names_orphans(names, reaper->cursor, note_orphan, reaper);
    for (unsigned i = 0; i < reaper->nasked; i++) {
        rc = find_known(reaper, names, reaper->asked[i]);
        if (rc != 0)
            worst = rc;
    }
    return worst;
}

static void run_list(struct names_op *op, struct names *names)
{
    struct reaper *reaper = (struct reaper *)op;
    struct inode inode;

    reaper->nfound = 0;
    reaper->total = 0;
    reaper->ndropped = names_take_dropped(names, reaper->dropped);
    op->rc = find_orphans(reaper, names);
    for (unsigned i = 0; i < reaper->nfound; i++) {
        struct reap *reap = &reaper->reaps[i];
        int rc = names_inode_get(names, reap->req.ino, &inode);

        reap->has_inode = reap->is_held || rc != -ESTALE;
    }
}

static void ask_column(struct reap *reap);
static void reap_end(struct reap *reap);
static void list(struct reaper *reaper);

static void end_sweep(struct reaper *reaper)
{
    uint64_t now = clock_now(reaper->target->clock);

    if (reaper->op.rc == 0 && !reaper->lacks_lease)
        reaper->is_settled = true;
    if (!reaper->must_see_all && !reaper->is_kicked)
        reaper->target->counters.value[COUNTER_orphans] =
            reaper->nknown + reaper->leases.nfiles;
    reaper->is_sweeping = false;
    reaper->cursor = 0;
    if (reaper->is_kicked)
        reaper->next_ns = now + PACE_NS;
    else if (reaper->has_failed)
        reaper->next_ns = now + RETRY_NS;
    else
        reaper->next_ns = UINT64_MAX;
}

/* All of a list are dealt with. */
static void end_list(struct reaper *reaper)
{
    if (reaper->sees_all ? reaper->nfound == REAPS_MAX : reaper->nleft > 0)
        list(reaper);
    else
        end_sweep(reaper);
}

/* After a restart or a takeover, give a file's clients time to come again. */
static bool lease_anew(struct reap *reap)
{
    uint64_t ino = reap->req.ino;

    return lease(reap->reaper, (struct orphan_key){ino, ORPHAN_GRACE, 0}) &&
           (!reap->is_held ||
            lease(reap->reaper, (struct orphan_key){ino, ORPHAN_FORMER, 0}));
}

static void run_strip(struct names_op *op, struct names *names)
{
    struct reap *reap = (struct reap *)op;

    reap->stripped = reap->layout;
    op->rc = names_orphan_strip(names, reap->req.ino, &reap->stripped);
    op->is_broken = op->rc != 0;
    reap->has_dropped = names_has_dropped(names);
}

static void stripped(struct names_op *op)
{
    struct reap *reap = (struct reap *)op;

    if (reap->reaper->target->is_closing)
        return;
    if (reap->has_dropped)
        reaper_wake(reap->reaper);
    reap->has_failed = op->rc != 0;
    if (reap->has_failed) {
        reap_end(reap);
        return;
    }
    reap->layout = reap->stripped;
    ask_column(reap);
}

static void strip(struct reap *reap)
{
    reap->op = (struct names_op){.run = run_strip,
                                 .done = stripped,
                                 .is_write = true,
                                 .wants_sync = true,
                                 .is_short = true};
    names_exec_submit(reap->reaper->target->exec, &reap->op);
}

/* A hold counts only if the holder has removed the file's last name. */
static void begin(struct reap *reap)
{
    struct reaper *reaper = reap->reaper;
    unsigned counting = reap->is_held ? UINT_MAX : ORPHAN_SHORT;

    reap->column = 0;
    reap->has_failed =
        !reaper->is_settled && reap->has_inode && !lease_anew(reap);
    reaper->lacks_lease |= reap->has_failed;
    if (reap->has_failed ||
        (orphans_reasons(&reaper->leases, reap->req.ino) & counting) != 0)
        reap_end(reap);
    else if (reap->has_inode)
        strip(reap);
    else
        ask_column(reap);
}

static void list_done(struct names_op *op)
{
    struct reaper *reaper = (struct reaper *)op;
    unsigned i, n = reaper->nfound; /* the last may start another list */

    if (reaper->target->is_closing)
        return;
    for (i = 0; i < reaper->ndropped; i++)
        reaper_kick(reaper, reaper->dropped[i]);
    if (reaper->has_skipped)
        retry_slices_later(reaper);
    if (op->rc != 0) /* one is damaged: what was found goes */
        reaper->has_failed = reaper->must_see_all = true;
    if (reaper->sees_all &&
        (!reaper->is_counted || (reaper->cursor == 0 && n < REAPS_MAX)))
        reaper->target->counters.value[COUNTER_orphans] = reaper->total;
    reaper->is_counted = true;
    reaper->nactive = n;
    if (n == 0)
        end_list(reaper);
    for (i = 0; i < n; i++)
        if (reaper->reaps[i].req.ino > reaper->cursor)
            reaper->cursor = reaper->reaps[i].req.ino;
    for (i = 0; i < n; i++)
        begin(&reaper->reaps[i]);
}

static void take_known(struct reaper *reaper)
{
    unsigned n = reaper->nleft < REAPS_MAX ? reaper->nleft : REAPS_MAX;

    memcpy(reaper->asked, reaper->known, n * sizeof(*reaper->known));
    reaper->nasked = n;
    reaper->nleft -= n;
    reaper->nknown -= n;
    memmove(reaper->known, reaper->known + n,
            reaper->nknown * sizeof(*reaper->known));
}

static void list(struct reaper *reaper)
{
    /* Else a loss of power could bring back a name whose objects have gone. */
    bool wants_sync = reaper->sees_all || (reaper->cursor == 0 && reaper->nleft > 0);

    if (!reaper->sees_all)
        take_known(reaper);
    reaper->cluster = reaper->target->config.cluster;
    reaper->has_skipped = false;
    reaper->ndropped = 0;
    reaper->op = (struct names_op){
        .run = run_list, .done = list_done, .wants_sync = wants_sync};
    names_exec_submit(reaper->target->exec, &reaper->op);
}

/*
 * One orphan.
 */

static void reap_end(struct reap *reap)
{
    struct reaper *reaper = reap->reaper;

    if (reap->has_failed &&
        slices_target(reaper->cluster, reap->layout.targets[0]) != NULL) {
        reaper->silent[reap->layout.targets[0] % SILENT_MAX] =
            reap->layout.targets[0];
        retry_slices_later(reaper);
    } else if (reap->has_failed) {
        reaper->has_failed = true;
        remember(reaper, reap->req.ino);
    }
    if (--reaper->nactive == 0)
        end_list(reaper);
}

static void run_forget(struct names_op *op, struct names *names)
{
    struct reap *reap = (struct reap *)op;

    op->rc = names_orphan_done(names, reap->req.ino);
    reap->has_dropped = names_has_dropped(names);
}

static void forgotten(struct names_op *op)
{
    struct reap *reap = (struct reap *)op;
    uint64_t *orphans =
        &reap->reaper->target->counters.value[COUNTER_orphans];

    if (reap->reaper->target->is_closing)
        return;
    reap->has_failed = op->rc != 0;
    if (reap->has_dropped)
        reaper_wake(reap->reaper);
    if (op->rc == 0 && *orphans > 0)
        --*orphans;
    reap_end(reap);
}

static void asked(struct reap *reap, int rc)
{
    if (reap->reaper->target->is_closing)
        return;
    if (rc != 0)
        reap->has_failed = true;
    reap->column++;
    ask_column(reap);
}

static void forget_due(struct reaper *reaper)
{
    while (reaper->nhere == 0 && reaper->due != NULL && !reaper->target->is_closing) {
        struct names_op *op = reaper->due;

        reaper->due = op->next;
        names_exec_submit(reaper->target->exec, op);
    }
}

static void here_done(struct obj_io *io)
{
    struct reap *reap = (struct reap *)((char *)io - offsetof(struct reap, io));

    reap->reaper->nhere--;
    asked(reap, io->result < 0 ? (int)io->result : 0);
    forget_due(reap->reaper);
}

static void there_done(struct rpc_call *call, int rc,
                       const union proto_rep *rep)
{
    asked(call->ctx, rc);
}

static void ask_here(struct reap *reap)
{
    reap->io = (struct obj_io){
        .verb = OBJ_DESTROY, .ino = reap->req.ino, .done = here_done};
    /* A reader of the nameless file must be able to tell that parts are gone. */
    versions_drop(&reap->reaper->target->data->versions, reap->req.ino, 0);
    write_marks_note(&reap->reaper->target->data->marks, reap->req.ino, 0,
                     UINT64_MAX);
    if (sums_is_unwritten(reap->reaper->target->objects, reap->req.ino)) {
        asked(reap, 0);
        return;
    }
    reap->reaper->nhere++;
    obj_submit(reap->reaper->target->objects, &reap->io);
}

static void ask_there(struct reap *reap, uint16_t id)
{
    struct srv_target *target = reap->reaper->target;

    reap->call = (struct rpc_call){
        .target = id,
        .opcode = PROTO_OP_obj_destroy,
        .req = (const union proto_req *)&reap->req,
        .deadline_ns = clock_now(target->clock) + CALL_TIMEOUT_NS,
        .done = there_done,
        .ctx = reap,
    };
    rpc_call_start(target->rpc, &reap->call);
}

/* Ask the target of the current column; behind the last, end it. */
static void ask_column(struct reap *reap)
{
    struct srv_target *target = reap->reaper->target;
    uint16_t id;

    if (reap->column < layout_used(&reap->layout)) {
        id = reap->layout.targets[reap->column];
        if (id == target->config.target)
            ask_here(reap);
        else if (cluster_target(target->config.cluster, id) != NULL)
            ask_there(reap, id);
        else if (slices_is_retired(target->config.cluster, id))
            asked(reap, 0);
        else
            asked(reap, -ENOENT); /* not in the map now */
    } else if (reap->has_failed) {
        reap_end(reap);
    } else {
        reap->op = (struct names_op){.run = run_forget,
                                     .done = forgotten,
                                     .is_write = true,
                                     .is_short = true};
        LL_APPEND(reap->reaper->due, &reap->op);
        forget_due(reap->reaper);
    }
}

int reaper_poll(struct reaper *reaper, uint64_t now)
{
    if (now >= reaper->expire_ns)
        expire_leases(reaper, now);
    if (!reaper->is_sweeping && now >= reaper->slices_ns) {
        reaper->slices_ns = UINT64_MAX;
        memset(reaper->silent, 0, sizeof(reaper->silent));
        reaper->must_see_all = true;
        reaper_wake(reaper);
    }
    if (reaper->is_sweeping || now < reaper->next_ns)
        return 0;
    reaper->is_sweeping = true;
    reaper->burst_ns = 0;
    reaper->is_kicked = false;
    reaper->has_failed = reaper->lacks_lease = false;
    reaper->sees_all = reaper->must_see_all;
    reaper->must_see_all = false;
    if (reaper->sees_all)
        reaper->nknown = 0;
    drop_unwritten(reaper);
    reaper->nleft = reaper->nknown;
    list(reaper);
    return 1;
}

uint64_t reaper_next_timer(const struct reaper *reaper)
{
    uint64_t next = reaper->is_sweeping ? UINT64_MAX : reaper->next_ns;

    if (!reaper->is_sweeping && reaper->slices_ns < next)
        next = reaper->slices_ns;
    return reaper->expire_ns < next ? reaper->expire_ns : next;
}
