/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A stand-in for a libfabric with the provider cxi, for CAPSTAN_FABRIC. It links
 * the real one, whose provider shm also has addresses that no host name leads to.
 *
 * Without a key, a domain fails as in cxip_gen_auth_key(). With CXI_OTHER_STEP it
 * takes that step's network instead. A network other than CXI_JOB_VNI has no peers.
 */
#include <dlfcn.h>
#include <rdma/fabric.h>
#include <rdma/fi_domain.h>
#include <rdma/fi_errno.h>
#include <stdlib.h>
#include <string.h>

#define REAL(name)                                                             \
    ((typeof(name) *)dlsym(dlopen("libfabric.so.1", RTLD_NOW), #name))

struct cxi_auth_key {
    uint32_t service;
    uint16_t vni;
};

static struct fi_ops_fabric fabric_ops, *real_fabric_ops;
static struct fi_ops domain_ops;
static struct fi_ops_domain lone_ops, *real_ops;
static struct fi_ops_av lone_av_ops;

int fi_getinfo(uint32_t version, const char *node, const char *service,
               uint64_t flags, const struct fi_info *hints,
               struct fi_info **info_out)
{
    struct fi_fabric_attr fabric = *hints->fabric_attr;
    struct fi_info asked = *hints;

    fabric.prov_name = "shm";
    asked.fabric_attr = &fabric;
    return REAL(fi_getinfo)(version, NULL, NULL, 0, &asked, info_out);
}

static int accept_setting(struct fid *fid, int command, void *value)
{
    return 0;
}

static int insert_nobody(struct fid_av *av, const void *name, size_t count,
                         fi_addr_t *addresses, uint64_t flags, void *context)
{
    return -FI_EHOSTUNREACH;
}

static int open_lone_av(struct fid_domain *domain, struct fi_av_attr *attr,
                        struct fid_av **av_out, void *context)
{
    int rc = real_ops->av_open(domain, attr, av_out, context);

    if (rc != 0)
        return rc;
    lone_av_ops = *(*av_out)->ops;
    lone_av_ops.insert = insert_nobody;
    (*av_out)->ops = &lone_av_ops;
    return 0;
}

static int open_domain(struct fid_fabric *fabric, struct fi_info *info,
                       struct fid_domain **domain_out, void *context)
{
    const struct cxi_auth_key *key = (void *)info->domain_attr->auth_key;
    int rc;

    if (key == NULL && getenv("CXI_OTHER_STEP") == NULL)
        return -FI_ENOSYS;
    info->domain_attr->auth_key = info->ep_attr->auth_key = NULL;
    info->domain_attr->auth_key_size = info->ep_attr->auth_key_size = 0;
    rc = real_fabric_ops->domain(fabric, info, domain_out, context);
    if (rc != 0)
        return rc;
    domain_ops = *(*domain_out)->fid.ops;
    domain_ops.control = accept_setting;
    (*domain_out)->fid.ops = &domain_ops;
    if (key == NULL || key->vni != atoi(getenv("CXI_JOB_VNI"))) {
        real_ops = (*domain_out)->ops;
        lone_ops = *real_ops;
        lone_ops.av_open = open_lone_av;
        (*domain_out)->ops = &lone_ops;
    }
    return 0;
}

int fi_fabric(struct fi_fabric_attr *attr, struct fid_fabric **fabric_out,
              void *context)
{
    int rc = REAL(fi_fabric)(attr, fabric_out, context);

    if (rc != 0)
        return rc;
    real_fabric_ops = (*fabric_out)->ops;
    fabric_ops = *real_fabric_ops;
    fabric_ops.domain = open_domain;
    (*fabric_out)->ops = &fabric_ops;
    return 0;
}
