/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Prints counters as metrics: OpenMetrics 1.0, or Prometheus's older text
 * format for readers that do not ask for OpenMetrics.
 *
 * Names begin with capstan_ and have their unit: bytes or seconds. All samples
 * have the label `target`. How long reads and writes took are histograms.
 *
 * Threads  pure; any.
 * Failure  ferror(out) tells.
 */
#ifndef CAPSTAN_SERVER_METRICS_TEXT_H
#define CAPSTAN_SERVER_METRICS_TEXT_H

#include "net/net.h"
#include "proto/counters.h"

#include <stdio.h>

#define METRICS_OPENMETRICS                                                    \
    "application/openmetrics-text; version=1.0.0; charset=utf-8"
#define METRICS_PLAIN "text/plain; version=0.0.4; charset=utf-8"

/* One target's counters, as sampled. */
struct metrics_look {
    uint16_t target;
    bool is_up; /* else there are no counters */
    struct counters counters;
    struct net_packets packets;
};

void metrics_print(FILE *out, const struct metrics_look *looks, unsigned count,
                   bool is_openmetrics);

#endif
