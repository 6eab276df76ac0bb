/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The order of a mount's locks. A thread that holds one takes only later ones.
 *
 * 1. Linux's, which a request's caller holds: a directory's or a file's inode, then a
 *    page. A worker waits for none of them (parked.h), unless nothing can hold the page.
 * 2. Those held while a server is asked: open_dir.lock; reads.lock; leases.step_lock;
 *    and the turn of a stream, or an append's hold.
 * 3. The library's, under which refresh_recall() and a queued read's `done` can run.
 * 4. The lock of a slot of write_behind.c, then behind.lock.
 * 5. pages.lock, then twins.lock.
 * 6. streams.lock, appends.lock, opens.lock, nodes.lock, leases.lock and in_flight.lock;
 *    one at a time.
 * 7. The leaves: thread_pool.lock, member.lock, records.lock, requests.lock, recent.lock,
 *    flushes.lock, and the cache of jobs.c.
 *
 * From 4 on, a holder asks no server, and makes no call that waits for the kernel
 * (notify.h, flush.h). The robust mutexes of state.h only tell the keeper who lives.
 */
