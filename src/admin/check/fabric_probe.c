/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The tests of `capstan check --fabric`, from a client's side.
 *
 * Each test has a process and an endpoint of its own, so that a provider that
 * hangs or aborts fails that test alone. A test returns 0 or a negative code, and
 * puts what it has seen into the client's text.
 */
#include "admin/check/fabric.h"

#include <errno.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/array.h"
#include "base/err.h"
#include "base/mem.h"
#include "admin/check/fabric_link.h"
#include "admin/deploy/agents.h"
#include "console/tool.h"

#define MEASURE_NS NS_PER_SEC
#define LATE_NS NS_PER_SEC /* for a write or a failure that may never come */
#define PINGS_MAX 1000
#define SMALL_BYTES (64u << 10)

struct client {
    const struct fabric_end *end;
    struct fabric_link link;
    uint64_t server;
    uint64_t number;
    char *memory; /* FABRIC_BYTES, registered */
    struct net_mr *mr;
    struct net_remote remote;
    char text[NET_WHY_MAX + 64];
};

/* Set the test's result text, unless it is set already. @return rc. */
[[gnu::format(printf, 3, 4)]] static int say(struct client *client, int rc,
                                             const char *format, ...)
{
    va_list args;

    va_start(args, format);
    if (client->text[0] == '\0')
        vsnprintf(client->text, sizeof(client->text), format, args);
    va_end(args);
    return rc;
}

static int client_open(struct client *client, const struct fabric_end *end)
{
    const struct net_config config = {
        .provider = end->provider, .toward = &end->node, .toward_count = 1};
    int rc;

    *client = (struct client){.end = end, .memory = mem_pages(FABRIC_BYTES)};
    rc = client->memory != NULL ? fabric_open(&client->link, config) : -ENOMEM;
    if (rc != 0)
        return say(client, rc, "%s",
                   client->link.why[0] != '\0' ? client->link.why
                                               : err_text(rc));
    memset(client->memory, 0, FABRIC_BYTES);
    rc =
        net_mr_reg(client->link.net, client->memory, FABRIC_BYTES, NET_MEM_HOST,
                   NET_REMOTE_READ | NET_REMOTE_WRITE, &client->mr);
    if (rc != 0)
        return say(client, rc, "registering 8 MiB: %s", err_text(rc));
    net_mr_remote(client->link.net, client->mr, &client->remote);
    rc = net_peer_resolve(client->link.net, end->node, end->service,
                          &client->server);
    return rc != 0 ? say(client, rc, "%s: %s", end->node, err_text(rc)) : 0;
}

/* The deadline of a call that begins now: after 6 s, by default. */
static uint64_t call_deadline(const struct client *client)
{
    return tool_now_ns() + client->end->wait_sec * NS_PER_SEC / 8;
}

static int send_request(struct client *client, enum fabric_verb verb,
                        uint32_t length, uint8_t byte, uint64_t until_ns)
{
    struct fabric_link *link = &client->link;
    struct fabric_message request = {.number = ++client->number,
                                     .remote = client->remote,
                                     .verb = verb,
                                     .length = length,
                                     .byte = byte};
    size_t len = sizeof(request.name);
    int rc = net_name(link->net, request.name, &len);

    request.name_len = (uint8_t)len;
    if (rc != 0)
        return rc;
    return fabric_wait(link,
                       fabric_start(link, client->server, &request, NULL, NULL),
                       until_ns);
}

/* Send a request and wait for its reply. */
static int call(struct client *client, enum fabric_verb verb, uint32_t length,
                uint8_t byte)
{
    uint64_t until_ns = call_deadline(client);
    struct fabric_message reply = {.number = 0};
    int rc = send_request(client, verb, length, byte, until_ns);

    while (rc == 0 && reply.number != client->number)
        rc = fabric_receive(&client->link, until_ns, &reply);
    if (rc != 0)
        return say(client, rc, "no answer from %s: %s", client->end->node,
                   err_text(rc));
    if (reply.rc == -EBADMSG)
        return say(client, reply.rc, "the server has read wrong bytes");
    return reply.rc != 0 ? say(client, reply.rc, "RMA: %s", err_text(reply.rc))
                         : 0;
}

/* Have the server fill our memory by RMA; verify it as soon as it replies. */
static int get(struct client *client, uint32_t length, uint8_t byte)
{
    int rc = call(client, FABRIC_WRITE, length, byte);

    if (rc == 0 && !fabric_is_filled(client->memory, length, byte))
        return say(client, -EBADMSG,
                   "a reply has come without the bytes that "
                   "were written before it");
    return rc;
}

static void keep_polling(struct client *client, uint64_t for_ns)
{
    uint64_t until_ns = tool_now_ns() + for_ns;

    while (tool_now_ns() < until_ns)
        net_wait(client->link.net, until_ns);
}

static int test_connection(struct client *client)
{
    uint64_t times[PINGS_MAX], start_ns = tool_now_ns(), first_ns;
    int rc = call(client, FABRIC_PING, 0, 0);
    unsigned n = 0;

    first_ns = tool_now_ns() - start_ns;
    while (rc == 0 && n < PINGS_MAX &&
           (n == 0 || tool_now_ns() < start_ns + first_ns + MEASURE_NS)) {
        times[n] = tool_now_ns();
        rc = call(client, FABRIC_PING, 0, 0);
        times[n] = tool_now_ns() - times[n];
        n++;
    }
    if (rc != 0)
        return rc;
    qsort(times, n, sizeof(times[0]), array_by_number);
    return say(client, 0,
               "made in %.1f ms; a round trip takes %.1f us, median of %u",
               (double)first_ns / 1e6, (double)times[n / 2] / 1e3, n);
}

/* Measure the bandwidth. Transfers grow only while they are quick, so that a
 * slow link causes no timeout. */
static int measure(struct client *client, enum fabric_verb verb, uint8_t byte,
                   double *mib_s_out)
{
    uint64_t start_ns = tool_now_ns(), bytes = 0;
    uint32_t length = SMALL_BYTES;
    int rc;

    do {
        rc = call(client, verb, length, byte);
        bytes += length;
        if (length < FABRIC_BYTES && tool_now_ns() < start_ns + MEASURE_NS / 4)
            length *= 2;
    } while (rc == 0 && tool_now_ns() < start_ns + MEASURE_NS);
    *mib_s_out =
        (double)bytes / (1 << 20) * 1e9 / (double)(tool_now_ns() - start_ns);
    return rc;
}

static int test_rma(struct client *client)
{
    double written = 0, read = 0;
    int rc = 0;

    for (uint8_t i = 0; rc == 0 && i < 8; i++) {
        uint32_t length = 1 + (i % 4u) * (i % 4u) * 2 * SMALL_BYTES;

        rc = get(client, length, 1 + i);
        memset(client->memory, 101 + i, length);
        if (rc == 0)
            rc = call(client, FABRIC_READ, length, 101 + i);
    }
    if (rc == 0)
        rc = measure(client, FABRIC_WRITE, 8, &written);
    if (rc == 0)
        rc = measure(client, FABRIC_READ, 0, &read);
    return rc != 0
               ? rc
               : say(client, 0, "%.0f MiB/s to the client, %.0f MiB/s from it",
                     written, read);
}

static int test_closed_key(struct client *client)
{
    int rc = get(client, SMALL_BYTES, 1);

    if (rc != 0)
        return rc;
    net_mr_dereg(client->link.net, client->mr);
    rc = send_request(client, FABRIC_WRITE, SMALL_BYTES, 2,
                      call_deadline(client));
    if (rc != 0)
        return say(client, rc, "the request was not sent: %s", err_text(rc));
    keep_polling(client, LATE_NS);
    if (!fabric_is_filled(client->memory, SMALL_BYTES, 1))
        return say(client, -EFAULT, "the server could still write with it");
    return say(client, 0, "a write with it changes nothing");
}

typedef int test_fn(struct client *client);

/* Run a test in a child, which opens an endpoint. @return 0 or -1. */
static int run_apart(const struct fabric_end *end, test_fn *test, char *text,
                     size_t room)
{
    int ends[2], status = 0;
    pid_t child = pipe(ends) == 0 ? fork() : -1;
    ssize_t len;

    if (child < 0) {
        snprintf(text, room, "no process: %s", strerror(errno));
        return -1;
    }
    if (child == 0) {
        struct client client;
        int rc;

        alarm((unsigned)end->wait_sec / 3);
        rc = client_open(&client, end);
        if (rc == 0)
            rc = test(&client);
        if (rc == 0)
            net_close(client.link.net);
        _exit(write(ends[1], client.text, strlen(client.text)) < 0 || rc != 0);
    }
    close(ends[1]);
    len = read(ends[0], text, room - 1);
    text[len > 0 ? len : 0] = '\0';
    close(ends[0]);
    waitpid(child, &status, 0);
    if (WIFSIGNALED(status))
        snprintf(text, room, "%s",
                 WTERMSIG(status) == SIGALRM ? "a call hangs"
                                             : strsignal(WTERMSIG(status)));
    return status == 0 ? 0 : -1;
}

static int get_once(struct client *client)
{
    return get(client, SMALL_BYTES, 3);
}

/* Test RMA across fork(). The parent writes to its registered pages while a
 * child shares them: if the kernel copies them then, the card keeps the
 * child's. */
static int test_fork(struct client *client)
{
    char text[NET_WHY_MAX];
    int rc = get(client, SMALL_BYTES, 1);
    pid_t sharer;

    if (rc == 0 && run_apart(client->end, get_once, text, sizeof(text)) != 0)
        return say(client, -ECHILD, "in the child: %s", text);
    sharer = rc == 0 ? fork() : -1;
    if (sharer == 0) {
        sleep((unsigned)client->end->wait_sec / 3);
        _exit(0);
    }
    if (sharer < 0)
        return say(client, rc != 0 ? rc : -errno, "no process");
    memset(client->memory, 0, SMALL_BYTES);
    rc = get(client, SMALL_BYTES, 2);
    kill(sharer, SIGKILL);
    waitpid(sharer, NULL, 0);
    return say(client, rc, "child and parent get their bytes");
}

static int die_in_transfer(struct client *client)
{
    int rc = call(client, FABRIC_PING, 0, 0);

    if (rc == 0)
        rc = send_request(client, FABRIC_WRITE, FABRIC_BYTES, 1,
                          call_deadline(client));
    if (rc == 0)
        _exit(0);
    return say(client, rc, "%s", err_text(rc));
}

static int test_dead_client(struct client *client)
{
    char text[NET_WHY_MAX];
    int rc = call(client, FABRIC_PING, 0, 0);

    if (rc == 0 &&
        run_apart(client->end, die_in_transfer, text, sizeof(text)) != 0)
        return say(client, -ECHILD, "before its death: %s", text);
    if (rc == 0)
        rc = get(client, SMALL_BYTES, 2);
    return say(client, rc, "the server goes on with others");
}

/* Test that no call blocks after the server's death, and that the endpoint
 * closes. The provider need not fail calls: timeouts end them. */
static int test_dead_server(struct client *client)
{
    int rc = call(client, FABRIC_DIE, 0, 0);
    uint64_t until_ns = tool_now_ns() + 2 * LATE_NS;

    if (rc != 0)
        return rc;
    while (rc == 0 && tool_now_ns() < until_ns) {
        keep_polling(client, LATE_NS / 5);
        rc = send_request(client, FABRIC_PING, 0, 0, until_ns);
    }
    return say(client, 0, "%s",
               rc != 0 && rc != -ETIMEDOUT
                   ? "sends fail, and no call blocks"
                   : "only timeouts tell; no call blocks");
}

int fabric_probe(const struct fabric_end *end)
{
    static const struct {
        const char *name;
        test_fn *run;
    } tests[] = {{"connection", test_connection},
                 {"RMA", test_rma},
                 {"fork", test_fork},
                 {"closed key", test_closed_key},
                 {"dead client", test_dead_client},
                 {"dead server", test_dead_server}};
    char text[NET_WHY_MAX + 64];
    struct utsname system;

    if (uname(&system) == 0)
        printf(FABRIC_RESULT "system\tok\tLinux %s %s\n", system.release,
               system.machine);
    for (size_t i = 0; i < sizeof(tests) / sizeof(tests[0]); i++) {
        int rc;

        fflush(stdout);
        rc = run_apart(end, tests[i].run, text, sizeof(text));
        printf(FABRIC_RESULT "%s\t%s\t%s\n", tests[i].name,
               rc == 0 ? "ok" : "failed", text);
        if (rc != 0 && i == 0)
            break; /* the others would say the same */
    }
    puts(AGENTS_VERDICT "has probed");
    return TOOL_OK;
}
