/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Entries: look up, insert, unlink, list.
 *
 * The happy path of each call: check the name, read the record, judge, and only
 * then write. Whatever is judged against is read through the transaction, so
 * a call sees what the calls before it in the same transaction did.
 *
 * Possible failure modes are those of each call, and a record that does not
 * decode: it is logged with its key, and that call ends with -EIO.
 */
#include "meta/names_private.h"

#include "base/err.h"
#include "base/log.h"

#include <string.h>

#define HURRIED_ENTRIES_MAX 32u /* of a directory that is listed in a hurry */

int names_check(const struct name *name)
{
    if (name->len == 0)
        return -EINVAL;
    if (name->len > NAME_LEN_MAX)
        return -ENAMETOOLONG;
    if (memchr(name->text, '/', name->len) != NULL ||
        memchr(name->text, '\0', name->len) != NULL)
        return -EINVAL;
    if (name->text[0] == '.' &&
        (name->len == 1 || (name->len == 2 && name->text[1] == '.')))
        return -EINVAL;
    return 0;
}

/*
 * Keys and values.
 */

int names_damaged(const struct names *names, const void *key, size_t len)
{
    char text[NAMES_KEY_TEXT_MAX];

    names_key_text(key, len, text);
    log_error("names of target %u: the value of key %s is damaged",
              names->target, text);
    return -EIO;
}

int names_get(struct names *names, const struct names_key *key, void *value,
              size_t room, size_t *len_out)
{
    int rc = kv_get(names->kv, key->bytes, key->len, value, room, len_out);

    if (rc == -EOVERFLOW)
        return names_damaged(names, key->bytes, key->len);
    return rc;
}

void names_watch(struct names *names, names_watch_fn *watch, void *ctx)
{
    names->watch = watch;
    names->watch_ctx = ctx;
    names->new_ino = 0;
}

void names_announce(struct names *names, uint64_t dir_ino)
{
    if (names->watch != NULL)
        names->watch(names->watch_ctx, dir_ino, true);
}

void names_announce_file(struct names *names, uint64_t ino, enum inode_type type)
{
    if (names->watch != NULL && type == INODE_FILE && names_is_home(names, ino) &&
        ino != names->new_ino)
        names->watch(names->watch_ctx, ino, false);
}

void names_announce_entry(struct names *names, const struct name *name)
{
    enum inode_type type;
    uint64_t ino;

    if (names->watch != NULL && names_entry_read(names, name, &ino, &type) == 0)
        names_announce_file(names, ino, type);
}

/* These kinds are all that the answers in a mount's cache depend on. */
static void tell_watcher(struct names *names, const struct names_key *key)
{
    unsigned char kind = key->bytes[0];

    if (kind == NAMES_ENTRY || kind == NAMES_LOCK || kind == NAMES_FROZEN)
        names_announce(names, names_key_number_at(key->bytes, 1));
    else if (names->watch != NULL &&
             (kind == NAMES_INODE || kind == NAMES_SYMLINK || kind == NAMES_XATTR) &&
             names_key_number_at(key->bytes, 1) != names->new_ino)
        names->watch(names->watch_ctx, names_key_number_at(key->bytes, 1), false);
}

int names_put(struct names *names, const struct names_key *key,
              const void *value, size_t len)
{
    tell_watcher(names, key);
    return kv_put(names->kv, key->bytes, key->len, value, len);
}

int names_del(struct names *names, const struct names_key *key)
{
    tell_watcher(names, key);
    return kv_del(names->kv, key->bytes, key->len);
}

int names_get_u64(struct names *names, const struct names_key *key,
                  uint64_t *number_out)
{
    unsigned char value[8];
    size_t len;
    int rc = names_get(names, key, value, sizeof(value), &len);

    if (rc == 0 && names_u64_decode(value, len, number_out) != 0)
        return names_damaged(names, key->bytes, key->len);
    return rc;
}

int names_each(struct names *names, const struct names_key *prefix,
               kv_each_fn *each, void *ctx)
{
    return kv_each(names->kv, prefix->bytes, prefix->len, prefix->bytes,
                   prefix->len, each, ctx);
}

int names_each_from(struct names *names, enum names_kind kind, uint64_t first,
                    kv_each_fn *each, void *ctx)
{
    struct names_key from = names_key_number(kind, first);

    return kv_each(names->kv, from.bytes, from.len, from.bytes, 1, each, ctx);
}

/*
 * Entries.
 */

int names_entry_put(struct names *names, const struct name *name, uint64_t ino,
                    enum inode_type type)
{
    struct names_key key = names_key_entry(name);
    unsigned char value[NAMES_ENTRY_LEN];

    return names_put(names, &key, value, names_entry_encode(ino, type, value));
}

int names_entry_del(struct names *names, const struct name *name,
                    enum inode_type type, uint64_t now_ns)
{
    struct names_key key = names_key_entry(name);
    int rc;

    names_announce_entry(names, name);
    rc = names_del(names, &key);
    if (rc != 0)
        return rc;
    return names_dir_touch(names, name->parent, type, -1, now_ns);
}

/* The inode behind an entry, as far as it is kept here. A loss of power can bring back
 * the locked old name of a rename, and the file may be removed before that is settled. */
static int follow(struct names *names, const struct name *name, uint64_t ino,
                  enum inode_type type, struct inode *inode_out)
{
    int rc;

    if (!names_is_home(names, ino)) {
        *inode_out = (struct inode){.ino = ino, .type = type};
        return 0;
    }
    rc = names_inode_get(names, ino, inode_out);
    if (rc != -ESTALE)
        return rc;
    rc = names_doubt_check(names, name);
    if (rc != 0)
        return rc;
    log_error("names of target %u: an entry stands for inode %016llx, which "
              "is not there",
              names->target, (unsigned long long)ino);
    return -EIO;
}

int names_entry_read(struct names *names, const struct name *name, uint64_t *ino_out,
                     enum inode_type *type_out)
{
    unsigned char value[NAMES_ENTRY_LEN];
    struct names_key key;
    size_t len;
    int rc;

    rc = names_check(name);
    if (rc != 0)
        return rc;
    key = names_key_entry(name);
    rc = names_get(names, &key, value, sizeof(value), &len);
    if (rc != 0)
        return rc;
    if (names_entry_decode(value, len, ino_out, type_out) != 0)
        return names_damaged(names, key.bytes, key.len);
    return 0;
}

int names_entry_get(struct names *names, const struct name *name,
                    struct inode *inode_out)
{
    enum inode_type type;
    uint64_t ino;
    int rc = names_entry_read(names, name, &ino, &type);

    return rc == 0 ? follow(names, name, ino, type, inode_out) : rc;
}

int names_lookup(struct names *names, const struct name *name,
                 struct inode *inode_out)
{
    struct inode inode;
    int rc = names_entry_get(names, name, &inode);

    if (rc == 0)
        rc = names_doubt_check(names, name);
    if (rc == 0)
        *inode_out = inode;
    return rc;
}

/* The inode is good and may have a name in its directory. */
static int insert_new(struct names *names, const struct name *name,
                      const struct names_numbering *numbering, struct inode *inode)
{
    int rc = numbering->is_splitting ? names_issue_splitting(names, &inode->ino)
             : numbering->width > FANOUT_MAX
                 ? names_issue_wide(names, numbering->width, &inode->ino)
                 : names_issue_for(names, numbering->creator, &inode->ino);

    names->new_ino = rc == 0 ? inode->ino : 0;
    inode->nlink = inode->type == INODE_DIR ? 2 : 1;
    if (!inode_is_soft(inode))
        inode->parent = inode->type == INODE_DIR ? name->parent : 0;
    if (rc == 0)
        rc = names_inode_write(names, inode);
    if (rc == 0)
        rc = names_entry_put(names, name, inode->ino, inode->type);
    if (rc == 0)
        rc = names_dir_touch(names, name->parent, inode->type, 1,
                             inode->ctime_ns);
    return rc;
}

int names_insert(struct names *names, const struct name *name,
                 struct inode *inode_inout)
{
    return names_insert_as(names, name, &(struct names_numbering){0}, inode_inout);
}

int names_insert_as(struct names *names, const struct name *name,
                    const struct names_numbering *numbering,
                    struct inode *inode_inout)
{
    struct inode inode;
    int rc;

    rc = names_lookup(names, name, &inode);
    if (rc == 0) {
        *inode_inout = inode;
        return -EEXIST;
    }
    if (rc != -ENOENT)
        return rc;
    rc = names_lock_check(names, name);
    if (rc == 0)
        rc = names_dir_check(names, name->parent);
    if (rc == 0)
        rc = names_record_check(inode_inout);
    if (rc != 0)
        return rc;
    inode = *inode_inout;
    rc = insert_new(names, name, numbering, &inode);
    if (rc == 0)
        *inode_inout = inode;
    return rc;
}

int names_unlink(struct names *names, const struct name *name,
                 const struct names_gone *gone, struct inode *inode_out)
{
    struct inode inode;
    int rc;

    rc = names_lookup(names, name, &inode);
    if (rc != 0)
        return rc;
    if (inode.type == INODE_DIR)
        return -EISDIR;
    rc = names_lock_check(names, name);
    if (rc == 0)
        rc = names_entry_del(names, name, inode.type, gone->now_ns);
    if (rc == 0 && names_is_home(names, inode.ino))
        rc = names_inode_unlink(names, inode.ino, gone, &inode);
    if (rc == 0)
        *inode_out = inode;
    return rc;
}

/*
 * Lists.
 */

struct page {
    struct names *names;
    names_entry_fn *each;
    void *ctx;
    bool is_bare;
    bool is_end;
    int rc;
};

static bool visit_entry(void *ctx, const void *key, size_t key_len,
                        const void *value, size_t value_len)
{
    struct page *page = ctx;
    enum inode_type type;
    struct inode inode;
    struct name name;
    uint64_t ino;

    if (names_key_entry_parse(key, key_len, &name, NULL) != 0 ||
        names_entry_decode(value, value_len, &ino, &type) != 0) {
        page->rc = names_damaged(page->names, key, key_len);
        return false;
    }
    inode = (struct inode){.ino = ino, .type = type};
    if (!page->is_bare)
        page->rc = follow(page->names, &name, ino, type, &inode);
    if (page->rc != 0)
        return false;
    page->is_end = page->each(page->ctx, name.text, name.len, &inode);
    return page->is_end;
}

static int list(struct page *page, uint64_t dir_ino, uint64_t after,
                bool *is_end_out)
{
    struct names_key prefix = names_key_number(NAMES_ENTRY, dir_ino);
    struct names_key from =
        names_key_numbers(NAMES_ENTRY, dir_ino, after + 1);
    struct names_dir_state state;
    int rc;

    if (page->names->kv->is_hurried &&
        (names_dir_get(page->names, dir_ino, &state) != 0 || state.entries > HURRIED_ENTRIES_MAX))
        return kv_miss(page->names->kv);
    page->is_end = true;
    rc = kv_each(page->names->kv, from.bytes, from.len, prefix.bytes, prefix.len,
                 visit_entry, page);
    if (rc == 0)
        rc = page->rc;
    if (rc == 0)
        *is_end_out = page->is_end;
    return rc;
}

int names_readdir(struct names *names, uint64_t dir_ino, uint64_t after,
                  names_entry_fn *each, void *ctx, bool *is_end_out)
{
    struct page page = {.names = names, .each = each, .ctx = ctx};

    return list(&page, dir_ino, after, is_end_out);
}

int names_readdir_bare(struct names *names, uint64_t dir_ino, uint64_t after,
                       names_entry_fn *each, void *ctx, bool *is_end_out)
{
    struct page page = {.names = names, .each = each, .ctx = ctx, .is_bare = true};

    return list(&page, dir_ino, after, is_end_out);
}
