/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Adds and removes peers for a new cluster map while the target is served. A
 * removed peer may begin to serve until the view has dropped it. Only then is
 * it forgotten, and its number free.
 */
#include "server/copies/copies.h"
#include "server/server.h"

void copies_follow(struct copies *copies, const struct cluster *next)
{
    copies->map = next;
}

/* Retire and forget a peer. @return false if it is still listed, or in use. */
static bool let_go(struct peer *peer)
{
    struct copies *copies = peer->copies;

    if (peer->state != PEER_GONE)
        peer_retire(peer);
    if (peer->is_listed || peer->progress.is_asking)
        return false;
    /* What changes from now on is noted nowhere, and its number may come back
     * with what it had. */
    copies->record->lanes->of[peer->self->copy].id = 0;
    copies->record->marks->unproven[peer->self->copy] = 0;
    *peer = (struct peer){0};
    return true;
}

int copies_poll_map(struct copies *copies)
{
    const struct cluster *map = copies->map;
    const struct cluster_target *next;
    bool is_over = true;

    if (map == NULL)
        return 0;
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        struct peer *peer = &copies->peers[i];

        if (i == copies->self)
            continue;
        next = cluster_copy(map, copies->target->config.target, i);
        if (peer->self != NULL && peer->state != PEER_GONE && next != NULL &&
            cluster_is_same_place(peer->self, next)) {
            peer->self = next;
            continue;
        }
        if (peer->self != NULL && !let_go(peer))
            is_over = false;
        else if (next != NULL)
            peer_init(copies, next);
    }
    if (is_over)
        copies->map = NULL;
    return is_over;
}
