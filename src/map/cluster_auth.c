/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Parses the fields `auth`, `secret`, `admins` and `root_squash` of a cluster
 * file, which say which users may join and act for others, and `server_key`.
 *
 * A secret without `auth` is refused, for it would protect nothing.
 */
#include "map/cluster_raw.h"

#include <errno.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "base/mem.h"
#include "map/cluster.h"

#define SECRET_DEFAULT "secret"
#define USER_BYTES_MAX 16384u /* of one entry of the user database */

/* Resolve the secret's path, relative to the cluster file's directory. */
static int check_secret(const struct cluster_source *source, const char *path,
                        char **secret_out)
{
    const char *slash = strrchr(source->name, '/');
    size_t len = strlen(path) + 1, dir_len = 0;

    if (*path != '/' && slash != NULL)
        dir_len = (size_t)(slash + 1 - source->name);
    *secret_out = mem_calloc(1, dir_len + len);
    if (*secret_out == NULL)
        return -ENOMEM;
    memcpy(*secret_out, source->name, dir_len);
    memcpy(*secret_out + dir_len, path, len);
    return 0;
}

/*
 * Look up an administrator's uid. An unknown name gives CLUSTER_NOBODY, because
 * clients read the file too, on hosts that need not know that user. The server
 * reports such names.
 */
static int find_user(const struct cluster_source *source, const char *path,
                     const char *name, uint32_t *uid_out)
{
    struct passwd user, *found = NULL;
    char bytes[USER_BYTES_MAX];
    int error = getpwnam_r(name, &user, bytes, sizeof(bytes), &found);

    if (found != NULL) {
        *uid_out = found->pw_uid;
        return 0;
    }
    if (error != 0)
        return cluster_refuse(source, path,
                              "user '%.64s' cannot be looked up: %s", name,
                              err_text(-error));
    *uid_out = CLUSTER_NOBODY;
    return 0;
}

static int check_admin(const struct cluster_source *source, unsigned index,
                       const char *text, uint32_t *uid_out)
{
    char path[CLUSTER_PATH_MAX];

    snprintf(path, sizeof(path), "admins[%u]", index);
    if (text[strspn(text, "0123456789")] != '\0')
        return find_user(source, path, text, uid_out);
    *uid_out = (uint32_t)raw_number(text);
    /* The highest number stands for "no user" in system calls. */
    return cluster_check_number(source, path, text, 0, UINT32_MAX - 1);
}

static int check_admins(const struct cluster_source *source,
                        const struct raw_cluster *raw,
                        struct cluster_auth *auth)
{
    int rc = 0;

    if (raw->admins_count == 0)
        return 0;
    auth->admins = mem_calloc(raw->admins_count, sizeof(*auth->admins));
    if (auth->admins == NULL)
        return -ENOMEM;
    auth->admins_count = raw->admins_count;
    for (unsigned i = 0; rc == 0 && i < raw->admins_count; i++)
        rc = check_admin(source, i, raw->admins[i], &auth->admins[i]);
    return rc;
}

static int check_key(const struct cluster_source *source, const char *key,
                     char key_out[AUTH_KEY_SIZE])
{
    if (strlen(key) != AUTH_KEY_SIZE - 1 ||
        key[strspn(key, "0123456789abcdef")] != '\0')
        return cluster_refuse(source, "server_key",
                              "is not the 64 hexadecimal digits that `capstan "
                              "secret --key` prints");
    memcpy(key_out, key, AUTH_KEY_SIZE);
    return 0;
}

int cluster_check_auth(const struct cluster_source *source,
                       struct cluster *cluster)
{
    const struct raw_cluster *raw = cluster->raw;
    struct cluster_auth *auth = &cluster->auth;
    const char *secret = raw->secret != NULL ? raw->secret : SECRET_DEFAULT;
    int rc = 0;

    if (raw->auth == NULL && raw->secret != NULL)
        return cluster_refuse(source, "secret", "has no effect without auth");
    if (raw->auth != NULL && !auth_kind_find(raw->auth, &auth->kind))
        return cluster_refuse(source, "auth",
                              "'%.64s' is neither none, secret nor munge",
                              raw->auth);
    if (auth->kind != AUTH_NONE)
        rc = check_secret(source, secret, &auth->secret);
    if (rc == 0)
        rc = check_admins(source, raw, auth);
    if (rc == 0 && raw->server_key != NULL)
        rc = check_key(source, raw->server_key, auth->key);
    auth->is_root_squashed = raw_is_true(raw->root_squash);
    return rc;
}
