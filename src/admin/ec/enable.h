/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan ec enable: gives each disk without a slice target one, while programs
 * run, and chooses the width of the files that are coded from then on.
 *
 * Threads  one.
 * Failure  said on stderr. The command can be repeated.
 */
#ifndef CAPSTAN_ADMIN_EC_ENABLE_H
#define CAPSTAN_ADMIN_EC_ENABLE_H

#include "console/tool.h"

/** Add slice targets, and set the width.
 *  @return the exit status.
 *  @param data_slices  0: as the hosts and disks allow. */
int ec_enable(const struct tool_place *place, unsigned data_slices,
              bool is_json);

#endif
