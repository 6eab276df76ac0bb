/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The bits that both sides send in JOIN. They mark the oldest release that may
 * join, and nothing but JOIN tests them.
 *
 * Units    none.
 * Threads  any.
 * Failure  none.
 */
#ifndef CAPSTAN_PROTO_FEATURES_H
#define CAPSTAN_PROTO_FEATURES_H

/* The bits of release 0.9. A peer that lacks one is refused. */
#define PROTO_FEATURES_FLOOR 0x62fab5bdfc24871eull

/* Bit 0 is no feature: it marks a mount, which reports its open files. */
#define PROTO_IS_MOUNT 1ull

/* Nor is bit 63: OBJ_VERSION may ignore the changes of this caller's holder. */
#define PROTO_OWN_CHANGES (1ull << 63)

#endif
