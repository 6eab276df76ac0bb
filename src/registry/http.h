/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sends small HTTP requests, one at a time, with libcurl. The first request
 * loads libcurl, which with some thirty other libraries takes 10 ms.
 *
 * Each request has a connection of its own, so that it is known whether the
 * server can have read it: nothing is retried implicitly.
 *
 * Units    milliseconds, bytes.
 * Threads  one at a time.
 * Failure  a code, and a text that does not name the address.
 */
#ifndef CAPSTAN_REGISTRY_HTTP_H
#define CAPSTAN_REGISTRY_HTTP_H

#include <stddef.h>
#include <stdint.h>

#define HTTP_TEXT_MAX 160
#define HTTP_TOKEN_MAX 2048 /* a JWT has 1,500 with a key of 8,192 bits */
#define HTTP_REPLY_MAX (4u << 20)

/*
 * ca.pem, cert.pem and key.pem for https lie beside the cluster's secret, in a
 * directory with this suffix, if `capstan up` has made them. A site has them in
 * HTTP_TLS_DIRECTORY, unless CAPSTAN_ETCD_TLS names another.
 */
#define HTTP_TLS_SUFFIX ".tls"
#define HTTP_TLS_DIRECTORY "/etc/capstan/etcd"
#define HTTP_SECURE "https://"

struct http;

struct http_request {
    const char *place;  /* "host:port" or "https://host:port" */
    const char *secret; /* the path of the cluster's; or NULL */
    const char *path;
    const char *token; /* for Authorization; "": none */
    const char *body;
    uint64_t connect_ms;
    uint64_t limit_ms; /* for the whole request */
};

struct http_reply {
    char *body; /* the caller frees it; NULL: there is none */
    size_t len;
    char text[HTTP_TEXT_MAX];
};

/** True if this user can read certificates beside the secret, which may be NULL. */
bool http_has_own_certificates(const char *secret);

/**
 * Create a client.
 * @param stop_fd  borrowed; requests are cancelled once it is readable; or -1.
 * @return NULL without memory.
 */
struct http *http_create(int stop_fd);
void http_destroy(struct http *http);

/**
 * Send a POST, and wait for the reply, whatever its status.
 * @return 0; -EHOSTUNREACH: the request was not sent; -ETIMEDOUT: there was no
 *         complete reply; -ECANCELED: stopped; -EIO: no libcurl; -ENOMEM.
 */
int http_post(struct http *http, const struct http_request *request,
              struct http_reply *reply_out);

#endif
