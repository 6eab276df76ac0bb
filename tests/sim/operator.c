/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/operator.h"

#include "capstan/cluster.h"
#include "capstan/copies.h"
#include "admin/status/copies.h"

#include <stdlib.h>
#include <string.h>

#define SCRUB_BUDGET (1u << 20)
#define BAD_MAX 256

static void must(bool is_so)
{
    if (!is_so)
        abort();
}

void snapshot_free(struct snapshot *snapshot)
{
    obj_mem_disk_destroy(&snapshot->disk);
    kv_mem_disk_destroy(&snapshot->names);
    free(snapshot->record);
    snapshot->record = NULL;
}

void snapshot_take(struct snapshot *snapshot, const struct sim_server *server)
{
    snapshot_free(snapshot);
    snapshot->record = malloc(sizeof(*snapshot->record));
    must(snapshot->record != NULL &&
         obj_mem_disk_create(0, &snapshot->disk) == 0 &&
         kv_mem_disk_create(&snapshot->names) == 0 &&
         obj_mem_disk_copy(server->disk, snapshot->disk) == 0 &&
         kv_mem_disk_copy(server->names, snapshot->names) == 0);
    *snapshot->record = *server->record;
}

void snapshot_restore(const struct snapshot *snapshot,
                      struct sim_server *server, bool reboots)
{
    uint64_t had = server->record->marks.own;

    sim_device_loss(server->sim, (unsigned)(server - server->sim->servers));
    must(obj_mem_disk_copy(snapshot->disk, server->disk) == 0 &&
         kv_mem_disk_copy(snapshot->names, server->names) == 0);
    *server->record = *snapshot->record;
    server->power_losses += reboots;
    mark_raise(&server->restored_from, had);
}

void snapshot_put_back(const struct snapshot *snapshot,
                       struct sim_server *server)
{
    sim_close_copy(server);
    must(obj_mem_disk_copy(snapshot->disk, server->disk) == 0 &&
         kv_mem_disk_copy(snapshot->names, server->names) == 0);
    *server->record = *snapshot->record;
}

bool operator_is_to_promote(struct sim_cluster *sim, uint16_t target)
{
    char text[COPIES_TEXT_MAX], remedy[COPIES_TEXT_MAX];
    struct capstan_copies all = {.target = target};

    return capstan_cluster_copies(sim->clients[0], &all, 1) == 0 &&
           copies_say_lost(&all, NULL, text, remedy) &&
           strstr(remedy, "capstan target promote --force") != NULL;
}

int operator_promote(struct sim_cluster *sim, uint16_t target)
{
    char why[CAPSTAN_ERROR_TEXT_MAX];
    struct capstan_copy copy;
    int rc = capstan_copy_furthest(sim->clients[0], target, &copy, why);

    if (rc == 0)
        rc = capstan_copy_lead(sim->clients[0], target, copy.copy, 1);
    return rc == 0 ? (int)copy.copy : rc;
}

int operator_scrub(struct sim_cluster *sim, uint64_t *mended_out)
{
    struct capstan_scrub_bad bad[BAD_MAX];
    int nbad = 0, rc;
    size_t n;

    *mended_out = 0;
    for (uint16_t target = 1; target <= sim->config.ntargets; target++) {
        struct capstan_scrub scrub = {0};

        while (!scrub.is_done) {
            rc = capstan_target_scrub(sim->clients[0], target, SCRUB_BUDGET,
                                      &scrub, bad, BAD_MAX, &n);
            if (rc != 0)
                return rc;
            *mended_out += capstan_scrub_mended(sim->clients[0]);
        }
        nbad += (int)scrub.bad;
    }
    return nbad;
}
