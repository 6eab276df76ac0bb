/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Names that are locked for a change of several targets.
 *
 * The happy path: a lock is a record of its own beside the entry, there or not.
 * Whoever would change the name looks for it first. Almost never is there any:
 * may_lock remembers that, so that the look costs nothing.
 *
 * A rename takes effect when its leader commits. If the old name lies at another
 * target, it is in doubt there from its lock until it is settled, so reads of it
 * wait too. Otherwise a client could find the new name, and then the old one.
 *
 * Two changes that want each other's names must not both wait: the older one
 * (the lower id) waits, the younger one gives up.
 *
 * Readers of the new name never wait. A read of the old one is repeated after 10
 * ms, and waits for a failed target. A rename between targets that is refused
 * takes the same locks and flushes as one that succeeds.
 *
 * Possible failure modes are: a lock whose change is forgotten, which only a
 * lost device can leave behind (capstan fsck finds it).
 */
#include "meta/names_private.h"

#include "base/err.h"

#define LOOK_EVERY 256

/* Are there any still? */
static int look_again(struct names *names)
{
    struct names_key prefix = names_key_kind(NAMES_LOCK);
    bool has_any;
    int rc = kv_has_any(names->kv, prefix.bytes, prefix.len, &has_any);

    names->nchecks = 0;
    if (rc == 0) {
        names->may_lock = has_any;
        names->has_looked = true;
    }
    return rc;
}

int names_lock_get(struct names *names, const struct name *name,
                   uint64_t *id_out)
{
    struct names_key key;
    int rc;

    *id_out = 0;
    if (!names->may_lock)
        return 0;
    if (++names->nchecks >= LOOK_EVERY || !names->has_looked) {
        rc = look_again(names);
        if (rc != 0)
            return rc;
    }
    key = names_key_name(NAMES_LOCK, name);
    rc = names_get_u64(names, &key, id_out);
    return rc == -ENOENT ? 0 : rc;
}

int names_lock_check(struct names *names, const struct name *name)
{
    uint64_t id;
    int rc = names_lock_get(names, name, &id);

    return rc == 0 && id != 0 ? -ERR_BUSY : rc;
}

int names_doubt_check(struct names *names, const struct name *name)
{
    uint64_t id;
    int rc = names_lock_get(names, name, &id);

    return rc == 0 && id != 0 && ino_target(id) != names->target ? -ERR_BUSY
                                                                 : rc;
}

int names_lock(struct names *names, const struct name *name, uint64_t id)
{
    struct names_key key = names_key_name(NAMES_LOCK, name);
    unsigned char value[8];
    uint64_t other;
    int rc = names_lock_get(names, name, &other);

    if (rc != 0 || other == id)
        return rc;
    if (other != 0)
        return other < id ? -ERR_FROZEN : -ERR_BUSY;
    names->may_lock = true;
    names->nchecks = 0; /* a look steps over all locks that were deleted lately */
    return names_put(names, &key, value, names_u64_encode(id, value));
}

int names_unlock(struct names *names, const struct name *name, uint64_t id)
{
    struct names_key key = names_key_name(NAMES_LOCK, name);
    uint64_t other;
    int rc = names_lock_get(names, name, &other);

    return rc != 0 || other != id ? rc : names_del(names, &key);
}
