/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Nodes leave in the order in which they came, but one that was used gets a second
 * chance. The target is not told: a recall of what was forgotten is only needless.
 *
 * A file's entry is kept with its inode, whose grant covers it. So it outlasts changes
 * of other names, and its key has the directory in place of a node.
 *
 * A directory's set of names only grows, so a change of this mount adds its name
 * whatever its result will be.
 */
#include "client/grants/cache.h"

#include "base/hash.h"
#include "base/mem.h"

#include <assert.h>
#include <utlist.h>

#define NAMES_ROOM_MIN 16u

struct answer_key {
    struct {
        const struct grant_node *node;
        uint64_t after;
        uint64_t opcode;
    } head;
    uint8_t name[NAME_LEN_MAX];
};

int capstan_grants_create(size_t bytes, struct capstan_grants **grants_out)
{
    struct capstan_grants *grants = mem_calloc(1, sizeof(*grants));

    if (grants == NULL)
        return -ENOMEM;
    pthread_mutex_init(&grants->lock, NULL);
    grants->bytes_max = bytes;
    grants->event_fd = -1;
    *grants_out = grants;
    return 0;
}

void capstan_grants_destroy(struct capstan_grants **grants_p)
{
    struct capstan_grants *grants = *grants_p;
    struct grant_target *target, *next;

    if (grants == NULL)
        return;
    HASH_ITER (hh, grants->targets, target, next) {
        cache_revoke_all(grants, target->id);
        HASH_DEL(grants->targets, target);
        free(target->confirm_bytes);
        free(target->lent);
        free(target);
    }
    assert(grants->nodes == NULL && grants->bytes == 0);
    free(grants);
    *grants_p = NULL;
}

struct grant_target *cache_target(struct capstan_grants *grants, uint16_t id)
{
    struct grant_target *target;

    HASH_FIND(hh, grants->targets, &id, sizeof(id), target);
    if (target != NULL || (target = mem_calloc(1, sizeof(*target))) == NULL)
        return target;
    target->id = id;
    HASH_ADD(hh, grants->targets, id, sizeof(id), target);
    if (target->hh.tbl != NULL)
        return target;
    free(target);
    return NULL;
}

/*
 * Forgetting.
 */

void cache_drop_answer(struct capstan_grants *grants,
                       struct grant_answer *answer)
{
    HASH_DEL(grants->answers, answer);
    DL_DELETE(answer->node->answers, answer);
    grants->bytes -= sizeof(*answer) + answer->key_len + answer->len;
    free(answer);
}

static void drop_names(struct capstan_grants *grants, struct grant_node *node)
{
    grants->bytes -= node->names_room * sizeof(*node->names);
    free(node->names);
    node->names = NULL;
    node->nnames = node->names_room = 0;
}

static void drop_node(struct capstan_grants *grants, struct grant_node *node)
{
    while (node->answers != NULL)
        cache_drop_answer(grants, node->answers);
    drop_names(grants, node);
    HASH_DEL(grants->nodes, node);
    DL_DELETE(grants->oldest, node);
    grants->bytes -= sizeof(*node);
    free(node);
}

void cache_make_room(struct capstan_grants *grants)
{
    struct grant_node *oldest;

    while (grants->bytes > grants->bytes_max &&
           (oldest = grants->oldest) != NULL) {
        if (!oldest->is_used) {
            drop_node(grants, oldest);
            continue;
        }
        oldest->is_used = false;
        DL_DELETE(grants->oldest, oldest);
        DL_APPEND(grants->oldest, oldest);
    }
}

struct grant_node *cache_node(struct capstan_grants *grants, uint16_t target,
                              uint64_t subject, bool may_add)
{
    const struct node_id id = {subject, target};
    struct grant_node *node;

    if (may_add)
        cache_make_room(grants);
    HASH_FIND(hh, grants->nodes, &id, sizeof(id), node);
    if (node != NULL || !may_add ||
        (node = mem_calloc(1, sizeof(*node))) == NULL)
        return node;
    node->id = id;
    HASH_ADD(hh, grants->nodes, id, sizeof(id), node);
    if (node->hh.tbl == NULL) {
        free(node);
        return NULL;
    }
    DL_APPEND(grants->oldest, node);
    grants->bytes += sizeof(*node);
    return node;
}

void cache_revoke(struct capstan_grants *grants, uint16_t target, uint64_t key)
{
    for (unsigned i = 0; i < (grant_is_names(key) ? 1 : GRANT_GROUP); i++) {
        struct grant_node *node = cache_node(grants, target, key + i, false);

        if (node != NULL)
            drop_node(grants, node);
    }
}

void cache_revoke_all(struct capstan_grants *grants, uint16_t target)
{
    struct grant_node *node, *next;

    HASH_ITER (hh, grants->nodes, node, next)
        if (node->id.target == target)
            drop_node(grants, node);
}

/*
 * Answers.
 */

static uint16_t kind_of(const struct proto_req_grant_read *read)
{
    return read->opcode == PROTO_OP_lookup_leased ? PROTO_OP_lookup
                                                  : read->opcode;
}

/* @return the key's length. */
static uint32_t make_key(const struct grant_node *node,
                         const struct proto_req_grant_read *read,
                         struct answer_key *key_out)
{
    key_out->head.node = node;
    key_out->head.after = read->after;
    key_out->head.opcode = kind_of(read);
    if (read->name.len > 0)
        memcpy(key_out->name, read->name.data, read->name.len);
    return (uint32_t)sizeof(key_out->head) + read->name.len;
}

static uint32_t make_entry_key(uint16_t target, uint64_t dir,
                               const struct proto_bytes *name,
                               struct answer_key *key_out)
{
    const struct proto_req_grant_read read = {
        .opcode = PROTO_OP_lookup, .after = dir, .name = *name};
    uint32_t len = make_key(NULL, &read, key_out);

    key_out->head.opcode |= (uint64_t)target << 16;
    return len;
}

static struct grant_answer *find_key(struct capstan_grants *grants,
                                     const struct answer_key *key, uint32_t len)
{
    struct grant_answer *answer;

    HASH_FIND(hh, grants->answers, key, len, answer);
    return answer;
}

struct grant_answer *cache_find(struct capstan_grants *grants,
                                struct grant_node *node,
                                const struct proto_req_grant_read *read)
{
    struct answer_key key;
    uint32_t len = make_key(node, read, &key);

    return find_key(grants, &key, len);
}

struct grant_answer *cache_find_entry(struct capstan_grants *grants,
                                      uint16_t target, uint64_t dir,
                                      const struct proto_bytes *name)
{
    struct answer_key key;
    uint32_t len = make_entry_key(target, dir, name, &key);

    return find_key(grants, &key, len);
}

static struct grant_answer *store_key(struct capstan_grants *grants,
                                      struct grant_node *node,
                                      const struct answer_key *key,
                                      uint32_t key_len,
                                      const struct proto_bytes *reply)
{
    struct grant_answer *answer = find_key(grants, key, key_len);

    if (answer != NULL)
        cache_drop_answer(grants, answer);
    answer = mem_calloc(1, sizeof(*answer) + key_len + reply->len);
    if (answer == NULL)
        return NULL;
    *answer = (struct grant_answer){.node = node,
                                    .opcode = (uint16_t)key->head.opcode,
                                    .serial = ++grants->nanswers,
                                    .key_len = key_len,
                                    .len = reply->len};
    memcpy(answer->bytes, key, key_len);
    if (reply->len > 0)
        memcpy(answer->bytes + key_len, reply->data, reply->len);
    HASH_ADD_KEYPTR(hh, grants->answers, answer->bytes, key_len, answer);
    if (answer->hh.tbl == NULL) {
        free(answer);
        return NULL;
    }
    if (answer->opcode == PROTO_OP_lookup)
        DL_APPEND(node->answers, answer);
    else
        DL_PREPEND(node->answers, answer);
    grants->bytes += sizeof(*answer) + key_len + reply->len;
    return answer;
}

struct grant_answer *cache_store(struct capstan_grants *grants,
                                 struct grant_node *node,
                                 const struct proto_req_grant_read *read,
                                 int rc, const struct proto_bytes *reply)
{
    struct answer_key key;
    uint32_t len = make_key(node, read, &key);
    struct grant_answer *answer = store_key(grants, node, &key, len, reply);

    if (answer != NULL)
        answer->rc = rc;
    return answer;
}

void cache_store_entry(struct capstan_grants *grants, struct grant_node *file,
                       uint64_t dir, const struct proto_bytes *name)
{
    struct answer_key key;
    uint32_t len = make_entry_key((uint16_t)file->id.target, dir, name, &key);
    struct grant_answer *answer =
        store_key(grants, file, &key, len, &(struct proto_bytes){0});

    if (answer != NULL)
        answer->found = file->id.subject;
}

unsigned cache_count_near(struct near_uses uses[NEAR_SLOTS], uint64_t ino)
{
    struct near_uses *slot = &uses[hash_ino(grant_key(ino)) % NEAR_SLOTS];

    if (grant_key(slot->last) != grant_key(ino))
        slot->count = 0;
    slot->count += slot->last != ino && slot->count < GRANT_GROUP;
    slot->last = ino;
    return slot->count;
}

/*
 * The names that a directory may have: an open-addressed set, in which 0 is free.
 */

static uint32_t hash_of(const struct proto_bytes *name)
{
    return (uint32_t)hash_name(0, (const char *)name->data, name->len) |
           1u << 31;
}

static uint32_t *place_of(const struct grant_node *node, uint32_t hash)
{
    uint32_t at = hash & (node->names_room - 1);

    while (node->names[at] != 0 && node->names[at] != hash)
        at = (at + 1) & (node->names_room - 1);
    return &node->names[at];
}

/* Double the set. If that fails, the names are not known any more. */
static void grow_names(struct capstan_grants *grants, struct grant_node *node)
{
    struct grant_node larger = {.nnames = node->nnames,
                                .names_room = node->names_room > 0
                                                  ? 2 * node->names_room
                                                  : NAMES_ROOM_MIN};
    size_t bytes = larger.names_room * sizeof(*larger.names);

    if (bytes <= grants->bytes_max / 4)
        larger.names = mem_calloc(1, bytes);
    for (uint32_t i = 0; larger.names != NULL && i < node->names_room; i++)
        if (node->names[i] != 0)
            *place_of(&larger, node->names[i]) = node->names[i];
    drop_names(grants, node);
    if (larger.names == NULL)
        return;
    node->names = larger.names;
    node->nnames = larger.nnames;
    node->names_room = larger.names_room;
    grants->bytes += bytes;
}

static void add_name(struct capstan_grants *grants, struct grant_node *node,
                     const struct proto_bytes *name)
{
    uint32_t hash = hash_of(name), *place;

    if (node->names != NULL && 2 * node->nnames >= node->names_room)
        grow_names(grants, node);
    if (node->names == NULL)
        return;
    place = place_of(node, hash);
    node->nnames += *place == 0;
    *place = hash;
}

void cache_set_names(struct capstan_grants *grants, struct grant_node *node,
                     const struct proto_rep_readdir *page)
{
    const uint8_t *at = page->entries.data, *end = at + page->entries.len;
    struct proto_entry entry;
    int rc;

    drop_names(grants, node);
    grow_names(grants, node);
    while ((rc = proto_entry_decode(&at, end, &entry)) == 0)
        add_name(grants, node, &entry.text);
    if (rc != -ENOENT)
        drop_names(grants, node);
}

bool cache_lacks_name(const struct grant_node *node,
                      const struct proto_bytes *name)
{
    uint64_t place;

    if (node->names == NULL || *place_of(node, hash_of(name)) != 0)
        return false;
    place = hash_place(hash_name(grant_names_of(node->id.subject),
                                 (const char *)name->data, name->len));
    return place >= node->first_place && place < node->end_place;
}

void cache_change(struct capstan_grants *grants, uint16_t target,
                  const struct grant_change *change, bool is_data)
{
    const struct proto_req_grant_read lookup = {.opcode = PROTO_OP_lookup,
                                                .name = change->name};
    struct grant_node *node =
        cache_node(grants, target, change->subject, false);
    struct grant_answer *answer, *next;

    if (change->name.len > 0 && change->name.len <= NAME_LEN_MAX &&
        (answer =
             cache_find_entry(grants, target, grant_names_of(change->subject),
                              &change->name)) != NULL)
        cache_drop_answer(grants, answer);
    if (node == NULL)
        return;
    DL_FOREACH_SAFE (node->answers, answer, next) {
        if (answer->opcode == PROTO_OP_lookup)
            break;
        if (!is_data || answer->opcode != PROTO_OP_xattr_get)
            cache_drop_answer(grants, answer);
    }
    if (change->name.len > 0 && change->name.len <= NAME_LEN_MAX) {
        if ((answer = cache_find(grants, node, &lookup)) != NULL)
            cache_drop_answer(grants, answer);
        add_name(grants, node, &change->name);
    }
    if (node->answers == NULL && node->names == NULL &&
        node->nmisses + node->found.count == 0)
        drop_node(grants, node);
}
