/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Waits between the steps of an operation that make no progress.
 *
 * Ranks and servers may share cores, and a polling rank keeps the core from the one
 * that it waits for; a yield alone does not mend that, for a scheduler may well
 * return at once. So a rank polls for a moment, unless it is crowded (base/spin.h),
 * and then sleeps until another one wakes it (at the ring), its driver does, or a
 * nap is over.
 *
 * A rank that sleeps at the ring in a blocking call lets MPI move on what the program
 * has under way before each sleep: another rank may have to get a message of
 * this one before it can come to the ring.
 *
 * Within MPI_Wait a rank may sleep too, but not within an MPI_Test between
 * which the program computes: a thread that has used next to no processor time
 * since the last step is taken to wait.
 *
 * Possible failure modes: none. No sleep is without an end, so a wake-up that
 * is missed costs its length.
 */
#include "adio/coll/wait.h"

#include "adio/coll/core/op.h"
#include "adio/coll/core/ring.h"
#include "base/number.h"
#include "base/open_mpi.h"
#include "base/spin.h"

#include <time.h>

#define POLLS_CROWDED 8 /* more ranks than cores */
#define POLLS_NEAR 200  /* a core is free, and the wait nearly over */
#define POLLS_ALONE 2000
#define NAP_MIN_US 20
#define NAP_MAX_US 1000
#define NAP_BYTES 4096
#define NAPS_MIN 256 /* a nap is at most this part of the wait so far */
#define SLEEP_US 1000      /* in a blocking call */
#define SLEEP_LONG_US 10000 /* once all ranks are known to be in that call */
#define SLEEP_SHORT_US 100 /* where other messages may be waited for as well */
#define WAITING_NS 20000  /* of processor time, between two steps */

static bool has_polled(const struct coll_op *op, struct coll_wait *wait)
{
    const struct coll_nodes *nodes = &op->context->nodes;
    bool is_crowded = nodes->ranks_here > nodes->cores;
    unsigned crowded = op->context->is_near ? POLLS_NEAR : POLLS_CROWDED;

    if (wait->state != (int)op->state) {
        wait->state = (int)op->state;
        wait->npolls = 0;
        wait->began_s = 0;
    }
    return wait->npolls++ >= (is_crowded ? crowded : POLLS_ALONE);
}

/* Nobody sends what is looked for: it is MPI's progress that is wanted. */
static void let_mpi_progress(const struct coll_op *op)
{
    bool were_on = open_mpi_suspend_yields();
    int flag;

    PMPI_Iprobe(op->file->rank, COLL_TAG_NEVER, op->context->comm, &flag,
                MPI_STATUS_IGNORE);
    open_mpi_resume_yields(were_on);
}

/*
 * Choose the length of a nap: the time that a node would have needed for
 * NAP_BYTES if the operation ended now. So fast links are polled often, while
 * slow ones and late ranks cost little CPU.
 */
static uint32_t nap_us(const struct coll_op *op, struct coll_wait *wait)
{
    uint64_t bytes = op->state == COLL_CLASSIFY ? 0 : op->all.bytes;
    uint64_t nnaps = bytes / (unsigned)op->context->nodes.nnodes / NAP_BYTES;
    double now_s = PMPI_Wtime(), us;

    if (wait->began_s == 0)
        wait->began_s = now_s;
    us = (now_s - wait->began_s) * 1e6 / (double)greatest(nnaps, NAPS_MIN);
    if (us < NAP_MIN_US)
        return NAP_MIN_US;
    return us < NAP_MAX_US ? (uint32_t)us : NAP_MAX_US;
}

static void wait_for_storage(struct coll_op *op, struct coll_wait *wait)
{
    if (op->file->driver->sleep != NULL)
        op->file->driver->sleep(op->file, nap_us(op, wait));
    else
        op->file->driver->idle(op->file);
}

void coll_wait(struct coll_op *op, struct coll_wait *wait)
{
    bool has = has_polled(op, wait);

    if (op->io != NULL && !op->context->is_at_ring)
        wait_for_storage(op, wait);
    else if (!has && spin_yield())
        return;
    else if (op->context->is_at_ring) {
        let_mpi_progress(op);
        coll_ring_sleep(op->context, op->is_streamed ? SLEEP_LONG_US : SLEEP_US);
    } else
        nanosleep(&(struct timespec){.tv_nsec = nap_us(op, wait) * 1000L}, NULL);
}

void coll_wait_in_mpi(struct coll_op *op, struct coll_wait *wait)
{
    struct timespec now;
    uint64_t used_ns;

    if (!op->context->is_at_ring)
        return;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    used_ns = (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
    if (used_ns - wait->used_ns > WAITING_NS)
        wait->npolls = 0;
    wait->used_ns = used_ns;
    if (has_polled(op, wait))
        coll_ring_sleep(op->context, SLEEP_SHORT_US);
}
