/* SPDX-License-Identifier: BSD-3-Clause */
/* Compiles if adio/gpu/vendors.h agrees with cuda.h, or with -DWITH_HIP with HIP's. */
#ifdef WITH_HIP
#define __HIP_PLATFORM_AMD__
#include <hip/hip_runtime_api.h>
#define EITHER(cuda, hip) hip
#else
#include <cuda.h>
#define EITHER(cuda, hip) cuda
#endif

#include <stddef.h>
#include <stdint.h>
#include <type_traits>

namespace ours
{
#include "adio/gpu/vendors.h"
}

/* Equal for types that are passed alike. Handles and structs count as void. */
template <class T> constexpr size_t shape()
{
    if constexpr (std::is_pointer_v<T>)
        return 100 + shape<std::remove_pointer_t<T>>();
    else if constexpr (std::is_void_v<T> || std::is_class_v<T>)
        return 0;
    else
        return sizeof(T);
}

template <class R, class... A, class S, class... B>
constexpr bool is_alike(R (*)(A...), S (*)(B...))
{
    return shape<R>() == shape<S>() && ((shape<A>() == shape<B>()) && ...);
}

#define CALL(result, name, parameters) \
    static_assert(is_alike((result(*) parameters) nullptr, &::name), #name);
#define COMMON(field, cuda, hip, parameters) CALL(int, EITHER(cuda, hip), parameters)
#define VALUE(own, theirs) static_assert((int)ours::own == (int)(theirs));
#define FIELD(own, theirs) \
    static_assert(offsetof(Own, own) == offsetof(Theirs, theirs) && \
                  sizeof(Own().own) == sizeof(Theirs().theirs));

namespace ours
{
STREAM_CALLS(COMMON)
OPTIONAL_CALLS(COMMON)
EITHER(CUDA_CALLS, HIP_CALLS)(CALL)
EITHER(CUDA_ASYNC_CALLS, HIP_ASYNC_CALLS)(CALL)
}

VALUE(STREAM_NON_BLOCKING, EITHER(CU_STREAM_NON_BLOCKING, hipStreamNonBlocking))
VALUE(EVENT_DISABLE_TIMING, EITHER(CU_EVENT_DISABLE_TIMING, hipEventDisableTiming))
VALUE(HOST_REGISTER_PORTABLE, EITHER(CU_MEMHOSTREGISTER_PORTABLE, hipHostRegisterPortable))
VALUE(CAPTURE_MODE_RELAXED, EITHER(CU_STREAM_CAPTURE_MODE_RELAXED, hipStreamCaptureModeRelaxed))
VALUE(ERROR_NOT_READY, EITHER(CUDA_ERROR_NOT_READY, hipErrorNotReady))

#ifdef WITH_HIP
using Own = ours::hip_attributes;
using Theirs = hipPointerAttribute_t;

HIP_OPTIONAL_CALLS(CALL)
VALUE(HIP_MEMCPY_HOST_TO_DEVICE, hipMemcpyHostToDevice)
VALUE(HIP_MEMCPY_DEVICE_TO_HOST, hipMemcpyDeviceToHost)
static_assert((HIP_VERSION >= ours::HIP_VERSION_6) == (HIP_VERSION_MAJOR >= 6));
#if HIP_VERSION_MAJOR >= 6
VALUE(HIP_6_MEMORY_TYPE_DEVICE, hipMemoryTypeDevice)
FIELD(type, type)
#else
VALUE(HIP_5_MEMORY_TYPE_DEVICE, hipMemoryTypeDevice)
FIELD(type, memoryType)
#endif
FIELD(device, device)
FIELD(is_managed, isManaged)
#else
using Own = ours::cuda_rows;
using Theirs = CUDA_MEMCPY2D;

#define SAME(name) VALUE(name, ::name)
#define SIDE(own, theirs) \
    FIELD(own.x, theirs##XInBytes) \
    FIELD(own.y, theirs##Y) \
    FIELD(own.memory_type, theirs##MemoryType) \
    FIELD(own.host, theirs##Host) \
    FIELD(own.device, theirs##Device) \
    FIELD(own.pitch, theirs##Pitch)

SAME(CU_MEMORYTYPE_HOST)
SAME(CU_MEMORYTYPE_DEVICE)
SAME(CU_POINTER_ATTRIBUTE_CONTEXT)
SAME(CU_POINTER_ATTRIBUTE_MEMORY_TYPE)
SAME(CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL)
SAME(CU_POINTER_ATTRIBUTE_RANGE_START_ADDR)
SAME(CU_POINTER_ATTRIBUTE_RANGE_SIZE)
SIDE(from, src)
SIDE(to, dst)
FIELD(width, WidthInBytes)
FIELD(height, Height)
#endif
static_assert(sizeof(Own) >= sizeof(Theirs));
