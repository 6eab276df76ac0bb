/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An open file, and what its home is told before it is written to.
 *
 * Units    bytes.
 * Threads  the session's owner.
 * Failure  as public.
 */
#ifndef CAPSTAN_CLIENT_OPEN_FILE_H
#define CAPSTAN_CLIENT_OPEN_FILE_H

#include "base/write_gap.h"
#include "client/cli.h"

struct capstan_file {
    struct capstan_session *session;
    struct capstan_file *prev, *next; /* of the session */
    uint16_t flags;                   /* enum capstan_open_flags */
    uint16_t nblocks;                 /* client/io/blocks.h */
    uint16_t nresident;               /* those that are BLOCK_RESIDENT */
    bool is_dirty;                    /* written and not yet synced */
    bool is_announced; /* it has set OWN_XATTR_WRITING */
    bool is_set_id; /* a write takes set-user-id and set-group-id away */
    enum keep_state : uint8_t {
        KEEP_NEVER,
        KEEP_YOUNG, /* opened since the last round of leases */
        KEEP_NAMED, /* each round names it */
    } keep[CLI_LEASE_KINDS];
    /* See client/io/first_write.h. */
    enum : uint8_t {
        FIRST_WRITE_NONE,
        FIRST_WRITE_DUE,  /* the file is new and unchanged */
        FIRST_WRITE_ONLY, /* one short write is all that it has had */
        FIRST_WRITE_MORE,
    } first_write;
    enum : uint8_t {
        APPEND_NONE,
        APPEND_UNTOUCHED, /* its writes are an append, of which nothing has landed */
        APPEND_TOUCHED, /* some of its bytes may be in the file */
    } append;
    uint32_t turn;   /* of the fetch that writes it, or 0 */
    unsigned active; /* requests under way */
    bool has_caller; /* else its requests count for the session's */
    struct capstan_caller caller;
    struct capstan_file_traffic traffic;
    _Atomic uint64_t gap;                 /* base/write_gap.h */
    const _Atomic uint64_t *lease_end_ns; /* capstan_file_write_under() */
    struct readahead *readahead;     /* NULL: nothing was read yet */
    struct coded_file *coded;        /* NULL: it was never read as a coded file */
    struct cli_source {              /* of an absent file: client/io/pull.h */
        uint64_t repository;         /* 0: ask its home */
        uint64_t until_ns;           /* then too */
        bool has_parts;
        uint64_t relayed; /* bytes that movers have brought for this handle */
    } source;
    struct inode inode; /* its layout only ever goes from stuffed to striped */
    struct capstan_unsynced *unsynced; /* behind this struct, or the program's;
                                          NULL: it is only read */
    char *path; /* as the caller said it; behind all this */
};

/** Start a request that reads or writes a file, for that file's caller. */
static inline void cli_io_start(struct capstan_file *file, struct rpc_call *call)
{
    file->traffic.requests++;
    call->lease_end_ns = file->lease_end_ns;
    call->is_synced = file == file->session->synced_write.file &&
                      call->opcode == PROTO_OP_write;
    cli_rpc_start_for(file->session, call,
                      file->has_caller ? &file->caller : &file->session->caller);
}

/** Can every target of this layout be reached? @return 0 or -ERR_CLUSTER (one
 *  is not in this client's cluster file). */
int cli_layout_known(const struct capstan_session *session,
                     const struct layout *layout);

/** Ask a file's home to let it use `count` columns; 0: all of them. */
void cli_columns_start(struct capstan_session *session, uint64_t ino,
                       unsigned count, uint64_t deadline_ns,
                       struct cli_call *call);

/** @return true: that call has ended, and after a success `layout` has the columns. */
bool cli_columns_step(const struct cli_call *call, struct layout *layout);

/** The file is about to be written otherwise than by bytes: its times. */
int cli_touch(struct capstan_session *session, uint64_t ino,
              uint64_t deadline_ns, const char *what, struct inode *inode_out);

/** As capstan_quota_check(). */
int cli_check_quota(struct capstan_session *session, uint64_t ino, const char *what);

/** This user is about to change a file that others may run as its owner: they
 *  may not any more. What fails is tried again at the next write. */
void cli_set_id_drop(struct capstan_file *file);

#endif
