/* SPDX-License-Identifier: BSD-3-Clause */
#include "base/numa_pin.h"

#include "base/textfile.h"

#include <errno.h>
#include <glob.h>
#include <limits.h>
#include <numa.h>
#include <numaif.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <stdint.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#ifndef SYSFS /* tests have another */
#define SYSFS "/sys"
#endif
#define STACK_MAX 8 /* devices on top of each other, as LVM on md on NVMe */
#define MIXED (-2)  /* as a node: the parts of a device lie on several */

static int read_node(const char *file)
{
    int node;

    return textfile_scan(file, "%d", &node) == 1 ? node : -1;
}

static int join_nodes(int a, int b)
{
    return a == -1 || a == b ? b : b == -1 ? a : MIXED;
}

static int node_of_device(const char *link, unsigned depth);

/* Return the node of a virtual device's parts: the drives of md and LVM, the
 * controllers of an NVMe subsystem, or the cards of a bond or VLAN. */
static int node_of_parts(const char *dir, unsigned depth)
{
    bool is_subsystem = strncmp(strrchr(dir, '/'), "/nvme-subsys", 12) == 0;
    char pattern[PATH_MAX + 32];
    glob_t found;
    int node = -1;

    snprintf(pattern, sizeof(pattern), "%s/%s", dir,
             is_subsystem ? "nvme[0-9]*/numa_node" : "{slaves/,lower_}*");
    if (depth == STACK_MAX || glob(pattern, GLOB_BRACE, NULL, &found) != 0)
        return -1;
    for (size_t i = 0; i < found.gl_pathc; i++)
        node = join_nodes(
            node, is_subsystem ? read_node(found.gl_pathv[i])
                               : node_of_device(found.gl_pathv[i], depth + 1));
    globfree(&found);
    return node;
}

/* A partition's device has no numa_node of its own: climb until one has. */
static int node_of_device(const char *link, unsigned depth)
{
    char dir[PATH_MAX], file[PATH_MAX + 16], *slash;
    int node = -1;

    if (realpath(link, dir) == NULL)
        return -1;
    while (node == -1 && (slash = strrchr(dir, '/')) != NULL && slash != dir) {
        snprintf(file, sizeof(file), "%s/numa_node", dir);
        node = read_node(file);
        if (node == -1)
            node = node_of_parts(dir, depth);
        *slash = '\0';
    }
    return node;
}

int numa_node_of_path(const char *path)
{
    char link[64];
    struct stat st;
    int node;

    if (stat(path, &st) != 0)
        return -1;
    snprintf(link, sizeof(link), SYSFS "/dev/block/%u:%u", major(st.st_dev),
             minor(st.st_dev));
    node = node_of_device(link, 0);
    return node != MIXED ? node : -1;
}

int numa_node_of_card(const char *name)
{
    static const char *const classes[] = {"net", "infiniband", "cxi"};
    char link[128];
    int node = -1;

    for (size_t i = 0; node == -1 && i < sizeof(classes) / sizeof(*classes);
         i++) {
        snprintf(link, sizeof(link), SYSFS "/class/%s/%s", classes[i], name);
        node = node_of_device(link, 0);
    }
    return node != MIXED ? node : -1;
}

int numa_node_of_nic(void)
{
    static const char *const patterns[] = {
        "/sys/class/infiniband/*/device/numa_node",
        "/sys/class/cxi/*/device/numa_node",
        "/sys/class/net/*/device/numa_node"};
    int node = -1;

    for (size_t i = 0; i < sizeof(patterns) / sizeof(patterns[0]); i++) {
        glob_t found;

        if (glob(patterns[i], 0, NULL, &found) != 0)
            continue;
        for (size_t k = 0; k < found.gl_pathc && node < 0; k++)
            node = read_node(found.gl_pathv[k]);
        globfree(&found);
    }
    return node;
}

/* libnuma fills its cache of each node's processors without a lock. */
static void fill_cache(void)
{
    struct bitmask *cpus = numa_allocate_cpumask();

    for (int node = 0; node <= numa_max_node(); node++)
        if (numa_bitmask_isbitset(numa_nodes_ptr, (unsigned)node))
            numa_node_to_cpus(node, cpus);
    numa_free_cpumask(cpus);
}

static bool has_numa(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    return numa_available() >= 0 && pthread_once(&once, fill_cache) == 0;
}

int numa_pin_thread(int node)
{
    if (node < 0 || !has_numa() || node > numa_max_node())
        return -ENOTSUP;
    if (numa_run_on_node(node) != 0)
        return -errno;
    numa_set_preferred(node);
    return 0;
}

int numa_node_of_affinity(void)
{
    struct bitmask *cpus;
    int node = -1;

    if (!has_numa())
        return -1;
    cpus = numa_allocate_cpumask();
    numa_sched_getaffinity(0, cpus);
    for (unsigned cpu = 0; cpu < cpus->size && node != MIXED; cpu++)
        if (numa_bitmask_isbitset(cpus, cpu))
            node = join_nodes(node, numa_node_of_cpu((int)cpu));
    numa_free_cpumask(cpus);
    return node != MIXED ? node : -1;
}

int numa_node_of_thread(void)
{
    int cpu = sched_getcpu();

    return cpu < 0 || !has_numa() ? -1 : numa_node_of_cpu(cpu);
}

/* numa_tonode_memory() would print its failures, and bind strictly. */
void numa_prefer_here(void *pages, size_t size_bytes)
{
    int node = numa_node_of_thread();
    struct bitmask *mask;

    if (node < 0)
        return;
    mask = numa_bitmask_setbit(numa_allocate_nodemask(), (unsigned)node);
    mbind(pages, size_bytes, MPOL_PREFERRED, mask->maskp, mask->size + 1, 0);
    numa_bitmask_free(mask);
}

int numa_node_of_memory(const void *memory)
{
    int node;

    if (get_mempolicy(&node, NULL, 0, (void *)(uintptr_t)memory,
                      MPOL_F_NODE | MPOL_F_ADDR) != 0)
        return -1;
    return node;
}
