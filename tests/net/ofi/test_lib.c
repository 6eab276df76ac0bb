/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * libfabric is loaded when the first endpoint that needs it is opened, not
 * before, and leaves the program the signals that it had. Provider
 * "capstan-tcp" needs none.
 *
 * What a process has loaded stays, so each test has a process.
 */
#include "net/ofi/ofi.h"

#include "base/clock.h"
#include "base/unit.h"

#include <dlfcn.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define WHOLE "libfabric.so.1"
#define SHARED "FI_OFI_RXM_USE_SRX"
#define RECEIVES "FI_OFI_RXM_MSG_RX_SIZE"

static bool is_loaded(const char *name)
{
    void *library = dlopen(name, RTLD_NOW | RTLD_NOLOAD);

    if (library != NULL)
        dlclose(library);
    return library != NULL;
}

static void on_signal(int number)
{
}

static void on_recv(void *ctx, struct net *net, void *buffer, size_t len)
{
    net_release(net, buffer);
}

static void see_handler(int number, void (*expected)(int))
{
    struct sigaction action;

    CU_ASSERT_EQUAL_FATAL(sigaction(number, NULL, &action), 0);
    CU_ASSERT_PTR_EQUAL((void *)action.sa_handler, (void *)expected);
}

static int open_by(const char *provider, struct net **net_out)
{
    const struct net_config config = {
        .provider = provider,
        .node = "127.0.0.1",
        .receives = 4,
        .message_max = 4096,
        .clock = clock_real(),
        .recv = on_recv,
        .no_shortcut = true,
    };

    return net_open(&net_real, &config, net_out);
}

static int open_endpoint(struct net **net_out)
{
    return open_by("tcp;ofi_rxm", net_out);
}

/* Run a test in a process of its own, which says what it found by its exit. */
static void see_apart(int (*test)(void))
{
    pid_t child;
    int status;

    CU_ASSERT_FALSE(is_loaded(WHOLE));
    child = fork();
    if (child == 0)
        _exit(test());
    CU_ASSERT_EQUAL_FATAL(waitpid(child, &status, 0), child);
    CU_ASSERT(WIFEXITED(status));
    CU_ASSERT_EQUAL(WEXITSTATUS(status), 0);
}

/* --- Without libfabric --- */

static int use_tcp(void)
{
    struct net *net;

    if (open_by("capstan-tcp", &net) != 0)
        return 2;
    net_close(net);
    return is_loaded(WHOLE) ? 3 : 0;
}

static void test_capstan_tcp_needs_no_library(void)
{
    see_apart(use_tcp);
}

/* --- libfabric itself --- */

static void test_loaded_by_the_first_endpoint(void)
{
    struct net *net;
    sigset_t before;
    sigset_t after;

    setenv("CAPSTAN_FABRIC", WHOLE, 1);
    CU_ASSERT_FALSE(is_loaded(WHOLE));
    signal(SIGTERM, on_signal);
    signal(SIGHUP, SIG_IGN);
    pthread_sigmask(SIG_SETMASK, NULL, &before);

    CU_ASSERT_EQUAL_FATAL(open_endpoint(&net), 0);
    CU_ASSERT_TRUE(is_loaded(WHOLE));
    see_handler(SIGTERM, on_signal);
    see_handler(SIGHUP, SIG_IGN);
    see_handler(SIGINT, SIG_DFL);
    pthread_sigmask(SIG_SETMASK, NULL, &after);
    for (int number = 1; number < SIGRTMIN; number++)
        CU_ASSERT_EQUAL(sigismember(&before, number),
                        sigismember(&after, number));
    net_close(net);

    /* A handler that came later stays as well. */
    signal(SIGINT, on_signal);
    CU_ASSERT_EQUAL_FATAL(open_endpoint(&net), 0);
    see_handler(SIGINT, on_signal);
    net_close(net);
}

/* --- The buffers of ofi_rxm --- */

static bool is_set(const char *name, const char *value)
{
    const char *found = getenv(name);

    return value == NULL ? found == NULL
                         : found != NULL && strcmp(found, value) == 0;
}

static int share_buffers(void)
{
    struct net *net;

    unsetenv(SHARED);
    unsetenv(RECEIVES);
    if (open_endpoint(&net) != 0)
        return 2;
    net_close(net);
    return is_set(SHARED, "1") && is_set(RECEIVES, "1024") ? 0 : 3;
}

static void *do_nothing(void *unused)
{
    return NULL;
}

/* As in an MPI program, where setenv() is unsafe. */
static int share_beside_threads(void)
{
    pthread_t thread;

    if (pthread_create(&thread, NULL, do_nothing, NULL) != 0)
        return 1;
    pthread_join(thread, NULL);
    return share_buffers();
}

/* 1024 for each connection would be 16 MiB for each. */
static int keep_own_buffers(void)
{
    struct net *net;

    setenv(SHARED, "0", 1);
    unsetenv(RECEIVES);
    if (open_endpoint(&net) != 0)
        return 2;
    net_close(net);
    return is_set(SHARED, "0") && is_set(RECEIVES, NULL) ? 0 : 3;
}

static void test_connections_share_few_buffers(void)
{
    see_apart(share_buffers);
    see_apart(share_beside_threads);
}

static void test_users_settings_stay(void)
{
    see_apart(keep_own_buffers);
}

/* --- Signals --- */

/* A library that it brings along would call exit(3) in the middle of a call. */
static int take_signals(void)
{
    struct sigaction action;
    struct net *net;

    if (dlopen(WHOLE, RTLD_NOW) == NULL)
        return 2;
    if (open_endpoint(&net) != 0)
        return 3;
    sigaction(SIGTERM, NULL, &action);
    return action.sa_handler == SIG_DFL ? 0 : 4;
}

static void test_signals_taken_when_others_loaded_it_are_given_back(void)
{
    see_apart(take_signals);
}

/* --- Forked children --- */

/* This process is a forked one. */
static int take_tcp(void)
{
    char why[NET_WHY_MAX] = "";
    const struct net_config config = {.provider = NET_TCP,
                                      .node = "127.0.0.1",
                                      .rdma = {"efa", "127.0.0.1"},
                                      .receives = 4,
                                      .message_max = 4096,
                                      .recv = on_recv,
                                      .no_shortcut = true,
                                      .why = why};
    struct net *net;

    if (dlopen(WHOLE, RTLD_NOW) == NULL ||
        net_open(&net_real, &config, &net) != 0)
        return 2;
    return !net_caps(net)->is_rdma && strstr(why, "forked") != NULL ? 0 : 3;
}

static void test_a_child_takes_tcp_where_there_is_that(void)
{
    see_apart(take_tcp);
}

static typeof(pthread_key_create) *create_private;
static typeof(pthread_setspecific) *set_private;

/* Fill all keys that the second C library has. @return NULL if ours are intact. */
static void *fill_keys(void *libc)
{
    pthread_key_t ours[80], key;
    unsigned count = 0;

    ofi_libc_enter(libc);
    for (unsigned i = 0; i < 80; i++)
        if (pthread_key_create(&ours[i], NULL) != 0 ||
            pthread_setspecific(ours[i], libc) != 0)
            return libc;
    while (create_private(&key, NULL) == 0)
        count += set_private(key, "theirs") == 0;
    for (unsigned i = 0; i < 80; i++)
        if (pthread_getspecific(ours[i]) != libc)
            return libc;
    return count >= 30 ? NULL : libc;
}

static int keep_keys_apart(void)
{
    struct ofi_libc libc;
    pthread_t thread;
    void *handle, *result;

    if (!ofi_libc_open(&libc))
        return 2;
    handle = dlmopen(libc.space, "libpthread.so.0", RTLD_NOW);
    create_private = dlsym(handle, "pthread_key_create");
    set_private = dlsym(handle, "pthread_setspecific");
    if (pthread_create(&thread, NULL, fill_keys, &libc) != 0)
        return 3;
    pthread_join(thread, &result);
    return result == NULL ? 0 : 4;
}

static void test_a_private_copy_has_thread_keys_of_its_own(void)
{
    see_apart(keep_keys_apart);
}

int main(void)
{
    static const struct unit_test tests[] = {
        UNIT_TEST(test_capstan_tcp_needs_no_library),
        UNIT_TEST(test_connections_share_few_buffers),
        UNIT_TEST(test_users_settings_stay),
        UNIT_TEST(test_signals_taken_when_others_loaded_it_are_given_back),
        UNIT_TEST(test_a_child_takes_tcp_where_there_is_that),
        UNIT_TEST(test_a_private_copy_has_thread_keys_of_its_own),
        UNIT_TEST(test_loaded_by_the_first_endpoint),
    };

    return UNIT_MAIN("loading libfabric", tests);
}
