/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/hardware.h"

#include <stdio.h>
#include <string.h>

#include "admin/status/look.h"

/* For a target without copies, whose fellows may be idle or of another kind. */
#define SLOW_ALONE_US 20000
#define SLOW_ALONE_FACTOR 10

static void name_part(char text[HEALTH_TEXT_MAX], const char *server,
                      const char *part, const char *name, const char *fault)
{
    size_t len = strlen(text);

    snprintf(text + len, HEALTH_TEXT_MAX - len, "%sserver %s: %s %s %s",
             len > 0 ? "; " : "", server, part, name, fault);
}

static void name_copies(char text[HEALTH_TEXT_MAX],
                        const struct health_target *target, const char *counter,
                        const char *fault)
{
    const struct capstan_copies *all = target->copies;
    uint64_t bits = look_value(target->answer, counter);

    for (size_t i = 0; all != NULL && i < all->count; i++)
        if (bits >> all->copies[i].copy & 1)
            name_part(text, all->copies[i].server, "the disk of",
                      all->copies[i].directory, fault);
}

/* True if at least half of the targets have a far quicker disk. */
static bool is_slow_alone(const struct health_target *target,
                          const struct health_target *all, size_t count)
{
    uint64_t own_us = look_value(target->answer, "disk_service_time");
    size_t nquicker = 0;

    for (size_t i = 0; own_us >= SLOW_ALONE_US && i < count; i++)
        nquicker += all[i].answer->rc == 0 &&
                    look_value(all[i].answer, "disk_service_time") <=
                        own_us / SLOW_ALONE_FACTOR;
    return 2 * nquicker >= count;
}

void hardware_check_disks(const struct health_target *targets, size_t count,
                          struct troubles *troubles)
{
    char hung[HEALTH_TEXT_MAX] = "", slow[HEALTH_TEXT_MAX] = "";

    for (const struct health_target *at = targets; at < targets + count; at++) {
        name_copies(hung, at, "hung_copies", "hangs");
        name_copies(slow, at, "slow_copies", "is slow");
        if (look_value(at->answer, "copies") > 1)
            continue;
        if (look_value(at->answer, "disk_hung") != 0 &&
            look_value(at->answer, "hung_copies") == 0)
            name_part(hung, at->where.server, "the disk of",
                      at->where.directory, "hangs");
        if (is_slow_alone(at, targets, count))
            name_part(slow, at->where.server, "the disk of",
                      at->where.directory, "is slow");
    }
    if (hung[0] != '\0')
        troubles_report(troubles, false,
                        "look at the kernel's log on that host", "%s", hung);
    if (slow[0] != '\0')
        troubles_report(
            troubles, false,
            "look at the device's health (smartctl); writes wait for it until "
            "its copies are moved: capstan target replace",
            "%s", slow);
}

const char *hardware_say_path(enum capstan_path_fault fault)
{
    static const char *const words[] = {
        [CAPSTAN_PATH_SILENT] = "is not reached",
        [CAPSTAN_PATH_NARROW] = "loses large frames",
        [CAPSTAN_PATH_LOSSY] = "loses packets"};

    return words[fault];
}

static void name_card(void *text, const char *server, const char *address,
                      enum capstan_path_fault fault)
{
    name_part(text, server, "card", address, hardware_say_path(fault));
}

bool hardware_check_paths(struct capstan_session *session, uint32_t timeout_ms,
                          struct trouble *found_out)
{
    *found_out =
        (struct trouble){.remedy = "look at cables, ports, MTUs and firewalls "
                                   "between this host and that card"};
    capstan_paths_test(session, timeout_ms, name_card, found_out->text);
    return found_out->text[0] != '\0';
}
