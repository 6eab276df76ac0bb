/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Ports as sysfs shows InfiniBand and RoCE cards, in a tree that is made here,
 * and the choice of one address for each host.
 */
#define RDMA_ROOT "."
#include "base/rdma.c"
#include "admin/deploy/cards.c"

#include "tests/base/unit.h"

void tool_path(char *path, const char *format, ...)
{
    (void)format;
    path[0] = '\0';
}

static void shell(const char *command)
{
    CU_ASSERT_EQUAL_FATAL(system(command), 0);
}

static bool says(const char *address, const char *text)
{
    struct rdma_fault fault = {"", ""};

    return !rdma_check_port(address, &fault) &&
           strstr(fault.text, text) != NULL;
}

/* The loopback interface plays the InfiniBand card's. */
static void test_ports_are_found_with_their_addresses(void)
{
    struct rdma_port ports[RDMA_PORTS_MAX];
    struct rdma_fault fault = {"", ""};

    CU_ASSERT(says(NULL, "no RDMA device"));
    shell("mkdir -p sys/class/infiniband && cd sys/class/infiniband && "
          "mkdir -p a/ports/1 b/ports/1 b/ports/2 b/device/net/lo && "
          "echo '4: ACTIVE' >a/ports/1/state && "
          "echo '25 Gb/sec (1X EDR)' >a/ports/1/rate && "
          "echo '1: DOWN' | tee b/ports/1/state >b/ports/2/state && "
          "echo '200 Gb/sec (4X HDR)' >b/ports/2/rate && "
          "echo 1 >b/device/net/lo/dev_port");
    CU_ASSERT(says(NULL, "rdma_cm"));
    shell("mkdir -p dev/infiniband && touch dev/infiniband/rdma_cm");
    CU_ASSERT(rdma_check_port(NULL, &fault));
    CU_ASSERT(says("127.0.0.1", "port 2 of RDMA device b is down"));
    shell("cd sys/class/infiniband/b/ports && "
          "echo '4: ACTIVE' | tee 1/state >2/state");
    CU_ASSERT(rdma_check_port("127.0.0.1", &fault));
    CU_ASSERT(says("192.0.2.9", "has the address 192.0.2.9"));
    CU_ASSERT_FATAL(rdma_list_ports(ports) >= 3);
    CU_ASSERT_STRING_EQUAL(ports[0].address, "127.0.0.1");
    CU_ASSERT(ports[0].gbit_s == 200 && ports[0].prefix_bits == 8);
    shell(
        "ln -s ../../bus/pci/drivers/ice sys/class/infiniband/b/device/driver");
    CU_ASSERT(rdma_list_ports(ports) >= 3 && !ports[0].has_srq);
    shell("ln -sf ../drivers/mlx5_core sys/class/infiniband/b/device/driver");
    CU_ASSERT(rdma_list_ports(ports) >= 3 && ports[0].has_srq);
}

static struct hosts_host list[2];
static char why[CARDS_WHY_MAX];

/* @param lines  two for each host. */
static bool choose(const char *const lines[4])
{
    struct hosts hosts = {.count = 2, .list = list};
    struct deploy_shape shape = {.hosts = &hosts};
    struct cards cards[2] = {{0}};

    list[0] = (struct hosts_host){.name = "one", .address = "10.1.0.1"};
    list[1] = (struct hosts_host){.name = "two", .address = "10.2.0.1"};
    for (unsigned i = 0; i < 4; i++)
        cards_parse(&cards[i / 2], lines[i]);
    return cards_choose(&shape, &hosts, cards, why);
}

static void test_the_fastest_common_network_is_taken(void)
{
    CU_ASSERT(choose(
        (const char *[]){"rdma card 10.9.0.1 20", "rdma card 10.1.0.1 8",
                         "rdma card 10.2.0.1 8", "rdma card 10.9.15.2 20"}));
    CU_ASSERT_STRING_EQUAL(list[0].rdma, "10.9.0.1");
    CU_ASSERT_STRING_EQUAL(list[1].rdma, "10.9.15.2");
}

static void test_routed_cards_are_taken_where_names_lead_to_them(void)
{
    CU_ASSERT(choose((const char *[]){"rdma card 10.1.0.1 24", "a banner",
                                      "rdma card 10.2.0.1 24", ""}));
    CU_ASSERT_STRING_EQUAL(list[1].rdma, "10.2.0.1");
    CU_ASSERT_FALSE(choose((const char *[]){"rdma card 10.1.0.1 24", "",
                                            "rdma card 10.3.0.1 24", ""}));
    CU_ASSERT(list[0].rdma[0] == '\0' && strstr(why, "share no") != NULL);
}

static void test_a_host_without_a_card_is_named(void)
{
    CU_ASSERT_FALSE(choose((const char *[]){"rdma card 10.1.0.1 8", "",
                                            "rdma none 1 it is down", ""}));
    CU_ASSERT_STRING_EQUAL(why, "two: it is down");
}

static void test_further_cards_are_like_the_first(void)
{
    static const char *const forms[] = {
        "link first a00000N ffffff00 mlx5/100000",
        "link second a01000N ffffff00 mlx5/100000",
        "link slow a02000N ffffff00 mlx5/1000",
        "link public c000020N ffffff00 mlx5/100000",
        "link apart a030N01 ffffff00 mlx5/100000",
        "link twinN ac110001 ffffff00 mlx5/100000"};
    struct hosts_host two[] = {{.address = "10.0.0.1"},
                               {.address = "10.0.0.2"}};
    struct hosts both = {.count = 2, .list = two};
    static struct cards found[2];
    char line[64];

    for (unsigned i = 0; i < 2 * sizeof(forms) / sizeof(*forms); i++) {
        strcpy(line, forms[i / 2]);
        *strchr(line, 'N') = (char)('1' + i % 2);
        cards_parse(&found[i % 2], line);
    }
    CU_ASSERT(cards_choose_further(&both, found));
    CU_ASSERT_STRING_EQUAL(two[1].cards, "10.0.0.2,10.1.0.2");
    CU_ASSERT_FALSE(cards_choose_further(&both, found));
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_ports_are_found_with_their_addresses),
        UNIT_TEST(test_the_fastest_common_network_is_taken),
        UNIT_TEST(test_routed_cards_are_taken_where_names_lead_to_them),
        UNIT_TEST(test_further_cards_are_like_the_first),
        UNIT_TEST(test_a_host_without_a_card_is_named),
    };
    char directory[] = "/tmp/capstan-cards-XXXXXX";
    int rc;

    if (mkdtemp(directory) == NULL || chdir(directory) != 0)
        return 1;
    rc = UNIT_MAIN("RDMA cards", tests);
    return system("rm -rf sys dev") == 0 && rmdir(directory) == 0 ? rc : 1;
}
