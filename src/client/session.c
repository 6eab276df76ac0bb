/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Sessions.
 *
 * The happy path: the cluster file is read, an endpoint of its provider opened,
 * and calls go out over it when first needed (session/turn.c).
 *
 * Possible failure modes are: no or a malformed cluster file, a provider that
 * is not here (capstan_open_error() says which).
 */
#include "client/cli.h"
#include "client/seek.h"

#include "base/env.h"
#include "base/fd.h"
#include "base/log.h"
#include "base/job_id.h"
#include "base/mem.h"
#include "base/node_cache.h"
#include "base/rng.h"
#include "client/background/transfers.h"
#include "client/io/silent.h"
#include "client/files/file.h"
#include "client/files/lock.h"
#include "client/files/orphans.h"
#include "client/grants/cache.h"
#include "client/io/gather.h"
#include "client/io/io.h"
#include "client/io/local_read.h"
#include "client/io/pack.h"
#include "client/io/blocks.h"
#include "client/paths/dirs.h"
#include "client/session/journal.h"
#include "client/session/passes.h"
#include "client/tier/tier.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define NODES_MAX 8 /* that the choice of our address looks at */

static thread_local char open_error[CLUSTER_TEXT_MAX + CAPSTAN_ERROR_TEXT_MAX];

/* The first few nodes of the cluster, each once if they are neighbours. */
static unsigned list_nodes(const struct cluster *cluster,
                           const char *nodes[NODES_MAX])
{
    unsigned count = 0;

    for (unsigned i = 0; i < cluster->servers_count && count < NODES_MAX; i++) {
        const char *node = cluster->servers[i].node;

        if (count == 0 || strcmp(nodes[count - 1], node) != 0)
            nodes[count++] = node;
    }
    return count;
}

/* The other half is the program's. */
static unsigned descriptors_for(const struct cli_config *config)
{
    return config->fabric == NULL ? fd_limit() / 2 : 0;
}

static int open_net(struct capstan_session *session,
                    const struct cli_config *config)
{
    const char *nodes[NODES_MAX];
    struct net_config net = {
        .provider = config->cluster->provider,
        .toward = nodes,
        .toward_count = list_nodes(config->cluster, nodes),
        .message_max = PROTO_MESSAGE_MAX,
        .receives = CLI_RECEIVES,
        .recv = rpc_receive,
        .recv_ctx = &session->rpc,
        .descriptors = descriptors_for(config),
        .clock = config->clock,
        .fabric = config->fabric,
        .no_shortcut = env_is_set(ENV_NO_SHORTCUT),
        .rdma = {config->cluster->rdma_provider,
                 config->cluster->servers[0].rdma},
        .cards = {NULL, cluster_cards, config->cluster, nic_turn()},
        .why = session->why_no_rdma,
    };
    int rc;

    if (net.rdma.provider != NULL && !env_switch(ENV_RDMA, true)) {
        net.rdma.provider = NULL;
        net.cards.of_server = NULL;
        snprintf(net.why, NET_WHY_MAX, "CAPSTAN_RDMA is 0");
    }
    rc = net_open(config->net_driver, &net, &session->net);
    if (rc != 0)
        return rc;
    session->pins_memory = net_caps(session->net)->pins_memory;
    if (net.why[0] != '\0')
        log_info("over TCP: %s", net.why);
    return 0;
}

/* What was told of the cluster before may be pointed to as long as the session
 * lives. */
void cli_follow(void *ctx, struct cluster *next)
{
    struct capstan_session *session = ctx;

    if (session->owns_cluster)
        next->before = session->cluster;
    session->cluster = next;
    session->owns_cluster = true;
}

static int open_rpc(struct capstan_session *session,
                    const struct cli_config *config)
{
    struct rpc_config rpc = {
        .net = session->net,
        .clock = config->clock,
        .cluster = config->cluster,
        .client = config->client != 0 ? config->client : rng_id(),
        .auth = config->auth,
        .follow = cli_follow,
        .follow_ctx = session,
        .descriptors = descriptors_for(config),
        .seek = config->seek != NULL ? cli_seek : NULL,
        .seek_ctx = config->seek,
    };

    if (config->secret != NULL) {
        session->secret = *config->secret;
        rpc.secret = &session->secret;
    } else if (config->cluster->auth.kind == AUTH_MUNGE) {
        session->passes =
            passes_get(config->cluster->id,
                       config->user != 0 ? config->user : (uint32_t)geteuid());
        if (session->passes == NULL)
            return -ENOMEM;
        rpc.show = passes_show;
        rpc.keep = passes_keep;
        rpc.passes_ctx = session->passes;
    }
    return rpc_create(&rpc, &session->rpc);
}

/* A page with a byte set, which the kernel clears in whatever child has a copy
 * of it. NULL: no memory, or a kernel older than 4.14. */
static volatile uint8_t *make_mark(void)
{
    size_t size = (size_t)sysconf(_SC_PAGESIZE);
    uint8_t *mark = mmap(NULL, size, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (mark == MAP_FAILED)
        return NULL;
    /* qemu-user accepts any advice, even -1, and follows none. */
    if (madvise(mark, size, -1) == 0 ||
        madvise(mark, size, MADV_WIPEONFORK) != 0) {
        munmap(mark, size);
        return NULL;
    }
    *mark = 1;
    return mark;
}

static void free_mark(volatile uint8_t *mark)
{
    if (mark != NULL)
        munmap((void *)(uintptr_t)mark, (size_t)sysconf(_SC_PAGESIZE));
}

static const struct cli_part parts[] = {
    {cli_requests_pump, cli_requests_next_timer, cli_requests_extend},
    {cli_gathers_pump, NULL, NULL},
    {cli_transfers_pump, NULL, NULL},
    {cli_locks_pump, cli_locks_next_timer, NULL},
    {cli_keep_pump, cli_keep_next_timer, NULL},
    {cli_fetches_pump, cli_fetches_next_timer, NULL},
    {cli_grants_pump, NULL, NULL},
    {0},
};

int cli_session_create(const struct cli_config *config,
                       struct capstan_session **session_out, char *text)
{
    struct capstan_session *session = mem_calloc(1, sizeof(*session));
    const char *what = "session";
    char why[NET_WHY_MAX] = "";
    int rc = -ENOMEM;

    if (session == NULL)
        goto err_session;
    session->maker = getpid();
    session->mark = make_mark();
    session->directory = INO_ROOT;
    session->parts = parts;
    session->clock = config->clock;
    session->cluster = config->cluster;
    session->no_sums = config->no_sums;
    session->no_readahead = !env_switch(ENV_READAHEAD, true);
    session->caller.job = job_id_self();
    capstan_session_set_cred(session, NULL);
    capstan_session_set_timeout(session, config->timeout_ms);
    rc = cli_dirs_create(&session->dirs);
    if (rc != 0)
        goto err_dirs;
    what = config->cluster->provider;
    rc = open_net(session, config);
    if (rc != 0 && config->cluster->rdma_provider == NULL)
        memcpy(why, session->why_no_rdma, sizeof(why));
    if (rc != 0)
        goto err_net;
    rc = open_rpc(session, config);
    if (rc != 0)
        goto err_rpc;
    session->owns_cluster = config->owns_cluster;
    session->seek = config->seek;
    *session_out = session;
    return 0;

err_rpc:
    passes_put(&session->passes);
    net_close(session->net);
err_net:
    cli_dirs_destroy(&session->dirs);
err_dirs:
    free_mark(session->mark);
    free(session);
err_session:
    snprintf(text, CLUSTER_TEXT_MAX, "fabric %.48s: %s", what,
             why[0] != '\0' ? why : err_text(rc));
    return rc;
}

/* With munge it is there for servers; who can read it needs no munge. */
static int read_secret(const struct cluster *cluster,
                       struct auth_secret *secret,
                       const struct auth_secret **secret_out, char *text)
{
    char said[AUTH_TEXT_MAX];
    int rc;

    if (cluster->auth.kind == AUTH_NONE)
        return 0;
    rc = auth_secret_read(cluster->auth.secret, secret, said);
    if (rc == 0)
        *secret_out = secret;
    if (rc == 0 || cluster->auth.kind != AUTH_SECRET)
        return 0;
    snprintf(text, CLUSTER_TEXT_MAX, "%s%s", said,
             rc == -EACCES ? ": with 'auth: secret' the cluster is open to its "
                             "owner alone, with 'auth: munge' to all users"
                           : "");
    return rc;
}

int capstan_session_open(const struct capstan_options *options,
                         struct capstan_session **session_out)
{
    return cli_session_open_as(options, 0, session_out);
}

int cli_session_open_as(const struct capstan_options *options, uint64_t client,
                        struct capstan_session **session_out)
{
    struct cli_config config = {
        .client = client,
        .net_driver = &net_real,
        .clock = clock_real(),
        .owns_cluster = true,
        .timeout_ms = options != NULL ? options->timeout_ms : 0,
        .no_sums = !env_switch(ENV_CHECKSUMS, true),
    };
    char text[CLUSTER_TEXT_MAX] = "";
    struct auth_secret secret;
    int rc;

    env_check();
    rc = cluster_load(options != NULL ? options->cluster_file : NULL,
                      &config.cluster, text);
    if (rc == 0)
        rc = read_secret(config.cluster, &secret, &config.secret, text);
    if (rc == 0) {
        config.seek = cli_seek_create(options != NULL ? options->cluster_file : NULL,
                                      config.secret);
        rc = config.seek != NULL ? cli_session_create(&config, session_out, text)
                                 : -ENOMEM;
    }
    if (rc == 0) {
        local_read_open(*session_out, options != NULL ? options->cluster_file : NULL);
        return 0;
    }
    cli_seek_destroy(&config.seek, true);
    cluster_destroy(&config.cluster);
    snprintf(open_error, sizeof(open_error), "%s",
             text[0] != '\0' ? text : err_text(rc));
    return rc;
}

const char *capstan_open_error(void)
{
    return open_error;
}

void capstan_session_close(struct capstan_session **session_p)
{
    struct capstan_session *session = *session_p;

    if (session == NULL)
        return;
    *session_p = NULL;
    cli_transfers_abandon(session);
    blocks_abandon(session);
    cli_gathers_abandon(session);
    cli_requests_abandon(session);
    cli_locks_abandon(session, NULL);
    cli_keep_abandon(session);
    cli_files_abandon(session);
    if (cli_is_ours(session)) {
        rpc_leave(session->rpc);
        rpc_destroy(&session->rpc);
        net_close(session->net);
    }
    cli_fetches_abandon(session);
    silent_free(session);
    node_cache_close(&session->node_cache);
    io_bounces_free(session);
    if (cli_is_ours(session)) /* a child goes on with its parent's passes */
        passes_put(&session->passes);
    if (session->owns_grants)
        capstan_grants_destroy(&session->grants);
    cli_dirs_destroy(&session->dirs);
    free(session->leased);
    free(session->own_hints);
    cli_seek_destroy(&session->seek, cli_is_ours(session));
    if (session->owns_cluster)
        cluster_destroy(&session->cluster);
    free_mark(session->mark);
    free(session);
}

const char *capstan_session_error(const struct capstan_session *session)
{
    return session->error;
}

void capstan_session_set_timeout(struct capstan_session *session,
                                 uint32_t timeout_ms)
{
    if (timeout_ms == 0)
        timeout_ms = env_number(ENV_TIMEOUT_MS, CLI_TIMEOUT_MS_DEFAULT);
    session->timeout_ns = timeout_ms * NS_PER_MS;
}

void capstan_session_stats(const struct capstan_session *session,
                           struct capstan_session_stats *stats_out)
{
    rpc_call_counts(session->rpc, &stats_out->requests, &stats_out->retries);
    stats_out->retries += session->sums_repeats;
    stats_out->bytes_read = session->bytes_read;
    stats_out->bytes_written = session->bytes_written;
}

void capstan_session_forget(struct capstan_session *session)
{
    if (cli_is_ours(session))
        cli_dirs_drop(session->dirs);
}
