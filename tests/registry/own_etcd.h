/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An etcd of the test's own: up to three members on free ports of loopback, in
 * a temporary directory. They end with the test, however it ends.
 */
#ifndef TESTS_REGISTRY_OWN_ETCD_H
#define TESTS_REGISTRY_OWN_ETCD_H

#include "tests/base/unit.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>

#define OWN_MEMBERS 3

struct own_etcd {
    char directory[256];
    unsigned ports[2 * OWN_MEMBERS]; /* for clients, then for each other */
    char places[OWN_MEMBERS][32];
    const char *list[OWN_MEMBERS]; /* the places */
    pid_t pids[OWN_MEMBERS];
};

static inline bool own_etcd_is_installed(void)
{
    return system("command -v etcd >/dev/null") == 0;
}

/* All are held until all are known. */
static inline void own_etcd_find_ports(struct own_etcd *etcd)
{
    int fds[2 * OWN_MEMBERS];

    for (unsigned i = 0; i < 2 * OWN_MEMBERS; i++) {
        struct sockaddr_in at = {.sin_family = AF_INET,
                                 .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t len = sizeof(at);

        fds[i] = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        if (bind(fds[i], (struct sockaddr *)&at, len) != 0 ||
            getsockname(fds[i], (struct sockaddr *)&at, &len) != 0)
            abort();
        etcd->ports[i] = ntohs(at.sin_port);
    }
    for (unsigned i = 0; i < 2 * OWN_MEMBERS; i++)
        close(fds[i]);
}

static inline void own_etcd_become(const struct own_etcd *etcd, unsigned member)
{
    char name[8], data[300], client[64], peer[64], all[256] = "";
    int log_fd;

    snprintf(data, sizeof(data), "%s/m%u.log", etcd->directory, member);
    log_fd = open(data, O_WRONLY | O_CREAT | O_APPEND, 0600);
    dup2(log_fd, STDOUT_FILENO);
    dup2(log_fd, STDERR_FILENO);
    snprintf(name, sizeof(name), "m%u", member);
    snprintf(data, sizeof(data), "%s/m%u", etcd->directory, member);
    snprintf(client, sizeof(client), "http://%s", etcd->places[member]);
    snprintf(peer, sizeof(peer), "http://127.0.0.1:%u",
             etcd->ports[OWN_MEMBERS + member]);
    for (unsigned i = 0; i < OWN_MEMBERS; i++)
        snprintf(all + strlen(all), sizeof(all) - strlen(all),
                 "%sm%u=http://127.0.0.1:%u", i > 0 ? "," : "", i,
                 etcd->ports[OWN_MEMBERS + i]);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    execlp("etcd", "etcd", "--name", name, "--data-dir", data,
           "--listen-client-urls", client, "--advertise-client-urls", client,
           "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
           "--initial-cluster", all, "--heartbeat-interval", "200",
           "--election-timeout", "3000", "--unsafe-no-fsync", "--bcrypt-cost",
           "4", NULL);
    _exit(127);
}

static inline void own_etcd_start(struct own_etcd *etcd, unsigned member)
{
    etcd->pids[member] = fork();
    if (etcd->pids[member] == 0)
        own_etcd_become(etcd, member);
}

static inline void own_etcd_end(struct own_etcd *etcd, unsigned member)
{
    if (etcd->pids[member] <= 0)
        return;
    kill(etcd->pids[member], SIGKILL);
    waitpid(etcd->pids[member], NULL, 0);
    etcd->pids[member] = 0;
}

/* The member's threads can still answer after kill() has returned. */
static inline void own_etcd_pause(struct own_etcd *etcd, unsigned member)
{
    kill(etcd->pids[member], SIGSTOP);
    waitpid(etcd->pids[member], NULL, WUNTRACED);
}

static inline void own_etcd_fini(struct own_etcd *etcd)
{
    for (unsigned i = 0; i < OWN_MEMBERS; i++)
        own_etcd_end(etcd, i);
    unit_tempdir_remove(etcd->directory);
}

static inline bool own_etcd_listens(const struct own_etcd *etcd,
                                    unsigned member)
{
    const struct sockaddr_in at = {.sin_family = AF_INET,
                                   .sin_port =
                                       htons((uint16_t)etcd->ports[member]),
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    bool is_there = connect(fd, (const struct sockaddr *)&at, sizeof(at)) == 0;

    close(fd);
    return is_there;
}

/* @return false: a member has ended, for another program had taken a port. */
static inline bool own_etcd_is_up(struct own_etcd *etcd)
{
    const struct timespec pause = {0, 10000000};

    for (unsigned i = 0; i < OWN_MEMBERS; i++)
        while (!own_etcd_listens(etcd, i)) {
            if (waitpid(etcd->pids[i], NULL, WNOHANG) != 0) {
                etcd->pids[i] = 0;
                return false;
            }
            nanosleep(&pause, NULL);
        }
    return true;
}

static inline void own_etcd_init(struct own_etcd *etcd)
{
    for (;;) {
        unit_tempdir_make(etcd->directory);
        own_etcd_find_ports(etcd);
        for (unsigned i = 0; i < OWN_MEMBERS; i++) {
            snprintf(etcd->places[i], sizeof(etcd->places[i]), "127.0.0.1:%u",
                     etcd->ports[i]);
            etcd->list[i] = etcd->places[i];
        }
        for (unsigned i = 0; i < OWN_MEMBERS; i++)
            own_etcd_start(etcd, i);
        if (own_etcd_is_up(etcd))
            return;
        own_etcd_fini(etcd);
    }
}

#endif
