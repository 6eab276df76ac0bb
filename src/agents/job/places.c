/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks how the directories of `capstan run` lie within each other. A mount hides
 * what is below it, so an export to such a repository would end in the cluster,
 * and be purged. A repository that holds the cluster would be copied into itself.
 */
#include "agents/job/run.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "admin/deploy/deploy.h"
#include "admin/deploy/slurm.h"
#include "base/format.h"
#include "base/mountinfo.h"
#include "console/tool.h"
#include "repository/tier/origin.h"

/* As `realpath -m`: the end of the path need not exist.
 * @param real_out  PATH_MAX bytes. */
static int canonicalize(const char *path, bool follows_links, char *real_out)
{
    char spelled[PATH_MAX], next[PATH_MAX], *rest = spelled;
    const char *name;

    if (path[0] == '/')
        tool_path(spelled, "%s", path);
    else if (deploy_root_spell(path, spelled) != 0)
        return -1;
    real_out[0] = '\0';
    while ((name = strsep(&rest, "/")) != NULL) {
        char *last = strrchr(real_out, '/');

        if (strcmp(name, "..") == 0 && last != NULL)
            *last = '\0';
        if (strcmp(name, "..") == 0 || strcmp(name, ".") == 0 || *name == '\0')
            continue;
        tool_path(next, "%s/%s", real_out, name);
        if (!follows_links || realpath(next, real_out) == NULL)
            tool_path(real_out, "%s", next);
    }
    if (real_out[0] == '\0')
        tool_path(real_out, "/");
    return 0;
}

static int resolve(const char *path, char *real_out)
{
    return canonicalize(path, true, real_out);
}

int run_name_output(struct run_path *path)
{
    char real[PATH_MAX];

    if (path->repository[0] == '/' && resolve(path->repository, real) != 0)
        return -1;
    return origin_repository_name(
        path->repository[0] == '/' ? real : path->repository, path->origin);
}

int run_spell_inside(const char *directory, char *inside_out)
{
    return canonicalize(directory, false, inside_out);
}

bool run_is_within(const char *path, const char *top)
{
    size_t len = strlen(top);

    return strncmp(path, top, len) == 0 &&
           (path[len] == '\0' || path[len] == '/' || top[len - 1] == '/');
}

/* True if one own path lies within another, which then leaves it out. */
static bool is_nested(const struct run_path *outer,
                      const struct run_path *inner)
{
    return outer->typed != NULL && inner->typed != NULL &&
           outer->is_output != inner->is_output &&
           strcmp(inner->inside, outer->inside) != 0 &&
           run_is_within(inner->inside, outer->inside);
}

/* The first pattern that matches decides, so this one comes before the user's. */
static int leave_out(struct run_path *outer, const char *below)
{
    char word[2 * PATH_MAX + sizeof("--exclude=/")] = "--exclude=";
    char *pattern = word + strlen(word), *to = pattern;

    for (; *below != '\0'; *to++ = *below++)
        if (strchr("*?[]{}\\", *below) != NULL)
            *to++ = '\\';
    if (outer->npattern_words == RUN_PATTERNS_MAX)
        return tool_fail(outer->typed, "too many patterns; use --exclude-from");
    memmove(outer->pattern_words + 1, outer->pattern_words,
            outer->npattern_words++ * sizeof(*outer->pattern_words));
    if ((outer->pattern_words[0] = strdup(word)) == NULL)
        return tool_fail_memory("run");
    return patterns_take(&outer->patterns.option, "exclude", pattern);
}

/* Below a --mount, the program adds the directory as it was typed. */
static int place_own_path(const struct run *run, struct run_path *path)
{
    char inside[PATH_MAX];

    if (resolve(path->typed, path->repository) != 0 ||
        canonicalize(path->typed, run->mount == NULL, inside) != 0)
        return -1;
    tool_path(path->inside, "capstan:%s", inside);
    return 0;
}

int run_place_own_paths(struct run *run)
{
    struct run_path *end = run->paths + run->npaths;

    for (struct run_path *path = run->paths; path < end; path++)
        if (path->typed != NULL && place_own_path(run, path) != 0)
            return -1;
    for (struct run_path *outer = run->paths; outer < end; outer++)
        for (const struct run_path *inner = run->paths; inner < end; inner++)
            if (is_nested(outer, inner) &&
                leave_out(outer, inner->inside + strlen(outer->inside)) != 0)
                return -1;
    return 0;
}

/* An output would export what lies within it, and --delete would remove it. */
static int check_overlap(const struct run_path *outer,
                         const struct run_path *inner)
{
    if (outer == inner || !outer->is_output || is_nested(outer, inner))
        return 0;
    if (run_is_within(inner->inside, outer->inside))
        return tool_fail(inner->typed != NULL ? inner->typed : inner->inside,
                         "lies within the --out %s; choose another path",
                         outer->typed != NULL ? outer->typed : outer->inside);
    if (inner->is_output && run_is_within(inner->repository, outer->repository))
        return tool_fail(inner->repository, "lies within the --out %s",
                         outer->repository);
    return 0;
}

/* An option's directory; the path is NULL if there is none on this host. */
struct place {
    const char *option;
    const char *path;
};

static int check_outside(struct place inner, struct place outer)
{
    char path[PATH_MAX], top[PATH_MAX];

    if (inner.path == NULL || outer.path == NULL)
        return 0;
    if (resolve(inner.path, path) != 0 || resolve(outer.path, top) != 0)
        return -1;
    if (!run_is_within(path, top))
        return 0;
    return tool_fail(inner.path,
                     "this %s lies within the %s %s; choose another directory "
                     "for one of them",
                     inner.option, outer.option, outer.path);
}

static int check_directory(const struct run_path *path)
{
    struct stat st;

    if (stat(path->repository, &st) != 0 || S_ISDIR(st.st_mode))
        return 0;
    return tool_fail(path->typed != NULL ? path->typed : path->repository,
                     "is a file, but --out takes a directory for the results");
}

int run_check_places(const struct run *run)
{
    const struct place mount = {"--mount", run->mount},
                       scratch = {"--scratch", run->scratch};

    for (const struct run_path *path = run->paths;
         path < run->paths + run->npaths; path++) {
        const struct place repository = {
            path->is_output   ? "--out"
            : path->is_import ? "--import"
                              : "--in",
            path->repository[0] == '/' ? path->repository : NULL};

        if (path->is_output && run->keeps_cache &&
            strcmp(path->inside, "capstan:/") == 0)
            return tool_fail("--keep-cache",
                             "needs a directory for each --out, such as =/run");
        if (path->is_output && repository.path != NULL &&
            check_directory(path) != 0)
            return -1;
        for (unsigned i = 0; i < run->npaths; i++)
            if (check_overlap(path, &run->paths[i]) != 0)
                return -1;
        if (check_outside(repository, mount) != 0 ||
            check_outside(mount, repository) != 0 ||
            check_outside(scratch, repository) != 0)
            return -1;
    }
    return check_outside(scratch, mount);
}

/* Slurm's job_container/tmpfs mounts BASEPATH/JOB/.JOB, or a part of it, on each
 * directory that it makes private, and then a new tmpfs on /dev/shm. */
static bool is_private(const char *path)
{
    struct mountinfo mount;

    return mountinfo_find(run_is_within(path, "/dev/shm") ? "/tmp" : path,
                          &mount) &&
           strstr(FORMATTED("%s/", mount.root),
                  FORMATTED("/%u/.%u/", slurm_job(), slurm_job())) != NULL;
}

void run_warn_of_scratch(const struct run *run)
{
    char path[PATH_MAX];

    if (run_has_outputs(run) && slurm_job() != 0 && !run_is_guest(run) &&
        resolve(run->scratch, path) == 0 && is_private(path))
        tool_error("warning",
                   "Slurm deletes %s when this job ends (job_container/tmpfs), "
                   "so results cannot be rescued after a failed export. Name a "
                   "directory that stays by --scratch",
                   run->scratch);
}
