/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The origin goes before any column opens, and the inode stays "sealing" until all
 * have. So readers take the size from the columns by then, and no mover evicts.
 *
 * An absent file that is to be truncated first becomes an empty sealed one. So no
 * column is ever absent while the inode is not sealed.
 */
#include "server/tier/soft.h"

#include "base/err.h"

static void set_softness(struct inode *inode, unsigned bits)
{
    inode->parent = (uint64_t)inode->turn << INODE_TURN_SHIFT | bits;
}

void soft_begin_seal(struct inode *inode, bool is_soft)
{
    if (!is_soft && inode->parent == 0)
        return;
    inode->turn = (uint32_t)(inode->parent >> INODE_TURN_SHIFT) + 1;
    set_softness(inode, is_soft ? INODE_SOFT : 0);
}

int soft_make_final(struct names *names, struct inode *inode)
{
    inode->turn += (inode->parent & INODE_THAWING) != 0;
    set_softness(inode, 0);
    return names_inode_put(names, inode);
}

bool soft_takes_origin(const struct inode *inode, uint32_t seal,
                       const struct origin *old, const struct origin *origin)
{
    if (seal != 0)
        return inode_is_sealed(inode) &&
               inode->parent >> INODE_TURN_SHIFT == seal - 1;
    return old != nullptr &&
           (!(origin->flags & ORIGIN_HAS_CRC) || old->crc == origin->crc);
}

int soft_thaw(struct names *names, const struct proto_req_tier_set *req,
              struct inode *inode, uint64_t now_ns)
{
    bool has_columns = req->turn != 0 && req->turn == inode->turn;
    bool is_sealed = inode_is_sealed(inode);
    int rc;

    if (!inode_is_soft(inode))
        return inode->state == INODE_WRITABLE ? 0 : -ERR_SEALED;
    if (inode->parent & INODE_THAWING) {
        if (req->what != PROTO_TIER_END_THAW || !has_columns)
            return 0;
        set_softness(inode, 0);
        inode->state = INODE_WRITABLE;
        inode->size = inode->turn = 0;
        return names_inode_put(names, inode);
    }
    if (inode->state == INODE_ABSENT || (is_sealed && inode->turn == 0)) {
        if (inode->size > 0 && req->what != PROTO_TIER_EMPTY)
            return 0;
        inode->state = INODE_SEALED;
        inode->size = 0;
        inode->turn++;
        set_softness(inode, INODE_SOFT);
    } else if (is_sealed && inode->size == 0 && !has_columns) {
        return 0;
    } else {
        inode->state = INODE_SEALING;
        set_softness(inode, INODE_SOFT | INODE_THAWING);
    }
    inode->mtime_ns = inode->ctime_ns = (int64_t)now_ns;
    inode->object_ns = 0;
    rc = is_sealed ? names_origin_drop(names, inode->ino) : 0;
    return rc != 0 ? rc : names_inode_put(names, inode);
}
