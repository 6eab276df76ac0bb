/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan chmod and chown. Each operand is tried, even after a failure; with -R
 * also everything below it.
 */
#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/namespace.h>

#include "base/umask.h"
#include "transfer/fs/walk.h"
#include "console/options.h"
#include "transfer/trees/mode.h"
#include "tools/commands/commands.h"

struct owner {
    struct capstan_session *session;
    bool is_recursive;
    bool has_failed;
    const char *mode; /* chmod: the operand */
    uint32_t mask;
    struct capstan_change change; /* chown */
};

/* Change one file's mode or owner. The old mode is read anew, since a listing
 * may be incomplete. */
static int change_one(struct owner *owner, const char *path, unsigned flags)
{
    struct capstan_change change = owner->change;
    struct capstan_stat stat = {.mode = 0};
    int rc = 0;

    if (owner->mode != NULL) {
        rc = flags & CAPSTAN_NOFOLLOW
                 ? capstan_lstat(owner->session, path, &stat)
                 : capstan_stat(owner->session, path, &stat);
        change.valid = CAPSTAN_SET_MODE;
    }
    if (rc == 0 && owner->mode != NULL)
        mode_change(owner->mode, stat.mode, stat.type == CAPSTAN_DIRECTORY,
                    owner->mask, &change.mode);
    if (rc == 0)
        rc = capstan_setattr(owner->session, path, flags, &change);
    if (rc == 0)
        return 0;
    tool_session_error(owner->session, path);
    owner->has_failed = true;
    return -1;
}

/* Apply chmod or chown to an entry that is not a directory. Links are not
 * followed, and chmod skips them. */
static int found(void *ctx, const struct walk_entry *entry)
{
    struct owner *owner = ctx;
    bool is_link = entry->stat->type == CAPSTAN_SYMLINK;

    if (entry->stat->type != CAPSTAN_DIRECTORY &&
        (!is_link || owner->mode == NULL))
        change_one(owner, entry->path, CAPSTAN_NOFOLLOW);
    return 0;
}

/* Change a directory before its contents, as chmod(1) does: the change may give
 * us access to it. */
static int enter(void *ctx, const struct walk_entry *entry)
{
    change_one(ctx, entry->path, CAPSTAN_NOFOLLOW);
    return 0;
}

static void change_path(struct owner *owner, const char *path)
{
    const struct walk walk = {.session = owner->session,
                              .depth_max = UINT32_MAX,
                              .found = found,
                              .enter = enter,
                              .ctx = owner};
    struct capstan_stat stat;

    if (capstan_stat(owner->session, path, &stat) != 0) {
        tool_session_error(owner->session, path);
        owner->has_failed = true;
    } else if (owner->is_recursive && stat.type == CAPSTAN_DIRECTORY) {
        owner->has_failed |= walk_tree(&walk, path) != 0;
    } else {
        change_one(owner, path, 0);
    }
}

/* Change all operands. @param paths  argv from the first path on. */
static int change_all(struct owner *owner, const struct tool_place *place,
                      char **paths)
{
    owner->session = tool_session_or_exit(place);
    for (; *paths != NULL; paths++)
        change_path(owner, tool_remote(*paths));
    capstan_session_close(&owner->session);
    return owner->has_failed ? TOOL_FAILED : TOOL_OK;
}

int cmd_chmod(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    struct owner owner = {.mask = umask_read()};
    const struct option_row rows[] = {
        OPT_FLAG('R', "recursive", &owner.is_recursive,
                 "change directories recursively"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};
    uint32_t unused;
    int first, rc;

    rc = options_parse_any(command, rows, argc, argv, &first);
    if (rc == OPTIONS_RUN)
        rc = options_check_paths(argv + first + 1, argc - first - 1);
    if (rc != OPTIONS_RUN)
        return rc;
    owner.mode = argv[first];
    if (mode_change(owner.mode, 0, false, 0, &unused) != 0)
        return tool_fail_usage(owner.mode, "not a mode, such as 750 or g+w");
    return change_all(&owner, &place, argv + first + 1);
}

/*
 * chown
 */

/* Parse a numeric user or group id. @return false if it is not one. */
static bool parse_id(const char *text, uint32_t *id_out)
{
    unsigned long value;
    char *end;

    errno = 0;
    value = strtoul(text, &end, 10);
    if (*text < '0' || *text > '9' || *end != '\0' || errno != 0 ||
        value >= UINT32_MAX)
        return false;
    *id_out = (uint32_t)value;
    return true;
}

static int find_user(const char *name, struct capstan_change *change)
{
    const struct passwd *user = getpwnam(name);

    change->valid |= CAPSTAN_SET_UID;
    if (user != NULL)
        change->uid = user->pw_uid;
    else if (!parse_id(name, &change->uid))
        return tool_fail(name, "no such user on this host");
    return 0;
}

static int find_group(const char *name, struct capstan_change *change)
{
    const struct group *group = getgrnam(name);

    change->valid |= CAPSTAN_SET_GID;
    if (group != NULL)
        change->gid = group->gr_gid;
    else if (!parse_id(name, &change->gid))
        return tool_fail(name, "no such group on this host");
    return 0;
}

/* Parse USER, USER:GROUP, :GROUP, or USER: with the user's own group. */
static int parse_owner(const char *text, struct capstan_change *change)
{
    const char *colon = strchr(text, ':');
    char user[PATH_MAX];
    const struct passwd *entry;

    tool_path(user, "%.*s", (int)strcspn(text, ":"), text);
    if (*user != '\0' && find_user(user, change) != 0)
        return -1;
    if (colon == NULL)
        return 0;
    if (colon[1] != '\0')
        return find_group(colon + 1, change);
    entry = *user != '\0' ? getpwuid(change->uid) : NULL;
    if (entry == NULL)
        return tool_fail(text, "no group, nor a user that has one");
    change->valid |= CAPSTAN_SET_GID;
    change->gid = entry->pw_gid;
    return 0;
}

int cmd_chown(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.cluster = NULL};
    struct owner owner = {.mode = NULL};
    const struct option_row rows[] = {
        OPT_FLAG('R', "recursive", &owner.is_recursive,
                 "change directories recursively"),
        TOOL_PLACE_OPTIONS(&place), OPTIONS_END};
    int first, rc;

    rc = options_parse_any(command, rows, argc, argv, &first);
    if (rc == OPTIONS_RUN)
        rc = options_check_paths(argv + first + 1, argc - first - 1);
    if (rc != OPTIONS_RUN)
        return rc;
    if (parse_owner(argv[first], &owner.change) != 0)
        return TOOL_USAGE;
    return change_all(&owner, &place, argv + first + 1);
}
