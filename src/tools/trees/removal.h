/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The removal of files, and of directories with all that is below them, several
 * entries at a time. What cannot be removed is told, and so are not removed the
 * directories above it; the rest goes on.
 *
 * Units    -
 * Threads  the caller's, and those of a crew, which end with removal_end().
 * Failure  said on stderr; removal_end() tells of any.
 */
#ifndef CAPSTAN_TOOLS_REMOVAL_H
#define CAPSTAN_TOOLS_REMOVAL_H

#include "tools/tool.h"

struct removal_wish {
    struct tool_place place;
    bool is_recursive;
    bool is_forced;  /* what does not exist is no error */
    bool is_verbose; /* say what was removed */
    bool is_guarded; /* files that were imported from these are fetched first */
    uint64_t jobs;   /* entries at a time; 0: as many as are useful */
};

struct removal;

/** @param wish  borrowed until removal_end(). @return TOOL_OK or why not. */
int removal_start(const struct removal_wish *wish,
                  struct removal **removal_out);

/** Remove what is at a path; it may still be there when this returns. */
void removal_add(struct removal *removal, const char *path);

/** Wait for all, free. @return 0, or -1: something was not removed. */
int removal_end(struct removal **removal_p);

#endif
