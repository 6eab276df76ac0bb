/* SPDX-License-Identifier: BSD-3-Clause */
/* The report at the end of `capstan run`. */
#include "agents/job/run.h"

#include <inttypes.h>
#include <string.h>

#include "console/json.h"
#include "console/progress.h"
#include "console/tool.h"

void run_report_file(const struct run *run, unsigned index, bool is_export,
                     char *file_out)
{
    tool_path(file_out, "%s/" JOB_REPORT "%s-%u", run->root,
              is_export ? "out" : "in", index);
}

void run_report_read(struct run *run)
{
    char file[PATH_MAX];

    for (unsigned i = 0; i < run->npaths; i++) {
        run_report_file(run, i, false, file);
        run_traffic_read(file, &run->paths[i].in);
        run_report_file(run, i, true, file);
        run_traffic_read(file, &run->paths[i].out);
    }
}

static bool is_doubtful(const struct run_traffic *out)
{
    return strcmp(out->kind, "forced") == 0 || strcmp(out->kind, "busy") == 0 ||
           strcmp(out->kind, "torn") == 0 || strcmp(out->kind, "partial") == 0;
}

/* True if a file of the last commit may be cut short. A program that has failed
 * may have closed half a file. */
static bool may_be_torn(const struct run *run, const struct run_traffic *out)
{
    return is_doubtful(out) ||
           (run->program.status != 0 && strcmp(out->kind, "last") == 0 &&
            out->saves > 0);
}

static void print_traffic(const char *verb, const char *repository,
                          const struct run_traffic *traffic)
{
    char size[16], rate[16];

    progress_size(size, (double)traffic->bytes);
    progress_size(rate, traffic->seconds > 0
                            ? (double)traffic->bytes / traffic->seconds
                            : 0);
    tool_say("%s %s: %" PRIu64 " file%s, %s in %.1f s (%s/s)", verb, repository,
             traffic->files, traffic->files == 1 ? "" : "s", size,
             traffic->seconds, rate);
}

static void print_text(const struct run *run)
{
    for (const struct run_path *path = run->paths;
         path < run->paths + run->npaths; path++) {
        if (!path->is_output || path->in.files > 0)
            print_traffic("in from", path->repository, &path->in);
        if (path->is_output)
            print_traffic("out to", path->repository, &path->out);
        if (path->is_output && path->out.commit != 0)
            tool_error("last commit", "%" PRIu64 " in %s%s", path->out.commit,
                       path->repository,
                       is_doubtful(&path->out) ? ", which is doubtful" : "");
    }
}

static void json_traffic(struct json *json, const char *key,
                         const struct run_traffic *traffic)
{
    json_open(json, key, '{');
    json_number(json, "files", traffic->files);
    json_number(json, "bytes", traffic->bytes);
    json_number(json, "ms", (uint64_t)(traffic->seconds * 1000));
    json_close(json, '}');
}

static void print_json(const struct run *run)
{
    char name[PATH_MAX];
    struct json json;

    json_init(&json, stdout);
    json_open(&json, NULL, '{');
    json_integer(&json, "status", run->program.status);
    json_bool(&json, "exported", run->is_exported);
    json_text(&json, "root", run->root);
    json_open(&json, "paths", '[');
    for (const struct run_path *path = run->paths;
         path < run->paths + run->npaths; path++) {
        json_open(&json, NULL, '{');
        json_text(&json, "repository", path->repository);
        json_text(&json, "path", tool_remote(path->inside));
        json_traffic(&json, "in", &path->in);
        json_traffic(&json, "out", &path->out);
        if (path->out.commit != 0)
            json_number(&json, "commit", path->out.commit);
        else
            json_null(&json, "commit");
        tool_path(name, "%s/%s", path->repository, path->out.checkpoint);
        if (*path->out.checkpoint != '\0' && !may_be_torn(run, &path->out))
            json_text(&json, "checkpoint", name);
        else
            json_null(&json, "checkpoint");
        json_close(&json, '}');
    }
    json_close(&json, ']');
    run_files_json(&run->discarded, "discarded", &json);
    run_files_json(&run->strays, "strays", &json);
    json_close(&json, '}');
    json_end(&json);
    fflush(stdout);
}

void run_report_print(const struct run *run)
{
    (run->is_json ? print_json : print_text)(run);
    if (!run->is_json)
        run_files_print(&run->discarded, "discarded, since");
    if (run->is_exported)
        return;
    run_files_print(&run->strays, "kept, although");
    fprintf(stderr,
            "capstan: the program has ended with status %d, but not all "
            "results are exported. They stay in the %s. ",
            run->program.status,
            run_is_guest(run) ? "cluster" : "scratch directory");
    if (*run->job.state_file != '\0')
        fprintf(stderr, "To give them up, remove %s. ", run->job.state_file);
    if (run->strays.files > 0)
        fprintf(stderr,
                "Scratch files belong in the cluster's /tmp. To save the kept "
                "files in ./" RUN_SAVED
                "%s, and finish the exports, run:\n    ",
                basename(run->root));
    else
        fputs("To export them once the causes above are gone, run:\n    ",
              stderr);
    job_print_rescue(run->root, stderr);
}
