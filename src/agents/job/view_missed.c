/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A process has missed the view if it has the job's variable, sees a real directory, and
 * will not enter: it is static, lacks the library in LD_PRELOAD, or runs in a container.
 * It reads the last commit, and not what the job has written since.
 *
 * The note is an extended attribute in the cluster, which all nodes reach without a step.
 * It lies on the root, or on a shown directory if the root is another user's.
 *
 * Possible failure modes are: a process that ends between two searches is not found.
 */
#include "agents/job/view_node.h"

#include <dirent.h>
#include <elf.h>
#include <fcntl.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "admin/deploy/job_env.h"
#include "base/clock.h"
#include "base/format.h"
#include "base/process.h"
#include "console/tool.h"
#include "view/view.h"

#define NOTE "user.capstan.missed." /* and the name of the job's VIEW */

constexpr uint64_t REST = 200; /* times the CPU time of a search */

static bool is_same(pid_t pid, pid_t other, const char *name)
{
    return job_env_is_same(FORMATTED("/proc/%d/%s", (int)pid, name),
                           FORMATTED("/proc/%d/%s", (int)other, name));
}

/* A process within an exec has no vector yet, and counts as dynamic. */
static bool is_static(pid_t pid)
{
    FILE *file = fopen(FORMATTED("/proc/%d/auxv", (int)pid), "re");
    bool has_no_linker = false;
    ElfW(auxv_t) entry;

    while (file != NULL && fread(&entry, sizeof(entry), 1, file) == 1)
        has_no_linker |= entry.a_type == AT_BASE && entry.a_un.a_val == 0;
    if (file != NULL)
        fclose(file);
    return has_no_linker;
}

/* Both variables come from one reading, since the process may exec or end. */
static bool lacks_library(pid_t pid)
{
    FILE *file = fopen(FORMATTED("/proc/%d/environ", (int)pid), "re");
    bool has_view = false, has_library = false;
    char *text = NULL;
    size_t room = 0;

    if (file == NULL)
        return false;
    while (getdelim(&text, &room, '\0', file) > 0) {
        has_view |= strstr(text, VIEW_VARIABLE "=") == text;
        has_library |= strstr(text, "LD_PRELOAD=") == text &&
                       strstr(text, VIEW_LIBRARY_NAME) != NULL;
    }
    /* Its memory was there until the end if it can still be read. */
    has_view = has_view && pread(fileno(file), text, 1, 0) == 1;
    fclose(file);
    free(text);
    return has_view && !has_library;
}

static bool sees_real_directory(const struct view_node *node, pid_t pid)
{
    for (unsigned i = 0; i < node->nshown; i++) {
        const char *directory = node->shown[i].directory;

        if (job_env_is_same(FORMATTED("/proc/%d/root%s", (int)pid, directory),
                            directory))
            return true;
    }
    return false;
}

/* A machine can be several hosts, each with a network of its own. The directories come
 * last: the process may enter, and exec, meanwhile. */
static bool has_missed(const struct view_node *node, pid_t pid)
{
    return !is_same(pid, node->holder, "ns/mnt") &&
           is_same(pid, node->holder, "ns/net") &&
           process_has_variable(pid, VIEW_VARIABLE, node->directory) &&
           !job_env_is_same(FORMATTED("/proc/%d/exe", (int)pid),
                            FORMATTED("%s/" VIEW_ENTER, node->directory)) &&
           (is_static(pid) || lacks_library(pid) ||
            !is_same(pid, node->holder, "root")) &&
           sees_real_directory(node, pid);
}

/* @return a process that has missed the view, or 0. */
static pid_t find_missed(const struct view_node *node,
                         struct process_status *status_out)
{
    DIR *dir = opendir("/proc");
    const struct dirent *entry;
    uid_t uid = geteuid();
    pid_t found = 0;
    struct stat st;

    while (dir != NULL && found == 0 && (entry = readdir(dir)) != NULL) {
        pid_t pid = atoi(entry->d_name);

        if (pid > 0 && fstatat(dirfd(dir), entry->d_name, &st, 0) == 0 &&
            st.st_uid == uid && has_missed(node, pid) &&
            process_status(pid, status_out))
            found = pid;
    }
    if (dir != NULL)
        closedir(dir);
    return found;
}

static bool note(const struct view_node *node, const char *inside,
                 const char *text)
{
    return setxattr(FORMATTED("%s%s", node->point, inside),
                    FORMATTED(NOTE "%s", basename(node->directory)), text,
                    strlen(text), XATTR_CREATE) == 0 ||
           errno == EEXIST;
}

static uint64_t cpu_ns(void)
{
    struct timespec time;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
    return (uint64_t)time.tv_sec * NS_PER_SEC + (uint64_t)time.tv_nsec;
}

void view_missed_search(struct view_node *node)
{
    char host[HOST_NAME_MAX + 1] = "", text[VIEW_MISSED_MAX];
    struct process_status status;
    uint64_t start_ns;
    bool is_noted;
    pid_t pid;

    if (node->holder <= 0 || tool_now_ns() < node->search_ns)
        return;
    start_ns = cpu_ns();
    pid = find_missed(node, &status);
    node->search_ns = tool_now_ns() + REST * (cpu_ns() - start_ns);
    if (pid == 0)
        return;
    gethostname(host, sizeof(host) - 1);
    snprintf(text, sizeof(text), "%s (process %d on %s)", status.name, (int)pid,
             host);
    is_noted = note(node, "/", text);
    for (unsigned i = 0; !is_noted && i < node->nshown; i++)
        is_noted = note(node, node->shown[i].directory, text);
    if (is_noted)
        node->search_ns = UINT64_MAX;
}

bool view_missed_take(const char *view, const char *inside, char *text_out)
{
    char holder[PATH_MAX], path[PATH_MAX], name[PATH_MAX];
    ssize_t length;

    view_node_holder(view, holder);
    tool_path(path, "%s/cwd%s", holder, inside);
    tool_path(name, NOTE "%s", basename(view));
    if ((length = getxattr(path, name, text_out, VIEW_MISSED_MAX - 1)) <= 0)
        return false;
    text_out[length] = '\0';
    removexattr(path, name);
    return true;
}
