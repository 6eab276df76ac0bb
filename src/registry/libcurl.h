/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Loads libcurl with dlopen(3) and returns a table of its functions. It does so
 * on first use, because with some thirty other libraries it takes 10 ms.
 *
 * Units    -
 * Threads  any.
 * Failure  logged once.
 */
#ifndef CAPSTAN_REGISTRY_LIBCURL_H
#define CAPSTAN_REGISTRY_LIBCURL_H

#include <curl/curl.h>

#define LIBCURL_MISSING "libcurl.so.4 is not there: install libcurl4"

/* The functions of libcurl that we call: X(field, name). */
#define LIBCURL_FUNCTIONS(X)                                                   \
    X(global_init, curl_global_init)                                           \
    X(easy_init, curl_easy_init)                                               \
    X(easy_cleanup, curl_easy_cleanup)                                         \
    X(easy_reset, curl_easy_reset)                                             \
    X(easy_perform, curl_easy_perform)                                         \
    X(easy_setopt, curl_easy_setopt)                                           \
    X(easy_getinfo, curl_easy_getinfo)                                         \
    X(easy_strerror, curl_easy_strerror)                                       \
    X(slist_append, curl_slist_append)                                         \
    X(slist_free_all, curl_slist_free_all)                                     \
    X(multi_init, curl_multi_init)                                             \
    X(multi_cleanup, curl_multi_cleanup)                                       \
    X(multi_add_handle, curl_multi_add_handle)                                 \
    X(multi_remove_handle, curl_multi_remove_handle)                           \
    X(multi_perform, curl_multi_perform)                                       \
    X(multi_poll, curl_multi_wait)                                             \
    X(multi_info_read, curl_multi_info_read)

struct libcurl {
#define X(field, name) typeof(name) *field;
    LIBCURL_FUNCTIONS(X)
#undef X
};

/** Return libcurl's functions, or NULL if it cannot be loaded. */
const struct libcurl *libcurl_get(void);

#endif
