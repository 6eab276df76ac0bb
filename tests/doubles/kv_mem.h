/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The key-value store in memory, and the faults that a test can give it.
 */
#ifndef CAPSTAN_DOUBLES_KV_MEM_H
#define CAPSTAN_DOUBLES_KV_MEM_H

#include "meta/kv.h"

extern const struct kv_driver kv_mem;

/* The simulated device below kv_mem; outlives the stores opened on it. */
struct kv_mem_disk;

int kv_mem_disk_create(struct kv_mem_disk **disk_out);
void kv_mem_disk_destroy(struct kv_mem_disk **disk_p);

/** Give a new disk what another one has committed. @return 0 or -ENOMEM. */
int kv_mem_disk_copy(const struct kv_mem_disk *from, struct kv_mem_disk *to);

/** Lose power: commits after the last sync are lost from some point on
 *  (a log is cut at its end: a seeded prefix of them survives). */
void kv_mem_disk_power_loss(struct kv_mem_disk *disk, uint64_t seed);

struct kv_mem_counts {
    uint64_t keys; /* put or deleted by commits */
    uint64_t syncs;
};

struct kv_mem_counts kv_mem_disk_counts(const struct kv_mem_disk *disk);

/** Do two hold the same pairs? */
bool kv_mem_disk_is_same(const struct kv_mem_disk *a,
                         const struct kv_mem_disk *b);

/** Let n more commits succeed, then fail one with -code; -1: off. */
void kv_mem_disk_fault(struct kv_mem_disk *disk, int n, int code);

/** The same, but that commit happens, and only says that it did not. */
void kv_mem_disk_lie(struct kv_mem_disk *disk, int n, int code);

/** Let every kv_sync() fail with -code; 0: off. */
void kv_mem_disk_sync_fault(struct kv_mem_disk *disk, int code);

/** Let every kv_each() fail with -code; 0: off. */
void kv_mem_disk_each_fault(struct kv_mem_disk *disk, int code);

/** Of what is done in a hurry, let each n-th read or commit miss; 0: none. */
void kv_mem_disk_miss(struct kv_mem_disk *disk, unsigned n);

#endif
