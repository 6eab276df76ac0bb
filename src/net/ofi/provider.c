/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Settings that individual providers need so that servers and clients, which
 * are not ranks of one job, can use them. This follows libfabric's manual and
 * sources. No cxi card has run it.
 *
 * psm2, psm3: endpoints talk only if they have the same job key. By default it
 * comes from the MPI job or the user, so Capstan gives its own. FI_PSM3_UUID
 * overrides that one.
 *
 * cxi: endpoints talk only within one virtual network (VNI). The provider takes
 * the first of SLINGSHOT_VNIS, which under Slurm is one step's alone; the second
 * is the job's. A site's cluster has one of its own, in CAPSTAN_SLINGSHOT. The
 * provider also keeps closed keys valid, unless it is told otherwise.
 *
 * verbs: ofi_rxm must copy every message, since memory.c closes their buffers to
 * its rendezvous. By default it copies up to 128 KiB.
 *
 * Possible failure modes are: a step of Slurm has no network in common with
 * others, a provider too old for these settings (-ENOTSUP), a variable that
 * cannot be read (-EINVAL).
 */
#include "net/ofi/ofi.h"

#include "base/env.h"
#include "base/numa_pin.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Of <rdma/fi_cxi_ext.h>, which only builds with that provider install. */
#define CXI_OPTIONS (-(0xccc << 16))
#define CXI_SET_MR_MATCH_EVENTS (CXI_OPTIONS + 3)
#define CXI_SET_OPTIMIZED_MRS (CXI_OPTIONS + 5)
#define CXI_SET_PROV_KEY_CACHE (CXI_OPTIONS + 7)

struct cxi_auth_key {
    uint32_t service;
    uint16_t vni;
};

static const uint8_t psm_job_key[16] = "Capstan storage";

static bool is_provider(const struct net_config *config, const char *name)
{
    return strncmp(config->provider, name, strlen(name)) == 0;
}

/*
 * Point net->info at our authorization key, until ofi_provider_restore(). It is
 * only lent, since a private libfabric has a different free().
 */
static void lend_key(struct ofi_net *net, const void *key, size_t size)
{
    struct fi_domain_attr *domain = net->info->domain_attr;
    struct fi_ep_attr *endpoint = net->info->ep_attr;

    net->auth_key.own[0] = domain->auth_key;
    net->auth_key.own[1] = endpoint->auth_key;
    net->auth_key.own_size[0] = domain->auth_key_size;
    net->auth_key.own_size[1] = endpoint->auth_key_size;
    net->auth_key.is_lent = true;
    memcpy(net->auth_key.bytes, key, size);
    domain->auth_key = endpoint->auth_key = net->auth_key.bytes;
    domain->auth_key_size = endpoint->auth_key_size = size;
}

void ofi_provider_restore(struct ofi_net *net)
{
    if (!net->auth_key.is_lent)
        return;
    net->info->domain_attr->auth_key = net->auth_key.own[0];
    net->info->ep_attr->auth_key = net->auth_key.own[1];
    net->info->domain_attr->auth_key_size = net->auth_key.own_size[0];
    net->info->ep_attr->auth_key_size = net->auth_key.own_size[1];
    net->auth_key.is_lent = false;
}

/* Return item `index` of a comma-separated list, or NULL. */
static const char *item_at(const char *list, unsigned index)
{
    for (; list != NULL && index > 0; index--)
        list = strchr(list, ',') != NULL ? strchr(list, ',') + 1 : NULL;
    return list;
}

/* Return the id of the launcher's service for a card, as text, or NULL. */
static const char *service_of(const char *card)
{
    const char *cards = getenv("SLINGSHOT_DEVICES"), *item;

    for (unsigned i = 0; (item = item_at(cards, i)) != NULL; i++)
        if (strcspn(item, ",") == strlen(card) &&
            strncmp(item, card, strlen(card)) == 0)
            return item_at(getenv("SLINGSHOT_SVC_IDS"), i);
    return NULL;
}

static void lend_vni(struct ofi_net *net, unsigned service, unsigned vni)
{
    struct cxi_auth_key key;

    memset(&key, 0, sizeof(key)); /* the provider compares whole keys */
    key.service = service;
    key.vni = (uint16_t)vni;
    lend_key(net, &key, sizeof(key));
}

static int choose_vni(struct ofi_net *net, const struct net_config *config)
{
    const char *site = env_text(ENV_SLINGSHOT),
               *vnis = getenv("SLINGSHOT_VNIS");
    const char *job = item_at(vnis, 1);
    const char *service = service_of(net->info->domain_attr->name);
    unsigned id, vni;
    char more;

    if (site != NULL) {
        if (sscanf(site, "%u:%u%c", &id, &vni, &more) != 2 ||
            vni > UINT16_MAX) {
            net_explain(config, "CAPSTAN_SLINGSHOT: '%.64s' is not SERVICE:VNI",
                        site);
            return -EINVAL;
        }
        lend_vni(net, id, vni);
    } else if (job != NULL && service != NULL) {
        lend_vni(net, (unsigned)atoi(service), (unsigned)atoi(job));
    } else if (vnis != NULL && getenv("SLURM_STEP_ID") != NULL) {
        net_explain(config,
                    "provider cxi: this step has only a network of its own. "
                    "Submit the job with --network=single_node_vni,job_vni, or "
                    "set CAPSTAN_SLINGSHOT to the site's SERVICE:VNI");
        return -ENOTSUP;
    }
    return 0;
}

static size_t read_size(const char *variable, size_t otherwise)
{
    const char *text = getenv(variable);

    return text != nullptr ? strtoull(text, nullptr, 0) : otherwise;
}

/* Follows rxm_ep_init_proto(), which is the same from 1.17 to 2.8. */
static int check_copying(const struct net_config *config)
{
    size_t eager = read_size("FI_OFI_RXM_BUFFER_SIZE", 16384);
    size_t segmented = read_size("FI_OFI_RXM_SAR_LIMIT", 8 * eager);

    if (eager >= config->message_max || segmented >= config->message_max)
        return 0;
    net_explain(
        config,
        "ofi_rxm would let peers read the buffers of long messages: set "
        "FI_OFI_RXM_SAR_LIMIT to %zu or more",
        config->message_max);
    return -EINVAL;
}

int ofi_provider_prepare(struct ofi_net *net, const struct net_config *config)
{
    if (net->is_verbs)
        return check_copying(config);
    if (is_provider(config, "psm"))
        lend_key(net, psm_job_key, sizeof(psm_job_key));
    return is_provider(config, "cxi") ? choose_vni(net, config) : 0;
}

/*
 * On cxi, make closed keys invalid at once: fi_cxi(7), "Memory Registration
 * Modes". The last two settings concern only keys that the provider chooses.
 */
int ofi_provider_tune(struct ofi_net *net, const struct net_config *config)
{
    struct fid *domain = &net->domain->fid;
    bool yes = true, no = false;

    if (!is_provider(config, "cxi"))
        return 0;
    if (fi_control(domain, CXI_SET_MR_MATCH_EVENTS, &yes) == 0 &&
        ((net->info->domain_attr->mr_mode & FI_MR_PROV_KEY) == 0 ||
         (fi_control(domain, CXI_SET_OPTIMIZED_MRS, &no) == 0 &&
          fi_control(domain, CXI_SET_PROV_KEY_CACHE, &no) == 0)))
        return 0;
    net_explain(config,
                "provider cxi: this libfabric cannot turn off its cache "
                "of keys, so closed ones would stay valid; "
                "CAPSTAN_FABRIC can name a newer one");
    return -ENOTSUP;
}

/* Below API 1.18, efa emulates RMA on its first two kinds of card:
 * efa_rdm_get_use_device_rdma(). The structures are the same in both. */
uint32_t ofi_provider_api(const struct ofi_lib *lib)
{
    return lib->version() >= FI_VERSION(1, 18) ? FI_VERSION(1, 18)
                                               : FI_VERSION(1, 17);
}

/* Before 2.1, cxi's fi_trywait() did not enable all interrupts. */
bool ofi_provider_may_wait(const struct ofi_net *net)
{
    return strcmp(net->info->fabric_attr->prov_name, "cxi") != 0 ||
           net->lib->version() >= FI_VERSION(2, 1);
}

/* --- Several cards --- */

/* efa names a domain by its device and "-rdm". */
static struct nic card_of(const struct fi_info *info)
{
    const char *name = info->domain_attr->name;
    struct nic card = {.is_up = true};

    snprintf(card.name, sizeof(card.name), "%.*s", (int)strcspn(name, "-"),
             name);
    card.numa = numa_node_of_card(card.name);
    if (info->nic != NULL && info->nic->link_attr != NULL)
        card.is_up = info->nic->link_attr->state != FI_LINK_DOWN;
    return card;
}

/* True if an offer is the best of its card, and the launcher allows that card. */
static bool is_candidate(const struct fi_info *first,
                         const struct fi_info *info)
{
    const char *name = info->domain_attr->name;

    while (strcmp(first->domain_attr->name, name) != 0)
        first = first->next;
    return first == info &&
           (getenv("SLINGSHOT_DEVICES") == NULL || service_of(name) != NULL);
}

void ofi_provider_choose_card(struct ofi_net *net,
                              const struct net_config *config)
{
    struct fi_info **links[NICS_MAX], *chosen;
    struct nics cards = {.count = 0};
    const struct nic *card;

    if ((!is_provider(config, "cxi") && !is_provider(config, "efa")) ||
        ofi_info_has_ports(net->info))
        return;
    for (struct fi_info **at = &net->info;
         *at != NULL && cards.count < NICS_MAX; at = &(*at)->next)
        if (is_candidate(net->info, *at)) {
            links[cards.count] = at;
            cards.list[cards.count++] = card_of(*at);
        }
    card = nic_choose(&cards, config->cards.turn);
    if (card == NULL)
        return;
    net->caps.card = *card;
    chosen = *links[card - cards.list];
    *links[card - cards.list] = chosen->next;
    chosen->next = net->info;
    net->info = chosen;
}
