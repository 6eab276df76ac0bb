/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Asks all servers through etcd for reports of their disks and copies
 * (map/report.h), and fills a plan with them.
 *
 * Units    nanoseconds.
 * Threads  one.
 * Failure  said on stderr. A silent server is no error; the plan shows it.
 */
#ifndef CAPSTAN_ADMIN_PLACEMENT_SURVEY_H
#define CAPSTAN_ADMIN_PLACEMENT_SURVEY_H

#include "admin/placement/map.h"
#include "admin/placement/plan.h"

#define SURVEY_NS (5 * NS_PER_SEC) /* a server that runs answers within 2 s */

/**
 * Fill `plan` with new reports from the servers of the map that was read last.
 *
 * @param leaves   servers that are leaving, and a NULL; or NULL. They have
 *                 SURVEY_NS to answer, and the others wait_ns.
 * @param plan     zeroed, or an earlier one; the caller ends it by plan_fini().
 * @return 0 or -1.
 */
int survey_take(struct shared_map *map, const char *const *leaves,
                uint64_t wait_ns, struct placement_plan *plan);

/** True if a server reports through etcd, as it does even without any disk.
 *  Takes the survey first if `plan` is still zeroed. */
bool survey_finds(struct shared_map *map, struct placement_plan *plan,
                  const char *name);

/** Ask the targets how many bytes the trash holds, if it is on. Silent ones count nothing. */
uint64_t survey_trash(struct capstan_session *session);

/** Ask one server of that map about its disks. It has SURVEY_NS to answer. */
struct plan_server survey_one(struct shared_map *map,
                              const struct cluster_server *server);

#endif
