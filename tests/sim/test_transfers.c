/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Transfers (client/background) beside stalled clients, long queues and silent
 * servers, in virtual time.
 */
#include "sim/sim_cluster.h"

#include "client/background/transfers.h"
#include "tests/base/unit.h"

#include <stdlib.h>
#include <string.h>

#define STRIPE 65536u
#define FILE_BYTES (64u * STRIPE)
#define TIMEOUT_MS 3000u
#define TIMEOUT_NS (TIMEOUT_MS * NS_PER_MS)

struct access {
    struct capstan_transfer transfer; /* first */
    struct capstan_run run;
    bool is_done;
    int rc;
    uint64_t bytes;
};

struct client {
    struct capstan_session *session;
    struct capstan_file *file;
    struct access *accesses;
    unsigned count;
    uint8_t *memory;
};

static struct sim_cluster sim;
static uint8_t content[FILE_BYTES];

static void join(struct client *client, unsigned number)
{
    const struct cli_config config = {.net_driver = &net_sim,
                                      .fabric = sim.fabric,
                                      .clock = &sim.clock.clock,
                                      .cluster = sim.cluster,
                                      .client = 5000 + number,
                                      .timeout_ms = TIMEOUT_MS};
    char text[CLUSTER_TEXT_MAX];
    uint64_t size;

    *client = (struct client){0};
    CU_ASSERT_FATAL(cli_session_create(&config, &client->session, text) == 0);
    CU_ASSERT_FATAL(cli_transfers_create(client->session) == 0);
    CU_ASSERT_FATAL(capstan_file_open(client->session, "/file",
                                      CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                                          CAPSTAN_OPEN_CREATE,
                                      NULL, &client->file) == 0);
    CU_ASSERT_FATAL(capstan_file_size(client->file, &size) == 0); /* connects */
}

static void leave(struct client *client)
{
    capstan_session_close(&client->session);
    free(client->accesses);
    free(client->memory);
}

static void begin(struct client *client, uint64_t delay_ns)
{
    const struct sim_config config = {.seed = 1,
                                      .has_wrong_clocks = true,
                                      .stripe_size = STRIPE,
                                      .ntargets = 2,
                                      .delay_ns = delay_ns};
    size_t done;

    for (size_t i = 0; i < FILE_BYTES; i++)
        content[i] = (uint8_t)(i * 7 + i / 4001);
    sim_init(&sim, &config);
    join(client, 0);
    CU_ASSERT_FATAL(
        capstan_file_write(client->file, 0, content, FILE_BYTES, &done) == 0);
}

static void on_done(struct capstan_transfer *transfer, int rc, uint64_t bytes,
                    const char *text)
{
    struct access *access = (struct access *)transfer;

    CU_ASSERT(!access->is_done &&
              (rc == 0 || strstr(text, "/file") != NULL || rc == -ECANCELED));
    access->is_done = true;
    access->rc = rc;
    access->bytes = bytes;
}

/* Submit transfers all over the file. Writes write what it has already. */
static void submit(struct client *client, bool is_write, unsigned count,
                   size_t length)
{
    client->count = count;
    client->accesses = calloc(count, sizeof(*client->accesses));
    client->memory = malloc(is_write ? 1 : count * length);
    CU_ASSERT_FATAL(client->accesses != NULL && client->memory != NULL);
    for (size_t i = 0; i < count; i++) {
        struct access *access = &client->accesses[i];
        size_t offset = i * 37 % (FILE_BYTES / length) * length;

        access->run = (struct capstan_run){.offset = offset,
                                           .length = length,
                                           .count = 1,
                                           .memory = is_write ? content + offset
                                                              : client->memory +
                                                                    i * length};
        access->transfer = (struct capstan_transfer){.file = client->file,
                                                     .runs = &access->run,
                                                     .nruns = 1,
                                                     .is_write = is_write,
                                                     .done = on_done};
        cli_transfers_submit(&access->transfer);
    }
    while (cli_transfers_pump(client->session) > 0)
        ;
}

static void finish(const struct client *client)
{
    while (cli_transfers_are_open(client->session))
        cli_turn(client->session, cli_deadline(client->session));
}

static bool is_right(const struct access *access)
{
    return access->is_done && access->rc == 0 &&
           access->bytes == access->run.length &&
           memcmp(access->run.memory, content + access->run.offset,
                  access->run.length) == 0;
}

static void check_all_right(const struct client *client)
{
    unsigned nright = 0;

    finish(client);
    for (unsigned i = 0; i < client->count; i++)
        nright += is_right(&client->accesses[i]);
    CU_ASSERT_EQUAL(nright, client->count);
}

static void pass(uint64_t ns)
{
    uint64_t until_ns = sim.clock.now_ns + ns;

    while (sim.clock.now_ns < until_ns)
        net_sim_step(sim.fabric, until_ns);
}

/* Return the time of a read from each target, and of a stat. */
static uint64_t time_of_calls(const struct client *client)
{
    static uint8_t bytes[2 * STRIPE];
    uint64_t begun_ns = sim.clock.now_ns;
    struct capstan_stat stat;
    size_t done = 0;

    CU_ASSERT_EQUAL(
        capstan_file_read(client->file, 0, bytes, sizeof(bytes), &done), 0);
    CU_ASSERT(done == sizeof(bytes) && memcmp(bytes, content, done) == 0);
    CU_ASSERT_EQUAL(capstan_stat(client->session, "/file", &stat), 0);
    return sim.clock.now_ns - begun_ns;
}

static void stall_many(bool is_write)
{
    static struct client stalled[24];
    const unsigned count = sizeof(stalled) / sizeof(*stalled);
    struct client other;
    uint64_t alone_ns;

    begin(&other, 50 * NS_PER_US);
    alone_ns = time_of_calls(&other);
    for (unsigned i = 0; i < count; i++) {
        join(&stalled[i], 1 + i);
        net_sim_stall(stalled[i].session->net, true);
        submit(&stalled[i], is_write, 64, STRIPE);
        pass(NS_PER_MS);
        time_of_calls(&other);
    }
    pass(TIMEOUT_NS); /* longer than their calls may take */
    CU_ASSERT(time_of_calls(&other) <= 3 * alone_ns);
    CU_ASSERT(sim_counter(&sim, COUNTER_clients_reset) > 0);
    for (unsigned i = 0; i < count; i++) {
        net_sim_stall(stalled[i].session->net, false);
        check_all_right(&stalled[i]);
        CU_ASSERT_EQUAL(stalled[i].session->sums_repeats, 0);
        leave(&stalled[i]);
    }
    leave(&other);
    sim_fini(&sim);
}

static void test_stalled_readers_hold_up_only_themselves(void)
{
    stall_many(false);
}

static void test_stalled_writers_hold_up_only_themselves(void)
{
    stall_many(true);
}

static void test_one_stalled_client_is_not_reset(void)
{
    struct client client;

    begin(&client, 0);
    net_sim_stall(client.session->net, true);
    submit(&client, false, 40, STRIPE);
    pass(TIMEOUT_NS);
    net_sim_stall(client.session->net, false);
    check_all_right(&client);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_clients_reset), 0);
    leave(&client);
    sim_fini(&sim);
}

static void test_time_in_the_queue_fails_no_call(void)
{
    struct client client;
    struct capstan_stat stat;
    uint64_t begun_ns;

    begin(&client, 300 * NS_PER_MS);
    begun_ns = sim.clock.now_ns;
    submit(&client, true, 3 * CAPSTAN_TRANSFERS_MAX, 256);
    check_all_right(&client);
    CU_ASSERT(sim.clock.now_ns - begun_ns > TIMEOUT_NS);
    leave(&client);
    join(&client, 1); /* a stat passes writes, but queues behind reads */
    begun_ns = sim.clock.now_ns;
    submit(&client, false, CAPSTAN_TRANSFERS_MAX / 2, 2 * STRIPE);
    CU_ASSERT_EQUAL(capstan_stat(client.session, "/file", &stat), 0);
    CU_ASSERT(sim.clock.now_ns - begun_ns > TIMEOUT_NS);
    check_all_right(&client);
    leave(&client);
    sim_fini(&sim);
}

static void meet_silence(bool is_write)
{
    struct client client;
    uint64_t begun_ns;
    unsigned nright = 0, nlate = 0;

    begin(&client, 0);
    sim.servers[1].is_hung = true;
    begun_ns = sim.clock.now_ns;
    submit(&client, is_write, 10 * CAPSTAN_TRANSFERS_MAX, 256);
    finish(&client);
    CU_ASSERT(sim.clock.now_ns - begun_ns < 3 * TIMEOUT_NS);
    for (unsigned i = 0; i < client.count; i++) {
        const struct access *access = &client.accesses[i];

        if (capstan_file_target(client.file, access->run.offset) ==
            sim.servers[1].id)
            nlate += access->rc == -ETIMEDOUT;
        else
            nright += is_right(access);
    }
    CU_ASSERT(nright > 0 && nlate > 0 && nright + nlate == client.count);
    sim.servers[1].is_hung = false;
    leave(&client);
    sim_fini(&sim);
}

static void test_a_silent_server_fails_its_whole_queue_and_no_other(void)
{
    meet_silence(false);
    meet_silence(true);
}

static void test_small_reads_share_requests(void)
{
    struct client client;
    uint64_t before;

    begin(&client, 0);
    before = sim_counter(&sim, COUNTER_reads);
    submit(&client, false, 100, 2048);
    check_all_right(&client);
    CU_ASSERT_EQUAL(sim_counter(&sim, COUNTER_reads) - before, 2);
    leave(&client);
    sim_fini(&sim);
}

static void test_a_close_cancels_every_transfer(void)
{
    struct client client;

    begin(&client, 0);
    submit(&client, false, 2 * CAPSTAN_TRANSFERS_MAX, 3000);
    capstan_session_close(&client.session);
    for (unsigned i = 0; i < client.count; i++)
        CU_ASSERT(client.accesses[i].rc == -ECANCELED);
    leave(&client);
    sim_fini(&sim);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_stalled_readers_hold_up_only_themselves),
        UNIT_TEST(test_stalled_writers_hold_up_only_themselves),
        UNIT_TEST(test_one_stalled_client_is_not_reset),
        UNIT_TEST(test_time_in_the_queue_fails_no_call),
        UNIT_TEST(test_a_silent_server_fails_its_whole_queue_and_no_other),
        UNIT_TEST(test_small_reads_share_requests),
        UNIT_TEST(test_a_close_cancels_every_transfer),
    };

    return UNIT_MAIN("sim/transfers", tests);
}
