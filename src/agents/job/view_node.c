/* SPDX-License-Identifier: BSD-3-Clause */
/*
 *  1. Make VIEW. The caller mounts the cluster there, outside the view: a mount that is
 *     made within a user namespace refuses writes to files of any other group.
 *  2. Fork the holder. It makes the namespaces, binds parts of the mount over the
 *     directories, and sleeps in the mount's root.
 *  3. Link to the holder, so that processes can enter.
 *
 * Possible failure modes are: a host without user namespaces or FUSE, which the probe
 * tells; a directory that cannot be made on this host; and SIGKILL, after which the
 * user's next job on this host clears VIEW.
 */
#include "agents/job/view_node.h"

#include <fcntl.h>
#include <glob.h>
#include <libgen.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "admin/deploy/deploy.h"
#include "agents/job/supervise.h"
#include "base/format.h"
#include "base/process.h"
#include "console/tool.h"
#include "view/view.h"

static const char *host_name(void)
{
    static struct utsname host;

    uname(&host);
    return host.nodename;
}

/* @return false: errno tells why. */
static bool write_file(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    bool is_written = fd >= 0 && write(fd, text, strlen(text)) >= 0;

    if (fd >= 0)
        close(fd);
    return is_written;
}

/* Root needs no user namespace, and would lose its rights in one. The host's later
 * mounts, such as an automounter's, still arrive. @return false: errno tells why. */
static bool make_namespaces(void)
{
    uid_t uid = geteuid();
    gid_t gid = getegid();

    if (uid != 0 &&
        (unshare(CLONE_NEWUSER) != 0 ||
         !write_file("/proc/self/setgroups", "deny") ||
         !write_file("/proc/self/uid_map", FORMATTED("%u %u 1", uid, uid)) ||
         !write_file("/proc/self/gid_map", FORMATTED("%u %u 1", gid, gid))))
        return false;
    return unshare(CLONE_NEWNS) == 0 &&
           mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) == 0;
}

enum view_lack view_node_probe(void)
{
    int device = open("/dev/fuse", O_RDWR | O_CLOEXEC), status = -1;
    char helper[PATH_MAX];
    pid_t pid;

    if (device < 0)
        return VIEW_LACKS_FUSE;
    close(device);
    /* Under no_new_privs, as in many containers, fusermount3 gains no rights. */
    if (geteuid() != 0 && (prctl(PR_GET_NO_NEW_PRIVS, 0L, 0L, 0L, 0L) == 1 ||
                           (access("/usr/bin/fusermount3", X_OK) != 0 &&
                            !deploy_search_path("fusermount3", helper))))
        return VIEW_LACKS_FUSE;
    if ((pid = fork()) == 0)
        _exit(!make_namespaces());
    if (pid > 0 && waitpid(pid, &status, 0) == pid && status == 0)
        return VIEW_LACKS_NOTHING;
    /* Root without the right to make namespaces cannot mount either. */
    return geteuid() == 0 ? VIEW_LACKS_FUSE : VIEW_LACKS_NAMESPACES;
}

/* Find a file of src/view: in a build tree, beside this program, or as installed. */
static int find_own(const char *name, char *path_out)
{
    static const char *const places[] = {"../../view", "../../view/.libs",
                                         "../view", "../view/.libs",
                                         "../lib/capstan"};
    char own[PATH_MAX];

    deploy_program_directory(own);
    for (size_t i = 0; i < sizeof(places) / sizeof(*places); i++)
        if (realpath(FORMATTED("%s/%s/%s", own, places[i], name), path_out))
            return 0;
    tool_path(path_out, TOOLS_LIBDIR "/capstan/%s", name);
    return access(path_out, R_OK) == 0 ? 0 : tool_fail(path_out, "%m");
}

int view_node_library(char *path_out)
{
    if (find_own(VIEW_LIBRARY_NAME, path_out) != 0)
        return -1;
    if (strpbrk(path_out, " :") == NULL)
        return 0;
    return tool_fail(path_out, "LD_PRELOAD cannot name a path with a space or "
                               "a colon; install Capstan elsewhere");
}

void view_node_holder(const char *view, char *path_out)
{
    tool_path(path_out, "%s/%s" VIEW_HOLDER, view, host_name());
}

/*
 * The directory VIEW.
 */

/* Hosts that share VIEW remove it together, so the last rmdir succeeds. */
static void remove_view(const char *view, const char *point)
{
    char holder[PATH_MAX];

    view_node_holder(view, holder);
    unlink(holder);
    unlink(FORMATTED("%s/" VIEW_ENTER, view));
    unlink(FORMATTED("%s/" VIEW_LIBRARY, view));
    rmdir(FORMATTED("%s/" VIEW_INSIDE, view));
    rmdir(point);
    rmdir(view);
}

/* @param point  VIEW/HOST.PID of another job. */
static void clear_if_dead(const char *point)
{
    char view[PATH_MAX];
    struct stat st;

    tool_path(view, "%s", point);
    if (lstat(dirname(view), &st) != 0 || !S_ISDIR(st.st_mode) ||
        st.st_uid != geteuid() ||
        process_status(atoi(strrchr(point, '.') + 1),
                       &(struct process_status){}))
        return;
    if (stat(point, &st) != 0)
        supervise_command(PROCESS_WORDS("capstan", "umount", point));
    if (rmdir(point) == 0)
        remove_view(view, point);
}

static void clear_dead_views(const char *scratch)
{
    glob_t found;

    if (chdir(scratch) != 0 ||
        glob(FORMATTED("capstan-job-*" VIEW_SUFFIX "/%s.[0-9]*", host_name()),
             0, NULL, &found) != 0)
        return;
    for (size_t i = 0; i < found.gl_pathc; i++)
        clear_if_dead(FORMATTED("%s/%s", scratch, found.gl_pathv[i]));
    globfree(&found);
}

static int make_link(const char *target, const char *link)
{
    return symlink(target, link) == 0 || errno == EEXIST
               ? 0
               : tool_fail(link, "%m");
}

int view_node_init(struct view_node *node)
{
    const char *view = node->directory;
    char scratch[PATH_MAX], program[PATH_MAX], library[PATH_MAX];

    tool_path(scratch, "%s", view);
    if (find_own(VIEW_PROGRAM_NAME, program) != 0 ||
        view_node_library(library) != 0 ||
        deploy_directory_make(dirname(scratch)) != 0)
        return -1;
    clear_dead_views(scratch);
    if (mkdir(view, 0700) != 0 && errno != EEXIST)
        return tool_fail(view, "%m");
    if (deploy_root_check(view) != 0)
        return -1;
    tool_path(node->point, "%s/%s.%d", view, host_name(), (int)getpid());
    return make_link(program, FORMATTED("%s/" VIEW_ENTER, view)) == 0 &&
                   make_link(library, FORMATTED("%s/" VIEW_LIBRARY, view)) == 0
               ? deploy_directory_make(FORMATTED("%s/" VIEW_INSIDE, view))
               : -1;
}

void view_node_fini(const struct view_node *node)
{
    if (*node->point != '\0')
        remove_view(node->directory, node->point);
}

/*
 * The holder.
 */

static int show(const struct view_node *node, const struct view_shown *shown)
{
    const char *directory = shown->directory;
    char source[PATH_MAX];

    tool_path(source, "%s%s", node->point, directory);
    if ((access(source, F_OK) != 0 && deploy_directory_make(source) != 0) ||
        (access(directory, F_OK) != 0 && deploy_directory_make(directory) != 0))
        return -1;
    if (mount(source, directory, NULL, MS_BIND, NULL) != 0 ||
        (!shown->is_writable &&
         mount(NULL, directory, NULL,
               MS_REMOUNT | MS_BIND | MS_RDONLY | MS_NOSUID | MS_NODEV,
               NULL) != 0))
        return tool_fail(directory, "cannot show the cluster there: %m");
    return 0;
}

static int furnish(const struct view_node *node)
{
    char inside[PATH_MAX];

    tool_path(inside, "%s/" VIEW_INSIDE, node->directory);
    if (!make_namespaces() ||
        mount("capstan", inside, "tmpfs", 0, "mode=700") != 0 ||
        !write_file(FORMATTED("%s/" VIEW_HOSTS, node->directory),
                    node->hosts) ||
        chdir(node->point) != 0)
        return tool_fail(node->directory, "cannot make the job's view: %m");
    if (geteuid() != 0)
        view_ssh_own_files(inside);
    for (unsigned i = 0; i < node->nshown; i++)
        if (show(node, &node->shown[i]) != 0)
            return -1;
    return 0;
}

[[noreturn]] static void be_holder(const struct view_node *node, int ready)
{
    prctl(PR_SET_NAME, "capstan-view");
    if (furnish(node) != 0)
        _exit(1);
    prctl(PR_SET_PDEATHSIG, (long)SIGKILL); /* new credentials clear it */
    agent_mute();
    if (write(ready, "", 1) != 1)
        _exit(1);
    for (;;)
        pause();
}

int view_node_start(struct view_node *node)
{
    char link[PATH_MAX], byte;
    bool is_ready;
    int ends[2];

    if (pipe2(ends, O_CLOEXEC) != 0)
        return tool_fail(node->directory, "%m");
    fflush(NULL);
    if ((node->holder = fork()) == 0) {
        close(ends[0]);
        be_holder(node, ends[1]);
    }
    close(ends[1]);
    is_ready = read(ends[0], &byte, 1) == 1;
    close(ends[0]);
    if (node->holder < 0)
        return tool_fail(node->directory, "cannot fork");
    view_node_holder(node->directory, link);
    return is_ready ? make_link(FORMATTED("/proc/%d", (int)node->holder), link)
                    : -1;
}

void view_node_stop(struct view_node *node)
{
    /* The caller may have reaped it. */
    if (node->holder > 0 && waitpid(node->holder, NULL, WNOHANG) == 0) {
        kill(node->holder, SIGKILL);
        waitpid(node->holder, NULL, 0);
    }
    node->holder = 0;
}
