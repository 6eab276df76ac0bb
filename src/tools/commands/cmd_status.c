/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan status: is the cluster well, and if not, what is to be done? All
 * counters with --all, or for programs with --json. Their names and units are
 * the library's; none is known here but the units "node", a number from 0 of
 * which 1 more is kept, since there may be none, and "version".
 */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <capstan/cluster.h>
#include <capstan/map.h>

#include "base/clock.h"
#include "admin/deploy/cluster_file.h"
#include "admin/ec/health.h"
#include "base/thread.h"
#include "console/json.h"
#include "console/options.h"
#include "admin/status/copies.h"
#include "admin/status/fetches.h"
#include "admin/status/hardware.h"
#include "admin/status/ignored_file.h"
#include "admin/status/layout.h"
#include "admin/status/look.h"
#include "admin/status/machines.h"
#include "admin/status/misplaced.h"
#include "admin/status/overview.h"
#include "admin/status/releases.h"
#include "admin/status/trash.h"
#include "agents/upkeep/upkeep.h"
#include "base/shell.h"
#include "tools/commands/commands.h"
#include "tools/commands/find_paths.h"

#define TIMEOUT_SEC_DEFAULT 5
#define PATHS_MS 3000
#define SEARCH_NS (3 * NS_PER_SEC) /* for the paths of lost files */
#define LOOK_NS 999999999u /* throughput is that of so long */

/* All targets and what they have answered. */
struct status {
    struct capstan_session *session;
    char file[PATH_MAX]; /* of the cluster */
    char root[PATH_MAX]; /* if `capstan up` made it; else "" */
    size_t count;
    struct capstan_answer *answers;
    struct capstan_copies *copies;
    struct redundancy redundancy;
    struct health_target *targets;
    struct troubles troubles;
    struct capstan_tier_summary fetches;
    struct capstan_releases *releases;
    bool has_upkeep; /* the first target has told it */
    struct upkeep_state upkeep;
    struct trash_summary trash;
    struct ec_targets slice_targets;
    struct ec_health coding;
    struct found_path *lost; /* a file of each target that has lost objects */
    size_t nlost;
};

/* Not where a target is silent: that would take a second timeout. */
static void ask_for_fetches(struct status *status)
{
    for (size_t i = 0; i < status->count; i++)
        if (status->answers[i].rc != 0)
            return;
    if (capstan_tier_summary(status->session, &status->fetches) == 0)
        fetches_check(&status->fetches, &status->troubles);
}

/* Coded files are not counted where a home is silent, for the same reason. */
static int ask_for_coding(struct status *status)
{
    int rc = ec_targets_ask(status->session, &status->slice_targets);
    size_t answered = 0;

    if (rc != 0)
        return rc;
    while (answered < status->count && status->answers[answered].rc == 0)
        answered++;
    status->coding = (struct ec_health){.targets = &status->slice_targets, .rc = -EHOSTDOWN};
    if (answered == status->count)
        ec_health_ask(status->session, &status->slice_targets, &status->coding);
    ec_health_check(&status->coding, &status->troubles);
    return 0;
}

/* Not where a target is silent either. */
static void find_lost_files(struct status *status)
{
    bool is_silent = false;

    status->lost = calloc(status->count, sizeof(*status->lost));
    for (size_t i = 0; status->lost != NULL && i < status->count; i++) {
        uint64_t ino = look_value(&status->answers[i], "lost_inode");

        is_silent |= status->answers[i].rc != 0;
        if (ino != 0)
            status->lost[status->nlost++].ino = ino;
    }
    if (is_silent || status->nlost == 0)
        return;
    find_paths(status->session, status->lost, status->nlost, SEARCH_NS);
    for (size_t i = 0; i < status->count; i++)
        status->targets[i].lost_path =
            found_path_of(status->lost, status->nlost,
                          look_value(&status->answers[i], "lost_inode"));
}

/* One move of each target. */
static void check_moves(struct status *status)
{
    struct capstan_copy_place place;

    for (size_t i = 0; i < status->count; i++)
        for (size_t j = 0; status->answers[i].rc == 0 &&
                           capstan_copy_place(status->session, status->answers[i].target,
                                              j, &place) == 0;
             j++)
            if (place.replaces != CAPSTAN_COPY_NONE) {
                health_check_move(&status->copies[i], place.copy, &status->troubles);
                break;
            }
}

static void check_file(struct status *status)
{
    struct trouble found;

    if (ignored_file_find(status->session, status->file, status->answers,
                          status->count, &found))
        *troubles_add(&status->troubles, true) = found;
    else if (ignored_file_find_lost(status->session, status->file,
                                    status->answers, status->count, &found))
        *troubles_add(&status->troubles, false) = found;
}

static int status_open(struct status *status)
{
    size_t count = capstan_target_count(status->session), members = 0;
    struct wall_span asked = {.first_ns = clock_wall(clock_real())};
    struct trouble found;
    const char *root;
    int rc = -ENOMEM;

    status->count = count;
    status->answers = look_create(status->session, count);
    status->targets = calloc(count, sizeof(*status->targets));
    if (status->answers != NULL && status->targets != NULL &&
        troubles_init(&status->troubles, count + EC_TROUBLES_MAX) == 0)
        rc = copies_ask(status->session, status->answers, count,
                        &status->copies);
    if (rc != 0)
        return rc;
    asked.last_ns = clock_wall(clock_real());
    misplaced_find(status->session, status->answers, status->copies, count);
    for (size_t i = 0; i < count; i++) {
        capstan_target_primary(status->session, i, &status->targets[i].where);
        status->targets[i].answer = &status->answers[i];
        status->targets[i].copies = &status->copies[i];
    }
    root = status->root[0] != '\0' ? status->root : NULL;
    find_lost_files(status);
    health_check(status->targets, count, root, &status->troubles);
    hardware_check_disks(status->targets, count, &status->troubles);
    rc = ask_for_coding(status);
    if (rc != 0)
        return rc;
    check_file(status);
    check_moves(status);
    machines_check_clocks(status->targets, count, asked, &status->troubles);
    machines_check_members(status->session, &status->troubles);
    machines_check_spares(status->session, &status->troubles);
    while (capstan_session_etcd(status->session, members) != NULL)
        members++;
    health_check_etcd(status->targets, count,
                      capstan_session_etcd(status->session, 0), members,
                      &status->troubles);
    status_check_layout(status->session, &status->troubles);
    redundancy_assess(status->answers, status->copies, count, root,
                     &status->redundancy);
    ask_for_fetches(status);
    status->trash = trash_summarize(status->answers, count);
    status->has_upkeep = status->answers[0].rc == 0 &&
                         upkeep_read(status->session, &status->upkeep) == 0;
    rc = capstan_releases_ask(status->session,
                              CAPSTAN_RELEASES_CLIENTS | CAPSTAN_RELEASES_QUICK,
                              &status->releases);
    if (hardware_check_paths(status->session, PATHS_MS, &found))
        *troubles_add(&status->troubles, false) = found;
    return rc;
}

static void status_close(struct status *status)
{
    capstan_releases_free(&status->releases);
    ec_targets_fini(&status->slice_targets);
    found_paths_free(status->lost, status->nlost);
    free(status->troubles.list);
    free(status->answers);
    free(status->copies);
    free(status->targets);
}

static void find_root(struct status *status)
{
    char path[PATH_MAX];

    if (realpath(status->file, path) == NULL || !deploy_is_cluster_file(path))
        return;
    *strrchr(path, '/') = '\0';
    tool_path(status->root, "%s", path);
}

/*
 * For people.
 */

/* Counters of those that are up, LOOK_NS after the first look.
 * @return NULL: no memory, or none is up. */
static struct capstan_answer *look_again(const struct status *status,
                                         uint64_t since_ns, size_t *count_out)
{
    uint64_t past_ns = tool_now_ns() - since_ns;
    struct capstan_answer *again = calloc(status->count, sizeof(*again));
    size_t count = 0;

    for (size_t i = 0; again != NULL && i < status->count; i++)
        if (status->answers[i].rc == 0)
            again[count++].target = status->answers[i].target;
    if (count > 0 && past_ns < LOOK_NS)
        thread_sleep(LOOK_NS - past_ns);
    if (count == 0 ||
        capstan_cluster_counters(status->session, again, count) != 0) {
        free(again);
        return NULL;
    }
    *count_out = count;
    return again;
}

static void print_overview(const struct status *status, uint64_t since_ns)
{
    struct overview_target *shown = calloc(status->count, sizeof(*shown));
    size_t nagain = 0, next = 0;
    struct capstan_answer *again = look_again(status, since_ns, &nagain);

    for (size_t i = 0; shown != NULL && i < status->count; i++) {
        const struct capstan_answer *answer = &status->answers[i];

        shown[i].where = status->targets[i].where;
        shown[i].health = health_of(answer);
        shown[i].file_system = look_value(answer, "file_system");
        shown[i].total_bytes = look_value(answer, "space_total");
        shown[i].free_bytes = look_value(answer, "space_free");
        if (next == nagain || again[next].target != answer->target)
            continue;
        shown[i].read_rate = look_rate(answer, &again[next], "bytes_sent");
        shown[i].write_rate =
            look_rate(answer, &again[next++], "bytes_received");
    }
    if (shown != NULL)
        overview_print(status->file, capstan_session_auth(status->session),
                       status->redundancy.text, shown, status->count,
                       &status->troubles);
    free(again);
    free(shown);
}

static const char *network_of(const struct status *status, const char **why_out)
{
    if (capstan_session_uses_rdma(status->session, why_out))
        return "rdma";
    return strcmp(capstan_session_provider(status->session), "shm") == 0 ? "shm"
                                                                         : "tcp";
}

/* Of a cluster with RDMA. Each client has a session with each target. */
static void print_network(const struct status *status)
{
    uint64_t by_rdma = 0, by_tcp = 0;
    const char *why;
    bool uses_rdma = capstan_session_uses_rdma(status->session, &why);

    if (!uses_rdma && capstan_session_rdma_provider(status->session) == NULL)
        return;
    for (size_t i = 0; i < status->count; i++) {
        by_rdma += look_value(&status->answers[i], "sessions_rdma");
        by_tcp += look_value(&status->answers[i], "sessions_tcp");
    }
    printf("\nThis host uses %s%s\nSessions since the servers started: %" PRIu64
           " over RDMA, %" PRIu64 " over TCP\n",
           uses_rdma ? "RDMA" : "TCP: ", why, by_rdma, by_tcp);
}

static void print_auth(const struct status *status)
{
    if (strcmp(capstan_session_auth(status->session), "none") != 0)
        return;
    fputs("\nWhoever reaches the servers may act as any user; to close the "
          "cluster:\n  -> ",
          stdout);
    if (status->root[0] != '\0')
        printf("capstan up --root %s --auth secret\n", SHELL_QUOTED(status->root));
    else if (capstan_session_etcd(status->session, 0) != NULL)
        puts("'auth: munge' by capstan target edit, see \"Users\" in doc/deploy.md");
    else
        printf("'auth: munge' in %s, see capstan-cluster(5)\n", status->file);
}

static bool has_unit(const struct capstan_counter *counter, const char *unit)
{
    return strcmp(counter->unit, unit) == 0;
}

/* @param text  32 bytes. */
static const char *version_text(const struct capstan_counter *counter,
                                char *text)
{
    snprintf(text, 32, "%" PRIu64 ".%" PRIu64 ".%" PRIu64,
             counter->value / 1000000, counter->value / 1000 % 1000,
             counter->value % 1000);
    return text;
}

static void print_counter(const struct capstan_counter *counter)
{
    bool is_node = has_unit(counter, "node");
    char version[32];

    if (is_node && counter->value == 0)
        printf("  %-22s not known\n", counter->name);
    else if (has_unit(counter, "version"))
        printf("  %-22s %s\n", counter->name, version_text(counter, version));
    else
        printf("  %-22s %" PRIu64 " %s\n", counter->name,
               counter->value - is_node, counter->unit);
}

/* Of the counters alone: what is full or damaged is up. */
static const char *state_of(const struct capstan_answer *answer)
{
    return answer->rc == 0 ? "up" : health_word(health_of(answer));
}

static void print_target(const struct health_target *target)
{
    const struct capstan_answer *answer = target->answer;
    const struct capstan_target *where = &target->where;

    printf("\ntarget %u: %s\n", where->id, state_of(answer));
    printf("  %-22s %s\n", "server", where->server);
    printf("  %-22s %s\n", "node", where->node);
    printf("  %-22s %s\n", "service", where->service);
    printf("  %-22s %s\n", "directory", where->directory);
    if (answer->rc != 0)
        printf("  %-22s %s\n", "error", answer->error);
    for (size_t i = 0; i < answer->count; i++)
        print_counter(&answer->counters[i]);
}

/*
 * For programs.
 */

static void add_counter(struct json *json,
                        const struct capstan_counter *counter)
{
    bool is_node = has_unit(counter, "node");
    char version[32];

    if (is_node && counter->value == 0)
        json_null(json, counter->name);
    else if (has_unit(counter, "version"))
        json_text(json, counter->name, version_text(counter, version));
    else
        json_number(json, counter->name, counter->value - is_node);
}

static void add_target(struct json *json, const struct health_target *target)
{
    const struct capstan_answer *answer = target->answer;
    const struct capstan_target *where = &target->where;

    json_open(json, NULL, '{');
    json_number(json, "id", where->id);
    json_text(json, "server", where->server);
    json_text(json, "node", where->node);
    json_text(json, "service", where->service);
    json_text(json, "directory", where->directory);
    json_text(json, "state", state_of(answer));
    if (answer->rc != 0)
        json_text(json, "error", answer->error);
    for (size_t i = 0; i < answer->count; i++)
        add_counter(json, &answer->counters[i]);
    json_close(json, '}');
}

static void add_redundancy(struct json *json,
                           const struct redundancy *redundancy)
{
    if (redundancy->state == REDUNDANCY_NONE) {
        json_null(json, "redundancy");
        return;
    }
    json_open(json, "redundancy", '{');
    json_text(json, "state", redundancy_word(redundancy->state));
    json_number(json, "targets", redundancy->targets);
    if (redundancy->fill.is_there)
        json_number(json, "copied_percent", redundancy->fill.percent);
    if (redundancy->fill.seconds > 0)
        json_number(json, "left_seconds", redundancy->fill.seconds);
    json_text(json, "text", redundancy->text);
    json_close(json, '}');
}

static void print_json(const struct status *status)
{
    const struct troubles *troubles = &status->troubles;
    const char *why;
    struct json json;

    json_start(&json);
    json_text(&json, "cluster", status->file);
    json_text(&json, "auth", capstan_session_auth(status->session));
    json_text(&json, "network", network_of(status, &why));
    if (why[0] != '\0')
        json_text(&json, "why_no_rdma", why);
    json_open(&json, "targets", '[');
    for (size_t i = 0; i < status->count; i++)
        add_target(&json, &status->targets[i]);
    json_close(&json, ']');
    add_redundancy(&json, &status->redundancy);
    fetches_add(&json, &status->fetches);
    if (status->slice_targets.map->coding.last_id != 0) {
        json_open(&json, "erasure_coding", '{');
        ec_health_add(&json, &status->coding);
        json_close(&json, '}');
    }
    releases_add_json(&json, status->releases);
    if (status->has_upkeep)
        upkeep_add_json(&json, &status->upkeep);
    trash_add_json(&json, &status->trash);
    json_bool(&json, "is_well", troubles->faults == 0);
    json_open(&json, "troubles", '[');
    for (size_t i = 0; i < troubles->count; i++) {
        json_open(&json, NULL, '{');
        json_bool(&json, "is_fault", troubles->list[i].is_fault);
        json_text(&json, "text", troubles->list[i].text);
        json_text(&json, "remedy", troubles->list[i].remedy);
        json_close(&json, '}');
    }
    json_end(&json);
}

int cmd_status(const struct tool_command *command, int argc, char **argv)
{
    struct tool_place place = {.timeout_sec = TIMEOUT_SEC_DEFAULT};
    bool is_json = false, wants_all = false;
    const struct option_row rows[] = {
        OPT_FLAG('a', "all", &wants_all, "show all counters of all targets"),
        OPT_FLAG(0, "json", &is_json, "print JSON"), TOOL_PLACE_OPTIONS(&place),
        OPTIONS_END};
    struct status status = {.count = 0};
    uint64_t since_ns;
    int rc;

    options_or_exit(command, rows, argc, argv);
    status.session = tool_session_or_exit(&place);
    tool_cluster_file(&place, status.file);
    find_root(&status);
    since_ns = tool_now_ns();
    rc = status_open(&status);
    if (rc != 0) {
        tool_error(status.file, "%s", capstan_strerror(rc));
    } else if (is_json) {
        print_json(&status);
        for (size_t i = 0; i < status.troubles.count; i++)
            if (status.troubles.list[i].is_fault) {
                tool_error(status.file, "%s", status.troubles.list[i].text);
                break;
            }
    } else {
        print_overview(&status, since_ns);
        fetches_print(&status.fetches);
        if (status.slice_targets.map->coding.last_id != 0) {
            putchar('\n');
            ec_health_print(&status.coding);
        }
        if (status.has_upkeep) {
            putchar('\n');
            upkeep_print(&status.upkeep,
                         status.redundancy.state != REDUNDANCY_NONE);
            trash_print(&status.trash);
        }
        if (status.releases->has_level)
            putchar('\n');
        releases_print(status.releases,
                       status.root[0] != '\0' ? status.root : NULL, wants_all);
        print_network(&status);
        print_auth(&status);
        for (size_t i = 0; wants_all && i < status.count; i++)
            print_target(&status.targets[i]);
    }
    status_close(&status);
    capstan_session_close(&status.session);
    return rc == 0 && status.troubles.faults == 0 ? TOOL_OK : TOOL_FAILED;
}
