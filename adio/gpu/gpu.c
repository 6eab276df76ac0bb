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

#include "vendors.h"

#include <dlfcn.h>
#include <limits.h>
#include <link.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

/* The calls that both vendors have in the same form. */
struct vendor {
    bool has_streams;
#define X(field, cuda, hip, parameters) int(*field) parameters;
    STREAM_CALLS(X)
    OPTIONAL_CALLS(X)
#undef X
};

/* The calls are written under the lock, before their flag is set. */
static struct {
    pthread_mutex_t lock;
    unsigned long long nloaded; /* objects at the last search */
    bool has_cuda, has_hip;     /* atomic */
    struct vendor cuda, hip;
#define X(result, name, parameters) result(*name) parameters;
    CUDA_CALLS(X)
    HIP_CALLS(X)
    HIP_OPTIONAL_CALLS(X)
    CUDA_ASYNC_CALLS(X)
    HIP_ASYNC_CALLS(X)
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
#define BIND_CUDA(field, name, other, parameters)                              \
    &&(lib.cuda.field = (int(*) parameters)dlsym(handle, #name)) != NULL
#define BIND_HIP(field, other, name, parameters)                               \
    &&(lib.hip.field = (int(*) parameters)dlsym(handle, #name)) != NULL
#define TRY_CUDA(...) (void)(true BIND_CUDA(__VA_ARGS__));
#define TRY_HIP(...) (void)(true BIND_HIP(__VA_ARGS__));

static void bind_libraries(void)
{
    void *handle;

    if (!lib.has_cuda) {
        handle = find_library("libcuda.so");
        lib.cuda.has_streams =
            true STREAM_CALLS(BIND_CUDA) CUDA_ASYNC_CALLS(BIND);
        OPTIONAL_CALLS(TRY_CUDA)
        __atomic_store_n(&lib.has_cuda, true CUDA_CALLS(BIND),
                         __ATOMIC_RELEASE);
    }
    if (!lib.has_hip) {
        handle = find_library("libamdhip64");
        lib.hip.has_streams = true STREAM_CALLS(BIND_HIP) HIP_ASYNC_CALLS(BIND);
        OPTIONAL_CALLS(TRY_HIP)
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
[[gnu::constructor]] static void watch_forks(void)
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
        attributes.type != (version >= HIP_VERSION_6
                                ? HIP_6_MEMORY_TYPE_DEVICE
                                : HIP_5_MEMORY_TYPE_DEVICE))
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

/* --- Calls on the memory's GPU --- */

/* Work that needs the memory's GPU to be current. @return the vendor's code. */
typedef int work_fn(const struct gpu_memory *memory, void *arg);

/* The calling thread may have no context, or that of another GPU. */
static const char *cuda_call(const struct gpu_memory *memory, work_fn *work,
                             void *arg)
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
        rc = work(memory, arg);
        lib.cuCtxPopCurrent_v2(&context);
    }
    if (memory->context == NULL)
        lib.cuDevicePrimaryCtxRelease_v2(device);
out:
    if (rc == 0)
        return NULL;
    return lib.cuGetErrorName(rc, &name) == 0 ? name : "unknown error of CUDA";
}

/* A thread that has never chosen a device, such as the progress thread, has 0. */
static const char *hip_call(const struct gpu_memory *memory, work_fn *work,
                            void *arg)
{
    int before = memory->device, rc = 0;

    if (lib.hipGetDevice != NULL && lib.hipSetDevice != NULL &&
        memory->device >= 0)
        rc = lib.hipGetDevice(&before);
    if (rc == 0 && before != memory->device)
        rc = lib.hipSetDevice(memory->device);
    if (rc == 0)
        rc = work(memory, arg);
    if (before != memory->device)
        lib.hipSetDevice(before);
    if (rc == 0)
        return NULL;
    lib.hipGetLastError(); /* the program must not take it for its own */
    return lib.hipGetErrorName(rc);
}

static const struct vendor *vendor_of(const struct gpu_memory *memory)
{
    return memory->is_hip ? &lib.hip : &lib.cuda;
}

/* In the default mode, a wait for any stream would spoil a graph that the program
 * is capturing, in whichever thread. */
static const char *call(const struct gpu_memory *memory, work_fn *work,
                        void *arg)
{
    int (*swap)(int *) = vendor_of(memory)->swap_capture_mode;
    int mode = CAPTURE_MODE_RELAXED;
    bool is_swapped = swap != NULL && swap(&mode) == 0;
    const char *cause =
        (memory->is_hip ? hip_call : cuda_call)(memory, work, arg);

    if (is_swapped)
        swap(&mode);
    return cause;
}

/* --- Streams and pinned memory --- */

/* Put a stream behind the default one, where a memset or a copy of the program's
 * may still run although its call has returned. */
static int follow_default(const struct vendor *vendor, void *stream)
{
    void *event;
    int rc = vendor->event_create(&event, EVENT_DISABLE_TIMING);

    if (rc != 0)
        return rc;
    rc = vendor->event_record(event, NULL);
    if (rc == 0)
        rc = vendor->wait_event(stream, event, 0);
    vendor->event_destroy(event);
    return rc;
}

static int open_stream(const struct gpu_memory *memory, void *stream_out)
{
    const struct vendor *vendor = vendor_of(memory);
    void *stream;
    int rc = vendor->create(&stream, STREAM_NON_BLOCKING);

    if (rc != 0)
        return rc;
    rc = follow_default(vendor, stream);
    if (rc == 0)
        *(void **)stream_out = stream;
    else
        vendor->destroy(stream);
    return rc;
}

void gpu_stream_open(struct gpu_memory *memory)
{
    if (vendor_of(memory)->has_streams)
        call(memory, open_stream, &memory->stream);
}

static int query_stream(const struct gpu_memory *memory, void *code_out)
{
    return *(int *)code_out = vendor_of(memory)->query(memory->stream);
}

bool gpu_stream_is_busy(const struct gpu_memory *memory)
{
    int code = 0;

    if (memory->stream != NULL && vendor_of(memory)->query != NULL)
        call(memory, query_stream, &code);
    return code == ERROR_NOT_READY;
}

static int close_stream(const struct gpu_memory *memory, void *unused)
{
    return vendor_of(memory)->destroy(memory->stream);
}

void gpu_stream_close(struct gpu_memory *memory)
{
    if (memory->stream != NULL)
        call(memory, close_stream, NULL);
    memory->stream = NULL;
}

/* In the default stream, only CUDA returns before the bytes have arrived. */
static int wait_stream(const struct gpu_memory *memory, void *unused)
{
    if (memory->stream != NULL)
        return vendor_of(memory)->wait(memory->stream);
    return memory->is_hip ? 0 : lib.cuStreamSynchronize(NULL);
}

const char *gpu_wait(const struct gpu_memory *memory)
{
    return call(memory, wait_stream, NULL);
}

static int pin(const struct gpu_memory *memory, void *arg)
{
    const struct iovec *pages = arg;

    return vendor_of(memory)->pin(pages->iov_base, pages->iov_len,
                                  HOST_REGISTER_PORTABLE);
}

void gpu_pin(const struct gpu_memory *memory, void *host, uint64_t size)
{
    if (vendor_of(memory)->pin != NULL)
        call(memory, pin, &(struct iovec){host, size});
}

/* --- Copies --- */

struct copy {
    const struct run *run;
    void *host;
    bool is_to_gpu;
};

static int cuda_copy(const struct gpu_memory *memory, void *arg)
{
    const struct copy *copy = arg;
    const struct run *run = copy->run;
    void *host = copy->host, *stream = memory->stream;
    struct cuda_side here = {
        .memory_type = CU_MEMORYTYPE_HOST, .host = host, .pitch = run->length};
    struct cuda_side there = {.memory_type = CU_MEMORYTYPE_DEVICE,
                              .device = run->mem,
                              .pitch = (size_t)run->mem_stride};
    struct cuda_rows rows = {copy->is_to_gpu ? here : there,
                             copy->is_to_gpu ? there : here, run->length,
                             run->count};

    if (run->count > 1)
        return stream != NULL ? lib.cuMemcpy2DAsync_v2(&rows, stream)
                              : lib.cuMemcpy2DUnaligned_v2(&rows);
    if (stream == NULL)
        return copy->is_to_gpu
                   ? lib.cuMemcpyHtoD_v2(run->mem, host, run->length)
                   : lib.cuMemcpyDtoH_v2(host, run->mem, run->length);
    return copy->is_to_gpu
               ? lib.cuMemcpyHtoDAsync_v2(run->mem, host, run->length, stream)
               : lib.cuMemcpyDtoHAsync_v2(host, run->mem, run->length, stream);
}

static int hip_copy(const struct gpu_memory *memory, void *arg)
{
    const struct copy *copy = arg;
    const struct run *run = copy->run;
    bool is_to_gpu = copy->is_to_gpu;
    void *to = is_to_gpu ? (void *)run->mem : copy->host;
    void *from = is_to_gpu ? copy->host : (void *)run->mem;
    size_t to_pitch = is_to_gpu ? (size_t)run->mem_stride : run->length;
    size_t from_pitch = is_to_gpu ? run->length : (size_t)run->mem_stride;
    int kind =
        is_to_gpu ? HIP_MEMCPY_HOST_TO_DEVICE : HIP_MEMCPY_DEVICE_TO_HOST;

    if (memory->stream == NULL)
        return run->count == 1 ? lib.hipMemcpy(to, from, run->length, kind)
                               : lib.hipMemcpy2D(to, to_pitch, from, from_pitch,
                                                 run->length, run->count, kind);
    if (run->count == 1)
        return lib.hipMemcpyAsync(to, from, run->length, kind, memory->stream);
    return lib.hipMemcpy2DAsync(to, to_pitch, from, from_pitch, run->length,
                                run->count, kind, memory->stream);
}

/*
 * Set *memory to the allocation that contains an address. If there is none, the
 * vendor's library will refuse the copy. A stream serves one GPU only.
 */
static const char *enter(struct gpu_memory *memory, uint64_t address)
{
    struct gpu_memory next = *memory;
    const char *cause = NULL;

    if (address >= memory->begin && address < memory->end)
        return NULL;
    if (!gpu_find(address, &next))
        set_range(&next, address, 0, 0);
    if (next.is_hip != memory->is_hip || next.context != memory->context ||
        next.device != memory->device) {
        cause = gpu_wait(memory);
        gpu_stream_close(memory);
    }
    next.stream = memory->stream;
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
                      run->mem + block * (uint64_t)run->mem_stride + skip);
        if (cause != NULL)
            break;
        part = next_part(memory_inout, run, block, skip);
        cause = call(memory_inout, memory_inout->is_hip ? hip_copy : cuda_copy,
                     &(struct copy){&part, packed, is_to_gpu});
        done += run_bytes(&part);
    }
    return cause;
}
