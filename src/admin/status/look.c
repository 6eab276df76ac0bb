/* SPDX-License-Identifier: BSD-3-Clause */
#include "admin/status/look.h"

#include <stdlib.h>
#include <string.h>

struct capstan_answer *look_create(const struct capstan_session *session,
                                   size_t count)
{
    struct capstan_answer *answers = calloc(count, sizeof(*answers));
    struct capstan_target target;

    for (size_t i = 0; answers != NULL && i < count; i++) {
        capstan_target_info(session, i, &target);
        answers[i].target = target.id;
    }
    return answers;
}

uint64_t look_value(const struct capstan_answer *answer, const char *name)
{
    for (size_t i = 0; i < answer->count; i++)
        if (strcmp(answer->counters[i].name, name) == 0)
            return answer->counters[i].value;
    return 0;
}

uint64_t look_growth(const struct capstan_answer *before,
                     const struct capstan_answer *after, const char *name)
{
    uint64_t old = look_value(before, name), new = look_value(after, name);

    return new >= old ? new - old : new;
}

double look_rate(const struct capstan_answer *before,
                 const struct capstan_answer *after, const char *name)
{
    double seconds = (double)look_growth(before, after, "uptime_ns") / 1e9;

    return seconds > 0 ? (double)look_growth(before, after, name) / seconds : 0;
}
