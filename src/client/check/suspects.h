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

/* Items that no target lists. */
#define KIND_UNLISTED 'u'   /* a column that a file uses, without an object */
#define KIND_PARENT 'P'     /* a directory that has entries */
#define KIND_SILENT 'Z'     /* a slice target */
#define KIND_MISSING 'M'    /* slice `b` of file `a` */
#define KIND_UNREADABLE 'U' /* a coded file */
/* An object of a slice target; n is 1 once a file has named it. */
#define KIND_SLICE 'S'

/* One record of a target's scan: an entry, an inode, an object and so on. */
struct scan_item {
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
    struct scan_item item;
    uint64_t wanted;
};

struct check {
    struct capstan_session *session;
    const struct capstan_check_options *options;
    unsigned flags;
    struct capstan_check_counts counts;
    uint64_t deadline_ns;
    struct scan_item *items;
    size_t nitems, room;
    char *texts;
    size_t texts_len, texts_room;
    size_t nsorted; /* items are sorted by kind, then number */
    struct suspect *suspects, *before; /* the latter are sorted */
    size_t nsuspects, suspects_room, nbefore;
    int rc;          /* of the comparison */
    uint16_t target; /* asked now */
    uint8_t key[512];
    uint32_t key_len;
    bool is_end;
};

/* Return the key of an item. That of an entry is the inode which it names. */
static inline uint64_t number_of(const struct scan_item *item)
{
    return item->kind == 'e' ? item->b : item->a;
}

/** Collect the records, and list the suspects among them. */
int cli_check_compare(struct check *check);

/** Return the first item of a kind with a number, or NULL.
 *  @param n_out  how many there are. */
const struct scan_item *cli_check_find(const struct check *check, uint8_t kind,
                                       uint64_t number, size_t *n_out);

bool cli_check_has(const struct check *check, uint8_t kind, uint64_t number);

#endif
