/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Faults that test_trash_disks must find. The linker puts them between the
 * server's files, so no installed program has them.
 *
 * Threads  one.
 */
#ifndef CAPSTAN_TESTS_SIM_TRASH_PLANTED_H
#define CAPSTAN_TESTS_SIM_TRASH_PLANTED_H

#include "base/clock.h"

enum trash_fault {
    TRASH_SOUND,
    TRASH_NO_COLUMNS,     /* homes name no columns to a promoted target */
    TRASH_NO_SETTING,     /* a promoted target does not learn of the trash */
    TRASH_EVICTS_LINKS,   /* a full disk takes the records of live files too */
    TRASH_EXPIRY_BY_TIME, /* the home's time of day gives a record's age */
    TRASH_ORDER_BY_TIME,  /* the time of day orders the versions of a name */
    TRASH_FAULTS
};

extern enum trash_fault trash_fault;

#endif
