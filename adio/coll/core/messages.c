/* SPDX-License-Identifier: BSD-3-Clause */
#include "adio/coll/core/messages.h"

#include "adio/common/world.h"
#include "base/log.h"

#include <stdlib.h>

#define TAG_FIRST COLL_TAG_PASS /* lower ones are for direct calls of MPI */

void coll_must(int code)
{
    char text[MPI_MAX_ERROR_STRING] = "";
    int length;

    if (code == MPI_SUCCESS)
        return;
    PMPI_Error_string(code, text, &length);
    log_error("collective: a message between ranks has failed: %s", text);
    if (adio_has_world())
        PMPI_Abort(MPI_COMM_WORLD, 1);
    abort();
}

bool coll_test(MPI_Request *request)
{
    int flag = 0, class = MPI_SUCCESS;
    int code = PMPI_Test(request, &flag, MPI_STATUS_IGNORE);

    if (code != MPI_SUCCESS)
        PMPI_Error_class(code, &class);
    if (class != MPI_ERR_TRUNCATE)
        coll_must(code);
    return flag;
}

int coll_tag_max(MPI_Comm comm)
{
    int *value, is_there;

    PMPI_Comm_get_attr(adio_has_world() ? MPI_COMM_WORLD : comm, MPI_TAG_UB,
                       &value, &is_there);
    return ((is_there ? *value : 32767) - TAG_FIRST - 1) /
           2; /* MPI-3.1, 8.1.2 */
}

static int tag_of(const struct coll_context *context, int tag)
{
    return TAG_FIRST + 2 * tag + (context->led != NULL);
}

static int rank_of(const struct coll_context *context, int rank)
{
    if (context->led == NULL || rank == MPI_ANY_SOURCE)
        return rank;
    return context->led->nodes[rank].candidates[0];
}

void coll_isend(const void *data, int count, MPI_Datatype type, int to, int tag,
                const struct coll_context *context, MPI_Request *request_out)
{
    coll_must(PMPI_Isend(data, count, type, rank_of(context, to),
                         tag_of(context, tag), context->comm, request_out));
}

void coll_issend(const void *data, int count, MPI_Datatype type, int to,
                 int tag, const struct coll_context *context,
                 MPI_Request *request_out)
{
    coll_must(PMPI_Issend(data, count, type, rank_of(context, to),
                          tag_of(context, tag), context->comm, request_out));
}

void coll_irecv(void *data, int count, MPI_Datatype type, int from, int tag,
                const struct coll_context *context, MPI_Request *request_out)
{
    coll_must(PMPI_Irecv(data, count, type, rank_of(context, from),
                         tag_of(context, tag), context->comm, request_out));
}

bool coll_improbe(int from, int tag, const struct coll_context *context,
                  MPI_Message *message_out, MPI_Status *status_out)
{
    int flag, node = 0;

    coll_must(PMPI_Improbe(rank_of(context, from), tag_of(context, tag),
                           context->comm, &flag, message_out, status_out));
    if (!flag || context->led == NULL)
        return flag;
    while (rank_of(context, node) != status_out->MPI_SOURCE)
        node++;
    status_out->MPI_SOURCE = node;
    return true;
}
