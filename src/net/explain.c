/* SPDX-License-Identifier: BSD-3-Clause */
/* Reports why an endpoint cannot be opened, to the caller or in the log. */
#include "net/real.h"

#include "base/log.h"

#include <stdarg.h>
#include <stdio.h>

void net_explain(const struct net_config *config, const char *format, ...)
{
    char text[NET_WHY_MAX];
    va_list args;

    va_start(args, format);
    vsnprintf(config->why != NULL ? config->why : text, NET_WHY_MAX, format,
              args);
    va_end(args);
    if (config->why == NULL)
        log_error("fabric: %s", text);
}
