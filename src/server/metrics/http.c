/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Metrics over HTTP: libmicrohttpd's thread asks all targets for their
 * counters, waits LOOK_SEC at most, and prints what has come.
 */
#include "server/metrics/http.h"

#include "base/log.h"
#include "base/mem.h"
#include "server/metrics/text.h"

#include <errno.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <microhttpd.h>

#define LOOK_SEC 2
#define READERS_MAX 16
#define READER_IDLE_SEC 10u

struct metrics {
    struct MHD_Daemon *daemon;
    const struct metrics_source *sources;
    unsigned count;
    struct metrics_look looks[]; /* the daemon's thread */
};

static void look(struct metrics *metrics)
{
    struct timespec until;
    unsigned i;

    clock_gettime(CLOCK_MONOTONIC, &until);
    until.tv_sec += LOOK_SEC;
    for (i = 0; i < metrics->count; i++)
        srv_target_inquire(metrics->sources[i].target);
    for (i = 0; i < metrics->count; i++)
        metrics->looks[i].is_up = srv_target_inquired(
            metrics->sources[i].target, &until, &metrics->looks[i]);
}

/* Collect the counters, and build the response. @return NULL without memory. */
static struct MHD_Response *print(struct metrics *metrics, bool is_openmetrics)
{
    struct MHD_Response *response = NULL;
    char *text = NULL;
    size_t len;
    FILE *out = open_memstream(&text, &len);

    if (out == NULL)
        return NULL;
    look(metrics);
    metrics_print(out, metrics->looks, metrics->count, is_openmetrics);
    if (fclose(out) == 0)
        response =
            MHD_create_response_from_buffer(len, text, MHD_RESPMEM_MUST_FREE);
    if (response == NULL)
        free(text);
    else
        MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE,
                                is_openmetrics ? METRICS_OPENMETRICS
                                               : METRICS_PLAIN);
    return response;
}

static enum MHD_Result refuse(struct MHD_Connection *connection,
                              unsigned status, const char *text)
{
    struct MHD_Response *response = MHD_create_response_from_buffer(
        strlen(text), (void *)(uintptr_t)text, MHD_RESPMEM_PERSISTENT);
    enum MHD_Result result = MHD_queue_response(connection, status, response);

    MHD_destroy_response(response);
    return result;
}

static enum MHD_Result answer(void *ctx, struct MHD_Connection *connection,
                              const char *url, const char *method,
                              const char *version, const char *upload,
                              size_t *upload_size, void **request_ctx)
{
    struct metrics *metrics = ctx;
    struct MHD_Response *response;
    enum MHD_Result result;
    const char *accept;

    if (strcmp(method, MHD_HTTP_METHOD_GET) != 0 &&
        strcmp(method, MHD_HTTP_METHOD_HEAD) != 0)
        return refuse(connection, MHD_HTTP_METHOD_NOT_ALLOWED, "read only\n");
    if (strcmp(url, "/metrics") != 0)
        return refuse(connection, MHD_HTTP_NOT_FOUND, "see /metrics\n");
    accept = MHD_lookup_connection_value(connection, MHD_HEADER_KIND,
                                         MHD_HTTP_HEADER_ACCEPT);
    response = print(metrics, accept != NULL &&
                                  strstr(accept, "openmetrics-text") != NULL);
    if (response == NULL)
        return MHD_NO;
    result = MHD_queue_response(connection, MHD_HTTP_OK, response);
    MHD_destroy_response(response);
    return result;
}

/* Listen on an address. @return the socket, or -1 with errno set. */
static int listen_at(const struct addrinfo *at)
{
    int on = 1, saved;
    int fd = socket(at->ai_family, at->ai_socktype | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on));
    if (bind(fd, at->ai_addr, at->ai_addrlen) == 0 &&
        listen(fd, READERS_MAX) == 0)
        return fd;
    saved = errno;
    close(fd);
    errno = saved;
    return -1;
}

static int open_socket(const struct cluster_server *server)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                                   .ai_flags = AI_PASSIVE};
    struct addrinfo *list;
    int rc, fd;

    rc = getaddrinfo(server->metrics_node, server->metrics_port, &hints, &list);
    if (rc != 0) {
        log_error("no metrics at %s port %s: %s", server->metrics_node,
                  server->metrics_port, gai_strerror(rc));
        return -1;
    }
    fd = listen_at(list);
    if (fd < 0)
        log_error("no metrics at %s port %s: %m", server->metrics_node,
                  server->metrics_port);
    freeaddrinfo(list);
    return fd;
}

struct metrics *metrics_start(const struct cluster_server *server,
                              const struct metrics_source *sources,
                              unsigned count)
{
    struct metrics *metrics;
    int fd;

    if (server->metrics_port == NULL)
        return NULL;
    fd = open_socket(server);
    if (fd < 0)
        return NULL;
    metrics = mem_calloc(1, sizeof(*metrics) + count * sizeof(*metrics->looks));
    if (metrics == NULL)
        goto err_socket;
    metrics->sources = sources;
    metrics->count = count;
    for (unsigned i = 0; i < count; i++)
        metrics->looks[i].target = sources[i].id;
    metrics->daemon = MHD_start_daemon(
        MHD_USE_AUTO_INTERNAL_THREAD, 0, NULL, NULL, answer, metrics,
        MHD_OPTION_LISTEN_SOCKET, fd, MHD_OPTION_CONNECTION_LIMIT, READERS_MAX,
        MHD_OPTION_CONNECTION_TIMEOUT, READER_IDLE_SEC, MHD_OPTION_END);
    if (metrics->daemon == NULL)
        goto err_metrics;
    log_info("metrics at %s port %s", server->metrics_node,
             server->metrics_port);
    return metrics;

err_metrics:
    free(metrics);
err_socket:
    close(fd);
    log_error("no metrics: cannot start libmicrohttpd");
    return NULL;
}

void metrics_stop(struct metrics **metrics_p)
{
    if (*metrics_p == NULL)
        return;
    MHD_stop_daemon((*metrics_p)->daemon);
    free(*metrics_p);
    *metrics_p = NULL;
}
