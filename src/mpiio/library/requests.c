/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Implements requests as MPI's generalized requests. The functions that wait
 * and test for them pass through here, for two reasons.
 *
 * Progress: where the MPI has no hook (progress.c), each test moves all transfers
 * on, and a wait is a loop of tests while any is under way.
 *
 * Errors: MPI would give that of a generalized request to a communicator's handler,
 * which ends the job. So within these functions a request that failed reports
 * success, and notes its code; afterwards the code goes to the file's handler and
 * to the caller. A status carries it in its source and tag, which mean nothing for I/O.
 *
 * Possible failure modes are: no memory for a request; one that is completed by a
 * function that we do not know: its error takes MPI's way.
 */
#include "library.h"

#include "base/mem.h"

#include <limits.h>

#define SOURCE_FAILED INT_MIN /* the tag is an error code */

struct request {
    unsigned refs; /* the MPI's and the transfer's; atomic */
    MPI_Request mpi;
    struct handle *file;
    unsigned serial; /* of the file: it may be closed before the wait */
    uint64_t bytes;
    int code;
    struct face_failure *failure; /* or NULL */
    bool is_queried;
    bool is_reported; /* a wait or test has queried and freed it */
};

/* A call that completes requests. */
struct completion {
    struct completion *outer; /* steps of transfers make such calls too */
    struct request failed;    /* the first one; code 0: none */
};

static thread_local struct completion *current;

static int query(void *state, MPI_Status *status)
{
    struct request *request = state;

    request->is_queried = true;
    PMPI_Status_set_elements_x(status, MPI_BYTE, (MPI_Count)request->bytes);
    PMPI_Status_set_cancelled(status, 0);
    status->MPI_SOURCE = status->MPI_TAG = MPI_UNDEFINED;
    if (request->code == MPI_SUCCESS || current == NULL)
        return request->code;
    status->MPI_SOURCE = SOURCE_FAILED;
    status->MPI_TAG = request->code;
    if (current->failed.code == MPI_SUCCESS)
        current->failed = *request;
    return MPI_SUCCESS;
}

static void put(struct request *request)
{
    if (__atomic_sub_fetch(&request->refs, 1, __ATOMIC_ACQ_REL) > 0)
        return;
    face_failure_end(request->failure, request->is_reported);
    free(request);
}

/* Drop the MPI's reference. Outside a wait or test, MPI_Request_free does this. */
static int release(void *state)
{
    struct request *request = state;

    request->is_reported = request->is_queried && current != NULL;
    put(request);
    return MPI_SUCCESS;
}

/* Ignore a cancellation: the request completes as usual. */
static int cancel(void *state, int is_complete)
{
    return MPI_SUCCESS;
}

void *request_create(MPI_File fh, MPI_Request *request_out)
{
    struct request *request = mem_calloc(1, sizeof(*request));

    if (request == NULL || PMPI_Grequest_start(query, release, cancel, request,
                                               &request->mpi) != MPI_SUCCESS) {
        free(request);
        return NULL;
    }
    request->refs = 2;
    request->file = handle_of(fh);
    request->serial = request->file->serial;
    *request_out = request->mpi;
    return request;
}

void request_complete(void *state, uint64_t bytes, int code,
                      struct face_failure *failure)
{
    struct request *request = state;

    request->failure = failure;
    request->bytes = bytes;
    request->code = code;
    PMPI_Grequest_complete(request->mpi);
    put(request);
}

static void begin(struct completion *completion)
{
    if (progress_needs_polls())
        face_progress();
    completion->outer = current;
    completion->failed.code = MPI_SUCCESS;
    current = completion;
}

/*
 * End a wait or test, and raise a failed request's error on its file.
 * @param code  the MPI's.
 */
static int end(const struct completion *completion, int code)
{
    const struct request *failed = &completion->failed;

    current = completion->outer;
    if (failed->code == MPI_SUCCESS)
        return code;
    if (failed->file->serial == failed->serial)
        return handle_raise((MPI_File)failed->file, failed->code);
    return failed->code;
}

/* As end(), for a call that has completed *count requests if it succeeded. */
static int end_many(struct completion *completion, int code, const int *count,
                    MPI_Status *statuses)
{
    if (completion->failed.code == MPI_SUCCESS || *count <= 0) {
        current = completion->outer;
        return code;
    }
    for (int i = 0; statuses != MPI_STATUSES_IGNORE && i < *count; i++)
        if (statuses[i].MPI_SOURCE == SOURCE_FAILED)
            statuses[i].MPI_ERROR = statuses[i].MPI_TAG;
        else if (code == MPI_SUCCESS)
            statuses[i].MPI_ERROR = MPI_SUCCESS;
    end(completion, code);
    return MPI_ERR_IN_STATUS;
}

int library_Test(NEXT(Test), MPI_Request *request, int *flag,
                 MPI_Status *status)
{
    struct completion completion;

    begin(&completion);
    return end(&completion, next(request, flag, status));
}

int library_Testall(NEXT(Testall), int count, MPI_Request *requests, int *flag,
                    MPI_Status *statuses)
{
    struct completion completion;
    int code;

    begin(&completion);
    code = next(count, requests, flag, statuses);
    if (code == MPI_SUCCESS && !*flag)
        count = 0; /* MPICH has asked those that are over all the same */
    return end_many(&completion, code, &count, statuses);
}

int library_Testany(NEXT(Testany), int count, MPI_Request *requests, int *index,
                    int *flag, MPI_Status *status)
{
    struct completion completion;

    begin(&completion);
    return end(&completion, next(count, requests, index, flag, status));
}

int library_Testsome(NEXT(Testsome), int count, MPI_Request *requests,
                     int *nover, int *indices, MPI_Status *statuses)
{
    struct completion completion;

    begin(&completion);
    return end_many(&completion,
                    next(count, requests, nover, indices, statuses), nover,
                    statuses);
}

int library_Request_get_status(NEXT(Request_get_status), MPI_Request request,
                               int *flag, MPI_Status *status)
{
    struct completion completion;

    begin(&completion);
    return end(&completion, next(request, flag, status));
}

int library_Request_get_status_all(NEXT(Testall), int count,
                                   MPI_Request *requests, int *flag,
                                   MPI_Status *statuses)
{
    if (next == NULL)
        return MPI_ERR_UNSUPPORTED_OPERATION;
    return library_Testall(next, count, requests, flag, statuses);
}

int library_Request_get_status_any(NEXT(Testany), int count,
                                   MPI_Request *requests, int *index, int *flag,
                                   MPI_Status *status)
{
    if (next == NULL)
        return MPI_ERR_UNSUPPORTED_OPERATION;
    return library_Testany(next, count, requests, index, flag, status);
}

int library_Request_get_status_some(NEXT(Testsome), int count,
                                    MPI_Request *requests, int *nover,
                                    int *indices, MPI_Status *statuses)
{
    if (next == NULL)
        return MPI_ERR_UNSUPPORTED_OPERATION;
    return library_Testsome(next, count, requests, nover, indices, statuses);
}

int library_Iprobe(NEXT(Iprobe), int source, int tag, MPI_Comm comm, int *flag,
                   MPI_Status *status)
{
    if (progress_needs_polls())
        face_progress();
    return next(source, tag, comm, flag, status);
}

/* True if a test's result ends the wait; otherwise idle once. */
static bool is_over(int code, const int *flag)
{
    if (code == MPI_SUCCESS && *flag == 0)
        progress_idle();
    return code != MPI_SUCCESS || *flag != 0;
}

int library_Wait(NEXT(Wait), MPI_Request *request, MPI_Status *status)
{
    struct completion completion;
    int code, flag;

    while (progress_needs_polls())
        if (is_over(code = PMPI_Test(request, &flag, status), &flag))
            return code;
    begin(&completion);
    return end(&completion, next(request, status));
}

/* Wait for all requests by MPI_Waitsome, for MPI_Testall of MPICH 4.0 aborts if
 * it gets one of ROMIO's. `some` and `indices` have room for `count`. */
static int wait_all_by_some(int count, MPI_Request *requests,
                            MPI_Status *statuses, MPI_Status *some,
                            int *indices)
{
    MPI_Request none = MPI_REQUEST_NULL;
    int result = MPI_SUCCESS, nover;

    PMPI_Wait(&none, some); /* the status of requests that are not active */
    for (int i = 0; statuses != MPI_STATUSES_IGNORE && i < count; i++) {
        statuses[i] = *some;
        statuses[i].MPI_ERROR = MPI_SUCCESS;
    }
    for (;;) {
        int code = PMPI_Waitsome(count, requests, &nover, indices, some), class;

        if (code != MPI_SUCCESS) {
            PMPI_Error_class(code, &class);
            if (class != MPI_ERR_IN_STATUS)
                return code;
            result = code;
        }
        if (nover == MPI_UNDEFINED)
            return result;
        for (int i = 0; statuses != MPI_STATUSES_IGNORE && i < nover; i++) {
            if (code == MPI_SUCCESS)
                some[i].MPI_ERROR = MPI_SUCCESS;
            statuses[indices[i]] = some[i];
        }
    }
}

int library_Waitall(NEXT(Waitall), int count, MPI_Request *requests,
                    MPI_Status *statuses)
{
    struct completion completion;

    if (count > 0 && progress_needs_polls()) {
        MPI_Status *some =
            mem_calloc((size_t)count, sizeof(*some) + sizeof(int));
        int code;

        if (some == NULL)
            return MPI_ERR_NO_MEM;
        code = wait_all_by_some(count, requests, statuses, some,
                                (int *)(some + count));
        free(some);
        return code;
    }
    begin(&completion);
    return end_many(&completion, next(count, requests, statuses), &count,
                    statuses);
}

int library_Waitany(NEXT(Waitany), int count, MPI_Request *requests, int *index,
                    MPI_Status *status)
{
    struct completion completion;
    int code, flag;

    while (progress_needs_polls())
        if (is_over(code = PMPI_Testany(count, requests, index, &flag, status),
                    &flag))
            return code;
    begin(&completion);
    return end(&completion, next(count, requests, index, status));
}

int library_Waitsome(NEXT(Waitsome), int count, MPI_Request *requests,
                     int *nover, int *indices, MPI_Status *statuses)
{
    struct completion completion;
    int code;

    while (progress_needs_polls())
        if (is_over(
                code = PMPI_Testsome(count, requests, nover, indices, statuses),
                nover))
            return code;
    begin(&completion);
    return end_many(&completion,
                    next(count, requests, nover, indices, statuses), nover,
                    statuses);
}
