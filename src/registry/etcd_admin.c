/* SPDX-License-Identifier: BSD-3-Clause */
#include "registry/etcd_admin.h"

#include "registry/http.h"
#include "registry/registry.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The state of one command at one member. */
struct visit {
    struct http *http;
    struct etcd_member member;
    uint64_t limit_ms; /* of each request */
    char token[ETCD_TOKEN_MAX];
    char *text;
};

static int visit_init(struct visit *visit, struct etcd_member member,
                      uint64_t limit_ms, char *text)
{
    *visit = (struct visit){.http = http_create(-1),
                            .member = member,
                            .limit_ms = limit_ms,
                            .text = text};
    if (visit->http != NULL)
        return 0;
    snprintf(text, ETCD_TEXT_MAX, "no memory");
    return -ENOMEM;
}

/* Send a request. @return 0 if there is a reply, which may be a refusal. */
static int ask_text(const struct visit *visit, const char *path,
                    const char *body, struct http_reply *reply)
{
    const struct http_request request = {.place = visit->member.place,
                                         .secret = visit->member.secret,
                                         .path = path,
                                         .token = visit->token,
                                         .body = body,
                                         .connect_ms = visit->limit_ms,
                                         .limit_ms = visit->limit_ms};
    int rc = http_post(visit->http, &request, reply);

    if (rc != 0)
        snprintf(visit->text, ETCD_TEXT_MAX, "%s", reply->text);
    return rc;
}

static int ask(const struct visit *visit, const char *path, const char *body,
               struct etcd_answer *answer)
{
    struct http_reply reply;
    int rc = ask_text(visit, path, body, &reply);

    if (rc != 0)
        return rc;
    rc =
        etcd_json_read(reply.body != NULL ? reply.body : "", reply.len, answer);
    free(reply.body);
    if (rc != 0)
        snprintf(visit->text, ETCD_TEXT_MAX, "this is not etcd 3.4");
    else
        free(answer->value);
    return rc;
}

static int refuse(const struct visit *visit, int rc,
                  const struct etcd_answer *answer)
{
    snprintf(visit->text, ETCD_TEXT_MAX, "%s", answer->text);
    return rc;
}

/* Send a request, and treat a refusal as a failure. */
static int tell(const struct visit *visit, const char *path, const char *body)
{
    struct etcd_answer answer;
    int rc = ask(visit, path, body, &answer);

    if (rc != 0 || answer.code == ETCD_OK)
        return rc;
    return refuse(visit, answer.code == ETCD_UNAVAILABLE ? -ETIMEDOUT : -EIO,
                  &answer);
}

int etcd_look(struct etcd_member member, uint64_t limit_ms, bool *is_open_out,
              char *text)
{
    struct etcd_answer answer;
    struct visit visit;
    int rc = visit_init(&visit, member, limit_ms, text);

    if (rc == 0)
        rc = ask(&visit, "/v3/kv/range", "{\"key\":\"Y2Fwc3Rhbi8=\"}", &answer);
    http_destroy(visit.http);
    if (rc != 0)
        return rc;
    if (answer.code != ETCD_OK && answer.code != ETCD_INVALID)
        return refuse(&visit, -ETIMEDOUT, &answer);
    *is_open_out = answer.code == ETCD_OK;
    return 0;
}

/*
 * Users.
 */

/* Log in. @return 0; 1 if authentication is off; -EACCES, or as ask(). */
static int log_in(struct visit *visit, const char *user, const char *password)
{
    char *body = etcd_json_login(user, password);
    struct etcd_answer answer;
    int rc = body != NULL ? ask(visit, "/v3/auth/authenticate", body, &answer)
                          : -ENOMEM;

    free(body);
    if (rc != 0)
        return rc;
    memcpy(visit->token, answer.token, sizeof(visit->token));
    if (answer.code == ETCD_OK || answer.code == ETCD_NOT_SO)
        return answer.code == ETCD_OK ? 0 : 1;
    return refuse(visit, answer.code == ETCD_INVALID ? -EACCES : -ETIMEDOUT,
                  &answer);
}

/*
 * Create a user. One that exists already, while authentication is off, gets the
 * new password.
 */
static int make_user(const struct visit *visit, const char *user,
                     const char *password)
{
    char *body = etcd_json_login(user, password);
    struct etcd_answer answer;
    int rc =
        body != NULL ? ask(visit, "/v3/auth/user/add", body, &answer) : -ENOMEM;

    if (rc == 0 && answer.code == ETCD_NOT_SO)
        rc = tell(visit, "/v3/auth/user/changepw", body);
    else if (rc == 0 && answer.code != ETCD_OK)
        rc = refuse(visit, -EIO, &answer);
    free(body);
    return rc;
}

static int make_role(const struct visit *visit)
{
    struct etcd_answer answer;
    int rc = ask(visit, "/v3/auth/role/add", "{\"name\":\"" ETCD_USER "\"}",
                 &answer);

    if (rc == 0 && answer.code != ETCD_OK && answer.code != ETCD_NOT_SO)
        return refuse(visit, -EIO, &answer);
    /* From "capstan/" to "capstan0", the first that does not begin so. */
    return rc != 0 ? rc
                   : tell(visit, "/v3/auth/role/grant",
                          "{\"name\":\"" ETCD_USER "\",\"perm\":{\"permType\":"
                          "\"READWRITE\",\"key\":\"Y2Fwc3Rhbi8=\","
                          "\"range_end\":\"Y2Fwc3RhbjA=\"}}");
}

static int switch_on(const struct visit *visit, const char *password)
{
    int rc = make_user(visit, "root", password);

    if (rc == 0)
        rc = tell(visit, "/v3/auth/user/grant",
                  "{\"user\":\"root\",\"role\":\"root\"}");
    if (rc == 0)
        rc = make_user(visit, ETCD_USER, password);
    if (rc == 0)
        rc = make_role(visit);
    if (rc == 0)
        rc = tell(visit, "/v3/auth/user/grant",
                  "{\"user\":\"" ETCD_USER "\",\"role\":\"" ETCD_USER "\"}");
    return rc == 0 ? tell(visit, "/v3/auth/enable", "{}") : rc;
}

int etcd_lock(struct etcd_member member, const char *password,
              uint64_t limit_ms, char *text)
{
    struct visit visit;
    int rc = visit_init(&visit, member, limit_ms, text);

    if (rc == 0)
        rc = log_in(&visit, ETCD_USER, password);
    if (rc == 1)
        rc = switch_on(&visit, password);
    http_destroy(visit.http);
    return rc;
}

int etcd_unlock(struct etcd_member member, const char *password,
                uint64_t limit_ms, char *text)
{
    struct visit visit;
    int rc = visit_init(&visit, member, limit_ms, text);

    if (rc == 0)
        rc = log_in(&visit, "root", password);
    if (rc == 0)
        rc = tell(&visit, "/v3/auth/disable", "{}");
    http_destroy(visit.http);
    return rc == 1 ? 0 : rc;
}

/*
 * Members.
 */

static int remove_member(const struct visit *visit, const char *other,
                         const char *peer)
{
    struct http_reply reply;
    char body[64];
    uint64_t id, other_id;
    int rc = ask_text(visit, "/v3/cluster/member/list", "{}", &reply);

    if (rc != 0)
        return rc;
    if (reply.body == NULL)
        reply.len = 0;
    id = etcd_json_find_member(reply.body, reply.len, peer);
    other_id = etcd_json_find_member(reply.body, reply.len, other);
    free(reply.body);
    if (other_id == 0) {
        snprintf(visit->text, ETCD_TEXT_MAX, "the etcd there is another one");
        return -EIO;
    }
    if (id == 0)
        return 0;
    snprintf(body, sizeof(body), "{\"ID\":\"%" PRIu64 "\"}", id);
    return tell(visit, "/v3/cluster/member/remove", body);
}

int etcd_replace(struct etcd_member member, const char *other, const char *peer,
                 const char *password, uint64_t limit_ms, char *text)
{
    struct visit visit;
    char body[256];
    int rc = visit_init(&visit, member, limit_ms, text);

    snprintf(body, sizeof(body), "{\"peerURLs\":[\"%s\"]}", peer);
    if (rc == 0 && password != NULL)
        rc = log_in(&visit, "root", password);
    if (rc >= 0)
        rc = remove_member(&visit, other, peer);
    if (rc == 0)
        rc = tell(&visit, "/v3/cluster/member/add", body);
    http_destroy(visit.http);
    return rc;
}
