/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What do stopped clients cost another client?
 *
 *     stalled_load DIRECTORY CLIENTS read|write COMMAND
 *
 * Each client is a process that starts REQUESTS transfers of a file in DIRECTORY,
 * and stops itself. This process times small reads and stats before they come,
 * while they come, and after COMMAND, which runs when all have stopped. Then it
 * continues them, a few at a time, and each checks its transfers. One line of JSON
 * has the figures.
 *
 * Possible failures: any call that fails, and any wrong byte, is printed and gives
 * status 1. The clients die with this process.
 */
#include <capstan/file.h>
#include <capstan/namespace.h>

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define REQUESTS 128u
#define REQUEST_BYTES (256u << 10)
#define FILE_BYTES ((size_t)REQUESTS * REQUEST_BYTES)
#define SMALL_BYTES 4096u
#define SAMPLES 2001
#define AT_ONCE 8 /* clients that start, or go on, together */

static char path[4096];
static unsigned char *content;
static struct capstan_session *session;
static struct capstan_file *file;
static double slowest_s;

static void need(bool holds, const char *what)
{
    if (holds)
        return;
    fprintf(stderr, "stalled_load: %s: %s\n", what,
            session != NULL ? capstan_session_error(session) : "");
    _exit(1);
}

static double now_s(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void open_file(unsigned flags)
{
    session = NULL;
    need(capstan_session_open(NULL, &session) == 0, "session");
    need(capstan_file_open(session, path,
                           flags | CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE |
                               CAPSTAN_OPEN_NOSYNC,
                           NULL, &file) == 0,
         "open");
}

/* Read a small piece of the request with this number, and check it. */
static void read_small(unsigned number)
{
    size_t offset = (size_t)(number % REQUESTS) * REQUEST_BYTES, done = 0;
    unsigned char bytes[SMALL_BYTES];

    need(capstan_file_read(file, offset, bytes, sizeof(bytes), &done) == 0,
         "a small read");
    need(done == sizeof(bytes) && memcmp(bytes, content + offset, done) == 0,
         "a small read has wrong bytes");
}

/* The life of a client. A writer writes what the file has already. */
static void stall(bool is_write)
{
    unsigned char *memory = is_write ? content : malloc(FILE_BYTES);
    struct capstan_request *requests[REQUESTS];
    /* One block would be sent with its request, and so rarely wait for us. */
    uint64_t block = is_write ? REQUEST_BYTES / 2 : REQUEST_BYTES, bytes;

    prctl(PR_SET_PDEATHSIG, SIGKILL);
    need(memory != NULL, "memory");
    open_file(0);
    for (unsigned i = 0; i < 16; i++) /* connect to the targets */
        read_small(i * i);
    for (size_t i = 0; i < REQUESTS; i++) {
        struct capstan_run run = {.offset = i * 37 % REQUESTS * REQUEST_BYTES,
                                  .length = block,
                                  .stride = block,
                                  .count = REQUEST_BYTES / block,
                                  .mem_stride = (int64_t)block};

        run.memory = memory + run.offset;
        need((is_write ? capstan_file_writev_start : capstan_file_readv_start)(
                 file, &run, 1, &requests[i]) == 0,
             "a start");
    }
    raise(SIGSTOP);
    for (size_t i = 0; i < REQUESTS; i++)
        need(capstan_request_wait(&requests[i], &bytes) == 0 &&
                 bytes == REQUEST_BYTES,
             "a transfer of a client that was stopped");
    need(memcmp(memory, content, FILE_BYTES) == 0, "wrong bytes");
    capstan_session_close(&session);
    _exit(0);
}

static double time_one(bool is_stat)
{
    double took_s = -now_s();
    struct capstan_stat stat;

    if (is_stat)
        need(capstan_stat(session, path, &stat) == 0 && stat.size == FILE_BYTES,
             "stat");
    else
        read_small((unsigned)random());
    took_s += now_s();
    if (took_s > slowest_s)
        slowest_s = took_s;
    return took_s;
}

static int by_value(const void *left, const void *right)
{
    double a = *(const double *)left, b = *(const double *)right;

    return (a > b) - (a < b);
}

static void print_times(const char *name, bool is_stat)
{
    static double took_s[SAMPLES];
    double sum_s = 0;

    for (int i = 0; i < SAMPLES; i++)
        sum_s += took_s[i] = time_one(is_stat);
    qsort(took_s, SAMPLES, sizeof(*took_s), by_value);
    printf("\"%s\": {\"median_us\": %.1f, \"mean_us\": %.1f}, ", name,
           took_s[SAMPLES / 2] * 1e6, sum_s / SAMPLES * 1e6);
    fflush(stdout);
}

static void start_clients(pid_t *clients, int count, bool is_write)
{
    int status;

    for (int i = 0; i < count; i++) {
        clients[i] = fork();
        need(clients[i] >= 0, "fork");
        if (clients[i] == 0)
            stall(is_write);
    }
    for (int i = 0; i < count; i++)
        need(waitpid(clients[i], &status, WUNTRACED) > 0 && WIFSTOPPED(status),
             "a client has not stopped");
}

static void continue_clients(const pid_t *clients, int count)
{
    int status;

    for (int i = 0; i < count; i++)
        kill(clients[i], SIGCONT);
    for (int i = 0; i < count; i++)
        need(waitpid(clients[i], &status, 0) > 0 && status == 0,
             "a client has failed");
}

static void make_file(const char *directory)
{
    size_t done;

    snprintf(path, sizeof(path), "%s/stalled", directory);
    content = malloc(FILE_BYTES);
    need(content != NULL, "memory");
    for (size_t i = 0; i < FILE_BYTES; i++)
        content[i] = (unsigned char)(i * 131 ^ i >> 9 ^ i >> 18);
    open_file(CAPSTAN_OPEN_CREATE);
    need(capstan_file_write(file, 0, content, FILE_BYTES, &done) == 0 &&
             capstan_file_sync(file) == 0,
         "write");
}

int main(int argc, char **argv)
{
    int count = argc == 5 ? atoi(argv[2]) : 0;
    pid_t *clients = calloc((size_t)(count > 0 ? count : 1), sizeof(*clients));

    need(count > 0 && clients != NULL,
         "usage: stalled_load DIRECTORY CLIENTS read|write COMMAND");
    make_file(argv[1]);
    printf("{\"clients\": %d, ", count);
    print_times("read_alone", false);
    print_times("stat_alone", true);
    slowest_s = 0;
    for (int i = 0; i < count; i += AT_ONCE) {
        start_clients(clients + i, count - i < AT_ONCE ? count - i : AT_ONCE,
                      strcmp(argv[3], "write") == 0);
        time_one(false);
    }
    for (int i = 0; i < SAMPLES; i++)
        time_one(false);
    need(system(argv[4]) == 0, argv[4]);
    printf("\"slowest_meanwhile_s\": %.3f, ", slowest_s);
    print_times("read_beside", false);
    print_times("stat_beside", true);
    for (int i = 0; i < count; i += AT_ONCE)
        continue_clients(clients + i,
                         count - i < AT_ONCE ? count - i : AT_ONCE);
    for (unsigned i = 0; i < REQUESTS; i++)
        read_small(i);
    printf("\"continued\": %d}\n", count);
    capstan_session_close(&session);
    free(clients);
    free(content);
    return 0;
}
