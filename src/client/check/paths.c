/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: each path gets an empty ECHO, and then some large ones. If
 * either kernel has sent a packet again, more follow, to tell loss from chance.
 *
 * A session would avoid a bad card. So servers with several are called by further
 * sessions, the *testers*, whose maps give each server one address.
 *
 * Possible failure modes are: a tester cannot be opened, or this host has no
 * working card in a network (those paths are left out).
 */
#include "client/session/call.h"

#pragma GCC visibility push(default)
#include "capstan/paths.h"
#pragma GCC visibility pop
#include "base/mem.h"

#include <stdlib.h>
#include <string.h>

#define FEW_ECHOES 8u
#define MANY_ECHOES 64u
#define LOSSY_PACKETS 6u /* at least */
#define LOSSY_FACTOR 8u  /* times those of the median path */
#define TESTERS_MAX (2 * NIC_LIST_MAX)

struct tester {
    const struct nic *nic; /* ours, in its network; NULL: as the routes lead */
    const struct cluster_server *last; /* of its latest path */
    struct capstan_session *session;   /* or NULL */
};

struct path {
    const struct cluster_server *server;
    char card[NIC_TEXT_MAX]; /* "": the server has one */
    struct tester *tester;
    struct cli_call call;
    bool is_running;
    unsigned nanswers;
    uint64_t first_resent, resent; /* packets at the first answer, and since */
};

struct test {
    struct capstan_session *session;
    const struct cluster *map;
    struct nics nics;
    struct tester own, testers[TESTERS_MAX];
    struct path *paths;
    size_t count;
    uint64_t timeout_ns, end_ns;
};

/*
 * Paths and their testers.
 */

/* Return the tester for a further card of a server, or NULL if it gets none. */
static struct tester *tester_for(struct test *test,
                                 const struct cluster_server *server,
                                 uint32_t address, bool is_first)
{
    const struct nic *nic = NULL;

    for (unsigned i = test->nics.count; i-- > 0;)
        if (nic_reaches(&test->nics.list[i], address))
            nic = &test->nics.list[i];
    if (nic != NULL ? !nic->is_up || !nic_is_wanted(nic) : !is_first)
        return NULL;
    for (struct tester *at = test->testers; at < test->testers + TESTERS_MAX;
         at++)
        if (at->last == NULL || (at->nic == nic && at->last != server)) {
            *at = (struct tester){.nic = nic, .last = server};
            return at;
        }
    return NULL;
}

static struct path *add_path(struct test *test, struct tester *tester,
                             const struct cluster_target *copy, unsigned place)
{
    struct path *path = &test->paths[test->count++];

    *path = (struct path){.server = copy->server,
                          .tester = tester,
                          .call = {.target = copy->id,
                                   .place = (uint8_t)place,
                                   .opcode = PROTO_OP_echo}};
    return path;
}

static void add_server(struct test *test, const struct cluster_server *server)
{
    const struct cluster_target *copy = cluster_entry(server, 0);
    unsigned place, count;
    uint32_t cards[NIC_LIST_MAX];

    if (copy == NULL || strncmp(server->node, "127.", 4) == 0)
        return;
    place =
        cluster_target(test->map, copy->id)->next != NULL ? copy->copy + 1 : 0;
    if (server->cards == NULL ||
        (server->rdma != NULL && !net_caps(test->session->net)->is_rdma)) {
        if (rpc_has_joined(test->session->rpc, copy->id, place))
            add_path(test, &test->own, copy, place);
        return;
    }
    count = nic_list_parse(server->cards, cards);
    for (unsigned i = 0; i < count; i++) {
        struct tester *tester = tester_for(test, server, cards[i], i == 0);

        if (tester != NULL)
            nic_text(cards[i], add_path(test, tester, copy, place)->card);
    }
}

/* Give a server of a tester's map this address alone, which it borrows. */
static void pin(struct cluster_server *server, char *card)
{
    free(server->cards);
    server->cards = NULL;
    *(server->rdma != NULL ? &server->rdma : &server->node) = card;
}

/* Servers without a path get another's address, so that all lie in one network. */
static void pin_all(const struct test *test, const struct tester *tester,
                    struct cluster *map)
{
    struct path *path = test->paths;

    for (unsigned i = 0; i < map->servers_count; i++) {
        while (path->tester != tester ||
               (path->server < &test->map->servers[i] &&
                path->server != tester->last))
            path++;
        pin(&map->servers[i], path->card);
    }
}

static void open_tester(const struct test *test, struct tester *tester)
{
    const struct capstan_session *like = test->session;
    bool has_secret = test->map->auth.kind != AUTH_NONE && like->passes == NULL;
    struct cli_config config = {.net_driver = &net_real,
                                .clock = like->clock,
                                .owns_cluster = true,
                                .secret = has_secret ? &like->secret : NULL};
    char text[CLUSTER_TEXT_MAX];

    if (cluster_parse(test->map->text, strlen(test->map->text), "",
                      &config.cluster, text) != 0)
        return;
    config.cluster->version = test->map->version;
    pin_all(test, tester, config.cluster);
    if (cli_session_create(&config, &tester->session, text) != 0)
        cluster_destroy(&config.cluster);
    else if (net_caps(tester->session->net)->is_rdma !=
             net_caps(like->net)->is_rdma)
        capstan_session_close(&tester->session);
}

/*
 * Echoes.
 */

static void send_echo(const struct test *test, struct path *path)
{
    struct capstan_session *session = path->tester->session;

    path->is_running = true;
    if (path->nanswers > 0)
        path->call.req.echo.padding = rpc_padding();
    cli_call_start(session, &path->call,
                   clock_now(session->clock) + test->timeout_ns);
}

static void take_echo(const struct test *test, struct path *path)
{
    const struct capstan_session *session = path->tester->session;
    const struct cli_call *call = &path->call;
    uint64_t resent =
        call->rep.echo.resent +
        rpc_packets_resent(session->rpc, call->target, call->place);

    path->is_running = false;
    if (call->rc != 0)
        return;
    if (path->nanswers++ == 0)
        path->first_resent = resent;
    if (resent >
        path->first_resent + path->resent) /* a new connection counts anew */
        path->resent = resent - path->first_resent;
    if (path->nanswers <= (path->resent > 0 ? MANY_ECHOES : FEW_ECHOES) &&
        clock_now(session->clock) < test->end_ns)
        send_echo(test, path);
}

/* @return true while any path is being tested. */
static bool turn(struct test *test)
{
    struct capstan_session *waiting = NULL;

    for (unsigned i = 0; i < TESTERS_MAX; i++)
        if (test->testers[i].session != NULL)
            cli_progress(test->testers[i].session);
    cli_progress(test->session);
    for (struct path *path = test->paths; path < test->paths + test->count;
         path++) {
        if (path->is_running && path->call.is_done)
            take_echo(test, path);
        if (path->is_running)
            waiting = path->tester->session;
    }
    if (waiting != NULL)
        cli_turn(waiting, clock_now(waiting->clock) + NS_PER_MS);
    return waiting != NULL;
}

/*
 * Verdicts.
 */

static bool is_unanswered(const struct path *path)
{
    return path->call.rc != 0 && path->call.rpc.epoch == 0 &&
           path->call.rpc.nbusy == 0;
}

static bool has_sound_sibling(const struct test *test, const struct path *path)
{
    for (size_t i = 0; i < test->count; i++)
        if (test->paths[i].server == path->server &&
            test->paths[i].nanswers > FEW_ECHOES)
            return true;
    return false;
}

static bool is_lossy(const struct test *test, const struct path *path)
{
    size_t nbetter = 0;

    if (path->resent < LOSSY_PACKETS)
        return false;
    for (size_t i = 0; i < test->count; i++)
        nbetter += test->paths[i].resent <= path->resent / LOSSY_FACTOR;
    return 2 * nbetter >= test->count;
}

static void judge(const struct test *test, const struct path *path,
                  capstan_path_fn *report, void *ctx)
{
    const struct cluster_server *server = path->server;
    const char *address = server->node;

    if (path->card[0] != '\0')
        address = path->card;
    else if (server->rdma != NULL && net_caps(test->session->net)->is_rdma)
        address = server->rdma;
    if (path->nanswers == 0 && is_unanswered(path) &&
        has_sound_sibling(test, path))
        report(ctx, server->name, address, CAPSTAN_PATH_SILENT);
    else if (path->nanswers == 1 && is_unanswered(path))
        report(ctx, server->name, address, CAPSTAN_PATH_NARROW);
    else if (is_lossy(test, path))
        report(ctx, server->name, address, CAPSTAN_PATH_LOSSY);
}

static void run(struct test *test)
{
    nic_find_all(&test->nics);
    for (unsigned i = 0; i < test->map->servers_count; i++)
        add_server(test, &test->map->servers[i]);
    for (unsigned i = 0; i < TESTERS_MAX && test->testers[i].last != NULL; i++)
        open_tester(test, &test->testers[i]);
    test->end_ns = clock_now(test->session->clock) + test->timeout_ns;
    for (struct path *path = test->paths; path < test->paths + test->count;
         path++)
        if (path->tester->session != NULL &&
            rpc_reach_copies(path->tester->session->rpc, path->call.target) ==
                0)
            send_echo(test, path);
    while (turn(test))
        ;
    for (unsigned i = 0; i < TESTERS_MAX; i++)
        capstan_session_close(&test->testers[i].session);
}

int capstan_paths_test(struct capstan_session *session, uint32_t timeout_ms,
                       capstan_path_fn *report, void *ctx)
{
    struct test test = {.session = session,
                        .map = session->cluster,
                        .own.session = session,
                        .timeout_ns = timeout_ms * NS_PER_MS};
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    test.paths = mem_calloc((size_t)test.map->servers_count * NIC_LIST_MAX,
                            sizeof(*test.paths));
    if (test.paths == NULL)
        return cli_fail(session, -ENOMEM, "paths");
    run(&test);
    for (size_t i = 0; i < test.count; i++)
        judge(&test, &test.paths[i], report, ctx);
    free(test.paths);
    return 0;
}
