/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * s3_settings BUCKET: print where requests would go and with which keys, a line
 * each, or why not. Nothing is sent.
 */
#include <stdio.h>

#include "transfer/s3/request.h"

int main(int argc, char **argv)
{
    static struct s3_config config;
    static struct s3_connection connection = {.config = &config};

    if (argc != 2 || s3_config_read(&config, false, connection.error) != 0 ||
        s3_connection_aim(&connection, argv[1]) != 0) {
        puts(connection.error);
        return 1;
    }
    printf("%s%s/key\n%s\n%s\n%s\n%s\n%s\n%u\n", connection.origin,
           connection.base, config.region, config.keys.id, config.keys.secret,
           config.keys.token, config.ca_bundle, config.attempts);
    return 0;
}
