/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan ec enable | encode | decode | status: erasure coding (admin/ec).
 */
#include <string.h>

#include "map/slices.h"
#include "admin/ec/enable.h"
#include "admin/ec/files.h"
#include "console/options.h"
#include "tools/commands/commands.h"

#define STATUS_TIMEOUT_SEC 10

static int check(const struct ec_request *request, const char *verb,
                 uint64_t data_slices)
{
    bool is_enable = strcmp(verb, "enable") == 0;
    bool is_order = request->is_decode || strcmp(verb, "encode") == 0;

    if (!is_enable && !is_order && strcmp(verb, "status") != 0)
        return tool_fail_usage(verb,
                               "is none of enable, encode, decode and status");
    if (is_enable && (request->npaths > 0 || request->is_recursive))
        return tool_fail_usage(verb,
                               "is for the whole cluster, and takes no path");
    if (is_order && request->npaths == 0)
        return tool_fail_usage(verb, "needs a path");
    if (!is_enable && data_slices != 0)
        return tool_fail_usage("--data-slices", "is an option of enable");
    if (!is_order && request->is_left)
        return tool_fail_usage("--no-wait",
                               "is an option of encode and decode");
    return TOOL_OK;
}

static int run_on_files(struct ec_request *request, bool is_status)
{
    int rc;

    if (is_status && request->place.timeout_sec == 0)
        request->place.timeout_sec = STATUS_TIMEOUT_SEC;
    request->is_recursive |= is_status;
    request->session = tool_session_or_exit(&request->place);
    rc = is_status ? ec_show(request) : ec_order(request);
    capstan_session_close(&request->session);
    return rc;
}

int cmd_ec(const struct tool_command *command, int argc, char **argv)
{
    struct ec_request request = {.npaths = 0};
    uint64_t data_slices = 0;
    const struct option_row rows[] = {
        OPT_FLAG('r', "recursive", &request.is_recursive,
                 "include all files below directories"),
        OPT_FLAG(0, "no-wait", &request.is_left,
                 "encode, decode: queue the work, and return"),
        OPT_SIZE(0, "data-slices", "N", &data_slices, SLICES_DATA_MIN,
                 SLICES_DATA_MAX,
                 "enable: data slices of each file (as hosts and disks allow, "
                 "up to 8)"),
        OPT_FLAG(0, "json", &request.is_json, "print JSON"),
        TOOL_PLACE_OPTIONS(&request.place),
        OPTIONS_END};
    int first = options_or_exit(command, rows, argc, argv), rc;

    request.paths = argv + first + 1;
    request.npaths = argc - first - 1;
    request.is_decode = strcmp(argv[first], "decode") == 0;
    rc = check(&request, argv[first], data_slices);
    if (rc != TOOL_OK)
        return rc;
    tool_catch_interrupts();
    if (strcmp(argv[first], "enable") == 0)
        rc = ec_enable(&request.place, (unsigned)data_slices, request.is_json);
    else
        rc = run_on_files(&request, strcmp(argv[first], "status") == 0);
    tool_end_if_interrupted();
    return rc;
}
