/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/job_id.h"

#include "base/hash.h"
#include "base/own_cluster.h"

#include <string.h>
#include <unistd.h>

static const struct {
    const char *size, *local_size, *names[2];
} launchers[JOB_ID_LAUNCHERS] = {
    {"OMPI_COMM_WORLD_SIZE=",
     "OMPI_COMM_WORLD_LOCAL_SIZE=",
     {"PMIX_NAMESPACE=", "OMPI_MCA_ess_base_jobid="}},
    {"WORLD_SIZE=", "LOCAL_WORLD_SIZE=", {"MASTER_ADDR=", "MASTER_PORT="}},
};

static bool is_variable(const char *entry, const char *name)
{
    return entry[0] == name[0] && strncmp(entry, name, strlen(name)) == 0;
}

static void take_number(const char *entry, const char *name, uint32_t *number)
{
    if (is_variable(entry, name))
        *number = own_cluster_job_number(entry + strlen(name));
}

void job_id_add(struct job_id_scan *scan, const char *entry)
{
    take_number(entry, "SLURM_JOB_ID=", &scan->slurm);
    for (unsigned i = 0; i < JOB_ID_LAUNCHERS; i++) {
        take_number(entry, launchers[i].size, &scan->launches[i].size);
        take_number(entry, launchers[i].local_size,
                    &scan->launches[i].local_size);
        if (is_variable(entry, launchers[i].names[0]) ||
            is_variable(entry, launchers[i].names[1]))
            scan->launches[i].hash += hash_name(0, entry, strlen(entry));
    }
}

uint32_t job_id_result(const struct job_id_scan *scan)
{
    const uint32_t numbers = UINT32_MAX - JOB_ID_SLURM_MAX - 1;

    for (unsigned i = 0; scan->slurm == 0 && i < JOB_ID_LAUNCHERS; i++)
        if (scan->launches[i].hash != 0 && scan->launches[i].local_size != 0 &&
            scan->launches[i].size > scan->launches[i].local_size)
            return JOB_ID_SLURM_MAX + 1 +
                   (uint32_t)(scan->launches[i].hash % numbers);
    return scan->slurm;
}

uint32_t job_id_self(void)
{
    struct job_id_scan scan = {0};

    for (char **entry = environ; entry != NULL && *entry != NULL; entry++)
        job_id_add(&scan, *entry);
    return job_id_result(&scan);
}
