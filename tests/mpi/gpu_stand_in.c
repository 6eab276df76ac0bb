/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A stand-in for libcuda and libamdhip64, after cuda.h 13.2 and
 * hip_runtime_api.h 5.2 and 6. As theirs, its copies need a current context,
 * stay within the allocation, and take no pitch below the width. HIP's also fail
 * unless the allocation's device is current.
 */
#include "gpu_stand_in.h"

#include <stdint.h>
#include <string.h>

/* The vendors' headers have the prototypes. */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"

enum {
    INVALID_VALUE = 1,
    INVALID_CONTEXT = 201,
    NOT_FOUND = 500,
    ILLEGAL_ADDRESS = 700,
};

struct stand_in stand_in;
static int context; /* its address is the only one */

static bool is_device(uint64_t address)
{
    return address - (uintptr_t)stand_in.device < stand_in.size;
}

static size_t allocation_of(uint64_t address)
{
    return (address - (uintptr_t)stand_in.device) / stand_in.allocation;
}

static void *begin_of(uint64_t address)
{
    return stand_in.device + allocation_of(address) * stand_in.allocation;
}

static int device_of(uint64_t address)
{
    return 3 + (int)(allocation_of(address) % 2);
}

static int copy(uint64_t device, size_t pitch, void *host, size_t host_pitch,
                size_t width, size_t height, bool is_to_device)
{
    uint64_t last = device + (height - 1) * pitch + width - 1;

    if (pitch < width || pitch > INT32_MAX || host_pitch < width ||
        !is_device(device) || !is_device(last) ||
        allocation_of(device) != allocation_of(last))
        return INVALID_VALUE;
    if (stand_in.hip_version != 0 &&
        stand_in.current_device != device_of(device))
        return INVALID_VALUE;
    if (stand_in.hip_version == 0 && stand_in.npushed == 0)
        return INVALID_CONTEXT;
    if (stand_in.fail_countdown > 0 && --stand_in.fail_countdown == 0)
        return ILLEGAL_ADDRESS;
    for (size_t i = 0; i < height; i++) {
        void *there = stand_in.content + (device - (uintptr_t)stand_in.device) +
                      i * pitch;
        void *here = (char *)host + i * host_pitch;

        memcpy(is_to_device ? there : here, is_to_device ? here : there, width);
    }
    stand_in.ncopies++;
    if (width * height > stand_in.largest_copy)
        stand_in.largest_copy = width * height;
    stand_in.is_in_flight |= is_to_device && stand_in.hip_version == 0;
    return 0;
}

int cuPointerGetAttributes(unsigned n, int *attributes, void **data,
                           unsigned long long address)
{
    bool is_ours = stand_in.hip_version == 0 && is_device(address);

    for (unsigned i = 0; i < n; i++)
        if (attributes[i] == 1)
            *(void **)data[i] =
                is_ours && !stand_in.is_pooled ? &context : NULL;
        else if (attributes[i] == 2)
            *(unsigned *)data[i] = is_ours ? 2 : 0;
        else if (attributes[i] == 9)
            *(int *)data[i] = is_ours ? 3 : -2;
        else if (attributes[i] == 11)
            *(void **)data[i] = is_ours ? begin_of(address) : NULL;
        else if (attributes[i] == 12)
            *(size_t *)data[i] = is_ours ? stand_in.allocation : 0;
        else
            return INVALID_VALUE;
    return 0;
}

int cuMemcpyHtoD_v2(unsigned long long to, const void *from, size_t size)
{
    return copy(to, size, (void *)from, size, size, 1, true);
}

int cuMemcpyDtoH_v2(void *to, unsigned long long from, size_t size)
{
    return copy(from, size, to, size, size, 1, false);
}

struct memcpy_2d {
    size_t src_x, src_y;
    int src_type;
    void *src_host;
    unsigned long long src_device;
    void *src_array;
    size_t src_pitch, dst_x, dst_y;
    int dst_type;
    void *dst_host;
    unsigned long long dst_device;
    void *dst_array;
    size_t dst_pitch, width, height;
};

int cuMemcpy2DUnaligned_v2(const struct memcpy_2d *p)
{
    if (p->src_type == 1 && p->dst_type == 2)
        return copy(p->dst_device, p->dst_pitch, p->src_host, p->src_pitch,
                    p->width, p->height, true);
    if (p->src_type == 2 && p->dst_type == 1)
        return copy(p->src_device, p->src_pitch, p->dst_host, p->dst_pitch,
                    p->width, p->height, false);
    return INVALID_VALUE;
}

int cuStreamSynchronize(void *stream)
{
    if (stand_in.npushed == 0)
        return INVALID_CONTEXT;
    stand_in.is_in_flight = false;
    return 0;
}

int cuCtxPushCurrent_v2(void *pushed)
{
    stand_in.npushed += pushed == &context;
    return pushed == &context ? 0 : INVALID_CONTEXT;
}

int cuCtxPopCurrent_v2(void **popped)
{
    stand_in.npushed--;
    *popped = &context;
    return 0;
}

int cuDeviceGet(int *device, int ordinal)
{
    *device = 100 + ordinal;
    return 0;
}

int cuDevicePrimaryCtxRetain(void **retained, int device)
{
    stand_in.nretained++;
    *retained = device == 103 ? &context : NULL;
    return 0;
}

int cuDevicePrimaryCtxRelease_v2(int device)
{
    stand_in.nretained--;
    return 0;
}

int cuGetErrorName(int error, const char **name)
{
    *name = error == ILLEGAL_ADDRESS ? "CUDA_ERROR_ILLEGAL_ADDRESS"
                                     : "CUDA_ERROR_INVALID_VALUE";
    return 0;
}

struct hip_attributes {
    int type, device;
    void *device_pointer, *host_pointer;
    int is_managed;
    unsigned flags;
};

int hipPointerGetAttributes(struct hip_attributes *attributes, void *address)
{
    bool is_old = stand_in.hip_version < 60000000;

    stand_in.is_started = true;
    memset(attributes, 0, sizeof(*attributes));
    if (stand_in.hip_version == 0 || !is_device((uintptr_t)address))
        return is_old ? stand_in.last_error = INVALID_VALUE : 0;
    attributes->type = is_old ? 1 : 2;
    attributes->device = device_of((uintptr_t)address);
    attributes->device_pointer = address;
    return 0;
}

int hipMemGetAddressRange(void **begin, size_t *size, void *address)
{
    stand_in.is_started = true;
    if (!is_device((uintptr_t)address))
        return stand_in.last_error = NOT_FOUND;
    *begin = begin_of((uintptr_t)address);
    *size = stand_in.allocation;
    return 0;
}

int hipGetDevice(int *device)
{
    stand_in.is_started = true;
    *device = stand_in.current_device;
    return 0;
}

int hipSetDevice(int device)
{
    stand_in.is_started = true;
    stand_in.current_device = device;
    return 0;
}

int hipRuntimeGetVersion(int *version)
{
    stand_in.is_started = true;
    *version = stand_in.hip_version;
    return 0;
}

int hipGetLastError(void)
{
    int error = stand_in.last_error;

    stand_in.last_error = 0;
    return error;
}

int hipMemcpy2D(void *to, size_t to_pitch, const void *from, size_t from_pitch,
                size_t width, size_t height, int kind)
{
    if (kind == 1)
        return copy((uintptr_t)to, to_pitch, (void *)from, from_pitch, width,
                    height, true);
    return kind == 2 ? copy((uintptr_t)from, from_pitch, to, to_pitch, width,
                            height, false)
                     : INVALID_VALUE;
}

int hipMemcpy(void *to, const void *from, size_t size, int kind)
{
    return hipMemcpy2D(to, size, from, size, size, 1, kind);
}

const char *hipGetErrorName(int error)
{
    return error == ILLEGAL_ADDRESS ? "hipErrorIllegalAddress"
                                    : "hipErrorInvalidValue";
}
