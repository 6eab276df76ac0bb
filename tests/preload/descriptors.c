/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Closes and reuses every descriptor at random moments, while threads read.
 *
 *   descriptors FILE LOCAL_FILE SEED GENERATIONS
 *
 * Both files are made, with the same bytes, and each read of FILE is compared
 * with LOCAL_FILE. The reused numbers get a local file, the victim, which
 * nobody may read, write or close. Each generation is a child of the one
 * before, so it inherits the library's descriptors, and connects anew.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define SIZE 400000
#define READ_MAX 80000
#define THREADS 3
#define ROUNDS 25
#define NUMBERS 4096   /* the highest descriptor limit */
#define REQUESTS 70000 /* more than a small context holds on any machine */
#define VICTIM_TEXT "the program's own"

#define CHECK(condition) check(condition, #condition, __LINE__)

enum { FILE_FD = 3, LOCAL_FD, VICTIM_FD, FIRST_FREE };

static atomic_uint seed, nreads;
static atomic_bool is_over;
static bool is_reused[NUMBERS];
static int limit;

static void check(int holds, const char *text, int line)
{
    if (holds)
        return;
    fprintf(stderr, "line %d: not %s (%s)\n", line, text, strerror(errno));
    _exit(1);
}

static void *read_on(void *unused)
{
    char got[READ_MAX], want[READ_MAX];
    unsigned state = seed++;

    while (!is_over) {
        off_t at = rand_r(&state) % SIZE;
        size_t len = (size_t)rand_r(&state) % READ_MAX;
        ssize_t count = pread(LOCAL_FD, want, len, at);

        CHECK(pread(FILE_FD, got, len, at) == count);
        CHECK(memcmp(got, want, (size_t)count) == 0);
        nreads++;
    }
    return unused;
}

static void check_victim(void)
{
    char text[2 * sizeof(VICTIM_TEXT)];
    struct stat victim, attr;

    CHECK(lseek(VICTIM_FD, 0, SEEK_CUR) == 0);
    CHECK(pread(VICTIM_FD, text, sizeof(text), 0) == sizeof(VICTIM_TEXT));
    CHECK(memcmp(text, VICTIM_TEXT, sizeof(VICTIM_TEXT)) == 0);
    CHECK(fstat(VICTIM_FD, &victim) == 0);
    for (int fd = FIRST_FREE; fd < limit; fd++)
        if (is_reused[fd])
            CHECK(fstat(fd, &attr) == 0 && attr.st_ino == victim.st_ino);
}

static void close_all(unsigned way)
{
    if (way == 0)
        closefrom(FIRST_FREE);
    else if (way == 1)
        close_range(FIRST_FREE, ~0u, 0);
    else if (way == 2)
        syscall(SYS_close_range, FIRST_FREE, limit, 0);
    for (int fd = FIRST_FREE; fd < limit; fd++) {
        long rc = way == 3 ? syscall(SYS_close, fd) : close(fd);

        CHECK(rc == 0 ? is_reused[fd] : errno == EBADF);
        is_reused[fd] = false;
    }
}

/* Put the victim at a number. @return false if the library keeps that. */
static bool reuse(int fd, unsigned way)
{
    long rc = way == 0   ? dup2(VICTIM_FD, fd)
              : way == 1 ? dup3(VICTIM_FD, fd, O_CLOEXEC)
                         : syscall(SYS_dup3, VICTIM_FD, fd, 0);

    /* Linux says EBUSY while another thread opens a file at that number. */
    CHECK(rc == fd || errno == EBADF || errno == EBUSY);
    is_reused[fd] |= rc == fd;
    return rc == fd;
}

/* List the numbers that the kernel has in use. @return how many. */
static int list_open(int fds[NUMBERS])
{
    DIR *dir = opendir("/proc/self/fd");
    struct dirent *entry;
    int count = 0;

    CHECK(dir != NULL);
    while ((entry = readdir(dir)) != NULL)
        if (atoi(entry->d_name) >= FIRST_FREE && atoi(entry->d_name) < limit)
            fds[count++] = atoi(entry->d_name);
    closedir(dir);
    return count;
}

static void close_and_reuse(unsigned *state)
{
    int fds[NUMBERS], count = list_open(fds);

    if (rand_r(state) % 4 != 0)
        close_all((unsigned)rand_r(state) % 5);
    for (int i = 0; i < count; i++)
        reuse(fds[i], (unsigned)rand_r(state) % 3);
    if (rand_r(state) % 2 != 0)
        usleep((unsigned)rand_r(state) % 2000);
    check_victim();
    close_all((unsigned)rand_r(state) % 5);
}

static void read_among_closes(unsigned *state)
{
    pthread_t threads[THREADS];

    is_over = false;
    nreads = 0;
    for (int i = 0; i < THREADS; i++)
        CHECK(pthread_create(&threads[i], NULL, read_on, NULL) == 0);
    for (int round = 0; round < ROUNDS || nreads < 100; round++)
        close_and_reuse(state);
    is_over = true;
    for (int i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
}

/*
 * Submit until EAGAIN, and wait for all events at once. Meanwhile another
 * eventfd takes the number of the requests' own.
 */
static void fill_a_context(unsigned *state, bool has_local_requests)
{
    static struct iocb iocbs[REQUESTS];
    static struct io_event events[REQUESTS];
    static char got[REQUESTS], want[REQUESTS];
    int event_fd = eventfd(0, 0);
    aio_context_t context = 0;
    eventfd_t signals;
    long count = 0;

    CHECK(syscall(SYS_io_setup, 8, &context) == 0);
    for (struct iocb *next = iocbs; count < REQUESTS; count++, next++) {
        bool is_local = has_local_requests && rand_r(state) % 2;

        *next = (struct iocb){.aio_fildes = is_local ? LOCAL_FD : FILE_FD,
                              .aio_buf = (size_t)&got[count],
                              .aio_nbytes = 1,
                              .aio_offset = count,
                              .aio_flags = IOCB_FLAG_RESFD,
                              .aio_resfd = (unsigned)event_fd};
        if (syscall(SYS_io_submit, context, 1, &next) != 1)
            break;
    }
    CHECK(count >= 8 && count < REQUESTS && errno == EAGAIN);
    if (rand_r(state) % 2 != 0)
        closefrom(FIRST_FREE);
    CHECK(dup2(eventfd(0, EFD_NONBLOCK), event_fd) == event_fd);
    CHECK(syscall(SYS_io_getevents, context, count, count, events, NULL) ==
          count);
    CHECK(eventfd_read(event_fd, &signals) < 0 && errno == EAGAIN);
    CHECK(pread(LOCAL_FD, want, (size_t)count, 0) == count);
    CHECK(memcmp(got, want, (size_t)count) == 0);
    CHECK(syscall(SYS_io_getevents, context, 2, 2, events,
                  &(struct timespec){.tv_nsec = 1000}) == 0);
    CHECK(syscall(SYS_io_destroy, context) == 0);
    closefrom(FIRST_FREE);
}

static void make_files(const char *path, const char *local, unsigned *state)
{
    static char bytes[SIZE];
    char victim[4096];

    for (size_t i = 0; i < SIZE; i++)
        bytes[i] = (char)rand_r(state);
    snprintf(victim, sizeof(victim), "%s.victim", local);
    closefrom(FILE_FD);
    CHECK(open(path, O_RDWR | O_CREAT | O_TRUNC, 0600) == FILE_FD);
    CHECK(open(local, O_RDWR | O_CREAT | O_TRUNC, 0600) == LOCAL_FD);
    CHECK(open(victim, O_RDWR | O_CREAT | O_TRUNC, 0600) == VICTIM_FD);
    CHECK(write(FILE_FD, bytes, SIZE) == SIZE);
    CHECK(write(LOCAL_FD, bytes, SIZE) == SIZE);
    CHECK(pwrite(VICTIM_FD, VICTIM_TEXT, sizeof(VICTIM_TEXT), 0) > 0);
}

static void run_generations(unsigned *state, int left)
{
    int status;

    read_among_closes(state);
    fill_a_context(state, false);
    fill_a_context(state, true);
    if (left > 1 && fork() == 0) {
        for (int fd = FIRST_FREE; fd < limit; fd++)
            CHECK(reuse(fd, 0)); /* a new child has all numbers */
        close_all((unsigned)rand_r(state) % 5);
        run_generations(state, left - 1);
        _exit(0);
    }
    CHECK(left == 1 || (wait(&status) > 0 && status == 0));
    read_among_closes(state); /* the child has broken nothing */
}

int main(int argc, char **argv)
{
    unsigned state;

    CHECK(argc == 5);
    seed = state = (unsigned)atoi(argv[3]);
    limit = (int)sysconf(_SC_OPEN_MAX);
    CHECK(limit <= NUMBERS);
    make_files(argv[1], argv[2], &state);
    run_generations(&state, atoi(argv[4]));
    CHECK(close(FILE_FD) == 0);
    return 0;
}
