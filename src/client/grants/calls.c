/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Calls through the cache.
 *
 * The happy path: a read is answered from the cache while its target's lease lasts.
 * Otherwise it travels in GRANT_READ, whose answer renews the lease and is stored.
 * Rights are checked here, for each caller. A lookup is stored in two parts: the
 * name with its directory, and the attributes with their inode. A file's name is stored
 * with its inode too.
 *
 * An ordinary user's later requests need the pass that came with an inode. So that
 * answer serves only while the pass is young, and servers judge what it does not allow.
 *
 * Possible failure modes are:
 *
 * - A revocation has overtaken the answer, or a change of this mount has overlapped
 *   the read: the answer is used, but not stored.
 *
 * - A change of this mount ends without an answer. It can still happen, and the
 *   target would not recall our grants for it. So nothing of that target is stored
 *   until DOUBT_NS after it has answered again.
 *
 * - The server has no grants for us: the read is sent as it is.
 */
#include "client/grants/cache.h"

#include "base/hash.h"
#include "base/number.h"
#include "client/io/size.h"
#include "client/paths/dirs.h"
#include "client/session/passes.h"
#include "proto/status.h"

#include <assert.h>

#define DOUBT_NS                                                               \
    (600 * NS_PER_SEC) /* longer than TCP repeats a closed socket's bytes */
#define PASS_YOUNG_NS (PASS_DIR_S / 4 * NS_PER_SEC)
#define MEETING_NS (NS_PER_SEC / 4)

static uint16_t slot_of(uint16_t target, uint64_t subject)
{
    return (uint16_t)((hash_ino(subject) + target) % GRANTS_CHANGE_SLOTS);
}

/*
 * Changes of this mount.
 */

static void on_started(void *ctx, struct rpc_call *call)
{
    struct capstan_grants *grants = ctx;
    struct grant_scope scope;

    grant_scope_of(call->opcode, call->req, &scope);
    if (scope.count == 0)
        return;
    pthread_mutex_lock(&grants->lock);
    for (unsigned i = 0; i < scope.count; i++) {
        call->tracked[i] = slot_of(call->target, scope.changes[i].subject);
        grants->changes[call->tracked[i]].under_way++;
        cache_change(grants, call->target, &scope.changes[i], scope.is_data);
        listener_tell(grants, scope.changes[i].subject, 1);
    }
    call->ntracked = (uint8_t)scope.count;
    pthread_mutex_unlock(&grants->lock);
}

static void on_ended(void *ctx, struct rpc_call *call, bool is_answered)
{
    struct capstan_grants *grants = ctx;
    struct grant_target *target;

    pthread_mutex_lock(&grants->lock);
    if (!is_answered && call->tries > 0) {
        target = cache_target(grants, call->target);
        if (target == NULL) {
            call->ntracked = 0; /* without memory the change stays under way */
        } else {
            target->is_doubted = true;
            target->doubt_ns = 0;
        }
    }
    for (unsigned i = 0; i < call->ntracked; i++) {
        assert(grants->changes[call->tracked[i]].under_way > 0);
        grants->changes[call->tracked[i]].under_way--;
        grants->changes[call->tracked[i]].last = ++grants->nchanges;
    }
    pthread_mutex_unlock(&grants->lock);
}

static void on_recalled(void *ctx, uint16_t id)
{
    struct capstan_grants *grants = ctx;
    struct grant_target *target;

    pthread_mutex_lock(&grants->lock);
    target = cache_target(grants, id);
    if (target != NULL)
        listener_call(grants, target);
    pthread_mutex_unlock(&grants->lock);
}

/*
 * Reads.
 */

static bool is_lookup(unsigned opcode)
{
    return opcode == PROTO_OP_lookup || opcode == PROTO_OP_lookup_leased;
}

static unsigned rights_asked(const struct cli_call *call)
{
    if (is_lookup(call->opcode))
        return call->req.lookup.may;
    return call->opcode == PROTO_OP_getattr ? call->req.getattr.may : 0;
}

/* Check what the inode's home would have checked. */
static int check_rights(const struct cli_call *call, const union proto_rep *rep)
{
    bool is_by_name = is_lookup(call->opcode);
    unsigned may = rights_asked(call);
    struct cred cred;
    int rc;

    if (may == 0 || rep->lookup.is_away)
        return 0;
    rc = proto_cred_decode(
        is_by_name ? &call->req.lookup.cred : &call->req.getattr.cred, &cred);
    return rc == 0
               ? acl_pair_may(&cred, &rep->lookup.inode, rep->lookup.data.data,
                              rep->lookup.data.len, may)
               : rc;
}

static void end(struct cli_call *call, int rc, const union proto_rep *rep)
{
    cli_call_end(call, rc == 0 ? check_rights(call, rep) : rc, rep);
}

static struct grant_answer *find(struct capstan_grants *grants, uint16_t target,
                                 const struct proto_req_grant_read *read)
{
    static struct grant_answer missing = {.rc = -ENOENT};
    struct grant_node *node =
        cache_node(grants, target, grant_read_subject(read), false);
    struct grant_answer *answer =
        node != NULL ? cache_find(grants, node, read) : NULL;

    if (node != NULL)
        node->is_used = true;
    if (answer == NULL && is_lookup(read->opcode))
        answer = cache_find_entry(grants, target, read->ino, &read->name);
    if (answer == NULL && node != NULL && is_lookup(read->opcode) &&
        cache_lacks_name(node, &read->name))
        return &missing;
    if (answer == NULL || answer->found == 0)
        return answer;
    return find(grants, target,
                &(struct proto_req_grant_read){.opcode = PROTO_OP_getattr,
                                               .ino = answer->found});
}

/* True if a directory is known to exist. Its removal recalls only its inode. */
static bool is_alive(struct capstan_session *session, uint64_t dir,
                     uint64_t now)
{
    const struct proto_req_grant_read getattr = {.opcode = PROTO_OP_getattr,
                                                 .ino = dir};
    uint16_t home = cli_home(session, dir);

    return dir == INO_ROOT ||
           (find(session->grants, home, &getattr) != NULL &&
            now < cache_target(session->grants, home)->lease_ns);
}

static void give_answer(struct grant_target *target, struct cli_call *call,
                        const struct grant_answer *answer)
{
    const struct proto_req_grant_read *read = &call->granted.read;
    const struct inode *inode;
    union proto_rep rep;
    int rc = answer->rc;

    if (rc == 0)
        rc = proto_rep_decode(answer->opcode, cache_reply(answer), answer->len,
                              &rep);
    inode = &rep.lookup.inode;
    if (rc == 0 && read->opcode == PROTO_OP_lookup_leased)
        rep.lookup_leased.lease_ms =
            inode->type != INODE_DIR && inode->type != INODE_SYMLINK
                ? 0
                : (uint16_t)listener_lend(
                      target,
                      grant_entry_key(read->ino, (const char *)read->name.data,
                                      read->name.len, inode->ino),
                      read->lease_ms, call->granted.began_ns);
    call->rpc.epoch = target->epoch;
    end(call, rc, &rep);
}

/* True if a session has the pass that would come with this answer. Only servers give
 * it leases on entries. */
static bool has_pass(struct capstan_session *session,
                     const struct cli_call *call,
                     const struct grant_answer *answer)
{
    union proto_rep rep;
    const struct inode *inode = &rep.lookup.inode;
    uint8_t bytes[PASS_SIZE];
    struct pass pass;
    unsigned rights;

    if (answer->rc != 0 ||
        (!is_lookup(call->opcode) && call->opcode != PROTO_OP_getattr))
        return true;
    if (call->granted.began_ns > answer->asked_ns + PASS_YOUNG_NS ||
        proto_rep_decode(answer->opcode, cache_reply(answer), answer->len,
                         &rep) != 0 ||
        (call->opcode == PROTO_OP_lookup_leased && inode->type != INODE_FILE) ||
        !passes_find(session->passes, inode->ino, 0, bytes))
        return false;
    pass_peek(bytes, &pass);
    rights = rep.lookup.is_away ? 0
                                : pass_rights(&session->cred, inode, NULL) |
                                      rights_asked(call);
    return pass.uid == session->cred.uid && (pass.rights & rights) == rights &&
           (pass.rights != 0 || rep.lookup.is_away) &&
           check_rights(call, &rep) == 0;
}

static void take(struct rpc_call *rpc, int rc, const union proto_rep *reply);

/* Answer a call from the cache, or else make it ask for a grant if it can have one. */
static bool answer_call(struct capstan_session *session, struct cli_call *call)
{
    struct capstan_grants *grants = session->grants;
    struct cli_granted *granted = &call->granted;
    const struct grant_answer *answer = NULL;
    bool shows_passes = cli_shows_passes(session);
    struct grant_target *target;

    if (call->place != 0 ||
        !grant_read_wrap(call->opcode, &call->req, &granted->read) ||
        granted->read.name.len > NAME_LEN_MAX)
        return false;
    pthread_mutex_lock(&grants->lock);
    granted->is_new = false;
    granted->began_ns = clock_now(session->clock);
    granted->nchanges = grants->nchanges;
    target = cache_target(grants, call->target);
    if (target != NULL) {
        granted->read.token = target->token;
        granted->read.known = target->known;
        if (granted->began_ns < target->lease_ns)
            answer = find(grants, call->target, &granted->read);
    }
    if (answer != NULL && shows_passes && !has_pass(session, call, answer))
        answer = NULL;
    if (answer != NULL && answer->rc == -ENOENT &&
        !is_alive(session, granted->read.ino, granted->began_ns))
        answer = NULL;
    if (answer != NULL)
        give_answer(target, call, answer);
    pthread_mutex_unlock(&grants->lock);
    if (answer == NULL && target != NULL &&
        (!shows_passes || rights_asked(call) == 0)) {
        call->rpc.opcode = PROTO_OP_grant_read;
        call->rpc.done = take;
        call->rpc.req = (const union proto_req *)&granted->read;
    }
    return answer != NULL;
}

/* Return a subject's node, unless a change of this mount has overlapped the call. */
static struct grant_node *node_to_fill(struct capstan_grants *grants,
                                       const struct cli_call *call,
                                       uint64_t subject)
{
    const struct change_slot *slot =
        &grants->changes[slot_of(call->target, subject)];

    return slot->under_way == 0 && slot->last <= call->granted.nchanges
               ? cache_node(grants, call->target, subject, true)
               : NULL;
}

/* Store an inode's attributes. @return true if the entry is stored with them. */
static bool store_found(struct capstan_grants *grants,
                        const struct cli_call *call,
                        const struct proto_entry *entry,
                        const struct proto_bytes *reply)
{
    const struct proto_req_grant_read getattr = {.opcode = PROTO_OP_getattr};
    struct grant_node *node = node_to_fill(grants, call, entry->inode.ino);
    struct grant_answer *answer =
        node != NULL ? cache_store(grants, node, &getattr, 0, reply) : NULL;

    if (answer == NULL)
        return false;
    answer->asked_ns = call->granted.began_ns;
    if (entry->inode.type != INODE_FILE ||
        !(call->granted.flags & GRANT_HAS_ENTRIES))
        return false;
    cache_store_entry(grants, node, call->granted.read.ino, &entry->text);
    return true;
}

/* Store a listed entry as the answer to its lookup. A listing has no ACLs. */
static void store_entry(struct capstan_grants *grants,
                        const struct cli_call *call,
                        const struct proto_entry *entry)
{
    const struct proto_req_grant_read lookup = {.opcode = PROTO_OP_lookup,
                                                .name = entry->text};
    const union proto_rep rep = {
        .getattr = {.inode = entry->inode,
                    .object_size = entry->object_size,
                    .object_mtime_ns = entry->object_mtime_ns}};
    uint8_t bytes[2 * sizeof(rep.getattr)];
    struct grant_answer *answer;
    struct grant_node *node;
    size_t len;

    if (proto_rep_encode(PROTO_OP_getattr, &rep, bytes, sizeof(bytes), &len) !=
            0 ||
        store_found(grants, call, entry,
                    &(struct proto_bytes){bytes, (uint32_t)len}) ||
        !(call->granted.flags & GRANT_HAS_SUBJECT))
        return;
    node = node_to_fill(grants, call, grant_names_of(call->req.readdir.dir));
    answer = node != NULL ? cache_store(grants, node, &lookup, 0,
                                        &(struct proto_bytes){0})
                          : NULL;
    if (answer != NULL)
        answer->found = entry->inode.ino;
}

static void store_page(struct capstan_grants *grants,
                       const struct cli_call *call,
                       const struct proto_rep_readdir *page)
{
    const uint8_t *at = page->entries.data, *end = at + page->entries.len;
    struct proto_entry entry;

    while (proto_entry_decode(&at, end, &entry) == 0)
        if (!entry.is_away && entry.text.len <= NAME_LEN_MAX &&
            !inode_has_acls(&entry.inode) &&
            (entry.inode.type == INODE_FILE ||
             !cli_shows_passes(call->session)))
            store_entry(grants, call, &entry);
}

/* Remember the names of a complete page, and the places that its target answers for. */
static void set_names(struct capstan_grants *grants, struct grant_node *node,
                      const struct cli_call *call,
                      const struct proto_rep_readdir *page)
{
    uint64_t dir = call->granted.read.ino;
    struct fanout fanout = cluster_fanout(call->session->cluster, dir);
    struct part part;

    cache_set_names(grants, node, page);
    node->first_place = 0;
    node->end_place = UINT64_MAX;
    if (!ino_is_splitting(dir))
        return;
    part = part_at(fanout.count, fanout_slot(&fanout, call->target),
                   page->is_end - 1u);
    node->first_place = fanout_first_place(&fanout, part.first);
    node->end_place = fanout_first_place(&fanout, part.first + part.count);
}

/* Store a page with attributes as the answer to READDIR_NAMES, where they do not count. */
static void store_names(struct capstan_grants *grants, struct grant_node *node,
                        const struct proto_bytes *reply,
                        const struct proto_rep_readdir *page)
{
    const struct proto_req_grant_read read = {.opcode = PROTO_OP_readdir_names};
    struct grant_answer *answer = cache_store(grants, node, &read, 0, reply);
    const uint8_t *next, *end;
    struct proto_entry entry;
    uint8_t *at;

    if (answer == NULL)
        return;
    next = at =
        answer->bytes + answer->key_len + (page->entries.data - reply->data);
    for (end = at + page->entries.len;
         proto_entry_decode(&next, end, &entry) == 0; at += next - at)
        proto_entry_set_object(at, at + (next - at), 0, 0, true);
}

static void store(struct capstan_grants *grants, struct cli_call *call,
                  const struct proto_rep_grant_read *wrapped, int rc,
                  const union proto_rep *rep)
{
    const struct proto_req_grant_read *read = &call->granted.read;
    uint64_t found = rc == 0 && is_lookup(read->opcode) && !rep->lookup.is_away
                         ? rep->lookup.inode.ino
                         : 0;
    struct proto_bytes reply = wrapped->reply;
    struct grant_answer *answer;
    struct grant_node *node;

    if (rc == 0 && read->opcode == PROTO_OP_lookup_leased)
        reply.len -= (uint32_t)sizeof(rep->lookup_leased.lease_ms);
    call->granted.flags = wrapped->flags;
    if (found != 0 && (wrapped->flags & GRANT_HAS_FOUND)) {
        const struct proto_entry entry = {.text = read->name,
                                          .inode = rep->lookup.inode};
        bool is_new = cache_find_entry(grants, call->target, read->ino,
                                       &read->name) == NULL;

        call->granted.is_new =
            store_found(grants, call, &entry, &reply) && is_new;
    }
    if (rc == 0 && read->opcode == PROTO_OP_readdir)
        store_page(grants, call, &rep->readdir);
    if (!(wrapped->flags & GRANT_HAS_SUBJECT) ||
        (node = node_to_fill(grants, call, grant_read_subject(read))) == NULL)
        return;
    if (read->opcode == PROTO_OP_readdir) {
        if (rc == 0 && read->after == 0 && rep->readdir.is_end) {
            store_names(grants, node, &reply, &rep->readdir);
            set_names(grants, node, call, &rep->readdir);
        }
        return;
    }
    call->granted.is_new =
        ((wrapped->flags & GRANT_HAS_FOUND) ||
         (rc == 0 && is_lookup(read->opcode) && found == 0)) &&
        cache_find(grants, node, read) == NULL;
    if (found != 0) /* the attributes are stored with their inode */
        reply = (struct proto_bytes){0};
    answer = cache_store(grants, node, read, rc, &reply);
    if (answer != NULL) {
        answer->found = found;
        answer->asked_ns = call->granted.began_ns;
    }
    if (rc == 0 && read->opcode == PROTO_OP_readdir_names && read->after == 0 &&
        rep->readdir.is_end)
        set_names(grants, node, call, &rep->readdir);
}

static bool is_doubted(struct grant_target *target, uint64_t now)
{
    if (target->is_doubted && target->doubt_ns == 0)
        target->doubt_ns = now + DOUBT_NS;
    if (now >= target->doubt_ns)
        target->is_doubted = false;
    return target->is_doubted;
}

static void extend_lease(struct capstan_grants *grants,
                         struct grant_target *target, uint64_t until_ns,
                         uint64_t now)
{
    if (until_ns > target->lease_ns)
        target->lease_ns = until_ns;
    if (grants->lease_ns <= now)
        listener_wake(grants); /* to listen for recalls */
    if (until_ns > grants->lease_ns)
        grants->lease_ns = until_ns;
}

static void take_grant(struct capstan_session *session, struct cli_call *call,
                       const struct proto_rep_grant_read *wrapped, int rc,
                       const union proto_rep *rep)
{
    struct capstan_grants *grants = session->grants;
    struct grant_target *target = cache_target(grants, call->target);
    uint64_t now = clock_now(session->clock);

    if (wrapped->flags & GRANT_WANTS_CONFIRM)
        listener_call(grants, target);
    if ((wrapped->flags & GRANT_WANTS_CONFIRM) && wrapped->token == 0)
        target->meeting_ns = now + MEETING_NS;
    if (wrapped->token == 0 || wrapped->token != target->token)
        return;
    target->epoch = call->rpc.epoch;
    if (wrapped->flags & GRANT_HAS_LEASE)
        extend_lease(grants, target, call->granted.began_ns + GRANT_LEASE_NS,
                     now);
    if (wrapped->number >= target->known && !is_doubted(target, now))
        store(grants, call, wrapped, rc, rep);
}

static void take(struct rpc_call *rpc, int rc, const union proto_rep *reply)
{
    struct cli_call *call = rpc->ctx;
    struct capstan_session *session = call->session;
    union proto_rep rep;

    if (rpc->opcode != PROTO_OP_grant_read) {
        cli_call_end(call, rc, reply);
        return;
    }
    if (rc == 0 && (rc = proto_status_code(reply->grant_read.status)) == 0)
        rc = proto_rep_decode(call->opcode, reply->grant_read.reply.data,
                              reply->grant_read.reply.len, &rep);
    if (reply != NULL && rc != -ERR_PROTOCOL) {
        pthread_mutex_lock(&session->grants->lock);
        take_grant(session, call, &reply->grant_read, rc, &rep);
        pthread_mutex_unlock(&session->grants->lock);
    }
    end(call, rc, &rep);
}

uint64_t cli_grants_guess(struct capstan_session *session, uint16_t target,
                          uint64_t dir, struct proto_bytes name)
{
    const struct proto_req_grant_read lookup = {.opcode = PROTO_OP_lookup,
                                                .name = name};
    struct capstan_grants *grants = session->grants;
    const struct grant_answer *answer = NULL;
    struct grant_node *node;
    uint64_t ino;

    pthread_mutex_lock(&grants->lock);
    node = cache_node(grants, target, grant_names_of(dir), false);
    if (node != NULL)
        answer = cache_find(grants, node, &lookup);
    if (answer == NULL)
        answer = cache_find_entry(grants, target, dir, &name);
    ino = answer != NULL ? answer->found
                         : cli_hint_find(session->dirs, dir,
                                         (const char *)name.data, name.len);
    pthread_mutex_unlock(&grants->lock);
    return ino;
}

/* How far grants cover the reads that were looked at. */
struct coverage {
    uint64_t now, margin_ns, spare_ns;
    int rc;
};

/* Add a read of one target. @return its cached answer, or NULL. */
static const struct grant_answer *cover(struct capstan_grants *grants,
                                        uint16_t id,
                                        const struct proto_req_grant_read *read,
                                        struct coverage *coverage)
{
    struct grant_target *target = cache_target(grants, id);
    const struct grant_answer *answer = find(grants, id, read);
    uint64_t needed_ns = coverage->now + coverage->margin_ns;

    if (target == NULL || answer == NULL || answer->rc != 0) {
        if (target == NULL || coverage->now >= target->meeting_ns)
            coverage->rc = -ENOENT;
        coverage->spare_ns = 0;
        return NULL;
    }
    if (target->lease_ns <= needed_ns)
        target->lease_ns = coverage->spare_ns = 0;
    else
        coverage->spare_ns =
            least(coverage->spare_ns, target->lease_ns - needed_ns);
    return answer;
}

/* The grants that came with a file's size cover its objects' bytes too. */
static struct coverage cover_file(struct capstan_session *session, uint64_t ino,
                                  uint64_t margin_ns)
{
    struct capstan_grants *grants = session->grants;
    struct proto_req_grant_read read = {.opcode = PROTO_OP_getattr, .ino = ino};
    struct coverage coverage = {clock_now(session->clock), margin_ns,
                                UINT64_MAX, 0};
    union proto_rep rep;
    const struct inode *inode = &rep.getattr.inode;
    const struct grant_answer *answer;

    pthread_mutex_lock(&grants->lock);
    answer = cover(grants, cli_home(session, ino), &read, &coverage);
    read.opcode = PROTO_OP_obj_stat;
    if (answer == NULL || proto_rep_decode(answer->opcode, cache_reply(answer),
                                           answer->len, &rep) != 0)
        coverage.spare_ns = 0;
    else if (!inode_is_sealed(inode))
        for (unsigned i = 1; i < layout_used(&inode->layout); i++)
            cover(grants, inode->layout.targets[i], &read, &coverage);
    pthread_mutex_unlock(&grants->lock);
    return coverage;
}

int capstan_inode_granted(struct capstan_session *session, uint64_t ino,
                          uint64_t margin_ns, uint64_t *spare_ns_out)
{
    struct coverage coverage;

    *spare_ns_out = 0;
    if (session->grants == NULL)
        return -ENOTSUP;
    coverage = cover_file(session, ino, margin_ns);
    if (coverage.rc == 0 && coverage.spare_ns == 0 && cli_enter(session) == 0) {
        if (cli_size_run(session, &(struct cli_size){.ino = ino},
                         cli_deadline(session),
                         "lease of a file") == -ETIMEDOUT)
            return -ETIMEDOUT;
        coverage = cover_file(session, ino, margin_ns);
    }
    *spare_ns_out = coverage.spare_ns;
    return coverage.rc;
}

void capstan_session_use_grants(struct capstan_session *session,
                                struct capstan_grants *grants)
{
    static const struct rpc_tracker tracker = {on_started, on_ended,
                                               on_recalled};

    session->grants = grants;
    session->hints = &grants->hints;
    session->answer = answer_call;
    rpc_track(session->rpc, &tracker, grants);
}

int capstan_session_fetch_ahead(struct capstan_session *session, size_t bytes)
{
    struct capstan_grants *grants;

    if (capstan_grants_create(bytes, &grants) != 0)
        return -ENOMEM;
    capstan_session_use_grants(session, grants);
    grants->answer = answer_call;
    session->answer = NULL;
    session->owns_grants = session->keeps_grants = true;
    return 0;
}
