/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * srun and ssh have daemons start their commands, outside the view. A preloaded library
 * would come too late there for a static program, for a program or working directory that
 * exists only in the view, and wherever the environment is dropped. So VIEW/enter is put
 * before the command.
 *
 * Possible failure modes are: options that leave the command's place in doubt. The
 * arguments then stay, and the library or the search for missed processes takes over.
 */
#include "view/view.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* From srun(1). A flag takes no value, or only one within the same word. */
#define SRUN_LETTERS_VALUE "AbBcCdDeFGiJLmMnNopqrStTwWx"
#define SRUN_LETTERS_OPTIONAL "IkK"
#define SRUN_LETTERS_FLAG "EHlOQsuvXZ"
#define SRUN_FLAGS                                                             \
    "contiguous,disable-status,exact,exclusive,external-launcher,immediate,"   \
    "kill-on-bad-exit,label,nice,no-allocate,no-kill,oom-kill-step,"           \
    "overcommit,overlap,oversubscribe,preserve-env,propagate,pty,quiet,"       \
    "quit-on-interrupt,spread-job,unbuffered,use-min-nodes,verbose,"           \
    "wait-for-children,x11"
/* With these, the command is no program of the node's own file system. */
#define SRUN_OTHERS "bcast,container,container-image,container-name,multi-prog"
#define SRUN_FILES "error,input,output,task-epilog,task-prolog"

/* From ssh(1). With the others, no shell runs a command. */
#define SSH_LETTERS_VALUE "BbcDEeFIiJLlmoPpRSw"
#define SSH_LETTERS_FLAG "46AaCfgKkMnqTtvXxYy"

constexpr size_t SRUN_ADDED_MAX = 8; /* words, for one command */

/* True if a list with commas has this item. */
static bool is_listed(const char *list, const char *item, size_t length)
{
    for (; *list != '\0'; list += *list == ',') {
        size_t n = strcspn(list, ",");

        if (n == length && strncmp(list, item, n) == 0)
            return true;
        list += n;
    }
    return false;
}

static size_t count_words(char *const *words)
{
    size_t count = 0;

    while (words[count] != NULL)
        count++;
    return count;
}

/* @return the three texts as a new one. */
static char *joined(const char *a, const char *b, const char *c)
{
    char *text;

    if (asprintf(&text, "%s%s%s", a, b, c) < 0)
        abort();
    return text;
}

/*
 * srun.
 */

/* What the options before one command say. */
struct srun_options {
    const char *directory; /* NULL: the caller's */
    bool has_name;
    bool has_files; /* whose names may be relative */
};

static bool is_executable(const char *path)
{
    struct stat st;

    return syscall(SYS_newfstatat, AT_FDCWD, path, &st, 0) == 0 &&
           S_ISREG(st.st_mode) && (st.st_mode & 0111) != 0;
}

/* Search as srun does: in PATH, and then in the working directory.
 * @return a new text, or NULL. */
static char *find_program(const char *name, const char *directory)
{
    const char *list = strchr(name, '/') == NULL ? getenv("PATH") : NULL;
    char path[PATH_MAX];

    for (; list != NULL && *list != '\0'; list += *list == ':') {
        size_t n = strcspn(list, ":");

        snprintf(path, sizeof(path), "%.*s/%s", (int)n, list, name);
        if (is_executable(path))
            return joined(path, "", "");
        list += n;
    }
    snprintf(path, sizeof(path), "%s/%s", *name == '/' ? "" : directory, name);
    return is_executable(path) ? joined(path + (*name == '/'), "", "") : NULL;
}

static bool is_program(const char *name)
{
    char *found = find_program(name, ".");
    bool is_found = found != NULL;

    free(found);
    return is_found;
}

/* @return how many words the option has; 0: that is in doubt. */
static size_t take_long(char *const *words, struct srun_options *options)
{
    const char *name = words[0] + 2;
    size_t length = strcspn(name, "=");
    bool is_joined = name[length] == '=';
    bool is_directory = length >= 3 && strncmp(name, "chdir", length) == 0;
    bool is_name = is_listed("job-name", name, length);
    bool is_file = is_listed(SRUN_FILES, name, length);

    if (is_listed(SRUN_OTHERS, name, length))
        return 0;
    if (is_directory)
        options->directory = is_joined ? name + length + 1 : words[1];
    options->has_name |= is_name;
    options->has_files |= is_file;
    if (is_joined || is_listed(SRUN_FLAGS, name, length))
        return 1;
    if (words[1] == NULL)
        return 0;
    if (is_directory || is_name || is_file)
        return 2;
    /* Plug-ins and later releases add options. */
    return words[1][0] == '-' ? 1 : is_program(words[1]) ? 0 : 2;
}

/* @return as take_long(). */
static size_t take_short(char *const *words, struct srun_options *options)
{
    const char *letter = words[0] + 1 + strspn(words[0] + 1, SRUN_LETTERS_FLAG);
    const char *value;

    if (*letter == '\0' || strchr(SRUN_LETTERS_OPTIONAL, *letter) != NULL)
        return 1;
    value = letter[1] != '\0' ? letter + 1 : words[1];
    if (strchr(SRUN_LETTERS_VALUE, *letter) == NULL || value == NULL)
        return 0;
    if (*letter == 'D')
        options->directory = value;
    options->has_name |= *letter == 'J';
    options->has_files |= strchr("eio", *letter) != NULL;
    return letter[1] != '\0' ? 1 : 2;
}

/* @return the first word behind the options, which may be "--"; NULL: in doubt. */
static char *const *skip_options(char *const *words,
                                 struct srun_options *options)
{
    while (*words != NULL && **words == '-' && strcmp(*words, "--") != 0) {
        size_t count =
            ((*words)[1] == '-' ? take_long : take_short)(words, options);

        if (count == 0)
            return NULL;
        words += count;
    }
    return words;
}

/* Append VIEW/enter and the command's name. @return the new end. */
static const char **add_enter(const char **to, const struct view_launch *launch,
                              const struct srun_options *options,
                              const char *command)
{
    const char *directory =
        options->directory != NULL ? options->directory : launch->directory;
    const char *program;

    if (*directory != '/')
        directory = joined(launch->directory, "/", directory);
    program = find_program(command, directory);
    if (!options->has_name)
        *to++ = joined("--job-name=", basename(command), "");
    /* slurmstepd would complain of a directory that only the view has. */
    if (launch->is_on_mount && !options->has_files)
        *to++ = "--chdir=/";
    *to++ = launch->enter;
    if (launch->preloads != NULL) {
        *to++ = "-P";
        *to++ = launch->preloads;
    }
    *to++ = "-C";
    *to++ = directory;
    *to++ = "--";
    *to++ = program != NULL ? program : command;
    return to;
}

static bool ends_component(const char *word)
{
    return word == NULL || strcmp(word, ":") == 0;
}

/* Each component of a heterogeneous step has options and a command of its own.
 * @return false: the arguments stay. */
static bool rewrite_srun(const struct view_launch *launch, const char **to)
{
    char *const *from = launch->words;
    bool is_changed = false;

    while (*from != NULL) {
        struct srun_options options = {};
        char *const *command = skip_options(from, &options);

        if (command == NULL)
            return false;
        while (from < command)
            *to++ = *from++;
        from += *from != NULL && strcmp(*from, "--") == 0;
        if (!ends_component(*from) && strcmp(*from, launch->enter) != 0) {
            to = add_enter(to, launch, &options, *from++);
            is_changed = true;
        }
        while (!ends_component(*from))
            *to++ = *from++;
        if (*from != NULL)
            *to++ = *from++;
    }
    return is_changed;
}

/*
 * ssh.
 */

/* @return the first word behind the options; NULL: ssh runs no command. */
static char *const *skip_ssh_options(char *const *words)
{
    for (; *words != NULL && **words == '-'; words++) {
        const char *letter = *words + 1 + strspn(*words + 1, SSH_LETTERS_FLAG);

        if (strcmp(*words, "--") == 0)
            return words + 1;
        if (*letter != '\0' && (strchr(SSH_LETTERS_VALUE, *letter) == NULL ||
                                (letter[1] == '\0' && *++words == NULL)))
            return NULL;
    }
    return words;
}

/* A name with a domain stands for the host of its first part. */
static bool is_of_job(const char *hosts, const char *destination)
{
    const char *at = strrchr(destination, '@');
    const char *host = at != NULL ? at + 1 : destination;

    return is_listed(hosts, host, strlen(host)) ||
           is_listed(hosts, host, strcspn(host, "."));
}

/* Append text for within a shell's single quotes. @return the new end. */
static char *add_escaped(char *to, const char *text)
{
    for (; *text != '\0'; text++)
        if (*text == '\'')
            to = stpcpy(to, "'\\''");
        else
            *to++ = *text;
    return to;
}

/* ssh joins the words for the user's shell. Let that shell start again in the view.
 * @return NULL if the words do that already. */
static char *remote_command(const char *enter, char *const *words)
{
    size_t length = strlen(enter) + sizeof("exec '' \"$SHELL\" -c ''");
    char *text, *to;

    for (char *const *word = words; *word != NULL; word++)
        length += strlen(*word) + 1;
    if ((text = calloc(length, strlen("'\\''"))) == NULL)
        abort();
    to = stpcpy(add_escaped(stpcpy(text, "exec '"), enter), "' \"$SHELL\" ");
    if (*words != NULL && strncmp(*words, text, strlen(text)) == 0) {
        free(text);
        return NULL;
    }
    to = stpcpy(to, *words != NULL ? "-c '" : "-l");
    for (; *words != NULL; words++)
        to = stpcpy(add_escaped(to, *words), words[1] != NULL ? " " : "'");
    return text;
}

/* Options may also follow the host. Without a command, the shell reads a script, or
 * a person gets a terminal, which a command would prevent.
 * @return false: the arguments stay. */
static bool rewrite_ssh(const struct view_launch *launch, const char **to)
{
    char *const *host = skip_ssh_options(launch->words), *const * command;

    if (host == NULL || *host == NULL || !is_of_job(launch->hosts, *host) ||
        (command = skip_ssh_options(host + 1)) == NULL ||
        (*command == NULL && launch->has_terminal))
        return false;
    for (char *const *from = launch->words; from < command; from++)
        *to++ = *from;
    return (*to = remote_command(launch->enter, command)) != NULL;
}

const char **view_launch_rewrite(const struct view_launch *launch)
{
    const char **words = calloc(
        count_words(launch->words) * (1 + SRUN_ADDED_MAX) + 1, sizeof(*words));

    if (words == NULL)
        abort();
    if ((strcmp(launch->name, "srun") == 0 ? rewrite_srun : rewrite_ssh)(launch,
                                                                         words))
        return words;
    free(words);
    return NULL;
}
