/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The representations, and the file's form of a datatype.
 *
 * The happy path: a datatype is taken apart by MPI_Type_get_contents, its
 * predefined types are replaced by as many bytes as they have in the file, and
 * the same constructors put it together again.
 *
 * Possible failure modes are: a name that nobody registered; a predefined type
 * without a form in the file; the program's functions.
 */
#include "datarep.h"
#include "datatype.h"

#include "base/mem.h"

#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

static struct face_rep external32 = {.name = "external32",
                                     .is_external32 = true};

/* The program's, for as long as it runs; the standard has no way to end one.
 * Guarded by face_process.lock while it grows. */
static struct face_rep users[DATAREP_USERS_MAX];
static unsigned nusers;

int datarep_find(const char *name, const struct face_rep **rep_out)
{
    *rep_out = NULL;
    if (strcasecmp(name, "native") == 0 || strcasecmp(name, "internal") == 0)
        return 0;
    if (strcasecmp(name, "external32") == 0) {
        *rep_out = &external32;
        return 0;
    }
    for (unsigned i = 0; i < nusers; i++)
        if (strcmp(name, users[i].name) == 0) {
            *rep_out = &users[i];
            return 0;
        }
    return -FACE_DATAREP;
}

static int add(const struct face_rep *rep)
{
    const struct face_rep *known;

    if (datarep_find(rep->name, &known) == 0)
        return MPI_ERR_DUP_DATAREP;
    if (nusers == DATAREP_USERS_MAX)
        return MPI_ERR_NO_MEM;
    users[nusers++] = *rep;
    return MPI_SUCCESS;
}

int datarep_register(const char *name, struct face_rep rep)
{
    int rc;

    if (name == NULL || rep.extent_fn == NULL || strlen(name) >= sizeof(rep.name))
        return MPI_ERR_ARG;
    memcpy(rep.name, name, strlen(name) + 1);
    pthread_mutex_lock(&face_process.lock);
    rc = add(&rep);
    pthread_mutex_unlock(&face_process.lock);
    return rc;
}

static int leaf(const struct face_rep *rep, MPI_Datatype type,
                MPI_Datatype *type_out)
{
    MPI_Aint size = 0;

    if (rep->is_external32)
        size = (MPI_Aint)external32_size(type);
    else if (rep->extent_fn(type, &size, rep->state) != MPI_SUCCESS)
        size = 0;
    if (size <= 0 || size > INT32_MAX)
        return -FACE_CONVERSION;
    PMPI_Type_contiguous((int)size, MPI_BYTE, type_out);
    return 0;
}

/* The same constructor over other types. @param i  the numbers, as ints. */
static int build(const struct datatype_parts *parts, int *i,
                 MPI_Datatype *types, MPI_Datatype *type_out)
{
    MPI_Aint *a = parts->numbers + parts->ncounts;
    int n = i[0];

    switch (parts->combiner) {
    case MPI_COMBINER_DUP:
        return PMPI_Type_dup(types[0], type_out);
    case MPI_COMBINER_CONTIGUOUS:
        return PMPI_Type_contiguous(n, types[0], type_out);
    case MPI_COMBINER_VECTOR:
        return PMPI_Type_vector(n, i[1], i[2], types[0], type_out);
    case MPI_COMBINER_HVECTOR:
        return PMPI_Type_create_hvector(n, i[1], a[0], types[0], type_out);
    case MPI_COMBINER_INDEXED:
        return PMPI_Type_indexed(n, i + 1, i + 1 + n, types[0], type_out);
    case MPI_COMBINER_HINDEXED:
        return PMPI_Type_create_hindexed(n, i + 1, a, types[0], type_out);
    case MPI_COMBINER_INDEXED_BLOCK:
        return PMPI_Type_create_indexed_block(n, i[1], i + 2, types[0],
                                              type_out);
    case MPI_COMBINER_HINDEXED_BLOCK:
        return PMPI_Type_create_hindexed_block(n, i[1], a, types[0], type_out);
    case MPI_COMBINER_STRUCT:
        return PMPI_Type_create_struct(n, i + 1, a, types, type_out);
    case MPI_COMBINER_SUBARRAY:
        return PMPI_Type_create_subarray(n, i + 1, i + 1 + n, i + 1 + 2 * n,
                                         i[1 + 3 * n], types[0], type_out);
    case MPI_COMBINER_DARRAY:
        n = i[2];
        return PMPI_Type_create_darray(i[0], i[1], n, i + 3, i + 3 + n,
                                       i + 3 + 2 * n, i + 3 + 3 * n,
                                       i[3 + 4 * n], types[0], type_out);
    case MPI_COMBINER_RESIZED:
        return PMPI_Type_create_resized(types[0], a[0], a[1], type_out);
    default:
        return MPI_ERR_TYPE;
    }
}

static int make_file_type(const struct face_rep *rep, MPI_Datatype type,
                          MPI_Datatype *type_out);

static int rebuild(const struct face_rep *rep,
                   const struct datatype_parts *parts, MPI_Datatype *type_out)
{
    MPI_Datatype *types = mem_calloc(parts->ntypes + 1, sizeof(*types));
    int *ints = mem_calloc(parts->ncounts + 1, sizeof(*ints));
    int rc = types == NULL || ints == NULL ? -ENOMEM : 0;
    size_t nmade = 0;

    for (size_t i = 0; rc == 0 && i < parts->ncounts; i++)
        if (ckd_add(&ints[i], parts->numbers[i], 0))
            rc = -FACE_CONVERSION;
    while (rc == 0 && nmade < parts->ntypes) {
        rc = make_file_type(rep, parts->types[nmade], &types[nmade]);
        nmade += rc == 0;
    }
    if (rc == 0 && build(parts, ints, types, type_out) != MPI_SUCCESS)
        rc = -FACE_CONVERSION;
    while (nmade > 0)
        PMPI_Type_free(&types[--nmade]);
    free(ints);
    free(types);
    return rc;
}

/* Uncommitted. */
static int make_file_type(const struct face_rep *rep, MPI_Datatype type,
                          MPI_Datatype *type_out)
{
    struct datatype_parts parts;
    int rc = datatype_parts_init(&parts, type);

    if (rc != 0)
        return rc;
    rc = datatype_is_predefined(type) ? leaf(rep, type, type_out)
                                      : rebuild(rep, &parts, type_out);
    datatype_parts_fini(&parts);
    return rc;
}

int datarep_file_type(const struct face_rep *rep, MPI_Datatype type,
                      MPI_Datatype *type_out)
{
    int rc = make_file_type(rep, type, type_out);

    if (rc == 0)
        PMPI_Type_commit(type_out);
    return rc;
}

/* Between memory and packed native bytes. */
static int pack(void *memory, MPI_Datatype type, uint64_t count, void *packed,
                bool is_unpack)
{
    struct flat *flat;
    uint8_t *to = packed;
    int rc = face_flatten(type, &flat);

    if (rc != 0)
        return rc;
    for (uint64_t n = 0; n < count; n++)
        for (size_t v = 0; v < flat->nvecs; v++) {
            const struct flat_vec *vec = &flat->vecs[v];
            int64_t disp = (int64_t)n * flat->extent + vec->disp;

            for (uint64_t i = 0; i < vec->count; i++, to += vec->length) {
                void *at = datatype_at(memory, disp + (int64_t)i * vec->stride);

                memcpy(is_unpack ? at : to, is_unpack ? to : at, vec->length);
            }
        }
    flat_put(&flat);
    return 0;
}

static int convert_external32(void *memory, MPI_Datatype type, uint64_t count,
                              void *file, bool is_to_file)
{
    uint64_t size = datatype_size(type) * count;
    void *packed = mem_calloc(1, size > 0 ? size : 1);
    int rc = packed == NULL ? -ENOMEM : 0;

    if (rc == 0 && is_to_file)
        rc = pack(memory, type, count, packed, false);
    if (rc == 0)
        rc = external32_convert(type, count, is_to_file, packed, file);
    if (rc == 0 && !is_to_file)
        rc = pack(memory, type, count, packed, true);
    free(packed);
    return rc;
}

static int call(const struct face_rep *rep, datarep_fn *fn, void *memory,
                MPI_Datatype type, uint64_t count, void *file)
{
    typedef int large_fn(void *, MPI_Datatype, MPI_Count, void *, MPI_Offset,
                         void *);
    int rc = MPI_ERR_COUNT;

    if (rep->is_large)
        rc = ((large_fn *)fn)(memory, type, (MPI_Count)count, file, 0,
                              rep->state);
    else if (count <= INT32_MAX)
        rc = ((MPI_Datarep_conversion_function *)fn)(memory, type, (int)count,
                                                     file, 0, rep->state);
    return rc == MPI_SUCCESS ? 0 : -FACE_CONVERSION;
}

int datarep_to_file(const struct face_rep *rep, const void *memory,
                    MPI_Datatype type, uint64_t count, void *file)
{
    if (rep->is_external32)
        return convert_external32((void *)memory, type, count, file, true);
    if (rep->write_fn == NULL)
        return pack((void *)memory, type, count, file, false);
    return call(rep, rep->write_fn, (void *)memory, type, count, file);
}

int datarep_from_file(const struct face_rep *rep, void *memory,
                      MPI_Datatype type, uint64_t count, const void *file)
{
    if (rep->is_external32)
        return convert_external32(memory, type, count, (void *)file, false);
    if (rep->read_fn == NULL)
        return pack(memory, type, count, (void *)file, true);
    return call(rep, rep->read_fn, memory, type, count, (void *)file);
}
