/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Follows the job's movers, for monitor.c.
 *
 *  1. Add up what each repository has sent, and how long reads have waited for it.
 *  2. Print each failure of a fetch, since a mount can give its reader only EIO.
 *
 * The first target holds the movers' counts. After its restart the living movers
 * repeat theirs, but those of dead movers are gone. So a sum that stays lower is
 * made up for. Possible failure modes are: a mover dies, and later that server,
 * which loses some seconds' counts; and of several failures in one second, only the
 * last is printed.
 */
#include "agents/job/fetched.h"

#include <string.h>

#include "base/clock.h"
#include "base/thread.h"
#include "console/tool.h"

constexpr uint64_t RETURN_NS = 3 * NS_PER_SEC;  /* of movers, after a restart */
constexpr uint64_t REPORT_NS = 120 * NS_PER_MS; /* the age of their counts */

/* A repository counts for the first path that has it. */
static bool has_movers(const struct run *run, unsigned index)
{
    for (unsigned i = 0; i < index; i++)
        if (strcmp(run->paths[i].origin, run->paths[index].origin) == 0)
            return false;
    return *run->paths[index].origin != '\0';
}

static uint64_t rise(uint64_t before, uint64_t now)
{
    return now > before ? now - before : 0;
}

static void count_path(struct fetched *fetched, unsigned index, bool is_last)
{
    struct fetched_path *path = &fetched->paths[index];
    struct run_fetched *sum = &fetched->sums[index];
    struct capstan_tier_traffic now;

    if (capstan_tier_traffic(fetched->session,
                             fetched->run->paths[index].origin, &now) != 0)
        return;
    if (now.movers >= path->last.movers)
        path->whole_ns = tool_now_ns();
    else if (!is_last && tool_now_ns() - path->whole_ns < RETURN_NS)
        return;
    sum->bytes += rise(path->last.sent_bytes, now.sent_bytes);
    sum->waited_ns += rise(path->last.waited_max_ns, now.waited_max_ns);
    if (now.movers >= path->last.movers)
        sum->local_bytes += (int64_t)(now.local_bytes - path->last.local_bytes);
    path->last = now;
}

static void tell_failure(struct fetched *fetched)
{
    const struct run *run = fetched->run;
    struct capstan_tier_summary summary;
    const char *option = run_is_guest(run) ? nullptr : "run";

    if (capstan_tier_summary(fetched->session, &summary) != 0 ||
        summary.failure_age_ns > tool_now_ns() - fetched->start_ns ||
        *summary.failure == '\0' ||
        strcmp(summary.failure, fetched->failure) == 0)
        return;
    for (unsigned i = 0; i < run->npaths; i++)
        if (has_movers(run, i) &&
            strstr(summary.failure, run->paths[i].origin) != nullptr)
            option = run->paths[i].is_import ? "--import" : "--out";
    if (option == nullptr)
        return;
    memcpy(fetched->failure, summary.failure, CAPSTAN_FAILURE_MAX);
    tool_error(option, "%s", summary.failure);
}

void fetched_init(struct fetched *fetched, const struct run *run,
                  struct capstan_session *session, struct run_fetched *sums)
{
    *fetched = (struct fetched){.run = run,
                                .session = session,
                                .sums = sums,
                                .start_ns = tool_now_ns()};
    for (unsigned i = 0; i < run->npaths; i++) {
        fetched->has_movers |= has_movers(run, i);
        if (has_movers(run, i) && run_is_guest(run))
            capstan_tier_traffic(session, run->paths[i].origin,
                                 &fetched->paths[i].last);
    }
}

static void sample(struct fetched *fetched, bool is_last)
{
    for (unsigned i = 0; i < fetched->run->npaths; i++)
        if (has_movers(fetched->run, i))
            count_path(fetched, i, is_last);
    tell_failure(fetched);
}

void fetched_sample(struct fetched *fetched)
{
    if (fetched->has_movers)
        sample(fetched, false);
}

struct listing {
    int64_t since_ns;
    struct run_fetched *sum;
};

static int add_file(void *ctx, const struct capstan_tier_entry *entry)
{
    const struct listing *listing = ctx;
    int64_t after_ns = entry->fetched_ns - listing->since_ns;

    listing->sum->files += after_ns >= 0;
    if (after_ns > listing->sum->last_ns)
        listing->sum->last_ns = after_ns;
    return 0;
}

void fetched_finish(struct fetched *fetched)
{
    const struct run *run = fetched->run;

    if (!fetched->has_movers)
        return;
    thread_sleep(REPORT_NS);
    sample(fetched, true);
    for (unsigned i = 0; run->is_json && i < run->npaths; i++)
        if (has_movers(run, i) && run->paths[i].is_import)
            capstan_tier_list(
                fetched->session, run->paths[i].origin, add_file,
                &(struct listing){run->start_ns, &fetched->sums[i]});
}
