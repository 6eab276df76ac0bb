/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The counters of a target: one table of names, units and prose, from which
 * come the server's struct, the wire order and every printer. New ones are
 * added at the end.
 *
 * Threads  the table is constant.
 * Failure  none.
 */
#ifndef CAPSTAN_PROTO_COUNTERS_H
#define CAPSTAN_PROTO_COUNTERS_H

#include <stdint.h>

/* How long requests took, from their arrival to their answer: each is counted
 * once, in the first that fits. In order of COUNTERS_LATENCY_US. */
#define COUNTERS_LATENCY(X, verb, prose)                                       \
    X(verb##_within_64us, "requests", prose " answered within 64 us")          \
    X(verb##_within_256us, "requests", prose " answered within 256 us")        \
    X(verb##_within_1ms, "requests", prose " answered within 1 ms")            \
    X(verb##_within_4ms, "requests", prose " answered within 4 ms")            \
    X(verb##_within_16ms, "requests", prose " answered within 16 ms")          \
    X(verb##_within_64ms, "requests", prose " answered within 64 ms")          \
    X(verb##_within_256ms, "requests", prose " answered within 256 ms")        \
    X(verb##_within_1s, "requests", prose " answered within 1 s")              \
    X(verb##_within_60s, "requests", prose " that took longer")
#define COUNTERS_LATENCY_NS                                                    \
    {64000, 256000, 1000000, 4000000, 16000000, 64000000, 256000000,           \
     1000000000}

/* X(name, unit, prose) */
#define COUNTERS(X)                                                            \
    X(uptime_ns, "ns", "time since the server started")                        \
    X(bytes_sent, "bytes", "payload that left for clients")                    \
    X(bytes_received, "bytes", "payload that came from clients")               \
    X(requests, "requests", "requests taken, repeats included")                \
    X(repeats, "requests", "requests that had been seen before")               \
    X(busy, "requests", "requests refused for now")                            \
    X(malformed, "messages", "messages that could not be decoded")             \
    X(errors, "requests", "requests answered with an error")                   \
    X(sessions, "sessions", "clients known now")                               \
    X(reads, "requests", "read requests")                                      \
    X(writes, "requests", "write requests")                                    \
    X(read_extents, "extents", "extents read from objects")                    \
    X(write_extents, "extents", "extents written to objects")                  \
    X(device_bytes_read, "bytes", "bytes read from the device")                \
    X(device_bytes_written, "bytes", "bytes written to the device")            \
    X(rma_writes, "transfers", "RMA writes into client memory")                \
    X(rma_reads, "transfers", "RMA reads from client memory")                  \
    X(inline_bytes, "bytes", "payload that rode in messages, both ways")       \
    X(names_ops, "requests", "operations on names")                            \
    X(names_commits, "commits", "transactions of the name store")              \
    X(orphans, "files", "removed files whose objects are still being freed")   \
    X(space_total, "bytes", "size of the device's file system")                \
    X(space_free, "bytes", "free space of the device's file system")           \
    X(sums_mismatches, "blocks",                                               \
      "blocks that did not fit their sum, and could not be mended")            \
    X(sums_resummed, "bytes", "bytes summed again after a crash")              \
    X(sums_intents, "writes", "regions marked before their first write")       \
    X(sums_cleanings, "objects", "objects whose sums became durable")          \
    X(sums_reads, "reads", "reads of sums, each for 1 MiB of data")            \
    X(sums_writes, "writes", "writes of sums, each for 1 MiB of data")         \
    X(objects_dirty, "objects", "objects whose sums are not durable now")      \
    X(queued, "requests", "reads and writes under way now")                    \
    X(device_queue, "operations", "operations of objects under way now")       \
    X(pieces, "pieces",                                                        \
      "pieces of reads and writes; what exceeds the extents "                  \
      "was merged")                                                            \
    COUNTERS_LATENCY(X, reads, "reads")                                        \
    COUNTERS_LATENCY(X, writes, "writes")                                      \
    X(plan_bytes, "bytes", "always 0")                                         \
    X(sums_on_the_way, "requests", "writes whose bytes came damaged")          \
    X(sums_headers, "objects", "objects summed again for a damaged header")    \
    X(node_of_device, "node", "NUMA node of the device, and 1; 0: not known")  \
    X(node_of_thread, "node", "NUMA node that serves it now, and 1")           \
    X(node_of_buffers, "node", "NUMA node of its data buffers, and 1")         \
    X(syncs, "requests", "requests to make an object durable")                 \
    X(leases, "requests",                                                      \
      "reads ahead of clients, during which nobody writes")                    \
    X(leases_awaited, "times", "a change had to wait for a lease to end")      \
    X(version, "version",                                                      \
      "release of the server: its three numbers, 1000000 "                     \
      "times the first and 1000 times the second")                             \
    X(file_system, "id",                                                       \
      "the device's file system: targets that share it "                       \
      "have one number; 0: not known")                                         \
    X(is_full, "state",                                                        \
      "1: so little space or so few inodes are left that "                     \
      "data and new names are refused")                                        \
    X(clock_ns, "ns", "the server's time of day, since 1970")                  \
    X(copies, "copies",                                                        \
      "copies that the target is to have, this one included")                  \
    X(copies_in_sync, "copies", "of them, those that have everything")         \
    X(copies_lacking, "permille",                                              \
      "of the objects, those that a copy may lack")                            \
    X(copied_bytes, "bytes", "sent to other copies of the target")             \
    X(sums_mended, "blocks",                                                   \
      "damaged blocks that were mended from another copy")                     \
    X(serves, "state", "1: this copy serves the target")                       \
    X(fill_done, "bytes",                                                      \
      "what copies that are being filled have by now of what they lacked")     \
    X(fill_left, "bytes", "what they are still to get, as far as is known")    \
    X(fill_seconds, "s",                                                       \
      "until they have it, as fast as it goes now; 0: not known")              \
    X(unreached_target, "id", "a target that this one does not reach; 0: none")\
    X(unreached_copies, "bits",                                                \
      "copies of this target that it does not reach, a bit for each number")   \
    X(sessions_rdma, "sessions", "sessions that were opened over RDMA")        \
    X(sessions_tcp, "sessions", "those opened over TCP or shared memory")    \
    X(space_wanted, "bytes",                                                   \
      "the smallest write or allocation that waits for movers to free space")    \
    X(sessions_evicted, "sessions", "idle ones that were ended to make room")  \
    X(sessions_refused, "sessions", "refusals because all were in use")          \
    X(damaged, "blocks",                                                       \
      "blocks known to be damaged, until a scrub finds none")                  \
    X(damaged_sums, "objects",                                                 \
      "objects whose checksums were damaged, likewise")                        \
    X(slowest_ms, "ms", "the longest read or write of the last minute")        \
    X(etcd_silent, "state", "1: etcd did not answer this server last")         \
    X(etcd_full, "state", "1: etcd is out of space, and takes no changes")     \
    X(users_over_quota, "users", "users who are at a limit")                   \
    X(upkeep_paused, "state", "1: repair and scrub are paused; first target")  \
    X(scrub_ended, "s",                                                        \
      "when upkeep last ended a scrub, since 1970; first target")             \
    X(disk_failed, "state", "1: the last probe of the serving copy's disk failed") \
    X(file_ignored, "state",                                                   \
      "1: the server's cluster file has settings that the map has not")        \
    X(backup_begun, "s",                                                       \
      "when the last complete backup began, since 1970; first target")         \
    X(tree_backup_begun, "s", "the same for a backup of some trees")           \
    X(trash_seconds, "s", "how long the trash keeps names; 0: it is off")      \
    X(trash_files, "files", "removed files that only the trash keeps")         \
    X(trash_bytes, "bytes", "what they take on all their columns, in one copy")\
    X(trash_oldest, "s", "the oldest removal in the trash, since 1970")        \
    X(trash_evicted, "s",                                                      \
      "the last removal that the trash gave up early for room, since 1970") \
    X(coded_files, "files", "coded files at upkeep's last count; first target") \
    X(slice_bytes, "bytes", "what their slices take") \
    X(coded_degraded, "files", "those that lack one or two slices") \
    X(coded_lost, "files", "those that lack more, and cannot be read") \
    X(clients_reset, "times", "connections of stalled clients that were reset") \
    X(inodes_total, "inodes", "inodes of the device's file system") \
    X(inodes_free, "inodes", "free inodes of the device's file system")        \
    X(recalls, "messages", "recalls of grants sent to mounts")                 \
    X(changes_parked, "requests", "changes that waited for a mount's grant") \
    X(disk_service_time, "us", "microseconds that this copy's disk lately takes for a request; 0: few, or not known") \
    X(disk_hung, "state", "1: this copy's disk ends no requests") \
    X(slow_copies, "bits", "copies whose disk is far slower than another's, a bit for each number") \
    X(hung_copies, "bits", "copies whose disk hangs, likewise") \
    X(cards_down, "bits", "the server's cards without a link, a bit for each in the cluster file") \
    X(mount_restarts, "daemons", "new daemons of mounts in use, after a crash or for an upgrade") \
    X(splits, "parts", "parts of directories that this target has split") \
    X(lost_objects, "objects", "objects that were found to have lost bytes; at most 1,024") \
    X(lost_inode, "id", "the file of one of them")

/* Those that also fall; all others grow, from the server's start on. */
#define COUNTERS_GAUGES(X)                                                     \
    X(uptime_ns)                                                               \
    X(sessions)                                                                \
    X(orphans)                                                                 \
    X(space_total)                                                             \
    X(space_free)                                                              \
    X(objects_dirty)                                                           \
    X(queued)                                                                  \
    X(device_queue)                                                            \
    X(node_of_device)                                                          \
    X(node_of_thread)                                                          \
    X(node_of_buffers)                                                         \
    X(version)                                                                 \
    X(file_system)                                                             \
    X(space_wanted)                                                            \
    X(is_full)                                                                 \
    X(clock_ns)                                                                \
    X(copies)                                                                  \
    X(copies_in_sync)                                                          \
    X(copies_lacking)                                                          \
    X(serves)                                                                  \
    X(fill_done)                                                               \
    X(fill_left)                                                               \
    X(fill_seconds)                                                            \
    X(unreached_target)                                                        \
    X(unreached_copies)                                                        \
    X(damaged)                                                                 \
    X(damaged_sums)                                                            \
    X(lost_objects)                                                            \
    X(lost_inode)                                                              \
    X(slowest_ms)                                                              \
    X(etcd_silent)                                                             \
    X(etcd_full)                                                               \
    X(users_over_quota)                                                        \
    X(upkeep_paused)                                                           \
    X(backup_begun)                                                            \
    X(tree_backup_begun)                                                       \
    X(scrub_ended)                                                             \
    X(disk_failed)                                                             \
    X(file_ignored)                                                            \
    X(trash_seconds)                                                           \
    X(trash_files)                                                             \
    X(trash_bytes)                                                             \
    X(trash_oldest)                                                            \
    X(trash_evicted) \
    X(coded_files) \
    X(slice_bytes) \
    X(coded_degraded) \
    X(coded_lost) \
    X(inodes_total) \
    X(disk_service_time) \
    X(disk_hung) \
    X(slow_copies) \
    X(hung_copies) \
    X(cards_down) \
    X(inodes_free)

enum counter_index {
#define X(name, unit, prose) COUNTER_##name,
    COUNTERS(X)
#undef X
        COUNTER_COUNT
};

struct counters {
    uint64_t value[COUNTER_COUNT];
};

struct counter_info {
    const char *name;
    const char *unit;
    const char *prose;
};

extern const struct counter_info counter_info[COUNTER_COUNT];

/** Does it fall, too? */
bool counter_is_gauge(enum counter_index which);

#endif
