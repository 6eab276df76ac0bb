/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Small HTTP requests, one after the other, by libcurl. It is loaded when the
 * first is made: some thirty libraries come along, which take 10 ms.
 *
 * Each request has a connection of its own, so that it is known whether the
 * other side can have read it: nothing is repeated behind the caller's back.
 *
 * Units    milliseconds, bytes.
 * Threads  one at a time.
 * Failure  a code and a text without the place.
 */
#ifndef CAPSTAN_REGISTRY_HTTP_H
#define CAPSTAN_REGISTRY_HTTP_H

#include <stddef.h>
#include <stdint.h>

#define HTTP_TEXT_MAX 160
#define HTTP_REPLY_MAX (4u << 20)

/* Has ca.pem, cert.pem and key.pem for https, unless CAPSTAN_ETCD_TLS names another. */
#define HTTP_TLS_DIRECTORY "/etc/capstan/etcd"

struct http;

struct http_request {
    const char *place; /* "host:port" or "https://host:port" */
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

/** @param stop_fd  borrowed; requests end as soon as it can be read; -1: none.
 *  @return NULL without memory. */
struct http *http_create(int stop_fd);
void http_destroy(struct http *http);

/** Send a POST, and wait for the reply, whatever its status.
 *  @return 0; -EHOSTUNREACH: nobody can have read it; -ETIMEDOUT: there was no
 *          whole reply; -ECANCELED: stopped; -EIO: no libcurl; -ENOMEM. */
int http_post(struct http *http, const struct http_request *request,
              struct http_reply *reply_out);

#endif
