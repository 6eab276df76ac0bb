/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * JOIN checks that both sides list the same targets, and authenticates the
 * caller.
 *
 * The happy path: the caller proves that it knows the cluster's secret, and the
 * server proves the same; or it sends a credential of its user, which is
 * checked while the reactor goes on. The session then acts for that user alone,
 * unless the user may act for others.
 *
 * Possible failure modes are: another list of targets, a wrong secret, an
 * invalid or missing credential (all refused with a text); a silent credential
 * service ("busy"); a client that returns as another user (refused, because
 * replies are kept for it).
 */
#include "rpc/internal.h"

#include "base/err.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/release.h"
#include "proto/wire.h"
#include "rpc/incarnations.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define NOBODY 65534u /* what root becomes when it is squashed */

/* Records in `more`. */
enum more_kind {
    MORE_PROOF = 1,      /* of the secret */
    MORE_CREDENTIAL = 2, /* of a user */
    MORE_TRUST = 3,      /* answer: u8, 1 if the caller may act for others */
    MORE_TERM = 4, /* u64: the latest that the caller knows; an answer: ours */
    MORE_MAP = 5,  /* an answer: u64, the version of the cluster map */
    MORE_FEATURES = 6,  /* u64: proto/features.h, both ways */
    MORE_PROGRAM = 7,   /* u32 release, u8 is it a server, its host's name */
    MORE_FORGOTTEN = 8, /* an answer: u64, ns since replies were forgotten */
    MORE_HOLDER = 9, /* u64: under which the caller holds leases on entries */
    MORE_MAP_INCARNATION = 24, /* u64: of the first map (incarnations.h) */
    MORE_INCARNATION = 25,     /* u64: of this target; an answer: ours */
};

/*
 * Records.
 */

static void more_put(struct wire_out *out, enum more_kind kind,
                     const void *bytes, size_t len)
{
    wire_put_u16(out, kind);
    wire_put_u16(out, (uint16_t)len);
    wire_put_bytes(out, bytes, len);
}

/*
 * Find a record by kind. @return false if there is none, or if its length is
 * not wanted_len (0: any).
 */
static bool more_find(const struct proto_bytes *more, enum more_kind wanted,
                      size_t wanted_len, struct proto_bytes *record_out)
{
    struct wire_in in = {more->data, more->data + more->len};
    uint16_t kind, len;

    while (wire_get_u16(&in, &kind) && wire_get_u16(&in, &len) &&
           len <= in.end - in.at) {
        *record_out = (struct proto_bytes){in.at, len};
        if (kind == wanted)
            return wanted_len == 0 || len == wanted_len;
        in.at += len;
    }
    return false;
}

/* Append a record with a number, unless that is 0. */
static void number_put(struct wire_out *out, enum more_kind kind,
                       uint64_t number)
{
    uint8_t bytes[8];
    struct wire_out at = {bytes, bytes + sizeof(bytes)};

    if (number == 0)
        return;
    wire_put_u64(&at, number);
    more_put(out, kind, bytes, sizeof(bytes));
}

static uint64_t number_find(const struct proto_bytes *more, enum more_kind kind)
{
    struct proto_bytes record;
    uint64_t number = 0;

    if (more_find(more, kind, sizeof(number), &record)) {
        struct wire_in in = {record.data, record.data + record.len};

        wire_get_u64(&in, &number);
    }
    return number;
}

static void program_put(const struct rpc *rpc, struct wire_out *out)
{
    uint8_t bytes[5 + PROTO_HOST_MAX];
    struct wire_out at = {bytes, bytes + sizeof(bytes)};
    char host[PROTO_HOST_MAX + 1] = "";

    if (gethostname(host, sizeof(host)) != 0)
        host[0] = '\0';
    wire_put_u32(&at, release_number());
    wire_put_u8(&at, rpc->config.serve != NULL);
    wire_put_bytes(&at, host, strnlen(host, PROTO_HOST_MAX));
    more_put(out, MORE_PROGRAM, bytes, (size_t)(at.at - bytes));
}

/*
 * Copy the caller's features, release and host into its session. The host's
 * name is shown to people, so invisible characters are replaced.
 */
static void program_take(const struct proto_bytes *more,
                         struct rpc_session *session)
{
    struct proto_bytes record;
    struct wire_in in;
    uint8_t is_server = 0;
    size_t len = 0;

    session->features = number_find(more, MORE_FEATURES);
    session->holder = number_find(more, MORE_HOLDER);
    session->release = RELEASE_UNTOLD;
    if (more_find(more, MORE_PROGRAM, 0, &record) && record.len >= 5) {
        in = (struct wire_in){record.data, record.data + record.len};
        wire_get_u32(&in, &session->release);
        wire_get_u8(&in, &is_server);
        for (; in.at < in.end && len < PROTO_HOST_MAX; in.at++)
            session->host[len++] =
                isascii(*in.at) && isgraph(*in.at) ? (char)*in.at : '?';
    }
    session->host[len] = '\0';
    session->is_server = is_server != 0;
}

static const struct auth_driver *driver_of(const struct rpc *rpc)
{
    return rpc->config.auth != NULL ? rpc->config.auth : &auth_munge;
}

/*
 * The caller.
 */

static struct auth_bond caller_bond(const struct rpc_link *link)
{
    const struct rpc *rpc = link->rpc;

    return (struct auth_bond){.cluster = rpc->config.cluster->id,
                              .client = link->client,
                              .session = link->session,
                              .name = link->name,
                              .name_len = link->name_len,
                              .target = link->target->id};
}

/*
 * Get a credential. A failure is cached for all links for RPC_MUTE_NS, because
 * a service that is down takes seconds to fail.
 */
static int get_credential(struct rpc *rpc, const struct auth_bond *bond,
                          uint8_t bytes[AUTH_CREDENTIAL_MAX], size_t *len_out,
                          char *text)
{
    if (clock_now(rpc->config.clock) >= rpc->mute_until_ns) {
        rpc->mute_rc = driver_of(rpc)->encode(bond, bytes, AUTH_CREDENTIAL_MAX,
                                              len_out, rpc->mute_text);
        if (rpc->mute_rc == 0)
            return 0;
        rpc->mute_until_ns = clock_now(rpc->config.clock) + RPC_MUTE_NS;
    }
    memcpy(text, rpc->mute_text, AUTH_TEXT_MAX);
    return rpc->mute_rc;
}

/*
 * Append the first incarnations seen of the map and of the target. Without etcd
 * the map shows no restore, so each target reports its own.
 */
static void incarnations_put(const struct rpc_link *link, struct wire_out *out)
{
    uint64_t cluster = link->rpc->config.cluster->id;

    number_put(out, MORE_MAP_INCARNATION, incarnation_first(cluster, 0, 0));
    number_put(out, MORE_INCARNATION,
               incarnation_first(cluster, link->target->id, 0));
}

static void incarnations_take(const struct rpc_link *link,
                              const struct proto_bytes *more)
{
    const struct cluster *cluster = link->rpc->config.cluster;

    incarnation_first(cluster->id, 0,
                      1 + cluster_incarnation_of(number_find(more, MORE_MAP)));
    if (cluster->etcd_count == 0)
        incarnation_first(cluster->id, link->target->id,
                          number_find(more, MORE_INCARNATION));
}

void rpc_be_mount(struct rpc *rpc, uint64_t holder)
{
    rpc->holder = holder;
    rpc->is_mount = true;
}

int join_prove(const struct rpc_link *link, uint8_t *room,
               struct proto_bytes *more_out, char text[AUTH_TEXT_MAX])
{
    struct rpc *rpc = link->rpc;
    struct auth_bond bond = caller_bond(link);
    struct wire_out out = {room, room + PROTO_JOIN_MORE_MAX};
    uint8_t bytes[AUTH_CREDENTIAL_MAX];
    size_t len;
    int rc;

    if (rpc->config.secret != NULL) {
        auth_prove(rpc->config.secret, &bond, AUTH_CALLER, bytes);
        more_put(&out, MORE_PROOF, bytes, AUTH_PROOF_SIZE);
    } else if (rpc->config.cluster->auth.kind == AUTH_MUNGE) {
        rc = get_credential(rpc, &bond, bytes, &len, text);
        if (rc != 0)
            return rc;
        more_put(&out, MORE_CREDENTIAL, bytes, len);
    }
    number_put(&out, MORE_TERM, link->term);
    number_put(&out, MORE_FEATURES,
               PROTO_FEATURES_ALL | (rpc->is_mount ? PROTO_IS_MOUNT : 0));
    number_put(&out, MORE_HOLDER, rpc->holder);
    program_put(rpc, &out);
    if (rpc->config.serve == NULL)
        incarnations_put(link, &out);
    *more_out = (struct proto_bytes){room, (uint32_t)(out.at - room)};
    return 0;
}

int join_accepted(struct rpc_link *link, const struct proto_bytes *more)
{
    struct rpc *rpc = link->rpc;
    struct auth_bond bond = caller_bond(link);
    uint64_t term = number_find(more, MORE_TERM);
    struct proto_bytes record;

    if (rpc->config.secret != NULL &&
        (!more_find(more, MORE_PROOF, AUTH_PROOF_SIZE, &record) ||
         !auth_is_proven(rpc->config.secret, &bond, AUTH_SERVER, record.data)))
        return -EACCES;
    if (more_find(more, MORE_TRUST, 1, &record) && record.data[0] != 0)
        rpc->is_trusted = true;
    map_told(link, number_find(more, MORE_MAP));
    if (rpc->config.serve == NULL)
        incarnations_take(link, more);
    if (link->first != NULL && term < link->term)
        return -ERR_ELSEWHERE;
    link->term = term;
    link->features = number_find(more, MORE_FEATURES);
    return 0;
}

uint64_t join_forgotten_age(const struct proto_bytes *more)
{
    return number_find(more, MORE_FORGOTTEN);
}

/*
 * The server.
 */

int join_init(struct rpc *rpc)
{
    if (rpc->config.serve == NULL ||
        rpc->config.cluster->auth.kind != AUTH_MUNGE)
        return 0;
    return driver_of(rpc)->create(rpc->config.wake, rpc->config.serve_ctx,
                                  &rpc->checker);
}

void join_fini(struct rpc *rpc)
{
    if (rpc->checker != NULL)
        rpc->checker->driver->destroy(rpc->checker);
    rpc->checker = NULL;
}

static struct auth_bond session_bond(const struct rpc *rpc,
                                     const struct rpc_session *session)
{
    return (struct auth_bond){.cluster = rpc->config.cluster->id,
                              .client = session->client,
                              .session = session->id,
                              .name = session->name,
                              .name_len = session->name_len,
                              .target = rpc->config.target};
}

static void refuse(struct rpc *rpc, const struct proto_header *to,
                   struct rpc_session *session, int rc, const char *text)
{
    log_debug("refused a session: %s", text);
    session->is_lost = rc != -ERR_BUSY;
    serve_refuse(rpc, to, session->peer, rc, text, false);
}

static void welcome(struct rpc *rpc, const struct proto_header *to,
                    struct rpc_session *session)
{
    struct auth_bond bond = session_bond(rpc, session);
    uint8_t room[PROTO_JOIN_MORE_MAX], proof[AUTH_PROOF_SIZE];
    uint8_t is_trusted = session->is_trusted;
    struct wire_out out = {room, room + sizeof(room)};
    union proto_rep rep;

    if (rpc->config.secret != NULL) {
        auth_prove(rpc->config.secret, &bond, AUTH_SERVER, proof);
        more_put(&out, MORE_PROOF, proof, sizeof(proof));
    }
    more_put(&out, MORE_TRUST, &is_trusted, 1);
    number_put(&out, MORE_TERM, rpc->config.term);
    number_put(&out, MORE_MAP, rpc->config.cluster->version);
    number_put(&out, MORE_FEATURES, PROTO_FEATURES_ALL);
    if (!rpc->config.is_backup)
        number_put(&out, MORE_INCARNATION, 1 + rpc->config.incarnation);
    if (session->forgotten_ns != 0)
        number_put(&out, MORE_FORGOTTEN,
                   clock_now(rpc->config.clock) - session->forgotten_ns);
    rep.join.more = (struct proto_bytes){room, (uint32_t)(out.at - room)};
    session->is_joined = session->is_known = session->was_known = true;
    serve_welcome(rpc, to, session, &rep);
}

static bool acts_for_others(const struct cluster_auth *auth, uint32_t uid)
{
    if (uid == 0)
        return !auth->is_root_squashed;
    if (uid == geteuid())
        return true;
    for (unsigned i = 0; i < auth->admins_count; i++)
        if (auth->admins[i] == uid)
            return true;
    return false;
}

/* Bind the session to this user and accept it, unless it was another user's. */
static void become(struct rpc *rpc, const struct proto_header *to,
                   struct rpc_session *session, const struct cred *user,
                   bool is_trusted)
{
    struct rpc_identity *caller = session->caller;

    if (session->was_known &&
        (session->is_trusted != is_trusted || session->claimed != user->uid)) {
        refuse(rpc, to, session, -EACCES, "this client was another user");
        return;
    }
    if (!is_trusted && caller == NULL)
        caller = session->caller = mem_calloc(1, sizeof(*caller));
    if (!is_trusted && caller == NULL) {
        refuse(rpc, to, session, -ERR_BUSY, "the server is out of memory");
        return;
    }
    session->is_trusted = is_trusted;
    session->claimed = user->uid;
    if (!is_trusted) {
        caller->claimed = user->uid;
        caller->cred = *user;
        if (user->uid == 0)
            caller->cred = (struct cred){.uid = NOBODY, .gid = NOBODY};
        caller->len = proto_cred_encode(&caller->cred, caller->bytes);
    }
    welcome(rpc, to, session);
}

/*
 * Accept a caller with the servers' own rights: it has proved the secret, or
 * the cluster has no authentication.
 */
static void trust(struct rpc *rpc, const struct proto_header *to,
                  struct rpc_session *session)
{
    const struct cred user = {.uid = geteuid(), .gid = getegid()};

    become(rpc, to, session, &user, true);
}

static void check_credential(struct rpc *rpc, const struct proto_header *to,
                             struct rpc_session *session,
                             const struct proto_bytes *credential)
{
    struct auth_bond bond = session_bond(rpc, session);
    int rc;

    session->join_number = to->request;
    if (session->is_checking)
        return; /* the answer to the first will do */
    rc = rpc->checker->driver->check(rpc->checker, session->id, &bond,
                                     credential->data, credential->len);
    session->is_checking = rc == 0;
    if (rc != 0)
        refuse(rpc, to, session, rc, "many callers wait to be recognised");
}

static void authenticate(struct rpc *rpc, const struct proto_header *to,
                         struct rpc_session *session,
                         const struct proto_bytes *more)
{
    enum auth_kind kind = rpc->config.cluster->auth.kind;
    struct auth_bond bond = session_bond(rpc, session);
    struct proto_bytes record;

    if (session->is_known)
        welcome(rpc, to, session);
    else if (kind == AUTH_NONE)
        trust(rpc, to, session);
    else if (more_find(more, MORE_PROOF, AUTH_PROOF_SIZE, &record)) {
        if (auth_is_proven(rpc->config.secret, &bond, AUTH_CALLER, record.data))
            trust(rpc, to, session);
        else
            refuse(rpc, to, session, -EACCES,
                   "the caller has another secret than the server");
    } else if (kind == AUTH_MUNGE &&
               more_find(more, MORE_CREDENTIAL, 0, &record))
        check_credential(rpc, to, session, &record);
    else
        refuse(rpc, to, session, -EACCES,
               kind == AUTH_MUNGE
                   ? "the cluster file of the server has 'auth: munge'"
                   : "the cluster file of the server has 'auth: secret'");
}

/* True if the caller must be redirected: another copy serves the target, or
 * may. Calls to a particular copy never are. A newer term sets is_doubted. */
static bool is_elsewhere(struct rpc *rpc, const struct rpc_session *session,
                         const struct proto_bytes *more)
{
    if (session->address >> 16 != 0)
        return false;
    if (rpc->config.is_backup || rpc->is_redirecting)
        return true;
    if (number_find(more, MORE_TERM) <= rpc->config.term)
        return false;
    rpc->is_doubted = true;
    return true;
}

static void send_elsewhere(struct rpc *rpc, const struct proto_header *to,
                           struct rpc_session *session)
{
    const struct cluster_target *first =
        cluster_target(rpc->config.cluster, rpc->config.target);

    refuse(
        rpc, to, session, -ERR_ELSEWHERE,
        first->next != NULL
            ? "another copy serves the target"
            : "its only copy waits for etcd, or lacks data: the server's log "
              "has the remedy");
}

/*
 * True if the caller dates from before the last restore, so that its open files
 * and cached names may be invalid.
 */
static bool is_from_before_restore(const struct rpc *rpc,
                                   const struct proto_bytes *more)
{
    uint64_t of_map = number_find(more, MORE_MAP_INCARNATION);
    uint64_t of_target = number_find(more, MORE_INCARNATION);

    return (of_map != 0 &&
            of_map <= cluster_incarnation(rpc->config.cluster)) ||
           (of_target != 0 && of_target <= rpc->config.incarnation);
}

/*
 * Serve JOIN: check the caller's list of targets, then authenticate it. With
 * another list it would miss some names, and create some that no other client
 * finds. Callers from before a restore are refused too.
 */
void join_serve(struct rpc *rpc, const struct proto_header *to,
                struct rpc_session *session, const uint8_t *body)
{
    const struct members *ours = &rpc->config.cluster->members;
    char text[MEMBERS_DIFFER_MAX];
    struct members theirs;
    union proto_req req;

    if (proto_req_decode(PROTO_OP_join, body, to->body, &req) != 0 ||
        members_decode(req.join.targets.data, req.join.targets.len, &theirs) !=
            0) {
        rpc_count(rpc, COUNTER_malformed);
        return;
    }
    theirs.cluster = req.join.cluster;
    theirs.generation = req.join.generation;
    if (members_is_same(ours, &theirs)) {
        program_take(&req.join.more, session);
        if (is_from_before_restore(rpc, &req.join.more))
            refuse(rpc, to, session, -ESTALE,
                   "the cluster was restored from a backup: start this program "
                   "or mount again");
        else if (is_elsewhere(rpc, session, &req.join.more))
            send_elsewhere(rpc, to, session);
        else
            authenticate(rpc, to, session, &req.join.more);
        return;
    }
    members_differ("the server", ours, "the caller", &theirs, text);
    session->is_joined = false;
    refuse(rpc, to, session, -ERR_CLUSTER, text);
}

static void checked(void *ctx, uint64_t id, int rc, const struct cred *user,
                    const char *text)
{
    struct rpc *rpc = ctx;
    const struct cluster_auth *auth = &rpc->config.cluster->auth;
    struct rpc_session *session = session_find(rpc, id);
    struct proto_header to = {
        .opcode = PROTO_OP_join, .target = rpc->config.target, .session = id};

    if (session == NULL || !session->is_checking)
        return;
    session->is_checking = false;
    to.request = session->join_number;
    if (rc == 0)
        become(rpc, &to, session, user, acts_for_others(auth, user->uid));
    else
        refuse(rpc, &to, session, rc, text);
    session_touch(rpc, session);
}

int join_poll(struct rpc *rpc)
{
    return rpc->checker->driver->poll(rpc->checker, checked, rpc);
}
