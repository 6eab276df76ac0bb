/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the split that each file of a dataset belongs to, by words such as
 * "train" and "val" in its path, or by Hugging Face's SPLIT-00000-of-00002.
 * `capstan index`, `capstan pack` and capstan.convert share this rule.
 *
 * Where directories name splits, the files' own names do not count. A split gets
 * its usual name, "validation" for "val", unless the paths have two spellings:
 * "val" stays apart from "dev".
 *
 * Units    bytes.
 * Threads  no state.
 * Failure  none.
 */
#ifndef CAPSTAN_LOADER_SPLITS_H
#define CAPSTAN_LOADER_SPLITS_H

#include <stddef.h>

struct split {
    const char *name;  /* static, or a part of the path; not ended by NUL */
    size_t length;     /* 0: no path names a split */
    const char *rival; /* a second split that the path names, or NULL */
};

/** Find the split of each path. Beside named splits, the rest is "other".
 *  libcapstan_samples exports this call for capstan.convert alone. */
[[gnu::visibility("default")]] void
capstan_convert_splits(const char *const *paths, size_t count,
                       struct split *splits_out);

/** The split that one path names, without regard to others. */
struct split splits_of_path(const char *path);

bool splits_is_named(const struct split *split, const char *name);

/** True if a split's word is among the words of the text. */
bool splits_has_word(const char *text, size_t length);

/** True if the text is a split's word and nothing else, in any case. */
bool splits_is_word(const char *text, size_t length);

#endif
