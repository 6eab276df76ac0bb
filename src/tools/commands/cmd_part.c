/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan part: one host's part in `up`, `down` and `check` on several hosts, run
 * there by admin/deploy/parts.c.
 *
 *  1. Make the root, and lock the part. If the record of the hosts here is newer
 *     than the caller's, say "ahead" and do nothing. Write the files that come on
 *     standard input.
 *  2. With copies: start this host's member of etcd, if it has one, and wait
 *     until etcd serves, which takes a majority of them. One that has lost its
 *     data joins the others as a new one.
 *  3. Start those of the host's servers that do not run, and wait until each
 *     says that it is ready. It takes no other host for that.
 *  4. Say the verdict: "started BITS" or "in use"; or "stopped N".
 *  5. In a step of Slurm, which ends all that is left when its task ends: stay
 *     as long as the servers (agents/job/supervise.h).
 *
 * Possible failure modes are: a root that is somebody else's or another
 * cluster's, half a message, a server that ends or is not ready in time. What
 * this run has started is stopped then, and there is no verdict.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/err.h"
#include "base/format.h"
#include "admin/check/check.h"
#include "admin/check/fabric.h"
#include "admin/deploy/agents.h"
#include "admin/deploy/cards.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/copies.h"
#include "admin/deploy/etcd.h"
#include "admin/deploy/etcd_tls.h"
#include "admin/deploy/hosts.h"
#include "admin/deploy/raise.h"
#include "admin/deploy/restart.h"
#include "admin/deploy/step.h"
#include "admin/deploy/watchdog.h"
#include "agents/job/ranks.h"
#include "agents/job/services.h"
#include "agents/job/supervise.h"
#include "console/options.h"
#include "tools/commands/commands.h"

#define STOP_WAIT_SEC 10

struct part {
    const char *root; /* as the cluster file spells it */
    const char *cluster_text;
    const char *only_text; /* which of the servers to stop, as it was said */
    uint64_t cluster_id;
    uint64_t first; /* of this host's servers */
    uint64_t servers;
    uint64_t targets;
    uint64_t copies;
    uint64_t hosts_version; /* of the caller's record; 0: it does not tell */
    uint64_t wait_sec;
    uint64_t deadline_ns;
    bool is_new, is_scratch, is_etcd_only, is_new_etcd, is_stop, is_purge;
    bool wants_cards;
    bool has_started_etcd, has_etcd_watchdog;
    bool is_staying;
    struct deploy_shape shape;      /* start: of the file that has come */
    pid_t pids[DEPLOY_SERVERS_MAX]; /* started by this run, by number - 1 */
};

/*
 * The files.
 */

/* Make a temporary file name that differs between hosts, which may share the
 * directory. */
static void name_next(const struct part *part, const char *name, char *next)
{
    tool_path(next, "%s/%s.s%" PRIu64, part->root, name, part->first);
}

static int hex_digit(int c)
{
    static const char digits[] = "0123456789abcdef";
    const char *at = c != '\0' ? strchr(digits, c) : NULL;

    return at != NULL ? (int)(at - digits) : -1;
}

static bool write_digits(FILE *file, const char *digits)
{
    for (; hex_digit(digits[0]) >= 0 && hex_digit(digits[1]) >= 0; digits += 2)
        putc(hex_digit(digits[0]) << 4 | hex_digit(digits[1]), file);
    return *digits == '\n' && ferror(file) == 0;
}

/* Write a file from hexadecimal digits. The secret is private from its creation
 * on. */
static int take_file(const struct part *part, const char *name,
                     const char *digits)
{
    mode_t mode = strcmp(name, "secret") == 0 ? 0600 : 0666;
    char path[PATH_MAX], next[PATH_MAX];
    bool is_whole;
    FILE *file;
    int fd;

    tool_path(path, "%s/%s", part->root, name);
    name_next(part, name, next);
    unlink(next); /* of a run that was killed */
    fd = open(next, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    file = fd >= 0 ? fdopen(fd, "w") : NULL;
    if (file == NULL)
        return tool_fail(next, "%m");
    is_whole = write_digits(file, digits);
    if (fclose(file) == 0 && is_whole && rename(next, path) == 0)
        return 0;
    tool_error(path, is_whole ? "cannot write: %m" : "came in part only");
    unlink(next);
    return -1;
}

static int take_map(const struct part *part, const char *digits)
{
    char path[PATH_MAX], suffix[DEPLOY_NAME_MAX], *text = NULL;
    size_t len;
    FILE *file = open_memstream(&text, &len);
    bool is_whole = file != NULL && write_digits(file, digits);
    int rc = -ENOMEM;

    tool_path(path, "%s/" HOSTS_MAP_WORD, part->root);
    snprintf(suffix, sizeof(suffix), "s%u", (unsigned)part->first);
    if (file != NULL && fclose(file) == 0 && is_whole)
        rc = cluster_save_via(path, suffix, text);
    if (file != NULL && !is_whole)
        tool_error(path, "came in part only");
    else if (rc != 0)
        tool_error(path, "cannot write: %s", err_text(rc));
    free(text);
    return rc != 0 ? -1 : 0;
}

/* Write the files that come on standard input. The map is the last one. */
static int take_files(const struct part *part)
{
    bool is_last = false;
    char *line = NULL;
    size_t room = 0;
    int rc = 0;

    while (rc == 0 && !is_last && getline(&line, &room, stdin) > 0) {
        char *digits = line + strcspn(line, " ");

        if (*digits != '\0')
            *digits++ = '\0';
        is_last = strcmp(line, HOSTS_MAP_WORD) == 0;
        if (is_last)
            rc = take_map(part, digits);
        else if (strcmp(line, "secret") == 0 || strcmp(line, "hosts") == 0 ||
                 strcmp(line, JOB_MARK) == 0)
            rc = take_file(part, line, digits);
        else
            rc = -1;
    }
    free(line);
    if (rc == 0 && !is_last)
        tool_error(part->root, "the cluster file did not come");
    return is_last && rc == 0 ? job_protect_root(part->root) : -1;
}

/* Check that the root holds this cluster or none. Servers' data without a
 * cluster file have no known owner, so they are neither taken over nor deleted.
 * @return 0 or -1. */
static int compare_cluster(const struct part *part)
{
    struct deploy_shape shape;
    int rc = deploy_shape_salvage(part->root, &shape);

    if (rc < 0 || (rc == 0 && shape.cluster_id == part->cluster_id))
        return rc;
    if (rc > 0 && !deploy_has_servers(part->root))
        return 0;
    if (rc > 0)
        return tool_fail(part->root,
                         "holds data of servers, but no cluster file; "
                         "choose another --root");
    return tool_fail(part->root,
                     "holds another cluster (%" PRIx64
                     "); choose another --root, or "
                     "end it there by `capstan down --purge`",
                     shape.cluster_id);
}

/* True if our record of the hosts is newer than the caller's. The caller may be
 * a host that has left the cluster without knowing it. */
static bool is_ahead(const struct part *part)
{
    struct deploy_shape shape;
    struct hosts hosts = {0};
    bool is_newer = part->hosts_version != 0 &&
                    deploy_shape_salvage(part->root, &shape) == 0 &&
                    hosts_read(part->root, &hosts) == 0 &&
                    hosts_version(&hosts) > part->hosts_version;

    hosts_destroy(&hosts);
    return is_newer;
}

/*
 * Start.
 */

/* Start this host's servers that do not run, and wait for them.
 * @return as deploy_wait_ready(). */
static int start_missing(struct part *part, const char *program,
                         uint64_t *started_out)
{
    unsigned first = (unsigned)part->first;
    unsigned end = first + (unsigned)part->servers;
    int rc = 0, worst = 0;

    for (unsigned server = first; server < end; server++) {
        if (!deploy_has(&part->shape, server) ||
            deploy_pid(part->root, server) != 0)
            continue;
        part->pids[server - 1] = deploy_start(part->root, server, program);
        if (part->pids[server - 1] < 0) {
            part->pids[server - 1] = 0;
            return -1;
        }
        *started_out |= UINT64_C(1) << (server - first);
    }
    for (unsigned server = first; server < end; server++) {
        if (part->pids[server - 1] != 0)
            rc = deploy_wait_ready(part->root, server, &part->pids[server - 1],
                                   part->deadline_ns);
        if (rc < 0)
            return -1;
        worst = rc > worst ? rc : worst;
    }
    return worst;
}

/* The number that this host's member of etcd has, or would have. */
static unsigned member_of(const struct part *part)
{
    return (unsigned)((part->first - 1) / part->servers + 1);
}

/* Start this host's member of etcd, if any, and wait until etcd serves.
 * @return as deploy_wait_ready(). */
static int start_etcd(struct part *part)
{
    unsigned member = member_of(part);
    enum auth_kind auth = part->shape.auth;
    struct deploy_etcd etcd;
    int rc = 0;

    deploy_etcd_read(part->root, &etcd);
    if (etcd.members == 0)
        return 0;
    if (etcd_tls_write_client(part->root) != 0)
        return -1;
    if (deploy_etcd_index(&etcd, member) == etcd.members)
        member = 0;
    else if (!part->is_new_etcd && deploy_etcd_is_lost(part->root, member))
        rc = deploy_etcd_rejoin(part->root, member, auth, part->deadline_ns);
    else
        rc = deploy_etcd_start(part->root, member);
    if (rc < 0)
        return -1;
    part->has_started_etcd = member != 0 && rc == 0;
    return deploy_etcd_wait(part->root, member, auth, part->deadline_ns);
}

/* Recreate missing directories of targets with copies: the host may have lost
 * its disk. Return 1 if the map in etcd has other ports: `up` chooses anew.
 * @return as deploy_wait_ready(). */
static int replace_targets(const struct part *part)
{
    if (part->shape.etcd_count > 0 && copies_etcd_has_moved(part->root))
        return 1;
    return deploy_targets_replace(part->root, &part->shape,
                                  (unsigned)part->first,
                                  (unsigned)part->servers);
}

/* Stop this host's member of etcd, unless a server still runs here. */
static int stop_etcd(const struct part *part)
{
    for (unsigned i = 0; i < part->servers; i++)
        if (deploy_pid(part->root, (unsigned)part->first + i) != 0)
            return 0;
    return deploy_etcd_stop(part->root, member_of(part));
}

static int stop_ours(const struct part *part, uint64_t wait_sec)
{
    bool ours[DEPLOY_SERVERS_MAX];

    for (unsigned i = 0; i < DEPLOY_SERVERS_MAX; i++)
        ours[i] = part->pids[i] != 0;
    return deploy_stop(part->root, ours, DEPLOY_SERVERS_MAX, wait_sec) == 0
               ? stop_etcd(part)
               : -1;
}

/* Print the verdict. @return false: the caller no longer listens. */
[[gnu::format(printf, 1, 2)]] static bool say(const char *format, ...)
{
    va_list args;

    fputs(AGENTS_VERDICT, stdout);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
    return fflush(stdout) == 0;
}

static void purge(const struct part *part)
{
    unsigned first = (unsigned)part->first;

    for (unsigned i = 0; i < part->servers; i++)
        if (deploy_remove_server(part->root, first + i,
                                 (unsigned)part->targets) != 0)
            return;
    if (deploy_etcd_remove(part->root, member_of(part)) == 0)
        deploy_remove_part(part->root, first);
}

static bool is_in_step(void)
{
    return getenv("SLURM_STEP_ID") != NULL;
}

/* Keep the Slurm step alive until all children have ended. If the job ends
 * first, stop them, and purge a scratch cluster that is exported. */
static void stay(const struct part *part)
{
    enum supervise_end end;
    bool is_purge;

    agent_mute();
    if (chdir("/") != 0) /* the caller's directory may be on a mount */
        tool_error("/", "%m");
    end = supervise_part(part->root,
                         part->has_started_etcd && !part->has_etcd_watchdog
                             ? member_of(part)
                             : 0);
    if (end == SUPERVISE_GONE)
        return;
    is_purge = end == SUPERVISE_PURGE || part->is_scratch;
    /* A server that waits for etcd would use up the time that Slurm leaves. */
    stop_ours(part, is_purge ? 0 : STOP_WAIT_SEC);
    deploy_default_drop(part->root);
    if (is_purge)
        purge(part);
}

/* Note whether this host sees the job's state, and make room for new scratch. */
static void join_job(const struct part *part)
{
    struct job job;

    if (!job_read(part->root, &job))
        return;
    job_get_state(part->root, &job);
    if (part->is_new && (job.flags & JOB_SCRATCH) && !job_is_led_here(&job))
        job_roots_sweep(part->root);
}

static void print_cards(const struct part *part, const char *provider)
{
    struct cards cards;

    cards_find(provider, (unsigned)(part->targets + part->copies), &cards);
    cards_print(&cards, stdout);
}

static void start_watchdogs(struct part *part)
{
    for (unsigned i = 0; i < DEPLOY_SERVERS_MAX; i++)
        if (part->pids[i] != 0)
            watchdog_start(part->root, FORMATTED("s%u", i + 1));
    part->has_etcd_watchdog =
        part->has_started_etcd &&
        watchdog_start(part->root, FORMATTED("etcd%u", member_of(part)));
}

static int start_part(struct part *part)
{
    char program[PATH_MAX];
    uint64_t started = 0;
    int held = job_root_hold(part->root), rc = take_files(part);

    if (held >= 0) /* the new mark protects a cache from now on */
        close(held);
    if (rc != 0 || deploy_shape_read(part->root, &part->shape) != 0 ||
        (part->is_new &&
         deploy_directories_make(part->root, (unsigned)part->first,
                                 (unsigned)part->servers,
                                 (unsigned)part->targets) != 0) ||
        deploy_copies_make(part->root, &part->shape, (unsigned)part->first,
                           (unsigned)part->servers) != 0 ||
        deploy_find_server(program) != 0)
        return TOOL_FAILED;
    join_job(part);
    if (is_in_step())
        supervise_shield();
    rc = start_etcd(part);
    if (rc == 0 && !part->is_etcd_only)
        rc = replace_targets(part);
    if (rc == 0 && !part->is_etcd_only)
        rc = start_missing(part, program, &started);
    if (rc != 0)
        stop_ours(part, STOP_WAIT_SEC);
    if (rc < 0)
        return TOOL_FAILED;
    if (rc == 0)
        start_watchdogs(part);
    if (part->wants_cards)
        print_cards(part, "");
    if (!(rc > 0 ? say("in use") : say("started %" PRIx64, started))) {
        stop_ours(part, STOP_WAIT_SEC);
        return TOOL_FAILED;
    }
    part->is_staying =
        rc == 0 && (started > 0 || part->has_started_etcd) && is_in_step();
    return TOOL_OK;
}

/*
 * Stop.
 */

static int stop_part(const struct part *part)
{
    uint64_t only = part->only_text != NULL
                        ? strtoull(part->only_text, NULL, 16)
                        : UINT64_MAX;
    bool ours[DEPLOY_SERVERS_MAX] = {false};
    unsigned running = 0;

    for (unsigned i = 0; i < part->servers; i++) {
        ours[part->first - 1 + i] = part->is_purge || only >> i & 1;
        running += ours[part->first - 1 + i] &&
                   deploy_pid(part->root, (unsigned)part->first + i) != 0;
    }
    if (deploy_stop(part->root, ours, DEPLOY_SERVERS_MAX, part->wait_sec) !=
            0 ||
        stop_etcd(part) != 0)
        return TOOL_FAILED;
    if (part->is_purge)
        purge(part);
    say("stopped %u", running);
    return TOOL_OK;
}

/*
 * Check.
 */

/* Print a field, with its tabs and newlines replaced: they separate fields. */
static void print_field(char end, const char *text)
{
    for (; *text != '\0'; text++)
        putchar(*text == '\t' || *text == '\n' ? ' ' : *text);
    putchar(end);
}

static int check_part(const char *file, uint64_t wait_sec)
{
    struct check check = {.count = 0};

    tool_path(check.file, "%s", file);
    check_here(&check, (uint32_t)wait_sec * 500);
    for (size_t i = 0; i < check.count; i++) {
        print_field('\t', "fault");
        print_field('\t', check.faults[i].text);
        print_field('\n', check.faults[i].remedy);
    }
    say("checked %" PRIx64, check.digest);
    check_fini(&check);
    return TOOL_OK;
}

static int find_etcd(void)
{
    char path[PATH_MAX];

    if (deploy_etcd_find(path) != 0)
        return TOOL_FAILED;
    say("has etcd");
    return TOOL_OK;
}

/* Restart one server. In a Slurm step, stay as long as it runs. */
static int restart_part(const struct restart *restart, unsigned server)
{
    if (restart_here(restart, server) != 0 || !say("restarted"))
        return TOOL_FAILED;
    while (is_in_step() && chdir("/") == 0 &&
           (wait(NULL) > 0 || errno == EINTR))
        ;
    return TOOL_OK;
}

struct serve_options {
    struct option_each lists; /* first */
    struct services services;
};

static int take_mover(struct option_each *each, const char *name,
                      const char *text)
{
    struct services *services = &((struct serve_options *)each)->services;

    if (services->nrepositories == SERVICES_MOVERS_MAX)
        return tool_fail(name, "too many");
    if (strcmp(name, "import") == 0)
        services->imports |= UINT64_C(1) << services->nrepositories;
    services->repositories[services->nrepositories++] = text;
    return 0;
}

static int take_list(struct option_each *each, const char *name,
                     const char *text)
{
    struct view_node *view = &((struct serve_options *)each)->services.view;

    if (strcmp(name, "mover") == 0 || strcmp(name, "import") == 0)
        return take_mover(each, name, text);
    if (view->nshown == VIEW_SHOWN_MAX)
        return tool_fail(name, "too many");
    view->shown[view->nshown++] =
        (struct view_shown){text, strcmp(name, "writable") == 0};
    return 0;
}

/* `capstan part --serve` has options of its own. */
static int serve(const struct tool_command *command, int argc, char **argv)
{
    struct serve_options options = {.lists.take = take_list,
                                    .services.view.hosts = ""};
    struct services *services = &options.services;
    const struct option_row rows[] = {
        OPT_SIZE(0, "first", "N", &services->server, 1, DEPLOY_SERVERS_MAX,
                 "this host's first server, with which they end"),
        OPT_TEXT(0, "mount", "DIR", &services->point, "mount the cluster"),
        {0, "mover", "REPOSITORY", "fetch its files", OPTION_EACH,
         &options.lists, 0, 0},
        {0, "import", "REPOSITORY", "likewise, and keep a copy on this node",
         OPTION_EACH, &options.lists, 0, 0},
        OPT_TEXT(0, "view", "DIR", &services->view.directory, "make a view"),
        OPT_TEXT(0, "view-hosts", "NAME,...", &services->view.hosts,
                 "all hosts that have one"),
        {0, "writable", "DIR", "a directory of the view", OPTION_EACH,
         &options.lists, 0, 0},
        {0, "read-only", "DIR", "likewise", OPTION_EACH, &options.lists, 0, 0},
        OPT_FLAG(0, "anonymous", &services->is_anonymous,
                 "without credentials"),
        TOOL_PLACE_OPTIONS(&services->place),
        OPTIONS_END};

    options_or_exit(command, rows, argc, argv);
    if (services->place.root == NULL && services->place.cluster == NULL)
        return tool_fail_usage("--serve", "is for `capstan run`");
    return services_run(services) == 0 ? TOOL_OK : TOOL_FAILED;
}

static int run(struct part *part)
{
    int rc, lock_fd;

    if (part->is_stop && access(part->root, F_OK) != 0) {
        say("stopped 0");
        return TOOL_OK;
    }
    if (part->is_new && job_root_prepare(part->root, false) != 0)
        return TOOL_FAILED;
    if (!part->is_stop && (deploy_directory_make(part->root) != 0 ||
                           deploy_root_check(part->root) != 0))
        return TOOL_FAILED;
    lock_fd =
        deploy_lock_part(part->root, (unsigned)part->first, part->wait_sec);
    if (lock_fd < 0)
        return TOOL_FAILED;
    if (compare_cluster(part) < 0)
        rc = TOOL_FAILED;
    else if (is_ahead(part))
        rc = say("ahead") ? TOOL_OK : TOOL_FAILED;
    else
        rc = part->is_stop ? stop_part(part) : start_part(part);
    close(lock_fd);
    if (part->is_staying)
        stay(part);
    return rc;
}

int cmd_part(const struct tool_command *command, int argc, char **argv)
{
    static struct part part = {.wait_sec = 30};
    const char *checked = NULL, *provider = NULL, *watched = NULL;
    struct restart restart = {0};
    uint64_t restarted = 0, warning = 0;
    struct fabric_end fabric = {0};
    bool is_for_etcd = false, is_guard = false, is_listening = false;
    const struct option_row rows[] = {
        OPT_TEXT(0, "root", "DIR", &part.root, "where it lives"),
        OPT_TEXT(0, "cluster-id", "ID", &part.cluster_text, "which cluster"),
        OPT_SIZE(0, "first", "N", &part.first, 1, DEPLOY_SERVERS_MAX,
                 "this host's first server"),
        OPT_SIZE(0, "servers", "N", &part.servers, 1, DEPLOY_HERE_MAX,
                 "how many it has"),
        OPT_SIZE(0, "targets", "N", &part.targets, 1, DEPLOY_TARGETS_MAX,
                 "of each server"),
        OPT_SIZE(0, "wait", "SECONDS", &part.wait_sec, 1, 3600,
                 "how long it may take"),
        OPT_SIZE(0, "copies", "N", &part.copies, 0,
                 DEPLOY_TARGETS_MAX * DEPLOY_COPIES_MAX,
                 "of others' targets, on each server"),
        OPT_SIZE(0, "hosts-version", "N", &part.hosts_version, 1, UINT32_MAX,
                 "of the caller's record of the hosts"),
        OPT_FLAG(0, "new", &part.is_new, "make the targets' directories"),
        OPT_FLAG(0, "scratch", &part.is_scratch,
                 "from an `up` that sends no mark: purge at SIGTERM"),
        OPT_FLAG(0, "etcd-only", &part.is_etcd_only, "start no server"),
        OPT_FLAG(0, "new-etcd", &part.is_new_etcd,
                 "members of etcd begin with nothing"),
        OPT_FLAG(0, "stop", &part.is_stop, "stop the servers"),
        OPT_TEXT(0, "only", "BITS", &part.only_text, "but no others of them"),
        OPT_FLAG(0, "purge", &part.is_purge, "delete the data, too"),
        OPT_TEXT(0, "check", "FILE", &checked, "only tell what is wrong"),
        OPT_FLAG(0, "cards", &part.wants_cards, "list the RDMA cards, too"),
        OPT_TEXT(0, "find-cards", "PROVIDER", &provider, "only list those"),
        OPT_TEXT(0, "fabric", "PROVIDER", &fabric.provider,
                 "only test that, as a server"),
        OPT_TEXT(0, "toward", "NODE", &fabric.node,
                 "whose route gives the address"),
        OPT_TEXT(0, "port", "PORT", &fabric.service,
                 "or as a client of the server there"),
        OPT_FLAG(0, "find-etcd", &is_for_etcd,
                 "only tell whether it is installed"),
        OPT_SIZE(0, "restart", "N", &restarted, 1, DEPLOY_SERVERS_MAX,
                 "only restart server sN"),
        OPT_TEXT(0, "program", "FILE", &restart.program,
                 "with this capstan-server"),
        OPT_SIZE(0, "release-min", "N", &restart.release_min, 0, UINT32_MAX,
                 "if it has this release, or a later one"),
        OPT_FLAG(0, "dry-run", &restart.is_dry, "only look for it"),
        OPT_FLAG(0, "listen", &is_listening,
                 "only wait for this node's script, in a step of Slurm"),
        OPT_SIZE(0, "warn", "N", &warning, 1, NSIG - 1,
                 "only send this signal to the job's ranks"),
        OPT_TEXT(0, "watchdog", "NAME", &watched,
                 "only restart this process whenever it dies"),
        OPT_FLAG(0, "guard", &is_guard,
                 "only end it, after the end of standard input"),
        OPTIONS_END};

    if (argc > 1 && strcmp(argv[1], "--serve") == 0)
        return serve(command, argc - 1, argv + 1);
    options_or_exit(command, rows, argc, argv);
    if (checked != NULL)
        return check_part(checked, part.wait_sec);
    if (is_guard && part.root != NULL)
        return supervise_guard(part.root) == 0 ? TOOL_OK : TOOL_FAILED;
    if (watched != NULL && part.root != NULL)
        return watchdog_run(part.root, watched) == 0 ? TOOL_OK : TOOL_FAILED;
    if (is_listening)
        return step_task() == 0 ? TOOL_OK : TOOL_FAILED;
    if (warning != 0)
        return say("%u warned", ranks_signal_here((int)warning)) ? TOOL_OK
                                                                 : TOOL_FAILED;
    if (is_for_etcd)
        return find_etcd();
    fabric.wait_sec = part.wait_sec;
    if (fabric.provider != NULL && fabric.node != NULL)
        return fabric.service != NULL ? fabric_probe(&fabric)
                                      : fabric_serve(&fabric);
    restart.root = part.root;
    restart.wait_sec = part.wait_sec;
    if (restarted != 0 && part.root != NULL)
        return restart_part(&restart, (unsigned)restarted);
    if (provider != NULL) {
        print_cards(&part, provider);
        return say("has looked") ? TOOL_OK : TOOL_FAILED;
    }
    if (part.cluster_text != NULL)
        part.cluster_id = strtoull(part.cluster_text, NULL, 16);
    if (part.root == NULL || part.root[0] != '/' || part.cluster_id == 0 ||
        part.first == 0 || part.servers == 0 || part.targets == 0 ||
        part.first + part.servers - 1 > DEPLOY_SERVERS_MAX)
        return tool_fail_usage(
            "part", "is for `capstan up`, `down` and `check` on several hosts");
    tool_catch_interrupts();
    part.deadline_ns = tool_now_ns() + part.wait_sec * 1000000000u;
    return run(&part);
}
