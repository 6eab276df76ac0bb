/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Objects in memory, and the faults that a test can give them.
 */
#ifndef CAPSTAN_DOUBLES_STORE_OBJ_MEM_H
#define CAPSTAN_DOUBLES_STORE_OBJ_MEM_H

#include "store/obj.h"

extern const struct obj_driver obj_mem;

/*
 * The simulated device: outlives the stores opened on it, so that a test can
 * crash a server and start it again. A crash undoes, from a seed, any subset of
 * the writes since the last sync when power is lost, and none when a process
 * is killed.
 */
struct obj_mem_disk;

int obj_mem_disk_create(uint64_t capacity, struct obj_mem_disk **disk_out);
void obj_mem_disk_destroy(struct obj_mem_disk **disk_p);

/** Times of modification come from this clock; without one they count changes.
 */
struct clock;
void obj_mem_disk_clock(struct obj_mem_disk *disk, const struct clock *clock);

/** Some clients lie: they may write to a number before it is given out, and so
 *  obj_fresh() proves nothing. */
void obj_mem_disk_expect_lies(struct obj_mem_disk *disk);

/** Syncs end at this time of its clock, not before. */
void obj_mem_disk_hold_syncs(struct obj_mem_disk *disk, uint64_t until_ns);

/** Serve reads and writes in order, at so many bytes a second; 0: at once. */
void obj_mem_disk_rate(struct obj_mem_disk *disk, uint64_t rate);

/** Return when the operation in service ends; UINT64_MAX if there is none. */
uint64_t obj_mem_disk_due_ns(const struct obj_mem_disk *disk);

/** Let the device serve one operation at a time, each in so long; 0: all at once.
 *  Closing a store ends its operations at once. */
#define OBJ_MEM_HANGS UINT64_MAX
void obj_mem_disk_pace(struct obj_mem_disk *disk, uint64_t service_ns);

/** When the paced device ends its next operation; UINT64_MAX: none waits. */
uint64_t obj_mem_disk_next_end(const struct obj_mem_disk *disk);

/** Count the operations that have ended. */
uint64_t obj_mem_disk_ended(const struct obj_mem_disk *disk);

/** Queue an operation behind those of the store that is open on the device. */
void obj_mem_disk_submit(struct obj_mem_disk *disk, struct obj_io *io);

/** Lose power: a seeded subset of unsynced writes is undone, some torn. */
void obj_mem_disk_power_loss(struct obj_mem_disk *disk, uint64_t seed);

/** Give a device, on which no store is open, what another one holds now, all of
 *  it durable. @return 0 or -ENOMEM. */
int obj_mem_disk_copy(const struct obj_mem_disk *from, struct obj_mem_disk *to);

/** Lose an object's bytes behind `size`; with 0 its file. Its sums may
 *  go too. All else becomes durable.
 *  @return 0, -ENODATA (it has no such bytes, and stays) or -ENOMEM. */
int obj_mem_disk_lose(struct obj_mem_disk *disk, uint64_t ino, uint64_t size,
                      bool with_sums);

/** Flip a bit of a page that is there, of bytes or of sums, from a seed. @return
 *  whether there was one. */
bool obj_mem_disk_flip(struct obj_mem_disk *disk, uint64_t seed);

/** Flip a bit there. @return whether the object has that byte. */
bool obj_mem_disk_flip_at(struct obj_mem_disk *disk, uint64_t ino, uint8_t part,
                          uint64_t offset, unsigned bit);

/** Do two devices hold the same bytes? What the sums keep of themselves (object
 * 0) is left out. @param ino_out  an object that differs. */
bool obj_mem_disk_is_same(const struct obj_mem_disk *a,
                          const struct obj_mem_disk *b, uint64_t *ino_out);

/** Let n more operations succeed, then fail one with -code; -1: off. */
void obj_mem_disk_fault(struct obj_mem_disk *disk, int n, int code);

#endif
