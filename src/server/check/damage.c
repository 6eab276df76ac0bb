/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/check/damage.h"

#include "base/container.h"
#include "proto/records.h"
#include "proto/wire.h"
#include "server/server.h"

#include <string.h>

void damage_load(struct damage *damage, const uint64_t *values)
{
    memcpy(damage->known, values, sizeof(damage->known));
    memcpy(damage->stored, values, sizeof(damage->stored));
}

static void run_store(struct names_op *op, struct names *names)
{
    const struct damage *damage = (const struct damage *)op;
    uint8_t value[NAMES_SEED_SIZE] = {0};
    struct wire_out out = {value, value + sizeof(value)};

    for (unsigned i = 0; i < DAMAGE_KINDS; i++)
        wire_put_u64(&out, damage->stored[i]);
    op->rc = names_upkeep_put(names, PROTO_RECORD_DAMAGE, value, sizeof(value));
}

static void stored(struct names_op *op)
{
    struct damage *damage = (struct damage *)op;
    struct srv_target *target = CONTAINER_OF(damage, struct srv_target, damage);

    damage->is_storing = false;
    if (!target->is_closing)
        damage_look(target);
}

static void count_news(struct srv_target *target)
{
    struct damage *damage = &target->damage;
    struct obj_stats stats;
    uint64_t counted[DAMAGE_KINDS];

    obj_stats(target->objects, &stats);
    counted[DAMAGE_BLOCKS] = stats.mismatches;
    counted[DAMAGE_SUMS] = stats.headers_damaged;
    damage->sums_in_scrub +=
        counted[DAMAGE_SUMS] - damage->counted[DAMAGE_SUMS];
    for (unsigned i = 0; i < DAMAGE_KINDS; i++) {
        damage->known[i] += counted[i] - damage->counted[i];
        damage->counted[i] = counted[i];
    }
}

void damage_look(struct srv_target *target)
{
    struct damage *damage = &target->damage;

    count_news(target);
    if (damage->is_storing ||
        memcmp(damage->known, damage->stored, sizeof(damage->known)) == 0)
        return;
    memcpy(damage->stored, damage->known, sizeof(damage->known));
    damage->is_storing = true;
    damage->op = (struct names_op){
        .run = run_store, .done = stored, .is_write = true, .wants_sync = true};
    names_exec_submit(target->exec, &damage->op);
}

void damage_scrub_begins(struct srv_target *target)
{
    damage_look(target);
    target->damage.sums_in_scrub = 0;
}

void damage_clear(struct srv_target *target)
{
    struct damage *damage = &target->damage;

    count_news(target);
    damage->known[DAMAGE_BLOCKS] = 0;
    damage->known[DAMAGE_SUMS] = damage->sums_in_scrub;
    if (!damage->is_storing)
        memset(damage->stored, 0, sizeof(damage->stored));
    damage_look(target);
}
