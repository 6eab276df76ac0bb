/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The keys and settings that cxi and psm3 get, on a domain that is made here.
 */
#include "net/ofi/provider.c"

#include "base/unit.h"

static int commands[4];
static bool values[4];
static unsigned ncommands;
static int control_rc;

static int control(struct fid *fid, int command, void *arg)
{
    commands[ncommands] = command;
    values[ncommands++] = *(bool *)arg;
    return control_rc;
}

static struct fi_ops ops = {.size = sizeof(struct fi_ops), .control = control};
static struct fid_domain domain = {.fid.ops = &ops};
static char card[] = "cxi1", why[NET_WHY_MAX];
static struct fi_domain_attr domain_attr = {.name = card};
static struct fi_ep_attr ep_attr;
static struct fi_info info = {.domain_attr = &domain_attr, .ep_attr = &ep_attr};
static struct ofi_net net = {.domain = &domain, .info = &info};
static const struct net_config cxi = {.provider = "cxi", .why = why};

static void see_key(uint32_t service, uint16_t vni)
{
    struct cxi_auth_key key;

    CU_ASSERT_EQUAL_FATAL(ofi_provider_prepare(&net, &cxi), 0);
    CU_ASSERT_EQUAL_FATAL(domain_attr.auth_key_size, sizeof(key));
    CU_ASSERT_PTR_EQUAL(ep_attr.auth_key, domain_attr.auth_key);
    memcpy(&key, domain_attr.auth_key, sizeof(key));
    CU_ASSERT(key.service == service && key.vni == vni);
    ofi_provider_restore(&net);
    CU_ASSERT(domain_attr.auth_key == NULL && ep_attr.auth_key_size == 0);
}

static void test_cxi_takes_the_network_of_the_job_or_the_site(void)
{
    unsetenv("SLINGSHOT_VNIS");
    unsetenv("CAPSTAN_SLINGSHOT");
    CU_ASSERT_EQUAL(ofi_provider_prepare(&net, &cxi), 0);
    CU_ASSERT_PTR_NULL(domain_attr.auth_key);
    setenv("SLURM_STEP_ID", "0", 1);
    setenv("SLINGSHOT_DEVICES", "cxi10,cxi1", 1);
    setenv("SLINGSHOT_SVC_IDS", "5,6", 1);
    setenv("SLINGSHOT_VNIS", "1234", 1);
    CU_ASSERT_EQUAL(ofi_provider_prepare(&net, &cxi), -ENOTSUP);
    CU_ASSERT_PTR_NOT_NULL(strstr(why, "--network=single_node_vni,job_vni"));
    setenv("SLINGSHOT_VNIS", "1234,2345", 1);
    see_key(6, 2345);
    setenv("CAPSTAN_SLINGSHOT", "1:10", 1);
    see_key(1, 10);
    setenv("CAPSTAN_SLINGSHOT", "10", 1);
    CU_ASSERT_EQUAL(ofi_provider_prepare(&net, &cxi), -EINVAL);
}

static void test_cxi_caches_no_keys_or_is_refused(void)
{
    domain_attr.mr_mode = FI_MR_PROV_KEY;
    CU_ASSERT_EQUAL(ofi_provider_tune(&net, &cxi), 0);
    CU_ASSERT_EQUAL_FATAL(ncommands, 3);
    CU_ASSERT(commands[0] == CXI_SET_MR_MATCH_EVENTS && values[0]);
    CU_ASSERT(commands[1] == CXI_SET_OPTIMIZED_MRS && !values[1]);
    CU_ASSERT(commands[2] == CXI_SET_PROV_KEY_CACHE && !values[2]);
    ncommands = 0;
    control_rc = -FI_EINVAL;
    CU_ASSERT_EQUAL(ofi_provider_tune(&net, &cxi), -ENOTSUP);
}

static void test_psm3_has_one_job_key(void)
{
    CU_ASSERT_EQUAL(
        ofi_provider_prepare(&net, &(struct net_config){.provider = "psm3"}),
        0);
    CU_ASSERT_EQUAL_FATAL(ep_attr.auth_key_size, 16);
    CU_ASSERT_STRING_EQUAL((char *)ep_attr.auth_key, "Capstan storage");
    ofi_provider_restore(&net);
}

static uint32_t release;

static uint32_t tell_release(void)
{
    return release;
}

static void test_the_release_decides_on_api_and_waiting(void)
{
    static const struct ofi_lib lib = {.version = tell_release};
    static char name[] = "cxi";
    static struct fi_fabric_attr fabric = {.prov_name = name};

    net.lib = &lib;
    info.fabric_attr = &fabric;
    release = FI_VERSION(1, 17);
    CU_ASSERT_EQUAL(ofi_provider_api(&lib), release);
    release = FI_VERSION(2, 0);
    CU_ASSERT_EQUAL(ofi_provider_api(&lib), FI_VERSION(1, 18));
    CU_ASSERT_FALSE(ofi_provider_may_wait(&net));
    release = FI_VERSION(2, 1);
    CU_ASSERT(ofi_provider_may_wait(&net));
}

/* Each card has two offers, and the second card is down. */
static void test_ranks_spread_over_the_domains_that_are_up(void)
{
    static char names[][16] = {"one-rdm", "two-rdm", "three-rdm"};
    struct fi_link_attr link = {.state = FI_LINK_DOWN};
    struct fid_nic down = {.link_attr = &link};
    struct fi_domain_attr domains[3];
    struct fi_info offers[6];

    unsetenv("SLINGSHOT_DEVICES");
    for (unsigned turn = 0; turn < 4; turn++) {
        struct ofi_net own = {.info = offers};
        unsigned count = 0;

        for (unsigned i = 0; i < 6; i++) {
            domains[i % 3].name = names[i % 3];
            offers[i] = (struct fi_info){.next = i < 5 ? &offers[i + 1] : NULL,
                                         .domain_attr = &domains[i % 3],
                                         .nic = i % 3 == 1 ? &down : NULL};
        }
        ofi_provider_choose_card(
            &own, &(struct net_config){.provider = "efa", .cards.turn = turn});
        CU_ASSERT_PTR_EQUAL(own.info, &offers[turn % 2 * 2]);
        for (struct fi_info *at = own.info; at != NULL; at = at->next)
            count++;
        CU_ASSERT_EQUAL(count, 6);
    }
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_cxi_takes_the_network_of_the_job_or_the_site),
        UNIT_TEST(test_cxi_caches_no_keys_or_is_refused),
        UNIT_TEST(test_the_release_decides_on_api_and_waiting),
        UNIT_TEST(test_ranks_spread_over_the_domains_that_are_up),
        UNIT_TEST(test_psm3_has_one_job_key),
    };

    return UNIT_MAIN("what single providers need", tests);
}
