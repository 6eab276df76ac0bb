/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A fixed-size summary of a collective access. Each rank describes its own
 * access, and one reduction combines the descriptions.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_SUMMARY_H
#define CAPSTAN_ADIO_COLL_SUMMARY_H

#include "adio/coll/core/runs.h"

#include <mpi.h>

#define COLL_NOBODY UINT64_MAX
#define COLL_SKETCH_WORDS 4
#define COLL_PAGE 4096 /* storage reads, sums and writes whole pages */

/*
 * The result of one Allreduce over all ranks. Every field is 64 bits wide, so
 * that the struct is one vector of MPI_UINT64_T.
 */
struct coll_summary {
    uint64_t begin; /* hull of the requested bytes; begin > end: none */
    uint64_t end;
    uint64_t bytes;
    uint64_t blocks;     /* pieces of the file */
    uint64_t copies;     /* pieces that are whole in memory too */
    uint64_t pages;      /* that each rank touches, added up */
    uint64_t hulls;      /* the lengths of the ranks' hulls, added up */
    uint64_t most;       /* bytes of any rank */
    uint64_t reach;      /* from this offset on, some bytes are left out */
    uint64_t runs;       /* the most of any rank */
    uint64_t first_run;  /* in a rank's operand: where the ring has its runs */
    uint64_t asking;     /* ranks that ask for anything */
    uint64_t hash;       /* of the runs */
    uint64_t seams;      /* sum of mix(end) - mix(begin) over all blocks */
    uint64_t longest;    /* block */
    uint64_t is_alike;   /* every rank asks for the same */
    uint64_t is_ordered; /* rank r ends before rank r + 1 begins */
    uint64_t is_ahead;   /* every rank has moved its own as the last time */
    uint64_t is_moved;   /* every rank has moved its own, for whatever reason */
    uint64_t is_tangled; /* a rank's own runs interleave or overlap */
    uint64_t is_same;    /* every rank asks for what it asked for last time */
    uint64_t has_ring;   /* every node has got a buffer for its ring */
    uint64_t failing;    /* lowest rank with an error, or COLL_NOBODY */
    /* Each list has a least hash of its pages, which two lists share as often as
     * they share pages (MinHash). Sampled lists set a bit for it, and are counted. */
    uint64_t least_hash;
    uint64_t sketch[COLL_SKETCH_WORDS];
    uint64_t sketched;
    /* ROMIO's test: some rank begins before its lower neighbour's last byte. */
    uint64_t is_interleaved;
    uint64_t first_begin; /* the lowest rank's begin */
    uint64_t last_byte;   /* the highest rank's; 0 if it asks for nothing */
    /* The lowest rank's values win, so ranks with other hints agree. */
    uint64_t strategy;
    uint64_t toggle;
    uint64_t buffer_size;
    uint64_t cb_nodes;
    uint64_t stripe_size;
    uint64_t width;
    uint64_t cheap_piece;
    uint64_t listed_piece;
    uint64_t large_piece;
    uint64_t remote_piece;
};

/** Forget the bytes, but not the hints or the layout. */
void coll_summary_clear(struct coll_summary *sum);

/** Add the next run of a list. */
void coll_summary_add(struct coll_summary *sum, const struct run *run);

/** Fill in the summary of one rank's runs. @return their coll_list_shape(). */
uint64_t coll_summary_describe(struct coll_summary *sum,
                               const struct coll_list *mine);

/** Enter a described list into the sketch, as one of `nlists`. */
void coll_summary_sketch(struct coll_summary *sum, int nlists);

/** Merge summaries, as an MPI_User_function: associative, not commutative. */
void coll_summary_combine(void *left, void *right_inout, int *len,
                          MPI_Datatype *type);

/** True if one block spans the whole range, or all blocks tile it exactly. */
bool coll_has_no_holes(const struct coll_summary *all);

/** True if memory cuts the file's pieces into crumbs, which must be packed. */
bool coll_is_scattered(const struct coll_summary *sum);

/** True if the summary alone proves that no byte is accessed twice. */
bool coll_is_disjoint(const struct coll_summary *all);

#endif
