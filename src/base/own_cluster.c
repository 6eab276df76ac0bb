/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/own_cluster.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define JOB_DIGITS_MAX 20

const char *own_cluster_job(void)
{
    const char *job = getenv("SLURM_JOB_ID");
    size_t len = job != NULL ? strlen(job) : 0;

    /* It becomes part of a file's name. */
    return len > 0 && len <= JOB_DIGITS_MAX && strspn(job, "0123456789") == len
               ? job
               : NULL;
}

uint32_t own_cluster_job_number(const char *text)
{
    bool is_number = text != NULL && text[strspn(text, "0123456789")] == '\0';
    unsigned long long job = is_number ? strtoull(text, NULL, 10) : 0;

    return job <= UINT32_MAX ? (uint32_t)job : 0;
}

static bool name_file(const char *job, char *path)
{
    const char *home = getenv("HOME");

    return home != NULL && *home != '\0' &&
           snprintf(path, PATH_MAX, "%s/.capstan/%s%s.yaml", home,
                    job != NULL ? "job-" : "cluster",
                    job != NULL ? job : "") < PATH_MAX;
}

bool own_cluster_name(char *path)
{
    return name_file(own_cluster_job(), path);
}

bool own_cluster_find(char *path)
{
    return (own_cluster_name(path) && access(path, F_OK) == 0) ||
           (name_file(NULL, path) && access(path, F_OK) == 0);
}
