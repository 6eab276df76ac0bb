/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan secret: makes the file with which a cluster's servers authenticate
 * each other, and prints the lines for the cluster file. --etcd locks their
 * etcd with it; --etcd-password prints the password for that.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "auth/auth.h"
#include "base/err.h"
#include "map/cluster.h"
#include "registry/etcd_admin.h"
#include "console/options.h"
#include "tools/commands/commands.h"

#define SECRET_DEFAULT "/etc/capstan/secret"

#define LOCK_MS 20000

static int lock(const char *place, const char *name)
{
    char text[AUTH_TEXT_MAX], password[AUTH_PASSWORD_SIZE];
    struct auth_secret secret;
    int rc = auth_secret_read(name, &secret, text);

    if (rc != 0)
        return tool_fail_command("--etcd", "%s", text);
    auth_etcd_password(&secret, password);
    rc = etcd_lock((struct etcd_member){place, name}, password, LOCK_MS, text);
    if (rc != 0)
        return tool_fail_command(
            place, "cannot lock this etcd: %s%s", text,
            rc == -EACCES ? "; another secret has locked it" : "");
    printf("etcd %s lets in nobody but servers that have %s\n", place, name);
    return TOOL_OK;
}

/* Print etcd's password, or else the line with the servers' public key. */
static int print_derived(const char *name, bool is_password)
{
    char text[AUTH_TEXT_MAX], password[AUTH_PASSWORD_SIZE];
    struct auth_secret secret;
    struct auth_signer signer;

    if (auth_secret_read(name, &secret, text) != 0)
        return tool_fail_command(is_password ? "--etcd-password" : "--key",
                                 "%s", text);
    auth_etcd_password(&secret, password);
    auth_signer_init(&signer, &secret);
    printf("%s%s\n", is_password ? "" : "server_key: ",
           is_password ? password : signer.key);
    return TOOL_OK;
}

int cmd_secret(const struct tool_command *command, int argc, char **argv)
{
    const char *etcd = NULL, *name;
    bool is_password = false, is_key = false;
    const struct option_row rows[] = {
        OPT_TEXT(0, "etcd", "HOST:PORT", &etcd,
                 "only turn on this etcd's authentication, with the secret"),
        OPT_FLAG(0, "etcd-password", &is_password,
                 "only print the password of etcd's user root"),
        OPT_FLAG(
            0, "key", &is_key,
            "only print the cluster file's line with the servers' public key"),
        OPTIONS_END};
    char path[PATH_MAX];
    int first = options_or_exit(command, rows, argc, argv), rc;

    name = first < argc ? argv[first] : SECRET_DEFAULT;
    if (etcd != NULL)
        return lock(etcd, name);
    if (is_password || is_key)
        return print_derived(name, is_password);
    rc = auth_secret_make(name);
    if (rc == -EEXIST)
        return tool_fail_command(name, "is there already, and stays as it is");
    if (rc != 0)
        return tool_fail_command(name, "cannot make it: %s", err_text(rc));
    printf("%s: made; copy it to all servers, for their user alone; in the "
           "cluster file, or with etcd by `capstan target edit`:\n"
           "auth: munge\n"
           "secret: %s\n",
           name, realpath(name, path) != NULL ? path : name);
    return print_derived(name, false);
}
