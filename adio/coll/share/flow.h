/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Pipelined read and broadcast. A flow is the file bytes that one set of ranks
 * wants, and their route. Its first rank reads them (reader.c). Each other rank
 * receives them into the program's memory and sends them on from there, chunk
 * by chunk (relay.c).
 *
 * Every chunk is one message on each link of the route, whatever happens. The
 * file's end or a failed read makes it short and all later ones empty. So no
 * rank waits for bytes that will not come, and all ranks of a flow end with the
 * same count.
 *
 * Units    bytes.
 * Threads  as coll.h.
 * Failure  a failed read goes to op->failed and cuts all flows that begin here.
 */
#ifndef CAPSTAN_ADIO_COLL_FLOW_H
#define CAPSTAN_ADIO_COLL_FLOW_H

#include "adio/coll/core/memory.h"
#include "adio/coll/core/op.h"
#include "adio/coll/core/route.h"

/*
 * Limits of a rank's windows (window.h): one for chunks sent to other nodes,
 * one for reads. The acknowledgement of a send queues behind the receiver's own
 * sends. If the window shrank quickly for that, the next rank of the chain
 * would starve. A send needs two round trips if MPI uses a rendezvous.
 */
#define FLOW_SENDS_MAX 64
#define FLOW_READS_MAX 32
#define FLOW_SEND_LIMITS(chunk_bytes, round_trip_s)                            \
    ((struct coll_window_limits){chunk_bytes, 2, FLOW_SENDS_MAX, 32,           \
                                 3 * (round_trip_s)})
#define FLOW_READ_LIMITS(chunk_bytes)                                          \
    ((struct coll_window_limits){chunk_bytes, 4, FLOW_READS_MAX, 1, 0})

/* Chunks under way in each direction: of one flow, and of all together. */
#define FLOW_DEPTH_MIN 4
#define FLOW_DEPTHS (2 * FLOW_SENDS_MAX)

#define FLOW_ONWARD_MAX 2047u

/* A flow as it is sent to a rank. It has the size of a coll_wire_run. */
struct flow_spec {
    struct coll_route route;
    int32_t tag;
    uint32_t chunk_bytes : 21;
    uint32_t onward : 11; /* as in a coll_member, or FLOW_ONWARD_MAX */
    uint32_t
        nruns; /* that follow it; 0: all that the rank asked this owner for */
};

/* A chunk on its way in, or out to all next ranks. */
struct flow_transfer {
    struct flow *flow;
    struct coll_memory memory;
    struct coll_stamp start; /* of a chunk that leaves the node */
    uint32_t bytes;          /* that go out, or have come in */
    uint8_t npending;        /* requests */
    bool is_out;
    bool is_timed; /* it leaves the node, and ends when it is received */
};

struct flow {
    struct flow_spec spec;
    struct coll_list list; /* with this rank's memory */
    uint64_t bytes;
    uint64_t nchunks;
    uint64_t valid;    /* bytes that are here, from the first on */
    uint64_t nposted;  /* chunks that a receive was posted for */
    uint64_t narrived; /* received or read, in order */
    uint64_t nsent;
    struct coll_cursor asked; /* of storage, or of the rank before */
    struct coll_cursor sent;
    size_t depth;             /* of the next two; chunks take turns in them */
    struct flow_transfer *in; /* in flows.transfers; NULL: none come, or go */
    struct flow_transfer *out;
};

struct flow_read {
    struct coll_list list;
    struct adio_io *io; /* NULL: it had nothing to read, or did not start */
    struct coll_stamp start;
};

/* Reads the flows that begin here; a step reads the same fraction of each. */
struct flow_reader {
    uint64_t nsteps;
    uint64_t nstarted;
    uint64_t nended;
    uint64_t since; /* the oldest read has been waited for: for the trace */
    struct flow_read reads[FLOW_READS_MAX]; /* the oldest first */
};

/* The requests under way, packed: polling costs nothing for idle flows. */
struct flow_requests {
    MPI_Request *all;
    struct flow_transfer **transfers;
    MPI_Status *statuses; /* owns the memory of the next */
    int *indices;
    int n;
};

struct flows {
    struct flow *all;
    size_t n;
    size_t room;
    unsigned nsending;  /* chunks on their way to other nodes */
    uint64_t nleaving;  /* all chunks for other nodes */
    uint64_t nsent;     /* of these */
    bool is_passing_on; /* some of these come from another rank */
    size_t turn;        /* of flows that go equally far, this one is next */
    struct flow_transfer *transfers;
    struct flow_reader reader;
    struct flow_requests requests;
    struct coll_scratch scratch;
};

/**
 * Choose the chunk size for a flow of this operation through `nnodes` nodes.
 */
struct coll_traffic flow_traffic(const struct coll_op *op, size_t nnodes,
                                 uint32_t lane);

/** Build the flow_spec that tells a member its route, tag and chunk size. */
struct flow_spec flow_spec_make(const struct coll_member *member,
                                const struct coll_traffic *traffic, int tag);

/** Add a flow. Takes the list, also on failure. @return 0 or -ENOMEM. */
int flows_add(struct flows *flows, const struct flow_spec *spec,
              struct coll_list *list);

/**
 * Allocate the memory for messages, and open the window of sends. No flow may
 * be added afterwards.
 * @return 0 or -ENOMEM.
 */
int flows_reserve(struct coll_op *op, struct flows *flows);

/** True if this rank sends the flow on to another node. */
static inline bool flow_is_leaving(const struct flow *flow)
{
    return flow->spec.route.to[0] != COLL_NO_RANK;
}

/** Free all flows, and leave the table empty. */
void flows_fini(struct flows *flows);

/** Post a flow's receives that are due, and its sends if all stay on the node.
 */
void flow_relay(struct coll_op *op, struct flows *flows, struct flow *flow);

/** Call flow_relay() for each flow. */
void flows_relay_all(struct coll_op *op, struct flows *flows);

/** Advance all messages. @return true when none is in flight. */
bool flows_relay_step(struct coll_op *op, struct flows *flows);

/**
 * Return how many of its steps a reader may have started after sending `nsent`
 * of its `nleaving` chunks for other nodes.
 *
 * Reads that run far ahead take the link from incoming chunks. Reads that only
 * keep pace leave the chain to drain at the end. The rank that has read the
 * least can always go on, because everything that it has to send up to that
 * point has been read.
 *
 * @param nleaving  0 if it relays no chunks of others: reads are then
 *                  unlimited.
 */
uint64_t flow_steps_due(uint64_t nsteps, uint64_t nsent, uint64_t nleaving,
                        const struct coll_window *reads);

/** Start the first reads of the flows that begin here. No message is sent. */
void flows_read_start(struct coll_op *op, struct flows *flows);

/**
 * Abandon the flows: wait for the reads that were started, and discard their
 * failures.
 * @return true when none is in flight.
 */
bool flows_read_drain(struct coll_op *op, struct flows *flows);

/** Advance the reads. @return true when all have ended. */
bool flows_read_step(struct coll_op *op, struct flows *flows);

#endif
