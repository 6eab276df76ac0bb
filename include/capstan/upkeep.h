/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Quotas, and the records of `capstan upkeep`.
 *
 * A scan counts what each user owns, and sends all targets the list of users at
 * a limit. Targets then answer such a user's writes and allocations (bytes) or
 * creations (files) with -EDQUOT, until a later scan finds the user below it.
 *
 * A group or a project (a directory with all below it) is refused new files at
 * either limit, and writes to its files at the limit of bytes, for all users.
 *
 * Limits, results and settings are records at the first target. Only users that
 * may act for others change or scan anything. Others read the records that
 * concern the cluster, projects, their groups or themselves.
 *
 * Units    bytes, seconds; times count from 1970.
 * Threads  as the session.
 * Failure  as the session; -EPERM for a user without the right.
 */
#ifndef CAPSTAN_UPKEEP_H
#define CAPSTAN_UPKEEP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

enum capstan_table {
    CAPSTAN_TABLE_STATE,    /* by enum capstan_state_record */
    CAPSTAN_TABLE_SCRUBBED, /* by target: how far the scrub under way is */
    CAPSTAN_TABLE_LIMITS,   /* by uid: bytes, files; 0: no limit */
    CAPSTAN_TABLE_USAGE,    /* by uid: bytes, files, as of the last scan */
    /* The same for groups and projects: see capstan_quota_list(). */
    CAPSTAN_TABLE_GROUP_LIMITS,
    CAPSTAN_TABLE_GROUP_USAGE,
    CAPSTAN_TABLE_PROJECT_LIMITS,
    CAPSTAN_TABLE_PROJECT_USAGE,
};

/* Indexes of CAPSTAN_TABLE_STATE. */
enum capstan_state_record {
    CAPSTAN_STATE_BEGUN, /* while it is there, servers run upkeep at once */
    CAPSTAN_STATE_SCAN,  /* ended, milliseconds taken, quotas at a limit */
    CAPSTAN_STATE_OTHERS /* the first of those that `capstan upkeep` defines */
};

#define CAPSTAN_RECORD_VALUES 8
#define CAPSTAN_RECORD_ALL UINT32_MAX

struct capstan_record {
    uint32_t table;
    uint32_t index;
    uint64_t values[CAPSTAN_RECORD_VALUES]; /* all 0: there is no such record */
};

/**
 * Read one record of a table, or CAPSTAN_RECORD_ALL, ascending by index.
 *
 * @param records_out  set on success; free(3) it. NULL if there are none.
 */
int capstan_records_get(struct capstan_session *session, uint32_t table,
                        uint32_t index, struct capstan_record **records_out,
                        size_t *count_out);

/** Store records durably; up to 100 of them in one step. */
int capstan_records_put(struct capstan_session *session,
                        const struct capstan_record *records, size_t count);

/**
 * Store a user's limits; 0: none. They take effect at the next scan or apply.
 */
int capstan_quota_set(struct capstan_session *session, uint32_t uid,
                      uint64_t bytes, uint64_t files);

enum capstan_quota_kind {
    CAPSTAN_QUOTA_USER,
    CAPSTAN_QUOTA_GROUP,
    CAPSTAN_QUOTA_PROJECT,
};

enum capstan_quota_resource {
    CAPSTAN_QUOTA_BYTES,
    CAPSTAN_QUOTA_FILES,
    CAPSTAN_QUOTA_RESOURCES
};

struct capstan_quota {
    enum capstan_quota_kind kind;
    uint64_t id; /* uid, gid, or the inode number of a directory */
    uint64_t limit[CAPSTAN_QUOTA_RESOURCES]; /* 0: none */
    uint64_t used[CAPSTAN_QUOTA_RESOURCES];  /* as of the last scan */
};

#define CAPSTAN_QUOTA_ALL UINT64_MAX  /* as an id */
#define CAPSTAN_QUOTA_KEEP UINT64_MAX /* as a limit */
#define CAPSTAN_QUOTA_PATH_MAX 4096

static inline bool capstan_quota_is_reached(const struct capstan_quota *quota,
                                            enum capstan_quota_resource what)
{
    return quota->limit[what] != 0 && quota->used[what] >= quota->limit[what];
}

/**
 * List one quota of a kind, or CAPSTAN_QUOTA_ALL, ascending by id. Only users
 * are listed without a limit. For a directory, the list has all projects that
 * contain it, the innermost first; for another inode it is empty.
 *
 * @param quotas_out  set on success; free(3) it.
 */
int capstan_quota_list(struct capstan_session *session,
                       enum capstan_quota_kind kind, uint64_t id,
                       struct capstan_quota **quotas_out, size_t *count_out);

/**
 * Store a quota's limits; `used` is ignored. They take effect at the next scan.
 * @return 0, or -EEXIST if two projects hash to one record.
 */
int capstan_quota_limit(struct capstan_session *session,
                        const struct capstan_quota *quota);

/** Find today's path of a project, by listing the directories above it.
 *  @return 0, -EACCES, -ESTALE (it was removed), -ENOENT (it is being moved). */
int capstan_quota_path(struct capstan_session *session, uint64_t ino,
                       char path[CAPSTAN_QUOTA_PATH_MAX]);

/** Ask whether a quota refuses the caller new room in a file that the caller
 *  may write. Changes nothing. @return 0, -EDQUOT, or another failure. */
int capstan_quota_check(struct capstan_session *session, uint64_t ino);

/**
 * Count the files and allocated bytes of all users, and of the groups and
 * projects that have a limit; store that, and apply it. Directories and
 * symbolic links count as files. A file with several names counts once for its
 * owner and group, and once in each project. All targets must answer.
 */
int capstan_quota_scan(struct capstan_session *session);

/** Send all targets the users at a limit, by the stored limits and usage. If no
 *  group or project has a limit, end their refusals too. */
int capstan_quota_apply(struct capstan_session *session);

#ifdef __cplusplus
}
#endif

#endif
