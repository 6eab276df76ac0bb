/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/check/check.c"
#include "admin/check/etcd.c"
#include "admin/check/names.c"
#include "admin/check/targets.c"
#include "admin/status/copies.c"
#include "admin/status/health.c"
#include "admin/status/look.c"
#include "admin/status/misplaced.c"

#include "config.h"
#include "tests/base/unit.h"

/* A cluster of two servers with a target each, and what they answer. */
static struct {
    int rc;
    const char *error;
    int64_t clock_ns; /* less ours */
    uint64_t version;
} servers[2];
static uint64_t own_version;
static struct check check;

size_t capstan_target_count(const struct capstan_session *session)
{
    (void)session;
    return 2;
}

void capstan_target_info(const struct capstan_session *session, size_t index,
                         struct capstan_target *target_out)
{
    (void)session;
    *target_out = (struct capstan_target){
        (uint16_t)(index + 1), index == 0 ? "s1" : "s2", "127.0.0.1",
        index == 0 ? "1" : "2", index == 0 ? "/tmp" : "/none"};
}

/* Of each target there is one. */
int capstan_cluster_copies(struct capstan_session *session,
                           struct capstan_copies *list, size_t n)
{
    (void)session;
    for (size_t i = 0; i < n; i++) {
        list[i].count = 1;
        list[i].copies[0] =
            (struct capstan_copy){.node = "127.0.0.1", .directory = "/none"};
    }
    return 0;
}

/* Its paths are sound. */
bool hardware_check_paths(struct capstan_session *session, uint32_t timeout_ms,
                          struct trouble *found_out)
{
    return false;
}

/* It has no slice targets. */
int ec_targets_ask(struct capstan_session *session,
                   struct ec_targets *targets_out)
{
    *targets_out = (struct ec_targets){0};
    return 0;
}

void ec_health_check_targets(const struct ec_targets *targets,
                             struct troubles *troubles)
{
}

void ec_targets_fini(struct ec_targets *targets)
{
}

uint64_t capstan_session_cluster_id(const struct capstan_session *session)
{
    (void)session;
    return 1;
}

const char *capstan_target_device(const struct capstan_session *session,
                                  size_t index)
{
    (void)session;
    (void)index;
    return NULL;
}

const char *capstan_session_provider(const struct capstan_session *session)
{
    (void)session;
    return "capstan-tcp";
}

void check_rdma(struct check *self, const struct capstan_session *session,
                const struct check_server *list, size_t count)
{
}

void check_map(struct check *self, struct capstan_session *session,
               const struct capstan_answer *all)
{
}

bool check_rdma_host(struct check *self, const char *address, uint64_t pinned)
{
    return true;
}

/* One member of etcd. */
static struct {
    const char *place; /* NULL: none */
    const char *auth;
    int rc;
    bool is_open;
} etcd;

const char *capstan_session_etcd(const struct capstan_session *session,
                                 size_t index)
{
    (void)session;
    return index == 0 ? etcd.place : NULL;
}

const char *capstan_session_auth(const struct capstan_session *session)
{
    (void)session;
    return etcd.auth != NULL ? etcd.auth : "none";
}

const char *capstan_session_secret(const struct capstan_session *session)
{
    (void)session;
    return NULL;
}

bool machines_is_etcd_hidden(const struct capstan_session *session)
{
    (void)session;
    return false;
}

int etcd_look(struct etcd_member member, uint64_t limit_ms, bool *is_open_out,
              char *text)
{
    CU_ASSERT_STRING_EQUAL(member.place, etcd.place);
    CU_ASSERT(limit_ms > 0);
    snprintf(text, ETCD_TEXT_MAX, "closed port");
    if (etcd.rc == 0)
        *is_open_out = etcd.is_open;
    return etcd.rc;
}

int capstan_cluster_counters(struct capstan_session *session,
                             struct capstan_answer *answers, size_t count)
{
    (void)session;
    for (size_t i = 0; i < count; i++) {
        struct capstan_answer *answer = &answers[i];
        int k = answer->target - 1;

        answer->rc = servers[k].rc;
        if (answer->rc != 0) {
            snprintf(answer->error, sizeof(answer->error), "%s",
                     servers[k].error);
            continue;
        }
        answer->count = 4;
        answer->counters[0].name = "clock_ns";
        answer->counters[0].value =
            clock_wall(clock_real()) + (uint64_t)servers[k].clock_ns;
        answer->counters[1].name = "version";
        answer->counters[1].value = servers[k].version;
        answer->counters[2].name = "space_total";
        answer->counters[2].value = 100;
        answer->counters[3].name = "space_free";
        answer->counters[3].value = 50;
    }
    return 0;
}

int capstan_session_open(const struct capstan_options *options,
                         struct capstan_session **session_out)
{
    (void)options;
    *session_out = NULL;
    return 0;
}

void capstan_session_close(struct capstan_session **session_p)
{
    (void)session_p;
}

const char *capstan_session_error(const struct capstan_session *session)
{
    (void)session;
    return "";
}

const char *capstan_open_error(void)
{
    return "";
}

const char *capstan_session_map(const struct capstan_session *session,
                                uint64_t *version_out)
{
    (void)session;
    *version_out = 0;
    return "the map";
}

int capstan_errno(int code)
{
    return -code;
}

bool deploy_is_cluster_file(const char *path)
{
    return strcmp(path, "/r/cluster.yaml") == 0;
}

void tool_error(const char *object, const char *format, ...)
{
    (void)object;
    (void)format;
}

void tool_path(char *path, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(path, PATH_MAX, format, args);
    va_end(args);
}

static void look(void)
{
    check_fini(&check);
    check = (struct check){.file = "/r/cluster.yaml"};
    check_here(&check, 1000);
}

static void all_up(void)
{
    unsigned major = 0, minor = 0, patch = 0;

    sscanf(PACKAGE_VERSION, "%u.%u.%u", &major, &minor, &patch);
    own_version = major * 1000000u + minor * 1000u + patch;
    memset(servers, 0, sizeof(servers));
    servers[0].version = servers[1].version = own_version;
}

static void expect(size_t index, const char *text, const char *remedy)
{
    CU_ASSERT_FATAL(index < check.count);
    CU_ASSERT_STRING_EQUAL(check.faults[index].text, text);
    CU_ASSERT_PTR_NOT_NULL(strstr(check.faults[index].remedy, remedy));
}

static void test_a_cluster_that_runs_is_well(void)
{
    all_up();
    look();
    CU_ASSERT_EQUAL(check.count, 0);
    CU_ASSERT_EQUAL(check.running, 2);
}

static void test_clocks_are_compared(void)
{
    all_up();
    servers[0].clock_ns = -3600 * (int64_t)NS_PER_SEC;
    servers[1].clock_ns = 3600 * (int64_t)NS_PER_SEC;
    look();
    CU_ASSERT_EQUAL_FATAL(check.count, 2);
    CU_ASSERT_PTR_NOT_NULL(strstr(check.faults[0].text, "of server s1 is 3"));
    CU_ASSERT_PTR_NOT_NULL(strstr(check.faults[0].text, "s behind this"));
    CU_ASSERT_PTR_NOT_NULL(strstr(check.faults[1].text, "of server s2 is 3"));
    CU_ASSERT_PTR_NOT_NULL(strstr(check.faults[1].text, "s ahead of this"));
}

static void test_another_version_is_told(void)
{
    all_up();
    servers[0].version = servers[1].version = 99001002;
    look();
    CU_ASSERT_EQUAL(check.count, 2);
    expect(0, "this host has Capstan " PACKAGE_VERSION ", server s1 99.1.2",
           "upgrade the older");
    servers[0].version = servers[1].version = release_number() - 1000;
    look();
    CU_ASSERT_EQUAL(check.count, 0);
}

static void test_another_list_of_targets_is_told(void)
{
    all_up();
    servers[1].rc = -EPROTO;
    servers[1].error = "refused: other targets";
    look();
    CU_ASSERT_EQUAL(check.count, 1);
    expect(0, "target 2 (s2): down: refused: other targets",
           "one cluster file on all hosts");
}

/* Before anything runs, closed ports are no fault; s2 could not start, though.
 */
static void test_a_cluster_that_does_not_run_could_start(void)
{
    all_up();
    for (int i = 0; i < 2; i++) {
        servers[i].rc = -ECONNREFUSED;
        servers[i].error = "nothing listens";
    }
    look();
    CU_ASSERT_EQUAL(check.running, 0);
    CU_ASSERT_EQUAL(check.count, 1);
    expect(0, "directory /none is missing", "make it");
    servers[0].rc = 0;
    look();
    CU_ASSERT_EQUAL(check.count, 2);
    expect(0, "target 2 (s2): down: nothing listens", "capstan up --root '/r'");
}

static void test_etcd_serves_those_whom_it_should(void)
{
    all_up();
    etcd.place = "n1:2379";
    etcd.is_open = true;
    look();
    CU_ASSERT_EQUAL(check.count, 0);
    etcd.auth = "secret";
    look();
    CU_ASSERT_EQUAL(check.count, 1);
    expect(0, "etcd n1:2379 lets everybody in", "`capstan up` locks it");
    etcd.is_open = false;
    look();
    CU_ASSERT_EQUAL(check.count, 0);
    etcd.auth = "none";
    look();
    CU_ASSERT_EQUAL(check.count, 1);
    expect(0, "etcd n1:2379 lets in nobody without a password", "auth");
    etcd.rc = -EHOSTUNREACH;
    look();
    CU_ASSERT_EQUAL(check.count, 1);
    expect(0, "etcd n1:2379 does not serve: closed port", "starts it");
    /* It stops with the servers that `capstan up` started. */
    servers[0].rc = servers[1].rc = -ECONNREFUSED;
    servers[0].error = servers[1].error = "nothing listens";
    look();
    CU_ASSERT_EQUAL(check.count, 1);
    expect(0, "directory /none is missing", "make it");
    etcd.place = NULL;
}

static void test_a_fault_of_several_hosts_is_told_once(void)
{
    check_fini(&check);
    check.host = "h1";
    check_add(&check, "r", "no %s", "disk");
    check.host = "h2";
    check_add(&check, "r", "no %s", "disk");
    check_add(&check, "r", "no %s", "disk");
    CU_ASSERT_EQUAL(check.count, 1);
    CU_ASSERT_STRING_EQUAL(check.faults[0].hosts, "h1, h2");
    check_fini(&check);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_cluster_that_runs_is_well),
        UNIT_TEST(test_clocks_are_compared),
        UNIT_TEST(test_another_version_is_told),
        UNIT_TEST(test_another_list_of_targets_is_told),
        UNIT_TEST(test_a_cluster_that_does_not_run_could_start),
        UNIT_TEST(test_etcd_serves_those_whom_it_should),
        UNIT_TEST(test_a_fault_of_several_hosts_is_told_once),
    };

    return UNIT_MAIN("admin/check", tests);
}
