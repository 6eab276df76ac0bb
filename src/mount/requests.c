/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A daemon can die between an answer and the clearing of its slot. So the next one asks
 * the kernel: it answers an interrupt of that request, which changes nothing, but fails
 * with ENOENT if the request has ended (fuse_dev_do_write(), in fs/fuse/dev.c).
 */
#include "mount/requests.h"

#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "mount/append.h"

#include <errno.h>
#include <linux/fuse.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define INTERRUPT_BIT 1u /* of a request's number */
#define CRASHES_MAX 2u
#define MINOR_CHECKS_INTERRUPTS 31u /* it repeats only those that there were */
#define HELPERS_MAX 4u              /* workers for the deferred requests */

static const struct fuse_in_header *header_of(const void *request)
{
    return request;
}

size_t requests_len(const struct request_slot *slot)
{
    return header_of(slot->request)->len;
}

uint64_t requests_unique(const struct request_slot *slot)
{
    return header_of(slot->request)->unique;
}

static void set_len(struct request_slot *slot, size_t len)
{
    atomic_store_explicit((_Atomic uint32_t *)(void *)slot->request,
                          (uint32_t)len, memory_order_release);
}

void requests_clear(struct request_slot *slot)
{
    set_len(slot, 0);
    capstan_journal_begin(&slot->journal);
}

static bool answer(int device, uint64_t unique, int error)
{
    const struct fuse_out_header out = {sizeof(out), -error, unique};

    return write(device, &out, sizeof(out)) >= 0;
}

void requests_fail(struct requests *requests, struct request_slot *slot,
                   int error)
{
    answer(requests->device, header_of(slot->request)->unique, error);
    requests_clear(slot);
}

static unsigned count_slots(const struct state *state)
{
    return (unsigned)least(state->head->used[PART_SLOTS], WORKERS_MAX);
}

void requests_fail_all(struct state *state, int device, int error)
{
    for (unsigned i = 0; i < count_slots(state); i++)
        if (requests_len(state_slot(state, i)) != 0)
            answer(device, header_of(state_slot(state, i)->request)->unique,
                   error);
    for (const struct deferred *at = NULL;
         (at = records_next(&state->parts[PART_DEFERRED], at)) != NULL;)
        answer(device, at->unique, error);
}

struct deferred *requests_defer(struct requests *requests)
{
    const struct request_slot *slot =
        worker_self() != NULL ? worker_self()->slot : NULL;
    struct deferred *deferred =
        slot != NULL ? records_take(&requests->deferred) : NULL;

    if (deferred == NULL)
        return NULL;
    deferred->len = least(requests_len(slot), sizeof(deferred->request));
    memcpy(deferred->request, slot->request, deferred->len);
    deferred->unique = header_of(slot->request)->unique;
    return deferred;
}

void requests_end(struct requests *requests, struct deferred *deferred)
{
    if (deferred != NULL)
        records_give(&requests->deferred, deferred);
}

/*
 * After a death.
 */

/* Those that know the bit count in steps of 2, so that INIT has an even number. */
bool requests_can_resume(const struct state *state)
{
    return state->head->init_len == 0 ||
           (header_of(state->head->init)->unique & INTERRUPT_BIT) == 0;
}

static bool is_waiting(const struct requests *requests, uint64_t unique)
{
    return (unique & INTERRUPT_BIT) == 0 &&
           answer(requests->device, unique | INTERRUPT_BIT, 0);
}

void requests_ask_interrupt(struct requests *requests,
                            const struct request_slot *slot)
{
    const struct fuse_init_in *init =
        (const void *)(header_of(requests->state->head->init) + 1);

    if (init->minor >= MINOR_CHECKS_INTERRUPTS)
        answer(requests->device,
               header_of(slot->request)->unique | INTERRUPT_BIT, EAGAIN);
}

static void answer_write(const struct requests *requests,
                         const struct deferred *deferred)
{
    const struct fuse_write_in *in =
        (const void *)(header_of(deferred->request) + 1);
    const struct {
        struct fuse_out_header header;
        struct fuse_write_out write;
    } out = {{sizeof(out), 0, deferred->unique}, {.size = in->size}};

    (void)!write(requests->device, &out, sizeof(out));
}

static bool is_deferred(const struct requests *requests, uint64_t unique)
{
    for (size_t i = 0; i < requests->nleft; i++)
        if (requests->left[i]->unique == unique)
            return true;
    return false;
}

bool requests_is_left(const struct requests *requests, uint64_t unique)
{
    for (unsigned i = 0; i < requests->nworkers; i++) {
        const struct request_slot *slot = state_slot(requests->state, i);

        if (requests_len(slot) != 0 &&
            header_of(slot->request)->unique == unique)
            return true;
    }
    return is_deferred(requests, unique);
}

static int by_unique(const void *left, const void *right)
{
    uint64_t a = (*(struct deferred *const *)left)->unique;
    uint64_t b = (*(struct deferred *const *)right)->unique;

    return (a > b) - (a < b);
}

static int find_deferred(struct requests *requests)
{
    struct deferred *at = NULL;

    requests->left =
        mem_calloc(requests->deferred.pool.count + 1, sizeof(*requests->left));
    if (requests->left == NULL)
        return -ENOMEM;
    while ((at = records_next(&requests->deferred.place, at)) != NULL) {
        if (header_of(at->request)->opcode == FUSE_WRITE)
            answer_write(requests, at);
        if (at->len <= sizeof(at->request) && is_waiting(requests, at->unique))
            requests->left[requests->nleft++] = at;
        else
            requests_end(requests, at);
    }
    qsort(requests->left, requests->nleft, sizeof(*requests->left), by_unique);
    return 0;
}

/* @return false: the slot has no request that is to be served. */
static bool check_slot(struct requests *requests, struct request_slot *slot)
{
    const struct fuse_in_header *in = header_of(slot->request);

    if (in->len < sizeof(*in) || in->len > sizeof(slot->request) ||
        !is_waiting(requests, in->unique) || is_deferred(requests, in->unique))
        return false;
    if (slot->crashed_unique != in->unique)
        slot->crashes = 0;
    slot->crashed_unique = in->unique;
    slot->crashes += requests->state->head->crash != 0;
    if (slot->crashes < CRASHES_MAX)
        return true;
    log_error("request %u on node %#llx fails: %u daemons have crashed over it",
              in->opcode, (unsigned long long)in->nodeid, CRASHES_MAX);
    answer(requests->device, in->unique, EIO);
    return false;
}

struct settling {
    const struct capstan_options *options;
    uint64_t holder;
    struct request_slot *slot;
    pthread_t thread;
    bool has_thread;
};

static void *settle(void *ctx)
{
    const struct settling *job = ctx;

    capstan_journal_settle(job->options, &job->slot->journal, job->holder,
                           requests_len(job->slot) != 0);
    return NULL;
}

/* No cache may be filled while a change of the last daemon can still take effect. */
static void settle_all(const struct requests *requests,
                       const struct capstan_options *options)
{
    struct settling jobs[WORKERS_MAX];
    unsigned count = count_slots(requests->state);

    for (unsigned i = 0; i < count; i++) {
        struct settling *job = &jobs[i];

        *job = (struct settling){options, requests->state->head->holder,
                                 .slot = state_slot(requests->state, i)};
        job->has_thread = capstan_journal_is_open(&job->slot->journal) &&
                          pthread_create(&job->thread, NULL, settle, job) == 0;
        if (!job->has_thread)
            settle(job);
    }
    for (unsigned i = 0; i < count; i++)
        if (jobs[i].has_thread)
            pthread_join(jobs[i].thread, NULL);
}

int requests_init(struct requests *requests, struct state *state, int device,
                  const struct capstan_options *options,
                  struct appends *appends)
{
    int rc;

    *requests = (struct requests){
        .state = state, .device = device, .lock = PTHREAD_MUTEX_INITIALIZER};
    rc = records_init(&requests->deferred, state->parts[PART_DEFERRED]);
    if (rc != 0 || (rc = find_deferred(requests)) != 0)
        return rc;
    for (unsigned i = 0; i < count_slots(state); i++) {
        if (check_slot(requests, state_slot(state, i))) {
            requests->nworkers = i + 1;
        } else {
            set_len(state_slot(state, i), 0);
            append_inherit(appends, &state_slot(state, i)->journal, options);
        }
    }
    requests->nworkers = (unsigned)greatest(
        requests->nworkers, least(requests->nleft, HELPERS_MAX));
    state->head->crash = 0;
    settle_all(requests, options);
    return 0;
}

bool requests_take_left(struct requests *requests, struct request_slot *slot)
{
    struct deferred *deferred = NULL;

    pthread_mutex_lock(&requests->lock);
    if (requests->nserved < requests->nleft)
        deferred = requests->left[requests->nserved++];
    pthread_mutex_unlock(&requests->lock);
    if (deferred == NULL)
        return false;
    memcpy(slot->request + sizeof(uint32_t),
           deferred->request + sizeof(uint32_t),
           sizeof(deferred->request) - sizeof(uint32_t));
    set_len(slot, deferred->len);
    requests_end(requests, deferred);
    return true;
}
