/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The third state of a sync: what a file in the cluster and one outside were
 * when one was last copied to the other. It is an extended attribute of the
 * cluster's file, one for each path outside, and at most eight. Commands that
 * replace a file hand them on. A file that may not be written gets none.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  as the session.
 * Failure  a code of the session.
 */
#ifndef CAPSTAN_TOOLS_RECORD_H
#define CAPSTAN_TOOLS_RECORD_H

#include <capstan/session.h>

#include "fs/fs.h"

struct file_version {
    uint64_t size;
    int64_t mtime_ns;
    uint64_t etag; /* a hash; 0: there is none, and the time counts */
};

struct record {
    bool is_export; /* else it was copied into the cluster */
    /* The source was so young that it could change and keep its time. */
    bool is_racy;
    /* The cluster's file may have other bytes under its recorded time. */
    bool is_touched;
    /* An export is recorded before it is published, and may never be. */
    bool has_replaced;
    struct file_version inside, outside, replaced;
};

struct record_marks {
    bool has_record;
    bool is_open;    /* a program rewrites the file */
    bool is_crowded; /* one more record would be too many */
};

/** @param path  of the file outside, from the root or with s3://.
 *  @param record_out  set if marks_out says that there is one. */
int record_read(struct capstan_session *session, uint64_t ino, const char *path,
                struct record *record_out, struct record_marks *marks_out);

/* A record as an extended attribute. */
struct record_text {
    char name[64];
    char value[208];
};

void record_encode(const char *path, const struct record *record,
                   struct record_text *text_out);

/** @return 0, also where the file cannot have one. */
int record_write(struct capstan_session *session, uint64_t ino,
                 const char *path, const struct record *record,
                 bool is_crowded);

struct file_version file_version_of(const struct fs_entry *entry);

/** Is `stored` what some file system keeps of this time? */
bool file_time_fits(int64_t exact_ns, int64_t stored_ns);

/** Could a file of this time change now and keep it, for a second or more? */
bool file_time_is_racy(int64_t mtime_ns);

#endif
