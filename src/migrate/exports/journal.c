/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finishes the renames of a killed export that has left a journal. Such an export
 * has removed a checkpoint's last file, and has the new files under temporary names.
 * Nothing writes journals any more.
 *
 * A record is three strings, each with its NUL: "IS_LINK OLD_SIZE OLD_MTIME SIZE
 * MTIME", the key, and the temporary name or the link's text. END follows the
 * last. A journal is locked while its writer lives. It is dropped unless all files
 * are as it says.
 */
#include "migrate/exports/journal.h"

#include <argz.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "console/tool.h"

#define JOURNAL FS_TEMPORARY "00000000-0-1"
#define END "end"
#define JOURNAL_MAX (32 << 20)

static bool is_version(const struct fs_entry *now,
                       const struct fs_entry *wanted)
{
    return now->size == wanted->size &&
           fs_time_fits(wanted->mtime_ns, now->mtime_ns);
}

/* Do one record's rename, unless it is done. @return false: it cannot be. */
static bool redo(struct fs *repo, const char *const *words, bool is_dry)
{
    struct fs_entry new = {
        .key = words[1], .text = words[2], .type = FS_SYMLINK};
    struct fs_entry old = new, now = new;
    char from[PATH_MAX], to[PATH_MAX];
    int is_link, rc;

    if (sscanf(words[0], "%d %" SCNu64 " %" SCNd64 " %" SCNu64 " %" SCNd64,
               &is_link, &old.size, &old.mtime_ns, &new.size,
               &new.mtime_ns) != 5 ||
        !fs_key_is_valid(new.key) || fs_path(repo, new.key, to) != 0)
        return false;
    rc = repo->ops->stat(repo, &now);
    if (rc != -ENOENT &&
        (rc != 0 || !(is_version(&now, &old) || is_version(&now, &new))))
        return false;
    if (is_link)
        return is_dry || repo->ops->make(repo, &new) == 0;
    tool_path(from, "%.*s%s", (int)(basename(to) - to), to, basename(new.text));
    if (!fs_is_temporary(from) || access(from, F_OK) != 0)
        return rc == 0 && is_version(&now, &new);
    return is_dry || (rename(from, to) == 0 &&
                      file_sync_name(&(struct side){NULL}, to) == 0);
}

static bool redo_all(struct fs *repo, const char *text, size_t length,
                     bool is_dry)
{
    const char *words[3], *word = NULL;

    for (size_t i = 0; (word = argz_next(text, length, word)) != NULL; i++) {
        words[i % 3] = word;
        if (i % 3 == 0 && strcmp(word, END) == 0)
            return true;
        if (i % 3 == 2 && !redo(repo, words, is_dry))
            break;
    }
    return false;
}

int journal_replay(struct fs *repo)
{
    char path[PATH_MAX], *text = NULL;
    struct stat st;
    int fd, rc = 0;

    if (repo->ops->is_flat || fs_path(repo, JOURNAL, path) != 0 ||
        (fd = open(path, O_RDWR | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)) < 0)
        return 0;
    if ((flock(fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK) &&
        fstat(fd, &st) == 0 && st.st_nlink > 0 && st.st_uid == geteuid() &&
        st.st_size <= JOURNAL_MAX &&
        (text = calloc(1, (size_t)st.st_size + 1)) != NULL &&
        read(fd, text, (size_t)st.st_size) == st.st_size) {
        if (redo_all(repo, text, (size_t)st.st_size, true)) {
            rc = redo_all(repo, text, (size_t)st.st_size, false) ? 0 : -1;
            tool_error(repo->top, "the renames of a killed export %s",
                       rc == 0 ? "are finished now" : "cannot be finished");
        }
        if (rc == 0)
            unlink(path);
    }
    free(text);
    close(fd);
    return rc;
}
