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

static const struct tool_command own_commands[] = {
    {"run", "COMMAND [ARG]...",
     "run a program with its own cluster, and stage its data in and out", 0, -1,
     cmd_run},
    {"up", "", "start a cluster on this machine, or on several", 0, 0, cmd_up},
    {"down", "", "stop the cluster that `up` started", 0, 0, cmd_down},
    {"env", "", "print shell exports for programs that use the cluster", 0, 0,
     cmd_env},
    {.name = NULL},
};

static const struct tool_command file_commands[] = {
    {"ls", "[PATH...]", "list directories and files", 0, -1, cmd_ls},
    {"stat", "PATH", "show the attributes and layout of a file or directory", 1,
     1, cmd_stat},
    {"find", "[PATH...] [EXPRESSION]", "search for files", 0, -1, cmd_find},
    {"du", "[PATH...]", "show the size of files and directory trees", 0, -1,
     cmd_du},
    {"df", "", "show the capacity and free space of the cluster", 0, 0, cmd_df},
    {"put", "LOCAL... REMOTE", "copy local files into the cluster", 2, -1,
     cmd_put},
    {"get", "REMOTE... LOCAL", "copy files out of the cluster", 2, -1, cmd_get},
    {"cp", "SOURCE... DEST", "copy into, out of or within the cluster", 2, -1,
     cmd_cp},
    {"mv", "FROM... TO", "rename files and directories", 2, -1, cmd_mv},
    {"rm", "PATH...", "remove files and directories", 0, -1, cmd_rm},
    {"undelete", "PATH...", "restore removed files from the trash", 1, -1,
     cmd_undelete},
    {"mkdir", "PATH...", "make directories", 1, -1, cmd_mkdir},
    {"chmod", "MODE PATH...", "change permissions", 2, -1, cmd_chmod},
    {"chown", "USER[:GROUP] PATH...", "change the owner and group", 2, -1,
     cmd_chown},
    {"mount", "DIR", "mount the cluster, through FUSE", 1, 1, cmd_mount},
    {"umount", "DIR", "unmount the cluster", 1, 1, cmd_umount},
    {.name = NULL},
};

static const struct tool_command dataset_commands[] = {
    {"pack", "DIR|LIST DATASET",
     "pack small files into the shards of a dataset", 2, 2, cmd_pack},
    {"index", "DIR [FILE...]", "index the samples in a dataset's files", 1, -1,
     cmd_index},
    {"clone", "SOURCE DEST", "snapshot a tree by sealing and sharing its files",
     2, 2, cmd_clone},
    {"seal", "PATH...", "make files immutable, so that mounts cache them", 1,
     -1, cmd_seal},
    {"unseal", "PATH...", "replace sealed files with writable copies", 1, -1,
     cmd_unseal},
    {"ec", "enable, encode|decode PATH..., status [PATH...]",
     "erasure-code large files instead of replicating them", 1, -1, cmd_ec},
    {.name = NULL},
};

static const struct tool_command tier_commands[] = {
    {"sync", "SOURCE DEST", "copy changed files to or from a directory or S3",
     2, 2, cmd_sync},
    {"commit", "PATH", "have the export of a directory take its state now", 1,
     1, cmd_commit},
    {"commits", "REPOSITORY",
     "list or verify commits, and restore or free removed files", 1, 1,
     cmd_commits},
    {"import", "REPOSITORY DIR",
     "import a directory or S3 prefix, and fetch its data on demand", 2, 2,
     cmd_import},
    {"tier", "archive|release|fetch|pin|unpin|status PATH...",
     "move files between the cluster and cheaper storage", 2, -1, cmd_tier},
    {"mover", "REPOSITORY", "fetch and release the files of a repository", 1, 1,
     cmd_mover},
    {"backup", "REPOSITORY [PATH...]",
     "back files up while programs run, or restore them", 1, -1, cmd_backup},
    {"save", "FILE",
     "archive this host's targets, while the cluster is stopped", 1, 1,
     cmd_save},
    {"restore", "[FILE]", "restore this host's targets from `capstan save`", 0,
     1, cmd_restore},
    {.name = NULL},
};

static const struct tool_command health_commands[] = {
    {"status", "", "show the health, capacity and load of the cluster", 0, 0,
     cmd_status},
    {"top", "", "watch throughput and IOPS by target, user, job or host", 0, 0,
     cmd_top},
    {"requests", "", "list active and slow requests, and the holders of locks",
     0, 0, cmd_requests},
    {"log", "LEVEL", "set the level of the servers' logs, or of a mount's", 1,
     1, cmd_log},
    {"check", "", "check the cluster file, the hosts and the network", 0, 0,
     cmd_check},
    {"scrub", "", "verify all checksums, and repair damage from other copies",
     0, 0, cmd_scrub},
    {"fsck", "", "check or repair the namespace", 0, 0, cmd_fsck},
    {"upkeep", "[pause|resume]",
     "configure automatic repair, scrubs, quota scans and the trash", 0, 3,
     cmd_upkeep},
    {.name = NULL},
};

static const struct tool_command admin_commands[] = {
    {"quota", "[show|scan|set|remove [USER]]",
     "show or set the quotas of users, groups and projects", 0, 2, cmd_quota},
    {"secret", "[FILE]", "create the secret for authentication", 0, 1,
     cmd_secret},
    {"format", "DEVICE", "prepare a block device for a target", 1, 1,
     cmd_format},
    {"join", "[ETCD]",
     "write this host's cluster file, or make the host a server", 0, 1,
     cmd_join},
    {"server", "add|remove NAME", "add a server or a disk, or remove a server",
     2, 2, cmd_server},
    {"target",
     "show|handover|promote|replace|add-copy|remove-copy ID [SERVER], drain "
     "SERVER, cancel [ID], map, edit [FILE], add --total N",
     "show, move, add or promote the copies of targets", 1, 3, cmd_target},
    {"balance", "", "move targets until servers are filled evenly", 0, 0,
     cmd_balance},
    {"safe-to-stop", "SERVER...",
     "check whether servers can stop without an outage", 1, -1, cmd_safe},
    {"upgrade", "[servers [SERVER...] | finish]",
     "show releases, do a rolling restart, or finish an upgrade", 0, -1,
     cmd_upgrade},
    {.name = NULL},
};

static const struct tool_command internal_commands[] = {
    {"part", "", "do one host's part of `up` or `down`", 0, 0, cmd_part},
    {.name = NULL},
};

static const struct {
    const char *title; /* NULL: the help does not list this group */
    const struct tool_command *commands;
} groups[] = {
    {"Running your own cluster", own_commands},
    {"Files", file_commands},
    {"Datasets and versions", dataset_commands},
    {"Tiers and backups", tier_commands},
    {"Monitoring and repair", health_commands},
    {"Administration", admin_commands},
    {NULL, internal_commands},
};

#define GROUPS (sizeof(groups) / sizeof(groups[0]))

/* Bash's completion takes the indented lines for the commands. */
static void print_usage(FILE *out)
{
    fputs("Usage: capstan COMMAND [OPTION]... [OPERAND]...\n", out);
    for (size_t i = 0; i < GROUPS; i++) {
        const struct tool_command *command = groups[i].commands;

        if (groups[i].title == NULL)
            continue;
        fprintf(out, "\n%s:\n", groups[i].title);
        for (; command->name != NULL; command++)
            fprintf(out, "  %-13s %s\n", command->name, command->summary);
    }
    fputs(
        "\nHelp:\n"
        "  help          list the commands, or the options of one\n"
        "  version       print the release\n"
        "\nCommands also take --help, and capstan(1) describes them in full.\n"
        "The manual's page troubleshooting.md explains common errors.\n",
        out);
}

/* Run the command that argv[0] names. */
static int run_command(int argc, char **argv)
{
    for (size_t i = 0; i < GROUPS; i++) {
        const struct tool_command *command = groups[i].commands;

        for (; command->name != NULL; command++)
            if (strcmp(command->name, argv[0]) == 0)
                return command->run(command, argc, argv);
    }
    return tool_fail_usage(argv[0], "no such command; try 'capstan --help'");
}

static bool is_help(const char *word)
{
    return strcmp(word, "help") == 0 || strcmp(word, "--help") == 0 ||
           strcmp(word, "-h") == 0;
}

static bool is_version(const char *word)
{
    return strcmp(word, "version") == 0 || strcmp(word, "--version") == 0;
}

/* Print a command's help, or for NULL the list of commands. */
static int print_help(char *name)
{
    char option[] = "--help";

    if (name != NULL && !is_help(name) && !is_version(name))
        return run_command(2, (char *[]){name, option, NULL});
    print_usage(stdout);
    return TOOL_OK;
}

int main(int argc, char **argv)
{
    const char *name = argc > 1 ? argv[1] : "";

    /* A reader that left (head) is an error of write, not a silent death
     * that leaves half a file behind. */
    signal(SIGPIPE, SIG_IGN);
    env_check();
    if (is_help(name))
        tool_exit(print_help(argv[2]));
    if (is_version(name)) {
        puts(PACKAGE_STRING);
        tool_exit(TOOL_OK);
    }
    if (*name != '\0')
        tool_exit(run_command(argc - 1, argv + 1));
    print_usage(stderr);
    return TOOL_USAGE;
}
