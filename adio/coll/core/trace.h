/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A timeline of collective operations, for the Perfetto and Chrome viewers:
 * CAPSTAN_TRACE=file.json in the environment of rank 0. A file's events are
 * kept in memory and written by rank 0 when it is closed; doc/mpi-io.md says
 * what they mean.
 *
 * Units    nanoseconds since 1970, on the clock of each node.
 * Threads  as coll.h.
 * Failure  a trace is never a reason to fail: without memory, or beyond
 *          TRACE_EVENTS_MAX, events are dropped and their number is told.
 */
#ifndef CAPSTAN_ADIO_COLL_TRACE_H
#define CAPSTAN_ADIO_COLL_TRACE_H

#include <mpi.h>
#include <stdint.h>

#define TRACE_EVENTS_MAX (1u << 18) /* of a rank and file */

/* X(name, word): what a span tells of. */
#define TRACE_NAMES(X)                                                         \
    X(CLASSIFY, "classify")                                                    \
    X(AHEAD, "ahead")                                                          \
    X(DIRECT, "direct")                                                        \
    X(UNITE, "unite")                                                          \
    X(ASSIGN, "assign")                                                        \
    X(READY, "ready")                                                          \
    X(SHARE, "share")                                                          \
    X(STREAM, "stream")                                                        \
    X(LEADERS, "leaders")                                                      \
    X(REQUEST, "exchange")                                                     \
    X(MOVE, "move")                                                            \
    X(AGREE, "agree")                                                          \
    X(TAKEOVER, "takeover")                                                    \
    X(TEXT, "error")                                                           \
    X(READ, "read")                                                            \
    X(WRITE, "write")                                                          \
    X(DELIVER, "deliver")                                                      \
    X(COLLECT, "collect")

enum trace_name {
#define X(name, word) TRACE_##name,
    TRACE_NAMES(X)
#undef X
};

#define TRACE_BUFFERS 16

/* A rank's lines in the picture: one of the last two for each buffer. */
enum trace_track {
    TRACE_TRACK_PHASE,
    TRACE_TRACK_STORAGE,
    TRACE_TRACK_RANKS = TRACE_TRACK_STORAGE + TRACE_BUFFERS,
    TRACE_TRACKS = TRACE_TRACK_RANKS + TRACE_BUFFERS,
};

struct coll_trace;

/** @return NULL: this rank has no memory for it. */
struct coll_trace *coll_trace_create(void);

/** Now, for the start of a span; 0 when there is no trace. */
uint64_t coll_trace_now(const struct coll_trace *trace);

/** A span from `since` to now. A NULL trace is allowed. */
void coll_trace_span(struct coll_trace *trace, int track, enum trace_name name,
                     uint64_t number, uint64_t since);

/** Write what all ranks have, and free; where a trace is wanted. Collective.
 *  *trace_p is NULL. */
void coll_trace_finish(struct coll_trace **trace_p, MPI_Comm comm,
                       const char *display);

#endif
