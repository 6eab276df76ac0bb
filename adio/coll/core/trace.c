/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Events are fixed-size records, so that they travel as they are: at the end
 * rank 0 asks one rank after the other and prints, so that no rank holds more
 * than two ranks' events.
 *
 * The file is an array of JSON objects. One that exists is added to: a program
 * may open many files.
 *
 * Possible failure modes: the file cannot be written, or holds something else
 * than an array; told by log_warn().
 */
#include "adio/coll/core/trace.h"

#include "base/clock.h"
#include "base/env.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/utf8.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define TAG_TRACE 1

struct event {
    uint64_t since;
    uint64_t until;
    uint64_t number;
    uint32_t track;
    uint32_t name;
};

struct coll_trace {
    struct event *events;
    size_t n;
    size_t room;
    uint64_t ndropped;
};

static const char *const words[] = {
#define X(name, word) word,
    TRACE_NAMES(X)
#undef X
};

struct coll_trace *coll_trace_create(void)
{
    return mem_calloc(1, sizeof(struct coll_trace));
}

uint64_t coll_trace_now(const struct coll_trace *trace)
{
    return trace == NULL ? 0 : clock_wall(clock_real());
}

void coll_trace_span(struct coll_trace *trace, int track, enum trace_name name,
                     uint64_t number, uint64_t since)
{
    if (trace == NULL)
        return;
    if (trace->n == TRACE_EVENTS_MAX ||
        mem_reserve(&trace->events, &trace->room, trace->n + 1,
                    sizeof(*trace->events)) != 0) {
        trace->ndropped++;
        return;
    }
    trace->events[trace->n++] = (struct event){
        .since = since,
        .until = coll_trace_now(trace),
        .number = number,
        .track = (uint32_t)track,
        .name = name,
    };
}

/* The last byte before *at_inout that is not white space; *at_inout becomes its
 * offset. @return EOF: there is none. */
static int last_byte(FILE *file, off_t *at_inout)
{
    while (*at_inout > 0) {
        int byte = fseeko(file, --*at_inout, SEEK_SET) == 0 ? fgetc(file) : EOF;

        if (byte != ' ' && byte != '\t' && byte != '\r' && byte != '\n')
            return byte;
    }
    return EOF;
}

/* Remove the end of the array, or begin one in a blank file.
 * @return 0, or -1 and errno; EINVAL: the file holds something else. */
static int resume_array(FILE *file, off_t size)
{
    int last = last_byte(file, &size);
    int before = last_byte(file, &size);

    errno = EINVAL;
    if (last != EOF && (last != ']' || (before != '}' && before != '[')))
        return -1;
    size += last != EOF;
    if (ftruncate(fileno(file), size) != 0 || fseeko(file, size, SEEK_SET) != 0)
        return -1;
    fputs(last == EOF ? "[" : before == '}' ? "," : "", file);
    return 0;
}

/* Behind the last object of the array, which is begun when it is not there. */
static FILE *open_array(const char *path)
{
    static bool is_told;
    struct stat info;
    bool is_new = stat(path, &info) != 0 || !S_ISREG(info.st_mode);
    FILE *file = fopen(path, is_new ? "we" : "r+e");

    if (file != NULL &&
        (is_new ? fputc('[', file) != EOF
                : resume_array(file, info.st_size) == 0))
        return file;
    if (!is_told && env_is_speaker())
        log_warn("CAPSTAN_TRACE=%s: %s", path,
                 errno == EINVAL ? "it is no complete trace and stays as it "
                                   "is: remove it, or name another file"
                                 : strerror(errno));
    is_told = true;
    if (file != NULL)
        fclose(file);
    return NULL;
}

static void print_names(FILE *file, int rank, const char *display,
                        uint64_t start)
{
    fprintf(file,
            "\n{\"ph\":\"M\",\"pid\":%d,\"name\":\"process_name\","
            "\"args\":{\"name\":\"rank %d\"}}",
            rank, rank);
    if (rank == 0 && start > 0) {
        fprintf(file,
                ",\n{\"ph\":\"i\",\"pid\":0,\"tid\":0,\"ts\":%" PRIu64 ","
                "\"s\":\"g\",\"name\":\"open ",
                start / 1000);
        utf8_print_json(file, display);
        fprintf(file, "\"}");
    }
}

static void print_track(FILE *file, int rank, uint32_t track)
{
    fprintf(file,
            ",\n{\"ph\":\"M\",\"pid\":%d,\"tid\":%" PRIu32 ","
            "\"name\":\"thread_name\",\"args\":{\"name\":\"",
            rank, track);
    if (track == TRACE_TRACK_PHASE)
        fprintf(file, "phase");
    else
        fprintf(file, "%s, buffer %" PRIu32,
                track < TRACE_TRACK_RANKS ? "storage" : "ranks",
                (track - TRACE_TRACK_STORAGE) % TRACE_BUFFERS);
    fprintf(file, "\"}}");
}

static void print_event(FILE *file, int rank, const struct event *event)
{
    bool is_numbered = event->track != TRACE_TRACK_PHASE;

    fprintf(file,
            ",\n{\"ph\":\"X\",\"pid\":%d,\"tid\":%" PRIu32 ",\"name\":\"%s",
            rank, event->track, words[event->name]);
    if (is_numbered)
        fprintf(file, " %" PRIu64, event->number);
    fprintf(file,
            "\",\"ts\":%" PRIu64 ".%03" PRIu64 ",\"dur\":%" PRIu64 ".%03" PRIu64
            "}",
            event->since / 1000, event->since % 1000,
            (event->until - event->since) / 1000,
            (event->until - event->since) % 1000);
}

static void print_rank(FILE *file, int rank, const char *display,
                       const struct event *events, size_t n)
{
    bool is_named[TRACE_TRACKS] = {false};

    if (file == NULL)
        return;
    if (rank > 0)
        fprintf(file, ",");
    print_names(file, rank, display, n > 0 ? events[0].since : 0);
    for (size_t i = 0; i < n; i++) {
        if (!is_named[events[i].track])
            print_track(file, rank, events[i].track);
        is_named[events[i].track] = true;
        print_event(file, rank, &events[i]);
    }
}

/* Rank 0: take a rank's events and print them. */
static void take_from(FILE *file, int rank, MPI_Comm comm, const char *display)
{
    struct event *events;
    MPI_Message message;
    MPI_Status status;
    int bytes;

    PMPI_Send(NULL, 0, MPI_BYTE, rank, TAG_TRACE, comm);
    PMPI_Mprobe(rank, TAG_TRACE, comm, &message, &status);
    PMPI_Get_count(&status, MPI_BYTE, &bytes);
    events = mem_calloc((size_t)bytes + 1, 1);
    if (events == NULL) {
        log_warn("trace: no memory for rank %d", rank);
        bytes = 0;
    }
    PMPI_Mrecv(events, bytes, MPI_BYTE, &message, &status);
    print_rank(file, rank, display, events, (size_t)bytes / sizeof(*events));
    free(events);
}

static void give(const struct coll_trace *trace, MPI_Comm comm)
{
    PMPI_Recv(NULL, 0, MPI_BYTE, 0, TAG_TRACE, comm, MPI_STATUS_IGNORE);
    if (trace == NULL)
        PMPI_Send(NULL, 0, MPI_BYTE, 0, TAG_TRACE, comm);
    else
        PMPI_Send(trace->events, (int)(trace->n * sizeof(*trace->events)),
                  MPI_BYTE, 0, TAG_TRACE, comm);
}

static void write_all(const struct coll_trace *trace, MPI_Comm comm,
                      const char *display)
{
    const char *path = env_text(ENV_TRACE);
    FILE *file = path != NULL ? open_array(path) : NULL;
    int size;

    PMPI_Comm_size(comm, &size);
    print_rank(file, 0, display, trace != NULL ? trace->events : NULL,
               trace != NULL ? trace->n : 0);
    for (int rank = 1; rank < size; rank++)
        take_from(file, rank, comm, display);
    if (file == NULL)
        return;
    fprintf(file, "\n]\n");
    if (fclose(file) != 0)
        log_warn("trace %s: %m", path);
}

void coll_trace_finish(struct coll_trace **trace_p, MPI_Comm comm,
                       const char *display)
{
    struct coll_trace *trace = *trace_p;
    int rank;

    *trace_p = NULL;
    PMPI_Comm_rank(comm, &rank);
    if (rank == 0)
        write_all(trace, comm, display);
    else
        give(trace, comm);
    if (trace == NULL)
        return;
    if (trace->ndropped > 0)
        log_warn("trace: %" PRIu64 " events of rank %d dropped",
                 trace->ndropped, rank);
    free(trace->events);
    free(trace);
}
