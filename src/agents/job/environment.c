/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gives the program the variables of `capstan env`, and has the launchers hand them on.
 * Through sh, the program would lose bash's functions.
 */
#include "agents/job/run.h"

#include <stdlib.h>
#include <strings.h>

#include "admin/deploy/job_env.h"
#include "base/format.h"
#include "console/tool.h"
#include "view/view.h"

constexpr size_t ENVIRONMENT_MAX = 1 << 20;

/* Append an item to a variable that is a list. @param usual  its value if it is unset. */
static int append(const char *name, const char *separator, const char *usual,
                  const char *item)
{
    const char *list = getenv(name) != NULL ? getenv(name) : usual;
    char *longer;
    int rc;

    if (asprintf(&longer, "%s%s%s", list, *list != '\0' ? separator : "",
                 item) < 0)
        return -1;
    rc = setenv(name, longer, 1);
    free(longer);
    return rc;
}

/* After `sbatch --export=NONE`, or with a list, srun hands on only the listed variables. */
static int list_for_srun(const char *name)
{
    static const char *const lists[] = {"SLURM_EXPORT_ENV", "SRUN_EXPORT_ENV"};

    for (size_t i = 0; i < sizeof(lists) / sizeof(*lists); i++) {
        const char *list = getenv(lists[i]);

        if (list == NULL || strcasestr(FORMATTED(",%s,", list), ",ALL,"))
            continue;
        if (strcasecmp(list, "NONE") == 0 || strcasecmp(list, "NIL") == 0)
            unsetenv(lists[i]);
        if (append(lists[i], ",", "", name) != 0)
            return -1;
    }
    return 0;
}

static int set(const char *name, const char *value)
{
    return setenv(name, value, 1) == 0 ? list_for_srun(name) : -1;
}

/* Take a line's quotes away, in place. @return the next line. */
static char *unquote_line(char *text)
{
    bool is_quoted = false;
    char *to = text;

    for (; *text != '\0' && (is_quoted || *text != '\n'); text++)
        if (*text == '\'')
            is_quoted = !is_quoted;
        else
            *to++ = !is_quoted && *text == '\\' ? *++text : *text;
    text += *text != '\0';
    *to = '\0';
    return text;
}

static int apply_env(const char *root)
{
    const struct process env = {
        .program = "/proc/self/exe",
        .argv = PROCESS_WORDS("capstan", "env", "--root", root)};
    char *text, *next, *value;
    int rc = process_read(&env, ENVIRONMENT_MAX, &text, NULL);

    for (char *line = text; rc == 0 && *line != '\0'; line = next) {
        next = unquote_line(line);
        if ((value = strchr(line, '=')) == NULL)
            continue;
        *value++ = '\0';
        rc = set(line + strlen("export "), value);
    }
    free(text);
    return rc == 0 ? 0 : tool_fail("run", "`capstan env` has failed");
}

/* VIEW/enter sets both variables, so that only the program has them. */
static int hand_view_on(void)
{
    static const char *const names[] = {"LD_PRELOAD", VIEW_VARIABLE};

    for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++) {
        const char *list = getenv(JOB_ENV_HANDED_ON_4);

        if (list_for_srun(names[i]) != 0 ||
            ((list == NULL || strstr(list, names[i]) == NULL) &&
             (append(JOB_ENV_HANDED_ON_4, ";", "", names[i]) != 0 ||
              append(JOB_ENV_HANDED_ON_5, ",", JOB_ENV_USUAL_5, names[i]) !=
                  0)))
            return -1;
    }
    return 0;
}

int run_environment_set(const struct run *run)
{
    if (apply_env(run->root) != 0)
        return -1;
    if ((run_announces(run) && set("CAPSTAN_ANNOUNCE", "1") != 0) ||
        (run_has_view(run) && hand_view_on() != 0))
        return tool_fail_memory("run");
    return 0;
}
