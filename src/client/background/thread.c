/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The thread that drives sessions while their program is elsewhere.
 *
 * It is in one of three states:
 *
 *   standing by  The program is submitting, or waits in a loop and so drives the
 *                sessions itself. The thread naps, longer each time, and never
 *                takes the lock: no hand-over lies on the path of a wait.
 *   driving      The program has been away for AWAY_NS. The thread turns the
 *                sessions, and sleeps on their descriptors without the lock.
 *   idle         Nothing is under way. The thread sleeps without a timer.
 *
 * In each state it turns the sessions when leases of open files are due.
 *
 * A sleeping thread is woken by an eventfd: for a new transfer, and when another
 * thread has turned a session, since that may have taken the event or set a timer.
 *
 * A fork waits until the thread is between two turns. The child then inherits no
 * lock from it, whichever libraries its steps and callbacks call.
 *
 * Possible failure modes are: no thread or no eventfd can be made. A submit then
 * starts its transfer at once, and tests move it on. A callback may wait for the
 * thread that forks, so a fork waits for at most FORK_WAIT_S.
 */
#include "base/fd.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/number.h"
#include "client/background/affinity.h"
#include "client/background/transfers.h"
#include "client/files/orphans.h"
#include "client/files/file.h"
#include "client/io/open_file.h"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

#define THREAD_NAME "capstan-io"
#define LOOP_NS (50 * NS_PER_US) /* calls so close together are a loop */
#define AWAY_NS (100 * NS_PER_US)
#define NAP_MAX_NS (1 * NS_PER_MS)
#define BURST_NS (2 * NS_PER_MS) /* submits hold each other back for so long */
#define FDS_MAX 16u              /* further sessions are polled */
#define POLL_US 100u
#define RENEW_MIN_US 10000u
#define FORK_WAIT_S 10
#define FOREVER UINT32_MAX

enum thread_state { THREAD_AWAKE, THREAD_IN_NET, THREAD_IDLE };

struct capstan_background {
    struct capstan_background_options options;
    unsigned forks; /* of the process, when this was made */

    pthread_mutex_t lock; /* guards the sessions */
    struct capstan_session **sessions;
    size_t nsessions, sessions_room;

    pthread_mutex_t start_lock; /* guards the thread's start */
    atomic_bool is_started;     /* then the next three are set */
    bool has_thread;
    pthread_t thread;
    int wake_fd;

    _Atomic(enum thread_state) state;
    atomic_bool is_stopping;
    atomic_bool has_news; /* a submit or wake, since the thread last looked */
    atomic_bool is_busy;  /* something was under way at the last unlock */
    atomic_bool is_submitting; /* a submit, since the last test */
    atomic_uint nwaiting;      /* threads that wait for the lock */
    _Atomic uint64_t renew_ns; /* when leases need a turn; UINT64_MAX: never */
    /* Times of the program's calls. They are hints, so races do no harm. */
    _Atomic uint64_t visit_ns;   /* its last call */
    _Atomic uint64_t present_ns; /* its last call in a loop */
    _Atomic uint64_t burst_ns;   /* the first submit that has not begun */
};

static atomic_uint forks;
static thread_local bool is_the_thread;

/* Threads read-lock this for each turn, and a fork write-locks it. */
static pthread_rwlock_t turns =
    PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
static thread_local bool has_stopped_turns;

static void before_fork(void)
{
    struct timespec until;

    clock_gettime(CLOCK_REALTIME, &until);
    until.tv_sec += FORK_WAIT_S;
    has_stopped_turns =
        !is_the_thread && pthread_rwlock_timedwrlock(&turns, &until) == 0;
}

static void in_parent(void)
{
    if (has_stopped_turns)
        pthread_rwlock_unlock(&turns);
}

static void in_child(void)
{
    in_parent();
    turns = (pthread_rwlock_t)PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP;
    forks++;
}

static void watch_forks(void)
{
    pthread_atfork(before_fork, in_parent, in_child);
}

/* True in a child of fork, where the locks may be held by a thread that is gone. */
static bool is_inherited(const struct capstan_background *background)
{
    return background->forks != forks;
}

static uint64_t now_ns(void)
{
    return clock_now(clock_real());
}

#define GET(field) atomic_load_explicit(&(field), memory_order_relaxed)
#define SET(field, value)                                                      \
    atomic_store_explicit(&(field), (value), memory_order_relaxed)

/* --- The sessions; locked --- */

static int turn_sessions(struct capstan_background *background,
                         int (*turn)(struct capstan_session *session))
{
    int moved = 0;

    for (size_t i = 0; i < background->nsessions; i++)
        moved += turn(background->sessions[i]);
    return moved;
}

static bool note_busy(struct capstan_background *background)
{
    bool is_busy = false;

    for (size_t i = 0; i < background->nsessions && !is_busy; i++)
        is_busy = cli_transfers_are_open(background->sessions[i]);
    if (background->is_busy != is_busy)
        background->is_busy = is_busy;
    return is_busy;
}

/* @return true if the thread had no leases to renew until now. */
static bool note_leases(struct capstan_background *background)
{
    uint64_t before_ns = GET(background->renew_ns), next_ns = UINT64_MAX;

    for (size_t i = 0; i < background->nsessions; i++)
        next_ns = least(next_ns, cli_keep_next_turn(background->sessions[i]));
    SET(background->renew_ns, next_ns);
    return before_ns == UINT64_MAX && next_ns != UINT64_MAX;
}

/* What the thread sleeps on. The first descriptor is the eventfd. */
struct sleep {
    struct pollfd fds[FDS_MAX + 1];
    unsigned nfds;
    uint32_t for_us;
};

static void shorten(struct sleep *sleep, uint32_t for_us)
{
    if (for_us < sleep->for_us)
        sleep->for_us = for_us;
}

static void arm_sessions(struct capstan_background *background,
                         struct sleep *sleep)
{
    for (size_t i = 0; i < background->nsessions; i++) {
        int fd = -1;

        if (!cli_transfers_are_open(background->sessions[i]))
            continue;
        shorten(sleep, sleep->nfds <= FDS_MAX
                           ? cli_arm(background->sessions[i], &fd)
                           : POLL_US);
        if (fd >= 0)
            sleep->fds[sleep->nfds++] = (struct pollfd){fd, POLLIN, 0};
    }
}

/* --- The thread --- */

/* Sleep in the state that was set, unless there is news. */
static void sleep_on(struct capstan_background *background, struct sleep *sleep)
{
    const struct timespec time = {sleep->for_us / 1000000,
                                  sleep->for_us % 1000000 * 1000L};
    eventfd_t count;

    sleep->fds[0] = (struct pollfd){background->wake_fd, POLLIN, 0};
    if (sleep->for_us > 0 && !background->has_news)
        ppoll(sleep->fds, sleep->nfds, sleep->for_us == FOREVER ? NULL : &time,
              NULL);
    background->state = THREAD_AWAKE;
    if (sleep->fds[0].revents != 0)
        eventfd_read(background->wake_fd, &count);
}

/* Renew leases, unless the program is in a call, whose turns do that.
 * @return the microseconds until the next renewal, or FOREVER. */
static uint32_t renew(struct capstan_background *background)
{
    uint64_t now, next_ns = GET(background->renew_ns);

    if (next_ns == UINT64_MAX)
        return FOREVER;
    now = now_ns();
    if (next_ns > now)
        return (uint32_t)((next_ns - now) / NS_PER_US) + 1;
    if (pthread_mutex_trylock(&background->lock) == 0) {
        turn_sessions(background, capstan_session_progress);
        note_leases(background);
        pthread_mutex_unlock(&background->lock);
    }
    return RENEW_MIN_US;
}

/* Turn the sessions once, and sleep if nothing moved. Gives up both locks. */
static void drive(struct capstan_background *background, uint32_t most_us)
{
    struct sleep sleep = {.nfds = 1, .for_us = most_us};
    bool has_moved = note_busy(background) &&
                     turn_sessions(background, capstan_session_progress) > 0;
    bool is_busy = note_busy(background);

    if (!has_moved) {
        arm_sessions(background, &sleep);
        background->state = is_busy ? THREAD_IN_NET : THREAD_IDLE;
    }
    pthread_mutex_unlock(&background->lock);
    pthread_rwlock_unlock(&turns);
    if (!has_moved)
        sleep_on(background, &sleep);
}

static bool is_program_away(struct capstan_background *background)
{
    return background->nwaiting == 0 &&
           (background->options.is_only_driver ||
            GET(background->present_ns) + AWAY_NS <= now_ns());
}

static void *run(void *ctx)
{
    struct capstan_background *background = ctx;
    const struct capstan_background_options *options = &background->options;
    uint64_t nap_ns = AWAY_NS;

    is_the_thread = true;
    pthread_setname_np(pthread_self(), THREAD_NAME);
    for (;;) {
        bool had_news = atomic_exchange(&background->has_news, false);
        uint32_t step_us, renew_us;

        if (background->is_stopping)
            return NULL;
        pthread_rwlock_rdlock(&turns);
        renew_us = renew(background);
        step_us = options->step != NULL ? options->step(options->ctx) : 0;
        if (is_program_away(background) &&
            pthread_mutex_trylock(&background->lock) == 0) {
            drive(background,
                  step_us > 0 && step_us < renew_us ? step_us : renew_us);
            nap_ns = AWAY_NS;
            continue;
        }
        pthread_rwlock_unlock(&turns);
        if (had_news || step_us > 0 || GET(background->is_busy)) {
            nanosleep(&(struct timespec){.tv_nsec = (long)nap_ns}, NULL);
            nap_ns = 2 * nap_ns < NAP_MAX_NS ? 2 * nap_ns : NAP_MAX_NS;
        } else {
            background->state = THREAD_IDLE;
            sleep_on(
                background,
                &(struct sleep){.nfds = 1,
                                .for_us = background->is_busy ? 0 : renew_us});
            nap_ns = AWAY_NS;
        }
    }
}

/* @return 0 or -errno. */
static int start_thread(struct capstan_background *background)
{
    sigset_t all, before;
    int rc;

    background->wake_fd = fd_keep(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    if (background->wake_fd < 0)
        return -errno;
    sigfillset(&all);
    sigdelset(&all, SIGSEGV); /* a program may handle faults in its buffers */
    sigdelset(&all, SIGBUS);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    rc = -pthread_create(&background->thread, NULL, run, background);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (rc != 0)
        close(background->wake_fd);
    else
        cli_affinity_widen(background->thread);
    background->has_thread = rc == 0;
    return rc;
}

/* Start the thread, once. @return false if there is none. */
static bool need_thread(struct capstan_background *background)
{
    int rc = 0;

    if (background->is_started)
        return background->has_thread;
    pthread_mutex_lock(&background->start_lock);
    if (!background->is_started && !background->options.has_no_thread)
        rc = start_thread(background);
    background->is_started = true;
    pthread_mutex_unlock(&background->start_lock);
    if (rc != 0)
        log_warn("no thread for background progress: %s", err_text(rc));
    return background->has_thread;
}

/* --- The program's side --- */

static void wake_thread(struct capstan_background *background)
{
    if (background->state != THREAD_AWAKE &&
        atomic_exchange(&background->state, THREAD_AWAKE) != THREAD_AWAKE)
        eventfd_write(background->wake_fd, 1);
}

static void tell_thread(struct capstan_background *background)
{
    background->has_news = true;
    wake_thread(background);
}

/* Note a call of the program, which is present if it makes them in a loop. */
static void note_visit(struct capstan_background *background, uint64_t now)
{
    if (now < GET(background->visit_ns) + LOOP_NS)
        SET(background->present_ns, now);
    SET(background->visit_ns, now);
}

void capstan_background_lock(struct capstan_background *background)
{
    if (is_inherited(background) ||
        pthread_mutex_trylock(&background->lock) == 0)
        return;
    background->nwaiting++;
    pthread_mutex_lock(&background->lock);
    background->nwaiting--;
}

void capstan_background_unlock(struct capstan_background *background)
{
    if (is_inherited(background))
        return;
    if (note_leases(background))
        capstan_background_wake(background);
    if (background->is_started && !is_the_thread) {
        if (note_busy(background) || background->state == THREAD_IN_NET)
            wake_thread(background);
        if (background->state != THREAD_IDLE)
            note_visit(background, now_ns());
    }
    pthread_mutex_unlock(&background->lock);
}

/* Another thread may take the event, so the sleep is short. */
static void turn_and_yield(void *background, struct capstan_session *session)
{
    struct pollfd news = {.fd = -1, .events = POLLIN};
    struct timespec nap = {0};

    if (capstan_session_progress(session) == 0)
        nap.tv_nsec =
            (long)least(cli_arm(session, &news.fd) * NS_PER_US, NAP_MAX_NS);
    capstan_background_unlock(background);
    ppoll(&news, 1, &nap, NULL);
    capstan_background_lock(background);
}

int capstan_background_sync(struct capstan_background *background,
                            struct capstan_file *file)
{
    return cli_file_sync(file, &(struct cli_pause){turn_and_yield, background});
}

void capstan_background_submit(struct capstan_background *background,
                               struct capstan_transfer *transfer)
{
    struct capstan_session *session = transfer->file->session;
    uint64_t now = now_ns();

    if (is_inherited(background)) {
        cli_enter(session);
        transfer->done(transfer, -EPERM, 0, session->error);
        return;
    }
    if (cli_transfers_submit(transfer))
        SET(background->burst_ns, now);
    if (!need_thread(background)) {
        capstan_background_lock(background);
        while (cli_transfers_pump(session) > 0)
            ;
        capstan_background_unlock(background);
        return;
    }
    if (now < GET(background->burst_ns) + BURST_NS && !is_the_thread)
        SET(background->present_ns, now);
    SET(background->is_busy, true);
    SET(background->is_submitting, true);
    tell_thread(background);
}

bool capstan_background_wake(struct capstan_background *background)
{
    if (is_inherited(background) || !need_thread(background))
        return false;
    tell_thread(background);
    return true;
}

/* True if the program tests between submits, so that more will follow. */
static bool is_in_burst(struct capstan_background *background, uint64_t now)
{
    if (!GET(background->is_submitting))
        return false;
    SET(background->is_submitting, false);
    return now < GET(background->burst_ns) + AWAY_NS;
}

int capstan_background_test(struct capstan_background *background)
{
    uint64_t now = now_ns();
    int moved;

    if (is_inherited(background))
        return 0;
    if (!is_the_thread)
        note_visit(background, now);
    if (is_in_burst(background, now) ||
        pthread_mutex_trylock(&background->lock) != 0)
        return 0;
    moved = turn_sessions(background, cli_transfers_test);
    if (GET(background->present_ns) == now) /* a long turn is no absence */
        SET(background->visit_ns, now_ns());
    else
        SET(background->visit_ns, 0); /* one test is no loop */
    capstan_background_unlock(background);
    return moved;
}

/* --- Making and ending --- */

int capstan_background_add(struct capstan_background *background,
                           struct capstan_session *session)
{
    if (mem_reserve(&background->sessions, &background->sessions_room,
                    background->nsessions + 1, sizeof(session)) != 0 ||
        cli_transfers_create(session) != 0)
        return -ENOMEM;
    background->sessions[background->nsessions++] = session;
    return 0;
}

int capstan_background_create(const struct capstan_background_options *options,
                              struct capstan_background **background_out)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    struct capstan_background *background = mem_calloc(1, sizeof(*background));
    int rc;

    if (background == NULL)
        return -ENOMEM;
    pthread_once(&once, watch_forks);
    background->options = *options;
    background->forks = forks;
    background->renew_ns = UINT64_MAX;
    pthread_mutex_init(&background->lock, NULL);
    pthread_mutex_init(&background->start_lock, NULL);
    background->is_started = options->is_only_driver;
    rc = options->is_only_driver ? start_thread(background) : 0;
    if (rc != 0) {
        free(background);
        return rc;
    }
    *background_out = background;
    return 0;
}

void capstan_background_destroy(struct capstan_background **background_p)
{
    struct capstan_background *background = *background_p;

    if (background == NULL)
        return;
    if (background->has_thread && !is_inherited(background)) {
        background->is_stopping = true;
        tell_thread(background);
        pthread_join(background->thread, NULL);
        close(background->wake_fd);
    }
    *background_p = NULL;
    for (size_t i = 0; i < background->nsessions; i++)
        capstan_session_close(&background->sessions[i]);
    free(background->sessions);
    free(background);
}
