/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan undelete: restore, list or purge what the trash has at and below some
 * paths. The walk is the library's (capstan/trash.h).
 */
#include <capstan/error.h>
#include <capstan/trash.h>

#include "base/clock.h"
#include "console/options.h"
#include "console/progress.h"
#include "console/show.h"
#include "agents/upkeep/upkeep.h"
#include "tools/commands/commands.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define ID_DIGITS 16

struct undelete {
    struct capstan_trash_options options;
    bool is_json, is_verbose, is_tty;
    struct json json;
    struct progress progress;
    uint64_t done, left, absent;
    uint32_t user; /* whose name is below, if it is not empty */
    char user_name[33];
};

static const char *const participles[] = {[CAPSTAN_TRASH_LIST] = "listed",
                                          [CAPSTAN_TRASH_RESTORE] = "restored",
                                          [CAPSTAN_TRASH_PURGE] = "purged"};

static const char *user_name(struct undelete *undelete, uint32_t uid)
{
    const struct passwd *user;

    if (undelete->user_name[0] != '\0' && undelete->user == uid)
        return undelete->user_name;
    undelete->user = uid;
    user = getpwuid(uid);
    if (user != NULL)
        snprintf(undelete->user_name, sizeof(undelete->user_name), "%s",
                 user->pw_name);
    else
        snprintf(undelete->user_name, sizeof(undelete->user_name), "%u", uid);
    return undelete->user_name;
}

static const char *cause_of(const struct capstan_trash_entry *entry)
{
    if (entry->rc == -ESTALE)
        return "it has left the trash, by age or for lack of room";
    if (entry->rc != -EEXIST)
        return capstan_strerror(entry->rc);
    return entry->type == CAPSTAN_DIRECTORY
               ? "exists, and is no directory of the same owner and mode; "
                 "restore it elsewhere with --to DIR"
               : "exists; restore it elsewhere with --to DIR";
}

static void add_entry(struct undelete *undelete,
                      const struct capstan_trash_entry *entry)
{
    struct json *json = &undelete->json;
    char id[ID_DIGITS + 1];

    snprintf(id, sizeof(id), "%016" PRIx64, entry->ino);
    json_open(json, NULL, '{');
    json_text(json, "path", entry->path);
    json_text(json, "id", id);
    json_text(json, "type", show_type(entry->type));
    if (undelete->options.action == CAPSTAN_TRASH_LIST)
        json_number(json, "size", entry->size);
    json_number(json, "uid", entry->owner);
    json_number(json, "removed_ns", entry->removed_ns);
    json_number(json, "removed_by", entry->user);
    json_bool(json, "is_replaced", entry->is_replaced);
    json_bool(json, "is_absent", entry->is_absent);
    if (entry->rc != 0)
        json_text(json, "error", cause_of(entry));
    else if (undelete->options.action == CAPSTAN_TRASH_RESTORE)
        json_text(json, "restored_as", entry->new_path);
    json_close(json, '}');
}

static void print_entry(struct undelete *undelete,
                        const struct capstan_trash_entry *entry)
{
    char date[32];

    if (undelete->options.action == CAPSTAN_TRASH_LIST)
        printf("%s  %-8s %-8s %016" PRIx64 " %12" PRIu64 "  ",
               show_date(entry->removed_ns / NS_PER_SEC, date),
               entry->is_replaced ? "replaced" : "removed",
               user_name(undelete, entry->user), entry->ino, entry->size);
    else
        printf("%s ", participles[undelete->options.action]);
    show_name(entry->new_path, undelete->is_tty);
    puts(entry->type == CAPSTAN_DIRECTORY ? "/" : "");
}

static bool take_entry(void *ctx, const struct capstan_trash_entry *entry)
{
    struct undelete *undelete = ctx;

    if (undelete->is_json)
        add_entry(undelete, entry);
    if (entry->rc != 0) {
        progress_clear(&undelete->progress);
        tool_error(entry->rc == -EEXIST ? entry->new_path : entry->path, "%s",
                   cause_of(entry));
        undelete->left++;
        return !tool_interrupted();
    }
    undelete->done++;
    undelete->absent += entry->is_absent;
    if (undelete->is_verbose)
        print_entry(undelete, entry);
    progress_add(&undelete->progress, 1);
    return !tool_interrupted();
}

/* Report that the trash has nothing for a path. A restore passes over older
 * versions, so only a listing shows all. */
static void say_nothing_found(const struct capstan_trash_options *options,
                              const char *path, bool is_missing, bool is_off)
{
    bool is_restore = options->action == CAPSTAN_TRASH_RESTORE;
    const char *hint =
        is_missing
            ? "; paths begin at the cluster's root, and have the present "
              "names of renamed directories"
        : is_restore ? "; --list shows any other versions"
                     : "";

    tool_error(path, "%sthe trash has nothing %s%s%s%s%s",
               is_missing ? "it does not exist, and " : "",
               is_restore && !is_missing ? "to restore" : "of it",
               options->ino != 0 ? " with that ID" : "",
               options->since_ns != 0 ? " from that time" : "",
               geteuid() != 0 ? " that you may see" : "",
               is_off ? "; the trash is off" : hint);
}

/* True if the walk has failed with -ENOENT for `path` itself. */
static bool is_nowhere(const struct capstan_session *session, int rc,
                       const char *path)
{
    const char *text = capstan_session_error(session);
    size_t len = strlen(path);

    return rc == -ENOENT && strncmp(text, path, len) == 0 && text[len] == ':';
}

/* Apply the action at and below one path. @return true if all went well. */
static bool walk(struct capstan_session *session, struct undelete *undelete,
                 const char *path)
{
    uint64_t before = undelete->done + undelete->left, seconds = 1;
    int rc = capstan_trash_walk(session, path, &undelete->options);
    bool is_empty = undelete->done + undelete->left == before;

    progress_clear(&undelete->progress);
    if (rc == -ECANCELED)
        return false;
    if (rc != 0 && !is_nowhere(session, rc, path))
        tool_session_error(session, undelete->options.to != NULL ? "" : path);
    else if (is_empty && capstan_trash_get(session, &seconds) == 0)
        say_nothing_found(&undelete->options, path, rc != 0, seconds == 0);
    return rc == 0 && !(is_empty && undelete->options.ino != 0);
}

static void print_end(struct undelete *undelete)
{
    enum capstan_trash_action action = undelete->options.action;

    if (undelete->is_json) {
        json_close(&undelete->json, ']');
        json_number(&undelete->json, participles[action], undelete->done);
        json_number(&undelete->json, "failed", undelete->left);
        json_end(&undelete->json);
    } else if (action != CAPSTAN_TRASH_LIST &&
               undelete->done + undelete->left > 0) {
        printf("%" PRIu64 " %s", undelete->done, participles[action]);
        if (undelete->left > 0)
            printf(", %" PRIu64 " not", undelete->left);
        if (action == CAPSTAN_TRASH_RESTORE && undelete->absent > 0)
            printf("; %" PRIu64 " absent, which can be read only while their "
                   "repository still has them",
                   undelete->absent);
        putchar('\n');
    }
}

static int run(const struct tool_place *place, struct undelete *undelete,
               char **paths)
{
    struct capstan_session *session = tool_session_or_exit(place);
    int rc = TOOL_OK;

    tool_catch_interrupts();
    if (!undelete->is_verbose && !undelete->is_json)
        progress_start_count(&undelete->progress,
                             participles[undelete->options.action]);
    if (undelete->is_json) {
        json_start(&undelete->json);
        json_open(&undelete->json, "names", '[');
    }
    for (; *paths != NULL && !tool_interrupted(); paths++)
        if (!walk(session, undelete, tool_remote(*paths)))
            rc = TOOL_FAILED;
    print_end(undelete);
    capstan_session_close(&session);
    tool_end_if_interrupted();
    return undelete->left > 0 ? TOOL_FAILED : rc;
}

static bool parse_id(const char *text, uint64_t *ino_out)
{
    char *end;

    *ino_out = strtoull(text, &end, 16);
    return isxdigit((unsigned char)text[0]) && *end == '\0' && *ino_out != 0 &&
           end - text <= ID_DIGITS;
}

int cmd_undelete(const struct tool_command *command, int argc, char **argv)
{
    struct undelete undelete = {.options = {.action = CAPSTAN_TRASH_RESTORE,
                                            .each = take_entry,
                                            .ctx = &undelete}};
    struct capstan_trash_options *options = &undelete.options;
    struct tool_place place = {.cluster = NULL};
    bool is_list = false, is_purge = false;
    uint64_t age = 0, now = (uint64_t)time(NULL);
    const char *id = NULL;
    const struct option_row rows[] = {
        OPT_FLAG('l', "list", &is_list, "only show every version of each name"),
        OPT_AGE(0, "since", &age, 1,
                "select only files that were removed within AGE"),
        OPT_TEXT(0, "id", "ID", &id,
                 "select one version, by its ID from --list"),
        OPT_TEXT(0, "to", "DIR", &options->to,
                 "restore into DIR, which is made if it is missing"),
        OPT_FLAG(0, "purge", &is_purge, "destroy instead of restoring"),
        OPT_FLAG('v', "verbose", &undelete.is_verbose, "print each name"),
        OPT_FLAG(0, "json", &undelete.is_json, "print JSON"),
        TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    int first = options_or_exit(command, rows, argc, argv);

    if (is_list + is_purge + (options->to != NULL) > 1)
        return tool_fail_usage("undelete",
                               "give only one of --list, --purge and --to");
    if (id != NULL && !parse_id(id, &options->ino))
        return tool_fail_usage("--id", "'%s' is no ID that --list shows", id);
    for (int i = first; i < argc; i++)
        if (!tool_check_absolute(argv[i]))
            return TOOL_USAGE;
    if (options->to != NULL && !tool_check_absolute(options->to))
        return TOOL_USAGE;
    if (is_list || is_purge)
        options->action = is_list ? CAPSTAN_TRASH_LIST : CAPSTAN_TRASH_PURGE;
    if (options->to != NULL)
        options->to = tool_remote(options->to);
    options->since_ns = age != 0 && age < now ? (now - age) * NS_PER_SEC : 0;
    undelete.is_verbose = (undelete.is_verbose || is_list) && !undelete.is_json;
    undelete.is_tty = isatty(STDOUT_FILENO);
    return run(&place, &undelete, argv + first);
}
