/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Builds requests and parses replies of etcd 3.4 in JSON. In this mapping of
 * its gRPC messages numbers are strings, bytes are base64, and zeros are left
 * out.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  a request is NULL without memory; otherwise the caller frees it.
 */
#ifndef CAPSTAN_REGISTRY_ETCD_JSON_H
#define CAPSTAN_REGISTRY_ETCD_JSON_H

#include "registry/http.h"

#include <stddef.h>
#include <stdint.h>

#define ETCD_TEXT_MAX 160
#define ETCD_TOKEN_MAX HTTP_TOKEN_MAX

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

/**
 * Build a request for /v3/kv/range.
 * @param wants_value  false: ask for the version only.
 */
char *etcd_json_get(const char *key, bool wants_value);

/* A key that must have this version; 0: it must not be there. */
struct etcd_condition {
    const char *key;
    uint64_t version;
    const char *value; /* NULL: any */
};

/**
 * Build a request for /v3/kv/txn: put the value at the first key if all
 * conditions hold, else get that key.
 */
char *etcd_json_put(const struct etcd_condition *conditions, size_t count,
                    const void *value, size_t len);

/** Build a request for /v3/auth/authenticate. */
char *etcd_json_login(const char *user, const char *password);

/**
 * Parse the reply to any of these requests.
 * @return 0, -EIO (not a reply of etcd) or -ENOMEM.
 */
int etcd_json_read(const char *body, size_t len,
                   struct etcd_answer *answer_out);

/**
 * Find a member by its peer URL in the reply to /v3/cluster/member/list.
 * @return its id, or 0.
 */
uint64_t etcd_json_find_member(const char *body, size_t len, const char *peer);

#endif
