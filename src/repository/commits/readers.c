/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Chooses the mode of a manifest, so that it shows names only to those who can list
 * them in the repository. The directories there decide, with their groups and ACLs:
 * a copy need not have the rights that it had in the cluster.
 */
#include "repository/commits/history.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "console/tool.h"
#include "transfer/fs/acls.h"

enum : uint32_t { PUBLIC = 0666, GROUP = 0660, PRIVATE = 0600 };

static int read_rights(struct fs *repo, const char *key, struct rights *rights)
{
    char path[PATH_MAX];
    struct side_entry dir = {.path = path};
    int rc = fs_path(repo, key, path);

    if (rc == 0)
        rc = side_stat(&dir.side, path, true, &dir.stat);
    return rc == 0 ? acls_read_rights(&dir, rights) : rc;
}

/* Let the rights of FS_COMMITS say who reaches a manifest: all who may enter. */
static void entering_as_listing(struct rights *records)
{
    struct acl *acl = &records->acls.of[ACL_KIND_ACCESS];

    records->mode = (records->mode & S_ISGID) | (records->mode & 0111) * 5;
    for (unsigned i = 0; i < acl->count; i++)
        acl->entries[i].rights =
            acl->entries[i].rights & CRED_EXEC ? CRED_READ | CRED_EXEC : 0;
}

/* The widest mode for a manifest with the names in one directory. */
static uint32_t mode_for(const struct rights *dir, const struct rights *records)
{
    uint32_t mode = acls_floor(&dir->acls, dir->mode);
    uint32_t gid = records->mode & S_ISGID ? records->gid : getegid();

    if ((mode & 055) == 055 ||
        (dir->gid == records->gid && rights_are_within(records, dir)))
        return PUBLIC;
    /* A default ACL would give the group's bits to its guests too. */
    return (mode & 050) == 050 && dir->gid == gid &&
                   !acl_is_extended(&records->acls.of[ACL_KIND_DEFAULT])
               ? GROUP
               : PRIVATE;
}

/* The same for a directory by its key. One that has gone hides nothing. */
static uint32_t mode_at(struct fs *repo, const char *key,
                        const struct rights *records)
{
    struct rights dir;
    int rc = read_rights(repo, key, &dir);

    return rc == 0                           ? mode_for(&dir, records)
           : rc == -ENOENT || rc == -ENOTDIR ? PUBLIC
                                             : PRIVATE;
}

/* The same for all directories above the names of a list. */
static uint32_t mode_of_list(struct fs *repo, const struct commit *commit,
                             const struct commit_list *list,
                             const struct rights *records)
{
    char key[PATH_MAX], staged[PATH_MAX];
    const char *before = "";
    uint32_t mode = PUBLIC;

    for (size_t i = 0; i < list->count && mode != PRIVATE; i++) {
        const char *name = list->entries[i].key, *slash = name;

        while ((slash = strchr(slash + 1, '/')) != NULL) {
            const struct commit_entry *dir;

            if (strncmp(before, name, (size_t)(slash - name) + 1) == 0)
                continue;
            tool_path(key, "%.*s", (int)(slash - name), name);
            mode &= mode_at(repo, key, records);
            dir = commit_find(&commit->names, key);
            if (dir == NULL || !commit_is_staged(dir->step))
                continue;
            commit_staged_key(commit, dir, staged);
            mode &= mode_at(repo, staged, records);
        }
        before = name;
    }
    return mode;
}

uint32_t commits_manifest_mode(struct fs *repo, const struct commit *commit)
{
    struct rights records;

    if (read_rights(repo, FS_COMMITS, &records) != 0)
        return PRIVATE;
    entering_as_listing(&records);
    return mode_at(repo, "", &records) &
           mode_of_list(repo, commit, &commit->names, &records) &
           mode_of_list(repo, commit, &commit->removed, &records);
}
