/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A peer that stands still between its look at a key and its copy, while the owner
 * takes the memory back. Owner and peer are this process.
 */
#include <sys/uio.h>

static void (*while_stopped)(void);

static ssize_t write_late(pid_t pid, const struct iovec *here,
                          unsigned long nhere, const struct iovec *there,
                          unsigned long nthere, unsigned long flags)
{
    if (while_stopped != nullptr)
        while_stopped();
    return process_vm_writev(pid, here, nhere, there, nthere, flags);
}
#define process_vm_writev write_late

#include "net/local/copy.c"

#include "base/unit.h"

#include <unistd.h>

static struct local_table table;
static struct local_net net = {.table = &table};
static char memory[4];
static uint64_t key = LOCAL_KEYS_MAX + 1;

static int put(char *text)
{
    return local_move(&table, &(struct local_start){.verb = LOCAL_WRITE,
                                                    .memory = text,
                                                    .len = sizeof(memory),
                                                    .key = key});
}

/* The next registration gets the same entry, and another peer writes there. */
static void reuse(void)
{
    while_stopped = nullptr;
    local_revoke(&table, key, clock_real());
    key += LOCAL_KEYS_MAX;
    local_publish(&net, key, memory, sizeof(memory), 0, NET_REMOTE_WRITE);
    CU_ASSERT_EQUAL(put((char[]){"new"}), 0);
}

static void test_a_stopped_peer_writes_nothing_after_the_revocation(void)
{
    table.pid = getpid();
    local_publish(&net, key, memory, sizeof(memory), 0, NET_REMOTE_WRITE);
    while_stopped = reuse;
    CU_ASSERT_EQUAL(put((char[]){"old"}), -EACCES);
    CU_ASSERT_STRING_EQUAL(memory, "new");
    CU_ASSERT_EQUAL(put((char[]){"end"}), 0);
    CU_ASSERT_STRING_EQUAL(memory, "end");
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_stopped_peer_writes_nothing_after_the_revocation),
    };

    return UNIT_MAIN("copies between processes", tests);
}
