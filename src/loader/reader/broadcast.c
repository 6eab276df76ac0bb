/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Broadcasts batches in a group of ranks with the same samples. They take
 * turns: one reads a batch, as a rank without a group would, and broadcasts it.
 * Samples lie alike in the memory of all of them, so the batch is one block.
 *
 * The happy path, batch after batch on the group's communicator: a reduction
 * shows that the batch was read and that all have memory for it; the broadcast
 * follows. Each rank then compares the checksums for itself.
 *
 * Collective reads would synchronize the ranks for each file. But MPI's broadcast
 * may bring bytes into a node more than once.
 *
 * Possible failures are: a rank of the group has failed. Nothing is sent then
 * unless some steps are good, and the agreement of all ranks tells its cause.
 */
#include "loader/reader/priv.h"

#define PIECE (1 << 30) /* bytes a call; MPI counts in int */

void broadcast_init(struct capstan_loader *loader)
{
    struct broadcast *broadcast = &loader->broadcast;

    MPI_Comm_split(loader->comm, loader->rank / (int)loader->options.group,
                   loader->rank, &broadcast->comm);
    broadcast->is_on = true;
}

void broadcast_fini(struct capstan_loader *loader)
{
    if (loader->broadcast.is_on)
        MPI_Comm_free(&loader->broadcast.comm);
}

bool broadcast_is_reader(const struct capstan_loader *loader, uint64_t n)
{
    uint32_t group = loader->options.group;

    return !loader->broadcast.is_on ||
           n % group == (uint32_t)loader->rank % group;
}

static void send_more(struct capstan_loader *loader, struct slot *slot)
{
    struct broadcast *broadcast = &loader->broadcast;
    size_t left = slot->size - broadcast->sent;
    int length = left < PIECE ? (int)left : PIECE;

    MPI_Ibcast(slot->memory + broadcast->sent, length, MPI_BYTE,
               (int)(broadcast->next % loader->options.group), broadcast->comm,
               &slot->shared);
    broadcast->sent += (size_t)length;
}

bool broadcast_step(struct capstan_loader *loader, struct slot *slot)
{
    struct broadcast *broadcast = &loader->broadcast;
    int is_done = 1;

    if (slot->state == SLOT_TO_BROADCAST) {
        broadcast->good = slot->good;
        broadcast->sent = 0;
        MPI_Iallreduce(MPI_IN_PLACE, &broadcast->good, 1, MPI_INT, MPI_MIN,
                       broadcast->comm, &slot->shared);
        slot->state = SLOT_BROADCASTING;
    }
    if (slot->state != SLOT_BROADCASTING)
        return false;
    for (;;) {
        pump_test(1, &slot->shared, &is_done, MPI_STATUSES_IGNORE);
        if (!is_done)
            return false;
        if (broadcast->good == 0 || broadcast->sent == slot->size)
            break;
        send_more(loader, slot);
    }
    slot->good = broadcast->good;
    slot_check(loader, slot);
    slot->state = SLOT_READ;
    broadcast->next++;
    return true;
}
