/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The NUMA nodes of stacked devices, in a sysfs that is made here, and the choice
 * of a card by them.
 */
#define SYSFS "."
#include "base/numa_libnuma.c"

static int bound_to = -1;
#define numa_node_of_affinity() bound_to
#include "base/nic.c"

#include "tests/base/unit.h"

/* Return the node of this directory, if it lay on a device. */
static int node_on(const char *device)
{
    char link[64], to[128];
    struct stat st;

    CU_ASSERT_EQUAL_FATAL(stat(".", &st), 0);
    snprintf(link, sizeof(link), "dev/block/%u:%u", major(st.st_dev),
             minor(st.st_dev));
    snprintf(to, sizeof(to), "../../%s", device);
    unlink(link);
    CU_ASSERT_EQUAL_FATAL(symlink(to, link), 0);
    return numa_node_of_path(".");
}

static void test_stacked_devices_have_the_node_of_their_drives(void)
{
    static const char tree[] =
        "mkdir -p dev/block pci0/sda/sda1 pci1/nvme3 pci1/ib0 class/net/bond0 "
        "nvme-subsys3/nvme3n1/nvme3n1p1 md0/slaves dm-0/slaves md1/slaves && "
        "echo 0 >pci0/numa_node && echo 1 >pci1/numa_node && "
        "cp pci1/numa_node pci1/nvme3 && ln -sr pci1/nvme3 nvme-subsys3 && "
        "ln -sr nvme-subsys3/nvme3n1 md0/slaves && ln -sr md0 dm-0/slaves && "
        "ln -sr dm-0 pci0/sda/sda1 md1/slaves && "
        "ln -sr pci1/ib0 class/net/bond0/lower_ib0";

    CU_ASSERT_EQUAL_FATAL(system(tree), 0);
    CU_ASSERT_EQUAL(node_on("pci0/sda/sda1"), 0);
    CU_ASSERT_EQUAL(node_on("nvme-subsys3/nvme3n1/nvme3n1p1"), 1);
    CU_ASSERT_EQUAL(node_on("md0"), 1);
    CU_ASSERT_EQUAL(node_on("dm-0"), 1);
    CU_ASSERT_EQUAL(node_on("md1"), -1);
    CU_ASSERT_EQUAL(numa_node_of_card("bond0"), 1);
}

static struct nics eight = {.count = 8};

/* Return a bit for each card that four ranks take. */
static unsigned taken(unsigned first, unsigned step)
{
    unsigned bits = 0;

    for (unsigned i = 0; i < 4; i++)
        bits |= 1u << (nic_choose(&eight, first + i * step) - eight.list);
    return bits;
}

static void test_ranks_spread_over_the_nearest_cards(void)
{
    for (int i = 0; i < 8; i++)
        eight.list[i] =
            (struct nic){{'c', (char)('0' + i)}, .numa = i / 4, .is_up = true};
    unsetenv("CAPSTAN_CARDS");
    CU_ASSERT_EQUAL(taken(0, 1) | taken(4, 1), 0xff);
    bound_to = 1;
    CU_ASSERT_EQUAL(taken(4, 1), 0xf0);
    CU_ASSERT_EQUAL(taken(1, 2), 0xf0);
    eight.list[5].is_up = false;
    CU_ASSERT_EQUAL(taken(4, 1), 0xd0);
    setenv("CAPSTAN_CARDS", "c0,c2,c5,c66", 1);
    CU_ASSERT_EQUAL(taken(4, 1), 0x05);
    setenv("CAPSTAN_CARDS", "c5", 1);
    CU_ASSERT_EQUAL(taken(4, 1), 0xd0);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_stacked_devices_have_the_node_of_their_drives),
        UNIT_TEST(test_ranks_spread_over_the_nearest_cards),
    };
    char directory[256];
    int rc;

    unit_tempdir_make(directory);
    rc = chdir(directory) == 0 ? UNIT_MAIN("cards and NUMA", tests) : 1;
    unit_tempdir_remove(directory);
    return rc;
}
