/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan import: its command line, and the start of its mover. The work is in
 * repository/sync/import.c.
 */
#include "repository/sync/import.h"
#include "agents/mover/background.h"
#include "agents/mover/mover.h"
#include "tools/commands/commands.h"

#define JOBS 16

#define PASSED_ON(mover)                                                       \
    MOVER_OPTIONS(mover), FS_S3_PAYER_OPTION(&(mover)->how.s3)

int cmd_import(const struct tool_command *command, int argc, char **argv)
{
    struct import_options import = {.sync = SYNC_OPTIONS_INIT(JOBS)};
    struct sync_options *options = &import.sync;
    struct mover_options mover = {.jobs = 0};
    struct sync_counts counts;
    bool has_no_mover = false;
    const struct option_row passed_on[] = {PASSED_ON(&mover), OPTIONS_END};
    const struct option_row rows[] = {
        OPT_FLAG('n', "dry-run", &options->is_dry,
                 "print what would be done, and change nothing"),
        OPT_FLAG(0, "delete", &options->is_deleting,
                 "delete imported files that left REPOSITORY"),
        SYNC_SELECTION_OPTIONS(options),
        OPT_TEXT(0, "manifest", "NAME", &import.manifest,
                 "import only this run of an archive, or the `last`"),
        OPT_SIZE('j', "jobs", "N", &options->jobs, 1, POOL_JOBS_MAX,
                 "names to make at once (16)"),
        OPT_FLAG(0, "json", &options->is_json, "print the summary as JSON"),
        OPT_FLAG(0, "no-mover", &has_no_mover, "start no mover"),
        PASSED_ON(&mover),
        TOOL_PLACE_OPTIONS(&options->place),
        OPTIONS_END};
    int first, rc = options_parse(command, rows, argc, argv, &first);

    if (rc == OPTIONS_RUN &&
        (rc = mover_options_check(&mover)) == OPTIONS_RUN &&
        (origin_repository_name(argv[first], mover.repository) != 0 ||
         background_check(&options->place, mover.repository) != 0 ||
         patterns_anchor(&options->patterns, argv[first]) != 0))
        rc = TOOL_FAILED;
    if (rc != OPTIONS_RUN) {
        patterns_fini(&options->patterns);
        return rc;
    }
    import.typed = argv[first];
    import.command = sync_command;
    import.how = mover.how;
    import.how.is_stopped = tool_interrupted;
    options->source = mover.repository;
    options->destination = argv[first + 1];
    tool_catch_interrupts();
    rc = import_run(&import, &counts);
    patterns_fini(&options->patterns);
    tool_end_if_interrupted();
    if (!has_no_mover && !options->is_dry &&
        counts.copied + counts.unchanged > 0 &&
        background_start(&options->place, mover.repository, passed_on, true) !=
            0)
        return TOOL_FAILED;
    return rc;
}
