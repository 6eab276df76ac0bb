/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads an erasure-coded file from its slices, decoding those that fail: the
 * state IO_CODED of a request (client/io/io.h).
 *
 * Units    bytes, nanoseconds.
 * Threads  the session's owner.
 * Failure  the request's, with its text: -EIO if too few slices are left.
 */
#ifndef CAPSTAN_CLIENT_CODED_READ_H
#define CAPSTAN_CLIENT_CODED_READ_H

#include "client/io/coded_file.h"
#include "client/io/coded_gather.h"

struct coded_read {
    struct ec_layout
        layout; /* the record that its parts or its attempt go by */
    struct capstan_piece *pieces;  /* NULL until it reads by gathers */
    size_t npieces;                /* that have not come yet */
    struct capstan_gather *gather; /* under way, or NULL */
    struct coded_attempt attempt;
    bool has_sent_parts;
    unsigned rounds;      /* of asking the home, since the last progress */
    uint64_t awaited_ask; /* by coded_file.asks; 0: none */
    uint64_t moved_ns;    /* the last progress */
    uint64_t retry_ns; /* when failed slices get another try, while it waits */
    uint64_t pause_ns; /* the end of a pause; UINT64_MAX: none */
};

/**
 * Advance a request; call it again by request->coded->pause_ns.
 * @return its next state. For IO_DONE the caller ends it.
 */
enum io_state coded_read_step(struct capstan_request *request);

/** Address a part, which is ready to be sent, to its data slice. */
void coded_read_address(struct io_part *part);

/** True if the answer to a part comes from a whole, sealed slice. */
bool coded_read_is_whole(const struct io_part *part);

/** Stop what is under way, and free request->coded. */
void coded_read_end(struct capstan_request *request);

#endif
