/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Parses AWS's config and credentials files as botocore does: by the rules of
 * Python's configparser, with one level of nested settings. Unlike botocore, it
 * takes the encodings of textfile_load().
 *
 * Units    bytes.
 * Threads  any; a parsed file is not changed.
 * Failure  -1 and a text with path and line, which never quotes the file.
 */
#ifndef CAPSTAN_TRANSFER_S3_INI_H
#define CAPSTAN_TRANSFER_S3_INI_H

#include <stddef.h>

/* A section's header, or one of its settings. */
struct ini_row {
    const char *section; /* one pointer for all rows of a section */
    const char *name;    /* in lower case; NULL: the header */
    char *value;         /* continued lines follow, each behind a '\n' */
};

struct ini {
    char *text; /* all rows point into it */
    struct ini_row *rows;
    size_t count, room;
};

/** Parse a file. One that is missing, unreadable or not a regular file yields
 *  no rows.
 *  @param ini_out  to be ended by ini_fini(), also after a failure. */
int ini_read(const char *path, struct ini *ini_out, char *error, size_t room);
void ini_fini(struct ini *ini);

/** Find a section.
 *  @param kind  NULL: the section [NAME]; else the last [KIND NAME], whose NAME
 *  may be quoted. For "profile", [default] counts too.
 *  @return the section, or NULL. */
const char *ini_section(const struct ini *ini, const char *kind,
                        const char *name);

/** Get a setting of a section, else of [DEFAULT].
 *  @param section  may be NULL.
 *  @return NULL if there is none. */
const char *ini_value(const struct ini *ini, const char *section,
                      const char *name);

/** Copy a setting that is indented below another one.
 *  @param value  of the outer one; may be NULL.
 *  @return false, and `text` is left alone: there is none, or it is empty. */
bool ini_nested(const char *value, const char *name, char *text, size_t room);

#endif
