/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The table of the rights that each request needs. Clients use it to choose the
 * passes that they send, and servers to check them.
 *
 * Threads  pure; any.
 * Failure  an opcode that is not in the table needs trust.
 */
#ifndef CAPSTAN_RPC_NEEDS_H
#define CAPSTAN_RPC_NEEDS_H

#include "auth/pass.h"
#include "proto/proto.h"

#define NEEDS_MAX 4

enum needs_kind {
    NEEDS_NOTHING, /* any caller that has joined may ask */
    NEEDS_PASSES,  /* rights to the inodes that the request names */
    NEEDS_TRUST,   /* only servers, and users that may act for others */
};

struct need {
    uint64_t ino;
    unsigned all;        /* enum pass_right: each of them */
    unsigned any;        /* one of them at least; 0: none */
    bool is_removal;     /* a name goes from this directory: */
    uint64_t removed;    /* that of this inode alone, or 0: whatever is there */
    uint8_t type;        /* enum inode_type that the request claims; 0: none */
    uint32_t turn;       /* that the request names; see pass_turn() */
    unsigned all_of_dir; /* as `all`, if it is a directory */
};

/**
 * Return the kind of authorization that a request needs.
 * @param needs  room for NEEDS_MAX; filled for NEEDS_PASSES.
 */
enum needs_kind needs_of(unsigned opcode, const union proto_req *req,
                         struct need *needs, unsigned *count_out);

#endif
