/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A file that a mover has fetched is evicted even while a copy is away. No copy
 * has better bytes than the repository, and readers of absent files would
 * otherwise wait for room until the host is back.
 */
#include "client/tier/verify.h"

#include "base/mem.h"
#include "client/io/open_file.h"

#include <stdio.h>
#include <stdlib.h>

#define PAUSE_NS (250 * NS_PER_MS)

struct column {
    struct cli_call call;
    char away[PROTO_NAME_MAX + 1]; /* the server of a copy, or "" */
};

static int take_away(void *ctx, const union proto_rep *rep)
{
    struct column *column = ctx;

    snprintf(column->away, sizeof(column->away), "%.*s",
             (int)rep->obj_verify.away.len,
             (const char *)rep->obj_verify.away.data);
    return 0;
}

static int ask_columns(struct capstan_session *session,
                       const struct inode *inode, struct column *columns,
                       const char *what)
{
    uint64_t deadline = cli_deadline(session);
    unsigned n = layout_used(&inode->layout);
    int rc = 0;

    for (unsigned i = 0; i < n; i++) {
        columns[i] =
            (struct column){.call = {.target = inode->layout.targets[i],
                                     .opcode = PROTO_OP_obj_verify,
                                     .req.obj_verify.ino = inode->ino,
                                     .take = take_away,
                                     .take_ctx = &columns[i]}};
        cli_call_start(session, &columns[i].call, deadline);
    }
    for (unsigned i = 0; i < n; i++)
        if (cli_calls_wait(session, &columns[i].call, 1, deadline, NULL) != 0 &&
            rc == 0)
            rc = cli_call_fail(session, &columns[i].call, what);
    return rc;
}

/* Find a column whose missing copy matters, or NULL. A file that ends before a
 * column's first stripe is taken to have had no bytes there. */
static const struct column *find_unchecked(const struct layout *layout,
                                           const struct column *columns,
                                           enum cli_verify how)
{
    unsigned n = layout_used(layout);
    uint64_t size = 0;

    for (unsigned i = 0; i < n; i++) {
        uint64_t end =
            layout_file_end(layout->stripe_size, layout_columns(layout), i,
                            columns[i].call.rep.obj_verify.size);

        size = end > size ? end : size;
    }
    for (unsigned i = 0; i < n; i++)
        if (columns[i].away[0] != '\0' &&
            (how == CLI_VERIFY_ALL ||
             (columns[i].call.rep.obj_verify.may_be_lost &&
              (uint64_t)i * layout->stripe_size <= size)))
            return &columns[i];
    return NULL;
}

/* Pause for a copy that has just left. @return false: it is not awaited. */
static bool await_copy(struct capstan_session *session,
                       const struct column *column, uint64_t deadline_ns)
{
    uint64_t until_ns = clock_now(session->clock) + PAUSE_NS;

    if (session->is_nowait || until_ns > deadline_ns ||
        column->call.rep.obj_verify.away_ns > session->timeout_ns ||
        (session->is_stopped != NULL && session->is_stopped()))
        return false;
    while (clock_now(session->clock) < until_ns)
        cli_turn(session, until_ns);
    return true;
}

static int fail_away(struct capstan_session *session,
                     const struct column *column, const char *what)
{
    snprintf(session->error, sizeof(session->error),
             "%s: the copy of target %u on server %s is away, and may have "
             "bytes that the others have lost: start that server, or wait for "
             "the repair",
             what, column->call.target, column->away);
    return -EHOSTDOWN;
}

int cli_verify_copies(struct capstan_session *session,
                      const struct inode *inode, enum cli_verify how,
                      const char *what)
{
    struct column *columns =
        mem_calloc(layout_used(&inode->layout), sizeof(*columns));
    uint64_t deadline = cli_deadline(session);
    const struct column *unchecked = NULL;
    int rc =
        columns == NULL ? -ENOMEM : cli_layout_known(session, &inode->layout);

    if (rc != 0) {
        free(columns);
        return cli_fail(session, rc, "%s", what);
    }
    do {
        rc = ask_columns(session, inode, columns, what);
        unchecked =
            rc == 0 ? find_unchecked(&inode->layout, columns, how) : NULL;
    } while (unchecked != NULL && await_copy(session, unchecked, deadline));
    if (unchecked != NULL)
        rc = fail_away(session, unchecked, what);
    free(columns);
    return rc;
}
