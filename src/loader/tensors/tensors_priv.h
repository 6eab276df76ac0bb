/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Files of tensors, from inside: what reading and saving share.
 *
 * Threads  as capstan/tensors.h.
 * Failure  struct note: the first one stays.
 */
#ifndef CAPSTAN_LOADER_TENSORS_PRIV_H
#define CAPSTAN_LOADER_TENSORS_PRIV_H

#include "base/commit_record.h"
#include "loader/reader/priv.h"

#define CHECKPOINT_ALIGN 4096u
#define TENSORS_INDEX_MAX (100u << 20) /* as safetensors' own library has it   \
                                        */

/* The last complete checkpoint of a file. */
struct commit {
    struct commit_record record;
    struct commit_record other; /* of the other slot; generation 0: there is none */
    unsigned slot;  /* A or B */
    uint64_t begin; /* of its data */
    char *index;    /* ended with free(3) */
};

/** Move bytes at an offset on all ranks, each its own number; all take part.
 *  Collective. @return note->code. */
int tensors_move(MPI_Comm comm, MPI_File file, bool is_write, uint64_t offset,
                 void *bytes, uint64_t length, const char *path,
                 struct note *note);

/** Find the last commit. Collective; the same on all ranks. @return note->code;
 *  commit_out->index is NULL if there is none. */
int commit_find(MPI_Comm comm, MPI_File file, const char *path,
                struct commit *commit_out, struct note *note);

/** Is all that was read so far that commit's, and not a later save's?
 *  Collective. @return note->code; -ESTALE: it may not be. */
int commit_check(MPI_Comm comm, MPI_File file, const char *path,
                 const struct commit *commit, struct note *note);

/** The bytes of one element of a type of safetensors. 0: not known. */
uint64_t named_size(const char *type);

/** The same of a checkpoint's type: numpy's, whose last digits they are, or one
 * of safetensors. */
uint64_t type_size(const char *type);

#endif
