/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Prepares the second C library of a private libfabric, before anything that
 * links it can run.
 *
 * Each C library numbers its thread keys from 0, but both keep the values in one
 * table of the thread. So the first one reserves a block of keys, and the second
 * is left with no others.
 *
 * Possible failure modes are: no namespace is left, or no block of keys.
 */
#include "net/ofi/ofi.h"

#include <gnu/lib-names.h>
#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

#define BLOCK_KEYS 32u /* glibc allocates a thread's table in such blocks */
#define FIND(handle, name) ((typeof(name) *)dlsym(handle, #name))

/* Reserve a whole block of the program's keys. */
static bool reserve_keys(pthread_key_t *first_out)
{
    unsigned char counts[PTHREAD_KEYS_MAX / BLOCK_KEYS] = {0};
    pthread_key_t keys[PTHREAD_KEYS_MAX];
    unsigned n = 0, block = 0;

    while (counts[block] < BLOCK_KEYS && n < PTHREAD_KEYS_MAX &&
           pthread_key_create(&keys[n], NULL) == 0) {
        pthread_setspecific(keys[n], NULL); /* a deleted key leaves its value */
        block = keys[n++] / BLOCK_KEYS;
        counts[block]++;
    }
    while (n-- > 0)
        if (counts[keys[n] / BLOCK_KEYS] < BLOCK_KEYS)
            pthread_key_delete(keys[n]);
    *first_out = block * BLOCK_KEYS;
    return counts[block] == BLOCK_KEYS;
}

/* Use up the second library's keys, but for those behind `first` in its block. */
static void confine_keys(void *handle, pthread_key_t first)
{
    typeof(pthread_key_create) *create = FIND(handle, pthread_key_create);
    pthread_key_t key;

    while (create(&key, NULL) == 0)
        ;
    for (key = first + 1; key < first + BLOCK_KEYS; key++)
        FIND(handle, pthread_key_delete)(key);
}

/* The second library starts with our array of variables, and would change it. */
static void copy_environment(void *handle)
{
    typeof(putenv) *put = FIND(handle, putenv);

    FIND(handle, clearenv)();
    for (char **at = environ; at != NULL && *at != NULL; at++)
        if (strchr(*at, '=') != NULL)
            put(*at);
}

bool ofi_libc_open(struct ofi_libc *libc)
{
    void *handle = dlmopen(LM_ID_NEWLM, LIBPTHREAD_SO, RTLD_NOW | RTLD_LOCAL);

    if (handle == NULL || dlinfo(handle, RTLD_DI_LMID, &libc->space) != 0 ||
        !reserve_keys(&libc->first_key))
        return false;
    confine_keys(handle, libc->first_key);
    copy_environment(handle);
    libc->setenv = FIND(handle, setenv);
    libc->uselocale = FIND(handle, uselocale);
    ofi_libc_enter(libc);
    return true;
}
