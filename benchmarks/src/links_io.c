/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The ranks of benchmarks/links: accesses to one file, with their time and the
 * bytes that each host's link carries.
 *
 *     links_io FILE MIB GROUPS TURNS WAY[,WAY...] [PATTERN...]
 *
 * Rank 0 prints a line of JSON for each access. The first pattern always runs,
 * since it makes the file. Every byte that is read is compared, and a write is
 * read back.
 *
 * Possible failures: an error of MPI or a wrong byte ends the job with
 * status 2.
 */
#include "base/rng.h"

#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HALO_PIECES 16 /* of a rank; it also wants one of each neighbour */

enum owners { RANKS, ONE, GROUPS };
enum dealing { IN_TURN, SHUFFLED, SAMPLED, HALO };

/* The file is cut into pieces and dealt out; ranks of one owner want the same.
 */
static const struct pattern {
    const char *name;
    bool is_write;
    long piece; /* bytes; 0: the file is divided evenly */
    enum owners owners;
    enum dealing dealing;
    int part; /* 1 / part of the file is used */
} patterns[] = {
    {"write-blocks", true, 0, RANKS, IN_TURN, 1},    /* a checkpoint */
    {"write-47008", true, 47008, RANKS, IN_TURN, 1}, /* IO500's hard case */
    {"write-256", true, 256, RANKS, IN_TURN, 1},     /* columns of an array */
    {"read-blocks", false, 0, RANKS, IN_TURN, 1},    /* a shard a rank */
    {"read-110k", false, 112640, RANKS, SHUFFLED, 1},
    {"read-4k", false, 4096, RANKS, SHUFFLED, 1},
    {"read-batch", false, 4096, RANKS, SAMPLED, 1}, /* half of the pieces */
    {"read-256", false, 256, RANKS, IN_TURN, 1},
    {"read-halos", false, 0, RANKS, HALO, 1},
    {"read-same", false, 0, ONE, IN_TURN, 2},          /* weights */
    {"read-stages", false, 0, GROUPS, IN_TURN, 1},     /* of a pipeline */
    {"read-columns", false, 4096, GROUPS, IN_TURN, 1}, /* tensor shards */
};

/* A pattern as this rank takes part in it. */
struct access {
    const struct pattern *pattern;
    long piece;
    int npieces;  /* of the file */
    char *wanted; /* for each of them */
    MPI_Aint *at; /* of those that this rank wants */
    int n;
    uint64_t *words;
    uint64_t version; /* of the file's bytes */
};

static int rank, nranks;
static MPI_Comm node;

static void must(bool is_so, const char *what)
{
    if (is_so)
        return;
    fprintf(stderr, "links_io: rank %d: %s\n", rank, what);
    MPI_Abort(MPI_COMM_WORLD, 2);
    exit(2);
}

static void *make(size_t bytes)
{
    void *memory = calloc(bytes + 1, 1);

    must(memory != NULL, "no memory");
    return memory;
}

static void shuffle(char *wanted, int n)
{
    struct rng rng;

    rng_init(&rng, 7);
    for (int i = n - 1; i > 0; i--) {
        uint64_t k = rng_below(&rng, (uint64_t)i + 1);
        char kept = wanted[i];

        wanted[i] = wanted[k];
        wanted[k] = kept;
    }
}

static void deal(struct access *access, int owners)
{
    enum dealing dealing = access->pattern->dealing;
    int first = rank * HALO_PIECES;

    for (int i = 0; i < access->npieces; i++)
        if (dealing == HALO)
            access->wanted[i] = i >= first - 1 && i <= first + HALO_PIECES;
        else
            access->wanted[i] =
                i % (dealing == SAMPLED ? 2 * owners : owners) == rank % owners;
    if (dealing == SHUFFLED || dealing == SAMPLED)
        shuffle(access->wanted, access->npieces);
    for (int i = 0; i < access->npieces; i++)
        if (access->wanted[i])
            access->at[access->n++] = i * access->piece;
}

static void access_init(struct access *access, const struct pattern *pattern,
                        long size, int groups)
{
    const int counts[] = {[RANKS] = nranks, [ONE] = 1, [GROUPS] = groups};
    int owners = counts[pattern->owners];
    long even = owners * (pattern->dealing == HALO ? HALO_PIECES : 1);

    size /= pattern->part;
    *access = (struct access){.pattern = pattern, .piece = pattern->piece};
    if (access->piece == 0)
        access->piece = size / even / 8 * 8;
    access->npieces = (int)(size / access->piece / even * even);
    access->wanted = make((size_t)access->npieces);
    access->at = make((size_t)access->npieces * sizeof(*access->at));
    deal(access, owners);
    access->words = make((size_t)(access->n * access->piece));
}

/* Bytes that any rank of a communicator wants. */
static long distinct(const struct access *access, MPI_Comm comm)
{
    char *any = make((size_t)access->npieces);
    long n = 0;

    MPI_Allreduce(access->wanted, any, access->npieces, MPI_BYTE, MPI_BOR,
                  comm);
    for (int i = 0; i < access->npieces; i++)
        n += any[i];
    free(any);
    return n * access->piece;
}

/* Set the words as the file has them, or compare them. @return were they so? */
static bool fill(struct access *access)
{
    uint64_t *word = access->words, differences = 0;

    for (int i = 0; i < access->n; i++)
        for (long at = access->at[i]; at < access->at[i] + access->piece;
             at += 8) {
            uint64_t right =
                ((uint64_t)at + 1) * 0x9e3779b97f4a7c15u + access->version;

            differences |= *word ^ right;
            *word++ = right;
        }
    return differences == 0;
}

/* Bytes that this host has received and sent: proc(5), /proc/net/dev. */
static void count_link(double bytes[2])
{
    FILE *file = fopen("/proc/net/dev", "r");
    char line[256];

    must(file != NULL, "no /proc/net/dev");
    bytes[0] = bytes[1] = 0;
    while (fgets(line, sizeof(line), file) != NULL)
        if (sscanf(line, " eth0: %lf %*f %*f %*f %*f %*f %*f %*f %lf",
                   &bytes[0], &bytes[1]) == 2)
            break;
    fclose(file);
}

static void move(MPI_File file, struct access *access, const char *way,
                 bool is_write)
{
    int n = (int)(access->n * access->piece / 8);
    void *words = access->words;
    MPI_Request request;

    if (strcmp(way, "independent") == 0 && is_write) {
        MPI_File_write_at(file, 0, words, n, MPI_UINT64_T, MPI_STATUS_IGNORE);
    } else if (strcmp(way, "independent") == 0) {
        MPI_File_read_at(file, 0, words, n, MPI_UINT64_T, MPI_STATUS_IGNORE);
    } else if (strcmp(way, "nonblocking") == 0) {
        if (is_write)
            MPI_File_iwrite_at_all(file, 0, words, n, MPI_UINT64_T, &request);
        else
            MPI_File_iread_at_all(file, 0, words, n, MPI_UINT64_T, &request);
        MPI_Wait(&request, MPI_STATUS_IGNORE);
    } else if (is_write) {
        MPI_File_write_at_all(file, 0, words, n, MPI_UINT64_T,
                              MPI_STATUS_IGNORE);
    } else {
        MPI_File_read_at_all(file, 0, words, n, MPI_UINT64_T,
                             MPI_STATUS_IGNORE);
    }
}

static void print(MPI_File file, const struct access *access, const char *way,
                  double seconds, const double link[2])
{
    double here = (double)distinct(access, node);
    long all = distinct(access, MPI_COMM_WORLD);
    double most[] = {seconds, here, link[0] / here, link[1] / here};
    char strategy[64] = "-";
    MPI_Info info;
    int is_there;

    MPI_Allreduce(MPI_IN_PLACE, most, 4, MPI_DOUBLE, MPI_MAX, MPI_COMM_WORLD);
    MPI_File_get_info(file, &info);
    if (strcmp(way, "independent") != 0)
        MPI_Info_get(info, "capstan_last_strategy", sizeof(strategy) - 1,
                     strategy, &is_there);
    MPI_Info_free(&info);
    if (rank == 0)
        printf("{\"pattern\": \"%s\", \"way\": \"%s\", \"strategy\": \"%s\", "
               "\"seconds\": %.6f, \"bytes\": %ld, \"host_bytes\": %.0f, "
               "\"received\": %.3f, \"sent\": %.3f}\n",
               access->pattern->name, way, strategy, most[0], all, most[1],
               most[2], most[3]);
    fflush(stdout);
}

static void set_view(MPI_File file, const struct access *access,
                     const char *way)
{
    MPI_Datatype view;
    MPI_Info info;

    MPI_Info_create(&info);
    MPI_Info_set(info, "capstan_strategy",
                 strcmp(way, "two_phase") == 0 ? way : "automatic");
    MPI_Type_create_hindexed_block(access->n, (int)access->piece, access->at,
                                   MPI_BYTE, &view);
    MPI_Type_commit(&view);
    MPI_File_set_view(file, 0, MPI_BYTE, view, "native", info);
    MPI_Type_free(&view);
    MPI_Info_free(&info);
}

static void measure(MPI_File file, struct access *access, const char *way)
{
    bool is_write = access->pattern->is_write;
    double seconds, before[2], link[2];

    set_view(file, access, way);
    if (is_write)
        fill(access);
    else
        memset(access->words, 0, (size_t)(access->n * access->piece));
    count_link(before);
    MPI_Barrier(MPI_COMM_WORLD);
    seconds = MPI_Wtime();
    move(file, access, way, is_write);
    seconds = MPI_Wtime() - seconds;
    MPI_Barrier(MPI_COMM_WORLD);
    count_link(link);
    link[0] -= before[0];
    link[1] -= before[1];
    print(file, access, way, seconds, link);
    if (is_write) {
        memset(access->words, 0, (size_t)(access->n * access->piece));
        move(file, access, "independent", false);
    }
    must(fill(access), "wrong bytes");
}

/* A write brings other bytes than the file has; the last one restores them. */
static void run(MPI_File file, struct access *access, int turns,
                const char *ways)
{
    char way[32];
    int length;

    for (int turn = 0; turn < turns; turn++)
        for (const char *at = ways;
             sscanf(at, "%31[^,]%n", way, &length) == 1;) {
            at += length + (at[length] == ',');
            if (access->pattern->is_write)
                access->version =
                    *at == '\0' && turn == turns - 1 ? 0 : access->version + 1;
            measure(file, access, way);
        }
}

int main(int argc, char **argv)
{
    struct access access;
    MPI_File file;

    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &nranks);
    must(argc >= 6, "usage: links_io FILE MIB GROUPS TURNS WAYS [PATTERN...]");
    MPI_Comm_split_type(MPI_COMM_WORLD, MPI_COMM_TYPE_SHARED, 0, MPI_INFO_NULL,
                        &node);
    MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL);
    MPI_File_open(MPI_COMM_WORLD, argv[1], MPI_MODE_CREATE | MPI_MODE_RDWR,
                  MPI_INFO_NULL, &file);
    for (size_t i = 0; i < sizeof(patterns) / sizeof(*patterns); i++) {
        bool is_named = argc == 6;
        /* The first one covers all that others read. */
        long size = (atol(argv[2]) << 20) + (i == 0 ? 8L * nranks - 1 : 0);

        for (int word = 6; word < argc; word++)
            is_named |= strcmp(argv[word], patterns[i].name) == 0;
        if (!is_named && i > 0)
            continue;
        access_init(&access, &patterns[i], size, atoi(argv[3]));
        run(file, &access, is_named ? atoi(argv[4]) : 1,
            is_named ? argv[5] : "collective");
        free(access.words);
        free(access.at);
        free(access.wanted);
    }
    MPI_File_close(&file);
    MPI_Finalize();
    return 0;
}
