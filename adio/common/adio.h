/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * ADIO: the file as the MPI-IO engine sees it, and the table that a storage
 * driver fills. After ROMIO's ADIO (Thakur, Gropp, Lusk, "An abstract-device
 * interface for implementing portable parallel-I/O interfaces", 1996), with
 * list I/O, not contiguous I/O, as the primitive.
 *
 * Layers: src/mpiio turns Open MPI's calls into calls on struct adio_file;
 * view.h and access.h turn (view, memory type, count) into runs; coll.h
 * carries runs out together with the other ranks, and the independent calls
 * give them to the driver as they are.
 *
 * Units    bytes everywhere; offsets in etypes exist above access.h only.
 * Threads  a file belongs to one thread at a time; the face serialises.
 * Failure  0 or a negative code; the text is in struct adio_error.
 */
#ifndef CAPSTAN_ADIO_H
#define CAPSTAN_ADIO_H

#include "base/multifile.h"
#include "base/run.h"

#include <mpi.h>
#include <stddef.h>
#include <stdint.h>

#define ADIO_ERROR_TEXT_MAX 512

struct adio_file;
struct adio_gather;
struct adio_io;

/* Why something failed: travels between ranks as it is. */
struct adio_error {
    int32_t code; /* 0, or a negative errno */
    char text[ADIO_ERROR_TEXT_MAX];
};

/** Fill an error: "<path>: <what>: <cause of code>". @return code. */
[[gnu::format(printf, 3, 4)]] int
adio_error_set(struct adio_error *error, int code, const char *format, ...);

enum adio_open_flags {
    ADIO_READ = 1,
    ADIO_WRITE = 2,
    ADIO_CREATE = 4,
    ADIO_EXCL = 8,
    ADIO_UNSEAL = 16, /* replace a sealed file by a copy first */
};

enum adio_feature {
    ADIO_FEATURE_SHARED_POINTER = 1, /* pointer_step is the driver's own */
    ADIO_FEATURE_FLUSH_ALL = 2, /* one rank's flush is for what any wrote */
};

/* Where bytes lie: for file realms. stripe_size 0: no preference. */
struct adio_layout {
    uint32_t stripe_size;
    uint32_t width; /* stripe s is on device s % width */
    uint32_t cheap_piece; /* a piece of so many bytes costs little more than its
                             copy (a local page cache); 0: calls are dear */
    uint32_t large_piece; /* from here on a piece is moved by its rank, whatever
                             lies beside it; 0: the engine's default */
    uint32_t listed_piece; /* reading a list of such pieces costs no more than
                              having others read them; 0: unknown */
    uint32_t remote_piece; /* the same, if the others are on other nodes */
};

/* What a flush by one rank has to know of what the others wrote: a driver's
 * words, which are or'ed together over all ranks. */
#define ADIO_WRITTEN_WORDS 64
struct adio_written {
    uint64_t word[ADIO_WRITTEN_WORDS];
};

/* Which way the bytes of an access go. */
enum coll_verb { COLL_READ, COLL_WRITE };

/* A file that rank 0 has opened, in its driver's words. */
struct adio_handle {
    uint64_t word[68];
};

/* What the engine wants of a new file; 0: the driver's default. */
struct adio_create {
    uint32_t mode;            /* permission bits, less the umask; 0: 0666 */
    uint32_t striping_unit;   /* hint */
    uint32_t striping_factor; /* hint */
    const struct adio_handle *handle; /* if set, it stands for the name */
    bool is_lazy; /* with a handle: reach storage only to use the file */
};

/* A lock, held or wanted. The caller's; handle is the driver's. */
struct adio_lock {
    uint64_t offset;
    uint64_t length; /* at least 1 */
    bool is_shared;
    void *handle;
};

/* Where a path leads: the same on all ranks that open it together. */
struct adio_place {
    uint64_t digest;
    char text[96]; /* "cluster 7d3c1a55 with targets 1-4" */
};

/* A file that one process has open for reading: adio/file/multifile.h. */
struct multifile_file {
    const struct adio_driver *driver;
    void *driver_data; /* as in struct adio_file; NULL: not open */
    char path[];
};

/* What a file's reads and writes have cost. */
struct adio_traffic {
    uint64_t requests;
    uint64_t bytes; /* from or to storage */
};

/** A submitted transfer has ended. Runs in any thread, and calls no MPI. */
typedef void adio_ended_fn(void *ctx);

/**
 * A storage driver. A call that fails always fills its adio_error. Slots that
 * name a feature are called only if the driver has it.
 *
 * Calls are local to the calling rank; opening collectively (create on one
 * rank, then open on all) is adio_open()'s work.
 */
struct adio_driver {
    const char *name;
    unsigned features; /* enum adio_feature */

    /** Get ready to open: all ranks at once, before one creates.
     *  @param place_out  set where the path lies in a cluster. */
    int (*prepare)(const char *path, struct adio_place *place_out,
                   struct adio_error *error);
    /** Open path (prefix already removed); sets file->driver_data. */
    int (*open)(struct adio_file *file, const char *path, unsigned flags,
                const struct adio_create *create, struct adio_error *error);
    /** May be NULL. This rank writes no more, and no rank has closed the file yet. */
    void (*end_writes)(struct adio_file *file);
    int (*close)(struct adio_file *file, struct adio_error *error);
    /** Remove a path. No file is needed. */
    int (*delete)(const char *path, struct adio_error *error);
    /** Return the inode that the file's path leads to now; 0 if there is none. */
    uint64_t (*resolve)(struct adio_file *file);
    int (*get_size)(struct adio_file *file, uint64_t *size_out,
                    struct adio_error *error);
    int (*resize)(struct adio_file *file, uint64_t size,
                  struct adio_error *error);
    /** Make the file at least so long, with storage for its first `size` bytes;
     *  what was written stays. */
    int (*allocate)(struct adio_file *file, uint64_t size,
                    struct adio_error *error);
    int (*flush)(struct adio_file *file, struct adio_error *error);
    /** Drop what this host has cached of the file; NULL: it is never stale. */
    void (*refresh)(struct adio_file *file);
    /** FLUSH_ALL: hand over what rank 0 has to know of this rank's writes when
     *  it flushes; this rank forgets it. written_out is all 0. */
    void (*written)(struct adio_file *file, struct adio_written *written_out);
    /** FLUSH_ALL, on rank 0: know of what all ranks handed over. */
    void (*written_by)(struct adio_file *file,
                       const struct adio_written *written);
    void (*layout)(struct adio_file *file, struct adio_layout *layout_out);

    /**
     * Start to read or write runs; run.mem is an address. The runs and the
     * memory are borrowed until test() says done. A read beyond the end of the
     * file is short: bytes counts those below the end, wherever in the list.
     */
    int (*ireadlist)(struct adio_file *file, const struct run *runs,
                     size_t nruns, struct adio_io **io_out,
                     struct adio_error *error);
    int (*iwritelist)(struct adio_file *file, const struct run *runs,
                      size_t nruns, struct adio_io **io_out,
                      struct adio_error *error);
    /**
     * Move on; when *done_out is true the io is over and freed, *io_p is NULL,
     * *bytes_out is what was really moved, and the return value is its end.
     */
    int (*test)(struct adio_file *file, struct adio_io **io_p, bool *done_out,
                uint64_t *bytes_out, struct adio_error *error);
    /** These runs will be read soon, whatever their memory: advice, to have them
     *  in memory by then. Only for drivers without igather. */
    void (*advise)(struct adio_file *file, const struct run *runs,
                   size_t nruns);
    /** Wait a little for something to move on. */
    void (*idle)(struct adio_file *file);
    /** The same for a caller that needs nothing else for `most_us`. */
    void (*sleep)(struct adio_file *file, uint32_t most_us);

    /** Wait for a lock on a byte range, and give it back.
     *  unlock is -ESTALE when the lock was lost meanwhile. */
    int (*lock)(struct adio_file *file, struct adio_lock *lock,
                struct adio_error *error);
    int (*unlock)(struct adio_file *file, struct adio_lock *lock,
                  struct adio_error *error);
    /**
     * Shared pointer (pointer.h): add to it, or set it when is_set, once.
     * Without SHARED_POINTER this is pointer_window_step().
     */
    int (*pointer_step)(struct adio_file *file, bool is_set, int64_t value,
                        int64_t *before_out, struct adio_error *error);
    /** SHARED_POINTER: nobody needs it any more; called by rank 0 alone. */
    void (*pointer_drop)(struct adio_file *file);

    /*
     * The rest, for the background and for many files at once, stays NULL in
     * drivers that would gain nothing.
     */

    /** Tell this rank's traffic since the open. */
    void (*traffic)(struct adio_file *file, struct adio_traffic *traffic_out);
    /** Get ready to reach a path's storage. The open reports what fails. */
    void (*connect)(const char *path);
    /** Describe an open file for other ranks. Goes with connect. */
    void (*share)(struct adio_file *file, struct adio_handle *handle_out);
    /** As ireadlist or iwritelist, but the transfer runs to its end in the
     *  background. *io_out is set before `ended`, which may be NULL, is called. */
    int (*submit)(struct adio_file *file, enum coll_verb verb,
                  const struct run *runs, size_t nruns, adio_ended_fn *ended,
                  void *ctx, struct adio_io **io_out, struct adio_error *error);
    /** Wait until the file's submitted transfers have ended. */
    void (*drain)(struct adio_file *file);
    /** True in a child of fork, for a file that its parent has opened. */
    bool (*is_inherited)(struct adio_file *file);
    /** Open files for reading, all or none; sets their driver_data. */
    int (*open_many)(struct multifile_file *const *files, size_t count,
                     size_t *failed_out, struct adio_error *error);
    /** The number of whatever will send a piece's first byte. */
    uint16_t (*source_of)(const struct multifile_piece *piece);
    /** Start to read the pieces that can go in one operation, and mark them in
     *  is_taken. The list is borrowed until test_gather() has ended it. */
    int (*igather)(struct multifile_piece *pieces, size_t count, bool *is_taken,
                   struct adio_gather **gather_out, struct adio_error *error);
    /** Move on; when it is over, *gather_p is NULL, and the error set if any. */
    void (*test_gather)(struct adio_gather **gather_p, struct adio_error *error);
    /** Move all submitted transfers and gathers on, unless another thread is at it. */
    void (*progress)(void);
    /** Have a file fetched if it is absent; does not wait for that. */
    void (*prefetch)(const char *path);
    /** List a directory with the sizes of its files. */
    multifile_scan_fn *scan;
    /** End what the process shares between files; none is open any more. */
    void (*finalize)(void);
};

/** Start a transfer: in the background, unless the file's caller blocks. */
int adio_start(struct adio_file *file, enum coll_verb verb,
               const struct run *runs, size_t nruns, struct adio_io **io_out,
               struct adio_error *error);

/** Start a transfer, and wait for its end. */
int adio_move(struct adio_file *file, enum coll_verb verb,
              const struct run *runs, size_t nruns, uint64_t *bytes_out,
              struct adio_error *error);

/** The drivers. */
const struct adio_driver *ad_capstan(void);
/** For an ordinary path: NULL if it does not lie on a Capstan mount nor below the
 *  preload library's prefix. @param is_name  to delete it: if it is a symbolic
 *  link, that counts and not where it leads. */
const struct adio_driver *ad_capstan_mounted(const char *path, bool is_name);
/** For a directory that a job's view shows, else NULL. The driver opens many files at once
 *  by paths below `real_out`, of PATH_MAX bytes, unless a link leaves the cluster. */
const struct adio_driver *ad_capstan_viewed(const char *directory,
                                            char *real_out);
const struct adio_driver *ad_posix(void);

/** True unless CAPSTAN_BACKGROUND has turned the background's thread off. */
bool adio_has_background(void);

/** Work for that thread. @return after how many microseconds it must run again;
 *  0 if it need not. */
typedef uint32_t adio_step_fn(void);

/** Have that thread run a function from now on; there is room for two. */
void adio_step_in_background(adio_step_fn *step);

/* Hints: what is in force; hints.h parses and prints them. */
enum adio_toggle { ADIO_AUTOMATIC, ADIO_ENABLE, ADIO_DISABLE };
enum adio_strategy {
    ADIO_STRATEGY_AUTOMATIC,
    ADIO_STRATEGY_SHARE,
    ADIO_STRATEGY_DIRECT,
    ADIO_STRATEGY_TWO_PHASE,
    ADIO_STRATEGY_INDEPENDENT, /* collective buffering switched off */
};

enum adio_behind {
    ADIO_BEHIND_NEVER,
    ADIO_BEHIND_UNSHARED,   /* on files of one rank */
    ADIO_BEHIND_UNTIL_SYNC, /* the program syncs before others need its writes */
};

/* How the ranks end a nonblocking collective: adio/coll/alone.h. */
enum adio_ending {
    ADIO_END_TOGETHER,       /* a rank is stepped in whichever call it blocks */
    ADIO_END_ALONE_IF_APART, /* only waits and tests step it */
    ADIO_END_ALONE,          /* the same, and ranks never exchange bytes */
};

struct adio_hints {
    uint32_t cb_nodes;       /* aggregators wanted; 0: choose */
    uint32_t cb_buffer_size; /* bytes of one round's buffer */
    char cb_config_list[256];
    enum adio_toggle cb_read;  /* romio_cb_read */
    enum adio_toggle cb_write; /* romio_cb_write */
    enum adio_toggle ds_read;  /* romio_ds_read: data sieving */
    bool no_indep_rw;
    uint32_t striping_unit;
    uint32_t striping_factor;
    enum adio_strategy strategy; /* capstan_strategy */
    bool is_reporting; /* capstan_report: print a summary at close */
    bool is_unsealing; /* capstan_unseal */
    bool is_committing; /* capstan_commit */
    enum adio_behind write_behind; /* capstan_write_behind */
    bool is_traced;             /* CAPSTAN_TRACE */
    enum adio_ending ending;    /* what rank 0's MPI allows */
    bool has_gpu;               /* rank 0 had loaded a GPU's library at the open */
};

/* What the last collective did and why: printed by MPI_File_get_info. */
struct adio_explain {
    enum adio_strategy strategy;
    char why[128]; /* e.g. "all ranks read the same range" */
    uint32_t aggregators;
    uint32_t rounds;
    uint32_t takeovers;       /* realms of others that this rank moved */
    uint64_t bytes_storage;   /* this rank moved to or from storage */
    uint64_t bytes_delivered; /* this rank wanted and got */
    uint64_t bytes_exchanged; /* this rank sent to other ranks */
    uint64_t bytes_between_nodes; /* of them, of a read, to other nodes */
    uint64_t messages;        /* this rank sent to other ranks */
    uint64_t memory;          /* this rank allocated for it, at most */
    uint64_t plans_reused;    /* 1: what was agreed on the last time served */
    uint64_t collectives;     /* so far on this file, totals in the *_total */
    uint64_t plans_reused_total;
    uint64_t bytes_storage_total;
    uint64_t bytes_delivered_total;
};

#define ADIO_SAMPLED_READS 32

/* A rank's independent calls, counted only for the report: independent.h. */
struct adio_independent {
    uint64_t calls[2], bytes[2];    /* by enum coll_verb */
    struct adio_traffic collective; /* the file's traffic that is not theirs */
    uint64_t sampled[ADIO_SAMPLED_READS];
};

struct adio_view; /* view.h */

/* The shared file pointer of one collective open: pointer.h. */
struct adio_pointer {
    uint64_t handle;     /* random, the same on all ranks */
    uint64_t generation; /* views set so far: each begins with a new pointer */
    int64_t start;       /* where this generation's pointer begins */
    uint64_t opened_ns;
    bool is_used; /* by this rank, or by any as of the last adio_sync() */
    bool has_window;
    MPI_Win window;   /* drivers without a pointer of their own: rank 0's memory, */
    int64_t *places;  /* or, without a window, memory that all ranks share */
    int64_t alone[2]; /* of one rank */
};

/* What steps the access that a file is working on. */
enum adio_caller {
    ADIO_BLOCKING,   /* the program, which waits for it */
    ADIO_UNATTENDED, /* the program's tests, which may come late */
    ADIO_THREADED,   /* those, and the background's thread */
};

struct adio_file {
    const struct adio_driver *driver;
    void *driver_data;
    uint64_t inode; /* in its cluster or file system */
    char *path;    /* as given to the driver */
    char *display; /* as the user said it: for messages */
    MPI_Comm comm; /* our own duplicate */
    int rank;
    int size;
    int amode; /* MPI_MODE_* */
    struct adio_hints hints;
    struct adio_view *view;
    uint64_t position; /* individual pointer, in etypes of the view */
    struct adio_pointer pointer;
    enum adio_caller caller;
    bool is_atomic;
    bool is_open;  /* the driver has it */
    uint64_t pipe; /* which pipe it is, as rank 0's driver says; 0: it can seek */
    bool is_dirty; /* this rank wrote since an adio_sync() went well */
    struct adio_explain explain;
    struct adio_independent independent;
    void *coll; /* adio/coll/file.c: what it keeps between operations */
    struct comms_slot *slot; /* adio/file/comms.h; NULL: comm and coll go */
};

/** Agree on an error: the lowest failing rank's code and text on every rank.
 *  Collective. @return that code, or 0 when nobody failed. */
int adio_agree(MPI_Comm comm, struct adio_error *error_inout);

#endif
