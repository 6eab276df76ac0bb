/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The face: MPI's file functions on struct adio_file. This core sees mpi.h
 * alone. One of two shells brings calls to it: Open MPI's io component
 * (component/), or the profiling interface of any MPI (library/).
 *
 * A call goes back as an MPI error code made by face_code(); the shell calls
 * error handlers.
 *
 * Units    as MPI's: offsets in etypes of the view, counts in datatypes.
 * Threads  face_file.lock is held through every call on a file; so two threads
 *          may use one file, one at a time. face_process.lock guards what
 *          all files share. Taken in that order. file_request.c tells about
 *          the lock of pending calls.
 * Failure  an MPI error code whose class the standard names and whose string
 *          says file, operation and cause.
 */
#ifndef CAPSTAN_MPIIO_FACE_H
#define CAPSTAN_MPIIO_FACE_H

#include "adio/coll/coll.h"
#include "adio/common/adio.h"
#include "adio/common/flat.h"
#include "adio/common/hints.h"
#include "adio/common/view.h"
#include "adio/file/file.h"
#include "adio/gpu/gpu_stage.h"
#include "base/multifile.h"

#include <errno.h>
#include <mpi.h>
#include <pthread.h>

#define FACE_CODES_PER_CLASS 8 /* error texts of a class that live at a time */
#define FACE_BEHIND_BATCHES 4u
#define FACE_EXPORT [[gnu::visibility("default")]]

/* Causes that errno has no word for; error_class.c maps them. */
enum {
    FACE_AMODE = 3001,
    FACE_DATAREP,
    FACE_TYPE,
    FACE_READ_ONLY,
    FACE_ARG,
    FACE_COUNT,
    FACE_CONVERSION,
    FACE_BUFFER,
    FACE_FILE,
    FACE_ROUNDS, /* no failure: a rank wants gpu_stage_rounds() */
};

struct face_failure; /* file_failure.c */

/* What only a shell can do. `info` is the shell's form of an MPI_Info. */
struct face_shell {
    struct face_file *(*file)(MPI_File fh);

    /** Keep a derived type that the program may free, and let it go. hold()
     *  returns MPI_DATATYPE_NULL without memory. */
    MPI_Datatype (*hold)(MPI_Datatype type);
    void (*drop)(MPI_Datatype type);

    /** Make a request. @return its state for complete(), NULL without memory. */
    void *(*request)(MPI_File fh, MPI_Request *request_out);
    /** @param failure  NULL, or for face_failure_end() when the request is gone. */
    void (*complete)(void *state, uint64_t bytes, int code,
                     struct face_failure *failure);

    /** Something is under way: have face_progress() called. Often repeated. */
    void (*wake)(void);
    /** Let MPI and face_progress() move on once. */
    void (*idle)(void);

    /** Give each entry to hints_take(), unless hints is NULL. @return false:
     *  there is none. */
    bool (*take_info)(void *info, struct adio_hints *hints,
                      struct hint_warned *warned);

    /* These may be NULL. */
    int (*push_type)(struct flat *flat, MPI_Datatype type); /* a faster way */
    void (*changed)(MPI_File fh, bool is_collective); /* face_info_changed() */
    const char *(*host)(MPI_Comm comm, int rank);
    enum adio_ending (*ending)(void); /* NULL: ADIO_END_TOGETHER */
    /** NULL: the MPI has checked. The communicator returns its errors. */
    bool (*is_committed)(MPI_Datatype type, MPI_Comm comm);
};

/* What lives as long as the process. The shell sets the first three. */
struct face_process {
    const struct face_shell *shell;
    int verbose;
    char *posix_prefix; /* NULL or "": off; "*": any path */
    pthread_mutex_t lock;
    struct hint_warned warned;
    int type_keyval; /* of flattened types; these two under the lock */
    int meet_keyval; /* of communicators whose ranks all have Capstan */
};

extern struct face_process face_process;

/* Where an access begins. */
enum face_where {
    FACE_AT,
    FACE_POINTER,
    FACE_SHARED,  /* the shared pointer, alone */
    FACE_ORDERED, /* the shared pointer, all ranks in their order */
};

/* One read or write as MPI states it. */
struct face_rw {
    enum coll_verb verb;
    enum face_where where;
    MPI_Offset offset; /* FACE_AT: etypes of the view; else 0 */
    void *buf;         /* only read from when writing */
    MPI_Count count;
    MPI_Datatype type;
};

struct face_rep; /* datarep.h */

/* Memory between the program's and the file. */
struct face_stage {
    struct gpu_stage *gpu; /* NULL: the program's memory is the host's */
    uint8_t *memory; /* in the file's form; NULL: the representation is native */
    uint64_t bytes;
    const struct face_rep *rep;
    struct face_rw rw; /* its type is retained */
};

enum face_split_state {
    FACE_SPLIT_RUNNING,
    FACE_SPLIT_ALONE, /* other ranks need no more steps of this one */
    FACE_SPLIT_OVER,
};

/* A split collective that was begun: its end finds the result here. */
struct face_split {
    bool is_active;
    enum coll_verb verb;
    enum face_where where;
    enum face_split_state state; /* atomic; when it is over, the rest is set */
    uint64_t bytes;
    struct adio_error error;
};

/* The deferred writes of a file, under the lock of file_behind.c. */
struct face_behind {
    struct behind_batch *ring[FACE_BEHIND_BATCHES]; /* each NULL until needed */
    unsigned open;           /* the batch that takes the next write */
    bool has_grown;          /* since the thread's last tick */
    bool has_written;        /* a transfer has ended since the handle's last call */
    bool is_listed;          /* it has batches, or has lost one */
    struct adio_error error; /* the first; it stays */
    struct face_file *prev, *next;
};

struct face_file {
    struct adio_file *adio;
    pthread_mutex_t lock;
    struct flat *byte;     /* memory without holes is counted in these */
    struct run_list list;  /* of the current call; kept for its memory */
    MPI_Offset disp;       /* the view as the user gave it */
    MPI_Datatype etype;    /* retained */
    MPI_Datatype filetype; /* retained */
    const struct face_rep *rep; /* of the view; NULL: native */
    char datarep[MPI_MAX_DATAREP_STRING];
    struct face_stage stage;    /* of the current call */
    struct face_split split;
    struct face_behind behind;
    bool is_connected; /* for deferred writes */
    unsigned npending; /* nonblocking calls under way; atomic */
    bool is_told;      /* of a failure, since its last write; atomic */
    /* Under face_process.lock: */
    struct face_file *prev, *next;
    struct face_failure *failures; /* of requests that the program still has */
    struct adio_error dropped;     /* the first of a request that it has freed */
    struct face_shown {
        struct adio_hints hints;
        struct adio_explain explain;
        bool is_valid;
    } shown; /* what face_info_show() has put last */
};

static inline struct face_file *face_of(MPI_File fh)
{
    return face_process.shell->file(fh);
}

/** A collective has ended, or else hints have changed. Under the file's lock. */
static inline void face_info_changed(MPI_File fh, bool is_collective)
{
    if (face_process.shell->changed != NULL)
        face_process.shell->changed(fh, is_collective);
}

/* drivers.c */

/** Who serves a path, or NULL: nobody here. *rest_out is the path without our
 *  prefix. */
const struct adio_driver *face_driver(const char *path, const char **rest_out);

/* Why a path is ours. By a mount: each host may say otherwise. */
enum face_way { FACE_BY_MOUNT = 0, FACE_BY_SCHEME = 1, FACE_BY_PREFIX = 2 };
enum face_way face_way(const char *path);

/** Is a path ours to open? With `verbose` this says so. */
bool face_takes(const char *path);

/** face_driver() of the path that face_takes() has just taken in this thread. */
const struct adio_driver *face_driver_taken(const char *path,
                                            const char **rest_out);

/** face_driver() to delete a path: a symbolic link itself is what is served. */
const struct adio_driver *face_driver_to_delete(const char *path,
                                                const char **rest_out);

/* error_class.c */

/** Make an MPI error code of an error: class and text. 0 is MPI_SUCCESS. */
int face_code(const struct adio_error *error);

/** Fill an error whose sentence is the whole of it: a FACE_ code has no text.
 */
[[gnu::format(printf, 3, 4)]] void
face_refuse(struct adio_error *error, int code, const char *format, ...);

/** Copy the text of a code that face_code() made. @return false: it made none
 *  such. */
bool face_code_text(int code, char text[MPI_MAX_ERROR_STRING]);

/** Forget the codes that face_code() has made. */
void face_codes_forget(void);

/* flatten.c */

/** Flatten a datatype. The caller owns a reference. @return 0, -ENOMEM or
 *  -FACE_TYPE (a constructor that is not known here). */
int face_flatten(MPI_Datatype type, struct flat **flat_out);

/* file_behind.c; those with a file under its lock */

/** Hints have changed: turn capstan_write_behind off where it is not safe. */
void face_behind_check(struct face_file *face);

/** Send the deferred writes of all files, and defer none until the second call. */
void face_behind_hold(void);
void face_behind_resume(bool is_child);

/** Copy a blocking write of this rank alone, to send it later.
 *  @return false: the caller must write it. */
bool face_behind_take(struct face_file *face, const struct run_list *list);

/** Wait until the servers have the process's deferred writes to this file, through
 *  any handle. If one of this handle was ever lost, that becomes the error, unless
 *  it is set. @return error->code. */
int face_behind_drain(struct face_file *face, struct adio_error *error);

/** The same, but wait only if this access must come after a deferred write. */
int face_behind_order(struct face_file *face, enum coll_verb verb,
                      const struct run_list *list, struct adio_error *error);

/** Forget a drained file. */
void face_behind_close(struct face_file *face);

/* file_failure.c */

/** Keep the error of a request until the program has seen it. Without memory,
 *  this returns NULL, and the next sync or close reports the error in any case. */
struct face_failure *face_failure_create(struct face_file *face,
                                         const struct adio_error *error);

/** The request is gone. If no wait or test has reported its error, the next sync
 *  or close does. NULL is allowed. */
void face_failure_end(struct face_failure *failure, bool is_reported);

/** Take the first error of a freed request, or else that of a deferred write, after
 *  a drain; code 0 if there is none. Not under the file's lock. */
void face_failure_take(struct face_file *face, struct adio_error *error_out);

/** Note the code that the program gets for a write, a request or a sync. */
void face_failure_told(struct face_file *face, int code);

/** End the process with a failure: data are lost, and no call can return that. */
[[noreturn]] void face_fail_process(void);

/** Part the failures from a file that is being closed. */
void face_failures_detach(struct face_file *face);

/* file_fork.c */

/** List a file from its open to its close. */
void face_files_add(struct face_file *face);
void face_files_remove(struct face_file *face);

/** True if this process has a handle of the same file together with other ranks. */
bool face_is_shared(const struct face_file *face);

/* file_info.c */

/** Take the hints of an info: hints of ours, others are left alone; hints
 *  may be NULL. @return false: it is empty. */
bool face_take_info(struct adio_hints *hints, void *info);

/** Make rank 0's hints everybody's. Collective; under the file's lock. */
void face_share_info(MPI_File fh, void *info);
int face_set_info(MPI_File fh, void *info);

/** Put the hints in force and what the last collective did: all of it, or with
 *  shown.is_valid what has changed. Under the file's lock. */
typedef void face_put_fn(void *info, const char *key, const char *value);
void face_info_show(struct face_file *face, face_put_fn *put, void *info);

/* file_meet.c */

/** Wait until all ranks open the file. If some do so without Capstan, this names
 *  one of them and aborts the job. */
void face_meet(MPI_Comm comm, const char *path, enum face_way way);
void face_meet_progress(void);

/* file_open.c */

/** Open the path that face_takes() has just taken in this thread.
 *  @param face_out  NULL on any rank fails the open on all. */
int face_open(MPI_Comm comm, const char *path, int amode, void *info,
              struct face_file **face_out);
/** Frees the file, whatever it returns. @param has_mpi  false once MPI has ended. */
int face_close(struct face_file *face, bool has_mpi);
int face_sync(MPI_File fh);
int face_delete(const char *path);

/** True unless a close has nothing to lose, or the program knows that its last write
 *  or sync has failed. */
bool face_expects_data(const struct face_file *face);

/** MPI has ended: leave the clusters. If a file that the program left open has lost
 *  data, this ends the process. */
void face_fini(void);

/** MPI has ended, and may begin anew: forget its keys and error codes. */
void face_forget_handles(void);

/* file_view.c */
int face_set_view(MPI_File fh, MPI_Offset disp, MPI_Datatype etype,
                  MPI_Datatype filetype, const char *datarep, void *info);
int face_get_view(MPI_File fh, MPI_Offset *disp_out, MPI_Datatype *etype_out,
                  MPI_Datatype *filetype_out, char *datarep_out);
int face_get_type_extent(MPI_File fh, MPI_Datatype type, MPI_Aint *extent_out);
void face_view_fini(struct face_file *face);

/* file_misc.c */
int face_set_size(MPI_File fh, MPI_Offset size);
int face_preallocate(MPI_File fh, MPI_Offset size);
int face_get_size(MPI_File fh, MPI_Offset *size_out);
int face_get_amode(MPI_File fh, int *amode_out);
int face_seek(MPI_File fh, MPI_Offset offset, int whence);
int face_get_position(MPI_File fh, MPI_Offset *offset_out);
int face_get_byte_offset(MPI_File fh, MPI_Offset offset, MPI_Offset *disp_out);
int face_set_atomicity(MPI_File fh, int is_atomic);
int face_get_atomicity(MPI_File fh, int *is_atomic_out);

/* file_rw.c */

/** By this rank alone. status may be MPI_STATUS_IGNORE. */
int face_rw_alone(MPI_File fh, const struct face_rw *rw, MPI_Status *status);

/** By all ranks together. */
int face_rw_all(MPI_File fh, const struct face_rw *rw, MPI_Status *status);

/** The same on a drained file, with its result not yet in MPI's form. */
void face_rw_together(MPI_File fh, const struct face_rw *rw,
                      uint64_t *bytes_out, struct adio_error *error);
void face_set_status(MPI_Status *status, uint64_t bytes);

/** The steps around a transfer: runs of a call, and what it leaves behind.
 *  Under the file's lock. @param chunk_bytes  for memory on a GPU. */
int face_rw_prepare(struct face_file *face, const struct face_rw *rw,
                    uint64_t chunk_bytes, struct run_list *list,
                    struct face_stage *stage, struct adio_error *error);
void face_rw_move(struct adio_file *adio, enum coll_verb verb,
                  const struct run_list *list, uint64_t *bytes_out,
                  struct adio_error *error);
void face_rw_moved(struct face_file *face, const struct face_rw *rw,
                   const struct run_list *list, int code);

/* file_split.c */

/** By all ranks together, in two calls. */
int face_rw_begin(MPI_File fh, const struct face_rw *rw);
int face_rw_end(MPI_File fh, const struct face_rw *rw, MPI_Status *status);

/** Copy the bytes of a write, and point its runs at the copy, which the caller frees.
 *  @return NULL, with the runs unchanged, if they are too many. */
void *face_split_copy(struct run_list *list);

/* file_stage.c */

/** Bytes of an access in the file. */
int face_rw_bytes(const struct face_file *face, const struct face_rw *rw,
                  uint64_t *bytes_out, struct adio_error *error);

/** Make the stage of an access, and fill it for a write. */
int face_stage_fill(const struct face_file *face, const struct face_rw *rw,
                    uint64_t bytes, struct face_stage *stage,
                    struct adio_error *error);

/** The transfer is over: deliver a read, free the stage, and turn the bytes
 *  that were moved into those of memory. Does nothing without a stage. */
void face_stage_end(const struct face_file *face, struct face_stage *stage,
                    uint64_t *bytes_inout, struct adio_error *error);

/* file_shared.c */

/** Take this rank's part of the file at the shared pointer: where the access
 *  begins, in etypes. FACE_ORDERED: collective, also for a rank whose error is
 *  set, which takes nothing. */
void face_pointer_take(struct face_file *face, enum face_where where,
                       uint64_t bytes, int64_t *at_out,
                       struct adio_error *error);
int face_seek_shared(MPI_File fh, MPI_Offset offset, int whence);
int face_get_position_shared(MPI_File fh, MPI_Offset *offset_out);

/** Where a seek leads, in etypes. @param current  where the pointer is.
 *  @return error->code. */
int face_seek_to(struct adio_file *adio, MPI_Offset current, int whence,
                 MPI_Offset *offset_inout, struct adio_error *error);

/** Do all ranks give the same number? Collective. */
bool face_is_same(const struct adio_file *adio, long long number);

/** Refuse what MPI_MODE_SEQUENTIAL forbids. @return error->code. */
int face_check_sequential(const struct adio_file *adio, const char *what,
                          struct adio_error *error);

/** Take part in a nonblocking collective that this rank cannot start. */
void face_rw_all_fail(MPI_File fh, const struct face_rw *rw,
                      struct adio_error *error_inout);

/* file_request.c */

/** Without blocking, by this rank alone or by all ranks together. */
int face_rw_request(MPI_File fh, const struct face_rw *rw,
                    MPI_Request *request_out);
int face_rw_all_request(MPI_File fh, const struct face_rw *rw,
                        MPI_Request *request_out);

/** Start a collective whose result goes to the file's `split`.
 *  The buffer may be gone when the program's call returns.
 *  @return false if that call must therefore wait for the end. */
bool face_split_start(MPI_File fh, const struct face_rw *rw);

/** In a child of fork: forget the parent's calls. */
void face_disown_pending(void);

/** Wait until nothing is under way or deferred on a file. Not under its lock. */
void face_drain(struct face_file *face);

/** MPI has ended: wait for a file's transfers, and drop their requests. */
void face_forget_pending(struct face_file *face);

/** Move all that is under way on by a step. From any thread, and from within
 *  MPI. @return how many requests are complete by that; or 1 if it has waited
 *  in Open MPI's place. */
int face_progress(void);

/** Is anything under way? */
bool face_is_busy(void);

/** True if a call is under way that only face_progress() advances. */
bool face_needs_steps(void);

/** True if the background's thread may call MPI, and so steps collectives. */
bool face_thread_may_step(void);

/* multifile.c */
extern const struct multifile_ops face_multifile;

/** True if one of its reads is under way. */
bool face_multifile_is_busy(void);

#endif
