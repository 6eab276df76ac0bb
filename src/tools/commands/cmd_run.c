/* SPDX-License-Identifier: BSD-3-Clause */
/* capstan run: its command line. The work is in agents/job. */
#include <stdlib.h>
#include <strings.h>
#include <sys/stat.h>

#include "admin/deploy/hosts.h"
#include "admin/deploy/slurm.h"
#include "agents/job/run.h"
#include "console/options.h"
#include "tools/commands/commands.h"
#include "repository/tier/origin.h"

#define ATTEMPTS 3

static struct run run = {.warn_sec = RUN_WARN_AUTO,
                         .attempts = ATTEMPTS,
                         .warn_signal = SIGUSR1,
                         .program.term_signal = SIGTERM};

static void trim_slashes(char *path)
{
    for (size_t len = strlen(path);
         len > 1 && path[len - 1] == '/' && path[len - 2] != ':';)
        path[--len] = '\0';
}

/* Drop the empty names and "." of a path in the cluster: paths are compared as text. */
static void drop_idle_names(char *path)
{
    char *to = path;

    for (const char *at = path; *at != '\0'; at++)
        if (*at == '/' && at[1] == '.' && (at[2] == '/' || at[2] == '\0'))
            at++;
        else if (*at != '/' || at[1] != '/')
            *to++ = *at;
    *to = '\0';
}

/* run_place_own_paths() does the rest, once all options are known. */
static int take_own_path(struct run_path *path, const char *name,
                         const char *text)
{
    if (strcmp(name, "in") == 0)
        return tool_fail(text, "--in takes REPOSITORY=/PATH, since its changes "
                               "are discarded; --import keeps the path");
    if (*text == '\0' || text[strcspn(text, ":/")] == ':')
        return tool_fail(text, "--%s takes a directory, or REPOSITORY=/PATH",
                         name);
    path->typed = text;
    run.npaths++;
    return 0;
}

/* Names such as lr=0.1 are common, so only "=/" separates the two sides. */
static int take_path(struct option_each *each, const char *name,
                     const char *text)
{
    const char *equals = strstr(text, "=capstan:/");
    struct run_path *path = &run.paths[run.npaths];
    char repository[PATH_MAX];

    (void)each;
    if (equals == NULL)
        equals = strstr(text, "=/");
    if (equals == text)
        return tool_fail(text, "--%s takes REPOSITORY=/PATH", name);
    if (run.npaths == RUN_PATHS_MAX)
        return tool_fail(text, "more than %d of --in, --import and --out",
                         RUN_PATHS_MAX);
    path->is_output = strcmp(name, "out") == 0;
    path->is_import = strcmp(name, "import") == 0;
    if (equals == NULL)
        return take_own_path(path, name, text);
    tool_path(repository, "%.*s", (int)(equals - text), text);
    equals = strchr(equals, '/');
    tool_path(path->inside, "capstan:%s/", equals);
    drop_idle_names(path->inside);
    if (repository[strcspn(repository, ":/")] == ':')
        tool_path(path->repository, "%s", repository);
    else if (deploy_root_spell(repository, path->repository) != 0)
        return -1;
    trim_slashes(path->inside);
    trim_slashes(path->repository);
    run.npaths++;
    return 0;
}

/* A list is read by several commands, and by a rescue. */
static int take_pattern(struct option_each *each, const char *name,
                        const char *text)
{
    bool is_list = strstr(name, "-from") != NULL;
    char file[PATH_MAX], *word;
    struct run_path *path;
    struct stat st;

    (void)each;
    if (run.npaths == 0)
        return tool_fail(text,
                         "--%s must follow the --in, --import or --out that "
                         "it is for",
                         name);
    path = &run.paths[run.npaths - 1];
    if (is_list && (strcmp(text, "-") == 0 ||
                    (stat(text, &st) == 0 && !S_ISREG(st.st_mode))))
        return tool_fail(text, "--%s needs a regular file here", name);
    if (patterns_take(&path->patterns.option, name, text) != 0 ||
        (is_list && deploy_root_spell(text, file) != 0))
        return -1;
    if (path->npattern_words == RUN_PATTERNS_MAX ||
        asprintf(&word, "--%s=%s", name, is_list ? file : text) < 0)
        return tool_fail(text, "more than %d patterns; use --exclude-from",
                         RUN_PATTERNS_MAX);
    path->pattern_words[path->npattern_words++] = word;
    return 0;
}

/* A wrong import is refused before the servers start. */
static int check_imports(void)
{
    for (struct run_path *path = run.paths; path < run.paths + run.npaths;
         path++) {
        struct stat st = {.st_mode = S_IFDIR};

        if (!path->is_import)
            continue;
        if (*path->repository == '/' && stat(path->repository, &st) != 0)
            return tool_fail(path->repository, "%m");
        if (!S_ISDIR(st.st_mode))
            return tool_fail(path->repository,
                             "--import takes a directory. Name this file's, "
                             "and add `--include /%s`",
                             basename(path->repository));
        if (origin_repository_name(path->repository, path->origin) != 0 ||
            patterns_anchor(&path->patterns, path->repository) != 0)
            return -1;
    }
    return 0;
}

/* A guest's nodes are those of the Slurm job, if it has several. */
static int find_nodes(void)
{
    struct hosts hosts = {0};
    char *names = NULL;
    size_t length;
    FILE *list;
    int rc = run.hosts == NULL ? hosts_of_job(&hosts) : 1;

    if (rc == 0 && hosts.count > 1) {
        if ((list = open_memstream(&names, &length)) == NULL)
            return tool_fail_memory("run");
        for (unsigned i = 0; i < hosts.count; i++)
            fprintf(list, "%s,", hosts.list[i].name);
        fclose(list);
        run.hosts = names;
    }
    hosts_destroy(&hosts);
    return rc < 0 ? -1 : 0;
}

/* @return OPTIONS_RUN, or the exit status. */
static int choose_cluster(const struct tool_place *place)
{
    char file[PATH_MAX];

    if (place->cluster == NULL && place->root == NULL)
        return OPTIONS_RUN;
    if (place->cluster != NULL && place->root != NULL)
        return tool_fail_usage("--cluster", "not together with --root");
    if (run.keeps_cache)
        return tool_fail_usage("--keep-cache",
                               "is for a cluster of the job's own; a shared "
                               "one keeps its data anyway");
    for (unsigned i = 0; i < run.nup_words; i++)
        if (strncmp(run.up_words[i], "--hosts=", 8) != 0 &&
            strncmp(run.up_words[i], "--agent=", 8) != 0)
            return tool_fail_usage(run.up_words[i],
                                   "is for a cluster of the job's own, so not "
                                   "together with --cluster or --root");
    tool_cluster_file(place, file);
    if (realpath(file, run.cluster) == NULL) {
        tool_cluster_file_error(file);
        return RUN_FAILED;
    }
    return find_nodes() == 0 ? OPTIONS_RUN : RUN_FAILED;
}

/* Refuse `srun capstan run --out`: the ranks would write one file in several clusters.
 * With --pty, srun starts only one of its tasks. */
static int check_launcher(void)
{
    static const char *const counts[] = {"OMPI_COMM_WORLD_SIZE", "PMI_SIZE",
                                         "SLURM_STEP_NUM_TASKS"};

    if (run_is_guest(&run) || run.hosts != NULL || !run_has_outputs(&run) ||
        getenv("SLURM_PTY_PORT") != NULL)
        return 0;
    for (size_t i = 0; i < sizeof(counts) / sizeof(*counts); i++) {
        const char *count = getenv(counts[i]);

        if (count != NULL && atoi(count) > 1 &&
            !slurm_is_from_submitter(counts[i]))
            return tool_fail("run",
                             "each of %d tasks would get a cluster of its own. "
                             "Put the launcher last, as in `capstan run ... -- "
                             "srun PROGRAM`. Independent tasks can each name "
                             "their own node by --hosts",
                             atoi(count));
    }
    return 0;
}

static int take_for_up(struct option_each *each, const char *name,
                       const char *text)
{
    char *word;

    (void)each;
    if (run.nup_words == RUN_UP_WORDS_MAX ||
        asprintf(&word, "--%s=%s", name, text) < 0)
        return tool_fail(name, "too many options");
    run.up_words[run.nup_words++] = word;
    if (strcmp(name, "agent") == 0)
        run.agent = text;
    else if (strcmp(name, "hosts") == 0)
        run.hosts = text;
    else if (strcmp(name, "copies") == 0)
        run.copies = (unsigned)atoi(text);
    return 0;
}

static int take_signal(struct option_each *each, const char *name,
                       const char *text)
{
    static const struct {
        const char *name;
        int number;
    } signals[] = {{"USR1", SIGUSR1},
                   {"USR2", SIGUSR2},
                   {"TERM", SIGTERM},
                   {"INT", SIGINT},
                   {"HUP", SIGHUP}};
    const char *bare = text + (strncasecmp(text, "SIG", 3) == 0 ? 3 : 0);

    (void)each;
    for (size_t i = 0; i < sizeof(signals) / sizeof(*signals); i++)
        if (strcasecmp(bare, signals[i].name) == 0 ||
            atoi(text) == signals[i].number) {
            run.warn_signal = run.program.term_signal = signals[i].number;
            return 0;
        }
    return tool_fail(text, "--%s takes USR1, USR2, TERM, INT or HUP", name);
}

int cmd_run(const struct tool_command *command, int argc, char **argv)
{
    struct option_each paths = {take_path}, up = {take_for_up},
                       warning = {take_signal}, patterns = {take_pattern};
    struct tool_place place = {.cluster = NULL};
    const char *rescued = NULL, *tmp = getenv("TMPDIR");
    const struct option_row rows[] = {
        {0, "import", "DIR[=/PATH]",
         "a dataset: read-only, and fetched while the program runs",
         OPTION_EACH, &paths, 0, 0},
        {0, "out", "DIR[=/PATH]",
         "results: earlier ones are there, and new ones are exported",
         OPTION_EACH, &paths, 0, 0},
        {0, "scratch", "DIR",
         "directory on each host's local disk ($TMPDIR, else /tmp)",
         OPTION_TEXT, &run.scratch, 0, 0},
        OPT_FLAG(0, "keep-cache", &run.keeps_cache,
                 "leave the cache on the nodes, for the next such job"),
        {0, "requeue", NULL,
         "requeue the Slurm job after a warning or preemption\n", OPTION_FLAG,
         &run.is_requeueing, 0, 0},
        {0, "in", "REPOSITORY=/PATH", "copy a directory or S3 prefix in first",
         OPTION_EACH, &paths, 0, 0},
        {0, "include", "PATTERN",
         "as for `capstan sync`, for the last --in, --import or --out",
         OPTION_EACH, &patterns, 0, 0},
        {0, "exclude", "PATTERN", "likewise", OPTION_EACH, &patterns, 0, 0},
        {0, "exclude-from", "FILE", "likewise", OPTION_EACH, &patterns, 0, 0},
        {0, "files-from", "FILE", "likewise", OPTION_EACH, &patterns, 0, 0},
        OPT_FLAG(0, "anonymous", &run.is_anonymous,
                 "read --in and --import without credentials"),
        OPT_FLAG(0, "copy-links", &run.copies_links,
                 "import what the links below an --import DIR point to"),
        OPT_TEXT(0, "cluster", "FILE", &place.cluster,
                 "use this running cluster, and leave it and its data"),
        OPT_TEXT(0, "root", "DIR", &place.root,
                 "likewise, the one that `capstan up --root DIR` made"),
        {0, "delete", NULL,
         "delete from each --out's repository what its PATH does not have",
         OPTION_FLAG, &run.is_deleting, 0, 0},
        {0, "mount", "MNT",
         "mount the cluster there, on each host; DIR is then at MNT/DIR",
         OPTION_TEXT, &run.mount, 0, 0},
        {0, "signal", "NAME",
         "the program's warning, also in the place of TERM (USR1, and TERM "
         "stays)",
         OPTION_EACH, &warning, 0, 0},
        {0, "warn", "TIME",
         "so long before Slurm's limit; 0: never (a minute and three exports)",
         OPTION_AGE, &run.warn_sec, 0, OPTION_AGE_MAX},
        OPT_SIZE(0, "attempts", "N", &run.attempts, 0, 1000000,
                 "--requeue stops after N without a new commit; 0: never (3)"),
        {0, "json", NULL, "print the report as JSON, on standard output",
         OPTION_FLAG, &run.is_json, 0, 0},
        {0, "rescue", "ROOT", "only finish the exports of an earlier run",
         OPTION_TEXT, &rescued, 0, 0},
        {0, "hosts", "NAME,...",
         "start servers on these hosts (the nodes of the Slurm job)",
         OPTION_EACH, &up, 0, 0},
        {0, "agent", "COMMAND", "as for `capstan up`", OPTION_EACH, &up, 0, 0},
        {0, "servers-each", "N", "likewise", OPTION_EACH, &up, 0, 0},
        {0, "targets", "N", "likewise", OPTION_EACH, &up, 0, 0},
        {0, "copies", "N", "likewise", OPTION_EACH, &up, 0, 0},
        {0, "provider", "NAME", "likewise", OPTION_EACH, &up, 0, 0},
        {0, "rdma", "on|off", "likewise", OPTION_EACH, &up, 0, 0},
        {0, "stripe-size", "SIZE", "likewise", OPTION_EACH, &up, 0, 0},
        {0, "wait", "SECONDS", "timeout for the start of the servers (120)",
         OPTION_EACH, &up, 0, 0},
        OPTIONS_END};
    char root[PATH_MAX];
    int first, rc;

    run.scratch = tmp != NULL && *tmp != '\0' ? tmp : "/tmp";
    rc = options_parse_leading(command, rows, argc, argv, &first);
    if (rc != OPTIONS_RUN)
        return rc;
    if (rescued != NULL && (first < argc || run.npaths > 0))
        return tool_fail_usage("--rescue", "takes no command, --in or --out");
    if (rescued != NULL && run.is_deleting)
        return tool_fail_usage(
            "--rescue",
            "deletes nothing; remove the files that are in its way yourself");
    if (rescued != NULL)
        return deploy_root(rescued, root) == 0 ? run_rescue(root) : RUN_FAILED;
    if (first == argc)
        return tool_fail_usage("run", "operand missing: %s", command->operands);
    if (*run.scratch == '\0' || (run.mount != NULL && *run.mount == '\0'))
        return tool_fail_usage("run",
                               "the DIR of --scratch or --mount is empty");
    if (run_place_own_paths(&run) != 0 || run_check_places(&run) != 0)
        return TOOL_USAGE;
    if ((rc = choose_cluster(&place)) != OPTIONS_RUN)
        return rc;
    if (check_launcher() != 0 || check_imports() != 0)
        return RUN_FAILED;
    run.options = (const char *const *)argv + 1;
    run.program.argv = (const char *const *)argv + first;
    return run_job(&run);
}
