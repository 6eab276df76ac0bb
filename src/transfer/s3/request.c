/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Each attempt is signed anew. The signature covers the SHA-256 of the body, so
 * the server refuses bytes that changed on the way. Redirects are not followed.
 */
#include "transfer/s3/request.h"

#include <arpa/inet.h>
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
#define HEADERS_MAX 20
#define ATTEMPTS 8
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
    struct s3_keys keys;
    bool has_md5, has_condition, has_bare_etag, has_new_keys;
    char code[64];      /* of the reply's error */
    uint64_t silent_ns; /* of all attempts that timed out */
    struct curl_slist *list;
    const char *headers[HEADERS_MAX];
    size_t nheaders;
    bool is_short_of_memory;
    char error[CURL_ERROR_SIZE];
};

/* True if the bucket's name can be part of the host name. With a dot it would
 * not match a TLS certificate. */
static bool fits_host(const char *bucket, const char *url)
{
    const char *host = strstr(url, "://") + 3;
    struct in_addr address;
    char name[32];

    snprintf(name, sizeof(name), "%.*s", (int)strcspn(host, ":/"), host);
    return bucket[strspn(bucket, "abcdefghijklmnopqrstuvwxyz0123456789-.")] ==
               '\0' &&
           (strchr(bucket, '.') == NULL || strncmp(url, "http:", 5) == 0) &&
           *host != '[' && inet_pton(AF_INET, name, &address) != 1;
}

int s3_connection_aim(struct s3_connection *connection, const char *bucket)
{
    const struct s3_config *config = connection->config;
    const char *url = config->endpoint, *host, *path;
    bool is_virtual = config->addressing == S3_VIRTUAL ||
                      (config->addressing == S3_AUTO && *url == '\0');
    size_t room = sizeof(connection->origin), len;
    char aws[160];

    snprintf(aws, sizeof(aws), "https://s3%s%s.%s.amazonaws.com%s",
             config->is_fips ? "-fips" : "",
             config->is_dualstack ? ".dualstack" : "", config->region,
             strncmp(config->region, "cn-", 3) == 0 ? ".cn" : "");
    url = *url != '\0' ? url : aws;
    host = strstr(url, "://");
    if ((strncmp(url, "http://", 7) != 0 && strncmp(url, "https://", 8) != 0) ||
        strpbrk(url, "@?# \t\r\n") != NULL || strcspn(host + 3, "/") == 0) {
        snprintf(
            connection->error, S3_TEXT_MAX,
            "the endpoint must be http://HOST[:PORT] or https://HOST[:PORT]");
        return -EINVAL;
    }
    host += 3;
    path = host + strcspn(host, "/");
    for (len = strlen(path); len > 0 && path[len - 1] == '/';)
        len--;
    is_virtual = is_virtual && fits_host(bucket, url);
    snprintf(connection->origin, room, "%.*s%s%s%.*s", (int)(host - url), url,
             is_virtual ? bucket : "", is_virtual ? "." : "",
             (int)(path - host), host);
    snprintf(connection->base, room, "%.*s%s%s", (int)len, path,
             is_virtual ? "" : "/", is_virtual ? "" : bucket);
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

    return !attempt->request->is_cleanup &&
           connection->options.is_stopped != NULL &&
           connection->options.is_stopped();
}

static int on_progress(void *ctx, curl_off_t down_total, curl_off_t down,
                       curl_off_t up_total, curl_off_t up)
{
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
    take_header(line, "x-amz-storage-class:", reply->storage_class,
                sizeof(reply->storage_class));
    take_header(line, "x-amz-archive-status:", reply->archive_status,
                sizeof(reply->archive_status));
    return size * n;
}

/* Store a piece of the reply's body. Returning 0 aborts the transfer. */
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

[[gnu::format(printf, 2, 3)]] static void add_header(struct attempt *attempt,
                                                     const char *format, ...)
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

/* Add the request's headers, sorted by name, and then the signature. */
static void add_headers(struct attempt *attempt)
{
    const struct s3_keys *keys = &attempt->keys;
    const struct s3_connection *connection = attempt->connection;
    const struct s3_request *request = attempt->request;
    const struct fs_s3_options *options = &connection->options.s3;
    char stamp[20], md5[S3_MD5_MAX], authorization[S3_AUTHORIZATION_MAX];
    time_t now = time(NULL);
    struct tm tm;

    strftime(stamp, sizeof(stamp), "%Y%m%dT%H%M%SZ", gmtime_r(&now, &tm));
    if (attempt->has_md5) {
        s3_md5(request->body, request->length, md5);
        add_header(attempt, "content-md5:%s", md5);
    }
    if (request->body != NULL)
        add_header(attempt, "content-type:application/octet-stream");
    add_header(attempt, "host:%s", strstr(connection->origin, "://") + 3);
    if (attempt->has_condition && attempt->has_bare_etag)
        add_header(attempt, "if-match:%.*s",
                   (int)strcspn(request->etag + 1, "\""), request->etag + 1);
    else if (attempt->has_condition && *request->etag != '\0')
        add_header(attempt, "if-match:%s", request->etag);
    else if (attempt->has_condition)
        add_header(attempt, "if-none-match:*");
    if (request->into != NULL && request->length > 0)
        add_header(attempt, "range:bytes=%" PRIu64 "-%" PRIu64, request->offset,
                   request->offset + request->length - 1);
    add_header(attempt, "x-amz-content-sha256:%s", attempt->hash);
    if (request->source != NULL)
        add_header(attempt, "x-amz-copy-source:%s", request->source);
    if (request->source != NULL && *request->source_etag != '\0')
        add_header(attempt, "x-amz-copy-source-if-match:%s",
                   request->source_etag);
    if (request->source_length > 0)
        add_header(
            attempt, "x-amz-copy-source-range:bytes=%" PRIu64 "-%" PRIu64,
            request->offset, request->offset + request->source_length - 1);
    add_header(attempt, "x-amz-date:%s", stamp);
    if (request->mtime != NULL)
        add_header(attempt, "x-amz-meta-mtime:%s", request->mtime);
    if (request->mtime != NULL && request->source != NULL)
        add_header(attempt, "x-amz-metadata-directive:REPLACE");
    if (options->is_requester_paying)
        add_header(attempt, "x-amz-request-payer:requester");
    if (*keys->token != '\0')
        add_header(attempt, "x-amz-security-token:%s", keys->token);
    if (request->mtime != NULL && (options->sse || options->kms_key))
        add_header(attempt, "x-amz-server-side-encryption:%s",
                   options->sse != NULL ? options->sse : "aws:kms");
    if (request->mtime != NULL && options->kms_key != NULL)
        add_header(attempt, "x-amz-server-side-encryption-aws-kms-key-id:%s",
                   options->kms_key);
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

/* How long the store may be silent. A POST or a copy gets longer, since joining
 * the parts of an upload can take minutes. */
static long silence_sec(const struct attempt *attempt)
{
    long patience_sec = attempt->connection->options.patience_sec;

    if (strcmp(attempt->request->method, "POST") == 0 ||
        attempt->request->source != NULL)
        return 10 * SILENCE_SEC;
    return patience_sec != 0 ? (patience_sec + 1) / 2 : SILENCE_SEC;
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
    curl->easy_setopt(easy, CURLOPT_LOW_SPEED_TIME, silence_sec(attempt));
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
             code == CURLE_ABORTED_BY_CALLBACK  ? "interrupted"
             : code == CURLE_OPERATION_TIMEDOUT ? "does not answer"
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

/* True if the reply says that the keys have expired. A reply to HEAD has no
 * body and so no error code: there status 400 counts. */
static bool has_expired(const struct attempt *attempt)
{
    return strcmp(attempt->code, "ExpiredToken") == 0 ||
           strcmp(attempt->code, "TokenRefreshRequired") == 0 ||
           strcmp(attempt->code, "InvalidToken") == 0 ||
           (strcmp(attempt->request->method, "HEAD") == 0 &&
            attempt->connection->reply.status == 400 && *attempt->keys.id);
}

static const char *advice(const struct attempt *attempt)
{
    const struct s3_request *request = attempt->request;
    const char *code = attempt->code;

    if (has_expired(attempt))
        return *code != '\0' ? "; the keys have expired: renew them"
                             : "; the keys may have expired";
    if (strcmp(code, "InvalidObjectState") == 0)
        return "; it is in cold storage: restore it first, as with "
               "`aws s3api restore-object`";
    if (strcmp(code, "RequestTimeTooSkewed") == 0)
        return "; set this host's clock";
    if (strstr(code, "PathStyle") || strstr(code, "SecondLevelDomain"))
        return "; set s3's addressing_style = virtual in the profile";
    if (strcmp(code, "AccessDenied") == 0 && *request->key == '\0')
        return "; a listing needs the right s3:ListBucket, and in some buckets "
               "--requester-pays";
    return "";
}

static int code_of(const struct attempt *attempt)
{
    long status = attempt->connection->reply.status;
    const char *code = attempt->code;

    if (status == 404 && (*code == '\0' || strcmp(code, "NoSuchKey") == 0))
        return -ENOENT;
    if (status == 412 || status == 416)
        return -ESTALE;
    if (strcmp(code, "InvalidObjectState") == 0)
        return -ENOMEDIUM;
    if (status == 401 || status == 403 || has_expired(attempt))
        return -EACCES;
    return (status >= 500 && status != 501) || status == 429 || status == 200 ||
                   strcmp(code, "RequestTimeout") == 0 ||
                   strcmp(code, "ConditionalRequestConflict") == 0
               ? -EAGAIN
               : -EIO;
}

/* Turn a reply into an error code and text; one of status 200 may hold an error
 * too. The server's message may quote the request with its credentials, so only
 * its code is shown. */
static int reply_error(struct attempt *attempt)
{
    struct s3_connection *connection = attempt->connection;
    const struct s3_reply *reply = &connection->reply;
    struct s3_xml xml = s3_reply_xml(connection), inside;
    bool is_elsewhere = *reply->region != '\0' &&
                        strcmp(reply->region, connection->config->region) != 0;

    if (s3_xml_next(&xml, "Error", &inside))
        s3_xml_text(inside, "Code", attempt->code, sizeof(attempt->code));
    if (reply->status / 100 == 2 && *attempt->code == '\0')
        return 0;
    snprintf(connection->error, S3_TEXT_MAX, "%.100s answers %ld%s%s%s%s",
             connection->origin, reply->status, *attempt->code ? " " : "",
             attempt->code,
             is_elsewhere ? "; set AWS_REGION=" : advice(attempt),
             is_elsewhere ? reply->region : "");
    return code_of(attempt);
}

static int send_once(struct attempt *attempt)
{
    struct s3_connection *connection = attempt->connection;
    uint64_t start_ns = clock_now(clock_real());
    CURLcode code;

    connection->reply = (struct s3_reply){.status = 0};
    if (connection->body != NULL)
        connection->body[0] = '\0';
    attempt->error[0] = attempt->code[0] = '\0';
    if (s3_config_keys(connection->config, &attempt->keys, connection->error))
        return -EACCES;
    add_headers(attempt);
    code = attempt->is_short_of_memory ? CURLE_OUT_OF_MEMORY : perform(attempt);
    /* The handle points into the attempt. */
    attempt->curl->easy_reset(connection->easy);
    attempt->curl->slist_free_all(attempt->list);
    attempt->list = NULL;
    attempt->nheaders = 0;
    if (code == CURLE_OPERATION_TIMEDOUT)
        attempt->silent_ns += clock_now(clock_real()) - start_ns;
    return code != CURLE_OK ? transfer_error(attempt, code)
                            : reply_error(attempt);
}

static bool has_quoted_write(const struct attempt *attempt)
{
    return attempt->has_condition && attempt->request->body != NULL &&
           *attempt->request->etag == '"';
}

/* Adapt a refused request (keys, ETag, MD5, condition), each change once. MD5
 * takes time, so only buckets that ask for it get it.
 * @return true: send it again. */
static bool adapt(struct attempt *attempt, int rc)
{
    struct s3_config *config = attempt->connection->config;
    long status = attempt->connection->reply.status;
    const struct s3_request *request = attempt->request;

    if (rc == -EACCES && status != 0 && !attempt->has_new_keys)
        return attempt->has_new_keys =
                   s3_config_replace(config, &attempt->keys);
    if (status == 412 && has_quoted_write(attempt) && !attempt->has_bare_etag)
        return attempt->has_bare_etag = true;
    if (rc != -EIO || request->body == NULL)
        return false;
    if (status == 400 && !attempt->has_md5 && !strcmp(request->method, "PUT"))
        return attempt->has_md5 = true;
    if (status != 501 || !attempt->has_condition)
        return false;
    attempt->has_condition = false;
    return true;
}

static int try_once(struct attempt *attempt)
{
    struct s3_config *config = attempt->connection->config;
    const struct s3_request *request = attempt->request;
    bool is_write = request->body != NULL;
    int rc;

    attempt->has_md5 = config->needs_md5 && !strcmp(request->method, "PUT");
    attempt->has_condition =
        request->etag != NULL &&
        (is_write ? !config->lacks_conditions : *request->etag != '\0');
    attempt->has_bare_etag =
        config->needs_bare_etags && has_quoted_write(attempt);
    do
        rc = send_once(attempt);
    while (adapt(attempt, rc));
    if (rc == 0 && attempt->has_bare_etag)
        config->needs_bare_etags = true;
    if (rc == 0 && attempt->has_md5)
        config->needs_md5 = true;
    if (rc == 0 && is_write && request->etag != NULL && !attempt->has_condition)
        config->lacks_conditions = true;
    return rc;
}

static bool may_repeat(const struct attempt *attempt, unsigned done)
{
    const struct s3_connection *connection = attempt->connection;
    uint64_t patience_ns = connection->options.patience_sec * NS_PER_SEC;

    if (attempt->request->is_cleanup)
        return false;
    if (connection->config->attempts != 0)
        return done < connection->config->attempts;
    return done < ATTEMPTS &&
           (patience_ns == 0 || attempt->silent_ns < patience_ns);
}

/* Sleep between half and all of `ms`, so that threads do not retry together. */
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
    unsigned done = 0;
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
         (rc = try_once(&attempt)) == -EAGAIN && may_repeat(&attempt, ++done);
         ms = 2 * ms < PAUSE_MAX_MS ? 2 * ms : PAUSE_MAX_MS)
        pause_ms(&attempt, ms);
    connection->was_repeated = done > 0;
    return rc == -EAGAIN ? -EIO : rc;
}
