/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The line of operations that wait for a peer's link, with a provider made of
 * one line: every operation ends exactly once, whatever the provider says.
 */
#include "net/ofi/peer.c"

#include "base/unit.h"

#define OPS 3

static struct ofi_net net;
static struct ofi_peer *peer;
static struct net_op ops[OPS];
static struct net_op *posted[OPS];
static unsigned nposted;

/* What the provider says to the next operations. */
static int answers[OPS];
static unsigned nanswers;

int ofi_post(struct ofi_net *net_, struct ofi_peer *peer_, struct net_op *op,
             const struct ofi_start *start)
{
    int rc = answers[nanswers++];

    (void)net_;
    (void)peer_;
    (void)start;
    if (rc == 0)
        posted[nposted++] = op;
    return rc;
}

bool ofi_interface_is_down(const struct ofi_net *net_)
{
    (void)net_;
    return false;
}

void ofi_abort_at_kill(const struct ofi_net *, const struct ofi_peer *)
{
}

void ofi_hang_up_start(struct ofi_net *net_, struct ofi_peer *peer_)
{
    (void)net_;
    (void)peer_;
    CU_FAIL("this provider closes its connections itself");
}

/* A peer for which OPS operations wait. */
static void start(int first, int second, int third)
{
    net = (struct ofi_net){.clock = clock_real()};
    net_line_init(&net.ended);
    CU_ASSERT_EQUAL_FATAL(grow(&net), 0);
    peer = net.peers[0] = mem_calloc(1, sizeof(*peer));
    CU_ASSERT_PTR_NOT_NULL_FATAL(peer);
    net_line_init(&peer->line);
    for (unsigned i = 0; i < OPS; i++)
        ofi_peer_wait(&net, peer, &ops[i]);
    peer->next_try_ns = 0;
    nposted = nanswers = 0;
    answers[0] = first;
    answers[1] = second;
    answers[2] = third;
}

/* @return how many operations are in a line; a cycle counts as too many. */
static unsigned length(const struct net_line *line)
{
    unsigned n = 0;

    for (struct net_op *op = line->first; op != NULL && n <= 2 * OPS;
         op = *net_line_next(op))
        n++;
    return n;
}

static void check(unsigned want_posted, unsigned want_ended)
{
    CU_ASSERT_EQUAL(nposted, want_posted);
    CU_ASSERT_EQUAL(length(&net.ended), want_ended);
    CU_ASSERT_EQUAL(length(&peer->line), OPS - want_posted - want_ended);
    CU_ASSERT_EQUAL(net.waiting != NULL, peer->line.first != NULL);
}

static void test_all_are_taken_in_order(void)
{
    start(0, 0, 0);
    CU_ASSERT_EQUAL(ofi_peers_retry(&net), OPS);
    check(OPS, 0);
    for (unsigned i = 0; i < OPS; i++)
        CU_ASSERT_PTR_EQUAL(posted[i], &ops[i]);
    ofi_peers_free(&net);
}

static void test_an_error_ends_one_and_the_next_goes(void)
{
    start(0, -EMSGSIZE, 0);
    CU_ASSERT_EQUAL(ofi_peers_retry(&net), OPS);
    check(2, 1);
    CU_ASSERT_PTR_EQUAL(net.ended.first, &ops[1]);
    CU_ASSERT_EQUAL(ofi_start_of(&ops[1])->rc, -EMSGSIZE);
    ofi_peers_free(&net);
}

static void test_a_full_queue_keeps_the_rest(void)
{
    start(0, -EAGAIN, 0);
    CU_ASSERT_EQUAL(ofi_peers_retry(&net), 1);
    check(1, 0);
    peer->next_try_ns = 0;
    nanswers = 2;
    answers[2] = -EAGAIN;
    CU_ASSERT_EQUAL(ofi_peers_retry(&net), 0);
    check(1, 0);
    ofi_peers_free(&net);
}

static void test_a_silent_peer_is_given_up(void)
{
    start(-EAGAIN, -EAGAIN, -EAGAIN);
    CU_ASSERT_EQUAL(ofi_peers_retry(&net), 0);
    check(0, 0);
    peer->next_try_ns = peer->give_up_ns = 0;
    CU_ASSERT_EQUAL(ofi_peers_retry(&net), 0);
    check(0, OPS);
    for (unsigned i = 0; i < OPS; i++)
        CU_ASSERT_EQUAL(ofi_start_of(&ops[i])->rc, -ERR_LINK);
    ofi_peers_free(&net);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_all_are_taken_in_order),
        UNIT_TEST(test_an_error_ends_one_and_the_next_goes),
        UNIT_TEST(test_a_full_queue_keeps_the_rest),
        UNIT_TEST(test_a_silent_peer_is_given_up),
    };

    return UNIT_MAIN("peers on libfabric", tests);
}
