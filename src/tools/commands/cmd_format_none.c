/* SPDX-License-Identifier: BSD-3-Clause */
/* capstan format of a build for clients, which has no libblkid. */
#include "tools/tool.h"

int cmd_format(const struct tool_command *command, int argc, char **argv)
{
    tool_error("format", "this Capstan was configured with --disable-server");
    return TOOL_FAILED;
}
