/* SPDX-License-Identifier: BSD-3-Clause */
#include "client/seek.h"

#include "base/mem.h"
#include "base/rng.h"
#include "registry/registry.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define FILE_NS NS_PER_SEC
/* All ranks of a job lose their servers at once, and etcd has work then. */
#define ETCD_NS (10 * NS_PER_SEC)
#define TRIES 3 /* while etcd is late */

struct cli_seek {
    char *file;
    char password[AUTH_PASSWORD_SIZE]; /* "": unknown */
    uint64_t file_ns, etcd_ns;         /* when to look next */
    struct registry *registry;         /* while it is asked */
    struct registry_op op;
    bool is_over;
    unsigned tries;
    struct cluster *found;
};

char *cli_seek_path(const char *file)
{
    char path[PATH_MAX], cwd[PATH_MAX] = "", *whole;

    cluster_path(file, path);
    if (path[0] != '/' && getcwd(cwd, sizeof(cwd)) == NULL)
        cwd[0] = '\0';
    if (asprintf(&whole, "%s%s%s", cwd, cwd[0] ? "/" : "", path) < 0)
        return NULL;
    return whole;
}

struct cli_seek *cli_seek_create(const char *file,
                                 const struct auth_secret *secret)
{
    struct cli_seek *seek = mem_calloc(1, sizeof(*seek));

    if (seek == NULL)
        return NULL;
    seek->file = cli_seek_path(file);
    if (seek->file == NULL) {
        free(seek);
        return NULL;
    }
    if (secret != NULL)
        auth_etcd_password(secret, seek->password);
    return seek;
}

void cli_seek_destroy(struct cli_seek **seek_p, bool is_ours)
{
    struct cli_seek *seek = *seek_p;

    if (seek == NULL)
        return;
    if (seek->registry != NULL && is_ours)
        registry_close(seek->registry);
    cluster_destroy(&seek->found);
    free(seek->file);
    free(seek);
    *seek_p = NULL;
}

static void answered(struct registry_op *op)
{
    struct cli_seek *seek = op->ctx;
    char ignored[CLUSTER_TEXT_MAX];

    seek->is_over = true;
    if (op->rc == 0 && op->found.value != NULL)
        cluster_parse(op->found.value, op->found.len, seek->file, &seek->found,
                      ignored);
}

static void submit(struct cli_seek *seek)
{
    seek->is_over = false;
    seek->op = (struct registry_op){.verb = REGISTRY_GET,
                                    .key = REGISTRY_MAP,
                                    .done = answered,
                                    .ctx = seek};
    registry_submit(seek->registry, &seek->op);
}

static void ask_etcd(struct cli_seek *seek, const struct cluster *ours)
{
    bool is_open = ours->auth.kind == AUTH_NONE;
    const struct registry_config config = {
        .cluster = ours->id,
        .clock = clock_real(),
        .places = (const char *const *)ours->etcd_paths,
        .places_count = ours->etcd_paths_count,
        .secret = ours->auth.secret,
        .user = is_open ? NULL : ETCD_USER,
        .password = is_open ? NULL : seek->password};

    if ((!is_open && seek->password[0] == '\0') ||
        registry_open(&registry_etcd, &config, &seek->registry) != 0)
        return;
    seek->tries = 0;
    submit(seek);
}

/* Reread the cluster file. @return NULL unless it is a newer map of ours. */
static struct cluster *read_file(const struct cli_seek *seek,
                                 const struct cluster *ours)
{
    char ignored[CLUSTER_TEXT_MAX];
    struct cluster *next = NULL;

    if (cluster_load(seek->file, &next, ignored) == 0 &&
        (next->id != ours->id || next->version <= ours->version))
        cluster_destroy(&next);
    return next;
}

bool cli_seek(void *ctx, const struct cluster *ours, struct cluster **next_out)
{
    struct cli_seek *seek = ctx;
    uint64_t now = clock_now(clock_real());

    *next_out = NULL;
    if (seek->registry != NULL) {
        registry_poll(seek->registry);
        if (seek->is_over && seek->op.rc == -ETIMEDOUT && ++seek->tries < TRIES)
            submit(seek);
        if (!seek->is_over)
            return true;
        registry_close(seek->registry);
        seek->registry = NULL;
        *next_out = seek->found;
        seek->found = NULL;
    } else if (now >= seek->file_ns) {
        seek->file_ns = now + FILE_NS;
        *next_out = read_file(seek, ours);
        if (*next_out == NULL && now >= seek->etcd_ns && ours->etcd_count > 0) {
            seek->etcd_ns = now + ETCD_NS + rng_mix(now) % ETCD_NS;
            ask_etcd(seek, ours);
        }
    }
    return seek->registry != NULL;
}
