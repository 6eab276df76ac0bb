/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Checks that each member of etcd serves, and is locked as configured.
 */
#include "admin/check/check.h"

#include <stdio.h>
#include <string.h>

#include <capstan/map.h>

#include "registry/etcd_admin.h"
#include "registry/http.h"
#include "admin/deploy/cluster_file.h"
#include "admin/status/machines.h"

#define LOOK_MS 2000

/* True if the error looks like a failed TLS handshake. libcurl has many texts
 * for one that the other side ends. */
static bool is_tls_failure(const char *place, const char *text)
{
    static const char *const words[] = {
        "certificate", "SSL", "TLS", "reset", "getpeername", "Broken pipe"};

    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++)
        if (strstr(text, words[i]) != NULL)
            return strncmp(place, "https://", 8) == 0;
    return false;
}

static void check_member(struct check *check, struct etcd_member member,
                         bool is_closed)
{
    const char *place = member.place;
    bool is_ups = deploy_is_cluster_file(check->file), is_open;
    char text[ETCD_TEXT_MAX];
    int rc = etcd_look(member, LOOK_MS, &is_open, text);

    if (rc != 0 && is_ups && check->running == 0)
        return; /* `capstan up` starts it before the servers */
    if (rc != 0 && !is_ups && is_tls_failure(place, text))
        check_add(
            check,
            "its certificate must name that address, and " HTTP_TLS_DIRECTORY
            " needs the authority's ca.pem, and cert.pem and key.pem if etcd "
            "asks for them",
            "etcd %s is refused: %s", place, text);
    else if (rc != 0)
        check_add(check,
                  is_ups
                      ? "`capstan up` starts it"
                      : "start it: without a majority of its members no copy "
                        "takes over",
                  "etcd %s does not serve: %s", place, text);
    else if (is_open && is_closed)
        check_add(check,
                  is_ups ? "`capstan up` locks it"
                         : "`capstan secret --etcd` on a server locks it",
                  "etcd %s lets everybody in", place);
    else if (!is_open && !is_closed)
        check_add(check, "give the cluster file auth and secret",
                  "etcd %s lets in nobody without a password", place);
    else if (is_ups && is_closed && strstr(place, HTTP_SECURE) == nullptr &&
             check->warning[0] == '\0')
        snprintf(check->warning, sizeof(check->warning),
                 "other users can reach etcd -> `capstan upgrade finish` and "
                 "then `capstan up` give it certificates");
}

void check_etcd(struct check *check, const struct capstan_session *session)
{
    bool is_closed = strcmp(capstan_session_auth(session), "none") != 0;
    struct etcd_member member = {.secret = capstan_session_secret(session)};

    if (machines_is_etcd_hidden(session))
        return;
    for (size_t i = 0;
         (member.place = capstan_session_etcd(session, i)) != NULL; i++)
        check_member(check, member, is_closed);
}
