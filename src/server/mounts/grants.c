/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A key's record lists its holders by their place in the table. A place is used
 * again only after its lease has ended, so an outdated entry costs one needless
 * revocation at most. A mount keeps its place until the table is full. A program under
 * the preload library empties its cache soon after its lease, so its place is free then.
 *
 * A key that a client has changed gets no grant for others for QUIET_NS. So a
 * directory in which many clients work pays for one recall. Until its changes have
 * caused one, PAUSE_NS is enough, so that a new file is soon cached by its readers.
 *
 * A directory's inode has a key of its own, since every call in it needs its rights.
 * So has a striped file while its neighbors keep the group from being granted.
 * Mounts know only the keys of groups, so such a key is revoked by its group's.
 *
 * Freezing an empty directory changes no name. A mount learns of the removal from
 * the directory's inode, so its grant on the names is not recalled.
 */
#include "server/mounts/grants.h"

#include "base/hash.h"
#include "base/mem.h"
#include "base/number.h"
#include "base/rng.h"
#include "base/table.h"

#include <assert.h>
#include <endian.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <utlist.h>

#define LEASE_NS                                                               \
    (GRANT_LEASE_NS + GRANT_LEASE_NS / 20) /* clocks differ in rate */
#define QUIET_NS (2 * NS_PER_SEC)
#define PAUSE_NS (NS_PER_SEC / 4)
#define REPEAT_NS (NS_PER_SEC / 10) /* of a RECALL */
#define QUIET_SLOTS 16384u
#define WRITE_SLOTS 4096u

struct holder {
    uint64_t id; /* key */
    UT_hash_handle hh;
    uint64_t token;
    uint64_t listener; /* the client that takes its recalls */
    uint64_t lease_ns;
    uint64_t nrevoked, nconfirmed;
    uint64_t recall_ns; /* when the next RECALL is due */
    struct holder *next_called;
    bool is_called;
    uint32_t place;
    uint64_t revoked[PROTO_REVOKED_MAX]; /* a ring of keys */
};

struct grant {
    uint32_t place;    /* of the holder */
    uint64_t number;   /* of its revocation; 0: it holds */
    uint64_t until_ns; /* the end of the holder's lease at that time */
};

struct key_record {
    uint64_t key;
    UT_hash_handle hh; /* oldest first */
    struct grant *grants;
    unsigned count;
};

struct grants {
    struct grants_config config;
    uint64_t former_ns; /* the end of leases from before the start */
    atomic_bool has_holders, has_opens;
    _Atomic uint64_t due_ns;
    pthread_mutex_t lock; /* guards the rest */
    struct holder *by_id, *called;
    struct holder **places;
    struct key_record *records;
    unsigned nholders, ngrants;
    uint64_t ntokens;
    struct quiet {
        uint64_t key, until_ns;
        uint64_t changer; /* a holder; 0: several */
        bool has_recalled;
    } quiet[QUIET_SLOTS];
    uint16_t writes[WRITE_SLOTS]; /* under way, by a hash of the inode */
    struct read_leases leases;
    uint64_t awaited_ns; /* changes wait for those until then */
};

struct grants *grants_create(const struct grants_config *config)
{
    struct grants *grants = mem_calloc(1, sizeof(*grants));

    if (grants == NULL)
        return NULL;
    grants->config = *config;
    grants->former_ns =
        config->has_former ? clock_now(config->clock) + LEASE_NS : 0;
    grants->due_ns = config->has_former ? grants->former_ns : UINT64_MAX;
    if (config->has_served)
        grants->leases.former_ns = clock_now(config->clock) + PROTO_LEASE_NS;
    pthread_mutex_init(&grants->lock, NULL);
    return grants;
}

static void drop_record(struct grants *grants, struct key_record *record)
{
    HASH_DEL(grants->records, record);
    free(record->grants);
    free(record);
}

void grants_destroy(struct grants **grants_p)
{
    struct grants *grants = *grants_p;

    if (grants == NULL)
        return;
    while (grants->records != NULL)
        drop_record(grants, grants->records);
    HASH_CLEAR(hh, grants->by_id);
    for (unsigned i = 0; i < grants->nholders; i++)
        free(grants->places[i]);
    free(grants->places);
    free(grants);
    *grants_p = NULL;
}

static void audit_holders(const struct grants *grants)
{
    const struct holder *holder;
    unsigned ncalled = 0;

    for (unsigned i = 0; i < grants->nholders; i++) {
        holder = grants->places[i];
        assert(holder->place == i && holder->nconfirmed <= holder->nrevoked);
        ncalled += holder->is_called;
    }
    for (holder = grants->called; holder != NULL;
         holder = holder->next_called) {
        assert(holder->is_called && grants->due_ns <= holder->recall_ns);
        ncalled--;
    }
    assert(ncalled == 0);
}

static void audit_record(const struct grants *grants,
                         const struct key_record *record, uint64_t now)
{
    assert(record->count > 0);
    for (unsigned i = 0; i < record->count; i++) {
        const struct grant *grant = &record->grants[i];
        const struct holder *holder = grants->places[grant->place];

        assert(grant->number <= holder->nrevoked);
        /* A holder is recalled for as long as a change may wait for it. */
        assert(holder->is_called || grant->number <= holder->nconfirmed ||
               now >= grant->until_ns);
        for (unsigned j = 0; j < i; j++)
            assert(record->grants[j].place != grant->place);
    }
}

/* Assert what holds between any two steps. This walks all tables. */
static void audit(const struct grants *grants, uint64_t now)
{
    unsigned count = 0;

    audit_holders(grants);
    for (const struct key_record *at = grants->records; at != NULL;
         at = at->hh.next) {
        audit_record(grants, at, now);
        count += at->count;
    }
    assert(count == grants->ngrants && count <= grants->config.grants_max);
}

/* Take the lock. @return the time. */
static uint64_t enter(struct grants *grants)
{
    pthread_mutex_lock(&grants->lock);
    if (grants->config.is_audited)
        audit(grants, clock_now(grants->config.clock));
    return clock_now(grants->config.clock);
}

static struct key_record *find_record(struct grants *grants, uint64_t key)
{
    struct key_record *record;

    HASH_FIND(hh, grants->records, &key, sizeof(key), record);
    return record;
}

/* Return an inode's own key, which lies in its group and is not the group's. */
static uint64_t own_key(uint64_t ino)
{
    return ino + (ino == grant_key(ino));
}

static struct holder *find_holder(struct grants *grants, uint64_t id)
{
    struct holder *holder;

    HASH_FIND(hh, grants->by_id, &id, sizeof(id), holder);
    return holder;
}

/*
 * Revoking.
 */

static void revoke_one(struct grants *grants, uint64_t key, struct grant *grant,
                       uint64_t now)
{
    struct holder *holder = grants->places[grant->place];

    assert(grant->number == 0);
    holder->revoked[holder->nrevoked++ % PROTO_REVOKED_MAX] = grant_key(key);
    grant->number = holder->nrevoked;
    grant->until_ns = holder->lease_ns;
    if (now >= holder->lease_ns)
        return;
    if (!holder->is_called)
        LL_PREPEND2(grants->called, holder, next_called);
    holder->is_called = true;
    holder->recall_ns = 0;
    grants->due_ns = 0;
}

/* Remove the revoked grants that can no longer be used, and an empty record.
 * @return false if others are awaited. */
static bool settle(struct grants *grants, struct key_record *record,
                   uint64_t now)
{
    bool is_settled = true;

    assert(record->count <= grants->ngrants);
    for (unsigned i = record->count; i-- > 0;) {
        struct grant *grant = &record->grants[i];

        if (grant->number == 0)
            continue;
        if (now < grant->until_ns &&
            grants->places[grant->place]->nconfirmed < grant->number) {
            is_settled = false;
            continue;
        }
        *grant = record->grants[--record->count];
        grants->ngrants--;
    }
    if (record->count == 0)
        drop_record(grants, record);
    return is_settled;
}

/* Revoke a key from all holders but one. @return as settle(). */
static bool revoke_key(struct grants *grants, uint64_t key, uint64_t but,
                       uint64_t now)
{
    struct key_record *record = find_record(grants, key);

    if (record == NULL)
        return true;
    for (struct grant *at = record->grants; at < record->grants + record->count;
         at++)
        if (at->number == 0 && grants->places[at->place]->id != but)
            revoke_one(grants, key, at, now);
    return settle(grants, record, now);
}

static struct quiet *quiet_of(struct grants *grants, uint64_t key)
{
    return &grants->quiet[hash_ino(key) % QUIET_SLOTS];
}

static bool is_in_scope(const struct rpc_request *request, uint64_t subject)
{
    struct grant_scope scope;

    grant_scope_of(request->opcode, &request->body, &scope);
    for (unsigned i = 0; i < scope.count; i++)
        if (scope.changes[i].subject == subject)
            return true;
    return false;
}

/* True if a request only freezes or thaws these names, and no holder needs to know. */
static bool is_silent_freeze(uint64_t subject,
                             const struct rpc_request *request)
{
    return request != NULL && grant_is_names(subject) &&
           (request->opcode == PROTO_OP_freeze ||
            request->opcode == PROTO_OP_rmdir) &&
           !is_in_scope(request, subject);
}

static void note_change(struct grants *grants, uint64_t key, uint64_t changer,
                        uint64_t now)
{
    struct quiet *quiet = quiet_of(grants, key);
    const struct key_record *record = find_record(grants, key);

    if (quiet->key != key || now >= quiet->until_ns)
        *quiet = (struct quiet){.key = key, .changer = changer};
    else if (quiet->changer != changer)
        quiet->changer = 0;
    for (unsigned i = 0;
         record != NULL && i < record->count && !quiet->has_recalled; i++) {
        const struct holder *holder = grants->places[record->grants[i].place];

        quiet->has_recalled = holder->id != changer && now < holder->lease_ns;
    }
    quiet->until_ns = now + (quiet->has_recalled ? QUIET_NS : PAUSE_NS);
}

static bool awaits_lease(struct grants *grants, uint64_t ino,
                         enum lease_scope scope,
                         const struct rpc_request *request, uint64_t now)
{
    uint64_t until_ns =
        read_leases_await(&grants->leases, ino, scope,
                          request != NULL ? request->client : 0, now);

    if (until_ns > grants->awaited_ns)
        grants->awaited_ns = until_ns;
    return now < until_ns;
}

static bool may_change(struct grants *grants, uint64_t subject,
                       enum lease_scope scope,
                       const struct rpc_request *request, uint64_t now)
{
    uint64_t changer = request != NULL ? request->holder : 0, spared;
    bool may = now >= grants->former_ns;

    if (!grant_is_names(subject) &&
        awaits_lease(grants, subject, scope, request, now))
        may = false;
    if (grants->nholders == 0 || is_silent_freeze(subject, request))
        return may;
    spared = changer != 0 && is_in_scope(request, subject) ? changer : 0;
    if (!grant_is_names(subject)) {
        note_change(grants, own_key(subject), changer, now);
        may &= revoke_key(grants, own_key(subject), spared, now);
    }
    note_change(grants, grant_key(subject), changer, now);
    return revoke_key(grants, grant_key(subject), spared, now) && may;
}

bool grants_are_active(const struct grants *grants)
{
    return grants->has_holders ||
           clock_now(grants->config.clock) < grants->former_ns;
}

bool grants_guard_changes(const struct grants *grants)
{
    return grants->has_opens || grants_are_active(grants) ||
           (grants->config.has_served &&
            clock_now(grants->config.clock) < grants->leases.former_ns);
}

bool grants_may_change(struct grants *grants, uint64_t subject,
                       const struct rpc_request *request)
{
    bool may = may_change(grants, subject, LEASE_INODE, request, enter(grants));

    pthread_mutex_unlock(&grants->lock);
    return may;
}

static uint16_t *writes_of(struct grants *grants, uint64_t ino)
{
    return &grants->writes[hash_ino(ino) % WRITE_SLOTS];
}

bool grants_begin_write(struct grants *grants, uint64_t ino,
                        const struct rpc_request *request)
{
    bool may = may_change(grants, ino, LEASE_OBJECT, request, enter(grants));

    *writes_of(grants, ino) += may;
    pthread_mutex_unlock(&grants->lock);
    return may;
}

void grants_end_write(struct grants *grants, uint64_t ino)
{
    pthread_mutex_lock(&grants->lock);
    --*writes_of(grants, ino);
    pthread_mutex_unlock(&grants->lock);
}

static bool settle_key(struct grants *grants, uint64_t key, uint64_t now)
{
    struct key_record *record = find_record(grants, key);

    return record == NULL || settle(grants, record, now);
}

bool grants_are_settled(struct grants *grants, uint64_t subject)
{
    uint64_t now = enter(grants);
    bool is_settled =
        settle_key(grants, grant_key(subject), now) &&
        (grant_is_names(subject) ||
         (settle_key(grants, own_key(subject), now) &&
          !read_leases_are_awaited(&grants->leases, subject, now)));

    pthread_mutex_unlock(&grants->lock);
    return is_settled && now >= grants->former_ns;
}

static const struct holder *awaited_for(struct grants *grants, uint64_t key)
{
    const struct key_record *record = find_record(grants, key);

    for (unsigned i = 0; record != NULL && i < record->count; i++) {
        const struct holder *holder = grants->places[record->grants[i].place];

        if (holder->nconfirmed < record->grants[i].number)
            return holder;
    }
    return NULL;
}

uint64_t grants_awaited(struct grants *grants, uint64_t subject)
{
    const struct holder *holder;
    uint64_t client;

    enter(grants);
    holder = awaited_for(grants, grant_key(subject));
    if (holder == NULL && !grant_is_names(subject))
        holder = awaited_for(grants, own_key(subject));
    client = holder != NULL ? holder->listener : 0;
    pthread_mutex_unlock(&grants->lock);
    return client;
}

/* A holder stays in the list until its last lease is over, so that a timer comes for
 * each change that waits for it. */
int grants_send_recalls(struct grants *grants, struct rpc *rpc)
{
    uint64_t now = enter(grants),
             due_ns = now < grants->former_ns ? grants->former_ns : UINT64_MAX;
    struct holder **at = &grants->called, *holder;
    int nsent = 0;

    while ((holder = *at) != NULL) {
        holder->is_called =
            holder->nconfirmed < holder->nrevoked && now < holder->lease_ns;
        if (!holder->is_called) {
            *at = holder->next_called;
            continue;
        }
        if (now >= holder->recall_ns) {
            rpc_send_recall(rpc, holder->listener);
            holder->recall_ns = now + REPEAT_NS < holder->lease_ns
                                    ? now + REPEAT_NS
                                    : holder->lease_ns;
            nsent++;
        }
        if (holder->recall_ns < due_ns)
            due_ns = holder->recall_ns;
        at = &holder->next_called;
    }
    if (now < grants->awaited_ns) /* earlier leases end meanwhile */
        due_ns = least(due_ns, least(grants->awaited_ns, now + NS_PER_MS));
    grants->due_ns = due_ns;
    pthread_mutex_unlock(&grants->lock);
    return nsent;
}

uint64_t grants_next_timer(const struct grants *grants)
{
    return grants->due_ns;
}

/*
 * Granting.
 */

static struct key_record *add_record(struct grants *grants, uint64_t key)
{
    struct key_record *record = mem_calloc(1, sizeof(*record));

    if (record == NULL)
        return NULL;
    record->key = key;
    HASH_ADD(hh, grants->records, key, sizeof(key), record);
    if (record->hh.tbl != NULL)
        return record;
    free(record);
    return NULL;
}

static bool add_grant(struct grants *grants, uint64_t key,
                      const struct holder *holder, uint64_t now)
{
    struct key_record *record = find_record(grants, key);
    struct grant *more;

    if (record == NULL && (record = add_record(grants, key)) == NULL)
        return false;
    more = mem_grow(record->grants, record->count + 1, sizeof(*more));
    if (more == NULL) {
        settle(grants, record, now);
        return false;
    }
    record->grants = more;
    more[record->count++] = (struct grant){.place = holder->place};
    grants->ngrants++;
    return true;
}

static bool give(struct grants *grants, uint64_t subject, bool is_own,
                 const struct holder *holder, uint64_t now)
{
    uint64_t key = is_own ? own_key(subject) : grant_key(subject);
    const struct quiet *quiet = quiet_of(grants, key);
    struct key_record *record;

    if ((quiet->key == key && quiet->changer != holder->id &&
         now < quiet->until_ns) ||
        (!grant_is_names(subject) && *writes_of(grants, subject) > 0) ||
        !settle_key(grants, key, now))
        return false;
    record = find_record(grants, key);
    for (unsigned i = 0; record != NULL && i < record->count; i++)
        if (record->grants[i].place == holder->place)
            return true;
    if (grants->ngrants >= grants->config.grants_max &&
        !revoke_key(grants, grants->records->key, 0, now))
        return false;
    return add_grant(grants, key, holder, now);
}

static bool is_of_object(const struct proto_req_grant_read *read)
{
    return read->opcode == PROTO_OP_obj_stat ||
           read->opcode == PROTO_OP_obj_version ||
           read->opcode == PROTO_OP_obj_usage;
}

void grants_begin_read(struct grants *grants, struct rpc_request *request,
                       const struct proto_req_grant_read *read)
{
    uint64_t now = enter(grants), peer;
    struct holder *holder = find_holder(grants, request->holder);
    struct proto_rep_grant_read *rep = &request->grant;

    rep->flags = GRANT_WANTS_CONFIRM;
    if (holder != NULL && holder->token == read->token) {
        rep->token = holder->token;
        rep->number = holder->nrevoked;
        if (read->known == holder->nrevoked &&
            rpc_client_peer(request->rpc, holder->listener, &peer)) {
            holder->lease_ns = now + LEASE_NS;
            rep->flags = GRANT_HAS_LEASE;
        }
        rep->flags |= GRANT_HAS_ENTRIES;
        if (read->opcode != PROTO_OP_getattr &&
            (give(grants, grant_read_subject(read), false, holder, now) ||
             (is_of_object(read) &&
              give(grants, read->ino, true, holder, now))))
            rep->flags |= GRANT_HAS_SUBJECT;
    }
    pthread_mutex_unlock(&grants->lock);
}

bool grants_add_found(struct grants *grants, const struct rpc_request *request,
                      const struct inode *inode)
{
    uint64_t now = enter(grants);
    const struct holder *holder = find_holder(grants, request->holder);
    bool is_given =
        holder != NULL && holder->token == request->grant.token &&
        (give(grants, inode->ino, inode->type == INODE_DIR, holder, now) ||
         (inode->type == INODE_FILE && inode->layout.is_striped &&
          give(grants, inode->ino, true, holder, now)));

    pthread_mutex_unlock(&grants->lock);
    return is_given;
}

void grants_expect_opens(struct grants *grants)
{
    grants->has_opens = true;
}

bool grants_lease(struct grants *grants, uint64_t ino, enum lease_scope scope,
                  uint64_t client)
{
    uint64_t now = enter(grants);
    bool is_given = *writes_of(grants, ino) == 0 &&
                    read_leases_give(&grants->leases, ino, scope, client, now);

    pthread_mutex_unlock(&grants->lock);
    return is_given;
}

uint64_t grants_leases_awaited(const struct grants *grants)
{
    return grants->leases.nawaited;
}

/*
 * Holders.
 */

/* A program's session is its own listener. */
static bool is_spare(const struct grants *grants, const struct holder *holder,
                     uint64_t now)
{
    return grants->nholders == GRANT_HOLDERS_MAX
               ? now >= holder->lease_ns
               : holder->id == holder->listener &&
                     now >= holder->lease_ns + LEASE_NS;
}

/* Take the spare place whose lease ended first. @return NULL if there is none. */
static struct holder *reuse_place(struct grants *grants, uint64_t now)
{
    struct holder *oldest = NULL;

    for (unsigned i = 0; i < grants->nholders; i++)
        if (is_spare(grants, grants->places[i], now) &&
            (oldest == NULL || grants->places[i]->lease_ns < oldest->lease_ns))
            oldest = grants->places[i];
    if (oldest != NULL && oldest->hh.tbl != NULL)
        HASH_DEL(grants->by_id, oldest);
    return oldest;
}

static struct holder *add_place(struct grants *grants)
{
    struct holder **places =
        mem_grow(grants->places, grants->nholders + 1, sizeof(*places));
    struct holder *holder =
        places != NULL ? mem_calloc(1, sizeof(*holder)) : NULL;

    if (places != NULL)
        grants->places = places;
    if (holder == NULL)
        return NULL;
    holder->place = grants->nholders++;
    places[holder->place] = holder;
    grants->has_holders = true;
    return holder;
}

static struct holder *add_holder(struct grants *grants, uint64_t id,
                                 uint64_t now)
{
    struct holder *holder = reuse_place(grants, now);

    if (holder == NULL && grants->nholders < GRANT_HOLDERS_MAX)
        holder = add_place(grants);
    if (holder == NULL)
        return NULL;
    holder->id = id;
    holder->token = rng_mix(grants->config.seed + ++grants->ntokens) | 1;
    holder->lease_ns = now;
    HASH_ADD(hh, grants->by_id, id, sizeof(id), holder);
    return holder->hh.tbl != NULL ? holder : NULL;
}

static void list_revoked(const struct holder *holder, uint64_t known,
                         uint64_t *keys, struct proto_bytes *bytes_out)
{
    for (uint64_t i = known; i < holder->nrevoked; i++)
        keys[i - known] = htole64(holder->revoked[i % PROTO_REVOKED_MAX]);
    *bytes_out = (struct proto_bytes){
        (const uint8_t *)keys,
        (uint32_t)((holder->nrevoked - known) * sizeof(*keys))};
}

int grants_confirm(struct grants *grants, const struct rpc_request *request,
                   uint64_t *keys, struct proto_rep_grant_confirm *rep)
{
    const struct proto_req_grant_confirm *req = &request->body.grant_confirm;
    uint64_t now = enter(grants);
    struct holder *holder = find_holder(grants, request->holder);
    bool is_known;

    if (holder == NULL &&
        (holder = add_holder(grants, request->holder, now)) == NULL) {
        pthread_mutex_unlock(&grants->lock);
        return -ENOSPC;
    }
    is_known = req->token == holder->token && req->known <= holder->nrevoked;
    if (is_known && req->known > holder->nconfirmed)
        holder->nconfirmed = req->known;
    if (req->token == holder->token && req->known == GRANT_KNOWN_END) {
        holder->nconfirmed = holder->nrevoked;
        holder->lease_ns = now;
    }
    holder->listener = request->client;
    *rep = (struct proto_rep_grant_confirm){
        .token = holder->token,
        .number = holder->nrevoked,
        .is_all =
            !is_known || holder->nrevoked - req->known > PROTO_REVOKED_MAX};
    if (!rep->is_all)
        list_revoked(holder, req->known, keys, &rep->keys);
    grants->due_ns = 0;
    pthread_mutex_unlock(&grants->lock);
    return 0;
}
