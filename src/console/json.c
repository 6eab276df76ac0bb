/* SPDX-License-Identifier: BSD-3-Clause */
/* A small JSON writer. */
#include "console/json.h"

#include "base/utf8.h"

void json_init(struct json *json, FILE *out)
{
    *json = (struct json){.out = out, .is_first = true};
}

void json_start(struct json *json)
{
    json_init(json, stdout);
    json_open(json, NULL, '{');
}

static void text(FILE *out, const char *value)
{
    fputc('"', out);
    utf8_print_json(out, value);
    fputc('"', out);
}

static void line(struct json *json)
{
    fprintf(json->out, "\n%*s", (int)(2 * json->depth), "");
}

static void lead(struct json *json, const char *key)
{
    if (!json->is_first)
        fputc(',', json->out);
    if (json->depth > 0)
        line(json);
    json->is_first = false;
    if (key == NULL)
        return;
    text(json->out, key);
    fputs(": ", json->out);
}

void json_open(struct json *json, const char *key, char bracket)
{
    lead(json, key);
    fputc(bracket, json->out);
    json->depth++;
    json->arrays = json->arrays << 1 | (bracket == '[');
    json->is_first = true;
}

void json_close(struct json *json, char bracket)
{
    json->depth--;
    json->arrays >>= 1;
    if (!json->is_first)
        line(json);
    fputc(bracket, json->out);
    json->is_first = false;
}

void json_text(struct json *json, const char *key, const char *value)
{
    lead(json, key);
    text(json->out, value);
}

void json_number(struct json *json, const char *key, uint64_t value)
{
    lead(json, key);
    fprintf(json->out, "%llu", (unsigned long long)value);
}

void json_integer(struct json *json, const char *key, int64_t value)
{
    lead(json, key);
    fprintf(json->out, "%lld", (long long)value);
}

void json_bool(struct json *json, const char *key, bool value)
{
    lead(json, key);
    fputs(value ? "true" : "false", json->out);
}

void json_null(struct json *json, const char *key)
{
    lead(json, key);
    fputs("null", json->out);
}

void json_end(struct json *json)
{
    while (json->depth > 0)
        json_close(json, json->arrays & 1 ? ']' : '}');
    fputc('\n', json->out);
}
