/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Provider "capstan-tcp" and the frames that may come over its sockets.
 */
#include "tests/net/tcp/peer_fixture.h"

/* Has the endpoint closed this connection? */
static bool is_closed(int fd)
{
    uint64_t until_ns = clock_now(clock_real()) + KIT_DEADLINE_NS;
    char byte;
    ssize_t n;

    do {
        net_poll(end.net);
        n = recv(fd, &byte, 1, MSG_DONTWAIT);
    } while (n < 0 && errno == EAGAIN && clock_now(clock_real()) < until_ns);
    return n == 0 || (n < 0 && errno == ECONNRESET);
}

static bool is_untouched(const char *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (bytes[i] != 7)
            return false;
    return true;
}

static void test_frames_that_lie_end_the_connection(void)
{
    const unsigned all = NET_REMOTE_READ | NET_REMOTE_WRITE;
    const uint64_t key = (open_end(all), remote.key);
    const struct frame frames[] = {
        {.kind = 0},
        {.kind = 99},
        {.kind = TCP_HELLO, .len = 16, .follow = 16}, /* a second one */
        {.kind = TCP_MESSAGE, .len = KIT_MESSAGE_MAX + 1},
        {.kind = TCP_MESSAGE, .len = UINT64_MAX},
        {.kind = TCP_WRITE, .len = 8, .key = key + 1, .follow = 8},
        {.kind = TCP_WRITE, .len = OPEN_BYTES + 1, .key = key, .follow = 8},
        {.kind = TCP_WRITE,
         .len = 8,
         .key = key,
         .addr = OPEN_BYTES - 7,
         .follow = 8},
        {.kind = TCP_WRITE,
         .len = 8,
         .key = key,
         .addr = UINT64_MAX - 3,
         .follow = 8},
        {.kind = TCP_READ, .len = OPEN_BYTES + 1, .key = key},
        {.kind = TCP_READ, .len = 1, .key = key, .addr = OPEN_BYTES},
        {.kind = TCP_DATA, .len = 8, .follow = 8}, /* nobody asked */
        {.kind = TCP_OFFER, .len = TCP_OFFER_MIN - 1},
        {.kind = TCP_OFFERED, .len = TCP_OFFER_MIN, .follow = 8},
    };

    for (size_t i = 0; i < sizeof(frames) / sizeof(frames[0]); i++) {
        int fd = call_and_greet();

        say(fd, &frames[i], 1);
        CU_ASSERT_TRUE(is_closed(fd));
        close(fd);
    }
    CU_ASSERT_TRUE(is_untouched(memory, sizeof(memory)));
    CU_ASSERT_EQUAL(end.nreceived, 0);
    net_close(end.net);
}

static void test_an_offer_is_kept(void)
{
    const struct frame offer = {.kind = TCP_OFFER, .len = TCP_OFFER_MIN};
    const struct frame then[] = {
        offer, /* a second, before the first has come */
        {.kind = TCP_OFFERED, .len = TCP_OFFER_MIN + 1},
        {.kind = TCP_OFFERED, .len = TCP_OFFER_MIN - 1},
        {.kind = TCP_OFFERED, .len = 0},
    };

    open_end(NET_LOCAL);
    for (size_t i = 0; i < sizeof(then) / sizeof(then[0]); i++) {
        int fd = call_and_greet();

        say(fd, &offer, 0);
        say(fd, &then[i], 0);
        CU_ASSERT_TRUE(is_closed(fd));
        close(fd);
    }
    net_close(end.net);
}

static void test_the_right_to_read_is_none_to_write(void)
{
    struct frame write = {.kind = TCP_WRITE, .len = 8, .follow = 8};
    struct frame read = {.kind = TCP_READ, .len = 8};
    int fd;

    open_end(NET_REMOTE_READ);
    write.key = remote.key;
    fd = call_and_greet();
    say(fd, &write, 1);
    CU_ASSERT_TRUE(is_closed(fd));
    close(fd);
    CU_ASSERT_TRUE(is_untouched(memory, sizeof(memory)));
    net_close(end.net);
    open_end(NET_REMOTE_WRITE);
    read.key = remote.key;
    fd = call_and_greet();
    say(fd, &read, 0);
    CU_ASSERT_TRUE(is_closed(fd));
    close(fd);
    net_close(end.net);
}

static void test_who_says_no_name_is_not_heard(void)
{
    const struct frame message = {.kind = TCP_MESSAGE, .len = 4, .follow = 4};
    int fd;

    open_end(NET_LOCAL);
    fd = call_end();
    say(fd, &message, 1);
    CU_ASSERT_TRUE(is_closed(fd));
    CU_ASSERT_EQUAL(end.nreceived, 0);
    close(fd);
    net_close(end.net);
}

static void test_a_name_that_is_none_is_not_heard(void)
{
    const struct frame hellos[] = {
        {.kind = TCP_HELLO},
        {.kind = TCP_HELLO, .len = 3, .follow = 3},
        {.kind = TCP_HELLO, .len = sizeof(own), .follow = sizeof(own)},
    };
    struct frame read = {.kind = TCP_READ, .len = 8};
    int fd;

    open_end(NET_REMOTE_READ);
    read.key = remote.key;
    for (size_t i = 0; i < sizeof(hellos) / sizeof(hellos[0]); i++) {
        fd = call_end();
        say(fd, &hellos[i], 0);
        say(fd, &read, 0);
        CU_ASSERT_TRUE(is_closed(fd));
        close(fd);
    }
    net_close(end.net);
}

/* However TCP cuts them. */
static void test_frames_may_come_in_any_pieces(void)
{
    struct frame write = {.kind = TCP_WRITE, .len = 3000, .follow = 3000};
    const struct frame message = {
        .kind = TCP_MESSAGE, .len = 500, .follow = 500};
    char bytes[4096];
    struct rng rng;

    rng_init(&rng, unit_seed());
    open_end(NET_REMOTE_WRITE);
    write.key = remote.key;
    for (unsigned round = 1; round <= 40; round++) {
        size_t len = put_hello(bytes), at = 0, n;
        int fd = call_end();

        len += put(bytes + len, &write, (char)round);
        len += put(bytes + len, &message, (char)round);
        for (; at < len; at += n) {
            n = 1 + rng_below(&rng, round < 4 ? 3 : 900);
            if (n > len - at)
                n = len - at;
            CU_ASSERT_EQUAL(send(fd, bytes + at, n, MSG_NOSIGNAL), (ssize_t)n);
            net_poll(end.net);
        }
        CU_ASSERT_TRUE(kit_until(&end, NULL, &end.nreceived, round));
        CU_ASSERT_EQUAL(end.last_len, 500);
        CU_ASSERT_EQUAL(end.last, round * 0x01010101u);
        CU_ASSERT_EQUAL(memory[GUARD], (char)round);
        CU_ASSERT_EQUAL(memory[GUARD + 2999], (char)round);
        CU_ASSERT_EQUAL(memory[GUARD + 3000], 7);
        close(fd);
    }
    net_close(end.net);
}

static bool is_full_of(const char *bytes, size_t len, char byte)
{
    for (size_t i = 0; i < len; i++)
        if (bytes[i] != byte)
            return false;
    return true;
}

/* @return whether all went out. */
static bool send_in_pieces(int fd, const char *bytes, size_t len,
                           struct rng *rng)
{
    size_t most = 1 + rng_below(rng, rng_chance(rng, 50) ? 100000 : 5000);
    ssize_t n;

    for (size_t at = 0; at < len; at += n > 0 ? (size_t)n : 0) {
        n = send(fd, bytes + at, len - at < most ? len - at : most,
                 MSG_NOSIGNAL | MSG_DONTWAIT);
        if (n < 0 && errno != EAGAIN)
            return false;
        net_poll(end.net);
    }
    return true;
}

/* Long ones are received where they stay, short ones and writes among them not.
 */
static void test_long_messages_come_whole(void)
{
    enum { ROUNDS = 600, AT_ONCE = 5 };
    static char bytes[AT_ONCE * (KIT_MESSAGE_MAX + 64)];
    struct frame frames[AT_ONCE];
    struct rng rng;
    unsigned nsent, nwrong = 0;
    size_t len;
    int fd;

    rng_init(&rng, unit_seed());
    open_end(NET_REMOTE_WRITE);
    end.keeps = true;
    fd = call_and_greet();
    for (unsigned round = 0; round < ROUNDS; round++) {
        len = nsent = 0;
        for (unsigned i = 0; i < AT_ONCE; i++) {
            bool is_write = rng_chance(&rng, 20);
            uint64_t most = is_write               ? OPEN_BYTES
                            : rng_chance(&rng, 60) ? KIT_MESSAGE_MAX
                                                   : 300;
            struct frame frame = {.kind = is_write ? TCP_WRITE : TCP_MESSAGE,
                                  .len = rng_below(&rng, most + 1)};

            frame.follow = frame.len;
            frame.key = is_write ? remote.key : 0;
            len += put(bytes + len, &frame, (char)(is_write ? 99 : nsent));
            if (!is_write)
                frames[nsent++] = frame;
        }
        CU_ASSERT_TRUE_FATAL(send_in_pieces(fd, bytes, len, &rng));
        CU_ASSERT_TRUE_FATAL(kit_until(&end, NULL, &end.nheld, nsent));
        for (unsigned i = 0; i < nsent; i++) {
            nwrong += !is_full_of(end.held[i], frames[i].len, (char)i);
            net_release(end.net, end.held[i]);
        }
        end.nheld = 0;
    }
    CU_ASSERT_EQUAL(nwrong, 0);
    CU_ASSERT_TRUE(is_untouched(memory, GUARD));
    CU_ASSERT_TRUE(is_untouched(memory + GUARD + OPEN_BYTES, GUARD));
    close(fd);
    net_close(end.net);
}

/* Frames that were right, with bytes changed at random: whatever they say, no
 * memory is touched but what is open, and others are served. */
static void test_damaged_frames_do_no_harm(void)
{
    struct frame frames[6] = {
        {.kind = TCP_WRITE, .len = 600, .follow = 600},
        {.kind = TCP_MESSAGE, .len = 300, .follow = 300},
        {.kind = TCP_READ, .len = 1000},
        {.kind = TCP_WRITE, .len = 0},
        {.kind = TCP_OFFER, .len = TCP_OFFER_MIN},
        {.kind = TCP_OFFERED, .len = TCP_OFFER_MIN, .follow = 600},
    };
    struct frame message = {.kind = TCP_MESSAGE, .len = 4, .follow = 4};
    char bytes[8192];
    struct rng rng;
    unsigned before;
    int fd;

    rng_init(&rng, unit_seed());
    open_end(NET_REMOTE_READ | NET_REMOTE_WRITE);
    for (unsigned round = 0; round < 3000; round++) {
        size_t len = put_hello(bytes);

        for (unsigned i = 0; i < 6; i++) {
            struct frame *frame = &frames[rng_below(&rng, 6)];

            frame->key = remote.key;
            frame->addr = rng_below(&rng, OPEN_BYTES - 600);
            len += put(bytes + len, frame, 1);
        }
        for (uint64_t n = rng_below(&rng, 6); n > 0; n--)
            bytes[rng_below(&rng, len)] = (char)rng_next(&rng);
        fd = call_end();
        send(fd, bytes, len - rng_below(&rng, 40), MSG_NOSIGNAL);
        net_poll(end.net);
        net_poll(end.net);
        close(fd);
    }
    poll_end();
    CU_ASSERT_TRUE(is_untouched(memory, GUARD));
    CU_ASSERT_TRUE(is_untouched(memory + GUARD + OPEN_BYTES, GUARD));
    fd = call_and_greet();
    before = end.nreceived;
    say(fd, &message, 9);
    CU_ASSERT_TRUE(kit_until(&end, NULL, &end.nreceived, before + 1));
    CU_ASSERT_EQUAL(end.last, 0x09090909u);
    close(fd);
    net_close(end.net);
}

/* Memory that the program has got back is not written to, although the bytes
 * for it are still coming. */
static void test_deregistration_ends_a_write_in_the_middle(void)
{
    struct frame write = {.kind = TCP_WRITE, .len = 6000, .follow = 100};
    char more[5900];
    int fd;

    open_end(NET_REMOTE_WRITE);
    write.key = remote.key;
    fd = call_and_greet();
    say(fd, &write, 1);
    poll_end();
    CU_ASSERT_EQUAL(memory[GUARD + 99], 1);
    net_mr_dereg(end.net, mr);
    memset(more, 1, sizeof(more));
    send(fd, more, sizeof(more), MSG_NOSIGNAL);
    CU_ASSERT_TRUE(is_closed(fd));
    CU_ASSERT_TRUE(is_untouched(memory + GUARD + 100, OPEN_BYTES - 100));
    close(fd);
    net_close(end.net);
}

static void on_done(struct net_op *op, int rc)
{
    struct kit_call *call = (struct kit_call *)op;

    call->nended++;
    call->rc = rc;
}

/* What went by it may not have arrived, though it ended well. */
static void test_a_connection_that_took_writes_along_is_counted(void)
{
    struct kit_call write = {.op.done = on_done};
    uint64_t peer;
    int fd;

    open_end(NET_LOCAL);
    fd = call_and_greet();
    poll_end();
    CU_ASSERT_EQUAL_FATAL(net_peer_insert(end.net, &own, sizeof(own), &peer),
                          0);
    close(fd);
    poll_end();
    CU_ASSERT_EQUAL(net_losses(end.net, peer), 0);
    CU_ASSERT_EQUAL(net_breaks(end.net, peer), 1);
    fd = call_and_greet();
    poll_end();
    CU_ASSERT_EQUAL(
        net_write(end.net, &write.op, peer, memory, 100, NULL, 0, 1), 0);
    CU_ASSERT_TRUE(kit_until(&end, NULL, &write.nended, 1));
    CU_ASSERT_EQUAL(write.rc, 0);
    CU_ASSERT_EQUAL(net_losses(end.net, peer), 0);
    close(fd);
    poll_end();
    CU_ASSERT_EQUAL(net_losses(end.net, peer), 1);
    CU_ASSERT_EQUAL(net_breaks(end.net, peer), 2);
    net_close(end.net);
}

/* --- Operations behind others that died --- */

static struct kit_call behind = {.op.done = on_done};
static uint64_t lost_peer;

/* One of two has ended, and the owner was not told of the other yet. */
static void start_another(struct net_op *op, int rc)
{
    on_done(op, rc);
    if (behind.nended == 0 && rc != 0)
        CU_ASSERT_EQUAL(
            net_send(end.net, &behind.op, lost_peer, "lost", 4, NULL), 0);
}

/* Accept the endpoint's call, and read what it says until these last bytes. */
static int answer_call(const char *last)
{
    uint64_t until_ns = clock_now(clock_real()) + KIT_DEADLINE_NS;
    char bytes[1024] = "";
    size_t len = 0;
    ssize_t n;
    int fd;

    poll_end();
    fd = accept(listener, NULL, NULL);
    CU_ASSERT_FATAL(fd >= 0);
    while ((len < 4 || memcmp(bytes + len - 4, last, 4) != 0) &&
           clock_now(clock_real()) < until_ns) {
        net_poll(end.net);
        n = recv(fd, bytes + len, sizeof(bytes) - len, MSG_DONTWAIT);
        len += n > 0 ? (size_t)n : 0;
    }
    CU_ASSERT_TRUE(clock_now(clock_real()) < until_ns);
    CU_ASSERT_PTR_NULL(memmem(bytes, len, "lost", 4));
    return fd;
}

/* A reply must not tell of RMA that went down with the connection before. */
static void test_a_message_behind_lost_rma_is_lost_too(void)
{
    struct kit_call first = {.op.done = on_done};
    struct kit_call reads[2] = {{.op.done = start_another},
                                {.op.done = on_done}};
    struct kit_call next = {.op.done = on_done};
    int fd;

    open_end(NET_LOCAL);
    CU_ASSERT_EQUAL_FATAL(
        net_peer_insert(end.net, &own, sizeof(own), &lost_peer), 0);
    CU_ASSERT_EQUAL(net_send(end.net, &first.op, lost_peer, "here", 4, NULL),
                    0);
    fd = answer_call("here");
    for (unsigned i = 0; i < 2; i++)
        CU_ASSERT_EQUAL(
            net_read(end.net, &reads[i].op, lost_peer, memory, 100, NULL, 0, 1),
            0);
    close(fd);
    CU_ASSERT_TRUE(kit_until(&end, NULL, &behind.nended, 1));
    CU_ASSERT_EQUAL(behind.rc, -ERR_LINK);
    CU_ASSERT_EQUAL(reads[1].rc, -ERR_LINK);
    CU_ASSERT_EQUAL(net_send(end.net, &next.op, lost_peer, "next", 4, NULL), 0);
    close(answer_call("next"));
    CU_ASSERT_EQUAL(next.rc, 0);
    net_close(end.net);
}

/* The connection before is dead, and nobody has told us. */
static void test_who_calls_again_is_answered_there(void)
{
    struct kit_call call = {.op.done = on_done};
    int first, second;
    uint64_t peer;
    char byte;

    open_end(NET_LOCAL);
    first = call_and_greet();
    poll_end();
    CU_ASSERT_EQUAL_FATAL(net_peer_insert(end.net, &own, sizeof(own), &peer),
                          0);
    second = call_and_greet();
    CU_ASSERT_TRUE(is_closed(first));
    CU_ASSERT_EQUAL(net_send(end.net, &call.op, peer, "here", 4, NULL), 0);
    CU_ASSERT_TRUE(kit_until(&end, NULL, &call.nended, 1));
    CU_ASSERT_EQUAL(call.rc, 0);
    CU_ASSERT_EQUAL(recv(second, &byte, 1, 0), 1);
    close(first);
    close(second);
    net_close(end.net);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_frames_that_lie_end_the_connection),
        UNIT_TEST(test_an_offer_is_kept),
        UNIT_TEST(test_the_right_to_read_is_none_to_write),
        UNIT_TEST(test_who_says_no_name_is_not_heard),
        UNIT_TEST(test_a_name_that_is_none_is_not_heard),
        UNIT_TEST(test_frames_may_come_in_any_pieces),
        UNIT_TEST(test_long_messages_come_whole),
        UNIT_TEST(test_damaged_frames_do_no_harm),
        UNIT_TEST(test_deregistration_ends_a_write_in_the_middle),
        UNIT_TEST(test_a_connection_that_took_writes_along_is_counted),
        UNIT_TEST(test_a_message_behind_lost_rma_is_lost_too),
        UNIT_TEST(test_who_calls_again_is_answered_there),
    };

    return UNIT_MAIN("frames of capstan-tcp", tests);
}
