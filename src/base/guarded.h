/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reading and writing memory that may give way: a file's mapping, of which
 * another process may cut off pages, or whose device may fail. The kernel then
 * says SIGBUS, and here that ends the copy instead of the process.
 *
 * A handler is installed when it is first wanted. Every other SIGBUS goes on to
 * the handler that was there before; and when a program installs one of its own
 * later that one is left in charge: nothing is guarded then.
 *
 * Threads  any; what is guarded is the calling thread's.
 * Failure  see each call.
 */
#ifndef CAPSTAN_BASE_GUARDED_H
#define CAPSTAN_BASE_GUARDED_H

#include <stddef.h>

#define GUARDED_HELD_MAX 256

typedef void guarded_fn(void *arg);

/** Would a fault of this thread be caught now? Installs the handler the first
 *  time. */
bool guarded_is_possible(void);

/**
 * Call fn(arg), which may touch `length` bytes at `memory`. It is left in the
 * middle by a fault there: it may hold no lock and call nothing but what
 * signal-safety(7) lists, nor guarded_call() again.
 *
 * @return false: a fault ended it; what it stored by then is stored.
 */
bool guarded_call(const void *memory, size_t length, guarded_fn *fn, void *arg);

/** memcpy(3) out of memory that may give way. @return as guarded_call(). */
bool guarded_copy(void *to, const void *from, size_t length);

/**
 * From now on a fault in this mapping puts zeros in the place of all of it,
 * which are the process's own, and whoever touched it goes on.
 *
 * @return its number, or -1: there are GUARDED_HELD_MAX, or a fault would not
 * be caught.
 */
int guarded_hold(void *memory, size_t length);

/** Has it become zeros? @param number  -1: no. */
bool guarded_is_lost(int number);

/** Before it is unmapped. @param number  -1: nothing happens. */
void guarded_release(int number);

/** Put the former handler back, if ours is still in force: before the code here
 *  is unloaded. */
void guarded_fini(void);

#endif
