/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: the records of format 1 are rewritten. Formats 2 to 7, of
 * releases 0.1 to 0.9, only add kinds of records, so the rest is one durable write
 * of the version. That write reaches the target's other copies like any other.
 *
 * The version comes last, and no step minds being repeated. Servers before 0.9
 * refuse the store from then on; JOIN refuses those servers anyway.
 *
 * Possible failure modes are: the cluster file does not fit a store without a list
 * of targets (the version stays, so the store's own release still opens it).
 */
#include "migrate/name_store.h"

#include "base/log.h"
#include "migrate/private.h"

#include <errno.h>

#define FORMAT_FLOOR (NAMES_FORMAT_LEVEL_0 + LEVEL_FLOOR)

static int check_unlisted(struct names *names, const struct members *members,
                          bool keeps_root)
{
    struct names_key key = names_key_kind(NAMES_MEMBERS);
    bool has_list;
    int rc = kv_has_any(names->kv, key.bytes, key.len, &has_list);

    return rc != 0 || has_list
               ? rc
               : migrate_check_members(names, members, keeps_root);
}

/* A store keeps lacking its list until the other targets have answered, and so
 * perhaps over several starts. */
static int raise_format(struct names *names, const struct members *members,
                        bool keeps_root)
{
    bool is_due = names->format < FORMAT_FLOOR;
    int rc = kv_begin(names->kv);

    if (rc != 0)
        return rc;
    rc = check_unlisted(names, members, keeps_root);
    if (rc == 0 && is_due)
        rc = names_format_put(names, LEVEL_FLOOR);
    if (rc == 0 && is_due)
        return kv_commit(names->kv, true);
    kv_rollback(names->kv);
    return rc;
}

int migrate_names(struct names *names, const struct members *members,
                  bool keeps_root)
{
    int rc = names->format == NAMES_FORMAT_FIRST ? names_convert(names) : 0;

    if (rc == 0)
        rc = raise_format(names, members, keeps_root);
    if (rc == 0 && names->format < FORMAT_FLOOR)
        log_info("names of target %u: raised from format %u to %u",
                 names->target, names->format, FORMAT_FLOOR);
    return rc;
}
