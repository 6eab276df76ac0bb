/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan-fuse: makes a mount, upgrades it, or ends it. `capstan mount` and
 * `capstan umount` run it.
 *
 * The happy path: what is at the mount point is looked at, a dead mount cleared
 * away; the process goes into the background and becomes the mount's keeper
 * (keeper.h); once a daemon serves, the parent, which has waited, returns.
 *
 * Possible failure modes are: a cluster that cannot be reached (nothing is
 * mounted); a mount point that is none; no /dev/fuse (libfuse says so).
 */
#include "mount/control.h"
#include "mount/daemon.h"
#include "mount/keeper.h"

#include "base/fd.h"
#include "base/mountinfo.h"

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#define USAGE 2
#define WAIT_SEC 60u /* for a daemon to end */

/* Block signals before any thread starts. Batch systems warn all processes of a job,
 * which then saves through the mount. So SIGUSR1, SIGUSR2 and the signals that were
 * ignored at the start stay pending, whatever handlers a library may install. */
static void block_signals(struct mount_options *given)
{
    static const int endings[] = {SIGINT, SIGTERM, SIGHUP};
    struct sigaction action;
    sigset_t blocked;

    sigemptyset(&given->signals);
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGUSR1);
    sigaddset(&blocked, SIGUSR2);
    for (size_t i = 0; i < sizeof(endings) / sizeof(endings[0]); i++) {
        sigaction(endings[i], NULL, &action);
        sigaddset(action.sa_handler == SIG_IGN ? &blocked : &given->signals, endings[i]);
    }
    pthread_sigmask(SIG_BLOCK, &blocked, NULL);
}

/* Open the log while a relative name still means the caller's directory. The
 * mount works without one. */
static void open_log(struct mount_options *given)
{
    if (given->log == NULL)
        return;
    given->log_fd =
        open(given->log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (given->log_fd < 0)
        fprintf(stderr, "capstan: %s: warning: no log is written: %m\n",
                given->log);
}

/* The parent returns when the child has mounted, or has failed and said why. */
static int serve_in_background(struct mount_options *given)
{
    int ends[2];
    char word;
    pid_t pid;

    if (pipe2(ends, O_CLOEXEC) != 0)
        return mount_fail("mount", strerror(errno));
    pid = fork();
    if (pid < 0)
        return mount_fail("mount", strerror(errno));
    if (pid == 0) {
        close(ends[0]);
        setsid();
        open_log(given);
        if (chdir("/") != 0)
            return mount_fail("/", strerror(errno));
        return keeper_run(given, ends[1]);
    }
    prctl(PR_SET_NAME, "capstan-mount"); /* not the daemon, for umount */
    close(ends[1]);
    if (read(ends[0], &word, 1) != 1)
        return EXIT_FAILURE;
    /* Until its first stat, Linux takes the mount's root for user 0's. In a user
     * namespace without that user, it then refuses all changes there. */
    if (geteuid() != 0)
        (void)!stat(given->point, &(struct stat){});
    return EXIT_SUCCESS;
}

/* The command line must end with the true name of the mount point, by which
 * umount finds the process. */
static int name_point(char **argv, int last, const char *path)
{
    if (strcmp(argv[last], path) == 0)
        return 0;
    argv[last] = strdup(path);
    if (argv[last] != NULL)
        execv("/proc/self/exe", argv);
    return mount_fail(path, strerror(errno));
}

/* Workers read the cluster file later, and would wait for their own mount. */
static bool would_hide_cluster(const struct mount_options *given)
{
    char file[PATH_MAX];

    return realpath(given->cluster, file) != NULL &&
           mountinfo_is_below(file, given->point);
}

static int do_mount(struct mount_options *given, char **argv, int last)
{
    enum point_state state;

    if (point_look(argv[last], given->point, &state) != 0)
        return EXIT_FAILURE;
    if (state == POINT_MOUNTED && given->is_foreground)
        return mount_fail(given->point, "a Capstan mount is already there");
    if (state == POINT_MOUNTED)
        return control_upgrade(given);
    if (given->is_upgrade)
        return mount_fail(given->point, state == POINT_DEAD
                                            ? "its mount is dead; mount it again"
                                            : "no Capstan mount");
    if (state == POINT_DEAD && point_clear(given->point) != 0)
        return EXIT_FAILURE;
    if (would_hide_cluster(given))
        return mount_fail(given->point, "a mount would hide the cluster file below "
                                  "it; choose another directory");
    if (name_point(argv, last, given->point) != 0)
        return EXIT_FAILURE;
    return given->is_foreground ? keeper_run(given, -1)
                               : serve_in_background(given);
}

static int usage(void)
{
    fputs("Usage: capstan-fuse --cluster FILE [--timeout SECONDS] "
          "[--cache SECONDS]\n"
          "           [--lazy] [--no-locks] [--log FILE] "
          "[--foreground]\n"
          "           [--close-to-open] [--options LIST] DIR\n"
          "       capstan-fuse --upgrade DIR\n"
          "       capstan-fuse --umount DIR\n"
          "'capstan mount --help' says more.\n",
          stderr);
    return USAGE;
}

static bool take_option(struct mount_options *given, int option)
{
    switch (option) {
    case 'c':
        given->cluster = optarg;
        return true;
    case 'l':
        given->log = optarg;
        return true;
    case 't':
        given->timeout_ms = (uint32_t)strtoul(optarg, NULL, 10) * 1000;
        return true;
    case 'k':
        given->cache_sec = strtod(optarg, NULL);
        return true;
    case 'm':
        given->for_kernel = optarg;
        return true;
    case 'K':
        given->keeper_fd = atoi(optarg);
        return true;
    case 0: /* a flag */
        return true;
    default:
        return false;
    }
}

int main(int argc, char **argv)
{
    static struct mount_options given = {
        .log_fd = -1, .cache_sec = -1, .keeper_fd = -1};
    static const struct option options[] = {
        {"cluster", required_argument, NULL, 'c'},
        {"log", required_argument, NULL, 'l'},
        {"timeout", required_argument, NULL, 't'},
        {"cache", required_argument, NULL, 'k'},
        {"options", required_argument, NULL, 'm'},
        {"foreground", no_argument, &given.is_foreground, true},
        {"pages", no_argument, NULL, 0}, /* a keeper of 0.9 may pass it on */
        {"close-to-open", no_argument, &given.is_close_to_open, true},
        {"lazy", no_argument, &given.is_lazy, true},
        {"no-locks", no_argument, &given.has_no_locks, true},
        {"umount", no_argument, &given.is_umount, true},
        {"upgrade", no_argument, &given.is_upgrade, true},
        {"keeper", required_argument, NULL, 'K'},
        {NULL, 0, NULL, 0}};
    int option;

    while ((option = getopt_long(argc, argv, "", options, NULL)) != -1)
        if (!take_option(&given, option))
            return usage();
    if (optind != argc - 1 || 
        (given.cluster == NULL && !given.is_umount && !given.is_upgrade))
        return usage();
    if (given.is_umount)
        return point_unmount(argv[optind], WAIT_SEC) == 0 ? EXIT_SUCCESS
                                                          : EXIT_FAILURE;
    block_signals(&given);
    fd_raise_limit();
    given.argv = argv;
    if (given.keeper_fd >= 0) {
        snprintf(given.point, sizeof(given.point), "%s", argv[optind]);
        return daemon_run(&given, given.keeper_fd, NULL);
    }
    return do_mount(&given, argv, optind);
}
