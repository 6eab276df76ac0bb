/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Provider "capstan-tcp" and its peers: their names, keys and sockets.
 */
#include "tests/net/tcp/peer_fixture.h"

/* Say another name than `own`. */
static int greet_as(const struct sockaddr_in *name)
{
    struct sockaddr_in self = own;
    int fd;

    own = *name;
    fd = call_and_greet();
    own = self;
    poll_end();
    return fd;
}

/* Has nothing come by this connection, and is it open? */
static bool is_silent(int fd)
{
    char byte;

    poll_end();
    return recv(fd, &byte, 1, MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

/* Whoever knows where a client listens does not get its messages. */
static void test_an_address_is_not_enough_to_be_a_client(void)
{
    struct kit_call call;
    struct kit_end client;
    struct sockaddr_in name;
    size_t len = sizeof(name);
    uint64_t to_end, to_client;
    int fd;

    setenv("CAPSTAN_LANES", "0", 1); /* they would go another way */
    open_end(NET_LOCAL);
    CU_ASSERT_EQUAL_FATAL(kit_open(&client, "capstan-tcp", NULL, 8), 0);
    unsetenv("CAPSTAN_LANES");
    CU_ASSERT_EQUAL_FATAL(net_name(client.net, &name, &len), 0);
    to_end = kit_look_up(&client, &end, "capstan-tcp");
    to_client = kit_peer(&end, &client);
    kit_send(&client, &end, &call, to_end, "here", 4);
    CU_ASSERT_TRUE(kit_until(&client, &end, &end.nreceived, 1));
    memset(name.sin_zero, 0, NUMBER_BYTES);
    for (unsigned i = 1; i < 4; i++) {
        fd = greet_as(&name);
        kit_send(&end, &client, &call, to_client, "here", 4);
        CU_ASSERT_TRUE(kit_until(&client, &end, &client.nreceived, i));
        CU_ASSERT_TRUE(is_silent(fd));
        close(fd);
        name.sin_zero[i]++; /* a guess */
    }
    net_close(client.net);
    net_close(end.net);
}

/* Read the endpoint's greeting, and what follows it up to these last bytes. */
static int read_greeting(const char *last, struct sockaddr_in *said_out)
{
    char bytes[sizeof(struct tcp_head) + sizeof(*said_out)];
    int fd;

    poll_end();
    fd = accept(listener, NULL, NULL);
    CU_ASSERT_FATAL(fd >= 0);
    CU_ASSERT_EQUAL(recv(fd, bytes, sizeof(bytes), MSG_WAITALL),
                    (ssize_t)sizeof(bytes));
    memcpy(said_out, bytes + sizeof(struct tcp_head), sizeof(*said_out));
    poll_end();
    CU_ASSERT_EQUAL(
        recv(fd, bytes, sizeof(struct tcp_head) + strlen(last), MSG_WAITALL),
        (ssize_t)(sizeof(struct tcp_head) + strlen(last)));
    CU_ASSERT_EQUAL(memcmp(bytes + sizeof(struct tcp_head), last, strlen(last)),
                    0);
    return fd;
}

/* A server that was looked up is called, whoever says that he is there. Only it
 * learns the number that makes others believe a name. */
static void test_a_server_is_where_it_was_looked_up(void)
{
    struct sockaddr_in name, said, bare = own;
    struct kit_call calls[2];
    uint64_t found, inserted;
    size_t len = sizeof(name);
    int fds[2], server, client;
    char service[8];

    memset(bare.sin_zero, 0, NUMBER_BYTES);
    open_end(NET_LOCAL);
    net_name(end.net, &name, &len);
    snprintf(service, sizeof(service), "%u", ntohs(own.sin_port));
    fds[0] = greet_as(&bare);
    CU_ASSERT_EQUAL_FATAL(
        net_peer_resolve(end.net, "127.0.0.1", service, &found), 0);
    fds[1] = greet_as(&bare);
    kit_send(&end, NULL, &calls[0], found, "ask", 3);
    server = read_greeting("ask", &said);
    CU_ASSERT_EQUAL(memcmp(&said, &name, sizeof(name)), 0);

    CU_ASSERT_EQUAL_FATAL(
        net_peer_insert(end.net, &own, sizeof(own), &inserted), 0);
    kit_send(&end, NULL, &calls[1], inserted, "answer", 6);
    client = read_greeting("answer", &said);
    CU_ASSERT_EQUAL(said.sin_port, name.sin_port);
    CU_ASSERT_NOT_EQUAL(memcmp(&said, &name, sizeof(name)), 0);
    memset(name.sin_zero, 0, NUMBER_BYTES);
    CU_ASSERT_EQUAL(memcmp(&said, &name, sizeof(name)), 0);
    CU_ASSERT_TRUE(is_silent(fds[0]));
    CU_ASSERT_TRUE(is_silent(fds[1]));
    close(fds[0]);
    close(fds[1]);
    close(server);
    close(client);
    net_close(end.net);
}

/* Whoever listens at an address cannot pass for us elsewhere, or later. */
static void test_each_look_up_may_get_a_name_of_its_own(void)
{
    struct sockaddr_in names[2], said;
    struct kit_call calls[2];
    uint64_t peers[2];
    char service[8];
    int fds[2];

    open_end(NET_LOCAL);
    end.net->distrusts_ports = true;
    snprintf(service, sizeof(service), "%u", ntohs(own.sin_port));
    for (int i = 0; i < 2; i++) {
        size_t len = sizeof(names[i]);

        CU_ASSERT_EQUAL_FATAL(
            net_peer_resolve(end.net, "127.0.0.1", service, &peers[i]), 0);
        net_name(end.net, &names[i], &len);
    }
    CU_ASSERT_NOT_EQUAL(memcmp(&names[0], &names[1], sizeof(said)), 0);
    for (int i = 0; i < 2; i++) {
        kit_send(&end, NULL, &calls[i], peers[i], "ask", 3);
        fds[i] = read_greeting("ask", &said);
        CU_ASSERT_EQUAL(memcmp(&said, &names[i], sizeof(said)), 0);
    }
    close(fds[0]);
    close(fds[1]);
    net_close(end.net);
}

/* Clients of earlier versions say no number. They are refused by name, on the
 * connection by which they came. */
static void test_a_name_without_a_number_is_answered(void)
{
    struct sockaddr_in bare = own;
    struct kit_call call;
    uint64_t peer;
    char byte;
    int fd;

    memset(bare.sin_zero, 0, NUMBER_BYTES);
    open_end(NET_LOCAL);
    fd = greet_as(&bare);
    CU_ASSERT_EQUAL_FATAL(net_peer_insert(end.net, &bare, sizeof(bare), &peer),
                          0);
    kit_send(&end, NULL, &call, peer, "refused", 7);
    CU_ASSERT_TRUE(kit_until(&end, NULL, &call.nended, 1));
    CU_ASSERT_EQUAL(call.rc, 0);
    CU_ASSERT_EQUAL(recv(fd, &byte, 1, 0), 1);
    close(fd);
    net_close(end.net);
}

static void count(void *ctx, struct net *net, void *buffer, size_t len)
{
    struct kit_end *at = ctx;

    (void)len;
    at->nreceived++;
    net_release(net, buffer);
}

static int open_ipv6(struct kit_end *at)
{
    const struct net_config config = {.provider = "capstan-tcp",
                                      .node = "::1",
                                      .message_max = KIT_MESSAGE_MAX,
                                      .receives = 8,
                                      .recv = count,
                                      .recv_ctx = at,
                                      .no_shortcut = true};

    memset(at, 0, sizeof(*at));
    return net_open(&net_real, &config, &at->net);
}

/* There the number lies behind the address, and other versions say none. */
static void test_names_of_ipv6_do_the_same(void)
{
    struct sockaddr_in6 address;
    char name[NET_NAME_MAX], service[8];
    size_t len = sizeof(name);
    uint64_t there, back, bare;
    struct kit_end client;
    struct kit_call call;

    if (open_ipv6(&end) != 0) {
        printf("(no IPv6 here) ");
        return;
    }
    CU_ASSERT_EQUAL_FATAL(open_ipv6(&client), 0);
    CU_ASSERT_EQUAL_FATAL(net_name(end.net, name, &len), 0);
    memcpy(&address, name, sizeof(address));
    snprintf(service, sizeof(service), "%u", ntohs(address.sin6_port));
    CU_ASSERT_EQUAL_FATAL(net_peer_resolve(client.net, "::1", service, &there),
                          0);
    back = kit_peer(&end, &client);
    CU_ASSERT_EQUAL_FATAL(
        net_peer_insert(client.net, name, sizeof(address), &bare), 0);
    CU_ASSERT_NOT_EQUAL(bare, there);
    for (unsigned i = 1; i < 4; i++) {
        kit_send(&client, &end, &call, there, "here", 4);
        CU_ASSERT_TRUE(kit_until(&client, &end, &end.nreceived, i));
        kit_send(&end, &client, &call, back, "here", 4);
        CU_ASSERT_TRUE(kit_until(&client, &end, &client.nreceived, i));
    }
    CU_ASSERT_PTR_NULL(tcp_of(end.net)->links->next); /* one for both */
    net_close(client.net);
    net_close(end.net);
}

/* Whoever was told one key knows no other. */
static void test_keys_are_no_neighbours(void)
{
    struct net_remote other;
    struct net_mr *second;

    open_end(NET_REMOTE_READ);
    for (unsigned i = 0; i < 100; i++) {
        CU_ASSERT_EQUAL_FATAL(net_mr_reg(end.net, memory, GUARD, NET_MEM_HOST,
                                         NET_REMOTE_READ, &second),
                              0);
        net_mr_remote(end.net, second, &other);
        CU_ASSERT(other.key - remote.key + (1u << 30) > 1u << 31);
        net_mr_dereg(end.net, second);
    }
    net_close(end.net);
}

/* Senders that stand still in the middle of a message do not keep others out.
 */
static void test_halves_leave_room_for_the_whole(void)
{
    enum { HALVES = 40 };
    const struct frame half = {.kind = TCP_MESSAGE, .len = 4000, .follow = 99};
    const struct frame whole = {.kind = TCP_MESSAGE, .len = 4, .follow = 4};
    struct sockaddr_in self = own;
    int fds[HALVES + 1];

    CU_ASSERT_EQUAL_FATAL(kit_open(&end, "capstan-tcp", NULL, 64), 0);
    for (unsigned i = 0; i <= HALVES; i++) {
        own.sin_port = htons((uint16_t)(i + 1)); /* another each */
        fds[i] = call_and_greet();
        say(fds[i], i < HALVES ? &half : &whole, 1);
        poll_end();
    }
    own = self;
    CU_ASSERT_TRUE(kit_until(&end, NULL, &end.nreceived, 1));
    for (unsigned i = 0; i <= HALVES; i++)
        close(fds[i]);
    net_close(end.net);
}

/* Callers wait meanwhile, and are heard when there is a descriptor again. */
static void test_a_lack_of_descriptors_passes(void)
{
    const struct frame message = {.kind = TCP_MESSAGE, .len = 4, .follow = 4};
    struct rlimit before, none;
    int fd;

    open_end(NET_LOCAL);
    fd = call_and_greet();
    say(fd, &message, 1);
    CU_ASSERT_EQUAL_FATAL(getrlimit(RLIMIT_NOFILE, &before), 0);
    none = before;
    none.rlim_cur = 3; /* all are taken */
    CU_ASSERT_EQUAL_FATAL(setrlimit(RLIMIT_NOFILE, &none), 0);
    poll_end();
    setrlimit(RLIMIT_NOFILE, &before);
    CU_ASSERT_EQUAL(end.nreceived, 0);
    CU_ASSERT_TRUE(kit_until(&end, NULL, &end.nreceived, 1));
    close(fd);
    net_close(end.net);
}

/* A socket of ours that listens at the endpoint's address, or -1. */
static int find_listener(void)
{
    struct sockaddr_in name, at;
    size_t name_len = sizeof(name);

    CU_ASSERT_EQUAL_FATAL(net_name(end.net, &name, &name_len), 0);
    for (int fd = 0; fd < 1024; fd++) {
        socklen_t len = sizeof(at), one = sizeof(int);
        int listens = 0;

        if (getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &listens, &one) == 0 &&
            listens && getsockname(fd, (struct sockaddr *)&at, &len) == 0 &&
            at.sin_port == name.sin_port)
            return fd;
    }
    return -1;
}

/* The kernel paces a socket for life that it has once begun to pace, and one
 * that is accepted has what the listener had. What does not pace is kept: it
 * may want to know of a connection from the first packet on. */
static void test_who_calls_from_here_is_not_paced(void)
{
    char name[16] = "", wanted[16] = "";
    socklen_t len = sizeof(name) - 1, wanted_len = sizeof(wanted) - 1;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    CU_ASSERT_EQUAL_FATAL(
        getsockopt(fd, IPPROTO_TCP, TCP_CONGESTION, wanted, &wanted_len), 0);
    close(fd);
    open_end(NET_LOCAL);
    CU_ASSERT_EQUAL_FATAL(
        getsockopt(find_listener(), IPPROTO_TCP, TCP_CONGESTION, name, &len),
        0);
    if (strncmp(wanted, "bbr", 3) == 0) {
        CU_ASSERT_TRUE(strcmp(name, "cubic") == 0 || strcmp(name, "reno") == 0);
    } else {
        CU_ASSERT_STRING_EQUAL(name, wanted);
    }
    net_close(end.net);
}

/* --- Unix sockets --- */

/* @return 0: the connection was closed without an answer. */
static int call_as_nobody(const struct sockaddr_un *to, size_t len)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char byte;

    alarm(20);
    if (setuid(65534) != 0)
        return 2;
    if (fd < 0 || connect(fd, (const struct sockaddr *)to, (socklen_t)len) != 0)
        return 3;
    return recv(fd, &byte, 1, 0) == 0 ? 0 : 4;
}

static void test_another_user_is_not_served_by_shm(void)
{
    struct sockaddr_un name;
    size_t len = sizeof(name);
    int status = -1;
    pid_t child;

    if (geteuid() != 0) {
        printf("left out: another user, who needs root ... ");
        return;
    }
    CU_ASSERT_EQUAL_FATAL(kit_open(&end, "shm", NULL, 8), 0);
    CU_ASSERT_EQUAL_FATAL(net_name(end.net, &name, &len), 0);
    child = fork();
    if (child == 0)
        _exit(call_as_nobody(&name, len));
    while (waitpid(child, &status, WNOHANG) == 0)
        net_wait(end.net, clock_now(clock_real()) + NS_PER_MS);
    CU_ASSERT_EQUAL(status, 0);
    net_close(end.net);
}

#define NO_NAMESPACE 77 /* exit status of a child that may not make one */

/* A network of one host whose outgoing connections get one of two ports. */
static int enter_small_net(unsigned first)
{
    struct ifreq lo = {.ifr_name = "lo", .ifr_flags = IFF_UP};
    int fd, rc = unshare(CLONE_NEWNET);
    FILE *range;

    if (rc != 0)
        return -1;
    fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    rc = ioctl(fd, SIOCSIFFLAGS, &lo);
    close(fd);
    if (rc != 0) /* EPERM: with CAP_SYS_ADMIN, but without CAP_NET_ADMIN */
        return -1;
    range = fopen("/proc/sys/net/ipv4/ip_local_port_range", "we");
    if (range == NULL)
        return -1;
    fprintf(range, "%u %u", first, first + 1);
    return fclose(range);
}

/* The endpoint listens at one of the ports. Calling the other, where nobody
 * listens, the kernel connects it to itself. */
static int call_own_port(void)
{
    struct kit_call call = {.nended = 0};
    struct sockaddr_in name;
    size_t len = sizeof(name);
    char text[] = "hello", service[8];
    uint64_t peer;

    if (enter_small_net(40000) != 0)
        return errno == EPERM || errno == EROFS ? NO_NAMESPACE : 1;
    if (kit_open(&end, "capstan-tcp", NULL, 8) != 0 ||
        net_name(end.net, &name, &len) != 0)
        return 1;
    snprintf(service, sizeof(service), "%u", ntohs(name.sin_port) ^ 1u);
    if (net_peer_resolve(end.net, "127.0.0.1", service, &peer) != 0 ||
        kit_send(&end, &end, &call, peer, text, sizeof(text)) != 0 ||
        !kit_until(&end, &end, &call.nended, 1))
        return 2;
    return call.rc < 0 && end.nreceived == 0 ? 0 : 3;
}

static void test_nobody_is_connected_to_himself(void)
{
    int status = -1;
    pid_t child;

    child = fork();
    if (child == 0)
        _exit(call_own_port());
    CU_ASSERT_EQUAL_FATAL(waitpid(child, &status, 0), child);
    if (WIFEXITED(status) && WEXITSTATUS(status) == NO_NAMESPACE) {
        printf("left out: a network namespace, which needs root ... ");
        return;
    }
    if (status != 0)
        printf("wait status %#x ... ", (unsigned)status);
    CU_ASSERT_EQUAL(status, 0);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_an_address_is_not_enough_to_be_a_client),
        UNIT_TEST(test_a_server_is_where_it_was_looked_up),
        UNIT_TEST(test_each_look_up_may_get_a_name_of_its_own),
        UNIT_TEST(test_a_name_without_a_number_is_answered),
        UNIT_TEST(test_names_of_ipv6_do_the_same),
        UNIT_TEST(test_keys_are_no_neighbours),
        UNIT_TEST(test_halves_leave_room_for_the_whole),
        UNIT_TEST(test_a_lack_of_descriptors_passes),
        UNIT_TEST(test_who_calls_from_here_is_not_paced),
        UNIT_TEST(test_another_user_is_not_served_by_shm),
        UNIT_TEST(test_nobody_is_connected_to_himself),
    };

    return UNIT_MAIN("peers of capstan-tcp", tests);
}
