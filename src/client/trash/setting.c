/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Gets and sets whether the trash is on, and how long it keeps files. Every
 * target stores the setting with a serial number, and keeps the higher one. The
 * first target gets it first, so its setting is the cluster's.
 *
 * Possible failure modes are: a target that does not answer (the others get the
 * setting, and upkeep gives it to that one later).
 */
#include "base/mem.h"
#include "client/session/call.h"

#include <stdlib.h>

#define SLICES_WAIT_NS NS_PER_SEC

static int ask(struct capstan_session *session, uint16_t target,
               const struct proto_req_trash_state *req,
               struct proto_req_trash_state *stored_out)
{
    struct cli_call call = {.target = target,
                            .opcode = PROTO_OP_trash_state,
                            .req.trash_state = *req};
    const struct proto_rep_trash_state *rep = &call.rep.trash_state;
    int rc = cli_call(session, &call, cli_deadline(session));

    if (rc != 0)
        return cli_call_fail(session, &call, "trash");
    *stored_out =
        (struct proto_req_trash_state){rep->serial, rep->keep_s, rep->is_on};
    return 0;
}

static int read_first(struct capstan_session *session,
                      struct proto_req_trash_state *stored_out)
{
    int rc = cli_enter(session);

    *stored_out = (struct proto_req_trash_state){.serial = 0};
    return rc != 0 ? rc
                   : ask(session, session->cluster->target_ids[0], stored_out,
                         stored_out);
}

/* Send the setting to the slice targets. They have no trash, but their disks may
 * need its room. One that is down is no failure, as no other copy takes over. */
static void tell_slice_targets(struct capstan_session *session,
                               const struct proto_req_trash_state *setting)
{
    unsigned n = session->cluster->nslice_targets;
    struct cli_call *calls = mem_calloc(n + 1, sizeof(*calls));
    uint64_t deadline = clock_now(session->clock) + SLICES_WAIT_NS;

    if (calls == NULL)
        return;
    for (unsigned i = 0; i < n; i++) {
        calls[i] =
            (struct cli_call){.target = session->cluster->slice_targets[i].id,
                              .opcode = PROTO_OP_trash_state,
                              .req.trash_state = *setting};
        cli_call_start(session, &calls[i], deadline);
    }
    cli_calls_wait(session, calls, n, deadline, NULL);
    free(calls);
}

/* Send the setting to all targets, even after one has failed.
 * @param rival_out  the highest serial of another setting that a target keeps. */
static int tell_all(struct capstan_session *session,
                    const struct proto_req_trash_state *setting,
                    uint64_t *rival_out)
{
    const struct cluster *cluster = session->cluster;
    struct proto_req_trash_state stored;
    int rc = 0;

    *rival_out = 0;
    for (unsigned i = 0; i < cluster->ntargets; i++) {
        int last = ask(session, cluster->target_ids[i], setting, &stored);

        if (last != 0 && i == 0)
            return last;
        rc = last != 0 ? last : rc;
        if (last == 0 && stored.serial > *rival_out &&
            (stored.keep_s != setting->keep_s ||
             stored.is_on != setting->is_on))
            *rival_out = stored.serial;
    }
    tell_slice_targets(session, setting);
    return rc;
}

int capstan_trash_set(struct capstan_session *session, uint64_t seconds)
{
    struct proto_req_trash_state setting;
    uint64_t rival;
    int rc = read_first(session, &setting);

    if (rc != 0 || (seconds == 0 && setting.serial == 0))
        return rc;
    setting.serial++;
    setting.keep_s = seconds != 0 ? seconds : setting.keep_s;
    setting.is_on = seconds != 0;
    rc = tell_all(session, &setting, &rival);
    if (rival == 0)
        return rc;
    setting.serial = rival + 1; /* the first target has lost later settings */
    return tell_all(session, &setting, &rival);
}

int capstan_trash_get(struct capstan_session *session, uint64_t *seconds_out)
{
    struct proto_req_trash_state setting;
    int rc = read_first(session, &setting);

    if (rc == 0)
        *seconds_out = setting.is_on ? setting.keep_s : 0;
    return rc;
}

int capstan_trash_resume(struct capstan_session *session)
{
    struct proto_req_trash_state setting;
    uint64_t rival;
    int rc = read_first(session, &setting);

    if (rc == 0 && setting.serial == 0)
        return 0;
    return rc != 0 ? rc : tell_all(session, &setting, &rival);
}
