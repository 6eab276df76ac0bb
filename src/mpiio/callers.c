/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Recognises callers that assume more than the standard promises.
 *
 * HDF5 and PnetCDF are often linked statically, and a program that contains them,
 * such as IOR, may also call MPI-IO itself. So neither symbols nor the names of
 * loaded libraries will do. The objects on the call stack are searched for a string
 * that the library needs at run time.
 *
 * Possible failure modes are: the stack cannot be unwound, and all loaded objects
 * are searched; a caller is recognised in error, which costs only speed.
 */
#include "face.h"

#include <dlfcn.h>
#include <execinfo.h>
#include <link.h>
#include <string.h>

#define FRAMES                                                                 \
    16 /* ours, the MPI's, those of profiling tools, and the caller's */
#define KNOWN_MAX 32u

static const struct {
    const char *name, *mark;
} formats[] = {{"HDF5", "H5FDmpio.c"}, {"PnetCDF", "PNETCDF_HINTS"}};

/* The results for objects that have been searched; under face_process.lock. */
static struct {
    const void *headers;
    const char *format;
} known[KNOWN_MAX];
static unsigned nknown;
static unsigned long long nunloaded; /* objects, when those were searched */

struct search {
    void *frames[FRAMES];
    int nframes;
    bool is_unwound; /* some frame lies outside of this library */
    const char *format;
};

static bool has_address(const struct dl_phdr_info *object, const void *address)
{
    for (int i = 0; i < object->dlpi_phnum; i++) {
        const Elf64_Phdr *segment = &object->dlpi_phdr[i];

        if (segment->p_type == PT_LOAD &&
            (uintptr_t)address - object->dlpi_addr - segment->p_vaddr <
                segment->p_memsz)
            return true;
    }
    return false;
}

/* As memmem(), which AddressSanitizer would stop between a program's constants. */
__attribute__((no_sanitize("address", "thread"))) static bool
has_text(const char *bytes, size_t size, const char *text)
{
    size_t length = strlen(text);

    for (size_t at = 0; at + length <= size; at++)
        for (size_t i = 0; bytes[at + i] == text[i];)
            if (++i == length)
                return true;
    return false;
}

static const char *find_format(const struct dl_phdr_info *object)
{
    for (int i = 0; i < object->dlpi_phnum; i++) {
        const Elf64_Phdr *segment = &object->dlpi_phdr[i];

        if (segment->p_type != PT_LOAD ||
            (segment->p_flags & (PF_R | PF_W)) != PF_R)
            continue;
        for (size_t k = 0; k < sizeof(formats) / sizeof(*formats); k++)
            if (has_text((const char *)(object->dlpi_addr + segment->p_vaddr),
                         segment->p_filesz, formats[k].mark))
                return formats[k].name;
    }
    return NULL;
}

static const char *format_of(const struct dl_phdr_info *object)
{
    if (object->dlpi_subs != nunloaded || nknown == KNOWN_MAX)
        nknown = 0;
    nunloaded = object->dlpi_subs;
    for (unsigned i = 0; i < nknown; i++)
        if (known[i].headers == object->dlpi_phdr)
            return known[i].format;
    known[nknown].headers = object->dlpi_phdr;
    known[nknown].format = find_format(object);
    return known[nknown++].format;
}

static int search_object(struct dl_phdr_info *object, size_t size, void *state)
{
    struct search *search = state;
    bool is_caller = search->nframes == 0;

    for (int i = 0; i < search->nframes; i++)
        is_caller |= has_address(object, search->frames[i]);
    if (!is_caller || has_address(object, formats))
        return 0;
    search->is_unwound = true;
    search->format = format_of(object);
    return search->format != NULL;
}

const char *face_calling_format(void)
{
    struct search search = {0};

    search.nframes = backtrace(search.frames, FRAMES);
    pthread_mutex_lock(&face_process.lock);
    dl_iterate_phdr(search_object, &search);
    search.nframes = 0;
    if (!search.is_unwound)
        dl_iterate_phdr(search_object, &search);
    pthread_mutex_unlock(&face_process.lock);
    return search.format;
}

static int is_binding(struct dl_phdr_info *object, size_t size, void *unused)
{
    static const char *const names[] = {"_mpifh",    "libmpifort",
                                        "mpichfort", "libgfortran",
                                        "libifcore", "/mpi4py/"};

    for (size_t i = 0; i < sizeof(names) / sizeof(*names); i++)
        if (strstr(object->dlpi_name, names[i]) != NULL)
            return 1;
    return 0;
}

bool face_may_get_temporaries(void)
{
    return dl_iterate_phdr(is_binding, NULL) != 0 ||
           dlsym(RTLD_DEFAULT, "pmpi_init_") != NULL;
}
