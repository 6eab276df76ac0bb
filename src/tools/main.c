/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan`: one program for operators and users, a table of subcommands.
 *
 * It is the first outside user of libcapstan and reaches the storage through
 * include/capstan alone. Exit status: 0 done, 1 failed, 2 wrong usage.
 */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "base/env.h"
#include "config.h"
#include "console/tool.h"
#include "tools/commands/commands.h"

static const struct tool_command commands[] = {
    {"up", "", "start a cluster on this machine, or on several", 0, 0, cmd_up},
    {"down", "", "stop the cluster that `up` started", 0, 0, cmd_down},
    {"check", "", "tell what is wrong with a cluster's hosts and cluster file",
     0, 0, cmd_check},
    {"format", "DEVICE", "prepare a block device for a target", 1, 1,
     cmd_format},
    {"part", "", "do one host's part of `up` or `down`", 0, 0, cmd_part},
    {"target",
     "show|handover|promote|replace|add-copy|remove-copy ID [SERVER], drain "
     "SERVER, cancel [ID], map, edit [FILE], add --total N",
     "look at copies of targets, move them, say which one serves", 1, 3,
     cmd_target},
    {"server", "add|remove NAME", "add a server or a disk, or remove a server", 2,
     2, cmd_server},
    {"join", "[ETCD]", "write this host's cluster file, or make the host a server",
     0, 1, cmd_join},
    {"backup", "REPOSITORY [PATH...]",
     "back files up while programs run, or restore them", 1, -1, cmd_backup},
    {"save", "FILE", "save this host's directories of the stopped cluster",
     1, 1, cmd_save},
    {"restore", "[FILE]", "put back what `capstan save` has saved on this host", 0, 1,
     cmd_restore},
    {"balance", "", "move targets until servers are filled evenly", 0, 0,
     cmd_balance},
    {"safe-to-stop", "SERVER...",
     "tell whether servers may stop now, and nothing stands still", 1, -1,
     cmd_safe},
    {"upgrade", "[servers [SERVER...] | finish]",
     "show releases, restart servers in turn, or end the way back", 0, -1,
     cmd_upgrade},
    {"scrub", "", "compare every block with its checksum", 0, 0, cmd_scrub},
    {"upkeep", "[pause|resume]",
     "show or set when lost copies are made anew, and data are scrubbed", 0, 3,
     cmd_upkeep},
    {"quota", "[show|scan|set|remove [USER]]",
     "show and limit what users, groups and projects store", 0, 2, cmd_quota},
    {"secret", "[FILE]", "make the secret of a cluster's servers", 0, 1,
     cmd_secret},
    {"status", "", "show every target and its counters", 0, 0, cmd_status},
    {"top", "", "watch the load of targets, users, jobs or hosts", 0, 0, cmd_top},
    {"env", "", "print shell exports for programs that use the cluster", 0, 0,
     cmd_env},
    {"put", "LOCAL... REMOTE", "copy local files into the cluster", 2, -1,
     cmd_put},
    {"get", "REMOTE... LOCAL", "copy files out of the cluster", 2, -1, cmd_get},
    {"cp", "SOURCE... DEST", "copy into, out of or within the cluster", 2, -1,
     cmd_cp},
    {"sync", "SOURCE DEST",
     "copy what has changed, between the cluster and a directory or S3", 2, 2,
     cmd_sync},
    {"clone", "SOURCE DEST", "make a version of a tree that shares its files", 2,
     2, cmd_clone},
    {"seal", "PATH...", "make files unchangeable, so that mounts cache them", 1,
     -1, cmd_seal},
    {"unseal", "PATH...", "replace sealed files by copies that can be written",
     1, -1, cmd_unseal},
    {"ec", "enable, encode|decode PATH..., status [PATH...]",
     "keep large files in erasure-coded slices instead of copies", 1, -1, cmd_ec},
    {"import", "REPOSITORY DIR",
     "show a directory or S3 prefix at once; bytes come at the first read", 2,
     2, cmd_import},
    {"tier", "archive|release|fetch|pin|unpin|status PATH...",
     "move files between the cluster and cheaper storage", 2, -1, cmd_tier},
    {"mover", "REPOSITORY", "fetch and release the files of a repository", 1, 1,
     cmd_mover},
    {"ls", "[PATH...]", "list directories and files", 0, -1, cmd_ls},
    {"stat", "PATH", "show all that is known of a file or directory", 1, 1,
     cmd_stat},
    {"mkdir", "PATH...", "make directories", 1, -1, cmd_mkdir},
    {"chmod", "MODE PATH...", "change who may read, write and search", 2, -1,
     cmd_chmod},
    {"chown", "USER[:GROUP] PATH...", "change whose files are", 2, -1,
     cmd_chown},
    {"index", "DIR [FILE...]", "make the index of a dataset's files", 1, -1,
     cmd_index},
    {"pack", "DIR|LIST DATASET", "make a dataset of ordinary files", 2, 2,
     cmd_pack},
    {"mv", "FROM... TO", "rename files and directories", 2, -1, cmd_mv},
    {"find", "[PATH...] [EXPRESSION]", "search directories", 0, -1, cmd_find},
    {"du", "[PATH...]", "sum up the sizes of files", 0, -1, cmd_du},
    {"df", "", "show the space of the cluster", 0, 0, cmd_df},
    {"mount", "DIR", "show the cluster as a directory", 1, 1, cmd_mount},
    {"umount", "DIR", "end a mount", 1, 1, cmd_umount},
    {"rm", "PATH...", "remove files and directories", 0, -1, cmd_rm},
    {"undelete", "PATH...", "restore removed files from the trash", 1, -1,
     cmd_undelete},
    {"fsck", "", "check the namespace; --repair puts it right", 0, 0, cmd_fsck},
};

#define COMMANDS (sizeof(commands) / sizeof(commands[0]))

static void print_usage(FILE *out)
{
    fputs("Usage: capstan COMMAND [OPTION]... [OPERAND]...\n\nCommands:\n",
          out);
    for (size_t i = 0; i < COMMANDS; i++)
        if (commands[i].run != cmd_part) /* `up` runs it, nobody else */
            fprintf(out, "  %-12s %s\n", commands[i].name, commands[i].summary);
    fputs("\n'capstan COMMAND --help' says more; capstan(1) says all.\n", out);
}

/* Output that did not reach its file (a full disk) is a failure too. */
static int flushed(int status)
{
    if (fflush(stdout) != 0 || ferror(stdout)) {
        tool_error("standard output", "%m");
        return TOOL_FAILED;
    }
    return status;
}

int main(int argc, char **argv)
{
    const char *name = argc > 1 ? argv[1] : "";

    /* A reader that left (head) is an error of write, not a silent death
     * that leaves half a file behind. */
    signal(SIGPIPE, SIG_IGN);
    env_check();
    if (strcmp(name, "--help") == 0 || strcmp(name, "-h") == 0) {
        print_usage(stdout);
        return flushed(TOOL_OK);
    }
    if (strcmp(name, "--version") == 0) {
        puts(PACKAGE_STRING);
        return flushed(TOOL_OK);
    }
    for (size_t i = 0; i < COMMANDS; i++)
        if (strcmp(commands[i].name, name) == 0)
            return flushed(commands[i].run(&commands[i], argc - 1, argv + 1));
    if (*name == '\0')
        print_usage(stderr);
    else
        tool_error(name, "no such command; try 'capstan --help'");
    return TOOL_USAGE;
}
