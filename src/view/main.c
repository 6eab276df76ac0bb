/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * VIEW/enter [-C DIRECTORY] [-P LIBRARIES] [--] COMMAND...: runs a command in the view.
 * The name by which this program is called tells the view, so it needs no environment.
 *
 * -P names what preload.c has taken from the end of srun's LD_PRELOAD. It goes back only
 * if srun has handed that variable on.
 */
#include "view/view.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Let the command's own launchers take the view along. The library comes first, so that
 * its constructor runs after those of libraries that wrap syscall(2).
 * @return 0 or -errno. */
static int set_variables(const char *view, const char *later)
{
    const char *others = getenv("LD_PRELOAD"), *first, *second;
    char link[PATH_MAX], library[PATH_MAX] = "", *list;

    snprintf(link, sizeof(link), "%s/" VIEW_LIBRARY, view);
    if (readlink(link, library, sizeof(library) - 1) < 0 ||
        setenv(VIEW_VARIABLE, view, 1) != 0)
        return -errno;
    if (others == NULL)
        others = "";
    if (strstr(others, library) == NULL)
        first = library, second = others;
    else if (strstr(others, later) == NULL)
        first = others, second = later;
    else
        return 0;
    if (asprintf(&list, "%s%s%s", first, *second != '\0' ? ":" : "", second) <
        0)
        return -ENOMEM;
    return setenv("LD_PRELOAD", list, 1) == 0 ? 0 : -errno;
}

static int usage(void)
{
    fputs("Usage: \"$" VIEW_VARIABLE "/" VIEW_ENTER
          "\" [-C DIRECTORY] COMMAND...\n",
          stderr);
    return VIEW_FAILED;
}

int main(int argc, char **argv)
{
    const char *directory = NULL, *later = "";
    char *view = argv[0];
    int option, rc;

    while ((option = getopt(argc, argv, "+C:P:")) == 'C' || option == 'P')
        *(option == 'C' ? &directory : &later) = optarg;
    if (option != -1 || optind == argc || *view != '/')
        return usage();
    *strrchr(view, '/') = '\0';
    rc = view_is_entered(view) ? 0 : view_enter(view);
    /* As under srun alone, a directory that this node lacks stops no command. */
    if (directory != NULL && view_is_entered(view)) {
        if (chdir(directory) == 0)
            rc = 0;
        else
            fprintf(stderr, "capstan: %s: %m\n", directory);
    }
    if (rc != 0 || (rc = set_variables(view, later)) != 0)
        view_refuse(argv[optind], rc);
    execvp(argv[optind], argv + optind);
    rc = errno;
    fprintf(stderr, "capstan: %s: %s\n", argv[optind], strerror(rc));
    return rc == ENOENT ? 127 : 126;
}
