/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan ec status. Slices are judged by their homes' records, and by whether
 * their targets answer. Only a file that is named itself is probed.
 */
#include "admin/ec/files.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>

#include "admin/ec/health.h"
#include "console/progress.h"
#include "console/show.h"

enum kind { CODED, DEGRADED, LOST, ENCODING, DECODING, PLAIN, KINDS };

static const struct {
    const char *key, *words;
} kinds[KINDS] = {
    [CODED] = {"coded", "coded"},
    [DEGRADED] = {"degraded", "coded, with one or two slices missing"},
    [LOST] = {"lost", "LOST: more than two slices are missing"},
    [ENCODING] = {"encoding", "queued for coding"},
    [DECODING] = {"decoding", "queued for decoding"},
    [PLAIN] = {"plain", "not coded"},
};

static const char *const slice_words[] = {"good", "moving", "away", "lost"};

struct showing {
    const struct ec_request *request;
    struct ec_targets targets;
    struct json json;
    uint64_t files[KINDS], bytes[KINDS];
    uint64_t coded_bytes, slice_bytes;
    bool has_failed, is_cut_off;
};

static enum kind kind_of(const struct capstan_ec_file *file)
{
    static const enum kind by_state[] = {PLAIN, ENCODING, CODED, DECODING};

    if (file->nmissing > 0)
        return file->nmissing > CAPSTAN_EC_PARITY ? LOST : DEGRADED;
    return by_state[file->state];
}

void ec_print_file(const struct capstan_ec_file *file)
{
    printf("  %-12s %s\n", "coding", kinds[kind_of(file)].words);
    if (file->failure[0] != '\0')
        printf("  %-12s %s\n", "last failure", SHOW_PLAIN(file->failure));
    if (file->nslices == 0)
        return;
    printf("  %-12s %u+%u of %" PRIu64 " bytes, on targets", "slices",
           file->nslices - CAPSTAN_EC_PARITY, CAPSTAN_EC_PARITY,
           file->slice_bytes);
    for (unsigned i = 0; i < file->nslices; i++) {
        printf(" %u", file->slices[i].target);
        if (file->slices[i].state != CAPSTAN_SLICE_GOOD)
            printf(" (%s)", slice_words[file->slices[i].state]);
    }
    putchar('\n');
}

void ec_add_file(struct json *json, const struct capstan_ec_file *file)
{
    json_text(json, "coding", kinds[kind_of(file)].key);
    if (file->failure[0] != '\0')
        json_text(json, "failure", file->failure);
    json_number(json, "slice_bytes", file->slice_bytes);
    json_open(json, "slices", '[');
    for (unsigned i = 0; i < file->nslices; i++) {
        json_open(json, NULL, '{');
        json_number(json, "target", file->slices[i].target);
        json_number(json, "object", file->slices[i].object);
        json_text(json, "state", slice_words[file->slices[i].state]);
        json_close(json, '}');
    }
    json_close(json, ']');
}

static void show_file(struct showing *all, const char *path,
                      const struct capstan_ec_file *file)
{
    if (!all->request->is_json) {
        printf("%s:\n", SHOW_PLAIN(path));
        ec_print_file(file);
        return;
    }
    json_open(&all->json, NULL, '{');
    json_text(&all->json, "path", path);
    ec_add_file(&all->json, file);
    json_close(&all->json, '}');
}

static int on_entry(void *ctx, const struct walk_entry *entry)
{
    struct showing *all = ctx;
    struct capstan_session *session = all->request->session;
    struct capstan_ec_file file = {.state = CAPSTAN_EC_PLAIN};
    int rc = 0;

    if (entry->stat->type != CAPSTAN_FILE)
        return 0;
    if (all->targets.map->coding.last_id != 0)
        rc = capstan_ec_stat(session, entry->stat->ino, &file);
    if (rc == 0 && entry->depth == 0)
        rc = capstan_ec_probe(session, &file);
    if (rc != 0) {
        tool_session_error(session, entry->path);
        all->has_failed = true;
        all->is_cut_off = rc == -ETIMEDOUT;
        return 0;
    }
    for (unsigned i = 0; i < file.nslices; i++)
        if (file.slices[i].state < CAPSTAN_SLICE_AWAY &&
            !ec_target_works(&all->targets, file.slices[i].target))
            file.slices[i].state = CAPSTAN_SLICE_AWAY;
    file.nmissing = ec_count_missing(&all->targets, &file);
    all->files[kind_of(&file)]++;
    all->bytes[kind_of(&file)] += entry->stat->size;
    all->coded_bytes += file.nslices > 0 ? file.size : 0;
    all->slice_bytes += file.nslices * file.slice_bytes;
    if (entry->depth == 0 || kind_of(&file) == LOST || file.failure[0] != '\0')
        show_file(all, entry->path, &file);
    return 0;
}

static bool is_stopped(void *ctx)
{
    return ((struct showing *)ctx)->is_cut_off;
}

static void print_sums(const struct showing *all)
{
    for (unsigned i = 0; i < KINDS; i++) {
        if (all->files[i] > 0 || (i == CODED && all->coded_bytes == 0))
            printf("%" PRIu64 " file%s (%s) %s\n", all->files[i],
                   all->files[i] == 1 ? "" : "s", SIZE_TEXT(all->bytes[i]),
                   kinds[i].words);
    }
    if (all->coded_bytes > 0)
        printf("the slices take %s, %.2f times the size of their files\n",
               SIZE_TEXT(all->slice_bytes),
               (double)all->slice_bytes / (double)all->coded_bytes);
}

static void add_sums(struct showing *all)
{
    for (unsigned i = 0; i < KINDS; i++) {
        json_open(&all->json, kinds[i].key, '{');
        json_number(&all->json, "files", all->files[i]);
        json_number(&all->json, "bytes", all->bytes[i]);
        json_close(&all->json, '}');
    }
    json_number(&all->json, "slice_bytes", all->slice_bytes);
}

static int show_paths(struct showing *all)
{
    const struct walk walk = {.session = all->request->session,
                              .depth_max = UINT_MAX,
                              .is_whole_needed = true,
                              .found = on_entry,
                              .is_stopped = is_stopped,
                              .ctx = all};
    int rc;

    if (all->request->is_json)
        json_open(&all->json, "files", '[');
    rc = ec_walk(all->request, &walk);
    if (all->request->is_json) {
        json_close(&all->json, ']');
        add_sums(all);
    } else {
        print_sums(all);
    }
    return rc != 0 || all->has_failed || all->files[LOST] > 0 ? TOOL_FAILED
                                                              : TOOL_OK;
}

static int show_cluster(struct showing *all)
{
    struct ec_health health;

    ec_health_ask(all->request->session, &all->targets, &health);
    if (all->request->is_json) {
        ec_health_add(&all->json, &health);
    } else {
        ec_health_print(&health);
        ec_health_print_targets(&health);
    }
    if (health.rc != 0 && health.rc != -EPERM)
        tool_session_error(all->request->session, "ec");
    return (health.rc != 0 && health.rc != -EPERM) || health.totals.lost > 0
               ? TOOL_FAILED
               : TOOL_OK;
}

int ec_show(const struct ec_request *request)
{
    struct showing all = {.request = request};
    int rc = TOOL_FAILED;

    if (ec_ask_map(request->session) != 0 ||
        ec_targets_ask(request->session, &all.targets) != 0) {
        tool_session_error(request->session, "ec");
    } else {
        json_init(&all.json, stdout);
        if (request->is_json)
            json_open(&all.json, NULL, '{');
        rc = request->npaths > 0 ? show_paths(&all) : show_cluster(&all);
        if (request->is_json)
            json_end(&all.json);
    }
    ec_targets_fini(&all.targets);
    return rc;
}
