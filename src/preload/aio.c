/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Emulates Linux's AIO, which libaio calls through syscall(2), for our files.
 *
 * The happy path: io_submit(2) hands a read of our file to the read queue, and
 * does any other request at once. For each one that ends, an empty write to
 * /dev/null is submitted to the program's context. So the kernel does the
 * waiting, signals the eventfd, and merges our events with those of local
 * files. io_getevents(2) then puts the true event in the place of that write's.
 *
 * Programs may read a context's ring themselves, but only if they find its
 * magic number. That is cleared in a context that has requests of ours.
 *
 * Our requests take no room in the ring until they end, so we count them, and
 * accept no more than it holds (EAGAIN).
 *
 * Possible failure modes are: the ring is full, for local requests share it
 * (io_getevents(2) posts our events as it makes room).
 */
#include "preload/preload.h"

#include "base/clock.h"
#include "base/mem.h"
#include "preload/real.h"
#include "posix/read_queue.h"

#include <fcntl.h>
#include <linux/aio_abi.h>
#include <pthread.h>
#include <sys/syscall.h>
#include <unistd.h>
#include <utlist.h>

#define POST_MAX 64                  /* events of one system call */
#define COOKIE 0x9e3779b97f4a7c15ull /* an event's data is its obj xor this */

/* A context is the address of its ring, which begins so (fs/aio.c). */
struct ring {
    unsigned id, slots, head, tail, magic;
    unsigned ours; /* our requests, in a word that only describes the magic */
};

struct aio_request {
    struct queued_read queued; /* first */
    struct aio_request *prev, *next;
    aio_context_t context;
    struct px_open *open;
    struct io_event event; /* for the program */
    struct iocb stand_in;  /* the empty write */
};

/* A request is in one of the lists. */
static struct {
    pthread_mutex_t lock;
    pthread_cond_t has_ended;
    struct aio_request *running;
    struct aio_request *ended;
    struct aio_request *posted; /* to the kernel */
    atomic_int null_fd;
    atomic_uint eventfd_min, eventfd_max; /* of all requests so far */
} aio = {.lock = PTHREAD_MUTEX_INITIALIZER,
         .has_ended = PTHREAD_COND_INITIALIZER,
         .null_fd = -1,
         .eventfd_min = UINT_MAX};

void px_aio_forget(void)
{
    pthread_mutex_init(&aio.lock, NULL);
    pthread_cond_init(&aio.has_ended, NULL);
    aio.running = aio.ended = aio.posted = NULL;
    aio.null_fd = -1;
}

static long kernel_submit(aio_context_t context, long count,
                          struct iocb **iocbs)
{
    return px_code(px_real()->syscall(SYS_io_submit, context, count, iocbs));
}

/*
 * Events.
 */

/*
 * Submit the stand-in writes of one context's ended requests from `first` on,
 * up to POST_MAX, so that the kernel reports their events. The lock is held.
 * @return the ended request to go on with.
 */
static struct aio_request *post_run(struct aio_request *first)
{
    struct aio_request *request = first, *behind;
    struct iocb *iocbs[POST_MAX];
    long count = 0, posted;

    for (behind = first; behind != NULL && behind->context == first->context &&
                         count < POST_MAX;
         behind = behind->next)
        iocbs[count++] = &behind->stand_in;
    posted = kernel_submit(first->context, count, iocbs);
    if (posted < 0 && posted != -EAGAIN && first->stand_in.aio_flags != 0) {
        first->stand_in.aio_flags = 0; /* the program has closed its eventfd */
        return first;
    }
    for (long i = 0; i < posted; i++) {
        struct aio_request *next = request->next;

        DL_DELETE(aio.ended, request);
        DL_APPEND(aio.posted, request);
        request = next;
    }
    return posted > 0 ? request : behind;
}

void px_aio_post(void)
{
    pthread_mutex_lock(&aio.lock);
    for (struct aio_request *request = aio.ended; request != NULL;)
        request = post_run(request);
    pthread_mutex_unlock(&aio.lock);
}

void px_aio_fds_closed(unsigned first, unsigned last)
{
    struct aio_request **lists[] = {&aio.running, &aio.ended}, *request;

    if (first > aio.eventfd_max || last < aio.eventfd_min || px_is_inside() ||
        px_is_borrowed())
        return;
    pthread_mutex_lock(&aio.lock);
    for (size_t i = 0; i < 2; i++)
        DL_FOREACH (*lists[i], request)
            if (request->stand_in.aio_resfd - first <= last - first)
                request->stand_in.aio_flags = 0;
    pthread_mutex_unlock(&aio.lock);
}

static void on_done(struct queued_read *queued, long result)
{
    struct aio_request *request = (struct aio_request *)queued;

    request->event.res = result < 0 ? -capstan_errno((int)result) : result;
    pthread_mutex_lock(&aio.lock);
    DL_DELETE(aio.running, request);
    DL_APPEND(aio.ended, request);
    pthread_cond_broadcast(&aio.has_ended);
    pthread_mutex_unlock(&aio.lock);
}

static void request_free(struct aio_request *request)
{
    px_put(request->open);
    free(request);
}

/* Put the events of our requests in the place of the kernel's stand-ins. */
static void take(struct io_event *events, long count)
{
    for (long i = 0; i < count; i++) {
        struct aio_request *request;

        if (events[i].data != (events[i].obj ^ COOKIE))
            continue;
        request = (struct aio_request *)(uintptr_t)(events[i].obj -
                                                    offsetof(struct aio_request,
                                                             stand_in));
        pthread_mutex_lock(&aio.lock);
        DL_DELETE(aio.posted, request);
        ((struct ring *)request->context)->ours--;
        pthread_mutex_unlock(&aio.lock);
        events[i] = request->event;
        request_free(request);
    }
    px_aio_post();
}

/* Reduce a timeout by some time that has passed, down to 0. */
static void shorten(struct timespec *left, uint64_t by_ns)
{
    long ns = left->tv_nsec - (long)(by_ns % NS_PER_SEC);

    left->tv_sec -= (time_t)(by_ns / NS_PER_SEC) + (ns < 0);
    left->tv_nsec = ns < 0 ? ns + (long)NS_PER_SEC : ns;
    if (left->tv_sec < 0)
        *left = (struct timespec){0};
}

/* The kernel is asked for one event at least, not for all that the program
 * wants: the rest may be waiting for room in the ring. */
long px_aio_get_events(long number, const long *args)
{
    long least = args[1], most = args[2], count = 0, got;
    bool is_split = least > 1 && least <= most && aio.null_fd >= 0;
    struct io_event *events = (struct io_event *)args[3];
    struct timespec left, *timeout = (struct timespec *)args[4];

    if (is_split && timeout != NULL) {
        left = *timeout;
        timeout = &left;
    }
    do {
        uint64_t start_ns = timeout == &left ? clock_now(clock_real()) : 0;

        got = px_code(px_real()->syscall(number, args[0], is_split ? 1 : least,
                                         most - count, events + count, timeout,
                                         args[5]));
        if (got <= 0)
            break;
        take(events + count, got);
        count += got;
        if (timeout == &left)
            shorten(&left, clock_now(clock_real()) - start_ns);
    } while (is_split && count < least);
    return count > 0 ? count : got;
}

/*
 * Submitting.
 */

static long run_now(const struct iocb *iocb, struct px_open *open)
{
    void *data = (void *)(uintptr_t)iocb->aio_buf;
    int count = iocb->aio_nbytes <= IOV_MAX ? (int)iocb->aio_nbytes : -1;

    switch (iocb->aio_lio_opcode) {
    case IOCB_CMD_PREAD:
        return px_pread(open, data, iocb->aio_nbytes, iocb->aio_offset);
    case IOCB_CMD_PREADV:
        return px_preadv(open, data, count, iocb->aio_offset);
    case IOCB_CMD_PWRITE:
        return px_pwrite(open, data, iocb->aio_nbytes, iocb->aio_offset);
    case IOCB_CMD_PWRITEV:
        return px_pwritev(open, data, count, iocb->aio_offset);
    default:
        return px_fsync(open);
    }
}

/*
 * Validate a request. @return 0, or the code with which io_submit(2) refuses
 * it.
 */
static int check(const struct iocb *iocb, const struct px_open *open)
{
    unsigned opcode = iocb->aio_lio_opcode;
    bool is_read = opcode == IOCB_CMD_PREAD || opcode == IOCB_CMD_PREADV;
    bool is_write = opcode == IOCB_CMD_PWRITE || opcode == IOCB_CMD_PWRITEV;

    if (!is_read && !is_write && opcode != IOCB_CMD_FSYNC &&
        opcode != IOCB_CMD_FDSYNC)
        return -EINVAL;
    if ((open->flags & O_PATH) ||
        ((is_read || is_write) &&
         (open->flags & O_ACCMODE) == (is_read ? O_WRONLY : O_RDONLY)))
        return -EBADF;
    if ((iocb->aio_flags & IOCB_FLAG_RESFD) &&
        fcntl((int)iocb->aio_resfd, F_GETFD) < 0)
        return -EBADF;
    if (iocb->aio_rw_flags != 0)
        return -EOPNOTSUPP;
    return iocb->aio_offset < 0 ? -EINVAL : 0;
}

/*
 * Take a request into its context, which is valid. The lock is held. The ring's
 * magic number is cleared, so that the program must get its events from us.
 * @return 0 or -EAGAIN.
 */
static int admit(struct aio_request *request)
{
    struct ring *ring = (struct ring *)request->context;
    unsigned eventfd = request->stand_in.aio_resfd;

    if (aio.null_fd < 0) {
        px_making_begin();
        aio.null_fd =
            px_made(px_real()->open("/dev/null", O_WRONLY | O_CLOEXEC));
    }
    if (ring->magic != 0)
        ring->magic = ring->ours = 0;
    if (aio.null_fd < 0 || ring->ours >= ring->slots - 1)
        return -EAGAIN;
    ring->ours++;
    request->stand_in.aio_fildes = (uint32_t)aio.null_fd;
    if (request->stand_in.aio_flags != 0 && eventfd < aio.eventfd_min)
        aio.eventfd_min = eventfd;
    if (request->stand_in.aio_flags != 0 && eventfd > aio.eventfd_max)
        aio.eventfd_max = eventfd;
    DL_APPEND(aio.running, request);
    return 0;
}

/* Submit a request on a file of ours. @param open  taken on success. */
static int submit_ours(aio_context_t context, const struct iocb *iocb,
                       struct px_open *open)
{
    struct aio_request *request;
    int rc = check(iocb, open);

    if (rc == 0)
        rc = (int)kernel_submit(context, 0, NULL); /* validates it */
    if (rc != 0)
        return rc;
    request = mem_calloc(1, sizeof(*request));
    if (request == NULL)
        return -EAGAIN;
    *request = (struct aio_request){
        .queued = {.offset = (uint64_t)iocb->aio_offset,
                   .size = iocb->aio_nbytes < PX_IO_MAX ? iocb->aio_nbytes
                                                        : PX_IO_MAX,
                   .buffer = (void *)(uintptr_t)iocb->aio_buf,
                   .done = on_done},
        .context = context,
        .open = open,
        .event = {.data = iocb->aio_data, .obj = (uintptr_t)iocb},
        .stand_in = {.aio_data = (uintptr_t)&request->stand_in ^ COOKIE,
                     .aio_lio_opcode = IOCB_CMD_PWRITE,
                     .aio_flags = iocb->aio_flags & IOCB_FLAG_RESFD,
                     .aio_resfd = iocb->aio_resfd}};
    pthread_mutex_lock(&aio.lock);
    rc = admit(request);
    pthread_mutex_unlock(&aio.lock);
    if (rc != 0) {
        free(request);
        return rc;
    }
    if (iocb->aio_lio_opcode == IOCB_CMD_PREAD)
        request->queued.file = px_queued_file(open);
    if (request->queued.file != NULL) {
        read_queue_submit(&request->queued);
    } else {
        on_done(&request->queued, run_now(iocb, open));
        px_aio_post();
    }
    return 0;
}

static bool is_ours(const struct iocb *iocb)
{
    return iocb != NULL && px_has((int)iocb->aio_fildes);
}

/* Submits the first request if it is ours, else all up to one that is. */
static long submit_some(aio_context_t context, long count, struct iocb **iocbs)
{
    struct px_open *open =
        is_ours(*iocbs) ? px_get((int)iocbs[0]->aio_fildes) : NULL;
    long local = 1;
    int rc;

    if (open == NULL) {
        while (local < count && !is_ours(iocbs[local]))
            local++;
        return kernel_submit(context, local, iocbs);
    }
    rc = submit_ours(context, *iocbs, open);
    if (rc != 0)
        px_put(open);
    return rc != 0 ? rc : 1;
}

long px_aio_submit(aio_context_t context, long count, struct iocb **iocbs)
{
    long done = 0, rc = 0;

    if (count <= 0 || iocbs == NULL)
        return kernel_submit(context, count, iocbs);
    while (done < count &&
           (rc = submit_some(context, count - done, iocbs + done)) > 0)
        done += rc;
    return done > 0 ? done : rc;
}

/*
 * The end of a context.
 */

/* Move a context's requests from one list to another. The lock is held. */
static void move_requests(aio_context_t context, struct aio_request **from,
                          struct aio_request **to)
{
    struct aio_request *request, *next;

    DL_FOREACH_SAFE (*from, request, next) {
        if (request->context != context)
            continue;
        DL_DELETE(*from, request);
        DL_APPEND(*to, request);
    }
}

long px_aio_destroy(aio_context_t context)
{
    struct aio_request *left = NULL, *request, *next;
    long rc;

    pthread_mutex_lock(&aio.lock);
    for (;;) {
        DL_SEARCH_SCALAR(aio.running, request, context, context);
        if (request == NULL)
            break;
        pthread_cond_wait(&aio.has_ended, &aio.lock);
    }
    move_requests(context, &aio.ended, &left);
    move_requests(context, &aio.posted, &left);
    pthread_mutex_unlock(&aio.lock);
    rc = px_code(px_real()->syscall(SYS_io_destroy, context));
    DL_FOREACH_SAFE (left, request, next)
        request_free(request);
    return rc;
}
