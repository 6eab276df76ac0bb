/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A stand-in for a libfabric that keeps closed keys valid, for CAPSTAN_FABRIC. It
 * links the real one, and never closes a registration for remote writes of at
 * least UNDEAD_BYTES bytes.
 */
#include <dlfcn.h>
#include <rdma/fabric.h>
#include <rdma/fi_domain.h>
#include <stdlib.h>

static struct fi_ops_fabric fabric_ops, *real_fabric_ops;
static struct fi_ops_mr mr_ops, *real_mr_ops;
static struct fi_ops undead_ops;

static int keep(struct fid *fid)
{
    return 0;
}

static int reg(struct fid *fid, const void *memory, size_t len, uint64_t access,
               uint64_t offset, uint64_t key, uint64_t flags,
               struct fid_mr **mr_out, void *context)
{
    int rc = real_mr_ops->reg(fid, memory, len, access, offset, key, flags,
                              mr_out, context);

    if (rc != 0 || !(access & FI_REMOTE_WRITE) ||
        len < (size_t)atoi(getenv("UNDEAD_BYTES")))
        return rc;
    undead_ops = *(*mr_out)->fid.ops;
    undead_ops.close = keep;
    (*mr_out)->fid.ops = &undead_ops;
    return 0;
}

static int open_domain(struct fid_fabric *fabric, struct fi_info *info,
                       struct fid_domain **domain_out, void *context)
{
    int rc = real_fabric_ops->domain(fabric, info, domain_out, context);

    if (rc != 0)
        return rc;
    real_mr_ops = (*domain_out)->mr;
    mr_ops = *real_mr_ops;
    mr_ops.reg = reg;
    (*domain_out)->mr = &mr_ops;
    return 0;
}

int fi_fabric(struct fi_fabric_attr *attr, struct fid_fabric **fabric_out,
              void *context)
{
    static thread_local int depth; /* ofi_rxm opens the fabric below it */
    typeof(fi_fabric) *real;
    int rc;

    *(void **)&real = dlsym(dlopen("libfabric.so.1", RTLD_NOW), "fi_fabric");
    depth++;
    rc = real(attr, fabric_out, context);
    if (--depth > 0 || rc != 0)
        return rc;
    real_fabric_ops = (*fabric_out)->ops;
    fabric_ops = *real_fabric_ops;
    fabric_ops.domain = open_domain;
    (*fabric_out)->ops = &fabric_ops;
    return 0;
}
