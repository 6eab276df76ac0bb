/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/releases.h"

#include <stdio.h>

#include "base/release.h"
#include "base/shell.h"

#define NAMES_SHOWN 8u

/* Print the `nth` name (from 0) of a list, unless the list is cut before it. */
static void print_name(const char *name, size_t nth, bool is_full)
{
    if (is_full || nth < NAMES_SHOWN)
        printf("%s%s", nth > 0 ? ", " : "", name);
}

static void end_list(size_t count, bool is_full)
{
    if (!is_full && count > NAMES_SHOWN)
        printf(" and %zu more", count - NAMES_SHOWN);
    putchar('\n');
}

/* The lowest release of a server above `after`; 0: there is none. */
static uint32_t next_release(const struct capstan_releases *releases,
                             uint32_t after)
{
    uint32_t next = 0;

    for (size_t i = 0; i < releases->nservers; i++) {
        uint32_t release = releases->servers[i].release;

        if (release > after && (next == 0 || release < next))
            next = release;
    }
    return next;
}

static void print_servers(const struct capstan_releases *releases, bool is_full)
{
    char text[RELEASE_TEXT_MAX];

    for (uint32_t release = next_release(releases, 0); release != 0;
         release = next_release(releases, release)) {
        size_t count = 0;

        printf("Servers of release %s: ", release_text(release, text));
        for (size_t i = 0; i < releases->nservers; i++)
            if (releases->servers[i].release == release)
                print_name(releases->servers[i].server, count++, is_full);
        end_list(count, is_full);
    }
}

static void print_clients(const struct capstan_releases *releases, bool is_full)
{
    const struct capstan_client_release *clients = releases->clients;
    char text[RELEASE_TEXT_MAX];

    for (size_t first = 0, i = 0; first < releases->nclients; first = i) {
        printf("Clients of release %s on: ",
               release_text(clients[first].release, text));
        for (; i < releases->nclients &&
               clients[i].release == clients[first].release;
             i++)
            print_name(clients[i].host, i - first, is_full);
        end_list(i - first, is_full);
    }
    if (releases->has_more_clients)
        puts(
            "There are clients on more hosts; the oldest releases are listed.");
}

static bool has_server_below(const struct capstan_releases *releases,
                             uint32_t level)
{
    for (size_t i = 0; i < releases->nservers; i++)
        if (releases->servers[i].release != 0 &&
            releases->servers[i].level_max < level)
            return true;
    return false;
}

static bool has_silent_server(const struct capstan_releases *releases)
{
    for (size_t i = 0; i < releases->nservers; i++)
        if (releases->servers[i].is_silent)
            return true;
    return false;
}

static bool is_unfinished(const struct capstan_releases *releases)
{
    for (size_t i = 0; i < releases->nservers; i++)
        if (releases->servers[i].level_max > releases->level_least)
            return releases->has_level;
    return false;
}

static void print_next_step(const struct capstan_releases *releases,
                            const char *root)
{
    if (!is_unfinished(releases))
        return;
    if (releases->level_most > releases->level_least)
        puts("The upgrade is not finished on all targets, and there is no way "
             "back:");
    else
        puts("The upgrade is not finished, so the previous release can still "
             "come back:");
    if (!has_server_below(releases, releases->level_known))
        printf("  -> capstan upgrade finish%s\n",
               has_silent_server(releases) ? ", when all servers answer" : "");
    else if (root != NULL)
        printf("  -> capstan upgrade servers --root %s\n", SHELL_QUOTED(root));
    else
        puts("  -> install the new release on the older servers, and restart "
             "them one at a time");
}

void releases_print(const struct capstan_releases *releases, const char *root,
                    bool is_full)
{
    print_servers(releases, is_full);
    print_clients(releases, is_full);
    print_next_step(releases, root);
}

static void add_release(struct json *json, uint32_t release)
{
    char text[RELEASE_TEXT_MAX];

    if (release == 0)
        json_null(json, "release");
    else
        json_text(json, "release", release_text(release, text));
}

void releases_add_json(struct json *json,
                       const struct capstan_releases *releases)
{
    json_open(json, "releases", '{');
    if (releases->has_level)
        json_number(json, "level", releases->level_least);
    else
        json_null(json, "level");
    json_bool(json, "is_upgrading", is_unfinished(releases));
    json_open(json, "servers", '[');
    for (size_t i = 0; i < releases->nservers; i++) {
        json_open(json, NULL, '{');
        json_text(json, "name", releases->servers[i].server);
        add_release(json, releases->servers[i].release);
        json_close(json, '}');
    }
    json_close(json, ']');
    json_open(json, "clients", '[');
    for (size_t i = 0; i < releases->nclients; i++) {
        json_open(json, NULL, '{');
        json_text(json, "host", releases->clients[i].host);
        add_release(json, releases->clients[i].release);
        json_number(json, "count", releases->clients[i].sessions);
        json_close(json, '}');
    }
    json_close(json, ']');
    json_bool(json, "has_more_clients", releases->has_more_clients);
    json_close(json, '}');
}
