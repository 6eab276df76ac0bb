/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets another process go on after a mount's daemon has died, with each change made once.
 *
 * A *journal* lies in memory that outlives the process. It has a session's identity,
 * and the change that is under way. A write, a truncation or a change of attributes is
 * simply done again, and the session omits the parts that have taken effect. The writes of
 * one operation must go to one file, at ascending offsets.
 *
 *     capstan_journal_open(options, journal, &session);
 *     capstan_journal_begin(journal);               before each operation
 *     ...                                           the process dies
 *     capstan_journal_settle(options, journal, mount, true);
 *     capstan_journal_open(options, journal, &session);
 *     if (capstan_journal_outcome(session, &ino) == -EAGAIN)
 *         ...                                       do the operation again
 *
 * Threads  as the session. A journal serves one session at a time.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_JOURNAL_H
#define CAPSTAN_JOURNAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <capstan/inode.h>
#include <capstan/session.h>

#ifdef __cplusplus
extern "C" {
#endif

/** All 0 at first. What it holds is the library's, and is the same in later releases. */
struct capstan_journal {
    uint64_t opaque[1536];
};

/**
 * As capstan_session_open(). The servers take the session for the journal's last one,
 * so it has that one's locks, and they drop late requests of that one.
 *
 * @param journal  borrowed for as long as the session is used.
 */
int capstan_journal_open(const struct capstan_options *options,
                         struct capstan_journal *journal,
                         struct capstan_session **session_out);

/** Forget the last operation. */
void capstan_journal_begin(struct capstan_journal *journal);

/** While this is set, the session's writes are no part of the operation. */
void capstan_journal_pause(struct capstan_session *session, bool is_paused);

/**
 * Send an unanswered change once more, under its old number, and record its result.
 * Call this before the journal's next session is opened.
 *
 * @param mount       as for capstan_session_lease_entries().
 * @param is_pending  the operation will be repeated. If not, its append lock is given up.
 */
void capstan_journal_settle(const struct capstan_options *options,
                            struct capstan_journal *journal, uint64_t mount,
                            bool is_pending);

/** Return the inode whose append lock the journal's session may hold, or 0. */
uint64_t capstan_journal_locked(const struct capstan_journal *journal);

/** True if capstan_journal_settle() has anything to send. */
bool capstan_journal_is_open(const struct capstan_journal *journal);

/**
 * Tell what has become of the operation's change of a name or an extended attribute.
 * An append needs no such question: its repetition adds what is missing.
 *
 * @param ino_out  the inode that it has made, or 0.
 * @return 0: it has taken effect; -EAGAIN: it has not; -ETIMEDOUT: nobody knows.
 */
int capstan_journal_outcome(struct capstan_session *session, uint64_t *ino_out);

/** Have the first server that this session joins count a mount's restart. */
void capstan_session_count_restart(struct capstan_session *session);

/** An open file, in a form that later releases read too. */
struct capstan_saved_file {
    uint64_t opaque[48];
};

void capstan_opened_save(const struct capstan_opened *opened,
                         struct capstan_saved_file *saved_out);

/** @return 0, -ENOMEM or -EINVAL. */
int capstan_opened_load(const struct capstan_saved_file *saved,
                        struct capstan_opened **opened_out);

#define CAPSTAN_PASSES_BYTES ((size_t)192 << 20)

/**
 * Keep a copy of this process's proofs of access, which an ordinary user needs with
 * munge, and take over those that the memory has. Call it while no session is open.
 *
 * @param memory  CAPSTAN_PASSES_BYTES, all 0 at first, of which little is touched.
 *                It is borrowed for good.
 */
void capstan_passes_keep_in(void *memory);

#ifdef __cplusplus
}
#endif

#endif
