/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/backup/backup.h"

#include <errno.h>
#include <stdarg.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mountinfo.h"
#include "console/tool.h"
#include "repository/backup/entry.h"

#define TEXT_MAX (FS_ERROR_MAX + PATH_MAX)
#define NAP_NS (100 * NS_PER_MS)

static void tell(struct backup *backup, const char *path, const char *cause)
{
    pthread_mutex_lock(&backup->lock);
    progress_clear(&backup->progress);
    tool_say("%s%s%s", path, *path ? ": " : "", cause);
    if (backup->json.out != NULL) {
        json_open(&backup->json, NULL, '{');
        json_text(&backup->json, "path", path);
        json_text(&backup->json, "cause", cause);
        json_close(&backup->json, '}');
    }
    pthread_mutex_unlock(&backup->lock);
}

void backup_report(struct backup *backup, enum backup_count kind,
                   const char *path, const char *format, ...)
{
    char cause[TEXT_MAX];
    va_list args;

    va_start(args, format);
    vsnprintf(cause, sizeof(cause), format, args);
    va_end(args);
    backup->counts[kind]++;
    tell(backup, path, cause);
}

void backup_fail(struct backup *backup, struct capstan_session *session,
                 const char *path, int code)
{
    if (code == -ECANCELED || backup_is_stopped(backup))
        return;
    backup_report(backup, BACKUP_FAILED, path, "%s",
                  code == -EACCES
                      ? strerror(EACCES)
                      : side_shared_cause(&(struct side){session}, code));
    if (code == -ETIMEDOUT || code == -ENOSPC || code == -ENOMEM)
        backup_stop(backup, "stopped; the same command continues");
}

int backup_stop(struct backup *backup, const char *format, ...)
{
    char cause[TEXT_MAX];
    va_list args;

    va_start(args, format);
    vsnprintf(cause, sizeof(cause), format, args);
    va_end(args);
    if (!atomic_exchange(&backup->is_stopped, true) && !tool_interrupted())
        tell(backup, "", cause);
    return -ECANCELED;
}

int backup_check(struct backup *backup, const struct fs *repo, int rc)
{
    const char *remedy = rc == -ENOSPC || rc == -EDQUOT
                             ? "; --prune --keep N removes old runs"
                             : "";

    return rc == 0 ? 0 : backup_stop(backup, "%s%s", repo->error, remedy);
}

int backup_check_local(struct backup *backup, int rc)
{
    if (rc == 0 || rc == -ENOMEM)
        return rc == 0 ? 0 : backup_stop(backup, "%s", strerror(ENOMEM));
    return backup_stop(backup, "%s: %s; $TMPDIR names another directory",
                       spool_directory(), strerror(-rc));
}

bool backup_is_stopped(const struct backup *backup)
{
    return backup->is_stopped || tool_interrupted();
}

void backup_pace(struct backup *backup, uint64_t bytes)
{
    uint64_t now_ns, due_ns;

    if (backup->options.rate == 0)
        return;
    pthread_mutex_lock(&backup->lock);
    if (backup->due_ns < (now_ns = tool_now_ns()))
        backup->due_ns = now_ns;
    due_ns = backup->due_ns += bytes * NS_PER_SEC / backup->options.rate;
    pthread_mutex_unlock(&backup->lock);
    while ((now_ns = tool_now_ns()) < due_ns && !backup_is_stopped(backup))
        usleep((due_ns - now_ns < NAP_NS ? due_ns - now_ns : NAP_NS) /
               NS_PER_US);
}

bool backup_is_below(const char *path, char *const *trees, size_t count)
{
    while (count > 0 && !mountinfo_is_below(path, trees[count - 1]))
        count--;
    return count > 0;
}
