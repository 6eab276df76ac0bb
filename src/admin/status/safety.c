/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/safety.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

void safety_member_host(const char *place, char *host, size_t size)
{
    bool is_ipv6;
    char *end;

    if (strncmp(place, "https://", 8) == 0)
        place += 8;
    is_ipv6 = *place == '[';
    snprintf(host, size, "%s", place + is_ipv6);
    end = strrchr(host, is_ipv6 ? ']' : ':');
    if (end != NULL)
        *end = '\0';
}

bool safety_stops(const struct safety_stop *stop, const char *server)
{
    for (size_t i = 0; i < stop->count; i++)
        if (strcmp(stop->servers[i], server) == 0)
            return true;
    return false;
}

bool safety_keeps_node(const struct safety_stop *stop,
                       const struct capstan_copies *list, size_t count,
                       const char *node)
{
    for (size_t i = 0; i < count; i++)
        for (size_t j = 0; j < list[i].count; j++)
            if (strcmp(list[i].copies[j].node, node) == 0 &&
                !safety_stops(stop, list[i].copies[j].server))
                return true;
    return false;
}

static bool has_all(const struct capstan_copy *copy)
{
    return copy->state == CAPSTAN_COPY_SERVES ||
           copy->state == CAPSTAN_COPY_SYNCED;
}

static size_t count_served(const struct capstan_copies *list, size_t count,
                           const char *server)
{
    size_t n = 0;

    for (size_t i = 0; i < count; i++)
        for (size_t j = 0; j < list[i].count; j++)
            n += list[i].copies[j].state == CAPSTAN_COPY_SERVES &&
                 strcmp(list[i].copies[j].server, server) == 0;
    return n;
}

const struct capstan_copy *safety_heir(const struct safety_stop *stop,
                                       const struct capstan_copies *list,
                                       size_t count, size_t target)
{
    const struct capstan_copies *all = &list[target];
    const struct capstan_copy *heir = NULL;
    size_t served, fewest = 0;

    for (size_t i = 0; all->count > 1 && i < all->count; i++) {
        const struct capstan_copy *copy = &all->copies[i];

        if (safety_stops(stop, copy->server) || !has_all(copy))
            continue;
        if (copy->state == CAPSTAN_COPY_SERVES)
            return copy;
        served = count_served(list, count, copy->server);
        if (heir == NULL || served < fewest) {
            heir = copy;
            fewest = served;
        }
    }
    return heir;
}

[[gnu::format(printf, 2, 3)]] static void add_reason(struct safety *out,
                                                     const char *format, ...)
{
    va_list args;

    if (out->count < SAFETY_REASONS_MAX) {
        va_start(args, format);
        vsnprintf(out->reasons[out->count], COPIES_TEXT_MAX, format, args);
        va_end(args);
    }
    out->count++;
}

static bool is_touched(const struct safety_stop *stop,
                       const struct capstan_copies *all)
{
    for (size_t i = 0; i < all->count; i++)
        if (safety_stops(stop, all->copies[i].server))
            return true;
    return false;
}

/* Add the reason why a target cannot spare these servers, with the states of
 * its remaining copies. */
static void assess_target(const struct safety_stop *stop,
                          const struct capstan_copies *all, struct safety *out)
{
    char text[COPIES_TEXT_MAX], states[COPIES_TEXT_MAX] = "";
    size_t len = 0;

    if (all->count == 1) {
        add_reason(out, "target %u has no other copy", all->target);
        return;
    }
    for (size_t i = 0; i < all->count; i++) {
        const struct capstan_copy *copy = &all->copies[i];

        if (copies_is_denied(copy)) {
            add_reason(
                out,
                "target %u: its copies tell administrators alone how they "
                "are",
                all->target);
            return;
        }
        if (safety_stops(stop, copy->server) || len >= sizeof(states))
            continue;
        copies_say(all->copies, all->count, i, text);
        len += (size_t)snprintf(states + len, sizeof(states) - len,
                                "%s that on server %s: %s", len > 0 ? "," : "",
                                copy->server, text);
    }
    if (len == 0)
        add_reason(out, "target %u has no copy on another server", all->target);
    else
        add_reason(out, "target %u has no other copy in sync;%.400s",
                   all->target, states);
}

static void assess_etcd(const struct safety_member *members, size_t count,
                        struct safety *out)
{
    size_t left = 0, down = 0;

    for (size_t i = 0; i < count; i++) {
        left += members[i].is_up && !members[i].is_to_stop;
        down += !members[i].is_up;
    }
    if (left > count / 2)
        return;
    if (down > 0)
        add_reason(out,
                   "etcd: %zu of its %zu members would be left, since %zu %s "
                   "down; more than half must run",
                   left, count, down, down == 1 ? "is" : "are");
    else
        add_reason(out,
                   "etcd: %zu of its %zu members would be left; more than half "
                   "must run",
                   left, count);
}

void safety_assess(const struct safety_stop *stop,
                   const struct capstan_copies *list, size_t count,
                   const struct safety_member *members, size_t nmembers,
                   struct safety *out)
{
    char text[COPIES_TEXT_MAX], remedy[COPIES_TEXT_MAX];
    bool has_copies = false, has_any = false;

    out->count = 0;
    for (size_t i = 0; i < count; i++) {
        has_copies |= list[i].count > 1;
        has_any |= is_touched(stop, &list[i]);
    }
    if (!has_copies && has_any)
        add_reason(out,
                   "no target has copies: what a server has is out of reach "
                   "while it is stopped");
    if (!has_copies)
        return;
    for (size_t i = 0; i < count; i++)
        if (is_touched(stop, &list[i]) &&
            safety_heir(stop, list, count, i) == NULL)
            assess_target(stop, &list[i], out);
    assess_etcd(members, nmembers, out);
    for (size_t i = 0; i < count && out->count == 0; i++)
        if (is_touched(stop, &list[i]) &&
            copies_say_unguarded(&list[i], NULL, text, remedy))
            add_reason(out, "target %u: %.300s; %.150s", list[i].target, text,
                       remedy);
}
