/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The format of a manifest.
 *
 * Parts and head are lines of fields. A tab ends each field, and `%xx` stands for
 * `%` or a byte below 32. The last line is `end 1 CRC`: the format, and the
 * CRC32C of all before it. The head has lines of a word and a value: `cluster`
 * (its id), `parts`, `files`, `bytes`, `changing` and `failed`, all decimal; a
 * `tree` for each path; `quota` with uid, bytes and files; and likewise
 * `group_quota` with a gid, and `directory_quota` with an inode number. A part
 * has a line for each name, and a directory comes before its subdirectories. The
 * fields are:
 *
 * - path: absolute
 * - text: a link's target; or the holes that a file's object leaves out, each as
 *   `OFFSET+LENGTH,`
 * - repository, key, version: of the origin, or empty
 * - type, mode, uid, gid, size: `enum capstan_type`; the mode is octal, and under
 *   an access ACL its floor; a directory's size is its number of names
 * - atime, mtime, ctime, inode, parent's inode: hexadecimal; nanoseconds in two's
 *   complement
 * - links, device: the second is hexadecimal. Names with one inode and several
 *   links are hard links.
 * - flags: hexadecimal: 1 sealed, 2 absent, 4 pinned, 8 the origin has a CRC32C,
 *   10 it is an archive, 20 the entry is an earlier run's, 40 the file could not
 *   be copied, 80 only its beginning was
 * - object, offset: hexadecimal, 0 for none; where the bytes begin in it
 * - two CRC32Cs: hexadecimal: of the whole file, and the origin's
 * - name, value, ...: the extended attributes, with the ACLs
 * - change token: hexadecimal, without a tab behind it; left out if it is 0
 */
#include "repository/backup/entry.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "transfer/fs/fs.h"
#include "console/tool.h"

#define DIGITS "0123456789abcdef"

/* The fields of a line, in their order: texts, then numbers with their base. */
#define TEXTS(X)                                                               \
    X(path)                                                                    \
    X(text)                                                                    \
    X(repository)                                                              \
    X(key)                                                                     \
    X(version)
#define NUMBERS(X)                                                             \
    X(stat.type, 10)                                                           \
    X(stat.mode, 8)                                                            \
    X(stat.uid, 10)                                                            \
    X(stat.gid, 10)                                                            \
    X(stat.size, 10)                                                           \
    X(stat.atime_ns, 16)                                                       \
    X(stat.mtime_ns, 16)                                                       \
    X(stat.ctime_ns, 16)                                                       \
    X(stat.ino, 16)                                                            \
    X(parent, 16)                                                              \
    X(stat.nlink, 10)                                                          \
    X(stat.rdev, 16)                                                           \
    X(flags, 16)                                                               \
    X(object, 16)                                                              \
    X(offset, 10)                                                              \
    X(crc, 16)                                                                 \
    X(origin_crc, 16)

char *field_put(char *to, const void *bytes, size_t length)
{
    for (const unsigned char *from = bytes; length-- > 0; from++) {
        if (*from >= ' ' && *from != '%') {
            *to++ = (char)*from;
            continue;
        }
        *to++ = '%';
        *to++ = DIGITS[*from >> 4];
        *to++ = DIGITS[*from & 15];
    }
    return stpcpy(to, "\t");
}

static unsigned digit_of(char letter)
{
    return letter >= 'a' ? (unsigned)letter - 'a' + 10 : (unsigned)letter - '0';
}

char *field_take(char **line_p, size_t *length_out)
{
    char *field = *line_p, *from = field, *to = field;

    for (; *from != '\t'; from++, to++) {
        if ((*to = *from) == '\0')
            return NULL;
        if (*from == '%' && digit_of(from[1]) < 16 && digit_of(from[2]) < 16) {
            *to = (char)(digit_of(from[1]) << 4 | digit_of(from[2]));
            from += 2;
        }
    }
    *to = '\0';
    *line_p = from + 1;
    if (length_out != NULL)
        *length_out = (size_t)(to - field);
    return field;
}

/* Write a number and a tab; stdio would dominate an unchanged backup's time. */
static inline char *put_number(char *to, uint64_t value, unsigned base)
{
    char digits[24], *end = digits + sizeof(digits), *first = end;

    *--first = '\t';
    do
        *--first = DIGITS[value % base];
    while ((value /= base) != 0);
    return mempcpy(to, first, (size_t)(end - first));
}

static inline uint64_t take_number(char **line_p, unsigned base, bool *is_bad)
{
    uint64_t value = 0;
    char *at = *line_p;

    for (; digit_of(*at) < base; at++)
        value = value * base + digit_of(*at);
    *is_bad |= *at != '\t';
    *line_p = at + (*at == '\t');
    return value;
}

size_t entry_encode(const struct entry *entry, char *line)
{
    char *at = line;

#define X(name) at = field_put(at, entry->name, strlen(entry->name));
    TEXTS(X)
#undef X
#define X(name, base) at = put_number(at, (uint64_t)entry->name, base);
    NUMBERS(X)
#undef X
    at = stpcpy(at, entry->xattrs);
    if (entry->stat.token != 0) /* the last field has no tab behind it */
        at = put_number(at, entry->stat.token, 16) - 1;
    return (size_t)(stpcpy(at, "\n") - line);
}

bool entry_decode(char *line, struct entry *entry)
{
    bool is_bad = false;

    *entry = ENTRY_INIT;
#define X(name) is_bad |= (entry->name = field_take(&line, NULL)) == NULL;
    TEXTS(X)
#undef X
#define X(name, base)                                                          \
    entry->name = (typeof(entry->name))take_number(&line, base, &is_bad);
    NUMBERS(X)
#undef X
    entry->xattrs = line;
    if (strchr(line, '\t') != NULL)
        line = strrchr(line, '\t') + 1;
    if (*line != '\0')
        entry->stat.token = (uint32_t)strtoul(line, NULL, 16);
    *line = '\0';
    return !is_bad && *entry->path == '/' && entry->stat.ino != 0 &&
           (entry->parent == 0 ? entry->path[1] == '\0'
                               : fs_key_is_valid(entry->path + 1)) &&
           entry->stat.type >= CAPSTAN_FILE &&
           entry->stat.type <= CAPSTAN_BLOCK;
}

/* Decode the line stored behind `entry` into it; if invalid, free it: NULL. */
static struct entry *adopt(struct entry *entry, size_t length)
{
    char *line = (char *)(entry + 1);

    line[length - 1] = '\0';
    if (entry_decode(line, entry))
        return entry;
    free(entry);
    return NULL;
}

struct entry *entry_clone(const struct entry *entry, char *line)
{
    size_t length = entry_encode(entry, line);
    struct entry *clone = malloc(sizeof(*clone) + length);

    if (clone == NULL)
        return NULL;
    memcpy(clone + 1, line, length);
    return adopt(clone, length);
}

int entry_acls(const char *xattrs, struct acls *acls)
{
    char *text = strdup(xattrs), *rest = text;
    const char *name, *value;
    size_t length;

    acls->of[ACL_KIND_ACCESS].count = acls->of[ACL_KIND_DEFAULT].count = 0;
    if (text == NULL)
        return -ENOMEM;
    while ((name = field_take(&rest, NULL)) != NULL &&
           (value = field_take(&rest, &length)) != NULL) {
        enum acl_kind kind = acl_kind_of(name, strlen(name));

        if (kind != ACL_KINDS)
            acl_decode(value, length, &acls->of[kind]);
    }
    free(text);
    return 0;
}

int entry_rights(const struct entry *entry, struct rights *rights)
{
    rights->uid = entry->stat.uid;
    rights->gid = entry->stat.gid;
    rights->mode = entry->stat.mode;
    return entry_acls(entry->xattrs, &rights->acls);
}

bool entry_is_unchanged(const struct capstan_stat *a,
                        const struct capstan_stat *b)
{
    return a->ino == b->ino && a->ctime_ns == b->ctime_ns &&
           a->mtime_ns == b->mtime_ns && a->token == b->token &&
           (a->size == b->size || a->type == CAPSTAN_DIRECTORY);
}

const char *spool_directory(void)
{
    const char *directory = getenv("TMPDIR");

    return directory != NULL && *directory != '\0' ? directory : "/var/tmp";
}

int spool_open(struct spool *spool)
{
    char path[PATH_MAX];

    tool_path(path, "%s/capstan-XXXXXX", spool_directory());
    *spool = (struct spool){.fd = mkostemp(path, O_CLOEXEC)};
    if (spool->fd < 0)
        return -errno;
    unlink(path);
    return 0;
}

void spool_close(struct spool *spool)
{
    if (spool->fd >= 0)
        close(spool->fd);
    spool->fd = -1;
}

int spool_append(struct spool *spool, const char *text, size_t length)
{
    int rc = file_write(&(struct side_file){.fd = spool->fd}, spool->size, text,
                        length);

    spool->size += length;
    return rc;
}

struct entry *spool_entry(const struct spool *spool, uint64_t position)
{
    size_t length = position % ENTRY_LINE_MAX;
    struct entry *entry = malloc(sizeof(*entry) + length);

    if (entry != NULL &&
        pread(spool->fd, entry + 1, length,
              (off_t)(position / ENTRY_LINE_MAX)) == (ssize_t)length)
        return adopt(entry, length);
    free(entry);
    return NULL;
}
