/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * libcapstan_mpi: what a program links or preloads.
 *
 * It may be preloaded into any process, with any MPI or with none. So it needs
 * the C library alone, and does nothing until MPI is called. It defines the
 * functions of calls.h, also by their PMPI_ names, which Fortran's bindings call.
 * Their arguments are at most six integers or pointers, which 64-bit ABIs pass as
 * whole words: so they are handed on without their types being known.
 *
 * The happy path: the first MPI_File_open finds the process's MPI, and loads the
 * backend that is named after its soname and lies beside this library. Calls on
 * the backend's files go there, and all others to the next definition.
 *
 * Possible failure modes are: there is no backend for this MPI, or it cannot be
 * loaded: all goes to the MPI, and the open of a "capstan:" path says why.
 */
#include "mpiio/calls.h"

#include <dlfcn.h>
#include <limits.h>
#include <link.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EXPORT __attribute__((visibility("default")))
#define UNTYPED __attribute__((no_sanitize("undefined")))
#define ERR_COUNT 2 /* MPI_ERR_COUNT of Open MPI and MPICH */

typedef intptr_t word;
typedef word words_fn(word, word, word, word, word, word);

static const struct backend *backend; /* atomic; NULL: not loaded */
static char why_not[PATH_MAX];        /* after load() */

static struct link_map *object_of(const void *address)
{
    struct link_map *map = NULL;
    Dl_info info;

    dladdr1(address, &info, (void **)&map, RTLD_DL_LINKMAP);
    return map;
}

/* Python's modules load their MPI with RTLD_LOCAL, where RTLD_NEXT does not
 * look: then each object is asked. */
static void *find_next(const char *name)
{
    struct link_map *us = object_of(&backend);
    void *found = dlsym(RTLD_NEXT, name);

    for (struct link_map *map = _r_debug.r_map; map != NULL && found == NULL;
         map = map->l_next) {
        void *object = dlopen(map->l_name, RTLD_LAZY | RTLD_NOLOAD);

        if (object == NULL)
            continue;
        found = dlsym(object, name);
        if (found != NULL && object_of(found) == us)
            found = NULL;
        dlclose(object);
    }
    return found;
}

/* The loader has relocated DT_STRTAB, except where that table is read-only. */
static const char *soname_of(const struct link_map *map)
{
    uintptr_t strings = 0, offset = 0;

    for (const ElfW(Dyn) *entry = map->l_ld; entry->d_tag != DT_NULL; entry++)
        if (entry->d_tag == DT_STRTAB)
            strings = entry->d_un.d_ptr;
        else if (entry->d_tag == DT_SONAME)
            offset = entry->d_un.d_val;
    if (strings < map->l_addr)
        strings += map->l_addr;
    return (const char *)(strings + offset);
}

/* libmpich.so.12 has libcapstan_mpi_mpich12.so. */
static void *open_backend(const struct link_map *mpi)
{
    const char *us = object_of(&backend)->l_name, *slash = strrchr(us, '/');
    char path[PATH_MAX], name[64] = "", version[16] = "";
    void *object;

    sscanf(soname_of(mpi), "lib%63[^.].so.%15s", name, version);
    snprintf(path, sizeof(path), "%.*slibcapstan_mpi_%s%s.so",
             slash != NULL ? (int)(slash + 1 - us) : 0, us, name, version);
    object = dlopen(path, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);
    return object != NULL ? dlsym(object, BACKEND_SYMBOL) : NULL;
}

static void load(void)
{
    void *init = find_next("PMPI_Init");
    struct link_map *mpi = init != NULL ? object_of(init) : NULL;
    backend_fn *start = mpi != NULL ? (backend_fn *)open_backend(mpi) : NULL;

    if (start != NULL)
        __atomic_store_n(&backend, start(), __ATOMIC_RELEASE);
    else if (mpi != NULL)
        snprintf(why_not, sizeof(why_not),
                 "capstan: no library for the MPI of %s (%s). Build one with its "
                 "mpicc: ./configure --with-mpi=MPICC && make && make install\n",
                 mpi->l_name, dlerror());
}

static const struct backend *loaded(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, load);
    return backend;
}

EXPORT multifile_finder_fn capstan_mpi_multifile_2;

/* We serve only where our names are found before the MPI's. */
const struct multifile_ops *capstan_mpi_multifile_2(void)
{
    void *first = dlsym(dlopen(NULL, RTLD_LAZY), "PMPI_File_open");

    if (first == NULL || object_of(first) != object_of(&backend) ||
        loaded() == NULL)
        return NULL;
    return backend->multifile;
}

/* One name of a function. */
struct entry {
    const char *name;
    enum call call;
    int detail; /* as calls.h has it */
    void *next;
    bool is_small;
};

/* In an MPI without large counts that of NAME_c is NAME: a program such as mpi4py
 * has looked whether the name exists, and found ours. */
static words_fn *next_of(struct entry *entry)
{
    void *next = __atomic_load_n(&entry->next, __ATOMIC_ACQUIRE);
    char small[64];

    if (next != NULL)
        return (words_fn *)next;
    next = find_next(entry->name);
    if (next == NULL) {
        snprintf(small, sizeof(small), "%.*s", (int)strlen(entry->name) - 2,
                 entry->name);
        next = find_next(small);
        entry->is_small = true;
    }
    if (next == NULL) {
        fprintf(stderr, "capstan: this process's MPI has no %s\n", entry->name);
        abort();
    }
    __atomic_store_n(&entry->next, next, __ATOMIC_RELEASE);
    return (words_fn *)next;
}

UNTYPED static word file_call(struct entry *entry, const word *a)
{
    const struct backend *ours = __atomic_load_n(&backend, __ATOMIC_ACQUIRE);
    bool is_ours = ours != NULL && a[0] >= (word)ours->files_begin &&
                   a[0] < (word)ours->files_end;
    words_fn *fn = is_ours ? (words_fn *)ours->calls[entry->call] : next_of(entry);
    int code;

    if (!is_ours && entry->is_small && entry->detail > 0 &&
        a[entry->detail] > INT_MAX)
        return ERR_COUNT;
    code = (int)fn(a[0], a[1], a[2], a[3], a[4], a[5]);
    return is_ours && code != 0 ? ours->raise((void *)a[0], code) : code;
}

UNTYPED static word other_call(struct entry *entry, const word *a)
{
    const struct backend *ours =
        entry->detail ? loaded() : __atomic_load_n(&backend, __ATOMIC_ACQUIRE);
    words_fn *next = next_of(entry);

    if (ours != NULL)
        return ((words_fn *)ours->calls[entry->call])((word)next, a[0], a[1],
                                                      a[2], a[3], a[4]);
    if (entry->call == CALL_File_open && a[1] != 0 &&
        strncmp((const char *)a[1], "capstan:", 8) == 0)
        fputs(why_not, stderr);
    return next(a[0], a[1], a[2], a[3], a[4], a[5]);
}

#define DEFINE_ONE(symbol, name, how, detail)                                  \
    EXPORT words_fn symbol;                                                    \
    word symbol(word a, word b, word c, word d, word e, word f)                \
    {                                                                          \
        static struct entry entry = {#symbol, CALL_##name, detail, NULL, 0};   \
        const word words[] = {a, b, c, d, e, f};                               \
                                                                               \
        return how(&entry, words);                                             \
    }
#define DEFINE(name, how, detail)                                              \
    DEFINE_ONE(MPI_##name, name, how, detail)                                  \
    DEFINE_ONE(PMPI_##name, name, how, detail)

#define DEFINE_COUNT(name, count)                                              \
    DEFINE(File_##name, file_call, 0) DEFINE(File_##name##_c, file_call, count)
#define DEFINE_FILE(name, function) DEFINE(File_##name, file_call, 0)
#define DEFINE_OTHER(name, loads) DEFINE(name, other_call, loads)

COUNT_CALLS(DEFINE_COUNT)
FILE_CALLS(DEFINE_FILE)
DEFINE(File_get_type_extent_c, file_call, 0)
OTHER_CALLS(DEFINE_OTHER)
