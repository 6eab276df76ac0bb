/* SPDX-License-Identifier: BSD-3-Clause */
/* A stub of `capstan format` for client builds, which have no libblkid. */
#include "console/tool.h"
#include "tools/commands/commands.h"

int cmd_format(const struct tool_command *command, int argc, char **argv)
{
    return tool_fail_command(
        "format", "this Capstan was configured with --disable-server");
}
