/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/ignored_file.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <capstan/map.h>

#include "base/clock.h"
#include "base/thread.h"
#include "map/settings.h"
#include "console/tool.h"

#define FOLLOW_NS (5 * NS_PER_SEC)
#define PAUSE_NS 200000000

static struct cluster *ask_map(struct capstan_session *session, uint16_t target)
{
    char ignored[CLUSTER_TEXT_MAX], *text = NULL;
    struct cluster *map = NULL;

    if (capstan_target_map(session, target, &text) == 0)
        cluster_parse(text, strlen(text), "", &map, ignored);
    free(text);
    return map;
}

static void say(const char *name, const struct cluster *map, const char *names,
                struct trouble *trouble)
{
    *trouble = (struct trouble){.is_fault = true};
    snprintf(trouble->text, sizeof(trouble->text),
             "%.300s differs from the cluster's map of version %" PRIu64
             ", which counts, in: %s",
             name, map->version, names);
    snprintf(
        trouble->remedy, sizeof(trouble->remedy), "%s",
        map->etcd_count > 0
            ? "capstan target edit changes the map; capstan join, or a copy "
              "of a server's file, makes this file the same as the map"
            : "give all hosts one file, and restart the servers");
}

/* True if the servers' map overrides settings of the file. Until either has a
 * version, each host goes by its own file. */
static bool compare(struct capstan_session *session, uint16_t target,
                    const char *name, const struct cluster *file,
                    struct trouble *trouble_out)
{
    uint64_t until_ns = tool_now_ns() + FOLLOW_NS;
    char names[CLUSTER_TEXT_MAX];
    struct cluster *map = NULL;
    bool is_ignored;

    do {
        if (map != NULL)
            thread_sleep(PAUSE_NS);
        cluster_destroy(&map);
        map = ask_map(session, target);
        is_ignored = map != NULL && (map->version > 0 || file->version > 0) &&
                     settings_find_ignored(map, file, names);
    } while (is_ignored && map->version < file->version &&
             tool_now_ns() < until_ns);
    if (is_ignored)
        say(name, map, names, trouble_out);
    cluster_destroy(&map);
    return is_ignored;
}

bool ignored_file_find(struct capstan_session *session, const char *file,
                       const struct capstan_answer *answers, size_t count,
                       struct trouble *trouble_out)
{
    char ignored[CLUSTER_TEXT_MAX];
    struct cluster *ours = NULL;
    bool is_found = false;
    size_t i = 0;

    while (i < count && answers[i].rc != 0)
        i++;
    if (i < count && cluster_load(file, &ours, ignored) == 0 &&
        ours->deployment.cluster == 0) /* `capstan up` keeps its own */
        is_found = compare(session, answers[i].target, file, ours, trouble_out);
    cluster_destroy(&ours);
    return is_found;
}

/* A file of an older version may lack what came later, but never the key. */
static void say_lost(const char *name, const struct cluster *file,
                     const struct cluster *map, struct trouble *trouble)
{
    bool lacks_key = file->auth.kind != AUTH_NONE && file->auth.key[0] == '\0';
    char names[CLUSTER_TEXT_MAX];

    if (lacks_key) {
        snprintf(trouble->text, sizeof(trouble->text),
                 "%.300s has auth but not the servers' key, without which "
                 "munge lets no user in",
                 name);
        snprintf(trouble->remedy, sizeof(trouble->remedy),
                 "add the line that `capstan secret --key` prints on a server");
    } else if (map != NULL && file->version >= map->version &&
               settings_find_lost(map, file, names)) {
        snprintf(trouble->text, sizeof(trouble->text),
                 "%.300s lacks settings of the cluster's map: %.100s", name,
                 names);
        snprintf(
            trouble->remedy, sizeof(trouble->remedy),
            "on a server, `capstan target map` prints a file that has them");
    }
}

bool ignored_file_find_lost(struct capstan_session *session, const char *file,
                            const struct capstan_answer *answers, size_t count,
                            struct trouble *trouble_out)
{
    struct cluster *ours = NULL, *map = NULL;
    char ignored[CLUSTER_TEXT_MAX];
    size_t i = 0;

    *trouble_out = (struct trouble){.is_fault = false};
    if (cluster_load(file, &ours, ignored) != 0)
        return false;
    while (i < count && answers[i].rc != 0)
        i++;
    if (i < count && ours->deployment.cluster == 0)
        map = ask_map(session, answers[i].target);
    say_lost(file, ours, map, trouble_out);
    cluster_destroy(&map);
    cluster_destroy(&ours);
    return trouble_out->text[0] != '\0';
}
