/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The files are small, and are read once for each setting. As in botocore, the
 * keys of a profile come from the credentials file, else credential_process,
 * else the config file.
 */
#include "repository/s3_config.h"

#include <ctype.h>
#include <jansson.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ATTEMPTS 8
#define ATTEMPTS_MAX 100

struct profile {
    const char *name;
    char credentials[PATH_MAX];
    char config[PATH_MAX];
    bool is_found;
};

static const char *variable(const char *name)
{
    const char *value = name != NULL ? getenv(name) : NULL;

    return value != NULL && *value != '\0' ? value : NULL;
}

static char *trim(char *text)
{
    size_t len = strlen(text);

    while (len > 0 && isspace((unsigned char)text[len - 1]))
        text[--len] = '\0';
    return text + strspn(text, " \t");
}

/* [NAME] in the credentials file; [profile NAME] or [default] in the other. */
static bool is_section(char *text, const char *name, bool is_config)
{
    text[strcspn(text, "]")] = '\0';
    text = trim(text);
    if (is_config && strncmp(text, "profile ", 8) == 0)
        return strcmp(trim(text + 8), name) == 0;
    return strcmp(text, name) == 0 &&
           (!is_config || strcmp(name, "default") == 0);
}

/* Lines that are indented below "name =" belong to that setting, and are left
 * out. `value` is left alone if there is none. */
static bool find(struct profile *profile, const char *path, const char *name,
                 char *value, size_t room)
{
    bool is_inside = false, is_set = false;
    size_t line_room = 0, nested = SIZE_MAX;
    FILE *file = fopen(path, "re");
    char *line = NULL;

    if (file == NULL)
        return false;
    while (getline(&line, &line_room, file) > 0) {
        char *text = trim(line), *equals = strchr(text, '=');

        if (*text == '[') {
            is_inside =
                is_section(text + 1, profile->name, path == profile->config);
            profile->is_found |= is_inside;
            nested = SIZE_MAX;
        } else if (is_inside && equals != NULL && strchr("#;", *text) == NULL &&
                   (size_t)(text - line) <= nested) {
            *equals++ = '\0';
            nested = *equals == '\0' ? (size_t)(text - line) : SIZE_MAX;
            if (strcasecmp(trim(text), name) == 0 && *equals != '\0')
                is_set = snprintf(value, room, "%s", trim(equals)) > 0;
        }
    }
    free(line);
    fclose(file);
    return is_set;
}

static bool take(const char *name, char *value, size_t room)
{
    const char *text = variable(name);

    return text != NULL && snprintf(value, room, "%s", text) > 0;
}

static bool setting(struct profile *profile, const char *variable_name,
                    const char *name, char *value, size_t room)
{
    return take(variable_name, value, room) ||
           find(profile, profile->credentials, name, value, room) ||
           find(profile, profile->config, name, value, room);
}

static bool find_keys(struct profile *profile, const char *path,
                      struct s3_keys *keys)
{
    if (!find(profile, path, "aws_access_key_id", keys->id, S3_VALUE_MAX))
        return false;
    find(profile, path, "aws_secret_access_key", keys->secret, S3_VALUE_MAX);
    find(profile, path, "aws_session_token", keys->token, S3_TOKEN_MAX);
    return true;
}

time_t s3_parse_time(const char *text)
{
    struct tm tm = {0}, zone = {0};
    const char *rest = strptime(text, "%Y-%m-%dT%H:%M:%S", &tm);

    if (rest == NULL)
        return 0;
    strptime(rest + strspn(rest, ".0123456789"), "%z", &zone);
    return timegm(&tm) - zone.tm_gmtoff;
}

/* Keys go into headers. */
static int check_keys(const struct s3_keys *keys, char *error)
{
    if (*keys->id != '\0' && *keys->secret != '\0' &&
        strpbrk(keys->id, "\r\n") == NULL &&
        strpbrk(keys->token, "\r\n") == NULL)
        return 0;
    snprintf(error, S3_TEXT_MAX,
             "the credentials lack key id or secret, or hold a line's end");
    return -1;
}

/* It runs again when half of the keys' time is over. Its command is not named
 * in errors, for it may hold a secret. */
static int run_process(struct s3_config *config, char *error)
{
    const char *id, *secret, *token = NULL, *end = NULL;
    FILE *output = popen(config->process, "re");
    json_t *json = output != NULL ? json_loadf(output, 0, NULL) : NULL;
    int status = output != NULL ? pclose(output) : -1;
    time_t now = time(NULL);
    int rc = -1;

    if (status == 0 && json_unpack(json, "{s:s, s:s}", "AccessKeyId", &id,
                                   "SecretAccessKey", &secret) == 0) {
        token = json_string_value(json_object_get(json, "SessionToken"));
        end = json_string_value(json_object_get(json, "Expiration"));
        snprintf(config->keys.id, S3_VALUE_MAX, "%s", id);
        snprintf(config->keys.secret, S3_VALUE_MAX, "%s", secret);
        snprintf(config->keys.token, S3_TOKEN_MAX, "%s", token ? token : "");
        config->renewal =
            end != NULL ? now + (s3_parse_time(end) - now) / 2 : 0;
        rc = check_keys(&config->keys, error);
    } else {
        snprintf(error, S3_TEXT_MAX, "credential_process %s",
                 status != 0 ? "has failed"
                             : "printed no JSON with AccessKeyId and "
                               "SecretAccessKey");
    }
    json_decref(json);
    return rc;
}

static int read_keys(struct s3_config *config, struct profile *profile,
                     char *error)
{
    struct s3_keys *keys = &config->keys;
    char role[8];

    if (take("AWS_ACCESS_KEY_ID", keys->id, S3_VALUE_MAX)) {
        take("AWS_SECRET_ACCESS_KEY", keys->secret, S3_VALUE_MAX);
        take("AWS_SESSION_TOKEN", keys->token, S3_TOKEN_MAX);
        return check_keys(keys, error);
    }
    if (setting(profile, NULL, "role_arn", role, sizeof(role))) {
        snprintf(
            error, S3_TEXT_MAX,
            "profile %.100s: role_arn is not supported; use a profile with "
            "credential_process",
            profile->name);
        return -1;
    }
    if (find_keys(profile, profile->credentials, keys))
        return check_keys(keys, error);
    if (setting(profile, NULL, "credential_process", config->process,
                S3_VALUE_MAX))
        return run_process(config, error);
    if (find_keys(profile, profile->config, keys))
        return check_keys(keys, error);
    snprintf(error, S3_TEXT_MAX,
             "no credentials in AWS_ACCESS_KEY_ID or profile %.100s; a public "
             "bucket needs --anonymous",
             profile->name);
    return -1;
}

static void name_file(const char *variable_name, const char *name, char *path)
{
    const char *home = variable("HOME");

    if (!take(variable_name, path, PATH_MAX) && home != NULL)
        snprintf(path, PATH_MAX, "%s/.aws/%s", home, name);
}

int s3_config_read(struct s3_config *config, bool is_anonymous, char *error)
{
    const char *named = variable("AWS_PROFILE");
    struct profile profile = {.name = named != NULL ? named : "default"};
    char text[16] = "";
    long attempts;

    *config = (struct s3_config){.region = "us-east-1",
                                 .lock = PTHREAD_MUTEX_INITIALIZER};
    name_file("AWS_SHARED_CREDENTIALS_FILE", "credentials",
              profile.credentials);
    name_file("AWS_CONFIG_FILE", "config", profile.config);
    if (!take("AWS_ENDPOINT_URL_S3", config->endpoint, S3_VALUE_MAX) &&
        !setting(&profile, "AWS_ENDPOINT_URL", "endpoint_url", config->endpoint,
                 S3_VALUE_MAX) &&
        setting(&profile, NULL, "services", text, sizeof(text))) {
        snprintf(
            error, S3_TEXT_MAX,
            "profile %.100s: services is not supported; set AWS_ENDPOINT_URL",
            profile.name);
        return -1;
    }
    if (!take("AWS_REGION", config->region, sizeof(config->region)))
        setting(&profile, "AWS_DEFAULT_REGION", "region", config->region,
                sizeof(config->region));
    setting(&profile, "AWS_CA_BUNDLE", "ca_bundle", config->ca_bundle,
            S3_VALUE_MAX);
    setting(&profile, "AWS_MAX_ATTEMPTS", "max_attempts", text, sizeof(text));
    attempts = strtol(text, NULL, 10);
    config->attempts =
        attempts < 1 || attempts > ATTEMPTS_MAX ? ATTEMPTS : (unsigned)attempts;
    setting(&profile, NULL, "", text, sizeof(text)); /* sets is_found */
    if (named != NULL && !profile.is_found) {
        snprintf(
            error, S3_TEXT_MAX,
            "AWS_PROFILE: neither the credentials file nor the config file "
            "has a profile %.100s",
            named);
        return -1;
    }
    return is_anonymous ? 0 : read_keys(config, &profile, error);
}

int s3_config_keys(struct s3_config *config, struct s3_keys *keys_out,
                   char *error)
{
    int rc = 0;

    pthread_mutex_lock(&config->lock);
    if (config->renewal != 0 && time(NULL) >= config->renewal)
        rc = run_process(config, error);
    *keys_out = config->keys;
    pthread_mutex_unlock(&config->lock);
    return rc;
}
