/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Requests that make a name below a default ACL. Each is a plain request with
 * that ACL behind it, and has the plain request's reply. Only the wire knows
 * their opcodes: client and server work with the plain ones.
 *
 * Units    none.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_PROTO_INHERIT_H
#define CAPSTAN_PROTO_INHERIT_H

#include "proto/proto.h"

#define PROTO_INHERITING(X)                                                    \
    X(create)                                                                  \
    X(mkdir)                                                                   \
    X(mkdir_wide)                                                              \
    X(make)                                                                    \
    X(import)

/** Add an ACL to a plain request. @return the opcode to send it with. */
static inline uint16_t proto_add_acl(uint16_t opcode, union proto_req *req,
                                     struct proto_bytes acl)
{
    switch (opcode) {
#define X(name)                                                                \
    case PROTO_OP_##name:                                                      \
        req->name##_acl.acl = acl;                                             \
        return PROTO_OP_##name##_acl;
        PROTO_INHERITING(X)
#undef X
    default:
        return opcode;
    }
}

/**
 * Return the plain opcode of any request.
 * @param acl_out  empty if the request has no ACL; may be NULL.
 */
static inline uint16_t proto_take_acl(unsigned opcode,
                                      const union proto_req *req,
                                      struct proto_bytes *acl_out)
{
    struct proto_bytes acl = {NULL, 0};

    switch (opcode) {
#define X(name)                                                                \
    case PROTO_OP_##name##_acl:                                                \
        acl = req->name##_acl.acl;                                             \
        opcode = PROTO_OP_##name;                                              \
        break;
        PROTO_INHERITING(X)
#undef X
    }
    if (acl_out != NULL)
        *acl_out = acl;
    return (uint16_t)opcode;
}

#endif
