/* SPDX-License-Identifier: BSD-3-Clause */
#include "registry/etcd_json.h"

#include "base/mem.h"

#include <errno.h>
#include <jansson.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

#define BASE64 sodium_base64_VARIANT_ORIGINAL

/* Encode bytes as base64. @return a new reference, or NULL without memory. */
static json_t *pack_bytes(const void *bytes, size_t len)
{
    size_t room = sodium_base64_encoded_len(len, BASE64);
    char *text = mem_calloc(room, 1);
    json_t *string;

    if (text == NULL)
        return NULL;
    sodium_bin2base64(text, room, bytes, len, BASE64);
    string = json_string(text);
    free(text);
    return string;
}

static json_t *pack_number(uint64_t number)
{
    return json_sprintf("%llu", (unsigned long long)number);
}

/* Serialize a message, and release the reference to it. */
static char *print(json_t *message)
{
    char *text = message != NULL ? json_dumps(message, JSON_COMPACT) : NULL;

    json_decref(message);
    return text;
}

char *etcd_json_get(const char *key, bool wants_value)
{
    return print(json_pack("{s:o, s:b}", "key", pack_bytes(key, strlen(key)),
                           "keys_only", !wants_value));
}

static json_t *pack_compare(const char *key, const char *target,
                            const char *field, json_t *wanted)
{
    return json_pack("{s:s, s:s, s:o, s:o}", "target", target, "result",
                     "EQUAL", "key", pack_bytes(key, strlen(key)), field,
                     wanted);
}

static json_t *pack_conditions(const struct etcd_condition *conditions,
                               size_t count)
{
    json_t *list = json_array();
    int rc = 0;

    for (size_t i = 0; i < count; i++) {
        const char *key = conditions[i].key, *value = conditions[i].value;

        rc |= json_array_append_new(
            list, pack_compare(key, "MOD", "mod_revision",
                               pack_number(conditions[i].version)));
        if (value != NULL)
            rc |= json_array_append_new(
                list, pack_compare(key, "VALUE", "value",
                                   pack_bytes(value, strlen(value))));
    }
    if (rc == 0)
        return list;
    json_decref(list);
    return NULL;
}

char *etcd_json_put(const struct etcd_condition *conditions, size_t count,
                    const void *value, size_t len)
{
    const char *key = conditions[0].key;
    size_t key_len = strlen(key);

    return print(json_pack(
        "{s:o, s:[{s:{s:o, s:o}}], s:[{s:{s:o}}]}", "compare",
        pack_conditions(conditions, count), "success", "request_put", "key",
        pack_bytes(key, key_len), "value", pack_bytes(value, len), "failure",
        "request_range", "key", pack_bytes(key, key_len)));
}

char *etcd_json_login(const char *user, const char *password)
{
    return print(json_pack("{s:s, s:s}", "name", user, "password", password));
}

/* Return the number in an object's field, or 0 if there is none. */
static uint64_t read_number(const json_t *object, const char *field)
{
    const json_t *number = json_object_get(object, field);

    if (json_is_string(number))
        return strtoull(json_string_value(number), NULL, 10);
    return json_is_integer(number) ? (uint64_t)json_integer_value(number) : 0;
}

static void read_text(const json_t *object, const char *field, char *text_out,
                      size_t room)
{
    const char *text = json_string_value(json_object_get(object, field));

    snprintf(text_out, room, "%s", text != NULL ? text : "");
}

/* Read the version and value of the first element of "kvs". */
static int read_pair(const json_t *range, struct etcd_answer *answer)
{
    const json_t *pair = json_array_get(json_object_get(range, "kvs"), 0);
    const json_t *value = json_object_get(pair, "value");
    size_t len = json_string_length(value);

    if (pair == NULL)
        return 0;
    answer->version = read_number(pair, "mod_revision");
    answer->value = mem_calloc(len + 1, 1);
    if (answer->value == NULL)
        return -ENOMEM;
    if (len == 0 || sodium_base642bin((unsigned char *)answer->value, len,
                                      json_string_value(value), len, NULL,
                                      &answer->len, NULL, BASE64) == 0)
        return 0;
    free(answer->value);
    answer->value = NULL;
    return -EIO;
}

static int read_message(const json_t *message, struct etcd_answer *answer)
{
    const json_t *header = json_object_get(message, "header");
    const json_t *part =
        json_array_get(json_object_get(message, "responses"), 0);

    answer->code = (int)read_number(message, "code");
    if (answer->code != ETCD_OK) {
        /* Older gateways repeat "message" as "error"; newer ones do not. */
        read_text(message, "message", answer->text, ETCD_TEXT_MAX);
        if (answer->text[0] == '\0')
            read_text(message, "error", answer->text, ETCD_TEXT_MAX);
        /* A JWT ends when any user changes. etcd 3.5.1 gives that no code. */
        if (strstr(answer->text, "revision in header is old") != NULL)
            answer->code = ETCD_UNKNOWN_USER;
        return 0;
    }
    if (header == NULL)
        return -EIO;
    if (json_string_length(json_object_get(message, "token")) >=
        ETCD_TOKEN_MAX) {
        answer->code = ETCD_INVALID;
        snprintf(answer->text, ETCD_TEXT_MAX,
                 "its token has more than %d characters", ETCD_TOKEN_MAX - 1);
        return 0;
    }
    read_text(message, "token", answer->token, ETCD_TOKEN_MAX);
    answer->is_done = json_is_true(json_object_get(message, "succeeded"));
    if (answer->is_done) {
        answer->version = read_number(header, "revision");
        return 0;
    }
    return read_pair(part != NULL ? json_object_get(part, "response_range")
                                  : message,
                     answer);
}

int etcd_json_read(const char *body, size_t len, struct etcd_answer *answer)
{
    json_t *message = json_loadb(body, len, 0, NULL);
    int rc;

    *answer = (struct etcd_answer){.code = ETCD_OK};
    rc = json_is_object(message) ? read_message(message, answer) : -EIO;
    json_decref(message);
    return rc;
}

uint64_t etcd_json_find_member(const char *body, size_t len, const char *peer)
{
    json_t *message = json_loadb(body, len, 0, NULL), *member;
    uint64_t id = 0;
    size_t i;

    json_array_foreach(json_object_get(message, "members"), i, member)
    {
        const char *url = json_string_value(
            json_array_get(json_object_get(member, "peerURLs"), 0));

        if (url != NULL && strcmp(url, peer) == 0)
            id = read_number(member, "ID");
    }
    json_decref(message);
    return id;
}
