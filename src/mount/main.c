/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan-fuse: the daemon of a mount, and its end. `capstan mount` and
 * `capstan umount` run it.
 *
 * The happy path: what is at the mount point is looked at, a dead mount cleared
 * away; the process goes into the background, asks the cluster for its root,
 * mounts and starts its thread pool; then the parent, which has waited, returns. The
 * mount ends when it is unmounted, by anybody, or by a signal.
 *
 * Possible failure modes are: a cluster that cannot be reached (nothing is
 * mounted); a mount point that is none; no /dev/fuse (libfuse says so); a
 * signal while programs use the mount (it stays, since they would go on to write
 * into the directory below it).
 */
#include "mount/channel.h"
#include "mount/leases.h"
#include "mount/log_relay.h"
#include "mount/open.h"
#include "mount/parked.h"
#include "mount/point.h"
#include "mount/read.h"
#include "mount/recalls.h"
#include "mount/refresh.h"
#include "mount/twins.h"

#include "base/fd.h"
#include "base/mountinfo.h"

#include <capstan/mount.h>

#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#define USAGE 2
#define CLOSE_TO_OPEN_SEC 1.0 /* for names of directories */
#define CACHE_BYTES ((size_t)256 << 20) /* of names and attributes */
#define WAIT_SEC 60u /* for a daemon to end */

struct mount_options {
    const char *cluster;
    const char *log;
    int log_fd; /* -1: none */
    struct log_relay relay; /* without a log_fd */
    uint32_t timeout_ms;
    const char *for_kernel; /* for the kernel; may be NULL */
    double cache_sec;          /* negative: by the mode */
    bool is_foreground;
    bool has_pages;
    bool is_lazy;
    bool has_no_locks;
    bool is_close_to_open;
    bool is_umount;
    char point[PATH_MAX];
    char device[POINT_DEVICE_MAX]; /* of the mount */
    sigset_t signals;              /* that end it */
};

static int fail(const char *object, const char *cause)
{
    fprintf(stderr, "capstan: %s: %s\n", object, cause);
    return EXIT_FAILURE;
}

/* Do not mount what would then only hang. The session then takes the recalls. */
static int join_cluster(const struct capstan_options *options, struct fuse_fs *fs,
                        struct capstan_session **session_out)
{
    struct capstan_session *session;
    struct capstan_stat stat;
    int rc = capstan_session_open(options, &session);

    if (rc != 0)
        return fail("mount", capstan_open_error());
    fs_adopt_session(fs, session);
    rc = capstan_stat(session, "/", &stat);
    if (rc != 0) {
        fail("mount", capstan_session_error(session));
        capstan_session_close(&session);
    }
    *session_out = session;
    return rc;
}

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

/* A signal unmounts, unless the mount is busy; the thread pool then ends by itself.
 * The second one ends the process too, and leaves a busy mount dead. */
static void *watch_signals(void *ctx)
{
    const struct mount_options *given = ctx;
    int number;

    sigwait(&given->signals, &number);
    if (point_unmount_own(given->point, given->device) != 0)
        fail(given->point, "stays mounted; another signal ends its daemon");
    sigwait(&given->signals, &number);
    point_unmount_own(given->point, given->device);
    _exit(fail(given->point, "a second signal has ended its daemon"));
}

static int start_watch(struct mount_options *given)
{
    pthread_t thread;
    int rc;

    signal(SIGPIPE, SIG_IGN);
    pthread_sigmask(SIG_BLOCK, &given->signals, NULL);
    rc = pthread_create(&thread, NULL, watch_signals, given);
    if (rc == 0)
        pthread_detach(thread);
    return -rc;
}

/* Let go of the terminal, and tell the parent that the mount is there. */
static void settle(struct mount_options *given, int ready)
{
    int fd;

    if (ready < 0)
        return;
    fd = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (fd >= 0) {
        dup2(fd, STDIN_FILENO);
        dup2(fd, STDOUT_FILENO);
    }
    if (given->log_fd >= 0)
        fd = given->log_fd;
    else if (log_relay_start(&given->relay, given->point) == 0)
        fd = -1;
    if (fd >= 0)
        dup2(fd, STDERR_FILENO);
    (void)!write(ready, "", 1);
    close(ready);
}

/* The kernel lets everybody open a device file, so those need the option `dev`. A
 * later option overrides an earlier one. */
static struct fuse_session *new_session(const struct mount_options *given,
                                        struct fuse_fs *fs)
{
    struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
    struct fuse_session *fuse = NULL;
    struct fuse_lowlevel_ops ops;
    char *fsname = NULL, *options = NULL, *escaped = NULL;

    fs_ops(&ops);
    ops.init = channel_want;
    if (asprintf(&fsname, "fsname=" MOUNTINFO_SOURCE "%s", given->cluster) < 0 ||
        fuse_opt_add_opt_escaped(&escaped, fsname) != 0 ||
        asprintf(&options, "%s,subtype=capstan,max_read=%u%s%s%s", escaped,
                 WORKER_IO_MAX, geteuid() == 0 ? ",allow_other,nodev,suid" : "",
                 given->for_kernel != NULL ? "," : "",
                 given->for_kernel != NULL ? given->for_kernel : "") < 0 ||
        fuse_opt_add_arg(&args, "capstan-fuse") != 0 ||
        fuse_opt_add_arg(&args, "-o") != 0 ||
        fuse_opt_add_arg(&args, options) != 0)
        fail(given->point, strerror(ENOMEM));
    else
        fuse = fuse_session_new(&args, &ops, sizeof(ops), fs);
    free(fsname);
    free(escaped);
    free(options);
    fuse_opt_free_args(&args);
    return fuse;
}

/* @param ready  where the parent waits for word, or -1. */
static int serve(struct mount_options *given, struct fuse_fs *fs, int ready)
{
    struct capstan_options options = {given->cluster, given->timeout_ms};
    struct fuse_session *fuse;
    struct capstan_session *listener;
    struct recalls *recalls = NULL;
    struct thread_pool *pool;
    int rc = EXIT_FAILURE;

    if (join_cluster(&options, fs, &listener) != 0)
        return rc;
    fuse = new_session(given, fs);
    if (fuse == NULL)
        goto end_listener;
    if (channel_mount(fuse, given->point) != 0)
        goto end_session;
    point_device(given->point, given->device);
    fs->fuse = fuse;
    fs->point = given->point;
    fs->options = &options;
    if (start_watch(given) != 0) {
        fail("mount", "no thread for signals");
        goto end_mount;
    }
    fs->reads = reads_create(&options);
    fs->pages = pages_create();
    fs->twins = twins_create(&(struct twins_config){fuse, &fs->changes, twins_bound()});
    if (fs->pages != NULL)
        capstan_grants_on_end(fs->grants, refresh_recall, fs);
    if (given->is_close_to_open)
        fs->behind = behind_create(fs, &options);
    if (fs->reads == NULL || fs->pages == NULL || fs->twins == NULL ||
        parked_start(fs) != 0 ||
        (given->is_close_to_open && fs->behind == NULL) ||
        leases_start(fs, &options) != 0 || recalls_start(&listener, &recalls) != 0) {
        fail("mount", strerror(ENOMEM));
        goto end_mount;
    }
    if (thread_pool_start(fuse, &options, fs_adopt_session, fs, &pool) != 0) {
        fail("mount", capstan_open_error());
        goto end_mount;
    }
    settle(given, ready);
    thread_pool_wait(&pool);
    rc = EXIT_SUCCESS;
end_mount:
    behind_destroy(&fs->behind);
    leases_stop(fs);
    parked_stop(fs);
    reads_destroy(&fs->reads);
    twins_destroy(&fs->twins);
    recalls_stop(&recalls);
    fuse_session_unmount(fuse);
end_session:
    fuse_session_destroy(fuse);
end_listener:
    capstan_session_close(&listener);
    return rc;
}

/* Up to WORKERS_MAX sessions, each with a connection to every target, of which one
 * request at a time needs few buffers: 4 MB of them a connection instead of 16.
 * What the environment says goes first. */
static void be_frugal(void)
{
    setenv("FI_OFI_RXM_MSG_RX_SIZE", "16", 0);
    setenv("FI_OFI_RXM_MSG_TX_SIZE", "16", 0);
}

/* Linux leaves `dirsync` to the file system, and `sync` includes it. */
static bool wants_dirsync(const char *list)
{
    bool is_dirsync = false, is_sync = false;

    while (list != NULL && *list != '\0') {
        size_t len = strcspn(list, ",");

        if (len == strlen("dirsync") && strncmp(list, "dirsync", len) == 0)
            is_dirsync = true;
        if (len == strlen("sync") && strncmp(list, "sync", len) == 0)
            is_sync = true;
        if (len == strlen("async") && strncmp(list, "async", len) == 0)
            is_sync = false;
        list += len + (list[len] == ',');
    }
    return is_dirsync || is_sync;
}

static int serve_all(struct mount_options *given, int ready)
{
    static struct fuse_fs fs;
    int rc;

    if (given->cache_sec < 0)
        given->cache_sec = given->is_close_to_open ? CLOSE_TO_OPEN_SEC : 0;
    fs.cache_sec = given->cache_sec;
    fs.timeout_ms = given->timeout_ms;
    fs.uid = geteuid();
    fs.gid = getegid();
    fs.is_shared = fs.uid == 0;
    fs.has_pages = given->has_pages;
    fs.is_lazy = given->is_lazy;
    fs.is_dirsync = wants_dirsync(given->for_kernel);
    fs.has_no_locks = given->has_no_locks;
    be_frugal();
    if (getentropy(&fs.holder, sizeof(fs.holder)) != 0)
        return fail("mount", strerror(errno));
    fs.nodes = nodes_create();
    if (fs.nodes == NULL || capstan_grants_create(CACHE_BYTES, &fs.grants) != 0 ||
        opens_create(&fs.opens) != 0) {
        capstan_grants_destroy(&fs.grants);
        nodes_destroy(&fs.nodes);
        return fail("mount", strerror(ENOMEM));
    }
    fs.flushes = (struct flushes){PTHREAD_MUTEX_INITIALIZER, NULL, true};
    recent_init(&fs.recent);
    keep_init(&fs.keep);
    appends_init(&fs.appends);
    rc = serve(given, &fs, ready);
    opens_destroy(&fs.opens);
    nodes_destroy(&fs.nodes);
    pages_destroy(&fs.pages);
    recent_fini(&fs.recent);
    capstan_grants_destroy(&fs.grants);
    log_relay_stop(&given->relay);
    return rc;
}

/* Open the log while a relative name still means the caller's directory. The
 * mount works without one. */
static void open_log(struct mount_options *given)
{
    if (given->log == NULL)
        return;
    given->log_fd =
        open(given->log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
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
        return fail("mount", strerror(errno));
    pid = fork();
    if (pid < 0)
        return fail("mount", strerror(errno));
    if (pid == 0) {
        close(ends[0]);
        setsid();
        open_log(given);
        if (chdir("/") != 0)
            return fail("/", strerror(errno));
        return serve_all(given, ends[1]);
    }
    prctl(PR_SET_NAME, "capstan-mount"); /* not the daemon, for umount */
    close(ends[1]);
    return read(ends[0], &word, 1) == 1 ? EXIT_SUCCESS : EXIT_FAILURE;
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
    return fail(path, strerror(errno));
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
    if (state == POINT_MOUNTED)
        return fail(given->point, "a Capstan mount is already there");
    if (state == POINT_DEAD && point_clear(given->point) != 0)
        return EXIT_FAILURE;
    if (would_hide_cluster(given))
        return fail(given->point, "a mount would hide the cluster file below "
                                  "it; choose another directory");
    if (name_point(argv, last, given->point) != 0)
        return EXIT_FAILURE;
    prctl(PR_SET_NAME, "capstan-fuse");
    return given->is_foreground ? serve_all(given, -1)
                               : serve_in_background(given);
}

static int usage(void)
{
    fputs("Usage: capstan-fuse --cluster FILE [--timeout SECONDS] "
          "[--cache SECONDS]\n"
          "           [--pages] [--lazy] [--no-locks] [--log FILE] "
          "[--foreground]\n"
          "           [--close-to-open] [--options LIST] DIR\n"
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
    case 'f':
        given->is_foreground = true;
        return true;
    case 'p':
        given->has_pages = true;
        return true;
    case 'o':
        given->is_close_to_open = true;
        return true;
    case 'z':
        given->is_lazy = true;
        return true;
    case 'n':
        given->has_no_locks = true;
        return true;
    case 'u':
        given->is_umount = true;
        return true;
    default:
        return false;
    }
}

int main(int argc, char **argv)
{
    static const struct option options[] = {
        {"cluster", required_argument, NULL, 'c'},
        {"log", required_argument, NULL, 'l'},
        {"timeout", required_argument, NULL, 't'},
        {"cache", required_argument, NULL, 'k'},
        {"options", required_argument, NULL, 'm'},
        {"foreground", no_argument, NULL, 'f'},
        {"pages", no_argument, NULL, 'p'},
        {"close-to-open", no_argument, NULL, 'o'},
        {"lazy", no_argument, NULL, 'z'},
        {"no-locks", no_argument, NULL, 'n'},
        {"umount", no_argument, NULL, 'u'},
        {NULL, 0, NULL, 0}};
    static struct mount_options given = {.log_fd = -1, .cache_sec = -1};
    int option;

    while ((option = getopt_long(argc, argv, "", options, NULL)) != -1)
        if (!take_option(&given, option))
            return usage();
    if (optind != argc - 1 || (given.cluster == NULL && !given.is_umount))
        return usage();
    if (given.is_umount)
        return point_unmount(argv[optind], WAIT_SEC) == 0 ? EXIT_SUCCESS
                                                          : EXIT_FAILURE;
    block_signals(&given);
    fd_raise_limit();
    return do_mount(&given, argv, optind);
}
