/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The programs of benchmarks/sample_rate. Ranks print the samples a second of
 * all.
 *
 *   serve MIB                                the floor's server, with so much memory
 *   floor SECONDS BATCH SIZE MIB ADDRESS...  ask those servers for random samples
 *   loader SECONDS BATCH DATASET             the loader; 0 seconds: one epoch
 *   iread SECONDS BATCH SIZE FILE...         MPI_File_iread_at, two batches ahead
 *
 * BATCH is a rank's. The floor has what any storage over TCP needs: a request
 * to each server for a batch, two batches ahead, one copy at each end, and a
 * CRC32C of each sample.
 *
 * Possible failures end the program with a message and status 1.
 */
#include "base/crc32c.h"

#include <capstan/loader.h>

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

#define PORT 24900
#define BATCH_MAX 1024 /* as IOV_MAX */
#define SOURCES_MAX 16 /* servers of the floor, or files */
#define AHEAD 2        /* batches */
#define WARM_STEPS 4

struct request {
    uint32_t count, size;
    uint64_t offsets[BATCH_MAX];
};

#define REQUEST_HEAD offsetof(struct request, offsets)

/* What the ranks are to do. */
struct workload {
    double seconds;
    int batch;
    int nwords;
    char **words; /* behind BATCH */
};

static void need(bool holds, const char *what)
{
    if (holds)
        return;
    fprintf(stderr, "sample_rate_io: %s (last error: %m)\n", what);
    exit(1);
}

static bool receive(int socket, void *into, size_t size)
{
    return size == 0 || recv(socket, into, size, MSG_WAITALL) == (ssize_t)size;
}

static void send_at_once(int socket)
{
    int on = 1;

    setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
}

static void serve_client(int client, char *bytes, size_t size)
{
    static struct iovec pieces[BATCH_MAX];
    static struct request request;
    volatile char touched;

    for (size_t at = 0; at < size;
         at += 4096) /* a child inherits no page tables */
        touched = bytes[at];
    (void)touched;
    send_at_once(client);
    while (receive(client, &request, REQUEST_HEAD) &&
           request.count <= BATCH_MAX &&
           receive(client, request.offsets, request.count * sizeof(uint64_t))) {
        for (uint32_t i = 0; i < request.count; i++)
            pieces[i] = (struct iovec){bytes + request.offsets[i] %
                                                   (size - request.size + 1),
                                       request.size};
        if (writev(client, pieces, (int)request.count) < 0)
            return;
    }
}

/* A process for each client. Shared memory has the pages of a file in tmpfs. */
static int serve(size_t size)
{
    struct sockaddr_in any = {.sin_family = AF_INET, .sin_port = htons(PORT)};
    int listener = socket(AF_INET, SOCK_STREAM, 0), client;
    char *bytes = mmap(NULL, size, PROT_READ | PROT_WRITE,
                       MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    need(bytes != MAP_FAILED, "no memory to serve");
    memset(bytes, 'x', size);
    need(bind(listener, (struct sockaddr *)&any, sizeof(any)) == 0 &&
             listen(listener, 64) == 0,
         "cannot listen");
    signal(SIGCHLD, SIG_IGN);
    puts("ready");
    fflush(stdout);
    while ((client = accept(listener, NULL, NULL)) >= 0 && fork() != 0)
        close(client);
    need(client >= 0, "cannot accept");
    serve_client(client, bytes, size);
    return 0;
}

static int connect_to(const char *address)
{
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(PORT)};
    int server = socket(AF_INET, SOCK_STREAM, 0);

    need(inet_pton(AF_INET, address, &to.sin_addr) == 1 &&
             connect(server, (struct sockaddr *)&to, sizeof(to)) == 0,
         address);
    send_at_once(server);
    return server;
}

static void ask(int server, struct request *request, long samples)
{
    for (uint32_t i = 0; i < request->count; i++)
        request->offsets[i] = (uint64_t)(random() % samples) * request->size;
    need(write(server, request,
               REQUEST_HEAD + request->count * sizeof(uint64_t)) > 0,
         "cannot ask the floor's server");
}

static volatile uint32_t sums; /* so that they are computed */

static void take(int server, const struct request *request, char *into)
{
    need(receive(server, into, (size_t)request->count * request->size),
         "the floor's server has gone");
    for (uint32_t i = 0; i < request->count; i++)
        sums += crc32c(0, into + (size_t)i * request->size, request->size);
}

static double floor_rate(const struct workload *job)
{
    static struct request request;
    int nservers = job->nwords - 2, servers[SOURCES_MAX];
    long size = atol(job->words[0]),
         samples = (atol(job->words[1]) << 20) / size;
    long share = (job->batch + nservers - 1) / nservers, step = -AHEAD;
    char *buffer = malloc((size_t)(nservers * share * size));
    double start = 0;

    need(buffer != NULL, "no memory for a batch");
    request =
        (struct request){.count = (uint32_t)share, .size = (uint32_t)size};
    for (int i = 0; i < nservers; i++)
        servers[i] = connect_to(job->words[2 + i]);
    for (; step <= WARM_STEPS + 1 || MPI_Wtime() - start < job->seconds;
         step++) {
        for (int i = 0; i < nservers; i++)
            ask(servers[i], &request, samples);
        for (int i = 0; i < nservers && step >= 0; i++)
            take(servers[i], &request, buffer + i * share * size);
        if (step == WARM_STEPS) {
            MPI_Barrier(MPI_COMM_WORLD);
            start = MPI_Wtime();
        }
    }
    free(buffer);
    return (double)((step - 1 - WARM_STEPS) * share * nservers) /
           (MPI_Wtime() - start);
}

/* @return the seconds that the slowest rank has taken. */
static double time_steps(struct capstan_loader *loader, uint64_t steps)
{
    double took = -MPI_Wtime();
    struct capstan_batch batch;

    for (uint64_t step = 0; step < steps; step++)
        need(capstan_loader_next(loader, &batch) == 0,
             capstan_loader_error(loader));
    took += MPI_Wtime();
    MPI_Allreduce(MPI_IN_PLACE, &took, 1, MPI_DOUBLE, MPI_MAX, MPI_COMM_WORLD);
    return took;
}

/* All ranks must take as many steps: twice as many, until that is long enough.
 */
static double loader_rate(const struct workload *job)
{
    struct capstan_loader_options options = CAPSTAN_LOADER_OPTIONS_INIT;
    struct capstan_loader *loader = NULL;
    uint64_t steps;
    double took;
    int ranks, rc;

    MPI_Comm_size(MPI_COMM_WORLD, &ranks);
    options.batch = (uint64_t)job->batch * (uint64_t)ranks;
    options.tail = CAPSTAN_TAIL_DROP; /* the rate counts whole batches */
    rc = capstan_loader_open(MPI_COMM_WORLD, job->words[0], &options, &loader);
    need(rc == 0, capstan_loader_error(loader));
    steps = job->seconds > 0 ? 2 * WARM_STEPS : capstan_loader_steps(loader);
    if (job->seconds > 0)
        time_steps(loader, steps); /* they connect, and open the files */
    while ((took = time_steps(loader, steps)) < job->seconds / 2)
        steps *= 2;
    capstan_loader_close(&loader);
    return (double)steps * job->batch / took;
}

/* As many reads are under way as the floor has, and as many warm it up. */
static double iread_rate(const struct workload *job)
{
    static MPI_Request requests[(AHEAD + 1) * BATCH_MAX];
    int window = (AHEAD + 1) * job->batch;
    int size = atoi(job->words[0]), nfiles = job->nwords - 1;
    char *buffer = malloc((size_t)window * (size_t)size);
    MPI_File files[SOURCES_MAX];
    MPI_Offset bytes = 0;
    double start = 0, took = 0;
    long reads = 0;

    need(buffer != NULL, "no memory for a batch");
    MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
    for (int i = 0; i < nfiles; i++) {
        MPI_File_open(MPI_COMM_WORLD, job->words[1 + i], MPI_MODE_RDONLY,
                      MPI_INFO_NULL, &files[i]);
        MPI_File_get_size(files[i], &bytes); /* all are alike */
    }
    for (int i = 0; i < window; i++)
        requests[i] = MPI_REQUEST_NULL;
    for (long step = 0; reads < window || took < job->seconds; step++) {
        long i = step % window;

        MPI_Wait(&requests[i], MPI_STATUS_IGNORE);
        MPI_File_iread_at(files[random() % nfiles],
                          random() % (bytes / size) * size, buffer + i * size,
                          size, MPI_BYTE, &requests[i]);
        if ((reads = step - window - WARM_STEPS * job->batch) == 0) {
            MPI_Barrier(MPI_COMM_WORLD);
            start = MPI_Wtime();
        }
        took = MPI_Wtime() - start;
    }
    MPI_Waitall(window, requests, MPI_STATUSES_IGNORE);
    for (int i = 0; i < nfiles; i++)
        MPI_File_close(&files[i]);
    free(buffer);
    return (double)reads / took;
}

int main(int count, char **words)
{
    struct workload job = {.nwords = count - 4};
    bool is_loader = count == 5 && strcmp(words[1], "loader") == 0;
    bool is_floor = count > 6 && strcmp(words[1], "floor") == 0;
    bool is_iread = count > 5 && strcmp(words[1], "iread") == 0;
    int rank, level;
    double rate;

    if (count == 3 && strcmp(words[1], "serve") == 0)
        return serve((size_t)atol(words[2]) << 20);
    need((is_loader || is_floor || is_iread) && job.nwords <= SOURCES_MAX,
         "benchmarks/sample_rate runs this program");
    job.seconds = atof(words[2]);
    job.batch = atoi(words[3]);
    job.words = words + 4;
    need(job.batch > 0 && job.batch <= BATCH_MAX,
         "a batch has 1 to 1024 samples");
    MPI_Init_thread(NULL, NULL,
                    is_loader ? MPI_THREAD_MULTIPLE : MPI_THREAD_SINGLE,
                    &level);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    srandom((unsigned)rank + 1);
    rate = is_loader  ? loader_rate(&job)
           : is_floor ? floor_rate(&job)
                      : iread_rate(&job);
    MPI_Allreduce(MPI_IN_PLACE, &rate, 1, MPI_DOUBLE, MPI_SUM, MPI_COMM_WORLD);
    if (rank == 0)
        printf("%.2f\n", rate);
    return MPI_Finalize();
}
