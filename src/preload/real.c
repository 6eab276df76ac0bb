/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The C library's own functions come from the loader (RTLD_NEXT).
 *
 * Other libraries may call a wrapped function before our constructor has run, and
 * allocators such as jemalloc do so while they hold their lock. dlsym(3) may allocate.
 * So until then, the table is filled from the loaded objects' own tables of symbols.
 */
#include "preload/real.h"

#include "base/linker.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdatomic.h>
#include <stddef.h>
#include <string.h>

struct row {
    const char *name;
    size_t offset; /* in struct px_real */
};

static const struct row rows[] = {
#define ROW(name) {#name, offsetof(struct px_real, name)},
#define PATH(result, name, ...) ROW(name)
#define FD(result, name, ...) ROW(name)
#define HAND(result, name, parameters) ROW(name)
#define MAKE(name, parameters, arguments) ROW(name)
#define ALIAS(name, of)
#include "preload/calls.inc"
#undef PATH
#undef FD
#undef HAND
#undef MAKE
#undef ALIAS
};

static struct px_real real;
static atomic_bool is_filled;

/* A program that tests whether its C library has a function finds our wrapper. */
static long missing(void)
{
    errno = ENOSYS;
    return -1;
}

/* Before glibc 2.36, RTLD_NEXT finds a function's oldest version, such as the
 * realpath(3) that refuses NULL. The object's own table names the default one. */
static void *ask_loader(const char *name)
{
    void *found = dlsym(RTLD_NEXT, name);
    void *usual = px_is_glibc() ? linker_peek_next(name) : nullptr;

    if (found == nullptr || usual == nullptr || usual == found)
        return found;
    return linker_object_of(usual) == linker_object_of(found) ? usual : found;
}

static void fill(void *(*find)(const char *name))
{
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        void *found = find(rows[i].name);

        if (found == NULL && (found = px_real_substitute(rows[i].name)) == NULL)
            found = (void *)missing;
        memcpy((char *)&real + rows[i].offset, &found, sizeof(found));
    }
    atomic_store_explicit(&is_filled, true, memory_order_release);
}

void px_real_init(void)
{
    fill(ask_loader);
    dlerror(); /* the program has not failed */
}

const struct px_real *px_real(void)
{
    if (!atomic_load_explicit(&is_filled, memory_order_acquire))
        fill(px_is_glibc() ? linker_peek_next : ask_loader);
    return &real;
}
