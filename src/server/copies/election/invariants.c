/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Asserts what must hold of one copy after each of its turns. The simulation
 * asserts what must hold among all copies of a target (tests/sim/test_gray.c).
 */
#include "server/copies/copies.h"
#include "server/copies/election/election.h"
#include "server/server.h"

#include <assert.h>

void election_assert_invariants(const struct election *election)
{
    const struct copy_state *state = &election->record->state;
    const struct view_store *store = &election->store;
    unsigned self = election->target->config.copy;

    /* A claim is one write, of a new term, for this copy. */
    if (election->is_claiming) {
        assert(store->is_busy && !election->is_won);
        assert(store->wanted.leader == self);
        assert(store->wanted.synced[self] == state->id);
        assert(store->wanted.term != election->before.term);
    }
    /* A winner goes by the view that it has written, and owes no answer. */
    if (election->is_won) {
        assert(view_is_same(&state->view, &store->now));
        assert(state->view.leader == self);
        assert(!store->is_busy && election->order == NULL);
    }
}

void copies_assert_invariants(const struct copies *copies)
{
    const struct view *view = &copies->record->state.view;

    /* The last copy never leaves. */
    assert(view->leader == copies->self && view->synced[copies->self] != 0);
    for (unsigned i = 0; i < COPIES_MAX; i++) {
        const struct peer *peer = &copies->peers[i];

        /* Answers wait for every copy that may take over. */
        assert(peer->state != PEER_SYNCED || peer->is_listed);
        assert(peer->fill == NULL || peer_has_joined(peer));
    }
}
