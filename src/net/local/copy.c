/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * RMA between two processes of one machine: process_vm_readv(2) and its
 * sibling, guarded by the owner's table of keys. Over TCP each byte would be
 * copied twice more.
 *
 * The happy path: an initiator raises the entry's count of users, sees that the
 * key is still there and allows the access, has the kernel copy, and lowers the
 * count. Deregistration takes the key away, then waits until no user is left:
 * after that nobody touches the memory.
 *
 * A client allows no access to memory that a file backs (backing.h). The driver
 * below then moves the bytes, and the client itself waits for its page faults.
 *
 * Possible failure modes are: the key is gone or too narrow (-EACCES), the
 * process is gone (-ERR_LINK), an initiator that was killed while it was a user
 * (deregistration waits DRAIN_NS, far longer than any copy, and goes on).
 */
#include "net/local/local.h"

#include "base/err.h"
#include "base/log.h"

#include <sched.h>
#include <sys/uio.h>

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

void local_revoke(struct local_table *table, uint64_t key,
                  const struct clock *clock)
{
    struct local_entry *entry = &table->entries[key % LOCAL_KEYS_MAX];
    uint64_t until_ns;

    if (atomic_load(&entry->key) != key)
        return;
    atomic_store(&entry->key, 0);
    until_ns = clock_now(clock) + DRAIN_NS;
    while (atomic_load(&entry->users) != 0) {
        if (clock_now(clock) > until_ns) {
            log_warn("registration: a peer died while using it");
            atomic_store(&entry->users, 0);
            return;
        }
        sched_yield();
    }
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
static ssize_t copy(pid_t pid, const struct local_entry *entry,
                    const struct local_start *start, size_t at)
{
    uint64_t remote = entry->base + (start->remote_addr - entry->addr) + at;
    size_t len = start->len - at < PIECE ? start->len - at : PIECE;
    struct iovec here = {(char *)start->memory + at, len};
    struct iovec there = {(void *)(uintptr_t)remote, len};
    ssize_t n;

    if (len == 0)
        return 0;
    n = start->verb == LOCAL_WRITE
            ? process_vm_writev(pid, &here, 1, &there, 1, 0)
            : process_vm_readv(pid, &here, 1, &there, 1, 0);
    if (n > 0)
        return n;
    return n < 0 && errno == EFAULT ? -EACCES : -ERR_LINK;
}

static ssize_t copy_if_allowed(struct local_table *table,
                               const struct local_start *start, size_t at)
{
    struct local_entry *entry = &table->entries[start->key % LOCAL_KEYS_MAX];
    ssize_t n = -EACCES;

    atomic_fetch_add(&entry->users, 1);
    if (start->key != 0 && atomic_load(&entry->key) == start->key &&
        allows(entry, start))
        n = copy((pid_t)table->pid, entry, start, at);
    atomic_fetch_sub(&entry->users, 1);
    return n;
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
