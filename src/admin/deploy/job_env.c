/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Open MPI takes a parameter from the first of: the site's file of overrides, the
 * environment, the user's file, the site's file. Within a file the last line
 * counts (opal/mca/base/mca_base_var.c). The files are read here, since ompi_info
 * takes many times as long as `capstan env`.
 */
#include "admin/deploy/job_env.h"

#include "admin/deploy/deploy.h"
#include "console/tool.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define BLANKS " \t\r\n\"'"
#define SITE_FILE "openmpi-mca-params.conf"

void job_env_own_directory(char *directory_out)
{
    size_t len;

    deploy_program_directory(directory_out);
    len = strlen(directory_out);
    if (len > 6 && strcmp(directory_out + len - 6, "/.libs") == 0)
        directory_out[len - 6] = '\0';
}

static bool has_program(const char *directory, const char *program)
{
    char path[PATH_MAX];
    struct stat st;

    tool_path(path, "%s/%s", directory, program);
    return stat(path, &st) == 0 && S_ISREG(st.st_mode) &&
           access(path, X_OK) == 0;
}

const char *job_env_find(const char *list, const char *program,
                         char *directory_out)
{
    while (*list != '\0') {
        size_t n = strcspn(list, ":");

        tool_path(directory_out, "%.*s", n > 0 ? (int)n : 1,
                  n > 0 ? list : ".");
        if (has_program(directory_out, program))
            break;
        list += n + (list[n] == ':');
    }
    return list;
}

bool job_env_is_same(const char *a, const char *b)
{
    struct stat one, two;

    return stat(a, &one) == 0 && stat(b, &two) == 0 &&
           one.st_dev == two.st_dev && one.st_ino == two.st_ino;
}

const char *job_env_shared_program(const char *directory)
{
    static const char *const names[] = {"mpirun", "mpiexec", "python3", "sh"};

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (has_program(directory, names[i]))
            return names[i];
    return NULL;
}

/* Take the value of a line "io = VALUE" or "--mca io VALUE". */
static bool take_line(char *line, struct job_engines *engines)
{
    char *at = line + strspn(line, BLANKS), *end;
    int skipped = 0;

    at[strcspn(at, "#")] = '\0';
    sscanf(at, "io =%n", &skipped);
    if (skipped == 0)
        sscanf(at, "%*[-]mca io%*[ \t]%n", &skipped);
    if (skipped == 0)
        return false;
    at += skipped + strspn(at + skipped, BLANKS);
    for (end = at + strlen(at); end > at && strchr(BLANKS, end[-1]) != NULL;)
        end--;
    tool_path(engines->list, "%.*s", (int)(end - at), at);
    return true;
}

static bool take_file(const char *directory, const char *name,
                      struct job_engines *engines)
{
    char *line = NULL;
    size_t room = 0;
    bool is_set = false;
    FILE *file;

    tool_path(engines->source, "%s%s", directory, name);
    file = fopen(engines->source, "re");
    while (file != NULL && getline(&line, &room, file) > 0)
        is_set |= take_line(line, engines);
    free(line);
    if (file != NULL)
        fclose(file);
    return is_set;
}

/* Find Open MPI's etc directory: $OPAL_SYSCONFDIR, PREFIX/etc or Debian's. */
static void find_site(const struct which_mpi *mpi, char *directory)
{
    const char *named = getenv("OPAL_SYSCONFDIR");
    const char *bin = mpi != NULL ? strstr(mpi->wrapper, "/bin/mpicc") : NULL;
    char file[PATH_MAX];

    if (named != NULL) {
        tool_path(directory, "%s/", named);
        return;
    }
    tool_path(directory, "%.*s/etc/",
              bin != NULL ? (int)(bin - mpi->wrapper) : 0,
              bin != NULL ? mpi->wrapper : "");
    tool_path(file, "%s" SITE_FILE, directory);
    if (access(file, F_OK) != 0)
        tool_path(directory, "/etc/openmpi/");
}

/* Read the parameter `io` from the user's and the site's file, or from the
 * files that a variable names in their place. */
static bool take_files(const char *site, struct job_engines *engines)
{
    const char *list = getenv("OMPI_MCA_mca_base_param_files");
    const char *home = getenv("HOME");
    char path[PATH_MAX];

    if (list == NULL)
        return (home != NULL &&
                take_file(home, "/.openmpi/mca-params.conf", engines)) ||
               take_file(site, SITE_FILE, engines);
    for (size_t n; *list != '\0'; list += n + (list[n] != '\0')) {
        n = strcspn(list, ",:");
        tool_path(path, "%.*s", (int)n, list);
        if (take_file(path, "", engines))
            return true;
    }
    return false;
}

static bool names_capstan(const char *list)
{
    for (size_t n; *list != '\0'; list += n) {
        list += strspn(list, "^, ");
        n = strcspn(list, ", ");
        if (n == strlen("capstan") && strncmp(list, "capstan", n) == 0)
            return true;
    }
    return false;
}

bool job_env_shuts_out(const struct which_mpi *mpi, struct job_engines *engines)
{
    const char *variable = getenv("OMPI_MCA_io");
    char site[PATH_MAX];

    find_site(mpi, site);
    engines->remedy = "";
    if (take_file(site, "openmpi-mca-params-override.conf", engines)) {
        engines->remedy = "an administrator must let that line allow capstan";
    } else if (variable != NULL) {
        tool_path(engines->source, "OMPI_MCA_io");
        tool_path(engines->list, "%s", variable);
    } else if (!take_files(site, engines)) {
        return false;
    }
    if (engines->list[0] != '^')
        return engines->list[0] != '\0' && !names_capstan(engines->list);
    if (engines->remedy[0] == '\0')
        engines->remedy = "take capstan out of that list";
    return names_capstan(engines->list);
}
