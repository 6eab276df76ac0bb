/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Stubs of the metrics server, for a build without libmicrohttpd.
 */
#include "server/metrics/http.h"

#include "base/log.h"

struct metrics *metrics_start(const struct cluster_server *server,
                              const struct metrics_source *sources,
                              unsigned count)
{
    if (server->metrics_port != NULL)
        log_error("no metrics: this server was built without libmicrohttpd");
    return NULL;
}

void metrics_stop(struct metrics **metrics_p)
{
    *metrics_p = NULL;
}
