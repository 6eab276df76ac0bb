/* SPDX-License-Identifier: BSD-3-Clause */
/* Complex and boolean numbers are those of h5py: a struct of r and i, and an
 * enum of FALSE and TRUE. */
#include "loader/hdf5/type_hdf5.h"

#include "loader/format/type.h"

#include <hdf5.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static char order_of(hid_t type)
{
    if (H5Tget_size(type) == 1)
        return '|';
    return H5Tget_order(type) == H5T_ORDER_BE ? '>' : '<';
}

/* True for the IEEE 754 formats of 16, 32 and 64 bits, which CPUs have. */
static bool is_ieee(hid_t type)
{
    static const struct {
        size_t size, exponent, mantissa;
    } known[] = {{2, 5, 10}, {4, 8, 23}, {8, 11, 52}};
    size_t sign, at, size, mantissa_at, mantissa;

    if (H5Tget_fields(type, &sign, &at, &size, &mantissa_at, &mantissa) < 0)
        return false;
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++)
        if (H5Tget_size(type) == known[i].size && size == known[i].exponent &&
            mantissa == known[i].mantissa && mantissa_at == 0 &&
            at == mantissa && sign == size + mantissa &&
            H5Tget_ebias(type) == ((size_t)1 << (size - 1)) - 1)
            return true;
    return false;
}

static bool is_whole(hid_t type)
{
    return H5Tget_precision(type) == H5Tget_size(type) * 8;
}

static bool is_boolean(hid_t type)
{
    char *name =
        H5Tget_nmembers(type) == 2 ? H5Tget_member_name(type, 0) : NULL;
    bool is_it =
        name != NULL && H5Tget_size(type) == 1 && strcmp(name, "FALSE") == 0;

    H5free_memory(name);
    return is_it;
}

/* True if the type is a complex number as h5py stores it: a pair r, i. */
static bool is_complex(hid_t type)
{
    bool is_it = H5Tget_nmembers(type) == 2;

    for (unsigned i = 0; is_it && i < 2; i++) {
        char *name = H5Tget_member_name(type, i);
        hid_t part = H5Tget_member_type(type, i);

        is_it = name != NULL && strcmp(name, i == 0 ? "r" : "i") == 0 &&
                H5Tget_class(part) == H5T_FLOAT && is_ieee(part) &&
                H5Tget_size(part) * 2 == H5Tget_size(type);
        H5Tclose(part);
        H5free_memory(name);
    }
    return is_it;
}

static void write_string(FILE *out, const char *text)
{
    fputc('"', out);
    for (; *text != '\0'; text++)
        if (*text == '"' || *text == '\\' || (unsigned char)*text < ' ')
            fprintf(out, "\\u%04x", (unsigned char)*text);
        else
            fputc(*text, out);
    fputc('"', out);
}

static void write_plain(FILE *out, char order, char kind, size_t size)
{
    fprintf(out, "\"%c%c%zu\"", order, kind, size);
}

static void write_type(FILE *out, hid_t type);

/*
 * Write the padding between fields as a field: NumPy's lists have no offsets.
 */
static size_t write_hole(FILE *out, size_t from, size_t to)
{
    if (to > from)
        fprintf(out, "%s[\"\", \"|V%zu\"]", from > 0 ? ", " : "", to - from);
    return to;
}

static void write_field(FILE *out, hid_t type, unsigned i)
{
    hid_t field = H5Tget_member_type(type, i);
    char *name = H5Tget_member_name(type, i);

    fputc('[', out);
    write_string(out, name != NULL ? name : "");
    fputs(", ", out);
    if (H5Tget_class(field) == H5T_ARRAY) {
        hsize_t dims[H5S_MAX_RANK];
        int ndims = H5Tget_array_dims2(field, dims);
        hid_t base = H5Tget_super(field);

        write_type(out, base);
        H5Tclose(base);
        for (int k = 0; k < ndims; k++)
            fprintf(out, "%s%llu", k == 0 ? ", [" : ", ",
                    (unsigned long long)dims[k]);
        fputc(']', out);
    } else {
        write_type(out, field);
    }
    fputc(']', out);
    H5free_memory(name);
    H5Tclose(field);
}

/* True if the fields are in the order of their offsets. */
static bool is_ordered(hid_t type)
{
    int count = H5Tget_nmembers(type);
    size_t end = 0;

    for (int i = 0; i < count; i++) {
        hid_t field = H5Tget_member_type(type, (unsigned)i);
        size_t at = H5Tget_member_offset(type, (unsigned)i);

        if (at < end)
            count = 0;
        end = at + H5Tget_size(field);
        H5Tclose(field);
    }
    return count > 0;
}

static void write_struct(FILE *out, hid_t type)
{
    size_t at = 0;

    fputc('[', out);
    for (int i = 0; i < H5Tget_nmembers(type); i++) {
        hid_t field = H5Tget_member_type(type, (unsigned)i);

        at = write_hole(out, at, H5Tget_member_offset(type, (unsigned)i));
        if (at > 0)
            fputs(", ", out);
        write_field(out, type, (unsigned)i);
        at += H5Tget_size(field);
        H5Tclose(field);
    }
    write_hole(out, at, H5Tget_size(type));
    fputc(']', out);
}

static void write_enum(FILE *out, hid_t type)
{
    hid_t base = H5Tget_super(type);

    if (is_boolean(type))
        write_plain(out, '|', 'b', 1);
    else
        write_type(out, base);
    H5Tclose(base);
}

static void write_type(FILE *out, hid_t type)
{
    H5T_class_t class = H5Tget_class(type);
    size_t size = H5Tget_size(type);

    if ((class == H5T_INTEGER || class == H5T_BITFIELD) && is_whole(type) &&
        (size & (size - 1)) == 0 && size <= 8)
        write_plain(
            out, order_of(type),
            class == H5T_INTEGER && H5Tget_sign(type) == H5T_SGN_2 ? 'i' : 'u',
            size);
    else if (class == H5T_FLOAT && is_ieee(type))
        write_plain(out, order_of(type), 'f', size);
    else if (class == H5T_STRING)
        write_plain(out, '|', 'S', size);
    else if (class == H5T_ENUM)
        write_enum(out, type);
    else if (class == H5T_COMPOUND && is_complex(type)) {
        hid_t part = H5Tget_member_type(type, 0);

        write_plain(out, order_of(part), 'c', size);
        H5Tclose(part);
    } else if (class == H5T_COMPOUND && is_ordered(type))
        write_struct(out, type);
    else
        write_plain(out, '|', 'V', size);
}

char *type_hdf5(int64_t type, const uint64_t *dims, unsigned ndims)
{
    struct type row = {.ndims = ndims};
    hsize_t more[H5S_MAX_RANK];
    hid_t base = H5Tcopy(type);
    char *name = NULL, *json = NULL;
    size_t size;
    FILE *out = open_memstream(&name, &size);

    for (unsigned i = 0; i < ndims && i < TYPE_DIMS_MAX; i++)
        row.dims[i] = (int64_t)dims[i];
    while (H5Tget_class(base) == H5T_ARRAY) {
        int count = H5Tget_array_dims2(base, more);
        hid_t inner = H5Tget_super(base);

        for (int i = 0; i < count && row.ndims < TYPE_DIMS_MAX; i++)
            row.dims[row.ndims++] = (int64_t)more[i];
        H5Tclose(base);
        base = inner;
    }
    if (out != NULL) {
        write_type(out, base);
        if (fclose(out) == 0 && row.ndims <= TYPE_DIMS_MAX)
            json = type_write(&row, name);
    }
    H5Tclose(base);
    free(name);
    return json;
}
