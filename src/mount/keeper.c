/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: a daemon is started, and says that it is ready; the last one is
 * dead, or is killed now; the new one gets /dev/fuse, and goes on from the state. So an
 * upgrade is a crash on purpose.
 *
 * A dead daemon may be unable to end: one of its threads can wait in the kernel for a
 * page, and so for the next daemon. The keeper therefore waits for robust mutexes, which
 * tell that no thread of it will read another request.
 *
 * Possible failure modes are: a new program that cannot start (the old daemon goes on),
 * or that fails after it has taken over (the old program is started again); daemons that
 * crash at once, again and again (the mount is given up).
 */
#include "mount/keeper.h"

#include "base/clock.h"
#include "mount/channel.h"
#include "mount/control.h"
#include "mount/daemon.h"
#include "mount/procs.h"
#include "mount/requests.h"
#include "mount/twins.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <poll.h>
#include <stdarg.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <syslog.h>
#include <unistd.h>

#define QUICK_NS (5 * NS_PER_SEC) /* a crash within it counts as a failure */
#define FAILURES_MAX 3u           /* in a row */
#define KILLS_MAX 100u            /* in a row, before a daemon has served */
#define READY_NS (120 * NS_PER_SEC)
#define COMMAND_MS 1000 /* for a command to say what it wants */
#define DRAIN_MS 10
#define STATUS_NAPS 50u /* of 1 ms, for a dead daemon's status */
#define OWN_PROGRAM (-1)

struct daemon {
    pid_t pid;   /* 0: none */
    int control; /* -1: closed */
    int program; /* a descriptor, or OWN_PROGRAM */
    bool is_ready, is_serving;
    uint64_t began_ns;
};

struct keeper {
    struct mount_options *given;
    struct state state;
    struct fuse_session *fuse; /* NULL until the first daemon is ready */
    int ready, signals, listener;
    int died; /* an eventfd, written by the watcher */
    pthread_t watcher;
    bool has_watcher;
    struct daemon current;
    struct daemon next; /* of an upgrade, until it takes over */
    int command;        /* waits for that upgrade; or -1 */
    int program;        /* of the last daemon that has served */
    unsigned failures, kills, nsignals;
    bool has_served, is_over;
    int status;
};

static const struct daemon no_daemon = {.control = -1, .program = OWN_PROGRAM};

/* Assert what holds between any two events, until the mount is over. */
static void assert_invariants(const struct keeper *keeper)
{
    const struct daemon *current = &keeper->current, *next = &keeper->next;

    /* The mount has a daemon, and the keeper will hear of its death. */
    assert(current->pid > 0);
    assert(current->control >= 0 || keeper->has_watcher);
    assert(keeper->failures < FAILURES_MAX && keeper->kills < KILLS_MAX);
    /* A restart runs the last program that has served. */
    assert(!current->is_serving ||
           (keeper->has_served && keeper->program == current->program));
    assert(!keeper->has_served || (keeper->fuse != NULL && keeper->ready < 0));
    /* A second daemon stands only beside one that serves, and never serves itself. */
    assert(next->pid == 0 || (current->is_serving && keeper->command >= 0));
    assert(next->pid != 0 || (next->control < 0 && !next->is_ready));
    assert(!next->is_serving);
    /* A command waits only for an upgrade under way. */
    assert(keeper->command < 0 || next->pid != 0 || !current->is_serving);
}

static void close_fd(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

[[gnu::format(printf, 2, 3)]] static void say(const struct keeper *keeper,
                                              const char *format, ...)
{
    const struct mount_options *given = keeper->given;
    char text[512];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    if (!keeper->has_served || given->is_foreground || given->log_fd >= 0) {
        mount_fail(given->point, text);
        return;
    }
    openlog(PROCS_DAEMON, LOG_PID, LOG_DAEMON);
    syslog(LOG_WARNING, "%s: %s", given->point, text);
    closelog();
}

/* Rename the process, for ps(1) and pkill(1). Both names have one length. */
static void rename_process(const struct keeper *keeper, const char *from,
                           const char *to)
{
    char *name = keeper->given->argv[0];
    size_t len = strlen(name), tail = strlen(from);

    prctl(PR_SET_NAME, to);
    if (len >= tail && strcmp(name + len - tail, from) == 0)
        memcpy(name + len - tail, to, tail);
}

/*
 * Starting a daemon.
 */

static void execute(const struct keeper *keeper, int program, int control)
{
    char *const *old = keeper->given->argv;
    char option[32], **argv;
    size_t count = 0;

    while (old[count] != NULL)
        count++;
    argv = calloc(count + 2, sizeof(*argv));
    if (argv != NULL && fcntl(control, F_SETFD, 0) == 0) {
        snprintf(option, sizeof(option), "--keeper=%d", control);
        argv[0] = old[0];
        argv[1] = option;
        memcpy(argv + 2, old + 1, count * sizeof(*argv));
        fexecve(program, argv, environ);
    }
    _exit(mount_fail("the new daemon", strerror(errno)));
}

/* A child that executes nothing has no other thread's locks: the watcher has ended. */
static void become_daemon(struct keeper *keeper, int program, int control)
{
    rename_process(keeper, PROCS_KEEPER, PROCS_DAEMON);
    if (program != OWN_PROGRAM)
        execute(keeper, program, control);
    close_fd(&keeper->ready);
    close_fd(&keeper->signals);
    close_fd(&keeper->listener);
    close_fd(&keeper->died);
    close_fd(&keeper->command);
    if (keeper->fuse != NULL)
        close(fuse_session_fd(keeper->fuse));
    exit(daemon_run(keeper->given, control, &keeper->state));
}

static bool spawn(struct keeper *keeper, int program, struct daemon *daemon_out)
{
    int ends[2];
    pid_t pid;

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
        return false;
    pid = fork();
    if (pid == 0) {
        close(ends[0]);
        become_daemon(keeper, program, ends[1]);
    }
    close(ends[1]);
    if (pid < 0) {
        close(ends[0]);
        return false;
    }
    if (program != OWN_PROGRAM)
        control_send(ends[0], CONTROL_STATE,
                     daemon_out == &keeper->next ? CONTROL_BESIDE : "",
                     keeper->state.fd, keeper->given->log_fd);
    *daemon_out =
        (struct daemon){pid, ends[0], program, .began_ns = mount_now()};
    return true;
}

static void await_end_of(pthread_mutex_t *alive)
{
    if (pthread_mutex_lock(alive) == EOWNERDEAD)
        pthread_mutex_consistent(alive);
    pthread_mutex_unlock(alive);
}

static void *watch(void *ctx)
{
    const struct keeper *keeper = ctx;
    struct state_head *head = keeper->state.head;

    await_end_of(&head->main_alive);
    for (unsigned i = 0; i < WORKERS_MAX; i++)
        await_end_of(&head->workers_alive[i]);
    eventfd_write(keeper->died, 1);
    return NULL;
}

static void end(struct keeper *keeper, int status)
{
    keeper->is_over = true;
    keeper->status = status;
}

/* Mount only now, so that a cluster that cannot be reached leaves nothing behind. */
static void let_go(struct keeper *keeper)
{
    struct mount_options *given = keeper->given;

    if (keeper->fuse == NULL) {
        keeper->fuse = channel_mount(given);
        if (keeper->fuse == NULL) {
            end(keeper, EXIT_FAILURE);
            return;
        }
        point_device(given->point, given->device);
        keeper->listener = control_listen(given->device);
    }
    state_reset(&keeper->state);
    control_send(keeper->current.control, CONTROL_GO, given->device,
                 fuse_session_fd(keeper->fuse), -1);
}

/*
 * Upgrades.
 */

static void answer_command(struct keeper *keeper, const char *failure)
{
    if (keeper->command >= 0)
        control_send(keeper->command,
                     failure != NULL ? CONTROL_FAILED : CONTROL_DONE,
                     failure != NULL ? failure : "", -1, -1);
    close_fd(&keeper->command);
}

static void discard(const struct keeper *keeper, struct daemon *daemon)
{
    close_fd(&daemon->control);
    if (daemon->program != keeper->program)
        close_fd(&daemon->program);
    *daemon = no_daemon;
}

static void give_up_next(struct keeper *keeper, const char *cause)
{
    char text[CONTROL_TEXT_MAX];

    if (keeper->next.pid == 0)
        return;
    kill(keeper->next.pid, SIGKILL);
    waitpid(keeper->next.pid, NULL, 0);
    discard(keeper, &keeper->next);
    snprintf(text, sizeof(text), "the mount keeps its daemon: %.4000s", cause);
    answer_command(keeper, text);
}

static const char *refusal(const struct keeper *keeper,
                           const struct control_message *message)
{
    char ours[CONTROL_TEXT_MAX];

    control_describe(keeper->given, ours);
    if (message->kind != CONTROL_UPGRADE || message->fds[0] < 0)
        return "its keeper does not know this command";
    if (message->text[0] != '\0' && strcmp(message->text, ours) != 0)
        return "a Capstan mount is already there, with another cluster or "
               "other "
               "options; unmount it to change them, or use --upgrade to keep "
               "them";
    if (keeper->state.fd < 0)
        return "it was mounted under `ulimit -f`, and cannot be upgraded in "
               "use";
    if (!requests_can_resume(&keeper->state))
        return "an upgrade in use needs Linux 4.20";
    return NULL;
}

static void take_command(struct keeper *keeper)
{
    struct pollfd said = {control_accept(keeper->listener), POLLIN, 0};
    struct control_message message = {.fds = {-1, -1}};
    const char *failure;

    if (said.fd < 0)
        return;
    keeper->command = said.fd;
    if (poll(&said, 1, COMMAND_MS) > 0)
        control_receive(said.fd, &message);
    close_fd(&message.fds[1]);
    failure = refusal(keeper, &message);
    if (failure == NULL && !spawn(keeper, message.fds[0], &keeper->next))
        failure = "no new daemon can be started";
    if (failure != NULL) {
        close_fd(&message.fds[0]);
        answer_command(keeper, failure);
    }
}

/* The death of the current daemon then lets the next one take over. */
static void hear_next(struct keeper *keeper)
{
    struct control_message message;

    if (control_receive(keeper->next.control, &message) != CONTROL_READY) {
        give_up_next(keeper, message.kind == CONTROL_FAILED
                                 ? message.text
                                 : "the new one has ended at its start");
        return;
    }
    keeper->next.is_ready = true;
    kill(keeper->current.pid, SIGKILL);
}

/*
 * The current daemon.
 */

/* Let go of the terminal, and tell the parent that the mount is there. */
static void detach(struct keeper *keeper)
{
    if (keeper->ready < 0)
        return;
    daemon_leave_terminal(keeper->given);
    (void)!write(keeper->ready, "", 1);
    close_fd(&keeper->ready);
}

static void note_serving(struct keeper *keeper)
{
    if (keeper->program != keeper->current.program)
        close_fd(&keeper->program);
    keeper->program = keeper->current.program;
    keeper->current.is_serving = keeper->has_served = true;
    keeper->current.began_ns = mount_now();
    keeper->kills = 0;
    detach(keeper);
    if (keeper->next.pid == 0)
        answer_command(keeper, NULL);
}

/* Return a dead daemon's status. One that cannot end yet counts as killed. */
static int reap(pid_t pid)
{
    int status = SIGKILL;

    for (unsigned i = 0; i < STATUS_NAPS && waitpid(pid, &status, WNOHANG) == 0;
         i++)
        usleep(1000);
    return status;
}

static bool may_go_on(struct keeper *keeper, int status)
{
    const struct daemon *dead = &keeper->current;
    bool is_killed = keeper->state.head->crash == 0 && WIFSIGNALED(status) &&
                     WTERMSIG(status) == SIGKILL;

    if (dead->is_serving && mount_now() > dead->began_ns + QUICK_NS)
        keeper->failures = 0;
    keeper->failures += !is_killed;
    keeper->kills += !dead->is_serving;
    if (!is_killed && dead->is_serving && keeper->state.head->crash == 0)
        keeper->state.head->crash = SIGABRT;
    return keeper->failures < FAILURES_MAX && keeper->kills < KILLS_MAX &&
           requests_can_resume(&keeper->state);
}

static void restart(struct keeper *keeper, int status)
{
    unsigned number = keeper->state.head->crash;
    bool goes_on = may_go_on(keeper, status);

    if (number == 0 && WIFSIGNALED(status))
        number = (unsigned)WTERMSIG(status);
    say(keeper, "its daemon %d has died (%s); %s", (int)keeper->current.pid,
        number != 0 ? strsignal((int)number) : "it has failed",
        goes_on ? "a new one takes over" : "the mount is given up");
    give_up_next(keeper, "the old one has died meanwhile, and was restarted");
    answer_command(keeper, "the new daemon has died; the old program goes on");
    discard(keeper, &keeper->current);
    if (!goes_on || !spawn(keeper, keeper->program, &keeper->current))
        end(keeper, EXIT_FAILURE);
}

static void note_death(struct keeper *keeper)
{
    struct state_head *head = keeper->state.head;

    head->died_ns = mount_now();
    if (head->is_ending != 0 || !keeper->has_served) {
        end(keeper,
            head->is_ending == DAEMON_UNMOUNTED ? EXIT_SUCCESS : EXIT_FAILURE);
    } else if (keeper->next.is_ready) {
        discard(keeper, &keeper->current);
        keeper->current = keeper->next;
        keeper->next = no_daemon;
        let_go(keeper);
    } else {
        restart(keeper, reap(keeper->current.pid));
    }
}

static void hear_current(struct keeper *keeper)
{
    struct control_message message;

    switch (control_receive(keeper->current.control, &message)) {
    case CONTROL_READY:
        let_go(keeper);
        break;
    case CONTROL_ALIVE:
        keeper->has_watcher =
            pthread_create(&keeper->watcher, NULL, watch, keeper) == 0;
        break;
    case CONTROL_SERVING:
        note_serving(keeper);
        break;
    case CONTROL_FAILED:
        say(keeper, "%.400s", message.text);
        break;
    case CONTROL_END:
        close_fd(&keeper->current.control);
        if (!keeper->has_watcher)
            note_death(keeper);
        break;
    default:
        break;
    }
}

static void hear_watcher(struct keeper *keeper)
{
    eventfd_t count;

    eventfd_read(keeper->died, &count);
    pthread_join(keeper->watcher, NULL);
    keeper->has_watcher = false;
    note_death(keeper);
}

/* The daemon unmounts, for that can wait for a daemon. It may have got the signal too,
 * so it is told the count. */
static void hear_signal(struct keeper *keeper)
{
    struct signalfd_siginfo info;
    siginfo_t child = {.si_pid = 0};

    if (read(keeper->signals, &info, sizeof(info)) != sizeof(info))
        return;
    if (info.ssi_signo != SIGCHLD) {
        sigqueue(keeper->current.pid, (int)info.ssi_signo,
                 (union sigval){.sival_int = (int)++keeper->nsignals});
        if (keeper->fuse == NULL)
            end(keeper, EXIT_FAILURE);
        return;
    }
    /* Former daemons end late. The status of the others is still needed. */
    while (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0 &&
           child.si_pid != 0 && child.si_pid != keeper->current.pid &&
           child.si_pid != keeper->next.pid) {
        waitpid(child.si_pid, NULL, 0);
        child.si_pid = 0;
    }
}

static void take_event(struct keeper *keeper)
{
    bool takes_commands = keeper->command < 0 && keeper->current.is_serving;
    bool awaits_next = keeper->next.pid != 0 && !keeper->next.is_ready;
    struct pollfd fds[] = {{keeper->current.control, POLLIN, 0},
                           {keeper->died, POLLIN, 0},
                           {awaits_next ? keeper->next.control : -1, POLLIN, 0},
                           {keeper->signals, POLLIN, 0},
                           {takes_commands ? keeper->listener : -1, POLLIN, 0}};
    void (*const hear[])(struct keeper *) = {
        hear_current, hear_watcher, hear_next, hear_signal, take_command};

    poll(fds, sizeof(fds) / sizeof(fds[0]), awaits_next ? COMMAND_MS : -1);
    for (size_t i = 0; i < sizeof(fds) / sizeof(fds[0]); i++) {
        if (fds[i].revents != 0) {
            hear[i](keeper);
            return;
        }
    }
    if (awaits_next && mount_now() > keeper->next.began_ns + READY_NS)
        give_up_next(keeper, "the new one is not ready after two minutes");
}

/*
 * The end.
 */

static bool has_children(void)
{
    pid_t pid;

    while ((pid = waitpid(-1, NULL, WNOHANG)) > 0)
        ;
    return pid == 0;
}

/* Fail all requests until every daemon has ended, for one of its threads may wait for
 * them. The last close of the device then ends the connection. */
static void drain(struct keeper *keeper)
{
    struct pollfd device = {fuse_session_fd(keeper->fuse), POLLIN, 0};
    char *request = state_slot(&keeper->state, WORKERS_MAX - 1)->request;

    requests_fail_all(&keeper->state, device.fd, ENOTCONN);
    fcntl(device.fd, F_SETFL, O_NONBLOCK);
    while (has_children()) {
        struct fuse_out_header out = {sizeof(out), -ENOTCONN, 0};

        if (read(device.fd, request, SLOT_BYTES) > 0) {
            out.unique = ((struct fuse_in_header *)(void *)request)->unique;
            (void)!write(device.fd, &out, sizeof(out));
        } else {
            poll(&device, errno == EAGAIN, DRAIN_MS);
        }
    }
}

static void finish(struct keeper *keeper)
{
    close_fd(&keeper->listener);
    give_up_next(keeper, "the mount has ended");
    close_fd(&keeper->current.control);
    if (keeper->fuse == NULL) {
        if (keeper->current.pid != 0)
            kill(keeper->current.pid, SIGKILL);
        wait(NULL);
        return;
    }
    drain(keeper);
    if (!keeper->has_served)
        fuse_session_unmount(keeper->fuse);
    fuse_session_destroy(keeper->fuse);
}

int keeper_run(struct mount_options *given, int ready)
{
    struct keeper keeper = {.given = given,
                            .ready = ready,
                            .listener = -1,
                            .command = -1,
                            .program = OWN_PROGRAM,
                            .current = no_daemon,
                            .next = no_daemon};
    sigset_t signals = given->signals;
    int rc = state_create(twins_bound(), &keeper.state);

    if (rc != 0)
        return mount_fail("memory for the mount's state", strerror(-rc));
    rename_process(&keeper, PROCS_DAEMON, PROCS_KEEPER);
    signal(SIGPIPE, SIG_IGN);
    signal(SIGCHLD, SIG_DFL);
    sigaddset(&signals, SIGCHLD);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    keeper.signals = signalfd(-1, &signals, SFD_CLOEXEC);
    keeper.died = eventfd(0, EFD_CLOEXEC);
    if (keeper.signals < 0 || keeper.died < 0 ||
        !spawn(&keeper, OWN_PROGRAM, &keeper.current))
        return mount_fail("mount", strerror(errno));
    while (!keeper.is_over) {
        assert_invariants(&keeper);
        take_event(&keeper);
    }
    finish(&keeper);
    return keeper.status;
}
