/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan check: finds faults in the cluster file and on the hosts that it
 * names, before the start or while the cluster runs.
 *
 * This host runs its checks. With --hosts the others do the same, each by
 * `capstan part --check` and its own copy of the file, and the copies are
 * compared.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "admin/check/check.h"
#include "admin/check/fabric.h"
#include "admin/deploy/agents.h"
#include "admin/deploy/cluster_file.h"
#include "admin/deploy/hosts.h"
#include "console/json.h"
#include "console/options.h"
#include "tools/commands/commands.h"

/* The wait for a silent target; a port where nothing listens takes 4 s. */
#define TIMEOUT_SEC_DEFAULT 8
#define TIMEOUT_SEC_MIN 6
#define DIGEST AGENTS_VERDICT "checked "

struct up_options {
    struct tool_place place;
    const char *hosts;
    const char *agent;
    const char *provider;
    uint64_t wait_sec;
    bool is_fabric;
    bool is_json;
};

/* Parse a line from a host: "fault TEXT REMEDY", with tabs, or the digest. */
static void take_line(void *ctx, const char *host, const char *line)
{
    struct check *check = ctx;
    char text[CHECK_TEXT_MAX];
    const char *remedy;

    check->host = host;
    if (line == NULL) {
        check_add(check, "see above", "this host was not looked at");
    } else if (strncmp(line, "fault\t", 6) == 0 &&
               (remedy = strchr(line + 6, '\t')) != NULL) {
        snprintf(text, sizeof(text), "%.*s", (int)(remedy - line - 6),
                 line + 6);
        check_add(check, remedy + 1, "%s", text);
    } else if (strncmp(line, DIGEST, strlen(DIGEST)) == 0) {
        uint64_t digest = strtoull(line + strlen(DIGEST), NULL, 16);

        if (digest != 0 && check->digest != 0 && digest != check->digest)
            check_add(check,
                      "`capstan join` there writes the cluster's map; without "
                      "etcd, give all "
                      "hosts one file",
                      "%s differs from that of the host where this runs",
                      check->file);
    }
}

/* List all hosts: from the record of `capstan up`, else the servers' nodes. */
static int find_all(const struct check *check, struct hosts *hosts)
{
    char root[PATH_MAX];

    if (deploy_is_cluster_file(check->file)) {
        tool_path(root, "%s", check->file);
        *strrchr(root, '/') = '\0';
        if (hosts_read(root, hosts) == 0)
            return 0;
    }
    return hosts_parse(check->nodes != NULL ? check->nodes : "", hosts);
}

static int look_there(const struct up_options *opts, struct check *check)
{
    uint64_t wait_sec = opts->place.timeout_sec * 2;
    struct hosts hosts = {0};
    int rc = strcmp(opts->hosts, "all") == 0 ? find_all(check, &hosts)
                                             : hosts_parse(opts->hosts, &hosts);

    if (rc == 0 && opts->agent != NULL)
        snprintf(hosts.agent, sizeof(hosts.agent), "%s", opts->agent);
    if (rc == 0)
        rc = hosts_check(&hosts, check->file, wait_sec, take_line, check);
    hosts_destroy(&hosts);
    return rc;
}

static void print_text(const struct check *check)
{
    for (size_t i = 0; i < check->count; i++) {
        const struct check_fault *fault = &check->faults[i];

        printf("%s%s%s%s%s\n", fault->hosts, fault->hosts[0] ? ": " : "",
               fault->text, fault->remedy[0] ? " -> " : "", fault->remedy);
    }
    if (check->count == 0)
        printf("%s: all is well, %zu of %zu targets run\n", check->file,
               check->running, check->targets);
    if (check->count == 0 && check->why_tcp[0] != '\0')
        printf("programs here use TCP: %s\n", check->why_tcp);
    if (check->warning[0] != '\0')
        printf("warning: %s\n", check->warning);
    if (check->running > 0 && strcmp(check->auth, "none") == 0)
        puts("warning: whoever reaches the servers may act as any user -> "
             "`capstan status` says how to close the cluster");
    fputs(check->cards, stdout);
}

static void print_json(const struct check *check)
{
    struct json json;

    json_start(&json);
    json_text(&json, "cluster", check->file);
    json_bool(&json, "is_well", check->count == 0);
    json_number(&json, "targets", check->targets);
    json_number(&json, "running", check->running);
    if (check->auth[0] != '\0')
        json_text(&json, "auth", check->auth);
    if (check->warning[0] != '\0')
        json_text(&json, "warning", check->warning);
    json_open(&json, "faults", '[');
    for (size_t i = 0; i < check->count; i++) {
        json_open(&json, NULL, '{');
        json_text(&json, "hosts", check->faults[i].hosts);
        json_text(&json, "text", check->faults[i].text);
        json_text(&json, "remedy", check->faults[i].remedy);
        json_close(&json, '}');
    }
    json_end(&json);
}

static int run(const struct up_options *opts)
{
    struct check check = {.count = 0};
    char own[64] = "", named[PATH_MAX];
    int rc = 0;

    tool_cluster_file(&opts->place, named);
    if (realpath(named, check.file) == NULL) /* its link is this host's own */
        tool_path(check.file, "%s", named);
    if (opts->hosts != NULL && gethostname(own, sizeof(own) - 1) == 0)
        check.host = own;
    check_here(&check, (uint32_t)opts->place.timeout_sec * 1000);
    check_job(&check);
    if (opts->hosts != NULL)
        rc = look_there(opts, &check);
    if (rc == 0)
        (opts->is_json ? print_json : print_text)(&check);
    rc = rc == 0 && check.count == 0 ? TOOL_OK : TOOL_FAILED;
    check_fini(&check);
    return rc;
}

static int run_fabric(const struct up_options *opts)
{
    struct fabric_options options = {opts->provider, opts->hosts, opts->agent,
                                     opts->wait_sec, .is_json = opts->is_json};

    tool_cluster_file(&opts->place, options.file);
    return fabric_check(&options);
}

int cmd_check(const struct tool_command *command, int argc, char **argv)
{
    struct up_options opts = {.place.timeout_sec = TIMEOUT_SEC_DEFAULT,
                              .wait_sec = FABRIC_SECONDS};
    const struct option_row rows[] = {
        OPT_TEXT(0, "hosts", "NAME,...", &opts.hosts,
                 "also check from these hosts; `all` means the servers' hosts"),
        OPT_TEXT(0, "agent", "COMMAND", &opts.agent,
                 "remote shell (srun in a Slurm job, else ssh)"),
        OPT_FLAG(0, "fabric", &opts.is_fabric,
                 "test the fabric between those hosts instead, and measure "
                 "bandwidth and latency"),
        OPT_TEXT(0, "provider", "NAME", &opts.provider,
                 "provider for --fabric (the cluster's)"),
        OPT_SIZE(0, "wait", "SECONDS", &opts.wait_sec, 20, 3600,
                 "timeout of --fabric (50)"),
        OPT_FLAG(0, "json", &opts.is_json, "print JSON"),
        TOOL_PLACE_OPTIONS(&opts.place),
        OPTIONS_END};

    options_or_exit(command, rows, argc, argv);
    if (opts.place.cluster != NULL && opts.place.root != NULL)
        return tool_fail_usage("--cluster", "not together with --root");
    if (opts.agent != NULL && opts.hosts == NULL)
        return tool_fail_usage("--agent", "is for --hosts");
    if (opts.provider != NULL && !opts.is_fabric)
        return tool_fail_usage("--provider", "is for --fabric");
    if (opts.is_fabric)
        return run_fabric(&opts);
    if (opts.place.timeout_sec < TIMEOUT_SEC_MIN)
        opts.place.timeout_sec = TIMEOUT_SEC_MIN;
    return run(&opts);
}
