/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes under way.
 *
 * An operation (struct capstan_request) is cut into parts (struct io_part):
 * one part is one message to one target and what it moves. A bounded number of
 * parts are in use at once; all are allocated when the operation starts.
 *
 * The promise about memory: when an operation has ended, however it ended, its
 * registrations are gone, so that a server that answers late can never write
 * into memory which the caller has back.
 *
 * Units    bytes, nanoseconds.
 * Threads  the session's owner. Callbacks of calls only note what came; all
 *          else happens in cli_requests_pump().
 * Failure  the first failure is kept with its text; nothing more is started
 *          then. A part of a read that gets no answer in time ends all others.
 */
#ifndef CAPSTAN_CLIENT_IO_H
#define CAPSTAN_CLIENT_IO_H

#include "client/cli.h"
#include "client/io/mem.h"
#include "client/io/pack.h"
#include "client/io/split.h"
#include "client/session/journal.h"

#define IO_PART_BYTES (8u << 20) /* of data in one part, about */
#define IO_PARTS_MAX 128u        /* in use at once by one operation */
#define IO_RUN_BYTES 64u         /* no encoded run is longer */

enum io_part_state {
    IO_PART_FREE,
    IO_PART_OPEN,  /* takes runs */
    IO_PART_SENT,  /* the call is under way */
    IO_PART_ENDED, /* its answer is noted */
    IO_PART_SHORT, /* bytes were missing: waits for the file's size */
};

struct io_part {
    struct capstan_request *request;
    enum io_part_state state;
    uint16_t column;
    struct io_span *span;
    struct proto_runs encoder;
    uint8_t *runs; /* encoded; room is the request's runs_room */
    size_t runs_len;
    uint64_t base; /* to which memory in them is relative */
    struct io_bounce *bounce; /* through which its pieces travel, or NULL */
    struct proto_runs packed_encoder;
    uint8_t *packed_runs; /* as above, with memory as it lies in the bounce */
    size_t packed_len;
    uint64_t packed; /* bytes of the bounce that runs have taken */
    uint8_t *sums;      /* of its fragments; room is the request's nsums_room */
    uint64_t nsums_most; /* it may have, by its runs */
    uint8_t *data;  /* write: room for inline data */
    uint64_t bytes; /* on this column, or more (split_bytes) */
    uint64_t bytes_limit; /* the portion_limit of its first portion */
    uint64_t end;   /* of the farthest run, in the file */
    bool is_repeated; /* its bytes did not fit their sums: once more */
    bool is_resent;   /* read: a second transfer may follow its answer */
    uint64_t digest;  /* then: of its bytes, when they were checked */
    int rc;
    uint64_t moved;
    uint64_t object_size; /* read: at that time */
    bool is_sealed;       /* read: the object, and whole */
    union {
        struct proto_req_read read;
        struct proto_req_write write;
    } req;
    struct rpc_call call;
    struct cli_step *step; /* records its end in a journal; or NULL */
};

enum io_state {
    IO_AHEAD,  /* waits for a block: client/io/blocks.h */
    IO_STRIPE, /* asks the owner to mark the file striped */
    IO_RUN,    /* parts go out and come back */
    IO_SIZE,   /* bytes were missing: asks for record and size */
    IO_WANT,   /* the file is absent: asks its home, or waits for a fetch */
    IO_PULL,   /* and gets its bytes in pieces: client/io/pull.h */
    IO_THAW,   /* a write has met a seal: client/io/thaw.h */
    IO_CODED,  /* the file is coded: client/io/coded_read.h */
    IO_DONE,
};

struct capstan_request {
    struct capstan_session *session;
    struct capstan_request *prev, *next; /* of the session; until IO_DONE */
    struct capstan_file *file;           /* until IO_DONE */
    enum io_state state;
    bool is_write;
    bool is_append; /* its parts go one at a time, with PROTO_FLAG_APPEND */
    bool is_ready;  /* something happened since the last pump */
    bool is_spread; /* bytes may lie on every column */
    uint8_t lease;  /* enum proto_lease */
    struct block *block; /* that it fills; NULL: it is the program's */
    uint64_t began_ns;
    uint64_t wait_ns; /* IO_AHEAD: when it stops waiting */
    int rc;
    uint16_t failed_target; /* whose call gave rc; 0: none did */
    bool is_all_given; /* the cursor is at its end */
    uint64_t guard_ns; /* everything started so far ends before this */
    uint64_t plug;       /* the session's `plugs` if it began in one; else 0 */
    uint64_t turns_seen; /* the session's, at its start or last test */

    struct run *runs; /* a copy, without empty ones; mem is an address */
    size_t nruns;
    uint64_t total;
    struct io_memory memory;
    struct split_map map;

    struct split_cursor cursor;
    struct run portion;       /* the one being given to parts */
    uint64_t portion_limit;   /* at which it was cut */
    uint64_t portion_columns; /* which have not had it */
    uint64_t part_bytes;      /* IO_PART_BYTES, or less on a link that breaks */
    struct reread *rereads;   /* client/io/reread.h */

    struct io_part *parts; /* their runs and data follow them */
    unsigned nparts;
    unsigned nsent;
    size_t runs_room;
    bool is_packed; /* parts take bounces while there are some */
    bool is_staged; /* and wait for one: its own memory is not registered */
    bool is_waiting;      /* for a bounce */
    uint64_t moved_seen;  /* by the session, when it last looked for one */
    size_t nsums_room; /* 0: none are wanted */
    struct io_part *open[LAYOUT_WIDTH_MAX]; /* by column */

    uint64_t moved;
    bool has_resent; /* a part is so: none is collected before all have ended */
    bool is_short; /* the size is needed */
    bool has_eof;  /* and known */
    uint64_t eof;
    struct cli_size *size;   /* IO_SIZE */
    struct cli_call *stripe; /* IO_STRIPE */
    struct cli_want *want;   /* IO_WANT, and from then on */
    struct pull *pull;       /* IO_PULL, and from then on */
    struct cli_thaw *thaw;   /* IO_THAW */
    unsigned thaws;          /* that have ended */
    struct coded_read *coded; /* IO_CODED, and IO_RUN on slices */
    bool is_sealed;          /* read: eof is the record's */
    bool is_absent;          /* a column has said so */
    bool is_refused;         /* write: a column is sealed */
    bool is_nowait;          /* as the session's two, at its start */
    bool is_resident_only;
    char text[CAPSTAN_ERROR_TEXT_MAX];
};

/** Move every request on whose calls brought something. @return how many. */
int cli_requests_pump(struct capstan_session *session);

/** May its messages wait for others: capstan_session_plug()? */
static inline bool io_is_plugged(const struct capstan_request *request)
{
    return request->session->is_plugged &&
           request->plug == request->session->plugs;
}

/** True if its parts are steps: client/session/journal.h. */
static inline bool io_has_steps(const struct capstan_request *request)
{
    return request->is_write && !request->is_append &&
           cli_journal_has_steps(request->session);
}

/** Send what a new request can send. */
void cli_request_begin(struct capstan_request *request);

/** When a request that waits for a block or a mover must go on. */
uint64_t cli_requests_next_timer(const struct capstan_session *session);

/** Move the deadline of every request: the program was elsewhere so long. */
void cli_requests_extend(struct capstan_session *session, uint64_t ns);

/** End and free every request: the session ends. */
void cli_requests_abandon(struct capstan_session *session);

/** Keep the first failure and its text. */
[[gnu::format(printf, 4, 5)]] void
io_request_fail(struct capstan_request *request, int rc, const char *said,
                const char *what, ...);

/** Start the read that fills a block. @return 0, -EFBIG or -ENOMEM. */
int cli_read_block(struct capstan_file *file, const struct capstan_run *runs,
                   size_t nruns, struct block *block,
                   struct capstan_request **request_out);

/** Write one stripe after the other, so that a reader of a growing file never
 *  finds a later byte without the earlier ones. @return as capstan_file_write. */
int cli_write_in_order(struct capstan_file *file, uint64_t offset,
                       const void *memory, size_t length);

/** Return the bytes that a request has moved, once it has succeeded. */
uint64_t io_request_bytes(const struct capstan_request *request);

/** End a request now, as if its time were over. */
void cli_request_stop(struct capstan_request *request);

/** Before its first part: memory for parts. @return 0 or -ENOMEM. */
int io_request_allocate(struct capstan_request *request);

/** Free the parts, none of which is under way, and go back to the first run. */
void io_request_unplan(struct capstan_request *request);

/** The same, and make parts for other columns. @return 0 or -ENOMEM. */
int io_request_replan(struct capstan_request *request, uint32_t stripe_size,
                      unsigned columns);

/** How a request that has its parts begins. */
enum io_state io_first_state(const struct capstan_request *request);

/** How many columns, from the first on, the request's bytes reach. */
unsigned io_columns_needed(const struct capstan_request *request);

/** Make a free part an open, empty one for a column. @return false: it needs a
 *  bounce, and there is none. */
bool io_part_open(struct io_part *part, uint16_t column);

/** Its answer was dealt with, or comes no more: no server reaches its bounce. */
void io_part_let_go(struct io_part *part);

/** Its answer is not waited for any more: what comes late reaches nothing. */
void io_part_stop(struct io_part *part);

/** Send an ended read again if a second transfer has changed its bytes. Call it
 *  when the request's registrations are gone. */
void io_part_recheck(struct io_part *part);

/** Add a run. @return false: this part is full; an empty one is not. */
bool io_part_append(struct io_part *part, const struct run *run);

/** Send an open part. @return 0 or why its memory could not be registered. */
int io_part_send(struct io_part *part);

/** An ended read: did bytes of its runs lie beyond the object's end? */
bool io_part_is_short(const struct io_part *part);

/** Zero what was missing and lies below the end of the file. */
void io_part_fill(const struct io_part *part, uint64_t eof);

/** True if an answered read lacks bytes below `eof`. */
bool io_part_has_gap(const struct io_part *part, uint64_t eof);

/** The first byte of a part, for texts. */
uint64_t io_part_offset(const struct io_part *part);

#endif
