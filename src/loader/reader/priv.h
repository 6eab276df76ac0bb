/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The inside of a loader. The order of reads is in loader/plan.
 *
 *   open.c    options and index, agreed upon by all ranks
 *   load.c    the index, once a node
 *   pump.c    moves batches through their states, by a thread or the caller
 *   slot.c    the batches that are read at once: their wants, memory and check
 *   read.c    the reads of a batch; those of all ranks together
 *   independent.c  those of one rank, with its files in file_cache.c
 *   broadcast.c    one rank of a group reads, and sends to the others
 *   source.c  finds who reads rows that are no plain bytes
 *   files.c   files that are open for one batch
 *   loader.c  what the caller sees
 *   launch.c  how the process was started
 *
 * A *slot* holds the batches of one or more steps in a row, which are read at once
 * and agreed upon at once: small batches share a request and a reduction. The
 * files here say "batch" for what a slot holds.
 *
 * Every rank goes through the same sequence of collectives:
 *
 *     gate 0, start 0, gate 1, start 1, ...      on gate_comm, and on files
 *     agree 0, agree 1, ...                      on agree_comm
 *
 * A gate is a nonblocking reduction: it is over when all ranks have room for
 * that batch, and says how many steps it has; none if anybody wants to stop. So
 * the blocking calls of a start (open a file, set a view) find everybody there,
 * and after a stop no rank ever waits in one alone. Agreement makes one rank's
 * failure everybody's, from the step on that it concerns.
 *
 * Units    bytes, seconds.
 * Threads  `lock` guards what is marked so; all else belongs to the pump, which
 *          is the loader's thread, or the caller.
 * Failure  struct note: the first one stays.
 */
#ifndef CAPSTAN_LOADER_PRIV_H
#define CAPSTAN_LOADER_PRIV_H

#include "loader/reader/file_cache.h"
#include "loader/format/index.h"
#include "loader/plan/prefetch.h"
#include "loader/reader/source.h"
#include "loader/format/span.h"

#include "loader/public.h"

#include <mpi.h>
#include <pthread.h>

#define NOTE_SIZE 1024
#define DEPTH_MAX 64u
#define SAMPLE_ALIGN 64u
#define SLOT_BYTES (8u << 20) /* of a rank: further steps join a slot up to here */

/* What failed first. */
struct note {
    int code; /* 0 or negative */
    bool is_timeout; /* to try again would take as long */
    char text[NOTE_SIZE];
};

/** Note a failure unless there is one. @return the code that is noted. */
[[gnu::format(printf, 3, 4)]] int note_set(struct note *note, int code,
                                           const char *format, ...);

/** Note what MPI returned, as -EIO, -ENOENT or -ENOMEM, if it is an error. */
int note_mpi(struct note *note, int rc, const char *what, const char *object);

/** The same for a file that was to be opened; also says if nothing could be. */
int note_opened(struct note *note, int rc, const char *path);

/** Give all ranks the failure of one, if there is any. Collective. */
int note_agree(struct note *note, MPI_Comm comm);

/** The same, when the code and rank of the worst are known already. */
int note_spread(struct note *note, MPI_Comm comm, int worst, int rank);

/** The table of libcapstan_mpi, or NULL: that does not serve this process. */
const struct multifile_ops *launch_library(void);

/* A file that is open, on all ranks or on this one. */
struct open_file {
    MPI_File handle;
    struct source_file *source; /* instead of the handle, where there is one */
    struct multifile_file *multifile; /* or this: file_cache.h */
    uint32_t file;              /* in the index */
    uint64_t used;              /* by which start last */
};

struct open_files {
    const struct source *through; /* NULL: MPI */
    MPI_Comm comm;                /* that they are opened on */
    MPI_Info info;
    struct open_file *list;
    uint32_t count;
    size_t room;
};

enum slot_state {
    SLOT_FREE,
    SLOT_GATED,   /* waits for the others' room */
    SLOT_READING, /* requests are under way */
    SLOT_TO_BROADCAST, /* waits for its turn in the group */
    SLOT_BROADCASTING,
    SLOT_READ,    /* waits for its turn to agree */
    SLOT_AGREEING,
    SLOT_TELLING, /* why it failed, if it did */
    SLOT_READY    /* the caller's, from here until it is released */
};

/* The collective reads that are under way for a batch. */
struct reads {
    MPI_Request *requests;
    MPI_Status *statuses;
    struct read *list;
    int count;
    struct spans copies; /* in memory, when all has come */
};

/* What a rank reads of a batch by itself. */
struct independent {
    struct multifile_piece *pieces; /* in the order of the files */
    uint32_t *files;                /* of each piece */
    uint32_t *samples;              /* likewise: which of the slot's `order` */
    size_t count, room;
    size_t first, past; /* those under way; their files are held */
    struct multifile_read *read;
    MPI_Request *requests; /* instead, with another MPI-IO */
    MPI_Status *statuses;
    int nrequests;
    struct spans spans; /* of one sample */
};

/* The ranks of this one's group, where they read in turn. */
struct broadcast {
    bool is_on;
    MPI_Comm comm;
    uint64_t next; /* the batch whose turn it is */
    size_t sent;   /* bytes of it */
    int good;      /* steps of it that all ranks of the group can have */
};

struct pair {
    int code; /* negated; pump.c adds the steps that it costs */
    int rank;
};

/* One step of a slot. */
struct slot_step {
    uint64_t first, count; /* of the slot's samples */
    uint64_t bytes;        /* of those, each once */
};

/* What is known of a sample in a slot's memory. */
struct slot_use {
    uint32_t first_step, last_step; /* of the slot, that have it */
    bool has_matched;               /* the read has compared it with its sum */
};

/* The batches of some steps of one epoch, as this rank sees them. */
struct slot {
    enum slot_state state;
    uint64_t epoch, step; /* of the first */
    struct slot_step *steps;
    int nsteps;
    int good;  /* so many of them have been read without a failure */
    int until; /* those from `good` up to here are being read */
    struct capstan_sample *samples; /* in the order of the plan */
    uint32_t *which; /* of `order` each of them is */
    uint64_t *order; /* their numbers, ascending, each once: nunique of them */
    size_t *at;      /* where those lie in memory */
    struct slot_use *uses; /* of those */
    uint64_t nunique;
    unsigned char *memory;
    size_t memory_size;
    bool is_kept;   /* the caller has taken the samples' memory, and left other */
    size_t size;    /* of memory, in use */
    uint64_t need;  /* memory, on the rank that gets most; if is_tight */
    struct open_files files; /* of all ranks, */
    struct open_files alone; /* and a source's of this one */
    struct reads reads;
    struct independent independent;
    MPI_Request shared; /* of the gate, the broadcast, the agreement */
    int offer;          /* steps that this rank has room for; 0: it stops */
    struct pair own, worst; /* of the agreement */
    struct note note;
};

/* A place of a step. */
struct touch {
    uint32_t file;
    uint32_t rank; /* the first of the group that gets it */
};

/* Memory that the ranks of a node share, or a rank's own. */
struct block {
    void *data;
    size_t size;
    bool is_mapped;
    int file; /* until all have mapped it; -1: none */
};

struct capstan_loader {
    struct capstan_loader_options options;
    char *dataset;
    struct index index;
    struct block block; /* in which it lies */
    uint32_t longest;   /* length of the longest sample */
    struct plan plan;
    uint32_t *weights;
    bool has_plan;
    bool is_auto;    /* progress was left to us */
    bool has_files_max; /* the caller gave one */
    bool is_foreign; /* files are read by Open MPI's own implementation */
    bool has_single; /* no rank gets more than one sample a step: no views */
    const struct source *source; /* who reads; NULL: MPI */
    int rank, ranks;
    MPI_Comm comm, gate_comm, agree_comm;

    /* The pump's. Batches are counted from 0; batch n is in slot n % nslots. */
    struct slot *slots;
    uint32_t nslots;
    uint64_t gated, started, agreed;
    uint64_t epoch, step;  /* of the next batch to be gated */
    uint32_t steps_max;    /* of a slot; the same on all ranks */
    uint32_t steps_last;   /* of the slot that was started last */
    uint64_t slot_bytes;   /* most memory of a slot that has several steps */
    bool is_tolerating;    /* is_unchecked, and a sample has differed */
    bool is_stopped;       /* no batch will be started any more */
    struct touch *touches; /* of the current start, as many as places */
    uint32_t *files;       /* those that ranks read together, ascending */
    size_t memory_used;
    bool is_tight;         /* depth + 1 batches may be more than memory_max */
    uint64_t memory_least; /* memory_max of the rank that has least */
    uint64_t next_need;    /* slot.need of the next batch to be gated; 0: not
                              known yet */
    uint64_t kept; /* batches before it were released when the last was gated */
    struct prefetch prefetch;
    struct file_cache cache;
    struct broadcast broadcast;
    uint64_t reads, opens; /* atomic: the caller asks for them */

    /* Under lock: between the caller and the pump. */
    pthread_mutex_t lock;
    pthread_cond_t changed;
    uint64_t ready;    /* batches that have been agreed upon */
    uint64_t released; /* that the caller gave back */
    bool is_closing;
    bool is_over;     /* ready is final */
    bool is_finished; /* nothing is under way any more */
    struct note note; /* why it is over, if it failed */

    /* The caller's. */
    uint64_t taken;
    int given; /* steps of the batch that was taken last */
    pthread_t thread;
    bool has_thread;
    bool is_pumping;
    struct capstan_loader_stats stats;
};

/** Begin and end the pump: a thread, or nothing. pump_stop() is collective and
 *  returns when nothing is under way. @return 0 or -ENOMEM. */
int pump_start(struct capstan_loader *loader);
void pump_stop(struct capstan_loader *loader);

/** Move reads on that are under way, if there is no thread for it. */
void pump_progress(struct capstan_loader *loader);

/** As MPI_Testall, but it never yields: the pump does the waiting. */
int pump_test(int count, MPI_Request *requests, int *is_done_out,
              MPI_Status *statuses_out);

/** Wait until batch number n is ready. @return 0, -ENODATA or the failure. */
int pump_wait(struct capstan_loader *loader, uint64_t n);

/** Have room for the steps of a slot. @return 0 or -ENOMEM. */
int slot_init(const struct capstan_loader *loader, struct slot *slot);

/** Find this rank's samples of the slot's first step, and of as many behind it as
 *  fit. Local. @return the number of steps, at least 1. */
int slot_offer(struct capstan_loader *loader, struct slot *slot);

/** Start the reads of the first slot->nsteps of them. Collective, in step with all ranks; what fails is in
 *  slot->note. */
void slot_start(struct capstan_loader *loader, struct slot *slot);

/** As capstan_loader_keep(), of a slot that is the caller's. */
int slot_exchange(const struct capstan_loader *loader, struct slot *slot,
                  void **block_inout, size_t *size_inout);

/** Bytes of memory that so long a sample takes. */
uint64_t slot_aligned(uint64_t length);

/** Memory of a step, on the rank that gets most: the same on all ranks. */
uint64_t slot_need(struct capstan_loader *loader, uint64_t epoch,
                   uint64_t step);

/** Are its reads over? Then slot->good is set, and what failed is in slot->note. */
bool slot_test(struct capstan_loader *loader, struct slot *slot);

/** Compare the samples of the good steps with their sums, unless the read has. */
void slot_check(struct capstan_loader *loader, struct slot *slot);

void slot_fini(struct slot *slot);

/** Have room for so many, so that starting them cannot fail for want of it.
 *  @return 0 or -ENOMEM. */
int reads_init(struct reads *reads, uint64_t room);

/** Start the reads of a batch: one collective for each of `files`, and
 * independent reads of the rest. Collective; `files` are open, ascending, and
 * the same on all ranks. */
void reads_start(struct capstan_loader *loader, struct slot *slot,
                 const uint32_t *files, uint32_t nfiles);

/** Start to read our samples of other files than these, for the steps from
 *  slot->good up to slot->until. Local. */
void reads_start_own(struct capstan_loader *loader, struct slot *slot,
                     const uint32_t *files, uint32_t nfiles);

/** Are they over? Then what failed is in slot->note. */
bool reads_test(struct capstan_loader *loader, struct slot *slot);

void reads_fini(struct reads *reads);

/** Note that a read of a file brought fewer bytes than the index promises. */
void reads_note_short(const struct capstan_loader *loader, struct slot *slot,
                      uint32_t file, uint64_t got, uint64_t wanted);

/** Add the slot's n-th sample, which lies in `file`. Samples come in order. */
void independent_add(struct capstan_loader *loader, struct slot *slot,
                     uint32_t file, uint64_t n);

/** Start to read those that were added. Local. */
void independent_start(struct capstan_loader *loader, struct slot *slot);

/** Are they over? Then what failed is in slot->note, and the list is empty. */
bool independent_test(struct capstan_loader *loader, struct slot *slot);

void independent_fini(struct independent *own);

/** Have groups read in turn, and end that. Collective. */
void broadcast_init(struct capstan_loader *loader);
void broadcast_fini(struct capstan_loader *loader);

/** Does this rank read batch number n? */
bool broadcast_is_reader(const struct capstan_loader *loader, uint64_t n);

/** Move on the slot whose turn it is. @return true: it is SLOT_READ now. */
bool broadcast_step(struct capstan_loader *loader, struct slot *slot);

/**
 * Have files open. Collective; all ranks give the same list.
 *
 * @param start  number of this start, larger than any before.
 * @return 0 or the failure of any rank, the same on all.
 */
int files_open(struct capstan_loader *loader, struct open_files *files,
               const uint32_t *wanted, uint32_t count, uint64_t start,
               struct note *note);

/** Have one file open that is this rank's own (files->comm is MPI_COMM_SELF);
 * those beyond files_max that this start does not use are closed. Local.
 * @return its entry until the next call, NULL: it cannot be opened. */
struct open_file *files_open_own(struct capstan_loader *loader,
                                 struct open_files *files, uint32_t file,
                                 uint64_t start, struct note *note);

/** The handle of a file that files_open() has opened, or its source's. */
struct source_file *files_source(const struct open_files *files, uint32_t file);
MPI_File files_handle(const struct open_files *files, uint32_t file);

/** A file was just opened: note a failure if HDF5 has other rows than the
 *  index, or if the file's reads would never end. Local. */
void files_check_size(struct capstan_loader *loader, const char *path,
                      const struct open_file *file, struct note *note);

#define FILES_WHY_SIZE 256

/** Why a file has not what the index says: "; the file was changed ...", or
 *  nothing. Local. */
void files_explain(const struct capstan_loader *loader, const struct slot *slot,
                   uint32_t file, char text[FILES_WHY_SIZE]);

/** Close all. Collective. */
void files_close(struct open_files *files);

/** Rank 0 notes a failure if the index does not match its files. Collective. */
void sources_check(struct capstan_loader *loader);

/** Read the index: each node has it once, in memory that its ranks share.
 *  Collective. @return the failure of any rank. */
int load_index(struct capstan_loader *loader, const char *path);
void load_fini(struct capstan_loader *loader);

#endif
