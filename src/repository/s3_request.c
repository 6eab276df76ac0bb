/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each attempt is signed anew. The signature covers the SHA-256 of the body, so
 * the server refuses bytes that changed on the way. Redirects are not followed.
 */
#include "repository/s3_request.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "registry/libcurl.h"

#define REPLY_MAX (32u << 20)
#define HEADERS_MAX 10
#define CONNECT_SEC 10L
#define SILENCE_SEC 60L
#define PAUSE_FIRST_MS 100u
#define PAUSE_MAX_MS 20000u

struct attempt {
    const struct libcurl *curl;
    struct s3_connection *connection;
    const struct s3_request *request;
    char path[S3_VALUE_MAX + 400 + 3 * S3_KEY_MAX + 2];
    char hash[S3_HASH_MAX];
    struct curl_slist *list;
    const char *headers[HEADERS_MAX];
    size_t nheaders;
    bool is_short_of_memory;
    char error[CURL_ERROR_SIZE];
};

int s3_connection_aim(struct s3_connection *connection, const char *bucket)
{
    const struct s3_config *config = connection->config;
    const char *url = config->endpoint, *host = strstr(url, "://");
    const char *domain = strncmp(config->region, "cn-", 3) == 0 ? ".cn" : "";
    size_t room = sizeof(connection->origin), len = strlen(url), origin;

    /* A dot in the bucket's name would not match AWS's certificate. */
    if (*url == '\0' && strpbrk(bucket, "._") == NULL) {
        snprintf(connection->origin, room, "https://%s.s3.%s.amazonaws.com%s",
                 bucket, config->region, domain);
        return 0;
    }
    if (*url == '\0') {
        snprintf(connection->origin, room, "https://s3.%s.amazonaws.com%s",
                 config->region, domain);
        snprintf(connection->base, room, "/%s", bucket);
        return 0;
    }
    if ((strncmp(url, "http://", 7) != 0 && strncmp(url, "https://", 8) != 0) ||
        strpbrk(url, "@?# \r\n") != NULL || strcspn(host + 3, "/") == 0) {
        snprintf(
            connection->error, S3_TEXT_MAX,
            "the endpoint must be http://HOST[:PORT] or https://HOST[:PORT]");
        return -EINVAL;
    }
    origin = (size_t)(host + 3 - url) + strcspn(host + 3, "/");
    while (len > origin && url[len - 1] == '/')
        len--;
    snprintf(connection->origin, room, "%.*s", (int)origin, url);
    snprintf(connection->base, room, "%.*s/%s", (int)(len - origin),
             url + origin, bucket);
    return 0;
}

void s3_connection_fini(struct s3_connection *connection)
{
    if (connection->easy != NULL)
        libcurl_get()->easy_cleanup(connection->easy);
    free(connection->body);
}

struct s3_xml s3_reply_xml(const struct s3_connection *connection)
{
    const char *body = connection->body != NULL ? connection->body : "";

    return (struct s3_xml){body, body + strlen(body)};
}

static bool is_stopped(const struct attempt *attempt)
{
    const struct s3_connection *connection = attempt->connection;

    return !attempt->request->is_cleanup && connection->is_stopped != NULL &&
           connection->is_stopped();
}

static int on_progress(void *ctx, curl_off_t down_total, curl_off_t down,
                       curl_off_t up_total, curl_off_t up)
{
    (void)down_total, (void)down, (void)up_total, (void)up;
    return is_stopped(ctx);
}

static void take_header(const char *line, const char *name, char *value,
                        size_t room)
{
    if (strncasecmp(line, name, strlen(name)) != 0)
        return;
    line += strlen(name);
    line += strspn(line, " \t");
    snprintf(value, room, "%.*s", (int)strcspn(line, "\r\n"), line);
}

static size_t on_header(char *bytes, size_t size, size_t n, void *ctx)
{
    struct s3_reply *reply = ctx;
    char line[256];

    snprintf(line, sizeof(line), "%.*s", (int)(size * n), bytes);
    if (strncmp(line, "HTTP/", 5) == 0)
        *reply = (struct s3_reply){
            .status = strtol(line + strcspn(line, " "), NULL, 10)};
    if (strncasecmp(line, "content-length:", 15) == 0)
        reply->content_length = strtoull(line + 15, NULL, 10);
    take_header(line, "etag:", reply->etag, sizeof(reply->etag));
    take_header(line, "x-amz-meta-mtime:", reply->mtime, sizeof(reply->mtime));
    take_header(line, "last-modified:", reply->modified,
                sizeof(reply->modified));
    take_header(line, "content-range:", reply->range, sizeof(reply->range));
    take_header(line, "x-amz-bucket-region:", reply->region,
                sizeof(reply->region));
    return size * n;
}

/* Returning 0 ends the transfer. */
static size_t on_body(char *bytes, size_t size, size_t n, void *ctx)
{
    const struct attempt *attempt = ctx;
    const struct s3_request *request = attempt->request;
    struct s3_connection *connection = attempt->connection;
    size_t len = size * n, before = connection->reply.length;

    if (request->into != NULL && connection->reply.status / 100 == 2) {
        if (before + len > request->length)
            return 0;
        memcpy((char *)request->into + before, bytes, len);
    } else {
        if (before + len > REPLY_MAX ||
            mem_reserve(&connection->body, &connection->room, before + len + 1,
                        1))
            return 0;
        memcpy(connection->body + before, bytes, len);
        connection->body[before + len] = '\0';
    }
    connection->reply.length += len;
    return len;
}

static void __attribute__((format(printf, 2, 3)))
add_header(struct attempt *attempt, const char *format, ...)
{
    char line[S3_TOKEN_MAX + 32];
    struct curl_slist *list;
    va_list args;

    va_start(args, format);
    vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    list = attempt->curl->slist_append(attempt->list, line);
    if (list == NULL) {
        attempt->is_short_of_memory = true;
        return;
    }
    attempt->list = list;
    while (list->next != NULL)
        list = list->next;
    attempt->headers[attempt->nheaders++] = list->data;
}

/* In the order of their names. */
static void add_headers(struct attempt *attempt, const struct s3_keys *keys)
{
    const struct s3_connection *connection = attempt->connection;
    const struct s3_request *request = attempt->request;
    char stamp[20], authorization[S3_AUTHORIZATION_MAX];
    time_t now = time(NULL);
    struct tm tm;

    strftime(stamp, sizeof(stamp), "%Y%m%dT%H%M%SZ", gmtime_r(&now, &tm));
    if (request->body != NULL)
        add_header(attempt, "content-type:application/octet-stream");
    add_header(attempt, "host:%s", strstr(connection->origin, "://") + 3);
    if (request->etag != NULL && *request->etag != '\0')
        add_header(attempt, "if-match:%s", request->etag);
    if (request->into != NULL && request->length > 0)
        add_header(attempt, "range:bytes=%" PRIu64 "-%" PRIu64, request->offset,
                   request->offset + request->length - 1);
    add_header(attempt, "x-amz-content-sha256:%s", attempt->hash);
    add_header(attempt, "x-amz-date:%s", stamp);
    if (request->mtime != NULL)
        add_header(attempt, "x-amz-meta-mtime:%s", request->mtime);
    if (*keys->token != '\0')
        add_header(attempt, "x-amz-security-token:%s", keys->token);
    if (*keys->id == '\0')
        return;
    s3_sign(&(struct s3_signed){.method = request->method,
                                .path = attempt->path,
                                .query = request->query ? request->query : "",
                                .headers = attempt->headers,
                                .nheaders = attempt->nheaders,
                                .payload_hash = attempt->hash,
                                .time = stamp,
                                .region = connection->config->region,
                                .id = keys->id,
                                .secret = keys->secret},
            authorization);
    add_header(attempt, "%s", authorization);
}

static CURLcode perform(struct attempt *attempt)
{
    struct s3_connection *connection = attempt->connection;
    const struct s3_request *request = attempt->request;
    const struct libcurl *curl = attempt->curl;
    char url[sizeof(connection->origin) + sizeof(attempt->path) + S3_QUERY_MAX];
    CURL *easy = connection->easy;

    snprintf(url, sizeof(url), "%s%s%s%s", connection->origin, attempt->path,
             request->query ? "?" : "", request->query ? request->query : "");
    curl->easy_reset(easy);
    curl->easy_setopt(easy, CURLOPT_URL, url);
    curl->easy_setopt(easy, CURLOPT_PATH_AS_IS, 1L);
    curl->easy_setopt(easy, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    curl->easy_setopt(easy, CURLOPT_NOSIGNAL, 1L);
    curl->easy_setopt(easy, CURLOPT_HTTPHEADER, attempt->list);
    curl->easy_setopt(easy, CURLOPT_CUSTOMREQUEST, request->method);
    curl->easy_setopt(easy, CURLOPT_NOBODY,
                      (long)!strcmp(request->method, "HEAD"));
    if (request->body != NULL) {
        curl->easy_setopt(easy, CURLOPT_POSTFIELDSIZE_LARGE,
                          (curl_off_t)request->length);
        curl->easy_setopt(easy, CURLOPT_POSTFIELDS, request->body);
    }
    if (*connection->config->ca_bundle != '\0')
        curl->easy_setopt(easy, CURLOPT_CAINFO, connection->config->ca_bundle);
    curl->easy_setopt(easy, CURLOPT_CONNECTTIMEOUT, CONNECT_SEC);
    curl->easy_setopt(easy, CURLOPT_TIMEOUT,
                      request->is_cleanup ? SILENCE_SEC : 0L);
    curl->easy_setopt(easy, CURLOPT_LOW_SPEED_LIMIT, 1L);
    /* Joining the parts of an upload can take minutes. */
    curl->easy_setopt(easy, CURLOPT_LOW_SPEED_TIME,
                      SILENCE_SEC * (strcmp(request->method, "POST") ? 1 : 10));
    curl->easy_setopt(easy, CURLOPT_NOPROGRESS, 0L);
    curl->easy_setopt(easy, CURLOPT_XFERINFOFUNCTION, on_progress);
    curl->easy_setopt(easy, CURLOPT_XFERINFODATA, attempt);
    curl->easy_setopt(easy, CURLOPT_HEADERFUNCTION, on_header);
    curl->easy_setopt(easy, CURLOPT_HEADERDATA, &connection->reply);
    curl->easy_setopt(easy, CURLOPT_WRITEFUNCTION, on_body);
    curl->easy_setopt(easy, CURLOPT_WRITEDATA, attempt);
    curl->easy_setopt(easy, CURLOPT_ERRORBUFFER, attempt->error);
    return curl->easy_perform(easy);
}

static int transfer_error(const struct attempt *attempt, CURLcode code)
{
    struct s3_connection *connection = attempt->connection;

    snprintf(connection->error, S3_TEXT_MAX, "%.100s: %s", connection->origin,
             code == CURLE_ABORTED_BY_CALLBACK ? "interrupted"
             : code == CURLE_WRITE_ERROR
                 ? "the reply is longer than was asked for"
             : *attempt->error != '\0' ? attempt->error
                                       : attempt->curl->easy_strerror(code));
    if (code == CURLE_ABORTED_BY_CALLBACK)
        return -ECANCELED;
    return code == CURLE_PEER_FAILED_VERIFICATION ||
                   code == CURLE_WRITE_ERROR ||
                   code == CURLE_SSL_CACERT_BADFILE ||
                   code == CURLE_URL_MALFORMAT
               ? -EIO
               : -EAGAIN;
}

/* A reply of 200 may hold an error too. The server's message may quote the
 * request with its credentials, so only its code is shown. */
static int reply_error(struct s3_connection *connection)
{
    const struct s3_reply *reply = &connection->reply;
    struct s3_xml xml = s3_reply_xml(connection), inside;
    bool is_elsewhere = *reply->region != '\0' &&
                        strcmp(reply->region, connection->config->region) != 0;
    char code[64] = "";

    if (s3_xml_next(&xml, "Error", &inside))
        s3_xml_text(inside, "Code", code, sizeof(code));
    if (reply->status / 100 == 2 && *code == '\0')
        return 0;
    snprintf(connection->error, S3_TEXT_MAX, "%.100s answers %ld %s%s%s",
             connection->origin, reply->status, code,
             is_elsewhere ? "; set AWS_REGION=" : "",
             is_elsewhere ? reply->region : "");
    if (reply->status == 404 && (*code == '\0' || !strcmp(code, "NoSuchKey")))
        return -ENOENT;
    if (reply->status == 412 || reply->status == 416)
        return -ESTALE;
    if (reply->status == 401 || reply->status == 403)
        return -EACCES;
    return (reply->status >= 500 && reply->status != 501) ||
                   reply->status == 429 || reply->status == 200 ||
                   strcmp(code, "RequestTimeout") == 0
               ? -EAGAIN
               : -EIO;
}

static int try_once(struct attempt *attempt)
{
    struct s3_connection *connection = attempt->connection;
    struct s3_keys keys;
    CURLcode code;

    if (s3_config_keys(connection->config, &keys, connection->error) != 0)
        return -EACCES;
    connection->reply = (struct s3_reply){.status = 0};
    if (connection->body != NULL)
        connection->body[0] = '\0';
    attempt->error[0] = '\0';
    add_headers(attempt, &keys);
    code = attempt->is_short_of_memory ? CURLE_OUT_OF_MEMORY : perform(attempt);
    attempt->curl->easy_reset(
        connection->easy); /* it points into the attempt */
    attempt->curl->slist_free_all(attempt->list);
    attempt->list = NULL;
    attempt->nheaders = 0;
    return code != CURLE_OK ? transfer_error(attempt, code)
                            : reply_error(connection);
}

/* Between half and all of it, so that threads do not come back together. */
static void pause_ms(const struct attempt *attempt, unsigned ms)
{
    ms -= (unsigned)(clock_now(clock_real()) / NS_PER_US % (ms / 2));
    for (unsigned done = 0; done < ms && !is_stopped(attempt); done += 20)
        usleep(20000);
}

int s3_request(struct s3_connection *connection,
               const struct s3_request *request)
{
    struct attempt attempt = {
        .curl = libcurl_get(), .connection = connection, .request = request};
    unsigned left = request->is_cleanup ? 1 : connection->config->attempts;
    int rc, len;

    if (attempt.curl != NULL && connection->easy == NULL)
        connection->easy = attempt.curl->easy_init();
    if (attempt.curl == NULL || connection->easy == NULL) {
        snprintf(connection->error, S3_TEXT_MAX, "%s",
                 attempt.curl == NULL ? LIBCURL_MISSING : strerror(ENOMEM));
        return -EIO;
    }
    len =
        snprintf(attempt.path, sizeof(attempt.path), "%s%s", connection->base,
                 *request->key != '\0' || *connection->base == '\0' ? "/" : "");
    s3_encode(request->key, true, attempt.path + len);
    s3_hash(request->body, request->body != NULL ? request->length : 0,
            attempt.hash);
    for (unsigned ms = PAUSE_FIRST_MS;
         (rc = try_once(&attempt)) == -EAGAIN && --left > 0;
         ms = 2 * ms < PAUSE_MAX_MS ? 2 * ms : PAUSE_MAX_MS)
        pause_ms(&attempt, ms);
    return rc == -EAGAIN ? -EIO : rc;
}
