/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/kept_backups.h"

#include "sim/backup_kit.h"

static unsigned long nruns, nnamed, nabsent, nzeroed, nrestored;

static bool is_same(const struct ec_file *one, const struct ec_file *other)
{
    return one->size == other->size &&
           memcmp(one->bytes, other->bytes, one->size) == 0;
}

/*
 * Backups.
 */

static void note_saved(struct kept_file *file)
{
    struct inode inode = kept_inode(file);

    file->saved = file->file;
    file->may_have_saved_hole = file->may_show_hole && !inode_is_sealed(&inode);
}

void kept_back_up(void)
{
    const uint64_t *counts = kit_run(backup_create, NULL);
    uint64_t failed = counts[BACKUP_FAILED] + counts[BACKUP_CHANGING];

    nruns++;
    nnamed += failed;
    nabsent += counts[BACKUP_ABSENT];
    for (struct kept_file *file = kept; file < kept + KEPT_FILES; file++) {
        if (file->is_trashed)
            file->saved.size = 0;
        else if (!kit_has_named(file->file.name))
            note_saved(file);
        else if (file->may_fail)
            failed--;
    }
    if (failed > 0)
        ec_fail("the backup fails: %s", kit_problems());
}

/*
 * Checks of the last run.
 */

static void compare(void)
{
    kit_run(backup_compare, NULL);
    for (struct kept_file *file = kept; file < kept + KEPT_FILES; file++) {
        bool is_named = kit_has_named(file->file.name);

        if (is_same(&file->saved, &file->file)
                ? is_named && !file->may_fail && !file->was_mended
                : !is_named)
            ec_fail("the comparison is wrong about %s: %s", file->file.name,
                    kit_problems());
    }
}

static bool differs_by_holes(const struct ec_file *found,
                             const struct ec_file *saved)
{
    for (size_t i = 0; i < found->size; i++)
        if (found->bytes[i] != 0 && found->bytes[i] != saved->bytes[i])
            return false;
    return found->size <= saved->size;
}

static void check_restored(const struct kept_file *file, const char *top)
{
    static struct ec_file found;
    char path[PATH_MAX];
    int rc;

    tool_path(path, "%s%s", top, file->file.name);
    rc = kept_read_path(path, &found);
    if (rc == -ENOENT && file->saved.size == 0)
        return;
    ec_must(sim.clients[KEPT_OWNER], rc, path);
    if (is_same(&found, &file->saved))
        return;
    if (!file->may_have_saved_hole || !differs_by_holes(&found, &file->saved))
        ec_fail("the last run has other bytes of %s", file->file.name);
    nzeroed++;
}

void kept_check_run(void)
{
    char tree[PATH_MAX];
    const char *top;

    compare();
    if ((top = kit_restore_elsewhere()) == NULL)
        ec_fail("the restore fails: %s", kit_problems());
    for (unsigned i = 0; i < KEPT_FILES; i++)
        check_restored(&kept[i], top);
    tool_path(tree, "%s/d", top);
    kept_empty(tree);
}

/*
 * Restores in place.
 */

bool kept_restore(struct kept_file *file)
{
    struct capstan_session *owner = sim.clients[KEPT_OWNER];

    if (!is_same(&file->saved, &file->file) || file->may_have_saved_hole)
        return false;
    if (kit_run_on(backup_restore, file->file.name, NULL)[BACKUP_FAILED] > 0)
        ec_fail("%s is not restored: %s", file->file.name, kit_problems());
    ec_must(owner, capstan_resolve(owner, file->file.name, 0, &file->file.ino),
            file->file.name);
    file->is_ordered = file->may_fail = false;
    ec_must(owner, kept_read(file), "a restored file");
    nrestored++;
    return true;
}

void kept_report_backups(void)
{
    printf("%lu runs, with %lu files named, %lu absent and %lu with zeros; %lu "
           "files restored in place\n",
           nruns, nnamed, nabsent, nzeroed, nrestored);
}
