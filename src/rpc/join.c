/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * JOIN checks that both sides are new enough and list the same targets, and
 * authenticates the caller.
 *
 * The happy path: the caller proves that it knows the cluster's secret, and the
 * server proves the same; or it sends a credential of its user, which is
 * checked while the reactor goes on. The session then acts for that user alone,
 * unless the user may act for others.
 *
 * The caller adds a challenge (challenge.c), and accepts only an answer that
 * covers it: by the secret, or else signed with the key that its map names. A
 * caller that has neither sends no credential.
 *
 * Possible failure modes are: a release before the floor, another list of
 * targets, a wrong secret, an invalid or missing credential (all refused with a
 * text); a silent credential service ("busy"); a client that returns as another user (refused, because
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

/* A client whose own link loses full frames gets no plea through. */
#define PLEA_BYTES 1500u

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
    MORE_CHALLENGE = 46,
    MORE_CHALLENGE_PROOF = 47, /* as MORE_PROOF, of a bond with a challenge */
    MORE_CHALLENGE_CREDENTIAL = 48, /* as MORE_CREDENTIAL, likewise */
    MORE_SIGNATURE = 49,            /* the answer to that credential */
    MORE_KEY = 50,                  /* an answer: the servers' key */
    MORE_RESTART = 56, /* u64: 1, the caller is a mount's new daemon */
    MORE_PLEA =
        57, /* padding: the caller does not reach the primary (paths.c) */
    MORE_STARTS = 64, /* an answer: u64, rpc_config.starts */
};

#define PROOF_KIND(bond) ((bond).challenge ? MORE_CHALLENGE_PROOF : MORE_PROOF)
#define CREDENTIAL_KIND(bond)                                                  \
    ((bond).challenge ? MORE_CHALLENGE_CREDENTIAL : MORE_CREDENTIAL)

/* What servers of all releases say to a caller without a record that they know. */
#define LACKS_PROOF "the cluster file of the server has 'auth: %s'"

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

static bool is_below_floor(const struct proto_bytes *more)
{
    return (PROTO_FEATURES_FLOOR & ~number_find(more, MORE_FEATURES)) != 0;
}

static const struct auth_driver *driver_of(const struct rpc *rpc)
{
    return rpc->config.auth != NULL ? rpc->config.auth : &auth_munge;
}

/*
 * The caller.
 */

/* Demand proofs from now on, if we can check them. There is no way back. */
void join_follow(struct rpc *rpc)
{
    const struct cluster_auth *auth = &rpc->config.cluster->auth;

    if (auth->kind == AUTH_NONE ||
        (auth->key[0] == '\0' && rpc->config.secret == nullptr))
        return;
    if (auth->key[0] != '\0')
        memcpy(rpc->server_key, auth->key, AUTH_KEY_SIZE);
    rpc->demands_proof = rpc->config.net->distrusts_ports = true;
}

/* @param challenge  room for the one that the bond points to. */
static struct auth_bond caller_bond(const struct rpc_link *link,
                                    struct auth_challenge *challenge)
{
    const struct rpc *rpc = link->rpc;

    challenge_make(link, challenge);
    return (struct auth_bond){.cluster = rpc->config.cluster->id,
                              .challenge =
                                  link->has_challenged ? challenge : NULL,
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
    if (!rpc->demands_proof) {
        snprintf(
            text, AUTH_TEXT_MAX,
            "the cluster file lacks server_key, so a false server could act "
            "as you: add the line that `capstan secret --key` prints on a "
            "server");
        return -EACCES;
    }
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

void rpc_know_own_changes(struct rpc *rpc)
{
    rpc->knows_own_changes = true;
}

void rpc_tell_restart(struct rpc *rpc)
{
    rpc->tells_restart = true;
}

int join_prove(struct rpc_link *link, uint8_t *room,
               struct proto_bytes *more_out, char text[AUTH_TEXT_MAX])
{
    struct rpc *rpc = link->rpc;
    struct wire_out out = {room, room + PROTO_JOIN_MORE_MAX};
    uint8_t bytes[AUTH_CREDENTIAL_MAX];
    struct auth_challenge challenge;
    struct auth_bond bond;
    size_t len;
    int rc;

    /* One nonce serves a connection, so that a slow answer still counts. */
    if (rpc->demands_proof && !link->has_challenged) {
        auth_nonce_make(link->nonce);
        link->has_challenged = true;
        link->hello_first = link->hello_number + 1;
    }
    bond = caller_bond(link, &challenge);
    if (bond.challenge != NULL)
        more_put(&out, MORE_CHALLENGE, &challenge, sizeof(challenge));
    if (rpc->config.secret != NULL) {
        auth_prove(rpc->config.secret, &bond, AUTH_CALLER, bytes);
        more_put(&out, PROOF_KIND(bond), bytes, AUTH_PROOF_SIZE);
    } else if (rpc->config.cluster->auth.kind == AUTH_MUNGE) {
        rc = get_credential(rpc, &bond, bytes, &len, text);
        if (rc != 0)
            return rc;
        more_put(&out, CREDENTIAL_KIND(bond), bytes, len);
    }
    number_put(&out, MORE_TERM, link->term);
    number_put(&out, MORE_FEATURES,
               PROTO_FEATURES_FLOOR | (rpc->is_mount ? PROTO_IS_MOUNT : 0) |
                   (rpc->knows_own_changes ? PROTO_OWN_CHANGES : 0));
    number_put(&out, MORE_HOLDER, rpc->holder);
    number_put(&out, MORE_RESTART, rpc->tells_restart);
    program_put(rpc, &out);
    if (rpc->config.serve == NULL)
        incarnations_put(link, &out);
    if (path_needs_plea(link) && out.end - out.at >= 4 + PLEA_BYTES)
        more_put(&out, MORE_PLEA, rpc_padding().data, PLEA_BYTES);
    *more_out = (struct proto_bytes){room, (uint32_t)(out.at - room)};
    return 0;
}

static bool is_server_proven(const struct rpc_link *link,
                             const struct proto_bytes *more)
{
    const struct rpc *rpc = link->rpc;
    struct auth_challenge challenge;
    struct auth_bond bond = caller_bond(link, &challenge);
    struct proto_bytes record;

    if (rpc->config.secret != NULL)
        return more_find(more, MORE_PROOF, AUTH_PROOF_SIZE, &record) &&
               auth_is_proven(rpc->config.secret, &bond, AUTH_SERVER,
                              record.data);
    return bond.challenge == NULL ||
           (more_find(more, MORE_SIGNATURE, AUTH_SIGNATURE_SIZE, &record) &&
            auth_is_signed(rpc->server_key, &bond, record.data));
}

bool join_is_unknown(const struct rpc_link *link, const uint8_t *said,
                     size_t len)
{
    char text[PROTO_TEXT_MAX];
    int own_len =
        snprintf(text, sizeof(text), LACKS_PROOF,
                 auth_kind_name(link->rpc->config.cluster->auth.kind));

    return link->has_challenged && len == (size_t)own_len &&
           memcmp(said, text, len) == 0;
}

int join_accepted(struct rpc_link *link, const struct proto_bytes *more)
{
    struct rpc *rpc = link->rpc;
    uint64_t term = number_find(more, MORE_TERM);
    struct proto_bytes record;

    if (!is_server_proven(link, more))
        return -EACCES;
    if (is_below_floor(more))
        return -ERR_VERSION;
    if (more_find(more, MORE_TRUST, 1, &record) && record.data[0] != 0)
        rpc->is_trusted = true;
    map_told(link, number_find(more, MORE_MAP));
    if (rpc->config.serve == NULL)
        incarnations_take(link, more);
    if (link->first != NULL && term < link->term)
        return -ERR_ELSEWHERE;
    link->term = term;
    link->starts = number_find(more, MORE_STARTS);
    rpc->tells_restart = false;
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
    const struct rpc_config *config = &rpc->config;

    if (config->serve != NULL && config->secret != NULL)
        auth_signer_init(&rpc->signer, config->secret);
    rpc->own = cluster_copy(config->cluster, config->target, config->copy);
    join_follow(rpc);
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

/* @return a JOIN's challenge, or NULL. */
static const struct auth_challenge *challenge_of(const struct proto_bytes *more)
{
    struct proto_bytes record;

    if (!more_find(more, MORE_CHALLENGE, sizeof(struct auth_challenge),
                   &record))
        return NULL;
    return (const struct auth_challenge *)record.data;
}

static struct auth_bond session_bond(const struct rpc *rpc,
                                     const struct rpc_session *session,
                                     const struct proto_bytes *more)
{
    return (struct auth_bond){.cluster = rpc->config.cluster->id,
                              .challenge = challenge_of(more),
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

/* Append our proof, in the form that the caller can check. */
static void proof_put(const struct rpc *rpc, const struct rpc_session *session,
                      const struct proto_bytes *more, struct wire_out *out)
{
    struct auth_bond bond = session_bond(rpc, session, more);
    uint8_t proof[AUTH_SIGNATURE_SIZE];
    struct proto_bytes record;

    if (more_find(more, MORE_CHALLENGE_CREDENTIAL, 0, &record)) {
        auth_sign(&rpc->signer, &bond, proof);
        more_put(out, MORE_SIGNATURE, proof, AUTH_SIGNATURE_SIZE);
    } else {
        auth_prove(rpc->config.secret, &bond, AUTH_SERVER, proof);
        more_put(out, MORE_PROOF, proof, AUTH_PROOF_SIZE);
    }
    more_put(out, MORE_KEY, rpc->signer.key, AUTH_KEY_SIZE - 1);
}

/* True for a plea to a secondary, which counts once its caller is known. */
static bool is_plea(const struct rpc *rpc, const struct rpc_session *session,
                    const struct proto_bytes *more)
{
    struct proto_bytes record;

    return rpc->config.is_backup && session->address >> 16 == 0 &&
           more_find(more, MORE_PLEA, 0, &record);
}

static void welcome(struct rpc *rpc, const struct proto_header *to,
                    struct rpc_session *session, const struct proto_bytes *more)
{
    uint8_t room[PROTO_JOIN_MORE_MAX];
    uint8_t is_trusted = session->is_trusted;
    struct wire_out out = {room, room + sizeof(room)};
    union proto_rep rep;

    if (is_plea(rpc, session, more)) {
        rpc->plea_ns = clock_now(rpc->config.clock) + RPC_PLEA_NS;
        send_elsewhere(rpc, to, session);
        return;
    }
    program_take(more, session);
    if (!session->is_joined && number_find(more, MORE_RESTART) != 0)
        rpc_count(rpc, COUNTER_mount_restarts);
    if (rpc->config.secret != NULL)
        proof_put(rpc, session, more, &out);
    more_put(&out, MORE_TRUST, &is_trusted, 1);
    number_put(&out, MORE_TERM, rpc->config.term);
    number_put(&out, MORE_STARTS, rpc->config.starts);
    number_put(&out, MORE_MAP, rpc->config.cluster->version);
    number_put(&out, MORE_FEATURES, PROTO_FEATURES_FLOOR);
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

/* Refuse a caller that has called another address. @return true if refused. */
static bool is_relayed(struct rpc *rpc, const struct proto_header *to,
                       struct rpc_session *session,
                       const struct proto_bytes *more)
{
    char text[PROTO_TEXT_MAX];
    int rc = 0;

    if (challenge_of(more) != NULL &&
        rpc->config.cluster->auth.kind != AUTH_NONE)
        rc = challenge_check(rpc->own, net_caps(rpc->config.net)->listens,
                             challenge_of(more), text);
    if (rc != 0)
        refuse(rpc, to, session, rc, text);
    return rc != 0;
}

/* Bind the session to this user and accept it, unless it was another user's. */
static void become(struct rpc *rpc, const struct proto_header *to,
                   struct rpc_session *session, const struct proto_bytes *more,
                   const struct cred *user, bool is_trusted)
{
    struct rpc_session *owner =
        session->predecessor != NULL ? session->predecessor : session;
    struct rpc_identity *caller = owner->caller;

    if (is_relayed(rpc, to, session, more))
        return;
    if (owner->was_known &&
        (owner->is_trusted != is_trusted || owner->claimed != user->uid)) {
        refuse(rpc, to, session, -EACCES, "this client was another user");
        return;
    }
    if (!is_trusted && caller == NULL)
        caller = owner->caller = mem_calloc(1, sizeof(*caller));
    if (!is_trusted && caller == NULL) {
        refuse(rpc, to, session, -ERR_BUSY, "the server is out of memory");
        return;
    }
    if (session != owner)
        session = session_succeed(rpc, session);
    session->is_trusted = is_trusted;
    session->claimed = user->uid;
    if (!is_trusted) {
        caller->claimed = user->uid;
        caller->cred = *user;
        if (user->uid == 0)
            caller->cred = (struct cred){.uid = NOBODY, .gid = NOBODY};
        caller->len = proto_cred_encode(&caller->cred, caller->bytes);
    }
    welcome(rpc, to, session, more);
}

/*
 * Accept a caller with the servers' own rights: it has proved the secret, or
 * the cluster has no authentication.
 */
static void trust(struct rpc *rpc, const struct proto_header *to,
                  struct rpc_session *session, const struct proto_bytes *more)
{
    const struct cred user = {.uid = geteuid(), .gid = getegid()};

    become(rpc, to, session, more, &user, true);
}

static void check_credential(struct rpc *rpc, const struct proto_header *to,
                             struct rpc_session *session,
                             const struct proto_bytes *more,
                             const struct proto_bytes *credential)
{
    struct auth_bond bond = session_bond(rpc, session, more);
    int rc = -ERR_BUSY;

    if (!session->is_checking || bond.challenge == NULL)
        session->join_number = to->request;
    if (session->is_checking)
        return; /* the answer to the first will do */
    free(session->join_more);
    session->join_more = mem_calloc(1, more->len);
    session->join_more_len = more->len;
    if (session->join_more != NULL) {
        memcpy(session->join_more, more->data, more->len);
        rc = rpc->checker->driver->check(rpc->checker, session->id, &bond,
                                         credential->data, credential->len);
    }
    session->is_checking = rc == 0;
    if (rc != 0)
        refuse(rpc, to, session, rc, "many callers wait to be recognised");
}

static void authenticate(struct rpc *rpc, const struct proto_header *to,
                         struct rpc_session *session,
                         const struct proto_bytes *more)
{
    enum auth_kind kind = rpc->config.cluster->auth.kind;
    struct auth_bond bond = session_bond(rpc, session, more);
    char text[PROTO_TEXT_MAX];
    struct proto_bytes record;

    snprintf(text, sizeof(text), LACKS_PROOF, auth_kind_name(kind));
    if (session->is_known) {
        if (!is_relayed(rpc, to, session, more))
            welcome(rpc, to, session, more);
    } else if (kind == AUTH_NONE)
        trust(rpc, to, session, more);
    else if (more_find(more, PROOF_KIND(bond), AUTH_PROOF_SIZE, &record)) {
        if (auth_is_proven(rpc->config.secret, &bond, AUTH_CALLER, record.data))
            trust(rpc, to, session, more);
        else
            refuse(rpc, to, session, -EACCES,
                   "the caller has another secret than the server");
    } else if (kind == AUTH_MUNGE &&
               more_find(more, CREDENTIAL_KIND(bond), 0, &record))
        check_credential(rpc, to, session, more, &record);
    else
        refuse(rpc, to, session, -EACCES, text);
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
 * finds. Callers before the floor, or from before a restore, are refused too.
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
        if (is_below_floor(&req.join.more))
            refuse(rpc, to, session, -EACCES,
                   "this program's Capstan is older than " RELEASE_FLOOR_TEXT
                   ": upgrade Capstan on its host, and start it again");
        else if (is_from_before_restore(rpc, &req.join.more))
            refuse(rpc, to, session, -ESTALE,
                   "the cluster was restored from a backup: start this program "
                   "or mount again");
        else if (is_elsewhere(rpc, session, &req.join.more) &&
                 !is_plea(rpc, session, &req.join.more))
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
    struct proto_bytes more;
    uint8_t *kept;

    if (session == NULL || !session->is_checking)
        return;
    session->is_checking = false;
    to.request = session->join_number;
    kept = session->join_more;
    more = (struct proto_bytes){kept, session->join_more_len};
    session->join_more = NULL;
    if (rc == 0)
        become(rpc, &to, session, &more, user,
               acts_for_others(auth, user->uid));
    else
        refuse(rpc, &to, session, rc, text);
    free(kept);
    session_touch(rpc, session_find(rpc, id));
}

int join_poll(struct rpc *rpc)
{
    return rpc->checker->driver->poll(rpc->checker, checked, rpc);
}
