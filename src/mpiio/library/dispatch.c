/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * libcapstan_mpi, linked or preloaded: routes MPI calls to Capstan or the MPI.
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
 * A profiling tool before us calls PMPI_NAME, and so reaches us. A tool behind us
 * that imports PMPI_NAME reaches us too, so MPI_NAME hands it all calls, also those
 * on our files. One that finds the MPI by dlsym(RTLD_NEXT), as Darshan does, would
 * pass our files to the MPI: behind us it gets only the calls on other files.
 *
 * Possible failure modes are: there is no backend for this MPI, or it cannot be
 * loaded: all goes to the MPI, and the open of a "capstan:" path says why.
 */
#include "base/linker.h"

#include "mpiio/calls.h"

#include <dlfcn.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EXPORT [[gnu::visibility("default")]]
#define UNTYPED [[gnu::no_sanitize("undefined")]]
#define ERR_COUNT 2 /* MPI_ERR_COUNT of Open MPI, MPICH and the standard ABI */

typedef intptr_t word;
typedef word words_fn(word, word, word, word, word, word);

static const struct backend *backend; /* atomic; NULL: not loaded */
static char why_not[PATH_MAX];        /* after load() */

/* Load an MPI's backend: libcapstan_mpi_mpich12.so for libmpich.so.12. */
static void *open_backend(const struct link_map *mpi)
{
    const char *us = linker_self()->l_name, *slash = strrchr(us, '/');
    char path[PATH_MAX], name[64] = "", version[16] = "";
    void *object;

    sscanf(linker_soname(mpi), "lib%63[^.].so.%15s", name, version);
    snprintf(path, sizeof(path), "%.*slibcapstan_mpi_%s%s.so",
             slash != NULL ? (int)(slash + 1 - us) : 0, us, name, version);
    object = dlopen(path, RTLD_NOW | RTLD_LOCAL | RTLD_NODELETE);
    return object != NULL ? dlsym(object, BACKEND_SYMBOL) : NULL;
}

static void load(void)
{
    const struct link_map *mpi = linker_mpi();
    backend_fn *start = mpi != NULL ? (backend_fn *)open_backend(mpi) : NULL;

    if (start != NULL)
        __atomic_store_n(&backend, start(), __ATOMIC_RELEASE);
    else if (mpi != NULL)
        snprintf(
            why_not, sizeof(why_not),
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

EXPORT multifile_finder_fn capstan_mpi_multifile_4;

/*
 * Return the multifile table, but only if our symbols are found before the
 * MPI's. A tool's may be found before ours.
 */
const struct multifile_ops *capstan_mpi_multifile_4(void)
{
    void *first = dlsym(dlopen(NULL, RTLD_LAZY), "PMPI_File_open");
    const struct link_map *mpi = linker_mpi();

    if (mpi == NULL || (linker_object_of(first) != linker_self() &&
                        !linker_precedes(linker_self(), mpi)))
        return NULL;
    return loaded() != NULL ? backend->multifile : NULL;
}

/* One name of a function. */
struct entry {
    const char *name;
    enum call call;
    int detail;       /* as calls.h has it */
    bool is_resolved; /* atomic; the fields below are set */
    words_fn *next;   /* NULL: the MPI has no such function */
    bool is_small;    /* next takes an int for a large count */
    bool is_tool;     /* next calls our PMPI_ name */
};

/*
 * Find a substitute for a function that the MPI lacks. A program such as mpi4py
 * tests whether a name exists, and finds ours; so use the function that it
 * would have called otherwise.
 */
static void *find_substitute(struct entry *entry)
{
    size_t length = strlen(entry->name);
    char small[64];

    switch (entry->call) {
    case CALL_File_c2f:
        return linker_next("PMPI_File_toint");
    case CALL_File_f2c:
        return linker_next("PMPI_File_fromint");
    case CALL_File_toint:
        return linker_next("PMPI_File_c2f");
    case CALL_File_fromint:
        return linker_next("PMPI_File_f2c");
    default:
        entry->is_small = strcmp(entry->name + length - 2, "_c") == 0;
        snprintf(small, sizeof(small), "%.*s", (int)length - 2, entry->name);
        return entry->is_small ? linker_next(small) : NULL;
    }
}

static void resolve(struct entry *entry)
{
    char profiled[64];
    void *next;

    if (__atomic_load_n(&entry->is_resolved, __ATOMIC_ACQUIRE))
        return;
    next = linker_next(entry->name);
    snprintf(profiled, sizeof(profiled), "P%s", entry->name);
    entry->is_tool = next != NULL && strncmp(entry->name, "MPI_", 4) == 0 &&
                     linker_imports(linker_object_of(next), profiled);
    entry->next = (words_fn *)(next != NULL ? next : find_substitute(entry));
    __atomic_store_n(&entry->is_resolved, true, __ATOMIC_RELEASE);
}

UNTYPED static word pass_on(const struct entry *entry, const word *a)
{
    if (entry->next == NULL) {
        fprintf(stderr, "capstan: this process's MPI has no %s\n", entry->name);
        abort();
    }
    return entry->next(a[0], a[1], a[2], a[3], a[4], a[5]);
}

UNTYPED static word file_call(struct entry *entry, const word *a)
{
    const struct backend *ours = __atomic_load_n(&backend, __ATOMIC_ACQUIRE);
    int code;

    resolve(entry);
    if (ours == NULL || entry->is_tool || a[0] < (word)ours->files_begin ||
        a[0] >= (word)ours->files_end) {
        if (entry->is_small && entry->detail > 0 && a[entry->detail] > INT_MAX)
            return ERR_COUNT;
        return pass_on(entry, a);
    }
    code = ours->check(entry->call, a);
    if (code == 0)
        code = (int)((words_fn *)ours->calls[entry->call])(a[0], a[1], a[2],
                                                           a[3], a[4], a[5]);
    return code != 0 ? ours->raise((void *)a[0], code) : 0;
}

UNTYPED static word other_call(struct entry *entry, const word *a)
{
    const struct backend *ours;

    resolve(entry);
    if (entry->is_tool)
        return pass_on(entry, a);
    ours = entry->detail || entry->next == NULL
               ? loaded()
               : __atomic_load_n(&backend, __ATOMIC_ACQUIRE);
    if (ours != NULL)
        return ((words_fn *)ours->calls[entry->call])((word)entry->next, a[0],
                                                      a[1], a[2], a[3], a[4]);
    if (entry->call == CALL_File_open && a[1] != 0 &&
        strncmp((const char *)a[1], "capstan:", 8) == 0)
        fputs(why_not, stderr);
    return pass_on(entry, a);
}

#define DEFINE_ONE(symbol, id, how, its_detail)                                \
    EXPORT words_fn symbol;                                                    \
    word symbol(word a, word b, word c, word d, word e, word f)                \
    {                                                                          \
        static struct entry entry = {                                          \
            .name = #symbol, .call = CALL_##id, .detail = its_detail};         \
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
#define DEFINE_BINDING(name, loads) DEFINE_ONE(name, name, other_call, loads)

COUNT_CALLS(DEFINE_COUNT)
FILE_CALLS(DEFINE_FILE)
DEFINE(File_get_type_extent_c, file_call, 0)
OTHER_CALLS(DEFINE_OTHER)
BINDING_CALLS(DEFINE_BINDING)
