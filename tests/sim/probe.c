/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/probe.h"

#include "server/server.h"

#include <stdlib.h>

struct probe_job {
    struct obj_io io; /* first */
    struct probe_place place;
    struct probe_result result;
    uint64_t begun_ns;
    bool has_ended;
};

static struct probe_counts count(const struct probe_place *place)
{
    const struct sim_server *server = place->disk;

    return (struct probe_counts){.reads = obj_mem_disk_ended(server->disk)};
}

static void ended(struct obj_io *io)
{
    struct probe_job *job = (struct probe_job *)io;
    const struct sim_server *server = job->place.disk;

    job->has_ended = true;
    job->result.took_ns = server->sim->clock.now_ns - job->begun_ns;
    job->result.after = count(&job->place);
}

static struct probe_job *begin(const struct probe_place *place, bool touches)
{
    const struct sim_server *server = place->disk;
    struct probe_job *job = calloc(1, sizeof(*job));

    if (job == NULL)
        return NULL;
    job->io = (struct obj_io){.verb = OBJ_STAT, .done = ended};
    job->place = *place;
    job->begun_ns = server->sim->clock.now_ns;
    job->result.before = count(place);
    obj_mem_disk_submit(server->disk, &job->io);
    return job;
}

static const struct probe_result *result(struct probe_job *job)
{
    return job->has_ended ? &job->result : NULL;
}

/* A target closes its store first, which ends the probe. */
static void release(struct probe_job *job)
{
    assert(job->has_ended);
    free(job);
}

void sim_start_probes(struct sim_server *server)
{
    static const struct probe_driver driver = {begin, result, release, count};

    server->target->disk = (struct disk_health){
        .driver = &driver,
        .place = {.directory = "/simulated", .disk = server}};
}
