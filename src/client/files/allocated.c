/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Measures the space of a file on the servers' devices, and finds its holes.
 *
 * The happy path: GETATTR tells the columns, and OBJ_USAGE goes to all of them
 * at once. The answers of a stat have no room for this number, so it costs two
 * round trips of its own. A session remembers it for files without holes, until
 * their size or times change. OBJ_NEXT_DATA takes the same way.
 *
 * Possible failure modes are: the file is absent or coded, so its columns say
 * nothing of it; a column does not answer.
 */
#include "client/files/names.h"

#include "base/mem.h"
#include "base/rng.h"
#include "client/io/open_file.h"

#include <stdlib.h>

#define PATIENCE_NS NS_PER_SEC /* of a stat */
#define SECTOR 512u

static int ask_columns(struct capstan_session *session,
                       const struct inode *inode, uint64_t deadline_ns,
                       uint64_t *bytes_out)
{
    unsigned count = layout_used(&inode->layout);
    struct cli_call *calls = mem_calloc(count, sizeof(*calls)), *failed;
    uint64_t bytes = 0;
    int rc;

    if (calls == NULL)
        return cli_fail(session, -ENOMEM, "space");
    for (unsigned i = 0; i < count; i++) {
        calls[i].target = inode->layout.targets[i];
        calls[i].opcode = PROTO_OP_obj_usage;
        calls[i].req.obj_usage.ino = inode->ino;
        cli_call_start(session, &calls[i], deadline_ns);
    }
    rc = cli_calls_wait(session, calls, count, deadline_ns, &failed);
    for (unsigned i = 0; rc == 0 && i < count; i++)
        bytes += calls[i].rep.obj_usage.bytes;
    if (rc == 0)
        *bytes_out = bytes;
    else
        cli_call_fail(session, failed, "space");
    free(calls);
    return rc;
}

/* Get the record of a file whose bytes lie in its columns. */
static int find_columns(struct capstan_session *session, uint64_t ino,
                        uint64_t deadline_ns, struct cli_found *found)
{
    int rc = cli_getattr(session, ino, deadline_ns, "space", found);

    if (rc != 0)
        return rc;
    if (found->inode.type != INODE_FILE)
        return cli_fail(session, -EINVAL, "space");
    if (found->inode.state > INODE_SEALED)
        return cli_fail(session, -ENOTSUP, "space of an absent or coded file");
    if (found->inode.layout.width == 0 ||
        cli_layout_known(session, &found->inode.layout) != 0)
        return cli_fail(session, -ERR_CLUSTER, "space");
    return 0;
}

static int measure(struct capstan_session *session, uint64_t ino,
                   uint64_t deadline_ns, uint64_t *bytes_out)
{
    struct cli_found found = {.want = 0};
    int rc = find_columns(session, ino, deadline_ns, &found);

    return rc == 0 ? ask_columns(session, &found.inode, deadline_ns, bytes_out)
                   : rc;
}

int capstan_inode_allocated(struct capstan_session *session, uint64_t ino,
                            uint64_t *bytes_out)
{
    int rc = cli_enter(session);

    return rc == 0 ? measure(session, ino, cli_deadline(session), bytes_out)
                   : rc;
}

uint64_t capstan_stat_blocks(struct capstan_session *session,
                             const struct capstan_stat *stat)
{
    uint64_t key = rng_mix(rng_mix(rng_mix(rng_mix(stat->ino) ^ stat->size) ^
                                   (uint64_t)stat->mtime_ns) ^
                           (uint64_t)stat->ctime_ns);
    struct cli_measured *known = &session->measured[key % CLI_MEASURED];
    uint64_t bytes = stat->size;

    if (stat->type != CAPSTAN_FILE || stat->size < CAPSTAN_BLOCKS_SIZE_MIN)
        return (bytes + SECTOR - 1) / SECTOR;
    if (known->key == key) {
        bytes = known->bytes;
    } else if (cli_enter(session) == 0) {
        int rc = measure(session, stat->ino,
                         clock_now(session->clock) + PATIENCE_NS, &bytes);

        if (rc == -ENOTSUP || (rc == 0 && bytes >= stat->size))
            *known = (struct cli_measured){key, bytes};
    }
    return (bytes + SECTOR - 1) / SECTOR;
}

/* The file offset of a column's next data, from its answer. */
static uint64_t next_of(const struct layout *layout, unsigned column,
                        const struct cli_call *call)
{
    uint64_t asked = call->req.obj_next_data.offset;
    uint64_t told = call->rep.obj_next_data.offset;
    unsigned columns = layout_columns(layout);

    if (told > (uint64_t)INT64_MAX / columns + layout->stripe_size)
        return UINT64_MAX;
    return layout_file_end(layout->stripe_size, columns, column,
                           (told > asked ? told : asked) + 1) -
           1;
}

static int ask_next_data(struct capstan_session *session,
                         const struct inode *inode, uint64_t offset,
                         uint64_t *next_out)
{
    const struct layout *layout = &inode->layout;
    unsigned count = layout_used(layout);
    struct cli_call *calls = mem_calloc(count, sizeof(*calls)), *failed;
    uint64_t deadline_ns = cli_deadline(session), next = UINT64_MAX, length;
    int rc;

    if (calls == NULL)
        return cli_fail(session, -ENOMEM, "holes");
    for (unsigned i = 0; i < count; i++) {
        calls[i].target = layout->targets[i];
        calls[i].opcode = PROTO_OP_obj_next_data;
        calls[i].req.obj_next_data.ino = inode->ino;
        layout_map(layout->stripe_size, layout_columns(layout), i, offset,
                   &calls[i].req.obj_next_data.offset, &length);
        cli_call_start(session, &calls[i], deadline_ns);
    }
    rc = cli_calls_wait(session, calls, count, deadline_ns, &failed);
    for (unsigned i = 0; rc == 0 && i < count; i++)
        if (next_of(layout, i, &calls[i]) < next)
            next = next_of(layout, i, &calls[i]);
    if (rc == 0)
        *next_out = next;
    else
        rc = cli_call_fail(session, failed, "holes");
    free(calls);
    return rc;
}

int capstan_inode_next_data(struct capstan_session *session, uint64_t ino,
                            uint64_t offset, uint64_t *next_out)
{
    struct cli_found found = {.may = CRED_READ};
    int rc = cli_enter(session);

    if (rc == 0 && offset > INT64_MAX)
        rc = cli_fail(session, -EINVAL, "holes: offset");
    if (rc == 0)
        rc = find_columns(session, ino, cli_deadline(session), &found);
    return rc == 0 ? ask_next_data(session, &found.inode, offset, next_out)
                   : rc;
}
