/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Faults that tests of copies must find. The linker puts them between the
 * server's files (`planted` in module.am), so no installed program has them.
 *
 * Threads  one.
 */
#ifndef CAPSTAN_TESTS_SIM_PLANTED_H
#define CAPSTAN_TESTS_SIM_PLANTED_H

enum copies_fault {
    COPIES_SOUND,
    COPIES_HASTE,     /* copies acknowledge writes that they do not have */
    COPIES_NO_LEASE,  /* answers leave though a listed copy is silent */
    COPIES_OLD_TERMS, /* copies take changes of an older term */
    COPIES_NO_MARKS,  /* no copy is ever found stale */
    COPIES_NO_SIZES,  /* no object is ever found lost */
    COPIES_NO_NAMES,  /* what a primary lacks counts as removed */
    /* These are found by disks.h. */
    COPIES_NO_STORED_MAP,  /* servers start by their files, and etcd */
    COPIES_NO_WITNESSES,   /* an empty directory passes for a new target */
    COPIES_NO_OWNERS,      /* a server opens the copy on another host's disk */
    COPIES_DELETE_BY_PATH, /* or deletes it, for one that has moved away */
    /* These are found by rot.h. */
    COPIES_NO_VERIFY, /* a copy is deleted unchecked */
    COPIES_NEW_SUMS, /* the heir of a handover sums again what was written last */
    /* And this by test_lost_objects.c. */
    COPIES_NO_LOSS, /* a target that is promoted by force marks nothing as lost */
    /* No fault, but the state of objects that no scan has reached. */
    COPIES_NO_LEDGER,
};

extern enum copies_fault copies_fault;

#endif
