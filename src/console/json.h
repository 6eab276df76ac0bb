/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A small JSON writer (RFC 8259): commas and indentation are its business.
 *
 * Units    numbers are unsigned 64-bit integers.
 * Threads  one.
 * Failure  none here; ferror() on the stream tells at the end. Bytes that are
 *          not UTF-8 are escaped as utf8_print_json() says.
 */
#ifndef CAPSTAN_CONSOLE_JSON_H
#define CAPSTAN_CONSOLE_JSON_H

#include <stdint.h>
#include <stdio.h>

struct json {
    FILE *out;
    unsigned depth;
    bool is_first; /* in the innermost array or object */
    uint64_t arrays; /* bit N: level N, from the innermost, is an array */
};

void json_init(struct json *json, FILE *out);

/** Begin a text on stdout with its outermost object. */
void json_start(struct json *json);

/* In an object every value has a key; in an array, and at the top, NULL. */
void json_open(struct json *json, const char *key, char bracket);
void json_close(struct json *json, char bracket);
void json_text(struct json *json, const char *key, const char *value);
void json_number(struct json *json, const char *key, uint64_t value);
void json_integer(struct json *json, const char *key, int64_t value);
void json_bool(struct json *json, const char *key, bool value);
void json_null(struct json *json, const char *key);

/** Close all that is open, and end the text with a newline. */
void json_end(struct json *json);

#endif
