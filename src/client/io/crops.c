/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A shape is learned when a plane ends, and is found again by its rows' length. It is
 * forgotten when reads of that length form no plane, so shuffled samples pay for one
 * wrong prediction at most.
 */
#include "client/io/crops.h"

#include "base/number.h"

#define ROWS_MIN 4u /* fewer may be equidistant by chance */

/* @return CROP_SHAPES if no shape has rows of this length. */
static unsigned find(const struct crops *crops, uint64_t length)
{
    unsigned i = 0;

    while (i < CROP_SHAPES && (crops->shapes[i].plane.nrows == 0 ||
                               crops->shapes[i].plane.length != length))
        i++;
    return i;
}

static bool is_next_row(const struct plane *plane, uint64_t offset,
                        uint64_t length)
{
    if (length != plane->length || offset <= plane->offset + length)
        return false;
    return plane->nrows == 1 ||
           offset - plane->offset == plane->nrows * plane->stride;
}

static void end_plane(struct crops *crops)
{
    const struct plane *plane = &crops->reading;
    unsigned i = find(crops, plane->length);

    if (plane->nrows < ROWS_MIN ||
        plane->nrows * plane->length > CROP_PLANE_MAX) {
        if (i < CROP_SHAPES)
            crops->shapes[i].plane.nrows = 0;
    } else if (i < CROP_SHAPES) {
        crops->shapes[i].plane = *plane;
    } else {
        crops->shapes[crops->nreplaced++ % CROP_SHAPES] = (struct crop_shape){
            .plane = *plane, .nplanes = 1, .last_nplanes = 1};
    }
}

/* Any two planes have a distance, so it counts only from the third on. */
static void begin_plane(struct crop_shape *shape, uint64_t offset)
{
    uint64_t distance = offset - shape->plane.offset;

    if (distance == shape->distance) {
        shape->nplanes++;
    } else if (shape->nplanes > 2) {
        shape->last_nplanes = shape->nplanes;
        shape->nplanes = 1;
    } else {
        shape->distance = distance;
        shape->last_nplanes = 1;
        shape->nplanes = 2;
    }
    shape->plane.offset = offset;
}

/* A crop is expected to be as long as the last. Beyond that, it grows by half. */
static uint64_t planes_left(const struct crop_shape *shape)
{
    const struct plane *plane = &shape->plane;

    if (shape->distance > INT32_MAX ||
        shape->distance / plane->nrows < plane->stride)
        return 1; /* the planes go backwards, or interleave */
    return shape->nplanes <= shape->last_nplanes
               ? shape->last_nplanes - shape->nplanes + 1
               : greatest(shape->nplanes / 2, 1);
}

bool crops_note(struct crops *crops, uint64_t offset, uint64_t length,
                struct crop *rest_out)
{
    struct plane *reading = &crops->reading;
    struct crop_shape *shape;
    unsigned i;

    if (is_next_row(reading, offset, length)) {
        if (reading->nrows++ == 1)
            reading->stride = offset - reading->offset;
        return false;
    }
    end_plane(crops);
    *reading = (struct plane){.offset = offset, .length = length, .nrows = 1};
    i = find(crops, length);
    if (i == CROP_SHAPES)
        return false;
    shape = &crops->shapes[i];
    begin_plane(shape, offset);
    *rest_out =
        (struct crop){shape->plane, shape->distance, planes_left(shape)};
    return true;
}

bool crops_is_within(const struct crops *crops)
{
    const struct plane *reading = &crops->reading;
    unsigned i = find(crops, reading->length);

    return i < CROP_SHAPES && reading->nrows <= crops->shapes[i].plane.nrows &&
           (reading->nrows == 1 ||
            reading->stride == crops->shapes[i].plane.stride);
}
