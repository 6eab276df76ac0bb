/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files in a simulated cluster with slice targets, and what test_ec.c and
 * test_ec_cases.c do to them. Link with -Wl,--wrap=ec_want.
 *
 * Threads  one.
 * Failure  ec_fail(), which ends the process.
 */
#ifndef CAPSTAN_TESTS_SIM_EC_FILES_H
#define CAPSTAN_TESTS_SIM_EC_FILES_H

#include "sim/programs.h"

#define EC_FILE_MAX 150000u
#define EC_FOUND 3 /* the exit status of ec_fail() */
#define EC_WRONG 1 /* the result of a read that has brought wrong bytes */
#define EC_ROOT 0  /* the client of the administrator */

struct ec_file {
    char name[16];
    uint64_t ino;
    size_t size;
    uint8_t bytes[EC_FILE_MAX];
};

extern struct sim_cluster sim;

[[gnu::format(printf, 1, 2), noreturn]] void ec_fail(const char *format, ...);

/** Fail with the session's text unless rc is 0. */
void ec_must(struct capstan_session *session, int rc, const char *what);

/** Fill a file's bytes at random, without zeros. */
void ec_scribble(struct ec_file *file, struct rng *rng);

/** Write a file durably, whatever faults strike, and set its number. */
void ec_write(struct capstan_session *session, struct ec_file *file);

/** Read an extent and compare it. @return the code of the read, or EC_WRONG. */
int ec_read(struct capstan_file *open, const struct ec_file *file,
            size_t offset, size_t len);

/** Return the process of a slice target. */
struct sim_server *ec_server(uint16_t id);

/** Ask for a file's state, as the administrator. */
struct capstan_ec_file ec_stat(const struct ec_file *file);

/** Add up the totals of all homes. */
struct capstan_ec_totals ec_totals(void);

/** Scrub the active slice targets and audit the homes, as upkeep does.
 *  @return how many blocks were damaged, and slices missing. */
uint64_t ec_scrub(void);

/** Check that a file has either copies, or all slices with the bytes that
 *  base/ec.h defines, on different disks. */
void ec_check(const struct ec_file *file);

/** Count the objects of a slice target that hold bytes. */
unsigned ec_count_objects(uint16_t id);

#endif
