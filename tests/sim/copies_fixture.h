/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A simulated cluster with copies and the files /f0 to /f3, each full of one
 * byte, for tests that damage it.
 *
 * Threads  one.
 * Failure  by CUnit's assertions.
 */
#ifndef CAPSTAN_TESTS_SIM_COPIES_FIXTURE_H
#define CAPSTAN_TESTS_SIM_COPIES_FIXTURE_H

#include "sim/operator.h"
#include "sim/planted.h"
#include "tests/base/unit.h"

#define BLOCK 4096u
#define SIZE (6 * BLOCK) /* on every target */
#define FILES 4u
#define LONG_NS (600 * NS_PER_SEC)

extern struct sim_cluster sim;
extern struct snapshot snapshot;

/** Start a cluster with files of 'a'. */
void init(unsigned ntargets, unsigned ncopies);
void fini(void);

/** Write and sync all files. */
void write_files(char byte);

/** @return how many files do not read as that byte. */
unsigned count_wrong(char byte);

/** Run until all copies are in sync. */
void await_copies(void);

/** Of target 1. Copy 0 serves it at first. */
struct sim_server *copy_of(unsigned copy);

/** Do the first two copies of target 1 hold the same, once in sync? */
bool are_same(void);

#endif
