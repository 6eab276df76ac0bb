/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * In a user namespace, root's files belong to nobody. ssh refuses to start if its
 * configuration includes such a file, as that of most distributions does.
 *
 * Possible failure modes are: a file that cannot be covered. It stays, and only ssh fails.
 */
#include "agents/job/view_node.h"

#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/mount.h>
#include <unistd.h>

#include "base/format.h"
#include "console/tool.h"

#define SSH_DIRECTORY "/etc/ssh/"
#define BLANKS " \t\r\n=\""

constexpr unsigned DEPTH_MAX = 16; /* of includes, as in ssh */

static void cover(const char *file, const char *directory, unsigned depth);

/* @param line  is cut into words. */
static void cover_included(char *line, const char *directory, unsigned depth)
{
    char *rest;
    const char *word = strtok_r(line, BLANKS, &rest);
    glob_t found;

    if (word == NULL || strcasecmp(word, "Include") != 0 || depth == DEPTH_MAX)
        return;
    while ((word = strtok_r(NULL, BLANKS, &rest)) != NULL && *word != '#') {
        if (glob(FORMATTED("%s%s", *word == '/' ? "" : SSH_DIRECTORY, word), 0,
                 NULL, &found) != 0)
            continue;
        for (size_t i = 0; i < found.gl_pathc; i++)
            cover(found.gl_pathv[i], directory, depth + 1);
        globfree(&found);
    }
}

static void cover(const char *file, const char *directory, unsigned depth)
{
    char name[PATH_MAX], *line = NULL;
    FILE *original = fopen(file, "re");
    size_t room = 0;
    ssize_t length;
    bool is_whole;
    int copy;

    if (original == NULL)
        return;
    tool_path(name, "%s/ssh-XXXXXX", directory);
    is_whole = (copy = mkostemp(name, O_CLOEXEC)) >= 0;
    while (is_whole && (length = getline(&line, &room, original)) > 0) {
        is_whole = write(copy, line, (size_t)length) == length;
        cover_included(line, directory, depth);
    }
    if (is_whole && !ferror(original))
        mount(name, file, NULL, MS_BIND, NULL);
    if (copy >= 0)
        close(copy);
    free(line);
    fclose(original);
}

void view_ssh_own_files(const char *directory)
{
    cover(SSH_DIRECTORY "ssh_config", directory, 0);
}
