/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/host_memory.h"

#include "base/format.h"
#include "base/number.h"
#include "base/textfile.h"

#include <string.h>
#include <unistd.h>

#ifndef CGROUPS /* tests have others */
#define CGROUPS "/sys/fs/cgroup"
#define OWN_CGROUP "/proc/self/cgroup"
#endif

struct version {
    const char *top, *limit, *used;
};

/* Cap `bytes` by a group's limit, which may be "max", and by those of its ancestors.
 * @param group  its path, which this call shortens. */
static uint64_t bound_by_tree(const struct version *version, char *group,
                              bool counts_use, uint64_t bytes)
{
    char *slash;

    do {
        const char *path = FORMATTED(CGROUPS "%s%s", version->top, group);
        unsigned long long limit, used = 0;

        if (counts_use)
            textfile_scan(FORMATTED("%s/%s", path, version->used), "%llu",
                          &used);
        if (textfile_scan(FORMATTED("%s/%s", path, version->limit), "%llu",
                          &limit) == 1)
            bytes = least(bytes, limit - least(limit, used));
        if ((slash = strrchr(group, '/')) != nullptr)
            *slash = '\0';
    } while (slash != nullptr);
    return bytes;
}

static uint64_t bound_by_groups(uint64_t bytes, bool counts_use)
{
    static const struct version first = {"/memory", "memory.limit_in_bytes",
                                         "memory.usage_in_bytes"},
                                second = {"", "memory.max", "memory.current"};
    FILE *file = fopen(OWN_CGROUP, "re");
    char line[PATH_MAX], v1[PATH_MAX] = "", v2[PATH_MAX] = "";

    while (file != nullptr && fgets(line, sizeof(line), file) != nullptr) {
        sscanf(line, "0::%4095[^\n]", v2);
        sscanf(line, "%*u:memory:%4095[^\n]", v1);
    }
    if (file != nullptr)
        fclose(file);
    bytes = bound_by_tree(&second, v2, counts_use, bytes);
    return bound_by_tree(&first, v1, counts_use, bytes);
}

uint64_t host_memory_total(void)
{
    return bound_by_groups((uint64_t)sysconf(_SC_PHYS_PAGES) *
                               (uint64_t)sysconf(_SC_PAGESIZE),
                           false);
}

uint64_t host_memory_left(void)
{
    unsigned long long kib = 0;

    textfile_scan("/proc/meminfo", "%*[^\n] %*[^\n] MemAvailable: %llu", &kib);
    return bound_by_groups(kib << 10, true);
}
