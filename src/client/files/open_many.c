/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Opening many files for reading in few round trips.
 *
 * The happy path, for ROUND_MAX paths at a time: their LOOKUPs go out together;
 * so do the GETATTRs of those whose inodes are kept by another target.
 *
 * Possible failure modes are: a symbolic link, a name that is being changed, or
 * any refusal: that path is opened by capstan_file_open(), which deals with it
 * or names the cause. A server that does not answer ends the call at once.
 */
#include "client/files/file.h"

#include "base/mem.h"
#include "client/paths/lookup.h"

#include <stdlib.h>

#define ROUND_MAX 128u

struct round {
    struct capstan_session *session;
    const char *const *paths;
    unsigned count;
    uint64_t deadline_ns;
    struct cli_call *calls;
    char (*names)[NAME_LEN_MAX + 1];
};

static void start_lookup(struct round *round, unsigned i)
{
    struct capstan_session *session = round->session;
    struct cli_call *call = &round->calls[i];
    struct cli_name name = {.len = 0};
    int rc = cli_path_parent(session, round->paths[i], round->deadline_ns,
                             round->names[i], &name);

    if (rc != 0 || name.len == 0 || name.is_slashed) {
        *call =
            (struct cli_call){.is_done = true, .rc = rc != 0 ? rc : -EISDIR};
        return;
    }
    *call = (struct cli_call){
        .target = cli_name_owner(session, &name),
        .opcode = PROTO_OP_lookup,
        .req.lookup = {name.parent, cli_text(&name), 0, CRED_READ,
                       cli_cred(session)},
    };
    cli_call_start(session, call, round->deadline_ns);
}

static void ask_home(const struct round *round, struct cli_call *call)
{
    struct capstan_session *session = round->session;
    uint64_t ino = call->rep.lookup.inode.ino;

    if (!cli_has_home(session, ino)) {
        call->rc = -ESTALE;
        return;
    }
    *call = (struct cli_call){
        .target = cli_home(session, ino),
        .opcode = PROTO_OP_getattr,
        .req.getattr = {ino, 0, CRED_READ, cli_cred(session)},
    };
    cli_call_start(session, call, round->deadline_ns);
}

/*
 * Look up a round's paths, then fetch the inodes that other targets keep. Paths
 * after one whose walk timed out are skipped.
 */
static void find_all(struct round *round)
{
    struct capstan_session *session = round->session;
    struct cli_call *calls = round->calls;
    unsigned count = 0;

    round->deadline_ns = cli_deadline(session);
    while (count < round->count &&
           (count == 0 || calls[count - 1].rc != -ETIMEDOUT))
        start_lookup(round, count++);
    cli_calls_wait(session, calls, count, round->deadline_ns, NULL);
    cli_weigh_cred(session);
    for (unsigned i = 0; i < count; i++)
        if (calls[i].rc == -ETIMEDOUT)
            return;
    round->deadline_ns = cli_deadline(session);
    for (unsigned i = 0; i < count; i++)
        if (calls[i].rc == 0 && calls[i].rep.lookup.is_away)
            ask_home(round, &calls[i]);
    cli_calls_wait(session, calls, count, round->deadline_ns, NULL);
}

static int fail_silent(const struct round *round, unsigned i)
{
    if (round->calls[i].opcode != 0) /* else the walk has set the text */
        cli_call_fail(round->session, &round->calls[i], round->paths[i]);
    cli_say_verb(round->session, "open");
    return -ETIMEDOUT;
}

/*
 * Open a file from its LOOKUP or GETATTR reply, which are alike, or else by
 * capstan_file_open().
 */
static int open_one(const struct round *round, unsigned i,
                    struct capstan_file **file_out)
{
    const struct cli_call *call = &round->calls[i];

    if (call->rc == 0 && call->rep.getattr.inode.type == INODE_FILE)
        return cli_open_found(round->session, round->paths[i],
                              &call->rep.getattr.inode, file_out);
    return capstan_file_open(round->session, round->paths[i], CAPSTAN_OPEN_READ,
                             NULL, file_out);
}

static int open_round(struct round *round, struct capstan_file **files,
                      unsigned *failed_out)
{
    int rc = 0;

    find_all(round);
    for (unsigned i = 0; rc == 0 && i < round->count; i++) {
        *failed_out = i;
        if (round->calls[i].rc == -ETIMEDOUT)
            rc = fail_silent(round, i);
    }
    for (unsigned i = 0; rc == 0 && i < round->count; i++) {
        *failed_out = i;
        rc = open_one(round, i, &files[i]);
    }
    return rc;
}

int capstan_file_open_many(struct capstan_session *session,
                           const char *const *paths, size_t count,
                           struct capstan_file **files_out, size_t *failed_out)
{
    size_t room = count < ROUND_MAX ? count + 1 : ROUND_MAX, first = 0;
    struct round round = {.session = session,
                          .calls = mem_calloc(room, sizeof(*round.calls)),
                          .names = mem_calloc(room, sizeof(*round.names))};
    int rc = cli_enter(session);
    unsigned failed = 0;

    for (size_t i = 0; i < count; i++)
        files_out[i] = NULL;
    if (rc == 0 && (round.calls == NULL || round.names == NULL))
        rc = cli_fail(session, -ENOMEM, "open %zu files", count);
    while (rc == 0 && first < count) {
        round.paths = paths + first;
        round.count = (unsigned)(count - first < room ? count - first : room);
        rc = open_round(&round, files_out + first, &failed);
        first += rc == 0 ? round.count : failed;
    }
    free(round.calls);
    free(round.names);
    if (rc == 0)
        return 0;
    *failed_out = first;
    for (size_t i = 0; i < count; i++)
        capstan_file_close(&files_out[i]);
    return rc;
}
