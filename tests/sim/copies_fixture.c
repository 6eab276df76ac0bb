/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/copies_fixture.h"

#include "capstan/file.h"
#include "server/server.h"

#include <stdio.h>
#include <string.h>

struct sim_cluster sim;
struct snapshot snapshot;

/* Does every target have all its copies in sync, by etcd and by its primary? */
static bool is_whole(void)
{
    for (unsigned i = 0; i < sim.nservers; i++) {
        const struct sim_server *server = &sim.servers[i];

        if (server->target == NULL ||
            sim_view(&sim, server->id).synced[server->copy] == 0)
            return false;
    }
    return sim_counter(&sim, COUNTER_copies_in_sync) == sim.nservers;
}

void await_copies(void)
{
    sim_run(&sim, 3 * NS_PER_SEC);
    for (unsigned i = 0; i < 600 && !is_whole(); i++)
        sim_run(&sim, 100 * NS_PER_MS);
    CU_ASSERT(is_whole());
}

void write_files(char byte)
{
    struct capstan_file *file = NULL;
    char path[16], bytes[SIZE];
    size_t done;

    memset(bytes, byte, sizeof(bytes));
    for (unsigned i = 0; i < FILES; i++) {
        snprintf(path, sizeof(path), "/f%u", i);
        CU_ASSERT_EQUAL_FATAL(
            capstan_file_open(sim.clients[0], path,
                              CAPSTAN_OPEN_WRITE | CAPSTAN_OPEN_CREATE, NULL,
                              &file),
            0);
        CU_ASSERT_EQUAL(capstan_file_write(file, 0, bytes, SIZE, &done), 0);
        CU_ASSERT_EQUAL(capstan_file_sync(file), 0);
        capstan_file_close(&file);
    }
}

unsigned count_wrong(char byte)
{
    char path[16], bytes[SIZE], got[SIZE];
    unsigned n = 0;

    memset(bytes, byte, sizeof(bytes));
    for (unsigned i = 0; i < FILES; i++) {
        struct capstan_file *file = NULL;
        size_t done = 0;

        snprintf(path, sizeof(path), "/f%u", i);
        n += capstan_file_open(sim.clients[0], path, CAPSTAN_OPEN_READ, NULL,
                               &file) != 0 ||
             capstan_file_read(file, 0, got, SIZE, &done) != 0 ||
             done != SIZE || memcmp(bytes, got, SIZE) != 0;
        capstan_file_close(&file);
    }
    return n;
}

void init(unsigned ntargets, unsigned ncopies)
{
    const struct sim_config config = {.seed = 1,
                                      .ntargets = ntargets,
                                      .ncopies = ncopies,
                                      .nclients = 1,
                                      .stripe_size = BLOCK,
                                      .timeout_ms = 30000,
                                      .has_wrong_clocks = true};

    sim_init(&sim, &config);
    if (ncopies > 1)
        await_copies();
    write_files('a');
    sim_run(&sim, 3 * NS_PER_SEC);
}

void fini(void)
{
    snapshot_free(&snapshot);
    sim_fini(&sim);
    copies_fault = COPIES_SOUND;
}

struct sim_server *copy_of(unsigned copy)
{
    return &sim.servers[copy * sim.config.ntargets];
}

bool are_same(void)
{
    uint64_t ino;

    await_copies();
    return obj_mem_disk_is_same(copy_of(0)->disk, copy_of(1)->disk, &ino) &&
           kv_mem_disk_is_same(copy_of(0)->names, copy_of(1)->names);
}
