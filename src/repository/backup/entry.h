/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An entry of a backup's manifest: one name with all its attributes, and the
 * line that stands for it (entry.c). A spool keeps lines in a
 * temporary file, so that an entry takes only a position in memory.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  any may read a spool; one at a time appends.
 * Failure  as each call says; nothing is printed.
 */
#ifndef CAPSTAN_REPOSITORY_BACKUP_ENTRY_H
#define CAPSTAN_REPOSITORY_BACKUP_ENTRY_H

#include "transfer/fs/acls.h"

#define ENTRY_LINE_MAX (1u << 17)
#define ENTRY_HOLES_MAX 1000

enum entry_flags {
    ENTRY_SEALED = 1,
    ENTRY_ABSENT = 2, /* its bytes are only at its origin */
    ENTRY_PINNED = 4,
    ENTRY_ORIGIN_CRC = 8,
    ENTRY_ORIGIN_ARCHIVE = 16,
    ENTRY_OLDER = 32,   /* it could not be copied; this is an earlier run's */
    ENTRY_MISSING = 64, /* likewise, and no earlier run had it */
    ENTRY_PREFIX = 128, /* it kept growing; these are its first bytes */
};

struct entry {
    const char *path;
    /* A directory's size is its number of names. Under an access ACL the mode is
     * its floor, which grants nobody more if the ACL is lost. */
    struct capstan_stat stat;
    uint64_t parent; /* the inode of its directory; 0 for the root */
    unsigned flags;
    uint32_t crc;
    uint64_t object, offset; /* where its bytes lie; object 0: nowhere */
    const char *text; /* a link's target, or holes: "OFFSET+LENGTH,..." */
    const char *repository, *key, *version; /* its origin, or "" */
    uint32_t origin_crc;
    const char *xattrs; /* escaped names and values, each ended by a tab */
};

#define ENTRY_INIT                                                             \
    ((struct entry){                                                           \
        .text = "", .repository = "", .key = "", .version = "", .xattrs = ""})

/** Write bytes with %xx escapes (up to three for each byte), and a tab.
 *  @return the end, where a NUL is. */
char *field_put(char *to, const void *bytes, size_t length);

/** Cut the next field off a line, and resolve its escapes in place.
 *  @param length_out  may be NULL.
 *  @return NULL: no field is left. */
char *field_take(char **line_p, size_t *length_out);

/** Format an entry as a manifest line, in ENTRY_LINE_MAX bytes.
 *  @return its length, with the newline. */
size_t entry_encode(const struct entry *entry, char *line);

/** Parse a line without its newline. The entry borrows it, changed.
 *  @return false if it is no entry. */
bool entry_decode(char *line, struct entry *entry_out);

/** Copy an entry with its texts. @param line  scratch, as for entry_encode().
 *  @return the copy, to be freed; NULL without memory. */
struct entry *entry_clone(const struct entry *entry, char *line);

/** Find the ACLs among encoded extended attributes. @return 0 or -ENOMEM. */
int entry_acls(const char *xattrs, struct acls *acls_out);

/** Find all rights of an entry. @return 0 or -ENOMEM. */
int entry_rights(const struct entry *entry, struct rights *rights_out);

/** True if the stats show the same inode, with no change in between. */
bool entry_is_unchanged(const struct capstan_stat *a,
                        const struct capstan_stat *b);

struct spool {
    int fd;
    uint64_t size;
};

/** The position of a line in a spool; below 2^63, and not 0. */
#define SPOOL_POSITION(offset, length) ((offset) * ENTRY_LINE_MAX + (length))

/** The directory of spools: $TMPDIR, or /var/tmp. */
const char *spool_directory(void);

/** Create an unlinked temporary file. @return 0, or -errno with `fd` -1. */
int spool_open(struct spool *spool);
void spool_close(struct spool *spool);

/** Append text to the spool's file. @return 0 or -errno. */
int spool_append(struct spool *spool, const char *text, size_t length);

/** Read the entry at a SPOOL_POSITION(). @return it, to be freed, or NULL. */
struct entry *spool_entry(const struct spool *spool, uint64_t position);

#endif
