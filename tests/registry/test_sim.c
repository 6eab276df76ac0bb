/* SPDX-License-Identifier: BSD-3-Clause */
#include "doubles/clock.h"
#include "doubles/registry.h"

#include "base/rng.h"
#include "tests/base/unit.h"

#include <string.h>

#define MEMBERS 3

struct player {
    struct registry *registry;
    struct registry_op op;
    char value[32];
    bool is_busy;
};

static struct clock_virtual now;

static void ended(struct registry_op *op)
{
    struct player *player = op->ctx;

    player->is_busy = false;
}

static void start(struct player *player, enum registry_verb verb,
                  uint64_t version)
{
    player->op = (struct registry_op){.verb = verb,
                                      .key = "k",
                                      .value = player->value,
                                      .len = strlen(player->value),
                                      .version = version,
                                      .done = ended,
                                      .ctx = player};
    player->is_busy = true;
    registry_submit(player->registry, &player->op);
}

static void finish(struct player *player)
{
    while (player->is_busy)
        if (registry_poll(player->registry) == 0)
            clock_virtual_set(&now, registry_next_timer(player->registry));
}

static struct player open_player(struct registry_world *world, unsigned member)
{
    const struct registry_config config = {
        .clock = &now.clock, .world = world, .member = member};
    struct player player = {0};

    CU_ASSERT_EQUAL_FATAL(
        registry_open(&registry_sim, &config, &player.registry), 0);
    return player;
}

static void test_of_several_writers_one_wins(void)
{
    const struct registry_odds odds = {.seed = unit_seed(),
                                       .delay_max_ns = 5 * NS_PER_MS};
    struct registry_world *world;
    struct player players[MEMBERS];
    unsigned nwins = 0;

    clock_virtual_init(&now);
    world = registry_world_create(&now.clock, &odds);
    for (unsigned i = 0; i < MEMBERS; i++) {
        players[i] = open_player(world, i);
        snprintf(players[i].value, sizeof(players[i].value), "of %u", i);
    }
    for (unsigned i = 0; i < MEMBERS; i++)
        start(&players[i], REGISTRY_PUT, 0);
    for (unsigned i = 0; i < MEMBERS; i++) {
        finish(&players[i]);
        nwins += players[i].op.rc == 0;
        CU_ASSERT(players[i].op.rc == 0 || players[i].op.rc == -ESTALE);
        CU_ASSERT(players[i].op.rc != 0 ||
                  strcmp(registry_world_look(world, "k"), players[i].value) ==
                      0);
    }
    CU_ASSERT_EQUAL(nwins, 1);
    for (unsigned i = 0; i < MEMBERS; i++)
        registry_close(players[i].registry);
    registry_world_destroy(&world);
}

static void test_a_change_can_depend_on_another_key(void)
{
    const struct registry_odds odds = {.seed = 1, .delay_max_ns = NS_PER_MS};
    struct registry_world *world;
    struct player player;

    clock_virtual_init(&now);
    world = registry_world_create(&now.clock, &odds);
    player = open_player(world, 0);
    for (unsigned i = 0; i < 2; i++) {
        uint64_t version = registry_world_put(world, "guard", "");

        player.op = (struct registry_op){.verb = REGISTRY_PUT,
                                         .key = "guarded",
                                         .value = "",
                                         .guard = "guard",
                                         .guard_version = version,
                                         .done = ended,
                                         .ctx = &player};
        player.is_busy = true;
        registry_submit(player.registry, &player.op);
        if (i == 0)
            registry_world_put(world, "guard", "it changes meanwhile");
        finish(&player);
        CU_ASSERT_EQUAL(player.op.rc, i == 0 ? -ESTALE : 0);
        CU_ASSERT_EQUAL(player.op.found.version == 0, i == 0);
    }
    registry_close(player.registry);
    registry_world_destroy(&world);
}

static void test_who_is_cut_off_hears_nothing(void)
{
    const struct registry_odds odds = {.seed = 1, .delay_max_ns = NS_PER_MS};
    struct registry_world *world;
    struct player player;

    clock_virtual_init(&now);
    world = registry_world_create(&now.clock, &odds);
    player = open_player(world, 1);
    registry_world_cut(world, 1, true);
    start(&player, REGISTRY_PUT, 0);
    finish(&player);
    CU_ASSERT_EQUAL(player.op.rc, -ETIMEDOUT);
    CU_ASSERT_PTR_NULL(registry_world_look(world, "k"));
    registry_world_cut(world, 1, false);
    registry_world_stop(world, now.now_ns + 10 * NS_PER_SEC);
    start(&player, REGISTRY_GET, 0);
    finish(&player);
    CU_ASSERT_EQUAL(player.op.rc, -ETIMEDOUT);
    clock_virtual_set(&now, now.now_ns + 20 * NS_PER_SEC);
    start(&player, REGISTRY_GET, 0);
    finish(&player);
    CU_ASSERT_EQUAL(player.op.rc, 0);
    CU_ASSERT_EQUAL(player.op.found.version, 0);
    registry_close(player.registry);
    registry_world_destroy(&world);
}

/* A PUT that nobody answered may take effect later: only from the version that
 * it was sent with. */
static void test_late_requests_change_nothing_newer(void)
{
    const struct registry_odds odds = {
        .seed = unit_seed(), .delay_max_ns = NS_PER_MS, .late_percent = 30};
    struct registry_world *world;
    struct player player;
    uint64_t version = 0;
    unsigned nlate = 0;

    clock_virtual_init(&now);
    world = registry_world_create(&now.clock, &odds);
    player = open_player(world, 0);
    for (unsigned i = 0; i < 300; i++) {
        snprintf(player.value, sizeof(player.value), "%u", i);
        start(&player, REGISTRY_PUT, version);
        finish(&player);
        nlate += player.op.rc == -ETIMEDOUT;
        if (player.op.rc == 0)
            CU_ASSERT_STRING_EQUAL(registry_world_look(world, "k"),
                                   player.value);
        if (player.op.rc != -ETIMEDOUT) {
            CU_ASSERT(player.op.found.version >= version);
            version = player.op.found.version;
        }
    }
    CU_ASSERT(nlate > 10);
    registry_close(player.registry);
    registry_world_destroy(&world);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_of_several_writers_one_wins),
        UNIT_TEST(test_a_change_can_depend_on_another_key),
        UNIT_TEST(test_who_is_cut_off_hears_nothing),
        UNIT_TEST(test_late_requests_change_nothing_newer),
    };

    return UNIT_MAIN("registry/sim", tests);
}
