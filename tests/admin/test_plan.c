/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/placement/plan.c"

#include "tests/base/unit.h"

#define GIB (UINT64_C(1) << 30)
#define SERVERS_MAX 8

/* Targets go round the first `old` servers, each copy to the next one. */
struct site {
    unsigned servers, old, targets, copies;
    uint64_t total[SERVERS_MAX]; /* GiB of each server's disk; 0: 100 */
    bool shares_host;            /* the last two servers do */
};

static struct cluster *cluster;
static struct placement_plan plan;

static void write_map(const struct site *site, FILE *out)
{
    fputs("cluster: 1\nservers:\n", out);
    for (unsigned s = 0; s < site->servers; s++) {
        fprintf(out, "  - name: s%u\n    node: h%u\n    directory: /d%u\n", s,
                s - (site->shares_host && s == site->servers - 1), s);
        for (unsigned k = 0; k < 2; k++) {
            fputs(k == 0 ? "    targets: [" : "    copies: [", out);
            for (unsigned t = 0; t < site->targets && k < site->copies; t++)
                if ((t + k) % site->old == s)
                    fprintf(out, "{id: %u, service: %u, directory: /d%u/%u},",
                            t + 1, 1000 * (s + 1) + t, s, t);
            fputs("]\n", out);
        }
    }
}

/* Each target has 1 GiB, and is served by its first copy. */
static void make(const struct site *site)
{
    char *text, error[CLUSTER_TEXT_MAX] = "";
    size_t len;
    FILE *out = open_memstream(&text, &len);

    plan_fini(&plan);
    cluster_destroy(&cluster);
    write_map(site, out);
    fclose(out);
    cluster_parse(text, len, "map", &cluster, error);
    free(text);
    CU_ASSERT_STRING_EQUAL_FATAL(error, "");
    CU_ASSERT_EQUAL_FATAL(plan_init(&plan, cluster), 0);
    for (unsigned s = 0; s < site->servers; s++) {
        const struct cluster_server *server = &cluster->servers[s];
        uint64_t total = (site->total[s] != 0 ? site->total[s] : 100) * GIB;
        struct report_place place = {
            .device = s,
            .total = total,
            .free =
                total - (server->targets_count + server->copies_count) * GIB};

        plan_take(&plan, s, &place);
        place.bytes = GIB;
        for (place.target = 1; place.target <= site->targets; place.target++)
            for (place.copy = 0; place.copy < site->copies; place.copy++)
                plan_take(&plan, s, &place); /* those of others are ignored */
    }
    plan_settle(&plan);
}

static unsigned count_moves(void)
{
    unsigned n = 0;

    for (unsigned i = 0; i < cluster->ntargets; i++)
        for (unsigned k = 0; k < COPIES_MAX; k++)
            n += plan.targets[i].copies[k].disk !=
                 plan.targets[i].copies[k].home;
    return n;
}

static void test_growth_is_even_with_the_fewest_moves(void)
{
    for (unsigned copies = 1; copies <= 2; copies++)
        for (unsigned servers = 2; servers <= SERVERS_MAX; servers++) {
            unsigned all = 24 * copies, least = all / servers;

            make(&(struct site){servers, 2, 24, copies, {0}, false});
            CU_ASSERT_EQUAL(plan_balance(&plan), 0);
            for (unsigned s = 0; s < servers; s++)
                CU_ASSERT(plan.disks[s].copies - least <= (all % servers != 0));
            CU_ASSERT_EQUAL(count_moves(),
                            all - plan.disks[0].copies - plan.disks[1].copies);
        }
}

static void test_neighbours_stay_apart(void)
{
    make(&(struct site){4, 1, 16, 1, {0}, false});
    plan_balance(&plan);
    for (unsigned i = 0; i < 16; i++)
        CU_ASSERT(plan.targets[i].copies[0].disk !=
                  plan.targets[(i + 1) % 16].copies[0].disk);
}

static void test_a_larger_disk_gets_more(void)
{
    make(&(struct site){3, 2, 16, 1, {50, 50, 100}, false});
    plan_balance(&plan);
    CU_ASSERT_EQUAL(plan.disks[0].copies, 4);
    CU_ASSERT_EQUAL(plan.disks[2].copies, 8);
}

static void test_copies_do_not_come_to_share_a_host(void)
{
    make(&(struct site){4, 2, 12, 2, {0}, true});
    plan_balance(&plan);
    CU_ASSERT_EQUAL(count_moves(), 12);
    for (unsigned i = 0; i < 12; i++)
        CU_ASSERT_STRING_NOT_EQUAL(
            plan.targets[i].copies[0].disk->server->node,
            plan.targets[i].copies[1].disk->server->node);
}

static void test_a_leaving_server_needs_room_and_other_servers(void)
{
    make(&(struct site){3, 3, 12, 1, {0, 7, 7}, false});
    plan.servers[0].is_leaving = true;
    CU_ASSERT_EQUAL(plan_balance(&plan), 0);
    CU_ASSERT_EQUAL(count_moves(), 4);
    CU_ASSERT_EQUAL(plan.disks[1].copies, 6);
    make(&(struct site){3, 3, 12, 1, {0, 7, 6}, false}); /* less a reserve */
    plan.servers[0].is_leaving = true;
    CU_ASSERT_NOT_EQUAL(plan_balance(&plan), 0);
    make(&(struct site){2, 2, 4, 2, {0}, false});
    plan.servers[0].is_leaving = true;
    CU_ASSERT_EQUAL(plan_balance(&plan), 1);
}

static void test_one_more_copy_goes_where_there_is_room(void)
{
    make(&(struct site){3, 1, 2, 1, {0, 1, 2}, false});
    CU_ASSERT_PTR_EQUAL(plan_place(&plan, 1, COPY_NONE), &plan.disks[2]);
    CU_ASSERT_PTR_NULL(plan_place(&plan, 2, COPY_NONE));
}

/* s0 and s2 share no target: one must be passed on through s1. */
static void test_primaries_are_passed_on(void)
{
    make(&(struct site){4, 4, 4, 2, {0}, false});
    for (unsigned i = 0; i < 4; i++) {
        plan.targets[i].primary = i >= 2;
        plan.targets[i].copies[0].may_serve = true;
        plan.targets[i].copies[1].may_serve = true;
    }
    plan_primaries(&plan);
    for (unsigned s = 0; s < 4; s++)
        CU_ASSERT_EQUAL(plan.servers[s].primaries, 1);
    plan_fini(&plan);
    cluster_destroy(&cluster);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_growth_is_even_with_the_fewest_moves),
        UNIT_TEST(test_neighbours_stay_apart),
        UNIT_TEST(test_a_larger_disk_gets_more),
        UNIT_TEST(test_copies_do_not_come_to_share_a_host),
        UNIT_TEST(test_a_leaving_server_needs_room_and_other_servers),
        UNIT_TEST(test_one_more_copy_goes_where_there_is_room),
        UNIT_TEST(test_primaries_are_passed_on),
    };

    return UNIT_MAIN("plan", tests);
}
