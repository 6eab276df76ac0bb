/* SPDX-License-Identifier: BSD-3-Clause */
/* buffers CASE...: move bytes from and to kinds of memory; say why that fails. */
#include <capstan/cluster.h>
#include <capstan/file.h>
#include <capstan/gather.h>
#include <capstan/namespace.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define N (1300ul << 10)
#define RW (PROT_READ | PROT_WRITE)
#define ANON (MAP_PRIVATE | MAP_ANONYMOUS)
#define TRY(call)                                                              \
    ((call) == 0 ? (void)0 : must(0, capstan_session_error(session)))

static struct capstan_session *session;
static struct capstan_file *file;
static char want[N], got[N];
static size_t done;

static void must(int is_so, const char *otherwise)
{
    if (!is_so) {
        puts(otherwise);
        exit(1);
    }
}

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    must(value != NULL, name);
    return value;
}

static void open_file(void)
{
    unsigned flags =
        CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE;
    const char *why;

    if (capstan_session_open(NULL, &session) != 0)
        must(0, capstan_open_error());
    must(capstan_session_uses_rdma(session, &why), why);
    TRY(capstan_file_open(session, "/buffers", flags, NULL, &file));
}

static char *pages(void *at, size_t len)
{
    return mmap(at, len, RW, ANON | (at != NULL ? MAP_FIXED : 0), -1, 0);
}

static char *map_file(int rights)
{
    int fd = open("/run", O_RDWR | O_TMPFILE, 0600);

    must(fd >= 0 && write(fd, want, N) == N, "no file to map");
    return mmap(NULL, N, rights, MAP_SHARED, fd, 0);
}

static char *read_into(char *memory)
{
    memset(memory, 0, N);
    TRY(capstan_file_read(file, 0, memory, N, &done));
    must(done == N && memcmp(memory, want, N) == 0, "success, but wrong bytes");
    return memory;
}

static void write_from(const char *memory)
{
    TRY(capstan_file_truncate(file, 0));
    TRY(capstan_file_write(file, 0, memory, N, &done));
    read_into(got);
}

/* Other pages at the same address: a cache of registrations must notice. */
static void reused(void)
{
    char *memory = read_into(pages(NULL, N));

    munmap(memory, N);
    read_into(pages(memory, N));
    read_into(pages(memory, N));
    madvise(memory, N, MADV_DONTNEED);
    read_into(memory);
    for (int i = 0; i < 4; i++)
        free(read_into(malloc(N)));
}

/* The same past the C library, where libfabric has its hooks. */
static void reused_unseen(void)
{
    char *memory = read_into(pages(NULL, N));

    syscall(SYS_mmap, memory, N, RW, ANON | MAP_FIXED, -1, 0);
    read_into(memory);
}

static void mapped(void)
{
    write_from(read_into(map_file(RW)));
}

static void read_only(void)
{
    write_from(map_file(PROT_READ));
}

/* Two buffers of one call, with nothing mapped between them. */
static void gap(void)
{
    char *memory = pages(NULL, 2 * N);
    struct capstan_run run = {0, N / 2, N / 2, 2, memory, N};
    uint64_t bytes;

    munmap(memory + N - 8192, 4096);
    TRY(capstan_file_readv(file, &run, 1, &bytes));
    must(memcmp(memory, want, N / 2) == 0 &&
             memcmp(memory + N, want + N / 2, N / 2) == 0,
         "success, but wrong bytes");
}

/* Pieces of one size, from the end of the file to its start. */
static void gather_into(char *memory, size_t count, size_t length,
                        size_t stride)
{
    struct capstan_piece pieces[64];

    for (size_t i = 0; i < count; i++) {
        pieces[i] = (struct capstan_piece){file, N - (i + 1) * length, length,
                                           memory + i * stride, 0};
        memset(pieces[i].memory, 0, length);
    }
    TRY(capstan_gather_read(session, pieces, count));
    for (size_t i = 0; i < count; i++)
        must(pieces[i].done == length &&
                 memcmp(pieces[i].memory, want + pieces[i].offset, length) == 0,
             "success, but wrong bytes");
}

/* Small pieces, memory that is pinned, and memory that cannot be. */
static void gather(void)
{
    char *memory = pages(NULL, 2 * N);

    gather_into(memory, 64, 3000, 4000);
    gather_into(memory, 10, N / 10, N / 10);
    munmap(memory + N - 8192, 4096);
    gather_into(memory, 2, N / 2, N);
}

/* The child opens a session of its own, as a worker of a data loader does. */
static void forked(void)
{
    int status;

    fflush(stdout);
    if (fork() == 0) {
        capstan_session_close(&session);
        open_file();
        read_into(got);
        exit(0);
    }
    wait(&status);
    read_into(got);
    must(status == 0, "the child has failed");
}

/* The server stands still beyond a read's deadline. Then it must leave the memory
 * alone, and the session must go on. */
static void late(void)
{
    pid_t server = atoi(variable("SERVER"));
    char *memory = read_into(pages(NULL, N));
    int rc;

    kill(server, SIGSTOP);
    must(system("while grep -h ^State: /proc/$SERVER/task/*/status | "
                "grep -qv stopped; do sleep 0.2; done") == 0,
         "the server does not stop");
    capstan_session_set_timeout(session, 1000);
    rc = capstan_file_read(file, 0, memory, N, &done);
    capstan_session_set_timeout(session, 0);
    memset(memory, 0, N);
    kill(server, SIGCONT);
    must(rc != 0, "the read did not time out");
    for (time_t end = time(NULL) + 3; time(NULL) < end;)
        capstan_session_wait(session, 100000);
    read_into(got); /* so the server has dealt with the old request */
    for (size_t i = 0; i < N; i++)
        must(memory[i] == 0,
             "the server wrote to the buffer after the deadline");
}

/* More than a low limit on locked memory leaves. */
static void large(void)
{
    enum { TIMES = 8 };
    char *memory = pages(NULL, TIMES * N);

    for (size_t i = 0; i < TIMES * N; i++)
        memory[i] = want[i % (N - 1)];
    TRY(capstan_file_write(file, 0, memory, TIMES * N, &done));
    memset(memory, 0, TIMES * N);
    TRY(capstan_file_read(file, 0, memory, TIMES * N, &done));
    for (size_t i = 0; i < TIMES * N; i++)
        must(memory[i] == want[i % (N - 1)], "success, but wrong bytes");
    write_from(want);
}

/* The command $LINK_DOWN takes a link down, and $LINK_UP brings it back
 * $OUTAGE_S seconds later. Reads fail meanwhile, and the same session works
 * afterwards. */
static void outage(void)
{
    char name[] = "/gone1";
    unsigned nfailed = 0;
    time_t end;

    must(system(variable("LINK_DOWN")) == 0, "no outage");
    end = time(NULL) + atoi(variable("OUTAGE_S"));
    capstan_session_set_timeout(session, 3000);
    do {
        must(capstan_file_read(file, 0, got, N, &done) != 0,
             "a read has worked without the link");
        capstan_unlink(session, name);
        name[5] = (char)('1' + ++nfailed % 6);
    } while (time(NULL) < end);
    must(system(variable("LINK_UP")) == 0, "the outage does not end");
    end = time(NULL);
    capstan_session_set_timeout(session, 0);
    read_into(got);
    printf("%u reads failed; one worked %ld s after the outage\n", nfailed,
           (long)(time(NULL) - end));
    write_from(want);
}

static void run(const char *name)
{
    static const struct {
        const char *name;
        void (*run)(void);
    } cases[] = {{"reused", reused}, {"reused_unseen", reused_unseen},
                 {"mapped", mapped}, {"read_only", read_only},
                 {"gap", gap},       {"forked", forked},
                 {"late", late},     {"large", large},
                 {"gather", gather}, {"outage", outage}};

    puts(name);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        if (strcmp(name, cases[i].name) == 0) {
            cases[i].run();
            return;
        }
    must(0, "no such case");
}

int main(int argc, char **argv)
{
    for (size_t i = 0; i < N; i++)
        want[i] = (char)(1 + rand() % 255);
    open_file();
    write_from(want);
    for (int i = 1; i < argc; i++)
        run(argv[i]);
    capstan_session_close(&session);
    return 0;
}
