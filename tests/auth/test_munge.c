/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Credentials of a real munged: the test's own, with socket, key and files in a
 * directory of its own. The machine's munged is not asked.
 */
#include "auth/munge.c"

#include "tests/auth/fixture.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>

static char directory[256], socket_path[300];
static atomic_uint nwoken;
static struct fixture_told told;
static struct auth_checker *checker;
static pid_t munged;

/* CUnit's assertions work within tests only; this is called before. */
static void make_key(const char *name, uint64_t seed)
{
    uint64_t words[16];
    char path[300];
    struct rng rng;
    FILE *file;

    rng_init(&rng, seed);
    for (int i = 0; i < 16; i++)
        words[i] = rng_next(&rng);
    snprintf(path, sizeof(path), "%s/%s", directory, name);
    file = fopen(path, "w");
    if (file == NULL || fwrite(words, sizeof(words), 1, file) != 1 ||
        fchmod(fileno(file), 0600) != 0 || fclose(file) != 0) {
        perror(path);
        exit(EXIT_FAILURE);
    }
}

static void run_munged(const char *key)
{
    static const char *const names[] = {"socket", "key-file", "pid-file",
                                        "log-file", "seed-file"};
    char options[5][400], *args[8] = {"munged", "--foreground"};
    int log;

    prctl(PR_SET_PDEATHSIG, SIGTERM);
    for (int i = 0; i < 5; i++) {
        snprintf(options[i], sizeof(options[i]), "--%s=%s/%s", names[i],
                 directory, i == 1 ? key : names[i]);
        args[2 + i] = options[i];
    }
    snprintf(options[0], sizeof(options[0]), "--socket=%s", socket_path);
    log = open("/dev/null", O_WRONLY | O_CLOEXEC);
    dup2(log, STDERR_FILENO);
    setenv("PATH", "/usr/sbin:/usr/local/sbin:/usr/bin:/bin", 1);
    execvp(args[0], args);
    _exit(127);
}

static bool answers(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool is_there;

    snprintf(address.sun_path, sizeof(address.sun_path), "%.100s", socket_path);
    is_there = connect(fd, (struct sockaddr *)&address, sizeof(address)) == 0;
    close(fd);
    return is_there;
}

/* @return its process; 0: not installed; -1: it ended. */
static pid_t start_munged(const char *key)
{
    pid_t pid = fork();
    int status;

    if (pid == 0)
        run_munged(key);
    while (pid > 0 && !answers()) {
        if (waitpid(pid, &status, WNOHANG) == pid)
            return WIFEXITED(status) && WEXITSTATUS(status) == 127 ? 0 : -1;
        usleep(1000);
    }
    return pid;
}

/* A signal that comes just before munged waits for a client is not seen. */
static bool stop_munged(pid_t pid)
{
    pid_t ended = 0;

    while (pid > 0 && ended == 0 && kill(pid, SIGTERM) == 0) {
        usleep(10000);
        ended = waitpid(pid, NULL, WNOHANG);
    }
    return pid > 0 && ended == pid;
}

static void expect(const struct auth_bond *bond, const void *bytes, size_t len,
                   int rc, const char *text)
{
    unsigned before = atomic_load(&nwoken);

    CU_ASSERT_EQUAL(auth_munge.check(checker, 1, bond, bytes, len), 0);
    while (atomic_load(&nwoken) == before)
        usleep(100);
    CU_ASSERT_EQUAL(auth_munge.poll(checker, fixture_done, &told), 1);
    CU_ASSERT_EQUAL(told.rc, rc);
    if (text != NULL)
        CU_ASSERT_STRING_EQUAL(told.text, text);
}

static size_t encode_one(uint8_t bytes[AUTH_CREDENTIAL_MAX])
{
    char text[AUTH_TEXT_MAX] = "";
    size_t len = 0;

    CU_ASSERT_EQUAL(auth_munge.encode(&fixture_bond, bytes, AUTH_CREDENTIAL_MAX,
                                      &len, text),
                    0);
    CU_ASSERT_STRING_EQUAL(text, "");
    return len;
}

static void test_a_credential_says_who_made_it_once(void)
{
    uint8_t bytes[AUTH_CREDENTIAL_MAX];
    size_t len = encode_one(bytes);

    expect(&fixture_bond, bytes, len, 0, "");
    CU_ASSERT_EQUAL(told.identity.uid, geteuid());
    CU_ASSERT_EQUAL(told.identity.gid, getegid());
    expect(&fixture_bond, bytes, len, -EACCES, "munge: Replayed credential");
}

static void test_it_proves_nothing_on_another_connection(void)
{
    uint8_t bytes[AUTH_CREDENTIAL_MAX];

    for (unsigned i = 0; i < FIXTURE_OTHERS; i++) {
        struct auth_bond other = fixture_other(i);
        size_t len = encode_one(bytes);

        expect(&other, bytes, len, -EACCES,
               "munge: credential made for another connection");
    }
}

static void test_it_expires(void)
{
    munge_ctx_t context = context_create();
    uint8_t hash[BOND_HASH_SIZE];
    time_t made = time(NULL);
    char *credential;

    bond_hash(&fixture_bond, hash);
    CU_ASSERT_EQUAL(munge_ctx_set(context, MUNGE_OPT_TTL, 1), EMUNGE_SUCCESS);
    CU_ASSERT_EQUAL_FATAL(
        munge_encode(&credential, context, hash, sizeof(hash)), EMUNGE_SUCCESS);
    while (time(NULL) <= made + 2)
        usleep(10000);
    expect(&fixture_bond, credential, strlen(credential), -EACCES,
           "munge: Expired credential");
    free(credential);
    munge_ctx_destroy(context);
}

/* Base64 has several spellings of one last byte: such damage does no harm, but
 * uses the credential up. */
static void test_damaged_credentials_are_refused(void)
{
    uint8_t good[AUTH_CREDENTIAL_MAX], bytes[AUTH_CREDENTIAL_MAX];
    size_t good_len = encode_one(good);
    struct rng rng;

    rng_init(&rng, unit_seed());
    for (int i = 0; i < 500; i++) {
        size_t len = good_len;

        memcpy(bytes, good, good_len);
        fixture_damage(&rng, bytes, &len, sizeof(bytes));
        CU_ASSERT_EQUAL(auth_munge.check(checker, 0, &fixture_bond, bytes, len),
                        0);
        while (auth_munge.poll(checker, fixture_done, &told) == 0)
            usleep(20);
        CU_ASSERT(told.rc == -EACCES ? told.text[0] != '\0'
                                     : told.identity.uid == geteuid());
        if (told.rc == 0)
            good_len = encode_one(good);
    }
    expect(&fixture_bond, good, good_len, 0, "");
}

static void test_a_stopped_munged_is_silent_and_comes_back(void)
{
    uint8_t bytes[AUTH_CREDENTIAL_MAX], unused[AUTH_CREDENTIAL_MAX];
    size_t len = encode_one(bytes), none = 0;
    char text[AUTH_TEXT_MAX];

    CU_ASSERT(stop_munged(munged));
    expect(&fixture_bond, bytes, len, -ERR_BUSY, NULL);
    CU_ASSERT_PTR_NOT_NULL(strstr(told.text, "Did you start munged?"));
    CU_ASSERT_EQUAL(
        auth_munge.encode(&fixture_bond, unused, sizeof(unused), &none, text),
        -EACCES);
    CU_ASSERT_PTR_NOT_NULL(strstr(text, "Did you start munged?"));
    munged = start_munged("key");
    CU_ASSERT_FATAL(munged > 0);
    expect(&fixture_bond, bytes, len, 0, "");
}

static void test_a_munged_with_another_key_refuses(void)
{
    uint8_t bytes[AUTH_CREDENTIAL_MAX];
    size_t len = encode_one(bytes);

    CU_ASSERT(stop_munged(munged));
    munged = start_munged("other-key");
    CU_ASSERT_FATAL(munged > 0);
    expect(&fixture_bond, bytes, len, -EACCES, "munge: Invalid credential");
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_a_credential_says_who_made_it_once),
        UNIT_TEST(test_it_proves_nothing_on_another_connection),
        UNIT_TEST(test_it_expires),
        UNIT_TEST(test_damaged_credentials_are_refused),
        UNIT_TEST(test_a_stopped_munged_is_silent_and_comes_back),
        UNIT_TEST(test_a_munged_with_another_key_refuses),
    };
    int rc = UNIT_SKIPPED;

    unit_tempdir_make(directory);
    chmod(directory, 0711);
    snprintf(socket_path, sizeof(socket_path), "%s/socket", directory);
    setenv("CAPSTAN_MUNGE_SOCKET", socket_path, 1);
    make_key("key", 1);
    make_key("other-key", 2);
    munged = start_munged("key");
    if (munged == 0) {
        printf("skipped: munged is not installed\n");
    } else if (munged < 0) {
        printf("munged does not start\n");
        rc = EXIT_FAILURE;
    } else {
        auth_munge.create(fixture_wake, &nwoken, &checker);
        rc = UNIT_MAIN("munge", tests);
        auth_munge.destroy(checker);
        if (!stop_munged(munged))
            rc = EXIT_FAILURE;
    }
    unit_tempdir_remove(directory);
    return rc;
}
