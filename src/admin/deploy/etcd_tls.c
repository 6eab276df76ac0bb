/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/deploy/etcd_tls.h"

#include <errno.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "auth/certificates.h"
#include "base/format.h"
#include "base/textfile.h"
#include "registry/http.h"
#include "admin/deploy/cluster_file.h"
#include "console/tool.h"

#define OF_CLIENTS "%s/secret" HTTP_TLS_SUFFIX
#define ADDRESSES_MAX 256 /* of a host; more would not fit a certificate */

static int make_private(const char *path)
{
    if (mkdir(path, 0700) == 0 || errno == EEXIST)
        return 0;
    return tool_fail(path, "cannot make directory: %m");
}

int etcd_tls_allow(const char *root)
{
    return make_private(FORMATTED(OF_CLIENTS, root));
}

bool etcd_tls_is_allowed(const char *root)
{
    return access(FORMATTED(OF_CLIENTS, root), F_OK) == 0;
}

/* Replace a file in one step, unless it has this text. Its readers run.
 * @return 0; 1: it had another text; -1. */
static int put(const char *directory, const char *name, const char *text)
{
    char path[PATH_MAX], next[PATH_MAX], old[AUTH_PEM_MAX];
    bool has_old, is_written;
    int fd;

    tool_path(path, "%s/%s", directory, name);
    has_old = textfile_read(path, old, sizeof(old)) >= 0;
    if (has_old && strcmp(old, text) == 0)
        return 0;
    tool_path(next, "%s.XXXXXX", path);
    fd = mkstemp(next);
    if (fd < 0)
        return tool_fail(path, "cannot write: %m");
    is_written = dprintf(fd, "%s", text) > 0;
    if (close(fd) == 0 && is_written && rename(next, path) == 0)
        return has_old;
    tool_error(path, "cannot write: %m");
    unlink(next);
    return -1;
}

/* @return as etcd_tls_write_member(). */
static int write_all(const char *root, const char *directory,
                     const char *const *hosts)
{
    struct auth_certificates made;
    struct auth_secret secret;
    char text[AUTH_TEXT_MAX];

    if (auth_secret_read(FORMATTED("%s/secret", root), &secret, text) != 0 ||
        auth_certificates_make(&secret, hosts, &made, text) != 0)
        return tool_fail("etcd", "gets no certificates: %s", text);
    if (make_private(directory) != 0 ||
        put(directory, "key.pem", made.key) < 0 ||
        put(directory, "cert.pem", made.certificate) < 0)
        return -1;
    return put(directory, "ca.pem", made.authority);
}

int etcd_tls_write_client(const char *root)
{
    const char *const no_hosts[] = {nullptr};
    struct deploy_etcd etcd;

    deploy_etcd_read(root, &etcd);
    if (!deploy_etcd_has_tls(&etcd))
        return 0;
    return write_all(root, FORMATTED(OF_CLIENTS, root), no_hosts) < 0 ? -1 : 0;
}

/* The certificate names all addresses of the host: a member refuses a peer that
 * connects from another one. Scoped ones cannot be named. */
int etcd_tls_write_member(const char *root, const char *directory,
                          const char *host)
{
    char texts[ADDRESSES_MAX][INET6_ADDRSTRLEN];
    const char *hosts[ADDRESSES_MAX + 2] = {host};
    struct ifaddrs *all;
    unsigned n = 0;

    if (getifaddrs(&all) != 0)
        return tool_fail("etcd", "cannot list this host's addresses: %m");
    for (const struct ifaddrs *at = all; at != nullptr && n < ADDRESSES_MAX;
         at = at->ifa_next)
        if (at->ifa_addr != nullptr &&
            getnameinfo(at->ifa_addr, sizeof(struct sockaddr_in6), texts[n],
                        sizeof(texts[n]), nullptr, 0, NI_NUMERICHOST) == 0 &&
            strchr(texts[n], '%') == nullptr) {
            hosts[n + 1] = texts[n];
            n++;
        }
    freeifaddrs(all);
    return write_all(root, FORMATTED("%s/" ETCD_TLS_OF_MEMBER, directory),
                     hosts);
}
