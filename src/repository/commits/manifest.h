/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A commit's manifest, in memory and as text:
 *
 *     capstan-commit 1 NUMBER SERIES WRITER TIME KIND [SINCE]
 *     + TYPE STEP MODE SIZE MTIME CRC ETAG ID NUMBER WRITER KEY [LINK]
 *     - ...                   the same for a name that the program has removed
 *     end CRC                 the CRC32C of all lines before this one
 *
 * Each list ascends by fs_key_compare(). In KEY and LINK, %XX stands for a
 * blank, a control character or '%'. An unknown CRC is "-". The octal MODE has an
 * enum commit_state above its nine bits.
 *
 * Units    bytes, nanoseconds since the epoch.
 * Threads  a commit that nobody changes may be read by any.
 * Failure  outputs are set on success only.
 */
#ifndef CAPSTAN_REPOSITORY_COMMITS_MANIFEST_H
#define CAPSTAN_REPOSITORY_COMMITS_MANIFEST_H

#include "transfer/fs/fs.h"

/* X(NAME, word, why such a commit is doubtful; NULL: it is clean) */
#define COMMIT_KINDS(X)                                                        \
    X(REST, "rest", NULL)                                                      \
    X(ASKED, "asked", NULL)                                                    \
    X(LAST, "last", NULL)                                                      \
    X(FOUND, "found", NULL) /* of the files that were in the repository */     \
    X(FORCED, "forced", "the output did not rest, so a save may be under way") \
    X(BUSY, "busy", "the output changed while it was listed")                  \
    X(TORN, "torn", "files were not closed, and may be cut short")             \
    X(PARTIAL, "partial", "files that could not be exported are left out")

enum commit_kind {
#define X(name, word, doubt) COMMIT_##name,
    COMMIT_KINDS(X)
#undef X
};

/* What a commit does to a name in the repository's tree. */
enum commit_step {
    STEP_NONE = '=',      /* a removed name's file still lies in the tree */
    STEP_LIST = 't',      /* only the entry changes, or a directory's time */
    STEP_NEW = 'n',       /* whatever has the name is set aside */
    STEP_REPLACE = 'r',   /* the version of the commit before is kept */
    STEP_OVERWRITE = 'o', /* whatever has the name is lost */
    STEP_INSIDE = 'i',    /* it comes with its new directory */
    STEP_APPEND = 'a',
    /* Of removed names: */
    STEP_DELETE = 'd', /* it stays as long as a commit needs it */
    STEP_MOVE = 's',   /* it stays for ever */
};

/* What became of a file's writer. The last two make a commit COMMIT_TORN. */
enum commit_state : uint8_t {
    STATE_CLOSED,
    STATE_OPEN, /* a log, or open when the program asked for a cut */
    STATE_UNFINISHED,
    STATE_DISPLACING /* unfinished, in place of a finished file */
};

struct commit_entry {
    const char *key, *text; /* `text` is a link's target, or "" */
    enum fs_type type;
    enum commit_step step;
    enum commit_state state;
    bool has_crc;
    uint32_t mode, crc;
    uint64_t size;
    int64_t mtime_ns;
    uint64_t etag;           /* as fs_etag_hash() */
    uint64_t id;             /* of the stored file; an append keeps it */
    uint64_t number, writer; /* of the commit that wrote it */
};

struct commit_list {
    struct commit_entry *entries;
    size_t count, room, finger;
};

struct commit {
    uint64_t number; /* 0: there is none */
    uint64_t since;  /* it replaces the commits from this number on */
    uint64_t series; /* random; all commits of a repository share it */
    uint64_t writer; /* stands for the exported directory of one cluster */
    int64_t time_ns; /* only for people */
    enum commit_kind kind;
    struct commit_list names, removed;
    char *
        text; /* owns the strings of a decoded commit; else they are borrowed */
};

void commit_fini(struct commit *commit);

/** Append an entry. @return 0 or -ENOMEM. */
int commit_add(struct commit_list *list, const struct commit_entry *entry);
void commit_sort(struct commit_list *list);

/** @return NULL if the list lacks the key. */
const struct commit_entry *commit_find(const struct commit_list *list,
                                       const char *key);

/** @return the text, owned; NULL without memory. */
char *commit_encode(const struct commit *commit, size_t *size_out);

/** Decode and check a manifest. No key of the result leads outside the tree.
 *  @param text  `size` bytes and a NUL; taken in any case.
 *  @return NULL, or what is wrong with it. */
const char *commit_decode(char *text, size_t size, struct commit *commit_out);

const char *commit_kind_word(enum commit_kind kind);
bool commit_kind_is_clean(enum commit_kind kind);

/** Say why a commit is doubtful, with the names of its first unfinished files.
 *  @param text  PATH_MAX bytes. @return `text`; NULL if it is clean. */
const char *commit_doubt(const struct commit *commit, char *text);

/** True for a removed name whose file a finished commit leaves in the tree. */
bool commit_is_left(const struct commit_entry *removed);

/** True if a listed file, link or directory is the version of the entry. */
bool commit_matches(const struct commit_entry *entry,
                    const struct fs_entry *stored);

/** True if the step brings a new file, link or directory. */
bool commit_is_staged(enum commit_step step);

/** Name where a directory repository has an entry until the commit is finished.
 *  @param staged_out  PATH_MAX bytes. */
void commit_staged_key(const struct commit *commit,
                       const struct commit_entry *entry, char *staged_out);

#endif
