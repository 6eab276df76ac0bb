/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Finds or makes the directories that names come back to. Every step goes from
 * a directory's number to a name in it, so no symbolic link can redirect it.
 *
 * The happy path: a directory's name is looked up in its parent's destination.
 * If it is free, UNDELETE_DIR makes the removed directory anew. One that was
 * never removed gets a copy below the option `to`.
 *
 * Possible failure modes are: the name stands for something else, or for a
 * directory that would show the names to more users (-EEXIST is reported once,
 * and the tree stays in the trash).
 */
#include "client/files/names.h"
#include "client/trash/walk.h"

#include <string.h>
#include <sys/stat.h>

static int look_up(struct capstan_session *session, uint64_t dir,
                   const char *text, struct inode *inode_out)
{
    const struct cli_name name = {
        .parent = dir, .text = text, .len = strlen(text)};
    struct cli_found found = {.want = 0};
    uint64_t deadline = cli_deadline(session);
    int rc = cli_may_search(session, dir, deadline, text);

    if (rc == 0)
        rc = cli_lookup(session, &name, deadline, text, &found);
    *inode_out = found.inode;
    return rc;
}

int trash_resolve_to(struct trash_walk *walk, const char *names)
{
    struct capstan_session *session = walk->session;
    char *end = walk->to_path;

    walk->to = INO_ROOT;
    for (const char *name = names; *name != '\0'; name += strlen(name) + 1) {
        struct inode inode;
        int rc = look_up(session, walk->to, name, &inode);

        end = stpcpy(stpcpy(end, "/"), name);
        if (rc == -ENOENT && name[strlen(name) + 1] == '\0') {
            walk->to_parent = walk->to;
            walk->to = 0;
            return 0;
        }
        if (rc == 0 && inode.type == INODE_SYMLINK)
            return cli_fail_said(session, -ELOOP, TRASH_LINK_TEXT, "%s",
                                 walk->to_path);
        if (rc == 0 && inode.type != INODE_DIR)
            rc = -ENOTDIR;
        if (rc != 0)
            return cli_fail(session, rc, "%s", walk->to_path);
        walk->to = inode.ino;
    }
    return 0;
}

/* Make a new directory durable, or names that leave the trash for it could be
 * lost with it. A sync of any object also syncs its target's names. */
static int sync_dir(struct capstan_session *session, uint64_t dir)
{
    struct cli_call call = {.target = cli_home(session, dir),
                            .opcode = PROTO_OP_obj_sync,
                            .req.obj_sync.ino = dir};

    return cli_ask(session, &call, "trash");
}

/* Make the directory of the option `to`. It is private, since its files may
 * come from a private directory. */
static int make_to(struct trash_walk *walk)
{
    struct capstan_stat made = {.ino = 0};
    int rc = capstan_mkdir_at(walk->session, walk->to_parent,
                              strrchr(walk->to_path, '/') + 1,
                              S_IRWXU | CAPSTAN_MODE_EXACT, &made);

    walk->to = made.ino;
    return rc != 0 ? rc : sync_dir(walk->session, made.ino);
}

/* True if the names of a place go into the directory of the option `to`. */
static bool leads_to_option(const struct trash_walk *walk,
                            const struct trash_place *place)
{
    return walk->options->to != NULL &&
           (place->parent == NULL || *place->rest != '\0');
}

/* Return a mode that grants no more than a directory's access ACL. */
static uint32_t plain_mode(const struct inode *dir)
{
    uint32_t others =
        inode_has_acl(dir, ACL_KIND_ACCESS) ? S_IRWXG | S_IRWXO : 0;

    return (inode_mode(dir) & ~others) | (dir->mode & others);
}

/* Check that a directory may be restored into `now`, which has its name: same owner
 * and no wider access, or the caller's own directory under the option `to`. It is not
 * inlined, since its callers recurse. @return 0, -EEXIST, or a call's code. */
[[gnu::noinline]] static int check_merge(const struct trash_walk *walk,
                                         struct cli_trash_dir *removed,
                                         const struct inode *now)
{
    struct cli_trash_dir there = {.ino = now->ino, .inode = *now};
    struct rights had, has;
    int rc;

    if (now->type != INODE_DIR)
        return -EEXIST;
    if (walk->options->to != NULL && now->uid == walk->session->cred.uid)
        return 0;
    if ((rc = cli_trash_dir_rights(walk->session, removed, &had)) != 0 ||
        (rc = cli_trash_dir_rights(walk->session, &there, &has)) != 0)
        return rc;
    return has.uid == had.uid && rights_are_within(&has, &had) ? 0 : -EEXIST;
}

/* Use the existing directory of this name as `dest`. One remade from the
 * removed one has its atime. @return 0, -ENOENT, -EEXIST, or the lookup's. */
static int adopt(struct trash_walk *walk, struct trash_place *place)
{
    const struct inode *old = &place->dir.inode;
    struct inode now;
    int rc = look_up(walk->session, place->parent->dest, place->name, &now);

    if (rc != 0 || (rc = check_merge(walk, &place->dir, &now)) != 0)
        return rc;
    place->dest = now.ino;
    place->is_remade = now.atime_ns == old->atime_ns;
    return 0;
}

int trash_find_dest(struct trash_walk *walk, struct trash_place *place)
{
    int rc =
        place->dest == 0 && place->parent->dest != 0 ? adopt(walk, place) : 0;

    return trash_is_refusal(rc) ? 0 : rc;
}

/* Prepare the MKDIR that copies a directory that was never removed. An ordinary
 * user will own the copy, and must be able to fill it. */
[[gnu::noinline]] static void copy_init(const struct capstan_session *session,
                                        const struct trash_place *place,
                                        struct cli_call *call)
{
    const struct inode *old = &place->dir.inode;
    struct proto_req_mkdir *req = &call->req.mkdir;
    struct rights rights = {
        .uid = old->uid, .gid = old->gid, .mode = plain_mode(old)};

    *call = (struct cli_call){.target = capstan_name_target(
                                  session, place->parent->dest, place->name),
                              .opcode = PROTO_OP_mkdir};
    *req = (struct proto_req_mkdir){
        place->parent->dest,
        {(const uint8_t *)place->name, (uint32_t)strlen(place->name)},
        plain_mode(old),
        old->uid,
        old->gid};
    if (cli_is_free(session))
        return;
    req->uid = session->cred.uid;
    if (!cred_is_in_group(&session->cred, old->gid))
        req->gid = session->cred.gid;
    rights_move(&rights, req->uid, req->gid);
    req->mode =
        (rights.mode | S_IRWXU) & (req->gid == old->gid ? 07777 : 01777);
}

static int make(struct trash_walk *walk, struct trash_place *place)
{
    const struct trash_name name = {place->note, place->name};
    struct capstan_session *session = walk->session;
    bool is_removed = place->dir.removed_ns != 0;
    struct cli_call call;
    int rc;

    if (is_removed) {
        rc = trash_call_init(walk, place->parent, &name, PROTO_OP_undelete_dir,
                             &call);
    } else {
        rc = capstan_inode_access(session, place->parent->dest,
                                  CRED_WRITE | CRED_EXEC);
        copy_init(session, place, &call);
    }
    if (rc != 0)
        return rc;
    if (cli_call(session, &call, cli_deadline(session)) != 0)
        return cli_call_fail(session, &call, place->name);
    place->dest = call.rep.mkdir.inode.ino; /* the replies are alike */
    place->is_remade = is_removed;
    place->is_filled = place->parent->is_filled = true;
    return is_removed ? trash_report(walk, place->parent, &name, 0)
                      : sync_dir(session, place->dest);
}

int trash_make_dest(struct trash_walk *walk, struct trash_place *place)
{
    int rc = 0;

    if (place->dest != 0 || place->is_barred)
        return 0;
    if (leads_to_option(walk, place)) {
        rc = walk->to == 0 ? make_to(walk) : 0;
        place->dest = walk->to;
        return rc;
    }
    rc = trash_make_dest(walk, place->parent);
    place->is_barred = place->parent->is_barred;
    if (rc != 0 || place->is_barred)
        return rc;
    rc = adopt(walk, place);
    if (rc == -ENOENT && (rc = make(walk, place)) == -EEXIST)
        rc = adopt(walk, place);
    place->is_barred = trash_is_refusal(rc);
    if (!place->is_barred)
        return rc;
    return trash_report(walk, place->parent,
                        &(struct trash_name){place->note, place->name}, rc);
}

int trash_finish_dest(struct trash_walk *walk, const struct trash_place *place,
                      uint64_t changed_ns)
{
    struct capstan_change change = {.valid = CAPSTAN_SET_MTIME,
                                    .mtime_ns = place->dir.inode.mtime_ns};
    int rc;

    if (!place->is_remade || !place->is_filled ||
        !cred_owns(&walk->session->cred, &place->dir.inode))
        return 0;
    if (changed_ns != 0 && (int64_t)changed_ns > change.mtime_ns)
        change.mtime_ns = (int64_t)changed_ns;
    rc = capstan_inode_setattr(walk->session, place->dest, &change, NULL);
    return trash_is_refusal(rc) ? 0 : rc;
}
