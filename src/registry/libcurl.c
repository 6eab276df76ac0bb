/* SPDX-License-Identifier: BSD-3-Clause */
#include "registry/libcurl.h"

#include "base/log.h"

#include <dlfcn.h>
#include <pthread.h>
#include <string.h>

#define LIBRARY "libcurl.so.4"
#define LIBRARY_GNUTLS "libcurl-gnutls.so.4"

static struct libcurl curl;
static bool is_loaded;

static bool find(void *handle, const char *name, void *function_out)
{
    void *found = dlsym(handle, name);

    memcpy(function_out, &found, sizeof(found));
    return found != NULL;
}

/* Load libcurl, never to unload. Since 7.57 it always sets up TLS. */
static void load(void)
{
    void *handle = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);

    if (handle == NULL)
        handle = dlopen(LIBRARY_GNUTLS, RTLD_NOW | RTLD_LOCAL);
    is_loaded = handle != NULL;
#define X(field, name)                                                         \
    is_loaded = is_loaded && find(handle, #name, &curl.field);
    LIBCURL_FUNCTIONS(X)
#undef X
    /* Since 7.66. curl_multi_wait() does not sleep while it has no socket. */
    if (is_loaded && dlsym(handle, "curl_multi_poll") != NULL)
        find(handle, "curl_multi_poll", &curl.multi_poll);
    is_loaded = is_loaded && curl.global_init(CURL_GLOBAL_NOTHING) == CURLE_OK;
    if (!is_loaded)
        log_error("registry: %s cannot be used: %s", LIBRARY, dlerror());
}

const struct libcurl *libcurl_get(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, load);
    return is_loaded ? &curl : NULL;
}
