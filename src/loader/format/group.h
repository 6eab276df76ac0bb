/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Find the samples of a tar file as WebDataset does: members that follow each
 * other and share a key. Beyond that, members of a key that lie apart are put
 * together where that makes whole samples, and sparse files and links are the
 * files that they stand for.
 *
 * Units    bytes. Memory: about 70 a member.
 * Threads  one.
 * Failure  -EPROTO (no tar file, damaged, or a field is a link to no member),
 *          -EFBIG (a sample beyond INDEX_SAMPLE_MAX), -E2BIG, -ENOMEM, or what
 *          reading returned.
 */
#ifndef CAPSTAN_LOADER_GROUP_H
#define CAPSTAN_LOADER_GROUP_H

#include "loader/format/index.h"
#include "loader/format/window.h"

/* Counts of the irregularities that a scan found, to report to the user. */
struct group_counts {
    uint64_t left_out; /* files that are no field of a sample */
    uint64_t apart;    /* samples whose members lay apart */
    uint64_t replaced; /* members that came again later */
    uint64_t again;    /* samples with the key of an earlier one */
    char why[512];     /* the message that refuses a link, or "" */
};

/*
 * Identifies a sample, to detect samples that are split over several files: the
 * parts have the same key, and no field in common.
 */
struct group_key {
    uint64_t key;    /* its hash */
    uint64_t fields; /* a bit each, by its hash */
};

struct group_keys {
    struct group_key *list;
    uint64_t count;
    size_t room;
};

/**
 * Scan a tar file, and add its samples to the last file of an index, in the
 * order in which they begin.
 *
 * @param keys    of all samples are added to it; its list is ended with
 * free(3).
 * @param at_out  set on failure only: about where in the file.
 */
int group_scan(const struct scan_source *source, struct index *index,
               struct group_counts *counts, struct group_keys *keys,
               uint64_t *at_out);

/** Append a key to the list. @return 0 or -ENOMEM. */
int group_add_key(struct group_keys *keys, const struct group_key *key);

#endif
