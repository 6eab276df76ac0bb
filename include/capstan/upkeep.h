/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Quotas, and the records of `capstan upkeep`.
 *
 * A scan counts what each user owns, and sends all targets the list of users at
 * a limit. Targets then answer such a user's writes and allocations (bytes) or
 * creations (files) with -EDQUOT, until a later scan finds the user below it.
 *
 * Limits, results and settings are records at the first target. Only users that
 * may act for others change or scan anything. Others read the records that
 * concern the cluster or themselves.
 *
 * Units    bytes, seconds; times count from 1970.
 * Threads  as the session.
 * Failure  as the session; -EPERM for a user without the right.
 */
#ifndef CAPSTAN_UPKEEP_H
#define CAPSTAN_UPKEEP_H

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
};

/* Indexes of CAPSTAN_TABLE_STATE. */
enum capstan_state_record {
    CAPSTAN_STATE_BEGUN, /* while it is there, servers run upkeep at once */
    CAPSTAN_STATE_SCAN,  /* ended, milliseconds taken, users at a limit */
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

/**
 * Count all users' files and their allocated bytes, store that, and apply it.
 * Directories and symbolic links count as files; a file with several names
 * counts once. All targets must answer.
 */
int capstan_quota_scan(struct capstan_session *session);

/** Send all targets the users at a limit, by the stored limits and usage. */
int capstan_quota_apply(struct capstan_session *session);

#ifdef __cplusplus
}
#endif

#endif
