/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Registering memory with a provider that is made here: which registrations
 * need a key, and which must be bound to the endpoint before they serve.
 */
#include "net/ofi/ofi.h"

#include "base/unit.h"

#define KEY 4711

static uint64_t key_given; /* by the provider */
static unsigned nopen, nbound, nenabled;

static int close_mr(struct fid *fid)
{
    nopen--;
    return 0;
}

static int bind_mr(struct fid *fid, struct fid *other, uint64_t flags)
{
    nbound++;
    return 0;
}

static int control_mr(struct fid *fid, int command, void *arg)
{
    nenabled += command == FI_ENABLE;
    return 0;
}

static struct fi_ops mr_ops = {.size = sizeof(struct fi_ops),
                               .close = close_mr,
                               .bind = bind_mr,
                               .control = control_mr};
static struct fid_mr mr = {.fid.ops = &mr_ops};

static int reg(struct fid *fid, const void *buf, size_t len, uint64_t access,
               uint64_t offset, uint64_t requested_key, uint64_t flags,
               struct fid_mr **mr_out, void *context)
{
    nopen++;
    mr.key = key_given;
    *mr_out = &mr;
    return 0;
}

static struct fi_ops_mr domain_ops = {.size = sizeof(struct fi_ops_mr),
                                      .reg = reg};
static struct fid_domain domain = {.mr = &domain_ops};
static struct fid_ep endpoint;
static struct fi_domain_attr attr;
static struct fi_info info = {.domain_attr = &attr};
static struct ofi_net net = {
    .domain = &domain, .ports[0].ep = &endpoint, .info = &info};

static int register_some(unsigned access, uint64_t key, int mr_mode)
{
    static char bytes[64];
    struct fid_mr *fid;
    int rc;

    key_given = key;
    attr.mr_mode = mr_mode;
    nbound = nenabled = 0;
    rc = ofi_register(&net, bytes, sizeof(bytes), access, KEY, &fid);
    if (rc == 0)
        fi_close(&fid->fid);
    CU_ASSERT_EQUAL(nopen, 0);
    return rc;
}

static void test_only_memory_for_peers_needs_a_key(void)
{
    CU_ASSERT_EQUAL(register_some(NET_LOCAL, FI_KEY_NOTAVAIL, 0), 0);
    CU_ASSERT_EQUAL(register_some(NET_REMOTE_READ, FI_KEY_NOTAVAIL, 0),
                    -ENOTSUP);
    CU_ASSERT_EQUAL(register_some(NET_REMOTE_READ, KEY, 0), 0);
}

static void test_registrations_are_bound_where_the_provider_wants_it(void)
{
    CU_ASSERT_EQUAL(register_some(NET_LOCAL, KEY, 0), 0);
    CU_ASSERT(nbound == 0 && nenabled == 0);
    CU_ASSERT_EQUAL(register_some(NET_LOCAL, KEY, FI_MR_ENDPOINT), 0);
    CU_ASSERT(nbound == 1 && nenabled == 1);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_only_memory_for_peers_needs_a_key),
        UNIT_TEST(test_registrations_are_bound_where_the_provider_wants_it),
    };

    return UNIT_MAIN("registering with libfabric", tests);
}
