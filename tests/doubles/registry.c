/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An operation sends a message (struct letter) with a copy of its arguments.
 * The message arrives after a delay, takes effect, and returns as the answer.
 * It travels on after the operation has timed out or its sender has died, so it
 * may take effect late.
 *
 * The poll of any member advances all messages.
 */
#include "doubles/registry.h"

#include "base/mem.h"
#include "base/rng.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <utlist.h>

#define LATE_MAX_NS (3 * REGISTRY_TIMEOUT_NS)

struct entry {
    char key[REGISTRY_KEY_MAX];
    char *value;
    size_t len;
    uint64_t version;
    struct entry *next;
};

struct letter {
    struct registry_op *op; /* NULL: nobody waits for the answer */
    unsigned member;
    enum registry_verb verb;
    char key[REGISTRY_KEY_MAX];
    char *value; /* the value to put; in the answer, the value found */
    size_t len;
    uint64_t version;
    char *expected;               /* or NULL */
    char guard[REGISTRY_KEY_MAX]; /* or "" */
    uint64_t guard_version;
    uint64_t due_ns;
    bool is_answer;
    int rc;
    struct letter *prev, *next;
};

struct registry_world {
    const struct clock *clock;
    struct registry_odds odds;
    struct rng rng;
    struct entry *entries;
    uint64_t version;
    struct letter *letters;
    uint64_t stopped_ns;
    bool is_cut[REGISTRY_MEMBERS_MAX];
    bool is_deaf[REGISTRY_MEMBERS_MAX];
};

struct sim_registry {
    struct registry registry; /* first */
    struct registry_world *world;
    const struct clock *clock; /* the member's */
    unsigned member;
    struct registry_op *ops; /* under way; each times out at its due_ns */
};

static void *must(void *memory)
{
    if (memory == NULL)
        abort();
    return memory;
}

static char *copy_of(const void *bytes, size_t len)
{
    char *copy = must(mem_calloc(len + 1, 1));

    if (len > 0)
        memcpy(copy, bytes, len);
    return copy;
}

/*
 * The world.
 */

struct registry_world *registry_world_create(const struct clock *clock,
                                             const struct registry_odds *odds)
{
    struct registry_world *world = must(mem_calloc(1, sizeof(*world)));

    world->clock = clock;
    world->odds = *odds;
    rng_init(&world->rng, odds->seed);
    return world;
}

static void drop(struct registry_world *world, struct letter *letter)
{
    DL_DELETE(world->letters, letter);
    free(letter->expected);
    free(letter->value);
    free(letter);
}

void registry_world_empty(struct registry_world *world)
{
    struct entry *entry;

    while (world->letters != NULL)
        drop(world, world->letters);
    while ((entry = world->entries) != NULL) {
        world->entries = entry->next;
        free(entry->value);
        free(entry);
    }
    world->version = 0;
}

void registry_world_destroy(struct registry_world **world_p)
{
    if (*world_p != NULL)
        registry_world_empty(*world_p);
    free(*world_p);
    *world_p = NULL;
}

void registry_world_stop(struct registry_world *world, uint64_t until_ns)
{
    world->stopped_ns = until_ns;
}

void registry_world_cut(struct registry_world *world, unsigned member,
                        bool is_cut)
{
    world->is_cut[member] = is_cut;
}

void registry_world_deafen(struct registry_world *world, unsigned member,
                           bool is_deaf)
{
    world->is_deaf[member] = is_deaf;
}

static struct entry *find(const struct registry_world *world, const char *key)
{
    struct entry *entry;

    LL_FOREACH (world->entries, entry)
        if (strcmp(entry->key, key) == 0)
            return entry;
    return NULL;
}

const char *registry_world_look(const struct registry_world *world,
                                const char *key)
{
    const struct entry *entry = find(world, key);

    return entry != NULL ? entry->value : NULL;
}

bool registry_world_is_quiet(const struct registry_world *world)
{
    const struct letter *letter;

    DL_FOREACH (world->letters, letter)
        if (letter->verb == REGISTRY_PUT && !letter->is_answer)
            return false;
    return true;
}

static uint64_t draw_arrival(struct registry_world *world)
{
    uint64_t most = world->odds.delay_max_ns;

    if (rng_chance(&world->rng, world->odds.late_percent))
        most = LATE_MAX_NS;
    return clock_now(world->clock) + 1 + rng_below(&world->rng, most + 1);
}

static struct entry *make_entry(struct registry_world *world, const char *key)
{
    struct entry *entry = must(mem_calloc(1, sizeof(*entry)));

    snprintf(entry->key, sizeof(entry->key), "%s", key);
    LL_PREPEND(world->entries, entry);
    return entry;
}

uint64_t registry_world_version(const struct registry_world *world,
                                const char *key)
{
    const struct entry *entry = find(world, key);

    return entry != NULL ? entry->version : 0;
}

static struct entry *put(struct registry_world *world, const char *key,
                         const char *value, size_t len)
{
    struct entry *entry = find(world, key);

    if (entry == NULL)
        entry = make_entry(world, key);
    free(entry->value);
    entry->value = copy_of(value, len);
    entry->len = len;
    entry->version = ++world->version;
    return entry;
}

uint64_t registry_world_put(struct registry_world *world, const char *key,
                            const char *value)
{
    return put(world, key, value, strlen(value))->version;
}

static void take_effect(struct registry_world *world, struct letter *letter)
{
    struct entry *entry = find(world, letter->key);
    bool is_so =
        letter->version == registry_world_version(world, letter->key) &&
        (letter->guard[0] == '\0' ||
         letter->guard_version == registry_world_version(world, letter->guard));

    if (letter->expected != NULL)
        is_so &= entry != NULL && strcmp(entry->value, letter->expected) == 0;
    if (letter->verb == REGISTRY_PUT && !is_so)
        letter->rc = -ESTALE;
    else if (letter->verb == REGISTRY_PUT)
        entry = put(world, letter->key, letter->value, letter->len);
    free(letter->value);
    letter->value = entry != NULL ? copy_of(entry->value, entry->len) : NULL;
    letter->len = entry != NULL ? entry->len : 0;
    letter->version = entry != NULL ? entry->version : 0;
    letter->is_answer = true;
    letter->due_ns = draw_arrival(world);
}

static void answer(struct registry_world *world, struct letter *letter)
{
    struct registry_op *op = letter->op;
    struct sim_registry *sender = op->driver;

    DL_DELETE(world->letters, letter);
    LL_DELETE(sender->ops, op);
    op->rc = letter->rc;
    op->found.value = letter->value;
    op->found.len = letter->len;
    op->found.version = letter->version;
    op->done(op);
    free(letter->expected);
    free(letter->value);
    free(letter);
}

static bool is_reached(const struct registry_world *world,
                       const struct letter *letter)
{
    return clock_now(world->clock) >= world->stopped_ns &&
           !world->is_cut[letter->member] &&
           !(letter->is_answer && world->is_deaf[letter->member]);
}

/*
 * Apply or drop the messages that are due. Answers are left for their senders'
 * own polls.
 */
static void move_letters(struct registry_world *world)
{
    uint64_t now = clock_now(world->clock);
    struct letter *letter, *next;

    DL_FOREACH_SAFE (world->letters, letter, next)
        if (letter->due_ns <= now &&
            (!is_reached(world, letter) ||
             (letter->is_answer && letter->op == NULL)))
            drop(world, letter);
        else if (letter->due_ns <= now && !letter->is_answer)
            take_effect(world, letter);
}

/*
 * Its members.
 */

static struct sim_registry *self_of(struct registry *registry)
{
    return (struct sim_registry *)registry;
}

static int sim_open(const struct registry_config *config,
                    struct registry **registry_out)
{
    struct sim_registry *self = must(mem_calloc(1, sizeof(*self)));

    self->registry.driver = &registry_sim;
    self->world = config->world;
    self->clock = config->clock;
    self->member = config->member;
    *registry_out = &self->registry;
    return 0;
}

static void forget(struct registry_world *world, const struct registry_op *op)
{
    struct letter *letter;

    DL_FOREACH (world->letters, letter)
        if (letter->op == op)
            letter->op = NULL;
}

static void sim_close(struct registry *registry)
{
    struct sim_registry *self = self_of(registry);
    struct registry_op *op;

    LL_FOREACH (self->ops, op)
        forget(self->world, op);
    free(self);
}

static void sim_submit(struct registry *registry, struct registry_op *op)
{
    struct sim_registry *self = self_of(registry);
    struct registry_world *world = self->world;
    struct letter *letter = must(mem_calloc(1, sizeof(*letter)));

    letter->op = op;
    letter->member = self->member;
    letter->verb = op->verb;
    snprintf(letter->key, sizeof(letter->key), "%s", op->key);
    letter->value = copy_of(op->value, op->len);
    letter->len = op->len;
    letter->version = op->version;
    if (op->expected != NULL)
        letter->expected = copy_of(op->expected, strlen(op->expected));
    if (op->guard != NULL)
        snprintf(letter->guard, sizeof(letter->guard), "%s", op->guard);
    letter->guard_version = op->guard_version;
    letter->due_ns = draw_arrival(world);
    DL_APPEND(world->letters, letter);
    op->driver = self;
    op->due_ns = clock_now(world->clock) + REGISTRY_TIMEOUT_NS;
    op->text[0] = '\0';
    LL_APPEND(self->ops, op);
}

static int give_up(struct sim_registry *self)
{
    uint64_t now = clock_now(self->world->clock);
    struct registry_op *op, *next;
    int n = 0;

    LL_FOREACH_SAFE (self->ops, op, next) {
        if (op->due_ns > now)
            continue;
        forget(self->world, op);
        LL_DELETE(self->ops, op);
        op->rc = -ETIMEDOUT;
        snprintf(op->text, sizeof(op->text), "the registry did not answer");
        op->done(op);
        n++;
    }
    return n;
}

static struct letter *find_answer(const struct sim_registry *self)
{
    struct letter *letter;

    DL_FOREACH (self->world->letters, letter)
        if (letter->is_answer && letter->op != NULL &&
            letter->op->driver == self &&
            letter->due_ns <= clock_now(self->world->clock))
            return letter;
    return NULL;
}

static int sim_poll(struct registry *registry)
{
    struct sim_registry *self = self_of(registry);
    struct letter *letter;
    int n = 0;

    move_letters(self->world);
    while ((letter = find_answer(self)) != NULL) {
        answer(self->world, letter);
        n++;
    }
    return n + give_up(self);
}

static uint64_t sim_next_timer(const struct registry *registry)
{
    const struct sim_registry *self = (const struct sim_registry *)registry;
    const struct registry_op *op;
    const struct letter *letter;
    uint64_t next = UINT64_MAX;

    LL_FOREACH (self->ops, op)
        if (op->due_ns < next)
            next = op->due_ns;
    DL_FOREACH (self->world->letters, letter)
        if (letter->due_ns < next &&
            !(letter->is_answer && letter->op != NULL &&
              letter->op->driver != self))
            next = letter->due_ns;
    return next == UINT64_MAX
               ? next
               : next + clock_now(self->clock) - clock_now(self->world->clock);
}

const struct registry_driver registry_sim = {
    .open = sim_open,
    .close = sim_close,
    .submit = sim_submit,
    .poll = sim_poll,
    .next_timer = sim_next_timer,
};
