/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The side of the view (view/view.h) that belongs to `capstan run`: what the nodes are to
 * show, how the program starts, and what the user is told.
 *
 * Possible failure modes are: a host that cannot have a view, which refuses the job with
 * a command that works there; and a process that has missed the view, which fails the job
 * at its end.
 */
#include "agents/job/run.h"

#include <stdlib.h>
#include <unistd.h>

#include "admin/deploy/agents.h"
#include "admin/deploy/hosts.h"
#include "admin/deploy/job_env.h"
#include "base/format.h"
#include "console/tool.h"
#include "view/view.h"

#define PLAIN_CHARACTERS                                                       \
    "%+,-./0123456789:=@ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz"

bool run_has_view(const struct run *run)
{
    for (unsigned i = 0; run->mount == NULL && i < run->npaths; i++)
        if (run->paths[i].typed != NULL)
            return true;
    return false;
}

/*
 * The nodes' scripts.
 */

/* Order paths by length, so that each comes after those above it. */
static int compare_paths(const void *a, const void *b)
{
    return (int)strlen((*(const struct run_path *const *)a)->repository) -
           (int)strlen((*(const struct run_path *const *)b)->repository);
}

static void write_directories(FILE *script, const struct run *run)
{
    const struct run_path *own[RUN_PATHS_MAX] = {};
    size_t count = 0;

    for (unsigned i = 0; i < run->npaths; i++)
        if (run->paths[i].typed != NULL)
            own[count++] = &run->paths[i];
    qsort(own, count, sizeof(*own), compare_paths);
    for (size_t i = 0; i < count; i++) {
        fputs(own[i]->is_output ? " --writable " : " --read-only ", script);
        agent_quote(script, own[i]->repository);
    }
}

char *run_view_options(const struct run *run, const struct hosts *hosts)
{
    char own[HOST_NAME_MAX + 1] = "", *text = NULL;
    size_t length;
    FILE *script = open_memstream(&text, &length);

    if (script == NULL)
        return NULL;
    gethostname(own, sizeof(own) - 1);
    fputs(" --view ", script);
    agent_quote(script, run->view);
    write_directories(script, run);
    fputs(" --view-hosts localhost,", script);
    agent_quote(script, own);
    for (unsigned i = 0; i < hosts->count; i++) {
        const char *name = hosts->list[i].name, *at = strrchr(name, '@');

        agent_quote(script, FORMATTED(",%s,%s", at != NULL ? at + 1 : name,
                                      hosts->list[i].address));
    }
    fputc('\n', script);
    fclose(script);
    return text;
}

/*
 * The program.
 */

int run_view_prepare(struct run *run)
{
    static char enter[PATH_MAX];
    const char **words;
    size_t count = 0;

    if (!run_has_view(run))
        return 0;
    while (run->program.argv[count] != NULL)
        count++;
    if ((words = calloc(count + 3, sizeof(*words))) == NULL)
        return tool_fail_memory("run");
    tool_path(enter, "%s/" VIEW_ENTER, run->view);
    words[0] = enter;
    words[1] = "--";
    memcpy(words + 2, run->program.argv, count * sizeof(*words));
    run->program.argv = words;
    return 0;
}

static int tell_missed(const struct run *run, int fd)
{
    char text[VIEW_MISSED_MAX] = "";

    view_missed_take(run->view, "/", text);
    for (unsigned i = 0; run_is_guest(run) && i < run->npaths; i++)
        if (run->paths[i].typed != NULL)
            view_missed_take(run->view, tool_remote(run->paths[i].inside),
                             text);
    return run_child_answer(fd, text, sizeof(text));
}

bool run_view_report(const struct run *run)
{
    char missed[VIEW_MISSED_MAX] = "";

    if (!run_has_view(run))
        return true;
    if (run_child_ask(run, tell_missed, missed, sizeof(missed)) != 0 ||
        *missed == '\0')
        return true;
    tool_error(missed,
               "has worked on the real directories, which lag behind the "
               "job's, so its results may be wrong. Let the launcher start it "
               "as: \"$" VIEW_VARIABLE "/" VIEW_ENTER "\" COMMAND");
    return false;
}

/*
 * The refusal.
 */

static void print_word(const char *word)
{
    fputc(' ', stderr);
    if (*word != '\0' && word[strspn(word, PLAIN_CHARACTERS)] == '\0')
        fputs(word, stderr);
    else
        agent_quote(stderr, word);
}

/* Print one of the program's words, with `top` before an own path or a path below one.
 * The path may follow an option's "=". */
static void print_moved(const struct run *run, const char *word,
                        const char *top)
{
    const char *equals = *word == '-' ? strchr(word, '=') : NULL;
    const char *value = equals != NULL ? equals + 1 : word;
    char inside[PATH_MAX];

    for (unsigned i = 0; i < run->npaths; i++)
        if (run->paths[i].typed != NULL &&
            run_is_within(value, run->paths[i].typed) &&
            run_spell_inside(value, inside) == 0) {
            print_word(
                FORMATTED("%.*s%s%s", (int)(value - word), word, top, inside));
            return;
        }
    print_word(word);
}

/* Print one of the options, with "=/PATH" behind an own path if `is_explicit`. */
static void print_option(const struct run *run, const char *word,
                         bool is_explicit)
{
    char inside[PATH_MAX];

    for (unsigned i = 0; is_explicit && i < run->npaths; i++)
        if (run->paths[i].typed >= word &&
            run->paths[i].typed <= word + strlen(word) &&
            run_spell_inside(run->paths[i].typed, inside) == 0) {
            print_word(FORMATTED("%s=%s", word, inside));
            return;
        }
    print_word(word);
}

/* Jobs that run at once need different mounts, and those of one --out the same. */
static void name_mount(const struct run *run, char *path_out)
{
    const struct run_path *path = run->paths;
    char scratch[PATH_MAX];

    for (unsigned i = 0; i < run->npaths; i++)
        if (run->paths[i].is_output)
            path = &run->paths[i];
    if (deploy_root_spell(run->scratch, scratch) != 0)
        tool_path(scratch, "/tmp");
    tool_path(path_out, "%s/capstan-%u-%s", scratch, (unsigned)geteuid(),
              basename(path->repository));
}

void run_view_refuse(const struct run *run, const char *host,
                     enum view_lack lack)
{
    bool has_fuse = lack != VIEW_LACKS_FUSE;
    char top[PATH_MAX] = "capstan:";
    const char *const *word = run->options;

    tool_error(host,
               "%s, so directories cannot keep their paths in a job. Give the "
               "program other paths:",
               has_fuse ? "allows no user namespaces"
                        : "lets this user mount nothing by FUSE");
    fputs("    capstan run", stderr);
    if (has_fuse) {
        name_mount(run, top);
        print_word("--mount");
        print_word(top);
    }
    for (; word < run->program.argv; word++)
        print_option(run, *word, !has_fuse);
    for (; *word != NULL; word++)
        print_moved(run, *word, top);
    fputc('\n', stderr);
}

int run_view_check(const struct run *run)
{
    enum view_lack lack =
        run_has_view(run) ? view_node_probe() : VIEW_LACKS_NOTHING;

    if (lack == VIEW_LACKS_NOTHING)
        return 0;
    run_view_refuse(run, "this host", lack);
    return -1;
}
