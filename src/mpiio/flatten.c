/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Flattens an MPI datatype into a struct flat by its constructors (datatype.h).
 *
 * The inner type is flattened once, and repeated as the constructor says.
 * Repeats of one block or one vector are a vector, so a vector of any length
 * costs one step, and an indexed type one for each of its blocks. A derived type
 * keeps its flat as an attribute, so that it is flattened once and the flat goes
 * when the type does.
 *
 * Possible failure modes are: no memory; a constructor that MPI-4 does not have.
 * When only the attribute cannot be set the flat is made anew next time.
 */
#include "datatype.h"

/* `count` times something, `stride` bytes apart, from `disp` on. */
struct repeat {
    int64_t disp, stride, count;
};

static int make_flat(MPI_Datatype type, struct flat **flat_out);

static int push(struct flat *flat, const struct flat *inner, struct repeat r)
{
    const struct flat_vec *vec = inner->vecs;
    int rc = 0;

    if (inner->nvecs == 0)
        return 0;
    if (inner->nvecs == 1 && vec->count == 1)
        return flat_push_blocks(flat, r.disp + vec->disp, vec->length, r.stride,
                                (uint64_t)r.count);
    if (inner->nvecs == 1 && r.stride == vec->stride * (int64_t)vec->count)
        return flat_push_blocks(flat, r.disp + vec->disp, vec->length,
                                vec->stride, vec->count * (uint64_t)r.count);
    for (int64_t i = 0; i < r.count && rc == 0; i++)
        for (size_t v = 0; v < inner->nvecs && rc == 0; v++)
            rc = flat_push_blocks(flat, r.disp + i * r.stride + vec[v].disp,
                                  vec[v].length, vec[v].stride, vec[v].count);
    return rc;
}

/* Append r.count blocks to flat, each of `length` consecutive `inner` types. */
static int push_blocks(struct flat *flat, const struct flat *inner,
                       int64_t length, struct repeat r)
{
    struct flat *block;
    int rc;

    if (r.count == 0)
        return 0;
    if (length == 1)
        return push(flat, inner, r);
    rc = flat_create(&block);
    if (rc != 0)
        return rc;
    rc = push(block, inner, (struct repeat){0, inner->extent, length});
    flat_end(block, 0, 0);
    if (rc == 0)
        rc = push(flat, block, r);
    flat_put(&block);
    return rc;
}

static int push_indexed(struct flat *flat, const struct flat *inner,
                        int combiner, const MPI_Aint *n)
{
    bool has_lengths =
        combiner == MPI_COMBINER_INDEXED || combiner == MPI_COMBINER_HINDEXED;
    bool is_in_bytes = combiner == MPI_COMBINER_HINDEXED ||
                       combiner == MPI_COMBINER_HINDEXED_BLOCK;
    const MPI_Aint *disps = n + 1 + (has_lengths ? n[0] : 1);
    int64_t unit = is_in_bytes ? 1 : inner->extent;
    int rc = 0;

    for (MPI_Aint i = 0; i < n[0] && rc == 0; i++) {
        int64_t length = n[has_lengths ? 1 + i : 1];

        if (inner->is_contiguous)
            rc = flat_push(flat, disps[i] * unit,
                           (uint64_t)length * inner->size);
        else
            rc = push(flat, inner,
                      (struct repeat){disps[i] * unit, inner->extent, length});
    }
    return rc;
}

/* A dimension of an array: blocks of elements, `cycle` apart, up to `size`. */
struct dimension {
    int64_t size, first, block, cycle;
};

static struct dimension subarray_dimension(const MPI_Aint *n, MPI_Aint d)
{
    MPI_Aint size = n[1 + d];

    return (struct dimension){size, n[1 + 2 * n[0] + d], n[1 + n[0] + d], size};
}

/* Compute the blocks that a darray's rank owns in dimension d (MPI-3.1, 4.1.4).
 * The grid of processes is row-major in either order. */
static struct dimension darray_dimension(const MPI_Aint *n, MPI_Aint d)
{
    MPI_Aint ndims = n[2], rank = n[1], size = n[3 + d];
    MPI_Aint how = n[3 + ndims + d], block = n[3 + 2 * ndims + d];
    const MPI_Aint *grid = n + 3 + 3 * ndims;

    /* Open MPI divides it in C's order, if the grid is not 1 wide there. */
    if (how == MPI_DISTRIBUTE_NONE && n[3 + 4 * ndims] != MPI_ORDER_C)
        return (struct dimension){size, 0, size, size};
    for (MPI_Aint k = ndims - 1; k > d; k--)
        rank /= grid[k];
    if (block == MPI_DISTRIBUTE_DFLT_DARG || how == MPI_DISTRIBUTE_NONE)
        block =
            how == MPI_DISTRIBUTE_CYCLIC ? 1 : (size + grid[d] - 1) / grid[d];
    return (struct dimension){size, rank % grid[d] * block, block,
                              grid[d] * block};
}

/* Append one array dimension: its whole blocks, then any truncated last one. */
static int push_dimension(struct flat *flat, const struct flat *inner,
                          struct dimension d)
{
    int64_t unit = inner->extent, room = d.size - d.first, whole, rest;
    int rc;

    if (room <= 0 || d.block <= 0)
        return 0;
    whole = room < d.block ? 0 : (room - d.block) / d.cycle + 1;
    rest = d.first + whole * d.cycle;
    rc = push_blocks(flat, inner, d.block,
                     (struct repeat){d.first * unit, d.cycle * unit, whole});
    if (rc != 0 || rest >= d.size)
        return rc;
    return push(flat, inner, (struct repeat){rest * unit, unit, d.size - rest});
}

/* Flatten a subarray or darray, from the fastest-varying dimension outward. */
static int push_array(struct flat *flat, struct flat *element, bool is_darray,
                      const MPI_Aint *n)
{
    MPI_Aint ndims = n[is_darray ? 2 : 0];
    MPI_Aint order = n[is_darray ? 3 + 4 * ndims : 1 + 3 * ndims];
    struct flat *inner = flat_get(element);
    int rc = 0;

    for (MPI_Aint i = 0; i < ndims && rc == 0; i++) {
        MPI_Aint d = order == MPI_ORDER_C ? ndims - 1 - i : i;
        struct dimension dimension =
            is_darray ? darray_dimension(n, d) : subarray_dimension(n, d);
        struct flat *outer;

        if (i == ndims - 1) {
            rc = push_dimension(flat, inner, dimension);
        } else if ((rc = flat_create(&outer)) == 0) {
            rc = push_dimension(outer, inner, dimension);
            flat_end(outer, 0, dimension.size * inner->extent);
            flat_put(&inner);
            inner = outer;
        }
    }
    flat_put(&inner);
    return rc;
}

/* Append the blocks that a constructor lays out of its i-th type, `inner`. */
static int push_part(struct flat *flat, const struct datatype_parts *parts,
                     size_t i, struct flat *inner)
{
    const MPI_Aint *n = parts->numbers;
    int64_t extent = inner->extent;

    switch (parts->combiner) {
    case MPI_COMBINER_DUP:
    case MPI_COMBINER_RESIZED:
        return push(flat, inner, (struct repeat){0, extent, 1});
    case MPI_COMBINER_CONTIGUOUS:
        return push(flat, inner, (struct repeat){0, extent, n[0]});
    case MPI_COMBINER_VECTOR:
        return push_blocks(flat, inner, n[1],
                           (struct repeat){0, n[2] * extent, n[0]});
    case MPI_COMBINER_HVECTOR:
        return push_blocks(flat, inner, n[1], (struct repeat){0, n[2], n[0]});
    case MPI_COMBINER_INDEXED:
    case MPI_COMBINER_HINDEXED:
    case MPI_COMBINER_INDEXED_BLOCK:
    case MPI_COMBINER_HINDEXED_BLOCK:
        return push_indexed(flat, inner, parts->combiner, n);
    case MPI_COMBINER_STRUCT:
        return push(
            flat, inner,
            (struct repeat){n[1 + parts->ntypes + i], extent, n[1 + i]});
    case MPI_COMBINER_SUBARRAY:
    case MPI_COMBINER_DARRAY:
        return push_array(flat, inner, parts->combiner == MPI_COMBINER_DARRAY,
                          n);
    default:
        return -FACE_TYPE;
    }
}

/* Append a predefined type: one block, or two for a pair with a hole before its
 * int, such as MPI_SHORT_INT. */
static int push_predefined(struct flat *flat, MPI_Datatype type)
{
    uint64_t size = datatype_size(type);
    MPI_Count lb, extent;
    int rc;

    PMPI_Type_get_true_extent_x(type, &lb, &extent);
    if (size == (uint64_t)extent || size < sizeof(int))
        return flat_push(flat, lb, size);
    rc = flat_push(flat, lb, size - sizeof(int));
    return rc != 0 ? rc
                   : flat_push(flat, lb + extent - (int64_t)sizeof(int),
                               sizeof(int));
}

static int push_derived(struct flat *flat, MPI_Datatype type)
{
    struct datatype_parts parts;
    struct flat *inner = NULL;
    int rc = datatype_parts_init(&parts, type);

    if (rc != 0)
        return rc;
    for (size_t i = 0; i < parts.ntypes && rc == 0; i++) {
        if (i == 0 || parts.types[i] != parts.types[i - 1]) {
            flat_put(&inner);
            rc = make_flat(parts.types[i], &inner);
        }
        if (rc == 0)
            rc = push_part(flat, &parts, i, inner);
    }
    flat_put(&inner);
    datatype_parts_fini(&parts);
    return rc;
}

static int make_flat(MPI_Datatype type, struct flat **flat_out)
{
    MPI_Count lb, extent;
    struct flat *flat;
    int rc = flat_create(&flat);

    if (rc != 0)
        return rc;
    rc = face_process.shell->push_type != NULL
             ? face_process.shell->push_type(flat, type)
         : datatype_is_predefined(type) ? push_predefined(flat, type)
                                        : push_derived(flat, type);
    PMPI_Type_get_extent_x(type, &lb, &extent);
    flat_end(flat, lb, extent);
    if (rc == 0 && flat->size != datatype_size(type))
        rc = -FACE_TYPE;
    if (rc != 0)
        flat_put(&flat);
    *flat_out = flat;
    return rc;
}

static int delete_attribute(MPI_Datatype type, int keyval, void *value,
                            void *state)
{
    struct flat *flat = value;

    flat_put(&flat);
    return MPI_SUCCESS;
}

/* Get a type's cached flat, or make and cache it; under face_process.lock. */
static int find_or_make(MPI_Datatype type, struct flat **flat_out)
{
    struct flat *flat = NULL;
    int rc, keyval, is_there = 0;

    if (face_process.type_keyval == MPI_KEYVAL_INVALID)
        PMPI_Type_create_keyval(MPI_TYPE_NULL_COPY_FN, delete_attribute,
                                &face_process.type_keyval, NULL);
    keyval = face_process.type_keyval;
    if (keyval != MPI_KEYVAL_INVALID)
        PMPI_Type_get_attr(type, keyval, &flat, &is_there);
    if (is_there) {
        *flat_out = flat_get(flat);
        return 0;
    }
    rc = make_flat(type, &flat);
    if (rc != 0)
        return rc;
    if (keyval != MPI_KEYVAL_INVALID &&
        PMPI_Type_set_attr(type, keyval, flat) == MPI_SUCCESS)
        flat_get(flat);
    *flat_out = flat;
    return 0;
}

int face_flatten(MPI_Datatype type, struct flat **flat_out)
{
    int rc;

    if (datatype_is_predefined(type))
        return make_flat(type, flat_out);
    pthread_mutex_lock(&face_process.lock);
    rc = find_or_make(type, flat_out);
    pthread_mutex_unlock(&face_process.lock);
    return rc;
}
