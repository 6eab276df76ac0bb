/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Orders the runs of a repository without clocks. Each run takes a number above
 * those of all its predecessors: the runs that it finds when it begins. The
 * number is part of a key, so one listing gives the order.
 *
 * A run also numbers the predecessors that have no number: old repositories have
 * such runs, and a killed command leaves one. So a run without a number is later than all that
 * have one. Runs that begin at the same time may take the same number, or give a
 * third one two numbers, of which the lower counts. Names decide what is left.
 */
#include <errno.h>
#include <inttypes.h>

#include "base/array.h"
#include "base/format.h"
#include "repository/backup/repository.h"

static int by_number(const void *a_p, const void *b_p)
{
    const struct backup_run *a = a_p, *b = b_p;

    if (a->number != b->number) /* 0 wraps around, and comes last */
        return a->number - 1 < b->number - 1 ? -1 : 1;
    return strcmp(a->name, b->name);
}

void runs_sort(struct runs *runs)
{
    ARRAY_SORT(runs->list, runs->count, by_number);
}

bool runs_have_later(const struct runs *runs, size_t index)
{
    for (size_t i = index + 1; i < runs->count; i++)
        if (runs->list[i].is_finished &&
            run_is_same_series(runs->list[i].name, runs->list[index].name))
            return true;
    return false;
}

void run_number_key(const char *run, uint64_t number, char *key)
{
    run_key(run, FORMATTED(RUN_NUMBER "%" PRIu64, number), 0, key);
}

/* Another command may have given the same number, or have pruned the run. */
static int put_number(struct backup *backup, const char *run, uint64_t number)
{
    char key[REPOSITORY_KEY_MAX];
    int rc;

    run_number_key(run, number, key);
    rc = repository_put(backup->repo, key, "\n", 1);
    return rc == -EEXIST || rc == -ENOENT
               ? 0
               : backup_check(backup, backup->repo, rc);
}

int runs_number(struct backup *backup, const struct runs *runs)
{
    uint64_t last = 0;
    bool has_number = false;
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < runs->count; i++) {
        const struct backup_run *run = &runs->list[i];

        if (strcmp(run->name, backup->run) == 0)
            has_number = run->number != 0;
        else if (run->number == 0)
            rc = put_number(backup, run->name, ++last);
        if (run->number != 0)
            last = run->number;
    }
    return rc != 0 || has_number ? rc
                                 : put_number(backup, backup->run, last + 1);
}
