/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/metrics/text.h"

#include <inttypes.h>
#include <string.h>

#define FAMILY_NAME_MAX 64

/* All targets, and how to print them. */
struct page {
    FILE *out;
    const struct metrics_look *looks;
    unsigned count;
    bool is_openmetrics;
};

/*
 * True if the sample's counters are to be printed. A secondary's are not: they
 * would be mistaken for the target's.
 */
static bool has_counters(const struct metrics_look *look)
{
    return look->is_up && look->counters.value[COUNTER_serves] != 0;
}

static const uint64_t latency_ns[] = COUNTERS_LATENCY_NS;
#define BUCKETS (sizeof(latency_ns) / sizeof(latency_ns[0]) + 1)

/*
 * Print a family's TYPE, UNIT and HELP lines. In the older format a counter's
 * family has the suffix "_total", like its samples.
 */
static void print_head(const struct page *page, const char *name,
                       const char *type, const char *unit, const char *help)
{
    const char *end =
        !page->is_openmetrics && strcmp(type, "counter") == 0 ? "_total" : "";

    fprintf(page->out, "# TYPE capstan_%s%s %s\n", name, end, type);
    if (page->is_openmetrics && unit != NULL)
        fprintf(page->out, "# UNIT capstan_%s %s\n", name, unit);
    fprintf(page->out, "# HELP capstan_%s%s %s\n", name, end, help);
}

/* Move the unit to the end of a name: "bytes_sent" becomes "sent_bytes". */
static void print_bytes_name(char *name, const char *counter)
{
    const char *at = strstr(counter, "bytes");
    int before = at != NULL ? (int)(at - counter) : (int)strlen(counter);
    const char *after = at != NULL ? at + strlen("bytes") : "";

    if (before > 0 && counter[before - 1] == '_')
        before--;
    after += before == 0 && *after == '_';
    snprintf(name, FAMILY_NAME_MAX, "%.*s%s_bytes", before, counter, after);
}

static void print_uptime(const struct page *page)
{
    print_head(page, "uptime_seconds", "gauge", "seconds",
               counter_info[COUNTER_uptime_ns].prose);
    for (unsigned i = 0; i < page->count; i++)
        if (page->looks[i].is_up)
            fprintf(page->out, "capstan_uptime_seconds{target=\"%u\"} %.3f\n",
                    page->looks[i].target,
                    (double)page->looks[i].counters.value[COUNTER_uptime_ns] /
                        1e9);
}

/* Print a counter that holds a node's number plus 1, or 0 for none. */
static void print_nodes(const struct page *page, enum counter_index which)
{
    const struct counter_info *info = &counter_info[which];
    uint64_t value;

    print_head(page, info->name, "gauge", NULL, info->prose);
    for (unsigned i = 0; i < page->count; i++) {
        value = page->looks[i].counters.value[which];
        if (has_counters(&page->looks[i]) && value > 0)
            fprintf(page->out, "capstan_%s{target=\"%u\"} %" PRIu64 "\n",
                    info->name, page->looks[i].target, value - 1);
    }
}

static bool is_of_each_copy(enum counter_index which)
{
    return which == COUNTER_serves || which == COUNTER_disk_service_time ||
           which == COUNTER_disk_hung || which == COUNTER_cards_down;
}

static void print_counter(const struct page *page, enum counter_index which)
{
    const struct counter_info *info = &counter_info[which];
    bool is_gauge = counter_is_gauge(which);
    bool has_bytes = strcmp(info->unit, "bytes") == 0;
    char name[FAMILY_NAME_MAX];

    if (has_bytes)
        print_bytes_name(name, info->name);
    else
        snprintf(name, sizeof(name), "%s", info->name);
    print_head(page, name, is_gauge ? "gauge" : "counter",
               has_bytes ? "bytes" : NULL, info->prose);
    for (unsigned i = 0; i < page->count; i++)
        if (has_counters(&page->looks[i]) ||
            (is_of_each_copy(which) && page->looks[i].is_up))
            fprintf(page->out, "capstan_%s%s{target=\"%u\"} %" PRIu64 "\n",
                    name, is_gauge ? "" : "_total", page->looks[i].target,
                    page->looks[i].counters.value[which]);
}

/*
 * Print the counters from `first` on as a histogram. They count disjoint
 * ranges, and are summed up into cumulative buckets.
 */
static void print_histogram(const struct page *page, const char *name,
                            const char *help, enum counter_index first)
{
    print_head(page, name, "histogram", "seconds", help);
    for (unsigned i = 0; i < page->count; i++) {
        uint64_t sum = 0;

        for (unsigned j = 0; has_counters(&page->looks[i]) && j < BUCKETS;
             j++) {
            char le[16] = "+Inf";

            if (j < BUCKETS - 1)
                snprintf(le, sizeof(le), "%g%s", (double)latency_ns[j] / 1e9,
                         latency_ns[j] % 1000000000 == 0 ? ".0" : "");
            sum += page->looks[i].counters.value[first + j];
            fprintf(page->out,
                    "capstan_%s_bucket{target=\"%u\",le=\"%s\"} %" PRIu64 "\n",
                    name, page->looks[i].target, le, sum);
        }
    }
}

static void print_packets(const struct page *page, bool are_resent)
{
    const char *name = are_resent ? "card_resent_packets" : "card_packets";

    print_head(page, name, "counter", NULL,
               are_resent
                   ? "packets that were sent again by a card, over capstan-tcp"
                   : "packets with data that left by a card, over capstan-tcp");
    for (unsigned i = 0; i < page->count; i++) {
        const struct metrics_look *look = &page->looks[i];

        for (unsigned j = 0; look->is_up && j < look->packets.count; j++) {
            const struct net_card_packets *card = &look->packets.cards[j];

            fprintf(page->out,
                    "capstan_%s_total{target=\"%u\",card=\"%s\"} %" PRIu64 "\n",
                    name, look->target, card->address,
                    are_resent ? card->resent : card->sent);
        }
    }
}

static bool is_unit(enum counter_index which, const char *unit)
{
    return strcmp(counter_info[which].unit, unit) == 0;
}

void metrics_print(FILE *out, const struct metrics_look *looks, unsigned count,
                   bool is_openmetrics)
{
    const struct page page = {out, looks, count, is_openmetrics};

    print_head(&page, "target_up", "gauge", NULL,
               "1: the target's thread answers; 0: it stands still");
    for (unsigned i = 0; i < count; i++)
        fprintf(out, "capstan_target_up{target=\"%u\"} %d\n", looks[i].target,
                looks[i].is_up);
    print_uptime(&page);
    for (enum counter_index i = 0; i < COUNTER_COUNT; i++) {
        if (is_unit(i, "node"))
            print_nodes(&page, i);
        else if (!is_unit(i, "ns") && !is_unit(i, "version") &&
                 !is_unit(i, "id") &&
                 strstr(counter_info[i].name, "_within_") == NULL)
            print_counter(&page, i);
    }
    print_packets(&page, false);
    print_packets(&page, true);
    print_histogram(&page, "read_duration_seconds",
                    "time from a read's arrival to its answer",
                    COUNTER_reads_within_64us);
    print_histogram(&page, "write_duration_seconds",
                    "time from a write's arrival to its answer",
                    COUNTER_writes_within_64us);
    if (is_openmetrics)
        fputs("# EOF\n", out);
}
