/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads that are under way together, by threads and by Linux's AIO.
 *
 *   concurrent_reads FILE LOCAL_FILE SEED
 *
 * Both files are made, with the same bytes. Each read is compared with them.
 * The calls of AIO go through syscall(2), as libaio's do.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#define SIZE 1000000u
#define RECORD 4000u
#define READ_MAX 150000u
#define THREADS 8u
#define DEPTH 64u
#define MANY 3000u /* more than a context's ring holds */

#define CHECK(condition) check(condition, #condition, __LINE__)

static unsigned char bytes[SIZE];
static atomic_uint seed, records_seen[SIZE / RECORD];
static int fd, local_fd;

static void check(int holds, const char *text, int line)
{
    if (holds)
        return;
    fprintf(stderr, "line %d: not %s (%s)\n", line, text, strerror(errno));
    exit(1);
}

static void draw(unsigned *state, size_t *offset_out, size_t *length_out)
{
    *offset_out = (size_t)rand_r(state) % (SIZE + SIZE / 20);
    *length_out = (size_t)rand_r(state) % (rand_r(state) % 8 ? 9000 : READ_MAX);
}

static void check_read(const void *data, size_t offset, size_t length, long got)
{
    size_t left = offset < SIZE ? SIZE - offset : 0;

    CHECK(got == (long)(length < left ? length : left));
    CHECK(got == 0 || memcmp(data, bytes + offset, (size_t)got) == 0);
}

static void *read_anywhere(void *unused)
{
    unsigned state = seed++;
    char *data = malloc(READ_MAX);

    for (int i = 0; i < 100; i++) {
        size_t offset, length;

        draw(&state, &offset, &length);
        check_read(data, offset, length,
                   pread(fd, data, length, (off_t)offset));
    }
    free(data);
    return NULL;
}

/* A record begins with its number. */
static void *read_records(void *unused)
{
    unsigned char data[RECORD];
    ssize_t got;

    while ((got = read(fd, data, RECORD)) != 0) {
        CHECK(got > 0 && data[0] < SIZE / RECORD);
        check_read(data, data[0] * RECORD, RECORD, got);
        records_seen[data[0]]++;
    }
    return NULL;
}

static void run_threads(void *(*job)(void *))
{
    pthread_t threads[THREADS];

    for (unsigned i = 0; i < THREADS; i++)
        CHECK(pthread_create(&threads[i], NULL, job, NULL) == 0);
    for (unsigned i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
}

static void threads_share_an_offset(void)
{
    CHECK(lseek(fd, 0, SEEK_SET) == 0);
    run_threads(read_records);
    for (unsigned i = 0; i < SIZE / RECORD; i++)
        CHECK(records_seen[i] == 1);
}

static void threads_see_each_write(void)
{
    for (int round = 0; round < 2; round++) {
        run_threads(read_anywhere);
        for (unsigned i = 0; i < SIZE; i++)
            bytes[i] += i % RECORD != 0;
        CHECK(pwrite(fd, bytes, SIZE, 0) == SIZE);
        CHECK(pwrite(local_fd, bytes, SIZE, 0) == SIZE);
    }
}

static aio_context_t new_context(unsigned depth)
{
    aio_context_t context = 0;

    CHECK(syscall(SYS_io_setup, depth, &context) == 0);
    return context;
}

static long submit(aio_context_t context, struct iocb *iocb)
{
    return syscall(SYS_io_submit, context, 1L, &iocb);
}

static struct iocb request_of(int opcode, const void *data, size_t length,
                              size_t offset)
{
    return (struct iocb){.aio_data = offset,
                         .aio_lio_opcode = (uint16_t)opcode,
                         .aio_fildes = (uint32_t)fd,
                         .aio_buf = (uintptr_t)data,
                         .aio_nbytes = length,
                         .aio_offset = (int64_t)offset};
}

static void check_event(const struct io_event *event)
{
    const struct iocb *iocb = (const struct iocb *)(uintptr_t)event->obj;

    CHECK(event->data == iocb->aio_data);
    check_read((void *)(uintptr_t)iocb->aio_buf, (size_t)iocb->aio_offset,
               iocb->aio_nbytes, (long)event->res);
}

/* The program only waits for the eventfd, so the reads must end by themselves.
 */
static void aio_mixes_with_local_files(void)
{
    aio_context_t context = new_context(DEPTH);
    struct iocb iocbs[DEPTH], *list[DEPTH];
    struct io_event events[DEPTH];
    char *data = malloc((size_t)DEPTH * READ_MAX);
    int ended = eventfd(0, 0);
    unsigned state = seed++;
    eventfd_t count = 0, more;

    for (size_t i = 0, offset, length; i < DEPTH; i++) {
        draw(&state, &offset, &length);
        iocbs[i] =
            request_of(IOCB_CMD_PREAD, data + i * READ_MAX, length, offset);
        iocbs[i].aio_fildes = (uint32_t)(rand_r(&state) % 4 ? fd : local_fd);
        iocbs[i].aio_flags = IOCB_FLAG_RESFD;
        iocbs[i].aio_resfd = (uint32_t)ended;
        list[i] = &iocbs[i];
    }
    CHECK(syscall(SYS_io_submit, context, (long)DEPTH, list) == DEPTH);
    for (; count < DEPTH; count += more)
        CHECK(eventfd_read(ended, &more) == 0);
    CHECK(syscall(SYS_io_getevents, context, 0L, (long)DEPTH, events, NULL) ==
          DEPTH);
    for (unsigned i = 0; i < DEPTH; i++)
        check_event(&events[i]);
    /* The end of a context waits for its requests. */
    iocbs[0] = request_of(IOCB_CMD_PREAD, data, READ_MAX, 0);
    CHECK(submit(context, iocbs) == 1 && syscall(SYS_io_destroy, context) == 0);
    check_read(data, 0, READ_MAX, READ_MAX);
    CHECK(submit(context, iocbs) == -1 && errno == EINVAL);
    close(ended);
    free(data);
}

static void aio_loses_no_event_of_a_full_ring(void)
{
    static struct iocb iocbs[MANY];
    static char data[MANY];
    aio_context_t context = new_context(1);
    struct io_event event;
    unsigned count = 0;

    for (; count < MANY; count++) {
        iocbs[count] = request_of(IOCB_CMD_PREAD, &data[count], 1, count * 331);
        if (submit(context, &iocbs[count]) != 1)
            break;
    }
    CHECK(count == MANY || errno == EAGAIN);
    while (count-- > 0) {
        CHECK(syscall(SYS_io_getevents, context, 1L, 1L, &event, NULL) == 1);
        check_event(&event);
    }
    CHECK(syscall(SYS_io_destroy, context) == 0);
}

static long run_one(aio_context_t context, struct iocb iocb)
{
    struct io_event event;

    if (submit(context, &iocb) != 1)
        return -errno;
    CHECK(syscall(SYS_io_getevents, context, 1L, 1L, &event, NULL) == 1);
    return (long)event.res;
}

static void aio_writes_and_refuses(const char *path)
{
    aio_context_t context = new_context(1);
    char data[6] = "";
    const struct iovec pieces[] = {{data, 2}, {data + 2, 3}};
    struct iocb iocb = request_of(IOCB_CMD_PWRITE, "hello", 5, SIZE);

    CHECK(run_one(context, iocb) == 5);
    CHECK(run_one(context, request_of(IOCB_CMD_FDSYNC, NULL, 0, 0)) == 0);
    CHECK(run_one(context, request_of(IOCB_CMD_PREADV, pieces, 2, SIZE)) == 5);
    CHECK(strcmp(data, "hello") == 0);
    CHECK(run_one(context, request_of(99, data, 1, 0)) == -EINVAL);
    CHECK(run_one(context, request_of(IOCB_CMD_PREAD, data, 1, (size_t)-2)) ==
          -EINVAL);
    iocb.aio_fildes = (uint32_t)open(path, O_RDONLY);
    CHECK(run_one(context, iocb) == -EBADF);
    CHECK(syscall(SYS_io_destroy, context) == 0);
}

static void a_child_reads_too(void)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        run_threads(read_anywhere);
        aio_mixes_with_local_files();
        _exit(0);
    }
    CHECK(waitpid(child, &status, 0) == child && status == 0);
}

int main(int argc, char **argv)
{
    unsigned state;

    CHECK(argc == 4);
    seed = state = (unsigned)atoi(argv[3]);
    printf("seed %u\n", state);
    fflush(stdout);
    for (unsigned i = 0; i < SIZE; i++)
        bytes[i] =
            (unsigned char)(i % RECORD ? (unsigned)rand_r(&state) : i / RECORD);
    fd = open(argv[1], O_RDWR | O_CREAT | O_TRUNC | O_DIRECT, 0666);
    local_fd = open(argv[2], O_RDWR | O_CREAT | O_TRUNC, 0666);
    CHECK(write(fd, bytes, SIZE) == SIZE &&
          write(local_fd, bytes, SIZE) == SIZE);
    threads_share_an_offset();
    threads_see_each_write();
    aio_mixes_with_local_files();
    aio_loses_no_event_of_a_full_ring();
    a_child_reads_too();
    aio_writes_and_refuses(argv[1]);
    return 0;
}
