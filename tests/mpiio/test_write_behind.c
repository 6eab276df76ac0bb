/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The model test of the hint capstan_write_behind.
 *
 *     test_write_behind capstan:/PREFIX SEED ROUNDS [CALL]
 *
 * All ranks draw the same rounds, and keep the whole file in memory. In a round each
 * rank makes small writes to its region through two handles, and then one of the calls
 * that must drain. Behind it, a session of libcapstan must see the rank's whole region.
 *
 * With CALL, a drain is left out: in rounds of that call, transfers are reported as
 * done and never made. The test must then fail, and name the call.
 *
 * Without it, further tests follow: requests, memory, errors and forks.
 *
 * A CALL of `exit` or `exit_lost` only writes, and calls exit() without MPI_Finalize.
 */
#include "patience.h"

#include "base/rng.h"

#include <capstan/background.h>

#include <dlfcn.h>
#include <malloc.h>
#include <string.h>
#include <sys/wait.h>

#define REGION (2u << 20)
#define RANKS_MAX 8
#define LARGE 200000u /* bytes of a write that is not deferred */
#define PIECE 4096u
#define MIB (1u << 20)

struct mpi_test test;

static struct rng rng;
static MPI_File file;  /* takes the call that must drain */
static MPI_File other; /* a second handle, which takes some of the writes */
static struct capstan_file *witness;
static MPI_Info hint;
static unsigned char image[RANKS_MAX * REGION], seen[REGION], buffer[2 * LARGE];
static size_t ends[RANKS_MAX];  /* behind each rank's last byte in the file */
static size_t lasts[RANKS_MAX]; /* the offset of each rank's last write */
static const char *planted;
static _Atomic bool is_losing;
static _Atomic unsigned nsubmitted;

[[gnu::visibility("default")]] void
capstan_background_submit(struct capstan_background *background,
                          struct capstan_transfer *transfer)
{
    typeof(capstan_background_submit) *submit =
        dlsym(RTLD_NEXT, "capstan_background_submit");

    nsubmitted++;
    if (is_losing && transfer->is_write)
        transfer->done(transfer, 0, transfer->runs->length, "");
    else
        submit(background, transfer);
}

static MPI_File open_file(MPI_Comm comm, const char *name, MPI_Info info)
{
    MPI_File opened;

    OK(MPI_File_open(comm, test_path(name), MPI_MODE_CREATE | MPI_MODE_RDWR,
                     info, &opened));
    return opened;
}

/* --- The model --- */

static size_t region_of(int rank)
{
    return (size_t)rank * REGION;
}

/* Draw new bytes for a range of the image. */
static void change(int rank, size_t offset, size_t length)
{
    unsigned first = (unsigned)rng_below(&rng, 251);

    for (size_t i = 0; i < length; i++)
        image[offset + i] = (unsigned char)(1 + (first + i) % 251);
    if (offset + length > ends[rank])
        ends[rank] = offset + length;
    lasts[rank] = offset;
}

/* Write a range of the image from a buffer that is overwritten at once. */
static void write_small(size_t offset, size_t length, bool is_strided,
                        MPI_File to)
{
    MPI_Datatype type;
    MPI_Status status;
    int count;

    for (size_t i = 0; i < length; i++)
        buffer[i * (1 + is_strided)] = image[offset + i];
    OK(MPI_Type_vector((int)length, 1, 1 + is_strided, MPI_BYTE, &type));
    OK(MPI_Type_commit(&type));
    OK(MPI_File_write_at(to, (MPI_Offset)offset, buffer, 1, type, &status));
    OK(MPI_Get_count(&status, type, &count));
    CHECK(count == 1);
    OK(MPI_Type_free(&type));
    memset(buffer, 0, 2 * length);
}

/* A rank's writes: in order, with gaps, or anywhere, so that some overlap. */
static void write_burst(int rank)
{
    static const size_t limits[] = {50, 600, 5000, 70000};
    size_t limit = limits[rng_below(&rng, 4)], room = REGION - LARGE - limit;
    size_t at = rng_below(&rng, room);
    uint64_t order = rng_below(&rng, 3);
    uint64_t count = 3 + rng_below(&rng, !rng_chance(&rng, 15) ? 8
                                         : limit > 5000        ? 200
                                                               : 2500);

    while (count-- > 0) {
        size_t length = 1 + rng_below(&rng, limit);
        /* Many pieces are not deferred, and an independent write drains only if
         * it overlaps a deferred one. The calls below overlap the last. */
        bool is_strided = length < 700 && rng_chance(&rng, 5) && count > 0;
        MPI_File to = rng_chance(&rng, 30) ? other : file;

        change(rank, region_of(rank) + at, length);
        if (rank == test.rank)
            write_small(region_of(rank) + at, length, is_strided, to);
        at = order == 2 ? rng_below(&rng, room)
                        : (at + length + order * rng_below(&rng, 100)) % room;
    }
}

static bool has_arrived(void)
{
    size_t first = region_of(test.rank), done;

    memset(seen, 0, REGION);
    CHECK(capstan_file_read(witness, first, seen, REGION, &done) == 0);
    return memcmp(seen, image + first, REGION) == 0;
}

/* --- The calls that must drain. Each returns false if its own result is wrong. --- */

static MPI_Offset own_last(void)
{
    return (MPI_Offset)lasts[test.rank];
}

static bool read_at(void)
{
    OK(MPI_File_read_at(file, own_last(), seen, 1, MPI_BYTE,
                        MPI_STATUS_IGNORE));
    return seen[0] == image[own_last()];
}

/* No write reaches a region's last byte. Writes decide whether it is below the end. */
static bool read_hole(void)
{
    OK(MPI_File_read_at(file, (MPI_Offset)region_of(test.rank + 1) - 1, seen, 1,
                        MPI_BYTE, MPI_STATUS_IGNORE));
    return true;
}

typedef int start_fn(MPI_File, MPI_Offset, void *, int, MPI_Datatype,
                     MPI_Request *);

static bool read_by(start_fn *start)
{
    MPI_Request request;

    seen[0] = 0;
    OK(start(file, own_last(), seen, 1, MPI_BYTE, &request));
    OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    return seen[0] == image[own_last()];
}

static bool iread_at(void)
{
    return read_by(MPI_File_iread_at);
}

static bool iread_at_all(void)
{
    return read_by(MPI_File_iread_at_all);
}

static bool read_at_all(void)
{
    OK(MPI_File_read_at_all(file, own_last(), seen, 1, MPI_BYTE,
                            MPI_STATUS_IGNORE));
    return seen[0] == image[own_last()];
}

/* Change bytes from each rank's last write on, which a drain must not undo.
 * @return where this rank's are. */
static const unsigned char *overwrite(size_t length)
{
    for (int rank = 0; rank < test.size; rank++)
        change(rank, lasts[rank] + 1, length - 1);
    lasts[test.rank]--;
    return image + own_last();
}

static bool write_large(void)
{
    const unsigned char *bytes = overwrite(LARGE);

    OK(MPI_File_write_at(file, own_last(), bytes, LARGE, MPI_BYTE,
                         MPI_STATUS_IGNORE));
    return true;
}

static bool iwrite_at(void)
{
    const unsigned char *bytes = overwrite(3);
    MPI_Request request;

    OK(MPI_File_iwrite_at(file, own_last(), bytes, 3, MPI_BYTE, &request));
    OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    return true;
}

/* Collective writes of no bytes overlap nothing, and drain all the same. */
static bool write_at_all(void)
{
    OK(MPI_File_write_at_all(file, 0, image, 0, MPI_BYTE, MPI_STATUS_IGNORE));
    return true;
}

static bool iwrite_at_all(void)
{
    MPI_Request request;

    OK(MPI_File_iwrite_at_all(file, 0, image, 0, MPI_BYTE, &request));
    OK(MPI_Wait(&request, MPI_STATUS_IGNORE));
    return true;
}

static bool write_all_begin(void)
{
    OK(MPI_File_write_all_begin(file, image, 0, MPI_BYTE));
    OK(MPI_File_write_all_end(file, image, MPI_STATUS_IGNORE));
    return true;
}

static bool write_ordered(void)
{
    OK(MPI_File_write_ordered(file, image, 0, MPI_BYTE, MPI_STATUS_IGNORE));
    return true;
}

static bool get_size(void)
{
    MPI_Offset size;

    OK(MPI_File_get_size(file, &size));
    return (size_t)size >= ends[test.rank];
}

static bool seek_end(void)
{
    MPI_Offset size;

    OK(MPI_File_seek(file, 0, MPI_SEEK_END));
    OK(MPI_File_get_position(file, &size));
    return (size_t)size >= ends[test.rank];
}

static bool seek_shared(void)
{
    MPI_Offset size;

    OK(MPI_File_seek_shared(file, 0, MPI_SEEK_END));
    OK(MPI_File_get_position_shared(file, &size));
    return (size_t)size >= ends[test.size - 1];
}

/* Cut the file one byte into the last rank's last write. */
static bool set_size(void)
{
    int last = test.size - 1;

    ends[last] = lasts[last] + 1;
    memset(image + ends[last], 0, region_of(test.size) - ends[last]);
    OK(MPI_File_set_size(file, (MPI_Offset)ends[last]));
    return true;
}

static bool preallocate(void)
{
    OK(MPI_File_preallocate(file, 1));
    return true;
}

/* In atomic mode nothing is deferred. */
static bool set_atomicity(void)
{
    bool is_right;

    OK(MPI_File_set_atomicity(file, 1));
    overwrite(3);
    write_small(lasts[test.rank] + 1, 2, false, file);
    is_right = has_arrived();
    OK(MPI_File_set_atomicity(file, 0));
    return is_right;
}

static bool set_view(void)
{
    OK(MPI_File_set_view(file, 0, MPI_BYTE, MPI_BYTE, "native", MPI_INFO_NULL));
    return true;
}

static bool set_info(void)
{
    OK(MPI_File_set_info(file, hint));
    return true;
}

static bool sync_file(void)
{
    OK(MPI_File_sync(file));
    return true;
}

static bool close_file(void)
{
    OK(MPI_File_close(&file));
    file = open_file(MPI_COMM_WORLD, "model", hint);
    return true;
}

#define CALL(name) {#name, name}
static const struct {
    const char *name;
    bool (*run)(void);
} calls[] = {
    CALL(read_at),       CALL(iread_at),      CALL(read_at_all),
    CALL(iread_at_all),  CALL(write_large),   CALL(iwrite_at),
    CALL(write_at_all),  CALL(iwrite_at_all), CALL(write_all_begin),
    CALL(write_ordered), CALL(get_size),      CALL(seek_end),
    CALL(seek_shared),   CALL(set_size),      CALL(preallocate),
    CALL(set_atomicity), CALL(set_view),      CALL(set_info),
    CALL(sync_file),     CALL(close_file),    CALL(read_hole),
};
#define NCALLS (sizeof(calls) / sizeof(calls[0]))

/* The first rounds have each call once. */
static void run_model(unsigned rounds)
{
    struct capstan_session *session;

    file = open_file(MPI_COMM_WORLD, "model", hint);
    other = open_file(MPI_COMM_SELF, "model", hint);
    CHECK(capstan_session_open(NULL, &session) == 0);
    CHECK(capstan_file_open(session, strchr(test_path("model"), '/'),
                            CAPSTAN_OPEN_READ, NULL, &witness) == 0);
    for (unsigned round = 0; round < rounds; round++) {
        size_t call = round < NCALLS ? round : rng_below(&rng, NCALLS);

        is_losing = planted != NULL && strcmp(planted, calls[call].name) == 0;
        for (int rank = 0; rank < test.size; rank++)
            write_burst(rank);
        if (!calls[call].run() || !has_arrived()) {
            fprintf(stderr, "round %u: bytes differ after %s\n", round,
                    calls[call].name);
            test_fail(__FILE__, __LINE__, "a call has not drained");
        }
        OK(MPI_Barrier(MPI_COMM_WORLD));
    }
    capstan_session_close(&session);
    OK(MPI_File_close(&other));
    OK(MPI_File_close(&file));
}

/* --- One rank's tests --- */

static void write_piece(MPI_File to, size_t offset)
{
    OK(MPI_File_write_at(to, (MPI_Offset)offset, image + offset % REGION, PIECE,
                         MPI_BYTE, MPI_STATUS_IGNORE));
}

static size_t heap_bytes(void)
{
    struct mallinfo2 heap = mallinfo2();

    return heap.uordblks + heap.hblkhd;
}

/* A transfer for each MiB, and at most one more for each tick of 10 ms. */
static void test_writes_are_joined(void)
{
    MPI_File joined = open_file(MPI_COMM_SELF, "joined", hint);
    size_t before = heap_bytes();
    double begun = MPI_Wtime();

    nsubmitted = 0;
    for (size_t at = 0; at < 32 * MIB; at += PIECE)
        write_piece(joined, at);
    CHECK(heap_bytes() < before + 12 * MIB);
    OK(MPI_File_close(&joined));
    printf("%u writes took %u transfers\n", 32 * MIB / PIECE, nsubmitted);
    CHECK(nsubmitted >= 32 && nsubmitted <= 33 + (MPI_Wtime() - begun) / 0.01);
}

static void test_many_files_share_a_bound(void)
{
    MPI_File files[100];
    size_t before;

    for (size_t i = 0; i < 100; i++)
        files[i] = open_file(MPI_COMM_SELF, "many", hint);
    before = heap_bytes();
    for (size_t i = 0; i < 100; i++)
        write_piece(files[i], i * PIECE);
    CHECK(heap_bytes() < before + 70 * MIB);
    for (size_t i = 0; i < 100; i++) {
        OK(MPI_File_read_at(files[i], (MPI_Offset)(i * PIECE), seen, PIECE,
                            MPI_BYTE, MPI_STATUS_IGNORE));
        CHECK(memcmp(seen, image + i * PIECE, PIECE) == 0);
        OK(MPI_File_close(&files[i]));
    }
}

static void test_a_lone_write_leaves(void)
{
    MPI_File writer = open_file(MPI_COMM_SELF, "lone", hint);
    struct capstan_session *session;

    CHECK(capstan_session_open(NULL, &session) == 0);
    CHECK(capstan_file_open(session, strchr(test_path("lone"), '/'),
                            CAPSTAN_OPEN_READ, NULL, &witness) == 0);
    for (uint64_t end = PIECE, size = 0; end <= 3 * PIECE; end += PIECE) {
        write_piece(writer, size);
        for (time_t begun = time(NULL); size < end;) {
            be_patient(begun, "a write does not leave in the background");
            CHECK(capstan_file_size(witness, &size) == 0);
        }
        usleep(30000); /* its batch is freed */
    }
    capstan_session_close(&session);
    OK(MPI_File_close(&writer));
}

static void test_a_child_reads_nothing_stale(void)
{
    MPI_File forked = open_file(MPI_COMM_SELF, "forked", hint);
    int status;

    memset(image, 'f', PIECE);
    write_piece(forked, 0);
    if (fork() == 0)
        _exit(MPI_File_read_at(forked, 0, seen, PIECE, MPI_BYTE,
                               MPI_STATUS_IGNORE) != MPI_SUCCESS ||
              memcmp(seen, image, PIECE) != 0);
    CHECK(wait(&status) > 0 && status == 0);
    OK(MPI_File_close(&forked));
}

/* --- All ranks' tests --- */

static bool is_handled;
static int lost_class; /* of the same write without the hint */

static void check_lost(int rc)
{
    char text[MPI_MAX_ERROR_STRING];
    int length;

    FAILS(lost_class, rc);
    MPI_Error_string(rc, text, &length);
    if (!strstr(text, "a deferred write was lost") || !strstr(text, "failing"))
        test_fail(__FILE__, __LINE__, text);
}

static void note_error(MPI_File *handle, int *code, ...)
{
    check_lost(*code);
    is_handled = true;
}

/* The last rank writes beyond the largest size of a file. */
static void test_an_error_stays(void)
{
    MPI_File failing = open_file(MPI_COMM_WORLD, "failing", hint);
    MPI_File plain = open_file(MPI_COMM_SELF, "failing", MPI_INFO_NULL);
    const MPI_Offset beyond = (MPI_Offset)1 << 62;
    MPI_Errhandler handler;
    MPI_Offset size;

    MPI_Error_class(MPI_File_write_at(plain, beyond, image, PIECE, MPI_BYTE,
                                      MPI_STATUS_IGNORE),
                    &lost_class);
    CHECK(lost_class != MPI_SUCCESS);
    OK(MPI_File_close(&plain));
    if (test.rank == test.size - 1) {
        write_piece(failing, (size_t)beyond);
        check_lost(MPI_File_get_size(failing, &size));
        check_lost(MPI_File_write_at(failing, 0, image, 1, MPI_BYTE,
                                     MPI_STATUS_IGNORE));
        check_lost(
            MPI_File_read_at(failing, 0, seen, 1, MPI_BYTE, MPI_STATUS_IGNORE));
    }
    check_lost(MPI_File_write_at_all(failing, 0, image, 0, MPI_BYTE,
                                     MPI_STATUS_IGNORE));
    check_lost(MPI_File_sync(failing));
    check_lost(MPI_File_sync(failing));
    OK(MPI_File_create_errhandler(note_error, &handler));
    OK(MPI_File_set_errhandler(failing, handler));
    OK(MPI_Errhandler_free(&handler));
    MPI_File_close(&failing);
    CHECK(is_handled);
}

static MPI_File open_unique(MPI_Comm comm, const char *name, MPI_Info info)
{
    MPI_File opened;

    OK(MPI_File_open(comm, test_path(name),
                     MPI_MODE_CREATE | MPI_MODE_RDWR | MPI_MODE_UNIQUE_OPEN,
                     info, &opened));
    return opened;
}

/* True if a write that must fail returns before it has reached a server. */
static bool defers(MPI_File to)
{
    return MPI_File_write_at(to, (MPI_Offset)1 << 62, image, PIECE, MPI_BYTE,
                             MPI_STATUS_IGNORE) == MPI_SUCCESS;
}

/* The sync reports the loss, and so does a close without a sync. */
static void test_a_unique_open_defers(void)
{
    MPI_Errhandler handler;

    OK(MPI_File_create_errhandler(note_error, &handler));
    for (int syncs = 0; syncs < 2; syncs++) {
        MPI_File unique =
            open_unique(MPI_COMM_SELF, "failing-unique", MPI_INFO_NULL);

        CHECK(defers(unique));
        if (syncs)
            check_lost(MPI_File_sync(unique));
        OK(MPI_File_set_errhandler(unique, handler));
        is_handled = false;
        MPI_File_close(&unique);
        CHECK(is_handled);
    }
    OK(MPI_Errhandler_free(&handler));
}

static void test_a_hint_overrides_a_unique_open(void)
{
    MPI_File unique;
    MPI_Info off;

    OK(MPI_Info_create(&off));
    OK(MPI_Info_set(off, "capstan_write_behind", "false"));
    unique = open_unique(MPI_COMM_SELF, "overridden", off);
    CHECK(!defers(unique));
    OK(MPI_File_sync(unique));
    OK(MPI_File_close(&unique));
    unique = open_unique(MPI_COMM_SELF, "overridden", MPI_INFO_NULL);
    OK(MPI_File_set_info(unique, off));
    CHECK(!defers(unique));
    OK(MPI_File_sync(unique));
    OK(MPI_File_close(&unique));
    OK(MPI_Info_free(&off));
}

/* Its ranks may rely on a barrier. */
static void test_a_unique_open_of_several_ranks_defers_nothing(void)
{
    MPI_File shared = open_unique(MPI_COMM_WORLD, "shared", MPI_INFO_NULL);

    CHECK(!defers(shared));
    OK(MPI_File_sync(shared));
    OK(MPI_File_close(&shared));
}

static MPI_File unclosed;

static void write_last_piece(void)
{
    write_piece(unclosed, PIECE);
}

static void write_and_exit(bool is_lost)
{
    unclosed = open_file(MPI_COMM_SELF, "exit", hint);
    memset(image, 'e', 2 * PIECE);
    atexit(write_last_piece); /* it runs after Capstan's handler */
    write_piece(unclosed, is_lost ? (size_t)1 << 62 : 0);
    exit(0);
}

int main(int argc, char **argv)
{
    const char *background = getenv("CAPSTAN_BACKGROUND");

    test_start(&argc, &argv);
    CHECK(argc >= 4 && test.size <= RANKS_MAX);
    rng_init(&rng, strtoull(argv[2], NULL, 10));
    planted = argv[4];
    if (test.rank == 0)
        printf("seed %s, %d ranks\n", argv[2], test.size);
    OK(MPI_Info_create(&hint));
    OK(MPI_Info_set(hint, "capstan_write_behind", "until_sync"));
    if (planted != NULL && strncmp(planted, "exit", 4) == 0)
        write_and_exit(strcmp(planted, "exit_lost") == 0);
    run_model((unsigned)atoi(argv[3]));
    if (planted == NULL)
        test_an_error_stays();
    if (planted == NULL && test.size > 1)
        test_a_unique_open_of_several_ranks_defers_nothing();
    if (planted == NULL && test.rank == 0) {
        test_a_unique_open_defers();
        test_a_hint_overrides_a_unique_open();
        test_writes_are_joined();
        test_many_files_share_a_bound();
        test_a_child_reads_nothing_stale();
        if (background == NULL || strcmp(background, "0") != 0)
            test_a_lone_write_leaves();
        /* MPI_Finalize drains this file, and the script looks at it. */
        write_piece(open_file(MPI_COMM_SELF, "left", hint), 0);
    }
    OK(MPI_Info_free(&hint));
    return MPI_Finalize();
}
