/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Walks a tree's live and removed directories, and picks the names to act on.
 *
 * The happy path: the walk begins at the root. Until it reaches the operand it
 * follows one name in each directory, and from there on all. A name may stand
 * for a directory that exists, and for any number of removed versions. The one
 * that exists is entered first, since its notes are the newer ones.
 *
 * Possible failure modes are: a directory that the user may not see (one that
 * exists is passed over, a removed one is reported); one that goes meanwhile.
 */
#include "client/trash/walk.h"

#include "base/mem.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

static int visit(struct trash_walk *walk, struct trash_place *place);

static bool is_hidden(const struct cred *cred, const struct inode *dir,
                      const struct cli_note *note)
{
    return (dir->mode & S_ISVTX) && !cred_owns(cred, dir) &&
           note->owner != cred->uid;
}

/* Skip the first name of a NUL-separated path. */
static const char *rest_after(const char *rest)
{
    return *rest != '\0' ? rest + strlen(rest) + 1 : rest;
}

/* True if the action applies to a version, rather than just leading through. */
static bool is_wanted(const struct trash_walk *walk,
                      const struct trash_place *place,
                      const struct cli_note *note)
{
    return *rest_after(place->rest) == '\0' &&
           (place->is_selected || note->ino == walk->options->ino);
}

/* Recreate or list a removed directory, before its names are visited. */
static int begin_dir(struct trash_walk *walk, struct trash_place *place,
                     bool is_chosen)
{
    const struct trash_name name = {place->note, place->name};
    int rc;

    if (walk->options->action == CAPSTAN_TRASH_RESTORE)
        return is_chosen ? trash_make_dest(walk, place) : 0;
    if (walk->options->action == CAPSTAN_TRASH_PURGE)
        return 0;
    rc = trash_find_dest(walk, place);
    return rc == 0 && is_chosen && !place->is_remade
               ? trash_report(walk, place->parent, &name, 0)
               : rc;
}

static int enter(struct trash_walk *walk, struct trash_place *parent,
                 const struct trash_name *name)
{
    const struct cli_note *note = name->note;
    bool is_removed = note->removed_ns != 0;
    bool is_chosen = is_removed && is_wanted(walk, parent, note);
    struct trash_place place = {
        .dir = {.parent = &parent->dir,
                .ino = note->ino,
                .removed_ns = note->removed_ns},
        .parent = parent,
        .note = note,
        .name = name->text,
        .path_len = parent->path_len + 1 + strlen(name->text),
        .rest = rest_after(parent->rest),
        .is_selected = parent->is_selected || is_chosen,
        .dest = is_removed || walk->options->to != NULL ? 0 : note->ino};
    int rc = trash_flush(walk, parent);

    if (rc != 0 ||
        (note->ino == walk->to && *place.rest == '\0' && *parent->rest == '\0'))
        return rc;
    if (place.path_len > PATH_LEN_MAX)
        return trash_report(walk, parent, name, -ENAMETOOLONG);
    stpcpy(stpcpy(walk->path + parent->path_len, "/"), name->text);
    rc = cli_trash_dir_refresh(walk->session, &place.dir);
    if (rc == 0 && is_removed)
        rc = begin_dir(walk, &place, is_chosen);
    if (rc == 0 && !place.is_barred)
        rc = visit(walk, &place);
    parent->is_kept |= place.is_kept || rc != 0;
    if (trash_is_refusal(rc))
        return is_chosen ? trash_report(walk, parent, name, rc) : 0;
    /* With since_ns, older names may still need the way through it. */
    if (rc == 0 && is_chosen && !place.is_kept &&
        walk->options->action == CAPSTAN_TRASH_PURGE &&
        walk->options->since_ns == 0)
        rc = trash_queue(walk, parent, name);
    return rc;
}

/* Look up the operand's next name, and enter it if it is a live directory. */
static int follow_name(struct trash_walk *walk, struct trash_place *place)
{
    bool is_operand = *rest_after(place->rest) == '\0';
    struct capstan_stat found;
    struct cli_note note = {.type = INODE_DIR};
    int rc = capstan_lookup_at(walk->session, place->dir.ino, place->rest,
                               CAPSTAN_LOOKUP_QUICK, &found);

    if (rc == -EACCES)
        walk->missing_rc = rc;
    if (rc != 0)
        return trash_is_refusal(rc) ? 0 : rc;
    if (is_operand)
        walk->missing_rc = 0;
    else if (found.type == CAPSTAN_SYMLINK)
        walk->missing_rc = -ELOOP;
    if (found.type != CAPSTAN_DIRECTORY)
        return 0;
    note.ino = found.ino;
    return enter(walk, place, &(struct trash_name){&note, place->rest});
}

static int enter_subdirs(struct trash_walk *walk, struct trash_place *place)
{
    struct cli_notes subdirs = {.count = 0};
    int rc = cli_notes_read_subdirs(walk->session, place->dir.ino, &subdirs);

    for (size_t i = 0; rc == 0 && i < subdirs.count; i++)
        rc = enter(
            walk, place,
            &(struct trash_name){&subdirs.all[i],
                                 cli_note_name(&subdirs, &subdirs.all[i])});
    cli_notes_fini(&subdirs);
    return rc;
}

static int act(struct trash_walk *walk, struct trash_place *place,
               const struct trash_name *name)
{
    const struct cli_note *note = name->note;
    enum capstan_trash_action action = walk->options->action;

    /* Below the operand, a version that a rename replaced is not missed. */
    if (note->flags & PROTO_TRASH_GONE)
        return action == CAPSTAN_TRASH_RESTORE &&
                       (!(note->flags & PROTO_TRASH_REPLACED) ||
                        *place->rest != '\0' || !place->is_selected) &&
                       is_wanted(walk, place, note)
                   ? trash_report(walk, place, name, -ESTALE)
                   : 0;
    if (note->type == INODE_DIR)
        return enter(walk, place, name);
    if (!is_wanted(walk, place, note))
        return 0;
    return action == CAPSTAN_TRASH_LIST ? trash_list(walk, place, name)
                                        : trash_queue(walk, place, name);
}

/* List, purge or restore a directory's removed names; restore only the newest
 * version. Above the operand, versions are tried until one leads there. */
static int visit_notes(struct trash_walk *walk, struct trash_place *place,
                       const struct cli_notes *notes)
{
    bool takes_one =
        walk->options->action == CAPSTAN_TRASH_RESTORE && place->is_selected;
    bool is_on_way = *rest_after(place->rest) != '\0';
    const char *last = "";
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < notes->count; i++) {
        const struct trash_name name = {&notes->all[i],
                                        cli_note_name(notes, &notes->all[i])};

        if (is_hidden(&walk->session->cred, &place->dir.inode, name.note)) {
            place->is_kept = true;
            continue;
        }
        if (takes_one && (*place->rest != '\0' ? walk->is_found
                                               : strcmp(last, name.text) == 0))
            continue;
        last = name.text;
        if (*place->rest != '\0' && !is_on_way)
            walk->is_found = true;
        rc = act(walk, place, &name);
    }
    return rc != 0 ? rc : trash_flush(walk, place);
}

static int visit(struct trash_walk *walk, struct trash_place *place)
{
    const char *name = *place->rest != '\0' ? place->rest : NULL;
    bool is_removed = place->dir.removed_ns != 0;
    struct cli_notes notes = {.count = 0};
    int rc = 0;

    if (!is_removed)
        rc = name != NULL ? follow_name(walk, place)
                          : enter_subdirs(walk, place);
    if (rc != 0)
        return rc;
    if (!place->dir.may_see)
        return is_removed ? -EACCES : 0;
    rc = cli_notes_read(walk->session, &place->dir, name,
                        walk->options->since_ns, walk->calls, &notes);
    if (rc == 0)
        rc = visit_notes(walk, place, &notes);
    if (rc == 0 && name == NULL &&
        walk->options->action == CAPSTAN_TRASH_RESTORE)
        rc = trash_finish_dest(walk, place, notes.changed_ns);
    walk->nqueued = 0;
    cli_notes_fini(&notes);
    return rc;
}

/* Split a path into its names, each with a NUL, and an empty one at the end.
 * @param base_len_out  the length of the path without its last name. */
static int split(struct capstan_session *session, const char *path,
                 char names[PATH_LEN_MAX + 2], size_t *base_len_out)
{
    char *end = names;

    *base_len_out = 0;
    if (strlen(path) >= PATH_LEN_MAX)
        return cli_fail(session, -ENAMETOOLONG, "%.64s", path);
    for (const char *at = path; *at != '\0'; at += *at == '/') {
        size_t len = strcspn(at, "/");

        if (len > NAME_LEN_MAX)
            return cli_fail(session, -ENAMETOOLONG, "%.64s", path);
        if (len == 2 && memcmp(at, "..", 2) == 0)
            return cli_fail_said(session, -EINVAL, "name it without \"..\"",
                                 "%s", path);
        if (len > 1 || (len == 1 && *at != '.')) {
            *base_len_out = (size_t)(end - names);
            end = mempcpy(end, at, len);
            *end++ = '\0';
        }
        at += len;
    }
    *end = '\0';
    return 0;
}

static int run(struct trash_walk *walk, const char *path)
{
    struct capstan_session *session = walk->session;
    const char *to = walk->options->to;
    struct trash_place root = {.dir.ino = INO_ROOT,
                               .rest = walk->operand,
                               .is_selected = walk->options->ino == 0,
                               .dest = to != NULL ? 0 : INO_ROOT};
    uint64_t seconds;
    int rc = capstan_trash_get(session, &seconds); /* do servers know it? */

    if (rc == 0 && to != NULL)
        rc = split(session, to, walk->operand, &walk->base_len);
    if (rc == 0 && to != NULL)
        rc = trash_resolve_to(walk, walk->operand);
    if (rc == 0)
        rc = split(session, path, walk->operand, &walk->base_len);
    if (rc == 0)
        rc = cli_trash_dir_refresh(session, &root.dir);
    walk->missing_rc = *walk->operand != '\0' ? -ENOENT : 0;
    if (rc == 0)
        rc = visit(walk, &root);
    if (rc != 0 || walk->is_found || walk->missing_rc == 0)
        return rc;
    return cli_fail_said(session, walk->missing_rc,
                         walk->missing_rc == -ELOOP ? TRASH_LINK_TEXT : "",
                         "%s", path);
}

int capstan_trash_walk(struct capstan_session *session, const char *path,
                       const struct capstan_trash_options *options)
{
    struct trash_walk *walk;
    int rc = cli_enter(session);

    if (rc != 0)
        return rc;
    if (options->action > CAPSTAN_TRASH_PURGE || options->each == NULL ||
        (options->to != NULL && options->action != CAPSTAN_TRASH_RESTORE))
        return cli_fail(session, -EINVAL, "trash: options");
    walk = mem_calloc(1, sizeof(*walk));
    if (walk == NULL)
        return cli_fail(session, -ENOMEM, "trash");
    walk->session = session;
    walk->options = options;
    rc = run(walk, path);
    free(walk);
    return rc;
}
