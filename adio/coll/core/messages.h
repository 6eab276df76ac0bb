/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The engine's messages. They share the file's only communicator with the
 * collectives that the program's calls make. Steps have no order among those, so
 * the engine makes no collective of MPI there. The leaders' context uses the same
 * communicator, with tags and numbers of ranks of its own.
 *
 * Units    ranks and tags of the context.
 * Threads  as coll.h.
 * Failure  an error of MPI aborts the job: other ranks would wait for ever.
 */
#ifndef CAPSTAN_ADIO_COLL_MESSAGES_H
#define CAPSTAN_ADIO_COLL_MESSAGES_H

#include "adio/coll/core/context.h"

/** Abort the job unless a call of MPI has succeeded. */
void coll_must(int code);

/** Test a request. A receive may be truncated, for want of memory. */
bool coll_test(MPI_Request *request);

/** Return the highest tag that a context may use. */
int coll_tag_max(MPI_Comm comm);

/** As MPI_Isend, MPI_Issend and MPI_Irecv. */
void coll_isend(const void *data, int count, MPI_Datatype type, int to, int tag,
                const struct coll_context *context, MPI_Request *request_out);
void coll_issend(const void *data, int count, MPI_Datatype type, int to,
                 int tag, const struct coll_context *context,
                 MPI_Request *request_out);
void coll_irecv(void *data, int count, MPI_Datatype type, int from, int tag,
                const struct coll_context *context, MPI_Request *request_out);

/** As MPI_Improbe. @return true if there is a message. */
bool coll_improbe(int from, int tag, const struct coll_context *context,
                  MPI_Message *message_out, MPI_Status *status_out);

#endif
