/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The thread pool on a pipe instead of a mount, with sessions that count. A byte is a
 * request, and its opcode.
 */
#include "mount/in_flight.c"
#include "mount/item_pool.c"
#include "mount/records.c"
#include "mount/state.c"
#include "mount/threads.c"

#include "tests/base/unit.h"

#include "base/clock.h"

#include <semaphore.h>
#include <unistd.h>

#define WAIT_NS (20 * NS_PER_SEC)
#define SLOW 4u /* requests that wait for a server at once */

static int requests[2]; /* what the kernel would send; closed: the mount ends */
static atomic_uint progressed, processed, closed, slow, files_closed;
static atomic_bool asks_server; /* what is short otherwise */
static sem_t answer;            /* of the server that slow requests ask */

int fuse_session_exited(struct fuse_session *fuse)
{
    return 0;
}

int fuse_session_receive_buf(struct fuse_session *fuse, struct fuse_buf *buf)
{
    struct fuse_in_header header = {.len = sizeof(header)};
    unsigned char byte;
    ssize_t len = read(requests[0], &byte, 1);

    if (len <= 0)
        return len < 0 ? -errno : 0;
    header.opcode = byte;
    memcpy(buf->mem, &header, sizeof(header));
    buf->size = sizeof(header);
    return (int)buf->size;
}

int fuse_session_fd(struct fuse_session *fuse)
{
    return requests[0];
}

void fuse_session_process_buf(struct fuse_session *fuse,
                              const struct fuse_buf *buf)
{
    struct fuse_in_header header;

    memcpy(&header, buf->mem, sizeof(header));
    if (asks_server)
        worker_busy();
    if (header.opcode == FUSE_MKDIR) {
        slow++;
        sem_wait(&answer);
    }
    processed++;
}

/* No daemon has left a request. */

size_t requests_len(const struct request_slot *slot)
{
    return 0;
}

bool requests_take_left(struct requests *all, struct request_slot *slot)
{
    return false;
}

void requests_clear(struct request_slot *slot)
{
}

void requests_fail(struct requests *all, struct request_slot *slot, int error)
{
}

void requests_ask_interrupt(struct requests *all, const struct request_slot *slot)
{
}

int capstan_journal_open(const struct capstan_options *options,
                         struct capstan_journal *journal,
                         struct capstan_session **session_out)
{
    *session_out = mem_calloc(1, 1);
    return 0;
}

void capstan_session_on_request(struct capstan_session *session, void (*will_ask)(void))
{
}

uint64_t capstan_session_withdraw(struct capstan_session *session,
                                  bool withdraws)
{
    return 0;
}

void capstan_session_set_caller(struct capstan_session *session,
                                const struct capstan_caller *caller)
{
}

uint32_t jobs_find(pid_t thread, bool may_read)
{
    return 0;
}

bool procs_is_killed(pid_t thread)
{
    return false;
}

static void adopt(void *ctx, struct capstan_session *session)
{
}

void capstan_session_close(struct capstan_session **session_p)
{
    free(*session_p);
    *session_p = NULL;
    closed++;
}

int capstan_session_progress(struct capstan_session *session)
{
    progressed++;
    return 0;
}

const char *capstan_open_error(void)
{
    return "";
}

int capstan_file_close(struct capstan_file **file_p)
{
    files_closed++;
    return 0;
}

static bool is_late(uint64_t begin)
{
    return clock_now(clock_real()) - begin > WAIT_NS;
}

static void start(struct thread_pool **pool_out)
{
    static struct state state;
    static struct requests none = {.state = &state};

    if (state.head == NULL)
        CU_ASSERT_EQUAL_FATAL(state_create(0, &state), 0);
    state_reset(&state);
    progressed = processed = closed = slow = 0;
    sem_init(&answer, 0, 0);
    CU_ASSERT_EQUAL_FATAL(pipe(requests), 0);
    CU_ASSERT_EQUAL_FATAL(thread_pool_start(
        &(struct pool_config){.requests = &none, .adopt = adopt}, pool_out), 0);
}

static void stop(struct thread_pool **pool_p)
{
    close(requests[1]);
    thread_pool_wait(pool_p);
    close(requests[0]);
    CU_ASSERT_PTR_NULL(*pool_p);
}

static void ask(enum fuse_opcode opcode)
{
    unsigned char byte = (unsigned char)opcode;

    CU_ASSERT_EQUAL(write(requests[1], &byte, 1), 1);
}

static void until(const atomic_uint *count, unsigned wanted)
{
    uint64_t begin = clock_now(clock_real());

    while (*count != wanted && !is_late(begin))
        sched_yield();
    CU_ASSERT_EQUAL(*count, wanted);
}

static void test_a_request_is_served_and_another_thread_waits(void)
{
    struct thread_pool *pool;

    start(&pool);
    ask(FUSE_WRITE);
    until(&processed, 1);
    stop(&pool);
    CU_ASSERT_EQUAL(closed, 2);
}

static void test_who_asks_no_server_calls_nobody(void)
{
    struct thread_pool *pool;

    start(&pool);
    ask(FUSE_FLUSH);
    ask(FUSE_RELEASE);
    until(&processed, 2);
    stop(&pool);
    CU_ASSERT_EQUAL(closed, 1);
    start(&pool);
    asks_server = true;
    ask(FUSE_FLUSH);
    until(&processed, 1);
    stop(&pool);
    asks_server = false;
    CU_ASSERT_EQUAL(closed, 2);
}

static void until_pool(struct thread_pool *pool, unsigned readers, unsigned resting)
{
    uint64_t begin = clock_now(clock_real());
    bool is_so = false;

    while (!is_so && !is_late(begin)) {
        sched_yield();
        pthread_mutex_lock(&pool->lock);
        is_so = pool->readers == readers && pool->resting == resting;
        pthread_mutex_unlock(&pool->lock);
    }
    CU_ASSERT_TRUE(is_so);
}

/* Four wait for a server and a fifth for a request; when the four have their
 * answers they rest; and they are there when there is work for all again. */
static void test_those_that_are_too_many_rest_until_a_request_comes(void)
{
    struct thread_pool *pool;

    start(&pool);
    for (unsigned round = 1; round <= 3; round++) {
        for (unsigned i = 1; i <= SLOW; i++) {
            ask(FUSE_MKDIR);
            until(&slow, i);
        }
        ask(FUSE_FLUSH);
        until(&processed, round * (SLOW + 1) - SLOW);
        until_pool(pool, 1, 0);
        for (unsigned i = 1; i <= SLOW; i++) {
            sem_post(&answer);
            until_pool(pool, 1, i);
        }
        slow = 0;
    }
    stop(&pool);
    CU_ASSERT_EQUAL(closed, SLOW + 1);
}

/* Else what a session at rest holds would be lost when its lease ends. */
static void test_sessions_at_rest_are_moved_on(void)
{
    uint64_t begin = clock_now(clock_real());
    struct thread_pool *pool;

    start(&pool);
    while (progressed < 2 && !is_late(begin)) {
        wake(pool, 0, true);
        sched_yield();
    }
    CU_ASSERT_TRUE(progressed >= 2);
    CU_ASSERT_EQUAL(processed, 0);
    stop(&pool);
    CU_ASSERT_EQUAL(closed, 1);
}

/* Else a removed file would keep its space. */
static void test_a_thread_at_rest_closes_what_was_left_for_it(void)
{
    uint64_t begin = clock_now(clock_real());
    struct thread_pool *pool;
    sigset_t blocked;

    sigemptyset(&blocked);
    sigaddset(&blocked, WAKE_SIGNAL);
    pthread_sigmask(SIG_BLOCK, &blocked, nullptr); /* as under `capstan run` */
    start(&pool);
    thread_pool_close_later(pool, 0, NULL, false);
    while (files_closed == 0 && !is_late(begin)) {
        wake(pool, 0, false);
        sched_yield();
    }
    CU_ASSERT_EQUAL(files_closed, 1);
    stop(&pool);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_request_is_served_and_another_thread_waits),
        UNIT_TEST(test_who_asks_no_server_calls_nobody),
        UNIT_TEST(test_those_that_are_too_many_rest_until_a_request_comes),
        UNIT_TEST(test_sessions_at_rest_are_moved_on),
        UNIT_TEST(test_a_thread_at_rest_closes_what_was_left_for_it),
    };

    return UNIT_MAIN("fuse_threads", tests);
}
