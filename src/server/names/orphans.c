/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: one record for each file and client, in a chain by the file's
 * hash. The reaper's question drops what has run out on its way.
 */
#include "server/names/orphans.h"

#include "base/err.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"

#include <stdlib.h>

#define CHAIN_LENGTH 64u /* in a full table */

struct hold {
    struct hold *next;
    uint64_t ino;
    uint64_t client;
    uint64_t until_ns;
};

struct orphans {
    uint64_t grace_ns; /* until then everything is taken for held */
    bool has_lost;     /* one that there was no room for */
    unsigned count, max;
    unsigned nchains;
    struct hold *chains[];
};

int orphans_create(uint64_t now, unsigned max, struct orphans **orphans_out)
{
    unsigned nchains = max / CHAIN_LENGTH + 1;
    struct orphans *orphans =
        mem_calloc(1, sizeof(*orphans) + nchains * sizeof(struct hold *));

    if (orphans == NULL)
        return -ENOMEM;
    orphans->grace_ns = now + ORPHAN_LEASE_NS;
    orphans->max = max;
    orphans->nchains = nchains;
    *orphans_out = orphans;
    return 0;
}

static struct hold **chain_of(struct orphans *orphans, uint64_t ino)
{
    return &orphans->chains[hash_ino(ino) % orphans->nchains];
}

static void forget(struct orphans *orphans, struct hold **at)
{
    struct hold *hold = *at;

    *at = hold->next;
    free(hold);
    orphans->count--;
}

void orphans_destroy(struct orphans **orphans_p)
{
    struct orphans *orphans = *orphans_p;

    if (orphans == NULL)
        return;
    for (unsigned i = 0; i < orphans->nchains; i++)
        while (orphans->chains[i] != NULL)
            forget(orphans, &orphans->chains[i]);
    free(orphans);
    *orphans_p = NULL;
}

void orphans_log_full(uint64_t ino, unsigned max)
{
    log_error("inode %#llx is open but cannot be kept: its target holds the limit "
              "of %u removed files; raise --memory",
              (unsigned long long)ino, max);
}

void orphans_add(struct orphans *orphans, uint64_t ino, uint64_t client, uint64_t now)
{
    struct hold **chain = chain_of(orphans, ino);
    struct hold *hold;

    for (hold = *chain; hold != NULL; hold = hold->next)
        if (hold->ino == ino && hold->client == client)
            break;
    if (hold == NULL) {
        hold = orphans->count < orphans->max ? mem_calloc(1, sizeof(*hold)) : NULL;
        if (hold == NULL) {
            orphans_log_full(ino, orphans->max);
            orphans->has_lost = true;
            return;
        }
        *hold = (struct hold){.next = *chain, .ino = ino, .client = client};
        *chain = hold;
        orphans->count++;
    }
    hold->until_ns = now + ORPHAN_LEASE_NS;
}

void orphans_drop(struct orphans *orphans, uint64_t ino, uint64_t client)
{
    struct hold **at = chain_of(orphans, ino);

    while (*at != NULL) {
        if ((*at)->ino == ino && (*at)->client == client)
            forget(orphans, at);
        else
            at = &(*at)->next;
    }
}

void orphans_settle(struct orphans *orphans)
{
    if (!orphans->has_lost)
        orphans->grace_ns = 0;
}

bool orphans_has(struct orphans *orphans, uint64_t ino, uint64_t now)
{
    struct hold **at = chain_of(orphans, ino);
    bool has = now < orphans->grace_ns;

    while (*at != NULL) {
        if ((*at)->until_ns <= now) {
            forget(orphans, at);
            continue;
        }
        has = has || (*at)->ino == ino;
        at = &(*at)->next;
    }
    return has;
}
