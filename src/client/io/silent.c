/* SPDX-License-Identifier: BSD-3-Clause */
#include "client/io/silent.h"

#include "base/log.h"
#include "base/mem.h"
#include "client/session/call.h"

#include <stdlib.h>
#include <utlist.h>

#define PROBE_PAUSE_NS (NS_PER_SEC / 2) /* between the starts of two probes */
#define PROBE_RUN_BYTES 16u

struct silent_target {
    struct silent_target *next;
    uint64_t probe_ns; /* the earliest start of the next probe */
    uint8_t run[PROBE_RUN_BYTES];
    struct cli_call probe;
};

uint64_t silent_deadline(const struct capstan_session *session,
                         uint64_t waited_ns)
{
    uint64_t patience_ns =
        waited_ns / 2 > SILENT_NS ? waited_ns / 2 : SILENT_NS;

    if (patience_ns > session->timeout_ns)
        patience_ns = session->timeout_ns;
    return clock_now(session->clock) + patience_ns;
}

static struct silent_target *find(const struct capstan_session *session,
                                  uint16_t target)
{
    struct silent_target *silent;

    LL_SEARCH_SCALAR(session->silent, silent, probe.target, target);
    return silent;
}

static void make_probe(struct silent_target *silent, uint16_t target,
                       uint64_t object)
{
    const struct run run = {.length = 1, .count = 1};
    struct proto_runs encoder = {0};
    uint8_t *at = silent->run;

    proto_run_encode(&encoder, &run, &at, at + sizeof(silent->run));
    silent->probe = (struct cli_call){
        .target = target,
        .opcode = PROTO_OP_read,
        .req.read = {.ino = object,
                     .stripe_size = STRIPE_SIZE_MIN,
                     .columns = 1,
                     .runs = {silent->run, (uint32_t)(at - silent->run)},
                     .is_inline = true,
                     .span = 1},
        .is_done = true,
    };
}

void silent_add(struct capstan_session *session, uint16_t target,
                uint64_t object)
{
    struct silent_target *silent = find(session, target);
    char text[CLI_TARGET_TEXT_MAX];

    if (silent != NULL)
        return;
    silent = mem_calloc(1, sizeof(*silent));
    if (silent == NULL)
        return;
    make_probe(silent, target, object);
    LL_PREPEND(session->silent, silent);
    log_info("%s does not answer: its slices are decoded from the others",
             cli_target_text(session, target, text));
}

bool silent_has(struct capstan_session *session, uint16_t target)
{
    struct silent_target *silent = find(session, target);
    uint64_t now = session->left_ns;

    if (silent == NULL || !silent->probe.is_done)
        return silent != NULL;
    if (silent->probe.rpc.epoch != 0) {
        LL_DELETE(session->silent, silent);
        free(silent);
        return false;
    }
    if (now >= silent->probe_ns) {
        silent->probe_ns = now + PROBE_PAUSE_NS;
        cli_call_start(session, &silent->probe, cli_deadline(session));
    }
    return true;
}

void silent_free(struct capstan_session *session)
{
    struct silent_target *silent, *next;

    LL_FOREACH_SAFE (session->silent, silent, next)
        free(silent);
}
