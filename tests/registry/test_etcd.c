/* SPDX-License-Identifier: BSD-3-Clause */
#include "registry/etcd_admin.h"
#include "registry/registry.h"

#include "tests/registry/own_etcd.h"

#include <arpa/inet.h>
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>

#define PLAYERS 4
#define ROUNDS 20
#define TRIES 30
#define CLUSTER 0xc0ffee
#define LIMIT_MS 120000 /* far more than a starved etcd needs */

static struct own_etcd etcd;
static const char *password; /* of all players */
/* Only the test of members that hang has the usual timeout. */
static uint64_t timeout_ns = LIMIT_MS * NS_PER_MS;

/* One who uses the registry, and does one thing at a time. */
struct player {
    struct registry *registry;
    struct registry_op op;
    sem_t is_woken;
    char value[32];
    char *found; /* a copy */
    bool is_busy;
};

static void wake(void *ctx)
{
    sem_post(ctx);
}

static void ended(struct registry_op *op)
{
    struct player *player = op->ctx;

    player->is_busy = false;
    free(player->found);
    player->found = NULL;
    if (op->found.value != NULL) {
        CU_ASSERT_EQUAL(op->found.value[op->found.len], '\0');
        player->found = memcpy(malloc(op->found.len + 1), op->found.value,
                               op->found.len + 1);
    }
}

static void open_player(struct player *player, uint64_t cluster)
{
    const struct registry_config config = {.cluster = cluster,
                                           .shares_logins = true,
                                           .places = etcd.list,
                                           .places_count = OWN_MEMBERS,
                                           .user = ETCD_USER,
                                           .password = password,
                                           .clock = clock_real(),
                                           .timeout_ns = timeout_ns,
                                           .wake = wake,
                                           .wake_ctx = &player->is_woken};

    *player = (struct player){.is_busy = false};
    sem_init(&player->is_woken, 0, 0);
    CU_ASSERT_EQUAL_FATAL(
        registry_open(&registry_etcd, &config, &player->registry), 0);
}

static void close_player(struct player *player)
{
    registry_close(player->registry);
    free(player->found);
    sem_destroy(&player->is_woken);
}

static void start(struct player *player, enum registry_verb verb,
                  const char *key, const void *value, size_t len,
                  uint64_t version)
{
    player->op = (struct registry_op){.verb = verb,
                                      .key = key,
                                      .value = value,
                                      .len = len,
                                      .version = version,
                                      .done = ended,
                                      .ctx = player};
    player->is_busy = true;
    registry_submit(player->registry, &player->op);
}

static int finish(struct player *player)
{
    while (player->is_busy) {
        CU_ASSERT_EQUAL(registry_next_timer(player->registry), UINT64_MAX);
        while (sem_wait(&player->is_woken) != 0)
            ;
        registry_poll(player->registry);
    }
    return player->op.rc;
}

static int ask_once(struct player *player, enum registry_verb verb,
                    const char *key, const void *value, size_t len,
                    uint64_t version)
{
    start(player, verb, key, value, len, version);
    return finish(player);
}

/* While the members choose a leader, they may answer that time is up. */
static int get(struct player *player, const char *key)
{
    int rc = -ETIMEDOUT;

    for (int i = 0; i < TRIES && rc == -ETIMEDOUT; i++)
        rc = ask_once(player, REGISTRY_GET, key, NULL, 0, 0);
    return rc;
}

/* A put that timed out may have taken effect: the next one finds its value. */
static int put(struct player *player, const char *key, const void *value,
               size_t len, uint64_t version)
{
    int rc = ask_once(player, REGISTRY_PUT, key, value, len, version);

    for (int i = 1; i < TRIES && rc == -ETIMEDOUT; i++) {
        rc = ask_once(player, REGISTRY_PUT, key, value, len, version);
        if (rc == -ESTALE && player->found != NULL &&
            player->op.found.len == len &&
            memcmp(player->found, value, len) == 0)
            return 0;
    }
    return rc;
}

/* Members need some tenths of a second to choose a leader. */
static void wait_until_it_serves(struct player *player)
{
    const struct timespec pause = {0, 20000000};

    while (get(player, "k") != 0)
        nanosleep(&pause, NULL);
}

static int put_expecting(struct player *player, const char *expected,
                         uint64_t version)
{
    player->op = (struct registry_op){.verb = REGISTRY_PUT,
                                      .key = "expected",
                                      .value = "new",
                                      .len = 3,
                                      .version = version,
                                      .expected = expected,
                                      .done = ended,
                                      .ctx = player};
    player->is_busy = true;
    registry_submit(player->registry, &player->op);
    return finish(player);
}

static void test_the_right_version_of_another_text_is_stale(void)
{
    struct player player;
    uint64_t version;

    open_player(&player, CLUSTER);
    wait_until_it_serves(&player);
    CU_ASSERT_EQUAL(put(&player, "expected", "old", 3, 0), 0);
    version = player.op.found.version;
    CU_ASSERT_EQUAL(put_expecting(&player, "other", version), -ESTALE);
    CU_ASSERT_EQUAL(put_expecting(&player, "old", version), 0);
    close_player(&player);
}

static void test_values_come_back_as_they_were(void)
{
    static unsigned char large[REGISTRY_VALUE_MAX];
    struct player player, other;
    uint64_t version;

    for (size_t i = 0; i < sizeof(large); i++)
        large[i] = (unsigned char)(i * 31 >> 3);
    open_player(&player, CLUSTER);
    wait_until_it_serves(&player);
    CU_ASSERT_EQUAL(player.op.found.version, 0);
    CU_ASSERT_PTR_NULL(player.found);

    CU_ASSERT_EQUAL(put(&player, "large", large, sizeof(large), 0), 0);
    version = player.op.found.version;
    CU_ASSERT_EQUAL(get(&player, "large"), 0);
    CU_ASSERT_EQUAL(player.op.found.version, version);
    CU_ASSERT_EQUAL_FATAL(player.op.found.len, sizeof(large));
    CU_ASSERT_EQUAL(memcmp(player.found, large, sizeof(large)), 0);

    CU_ASSERT_EQUAL(put(&player, "large", "", 0, version), 0);
    CU_ASSERT(player.op.found.version > version);
    CU_ASSERT_EQUAL(get(&player, "large"), 0);
    CU_ASSERT_EQUAL(player.op.found.len, 0);
    CU_ASSERT_STRING_EQUAL(player.found, "");

    open_player(&other, CLUSTER + 1);
    CU_ASSERT_EQUAL(get(&other, "large"), 0);
    CU_ASSERT_EQUAL(other.op.found.version, 0);
    close_player(&other);
    close_player(&player);
}

static void test_of_several_writers_one_wins(void)
{
    struct player players[PLAYERS];
    uint64_t version = 0;

    for (unsigned i = 0; i < PLAYERS; i++)
        open_player(&players[i], CLUSTER);
    for (unsigned round = 0; round < ROUNDS; round++) {
        unsigned nwins = 0, winner = 0;

        for (unsigned i = 0; i < PLAYERS; i++) {
            snprintf(players[i].value, sizeof(players[i].value), "%u of %u",
                     round, i);
            start(&players[i], REGISTRY_PUT, "leader", players[i].value,
                  strlen(players[i].value), version);
        }
        for (unsigned i = 0; i < PLAYERS; i++)
            if (finish(&players[i]) == 0) {
                nwins++;
                winner = i;
            }
        CU_ASSERT_EQUAL_FATAL(nwins, 1);
        version = players[winner].op.found.version;
        for (unsigned i = 0; i < PLAYERS; i++) {
            if (i == winner)
                continue;
            CU_ASSERT_EQUAL(players[i].op.rc, -ESTALE);
            CU_ASSERT_EQUAL(players[i].op.found.version, version);
            CU_ASSERT_STRING_EQUAL(players[i].found, players[winner].value);
        }
    }
    for (unsigned i = 0; i < PLAYERS; i++)
        close_player(&players[i]);
}

static int put_guarded(struct player *player, const char *guard,
                       uint64_t guard_version, uint64_t version)
{
    player->op = (struct registry_op){.verb = REGISTRY_PUT,
                                      .key = "guarded",
                                      .value = "x",
                                      .len = 1,
                                      .version = version,
                                      .guard = guard,
                                      .guard_version = guard_version,
                                      .done = ended,
                                      .ctx = player};
    player->is_busy = true;
    registry_submit(player->registry, &player->op);
    return finish(player);
}

static void test_a_change_can_depend_on_another_key(void)
{
    struct player player;
    uint64_t version;

    open_player(&player, CLUSTER);
    CU_ASSERT_EQUAL(put(&player, "guard", "1", 1, 0), 0);
    version = player.op.found.version;
    CU_ASSERT_EQUAL(put_guarded(&player, "guard", version - 1, 0), -ESTALE);
    CU_ASSERT_EQUAL(player.op.found.version, 0);
    CU_ASSERT_EQUAL(put_guarded(&player, "none", version, 0), -ESTALE);
    CU_ASSERT_EQUAL(put_guarded(&player, "guard", version, 0), 0);
    version = player.op.found.version;
    CU_ASSERT_EQUAL(put_guarded(&player, "none", 0, version), 0);
    close_player(&player);
}

/* Operations given at once are carried out in their order. */
static void test_operations_keep_their_order(void)
{
    struct player player;
    struct registry_op ops[ROUNDS];
    char values[ROUNDS][8];

    open_player(&player, CLUSTER);
    for (unsigned i = 0; i < ROUNDS; i++) {
        snprintf(values[i], sizeof(values[i]), "%u", i);
        ops[i] =
            (struct registry_op){.verb = i % 2 ? REGISTRY_GET : REGISTRY_PUT,
                                 .key = values[i / 2],
                                 .value = values[i],
                                 .len = strlen(values[i]),
                                 .done = ended,
                                 .ctx = &player};
        player.is_busy = true;
        registry_submit(player.registry, &ops[i]);
    }
    for (unsigned n = 0; n < ROUNDS;) {
        while (sem_wait(&player.is_woken) != 0)
            ;
        n += (unsigned)registry_poll(player.registry);
    }
    for (unsigned i = 1; i < ROUNDS; i += 2) {
        CU_ASSERT_EQUAL(ops[i - 1].rc, 0);
        CU_ASSERT_EQUAL(ops[i].rc, 0);
        CU_ASSERT_EQUAL(ops[i].found.version, ops[i - 1].found.version);
    }
    close_player(&player);
}

static void expect_refused(const char *with, const char *cause)
{
    struct player player;

    password = with;
    open_player(&player, CLUSTER);
    CU_ASSERT_EQUAL(get(&player, "k"), -EACCES);
    CU_ASSERT_PTR_NOT_NULL(strstr(player.op.text, cause));
    CU_ASSERT_EQUAL(put(&player, "k", "a", 1, 0), -EACCES);
    close_player(&player);
}

static struct etcd_member member_at(unsigned index)
{
    return (struct etcd_member){.place = etcd.list[index]};
}

static void test_only_the_password_lets_in(void)
{
    struct player player;
    char text[ETCD_TEXT_MAX];
    bool is_open = false;

    CU_ASSERT_EQUAL(etcd_look(member_at(0), LIMIT_MS, &is_open, text), 0);
    CU_ASSERT(is_open);
    expect_refused("good", "not enabled");
    /* It goes through members: who locks one, locks all. */
    CU_ASSERT_EQUAL(etcd_lock(member_at(0), "old", LIMIT_MS, text), 0);
    CU_ASSERT_EQUAL(etcd_unlock(member_at(1), "old", LIMIT_MS, text), 0);
    CU_ASSERT_EQUAL(etcd_unlock(member_at(1), "old", LIMIT_MS, text), 0);
    CU_ASSERT_EQUAL(etcd_lock(member_at(2), "good", LIMIT_MS, text), 0);
    CU_ASSERT_EQUAL(etcd_lock(member_at(0), "good", LIMIT_MS, text), 0);
    CU_ASSERT_EQUAL(etcd_lock(member_at(0), "old", LIMIT_MS, text), -EACCES);
    CU_ASSERT_EQUAL(etcd_look(member_at(0), LIMIT_MS, &is_open, text), 0);
    CU_ASSERT(!is_open);
    expect_refused(NULL, "user name is empty");
    expect_refused("old", "authentication failed");

    password = "good";
    open_player(&player, CLUSTER);
    CU_ASSERT_EQUAL(put(&player, "mine", "a", 1, 0), 0);
    /* Unlocked and locked again, etcd knows no earlier login. */
    CU_ASSERT_EQUAL(etcd_unlock(member_at(0), "good", LIMIT_MS, text), 0);
    CU_ASSERT_EQUAL(etcd_lock(member_at(0), "good", LIMIT_MS, text), 0);
    CU_ASSERT_EQUAL(put(&player, "mine", "b", 1, player.op.found.version), 0);
    CU_ASSERT_EQUAL(get(&player, "mine"), 0);
    CU_ASSERT_STRING_EQUAL(player.found, "b");
    close_player(&player);
}

/* All but one wait for a login that is not their own, as a rule. */
static void test_threads_that_share_a_login_all_get_in(void)
{
    struct player players[PLAYERS];

    for (unsigned i = 0; i < PLAYERS; i++)
        open_player(&players[i], CLUSTER);
    for (unsigned i = 0; i < PLAYERS; i++)
        start(&players[i], REGISTRY_GET, "mine", NULL, 0, 0);
    for (unsigned i = 0; i < PLAYERS; i++) {
        int rc = finish(&players[i]);

        for (int n = 0; n < TRIES && (rc == -ETIMEDOUT || rc == -EHOSTUNREACH);
             n++)
            rc = get(&players[i], "mine");
        CU_ASSERT_EQUAL_FATAL(rc, 0);
        CU_ASSERT_STRING_EQUAL(players[i].found, "b");
        close_player(&players[i]);
    }
}

static void test_a_lost_member_is_left_out(void)
{
    struct player player;
    int rc;

    open_player(&player, CLUSTER);
    own_etcd_end(&etcd, 0);
    /* It may have been the leader: the others need a while then, and what they
     * did not answer may have taken effect. */
    do {
        rc = put(&player, "lost", "a", 1, 0);
    } while (rc == -ETIMEDOUT || rc == -EHOSTUNREACH);
    CU_ASSERT(rc == 0 || rc == -ESTALE);
    CU_ASSERT_EQUAL(get(&player, "lost"), 0);
    CU_ASSERT_STRING_EQUAL(player.found, "a");
    own_etcd_start(&etcd, 0);
    close_player(&player);
}

/* Two of three hang: whatever is asked ends with a text that says where. */
static void test_without_a_majority_operations_end(void)
{
    struct player player;

    timeout_ns = 0;
    open_player(&player, CLUSTER);
    timeout_ns = LIMIT_MS * NS_PER_MS;
    own_etcd_pause(&etcd, 0);
    own_etcd_pause(&etcd, 1);
    CU_ASSERT_NOT_EQUAL(ask_once(&player, REGISTRY_PUT, "alone", "a", 1, 0), 0);
    CU_ASSERT_PTR_NOT_NULL(strstr(player.op.text, "etcd 127.0.0.1:"));
    CU_ASSERT_NOT_EQUAL(ask_once(&player, REGISTRY_GET, "alone", NULL, 0, 0),
                        0);
    CU_ASSERT(player.op.rc == -ETIMEDOUT || player.op.rc == -EHOSTUNREACH);
    printf("(%s) ", player.op.text);
    start(&player, REGISTRY_GET, "alone", NULL, 0, 0);
    close_player(&player); /* while it waits for an answer */
    kill(etcd.pids[0], SIGCONT);
    kill(etcd.pids[1], SIGCONT);
}

/* A member that works on one request at a time, also if its caller has gone. */
static void *answer_late(void *ctx)
{
    static const char answer[] = "HTTP/1.0 200 OK\r\nContent-Length: 27\r\n\r\n"
                                 "{\"header\":{\"revision\":\"1\"}}";
    char request[4096];
    int fd;

    while ((fd = accept(*(int *)ctx, nullptr, nullptr)) >= 0) {
        usleep(REGISTRY_TIMEOUT_NS / 1000 * 9 / 8);
        send(fd, answer, sizeof(answer) - 1, MSG_NOSIGNAL);
        while (recv(fd, request, sizeof(request), 0) > 0)
            ;
        close(fd);
    }
    return nullptr;
}

static void test_a_server_outwaits_a_member_that_is_always_late(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct sockaddr *name = (struct sockaddr *)&address;
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    struct player player = {};
    char place[32];
    const struct registry_config config = {.places = &(const char *){place},
                                           .places_count = 1,
                                           .backs_off = true,
                                           .clock = clock_real(),
                                           .wake = wake,
                                           .wake_ctx = &player.is_woken};
    pthread_t thread;

    CU_ASSERT_FATAL(
        bind(listener, name, sizeof(address)) == 0 &&
        getsockname(listener, name, &(socklen_t){sizeof(address)}) == 0 &&
        listen(listener, TRIES) == 0);
    CU_ASSERT_EQUAL_FATAL(
        pthread_create(&thread, nullptr, answer_late, &listener), 0);
    snprintf(place, sizeof(place), "127.0.0.1:%u", ntohs(address.sin_port));
    sem_init(&player.is_woken, 0, 0);
    CU_ASSERT_EQUAL_FATAL(
        registry_open(&registry_etcd, &config, &player.registry), 0);
    CU_ASSERT_EQUAL(get(&player, "k"), 0);
    close_player(&player);
    shutdown(listener, SHUT_RDWR);
    pthread_join(thread, nullptr);
    close(listener);
}

static void test_places_are_named_when_nobody_is_there(void)
{
    struct player player;

    for (unsigned i = 0; i < OWN_MEMBERS; i++)
        own_etcd_end(&etcd, i);
    open_player(&player, CLUSTER);
    CU_ASSERT_EQUAL(get(&player, "k"), -EHOSTUNREACH);
    CU_ASSERT_PTR_NOT_NULL(strstr(player.op.text, etcd.places[2]));
    CU_ASSERT_PTR_NOT_NULL(strstr(player.op.text, "onnection refused"));
    close_player(&player);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_values_come_back_as_they_were),
        UNIT_TEST(test_the_right_version_of_another_text_is_stale),
        UNIT_TEST(test_of_several_writers_one_wins),
        UNIT_TEST(test_a_change_can_depend_on_another_key),
        UNIT_TEST(test_operations_keep_their_order),
        UNIT_TEST(test_only_the_password_lets_in),
        UNIT_TEST(test_threads_that_share_a_login_all_get_in),
        UNIT_TEST(test_a_lost_member_is_left_out),
        UNIT_TEST(test_without_a_majority_operations_end),
        UNIT_TEST(test_a_server_outwaits_a_member_that_is_always_late),
        UNIT_TEST(test_places_are_named_when_nobody_is_there),
    };
    int status;

    if (!own_etcd_is_installed()) {
        printf("skipped: there is no etcd here (Debian: apt install "
               "etcd-server)\n");
        return UNIT_SKIPPED;
    }
    own_etcd_init(&etcd);
    status = UNIT_MAIN("registry/etcd", tests);
    own_etcd_fini(&etcd);
    return status;
}
