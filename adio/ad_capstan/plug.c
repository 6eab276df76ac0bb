/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Batches consecutive nonblocking calls: a "plug" holds their requests back, so
 * that they are sent together.
 *
 * The happy path: a transfer that is started beside others joins the session's
 * plug. The plug ends when the program waits and has nothing else to do: no
 * transfer has ended since it last looked, so it will start no new ones, and at
 * most half of its transfers are at the servers.
 *
 * MPI does not tell which call is the last before the program computes. So a
 * thread ends every plug after HOLD_NS. It calls no MPI, is started at the
 * first plug, and sleeps without a timer while there are none.
 *
 * Possible failure modes are: no thread can be made (nothing is plugged).
 */
#include "adio/ad_capstan/priv.h"

#include "base/clock.h"

#include <pthread.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <time.h>

#define HOLD_NS (1 * NS_PER_MS)

enum timer_state { TIMER_NONE, TIMER_FAILED, TIMER_AWAKE, TIMER_ASLEEP };

/* Changed under the driver's lock. The thread reads the atomic ones without. */
static struct {
    enum timer_state state;
    pthread_t thread;
    sem_t woken;
    _Atomic uint64_t plugged_ns; /* when the last plug began */
    atomic_bool is_stopping;
} timer;

/* Under the driver's lock. */
static struct {
    uint64_t number;   /* of the last plug */
    bool is_announced; /* the next transfer joins it */
    unsigned nheld;    /* transfers in it; 0: nothing is plugged */
    unsigned nactive;  /* those, and all others under way */
    uint64_t nended;
} plug;

static void unplug(void)
{
    if (plug.nheld > 0 || plug.is_announced)
        adc_unplug_sessions();
    plug.nheld = 0;
    plug.is_announced = false;
}

/* Nap until the last plug is HOLD_NS old. @return false: it is already. */
static bool nap(void)
{
    uint64_t due_ns = timer.plugged_ns + HOLD_NS;
    uint64_t now_ns = clock_now(clock_real());

    if (now_ns >= due_ns)
        return false;
    nanosleep(&(struct timespec){.tv_nsec = (long)(due_ns - now_ns)}, NULL);
    return true;
}

static void *run(void *unused)
{
    while (!timer.is_stopping) {
        if (nap())
            continue;
        adc_enter();
        unplug();
        timer.state = TIMER_ASLEEP;
        adc_leave();
        sem_wait(&timer.woken);
    }
    return NULL;
}

/* Start the timer's thread, with all signals blocked. */
static bool start_thread(void)
{
    sigset_t all, before;
    int rc;

    sem_init(&timer.woken, 0, 0);
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    rc = pthread_create(&timer.thread, NULL, run, NULL);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc == 0;
}

/* Start or wake the timer for a new plug. @return false: there is no thread. */
static bool set_timer(void)
{
    timer.plugged_ns = clock_now(clock_real());
    if (timer.state == TIMER_NONE && !start_thread())
        timer.state = TIMER_FAILED;
    if (timer.state == TIMER_FAILED)
        return false;
    if (timer.state == TIMER_ASLEEP)
        sem_post(&timer.woken);
    timer.state = TIMER_AWAKE;
    return true;
}

void adc_plug(struct adio_file *file)
{
    adc_enter();
    plug.is_announced = plug.nheld > 0 || set_timer();
    if (plug.is_announced)
        capstan_session_plug(adc_session(file));
    adc_leave();
}

struct adc_ticket adc_plug_join(void)
{
    plug.nactive++;
    if (!plug.is_announced) {
        unplug();
        return (struct adc_ticket){0};
    }
    plug.is_announced = false;
    plug.number += plug.nheld++ == 0;
    return (struct adc_ticket){plug.number, plug.nended};
}

void adc_plug_leave(void)
{
    plug.nactive--;
    plug.nended++;
}

bool adc_plug_holds(struct adc_ticket *ticket)
{
    bool have_others_ended = ticket->nended != plug.nended;

    if (plug.nheld == 0 || ticket->plug != plug.number)
        return false;
    ticket->nended = plug.nended;
    if (have_others_ended || plug.nheld < plug.nactive / 2)
        return true;
    unplug();
    return false;
}

void adc_plug_stop(void)
{
    bool has_thread;

    adc_enter();
    has_thread = timer.state == TIMER_AWAKE || timer.state == TIMER_ASLEEP;
    adc_leave();
    if (has_thread) {
        timer.is_stopping = true;
        sem_post(&timer.woken);
        pthread_join(timer.thread, NULL);
        sem_destroy(&timer.woken);
    }
    timer.state = TIMER_NONE;
    timer.is_stopping = false;
}
