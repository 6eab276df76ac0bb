/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Chooses how many targets a new directory spreads over.
 *
 * The happy path: the caller says how many names will come, or the parent has
 * CAPSTAN_XATTR_DIR_NAMES, which the new directory inherits. Many names get
 * MKDIR_WIDE. Any other directory splits as it grows, since listing, attributes
 * and removal cost a request for each target. If more than a few names will come,
 * or came to its sibling, it splits at once, so that they lie with their inodes.
 *
 * Possible failure modes are: an attribute that is no number, or that the caller
 * may not read or pass on (it is a hint, and is left out).
 */
#include "client/files/names.h"
#include "client/session/routing.h"
#include "proto/parts.h"

#include <stdlib.h>
#include <string.h>

#define NAMES_PER_TARGET 32u

struct hint {
    char text[24]; /* "": the parent has none */
    uint64_t names;
};

static int read_hint(struct capstan_session *session,
                     const struct inode *parent, struct hint *hint)
{
    size_t len = 0;
    char *end;
    int rc;

    if (!inode_has_xattrs(parent)) /* it has never had an attribute */
        return 0;
    rc = capstan_xattr_get(session, parent->ino, CAPSTAN_XATTR_DIR_NAMES,
                           hint->text, sizeof(hint->text) - 1, &len);
    if (rc != 0)
        return rc == -ENODATA || rc == -ERANGE || rc == -EACCES ? 0 : rc;
    hint->names = strtoull(hint->text, &end, 10);
    if (hint->text[0] < '0' || hint->text[0] > '9' ||
        end[strspn(end, " \r\n")] != '\0')
        hint->text[0] = '\0';
    return 0;
}

/*
 * Search the ancestors for the hint. A directory lacks the attribute if it is
 * older than its ancestor's. The walk pays only if the caller gave its own count of names.
 */
static void find_hint_above(struct capstan_session *session,
                            const struct inode *parent, uint64_t deadline_ns,
                            struct hint *hint)
{
    struct inode dir = *parent;

    for (unsigned i = 0; i < PATH_LEN_MAX && dir.ino != INO_ROOT; i++)
        if (cli_dir_attrs(session, dir.parent, deadline_ns, "mkdir", &dir) !=
                0 ||
            read_hint(session, &dir, hint) != 0 || hint->text[0] != '\0')
            return;
}

/* Choose a directory's width for `names` entries; 0 for a narrow one. */
static uint16_t width_for(const struct cluster *cluster, uint64_t names)
{
    unsigned generation = members_generation(&cluster->members);

    if (names <= CAPSTAN_DIR_NAMES_NARROW ||
        cluster->generations[generation].count <= FANOUT_MAX)
        return 0;
    return names / NAMES_PER_TARGET < FANOUT_WIDE_MAX
               ? (uint16_t)(names / NAMES_PER_TARGET)
               : FANOUT_WIDE_MAX;
}

static void make_wide(struct cli_call *call, uint16_t width)
{
    const struct proto_req_mkdir req = call->req.mkdir;

    call->opcode = PROTO_OP_mkdir_wide;
    call->req.mkdir_wide = (struct proto_req_mkdir_wide){
        req.parent, req.text, req.mode, req.uid, req.gid, width};
}

/* This is advice, so its result does not count. */
static void split_early(struct capstan_session *session, uint64_t dir,
                        uint64_t deadline_ns)
{
    struct fanout fanout = cluster_fanout(session->cluster, dir);
    struct cli_call call = {.target = fanout_target(&fanout, 0),
                            .opcode = PROTO_OP_dir_split,
                            .req.dir_split.dir = dir};

    cli_call(session, &call, deadline_ns);
}

int cli_mkdir_call(struct capstan_session *session, const struct cli_make *make,
                   const struct inode *parent, uint64_t deadline_ns,
                   struct cli_call *call)
{
    struct hint hint = {"", 0};
    uint64_t names;
    uint16_t width;
    int rc = read_hint(session, parent, &hint);

    if (rc != 0)
        return rc;
    if (hint.text[0] == '\0' && !make->needs_width &&
        width_for(session->cluster, make->names) != 0)
        find_hint_above(session, parent, deadline_ns, &hint);
    names =
        hint.text[0] != '\0' && !make->needs_width ? hint.names : make->names;
    width = width_for(session->cluster, names);
    if (names == 0 && (hint.text[0] != '\0' || make->needs_width))
        call->req.mkdir.mode |= PROTO_MKDIR_NARROW;
    if (width != 0)
        make_wide(call, width);
    if (cli_call(session, call, deadline_ns) != 0)
        return cli_call_fail(session, call, make->what);
    if (ino_is_splitting(call->rep.mkdir.inode.ino) &&
        (routing_note_mkdir(session, parent->ino, call->rep.mkdir.inode.ino) ||
         names > NAMES_PER_TARGET))
        split_early(session, call->rep.mkdir.inode.ino, deadline_ns);
    if (hint.text[0] != '\0')
        capstan_xattr_set(session, call->rep.mkdir.inode.ino,
                          CAPSTAN_XATTR_DIR_NAMES, hint.text, strlen(hint.text),
                          0);
    return 0;
}

unsigned capstan_dir_width(const struct capstan_session *session, uint64_t ino)
{
    return cluster_fanout(session->cluster, ino).count;
}
