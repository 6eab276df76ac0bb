/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Flows: bytes of the file that one set of ranks wants, and the route that they
 * take. The first rank of the route reads them (reader.c). Each rank receives
 * them into the program's memory and sends them on from there, chunk by chunk
 * (relay.c).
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

#define FLOW_WINDOW 4 /* chunks of a flow under way, in each direction */
#define FLOW_SENDS 2  /* chunks of a rank on their way to other nodes */
#define FLOW_READS 4  /* reads of a rank under way */

/* A flow as a rank is told it. It travels in the place of a coll_wire_run. */
struct flow_spec {
    struct coll_route route;
    int32_t tag;
    uint32_t chunk_bytes;
    uint32_t
        nruns; /* that follow it; 0: all that the rank asked this owner for */
};

/* A chunk on its way in, or out to all next ranks. */
struct flow_transfer {
    struct flow *flow;
    struct coll_memory memory;
    uint64_t bytes; /* that have come in */
    int npending;   /* requests */
    bool is_out;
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
    struct flow_transfer in[FLOW_WINDOW];
    struct flow_transfer out[FLOW_WINDOW];
};

struct flow_read {
    struct coll_list list;
    struct adio_io *io; /* NULL: it had nothing to read, or did not start */
};

/* Reads the flows that begin here in steps, the same share of each in a step.
 */
struct flow_reader {
    uint64_t nsteps;
    uint64_t nstarted;
    uint64_t nended;
    uint64_t since; /* the oldest read has been waited for: for the trace */
    struct flow_read reads[FLOW_READS];
};

/* The requests under way, packed: polling costs nothing for idle flows. */
struct flow_requests {
    MPI_Request *all;
    struct flow_transfer **transfers;
    int *indices;
    MPI_Status *statuses;
    int n;
};

struct flows {
    struct flow *all;
    size_t n;
    size_t room;
    unsigned nsending; /* at most FLOW_SENDS */
    size_t turn;       /* the flow that sends next */
    struct flow_reader reader;
    struct flow_requests requests;
    struct coll_scratch scratch;
};

/** The chunk size for a flow of this operation through so many nodes. */
struct coll_traffic flow_traffic(const struct coll_op *op, size_t nnodes,
                                 uint32_t lane);

/** Add a flow. Takes the list, also on failure. @return 0 or -ENOMEM. */
int flows_add(struct flows *flows, const struct flow_spec *spec,
              struct coll_list *list);

/** Take the memory that messages need; no flow is added after it.
 *  @return 0 or -ENOMEM. */
int flows_reserve(struct flows *flows);

/** Free all, and leave no flows. */
void flows_fini(struct flows *flows);

/** Post a flow's receives that are due, and its sends if all stay on the node.
 */
void flow_relay(struct coll_op *op, struct flows *flows, struct flow *flow);

/** Move all messages on. @return true when none is under way. */
bool flows_relay_step(struct coll_op *op, struct flows *flows);

/** Count the steps in which the flows that begin here are read. */
void flows_read_start(struct coll_op *op, struct flows *flows);

/** Move the reads on. @return true when all have ended. */
bool flows_read_step(struct coll_op *op, struct flows *flows);

#endif
