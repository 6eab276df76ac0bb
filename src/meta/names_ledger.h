/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The records of the ledger (server/check/ledger.h): a size for each object of
 * the target, ordered by shard. doc/disk-format.md is the authority.
 *
 * A size first goes into the *journal*, a small file beside the store. That
 * costs no transaction, and survives a kill. The next start stores the entries
 * of the journal that no commit had covered.
 *
 * A server that does not keep the ledger may cut and remove objects. Such a
 * server moves the inode counter without the ledger's copy of it. The next open
 * then begins a new *generation* of records, and ignores the earlier ones.
 *
 * Units, threads and failure as names.h; the journal belongs to the reactor.
 */
#ifndef CAPSTAN_META_NAMES_LEDGER_H
#define CAPSTAN_META_NAMES_LEDGER_H

#include "meta/names_key.h"

constexpr unsigned NAMES_JOURNAL_ENTRIES = 2048; /* that no commit covers */
constexpr unsigned NAMES_LEDGER_PAGE = 256;

struct names_journal {
    int fd;
    uint64_t boot; /* of this process; not 0 */
};

/** Store what the last process has left in the journal, and give the journal to
 *  this process. Uses a transaction of its own. */
int names_journal_start(struct names *names,
                        const struct names_journal *journal);

/** Append an entry. Numbers count from 1. If the write fails, only a commit
 *  keeps the entry. */
void names_journal_add(const struct names_journal *journal, uint64_t number,
                       uint64_t ino, uint64_t size);

/** Say that this transaction covers the entries up to `number`. */
int names_journal_cover(struct names *names,
                        const struct names_journal *journal, uint64_t number);

/** @return 0, -ENOENT or -EIO. */
int names_ledger_get(struct names *names, uint64_t ino, uint64_t *size_out);
int names_ledger_put(struct names *names, uint64_t ino, uint64_t size);
int names_ledger_del(struct names *names, uint64_t ino);

/* The caller sets the first two fields. */
struct names_ledger_page {
    unsigned shard;
    uint64_t after;
    unsigned count;      /* below NAMES_LEDGER_PAGE only at the shard's end */
    unsigned next_shard; /* at that end: the next one with records, or 256 */
    uint64_t inos[NAMES_LEDGER_PAGE]; /* ascending */
    bool has_bytes[NAMES_LEDGER_PAGE];
};

/** List the records of a shard with numbers above `after`. */
int names_ledger_list(struct names *names, struct names_ledger_page *page);

/**
 * Remove a page of records of earlier generations.
 *
 * @param from_p  zeros at first; moves on behind the page.
 * @return how many were removed, or an error.
 */
int names_ledger_sweep(struct names *names, struct names_key *from_p);

#endif
