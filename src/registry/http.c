/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Uses libcurl's multi interface for a single transfer, because its wait
 * accepts a further descriptor. So closing a registry does not wait for a
 * silent host.
 */
#include "registry/http.h"

#include "base/env.h"
#include "base/err.h"
#include "base/mem.h"
#include "registry/libcurl.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define WAIT_MS 1000 /* libcurl wakes sooner when it has to */

struct http {
    CURLM *multi; /* NULL: there was no request yet */
    int stop_fd;
};

struct http *http_create(int stop_fd)
{
    struct http *http = mem_calloc(1, sizeof(*http));

    if (http != NULL)
        http->stop_fd = stop_fd;
    return http;
}

void http_destroy(struct http *http)
{
    if (http != NULL && http->multi != NULL)
        libcurl_get()->multi_cleanup(http->multi);
    free(http);
}

/* One request under way. */
struct transfer {
    CURL *easy;
    struct curl_slist *headers;
    struct http_reply *reply;
    char error[CURL_ERROR_SIZE];
};

static size_t take_bytes(char *bytes, size_t size, size_t n, void *ctx)
{
    struct http_reply *reply = ctx;
    size_t len = size * n;
    char *body = reply->len + len < HTTP_REPLY_MAX
                     ? mem_grow(reply->body, reply->len + len + 1, 1)
                     : NULL;

    if (body == NULL)
        return 0; /* which ends the transfer */
    memcpy(body + reply->len, bytes, len);
    reply->body = body;
    reply->len += len;
    body[reply->len] = '\0';
    return len;
}

static bool add_header(struct transfer *transfer, const char *line)
{
    struct curl_slist *list =
        libcurl_get()->slist_append(transfer->headers, line);

    if (list != NULL)
        transfer->headers = list;
    return list != NULL;
}

/*
 * Add the request's headers. "Expect" is suppressed, since it costs long bodies
 * a round trip. "hasleader" makes a member without a leader fail at once.
 */
static bool add_headers(struct transfer *transfer, const char *token)
{
    char line[HTTP_TOKEN_MAX + 16];

    snprintf(line, sizeof(line), "Authorization: %s", token);
    return add_header(transfer, "Expect:") &&
           add_header(transfer, "Content-Type: application/json") &&
           add_header(transfer, "Grpc-Metadata-hasleader: true") &&
           (*token == '\0' || add_header(transfer, line));
}

static bool is_https(const struct http_request *request)
{
    return strncmp(request->place, HTTP_SECURE, strlen(HTTP_SECURE)) == 0;
}

bool http_has_own_certificates(const char *secret)
{
    char path[PATH_MAX];

    if (secret == nullptr)
        return false;
    snprintf(path, sizeof(path), "%s" HTTP_TLS_SUFFIX "/key.pem", secret);
    return access(path, R_OK) == 0;
}

/* Give libcurl the TLS files that exist, even unreadable ones: it then
 * says so. Their CA replaces those of the system. */
static void set_certificates(CURL *easy, const char *secret)
{
    static const struct {
        const char *name;
        CURLoption option;
    } files[] = {{"ca.pem", CURLOPT_CAINFO},
                 {"cert.pem", CURLOPT_SSLCERT},
                 {"key.pem", CURLOPT_SSLKEY}};
    const struct libcurl *curl = libcurl_get();
    const char *directory = env_text(ENV_ETCD_TLS);
    const bool is_own = http_has_own_certificates(secret);
    char path[PATH_MAX];

    if (directory == nullptr)
        directory = HTTP_TLS_DIRECTORY;
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        snprintf(path, sizeof(path), "%s%s/%s", is_own ? secret : directory,
                 is_own ? HTTP_TLS_SUFFIX : "", files[i].name);
        if (access(path, F_OK) != 0 && errno == ENOENT)
            continue;
        curl->easy_setopt(easy, files[i].option, path);
        if (files[i].option == CURLOPT_CAINFO)
            curl->easy_setopt(easy, CURLOPT_CAPATH, (char *)NULL);
    }
}

static void transfer_fini(struct transfer *transfer)
{
    const struct libcurl *curl = libcurl_get();

    if (transfer->easy != NULL)
        curl->easy_cleanup(transfer->easy);
    curl->slist_free_all(transfer->headers);
}

static int transfer_init(struct transfer *transfer,
                         const struct http_request *request,
                         struct http_reply *reply)
{
    const struct libcurl *curl = libcurl_get();
    char url[512];
    CURL *easy = curl->easy_init();

    *transfer = (struct transfer){.easy = easy, .reply = reply};
    if (easy == NULL || !add_headers(transfer, request->token)) {
        transfer_fini(transfer);
        return -ENOMEM;
    }
    snprintf(url, sizeof(url), "%s%s%s", is_https(request) ? "" : "http://",
             request->place, request->path);
    if (is_https(request))
        set_certificates(easy, request->secret);
    curl->easy_setopt(easy, CURLOPT_URL, url);
    curl->easy_setopt(easy, CURLOPT_PROXY, "");
    curl->easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
#if CURL_AT_LEAST_VERSION(7, 87, 0) /* older ones wait for a slow resolver */
    curl->easy_setopt(easy, CURLOPT_QUICK_EXIT, 1L);
#endif
    curl->easy_setopt(easy, CURLOPT_FRESH_CONNECT, 1L);
    curl->easy_setopt(easy, CURLOPT_FORBID_REUSE, 1L);
    curl->easy_setopt(easy, CURLOPT_HTTPHEADER, transfer->headers);
    curl->easy_setopt(easy, CURLOPT_POSTFIELDS, request->body);
    curl->easy_setopt(easy, CURLOPT_CONNECTTIMEOUT_MS,
                      (long)request->connect_ms);
    curl->easy_setopt(easy, CURLOPT_TIMEOUT_MS, (long)request->limit_ms);
    curl->easy_setopt(easy, CURLOPT_WRITEFUNCTION, take_bytes);
    curl->easy_setopt(easy, CURLOPT_WRITEDATA, reply);
    curl->easy_setopt(easy, CURLOPT_ERRORBUFFER, transfer->error);
    return 0;
}

static int transfer_result(const struct transfer *transfer, CURLcode code)
{
    const struct libcurl *curl = libcurl_get();
    struct http_reply *reply = transfer->reply;
    long sent = 0, error = 0;

    if (code == CURLE_OK)
        return 0;
    curl->easy_getinfo(transfer->easy, CURLINFO_REQUEST_SIZE, &sent);
    curl->easy_getinfo(transfer->easy, CURLINFO_OS_ERRNO, &error);
    if (code == CURLE_COULDNT_CONNECT && error != 0)
        snprintf(reply->text, HTTP_TEXT_MAX, "%s", err_text(-(int)error));
    else if (code == CURLE_OPERATION_TIMEDOUT)
        snprintf(reply->text, HTTP_TEXT_MAX, "%s",
                 sent > 0 ? "connected, but no answer in time"
                          : "no connection in time");
    else
        snprintf(reply->text, HTTP_TEXT_MAX, "%.150s",
                 transfer->error[0] != '\0' ? transfer->error
                                            : curl->easy_strerror(code));
    if (code == CURLE_OUT_OF_MEMORY)
        return -ENOMEM;
    return sent > 0 ? -ETIMEDOUT : -EHOSTUNREACH;
}

static int perform(struct http *http, const struct transfer *transfer)
{
    const struct libcurl *curl = libcurl_get();
    struct curl_waitfd stop = {.fd = http->stop_fd, .events = CURL_WAIT_POLLIN};
    int running = 1, n;

    while (curl->multi_perform(http->multi, &running) == CURLM_OK && running) {
        curl->multi_poll(http->multi, &stop, http->stop_fd >= 0, WAIT_MS, &n);
        if (stop.revents != 0) {
            snprintf(transfer->reply->text, HTTP_TEXT_MAX, "stopped");
            return -ECANCELED;
        }
    }
    for (CURLMsg *msg; (msg = curl->multi_info_read(http->multi, &n)) != NULL;)
        if (msg->msg == CURLMSG_DONE)
            return transfer_result(transfer, msg->data.result);
    snprintf(transfer->reply->text, HTTP_TEXT_MAX, "libcurl has failed");
    return -ETIMEDOUT;
}

int http_post(struct http *http, const struct http_request *request,
              struct http_reply *reply)
{
    const struct libcurl *curl = libcurl_get();
    struct transfer transfer;
    int rc;

    *reply = (struct http_reply){.body = NULL};
    if (curl == NULL) {
        snprintf(reply->text, HTTP_TEXT_MAX, LIBCURL_MISSING);
        return -EIO;
    }
    if (http->multi == NULL)
        http->multi = curl->multi_init();
    if (http->multi == NULL || transfer_init(&transfer, request, reply) != 0) {
        snprintf(reply->text, HTTP_TEXT_MAX, "no memory");
        return -ENOMEM;
    }
    curl->multi_add_handle(http->multi, transfer.easy);
    rc = perform(http, &transfer);
    curl->multi_remove_handle(http->multi, transfer.easy);
    transfer_fini(&transfer);
    if (rc != 0) {
        free(reply->body);
        reply->body = NULL;
    }
    return rc;
}
