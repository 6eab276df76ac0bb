/* SPDX-License-Identifier: BSD-3-Clause */
#include "mount/state.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define ALIGN_BYTES (64u << 10)
#define RECORDS_MAX ((size_t)1 << HANDLE_INDEX_BITS)
#define SPARE_TWINS_BYTES (256u << 20) /* for reads that cannot wait for room */

static_assert(sizeof(struct state_head) <= ALIGN_BYTES,
              "the parts stay in place");

static size_t aligned(size_t bytes)
{
    return (bytes + ALIGN_BYTES - 1) / ALIGN_BYTES * ALIGN_BYTES;
}

/* Set the sizes of the parts and of the whole. */
static void lay_out(struct state *state, size_t twins_bytes, size_t page)
{
    size_t ntwins = (twins_bytes + SPARE_TWINS_BYTES) / page;
    const size_t shapes[PARTS][2] = {
        [PART_SLOTS] = {WORKERS_MAX, sizeof(struct request_slot)},
        [PART_DEFERRED] = {RECORDS_MAX / 4, sizeof(struct deferred)},
        [PART_HANDLES] = {RECORDS_MAX, sizeof(struct handle_record)},
        [PART_ALIASES] = {RECORDS_MAX, sizeof(struct alias_record)},
        [PART_LOCKS] = {RECORDS_MAX, sizeof(struct lock_record)},
        [PART_BUFFERS] = {BUFFERS_MAX, sizeof(struct buffer_record)},
        [PART_BUFFER_BYTES] = {BUFFERS_MAX, WORKER_IO_MAX},
        [PART_TWIN_FILES] = {RECORDS_MAX, sizeof(struct twin_file_record)},
        [PART_TWINS] = {ntwins, sizeof(struct twin_record)},
        [PART_TWIN_BYTES] = {ntwins, page},
        [PART_NAMES] = {1, sizeof(struct capstan_unsynced_names)},
        [PART_PASSES] = {1, CAPSTAN_PASSES_BYTES}};

    state->bytes = aligned(sizeof(struct state_head));
    for (unsigned i = 0; i < PARTS; i++) {
        state->parts[i].capacity = shapes[i][0];
        state->parts[i].item_bytes = shapes[i][1];
        state->bytes += aligned(shapes[i][0] * shapes[i][1]);
    }
}

/* A core dump would fill every page. */
static int map(struct state *state)
{
    char *at =
        mmap(NULL, state->bytes, PROT_READ | PROT_WRITE,
             MAP_SHARED | MAP_NORESERVE | (state->fd < 0 ? MAP_ANONYMOUS : 0),
             state->fd, 0);

    if (at == MAP_FAILED)
        return -errno;
    madvise(at, state->bytes, MADV_DONTDUMP);
    state->head = (void *)at;
    at += aligned(sizeof(struct state_head));
    for (unsigned i = 0; i < PARTS; i++) {
        state->parts[i].items = at;
        state->parts[i].used = &state->head->used[i];
        at += aligned(state->parts[i].capacity * state->parts[i].item_bytes);
    }
    return 0;
}

/* `ulimit -f` also limits a file in memory. @return its descriptor, or -1. */
static int make_file(size_t bytes)
{
    int fd = memfd_create("capstan-mount", MFD_CLOEXEC);
    sighandler_t handler = signal(SIGXFSZ, SIG_IGN);

    if (fd >= 0 && ftruncate(fd, (off_t)bytes) != 0) {
        close(fd);
        fd = -1;
    }
    signal(SIGXFSZ, handler);
    return fd;
}

int state_create(size_t twins_bytes, struct state *state)
{
    int rc;

    lay_out(state, twins_bytes, (size_t)getpagesize());
    state->fd = make_file(state->bytes);
    rc = map(state);
    if (rc != 0)
        return rc;
    state->head->version = STATE_VERSION;
    state->head->page = (uint32_t)getpagesize();
    state->head->twins_bytes = twins_bytes;
    return getentropy(&state->head->holder, sizeof(uint64_t)) == 0 ? 0 : -errno;
}

int state_open(int fd, struct state *state)
{
    struct {
        uint32_t version, page;
        uint64_t twins_bytes;
    } head;

    if (pread(fd, &head, sizeof(head), 0) != sizeof(head) ||
        head.version != STATE_VERSION || head.page != (uint32_t)getpagesize())
        return -EPROTO;
    state->fd = fd;
    lay_out(state, head.twins_bytes, head.page);
    return map(state);
}

void state_reset(struct state *state)
{
    struct state_head *head = state->head;
    pthread_mutexattr_t robust;

    pthread_mutexattr_init(&robust);
    pthread_mutexattr_setrobust(&robust, PTHREAD_MUTEX_ROBUST);
    pthread_mutexattr_setpshared(&robust, PTHREAD_PROCESS_SHARED);
    pthread_mutex_init(&head->main_alive, &robust);
    for (unsigned i = 0; i < WORKERS_MAX; i++)
        pthread_mutex_init(&head->workers_alive[i], &robust);
    pthread_mutexattr_destroy(&robust);
}
