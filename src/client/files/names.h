/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Attributes in their public form, and the acts on names that paths and inode
 * numbers share.
 *
 * Threads  the session's owner.
 * Failure  as public; the text is set.
 */
#ifndef CAPSTAN_CLIENT_NAMES_H
#define CAPSTAN_CLIENT_NAMES_H

#include "client/files/acl.h"
#include "client/io/size.h"
#include "client/paths/lookup.h"
#include "client/paths/path.h"

#define CLI_MODE_MASK 07777u
#define CLI_MODE_DIR 0777u
#define CLI_MODE_FILE 0666u

/** The mode of something new (capstan/session.h), for cli_inherit().
 *  @param usual  what no bits at all stand for. */
uint32_t cli_mode(uint32_t mode, uint32_t usual);

/** Public attributes of an inode whose data has this size; times are those of
 *  the inode (inode_take_time()). stat may be NULL. */
void cli_stat_set(struct capstan_stat *stat, const struct inode *inode,
                  uint64_t size);

/** What a lookup told, before other targets were asked. */
void cli_stat_quick(struct capstan_stat *stat, const struct cli_found *found);

/** Fill `stat` from a size query that has succeeded. */
void cli_stat_whole(struct capstan_stat *stat, const struct cli_size *size);

/** The whole truth about an inode of which the home's part is known. */
int cli_stat_full(struct capstan_session *session,
                  const struct cli_found *found, uint64_t deadline_ns,
                  const char *what, struct capstan_stat *stat);

/* A new name: a directory, link, FIFO, socket, device or empty file. */
struct cli_make {
    const char *what; /* for texts */
    enum inode_type type;
    uint32_t mode;
    uint64_t special;
    const char *link; /* of a symbolic link */
    uint64_t names;   /* that a directory is expected to get; 0: few */
    bool needs_width; /* those win over the parent's attribute */
    struct capstan_stat *stat_out;
};
cli_name_fn cli_make_name; /* ctx: struct cli_make */

/** Make a call that is filled for MKDIR, wide if it is to be (width.c). */
int cli_mkdir_call(struct capstan_session *session, const struct cli_make *make,
                   const struct inode *parent, uint64_t deadline_ns,
                   struct cli_call *call);

/* A name that goes. */
struct cli_remove {
    const char *what;
    bool is_dir;
};
cli_name_fn cli_remove_name;

/* Another name for an inode. */
struct cli_link {
    const char *what;
    uint64_t ino;
    struct capstan_stat *stat_out;
};
cli_name_fn cli_link_name;

/* The act is on the new name. */
struct cli_rename {
    const char *what;
    const char *from_path; /* or NULL: */
    struct cli_name from;
    unsigned flags;
    uint16_t source;      /* set by the act: the target of the old name, */
    uint8_t source_flags; /* and cli_source_flags() */
};
cli_name_fn cli_rename_name;

/** Record that a target has changed a name, for capstan_sync_names(). */
void cli_names_changed(struct capstan_session *session, uint16_t target);

/** What is wrong with arguments? @return 0 or a code; the text is set. */
int cli_check_link(struct capstan_session *session, const char *text);
int cli_check_node(struct capstan_session *session, enum capstan_type type);
int cli_check_rename(struct capstan_session *session, unsigned flags);

/** Prepare SETATTR, which alone changes a file of one column, but for its size. */
void cli_setattr_init(const struct capstan_session *session, uint64_t ino,
                      const struct capstan_change *change, struct cli_call *call);

/** Change attributes of an inode. `found' is set to what it is afterwards, but
 *  for its size. */
int cli_setattr(struct capstan_session *session, uint64_t ino,
                const struct capstan_change *change, uint64_t deadline_ns,
                const char *what, struct cli_found *found);

/** Mark the file's records of `capstan sync` with OWN_XATTR_TOUCHED, as far as
 *  that is allowed. */
void cli_touch_records(struct capstan_session *session, uint64_t ino);

/** capstan_inherit_xattrs(). @param is_touched  false: the bytes are the same. */
int cli_inherit_xattrs(struct capstan_session *session, uint64_t from_ino,
                       uint64_t to_ino, bool is_touched);

#endif
