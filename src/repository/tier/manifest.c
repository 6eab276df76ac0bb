/* SPDX-License-Identifier: BSD-3-Clause */
#include "repository/tier/manifest.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/mem.h"
#include "base/rights.h"
#include "base/summed.h"

#define HEAD "capstan manifest 1\n"
#define TYPES "dfl" /* by enum fs_type */

const char manifest_readme[] =
    "This is an archive of Capstan. `capstan import ARCHIVE DIR` gives its "
    "tree "
    "back,\n"
    "where ARCHIVE is the directory or prefix two levels above this file.\n"
    "\n"
    "Each object holds the plain bytes of one file. Each manifest here tells "
    "what one\n"
    "run of `capstan tier archive` has seen; its name begins with the time. "
    "Between\n"
    "its first and last line it has a line for each name, with tabs between:\n"
    "\n"
    "  1. the path in the cluster\n"
    "  2. d, f or l: directory, file or symbolic link\n"
    "  3. the mode, in octal\n"
    "  4. the time of modification, in nanoseconds since 1970\n"
    "  5. the size\n"
    "  6. the file's CRC32C, in hexadecimal digits\n"
    "  7. the file's object below ARCHIVE, or the link's target\n"
    "  8. the object's ETag, in S3\n"
    "  9. empty, or ACLs: the attributes system.posix_acl_access and _default, "
    "in\n"
    "     hexadecimal and with a comma between. The mode then grants no more "
    "than they.\n"
    "  10. the numbers of owner and group, with a colon between\n"
    "\n"
    "%XX stands for the byte XX. Files with the same object are hard links. "
    "The last\n"
    "line has the CRC32C of all lines before it.\n";

static void print_field(FILE *out, const char *text)
{
    summed_print(out, text, "");
    putc('\t', out);
}

static char *line_of(const struct manifest_entry *entry)
{
    char *line = NULL;
    size_t size;
    FILE *out = open_memstream(&line, &size);

    if (out == NULL)
        return NULL;
    print_field(out, entry->path);
    fprintf(out, "%c\t%04" PRIo32 "\t%" PRId64 "\t%" PRIu64 "\t%08" PRIx32 "\t",
            TYPES[entry->type], entry->mode, entry->mtime_ns, entry->size,
            entry->crc);
    print_field(out, entry->text);
    print_field(out, entry->etag);
    print_field(out, entry->acls);
    fprintf(out, "%" PRIu32 ":%" PRIu32 "\n", entry->uid, entry->gid);
    return summed_close(out, &line, &size, NULL);
}

static void limit_readers(struct manifest *manifest,
                          const struct manifest_entry *directory)
{
    if ((directory->mode & 055) == 055)
        return;
    manifest->mode &=
        (directory->mode & 050) == 050 &&
                (manifest->mode == 0666 || manifest->gid == directory->gid)
            ? 0660
            : 0600;
    manifest->gid = directory->gid;
}

void manifest_add(struct manifest *manifest, const struct manifest_entry *entry)
{
    char *line = line_of(entry);

    pthread_mutex_lock(&manifest->lock);
    if (entry->type == FS_DIRECTORY)
        limit_readers(manifest, entry);
    if (line != NULL && mem_reserve(&manifest->lines, &manifest->room,
                                    manifest->count + 1, sizeof(line)) == 0) {
        manifest->lines[manifest->count++] = line;
        manifest->files += entry->type == FS_FILE;
    } else {
        manifest->is_short = true;
        free(line);
    }
    pthread_mutex_unlock(&manifest->lock);
}

void manifest_fini(struct manifest *manifest)
{
    for (size_t i = 0; i < manifest->count; i++)
        free(manifest->lines[i]);
    free(manifest->lines);
}

char *manifest_encode(struct manifest *manifest, size_t *size_out)
{
    char *text = NULL, **lines = manifest->lines;
    FILE *out = manifest->is_short ? NULL : open_memstream(&text, size_out);

    if (out == NULL)
        return NULL;
    ARRAY_SORT(lines, manifest->count, array_by_text);
    fputs(HEAD, out);
    for (size_t i = 0; i < manifest->count; i++)
        if (i == 0 || strcmp(lines[i - 1], lines[i]) != 0)
            fputs(lines[i], out);
    return summed_close(out, &text, size_out, "end");
}

/* Cut the next field off, and resolve %XX in it. @return NULL: none is left, or it is damaged. */
static char *take_field(char **line_p)
{
    char *field = strsep(line_p, "\t");

    return field != NULL && summed_unescape(field) ? field : NULL;
}

/* Parse one line. Further fields, of later releases, are ignored. */
static bool decode_line(char *line, struct manifest_entry *entry)
{
    const char *fields[8], *type;

    for (size_t i = 0; i < 8; i++)
        if ((fields[i] = take_field(&line)) == NULL)
            return false;
    if (strlen(fields[1]) != 1 || (type = strchr(TYPES, *fields[1])) == NULL)
        return false;
    *entry = (struct manifest_entry){
        .path = fields[0],
        .type = (enum fs_type)(strlen(TYPES) - strlen(type)),
        .mode = (uint32_t)strtoul(fields[2], NULL, 8) & 07777,
        .mtime_ns = strtoll(fields[3], NULL, 10),
        .size = strtoull(fields[4], NULL, 10),
        .crc = (uint32_t)strtoul(fields[5], NULL, 16),
        .text = fields[6],
        .etag = fields[7],
        .acls = line != NULL ? take_field(&line) : ""};
    if (line == NULL ||
        sscanf(line, "%" SCNu32 ":%" SCNu32, &entry->uid, &entry->gid) != 2)
        entry->uid = entry->gid = RIGHTS_NO_ID;
    return entry->acls != NULL && fs_key_is_valid(entry->path) &&
           strlen(entry->path) < PATH_MAX;
}

int manifest_decode(char *text, size_t size, manifest_entry_fn *take, void *ctx)
{
    struct manifest_entry entry;
    char *line;
    int rc = 0;

    if (!summed_check(text, size, "end") ||
        strncmp(text, HEAD, strlen(HEAD)) != 0)
        return -EBADMSG;
    text += strlen(HEAD);
    while (rc == 0 && (line = strsep(&text, "\n")) != NULL && *line != '\0')
        rc = decode_line(line, &entry) ? take(ctx, &entry) : -EBADMSG;
    return rc;
}
