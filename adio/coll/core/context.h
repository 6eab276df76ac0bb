/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The state that the collective engine keeps between operations:
 * adio_file.coll.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_CONTEXT_H
#define CAPSTAN_ADIO_COLL_CONTEXT_H

#include "adio/coll/core/nodes.h"
#include "adio/coll/core/realm.h"
#include "adio/coll/core/summary.h"
#include "adio/coll/core/trace.h"
#include "adio/coll/core/window.h"
#include "adio/common/adio.h"

struct coll_exchange; /* twophase/exchange.h */
struct coll_group;    /* group.h */
struct coll_op;       /* op.h */
struct coll_ring;     /* ring.h */

/* Tags of messages.h. Direct calls of MPI may use those below COLL_TAG_PASS. */
enum coll_tag {
    COLL_TAG_NEVER, /* used by no message */
    COLL_TAG_REQUEST,
    COLL_TAG_ROUND,
    COLL_TAG_DATA,
    COLL_TAG_ANSWER,
    COLL_TAG_COMBINE,
    COLL_TAG_MEMORY,
    COLL_TAG_PASS, /* and on: one for each owner, or flow */
};

/*
 * The last operation in which each rank moved its own bytes. It predicts the
 * next one: the same shape, at the same offset or one stride further.
 */
struct coll_plan {
    bool is_set;
    bool
        is_sampling; /* sparse lists, in a row: as many bytes may lie anywhere */
    bool is_sparse;
    enum coll_verb verb;
    uint64_t bytes; /* of the next two, so that a start need not compare runs */
    uint64_t shape;
    uint64_t begin;
    uint64_t step; /* 0: not known */
    uint64_t toggle;
    char why[128];
};

/* Whether recent accesses of one verb were fit to be moved by each rank alone. */
struct coll_history {
    unsigned nfit;   /* in a row */
    unsigned nunfit; /* nonblocking ones that were not, in all */
};

/* Where peers may still move bytes of operations that this rank has ended alone. */
struct coll_peers {
    uint64_t nalone; /* such operations so far */
    struct coll_hull {
        uint64_t begin, end;
    } moving[2][2]; /* by coll_verb; below and above this rank's bytes */
};

/*
 * The requests that aggregators got in the last two-phase operation. If all
 * ranks repeat theirs, the exchange of requests is skipped.
 */
struct coll_asked {
    bool is_set;
    uint64_t bytes;
    uint64_t hash;
    struct coll_realm realm;
    struct coll_exchange *exchange; /* holds the ranks' requests */
};

/* The windows (window.h) that the file has measured for links and storage. */
struct coll_windows {
    struct coll_window sends;     /* share: chunks for other nodes */
    struct coll_window reads;     /* share */
    struct coll_window rounds[2]; /* two-phase, by coll_verb */
};

/* An operand of a reduction (combine.h). */
struct coll_operand {
    union {
        struct coll_summary summary;
        struct adio_written written;
        struct adio_error error;
    };
};

#define COLL_FEW_RANKS 16              /* combine.h */
#define COLL_BUFFERS_MAX TRACE_BUFFERS /* rounds of an aggregator under way */

/* A reduction by messages: combine.c. */
struct coll_tree {
    enum { TREE_IDLE, TREE_UP, TREE_TOP, TREE_DOWN } stage;
    int span;      /* the distance between the ranks of the present level */
    int noperands; /* in `told`, once the requests have ended */
    int nrequests;
    MPI_Request requests[2 * COLL_FEW_RANKS];
    struct coll_operand value, told[COLL_FEW_RANKS];
};

struct coll_context {
    MPI_Comm comm; /* the file's, borrowed */
    int rank;
    struct coll_group *group; /* NULL while no file has the context */
    uint64_t group_id;
    const struct coll_nodes *led; /* in the leaders' context: the job's nodes */
    MPI_Op combine;
    MPI_Datatype summary_type;
    MPI_Datatype run_type; /* struct coll_wire_run */
    int tag_max;
    struct coll_nodes nodes; /* the group's, borrowed; the leaders own theirs */
    struct coll_op *head;    /* operations in the order they were started */
    struct coll_op *tail;
    bool is_stepping; /* MPI calls of a step may call back into coll_step() */
    bool is_at_ring;  /* the last step ended waiting for an event there */
    bool is_near;     /* which will not take long */
    struct coll_tree tree;
    char *buffers[COLL_BUFFERS_MAX]; /* of an aggregator, kept for the next */
    uint64_t buffer_size;
    double round_trip_s; /* between nodes, on idle links; roughly */
    double round_rate;   /* bytes a second of this rank's last rounds, or 0 */
    struct coll_windows windows;
    struct coll_plan plan;
    struct coll_history history[2]; /* by coll_verb */
    struct coll_peers peers;
    struct coll_asked asked;
    struct coll_ring *ring; /* NULL on all ranks or none */
    /* On a node's first leader: the context of all nodes' first leaders. NULL if
     * there is one node, or one rank on each. */
    struct coll_context *leaders;
    struct adio_file
        file; /* in that context: the file as the leaders have it */
    bool is_traced;
    struct coll_trace *trace; /* may be NULL all the same: no memory */
    struct coll_op *rested;   /* has all it needs to begin again, or NULL */
    struct coll_op *spare; /* so that a start cannot fail for want of memory */
};

/**
 * Get collective buffer i of a file, or NULL without memory. Operations share
 * the buffers, since only one moves data at a time. The file owns them, and a
 * larger size frees the earlier ones.
 */
char *coll_buffer(struct coll_context *context, int i, uint64_t size);
void coll_buffers_free(struct coll_context *context);

#endif
