/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The model test of nonblocking calls.
 *
 *     test_background capstan:/PREFIX single|multiple SEED ROUNDS [TAKEOVER]
 *
 * All ranks draw the same rounds, and keep the whole file in memory. A round starts
 * accesses of one kind, is interrupted, and ends them:
 *
 *   kinds          small and large reads, also of holes and beyond the end; writes;
 *                  disjoint collectives; shared collective reads; refused writes.
 *                  Collectives are nonblocking or split.
 *   interruptions  none; a pause without MPI until the bytes have arrived; blocking
 *                  calls; a rank that is stopped; children of fork that read; once, the
 *                  command TAKEOVER
 *   ends           MPI_Waitall, MPI_Wait, MPI_Testany, MPI_Request_free; at times on
 *                  one rank first, while its peers block in MPI_Barrier or MPI_Recv
 *
 * A session of libcapstan is the second party, which sees writes arrive. PLANT=early
 * or PLANT=mute plants a fault below the MPI-IO, which the test must find.
 */
#include "patience.h"

#include "base/rng.h"

#include <capstan/background.h>
#include <capstan/namespace.h>
#include <capstan/tier.h>

#include <dlfcn.h>
#include <malloc.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>

#define REGION (3u << 20) /* of the file, which one rank writes */
#define RANKS_MAX 8
#define CALLS_MAX 300
#define COLLECTIVES_MAX 3
#define CHILDREN 4
#define UNTOUCHED 0xEE /* in buffers; no write has this byte */

/* Whether the MPI advances a shared read in a rank that blocks, at any thread level. */
#if defined(MPICH_NUMVERSION) && MPICH_NUMVERSION < 40300000
#define STEPS_BLOCKED_RANKS false
#else
#define STEPS_BLOCKED_RANKS true
#endif

struct mpi_test test;

enum kind { READS, WRITES, READ_ALL, WRITE_ALL, READ_SAME, REFUSED, KINDS };

struct call {
    size_t offset, length;
    unsigned char *memory;
};

static struct rng rng;
static bool is_multiple;
/* Shared reads have a handle of their own, so that they spoil no guess. */
static MPI_File file, shared, sealed, sealed_too;
static struct capstan_session *session;
static struct capstan_file *witness;
static unsigned char image[RANKS_MAX * REGION + REGION], seen[REGION];
static size_t image_size;
static struct call calls[CALLS_MAX];
static MPI_Request requests[CALLS_MAX];
static int ncalls;
static bool is_split; /* this round */

/* --- Planted faults --- */

static capstan_transfer_fn *true_done;

static void mute_done(struct capstan_transfer *transfer, int rc, uint64_t bytes,
                      const char *text)
{
    true_done(transfer, 0, rc == 0 ? bytes : transfer->runs->length, text);
}

[[gnu::visibility("default")]] void
capstan_background_submit(struct capstan_background *background,
                          struct capstan_transfer *transfer)
{
    static _Atomic unsigned count;
    typeof(capstan_background_submit) *submit =
        dlsym(RTLD_NEXT, "capstan_background_submit");
    const char *plant = getenv("PLANT");

    if (plant != NULL && strcmp(plant, "early") == 0 && ++count % 50 == 0) {
        transfer->done(transfer, 0, transfer->runs->length, "");
        return;
    }
    if (plant != NULL && strcmp(plant, "mute") == 0) {
        true_done = transfer->done;
        transfer->done = mute_done;
    }
    submit(background, transfer);
}

/* --- Starts --- */

static size_t draw_length(size_t most)
{
    static const size_t limits[] = {100, 5000, 40000, 300000, REGION};
    size_t limit = limits[rng_below(&rng, rng_chance(&rng, 70) ? 3 : 5)];

    return 1 + rng_below(&rng, limit < most ? limit : most);
}

/* Return a call's bytes below the file's end. */
static size_t length_there(const struct call *call)
{
    size_t rest = call->offset < image_size ? image_size - call->offset : 0;

    return rest < call->length ? rest : call->length;
}

/* Note a rank's access. A write goes into the image. */
static void plan(int rank, bool is_write, size_t offset, size_t length)
{
    unsigned first = (unsigned)rng_below(&rng, 199);
    struct call *call = &calls[ncalls];

    for (size_t i = 0; is_write && i < length; i++)
        image[offset + i] = (unsigned char)(1 + (first + i + i / 4093) % 199);
    if (is_write && offset + length > image_size)
        image_size = offset + length;
    if (rank != test.rank)
        return;
    *call = (struct call){offset, length, malloc(length)};
    CHECK(call->memory != NULL);
    if (is_write)
        memcpy(call->memory, image + offset, length);
    else
        memset(call->memory, UNTOUCHED, length);
    ncalls++;
}

static void plan_independent(int rank, bool is_write)
{
    uint64_t count = 1 + rng_below(&rng, rng_chance(&rng, 50) ? 8 : CALLS_MAX);
    size_t share = REGION / count;

    for (size_t i = 0; i < count; i++) {
        size_t length = draw_length(share);
        size_t own = (size_t)rank * REGION + i * share;

        plan(rank, is_write,
             is_write ? own + rng_below(&rng, share - length + 1)
                      : rng_below(&rng, (size_t)test.size * REGION),
             length);
    }
}

static void plan_collective(enum kind kind)
{
    uint64_t count = is_split ? 1 : 1 + rng_below(&rng, COLLECTIVES_MAX);
    size_t share = REGION / COLLECTIVES_MAX;

    for (size_t i = 0; i < count; i++) {
        size_t length = share / 4 + rng_below(&rng, share / 2);
        size_t offset = i * share + rng_below(&rng, share / 4);

        for (int rank = 0; rank < test.size; rank++)
            plan(rank, kind == WRITE_ALL,
                 offset + (kind == READ_SAME ? 0 : (size_t)rank * REGION),
                 length);
    }
}

static MPI_File handle_of(enum kind kind)
{
    return kind == READ_SAME ? shared : file;
}

static void start(enum kind kind, const struct call *call, MPI_Request *request)
{
    MPI_Offset at = (MPI_Offset)call->offset;
    int length = (int)call->length;

    if (is_split && kind == WRITE_ALL)
        OK(MPI_File_write_at_all_begin(file, at, call->memory, length,
                                       MPI_BYTE));
    else if (is_split)
        OK(MPI_File_read_at_all_begin(handle_of(kind), at, call->memory, length,
                                      MPI_BYTE));
    else if (kind == READS)
        OK(MPI_File_iread_at(file, at, call->memory, length, MPI_BYTE,
                             request));
    else if (kind == WRITES || kind == REFUSED)
        OK(MPI_File_iwrite_at(kind == WRITES ? file : sealed, at, call->memory,
                              length, MPI_BYTE, request));
    else if (kind == WRITE_ALL)
        OK(MPI_File_iwrite_at_all(file, at, call->memory, length, MPI_BYTE,
                                  request));
    else
        OK(MPI_File_iread_at_all(handle_of(kind), at, call->memory, length,
                                 MPI_BYTE, request));
}

static bool is_write(enum kind kind)
{
    return kind == WRITES || kind == WRITE_ALL;
}

static bool is_collective(enum kind kind)
{
    return kind == READ_ALL || kind == WRITE_ALL || kind == READ_SAME;
}

static void start_all(enum kind kind)
{
    ncalls = 0;
    is_split = is_collective(kind) && rng_chance(&rng, 35);
    if (is_collective(kind))
        plan_collective(kind);
    else
        for (int rank = 0; rank < test.size; rank++)
            plan_independent(rank, kind == WRITES);
    for (int i = 0; i < ncalls; i++)
        start(kind, &calls[i], &requests[i]);
}

/* --- Interruptions --- */

static bool has_arrived(const struct call *call)
{
    size_t done = 0;

    CHECK(capstan_file_read(witness, call->offset, seen, call->length, &done) ==
          0);
    return done == call->length && memcmp(seen, call->memory, done) == 0;
}

/* Pause without MPI until the bytes are where they belong. */
static void compute(enum kind kind)
{
    time_t begun = time(NULL);

    for (int i = 0; i < ncalls; i++)
        if (is_write(kind))
            while (!has_arrived(&calls[i]))
                be_patient(begun, "a write does not go on in the background");
        else if (kind != REFUSED && (kind != READ_SAME || is_multiple))
            await_bytes(calls[i].memory, image + calls[i].offset,
                        length_there(&calls[i]));
}

/* Stop this process for a while; a child continues it. */
static void stand_still(unsigned ms)
{
    pid_t self = getpid(), child = fork();
    int status;

    CHECK(child >= 0);
    if (child == 0) {
        kill(self, SIGSTOP);
        usleep(ms * 1000);
        kill(self, SIGCONT);
        _exit(0);
    }
    CHECK(waitpid(child, &status, 0) == child && status == 0);
}

/* Read in a child of fork. Bytes that are being written may be old or new. */
static bool can_read(enum kind kind)
{
    size_t at = calls[0].offset, length = length_there(&calls[0]);

    alarm(120);
    return MPI_File_read_at(handle_of(kind), (MPI_Offset)at, seen, (int)length,
                            MPI_BYTE, MPI_STATUS_IGNORE) == MPI_SUCCESS &&
           (is_write(kind) || memcmp(seen, image + at, length) == 0);
}

static void fork_readers(enum kind kind)
{
    pid_t children[CHILDREN];
    int status;

    for (int i = 0; i < CHILDREN; i++) {
        children[i] = fork();
        CHECK(children[i] >= 0);
        if (children[i] == 0)
            _exit(!can_read(kind));
    }
    for (int i = 0; i < CHILDREN; i++)
        CHECK(waitpid(children[i], &status, 0) == children[i] && status == 0);
}

static void interrupt(enum kind kind)
{
    uint64_t how = rng_below(&rng, 20),
             rank = rng_below(&rng, (unsigned)test.size);
    MPI_Offset size;

    if (how == 0 && (int)rank == test.rank)
        stand_still(1200);
    else if (how == 1 && (int)rank == test.rank)
        stand_still(20);
    else if (how < 5)
        OK(MPI_File_get_size(file, &size));
    else if (how < (is_collective(kind) ? 14 : 7))
        fork_readers(kind);
    /* A planted fault must fail a comparison, and not outlast a pause. */
    if (how % 2 == 0 && getenv("PLANT") == NULL)
        compute(kind);
}

/* --- Ends --- */

static void check_call(enum kind kind, int i, int code, MPI_Status *status)
{
    const struct call *call = &calls[i];
    size_t length = is_write(kind) ? call->length : length_there(call);
    int count;

    CHECK((code != MPI_SUCCESS) == (kind == REFUSED));
    if (kind == REFUSED)
        return;
    OK(MPI_Get_count(status, MPI_BYTE, &count));
    CHECK((size_t)count == length);
    CHECK(memcmp(call->memory, image + call->offset, length) == 0);
    CHECK(!is_write(kind) || has_arrived(call));
}

/* Free the requests; at times after they have completed. */
static void free_all(bool is_late)
{
    int flag;

    for (int i = 0; is_late && i < 20; i++) {
        usleep(1000);
        OK(MPI_Iprobe(0, 0, MPI_COMM_SELF, &flag, MPI_STATUS_IGNORE));
    }
    for (int i = 0; i < ncalls; i++)
        OK(MPI_Request_free(&requests[i]));
}

static void end_all(enum kind kind)
{
    static MPI_Status statuses[CALLS_MAX];
    uint64_t how = rng_below(&rng, kind == WRITES || kind == REFUSED ? 6 : 3);
    int code, index, flag;

    if (is_split) { /* the address counts for nothing */
        code = kind == WRITE_ALL
                   ? MPI_File_write_at_all_end(file, seen, statuses)
                   : MPI_File_read_at_all_end(handle_of(kind), seen, statuses);
        check_call(kind, 0, code, statuses);
    } else if (how >= 3) {
        free_all(how == 3);
    } else if (how == 0 && kind != REFUSED) {
        OK(MPI_Waitall(ncalls, requests, statuses));
        for (int i = 0; i < ncalls; i++)
            check_call(kind, i, MPI_SUCCESS, &statuses[i]);
    } else if (how == 1 && kind != REFUSED) {
        for (int left = ncalls; left > 0; left -= flag) {
            code = MPI_Testany(ncalls, requests, &index, &flag, statuses);
            if (flag)
                check_call(kind, index, code, statuses);
        }
    } else {
        for (int i = ncalls; i-- > 0;)
            check_call(kind, i, MPI_Wait(&requests[i], statuses), statuses);
    }
    /* An error comes once: from the wait, or else from the next sync. */
    if (kind == REFUSED)
        CHECK((MPI_File_sync(sealed) != MPI_SUCCESS) == (how >= 3));
    if (kind == REFUSED || how >= 3)
        OK(MPI_File_sync(kind == REFUSED ? sealed : file));
    for (int i = 0; i < ncalls; i++) {
        CHECK(kind != WRITES || has_arrived(&calls[i]));
        free(calls[i].memory);
    }
}

/* Block until rank `first` has come. */
static void meet(int first, bool is_barrier)
{
    if (is_barrier)
        OK(MPI_Barrier(MPI_COMM_WORLD));
    else if (test.rank != first)
        OK(MPI_Recv(NULL, 0, MPI_BYTE, first, 0, MPI_COMM_WORLD,
                    MPI_STATUS_IGNORE));
    else
        for (int i = 1; i < test.size; i++)
            OK(MPI_Send(NULL, 0, MPI_BYTE, (first + i) % test.size, 0,
                        MPI_COMM_WORLD));
}

static void end_beside_blocked_peers(enum kind kind)
{
    int first = (int)rng_below(&rng, (unsigned)test.size);
    bool is_barrier = rng_chance(&rng, 50);

    if (test.rank != first)
        meet(first, is_barrier);
    end_all(kind);
    if (test.rank == first)
        meet(first, is_barrier);
}

/* Check that a round of shared reads has taken its bytes from the servers once.
 * Each rank may complete them in another order, so only totals can be added. */
static void check_read_once(void)
{
    static unsigned long long wanted;
    char value[MPI_MAX_INFO_VAL + 1];
    unsigned long long bytes;
    MPI_Info info;
    int is_there;

    OK(MPI_File_get_info(shared, &info));
    OK(MPI_Info_get(info, "capstan_total_bytes_storage", MPI_MAX_INFO_VAL,
                    value, &is_there));
    CHECK(is_there);
    OK(MPI_Info_free(&info));
    bytes = strtoull(value, NULL, 10);
    OK(MPI_Allreduce(MPI_IN_PLACE, &bytes, 1, MPI_UNSIGNED_LONG_LONG, MPI_SUM,
                     MPI_COMM_WORLD));
    for (int i = 0; i < ncalls; i++)
        wanted += length_there(&calls[i]);
    CHECK(bytes == wanted);
}

static void play(enum kind kind, const char *takeover)
{
    start_all(kind);
    if (takeover != NULL && test.rank == 0)
        CHECK(system(takeover) == 0);
    if (takeover != NULL)
        compute(kind);
    interrupt(kind);
    if (is_collective(kind) && rng_chance(&rng, 50) &&
        (kind != READ_SAME || is_split || is_multiple || STEPS_BLOCKED_RANKS))
        end_beside_blocked_peers(kind);
    else
        end_all(kind);
    if (kind == READ_SAME && is_multiple)
        check_read_once();
    OK(MPI_Barrier(MPI_COMM_WORLD));
}

/* Writes to two files fail beside a read that has not ended. The read stays a
 * request, and each file's error comes from MPI_Waitany or else from its sync. */
static void fail_in_an_array(void)
{
    static char bytes[REGION];
    MPI_File files[] = {sealed, sealed_too};
    int ends[3] = {0}, index, code;

    for (int i = 0; i < 2; i++)
        OK(MPI_File_iwrite_at(files[i], 0, bytes, 1, MPI_BYTE, &requests[i]));
    for (int i = 0; i < 2; i++)
        for (int is_over = 0; !is_over;)
            MPI_Request_get_status(requests[i], &is_over, MPI_STATUS_IGNORE);
    mallopt(M_PERTURB, 0x55); /* new memory has no zeros */
    OK(MPI_File_iread_at(file, 0, bytes, REGION, MPI_BYTE, &requests[2]));
    mallopt(M_PERTURB, 0);
    do {
        code = MPI_Waitany(3, requests, &index, MPI_STATUS_IGNORE);
        CHECK((code != MPI_SUCCESS) == (index == 0 || index == 1));
    } while (index != MPI_UNDEFINED && ++ends[index] == 1);
    CHECK(index == MPI_UNDEFINED && ends[2] == 1);
    for (int i = 0; i < 2; i++)
        CHECK(MPI_File_sync(files[i]) != MPI_SUCCESS || ends[i] == 1);
}

static const char *in_cluster(const char *name)
{
    return strchr(test_path(name), ':') + 1;
}

static void open_files(void)
{
    const int amode = MPI_MODE_CREATE | MPI_MODE_EXCL | MPI_MODE_RDWR;
    struct capstan_stat stat;

    OK(MPI_File_open(MPI_COMM_WORLD, test_path("data"), amode, MPI_INFO_NULL,
                     &file));
    OK(MPI_File_open(MPI_COMM_WORLD, test_path("data"), MPI_MODE_RDONLY,
                     MPI_INFO_NULL, &shared));
    OK(MPI_File_open(MPI_COMM_WORLD, test_path("sealed"), amode, MPI_INFO_NULL,
                     &sealed));
    OK(MPI_File_open(MPI_COMM_WORLD, test_path("sealed"), MPI_MODE_RDWR,
                     MPI_INFO_NULL, &sealed_too));
    CHECK(capstan_session_open(NULL, &session) == 0);
    CHECK(capstan_file_open(session, in_cluster("data"), CAPSTAN_OPEN_READ,
                            NULL, &witness) == 0);
    CHECK(capstan_stat(session, in_cluster("sealed"), &stat) == 0);
    CHECK(test.rank != 0 || capstan_seal(session, stat.ino) == 0);
    OK(MPI_Barrier(MPI_COMM_WORLD));
}

int main(int argc, char **argv)
{
    int level, rounds = argc > 4 ? atoi(argv[4]) : 0;

    is_multiple = argc > 4 && strcmp(argv[2], "multiple") == 0;
    MPI_Init_thread(&argc, &argv,
                    is_multiple ? MPI_THREAD_MULTIPLE : MPI_THREAD_SINGLE,
                    &level);
    MPI_Comm_rank(MPI_COMM_WORLD, &test.rank);
    MPI_Comm_size(MPI_COMM_WORLD, &test.size);
    CHECK(rounds > 0 && test.size <= RANKS_MAX);
    CHECK(is_multiple == (level == MPI_THREAD_MULTIPLE));
    test.prefix = argv[1];
    rng_init(&rng, strtoull(argv[3], NULL, 0));
    if (test.rank == 0)
        printf("seed %s, %s, %d ranks\n", argv[3], argv[2], test.size);
    open_files();
    play(WRITES, NULL); /* the first ones to a new file */
    for (int round = 1; round < rounds; round++)
        if (round == rounds / 2 && argc > 5)
            play(rng_chance(&rng, 50) ? READS : WRITES, argv[5]);
        else
            play((enum kind)rng_below(&rng, KINDS), NULL);
    fail_in_an_array();
    capstan_session_close(&session);
    OK(MPI_File_close(&sealed_too));
    OK(MPI_File_close(&sealed));
    OK(MPI_File_close(&shared));
    OK(MPI_File_close(&file));
    return MPI_Finalize();
}
