/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan sync --hosts. This host makes the directories; each of the hosts
 * lists both sides and copies the small files whose names hash to it; then an
 * ordinary pass here copies the rest, with their helpers, and deletes.
 *
 * AWS's variables travel in the script that the agent's shell reads, and so in
 * no command line.
 */
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/umask.h"
#include "admin/deploy/agents.h"
#include "admin/deploy/hosts.h"
#include "repository/sync/helpers.h"

#define SMALL_MAX (1u << 20)

bool sync_is_large(const struct sync *sync, const struct fs_entry *entry)
{
    return !sync->options.is_verifying &&
           entry->size >
               (sync->to->ops->is_flat ? fs_chunk_size(0) : SMALL_MAX);
}

static void write_path(FILE *script, const char *path)
{
    char whole[PATH_MAX];

    agent_word(script, realpath(path, whole) != NULL ? whole : path);
}

static void write_options(FILE *script, const struct sync_options *options)
{
    fprintf(script, "%s%s%s%s%s%s", options->is_verifying ? " --verify" : "",
            options->is_anonymous ? " --anonymous" : "",
            options->is_following ? " --copy-links" : "",
            options->is_updating ? " --update" : "",
            options->is_overwriting ? " --overwrite" : "",
            options->s3.is_requester_paying ? " --requester-pays" : "");
    if (options->may_miss)
        agent_word(script, "--if-exists");
    agent_option(script, "--sse", options->s3.sse);
    agent_option(script, "--sse-kms-key-id", options->s3.kms_key);
}

static void write_patterns(FILE *script, const struct patterns *patterns)
{
    for (size_t i = 0; i < patterns->count; i++) {
        const struct pattern *rule = &patterns->rules[i];

        agent_option(script, rule->is_include ? "--include" : "--exclude",
                     rule->text);
    }
    if (patterns->has_list)
        agent_option(script, "--files-from", "-");
}

static void write_input(FILE *script, const struct patterns *patterns)
{
    fputs(patterns->has_list ? " <<'END'\n" : " </dev/null\n", script);
    for (size_t i = 0; i < patterns->name_count; i++)
        fprintf(script, "./%s\n", patterns->names[i]);
    fputs(patterns->has_list ? "END\n" : "", script);
}

/* Write the command up to its patterns and operands. */
static void write_command(FILE *script, const struct sync *sync)
{
    const struct sync_options *options = &sync->options;
    const struct fs *outside = options->is_from_cluster ? sync->to : sync->from;
    char file[PATH_MAX];

    if (outside->ops->is_flat && helpers_hosts(sync) != NULL)
        agent_export_aws(script);
    fprintf(script, "umask %03o\n", (unsigned)umask_read());
    hosts_write_program(script, "sync");
    fprintf(script, " --jobs %" PRIu64, options->jobs);
    write_options(script, options);
    if (options->place.timeout_sec != 0)
        fprintf(script, " --timeout %" PRIu64, options->place.timeout_sec);
    fputs(" --cluster", script);
    tool_cluster_file(&options->place, file);
    write_path(script, file);
}

static void write_side(FILE *script, const struct fs *side)
{
    const char *top = *side->top != '\0' ? side->top : "/";

    if (side->session != NULL) {
        fputs(" capstan:", script);
        agent_quote(script, top);
    } else if (side->ops->is_flat) {
        agent_word(script, top);
    } else {
        write_path(script, top);
    }
}

static void write_script(FILE *script, const struct sync *sync, unsigned share,
                         unsigned shares)
{
    write_command(script, sync);
    fprintf(script, " --share %u/%u", share, shares);
    if (sync->report.commit != 0)
        fprintf(script, " --commit %" PRIu64, sync->report.commit);
    write_patterns(script, &sync->options.patterns);
    write_side(script, sync->from);
    write_side(script, sync->to);
    write_input(script, &sync->options.patterns);
}

void spread_write_helper(FILE *script, const struct sync *sync)
{
    write_command(script, sync);
    agent_option(script, "--share", HELPER_SHARE);
    write_side(script, sync->from);
    if (helpers_hosts(sync) != NULL)
        write_side(script, sync->to);
    else /* snapshots need no destination */
        agent_word(script, "/dev/null");
    fputc('\n', script);
}

/* Run each host's share. @return 0, or -1 if a host has not done all of it. */
static int run_hosts(struct sync *sync, const struct hosts *hosts)
{
    struct agent *agents = mem_calloc(hosts->count, sizeof(*agents));
    unsigned n = 0;
    int rc = -1;

    if (agents == NULL)
        return tool_fail_memory("--hosts");
    for (; n < hosts->count && agent_init(&agents[n], hosts->list[n].name) == 0;
         n++) {
        write_script(agents[n].script, sync, n, hosts->count);
        agents[n].silence_ns = HELPER_SILENCE_NS;
        agents[n].progress = &sync->progress;
    }
    if (n == hosts->count)
        rc = agents_run(hosts_agent(hosts), agents, n, UINT64_MAX, "hosts done",
                        false);
    for (unsigned i = 0; i < n; i++) {
        uint64_t copied, bytes;

        if (sscanf(agents[i].verdict, "%" SCNu64 " %" SCNu64, &copied,
                   &bytes) == 2) {
            sync->counts.copied += copied;
            sync->counts.bytes += bytes;
        }
        agent_fini(&agents[i]);
    }
    free(agents);
    progress_more(&sync->progress, sync->progress.done);
    return rc;
}

static bool needs_shares(const struct sync *sync,
                         const struct inventory *source)
{
    for (size_t i = 0; sync->only == NULL && i < source->count; i++)
        if (source->items[i].entry.type == FS_FILE &&
            !sync_is_large(sync, &source->items[i].entry))
            return true;
    return false;
}

int sync_spread(struct sync *sync)
{
    struct inventory source = {.count = 0};
    int rc = sync_list(sync, &source);
    bool has_shares = rc == 0 && needs_shares(sync, &source) &&
                      (rc = sync_pass(sync, &source, SYNC_OUTLINE)) == 0 &&
                      !sync->has_commits;
    uint64_t copied;

    inventory_fini(&source);
    if (has_shares && run_hosts(sync, helpers_hosts(sync)) == 0)
        sync->is_compared = true;
    else if (has_shares && !tool_interrupted())
        tool_error("--hosts",
                   "not all have finished; this host copies the rest");
    if (rc != 0 || tool_interrupted() || sync->has_commits)
        return rc != 0 || tool_interrupted() ? -1 : 0;
    copied = sync->counts.copied;
    rc = sync_once(sync, SYNC_ALL);
    sync->counts.unchanged -=
        copied < sync->counts.unchanged ? copied : sync->counts.unchanged;
    return rc;
}
