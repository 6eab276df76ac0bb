/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * ACLs for tests, from a text such as "u::6 u:11:4 g::0 m::4 o::0". The encoding
 * is written here anew, so that it is not the one under test.
 */
#ifndef TESTS_BASE_ACL_TEXT_H
#define TESTS_BASE_ACL_TEXT_H

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

struct acl_value {
    size_t len;
    uint8_t bytes[2048];
};

static inline void acl_value_put(struct acl_value *value, uint32_t number,
                                 unsigned size)
{
    for (unsigned i = 0; i < size; i++)
        value->bytes[value->len++] = (uint8_t)(number >> 8 * i);
}

static inline struct acl_value acl_value_of(const char *text)
{
    struct acl_value value = {.len = 0};

    acl_value_put(&value, 2, 4);
    while (*text != '\0') {
        uint32_t tag = *text == 'u'   ? 1
                       : *text == 'g' ? 4
                       : *text == 'm' ? 16
                                      : 32;
        const char *number = strchr(text, ':') + 1;
        char *end;
        uint32_t id = (uint32_t)strtoul(number, &end, 10);
        int is_named = end != number;

        acl_value_put(&value, tag << is_named, 2);
        acl_value_put(&value, (uint32_t)strtoul(end + 1, &end, 10), 2);
        acl_value_put(&value, is_named ? id : UINT32_MAX, 4);
        text = end + strspn(end, " ");
    }
    return value;
}

#endif
