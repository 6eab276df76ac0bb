/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The constants, structs and calls that Capstan uses of cuda.h and
 * hip_runtime_api.h, so that it builds without them. tests/mpiio/gpu_headers.cc
 * compares them with the vendors'.
 *
 * Units    bytes.
 * Threads  as the vendors say.
 * Failure  the calls return the vendor's code; 0 is success.
 */
#ifndef CAPSTAN_ADIO_GPU_VENDORS_H
#define CAPSTAN_ADIO_GPU_VENDORS_H

#include <stddef.h>
#include <stdint.h>

enum {
    CU_MEMORYTYPE_HOST = 1,
    CU_MEMORYTYPE_DEVICE = 2,
    CU_POINTER_ATTRIBUTE_CONTEXT = 1,
    CU_POINTER_ATTRIBUTE_MEMORY_TYPE = 2,
    CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL = 9,
    CU_POINTER_ATTRIBUTE_RANGE_START_ADDR = 11,
    CU_POINTER_ATTRIBUTE_RANGE_SIZE = 12,
    STREAM_NON_BLOCKING = 1, /* these five are the same for both vendors */
    EVENT_DISABLE_TIMING = 2,
    HOST_REGISTER_PORTABLE = 1,
    CAPTURE_MODE_RELAXED = 2,
    ERROR_NOT_READY = 600,
    HIP_MEMCPY_HOST_TO_DEVICE = 1,
    HIP_MEMCPY_DEVICE_TO_HOST = 2,
    HIP_VERSION_6 = 60000000,
    HIP_5_MEMORY_TYPE_DEVICE = 1,
    HIP_6_MEMORY_TYPE_DEVICE = 2,
};

/* CUDA_MEMCPY2D */
struct cuda_rows {
    struct cuda_side {
        size_t x, y;
        int memory_type;
        void *host;
        uint64_t device;
        void *array;
        size_t pitch;
    } from, to;
    size_t width, height;
};

/* hipPointerAttribute_t, with room to grow. */
struct hip_attributes {
    int type, device;
    void *device_pointer, *host_pointer;
    int is_managed;
    unsigned flags;
    uint64_t reserved[8];
};

/* X(result, name, parameters) */
#define CUDA_CALLS(X)                                                          \
    X(int, cuPointerGetAttributes, (unsigned, int *, void **, uint64_t))       \
    X(int, cuMemcpyHtoD_v2, (uint64_t, const void *, size_t))                  \
    X(int, cuMemcpyDtoH_v2, (void *, uint64_t, size_t))                        \
    X(int, cuMemcpy2DUnaligned_v2, (const struct cuda_rows *))                 \
    X(int, cuStreamSynchronize, (void *))                                      \
    X(int, cuCtxPushCurrent_v2, (void *))                                      \
    X(int, cuCtxPopCurrent_v2, (void **))                                      \
    X(int, cuDeviceGet, (int *, int))                                          \
    X(int, cuDevicePrimaryCtxRetain, (void **, int))                           \
    X(int, cuDevicePrimaryCtxRelease_v2, (int))                                \
    X(int, cuGetErrorName, (int, const char **))
#define HIP_CALLS(X)                                                           \
    X(int, hipPointerGetAttributes, (struct hip_attributes *, const void *))   \
    X(int, hipRuntimeGetVersion, (int *))                                      \
    X(int, hipGetLastError, (void))                                            \
    X(int, hipMemcpy, (void *, const void *, size_t, int))                     \
    X(int, hipMemcpy2D,                                                        \
      (void *, size_t, const void *, size_t, size_t, size_t, int))             \
    X(const char *, hipGetErrorName, (int))
/* Copies are made without these too, if the library lacks them. */
#define HIP_OPTIONAL_CALLS(X)                                                  \
    X(int, hipMemGetAddressRange, (void **, size_t *, void *))                 \
    X(int, hipGetDevice, (int *))                                              \
    X(int, hipSetDevice, (int))

/* X(field, CUDA's name, HIP's name, parameters). Without one of these calls, or of
 * the next, copies take the default stream. */
#define STREAM_CALLS(X)                                                        \
    X(create, cuStreamCreate, hipStreamCreateWithFlags, (void **, unsigned))   \
    X(destroy, cuStreamDestroy_v2, hipStreamDestroy, (void *))                 \
    X(wait, cuStreamSynchronize, hipStreamSynchronize, (void *))               \
    X(wait_event, cuStreamWaitEvent, hipStreamWaitEvent,                       \
      (void *, void *, unsigned))                                              \
    X(event_create, cuEventCreate, hipEventCreateWithFlags,                    \
      (void **, unsigned))                                                     \
    X(event_record, cuEventRecord, hipEventRecord, (void *, void *))           \
    X(event_destroy, cuEventDestroy_v2, hipEventDestroy, (void *))
#define CUDA_ASYNC_CALLS(X)                                                    \
    X(int, cuMemcpyHtoDAsync_v2, (uint64_t, const void *, size_t, void *))     \
    X(int, cuMemcpyDtoHAsync_v2, (void *, uint64_t, size_t, void *))           \
    X(int, cuMemcpy2DAsync_v2, (const struct cuda_rows *, void *))
#define HIP_ASYNC_CALLS(X)                                                     \
    X(int, hipMemcpyAsync, (void *, const void *, size_t, int, void *))        \
    X(int, hipMemcpy2DAsync,                                                   \
      (void *, size_t, const void *, size_t, size_t, size_t, int, void *))

/* Likewise; each of these is left out if the library lacks it. */
#define OPTIONAL_CALLS(X)                                                      \
    X(pin, cuMemHostRegister_v2, hipHostRegister, (void *, size_t, unsigned))  \
    X(query, cuStreamQuery, hipStreamQuery, (void *))                          \
    X(swap_capture_mode, cuThreadExchangeStreamCaptureMode,                    \
      hipThreadExchangeStreamCaptureMode, (int *))

#endif
