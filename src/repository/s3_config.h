/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Endpoint, region and credentials, found as AWS's tools find them: variables,
 * then the profile in the credentials file and in the config file. No metadata
 * service is asked.
 *
 * Units    seconds since the epoch.
 * Threads  s3_config_keys() any; it takes the lock.
 * Failure  -1 and a text of S3_TEXT_MAX bytes, which never holds a credential.
 */
#ifndef CAPSTAN_REPOSITORY_S3_CONFIG_H
#define CAPSTAN_REPOSITORY_S3_CONFIG_H

#include <pthread.h>
#include <stdbool.h>
#include <time.h>

#define S3_TEXT_MAX 400
#define S3_VALUE_MAX 1024
#define S3_TOKEN_MAX 8192

struct s3_keys {
    char id[S3_VALUE_MAX]; /* "": anonymous */
    char secret[S3_VALUE_MAX];
    char token[S3_TOKEN_MAX];
};

struct s3_config {
    char endpoint[S3_VALUE_MAX]; /* "": AWS */
    char region[64];
    char ca_bundle[S3_VALUE_MAX];
    char process[S3_VALUE_MAX];
    unsigned attempts;
    pthread_mutex_t lock; /* over the rest */
    struct s3_keys keys;
    time_t renewal; /* when the process runs again; 0: never */
};

int s3_config_read(struct s3_config *config, bool is_anonymous, char *error);

/** The keys to sign with now. */
int s3_config_keys(struct s3_config *config, struct s3_keys *keys_out,
                   char *error);

/** Read a time of RFC 3339, without its fraction. @return 0 if it is none. */
time_t s3_parse_time(const char *text);

#endif
