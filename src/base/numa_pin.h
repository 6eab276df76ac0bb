/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * NUMA placement of a thread and its memory.
 *
 * Units    NUMA node numbers; -1 means no preference or not known.
 * Threads  numa_pin_thread acts on the calling thread.
 * Failure  a machine without NUMA is node 0 only; nothing here is fatal.
 */
#ifndef CAPSTAN_BASE_NUMA_PIN_H
#define CAPSTAN_BASE_NUMA_PIN_H

#include <stddef.h>

/** The node of the block device below a path, from /sys; -1 also if its drives
 *  lie on several. */
int numa_node_of_path(const char *path);

/** The node of the first network card that has one, fabrics first, or -1. */
int numa_node_of_nic(void);

/** The node of a network interface, or of an RDMA or Slingshot device, or -1. */
int numa_node_of_card(const char *name);

/** The node that this thread is bound to; -1 if it may run on several. */
int numa_node_of_affinity(void);

/** Run this thread, and take its memory, on a node. @return 0 or -ENOTSUP. */
int numa_pin_thread(int node);

/** The node that this thread runs on just now, or -1. */
int numa_node_of_thread(void);

/** Prefer this thread's node for untouched pages, whichever process touches them. */
void numa_prefer_here(void *pages, size_t size_bytes);

/** The node that a page in use lies on, or -1. */
int numa_node_of_memory(const void *memory);

#endif
