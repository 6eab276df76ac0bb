/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/overview.h"

#include <stdio.h>
#include <string.h>

#include "console/progress.h"
#include "console/show.h"

#define ROWS_MAX 16

/* The totals of a row: of a target, a server or all. */
struct sum {
    size_t targets;
    size_t down;
    enum health worst;
    uint64_t total_bytes;
    uint64_t free_bytes;
    double read_rate;
    double write_rate;
};

static bool is_same_server(const struct overview_target *a,
                           const struct overview_target *b)
{
    return strcmp(a->where.server, b->where.server) == 0;
}

/* True if an earlier target is on the same file system. */
static bool is_counted(const struct overview_target *targets, size_t index)
{
    uint64_t file_system = targets[index].file_system;

    for (size_t i = 0; file_system != 0 && i < index; i++)
        if (targets[i].file_system == file_system)
            return true;
    return false;
}

/* Sum up the targets of a server.
 * @param server  one of its targets; NULL: all servers. */
static struct sum sum_up(const struct overview_target *targets, size_t count,
                         const struct overview_target *server)
{
    struct sum sum = {.worst = HEALTH_UP};

    for (size_t i = 0; i < count; i++) {
        const struct overview_target *target = &targets[i];

        if (server != NULL && !is_same_server(server, target))
            continue;
        sum.targets++;
        sum.down += target->health <= HEALTH_REFUSED;
        if (target->health < sum.worst)
            sum.worst = target->health;
        sum.read_rate += target->read_rate;
        sum.write_rate += target->write_rate;
        if (is_counted(targets, i))
            continue;
        sum.total_bytes += target->total_bytes;
        sum.free_bytes += target->free_bytes;
    }
    return sum;
}

static void print_row(const char *who, const char *server, const char *state,
                      const struct sum *sum)
{
    if (sum->down == sum->targets) {
        printf("%7s  %-14s %s\n", who, server, state);
        return;
    }
    printf("%7s  %-14s %-12s %10s %10s %10.1f %10.1f\n", who, server, state,
           SIZE_TEXT(sum->free_bytes), SIZE_TEXT(sum->total_bytes),
           sum->read_rate / 1e6, sum->write_rate / 1e6);
}

static void print_target(const struct overview_target *target)
{
    struct sum sum = sum_up(target, 1, NULL);
    char id[8];

    snprintf(id, sizeof(id), "%u", target->where.id);
    print_row(id, target->where.server, health_word(target->health), &sum);
}

/* Print a server's row. @return the rows printed: 0 or 1. */
static size_t print_server(const struct overview_target *targets, size_t count,
                           size_t first, bool only_unwell)
{
    struct sum sum = sum_up(targets, count, &targets[first]);
    char number[32], state[32];

    if (only_unwell && sum.worst == HEALTH_UP)
        return 0;
    snprintf(number, sizeof(number), "%zu", sum.targets);
    if (sum.down > 0 && sum.down < sum.targets)
        snprintf(state, sizeof(state), "%zu not up", sum.down);
    else
        snprintf(state, sizeof(state), "%s", health_word(sum.worst));
    print_row(number, targets[first].where.server, state, &sum);
    return 1;
}

static bool is_first_of_server(const struct overview_target *targets,
                               size_t index)
{
    for (size_t i = index; i-- > 0;)
        if (is_same_server(&targets[i], &targets[index]))
            return false;
    return true;
}

static size_t count_servers(const struct overview_target *targets, size_t count)
{
    size_t servers = 0;

    for (size_t i = 0; i < count; i++)
        servers += is_first_of_server(targets, i);
    return servers;
}

static void print_heading(const char *first)
{
    printf("\n%7s  %-14s %-12s %10s %10s %10s %10s\n", first, "server", "state",
           "free", "of", "MB/s read", "written");
}

static void print_servers(const struct overview_target *targets, size_t count)
{
    size_t servers = count_servers(targets, count), rows = 0;

    print_heading("targets");
    for (size_t i = 0; i < count && rows < ROWS_MAX; i++)
        if (is_first_of_server(targets, i))
            rows += print_server(targets, count, i, servers > ROWS_MAX);
    if (rows < servers)
        printf("and %zu more servers; --all shows every target\n",
               servers - rows);
}

static void print_troubles(const struct troubles *troubles)
{
    for (size_t i = 0; i < troubles->count; i++) {
        printf("\n%s\n", SHOW_PLAIN(troubles->list[i].text));
        if (troubles->list[i].remedy[0] != '\0')
            printf("  -> %s\n", SHOW_PLAIN(troubles->list[i].remedy));
    }
}

void overview_print(const char *cluster, const char *auth,
                    const char *redundancy,
                    const struct overview_target *targets, size_t count,
                    const struct troubles *troubles)
{
    struct sum all = sum_up(targets, count, NULL);

    printf("cluster %s: %s\n", cluster,
           troubles->faults > 0  ? "NOT WELL, see below"
           : troubles->count > 0 ? "works, see below"
                                 : "all is well");
    printf("%s of %s free; MB/s: %.1f read, %.1f written; "
           "authentication: %s\n",
           SIZE_TEXT(all.free_bytes), SIZE_TEXT(all.total_bytes),
           all.read_rate / 1e6, all.write_rate / 1e6, auth);
    if (redundancy[0] != '\0')
        printf("redundancy: %s\n", redundancy);
    if (count <= ROWS_MAX) {
        print_heading("target");
        for (size_t i = 0; i < count; i++)
            print_target(&targets[i]);
    } else {
        print_servers(targets, count);
    }
    print_troubles(troubles);
}
