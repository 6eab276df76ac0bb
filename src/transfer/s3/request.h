/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Signed requests to one bucket, over a connection that is kept. A request is
 * repeated after 5xx, 429 and broken connections, with growing pauses. It is
 * also repeated if its keys were refused and others are found, if the bucket
 * wants Content-MD5, if the store knows no conditional writes, and if it wants
 * their ETag without quotes.
 *
 * Units    bytes.
 * Threads  one for each connection.
 * Failure  -ENOENT (no such key), -ESTALE (If-Match), -EACCES, -ECANCELED,
 *          -ENOMEDIUM (cold storage), -ENOMEM or -EIO, and the cause in `error`.
 */
#ifndef CAPSTAN_TRANSFER_S3_REQUEST_H
#define CAPSTAN_TRANSFER_S3_REQUEST_H

#include <stdint.h>

#include "transfer/fs/fs.h"
#include "transfer/s3/config.h"
#include "transfer/s3/text.h"

#define S3_KEY_MAX 1024
#define S3_ETAG_MAX FS_ETAG_MAX
#define S3_QUERY_MAX 10000

struct s3_request {
    const char *method;
    const char *key;   /* at most S3_KEY_MAX bytes; "": the bucket */
    const char *query; /* encoded and sorted for s3_sign(), or NULL */
    const char *etag;  /* as publish()'s if_match */
    const char *mtime; /* set if it begins an object: the object's mtime */
    const void *body;
    void *into;      /* buffer for a ranged GET, or NULL */
    uint64_t offset; /* of the range */
    size_t length;   /* of body or range */
    /* A PUT that copies: "/BUCKET/KEY", encoded; its ETag, or ""; and for a part,
     * the length of the range. */
    const char *source, *source_etag;
    uint64_t source_length;
    bool is_cleanup; /* one short attempt, also when stopped */
};

struct s3_reply {
    long status;
    size_t length; /* of the body, here or in `into` */
    uint64_t content_length;
    char etag[S3_ETAG_MAX];
    char mtime[40];
    char modified[40];
    char range[80];
    char region[64];
    char storage_class[40];
    char archive_status[40]; /* of Intelligent-Tiering */
};

struct s3_connection {
    struct s3_config *config; /* borrowed */
    struct fs_options options;
    char origin[S3_VALUE_MAX + 400]; /* scheme://host */
    char base[S3_VALUE_MAX + 400];   /* the path before "/KEY" */
    void *easy;
    char *body;
    size_t room;
    struct s3_reply reply; /* of the last request */
    bool was_repeated;     /* retried: an earlier attempt may have succeeded */
    char error[S3_TEXT_MAX];
};

/** Set the bucket's URL (origin, base) by the config. @return 0 or -EINVAL. */
int s3_connection_aim(struct s3_connection *connection, const char *bucket);
void s3_connection_fini(struct s3_connection *connection);

int s3_request(struct s3_connection *connection,
               const struct s3_request *request);

/** The body of the last reply, unless that went to `into`. */
struct s3_xml s3_reply_xml(const struct s3_connection *connection);

#endif
