/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Buffers on a GPU: each kind of call leaves in the file and on the GPU what it
 * leaves with host memory.
 *
 *     test_gpu PREFIX LIBRARY cuda|pool|hip5|hip6 [long]
 *
 * LIBRARY is the stand-in; it is loaded after the first access, as Python would.
 * With `long' accesses have several chunks.
 */
#include "gpu_stand_in.h"
#include "../mpi/mpi_test.h"

#include <dlfcn.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define MIB (1 << 20)
#define SIZE (48 * MIB)

enum call { ALONE, ALL, REQUEST, ALL_REQUEST, SPLIT, NCALLS };

struct mpi_test test;
static struct stand_in *gpu;
static unsigned char *host;
static MPI_File file;
static bool
    has_kernels; /* one runs in the default stream as each request starts */

static void outlast_kernel(MPI_Request *request)
{
    for (int i = 0, is_over; i < 20; i++, usleep(500)) {
        OK(MPI_Test(request, &is_over, MPI_STATUS_IGNORE));
        CHECK(!is_over && !gpu->has_waited);
    }
    gpu->is_busy = false;
}

static int move(enum call call, bool is_write, MPI_Offset at, void *buf,
                int count, MPI_Datatype type, MPI_Count *bytes_out)
{
    MPI_Request request = MPI_REQUEST_NULL;
    MPI_Status status = {0};
    int rc;

#define EITHER(name, ...)                                                      \
    (is_write ? MPI_File_write_##name(file, __VA_ARGS__)                       \
              : MPI_File_read_##name(file, __VA_ARGS__))
    gpu->is_busy = has_kernels && call != ALONE && buf == gpu->device;
    if (call == ALONE)
        rc = EITHER(at, at, buf, count, type, &status);
    else if (call == ALL)
        rc = EITHER(at_all, at, buf, count, type, &status);
    else if (call == SPLIT &&
             (rc = EITHER(at_all_begin, at, buf, count, type)) == 0)
        rc = EITHER(at_all_end, buf, &status);
    else if (call == REQUEST)
        rc = is_write ? MPI_File_iwrite_at(file, at, buf, count, type, &request)
                      : MPI_File_iread_at(file, at, buf, count, type, &request);
    else if (call == ALL_REQUEST)
        rc = is_write
                 ? MPI_File_iwrite_at_all(file, at, buf, count, type, &request)
                 : MPI_File_iread_at_all(file, at, buf, count, type, &request);
    else
        rc = MPI_ERR_OTHER;
    if (gpu->is_busy)
        outlast_kernel(&request);
    if (request != MPI_REQUEST_NULL)
        rc = MPI_Wait(&request, &status);
    MPI_Get_elements_x(&status, MPI_BYTE, bytes_out);
    CHECK(gpu->npushed == 0 && gpu->nretained == 0 && gpu->last_error == 0);
    CHECK(gpu->current_device == 0 && gpu->nstreams == 0 && gpu->nevents == 0);
    CHECK(gpu->nrelaxed == 0);
    CHECK(rc != MPI_SUCCESS || !gpu->is_in_flight);
    return rc;
}

static void settle(void)
{
    OK(MPI_File_sync(file));
    MPI_Barrier(MPI_COMM_WORLD);
}

/* Ranks take turns in the file, in blocks that no chunk ends with. */
static void set_view(int block)
{
    MPI_Datatype bytes, tile;

    MPI_Type_contiguous(block, MPI_BYTE, &bytes);
    MPI_Type_create_resized(bytes, 0, (MPI_Aint)block * test.size, &tile);
    MPI_Type_commit(&tile);
    OK(MPI_File_set_view(file, (MPI_Offset)block * test.rank, MPI_BYTE, tile,
                         "native", MPI_INFO_NULL));
    MPI_Type_free(&tile);
    MPI_Type_free(&bytes);
}

/* Write from the GPU, and read back to the host and to the GPU, from `skip'
 * bytes on: short by so many. The last of three ranks has no GPU. */
static void round_trip(enum call call, MPI_Datatype type, size_t span, int skip)
{
    unsigned char *buf = test.rank == 2 ? gpu->content : gpu->device;
    static unsigned turn;
    MPI_Count bytes, wanted;
    unsigned char *packed;
    int size, position = 0;

    MPI_Type_size(type, &size);
    packed = malloc((size_t)size + 1);
    CHECK(packed != NULL);
    turn++;
    for (size_t i = 0; i < span / 4; i++)
        ((unsigned *)gpu->content)[i] = (i + turn + test.rank) * 2654435761u;
    MPI_Pack(gpu->content, 1, type, packed, size, &position, MPI_COMM_SELF);
    OK(MPI_File_set_size(file, 0));
    OK(move(call, true, 0, buf, 1, type, &bytes));
    CHECK(bytes == size);
    settle();
    OK(move(ALONE, false, 0, host, size, MPI_BYTE, &bytes));
    CHECK(bytes == size && memcmp(host, packed, (size_t)size) == 0);
    memset(host, 0x5a, span);
    memset(gpu->content, 0x5a, span);
    OK(move(ALONE, false, skip, host, 1, type, &wanted));
    OK(move(call, false, skip, buf, 1, type, &bytes));
    CHECK(bytes == wanted && (skip > 0 || bytes == size));
    if (skip > 0) { /* what lies behind the count is undefined on the host */
        position = 0;
        MPI_Pack(gpu->content, 1, type, host, size, &position, MPI_COMM_SELF);
        CHECK(memcmp(host, packed + skip, (size_t)(size - skip)) == 0);
        CHECK(test.rank == 2 || bytes == size || host[size - 1] == 0x5a);
    } else {
        CHECK(memcmp(host, gpu->content, span) == 0);
    }
    free(packed);
    MPI_Barrier(MPI_COMM_WORLD);
}

static void test_layouts_arrive_as_on_the_host(void)
{
    int lengths[] = {7, 4000, 1}, places[] = {9000, 100, 20};
    MPI_Datatype types[4], back;
    MPI_Aint shift = 99 * 300;

    MPI_Type_contiguous(30000, MPI_BYTE, &types[0]);
    MPI_Type_vector(200, 100, 150, MPI_BYTE, &types[1]);
    MPI_Type_indexed(3, lengths, places, MPI_BYTE, &types[2]);
    MPI_Type_create_hvector(100, 100, -300, MPI_BYTE, &back);
    MPI_Type_create_hindexed_block(1, 1, &shift, back, &types[3]);
    MPI_Type_free(&back);
    set_view(1000);
    for (int i = 0; i < 4; i++) {
        MPI_Type_commit(&types[i]);
        for (enum call call = ALONE; call < NCALLS; call++)
            round_trip(call, types[i], 30000, call == ALL ? 333 : 0);
    }
    gpu->ncopies = 0;
    round_trip(ALONE, types[0], 30000, 0);
    round_trip(ALONE, types[1], 30000, 0);
    CHECK(gpu->ncopies <= 2 + 2 * 20); /* not one for each block */
    OK(MPI_File_set_atomicity(file, 1));
    for (enum call call = ALONE; call < NCALLS; call++)
        round_trip(call, types[1], 30000, 0);
    OK(MPI_File_set_atomicity(file, 0));
    for (int i = 0; i < 4; i++)
        MPI_Type_free(&types[i]);
}

/* Allocations end within blocks, between them, and within the gaps. */
static void test_a_buffer_may_span_allocations(void)
{
    static const size_t sizes[] = {4096, 1500, 1000, 77};
    MPI_Datatype types[2];

    MPI_Type_contiguous(30000, MPI_BYTE, &types[0]);
    MPI_Type_vector(200, 100, 150, MPI_BYTE, &types[1]);
    set_view(30000);
    for (int i = 0; i < 2; i++) {
        MPI_Type_commit(&types[i]);
        for (size_t k = 0; k < sizeof(sizes) / sizeof(sizes[0]); k++) {
            gpu->allocation = sizes[k];
            round_trip((enum call)k, types[i], 30000, 0);
        }
        MPI_Type_free(&types[i]);
    }
    gpu->allocation = SIZE;
}

static void test_host_memory_does_not_start_hip(void)
{
    MPI_Count bytes;

    for (enum call call = ALONE; call < NCALLS; call++) {
        OK(move(call, true, 0, host, 100, MPI_BYTE, &bytes));
        OK(move(call, false, 0, host + SIZE / 2, 100, MPI_BYTE, &bytes));
    }
    CHECK(!gpu->is_started);
}

static void test_long_accesses_go_in_chunks(void)
{
    set_view(1000003);
    for (enum call call = ALONE; call < SPLIT; call++) {
        int nblocks = call == ALL && test.rank != 1 ? 350 : 90;
        MPI_Datatype type;

        MPI_Type_vector(nblocks, 100003, 100100, MPI_BYTE, &type);
        MPI_Type_commit(&type);
        gpu->largest_copy = 0;
        round_trip(call, type, (size_t)nblocks * 100100,
                   call == REQUEST ? 5 * MIB : 0);
        CHECK(call == ALL_REQUEST ||
              gpu->largest_copy <= (call == ALL ? 32u : 4u) * MIB);
        MPI_Type_free(&type);
    }
}

/* A write takes four chunks from the GPU before it waits for any. */
static void test_chunks_move_while_the_program_is_away(bool is_write)
{
    MPI_Request request;

    set_view(MIB);
    gpu->streamed = 0;
    OK(is_write ? MPI_File_iwrite_at(file, 0, gpu->device, 22 * MIB, MPI_BYTE,
                                     &request)
                : MPI_File_iread_at(file, 0, gpu->device, 22 * MIB, MPI_BYTE,
                                    &request));
    CHECK(!is_write || gpu->streamed >= 16 * MIB);
    for (int i = 0; i < 12000 && gpu->streamed < 22 * MIB; i++)
        usleep(10000);
    CHECK(gpu->streamed == 22 * MIB);
    OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    settle();
}

static void test_failed_copy_is_an_error(enum call call, bool is_write,
                                         int bytes, int nth)
{
    char text[MPI_MAX_ERROR_STRING];
    MPI_Count moved;
    int rc, length;

    OK(MPI_File_set_view(file, 0, MPI_BYTE, MPI_BYTE, "native", MPI_INFO_NULL));
    OK(MPI_File_set_size(file, bytes));
    gpu->fail_countdown = call == ALL && test.rank > 0 ? 0 : nth;
    rc = move(call, is_write, 0, gpu->device, bytes, MPI_BYTE, &moved);
    FAILS(MPI_ERR_IO, rc);
    MPI_Error_string(rc, text, &length);
    CHECK(strcasestr(text, "illegal") != NULL && strstr(text, "GPU") != NULL);
    gpu->is_in_flight = false;
}

static void test_requests_wait_for_no_kernel_and_spoil_no_graph(void)
{
    gpu->is_capturing = has_kernels = true;
    set_view(1000);
    for (long bytes = 5000; bytes < 6 * MIB; bytes *= 1000) {
        MPI_Datatype type;

        MPI_Type_contiguous(bytes, MPI_BYTE, &type);
        MPI_Type_commit(&type);
        round_trip(REQUEST, type, (size_t)bytes, 0);
        round_trip(ALL_REQUEST, type, (size_t)bytes, 0);
        MPI_Type_free(&type);
    }
    test_failed_copy_is_an_error(ALL_REQUEST, true, 100, 1);
    gpu->is_capturing = has_kernels = false;
}

int main(int argc, char **argv)
{
    MPI_Count bytes;
    void *library;

    test_start(&argc, &argv);
    CHECK(argc >= 4 && (host = calloc(1, SIZE)) != NULL);
    OK(MPI_File_open(MPI_COMM_WORLD, test_path("gpu"),
                     MPI_MODE_CREATE | MPI_MODE_RDWR | MPI_MODE_DELETE_ON_CLOSE,
                     MPI_INFO_NULL, &file));
    test_is_ours(file);
    OK(MPI_File_write_at(file, 0, host, 1, MPI_BYTE, MPI_STATUS_IGNORE));
    CHECK((library = dlopen(argv[2], RTLD_NOW | RTLD_LOCAL)) != NULL);
    CHECK((gpu = dlsym(library, "stand_in")) != NULL);
    gpu->size = gpu->allocation = SIZE;
    gpu->device =
        mmap(NULL, SIZE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    gpu->content = calloc(1, SIZE);
    CHECK(gpu->device != MAP_FAILED && gpu->content != NULL);
    gpu->is_pooled = strcmp(argv[3], "pool") == 0;
    if (strncmp(argv[3], "hip", 3) == 0)
        gpu->hip_version = atoi(argv[3] + 3) * 10000000 + 200000;

    test_host_memory_does_not_start_hip();
    test_layouts_arrive_as_on_the_host();
    test_a_buffer_may_span_allocations();
    test_failed_copy_is_an_error(ALONE, false, 100, 1);
    test_failed_copy_is_an_error(ALL, true, 100, 1);
    test_requests_wait_for_no_kernel_and_spoil_no_graph();
    if (argc > 4) {
        test_long_accesses_go_in_chunks();
        test_chunks_move_while_the_program_is_away(true);
        test_chunks_move_while_the_program_is_away(false);
        test_failed_copy_is_an_error(ALONE, true, 13 * MIB, 3);
        test_failed_copy_is_an_error(REQUEST, false, 13 * MIB, 2);
        test_failed_copy_is_an_error(ALL, false, 33 * MIB, 2);
    }
    OK(MPI_File_set_view(file, 0, MPI_INT, MPI_INT, "external32",
                         MPI_INFO_NULL));
    FAILS(MPI_ERR_UNSUPPORTED_OPERATION,
          move(ALL, false, 0, gpu->device, 1, MPI_INT, &bytes));
    OK(MPI_File_close(&file));
    return MPI_Finalize();
}
