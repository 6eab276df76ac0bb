/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * RMA between two processes of one machine: process_vm_readv(2) and its
 * sibling, guarded by the owner's table of keys. Over TCP each byte would be
 * copied twice more.
 *
 * The happy path: an initiator claims a slot of the table, writes its piece there,
 * sees that the key still allows the access, has the kernel copy, and frees the
 * slot. Deregistration takes the key away, empties the pieces that have it, and
 * waits for their slots: after that nobody touches the memory.
 *
 * A client allows no access to memory that a file backs (backing.h). The driver
 * below then moves the bytes, and the client itself waits for its page faults.
 *
 * Possible failure modes are: the key is gone or too narrow (-EACCES), the
 * process is gone (-ERR_LINK), an initiator that is killed or stopped while it has
 * a slot. Deregistration then waits DRAIN_NS, far longer than any copy, and goes
 * on. Linux stops no process within a copy, and a later one finds an empty piece.
 */
#include "net/local/local.h"

#include "base/err.h"
#include "base/number.h"
#include "base/spin.h"

#define PIECE (256u << 10) /* copied under one look at the key */
#define DRAIN_NS (1 * NS_PER_SEC)

/* --- The owner's side --- */

/* A random number, but for the place in the table. */
uint64_t local_key(struct local_net *net)
{
    uint64_t number = net_key_make(&net->keys) / LOCAL_KEYS_MAX;

    for (unsigned i = 0; number != 0 && i < LOCAL_KEYS_MAX; i++) {
        unsigned index = net->next_entry++ % LOCAL_KEYS_MAX;

        if (atomic_load(&net->table->entries[index].key) == 0)
            return number * LOCAL_KEYS_MAX + index;
    }
    return 0;
}

static void withhold_if_file(const struct local_net *net, struct local_entry *entry)
{
    if (net->backing.is_open &&
        backing_has_file(&net->backing, entry->base, entry->base + entry->len))
        entry->access = 0;
}

void local_withhold_files(struct local_net *net)
{
    if (net->is_server || net->backing.is_open)
        return;
    backing_open(&net->backing);
    for (unsigned i = 0; i < LOCAL_KEYS_MAX; i++)
        if (atomic_load(&net->table->entries[i].key) != 0)
            withhold_if_file(net, &net->table->entries[i]);
}

void local_publish(struct local_net *net, uint64_t key, const void *memory,
                   size_t len, uint64_t addr, unsigned access)
{
    struct local_entry *entry = &net->table->entries[key % LOCAL_KEYS_MAX];

    entry->access = access;
    entry->addr = addr;
    entry->base = (uint64_t)(uintptr_t)memory;
    entry->len = len;
    withhold_if_file(net, entry);
    atomic_store(&entry->key, key);
}

static void drain(struct local_table *table, unsigned slot, uint64_t key,
                  const struct clock *clock)
{
    uint64_t until_ns = clock_now(clock) + DRAIN_NS;

    __atomic_store_n(&table->pieces[slot].iov_len, 0, __ATOMIC_SEQ_CST);
    while (atomic_load(&table->copying[slot]) == key &&
           clock_now(clock) <= until_ns)
        spin_relax();
}

void local_revoke(struct local_table *table, uint64_t key,
                  const struct clock *clock)
{
    struct local_entry *entry = &table->entries[key % LOCAL_KEYS_MAX];

    if (atomic_load(&entry->key) != key)
        return;
    atomic_store(&entry->key, 0);
    for (unsigned i = 0; i < LOCAL_COPIES_MAX; i++)
        if (atomic_load(&table->copying[i]) == key)
            drain(table, i, key, clock);
}

/* --- The initiator's side --- */

static bool allows(const struct local_entry *entry,
                   const struct local_start *start)
{
    unsigned access =
        start->verb == LOCAL_WRITE ? NET_REMOTE_WRITE : NET_REMOTE_READ;

    return (entry->access & access) != 0 && start->len <= entry->len &&
           start->remote_addr >= entry->addr &&
           start->remote_addr - entry->addr <= entry->len - start->len;
}

/* Copy a piece; the kernel may stop early. @return bytes or a negative code. */
static ssize_t copy(struct local_table *table, struct iovec *there,
                    const struct local_start *start, size_t at)
{
    struct local_entry *entry = &table->entries[start->key % LOCAL_KEYS_MAX];
    struct iovec here = {(char *)start->memory + at,
                         least(start->len - at, PIECE)};
    ssize_t n;

    __atomic_store_n(&there->iov_len, here.iov_len, __ATOMIC_SEQ_CST);
    if (atomic_load(&entry->key) != start->key || !allows(entry, start))
        return -EACCES;
    if (here.iov_len == 0)
        return 0;
    there->iov_base =
        (void *)(uintptr_t)(entry->base + (start->remote_addr - entry->addr) +
                            at);
    n = start->verb == LOCAL_WRITE
            ? process_vm_writev((pid_t)table->pid, &here, 1, there, 1, 0)
            : process_vm_readv((pid_t)table->pid, &here, 1, there, 1, 0);
    if (n > 0)
        return n;
    return n == 0 || errno == EFAULT ? -EACCES : -ERR_LINK;
}

static ssize_t copy_if_allowed(struct local_table *table,
                               const struct local_start *start, size_t at)
{
    for (unsigned i = 0; start->key != 0 && i < LOCAL_COPIES_MAX; i++) {
        uint64_t none = 0;

        if (atomic_compare_exchange_strong(&table->copying[i], &none,
                                           start->key)) {
            ssize_t n = copy(table, &table->pieces[i], start, at);

            atomic_store(&table->copying[i], 0);
            return n;
        }
    }
    return -EACCES;
}

int local_move(struct local_table *table, const struct local_start *start)
{
    size_t at = 0;
    ssize_t n;

    do {
        n = copy_if_allowed(table, start, at);
        if (n < 0)
            return (int)n;
        at += (size_t)n;
    } while (at < start->len);
    return 0;
}
