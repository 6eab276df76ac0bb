/* SPDX-License-Identifier: BSD-3-Clause */
/* Simulated servers have no sockets, and so serve no metrics. */
#include "server/metrics/http.h"

struct metrics *metrics_start(const struct cluster_server *server,
                              const struct metrics_source *sources,
                              unsigned count)
{
    return nullptr;
}

void metrics_stop(struct metrics **metrics_p)
{
    *metrics_p = nullptr;
}
