/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/player.h"

#include "capstan/namespace.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define RUNS_MAX 8
#define MODE (0755 | CAPSTAN_MODE_EXACT)

void player_fail(struct player *p, const char *why, long long got,
                 long long wanted)
{
    fprintf(stderr,
            "seed %llu step %u: %s %s: %s: got %lld, expected %lld "
            "(%u kills so far)\n",
            (unsigned long long)p->seed, p->step, p->what, p->path, why, got,
            wanted, p->sim.kills);
    exit(1);
}

static void check(struct player *p, const char *why, long long got,
                  long long wanted)
{
    if (got != wanted)
        player_fail(p, why, got, wanted);
}

static struct capstan_session *any_client(struct player *p)
{
    return p->sim.clients[rng_below(&p->rng, p->sim.config.nclients)];
}

/* Clients may remember a directory for a second after another removed it. */
static void forget_caches(struct player *p)
{
    sim_run(&p->sim, 1100 * NS_PER_MS);
}

static void any_path(struct player *p)
{
    unsigned dir = (unsigned)rng_below(&p->rng, 5);
    unsigned sub = (unsigned)rng_below(&p->rng, 3);
    int used = 0;

    if (dir > 0)
        used += snprintf(p->path, sizeof(p->path), "/d%u", dir);
    if (dir > 0 && sub > 0)
        used += snprintf(p->path + used, sizeof(p->path) - used, "/e%u", sub);
    if (used == 0 || rng_chance(&p->rng, 70))
        snprintf(p->path + used, sizeof(p->path) - used, "/f%u",
                 (unsigned)rng_below(&p->rng, 6));
}

/* Of a file or a directory that there is, if there is any. */
static void known_path(struct player *p, bool is_dir)
{
    const struct model_node *found[MODEL_NODES_MAX];
    size_t n = 0;

    for (size_t i = 1; i < MODEL_NODES_MAX; i++)
        if (p->model.nodes[i].path[0] != '\0' &&
            p->model.nodes[i].is_dir == is_dir)
            found[n++] = &p->model.nodes[i];
    if (n == 0)
        any_path(p);
    else
        memcpy(p->path, found[rng_below(&p->rng, n)]->path, sizeof(p->path));
}

static uint64_t any_size(struct player *p, uint64_t below)
{
    return rng_below(&p->rng, below / p->scale);
}

static void play_mkdir(struct player *p)
{
    p->what = "mkdir";
    check(p, "answer", capstan_mkdir(any_client(p), p->path, MODE),
          model_make(&p->model, p->path, true));
}

static void play_create(struct player *p)
{
    struct capstan_layout layout = {.mode = MODE};
    struct capstan_file *file;
    bool is_exclusive = rng_chance(&p->rng, 50);
    struct model_node *node = model_find(&p->model, p->path);
    int wanted = model_make(&p->model, p->path, false);
    int rc;

    p->what = is_exclusive ? "create exclusively" : "create";
    layout.width = (uint16_t)rng_below(&p->rng, p->sim.config.ntargets + 1);
    if (wanted == -EEXIST && !is_exclusive)
        wanted = node->is_dir ? -EISDIR : 0;
    rc = capstan_file_open(any_client(p), p->path,
                           CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE |
                               (is_exclusive ? CAPSTAN_OPEN_EXCL : 0),
                           &layout, &file);
    check(p, "answer", rc, wanted);
    if (rc == 0)
        check(p, "close", capstan_file_close(&file), 0);
}

static struct capstan_file *open_by(struct player *p, unsigned client,
                                    unsigned flags,
                                    struct model_node **node_out)
{
    struct capstan_file *file = NULL;
    int rc = capstan_file_open(p->sim.clients[client % p->sim.config.nclients],
                               p->path, flags, NULL, &file);

    *node_out = model_find(&p->model, p->path);
    if (*node_out == NULL || (*node_out)->is_dir) {
        if (rc == 0)
            player_fail(p, "open", rc, -ENOENT);
        return NULL;
    }
    check(p, "open", rc, 0);
    return file;
}

static struct capstan_file *open_known(struct player *p, unsigned flags,
                                       struct model_node **node_out)
{
    return open_by(p, (unsigned)rng_below(&p->rng, p->sim.config.nclients),
                   flags, node_out);
}

/* Vectors and extents that lie one behind the other in memory. */
static size_t any_runs(struct player *p, struct capstan_run *runs,
                       uint64_t *bytes_out)
{
    size_t n = 1 + rng_below(&p->rng, p->scale == 1 ? RUNS_MAX : 2);
    uint64_t at = any_size(p, MODEL_SIZE_MAX / 4);
    uint64_t mem = 0;

    for (size_t i = 0; i < n; i++) {
        struct capstan_run *run = &runs[i];

        run->offset = at;
        run->length = 1 + any_size(p, rng_chance(&p->rng, 50) ? 100 : 20000);
        run->count = rng_chance(&p->rng, 40) ? 1 + any_size(p, 20) : 1;
        run->stride = run->length + any_size(p, 3000);
        at += run->stride * run->count + any_size(p, 5000);
        if (at > MODEL_SIZE_MAX) {
            n = i;
            break;
        }
        run->memory = p->buffer + mem;
        run->mem_stride = (int64_t)run->length;
        mem += run->length * run->count;
    }
    *bytes_out = mem;
    return n;
}

/* Runs with new bytes. */
static size_t any_bytes(struct player *p, struct capstan_run *runs,
                        uint64_t *bytes_out)
{
    size_t n = any_runs(p, runs, bytes_out);

    for (uint64_t i = 0; i < *bytes_out; i += sizeof(uint64_t)) {
        uint64_t word = rng_next(&p->rng);

        memcpy(&p->buffer[i], &word, sizeof(word));
    }
    return n;
}

static void write_model(struct model_node *node, const struct capstan_run *runs,
                        size_t n)
{
    for (size_t r = 0; r < n; r++)
        for (uint64_t i = 0; i < runs[r].count; i++)
            model_write(node, runs[r].offset + i * runs[r].stride,
                        (char *)runs[r].memory +
                            (int64_t)i * runs[r].mem_stride,
                        runs[r].length);
}

/* Close a file that was changed. @return false: power was lost before its sync,
 * and the file is open anew. */
static bool is_kept(struct player *p, struct capstan_file **file)
{
    int rc = p->is_unsure ? capstan_file_sync(*file) : 0;
    struct model_node *node;

    if (rc != -EIO) {
        check(p, "sync", rc, 0);
        check(p, "close", capstan_file_close(file), 0);
        return true;
    }
    p->is_unsure = false;
    capstan_file_close(file);
    *file = open_known(p, CAPSTAN_OPEN_WRITE, &node);
    return false;
}

static void play_write(struct player *p)
{
    struct capstan_run runs[RUNS_MAX];
    struct capstan_file *file;
    struct model_node *node;
    uint64_t bytes, done = 0;
    size_t n;

    p->what = "write";
    file = open_known(p, CAPSTAN_OPEN_WRITE, &node);
    if (file == NULL)
        return;
    n = any_bytes(p, runs, &bytes);
    do {
        check(p, capstan_session_error(any_client(p)),
              capstan_file_writev(file, runs, n, &done), 0);
        check(p, "bytes", (long long)done, (long long)bytes);
    } while (!is_kept(p, &file));
    write_model(node, runs, n);
}

/* What a read should bring: bytes to the first that is beyond the end. */
static uint64_t expected(struct player *p, const struct model_node *node,
                         const struct capstan_run *runs, size_t n)
{
    uint64_t done = 0, i, at, len;

    for (size_t r = 0; r < n; r++)
        for (i = 0; i < runs[r].count; i++) {
            at = runs[r].offset + i * runs[r].stride;
            len = at >= node->size ? 0 : node->size - at;
            if (len > runs[r].length)
                len = runs[r].length;
            memcpy(p->expect + done, node->data + at, len);
            done += len;
            if (len < runs[r].length)
                return done;
        }
    return done;
}

static void play_read(struct player *p)
{
    struct capstan_run runs[RUNS_MAX];
    struct capstan_file *file;
    struct model_node *node;
    uint64_t bytes, done = 0, wanted;
    size_t n;

    p->what = "read";
    file = open_known(p, CAPSTAN_OPEN_READ, &node);
    if (file == NULL)
        return;
    n = any_runs(p, runs, &bytes);
    memset(p->buffer, 0xa5, bytes);
    wanted = node->size == 0 ? 0 : expected(p, node, runs, n);
    check(p, "answer", capstan_file_readv(file, runs, n, &done), 0);
    check(p, "bytes", (long long)done, (long long)wanted);
    if (memcmp(p->buffer, p->expect, wanted) != 0)
        player_fail(p, "data differ", 0, 0);
    check(p, "close", capstan_file_close(&file), 0);
}

/* A read that a write may have met ends at the old end, the new one or between
 * them, and each byte is the old or the new one. */
static void check_met(struct player *p, const struct model_node *node,
                      const uint8_t *data, uint64_t bytes, uint64_t size_before)
{
    if (bytes < size_before || bytes > node->size)
        player_fail(p, "bytes", (long long)bytes, (long long)node->size);
    if (bytes == 0 || memcmp(data, p->before, bytes) == 0 ||
        memcmp(data, node->data, bytes) == 0)
        return;
    for (uint64_t i = 0; i < bytes; i++)
        if (data[i] != p->before[i] && data[i] != node->data[i])
            player_fail(p, "neither the old nor the new byte at", (long long)i,
                        data[i]);
}

/* Two reads and a write of one file at once, each from the next client. */
static void play_overlapped(struct player *p)
{
    struct capstan_run whole = {.length = 1, .count = 1}, runs[RUNS_MAX];
    unsigned first = (unsigned)rng_below(&p->rng, p->sim.config.nclients);
    uint8_t *memory[] = {p->expect, p->other};
    struct capstan_request *request[3];
    struct capstan_file *file[3];
    uint64_t bytes, done[3], size;
    struct model_node *node;
    size_t n;
    int i;

    p->what = "reads and a write at once";
    for (i = 0; i < 3; i++) {
        file[i] =
            open_by(p, first + (unsigned)i,
                    i < 2 ? CAPSTAN_OPEN_READ : CAPSTAN_OPEN_WRITE, &node);
        if (file[i] == NULL)
            return;
    }
    size = node->size;
    if (size > 0)
        memcpy(p->before, node->data, size);
    n = any_bytes(p, runs, &bytes);
    whole.length = size + 100 < MODEL_SIZE_MAX ? size + 100 : MODEL_SIZE_MAX;
    for (i = 0; i < 2; i++) {
        whole.memory = memory[i];
        check(p, "start",
              capstan_file_readv_start(file[i], &whole, 1, &request[i]), 0);
    }
    check(p, "start", capstan_file_writev_start(file[2], runs, n, &request[2]),
          0);
    for (i = 2; i >= 0; i--)
        check(p, "answer", capstan_request_wait(&request[i], &done[i]), 0);
    check(p, "bytes written", (long long)done[2], (long long)bytes);
    write_model(node, runs, n);
    memset(p->before + size, 0, node->size - size);
    for (i = 0; i < 2; i++)
        check_met(p, node, memory[i], done[i], size);
    for (i = 0; i < 3; i++)
        check(p, "close", capstan_file_close(&file[i]), 0);
}

static void play_truncate(struct player *p)
{
    struct capstan_file *file;
    struct model_node *node;
    uint64_t size = any_size(p, MODEL_SIZE_MAX / 2);

    p->what = "truncate";
    file = open_known(p, CAPSTAN_OPEN_WRITE, &node);
    if (file == NULL)
        return;
    do
        check(p, "answer", capstan_file_truncate(file, size), 0);
    while (!is_kept(p, &file));
    model_resize(node, size);
}

static void play_stat(struct player *p)
{
    struct model_node *node = model_find(&p->model, p->path);
    struct capstan_stat stat;
    int rc = capstan_stat(any_client(p), p->path, &stat);

    p->what = "stat";
    if (node == NULL) {
        if (rc != -ENOENT && rc != -ENOTDIR)
            player_fail(p, "answer", rc, -ENOENT);
        return;
    }
    check(p, "answer", rc, 0);
    check(p, "type", stat.type == CAPSTAN_DIRECTORY, node->is_dir);
    if (!node->is_dir)
        check(p, "size", (long long)stat.size, (long long)node->size);
}

static void play_unlink(struct player *p)
{
    p->what = "unlink";
    check(p, "answer", capstan_unlink(any_client(p), p->path),
          model_unlink(&p->model, p->path));
}

static void play_rmdir(struct player *p)
{
    int wanted = model_rmdir(&p->model, p->path);

    p->what = "rmdir";
    check(p, "answer", capstan_rmdir(any_client(p), p->path), wanted);
    if (wanted == 0)
        forget_caches(p);
}

/* A directory keeps its depth and its letter, so the model has room for all. */
static bool may_move(const struct model_node *node, const char *to)
{
    size_t len = strlen(to), own = strlen(node->path);

    if (strncmp(node->path, to, len < own ? len : own) == 0)
        return false;
    return !node->is_dir || (len == own && to[len - 2] == node->path[len - 2]);
}

static void play_rename(struct player *p)
{
    const struct model_node *node = model_find(&p->model, p->path);
    char from[sizeof(p->path)];
    struct capstan_stat stat;
    int wanted;

    p->what = "rename to";
    memcpy(from, p->path, sizeof(from));
    if (node == NULL) {
        check(p, "fails", capstan_rename(any_client(p), from, "/new", 0) < 0,
              1);
        return;
    }
    do
        any_path(p);
    while (!may_move(node, p->path));
    wanted = model_rename(&p->model, from, p->path);
    check(p, from, capstan_rename(any_client(p), from, p->path, 0), wanted);
    if (wanted == 0 && (node->is_dir || p->is_unsure))
        forget_caches(p);
    /* Names of the last second may be lost with the power. */
    if (wanted == 0 && p->is_unsure &&
        capstan_stat(any_client(p), from, &stat) == 0) {
        check(p, "again", capstan_rename(any_client(p), from, p->path, 0), 0);
        forget_caches(p);
    }
}

static void play_list(struct player *p)
{
    struct model_node *node = model_find(&p->model, p->path);
    struct capstan_dirent entry;
    struct capstan_dir *dir;
    char full[400];
    unsigned n = 0;
    int rc;

    p->what = "list";
    rc = capstan_dir_open(any_client(p), p->path, &dir);
    if (node == NULL || !node->is_dir) {
        if (rc == 0)
            player_fail(p, "open", rc, -ENOENT);
        return;
    }
    check(p, "open", rc, 0);
    while ((rc = capstan_dir_read(dir, &entry)) == 0) {
        snprintf(full, sizeof(full), "%s/%s", p->path[1] != '\0' ? p->path : "",
                 entry.name);
        if (model_find(&p->model, full) == NULL)
            player_fail(p, "an entry that should not be", 0, 0);
        n++;
    }
    check(p, "end", rc, -ENOENT);
    check(p, "entries", n, model_children(&p->model, p->path));
    capstan_dir_close(&dir);
}

/* How often each operation comes, and how often it gets the path of a file or
 * of a directory that exists instead of a random one: all in percent. */
static const struct play {
    void (*run)(struct player *p);
    unsigned share, on_file, on_dir;
} plays[] = {
    [PLAYER_WRITE] = {play_write, 18, 90, 0},
    [PLAYER_TRUNCATE] = {play_truncate, 4, 90, 0},
    [PLAYER_RENAME] = {play_rename, 5, 80, 10},
    {play_read, 22, 90, 0},
    {play_overlapped, 2, 90, 0},
    {play_create, 15, 0, 0},
    {play_mkdir, 8, 0, 0},
    {play_stat, 12, 50, 10},
    {play_unlink, 4, 50, 0},
    {play_rmdir, 4, 0, 15},
    {play_list, 6, 0, 50},
};

void player_init(struct player *p, const struct sim_config *config)
{
    rng_init(&p->rng, config->seed);
    p->seed = config->seed;
    p->step = 0;
    p->scale = 1;
    sim_init(&p->sim, config);
    model_init(&p->model);
}

void player_fini(struct player *p)
{
    p->kills += p->sim.kills;
    model_fini(&p->model);
    sim_fini(&p->sim);
}

static void perform(struct player *p, const struct play *play)
{
    uint64_t lot = rng_below(&p->rng, 100);

    if (lot < play->on_file + play->on_dir)
        known_path(p, lot >= play->on_file);
    else
        any_path(p);
    play->run(p);
    if (p->is_verbose)
        printf("%u at %.6f s: %s %s\n", p->step,
               (double)p->sim.clock.now_ns / NS_PER_SEC, p->what, p->path);
    p->step++;
}

void player_change(struct player *p, enum player_change change)
{
    perform(p, &plays[change]);
}

void player_step(struct player *p)
{
    const struct play *play = plays;

    for (uint64_t lot = rng_below(&p->rng, 100); lot >= play->share; play++)
        lot -= play->share;
    perform(p, play);
}

static void for_each(struct player *p, bool is_dir,
                     void (*run)(struct player *p))
{
    for (size_t i = 0; i < MODEL_NODES_MAX; i++) {
        memcpy(p->path, p->model.nodes[i].path, sizeof(p->path));
        if (p->path[0] != '\0' && p->model.nodes[i].is_dir == is_dir)
            run(p);
    }
}

static void sync_file(struct player *p)
{
    struct model_node *node;
    struct capstan_file *file = open_known(p, CAPSTAN_OPEN_WRITE, &node);

    check(p, "answer", capstan_file_sync(file), 0);
    check(p, "close", capstan_file_close(&file), 0);
}

void player_sync(struct player *p)
{
    p->what = "sync";
    for_each(p, false, sync_file);
}

static void verify_file(struct player *p)
{
    struct model_node *node;
    struct capstan_file *file = open_known(p, CAPSTAN_OPEN_READ, &node);
    size_t room = node->size < MODEL_SIZE_MAX ? node->size + 1 : node->size;
    size_t done = 0;

    check(p, "answer", capstan_file_read(file, 0, p->buffer, room, &done), 0);
    check(p, "bytes", (long long)done, (long long)node->size);
    if (done > 0 && memcmp(p->buffer, node->data, done) != 0)
        player_fail(p, "data differ", 0, 0);
    check(p, "close", capstan_file_close(&file), 0);
}

void player_verify(struct player *p)
{
    for_each(p, true, play_list);
    p->what = "read all of";
    for_each(p, false, verify_file);
}
