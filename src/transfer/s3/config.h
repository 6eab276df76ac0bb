/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds the S3 endpoint, region and credentials as AWS's tools do: variables,
 * then the profile in the credentials file and in the config file. No metadata
 * service is asked.
 *
 * Units    seconds since the epoch.
 * Threads  any, after s3_config_read(); the calls take the lock.
 * Failure  -1 and a text of S3_TEXT_MAX bytes, which never holds a credential.
 */
#ifndef CAPSTAN_TRANSFER_S3_CONFIG_H
#define CAPSTAN_TRANSFER_S3_CONFIG_H

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

#define S3_TEXT_MAX 400
#define S3_VALUE_MAX 1024
#define S3_TOKEN_MAX 8192

struct s3_keys {
    char id[S3_VALUE_MAX]; /* "": anonymous */
    char secret[S3_VALUE_MAX];
    char token[S3_TOKEN_MAX];
};

/* Where the bucket's name goes: AUTO is VIRTUAL at AWS, and PATH elsewhere. */
enum s3_addressing { S3_AUTO, S3_PATH, S3_VIRTUAL };

struct s3_config {
    char endpoint[S3_VALUE_MAX]; /* "": AWS */
    char region[64];
    char ca_bundle[S3_VALUE_MAX];
    enum s3_addressing addressing;
    bool is_fips, is_dualstack;
    unsigned attempts; /* 0: not configured */
    /* Learned from replies: Content-MD5 is required; conditional writes are not
     * supported; they want an ETag without quotes, as Ceph's gateway does. */
    atomic_bool needs_md5, lacks_conditions, needs_bare_etags;
    pthread_mutex_t lock; /* guards the fields below */
    struct s3_keys keys;
    bool has_process;       /* the keys come from credential_process */
    time_t renewal, expiry; /* when its keys are renewed and end; 0: never */
    time_t refusal;         /* when refused keys were last reread */
};

int s3_config_read(struct s3_config *config, bool is_anonymous, char *error);

/** Get the keys to sign with, and renew them if that is due. A failed renewal
 *  is no error until the old keys expire. */
int s3_config_keys(struct s3_config *config, struct s3_keys *keys_out,
                   char *error);

/** Reload the keys after the store has refused these.
 *  @return true if there are other keys now. */
bool s3_config_replace(struct s3_config *config, const struct s3_keys *refused);

/** Parse an RFC 3339 time, without its fraction. @return 0 if it is invalid. */
time_t s3_parse_time(const char *text);

#endif
