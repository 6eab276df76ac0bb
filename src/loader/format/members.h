/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Walk the members of a tar file: names of any length, sparse files, hard
 * links, and archives that were joined by cat(1).
 *
 * Units    bytes.
 * Threads  one.
 * Failure  -EPROTO on what is no tar file, or damaged; -ENOMEM; or what reading
 *          the file returned.
 */
#ifndef CAPSTAN_LOADER_MEMBERS_H
#define CAPSTAN_LOADER_MEMBERS_H

#include "loader/format/sparse.h"
#include "loader/format/tar.h"
#include "loader/format/window.h"

#define MEMBERS_NAME_MAX 4096u

struct members_name {
    char text[MEMBERS_NAME_MAX]; /* ended by NUL */
    size_t length;               /* 0: there is none */
};

struct members {
    struct window *window;
    uint64_t at; /* where the next member begins */
    uint32_t archive;
    struct members_name name, link;
    struct sparse sparse;
    int64_t size; /* by a pax record; -1: by the header */
};

/* One member. The walker owns its names and map, until the next member. */
struct member {
    char type; /* '0' a file, '1' a hard link, '2' a symbolic link, ... */
    const struct members_name *name;
    const struct members_name *link; /* what a link leads to */
    const struct sparse *sparse;     /* NULL: not a sparse member */
    uint64_t begin;                  /* of its headers */
    uint64_t data;                   /* where its bytes are */
    uint64_t stored;                 /* how many */
    uint32_t archive;                /* counted from 0 */
    bool is_by_webdataset;           /* it has the owner of TarWriter */
};

void members_init(struct members *members, struct window *window);
void members_fini(struct members *members);

/** Read the next member. @return also -ENODATA: there is none. */
int members_next(struct members *members, struct member *member_out);

#endif
