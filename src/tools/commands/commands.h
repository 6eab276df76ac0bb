/* SPDX-License-Identifier: BSD-3-Clause */
/* The subcommands of `capstan`. Each returns an enum tool_exit. */
#ifndef CAPSTAN_TOOLS_COMMANDS_COMMANDS_H
#define CAPSTAN_TOOLS_COMMANDS_COMMANDS_H

#include "console/tool.h"

int cmd_run(const struct tool_command *command, int argc, char **argv);
int cmd_up(const struct tool_command *command, int argc, char **argv);
int cmd_format(const struct tool_command *command, int argc, char **argv);
int cmd_check(const struct tool_command *command, int argc, char **argv);
int cmd_down(const struct tool_command *command, int argc, char **argv);
int cmd_part(const struct tool_command *command, int argc, char **argv);
int cmd_safe(const struct tool_command *command, int argc, char **argv);
int cmd_quota(const struct tool_command *command, int argc, char **argv);
int cmd_upgrade(const struct tool_command *command, int argc, char **argv);
int cmd_upkeep(const struct tool_command *command, int argc, char **argv);
int cmd_scrub(const struct tool_command *command, int argc, char **argv);
int cmd_join(const struct tool_command *command, int argc, char **argv);
int cmd_restore(const struct tool_command *command, int argc, char **argv);
int cmd_backup(const struct tool_command *command, int argc, char **argv);
int cmd_save(const struct tool_command *command, int argc, char **argv);
int cmd_secret(const struct tool_command *command, int argc, char **argv);
int cmd_server(const struct tool_command *command, int argc, char **argv);
int cmd_balance(const struct tool_command *command, int argc, char **argv);
int cmd_status(const struct tool_command *command, int argc, char **argv);
int cmd_target(const struct tool_command *command, int argc, char **argv);
int cmd_target_add(int argc, char **argv);
int cmd_requests(const struct tool_command *command, int argc, char **argv);
int cmd_log(const struct tool_command *command, int argc, char **argv);
int cmd_top(const struct tool_command *command, int argc, char **argv);
int cmd_env(const struct tool_command *command, int argc, char **argv);
int cmd_put(const struct tool_command *command, int argc, char **argv);
int cmd_get(const struct tool_command *command, int argc, char **argv);
int cmd_cp(const struct tool_command *command, int argc, char **argv);
int cmd_commit(const struct tool_command *command, int argc, char **argv);
int cmd_commits(const struct tool_command *command, int argc, char **argv);
int cmd_sync(const struct tool_command *command, int argc, char **argv);
int cmd_clone(const struct tool_command *command, int argc, char **argv);
int cmd_seal(const struct tool_command *command, int argc, char **argv);
int cmd_ec(const struct tool_command *command, int argc, char **argv);
int cmd_unseal(const struct tool_command *command, int argc, char **argv);
int cmd_import(const struct tool_command *command, int argc, char **argv);
int cmd_mover(const struct tool_command *command, int argc, char **argv);
int cmd_tier(const struct tool_command *command, int argc, char **argv);
int cmd_ls(const struct tool_command *command, int argc, char **argv);
int cmd_stat(const struct tool_command *command, int argc, char **argv);
int cmd_mkdir(const struct tool_command *command, int argc, char **argv);
int cmd_chmod(const struct tool_command *command, int argc, char **argv);
int cmd_chown(const struct tool_command *command, int argc, char **argv);
int cmd_index(const struct tool_command *command, int argc, char **argv);
int cmd_pack(const struct tool_command *command, int argc, char **argv);
int cmd_mv(const struct tool_command *command, int argc, char **argv);
int cmd_df(const struct tool_command *command, int argc, char **argv);
int cmd_mount(const struct tool_command *command, int argc, char **argv);
int cmd_umount(const struct tool_command *command, int argc, char **argv);
int cmd_find(const struct tool_command *command, int argc, char **argv);
int cmd_du(const struct tool_command *command, int argc, char **argv);
int cmd_rm(const struct tool_command *command, int argc, char **argv);
int cmd_undelete(const struct tool_command *command, int argc, char **argv);
int cmd_fsck(const struct tool_command *command, int argc, char **argv);

struct sync;

/** Open both sides, do what the options say, and print the summary.
 *  @param ready_fd  for --watch. @return the exit status. */
int sync_command(struct sync *sync, int ready_fd);

#endif
