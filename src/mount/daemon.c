/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: the daemon asks the cluster for its root, and tells its keeper. It gets
 * /dev/fuse, restores what the state has, and starts its thread pool, which serves the
 * requests that were left before any new one. It ends when the mount is unmounted, by
 * anybody, or by a signal.
 *
 * Possible failure modes are: a cluster that cannot be reached (nothing is mounted or
 * upgraded, but a restart goes on); a signal while programs use the mount (it stays,
 * since they would go on to write into the directory below it); a keeper that is killed
 * (the daemon goes on, but has no successor).
 */
#include "mount/daemon.h"

#include "base/clock.h"
#include "base/rng.h"
#include "mount/channel.h"
#include "mount/control.h"
#include "mount/dir.h"
#include "mount/file.h"
#include "mount/leases.h"
#include "mount/log_relay.h"
#include "mount/parked.h"
#include "mount/procs.h"
#include "mount/read.h"
#include "mount/recalls.h"
#include "mount/refresh.h"

#include <capstan/mount.h>

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define CLOSE_TO_OPEN_SEC 1.0           /* for names of directories */
#define CACHE_BYTES ((size_t)256 << 20) /* of names and attributes */
#define LOANS_NS                                                               \
    (150 * NS_PER_MS) /* until the kernel has given up what was lent */

struct daemon {
    struct mount_options *given;
    struct capstan_options options;
    struct state *state;
    int keeper, device;
    struct log_relay relay;
    struct recalls recalls;
    struct fuse_fs fs;
};

static struct daemon self = {.device = -1};

static int refuse(const char *cause)
{
    if (self.state != NULL && self.state->head->daemons == 0)
        return mount_fail("mount", cause);
    control_send(self.keeper, CONTROL_FAILED, cause, -1, -1);
    return EXIT_FAILURE;
}

/*
 * Signals.
 */

/* @return the number of signals so far. The keeper passes its own on, with their count. */
static int await_signal(int *nown_inout)
{
    siginfo_t info;

    while (sigwaitinfo(&self.given->signals, &info) < 0)
        ;
    return info.si_code == SI_QUEUE ? info.si_value.sival_int : ++*nown_inout;
}

/* A signal unmounts, unless the mount is busy; the thread pool then ends by itself.
 * The second one ends the process too, and leaves a busy mount dead. */
static void *watch_signals(void *ctx)
{
    const struct mount_options *given = self.given;
    int nown = 0, count = await_signal(&nown);

    if (count < 2 && point_unmount_own(given->point, given->device) != 0)
        mount_fail(given->point,
                   "stays mounted; another signal ends its daemon");
    while (count < 2)
        count = await_signal(&nown);
    point_unmount_own(given->point, given->device);
    self.state->head->is_ending = DAEMON_SIGNALED;
    _exit(mount_fail(given->point, "a second signal has ended its daemon"));
}

/* A core dump would wait for all threads, and one of them may wait for this mount. So a
 * copy of the process dumps, and the process itself is killed. */
static void on_crash(int number)
{
    self.state->head->crash = (uint32_t)number;
    if (syscall(SYS_clone, SIGCHLD, 0, 0, 0, 0) != 0)
        kill(getpid(), SIGKILL);
    for (int fd = STDERR_FILENO + 1; fd <= self.device || fd <= self.keeper;
         fd++)
        close(fd);
    kill(getpid(), number);
}

static int start_watch(void)
{
    static const int faults[] = {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV};
    const struct sigaction action = {
        .sa_handler = on_crash, .sa_flags = (int)(SA_RESETHAND | SA_NODEFER)};
    struct sigaction old;
    pthread_t thread;
    int rc;

    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++)
        if (sigaction(faults[i], NULL, &old) == 0 && old.sa_handler == SIG_DFL)
            sigaction(faults[i], &action, NULL);
    rc = pthread_create(&thread, NULL, watch_signals, NULL);
    if (rc == 0)
        pthread_detach(thread);
    return -rc;
}

void daemon_leave_terminal(const struct mount_options *given)
{
    int fd = open("/dev/null", O_RDWR | O_CLOEXEC);

    if (fd < 0)
        return;
    dup2(fd, STDIN_FILENO);
    dup2(fd, STDOUT_FILENO);
    dup2(given->log_fd >= 0 ? given->log_fd : fd, STDERR_FILENO);
    if (fd > STDERR_FILENO)
        close(fd);
}

static void start_log(void)
{
    if (self.given->is_foreground)
        return;
    daemon_leave_terminal(self.given);
    if (self.given->log_fd < 0)
        log_relay_start(&self.relay, self.given->point);
}

/*
 * The start.
 */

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

static int init_fs(struct fuse_fs *fs, const struct mount_options *given)
{
    bool has_others = given->for_kernel != NULL &&
                      strstr(given->for_kernel, "allow_other") != NULL;

    fs->point = given->point;
    fs->options = &self.options;
    fs->state = self.state;
    fs->cache_sec = given->cache_sec >= 0     ? given->cache_sec
                    : given->is_close_to_open ? CLOSE_TO_OPEN_SEC
                                              : 0;
    fs->timeout_ms = given->timeout_ms;
    fs->uid = geteuid();
    fs->gid = getegid();
    fs->is_shared = fs->uid == 0;
    fs->is_lazy = given->is_lazy;
    fs->is_dirsync = wants_dirsync(given->for_kernel);
    fs->has_no_locks = given->has_no_locks;
    fs->unsynced_names = self.state->parts[PART_NAMES].items;
    fs->flushes = (struct flushes){PTHREAD_MUTEX_INITIALIZER, NULL, true};
    pthread_mutex_init(&fs->recent.lock, NULL);
    appends_init(&fs->appends, fs->state->head->appends);
    fs->nodes = nodes_create(has_others ? 0 : fs->uid);
    fs->pages = pages_create();
    fs->reads = reads_create(&self.options);
    fs->opens = opens_create(&fs->handles);
    return fs->nodes == NULL || fs->pages == NULL || fs->reads == NULL ||
                   fs->opens == NULL ||
                   capstan_grants_create(CACHE_BYTES, &fs->grants) != 0
               ? refuse(strerror(ENOMEM))
               : 0;
}

static int open_listener(void)
{
    if (capstan_journal_open(&self.options, &self.state->head->listener,
                             &self.recalls.session) != 0)
        return refuse(capstan_open_error());
    fs_adopt_session(&self.fs, self.recalls.session);
    return 0;
}

/* Do not take over what would then only hang. Beside another daemon, that needs a session
 * that is not the mount's. */
static int reach_cluster(void)
{
    struct capstan_session *other = NULL, *session;
    struct capstan_stat stat;
    int rc;

    if (self.state->head->daemons == 0) {
        capstan_passes_keep_in(self.state->parts[PART_PASSES].items);
        rc = open_listener();
    } else if ((rc = capstan_session_open(&self.options, &other)) != 0) {
        rc = refuse(capstan_open_error());
    }
    if (rc != 0)
        return rc;
    session = other != NULL ? other : self.recalls.session;
    if (capstan_stat(session, "/", &stat) != 0)
        rc = refuse(capstan_session_error(session));
    capstan_session_close(&other);
    return rc;
}

static int await_turn(void)
{
    struct control_message message;

    control_send(self.keeper, CONTROL_READY, "", -1, -1);
    if (control_receive(self.keeper, &message) != CONTROL_GO ||
        message.fds[0] < 0)
        return EXIT_FAILURE;
    self.device = message.fds[0];
    snprintf(self.given->device, sizeof(self.given->device), "%.*s",
             POINT_DEVICE_MAX - 1, message.text);
    pthread_mutex_lock(&self.state->head->main_alive);
    control_send(self.keeper, CONTROL_ALIVE, "", -1, -1);
    return 0;
}

/*
 * This daemon does not know what the last one has lent to the kernel, and could not take
 * it back. Short loans are waited out. For long ones it comes as another mount, so that the
 * servers hold changes back until the last daemon's leases are over.
 */
static int succeed(void)
{
    struct state_head *head = self.state->head;
    uint64_t now = clock_now(clock_real());

    if (now < head->died_ns + LOANS_NS)
        usleep((useconds_t)((head->died_ns + LOANS_NS - now) / NS_PER_US));
    nodes_inherit(self.fs.nodes);
    if (self.fs.cache_sec > KEEP_SEC)
        head->holder = rng_id();
    return open_listener();
}

static int restore(struct fuse_fs *fs)
{
    int rc = handles_init(&fs->handles, &fs->requests);

    if (rc == 0)
        rc = nodes_keep_aliases(fs->nodes, self.state->parts[PART_ALIASES],
                                &self.state->head->last_alias);
    fs->twins = twins_create(&(struct twins_config){fs->fuse, self.state});
    if (self.given->is_close_to_open)
        fs->behind = behind_create(fs);
    if (fs->twins == NULL ||
        (self.given->is_close_to_open && fs->behind == NULL))
        rc = -ENOMEM;
    for (struct handle_record *record = NULL;
         rc == 0 && (record = handles_next(&fs->handles, record)) != NULL;)
        rc = record->parent != 0 ? dir_restore(fs, record)
                                 : file_restore(fs, record);
    if (rc != 0)
        return rc;
    channel_resume(fs); /* until then, libfuse sends no drop of the twins' */
    return twins_restore(fs->twins);
}

static int start_threads(struct fuse_fs *fs)
{
    int rc = start_watch();

    capstan_grants_on_end(fs->grants, refresh_recall, fs);
    if (rc == 0)
        rc = parked_start(fs);
    if (rc == 0)
        rc = recalls_start(&self.recalls);
    if (rc == 0)
        rc = leases_start(fs);
    return rc != 0 ? rc : behind_start(fs->behind);
}

static void count_restart(void)
{
    struct capstan_session *session;
    struct capstan_stat stat;

    if (capstan_session_open(&self.options, &session) != 0)
        return;
    capstan_session_count_restart(session);
    capstan_stat(session, "/", &stat);
    capstan_session_close(&session);
}

static int serve(struct fuse_fs *fs)
{
    bool is_first = self.state->head->daemons == 0;
    struct thread_pool *pool;
    int rc;

    if (!is_first) {
        start_log();
        capstan_passes_keep_in(self.state->parts[PART_PASSES].items);
    }
    rc = requests_init(&fs->requests, self.state, self.device, &self.options,
                       &fs->appends);
    if (rc == 0 && !is_first && succeed() != 0)
        return EXIT_FAILURE;
    if (rc == 0 && (fs->fuse = channel_attach(fs, self.device)) == NULL)
        return refuse("libfuse cannot serve it");
    if (rc != 0 || (rc = restore(fs)) != 0 || (rc = start_threads(fs)) != 0)
        return refuse(strerror(-rc));
    if (thread_pool_start(&(struct pool_config){fs->fuse, &self.options,
                                                &fs->requests, fs_adopt_session,
                                                fs},
                          &pool) != 0)
        return refuse(capstan_open_error());
    if (is_first)
        start_log();
    self.state->head->daemons++;
    control_send(self.keeper, CONTROL_SERVING, "", -1, -1);
    if (!is_first)
        count_restart();
    thread_pool_wait(&pool);
    self.state->head->is_ending = DAEMON_UNMOUNTED;
    return EXIT_SUCCESS;
}

/* Send what is left, and end the threads and their sessions. Only after an unmount: a
 * daemon that fails must leave the state as it is. */
static void clean_up(struct fuse_fs *fs)
{
    behind_stop(fs->behind);
    leases_stop(fs->leases);
    parked_stop(fs);
    reads_destroy(&fs->reads);
    twins_destroy(&fs->twins);
    recalls_stop(&self.recalls);
    log_relay_stop(&self.relay);
}

static int receive_state(void)
{
    static struct state state;
    struct control_message message;
    int rc = -EPROTO;

    prctl(PR_SET_NAME, PROCS_DAEMON);
    fcntl(self.keeper, F_SETFD, FD_CLOEXEC);
    if (control_receive(self.keeper, &message) == CONTROL_STATE)
        rc = state_open(message.fds[0], &state);
    if (rc != 0)
        return refuse(rc == -EPROTO ? "the new release cannot take its state "
                                      "over; unmount it to upgrade it"
                                    : strerror(-rc));
    self.given->log_fd = message.fds[1];
    self.state = &state;
    return strcmp(message.text, CONTROL_BESIDE) == 0 ? reach_cluster() : 0;
}

/* Up to WORKERS_MAX sessions, each with a connection to every target, of which one
 * request at a time needs few buffers: 4 MB of them a connection instead of 16.
 * What the environment says goes first. */
static void be_frugal(void)
{
    setenv("FI_OFI_RXM_MSG_RX_SIZE", "16", 0);
    setenv("FI_OFI_RXM_MSG_TX_SIZE", "16", 0);
}

int daemon_run(struct mount_options *given, int keeper, struct state *state)
{
    self.given = given;
    self.options = (struct capstan_options){given->cluster, given->timeout_ms};
    self.keeper = keeper;
    self.state = state;
    be_frugal();
    if ((state == NULL && receive_state() != 0) ||
        init_fs(&self.fs, given) != 0 ||
        (self.state->head->daemons == 0 && reach_cluster() != 0) ||
        await_turn() != 0 || serve(&self.fs) != 0)
        _exit(EXIT_FAILURE);
    clean_up(&self.fs);
    return EXIT_SUCCESS;
}
