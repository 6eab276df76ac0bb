/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * READDIR: one page of the entries of a directory that this target holds.
 *
 * The happy path: run_page() in the executor encodes entries into the
 * listing's page until it is full; the reactor then walks the page and asks the
 * object store for the size of each file whose first column is here, some at a
 * time, and writes it into the entry, whose length does not change by that.
 *
 * The next page begins behind a place, so a page has all names of a place or none.
 *
 * Possible failure modes are: more names of one place than a page holds (-EIO);
 * a directory whose entries are elsewhere (-ESTALE);
 * every listing in use (busy, later); an object whose size cannot
 * be told (its entry looks like one kept elsewhere, so a client asks for it).
 */
#include "base/err.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "server/access.h"
#include "server/mounts/grants.h"
#include "server/names/own_part.h"
#include "server/server.h"
#include "store/sums/sums.h"

#include <stdlib.h>

#define STATS_MAX 16 /* asked at once */

struct listing_stat {
    struct obj_io io; /* first */
    struct listing *listing;
    uint8_t *at, *end; /* the entry */
};

struct listing {
    struct names_op op; /* first */
    struct srv_target *target;
    struct rpc_request *request;
    struct names *names; /* while it runs */
    uint8_t *fill; /* end of the entries in the page */
    uint8_t *at;   /* the next entry to look at */
    uint32_t count;
    uint64_t place;       /* of the last entry */
    uint8_t *place_fill;  /* `fill` and */
    uint32_t place_count; /* `count` before the first entry of that place */
    bool is_end;
    uint8_t
        depth; /* of a splitting directory's part, if the caller knows of those */
    bool has_attributes; /* else entries look like those kept elsewhere */
    struct listing *next;
    struct listing_stat stats[STATS_MAX];
    struct listing_stat *stats_free[STATS_MAX];
    unsigned nstats_free;
    uint8_t page[PROTO_ENTRIES_MAX];
};

int listings_init(struct srv_target *target)
{
    unsigned i, n = target->config.limits.listings_max;

    target->listings_all = mem_calloc(n, sizeof(*target->listings_all));
    if (target->listings_all == NULL)
        return -ENOMEM;
    for (i = 0; i < n; i++) {
        target->listings_all[i].target = target;
        target->listings_all[i].next = target->listings_free;
        target->listings_free = &target->listings_all[i];
    }
    return 0;
}

/* A mount takes an entry with attributes for the answer to a lookup. */
static bool may_be_cached(const struct listing *listing, const struct proto_entry *entry)
{
    const struct rpc_request *request = listing->request;
    struct name name = name_of(request->body.readdir.dir, &entry->text);

    return !entry->is_away && entry->inode.type != INODE_SYMLINK &&
           names_lock_check(listing->names, &name) == 0 &&
           grants_add_found(listing->target->grants, request, &entry->inode);
}

static bool add_entry(void *ctx, const char *text, size_t len,
                      const struct inode *inode)
{
    struct listing *listing = ctx;
    struct proto_entry entry = {
        .text = {(const uint8_t *)text, (uint32_t)len},
        .is_away = !is_home(listing->target, inode->ino),
        .inode = *inode,
    };
    /* An ordinary user gets a pass for each. */
    size_t passes =
        listing->request->caller != NULL ? (listing->count + 1) * PASS_SIZE : 0;
    uint64_t dir = listing->request->body.readdir.dir;
    uint64_t place = hash_place(hash_name(dir, text, len));

    if (place != listing->place) {
        listing->place = place;
        listing->place_fill = listing->fill;
        listing->place_count = listing->count;
    }
    if (!listing->has_attributes ||
        (listing->request->is_granted && !may_be_cached(listing, &entry))) {
        entry.is_away = true;
        entry.inode = (struct inode){.ino = inode->ino, .type = inode->type};
    }
    if (proto_entry_encode(&entry, &listing->fill,
                           listing->page + sizeof(listing->page) - passes) == 0) {
        listing->count++;
        return true;
    }
    listing->fill = listing->place_fill;
    listing->count = listing->place_count;
    if (listing->count == 0)
        log_warn("directory %016llx cannot be listed: too many names have one "
                 "hash; rename some, such as \"%.*s\"",
                 (unsigned long long)dir, (int)len, text);
    return false;
}

/* While children are pending, the entries here are more than the part's. */
static int check_part(struct listing *listing, struct names *names)
{
    const struct rpc_request *request = listing->request;
    struct proto_spot spot;
    struct own_part own;
    int rc;

    listing->depth = 0;
    if (!proto_spot_of(request->opcode, &request->body, &spot))
        return 0;
    rc = own_part_check(listing->target, names, &spot, &own);
    if (rc == 0)
        listing->depth = own.state.depth;
    return rc == 0 && own.state.pending != 0 ? -ERR_BUSY : rc;
}

static void run_page(struct names_op *op, struct names *names)
{
    struct listing *listing = (struct listing *)op;
    const struct proto_req_readdir *req = &listing->request->body.readdir;
    struct names_dir_state state;

    /* A mount takes a name that is not listed for missing, in a directory that lives. */
    if (listing->request->is_granted &&
        (names_dir_get(names, req->dir, &state) != 0 || state.frozen != NAMES_ALIVE))
        listing->request->grant.flags &= (uint8_t)~GRANT_HAS_SUBJECT;
    listing->names = names;
    listing->fill = listing->at = listing->page;
    listing->count = 0;
    listing->place = 0;
    listing->is_end = false;
    op->rc = check_part(listing, names);
    if (op->rc != 0)
        return;
    op->rc = (listing->has_attributes ? names_readdir : names_readdir_bare)(
        names, req->dir, req->after, add_entry, listing, &listing->is_end);
}

static void finish(struct listing *listing, int rc)
{
    struct srv_target *target = listing->target;
    bool is_crowded = rc == 0 && listing->count == 0 && !listing->is_end;
    union proto_rep rep = {};

    rep.readdir.is_end = listing->is_end ? 1 + listing->depth : 0;
    rep.readdir.count = listing->count;
    rep.readdir.entries.data = listing->page;
    rep.readdir.entries.len = (uint32_t)(listing->fill - listing->page);
    if (!target->is_closing)
        rpc_reply(listing->request, is_crowded ? -EIO : rc, &rep,
                  is_crowded ? "too many names have one hash: rename those that "
                               "the server's log names"
                             : NULL);
    listing->next = target->listings_free;
    target->listings_free = listing;
}

static void ask_sizes(struct listing *listing);

static void size_done(struct obj_io *io)
{
    struct listing_stat *stat = (struct listing_stat *)io;
    struct listing *listing = stat->listing;

    /* If the size is not known, a lookup will tell why. */
    proto_entry_set_object(stat->at, stat->end, io->size_out, io->mtime_ns_out,
                           io->result < 0 ||
                               (listing->request->is_granted && io->state_out == OBJ_ABSENT));
    listing->stats_free[listing->nstats_free++] = stat;
    ask_sizes(listing);
}

static void ask_size(struct listing *listing, uint8_t *at, uint64_t ino)
{
    struct listing_stat *stat = listing->stats_free[--listing->nstats_free];

    stat->listing = listing;
    stat->at = at;
    stat->end = listing->at;
    stat->io =
        (struct obj_io){.verb = OBJ_STAT, .ino = ino, .done = size_done};
    obj_submit(listing->target->objects, &stat->io);
}

/* Go on through the page as far as STATS_MAX allows; end behind its end. */
static void ask_sizes(struct listing *listing)
{
    struct proto_entry entry;
    const uint8_t *next;
    uint8_t *at;

    while (listing->nstats_free > 0 && listing->at < listing->fill &&
           !listing->target->is_closing) {
        at = listing->at;
        next = at;
        if (proto_entry_decode(&next, listing->fill, &entry) != 0)
            break;
        listing->at += next - at;
        if (entry.inode.type == INODE_FILE && !entry.is_away &&
            !inode_is_sealed(&entry.inode) &&
            !sums_is_unwritten(listing->target->objects, entry.inode.ino) &&
            entry.inode.layout.targets[0] == listing->target->config.target)
            ask_size(listing, at, entry.inode.ino);
    }
    if (listing->nstats_free == STATS_MAX)
        finish(listing, 0);
}

static void page_done(struct names_op *op)
{
    struct listing *listing = (struct listing *)op;

    if (op->rc != 0 || listing->request->opcode == PROTO_OP_readdir_names)
        finish(listing, op->rc);
    else
        ask_sizes(listing);
}

void op_readdir(struct srv_target *target, struct rpc_request *request)
{
    struct listing *listing = target->listings_free;
    unsigned i;

    if (!owns_directory(target, request->body.readdir.dir)) {
        rpc_reply(request, -ESTALE, NULL, NULL);
        return;
    }
    if (listing == NULL) {
        rpc_reply(request, -ERR_BUSY, NULL, NULL);
        return;
    }
    target->listings_free = listing->next;
    srv_count(target, COUNTER_names_ops, 1);
    listing->request = request;
    listing->has_attributes =
        !(request->is_granted && request->opcode == PROTO_OP_readdir_names) &&
        access_may_search(request);
    for (i = 0; i < STATS_MAX; i++)
        listing->stats_free[i] = &listing->stats[i];
    listing->nstats_free = STATS_MAX;
    listing->op = (struct names_op){.run = run_page, .done = page_done, .is_short = true};
    names_exec_submit(target->exec, &listing->op);
}
