/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A stand-in for libcuda and libamdhip64, after cuda.h 13.2 and
 * hip_runtime_api.h 5.2 and 6. As theirs, its copies need a current context,
 * stay within the allocation, and take no pitch below the width. HIP's also fail
 * unless the allocation's device is current. A stream copies only when it is
 * waited for.
 */
#include "gpu_stand_in.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

/* The vendors' headers have the prototypes. */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"

enum {
    INVALID_VALUE = 1,
    INVALID_CONTEXT = 201,
    NOT_FOUND = 500,
    NOT_READY = 600,
    ILLEGAL_ADDRESS = 700,
    CAPTURE_UNSUPPORTED = 900,
};

struct stand_in stand_in;
static int context; /* its address is the only one */

static thread_local int capture_mode;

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

    stand_in.has_waited |= stand_in.is_busy;
    if (stand_in.is_capturing && capture_mode != 2)
        return CAPTURE_UNSUPPORTED;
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

/* --- Streams, events and pinned memory, of both vendors --- */

#define ALSO(name, as) [[gnu::alias(#as)]] typeof(as) name

struct stream {
    bool follows_default;
    size_t count;
    struct memcpy_2d copies[4096];
};

static struct {
    uintptr_t begin;
    size_t size;
} pinned[128];
static unsigned npinned;

int cuMemHostRegister_v2(void *host, size_t size, unsigned flags)
{
    if (flags != 1 || npinned == 128)
        return INVALID_VALUE;
    pinned[npinned].begin = (uintptr_t)host;
    pinned[npinned++].size = size;
    return 0;
}
ALSO(hipHostRegister, cuMemHostRegister_v2);

int cuStreamCreate(struct stream **stream, unsigned flags)
{
    if (flags != 1 || (*stream = calloc(1, sizeof(**stream))) == NULL)
        return INVALID_VALUE;
    stand_in.nstreams++;
    return 0;
}
ALSO(hipStreamCreateWithFlags, cuStreamCreate);

int cuStreamDestroy_v2(struct stream *stream)
{
    stand_in.nstreams -= stream->count == 0;
    free(stream);
    return 0;
}
ALSO(hipStreamDestroy, cuStreamDestroy_v2);

/* An event tells whether it was recorded in the default stream. */
int cuEventCreate(bool **event, unsigned flags)
{
    stand_in.nevents++;
    return (*event = calloc(1, sizeof(**event))) == NULL;
}
ALSO(hipEventCreateWithFlags, cuEventCreate);

int cuEventRecord(bool *event, void *stream)
{
    *event = stream == NULL;
    return 0;
}
ALSO(hipEventRecord, cuEventRecord);

int cuEventDestroy_v2(bool *event)
{
    stand_in.nevents--;
    free(event);
    return 0;
}
ALSO(hipEventDestroy, cuEventDestroy_v2);

int cuStreamWaitEvent(struct stream *stream, const bool *event, unsigned flags)
{
    stream->follows_default = *event;
    return 0;
}
ALSO(hipStreamWaitEvent, cuStreamWaitEvent);

int cuStreamQuery(const struct stream *stream)
{
    if (stand_in.is_capturing && capture_mode != 2)
        return CAPTURE_UNSUPPORTED;
    return stream->follows_default && stand_in.is_busy ? NOT_READY : 0;
}
ALSO(hipStreamQuery, cuStreamQuery);

int cuThreadExchangeStreamCaptureMode(int *mode)
{
    int before = capture_mode;

    capture_mode = *mode;
    stand_in.nrelaxed += (capture_mode == 2) - (before == 2);
    *mode = before;
    return 0;
}
ALSO(hipThreadExchangeStreamCaptureMode, cuThreadExchangeStreamCaptureMode);

int cuMemcpy2DAsync_v2(const struct memcpy_2d *p, struct stream *stream)
{
    if (!stream->follows_default || stream->count == 4096)
        return INVALID_VALUE;
    stream->copies[stream->count++] = *p;
    return 0;
}

int hipMemcpy2DAsync(void *to, size_t to_pitch, void *from, size_t from_pitch,
                     size_t width, size_t height, int kind, void *stream)
{
    const struct memcpy_2d p = {.src_type = kind,
                                .src_host = from,
                                .src_device = (uintptr_t)from,
                                .src_pitch = from_pitch,
                                .dst_type = 3 - kind,
                                .dst_host = to,
                                .dst_device = (uintptr_t)to,
                                .dst_pitch = to_pitch,
                                .width = width,
                                .height = height};

    return cuMemcpy2DAsync_v2(&p, stream);
}

int hipMemcpyAsync(void *to, void *from, size_t size, int kind, void *stream)
{
    return hipMemcpy2DAsync(to, size, from, size, size, 1, kind, stream);
}

int cuMemcpyHtoDAsync_v2(uint64_t to, void *from, size_t size, void *stream)
{
    return hipMemcpyAsync((void *)to, from, size, 1, stream);
}

int cuMemcpyDtoHAsync_v2(void *to, uint64_t from, size_t size, void *stream)
{
    return hipMemcpyAsync(to, (void *)from, size, 2, stream);
}

int hipStreamSynchronize(struct stream *stream)
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < stream->count; i++) {
        const struct memcpy_2d *p = &stream->copies[i];
        void *host = p->src_type == 1 ? p->src_host : p->dst_host;

        rc = cuMemcpy2DUnaligned_v2(p);
        for (unsigned k = 0; k < npinned; k++)
            if ((uintptr_t)host - pinned[k].begin < pinned[k].size)
                stand_in.streamed += p->width * p->height;
    }
    stream->count = 0;
    stand_in.is_in_flight = false;
    return rc;
}

/* --- The rest of CUDA, and of HIP --- */

int cuStreamSynchronize(void *stream)
{
    if (stream != NULL)
        return hipStreamSynchronize(stream);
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
