/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/health.h"

#include "admin/status/copies.h"
#include "admin/status/look.h"
#include "base/format.h"
#include "base/shell.h"
#include "console/show.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/error.h>

#define NEARLY_FULL_PERCENT 5
#define SPACE_SLACK ((uint64_t)4 << 20) /* bytes */
#define NAMED_MAX 6                     /* targets in a text */
#define STARTED_NS 10000000000u
#define SLOW_MS 5000
#define SERVERS_MAX 8 /* told one by one */
/* For SERVERS_MAX, for those beyond, for versions, etcd, links and all kinds. */
#define TROUBLES_SHARED 58
#define SITE_START                                                             \
    "journalctl -u capstan tells why, and if it runs, capstan check; "         \
    "systemctl restart capstan starts it"

static const struct {
    const char *word;
    const char *what; /* of one target or several */
    const char *remedy;
    bool is_fault;
} kinds[] = {
    [HEALTH_DOWN] = {"down", NULL, NULL, true},
    [HEALTH_REFUSED] = {"refused", NULL, "", true},
    [HEALTH_DISK] = {"disk fails",
                     "its disk fails, and no other copy is in sync",
                     "look at the kernel's log on that host; save what can be "
                     "read, and mount the disk again or replace it",
                     true},
    [HEALTH_FULL] = {"full", "full: data and new files are refused",
                     "remove files; capstan du -h shows the largest. Or grow: "
                     "capstan server add, capstan balance",
                     true},
    [HEALTH_LOST] = {"damaged", "parts of files are lost",
                     "capstan fsck lists the files: restore or remove them, "
                     "and run capstan scrub. Keep cleaners of old files out of "
                     "the targets' directories",
                     true},
    [HEALTH_DAMAGED] = {"damaged", "blocks did not fit their checksums",
                        "capstan scrub names the files: restore them from a "
                        "copy, scrub again, and look at the device's health "
                        "(smartctl)",
                        true},
    [HEALTH_SUMS] = {"damaged",
                     "checksums of objects were damaged and made anew, so "
                     "older damage to these may go unseen",
                     "look at the device's health (smartctl); a clean capstan "
                     "scrub ends this",
                     true},
    [HEALTH_COPIES] = {"degraded", "a copy is lost, or is being filled",
                       "capstan target show ID tells which, and how far it is",
                       true},
    [HEALTH_FILE] =
        {"up", "the server's cluster file has settings that do not count",
         "capstan check on its host names them; where no command has "
         "changed the map, restart the server",
         false},
    [HEALTH_MENDED] = {"up", "damaged blocks were mended from another copy",
                       "look at the devices' health (smartctl); the servers' "
                       "logs name the blocks",
                       false},
    [HEALTH_NETWORK] = {"up", "data came damaged, and were sent again",
                        "look at the network's cards and cables", false},
    [HEALTH_SLOW] =
        {"slow", "slow: reads or writes have taken more than 5 s",
         "look at that server's network and device, or else at the "
         "clients'; with copies, capstan safe-to-stop --handover SERVER "
         "has others serve",
         false},
    [HEALTH_NEARLY_FULL] = {"nearly full", "nearly full",
                            "make room before files are refused: capstan du "
                            "-h shows the largest",
                            false},
    [HEALTH_UP] = {"up", NULL, NULL, false},
};

const char *health_word(enum health health)
{
    return kinds[health].word;
}

static bool is_nearly_full(const struct capstan_answer *answer)
{
    uint64_t total = look_value(answer, "space_total");

    return (double)look_value(answer, "space_free") <
           (double)total * NEARLY_FULL_PERCENT / 100;
}

static bool has(const struct capstan_answer *answer, enum health health)
{
    if (answer->rc != 0)
        return health == (answer->rc == -EACCES ? HEALTH_REFUSED : HEALTH_DOWN);
    switch (health) {
    case HEALTH_DOWN:
    case HEALTH_REFUSED:
        return false;
    case HEALTH_DISK:
        return look_value(answer, "disk_failed") != 0;
    case HEALTH_FILE:
        return look_value(answer, "file_ignored") != 0;
    case HEALTH_FULL:
        return look_value(answer, "is_full") != 0;
    case HEALTH_LOST:
        return look_value(answer, "lost_objects") != 0;
    case HEALTH_DAMAGED:
        return look_value(answer, "damaged") != 0;
    case HEALTH_SUMS:
        return look_value(answer, "damaged_sums") != 0;
    case HEALTH_COPIES:
        return look_value(answer, "copies_in_sync") <
               look_value(answer, "copies");
    case HEALTH_MENDED:
        return look_value(answer, "sums_mended") != 0;
    case HEALTH_NETWORK:
        return look_value(answer, "sums_on_the_way") != 0;
    case HEALTH_SLOW:
        return look_value(answer, "slowest_ms") > SLOW_MS;
    case HEALTH_NEARLY_FULL:
        return look_value(answer, "is_full") == 0 && is_nearly_full(answer);
    default:
        return true;
    }
}

enum health health_of(const struct capstan_answer *answer)
{
    enum health health = HEALTH_DOWN;

    while (!has(answer, health))
        health++;
    return health;
}

int troubles_init(struct troubles *troubles, size_t ntargets)
{
    *troubles = (struct troubles){.room = TROUBLES_SHARED + 2 * ntargets};
    troubles->list = calloc(troubles->room, sizeof(*troubles->list));
    return troubles->list != NULL ? 0 : -ENOMEM;
}

struct trouble *troubles_add(struct troubles *troubles, bool is_fault)
{
    struct trouble *trouble;

    assert(troubles->count < troubles->room);
    trouble = &troubles->list[troubles->count++];
    troubles->faults += is_fault;
    trouble->is_fault = is_fault;
    return trouble;
}

void troubles_report(struct troubles *troubles, bool is_fault,
                     const char *remedy, const char *format, ...)
{
    struct trouble *trouble = troubles_add(troubles, is_fault);
    va_list args;

    va_start(args, format);
    vsnprintf(trouble->text, sizeof(trouble->text), format, args);
    va_end(args);
    snprintf(trouble->remedy, sizeof(trouble->remedy), "%s", remedy);
}

/* "target 3 (s1)" or "targets 3, 4 and 7 more (s1, ...)". */
struct names {
    char ids[96];
    char servers[256];
    size_t count;
    const char *named[NAMED_MAX]; /* each target's server */
};

static void name(struct names *names, const struct capstan_target *target)
{
    size_t first = 0;
    char id[8];

    snprintf(id, sizeof(id), "%u", target->id);
    if (names->count < NAMED_MAX) {
        format_item(names->ids, sizeof(names->ids), id);
        names->named[names->count] = target->server;
        while (strcmp(names->named[first], target->server) != 0)
            first++;
        if (first == names->count)
            format_item(names->servers, sizeof(names->servers), target->server);
    }
    names->count++;
}

static void print_names(char *text, size_t room, const struct names *names)
{
    char more[32] = "";

    if (names->count > NAMED_MAX)
        snprintf(more, sizeof(more), " and %zu more", names->count - NAMED_MAX);
    snprintf(text, room, "target%s %s%s (%s%s)", names->count == 1 ? "" : "s",
             names->ids, more, names->servers,
             names->count > NAMED_MAX ? ", ..." : "");
}

/* The copy that is out of sync for want of space, or NULL. */
static const struct capstan_copy *full_copy(const struct health_target *target)
{
    const struct capstan_copies *all = target->copies;

    for (size_t i = 0; all != NULL && i < all->count; i++)
        if (strcmp(all->copies[i].error, CAPSTAN_COPY_FULL) == 0)
            return &all->copies[i];
    return NULL;
}

/* The copy whose silence leaves a served target degraded, or NULL. */
static const struct capstan_copy *away_copy(const struct health_target *target)
{
    const struct capstan_copies *all = target->copies;

    if (!has(target->answer, HEALTH_COPIES) || copies_misplaced(all) != NULL)
        return NULL;
    for (size_t i = 0; all != NULL && i < all->count; i++)
        if (all->copies[i].state == CAPSTAN_COPY_AWAY &&
            !copies_is_denied(&all->copies[i]))
            return &all->copies[i];
    return NULL;
}

/* The server with a target's fullest copy in sync. The primary reports that
 * copy's free space as its own, a few writes late. */
static const char *fullest_server(const struct health_target *target)
{
    const struct capstan_copies *all = target->copies;
    const char *server = target->where.server;
    uint64_t least = 0;

    for (size_t i = 0; all != NULL && i < all->count; i++)
        if (all->copies[i].leads)
            least = all->copies[i].space_free + SPACE_SLACK;
    for (size_t i = 0; all != NULL && i < all->count; i++) {
        const struct capstan_copy *copy = &all->copies[i];

        if (copy->state == CAPSTAN_COPY_SYNCED && copy->rc == 0 &&
            copy->space_free < least) {
            least = copy->space_free;
            server = copy->server;
        }
    }
    return server;
}

/* Report the copies that `find` gives, by their own servers. */
static void
check_copies(const struct health_target *targets, size_t count,
             const struct capstan_copy *find(const struct health_target *),
             const char *what, const char *remedy, struct troubles *troubles)
{
    struct names names = {.count = 0};
    const struct capstan_copy *copy;
    struct capstan_target where;
    char who[400];

    for (size_t i = 0; i < count; i++) {
        copy = find(&targets[i]);
        if (copy == NULL)
            continue;
        where = targets[i].where;
        where.server = copy->server;
        name(&names, &where);
    }
    if (names.count == 0)
        return;
    print_names(who, sizeof(who), &names);
    troubles_report(troubles, true, remedy, "%s: the copy there %s", who, what);
}

static void check_full_copies(const struct health_target *targets, size_t count,
                              struct troubles *troubles)
{
    check_copies(
        targets, count, full_copy, "is not in sync: " CAPSTAN_COPY_FULL,
        "make room on that device, and the copy is filled again within a "
        "minute; or move it: capstan target replace ID --copy SERVER "
        "--server OTHER",
        troubles);
}

static void check_away_copies(const struct health_target *targets, size_t count,
                              const char *root, struct troubles *troubles)
{
    char remedy[HEALTH_TEXT_MAX] = "on that server's host: " SITE_START;

    if (root != NULL)
        snprintf(
            remedy, sizeof(remedy),
            "capstan up --root %.500s; if that server runs, its log tells why",
            SHELL_QUOTED(root));
    check_copies(targets, count, away_copy, "is away", remedy, troubles);
}

/* Add a file of each target that has lost objects to the last trouble. */
static void name_lost_files(const struct health_target *targets, size_t count,
                            struct troubles *troubles)
{
    char *text = troubles->list[troubles->count - 1].text;
    const char *before = ", such as ";
    unsigned nnamed = 0;

    for (size_t i = 0; i < count && nnamed < NAMED_MAX; i++) {
        uint64_t ino = look_value(targets[i].answer, "lost_inode");
        size_t first = 0;

        while (look_value(targets[first].answer, "lost_inode") != ino)
            first++;
        if (!has(targets[i].answer, HEALTH_LOST) || first < i)
            continue;
        if (targets[i].lost_path != NULL)
            format_append(text, HEALTH_TEXT_MAX, "%s%s", before,
                          SHOW_PLAIN(targets[i].lost_path));
        else
            format_append(text, HEALTH_TEXT_MAX, "%sinode %016" PRIx64, before,
                          ino);
        before = ", ";
        nnamed++;
    }
}

static void check_kind(const struct health_target *targets, size_t count,
                       enum health health, struct troubles *troubles)
{
    const char *what = kinds[health].what, *remedy = kinds[health].remedy;
    struct names names = {.count = 0};
    char who[400];

    for (size_t i = 0; i < count; i++) {
        struct capstan_target where = targets[i].where;

        if (!has(targets[i].answer, health) ||
            (health == HEALTH_COPIES && (full_copy(&targets[i]) != NULL ||
                                         away_copy(&targets[i]) != NULL ||
                                         copies_misplaced(targets[i].copies))))
            continue;
        if (health == HEALTH_FULL || health == HEALTH_NEARLY_FULL)
            where.server = fullest_server(&targets[i]);
        name(&names, &where);
        if (what == NULL) /* as the first has it */
            what = targets[i].answer->error;
    }
    if (names.count == 0)
        return;
    print_names(who, sizeof(who), &names);
    if (health == HEALTH_REFUSED && strstr(what, "munge: ") != NULL)
        remedy = "this host and that server need a running munged, the same "
                 "/etc/munge/munge.key, and clocks that agree";
    troubles_report(troubles, kinds[health].is_fault, remedy, "%s: %s", who,
                    what);
    if (health == HEALTH_LOST)
        name_lost_files(targets, count, troubles);
}

/* Report a target's misplaced disks. It gets no other advice, since its data
 * are not lost. */
static void check_misplaced(const struct health_target *target,
                            struct troubles *troubles)
{
    const struct capstan_copies *all = target->copies;
    struct trouble *trouble;

    if (copies_misplaced(all) == NULL)
        return;
    trouble = troubles_add(troubles, true);
    snprintf(trouble->text, sizeof(trouble->text), "target %u: ", all->target);
    for (size_t i = 0; i < all->count; i++) {
        const struct capstan_copy *copy = &all->copies[i];

        if (copies_is_misplaced(copy))
            format_append(trouble->text, sizeof(trouble->text), "%s%s",
                          copy != copies_misplaced(all) ? "; " : "",
                          copy->error);
    }
    snprintf(trouble->remedy, sizeof(trouble->remedy), COPIES_PUT_BACK);
}

static bool is_down(const struct health_target *target)
{
    return has(target->answer, HEALTH_DOWN) &&
           copies_misplaced(target->copies) == NULL;
}

static void advise_start(struct trouble *trouble,
                         const struct health_target *target, const char *root)
{
    /* The server is there, and has refused us: the text says why. */
    if (copies_is_earlier(target->answer))
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "restore all servers from one backup; to go on with a mixture "
                 "of times: capstan target promote --force %u",
                 target->where.id);
    else if (copies_is_refused(target->answer))
        snprintf(
            trouble->remedy, sizeof(trouble->remedy),
            "on %.200s: mount its disk and restart the server; if its data "
            "are lost: capstan target promote --force %u",
            target->where.node, target->where.id);
    else if (strstr(target->answer->error, "must tell whether") != NULL)
        snprintf(trouble->remedy, sizeof(trouble->remedy), "start all servers");
    else if (strstr(target->answer->error, "another copy serves") != NULL)
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "this cluster file is an earlier one: capstan join ETCD-HOST "
                 "writes the present one");
    else if (capstan_errno(target->answer->rc) == EPROTO)
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "install one version and one cluster file on all hosts, and "
                 "start all servers anew");
    else if (target->answer->rc == -ENXIO)
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "name the host in DNS or /etc/hosts, or its address in the "
                 "cluster file");
    else if (root != NULL)
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "capstan up --root %.500s", SHELL_QUOTED(root));
    else
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "on %.200s: " SITE_START, target->where.node);
}

static bool waits(const struct health_target *target, const char *root,
                  char text[COPIES_TEXT_MAX], char remedy[COPIES_TEXT_MAX])
{
    return target->copies != NULL &&
           copies_say_lost(target->copies, root, text, remedy);
}

/* True if the target's remedy is `promote`, which names a single target. */
static bool may_need_promote(const struct health_target *target)
{
    char text[COPIES_TEXT_MAX], remedy[COPIES_TEXT_MAX];

    return copies_is_refused(target->answer) ||
           (waits(target, NULL, text, remedy) &&
            strstr(remedy, "promote") != NULL);
}

/* True if both targets are down, on one server, and can share one report. */
static bool is_alike(const struct health_target *a,
                     const struct health_target *b)
{
    char text[COPIES_TEXT_MAX], remedy[COPIES_TEXT_MAX];

    if (!is_down(a) || !is_down(b) ||
        strcmp(a->where.server, b->where.server) != 0)
        return false;
    return a == b ||
           (!may_need_promote(a) && !may_need_promote(b) &&
            waits(a, NULL, text, remedy) == waits(b, NULL, text, remedy));
}

static bool is_told(const struct health_target *targets, size_t index)
{
    for (size_t i = 0; i < index; i++)
        if (is_alike(&targets[i], &targets[index]))
            return true;
    return false;
}

static void tell_server(const struct health_target *targets, size_t count,
                        size_t first, const char *root,
                        struct troubles *troubles)
{
    struct trouble *trouble = troubles_add(troubles, true);
    char text[COPIES_TEXT_MAX], remedy[COPIES_TEXT_MAX];
    struct names names = {.count = 0};
    char who[400];

    for (size_t i = first; i < count; i++)
        if (is_alike(&targets[i], &targets[first]))
            name(&names, &targets[i].where);
    print_names(who, sizeof(who), &names);
    snprintf(trouble->text, sizeof(trouble->text), "%s: down: %s", who,
             targets[first].answer->error);
    if (waits(&targets[first], root, text, remedy))
        snprintf(trouble->remedy, sizeof(trouble->remedy), "%s", remedy);
    else
        advise_start(trouble, &targets[first], root);
}

static void check_down(const struct health_target *targets, size_t count,
                       const char *root, struct troubles *troubles)
{
    size_t servers = 0;

    for (size_t i = 0; i < count; i++) {
        if (!is_down(&targets[i]) || is_told(targets, i))
            continue;
        if (may_need_promote(&targets[i]) || ++servers <= SERVERS_MAX)
            tell_server(targets, count, i, root, troubles);
    }
    if (servers <= SERVERS_MAX)
        return;
    troubles_report(troubles, true, "capstan status --all names them",
                    "%zu more servers have targets that are down",
                    servers - SERVERS_MAX);
}

/* Report a primary that cannot reach etcd; only the first, since the others
 * have the same etcd. */
static void check_takeover(const struct health_target *targets, size_t count,
                           const char *root, struct troubles *troubles)
{
    char text[COPIES_TEXT_MAX], remedy[COPIES_TEXT_MAX];

    for (size_t i = 0; i < count; i++) {
        if (targets[i].copies == NULL ||
            !copies_say_unguarded(targets[i].copies, root, text, remedy))
            continue;
        troubles_report(troubles, true, remedy, "server %.80s: %s",
                        targets[i].where.server, text);
        return;
    }
}

static void check_etcd_space(const struct health_target *targets, size_t count,
                             struct troubles *troubles)
{
    size_t i = 0;

    while (i < count && look_value(targets[i].answer, "etcd_full") == 0)
        i++;
    if (i == count)
        return;
    troubles_report(troubles, true, COPIES_ETCD_ROOM, COPIES_ETCD_FULL);
}

/* A server that answers here and that this target does not reach, or NULL. One
 * that has just started may not have been tried yet. */
static const char *unreached_by(const struct health_target *target,
                                const struct health_target *all, size_t count)
{
    uint64_t id = look_value(target->answer, "unreached_target");
    uint64_t bits = look_value(target->answer, "unreached_copies");
    const struct capstan_copies *copies = target->copies;

    for (size_t i = 0; id != 0 && i < count; i++)
        if (all[i].where.id == id &&
            look_value(all[i].answer, "uptime_ns") > STARTED_NS)
            return all[i].where.server;
    for (size_t i = 0; bits != 0 && copies != NULL && i < copies->count; i++)
        if (copies->copies[i].rc == 0 && (bits >> copies->copies[i].copy & 1))
            return copies->copies[i].server;
    return NULL;
}

static void check_links(const struct health_target *targets, size_t count,
                        struct troubles *troubles)
{
    struct trouble *trouble = NULL;
    const char *other;
    char text[256];

    for (size_t i = 0; i < count; i++) {
        other = unreached_by(&targets[i], targets, count);
        if (other == NULL)
            continue;
        if (trouble == NULL) {
            trouble = troubles_add(troubles, true);
            trouble->text[0] = '\0';
        }
        snprintf(text, sizeof(text),
                 "server %.100s does not reach server %.100s",
                 targets[i].where.server, other);
        if (strstr(trouble->text, text) == NULL)
            format_item(trouble->text, sizeof(trouble->text), text);
    }
    if (trouble != NULL)
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "if a server has just started, ask again; else "
                 "look at the network between their hosts: routes, firewalls, "
                 "switches");
}

/* Warn of a stalled or unfinished move. No other check does, since an unfilled
 * replacement does not make its target degraded. */
void health_check_move(const struct capstan_copies *all, unsigned number,
                       struct troubles *troubles)
{
    struct trouble *trouble;

    for (size_t i = 0; i < all->count; i++) {
        const struct capstan_copy *copy = &all->copies[i];

        if (copy->copy != number || copies_is_denied(copy) ||
            copy->state == CAPSTAN_COPY_FILLED)
            continue;
        trouble = troubles_add(troubles, false);
        if (copy->state == CAPSTAN_COPY_SYNCED || copy->leads)
            snprintf(trouble->text, sizeof(trouble->text),
                     "target %u: its move to server %.100s is copied, but not "
                     "finished",
                     all->target, copy->server);
        else
            snprintf(trouble->text, sizeof(trouble->text),
                     "target %u: its move to server %.100s makes no progress: "
                     "%.500s",
                     all->target, copy->server,
                     copy->error[0] != '\0'
                         ? copy->error
                         : "the new copy is not being filled");
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "if no command is at it, capstan balance goes on with it, and "
                 "capstan target cancel gives it up");
    }
}

void health_check(const struct health_target *targets, size_t count,
                  const char *root, struct troubles *troubles_out)
{
    troubles_out->count = troubles_out->faults = 0;
    for (size_t i = 0; i < count; i++)
        check_misplaced(&targets[i], troubles_out);
    check_down(targets, count, root, troubles_out);
    check_takeover(targets, count, root, troubles_out);
    check_etcd_space(targets, count, troubles_out);
    check_links(targets, count, troubles_out);
    check_away_copies(targets, count, root, troubles_out);
    check_full_copies(targets, count, troubles_out);
    for (enum health health = HEALTH_REFUSED; health < HEALTH_UP; health++)
        check_kind(targets, count, health, troubles_out);
}

static bool spans_hosts(const struct capstan_copies *all)
{
    for (size_t i = 1; all != NULL && i < all->count; i++)
        if (strcmp(all->copies[i].node, all->copies[0].node) != 0)
            return true;
    return false;
}

void health_check_etcd(const struct health_target *targets, size_t count,
                       const char *first, size_t members,
                       struct troubles *troubles)
{
    struct trouble *trouble;
    bool is_spread = false;

    for (size_t i = 0; i < count; i++)
        is_spread |= spans_hosts(targets[i].copies);
    if (!is_spread || members == 0 || members > 2)
        return;
    trouble = troubles_add(troubles, false);
    if (members == 1)
        snprintf(trouble->text, sizeof(trouble->text),
                 "etcd has one member, %.200s: while that host is down no copy "
                 "takes over",
                 first);
    else
        snprintf(trouble->text, sizeof(trouble->text),
                 "etcd has two members: while either is down no copy takes "
                 "over");
    snprintf(trouble->remedy, sizeof(trouble->remedy),
             "run etcd on three hosts; a new cluster of `capstan up` on three "
             "or more does");
}
