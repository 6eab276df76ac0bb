/* SPDX-License-Identifier: BSD-3-Clause */
#undef TOOLS_SBINDIR /* tests/warnings.sh gives it to all files */
#define TOOLS_SBINDIR "/nowhere"
#include "admin/deploy/cluster_file.c"
#include "admin/deploy/copies.c"
#include "admin/deploy/etcd.c"
#include "admin/deploy/etcd_tls.c"
#include "admin/deploy/root.c"
#include "admin/deploy/slurm.c"
#include "admin/deploy/ports.c"
#include "admin/deploy/processes.c"

#include "map/cluster.h"

#include "base/format.h"
#include "tests/base/unit.h"

#include <stdarg.h>

/* The rest of the program, as far as it is needed here. */
static char last_error[512];

void tool_error(const char *object, const char *format, ...)
{
    va_list args;
    int len = snprintf(last_error, sizeof(last_error), "%s: ", object);

    va_start(args, format);
    vsnprintf(last_error + len, sizeof(last_error) - (size_t)len, format, args);
    va_end(args);
}

bool tool_interrupted(void)
{
    return false;
}

uint64_t tool_now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

void tool_path(char *path, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(path, PATH_MAX, format, args);
    va_end(args);
}

static char root[PATH_MAX];

int deploy_etcd_remove(const char *directory, unsigned member)
{
    return -1;
}

static void root_make(const char *name)
{
    char directory[256];

    unit_tempdir_make(directory);
    snprintf(root, sizeof(root), "%s/%s", directory, name);
    CU_ASSERT_EQUAL_FATAL(deploy_root_make(root), 0);
}

static void root_remove(void)
{
    *strrchr(root, '/') = '\0';
    unit_tempdir_remove(root);
}

static const struct deploy_shape shape = {.cluster_id = 0xabcdef,
                                         .servers = 3,
                                         .targets = 2,
                                         .stripe_size = 8192,
                                         .provider = "tcp;ofi_rxm"};

static struct cluster *load(void)
{
    struct cluster *cluster = NULL;
    char path[PATH_MAX], text[CLUSTER_TEXT_MAX] = "";

    tool_path(path, "%s/cluster.yaml", root);
    CU_ASSERT_EQUAL_FATAL(cluster_load(path, &cluster, text), 0);
    CU_ASSERT_STRING_EQUAL(text, "");
    return cluster;
}

static void test_the_file_that_is_written_is_a_cluster_file(void)
{
    struct cluster *cluster;
    char directory[PATH_MAX];

    root_make("with 'quotes': # and { spaces");
    CU_ASSERT_EQUAL_FATAL(deploy_shape_write(root, &shape), 0);
    cluster = load();
    CU_ASSERT_EQUAL(cluster->id, 0xabcdef);
    CU_ASSERT_EQUAL(cluster->stripe_size, 8192);
    CU_ASSERT_STRING_EQUAL(cluster->provider, "tcp;ofi_rxm");
    CU_ASSERT_EQUAL_FATAL(cluster->ntargets, 6);
    CU_ASSERT_EQUAL(cluster->servers_count, 3);
    for (unsigned i = 0; i < 6; i++) {
        CU_ASSERT_EQUAL(cluster->targets[i]->id, i + 1);
        tool_path(directory, "%s/s%u/t%u", root, i / 2 + 1, i % 2 + 1);
        CU_ASSERT_STRING_EQUAL(cluster->targets[i]->directory, directory);
    }
    cluster_destroy(&cluster);
    root_remove();
}

static void test_shm_services_are_names_of_this_cluster(void)
{
    struct deploy_shape shm = shape;
    struct cluster *cluster;

    root_make("root");
    snprintf(shm.provider, sizeof(shm.provider), "shm");
    CU_ASSERT_EQUAL_FATAL(deploy_shape_write(root, &shm), 0);
    cluster = load();
    CU_ASSERT_STRING_EQUAL(cluster->targets[4]->service, "capstan-abcdef-5");
    cluster_destroy(&cluster);
    root_remove();
}

static void test_the_shape_is_read_back(void)
{
    struct deploy_shape read;

    root_make("root");
    CU_ASSERT_EQUAL(deploy_shape_read(root, &read), 1);
    CU_ASSERT_EQUAL_FATAL(deploy_shape_write(root, &shape), 0);
    CU_ASSERT_EQUAL(deploy_shape_read(root, &read), 0);
    CU_ASSERT_EQUAL(read.cluster_id, shape.cluster_id);
    CU_ASSERT_EQUAL(read.servers, shape.servers);
    CU_ASSERT_EQUAL(read.targets, shape.targets);
    CU_ASSERT_EQUAL(read.stripe_size, shape.stripe_size);
    CU_ASSERT_STRING_EQUAL(read.provider, shape.provider);
    root_remove();
}

static void test_copies_lie_on_other_servers(void)
{
    struct deploy_shape copied = shape, read;
    struct cluster *cluster;

    root_make("root");
    copied.copies = 3;
    CU_ASSERT_EQUAL(deploy_copies_check(&copied), 0);
    CU_ASSERT_EQUAL_FATAL(deploy_shape_write(root, &copied), 0);
    CU_ASSERT_EQUAL(deploy_shape_read(root, &read), 0);
    CU_ASSERT_EQUAL(read.copies, 3);
    cluster = load(); /* which refuses two on one server */
    for (unsigned i = 0; i < cluster->ntargets; i++)
        CU_ASSERT_EQUAL(cluster_copies(cluster->targets[i]), 3);
    cluster_destroy(&cluster);
    copied.copies = 4;
    CU_ASSERT_EQUAL(deploy_copies_check(&copied), -1);
    root_remove();
}

/* What the file says is what servers read. */
static void expect_etcd(const struct deploy_shape *copied,
                        struct deploy_etcd *etcd)
{
    struct cluster *cluster;

    CU_ASSERT_EQUAL_FATAL(deploy_shape_write(root, copied), 0);
    cluster = load();
    deploy_etcd_read(root, etcd);
    CU_ASSERT_EQUAL(etcd->members, deploy_etcd_members(copied));
    CU_ASSERT_EQUAL_FATAL(cluster->etcd_count, etcd->members);
    for (unsigned i = 0; i < etcd->members; i++)
        CU_ASSERT_STRING_EQUAL(cluster->etcd[i], etcd->places[i]);
    cluster_destroy(&cluster);
}

static void test_members_of_etcd_keep_the_port_between_them(void)
{
    struct hosts_host list[] = {{"a", "10.0.0.1", "", "", 0},
                                {"b", "fd00::2", "", "", 0},
                                {"c", "10.0.0.3", "", "", 0}};
    struct hosts hosts = {.count = 3, .each = 1, .root = "/r", .list = list};
    struct deploy_shape copied = shape;
    struct deploy_etcd etcd, again;

    root_make("root");
    expect_etcd(&copied, &etcd); /* one copy: none */
    copied.copies = 2;
    expect_etcd(&copied, &etcd); /* this machine */
    CU_ASSERT_EQUAL(strncmp(etcd.places[0], "127.0.0.1:", 10), 0);
    CU_ASSERT_EQUAL(etcd.port, 0);
    copied.hosts = &hosts;
    expect_etcd(&copied, &etcd);
    CU_ASSERT_EQUAL(etcd.members, 3);
    CU_ASSERT_EQUAL(strncmp(etcd.places[1], "[fd00::2]:", 10), 0);
    CU_ASSERT_NOT_EQUAL(etcd.port, 0);
    expect_etcd(&copied, &again);
    CU_ASSERT_EQUAL(again.port, etcd.port);
    CU_ASSERT(deploy_etcd_is_new(root)); /* they have not served yet */
    deploy_etcd_has_served(root);
    expect_etcd(&copied, &again);
    CU_ASSERT(!deploy_etcd_is_new(root));
    CU_ASSERT(deploy_etcd_is_lost(root, 2));
    snprintf(list[2].address, sizeof(list[2].address), "10.0.0.33");
    expect_etcd(&copied, &again);
    CU_ASSERT_NOT_EQUAL(again.port, etcd.port);
    CU_ASSERT(deploy_etcd_is_new(root));
    hosts.count = 2;
    copied.servers = 2;
    expect_etcd(&copied, &etcd);
    CU_ASSERT_EQUAL(etcd.members, 1);
    root_remove();
}

/* As a command writes it that moves copies. */
static void edit_file(void)
{
    struct cluster *cluster = load();
    char text[CLUSTER_TEXT_MAX] = "";
    char *next = NULL;

    CU_ASSERT_EQUAL_FATAL(cluster_edit(cluster, NULL, 0, &next, text), 0);
    CU_ASSERT_EQUAL(deploy_map_keep(root, cluster->version + 1, next), 0);
    free(next);
    cluster_destroy(&cluster);
}

static void test_members_that_move_get_a_port_in_an_edited_file_too(void)
{
    struct hosts_host list[] = {{"a", "10.0.0.1", "", "", 0},
                                {"b", "10.0.0.2", "", "", 0},
                                {"c", "10.0.0.3", "", "", 0}};
    struct hosts hosts = {.count = 3, .each = 1, .root = "/r", .list = list};
    struct deploy_shape copied = shape;
    struct deploy_etcd etcd, again;
    struct cluster *cluster;

    root_make("root");
    copied.copies = 2;
    copied.hosts = &hosts;
    expect_etcd(&copied, &etcd);
    edit_file();
    CU_ASSERT_EQUAL(deploy_map_renumber(root, &copied, true), 0);
    deploy_etcd_read(root, &again);
    CU_ASSERT_EQUAL(again.port, etcd.port);
    snprintf(list[2].address, sizeof(list[2].address), "10.0.0.33");
    CU_ASSERT_EQUAL(deploy_map_renumber(root, &copied, true), 0);
    deploy_etcd_read(root, &again);
    CU_ASSERT_NOT_EQUAL(again.port, etcd.port);
    CU_ASSERT_NOT_EQUAL(again.port, 0);
    cluster = load();
    CU_ASSERT_EQUAL(cluster->version, 3);
    CU_ASSERT_STRING_EQUAL(cluster->servers[2].node, "10.0.0.33");
    cluster_destroy(&cluster);
    root_remove();
}

static void write_text(const char *name, const char *text)
{
    char path[PATH_MAX];
    FILE *file;

    tool_path(path, "%s/%s", root, name);
    file = fopen(path, "w");
    CU_ASSERT_PTR_NOT_NULL_FATAL(file);
    fputs(text, file);
    fclose(file);
}

/* Sites' scripts edit the file by its lines. */
static void test_the_record_is_a_field_at_the_head(void)
{
    static const char head[] =
        "# `capstan up` may write this file anew; do not edit it.\n"
        "cluster: 'abcdef'\n"
        "deployment:\n"
        "  servers: 3\n"
        "  targets: 2\n"
        "  copies: 2\n"
        "  round_robin: true\n"
        "  stripe_size: 8192\n"
        "  provider: 'tcp;ofi_rxm'\n"
        "  etcd_port: ";
    struct hosts_host list[] = {{"a", "10.0.0.1", "", "", 0},
                                {"b", "10.0.0.2", "", "", 0},
                                {"c", "10.0.0.3", "", "", 0}};
    struct hosts hosts = {.count = 3, .each = 1, .root = "/r", .list = list};
    struct deploy_shape copied = shape;

    root_make("root");
    copied.copies = 2;
    copied.is_round_robin = true;
    copied.hosts = &hosts;
    CU_ASSERT_EQUAL_FATAL(deploy_shape_write(root, &copied), 0);
    for (unsigned version = 0; version < 2; version++) {
        struct cluster *cluster = load();

        CU_ASSERT_EQUAL(cluster->version, version);
        CU_ASSERT_EQUAL(strncmp(cluster->text, head, strlen(head)), 0);
        CU_ASSERT_PTR_NULL(strchr(cluster->text + 1, '#'));
        CU_ASSERT_PTR_NOT_NULL(strstr(
            cluster->text, "\n  etcd_hosts:\n    - 1\n    - 2\n    - 3\n"));
        CU_ASSERT_PTR_NOT_NULL(strstr(cluster->text, "\netcd:\n  - '10.0.0.1:"));
        CU_ASSERT_PTR_NOT_NULL(strstr(cluster->text, "\n    node: '10.0.0.2'\n"));
        cluster_destroy(&cluster);
        edit_file();
    }
    root_remove();
}

#define RECORD                                                                 \
    "# capstan up: cluster 7 servers 2 targets 1 stripe_size 4096 provider "   \
    "capstan-tcp\n"

/* s2 has left, s3 came later, and x was put there by hand. */
static void test_any_form_of_yaml_is_read_and_edited(void)
{
    struct deploy_shape read;
    struct cluster *cluster;

    root_make("root");
    write_text("cluster.yaml", RECORD
               "# a remark\n"
               "{cluster: 7, version: 4, auth: munge, servers: [\n"
               " {node: a, name: s1, targets: [{id: 1, service: 1, directory: /r/1}]},\n"
               " {name: x, node: b, targets: [{id: 2, service: 2, directory: /x}]},\n"
               " {name: s3, node: a, directory: /r/s3, targets: []}]}\n");
    CU_ASSERT_EQUAL_FATAL(deploy_shape_read(root, &read), 0);
    CU_ASSERT(deploy_has(&read, 1) && !deploy_has(&read, 2) && deploy_has(&read, 3));
    CU_ASSERT_EQUAL(read.added, 1);
    CU_ASSERT_EQUAL(read.auth, AUTH_MUNGE);
    CU_ASSERT_EQUAL(deploy_map_renumber(root, &read, true), 0);
    CU_ASSERT_EQUAL(deploy_auth_change(root, &read, AUTH_NONE), 0);
    cluster = load();
    CU_ASSERT_EQUAL(cluster->version, 6);
    CU_ASSERT_EQUAL(cluster->auth.kind, AUTH_NONE);
    CU_ASSERT_STRING_NOT_EQUAL(cluster->targets[0]->service, "1");
    CU_ASSERT_STRING_EQUAL(cluster->targets[1]->service, "2");
    CU_ASSERT_STRING_EQUAL(cluster->targets[1]->server->node, "b");
    CU_ASSERT_PTR_NOT_NULL(strstr(cluster->text, "# a remark\n"));
    cluster_destroy(&cluster);
    root_remove();
}

static void test_a_cluster_with_a_damaged_map_can_be_stopped(void)
{
    static const char *const heads[] = {
        RECORD "cluster: 7\n", "cluster: 7\ndeployment: {servers: 2, targets: "
                               "1, stripe_size: 0, provider: x}\n"};
    static const char *const damages[] = {"servrs:\n",
                                          "auth: [\n",
                                          "auth: 'a\nservers:\n",
                                          "\tx: y\n",
                                          "nonsense",
                                          "secret: \377\n",
                                          "---\ncluster: 8\n",
                                          "# servers prove the key 1\n"};

    root_make("root");
    for (size_t i = 0; i < 2 * sizeof(damages) / sizeof(*damages); i++) {
        struct deploy_shape read = {};

        write_text("cluster.yaml",
                   FORMATTED("%s%s", heads[i % 2], damages[i / 2]));
        CU_ASSERT_EQUAL(deploy_shape_read(root, &read), -1);
        CU_ASSERT_PTR_NOT_NULL(
            strstr(last_error, i < 2 ? "line 3: servrs" : "cluster.yaml: "));
        CU_ASSERT_EQUAL_FATAL(deploy_shape_salvage(root, &read), 0);
        CU_ASSERT_EQUAL(read.cluster_id, 7);
        CU_ASSERT(deploy_has(&read, DEPLOY_HERE_MAX));
    }
    root_remove();
}

static void test_a_file_of_someone_else_is_refused(void)
{
    static const char *const bad[] = {
        "",
        "cluster: 12\n",
        "# capstan up: cluster 1 servers 1\ncluster: 1\n",
        "cluster: 0\ndeployment: {servers: 1, targets: 1, stripe_size: 1, "
        "provider: x}",
        "cluster: 1\ndeployment: {servers: 65, targets: 1, stripe_size: 1, "
        "provider: x}",
        "cluster: 1\ndeployment: {servers: 1, targets: 0, stripe_size: 1, "
        "provider: x}"};
    struct deploy_shape read = {.servers = 77};

    root_make("root");
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        write_text("cluster.yaml", bad[i]);
        CU_ASSERT_EQUAL(deploy_shape_read(root, &read), -1);
        CU_ASSERT_PTR_NOT_NULL(
            strstr(last_error, "cluster.yaml: not a file that"));
        CU_ASSERT_EQUAL(read.servers, 77);
    }
    root_remove();
}

/* Nor does an outgoing connection get one of them. */
static void test_free_ports_differ(void)
{
    unsigned ports[64], first, count;

    CU_ASSERT_EQUAL_FATAL(ports_find(ports, 64), 0);
    CU_ASSERT_TRUE_FATAL(quiet_range(&first, &count));
    for (unsigned i = 0; i < 64; i++) {
        CU_ASSERT_TRUE(ports[i] >= first && ports[i] < first + count);
        for (unsigned j = 0; j < i; j++)
            CU_ASSERT_NOT_EQUAL(ports[i], ports[j]);
    }
}

static void test_only_the_right_command_line_is_ours(void)
{
    static const char args[] = "x\0--cluster\0/r/cluster.yaml\0--name\0s1";
    static const char etcd[] = "x\0--name\0etcd1\0--data-dir\0/r/etcd1/0";

    CU_ASSERT_TRUE(is_ours(args, sizeof(args), "/r", "s1"));
    CU_ASSERT_FALSE(is_ours(args, sizeof(args), "/r", "s2"));
    CU_ASSERT_FALSE(is_ours(args, sizeof(args), "/", "s1"));
    CU_ASSERT_FALSE(is_ours(args, sizeof(args) - 1, "/r", "s1"));
    CU_ASSERT_FALSE(is_ours("", 0, "/r", "s1"));
    CU_ASSERT_TRUE(is_ours(etcd, sizeof(etcd), "/r", "etcd1"));
    CU_ASSERT_FALSE(is_ours(etcd, sizeof(etcd), "/r", "etcd2"));
    CU_ASSERT_FALSE(is_ours(etcd, sizeof(etcd), "/", "etcd1"));
    CU_ASSERT_FALSE(is_ours(etcd, sizeof(etcd), "/r", "s1"));
}

static void test_a_pid_that_was_given_away_is_not_signalled(void)
{
    const bool all[1] = {true};
    char text[32], path[PATH_MAX];

    root_make("root");
    CU_ASSERT_EQUAL(deploy_pid(root, 1), 0);
    /* Were it believed, this would end the test. */
    snprintf(text, sizeof(text), "%d\n", (int)getpid());
    write_text("s1.pid", text);
    CU_ASSERT_EQUAL(deploy_pid(root, 1), 0);
    CU_ASSERT_EQUAL(deploy_stop(root, all, 1, 1), 0);
    tool_path(path, "%s/s1.pid", root);
    CU_ASSERT_NOT_EQUAL(access(path, F_OK), 0);
    write_text("s1.pid", "-1\n");
    CU_ASSERT_EQUAL(deploy_pid(root, 1), 0);
    write_text("s1.pid", "no number\n");
    CU_ASSERT_EQUAL(deploy_pid(root, 1), 0);
    root_remove();
}

/* A server that never ends by itself: it ignores SIGTERM too. */
static void write_server(char *program)
{
    write_text("server", "#!/bin/sh\ntrap '' TERM\necho started\n"
                         "while :; do sleep 0.1; done\n");
    tool_path(program, "%s/server", root);
    CU_ASSERT_EQUAL_FATAL(chmod(program, 0755), 0);
}

static void wait_log(const char *wanted)
{
    uint64_t deadline_ns = tool_now_ns() + 20000000000u;
    char path[PATH_MAX], line[64] = "";

    tool_path(path, "%s/s1.log", root);
    while (strcmp(line, wanted) != 0 && tool_now_ns() < deadline_ns) {
        FILE *file = fopen(path, "r");

        if (file != NULL && fgets(line, sizeof(line), file) == NULL)
            line[0] = '\0';
        if (file != NULL)
            fclose(file);
    }
    CU_ASSERT_STRING_EQUAL(line, wanted);
}

static void test_a_server_is_started_recognised_and_killed(void)
{
    const bool all[2] = {true, true};
    char program[PATH_MAX];
    pid_t pid;

    root_make("root");
    write_server(program);
    pid = deploy_start(root, 1, program);
    CU_ASSERT_TRUE_FATAL(pid > 0);
    wait_log("started\n");
    CU_ASSERT_EQUAL(deploy_pid(root, 1), pid);
    CU_ASSERT_EQUAL(deploy_pid(root, 2), 0);
    CU_ASSERT_EQUAL(deploy_stop(root, all, 2, 0), 0);
    CU_ASSERT_EQUAL(deploy_pid(root, 1), 0);
    CU_ASSERT_NOT_EQUAL(kill(pid, 0), 0);
    root_remove();
}

/* As a wrapper script does, but without end. */
static void test_a_server_is_recognised_while_it_execs(void)
{
    const bool all[1] = {true};
    char program[PATH_MAX];
    unsigned misses = 0;
    pid_t pid;

    root_make("root");
    write_text("wrapper", "#!/bin/sh\nexec \"$0\" \"$@\"\n");
    tool_path(program, "%s/wrapper", root);
    CU_ASSERT_EQUAL(chmod(program, 0700), 0);
    pid = deploy_start(root, 1, program);
    CU_ASSERT_TRUE_FATAL(pid > 0);
    for (unsigned i = 0; i < 2000; i++)
        misses += deploy_pid(root, 1) != pid;
    CU_ASSERT_EQUAL(misses, 0);
    CU_ASSERT_EQUAL(deploy_stop(root, all, 1, 0), 0);
    CU_ASSERT_EQUAL(deploy_pid(root, 1), 0);
    root_remove();
}

static void test_the_lock_keeps_others_out(void)
{
    int fd;

    root_make("root");
    fd = deploy_lock(root, 1);
    CU_ASSERT_TRUE_FATAL(fd >= 0);
    CU_ASSERT_EQUAL(deploy_lock(root, 0), -1);
    close(fd);
    fd = deploy_lock(root, 0);
    CU_ASSERT_TRUE(fd >= 0);
    close(fd);
    root_remove();
}

static void test_the_root_is_absolute_and_short_enough(void)
{
    char path[PATH_MAX], deep[PATH_MAX];

    CU_ASSERT_EQUAL(deploy_root("not/there", path), 0);
    CU_ASSERT_EQUAL(path[0], '/');
    CU_ASSERT_EQUAL(deploy_root("/tmp/../tmp/.", path), 0);
    CU_ASSERT_STRING_EQUAL(path, "/tmp");
    setenv("CAPSTAN_ROOT", "/nowhere/x", 1);
    CU_ASSERT_EQUAL(deploy_root(NULL, path), 0);
    CU_ASSERT_STRING_EQUAL(path, "/nowhere/x");
    CU_ASSERT_EQUAL(deploy_root("/a\nb", path), -1);
    memset(deep, 'x', sizeof(deep) - 1);
    deep[0] = '/';
    deep[sizeof(deep) - 1] = '\0';
    CU_ASSERT_EQUAL(deploy_root(deep, path), -1);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_the_file_that_is_written_is_a_cluster_file),
        UNIT_TEST(test_shm_services_are_names_of_this_cluster),
        UNIT_TEST(test_the_shape_is_read_back),
        UNIT_TEST(test_copies_lie_on_other_servers),
        UNIT_TEST(test_members_of_etcd_keep_the_port_between_them),
        UNIT_TEST(test_members_that_move_get_a_port_in_an_edited_file_too),
        UNIT_TEST(test_the_record_is_a_field_at_the_head),
        UNIT_TEST(test_any_form_of_yaml_is_read_and_edited),
        UNIT_TEST(test_a_cluster_with_a_damaged_map_can_be_stopped),
        UNIT_TEST(test_a_file_of_someone_else_is_refused),
        UNIT_TEST(test_free_ports_differ),
        UNIT_TEST(test_only_the_right_command_line_is_ours),
        UNIT_TEST(test_a_pid_that_was_given_away_is_not_signalled),
        UNIT_TEST(test_a_server_is_started_recognised_and_killed),
        UNIT_TEST(test_a_server_is_recognised_while_it_execs),
        UNIT_TEST(test_the_lock_keeps_others_out),
        UNIT_TEST(test_the_root_is_absolute_and_short_enough),
    };

    return UNIT_MAIN("deploy", tests);
}
