/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A record is a line: its flags, then size, time and ETag of its three
 * versions, the change token, the CRC32C if it is known, and "@" and the stamp. One
 * that cannot be read counts as none; later releases may add to its end.
 *
 * The attribute user.capstan.sync.* is the same for all hosts and users, goes
 * with its file, and needs no place in a repository or a home directory. It costs
 * a commit for each copied file.
 */
#include "repository/sync/record.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/inode.h>

#include "base/clock.h"
#include "base/acl.h"
#include "base/hash.h"
#include "base/own_xattrs.h"
#include "base/rng.h"

#define RECORDS_MAX 8
#define NAME_SIZE (sizeof(OWN_XATTR_SYNC) + 16)
#define SECOND ((int64_t)NS_PER_SEC)
#define SKEW_NS (3600 * SECOND) /* of a file server's clock */

enum { IS_EXPORT = 1, IS_RACY = 2, HAS_REPLACED = 4, IS_MISSED = 8 };

struct file_version file_version_of(const struct fs_entry *entry)
{
    return (struct file_version){entry->size, entry->mtime_ns,
                                 fs_etag_hash(entry->text)};
}

uint64_t file_stamp_of(const struct fs_entry *entry)
{
    return entry->ino != 0 ? rng_mix(entry->ino) ^ (uint64_t)entry->ctime_ns
                           : 0;
}

bool file_time_is_racy(int64_t mtime_ns)
{
    int64_t now = (int64_t)clock_wall(clock_real());

    return mtime_ns % SECOND == 0 && mtime_ns > now - FILE_TIME_RACY_NS &&
           mtime_ns < now + SKEW_NS;
}

static void name_record(const char *path, char *name)
{
    snprintf(name, NAME_SIZE, OWN_XATTR_SYNC "%016" PRIx64,
             hash_name(0, path, strlen(path)));
}

static bool is_record(const char *name)
{
    return strncmp(name, OWN_XATTR_SYNC, strlen(OWN_XATTR_SYNC)) == 0;
}

static bool decode_version(const char **text_p, struct file_version *version)
{
    int used = 0;

    if (sscanf(*text_p, " %" SCNu64 " %" SCNd64 " %" SCNx64 "%n",
               &version->size, &version->mtime_ns, &version->etag, &used) != 3)
        return false;
    *text_p += used;
    return true;
}

static bool decode(const char *text, struct sync_record *record)
{
    char *end;
    unsigned long flags = strtoul(text, &end, 10);

    text = end;
    record->is_export = (flags & IS_EXPORT) != 0;
    record->is_racy = (flags & IS_RACY) != 0;
    record->is_missed = (flags & IS_MISSED) != 0;
    record->has_replaced = (flags & HAS_REPLACED) != 0;
    if (!decode_version(&text, &record->inside) ||
        !decode_version(&text, &record->outside) ||
        !decode_version(&text, &record->replaced))
        return false;
    record->token = CAPSTAN_TOKEN_SEALED;
    record->has_crc =
        sscanf(text, "%" SCNx32 " %" SCNx32, &record->token, &record->crc) == 2;
    text = strchr(text, '@');
    record->stamp = text != NULL ? strtoull(text + 1, NULL, 16) : 0;
    return true;
}

/* Parse the xattr of a file that has replaced an imported one as a sync record:
 * the import was a copy too. */
static bool decode_import(char *text, const char *path,
                          struct sync_record *record)
{
    char *line = strchr(text, '\n');
    int used = 0;

    *record = (struct sync_record){.token = CAPSTAN_TOKEN_SEALED};
    if (line == NULL || strcmp(line + 1, path) != 0 ||
        sscanf(text, "%" SCNu64 " %" SCNd64 "%n", &record->inside.size,
               &record->inside.mtime_ns, &used) != 2 ||
        text[used] != ' ')
        return false;
    *line = '\0';
    record->outside = record->inside;
    if (strncmp(path, FS_S3, strlen(FS_S3)) == 0)
        record->outside.etag = fs_etag_hash(text + used + 1);
    return true;
}

static bool is_no_failure(int rc)
{
    return rc == 0 || rc == -ENODATA || rc == -EACCES || rc == -EPERM ||
           rc == -ESTALE || rc == -ENOENT || rc == -ENOSPC || rc == -EDQUOT ||
           rc == -EROFS;
}

int record_read(struct capstan_session *session, uint64_t ino, const char *path,
                struct sync_record *record, struct record_marks *marks)
{
    char names[CAPSTAN_XATTRS_MAX], value[CAPSTAN_XATTR_MAX + 1],
        own[NAME_SIZE];
    const char *found = NULL;
    size_t total = 0, others = 0, len;
    int rc = capstan_xattr_list(session, ino, names, sizeof(names), &total);

    *marks = (struct record_marks){.lacks_acl = rc == 0};
    name_record(path, own);
    for (const char *name = names; name < names + total;
         name += strlen(name) + 1) {
        marks->lacks_acl &= strcmp(name, ACL_XATTR_ACCESS) != 0;
        marks->is_open |= strcmp(name, OWN_XATTR_WRITING) == 0;
        if (strcmp(name, own) == 0)
            found = own;
        else if (found == NULL && strcmp(name, OWN_XATTR_IMPORTED) == 0)
            found = name;
        else
            others += is_record(name);
    }
    marks->has_others = others > 0;
    marks->is_crowded = others >= RECORDS_MAX;
    marks->is_killed = marks->is_open &&
                       capstan_xattr_get(session, ino, OWN_XATTR_WRITING, value,
                                         sizeof(value), &len) == 0 &&
                       len > 0;
    if (found != NULL &&
        (rc = capstan_xattr_get(session, ino, found, value, sizeof(value) - 1,
                                &len)) == 0) {
        value[len] = '\0';
        marks->has_record = found == own ? decode(value, record)
                                         : decode_import(value, path, record);
        record->is_touched = *value == OWN_XATTR_TOUCHED;
    }
    marks->is_read = rc == 0;
    return is_no_failure(rc) ? 0 : rc;
}

/* Remove records until one more fits. They have no age, so any may go. */
static void make_room(struct capstan_session *session, uint64_t ino,
                      const char *own)
{
    char names[CAPSTAN_XATTRS_MAX];
    size_t total = 0, others = 0;

    capstan_xattr_list(session, ino, names, sizeof(names), &total);
    for (const char *name = names; name < names + total;
         name += strlen(name) + 1)
        if (is_record(name) && strcmp(name, own) != 0 &&
            ++others >= RECORDS_MAX)
            capstan_xattr_remove(session, ino, name);
}

void record_encode(const char *path, const struct sync_record *record,
                   struct record_text *text)
{
    const struct file_version *versions[] = {&record->inside, &record->outside,
                                             &record->replaced};
    int len =
        snprintf(text->value, sizeof(text->value), "%d",
                 record->is_export * IS_EXPORT + record->is_racy * IS_RACY +
                     record->has_replaced * HAS_REPLACED +
                     record->is_missed * IS_MISSED);

    for (size_t i = 0; i < 3; i++)
        len += snprintf(text->value + len, sizeof(text->value) - (size_t)len,
                        " %" PRIu64 " %" PRId64 " %" PRIx64, versions[i]->size,
                        versions[i]->mtime_ns, versions[i]->etag);
    len += snprintf(text->value + len, sizeof(text->value) - (size_t)len,
                    " %" PRIx32, record->token);
    text->crc = record->has_crc ? text->value + len + 1 : NULL;
    if (record->has_crc)
        len += snprintf(text->value + len, sizeof(text->value) - (size_t)len,
                        " %08" PRIx32, record->crc);
    if (record->stamp != 0)
        snprintf(text->value + len, sizeof(text->value) - (size_t)len,
                 " @%" PRIx64, record->stamp);
    name_record(path, text->name);
}

int record_write(struct capstan_session *session, uint64_t ino,
                 const char *path, const struct sync_record *record,
                 bool is_crowded)
{
    struct record_text text = {.name = ""};
    int rc;

    record_encode(path, record, &text);
    if (is_crowded)
        make_room(session, ino, text.name);
    rc = capstan_xattr_set(session, ino, text.name, text.value,
                           strlen(text.value), 0);
    return is_no_failure(rc) ? 0 : rc;
}
