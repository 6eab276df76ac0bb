/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * As in botocore, a profile's settings are those of the config file, overlaid
 * by those of the credentials file. Its keys come from the credentials file,
 * else credential_process, else the config file.
 *
 * Keys are read again when the store refuses them, and those of a process when
 * half of their time is over. The other settings are read once: a long run
 * stays with its store.
 */
#include "transfer/s3/config.h"

#include <jansson.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/process.h"
#include "transfer/s3/ini.h"

#define PROCESS_BYTES_MAX (1u << 20)
#define ATTEMPTS_MAX 100
#define PROCESS_PAUSE_SEC 10 /* between runs that refusals cause */
#define WORD "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"

#define FAIL(error, ...) (snprintf(error, S3_TEXT_MAX, __VA_ARGS__), -1)

struct file {
    struct ini ini;
    const char *section; /* of the profile; NULL: it has none */
};

struct profile {
    const char *name;
    struct file credentials, config;
};

static const char *unless_empty(const char *text)
{
    return text != NULL && *text != '\0' ? text : NULL;
}

static const char *variable(const char *name)
{
    return name != NULL ? unless_empty(getenv(name)) : NULL;
}

/* Replace $NAME and ${NAME}, where that variable is set. */
static void expand_variables(const char *text, char *path)
{
    for (size_t used = 0; *text != '\0' && used < PATH_MAX - 1;) {
        bool is_braced = strncmp(text, "${", 2) == 0;
        const char *name = text + 1 + is_braced, *value = NULL;
        size_t len = is_braced ? strcspn(name, "}") : strspn(name, WORD);
        char word[256];

        snprintf(word, sizeof(word), "%.*s", (int)len, name);
        if (*text == '$' && (!is_braced || name[len] == '}'))
            value = getenv(word);
        used += (size_t)snprintf(path + used, PATH_MAX - used, "%.*s",
                                 value != NULL ? PATH_MAX : 1,
                                 value != NULL ? value : text);
        text = value != NULL ? name + len + is_braced : text + 1;
    }
}

/* Replace ~ and ~USER. */
static void expand_home(const char *text, char *path)
{
    size_t len = strcspn(text, "/");
    const char *home = *text == '~' && len == 1 ? getenv("HOME") : NULL;
    struct passwd entry, *found = NULL;
    char user[256], texts[4096];

    snprintf(user, sizeof(user), "%.*s", (int)len, text);
    if (*text == '~' && len > 1)
        getpwnam_r(user + 1, &entry, texts, sizeof(texts), &found);
    else if (*text == '~' && home == NULL)
        getpwuid_r(getuid(), &entry, texts, sizeof(texts), &found);
    home = found != NULL ? found->pw_dir : home;
    snprintf(path, PATH_MAX, "%s%s", home ? home : "", text + (home ? len : 0));
}

static int read_file(const char *variable_name, const char *otherwise,
                     struct file *file, char *error)
{
    const char *typed = variable(variable_name);
    char expanded[PATH_MAX] = "", path[PATH_MAX];

    expand_variables(typed != NULL ? typed : otherwise, expanded);
    expand_home(expanded, path);
    return ini_read(path, &file->ini, error, S3_TEXT_MAX);
}

/* Choose the profile, and read both files. Fails if AWS_PROFILE and
 * AWS_DEFAULT_PROFILE differ: version 2 of AWS's command prefers the first,
 * botocore the second.
 * @param profile  to be closed in any case. */
static int profile_open(struct profile *profile, char *error)
{
    const char *named = variable("AWS_PROFILE");
    const char *other = variable("AWS_DEFAULT_PROFILE");
    const char *name = named ? named : other ? other : "default";
    struct file *credentials = &profile->credentials,
                *config = &profile->config;

    *profile = (struct profile){.name = name};
    if (other != NULL && strcmp(name, other) != 0)
        return FAIL(error, "AWS_PROFILE and AWS_DEFAULT_PROFILE differ, and "
                           "AWS's tools disagree on which counts; unset one");
    if (read_file("AWS_CONFIG_FILE", "~/.aws/config", config, error) != 0 ||
        read_file("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials",
                  credentials, error) != 0)
        return -1;
    credentials->section = ini_section(&credentials->ini, NULL, name);
    config->section = ini_section(&config->ini, "profile", name);
    if ((named || other) && !credentials->section && !config->section)
        return FAIL(error,
                    "%s: neither the credentials file nor the config file has "
                    "a profile %.100s",
                    named ? "AWS_PROFILE" : "AWS_DEFAULT_PROFILE", name);
    return 0;
}

static void profile_close(struct profile *profile)
{
    ini_fini(&profile->credentials.ini);
    ini_fini(&profile->config.ini);
}

static const char *in_file(const struct file *file, const char *name)
{
    return ini_value(&file->ini, file->section, name);
}

/* Get a setting from its variable, else the credentials file, else the config
 * file.
 * @param variable_name  may be NULL.
 * @return NULL: none, or an empty one. */
static const char *setting(const struct profile *profile,
                           const char *variable_name, const char *name)
{
    const char *value = variable(variable_name);

    if (value == NULL)
        value = in_file(&profile->credentials, name);
    return unless_empty(value ? value : in_file(&profile->config, name));
}

static bool is_true(const char *text)
{
    return text != NULL && strcasecmp(text, "true") == 0;
}

static bool take(const char *text, char *value, size_t room)
{
    return text != NULL && snprintf(value, room, "%s", text) > 0;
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

/* Store the keys, unless they have line ends: they go into HTTP headers. Any
 * text may be NULL. */
static int set_keys(struct s3_config *config, const char *id,
                    const char *secret, const char *token, char *error)
{
    token = token != NULL ? token : "";
    if (unless_empty(id) == NULL || unless_empty(secret) == NULL ||
        strpbrk(id, "\r\n") || strpbrk(secret, "\n") || strpbrk(token, "\r\n"))
        return FAIL(error, "the credentials lack key id or secret, or hold a "
                           "line's end");
    take(id, config->keys.id, S3_VALUE_MAX);
    take(secret, config->keys.secret, S3_VALUE_MAX);
    take(token, config->keys.token, S3_TOKEN_MAX);
    config->renewal = config->expiry = 0;
    return 0;
}

static int keys_of_file(struct s3_config *config, const struct file *file,
                        char *error)
{
    const char *token = in_file(file, "aws_security_token");

    return set_keys(config, in_file(file, "aws_access_key_id"),
                    in_file(file, "aws_secret_access_key"),
                    token ? token : in_file(file, "aws_session_token"), error);
}

static const char *text_of(const json_t *json, const char *name)
{
    return json_string_value(json_object_get(json, name));
}

/* Get the keys from credential_process. Errors do not quote the command, since
 * it may hold a secret. */
static int keys_of_process(struct s3_config *config, const char *command,
                           char *error)
{
    const struct process shell = {.argv =
                                      PROCESS_WORDS("/bin/sh", "-c", command)};
    char *output;
    int rc, status = process_read(&shell, PROCESS_BYTES_MAX, &output, NULL);
    json_t *json = status == 0 ? json_loads(output, 0, NULL) : NULL;
    const char *id = text_of(json, "AccessKeyId");
    const char *end = text_of(json, "Expiration");

    config->has_process = true;
    if (status != 0)
        rc = FAIL(error, "credential_process has failed");
    else if (id == NULL)
        rc = FAIL(error, "credential_process printed no JSON with AccessKeyId "
                         "and SecretAccessKey");
    else
        rc = set_keys(config, id, text_of(json, "SecretAccessKey"),
                      text_of(json, "SessionToken"), error);
    if (rc == 0 && end != NULL) {
        config->expiry = s3_parse_time(end);
        config->renewal = (time(NULL) + config->expiry) / 2;
    }
    json_decref(json);
    free(output);
    return rc;
}

/* Read the keys from the first source that has them. A failure leaves the keys
 * as they were. */
static int read_keys(struct s3_config *config, const struct profile *profile,
                     char *error)
{
    const char *process = setting(profile, NULL, "credential_process");
    const char *token = variable("AWS_SECURITY_TOKEN");

    if (variable("AWS_ACCESS_KEY_ID") != NULL)
        return set_keys(config, variable("AWS_ACCESS_KEY_ID"),
                        variable("AWS_SECRET_ACCESS_KEY"),
                        token ? token : variable("AWS_SESSION_TOKEN"), error);
    if (setting(profile, NULL, "role_arn") != NULL)
        return FAIL(error,
                    "profile %.100s: role_arn is not supported; use a profile "
                    "with credential_process",
                    profile->name);
    if (in_file(&profile->credentials, "aws_access_key_id") != NULL)
        return keys_of_file(config, &profile->credentials, error);
    if (process != NULL)
        return keys_of_process(config, process, error);
    if (in_file(&profile->config, "aws_access_key_id") != NULL)
        return keys_of_file(config, &profile->config, error);
    if (setting(profile, "AWS_WEB_IDENTITY_TOKEN_FILE", "sso_account_id"))
        return FAIL(error,
                    "profile %.100s: single sign-on and web identities are not "
                    "supported; use a profile with credential_process",
                    profile->name);
    return FAIL(error,
                "no credentials in AWS_ACCESS_KEY_ID or profile %.100s; a "
                "public bucket needs --anonymous",
                profile->name);
}

static int read_endpoint(struct s3_config *config,
                         const struct profile *profile, char *error)
{
    const char *name = setting(profile, NULL, "services"), *services;
    const struct ini *ini = &profile->config.ini;
    char *url = config->endpoint;

    if (is_true(setting(profile, "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS",
                        "ignore_configured_endpoint_urls")) ||
        take(variable("AWS_ENDPOINT_URL_S3"), url, S3_VALUE_MAX) ||
        take(variable("AWS_ENDPOINT_URL"), url, S3_VALUE_MAX))
        return 0;
    services = name != NULL ? ini_section(ini, "services", name) : NULL;
    if (name != NULL && services == NULL)
        return FAIL(error,
                    "profile %.100s: the config file has no [services %.100s]",
                    profile->name, name);
    if (!ini_nested(ini_value(ini, services, "s3"), "endpoint_url", url,
                    S3_VALUE_MAX))
        take(setting(profile, NULL, "endpoint_url"), url, S3_VALUE_MAX);
    return 0;
}

static int read_addressing(struct s3_config *config,
                           const struct profile *profile, char *error)
{
    const char *s3 = setting(profile, NULL, "s3");
    char style[16] = "auto", dualstack[8] = "";

    if (!ini_nested(s3, "use_dualstack_endpoint", dualstack, sizeof(dualstack)))
        take(setting(profile, "AWS_USE_DUALSTACK_ENDPOINT",
                     "use_dualstack_endpoint"),
             dualstack, sizeof(dualstack));
    config->is_dualstack = is_true(dualstack);
    config->is_fips =
        is_true(setting(profile, "AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint"));
    ini_nested(s3, "addressing_style", style, sizeof(style));
    config->addressing = strcmp(style, "virtual") == 0 ? S3_VIRTUAL
                         : strcmp(style, "path") == 0  ? S3_PATH
                                                       : S3_AUTO;
    if (!take(variable("AWS_REGION"), config->region, sizeof(config->region)))
        take(setting(profile, "AWS_DEFAULT_REGION", "region"), config->region,
             sizeof(config->region));
    if (config->region[strspn(config->region, WORD "-.:")] != '\0')
        return FAIL(error, "the region is no name such as eu-west-1; comments "
                           "in AWS's files need lines of their own");
    return 0;
}

static int read_settings(struct s3_config *config,
                         const struct profile *profile, char *error)
{
    const char *text = setting(profile, "AWS_MAX_ATTEMPTS", "max_attempts");
    long attempts = text != NULL ? strtol(text, NULL, 10) : 0;

    if (attempts > 0)
        config->attempts =
            attempts < ATTEMPTS_MAX ? (unsigned)attempts : ATTEMPTS_MAX;
    take(setting(profile, "AWS_CA_BUNDLE", "ca_bundle"), config->ca_bundle,
         S3_VALUE_MAX);
    return read_endpoint(config, profile, error) == 0
               ? read_addressing(config, profile, error)
               : -1;
}

int s3_config_read(struct s3_config *config, bool is_anonymous, char *error)
{
    struct profile profile;
    int rc = profile_open(&profile, error);

    *config = (struct s3_config){.region = "us-east-1",
                                 .lock = PTHREAD_MUTEX_INITIALIZER};
    if (rc == 0)
        rc = read_settings(config, &profile, error);
    if (rc == 0 && !is_anonymous)
        rc = read_keys(config, &profile, error);
    profile_close(&profile);
    return rc;
}

static int renew(struct s3_config *config, char *error)
{
    struct profile profile;
    int rc = profile_open(&profile, error);

    if (rc == 0)
        rc = read_keys(config, &profile, error);
    profile_close(&profile);
    return rc;
}

int s3_config_keys(struct s3_config *config, struct s3_keys *keys_out,
                   char *error)
{
    int rc = 0;

    pthread_mutex_lock(&config->lock);
    if (config->renewal != 0 && time(NULL) >= config->renewal)
        rc = renew(config, error);
    if (rc != 0 && time(NULL) < config->expiry) {
        config->renewal = (time(NULL) + config->expiry + 1) / 2;
        rc = 0;
    }
    *keys_out = config->keys;
    pthread_mutex_unlock(&config->lock);
    return rc;
}

static bool are_same(const struct s3_keys *a, const struct s3_keys *b)
{
    return strcmp(a->id, b->id) == 0 && strcmp(a->secret, b->secret) == 0 &&
           strcmp(a->token, b->token) == 0;
}

bool s3_config_replace(struct s3_config *config, const struct s3_keys *refused)
{
    char error[S3_TEXT_MAX];
    bool is_replaced;

    pthread_mutex_lock(&config->lock);
    if (*refused->id != '\0' && are_same(refused, &config->keys) &&
        (!config->has_process ||
         time(NULL) - config->refusal >= PROCESS_PAUSE_SEC)) {
        renew(config, error);
        config->refusal = time(NULL);
    }
    is_replaced = !are_same(refused, &config->keys);
    pthread_mutex_unlock(&config->lock);
    return is_replaced;
}
