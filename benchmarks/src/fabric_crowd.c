/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A provider with as many processes as a cluster has: initiators, which stand
 * for ranks, each with every responder, which stand for targets. Two processes
 * alone have a processor each; more must share them, as ranks and targets do.
 *
 * The happy path: all processes are forked, open an endpoint, show its name in
 * shared memory and connect to every process of the other kind. Initiators
 * begin each repeat of each figure together and take the responders in turn;
 * responders answer what they are asked, and sleep when nobody asks, since
 * others want their processor. A value is the sum over all initiators.
 *
 * Two rows add what a file needs, so as to show what is left beside the fabric:
 * who reads sums what comes; who writes has sums made on both sides, and a copy
 * from where it was checked to where it belongs. The initiator does all of it.
 *
 * Possible failure modes are: no such provider (77), a process that dies: then
 * the parent ends the others and says so.
 */
#include "benchmarks/src/fabric.h"

#include "base/crc32c.h"
#include "benchmarks/src/past_caches.h"

#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define SPINS 8      /* of a responder, before it sleeps */
#define UNDER_WAY 16 /* RMA operations of an initiator */
#define WARM_S 0.2   /* TCP opens its windows in about half of that */

/* Between the processes. */
struct crowd {
    struct fabric_name names[2 * FABRIC_PEERS_MAX];
    atomic_uint nopen, nready; /* nready: initiators that came to a barrier */
    atomic_bool is_absent, is_over;
    double values[FABRIC_PEERS_MAX];
};

static struct crowd *crowd;
static const struct fabric_way *way;
static const struct fabric_crowd *shape;
static char *own, *file; /* FABRIC_MEMORY bytes each; file: initiators */
static struct fabric_counts counts;

static double now(void)
{
    struct timespec time;

    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void progress(void)
{
    uint64_t before = counts.sent + counts.received + counts.moved;

    way->progress(&counts);
    if (before == counts.sent + counts.received + counts.moved)
        sched_yield();
}

static void send_to(unsigned peer)
{
    way->turn_to(peer);
    while (!way->send('D'))
        progress();
}

/* Every initiator waits for all of them. */
static void gather(unsigned *nbarriers)
{
    atomic_fetch_add(&crowd->nready, 1);
    ++*nbarriers;
    while (atomic_load(&crowd->nready) < *nbarriers * shape->initiators)
        progress();
}

static void wait_for_answers(uint64_t want)
{
    while (counts.received < want)
        progress();
}

/* Requests a second, `depth` of them under way. */
static double ask(double seconds, size_t depth)
{
    uint64_t base = counts.received, n = 0;
    double start = now();

    do {
        for (unsigned i = 0; i < 64; i++, n++) {
            if (n >= depth)
                wait_for_answers(base + n - depth + 1);
            send_to((unsigned)(n % shape->responders));
        }
    } while (now() - start < seconds);
    wait_for_answers(base + n);
    return (double)n / (now() - start) / 1e3;
}

static void sum(size_t at, size_t size)
{
    volatile uint32_t crc = crc32c(0, own + at, size);

    (void)crc;
}

/* What is done with the bytes of a move: nothing, as one that reads a file, as one
 * that writes it. */
enum work { WORK_NONE, WORK_READ, WORK_WRITE };

static void work_on(enum work work, size_t at, size_t size)
{
    if (work != WORK_NONE)
        sum(at, size);
    if (work == WORK_WRITE) {
        sum(at, size);
        copy_past_caches(file + at, own + at, size);
    }
}

/* Writes have arrived when a message behind them was answered. Each initiator
 * has other bytes of a responder, as ranks have of a file: what all move again
 * and again must not be nearer to the processors than a file would be. */
static double move(unsigned self, double seconds, size_t size, bool is_write,
                   enum work work)
{
    uint64_t moved = counts.moved, received = counts.received, n = 0;
    double start = now();
    size_t at;

    do {
        while (n - (counts.moved - moved) >= UNDER_WAY)
            progress();
        way->turn_to((unsigned)(n % shape->responders));
        at = (n + self) * size % FABRIC_MEMORY;
        while (!way->move(is_write, at, size))
            progress();
        work_on(work, at, size);
        n++;
    } while (now() - start < seconds);
    while (counts.moved - moved < n)
        progress();
    for (unsigned i = 0; i < shape->responders; i++)
        send_to(i);
    wait_for_answers(received + shape->responders);
    return (double)n * (double)size / (now() - start) / 1e6;
}

static const struct crowd_figure {
    const char *name, *unit;
    size_t size;
    bool is_write;
    enum work work;
} figures[] = {
    {"request-reply, depth", "thousand/s", 1, false, WORK_NONE},
    {"request-reply, depth", "thousand/s", 32, false, WORK_NONE},
    {"rma read", "MB/s", 1 << 20, false, WORK_NONE},
    {"rma write", "MB/s", 65536, true, WORK_NONE},
    {"rma write", "MB/s", 1 << 20, true, WORK_NONE},
    {"rma write, as a read", "MB/s", 1 << 20, true, WORK_READ},
    {"rma read, as a write", "MB/s", 1 << 20, false, WORK_WRITE},
};

static double measure(unsigned self, const struct crowd_figure *figure)
{
    if (figure->size <= 32)
        return ask(shape->seconds, figure->size);
    return move(self, shape->seconds, figure->size, figure->is_write,
                figure->work);
}

static void initiate(unsigned self)
{
    unsigned nbarriers = 0;
    double sum;

    ask(shape->seconds / 4, 1); /* to connect and to warm up */
    move(self, WARM_S, 1 << 20, false, WORK_NONE);
    move(self, WARM_S, 1 << 20, true, WORK_NONE);
    for (size_t i = 0; i < sizeof(figures) / sizeof(figures[0]); i++)
        for (unsigned repeat = 0; repeat < shape->repeats; repeat++) {
            gather(&nbarriers);
            crowd->values[self] = measure(self, &figures[i]);
            gather(&nbarriers);
            sum = 0;
            for (unsigned k = 0; k < shape->initiators; k++)
                sum += crowd->values[k];
            if (self == 0)
                shape->tell(figures[i].name, figures[i].unit, figures[i].size,
                            sum);
        }
    atomic_store(&crowd->is_over, true);
}

static void respond(void)
{
    uint64_t answered[FABRIC_PEERS_MAX] = {0}, before;
    unsigned nidle = 0;

    while (!atomic_load(&crowd->is_over)) {
        before = counts.sent + counts.received;
        progress();
        nidle = before == counts.sent + counts.received ? nidle + 1 : 0;
        if (nidle > SPINS)
            way->rest();
        for (unsigned i = 0; i < shape->initiators; i++)
            for (; answered[i] < counts.received_from[i]; answered[i]++)
                send_to(i);
    }
}

/* A processor for each initiator, if there are as many: as mpirun(1) does it for
 * ranks. Responders go where there is room, as servers do. */
static void bind_initiator(unsigned number)
{
    cpu_set_t all, one;

    if (sched_getaffinity(0, sizeof(all), &all) != 0 ||
        (unsigned)CPU_COUNT(&all) < shape->initiators)
        return;
    CPU_ZERO(&one);
    for (int cpu = 0; cpu < CPU_SETSIZE; cpu++)
        if (CPU_ISSET(cpu, &all) && number-- == 0)
            CPU_SET(cpu, &one);
    sched_setaffinity(0, sizeof(one), &one);
}

/* Processes are numbered: initiators first. */
static int run(unsigned number, char *(*map)(void))
{
    bool is_initiator = number < shape->initiators;
    unsigned all = shape->initiators + shape->responders;
    unsigned first = is_initiator ? shape->initiators : 0;
    unsigned end = is_initiator ? all : shape->initiators;

    own = map();
    way = fabric_alone(shape->provider);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (is_initiator) {
        file = map();
        bind_initiator(number);
    } else {
        fabric_raw_may_rest();
    }
    if (way->open(shape->provider, own) != 0) {
        atomic_store(&crowd->is_absent, true);
        return 77;
    }
    way->name_get(&crowd->names[number]);
    atomic_fetch_add(&crowd->nopen, 1);
    while (atomic_load(&crowd->nopen) < all)
        if (atomic_load(&crowd->is_absent))
            return 77;
        else
            sched_yield();
    for (unsigned i = first; i < end; i++)
        way->connect(&crowd->names[i]);
    way->call_me(is_initiator ? number : 0);
    if (is_initiator)
        initiate(number);
    else
        respond();
    way->close(); /* "shm" leaves a file for each that is not closed */
    return 0;
}

/* One that failed leaves the others waiting: they go too. */
static int reap(const pid_t *pids, unsigned n)
{
    int status, rc = 0;

    while (wait(&status) > 0) {
        if (WIFEXITED(status) && WEXITSTATUS(status) == 0)
            continue;
        for (unsigned i = 0; i < n && rc == 0; i++)
            kill(pids[i], SIGKILL);
        if (rc == 0)
            rc = WIFEXITED(status) ? WEXITSTATUS(status) : 1;
    }
    return rc;
}

int fabric_crowd_run(const struct fabric_crowd *wanted, char *(*map)(void))
{
    unsigned all = wanted->initiators + wanted->responders;
    pid_t pids[2 * FABRIC_PEERS_MAX];

    shape = wanted;
    crowd = mmap(NULL, sizeof(*crowd), PROT_READ | PROT_WRITE,
                 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (crowd == MAP_FAILED)
        fabric_must("shared memory", -1);
    for (unsigned i = 0; i < all; i++) {
        pids[i] = fork();
        if (pids[i] == 0)
            _exit(run(i, map));
    }
    return reap(pids, all);
}
