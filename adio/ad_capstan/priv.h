/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Internals of the driver for "capstan:" paths. Its operations are those of
 * struct adio_driver. "Locked" means that the caller holds the driver's lock.
 *
 * Units    bytes.
 * Threads  any; the library is called between adc_enter() and adc_leave().
 * Failure  the library's code, with its text in the adio error.
 */
#ifndef ADIO_AD_CAPSTAN_PRIV_H
#define ADIO_AD_CAPSTAN_PRIV_H

#include "adio/common/adio.h"

#include <capstan/background.h>
#include <capstan/cluster.h>
#include <capstan/file.h>
#include <capstan/inode.h>
#include <capstan/place.h>

#define ADC_SLEEP_US                                                           \
    10000               /* a timer beyond the kernel's next tick costs less */
#define ADC_IDLE_US 100 /* longest wait between two tests of a request */

/* The contents of a struct adio_handle. */
struct adc_handle {
    struct capstan_handle file;
    uint64_t name; /* as in struct adc_opened */
    uint64_t inode;
    uint32_t stripe_size, width;
};

/* A file that this rank opens when it first needs it. */
struct adc_deferred {
    struct adc_handle handle;
    struct capstan_place place;
};

/* Whether this open must remove the file's mark of a rewrite; see rewrite.c. */
enum adc_rewrite {
    ADC_REWRITE_NONE,
    ADC_REWRITE_POSSIBLE,  /* it may write, and has not looked for a mark */
    ADC_REWRITE_BEGUN,     /* it has set the mark */
    ADC_REWRITE_TAKEN_OVER /* it has found the file empty and marked */
};

/* An open file of this driver; driver_data points to it. */
struct adc_opened {
    struct capstan_file *file;
    struct capstan_session *session;
    struct adc_deferred *deferred; /* atomic; if set, the last two are NULL */
    uint64_t name;                 /* a hash of the user and the path */
    char *mount_path; /* of a file that is written past a mount; else NULL */
    char
        *commit_path; /* in the cluster, for the hint capstan_commit; or NULL */
    unsigned nsubmitted; /* transfers that have not ended; atomic */
    unsigned forks;      /* adc_forks() when it was opened */
    bool is_save;        /* a further thread has opened it for writing */
    enum adc_rewrite rewrite;
};

static inline struct capstan_file *adc_file(struct adio_file *file)
{
    return ((struct adc_opened *)file->driver_data)->file;
}

static inline struct capstan_session *adc_session(struct adio_file *file)
{
    return ((struct adc_opened *)file->driver_data)->session;
}

static inline bool adc_is_deferred(struct adio_file *file)
{
    return __atomic_load_n(&((struct adc_opened *)file->driver_data)->deferred,
                           __ATOMIC_ACQUIRE) != NULL;
}

/* --- sessions.c --- */

void adc_enter(void);
void adc_leave(void);
/** True if a thread waits in adc_enter(). */
bool adc_is_wanted(void);
/** True if no second thread has needed the sessions, the background's included. */
bool adc_is_alone(void);
/** As adc_background(), for a call that may start its thread. */
struct capstan_background *adc_background_thread(void);
/** Sync a file; locked. Other threads can read meanwhile. */
int adc_sync(struct adio_file *file);
void adc_finalize(void);
void adc_progress(void);

/** Count the forks between the first process that used the driver and this one. */
unsigned adc_forks(void);
bool adc_is_inherited(struct adio_file *file);

/** As adc_enter(), to use a file. It opens a deferred file, and in a child of fork
 *  its parent's file again, to read it.
 *  @return 0, or a code with the error set and the lock released. */
int adc_enter_file(struct adio_file *file, enum coll_verb verb,
                   struct adio_error *error);

/** Return the background of the sessions, which is made on first use. */
struct capstan_background *adc_background(void);

/** Tell which cluster a file names, without opening a session for it; locked. */
int adc_identify(const char *path, const char *cluster_file,
                 struct capstan_cluster *cluster_out, struct adio_error *error);

/** Get this process's session with a cluster, opened on first use; locked. */
int adc_session_need(const char *path, const char *cluster_file,
                     struct capstan_session **session_out,
                     struct adio_error *error);

/** Return the second session with the cluster of `first`, or `first`; locked. */
struct capstan_session *adc_session_for_saves(struct capstan_session *first,
                                              const char *cluster_file);

/**
 * Turn a failure of the library into an adio error; locked.
 * @param session  NULL if it could not be opened.
 * @return code.
 */
int adc_fail_in(const struct capstan_session *session, const char *path,
                int code, struct adio_error *error);
int adc_fail_with(const char *text, const char *path, int code,
                  struct adio_error *error);
int adc_fail(struct adio_file *file, int code, struct adio_error *error);

/** Release the lock, after adc_fail() if code is a failure. @return code. */
int adc_leave_with(struct adio_file *file, int code, struct adio_error *error);

/* --- lists.c --- */

int adc_ireadlist(struct adio_file *file, const struct run *runs, size_t nruns,
                  struct adio_io **io_out, struct adio_error *error);
int adc_iwritelist(struct adio_file *file, const struct run *runs, size_t nruns,
                   struct adio_io **io_out, struct adio_error *error);
int adc_submit(struct adio_file *file, enum coll_verb verb,
               const struct run *runs, size_t nruns, adio_ended_fn *ended,
               void *ctx, struct adio_io **io_out, struct adio_error *error);
void adc_drain(struct adio_file *file);
int adc_test(struct adio_file *file, struct adio_io **io_p, bool *done_out,
             uint64_t *bytes_out, struct adio_error *error);
void adc_idle(struct adio_file *file);
void adc_sleep(struct adio_file *file, uint32_t most_us);

/* --- locks.c --- */

int adc_lock(struct adio_file *file, struct adio_lock *lock,
             struct adio_error *error);
int adc_unlock(struct adio_file *file, struct adio_lock *lock,
               struct adio_error *error);
int adc_pointer_step(struct adio_file *file, bool is_set, int64_t value,
                     int64_t *before_out, struct adio_error *error);

/**
 * Drop the counter of the shared file pointer. If that fails now, the counter
 * expires after a long idle time.
 */
void adc_pointer_drop(struct adio_file *file);

/* --- rewrite.c; all locked --- */

/** Mark a file that is about to be emptied. @return 0 or -ETIMEDOUT. */
int adc_rewrite_begin(struct adio_file *file);
void adc_rewrite_found_empty(struct adio_file *file);
void adc_rewrite_note_gap(struct adio_file *file);
void adc_rewrite_end(struct adio_file *file);

/* --- many_files.c --- */

int adc_open_many(const char *cluster_file, struct multifile_file *const *files,
                  size_t count, size_t *failed_out, struct adio_error *error);

multifile_scan_fn adc_scan;

/** Start one gather for the pieces that are in the cluster of the first. */
int adc_igather(struct multifile_piece *pieces, size_t count, bool *is_taken,
                struct adio_gather **gather_out, struct adio_error *error);
uint16_t adc_source_of(const struct multifile_piece *piece);
void adc_test_gather(struct adio_gather **gather_p, struct adio_error *error);

#endif
