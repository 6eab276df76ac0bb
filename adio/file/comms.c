/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Caches communicators in an attribute of the program's communicator. The
 * attribute and each open file hold a reference, so the cache is freed once the
 * program has freed the communicator and closed the files, in any order.
 * Communicators with the ranks of MPI_COMM_WORLD share one cache, since
 * libraries such as HDF5 duplicate it for each file. That cache is an attribute
 * of MPI_COMM_SELF, which MPI_Finalize deletes while MPI can still be called.
 *
 * All ranks must choose the same slot, but with several threads one rank may
 * have closed a file that another is still closing. So each rank offers its
 * free slots, to one open at a time, and one that all have offered is taken.
 *
 * Possible failure modes: no memory: this rank offers nothing, and no rank uses
 * a slot.
 */
#include "adio/file/comms.h"

#include "adio/coll/coll.h"
#include "adio/common/world.h"
#include "base/mem.h"

#include <pthread.h>

struct comms {
    unsigned refs;
    struct comms_slot slots[COMMS_KEPT];
};

static struct {
    pthread_mutex_t lock;    /* of references and slots; no MPI call is made */
    pthread_mutex_t finding; /* of the rest; not taken by delete_attribute() */
    int keyval;              /* on the communicator itself */
    int keyval_world;        /* on MPI_COMM_SELF */
} shared = {
    .lock = PTHREAD_MUTEX_INITIALIZER,
    .finding = PTHREAD_MUTEX_INITIALIZER,
    .keyval = MPI_KEYVAL_INVALID,
    .keyval_world = MPI_KEYVAL_INVALID,
};

static void drop(struct comms *comms)
{
    bool is_last;

    pthread_mutex_lock(&shared.lock);
    is_last = --comms->refs == 0;
    pthread_mutex_unlock(&shared.lock);
    if (!is_last)
        return;
    for (int i = 0; i < COMMS_KEPT; i++) {
        struct adio_file file = {.coll = comms->slots[i].coll};

        if (comms->slots[i].comm == MPI_COMM_NULL)
            continue;
        coll_forget(&file);
        PMPI_Comm_free(&comms->slots[i].comm);
    }
    free(comms);
}

static int delete_attribute(MPI_Comm comm, int keyval, void *value, void *state)
{
    int is_finalized;

    (void)comm;
    (void)keyval;
    (void)state;
    PMPI_Finalized(&is_finalized);
    if (!is_finalized)
        drop(value);
    return MPI_SUCCESS;
}

static struct comms *create(void)
{
    struct comms *comms = mem_calloc(1, sizeof(*comms));

    if (comms == NULL)
        return NULL;
    comms->refs = 1;
    for (int i = 0; i < COMMS_KEPT; i++)
        comms->slots[i] = (struct comms_slot){
            .home = comms, .state = COMMS_EMPTY, .comm = MPI_COMM_NULL};
    return comms;
}

static bool is_world(MPI_Comm comm)
{
    int result = MPI_UNEQUAL;

    if (adio_has_world())
        PMPI_Comm_compare(comm, MPI_COMM_WORLD, &result);
    return result == MPI_IDENT || result == MPI_CONGRUENT;
}

static int keyval_of(int *place)
{
    int none = MPI_KEYVAL_INVALID;

    if (*place == none)
        PMPI_Comm_create_keyval(MPI_COMM_NULL_COPY_FN, delete_attribute, place,
                                NULL);
    return *place;
}

/* Find a communicator's cache, or create it. */
static struct comms *find(MPI_Comm comm)
{
    bool is_shared = is_world(comm);
    MPI_Comm holder = is_shared ? MPI_COMM_SELF : comm;
    struct comms *comms = NULL;
    int keyval, is_there = 0;

    pthread_mutex_lock(&shared.finding);
    keyval = keyval_of(is_shared ? &shared.keyval_world : &shared.keyval);
    if (keyval != MPI_KEYVAL_INVALID)
        PMPI_Comm_get_attr(holder, keyval, &comms, &is_there);
    if (!is_there)
        comms = create();
    if (!is_there && comms != NULL &&
        PMPI_Comm_set_attr(holder, keyval, comms) != MPI_SUCCESS) {
        free(comms);
        comms = NULL;
    }
    pthread_mutex_unlock(&shared.finding);
    return comms;
}

void comms_forget_keys(void)
{
    shared.keyval = shared.keyval_world = MPI_KEYVAL_INVALID;
}

void comms_offer(MPI_Comm comm, struct comms_offer *offer)
{
    struct comms *comms = find(comm);

    offer->home = comms;
    for (int i = 0; i < COMMS_KEPT; i++)
        offer->states[i] = COMMS_BUSY;
    if (comms == NULL)
        return;
    pthread_mutex_lock(&shared.lock);
    for (int i = 0; i < COMMS_KEPT; i++) {
        offer->states[i] = comms->slots[i].state;
        comms->slots[i].state = COMMS_BUSY;
        if (offer->states[i] == COMMS_FREE && !coll_wake(comms->slots[i].coll))
            offer->states[i] = COMMS_EMPTY;
    }
    pthread_mutex_unlock(&shared.lock);
}

/* Choose a free slot with contents, else an empty one; -1 if all are busy. */
static int choose(const uint64_t *states)
{
    int chosen = -1;

    for (int i = 0; i < COMMS_KEPT; i++)
        if (states[i] != COMMS_BUSY &&
            (chosen < 0 || states[i] < states[chosen]))
            chosen = i;
    return chosen;
}

struct comms_slot *comms_accept(struct comms_offer *offer,
                                const uint64_t *states)
{
    struct comms *comms = offer->home;
    int chosen = states != NULL ? choose(states) : -1;

    if (comms == NULL)
        return NULL;
    for (int i = 0; i < COMMS_KEPT; i++)
        if (i != chosen && offer->states[i] == COMMS_FREE)
            coll_rest(&(struct adio_file){.coll = comms->slots[i].coll});
    if (chosen >= 0 && states[chosen] == COMMS_EMPTY) {
        coll_forget(&(struct adio_file){.coll = comms->slots[chosen].coll});
        comms->slots[chosen].coll = NULL;
    }
    pthread_mutex_lock(&shared.lock);
    for (int i = 0; i < COMMS_KEPT; i++)
        if (i != chosen && offer->states[i] != COMMS_BUSY)
            comms->slots[i].state = offer->states[i];
    comms->refs += chosen >= 0;
    pthread_mutex_unlock(&shared.lock);
    return chosen >= 0 ? &comms->slots[chosen] : NULL;
}

void comms_return(struct comms_slot *slot, MPI_Comm comm, void *coll)
{
    pthread_mutex_lock(&shared.lock);
    slot->comm = comm;
    slot->coll = coll;
    slot->state = comm != MPI_COMM_NULL ? COMMS_FREE : COMMS_EMPTY;
    pthread_mutex_unlock(&shared.lock);
    drop(slot->home);
}
