/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The model test of opens beside a second party that changes the name.
 *
 *     test_replaced PREFIX SEED ROUNDS PAUSE [PLANTED]
 *
 * All ranks draw the same rounds. The second party is a session of libcapstan, or
 * POSIX for local files, on any rank. It replaces, renames or removes the name:
 * just before one rank's part of a collective open, and between accesses. The
 * model is a descriptor of POSIX: all ranks keep one version, with their writes.
 * The files stay open, and are read again after PAUSE seconds without a call.
 *
 * PLANTED is "names" (ranks open the name in place of rank 0's handle) or "leases"
 * (the session does not keep its files).
 */
#include "../mpi/mpi_test.h"

#include "base/rng.h"

#include <capstan/inode.h>
#include <capstan/mount.h>

#include <dlfcn.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CELL 64
#define ROWS 512
#define RANKS_MAX 7
#define ROUNDS_MAX 200
#define INTERPOSED [[gnu::visibility("default")]]
#define NEXT(name) ((typeof(name) *)dlsym(RTLD_NEXT, #name))

struct mpi_test test;

enum change { REPLACE, RENAME, REMOVE, CHANGES };

struct model {
    MPI_File file;
    int value; /* of each byte */
};

static struct rng rng;
static struct capstan_session *other; /* NULL: the files are local */
static const char *planted = "";
static char name[4200], aside[4300];
static int version; /* the latest that has had the name */
static bool is_named;
static thread_local bool is_armed; /* the name is replaced within the open */

static void write_aside(void)
{
    static char bytes[RANKS_MAX * ROWS * CELL];
    size_t size = (size_t)test.size * ROWS * CELL, done;
    struct capstan_file *file;
    FILE *local;

    memset(bytes, version, size);
    if (other == NULL) {
        CHECK((local = fopen(aside, "we")) != NULL &&
              fwrite(bytes, size, 1, local) == 1 && fclose(local) == 0);
        return;
    }
    CHECK(capstan_file_open(other, aside,
                            CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                                CAPSTAN_OPEN_NOSYNC,
                            NULL, &file) == 0);
    CHECK(capstan_file_write(file, 0, bytes, size, &done) == 0);
    CHECK(capstan_file_close(&file) == 0);
}

static void move(const char *from, const char *to)
{
    CHECK((other != NULL ? capstan_rename(other, from, to, 0)
                         : rename(from, to)) == 0);
}

static void change_name(enum change change)
{
    snprintf(aside, sizeof(aside), "%s.%d", name, version);
    if (change == REPLACE) {
        write_aside();
        move(aside, name);
    } else if (change == RENAME) {
        move(name, aside);
    } else {
        CHECK((other != NULL ? capstan_unlink(other, name) : unlink(name)) ==
              0);
    }
}

static void strike(void)
{
    if (!is_armed)
        return;
    is_armed = false;
    usleep(5000); /* other ranks get ahead */
    change_name(REPLACE);
}

/* Rank 0's part of an open ends with a broadcast, and the others' begins there. */
INTERPOSED int PMPI_Bcast(void *data, int n, MPI_Datatype type, int root,
                          MPI_Comm comm)
{
    int rc = NEXT(PMPI_Bcast)(data, n, type, root, comm);

    if (n > (int)sizeof(struct capstan_handle))
        strike();
    return rc;
}

INTERPOSED int capstan_handle_open(struct capstan_session *session,
                                   const char *path,
                                   const struct capstan_handle *handle,
                                   struct capstan_file **file_out)
{
    if (strcmp(planted, "names") == 0 &&
        capstan_file_open(session, path, CAPSTAN_OPEN_READ | CAPSTAN_OPEN_WRITE,
                          NULL, file_out) == 0)
        return 0;
    return NEXT(capstan_handle_open)(session, path, handle, file_out);
}

INTERPOSED void capstan_session_keep_files(struct capstan_session *session)
{
    if (strcmp(planted, "leases") != 0)
        NEXT(capstan_session_keep_files)(session);
}

static bool is_drawn(void)
{
    return (int)rng_below(&rng, (unsigned)test.size) == test.rank;
}

static void interfere(enum change change)
{
    version += change == REPLACE;
    is_named = change == REPLACE;
    if (is_drawn())
        change_name(change);
    MPI_Barrier(MPI_COMM_WORLD);
}

static void read_column(const struct model *model)
{
    char bytes[ROWS * CELL] = {0};
    int rc = (rng_chance(&rng, 60) ? MPI_File_read_at_all : MPI_File_read_at)(
        model->file, 0, bytes, sizeof(bytes), MPI_BYTE, MPI_STATUS_IGNORE);
    bool is_its_version = rc == MPI_SUCCESS && bytes[0] == model->value &&
                          memcmp(bytes, bytes + 1, sizeof(bytes) - 1) == 0;

    CHECK(is_its_version);
    MPI_Barrier(MPI_COMM_WORLD);
}

static void write_column(struct model *model)
{
    char bytes[ROWS * CELL];

    model->value = 64 + (int)rng_below(&rng, 64);
    memset(bytes, model->value, sizeof(bytes));
    OK(MPI_File_write_at_all(model->file, 0, bytes, sizeof(bytes), MPI_BYTE,
                             MPI_STATUS_IGNORE));
}

static void open_beside_rename(struct model *model, const char *path, int amode)
{
    int before = version;
    MPI_Datatype column;
    char first = 0;

    if (rng_chance(&rng, 60)) {
        version++;
        is_armed = is_drawn();
    }
    OK(MPI_File_open(MPI_COMM_WORLD, path, amode, MPI_INFO_NULL, &model->file));
    CHECK(!is_armed);
    test_is_ours(model->file);
    if (test.rank == 0)
        OK(MPI_File_read_at(model->file, 0, &first, 1, MPI_BYTE,
                            MPI_STATUS_IGNORE));
    MPI_Bcast(&first, 1, MPI_BYTE, 0, MPI_COMM_WORLD);
    CHECK(first == before || first == version);
    model->value = first;
    MPI_Type_vector(ROWS, CELL, CELL * test.size, MPI_BYTE, &column);
    MPI_Type_commit(&column);
    OK(MPI_File_set_view(model->file, test.rank * CELL, MPI_BYTE, column,
                         "native", MPI_INFO_NULL));
    MPI_Type_free(&column);
}

/* A scratch file's close leaves its successor alone. */
static void close_scratch(struct model *model, const char *path)
{
    interfere(REPLACE);
    OK(MPI_File_close(&model->file));
    open_beside_rename(model, path, MPI_MODE_RDONLY);
}

static void play(struct model *model, int round)
{
    bool is_scratch = rng_chance(&rng, 20);
    char path[4100];

    snprintf(path, sizeof(path), "%s%d", test.prefix, round);
    snprintf(name, sizeof(name), "%s",
             other != NULL ? strchr(path, '/') : path);
    version = 0;
    interfere(REPLACE);
    open_beside_rename(model, path,
                       MPI_MODE_RDWR |
                           (is_scratch ? MPI_MODE_DELETE_ON_CLOSE : 0));
    for (uint64_t n = 1 + rng_below(&rng, 3); n > 0; n--) {
        if (rng_chance(&rng, 60))
            interfere(is_named ? rng_below(&rng, CHANGES) : REPLACE);
        read_column(model);
        if (rng_chance(&rng, 30))
            write_column(model);
    }
    if (is_scratch)
        close_scratch(model, path);
}

int main(int argc, char **argv)
{
    static struct model models[ROUNDS_MAX];
    int rounds;

    test_start(&argc, &argv);
    CHECK(argc >= 5 && test.size <= RANKS_MAX && atoi(argv[3]) <= ROUNDS_MAX);
    rng_init(&rng, strtoull(argv[2], NULL, 10));
    rounds = atoi(argv[3]);
    planted = argc > 5 ? argv[5] : "";
    if (strncmp(test.prefix, "capstan:", 8) == 0)
        CHECK(capstan_session_open(NULL, &other) == 0);
    for (int i = 0; i < rounds; i++)
        play(&models[i], i);
    sleep((unsigned)atoi(argv[4]));
    for (int i = 0; i < rounds; i++) {
        read_column(&models[i]);
        OK(MPI_File_close(&models[i].file));
    }
    capstan_session_close(&other);
    return MPI_Finalize();
}
