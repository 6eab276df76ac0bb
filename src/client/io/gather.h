/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Internals of a gather (capstan/gather.h): a batched read from many files.
 *
 *   gather_plan.c     cuts pieces at stripes into chunks, sorts the chunks by
 *                     target, and groups them into messages
 *   gather_message.c  one GATHER and its reply
 *   gather.c          sends the messages, then reads the single pieces
 *
 * GATHER serves the common case only. A piece is *single*, and is read by an
 * ordinary request of its file, if it is large, if it lies beyond the first
 * stripe of a stuffed file, or if its message failed: so holes, ends of files,
 * damage and refusals are dealt with, and worded, in one place.
 *
 * A piece whose CRC32C the caller knows is *summed*. It travels by
 * GATHER_UNCHECKED where the server has that, and is compared when its last chunk
 * has come. If it differs it becomes single, and so is checked block by block.
 *
 * Where registering pins memory, a gather is *staged* by the same rules as any
 * request (pack.h): all its messages then use bounce buffers.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  the first failure is kept with its text. When a gather has ended,
 *          its registrations are gone.
 */
#ifndef CAPSTAN_CLIENT_IO_GATHER_H
#define CAPSTAN_CLIENT_IO_GATHER_H

#include "client/io/io.h"

#define GATHER_SINGLES_MAX 32u               /* under way at once */
#define GATHER_PIECE_MAX (IO_PART_BYTES / 2) /* a longer one is single */

/* The chunks of a message are of one kind. */
enum gather_kind {
    GATHER_SUMMED,
    GATHER_PLAIN,
    GATHER_SOURCE, /* of a decoding: client/io/coded_gather.h */
};

/* The part of a piece that lies in one stripe. */
struct gather_chunk {
    uint64_t ino;
    uint64_t offset; /* in the object */
    char *memory;
    size_t piece;
    uint32_t length;
    uint16_t target;
    uint8_t kind;  /* enum gather_kind */
    bool is_slice; /* `ino` is the object of a slice */
};

struct gather_message {
    struct capstan_gather *gather;
    const struct gather_chunk *chunks; /* of one target and kind */
    unsigned nchunks;
    unsigned nruns; /* of chunks that follow each other in memory */
    uint64_t bytes;
    struct io_span *span;
    enum { GATHER_WAITING, GATHER_SENT, GATHER_ANSWERED, GATHER_OVER } state;
    int rc;
    bool is_resent;           /* a second transfer may follow its answer */
    uint32_t digest;          /* then: of its chunks, when they were checked */
    struct io_bounce *bounce; /* through which the chunks travel, or NULL */
    uint8_t *encoded;         /* extents and passes */
    struct proto_req_gather req;
    struct rpc_call call;
};

struct capstan_gather {
    struct capstan_session *session;
    struct capstan_gather *prev, *next; /* of the session */
    struct capstan_piece *pieces;
    size_t npieces;
    struct capstan_piece_sum *sums; /* by piece, or NULL */
    uint64_t *missing; /* by piece, with sums: bytes that have not come */
    bool *is_single;   /* by piece */
    bool *is_local;    /* by piece, behind is_single: local_read.h */
    struct gather_chunk *chunks;
    size_t nchunks;
    struct io_memory memory;
    bool is_staged;
    bool lacks_bounce;               /* a message waits for a bounce buffer */
    struct gather_message *messages; /* by target */
    size_t nmessages;
    size_t nover;
    size_t next_single; /* pieces before it were looked at */
    struct gather_single {
        struct capstan_request *request; /* NULL: free */
        size_t piece;
    } singles[GATHER_SINGLES_MAX];
    struct coded_gather *coded;    /* until the messages are over, or NULL */
    struct coded_attempt *attempt; /* of cli_gather_attempt(), or NULL */
    bool has_news; /* a message was answered since the last pump */
    bool is_done;
    int rc;
    char text[CAPSTAN_ERROR_TEXT_MAX];
};

/**
 * Plan a gather: fill is_single, missing, chunks, memory, is_staged and
 * messages.
 * @return 0 or -ENOMEM.
 */
int gather_plan(struct capstan_gather *gather);

/**
 * True if `bytes` in `nruns` runs of memory are packed into a bounce buffer.
 */
static inline bool gather_is_packed(uint64_t nruns, uint64_t bytes)
{
    return nruns >= IO_PACK_PIECES_MIN && bytes <= nruns * IO_PACK_LENGTH_MAX;
}

/**
 * Send a waiting message. If that fails, mark it as answered with the error.
 * @return false: it must wait for a bounce buffer of the session.
 */
bool gather_message_send(struct gather_message *message);

/** Compare the summed pieces that an answered message has completed; those that
 *  differ become single. @return how many do. */
unsigned gather_message_compare(const struct gather_message *message);

/** Make the pieces of a resent message single if a second transfer has changed
 *  them. Call it when the gather's registrations are gone. */
void gather_message_recheck(struct gather_message *message);

/** End a message in any state, and give up its buffers. */
void gather_message_end(struct gather_message *message);

/**
 * Start a gather that reads no single pieces, but leaves them marked when it is
 * done.
 *
 * @param attempt     of a read of a coded file, or NULL; borrowed, as the pieces,
 *                    until cli_gather_stop().
 * @param gather_out  set on success only.
 * @return 0 or -ENOMEM.
 */
int cli_gather_attempt(struct capstan_piece *pieces, size_t count,
                       struct coded_attempt *attempt,
                       struct capstan_gather **gather_out);

/** End and free such a gather in any state, if *gather_p is not NULL. */
void cli_gather_stop(struct capstan_gather **gather_p);

/** Advance every gather. @return how many made progress. */
int cli_gathers_pump(struct capstan_session *session);

/** True if a gather of the session is not done. */
bool cli_gathers_are_open(const struct capstan_session *session);

/** Free every gather: the session ends. Comes before cli_requests_abandon(). */
void cli_gathers_abandon(struct capstan_session *session);

#endif
