/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sync records: the versions that a file in the cluster and one outside had
 * when one was last copied to the other. A record is an extended attribute of
 * the cluster's file, one for each path outside, and at most eight. Commands
 * that replace a file carry them over. A file that may not be written gets
 * none. A directory that was synced into has one too, with the time of the first
 * such sync as its `inside` mtime.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  as the session.
 * Failure  a code of the session.
 */
#ifndef CAPSTAN_REPOSITORY_SYNC_RECORD_H
#define CAPSTAN_REPOSITORY_SYNC_RECORD_H

#include <capstan/session.h>

#include "transfer/fs/fs.h"

/* FAT counts in steps of two seconds. */
#define FILE_TIME_RACY_NS INT64_C(3000000000)
#define FILE_TIME_TICK_NS                                                      \
    INT64_C(10000000) /* by which a file's times may lag */

struct file_version {
    uint64_t size;
    int64_t mtime_ns;
    uint64_t etag; /* a hash; 0: there is none, and the time counts */
};

struct sync_record {
    bool is_export; /* else it was copied into the cluster */
    /* The source was so recent that it could change without a new mtime. */
    bool is_racy;
    bool is_missed; /* an export has found that somebody removed the source */
    /* The cluster's file may have other bytes under its recorded time. */
    bool is_touched;
    /* An export is recorded before it is published, and may never be. */
    bool has_replaced;
    struct file_version inside, outside, replaced;
    /* The change token of the cluster's file; CAPSTAN_TOKEN_SEALED if unknown. */
    uint32_t token;
    bool has_crc;
    uint32_t crc;   /* of the outside file */
    uint64_t stamp; /* as file_stamp_of() the outside file; 0: not known */
};

struct record_marks {
    bool is_read; /* false: the file has gone, or may not be read */
    bool has_record;
    bool has_others; /* records for other paths */
    bool is_open;    /* a program rewrites the file */
    bool is_killed;  /* and a signal has ended that program */
    bool is_crowded; /* one more record would be too many */
    bool lacks_acl;  /* false: not known */
};

/** Read a file's record for one outside path.
 *  @param path  of the file outside, from the root or with s3://.
 *  @param record_out  set if marks_out says that there is one. */
int record_read(struct capstan_session *session, uint64_t ino, const char *path,
                struct sync_record *record_out, struct record_marks *marks_out);

/* A record as an extended attribute. */
struct record_text {
    char name[64];
    char value[240];
    char *crc; /* its eight digits in `value`; NULL: it has none */
};

void record_encode(const char *path, const struct sync_record *record,
                   struct record_text *text_out);

/** Store a file's record for one outside path.
 *  @return 0, also if the file cannot have one. */
int record_write(struct capstan_session *session, uint64_t ino,
                 const char *path, const struct sync_record *record,
                 bool is_crowded);

struct file_version file_version_of(const struct fs_entry *entry);

/** Hash a file's inode number and ctime. @return 0 for an object of S3. */
uint64_t file_stamp_of(const struct fs_entry *entry);

/** True if a file with this mtime, in whole seconds, is so recent that it could
 *  change and keep that mtime. */
bool file_time_is_racy(int64_t mtime_ns);

#endif
