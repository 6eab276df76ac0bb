/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * MPI tells a constructor's numbers in three arrays, by their C type. One after
 * the other they are in the order of its parameters, except for subarrays and
 * darrays with large counts (MPI-4.0, 5.1.13).
 *
 * Possible failure modes are: no memory.
 */
#include "datatype.h"

#include "base/mem.h"

#include <string.h>

struct envelope {
    MPI_Count nints, naddrs, nlarge, ntypes;
    int combiner;
};

/* MPI-4's functions for large counts, or NULL. The header cannot tell: MPICH and Intel
 * MPI are libmpi.so.12 with and without them. */
[[gnu::weakref("PMPI_Type_get_envelope_c")]] static int
get_large_envelope(MPI_Datatype type, MPI_Count *nints, MPI_Count *naddrs,
                   MPI_Count *nlarge, MPI_Count *ntypes, int *combiner);
[[gnu::weakref("PMPI_Type_get_contents_c")]] static int
get_large_contents(MPI_Datatype type, MPI_Count nints, MPI_Count naddrs,
                   MPI_Count nlarge, MPI_Count ntypes, int *ints,
                   MPI_Aint *addrs, MPI_Count *large, MPI_Datatype *types);

static struct envelope envelope_of(MPI_Datatype type)
{
    struct envelope e = {0};
    int nints, naddrs, ntypes;

    if (get_large_envelope != NULL) {
        get_large_envelope(type, &e.nints, &e.naddrs, &e.nlarge, &e.ntypes,
                           &e.combiner);
        return e;
    }
    PMPI_Type_get_envelope(type, &nints, &naddrs, &ntypes, &e.combiner);
    return (struct envelope){nints, naddrs, 0, ntypes, e.combiner};
}

static bool is_predefined(int combiner)
{
    return combiner == MPI_COMBINER_NAMED ||
           combiner == MPI_COMBINER_F90_REAL ||
           combiner == MPI_COMBINER_F90_COMPLEX ||
           combiner == MPI_COMBINER_F90_INTEGER;
}

/* Count the ints that precede the addresses or large counts. */
static size_t ints_before(const struct envelope *e)
{
    if (e->nlarge > 0 && e->combiner == MPI_COMBINER_SUBARRAY)
        return 1;
    if (e->nlarge > 0 && e->combiner == MPI_COMBINER_DARRAY)
        return 3;
    return (size_t)e->nints;
}

static size_t counts_of(const struct datatype_parts *parts, size_t nnumbers)
{
    switch (parts->combiner) {
    case MPI_COMBINER_RESIZED:
        return 0;
    case MPI_COMBINER_HVECTOR:
    case MPI_COMBINER_HINDEXED_BLOCK:
        return 2;
    case MPI_COMBINER_HINDEXED:
    case MPI_COMBINER_STRUCT:
        return 1 + (size_t)parts->numbers[0];
    default:
        return nnumbers;
    }
}

/*
 * Read a type's contents in the order of its constructor's parameters. A type
 * has addresses or large counts, never both.
 */
static void fill(struct datatype_parts *parts, MPI_Datatype type,
                 const struct envelope *e, int *ints)
{
    size_t before = ints_before(e), nwide = (size_t)(e->naddrs + e->nlarge);
    MPI_Aint *wide = parts->numbers + before;

    static_assert(sizeof(MPI_Count) == sizeof(MPI_Aint), "they share an array");
    if (get_large_contents != NULL)
        get_large_contents(type, e->nints, e->naddrs, e->nlarge, e->ntypes,
                           ints, wide, (MPI_Count *)wide, parts->types);
    else
        PMPI_Type_get_contents(type, (int)e->nints, (int)e->naddrs,
                               (int)e->ntypes, ints, wide, parts->types);
    for (size_t i = 0; i < (size_t)e->nints; i++)
        parts->numbers[i < before ? i : i + nwide] = ints[i];
    parts->ntypes = (size_t)e->ntypes;
    parts->ncounts = counts_of(parts, (size_t)e->nints + nwide);
}

int datatype_parts_init(struct datatype_parts *parts, MPI_Datatype type)
{
    struct envelope e = envelope_of(type);
    size_t nnumbers = (size_t)(e.nints + e.naddrs + e.nlarge);
    int *ints, rc = 0;

    *parts = (struct datatype_parts){.combiner = e.combiner};
    if (is_predefined(e.combiner))
        return 0;
    ints = mem_grow(NULL, (size_t)e.nints + 1, sizeof(*ints));
    parts->numbers = mem_grow(NULL, nnumbers + 1, sizeof(MPI_Aint));
    parts->types = mem_grow(NULL, (size_t)e.ntypes + 1, sizeof(MPI_Datatype));
    if (ints != NULL && parts->numbers != NULL && parts->types != NULL) {
        fill(parts, type, &e, ints);
    } else {
        datatype_parts_fini(parts);
        rc = -ENOMEM;
    }
    free(ints);
    return rc;
}

void datatype_parts_fini(struct datatype_parts *parts)
{
    for (size_t i = 0; i < parts->ntypes; i++)
        if (!datatype_is_predefined(parts->types[i]))
            PMPI_Type_free(&parts->types[i]);
    free(parts->numbers);
    free(parts->types);
}

bool datatype_is_predefined(MPI_Datatype type)
{
    return type == MPI_BYTE || is_predefined(envelope_of(type).combiner);
}

bool datatype_is_plain(MPI_Datatype type)
{
    MPI_Count lb, extent;

    if (type == MPI_BYTE)
        return true;
    PMPI_Type_get_extent_x(type, &lb, &extent);
    return (uint64_t)extent == datatype_size(type) &&
           datatype_is_predefined(type);
}

bool datatype_is_committed(MPI_Datatype type, const struct adio_file *adio)
{
    const struct face_shell *shell = face_process.shell;

    return shell->is_committed == NULL || datatype_is_predefined(type) ||
           shell->is_committed(type, adio->comm);
}

uint64_t datatype_size(MPI_Datatype type)
{
    MPI_Count size = 1;

    if (type != MPI_BYTE)
        PMPI_Type_size_x(type, &size);
    return (uint64_t)size;
}

int datatype_hold(MPI_Datatype type, MPI_Datatype *kept_out)
{
    if (!datatype_is_predefined(type))
        type = face_process.shell->hold(type);
    *kept_out = type != MPI_DATATYPE_NULL ? type : MPI_BYTE;
    return type != MPI_DATATYPE_NULL ? 0 : -ENOMEM;
}

void datatype_drop(MPI_Datatype *kept)
{
    if (!datatype_is_predefined(*kept))
        face_process.shell->drop(*kept);
    *kept = MPI_BYTE;
}
