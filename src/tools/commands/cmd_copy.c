/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan cp, put and get: which file goes where. As with cp(1), a destination
 * that is a directory takes the sources under their own names; several sources
 * need one. put and get know which side is the cluster's, and follow symbolic
 * links; cp is told by "capstan:", and copies them as they are.
 */
#include <errno.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>

#include "console/options.h"
#include "transfer/trees/tree.h"
#include "transfer/trees/workers.h"
#include "tools/commands/commands.h"

#define REMOTE "capstan:"

static bool ends_in_slash(const char *path)
{
    size_t len = strlen(path);

    return len > 0 && path[len - 1] == '/';
}

static bool is_remote(const char *path)
{
    return strncmp(path, REMOTE, strlen(REMOTE)) == 0;
}

/* The name that a source gets in a directory; "": its entries go right there.
 * @return owned, or NULL. */
static char *name_of(const char *source)
{
    char *name = listing_basename(source);

    if (name != NULL && (strcmp(name, ".") == 0 || strcmp(name, "..") == 0))
        *name = '\0';
    return name;
}

/* Where a source goes: into the destination, or to its very name. */
static char *destination(const char *source, const char *given, bool is_into)
{
    char *name, *path;

    if (!is_into)
        return strdup(given);
    name = name_of(source);
    if (name == NULL)
        return NULL;
    path = listing_join(given, name);
    free(name);
    return path;
}

static int by_text(const void *a, const void *b)
{
    return strcmp(a, b);
}

static const char *source_path(const struct tree_options *wish, const char *operand)
{
    return wish->is_from_remote ? tool_remote(operand) : operand;
}

/* May two sources lead to one name? Only then are all names remembered. */
static bool may_collide(const struct tree_options *wish, char **sources, int count)
{
    bool are_apart = true;
    void *names = NULL;

    for (int i = 0; count > 1 && i < count && are_apart; i++) {
        char *name = name_of(source_path(wish, sources[i]));
        char **found =
            name != NULL && *name != '\0' ? tsearch(name, &names, by_text) : NULL;

        are_apart = found != NULL && *found == name;
        if (!are_apart)
            free(name);
    }
    tdestroy(names, free);
    return !are_apart;
}

static int copy_all(struct tree *tree, const struct tree_options *wish,
                    char **sources, int nsources, const char *given)
{
    bool is_into;

    if (tree_look(tree, given, &is_into) != 0)
        return -1;
    if (!is_into && (nsources > 1 || ends_in_slash(given)) &&
        !(nsources == 1 && wish->is_recursive))
        return tool_fail(given, "is not a directory");
    for (int i = 0; i < nsources && !tool_interrupted(); i++) {
        const char *from = source_path(wish, sources[i]);
        char *to = destination(from, given, is_into);

        if (to == NULL)
            return -1;
        tree_copy(tree, from, to);
        free(to);
    }
    return 0;
}

/* What the three have in common, from the options on. */
static int run(struct tree_options *wish, char **operands, int count)
{
    const char *last = operands[count - 1];
    struct tree *tree;
    int rc;

    wish->is_merging = may_collide(wish, operands, count - 1);
    tool_catch_interrupts();
    rc = tree_open(wish, &tree);
    if (rc != TOOL_OK)
        return rc;
    if (copy_all(tree, wish, operands, count - 1,
                 wish->is_to_remote ? tool_remote(last) : last) != 0)
        rc = TOOL_FAILED;
    return tree_close(&tree) != 0 ? TOOL_FAILED : rc;
}

#define RECURSIVE_OPTION(wish)                                                 \
    OPT_FLAG('r', "recursive", &(wish)->is_recursive,                          \
             "copy directories recursively")
#define JOBS_OPTION(wish)                                                      \
    OPT_SIZE('j', "jobs", "N", &(wish)->jobs, 1, POOL_JOBS_MAX,                \
             "files to copy at once (4 with -r, else 1)")
#define LAYOUT_OPTIONS(wish)                                                   \
    OPT_SIZE(0, "stripe-size", "SIZE", &(wish)->stripe_size, 4096, 1u << 30,   \
             "stripe size of new files, a multiple of 4k (the cluster's)"),    \
        OPT_SIZE(0, "width", "N", &(wish)->width, 1, UINT16_MAX,               \
                 "stripe count of new files (the cluster's)")

int cmd_put(const struct tool_command *command, int argc, char **argv)
{
    struct tree_options wish = {.is_to_remote = true, .is_followed = true};
    const struct option_row rows[] = {
        RECURSIVE_OPTION(&wish), JOBS_OPTION(&wish), LAYOUT_OPTIONS(&wish),
        TOOL_PLACE_OPTIONS(&wish.place), OPTIONS_END};
    int first = options_or_exit(command, rows, argc, argv);

    return run(&wish, argv + first, argc - first);
}

int cmd_get(const struct tool_command *command, int argc, char **argv)
{
    struct tree_options wish = {.is_from_remote = true, .is_followed = true};
    const struct option_row rows[] = {
        RECURSIVE_OPTION(&wish), JOBS_OPTION(&wish),
        TOOL_PLACE_OPTIONS(&wish.place), OPTIONS_END};
    int first = options_or_exit(command, rows, argc, argv);

    return run(&wish, argv + first, argc - first);
}

/* Which sides are the cluster's. @return OPTIONS_RUN or TOOL_USAGE. */
static int find_sides(struct tree_options *wish, char **operands, int count)
{
    wish->is_from_remote = is_remote(operands[0]);
    wish->is_to_remote = is_remote(operands[count - 1]);
    for (int i = 1; i < count - 1; i++)
        if (is_remote(operands[i]) != wish->is_from_remote)
            return tool_fail_usage(operands[i],
                                   "the sources are to be of one side");
    if (wish->is_from_remote || wish->is_to_remote)
        return OPTIONS_RUN;
    return tool_fail_usage("cp", "neither side begins with '" REMOTE
                                 "', the cluster's");
}

int cmd_cp(const struct tool_command *command, int argc, char **argv)
{
    struct tree_options wish = {.is_followed = false};
    const struct option_row rows[] = {
        RECURSIVE_OPTION(&wish),
        OPT_FLAG('p', "preserve", &wish.is_kept,
                 "keep mode, times and, if allowed, the owner"),
        OPT_FLAG('a', "archive", &wish.is_archive,
                 "as -rp, and keep hard links and extended attributes"),
        OPT_FLAG('L', "dereference", &wish.is_followed,
                 "follow symbolic links"),
        OPT_FLAG('n', "no-clobber", &wish.is_careful,
                 "do not overwrite existing files"),
        JOBS_OPTION(&wish),
        LAYOUT_OPTIONS(&wish),
        TOOL_PLACE_OPTIONS(&wish.place),
        OPTIONS_END};
    int first, rc;

    rc = options_parse(command, rows, argc, argv, &first);
    wish.is_recursive |= wish.is_archive;
    wish.is_kept |= wish.is_archive;
    if (rc == OPTIONS_RUN)
        rc = find_sides(&wish, argv + first, argc - first);
    return rc == OPTIONS_RUN ? run(&wish, argv + first, argc - first) : rc;
}
