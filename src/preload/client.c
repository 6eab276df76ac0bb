/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Loads libcapstan when a program first needs the cluster.
 *
 * The happy path: libcapstan lies beside this library. It is loaded with RTLD_LOCAL, so
 * that the program never gets a wheel's copy of libnuma in place of its own. Each function
 * that the other files call is a stub here, which hands its arguments on as whole words.
 * All of them are integers or pointers.
 *
 * Possible failure modes are: libcapstan is missing, is of an earlier release, or needs a
 * newer C library than the program's.
 */
#include "preload/preload.h"

#include "base/env.h"
#include "base/linker.h"

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define CLIENT "libcapstan.so.0"

typedef intptr_t word;
typedef word words_fn(word, word, word, word, word, word, word, word);

enum call {
#define CALL(name) CALL_##name,
#include "preload/client.inc"
#undef CALL
    CALL_COUNT
};

static const char *const names[] = {
#define CALL(name) "capstan_" #name,
#include "preload/client.inc"
#undef CALL
};

static words_fn *functions[CALL_COUNT];
static bool is_loaded;

#define CALL(name)                                                             \
    words_fn stub_##name __asm__("capstan_" #name);                            \
    word stub_##name(word a, word b, word c, word d, word e, word f, word g,   \
                     word h)                                                   \
    {                                                                          \
        return functions[CALL_##name](a, b, c, d, e, f, g, h);                 \
    }
#include "preload/client.inc"
#undef CALL

/* Look beside this library, then as a build tree has it, then as usual. */
static void *open_client(void)
{
    static const char *const places[] = {"", "../../client/.libs/"};
    char path[PATH_MAX + 64], *slash = NULL;

    if (realpath(linker_self()->l_name, path) != NULL)
        slash = strrchr(path, '/');
    for (size_t i = 0; slash != NULL && i < 2; i++) {
        snprintf(slash + 1, 64, "%s" CLIENT, places[i]);
        if (access(path, F_OK) == 0)
            return dlopen(path, RTLD_NOW | RTLD_LOCAL);
    }
    return dlopen(CLIENT, RTLD_NOW | RTLD_LOCAL);
}

const char *px_client_load(void)
{
    void *client;

    if (is_loaded)
        return NULL;
    if ((client = open_client()) == NULL)
        return dlerror();
    for (size_t i = 0; i < CALL_COUNT; i++)
        if ((functions[i] = (words_fn *)dlsym(client, names[i])) == NULL)
            return dlerror();
    px_watch_forks(); /* again, so that our lock encloses those of libcapstan */
    is_loaded = true;
    return NULL;
}

int px_errno(long code)
{
    return is_loaded ? (int)stub_errno(code, 0, 0, 0, 0, 0, 0, 0) : (int)-code;
}

/* mpirun hands OMPI_ variables on to other hosts, but not ours. */
const char *px_cluster_file(void)
{
    return env_text(ENV_CLUSTER) == NULL ? getenv("OMPI_MCA_io_capstan_cluster")
                                         : NULL;
}
