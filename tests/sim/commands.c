/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/commands.h"

#include "sim/incidents.h"
#include "sim/processes.h"
#include "admin/placement/balance.h"
#include "console/tool.h"

#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define FAULTY_TRIES 6 /* of a command; then nothing strikes any more */
#define TRIES 14
#define SETTLE_TRIES 100
#define COMMAND_NS (3600 * NS_PER_SEC)
#define PAUSE_NS (100 * NS_PER_MS) /* in longer ones programs go on */

enum step {
    ADD_SERVER,
    ADD_COPY,
    HAND_OVER,
    DROP_COPY,
    OTHER,
    DROP_SERVER,
    STEPS
};
enum blow { KILL_BEFORE, KILL_AFTER, KILL_SERVER, ANY_FAULT, BLACKOUT, BLOWS };

static struct {
    struct player *p; /* NULL: no cluster is played */
    struct nemesis *nemesis;
    struct shared_map map; /* with a session: a command runs */
    uint64_t until_ns;
    unsigned percent; /* of steps that are struck */
    bool is_killed;   /* the command: it does nothing any more */
    bool is_still;    /* no program works, all is synced: power may go */
    unsigned long struck[STEPS][BLOWS];
} game;

static unsigned draw(unsigned below)
{
    return (unsigned)rng_below(&game.p->rng, below);
}

/*
 * What surrounds a command.
 */

uint64_t tool_now_ns(void)
{
    return game.p->sim.clock.now_ns;
}

bool tool_interrupted(void)
{
    return game.is_killed;
}

void tool_error(const char *object, const char *format, ...)
{
    va_list args;

    if (!game.p->is_verbose)
        return;
    printf("capstan: %s: ", object);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    putchar('\n');
}

void tool_session_error(const struct capstan_session *session,
                        const char *object)
{
    tool_error(object, "%s", capstan_session_error(session));
}

static void strike(enum step step, enum blow blow)
{
    struct sim_cluster *sim = &game.p->sim;

    game.struck[step][blow]++;
    if (game.p->is_verbose)
        printf("at %.6f s: blow %d at step %d\n",
               (double)sim->clock.now_ns / NS_PER_SEC, blow, step);
    if (blow == KILL_SERVER)
        sim_kill(sim, sim->servers[draw(sim->nservers)].machine);
    else if (blow == ANY_FAULT)
        nemesis_arm(game.nemesis, (enum nemesis_phase)draw(NEMESIS_PHASES));
    else if (blow == BLACKOUT)
        nemesis_arm_blackout(game.nemesis, NEMESIS_OPERATION);
    else
        game.is_killed = true;
}

/* @return is the command to be killed when the step is done? */
static bool begin_step(enum step step)
{
    enum blow blow = game.is_still && draw(2) == 0 ? BLACKOUT : draw(BLACKOUT);

    if (game.is_killed || !rng_chance(&game.p->rng, game.percent))
        return false;
    if (blow != KILL_AFTER)
        strike(step, blow);
    return blow == KILL_AFTER;
}

static unsigned count(const char *text, const char *words)
{
    unsigned n = 0;

    for (; (text = strstr(text, words)) != NULL; text++)
        n++;
    return n;
}

static enum step step_of(const char *next)
{
    const char *text = game.map.cluster->text;
    int servers = (int)count(next, "- name:") - (int)count(text, "- name:");
    int copies = (int)count(next, "- id:") - (int)count(text, "- id:");

    if (servers != 0)
        return servers > 0 ? ADD_SERVER : DROP_SERVER;
    return copies > 0 ? ADD_COPY : copies < 0 ? DROP_COPY : OTHER;
}

int __real_registry_do(struct registry *registry, struct registry_op *op,
                       char **value_out);
int __wrap_registry_do(struct registry *registry, struct registry_op *op,
                       char **value_out);
int __real_capstan_copy_lead(struct capstan_session *session, uint16_t target,
                             unsigned copy, int is_forced);
int __wrap_capstan_copy_lead(struct capstan_session *session, uint16_t target,
                             unsigned copy, int is_forced);
int __real_nanosleep(const struct timespec *time, struct timespec *left);
int __wrap_nanosleep(const struct timespec *time, struct timespec *left);

static int ask_for_command(struct registry *registry, struct registry_op *op,
                           char **value_out)
{
    bool is_edit =
        op->verb == REGISTRY_PUT && strcmp(op->key, REGISTRY_MAP) == 0;
    enum step step = is_edit ? step_of(op->value) : OTHER;
    bool is_last = is_edit && begin_step(step);
    int rc =
        game.is_killed ? -EIO : __real_registry_do(registry, op, value_out);

    if (is_last)
        strike(step, KILL_AFTER);
    return rc;
}

int __wrap_registry_do(struct registry *registry, struct registry_op *op,
                       char **value_out)
{
    const struct process *process = processes_caller();

    if (process == NULL)
        return ask_for_command(registry, op, value_out);
    return process->state == PROCESS_DIES
               ? -EIO
               : __real_registry_do(registry, op, value_out);
}

int __wrap_capstan_copy_lead(struct capstan_session *session, uint16_t target,
                             unsigned copy, int is_forced)
{
    bool is_last = session == game.map.session && begin_step(HAND_OVER);
    int rc = game.is_killed
                 ? -EIO
                 : __real_capstan_copy_lead(session, target, copy, is_forced);

    if (is_last)
        strike(HAND_OVER, KILL_AFTER);
    return rc;
}

int __wrap_nanosleep(const struct timespec *time, struct timespec *left)
{
    uint64_t ns = (uint64_t)time->tv_sec * NS_PER_SEC + (uint64_t)time->tv_nsec;

    if (processes_caller() != NULL) {
        processes_wait(tool_now_ns() + ns, NULL);
        return 0;
    }
    if (game.map.session == NULL)
        return __real_nanosleep(time, left);
    if (tool_now_ns() > game.until_ns)
        player_fail(game.p, "a command does not end", 0, 0);
    if (ns >= PAUSE_NS && !game.is_still && draw(3) == 0)
        player_step(game.p);
    sim_run(&game.p->sim, ns);
    return 0;
}

/*
 * Commands.
 */

static int add_server(const struct command *command)
{
    char node[32];

    snprintf(node, sizeof(node), SIM_NODE, (unsigned)atoi(command->added + 1));
    return balance_add(&game.map,
                       &(struct cluster_edit){.server = command->added,
                                              .node = node,
                                              .directory = command->directory});
}

static int move_copy(const struct command *command)
{
    struct move move = *command->move;

    return moves_run(&(struct moves){.map = &game.map,
                                     .list = &move,
                                     .count = 1,
                                     .is_left = command->is_left,
                                     .is_cancel = command->is_cancel,
                                     .is_quiet = !game.p->is_verbose});
}

/* It runs on machine 0, with the newest map that a server has. */
static int give(const struct command *command)
{
    struct sim_cluster *sim = &game.p->sim;
    const struct registry_config config = {.clock = &sim->clock.clock,
                                           .world = sim->registry};
    const char *const leaves[] = {command->removed, NULL};
    struct balance balance = {.map = &game.map,
                              .leaves =
                                  command->removed != NULL ? leaves : NULL,
                              .at_once = 1 + draw(4),
                              .mib_s = draw(4),
                              .is_quiet = !game.p->is_verbose};
    unsigned client = sim->config.nclients;
    int rc;

    sim_client_be(sim, client, 0, 0);
    game.map.session = sim->clients[client];
    game.until_ns = sim->clock.now_ns + COMMAND_NS;
    if (registry_open(&registry_sim, &config, &game.map.registry) != 0)
        abort();
    rc = command->added != NULL     ? add_server(command)
         : command->move != NULL    ? move_copy(command)
         : command->removed != NULL ? balance_remove(&balance)
                                    : balance_run(&balance);
    if (game.is_killed)
        rc = TOOL_FAILED;
    game.is_killed = false;
    plan_fini(&balance.plan);
    shared_map_close(&game.map);
    capstan_session_close(&sim->clients[client]);
    return rc;
}

void commands_settle(void)
{
    struct sim_cluster *sim = &game.p->sim;
    unsigned tries = 0;

    nemesis_disarm(game.nemesis);
    do {
        if (++tries == SETTLE_TRIES)
            player_fail(game.p, "the servers do not agree on a map", 0, 0);
        incidents_await_end(game.p);
        sim_run(sim, SETTLE_NS);
    } while (!processes_are_settled() || !incidents_are_over(sim) ||
             !sim_is_idle(sim));
}

/* Late answers of the registry fail commands too, but not for ever. */
void commands_insist(const struct command *command, bool with_faults)
{
    unsigned tries = 0, percent = with_faults ? 10 + draw(50) : 0;

    game.is_still = with_faults && draw(4) == 0;
    if (game.is_still) {
        player_sync(game.p);
        commands_settle();
    }
    game.is_still |= command->is_still;
    if (game.p->is_verbose)
        printf("command: add %s, remove %s\n",
               command->added != NULL ? command->added : "-",
               command->removed != NULL ? command->removed : "-");
    for (game.percent = percent; give(command) != TOOL_OK;) {
        if (++tries == TRIES)
            player_fail(game.p, "a command fails again and again", tries, 0);
        game.percent = tries < FAULTY_TRIES ? percent : 0;
        if (tries >= FAULTY_TRIES)
            commands_settle();
    }
    commands_settle();
    game.is_still = false;
}

void commands_check_copies(void)
{
    const struct sim_cluster *sim = &game.p->sim;
    uint64_t ino;

    game.p->what = "compare copies";
    if (sim->nservers != sim->config.ntargets * sim->config.ncopies)
        player_fail(game.p, "copies", sim->nservers,
                    (long long)sim->config.ntargets * sim->config.ncopies);
    for (const struct sim_server *a = sim->servers;
         a < sim->servers + sim->nservers; a++)
        for (const struct sim_server *b = sim->servers; b < a; b++)
            if (a->id == b->id &&
                (a->machine == b->machine ||
                 !obj_mem_disk_is_same(a->disk, b->disk, &ino) ||
                 !kv_mem_disk_is_same(a->names, b->names)))
                player_fail(game.p, "they differ, or share a server", a->id, 0);
    player_verify(game.p);
}

void commands_start(struct player *p, struct nemesis *nemesis)
{
    game.p = p;
    game.nemesis = nemesis;
    processes_start(&p->sim);
    commands_settle();
}

void commands_stop(void)
{
    processes_stop();
    game.p = NULL;
}

void commands_report(void)
{
    static const char *const steps[STEPS] = {
        "server is added", "copy is added", "handover",
        "copy is removed", "other edits",   "server is removed"};

    printf("%-24s%14s%14s%14s%14s%14s\n", "growth: blows at", "killed before",
           "killed after", "server killed", "any fault", "all power");
    for (unsigned i = 0; i < STEPS; i++) {
        printf("%-24s", steps[i]);
        for (unsigned k = 0; k < BLOWS; k++)
            printf("%14lu", game.struck[i][k]);
        putchar('\n');
    }
}
