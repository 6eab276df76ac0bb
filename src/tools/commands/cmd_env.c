/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan env: what a shell must export so that MPI programs find Capstan and the
 * cluster. The Open MPI that the component was built for is told of that; any
 * other MPI gets libcapstan_mpi preloaded. All programs get the preload library, by
 * which POSIX calls see capstan: names. None of these disturbs other programs.
 *
 * Works for an installed tree and for a build tree, where the component lies in
 * src/mpiio/.libs and the program itself in src/tools/.libs. A directory that a
 * list in the environment holds already is moved, not added, so the output may
 * be evaluated twice. PATH keeps its order.
 *
 * mca_base_env_list is not set, since mpirun would then refuse every -x. The list
 * that Open MPI 4 keeps for the -x of its parameter files has no such fault.
 */
#include <dlfcn.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/env.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/job_env.h"
#include "admin/deploy/which_mpi.h"
#include "console/options.h"

#include "config.h"
#include "tools/commands/commands.h"

/* Two names of one parameter; the long one counts first. Open MPI 5 hands the short
 * one on to PMIx, which complains of every file there in each program. */
#define MCA_LIST "OMPI_MCA_mca_base_component_path"
#define MCA_LIST_LONG "OMPI_MCA_opal_mca_base_component_path"
#define MPI_PRELOAD "libcapstan_mpi.so.0"
#define NAMES_PRELOAD "libcapstan_names.so"

/* Print a string for within the single quotes of a POSIX shell. */
static void print_escaped(const char *text)
{
    for (; *text != '\0'; text++)
        if (*text == '\'')
            fputs("'\\''", stdout);
        else
            putchar(*text);
}

static void print_export(const char *name, const char *value)
{
    printf("export %s='", name);
    print_escaped(value);
    puts("'");
}

static bool has_item(const char *list, const char *item, size_t length)
{
    while (*list != '\0') {
        size_t n = strcspn(list, ":");

        if (n == length && strncmp(list, item, n) == 0)
            return true;
        list += n + (list[n] == ':');
    }
    return false;
}

/* Print the items of a list that are not in `except`, each after a colon. */
static void print_others(const char *list, const char *except)
{
    char item[PATH_MAX];

    while (list != NULL && *list != '\0') {
        size_t n = strcspn(list, ":");

        if (n > 0 && !has_item(except, list, n)) {
            tool_path(item, "%.*s", (int)n, list);
            putchar(':');
            print_escaped(item);
        }
        list += n + (list[n] == ':');
    }
}

/* Put directories in front of a list variable, or move them there. The whole is
 * always printed: libtool's wrapper may have put it into our environment only.
 */
static void print_prepend(const char *name, const char *directory)
{
    printf("export %s='", name);
    print_escaped(directory);
    print_others(getenv(name), directory);
    puts("'");
}

/* Where a file of src/mpiio lies. @param below  its directory under lib, once it
 * is installed. @return false: nowhere. */
static bool find_built(const char *own, const char *name, const char *below,
                       const char *installed, char *directory)
{
    const char *const places[] = {"../../mpiio/.libs", "../mpiio/.libs", below};
    char joined[PATH_MAX], file[PATH_MAX];

    for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
        tool_path(joined, "%s/%s", own, places[i]);
        if (realpath(joined, directory) == NULL)
            continue;
        tool_path(file, "%s/%s", directory, name);
        if (access(file, R_OK) == 0)
            return true;
    }
    /* A wheel has its own libraries, and takes nothing of an installation. */
    tool_path(file, "%s/../__init__.py", own);
    if (access(file, F_OK) == 0)
        return false;
    tool_path(directory, "%s", installed);
    tool_path(file, "%s/%s", directory, name);
    return access(file, R_OK) == 0;
}

/* Each Open MPI reads the two words as its own directories. */
static void print_component(const char *directory)
{
    const char *name = getenv(MCA_LIST_LONG) != NULL ? MCA_LIST_LONG : MCA_LIST;
    const char *list = getenv(name);
    char value[PATH_MAX];

    if (strcmp(directory, OMPI_MCA_DIR) == 0)
        return; /* Open MPI looks there anyway */
    if (list != NULL && *list != '\0') {
        print_prepend(name, directory);
        return;
    }
    tool_path(value, "%s:SYSTEM_DEFAULT:USER_DEFAULT", directory);
    print_export(MCA_LIST_LONG, value);
}

/* Add the component to a site's choice of Open MPI's engines for MPI-IO. It takes
 * only its own files, so the others stay with that choice. */
static void print_engines(const struct which_mpi *mpi)
{
    struct job_engines engines;
    char value[PATH_MAX];

    if (!job_env_shuts_out(mpi, &engines))
        return;
    if (engines.remedy[0] != '\0') {
        tool_error(engines.source, "'%s' shuts Capstan out; %s", engines.list,
                   engines.remedy);
        return;
    }
    tool_path(value, "%s,capstan", engines.list);
    print_export("OMPI_MCA_io", value);
}

/* Is this one of our libraries, or would it serve MPI_File before them? */
static bool is_mpi_library(const char *path)
{
    static const char *const names[] = {"libmpi.", "libmpi_", "libmpich",
                                        "libcapstan_mpi.", NAMES_PRELOAD};
    const char *name = strrchr(path, '/') != NULL ? strrchr(path, '/') + 1 : path;

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (strncmp(name, names[i], strlen(names[i])) == 0)
            return true;
    return false;
}

/* Profiling tools that are preloaded stay in front, where they see our files. */
static void print_ld_preload(const char *libraries)
{
    const char *list = getenv("LD_PRELOAD");
    char item[PATH_MAX];

    fputs("export LD_PRELOAD='", stdout);
    while (list != NULL && *(list += strspn(list, ": ")) != '\0') {
        size_t n = strcspn(list, ": ");

        tool_path(item, "%.*s", (int)n, list);
        if (is_mpi_library(item))
            break;
        print_escaped(item);
        putchar(':');
        list += n;
    }
    print_escaped(libraries);
    print_others(list, libraries);
    puts("'");
}

/* Append an item to a list that lacks it. */
static void append(char *list, const char *separator, const char *item)
{
    char joined[PATH_MAX];

    if (strstr(list, item) != NULL)
        return;
    tool_path(joined, "%s%s%s", list, *list != '\0' ? separator : "", item);
    tool_path(list, "%s", joined);
}

/* Add LD_PRELOAD to a list of the variables that mpirun hands on. */
static void print_handed_on(const char *name, const char *separator,
                            const char *usual)
{
    char list[PATH_MAX];

    tool_path(list, "%s", getenv(name) != NULL ? getenv(name) : usual);
    append(list, separator, "LD_PRELOAD");
    print_export(name, list);
}

/* Add a library to a list for LD_PRELOAD. @return false: that cannot name it. */
static bool add_preloaded(char *list, const char *directory, const char *name)
{
    char file[PATH_MAX];

    tool_path(file, "%s/%s", directory, name);
    if (strpbrk(file, " :") != NULL)
        return false;
    append(list, ":", file);
    return true;
}

static bool has_backend(const char *directory, const char *name)
{
    char file[PATH_MAX];

    tool_path(file, "%s/libcapstan_mpi_%s.so", directory, name);
    return access(file, R_OK) == 0;
}

/*
 * Add libcapstan_mpi to a list for LD_PRELOAD.
 * @param mpi  NULL: not known; the library finds out in each process.
 */
static void add_mpi_library(const char *own, const struct which_mpi *mpi,
                            char *preloaded)
{
    char directory[PATH_MAX];

    if (!find_built(own, MPI_PRELOAD, "../lib", TOOLS_LIBDIR, directory)) {
        tool_error(MPI_PRELOAD,
                   "not found; MPI programs will not know capstan: names");
        return;
    }
    if (mpi != NULL && !has_backend(directory, mpi->name)) {
        tool_error(mpi->library,
                   "Capstan has no library for this MPI. To build one: "
                   "./configure --with-mpi=%s && make && make install",
                   mpi->wrapper);
        if (!has_backend(directory, mpi->abi_name))
            return; /* else programs of its standard ABI are served */
    }
    if (!add_preloaded(preloaded, directory, MPI_PRELOAD))
        tool_error(directory,
                   "LD_PRELOAD cannot name a path with a space or a colon: "
                   "link programs with -lcapstan_mpi");
}

static void print_mpi(const char *own, const struct which_mpi *mpi)
{
    char directory[PATH_MAX], built_for[PATH_MAX], preloaded[PATH_MAX] = "";

    if ((mpi == NULL || (realpath(TOOLS_MPI_LIBRARY, built_for) != NULL &&
                         strcmp(built_for, mpi->library) == 0)) &&
        find_built(own, "mca_io_capstan.so", "../lib/openmpi", TOOLS_MCADIR,
                   directory)) {
        print_component(directory);
        print_engines(mpi);
    } else {
        add_mpi_library(own, mpi, preloaded);
    }
    if (find_built(own, NAMES_PRELOAD, "../lib", TOOLS_LIBDIR, directory) &&
        !add_preloaded(preloaded, directory, NAMES_PRELOAD))
        tool_error(directory,
                   "LD_PRELOAD cannot name a path with a space or a colon: "
                   "POSIX calls will not know capstan: names");
    if (*preloaded == '\0')
        return;
    print_ld_preload(preloaded);
    print_handed_on(JOB_ENV_HANDED_ON_4, ";", "");
    print_handed_on(JOB_ENV_HANDED_ON_5, ",", JOB_ENV_USUAL_5);
}

/* libtool's wrapper may have put the system's directory behind the build tree's.
 * Exported, it would make programs of other MPIs load the system's libmpi. */
static void forget_system_libraries(void)
{
    char second[PATH_MAX], real[PATH_MAX], libc[PATH_MAX];
    const char *list = getenv("LD_LIBRARY_PATH");
    const char *rest = list != NULL ? strstr(list, "/.libs:") : NULL;
    size_t length;
    Dl_info info;
    char *kept;

    if (rest == NULL || dladdr((void *)(uintptr_t)getpid, &info) == 0 ||
        realpath(info.dli_fname, libc) == NULL)
        return;
    *strrchr(libc, '/') = '\0';
    rest += strlen("/.libs:");
    length = strcspn(rest, ":");
    tool_path(second, "%.*s", (int)length, rest);
    if (realpath(second, real) == NULL || strcmp(real, libc) != 0 ||
        asprintf(&kept, "%.*s%s", (int)(rest - 1 - list), list, rest + length) < 0)
        return;
    setenv("LD_LIBRARY_PATH", kept, 1);
    free(kept);
}

/* Append the preload library's directory to libcapstan's, so that LD_PRELOAD needs
 * no path. The two differ only in a build tree. */
static void add_preload_directory(char *list)
{
    char joined[PATH_MAX], library[PATH_MAX];

    tool_path(joined, "%s/../../posix/.libs/libcapstan_posix.so", list);
    if (realpath(joined, library) == NULL)
        return;
    tool_path(joined, "%s:%s", list, dirname(library));
    tool_path(list, "%s", joined);
}

/* The library that this program runs with must be the programs' too, unless
 * it lies where it was installed to, which the component knows. */
static void print_library(void)
{
    char path[PATH_MAX];
    Dl_info info;
    char *slash;

    if (dladdr((void *)(uintptr_t)capstan_session_open, &info) == 0 ||
        realpath(info.dli_fname, path) == NULL)
        return;
    slash = strrchr(path, '/');
    if (slash == NULL || strstr(slash, ".so") == NULL)
        return;
    *slash = '\0';
    forget_system_libraries();
    if (strcmp(path, TOOLS_LIBDIR) == 0)
        return;
    add_preload_directory(path);
    print_prepend("LD_LIBRARY_PATH", path);
}

/* Print PATH with a directory before its item at `place`, which may be its end. */
static void print_path_with(const char *list, const char *place,
                            const char *directory)
{
    char *before = strndup(list, (size_t)(place - list));

    if (before == NULL)
        return;
    fputs("export PATH='", stdout);
    print_escaped(before);
    if (*place == '\0' && *list != '\0')
        putchar(':');
    print_escaped(directory);
    if (*place != '\0')
        putchar(':');
    print_escaped(place);
    puts("'");
    free(before);
}

/* Make `capstan` this program, and change no other program that PATH finds. */
static void print_program(void)
{
    const char *list = getenv("PATH"), *place, *shadowing;
    char directory[PATH_MAX], found[PATH_MAX];

    if (list == NULL)
        list = "/usr/local/bin:/usr/bin:/bin";
    job_env_own_directory(directory);
    place = job_env_find(list, "capstan", found);
    if (*place != '\0' && job_env_is_same(found, directory))
        return;
    shadowing = *place != '\0' ? job_env_shared_program(directory) : NULL;
    if (shadowing == NULL)
        print_path_with(list, place, directory);
    else
        tool_error(found,
                   "has another capstan, which comes first on PATH. PATH stays, "
                   "since %s would bring its %s along",
                   directory, shadowing);
}

/* The package, and in a build tree the library that it loads. */
static void print_python(const char *own)
{
    static const char *const places[] = {"../../../../src/python",
                                         "../../../src/python",
                                         "../lib/capstan/python"};
    char joined[PATH_MAX], directory[PATH_MAX], library[PATH_MAX];

    for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
        tool_path(joined, "%s/%s/capstan", own, places[i]);
        if (access(joined, R_OK) != 0)
            continue;
        tool_path(joined, "%s/%s", own, places[i]);
        if (realpath(joined, directory) != NULL)
            print_prepend("PYTHONPATH", directory);
        break;
    }
    for (size_t i = 0; i < 2; i++) {
        tool_path(joined, "%s/%s/loader/.libs/libcapstan_loader.so", own,
                  i == 0 ? "../.." : "..");
        if (realpath(joined, library) != NULL) {
            print_export("CAPSTAN_LOADER_LIBRARY", library);
            break;
        }
    }
}

/* The cluster, by the library's rules; without any the one that `up` would
 * start. mpirun hands OMPI_ variables on to other hosts, but not ours: the
 * component takes the file from there. */
static void print_cluster(const struct tool_place *place)
{
    char cluster[PATH_MAX], root[PATH_MAX], file[PATH_MAX];
    struct deploy_shape shape;

    tool_cluster_file(place, cluster);
    if (place->cluster == NULL && place->root == NULL &&
        env_text(ENV_CLUSTER) == NULL && access(cluster, F_OK) != 0 &&
        deploy_root(NULL, root) == 0)
        tool_path(cluster, "%s/cluster.yaml", root);
    if (realpath(cluster, file) == NULL) {
        tool_cluster_file_error(cluster);
        tool_path(file, "%s", cluster);
    }
    print_export("CAPSTAN_CLUSTER", file);
    print_export("OMPI_MCA_io_capstan_cluster", file);
    tool_path(root, "%s", dirname(file));
    tool_path(cluster, "%s/lock", root);
    if (access(cluster, F_OK) == 0 && deploy_shape_salvage(root, &shape) == 0)
        print_export("CAPSTAN_ROOT", root);
    else
        puts("unset CAPSTAN_ROOT");
}

int cmd_env(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    const char *wanted = NULL;
    const struct option_row rows[] = {
        TOOL_PLACE_OPTIONS(&place),
        {0, "mpi", "MPI",
         "an MPI's mpirun, mpicc or prefix; or mpich, or openmpi (the first "
         "on PATH)",
         OPTION_TEXT, &wanted, 0, 0},
        OPTIONS_END};
    struct which_mpi mpi;
    bool is_known;
    char own[PATH_MAX];
    int first, rc;

    rc = options_parse(command, rows, argc, argv, &first);
    if (rc != OPTIONS_RUN)
        return rc;
    if (place.cluster != NULL && place.root != NULL) {
        tool_error("--cluster", "not together with --root");
        return TOOL_USAGE;
    }
    is_known = which_mpi(wanted, &mpi);
    if (!is_known && wanted != NULL) {
        tool_error(wanted, "no MPI is found by that: name its mpirun, its mpicc "
                           "or the directory that holds its bin and lib");
        return TOOL_FAILED;
    }
    deploy_program_directory(own);
    print_cluster(&place);
    print_mpi(own, is_known ? &mpi : NULL);
    print_library();
    print_program();
    print_python(own);
    if (geteuid() == 0) {
        print_export("OMPI_ALLOW_RUN_AS_ROOT", "1");
        print_export("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
    }
    return TOOL_OK;
}
