/* SPDX-License-Identifier: BSD-3-Clause */
/* Loops of uthash and utlist, as cppcheck understands them. */
#define HASH_ITER(hh, head, el, tmp)                                           \
    for ((el) = (head); (el) != NULL; (el) = (el)->hh.next)
#define DL_FOREACH2(head, at, next) for (at = head; at; at = at->next)
#define DL_FOREACH(head, el)                                                   \
    for ((el) = (head); (el) != NULL; (el) = (el)->next)
#define DL_FOREACH_SAFE(head, el, tmp)                                         \
    for ((el) = (head); (el) != NULL; (el) = (el)->next)
#define DL_FOREACH_SAFE2(head, at, tmp, next) DL_FOREACH2 (head, at, next)
#define LL_FOREACH(head, el)                                                   \
    for ((el) = (head); (el) != NULL; (el) = (el)->next)
#define LL_FOREACH_SAFE(head, el, tmp)                                         \
    for ((el) = (head); (el) != NULL; (el) = (el)->next)

/* It cannot parse the checks of types in src/console/options.h. */
#define _Generic(value, ...) (value)

/* From headers that it does not read. */
#define PACKAGE_VERSION ""
#define FUSE_MAKE_VERSION(major, minor) ((major) * 100 + (minor))
#define CURL_AT_LEAST_VERSION(major, minor, patch) 1
#define __GLIBC_PREREQ(major, minor) 1
