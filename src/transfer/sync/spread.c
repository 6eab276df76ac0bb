/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan sync --hosts. This host makes the directories; each of the hosts
 * lists both sides and copies the files whose names hash to it; then an
 * ordinary pass here copies what a host has left, and deletes.
 *
 * AWS's variables travel in the script that the agent's shell reads, and so in
 * no command line.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/umask.h"
#include "admin/deploy/agents.h"
#include "admin/deploy/hosts.h"
#include "transfer/sync/sync.h"

static void write_variables(FILE *script)
{
    for (char **variable = environ; *variable != NULL; variable++) {
        size_t len = strspn(*variable, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_3");

        if (strncmp(*variable, "AWS_", 4) != 0 || (*variable)[len] != '=')
            continue;
        fputs("export ", script);
        agent_quote(script, *variable);
        fputc('\n', script);
    }
}

static void write_word(FILE *script, const char *word)
{
    fputc(' ', script);
    agent_quote(script, word);
}

static void write_path(FILE *script, const char *path)
{
    char whole[PATH_MAX];

    write_word(script, realpath(path, whole) != NULL ? whole : path);
}

static void write_option(FILE *script, const char *option, const char *text)
{
    if (text == NULL)
        return;
    write_word(script, option);
    write_word(script, text);
}

static void write_options(FILE *script, const struct sync_options *options)
{
    fprintf(script, "%s%s%s%s%s%s", options->is_verifying ? " --verify" : "",
            options->is_anonymous ? " --anonymous" : "",
            options->is_following ? " --copy-links" : "",
            options->is_updating ? " --update" : "",
            options->is_overwriting ? " --overwrite" : "",
            options->s3.is_requester_paying ? " --requester-pays" : "");
    write_option(script, "--sse", options->s3.sse);
    write_option(script, "--sse-kms-key-id", options->s3.kms_key);
    for (size_t i = 0; i < options->patterns.count; i++) {
        const struct pattern *rule = &options->patterns.rules[i];

        write_option(script, rule->is_include ? "--include" : "--exclude",
                     rule->text);
    }
    if (options->patterns.has_list)
        write_option(script, "--files-from", "-");
}

static void write_input(FILE *script, const struct patterns *patterns)
{
    fputs(patterns->has_list ? " <<'END'\n" : " </dev/null\n", script);
    for (size_t i = 0; i < patterns->name_count; i++)
        fprintf(script, "./%s\n", patterns->names[i]);
    fputs(patterns->has_list ? "END\n" : "", script);
}

static void write_script(FILE *script, const struct sync *sync, unsigned share,
                         unsigned shares)
{
    const struct sync_options *options = &sync->options;
    const struct fs *outside = options->is_from_cluster ? sync->to : sync->from;
    const char *names[] = {options->source, options->destination};
    char file[PATH_MAX];

    if (outside->ops->is_flat)
        write_variables(script);
    fprintf(script, "umask %03o\n", (unsigned)umask_read());
    hosts_write_program(script, "sync");
    fprintf(script, " --share %u/%u --jobs %" PRIu64, share, shares,
            options->jobs);
    write_options(script, options);
    if (options->place.timeout_sec != 0)
        fprintf(script, " --timeout %" PRIu64, options->place.timeout_sec);
    fputs(" --cluster", script);
    tool_cluster_file(&options->place, file);
    write_path(script, file);
    for (int i = 0; i < 2; i++)
        if (outside->ops->is_flat || options->is_from_cluster == (i == 0))
            write_word(script, names[i]);
        else
            write_path(script, names[i]);
    write_input(script, &options->patterns);
}

/* Run each host's share. @return 0, or -1 if a host has not done all of it. */
static int run_hosts(struct sync *sync, const struct hosts *hosts)
{
    struct agent *agents = mem_calloc(hosts->count, sizeof(*agents));
    unsigned n = 0;
    int rc = -1;

    if (agents == NULL) {
        tool_error("--hosts", "%s", strerror(ENOMEM));
        return -1;
    }
    for (; n < hosts->count && agent_init(&agents[n], hosts->list[n].name) == 0;
         n++)
        write_script(agents[n].script, sync, n, hosts->count);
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
    return rc;
}

int sync_spread(struct sync *sync)
{
    struct hosts hosts = {0};
    uint64_t copied;
    int rc;

    if (hosts_parse(sync->options.hosts, &hosts) != 0)
        return -1;
    snprintf(hosts.agent, sizeof(hosts.agent), "%s",
             sync->options.agent != NULL ? sync->options.agent : "");
    rc = sync_once(sync, SYNC_OUTLINE);
    if (rc == 0 && sync->only == NULL && run_hosts(sync, &hosts) == 0)
        sync->is_compared = true;
    else if (rc == 0 && sync->only == NULL && !tool_interrupted())
        tool_error("--hosts",
                   "not all have finished; this host copies the rest");
    hosts_destroy(&hosts);
    if (rc != 0 || tool_interrupted())
        return -1;
    copied = sync->counts.copied;
    rc = sync_once(sync, SYNC_ALL);
    sync->counts.unchanged -=
        copied < sync->counts.unchanged ? copied : sync->counts.unchanged;
    return rc;
}
