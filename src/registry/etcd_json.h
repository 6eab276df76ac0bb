/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What etcd 3.4 is told and answers in JSON: the mapping of its gRPC messages,
 * where numbers are strings, bytes are base64, and what is 0 is left out.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  texts to send are NULL without memory; who gets them frees them.
 */
#ifndef CAPSTAN_REGISTRY_ETCD_JSON_H
#define CAPSTAN_REGISTRY_ETCD_JSON_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define ETCD_TEXT_MAX 160
#define ETCD_TOKEN_MAX 256

/* Codes of gRPC. */
enum etcd_code {
    ETCD_OK = 0,
    ETCD_INVALID = 3, /* also for a request without a user */
    ETCD_LATE = 4,
    ETCD_DENIED = 7,
    ETCD_NOT_SO = 9, /* "authentication is not enabled" */
    ETCD_UNAVAILABLE = 14,
    ETCD_UNKNOWN_USER = 16,
};

struct etcd_answer {
    int code; /* enum etcd_code */
    char text[ETCD_TEXT_MAX];
    bool is_done; /* PUT: the conditions held, so it took effect */
    uint64_t version;
    char *value; /* the reader frees it; NULL: there is no such key */
    size_t len;
    char token[ETCD_TOKEN_MAX];
};

/** Of /v3/kv/range. @param wants_value  else the version alone comes. */
char *etcd_json_get(const char *key, bool wants_value);

/* A key that must have this version; 0: it must not be there. */
struct etcd_condition {
    const char *key;
    uint64_t version;
    const char *value; /* NULL: any */
};

/** Of /v3/kv/txn: put the value at the first key if all are as they must be,
 *  else get it. */
char *etcd_json_put(const struct etcd_condition *conditions, size_t count,
                    const void *value, size_t len);

/** Of /v3/auth/authenticate. */
char *etcd_json_login(const char *user, const char *password);

/** Read the answer to any of them.
 *  @return 0, -EIO (etcd does not answer so) or -ENOMEM. */
int etcd_json_read(const char *body, size_t len,
                   struct etcd_answer *answer_out);

/** Find a member by its URL for others, in what /v3/cluster/member/list
 * answers.
 *  @return its id, or 0. */
uint64_t etcd_json_find_member(const char *body, size_t len, const char *peer);

#endif
