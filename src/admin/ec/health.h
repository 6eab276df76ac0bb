/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gathers, checks and prints the health of erasure coding, for `capstan status`
 * and `capstan safe-to-stop`.
 *
 * Threads  one.
 * Failure  a silent target is no error; the result shows it.
 */
#ifndef CAPSTAN_ADMIN_EC_HEALTH_H
#define CAPSTAN_ADMIN_EC_HEALTH_H

#include "admin/ec/targets.h"
#include "console/json.h"
#include "admin/status/health.h"
#include "admin/status/safety.h"

#define EC_TROUBLES_MAX 10

struct ec_health {
    const struct ec_targets *targets;
    int rc; /* of the list of coded files; -EPERM for ordinary users */
    struct capstan_ec_totals
        totals;       /* slices on silent targets count as lost */
    uint64_t crowded; /* files: ec_find_crowded() */
    char failure[CAPSTAN_EC_FAILURE_MAX]; /* of some file, or "" */
};

/** Count the coded files of all homes. @param targets  borrowed. */
void ec_health_ask(struct capstan_session *session,
                   const struct ec_targets *targets,
                   struct ec_health *health_out);

/** Add up to EC_TROUBLES_MAX troubles: of files, slice targets and width. */
void ec_health_check(const struct ec_health *health, struct troubles *troubles);

/** Add troubles for slice targets that are misplaced, down, full or damaged. */
void ec_health_check_targets(const struct ec_targets *targets,
                             struct troubles *troubles);

/** Print the width and the totals; a table of the slice targets. */
void ec_health_print(const struct ec_health *health);
void ec_health_print_targets(const struct ec_health *health);

/** Add the width, the totals and the slice targets to an open JSON object. */
void ec_health_add(struct json *json, const struct ec_health *health);

/**
 * Add a reason if coded files could not be read while these servers are stopped.
 * @param is_restart  ignore files for which no wait would change that.
 * @return 0 or -ENOMEM.
 */
int ec_check_stop(struct capstan_session *session,
                  const struct safety_stop *stop, bool is_restart,
                  struct safety *safety);

#endif
