/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ranks with equal lists are one group, so replicas cost nothing. A line sweeps
 * over the blocks of all groups, with a heap of their next edges. The groups
 * that it is inside of name a set by the sum of their hashes.
 *
 * Possible failure modes: no memory; too many sets. Two lists, or two sets,
 * that differ hash alike once in 2^64.
 */
#include "adio/coll/share/sweep.h"

#include "base/mem.h"
#include "base/rng.h"

#include <errno.h>

struct group {
    const struct coll_peer_request *requests;
    size_t n;
    const struct run *run; /* where the line is, or comes next */
    uint64_t block;
    uint64_t edge; /* the next one; UINT64_MAX: none */
    bool is_inside;
    size_t place; /* in sweep.inside */
};

struct sweep {
    struct coll_peer_requests *requests;
    struct group *groups;
    size_t ngroups;
    struct group **heap; /* by edge */
    struct group **inside;
    size_t ninside;
    size_t nranks; /* of these */
    uint64_t key;
    uint64_t left; /* of `most` */
    struct rank_set *sets;
};

static int by_hash(const void *left, const void *right)
{
    const struct coll_peer_request *a = left, *b = right;

    return (a->hash > b->hash) - (a->hash < b->hash);
}

static void sift_down(struct sweep *sweep, size_t i)
{
    struct group **heap = sweep->heap, *group = heap[i];
    size_t child;

    for (; (child = 2 * i + 1) < sweep->ngroups; i = child) {
        if (child + 1 < sweep->ngroups &&
            heap[child + 1]->edge < heap[child]->edge)
            child++;
        if (group->edge <= heap[child]->edge)
            break;
        heap[i] = heap[child];
    }
    heap[i] = group;
}

static void find_groups(struct sweep *sweep)
{
    struct coll_peer_request *all = sweep->requests->all;
    struct group *group = sweep->groups;

    for (size_t i = 0; i < sweep->requests->n; i++)
        all[i].hash = coll_list_hash(&all[i].list);
    qsort(all, sweep->requests->n, sizeof(*all), by_hash);
    for (size_t i = 0; i < sweep->requests->n; i++) {
        if (i == 0 || all[i].hash != all[i - 1].hash) {
            group = &sweep->groups[sweep->ngroups];
            sweep->heap[sweep->ngroups++] = group;
            *group = (struct group){.requests = &all[i],
                                    .run = all[i].list.runs,
                                    .edge = all[i].list.runs[0].offset};
        }
        group->n++;
    }
    for (size_t i = sweep->ngroups / 2; i-- > 0;)
        sift_down(sweep, i);
}

static void enter(struct sweep *sweep, struct group *group)
{
    group->place = sweep->ninside;
    sweep->inside[sweep->ninside++] = group;
    sweep->nranks += group->n;
    sweep->key += rng_mix(group->requests->hash);
    group->edge += group->run->length;
}

static void leave(struct sweep *sweep, struct group *group)
{
    const struct coll_list *list = &group->requests->list;

    sweep->inside[group->place] = sweep->inside[--sweep->ninside];
    sweep->inside[group->place]->place = group->place;
    sweep->nranks -= group->n;
    sweep->key -= rng_mix(group->requests->hash);
    if (++group->block < group->run->count) {
        group->edge = group->run->offset + group->block * group->run->stride;
        return;
    }
    group->block = 0;
    group->edge =
        ++group->run < list->runs + list->n ? group->run->offset : UINT64_MAX;
}

/* Add a set for the groups under the sweep line. @return NULL: no memory. */
static struct rank_set *add_set(struct sweep *sweep)
{
    struct rank_set *set =
        mem_calloc(1, sizeof(*set) + sweep->nranks * sizeof(*set->members));

    if (set == NULL)
        return NULL;
    for (size_t i = 0; i < sweep->ninside; i++)
        for (size_t k = 0; k < sweep->inside[i]->n; k++) {
            const struct coll_peer_request *request =
                &sweep->inside[i]->requests[k];
            size_t index = (size_t)(request - sweep->requests->all);

            set->members[set->n++] =
                (struct coll_member){.rank = request->rank,
                                     .node = (uint32_t)request->node,
                                     .index = index};
        }
    coll_members_sort(set->members, set->n);
    set->key = sweep->key;
    HASH_ADD(hh, sweep->sets, key, sizeof(set->key), set);
    if (set->hh.tbl != NULL)
        return set;
    free(set);
    return NULL;
}

static int add_bytes(struct sweep *sweep, uint64_t begin, uint64_t end)
{
    /* With the offset as its memory, equal distances melt into vectors. */
    struct run run = {
        .offset = begin, .length = end - begin, .count = 1, .mem = begin};
    struct rank_set *set;
    size_t before;

    HASH_FIND(hh, sweep->sets, &sweep->key, sizeof(sweep->key), set);
    if (set == NULL)
        set = add_set(sweep);
    if (set == NULL)
        return -ENOMEM;
    before = set->list.n;
    if (coll_list_push(&set->list, &run) != 0)
        return -ENOMEM;
    if (set->list.n == before)
        return 0;
    if (sweep->left < set->n)
        return -E2BIG;
    sweep->left -= set->n;
    return 0;
}

static int move_line(struct sweep *sweep)
{
    uint64_t line = 0;
    int rc = 0;

    while (rc == 0 && sweep->heap[0]->edge != UINT64_MAX) {
        struct group *group = sweep->heap[0];

        if (sweep->ninside > 0 && group->edge > line)
            rc = add_bytes(sweep, line, group->edge);
        line = group->edge;
        (group->is_inside ? leave : enter)(sweep, group);
        group->is_inside = !group->is_inside;
        sift_down(sweep, 0);
    }
    return rc;
}

int sweep_sets(struct coll_peer_requests *requests, uint64_t most,
               struct rank_set **sets_out)
{
    struct sweep sweep = {.requests = requests, .left = most};
    int rc = -ENOMEM;

    *sets_out = NULL;
    if (requests->n == 0)
        return 0;
    sweep.groups = mem_calloc(requests->n, sizeof(*sweep.groups));
    sweep.heap = mem_calloc(2 * requests->n, sizeof(struct group *));
    if (sweep.groups != NULL && sweep.heap != NULL) {
        sweep.inside = sweep.heap + requests->n;
        find_groups(&sweep);
        rc = move_line(&sweep);
    }
    free(sweep.heap);
    free(sweep.groups);
    *sets_out = sweep.sets;
    return rc;
}

void rank_sets_free(struct rank_set **sets_p)
{
    struct rank_set *set = *sets_p;

    HASH_CLEAR(hh, *sets_p);
    while (set != NULL) {
        struct rank_set *next = set->hh.next;

        coll_list_fini(&set->list);
        free(set);
        set = next;
    }
}
