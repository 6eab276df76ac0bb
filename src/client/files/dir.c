/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Listing a directory.
 *
 * The happy path: the targets of the directory's fan-out are asked one after
 * the other; each answers page by page, every page beginning behind the place
 * of the last entry of the one before. Entries are decoded from the page as
 * they are read. Target and place together are an entry's cookie, which so
 * holds for ever. In a wide directory the place alone tells the target. The
 * first pages of several targets are asked for at once. A splitting directory is
 * listed by place alone: each part's last page tells where the next part begins.
 *
 * Names that share a place come in one page. Each takes from its cookie the number of
 * those that follow it, so a seek gets them all again, and skips those before.
 *
 * Possible failure modes are: entries that come and go meanwhile (seen or not
 * seen, each at most once); a target that does not answer (the listing ends in
 * its error: never a silent part); a page that is not the last and yet empty
 * (refused, or the listing would never end).
 */
#include "client/files/dir.h"

#include "client/files/names.h"

#pragma GCC visibility push(default)
#include <capstan/cache.h>
#pragma GCC visibility pop

#include "base/hash.h"
#include "base/mem.h"
#include "client/grants/grants.h"
#include "client/session/routing.h"
#include "client/tier/tier.h"

#include <stdlib.h>
#include <string.h>

#define COOKIE_PLACE_BITS 60 /* below them the place, above the target */

#define GROUP_MAX 32u /* targets that are asked at once */

/* The first page of a target that is read later. */
struct early_page {
    uint8_t *bytes;
    size_t len;
    bool is_end;
};

struct capstan_dir {
    struct capstan_session *session;
    uint64_t ino;
    struct fanout fanout;
    struct early_page early[GROUP_MAX]; /* of targets early_first and on */
    unsigned early_first, nearly;
    unsigned at;         /* the target being read */
    bool skips_sizes;    /* of files that are not sealed */
    bool is_end;         /* its last page is here */
    unsigned behind;     /* then, in a splitting directory: the next slot */
    bool is_within;      /* a page of that directory's part was read */
    uint64_t place;      /* of the last entry; 0: before the first */
    uint64_t next_place; /* of the entry at `next`; 0: not known */
    uint64_t sought;     /* entries up to this cookie are skipped */
    char name[NAME_LEN_MAX + 1]; /* of the last entry */
    enum capstan_state state;      /* of the last entry */
    bool lacks_xattrs;           /* likewise */
    struct cli_found found;      /* likewise */
    bool is_away;                /* likewise */
    const uint8_t *next;         /* in page */
    size_t page_len;
    uint8_t page[PROTO_ENTRIES_MAX];
    char path[];
};

struct open_args {
    const char *path;
    struct cli_found found;
};

static int open_name(struct capstan_session *session,
                     const struct cli_name *name, uint64_t deadline_ns,
                     void *ctx)
{
    struct open_args *args = ctx;
    int rc;

    args->found.may = CRED_READ;
    rc = cli_lookup(session, name, deadline_ns, args->path, &args->found);
    if (rc == 0 && args->found.inode.type == INODE_SYMLINK)
        return CLI_LINK;
    return rc;
}

static int dir_new(struct capstan_session *session, const char *path,
                   const struct inode *inode, struct capstan_dir **dir_out)
{
    struct capstan_dir *dir;

    if (inode->type != INODE_DIR)
        return cli_fail(session, -ENOTDIR, "list %s", path);
    dir = mem_calloc(1, sizeof(*dir) + strlen(path) + 1);
    if (dir == NULL)
        return cli_fail(session, -ENOMEM, "list %s", path);
    memcpy(dir->path, path, strlen(path) + 1);
    dir->session = session;
    dir->ino = inode->ino;
    dir->fanout = cluster_fanout(session->cluster, dir->ino);
    dir->next = dir->page;
    *dir_out = dir;
    return 0;
}

int capstan_dir_open(struct capstan_session *session, const char *path,
                     struct capstan_dir **dir_out)
{
    struct open_args args = {.path = path};
    int rc = cli_path_act(session, "list", path, open_name, &args);

    return rc == 0 ? dir_new(session, path, &args.found.inode, dir_out) : rc;
}

int capstan_inode_dir_open(struct capstan_session *session, uint64_t ino,
                           struct capstan_dir **dir_out)
{
    struct cli_found found = {.may = CRED_READ};
    int rc = cli_enter(session);

    if (rc == 0)
        rc = cli_getattr(session, ino, cli_deadline(session), "list", &found);
    return rc == 0 ? dir_new(session, "inode", &found.inode, dir_out) : rc;
}

static void drop_early(struct capstan_dir *dir)
{
    while (dir->nearly > 0)
        free(dir->early[--dir->nearly].bytes);
}

void capstan_dir_close(struct capstan_dir **dir_p)
{
    if (*dir_p != NULL)
        drop_early(*dir_p);
    free(*dir_p);
    *dir_p = NULL;
}

static void set_page(struct capstan_dir *dir, const uint8_t *bytes, size_t len,
                     bool is_end)
{
    if (len > 0)
        memcpy(dir->page, bytes, len);
    dir->page_len = len;
    dir->next = dir->page;
    dir->next_place = 0;
    dir->is_end = is_end;
}

static int take_page(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_readdir *page = &rep->readdir;

    if (page->entries.len == 0 && !page->is_end)
        return -ERR_PROTOCOL;
    set_page(ctx, page->entries.data, page->entries.len, page->is_end != 0);
    return 0;
}

static int take_early(void *ctx, const union proto_rep *rep)
{
    const struct proto_rep_readdir *page = &rep->readdir;
    struct early_page *early = ctx;

    early->is_end = page->is_end != 0;
    if (page->entries.len == 0)
        return early->is_end ? 0 : -ERR_PROTOCOL;
    early->bytes = mem_calloc(1, page->entries.len);
    if (early->bytes == NULL)
        return -ENOMEM;
    memcpy(early->bytes, page->entries.data, page->entries.len);
    early->len = page->entries.len;
    return 0;
}

/* A long list outlives the rights that its first page was read by. */
static void renew_pass(struct capstan_dir *dir)
{
    struct inode inode;

    if (cli_shows_passes(dir->session))
        cli_dir_attrs(dir->session, dir->ino, cli_deadline(dir->session),
                      dir->path, &inode);
}

/* The two have the same fields. */
static uint16_t opcode_of(const struct capstan_dir *dir)
{
    return dir->skips_sizes ? PROTO_OP_readdir_names : PROTO_OP_readdir;
}

/* In a wide directory groups double from one target, since mounts read only a few
 * entries of each listing that they open. */
static int ask_group(struct capstan_dir *dir)
{
    uint64_t deadline_ns = cli_deadline(dir->session);
    unsigned n = !ino_is_wide(dir->ino) ? FANOUT_MAX : dir->nearly == 0 ? 1 : 2 * dir->nearly;
    struct cli_call *calls, *failed;
    int rc;

    if (n > GROUP_MAX)
        n = GROUP_MAX;
    if (n > dir->fanout.count - dir->at)
        n = dir->fanout.count - dir->at;
    drop_early(dir);
    calls = mem_calloc(n, sizeof(*calls));
    if (calls == NULL)
        return cli_fail(dir->session, -ENOMEM, "list %s", dir->path);
    renew_pass(dir);
    for (unsigned i = 0; i < n; i++) {
        dir->early[i] = (struct early_page){0};
        calls[i].target = fanout_target(&dir->fanout, dir->at + i);
        calls[i].opcode = cli_grants_list_fully(dir->session, calls[i].target, dir->ino)
                              ? PROTO_OP_readdir
                              : opcode_of(dir);
        calls[i].req.readdir.dir = dir->ino;
        calls[i].take = take_early;
        calls[i].take_ctx = &dir->early[i];
        cli_call_start(dir->session, &calls[i], deadline_ns);
    }
    dir->early_first = dir->at;
    dir->nearly = n;
    rc = cli_calls_wait(dir->session, calls, n, deadline_ns, &failed);
    if (rc != 0) {
        cli_call_fail(dir->session, failed, dir->path);
        drop_early(dir);
    }
    free(calls);
    return rc;
}

static int first_page(struct capstan_dir *dir)
{
    const struct early_page *early;
    int rc = dir->at - dir->early_first < dir->nearly ? 0 : ask_group(dir);

    if (rc != 0)
        return rc;
    early = &dir->early[dir->at - dir->early_first];
    set_page(dir, early->bytes, early->len, early->is_end);
    return 0;
}

static int next_page(struct capstan_dir *dir)
{
    struct cli_call call = {
        .target = fanout_target(&dir->fanout, dir->at),
        .opcode = opcode_of(dir),
        .take = take_page,
        .take_ctx = dir,
        .req.readdir = {.dir = dir->ino, .after = dir->place},
    };

    renew_pass(dir);
    return cli_ask(dir->session, &call, dir->path);
}

static int next_page_of_part(struct capstan_dir *dir)
{
    struct cli_call call = {
        .opcode = opcode_of(dir),
        .take = take_page,
        .take_ctx = dir,
        .req.readdir = {.dir = dir->ino, .after = dir->place},
    };
    struct proto_spot spot;
    struct part part;
    int rc;

    proto_spot_of(call.opcode, &call.req, &spot);
    call.target = routing_target(dir->session, &spot);
    if (!dir->is_within &&
        cli_grants_list_fully(dir->session, call.target, dir->ino))
        call.opcode = PROTO_OP_readdir;
    renew_pass(dir);
    rc = cli_ask(dir->session, &call, dir->path);
    dir->is_within = rc == 0;
    if (rc != 0 || !dir->is_end)
        return rc;
    part = part_at(dir->fanout.count, fanout_index(&dir->fanout, spot.place),
                   call.rep.readdir.is_end - 1u);
    routing_learn(dir->session, dir->ino, part.owner, part.depth);
    dir->behind = part.first + part.count;
    return 0;
}

static void next_part(struct capstan_dir *dir)
{
    dir->at = dir->behind;
    dir->is_end = dir->is_within = false;
    dir->place = fanout_first_place(&dir->fanout, dir->at) - 1;
}

static void next_target(struct capstan_dir *dir)
{
    dir->at++;
    dir->is_end = false;
    dir->place = 0;
}

/* Return the place of the page's entry at `at`, which begins with its name's length
 * and the name; 0 if there is none. */
static uint64_t place_at(const struct capstan_dir *dir, const uint8_t *at)
{
    const uint8_t *end = dir->page + dir->page_len;

    return at < end && *at < end - at
               ? hash_place(hash_name(dir->ino, (const char *)at + 1, *at))
               : 0;
}

/* Return the cookie of the last entry. */
static uint64_t cookie_of(const struct capstan_dir *dir)
{
    uint64_t cookie = dir->place, place = dir->next_place;
    const uint8_t *at = dir->next;
    struct proto_entry entry;

    while (place == dir->place && cookie > CAPSTAN_COOKIE_MIN + 1 &&
           proto_entry_decode(&at, dir->page + dir->page_len, &entry) == 0) {
        cookie--;
        place = place_at(dir, at);
    }
    return ino_is_wide(dir->ino) ? cookie
                                 : cookie | (uint64_t)dir->at << COOKIE_PLACE_BITS;
}

/* Of an inode that is kept elsewhere only number and type are here. */
static void set_entry(struct capstan_dir *dir, const struct proto_entry *entry,
                      struct capstan_dirent *entry_out)
{
    struct capstan_stat *stat = &entry_out->stat;

    dir->found.inode = entry->inode;
    dir->found.object_size = entry->object_size;
    dir->found.object_mtime_ns = entry->object_mtime_ns;
    dir->is_away = entry->is_away;
    entry_out->name = dir->name;
    entry_out->cookie = cookie_of(dir);
    cli_stat_quick(stat, &dir->found);
    stat->is_partial = stat->is_partial || entry->is_away ||
                       (dir->skips_sizes && entry->inode.type == INODE_FILE &&
                        !inode_is_sealed(&entry->inode));
    entry_out->has_size = !entry->is_away &&
                          (entry->inode.type == INODE_DIR || !stat->is_partial);
}

/* @return 0, -ENOENT (the page is used up), or -ERR_PROTOCOL. */
static int take_entry(struct capstan_dir *dir, struct proto_entry *entry)
{
    int rc = proto_entry_decode(&dir->next, dir->page + dir->page_len, entry);

    if (rc == 0 && (entry->text.len == 0 || entry->text.len > NAME_LEN_MAX))
        rc = -ERR_PROTOCOL;
    if (rc == -ERR_PROTOCOL)
        cli_fail(dir->session, rc, "list %s: entry", dir->path);
    if (rc != 0)
        return rc;
    memcpy(dir->name, entry->text.data, entry->text.len);
    dir->name[entry->text.len] = '\0';
    dir->place =
        dir->next_place != 0 ? dir->next_place : place_at(dir, entry->text.data - 1);
    dir->next_place = place_at(dir, dir->next);
    return 0;
}

int capstan_dir_read(struct capstan_dir *dir, struct capstan_dirent *entry_out)
{
    struct proto_entry entry;
    int rc = cli_enter(dir->session);

    while (rc == 0 && dir->at < dir->fanout.count) {
        rc = take_entry(dir, &entry);
        if (rc == 0 && dir->sought != 0 && cookie_of(dir) <= dir->sought)
            continue;
        if (rc == 0) {
            dir->sought = 0;
            set_entry(dir, &entry, entry_out);
            dir->state = cli_state(&entry.inode);
            dir->lacks_xattrs = !entry.is_away && entry.inode.type == INODE_FILE &&
                                entry.inode.special == 0;
            return 0;
        }
        if (rc != -ENOENT)
            return rc;
        rc = 0;
        if (dir->is_end)
            (ino_is_splitting(dir->ino) ? next_part : next_target)(dir);
        else if (ino_is_splitting(dir->ino))
            rc = next_page_of_part(dir);
        else if (dir->place == 0)
            rc = first_page(dir);
        else
            rc = next_page(dir);
    }
    return rc != 0 ? rc : -ENOENT;
}

const struct cli_found *cli_dir_found(const struct capstan_dir *dir)
{
    return dir->is_away ? NULL : &dir->found;
}

void capstan_dir_skip_sizes(struct capstan_dir *dir)
{
    dir->skips_sizes = true;
}

uint64_t capstan_dir_ino(const struct capstan_dir *dir)
{
    return dir->ino;
}

enum capstan_state capstan_dir_state(const struct capstan_dir *dir)
{
    return dir->state;
}

bool capstan_dir_lacks_xattrs(const struct capstan_dir *dir)
{
    return dir->lacks_xattrs;
}

void capstan_dir_seek(struct capstan_dir *dir, uint64_t cookie)
{
    uint64_t mask = ((uint64_t)1 << COOKIE_PLACE_BITS) - 1;

    drop_early(dir);
    dir->sought = cookie;
    dir->place = cookie & mask;
    dir->at = ino_is_wide(dir->ino) ? fanout_index(&dir->fanout, dir->place)
                                    : (unsigned)(cookie >> COOKIE_PLACE_BITS);
    dir->is_end = false;
    dir->is_within = dir->place != 0;
    dir->page_len = 0;
    dir->next = dir->page;
}
