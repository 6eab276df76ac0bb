/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * One pass of the check of the namespace, for check.c.
 *
 * Threads  the session's.
 * Failure  a negative code; the session has the text, except for -ENOMEM.
 */
#ifndef CAPSTAN_CLIENT_CHECK_SUSPECTS_H
#define CAPSTAN_CLIENT_CHECK_SUSPECTS_H

#include "client/paths/lookup.h"

/* Things that no target lists. */
#define KIND_UNLISTED 'u'   /* a column that a file uses, without an object */
#define KIND_PARENT 'P'     /* a directory that has entries */
#define KIND_SILENT 'Z'     /* a slice target */
#define KIND_MISSING 'M'    /* slice `b` of file `a` */
#define KIND_UNREADABLE 'U' /* a coded file */
/* An object of a slice target; n is 1 once a file has named it. */
#define KIND_SLICE 'S'

/* One record, with its text behind the texts' offset. */
struct thing {
    uint8_t kind;
    uint8_t type;
    uint8_t state;
    uint16_t target;
    uint32_t n;
    uint64_t a, b;
    uint64_t text; /* where, in texts */
};

struct suspect {
    enum capstan_problem_kind kind;
    struct thing thing;
    uint64_t wanted;
};

struct check {
    struct capstan_session *session;
    const struct capstan_check_options *options;
    unsigned flags;
    struct capstan_check_counts counts;
    uint64_t deadline_ns;
    struct thing *things;
    size_t nthings, room;
    char *texts;
    size_t texts_len, texts_room;
    size_t nsorted; /* things are sorted by kind, then number */
    struct suspect *suspects, *before; /* the latter are sorted */
    size_t nsuspects, suspects_room, nbefore;
    int rc;          /* of the comparison */
    uint16_t target; /* asked now */
    uint8_t key[512];
    uint32_t key_len;
    bool is_end;
};

/* What things are found by: entries by the inode they stand for. */
static inline uint64_t number_of(const struct thing *thing)
{
    return thing->kind == 'e' ? thing->b : thing->a;
}

/** Collect the records, and list the suspects among them. */
int cli_check_compare(struct check *check);

/** Return the first thing of a kind with a number, or NULL.
 *  @param n_out  how many there are. */
const struct thing *cli_check_find(const struct check *check, uint8_t kind,
                                   uint64_t number, size_t *n_out);

bool cli_check_has(const struct check *check, uint8_t kind, uint64_t number);

#endif
