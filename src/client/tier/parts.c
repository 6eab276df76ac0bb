/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An owner's calls on files that are resident in part.
 *
 * The home gives such a file a turn that all movers share, and each column then
 * keeps what is written in it. A release raises the turn, and so ends them all.
 *
 * Possible failure modes are: the turn is over (-ESTALE); a column has been
 * restarted, and is emptied when it begins again.
 */
#include "client/tier/tier.h"

#include "base/number.h"
#include "client/session/call.h"

int cli_parts_turn(struct capstan_session *session, bool releases,
                   struct inode *inode)
{
    struct cli_call call = {.opcode = PROTO_OP_parts_begin,
                            .req.parts_begin = {inode->ino, releases}};
    int rc = cli_ask_home(session, inode->ino, &call, "parts of a file");

    if (rc == 0)
        *inode = call.rep.parts_begin.inode;
    return rc;
}

int capstan_stamp_check(struct capstan_session *session, uint64_t ino,
                        const struct capstan_stamp *stamp, bool *fits_out)
{
    struct cli_call call = {.opcode = PROTO_OP_stamp,
                            .req.stamp = {ino, (uint64_t)stamp->ctime_ns,
                                          stamp->ino, stamp->attributes,
                                          stamp->is_doubted, stamp->is_proven}};
    int rc = cli_enter(session);

    if (rc == 0 &&
        (rc = cli_ask_home(session, ino, &call, "stamp of a source")) == 0)
        *fits_out = call.rep.stamp.fits != 0;
    return rc;
}

int cli_parts_begin(struct capstan_session *session, const struct inode *inode,
                    uint64_t mask, struct cli_columns *columns_out)
{
    struct cli_columns begun;
    int rc = cli_parts(session, inode, PROTO_PARTS_COUNT, mask, columns_out);

    /* A column that has missed a release is still sealed. One that is sealed in this
     * turn refuses, and needs nothing. */
    if (rc == 0)
        cli_parts(session, inode, PROTO_PARTS_BEGIN,
                  mask & ~columns_out->unsealed, &begun);
    return rc != 0 || columns_out->unbegun == 0
               ? rc
               : cli_parts(session, inode, PROTO_PARTS_BEGIN,
                           columns_out->unbegun, &begun);
}

int capstan_tier_resident(struct capstan_session *session, uint64_t ino,
                          uint64_t *bytes_out)
{
    struct cli_columns begun;
    struct cli_look look;
    int rc = cli_look_at_home(session, ino, &look);

    if (rc == 0 && look.has_parts)
        rc = cli_parts(session, &look.inode, PROTO_PARTS_COUNT, CLI_ALL_COLUMNS,
                       &look.columns);
    if (rc == 0 && look.is_own && look.columns.leftover != 0)
        cli_parts(session, &look.inode, PROTO_PARTS_BEGIN,
                  look.columns.leftover, &begun);
    if (rc == 0)
        *bytes_out = inode_is_present(&look.inode) ? look.inode.size
                                                   : look.columns.resident;
    return rc;
}

/* Each column is cut in proportion, as if its parts were spread evenly. */
int capstan_release_part(struct capstan_session *session, uint64_t ino,
                         uint64_t bytes)
{
    struct cli_look look;
    struct cli_columns *columns = &look.columns;
    int rc = cli_look_at_home(session, ino, &look);
    double kept;

    if (rc == 0)
        rc = cli_verify_original(session, &look);
    if (rc == 0)
        rc = cli_parts_turn(session, true, &look.inode);
    if (rc == 0)
        rc = cli_parts(session, &look.inode, PROTO_PARTS_BEGIN, CLI_ALL_COLUMNS,
                       columns);
    if (rc == 0)
        rc = cli_parts(session, &look.inode, PROTO_PARTS_COUNT, CLI_ALL_COLUMNS,
                       columns);
    if (rc != 0 || columns->resident == 0)
        return rc;
    kept =
        1 - (double)least(bytes, columns->resident) / (double)columns->resident;
    for (unsigned i = 0; i < LAYOUT_WIDTH_MAX; i++)
        columns->sizes[i] = (uint64_t)((double)columns->sizes[i] * kept) /
                            PROTO_FRAGMENT * PROTO_FRAGMENT;
    return cli_parts(session, &look.inode, PROTO_PARTS_TRIM, CLI_ALL_COLUMNS,
                     columns);
}
