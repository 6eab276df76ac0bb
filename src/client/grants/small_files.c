/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Fetches small files ahead that are read in the order of their creation.
 *
 * The happy path: the third read within one group of inodes gathers that group's
 * small files, as far as their attributes are cached. Each file's bytes are stored
 * with its inode, so they end with its grant. A read takes them out again, since
 * the kernel keeps them from then on.
 *
 * Possible failure modes are: the gather fails, or an inode's attributes were
 * dropped meanwhile. Nothing is stored then, and the ordinary read tells the error.
 */
#include "base/mem.h"
#include "client/files/file.h"
#include "client/grants/cache.h"
#include "client/io/open_file.h"
#include "client/session/call.h"

#pragma GCC visibility push(default)
#include <capstan/gather.h>
#pragma GCC visibility pop

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define NEAR_MIN 3u /* uses within a group that show the order of creation */
#define SMALL_FILE_MAX 16384u

struct small_files {
    unsigned count;
    struct inode inodes[GRANT_GROUP];
    uint64_t serials[GRANT_GROUP]; /* of the answers that told the sizes */
    struct capstan_piece pieces[GRANT_GROUP];
};

static const struct proto_req_grant_read bytes_key = {.opcode = PROTO_OP_read};

static struct grant_answer *find_attributes(struct capstan_grants *grants,
                                            struct grant_node *node)
{
    const struct proto_req_grant_read key = {.opcode = PROTO_OP_getattr};

    return node != NULL ? cache_find(grants, node, &key) : NULL;
}

/* Return a file's size, or 0 unless it is small and lies wholly at its home. */
static uint64_t small_size(const struct proto_rep_getattr *rep, uint16_t home)
{
    const struct inode *inode = &rep->inode;
    uint64_t size = inode_is_sealed(inode) ? inode->size : rep->object_size;

    return inode->type == INODE_FILE && !inode->layout.is_striped &&
                   inode->layout.targets[0] == home && size <= SMALL_FILE_MAX &&
                   (inode->state == INODE_WRITABLE ||
                    inode->state == INODE_SEALED)
               ? size
               : 0;
}

/* List the group's small files that were not fetched yet. The lock is held. */
static void choose(struct capstan_grants *grants, uint16_t home, uint64_t group,
                   struct small_files *files)
{
    for (uint64_t ino = group; ino < group + GRANT_GROUP; ino++) {
        struct grant_node *node = cache_node(grants, home, ino, false);
        const struct grant_answer *answer = find_attributes(grants, node);
        union proto_rep rep;

        if (answer == NULL || answer->rc != 0 || node->was_read ||
            proto_rep_decode(answer->opcode, cache_reply(answer), answer->len,
                             &rep) != 0 ||
            small_size(&rep.getattr, home) == 0)
            continue;
        node->was_read = true;
        files->inodes[files->count] = rep.getattr.inode;
        files->serials[files->count] = answer->serial;
        files->pieces[files->count++].length = small_size(&rep.getattr, home);
    }
}

/* Open the files that the caller may read, and drop the others from the list.
 * @return their bytes. */
static size_t open_all(struct capstan_session *session,
                       struct small_files *files)
{
    unsigned count = 0;
    size_t bytes = 0;

    for (unsigned i = 0; i < files->count; i++) {
        struct capstan_piece piece = {.length = files->pieces[i].length};

        if ((cli_shows_passes(session) &&
             cred_may(&session->cred, &files->inodes[i], CRED_READ) != 0) ||
            cli_open_found(session, "inode", &files->inodes[i], &piece.file) !=
                0)
            continue;
        bytes += piece.length;
        files->serials[count] = files->serials[i];
        files->pieces[count++] = piece;
    }
    files->count = count;
    return bytes;
}

/* Attributes that are still cached prove that no change has come between. */
static void store(struct capstan_grants *grants, uint16_t home,
                  const struct capstan_piece *piece, uint64_t serial)
{
    struct grant_node *node =
        cache_node(grants, home, piece->file->inode.ino, false);
    const struct grant_answer *answer = find_attributes(grants, node);

    if (answer != NULL && answer->serial == serial &&
        piece->done == piece->length)
        cache_store(
            grants, node, &bytes_key, 0,
            &(struct proto_bytes){piece->memory, (uint32_t)piece->length});
}

static void fetch_group(struct capstan_session *session, uint16_t home,
                        uint64_t ino)
{
    struct small_files *files = mem_calloc(1, sizeof(*files));
    struct capstan_grants *grants = session->grants;
    char *bytes = NULL;
    size_t at = 0;

    if (files == NULL)
        return;
    pthread_mutex_lock(&grants->lock);
    choose(grants, home, grant_key(ino), files);
    pthread_mutex_unlock(&grants->lock);
    if (files->count > 1)
        bytes = mem_grow(NULL, 1, open_all(session, files) + 1);
    for (unsigned i = 0; bytes != NULL && i < files->count; i++) {
        files->pieces[i].memory = bytes + at;
        at += files->pieces[i].length;
    }
    if (at > 0 &&
        capstan_gather_read(session, files->pieces, files->count) == 0) {
        pthread_mutex_lock(&grants->lock);
        for (unsigned i = 0; i < files->count; i++)
            store(grants, home, &files->pieces[i], files->serials[i]);
        cache_make_room(grants);
        pthread_mutex_unlock(&grants->lock);
    }
    for (unsigned i = 0; i < files->count; i++)
        capstan_file_close(&files->pieces[i].file);
    free(bytes);
    free(files);
}

/* Return an inode's node while its target's lease lasts. The lock is held. */
static struct grant_node *leased_node(struct capstan_session *session,
                                      uint64_t ino)
{
    uint16_t home = cli_home(session, ino);
    const struct grant_target *target = cache_target(session->grants, home);

    return target != NULL && clock_now(session->clock) < target->lease_ns
               ? cache_node(session->grants, home, ino, false)
               : NULL;
}

/* @return 0, -EAGAIN, or -ENOENT if the file's group is worth fetching. */
static int take(struct capstan_session *session, uint64_t ino, void *memory,
                size_t room, size_t *done_out)
{
    struct capstan_grants *grants = session->grants;
    struct grant_answer *answer;
    struct grant_node *node;
    int rc = -EAGAIN;

    pthread_mutex_lock(&grants->lock);
    node = leased_node(session, ino);
    answer = node != NULL ? cache_find(grants, node, &bytes_key) : NULL;
    if (answer != NULL && answer->len <= room) {
        memcpy(memory, cache_reply(answer), answer->len);
        *done_out = answer->len;
        cache_drop_answer(grants, answer);
        rc = 0;
    } else if (node != NULL && !node->was_read) {
        if (cache_count_near(grants->reads_near, ino) >= NEAR_MIN)
            rc = -ENOENT;
        else
            node->was_read = true;
    }
    pthread_mutex_unlock(&grants->lock);
    return rc;
}

int capstan_inode_read_small(struct capstan_session *session, uint64_t ino,
                             void *memory, size_t room, size_t *done_out)
{
    int rc = session->grants != NULL
                 ? take(session, ino, memory, room, done_out)
                 : -EAGAIN;

    if (rc == -ENOENT) {
        fetch_group(session, cli_home(session, ino), ino);
        rc = take(session, ino, memory, room, done_out);
    }
    return rc == 0 ? 0 : -EAGAIN;
}
