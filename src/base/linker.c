/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Python's modules load their MPI with RTLD_LOCAL, where RTLD_NEXT does not look.
 * So the list of loaded objects is walked, and each one is asked.
 *
 * Possible failure modes are: another thread unloads an object during a walk.
 */
#include "base/linker.h"

#include <dlfcn.h>
#include <stdint.h>
#include <string.h>

/* Every MPI-3 defines it, and tools have no reason to. Darshan defines PMPI_Init.
 * configure looks for the same name (m4/mpi.m4). */
#define MARK_OF_MPI "PMPI_Get_library_version"

#define VERSION_HIDDEN 0x8000 /* in a symbol's version: it is not the default */

const struct link_map *linker_object_of(const void *address)
{
    struct link_map *map = NULL;
    Dl_info info;

    dladdr1(address, &info, (void **)&map, RTLD_DL_LINKMAP);
    return map;
}

const struct link_map *linker_self(void)
{
    static const char inside = 1;

    return linker_object_of(&inside);
}

/* Look a symbol up in an object and the libraries that it needs. */
static void *find_from(const struct link_map *map, const char *name)
{
    void *object = dlopen(map->l_name, RTLD_LAZY | RTLD_NOLOAD), *found;

    if (object == NULL)
        return NULL;
    found = dlsym(object, name);
    dlclose(object);
    return found;
}

/*
 * Look a symbol up in the objects after us, else in the MPI. Other earlier ones
 * are skipped: a tool there has called us.
 */
void *linker_next(const char *name)
{
    const struct link_map *self = linker_self(), *map = self->l_next;
    void *found = dlsym(RTLD_NEXT, name);

    for (; map != NULL && found == NULL; map = map->l_next) {
        found = find_from(map, name);
        if (found != NULL && !linker_precedes(self, linker_object_of(found)))
            found = NULL;
    }
    if (found == NULL && (map = linker_mpi()) != NULL)
        found = find_from(map, name);
    return found;
}

/* Return the value of an entry of the dynamic section, or 0. */
static uintptr_t dynamic_value(const struct link_map *map, Elf64_Sxword tag)
{
    for (const Elf64_Dyn *entry = map->l_ld; entry->d_tag != DT_NULL; entry++)
        if (entry->d_tag == tag)
            return entry->d_un.d_val;
    return 0;
}

/*
 * Return the address of a table of the dynamic section. The linker has
 * relocated it, except where the section is read-only.
 */
static const void *dynamic_table(const struct link_map *map, Elf64_Sxword tag)
{
    uintptr_t address = dynamic_value(map, tag);

    return (const void *)(address < map->l_addr ? address + map->l_addr
                                                : address);
}

/* The default version of a function that an object defines, or NULL. */
static void *peek(const struct link_map *map, const char *name, uint32_t hash)
{
    const uint32_t *table = dynamic_table(map, DT_GNU_HASH), *buckets, *chain;
    const Elf64_Half *versions = dynamic_table(map, DT_VERSYM);
    const Elf64_Sym *symbols = dynamic_table(map, DT_SYMTAB);
    const char *strings = dynamic_table(map, DT_STRTAB);

    if (dynamic_value(map, DT_GNU_HASH) == 0)
        return NULL;
    /* The header: buckets, the first hashed symbol, 64-bit words of a filter, a shift. */
    buckets = table + 4 + 2 * table[2];
    chain = buckets + table[0];
    for (uint32_t i = buckets[hash % table[0]]; i != 0; i++) {
        uint32_t entry = chain[i - table[1]];

        if ((entry | 1) == (hash | 1) &&
            ELF64_ST_TYPE(symbols[i].st_info) == STT_FUNC &&
            symbols[i].st_shndx != SHN_UNDEF &&
            strcmp(strings + symbols[i].st_name, name) == 0 &&
            (dynamic_value(map, DT_VERSYM) == 0 ||
             versions[i] < VERSION_HIDDEN))
            return (void *)(map->l_addr + symbols[i].st_value);
        if (entry & 1)
            break;
    }
    return NULL;
}

/* Where this library is loaded. _DYNAMIC would not do: patchelf moves that section. */
[[gnu::visibility("hidden")]] extern const char __ehdr_start[];

void *linker_peek_next(const char *name)
{
    const struct link_map *map = _r_debug.r_map;
    uint32_t hash = 5381;
    void *found = NULL;

    for (const char *at = name; *at != '\0'; at++)
        hash = hash * 33 + (unsigned char)*at;
    while (map != NULL && map->l_addr != (uintptr_t)__ehdr_start)
        map = map->l_next;
    while (map != NULL && found == NULL && (map = map->l_next) != NULL)
        found = peek(map, name, hash);
    return found;
}

const char *linker_soname(const struct link_map *map)
{
    const char *strings = dynamic_table(map, DT_STRTAB);

    return strings + dynamic_value(map, DT_SONAME);
}

/*
 * Find the object that defines MARK_OF_MPI, preferably one named libmpi. A tool
 * that wraps every function has the mark too, but not the name. A layer that
 * translates between ABIs has both, and is the MPI that the program knows.
 */
const struct link_map *linker_mpi(void)
{
    const struct link_map *mpi = NULL;

    for (const struct link_map *map = _r_debug.r_map; map != NULL;
         map = map->l_next) {
        void *mark = find_from(map, MARK_OF_MPI);

        if (mark == NULL || linker_object_of(mark) != map)
            continue;
        mpi = map;
        if (strncmp(linker_soname(map), "libmpi", 6) == 0)
            break;
    }
    return mpi;
}

static bool relocates_undefined(const struct link_map *map,
                                Elf64_Sxword table_tag, Elf64_Sxword size_tag,
                                const char *name)
{
    const Elf64_Rela *relocations = dynamic_table(map, table_tag);
    const Elf64_Sym *symbols = dynamic_table(map, DT_SYMTAB);
    const char *strings = dynamic_table(map, DT_STRTAB);
    size_t count = dynamic_value(map, size_tag) / sizeof(*relocations);

    for (size_t i = 0; i < count; i++) {
        const Elf64_Sym *symbol = &symbols[ELF64_R_SYM(relocations[i].r_info)];

        if (symbol->st_shndx == SHN_UNDEF &&
            strcmp(strings + symbol->st_name, name) == 0)
            return true;
    }
    return false;
}

/* Search the relocations of the PLT and, for -fno-plt, of the GOT. */
bool linker_imports(const struct link_map *map, const char *name)
{
    return (dynamic_value(map, DT_PLTREL) == DT_RELA &&
            relocates_undefined(map, DT_JMPREL, DT_PLTRELSZ, name)) ||
           relocates_undefined(map, DT_RELA, DT_RELASZ, name);
}

bool linker_precedes(const struct link_map *first,
                     const struct link_map *second)
{
    for (const struct link_map *map = first->l_next; map != NULL;
         map = map->l_next)
        if (map == second)
            return true;
    return false;
}
