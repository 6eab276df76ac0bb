/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The calls of CUDA's driver API (cuda.h) and of HIP (hip_runtime_api.h).
 *
 * A program may load either library at any time. So each query reads the
 * dynamic linker's count of loaded objects, and looks for the libraries again
 * when it has changed.
 *
 * Any call of HIP starts its runtime, which takes time and memory on every GPU,
 * fixes HIP_VISIBLE_DEVICES and breaks HIP in children that are forked later. So
 * HIP is asked only about addresses that the kernel cannot read as host memory.
 *
 * Both vendors refuse a copy that leaves its allocation, also for the next one.
 *
 * Possible failure modes are: a library that is not initialised or has no
 * device, which makes every address one of the host; a copy that fails.
 */
#include "gpu.h"

#include <dlfcn.h>
#include <limits.h>
#include <link.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
    CU_MEMORYTYPE_HOST = 1,
    CU_MEMORYTYPE_DEVICE = 2,
    CU_POINTER_ATTRIBUTE_CONTEXT = 1,
    CU_POINTER_ATTRIBUTE_MEMORY_TYPE = 2,
    CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL = 9,
    CU_POINTER_ATTRIBUTE_RANGE_START_ADDR = 11,
    CU_POINTER_ATTRIBUTE_RANGE_SIZE = 12,
    HIP_MEMCPY_HOST_TO_DEVICE = 1,
    HIP_MEMCPY_DEVICE_TO_HOST = 2,
    HIP_VERSION_6 = 60000000, /* it changed hipMemoryTypeDevice from 1 to 2 */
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

/* The calls are written under the lock, before their flag is set. */
static struct {
    pthread_mutex_t lock;
    unsigned long long nloaded; /* objects at the last search */
    bool has_cuda, has_hip;     /* atomic */
#define X(result, name, parameters) result(*name) parameters;
    CUDA_CALLS(X)
    HIP_CALLS(X)
    HIP_OPTIONAL_CALLS(X)
#undef X
} lib = {.lock = PTHREAD_MUTEX_INITIALIZER};

struct search {
    const char *name; /* how the file's name begins */
    char path[PATH_MAX];
};

static int count_objects(struct dl_phdr_info *info, size_t size, void *count)
{
    *(unsigned long long *)count = info->dlpi_adds;
    return 1;
}

static int match_object(struct dl_phdr_info *info, size_t size, void *state)
{
    struct search *search = state;
    const char *slash = strrchr(info->dlpi_name, '/');
    const char *name = slash != NULL ? slash + 1 : info->dlpi_name;

    if (strncmp(name, search->name, strlen(search->name)) != 0)
        return 0;
    snprintf(search->path, sizeof(search->path), "%s", info->dlpi_name);
    return 1;
}

/*
 * Get a handle of a loaded library, else RTLD_DEFAULT. Python loads libraries
 * outside the global scope. The handle is never closed, so the library stays.
 */
static void *find_library(const char *name)
{
    struct search search = {.name = name};

    if (dl_iterate_phdr(match_object, &search) == 0)
        return RTLD_DEFAULT;
    return dlopen(search.path, RTLD_LAZY | RTLD_NOLOAD);
}

#define BIND(result, name, parameters)                                         \
    &&(lib.name = (result(*) parameters)dlsym(handle, #name)) != NULL
#define BIND_OPTIONAL(result, name, parameters)                                \
    lib.name = (result(*) parameters)dlsym(handle, #name);

static void bind_libraries(void)
{
    void *handle;

    if (!lib.has_cuda) {
        handle = find_library("libcuda.so");
        __atomic_store_n(&lib.has_cuda, true CUDA_CALLS(BIND),
                         __ATOMIC_RELEASE);
    }
    if (!lib.has_hip) {
        handle = find_library("libamdhip64");
        HIP_OPTIONAL_CALLS(BIND_OPTIONAL)
        __atomic_store_n(&lib.has_hip, true HIP_CALLS(BIND), __ATOMIC_RELEASE);
    }
    dlerror();
}

static void lock_libraries(void)
{
    pthread_mutex_lock(&lib.lock);
}

static void unlock_libraries(void)
{
    pthread_mutex_unlock(&lib.lock);
}

/* A child must not inherit the lock that dl_iterate_phdr() takes in every access.
 * Handlers that are registered first lock last, when the background's thread rests. */
static void __attribute__((constructor)) watch_forks(void)
{
    pthread_atfork(lock_libraries, unlock_libraries, unlock_libraries);
}

static void notice_libraries(void)
{
    unsigned long long nloaded = 0;

    lock_libraries();
    dl_iterate_phdr(count_objects, &nloaded);
    if (nloaded != lib.nloaded)
        bind_libraries();
    lib.nloaded = nloaded;
    unlock_libraries();
}

bool gpu_is_loaded(void)
{
    notice_libraries();
    return __atomic_load_n(&lib.has_cuda, __ATOMIC_ACQUIRE) ||
           __atomic_load_n(&lib.has_hip, __ATOMIC_ACQUIRE);
}

static void set_range(struct gpu_memory *memory, uint64_t address,
                      uint64_t begin, size_t size)
{
    bool is_known = address - begin < size;

    memory->begin = is_known ? begin : 0;
    memory->end = is_known ? begin + size : UINT64_MAX;
}

static void cuda_find_range(uint64_t address, struct gpu_memory *memory)
{
    int attributes[] = {CU_POINTER_ATTRIBUTE_RANGE_START_ADDR,
                        CU_POINTER_ATTRIBUTE_RANGE_SIZE};
    uint64_t begin = 0;
    size_t size = 0;
    void *values[] = {&begin, &size};

    if (lib.cuPointerGetAttributes(2, attributes, values, address) != 0)
        size = 0;
    set_range(memory, address, begin, size);
}

static bool cuda_find(uint64_t address, struct gpu_memory *memory_out)
{
    int attributes[] = {CU_POINTER_ATTRIBUTE_MEMORY_TYPE,
                        CU_POINTER_ATTRIBUTE_CONTEXT,
                        CU_POINTER_ATTRIBUTE_DEVICE_ORDINAL};
    struct gpu_memory memory = {0};
    unsigned type = 0;
    void *values[] = {&type, &memory.context, &memory.device};

    if (lib.cuPointerGetAttributes(3, attributes, values, address) != 0 ||
        type != CU_MEMORYTYPE_DEVICE)
        return false;
    cuda_find_range(address, &memory);
    *memory_out = memory;
    return true;
}

/*
 * True if the kernel can read the address. It refuses GPU memory even where the
 * CPU has it mapped, since that has no pages. Where a sandbox forbids the call,
 * HIP is asked about every address.
 */
static bool is_host_memory(uint64_t address)
{
    char byte;
    struct iovec to = {&byte, 1}, from = {(void *)address, 1};

    return process_vm_readv(getpid(), &to, 1, &from, 1, 0) == 1;
}

static void hip_find_range(uint64_t address, struct gpu_memory *memory)
{
    void *begin = NULL;
    size_t size = 0;

    if (lib.hipMemGetAddressRange != NULL &&
        lib.hipMemGetAddressRange(&begin, &size, (void *)address) != 0) {
        lib.hipGetLastError();
        size = 0;
    }
    set_range(memory, address, (uintptr_t)begin, size);
}

static bool hip_find(uint64_t address, struct gpu_memory *memory_out)
{
    struct hip_attributes attributes = {0};
    int version = 0;

    if (is_host_memory(address))
        return false;
    if (lib.hipPointerGetAttributes(&attributes, (void *)address) != 0) {
        /* ROCm 5 fails for host memory; the program must not find that. */
        lib.hipGetLastError();
        return false;
    }
    lib.hipRuntimeGetVersion(&version);
    if (!attributes.is_managed &&
        attributes.type != (version >= HIP_VERSION_6 ? 2 : 1))
        return false;
    *memory_out =
        (struct gpu_memory){.is_hip = true, .device = attributes.device};
    hip_find_range(address, memory_out);
    return true;
}

bool gpu_find(uint64_t address, struct gpu_memory *memory_out)
{
    notice_libraries();
    return (__atomic_load_n(&lib.has_cuda, __ATOMIC_ACQUIRE) &&
            cuda_find(address, memory_out)) ||
           (__atomic_load_n(&lib.has_hip, __ATOMIC_ACQUIRE) &&
            hip_find(address, memory_out));
}

static int cuda_copy(const struct run *run, void *host, bool is_to_gpu)
{
    struct cuda_side here = {
        .memory_type = CU_MEMORYTYPE_HOST, .host = host, .pitch = run->length};
    struct cuda_side there = {.memory_type = CU_MEMORYTYPE_DEVICE,
                              .device = run->mem,
                              .pitch = (size_t)run->mem_stride};
    struct cuda_rows rows = {is_to_gpu ? here : there, is_to_gpu ? there : here,
                             run->length, run->count};

    if (run->count > 1)
        return lib.cuMemcpy2DUnaligned_v2(&rows);
    return is_to_gpu ? lib.cuMemcpyHtoD_v2(run->mem, host, run->length)
                     : lib.cuMemcpyDtoH_v2(host, run->mem, run->length);
}

/* Copy a run, or wait for copies if it is NULL, in the memory's CUDA context.
 * The calling thread may have no context, or that of another GPU. */
static const char *cuda_call(const struct gpu_memory *memory,
                             const struct run *run, void *host, bool is_to_gpu)
{
    const char *name = "unknown error of CUDA";
    void *context = memory->context;
    int device = 0, rc = 0;

    if (memory->context == NULL &&
        (rc = lib.cuDeviceGet(&device, memory->device)) == 0)
        rc = lib.cuDevicePrimaryCtxRetain(&context, device);
    if (rc != 0)
        goto out;
    rc = lib.cuCtxPushCurrent_v2(context);
    if (rc == 0) {
        rc = run != NULL ? cuda_copy(run, host, is_to_gpu)
                         : lib.cuStreamSynchronize(NULL);
        lib.cuCtxPopCurrent_v2(&context);
    }
    if (memory->context == NULL)
        lib.cuDevicePrimaryCtxRelease_v2(device);
out:
    if (rc == 0)
        return NULL;
    return lib.cuGetErrorName(rc, &name) == 0 ? name : "unknown error of CUDA";
}

static int hip_copy(const struct run *run, void *host, bool is_to_gpu)
{
    void *to = is_to_gpu ? (void *)run->mem : host;
    void *from = is_to_gpu ? host : (void *)run->mem;
    size_t pitch = (size_t)run->mem_stride;
    int kind =
        is_to_gpu ? HIP_MEMCPY_HOST_TO_DEVICE : HIP_MEMCPY_DEVICE_TO_HOST;

    if (run->count == 1)
        return lib.hipMemcpy(to, from, run->length, kind);
    return lib.hipMemcpy2D(to, is_to_gpu ? pitch : run->length, from,
                           is_to_gpu ? run->length : pitch, run->length,
                           run->count, kind);
}

/*
 * Copy a run with HIP, on the memory's device. A copy runs in the null stream
 * of the thread's device, and a thread that has never chosen one, such as the
 * progress thread, has device 0.
 */
static const char *hip_call(const struct gpu_memory *memory,
                            const struct run *run, void *host, bool is_to_gpu)
{
    int before = memory->device, rc = 0;

    if (lib.hipGetDevice != NULL && lib.hipSetDevice != NULL &&
        memory->device >= 0)
        rc = lib.hipGetDevice(&before);
    if (rc == 0 && before != memory->device)
        rc = lib.hipSetDevice(memory->device);
    if (rc == 0)
        rc = hip_copy(run, host, is_to_gpu);
    if (before != memory->device)
        lib.hipSetDevice(before);
    return rc == 0 ? NULL : lib.hipGetErrorName(rc);
}

/*
 * Set *memory to the allocation that contains an address. If there is none, the
 * vendor's library will refuse the copy.
 */
static const char *enter(struct gpu_memory *memory, uint64_t address,
                         bool is_to_gpu)
{
    struct gpu_memory next = *memory;
    const char *cause = NULL;

    if (address >= memory->begin && address < memory->end)
        return NULL;
    if (!gpu_find(address, &next))
        set_range(&next, address, 0, 0);
    if (is_to_gpu &&
        (next.is_hip != memory->is_hip || next.context != memory->context ||
         next.device != memory->device))
        cause = gpu_wait(memory);
    *memory = next;
    return cause;
}

/*
 * Return the largest part of a run, from `block` on, that one copy can take:
 * whole blocks, or the part of this block that lies in the allocation.
 * @param skip  bytes of this block that are copied already.
 */
static struct run next_part(const struct gpu_memory *memory,
                            const struct run *run, uint64_t block,
                            uint64_t skip)
{
    struct run part = *run;
    uint64_t room;

    part.mem = run->mem + block * (uint64_t)run->mem_stride + skip;
    room = memory->end - part.mem;
    part.length = run->length - skip < room ? run->length - skip : room;
    part.count = 1;
    /* A pitch is at least a row, and at most 2^31 - 1. */
    if (part.length == run->length && run->mem_stride >= (int64_t)run->length &&
        run->mem_stride <= INT32_MAX)
        part.count += (room - run->length) / (uint64_t)run->mem_stride;
    if (part.count > run->count - block)
        part.count = run->count - block;
    return part;
}

const char *gpu_copy(struct gpu_memory *memory_inout, const struct run *run,
                     void *host, bool is_to_gpu)
{
    const char *cause = NULL;

    for (uint64_t done = 0; done < run_bytes(run) && cause == NULL;) {
        uint64_t block = done / run->length, skip = done % run->length;
        void *packed = (char *)host + done;
        struct run part;

        cause = enter(memory_inout,
                      run->mem + block * (uint64_t)run->mem_stride + skip,
                      is_to_gpu);
        if (cause != NULL)
            break;
        part = next_part(memory_inout, run, block, skip);
        cause = memory_inout->is_hip
                    ? hip_call(memory_inout, &part, packed, is_to_gpu)
                    : cuda_call(memory_inout, &part, packed, is_to_gpu);
        done += run_bytes(&part);
    }
    return cause;
}

/*
 * Wait for CUDA, which returns from a copy out of pageable memory once it has
 * staged the bytes. HIP returns only when they have arrived.
 */
const char *gpu_wait(const struct gpu_memory *memory)
{
    return memory->is_hip ? NULL : cuda_call(memory, NULL, NULL, true);
}
