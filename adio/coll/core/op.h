/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The state of one collective operation, shared by all parts of the engine.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  an error of this rank goes to op->error by coll_fail(), first one
 *          kept; the rank goes on taking part until all agree at the end.
 */
#ifndef CAPSTAN_ADIO_COLL_OP_H
#define CAPSTAN_ADIO_COLL_OP_H

#include "adio/coll/core/context.h"
#include "adio/coll/core/messages.h"
#include "adio/coll/core/summary.h"

#define COLL_AGREE_WORDS 4

/* The steps of an operation: coll.c has their functions, and op.c their order. */
enum coll_state {
    COLL_NEW,
    COLL_CLASSIFY, /* combine the summaries of all ranks */
    COLL_AHEAD,    /* ahead.h */
    COLL_DIRECT,   /* direct.h */
    COLL_ASSIGN,   /* share/share.h */
    COLL_READY,
    COLL_SHARE,
    COLL_UNITE,   /* shm/unite.h */
    COLL_STREAM,  /* shm/stream.h */
    COLL_LEADERS, /* leaders.h */
    COLL_REQUEST, /* twophase/twophase.h */
    COLL_MOVE,
    COLL_AGREE, /* all ranks learn whether any has failed */
    COLL_TAKEOVER,
    COLL_TEXT, /* the failing rank's text goes to all */
    COLL_OVER,
};

/* Whether an operation needs steps of other ranks: alone.h. */
enum coll_company { COLL_TOGETHER, COLL_UNDECIDED, COLL_ALONE };

/* Long lists are moved in passes, one part of the file after the other, so that
 * memory does not grow with them. */
struct coll_passes {
    uint64_t n;
    uint64_t i;  /* the present one */
    uint64_t lo; /* its part of the file */
    uint64_t hi;
    uint64_t width;  /* of a part */
    size_t first;    /* this rank's runs before it are over */
    uint32_t rounds; /* of the passes before */
};

struct coll_share;  /* share/share.h */
struct coll_stream; /* shm/stream.h */
struct coll_client; /* twophase/client.h */
struct coll_agg;    /* twophase/aggregator.h */

struct coll_op {
    struct adio_file *file;
    struct coll_context *context;
    struct coll_op *next; /* started after this one on the same file */
    enum coll_verb verb;
    enum coll_state state;
    enum coll_company company;
    struct {
        uint64_t nalone_at_start; /* in context->peers */
        uint64_t below, above;    /* the neighbours' end and begin */
        MPI_Request requests[5];  /* the summaries, and those two both ways */
    } alone;
    bool is_entered; /* the state has done its first step */
    uint64_t since;  /* when the state began, for the trace */
    struct adio_error error;
    struct coll_list mine;   /* this rank's runs: ascending, none empty */
    uint64_t shape;          /* of these, wherever they begin */
    struct coll_list sieved; /* the caller's runs, if `mine` is their span */
    char *span;              /* the memory of that span, or NULL */
    struct coll_summary local;
    struct coll_summary all;
    struct coll_realm realm;
    struct adio_explain explain;
    uint64_t bytes;    /* arrived at, or left, this rank's memory */
    size_t mem_before; /* mem_taken() at the start */
    MPI_Request request;
    int64_t agree_local[COLL_AGREE_WORDS]; /* see agree_step() */
    int64_t agree_all[COLL_AGREE_WORDS];
    struct adio_error failed; /* as aggregator: may be made good (TAKEOVER) */
    bool is_held;             /* by coll_start_held() */
    double started_s;         /* when is_started was set */
    bool is_started;          /* the transfer of this rank's own runs */
    bool is_unattended;       /* only the program's tests step it */
    bool is_guessed;          /* AHEAD without a pattern */
    bool is_second_try;       /* failed realms are moved by other ranks */
    bool is_assigned;         /* aggregators answer requests with flows */
    bool is_shared;           /* this pass began as a share */
    bool is_asked;            /* as the last time: no exchange */
    bool is_exchanged;        /* aggregators know what is wanted */
    bool is_probing;          /* UNITE only looks for overlaps */
    bool is_streamed;         /* through the nodes' rings, until a takeover */
    struct coll_op *inner;    /* the leaders' operation under way, or NULL */
    struct coll_passes passes;
    int failing;        /* whose text TEXT brings */
    int avoided;        /* in the second try: the rank that failed, */
    uint32_t nstanding; /* and the aggregators of the first try */
    struct adio_io *io;
    struct coll_share *share;
    struct coll_stream *stream;
    struct coll_exchange *exchange;
    struct coll_client *client;
    struct coll_agg *agg;
};

/** Go to the next state. Asserts the table of moves, and that state's invariants. */
void coll_op_move(struct coll_op *op, enum coll_state next);

/** True if an operation in this state may still need its ring's buffer. */
bool coll_may_hold_ring(enum coll_state state);

/** Record a failure of this rank; only the first one is kept. */
void coll_fail(struct coll_op *op, const struct adio_error *error);

/** Record a failure of this rank as aggregator; another rank may take over. */
void coll_fail_owner(struct coll_op *op, const struct adio_error *error);

/** Record -ENOMEM; `what` names the purpose of the allocation. */
void coll_fail_memory(struct coll_op *op, const char *what);

#define COLL_WHY_APART "no byte is wanted twice, and lists are cheap here"

/** Record the chosen strategy and its reason in op->explain. */
void coll_explain(struct coll_op *op, enum adio_strategy strategy,
                  const char *why);

/** Count a message with data for another rank. */
void coll_count_message(struct coll_op *op, uint64_t bytes, bool is_other_node);

/** Record this rank's peak allocation. A pass frees its memory at its end. */
void coll_count_memory(struct coll_op *op);

/** True if all ranks read the same pieces, in order. */
bool coll_is_one_list(const struct coll_op *op);

/** Divide bytes begin .. end - 1 among the aggregators, in op->realm. */
void coll_lay_realm(struct coll_op *op, uint64_t begin, uint64_t end);

/** Return the rank that acts as aggregator `owner`; a retry skips `avoided`. */
int coll_owner_rank(const struct coll_op *op, uint32_t owner);

/** Divide op->realm again, without a rank whose storage has failed. */
void coll_avoid_rank(struct coll_op *op, int rank);

#endif
