/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan-server: serves the targets that the cluster file gives to one server.
 *
 * The happy path: options, cluster file, the map that counts (process/map.h),
 * one thread a target (process/target_threads.h); when they are open, a line on
 * stdout says so. One more thread follows the map (process/follower.h).
 * SIGTERM or SIGINT stops the threads, which drain, devices are unmounted, and
 * the program ends with 0. So it does when the map has the server no more.
 *
 * Possible failure modes are: wrong options (2); an address in use (3); any
 * other target that cannot be opened, or a cluster file that cannot be used
 * (1). One bad target stops the whole, unless it has copies on other servers: a
 * server that serves half of its targets would look like data loss.
 */
#include "base/env.h"
#include "base/err.h"
#include "base/fd.h"
#include "base/log.h"
#include "base/thread.h"
#include "config.h"
#include "server/device/priority.h"
#include "server/limits.h"
#include "server/notify.h"
#include "server/process/follower.h"
#include "server/process/child.h"

#include <ctype.h>
#include <errno.h>
#include <getopt.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MEMORY_MIN (16u << 20) /* less is a number without its unit */

enum exit_code {
    EXIT_DONE = 0,
    EXIT_REFUSED = 1,
    EXIT_USAGE = 2,
    EXIT_ADDRESS = 3,
};

struct options {
    const char *cluster; /* NULL: where cluster_load() looks */
    const char *name;
    uint64_t memory; /* 0: srv_default_memory() */
    int nice;
    bool needs_ports;
};

/* The thread that follows the cluster map. */
struct follower_thread {
    struct follower follower;
    pthread_t thread;
    bool is_started;
    struct thread_stop over;
};

static const char usage[] =
    "usage: capstan-server --name SERVER [--cluster FILE] [--log LEVEL]\n"
    "                      [--memory SIZE] [--nice N] [--need-ports]\n"
    "\n"
    "Serve the targets that the cluster file gives to SERVER.\n"
    "\n"
    "  -c, --cluster FILE  the cluster file; without it $CAPSTAN_CLUSTER,\n"
    "                      ~/.capstan/cluster.yaml, /etc/capstan/cluster.yaml\n"
    "  -n, --name SERVER   which of its servers this is\n"
    "  -l, --log LEVEL     error, warn, info or debug; default $CAPSTAN_LOG,\n"
    "                      else warn\n"
    "  -m, --memory SIZE   for sessions, buffers and caches, as 16G; default\n"
    "                      $CAPSTAN_SERVER_MEMORY, else a quarter of all\n"
    "  -N, --nice N        priority, -20 (first) to 19, where permitted;\n"
    "                      default -10\n"
    "  -p, --need-ports    end if any port is taken, even a copy's\n"
    "  -V, --version       say the version and exit\n"
    "  -h, --help          say this and exit\n"
    "\n"
    "Exit status: 0 stopped by SIGTERM or SIGINT, 1 refused to start,\n"
    "2 wrong options, 3 address in use.\n";

/*
 * Options.
 */

static bool set_log_level(const char *level)
{
    return log_is_level(level) && setenv("CAPSTAN_LOG", level, 1) == 0;
}

static bool parse_nice(const char *text, int *nice_out)
{
    char *end;
    long value = strtol(text, &end, 10);

    if (end == text || *end != '\0' || value < -20 || value > 19)
        return false;
    *nice_out = (int)value;
    return true;
}

static bool parse_memory(const char *what, const char *text,
                         uint64_t *memory_out)
{
    static const char units[] = "KMGT";
    char *end;
    uint64_t value = strtoull(text, &end, 10);
    const char *unit =
        *end != '\0' ? strchr(units, toupper((uint8_t)*end)) : NULL;
    unsigned shift = unit != NULL ? 10 * (unsigned)(unit - units + 1) : 0;

    *memory_out = value << shift;
    if (isdigit((uint8_t)*text) && end[unit != NULL] == '\0' &&
        value < UINT64_MAX >> shift && *memory_out >= MEMORY_MIN)
        return true;
    fprintf(stderr, "capstan-server: %s: not a size from 16M up, such as 8G: %s\n",
            what, text);
    return false;
}

/* @return -1 to go on, or the exit code. */
static int take_option(int option, struct options *options)
{
    switch (option) {
    case 'c':
        options->cluster = optarg;
        return -1;
    case 'n':
        options->name = optarg;
        return -1;
    case 'l':
        if (set_log_level(optarg))
            return -1;
        fprintf(stderr, "capstan-server: no such log level: %s\n", optarg);
        return EXIT_USAGE;
    case 'm':
        return parse_memory("--memory", optarg, &options->memory) ? -1
                                                                  : EXIT_USAGE;
    case 'N':
        if (parse_nice(optarg, &options->nice))
            return -1;
        fprintf(stderr, "capstan-server: no such nice value: %s\n", optarg);
        return EXIT_USAGE;
    case 'p':
        options->needs_ports = true;
        return -1;
    case 'V':
        puts("capstan-server " PACKAGE_VERSION);
        return EXIT_DONE;
    case 'h':
        fputs(usage, stdout);
        return EXIT_DONE;
    default:
        return EXIT_USAGE; /* getopt has said why */
    }
}

static int parse_options(int argc, char **argv, struct options *options_out)
{
    static const struct option known[] = {
        {"cluster", required_argument, NULL, 'c'},
        {"name", required_argument, NULL, 'n'},
        {"log", required_argument, NULL, 'l'},
        {"memory", required_argument, NULL, 'm'},
        {"nice", required_argument, NULL, 'N'},
        {"need-ports", no_argument, NULL, 'p'},
        {"version", no_argument, NULL, 'V'},
        {"help", no_argument, NULL, 'h'},
        {NULL, 0, NULL, 0},
    };
    const char *memory = env_text(ENV_SERVER_MEMORY);
    int option, rc;

    while ((option = getopt_long(argc, argv, "c:n:l:m:N:pVh", known, NULL)) !=
           -1) {
        rc = take_option(option, options_out);
        if (rc >= 0)
            return rc;
    }
    if (options_out->memory == 0 && memory != NULL &&
        !parse_memory("CAPSTAN_SERVER_MEMORY", memory, &options_out->memory))
        return EXIT_USAGE;
    if (options_out->name != NULL && optind == argc)
        return -1;
    fputs(usage, stderr);
    return EXIT_USAGE;
}

/*
 * Threads.
 */

static void *follow(void *arg)
{
    struct follower_thread *self = arg;

    while (!thread_stop_wait(&self->over, FOLLOWER_TURN_NS))
        if (!follower_turn(&self->follower)) {
            sigqueue(getpid(), SIGTERM, (union sigval){0});
            break;
        }
    return NULL;
}

static void start_following(struct follower_thread *self)
{
    int rc;

    thread_stop_init(&self->over);
    rc = pthread_create(&self->thread, NULL, follow, self);
    self->is_started = rc == 0;
    if (rc != 0)
        log_error("cannot start a thread: %s", err_text(-rc));
}

static void stop_following(struct follower_thread *self)
{
    if (!self->is_started)
        return;
    thread_stop_raise(&self->over);
    pthread_join(self->thread, NULL);
}

/* Wait a second for the order to stop. A server that was started with SIGTERM
 * ignored, as in a job that Slurm may warn, takes it only from sigqueue(3).
 * @return the signal, or -1. */
static int await_stop(const sigset_t *signals)
{
    const struct timespec second = {1, 0};
    struct sigaction term;
    siginfo_t info;
    int number = sigtimedwait(signals, &info, &second);

    if (number < 0 || info.si_code == SI_QUEUE ||
        sigaction(SIGTERM, NULL, &term) != 0 || term.sa_handler != SIG_IGN)
        return number;
    log_info("serving on until `capstan down`: %s", strsignal(number));
    return -1;
}

/* They are open: say so, and wait for the end. */
static void attend(struct follower_thread *self, const sigset_t *signals)
{
    const struct host *host = self->follower.host;
    const struct cluster_server *server =
        cluster_server(host->cluster, host->name);
    struct srv_child keeper = {.file = self->follower.map.file,
                            .server = host->name};
    struct srv_child coder = {
        .file = keeper.file, .server = keeper.server, .is_coder = true};
    int number;

    self->follower.host->has_slices = host->cluster->nslice_targets > 0;
    printf("capstan-server %s ready: %u targets\n", host->name,
           server->targets_count);
    fflush(stdout);
    start_following(self);
    notify_ready();
    while ((number = await_stop(signals)) < 0) {
        srv_child_supervise(&keeper, atomic_load(&host->upkeep));
        srv_child_supervise(&coder, host->has_slices ? UPKEEP_BEGUN : 0);
    }
    srv_child_supervise(&keeper, 0);
    srv_child_supervise(&coder, 0);
    log_info("stopping: %s", strsignal(number));
    stop_following(self);
}

/*
 * The process.
 */

/* Signals come through sigtimedwait() only; threads inherit the mask. A write
 * beyond RLIMIT_FSIZE is an error of that write. */
static void block_signals(sigset_t *signals_out)
{
    sigemptyset(signals_out);
    sigaddset(signals_out, SIGTERM);
    sigaddset(signals_out, SIGINT);
    pthread_sigmask(SIG_BLOCK, signals_out, NULL);
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);
}

static int run_server(const struct options *options, const sigset_t *signals)
{
    char text[CLUSTER_TEXT_MAX], file[PATH_MAX];
    struct host host = {.name = options->name,
                        .memory = options->memory != 0 ? options->memory
                                                       : srv_default_memory(),
                        .needs_ports = options->needs_ports};
    struct follower_thread thread = {.is_started = false};
    int rc;

    if (cluster_load(options->cluster, &host.cluster, text) != 0) {
        log_error("%s", text);
        return EXIT_REFUSED;
    }
    net_prepare_server(host.cluster->rdma_provider != NULL
                           ? host.cluster->rdma_provider
                           : host.cluster->provider);
    cluster_path(options->cluster, file);
    rc = follower_start(&thread.follower, &host, file);
    if (rc == 0)
        attend(&thread, signals);
    follower_stop(&thread.follower);
    cluster_destroy(&host.cluster);
    if (rc == -EADDRINUSE)
        return EXIT_ADDRESS;
    return rc == 0 ? EXIT_DONE : EXIT_REFUSED;
}

int main(int argc, char **argv)
{
    struct options options = {.nice = SRV_NICE_DEFAULT};
    sigset_t signals;
    int rc;

    rc = parse_options(argc, argv, &options);
    if (rc >= 0)
        return rc;
    log_as_service();
    env_check();
    block_signals(&signals);
    fd_raise_limit();
    srv_priority_set(options.nice);
    return run_server(&options, &signals);
}
