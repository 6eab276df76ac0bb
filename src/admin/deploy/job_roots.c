/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Keeps the roots of jobs and of their attempts apart, and clears those that
 * killed jobs have left. Only its mark and its state make a root deletable; its
 * name merely narrows the search.
 */
#include "admin/deploy/job.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "admin/deploy/cluster_file.h"
#include "admin/deploy/etcd.h"
#include "admin/deploy/hosts.h"
#include "admin/deploy/slurm.h"
#include "base/format.h"
#include "base/own_cluster.h"
#include "base/textfile.h"
#include "console/tool.h"

#define ROOT_PREFIX "capstan-job-"

static bool is_earlier_attempt(const struct job *job)
{
    return job->number != 0 && job->number == slurm_job() &&
           job->attempt < slurm_attempt();
}

static bool is_over(const struct job *job)
{
    if (job->number == 0)
        return job_is_led_here(job) && !job_has_owner(job);
    return is_earlier_attempt(job) ||
           (job->number != slurm_job() && slurm_has_ended(job->number));
}

static void remove_root(const char *root, const struct deploy_shape *shape)
{
    for (unsigned n = 1; n <= shape->servers; n++) {
        if (deploy_remove_server(root, n, shape->targets) != 0 ||
            deploy_etcd_stop(root, n) != 0 || deploy_etcd_remove(root, n) != 0)
            return;
        unlink(FORMATTED("%s/s%u.lock", root, n));
    }
    deploy_remove_rest(root);
}

int job_root_hold(const char *root)
{
    int fd = open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd >= 0)
        flock(fd, LOCK_EX);
    return fd;
}

static bool is_own_directory(const char *root)
{
    struct stat st;

    return lstat(root, &st) == 0 && S_ISDIR(st.st_mode) &&
           st.st_uid == geteuid();
}

static void sweep_held(const char *root)
{
    struct deploy_shape shape = {.servers = 0};
    enum job_state state;
    struct job job;

    if (!job_read(root, &job) || !(job.flags & JOB_SCRATCH) ||
        job_has_owner(&job) || deploy_is_locked(root) ||
        (!(job.flags & JOB_GUEST) && deploy_shape_salvage(root, &shape) < 0))
        return;
    for (unsigned server = 1; server <= shape.servers; server++)
        if (deploy_pid(root, server) != 0)
            return;
    state = job_get_state(root, &job);
    if ((state == JOB_EXPORTING || state == JOB_KEPT) &&
        !is_earlier_attempt(&job))
        job_warn_of_kept(job.state_file);
    if (!(state == JOB_RELEASED && job.number == 0) &&
        ((state != JOB_RUNNING && state != JOB_RELEASED) || !is_over(&job)))
        return;
    job_set_state(root, &job, JOB_RELEASED);
    deploy_default_drop(root);
    remove_root(root, &shape);
}

static void sweep_root(const char *root, const void *ctx)
{
    int fd = is_own_directory(root) ? job_root_hold(root) : -1;

    if (fd < 0)
        return;
    sweep_held(root);
    close(fd);
}

/* Call `visit` for each entry beside `path` whose name has this prefix. */
static void visit_beside(const char *path, const char *prefix,
                         job_visit_fn *visit, const void *ctx)
{
    char copy[PATH_MAX];
    const struct dirent *entry;
    const char *above;
    DIR *dir;

    tool_path(copy, "%s", path);
    if ((dir = opendir(above = dirname(copy))) == NULL)
        return;
    while ((entry = readdir(dir)) != NULL)
        if (strncmp(entry->d_name, prefix, strlen(prefix)) == 0)
            visit(FORMATTED("%s/%s", above, entry->d_name), ctx);
    closedir(dir);
}

void job_roots_visit(const char *root, job_visit_fn *visit, const void *ctx)
{
    visit_beside(root, ROOT_PREFIX, visit, ctx);
}

void job_roots_sweep(const char *root)
{
    job_roots_visit(root, sweep_root, NULL);
}

static void warn_of_kept(const char *state_file, const void *ctx)
{
    job_warn_of_kept(state_file);
}

/* The last attempt may have run on other nodes. */
static void warn_of_last_attempt(void)
{
    char path[PATH_MAX], prefix[32];

    snprintf(prefix, sizeof(prefix), "job-%u.%u.", slurm_job(),
             slurm_attempt() - 1);
    if (slurm_attempt() > 0 && own_cluster_name(path))
        visit_beside(path, prefix, warn_of_kept, NULL);
}

static int mark_scratch(const char *root, unsigned flags, struct job *job_out)
{
    warn_of_last_attempt();
    if (job_mark(root, flags | JOB_SCRATCH | JOB_CREATOR, job_out) != 0 ||
        job_update_state(root, job_out) != 0)
        return -1;
    job_get_state(root, job_out); /* this host has seen it */
    return 0;
}

/* Exports and `capstan sync --root` find a guest's root as they do any other. */
static int link_cluster(const char *root, const char *cluster)
{
    if (symlink(cluster, FORMATTED("%s/" HOSTS_MAP_WORD, root)) != 0 ||
        mknod(FORMATTED("%s/lock", root), S_IFREG | 0666, 0) != 0)
        return tool_fail(root, "%m");
    return 0;
}

int job_root_create(const char *scratch, const char *cluster, char *root_out,
                    struct job *job_out)
{
    char above[PATH_MAX];

    if (deploy_root_spell(scratch, above) != 0 ||
        deploy_directory_make(above) != 0)
        return -1;
    tool_path(root_out, "%s/" ROOT_PREFIX "%u.%u.XXXXXX", above, slurm_job(),
              slurm_attempt());
    job_roots_sweep(root_out);
    if (mkdtemp(root_out) == NULL)
        return tool_fail(above, "cannot make a directory in it: %m");
    if ((cluster == NULL || link_cluster(root_out, cluster) == 0) &&
        mark_scratch(root_out, JOB_RUN | (cluster != NULL ? JOB_GUEST : 0),
                     job_out) == 0)
        return 0;
    deploy_remove_rest(root_out);
    return -1;
}

int job_root_leave_cache(const char *root, const struct job *job, uint64_t key)
{
    deploy_remove_agents(root);
    return textfile_print(FORMATTED("%s/" JOB_CACHE, root), "%" PRIx64 "\n",
                          key) == 0
               ? job_set_state(root, job, JOB_RELEASED)
               : -1;
}

struct cache_search {
    uint64_t key;
    char *root; /* "": none is found yet */
    struct job *job;
};

/* The new mark has a state file of its own, which no sweep of the old job's parts removes. */
static void take_cache(const char *root, const void *ctx)
{
    const struct cache_search *search = ctx;
    int fd = *search->root == '\0' && is_own_directory(root)
                 ? job_root_hold(root)
                 : -1;
    uint64_t key;

    if (fd < 0)
        return;
    if (textfile_scan(FORMATTED("%s/" JOB_CACHE, root), "%" SCNx64, &key) ==
            1 &&
        key == search->key && unlink(FORMATTED("%s/" JOB_CACHE, root)) == 0 &&
        unlink(FORMATTED("%s/" JOB_MARK, root)) == 0 &&
        job_mark(root, JOB_RUN | JOB_SCRATCH | JOB_CREATOR, search->job) == 0 &&
        job_set_state(root, search->job, JOB_RUNNING) == 0)
        tool_path(search->root, "%s", root);
    close(fd);
}

bool job_root_take_cache(const char *scratch, uint64_t key, char *root_out,
                         struct job *job_out)
{
    char above[PATH_MAX];

    *root_out = '\0';
    if (deploy_root_spell(scratch, above) == 0)
        job_roots_visit(FORMATTED("%s/any", above), take_cache,
                        &(struct cache_search){key, root_out, job_out});
    if (*root_out == '\0')
        return false;
    warn_of_last_attempt();
    job_roots_sweep(root_out);
    return true;
}

/* True if the cluster needs no node that this attempt lacks. */
static bool has_same_nodes(const char *root)
{
    struct hosts had = {0}, has = {0};
    bool is_same = true;

    if (hosts_read(root, &had) == 0 && had.agent[0] == '\0' &&
        hosts_of_job(&has) == 0)
        for (unsigned i = 0; i < had.count; i++)
            is_same &= hosts_find(&has, had.list[i].name) != HOSTS_NONE;
    hosts_destroy(&had);
    hosts_destroy(&has);
    return is_same;
}

/* Data of an older attempt stay: a later one may have gone on without them. */
static bool is_unexported(const char *root)
{
    enum job_state state;
    struct job job;

    if (!is_own_directory(root) || !job_read(root, &job) ||
        !is_earlier_attempt(&job) || job.attempt + 1 != slurm_attempt())
        return false;
    state = job_get_state(root, &job);
    return (state == JOB_EXPORTING || state == JOB_KEPT) &&
           job_exports_count(root) > 0 && has_same_nodes(root);
}

bool job_root_find_unexported(const char *scratch, char *root_out)
{
    const struct dirent *entry;
    char above[PATH_MAX];
    bool is_found = false;
    DIR *dir;

    if (slurm_attempt() == 0 || deploy_root_spell(scratch, above) != 0 ||
        (dir = opendir(above)) == NULL)
        return false;
    while (!is_found && (entry = readdir(dir)) != NULL) {
        tool_path(root_out, "%s/%s", above, entry->d_name);
        is_found =
            strncmp(entry->d_name, ROOT_PREFIX, strlen(ROOT_PREFIX)) == 0 &&
            is_unexported(root_out);
    }
    closedir(dir);
    return is_found;
}

int job_root_prepare(const char *root, bool may_continue)
{
    char aside[PATH_MAX];
    struct job job;

    if (!job_read(root, &job) || !is_earlier_attempt(&job) ||
        !(job.flags & JOB_CREATOR))
        return 0;
    sweep_root(root, NULL);
    if (!job_read(root, &job) ||
        (may_continue && job.attempt + 1 == slurm_attempt() &&
         has_same_nodes(root)))
        return 0;
    tool_path(aside, "%s.attempt-%u", root, job.attempt);
    if (rename(root, aside) != 0)
        return tool_fail(root, "holds an earlier attempt's cluster, and cannot "
                               "be renamed: %m; choose another --root");
    tool_error("warning",
               "an earlier attempt ran on other nodes. Its data stay in %s, "
               "until you delete them",
               aside);
    return 0;
}

static int refuse_others(const char *root, const struct job *job)
{
    if (job->number == slurm_job() || !(job->flags & JOB_CREATOR) ||
        !job_has_owner(job))
        return 0;
    return tool_fail(
        root,
        "belongs to job %u, which still runs; give each job a root of its own, "
        "or leave --root and CAPSTAN_ROOT out",
        job->number);
}

int job_root_claim(const char *root, bool is_scratch)
{
    struct job job = {.number = 0};
    bool is_creator;

    if (slurm_job() == 0)
        return 0;
    if (job_read(root, &job) && (job_is_ours(&job) || job_has_owner(&job)))
        return refuse_others(root, &job);
    is_creator = access(FORMATTED("%s/" HOSTS_MAP_WORD, root), F_OK) != 0 ||
                 (is_earlier_attempt(&job) && (job.flags & JOB_CREATOR));
    if (!is_scratch || !is_creator)
        return job_mark(
            root, (job.flags & JOB_SCRATCH) | (is_creator ? JOB_CREATOR : 0),
            &job);
    if (deploy_root_check(root) != 0 || mark_scratch(root, 0, &job) != 0)
        return -1;
    job_roots_sweep(root);
    return 0;
}

int job_root_check_purge(const char *root)
{
    struct job job = {.number = 0};

    if (slurm_job() == 0)
        return 0;
    if (job_read(root, &job) && refuse_others(root, &job) != 0)
        return -1;
    if ((job.number == slurm_job() && (job.flags & JOB_CREATOR)) ||
        !process_has_variable(slurm_script(), "CAPSTAN_ROOT", root))
        return 0;
    return tool_fail(
        root,
        "is not this job's cluster: CAPSTAN_ROOT comes from the shell that "
        "submitted the job. To purge it all the same, name it by --root");
}
