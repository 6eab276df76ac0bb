/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Registered memory on libfabric.
 *
 * Providers differ in whether they choose a registration's key (FI_MR_PROV_KEY)
 * and in the address that a peer must give (FI_MR_VIRT_ADDR: the virtual
 * address, else an offset from the start); net_remote hides both. Our keys are
 * random (net/keys.c). A provider with short ones gets keys that count up from
 * a random start, so that a key from before a restart names nothing. Memory
 * that no peer may touch need not have a key.
 *
 * The verbs provider's cache of registrations must be off, which lib.c sees to
 * and ofi_memory_is_cached() verifies. With it, a closed key would stay valid,
 * and all registered memory, ofi_rxm's own included, would be open to remote
 * reads and writes: vrb_mr_cache_add_region().
 *
 * Over verbs a key opens memory to every peer of the domain, and can be guessed:
 * libfabric has no memory windows there, and accepts all connections. So callers
 * register memory for peers only while it is in transfer, and what stays
 * registered is closed to peers.
 *
 * Possible failure modes are: a registration that the provider refuses, one
 * whose key is longer than 64 bits (-ENOTSUP), no memory.
 */
#include "net/ofi/ofi.h"

#include "base/log.h"
#include "base/mem.h"

/*
 * ofi_rxm opens memory with FI_SEND to remote reads, and on request memory with
 * FI_RECV to remote writes, for its rendezvous: rxm_mr_get_msg_access(). Our
 * messages are short enough to be copied instead, which needs neither bit
 * (ofi_provider_prepare() checks that). iWARP opens memory with FI_READ to remote
 * writes, so only memory that an RMA read may fill has it.
 */
static uint64_t local_bits(const struct ofi_net *net, unsigned access)
{
    if (!net->is_verbs)
        return FI_SEND | FI_RECV | FI_READ | FI_WRITE;
    return access == NET_REMOTE_READ ? FI_WRITE : FI_READ | FI_WRITE;
}

static uint64_t access_bits(const struct ofi_net *net, unsigned access)
{
    uint64_t bits = local_bits(net, access);

    if (access & NET_REMOTE_READ)
        bits |= FI_REMOTE_READ;
    if (access & NET_REMOTE_WRITE)
        bits |= FI_REMOTE_WRITE;
    return bits;
}

/* Bind a registration to the endpoint, if the provider requires that. */
static int bind_mr(struct ofi_net *net, struct fid_mr *fid)
{
    int rc;

    if ((net->info->domain_attr->mr_mode & FI_MR_ENDPOINT) == 0)
        return 0;
    rc = fi_mr_bind(fid, &net->ports[0].ep->fid, 0);
    return rc != 0 ? rc : fi_mr_enable(fid);
}

int ofi_register(struct ofi_net *net, const void *memory, size_t len,
                 unsigned access, uint64_t key, struct fid_mr **fid_out)
{
    struct fid_mr *fid;
    int rc;

    rc = fi_mr_reg(net->domain, memory, len, access_bits(net, access), 0, key,
                   0, &fid, NULL);
    if (rc != 0)
        return rc;
    rc = bind_mr(net, fid);
    if (rc == 0 && access != NET_LOCAL && fi_mr_key(fid) == FI_KEY_NOTAVAIL)
        rc = -ENOTSUP;
    if (rc != 0) {
        fi_close(&fid->fid);
        return rc;
    }
    *fid_out = fid;
    return 0;
}

/* True if registrations are cached: two of the same memory get the same key. */
bool ofi_memory_is_cached(struct ofi_net *net)
{
    struct fid_mr *first, *second;
    bool is_cached = false;

    if (ofi_register(net, net->pool.base, 1, NET_REMOTE_WRITE, net->next_key++,
                     &first) != 0)
        return false;
    if (ofi_register(net, net->pool.base, 1, NET_REMOTE_WRITE, net->next_key++,
                     &second) == 0) {
        is_cached = fi_mr_key(first) == fi_mr_key(second);
        fi_close(&second->fid);
    }
    fi_close(&first->fid);
    return is_cached;
}

static void link_mr(struct ofi_net *net, struct net_mr *mr)
{
    mr->next = net->mrs;
    mr->link = &net->mrs;
    if (mr->next != NULL)
        mr->next->link = &mr->next;
    net->mrs = mr;
}

/*
 * Make a key: random if the provider's keys are long enough, else sequential.
 */
static uint64_t own_key(struct ofi_net *net)
{
    uint64_t key = net->caps.takes_keys ? net_key_make(&net->keys) : 0;

    return key != 0 ? key : net->next_key++;
}

int ofi_mr_reg(struct net *base, void *memory, size_t len,
               enum net_mem_kind kind, unsigned access, uint64_t key,
               struct net_mr **mr_out)
{
    struct ofi_net *net = ofi_of(base);
    struct net_mr *mr;
    int rc;

    if (memory == NULL || len == 0 || kind != NET_MEM_HOST)
        return -EINVAL;
    mr = mem_calloc(1, sizeof(*mr));
    if (mr == NULL)
        return -ENOMEM;
    rc = ofi_register(net, memory, len, access, key != 0 ? key : own_key(net),
                      &mr->fid);
    if (rc != 0) {
        /* A client has a fallback, or tells its caller. */
        log_line(net->is_server ? LOG_LEVEL_ERROR : LOG_LEVEL_DEBUG,
                 "register %zu bytes: %s%s", len, net->lib->strerror(-rc),
                 rc == -FI_ENOMEM ? "; is `ulimit -l` too low?" : "");
        free(mr);
        return rc;
    }
    if (net->info->domain_attr->mr_mode & FI_MR_VIRT_ADDR)
        mr->addr = (uint64_t)(uintptr_t)memory;
    link_mr(net, mr);
    *mr_out = mr;
    return 0;
}

void ofi_mr_dereg(struct net *base, struct net_mr *mr)
{
    if (mr == NULL)
        return;
    (void)ofi_of(base);
    *mr->link = mr->next;
    if (mr->next != NULL)
        mr->next->link = mr->link;
    fi_close(&mr->fid->fid);
    free(mr);
}

void ofi_mr_remote(struct net *base, const struct net_mr *mr,
                   struct net_remote *remote_out)
{
    (void)base;
    remote_out->key = fi_mr_key(mr->fid);
    remote_out->addr = mr->addr;
}
