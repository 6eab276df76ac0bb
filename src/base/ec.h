/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Slice layout and job record of an erasure-coded file, as its home keeps them.
 * Their encoding is the same on disk and on the wire: doc/disk-format.md.
 *
 * Data slice i is column i of layout_map(stripe_size, data_count), padded with
 * zeros to ec_slice_length(). The two parity slices follow (base/erasure.h).
 * Each slice is a sealed object with a number of its own, on a slice target.
 *
 * These invariants hold at all times:
 *
 * 1. An object number means one byte string for ever.
 * 2. A slice is read only while it is sealed at its full length.
 * 3. A slice is destroyed only through an orphan record, which is written in
 *    the transaction that takes it out of its file's record.
 * 4. A slice enters `layout` only after it was sealed and read back, and by the
 *    worker that has the record's claim.
 * 5. A file's columns are emptied only while it is absent at its home, and its
 *    slices are given up only after its columns are sealed again.
 *
 * Units    bytes; nanoseconds since the epoch. A set of slices has bit i for
 *          slice i.
 * Threads  pure; any.
 * Failure  decoding trusts nothing.
 */
#ifndef CAPSTAN_BASE_EC_H
#define CAPSTAN_BASE_EC_H

#include "base/erasure.h"

#define EC_STRIPE_MAX (1u << 20)
#define EC_FAILURE_MAX 200u /* with its NUL */
#define EC_LAYOUT_MAX (5u + 14u * ERASURE_SLICES_MAX)
#define EC_RECORD_MAX (2 * EC_LAYOUT_MAX + 36u + EC_FAILURE_MAX)

struct ec_slice {
    uint64_t object; /* issued by the file's home, as inode numbers are */
    uint32_t crc;    /* CRC32C of the whole slice */
    uint16_t target;
};

struct ec_layout {
    unsigned data_count;  /* 0: there are no slices */
    uint32_t stripe_size; /* a multiple of 4096, up to EC_STRIPE_MAX */
    struct ec_slice slices[ERASURE_SLICES_MAX];
};

/* What the file's owner has asked for and not got yet. On disk too. */
enum ec_order {
    EC_ORDER_NONE,
    EC_ORDER_ENCODE,
    EC_ORDER_DECODE,
};

struct ec_record {
    struct ec_layout layout; /* has slices if and only if the file is coded */
    uint32_t lost;           /* slices that are damaged or out of reach */
    uint32_t moving;         /* slices that are to go to other targets */
    enum ec_order order;
    bool has_leftover;      /* the columns of the coded file may hold bytes */
    uint64_t claim;         /* of the worker that has the job; 0: none has */
    struct ec_layout draft; /* slices that a claim writes; others are zeros */
    uint64_t due_ns;        /* no worker gets the job before; 0: at once */
    unsigned tries;         /* that have failed in a row */
    uint64_t failed_ns;     /* when an order was given up, or 0 */
    char failure[EC_FAILURE_MAX]; /* of the last try, or "" */
};

/* What a worker does next for a file. */
enum ec_job {
    EC_JOB_NONE,
    EC_JOB_ENCODE,
    EC_JOB_DECODE,
    EC_JOB_REPLACE, /* lost and moving slices */
    EC_JOB_RELEASE, /* only empty the columns */
};

/* Jobs are claimed in this order. On disk and on the wire too. */
enum ec_priority {
    EC_PRIORITY_FIRST,  /* no parity is left */
    EC_PRIORITY_REPAIR, /* one slice is lost */
    EC_PRIORITY_MOVE,
    EC_PRIORITY_ORDER,
    EC_PRIORITIES
};

enum ec_job ec_job_of(const struct ec_record *record);
enum ec_priority ec_priority_of(const struct ec_record *record);

static inline unsigned ec_slice_count(const struct ec_layout *layout)
{
    return layout->data_count > 0 ? layout->data_count + ERASURE_PARITY : 0;
}

/** Return the bit mask of a layout's slices that have an object. */
uint32_t ec_slice_set(const struct ec_layout *layout);

/** Return the index of the slice with this object, or -1. */
int ec_slice_find(const struct ec_layout *layout, uint64_t object);

/**
 * Choose the stripe size with the least padding among those that need the
 * fewest stripes.
 *
 * @param size        of the file; not 0.
 * @param stripe_max  a multiple of 4096.
 */
uint32_t ec_stripe_size(uint64_t size, unsigned data_count,
                        uint32_t stripe_max);

/** Return the length of every slice of a file: whole stripes. */
uint64_t ec_slice_length(const struct ec_layout *layout, uint64_t size);

/** Encode a layout. @return its length in bytes. */
uint32_t ec_layout_encode(const struct ec_layout *layout,
                          uint8_t at[EC_LAYOUT_MAX]);
/** Decode and validate a layout. @return 0 or -EINVAL. */
int ec_layout_decode(const void *at, size_t len, struct ec_layout *layout_out);

/** Encode a record. @return its length in bytes. */
uint32_t ec_record_encode(const struct ec_record *record,
                          uint8_t at[EC_RECORD_MAX]);
/** Decode and validate a record. @return 0 or -EINVAL. */
int ec_record_decode(const void *at, size_t len, struct ec_record *record_out);

#endif
