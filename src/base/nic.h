/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lists this host's network cards, and chooses one for a process or a target.
 *
 * Units    addresses are IPv4, in network byte order. A *list* is a text of
 *          addresses with commas between.
 * Threads  any.
 * Failure  a host that does not tell has no cards.
 */
#ifndef CAPSTAN_BASE_NIC_H
#define CAPSTAN_BASE_NIC_H

#include <stdint.h>

#define NICS_MAX 64     /* interfaces of a host */
#define NIC_LIST_MAX 16 /* addresses of a list */
#define NIC_TEXT_MAX 16 /* bytes of an address as text */
#define NIC_LIST_BYTES (NIC_LIST_MAX * NIC_TEXT_MAX)
#define NIC_KIND_MAX 48

struct nic {
    char name[32];
    uint32_t address, mask; /* address 0: it has none */
    int numa;               /* -1: not known */
    bool is_up;
};

struct nics {
    unsigned count;
    struct nic list[NICS_MAX];
};

/** List the interfaces but loopback, without their NUMA nodes. Of several in one
 *  network, only those count by which the kernel routes their own packets. */
void nic_find_all(struct nics *nics_out);

/** True if an interface is up now, and has a carrier. */
bool nic_is_up(const struct nic *nic);

/** Describe an interface's driver and speed in one word. */
void nic_kind(const struct nic *nic, char kind_out[NIC_KIND_MAX]);

/** True if CAPSTAN_CARDS is unset, or names the card, its address or its RDMA
 *  device. */
bool nic_is_wanted(const struct nic *nic);

/**
 * Choose among the cards that are up: a wanted one if there is any, then one on
 * the NUMA node to which this thread is bound, and among equals by `turn`.
 * @return NULL: none is up.
 */
const struct nic *nic_choose(const struct nics *nics, unsigned turn);

/** Return this process's turn: its rank on the host, or else its id. */
unsigned nic_turn(void);

/** Parse a list. @return its length; 0 if it is malformed, or repeats itself. */
unsigned nic_list_parse(const char *list, uint32_t addresses_out[NIC_LIST_MAX]);

/** Append an address to a list, unless that is full. */
void nic_list_add(char list[NIC_LIST_BYTES], uint32_t address);

/** True if a text with commas has this item. */
bool nic_list_has(const char *list, const char *item);

/** Write an address as text. @return text_out. */
const char *nic_text(uint32_t address, char text_out[NIC_TEXT_MAX]);

/** True if an address lies in a card's network. */
static inline bool nic_reaches(const struct nic *nic, uint32_t address)
{
    return nic->address != 0 && ((nic->address ^ address) & nic->mask) == 0;
}

#endif
