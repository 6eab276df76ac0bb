/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A split cuts each run at the borders between owners, and appends the pieces to
 * their owners' lists. There they melt together again, so that an owner of every
 * fourth stripe is sent one vector and not a list of stripes.
 *
 * Possible failure modes: no memory.
 */
#include "adio/coll/core/realm.h"

#include "base/mem.h"
#include "base/number.h"

#include <errno.h>
#include <string.h>

static uint64_t round_up(uint64_t n, uint64_t to)
{
    return (n + to - 1) / to * to;
}

static void lay_even(struct coll_realm *realm, uint64_t begin, uint64_t end,
                     uint32_t owners, uint64_t align)
{
    realm->begin = begin / align * align;
    realm->unit = (end - realm->begin + owners - 1) / owners;
    realm->unit = round_up(realm->unit, align);
    realm->owners =
        (uint32_t)((end - realm->begin + realm->unit - 1) / realm->unit);
}

void coll_realm_init(struct coll_realm *realm, uint64_t begin, uint64_t end,
                     uint32_t owners, uint64_t stripe_size, uint32_t width,
                     uint64_t align)
{
    *realm = (struct coll_realm){0};
    if (stripe_size > 0 && width > 0)
        *realm = (struct coll_realm){0, stripe_size, width, owners};
    else
        lay_even(realm, begin, end, owners, align);
}

uint32_t coll_realm_owner(const struct coll_realm *realm, uint64_t offset,
                          uint64_t *end_out)
{
    uint64_t unit = (offset - realm->begin) / realm->unit;

    if (realm->owners == 1) {
        *end_out = UINT64_MAX;
        return 0;
    }
    *end_out = realm->begin + (unit + 1) * realm->unit;
    if (realm->width == 0)
        return (uint32_t)unit;
    if (realm->owners < realm->width)
        return (uint32_t)(unit % realm->width % realm->owners);
    return (uint32_t)(unit % realm->owners);
}

/* A split under way. */
struct split {
    const struct coll_realm *realm;
    struct coll_parts *parts;
    size_t room;
    uint64_t begin, end;    /* other bytes are left out */
    uint64_t lo, hi;        /* these bytes of the file go to */
    struct coll_list *list; /* this list */
};

/* Find the list of an offset's owner, or add it. @return 0 or -ENOMEM. */
static int turn_to(struct split *split, uint64_t offset)
{
    uint32_t owner = coll_realm_owner(split->realm, offset, &split->hi);
    struct coll_parts *parts = split->parts;
    size_t at = 0, past = parts->n;

    while (at < past) {
        size_t mid = at + (past - at) / 2;

        if (parts->parts[mid].owner < owner)
            at = mid + 1;
        else
            past = mid;
    }
    if (at == parts->n || parts->parts[at].owner != owner) {
        if (mem_reserve(&parts->parts, &split->room, parts->n + 1,
                        sizeof(*parts->parts)) != 0)
            return -ENOMEM;
        memmove(&parts->parts[at + 1], &parts->parts[at],
                (parts->n++ - at) * sizeof(*parts->parts));
        parts->parts[at] = (struct coll_part){.owner = owner};
    }
    split->lo = offset;
    split->hi = least(split->hi, split->end);
    split->list = &parts->parts[at].list;
    return 0;
}

static int split_run(struct split *split, const struct run *run)
{
    for (uint64_t at = coll_run_next(run, split->begin); at < split->end;
         at = coll_run_next(run, split->hi)) {
        int rc = at < split->lo || at >= split->hi ? turn_to(split, at) : 0;

        if (rc == 0)
            rc = coll_clip(run, at, split->hi, split->list);
        if (rc != 0 || run_end(run) <= split->hi)
            return rc;
    }
    return 0;
}

int coll_realm_split(const struct coll_realm *realm, const struct run *runs,
                     size_t n, uint64_t lo, uint64_t hi, struct coll_parts *out)
{
    struct split split = {.realm = realm, .parts = out, .begin = lo, .end = hi};
    int rc = 0;

    *out = (struct coll_parts){0};
    for (size_t i = 0; i < n && runs[i].offset < hi && rc == 0;) {
        size_t whole = coll_count_inside(&runs[i], n - i, split.lo, split.hi);

        rc = whole > 0 ? coll_list_append(split.list, &runs[i], whole)
                       : split_run(&split, &runs[i]);
        i += whole > 0 ? whole : 1;
    }
    if (rc != 0)
        coll_parts_fini(out);
    for (size_t i = 0; i < out->n; i++)
        coll_list_sort(&out->parts[i].list); /* tangled runs need that */
    return rc;
}

void coll_parts_fini(struct coll_parts *parts)
{
    for (size_t i = 0; i < parts->n; i++)
        coll_list_fini(&parts->parts[i].list);
    free(parts->parts);
    *parts = (struct coll_parts){0};
}
