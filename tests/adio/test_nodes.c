/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The model test of aggregation within nodes, under mpirun with
 * CAPSTAN_NODE_RANKS:
 *
 *     test_nodes SEED ROUNDS PATH ORACLE_PATH [PLANTED]
 *
 * A round draws a communicator (some of the ranks: in order, round robin over
 * the nodes, or shuffled), hints, and writes and reads of cells that ranks own.
 * Some ranks have no data, and one rank's storage may fail. The MPI's own engine
 * does the same accesses to ORACLE_PATH, and files and memories must be equal.
 * With a PLANTED fault, the status is 0 if they are not.
 */
#include "test_coll.h"

#include "adio/coll/core/segments.h"
#include "base/number.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define ALARM_S 400
#define CELLS_MAX 6000
#define SPAN_MAX (3u << 20)
#define ACCESSES 4 /* of a round */

struct test test;
static const char *planted = "";

enum dealing { CYCLIC, RANDOM, SLABS, TOGETHER, OVERLAPPING, DEALINGS };

/* The cells of an access; all ranks draw the same. */
struct cells {
    enum dealing dealing;
    uint64_t salt;
    uint64_t first, length, count;
    uint64_t padding; /* of each in memory */
    uint64_t holes;   /* percent that nobody owns */
    uint64_t idle;    /* percent of the ranks without data */
};

struct round {
    struct rng rng;
    struct adio_file file;
    MPI_File oracle;
};

uint64_t __real_segments_merge(struct segments *, const struct segment_merge *);
uint64_t __wrap_segments_merge(struct segments *, const struct segment_merge *);

/* Planted faults: holes are taken for data, or the second pass is left out. */
uint64_t __wrap_segments_merge(struct segments *segments,
                               const struct segment_merge *merge)
{
    uint64_t reach = __real_segments_merge(segments, merge);
    const struct segment *all = segments->all, *end = all + segments->n;

    if (strcmp(planted, "holes") == 0 && segments->n > 1)
        segments_span(segments, all->offset,
                      end[-1].offset + end->position - end[-1].position);
    return strcmp(planted, "passes") == 0 ? UINT64_MAX : reach;
}

static MPI_Comm draw_comm(struct rng *rng)
{
    const char *each = getenv("CAPSTAN_NODE_RANKS");
    uint64_t own = rng_mix(rng_next(rng) + (unsigned)test.rank);
    const int keys[] = {0, test.rank % (each != NULL ? atoi(each) : 1),
                        (int)(own >> 40)};
    bool is_out = rng_chance(rng, 50) && own % 4 == 0;
    MPI_Comm comm;

    MPI_Comm_split(MPI_COMM_WORLD, is_out ? MPI_UNDEFINED : 0,
                   keys[rng_below(rng, 3)], &comm);
    return comm;
}

static struct cells draw_cells(struct rng *rng, enum coll_verb verb)
{
    struct cells cells = {.salt = rng_next(rng)};
    uint64_t scale = 2u << rng_below(rng, 12);

    cells.dealing = rng_below(rng, verb == COLL_READ ? DEALINGS : OVERLAPPING);
    cells.first = rng_below(rng, 10000);
    cells.length = 1 + rng_below(rng, scale);
    cells.count = 1 + rng_below(rng, least(CELLS_MAX, SPAN_MAX / cells.length));
    cells.padding = rng_chance(rng, 30) ? rng_below(rng, 20) : 0;
    cells.holes = rng_chance(rng, 50) ? rng_below(rng, 90) : 0;
    cells.idle = rng_chance(rng, 30) ? 50 : 0;
    return cells;
}

static bool owns(const struct cells *cells, uint64_t cell,
                 const struct adio_file *file)
{
    uint64_t rank = (unsigned)file->rank, size = (unsigned)file->size;
    uint64_t dice = rng_mix(cells->salt + cell);

    if (dice % 100 < cells->holes ||
        rng_mix(~cells->salt + rank) % 100 < cells->idle)
        return false;
    switch (cells->dealing) {
    case CYCLIC:
        return cell % size == rank;
    case RANDOM:
        return dice / 100 % size == rank;
    case SLABS:
        return cell * size / cells->count == rank;
    case OVERLAPPING:
        return rng_mix(dice + rank) % 3 == 0;
    default:
        return true;
    }
}

static void make_access(struct access *access, const struct cells *cells,
                        const struct adio_file *file)
{
    uint64_t spacing = cells->length + cells->padding;

    access_init(access, cells->count * spacing);
    for (uint64_t i = 0; i < cells->count; i++)
        if (owns(cells, i, file))
            access_add(access, cells->first + i * cells->length, cells->length,
                       0, 1, access->n * spacing, 0);
}

/* A call for each cell keeps the oracle's own aggregation out of the verdict. */
static uint64_t ask_oracle(struct round *round, enum coll_verb verb,
                           const struct access *access)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < access->n; i++) {
        const struct run *run = &access->runs[i];
        void *memory = (void *)(uintptr_t)run->mem;
        int count = (int)run->length;
        MPI_Status status;

        if (verb == COLL_WRITE)
            MPI_File_write_at(round->oracle, (MPI_Offset)run->offset, memory,
                              count, MPI_BYTE, &status);
        else
            MPI_File_read_at(round->oracle, (MPI_Offset)run->offset, memory,
                             count, MPI_BYTE, &status);
        MPI_Get_count(&status, MPI_BYTE, &count);
        bytes += (unsigned)count;
    }
    MPI_Barrier(round->file.comm);
    return bytes;
}

static void draw_hints(struct round *round)
{
    static const uint32_t buffers[] = {20000, 70000, 1u << 20, 0};
    struct adio_hints *hints = &round->file.hints;
    struct rng *rng = &round->rng;

    hints->cb_buffer_size = buffers[rng_below(rng, 4)];
    hints->cb_nodes = rng_chance(rng, 30) ? (uint32_t)rng_below(rng, 7) : 0;
    hints->cb_read = hints->cb_write =
        rng_chance(rng, 30) ? ADIO_ENABLE : ADIO_AUTOMATIC;
    round->file.caller = rng_chance(rng, 30) ? ADIO_THREADED : ADIO_BLOCKING;
    fault = (struct fault){.code = -EIO, .is_lasting = true};
    test.driver->layout(&round->file, &fault.layout);
    if (rng_chance(rng, 40)) {
        int countdown = 1 + (int)rng_below(rng, 3);

        if (rng_below(rng, (unsigned)round->file.size) ==
            (unsigned)round->file.rank)
            fault.test_countdown = countdown;
    }
}

/* Only a rank that moves its own bytes has nobody to take over from it. */
static uint64_t ask_engine(struct round *round, enum coll_verb verb,
                           const struct access *access)
{
    struct adio_file *file = &round->file;
    struct adio_error error;
    uint64_t bytes;
    int rc =
        coll_run(file, verb, access->runs, access->n, NULL, &bytes, &error);
    int has_struck = fault.has_struck;

    MPI_Allreduce(MPI_IN_PLACE, &has_struck, 1, MPI_INT, MPI_MAX, file->comm);
    if (rc == 0)
        return bytes;
    CHECK(rc == -EIO && has_struck);
    CHECK(file->size == 1 || file->explain.strategy == ADIO_STRATEGY_DIRECT ||
          file->explain.strategy == ADIO_STRATEGY_AUTOMATIC);
    fault.test_countdown = 0;
    CHECK(coll_run(file, verb, access->runs, access->n, NULL, &bytes, &error) ==
          0);
    return bytes;
}

static void compare_files(struct round *round)
{
    enum { ROOM = 2 * SPAN_MAX };
    static char ours[ROOM], theirs[ROOM];
    MPI_Status status;
    int count;

    MPI_File_read_at(round->oracle, 0, theirs, ROOM, MPI_BYTE, &status);
    MPI_Get_count(&status, MPI_BYTE, &count);
    CHECK(file_read(ours, ROOM) == (unsigned)count);
    CHECK(memcmp(ours, theirs, (unsigned)count) == 0);
}

static void access_both(struct round *round, enum coll_verb verb)
{
    struct cells cells = draw_cells(&round->rng, verb);
    struct access ours, theirs;
    uint64_t bytes;

    test.what = verb == COLL_READ ? "a read" : "a write";
    draw_hints(round);
    make_access(&ours, &cells, &round->file);
    make_access(&theirs, &cells, &round->file);
    if (verb == COLL_WRITE) {
        access_load(&ours, cells.salt);
        access_load(&theirs, cells.salt);
    }
    bytes = ask_engine(round, verb, &ours);
    CHECK(bytes == ask_oracle(round, verb, &theirs));
    CHECK(memcmp(ours.memory, theirs.memory, ours.memory_size) == 0);
    if (verb == COLL_WRITE && round->file.rank == 0)
        compare_files(round);
    MPI_Barrier(round->file.comm);
    access_fini(&ours);
    access_fini(&theirs);
}

static void run_round(const char *oracle_path)
{
    struct round round;
    MPI_Comm comm;

    rng_init(&round.rng, test.seed);
    file_fill(0, 0);
    comm = draw_comm(&round.rng);
    if (comm == MPI_COMM_NULL)
        return;
    file_open_on(&round.file, comm);
    MPI_File_open(comm, oracle_path,
                  MPI_MODE_CREATE | MPI_MODE_RDWR | MPI_MODE_DELETE_ON_CLOSE,
                  MPI_INFO_NULL, &round.oracle);
    for (int i = 0; i < ACCESSES; i++)
        access_both(&round, i % 2 == 0 ? COLL_WRITE : COLL_READ);
    MPI_File_close(&round.oracle);
    file_close(&round.file);
    MPI_Comm_free(&comm);
}

int main(int argc, char **argv)
{
    uint64_t failures = 0;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &test.rank);
    MPI_Comm_size(MPI_COMM_WORLD, &test.size);
    MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
    if (argc < 5)
        MPI_Abort(MPI_COMM_WORLD, 2);
    alarm(ALARM_S);
    choose_driver(argv[3]);
    planted = argc > 5 ? argv[5] : "";
    test.seed = strtoull(argv[1], NULL, 0);
    for (int i = atoi(argv[2]); i > 0 && failures == 0; i--, test.seed++) {
        run_round(argv[4]);
        failures = sum_of((unsigned)test.failures);
    }
    if (test.driver->finalize != NULL)
        test.driver->finalize();
    MPI_Finalize();
    return (failures != 0) != (*planted != '\0');
}
