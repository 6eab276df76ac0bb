/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks a host's RDMA support: its ports as sysfs shows them, and how much
 * memory this process may pin. No library is loaded, so a host without a device
 * pays one failed opendir(3).
 *
 * Units    bytes.
 * Threads  any.
 * Failure  is described in a struct rdma_fault; nothing is logged.
 */
#ifndef CAPSTAN_BASE_RDMA_H
#define CAPSTAN_BASE_RDMA_H

#include <stdint.h>

#define RDMA_PROVIDER "verbs;ofi_rxm"
#define RDMA_SLINGSHOT "cxi"
#define RDMA_PORTS_MAX 64
#define RDMA_ADDRESS_MAX 64

/* Pinned memory. ofi_rxm alone takes 34 MiB for an endpoint, and a target may
 * need two endpoints. */
#define RDMA_PIN_SESSION (44ull << 20)
#define RDMA_PIN_TARGET (160ull << 20)

/* A port with one of its IP addresses. */
struct rdma_port {
    char device[64];
    unsigned number;
    unsigned gbit_s;
    bool is_active;
    bool is_iwarp;      /* shares its port numbers with TCP */
    bool is_software;   /* rxe or siw */
    bool has_srq;       /* its driver is known to have shared receive queues */
    char interface[64]; /* "": it has none */
    char address[RDMA_ADDRESS_MAX]; /* "": it has none */
    unsigned prefix_bits;
};

struct rdma_fault {
    char text[200];
    char remedy[200];
};

/** True for libfabric's providers over libibverbs and librdmacm. */
bool rdma_is_verbs(const char *provider);

/**
 * True for libfabric's providers for cards; false for sockets or shared memory.
 */
bool rdma_is_card(const char *provider);

/** True if a provider tells a host's cards apart by their IP addresses. */
bool rdma_has_ip_cards(const char *provider);

/** List the ports, the fastest first. @return how many. */
unsigned rdma_list_ports(struct rdma_port ports[RDMA_PORTS_MAX]);

/**
 * True if this process can use an RDMA port; else *fault_out says why not.
 *
 * @param address  as digits: the port must have it. NULL: any active port.
 */
bool rdma_check_port(const char *address, struct rdma_fault *fault_out);

/**
 * True if this process may pin `bytes` more. Raises the soft limit on locked
 * memory to the hard one.
 */
bool rdma_check_pinning(uint64_t bytes, struct rdma_fault *fault_out);

#endif
